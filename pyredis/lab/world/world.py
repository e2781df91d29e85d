"""Virtual time and seeded randomness: the event queue of the discrete-event simulation.

Nothing in a simulation waits. The world keeps a heap of *events*, each a callback scheduled for an
instant of virtual time. ``run`` takes the earliest, advances the time to it, and runs the callback,
which may schedule more events. An idle hour costs nothing. Events of the same instant run in the
order in which they were scheduled, so the order never depends on random numbers, memory addresses
or the interpreter's hash seed.

Random numbers come from independent *streams*, one for each purpose (the delays between two hosts,
the faults, the load of one client ...), all derived from the seed. If one stream is used more than
before, the others still yield the same numbers. So a run stays recognizable when the shrinker
removes a part of it. Only integers are drawn, because for these ``random.Random`` gives the same
results on all Python versions and platforms.

Time is counted in microseconds from the start of the run.

Source: textbook discrete-event simulation; one seed for everything as in FoundationDB and
TigerBeetle.
"""

import random
from collections.abc import Callable
from hashlib import sha256
from heapq import heappop, heappush
from itertools import count
from typing import Any, Final

US_PER_MS: Final = 1000
US_PER_S: Final = 1_000_000
_RESERVED: Final = 100_000_000  # more events than a scenario can have steps

Call = Callable[..., None]


class World:
    """The virtual time, the event queue and the random generators of one run."""

    __slots__ = ("_added", "_heap", "_stopped", "now_us", "seed")

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.now_us = 0
        self._heap: list[tuple[int, int, Call, tuple[Any, ...]]] = []
        self._added = 0
        self._stopped = False

    def at(self, time_us: int, call: Call, *args: Any) -> None:
        """Schedule ``call(*args)`` for ``time_us``, or now if that has passed. O(log events)."""
        self._added += 1
        now_us = self.now_us
        heappush(self._heap, (time_us if time_us > now_us else now_us, self._added, call, args))

    def after(self, delay_us: int, call: Call, *args: Any) -> None:
        """Schedule ``call(*args)`` to run after ``delay_us`` of virtual time."""
        self._added += 1
        heappush(self._heap, (self.now_us + delay_us, self._added, call, args))

    def run(self, until_us: int) -> None:
        """Run all events up to ``until_us`` and advance the time to it, unless stopped early."""
        heap = self._heap
        self._stopped = False
        while heap and not self._stopped and heap[0][0] <= until_us:
            self.now_us, _, call, args = heappop(heap)
            call(*args)
        if not self._stopped:
            self.now_us = max(self.now_us, until_us)

    def next_us(self) -> int | None:
        """Return the time of the next event, or None if there is none."""
        return self._heap[0][0] if self._heap else None

    def reserve_order(self) -> Call:
        """Return a variant of ``at`` whose events are ordered as if they were scheduled now."""
        ranks = count(self._added + 1)
        self._added += _RESERVED

        def at(time_us: int, call: Call, *args: Any) -> None:
            heappush(self._heap, (max(time_us, self.now_us), next(ranks), call, args))

        return at

    def stop(self) -> None:
        """Make ``run`` return after the current event."""
        self._stopped = True

    def stream(self, purpose: str) -> random.Random:
        """Return a new random generator determined by the run's seed and the name ``purpose``."""
        digest = sha256(f"{self.seed}/{purpose}".encode()).digest()
        return random.Random(int.from_bytes(digest[:8], "big"))
