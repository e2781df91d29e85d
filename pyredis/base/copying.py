"""Copies of large strings, during which other threads can run.

A single copy holds the interpreter's lock to its end, which takes up to seconds for a value of
512 MB. A member of a Raft group would seem dead then, because a thread gives its signs of life.
"""

import io
from typing import Final

STEP_BYTES: Final = 4 << 20


def to_bytes(data: bytes | bytearray | memoryview) -> bytes:
    """Return ``bytes(data)``."""
    if len(data) <= STEP_BYTES or type(data) is bytes:
        return bytes(data)
    copy = io.BytesIO(bytes(len(data)))  # CPython writes into this object, and then returns it.
    with memoryview(data) as view:
        for start in range(0, len(view), STEP_BYTES):
            copy.write(view[start : start + STEP_BYTES])
    return copy.getvalue()


def overwrite(buffer: bytearray, offset: int, data: bytes | bytearray) -> None:
    """Copy data into a buffer, which grows as needed. ``offset`` must not exceed its length."""
    if len(data) <= STEP_BYTES:
        buffer[offset : offset + len(data)] = data
        return
    for start in range(0, len(data), STEP_BYTES):
        overwrite(buffer, offset + start, data[start : start + STEP_BYTES])
