"""MAXCOUNT and MAXSIZE, which limit a whole reply of XREAD or XREADGROUP, over all its streams.

The size is that of the encoded reply. As in Redis, an entry is added as long as the limit has not
been reached, so the last one may exceed it, and the first one is always sent. Redis writes the
length of an array after its elements, so that counts only from then on.
"""

from typing import Any, Final

from pyredis.protocol.resp import encode

_ENTRY_BYTES_MIN: Final = 16  # a deleted entry in a consumer's history


class ReplyBudget:
    """The room that is left in a reply. A limit of 0 is none."""

    __slots__ = ("_count", "_max_bytes", "_max_count", "_resp3", "_size", "_start", "is_spent")

    def __init__(self, max_count: int, max_bytes: int, *, resp3: bool) -> None:
        self._max_count = max_count
        self._max_bytes = max_bytes
        self._resp3 = resp3
        self._count = 0  # entries in the reply
        self._size = 0  # its bytes, without the length of the present stream's array
        self._start = 0  # entries before the present stream
        self.is_spent = False  # no further stream is read

    def begin(self, key: bytes, count: int) -> int:
        """Begin a stream's part. Return how many entries to fetch, given COUNT; 0 means all."""
        if self is UNLIMITED:
            return count
        self._size += (
            self._length_bytes() + len(encode(key)) + (0 if self._resp3 else len(b"*2\r\n"))
        )
        self._start = self._count
        bounds = [count] if count else []
        if self._max_count:
            bounds.append(self._max_count - self._count)
        if self._max_bytes:
            bounds.append(max(0, self._max_bytes - self._size) // _ENTRY_BYTES_MIN + 1)
        return min(bounds)

    def trim(self, entries: list[Any]) -> None:
        """Add entries to the present stream's part, and delete from the list those without room."""
        if self is UNLIMITED:
            return
        if self._max_bytes:
            for number, entry in enumerate(entries):
                if self._size >= self._max_bytes and self._count + number:
                    del entries[number:]
                    break
                self._size += len(encode(entry, resp3=self._resp3))
        self._count += len(entries)
        is_full = self._count > 0 and 0 < self._max_bytes <= self._size + self._length_bytes()
        self.is_spent = is_full or 0 < self._max_count <= self._count

    def _length_bytes(self) -> int:
        """Return the size of the line with the present stream's length; 0 before the first."""
        return len(b"*%d\r\n" % (self._count - self._start)) if self._size else 0


UNLIMITED: Final = ReplyBudget(0, 0, resp3=False)
"""The budget of a request without these options. It never changes."""
