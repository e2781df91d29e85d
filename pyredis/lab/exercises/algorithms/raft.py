"""The exercise in which a student writes the module ``pyredis/raft/rules.py``."""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from pyredis.base import quorum
from pyredis.lab.exercises.algorithms.exercise import Algorithm, Level, Modules, Result
from pyredis.lab.exercises.algorithms.raft_group import FAULTS, Fault, RaftRun
from pyredis.lab.exercises.model import require
from pyredis.lab.world.world import US_PER_MS, World
from pyredis.raft import actions, log, messages, rules

if TYPE_CHECKING:
    from pyredis.lab.story.format import Story

_FAULTS_IN_A_RUN: Final = 24
_SERIES_START_US: Final = 2_200_000  # By then there is a leader.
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
    """Write Raft's rules. A level's ``faults`` are some of ``FAULTS``, and perhaps "commands"."""

    kind = "raft"

    head: str  # of the file that a student fills in
    methods: str  # its end
    hints: tuple[str, ...] = ()  # each "CHECK: TEXT", in place of the level's hint

    def template(self) -> str:
        """Return the built-in class with its state, and without its rules."""
        given = (inspect.getsource(getattr(rules.Raft, n)) for n in ("__init__", "persist", "send"))
        return "\n".join((self.head, *given, self.methods))

    def validate(self) -> None:
        """Check the levels. Raises ExerciseError."""
        kinds = {kind for each in self.level for kind in each.faults} - {"commands"}
        require(kinds <= {*FAULTS}, f"faults must be some of commands, {', '.join(FAULTS)}")
        require(all({*each.faults} & {*FAULTS} for each in self.level), "a level has no faults")

    def libraries(self) -> dict[str, str]:
        """Return the same source for each of five members."""
        sources = {
            **dict.fromkeys(("pyredis", "pyredis.base", "pyredis.raft"), ""),
            "pyredis.base.interfaces.machine": "class Decision: __slots__ = ()",
            **{each.__name__: inspect.getsource(each) for each in (quorum, messages, log, actions)},
            "pyredis.raft.rules": f"from enum import Enum\n{inspect.getsource(rules.Role)}",
        }
        library = Path(__file__).with_name("raft_library.py").read_text("utf-8")
        return {f"n{n}": _INSTALLER.format(sources=sources) + library for n in range(1, 6)}

    def run(self, level: Level, seed: int, modules: Modules) -> Result:
        """Judge one run: with three members if the seed is odd, and else with five."""
        return self._result(level, RaftRun(modules, level.faults, seed).run([*_draw(level, seed)]))

    def explain(self, level: Level, seed: int, modules: Modules) -> tuple[Result, list[Story]]:
        """Find few faults with which the same check fails, and tell that run."""
        faults = drawn = [*_draw(level, seed)]
        best = RaftRun(modules, level.faults, seed).run(faults)

        def fails(fewer: list[Fault]) -> bool:
            nonlocal best, faults
            run = RaftRun(modules, level.faults, seed).run(fewer, settles=best.has_settled)
            if not (run.problem and best.problem and run.problem[0] == best.problem[0]):
                return False
            best, faults = run, [each for each in fewer if each.start_us <= run.now_us]
            return True

        # Without one fault the later ones meet another group, so leaving out rarely succeeds. It
        # is better to try each short series alone first.
        if best.problem:
            if not any(map(fails, _series(drawn))):
                fails(drawn)
            for fault in faults[::-1]:
                fails([each for each in faults if each != fault])
        return self._result(level, best), [best.story(f"Your Raft: {level.name}")]

    def _result(self, level: Level, run: RaftRun) -> Result:
        if run.problem is None:
            return Result()
        check, text = run.problem
        hints = dict(each.split(": ", 1) for each in self.hints)
        if check == "no exception":
            return Result(text)
        return Result(f"The check '{check}' failed. {text}", hints.get(check, level.hint))


def _draw(level: Level, seed: int) -> Iterator[Fault]:
    """Yield the faults of a run. They overlap, and follow each other faster than elections do."""
    rng, start_ms = World(seed).stream("faults"), 1000
    kinds, pace_ms = [each for each in level.faults if each in FAULTS], rng.choice([300, 600, 1200])
    for _ in range(_FAULTS_IN_A_RUN):
        start_ms += rng.randrange(pace_ms)
        length_ms = rng.randrange(1, rng.choice([1, 3, 6]) * pace_ms)
        yield Fault(
            rng.choice(kinds), start_ms * US_PER_MS, length_ms * US_PER_MS, rng.getrandbits(32)
        )


def _series(faults: list[Fault]) -> Iterator[list[Fault]]:
    """Yield no fault, and then each series of up to four successive ones, moved to the start."""
    yield []
    for length in range(1, 5):
        for first in range(0, len(faults) - length + 1, 1 + length // 3):
            shift_us = faults[first].start_us - _SERIES_START_US
            series = faults[first : first + length]
            yield [each._replace(start_us=each.start_us - shift_us) for each in series]
