"""The allocated size of byte strings and other objects in CPython.

A ``bytes`` object has 33 bytes of overhead and the allocator works in units of 16, so a string of n
bytes uses n + 33 rounded up to a multiple of 16. Strings of length 0 or 1 are shared within the
process and count as 0.

Collections track the total allocated size of their elements in ``payload`` for
``pyredis.engine.memory.accounting``. It is None until first computed; from then on every method
that adds or removes elements updates it. While it is None, the only cost is one comparison.
"""

from collections.abc import Iterable, Sequence
from functools import cache
from typing import TYPE_CHECKING, Final

from pyredis.base.sizes import instance_size, size_of

if TYPE_CHECKING:
    from pyredis.data.structures.index import KeyIndex

UNIT_BYTES: Final = 16
_BYTES_OVERHEAD: Final = 33
OBJECT_BYTES: Final = 56
"""The maximum overhead of a byte string stored in a list, in bytes."""
INT_BYTES: Final = 32
_LENGTHS_KEPT: Final = 2048
_REQUEST_BYTES: Final = 160  # an empty list, a 2-tuple that holds it, and a queue slot


def _rounded_up(size_bytes: int) -> int:
    """Return the memory that the allocator uses for an object of this size."""
    return (size_bytes + UNIT_BYTES - 1) // UNIT_BYTES * UNIT_BYTES


class _SizesByLength(dict[int, int]):
    """The allocated size of a byte string of each length. Looking it up needs no call in Python."""

    def __missing__(self, length: int) -> int:
        found = _rounded_up(_BYTES_OVERHEAD + length) if length > 1 else 0
        if length < _LENGTHS_KEPT:
            self[length] = found
        return found


allocated_bytes_for: Final = _SizesByLength().__getitem__


def allocated_bytes(data: bytes) -> int:
    """Return the memory used by a byte string, in bytes."""
    return allocated_bytes_for(len(data))


def total_allocated_bytes(items: Iterable[bytes]) -> int:
    """Return the total memory used by the byte strings, in bytes. O(n)."""
    return sum(map(allocated_bytes_for, map(len, items)))


def queued_request_bytes(argv: Sequence[bytes]) -> int:
    """Return the memory used by a queued command, in bytes. O(arguments)."""
    return _REQUEST_BYTES + 8 * len(argv) + total_allocated_bytes(argv)


def object_bytes(obj: object) -> int:
    """Return the shallow size of an object, rounded up to the allocator's granularity."""
    return _rounded_up(size_of(obj))


@cache
def instance_bytes(kind: type) -> int:
    """Return ``object_bytes`` of every instance of a class with slots, which is much faster."""
    return _rounded_up(instance_size(kind))


def string_bytes(value: bytes | bytearray | int) -> int:
    """Return the memory size of a string value."""
    if type(value) is bytes:
        return allocated_bytes(value)
    return INT_BYTES if type(value) is int else object_bytes(value)


def index_bytes(index: KeyIndex | None) -> int:
    """Return the memory size of a ``KeyIndex`` without its keys, or 0 for None."""
    if index is None:
        return 0
    size = object_bytes(index) + object_bytes(index.order) + object_bytes(index.stale)
    return size if index.scan_order is None else size + index.scan_order.memory_bytes
