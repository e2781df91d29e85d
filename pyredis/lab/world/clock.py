"""The clocks of a simulated host, derived from virtual time, with optional drift and jumps.

A host has two clocks. The monotonic clock (``monotonic_*``) can run too fast or too slow (drift, in
parts per million). The wall clock (``now_*``) has the same drift, and can also jump. Both stand
still while a server processes a batch of events, because virtual time does. A member of a Raft
group is the exception: it sees the time that its syncs take.
"""

from typing import Final, Protocol

from pyredis.lab.world.world import US_PER_MS

EPOCH_MS: Final = 1_700_000_000_000
"""The initial value of the wall clock: 14 November 2023."""
UPTIME_MS: Final = 1000
"""The initial value of the monotonic clock. As on a real host, programs never read 0."""
_MILLION: Final = 1_000_000
_BASE_MS: Final = EPOCH_MS - UPTIME_MS  # the wall clock when the host was booted
_BASE_US: Final = _BASE_MS * US_PER_MS


class TimeSource(Protocol):
    """What a clock is derived from; usually the ``World``."""

    @property
    def now_us(self) -> int:
        """The virtual time."""


class SimClock:
    """The ``Clock`` of one simulated host."""

    __slots__ = ("_base_us", "_since_us", "_world", "drift_ppm", "offset_us")

    def __init__(self, world: TimeSource) -> None:
        self._world = world
        self.offset_us = 0  # the sum of all jumps of the wall clock
        self.drift_ppm = 0
        self._since_us = 0  # when the drift was last set
        self._base_us = UPTIME_MS * US_PER_MS  # the monotonic clock at that time

    def monotonic_us(self) -> int:
        """Return the monotonic clock in microseconds, including drift."""
        passed_us = self._world.now_us - self._since_us
        return self._base_us + passed_us + passed_us * self.drift_ppm // _MILLION

    def monotonic_ns(self) -> int:
        """Return the monotonic clock in nanoseconds, including drift."""
        if not self.drift_ppm:
            return (self._world.now_us - self._since_us + self._base_us) * 1000
        return self.monotonic_us() * 1000

    def now_us(self) -> int:
        """Return the wall clock as Unix time in microseconds."""
        return _BASE_US + self.offset_us + self.monotonic_us()

    def now_ms(self) -> int:
        """Return the wall clock as Unix time in milliseconds."""
        if not self.drift_ppm:
            monotonic_us = self._world.now_us - self._since_us + self._base_us
            return _BASE_MS + (self.offset_us + monotonic_us) // US_PER_MS
        return _BASE_MS + (self.offset_us + self.monotonic_us()) // US_PER_MS

    def jump(self, change_us: int) -> None:
        """Move the wall clock forward, or back if ``change_us`` is negative."""
        self.offset_us += change_us

    def drift(self, ppm: int) -> None:
        """Make both clocks run fast by ``ppm`` parts per million from now on (slow if negative)."""
        self._base_us = self.monotonic_us()
        self._since_us = self._world.now_us
        self.drift_ppm = ppm

    def until_us(self, time_ms: int) -> int:
        """Return the virtual time at which the monotonic clock will reach ``time_ms``."""
        wait_us = time_ms * US_PER_MS - self.monotonic_us()
        if not self.drift_ppm:
            return self._world.now_us + wait_us
        # ``monotonic_us`` rounds down, so it has no exact inverse. Divide, rounding up, and then
        # step back to the last instant at which the clock is still short of the time.
        wanted_us = time_ms * US_PER_MS - self._base_us
        rate_ppm = _MILLION + self.drift_ppm
        passed_us = (wanted_us * _MILLION + rate_ppm - 1) // rate_ppm
        while passed_us + passed_us * self.drift_ppm // _MILLION >= wanted_us:
            passed_us -= 1
        return self._since_us + passed_us + 1
