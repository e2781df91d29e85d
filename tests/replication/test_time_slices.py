"""A replica runs a long read of its primary's stream in time slices."""

from itertools import count
from random import Random
from unittest.mock import Mock

import pytest

from pyredis.base.interfaces.machine import Lost, Received
from pyredis.engine import general
from pyredis.engine.budget import TIME_SLICE_NS
from tests.support.group import Group, Member

WRITES = 100


def slow_down(replica: Member, commands_per_slice: int = 10) -> None:
    """Let time pass with each reading of the clock, of which a command causes at least one."""
    clock_ns = count(replica.engine.clock_ns(), TIME_SLICE_NS // commands_per_slice).__next__
    replica.engine.clock_ns = replica.engine.budget.clock_ns = clock_ns


def behind() -> tuple[Group, Member, Member]:
    """Return a replica that has just read many commands at once, and has had one batch."""
    group = Group()
    primary, replica = group.pair()
    slow_down(replica)
    wire = group.wire(replica, primary)
    wire.held = True
    primary.client.pipeline(*["INCR k"] * WRITES)
    replica.deliver(Received(wire.link, b"".join(wire.down)))
    wire.down.clear()
    wire.held = False
    return group, primary, replica


def done(replica: Member) -> int:
    return int(replica.engine.ks.dbs[0].data[b"k"])


def test_a_long_read_is_spread_over_batches_and_holds_the_link() -> None:
    group, primary, replica = behind()
    assert 0 < done(replica) < WRITES / 2
    assert group.wire(replica, primary).unread
    primary("INCR", "k")
    assert (done(replica), replica.position) == (WRITES + 1, primary.position)


def test_what_was_read_is_applied_when_the_link_is_lost() -> None:
    group, primary, replica = behind()
    replica.deliver(Lost(group.wire(replica, primary).link, "cut"))
    assert (done(replica), replica.position) == (WRITES, primary.position)


def test_a_pause_stops_a_stream_that_is_behind() -> None:
    group, primary, replica = behind()
    replica("CLIENT", "PAUSE", 1000, "WRITE")
    group.wait(900)
    assert done(replica) < WRITES / 2
    group.wait(200)
    assert (done(replica), replica.position) == (WRITES, primary.position)


def test_the_offset_of_a_stream_that_is_behind_allows_a_partial_resync() -> None:
    group, primary, replica = behind()
    replica("CLIENT", "KILL", "TYPE", "master")
    group.wait_for_links()
    assert (done(replica), primary.info("stats")["sync_partial_ok"]) == (WRITES, "1")


@pytest.mark.parametrize("seed", range(6))
def test_slices_and_reads_may_end_anywhere(seed: int) -> None:
    group, rng = Group(), Random(seed)
    primary, replica = group.pair()
    below = group.add("below")
    below.follow(replica)
    group.wait_for_links()
    slow_down(replica, rng.choice([1, 3, 10]))
    group.piece = lambda: rng.choice([7, 300, 3000, 100_000])
    units = [["INCR k"], ["MULTI", *["INCR k"] * 12, "EXEC"], [f"APPEND long {'x' * 9000}"]]
    requests = [each for _ in range(40) for each in rng.choice(units)]
    primary.client.pipeline(*requests)
    assert below.digest() == replica.digest() == primary.digest()
    assert below.position == replica.position == primary.position
    assert replica.replication.stream.unapplied_bytes == 0


def test_a_replica_that_catches_up_runs_most_commands_on_the_hot_path(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    group = Group()
    primary, replica = group.pair()
    slow_down(replica, commands_per_slice=2000)
    wire = group.wire(replica, primary)
    wire.held = True
    primary.client.pipeline(*["INCR k"] * 6000)
    on_general_path = Mock(wraps=general.execute)
    monkeypatch.setattr(general, "execute", on_general_path)
    replica.deliver(Received(wire.link, b"".join(wire.down)))
    wire.down.clear()
    wire.held = False
    group.wait_until(lambda: done(replica) == 6000)
    assert on_general_path.call_count < 1500
