"""Simulated connections between nodes: the simulator's counterpart of ``server/net/driver.py``.

A state machine (``pyredis/base/interfaces/machine.py``) returns the actions ``Connect``, ``Send``,
``Hold``, ``Resume`` and ``Close``, and receives the events ``Connected``, ``Received`` and
``Lost``. A link on hold is not read: data waits in the network, and at the sender once the window
is full.

Host names are resolved again for each link. The result of a lookup that outlives its link is used
for the next attempt.

Inbound links are numbered -1, -2, -3 and so on.
"""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from pyredis.base.interfaces.machine import (
    Accepted,
    Action,
    Address,
    Close,
    Connect,
    Connected,
    Event,
    Hold,
    Lost,
    Received,
    Resume,
    Send,
)
from pyredis.lab.world.dns import ipv6_of, is_address
from pyredis.lab.world.network import REFUSED, UNKNOWN_HOST

if TYPE_CHECKING:
    from pyredis.lab.nodes.node import SimNode
    from pyredis.lab.world.network import Endpoint

_LATE_ANSWER_US = 2_000_000  # ``LATE_ANSWER_S`` of net/link.py


class SimLinks:
    """The simulated connections (links) of one replication, Sentinel or cluster state machine.

    The ``state`` of a link's ``Endpoint`` is the link number.
    """

    def __init__(self, node: SimNode, deliver: Callable[[Event], None]) -> None:
        """Start without links. ``deliver`` is called with each link event, inside a batch."""
        self._node = node
        self._deliver = deliver
        self._endpoints: dict[int, Endpoint] = {}
        self._unread: dict[Endpoint, list[bytes]] = {}  # of links that are held
        self._accepted = 0
        self._incarnation = node.incarnation
        self._resolving: dict[int, Connect] = {}  # links that wait for a lookup
        self._late: dict[str, tuple[str, int]] = {}  # by name: an unused answer, and its expiry

    def perform(self, action: Action) -> None:
        """Carry out a state machine's network action, such as ``Connect`` or ``Send``."""
        if isinstance(action, Connect):
            node = self._node
            address, expiry_us = self._late.pop(action.host, ("", 0))
            if is_address(action.host):
                self._connect(action, action.host)
            elif node.world.now_us < expiry_us:
                self._connect(action, address)
            else:
                self._resolving[action.link] = action
                node.network.look_up(node.host, action.host, partial(self._resolved, action.host))
            return
        if isinstance(action, Close):
            self._resolving.pop(action.link, None)
        found = self._endpoints.get(action.link)
        if found is None:
            return
        if isinstance(action, Send):
            found.send(action.data)
        elif isinstance(action, Hold):
            self._unread.setdefault(found, [])
        elif isinstance(action, Resume):
            self._node.later(self._read_on, found)
        else:
            del self._endpoints[action.link]
            self._unread.pop(found, None)
            found.state = None
            found.close()

    def _resolved(self, name: str, address: str | None) -> None:
        node = self._node
        if not node.is_same_process(self._incarnation):
            return
        waiting = [action for action in self._resolving.values() if action.host == name]
        if address is not None and not waiting:
            self._late[name] = (address, node.world.now_us + _LATE_ANSWER_US)
        for action in waiting:
            if address is None:
                node.world.after(0, node.later, self._unresolved, action.link)
            else:
                del self._resolving[action.link]
                self._connect(action, address)

    def _unresolved(self, number: int) -> None:
        if number in self._resolving and self._node.is_same_process(self._incarnation):
            del self._resolving[number]
            self._deliver(Lost(number, UNKNOWN_HOST))

    def _connect(self, action: Connect, address: str) -> None:
        endpoint = self._node.network.connect(self._node, self._node.host, address, action.port)
        endpoint.state = action.link
        self._endpoints[action.link] = endpoint

    def holds(self, endpoint: Endpoint) -> bool:
        """Return whether the connection is one of this state machine's links."""
        return type(endpoint.state) is int and self._endpoints.get(endpoint.state) is endpoint

    def unsent_bytes(self, number: int) -> int:
        """Return the number of bytes in a link's send queue; 0 for an unknown link."""
        found = self._endpoints.get(number)
        return 0 if found is None else found.unsent_bytes

    def give_up(self, number: int, reason: str) -> None:
        """Close a link and deliver a ``Lost`` event for it to the state machine."""
        found = self._endpoints.get(number)
        if found is not None:
            found.close()
            self._node.later(self.lost, found, reason)

    def accepted(self, endpoint: Endpoint) -> None:
        """Register an inbound connection as a link and deliver ``Accepted``.

        The peer may have closed it while this process was paused. What it had sent is still read.
        """
        self._accepted -= 1
        endpoint.state = self._accepted
        self._endpoints[self._accepted] = endpoint
        self._deliver(Accepted(self._accepted, address_of(endpoint)))

    def opened(self, endpoint: Endpoint) -> None:
        """Deliver ``Connected`` for a link that has been established."""
        if type(endpoint.state) is int:
            self._deliver(Connected(endpoint.state, address_of(endpoint)))

    def received(self, endpoint: Endpoint, data: bytes) -> None:
        """Deliver ``Received`` for incoming data, or buffer the data if the link is on hold."""
        if endpoint in self._unread:
            self._unread[endpoint].append(data)
            return
        endpoint.acknowledge(len(data))
        if type(endpoint.state) is int:
            self._deliver(Received(endpoint.state, data))

    def _read_on(self, endpoint: Endpoint) -> None:
        """Deliver the bytes that arrived while reading from the link was suspended."""
        for data in self._unread.pop(endpoint, ()):
            self.received(endpoint, data)

    def lost(self, endpoint: Endpoint, reason: str) -> None:
        """Forget a broken link and deliver ``Lost``."""
        self._unread.pop(endpoint, None)
        if type(endpoint.state) is int and self._endpoints.pop(endpoint.state, None) is not None:
            self._deliver(Lost(endpoint.state, reason, reason == REFUSED))


def address_of(endpoint: Endpoint) -> Address:
    """Return the remote and local addresses of a connection, as seen from ``endpoint``."""
    peer = endpoint.peer.host.address
    own = endpoint.host.address
    if endpoint.is_ipv6:
        peer = f"[{ipv6_of(peer)}]"
        own = f"[{ipv6_of(own)}]"
    return Address(f"{peer}:{endpoint.peer.port}", f"{own}:{endpoint.port}", endpoint.port)
