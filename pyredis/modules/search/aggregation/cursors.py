"""The open cursors of a server. A cursor is a pipeline whose rows are read page by page.

Cursors are neither saved nor replicated. One ends with its last page, with its index, or when it
has been idle for too long. Its ID is random, so that after a failover a client does not continue
with the cursor of another.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.data.keyspace.keyspace import Keyspace
    from pyredis.engine.acl.user import User
    from pyredis.modules.search.aggregation.pipeline import Pipeline
    from pyredis.modules.search.aggregation.request import Paging

CURSORS_PER_INDEX_MAX: Final = 128
_ID_BITS: Final = 31


@dataclass
class Cursor:
    """A suspended pipeline. Only the permissions of ``user`` were checked, so it is theirs."""

    index_name: bytes
    pipeline: Pipeline
    paging: Paging
    user: User | None
    memory_bytes: int
    used_ms: int  # the monotonic time of the last read


class Cursors:
    """The cursors by ID. ``on_growth`` gets each change of their memory, in bytes."""

    def __init__(self, ks: Keyspace, on_growth: Callable[[int], None]) -> None:
        self._ks = ks
        self._on_growth = on_growth
        self._by_id: dict[int, Cursor] = {}

    def __len__(self) -> int:
        return len(self._by_id)

    def count(self, index_name: bytes) -> int:
        """Return the number of cursors of an index. O(cursors)."""
        return sum(cursor.index_name == index_name for cursor in self._by_id.values())

    def open(self, cursor: Cursor) -> int:
        """Keep a cursor, and return its ID. Raises Error if its index has too many."""
        if self.count(cursor.index_name) >= CURSORS_PER_INDEX_MAX:
            raise Error(f"INDEX_CURSOR_LIMIT of {CURSORS_PER_INDEX_MAX} has been reached")
        cursor_id = 0
        while not cursor_id or cursor_id in self._by_id:
            cursor_id = self._ks.rng.getrandbits(_ID_BITS)
        self._by_id[cursor_id] = cursor
        self._on_growth(cursor.memory_bytes)
        return cursor_id

    def find(self, cursor_id: int, user: User | None) -> Cursor | None:
        """Return a cursor of this user, or None. ACL SETUSER makes a user another one."""
        cursor = self._by_id.get(cursor_id)
        if cursor is None or cursor.user is not user or self._is_idle(cursor):
            return None
        return cursor

    def close(self, cursor_id: int) -> None:
        """Forget an open cursor."""
        self._on_growth(-self._by_id.pop(cursor_id).memory_bytes)

    def close_all(self, index_name: bytes) -> None:
        """Forget the cursors of an index."""
        self._close_where(lambda cursor: cursor.index_name == index_name)

    def close_idle(self) -> None:
        """Forget the cursors that have not been read within their MAXIDLE."""
        self._close_where(self._is_idle)

    def _is_idle(self, cursor: Cursor) -> bool:
        return self._ks.monotonic_ms - cursor.used_ms > cursor.paging.idle_ms_max

    def _close_where(self, condition: Callable[[Cursor], bool]) -> None:
        for cursor_id, cursor in list(self._by_id.items()):
            if condition(cursor):
                self.close(cursor_id)
