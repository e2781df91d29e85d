"""One client as the engine sees it: identity, protocol, modes, and the output it is owed.

A session knows no socket. The shell feeds its bytes to the engine, and after each batch
sends what the engine left in ``out``. The modes a connection can be in (not yet
authenticated, inside MULTI, subscribed under RESP2, a monitor, blocked, replies off)
are data here and *gates* in ``gates.py``: a plain session has none and pays for none.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, ClassVar, Final, Protocol

from mypy_extensions import mypyc_attr

from pyredis.compiling import size_of
from pyredis.ports.machine import Address
from pyredis.protocol.resp import RequestReader
from pyredis.types.weight import OBJECT_BYTES, request_weight

if TYPE_CHECKING:
    from pyredis.clients.tracking import Tracker
    from pyredis.keyspace.database import Database
    from pyredis.specs.registry import Entry

REPLY_ON, REPLY_OFF, REPLY_SKIP_NEXT, REPLY_SKIP = range(4)
_QUEUE_BYTES: Final = 300  # what a client takes in the queue of a key that it waits for, about


@dataclass(slots=True)
class Block:
    """What a handler returns when it has to wait.

    ``keys`` wake the client when they come into being with a value of type ``kind`` (any
    when None); the command then runs again with the same arguments, or with ``argv``.
    ``deadline_ms`` is when it gives up, 0 for never. ``on_timeout`` is the reply then, and also at
    once where waiting is impossible (MULTI, scripts). With ``on_removal`` the client is
    woken by the key's deletion too (a consumer group that is gone). ``again_ms`` is a time at
    which to run the command again though no key has changed, 0 for none. Both times are by the
    steady clock. With ``on_ack`` the client is woken whenever a replica confirms something, with
    ``on_sync`` whenever our own disk does, too. ``freed`` has it wait until so many databases have
    been freed in the background (``LazyFree.done``).
    """

    keys: tuple[bytes, ...]
    deadline_ms: int
    on_timeout: Any
    kind: type | None = None
    on_removal: bool = False
    argv: tuple[bytes, ...] | None = None
    again_ms: int = 0
    on_ack: bool = False
    on_sync: bool = False
    freed: int = 0

    def given_up(self) -> Any:
        """The reply to one who does not wait any longer."""
        return self.on_timeout() if callable(self.on_timeout) else self.on_timeout


@dataclass(slots=True)
class Blocked:
    """The state of a session that waits: what, since when, until when."""

    block: Block
    entry: Entry
    argv: list[bytes]
    db: Database
    since_ns: int
    number: int  # of this wait
    kin: dict[Session, None]  # all that wait for what no key brings; see ``Waiters``
    weight: int = -1  # what the wait takes, once somebody has asked


class Follower(Protocol):
    """What a session is as a replica of ours, as far as others than replication look at it."""

    acked_ms: int  # when it has last been heard of
    held_bytes: int  # what waits for it until its snapshot has come

    @property
    def attached(self) -> bool:
        """Whether it has asked to be a replica."""
        ...

    @property
    def name(self) -> str:
        """For the log."""
        ...


class Screen(Protocol):
    """What some gates let pass in any case. It may let pass less than they do, never more.

    Requests that are not well-formed do not matter: the hot path stops at them by itself.
    """

    gates: tuple[Gate, ...]
    """The gates that it stands for."""

    def passes(self, name: bytes, arguments: Sequence[bytes]) -> bool:
        """Whether a request passes; ``name`` is as the client has written it."""
        ...

    def passes_all(self, name: bytes, columns: Sequence[Sequence[bytes]], data: bytes) -> bool:
        """The same for many requests of one command: all first arguments, all second ones ...

        ``data`` is the input that they are in: what is not in there is in none of them. It was
        split at line ends, so no argument contains one.
        """
        ...

    def reach(self, parts: list[bytes], at: int, end: int) -> int:
        """How far the requests pass that begin at ``at``. ``parts`` is input split at line ends."""
        ...


@mypyc_attr(allow_interpreted_subclasses=True)
class Session:
    """State of one client. Created and owned by the engine."""

    in_script: ClassVar[bool] = False  # no client: the commands that scripts call come by it

    __slots__ = (
        "address",
        "asking",
        "authenticated",
        "blocked",
        "channels",
        "closing",
        "created_ms",
        "db",
        "dirty_exec",
        "from_primary",
        "gated",
        "gates",
        "held",
        "id",
        "last_command",
        "last_ms",
        "lib_name",
        "lib_ver",
        "measured_bytes",
        "measured_pieces",
        "monitor",
        "moved",
        "multi",
        "multi_bytes",
        "multi_weight",
        "name",
        "names_bytes",
        "no_evict",
        "no_touch",
        "obuf_soft_since_ms",
        "out",
        "patterns",
        "postponed",
        "query_peak_bytes",
        "queued",
        "reader",
        "readonly",
        "refill",
        "replica",
        "reply_mode",
        "resp3",
        "restricted",
        "screen",
        "shard_channels",
        "tracker",
        "trusted",
        "unsent_bytes",
        "unsent_pieces",
        "user",
        "waits_turn",
        "wanted_bytes",
        "wants_notices",
        "watching",
        "wire",
        "write_offset",
    )

    def __init__(self, number: int, db: Database, address: Address, steady_ms: int) -> None:
        self.id = number
        self.address = address
        self.created_ms = steady_ms
        self.last_ms = steady_ms
        self.name = b""
        self.lib_name = b""
        self.lib_ver = b""
        self.user: bytes | None = b"default"  # None may do everything
        self.authenticated = True
        self.trusted = False  # no client: commands that were accepted elsewhere or before
        self.restricted: Gate | None = None  # judges requests of a user who may not do everything
        self.resp3 = False
        self.db = db
        self.reader = RequestReader()
        self.held = False  # the reader holds bytes of an unfinished request
        self.waits_turn = False  # it has had its time: the rest of its input runs in the next batch
        self.out: list[bytes] = []
        self.queued = False  # already among the engine's sessions with output
        self.measured_bytes = 0  # what output_bytes() has counted of out
        self.measured_pieces = 0
        self.unsent_bytes = 0  # what the shell could not send yet
        self.unsent_pieces = 0
        self.obuf_soft_since_ms: int | None = None
        self.closing = ""  # "", "reply" (close once the output is sent) or "now"
        self.gates: tuple[Gate, ...] = ()
        self.screen: Screen | None = None  # knows what all the gates let pass: see gates.py
        self.gated = False  # by gates without a screen: then it does not take the hot path
        self.reply_mode = REPLY_ON
        self.wants_notices = False  # of hand-overs: CLIENT MAINT_NOTIFICATIONS
        self.moved: Gate | None = None  # its writes are to go to another node
        self.no_touch = False
        self.readonly = False  # in a cluster: it has sent READONLY
        self.asking: bool | None = None  # True from ASKING on, False while the next command runs
        self.no_evict = False
        self.monitor = False
        self.tracker: Tracker | None = None  # how it tracks keys for its cache
        self.multi: list[tuple[Entry, list[bytes]]] | None = None
        self.multi_bytes = 0  # the arguments in the queue, as CLIENT LIST tells them
        self.multi_weight = 0  # what the queue takes
        self.dirty_exec = ""  # "" , "cas" (a watched key changed) or "error" (bad queued command)
        self.watching: dict[tuple[Database, bytes], bool] = {}
        self.channels: dict[bytes, None] = {}
        self.patterns: dict[bytes, None] = {}
        self.shard_channels: dict[bytes, None] = {}
        self.names_bytes = 0  # what its subscriptions, watched keys and tracked prefixes take
        self.blocked: Blocked | None = None
        self.postponed = False  # its next command waits for the end of CLIENT PAUSE
        self.last_command: Entry | None = None
        self.wanted_bytes = 0  # how much more the argument being read needs, when that is a lot
        self.query_peak_bytes = 0
        self.wire: Any = None  # the shell's side of this session
        self.replica: Follower | None = None  # what is known of it as a replica of ours
        self.from_primary = False  # the stream of our primary comes by it
        self.refill: Callable[[], None] | None = None  # appends to ``out`` when all is sent
        self.write_offset = 0  # the offset of the replication stream after its last write

    def output_bytes(self) -> int:
        """Size of ``out``. Amortized O(1) a piece, as ``out`` only grows within a batch."""
        out = self.out
        pieces = len(out)
        if pieces < self.measured_pieces:
            self.measured_bytes = self.measured_pieces = 0
        self.measured_bytes += sum(map(len, out[self.measured_pieces :]))
        self.measured_pieces = pieces
        return self.measured_bytes

    def memory_bytes(self) -> int:
        """What the client takes, about: its state, input, queued commands and output. O(1).

        Small objects take far more than their content, and count in full.
        """
        blocked = self.blocked
        if blocked is not None and blocked.weight < 0:
            blocked.weight = request_weight(blocked.argv) + _QUEUE_BYTES * len(blocked.block.keys)
        return (
            sum(map(size_of, (self, self.reader, self.out)))
            + self.names_bytes
            + sum(map(len, (self.name, self.lib_name, self.lib_ver)))
            + (blocked.weight if blocked is not None else 0)
            + self.reader.held_bytes
            + self.reader.free_bytes
            + self.multi_weight
            + self.output_bytes()
            + self.unsent_bytes
            + OBJECT_BYTES * (self.reader.held_arguments + len(self.out) + self.unsent_pieces)
        )

    @property
    def subscriptions(self) -> int:
        """Channels and patterns together: what SUBSCRIBE replies count."""
        return len(self.channels) + len(self.patterns)

    @property
    def listens(self) -> bool:
        """Whether it is sent a stream: a replica or a monitor."""
        return self.monitor or (self.replica is not None and self.replica.attached)

    @property
    def kind(self) -> str:
        """The class of client: normal, replica, pubsub, or our primary's own session."""
        if self.replica is not None and self.replica.attached:
            return "replica"
        if self.from_primary:
            return "master"
        if self.channels or self.patterns or self.shard_channels:
            return "pubsub"
        return "normal"


Gate = Callable[..., Any]
