"""The connection of a simulated client: finding a server, pipelines, timeouts and error replies.

A client of several servers (``to primary``) sends ROLE to each in turn until it finds a primary. It
searches again after a timeout, or after an error such as READONLY.

A connection also observes its server at the instant when that sends a reply. No real client could
do so, but the checks need the server's state from before the reply has crossed the network.
"""

from collections import Counter
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.protocol.client.replies import Failure, Push, Reply, ReplyReader
from pyredis.protocol.resp import encode_command

if TYPE_CHECKING:
    from pyredis.lab.clients.load import Load
    from pyredis.lab.clients.workload import Request
    from pyredis.lab.world.network import Endpoint, SimNetwork
    from pyredis.lab.world.world import World

_RECONNECT_ERRORS: Final = (
    "READONLY",
    "MASTERDOWN",
    "LOADING",
    "NOREPLICAS",
    "UNBLOCKED",
    "MISCONF",
)
"""After these errors a client searches for the primary again."""


class ReplyPosition(NamedTuple):
    """A server's name, replication ID and offset at the time when it sent a reply."""

    node: str
    time_us: int
    replid: str
    offset: int


class Pipeline(NamedTuple):
    """Requests that are sent together. All replies but the last matter only if they are errors."""

    requests: list[Request]
    on_reply: Callable[[Reply], None]
    """Called when the last reply arrives. It decides whether to call ``handle_error``."""
    is_transaction: bool = False
    """If true, the first error replaces the last reply, because it says more than EXECABORT."""
    blocks_us: int = 0
    """How long the server may block, which is added to the timeout."""
    on_executed: Callable[[str], None] | None = None
    """Called with the server's name as it replies without error, even if the client has left."""
    on_reply_sent: Callable[[bytes], None] | None = None
    """Called with the bytes that the server sends while the client awaits the last reply."""


class Connection:
    """A connection that is opened again as needed, and carries one pipeline at a time.

    A subclass finds its server in another way by overriding ``connect`` and ``opened``. It need not
    retry: whenever an operation is due and the connection is closed, ``connect`` is called again.
    """

    def __init__(
        self,
        world: World,
        network: SimNetwork,
        load: Load,
        port: int,
        position_of: Callable[[Endpoint], ReplyPosition],
    ) -> None:
        """Create a closed connection. ``position_of`` inspects the server that owns an endpoint."""
        self.load = load
        self.endpoint: Endpoint | None = None
        self.established = 0  # how often it has connected to a server for its operations
        self.errors: Counter[str] = Counter()  # by their first word
        self.on_error: Callable[[str, str], None] | None = None  # gets the server and the error
        self.on_disconnect: Callable[[], None] | None = None

        self._world = world
        self._network = network
        self._host = network.host(load.name)
        self._port = port
        self._position_of = position_of

        # Connecting
        self._has_found_server = False
        self._needs_auth = False  # the next request is the first on a data server's connection
        self._established_us = 0
        self._disconnections = 0
        self._retry_us = 0  # the earliest time to connect
        self._deadline_us = 0  # for connecting, or for the replies

        # The pipeline in progress
        self._reader = ReplyReader()
        self._pipeline: Pipeline | None = None
        self._replies_missing = 0
        self._transaction_error: Failure | None = None

        # Observing the servers
        self._position: ReplyPosition | None = None
        self._on_executed: dict[Endpoint, Callable[[str], None]] = {}  # by the server's end

    @property
    def is_ready(self) -> bool:
        """Whether the server has been found, and has answered all requests."""
        return self._has_found_server and self._pipeline is None

    @property
    def is_waiting(self) -> bool:
        """Whether the connection is being opened, or a reply is missing."""
        return self.endpoint is not None and not self.is_ready

    @property
    def position(self) -> ReplyPosition:
        """The state of the server when it sent the latest reply."""
        assert self._position is not None
        return self._position

    def hash_tag(self) -> str:
        """Return the hash tag, with braces, that all keys must contain; "" outside a cluster."""
        return ""

    def prepare(self) -> bool:
        """Time out or connect if that is due. Return whether an operation can be sent now."""
        now_us = self._world.now_us
        if self.endpoint is None:
            if now_us >= self._retry_us:
                self.connect()
        elif self.is_waiting:
            if now_us > self._deadline_us:
                self.close()
        elif now_us - self._established_us >= self.load.lifetime_us:
            self.close()
            self.connect()
        return self.is_ready

    # Finding the server

    @property
    def next_target(self) -> str:
        """The server to ask next. The targets take turns."""
        return self.load.targets[self._disconnections % len(self.load.targets)]

    def connect(self) -> None:
        """Begin the search for the server."""
        self.open(self.next_target, self._port)

    def open(self, host: str, port: int) -> None:
        """Start connecting to a data server or a Sentinel. On success, ``opened`` is called."""
        self._needs_auth = False
        self._reader = ReplyReader()
        self._deadline_us = self._world.now_us + self.load.timeout_us
        self.endpoint = self._network.connect(self, self._host, host, port)

    def opened(self, endpoint: Endpoint) -> None:
        """Start using a new connection, and check the server's ROLE if a primary is needed."""
        self.use(endpoint)
        if self.load.finds_primary:
            self.send(Pipeline([[b"ROLE"]], self._on_role_reply))

    def use(self, endpoint: Endpoint) -> None:
        """Choose a newly connected server for the operations, and start observing its replies."""
        self.established += 1
        self._established_us = self._world.now_us
        self._has_found_server = True
        self._needs_auth = bool(self.load.password)
        endpoint.peer.on_send = self._observe_reply

    def _on_role_reply(self, reply: Reply) -> None:
        is_primary = isinstance(reply, list) and reply[:1] == [b"master"]
        if not is_primary:
            self.close()

    # Disconnecting

    def close(self) -> None:
        """Close the connection; the next operation tries the next server."""
        endpoint = self.endpoint
        self.reset()
        if endpoint is not None:
            endpoint.close()

    def lost(self, endpoint: Endpoint, reason: str) -> None:
        """Try the next server after a lost connection. A pending write stays unacknowledged."""
        if endpoint is self.endpoint:
            self.reset()

    def reset(self) -> None:
        """Forget the server and the pipeline, because the connection is closed or lost."""
        if self.on_disconnect is not None:
            self.on_disconnect()
        self.endpoint = None
        self._has_found_server = False
        self._pipeline = None
        self._disconnections += 1
        self._retry_us = self._world.now_us + self.load.retry_us

    # Requests and replies

    def send(self, pipeline: Pipeline) -> None:
        """Send a pipeline, preceded by AUTH if the server does not have the password yet."""
        assert self.endpoint is not None
        requests = pipeline.requests
        if self._needs_auth:
            self._needs_auth = False
            requests = [[b"AUTH", self.load.password.encode()], *requests]
        if pipeline.on_executed is not None:
            self._on_executed[self.endpoint.peer] = pipeline.on_executed
        self._pipeline = pipeline
        self._replies_missing = len(requests)
        self._transaction_error = None
        self._deadline_us = self._world.now_us + self.load.timeout_us + pipeline.blocks_us
        self.endpoint.send(b"".join(map(encode_command, requests)))

    def drained(self, endpoint: Endpoint) -> None:
        """Do nothing: the client does not track its send queue."""

    def received(self, endpoint: Endpoint, data: bytes) -> None:
        """Parse and handle incoming replies."""
        endpoint.acknowledge(len(data))
        if endpoint is not self.endpoint:
            return
        self._reader.receive(data)
        for reply in self._reader.replies():
            if self._pipeline is not None and not isinstance(reply, Push):
                self._on_reply(self._pipeline, reply)
            if endpoint is not self.endpoint:
                return  # The reply has made the client leave this server.

    def _on_reply(self, pipeline: Pipeline, reply: Reply) -> None:
        self._replies_missing -= 1
        if self._replies_missing == 0:
            self._pipeline = None
            pipeline.on_reply(reply if self._transaction_error is None else self._transaction_error)
        elif not pipeline.is_transaction:
            self.handle_error(reply)
        elif isinstance(reply, Failure) and self._transaction_error is None:
            self._transaction_error = reply

    def handle_error(self, reply: Reply) -> None:
        """If a reply is an error, count it, and leave a server that cannot serve the client."""
        if not isinstance(reply, Failure):
            return
        kind = reply.partition(" ")[0]
        self.errors[kind] += 1
        if self.on_error is not None and self._position is not None:
            self.on_error(self._position.node, reply)
        if kind in _RECONNECT_ERRORS and self.load.finds_primary:
            self.close()

    def is_redirection(self, reply: Reply) -> bool:
        """Return whether a reply is an error that ``handle_error`` follows to another server."""
        return False

    def _observe_reply(self, server_end: Endpoint, data: bytes) -> None:
        """Record the server's state as it sends a reply, and call the pipeline's observers."""
        on_executed = self._on_executed.pop(server_end, None)
        has_error = data.startswith(b"-") or b"\n-" in data
        if on_executed is not None and not has_error:
            on_executed(server_end.host.name)
        if server_end.peer is not self.endpoint:
            return  # The client has left this server.
        self._position = self._position_of(server_end)
        pipeline = self._pipeline
        if pipeline is not None and pipeline.on_reply_sent and self._replies_missing == 1:
            pipeline.on_reply_sent(data)
