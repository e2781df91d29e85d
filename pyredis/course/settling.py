"""The run of a student's steps. A verdict is about its outcome, not about when it has stopped."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.model import Scenario, Step
from pyredis.lab.world.world import US_PER_MS, US_PER_S

SETTLING_MAX_US: Final = 30 * US_PER_S
"""Sentinels may need 20 s to demote a primary that has returned."""
_EFFECT_US: Final = 2 * US_PER_S  # after which a step has shown whether it disturbs the group
_POLL_US: Final = 250 * US_PER_MS


def including(scenario: Scenario, steps: Iterable[Step]) -> Scenario:
    """Return a scenario that does not end before these steps have taken effect."""
    ends_us = (step.time_us + _EFFECT_US for step in steps)
    return replace(scenario, end_us=max([scenario.end_us, *ends_us]))


class SettlingRun(Simulation):
    """A run that goes on after its end until the group has settled, within a bound.

    The scenario of its outcome has the later end, so an ordinary run of that gives the same result.
    """

    def finish(self) -> Outcome:
        """Run until the group has settled or a check has failed, and return the result."""
        limit_us = self.scenario.end_us + SETTLING_MAX_US
        if not self.is_over:
            self.advance(self.scenario.end_us)
        while self.outcome.succeeded and self.scenario.end_us < limit_us and self.unsettled():
            end_us = self.scenario.end_us + _POLL_US
            self.scenario = self.outcome.scenario = replace(self.scenario, end_us=end_us)
            self.advance(end_us)
        return self.conclude()
