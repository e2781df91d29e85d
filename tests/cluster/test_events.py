"""The events that report a cluster node's decisions: which, in what order, with what values."""

import pytest

from pyredis.base.interfaces.machine import Decision
from pyredis.cluster.model import events
from pyredis.cluster.model.events import ClaimReason, DownReason, Refusal, RoleReason
from pyredis.cluster.model.messages import AUTH_REQUEST
from pyredis.cluster.model.nodes import Health
from pyredis.cluster.rules import claims, epochs, health
from pyredis.cluster.server import admin
from tests.cluster.rig import Rig
from tests.cluster.world import World, failover_limit_ms
from tests.support.cluster_node import make_node


@pytest.fixture
def world() -> World:
    """A simulated cluster of three shards with two nodes each, in epoch 6, with no events yet."""
    world = World()
    world.form()
    for member in world.members:
        member.decisions.clear()
    return world


def test_a_failover_is_explained_by_its_events(world: World) -> None:
    old, voter, other, new, *_ = world.members
    world.kill(old)
    assert world.run(failover_limit_ms(), world.is_settled)
    for member in (voter, other, new):
        assert len(member.decided(events.MarkedFail, events.FailReceived)) == 1
    for member in (voter, other):
        assert member.decided(events.MarkedPfail) == [events.MarkedPfail(old.id, 2100, 2000)]
    assert events.MarkedFail(old.id, 2, 2) in [each for m in world.members for each in m.decisions]
    assert new.decided(events.ElectionScheduled, events.ElectionStarted, events.ElectionWon) == [
        events.ElectionScheduled(old.id, offset=0, rank=0, delay_ms=623),
        events.ElectionStarted(old.id, epoch=7, needed=2),
        events.ElectionWon(old.id, 7, tuple(sorted((voter.id, other.id))), needed=2),
    ]
    assert [each.votes for each in new.decided(events.VoteReceived)] == [1, 2]
    assert new.decided(events.RoleChanged) == [events.RoleChanged(None, RoleReason.ELECTED)]
    assert voter.decided(events.VoteGranted, events.ClaimDecision) == [
        events.VoteGranted(new.id, 7),
        events.ClaimWon(new.id, 7, "0-5460", ClaimReason.LARGER_EPOCH, old.id, 1),
    ]
    assert voter.decided(events.ClusterStateChanged) == [
        events.ClusterStateChanged(DownReason.FAILED_OWNER, reachable_voters=2, voters=3),
        events.ClusterStateChanged(None, reachable_voters=3, voters=3),
    ]

    old.start()
    assert world.run(3000, world.is_settled)
    demotion = events.RoleChanged(new.id, RoleReason.LOST_LAST_SLOT)
    assert old.decided(events.RoleChanged) == [demotion]
    assert [each.node_id for each in voter.decided(events.FailCleared)] == [old.id]
    assert all(each.describe() for member in world.members for each in member.decisions)


def test_a_manual_failover_is_explained_by_its_events(world: World) -> None:
    old, new = world.members[0], world.members[3]
    world.write()
    new.command(lambda: admin.failover(new.cluster))
    assert world.run(100, lambda: not old.is_primary)
    assert old.decisions[0] == events.ManualFailoverPaused(new.id, 10_000)
    assert new.decisions[:4] == [
        events.ManualFailoverStarted(old.id, events.FailoverMode.DEFAULT),
        events.ManualFailoverCaughtUp(offset=1),
        events.ElectionScheduled(old.id, offset=1, rank=0, delay_ms=0),
        events.ElectionStarted(old.id, epoch=7, needed=2),
    ]


def test_a_manual_failover_that_times_out_is_reported(world: World) -> None:
    primary = world.members[0]
    replica = world.members[3]
    world.partition([primary], [replica])
    replica.command(lambda: admin.failover(replica.cluster))
    world.run(5101)
    assert replica.decided(events.ManualFailoverTimedOut) == [events.ManualFailoverTimedOut(5000)]


def test_replica_migration_names_both_primaries() -> None:
    world = World(replicas=2)
    world.form()
    world.kill(world.members[3])
    world.kill(world.members[6])
    world.run(10_000)
    [(spare, move)] = [(m, e) for m in world.members for e in m.decided(events.ReplicaMigrated)]
    old = world.members[world.members.index(spare) % 3]
    assert move == events.ReplicaMigrated(old.id, world.members[0].id, orphaned_ms=5100)
    assert spare.decided(events.RoleChanged)[-1].reason is RoleReason.REPLICA_MIGRATION


def test_one_claim_can_win_and_lose_for_different_reasons() -> None:
    rig = Rig("primary_c")
    rig.cluster.assign(1 << 200, None)
    rig.primary_b.released = 1 << 100
    wanted = 1 << 0 | 1 << 100 | 1 << 101 | 1 << 200
    assert claims.winning_slots(rig.cluster, rig.slotless, 2, wanted) == wanted & ~(1 << 101)
    assert rig.actions_of(events.ClaimWon) + rig.actions_of(events.ClaimLost) == [
        events.ClaimWon(rig.slotless.id, 2, "200", ClaimReason.UNASSIGNED),
        events.ClaimWon(rig.slotless.id, 2, "0", ClaimReason.LARGER_EPOCH, rig.primary_a.id, 1),
        events.ClaimWon(rig.slotless.id, 2, "100", ClaimReason.RELEASED, rig.primary_b.id, 2),
        events.ClaimLost(
            rig.slotless.id, 2, "101", ClaimReason.EPOCH_NOT_LARGER, rig.primary_b.id, 2
        ),
    ]


def test_a_refusal_carries_the_time_until_it_ends() -> None:
    rig = Rig("primary_b")
    health.set_health(rig.cluster, rig.primary_a, Health.FAIL)
    rig.receive(rig.replica_a1, AUTH_REQUEST, epoch=4)
    rig.wait(1000)
    rig.receive(rig.replica_a2, AUTH_REQUEST, epoch=5)
    [refusal] = rig.actions_of(events.VoteRefused)
    assert refusal == events.VoteRefused(
        rig.replica_a2.id, 5, Refusal.VOTED_FOR_SIBLING, 5, wait_ms=3000
    )
    assert refusal.describe().endswith("can't vote about this master before 3000 milliseconds")


def test_a_cleared_pfail_and_an_epoch_collision_are_reported() -> None:
    rig = Rig("primary_a")
    health.set_health(rig.cluster, rig.primary_b, Health.PFAIL)
    rig.wait(30)
    health.on_pong(rig.cluster, rig.primary_b)
    rig.primary_b.config_epoch = 1
    epochs.resolve_collision(rig.cluster, rig.primary_b)
    assert rig.cluster.actions == [
        events.PfailCleared(rig.primary_b.id, flagged_ms=30),
        events.EpochCollisionResolved(rig.primary_b.id, old_epoch=1, new_epoch=4),
    ]


def test_the_service_passes_all_events_to_observers_and_logs_those_with_a_level(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    node, _ = make_node()
    node.service.start()
    seen: list[Decision] = []
    logged: list[tuple[str, str]] = []
    node.service.observers.append(seen.append)
    monkeypatch.setattr(node.engine, "log", lambda *line: logged.append(line))
    decisions = [events.PfailCleared("x", 1), events.ElectionStarted("x", 2, 1)]
    for decision in decisions:
        node.service.cluster.emit(decision)
    node.service.finish()
    assert seen == decisions
    assert logged == [("warning", "Starting a failover election for epoch 2.")]
