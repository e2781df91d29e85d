"""Real time, in the form that clients and routes of the simulator expect. Shell.

In the simulator a server starts in no time. A process needs a second, and more on a busy machine.
So the time of a scenario can be stopped: its later steps and its clients wait then, while the
servers and the network go on. And it does not pass the next step before that is taken, so that the
time from one step to the next is never shorter than the scenario says.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from typing import Any

from pyredis.sim.clients import NEVER_US
from pyredis.sim.world import US_PER_MS, US_PER_S, World


class RealWorld:
    """Takes the place of ``World``."""

    def __init__(self, loop: asyncio.AbstractEventLoop, seed: int) -> None:
        self.stream = World(seed).stream  # the same random numbers as in the simulator
        self.next_step_us = NEVER_US
        self._loop = loop
        self._start_s = loop.time()
        self._stopped_us: int | None = None
        self._due_us = 0  # of the last call
        self._is_over = False

    @property
    def now_us(self) -> int:
        """Microseconds since the start, without those in which the time was stopped."""
        if self._stopped_us is not None:
            return self._stopped_us
        return min(round((self._loop.time() - self._start_s) * US_PER_S), self.next_step_us)

    @contextlib.contextmanager
    def stopped(self) -> Iterator[None]:
        """The time does not pass inside."""
        before_us, now_us = self._stopped_us, self.now_us
        self._stopped_us = now_us
        try:
            yield
        finally:
            self._start_s = self._loop.time() - now_us / US_PER_S
            self._stopped_us = before_us

    def end(self) -> None:
        """Make no more calls."""
        self._is_over = True

    def at(self, time_us: int, call: Callable[..., None], *args: Any) -> None:
        """Have the event loop make a call at that time."""

        def look() -> None:
            if self._is_over:
                return
            left_us = time_us - self.now_us
            if left_us <= 0:
                self._due_us = time_us
                call(*args)
            else:
                least_us = 0 if self._stopped_us is None else 20 * US_PER_MS
                self._loop.call_later(max(left_us, least_us) / US_PER_S, look)

        self._loop.call_soon(look)

    def after(self, delay_us: int, call: Callable[..., None], *args: Any) -> None:
        """From such a call: the next one. The delay begins when it was due, so rates are kept."""
        self.at(max(self._due_us + delay_us, self.now_us), call, *args)
