"""How the time of a batch is divided between the clients and the work that they leave behind.

A command can leave work for later: a value to free, a key to expire, bytes for a replica to read.
Redis gives such work a fixed amount in each iteration of its loop, which is enough at its speed.
Here, busy clients would create the work faster than a fixed amount removes it. So the loop has
this rule:

    The clients of a batch get one *time slice*. Then each kind of work that is behind gets a
    *share*, which is three times as long as the batch has taken so far.

The work therefore keeps up if removing it costs at most three times as much as creating it. Under
overload the clients wait, and no queue grows.

A share has an upper limit, so that a batch stays short. But a command cannot be interrupted, and
may overrun the slice by any amount. The rest of its share is then a *debt*, which the shares of
later batches pay. The client that caused the debt waits until then, while the others are served.

Nothing here waits for time to pass. Under a stopped clock, work goes on until none is left.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pyredis.engine.sessions.session import Session

TIME_SLICE_NS: Final = 10_000_000
SHARE_FACTOR: Final = 3
SHARE_MAX_NS: Final = SHARE_FACTOR * TIME_SLICE_NS
SHARE_MIN_NS: Final = 500_000
"""The share in a batch without requests. It is long compared with the cost of an empty batch."""

_SLICE_TO_SYNC_RATIO: Final = 30
_SLICE_MAX_NS: Final = 100_000_000


class Budget:
    """The account of one engine's time."""

    def __init__(self, clock_ns: Callable[[], int]) -> None:
        self.clock_ns = clock_ns
        self.start_ns = 0  # when the current batch began
        self.unread_since_ms: int | None = None  # set by the shell while clients await their turn
        self.is_behind = False  # some work has taken a share, in this batch or in the last
        self.sync_ns = 0  # how long the last batch that left clients unread has waited for the disk
        self.debts_ns: dict[Session, int] = {}
        self._granted_ns = 0  # the sum of the shares since ``settle``

    def slice_ns(self) -> int:
        """Return for how many nanoseconds a batch may serve its clients."""
        if self.is_behind:
            return TIME_SLICE_NS
        # If each batch ends with a sync, short batches would spend much of their time on that.
        return min(max(_SLICE_TO_SYNC_RATIO * self.sync_ns, TIME_SLICE_NS), _SLICE_MAX_NS)

    def take_share_ns(self) -> int:
        """Return for how many nanoseconds the caller may now do work that is behind."""
        earned_ns = SHARE_FACTOR * (self.clock_ns() - self.start_ns)
        share_ns = min(max(earned_ns, SHARE_MIN_NS), SHARE_MAX_NS)
        self._granted_ns += share_ns
        self.is_behind = True
        return share_ns

    def catch_up(self, step: Callable[[], bool]) -> None:
        """Repeat a short piece of work for one share, or until it returns False: none is left."""
        end_ns = self.take_share_ns() + self.clock_ns()
        while step():
            overrun_ns = self.clock_ns() - end_ns
            if overrun_ns >= 0:
                self._granted_ns += overrun_ns
                return

    def debt_for_ns(self, spent_ns: int) -> int:
        """Return the debt that a client's turn of this duration causes, or 0."""
        return SHARE_FACTOR * max(0, spent_ns - TIME_SLICE_NS) if self.is_behind else 0

    def add_debt(self, session: Session, debt_ns: int) -> None:
        """Record that a client must wait for shares of this total length."""
        self.debts_ns[session] = self.debts_ns.get(session, 0) + debt_ns
        self.is_behind = True

    def settle(self) -> list[Session]:
        """Divide a batch's shares equally among the debts, and return the clients that are free."""
        self.is_behind = self._granted_ns > 0
        debts_ns = self.debts_ns
        for session in debts_ns:
            debts_ns[session] -= self._granted_ns // len(debts_ns)
        self._granted_ns = 0
        # If no work has needed a share, all of it has caught up, and nothing is owed any more.
        free = [each for each in debts_ns if debts_ns[each] <= 0 or not self.is_behind]
        for session in free:
            del debts_ns[session]
        return free
