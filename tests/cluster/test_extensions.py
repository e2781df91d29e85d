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
from pyredis.cluster.machine import EXTENSIONS, Machine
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
from tests.cluster.rig import A, Rig, candidate, fail
from tests.cluster.scenes import run
from tests.cluster.world import formed

ROOT = Path(cluster.__file__).parent


def test_each_extension_has_a_name_and_a_module() -> None:
    modules = {path.stem.replace("_", "-") for path in ROOT.glob("extensions/[a-z]*.py")}
    assert modules == set(EXTENSIONS) == set(ha_extensions.CLUSTER)
    assert len(modules) <= 8


def test_the_plain_rules_know_no_extension() -> None:
    for path in ROOT.glob("rules/*.py"):
        text = path.read_text()
        for word in ("ha_extensions", "pyredis.cluster.extensions", "Differs from Redis"):
            assert word not in text, path.name
        assert not [name for name in EXTENSIONS if f"``{name}``" in text], path.name


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(8))
def test_the_plain_rules_replace_a_primary_after_the_delays_of_redis(seed: int) -> None:
    world = formed(seed=seed, ha_extensions=frozenset())
    world.kill(world.members[0])
    assert not world.run(2000 + 500, world.is_served)
    assert world.run(2000 + 900, world.is_served)
    world.members[0].start()
    assert world.run(5000, world.is_settled)
    world.check_settled()


# fast-detection


def test_a_lost_link_counts_as_an_unanswered_ping() -> None:
    rig = Rig("a", "fast-detection")
    rig.c.ping_pending_since_ms = 1
    for node in (rig.b, rig.c):
        assert node.link is not None
        rig.cluster.drop_link(node.link)
    assert (rig.b.ping_pending_since_ms, rig.c.ping_pending_since_ms) == (rig.now, 1)


@pytest.mark.parametrize(
    ("me", "delay_ms"), [("b", 0), ("r", 0), ("t", fast_detection.BYSTANDER_DELAY_MS)]
)
def test_healthy_voters_are_pinged_when_a_voter_is_flagged_pfail(me: str, delay_ms: int) -> None:
    rig = Rig(me, "fast-detection")
    fail(rig, rig.e, how=Health.PFAIL)
    assert rig.extension(FastDetection).advance() == NEVER
    fail(rig, rig.a, how=Health.PFAIL)
    rig.extension(FastDetection).advance()
    assert bool(rig.sent_to(PING)) == (delay_ms == 0)
    rig.wait(delay_ms)
    rig.extension(FastDetection).advance()
    assert rig.sent_to(PING) == "bc".replace(me, "")


# fast-election


def delay_ms(rig: Rig) -> int:
    """Let the extension act, and return the time until it requests votes."""
    rig.extension(FastElection).advance()
    assert rig.cluster.election is not None
    return rig.cluster.election.start_ms - rig.now


@pytest.mark.parametrize("change", ["no-failover", "PFAIL"])
def test_only_siblings_that_can_win_delay_a_candidate(change: str) -> None:
    rig = candidate("fast-election")
    rig.s.offset = 11
    assert delay_ms(rig) >= 3 * (2000 // 30)
    assert (rig.sent_to(PING), rig.sent_to(AUTH_REQUEST)) == ("s", "")
    rig.s.no_failover = change == "no-failover"
    fail(rig, *[rig.s] * (change == "PFAIL"), how=Health.PFAIL)
    assert (delay_ms(rig), rig.sent_to(AUTH_REQUEST)) == (0, "abcest")
    assert (rig.cluster.last_vote_epoch, rig.cluster.voted_for) == (4, rig.r.id)


def test_a_candidate_waits_for_fresh_offsets_and_longer_without_data() -> None:
    rig = candidate("fast-election")
    rig.wait(1)
    assert 0 < (first_ms := delay_ms(rig)) < NO_DATA_MS
    rig.server.written = 0
    assert delay_ms(rig) == first_ms + NO_DATA_MS
    rig.receive(rig.t, AUTH_ACK)
    assert not rig.cluster.rules_are_due
    rig.receive(rig.s, AUTH_ACK)
    assert (rig.cluster.rules_are_due, delay_ms(rig)) == (True, 0)


def test_a_silent_shard_with_a_smaller_id_and_a_live_replica_goes_first() -> None:
    rig = Rig("t", "fast-election")
    fail(rig, rig.b)
    rig.a.ping_pending_since_ms = rig.now - 1000
    assert delay_ms(rig) > 0
    fail(rig, rig.r, rig.s)
    assert delay_ms(rig) == 0


def test_a_lost_election_is_repeated_soon_and_late_votes_still_win_it() -> None:
    rig = candidate("fast-election")
    delay_ms(rig)
    rig.receive(rig.b, AUTH_ACK)
    rig.clear()
    rig.wait(199)
    delay_ms(rig)
    assert (rig.cluster.current_epoch, rig.sent_to(AUTH_REQUEST)) == (4, "ac")
    rig.wait(201)
    delay_ms(rig)
    assert rig.actions_of(events.ElectionTimedOut) == [events.ElectionTimedOut(4, 1, 2)]
    rig.receive(rig.c, AUTH_ACK, epoch=4)
    assert (rig.r.slots, rig.r.config_epoch, rig.cluster.current_epoch) == (A, 4, 5)


@pytest.mark.parametrize(
    ("extension", "order", "granted"),
    [("none", "rrs", "r"), ("fast-election", "rs", "r"), ("fast-election", "rrsr", "rrs")],
)
def test_a_candidate_that_asks_again_gets_another_vote(
    extension: str, order: str, granted: str
) -> None:
    rig = Rig("b", extension)
    fail(rig, rig.a)
    for epoch, letter in enumerate(order, 4):
        rig.receive(getattr(rig, letter), AUTH_REQUEST, epoch=epoch)
    assert "".join(each.candidate_id[0] for each in rig.actions_of(events.VoteGranted)) == granted


# best-copy


@pytest.mark.parametrize(("setting", "wait_ms"), [(-1, 20_000), (500, 500), (0, 0)])
@pytest.mark.parametrize("keys", [0, 1])
def test_a_restarted_replica_waits_for_a_limited_time(
    setting: int, wait_ms: int, keys: int
) -> None:
    rig = candidate("best-copy", cluster_replica_validity_factor=0, ha_data_wait=setting)
    assert election.why_ineligible(rig.cluster) is None, "an ordinary failover does not wait"
    rig.server.has_synced, rig.server.keys = False, keys
    if wait_ms:
        rig.wait(wait_ms - 100)
        reason, text = explain.first_unmet(rig.cluster)
        assert reason is Ineligibility.POSTPONED
        defect = "from before a restart" if keys else "is empty"
        for part in (defect, "10.0.0.9:97", "0.1 more seconds", "CLUSTER FAILOVER FORCE"):
            assert part in text
        rig.wait(100)
    assert election.why_ineligible(rig.cluster) is None


@pytest.mark.parametrize("has_restarted", [False, True])
def test_a_replica_that_redis_bars_is_never_elected(has_restarted: bool) -> None:
    rig = candidate("all", ha_data_wait=500)
    rig.server.has_synced = not has_restarted
    rig.server.last_contact_ms = rig.now - 32_001
    for _ in range(3):
        reason, text = explain.first_unmet(rig.cluster)
        assert reason is Ineligibility.DATA_TOO_OLD
        assert text.endswith("CLUSTER FAILOVER FORCE promotes it anyway.")
        rig.wait(60_000)


def test_a_poor_copy_yields_to_a_better_one_for_a_limited_time() -> None:
    rig = candidate("best-copy", cluster_replica_validity_factor=0, ha_data_wait=500)
    rig.server.has_synced, rig.server.keys, rig.s.offset = False, 1, 11
    rig.wait(2 * 500 + 4 * rig.cluster.node_timeout_ms - 1)
    assert "has more data" in explain.first_unmet(rig.cluster)[1]
    rig.wait(1)
    assert election.why_ineligible(rig.cluster) is None


@pytest.mark.parametrize("change", ["equal", "PFAIL", "reported", "no-failover", "in sync"])
def test_a_poor_copy_yields_to_a_better_one_that_can_be_elected(change: str) -> None:
    rig = candidate("best-copy", cluster_replica_validity_factor=0, ha_data_wait=0)
    rig.server.has_synced, rig.server.keys, rig.s.offset = False, 1, 11
    rig.s.failure_reports[rig.b.id] = rig.now
    assert "10.0.0.9:115 has more" in explain.first_unmet(rig.cluster)[1]
    rig.s.offset -= change == "equal"
    fail(rig, *[rig.s] * (change == "PFAIL"), how=Health.PFAIL)
    rig.s.failure_reports |= {rig.c.id: rig.now} if change == "reported" else {}
    rig.s.no_failover, rig.server.has_synced = change == "no-failover", change == "in sync"
    assert election.why_ineligible(rig.cluster) is None


@pytest.mark.parametrize(("keys", "written", "offset"), [(0, 14, 0), (1, 0, 1), (1, 14, 14)])
def test_without_its_primary_a_restarted_replica_has_an_offset_if_it_has_keys(
    keys: int, written: int, offset: int
) -> None:
    rig = Rig("r", "best-copy")
    rig.server.has_synced, rig.server.keys, rig.server.written = False, keys, written
    assert rig.cluster.message(PING).offset == written
    rig.a.pong_ms = None
    assert rig.cluster.message(PING).offset == offset
    rig.a.pong_ms = rig.now
    fail(rig, rig.a, how=Health.PFAIL)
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
        manual_failover.request(rig.cluster, rig.a, FailoverMode.FORCE)
    else:
        rig.cluster.settings.ha_extensions = frozenset()
        rig.machine.select_extensions()
    assert election.why_ineligible(rig.cluster) is None


def test_equal_offsets_start_no_manual_failover_while_the_link_is_down() -> None:
    rig = Rig("r", "best-copy")
    manual_failover.request(rig.cluster, rig.a, FailoverMode.DEFAULT)
    rig.receive(rig.a, PING, message_flags=PAUSED)
    for rig.server.has_synced in (False, True):
        cron.after_change(rig.cluster)
        assert bool(rig.sent_to(AUTH_REQUEST)) == rig.server.has_synced


# fencing


@pytest.mark.parametrize("is_answered", [False, True])
def test_a_starting_primary_waits_for_a_majority_or_two_node_timeouts(is_answered: bool) -> None:
    rig = Rig("a", "fencing")
    rig.wait(1)
    rig.cluster.is_ok, rig.cluster.started_ms, rig.cluster.cron_runs = False, rig.now, 0
    rig.cluster.extensions = [fencing := Fencing(rig.cluster)]
    while not rig.cluster.is_ok:
        if is_answered and rig.now == rig.cluster.started_ms + 3000:
            assert "for 1.0 more seconds" in fencing.describe()
            rig.b.pong_ms = rig.now
        fencing.advance()
        rig.wait(100)
        availability.update(rig.cluster)
    assert rig.now - rig.cluster.started_ms == (3500 if is_answered else 4500)


@pytest.mark.parametrize(
    ("me", "news", "serves"),
    [("a", "", True), ("a", "epoch", False), ("a", "FAIL", False), ("c", "epoch", True)],
)
def test_after_a_stall_writes_wait_for_a_majority(me: str, news: str, serves: bool) -> None:
    rig = Rig(me, "fencing")
    rig.machine.at(rig.now + 1999)
    assert not rig.cluster.actions
    rig.machine.at(rig.now + 3999).current_epoch += news == "epoch"
    assert len(rig.actions_of(Connect)) == 6, "a PONG on an old link proves nothing"
    rig.extension(Fencing).advance()
    assert rig.actions_of(DeferWrites) == [DeferWrites(True)]
    if news == "FAIL":
        rig.receive(rig.b, FAIL, Failure(me * 40))
    rig.b.pong_ms = rig.machine.at(rig.now + 5999).now_ms  # a second stall keeps that evidence
    rig.extension(Fencing).advance()
    assert (rig.actions_of(DeferWrites)[-1], rig.cluster.is_ok) == (DeferWrites(False), serves)


@pytest.mark.parametrize("end", ["majority", "slots", "time", "setting"])
def test_deferred_writes_do_not_wait_without_end(end: str) -> None:
    rig = Rig("a", "fencing")
    rig.now = rig.machine.at(rig.now + 2000).now_ms
    rig.clear()
    if end == "slots":
        rig.cluster.assign(A, rig.e)
    elif end == "majority":
        fail(rig, rig.b, rig.c)
    elif end == "time":
        rig.wait(4000)
    else:
        rig.cluster.settings.ha_extensions = frozenset()
        rig.machine.select_extensions()
    for extension in rig.cluster.extensions:
        extension.advance()
    assert rig.actions_of(DeferWrites) == [DeferWrites(False)]


def test_the_time_before_the_start_is_no_stall() -> None:
    member = formed().members[0]
    machine = Machine(member.config, Random(1), member.server, member.file)
    assert not machine.at(1_000_000).actions


def test_a_replica_defers_no_writes() -> None:
    rig = Rig("r", "fencing")
    rig.machine.at(rig.now + 5000)
    assert not rig.cluster.actions


# addresses


@pytest.mark.parametrize("hostname", ["", "name"])
def test_another_node_at_a_known_address_is_not_followed(hostname: str) -> None:
    rig = Rig("r", "addresses")
    rig.a.hostname = hostname
    rig.receive(rig.a, PONG, node_id="f" * 40)
    assert [each.host for each in rig.actions_of(Connect)] == [hostname] * bool(hostname)
    assert rig.actions_of(ReplicateFrom) == [AWAIT_ADDRESS] * (not hostname)
    for duration_ms in (0, 2000):
        rig.wait(duration_ms)
        rig.extension(Addresses).advance()
    reported = rig.extension(Addresses).extend_heartbeat(rig.b, Heartbeat()).gossip
    assert [each.raw_id for each in reported] == [rig.a.raw_id] * (not hostname)


def test_a_flagged_node_is_looked_up_by_name_once_a_second() -> None:
    rig = Rig("a", "addresses")
    rig.b.hostname = "name"
    fail(rig, rig.b)
    for _ in range(3):
        rig.cluster.drop_link(rig.b.link or rig.cluster.connect(rig.b))
        rig.wait(500)
    assert [each.host == "name" for each in rig.actions_of(Connect)] == [1, 0, 1]
