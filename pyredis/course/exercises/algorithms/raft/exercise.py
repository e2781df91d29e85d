"""The exercise in which a student writes the module ``pyredis/raft/rules.py``.

A seed of a level stands for several runs: a directed run for each opening, and then, if these have
found no critical problem, a run of a group or of servers. A problem is *critical* if it is unsafe
or prevents progress.
"""

import inspect
import textwrap
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from pyredis.base import quorum
from pyredis.course.exercises.algorithms.exercise import Algorithm, Level, Modules, Result
from pyredis.course.exercises.algorithms.raft import directed_run, group_run, report, server_run
from pyredis.course.exercises.algorithms.raft.checker import (
    CHECKS,
    CriticalRunChecker,
    RunChecker,
    RunStopped,
    StrictRunChecker,
)
from pyredis.course.exercises.algorithms.raft.faults import FaultKind, draw_faults
from pyredis.course.exercises.algorithms.raft.rule import (
    CATCH_UP,
    CONTRACT,
    PROGRESS,
    REAL_SERVER,
    SAFETY,
    Rule,
    Topic,
)
from pyredis.course.exercises.algorithms.raft.scripts import draw_scripts
from pyredis.course.exercises.algorithms.raft.story import story_of
from pyredis.course.exercises.model import require
from pyredis.course.exercises.submission import Module
from pyredis.lab.world.world import World
from pyredis.raft import actions, contract, log, messages, rules

if TYPE_CHECKING:
    from pyredis.lab.story.format import Story

RULES: Final = (
    CONTRACT,
    *(check.rule for check in CHECKS),
    CATCH_UP,
    SAFETY,
    PROGRESS,
    REAL_SERVER,
)

_MODULE: Final = "members"  # One process holds all members, each with a copy of the file.
_GIVEN_METHODS: Final = ("__init__", "persist", "send")
_SHRINK_STEPS_MAX: Final = 4000
_LIST_ITEM: Final = textwrap.TextWrapper(100, subsequent_indent="  ", break_on_hyphens=False)

# An isolated process cannot import pyredis, so this code builds a few modules from their sources.
_INSTALLER: Final = """
import importlib.util, sys, types
if importlib.util.find_spec("pyredis") is None:
    for name, source in {sources!r}.items():
        module = sys.modules[name] = types.ModuleType(name)
        if parent := sys.modules.get(name.rpartition(".")[0]):
            setattr(parent, name.rpartition(".")[2], module)
        exec(source, vars(module))
"""


class _Trial(NamedTuple):
    """A run that can be repeated, also with only a part of its script."""

    title: str
    play: Callable[[Module, RunChecker, Sequence[Any]], None]
    script: Sequence[Any]  # moves, faults or episodes

    def check(self, module: Module, checker: RunChecker) -> RunChecker:
        """Carry out the run, and return the checker."""
        with suppress(RunStopped):
            self.play(module, checker, self.script)
        return checker


@dataclass(frozen=True, kw_only=True)
class RaftLevel(Level):
    """A level whose ``faults`` are values of ``FaultKind``, for the runs of a group."""

    topic: int  # a value of ``Topic``
    hint: str  # for a broken rule that is not about a single call


@dataclass(frozen=True, kw_only=True)
class OwnRaft(Algorithm):
    """Write Raft's rules."""

    kind = "raft"
    overall_check = "safety and progress"

    head: str  # the start of the file that a student fills in
    methods: str  # the end of that file
    level: tuple[RaftLevel, ...]

    def template(self) -> str:
        """Return the built-in class with its state, and without its rules."""
        given = [inspect.getsource(getattr(rules.Raft, name)) for name in _GIVEN_METHODS]
        return "\n".join((self.head, *given, self.methods))

    def validate(self) -> None:
        """Check the levels. Raises ExerciseError."""
        for level in self.level:
            require(level.topic in list(Topic), f"a topic must be from 1 to {len(Topic)}")
            is_known = set(level.faults).issubset(FaultKind)
            require(is_known, f"faults must be some of {', '.join(FaultKind)}")
            is_server = level.topic == Topic.SERVER
            require(bool(level.faults) != is_server, "each level but that of servers needs faults")

    def libraries(self) -> dict[str, str]:
        """Return the source of ``library.py``, preceded by the modules that it imports."""
        sources = {
            "pyredis": "",
            "pyredis.base": "",
            "pyredis.raft": "",
            "pyredis.base.interfaces.machine": "class Decision: __slots__ = ()",
        }
        for module in (quorum, messages, log, actions):
            sources[module.__name__] = inspect.getsource(module)
        # The rest of this module is the solution.
        sources["pyredis.raft.rules"] = f"from enum import Enum\n{inspect.getsource(rules.Role)}"
        sources[contract.__name__] = inspect.getsource(contract)
        library = Path(__file__).with_name("library.py").read_text("utf-8")
        return {_MODULE: _INSTALLER.format(sources=sources) + library}

    def credited_rules(self, level: Level) -> list[str]:
        """Return the rules that a level adds, and those about its last run."""
        topic = _topic(level)
        last_run_rules = _last_run_rules(topic)
        return [rule.name for rule in RULES if rule.topic == topic or rule in last_run_rules]

    def run(self, level: Level, seed: int, modules: Modules) -> Result:
        """Check the runs of one seed."""
        topic, module = _topic(level), modules[_MODULE]
        *directed, last = _trials(level, seed)
        checkers = []
        # After a critical problem, the last level has no other rules that could earn credit.
        checker_class = CriticalRunChecker if topic is Topic.SERVER else RunChecker
        for trial in directed:
            checkers.append(trial.check(module, checker_class(topic)))
            if topic is Topic.SERVER and checkers[-1].critical:
                break
        if not any(checker.critical for checker in checkers):
            checkers.append(last.check(module, CriticalRunChecker(topic)))
        held = frozenset({CONTRACT.name}).union(*(checker.held for checker in checkers))
        broken = frozenset[str]().union(*(checker.broken for checker in checkers))
        failed = next((checker for checker in checkers if checker.problem), None)
        if failed is None:
            return Result(held=held)
        critical = next((report.summary(each.critical) for each in checkers if each.critical), "")
        return _result(level, failed)._replace(held=held, broken=broken, critical=critical)

    def quick_check(self, secret: str, modules: Modules) -> str:
        """Make a few of the grade's directed runs, and return the first broken rule, or ""."""
        for number, level in self.graded_levels().items():
            if _topic(level) is Topic.SERVER:
                continue  # This level adds no rule of Figure 2.
            *directed, _ = _trials(level, self.seeds(level, secret)[0])
            for trial in directed:
                if problem := trial.check(
                    modules[_MODULE], StrictRunChecker(_topic(level))
                ).problem:
                    return f"Level {number}: {report.headline(problem)}"
        return ""

    def explain(self, level: Level, seed: int, modules: Modules) -> tuple[Result, list[Story]]:
        """Return the first failing run of a seed, shrunk, or else its last run."""
        for trial in _trials(level, seed):
            checker = trial.check(modules[_MODULE], StrictRunChecker(_topic(level)))
            if checker.problem:
                checker = _shrunk(trial, checker, modules[_MODULE])
                break
        return _result(level, checker), [story_of(checker, f"Your Raft: {trial.title}", seed)]

    def _details(self) -> Iterator[str]:
        for number, level in enumerate(self.level, 1):
            yield f"**The rules from level {number} on** ({level.name}):"
            added = [rule for rule in RULES if rule.topic == level.topic]
            items = [f"- `{rule.name}` ({rule.place}): {rule.sentence}" for rule in added]
            yield "\n".join(_LIST_ITEM.fill(item) for item in items)


def _topic(level: Level) -> Topic:
    assert isinstance(level, RaftLevel)
    return Topic(level.topic)


def _last_run_rules(topic: Topic) -> list[Rule]:
    return [REAL_SERVER] if topic is Topic.SERVER else [SAFETY, PROGRESS]


def _trials(level: Level, seed: int) -> Iterator[_Trial]:
    """Yield the directed runs of a seed, and then its run of a group or of servers."""
    topic = _topic(level)
    rng = World(seed).stream(topic.name)
    for size, moves in draw_scripts(topic, rng):
        play = partial(directed_run.play, rng.getrandbits(32), size)
        yield _Trial("one member, whose peers the grader plays", play, moves)
    if topic is Topic.SERVER:
        yield _Trial("real servers", partial(server_run.play, seed), server_run.draw_episodes(rng))
    else:
        faults = draw_faults([FaultKind(name) for name in level.faults], rng)
        yield _Trial("a group under faults", partial(group_run.play, seed), faults)


def _result(level: Level, checker: RunChecker) -> Result:
    assert isinstance(level, RaftLevel)
    problem = checker.problem
    if problem is None:
        return Result()
    hint = "" if problem.step else level.hint  # A rule about one call needs no hint.
    details = tuple(report.details(problem, checker.record))
    return Result(report.headline(problem), hint, details=details)


def _shrunk(trial: _Trial, failed: RunChecker, module: Module) -> RunChecker:
    """Leave out ever smaller parts of a script, as long as the same rule is broken without them."""
    steps = 0
    length = len(trial.script)
    while length:
        for start in reversed(range(0, len(trial.script), length)):
            if steps > _SHRINK_STEPS_MAX:
                return failed
            shorter = trial._replace(
                script=[*trial.script[:start], *trial.script[start + length :]]
            )
            checker = shorter.check(module, StrictRunChecker(failed.topic))
            steps += checker.steps + 1
            if checker.broken == failed.broken:
                trial, failed = shorter, checker
        length //= 2
    return failed
