"""The network between the members of a student's Raft group.

It carries whole messages, each with a delay of its own, so they can overtake each other. During a
fault it also loses and repeats them. That is harsher than TCP, and is what the paper assumes.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from random import Random
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.lab.exercises.algorithms.raft_member import ELECTION_TIMEOUT_US
from pyredis.lab.world.world import US_PER_MS, US_PER_S, World

if TYPE_CHECKING:
    from pyredis.lab.exercises.algorithms.raft_recorder import RaftRecorder
    from pyredis.lab.run.narrator import Content

_DELAY_MIN_US: Final = 5 * US_PER_MS
_DELAY_MAX_US: Final = 30 * US_PER_MS

# While the network is unreliable:
_COPIES: Final = (0, 1, 1, 1, 2)  # how often a message arrives; one of these is drawn
_LATE_CHANCE: Final = 0.4  # that it may take as long as an election timeout

_REPLAYED_MESSAGES: Final = 2
_REPLAY_WINDOW: Final = 40  # They are drawn from this many of the latest messages to a member.


class Route(NamedTuple):
    """One direction between two members."""

    sender: str
    receiver: str


class Packet(NamedTuple):
    """A message on its way."""

    route: Route
    content: Content  # how the story describes it
    deliver: Callable[[], None]  # called for each copy that arrives


class Network:
    """Delivers packets in virtual time, and records them."""

    def __init__(self, world: World, rngs: Mapping[str, Random], recorder: RaftRecorder) -> None:
        """``rngs`` has a generator for each member, which decides the fate of its messages."""
        self._world = world
        self._rngs = rngs
        self._recorder = recorder
        # Faults overlap, so a route is listed once for each fault that blocks it.
        self._blocked: list[Route] = []
        self._unreliable_faults = 0
        self._replayable: dict[str, deque[Packet]] = {
            receiver: deque(maxlen=_REPLAY_WINDOW) for receiver in rngs
        }

    def block(self, routes: Iterable[Route]) -> None:
        """Drop what is sent on these routes from now on. Packets under way still arrive."""
        self._blocked.extend(routes)
        self._recorder.set_blocked(self._blocked)

    def unblock(self, routes: Iterable[Route]) -> None:
        """Undo one call of ``block``."""
        for route in routes:
            self._blocked.remove(route)
        self._recorder.set_blocked(self._blocked)

    @contextmanager
    def unreliable(self) -> Iterator[None]:
        """Lose, repeat and delay packets at random, within a ``with`` block."""
        self._unreliable_faults += 1
        try:
            yield
        finally:
            self._unreliable_faults -= 1

    def send(self, packet: Packet) -> None:
        """Send a packet. Unless it is lost or only a heartbeat, keep a copy for ``replay_to``."""
        will_arrive = self._transmit(packet)
        is_heartbeat = not packet.content.description  # The narrator describes all other messages.
        if will_arrive and not is_heartbeat:
            note = f"a copy of its message at {self._world.now_us / US_PER_S:.3f} s"
            content = packet.content._replace(description=f"{packet.content.description} ({note})")
            self._replayable[packet.route.receiver].append(packet._replace(content=content))

    def replay_to(self, receiver: str) -> None:
        """Send a member a few of its earlier packets again."""
        recent = self._replayable[receiver]
        for packet in self._rngs[receiver].sample(recent, min(_REPLAYED_MESSAGES, len(recent))):
            self._transmit(packet)

    def _transmit(self, packet: Packet) -> bool:
        """Schedule the arrivals of a packet, and return whether there is any."""
        sender, receiver = packet.route
        rng = self._rngs[sender]
        copies = 1
        delay_max_us = _DELAY_MAX_US
        if self._unreliable_faults:
            copies = rng.choice(_COPIES)
            if rng.random() < _LATE_CHANCE:
                delay_max_us = ELECTION_TIMEOUT_US
        if copies == 0 or packet.route in self._blocked:
            self._recorder.add_message(sender, receiver, packet.content, delay_us=None)
            return False
        for _ in range(copies):
            delay_us = rng.randrange(_DELAY_MIN_US, delay_max_us)
            self._world.after(delay_us, packet.deliver)
            self._recorder.add_message(sender, receiver, packet.content, delay_us)
        return True
