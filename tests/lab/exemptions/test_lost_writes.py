"""Runs just outside the exemptions of the check ``lost-write``, in groups with Sentinels."""

import pytest

from pyredis.lab.checks.losses import Cause
from pyredis.replication import copies
from pyredis.sentinel import toolkit
from pyredis.sentinel.model.events import Ineligibility
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import MonitoredNode
from pyredis.sentinel.rules import monitoring, selection
from tests.lab.losses import SYNC, causes, follows, run, transaction, violation

GROUP = f"""
    nodes a b c
    config {{b,c}}: replicaof {{a}}
    {SYNC}
    sentinels s
    monitor m a quorum 1 down-after 1s failover-timeout 5s
"""
C_IS_PASSED_OVER = "although c had them and could be promoted"
NOT_CHOSEN = "which no failover had chosen"

record_info = Group.record_info


def negate_offset(group: Group, now_ms: int, node: MonitoredNode, info: bytes) -> None:
    """Misread an INFO, so that the replica with the least data seems to have the most."""
    record_info(group, now_ms, node, info.replace(b"_repl_offset:", b"_repl_offset:-"))


# The choice of a replica

C_OVERTAKES_B = f"""
    {GROUP}
    set down-after 300ms
    load w to a rate 20 from 3s until 5300ms mix none
    at 4s hold a -> c
    at 4800ms restart s   # Its first INFO, at about 5 s, shows c behind b.
    at 5150ms release a -> c
    at 5150ms hold a -> b
    end 18s
"""


def test_the_leader_selects_by_an_info_that_is_over_a_second_old(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Exempt: the writes that a replica has received in the last second before the failover."""

    def every_ten_seconds(group: Group, node: MonitoredNode) -> int:
        if node.info_ms is None:
            return 0
        return node.info_ms + 10_000

    assert causes(run(f"{C_OVERTAKES_B}at 5300ms power-off a")) == {Cause.PASSED_OVER}
    later = f"{C_OVERTAKES_B}at 5800ms power-off a"
    assert causes(run(later)) == set()
    monkeypatch.setattr(monitoring, "info_due_ms", every_ten_seconds)
    assert C_IS_PASSED_OVER in violation(run(later))


def test_a_leader_with_best_copy_does_not_wait_for_a_new_info(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Exempt: the writes of that last second, if the leader follows Redis' rules."""
    text = f"{C_OVERTAKES_B}at 5300ms power-off a\nset ha-extensions best-copy"
    assert causes(run(text)) == set()
    monkeypatch.setattr(toolkit, "refresh", lambda *arguments: None)
    monkeypatch.setattr(toolkit, "await_offsets", lambda group, now_ms: None)
    assert C_IS_PASSED_OVER in violation(run(text))


B_LAGS_AND_RESTARTS = f"""
    {GROUP}
    set appendonly yes
    set ha-extensions best-copy
    set ha-data-wait 0
    config b: replica-priority 10
    load w to a from 2s until 4s mix none
    at 3s partition a -> b
    at 10s kill {{a,b}}
    at 10200ms start b
    end 16s
"""
C_RESTARTS = "at 10s kill c\nat 10200ms start c\n"


def test_best_copy_prefers_an_empty_server_to_one_that_has_loaded_its_aof(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Exempt: a winner that has keys too, since an AOF has no offset to compare."""
    text = B_LAGS_AND_RESTARTS + C_RESTARTS
    assert causes(run(text)) == {Cause.PASSED_OVER}
    monkeypatch.setattr(copies, "rank", list)
    assert C_IS_PASSED_OVER in violation(run(f"{text}at 10100ms erase b"))


def test_best_copy_prefers_the_data_of_an_aof_to_a_replica_that_has_not_restarted(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Exempt: a rival that has lost the group's replication ID in a restart."""
    monkeypatch.setattr(copies, "rank", list)
    monkeypatch.setattr(Group, "record_info", negate_offset)
    assert C_IS_PASSED_OVER in violation(run(B_LAGS_AND_RESTARTS))


def test_the_rival_has_joined_the_history_of_the_winner_before_the_selection(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Exempt: a rival with a smaller offset, if it had another history at the selection."""
    text = f"""
        {GROUP}
        set down-after 2s
        load w to a from 6500ms until 7s mix none
        at 5s kill a
        at 5100ms start a   # Both replicas copy its new history.
        at 6500ms partition a -> b
        at 7500ms kill a
        end 13s
    """
    assert causes(run(text)) == set()
    monkeypatch.setattr(Group, "record_info", negate_offset)
    assert C_IS_PASSED_OVER in violation(run(text))


@pytest.mark.slow
def test_a_replica_has_lost_its_link_nine_down_afters_before_a_late_sdown(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Exempt: a replica that has lost it more than ten down-afters before."""
    text = f"""
        nodes a b c
        config c: replicaof {{a}}
        {SYNC}
        sentinels s
        monitor m a quorum 1 down-after 1s failover-timeout 3s
        load w to a from 1s until 3s mix none
        at 100ms b: REPLICAOF a
        at 11s pause s
        at 14s resume s   # TILT postpones SDOWN until 44 s.
        at 35s kill {{a,b}}
        at 35s erase b
        at 36s start b
        end 50s
    """
    why_ineligible = selection.why_ineligible

    def halve_the_limit(group: Group, now_ms: int, replica: MonitoredNode) -> Ineligibility | None:
        if replica.report.link_down_ms > 5 * group.settings.down_after_ms:
            return Ineligibility.LINK_DOWN_TOO_LONG
        return why_ineligible(group, now_ms, replica)

    monkeypatch.setattr(selection, "why_ineligible", halve_the_limit)
    assert C_IS_PASSED_OVER in violation(run(text))


# Two primaries


def test_nobody_has_promoted_the_first_of_two_successors() -> None:
    """Exempt: the writes of the first, if an operator or an earlier leader has promoted it."""
    text = f"""
        {GROUP}
        config b: replica-priority 10
        load w to c from 4s until 5s mix none
        at 6s kill a
        end 12s
    """
    assert causes(run(f"{text}at 3s c: REPLICAOF NO ONE")) == {Cause.TWO_PRIMARIES}
    assert NOT_CHOSEN in violation(run(text, (3, follows("c", None))))


def test_the_replaced_primary_was_selected_before_the_second_one_began() -> None:
    """Exempt: the writes of a primary that such a selection has deposed."""
    text = f"""
        nodes a b c d
        config {{b,c,d}}: replicaof {{a}}
        config b: replica-priority 10
        config d: replica-priority 20
        {SYNC}
        sentinels s
        monitor m a quorum 1 down-after 1s failover-timeout 5s parallel-syncs 2
        load w to c from 7s until 8s mix none
        at 2s kill a
        expect at 6s primary m == b
        at 8s kill b
        end 14s
    """
    assert NOT_CHOSEN in violation(run(text, (6.5, follows("c", None))))


def test_a_restarted_primary_copies_its_own_replica() -> None:
    """Exempt: a primary that does so on a command, or after a failover has replaced it."""
    text = f"""
        nodes a b
        config b: replicaof {{a}}
        {SYNC}
        sentinels s
        monitor m a quorum 1 down-after 3s failover-timeout 5s
        load w to a from 5s until 6s mix none
        at 2s kill a
        at 3s start a   # It is back before a failover.
        at 5s b: CLIENT PAUSE 3500 WRITE
        end 11s
    """
    assert "its own replica" in violation(run(text, (7, follows("a", "b"))))


def test_a_primary_becomes_a_replica_although_the_transaction_has_no_replicaof() -> None:
    """Exempt: the writes that a primary discards after a REPLICAOF in an operator's transaction."""
    text = f"""
        nodes a b
        {SYNC}
        load w to a until 2s mix none
        end 6s
    """
    assert causes(run(text, (3, transaction("a", "REPLICAOF b 6379")))) == {Cause.ORDERED}
    outcome = run(text, (3, transaction("a", "PING")), (3, follows("a", "b")))
    assert "which no operator had requested" in violation(outcome)
