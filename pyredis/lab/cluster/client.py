"""A simulated cluster client that, like redis-py, learns slot owners and follows redirections.

It uses the keys of one slot, and asks any node for CLUSTER SLOTS to find their owner. MOVED sends
it to another node permanently, and ASK for one operation; the redirected operation is sent again
there. If the connection is lost or the node cannot serve, it asks the next node.
"""

from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.cluster.model.slots import tag_of
from pyredis.lab.clients.connection import Connection, Pipeline
from pyredis.protocol.client.replies import Failure, Reply, text

if TYPE_CHECKING:
    from pyredis.lab.world.network import Endpoint

_REDIRECTIONS_MAX: Final = 16  # as in redis-py


class _Address(NamedTuple):
    host: str
    port: int


class _Route(NamedTuple):
    """How the client came to the node that it uses."""

    owner: _Address  # of the slot, as far as the client knows
    redirections: int = 0  # of the current operation
    follows_ask: bool = False  # the node is not the owner, and serves only this operation


class ClusterConnection(Connection):
    """A connection to the node that serves one slot."""

    _route: _Route | None = None  # None while the owner is unknown
    _last_sent: Pipeline  # without ASKING

    def hash_tag(self) -> str:
        """Return the hash tag, with braces, that puts a key into this client's slot."""
        assert self.load.slot is not None
        return f"{{{tag_of(self.load.slot).decode()}}}"

    # Finding the owner

    def opened(self, endpoint: Endpoint) -> None:
        """Handle a new connection: ask for the slot's owner, or resend a redirected operation."""
        if self._route is None:
            self.send(Pipeline([[b"CLUSTER", b"SLOTS"]], self._on_slots_reply))
            return
        self.use(endpoint)
        if self._route.redirections:
            pipeline = self._last_sent
            if self._route.follows_ask:
                pipeline = pipeline._replace(requests=[[b"ASKING"], *pipeline.requests])
            super().send(pipeline)

    def _on_slots_reply(self, reply: Reply) -> None:
        if isinstance(reply, list):
            for first, last, (host, port, *_), *_ in reply:
                if first <= self.load.slot <= last:
                    owner = _Address(text(host), port)
                    self._move_to(owner, _Route(owner))
                    return
        self.close()

    def _move_to(self, node: _Address, route: _Route) -> None:
        self.close()
        self._route = route
        self.open(node.host, node.port)

    def reset(self) -> None:
        """Also forget the slot's owner, which may have failed."""
        super().reset()
        self._route = None

    # Following redirections

    def prepare(self) -> bool:
        """Return whether an operation can be sent now. After an ASK, first return to the owner."""
        if not super().prepare():
            return False
        assert self._route is not None
        direct = _Route(self._route.owner)
        if self._route.follows_ask:
            self._move_to(direct.owner, direct)
            return False
        self._route = direct
        return True

    def send(self, pipeline: Pipeline) -> None:
        """Send a pipeline, and keep it in case it is redirected."""
        self._last_sent = pipeline
        super().send(pipeline)

    def is_redirection(self, reply: Reply) -> bool:
        """Return whether a reply is MOVED or ASK."""
        return isinstance(reply, Failure) and reply.startswith(("MOVED ", "ASK "))

    def handle_error(self, reply: Reply) -> None:
        """Also follow a redirection, and leave a node that takes the cluster to be down."""
        if not isinstance(reply, Failure):
            return
        if self.is_redirection(reply):
            self._follow(reply)
            return
        super().handle_error(reply)
        if reply.startswith("CLUSTERDOWN"):
            self.close()

    def _follow(self, redirection: Failure) -> None:
        """Connect to the node that a redirection names, to send the last pipeline again."""
        assert self.endpoint is not None
        assert self._route is not None
        kind, _slot, target = redirection.split(" ")
        self.errors[kind] += 1
        redirections = self._route.redirections + 1
        if redirections > _REDIRECTIONS_MAX:
            self.close()
            return
        host, _, port = target.rpartition(":")
        node = _Address(host or self.endpoint.peer.host.address, int(port))
        if kind == "ASK":
            self._move_to(node, _Route(self._route.owner, redirections, follows_ask=True))
        else:
            self._move_to(node, _Route(node, redirections))
