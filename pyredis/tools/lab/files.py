"""Reading and writing the files that a command line of ``pyredis lab`` names."""

import argparse
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

from pyredis import lab
from pyredis.base.printing import echo
from pyredis.base.system.replacing import replace_file
from pyredis.base.system.text import read_text
from pyredis.commands.table import command_table
from pyredis.course.document import Document
from pyredis.course.experiments import scenario_text
from pyredis.course.library import Kind, find
from pyredis.lab.run.validation import check_config
from pyredis.lab.scenario.actions.operator import Command
from pyredis.lab.scenario.model import Scenario, ScenarioError
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.tokenizer import show_time
from pyredis.lab.scenario.vocabulary import Deployment
from pyredis.lab.simulator import KINDS, Runner
from pyredis.lab.story.format import Story, StoryError, loads
from pyredis.tools.lab.arguments import LabError

SHIPPED = Path(lab.__file__).parent / "scenarios"


def read_scenario(name: str, settings: Sequence[str] = ()) -> tuple[str, Scenario]:
    """Return the text and the parsed form of a scenario, given a path or a built-in name.

    Each of ``settings`` (NAME=VALUE) is appended to the text as a ``set`` statement.
    """
    text = _scenario_text(name)
    scenario = parse_scenario(text, name)
    for warning in _warnings(scenario):
        echo(warning, file=sys.stderr)
    for setting in settings:
        text = text.removesuffix("\n") + f"\n{set_statement(setting)}\n"
        last_line = text.count("\n")
        try:
            scenario = parse_scenario(text, name)
            check_config(scenario, scenario.servers, KINDS[scenario.kind])
        except ScenarioError as error:
            message = f"{setting}: {error.problem}" if error.line == last_line else str(error)
            raise LabError(message) from error
    return text, scenario


def find_experiment(kind: Kind, name: str) -> tuple[Document, str] | None:
    """Return the document and the scenario's name in ``KIND/DOCUMENT/NAME``; None for other names.

    Raises CourseError if there is no such document.
    """
    prefix, _, rest = name.partition("/")
    if prefix != kind or "/" not in rest or Path(name).exists():
        return None
    document, _, experiment = rest.rpartition("/")
    return find(kind, document), experiment


def set_statement(setting: str) -> str:
    """Return the line of a scenario for the NAME=VALUE of ``--set``."""
    return f"set {setting.replace('=', ' ', 1)}"


def _scenario_text(name: str) -> str:
    """Read a file, a built-in scenario, or one of the course, such as ``lesson/1/healthy``."""
    if found := find_experiment("lesson", name):
        # A lesson's scenarios are there to be changed, so the author's claims must not fail a run.
        return scenario_text(*found, with_expectations=False)
    if found := find_experiment("pitfall", name):
        return scenario_text(*found)
    path = Path(name)
    if not path.exists() and (SHIPPED / f"{name}.txt").exists():
        path = SHIPPED / f"{name}.txt"
    try:
        return read_text(path)
    except OSError as error:
        unknown = isinstance(error, FileNotFoundError) and "/" not in name
        hint = " ('list' shows the built-in scenarios)" if unknown else ""
        raise LabError(f"cannot read {name or repr('')}: {error.strerror}{hint}") from error


def _warnings(scenario: Scenario) -> Iterator[str]:
    """Yield warnings about probable mistakes: unknown commands, and steps after the end."""
    known = set(command_table().catalog.positions)
    if scenario.sentinels:
        known.add("SENTINEL")
    last_us = scenario.end_us
    for expectation in scenario.expectations:  # One that is undecided prolongs the run.
        due_us = expectation.until_us or expectation.time_us or 0
        last_us = max(last_us, due_us + (expectation.within_us or 0))
    printed = set()
    for step in scenario.steps:
        if isinstance(step.action, Command) and step.action.argv[0].upper() not in known:
            warning = f"unknown command {step.action.argv[0]}"
        elif step.time_us > last_us:
            warning = f"this step is after the end of the run ({show_time(last_us)})"
        else:
            continue
        if step.line not in printed:
            printed.add(step.line)
            yield f"{scenario.source}, line {step.line}: {warning}"


def make_runner(kind: Deployment, without: str | None) -> Runner:
    """Return a runner for a kind of deployment, with the safety rules in ``without`` disabled."""
    runner = Runner(KINDS[kind], tuple(without.split(",")) if without else (), keeps_going=True)
    known = [each.name for each in runner.kind.safeguards]
    for each in runner.disabled:
        if not known:
            raise LabError("--without requires Sentinels or a cluster")
        if each not in known:
            raise LabError(f"--without {each}: unknown safeguard; choose from {', '.join(known)}")
    return runner


def runner_for(scenario: Scenario, without: str | None) -> Runner:
    """Return the runner of a scenario. The option ``without`` replaces the scenario's own line."""
    return make_runner(scenario.kind, ",".join(scenario.without) if without is None else without)


def prepare(options: argparse.Namespace, *settings: str) -> tuple[Scenario, Runner]:
    """Return the scenario that the command line names, with extra settings, and its runner."""
    _, scenario = read_scenario(options.file, [*options.set, *settings])
    runner = runner_for(scenario, options.without)
    check_config(scenario, scenario.servers, runner.kind)
    return scenario, runner


def load_story(path: Path) -> Story:
    """Read the file in which a run's events were saved (a story). Raises LabError."""
    try:
        return loads(read_text(path))
    except OSError as error:
        raise LabError(f"cannot read {path}: {error.strerror}") from error
    except StoryError as error:
        raise LabError(f"{path}: {error}") from error


def write_file(path: Path, data: bytes) -> None:
    """Write an output file. Raises LabError."""
    try:
        replace_file(path, [data], is_synced=False)
    except OSError as error:
        raise LabError(f"cannot write {path}: {error.strerror}") from error
