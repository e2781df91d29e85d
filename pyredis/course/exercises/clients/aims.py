"""The grader's fault search: each kind of fault is aimed at each command of a client in turn.

A fault at a fixed time meets a mistake only by luck, since most mistakes show at one command. So
the grader first *surveys* a run without faults, and notes which commands the client sends. Then it
makes one run for each kind of fault, length and command:

    late     the command reaches the server after the client has probably given it up
    lost     it is executed, but its reply is lost: at once by a reset, or else until the timeout
    pause    the client's process stops just before it sends the command
    faults   the steps of the level begin as the command is sent; they last as written, or longer

The first three strike many times in a run, but at most once in a call.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum
from typing import Final, NamedTuple

from pyredis.lab.world.world import US_PER_MS, US_PER_S

Shape = tuple[str, ...]
"""What tells a command from the others: the student's function, and the names of the commands in
one round trip. The name of a script is its text."""


class AimKind(StrEnum):
    """The kinds of aimed fault, by their names in an exercise's file."""

    LATE = "late"
    LOST = "lost"
    PAUSE = "pause"
    FAULTS = "faults"


_LENGTHS_US: Final = {
    AimKind.LATE: (300 * US_PER_MS, 800 * US_PER_MS),
    AimKind.LOST: (0, US_PER_S),
    AimKind.PAUSE: (150 * US_PER_MS, 500 * US_PER_MS),
    AimKind.FAULTS: (0, 2 * US_PER_S),
}
"""The short and the long form of each kind. For ``faults``, this is added after the first step."""
_TARGETS_MAX: Final = 6  # with more shapes, a run aims at several of them


class Aim(NamedTuple):
    """A fault, and the commands at which one run aims it."""

    kind: AimKind
    length_us: int
    shapes: frozenset[Shape]


def shape_of(function: str, commands: Sequence[Sequence[bytes]]) -> Shape:
    """Return the shape of valid commands that a function sends in one round trip."""
    distinct_names = dict.fromkeys(map(_name_of, commands))
    return function, *distinct_names


def _name_of(command: Sequence[bytes]) -> str:
    is_script = command[0].upper() == b"EVAL" and len(command) > 1
    name = command[1] if is_script else command[0]
    return name.upper().decode("latin-1")


def aims_at(kinds: Sequence[str], shapes: Sequence[Shape], *, can_last: bool) -> list[Aim]:
    """Return all aims of these kinds. ``can_last`` says whether the level's steps have a length."""
    count = min(len(shapes), _TARGETS_MAX)
    targets = [frozenset(shapes[first::count]) for first in range(count)]
    aims = []
    for kind in map(AimKind, kinds):
        short_us, long_us = _LENGTHS_US[kind]
        aims += [Aim(kind, short_us, target) for target in targets]
        if can_last or kind is not AimKind.FAULTS:
            aims += [Aim(kind, long_us, target) for target in targets]
    return aims
