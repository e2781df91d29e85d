"""When the program of a simulated host runs, and what the host records for the checkers."""

from typing import Any

import pytest

from pyredis.lab.cluster.kind import CLUSTERS
from pyredis.lab.nodes.node import SimNode
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.world.network import SimNetwork
from pyredis.lab.world.trace import Trace
from pyredis.lab.world.world import US_PER_MS as MS
from pyredis.lab.world.world import World
from pyredis.protocol.client.replies import NO_ANSWER
from tests.support.scenarios import parse_demanding


class Host(SimNode):
    """A host whose program logs its calls with their times in ms. Its cron runs once a second."""

    hz = 1

    def __init__(self, steps: str) -> None:
        """Boot at 0, and perform steps such as "200 pause; 300 ask; 400 sleep 50"."""
        world, trace = World(1), Trace()
        super().__init__(world, SimNetwork(world, trace), trace, "a", 1, lambda: self)
        self.calls: list[str] = []
        self.rng = self
        self.boot()
        for time_ms, name, *args in map(str.split, filter(None, steps.split("; "))):
            world.run(int(time_ms) * MS)
            if name == "ask":
                self.ask([b"PING"], print)
            elif name == "sleep":
                self.later(self.hold, int(args[0]) * MS)
            else:
                getattr(self, name)()

    def randrange(self, limit: int) -> int:
        return limit

    def note(self, call: str) -> None:
        self.calls.append(f"{self.world.now_us // MS} {call}")

    def command(self, argv: list[bytes], on_reply: Any, connection: str) -> None:
        self.note("command")
        if on_reply is not print:
            on_reply("PONG")

    def cron(self) -> None:
        self.note("cron")

    def emit(self) -> None:
        self.note("emit")

    def ended(self) -> None:
        self.note("ended")

    def start(self, *args: Any) -> None:
        """Do nothing."""

    begin_batch = end_batch = reply_now = start


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        ("200 boot; 200 resume; 200 erase", "1100 cron, 1100 emit"),
        ("200 pause; 300 ask; 1200 resume", "1200 command, 1200 cron, 1200 emit"),
        ("200 sleep 50; 210 ask", "250 emit, 250 command, 250 emit, 1100 cron, 1100 emit"),
        ("1050 sleep 100", "1150 emit, 1150 cron, 1150 emit"),
        ("200 sleep 50; 210 pause; 220 resume", "250 emit, 1100 cron, 1100 emit"),
        ("200 sleep 50; 210 pause; 300 resume", "301 emit, 1100 cron, 1100 emit"),
        ("200 sleep 50; 210 kill; 210 kill; 210 pause; 220 ask", "210 ended"),
        ("200 power_off; 210 power_off", "200 ended"),
        (
            "200 sleep 50; 205 ask; 210 kill; 215 ask; 220 boot; 230 sleep 50",
            "210 ended, 220 emit, 280 emit, 320 cron, 320 emit",
        ),
    ],
)
def test_calls_of_the_program(steps: str, expected: str) -> None:
    host = Host(steps)
    host.world.run(1300 * MS)
    assert ", ".join(host.calls) == f"0 emit, 100 cron, 100 emit, {expected}"


@pytest.mark.parametrize(
    ("steps", "fault_free_ms", "pause_ms"),
    [
        ("", 0, (0, 0)),
        ("200 pause; 250 pause", 200, (200, 0)),
        ("200 pause; 300 resume; 350 resume", 400, (200, 300)),
        ("200 pause; 300 kill", 300, (200, 300)),
        ("200 kill; 300 boot", 400, (0, 0)),
        ("200 record_fault", 200, (0, 0)),
    ],
)
def test_a_fault_counts_for_twice_its_length(steps: str, fault_free_ms: int, pause_ms: Any) -> None:
    host = Host(steps)
    assert host.fault_free_us == fault_free_ms * MS
    assert (host.paused_us // MS, host.resumed_us // MS) == pause_ms
    assert (host.last_command_us, host.exited_unexpectedly) == (-1, False)


@pytest.mark.parametrize(
    ("steps", "reply"),
    [("", "PONG"), ("200 sleep 1", "PONG"), ("200 sleep 2", NO_ANSWER), ("200 pause", NO_ANSWER)],
)
def test_a_check_gets_a_reply_within_a_millisecond_or_none(steps: str, reply: object) -> None:
    assert Host(steps).ask_now("PING") == reply


@pytest.mark.parametrize(
    ("steps", "replies"), [("", ["PONG"]), ("200 sleep 1", []), ("200 pause", [])]
)
def test_only_a_free_process_answers_a_blocking_call(steps: str, replies: list[str]) -> None:
    assert Host(steps).answer([[b"PING"]], "") == replies


def test_only_the_disk_of_a_stopped_process_can_be_erased() -> None:
    host = Host("")
    disk = host.disk
    host.erase()
    assert host.disk is disk
    host.kill()
    host.erase()
    assert host.disk is not disk


@pytest.mark.parametrize("is_watched", [False, True])
def test_a_watched_cluster_node_reports_each_batch(is_watched: bool) -> None:
    run = Simulation(parse_demanding("cluster 1 x 1"), 1, kind=CLUSTERS)
    run.start()
    run.advance(500 * MS)
    node: Any = run.nodes["a1"]
    reports: list[object] = []
    node.on_change, node.is_watched = reports.append, is_watched
    node.ask_now("PING")
    assert reports == [node] * is_watched
