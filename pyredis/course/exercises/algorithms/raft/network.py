"""The network between the members of a student's Raft group.

It carries whole messages, each with a delay of its own, so they can overtake each other. During a
fault it also loses and repeats them. That is harsher than TCP, and is what the paper assumes.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from random import Random
from typing import Final, NamedTuple

from pyredis.course.exercises.algorithms.raft.checker import Drawn, RunChecker
from pyredis.lab.world.world import US_PER_MS, World

_DELAY_MIN_US: Final = 5 * US_PER_MS
_DELAY_MAX_US: Final = 30 * US_PER_MS

# While the network is unreliable:
_COPIES: Final = (0, 1, 1, 1, 2)  # how often a message arrives; one of these is drawn
_LATE_CHANCE: Final = 0.4  # the probability that a message may take as long as an election timeout
_LATE_DELAY_MAX_US: Final = 1000 * US_PER_MS


class Route(NamedTuple):
    """One direction between two members."""

    sender: str
    receiver: str


class Network:
    """Delivers messages in virtual time."""

    def __init__(self, world: World, rngs: Mapping[str, Random], checker: RunChecker) -> None:
        """``rngs`` has a generator for each member, which decides the fate of its messages."""
        self._world = world
        self._rngs = rngs
        self._checker = checker
        # Faults overlap, so a route is listed once for each fault that blocks it.
        self._blocked: list[Route] = []
        self._unreliable_faults = 0

    def block(self, routes: Iterable[Route]) -> None:
        """Drop what is sent on these routes from now on. Messages under way still arrive."""
        self._blocked.extend(routes)
        self._draw()

    def unblock(self, routes: Iterable[Route]) -> None:
        """Undo one call of ``block``."""
        for route in routes:
            self._blocked.remove(route)
        self._draw()

    def _draw(self) -> None:
        blocked = [list(route) for route in sorted(set(self._blocked))]
        self._checker.note(Drawn("", {"blocked": blocked, "slow": []}))

    @contextmanager
    def unreliable(self) -> Iterator[None]:
        """Lose, repeat and delay messages at random, within a ``with`` block."""
        self._unreliable_faults += 1
        try:
            yield
        finally:
            self._unreliable_faults -= 1

    def send(self, route: Route, deliver: Callable[[], None]) -> None:
        """Send a message. ``deliver`` is called for each copy that arrives."""
        if route in self._blocked:
            return
        rng = self._rngs[route.sender]
        copies = 1
        delay_max_us = _DELAY_MAX_US
        if self._unreliable_faults:
            copies = rng.choice(_COPIES)
            if rng.random() < _LATE_CHANCE:
                delay_max_us = _LATE_DELAY_MAX_US
        for _ in range(copies):
            self._world.after(rng.randrange(_DELAY_MIN_US, delay_max_us), deliver)
