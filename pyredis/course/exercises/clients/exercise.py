"""The keys of a client exercise's file, the task that a student reads, and the runs of a level."""

import itertools
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from pyredis.course.exercises.clients.applications import APPLICATIONS
from pyredis.course.exercises.clients.targeted_faults import FaultKind, TargetedFault
from pyredis.course.exercises.model import (
    Exercise,
    ExerciseError,
    Planned,
    checked_scenario,
    level_seed,
)
from pyredis.lab.scenario.model import Scenario, Step
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.world.world import US_PER_MS, US_PER_S, World

_SHIFT_MAX_US: Final = 100 * US_PER_MS

_INTERFACE: Final = """\
The clients x, y and z each run a copy of your file, and call one function at a time. They share no
variables. A function must not raise an exception: it tries until it has a result. It may use the
standard library, `print`, and the module `lab`:

- `lab.name` is the client's name, and `lab.servers` is a list of addresses, each `"host:port"`.
- `await lab.send(server, "GET", key, timeout=0.2)` returns a str, an int, None or a list.
  It raises `lab.ReplyError` for an error reply, and `TimeoutError` or `ConnectionError` (both are
  an `OSError`) if there is no reply. After these two, the next command opens a new connection.
- `await lab.pipeline(server, [["ROLE"], ["GET", key]], timeout=0.2)` sends several commands in one
  round trip. It returns the list of replies, in which an error reply is a `lab.ReplyError`.
- `await lab.sleep(seconds)` and `lab.now()` replace `time` and `asyncio`, since time is simulated.
  The clocks of all hosts run at the same rate, but each client's clock has a different origin.

Pub/Sub and the commands of operators are refused. Lua scripts work, except on a site that runs the
servers inside the browser. Every exercise can be solved without them."""
_SEARCH: Final = """\
The grader searches for your mistakes: it injects the faults of a level at each of your commands in
turn, once with a short duration and once with a long one. If it extends a fault by 2 s, a call may
take 2 s longer too."""


@dataclass(frozen=True, kw_only=True)
class Level:
    """The faults and budgets of some runs, all of which a client must pass."""

    name: str
    faults: tuple[str, ...] = ()  # each has the steps of one fault and its repair
    variants: tuple[str, ...] = ()  # further faults, of which each run has one
    pauses: int = 0  # the chance in percent that a client's process pauses after a reply
    targeted_faults: tuple[str, ...] = ()  # kinds of fault that extra runs inject at each command
    grace: tuple[float, ...] = ()  # the start and end of a period in which registers may lose data
    latecomer: float = 0  # when the last client starts, in seconds; 0 keeps the setup's time
    outage: float  # the most seconds that a call may take
    round_trips: float = 0  # the most that the average call may need; 0 is no limit
    runs: int = 3
    points: float = 1
    hint: str

    def with_variant(self, number: int) -> Level:
        """Return the level with one variant among its faults. ``number`` selects it cyclically."""
        if not self.variants:
            return self
        variant = self.variants[number % len(self.variants)]
        return replace(self, faults=(*self.faults, variant), variants=())


class Trial(NamedTuple):
    """Everything that determines one run, except the student's code."""

    exercise: Client
    level: Level
    seed: int
    scenario: Scenario  # each ``load`` gives only a client's name, rate and period
    faults: tuple[tuple[Step, ...], ...] = ()  # the scenario's steps, by fault
    targeted_fault: TargetedFault | None = None  # a fault that is injected inside the clients

    def with_faults(self, faults: Sequence[tuple[Step, ...]]) -> Trial:
        """Return the trial with these faults in place of its own."""
        steps = tuple(sorted(itertools.chain(*faults), key=lambda step: step.time_us))
        return self._replace(scenario=replace(self.scenario, steps=steps), faults=tuple(faults))

    def moved(self, start_us: int, longer_us: int) -> Trial:
        """Return the trial with its first fault at ``start_us``, and each fault this much longer.

        The clients' loads and the time limit of a call are extended by ``longer_us`` too.
        """
        shift_us = start_us - self.faults[0][0].time_us
        end_shift_us = shift_us + longer_us
        faults = [_moved_fault(steps, shift_us, longer_us) for steps in self.faults]
        loads = tuple(
            load._replace(end_us=load.end_us + end_shift_us) for load in self.scenario.loads
        )
        scenario = replace(self.scenario, loads=loads, end_us=self.scenario.end_us + end_shift_us)
        level = replace(self.level, outage=self.level.outage + longer_us / US_PER_S)
        if level.grace:
            start_s, end_s = level.grace
            grace = (start_s + shift_us / US_PER_S, end_s + end_shift_us / US_PER_S)
            level = replace(level, grace=grace)
        return self._replace(scenario=scenario, level=level).with_faults(faults)


def _moved_fault(steps: Sequence[Step], shift_us: int, longer_us: int) -> tuple[Step, ...]:
    """Delay a fault's steps by ``shift_us``, and its later steps also by ``longer_us``."""
    moved = []
    for step in steps:
        delay_us = shift_us + longer_us if step.time_us > steps[0].time_us else shift_us
        moved.append(replace(step, time_us=step.time_us + delay_us))
    return tuple(moved)


@dataclass(frozen=True, kw_only=True)
class Client(Exercise):
    """Write a client, which runs against servers under faults."""

    kind = "client"
    suffix = ".py"

    application: str  # a key of ``APPLICATIONS``
    setup: str  # a scenario without steps
    servers: tuple[str, ...]  # the nodes in ``lab.servers``
    level: tuple[Level, ...]
    only_level: int = 0  # the number of the level to grade; 0 for all

    def graded_levels(self) -> dict[int, Level]:
        """Return the levels that a grade covers, by their numbers."""
        numbered = enumerate(self.level, 1)
        return {number: level for number, level in numbered if self.only_level in (0, number)}

    def plan(self, secret: str) -> list[Planned]:
        """Return a check for each level, with the seed of its first run."""
        return [
            Planned(f"level {number}: {level.name}", self.first_seed(level, secret), level.points)
            for number, level in self.graded_levels().items()
        ]

    def first_seed(self, level: Level, secret: str) -> int:
        """Return the seed of a level's first run. The other runs have the following ones."""
        return level_seed(secret, self.name, level.name)

    def trial(self, level: Level, seed: int) -> Trial:
        """Return an untargeted run of a level. The seed delays each fault by up to 100 ms."""
        level = level.with_variant(seed)
        rng = World(seed).stream("faults")
        faults = []
        for text in level.faults:
            shift_us = rng.randrange(_SHIFT_MAX_US // US_PER_MS) * US_PER_MS
            steps = parse_scenario(f"{self.setup}\n{text}").steps
            faults.append(tuple(Step(each.time_us + shift_us, each.action) for each in steps))
        title = f"{self.title}: {level.name}"
        scenario = replace(parse_scenario(self.setup, self.name), title=title)
        if level.latecomer:
            *others, last = scenario.loads
            late = last._replace(start_us=round(level.latecomer * US_PER_S))
            scenario = replace(scenario, loads=(*others, late))
        return Trial(self, level, seed, scenario).with_faults(faults)

    def template(self) -> str:
        """Return the functions without bodies."""
        functions = (
            f'async def {signature}:\n    """{text}"""\n    raise NotImplementedError\n'
            for signature, text in APPLICATIONS[self.application].functions.items()
        )
        return "\n\n".join((f'"""The exercise {self.name}."""\n\nimport lab\n', *functions))

    def validate(self) -> None:
        """Check the application and the scenarios. Raises ExerciseError or ScenarioError."""
        if self.application not in APPLICATIONS:
            raise ExerciseError(f"application must be one of {', '.join(APPLICATIONS)}")
        scenario = checked_scenario(self.setup, "setup")
        if not self.servers or not set(self.servers) <= set(scenario.servers):
            raise ExerciseError("servers must name nodes of the setup")
        if not scenario.loads or any(each.end_us >= scenario.end_us for each in scenario.loads):
            raise ExerciseError("the setup needs clients whose loads end before the run does")
        are_valid = all(level.runs >= 1 and len(level.grace) in (0, 2) for level in self.level)
        if not self.level or not are_valid:
            raise ExerciseError("at least one [[level]] is needed, with runs, and grace [FROM, TO]")
        for level in self.level:
            faults = (*level.faults, *level.variants)
            if level.runs < len(level.variants):
                raise ExerciseError(f"the level {level.name!r} needs a run for each variant")
            lacks_faults = FaultKind.FAULTS in level.targeted_faults and not faults
            if lacks_faults or not set(level.targeted_faults).issubset(FaultKind):
                raise ExerciseError(
                    f"targeted_faults must be some of {', '.join(FaultKind)} (with faults)"
                )
            parse_scenario("\n".join((self.setup, *faults)), f"the level {level.name!r}")

    def _details(self) -> Iterator[str]:
        yield _INTERFACE
        rows = ["| level | faults | longest call | round trips per call |", "|---|---|---|---|"]
        for number, level in enumerate(self.level, 1):
            trips = f"{level.round_trips:g}" if level.round_trips else "any"
            rows.append(f"| {number} | {level.name} | {level.outage:g} s | {trips} |")
        yield "\n".join(rows)
        if any(each.targeted_faults for each in self.level):
            yield _SEARCH
        yield (
            "The *score* consists of the same two figures, measured in the runs whose faults "
            "target no command. Lower is better."
        )
