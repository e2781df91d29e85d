"""The state of one client connection: identity, protocol version, modes and pending output.

A session has no socket. The event loop feeds the client's bytes to the engine, and after each batch
sends what the engine left in ``out``. The modes of a connection (unauthenticated, inside MULTI,
subscribed under RESP2, monitor, blocked, replies off) are stored here and enforced by the engine,
mostly through admission checks (``gates.py``). An ordinary session has no such checks and pays for
none.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, ClassVar, Final, Literal, NamedTuple, Protocol

from pyredis.base.interfaces.machine import Address, ShellConnection
from pyredis.base.sizes import instance_size
from pyredis.data.structures.allocation import OBJECT_BYTES, queued_request_bytes
from pyredis.protocol.requests import RequestReader

if TYPE_CHECKING:
    from pyredis.data.keyspace.database import Database
    from pyredis.engine.sessions.tracking import Tracker
    from pyredis.protocol.specs.registry import Entry

REPLY_ON, REPLY_OFF, REPLY_SKIP_NEXT, REPLY_SKIP = range(4)
_LIST_BYTES: Final = 56  # the size of the list ``out`` without its items
_QUEUE_BYTES: Final = 300  # approximate size of a client's entry in a key's wait queue
_REPLY_BUFFER_BYTES: Final = 16 * 1024  # the buffer that Redis reserves for a client's replies


@dataclass(slots=True, eq=False, repr=False)
class Block:
    """The value that a command handler returns to block its client.

    - ``keys``: wake the client when one of these gets a value of type ``kind`` (any type if None).
      The command then runs again, with ``argv`` if given and otherwise with the same arguments.
    - ``deadline_ms``: the monotonic time of the timeout, or 0 for none.
    - ``on_timeout``: the timeout reply, or a function that returns it. It is also sent at once
      where blocking is impossible (MULTI, scripts).
    - ``on_removal``: also wake the client when a key is deleted (along with its consumer group).
    - ``retry_ms``: a monotonic time at which to retry even if no key has changed, or 0 for none.
    - ``on_ack``: wake the client whenever a replica acknowledges an offset.
    - ``on_sync``: wake it on such acknowledgments and also after a local fsync.
    - ``freed``: wait until this many databases have been lazily freed
      (``LazyFree.freed_databases``).
    - ``parsed``: the parsed arguments, which the handler may use again when it is retried.
    """

    keys: tuple[bytes, ...]
    deadline_ms: int
    on_timeout: Any
    kind: type | None = None
    on_removal: bool = False
    argv: tuple[bytes, ...] | None = None
    retry_ms: int = 0
    on_ack: bool = False
    on_sync: bool = False
    freed: int = 0
    parsed: Any = None

    def timeout_reply(self) -> Any:
        """Return the reply that the client gets if its blocking command times out."""
        return self.on_timeout() if callable(self.on_timeout) else self.on_timeout


@dataclass(slots=True, eq=False, repr=False)
class Blocked:
    """The state of a blocked session: its command, what it waits for, and since when."""

    block: Block
    entry: Entry
    argv: list[bytes]
    db: Database
    since_ns: int
    number: int  # the sequence number of this wait
    group: dict[Session, None]  # the ``Waiters.for_*`` group that the session is in
    allocated_bytes: int | None = None  # memory used by the wait; computed on first use


class QueueSize(NamedTuple):
    """The size of the first ``commands`` of a transaction."""

    commands: int = 0
    argument_bytes: int = 0
    memory_bytes: int = 0  # including the overhead of Python's objects


_EMPTY_QUEUE: Final = QueueSize()


class Fieldset(NamedTuple):
    """The fields that HIMPORT PREPARE has named."""

    places: dict[bytes, int]  # where each field's value stands in HIMPORT SET
    memory_bytes: int


_NO_FIELDSETS: Final[dict[bytes, Fieldset]] = {}  # shared, and never changed


class ReplicaState(Protocol):
    """The state of a connected replica, as seen by code outside the replication package."""

    acked_ms: int  # the monotonic time of its last sign of life
    buffered: list[bytes]  # the part of the stream that waits for its snapshot to be transferred
    buffered_bytes: int  # the total size of those pieces

    @property
    def attached(self) -> bool:
        """Whether the client has requested synchronization, and so is a replica."""
        ...

    @property
    def is_buffering(self) -> bool:
        """Whether the stream is held back, because the replica has yet to get or load its RDB."""
        ...

    @property
    def name(self) -> str:
        """The name of the replica in log messages."""
        ...


class Session:
    """State of one client. Created and owned by the engine."""

    in_script: ClassVar[bool] = False  # True for the pseudo-client that runs a script's commands

    __slots__ = (
        "address",
        "asking",
        "authenticated",
        "blocked",
        "calls",
        "channels",
        "closing",
        "connection",
        "created_ms",
        "db",
        "dirty_exec",
        "fieldsets",
        "follows_redirects",
        "from_primary",
        "gates",
        "has_input",
        "held_bytes",
        "id",
        "inputs",
        "is_import_source",
        "is_preempted",
        "is_special",
        "last_command",
        "last_ms",
        "lib_name",
        "lib_ver",
        "measured_bytes",
        "measured_pieces",
        "monitor",
        "multi",
        "multi_sizes",
        "must_obey",
        "name",
        "names_bytes",
        "no_evict",
        "no_touch",
        "obuf_soft_since_ms",
        "out",
        "patterns",
        "peer_gate",
        "postponed",
        "query_peak_bytes",
        "queued",
        "reader",
        "readonly",
        "received_bytes",
        "refill",
        "replica",
        "reply_mode",
        "requests",
        "resp3",
        "restricted",
        "sees_data",
        "sent_bytes",
        "shard_channels",
        "tracker",
        "unsent_bytes",
        "unsent_pieces",
        "user",
        "wanted_bytes",
        "wants_debugger",
        "watching",
        "write_offset",
    )

    def __init__(self, number: int, db: Database, address: Address, monotonic_ms: int) -> None:
        self.id = number
        self.address = address
        self.created_ms = monotonic_ms
        self.last_ms = monotonic_ms
        self.received_bytes = self.sent_bytes = 0
        self.inputs = self.requests = 0  # reads that returned data, and the requests in them
        self.calls = 0  # commands that have run, including those of its transactions and scripts
        self.name = b""
        self.lib_name = b""
        self.lib_ver = b""
        self.user: bytes | None = b"default"  # None means no ACL restrictions
        self.authenticated = True
        # An *obeyed* session (Redis: ``mustObeyClient``) replays commands that were already
        # accepted: it is the primary or the AOF loader.
        self.must_obey = False
        self.restricted: Gate | None = None  # the ACL check of a user with limited permissions
        self.peer_gate: Gate | None = None  # confines another node to its protocol's commands
        self.resp3 = False
        self.db = db
        self.reader = RequestReader()
        self.has_input = False  # the reader holds bytes of an unfinished request
        self.is_preempted = False  # its time slice is used up, so its input has to wait
        self.out: list[bytes] = []
        self.queued = False  # The session is already in ``Engine.with_output``.
        self.measured_bytes = 0  # the bytes of ``out`` that ``output_bytes`` has counted so far
        self.measured_pieces = 0
        self.unsent_bytes = 0  # output that the socket has not accepted yet
        self.unsent_pieces = 0
        self.sees_data = False  # ``out`` may depend on the dataset: see held_output.py
        self.held_bytes = 0  # output that must not be sent yet
        self.obuf_soft_since_ms: int | None = None
        self.closing: Literal["", "reply", "now"] = ""  # "reply": once the output is sent
        self.gates: tuple[Gate, ...] = ()
        self.is_special = False  # Its mode needs the general path; see ``gates.py``.
        self.reply_mode = REPLY_ON
        self.follows_redirects = False  # CLIENT CAPA redirect
        self.is_import_source = False
        self.wants_debugger = False  # SCRIPT DEBUG is on; as in Redis, RESET does not end that
        self.no_touch = False
        self.readonly = False  # it has sent READONLY
        self.asking: bool | None = None  # True from ASKING on, False while the next command runs
        self.no_evict = False
        self.monitor = False
        self.tracker: Tracker | None = None  # its CLIENT TRACKING options
        self.multi: list[tuple[Entry, list[bytes]]] | None = None
        self.multi_sizes = _EMPTY_QUEUE  # the size of the queued commands measured so far
        # Why EXEC will fail: a watched key has changed ("cas"), or a command was rejected.
        self.dirty_exec: Literal["", "cas", "error"] = ""
        self.watching: dict[tuple[Database, bytes], bool] = {}
        # Each subscription records the user who made it, since a client can change its user later.
        self.channels: dict[bytes, bytes | None] = {}
        self.patterns: dict[bytes, bytes | None] = {}
        self.shard_channels: dict[bytes, bytes | None] = {}
        self.fieldsets = _NO_FIELDSETS
        self.names_bytes = 0  # used by subscriptions, watched keys, tracked prefixes and fieldsets
        self.blocked: Blocked | None = None
        self.postponed = False  # its next command waits for a pause, measurement or script to end
        self.last_command: Entry | None = None
        self.wanted_bytes = 0  # bytes still missing from the argument being read
        self.query_peak_bytes = 0
        self.connection: ShellConnection | None = None  # None once the shell has closed it
        self.replica: ReplicaState | None = None  # its state, if it is a replica of this server
        self.from_primary = False  # it carries the primary's replication stream
        self.refill: Callable[[], None] | None = None  # appends to ``out`` when all is sent
        self.write_offset = 0  # the offset of the replication stream after its last write

    def output_bytes(self) -> int:
        """Return the size of ``out`` in bytes. Amortized O(1) per chunk: each is measured once."""
        out = self.out
        pieces = len(out)
        if pieces == self.measured_pieces:
            return self.measured_bytes
        if pieces < self.measured_pieces:
            self.measured_bytes = self.measured_pieces = 0
        if pieces == self.measured_pieces + 1:  # a subscriber is measured after each message
            self.measured_bytes += len(out[-1])
        else:
            self.measured_bytes += sum(map(len, out[self.measured_pieces :]))
        self.measured_pieces = pieces
        return self.measured_bytes

    def transaction_size(self) -> QueueSize:
        """Return the size of the commands that are queued for EXEC.

        Amortized O(1) per argument: each is measured once.
        """
        if self.multi is None:
            return _EMPTY_QUEUE
        measured, length, allocated_bytes = self.multi_sizes
        for _, argv in self.multi[measured:]:
            length += sum(map(len, argv))
            allocated_bytes += queued_request_bytes(argv)
        self.multi_sizes = QueueSize(len(self.multi), length, allocated_bytes)
        return self.multi_sizes

    def end_transaction(self) -> None:
        """Drop the queued commands."""
        self.multi = None
        self.multi_sizes = _EMPTY_QUEUE

    def put_fieldset(self, name: bytes, fieldset: Fieldset) -> None:
        """Add or replace a fieldset."""
        self.drop_fieldsets([name])
        if not self.fieldsets:
            self.fieldsets = {}
        self.fieldsets[name] = fieldset
        self.names_bytes += fieldset.memory_bytes

    def drop_fieldsets(self, names: Iterable[bytes] | None = None) -> int:
        """Forget these fieldsets, or all of them, and return how many there were."""
        found = [name for name in names or self.fieldsets if name in self.fieldsets]
        for name in found:
            self.names_bytes -= self.fieldsets.pop(name).memory_bytes
        return len(found)

    def memory_bytes(self) -> int:
        """Estimate the client's memory use: state, input, queued commands and output. O(1).

        Per-object overhead is included, since it far exceeds the content of small objects.
        """
        total = self.lasting_bytes() + self.reader.memory_bytes(OBJECT_BYTES) + self.held_bytes
        if self.out:
            # Redis puts short replies in a buffer that exists already, so they evict no client.
            ready_bytes = self.output_bytes() + OBJECT_BYTES * len(self.out)
            total += max(0, ready_bytes - _REPLY_BUFFER_BYTES)
        if self.unsent_bytes:
            total += self.unsent_bytes + OBJECT_BYTES * self.unsent_pieces
        if self.multi is not None:
            total += self.transaction_size().memory_bytes
        return total

    def lasting_bytes(self) -> int:
        """Return the part of ``memory_bytes`` that is neither input, output nor queued. O(1)."""
        total = _STATE_BYTES + self.names_bytes
        if self.name or self.lib_name or self.lib_ver:
            total += len(self.name) + len(self.lib_name) + len(self.lib_ver)
        blocked = self.blocked
        if blocked is not None:
            if blocked.allocated_bytes is None:
                keys = len(blocked.block.keys)
                blocked.allocated_bytes = queued_request_bytes(blocked.argv) + _QUEUE_BYTES * keys
            total += blocked.allocated_bytes
        return total

    @property
    def subscriptions(self) -> int:
        """The number of subscribed channels and patterns, as reported in SUBSCRIBE replies."""
        return len(self.channels) + len(self.patterns)

    @property
    def receives_stream(self) -> bool:
        """Whether the client receives a stream of commands, as a replica or a monitor."""
        return self.monitor or (self.replica is not None and self.replica.attached)

    @property
    def kind(self) -> Literal["normal", "replica", "pubsub", "master"]:
        """The client type. It is "master" for the link to the primary, or to a source of slots."""
        if self.replica is not None and self.replica.attached:
            return "replica"
        if self.must_obey and self.peer_gate is None:
            return "master"
        if self.channels or self.patterns or self.shard_channels:
            return "pubsub"
        return "normal"

    @property
    def is_node(self) -> bool:
        """Whether the client is a replica, a node of this Raft group or cluster, or a Sentinel."""
        # Only its name sets a Sentinel apart. Redis and Valkey use the same prefix as pyredis.
        is_sentinel = self.name.startswith(b"sentinel-")
        return is_sentinel or self.replica is not None or self.peer_gate is not None


_STATE_BYTES: Final = instance_size(Session) + instance_size(RequestReader) + _LIST_BYTES

Gate = Callable[..., Any]
