"""When a simulation evaluates the conditions of ``expect``, ``eventually`` and ``always``.

An expectation with a time is scheduled like a step. The others are decided after the end of the
scenario, in the order of their lines. Either kind may make the run longer than the scenario.
"""

from collections.abc import Callable, Iterable
from typing import Final

from pyredis.lab.checks.outcome import Violation
from pyredis.lab.scenario.comparison import Unmet
from pyredis.lab.scenario.expect import RunQueries, evaluate
from pyredis.lab.scenario.model import Expectation
from pyredis.lab.scenario.render import show_expectation
from pyredis.lab.world.world import US_PER_MS, World

_POLL_US: Final = 100 * US_PER_MS  # the interval at which an open expectation is evaluated


class ExpectationChecker:
    """Decides the expectations of one run."""

    def __init__(
        self,
        run: RunQueries,
        world: World,
        is_stopped: Callable[[], bool],
        report: Callable[[Violation], None],
    ) -> None:
        """Failures go to ``report``. ``is_stopped`` tells whether a violation has ended the run."""
        self._run = run
        self._world = world
        self._is_stopped = is_stopped
        self._report = report
        self.undecided: list[Expectation] = []

    def schedule(self, expectations: Iterable[Expectation]) -> None:
        """Schedule the expectations that have a time, and keep the others for ``conclude``."""
        self.undecided = list(expectations)
        for each in self.undecided:
            if each.time_us is None:
                continue
            if each.until_us is not None:
                self._world.at(each.time_us, self._always, each, each.until_us)
            elif each.within_us is not None:
                self._world.at(each.time_us, self._eventually, each, each.time_us + each.within_us)
            else:
                self._world.at(each.time_us, self._expect, each)

    def conclude(self) -> None:
        """Run on after the scenario's end, until all expectations are decided or the run stops."""
        while not self._is_stopped() and any(each.time_us is not None for each in self.undecided):
            self._world.run(self._world.now_us + _POLL_US)
        for each in list(self.undecided):
            if self._is_stopped():
                return
            if each.within_us is None:
                self._expect(each)
            else:
                self._run_until_met(each, self._world.now_us + each.within_us)

    def _expect(self, expectation: Expectation) -> None:
        self._decide(expectation, evaluate(expectation.condition, self._run))

    def _eventually(self, expectation: Expectation, deadline_us: int) -> None:
        unmet = evaluate(expectation.condition, self._run)
        if unmet is not None and self._world.now_us < deadline_us:
            self._world.after(_POLL_US, self._eventually, expectation, deadline_us)
        else:
            self._decide(expectation, unmet)

    def _always(self, expectation: Expectation, until_us: int) -> None:
        unmet = evaluate(expectation.condition, self._run)
        if unmet is None and self._world.now_us + _POLL_US <= until_us:
            self._world.after(_POLL_US, self._always, expectation, until_us)
        else:
            self._decide(expectation, unmet)

    def _run_until_met(self, expectation: Expectation, deadline_us: int) -> None:
        """Extend the run for a final ``eventually``. It stays undecided if the run stops."""
        while unmet := evaluate(expectation.condition, self._run):
            if self._is_stopped():
                return
            if self._world.now_us >= deadline_us:
                break
            self._world.run(min(deadline_us, self._world.now_us + _POLL_US))
        self._decide(expectation, unmet)

    def _decide(self, expectation: Expectation, unmet: Unmet | None) -> None:
        self.undecided.remove(expectation)
        if unmet is not None:
            text = f"{show_expectation(expectation)}: {unmet.reason}"
            now_us = self._world.now_us
            self._report(Violation("expectation", text, now_us, expectation.line, unmet))
