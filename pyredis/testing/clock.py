"""The clocks of in-process servers: real time, which a test can move forward.

Server and program have one wall clock: the server calls ``time.time()`` at each reading, and moves
time by moving that, with time-machine. So TTLs, TIME and stream IDs also follow freezegun and
``mock.patch("time.time")``. The monotonic clock is the server's own and must not follow them: under
a frozen clock, BLPOP would never time out.
"""

from __future__ import annotations

import contextlib
import sys
import time
from collections.abc import Callable, Iterator
from datetime import timedelta
from functools import partial
from types import BuiltinFunctionType
from typing import Any, Final

from pyredis.testing import current
from pyredis.testing.errors import require


def _unpatched_monotonic() -> Callable[[], int]:
    # freezegun replaces every module attribute that refers to time.monotonic or time.perf_counter,
    # and may be active during this import. It does not replace clock_gettime or look into partials.
    if hasattr(time, "clock_gettime_ns"):
        return partial(time.clock_gettime_ns, time.CLOCK_MONOTONIC)
    original = getattr(time.perf_counter_ns, "__globals__", {}).get("real_perf_counter_ns")
    return partial(original or time.perf_counter_ns)


real_ns = _unpatched_monotonic()
"""Return real monotonic time in nanoseconds, even while a test has patched the ``time`` module."""


def _is_list_mock(function: object) -> bool:
    return isinstance(getattr(function, "side_effect", None), Iterator)


class _MovedMock:
    """Takes the place of a mock of ``time.time``, and adds an offset. The end of the patch that
    has installed the mock removes this, too.
    """

    def __init__(self, mock: Callable[[], float]) -> None:
        self._mock = mock
        self._offset = timedelta()

    def __call__(self) -> float:
        return self._mock() + self._offset.total_seconds()

    def shift(self, duration: timedelta) -> None:
        self._offset += duration


class _ProcessClock:
    """The wall clock of this process. It returns to real time when its last mover has left."""

    def __init__(self) -> None:
        self._movers: set[MovableClock] = set()
        self._moves: dict[object, Callable[[], object]] = {}  # what takes each move back
        self._travel: Any = None

    def move(self, mover: MovableClock, duration: timedelta) -> None:
        shift = self._shift_function()
        shift(duration)
        self._moves[move := object()] = partial(shift, -duration)
        if mover not in self._movers:
            self._movers.add(mover)
            current.at_end(mover.rewind)
        current.at_end(lambda: self._moves.pop(move, lambda: None)())

    def _shift_function(self) -> Any:
        """Return the function that moves whatever ``time.time`` reads now."""
        if frozen := getattr(sys.modules.get("freezegun.api"), "freeze_factories", None):
            return frozen[-1].tick
        if not isinstance(time.time, BuiltinFunctionType) and not _is_list_mock(time.time):
            if not isinstance(time.time, _MovedMock):
                time.time = _MovedMock(time.time)
            return time.time.shift
        # A clock of our own beside the test's would break the order of time-machine's stack.
        library = require("time_machine", "Moving time")
        if not library.traveller_stack:
            self._travel = library.travel(time.time_ns() / 1e9, tick=True)
            self._travel.start()
            time.time_ns()  # it ticks from the first reading on
        return library.traveller_stack[-1].shift

    def leave(self, mover: MovableClock) -> None:
        self._movers.discard(mover)
        if not self._movers:
            while self._moves:
                self._moves.popitem()[1]()
            travel, self._travel = self._travel, None
            if travel is not None:
                # ``stop`` ends the innermost journey, and the test may have begun one since.
                stack = sys.modules["time_machine"].traveller_stack
                stack.append(stack.pop(0))
                travel.stop()


_PROCESS_CLOCK: Final = _ProcessClock()


class MovableClock:
    """A ``ports.system.Clock`` that runs in real time and can also be moved forward."""

    __slots__ = ("_is_private", "monotonic_offset_ns", "wall_offset_us")

    def __init__(self) -> None:
        self.wall_offset_us = 0  # only inside ``privately``
        self.monotonic_offset_ns = 0
        self._is_private = False

    def now_ms(self) -> int:
        """Return the wall clock time in Unix milliseconds."""
        return self.now_us() // 1000

    def now_us(self) -> int:
        """Return the wall clock time in Unix microseconds."""
        read = time.time
        try:
            # The values of a mock's list are meant for the program, which would miss them.
            if type(read) is BuiltinFunctionType or not _is_list_mock(read):
                return int(read() * 1e6 + 0.5) + self.wall_offset_us
        except Exception:
            pass  # a replacement that fails must not end the server's thread
        return time.time_ns() // 1000 + self.wall_offset_us

    def monotonic_ns(self) -> int:
        """Return the monotonic time in nanoseconds."""
        return real_ns() + self.monotonic_offset_ns

    def monotonic_ms(self) -> int:
        """Return the monotonic time in milliseconds."""
        return (real_ns() + self.monotonic_offset_ns) // 1_000_000

    def advance(self, duration_ms: int) -> None:
        """Move the monotonic clock and the wall clock of the process forward."""
        if self._is_private:
            self.wall_offset_us += duration_ms * 1000
        elif duration_ms:
            _PROCESS_CLOCK.move(self, timedelta(milliseconds=duration_ms))
        self.monotonic_offset_ns += duration_ms * 1_000_000

    def rewind(self) -> None:
        """Return the wall clock to real time, unless another open server has moved it, too."""
        _PROCESS_CLOCK.leave(self)

    @contextlib.contextmanager
    def privately(self) -> Iterator[None]:
        """Let time pass for the nodes alone, while no client can see it, and then take it back."""
        self._is_private = True
        try:
            yield
        finally:
            self._is_private, self.wall_offset_us = False, 0
