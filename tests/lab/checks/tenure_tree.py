"""Trees of tenures that are built by hand, for the tests of the causes of a lost write.

The write is number 3 of the client w. The first primary, a, acknowledged it at 5 s.
"""

from typing import Any

from pyredis.lab.checks.causes import LossAnalysis
from pyredis.lab.checks.copies import Copies
from pyredis.lab.checks.failover_model import ElectionRecord
from pyredis.lab.checks.losses import Cause, LossVerdict
from pyredis.lab.checks.tenures import PeerSnapshot, Start, StartKind, Tenure, TenureWrites
from pyredis.lab.checks.write_sets import Writes
from tests.lab.checks.stubs import S, ScriptedModel, StubRun, command

BOOT = StartKind.BOOT
RESTART = StartKind.RESTART
PROMOTION = StartKind.PROMOTION
REELECTION = StartKind.REELECTION
WRITE = "w", 3
HAS = {"w": 0b01000}  # a set of writes with number 3
LACKS = {"w": 0b10111}  # and one without it
REQUEST = command("b", 9 * S, "REQUEST")
ORDERED = "ordered: b received REQUEST at 9.000 s"
SEPARATION = LossVerdict(Cause.INTERRUPTED_MOVE, "separated")
SEPARATED = "interrupted-move: separated"


def peer(held: Writes = HAS, electable: Writes = LACKS, **fields: Any) -> PeerSnapshot:
    """Return the snapshot of a server that has failed."""
    failed = PeerSnapshot(
        held,
        electable,
        is_incomplete=False,
        tenure=None,
        is_primary=False,
        is_promotable=False,
        fault="fault",
        replicaof=None,
    )
    return failed._replace(**fields)


def show(verdict: LossVerdict | None) -> str | None:
    if verdict is None:
        return None
    return f"{verdict.cause.value if verdict.cause else 'violation'}: {verdict.why}"


class TenureTree(StubRun):
    """A run whose tenures a test adds. ``first`` is that of a, which has executed the write."""

    def __init__(self) -> None:
        super().__init__("a b c d")
        self.copies = Copies(ScriptedModel(self), print, print)
        self.w.acknowledge(3, "a", 5 * S)
        self.first = self.add_tenure("a", BOOT, 0, None, HAS)
        self.owners = self.copies.owners[WRITE] = [self.first]

    def add_tenure(
        self,
        node: str,
        start: StartKind,
        at_us: int,
        parent: Tenure | None,
        held: Writes = LACKS,
    ) -> Tenure:
        """Make a server a primary. If it is elected, all other servers have failed."""
        peers = {name: peer({}) for name in self.nodes if name != node}
        election = ElectionRecord({}) if start in (PROMOTION, REELECTION) else None
        begin = Start(start, at_us, peers, election, was_synced=True, previous_exit="restart")
        tenure = Tenure(node, begin, parent, TenureWrites(held))
        if parent is not None:
            parent.children.append(tenure)
        copy = self.copies.of[node]
        copy.tenure = tenure
        copy.memory.held = held
        copy.ready_us = at_us
        copy.is_primary = True
        return tenure

    def chain(self, *starts: StartKind) -> Tenure:
        """Add successors b, c ... of a, at 10 s, 20 s ..., which lack the write."""
        tenure = self.first
        for number, start in enumerate(starts, 1):
            tenure = self.add_tenure("abcd"[number], start, number * 10 * S, tenure)
        return tenure

    @property
    def analysis(self) -> LossAnalysis:
        return LossAnalysis(self.copies, self.model, self.w, 3)

    def missing_on(self, tenure: Tenure) -> str | None:
        return show(self.analysis.missing_on(tenure))


def not_replicated(node: str = "b", time_s: int = 10) -> str:
    return (
        f"not-replicated: fault; {node} was promoted at {time_s}.000 s; "
        "no eligible replica had them"
    )


def deleted(node: str = "a", time_s: int = 10) -> str:
    return f"violation: {node} deleted them at {time_s}.000 s while running as a primary"
