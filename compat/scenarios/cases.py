"""The scenarios to compare: the lab's own, its lessons and pitfalls, and those in ``more/``."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from pyredis.course.experiments import scenario_text
from pyredis.course.library import installed
from pyredis.lab.scenario.actions.operator import Switch
from pyredis.lab.scenario.model import Scenario
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.render import render
from pyredis.testbed.run import SimulationOnlyError, check_possible
from pyredis.tools.lab.files import SHIPPED

_WITHOUT_EFFECT = (
    "ha-extensions ",
    "ha-data-wait ",
    "startup-guard no",
    "journal no",
    "protect-files no",
)
"""Redis does not start with these lines, and the simulator ignores them in this comparison."""


class Case(NamedTuple):
    """A scenario to compare."""

    name: str
    text: str  # without expectations
    obstacle: str  # why Redis cannot run it, or ""

    @property
    def has_steps(self) -> bool:
        """Whether the steps are compared too: in ``more/``, and in a file that the user names."""
        return self.name.startswith("more/") or self.name.endswith(".txt")


def cases() -> Iterator[Case]:
    """Yield all scenarios. One that repeats an earlier one is left out."""
    seen = set()
    for name, source in _sources():
        case = make_case(name, source)
        if case.text not in seen:
            seen.add(case.text)
            yield case


def make_case(name: str, source: str) -> Case:
    """Prepare the text of a scenario file for both sides. Raises ScenarioError.

    The expectations are dropped: a failed one would end the run, and a late one would stop the
    clock of real processes. The run lasts as long as any of them could have made it last. The title
    and the view are dropped too, so that a change to the picture does not outdate a recording.
    """
    scenario = parse_scenario(source, name)
    deadlines = (
        (scenario.end_us if each.time_us is None else each.time_us) + each.within_us
        for each in scenario.expectations
        if each.within_us is not None
    )
    config = tuple(each for each in scenario.config if not each.text.startswith(_WITHOUT_EFFECT))
    end_us = max([scenario.end_us, *deadlines])
    scenario = replace(scenario, title="", view=(), config=config, expectations=(), end_us=end_us)
    return Case(name, render(scenario), _obstacle(scenario))


def _sources() -> Iterator[tuple[str, str]]:
    for path in sorted(SHIPPED.rglob("*.txt")):
        yield path.relative_to(SHIPPED).with_suffix("").as_posix(), path.read_text("utf-8")
    for kind in ("lesson", "pitfall"):
        for document in installed(kind):
            for name, experiment in document["experiments"].items():
                if not experiment["without"]:  # Redis' rules cannot be disabled
                    yield f"{kind}/{document['name']}/{name}", scenario_text(document, name)
    for path in sorted(Path(__file__).with_name("more").glob("*.txt")):
        yield f"more/{path.stem}", path.read_text("utf-8")


def _obstacle(scenario: Scenario) -> str:
    if scenario.is_raft:
        return "Redis has no Raft groups"
    try:
        check_possible(scenario)
    except SimulationOnlyError as error:
        return str(error).rpartition(": ")[2]
    if any(each.text.startswith("startup-guard ") for each in scenario.config):
        return "Redis has no directive startup-guard"
    has_switch = any(isinstance(step.action, Switch) for step in scenario.steps)
    is_coordinated = has_switch or any("COORDINATED" in each.argv for each in scenario.commands)
    if scenario.sentinels and is_coordinated:
        return "Redis' Sentinel has no coordinated failover"
    return ""
