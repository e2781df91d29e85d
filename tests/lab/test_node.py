"""A simulated server: loading, crashes, pauses, disk waits, timers and child processes."""

from collections.abc import Iterator
from typing import Any

import pytest

from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.nodes.server import SimDataNode
from pyredis.lab.world.network import Endpoint, SimNetwork
from pyredis.lab.world.trace import Trace
from pyredis.lab.world.world import US_PER_MS, US_PER_S, World
from pyredis.protocol.client.replies import NO_ANSWER, Reply
from tests.lab.programs import Program


class Lab:
    """A simulated world with one server. Calling it sends the server a command."""

    def __init__(self, *directives: str) -> None:
        self.world = World(1)
        self.trace = Trace()
        self.network = SimNetwork(self.world, self.trace)
        self.defects: list[str] = []
        self.node = self.add("a", *directives)

    def add(self, name: str, *directives: str) -> SimDataNode:
        number = len(self.network.hosts) // 2 + 1
        node = SimDataNode(self.world, self.network, self.trace, name, number, directives)
        node.on_defect = self.defects.append
        node.boot()
        self.run_ms(100)
        return node

    def run_ms(self, duration_ms: int) -> None:
        self.world.run(self.world.now_us + duration_ms * US_PER_MS)

    def __call__(self, *args: str) -> Reply:
        return self.node.ask_now(*args)

    def later(self, *args: str) -> list[Reply]:
        """Send a command, and return a list that receives the reply when it arrives."""
        found: list[Reply] = []
        self.node.ask([arg.encode() for arg in args], found.append)
        return found

    def logged(self, text: str) -> bool:
        return any(text in line for _, _, line in self.node.lines)


@pytest.fixture
def lab() -> Iterator[Lab]:
    made = Lab("save 100 1000")
    yield made
    assert not made.defects


def test_kill_loses_unsaved_data_but_shutdown_does_not(lab: Lab) -> None:
    lab("SET", "k", "1")
    lab.node.kill()
    assert lab("GET", "k") is NO_ANSWER
    assert lab.node.state is ProcessState.DOWN
    lab.node.boot()
    lab.run_ms(100)
    assert lab("DBSIZE") == 0
    lab("SET", "k", "2")
    lab("SHUTDOWN")
    lab.run_ms(2)
    assert lab.node.state is ProcessState.DOWN
    lab.node.boot()
    assert str(lab("GET", "k")).startswith("LOADING")
    lab.run_ms(100)
    assert lab("GET", "k") == b"2"
    assert lab.node.incarnation == 3


def test_bgsave_saves_the_data_as_of_the_fork(lab: Lab) -> None:
    lab("SET", "k", "then")
    lab("BGSAVE")
    lab("SET", "k", "now")
    assert "dump.rdb" not in lab.node.disk.files()
    assert "rdb_bgsave_in_progress:1" in lab("INFO", "persistence").decode()
    lab.run_ms(1000)
    assert lab.logged("Background saving terminated with success")
    lab.node.kill()
    lab.node.boot()
    lab.run_ms(100)
    assert lab("GET", "k") == b"then"


def test_a_child_can_be_killed(lab: Lab) -> None:
    lab("CONFIG", "SET", "stop-writes-on-bgsave-error", "no")
    lab("BGSAVE")
    lab.node.end_child()
    lab.run_ms(200)
    assert lab.logged("Background saving terminated by signal 9")
    assert lab.node.disk.files() == {}


@pytest.mark.parametrize("number", range(10))
def test_power_cut_during_bgsave_leaves_a_whole_file(number: int) -> None:
    lab = Lab("save 100 1000")
    lab("SET", "k", "old")
    lab("SAVE")
    lab("SET", "k", "new")
    lab("BGSAVE")
    lab.run_ms(30 * number)
    lab.node.power_off()
    lab.node.boot()
    lab.run_ms(100)
    assert lab("GET", "k") in (b"old", b"new")


def test_power_cut_loses_only_unsynced_writes() -> None:
    always = Lab("appendonly yes", "appendfsync always")
    always("SET", "k", "1")
    always.node.power_off()
    always.node.boot()
    always.run_ms(100)
    assert always("GET", "k") == b"1"
    never = Lab("appendonly yes", "appendfsync no")
    lost = 0
    for n in range(10):
        never("SET", "k", str(n))
        never.node.power_off()
        never.node.boot()
        never.run_ms(100)
        lost += never("GET", "k") != str(n).encode()
    assert lost > 0


def test_a_paused_process_runs_queued_commands_when_it_resumes(lab: Lab) -> None:
    lab.node.pause()
    found = lab.later("INCR", "n")
    lab.run_ms(5000)
    assert lab("PING") is NO_ANSWER
    assert found == []
    lab.node.resume()
    assert found == [1]
    lab.run_ms(1000)
    assert lab("GET", "n") == b"1"


def test_a_paused_process_can_be_killed(lab: Lab) -> None:
    lab.node.pause()
    lab.node.kill()
    lab.node.resume()
    assert lab.node.state is ProcessState.DOWN
    lab.node.boot()
    lab.run_ms(100)
    assert lab("PING") == "PONG"


def test_fsync_and_sleep_delay_replies() -> None:
    lab = Lab("appendonly yes", "appendfsync always", "enable-debug-command yes")
    lab.node.sync_us = 300 * US_PER_MS
    first, second = lab.later("SET", "k", "1"), lab.later("GET", "k")
    lab.run_ms(299)
    assert (first, second) == ([], [])
    lab.run_ms(2)
    assert (first, second) == (["OK"], [b"1"])
    slept = lab.later("DEBUG", "SLEEP", "0.5")
    lab.run_ms(400)
    assert slept == []
    lab.run_ms(200)
    assert slept == ["OK"]


def test_timers_follow_the_clock_of_the_host(lab: Lab) -> None:
    found = lab.later("BLPOP", "none", "2.5")
    lab.run_ms(2499)
    assert found == []
    lab.run_ms(2)
    assert found == [None]
    lab("SET", "k", "v", "EX", "100")
    lab.node.clock.jump(99 * US_PER_S)
    assert lab("TTL", "k") == 1
    lab.run_ms(1100)
    assert lab("DBSIZE") == 0


def test_debug_segfault_and_restart_end_the_process() -> None:
    lab = Lab("enable-debug-command yes", "save 100 1000")
    lab("DEBUG", "SEGFAULT")
    assert lab.node.state is ProcessState.DOWN
    lab.node.boot()
    lab.run_ms(100)
    lab("SET", "k", "1")
    lab("DEBUG", "RESTART", "500")
    lab.run_ms(2)
    assert lab.node.state is ProcessState.DOWN
    lab.run_ms(600)
    assert lab("GET", "k") == b"1"
    assert not lab.defects


def test_the_configuration_file_outlives_the_process(lab: Lab) -> None:
    lab("CONFIG", "SET", "maxclients", "77")
    lab("CONFIG", "SET", "hz", "20")
    lab("CONFIG", "REWRITE")
    lab("CONFIG", "SET", "hz", "30")
    lab.node.kill()
    lab.node.boot()
    lab.run_ms(100)
    assert lab("CONFIG", "GET", "hz", "maxclients") == [b"hz", b"20", b"maxclients", b"77"]


def test_a_rewritten_configuration_survives_a_power_cut(lab: Lab) -> None:
    lab("CONFIG", "SET", "hz", "20")
    lab("CONFIG", "REWRITE")
    lab.node.power_off()
    lab.node.boot()
    lab.run_ms(100)
    assert lab("CONFIG", "GET", "hz") == [b"hz", b"20"]


def test_commands_of_one_connection_share_its_state(lab: Lab) -> None:
    replies: list[Any] = []
    for words in (b"SELECT 1", b"SET k v", b"GET k"):
        lab.node.ask(words.split(), replies.append, "mine")
    lab.node.ask([b"GET", b"k"], replies.append, "other")
    assert replies == ["OK", "OK", b"v", None]


def test_a_defect_of_the_engine_is_reported_and_may_end_the_process() -> None:
    lab = Lab()

    def broken() -> None:
        raise RuntimeError("planted")

    lab.node.engine.cron_jobs.append(broken)
    lab.run_ms(200)
    assert "planted" in lab.defects[0]
    assert lab.node.state is ProcessState.UP
    lab.node.engine.deadline_ms = broken  # type: ignore[method-assign]
    lab.run_ms(200)
    assert "planted" in lab.defects[1]
    assert lab.node.state is ProcessState.DOWN


def test_a_configuration_that_cannot_be_read_again_is_a_defect() -> None:
    lab = Lab()
    first = lab.node.server
    lab.node.files.install(lab.node.path, b"no-such-directive 1\n")
    lab.node.kill()
    lab.node.boot()
    assert lab.node.state is ProcessState.DOWN
    assert lab.node.exited_unexpectedly
    assert lab.defects[0].startswith("a cannot start again: ")
    lab.node.files.install(lab.node.path, b"hz 20\n")
    lab.node.boot()
    lab.run_ms(100)
    assert lab("PING") == "PONG"
    assert lab.node.server is not first


def test_the_real_memory_of_lua_is_hidden(lab: Lab) -> None:
    assert lab("EVAL", "return 1", "0") == 1
    assert "used_memory_lua:0\r\n" in lab("INFO", "memory").decode()


def test_a_server_with_a_bad_configuration_does_not_start() -> None:
    from pyredis.config.file import FatalConfigError

    with pytest.raises(FatalConfigError):
        Lab("no-such-directive 1")


def test_a_killed_server_refuses_and_a_running_one_serves_connections(lab: Lab) -> None:
    other = lab.add("b", "replicaof a 6379", "repl-timeout 5")
    lab.run_ms(12_000)
    assert other.parts.replication.link_up
    lab.node.kill()
    lab.run_ms(1500)
    assert any("Connection refused" in line for _, _, line in other.lines)
    lab.node.boot()
    lab.run_ms(12_000)
    assert other.parts.replication.link_up


def test_idle_clients_are_closed() -> None:
    lab = Lab("timeout 1", "tcp-keepalive 0")
    other = lab.add("b", "replicaof a 6379")
    lab.run_ms(3000)
    assert other.state is ProcessState.UP
    assert len(lab.node.engine.sessions) <= 1  # only the replica remains


def remote_client(lab: Lab, *requests: str, reads: bool = True) -> tuple[Program, Endpoint]:
    """Connect a program on another host to the server, and send inline requests."""
    program = Program(reads)
    endpoint = lab.network.connect(program, lab.network.host("client"), "a", 6379)
    lab.run_ms(100)
    endpoint.send("".join(f"{request}\r\n" for request in requests).encode())
    return program, endpoint


@pytest.mark.parametrize(
    ("request_text", "is_closed"),
    [
        ("PING", True),
        ("REPLCONF listening-port 1", True),
        ("SUBSCRIBE news", False),
        ("SSUBSCRIBE news", False),
        ("MONITOR", False),
        ("BLPOP list 0", False),
    ],
)
def test_the_same_clients_time_out_as_in_redis(request_text: str, is_closed: bool) -> None:
    lab = Lab("timeout 1")
    _, endpoint = remote_client(lab, request_text)
    lab.run_ms(900)
    assert endpoint.open
    lab.run_ms(300)
    assert endpoint.open is not is_closed


def test_a_client_is_idle_only_once_it_stops_reading_a_long_reply() -> None:
    lab = Lab("timeout 1")
    lab("SETRANGE", "large", "3000000", "x")
    _, endpoint = remote_client(lab, "GET large", reads=False)
    for _ in range(4):
        lab.run_ms(800)
        assert lab.node.engine.sessions
        endpoint.acknowledge(1000)
    lab.run_ms(1300)
    assert not lab.node.engine.sessions


def test_shutdown_during_loading_stops_the_load() -> None:
    """The process runs briefly after its shutdown; a transaction loaded then would fail."""
    lab = Lab("appendonly yes")
    lab("EVAL", "redis.call('SET', 'old', 1) redis.call('INCR', 'old')", "0")
    lab("RENAME", "old", "new")
    lab.node.kill()
    lab.node.exit_max_us = 100 * US_PER_MS
    for _ in range(10):
        lab.node.boot()
        lab.later("SHUTDOWN")
        lab.run_ms(500)
        assert lab.node.state is ProcessState.DOWN
    assert not lab.defects
    lab.node.boot()
    lab.run_ms(500)
    assert lab("GET", "new") == b"2"
