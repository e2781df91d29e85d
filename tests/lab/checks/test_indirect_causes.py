"""The cause of a loss by a full sync, after a move, or on all servers. See ``tenure_tree.py``."""

import pytest

from pyredis.lab.checks.failover_model import ElectionRecord, OperatorCommand
from pyredis.lab.checks.tenures import Deletion, Overwrite, Start, StartKind, Tenure
from tests.lab.checks.stubs import S
from tests.lab.checks.tenure_tree import (
    BOOT,
    HAS,
    LACKS,
    ORDERED,
    PROMOTION,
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


# Primaries that never had the write

SYNC = "a completed a full sync from b at 30.000 s"
UNCHOSEN = f"violation: {SYNC}, which no failover had chosen"


def overwrite(
    run: TenureTree,
    tenure: Tenure,
    request: OperatorCommand | None = None,
    *,
    is_configured: bool = False,
) -> None:
    """Turn a into a replica that has replaced its data with those of ``tenure``."""
    tenure.writes.overwrites[WRITE] = Overwrite("a", 30 * S, request, is_configured)
    copy = run.copies.of["a"]
    copy.tenure = tenure
    copy.memory.held = LACKS
    copy.is_primary = False


def elect(
    run: TenureTree, node: str, at_us: int, parent: Tenure | None, replaced: str = ""
) -> Tenure:
    """Promote a server without the write, in a failover of the primary ``replaced``."""
    tenure = run.add_tenure(node, PROMOTION, at_us, parent)
    tenure.start = tenure.start._replace(election=ElectionRecord({}, replaced=replaced))
    return tenure


class TestFullSyncFromAnotherPrimary:
    def test_without_a_sync_nothing_is_lost(self, run: TenureTree) -> None:
        source = run.add_tenure("b", BOOT, 10 * S, parent=None)
        assert run.missing_on(source) is None

    def test_from_another_shard(self, run: TenureTree) -> None:
        source = run.add_tenure("b", BOOT, 10 * S, parent=None)
        source.shard = "other"
        overwrite(run, source)
        assert run.missing_on(source) is None

    def test_that_nobody_requested(self, run: TenureTree) -> None:
        source = run.add_tenure("b", BOOT, 10 * S, parent=None)
        overwrite(run, source)
        assert run.missing_on(source) == f"violation: {SYNC}, which no operator had requested"

    def test_from_a_former_replica(self, run: TenureTree) -> None:
        source = run.add_tenure("b", BOOT, 10 * S, parent=run.first)
        overwrite(run, source)
        assert run.missing_on(source) == f"violation: {SYNC}, which no operator had requested"

    def test_as_configured(self, run: TenureTree) -> None:
        source = run.add_tenure("b", BOOT, 10 * S, parent=None)
        overwrite(run, source, is_configured=True)
        assert run.missing_on(source) == f"ordered: {SYNC}, as configured by the operator"

    def test_as_requested(self, run: TenureTree) -> None:
        source = run.add_tenure("b", BOOT, 10 * S, parent=None)
        overwrite(run, source, request=REQUEST)
        assert run.missing_on(source) == f"{ORDERED}; {SYNC}"

    def test_automatic_failover_overrides_the_configuration(self, run: TenureTree) -> None:
        run.model.is_automatic = True
        source = run.add_tenure("b", BOOT, 10 * S, parent=None)
        overwrite(run, source, is_configured=True)
        assert run.missing_on(source) == UNCHOSEN

    # A failover after the write's primary began decides, unless a command came first.

    def test_a_failover_decides(self, run: TenureTree) -> None:
        source = run.add_tenure("b", BOOT, 10 * S, parent=None)
        overwrite(run, source)
        elected = elect(run, "c", 30 * S, source)
        assert run.missing_on(elected) == not_replicated("c", 30)

    def test_a_requested_sync_at_the_time_of_the_failover_decides(self, run: TenureTree) -> None:
        source = run.add_tenure("b", BOOT, 10 * S, parent=None)
        overwrite(run, source, request=REQUEST)
        elected = elect(run, "c", 30 * S, source)
        assert run.missing_on(elected) == f"{ORDERED}; {SYNC}"

    def test_a_failover_after_a_requested_sync_decides(self, run: TenureTree) -> None:
        source = run.add_tenure("b", BOOT, 10 * S, parent=None)
        overwrite(run, source, request=REQUEST)
        elected = elect(run, "c", 30 * S + 1, source)
        assert run.missing_on(elected) == not_replicated("c", 30)

    def test_a_failover_of_the_owner_decides(self, run: TenureTree) -> None:
        source = run.add_tenure("b", BOOT, 10 * S, parent=None)
        overwrite(run, source)
        elected = elect(run, "c", 30 * S, source, replaced="a")
        assert run.missing_on(elected) == not_replicated("c", 30)

    def test_a_failover_of_another_primary_does_not(self, run: TenureTree) -> None:
        run.model.is_automatic = True
        source = run.add_tenure("b", BOOT, 10 * S, parent=None)
        overwrite(run, source)
        elected = elect(run, "c", 30 * S, source, replaced="d")
        assert run.missing_on(elected) == UNCHOSEN

    def test_a_failover_before_the_owner_began_does_not(self, run: TenureTree) -> None:
        run.model.is_automatic = True
        run.first.start = Start(BOOT, 30 * S, {})
        source = run.add_tenure("b", BOOT, 10 * S, parent=None)
        overwrite(run, source)
        elected = elect(run, "c", 30 * S, source)
        assert run.missing_on(elected) == UNCHOSEN


def elect_unrelated_b(run: TenureTree, replaced: str = "") -> str:
    """Elect b at 20 s, let it overwrite the write, and return the verdict."""
    winner = elect(run, "b", 20 * S, parent=None, replaced=replaced)
    winner.start.peers.update({name: peer(fault=f"{name} failed") for name in "acd"})
    overwrite(run, winner)
    return run.missing_on(winner) or ""


class TestWhichPrimaryWasReplaced:
    """The verdict quotes the fault of the primary that b has replaced."""

    def test_the_successor_with_the_write(self, run: TenureTree) -> None:
        run.add_tenure("c", PROMOTION, 10 * S, run.first, HAS)
        assert elect_unrelated_b(run).startswith("not-replicated: c failed;")

    def test_the_successor_that_the_failover_names(self, run: TenureTree) -> None:
        run.add_tenure("c", PROMOTION, 10 * S, run.first, HAS)
        assert elect_unrelated_b(run, replaced="c").startswith("not-replicated: c failed;")

    def test_not_a_successor_without_the_write(self, run: TenureTree) -> None:
        run.add_tenure("c", PROMOTION, 10 * S, run.first, LACKS)
        assert elect_unrelated_b(run).startswith("not-replicated: a failed;")

    def test_none_if_the_named_one_lacks_the_write(self, run: TenureTree) -> None:
        run.add_tenure("c", PROMOTION, 10 * S, run.first, LACKS)
        assert elect_unrelated_b(run, replaced="c").startswith("violation")

    def test_not_a_simultaneous_successor(self, run: TenureTree) -> None:
        run.add_tenure("c", PROMOTION, 20 * S, run.first, HAS)
        assert elect_unrelated_b(run).startswith("not-replicated: a failed;")

    def test_the_target_of_a_move(self, run: TenureTree) -> None:
        run.owners.append(run.add_tenure("c", PROMOTION, 10 * S, None, HAS))
        assert elect_unrelated_b(run).startswith("not-replicated: c failed;")


class TestOverwriteWhileThePrimaryKeepsTheWrite:
    @pytest.fixture(autouse=True)
    def set_up(self, run: TenureTree) -> None:
        run.model.is_automatic = True
        source = run.add_tenure("b", BOOT, 10 * S, parent=None)
        source.writes.overwrites[WRITE] = Overwrite("a", 30 * S, None, is_configured=False)

    def test_is_no_loss(self, run: TenureTree) -> None:
        assert run.missing_on(run.copies.of["b"].tenure) is None

    def test_unless_the_primary_lacks_it_too(self, run: TenureTree) -> None:
        run.copies.of["a"].memory.held = LACKS
        assert run.missing_on(run.copies.of["b"].tenure) == UNCHOSEN

    def test_unless_the_primary_follows_the_source(self, run: TenureTree) -> None:
        run.copies.of["a"].tenure = run.copies.of["b"].tenure
        assert run.missing_on(run.copies.of["b"].tenure) == UNCHOSEN

    def test_unless_the_primary_was_replaced(self, run: TenureTree) -> None:
        run.add_tenure("c", PROMOTION, 20 * S, run.first)
        run.copies.of["c"].memory.held = HAS
        assert run.missing_on(run.copies.of["b"].tenure) == UNCHOSEN


SECOND_PRIMARY = f"two-primaries: a was a second primary; {SYNC}"


def two_primaries(
    run: TenureTree,
    *,
    ancestor: str = "d",  # the primary from which a has its data
    origin: StartKind = BOOT,  # how a becomes a primary, at 2 s
    owner: StartKind = RESTART,  # how its tenure with the write begins, at 4 s
    c_follows: str | None = "a",  # at 4 s
    deposed_us: int | None = None,  # when c succeeds d
    deposer: StartKind = PROMOTION,  # and how
    chosen_us: int = 10 * S,  # when b succeeds d or c
    chosen: StartKind = PROMOTION,  # and how
) -> str | None:
    """Let a and d be primaries, and b succeed d and overwrite a's write. Return the verdict."""
    run.model.is_automatic = True
    of_a = run.add_tenure("a", origin, 2 * S, run.add_tenure(ancestor, BOOT, 0, None))
    run.owners[0] = run.add_tenure("a", owner, 4 * S, of_a, HAS)
    rival = run.add_tenure("d", BOOT, 0, None)
    run.owners[0].start.peers["c"] = peer(tenure={"a": of_a, "d": rival}.get(c_follows))
    if deposed_us is not None:
        rival = run.add_tenure("c", deposer, deposed_us, rival)
    of_b = run.add_tenure("b", chosen, chosen_us, rival)
    for tenure in (of_b, rival):
        tenure.start = tenure.start._replace(election=ElectionRecord({}, replaced="d"))
    winner = run.add_tenure("b", RESTART, 20 * S, of_b)
    overwrite(run, winner)
    return run.missing_on(winner)


class TestTwoPrimariesNeedAReason:
    # Its first start made a a primary alongside the one that the failover replaced.

    def test_the_owner_booted_as_a_second_primary(self, run: TenureTree) -> None:
        assert two_primaries(run) == SECOND_PRIMARY

    def test_the_winner_was_not_elected(self, run: TenureTree) -> None:
        assert two_primaries(run, chosen=BOOT) == UNCHOSEN

    def test_the_owner_was_elected(self, run: TenureTree) -> None:
        assert two_primaries(run, owner=PROMOTION, c_follows=None) == UNCHOSEN

    # a was elected, and has restarted.

    def test_the_owner_was_followed(self, run: TenureTree) -> None:
        assert two_primaries(run, origin=PROMOTION) == UNCHOSEN

    def test_nobody_followed_the_owner(self, run: TenureTree) -> None:
        assert two_primaries(run, origin=PROMOTION, c_follows=None) == SECOND_PRIMARY

    def test_the_replica_followed_the_other_primary(self, run: TenureTree) -> None:
        assert two_primaries(run, origin=PROMOTION, c_follows="d") == SECOND_PRIMARY

    def test_another_election_at_the_time_of_its_own(self, run: TenureTree) -> None:
        assert two_primaries(run, origin=PROMOTION, deposed_us=2 * S) == UNCHOSEN

    def test_deposed_right_after_its_election(self, run: TenureTree) -> None:
        assert two_primaries(run, origin=PROMOTION, deposed_us=2 * S + 1) == SECOND_PRIMARY

    def test_deposed_right_before_the_winner_was_chosen(self, run: TenureTree) -> None:
        assert two_primaries(run, origin=PROMOTION, deposed_us=10 * S - 1) == SECOND_PRIMARY

    def test_another_election_at_the_time_of_the_winners(self, run: TenureTree) -> None:
        assert two_primaries(run, origin=PROMOTION, deposed_us=10 * S) == UNCHOSEN

    def test_a_boot_deposes_nobody(self, run: TenureTree) -> None:
        assert two_primaries(run, origin=PROMOTION, deposed_us=3 * S, deposer=BOOT) == UNCHOSEN

    def test_deposed_before_the_write(self, run: TenureTree) -> None:
        assert two_primaries(run, owner=PROMOTION, deposed_us=5 * S - 1) == SECOND_PRIMARY

    def test_deposed_with_the_write(self, run: TenureTree) -> None:
        assert two_primaries(run, owner=PROMOTION, deposed_us=5 * S) == UNCHOSEN

    # b was a primary before.

    def test_the_winner_began_with_the_write(self, run: TenureTree) -> None:
        assert two_primaries(run, origin=PROMOTION, chosen_us=5 * S) == UNCHOSEN

    def test_the_winner_began_before_the_write(self, run: TenureTree) -> None:
        assert two_primaries(run, origin=PROMOTION, chosen_us=5 * S - 1) == SECOND_PRIMARY

    def test_the_owner_descends_from_the_winner(self, run: TenureTree) -> None:
        assert two_primaries(run, origin=PROMOTION, ancestor="b") == SECOND_PRIMARY


def test_only_an_election_replaces_a_primary(run: TenureTree) -> None:
    winner = run.add_tenure("b", BOOT, 10 * S, None)
    winner.start = winner.start._replace(election=ElectionRecord({}, is_detached=True))
    overwrite(run, winner)
    assert run.missing_on(winner) == f"violation: {SYNC}, which no operator had requested"


# Following a write from its owners

SERVED_ELSEWHERE = "violation: b has them, but another node serves their slot without them"
LEFT_SHARD = "violation: b discarded them to follow c of another shard"


def move_key_to_b(run: TenureTree) -> Tenure:
    run.model.moves_keys = True
    run.first.writes.deletions[WRITE] = Deletion(10 * S, None)
    target = run.add_tenure("b", BOOT, 0, None, HAS)
    target.shard = "of b"
    run.owners.append(target)
    return target


def follow_c(run: TenureTree, demoted: Tenure, shard: str) -> None:
    followed = run.add_tenure("c", BOOT, 0, None)
    followed.shard = shard
    run.copies.of[demoted.node].tenure = demoted.demotion.followed = followed


def verdict_after_move(run: TenureTree) -> str | None:
    """Return the verdict, which must be the same on the source and on an unrelated primary."""
    verdict = run.missing_on(run.first)
    assert run.missing_on(run.add_tenure("d", BOOT, 0, None)) == verdict
    return verdict


class TestMovedKey:
    def test_the_target_serves_it(self, run: TenureTree) -> None:
        move_key_to_b(run)
        assert verdict_after_move(run) is None

    def test_the_target_does_not_serve_it(self, run: TenureTree) -> None:
        move_key_to_b(run)
        run.model.not_serving = "b"
        assert verdict_after_move(run) == SERVED_ELSEWHERE

    def test_the_move_was_interrupted(self, run: TenureTree) -> None:
        move_key_to_b(run)
        run.model.not_serving = "b"
        run.model.separation = SEPARATION
        assert verdict_after_move(run) == SEPARATED

    def test_the_target_keeps_it_as_a_replica(self, run: TenureTree) -> None:
        move_key_to_b(run)
        run.model.not_serving = "b"
        run.copies.of["b"].is_primary = False
        assert verdict_after_move(run) is None

    def test_the_target_deletes_it(self, run: TenureTree) -> None:
        target = move_key_to_b(run)
        target.writes.deletions[WRITE] = Deletion(20 * S, None)
        assert verdict_after_move(run) == deleted("b", 20)

    def test_the_target_follows_a_primary_of_its_shard(self, run: TenureTree) -> None:
        target = move_key_to_b(run)
        follow_c(run, target, shard="of b")
        assert verdict_after_move(run) == "two-primaries: b was a second primary"

    def test_the_target_leaves_its_shard(self, run: TenureTree) -> None:
        target = move_key_to_b(run)
        follow_c(run, target, shard="other")
        assert verdict_after_move(run) == LEFT_SHARD

    def test_the_target_leaves_after_an_interrupted_move(self, run: TenureTree) -> None:
        target = move_key_to_b(run)
        target.demotion.migration_verdicts["w"] = SEPARATION
        follow_c(run, target, shard="other")
        assert verdict_after_move(run) == SEPARATED


VANISHED = "violation: a has not exited, but no server has the writes"
UNSAVED = "not-persisted: a went down at 7.000 s (killed), and no file has the writes"


def detach_all_servers(run: TenureTree) -> None:
    for copy in run.copies.of.values():
        copy.tenure = None


class TestWriteThatNoServerHas:
    def test_its_primary_never_exited(self, run: TenureTree) -> None:
        detach_all_servers(run)
        assert show(run.analysis.missing_everywhere()) == VANISHED
        assert show(run.analysis.deleted()) is None

    def test_its_primary_exited_only_before_the_tenure(self, run: TenureTree) -> None:
        run.a.ended_us = 7 * S
        run.first.start = Start(BOOT, 7 * S + 1, {})
        detach_all_servers(run)
        assert show(run.analysis.missing_everywhere()) == VANISHED
        assert show(run.analysis.deleted()) is None

    def test_its_primary_exited(self, run: TenureTree) -> None:
        run.a.ended_us = 7 * S
        run.first.start = Start(BOOT, 7 * S, {})
        detach_all_servers(run)
        assert show(run.analysis.missing_everywhere()) == UNSAVED
        assert show(run.analysis.deleted()) is None

    def test_it_was_overwritten(self, run: TenureTree) -> None:
        detach_all_servers(run)
        overwrite(run, run.add_tenure("b", BOOT, 10 * S, None), REQUEST)
        assert show(run.analysis.missing_everywhere()) == f"{ORDERED}; {SYNC}"
        assert show(run.analysis.deleted()) is None

    @pytest.mark.parametrize(
        ("command", "expected"),
        [
            (REQUEST, f"{ORDERED}; {SYNC}"),
            (None, f"violation: {SYNC}, which no operator had requested"),
        ],
    )
    def test_it_was_overwritten_by_data_that_are_gone_too(
        self, run: TenureTree, command: OperatorCommand | None, expected: str
    ) -> None:
        source = run.add_tenure("b", BOOT, 10 * S, None)
        overwrite(run, source, command)
        run.first.demotion.followed = source
        detach_all_servers(run)
        assert show(run.analysis.missing_everywhere()) == expected

    def test_it_was_deleted(self, run: TenureTree) -> None:
        run.first.writes.deletions[WRITE] = Deletion(10 * S, None)
        detach_all_servers(run)
        assert show(run.analysis.missing_everywhere()) == deleted()
        assert show(run.analysis.deleted()) == deleted()

    def test_a_boot_is_no_succession(self, run: TenureTree) -> None:
        run.add_tenure("b", BOOT, 10 * S, run.first, LACKS)
        detach_all_servers(run)
        assert show(run.analysis.missing_everywhere()) == VANISHED
        assert show(run.analysis.deleted()) is None

    def test_the_successor_never_had_it(self, run: TenureTree) -> None:
        run.add_tenure("b", PROMOTION, 10 * S, run.first, LACKS)
        detach_all_servers(run)
        assert show(run.analysis.missing_everywhere()) == not_replicated()
        assert show(run.analysis.deleted()) is None

    def test_the_successor_had_it(self, run: TenureTree) -> None:
        run.add_tenure("b", PROMOTION, 10 * S, run.first, HAS)
        detach_all_servers(run)
        assert show(run.analysis.missing_everywhere()) == VANISHED.replace("a has", "b has")
        assert show(run.analysis.deleted()) is None

    def test_it_was_deleted_at_the_time_of_a_promotion(self, run: TenureTree) -> None:
        run.first.writes.deletions[WRITE] = Deletion(10 * S, None)
        run.add_tenure("b", PROMOTION, 10 * S, run.first, LACKS)
        detach_all_servers(run)
        assert show(run.analysis.missing_everywhere()) == deleted()
        assert show(run.analysis.deleted()) == deleted()

    def test_it_was_deleted_after_a_promotion(self, run: TenureTree) -> None:
        run.first.writes.deletions[WRITE] = Deletion(10 * S + 1, None)
        run.add_tenure("b", PROMOTION, 10 * S, run.first, LACKS)
        detach_all_servers(run)
        assert show(run.analysis.missing_everywhere()) == not_replicated()
        assert show(run.analysis.deleted()) is None

    # The last promotion counts, even if a restart follows.

    def test_a_promotion_and_a_restart(self, run: TenureTree) -> None:
        run.add_tenure("b", PROMOTION, 10 * S, run.first, LACKS)
        run.add_tenure("c", RESTART, 20 * S, run.first, HAS)
        detach_all_servers(run)
        assert show(run.analysis.missing_everywhere()) == not_replicated()
        assert show(run.analysis.deleted()) is None

    def test_two_promotions(self, run: TenureTree) -> None:
        run.add_tenure("b", PROMOTION, 10 * S, run.first, HAS)
        run.add_tenure("c", PROMOTION, 20 * S, run.first, LACKS)
        detach_all_servers(run)
        assert show(run.analysis.missing_everywhere()) == not_replicated("c", 20)
        assert show(run.analysis.deleted()) is None
