"""The state machine of an import, against a source that is slow, mistaken or gone."""

import pytest

from pyredis.base.interfaces.machine import Close, Hold, Lost, Received, Resume, Send, Tick
from pyredis.cluster.migration.outcomes import Apply, Channel, Outcome
from pyredis.cluster.migration.target import ACK_BYTES, RETRY_MS, Target
from pyredis.cluster.migration.task import State
from pyredis.replication.transfer import LINE_MAX_BYTES
from tests.cluster.migration_peers import HANDSHAKE, MAIN, SNAPSHOT, target_after


def acks(outcomes: list[Outcome]) -> list[tuple[bytes, int]]:
    """Return the state and the offset of each ACK among the outcomes."""
    requests = [each.data.split()[2::2] for each in outcomes if isinstance(each, Send)]
    return [(words[3], int(words[4])) for words in requests if words[2] == b"ACK"]


def apply_piece(task: Target, now_ms: int = 0) -> list[Outcome]:
    """Let the target apply the next piece of its buffer, and return what it does then."""
    (outcome,) = task.step(now_ms, Tick())
    assert isinstance(outcome, Apply)
    return task.on_applied(now_ms, Channel.MAIN, len(outcome.data), is_behind=False, is_end=False)


# The handshakes


def test_a_reply_may_arrive_in_pieces() -> None:
    task = target_after(2)
    for byte in b"+OK\r\n+OK\r\n+RDBCHANNELSYNCSLOTS\r\n":
        task.step(0, Received(MAIN, bytes([byte])))
    assert task.state is State.INIT_RDBCHANNEL


@pytest.mark.parametrize(
    ("steps", "link", "data"),
    [
        (2, MAIN, b"-WRONGPASS\r\n"),
        (2, MAIN, b"-WRONGPASS\r\n+OK\r\n"),
        (2, MAIN, b"-NOTREADY\r\n"),
        (2, MAIN, b"+RDBCHANNELSYNCSLOTS\r\n"),
        (2, MAIN, b"+SLOTSSNAPSHOT\r\n"),
        (2, MAIN, b"+OK\r\n-ERR\r\n"),
        (4, SNAPSHOT, b"-WRONGPASS\r\n"),
        (5, SNAPSHOT, b"+OK\r\n"),
        (5, SNAPSHOT, b"-ERR\r\n"),
    ],
)
def test_an_unexpected_reply_fails_the_attempt_once(steps: int, link: int, data: bytes) -> None:
    task = target_after(steps)
    assert Close(MAIN) in task.step(0, Received(link, data))
    assert "Error reply from the source" in task.last_error
    assert "(state: failed" not in task.last_error


def test_an_endless_reply_fails_the_attempt() -> None:
    task = target_after(2)
    assert task.step(0, Received(MAIN, b"+" * LINE_MAX_BYTES)) == []
    assert Close(MAIN) in task.step(0, Received(MAIN, b"+"))


def test_each_sync_gets_the_whole_timeout() -> None:
    task = target_after(2, repl_timeout=1)
    task.step(0, Received(MAIN, b"+OK\r\n+OK\r\n-NOTREADY\r\n"))
    task.step(RETRY_MS, Tick())
    assert task.step(RETRY_MS + 999, Tick()) == []
    task.step(RETRY_MS + 1000, Tick())
    assert task.last_error.startswith("Main channel - Connection timeout")


def test_a_snapshot_that_advances_does_not_time_out() -> None:
    task = target_after(len(HANDSHAKE), repl_timeout=1)
    task.step(999, Received(SNAPSHOT, b"*"))
    assert task.step(1998, Tick()) == []


# Catching up


def test_the_target_reads_no_more_writes_until_it_has_applied_its_buffer() -> None:
    task = target_after(len(HANDSHAKE), repl_timeout=1)
    task.step(0, Received(MAIN, bytes(10)))
    assert {Close(SNAPSHOT), Hold(MAIN)} <= set(
        task.on_applied(0, Channel.SNAPSHOT, 1, is_behind=False, is_end=True)
    )
    assert (apply_piece(task), task.buffered_bytes) == ([], 0)
    outcomes = task.step(5000, Tick())
    assert (Resume(MAIN) in outcomes, acks(outcomes)) == (True, [(b"wait-stream-eof", 10)])
    # The source could send nothing meanwhile, so that time does not count as its silence.
    assert acks(task.step(5999, Tick())) == [(b"wait-stream-eof", 10)]


def test_the_source_is_told_of_the_progress_through_a_large_buffer() -> None:
    task = target_after(len(HANDSHAKE))
    for size in (ACK_BYTES - 1, 1, 1):
        task.step(0, Received(MAIN, bytes(size)))
    task.on_applied(0, Channel.SNAPSHOT, 1, is_behind=False, is_end=True)
    sent = [acks(apply_piece(task)) for _ in range(3)]
    assert sent == [[], [(b"streaming-buffer", ACK_BYTES)], []]


def test_a_full_buffer_is_not_refilled_until_all_of_it_has_been_applied() -> None:
    task = target_after(len(HANDSHAKE), replica_full_sync_buffer_limit=100)
    task.on_applied(0, Channel.SNAPSHOT, 1, is_behind=False, is_end=True)
    assert Resume(MAIN) in task.step(0, Tick())
    assert task.step(0, Received(MAIN, bytes(100))) == [Hold(MAIN)]
    task.step(0, Tick())
    assert Resume(MAIN) not in task.on_applied(0, Channel.MAIN, 40, is_behind=True, is_end=False)
    assert Resume(MAIN) in apply_piece(task)


def test_the_snapshot_is_not_read_while_its_commands_wait() -> None:
    task = target_after(len(HANDSHAKE))
    assert task.on_applied(0, Channel.SNAPSHOT, 1, is_behind=True, is_end=False) == [Hold(SNAPSHOT)]
    assert task.step(0, Tick()) == [Apply(Channel.SNAPSHOT, b"")]
    outcomes = task.on_applied(0, Channel.SNAPSHOT, 1, is_behind=False, is_end=False)
    assert outcomes == [Resume(SNAPSHOT)]


@pytest.mark.parametrize(("is_end", "state"), [(True, "streaming-buffer"), (False, "failed")])
def test_a_lost_snapshot_channel_counts_after_its_last_command(is_end: bool, state: str) -> None:
    task = target_after(len(HANDSHAKE))
    task.on_applied(0, Channel.SNAPSHOT, 1, is_behind=True, is_end=False)
    assert task.step(0, Lost(SNAPSHOT, "closed")) == []
    task.on_applied(0, Channel.SNAPSHOT, 1, is_behind=False, is_end=is_end)
    assert task.state.value == state
