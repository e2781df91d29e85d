"""Fairness: a client with a long pipeline does not make other clients wait for all of it."""

import random
import socket

import pytest

from pyredis.commands.table import command_table
from pyredis.config.config import Config
from pyredis.engine.budget import TIME_SLICE_NS
from pyredis.engine.engine import Engine
from pyredis.node.node import DataNode
from pyredis.protocol.resp import encode_command
from tests.support import EngineClient, PyredisProcess, new_client, to_argv
from tests.support.clocks import TickingClock


def busy_client() -> EngineClient:
    clock = TickingClock()
    engine = Engine(Config(), clock, random.Random(1), command_table())
    return EngineClient(DataNode(engine), clock)


def pipeline(*lines: str) -> bytes:
    return b"".join(encode_command(to_argv(tuple(line.split()))) for line in lines)


def test_other_clients_are_served_during_a_long_pipeline() -> None:
    client = busy_client()
    other = client.another()
    pushes = [f"RPUSH list {number}" for number in range(100)]
    looks = ["LRANGE list 0 -1"] * 100  # not a constant-time command
    client.engine.feed(client.session, pipeline(*pushes, *looks, "SET done yes"))
    assert client.session.is_preempted
    assert other("GET", "done") is None
    assert client.engine.deadline_ms() == client.engine.ks.monotonic_ms, (
        "the next batch is due immediately"
    )
    batches = 0
    while client.session.is_preempted:
        client.tick()
        batches += 1
    assert batches > 3
    assert other("GET", "done") == b"yes"
    replies = client.replies()
    assert replies[:100] == list(range(1, 101))
    assert [len(reply) for reply in replies[100:200]] == [100] * 100
    assert replies[200:] == [b"OK"]


@pytest.mark.parametrize("first", ["PING", "MULTI"])  # after MULTI, the general path is taken
@pytest.mark.parametrize("count", [16, 17])
def test_a_short_pipeline_is_never_preempted(first: str, count: int) -> None:
    client = busy_client()
    client("GET", "key")
    client(first)
    client.engine.clock_ns = iter(range(0, 10**15, 10**9)).__next__
    client.engine.feed(client.session, pipeline(*["GET key"] * count))
    assert client.session.is_preempted == (count > 16)


def test_a_request_does_not_wait_for_two_time_slices() -> None:
    client = busy_client()
    client.engine.feed(client.session, pipeline(*["LRANGE list 0 -1"] * 100))
    client.take()
    progress = []
    for _ in range(4):
        client.tick()
        progress.append(bool(client.take()))
    assert progress == [False, True, False, True]


@pytest.mark.parametrize(
    "line",
    ["DIGEST text", "DELEX text IFDEQ 0123456789abcdef", "SET text x IFDEQ 0123456789abcdef"],
)
def test_hashing_long_values_counts_toward_the_time_slice(line: str) -> None:
    client = busy_client()
    client("SET", "text", "x" * 4000)
    other = client.another()
    client.engine.feed(client.session, pipeline(*[line] * 100, "SET done yes"))
    assert client.session.is_preempted
    assert other("GET", "done") is None


def test_a_pipeline_of_a_fast_command_is_preempted() -> None:
    """XADD is flagged as fast, but its trimming can visit the whole stream each time."""
    client = busy_client()
    client("XADD", "first use", "*", "f", "v")  # which takes the general path
    client.engine.feed(client.session, pipeline(*["XADD s ACKED MAXLEN 5000 * f v"] * 600))
    assert client.session.is_preempted
    while client.session.is_preempted:
        client.tick()
    assert len(client.replies()) == client("XLEN", "s") == 600


def test_later_input_keeps_its_order() -> None:
    client = busy_client()
    client.engine.feed(client.session, pipeline(*["LRANGE list 0 -1"] * 50, "APPEND order 1"))
    assert client.session.is_preempted
    cut = pipeline("APPEND order 2", "APPEND order 3")
    client.engine.feed(client.session, cut[:30])
    client.engine.feed(client.session, cut[30:])
    while client.session.is_preempted:
        client.tick()
    assert client.replies()[50:] == [1, 2, 3]
    assert client("GET", "order") == b"123"


def test_preempted_client_can_block_or_disconnect() -> None:
    client = busy_client()
    other, gone = client.another(), client.another()
    for each in (other, gone):
        each.engine.feed(
            each.session, pipeline(*["LRANGE list 0 -1"] * 40, "BLPOP queue 0", "PING")
        )
        assert each.session.is_preempted
    client.engine.disconnect(gone.session)
    while other.session.is_preempted:
        client.tick()
    assert other.session.blocked is not None
    client("RPUSH", "queue", "job", "other")
    assert other.replies()[40:] == [[b"queue", b"job"], b"PONG"]
    assert client("LRANGE", "queue", 0, -1) == [b"other"]


@pytest.mark.slow
def test_long_pipeline_yields_to_other_connections(node: PyredisProcess) -> None:
    """Other clients are served between commands, never within one."""
    busy, other = node.client(), node.client()
    work = pipeline(*["DEBUG SLEEP 0.02"] * 40, "SET done yes")
    busy.socket.sendall(work)
    busy.socket.shutdown(socket.SHUT_WR)
    while other("GET", "started") is None:
        other("SET", "started", 1)
    assert other("GET", "done") is None
    assert [busy.read() for _ in range(41)] == [b"OK"] * 41
    assert other("GET", "done") == b"yes"


def test_half_closed_client_receives_all_replies(node: PyredisProcess) -> None:
    """A client that half-closes gets all its replies, even if EOF arrives with its last
    requests.
    """
    for _ in range(10):
        client = node.client()
        client.socket.sendall(pipeline(*["DEBUG SLEEP 0.011"] * 4))
        client.socket.shutdown(socket.SHUT_WR)
        assert [client.read() for _ in range(4)] == [b"OK"] * 4


def test_a_burst_of_messages_reaches_many_subscribers_in_few_batches() -> None:
    """Each message takes a whole time slice here, and each batch ends with a send to everybody."""
    client = new_client()
    for _ in range(2000):
        client.another()("SUBSCRIBE", "news")
    client("PUBLISH", "news", "first")
    client.engine.clock_ns = lambda: client.session.requests * TIME_SLICE_NS
    client.engine.feed(client.session, pipeline(*["PUBLISH news text"] * 60))
    batches = 0
    while client.session.is_preempted:
        client.take()
        client.tick()
        batches += bool(client.session.out)
    assert 2 < batches < 12
