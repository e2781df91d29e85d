"""Partitions and delays between real processes, without a proxy and without privileges.

Every connection between two nodes is a *link* of the node that has opened it: a replica's link to
its primary, a Sentinel's links, a link of the cluster bus. ``FaultyLinks`` sits between that node's
state machine and its sockets, and queues the traffic of both directions. So neither end receives
anything while a route is blocked, and both find out by their own timeouts. As in TCP, no byte is
lost: what has waited arrives in order once the route is open, unless the link was given up.

Clients are not affected, and neither is MIGRATE, which connects as a client.
"""

import asyncio
import math
from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from pyredis.base.interfaces.machine import (
    Action,
    Close,
    Connect,
    Event,
    Hold,
    Lost,
    Received,
    Resume,
    Tick,
)
from pyredis.testbed.routes import BLOCKED

Delays = Callable[[str], tuple[float, float]]
"""Returns the delays in seconds of the routes to a peer and from it."""


@dataclass
class _Link:
    peer: str
    outgoing: deque[tuple[float, Action]] = field(default_factory=deque)  # with the time queued
    incoming: deque[tuple[float, Event]] = field(default_factory=deque)
    is_closed: bool = False  # by the state machine, which must get no more events
    is_held: bool = False  # by the state machine

    @property
    def is_waiting_to_connect(self) -> bool:
        return bool(self.outgoing) and isinstance(self.outgoing[0][1], Connect)


class FaultyLinks:
    """A filter for the actions and events of one state machine's outbound links."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        perform: Callable[[Iterable[Action]], None],
        deliver: Callable[[Event], None],
        peer_at: Callable[[str, int], str],
        delays: Delays,
    ) -> None:
        """Filter between a driver's ``perform`` and a state machine's ``deliver``.

        ``peer_at`` returns the name of the node at a host and port.
        """
        self._loop = loop
        self._perform = perform
        self._deliver = deliver
        self._peer_at = peer_at
        self._delays = delays
        self._links: dict[int, _Link] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._timer_s = math.inf

    def perform(self, actions: Iterable[Action]) -> None:
        """Pass the state machine's actions to the driver, each as soon as its route allows."""
        for action in actions:
            number = action.link
            if isinstance(action, Connect):
                self._links[number] = _Link(self._peer_at(action.host, action.port))
            link = self._links.get(number)
            if link is None:
                self._perform([action])
            elif isinstance(action, (Hold, Resume)):
                link.is_held = isinstance(action, Hold)
                self._perform([action])
                if link.incoming:
                    self._loop.call_soon(self.flush)  # no event may be delivered inside a batch
            elif isinstance(action, Close) and link.is_waiting_to_connect:
                del self._links[number]  # the peer never learns of this attempt
            else:
                link.is_closed = isinstance(action, Close)
                link.outgoing.append((self._loop.time(), action))
                self._send(number, link)

    def deliver(self, event: Event) -> None:
        """Pass an event of the driver to the state machine, as soon as its route allows."""
        if isinstance(event, Tick) or (link := self._links.get(event.link)) is None:
            self._deliver(event)
            return
        link.incoming.append((self._loop.time(), event))
        self._receive(event.link, link)
        if link.incoming and isinstance(event, Received) and self._inbound_delay_s(link) == BLOCKED:
            self._perform([Hold(event.link)])  # the rest piles up at the sender, as it would in TCP

    def flush(self) -> None:
        """Pass on whatever is due. Call it outside of a batch, whenever the delays have changed."""
        self._timer_s = math.inf
        for number, link in list(self._links.items()):
            self._send(number, link)
            is_wanted = link.incoming and not link.is_held and not link.is_closed
            if is_wanted and self._inbound_delay_s(link) != BLOCKED:
                self._perform([Resume(number)])
                self._receive(number, link)

    def numbers(self, peer: str) -> list[int]:
        """Return the numbers of the links to a peer."""
        return [number for number, link in self._links.items() if link.peer == peer]

    def _inbound_delay_s(self, link: _Link) -> float:
        _, back_s = self._delays(link.peer)
        return back_s

    def _send(self, number: int, link: _Link) -> None:
        there_s, back_s = self._delays(link.peer)
        while link.outgoing:
            queued_s, action = link.outgoing[0]
            is_stalled = isinstance(action, Connect) and back_s == BLOCKED  # no SYN-ACK arrives
            if is_stalled or not self._is_due(queued_s, there_s):
                return
            link.outgoing.popleft()
            if isinstance(action, Close):
                self._links.pop(number, None)
            self._perform([action])

    def _receive(self, number: int, link: _Link) -> None:
        while link.incoming and not link.is_closed and not link.is_held:
            queued_s, event = link.incoming[0]
            if not self._is_due(queued_s, self._inbound_delay_s(link)):
                return
            link.incoming.popleft()
            if isinstance(event, Lost):
                del self._links[number]
            self._deliver(event)

    def _is_due(self, queued_s: float, delay_s: float) -> bool:
        """Return whether a delay has passed. If not, schedule a ``flush`` for its end."""
        due_s = queued_s + delay_s
        if due_s <= self._loop.time():
            return True
        if due_s < self._timer_s:
            if self._timer is not None:
                self._timer.cancel()
            self._timer = self._loop.call_at(due_s, self.flush)
            self._timer_s = due_s
        return False
