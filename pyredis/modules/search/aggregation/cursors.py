"""The open cursors of a server. A cursor is a pipeline whose rows are read page by page.

Cursors are neither saved nor replicated. One ends with its last page, with its index, or when it
has been idle for too long. Its ID is random, so that after a failover a client does not continue
with the cursor of another.

Cursors are a part of ``used_memory``, but do not count toward ``maxmemory``: on a full server, each
would evict keys. Instead, they have a limit of their own, beyond which a new one is refused.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.engine.acl.user import User
    from pyredis.engine.engine import Engine
    from pyredis.modules.search.aggregation.pipeline import Pipeline
    from pyredis.modules.search.aggregation.request import Paging

CURSORS_PER_INDEX_MAX: Final = 128
CURSORS_BYTES_MAX: Final = 256 << 20
_MAXMEMORY_SHARE: Final = 0.25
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
    """The cursors by ID. ``memory_bytes`` is the sum of their sizes when they were opened."""

    def __init__(self, engine: Engine) -> None:
        self._ks = engine.ks
        self._config = engine.config
        self.memory_bytes = 0
        self._by_id: dict[int, Cursor] = {}

    def __len__(self) -> int:
        return len(self._by_id)

    def count(self, index_name: bytes) -> int:
        """Return the number of cursors of an index. O(cursors)."""
        return sum(cursor.index_name == index_name for cursor in self._by_id.values())

    def open(self, cursor: Cursor) -> int:
        """Keep a cursor, and return its ID. Raises Error if there is no room for it."""
        if self.count(cursor.index_name) >= CURSORS_PER_INDEX_MAX:
            raise Error(f"INDEX_CURSOR_LIMIT of {CURSORS_PER_INDEX_MAX} has been reached")
        limit_bytes = CURSORS_BYTES_MAX
        if self._config.maxmemory:
            limit_bytes = min(limit_bytes, int(_MAXMEMORY_SHARE * self._config.maxmemory))
        if self.memory_bytes + cursor.memory_bytes > limit_bytes:
            raise Error(f"ERR all cursors together can hold {limit_bytes} bytes")
        cursor_id = 0
        while not cursor_id or cursor_id in self._by_id:
            cursor_id = self._ks.rng.getrandbits(_ID_BITS)
        self._by_id[cursor_id] = cursor
        self.memory_bytes += cursor.memory_bytes
        return cursor_id

    def find(self, cursor_id: int, user: User | None) -> Cursor | None:
        """Return a cursor of this user, or None. ACL SETUSER makes a user another one."""
        cursor = self._by_id.get(cursor_id)
        if cursor is None or cursor.user is not user or self._is_idle(cursor):
            return None
        return cursor

    def close(self, cursor_id: int) -> None:
        """Forget an open cursor."""
        self.memory_bytes -= self._by_id.pop(cursor_id).memory_bytes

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
