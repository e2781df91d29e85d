"""The rules that give a lost write its cause, on histories that are built by hand.

The write is number 3 of the client w. The first primary, a, acknowledged it at 5 s.
"""

from __future__ import annotations

from typing import Any

from pyredis.lab.checks.causes import LossAnalysis
from pyredis.lab.checks.copies import Copies
from pyredis.lab.checks.failover_model import ElectionRecord
from pyredis.lab.checks.losses import Cause, Verdict
from pyredis.lab.checks.periods import (
    Deletion,
    Overwrite,
    PeerSnapshot,
    PeriodWrites,
    PrimaryPeriod,
    Start,
    StartKind,
)
from tests.lab.checks.stubs import Changes, Run, S, ScriptedModel, command, table

BOOT, RESTART, PROMOTION, REELECTION = StartKind
WRITE = "w", 3
HAS, LACKS = {"w": 0b01000}, {"w": 0b10111}
ORDER = command("b", 9 * S, "ORDER")
ORDERED = "ordered: b received ORDER at 9.000 s"
EXCUSE = Verdict(Cause.INTERRUPTED_MOVE, "excuse")
EXCUSED = "interrupted-move: excuse"
MOVES = {"model.moves_keys": True}
AUTOMATIC = {"model.is_automatic": True}


def peer(held: Any = HAS, electable: Any = LACKS, **fields: Any) -> PeerSnapshot:
    return PeerSnapshot(held, electable, None, False, "fault", None)._replace(**fields)


def show(verdict: Verdict | None) -> str | None:
    return verdict and f"{verdict.cause.value if verdict.cause else 'violation'}: {verdict.why}"


class History(Run):
    """A run whose periods a test adds. ``first`` is that of a, which has executed the write."""

    def __init__(self) -> None:
        super().__init__("a b c d")
        self.copies = Copies(ScriptedModel(self), print, print)
        self.w.acknowledge(3, "a", 5 * S)
        self.first = self.period("a", BOOT, 0, None, HAS)
        self.owners = self.copies.owners[WRITE] = [self.first]

    def period(
        self,
        node: str,
        start: StartKind,
        at_us: int,
        parent: PrimaryPeriod | None,
        held: Any = LACKS,
    ) -> PrimaryPeriod:
        """Make a server a primary. If it is elected, all other servers have failed."""
        peers = {name: peer({}) for name in self.nodes if name != node}
        election = ElectionRecord({}) if start in (PROMOTION, REELECTION) else None
        begin = Start(start, at_us, peers, election, was_synced=True, previous_exit="restart")
        period = PrimaryPeriod(node, begin, parent, PeriodWrites(held))
        if parent is not None:
            parent.children.append(period)
        copy = self.copies.of[node]
        copy.period, copy.memory.held, copy.ready_us, copy.is_primary = period, held, at_us, True
        return period

    def chain(self, *starts: StartKind) -> PrimaryPeriod:
        """Add successors b, c ... of a, at 10 s, 20 s ..., which lack the write."""
        period = self.first
        for number, start in enumerate(starts, 1):
            period = self.period("abcd"[number], start, number * 10 * S, period)
        return period

    @property
    def analysis(self) -> LossAnalysis:
        return LossAnalysis(self.copies, self.model, self.w, 3)

    def missing_on(self, period: PrimaryPeriod) -> str | None:
        return show(self.analysis.missing_on(period))


def not_replicated(node: str = "b", time_s: int = 10) -> str:
    return (
        f"not-replicated: fault; {node} was promoted at {time_s}.000 s; "
        "no eligible replica had them"
    )


def deleted(node: str = "a", time_s: int = 10) -> str:
    return f"violation: {node} deleted them at {time_s}.000 s while running as a primary"


@table(
    ({}, "violation: a acknowledged them, but no primary executed them"),
    ({"a.config.replica_read_only": False}, "ordered: the operator made the replica a writable"),
)
def test_a_write_that_no_primary_executed(changes: Changes, expected: str) -> None:
    history = History()
    history.apply(changes)
    history.owners.clear()
    assert history.missing_on(history.first) == expected
    assert show(history.analysis.missing_everywhere()) == expected
    assert history.analysis.deleted() is None


# Successors of the primary that had the write


@table(
    ({}, None),
    ({"starts": [BOOT]}, None),
    ({"starts": [PROMOTION]}, not_replicated()),
    ({"starts": [REELECTION]}, not_replicated()),
    ({"starts": [BOOT, PROMOTION, PROMOTION]}, not_replicated("c", 20)),
    ({"starts": [PROMOTION, RESTART]}, not_replicated()),
    ({"starts": [RESTART, PROMOTION]}, "not-persisted: restart"),
    ({"deleted_us": 10 * S}, deleted()),
    ({"deleted_us": 10 * S, "excuse": EXCUSE}, EXCUSED),
    ({"deleted_us": 10 * S, "starts": [PROMOTION]}, deleted()),
    ({"deleted_us": 10 * S + 1, "starts": [PROMOTION, PROMOTION]}, not_replicated()),
)
def test_the_first_event_that_drops_the_write_decides(changes: Changes, expected: str) -> None:
    history = History()
    case = history.apply(changes, starts=[], deleted_us=0, excuse=None)
    if case.deleted_us:
        history.first.writes.deletions[WRITE] = Deletion(case.deleted_us, case.excuse)
    assert history.missing_on(history.chain(*case.starts)) == expected


SKIPPED_C = "b was promoted at 10.000 s, although c had them and could be promoted"
WITHOUT = "b was promoted at 10.000 s without them"
STILL = "b was promoted at 10.000 s, and a still accepted writes"
OFFERED = {"c": peer(electable=HAS)}
OUTRANKED = OFFERED | {"outranked": frozenset(["c"])}
HEALTHY = {"a": peer(fault="")}
LATE = {"acknowledged_us": 10 * S + 1}


@table(
    ({}, not_replicated()),
    ({"c": peer()}, not_replicated()),
    ({"request": ORDER}, not_replicated()),
    (OFFERED, f"violation: {SKIPPED_C}"),
    (OFFERED | {"request": ORDER}, f"violation: {SKIPPED_C}"),
    (OFFERED | {"request": ORDER, "is_named": True}, f"{ORDERED}, although c had them"),
    (OUTRANKED, f"priority: {SKIPPED_C}: its replica-priority is better"),
    (OUTRANKED | {"outranked": frozenset(["d"])}, f"violation: {SKIPPED_C}"),
    (OUTRANKED | {"was_synced": False}, f"violation: {SKIPPED_C}"),
    (OUTRANKED | {"is_child": False}, f"violation: {SKIPPED_C}"),
    ({"a": None}, "not-replicated: b was promoted at 10.000 s again; no other replica had them"),
    ({"is_handover": True}, f"violation: a handed over, but {WITHOUT}"),
    ({"is_handover": True, "a": peer(LACKS)}, not_replicated()),
    ({"is_handover": True, "is_child": False}, not_replicated()),
    (HEALTHY, f"violation: {WITHOUT}, although a was healthy"),
    (HEALTHY | {"request": ORDER}, f"{ORDERED}, and {WITHOUT}"),
    ({"a": peer(fault="", replicaof=ORDER)}, f"{ORDERED}, and {WITHOUT}"),
    ({"acknowledged_us": 10 * S}, not_replicated()),
    (LATE, f"two-primaries: fault; {STILL}"),
    (LATE | {"request": ORDER}, f"{ORDERED}; {STILL}"),
    (
        LATE | {"request": ORDER, "is_handover": True, "a": peer(LACKS)},
        f"two-primaries: fault; {STILL}",
    ),
)
def test_promotion_of_b(changes: Changes, expected: str) -> None:
    history = History()
    election = {"request": None, "is_named": False, "is_handover": False, "outranked": set()}
    others = {"a": peer(), "c": None, "was_synced": True, "is_child": True}
    case = history.apply(changes, **election, **others, acknowledged_us=5 * S)
    history.w.acknowledge(3, "a", case.acknowledged_us)
    parent = history.first if case.is_child else history.period("d", BOOT, S, history.first)
    period = history.period("b", PROMOTION, 10 * S, parent)
    period.start = period.start._replace(
        election=ElectionRecord({}, **{name: getattr(case, name) for name in election})
    )
    period.start = period.start._replace(
        peers={name: each for name, each in (("a", case.a), ("c", case.c)) if each}
    )
    period.start = period.start._replace(was_synced=case.was_synced)
    assert history.missing_on(period) == expected


CAME_BACK = "restart, and came back as the primary of a"
HANDOVER = ElectionRecord({}, is_handover=True)


@table(
    ({"holder": None}, "not-persisted: restart"),
    ({}, f"violation: {CAME_BACK}; a had handed over without an operator's command"),
    ({"election": HANDOVER._replace(request=ORDER)}, f"restarted-primary: {CAME_BACK}"),
    ({"election": ElectionRecord({})}, f"restarted-primary: {CAME_BACK}"),
    ({"election": None}, f"restarted-primary: {CAME_BACK}"),
    ({"is_child": False}, f"restarted-primary: {CAME_BACK}"),
    ({"holder": "c"}, "restarted-primary: restart, and came back as the primary of c"),
    ({"holder": "c", "follows": False}, "restarted-primary: restart, and came back as a primary"),
)
def test_restart_of_b_after_its_promotion(changes: Changes, expected: str) -> None:
    history = History()
    case = history.apply(changes, holder="a", election=HANDOVER, is_child=True, follows=True)
    promoted = history.period("b", PROMOTION, 10 * S, history.first if case.is_child else None, HAS)
    promoted.start = promoted.start._replace(election=case.election)
    restarted = history.period("b", RESTART, 20 * S, promoted)
    if case.holder:
        restarted.start.peers[case.holder] = peer(period=promoted if case.follows else None)
    assert history.missing_on(restarted) == expected


@table(
    ({}, "violation: c was promoted at 20.000 s, although d had them and could be promoted"),
    ({"start": PROMOTION}, "not-persisted: restart"),
    ({"electable": LACKS}, "not-persisted: restart"),
)
def test_a_restart_does_not_excuse_a_wrong_reelection(changes: Changes, expected: str) -> None:
    history = History()
    case = history.apply(changes, start=REELECTION, electable=HAS)
    last = history.chain(RESTART, case.start)
    last.start.peers["d"] = peer(electable=case.electable)
    assert history.missing_on(last) == expected


def test_a_promotion_replaces_the_primary_whose_data_it_has() -> None:
    history = History()
    history.period("c", PROMOTION, 5 * S, history.first, HAS)
    period = history.chain(PROMOTION)
    period.start.peers["c"] = peer(fault="")
    assert history.missing_on(period) == not_replicated()


# Primaries that never had the write

SYNC = "a completed a full sync from b at 30.000 s"
UNCHOSEN = f"violation: {SYNC}, which no failover had chosen"


def overwrite(
    history: History, period: PrimaryPeriod, request: Any = None, is_configured: bool = False
) -> None:
    """Make a a replica that has replaced its data with those of ``period``."""
    period.writes.overwrites[WRITE] = Overwrite("a", 30 * S, request, is_configured)
    copy = history.copies.of["a"]
    copy.period, copy.memory.held, copy.is_primary = period, LACKS, False


@table(
    ({"is_overwritten": False}, None),
    ({"shard": "other"}, None),
    ({}, f"violation: {SYNC}, which no operator had requested"),
    ({"is_child": True}, f"violation: {SYNC}, which no operator had requested"),
    ({"is_configured": True}, f"ordered: {SYNC}, as configured by the operator"),
    ({"request": ORDER}, f"{ORDERED}; {SYNC}"),
    (AUTOMATIC | {"is_configured": True}, UNCHOSEN),
    # A failover after the write's primary began decides, unless a command came first.
    ({"elected_us": 30 * S}, not_replicated("c", 30)),
    ({"elected_us": 30 * S, "request": ORDER}, f"{ORDERED}; {SYNC}"),
    ({"elected_us": 30 * S + 1, "request": ORDER}, not_replicated("c", 30)),
    ({"elected_us": 30 * S, "replaced": "a"}, not_replicated("c", 30)),
    (AUTOMATIC | {"elected_us": 30 * S, "replaced": "d"}, UNCHOSEN),
    (AUTOMATIC | {"elected_us": 30 * S, "first.start": Start(BOOT, 30 * S, {})}, UNCHOSEN),
)
def test_a_full_sync_from_b_overwrites_the_write(changes: Changes, expected: str | None) -> None:
    history = History()
    case = history.apply(
        changes,
        is_overwritten=True,
        is_child=False,
        shard="",
        is_configured=False,
        request=None,
        elected_us=0,
        replaced="",
    )
    last = history.period("b", BOOT, 10 * S, history.first if case.is_child else None)
    last.shard = case.shard
    if case.is_overwritten:
        overwrite(history, last, case.request, case.is_configured)
    if case.elected_us:
        last = history.period("c", PROMOTION, case.elected_us, last)
        last.start = last.start._replace(election=ElectionRecord({}, replaced=case.replaced))
    assert history.missing_on(last) == expected


@table(
    ({}, "c"),
    ({"replaced": "c"}, "c"),
    ({"held": LACKS}, "a"),
    ({"held": LACKS, "replaced": "c"}, None),
    ({"c_us": 20 * S}, "a"),
    ({"is_moved": True}, "c"),
)
def test_which_primary_an_unrelated_one_has_replaced(changes: Changes, expected: str) -> None:
    """The write goes from a to c, by a failover or a move. Then b is elected, without it."""
    history = History()
    case = history.apply(changes, c_us=10 * S, held=HAS, replaced="", is_moved=False)
    parent = None if case.is_moved else history.first
    successor = history.period("c", PROMOTION, case.c_us, parent, case.held)
    if case.is_moved:
        history.owners.append(successor)
    winner = history.period("b", PROMOTION, 20 * S, None)
    winner.start = winner.start._replace(election=ElectionRecord({}, replaced=case.replaced))
    winner.start = winner.start._replace(peers={name: peer(fault=name) for name in "acd"})
    overwrite(history, winner)
    found = history.missing_on(winner) or ""
    assert found.startswith(f"not-replicated: {expected};" if expected else "violation")


@table(
    ({}, None),
    ({"held": LACKS}, UNCHOSEN),
    ({"is_same_period": False}, UNCHOSEN),
    ({"is_replaced": True}, UNCHOSEN),
)
def test_a_write_is_not_lost_while_its_primary_keeps_it(changes: Changes, expected: str) -> None:
    history = History()
    case = history.apply(AUTOMATIC | changes, held=HAS, is_same_period=True, is_replaced=False)
    winner = history.period("b", BOOT, 10 * S, None)
    winner.writes.overwrites[WRITE] = Overwrite("a", 30 * S, None, False)
    if case.is_replaced:
        history.period("c", PROMOTION, 20 * S, history.first)
        history.copies.of["c"].memory.held = HAS
    history.copies.of["a"].memory.held = case.held
    if not case.is_same_period:
        history.copies.of["a"].period = winner
    assert history.missing_on(winner) == expected


SECOND = f"two-primaries: a was a second primary; {SYNC}"
FOLLOWED = {"own": PROMOTION}


@table(
    # Its first start made a a primary beside the one that the failover replaced.
    ({}, SECOND),
    ({"chosen": BOOT}, UNCHOSEN),
    ({"writer": PROMOTION, "follower": None}, UNCHOSEN),
    # a was elected, and has restarted.
    (FOLLOWED, UNCHOSEN),
    (FOLLOWED | {"follower": None}, SECOND),
    (FOLLOWED | {"follower": "other"}, SECOND),
    (FOLLOWED | {"deposed_us": 2 * S}, UNCHOSEN),
    (FOLLOWED | {"deposed_us": 2 * S + 1}, SECOND),
    (FOLLOWED | {"deposed_us": 10 * S - 1}, SECOND),
    (FOLLOWED | {"deposed_us": 10 * S}, UNCHOSEN),
    (FOLLOWED | {"deposed_us": 3 * S, "deposer": BOOT}, UNCHOSEN),
    # b was a primary before.
    (FOLLOWED | {"chosen_us": 5 * S}, UNCHOSEN),
    (FOLLOWED | {"chosen_us": 5 * S - 1}, SECOND),
    (FOLLOWED | {"ancestor": "b"}, SECOND),
)
def test_two_primaries_need_a_reason(changes: Changes, expected: str) -> None:
    """a is a primary from 2 s on. The failover that chooses b, at 10 s, is about d."""
    history = History()
    case = history.apply(
        AUTOMATIC | changes,
        own=BOOT,
        writer=RESTART,
        follower="own",
        ancestor="d",
        chosen=PROMOTION,
        chosen_us=10 * S,
        deposed_us=0,
        deposer=PROMOTION,
    )
    own = history.period("a", case.own, 2 * S, history.period(case.ancestor, BOOT, 0, None))
    writer = history.owners[0] = history.period("a", case.writer, 4 * S, own, HAS)
    other = history.period("d", BOOT, 0, None)
    writer.start.peers["c"] = peer(period={"own": own, "other": other, None: None}[case.follower])
    if case.deposed_us:
        other = history.period("c", case.deposer, case.deposed_us, other)
    chosen = history.period("b", case.chosen, case.chosen_us, other)
    for elected in (chosen, other):
        elected.start = elected.start._replace(election=ElectionRecord({}, replaced="d"))
    winner = history.period("b", RESTART, 20 * S, chosen)
    overwrite(history, winner)
    assert history.missing_on(winner) == expected


def test_only_an_election_replaces_a_primary() -> None:
    history = History()
    winner = history.period("b", BOOT, 10 * S, None)
    winner.start = winner.start._replace(election=ElectionRecord({}, is_detached=True))
    overwrite(history, winner)
    assert history.missing_on(winner) == f"violation: {SYNC}, which no operator had requested"


# Keys that move

SERVED_ELSEWHERE = "violation: b has them, but another node serves their slot without them"
LEFT = "violation: b discarded them to follow c of another shard"


@table(
    ({}, None),
    ({"model.not_serving": "b"}, SERVED_ELSEWHERE),
    ({"model.not_serving": "b", "model.separation": EXCUSE}, EXCUSED),
    ({"model.not_serving": "b", "is_primary": False}, None),
    ({"is_deleted": True}, deleted("b", 20)),
    ({"joined": "of b"}, "two-primaries: b was a second primary"),
    ({"joined": "other"}, LEFT),
    ({"joined": "other", "excuse": EXCUSE}, EXCUSED),
)
def test_the_key_has_moved_to_b(changes: Changes, expected: str | None) -> None:
    history = History()
    case = history.apply(MOVES | changes, is_primary=True, is_deleted=False, joined="", excuse=None)
    history.first.writes.deletions[WRITE] = Deletion(10 * S, None)
    target, copy = history.period("b", BOOT, 0, None, HAS), history.copies.of["b"]
    history.owners.append(target)
    target.shard, target.demotion.migration_verdicts["w"], copy.is_primary = (
        "of b",
        case.excuse,
        case.is_primary,
    )
    if case.is_deleted:
        target.writes.deletions[WRITE] = Deletion(20 * S, None)
    if case.joined:
        copy.period = target.demotion.followed = history.period("c", BOOT, 0, None)
        target.demotion.followed.shard = case.joined
    assert history.missing_on(history.first) == expected
    assert history.missing_on(history.period("d", BOOT, 0, None)) == expected


# Writes that no primary explains

KEPT = "violation: a has not exited, but no server has the writes"
UNSAVED = "not-persisted: a went down at 7.000 s (killed), and no file has the writes"


@table(
    ({}, (KEPT, None)),
    ({"a.ended_us": 7 * S, "first.start": Start(BOOT, 7 * S + 1, {})}, (KEPT, None)),
    ({"a.ended_us": 7 * S, "first.start": Start(BOOT, 7 * S, {})}, (UNSAVED, None)),
    ({"is_overwritten": True}, (f"{ORDERED}; {SYNC}", None)),
    ({"deleted_us": 10 * S}, (deleted(), deleted())),
    ({"heirs": [(BOOT, 10, LACKS)]}, (KEPT, None)),
    ({"heirs": [(PROMOTION, 10, LACKS)]}, (not_replicated(), None)),
    ({"heirs": [(PROMOTION, 10, HAS)]}, (KEPT.replace("a has", "b has"), None)),
    ({"heirs": [(PROMOTION, 10, LACKS)], "deleted_us": 10 * S}, (deleted(), deleted())),
    ({"heirs": [(PROMOTION, 10, LACKS)], "deleted_us": 10 * S + 1}, (not_replicated(), None)),
    # The last promotion counts, even if a restart follows.
    ({"heirs": [(PROMOTION, 10, LACKS), (RESTART, 20, HAS)]}, (not_replicated(), None)),
    ({"heirs": [(PROMOTION, 10, HAS), (PROMOTION, 20, LACKS)]}, (not_replicated("c", 20), None)),
)
def test_a_write_that_no_server_has(changes: Changes, expected: tuple[str, str | None]) -> None:
    history = History()
    case = history.apply(changes, deleted_us=0, heirs=[], is_overwritten=False)
    if case.deleted_us:
        history.first.writes.deletions[WRITE] = Deletion(case.deleted_us, None)
    for name, (start, time_s, held) in zip("bc", case.heirs, strict=False):
        history.period(name, start, time_s * S, history.first, held)
    for copy in history.copies.of.values():
        copy.period = None
    if case.is_overwritten:
        overwrite(history, history.period("b", BOOT, 10 * S, None), ORDER)
    analysis = history.analysis
    assert (show(analysis.missing_everywhere()), show(analysis.deleted())) == expected
