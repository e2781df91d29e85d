"""Each verb of the scenario language is complete: its text, its hosts and its simulated effect."""

import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyredis.lab.scenario.actions import ACTION_TYPES, BY_VERB, Action
from pyredis.lab.scenario.actions.base import BaseAction
from pyredis.lab.scenario.actions.operator import ActorAction, Command, PauseActor, ResumeActor
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.render import render
from pyredis.lab.simulator import Runner
from pyredis.lab.story.recorder import record
from tests.lab.action_effects import (
    REPLICAS,
    declared_states,
    effect_of,
    for_each_action,
    observed_states,
)
from tests.support import ROOT


def subclasses(base: type) -> Iterator[type]:
    for each in base.__subclasses__():
        yield each
        yield from subclasses(each)


def test_each_class_with_a_spec_is_in_the_union() -> None:
    missing = {each for each in subclasses(BaseAction) if "spec" in vars(each)} - set(ACTION_TYPES)
    assert not missing, "add the class to the union at the end of its module"


def test_no_verb_hides_another() -> None:
    assert set(ACTION_TYPES) - set(BY_VERB.values()) == {Command, PauseActor, ResumeActor}


def test_the_readme_has_each_verb() -> None:
    readme = (ROOT / "pyredis/lab/README.md").read_text("utf-8")
    first_column = " ".join(re.findall(r"(?m)^\| (.*?) \|", readme))
    missing = BY_VERB.keys() - re.findall(r"`([\w-]+)", first_column)
    assert not missing, "add a row to a table of actions in pyredis/lab/README.md"


@for_each_action()
def test_the_text_of_an_action_is_parsed_back(action_type: type[Action]) -> None:
    scenario = effect_of(action_type).scenario()
    actions = [step.action for step in scenario.steps]
    assert action_type in map(type, actions)
    assert [step.action for step in parse_scenario(render(scenario)).steps] == actions
    assert action_type.description().endswith("."), "help texts need a sentence as the docstring"


@for_each_action()
def test_the_hosts_of_an_action_are_the_names_in_its_text(action_type: type[Action]) -> None:
    scenario = effect_of(action_type).scenario()
    action = next(step.action for step in scenario.steps if type(step.action) is action_type)
    name = re.compile(rf"\b({'|'.join(scenario.servers)})\b")
    assert list(action.hosts()) == name.findall(str(action))

    renamed = action.with_hosts({each: f"{each}2" for each in scenario.servers})
    assert str(renamed) == name.sub(r"\g<1>2", str(action))
    without_hosts = action.with_hosts(dict.fromkeys(scenario.servers))
    assert without_hosts == (None if action.hosts() else action)


@for_each_action(lambda each: bool(declared_states(each)))
def test_a_process_enters_the_declared_states(action_type: type[Action]) -> None:
    outcome, story = record(effect_of(action_type).scenario(), 1, Runner())
    assert not outcome.violations
    for name in REPLICAS:
        assert observed_states(story, name) == declared_states(action_type)


@pytest.mark.sample(2)
@for_each_action(lambda each: not declared_states(each))
def test_an_action_has_its_effect(action_type: type[Action]) -> None:
    effect = effect_of(action_type)
    assert not Runner().run(effect.scenario(), 1).violations
    if not issubclass(action_type, ActorAction):
        control = Runner().run(effect.scenario(with_action=False), 1)
        failed = [each.kind for each in control.violations]
        assert failed == ["expectation"], "the condition must fail without the action"


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_a_verb_without_executors_fails_mypy(tmp_path: Path) -> None:
    """Give each family a new verb. The errors must be in the executors, and nowhere else."""
    pytest.importorskip("mypy")
    command = [sys.executable, "-m", "mypy", "--cache-dir", str(tmp_path / "cache")]
    executors = ["pyredis/lab/run/actions.py", "pyredis/testbed/actions.py"]
    expected = set()
    for family, base, files in [
        ("Process", "ServerAction", executors),
        ("Disk", "ServerAction", executors),
        ("Host", "ServerAction", executors),
        ("Network", "BaseAction", executors),
        ("Operator", "BaseAction", executors),
        ("Cluster", "Operation", ["pyredis/lab/cluster/operator.py"]),  # Both executors call it.
    ]:
        module = Path(f"pyredis/lab/scenario/actions/{family.lower()}.py")
        verb = f"New{family}Verb"
        union = f"\n{family}Action = "
        source = (ROOT / module).read_text("utf-8")
        changed = tmp_path / module.name
        changed.write_text(source.replace(union, f"\nclass {verb}({base}): ...{union}{verb} | "))
        command += ["--shadow-file", str(ROOT / module), str(changed)]
        expected |= {(file, verb) for file in files}

    output = subprocess.run(command, cwd=ROOT, capture_output=True, text=True).stdout
    errors = re.findall(r"(?m)^(\S+):\d+: error: (.*)", output)
    reported = {
        (Path(file).as_posix(), verb)
        for file, message in errors
        for verb in re.findall(r"New\w+Verb", message)
    }
    assert reported == expected, output
