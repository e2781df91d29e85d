"""The search of the grader: each kind of fault is aimed at each command of a submission in turn.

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
from typing import Final, NamedTuple

from pyredis.lab.world.world import US_PER_MS, US_PER_S

Shape = tuple[str, ...]
"""What tells a command from the others: the student's function, and the names of the commands in
one round trip. The name of a script is its text."""

LENGTHS_US: Final = {
    "late": (300 * US_PER_MS, 800 * US_PER_MS),
    "lost": (0, US_PER_S),
    "pause": (150 * US_PER_MS, 500 * US_PER_MS),
    "faults": (0, 2 * US_PER_S),
}
"""The short and the long form of each kind. For ``faults``, this is added after the first step."""
_TARGETS_MAX: Final = 6  # with more shapes, a run aims at several of them


class Aim(NamedTuple):
    """A fault, and the commands at which one run aims it."""

    kind: str
    length_us: int
    shapes: frozenset[Shape]


def shape_of(function: str, commands: Sequence[Sequence[bytes]]) -> Shape:
    """Return the shape of valid commands that a function sends in one round trip."""
    names = (each[1] if each[0].upper() == b"EVAL" and each[1:] else each[0] for each in commands)
    return function, *dict.fromkeys(each.upper().decode("latin-1") for each in names)


def aims_at(kinds: Sequence[str], shapes: Sequence[Shape], can_last: bool) -> list[Aim]:
    """Return all aims of these kinds. ``can_last`` says whether the level's steps have a length."""
    count = min(len(shapes), _TARGETS_MAX)
    return [
        Aim(kind, length_us, frozenset(shapes[first::count]))
        for kind in kinds
        for length_us in LENGTHS_US[kind][: 2 if can_last or kind != "faults" else 1]
        for first in range(count)
    ]
