"""WAIT and WAITAOF on a node without replicas."""

from pyredis.server.inmemory.disk import SimDisk
from tests.support import DifferentialClient, EngineClient
from tests.support.group import Group
from tests.support.simserver import SimServer


def test_wait_replies_at_once(both: DifferentialClient) -> None:
    both("WAIT", 0, 0)
    both("WAIT", -1, 0)
    for args in (("x", 0), (1, "x"), (1, -1), (0, 2**63), (0,)):
        both("WAIT", *args)


def test_wait_returns_zero_after_its_timeout(client: EngineClient) -> None:
    client.send("WAIT", 1, 100)
    client.tick(99)
    assert client.replies() == []
    client.tick(1)
    assert client.replies() == [0]


def test_wait_in_a_transaction_does_not_count_its_own_writes() -> None:
    group = Group()
    primary, _ = group.pair()
    for name, arguments in (("WAIT", "1 0"), ("WAITAOF", "0 1 0")):
        reply = primary.client.pipeline("MULTI", "SET a 1", f"{name} {arguments}", "EXEC")[-1]
        assert reply[1] in (0, [0, 0]), "the writes of the transaction have not been propagated yet"
    assert primary.client.pipeline("MULTI", "GET a", "WAIT 1 0", "EXEC")[-1] == [b"1", 1]
    script = "redis.call('SET', 'a', 2) return redis.call('WAIT', 1, 0)"
    assert primary("EVAL", script, 0) == 0
    assert primary("EVAL", "return redis.call('WAITAOF', 0, 1, 0)", 0) == [0, 1]


def test_waitaof_validates_its_arguments_and_times_out(client: EngineClient) -> None:
    assert client("WAITAOF", 0, 0, 0) == [0, 0]
    assert client("WAITAOF", 2, 0, 0) == b"ERR value is out of range, value must between 0 and 1"
    assert client("WAITAOF", 0, -1, 0) == b"ERR value is out of range, must be positive"
    assert client("WAITAOF", 0, 0, -1) == b"ERR timeout is negative"
    assert client("WAITAOF", 0, 1, 2**63 - 1) == b"ERR timeout is out of range"
    assert client("WAITAOF", 1, 0, 0) == (
        b"ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled."
    )
    client.send("WAITAOF", 0, 1, 50)
    client.tick(50)
    assert client.replies() == [[0, 0]]


def test_command_after_waitaof_runs_immediately() -> None:
    server = SimServer(SimDisk(), appendfsync="always")
    assert server.feed(("SET", "a", 1), ("WAITAOF", 1, 0, 0), ("GET", "a")) == [b"OK", [1, 0]]
    assert server.engine.deadline_ms() == server.clock.monotonic_ms
    server.client.tick()
    assert server.client.replies() == [b"1"]


def test_waitaof_fails_when_the_aof_is_disabled_while_waiting() -> None:
    server = SimServer(SimDisk(), appendfsync="no")
    server("SET", "a", 1)
    waiting = server.connect()
    waiting.session.write_offset = server.client.session.write_offset
    waiting.send("WAITAOF", 1, 0, 0)
    assert waiting.replies() == []
    server("CONFIG", "SET", "appendonly", "no")
    error = b"ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled."
    assert waiting.replies() == [error]
