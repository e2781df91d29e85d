"""Errors that are no bugs: the system has refused memory, a thread, a descriptor or disk space."""

import os
import sys


def can_allocate(size_bytes: int) -> bool:
    """Map so much memory, without touching it, and return whether the system has agreed."""
    if sys.platform == "emscripten":
        return True  # A browser would really allocate it.
    import mmap

    try:
        mmap.mmap(-1, size_bytes, access=mmap.ACCESS_COPY).close()
    except OSError, OverflowError:
        return False
    return True


def system_failure(error: BaseException) -> str:
    """Return one line about an error that the operating system has caused; "" for any other."""
    if isinstance(error, MemoryError):
        return "out of memory"
    if isinstance(error, RuntimeError) and str(error) == "can't start new thread":
        return "cannot start a thread; the limit on processes or memory is reached"
    if isinstance(error, OSError) and error.strerror:
        has_path = isinstance(error.filename, str | bytes | os.PathLike)
        return f"{os.fsdecode(error.filename)}: {error.strerror}" if has_path else error.strerror
    return ""
