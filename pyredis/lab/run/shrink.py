"""Minimization of a failing scenario: fewer faults, nodes and clients, but the same failure.

The method is delta debugging (Zeller and Hildebrandt, 2002): remove a part, run again with the same
seed, and keep the smaller scenario if it still fails in the same way. Two failures are the same if
they break the same invariant, or the same expectation, for the same reason; names and numbers may
differ. But ``GET k == v`` fails with the same words whether a crash has lost the key or nobody has
set it. So with ``keeps_cause``, a failed expectation that needs the faults must go on needing them.
If a search has added faults, it must go on needing those. Otherwise the removal of a replica could
turn a harmless fault of the scenario into the cause, and the added one would be dropped.

It removes, in this order and again until nothing more can be removed:

    1. all expectations but the failed one, and the time after the failure
    2. faults, each together with its repair (kill and start, partition and heal)
    3. clients, nodes, configuration lines, settings of the network
    4. for the remaining clients: families of commands, WAIT, operations
    5. digits of the times

Random faults have become steps before that. The result is a scenario for the same seed.
"""

import math
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Any, Final

from pyredis.config.file import FatalConfigError
from pyredis.lab.checks.outcome import Outcome, Violation
from pyredis.lab.clients.load import Load
from pyredis.lab.scenario.actions.operator import Command
from pyredis.lab.scenario.comparison import Unmet
from pyredis.lab.scenario.conditions import EventCount, ValueCondition, mentions
from pyredis.lab.scenario.faults import draw_faults
from pyredis.lab.scenario.model import Scenario, ScenarioError, Step
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.render import render
from pyredis.lab.scenario.tokenizer import NUMBER
from pyredis.lab.world.world import US_PER_MS, US_PER_S
from pyredis.server.assembly import StartError

Run = Callable[[Scenario], Outcome]


_DIGEST_OR_NUMBER: Final = re.compile(r"[0-9a-f]{6,}|\d+")
_ROUNDING_STEPS_US: Final = (US_PER_S, 100 * US_PER_MS, 10 * US_PER_MS, US_PER_MS)


def signature(violation: Violation, scenario: Scenario) -> tuple[str, ...]:
    """Return a key that identifies a failure regardless of the names and numbers in its message."""
    if violation.kind != "expectation":
        names = {*scenario.servers, *(load.name for load in scenario.loads)}
        tokens = [word.strip(",:;()") for word in violation.text.split()]
        left = [word for word in tokens if word not in names and not re.search(r"\d", word)]
        return (violation.kind, " ".join(left))
    failed = (each.condition for each in scenario.expectations if each.line == violation.line)
    condition = next(failed, None)
    unmet = violation.unmet or Unmet(violation.text)
    found = unmet.found
    wanted = condition.comparison.value if isinstance(condition, ValueCondition) else ""
    if found is not None and NUMBER.fullmatch(found) and NUMBER.fullmatch(wanted):
        # A value that is too large is a different failure from one that is too small.
        return ("expectation", str(condition), "more" if float(found) > float(wanted) else "less")
    reason = unmet.category or unmet.reason
    return ("expectation", str(condition), _DIGEST_OR_NUMBER.sub("", reason))


class Shrinker:
    """A delta-debugging search for a smaller scenario with the same failure.

    A subclass can restrict the search by overriding ``shrink``. It can use ``drop_clients``, and
    build other reductions with ``minimize``. Both leave their result in ``scenario``.
    """

    def __init__(
        self,
        scenario: Scenario,
        seed: int,
        run: Run,
        runs_max: int = 600,
        *,
        keeps_cause: bool = False,
        added_lines: Collection[int] = (),
    ) -> None:
        """Run the scenario once to find its failure. Raises ValueError if it succeeds.

        ``run`` runs a scenario with the seed; shrinking calls it up to ``runs_max`` more times.
        ``added_lines`` are the lines of the steps that a search has added to make the run fail.
        """
        self.runs = 0
        self._run = run
        self._runs_max = runs_max
        self._added_lines = added_lines
        self.scenario = draw_faults(scenario, seed)
        outcome = run(self.scenario)
        if outcome.succeeded:
            raise ValueError("the run succeeds, so there is nothing to shrink")
        if scenario.triggers:
            self.scenario = outcome.scenario  # It has their steps instead.
        self.violation = outcome.violations[0]
        self._wanted = signature(self.violation, self.scenario)
        self._keeps_cause = (
            keeps_cause
            and self.violation.kind == "expectation"
            and self._needs_faults(self.scenario)
        )

    def shrink(self) -> Scenario:
        """Return the smallest scenario found that fails in the same way."""
        self._drop_after_failure()
        while True:
            before = self.scenario
            self._drop_faults()
            self.drop_clients()
            self._drop_nodes()
            self._drop_config()
            self._simplify_clients()
            self._round_times()
            self._drop_after_failure()
            if self.scenario == before or self.runs >= self._runs_max:
                return self.scenario

    def _keep_if_failing(self, scenario: Scenario) -> bool:
        """Run a scenario. If it fails in the same way, keep it and return True."""
        if scenario == self.scenario or (violation := self._failure(scenario)) is None:
            return False
        if self._keeps_cause and not self._needs_faults(scenario):
            return False
        self.scenario = scenario
        self.violation = violation
        return True

    def _needs_faults(self, scenario: Scenario) -> bool:
        """Return whether the failure is gone without the added steps, or else without faults."""
        if self._added_lines:
            others = tuple(step for step in scenario.steps if step.line not in self._added_lines)
        else:
            others = tuple(step for step in scenario.steps if isinstance(step.action, Command))
        if others == scenario.steps or self.runs >= self._runs_max:
            return False
        return self._failure(replace(scenario, steps=others)) is None

    def _failure(self, scenario: Scenario) -> Violation | None:
        """Run a scenario if a run is left, and return its failure if it is the wanted one."""
        if self.runs >= self._runs_max:
            return None
        self.runs += 1
        try:
            parse_scenario(render(scenario))
            violations = self._run(scenario).violations
        except ScenarioError, FatalConfigError, StartError:  # a line depends on a removed one
            return None
        is_same = violations and signature(violations[0], scenario) == self._wanted
        return violations[0] if is_same else None

    # Reductions

    def _drop_after_failure(self) -> None:
        kept = tuple(
            each
            for each in self.scenario.expectations
            if self.violation.kind == "expectation" and each.line == self.violation.line
        )
        self._keep_if_failing(replace(self.scenario, expectations=kept))
        time_us = self.violation.time_us
        early = tuple(step for step in self.scenario.steps if step.time_us <= time_us)
        self._keep_if_failing(replace(self.scenario, steps=early))
        if not any(each.time_us is None for each in self.scenario.expectations):
            self._keep_if_failing(
                replace(self.scenario, end_us=math.ceil(time_us / US_PER_S) * US_PER_S)
            )

    def _drop_faults(self) -> None:
        def keep(units: Sequence[tuple[Step, ...]]) -> Scenario:
            steps = sorted((s for unit in units for s in unit), key=lambda step: step.time_us)
            return replace(self.scenario, steps=tuple(steps))

        self.minimize(list(removable_units(self.scenario.steps)), keep)
        self.minimize([(step,) for step in self.scenario.steps], keep)

    def drop_clients(self) -> None:
        """Remove the clients that the failure does not need, also from the steps."""

        def keep(loads: Sequence[Load]) -> Scenario:
            gone = [load.name for load in self.scenario.loads if load not in loads]
            steps = _steps_without(self.scenario.steps, gone)
            return replace(self.scenario, loads=tuple(loads), steps=steps)

        self.minimize(list(self.scenario.loads), keep)

    def _drop_nodes(self) -> None:
        if self.scenario.is_raft:
            return  # Fewer members would be another group, with another majority.
        for name in reversed(self.scenario.servers):
            if name in self.scenario.sentinels or len(self.scenario.nodes) > 1:
                smaller = _without(self.scenario, name)
                if smaller is not None:
                    self._keep_if_failing(smaller)

    def _drop_config(self) -> None:
        self.minimize(
            list(self.scenario.config), lambda lines: replace(self.scenario, config=tuple(lines))
        )
        self.minimize(
            list(self.scenario.network),
            lambda lines: replace(self.scenario, network=tuple(lines)),
        )

    def _simplify_clients(self) -> None:
        for at in range(len(self.scenario.loads)):
            self._simplify_client(at)

    def _simplify_client(self, at: int) -> None:
        """Give the client with this index fewer kinds of commands, a lower rate, and less time."""
        self._change_load(at, mix=())
        families = list(self.scenario.loads[at].mix)
        self.minimize(families, lambda mix: self._with_load(at, mix=tuple(mix)))
        self._change_load(at, wait=None)
        interval_us = 2 * self.scenario.loads[at].interval_us
        while interval_us < self.scenario.end_us:  # A failure may need no operation at all.
            if not self._change_load(at, interval_us=interval_us):
                break
            interval_us *= 2
        load = self.scenario.loads[at]
        length_us = min(load.end_us, self.scenario.end_us) - load.start_us
        for divisor in (2, 3, 4):
            self._change_load(at, end_us=load.start_us + length_us // divisor)

    def _with_load(self, at: int, **changes: Any) -> Scenario:
        loads = list(self.scenario.loads)
        loads[at] = loads[at]._replace(**changes)
        return replace(self.scenario, loads=tuple(loads))

    def _change_load(self, at: int, **changes: Any) -> bool:
        return self._keep_if_failing(self._with_load(at, **changes))

    def _round_times(self) -> None:
        for grain_us in _ROUNDING_STEPS_US:
            rounded = tuple(
                replace(step, time_us=round(step.time_us / grain_us) * grain_us)
                for step in self.scenario.steps
            )
            if self._keep_if_failing(replace(self.scenario, steps=rounded)):
                return

    def minimize[T](self, parts: list[T], build: Callable[[Sequence[T]], Scenario]) -> None:
        """Remove pieces of ``parts``, large ones first, as long as the failure stays the same.

        ``build`` returns the scenario that has only the given parts. The smallest one that fails
        becomes ``scenario``.
        """
        if not parts or self._keep_if_failing(build([])):
            return
        pieces = 2
        while len(parts) >= 2 and self.runs < self._runs_max:
            size = math.ceil(len(parts) / pieces)
            for start in range(0, len(parts), size):
                fewer = parts[:start] + parts[start + size :]
                if self._keep_if_failing(build(fewer)):
                    parts = fewer
                    pieces = max(2, pieces - 1)
                    break
            else:
                if size == 1:
                    return
                pieces = min(len(parts), 2 * pieces)


def removable_units(steps: Iterable[Step]) -> Iterator[tuple[Step, ...]]:
    """Yield the steps to remove together: a fault with its repair, or a single step."""
    left = list(steps)
    while left:
        first = left.pop(0)
        repair = next((step for step in left if first.action.is_undone_by(step.action)), None)
        if repair is None:
            yield (first,)
        else:
            left.remove(repair)
            yield (first, repair)


def _without(scenario: Scenario, name: str) -> Scenario | None:
    """Return the scenario without a node; None if an expectation or a Sentinel needs it."""
    for each in scenario.expectations:
        is_last_logger = isinstance(each.condition, EventCount) and scenario.sentinels == (name,)
        if is_last_logger or mentions(each.condition, name):
            return None
    if any(
        _mentions(each.text, name) for each in scenario.config if each.node in scenario.sentinels
    ):
        return None
    loads = tuple(
        load._replace(targets=tuple(n for n in load.targets if n != name))
        for load in scenario.loads
        if load.targets != (name,)
    )
    config = tuple(
        each for each in scenario.config if each.node != name and not _mentions(each.text, name)
    )
    nodes = tuple(node for node in scenario.nodes if node != name)
    sentinels = tuple(node for node in scenario.sentinels if node != name)
    gone = [name, *(load.name for load in scenario.loads if load.targets == (name,))]
    steps = _steps_without(scenario.steps, gone)
    shards = (tuple(node for node in shard if node != name) for shard in scenario.shards)
    return replace(
        scenario,
        nodes=nodes,
        sentinels=sentinels,
        steps=steps,
        loads=loads,
        config=config,
        shards=tuple(filter(None, shards)),
    )


def _steps_without(steps: Iterable[Step], gone: Sequence[str]) -> tuple[Step, ...]:
    """Return the steps with all references to the nodes and clients in ``gone`` removed."""
    left = []
    for step in steps:
        action = step.action.with_hosts(dict.fromkeys(gone))
        argv = action.argv if isinstance(action, Command) else ()
        if action is not None and not any(_mentions(word, name) for word in argv for name in gone):
            left.append(replace(step, action=action))
    return tuple(left)


def _mentions(text: str, name: str) -> bool:
    """Return whether a text refers to a node, as ``n1``, ``{n1}`` and ``{n1.port}`` do."""
    return text == name or re.search(rf"\{{{name}(\.[\w-]+)?\}}", text) is not None
