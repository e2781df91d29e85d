"""Finds the line of the program from which an error has escaped."""

from __future__ import annotations

import sys
import traceback
from pathlib import PurePath
from typing import Final, NamedTuple

from pyredis.testing.fault_search.marks import CLIENT_LIBRARIES

_NOT_THE_PROGRAM: Final = tuple(
    f"{package}."
    for package in (
        *sys.stdlib_module_names,
        *CLIENT_LIBRARIES,
        "pyredis.testing",
        "_pytest",
        "pluggy",
    )
)
_INSTALLATION_FOLDERS: Final = ("site-packages", "dist-packages")


class Escape(NamedTuple):
    """An exception that the program has not handled. ``str()`` gives a clause that says so."""

    error_name: str
    place: str  # what it has ended, such as "the test"
    lines: tuple[str, ...]  # see ``_lines_of``

    @classmethod
    def of(cls, error: BaseException, place: str, folder: PurePath) -> Escape:
        """Describe an exception, or the first of a group, with paths relative to ``folder``."""
        lines = _lines_of(error, folder)
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
            lines = _lines_of(error, folder) or lines
        return cls(type(error).__name__, place, lines)

    def __str__(self) -> str:
        origin = f" from {' via '.join(self.lines)}" if self.lines else ""
        return f"{self.error_name}{origin} ended {self.place}"


def _lines_of(error: BaseException, folder: PurePath) -> tuple[str, ...]:
    """Return up to two lines of a traceback, each as ``path:number``.

    They are the project's innermost line, and the innermost line of an installed package that it
    has called, such as a job queue.
    """
    of_project = of_package = ""
    for frame, number in traceback.walk_tb(error.__traceback__):
        if f"{frame.f_globals.get('__name__')}.".startswith(_NOT_THE_PROGRAM):
            continue
        path = PurePath(frame.f_code.co_filename)
        if installations := [each for each in path.parents if each.name in _INSTALLATION_FOLDERS]:
            of_package = f"{path.relative_to(installations[0])}:{number}"
        else:
            shown = path.relative_to(folder) if path.is_relative_to(folder) else path
            of_project = f"{shown}:{number}"
            of_package = ""
    return tuple(line for line in (of_project, of_package) if line)
