"""The hooks through which components attach to the engine, and the order in which they run.

A component (eviction, the append-only file, replication, Sentinel) is an object built around an
engine; the engine does not refer to any by name. A component registers a callback only while it has
work to do, so idle components cost nothing. The main hooks are:

    Engine.on_batch_start   if time has advanced, before any client is served
    Engine.on_timers        first at the end of a batch: timers and events from other nodes
    Engine.before_reply     last in a batch, after all clients and before replies are sent (Redis'
                            ``beforeSleep``), in the order of ``BeforeReplyOrder``
    Engine.deadlines        returns the time by which a batch must run even without input
    Engine.on_disconnect    when a client has disconnected
    Engine.cron_jobs        ``hz`` times per second

``Hooks`` declares all hooks, and the engine calls them. Components register admission checks
(``gates.py``) in the same way.
"""

from collections.abc import Callable, Iterable
from enum import IntEnum
from operator import itemgetter
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pyredis.base.interfaces.machine import LinkUser
    from pyredis.data.keyspace.unit import Feed
    from pyredis.engine.calls import Call
    from pyredis.engine.sessions.session import Gate, Session
    from pyredis.protocol.resp import Error
    from pyredis.protocol.specs.registry import Entry

Job = Callable[[], object]

_position = itemgetter(0)


class TimerOrder(IntEnum):
    """The order of the callbacks in ``Engine.on_timers``."""

    LINKS = 0  # state machines with links to other nodes
    SHUTDOWN = 1  # finish a shutdown that has nothing left to wait for
    INDEXING = 2  # add some of the existing keys to a search index
    TRIMMING = 3  # delete some of the keys of hash slots that another node serves


class BeforeReplyOrder(IntEnum):
    """The order in ``Engine.before_reply``. Each callback may create work for the later ones."""

    ACKS = 0  # ask replicas for their offsets
    MEMORY = 1  # evict keys
    TRACKING = 2  # send invalidation messages
    AOF = 3  # write the AOF or Raft's log before replies are sent; no data may change after this
    CONFIG = 4  # write the configuration file, once for the batch


class OrderedHook[T]:
    """A collection of callbacks sorted by position, exposed as the tuple ``callbacks``.

    A change replaces the tuple, so it does not affect an iteration in progress.
    """

    __slots__ = ("_entries", "callbacks", "positions")

    def __init__(self) -> None:
        self._entries: list[tuple[int, T]] = []
        self.callbacks: tuple[T, ...] = ()
        self.positions: tuple[int, ...] = ()

    def set(self, position: int, callback: T, *, wanted: bool) -> bool:
        """Add ``callback`` at a position, or remove it; return whether that is a change. O(n)."""
        entry = position, callback
        if wanted == (entry in self._entries):
            return False
        if wanted:
            self._entries.append(entry)
            self._entries.sort(key=_position)
        else:
            self._entries.remove(entry)
        self.callbacks = tuple([hook for _, hook in self._entries])
        self.positions = tuple([order for order, _ in self._entries])
        return True

    def __contains__(self, position: int) -> bool:
        """Return whether any callback is registered at position ``position``."""
        return position in self.positions


class Hooks:
    """The hooks of an engine: callbacks that the components and the network layer register."""

    def __init__(self) -> None:
        self.gates: OrderedHook[Gate] = OrderedHook()
        self.on_batch_start: list[Job] = []
        self.on_timers: OrderedHook[Job] = OrderedHook()
        self.before_reply: OrderedHook[Job] = OrderedHook()
        self.deadlines: OrderedHook[Callable[[], int | None]] = OrderedHook()
        self.cron_jobs: list[Job] = []
        self.stream_gate: Gate | None = None  # checks the commands from this replica's primary
        self.on_call: OrderedHook[Callable[[Call], None]] = OrderedHook()  # see observe_calls
        self.on_connect: list[Callable[[Session], None]] = []
        self.on_disconnect: list[Callable[[Session], None]] = []
        self.on_pause: list[Callable[[str], None]] = []  # called with the reason of a new pause
        self.on_pause_end: list[Job] = []
        self.on_flush: list[Job] = []  # called before FLUSHDB or FLUSHALL empties a database
        self.before_load: list[Job] = []  # called before a file or a full sync replaces keys
        self.on_data_replaced: list[Job] = []
        # Called with the number of milliseconds for which a long command has stalled the server.
        self.on_stall: list[Callable[[int], None]] = []
        # Called if a command from the primary fails, with the session, the command's name and the
        # error.
        self.on_primary_error: Callable[[Session, str, Error], None] | None = None
        self.feeds: list[Feed] = []  # consumers of propagated commands: the AOF and the replicas
        self.flags_of: Callable[[Entry, list[bytes]], frozenset[str]] = _flags_of
        self.on_memory_limit: Job = lambda: None  # called when a command has used up the headroom
        # Called with the size of a large request before it runs, and with 0 after it.
        self.on_large_request: Callable[[Session, int], None] = lambda session, size_bytes: None
        self.on_input: Callable[[int], None] = lambda size_bytes: None  # called by the shell
        # A handler calls this before it stores far more bytes than its request has. It raises an
        # OOM error if they cannot fit.
        self.require_memory: Callable[[int], None] = lambda size_bytes: None
        self.require_index_memory: Callable[[Iterable[list[bytes]]], None] = lambda requests: None
        self.poll_clients: Callable[[], None] = lambda: None  # set by the shell, for busy scripts
        self.enable_nagle: Callable[[Session], None] = lambda session: None  # set by the shell
        # Set by a shell whose disk is slow; see ``StateMachineComponent.send_now``.
        self.send_link_actions: Callable[[LinkUser], None] = lambda user: None
        # This performs CONFIG REWRITE, and raises OSError. With ``everything``, it also writes the
        # settings that have their default values.
        self.rewrite_config: Callable[..., None] | None = None


def _flags_of(entry: Entry, argv: list[bytes]) -> frozenset[str]:
    """Return the command's static flags, ignoring its arguments."""
    return entry.spec.flags
