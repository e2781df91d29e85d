"""The clocks of in-process servers: real time, plus an offset that a test can increase.

The wall clock calls ``time.time()`` at each reading, so TTLs, TIME and stream IDs follow freezegun,
time-machine and ``mock.patch("time.time")``. The monotonic clock must not follow them: under a
frozen clock, BLPOP would never time out.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial


def _unpatched_monotonic() -> Callable[[], int]:
    # freezegun replaces every module attribute that refers to time.monotonic or time.perf_counter,
    # and may be active during this import. It does not replace clock_gettime or look into partials.
    if hasattr(time, "clock_gettime_ns"):
        return partial(time.clock_gettime_ns, time.CLOCK_MONOTONIC)
    original = getattr(time.perf_counter_ns, "__globals__", {}).get("real_perf_counter_ns")
    return partial(original or time.perf_counter_ns)


real_ns = _unpatched_monotonic()
"""Return real monotonic time in nanoseconds, even while a test has patched the ``time`` module."""


class MovableClock:
    """A ``ports.system.Clock`` that runs in real time and can also be moved forward."""

    __slots__ = ("monotonic_offset_ns", "wall_offset_us")

    def __init__(self) -> None:
        self.wall_offset_us = 0
        self.monotonic_offset_ns = 0

    def now_ms(self) -> int:
        """Return the wall clock time in Unix milliseconds."""
        return (int(time.time() * 1e6 + 0.5) + self.wall_offset_us) // 1000

    def now_us(self) -> int:
        """Return the wall clock time in Unix microseconds."""
        return int(time.time() * 1e6 + 0.5) + self.wall_offset_us

    def monotonic_ns(self) -> int:
        """Return the monotonic time in nanoseconds."""
        return real_ns() + self.monotonic_offset_ns

    def monotonic_ms(self) -> int:
        """Return the monotonic time in milliseconds."""
        return (real_ns() + self.monotonic_offset_ns) // 1_000_000

    def advance(self, duration_ms: int) -> None:
        """Move both clocks forward."""
        self.wall_offset_us += duration_ms * 1000
        self.monotonic_offset_ns += duration_ms * 1_000_000
