"""TILT: we mistrust our own judgement, because time has been lost.

All we know of others is how long they have been silent. If this process did not run for a while
(frozen, swapped out, a paused virtual machine), everybody seems to have been silent, though it was
us who did not listen. So after such a gap we go on listening, but judge nobody and start nothing
for 30 seconds; asked whether a primary is down, we say no.

A shorter gap than ``TILT-TRIGGER`` is simply taken off everybody's silence (``lost_ms``). Redis'
Sentinel does not do so: with a short ``down-after-milliseconds`` it then takes everybody for dead.

Two signs:

1. A deadline is long past, or one turn of the event loop has taken that long, for example because
   of a slow disk.
2. The calendar has moved further than the steady clock, or back. Time is measured by the steady
   clock here, so a calendar that was set harms nothing by itself; but it is also what a suspended
   machine looks like, whose steady clock stands still while the others go on, and the two cannot be
   told apart. Redis' Sentinel, which measures by the calendar, does the same.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from sentinel.shared import Shared


class Tilt:
    """Watches how time passes."""

    def __init__(self, shared: Shared) -> None:
        self.since_ms = 0  # when the last sign was seen
        self.cause = ""  # what it was, for people
        self.count = 0  # how often TILT has begun
        self.lost_ms = 0  # how much time was lost before the present step
        self._shared = shared
        self._last: tuple[int, int] | None = None  # steady and calendar time of the last step

    def watch(self, now_ms: int, calendar_ms: int, due_ms: int | None) -> bool:
        """Compare the clocks at the beginning of a step; returns whether TILT has begun or ended.

        ``due_ms`` is when the step was wanted at the latest; None if there is nobody to watch.
        """
        shared, last = self._shared, self._last
        self._last = (now_ms, calendar_ms)
        trigger_ms = shared.periods.tilt_trigger_ms
        self.lost_ms = now_ms - due_ms if due_ms is not None and due_ms < now_ms else 0
        if due_ms is not None and last is not None:
            leap_ms = abs((calendar_ms - last[1]) - (now_ms - last[0]))
            if self.lost_ms > trigger_ms or leap_ms > trigger_ms:
                self.since_ms = now_ms
                self.cause = (
                    f"it has not run for {self.lost_ms} ms"
                    if self.lost_ms > leap_ms
                    else f"its calendar has jumped by {leap_ms} ms"
                )
                if shared.in_tilt:
                    return False
                shared.in_tilt = True
                self.count += 1
                shared.publish("warning", "+tilt", "#tilt mode entered")
                return True
        if shared.in_tilt and now_ms >= self.ends_ms:
            shared.in_tilt = False
            shared.publish("warning", "-tilt", "#tilt mode exited")
            return True
        return False

    @property
    def ends_ms(self) -> int:
        """When it is over, if nothing new happens."""
        return self.since_ms + self._shared.periods.tilt_ms
