"""The result of a run, and its text.

A successful run reports as much as a failed one: which acknowledged writes are lost and why, and
how often each check was made. A check that was never made proves nothing.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from pyredis.lab.checks.losses import LostWrites
from pyredis.lab.history.operations import ClientHistory
from pyredis.lab.scenario.comparison import Unmet
from pyredis.lab.scenario.model import Scenario
from pyredis.lab.scenario.vocabulary import Check
from pyredis.lab.world.world import US_PER_S


@dataclass(frozen=True, slots=True)
class Violation:
    """A failed check or expectation. Minimizing a failing scenario preserves its ``kind``."""

    kind: str
    text: str
    time_us: int
    line: int = 0  # of the scenario, for a failed expectation
    unmet: Unmet | None = None  # why an expectation of a simulation has failed

    def __str__(self) -> str:
        at = f" (line {self.line})" if self.line else ""
        return f"{self.time_us / US_PER_S:.6f} {self.kind}{at}: {self.text}"

    def follows_from(self, other: Violation) -> bool:
        """Return whether this is probably only a consequence of another violation.

        Once an invariant is broken, the checks fail again and again. But each expectation is a
        question of its own, and the first defect shows a place in the code.
        """
        if self.line or other.line or self.time_us <= other.time_us:
            return False
        return self.kind != "defect" or other.kind == "defect"


@dataclass(slots=True)
class Outcome:
    """The result of a run."""

    seed: int
    scenario: Scenario  # with its random faults expanded into steps
    violations: list[Violation] = field(default_factory=list)
    trace_hash: str = ""
    until_us: int = 0  # later than the scenario's end if an expectation was still open then
    counters: dict[str, int] = field(default_factory=dict)
    checks_made: dict[Check, int] = field(default_factory=dict)  # how often each was made
    exemptions_used: dict[str, int] = field(default_factory=dict)  # by a cluster's recoveries
    lost: list[LostWrites] = field(default_factory=list)
    remarks: list[str] = field(default_factory=list)  # other facts that a user should know
    states_hit: list[str] = field(default_factory=list)  # by ``when``, as "import takeover"
    refusals: list[str] = field(default_factory=list)  # the remarks about refused commands
    splits: list[str] = field(default_factory=list)  # those about writes on only some primaries
    damaged_aofs: list[str] = field(default_factory=list)  # the nodes that are down for that reason
    client_history: ClientHistory = field(default_factory=ClientHistory, compare=False)

    @property
    def succeeded(self) -> bool:
        """Whether the run had no violation."""
        return not self.violations

    def refused(self, time_us: int, node: str, argv: Iterable[str], why: str) -> None:
        """Add a remark that a server has refused one of the scenario's commands."""
        remark = f"refused at {time_us / US_PER_S:g}s {node}: {' '.join(argv)}: {why}"
        self.remarks.append(remark)
        self.refusals.append(remark)

    def lines(self, name: str) -> Iterator[str]:
        """Yield the verdict as lines of text; ``name`` is shown if the scenario has no title."""
        scenario = self.scenario
        length_s = max(scenario.end_us, self.until_us) / US_PER_S
        yield f"{scenario.title or name}: seed {self.seed}, {length_s:g} s"
        for violation in self.violations:
            is_verdict = violation.time_us == self.violations[0].time_us
            yield f"  {'FAILED' if is_verdict else 'and later'} at {violation}"
        for remark in self.remarks:
            yield f"  {remark}"
        if self.succeeded and scenario.expectations:
            yield "  passed; the expectations hold, and no check has found a violation"
        elif self.succeeded:
            yield "  no expectations; no check has found a violation (outages and losses may occur)"

    def details(self) -> Iterator[str]:
        """Yield lines with the counters, the trace hash and the checks made."""
        yield f"  {_listed(self.counters)}"
        yield f"  trace {self.trace_hash}"
        if self.checks_made:
            yield f"  checks made: {_listed(self.checks_made)}"


def _listed(numbers: dict[str, int] | dict[Check, int]) -> str:
    return ", ".join(f"{name} {value}" for name, value in numbers.items())
