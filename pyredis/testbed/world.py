"""Real time behind the interface of the simulator's event scheduler, ``World``.

In the simulator a server starts instantly. A process needs a second, and more on a busy host. So
the scenario's clock can be stopped: later steps and the clients then wait, while the servers and
the network keep running. The clock also never passes the next step before that step has run, so the
interval between two steps is never shorter than the scenario says.
"""

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from typing import Any, Final

from pyredis.lab.clients.load import NEVER_US
from pyredis.lab.world.world import US_PER_MS, US_PER_S, World

_STOPPED_POLL_US: Final = 20 * US_PER_MS  # A callback that is nearly due must not spin in a stop.


class RealWorld:
    """A replacement for the simulator's ``World`` that runs on the event loop's clock."""

    def __init__(self, loop: asyncio.AbstractEventLoop, seed: int) -> None:
        self.stream = World(seed).stream  # the same random numbers as in the simulator
        self.next_step_us = NEVER_US
        self._loop = loop
        self._start_s = loop.time()
        self._stopped_us: int | None = None
        self._due_us = 0  # the scheduled time of the last callback
        self._is_over = False

    @property
    def now_us(self) -> int:
        """The microseconds since the start of the run, not counting stops of the clock."""
        if self._stopped_us is not None:
            return self._stopped_us
        return min(round((self._loop.time() - self._start_s) * US_PER_S), self.next_step_us)

    @contextlib.contextmanager
    def stopped(self) -> Iterator[None]:
        """Stop the scenario's clock for the duration of a ``with`` block."""
        before_us = self._stopped_us
        now_us = self.now_us
        self._stopped_us = now_us
        try:
            yield
        finally:
            self._start_s = self._loop.time() - now_us / US_PER_S
            self._stopped_us = before_us

    def end(self) -> None:
        """Cancel all scheduled callbacks."""
        self._is_over = True

    def at(self, time_us: int, call: Callable[..., None], *args: Any) -> None:
        """Schedule ``call(*args)`` on the event loop for the scenario time ``time_us``."""

        def run_if_due() -> None:
            if self._is_over:
                return
            left_us = time_us - self.now_us
            if left_us <= 0:
                self._due_us = time_us
                call(*args)
            else:
                least_us = 0 if self._stopped_us is None else _STOPPED_POLL_US
                self._loop.call_later(max(left_us, least_us) / US_PER_S, run_if_due)

        self._loop.call_soon(run_if_due)

    def after(self, delay_us: int, call: Callable[..., None], *args: Any) -> None:
        """Schedule a callback relative to the current one's due time, to keep rates exact."""
        self.at(max(self._due_us + delay_us, self.now_us), call, *args)
