"""Each condition of replica selection, the failover states and the corrections, tested alone."""

from __future__ import annotations

from typing import Any

import pytest

from pyredis.base.timers import NEVER
from pyredis.protocol.client.replies import Failure
from pyredis.protocol.resp import Error
from pyredis.sentinel.model.actions import Exit
from pyredis.sentinel.model.events import Ineligibility
from pyredis.sentinel.model.failover import Mode, State
from pyredis.sentinel.model.instances import Reconf
from pyredis.sentinel.model.votes import Vote
from pyredis.sentinel.rules import (
    election,
    reconfigure,
    replication_history,
    selection,
    transitions,
)
from pyredis.sentinel.rules.replication_history import DataEvidence
from pyredis.sentinel.rules.timer import run_failover
from pyredis.sentinel.server import admin
from tests.sentinel.rig import Rig, address

EXTERNAL = ("10.9.9.9", 1)
EMPTY = {"is_empty": True, "has_never_synced": True}


@pytest.fixture
def rig() -> Rig:
    return Rig()


def reach(rig: Rig, state: State, mode: Mode = Mode.AUTOMATIC) -> None:
    """Advance a failover that promotes replica ``b`` until it is in ``state``.

    For an automatic failover, the primary is first marked as down.
    """
    failover = rig.group.failover
    if not failover.is_active:
        if mode is Mode.AUTOMATIC:
            rig.fail_primary()
        election.become_candidate(rig.group, rig.now, mode)
        rig.p.reported_vote = Vote(rig.my_id, failover.epoch)
    for _ in State:
        if failover.state is state:
            break
        for node in rig.group.replicas.values():
            rig.report(node, is_primary=node is rig.b and failover.state is State.WAIT_PROMOTION)
        run_failover(rig.group, rig.now)
    assert failover.state is state


# Selection


@pytest.mark.parametrize(
    ("facts", "expected"),
    [
        ({}, DataEvidence.LIKELY),
        ({"is_empty": True}, DataEvidence.LIKELY),
        ({"replids": ("ours",)}, DataEvidence.PROVEN),
        ({"replids": ("ours",), **EMPTY}, DataEvidence.EMPTY),
        ({"replids": ("ours",), "has_never_synced": True}, DataEvidence.PROVEN),
        ({"has_never_synced": True}, DataEvidence.UNKNOWN),
        ({"is_primary": True}, DataEvidence.UNKNOWN),
        ({"primary": EXTERNAL}, DataEvidence.FOREIGN),
        ({"primary": ("", 0)}, DataEvidence.LIKELY),
    ],
    ids=str,
)
def test_the_evidence_for_a_replicas_data(rig: Rig, facts: Any, expected: DataEvidence) -> None:
    rig.group.replids = ["ours"]
    rig.report(rig.b, **facts)
    assert replication_history.data_evidence(rig.group, rig.b) is expected


def test_the_server_that_the_primary_has_synchronized_with_has_the_data(rig: Rig) -> None:
    rig.report(rig.b, is_primary=True)
    rig.report(rig.a, is_primary=False, primary=address(rig.b))
    assert replication_history.data_evidence(rig.group, rig.b) is DataEvidence.UNKNOWN
    rig.report(rig.a, is_synced=True)
    assert replication_history.data_evidence(rig.group, rig.b) is DataEvidence.PROVEN
    assert replication_history.data_evidence(rig.group, rig.c) is DataEvidence.LIKELY
    assert selection.has_taken_over(rig.group, rig.b)


def test_only_replication_ids_of_a_working_primary_are_remembered(rig: Rig) -> None:
    for facts in ({"is_primary": False}, {"is_guarded": True}):
        replication_history.record_replids(
            rig.group, rig.a.report._replace(replids=("other",), **facts)
        )
    for replids in (("1",), ("2", "1")):
        replication_history.record_replids(rig.group, rig.a.report._replace(replids=replids))
    assert rig.group.replids == ["2", "1"]


def test_an_offset_beyond_the_fork_of_the_primary_is_useless(rig: Rig) -> None:
    rig.report(rig.a, replica_position=("old", 10))
    rig.report(rig.b, replids=("old",), offset=20)
    rig.report(rig.c, replids=("new", "old"), offset=15)
    assert [replication_history.useful_offset(rig.group, node) for node in (rig.b, rig.c)] == [
        10,
        15,
    ]
    rig.report(rig.a, is_primary=False)
    assert replication_history.useful_offset(rig.group, rig.b) == 20


@pytest.mark.parametrize(
    ("facts", "is_stale"),
    [
        ({"offset": 5, "is_synced": False}, False),
        ({"offset": 1, "is_synced": True}, False),
        ({"offset": 1, "is_synced": False}, True),
        ({"offset": 5, "has_never_synced": True}, True),
        ({"offset": 9, "has_never_synced": True}, False),
        ({"offset": 9, "primary": EXTERNAL}, True),
    ],
    ids=str,
)
def test_priority_does_not_outweigh_stale_data(rig: Rig, facts: Any, is_stale: bool) -> None:
    rig.group.replids = ["ours"]
    rig.report(rig.b, replids=("ours",), **facts)
    rig.report(rig.c, replids=("ours",), offset=9)
    assert selection.candidates(rig.group, rig.now)[0] is (rig.c if is_stale else rig.b)


def test_a_promoted_replica_has_taken_over_if_it_had_the_most_data(rig: Rig) -> None:
    rig.report(rig.b, is_primary=True, replica_position=("ours", 10))
    for copied, expected in ((("ours", 10), False), (("other", 9), False), (("ours", 9), True)):
        rig.report(rig.c, replica_position=copied)
        assert selection.has_taken_over(rig.group, rig.b) is expected
    rig.report(rig.b, is_empty=True)
    assert not selection.has_taken_over(rig.group, rig.b)
    rig.report(rig.b, is_empty=False)
    rig.c.down_since_ms = rig.now
    assert not selection.has_taken_over(rig.group, rig.b), "there is no replica to compare with"
    rig.b.promoted_while_down = True
    assert selection.has_taken_over(rig.group, rig.b)


def test_force_waives_the_age_of_data_only_if_the_primary_is_down(rig: Rig) -> None:
    rig.report(rig.b, link_down_ms=11_000, is_synced=False)
    assert selection.why_ineligible(rig.group, rig.now, rig.b, is_forced=True)
    rig.fail_primary()
    assert selection.why_ineligible(rig.group, rig.now, rig.b)
    assert selection.candidates(rig.group, rig.now, Mode.FORCED) == [rig.c]
    rig.c.down_since_ms = rig.now
    assert selection.candidates(rig.group, rig.now) == []
    assert selection.candidates(rig.group, rig.now, Mode.FORCED) == [rig.b]


def test_time_since_a_demotion_or_restart_does_not_age_a_replica(rig: Rig) -> None:
    rig.report(rig.b, link_down_ms=15_000)
    rig.a.link.pong_ms = rig.a.role_since_ms = rig.now - 6000
    assert selection.why_ineligible(rig.group, rig.now, rig.b)
    rig.a.rebooted_ms = rig.now
    assert not selection.why_ineligible(rig.group, rig.now, rig.b)
    rig.a.rebooted_ms = None
    rig.report(rig.a, is_primary=False)
    assert not selection.why_ineligible(rig.group, rig.now, rig.b)


def test_an_info_from_an_earlier_connection_does_not_count(rig: Rig) -> None:
    rig.b.link.commands.since_ms = rig.now + 1
    assert selection.why_ineligible(rig.group, rig.now, rig.b) is Ineligibility.NO_RECENT_INFO
    assert not selection.has_fresh_info(rig.group, rig.now, 0)
    rig.b.link.commands.is_open = False
    assert selection.has_fresh_info(rig.group, rig.now, 0), "it cannot answer"


def test_a_handover_needs_a_replica_that_receives_the_stream(rig: Rig) -> None:
    rig.report(rig.b, is_synced=False)
    assert selection.candidates(rig.group, rig.now, Mode.COORDINATED) == [rig.c]
    assert selection.candidates(rig.group, rig.now) == [rig.b, rig.c]


# The states of a failover


def test_an_election_without_result_times_out(rig: Rig) -> None:
    election.become_candidate(rig.group, rig.now)
    assert run_failover(rig.group, rig.now) == rig.now + 10_000
    run_failover(rig.group, rig.now + 10_000)
    assert (rig.events[-1], rig.group.schedule.splits) == ("-failover-abort-not-elected", 1)
    assert rig.group.schedule.start_ms >= rig.now + 10_000


@pytest.mark.parametrize("mode", [Mode.AUTOMATIC, Mode.FORCED])
def test_a_candidate_that_has_lost_waits_for_the_winner(rig: Rig, mode: Mode) -> None:
    election.become_candidate(rig.group, rig.now, mode)
    rig.p.reported_vote = rig.q.reported_vote = Vote("z", 1)
    run_failover(rig.group, rig.now)
    assert (rig.group.failover.is_active, rig.group.schedule.leader) == (False, "z")


@pytest.mark.parametrize(("rival", "goes_on"), [("0", False), ("z", True)])
def test_of_two_forced_failovers_the_smaller_id_leads(rig: Rig, rival: str, goes_on: bool) -> None:
    election.become_candidate(rig.group, rig.now, Mode.FORCED)
    rig.p.reported_vote = Vote(rival, 1)
    run_failover(rig.group, rig.now + 200)
    assert rig.group.failover.is_leading == (rig.shared.current_epoch > 1000) == goes_on
    assert rig.events.count("+vote-for-leader") == 1 + goes_on


def test_a_forced_failover_waits_until_the_replica_has_all_writes(rig: Rig) -> None:
    reach(rig, State.SELECT_SLAVE, Mode.FORCED)
    assert rig.sent(rig.a, "CLIENT") == ["CLIENT PAUSE 1000 WRITE"]
    assert rig.b.info_requested_ms == 0
    assert run_failover(rig.group, rig.now) == rig.now + selection.INFO_WAIT_MS
    rig.reply(rig.a, "INFO", Failure("NOPERM"))
    rig.group.rules_are_due = False
    rig.reply(rig.a, "INFO", b"role:master\r\nmaster_repl_offset:7\r\n")
    assert rig.group.rules_are_due
    assert run_failover(rig.group, rig.now) == rig.now + selection.INFO_WAIT_MS
    rig.report(rig.b, offset=7)
    run_failover(rig.group, rig.now)
    assert rig.group.failover.target is rig.b
    transitions.abandon(rig.group, rig.now)
    assert rig.sent(rig.a)[-1] == "CLIENT UNPAUSE"
    assert (rig.sent(rig.b), rig.b.is_failover_target) == ([], False)


@pytest.mark.parametrize("mode", [Mode.AUTOMATIC, Mode.FORCED])
def test_the_selection_waits_only_briefly_for_info(rig: Rig, mode: Mode) -> None:
    reach(rig, State.SELECT_SLAVE, mode)
    rig.c.info_ms = rig.now - 1
    assert run_failover(rig.group, rig.now) == rig.now + selection.INFO_WAIT_MS
    run_failover(rig.group, rig.now + selection.INFO_WAIT_MS)
    assert rig.group.failover.target is rig.b


@pytest.mark.parametrize("state", [State.SEND_SLAVEOF_NOONE, State.WAIT_PROMOTION])
@pytest.mark.parametrize("change", [{"down_since_ms": 1}, {"run_id": "restarted"}], ids=str)
def test_a_lost_target_is_replaced(rig: Rig, state: State, change: Any) -> None:
    reach(rig, state)
    vars(rig.b).update(change)
    rig.report(rig.b, is_primary="run_id" in change)
    run_failover(rig.group, rig.now)
    assert rig.group.failover.state is State.SELECT_SLAVE
    assert (rig.group.primary, rig.b.is_failover_target) == (rig.a, False)


@pytest.mark.parametrize("state", [State.SEND_SLAVEOF_NOONE, State.WAIT_PROMOTION])
def test_a_promotion_times_out_and_backs_off(rig: Rig, state: State) -> None:
    reach(rig, state)
    rig.b.link.commands.is_open = False
    assert run_failover(rig.group, rig.now) == rig.now + 20_000
    run_failover(rig.group, rig.now + 20_000)
    assert (rig.events[-1], rig.group.schedule.failures) == ("-failover-abort-slave-timeout", 1)


def test_an_info_from_before_the_order_does_not_show_a_promotion(rig: Rig) -> None:
    reach(rig, State.WAIT_PROMOTION)
    rig.report(rig.b, is_primary=True)
    rig.b.info_ms = rig.now - 1
    run_failover(rig.group, rig.now)
    assert rig.group.failover.state is State.WAIT_PROMOTION


def test_a_replica_that_rejects_the_order_is_not_chosen_again(rig: Rig) -> None:
    reach(rig, State.WAIT_PROMOTION)
    rig.group.rules_are_due = False
    rig.reply(rig.b, "EXEC", [Failure("ERR no"), Failure("ERR no file"), 0, 0])
    assert (rig.b.command_error, rig.group.rules_are_due) == ("ERR no", True)
    assert run_failover(rig.group, rig.now) == rig.now + 20_000, (
        "only a later INFO shows the result"
    )
    rig.report(rig.b)
    for _ in range(2):
        run_failover(rig.group, rig.now)
    assert rig.group.failover.target is rig.c


@pytest.mark.parametrize(("later_ms", "repeats"), [(2, True), (20_000, False)])
def test_an_order_lost_with_its_connection_is_repeated(
    rig: Rig, later_ms: int, repeats: bool
) -> None:
    reach(rig, State.WAIT_PROMOTION)
    rig.b.link.commands.since_ms = rig.now + 1
    assert run_failover(rig.group, rig.now + 1) == rig.now + 20_000
    rig.b.info_ms = rig.now + 2
    run_failover(rig.group, rig.now + later_ms)
    assert rig.group.failover.state is (State.SELECT_SLAVE if repeats else State.NONE)


@pytest.mark.parametrize("state", list(State))
def test_tilt_ends_a_failover_that_has_no_result(rig: Rig, state: State) -> None:
    if state is not State.NONE:
        reach(rig, state)
    rig.clear()
    transitions.interrupt(rig.group, rig.now)
    assert rig.group.failover.is_active == (state is State.RECONF_SLAVES)
    assert bool(rig.events) == (state not in (State.NONE, State.RECONF_SLAVES))


@pytest.mark.parametrize("parallel_syncs", [1, 2])
def test_no_more_replicas_synchronize_at_once_than_parallel_syncs(parallel_syncs: int) -> None:
    rig = Rig(replicas=5)
    rig.group.settings.parallel_syncs = parallel_syncs
    others = rig.group.nodes()[2:]
    reach(rig, State.RECONF_SLAVES)
    for progress, more in ((Reconf.SENT, 0), (Reconf.IN_PROGRESS, 0), (Reconf.DONE, 1)):
        run_failover(rig.group, rig.now)
        rig.c.reconf = progress
        run_failover(rig.group, rig.now)
        assert sum(len(rig.sent(node, "SLAVEOF")) for node in others) == parallel_syncs + more


def test_reconfiguration_skips_unreachable_replicas_and_ends_at_its_timeout() -> None:
    rig = Rig(replicas=4)
    c, d, e = rig.group.nodes()[2:]
    reach(rig, State.RECONF_SLAVES)
    c.link.commands.is_open = False
    assert run_failover(rig.group, rig.now) == rig.now + 20_000
    assert [node.reconf for node in (c, d, e)] == [Reconf.NONE, Reconf.SENT, Reconf.NONE]
    assert run_failover(rig.group, rig.now) == rig.now + 10_000
    rig.clear()
    run_failover(rig.group, rig.now + 20_000)
    assert rig.events == ["+slave-reconf-sent-be", "+failover-end-for-timeout", "+failover-end"]
    assert [len(rig.sent(node, "SLAVEOF")) for node in (c, d, e)] == [0, 0, 1]
    assert not rig.group.failover.is_active


def test_a_replica_that_ignores_its_order_does_not_hold_up_the_end(rig: Rig) -> None:
    reach(rig, State.RECONF_SLAVES)
    run_failover(rig.group, rig.now)
    rig.clear()
    run_failover(rig.group, rig.now + 10_000)
    assert rig.group.rules_are_due
    run_failover(rig.group, rig.now + 10_000)
    assert rig.events == ["-slave-reconf-sent-timeout", "+failover-end"]


def test_reconfiguration_ends_when_the_new_primary_is_down(rig: Rig) -> None:
    reach(rig, State.RECONF_SLAVES)
    rig.group.odown_since_ms = rig.now
    run_failover(rig.group, rig.now)
    assert (rig.group.failover.is_active, rig.sent(rig.c)) == (False, [])


def test_a_primary_without_a_successor_is_restored_in_a_new_epoch(rig: Rig) -> None:
    rig.report(rig.a, is_primary=False, primary=address(rig.b), priority=1)
    rig.b.down_since_ms = rig.now
    reach(rig, State.WAIT_PROMOTION)
    rig.clear()
    rig.report(rig.a, is_primary=True)
    run_failover(rig.group, rig.now)
    assert (rig.events, rig.group.config_epoch) == (["+promoted-slave", "+failover-end"], 1)
    assert (rig.is_saved, rig.p.hello_sent_ms, rig.group.failover.is_active) == (True, 0, False)


# Coordinated failover


@pytest.mark.parametrize(
    "state", [State.SELECT_SLAVE, State.SEND_SLAVEOF_NOONE, State.WAIT_PROMOTION]
)
def test_a_handover_becomes_an_ordinary_failover_at_odown(rig: Rig, state: State) -> None:
    reach(rig, state, Mode.COORDINATED)
    rig.clear()
    rig.fail_primary()
    run_failover(rig.group, rig.now)
    undone = ["FAILOVER ABORT", "CLIENT UNPAUSE"] if state is State.WAIT_PROMOTION else []
    assert rig.sent(rig.a) == undone
    reach(rig, State.WAIT_PROMOTION)
    assert rig.sent(rig.b, "SLAVEOF") == ["SLAVEOF NO ONE"]


def test_a_late_handover_is_aborted_once_and_then_fails_without_backoff(rig: Rig) -> None:
    reach(rig, State.WAIT_PROMOTION, Mode.COORDINATED)
    rig.clear()
    assert run_failover(rig.group, rig.now) == rig.now + 6000
    for _ in range(2):
        assert run_failover(rig.group, rig.now + 6000) == rig.now + 7000
    run_failover(rig.group, rig.now + 7000)
    assert rig.sent(rig.a) == ["FAILOVER ABORT", "CLIENT UNPAUSE"]
    assert (rig.events, rig.group.schedule.failures) == (["-failover-abort-master-timeout"], 0)


def test_a_handover_is_complete_when_the_primary_follows_the_target(rig: Rig) -> None:
    reach(rig, State.WAIT_PROMOTION, Mode.COORDINATED)
    for target, state in ((rig.c, "no-failover"), (rig.b, "failover-in-progress")):
        rig.report(rig.a, is_primary=False, primary=address(target), failover=state)
        run_failover(rig.group, rig.now)
        assert rig.group.primary is rig.a
    rig.report(rig.a, failover="no-failover")
    run_failover(rig.group, rig.now)
    assert rig.group.primary is rig.b


@pytest.mark.parametrize("end", ["acknowledged", "late", "given up"])
def test_clients_are_disconnected_once_the_peers_know_the_new_primary(rig: Rig, end: str) -> None:
    reach(rig, State.RECONF_SLAVES, Mode.COORDINATED)
    rig.p.acknowledged_epoch = 1
    assert run_failover(rig.group, rig.now) == rig.now + 200
    assert not rig.sent(rig.a, "CLIENT KILL")
    rig.clear()
    rig.q.acknowledged_epoch = end == "acknowledged"
    if end == "given up":
        transitions.abandon(rig.group, rig.now)
    run_failover(rig.group, rig.now + 200 * (end == "late"))
    transitions.abandon(rig.group, rig.now)
    rig.reply(rig.a, "EXEC", [0, 0])
    kills = ["CLIENT KILL TYPE normal", "CLIENT KILL TYPE pubsub"]
    assert rig.sent(rig.a) == ["MULTI", *kills, "EXEC", "CLIENT UNPAUSE", "CONFIG REWRITE"]
    assert rig.sent(rig.b) == ["CONFIG REWRITE"]


# Reconfiguration


def misconfigure(rig: Rig) -> None:
    """Make replica ``b`` report the primary role for so long that Sentinel reconfigures it."""
    rig.b.role_since_ms = rig.b.up_since_ms = rig.now - 8000
    rig.report(rig.b, is_primary=True)


def test_a_misconfigured_replica_is_corrected_once_per_info_and_ping_period(rig: Rig) -> None:
    misconfigure(rig)
    assert reconfigure.fix_servers(rig.group, rig.now - 1) == rig.now
    reconfigure.fix_servers(rig.group, rig.now)
    assert (rig.events, rig.group.rules_are_due, rig.b.info_requested_ms) == (
        ["+convert-to-slave"],
        True,
        0,
    )
    assert reconfigure.fix_servers(rig.group, rig.now + 1) == NEVER
    rig.b.info_ms = rig.now + 1
    assert reconfigure.fix_servers(rig.group, rig.now + 1) == rig.now + 1000
    assert rig.sent(rig.b, "SLAVEOF") == ["SLAVEOF 10.0.0.1 7000"]


DOUBTS = {
    "a failover is in progress": lambda rig: election.become_candidate(rig.group, rig.now),
    "the primary is down": lambda rig: setattr(rig.a, "down_since_ms", 1),
    "the primary is a replica": lambda rig: rig.report(rig.a, is_primary=False),
    "the primary has sent no INFO": lambda rig: setattr(rig.a, "info_ms", None),
    "the primary's INFO is old": lambda rig: setattr(rig.a, "info_ms", rig.now - 20_000),
    "no INFO since the switch": lambda rig: setattr(rig.group, "switched_ms", rig.a.info_ms),
    "the replica is down": lambda rig: setattr(rig.b, "down_since_ms", 1),
    "the replica has sent no INFO": lambda rig: setattr(rig.b, "info_ms", None),
    "the replica is disconnected": lambda rig: rig.b.link.close(),
    "the replica is the primary": lambda rig: setattr(rig.b, "run_id", rig.a.run_id),
}


@pytest.mark.parametrize("doubt", DOUBTS)
def test_no_replica_is_corrected_on_uncertain_information(rig: Rig, doubt: str) -> None:
    rig.a.info_ms = rig.now - 1
    misconfigure(rig)
    DOUBTS[doubt](rig)
    reconfigure.fix_servers(rig.group, rig.now)
    assert "+convert-to-slave" not in rig.events


@pytest.mark.parametrize("has_latest_history", [False, True])
def test_an_old_primary_is_demoted_early_only_from_the_majority(
    rig: Rig, has_latest_history: bool
) -> None:
    rig.b.awaits_demotion, rig.b.role_since_ms = True, rig.now
    rig.report(rig.b, is_primary=True)
    rig.p.last_hello_ms, rig.q.last_hello_ms = rig.now * has_latest_history, 0
    reconfigure.fix_servers(rig.group, rig.now + 100)
    assert bool(rig.events) == has_latest_history


def test_a_replica_is_outdated_if_it_returns_to_a_former_primary(rig: Rig) -> None:
    rig.report(rig.b, primary=EXTERNAL)
    assert not reconfigure.is_outdated(rig.group, rig.b)
    rig.report(rig.b, primary=address(rig.c))
    assert not reconfigure.is_outdated(rig.group, rig.b)
    rig.c.was_primary = True
    assert reconfigure.is_outdated(rig.group, rig.b)
    rig.group.switched_ms = rig.now
    assert not reconfigure.is_outdated(rig.group, rig.b), "the leader is responsible for it"


def test_a_connection_blocked_by_a_hello_is_reopened_once(rig: Rig) -> None:
    rig.group.switched_ms = rig.now - 1
    rig.report(rig.a)
    for node in (rig.b, rig.c):
        rig.report(node, failover="waiting-for-sync")
        node.link.ping_pending_since_ms = rig.now
    rig.c.link.commands.since_ms = rig.now
    reconfigure.fix_servers(rig.group, rig.now)
    assert (rig.b.link.is_open, rig.c.link.is_open, rig.group.rules_are_due) == (False, True, True)


@pytest.mark.parametrize("host", ["", "name"])
def test_a_replica_is_not_corrected_while_its_primary_is_unknown(rig: Rig, host: str) -> None:
    rig.report(rig.b, primary=(host, rig.a.port))
    rig.shared.names.request(rig.now, host)
    assert reconfigure.fix_servers(rig.group, rig.now) == NEVER


# Notifications, and rare cases


def test_the_events_of_a_failover(rig: Rig) -> None:
    rig.group.settings.client_reconfig_script = "/bin/reconfigure"
    reach(rig, State.RECONF_SLAVES)
    expected = """+new-epoch +try-failover +vote-for-leader +elected-leader
        +failover-state-select-slave +selected-slave +failover-state-send-slaveof-noone
        +failover-state-wait-promotion +promoted-slave +failover-state-reconf-slaves
        +switch-master +slave +slave +convert-to-slave"""
    assert rig.events == expected.split()
    rig.shared.scripts.run_due(rig.now)
    assert "leader" in str(rig.shared.outbox.actions[-1])
    rig.c.down_since_ms = rig.now
    run_failover(rig.group, rig.now)
    assert (rig.events[-1], rig.group.failover.is_active) == ("+failover-end", False)
    assert rig.group.failover.outcome.endswith(f"promoted {rig.b.name}, 0 ms after it began")


@pytest.mark.parametrize("has_result", [False, True])
def test_abandoning_keeps_the_outcome_of_a_promotion(rig: Rig, has_result: bool) -> None:
    reach(rig, State.RECONF_SLAVES if has_result else State.WAIT_PROMOTION)
    transitions.abandon(rig.group, rig.now)
    assert ("superseded" in rig.group.failover.outcome) != has_result


def test_without_a_replica_no_election_starts_until_one_is_eligible(rig: Rig) -> None:
    reach(rig, State.SELECT_SLAVE)
    rig.report(rig.b, priority=0)
    rig.c.link.valid_reply_ms = rig.now - 5001
    run_failover(rig.group, rig.now)
    assert rig.events[-1] == "-failover-abort-no-good-slave"
    reasons = [line.split(": ")[1] for line in rig.group.failover.ranking]
    assert reasons == ["its priority is 0", "it has not answered PING recently"]
    assert election.start_failover(rig.group, rig.now) == NEVER
    rig.report(rig.b, priority=1)
    for later_ms in (0, 100):
        election.start_failover(rig.group, rig.now + later_ms)
    assert rig.group.failover.epoch == 2


@pytest.mark.parametrize(("error", "unpauses"), [("ERR no", True), ("already in progress", False)])
def test_a_refused_handover_ends_only_its_own_pause(rig: Rig, error: str, unpauses: bool) -> None:
    reach(rig, State.WAIT_PROMOTION, Mode.COORDINATED)
    assert rig.sent(rig.a, "FAILOVER") == ["FAILOVER TO 10.0.0.1 7001 TIMEOUT 5000"]
    rig.reply(rig.a, "EXEC", [b"OK", Failure(error)])
    rig.clear()
    run_failover(rig.group, rig.now)
    assert (rig.group.failover.is_active, rig.sent(rig.a)) == (False, ["CLIENT UNPAUSE"] * unpauses)


@pytest.mark.parametrize("is_lost", [False, True])
def test_an_ended_handover_is_tried_again_only_if_its_target_was_lost(
    rig: Rig, is_lost: bool
) -> None:
    reach(rig, State.WAIT_PROMOTION, Mode.COORDINATED)
    rig.reply(rig.a, "EXEC", [b"OK", b"OK"])
    rig.report(rig.a, failover="waiting-for-sync")
    assert run_failover(rig.group, rig.now) == rig.now + 6000
    rig.report(rig.a, failover="no-failover")
    rig.b.down_since_ms = rig.now if is_lost else None
    run_failover(rig.group, rig.now)
    assert rig.group.failover.state is (State.SELECT_SLAVE if is_lost else State.NONE)
    assert not rig.sent(rig.a, "FAILOVER ABORT")


@pytest.mark.parametrize(
    ("word", "state"), [("election", State.SELECT_SLAVE), ("promotion", State.RECONF_SLAVES)]
)
def test_a_simulated_crash_happens_at_its_point(rig: Rig, word: str, state: State) -> None:
    modes = admin.simulate_failure(rig.machine, ["HELP"])
    with pytest.raises(Error, match="Unknown failure simulation"):
        admin.simulate_failure(rig.machine, ["sometime"])
    assert f"crash-after-{word}" in modes
    admin.simulate_failure(rig.machine, [f"crash-after-{word}"])
    reach(rig, list(State)[list(State).index(state) - 1])
    assert Exit not in map(type, rig.shared.outbox.actions)
    reach(rig, state)
    assert Exit in map(type, rig.shared.outbox.actions)
