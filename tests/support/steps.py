"""Measures work in executed lines of Python, which are the same on a fast and on a slow machine.

Work inside one call of a C function, such as a slice or a regular expression, counts as one line.
A test of such work uses an input so large that a quadratic algorithm exceeds pytest's timeout.
"""

import math
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Any

import pytest


@contextmanager
def at_most_lines(limit: float) -> Iterator[Callable[[], int]]:
    """Fail the test as soon as the block exceeds ``limit`` lines in the functions that it calls.

    Yields a function that returns the number of lines so far.
    """
    lines = 0

    def trace(frame: FrameType, event: str, arg: object) -> Any:
        nonlocal lines
        lines += event == "line"
        if lines > limit:
            pytest.fail(f"more than {limit:,} lines were executed")
        return trace

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        yield lambda: lines
    finally:
        sys.settrace(before)


def lines_of(call: Callable[[], object]) -> int:
    """Return the number of lines that a call executes."""
    with at_most_lines(math.inf) as count:
        call()
    return count()
