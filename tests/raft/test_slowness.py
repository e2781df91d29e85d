"""Slow links, slow disks and long work, beyond the scenarios of the safeguards."""

from types import SimpleNamespace

import pytest

from pyredis.lab.raft.process import SimRaftNode
from pyredis.raft.extensions import snapshots
from tests.raft.rig import Rig
from tests.raft.simulation import TIMEOUT_US

SECOND_US = 1_000_000


def take_snapshot(rig: Rig) -> None:
    """Let the leader take a snapshot of its whole log, and trim the tail."""
    children = rig.leader.server.children
    children.min_us = children.max_us = 1000
    rig.connect().send("BGREWRITEAOF", wait_us=TIMEOUT_US)
    log = rig.leader.service.raft.log
    assert log.snapshot_index == log.last_index


def kept_bytes(node: SimRaftNode) -> int:
    log = node.service.raft.log
    return log.bytes_after(log.base_index)


def test_a_follower_that_was_paused_during_a_snapshot_delivers_all_messages(rig: Rig) -> None:
    follower, publisher = rig.followers[0], rig.connect()
    subscriber = rig.connect(follower)
    subscriber("SUBSCRIBE news")
    follower.pause()
    for number in range(20):
        publisher(f"PUBLISH news {number}")
    take_snapshot(rig)
    follower.resume()
    messages = subscriber.send(wait_us=TIMEOUT_US)
    assert [int(message[2]) for message in messages] == list(range(20))


def test_the_tail_is_kept_for_a_follower_only_until_it_has_long_been_silent() -> None:
    rig = Rig(3, "raft-log-max-size 8kb")
    rig.followers[0].kill()
    rig.connect()(["SET", "key", "x" * 5000])
    take_snapshot(rig)
    assert kept_bytes(rig.leader) > 5000
    rig.run(5 * TIMEOUT_US)
    assert kept_bytes(rig.leader) <= 1024


def test_the_tail_for_a_slow_follower_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshots, "NEEDED_MIN_BYTES", 0)
    rig = Rig(3, "raft-log-max-size 8kb")
    rig.followers[0].sync_us = 10 * TIMEOUT_US
    sizes = []
    for _ in range(5):
        rig.connect()(["SET", "key", "x" * 5000])
        take_snapshot(rig)
        sizes.append(kept_bytes(rig.leader))
    assert 15_000 < max(sizes) <= 2 * 8192


def test_a_long_request_crosses_a_slow_link_once(rig: Rig) -> None:
    client = rig.connect()
    rig.network.throttle(rig.names, rig.names, 100_000)
    assert client.send(["SET", "key", "x" * 100_000], wait_us=SECOND_US + TIMEOUT_US) == ["OK"]
    assert client.send("INCR count", wait_us=TIMEOUT_US) == [1]


def test_a_leader_that_fails_within_a_long_request_is_replaced_as_usual(rig: Rig) -> None:
    old = rig.leader
    rig.network.throttle([old.name], rig.names, 100_000)
    rig.connect().send(["SET", "key", "x" * 100_000], wait_us=2 * TIMEOUT_US)
    rig.isolate(old)
    rig.run(3 * TIMEOUT_US)
    assert rig.leader is not old


def test_a_follower_that_is_far_behind_needs_few_syncs(rig: Rig) -> None:
    follower, client = rig.followers[0], rig.connect()
    follower.sync_us = 2 * TIMEOUT_US
    for _ in range(10):
        client.send(["SET", "key", "x" * 200_000])
    rig.run(2 * follower.sync_us)
    assert follower.service.raft.log.last_index == rig.leader.service.raft.log.last_index


@pytest.mark.parametrize("size", [3, pytest.param(5, marks=pytest.mark.slow)])
@pytest.mark.parametrize("sync_timeouts", [0.5, 3])
def test_slow_syncs_cause_no_election_and_prevent_none(size: int, sync_timeouts: float) -> None:
    rig = Rig(size)
    sync_us = int(sync_timeouts * TIMEOUT_US)
    for node in rig.nodes:
        node.sync_us = sync_us
    assert rig.connect().send("INCR count", wait_us=3 * sync_us) == [1]
    assert rig.leader.service.raft.current_term == 1
    rig.leader.kill()
    rig.run(3 * TIMEOUT_US + 5 * sync_us)
    assert rig.connect()("GET count") == b"1"
    assert not rig.violations


def test_a_leader_that_is_paused_within_a_sync_is_replaced_as_usual(rig: Rig) -> None:
    old = rig.leader
    old.sync_us = 20 * TIMEOUT_US
    rig.connect().send("SET a 1", wait_us=3 * TIMEOUT_US)
    assert rig.leader is old
    old.pause()
    rig.run(3 * TIMEOUT_US)
    assert rig.leader is not old


@pytest.mark.parametrize("command", ["DEBUG SLEEP 3", "SHUTDOWN SAVE NOW"])
def test_a_leader_that_sleeps_or_exits_gives_no_sign_of_life(rig: Rig, command: str) -> None:
    old = rig.leader
    old.sync_us = SECOND_US
    rig.connect().send(command, wait_us=3 * TIMEOUT_US)
    assert rig.leader is not old


def test_a_follower_that_is_stalled_all_the_time_stands_in_the_end(rig: Rig) -> None:
    machine = rig.followers[0].service.machine
    deadline_ms = machine.raft.election_deadline_ms
    for _ in range(10):
        machine.timeouts.discount_stall(1000)
    assert machine.raft.election_deadline_ms == deadline_ms + 1000 + 5000


@pytest.mark.parametrize(("threshold_ms", "limit_ms"), [(100, 100), (60_000, 60_000), (0, 5000)])
def test_a_script_gives_signs_of_life_until_its_threshold(threshold_ms: int, limit_ms: int) -> None:
    node = Rig(1, f"busy-reply-threshold {threshold_ms}").leader.parts
    start_ms = node.engine.monotonic_ms
    node.scripting.run = SimpleNamespace(started_ns=start_ms * 1_000_000)
    assert node.long_batches.sign_of_life(start_ms + limit_ms)
    assert not node.long_batches.sign_of_life(start_ms + limit_ms + 1)
    node.scripting.run = None  # The sync of its effects follows.
    assert node.long_batches.sign_of_life(start_ms + limit_ms + 5000)
    assert not node.long_batches.sign_of_life(start_ms + limit_ms + 5001)


def test_a_follower_does_not_blame_the_leader_for_its_own_long_sync(rig: Rig) -> None:
    follower = rig.followers[0]
    raft = follower.service.raft
    deadline_ms = raft.election_deadline_ms
    follower.service.machine.timeouts.discount_stall(60_000)
    assert raft.election_deadline_ms == deadline_ms + 60_000


def test_a_large_entry_causes_no_snapshot_before_its_commit() -> None:
    rig = Rig(3, "raft-log-max-size 1kb")
    follower = rig.followers[0]
    rig.connect().send(["SET", "key", "x" * 5000], wait_us=5 * TIMEOUT_US)
    assert sum("a snapshot replaces" in text for _, _, text in follower.lines) == 1


def test_a_batch_that_computes_does_not_hang_for_a_minute() -> None:
    node = Rig(1).leader.parts
    start_ms = node.engine.monotonic_ms
    node.long_batches.on_computing(start_ms + 60_000)
    node.long_batches.on_computing(start_ms + 60_001)
    assert node.long_batches.sign_of_life(start_ms + 65_000)
    assert not node.long_batches.sign_of_life(start_ms + 65_001)


def test_only_a_peer_gives_signs_of_life(rig: Rig) -> None:
    assert "has sent RAFT HELLO" in rig.connect()("RAFT ALIVE group 1 leader")


def test_a_large_entry_is_stored_alike_and_its_sync_may_take_longer(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("pyredis.raft.server.storage._LARGE_BYTES", 100_000)
    rig = Rig(1)
    node = rig.leader
    assert rig.connect().send(["SET", "key", "x" * 100_000], wait_us=TIMEOUT_US) == ["OK"]
    assert node.parts.long_batches.sign_of_life(node.engine.monotonic_ms + 5010)
    assert not node.parts.long_batches.sign_of_life(node.engine.monotonic_ms + 5011)
    node.power_off()
    node.boot()
    assert rig.connect(node)("GET key") == b"x" * 100_000
