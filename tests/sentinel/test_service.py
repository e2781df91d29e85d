"""The Sentinel inside a server: writes of its file, lookups, shared commands, stalls."""

from typing import Any

import pytest

from pyredis.base.interfaces.machine import Received, Tick
from pyredis.protocol.resp import encode_command
from pyredis.sentinel import configuration
from pyredis.sentinel.machine import SAVE_DELAY_MS
from pyredis.sentinel.model.actions import Resolved
from tests.sentinel.world import World
from tests.support.sentinel_node import NAME, new_sentinel

OTHER = "6" * 40


class ServiceHarness:
    """A Sentinel with groups g0, g1, ... at the ports 100, 101, ..."""

    def __init__(self, groups: int = 0) -> None:
        self.client, self.shell = new_sentinel()
        node: Any = self.client.node
        self.engine = node.engine
        self.service = node.service
        self.machine = node.service.machine
        for number in range(groups):
            self.client("SENTINEL", "MONITOR", f"g{number}", "127.0.0.1", 100 + number, 2)
        self.shell.saves = 0

    def feed(self, *commands: str) -> None:
        """Start an event loop iteration and run these commands; the caller must end the
        iteration.
        """
        self.engine.begin_batch()
        data = b"".join(encode_command(each.encode().split()) for each in commands)
        self.engine.feed(self.client.session, data)

    def batch(self, event: Any, after_ms: int = 0) -> None:
        self.client.clock.advance(after_ms)
        self.engine.begin_batch()
        self.service.deliver(event)
        self.engine.end_batch()


def hello(group: int, epoch: int = 0) -> str:
    text = f"127.0.0.1,5,{OTHER},{epoch},g{group},127.0.0.1,{100 + group},{epoch}"
    return f"PUBLISH __sentinel__:hello {text}"


def test_the_changes_of_a_batch_are_saved_once_before_it_ends() -> None:
    bench = ServiceHarness(30)
    bench.feed(*(hello(number, epoch=number + 1) for number in range(30)))
    bench.engine.end_batch()
    assert bench.shell.saves == 1
    assert "sentinel config-epoch g29 30" in bench.shell.saved


def test_a_shutdown_in_the_batch_of_a_vote_saves_the_vote() -> None:
    bench = ServiceHarness(1)
    bench.feed(f"SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 100 7 {OTHER}", "SHUTDOWN")
    bench.engine.end_batch()
    assert bench.engine.exit_status == 0
    assert "sentinel leader-epoch g0 7" in bench.shell.saved


def test_discovered_members_are_saved_together() -> None:
    bench = ServiceHarness(30)
    for number in range(30):
        bench.feed(hello(number))
        bench.engine.end_batch()
    assert bench.shell.saves == 1
    assert bench.service.deadline() <= bench.service.now_ms + SAVE_DELAY_MS
    bench.batch(Tick(), SAVE_DELAY_MS)
    assert bench.shell.saves == 2
    assert str(bench.shell.saved).count("known-sentinel") == 30


def test_a_shutdown_saves_the_members_that_wait_for_the_next_write() -> None:
    bench = ServiceHarness(2)
    for command in (hello(0), hello(1), "SHUTDOWN"):
        bench.feed(command)
        bench.engine.end_batch()
    assert f"sentinel known-sentinel g1 127.0.0.1 5 {OTHER}" in bench.shell.saved


def test_only_groups_that_changed_are_rendered(monkeypatch: pytest.MonkeyPatch) -> None:
    bench = ServiceHarness(5)
    rendered, render = [], configuration._group_lines

    def counting(group: Any) -> Any:
        rendered.append(group.name)
        return render(group)

    monkeypatch.setattr(configuration, "_group_lines", counting)
    for words in (("quorum", 3), ("rename-command", "a", "b"), ("rename-command", "a", "c")):
        bench.client("SENTINEL", "SET", "g3", *words)
    assert rendered == ["g3"] * 3
    assert "sentinel rename-command g3 A c" in bench.shell.saved


@pytest.mark.parametrize(("answer", "reply"), [(("10.0.0.1",), b"+OK"), ((), b"-ERR Invalid IP")])
def test_monitor_with_a_name_blocks_only_its_client(answer: tuple[str, ...], reply: bytes) -> None:
    bench = ServiceHarness()
    bench.client("SENTINEL", "CONFIG", "SET", "resolve-hostnames", "yes")
    bench.feed("SENTINEL MONITOR new Db0 6379 2")
    bench.engine.end_batch()
    bench.batch(Tick(), 1500)
    assert (bench.shell.lookups, bench.client.session.out) == (["db0"], [])
    bench.batch(Resolved("db0", answer))
    bench.batch(Tick(), 20)
    assert b"".join(bench.client.session.out).startswith(reply)
    assert ("new" in bench.machine.groups) == bool(answer)


def test_monitor_stores_the_canonical_form_of_an_address() -> None:
    client = ServiceHarness().client
    client("SENTINEL", "MONITOR", "new", "0:0::1", 6379, 2)
    assert client("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "new") == [b"::1", b"6379"]


@pytest.mark.sample(1)
@pytest.mark.parametrize("resp", [2, 3])
def test_no_command_fails_with_an_internal_error(resp: int) -> None:
    arguments = ("", NAME, "sentinel", "default", "1", "on", "sentinel myid", f"{NAME} 1 1 1")
    for entry in list(ServiceHarness().engine.table.all()):
        bench = ServiceHarness()
        bench.client("HELLO", resp)
        for words in arguments:
            bench.feed(f"{entry.spec.name} {words}")
            bench.engine.end_batch()
        assert b"internal error" not in b"".join(bench.client.session.out), entry.spec.name


def test_command_describes_the_commands_of_a_sentinel() -> None:
    client = ServiceHarness().client
    assert len(client("COMMAND")) == client("COMMAND", "COUNT")
    assert client("COMMAND", "INFO", "sentinel", "get")[0][0] == b"sentinel"
    assert client("COMMAND", "DOCS", "sentinel")[0] == b"sentinel"


@pytest.mark.parametrize("body", [b":1", b"$-1", b"*1\r\n:1", b"+x", b"-ERR", b"*0"])
def test_replies_of_any_type_are_tolerated(body: bytes) -> None:
    world = World()
    world.run(3000)
    sentinel = world.sentinels[0]
    message = b"*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n%s\r\n" % body
    for member in sentinel.group.nodes():
        member.info_requested_ms = 0
    sentinel.group.send_hello_now()
    sentinel.serve()
    for number in list(sentinel.machine.shared.outbox.connections):
        sentinel.event(Received(number, (body + b"\r\n") * 3 + message))
    assert sentinel.group.config_epoch == 0


@pytest.mark.parametrize(("busy_ms", "is_tilt"), [(2100, False), (2101, True)])
def test_a_long_iteration_of_the_event_loop_starts_tilt(busy_ms: int, is_tilt: bool) -> None:
    world = World(sentinels=1, quorum=1)
    world.run(3000)
    machine = world.sentinels[0].machine
    machine.on_loop_iteration(world.now_ms, 100)
    for now_ms in range(world.now_ms, world.now_ms + busy_ms + 1):  # No deadline is missed.
        machine.step(now_ms, Tick())
        machine.deadline()
    assert machine.shared.in_tilt == is_tilt
