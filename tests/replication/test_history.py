"""Replication IDs and offsets: when a partial resync is allowed."""

import random

from hypothesis import given
from hypothesis import strategies as st

from pyredis.replication.backlog import Backlog
from pyredis.replication.history import NO_OFFSET, NO_REPLID, Refusal, ReplicationHistory
from pyredis.replication.saved_history import read_saved_history


def a_history(offset: int = 0) -> ReplicationHistory:
    history = ReplicationHistory(random.Random(1))
    history.offset = offset
    return history


def backlog(first: int, length: int) -> Backlog:
    found = Backlog(1 << 20, first - 1)
    if length:
        found.append(b"x" * length)
    return found


def test_a_new_history_has_no_origin() -> None:
    history = a_history()
    assert len(history.replid) == 40
    assert (history.replid2, history.second_offset) == (NO_REPLID, NO_OFFSET)
    assert history.replid != ReplicationHistory(random.Random(2)).replid


def test_promotion_keeps_the_old_id_up_to_the_current_offset() -> None:
    history = a_history(100)
    old = history.replid
    history.fork()
    assert history.replid != old
    assert (history.replid2, history.second_offset) == (old, 101)
    assert history.offset == 100


def test_only_the_last_fork_is_remembered() -> None:
    history = a_history(100)
    first = history.replid
    history.fork()
    second = history.replid
    history.offset = 200
    history.fork()
    assert (history.replid2, history.second_offset) == (second, 201)
    held = backlog(1, 200)
    assert history.why_no_partial_resync(held, first, 50)
    assert not history.why_no_partial_resync(held, second, 201)


def test_full_sync_replaces_the_history() -> None:
    history = a_history(100)
    history.fork()
    history.adopt("a" * 40, 7)
    assert (history.replid, history.offset) == ("a" * 40, 7)
    assert (history.replid2, history.second_offset) == (NO_REPLID, NO_OFFSET)


def test_new_history_changes_the_id_and_keeps_the_offset() -> None:
    history = a_history(100)
    history.fork()
    old = history.replid
    history.start_new()
    assert history.replid != old
    assert history.replid2 == NO_REPLID
    assert history.offset == 100, "offsets never decrease"


def test_refusal_of_a_partial_resync_states_its_reason() -> None:
    history = a_history(100)
    old = history.replid
    history.fork()
    history.offset = 150
    held = backlog(51, 100)
    assert history.why_no_partial_resync(held, "?", -1) is Refusal.FULL_SYNC_REQUESTED
    assert history.why_no_partial_resync(held, "f" * 40, 60) is Refusal.UNKNOWN_REPLID
    assert history.why_no_partial_resync(held, old, 102) is Refusal.PAST_THE_FORK
    assert history.why_no_partial_resync(held, old, 50) is Refusal.NOT_IN_BACKLOG
    assert history.why_no_partial_resync(held, history.replid, 152) is Refusal.NOT_IN_BACKLOG
    assert history.why_no_partial_resync(None, history.replid, 120) is Refusal.NOT_IN_BACKLOG
    assert not history.why_no_partial_resync(held, history.replid.upper(), 120)


@given(
    forked_at=st.integers(0, 60),
    more=st.integers(0, 60),
    lost=st.integers(0, 60),
    asked=st.integers(-2, 140),
    which=st.sampled_from(["ours", "origin", "strange"]),
)
def test_partial_resync_requires_a_common_history(
    forked_at: int, more: int, lost: int, asked: int, which: str
) -> None:
    """A partial resync is allowed only if the replica's stream is a prefix of the primary's.

    The model stores both streams in full, and tracks the bytes that the backlog retains.
    """
    origin = [("origin", number) for number in range(1, forked_at + 1)]
    ours = origin + [("ours", number) for number in range(forked_at + 1, forked_at + more + 1)]
    beyond = [("origin", number) for number in range(forked_at + 1, 200)]
    history = a_history(forked_at)
    old = history.replid
    history.fork()
    history.offset += more
    lost = min(lost, len(ours))
    held = backlog(lost + 1, len(ours) - lost)
    names = {"ours": history.replid, "origin": old, "strange": "e" * 40}
    accepted = not history.why_no_partial_resync(held, names[which], asked)
    requester = {
        "ours": (ours + [("ours", n) for n in range(len(ours) + 1, 200)])[: max(0, asked - 1)],
        "origin": (origin + beyond)[: max(0, asked - 1)],
        "strange": [("strange", 0)],
    }[which]
    is_beginning = ours[: len(requester)] == requester and len(requester) == asked - 1
    bytes_are_left = lost < asked <= len(ours) + 1
    assert accepted == (is_beginning and bytes_are_left)


def test_saved_fields_that_are_no_numbers_count_as_zero() -> None:
    saved = read_saved_history({b"repl-stream-db": b"x", b"repl-offset": b"x"})
    assert (saved.stream_db, saved.offset) == (0, 0)
