"""The limit on the work of one JSON command.

A short path can ask for an exponential amount of work (``$..*..*..*``), or for a reply that repeats
a large value thousands of times. One rule prevents both: **a command may read each of its documents
once, and has a fixed number of steps for everything else.** A step takes about a microsecond. Steps
pay for evaluating paths, for each change of a match, and for values that are read again.

Steps are counted, not timed, and a write counts them before its first change. So the same command
on the same data always has the same result, and one that exceeds the limit changes nothing.
Replicas and the AOF get one static path in each command (``editing.py``), which is far below it.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import Final

from pyredis.modules.json.document import Document
from pyredis.modules.json.text import VALUE_BYTES, Json, size_of
from pyredis.protocol.resp import Error

STEPS_MAX: Final = 120_000


class Budget:
    """The work that a command may still do."""

    __slots__ = ("_seen", "_steps", "_unread_bytes")

    def __init__(self) -> None:
        self._steps: float = STEPS_MAX
        self._unread_bytes = 0
        self._seen: set[Hashable] = set()

    @property
    def is_exhausted(self) -> bool:
        """Whether ``spend`` has raised its error."""
        return self._steps < 0

    def allow_for(self, document: Document) -> None:
        """Allow reading as much as a document holds, unless it has been allowed before."""
        if document not in self._seen:
            self._seen.add(document)
            self._unread_bytes += document.size

    def spend(self, steps: float) -> None:
        """Count steps. Raises Error if the budget is exhausted."""
        self._steps -= steps
        if self._steps < 0:
            raise Error("ERR the command needs too much work; use fewer or more specific paths")

    def spend_once(self, source: Hashable, steps: int) -> None:
        """Count the steps for compiling ``source``, whether or not a cache has the result."""
        if source not in self._seen:
            self._seen.add(source)
            self.spend(steps)

    def read_bytes(self, size: int) -> None:
        """Count the reading of values of this total ``size_of``."""
        self._unread_bytes -= size
        if self._unread_bytes < 0:
            self.spend(-self._unread_bytes / VALUE_BYTES)
            self._unread_bytes = 0

    def read(self, value: Json) -> Json:
        """Count the reading of all of a value, and return it."""
        self.read_bytes(size_of(value))
        return value
