"""Failovers in virtual time: how long they take, and which replica is promoted."""

from functools import partial
from typing import Any

import pytest

from pyredis.base.timers import NEVER
from pyredis.cluster.extensions.fast_detection import FastDetection
from pyredis.cluster.model import messages
from pyredis.cluster.model.events import (
    ElectionStarted,
    FailCleared,
    FailoverMode,
    MarkedFail,
    MarkedPfail,
    Refusal,
    VoteRefused,
)
from pyredis.cluster.model.nodes import Health
from pyredis.cluster.rules import (
    election,
    health,
    manual_failover,
    votes,
)
from pyredis.cluster.server import admin, status
from tests.cluster.world import (
    ELECTION_DELAY_MAX_MS,
    StubNode,
    World,
    detection_limit_ms,
    failover_limit_ms,
    formed,
)


def shard(world: World, primary: StubNode) -> list[StubNode]:
    """Return the running replicas of a primary."""
    return [
        member
        for member in world.running
        if member.cluster.myself.shard.id == primary.id and member is not primary
    ]


def await_failover(world: World) -> None:
    """Run until the cluster serves, and assert that only Redis' delays have passed.

    These are the detection, up to a second before each election, and four node timeouts after
    each split vote. Chance decides how many votes split; three would be suspicious.
    """
    failed_ms, timeout_ms = world.now_ms, world.members[0].cluster.node_timeout_ms

    def limit_ms(splits: int) -> int:
        return failover_limit_ms(timeout_ms) + splits * (4 * timeout_ms + ELECTION_DELAY_MAX_MS)

    assert world.run(limit_ms(splits=2), world.is_served)
    elections = max(len(member.decided(ElectionStarted)) for member in world.members)
    assert world.now_ms - failed_ms <= limit_ms(splits=elections - 1)


@pytest.mark.parametrize("node_timeout_ms", [1000, 2000, 5000, 15000])
def test_a_killed_primary_is_replaced(node_timeout_ms: int) -> None:
    world = formed(node_timeout_ms=node_timeout_ms)
    victim = world.members[0]
    (successor,) = shard(world, victim)
    killed_ms = world.now_ms
    world.kill(victim)
    limit_ms = failover_limit_ms(node_timeout_ms)
    assert world.run(limit_ms, lambda: successor.is_primary and world.is_served())
    assert world.now_ms >= killed_ms + node_timeout_ms
    assert successor.cluster.myself.config_epoch > victim.cluster.myself.config_epoch
    victim.start()
    assert world.run(10_000, world.is_settled)
    assert victim.cluster.myself.shard.id == successor.id
    world.check_settled()


def test_all_nodes_collect_failure_reports_if_the_voters_do_not() -> None:
    world = formed(node_timeout_ms=15_000, extensions="fast-detection")
    victim = world.members[0]
    for member in world.members[1:4]:  # they notice in time, but ask nobody
        detection: Any = next(h for h in member.cluster.extensions if isinstance(h, FastDetection))
        detection._poll_ms = lambda node: NEVER
    world.kill(victim)
    assert world.run(15_000 + 1300, world.is_served)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(10))
def test_four_of_nine_primaries_fail_at_once(seed: int) -> None:
    world = formed(seed=seed, primaries=9)
    for victim in world.rng.sample(world.members[:9], 4):
        world.kill(victim)
    await_failover(world)
    assert world.run(5000, world.is_settled)
    world.check_settled()


def test_the_replica_with_the_largest_offset_wins() -> None:
    world = formed(replicas=3)
    victim = world.members[0]
    stale, best, worse = shard(world, victim)
    for replica, offset in ((stale, 10), (best, 30), (worse, 20)):
        replica.server.written = offset
    world.kill(victim)
    assert world.run(failover_limit_ms(), world.is_served)
    assert best.is_primary


@pytest.mark.slow
def test_a_shard_survives_until_its_last_replica() -> None:
    world = formed(replicas=4, cluster_allow_replica_migration=False)
    for _ in range(4):
        first = next(member for member in world.running if 0 in dict(owned(member)))
        world.kill(first)
        await_failover(world)
        assert world.run(5000, world.is_settled)
    world.check_settled()


def owned(member: StubNode) -> list[tuple[int, bool]]:
    """Return ``[(0, True)]`` if the node is a primary that owns slot 0, and ``[]`` otherwise."""
    return [(0, True)] if member.is_primary and member.cluster.myself.slots & 1 else []


def test_no_majority_no_failover() -> None:
    world = formed()
    for victim in world.members[:2]:
        world.kill(victim)
    assert not world.run(10_000, world.is_served)
    assert len(world.winners) == 0
    assert all(not member.cluster.is_ok for member in world.running)
    world.members[0].start()
    assert world.run(10_000, world.is_served)


def test_a_minority_stops_serving() -> None:
    world = formed(primaries=5)
    lonely = world.members[0]
    (successor,) = shard(world, lonely)
    others = [member for member in world.members if member is not lonely]
    world.partition([lonely], others)
    assert world.run(4000, lambda: not lonely.cluster.is_ok)
    assert world.run(4000, lambda: successor.is_primary)
    world.heal()
    assert world.run(10_000, world.is_settled)
    assert not lonely.is_primary
    world.check_settled()


def test_a_stalled_primary_returns_as_a_replica() -> None:
    world = formed()
    victim = world.members[0]
    world.freeze(victim)
    assert world.run(6000, lambda: shard(world, victim) == [] and world.is_served())
    world.thaw(victim)
    assert world.run(10_000, world.is_settled)
    assert not victim.is_primary


def test_a_manual_failover_loses_no_write() -> None:
    world = formed()
    primary = world.members[0]
    (replica,) = shard(world, primary)
    for _ in range(10):
        world.write()
    replica.server.written -= 3  # it lags behind
    begin_ms = world.now_ms
    replica.command(
        lambda: manual_failover.request(
            replica.cluster, replica.cluster.myself.shard, FailoverMode.DEFAULT
        )
    )
    assert world.run(100, lambda: primary.server.is_paused)
    written = primary.server.written
    assert not world.run(300, lambda: replica.is_primary)
    world.write()
    assert primary.server.written == written == replica.server.written
    assert world.run(100, lambda: replica.is_primary)
    assert world.run(100, lambda: not primary.is_primary and not primary.server.is_paused)
    assert world.now_ms - begin_ms < 600
    assert world.run(3000, world.is_settled)
    world.check_settled()


def test_a_manual_failover_times_out_when_the_primary_does_not_answer() -> None:
    world = formed(node_timeout_ms=15000)
    primary = world.members[0]
    (replica,) = shard(world, primary)
    world.freeze(primary)
    replica.command(
        lambda: manual_failover.request(
            replica.cluster, replica.cluster.myself.shard, FailoverMode.DEFAULT
        )
    )
    assert replica.cluster.manual_failover.state is manual_failover.ManualState.REQUESTED
    world.run(5200)
    assert replica.cluster.manual_failover.state is manual_failover.ManualState.IDLE
    assert not replica.is_primary
    replica.command(
        lambda: manual_failover.request(
            replica.cluster, replica.cluster.myself.shard, FailoverMode.FORCE
        )
    )
    assert world.run(200, lambda: replica.is_primary)  # The next cron holds the election.


@pytest.mark.slow
def test_one_spare_replica_migrates_to_an_orphaned_primary() -> None:
    world = World(primaries=3, replicas=2)
    world.form()
    orphan = world.members[0]
    for replica in shard(world, orphan):
        world.kill(replica)
    assert world.run(12_000, lambda: len(shard(world, orphan)) == 1)
    world.run(20_000)
    assert len(shard(world, orphan)) == 1, "only one replica migrates"


@pytest.mark.slow
def test_no_replica_moves_if_that_is_forbidden() -> None:
    world = formed(replicas=2, cluster_allow_replica_migration=False)
    orphan = world.members[0]
    for replica in shard(world, orphan):
        world.kill(replica)
    world.run(20_000)
    assert shard(world, orphan) == []


def test_a_no_failover_replica_is_not_elected() -> None:
    world = formed(cluster_replica_no_failover=True)
    world.kill(world.members[0])
    assert not world.run(20_000, world.is_served)
    assert world.members[1].cluster.nodes[world.members[3].id].no_failover


def test_a_loading_replica_is_not_elected() -> None:
    world = formed()
    primary = world.members[0]
    (replica,) = shard(world, primary)
    replica.server.loading = True
    world.kill(primary)
    assert not world.run(20_000, world.is_served)
    replica.server.loading = False
    assert world.run(20_000, world.is_served)


@pytest.mark.sample(1)
def test_a_replica_with_stale_data_is_not_elected() -> None:
    world = formed(cluster_replica_validity_factor=1)
    primary = world.members[0]
    (replica,) = shard(world, primary)
    replica.server.last_contact_ms = world.now_ms - 60_000
    world.kill(primary)
    assert not world.run(26_000, world.is_served)


def test_a_vote_that_cannot_be_saved_is_not_sent() -> None:
    world = formed(extensions="full-disk")
    for member in world.members[1:3]:
        member.disk_fails = True
    world.kill(world.members[0])
    assert not world.run(10_000, world.is_served)
    for member in world.members[1:3]:
        member.disk_fails = False
    assert world.run(20_000, world.is_served)


def rivals(seed: int) -> World:
    """Kill a primary whose two replicas cannot reach each other, so that both request votes."""
    world = formed(seed=seed, replicas=2)
    victim = world.members[0]
    one, other = shard(world, victim)
    world.partition([one], [other])
    world.run(3000)
    world.kill(victim)
    await_failover(world)
    return world


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(5))
def test_one_of_two_competing_replicas_wins(seed: int) -> None:
    world = rivals(seed)
    world.heal()
    assert world.run(20_000, world.is_settled)
    world.check_settled()


@pytest.mark.slow
def test_the_invariant_check_detects_two_winners(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(election, "majority", lambda voters: 1)
    with pytest.raises(AssertionError, match="two winners"):
        list(map(rivals, range(20)))


def test_the_invariant_check_detects_a_double_vote(monkeypatch: pytest.MonkeyPatch) -> None:
    rule = votes.why_refused

    def without_vote_limit(*arguments: object) -> VoteRefused | None:
        limits = Refusal.ALREADY_VOTED, Refusal.VOTED_FOR_SIBLING
        refusal = rule(*arguments)  # type: ignore[arg-type]
        return None if refusal and refusal.reason in limits else refusal

    monkeypatch.setattr(votes, "why_refused", without_vote_limit)
    with pytest.raises(AssertionError, match="two votes"):
        list(map(rivals, range(20)))


def test_a_node_that_crashes_right_after_joining_is_still_a_member() -> None:
    world = World(primaries=2, replicas=0)
    one, other = world.members
    one.command(lambda: admin.set_config_epoch(one.cluster, b"1"))
    one.command(lambda: admin.meet(one.cluster, other.host.encode(), b"%d" % other.port))
    assert world.run(300, world.is_known)
    world.kill(other)
    other.start()
    assert world.run(5000, world.is_known)


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(3))
def test_duplicated_old_packets_undo_no_failover(seed: int) -> None:
    world = formed(seed=seed)
    world.repeat = 0.5
    for successor in (world.members[3], world.members[0], world.members[3]):
        successor.command(lambda successor=successor: admin.failover(successor.cluster, b"FORCE"))
        world.run(5000)
        assert successor.is_primary
        assert world.is_settled()
    world.check_settled()


@pytest.mark.parametrize(
    ("flags", "extensions"),
    [("master,fail", "none"), ("master,fail,noaddr", "none"), ("master,noaddr", "addresses")],
)
def test_a_dead_owner_in_nodes_conf_stays_failed_after_a_restart(
    flags: str, extensions: str
) -> None:
    # The node timeout ends before the delay after a start does.
    world = World(replicas=0, extensions=extensions, node_timeout_ms=1500)
    world.form()
    member, _, dead = world.members
    world.kill(dead)
    world.run(detection_limit_ms())
    world.kill(member)
    assert "master,fail" in member.file
    member.file = member.file.replace("master,fail", flags)
    member.start()
    assert not world.run(10_000, lambda: member.cluster.is_ok)
    assert member.cluster.nodes[dead.id].health is Health.FAIL
    assert not member.decided(FailCleared)


def test_a_replaced_primary_is_listed_in_its_shard() -> None:
    world = formed()
    victim, observer = world.members[:2]
    world.kill(victim)
    assert world.run(5000, world.is_settled)
    shards: Any = status.shards(observer.cluster)
    assert [len(each[b"nodes"]) for each in shards] == [2, 2, 2]
    (own,) = [each for each in shards if each[b"slots"] == [0, 5460]]
    assert [node[b"health"] for node in own[b"nodes"]] == [b"online", b"fail"]


def test_an_idle_node_detects_no_stall() -> None:
    world = formed(primaries=1, replicas=0, node_timeout_ms=200)
    world.run(5000)
    assert not any("stalled" in line for line in world.members[0].log)


def test_an_old_request_of_the_promoted_replica_undoes_no_failover() -> None:
    """A delayed manual failover request (MFSTART) does not undo a completed failover.

    The request waits in the socket of a stalled primary while the operator uses FORCE.
    """
    world = formed()
    old, successor = world.members[0], world.members[3]
    request = successor.cluster.message(messages.MFSTART)
    successor.command(lambda: admin.failover(successor.cluster, b"FORCE"))
    assert world.run(1000, lambda: not old.is_primary)
    link = old.cluster.nodes[successor.id].inbound
    assert link is not None
    old.command(lambda: old.machine.receive(link, request))
    assert not world.run(1000, lambda: old.is_primary)


def test_the_report_of_a_dead_voter_expires_in_the_count() -> None:
    world = formed()
    observer, reporter, suspect = world.members[:3]
    world.partition([reporter], [suspect])
    count = partial(status.count_failure_reports, observer.cluster, suspect.id.encode())
    assert world.run(5000, lambda: count() == 1)
    world.kill(reporter)
    world.run(4100)
    assert observer.command(count) == 0


def test_an_old_fail_flag_of_a_replica_replaces_no_healthy_primary() -> None:
    world = formed()
    primary, replica = world.members[0], world.members[3]
    world.partition([primary], [replica])
    flagged = replica.cluster.nodes[primary.id]
    replica.command(lambda: health.set_health(replica.cluster, flagged, Health.FAIL))
    assert not world.run(10_000, lambda: replica.is_primary)
    assert len(replica.decided(ElectionStarted)) > 1


@pytest.mark.parametrize("extensions", ["none", "fast-detection"])
def test_flapping_links_cause_no_failover(extensions: str) -> None:
    world = formed(extensions=extensions)
    primary = world.members[0]
    for _ in range(20):
        for member in world.members:
            member.command(lambda m=member: admin.kill_links(m.cluster, b"all", b"all"))
        world.run(300)
    assert primary.is_primary
    assert not any(member.decided(MarkedPfail, MarkedFail) for member in world.members)


def test_more_open_slots_than_a_heartbeat_holds() -> None:
    world = formed(extensions="open-slots")
    source, target, _, successor = world.members[:4]
    for slot in range(150):
        words = b"%d" % slot, b"MIGRATING", target.id.encode()
        source.command(lambda w=words: admin.setslot(source.cluster, *w))
    world.run(10)
    world.kill(source)
    assert world.run(failover_limit_ms(), world.is_settled)
    assert sorted(successor.cluster.migrating) == list(range(100))


def test_a_primary_that_has_just_started_needs_a_majority_for_fail() -> None:
    """Otherwise a primary is replaced while it reaches a majority, and so accepts writes."""
    world = formed(primaries=5)
    primary, restarted, reporter = world.members[:3]
    (replica,) = shard(world, primary)
    world.partition([primary], [restarted, reporter, replica])
    limit_ms = failover_limit_ms(primary.cluster.node_timeout_ms)
    world.run(limit_ms)
    restarted.command(restarted.cluster.save)  # with its PFAIL flag for ``primary``
    world.kill(restarted)
    restarted.start()
    world.run(limit_ms, lambda: replica.is_primary)
    assert primary.is_primary
    assert primary.cluster.is_ok
    assert not replica.is_primary
