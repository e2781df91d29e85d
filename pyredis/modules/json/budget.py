"""The limit on the work of one JSON command.

A short path can ask for an exponential amount of work (``$..*..*..*``), or for a reply that repeats
a large value thousands of times. One rule prevents both: **a command has the steps for a few
passes over its documents, or a fixed number of steps if that is more.** A step takes about a
microsecond.

Only work that can multiply is counted: evaluating a query, reading its matches, and copying a value
or a path for each of them. What is done once for each argument, or for each distinct match, is not.

Steps are counted, not timed, and a write counts them before its first change. So the same command
on the same data always has the same result, and one that exceeds the limit changes nothing.
Replicas and the AOF get one static path in each command (``editing.py``), which cannot exceed it.
"""

from collections.abc import Callable
from typing import Any, Final

from pyredis.modules.json.document import Document
from pyredis.modules.json.text import VALUE_BYTES, Json, size_of
from pyredis.protocol.resp import Error

STEPS_MIN: Final = 120_000
PASSES: Final = 8
"""How often a command may read its documents. Reading ``VALUE_BYTES`` takes one step."""

_TOO_MUCH_WORK: Final = (
    "ERR the command needs too much work for the size of its documents; "
    "use simpler paths, or select fewer values in each command"
)


class Budget:
    """The work that a command may still do. ``growth_bytes`` is the memory that its edits add."""

    __slots__ = ("_allowed", "_documents", "_patterns", "_spent", "growth_bytes")

    def __init__(self) -> None:
        self.growth_bytes = 0
        self._allowed = 0.0  # the steps for the passes
        self._spent = 0.0
        self._documents: set[Document] = set()
        self._patterns: dict[str, Any] = {}

    @property
    def is_exhausted(self) -> bool:
        """Whether ``spend`` has raised its error."""
        return self._spent > STEPS_MIN and self._spent > self._allowed

    def allow_for(self, document: Document) -> None:
        """Add the steps for a document, unless they have been added before."""
        if document not in self._documents:
            self._documents.add(document)
            self.allow_bytes(document.size)

    def allow_bytes(self, size: int) -> None:
        """Add the steps for values of this total ``size_of``."""
        self._allowed += PASSES * size / VALUE_BYTES

    def spend(self, steps: float) -> None:
        """Count steps. Raises Error if the budget is exhausted."""
        self._spent += steps
        if self._spent > self._allowed and self._spent > STEPS_MIN:
            raise Error(_TOO_MUCH_WORK)

    def compiled(self, pattern: str, compile_: Callable[[str], Any], steps: int) -> Any:
        """Return a compiled pattern. Its first use takes ``steps``, even if a cache has it."""
        if pattern not in self._patterns:
            self.spend(steps)
            self._patterns[pattern] = compile_(pattern)
        return self._patterns[pattern]

    def spend_bytes(self, size: int) -> None:
        """Count the reading or copying of values of this total ``size_of``."""
        self.spend(size / VALUE_BYTES)

    def read(self, value: Json) -> Json:
        """Count the reading of all of a value, and return it."""
        self.spend_bytes(size_of(value))
        return value
