"""The clocks of in-process servers: real time, which a test can move forward.

Server and program have one wall clock: the server calls ``time.time()`` at each reading, and moves
time by moving that, with time-machine. So TTLs, TIME and stream IDs also follow freezegun and
``mock.patch("time.time")``. The monotonic clock is the server's own and must not follow them: under
a frozen clock, BLPOP would never time out.
"""

from __future__ import annotations

import contextlib
import datetime
import sys
import time
from collections.abc import Callable, Iterator
from datetime import timedelta
from functools import partial
from types import BuiltinFunctionType
from typing import TYPE_CHECKING, Any, Final

from pyredis.testing import current
from pyredis.testing.errors import UsageError, require

if TYPE_CHECKING:
    from pyredis.testing.runtime import Runtime

_BEHIND_MAX_NS: Final = 5_000_000_000
"""How far a ``GroupClock`` may fall behind. Without a bound, a script never times out."""


def _unpatched_monotonic() -> Callable[[], int]:
    # freezegun replaces every module attribute that refers to time.monotonic or time.perf_counter,
    # and may be active during this import. It does not replace clock_gettime or look into partials.
    if hasattr(time, "clock_gettime_ns"):
        return partial(time.clock_gettime_ns, time.CLOCK_MONOTONIC)
    original = getattr(time.perf_counter_ns, "__globals__", {}).get("real_perf_counter_ns")
    return partial(original or time.perf_counter_ns)


real_ns = _unpatched_monotonic()
"""Return real monotonic time in nanoseconds, even while a test has patched the ``time`` module."""
_real_time: Final = partial(time.time)


def _is_list_mock(function: object) -> bool:
    return isinstance(getattr(function, "side_effect", None), Iterator)


class _MovedMock:
    """Takes the place of a mock of ``time.time``, and adds an offset.

    The end of the patch that has installed the mock also removes this object.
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
        move = object()
        self._moves[move] = partial(shift, -duration)
        if mover not in self._movers:
            self._movers.add(mover)
            current.at_end(mover.rewind)
        current.at_end(partial(self._take_back, move))

    def _take_back(self, move: object) -> None:
        if undo := self._moves.pop(move, None):
            undo()

    def _shift_function(self) -> Any:
        """Return the function that moves whatever ``time.time`` reads now."""
        if frozen := getattr(sys.modules.get("freezegun.api"), "freeze_factories", None):
            return frozen[-1].tick
        if not isinstance(time.time, BuiltinFunctionType) and not _is_list_mock(time.time):
            if not isinstance(time.time, _MovedMock):
                time.time = _MovedMock(time.time)
            return time.time.shift
        # A clock of our own besides the test's would break the order of time-machine's stack.
        machine = require("time_machine", "Moving time")
        travellers = machine.traveller_stack
        if not travellers:
            self._travel = machine.travel(_real_time(), tick=True)
            self._travel.start()
            _real_time()  # it ticks from the first reading on
        return travellers[-1].shift

    def leave(self, mover: MovableClock) -> None:
        self._movers.discard(mover)
        if not self._movers:
            while self._moves:
                _, undo = self._moves.popitem()
                undo()
            travel, self._travel = self._travel, None
            if travel is not None:
                # ``stop`` ends the innermost journey, and the test may have begun one since.
                stack = require("time_machine", "Moving time").traveller_stack
                stack.append(stack.pop(0))
                travel.stop()


_PROCESS_CLOCK: Final = _ProcessClock()


class MovableClock:
    """A ``Clock`` that runs in real time and can also be moved forward."""

    def __init__(self) -> None:
        self.wall_offset_us = 0  # only while it is private
        self.monotonic_offset_ns = 0
        self.is_private = False  # ``advance`` leaves the clock of the program alone
        self._lead_us: int | None = None  # see ``note_activity``
        self._is_idle = False

    def now_ms(self) -> int:
        """Return the wall clock time in Unix milliseconds."""
        return self.now_us() // 1000

    def now_us(self) -> int:
        """Return the wall clock time in Unix microseconds."""
        read = time.time
        if type(read) is BuiltinFunctionType:
            now_s = read()
        else:
            now_s = _real_time()
            # The values of a mock's list are meant for the program, which would miss them.
            with contextlib.suppress(Exception):  # a failing mock must not end the server's thread
                if not _is_list_mock(read) and isinstance(mocked_s := read(), int | float):
                    now_s = mocked_s
        now_us = int(now_s * 1e6 + 0.5) + self.wall_offset_us
        if self._is_idle and self._lead_us is not None:
            return min(now_us, (real_ns() + self.monotonic_offset_ns) // 1000 + self._lead_us)
        return now_us

    def note_activity(self) -> None:
        """Accept the wall clock as it is now: note how far it is ahead of the monotonic one."""
        self._is_idle = False
        if not self.is_private:
            self._lead_us = self.now_us() - (real_ns() + self.monotonic_offset_ns) // 1000

    def while_idle(self, function: Callable[[], object]) -> None:
        """Call ``function``, and hide a jump of the wall clock from it until the next activity.

        A test can thus patch in a later time without losing keys, if it sends no command meanwhile.
        """
        self._is_idle = True
        try:
            function()
        finally:
            self._is_idle = False

    def monotonic_ns(self) -> int:
        """Return the monotonic time in nanoseconds."""
        return real_ns() + self.monotonic_offset_ns

    def monotonic_ms(self) -> int:
        """Return the monotonic time in milliseconds."""
        return (real_ns() + self.monotonic_offset_ns) // 1_000_000

    def advance(self, duration_ms: int) -> None:
        """Move the monotonic clock and the wall clock of the process forward."""
        if self.is_private:
            self.wall_offset_us += duration_ms * 1000
        elif duration_ms:
            _PROCESS_CLOCK.move(self, timedelta(milliseconds=duration_ms))
        self.monotonic_offset_ns += duration_ms * 1_000_000
        self.note_activity()

    def rewind(self) -> None:
        """Return the wall clock to real time, unless another open server has moved it, too."""
        _PROCESS_CLOCK.leave(self)

    @contextlib.contextmanager
    def privately(self) -> Iterator[None]:
        """Let time pass for the nodes alone, while no client can see it, and then take it back."""
        self.is_private = True
        try:
            yield
        finally:
            self.is_private = False
            self.wall_offset_us = 0


class GroupClock(MovableClock):
    """The clock of a group's nodes. Its monotonic time waits at ``limit_ms``, if that is set."""

    limit_ms: int | None = None

    def program_ms(self) -> int:
        """Return the monotonic time without the limit, in milliseconds."""
        return super().monotonic_ms()

    def monotonic_ns(self) -> int:
        """Return the monotonic time in nanoseconds."""
        now_ns = real_ns() + self.monotonic_offset_ns
        if self.limit_ms is None or now_ns <= (limit_ns := self.limit_ms * 1_000_000):
            return now_ns
        return max(limit_ns, now_ns - _BEHIND_MAX_NS)

    def monotonic_ms(self) -> int:
        """Return the monotonic time in milliseconds."""
        return self.monotonic_ns() // 1_000_000


class Time:
    """The clock of a server or a group. It runs in real time, and a test can move it forward."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime

    def advance(self, duration: timedelta | float = 0, /, **units: float) -> None:
        """Move the time of the server and of the program forward, without sleeping.

        Give a ``timedelta``, a number of seconds, or the keywords of ``timedelta``::

            server.time.advance(seconds=3600)
            server.time.advance(days=1, minutes=5)

        When this returns, expired keys have been deleted and their ``expired`` events published,
        and blocking commands whose timeout has passed have their reply. TTLs, idle times, TIME and
        new stream IDs reflect the new time. So do ``time.time`` and ``datetime.now`` in this
        process, until the server is closed or reset, or the pytest test ends; ``time.monotonic``
        and other processes do not. This needs the package time-machine. A clock that the test has
        frozen or mocked is moved.

        Args:
            duration: A ``timedelta`` or a number of seconds. The resolution is one millisecond.
            **units: Keywords of ``timedelta``, such as ``milliseconds=200``. They are added to
                ``duration``.

        Raises:
            UsageError: The duration is negative or invalid, or the server has been closed.
            ImportError: time-machine is needed, but is not installed.
        """
        duration_ms = milliseconds(duration, units)
        with self._runtime.changing():
            self._runtime.advance(duration_ms)

    def rewind(self) -> None:
        """Return to real time, as closing the server does. Keys that have expired stay deleted."""
        with self._runtime.lock:
            self._runtime.clock.rewind()

    def now(self) -> datetime.datetime:
        """Return the server's current time, in UTC."""
        return datetime.datetime.fromtimestamp(self._runtime.clock.now_us() / 1e6, datetime.UTC)


def milliseconds(duration: timedelta | float, units: dict[str, float]) -> int:
    """Convert a ``timedelta`` or seconds, plus ``timedelta`` keywords, to milliseconds.

    Raises UsageError for an invalid duration.
    """
    try:
        if not isinstance(duration, timedelta):
            duration = timedelta(seconds=duration)
        total_s = (duration + timedelta(**units)).total_seconds()
    except TypeError, ValueError, OverflowError:
        raise UsageError(
            "A duration is a timedelta, or numbers of weeks, days, hours, minutes, seconds or "
            "milliseconds."
        ) from None
    if total_s < 0:
        raise UsageError("A duration cannot be negative.")
    return round(total_s * 1000)
