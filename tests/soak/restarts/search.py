"""Runs sequences, tries each point at which a server can crash in them, and shrinks a failure."""

import itertools
import random
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, closing
from typing import NamedTuple

from tests.soak.restarts.judge import NOT_BY_A_SERVER, Judge, show_data
from tests.soak.restarts.machines import Machines
from tests.soak.restarts.rules import ViolationError
from tests.soak.restarts.simulated import Simulated
from tests.soak.restarts.steps import SERVERS, Step, generate
from tests.soak.restarts.waivers import Waiver

_SEEDS_PER_CRASH = 10  # The crash points of one seed take as long as this many sequences.

type MakeMachines = Callable[[int], Machines]
"""Takes a seed."""


class Result(NamedTuple):
    """What a sequence has shown. ``steps`` lacks those that were skipped or not reached."""

    seed: int
    steps: list[Step]
    violation: ViolationError | None
    waivers: Counter[Waiver]
    crashes: int
    served: str  # by the primary, when it was last seen


def run(
    steps: Sequence[Step],
    seed: int = 1,
    make: MakeMachines = Simulated,
    report: Callable[[str], None] | None = None,
) -> Result:
    """Play a sequence up to its first violation. ``report`` gets each step's logs and files."""
    played, violation = [], None
    with closing(make(seed)) as machines:
        judge = Judge(machines)
        shown = dict.fromkeys(SERVERS, 0)
        for step in steps:
            try:
                if not judge.play(step):
                    continue
            except ViolationError as error:
                violation = error
            played.append(step)
            if report:
                report(f"> {step}")
                _describe(machines, shown, report)
            if violation:
                break
    served = show_data([judge.pair.primary.data])
    return Result(seed, played, violation, judge.pair.waivers, judge.crashes, served)


def _describe(machines: Machines, shown: dict[str, int], report: Callable[[str], None]) -> None:
    for name in SERVERS:
        lines = machines.log(name).splitlines()
        for line in lines[shown[name] :]:
            report(f"    {name}: {line}")
        shown[name] = len(lines)
        if files := machines.files(name):
            report(f"    {name} has " + ", ".join(f"{n} ({len(files[n])})" for n in sorted(files)))


def with_kills(steps: Sequence[Step]) -> list[Step]:
    """Return a sequence for real processes, with a kill for each power cut or ``crash`` step."""
    result, crashing = [], []
    for step in steps:
        if step.verb == "crash":
            crashing = [Step("kill", step.server)]
            continue
        result += [step._replace(verb="kill") if step.verb == "cut" else step, *crashing]
        crashing = []
    return result


def with_crashes(seed: int) -> Iterator[Result]:
    """Draw a step of a sequence, and crash a server at each of its disk operations in turn.

    The server starts again at once or, for some seeds, at the end.
    """
    steps, rng = generate(seed), random.Random(f"crashes {seed}")
    starts = [step for step in steps if step.verb == "start"]
    index = rng.choice([i for i, step in enumerate(steps) if step.verb not in NOT_BY_A_SERVER])
    name = rng.choice([steps[index].server or "a", rng.choice(starts).server])
    own = [step for step in steps[: index + 1] if step.verb == "start" and step.server == name]
    again = [own[-1] if own else Step("start", name)]
    middle = again if rng.random() < 0.7 else []
    crashing = [Step("crash", name), steps[index], *middle]
    return crash_points([*steps[:index], *crashing, *steps[index + 1 :], *again], seed)


def crash_points(steps: Sequence[Step], seed: int = 1) -> Iterator[Result]:
    """Run a sequence with a step like ``crash a``, for a kill and a power cut at each operation."""
    for how in ("kill", "cut"):
        for operation in itertools.count():
            words = how, str(operation)
            result = run([s._replace(words=words) if s.verb == "crash" else s for s in steps], seed)
            if result.violation:
                yield result
                return
            if not result.crashes:
                break
            yield result


def find_defect(plant: Callable[[], AbstractContextManager], seeds: Iterable[int]) -> Result | None:
    """Return the first sequence that fails with a planted defect and passes without it."""
    for seed in seeds:
        with plant():
            results = [run(generate(seed), seed)]
            if seed % _SEEDS_PER_CRASH == 0:
                results += with_crashes(seed)
            failed = next((shrink(each) for each in results if each.violation), None)
        if failed and not run(failed.steps, seed).violation:
            return failed
    return None


def shrink(failed: Result, make: MakeMachines = Simulated) -> Result:
    """Return a failure of the same rule from which no step and no setting can be left out."""
    assert failed.violation
    for steps in _smaller(failed.steps):
        result = run(steps, failed.seed, make)
        if result.violation and result.violation.rule is failed.violation.rule:
            return shrink(result, make)
    return failed


def _smaller(steps: list[Step]) -> Iterator[list[Step]]:
    if len(alone := [step for step in steps if step.server != "b"]) < len(steps):
        yield alone
    for size in (3, 2, 1):
        for index in reversed(range(len(steps) - size + 1)):
            yield steps[:index] + steps[index + size :]
    for index, step in enumerate(steps):
        for word in step.words if step.verb in ("start", "bgsave") else ():
            simpler = step._replace(words=tuple(each for each in step.words if each != word))
            yield [simpler if each == step else each for each in steps]
            yield [*steps[:index], simpler, *steps[index + 1 :]]
