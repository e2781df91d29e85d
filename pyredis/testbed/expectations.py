"""The expectations of a scenario on real processes: when each is evaluated, and when it fails.

    at one time, or within a period    passes as soon as it holds, and is late at its deadline
    throughout a period                fails as soon as it does not hold
    without a time                     is evaluated after the last step, and may be late too

A scenario's times assume that servers need no CPU time, so an expectation that is late gets a grace
period (``--patience``), and the result says how late it was. The scenario's clock is stopped during
that period. A stop shortens the outage in which it falls, so with ``Setup.keeps_time`` the clock
runs on until the scenario's next step or deadline, and stops only then.
"""

from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.lab.scenario.conditions import CheckCount, Condition, Count, Settled
from pyredis.lab.scenario.expect import check_condition
from pyredis.lab.scenario.render import show_expectation
from pyredis.lab.world.world import US_PER_S

if TYPE_CHECKING:
    from pyredis.lab.checks.outcome import Outcome
    from pyredis.lab.scenario.model import Expectation
    from pyredis.testbed.run import RealRun, Setup

_SIMULATOR_COUNTERS: Final = ("unexplained-writes", "unavailable-writes", "split-writes")
"""Counters that only the simulator has."""


class ClockStop(NamedTuple):
    """A stop of the scenario's clock for an expectation that was late."""

    time_us: int  # on that clock
    length_us: int  # in real time


class Expectations:
    """The expectations of one run that are not decided yet."""

    def __init__(self, run: RealRun, setup: Setup, outcome: Outcome) -> None:
        """Take the scenario's expectations. Those that need the simulator become remarks."""
        self.stops: list[ClockStop] = []
        self._run = run
        self._setup = setup
        self._outcome = outcome
        self._undecided: list[Expectation] = []
        for each in run.scenario.expectations:
            if _needs_simulator(each.condition):
                self._remark("cannot be checked on real processes", each)
            else:
                self._undecided.append(each)

    def times_us(self) -> set[int]:
        """Return the times at which an undecided expectation begins or ends."""
        times = set()
        for each in self._undecided:
            if each.time_us is not None:
                times |= {each.time_us, _deadline_us(each)}
        return times

    def check(self, now_us: int, next_us: int | None = None) -> None:
        """Evaluate the expectations that have begun, up to the run's first violation.

        ``next_us`` is the time of the scenario's next step or deadline, if that is known.
        """
        for each in list(self._undecided):
            has_begun = each.time_us is not None and each.time_us <= now_us
            if has_begun and self._outcome.succeeded and self._evaluate(each, now_us, next_us):
                self._undecided.remove(each)

    def check_at_end(self) -> None:
        """Decide the remaining expectations in turn, up to the run's first violation."""
        while self._undecided and self._outcome.succeeded:
            each = self._undecided.pop(0)
            self._wait_for(each, (each.within_us or 0) / US_PER_S)
            self._decide(each, next_us=None)

    def remark_on_undecided(self) -> None:
        """Name in the result the expectations that the run has not reached."""
        for each in self._undecided:
            self._remark("not checked because the run stopped", each)

    def _evaluate(self, expectation: Expectation, now_us: int, next_us: int | None) -> bool:
        """Evaluate an expectation that has begun, and return whether that has decided it."""
        is_due = now_us >= _deadline_us(expectation)
        if expectation.until_us is not None:
            if reason := self._why_unmet(expectation):
                self._run.fail(expectation, reason)
                return True
            return is_due
        if is_due:
            self._decide(expectation, next_us)
            return True
        return not self._why_unmet(expectation)

    def _decide(self, expectation: Expectation, next_us: int | None) -> None:
        """Decide an expectation whose deadline has come, after a grace period if it needs one."""
        run = self._run
        due_s = run.loop.time()
        reason = self._why_unmet(expectation)
        if not reason:
            return
        grace_s = self._setup.patience_s
        holds = False
        if self._setup.keeps_time and next_us is not None:
            running_s = min(grace_s, (next_us - run.world.now_us) / US_PER_S)
            if running_s > 0:
                run.world.next_step_us = next_us
                holds = self._wait_for(expectation, running_s)
                grace_s -= running_s
        if not holds:
            self._decide_with_clock_stopped(expectation, reason, grace_s)
        if self._outcome.succeeded:
            self._remark(f"late by {run.loop.time() - due_s:.2f} s", expectation)

    def _decide_with_clock_stopped(
        self, expectation: Expectation, reason: str, grace_s: float
    ) -> None:
        """Fail an expectation with ``reason``, unless it comes to hold within ``grace_s``."""
        run = self._run
        with run.world.stopped():
            stopped_s = run.loop.time()
            holds = grace_s > 0 and self._wait_for(expectation, grace_s)
            if not holds:
                run.fail(expectation, reason)
            length_us = round((run.loop.time() - stopped_s) * US_PER_S)
            self.stops.append(ClockStop(run.world.now_us, length_us))

    def _wait_for(self, expectation: Expectation, seconds: float) -> bool:
        """Wait until an expectation holds or the run has failed. Return False on a timeout."""
        return not self._run.wait_for(partial(self._why_unmet, expectation), seconds)

    def _why_unmet(self, expectation: Expectation) -> str:
        return check_condition(expectation.condition, self._run)

    def _remark(self, text: str, expectation: Expectation) -> None:
        self._outcome.remarks.append(f"{text}: {show_expectation(expectation)}")


def _needs_simulator(condition: Condition) -> bool:
    if isinstance(condition, Count):
        return condition.counter in _SIMULATOR_COUNTERS
    return isinstance(condition, CheckCount | Settled)


def _deadline_us(expectation: Expectation) -> int:
    """Return the last time at which an expectation with a time is evaluated."""
    assert expectation.time_us is not None
    if expectation.until_us:
        return expectation.until_us
    return expectation.time_us + (expectation.within_us or 0)
