"""An exhaustive search for the fewest faults that make a small scenario fail.

A fault is tried at each *decision point* of a run: at the start of the search, just after each step
and each kind of major decision, and a second after the last of these. The points for a second fault
come from the run that has the first, so they include each phase of the failover that it set off.

Runs with fewer faults come first, and among these the ones whose last fault is earliest. So the
first run that fails is the shortest. The order of messages is not varied; ``--seeds`` does that.
"""

from collections.abc import Callable, Collection, Iterator
from functools import partial
from typing import Final, NamedTuple

from pyredis.lab.checks.outcome import Outcome, Violation
from pyredis.lab.scenario.actions import Action
from pyredis.lab.scenario.actions.network import Cut, Partition
from pyredis.lab.scenario.actions.process import Kill, Pause, PowerOff, Restart
from pyredis.lab.scenario.actions.targets import show_set
from pyredis.lab.scenario.faults import promotion
from pyredis.lab.scenario.model import Scenario
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.tokenizer import show_time
from pyredis.lab.simulator import Runner
from pyredis.lab.story.format import Story
from pyredis.lab.story.recorder import record
from pyredis.lab.world.world import US_PER_S

DEFAULT_FAULTS: Final = ("partition", "kill", "promote")
START_US: Final = 3 * US_PER_S
"""By then the nodes of a group know each other, and a cluster serves clients."""


Actions = tuple[str, ...]
"""The actions of one fault, as a user would write them."""


class Fault(NamedTuple):
    """Actions that are carried out at one time."""

    time_us: int
    actions: Actions


Placement = tuple[Fault, ...]


def lines(placement: Placement) -> list[str]:
    """Return the faults as lines of a scenario."""
    return [f"at {show_time(time_us)} {each}" for time_us, actions in placement for each in actions]


def failure(outcome: Outcome) -> Violation | None:
    """Return the first failed expectation or invariant. A fault may well shut a client out."""
    return next((each for each in outcome.violations if each.kind != "client"), None)


def _on_each_server(action_type: type[Action], scenario: Scenario) -> Iterator[Actions]:
    for name in scenario.servers:
        yield (f"{action_type.spec.verb} {name}",)


def _partitions(scenario: Scenario) -> Iterator[Actions]:
    """Isolate each server; and each data node together with the clients, which still reach it."""
    yield from _on_each_server(Partition, scenario)
    if clients := [each.name for each in scenario.loads]:
        for name in scenario.nodes:
            yield (f"partition {show_set([name, *clients])}",)


def _promotions(scenario: Scenario) -> Iterator[Actions]:
    """Promote each replica by hand, in plain replication only."""
    if scenario.kind == "replication":
        for name in scenario.nodes:
            if name in scenario.replicas:
                yield tuple(map(str, promotion(name, scenario.nodes)))


FAULTS: Final[dict[str, Callable[[Scenario], Iterator[Actions]]]] = {
    "partition": _partitions,
    "kill": partial(_on_each_server, Kill),
    "promote": _promotions,
    "power-off": partial(_on_each_server, PowerOff),
    "restart": partial(_on_each_server, Restart),
    "pause": partial(_on_each_server, Pause),
    "cut": partial(_on_each_server, Cut),
}
"""The kinds of fault, each with a function that yields those of a scenario. None is repaired."""


def decision_points(story: Story, start_us: int, end_us: int) -> list[int]:
    """Return the times from ``start_us`` on at which a fault is tried, in order."""
    points = {start_us}
    seen: set[str] = set()  # the kinds of decision since the last step
    for event in story["events"]:
        if event["time"] < start_us:
            continue
        if event["type"] == "fault":
            points.add(event["time"])  # an added line runs after this one
            seen.clear()
        elif event["major"] and "rule" in event and "clears" not in event:
            if event["rule"] not in seen:
                points.add(event["time"] + 1)
            seen.add(event["rule"])
    return sorted(each for each in {*points, max(points) + US_PER_S} if each < end_us)


class Hunt:
    """The search in one scenario. It goes through rounds, each with one more fault."""

    def __init__(
        self, text: str, seed: int, runner: Runner, kinds: Collection[str], start_us: int
    ) -> None:
        """``text`` is a scenario with an ``end``, and without random faults."""
        self._text = text
        self._seed = seed
        self._runner = runner
        self._start_us = start_us
        self._scenario = parse_scenario(text)
        self.faults = [actions for kind in kinds for actions in FAULTS[kind](self._scenario)]
        self._points: dict[Placement, list[int]] = {}  # of the runs of this round

    def text(self, placement: Placement) -> str:
        """Return the scenario with these faults."""
        return self._text + "".join(f"{each}\n" for each in lines(placement))

    def added_lines(self, placement: Placement) -> range:
        """Return the numbers of the lines that these faults have in ``text``."""
        first = self._text.count("\n") + 1
        return range(first, first + len(lines(placement)))

    def run(self, placement: Placement, *, is_last_round: bool) -> Violation | None:
        """Run the scenario with these faults, and return its failure."""
        scenario = parse_scenario(self.text(placement))
        if is_last_round:
            return failure(self._runner.run(scenario, self._seed))
        outcome, story = record(scenario, self._seed, self._runner)
        start_us = placement[-1].time_us if placement else self._start_us
        self._points[placement] = decision_points(story, start_us, scenario.end_us)
        return failure(outcome)

    def next_round(self) -> list[Placement]:
        """Return all placements that add one fault to a run of this round."""
        found: dict[frozenset[Fault], Placement] = {}  # simultaneous faults have no order
        for placement, points in self._points.items():
            for fault in (Fault(time_us, each) for time_us in points for each in self.faults):
                if all(fault.actions != each.actions for each in placement):
                    found.setdefault(frozenset((*placement, fault)), (*placement, fault))
        self._points = {}
        return sorted(found.values(), key=lambda placement: placement[-1].time_us)
