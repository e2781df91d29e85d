"""Each condition of a manual failover, on the primary and on the replica, tested alone."""

import pytest

from pyredis.base.interfaces.machine import Send, Tick
from pyredis.cluster.model.actions import PauseWrites, ResumeWrites
from pyredis.cluster.model.events import (
    FailoverMode,
)
from pyredis.cluster.model.failover import ManualState
from pyredis.cluster.model.messages import (
    AUTH_ACK,
    FORCEACK,
    MFSTART,
    PAUSED,
    PING,
    PONG,
    Message,
)
from pyredis.cluster.rules import (
    cron,
    election,
    manual_failover,
    roles,
)
from pyredis.cluster.server import admin
from tests.cluster.rig import (
    Rig,
)

MANUAL_TIMEOUT_MS = 5000
FINAL_OFFSET = 7  # of a primary that has paused for a manual failover


def test_a_primary_pauses_only_for_its_own_replica() -> None:
    rig = Rig("primary_a")
    rig.receive(rig.replica_b, MFSTART)
    rig.receive(rig.replica_a1, MFSTART, primary_id="")
    assert not rig.cluster.actions


def paused_primary() -> Rig:
    """Return the view of ``primary_a`` after ``replica_a1`` has begun a manual failover."""
    rig = Rig("primary_a")
    rig.receive(rig.replica_a1, MFSTART)
    return rig


def test_a_primary_pauses_and_keeps_sending_its_offset() -> None:
    rig = paused_primary()
    assert len(rig.actions_of(PauseWrites)) == 1
    assert rig.sent_to(PING) == [rig.replica_a1]
    assert rig.cluster.rules_are_due
    rig.receive(rig.replica_a1, PONG)
    cron.watch(rig.cluster, rig.replica_a1)
    assert rig.sent_to(PING) == [rig.replica_a1, rig.replica_a1]


def test_a_primary_sends_its_offset_on_the_link_of_the_request() -> None:
    rig = Rig("primary_a")
    bus, inbound = rig.cluster.bus, -1
    bus.accept(rig.now, inbound, rig.replica_a1.host, rig.primary_a.host)
    request = Message(MFSTART, rig.header(rig.replica_a1), rig.cluster.current_epoch, offset=0)
    rig.machine.receive(bus.links[inbound], request)
    assert [each.link for each in rig.actions_of(Send)] == [inbound]


def test_the_request_of_another_replica_ends_the_first_pause() -> None:
    rig = paused_primary()
    rig.receive(rig.replica_a2, MFSTART)
    assert rig.cluster.manual_failover.peer is rig.replica_a2
    assert len(rig.actions_of(ResumeWrites)) == 1


def test_a_paused_primary_resumes_after_the_timeout() -> None:
    rig = paused_primary()
    rig.wait(MANUAL_TIMEOUT_MS + 1)
    manual_failover.check_timeout(rig.cluster)
    assert rig.cluster.manual_failover.state is ManualState.IDLE
    assert len(rig.actions_of(ResumeWrites)) == 1


def test_a_replica_does_not_pause_for_a_replica_of_its_own() -> None:
    rig = Rig("replica_a1")
    rig.replica_a2.primary = rig.replica_a1
    rig.receive(rig.replica_a2, MFSTART)
    assert not rig.cluster.actions


def replica_awaiting_pause() -> Rig:
    """Return the view of a replica that has asked its primary for a manual failover."""
    rig = Rig("replica_a1")
    manual_failover.request(rig.cluster, rig.primary_a, FailoverMode.DEFAULT)
    rig.primary_a.offset = FINAL_OFFSET
    return rig


@pytest.mark.parametrize(("sender", "flags"), [("primary_b", PAUSED), ("primary_a", FORCEACK)])
def test_only_our_paused_primary_announces_the_final_offset(sender: str, flags: int) -> None:
    rig = replica_awaiting_pause()
    rig.receive(rig.node(sender), AUTH_ACK, message_flags=flags)
    assert rig.cluster.manual_failover.state is ManualState.REQUESTED


@pytest.mark.parametrize(
    ("offset", "expected"),
    [
        (FINAL_OFFSET - 1, ManualState.CATCHING_UP),
        (FINAL_OFFSET, ManualState.ELECTION),
        (FINAL_OFFSET + 1, ManualState.CATCHING_UP),
    ],
)
def test_a_replica_stands_at_exactly_the_final_offset(offset: int, expected: ManualState) -> None:
    rig = replica_awaiting_pause()
    rig.receive(rig.primary_a, AUTH_ACK, message_flags=PAUSED)
    rig.wait(cron.PERIOD_MS)
    rig.server.written = offset
    manual_failover.poll_offset(rig.cluster)
    assert rig.cluster.manual_failover.state is expected
    assert not rig.sent_to(PING)


@pytest.mark.parametrize(
    ("mode", "late_ms", "wins"),
    [
        (FailoverMode.DEFAULT, 4000, True),
        (FailoverMode.DEFAULT, 4001, False),
        (FailoverMode.FORCE, MANUAL_TIMEOUT_MS, True),
    ],
)
def test_no_switch_is_won_just_before_the_primary_resumes(
    mode: FailoverMode, late_ms: int, wins: bool
) -> None:
    rig = Rig("replica_a1", cluster_node_timeout=15_000)
    manual_failover.request(rig.cluster, rig.primary_a, mode)
    rig.primary_a.offset = rig.server.written = FINAL_OFFSET
    rig.receive(rig.primary_a, AUTH_ACK, message_flags=PAUSED)
    if mode is FailoverMode.DEFAULT:
        manual_failover.poll_offset(rig.cluster)
    election.run(rig.cluster)
    rig.wait(late_ms)
    rig.receive(rig.primary_b, AUTH_ACK)
    rig.receive(rig.primary_c, AUTH_ACK)
    election.run(rig.cluster)
    assert rig.replica_a1.is_replica is not wins


def test_a_switch_can_begin_while_the_link_to_the_primary_is_connecting() -> None:
    rig = Rig("replica_a1")
    link = rig.cluster.connect(rig.primary_a)
    admin.failover(rig.cluster)
    rig.cluster.bus.on_connected(link)
    assert rig.sent_to(MFSTART) == [rig.primary_a]


def test_replicating_the_same_primary_ends_a_manual_failover() -> None:
    rig = replica_awaiting_pause()
    admin.replicate(rig.cluster, rig.primary_a.raw_id)
    assert rig.cluster.manual_failover.state is ManualState.IDLE


def test_a_new_primary_ends_a_manual_failover() -> None:
    rig = replica_awaiting_pause()
    rig.receive(rig.primary_a, AUTH_ACK, message_flags=PAUSED)
    rig.server.written = FINAL_OFFSET
    roles.become_replica(rig.cluster, rig.primary_b)
    rig.machine.step(rig.now, Tick())
    assert rig.cluster.manual_failover.state is ManualState.IDLE


def test_only_our_primary_can_request_a_failover_on_shutdown_and_only_once() -> None:
    rig = Rig("replica_a1")
    for sender in (rig.primary_b, rig.primary_a, rig.primary_a):
        rig.receive(sender, MFSTART)
    assert rig.sent_to(MFSTART) == [rig.primary_a]


def test_a_replica_that_must_not_fail_over_ignores_the_shutdown_of_its_primary() -> None:
    rig = Rig("replica_a1", cluster_replica_no_failover=True)
    rig.receive(rig.primary_a, MFSTART)
    assert not rig.sent_to(MFSTART)


def test_the_timeout_of_a_manual_failover_can_be_set() -> None:
    timeout_ms = 300
    rig = Rig("primary_a", cluster_manual_failover_timeout=timeout_ms)
    rig.receive(rig.replica_a1, MFSTART)
    assert rig.actions_of(PauseWrites) == [PauseWrites(2 * timeout_ms)]
    rig.wait(timeout_ms + 1)
    manual_failover.check_timeout(rig.cluster)
    assert rig.cluster.manual_failover.state is ManualState.IDLE
