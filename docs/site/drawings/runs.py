"""Simulated runs of the scenarios that a chapter prints, and queries about them."""

import re
from functools import cache
from pathlib import Path
from typing import Any

from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.story.format import Event, State
from pyredis.lab.story.recorder import record
from pyredis.lab.world.trace import Record, Trace

CHAPTERS = Path(__file__).parents[2] / "chapters"


def scenario_in(chapter: str, file_name: str) -> str:
    """Return the block that a chapter asks its reader to save under a name."""
    text = (CHAPTERS / f"{chapter}.md").read_text("utf-8")
    [scenario] = re.findall(rf'(?ms)^```text title="{file_name}"\n(.*?)^```', text)
    return scenario


class Run:
    """One simulation, with the seed that ``pyredis lab run`` uses."""

    simulation: Simulation

    def __init__(self, scenario: str) -> None:
        self.records: list[Record] = []
        self.story = record(
            parse_scenario(scenario),
            seed=1,
            trace=Trace(self.records.append),
            on_start=lambda simulation: setattr(self, "simulation", simulation),
        ).story

    def events(self, after_us: int = 0, **wanted: Any) -> list[Event]:
        """Return the events from a time on that have these keys, fields or numbers."""

        def has_all(event: Event) -> bool:
            known = {**event.get("fields", {}), **event.get("numbers", {}), **event}
            return all(known.get(key) == value for key, value in wanted.items())

        later = (event for event in self.story["events"] if event["time"] >= after_us)
        return [*filter(has_all, later)]

    def first(self, after_us: int = 0, **wanted: Any) -> Event:
        """Return the earliest of ``events``. Raises IndexError if the run has taken another way."""
        return self.events(after_us, **wanted)[0]

    def state(self, node: str, time_us: float) -> State:
        """Return what is known about a node at a time."""
        state: State = {}
        for change in self.story["states"]:
            if change["node"] == node and change["time"] <= time_us:
                state |= change["set"]
        return state

    def changes(self, node: str, key: str) -> list[tuple[int, Any]]:
        """Return each value that a key of a node's state takes, with its time."""
        own = (change for change in self.story["states"] if change["node"] == node)
        return [(change["time"], change["set"][key]) for change in own if key in change["set"]]

    def replies(self) -> list[tuple[int, str, str, str]]:
        """Return the time, server, command and reply for each command among the steps."""
        return [(time_us, *rest) for time_us, kind, *rest in self.records if kind == "ask"]


run_of = cache(Run)
