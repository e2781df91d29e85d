"""A simulated cluster client that, like redis-py, learns slot owners and follows redirections.

It uses the keys of one slot, and asks any node for CLUSTER SLOTS to find their owner. MOVED sends
it to another node permanently, and ASK for one operation; the redirected operation is sent again
there. If the connection is lost or the node cannot serve, it asks the next node.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.cluster.model.slots import tag_of
from pyredis.lab.clients.client import ReplyPosition, SimClient
from pyredis.protocol.client.replies import Failure, Reply, text

if TYPE_CHECKING:
    from pyredis.lab.clients.workload import Operation
    from pyredis.lab.world.network import Endpoint

_REDIRECTIONS_MAX: Final = 16  # as in redis-py
_ASKING: Final = [b"ASKING"]


class _Address(NamedTuple):
    host: str
    port: int


class SimClusterClient(SimClient):
    """A client whose keys are in one slot."""

    _REDIRECTIONS = ("MOVED ", "ASK ")
    _owner: _Address | None = None  # of the slot, as far as it knows
    _follows_ask = False  # connected here because of an ASK
    _redirections = 0  # since the last operation that was served
    _sent: Operation  # the last operation, without ASKING
    _on_sent_reply: Callable[[Reply], None]  # the callback for its last reply
    _resend: Operation | None = None  # to resend once connected
    on_served: Callable[[SimClusterClient, ReplyPosition], None] | None = None
    """Called for each acknowledged write."""

    def hash_tag(self) -> str:
        """Return the hash tag, with braces, that puts a key into this client's slot."""
        assert self.load.slot is not None
        return f"{{{tag_of(self.load.slot).decode()}}}"

    # Finding the owner

    def _connect(self) -> None:
        self._follows_ask = False
        if self._owner is None:
            super()._connect()
        else:
            self._open(*self._owner)

    def opened(self, endpoint: Endpoint) -> None:
        """Handle a new connection: ask for the slot's owner, or resend a redirected operation."""
        if self._owner is None:
            self._ask([[b"CLUSTER", b"SLOTS"]], self._on_slots_reply)
            return
        self._use(endpoint)
        if self._resend is not None:
            requests, self._resend = self._resend, None
            self._ask(requests, self._on_sent_reply)

    def _on_slots_reply(self, reply: Reply) -> None:
        self._leave()
        if not isinstance(reply, list):
            return
        for first, last, (host, port, *_), *_ in reply:
            if first <= self.load.slot <= last:
                self._owner = _Address(text(host), port)
                self._connect()

    def _leave(self) -> None:
        """Close the connection; the next operation asks the next node for the owner."""
        super()._leave()
        self._forget()

    def lost(self, endpoint: Endpoint, reason: str) -> None:
        """Handle a lost connection, and forget the slot's owner, which may have failed."""
        if endpoint is self._endpoint:
            self._forget()
        super().lost(endpoint, reason)

    def _forget(self) -> None:
        self._owner = self._resend = None
        self._redirections = 0

    # Following redirections

    def _operate(self) -> None:
        self._redirections = 0
        if self._follows_ask:
            owner = self._owner
            self._leave()
            self._owner = owner
            self._connect()
        else:
            super()._operate()

    def _ask(self, requests: Operation, on_last: Callable[[Reply], None]) -> None:
        self._sent = [each for each in requests if each is not _ASKING]
        self._on_sent_reply = on_last
        super()._ask(requests, on_last)

    def _acknowledge(self, mark: ReplyPosition) -> None:
        super()._acknowledge(mark)
        if self.on_served is not None and self.user is None:  # WAIT may have delayed a recorded one
            self.on_served(self, mark)

    def _note_error(self, reply: Reply) -> None:
        if not isinstance(reply, Failure):
            return
        kind, *words = reply.split(" ")
        if kind not in ("MOVED", "ASK"):
            super()._note_error(reply)
            if kind == "CLUSTERDOWN":
                self._leave()
            return
        self.errors[kind] += 1
        _slot, target = words
        self._follow(target, is_ask=kind == "ASK")

    def _follow(self, target: str, *, is_ask: bool) -> None:
        """Connect to the "host:port" of a redirection, to send the last operation again."""
        endpoint = self._endpoint
        owner = self._owner
        redirections = self._redirections + 1
        if endpoint is None or redirections > _REDIRECTIONS_MAX:
            self._leave()
            return
        host, _, port = target.rpartition(":")
        address = _Address(host or endpoint.peer.host.address, int(port))
        self._leave()
        self._redirections = redirections
        self._follows_ask = is_ask
        self._owner = owner if self._follows_ask else address
        self._resend = [_ASKING, *self._sent] if self._follows_ask else self._sent
        self._open(*address)
