"""The event log of a run that is being recorded, and the translation of addresses to names."""

import re
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Callable

    from pyredis.lab.story.format import Event, EventType
    from pyredis.lab.world.network import SimNetwork

_ID_OR_ADDRESS: Final = re.compile(
    r"\b(?P<id>[0-9a-f]{40})\b|(?P<host>\[[0-9a-f:.]+\]|[\w.]+):2?6379\b"
)


class EventLog:
    """The events recorded so far."""

    def __init__(self, clock: Callable[[], int]) -> None:
        """``clock`` returns the time of the story in microseconds."""
        self.events: list[Event] = []
        self.last_major_us = -1  # the time of the last major event
        self._clock = clock

    @property
    def now_us(self) -> int:
        """The current time of the story."""
        return self._clock()

    def add(
        self,
        type_: EventType,
        node: str,
        text: str,
        cause: int | None = None,
        *,
        major: bool,
        **more: Any,
    ) -> Event:
        """Add an event at the current time, and return it. ``more`` has the keys of its type."""
        event: Event = {
            "id": len(self.events),
            "time": self.now_us,
            "type": type_,
            "node": node,
            "text": text,
            "cause": cause,
            "major": major,
        }
        event.update(more)  # type: ignore[typeddict-item]
        self.events.append(event)
        if major:
            self.last_major_us = event["time"]
        return event


class SimEventLog(EventLog):
    """The events of a simulation, and for each node the event that causes its next action.

    It implements ``Names``.
    """

    def __init__(self, network: SimNetwork) -> None:
        super().__init__(lambda: network.world.now_us)
        self.ids: dict[str, str] = {}  # the names of Sentinels and cluster nodes, by ID
        self.inputs: dict[str, int] = {}  # by node: the message or command that it handles next
        self.contexts: dict[str, int | None] = {}  # by node: the cause of what it sends now
        self.orders: dict[str, int] = {}  # by node: a major request since its last decision
        self._network = network

    def host(self, address: str, port: int = 0) -> str:
        """Return the scenario's name for an IP address or host name, or ``address`` if unknown."""
        found = self._network.find(address)
        return address if found is None else found.name

    def named(self, text: str) -> str:
        """Replace the IDs and the ``host:port`` addresses in a text by the names of the nodes."""
        return _ID_OR_ADDRESS.sub(self._name, text)

    def _name(self, match: re.Match[str]) -> str:
        if node_id := match["id"]:
            return self.ids.get(node_id, node_id[:8])
        return self.host(match["host"].strip("[]"))
