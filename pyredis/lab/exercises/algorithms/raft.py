"""The exercise in which a student writes the module ``pyredis/raft/rules.py``."""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from pyredis.base import quorum
from pyredis.lab.exercises.algorithms.exercise import Algorithm, Level, Modules, Result
from pyredis.lab.exercises.algorithms.raft_faults import Fault, FaultKind, draw_faults
from pyredis.lab.exercises.algorithms.raft_group import NO_EXCEPTION, Problem
from pyredis.lab.exercises.algorithms.raft_run import COMMANDS, RaftRun
from pyredis.lab.exercises.model import require
from pyredis.raft import actions, log, messages, rules

if TYPE_CHECKING:
    from pyredis.lab.story.format import Story

_MEMBERS: Final = ("n1", "n2", "n3", "n4", "n5")
_GIVEN_METHODS: Final = ("__init__", "persist", "send")
_SERIES_LENGTH_MAX: Final = 4
_SERIES_START_US: Final = 2_200_000  # By then there is a leader.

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


@dataclass(frozen=True, kw_only=True)
class OwnRaft(Algorithm):
    """Write Raft's rules. A level's ``faults`` are values of ``FaultKind``, or "commands"."""

    kind = "raft"

    head: str  # of the file that a student fills in
    methods: str  # its end
    hints: tuple[str, ...] = ()  # each "CHECK: TEXT", in place of the level's hint

    def template(self) -> str:
        """Return the built-in class with its state, and without its rules."""
        given = [inspect.getsource(getattr(rules.Raft, name)) for name in _GIVEN_METHODS]
        return "\n".join((self.head, *given, self.methods))

    def validate(self) -> None:
        """Check the levels. Raises ExerciseError."""
        known = [COMMANDS, *FaultKind]
        named = {kind for level in self.level for kind in level.faults}
        require(named.issubset(known), f"faults must be some of {', '.join(known)}")
        require(all(_fault_kinds(level) for level in self.level), "a level has no faults")

    def libraries(self) -> dict[str, str]:
        """Return the same source for each member."""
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
        library = Path(__file__).with_name("raft_library.py").read_text("utf-8")
        return dict.fromkeys(_MEMBERS, _INSTALLER.format(sources=sources) + library)

    def run(self, level: Level, seed: int, modules: Modules) -> Result:
        """Judge one run."""
        run = RaftRun(modules, level.faults, seed)
        run.run(draw_faults(_fault_kinds(level), seed))
        return self._result(level, run.problem)

    def explain(self, level: Level, seed: int, modules: Modules) -> tuple[Result, list[Story]]:
        """Find few faults with which the same check fails, and return the story of that run."""
        run = _shrunk_run(level, seed, modules)
        return self._result(level, run.problem), [run.story(f"Your Raft: {level.name}")]

    def _result(self, level: Level, problem: Problem | None) -> Result:
        if problem is None:
            return Result()
        if problem.check == NO_EXCEPTION:
            return Result(problem.text)
        hints = dict(each.split(": ", 1) for each in self.hints)
        hint = hints.get(problem.check, level.hint)
        return Result(f"The check '{problem.check}' failed. {problem.text}", hint)


def _fault_kinds(level: Level) -> list[FaultKind]:
    return [FaultKind(name) for name in level.faults if name != COMMANDS]


def _shrunk_run(level: Level, seed: int, modules: Modules) -> RaftRun:
    """Return the run of a seed if it passes, or else one that fails alike with fewer faults."""
    faults = draw_faults(_fault_kinds(level), seed)
    best = RaftRun(modules, level.faults, seed)
    best.run(faults)
    if best.problem is None:
        return best
    check = best.problem.check

    def adopt_if_failing(candidate: list[Fault]) -> bool:
        nonlocal best, faults
        run = RaftRun(modules, level.faults, seed)
        run.run(candidate, checks_liveness=best.has_checked_liveness)
        if run.problem is None or run.problem.check != check:
            return False
        best = run
        faults = [each for each in candidate if each.start_us <= run.world.now_us]
        return True

    # If one fault is left out, the later ones meet the group in another state, and the failure
    # mostly disappears. So it is better to try each short series alone first.
    for candidate in [*_short_series(faults), faults]:
        if adopt_if_failing(candidate):
            break
    for fault in reversed(faults):
        adopt_if_failing([each for each in faults if each != fault])
    return best


def _short_series(faults: list[Fault]) -> Iterator[list[Fault]]:
    """Yield no fault, and then series of a few successive ones, moved to the start of the run."""
    yield []
    for length in range(1, _SERIES_LENGTH_MAX + 1):
        stride = 1 if length < 3 else 2  # Longer series overlap so much that half of them suffice.
        for first in range(0, len(faults) - length + 1, stride):
            shift_us = faults[first].start_us - _SERIES_START_US
            series = faults[first : first + length]
            yield [each._replace(start_us=each.start_us - shift_us) for each in series]
