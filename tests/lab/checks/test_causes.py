"""The cause of a loss when a primary descends from one with the write. See ``tenure_tree.py``."""

from typing import Any

import pytest

from pyredis.lab.checks.failover_model import ElectionRecord
from pyredis.lab.checks.tenures import Deletion, PeerSnapshot, Start
from tests.lab.checks.stubs import S
from tests.lab.checks.tenure_tree import (
    BOOT,
    HAS,
    LACKS,
    ORDERED,
    PROMOTION,
    REELECTION,
    REQUEST,
    RESTART,
    SEPARATED,
    SEPARATION,
    WRITE,
    TenureTree,
    deleted,
    not_replicated,
    peer,
    show,
)


@pytest.fixture
def run() -> TenureTree:
    return TenureTree()


class TestWriteThatNoPrimaryExecuted:
    def test_is_a_violation(self, run: TenureTree) -> None:
        run.owners.clear()
        expected = "violation: a acknowledged them, but no primary executed them"
        assert run.missing_on(run.first) == expected
        assert show(run.analysis.missing_everywhere()) == expected
        assert run.analysis.deleted() is None

    def test_is_ordered_on_a_writable_replica(self, run: TenureTree) -> None:
        run.a.config.replica_read_only = False
        run.owners.clear()
        expected = "ordered: the operator made the replica a writable"
        assert run.missing_on(run.first) == expected
        assert show(run.analysis.missing_everywhere()) == expected
        assert run.analysis.deleted() is None


class TestFirstEventThatDropsTheWrite:
    def test_no_event(self, run: TenureTree) -> None:
        assert run.missing_on(run.chain()) is None

    def test_a_boot_replaces_nobody(self, run: TenureTree) -> None:
        assert run.missing_on(run.chain(BOOT)) is None

    def test_a_promotion(self, run: TenureTree) -> None:
        assert run.missing_on(run.chain(PROMOTION)) == not_replicated()

    def test_a_reelection(self, run: TenureTree) -> None:
        assert run.missing_on(run.chain(REELECTION)) == not_replicated()

    def test_the_first_of_two_promotions(self, run: TenureTree) -> None:
        assert run.missing_on(run.chain(BOOT, PROMOTION, PROMOTION)) == not_replicated("c", 20)

    def test_a_promotion_before_a_restart(self, run: TenureTree) -> None:
        assert run.missing_on(run.chain(PROMOTION, RESTART)) == not_replicated()

    def test_a_restart_before_a_promotion(self, run: TenureTree) -> None:
        assert run.missing_on(run.chain(RESTART, PROMOTION)) == "not-persisted: restart"

    def test_a_deletion(self, run: TenureTree) -> None:
        run.first.writes.deletions[WRITE] = Deletion(10 * S, None)
        assert run.missing_on(run.chain()) == deleted()

    def test_a_justified_deletion(self, run: TenureTree) -> None:
        run.first.writes.deletions[WRITE] = Deletion(10 * S, SEPARATION)
        assert run.missing_on(run.chain()) == SEPARATED

    def test_a_deletion_at_the_time_of_a_promotion(self, run: TenureTree) -> None:
        run.first.writes.deletions[WRITE] = Deletion(10 * S, None)
        assert run.missing_on(run.chain(PROMOTION)) == deleted()

    def test_a_promotion_before_a_deletion(self, run: TenureTree) -> None:
        run.first.writes.deletions[WRITE] = Deletion(10 * S + 1, None)
        assert run.missing_on(run.chain(PROMOTION, PROMOTION)) == not_replicated()


PASSED_OVER_C = "b was promoted at 10.000 s, although c had them and could be promoted"
PROMOTED_WITHOUT = "b was promoted at 10.000 s without them"
STILL_ACCEPTED = "b was promoted at 10.000 s, and a still accepted writes"


def promote_b(
    run: TenureTree,
    peers: dict[str, PeerSnapshot],
    *,
    is_child: bool = True,
    was_synced: bool = True,
    **election: Any,
) -> str | None:
    """Promote b at 10 s, without the write, and return the verdict.

    ``is_child`` says whether its data came directly from a. Other keywords describe the election.
    """
    parent = run.first if is_child else run.add_tenure("d", BOOT, S, run.first)
    tenure = run.add_tenure("b", PROMOTION, 10 * S, parent)
    tenure.start = Start(PROMOTION, 10 * S, peers, ElectionRecord({}, **election), was_synced)
    return run.missing_on(tenure)


class TestPromotion:
    def test_after_a_fault_of_the_primary(self, run: TenureTree) -> None:
        peers = {"a": peer()}
        verdict = promote_b(run, peers)
        assert verdict == not_replicated()

    def test_a_holder_that_was_no_candidate(self, run: TenureTree) -> None:
        peers = {"a": peer(), "c": peer()}
        verdict = promote_b(run, peers)
        assert verdict == not_replicated()

    def test_requested_after_a_fault(self, run: TenureTree) -> None:
        peers = {"a": peer()}
        verdict = promote_b(run, peers, request=REQUEST)
        assert verdict == not_replicated()

    def test_a_candidate_had_the_write(self, run: TenureTree) -> None:
        peers = {"a": peer(), "c": peer(electable=HAS)}
        verdict = promote_b(run, peers)
        assert verdict == f"violation: {PASSED_OVER_C}"

    def test_the_candidate_lacked_other_writes(self, run: TenureTree) -> None:
        peers = {"a": peer(), "c": peer(electable=HAS, is_incomplete=True)}
        assert promote_b(run, peers) == f"passed-over: {PASSED_OVER_C}, but lacked other writes"

    @pytest.mark.parametrize(("fault", "cause"), [("fault", "two-primaries"), ("", "violation")])
    def test_the_holder_was_not_the_primary_that_the_failover_replaced(
        self, run: TenureTree, fault: str, cause: str
    ) -> None:
        peers = {"a": peer(fault="", is_primary=True), "c": peer(LACKS, fault=fault)}
        assert str(promote_b(run, peers, replaced="c")).startswith(f"{cause}: ")

    def test_a_request_does_not_justify_a_wrong_choice(self, run: TenureTree) -> None:
        peers = {"a": peer(), "c": peer(electable=HAS)}
        verdict = promote_b(run, peers, request=REQUEST)
        assert verdict == f"violation: {PASSED_OVER_C}"

    def test_a_request_that_names_the_winner_does(self, run: TenureTree) -> None:
        peers = {"a": peer(), "c": peer(electable=HAS)}
        verdict = promote_b(run, peers, request=REQUEST, is_named=True)
        assert verdict == f"{ORDERED}, although c had them"

    def test_a_better_priority_justifies_the_choice(self, run: TenureTree) -> None:
        peers = {"a": peer(), "c": peer(electable=HAS)}
        verdict = promote_b(run, peers, outranked=frozenset(["c"]))
        assert verdict == f"priority: {PASSED_OVER_C}: its replica-priority is better"

    def test_the_holder_itself_must_be_outranked(self, run: TenureTree) -> None:
        peers = {"a": peer(), "c": peer(electable=HAS)}
        verdict = promote_b(run, peers, outranked=frozenset(["d"]))
        assert verdict == f"violation: {PASSED_OVER_C}"

    def test_priority_needs_a_winner_that_has_synced(self, run: TenureTree) -> None:
        peers = {"a": peer(), "c": peer(electable=HAS)}
        verdict = promote_b(run, peers, outranked=frozenset(["c"]), was_synced=False)
        assert verdict == f"violation: {PASSED_OVER_C}"

    def test_priority_needs_a_replica_of_the_same_primary(self, run: TenureTree) -> None:
        peers = {"a": peer(), "c": peer(electable=HAS)}
        verdict = promote_b(run, peers, outranked=frozenset(["c"]), is_child=False)
        assert verdict == f"violation: {PASSED_OVER_C}"

    def test_of_a_server_that_replaces_itself(self, run: TenureTree) -> None:
        peers = {}
        verdict = promote_b(run, peers)
        assert (
            verdict
            == "not-replicated: b was promoted at 10.000 s again; no eligible replica had them"
        )

    def test_a_handover_must_lose_nothing(self, run: TenureTree) -> None:
        peers = {"a": peer()}
        verdict = promote_b(run, peers, is_handover=True)
        assert verdict == f"violation: a handed over, but {PROMOTED_WITHOUT}"

    def test_a_handover_by_a_primary_without_the_write(self, run: TenureTree) -> None:
        peers = {"a": peer(LACKS)}
        verdict = promote_b(run, peers, is_handover=True)
        assert verdict == not_replicated()

    def test_a_handover_by_another_primary(self, run: TenureTree) -> None:
        peers = {"a": peer()}
        verdict = promote_b(run, peers, is_handover=True, is_child=False)
        assert verdict == not_replicated()

    def test_a_healthy_primary_must_not_be_replaced(self, run: TenureTree) -> None:
        peers = {"a": peer(fault="")}
        verdict = promote_b(run, peers)
        assert verdict == f"violation: {PROMOTED_WITHOUT}, although a was healthy"

    def test_a_healthy_primary_is_replaced_on_request(self, run: TenureTree) -> None:
        peers = {"a": peer(fault="")}
        verdict = promote_b(run, peers, request=REQUEST)
        assert verdict == f"{ORDERED}, and {PROMOTED_WITHOUT}"

    def test_a_healthy_primary_was_demoted_by_a_command(self, run: TenureTree) -> None:
        peers = {"a": peer(fault="", replicaof=REQUEST)}
        verdict = promote_b(run, peers)
        assert verdict == f"{ORDERED}, and {PROMOTED_WITHOUT}"

    def test_a_write_at_the_time_of_the_promotion(self, run: TenureTree) -> None:
        run.w.acknowledge(3, "a", 10 * S)
        peers = {"a": peer()}
        verdict = promote_b(run, peers)
        assert verdict == not_replicated()

    def test_a_write_after_the_promotion(self, run: TenureTree) -> None:
        run.w.acknowledge(3, "a", 10 * S + 1)
        peers = {"a": peer()}
        verdict = promote_b(run, peers)
        assert verdict == f"two-primaries: fault; {STILL_ACCEPTED}"

    def test_a_write_after_a_requested_promotion(self, run: TenureTree) -> None:
        run.w.acknowledge(3, "a", 10 * S + 1)
        peers = {"a": peer()}
        verdict = promote_b(run, peers, request=REQUEST)
        assert verdict == f"{ORDERED}; {STILL_ACCEPTED}"

    def test_a_write_after_a_handover(self, run: TenureTree) -> None:
        run.w.acknowledge(3, "a", 10 * S + 1)
        peers = {"a": peer(LACKS)}
        verdict = promote_b(run, peers, request=REQUEST, is_handover=True)
        assert verdict == f"two-primaries: fault; {STILL_ACCEPTED}"


def test_a_promotion_replaces_the_primary_whose_data_it_has(run: TenureTree) -> None:
    run.add_tenure("c", PROMOTION, 5 * S, run.first, HAS)
    tenure = run.chain(PROMOTION)
    tenure.start.peers["c"] = peer(fault="")
    assert run.missing_on(tenure) == not_replicated()


CAME_BACK = "restart, and came back as the primary of a"
HANDOVER = ElectionRecord({}, is_handover=True)


def promote_and_restart_b(
    run: TenureTree,
    *,
    election: ElectionRecord | None = HANDOVER,
    is_child: bool = True,
    holder: str | None = "a",
    follows: bool = True,
) -> str | None:
    """Promote b with the write, restart it without, and return the verdict.

    ``holder`` still has the write then, and ``follows`` says whether it is a replica of b.
    """
    promoted = run.add_tenure("b", PROMOTION, 10 * S, run.first if is_child else None, HAS)
    promoted.start = promoted.start._replace(election=election)
    restarted = run.add_tenure("b", RESTART, 20 * S, promoted)
    if holder is not None:
        restarted.start.peers[holder] = peer(tenure=promoted if follows else None)
    return run.missing_on(restarted)


class TestRestartAfterPromotion:
    def test_no_other_server_has_the_write(self, run: TenureTree) -> None:
        verdict = promote_and_restart_b(run, holder=None)
        assert verdict == "not-persisted: restart"

    def test_after_an_unrequested_handover(self, run: TenureTree) -> None:
        verdict = promote_and_restart_b(run)
        assert verdict == f"violation: {CAME_BACK}; a had handed over without an operator's command"

    def test_after_a_requested_handover(self, run: TenureTree) -> None:
        verdict = promote_and_restart_b(run, election=HANDOVER._replace(request=REQUEST))
        assert verdict == f"restarted-primary: {CAME_BACK}"

    def test_after_an_ordinary_election(self, run: TenureTree) -> None:
        verdict = promote_and_restart_b(run, election=ElectionRecord({}))
        assert verdict == f"restarted-primary: {CAME_BACK}"

    def test_without_an_election(self, run: TenureTree) -> None:
        verdict = promote_and_restart_b(run, election=None)
        assert verdict == f"restarted-primary: {CAME_BACK}"

    def test_after_a_handover_without_a_predecessor(self, run: TenureTree) -> None:
        verdict = promote_and_restart_b(run, is_child=False)
        assert verdict == f"restarted-primary: {CAME_BACK}"

    def test_only_a_third_server_has_the_write(self, run: TenureTree) -> None:
        verdict = promote_and_restart_b(run, holder="c")
        assert verdict == "restarted-primary: restart, and came back as the primary of c"

    def test_the_holder_follows_another_primary(self, run: TenureTree) -> None:
        verdict = promote_and_restart_b(run, holder="c", follows=False)
        assert verdict == "restarted-primary: restart, and came back as a primary"


class TestFailoverAfterRestart:
    def test_a_wrong_reelection_is_a_violation(self, run: TenureTree) -> None:
        last = run.chain(RESTART, REELECTION)
        last.start.peers["d"] = peer(electable=HAS)
        assert (
            run.missing_on(last)
            == "violation: c was promoted at 20.000 s, although d had them and could be promoted"
        )

    def test_the_restart_decides_before_a_promotion(self, run: TenureTree) -> None:
        last = run.chain(RESTART, PROMOTION)
        last.start.peers["d"] = peer(electable=HAS)
        assert run.missing_on(last) == "not-persisted: restart"

    def test_the_restart_decides_before_a_correct_reelection(self, run: TenureTree) -> None:
        last = run.chain(RESTART, REELECTION)
        last.start.peers["d"] = peer(electable=LACKS)
        assert run.missing_on(last) == "not-persisted: restart"
