"""TILT mode: Sentinel stops acting when its own timing is unreliable.

Failure detection measures how long a server has been silent. If this process did not run for a
while (stopped, swapped out, a paused virtual machine), every server seems to have been silent. So
after such a gap Sentinel keeps monitoring, but for 30 seconds it marks no instance as down, starts
no failover, and answers "no" when asked whether a primary is down. See "TILT mode" in the Sentinel
documentation (Redis: ``sentinelCheckTiltCondition``).

TILT begins when one of these exceeds ``TILT-TRIGGER`` (2 s by default):

1. The time by which a deadline was missed, or that one iteration of the event loop took, for
   example because of a slow disk.
2. A jump of the wall clock, in either direction, relative to the monotonic clock. Timeouts use the
   monotonic clock, so setting the wall clock is harmless in itself. But it looks the same as a
   suspended host, whose monotonic clock stands still. Redis' Sentinel, which measures time with the
   wall clock, also enters TILT on such a jump.
"""

from pyredis.sentinel.model.events import TiltEntered, TiltExited, TiltReason
from pyredis.sentinel.model.shared import Shared


class Tilt:
    """The detector of stalls and clock jumps, which starts and ends TILT mode."""

    def __init__(self, shared: Shared) -> None:
        self.since_ms = 0  # when the last stall or clock jump was detected
        self.cause: TiltEntered | None = None  # the last stall or clock jump
        self.count = 0  # how often TILT has begun
        self._shared = shared
        self._clock_offset_ms: int | None = None  # wall time minus monotonic time, at the last step

    def check(self, now_ms: int, wall_ms: int, due_ms: int | None) -> bool:
        """Check both clocks at the start of a step. Return whether TILT has just begun or ended.

        ``now_ms`` is monotonic time and ``wall_ms`` wall clock time. ``due_ms`` is the deadline
        by which this step should have run, or None if nothing is monitored.
        """
        last_offset_ms = self._clock_offset_ms
        self._clock_offset_ms = wall_ms - now_ms
        if due_ms is not None and last_offset_ms is not None:
            # Both clocks run at the same rate, so their offset changes only if one of them jumps.
            jump_ms = abs(self._clock_offset_ms - last_offset_ms)
            stalled_ms = now_ms - due_ms
            gap_ms = max(stalled_ms, jump_ms)
            trigger_ms = self._shared.periods.tilt_trigger_ms
            if gap_ms > trigger_ms:
                reason = TiltReason.STALL if stalled_ms > jump_ms else TiltReason.CLOCK_JUMP
                return self._enter(now_ms, TiltEntered(reason, gap_ms, trigger_ms))
        if self._shared.in_tilt and now_ms >= self.ends_ms:
            self._shared.in_tilt = False
            self._shared.outbox.emit(TiltExited())
            self._shared.publish("warning", "-tilt", "#tilt mode exited")
            return True
        return False

    def _enter(self, now_ms: int, cause: TiltEntered) -> bool:
        """Begin TILT mode, or restart its 30 seconds. Return whether it has just begun."""
        self.since_ms = now_ms
        self.cause = cause
        if self._shared.in_tilt:
            return False
        self._shared.in_tilt = True
        self.count += 1
        self._shared.outbox.emit(cause)
        self._shared.publish("warning", "+tilt", "#tilt mode entered")
        return True

    @property
    def ends_ms(self) -> int:
        """The time at which TILT ends, unless another stall or clock jump extends it."""
        return self.since_ms + self._shared.periods.tilt_ms
