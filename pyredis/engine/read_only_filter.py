"""A quick test that lets reads on a read-only replica skip the full checks in ``gates.py``."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyredis.engine.gates import read_only
from pyredis.engine.hotpath import LINES

if TYPE_CHECKING:
    from collections.abc import Sequence

    from pyredis.clients.session import Gate
    from pyredis.specs.registry import Table


class ReadOnlyFilter:
    """A quick test for requests that cannot write, and so need no READONLY check."""

    def __init__(self, table: Table) -> None:
        self.gates: tuple[Gate, ...] = (read_only,)
        self._entries = table.by_token

    def passes(self, name: bytes, arguments: Sequence[bytes] = ()) -> bool:
        """Return whether a command never writes. Scripts and subcommands are assumed to write."""
        entry = self._entries.get(name)
        if entry is None or entry.children:
            return False
        return not entry.write and "scripting" not in entry.spec.categories

    def passes_all(self, name: bytes, columns: Sequence[Sequence[bytes]], data: bytes) -> bool:
        """Return whether a pipeline of requests for the command ``name`` never writes."""
        return self.passes(name)

    def reach(self, parts: list[bytes], at: int, end: int) -> int:
        """Return the index of the line in ``parts`` where the reads starting at ``at`` end."""
        while at + 2 < end and parts[at] in LINES and self.passes(parts[at + 2]):
            at += LINES[parts[at]]
        return min(at, end)
