"""The handoff of an atomic migration with a target that is slow, silent or dishonest."""

from typing import Any

import pytest

from pyredis.cluster.migration.target import ACK_BYTES
from pyredis.protocol.resp import Error, encode_command
from tests.cluster.migration_group import Shards, assert_moved, key
from tests.support.group import Client

TIMEOUT_MS = 1000
COUNTER = key("counter")
INCREMENT_BYTES = len(encode_command((b"INCR", COUNTER)))


@pytest.fixture
def shards() -> Shards:
    shards = Shards(cluster_slot_migration_write_pause_timeout=TIMEOUT_MS)
    shards.fill()
    shards.begin()
    return shards


def slow_down(shards: Shards, monkeypatch: pytest.MonkeyPatch, duration_ms: int) -> None:
    """Let each INCR take this long on the target. The source runs meanwhile."""
    entry = shards.target.engine.table.find_propagated([b"INCR"])
    assert entry is not None
    handler, main = entry.handler, shards.main

    def slow_handler(*arguments: Any) -> Any:
        shards.target.up = False  # While it is busy, it does not notice a closed connection.
        while main.up:
            shards.send_up(main)
        for member in shards.members:
            member.clock.advance(duration_ms)
        shards.source.batch()
        shards.target.up = True
        return handler(*arguments)

    monkeypatch.setattr(entry, "handler", slow_handler)


def begin_handoff(shards: Shards, increments: int) -> Client:
    """Begin a handoff with so many writes on their way. Return a client whose INCR waits."""
    shards.main.room = 0
    shards.source.client.pipeline(*[f"INCR {COUNTER.decode()}"] * increments)
    shards.release()
    client = shards.source.connect()
    client.send("INCR", COUNTER)
    assert client.replies() == []
    return client


def acknowledge(shards: Shards, offset: int) -> None:
    """Send an ACK in the name of the target."""
    ack = b"CLUSTER SYNCSLOTS ACK wait-stream-eof %d" % offset
    session, engine = shards.main.session, shards.source.engine
    shards.source.batch(lambda: engine.feed(session, encode_command(ack.split())))


def test_the_pause_lasts_while_the_target_advances(
    shards: Shards, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The writes arrive in one read, and take the target 20 times the timeout."""
    client = begin_handoff(shards, increments=20)
    slow_down(shards, monkeypatch, TIMEOUT_MS - 1)
    shards.main.room = None
    shards.settle()
    assert client.replies() == [b"MOVED 100 10.0.0.3:6379"]
    assert shards.target("GET", COUNTER) == b"20"
    assert shards.source.task["write_pause_ms"] == 20 * (TIMEOUT_MS - 1)


def test_a_backlog_that_takes_longer_than_repl_timeout_is_applied(
    shards: Shards, monkeypatch: pytest.MonkeyPatch
) -> None:
    shards.target("CONFIG", "SET", "repl-timeout", 2)
    client = begin_handoff(shards, increments=20)
    slow_down(shards, monkeypatch, TIMEOUT_MS // 2)
    shards.main.room = None
    shards.settle()
    assert client.replies() == [b"MOVED 100 10.0.0.3:6379"]


def test_a_write_that_outlasts_the_timeout_fails_the_attempt_and_loses_nothing(
    shards: Shards, monkeypatch: pytest.MonkeyPatch
) -> None:
    shards.target("CONFIG", "SET", "repl-timeout", 2)
    client = begin_handoff(shards, increments=1)
    slow_down(shards, monkeypatch, TIMEOUT_MS)
    shards.main.room = None
    shards.settle()
    assert client.replies() == [2]
    shards.wait(3200)
    assert shards.target("GET", COUNTER) == b"2"


def test_the_pause_ends_one_timeout_after_the_last_progress(shards: Shards) -> None:
    """The target goes on sending ACKs, but they repeat the same offset."""
    client = begin_handoff(shards, increments=3)
    shards.wait(TIMEOUT_MS - 1)
    shards.main.room = INCREMENT_BYTES
    shards.settle()
    shards.wait(TIMEOUT_MS - 1)
    assert client.replies() == []
    shards.wait(1)
    assert client.replies() == [4]


@pytest.mark.parametrize(
    "offsets",
    [range(1000, 1010), range(-10, 0), [1, 0] * 5],
    ids=["beyond the stream", "before the stream", "back and forth"],
)
def test_false_offsets_do_not_prolong_the_pause(shards: Shards, offsets: list[int]) -> None:
    client = begin_handoff(shards, increments=3)
    for offset in offsets:
        assert client.replies() == []
        acknowledge(shards, offset)
        shards.wait(TIMEOUT_MS // len(offsets))
    assert client.replies() == [4]


@pytest.mark.parametrize("is_counted_twice", [True, False])
def test_a_buffer_that_ends_inside_a_command_does_not_end_the_stream_early(
    shards: Shards, is_counted_twice: bool
) -> None:
    """The test plays Redis 8.8, which counts the buffered part twice, or a target that does not."""
    shards.main.room = 0
    shards.main.held = True
    shards.source("INCR", COUNTER)
    shards.source("SET", key(0), "x" * 1000)
    shards.source("INCR", COUNTER)
    size = int(shards.source.info("memory")["mem_cluster_slot_migration_output_buffer"])
    shards.release()
    buffered_part = 900
    excess = buffered_part if is_counted_twice else 0
    for offset in (INCREMENT_BYTES + buffered_part, size + excess - INCREMENT_BYTES):
        acknowledge(shards, offset)
        assert shards.source.state == "handoff"
    acknowledge(shards, size + excess)
    assert shards.source.state == "stream-eof"


def test_an_ack_during_a_slow_script_still_reveals_what_redis_counts_twice(shards: Shards) -> None:
    shards.main.room = 0
    shards.main.held = True
    shards.source("SET", key(0), "x" * 1000)
    shards.source.client.pipeline(*[f"INCR {COUNTER.decode()}"] * 100)
    size = int(shards.source.info("memory")["mem_cluster_slot_migration_output_buffer"])
    shards.release()
    excess = 900
    shards.source.engine.begin_busy(Error("BUSY"))
    acknowledge(shards, excess)
    shards.source.batch(shards.source.engine.end_busy)
    for missing in (50, 1):
        acknowledge(shards, size + excess - missing * INCREMENT_BYTES)
        assert shards.source.state == "handoff"
    acknowledge(shards, size + excess)
    assert shards.source.state == "stream-eof"


def test_a_slow_script_before_the_handoff_does_not_use_up_the_pause(shards: Shards) -> None:
    shards.main.room = 0
    shards.main.held = True
    shards.release()
    source = shards.source
    source.engine.begin_busy(Error("BUSY"))
    acknowledge(shards, 0)
    source.clock.advance(TIMEOUT_MS)
    source.engine.end_busy()
    source.engine.end_batch()
    source.batch()
    assert source.state == "stream-eof"


def test_the_target_reports_progress_when_slow_writes_follow_quick_ones(
    shards: Shards, monkeypatch: pytest.MonkeyPatch
) -> None:
    shards.main.room = 0
    shards.source.client.pipeline(*[f"SET {key(0).decode()} quick"] * 200)
    client = begin_handoff(shards, increments=100)
    slow_down(shards, monkeypatch, TIMEOUT_MS // 40)
    shards.main.room = None
    shards.settle()
    assert client.replies() == [b"MOVED 100 10.0.0.3:6379"]


def test_the_handoff_does_not_begin_while_the_target_applies_its_buffer(
    shards: Shards, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It sends an ACK after the long value, and then none until its buffer is empty."""
    names = shards.source.stored | {COUNTER}
    shards.source("SET", key(0), "x" * ACK_BYTES)
    for _ in range(3):
        shards.source("INCR", COUNTER)
    slow_down(shards, monkeypatch, TIMEOUT_MS // 2)
    main = shards.main
    shards.release()
    assert b"streaming-buffer" in main.sent_up
    assert_moved(shards, names)
    assert shards.source.task["write_pause_ms"] == 0


def test_the_target_reads_again_when_it_has_emptied_a_full_buffer(shards: Shards) -> None:
    shards.target("CONFIG", "SET", "replica-full-sync-buffer-limit", 1)
    client = begin_handoff(shards, increments=3)
    shards.piece = lambda: INCREMENT_BYTES
    shards.main.room = None
    shards.settle()
    assert client.replies() == [b"MOVED 100 10.0.0.3:6379"]
