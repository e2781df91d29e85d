"""The time of a group: real time, unless the test calls ``time.advance`` or has given a ``speed``.

Time then passes in *steps*. A step moves the program's clock forward at once, and the nodes follow
from deadline to deadline (``GroupRuntime.poll``). Between two steps, clients are served.

A step is 100 ms. The nodes' clock waits for them, so neither a step nor a stall makes several
timers due at once, which would split Sentinels' votes. A new group forms in such steps, on a clock
of its own, and the fault search takes them while all clients wait.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from pyredis.testing.clock import GroupClock
from pyredis.testing.groups.network import Network
from pyredis.testing.order import Order
from pyredis.testing.runtime import Runtime

if TYPE_CHECKING:
    from pyredis.testing.faults import CheckedFault
    from pyredis.testing.groups.group import InProcessGroup
    from pyredis.testing.node import InProcessNode

STEP_MS: Final = 100
SIMULATED_MIN_MS: Final = 60_000  # of a long ``advance``, at its start
_SIMULATED_END_MS: Final = 3000  # and at its end
_NOTICEABLE_MS: Final = 1000  # a partition or a pause of this length has held back heartbeats
_CHECK_S: Final = 0.02  # between two looks at a group that runs in real time


class GroupRuntime(Runtime):
    """A runtime whose nodes exchange heartbeats, so that their clock cannot simply jump."""

    clock: GroupClock

    def __init__(self, group: InProcessGroup, speed: int) -> None:
        super().__init__(Order(), GroupClock())
        self.group = group
        self._speed = speed
        self.network = Network(self.clock)
        self.horizon_ms = SIMULATED_MIN_MS  # the time in which the group reacts to any fault
        self.unfired: dict[CheckedFault, int] = {}  # partitions and pauses, and when they began
        self._movers = 0  # the calls that are inside ``moving``

    def seed_of(self, node: InProcessNode, starts: int) -> bytes:
        """Return a seed that follows from the test's, since IDs decide which replica is chosen."""
        assert self.order is not None
        return f"{self.order.seed} {self.nodes.index(node)} {starts}".encode()

    # Steps

    @contextlib.contextmanager
    def moving(self) -> Iterator[None]:
        """Let the nodes' clock wait at each deadline, until ``poll`` has run what is due then.

        A stall of the process thus changes nothing for the nodes. Otherwise the timers of all
        Sentinels would be due together afterwards, and each would vote for itself.
        """
        self._movers += 1
        self.clock.limit_ms = self.clock.monotonic_ms() + 1
        try:
            self.poll()
            yield
        finally:
            with self.lock:  # A cancelled task gets here without the lock.
                self._movers -= 1
                if not self._movers:
                    self.clock.limit_ms = None

    def simulate(self, duration_ms: int) -> None:
        """Take a step of at most ``STEP_MS``. Call this inside ``moving``."""
        self._fire_isolations()
        self.clock.advance(duration_ms)
        if duration_ms and not self.clock.is_private:
            self.group._notice_skipped_time()
        self.poll()

    def step_at_speed(self) -> float:
        """Serve the clients, and take a step if the group's ``speed`` is more than 1.

        Return the real time that must pass before the next call, in seconds.
        """
        self.catch_up()
        if self._speed == 1:
            self.simulate(0)
            return _CHECK_S
        self.simulate(STEP_MS)
        # The clock also runs during the wait, which accounts for a speed of 1.
        return STEP_MS / 1000 / (self._speed - 1)

    def poll(self) -> None:
        """Let the nodes catch up with the program's time."""
        if self._running:
            return
        clock = self.clock
        end_ms = clock.program_ms()
        self._run_due()
        while self._movers:
            clock.limit_ms = max(clock.monotonic_ms() + 1, self.due_ms() or end_ms)
            if clock.limit_ms > end_ms:
                break
            self._run_due()

    def _run_due(self) -> None:
        """Deliver lagging data that is due, and run queued work and timers."""
        if self.network.lags:
            self.network.release()
        if self.unfired:
            self._fire_isolations(_NOTICEABLE_MS)
        if self.ready:
            self.run()
        # Each node's messages arrive before the next node's timer runs. Otherwise two Sentinels
        # whose timers fall into the same millisecond would both become candidates.
        now_ms, wall_ms = self.clock.monotonic_ms(), self.clock.now_ms()
        for node in self.nodes:
            if node.is_due_at(now_ms, wall_ms):
                self.ready.append(node)
                self.run()

    def due_ms(self) -> int | None:
        """Return the monotonic time of the next timer, cron tick or lagging data, or None."""
        due_ms = super().due_ms()
        if due_ms is None or not self.network.lags:
            return due_ms
        return min(due_ms, self.network.due_ms())

    def sleep(self, duration_s: float) -> None:
        """Release the lock for a real time. Raises UsageError if the group is closed meanwhile."""
        self._changed.wait(duration_s)
        self.check_open()

    def notice_input(self) -> None:
        """Mark all partitions and pauses as fired, since the client may have met them."""
        self._fire_isolations()

    def _fire_isolations(self, min_age_ms: int = 0) -> None:
        """Mark the partitions and pauses of at least this age as fired."""
        for fault, start_ms in list(self.unfired.items()):
            if self.clock.monotonic_ms() - start_ms >= min_age_ms:
                del self.unfired[fault]
                fault.fire()

    # ``time.advance``

    def advance(self, duration_ms: int) -> None:
        """Move the clock forward. The middle of a long duration is skipped: it changes nothing."""
        skipped_ms = duration_ms - self.horizon_ms - _SIMULATED_END_MS
        with self.moving():
            if skipped_ms > 0:
                self._pass(self.horizon_ms)
                self._skip(skipped_ms)
                duration_ms = _SIMULATED_END_MS
            self._pass(duration_ms)
        super().advance(0)

    def _pass(self, duration_ms: int) -> None:
        """Take steps until the duration has passed, including the real time that they take."""
        clock = self.clock
        start_us, start_ms = clock.now_us(), clock.program_ms()
        passed_ms = 0
        while passed_ms < duration_ms:
            step_ms = min(STEP_MS, duration_ms - passed_ms)
            self.catch_up()
            self.simulate(step_ms)
            # Real time counts only if both clocks show it: the wall clock may be frozen or mocked.
            shown_ms = min((clock.now_us() - start_us) // 1000, clock.program_ms() - start_ms)
            passed_ms = max(passed_ms + step_ms, shown_ms)

    def _skip(self, duration_ms: int) -> None:
        # Replication measures how long a peer has been silent, so it must discount the skipped
        # time. Sentinel and the cluster measure how long a ping has been waiting for its reply,
        # and healthy nodes have answered every ping by now.
        for node in self.nodes:
            if node.is_running:
                for discount in node.engine.on_stall:
                    discount(duration_ms)
        self.clock.limit_ms = self.clock.monotonic_ms() + duration_ms
        self.clock.advance(duration_ms)
