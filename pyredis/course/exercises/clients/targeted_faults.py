"""The grader's fault search: each kind of fault is injected at each command of a client in turn.

A fault at a fixed time exposes a mistake only by luck, since most mistakes affect a single command.
So the grader first *surveys* a run without faults, and notes which commands the client sends. Then
it makes one run for each kind of fault, length and command:

    late     the command reaches the server after the client has probably timed out
    lost     the command is executed, but the client gets a reset or a timeout instead of a reply
    pause    the client's process stops just before it sends the command
    faults   the steps of the level begin as the command is sent; they last as written, or longer

The first three kinds occur many times in a run, but at most once in a call.
"""

from collections.abc import Sequence
from enum import StrEnum
from typing import Final, NamedTuple

from pyredis.lab.world.world import US_PER_MS, US_PER_S

Shape = tuple[str, ...]
"""What identifies a command: the student's function, and the names of the commands in
one round trip. The name of a script is its text."""


class FaultKind(StrEnum):
    """The kinds of targeted fault, by their names in an exercise's file."""

    LATE = "late"
    LOST = "lost"
    PAUSE = "pause"
    FAULTS = "faults"


_LENGTHS_US: Final = {
    FaultKind.LATE: (300 * US_PER_MS, 800 * US_PER_MS),
    FaultKind.LOST: (0, US_PER_S),
    FaultKind.PAUSE: (150 * US_PER_MS, 500 * US_PER_MS),
    FaultKind.FAULTS: (0, 2 * US_PER_S),
}
"""The short and the long duration of each kind. For ``faults``, it extends the level's faults."""
_TARGETS_MAX: Final = 6  # with more shapes, a run targets several of them


class TargetedFault(NamedTuple):
    """A fault, and the commands at which one run injects it."""

    kind: FaultKind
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


def faults_targeting(
    kinds: Sequence[str], shapes: Sequence[Shape], *, can_last: bool
) -> list[TargetedFault]:
    """Return all faults of these kinds. ``can_last`` says if the level's faults can be extended."""
    count = min(len(shapes), _TARGETS_MAX)
    targets = [frozenset(shapes[first::count]) for first in range(count)]
    faults = []
    for kind in map(FaultKind, kinds):
        short_us, long_us = _LENGTHS_US[kind]
        faults += [TargetedFault(kind, short_us, target) for target in targets]
        if can_last or kind is not FaultKind.FAULTS:
            faults += [TargetedFault(kind, long_us, target) for target in targets]
    return faults
