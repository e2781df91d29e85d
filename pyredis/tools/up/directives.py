"""The directives that a user gives to ``pyredis up``, as options or in included files.

The servers run in other directories than the user's shell, so relative paths are made absolute.
Included files are read here, so that their lines are checked and take effect as options do.
"""

import os
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final, NamedTuple

from pyredis.base.system.text import files_matching, read_utf8
from pyredis.config.kinds import decode, quoted
from pyredis.protocol.quoting import split_args, split_lines
from pyredis.tools.console import ToolError, reason

_WITH_PATH: Final = ("aclfile", "loadmodule", "pidfile", "unixsocket")


class Directive(NamedTuple):
    """A line of redis.conf, or the option ``--NAME VALUE ...``."""

    name: str
    values: list[str]
    place: str = ""  # the file and the line; "" for an option

    @property
    def line(self) -> str:
        """Its text in a configuration file."""
        return " ".join([self.name, *map(quoted, self.values)])

    @property
    def label(self) -> str:
        """What a message calls it."""
        return f"{self.name} ({self.place})" if self.place else f"--{self.name}"


def resolved(directives: Iterable[Directive], depth: int = 0) -> Iterator[Directive]:
    """Yield the directives with absolute paths, and the lines of a file in place of ``include``.

    Raises ToolError.
    """
    for directive in directives:
        name, values, _ = directive
        if name == "include":
            yield from _included(directive, depth)
        elif name in _WITH_PATH and values and values[0]:
            yield directive._replace(values=[os.path.abspath(values[0]), *values[1:]])
        else:
            yield directive


def _included(directive: Directive, depth: int) -> Iterator[Directive]:
    from pyredis.config.file import INCLUDE_DEPTH_MAX, OBSOLETE  # Most starts do not need it.

    if depth == INCLUDE_DEPTH_MAX:
        raise ToolError(f"The files include each other; remove {directive.label}")
    if len(directive.values) != 1:
        raise ToolError(f"{directive.label} needs one path")
    (pattern,) = directive.values
    for path in files_matching(pattern):
        lines = (each for each in read_file(Path(path)) if each.name not in OBSOLETE)
        yield from resolved(lines, depth + 1)


def read_file(path: Path) -> list[Directive]:
    """Return the directives of a configuration file. Raises ToolError."""
    try:
        lines = split_lines(read_utf8(path))
    except OSError as error:
        raise ToolError(f"Cannot read {path}: {reason(error)}") from error
    found = []
    for number, line in enumerate(map(bytes.strip, lines), 1):
        if line and not line.startswith(b"#"):
            place = f"{path}, line {number}"
            try:
                name, *values = map(decode, split_args(line))
            except ValueError as error:
                raise ToolError(f"{place}: unbalanced quotes") from error
            found.append(Directive(name.lower(), values, place))
    return found
