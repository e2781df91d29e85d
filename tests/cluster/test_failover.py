"""How fast a cluster is served again, and who takes over: stories in virtual time."""

from __future__ import annotations

from functools import partial
from typing import Any

import pytest

from pyredis.cluster.model import messages
from pyredis.cluster.model.events import (
    ClusterStateChanged,
    FailCleared,
    MarkedFail,
    MarkedPfail,
    Refusal,
    VoteRefused,
)
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.model.view import Cluster
from pyredis.cluster.rules import (
    dispatch,
    election,
    health,
    heartbeats,
    inquiry,
    manual_failover,
    roles,
    votes,
)
from pyredis.cluster.server import admin, status
from tests.cluster.world import TICK, Member, World


def formed(**options: int) -> World:
    world = World(**options)
    world.form()
    return world


def shard(world: World, primary: Member) -> list[Member]:
    """The living replicas of a primary."""
    return [
        member
        for member in world.living
        if member.cluster.myself.shard.id == primary.id and member is not primary
    ]


@pytest.mark.parametrize("node_timeout_ms", [1000, 2000, 5000, 15000])
def test_a_killed_primary_is_replaced(node_timeout_ms: int) -> None:
    world = formed(node_timeout_ms=node_timeout_ms)
    victim = world.members[0]
    (heir,) = shard(world, victim)
    killed_ms = world.now_ms
    world.kill(victim)
    assert world.run(node_timeout_ms + 500, lambda: heir.is_primary and world.is_served())
    assert world.now_ms >= killed_ms + node_timeout_ms
    assert heir.cluster.myself.config_epoch > victim.cluster.myself.config_epoch
    victim.start()
    assert world.run(10_000, world.is_settled)
    assert victim.cluster.myself.shard.id == heir.id
    world.check_settled()


def test_all_ask_about_a_suspect_where_the_voters_do_not(monkeypatch: pytest.MonkeyPatch) -> None:
    rule = inquiry.witnesses
    world = formed(node_timeout_ms=15_000)
    victim = world.members[0]

    def witnesses(cluster: Cluster) -> list[KnownNode]:
        myself = cluster.myself
        is_like_redis = myself.is_voter or myself.shard.id == victim.id
        return [] if is_like_redis else rule(cluster)

    monkeypatch.setattr(inquiry, "witnesses", witnesses)
    world.kill(victim)
    assert world.run(15_000 + 200, world.is_served)


def test_who_was_cut_off_serves_as_soon_as_it_is_elected() -> None:
    world = formed()
    victim = world.members[0]
    (heir,) = shard(world, victim)
    world.part([heir], [member for member in world.members if member is not heir])
    world.kill(victim)
    assert not world.run(4000, world.is_served)
    world.heal()
    assert world.run(2500, lambda: heir.is_primary)
    assert world.run(10, world.is_served)


def test_a_request_for_votes_tells_that_a_node_is_a_replica_now() -> None:
    world = formed(node_timeout_ms=20_000)
    primary = world.members[0]
    (heir,) = shard(world, primary)
    for voter in world.members[1:3]:  # they have not heard of it yet
        roles.set_primary_of(voter.cluster, voter.cluster.nodes[heir.id], None)
    heir.command(lambda: admin.failover(heir.cluster))
    assert world.run(100, lambda: heir.is_primary)


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(10))
def test_four_of_nine_at_once(seed: int) -> None:
    world = formed(seed=seed, primaries=9)
    for victim in world.rng.sample(world.members[:9], 4):
        world.kill(victim)
    assert world.run(2000 + 5000, world.is_served)
    assert world.run(5000, world.is_settled)
    world.check_settled()


def test_the_best_data_win() -> None:
    world = formed(replicas=3)
    victim = world.members[0]
    stale, best, worse = shard(world, victim)
    for replica, offset in ((stale, 10), (best, 30), (worse, 20)):
        replica.server.written = offset
    world.kill(victim)
    assert world.run(2500, world.is_served)
    assert best.is_primary


def test_a_shard_lives_until_its_last_replica() -> None:
    world = formed(replicas=4, cluster_allow_replica_migration=False)
    for _ in range(4):
        first = next(member for member in world.living if 0 in dict(owned(member)))
        world.kill(first)
        assert world.run(3000, world.is_served)
        assert world.run(5000, world.is_settled)
    world.check_settled()


def owned(member: Member) -> list[tuple[int, bool]]:
    """(0, True) if the member owns slot 0."""
    return [(0, True)] if member.is_primary and member.cluster.myself.slots & 1 else []


def test_no_majority_no_failover() -> None:
    world = formed()
    for victim in world.members[:2]:
        world.kill(victim)
    assert not world.run(10_000, world.is_served)
    assert len(world.winners) == 0
    assert all(not member.cluster.is_ok for member in world.living)
    world.members[0].start()
    assert world.run(10_000, world.is_served)


def test_a_minority_stops_serving() -> None:
    world = formed(primaries=5)
    lonely = world.members[0]
    (heir,) = shard(world, lonely)
    others = [member for member in world.members if member is not lonely]
    world.part([lonely], others)
    assert world.run(4000, lambda: not lonely.cluster.is_ok)
    assert world.run(4000, lambda: heir.is_primary)
    world.heal()
    assert world.run(10_000, world.is_settled)
    assert not lonely.is_primary
    world.check_settled()


def test_a_frozen_primary_does_not_come_back_as_one() -> None:
    world = formed()
    victim = world.members[0]
    world.freeze(victim)
    assert world.run(6000, lambda: shard(world, victim) == [] and world.is_served())
    world.thaw(victim)
    assert victim.server.is_deferring or not victim.is_primary, (
        "it has to hear first what has happened"
    )
    assert world.run(10_000, world.is_settled)
    assert not victim.is_primary


def test_a_primary_hands_over() -> None:
    world = formed()
    primary = world.members[0]
    (replica,) = shard(world, primary)
    for _ in range(10):
        world.write()
    replica.server.written -= 3  # it lags behind
    begin_ms = world.now_ms
    replica.command(
        lambda: manual_failover.request(replica.cluster, replica.cluster.myself.shard, False)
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


def test_a_handover_ends_when_the_primary_does_not_answer() -> None:
    world = formed(node_timeout_ms=15000)
    primary = world.members[0]
    (replica,) = shard(world, primary)
    world.freeze(primary)
    replica.command(
        lambda: manual_failover.request(replica.cluster, replica.cluster.myself.shard, False)
    )
    assert replica.cluster.manual_failover.state is manual_failover.ManualState.REQUESTED
    world.run(5100)
    assert replica.cluster.manual_failover.state is manual_failover.ManualState.IDLE
    assert not replica.is_primary
    replica.command(
        lambda: manual_failover.request(replica.cluster, replica.cluster.myself.shard, True)
    )
    assert world.run(100, lambda: replica.is_primary)


def test_a_spare_replica_helps_an_orphan() -> None:
    world = World(primaries=3, replicas=2)
    world.form()
    orphan = world.members[0]
    for replica in shard(world, orphan):
        world.kill(replica)
    assert world.run(12_000, lambda: len(shard(world, orphan)) == 1)
    world.run(20_000)
    assert len(shard(world, orphan)) == 1, "one is enough"


@pytest.mark.parametrize("is_forbidden", [False, True])
def test_the_next_spare_helps_if_the_first_does_not(is_forbidden: bool) -> None:
    world = formed(replicas=2)
    orphan = world.members[0]
    for replica in shard(world, orphan):
        world.kill(replica)
    first, second, *_ = sorted((m for m in world.living if not m.is_primary), key=lambda m: m.id)
    if is_forbidden:
        first.config.cluster_allow_replica_migration = False
    else:  # it has joined too late to hear from the replicas that died
        first.cluster.nodes[orphan.id].had_replicas = False
    world.run(60_000)
    assert shard(world, orphan) == [second]


def test_no_replica_moves_if_that_is_forbidden() -> None:
    world = formed(replicas=2, cluster_allow_replica_migration=False)
    orphan = world.members[0]
    for replica in shard(world, orphan):
        world.kill(replica)
    world.run(20_000)
    assert shard(world, orphan) == []


def test_a_replica_that_must_not_lead() -> None:
    world = formed(cluster_replica_no_failover=True)
    world.kill(world.members[0])
    assert not world.run(20_000, world.is_served)
    assert world.members[1].cluster.nodes[world.members[3].id].no_failover


def test_data_that_are_being_loaded() -> None:
    world = formed()
    primary = world.members[0]
    (replica,) = shard(world, primary)
    replica.server.loads = True
    world.kill(primary)
    assert not world.run(20_000, world.is_served)
    replica.server.loads = False
    assert world.run(20_000, world.is_served)


def test_data_that_are_too_old() -> None:
    world = formed(cluster_replica_validity_factor=1)
    primary = world.members[0]
    (replica,) = shard(world, primary)
    replica.server.heard_ms = world.now_ms - 60_000
    world.kill(primary)
    assert not world.run(20_000, world.is_served)


def test_a_vote_that_cannot_be_written_is_not_given() -> None:
    world = formed()
    for member in world.members[1:3]:
        member.disk_fails = True
    world.kill(world.members[0])
    assert not world.run(10_000, world.is_served)
    for member in world.members[1:3]:
        member.disk_fails = False
    assert world.run(20_000, world.is_served)


def rivals(seed: int) -> World:
    """The primary is dead, and its two replicas do not see each other: both want its place."""
    world = formed(seed=seed, replicas=2)
    victim = world.members[0]
    one, other = shard(world, victim)
    world.part([one], [other])
    world.run(3000)
    world.kill(victim)
    assert world.run(10_000, world.is_served)
    return world


@pytest.mark.parametrize("seed", range(5))
def test_rivals(seed: int) -> None:
    world = rivals(seed)
    world.heal()
    assert world.run(20_000, world.is_settled)
    world.check_settled()


def test_the_world_notices_if_one_vote_is_enough(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(election, "majority", lambda voters: 1)
    with pytest.raises(AssertionError, match="two winners"):
        list(map(rivals, range(20)))


def test_the_world_notices_voters_that_vote_twice(monkeypatch: pytest.MonkeyPatch) -> None:
    rule = votes.why_refused

    def forgetful(*arguments: object) -> VoteRefused | None:
        limits = Refusal.ALREADY_VOTED, Refusal.VOTED_FOR_SIBLING
        refusal = rule(*arguments)  # type: ignore[arg-type]
        return None if refusal and refusal.reason in limits else refusal

    monkeypatch.setattr(votes, "why_refused", forgetful)
    with pytest.raises(AssertionError, match="two votes"):
        list(map(rivals, range(20)))


def test_the_suspicion_of_a_voter_ends_with_its_vote() -> None:
    world = formed()
    cluster = world.members[0].cluster
    suspect, voter, heir = (cluster.nodes[world.members[at].id] for at in (1, 2, 5))
    health.add_report(cluster, suspect, voter)
    cluster.assign(voter.slots, heir)
    health.add_report(cluster, suspect, heir)
    assert health.count_failure_votes(cluster, suspect) == 1


def test_a_newcomer_that_crashes_at_once_is_still_a_member() -> None:
    world = World(primaries=2, replicas=0)
    one, other = world.members
    one.command(lambda: admin.set_config_epoch(one.cluster, b"1"))
    one.command(lambda: admin.meet(one.cluster, other.host.encode(), b"%d" % other.port))
    assert world.run(100, world.is_known)
    world.kill(other)
    other.start()
    assert world.run(5000, world.is_known)


@pytest.mark.parametrize("seed", range(3))
def test_old_packets_that_come_again_undo_no_failover(seed: int) -> None:
    world = formed(seed=seed)
    world.repeat = 0.5
    for heir in (world.members[3], world.members[0], world.members[3]):
        heir.command(lambda heir=heir: admin.failover(heir.cluster, b"FORCE"))
        world.run(5000)
        assert heir.is_primary
        assert world.is_settled()
    world.check_settled()


@pytest.mark.parametrize("flags", ["master,fail", "master,fail,noaddr", "master,noaddr"])
def test_a_dead_owner_in_nodes_conf_is_not_taken_for_alive(flags: str) -> None:
    world = World(replicas=0)
    world.form()
    member, _, dead = world.members
    world.kill(dead)
    world.run(3000)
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


@pytest.mark.parametrize(("replicas", "stopped"), [(0, 1), (0, 3), (1, 6)])
def test_writes_go_on_one_round_trip_after_a_stop(replicas: int, stopped: int) -> None:
    """A long script on a primary that cannot be replaced, or a laptop that sleeps."""
    world = World(replicas=replicas)
    world.form()
    member = world.members[0]
    for each in world.members[:stopped]:
        world.freeze(each)
    world.run(6000)
    member.decisions.clear()
    world.heal()
    assert member.server.is_deferring
    assert world.run(20, lambda: not member.server.is_deferring)
    assert member.cluster.is_ok
    assert not member.decided(ClusterStateChanged)


@pytest.mark.parametrize("is_cut_off", [False, True])
def test_a_stopped_primary_that_was_replaced_takes_no_write(is_cut_off: bool) -> None:
    """It hears nothing of the failover, except answers to its new pings or old, buffered ones."""
    world = formed()
    victim, heir = world.members[0], world.members[3]
    for node in victim.cluster.voters():
        victim.command(lambda n=node: heartbeats.ping(victim.cluster, n))
    world.freeze(victim)
    world.run(10)
    world.part([victim], world.members)
    assert world.run(6000, lambda: heir.is_primary)
    if not is_cut_off:
        world.cuts.clear()
        world.part([victim], [heir])
    world.thaw(victim)

    def takes_writes() -> bool:
        return victim.is_primary and victim.cluster.is_ok and not victim.server.is_deferring

    assert not world.run(6000, takes_writes)
    assert not victim.server.is_deferring, "clients get an answer in the end"


@pytest.mark.parametrize("phase_ms", range(0, 1000, 125))
def test_a_stop_of_just_one_node_timeout_is_noticed(phase_ms: int) -> None:
    """The stop begins some time before the next deadline, and that time counts."""
    world = formed(node_timeout_ms=2000)
    victim = world.members[0]
    world.run(phase_ms)
    world.freeze(victim)
    world.run(2000)
    victim.is_frozen = False
    victim.event(TICK)
    assert victim.server.is_deferring


def test_an_idle_node_does_not_take_its_sleep_for_a_stop() -> None:
    world = formed(primaries=1, replicas=0, node_timeout_ms=200)
    world.run(5000)
    assert world.members[0].cluster.stale_until_ms is None


def test_an_old_request_of_the_promoted_replica_undoes_no_failover() -> None:
    """MFSTART waits in a socket of a hung primary, while the operator goes on with FORCE."""
    world = formed()
    old, heir = world.members[0], world.members[3]
    request = heir.cluster.message(messages.MFSTART)
    heir.command(lambda: admin.failover(heir.cluster, b"FORCE"))
    assert world.run(1000, lambda: not old.is_primary)
    link = old.cluster.nodes[heir.id].inbound
    assert link is not None
    old.command(lambda: dispatch.receive(old.cluster, link, request))
    assert not world.run(1000, lambda: old.is_primary)


def test_the_report_of_a_dead_voter_expires_in_the_count() -> None:
    world = formed()
    observer, reporter, suspect = world.members[:3]
    world.part([reporter], [suspect])
    count = partial(status.count_failure_reports, observer.cluster, suspect.id.encode())
    assert world.run(5000, lambda: count() == 1)
    world.kill(reporter)
    world.run(4100)
    assert observer.command(count) == 0


def test_an_old_fail_flag_of_a_replica_replaces_no_healthy_primary() -> None:
    world = formed()
    primary, replica = world.members[0], world.members[3]
    world.part([primary], [replica])
    flagged = replica.cluster.nodes[primary.id]
    replica.command(lambda: health.set_health(replica.cluster, flagged, Health.FAIL))
    assert not world.run(10_000, lambda: replica.is_primary)
    assert replica.cluster.election.attempts > 1


def test_links_that_break_again_and_again_replace_nobody() -> None:
    world = formed()
    primary = world.members[0]
    for _ in range(20):
        for member in world.members:
            member.command(lambda m=member: admin.kill_links(m.cluster, b"all", b"all"))
        world.run(300)
    assert primary.is_primary
    assert not any(member.decided(MarkedPfail, MarkedFail) for member in world.members)


def test_more_open_slots_than_a_heartbeat_holds() -> None:
    world = formed()
    source, target, _, heir = world.members[:4]
    for slot in range(150):
        words = b"%d" % slot, b"MIGRATING", target.id.encode()
        source.command(lambda w=words: admin.setslot(source.cluster, *w))
    world.run(10)
    world.kill(source)
    assert world.run(5000, world.is_settled)
    assert sorted(heir.cluster.migrating) == list(range(100))
