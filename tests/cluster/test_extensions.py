"""Each condition of the extensions, tested alone. ``test_claim_rules.py`` has those about slots."""

from __future__ import annotations

from pathlib import Path
from random import Random

import pytest

from pyredis import cluster
from pyredis.base.interfaces.machine import Connect
from pyredis.base.timers import NEVER
from pyredis.cluster.extensions import fast_detection
from pyredis.cluster.extensions.addresses import Addresses
from pyredis.cluster.extensions.fast_detection import FastDetection
from pyredis.cluster.extensions.fast_election import NO_DATA_MS, FastElection
from pyredis.cluster.extensions.fencing import Fencing
from pyredis.cluster.machine import Machine
from pyredis.cluster.model import events
from pyredis.cluster.model.actions import AWAIT_ADDRESS, DeferWrites, ReplicateFrom
from pyredis.cluster.model.events import FailoverMode, Ineligibility
from pyredis.cluster.model.messages import (
    AUTH_ACK,
    AUTH_REQUEST,
    FAIL,
    PAUSED,
    PING,
    PONG,
    Failure,
    Heartbeat,
)
from pyredis.cluster.model.nodes import Health
from pyredis.cluster.rules import availability, cron, election, manual_failover
from pyredis.cluster.server import explain
from pyredis.config import ha_extensions
from tests.cluster.rig import (
    CANDIDATE_OFFSET,
    DATA_AGE_MAX_MS,
    NEXT_EPOCH,
    NODE_TIMEOUT_MS,
    SLOT_0,
    SLOTS_A,
    UNKNOWN_ID,
    Rig,
    candidate,
    fail,
)
from tests.cluster.scenes import run
from tests.cluster.world import formed

ROOT = Path(cluster.__file__).parent


def test_the_plain_rules_know_no_extension() -> None:
    for path in ROOT.glob("rules/*.py"):
        text = path.read_text()
        for word in ("ha_extensions", "pyredis.cluster.extensions", "Differs from Redis"):
            assert word not in text, path.name
        assert not [name for name in ha_extensions.CLUSTER if f"``{name}``" in text], path.name


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(8))
def test_the_plain_rules_replace_a_primary_after_the_delays_of_redis(seed: int) -> None:
    world = formed(seed=seed, ha_extensions=frozenset())
    world.kill(world.members[0])
    assert not world.run(NODE_TIMEOUT_MS + 500, world.is_served)
    assert world.run(NODE_TIMEOUT_MS + 900, world.is_served)
    world.members[0].start()
    assert world.run(5000, world.is_settled)
    world.check_settled()


# fast-detection


def test_a_lost_link_counts_as_an_unanswered_ping() -> None:
    rig = Rig("primary_a", "fast-detection")
    rig.primary_c.ping_pending_since_ms = 1
    for node in (rig.primary_b, rig.primary_c):
        assert node.link is not None
        rig.cluster.drop_link(node.link)
    assert rig.primary_b.ping_pending_since_ms == rig.now
    assert rig.primary_c.ping_pending_since_ms == 1


def test_pfail_of_a_node_without_slots_starts_no_poll() -> None:
    rig = Rig("primary_b", "fast-detection")
    fail(rig, rig.slotless, how=Health.PFAIL)
    assert rig.extension(FastDetection).advance() == NEVER


@pytest.mark.parametrize(
    ("me", "witnesses"), [("primary_b", ["primary_c"]), ("replica_a1", ["primary_b", "primary_c"])]
)
def test_healthy_voters_are_pinged_when_a_voter_is_flagged_pfail(
    me: str, witnesses: list[str]
) -> None:
    rig = Rig(me, "fast-detection")
    fail(rig, rig.primary_a, how=Health.PFAIL)
    for _ in range(2):
        rig.extension(FastDetection).advance()
        assert rig.sent_to(PING) == [rig.node(name) for name in witnesses]


def test_a_replica_of_another_shard_pings_the_voters_later() -> None:
    rig = Rig("replica_b", "fast-detection")
    fail(rig, rig.primary_a, how=Health.PFAIL)
    rig.extension(FastDetection).advance()
    assert not rig.sent_to(PING)
    rig.wait(fast_detection.BYSTANDER_DELAY_MS)
    rig.extension(FastDetection).advance()
    assert rig.sent_to(PING) == [rig.primary_b, rig.primary_c]


# fast-election


def delay_ms(rig: Rig) -> int:
    """Let the extension act, and return the time until it requests votes."""
    rig.extension(FastElection).advance()
    assert rig.cluster.election is not None
    return rig.cluster.election.start_ms - rig.now


@pytest.mark.parametrize("change", ["no-failover", "PFAIL"])
def test_only_siblings_that_can_win_delay_a_candidate(change: str) -> None:
    rig = candidate("fast-election")
    rig.replica_a2.offset = CANDIDATE_OFFSET + 1
    assert delay_ms(rig) >= 3 * (NODE_TIMEOUT_MS // 30)
    assert rig.sent_to(PING) == [rig.replica_a2]
    assert not rig.sent_to(AUTH_REQUEST)
    if change == "PFAIL":
        fail(rig, rig.replica_a2, how=Health.PFAIL)
    else:
        rig.replica_a2.no_failover = True
    assert delay_ms(rig) == 0
    assert rig.sent_to(AUTH_REQUEST) == rig.others
    assert rig.cluster.last_vote_epoch == NEXT_EPOCH
    assert rig.cluster.voted_for == rig.replica_a1.id


def test_a_candidate_waits_for_fresh_offsets_and_longer_without_data() -> None:
    rig = candidate("fast-election")
    rig.wait(1)
    first_ms = delay_ms(rig)
    assert 0 < first_ms < NO_DATA_MS
    rig.server.written = 0
    assert delay_ms(rig) == first_ms + NO_DATA_MS
    rig.receive(rig.replica_b, AUTH_ACK)
    assert not rig.cluster.rules_are_due
    rig.receive(rig.replica_a2, AUTH_ACK)
    assert rig.cluster.rules_are_due
    assert delay_ms(rig) == 0


def test_a_silent_shard_with_a_smaller_id_and_a_live_replica_goes_first() -> None:
    rig = Rig("replica_b", "fast-election")
    fail(rig, rig.primary_b)
    rig.primary_a.ping_pending_since_ms = rig.now - 1000
    assert delay_ms(rig) > 0
    fail(rig, rig.replica_a1, rig.replica_a2)
    assert delay_ms(rig) == 0


def test_an_election_on_slow_disks_is_not_repeated_while_the_votes_are_written() -> None:
    rig = candidate("fast-election")
    rig.extension(FastElection).advance()
    rig.cluster.sync_duration_ms = 250
    rig.wait(999)
    rig.extension(FastElection).advance()
    assert rig.cluster.current_epoch == NEXT_EPOCH
    rig.wait(1)
    rig.extension(FastElection).advance()
    assert rig.cluster.current_epoch == NEXT_EPOCH + 1


def test_a_lost_election_is_repeated_soon_and_late_votes_still_win_it() -> None:
    rig = candidate("fast-election")
    rig.extension(FastElection).advance()
    rig.receive(rig.primary_b, AUTH_ACK)
    rig.clear()
    rig.wait(199)  # The first attempt lasts from 200 to 400 ms.
    rig.extension(FastElection).advance()
    assert rig.cluster.current_epoch == NEXT_EPOCH
    assert rig.sent_to(AUTH_REQUEST) == [rig.primary_a, rig.primary_c]
    rig.wait(201)
    rig.extension(FastElection).advance()
    assert rig.actions_of(events.ElectionTimedOut) == [
        events.ElectionTimedOut(NEXT_EPOCH, votes=1, needed=2)
    ]
    rig.receive(rig.primary_c, AUTH_ACK, epoch=NEXT_EPOCH)
    assert rig.replica_a1.slots == SLOTS_A
    assert rig.replica_a1.config_epoch == NEXT_EPOCH
    assert rig.cluster.current_epoch == NEXT_EPOCH + 1


@pytest.mark.parametrize(
    ("extension", "requests", "granted"),
    [
        pytest.param("none", ["replica_a1", "replica_a1", "replica_a2"], 1, id="plain rules"),
        pytest.param("fast-election", ["replica_a1", "replica_a2"], 1, id="a sibling must wait"),
        pytest.param(
            "fast-election",
            ["replica_a1", "replica_a1", "replica_a2", "replica_a1"],
            3,
            id="a second vote exempts a sibling, once",
        ),
    ],
)
def test_a_candidate_that_asks_again_gets_another_vote(
    extension: str, requests: list[str], granted: int
) -> None:
    rig = Rig("primary_b", extension)
    fail(rig, rig.primary_a)
    candidates = [rig.node(name) for name in requests]
    for epoch, node in enumerate(candidates, NEXT_EPOCH):
        rig.receive(node, AUTH_REQUEST, epoch=epoch)
    votes = [each.candidate_id for each in rig.actions_of(events.VoteGranted)]
    assert votes == [node.id for node in candidates[:granted]]


# best-copy


@pytest.mark.parametrize(("setting", "wait_ms"), [(-1, 10 * NODE_TIMEOUT_MS), (500, 500), (0, 0)])
@pytest.mark.parametrize("keys", [0, 1])
def test_a_restarted_replica_waits_for_a_limited_time(
    setting: int, wait_ms: int, keys: int
) -> None:
    rig = candidate("best-copy", cluster_replica_validity_factor=0, ha_data_wait=setting)
    assert election.why_ineligible(rig.cluster) is None, "an ordinary failover does not wait"
    rig.server.has_synced = False
    rig.server.keys = keys
    if wait_ms:
        rig.wait(wait_ms - 100)
        reason, text = explain.first_unmet(rig.cluster)
        assert reason is Ineligibility.POSTPONED
        defect = "from before a restart" if keys else "is empty"
        for part in (
            defect,
            explain.name(rig.primary_a),
            "0.1 more seconds",
            "CLUSTER FAILOVER FORCE",
        ):
            assert part in text
        rig.wait(100)
    assert election.why_ineligible(rig.cluster) is None


@pytest.mark.parametrize("has_restarted", [False, True])
def test_a_replica_that_redis_bars_is_never_elected(has_restarted: bool) -> None:
    rig = candidate("all", ha_data_wait=500)
    rig.server.has_synced = not has_restarted
    rig.server.last_contact_ms = rig.now - DATA_AGE_MAX_MS - 1
    for _ in range(3):
        reason, text = explain.first_unmet(rig.cluster)
        assert reason is Ineligibility.DATA_TOO_OLD
        assert text.endswith("CLUSTER FAILOVER FORCE promotes it anyway.")
        rig.wait(60_000)


def test_a_poor_copy_yields_to_a_better_one_for_a_limited_time() -> None:
    rig = candidate("best-copy", cluster_replica_validity_factor=0, ha_data_wait=500)
    rig.server.has_synced = False
    rig.server.keys = SLOT_0
    rig.replica_a2.offset = CANDIDATE_OFFSET + 1
    rig.wait(2 * 500 + 4 * rig.cluster.node_timeout_ms - 1)
    assert "has more data" in explain.first_unmet(rig.cluster)[1]
    rig.wait(1)
    assert election.why_ineligible(rig.cluster) is None


def yielding_candidate() -> Rig:
    """Return the view of a restarted candidate that waits for a sibling with more data."""
    rig = candidate("best-copy", cluster_replica_validity_factor=0, ha_data_wait=0)
    rig.server.has_synced = False
    rig.server.keys = SLOT_0
    rig.replica_a2.offset = CANDIDATE_OFFSET + 1
    rig.replica_a2.failure_reports[rig.primary_b.id] = rig.now  # One report is no majority.
    _, text = explain.first_unmet(rig.cluster)
    assert f"{explain.name(rig.replica_a2)} has more" in text
    return rig


def test_a_candidate_stops_yielding_to_an_equal_copy() -> None:
    rig = yielding_candidate()
    rig.replica_a2.offset = CANDIDATE_OFFSET
    assert election.why_ineligible(rig.cluster) is None


def test_a_candidate_stops_yielding_to_a_sibling_that_it_does_not_reach() -> None:
    rig = yielding_candidate()
    fail(rig, rig.replica_a2, how=Health.PFAIL)
    assert election.why_ineligible(rig.cluster) is None


def test_a_candidate_stops_yielding_to_a_sibling_that_most_voters_do_not_reach() -> None:
    rig = yielding_candidate()
    rig.replica_a2.failure_reports[rig.primary_c.id] = rig.now
    assert election.why_ineligible(rig.cluster) is None


def test_a_candidate_stops_yielding_to_a_sibling_that_must_not_fail_over() -> None:
    rig = yielding_candidate()
    rig.replica_a2.no_failover = True
    assert election.why_ineligible(rig.cluster) is None


def test_a_candidate_stops_yielding_once_it_has_synchronized() -> None:
    rig = yielding_candidate()
    rig.server.has_synced = True
    assert election.why_ineligible(rig.cluster) is None


@pytest.mark.parametrize(("keys", "written", "offset"), [(0, 14, 0), (1, 0, 1), (1, 14, 14)])
def test_without_its_primary_a_restarted_replica_has_an_offset_if_it_has_keys(
    keys: int, written: int, offset: int
) -> None:
    rig = Rig("replica_a1", "best-copy")
    rig.server.has_synced = False
    rig.server.keys = keys
    rig.server.written = written
    assert rig.cluster.message(PING).offset == written
    rig.primary_a.pong_ms = None
    assert rig.cluster.message(PING).offset == offset
    rig.primary_a.pong_ms = rig.now
    fail(rig, rig.primary_a, how=Health.PFAIL)
    assert rig.cluster.message(PING).offset == offset


@pytest.mark.slow
@pytest.mark.parametrize(("best", "empty"), [("a2", "a3"), ("a3", "a2")])
def test_a_replica_with_files_beats_an_empty_one_that_returned_earlier(
    best: str, empty: str
) -> None:
    text = f"""
        config *: cluster-node-timeout 1000
        config *: cluster-replica-validity-factor 0
        config *: ha-data-wait 3000
        config *: save ""
        config {best}: appendonly yes
        load w to slot 0 rate 20 from 2s until 3s mix none
        at 5s kill {{a1,a2,a3}}
        at 5100ms start {empty}
        at 8500ms start {best}
        expect at 11s {best}: CLUSTER WHY contains "has data from before a restart"
        expect {best} INFO replication role == master
        expect lost-writes == 0
        end 15s
    """
    run(text, cluster="cluster {a1,a2,a3} {b1} {c1}\n")


@pytest.mark.slow
def test_a_replica_from_another_shard_says_so() -> None:
    run("""
        config *: cluster-replica-validity-factor 0
        load w to slot 5461 rate 20 from 2s until 3s mix none
        at 4s partition a1 from b2
        at 4s b2: CLUSTER REPLICATE {a1.id}
        at 4100ms kill a1
        at 4100ms kill a2
        expect b2: CLUSTER WHY contains "has the data of another group"
        end 7s
    """)


@pytest.mark.parametrize("way_out", ["command", "setting"])
def test_the_operator_ends_the_wait(way_out: str) -> None:
    rig = candidate("best-copy", cluster_replica_validity_factor=0)
    rig.server.has_synced = False
    if way_out == "command":
        manual_failover.request(rig.cluster, rig.primary_a, FailoverMode.FORCE)
    else:
        rig.cluster.settings.ha_extensions = frozenset()
        rig.machine.select_extensions()
    assert election.why_ineligible(rig.cluster) is None


def test_equal_offsets_start_no_manual_failover_while_the_link_is_down() -> None:
    rig = Rig("replica_a1", "best-copy")
    manual_failover.request(rig.cluster, rig.primary_a, FailoverMode.DEFAULT)
    rig.receive(rig.primary_a, PING, message_flags=PAUSED)
    rig.server.has_synced = False
    cron.after_change(rig.cluster)
    assert not rig.sent_to(AUTH_REQUEST)
    rig.server.has_synced = True
    cron.after_change(rig.cluster)
    assert rig.sent_to(AUTH_REQUEST)


# fencing


@pytest.mark.parametrize("is_answered", [False, True])
def test_a_starting_primary_waits_for_a_majority_or_two_node_timeouts(is_answered: bool) -> None:
    rig = Rig("primary_a", "fencing")
    rig.wait(1)
    rig.cluster.is_ok = False
    rig.cluster.started_ms = rig.now
    rig.cluster.cron_runs = 0
    fencing = Fencing(rig.cluster)
    rig.cluster.extensions = [fencing]
    while not rig.cluster.is_ok:
        if is_answered and rig.now == rig.cluster.started_ms + 3000:
            assert "for 1.0 more seconds" in fencing.describe()
            rig.primary_b.pong_ms = rig.now
        fencing.advance()
        rig.wait(100)
        availability.update(rig.cluster)
    assert rig.now - rig.cluster.started_ms == (3500 if is_answered else 4500)


def stall(rig: Rig, duration_ms: int = NODE_TIMEOUT_MS) -> None:
    """Resume the node after a time in which its process did not run."""
    rig.now += duration_ms
    rig.machine.at(rig.now)


def end_wait_after_second_stall(rig: Rig) -> None:
    """Let a majority answer. The second stall must not erase what was learned after the first."""
    stall(rig)
    rig.primary_b.pong_ms = rig.now
    rig.extension(Fencing).advance()
    assert rig.actions_of(DeferWrites) == [DeferWrites(is_on=True), DeferWrites(is_on=False)]


def test_a_stall_of_less_than_the_node_timeout_is_ignored() -> None:
    rig = Rig("primary_a", "fencing")
    stall(rig, NODE_TIMEOUT_MS - 1)
    assert not rig.cluster.actions


def test_after_a_stall_writes_wait_for_a_majority() -> None:
    rig = Rig("primary_a", "fencing")
    stall(rig)
    assert len(rig.actions_of(Connect)) == len(rig.others), "a PONG on an old link proves nothing"
    rig.extension(Fencing).advance()
    assert rig.actions_of(DeferWrites) == [DeferWrites(is_on=True)]
    end_wait_after_second_stall(rig)
    assert rig.cluster.is_ok


@pytest.mark.parametrize(("me", "serves"), [("primary_a", False), ("primary_c", True)])
def test_a_new_epoch_after_a_stall_stops_only_a_primary_with_replicas(
    me: str, serves: bool
) -> None:
    rig = Rig(me, "fencing")
    stall(rig)
    rig.cluster.current_epoch = NEXT_EPOCH
    rig.extension(Fencing).advance()
    end_wait_after_second_stall(rig)
    assert rig.cluster.is_ok == serves


def test_a_fail_message_about_a_stalled_primary_stops_it() -> None:
    rig = Rig("primary_a", "fencing")
    stall(rig)
    rig.receive(rig.primary_b, FAIL, Failure(rig.primary_a.id))
    end_wait_after_second_stall(rig)
    assert not rig.cluster.is_ok


@pytest.mark.parametrize("end", ["majority", "slots", "time", "setting"])
def test_deferred_writes_do_not_wait_without_end(end: str) -> None:
    rig = Rig("primary_a", "fencing")
    stall(rig)
    rig.clear()
    if end == "slots":
        rig.cluster.assign(SLOTS_A, rig.slotless)
    elif end == "majority":
        fail(rig, rig.primary_b, rig.primary_c)
    elif end == "time":
        rig.wait(2 * NODE_TIMEOUT_MS)
    else:
        rig.cluster.settings.ha_extensions = frozenset()
        rig.machine.select_extensions()
    for extension in rig.cluster.extensions:
        extension.advance()
    assert rig.actions_of(DeferWrites) == [DeferWrites(is_on=False)]


def test_the_time_before_the_start_is_no_stall() -> None:
    member = formed().members[0]
    machine = Machine(member.config, Random(1), member.server, member.file)
    assert not machine.at(1_000_000).actions


def test_a_replica_defers_no_writes() -> None:
    rig = Rig("replica_a1", "fencing")
    stall(rig)
    assert not rig.cluster.actions


# addresses


def reported_after_timeout(rig: Rig) -> list[str]:
    """Return the IDs that the extension adds to our gossip a node timeout from now."""
    addresses = rig.extension(Addresses)
    addresses.advance()
    rig.wait(NODE_TIMEOUT_MS)
    addresses.advance()
    return [each.node_id for each in addresses.extend_heartbeat(rig.primary_b, Heartbeat()).gossip]


def test_another_node_at_a_known_address_is_not_followed() -> None:
    rig = Rig("replica_a1", "addresses")
    rig.receive(rig.primary_a, PONG, node_id=UNKNOWN_ID)
    assert not rig.actions_of(Connect)
    assert rig.actions_of(ReplicateFrom) == [AWAIT_ADDRESS]
    assert reported_after_timeout(rig) == [rig.primary_a.id]


def test_a_node_that_has_lost_its_address_is_looked_up_by_name() -> None:
    rig = Rig("replica_a1", "addresses")
    rig.primary_a.hostname = "name"
    rig.receive(rig.primary_a, PONG, node_id=UNKNOWN_ID)
    assert [each.host for each in rig.actions_of(Connect)] == ["name"]
    assert not rig.actions_of(ReplicateFrom)
    assert not reported_after_timeout(rig)


def test_a_flagged_node_is_looked_up_by_name_once_a_second() -> None:
    rig = Rig("primary_a", "addresses")
    rig.primary_b.hostname = "name"
    fail(rig, rig.primary_b)
    for _ in range(3):
        rig.cluster.drop_link(rig.primary_b.link or rig.cluster.connect(rig.primary_b))
        rig.wait(500)
    assert [each.host == "name" for each in rig.actions_of(Connect)] == [1, 0, 1]
