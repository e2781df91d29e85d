"""``pyredis.local`` with stand-ins for the processes, their replies and the clock."""

import os
import socket
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from pyredis import local
from pyredis.base.system import linux, processes
from pyredis.local import NodeSpec, State, cluster, layout, ports, waiting
from pyredis.protocol.client import blocking
from pyredis.protocol.client.blocking import ResponseError, Target, TransportError
from tests.tools.peers import Peers, info
from tests.tools.shell import Time


class World:
    """Scripted servers, and a record of what is done to their processes."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.events: list[str] = []
        self.clock = Time()
        self.peers = Peers(lambda *words: self.events.append(" ".join(words)), blocking._connect)
        monkeypatch.setattr(blocking, "_connect", self.peers.connect)
        monkeypatch.setattr(waiting, "time", self.clock)
        monkeypatch.setattr(local.process, "time", self.clock)
        self.owns_port: bool | None = True
        monkeypatch.setattr(linux, "owns_port", lambda *_: self.owns_port)
        monkeypatch.setattr(processes, "spawn", lambda *a, **options: Popen(self, *a, **options))
        for name in ("suspend", "resume", "terminate"):
            monkeypatch.setattr(processes, name, lambda popen, name=name: popen.signal(name))
        monkeypatch.setattr(subprocess.Popen, "kill", lambda popen: popen.signal("kill"))

    def script(self, ports: str, command: str, *replies: object) -> None:
        """Set the replies of the servers whose ports are the digits of ``ports``."""
        addresses = ",".join(f"127.0.0.1:{port}" for port in ports)
        self.peers.script(f"{addresses} {command} -> *replies", {"replies": replies})

    def taken(self, *kinds: str) -> list[str]:
        events, self.events = self.events, []
        return [each for each in events if each.startswith(kinds)]


class Popen:
    """A process that ends only when it is killed, or when the test sets ``returncode``."""

    def __init__(self, world: World, command: list[str], **options: Any) -> None:
        self.world, self.command, self.options = world, command, options
        self.pid = 7
        self.returncode: int | None = None
        self.signal("spawn")

    def signal(self, name: str) -> None:
        self.world.events.append(f"os {name} {self.options['cwd'].name}")
        self.returncode = -9 if name == "kill" else None

    def poll(self) -> int | None:
        return self.returncode

    def wait(self, timeout_s: float | None = None) -> None:
        self.world.events.append(f"os wait {timeout_s}")
        if self.returncode is None:
            raise subprocess.TimeoutExpired(self.command, 0)


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    world = World(monkeypatch)
    world.script("123456", "PING", "+PONG")
    return world


@pytest.fixture
def process(world: World, tmp_path: Path) -> local.Process:
    return local.Process(["bin/server", "a"], Target(port=1, password="p"), tmp_path / "a/b")


def node(port: int) -> NodeSpec:
    return NodeSpec(("server",), port)


def test_states_of_a_process(world: World, process: local.Process) -> None:
    with pytest.raises(local.StartError, match="has not been started"):
        process.wait()
    states = []
    steps = "pause launch is_ready pause pause is_ready resume kill kill launch terminate"
    for step in steps.split():
        getattr(process, step)()
        states.append(f"{process.state}{'' if process.can_answer else '*'}")
    assert " ".join(states) == (
        "new* starting running paused* paused* paused* running killed* killed* starting stopped"
    )
    process.launch()
    with process.paused():
        pass
    assert process.stop() == -9
    assert ", ".join(world.taken("os")).replace("os ", "").replace(" b", "") == (
        "spawn, suspend, resume, kill, wait None, spawn, terminate, resume, "
        "spawn, suspend, resume, terminate, resume, wait 20.0, kill, wait None"
    )
    process.launch()
    process.popen.returncode = 3
    assert (process.state, process.wait()) == (State.EXITED, 3)


def test_command_line_and_environment(
    world: World, process: local.Process, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PYTHONPATH", f"{os.pathsep}inherited")
    process.launch()
    popen: Any = process.popen
    assert popen.command == [os.path.abspath("bin/server"), "a"]
    paths = popen.options["env"]["PYTHONPATH"].split(os.pathsep)
    assert paths == [str(Path(local.__file__).parents[2]), os.path.abspath("inherited")]
    assert popen.options["stderr"] == subprocess.STDOUT
    for options, first in ((), ()), (("--hz", "1"), ()), (("a.conf", "--hz", "1"), ("a.conf",)):
        with closing(local.LocalServer(*options, program=("server",), stdout=None)) as server:
            server.launch()
            own = "--port", str(server.port), "--bind", "127.0.0.1", "--dir", str(server.folder)
            popen = server.popen
            assert popen.command == ["server", *first, *own, *options[len(first) :]]
            assert popen.options["stdout"] is None


def test_start_waits_for_the_end_of_loading(world: World, process: local.Process) -> None:
    world.script("1", "PING", b"", "-LOADING", "-NOAUTH", "-LOADING", "-NOAUTH")
    process.start()  # a wrong password must not make it wait
    assert (process.state, world.clock.elapsed_ms) == (State.RUNNING, 15)
    sent = [each.split()[2] for each in world.taken("send")]
    assert sent == "PING PING PING AUTH PING PING AUTH PING".split()
    world.script("1", "PING", "-LOADING")
    with pytest.raises(local.WaitTimeoutError, match=r"60 seconds, waiting until 127\S+ is ready"):
        process.wait_until_ready(poll_s=10)
    assert world.clock.elapsed_ms == 70_015


@pytest.mark.parametrize(
    ("reply", "is_proof"),
    [(info(process_id=7), True), (info(process_id=8), False), ("-NOPERM", False)],
)
def test_without_the_kernels_help_a_server_must_name_our_process_or_that_must_survive(
    world: World, process: local.Process, reply: object, is_proof: bool
) -> None:
    world.owns_port = None
    world.script("1", "INFO", reply)
    for _ in range(2):
        process.launch()
        assert process.is_ready() == is_proof
        world.clock.sleep(2.9)
        assert process.is_ready() == is_proof
        world.clock.sleep(0.2)
        assert process.is_ready()


def test_call_is_repeated_only_if_the_connection_was_lost(
    world: World, process: local.Process
) -> None:
    world.script("1", "GET", b"", b"", b"", "+first", *[b""] * 4, b"nonsense\r\n", "+last")
    assert process.call("GET") == "first"
    for error in ("connection closed", "is not a Redis server"):
        with pytest.raises(TransportError, match=error):
            process.call("GET")
    assert process.call("GET") == "last"
    assert set(world.taken("connect")) == {"connect 127.0.0.1:1 timeout=60.0"}
    for change in (process.launch, process.kill):
        process.call("GET")
        change()
        assert world.taken("close") == ["close 127.0.0.1:1"]


def test_exception_gets_the_end_of_the_log(world: World, process: local.Process) -> None:
    assert process.read_log() == ""
    process.log_path.write_text("\n".join(map(str, range(30))))
    with pytest.raises(KeyError) as caught, process:
        raise KeyError
    lines = ["The log of 127.0.0.1:1 ends with:", *map(str, range(10, 30))]
    assert caught.value.__notes__ == ["\n".join(lines)]
    assert (process.is_up, process.folder.exists()) == (False, True)


def test_files_of_a_member_are_written_once(tmp_path: Path) -> None:
    member = local.Member(node(1)._replace(directives=("hz 1",), nodes_conf="nodes"), tmp_path)
    member.use(("newer",))
    assert (member.command, member.node.program) == (["newer", f"{member.config_path}"], ("newer",))
    local.Member(node(2)._replace(nodes_conf="other"), tmp_path)
    lines = member.config_path.read_text().splitlines()
    escaped = str(tmp_path).replace("\\", "\\\\")
    assert lines == ["port 1", "bind 127.0.0.1", f'dir "{escaped}"', "hz 1"]
    assert (tmp_path / "nodes.conf").read_text() == "nodes"


def test_port_in_use_is_not_free(monkeypatch: pytest.MonkeyPatch) -> None:
    port = local.free_port()
    with socket.create_server((local.HOST, port)):
        # The port's reservation must end, or that alone would keep it from being drawn.
        for _ in range(ports.RESERVED_MAX):
            local.free_port()
        monkeypatch.setattr(ports, "_recent", [])
        monkeypatch.setattr(ports, "_PORTS", range(port, port + 1))
        with pytest.raises(OSError, match=r"no port is free on 127\.0\.0\.1$"):
            local.free_port()


def test_layout_of_sentinels() -> None:
    servers = layout.replicated([node(1), node(2)._replace(directives=("hz 1",))], ["hz 2"])
    assert [(each.name, each.stage, each.directives[3:]) for each in servers] == [
        ("node-1", 0, ("hz 2",)),
        ("node-2", 1, ("hz 2", "replicaof 127.0.0.1 1", "hz 1")),
    ]
    first, second = layout.monitoring([node(3), node(4)], servers, 2, 100, 200, ["a b"], "here")
    assert (first.name, first.stage) == ("sentinel-1", 2)
    assert [line.removeprefix("sentinel ") for line in first.directives] == [
        f"myid {first.run_id}",
        "announce-ip 127.0.0.1",
        "monitor mymaster here 1 2",
        "down-after-milliseconds mymaster 100",
        "failover-timeout mymaster 200",
        "known-replica mymaster here 2",
        "a b",
        f"known-sentinel mymaster 127.0.0.1 4 {second.run_id}",
    ]


def test_default_groups() -> None:
    with (
        closing(local.LocalReplicationGroup()) as pair,
        closing(local.LocalSentinelGroup()) as monitored,
    ):
        assert [len(each.servers) for each in (pair, monitored)] == [2, 3]
        settings = [line.split()[-1] for line in monitored.sentinels[2].node.directives[2:5]]
        assert settings == ["2", "500", "5000"]
    with closing(local.LocalCluster()) as shards:
        assert "cluster-node-timeout 1500" in shards.members[0].node.directives
        slots = [cluster.tag_of(slot).decode() for slot in (2730, 8191, 13652)]
        assert [(each.primary.name, each.replica.name, each.key) for each in shards.shards] == [
            (f"node-{n + 1}", f"node-{n + 4}", slots[n]) for n in range(3)
        ]


PRIMARY = ["master", 0, []]


def replica_of(port: int, link: str = "connected") -> list[object]:
    return ["slave", "127.0.0.1", port, link, 0]


def test_group_starts_in_stages_and_cleans_up(world: World) -> None:
    world.script("1", "ROLE", PRIMARY)
    world.script("2", "ROLE", *[replica_of(1, "sync")] * 2, *[replica_of(3)] * 2, replica_of(1))
    world.script("3", "ROLE", replica_of(1))
    with local.LocalReplicationGroup([node(1), node(2), node(3)]) as group:
        started = [each for each in world.taken("os", "send") if "ROLE" not in each]
        assert started == [
            *("os spawn node-1", "send 127.0.0.1:1 PING", "os spawn node-2", "os spawn node-3"),
            *("send 127.0.0.1:2 PING", "send 127.0.0.1:3 PING"),
        ]
        assert world.clock.elapsed_ms == 40
        world.script("3", "ROLE", PRIMARY)
        assert not group.is_stable()
        group.members[2].pause()
        assert group.is_stable()
    assert (world.taken("os kill")[0], group.folder.exists()) == ("os kill node-3", False)


def test_group_that_does_not_become_stable_is_stopped(world: World, tmp_path: Path) -> None:
    world.script("1", "ROLE", lambda: world.clock.sleep(61) or replica_of(1))
    group = local.LocalReplicationGroup([node(1)], folder=tmp_path)
    with pytest.raises(local.WaitTimeoutError, match="after 60 seconds") as caught, group:
        pass
    assert caught.value.__notes__ == ["--- <Member node-1 port=1>\n"]
    assert (group.members[0].is_up, tmp_path.exists()) == (False, True)


def listed(flags: str, link: str = "ok") -> list[dict[str, str]]:
    return [{"flags": flags, "master-link-status": link}]


@pytest.fixture
def monitored(world: World) -> Iterator[local.LocalSentinelGroup]:
    world.script("1", "ROLE", PRIMARY)
    world.script("2", "ROLE", replica_of(1))
    world.script("34", "SENTINEL GET-MASTER-ADDR-BY-NAME", ["127.0.0.1", "1"])
    world.script("34", "SENTINEL MASTER", {"flags": "master"})
    world.script("34", "SENTINEL REPLICAS", listed("slave") + listed("s_down,slave"))
    world.script("34", "SENTINEL SENTINELS", listed("sentinel"))
    with local.LocalSentinelGroup([node(1), node(2)], [node(3), node(4)]) as group:
        yield group


@pytest.mark.parametrize(
    ("port", "command", "reply"),
    [
        ("2", "ROLE", PRIMARY),
        ("4", "SENTINEL GET-MASTER-ADDR-BY-NAME", ["127.0.0.1", "2"]),
        ("4", "SENTINEL MASTER", {"flags": "s_down,master"}),
        ("4", "SENTINEL REPLICAS", listed("slave", "err")),
        ("4", "SENTINEL SENTINELS", listed("s_down,sentinel")),
    ],
)
def test_one_wrong_view_makes_a_sentinel_group_unstable(
    world: World, monitored: local.LocalSentinelGroup, port: str, command: str, reply: object
) -> None:
    world.script(port, command, reply)
    assert not monitored.is_stable()


def test_failover_needs_agreement_on_a_new_primary(
    world: World, monitored: local.LocalSentinelGroup
) -> None:
    old, new = monitored.servers
    addresses = ["127.0.0.1", "1"], ["127.0.0.1", "2"]
    world.script("3", "SENTINEL GET-MASTER-ADDR-BY-NAME", *addresses)
    world.script("4", "SENTINEL GET-MASTER-ADDR-BY-NAME", addresses[0], *addresses)
    world.script("2", "ROLE", replica_of(1), PRIMARY)
    assert (monitored.wait_for_failover(old), world.clock.elapsed_ms) == (new, 60)
    new.kill()
    monitored.sentinels[0].kill()
    assert monitored.live_sentinels() == monitored.sentinels[1:]
    with pytest.raises(local.WaitTimeoutError, match="node-1 is replaced as the primary"):
        monitored.wait_for_failover(old, 0)


NODES = """\
a h:1@2 master - 0 0 1 connected 0-9
b h:2@3 master - 0 0 2 connected 10-16383
c h:3@4 slave a 0 0 1 connected
"""
SLOTS = [[0, 9, ["h", 1, "a"], ["h", 3, "c"]], [10, 16383, ["h", 2, "b"]]]
SLOTS_WITHOUT_REPLICA = [[0, 9, ["h", 1, "a"]], [10, 16383, ["h", 2, "b"]]]


@pytest.fixture
def shards(world: World) -> Iterator[local.LocalCluster]:
    world.script("123", "CLUSTER NODES", NODES)
    world.script("123", "CLUSTER SLOTS", SLOTS)
    world.script("123", "CLUSTER INFO", info(cluster_state="ok"))
    world.script("12", "ROLE", PRIMARY)
    world.script("3", "ROLE", replica_of(1))
    with local.LocalCluster([[node(1), node(3)], [node(2)]]) as group:
        yield group


@pytest.mark.parametrize(
    ("ports", "command", "reply"),
    [
        ("3", "CLUSTER NODES", NODES.replace("0-9", "0-8")),
        ("123", "CLUSTER NODES", NODES.replace("1 connected\n", "1 disconnected\n")),
        ("123", "CLUSTER NODES", NODES.replace("slave", "slave,fail?")),
        ("123", "CLUSTER NODES", NODES.replace("slave", "handshake")),
        ("123", "CLUSTER NODES", NODES.replace("2 connected", "1 connected")),
        ("123", "CLUSTER NODES", NODES.partition("c h")[0]),
        ("3", "CLUSTER NODES", "-LOADING"),
        ("3", "CLUSTER INFO", info(cluster_state="fail")),
        ("3", "ROLE", replica_of(1, "sync")),
    ],
    ids=range(9),
)
def test_one_flaw_makes_a_cluster_unstable(
    world: World, shards: local.LocalCluster, ports: str, command: str, reply: object
) -> None:
    world.script(ports, command, reply)
    assert not shards.is_stable()


def test_replicas_are_announced_to_every_node(world: World, shards: local.LocalCluster) -> None:
    world.script("1", "ROLE", ["master", 0, [["h", "3", "0"]]], ["master", 37, [["h", "3", "37"]]])
    world.script("1", "WAIT", 1)
    world.script("3", "CLUSTER SLOTS", *[SLOTS_WITHOUT_REPLICA] * 3, SLOTS)
    world.script("1", "CONFIG GET", ["cluster-ping-interval", "700"])
    world.script("1", "CONFIG SET", "+OK")
    world.script("2", "CONFIG GET", [])
    world.script("3", "CONFIG GET", "-NOPERM")
    world.taken()
    cluster.announce_replicas(shards.members, 60)
    assert world.taken("send 127.0.0.1:1 CONFIG SET", "send 127.0.0.1:1 WAIT") == [
        "send 127.0.0.1:1 CONFIG SET cluster-ping-interval 250",
        "send 127.0.0.1:1 WAIT 2 1",
        "send 127.0.0.1:1 CONFIG SET cluster-ping-interval 700",
    ]
    assert len(shards.members[2].call("CLUSTER", "SLOTS")[0]) == len(SLOTS[0])
    world.script("2", "CLUSTER SLOTS", SLOTS_WITHOUT_REPLICA)
    with pytest.raises(local.WaitTimeoutError):
        cluster.announce_replicas(shards.members, 1)
    assert world.taken("send")[-1].endswith("CONFIG SET cluster-ping-interval 700")


@pytest.mark.parametrize(("old", "new"), [("slave", "slave,fail"), (" 0-9", "")])
def test_replicas_that_are_never_listed_are_not_awaited(
    world: World, shards: local.LocalCluster, old: str, new: str
) -> None:
    world.script("123", "CLUSTER NODES", NODES.replace(old, new))
    world.script("123", "CLUSTER SLOTS", SLOTS_WITHOUT_REPLICA)
    cluster.announce_replicas(shards.members, 0)


def test_shard_fails_over_and_is_restored(world: World, shards: local.LocalCluster) -> None:
    shard, (old, _, new) = shards.shards[0], shards.members
    world.script("3", f"SET {shard.key} written", "-CLUSTERDOWN", "+OK")
    shard.fail_over()
    assert (shard.primary, shard.replicas, old.is_up, shards.is_stable()) == (new, [old], 0, 0)
    world.script("1", "ROLE", replica_of(3, "sync"), replica_of(3))
    shard.restore()
    shard.restore()
    assert (old.state, world.clock.elapsed_ms) == (State.RUNNING, 22)
    assert world.taken("os spawn").count("os spawn node-1") == 2
    world.script("1", "CLUSTER NODES", "-NOAUTH")
    with pytest.raises(ResponseError, match="NOAUTH"):
        shards.is_stable()


def test_a_group_without_a_running_sentinel_says_so(tmp_path: Path) -> None:
    group = local.LocalSentinelGroup(folder=tmp_path)
    with pytest.raises(local.ClientError, match="No Sentinel of the group is running"):
        group.primary()
    with pytest.raises(local.ClientError, match="No Sentinel of the group is running"):
        group.wait_for_failover(group.servers[0])
