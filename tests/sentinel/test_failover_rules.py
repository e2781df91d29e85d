"""Each condition of replica selection, the failover states and the corrections, tested alone."""

from typing import Any

import pytest

from pyredis.protocol.client.replies import Failure
from pyredis.protocol.resp import Error
from pyredis.replication.copies import Freshness
from pyredis.sentinel.extensions import early_demotion
from pyredis.sentinel.model import freshness, histories
from pyredis.sentinel.model.actions import Exit
from pyredis.sentinel.model.events import Ineligibility
from pyredis.sentinel.model.failover import Mode, State
from pyredis.sentinel.model.instances import MonitoredNode, Reconf
from pyredis.sentinel.rules import election, reconfigure, selection
from pyredis.sentinel.server import admin
from pyredis.sentinel.toolkit import failure_ms
from tests.sentinel.rig import (
    DESYNC_MS,
    ELECTION_TIMEOUT_MS,
    FAILOVER_TIMEOUT_MS,
    HELLO_PERIOD_MS,
    INFO_PERIOD_MS,
    RECONF_TIMEOUT_MS,
    REPLY_VALID_MS,
    RETRY_MS,
    Rig,
    address,
    reach,
)

INFO_WAIT_MS = 200  # for the offsets of the replicas
HELLO_WAIT_MS = 200  # for the peers to acknowledge a new primary
EXTERNAL = ("10.9.9.9", 1)
EMPTY = {"is_empty": True, "has_never_synced": True}


@pytest.fixture
def rig() -> Rig:
    return Rig()


def candidates(rig: Rig, mode: Mode = Mode.AUTOMATIC) -> list[MonitoredNode]:
    return selection.select(rig.group, rig.now, mode).eligible


def orders(rig: Rig, node: MonitoredNode) -> list[str]:
    """Return the commands sent to a server, without the polls."""
    return [text for text in rig.sent(node) if text != "INFO"]


# Selection


@pytest.mark.parametrize(
    ("facts", "expected"),
    [
        ({}, Freshness.CURRENT),
        ({"is_empty": True}, Freshness.CURRENT),
        ({"replids": ("ours",)}, Freshness.CURRENT),
        ({"replids": ("ours",), **EMPTY}, Freshness.EMPTY),
        ({"replids": ("ours",), "has_never_synced": True}, Freshness.CURRENT),
        ({"has_never_synced": True}, Freshness.OLD_DATA),
        ({"is_primary": True}, Freshness.OLD_DATA),
        ({"primary": EXTERNAL}, Freshness.FOREIGN),
        ({"primary": ("", 0)}, Freshness.CURRENT),
    ],
    ids=str,
)
def test_the_evidence_for_a_replicas_data(rig: Rig, facts: Any, expected: Freshness) -> None:
    rig.group.replids = ["ours"]
    rig.report(rig.replica1, **facts)
    assert freshness.freshness_of(rig.group, rig.replica1) is expected


def test_the_server_that_the_primary_follows_is_not_preferred() -> None:
    """The primary may have restarted with its original ``replicaof``."""
    rig = Rig("best-copy")
    rig.report(rig.replica2, is_primary=True, **EMPTY)
    rig.report(rig.primary, is_primary=False, primary=address(rig.replica2))
    assert candidates(rig) == [rig.replica1, rig.replica2]


def test_only_replication_ids_of_a_working_primary_are_remembered(rig: Rig) -> None:
    good = {"is_primary": True, "guard_state": ""}
    for replids, facts in (
        (("other",), {"is_primary": False}),
        (("other",), {"guard_state": "holding"}),
        (("1",), {}),
        (("2", "1"), {}),
    ):
        rig.report(rig.primary, replids=replids, **good | facts)
        histories.record(rig.group, rig.primary)
    assert rig.group.replids == ["2", "1"]


def test_an_offset_beyond_the_fork_of_the_primary_is_useless(rig: Rig) -> None:
    rig.report(rig.primary, replica_position=("old", 10))
    rig.report(rig.replica1, replids=("old",), offset=20)
    rig.report(rig.replica2, replids=("new", "old"), offset=15)
    assert freshness.useful_offset(rig.group, rig.replica1) == 10
    assert freshness.useful_offset(rig.group, rig.replica2) == 15
    rig.report(rig.primary, is_primary=False)
    assert freshness.useful_offset(rig.group, rig.replica1) == 20


@pytest.mark.parametrize(
    ("facts", "is_stale"),
    [
        ({"offset": 5, "is_synced": False}, False),
        ({"offset": 1, "is_synced": True}, False),
        ({"offset": 5, "is_synced": False, "link_down_ms": 3000}, True),
        ({"offset": 5, "has_diverged": True}, True),
        ({"offset": 9, "has_diverged": True}, False),
        ({"offset": 5, "has_never_synced": True}, True),
        ({"offset": 9, "has_never_synced": True}, False),
        ({"offset": 5, "primary": EXTERNAL}, True),
    ],
    ids=str,
)
def test_priority_does_not_outweigh_stale_data(facts: Any, is_stale: bool) -> None:
    rig = Rig("best-copy")
    rig.group.replids = ["ours"]
    rig.report(rig.replica1, replids=("ours",), **facts)
    rig.report(rig.replica2, replids=("ours",), offset=9)
    assert candidates(rig)[0] is (rig.replica2 if is_stale else rig.replica1)


@pytest.mark.parametrize("mode", [Mode.AUTOMATIC, Mode.FORCED])
@pytest.mark.parametrize("age_ms", [0, 1])
def test_an_info_from_before_the_failure_proves_no_sync(mode: Mode, age_ms: int) -> None:
    rig = Rig("best-copy")
    reach(rig, State.SELECT_SLAVE, mode)
    rig.group.replids = ["ours"]
    rig.report(rig.replica1, replids=("ours",), offset=5, priority=1)
    rig.report(rig.replica2, replids=("ours",), offset=9)
    rig.replica1.reported_ms = failure_ms(rig.group) - age_ms
    is_passed_over = mode is Mode.AUTOMATIC and age_ms > 0
    assert candidates(rig, mode)[0] is (rig.replica2 if is_passed_over else rig.replica1)


@pytest.mark.parametrize("mode", [Mode.AUTOMATIC, Mode.FORCED])
@pytest.mark.parametrize("primary", ["serving", "down", "empty", "a replica"])
def test_an_empty_replica_does_not_replace_a_primary_with_keys(mode: Mode, primary: str) -> None:
    rig = Rig("best-copy")
    rig.report(rig.primary, is_primary=primary != "a replica", is_empty=primary == "empty")
    rig.report(rig.replica1, has_never_synced=True, is_empty=True)
    if primary == "down":
        rig.fail_primary()
    expected = [rig.replica2] if primary == "serving" else [rig.replica2, rig.replica1]
    assert candidates(rig, mode) == expected


def test_a_promoted_replica_has_taken_over_if_it_had_the_most_data(rig: Rig) -> None:
    rig.report(rig.replica1, is_primary=True, replica_position=("ours", 10))
    for copied, expected in ((("ours", 10), False), (("other", 9), False), (("ours", 9), True)):
        rig.report(rig.replica2, replica_position=copied)
        assert freshness.has_taken_over(rig.group, rig.replica1) is expected
    rig.replica2.down_since_ms = rig.now
    assert not freshness.has_taken_over(rig.group, rig.replica1), (
        "there is no replica to compare with"
    )


@pytest.mark.parametrize("extensions", ["none", "best-copy"])
def test_an_outdated_replica_is_never_promoted(extensions: str) -> None:
    rig = Rig(extensions)
    rig.report(rig.replica1, link_down_ms=15_000, is_synced=False)
    rig.replica2.down_since_ms = rig.now - 60_000
    assert candidates(rig, Mode.FORCED) == []
    rig.fail_primary()
    rig.primary.link.close()
    assert (
        selection.why_ineligible(rig.group, rig.now, rig.replica1)
        is Ineligibility.LINK_DOWN_TOO_LONG
    )
    assert candidates(rig) == candidates(rig, Mode.FORCED) == []


def test_an_election_does_not_wait_for_offsets() -> None:
    rig = Rig("best-copy")
    rig.fail_primary()
    rig.replica1.link.commands.since_ms = rig.now + 1
    assert not rig.group.extensions.delay(rig.now)


def test_offsets_are_awaited_from_each_replica_that_can_answer() -> None:
    rig = Rig("best-copy")
    reach(rig, State.SELECT_SLAVE)
    assert not rig.group.extensions.delay(rig.now)
    rig.replica1.link.commands.since_ms = rig.now + 1  # its INFO may be that of another process
    assert rig.group.extensions.delay(rig.now + INFO_WAIT_MS - 1)
    assert not rig.group.extensions.delay(rig.now + INFO_WAIT_MS)
    rig.replica1.link.commands.is_open = False
    assert not rig.group.extensions.delay(rig.now)


def test_a_handover_needs_a_replica_that_receives_the_stream(rig: Rig) -> None:
    rig.report(rig.replica1, is_synced=False)
    assert candidates(rig, Mode.COORDINATED) == [rig.replica2]
    assert candidates(rig) == [rig.replica1, rig.replica2]


# The states of a failover


def test_an_election_without_result_times_out() -> None:
    rig = Rig()
    rig.stand()
    rig.step(ELECTION_TIMEOUT_MS)
    assert rig.group.failover.is_active
    rig.step(ELECTION_TIMEOUT_MS + DESYNC_MS)
    assert rig.events[-1] == "-failover-abort-not-elected"
    assert RETRY_MS <= election.next_attempt_ms(rig.group) - rig.now < RETRY_MS + DESYNC_MS


@pytest.mark.parametrize("mode", [Mode.AUTOMATIC, Mode.FORCED])
def test_the_selection_waits_only_briefly_for_info(mode: Mode) -> None:
    rig = Rig("best-copy")
    reach(rig, State.SELECT_SLAVE, mode)
    rig.replica2.reported_ms = rig.now - 1
    rig.step(INFO_WAIT_MS - 1)
    assert rig.group.failover.target is None
    rig.step(INFO_WAIT_MS)
    assert rig.group.failover.target is rig.replica1


@pytest.mark.parametrize("state", [State.SEND_SLAVEOF_NOONE, State.WAIT_PROMOTION])
def test_a_promotion_times_out(rig: Rig, state: State) -> None:
    reach(rig, state)
    rig.replica1.link.close()
    rig.step()
    assert rig.group.failover.state is state
    rig.step(FAILOVER_TIMEOUT_MS + 1)
    assert rig.events[-1] == "-failover-abort-slave-timeout"


def test_only_an_info_of_the_target_after_the_order_shows_a_promotion(rig: Rig) -> None:
    reach(rig, State.SEND_SLAVEOF_NOONE)
    rig.report(rig.replica1, is_primary=True)
    rig.step()
    rig.step()
    rig.report(rig.replica2, is_primary=True)
    rig.report(rig.replica1, is_primary=False)
    assert rig.group.failover.state is State.WAIT_PROMOTION
    rig.report(rig.replica1, is_primary=True)  # No tick is needed.
    assert rig.group.failover.state is State.RECONF_SLAVES


def test_the_error_of_a_replica_that_rejects_the_order_is_kept(rig: Rig) -> None:
    reach(rig, State.WAIT_PROMOTION)
    rig.reply(rig.replica1, "EXEC", [Failure("ERR no"), Failure("ERR no file"), 0, 0])
    assert rig.replica1.command_error == "ERR no"


@pytest.mark.parametrize("parallel_syncs", [1, 2])
def test_no_more_replicas_synchronize_at_once_than_parallel_syncs(parallel_syncs: int) -> None:
    rig = Rig(replicas=5)
    rig.group.settings.parallel_syncs = parallel_syncs
    others = rig.group.nodes()[2:]
    rig.report(rig.replica2, is_synced=False)
    reach(rig, State.RECONF_SLAVES)
    for progress, more in ((Reconf.SENT, 0), (Reconf.IN_PROGRESS, 0), (Reconf.DONE, 1)):
        rig.step()
        rig.replica2.reconf = progress
        rig.step()
        assert sum(len(rig.sent(node, "SLAVEOF")) for node in others) == parallel_syncs + more


def test_reconfiguration_skips_unreachable_replicas_and_ends_at_its_timeout() -> None:
    rig = Rig(replicas=4)
    replicas = rig.group.nodes()[2:]
    unreachable, slow, _ = replicas
    reach(rig, State.RECONF_SLAVES)
    unreachable.link.close()
    rig.step()
    assert [node.reconf for node in replicas] == [Reconf.NONE, Reconf.SENT, Reconf.NONE]
    rig.step()
    rig.clear()
    slow.commanded_ms = rig.now + FAILOVER_TIMEOUT_MS
    rig.step(FAILOVER_TIMEOUT_MS + 1)
    assert rig.events[:3] == ["+failover-end-for-timeout", "+slave-reconf-sent-be", "+failover-end"]
    assert [len(rig.sent(node, "SLAVEOF")) for node in replicas] == [0, 0, 1]
    assert not rig.group.failover.is_active


def test_a_replica_that_ignores_its_order_is_given_up_only_while_a_turn_is_free(rig: Rig) -> None:
    reach(rig, State.RECONF_SLAVES)
    rig.step()
    rig.clear()
    rig.step(RECONF_TIMEOUT_MS + 1)
    rig.group.settings.parallel_syncs = 2
    rig.step(RECONF_TIMEOUT_MS)
    assert rig.events == []
    rig.step(RECONF_TIMEOUT_MS + 1)
    assert rig.events[:3] == ["-slave-reconf-sent-timeout", "+slave-reconf-sent", "+failover-end"]


def test_a_replica_is_reconfigured_when_its_link_to_the_target_is_up(rig: Rig) -> None:
    reach(rig, State.RECONF_SLAVES)
    for follows, is_synced, expected in (
        (rig.primary, True, Reconf.SENT),
        (rig.primary, True, Reconf.SENT),
        (rig.replica1, False, Reconf.IN_PROGRESS),
    ):
        rig.report(rig.replica2, primary=address(follows), is_synced=is_synced)
        rig.step()
        assert rig.replica2.reconf is expected
    assert rig.group.primary == rig.primary
    assert rig.group.announced_primary == rig.replica1
    assert f"monitor mymaster 10.0.0.1 {rig.replica1.port} " in str(rig.machine.configuration())
    rig.report(rig.replica2, is_synced=True)
    rig.step()
    assert rig.group.primary == rig.replica1
    assert not rig.group.failover.is_active


# Coordinated failover


@pytest.mark.parametrize(
    "state", [State.SELECT_SLAVE, State.SEND_SLAVEOF_NOONE, State.WAIT_PROMOTION]
)
def test_a_handover_becomes_an_ordinary_failover_at_odown(rig: Rig, state: State) -> None:
    reach(rig, state, Mode.COORDINATED)
    rig.clear()
    rig.fail_primary()
    rig.step()
    undone = ["FAILOVER ABORT", "CLIENT UNPAUSE"] if state is State.WAIT_PROMOTION else []
    assert orders(rig, rig.primary) == undone
    reach(rig, State.WAIT_PROMOTION)
    assert rig.sent(rig.replica1, "SLAVEOF") == ["SLAVEOF NO ONE"]


def test_a_handover_waits_for_an_info_that_was_requested_after_the_command(rig: Rig) -> None:
    reach(rig, State.SELECT_SLAVE, Mode.COORDINATED)
    rig.report(rig.replica1)
    rig.report(rig.replica2)
    rig.replica2.info_asked_ms -= 1  # the operator may have set its priority since
    rig.step()
    assert rig.group.failover.target is None
    rig.report(rig.replica2, priority=1)
    rig.step()
    assert rig.group.failover.target is rig.replica2


def test_a_late_handover_is_aborted_once_and_then_fails_without_backoff(rig: Rig) -> None:
    reach(rig, State.WAIT_PROMOTION, Mode.COORDINATED)
    rig.clear()
    rig.step()
    for _ in range(2):
        rig.step(6000)
    rig.step(7000)
    assert orders(rig, rig.primary) == ["MULTI", "FAILOVER ABORT", "EXEC", "CLIENT UNPAUSE"]
    assert rig.events == ["-failover-abort-master-timeout"]
    assert rig.group.last_attempt_ms is None


def test_a_handover_is_complete_when_the_primary_follows_the_target(rig: Rig) -> None:
    reach(rig, State.WAIT_PROMOTION, Mode.COORDINATED)
    for target, state in ((rig.replica2, "no-failover"), (rig.replica1, "failover-in-progress")):
        rig.report(rig.primary, is_primary=False, primary=address(target), failover=state)
        rig.step()
        assert rig.group.primary is rig.primary
    rig.report(rig.primary, failover="no-failover")
    rig.step()
    assert rig.group.primary is rig.replica1


@pytest.mark.parametrize("end", ["acknowledged", "late", "given up"])
def test_clients_are_disconnected_once_the_peers_know_the_new_primary(rig: Rig, end: str) -> None:
    reach(rig, State.RECONF_SLAVES, Mode.COORDINATED)
    rig.reply(rig.peer1, "PUBLISH", 1)
    rig.step()
    assert not rig.sent(rig.primary, "CLIENT KILL")
    if end == "acknowledged":
        rig.reply(rig.peer2, "PUBLISH", 1)
    rig.clear()
    if end == "given up":
        rig.group.abandon(rig.now)
    rig.step(HELLO_WAIT_MS if end == "late" else 0)
    kills = ["CLIENT KILL TYPE normal", "CLIENT KILL TYPE pubsub"]
    assert orders(rig, rig.primary) == ["MULTI", *kills, "EXEC", "CLIENT UNPAUSE", "CONFIG REWRITE"]
    assert orders(rig, rig.replica1) == ["CONFIG REWRITE"]


# Reconfiguration


def misconfigure(rig: Rig) -> None:
    """Make ``replica1`` report the primary role for so long that Sentinel reconfigures it."""
    rig.replica1.role_since_ms = rig.now - 4 * HELLO_PERIOD_MS - 1
    rig.report(rig.replica1, is_primary=True)


def test_a_misconfigured_replica_is_corrected_after_four_hello_periods(rig: Rig) -> None:
    misconfigure(rig)
    reconfigure.fix_server(rig.group, rig.now - 1, rig.replica1)
    assert not rig.events
    reconfigure.fix_server(rig.group, rig.now, rig.replica1)
    assert rig.events == ["+convert-to-slave"]
    assert rig.sent(rig.replica1, "SLAVEOF") == ["SLAVEOF 10.0.0.1 7000"]


def is_corrected(rig: Rig) -> bool:
    misconfigure(rig)
    reconfigure.fix_server(rig.group, rig.now, rig.replica1)
    return "+convert-to-slave" in rig.events


@pytest.mark.parametrize("state", [State.WAIT_START, State.WAIT_PROMOTION])
def test_only_the_target_is_not_corrected_during_a_failover(rig: Rig, state: State) -> None:
    reach(rig, state, Mode.FORCED)
    assert is_corrected(rig) == (state is State.WAIT_START)


def test_no_replica_is_corrected_while_the_primary_is_down(rig: Rig) -> None:
    rig.primary.down_since_ms = rig.now
    assert not is_corrected(rig)


def test_no_replica_is_corrected_while_the_primary_is_a_replica(rig: Rig) -> None:
    rig.report(rig.primary, is_primary=False)
    assert not is_corrected(rig)


def test_no_replica_is_corrected_before_the_first_info_of_the_primary(rig: Rig) -> None:
    rig.primary.is_report_since_switch = False
    assert not is_corrected(rig)


def test_no_replica_is_corrected_if_the_info_of_the_primary_is_old(rig: Rig) -> None:
    rig.primary.is_report_since_switch = True
    rig.primary.reported_ms = rig.now - 2 * INFO_PERIOD_MS
    assert not is_corrected(rig)


def test_no_replica_is_corrected_soon_after_it_was_down(rig: Rig) -> None:
    rig.replica1.last_down_ms = rig.now - 4 * HELLO_PERIOD_MS
    assert not is_corrected(rig)


def test_no_replica_is_corrected_while_it_is_disconnected(rig: Rig) -> None:
    rig.replica1.link.close()
    assert not is_corrected(rig)


def test_no_replica_is_corrected_that_is_the_primary_itself(rig: Rig) -> None:
    rig.replica1.run_id = rig.primary.run_id
    assert not is_corrected(rig)


@pytest.mark.parametrize("is_in_contact", [False, True])
def test_an_old_primary_is_demoted_early_only_from_the_majority(is_in_contact: bool) -> None:
    rig = Rig("early-demotion")
    rig.group.switched_ms = 1
    rig.replica1.awaits_demotion = True
    rig.replica1.role_since_ms = rig.now
    rig.report(rig.replica1, is_primary=True)
    rig.peer1.last_hello_ms = rig.now if is_in_contact else 0
    rig.peer2.last_hello_ms = 0
    rig.step(100)
    assert bool(rig.events) == is_in_contact


def test_a_replica_is_outdated_if_it_returns_to_a_former_primary(rig: Rig) -> None:
    rig.replica2.was_primary = True
    rig.report(rig.replica1, primary=address(rig.replica2))
    assert early_demotion.is_outdated(rig.group, rig.replica1)


def test_a_replica_of_a_server_that_was_never_the_primary_is_not_outdated(rig: Rig) -> None:
    for followed in (EXTERNAL, address(rig.replica2)):
        rig.report(rig.replica1, primary=followed)
        assert not early_demotion.is_outdated(rig.group, rig.replica1)


def test_just_after_a_switch_a_replica_of_the_former_primary_is_left_to_the_leader(
    rig: Rig,
) -> None:
    rig.replica2.was_primary = True
    rig.report(rig.replica1, primary=address(rig.replica2))
    rig.group.switched_ms = rig.now
    assert not early_demotion.is_outdated(rig.group, rig.replica1)


def test_a_connection_blocked_by_a_hello_is_reopened_once() -> None:
    rig = Rig("early-demotion")
    rig.group.switched_ms = rig.now - 1
    rig.report(rig.primary)
    for node in (rig.replica1, rig.replica2):
        rig.report(node, failover="waiting-for-sync")
        node.link.ping_pending_since_ms = rig.now
    rig.replica2.link.commands.since_ms = rig.now
    rig.step()
    assert not rig.replica1.link.is_open
    assert rig.replica2.link.is_open


@pytest.mark.parametrize("host", ["", "name"])
def test_a_replica_is_not_corrected_while_its_primary_is_unknown(rig: Rig, host: str) -> None:
    rig.report(rig.replica1, primary=(host, rig.primary.port))
    rig.shared.names.request(rig.now, host)
    assert not rig.group.follows_another(rig.replica1)


# Notifications, and rare cases


def test_the_events_of_a_failover(rig: Rig) -> None:
    rig.group.settings.client_reconfig_script = "/bin/reconfigure"
    reach(rig, State.RECONF_SLAVES)
    expected = """+new-epoch +try-failover +vote-for-leader +elected-leader
        +failover-state-select-slave +selected-slave +failover-state-send-slaveof-noone
        +failover-state-wait-promotion +promoted-slave +failover-state-reconf-slaves"""
    assert rig.events == expected.split()
    rig.shared.scripts.run_due(rig.now)
    assert "leader" in str(rig.shared.outbox.actions[-1])
    rig.replica2.down_since_ms = rig.now
    rig.step()
    assert rig.events[-4:] == ["+failover-end", "+switch-master", "+slave", "+slave"]
    assert rig.group.failover.outcome.endswith(f"promoted {rig.replica1.name}, 0 ms after it began")


@pytest.mark.parametrize("has_result", [False, True])
def test_abandoning_keeps_the_outcome_of_a_promotion(rig: Rig, has_result: bool) -> None:
    reach(rig, State.RECONF_SLAVES if has_result else State.WAIT_PROMOTION)
    rig.group.abandon(rig.now)
    assert ("superseded" in rig.group.failover.outcome) != has_result


def test_without_an_eligible_replica_the_attempt_ends_with_the_reasons(rig: Rig) -> None:
    reach(rig, State.SELECT_SLAVE)
    rig.report(rig.replica1, priority=0)
    rig.replica2.link.valid_reply_ms = rig.now - REPLY_VALID_MS - 1
    rig.step()
    assert rig.events[-1] == "-failover-abort-no-good-slave"
    reasons = [line.split(": ")[1] for line in rig.group.failover.ranking]
    assert reasons == ["its priority is 0", "it has not answered PING recently"]


@pytest.mark.parametrize(
    ("error", "sent"), [("ERR no", ["CLIENT UNPAUSE"]), ("already in progress", [])]
)
def test_a_refused_handover_ends_only_its_own_pause(rig: Rig, error: str, sent: list[str]) -> None:
    reach(rig, State.WAIT_PROMOTION, Mode.COORDINATED)
    assert rig.sent(rig.primary, "FAILOVER") == ["FAILOVER TO 10.0.0.1 7001 TIMEOUT 5000"]
    rig.reply(rig.primary, "EXEC", [b"OK", Failure(error)])
    rig.clear()
    rig.step()
    assert not rig.group.failover.is_active
    assert orders(rig, rig.primary) == sent


def test_the_refusal_of_one_handover_does_not_end_the_next(rig: Rig) -> None:
    reach(rig, State.WAIT_PROMOTION, Mode.COORDINATED)
    rig.reply(rig.primary, "EXEC", [b"OK", Failure("ERR no")])
    rig.step()
    reach(rig, State.WAIT_PROMOTION, Mode.COORDINATED)
    rig.step()
    assert rig.group.failover.is_active


@pytest.mark.parametrize("is_lost", [False, True])
def test_an_ended_handover_is_tried_again_only_if_its_target_was_lost(
    rig: Rig, is_lost: bool
) -> None:
    reach(rig, State.WAIT_PROMOTION, Mode.COORDINATED)
    rig.reply(rig.primary, "EXEC", [b"OK", b"OK"])
    rig.report(rig.primary, failover="waiting-for-sync")
    rig.step()
    rig.report(rig.primary, failover="no-failover")
    rig.replica1.down_since_ms = rig.now if is_lost else None
    rig.step()
    assert rig.group.failover.state is (State.SEND_SLAVEOF_NOONE if is_lost else State.NONE)
    assert not rig.sent(rig.primary, "FAILOVER ABORT")


@pytest.mark.parametrize(
    ("word", "before", "state"),
    [
        ("election", State.WAIT_START, State.SELECT_SLAVE),
        ("promotion", State.WAIT_PROMOTION, State.RECONF_SLAVES),
    ],
)
def test_a_simulated_crash_happens_at_its_point(
    rig: Rig, word: str, before: State, state: State
) -> None:
    modes = admin.simulate_failure(rig.machine, ["HELP"])
    with pytest.raises(Error, match="Unknown failure simulation"):
        admin.simulate_failure(rig.machine, ["sometime"])
    assert f"crash-after-{word}" in modes
    admin.simulate_failure(rig.machine, [f"crash-after-{word}"])
    reach(rig, before)
    assert Exit not in map(type, rig.shared.outbox.actions)
    reach(rig, state)
    assert Exit in map(type, rig.shared.outbox.actions)
