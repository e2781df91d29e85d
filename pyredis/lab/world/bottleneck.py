"""A link of limited bandwidth, which the connections of one route share.

Data crosses it in packets, so a large message arrives bit by bit, and the receiver can tell a slow
sender from a silent one. The connections take turns, which is about what TCP's congestion control
achieves: a bulk transfer delays a heartbeat on another connection by only one packet.
"""

from typing import Final, Protocol

from pyredis.lab.world.world import US_PER_S, World

_PACKETS_PER_S: Final = 50  # Real packets are smaller, but each costs the simulator an event.


class Sender(Protocol):
    """The sending end of a connection."""

    def on_crossed(self, packet: bytes) -> None:
        """Handle data that has crossed the link."""


class Bottleneck:
    """The queues in front of the link, one for each connection."""

    def __init__(self, world: World) -> None:
        self.bytes_per_s = 0  # 0: no limit
        self.queues: dict[Sender, bytearray] = {}  # in the order of their turns; none is empty
        self._world = world
        self._is_busy = False

    def add(self, sender: Sender, data: bytes) -> None:
        """Queue data behind the sender's earlier data."""
        self.queues.setdefault(sender, bytearray()).extend(data)
        if not self._is_busy:
            self._begin_packet()

    def drop(self, sender: Sender) -> None:
        """Discard a sender's data, since its connection is lost."""
        self.queues.pop(sender, None)

    def _begin_packet(self) -> None:
        self._is_busy = bool(self.queues)
        if not self._is_busy:
            return
        sender, queue = next(iter(self.queues.items()))
        size = len(queue)
        duration_us = 0
        if self.bytes_per_s:
            size = min(size, max(1, self.bytes_per_s // _PACKETS_PER_S))
            duration_us = size * US_PER_S // self.bytes_per_s
        self._world.after(duration_us, self._end_packet, sender, size)

    def _end_packet(self, sender: Sender, size: int) -> None:
        queue = self.queues.pop(sender, None)
        if queue is not None:
            packet = bytes(queue[:size])
            del queue[:size]
            if queue:
                self.queues[sender] = queue  # Its next turn follows those of all others.
            sender.on_crossed(packet)
        self._begin_packet()
