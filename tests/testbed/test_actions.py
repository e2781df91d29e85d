"""On real processes, each verb of the scenario language has its effect, or is refused."""

import re
from dataclasses import replace

import pytest

from pyredis.lab.scenario.actions import Action
from pyredis.lab.scenario.actions.base import ServerAction
from pyredis.lab.world.trace import Trace
from pyredis.testbed.run import Setup, SimulationOnlyError, run_real
from pyredis.testbed.story import record_real
from tests.lab.action_effects import (
    REPLICAS,
    Effect,
    declared_states,
    effect_of,
    for_each_action,
    observed_states,
)

pytestmark = pytest.mark.linux("real processes use several loopback addresses")

SETUP = Setup(patience_s=30)


def is_supported(action_type: type[Action]) -> bool:
    return action_type.spec.runs_on.real_runs


def stops_replies(action_type: type[Action]) -> bool:
    return issubclass(action_type, ServerAction) and action_type.spec.stops_replies


@for_each_action(lambda each: not is_supported(each))
def test_an_action_is_refused_with_its_reason(action_type: type[Action]) -> None:
    spec = action_type.spec
    scenario = replace(effect_of(action_type), before=()).scenario()
    message = f"'{spec.verb}' is not supported on real processes: {spec.runs_on.why_not_real}"
    with pytest.raises(SimulationOnlyError, match=re.escape(message)):
        run_real(scenario, 1, SETUP)


@pytest.mark.slow
@for_each_action(is_supported)
def test_an_action_has_its_effect(action_type: type[Action]) -> None:
    outcome, story = record_real(effect_of(action_type).scenario(), 1, SETUP, Trace())
    assert not outcome.violations
    if states := declared_states(action_type):
        for name in REPLICAS:
            assert observed_states(story, name) == states


@pytest.mark.slow
@for_each_action(lambda each: is_supported(each) and stops_replies(each))
def test_the_syncs_of_a_silenced_primary_still_count(action_type: type[Action]) -> None:
    on_primary = effect_of(action_type).action.replace("{b,c}", "a")
    effect = Effect(on_primary, "full-syncs == 2", before=["kill {b,c}"])
    assert not run_real(effect.scenario(), 1, SETUP).violations
