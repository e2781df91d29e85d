"""Timer deadlines and retry backoff for the state machines.

Timers fire at their deadline, whereas Redis polls at 10 Hz. Each rule of a state machine is a
function that does what is due and returns when it must be called next, or ``NEVER``. The earliest
of these times is the state machine's deadline. An unresponsive server is therefore detected exactly
when its timeout expires.

Remote state has no deadline and must be polled: whether a port is open again, whether a peer has
detected the failure, whether INFO shows a promotion. Such polls use exponential backoff, where the
delay is half of the time elapsed so far:

    0, 10, 20, 30, 45, 67, 100, 150, ... milliseconds after the start

At most a third of the total wait is thus due to polling. The delay is capped, so a condition that
lasts for hours costs only one request per period.
"""

from typing import Final

NEVER: Final = 1 << 62
"""A deadline that is never reached."""

SHORTEST_MS: Final = 10


def next_retry_ms(since_ms: int, last_ms: int, longest_ms: int) -> int:
    """Return the time of the next retry, with exponential backoff capped at ``longest_ms``.

    ``since_ms`` is when the wait began, and ``last_ms`` is the time of the previous attempt.
    """
    return last_ms + max(SHORTEST_MS, min(longest_ms, (last_ms - since_ms) // 2))
