"""The sizes of Python objects, as the memory accounting sees them.

Real sizes depend on the Python version and the word size. They appear in INFO and in RDB files and
decide about evictions, so a simulation with real sizes would differ between machines. The simulator
therefore runs in a ``portable_sizes`` block, in which sizes are estimated. For the same reason, the
optional compression library is not used in such a block (``data/codec/lzf.py``).
"""

import sys
from collections.abc import Callable, Iterator, Sized
from contextlib import contextmanager
from functools import cache
from typing import Final

_HEAD_BYTES: Final = 32  # the object header, including the garbage collector's header
_ATTRIBUTE_BYTES: Final = 8
_CONTAINER_BYTES: Final = 56

_measure: Callable[[object], int] = sys.getsizeof


@cache
def instance_size(kind: type) -> int:
    """Return the bytes of an instance of a class with slots in 64-bit CPython; 0 without slots."""
    names = {name for ancestor in kind.__mro__ for name in vars(ancestor).get("__slots__", ())}
    return _HEAD_BYTES + _ATTRIBUTE_BYTES * len(names) if names else 0


def size_of(obj: object) -> int:
    """Return the bytes of an object, without those of the objects to which it refers."""
    kind: type = type(obj)
    return instance_size(kind) or _measure(obj)


def estimate_size(obj: object) -> int:
    """Return about the shallow size in 64-bit CPython, from the object's type and length alone."""
    if isinstance(obj, (bytes, bytearray)):
        item_bytes = 1
    else:
        item_bytes = _ATTRIBUTE_BYTES * (5 if isinstance(obj, (dict, set)) else 1)
    return _CONTAINER_BYTES + (item_bytes * len(obj) if isinstance(obj, Sized) else 0)


def is_portable() -> bool:
    """Return whether the caller is in a ``portable_sizes`` block."""
    return _measure is estimate_size


@contextmanager
def portable_sizes() -> Iterator[None]:
    """Make ``size_of`` use ``estimate_size`` in a ``with`` block, in the whole process."""
    global _measure
    previous, _measure = _measure, estimate_size
    try:
        yield
    finally:
        _measure = previous
