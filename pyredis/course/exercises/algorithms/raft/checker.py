"""The checker of one run: it applies the rules to each step, and keeps the record of the run."""

from collections.abc import Callable
from typing import Any, Final, NamedTuple, NoReturn

from pyredis.course.exercises.algorithms.raft import elections, replication
from pyredis.course.exercises.algorithms.raft.rule import (
    HOLDS,
    PROGRESS,
    UNTESTED,
    Critical,
    Rule,
    Topic,
)
from pyredis.course.exercises.algorithms.raft.step import Evidence, Step

CHECKS: Final = (replication.restart, *elections.CHECKS, *replication.CHECKS)

_STEPS_MAX: Final = 25_000  # about ten times as many as a long run has
_REQUESTS_MAX: Final = 100_000


class RunStopped(BaseException):
    """The run cannot go on. A simulated server would report an ``Exception`` as a server bug."""


class Intervention(NamedTuple):
    """Something that the grader does to the group, such as a fault or its repair."""

    text: str
    members: tuple[str, ...] = ()


class Printed(NamedTuple):
    """A line that the student's code has printed."""

    member: str
    line: str


class Drawn(NamedTuple):
    """A change of the page's picture that no step causes. ``state`` is in the story format."""

    member: str  # "" for the network
    state: dict[str, Any]


class Moment(NamedTuple):
    """An item of a run's record."""

    time_us: int
    event: Step | Intervention | Printed | Drawn


class Problem(NamedTuple):
    """A broken rule."""

    rule: Rule
    reason: str
    time_us: int
    step: Step | None  # the call that broke the rule, if a single call did


class RunChecker:
    """The verdicts on one run.

    A run goes on after a call has broken a rule, so that the other rules can still earn credit.
    Each call is checked against the state just before it, so one mistake seldom breaks other rules.
    """

    def __init__(self, topic: Topic) -> None:
        """Check the rules up to ``topic``."""
        self.topic = topic
        self.clock: Callable[[], int] = lambda: 0  # in microseconds; the run sets it
        self.held: set[str] = set()  # the names of the rules that have held at least once
        self.broken: set[str] = set()
        self.problem: Problem | None = None  # the first one
        self.critical: Problem | None = None  # the first one that is unsafe, or prevents progress
        self.record: list[Moment] = []  # the events up to the first broken rule
        self.steps = 0
        self._requests = 0
        self._checks = [check for check in CHECKS if check.rule.topic <= topic]

    def note(self, event: Step | Intervention | Printed | Drawn) -> None:
        """Add an event to the record."""
        if self.problem is None:
            self.record.append(Moment(self.clock(), event))

    def check_step(self, step: Step, evidence: Evidence) -> None:
        """Apply the rules to a call. Raises RunStopped if the run has too many calls."""
        self.note(step)
        for rule, function in self._checks:
            verdict = function(step, evidence)
            if verdict is HOLDS:
                self.held.add(rule.name)
            elif isinstance(verdict, Critical):
                self.fail_critically(rule, f"{step.me} {verdict.reason}", step)
            elif verdict is not UNTESTED:
                self.fail(rule, f"{step.me} {verdict}", step)
        self.steps += 1
        self._requests += len(step.sends)
        if self.steps > _STEPS_MAX or self._requests > _REQUESTS_MAX:
            flood = f"{self._requests:,} requests in {self.steps:,} calls"
            self.stop(PROGRESS, f"the members have sent {flood}, as if each reply caused another")

    def fail(self, rule: Rule, reason: str, step: Step | None = None) -> None:
        """Record that a rule is broken."""
        self.broken.add(rule.name)
        if self.problem is None:
            self.problem = Problem(rule, reason, self.clock(), step)

    def fail_critically(self, rule: Rule, reason: str, step: Step | None = None) -> None:
        """Record that a rule is broken in a way that is unsafe, or that prevents progress."""
        if self.critical is None:
            self.critical = Problem(rule, reason, self.clock(), step)
        self.fail(rule, reason, step)

    def stop(self, rule: Rule, reason: str, step: Step | None = None) -> NoReturn:
        """Record a critical problem after which the run cannot go on, and raise RunStopped."""
        self.fail_critically(rule, reason, step)
        raise RunStopped


class CriticalRunChecker(RunChecker):
    """A checker that stops the run at the first critical problem."""

    def fail_critically(self, rule: Rule, reason: str, step: Step | None = None) -> NoReturn:
        """Record the problem, and raise RunStopped."""
        super().fail_critically(rule, reason, step)
        raise RunStopped


class StrictRunChecker(RunChecker):
    """A checker that stops the run at the first broken rule."""

    def fail(self, rule: Rule, reason: str, step: Step | None = None) -> NoReturn:
        """Record that a rule is broken, and raise RunStopped."""
        super().fail(rule, reason, step)
        raise RunStopped
