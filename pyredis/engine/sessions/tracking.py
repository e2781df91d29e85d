"""Client-side caching (CLIENT TRACKING): tracking cached keys and sending invalidation messages.

There are two ways to track keys:

* By default the server remembers the keys that a client reads. The *tracking table* maps each key
  to the IDs of its readers. A modification removes the key from the table and notifies the readers
  once; reading it again adds it again. Mode ``ALL`` remembers every key, ``OPTIN`` only those read
  after CLIENT CACHING YES, and ``OPTOUT`` all but those read after CLIENT CACHING NO.
* In ``BCAST`` mode the client registers prefixes and is notified of every modified key that starts
  with one, whether it read the key or not. The table is not used. Keys are collected until the end
  of the batch, so a busy prefix costs one message per batch rather than one per write.

An invalidation message holds a list of keys, or null (all keys) after a flush or SWAPDB. RESP3
clients receive it as a push message. A RESP2 client must redirect it to another connection that
subscribes to ``__redis__:invalidate``. If the redirection target has disconnected, a RESP3 client
receives ``tracking-redir-broken``.

The table ignores database numbers. It holds at most ``keys_max`` keys. Beyond that, random keys are
invalidated as if modified, so a client may drop a cached value too early but never too late.
Entries of clients that disconnected or turned tracking off stay until their key is invalidated,
which is safe because client IDs are never reused. A client that turns tracking on again is notified
about its earlier reads, so modifications are processed as long as such a client is connected.

Source: redis.io, "Client-side caching in Redis". Differs from Redis:

* Caches are also invalidated by SWAPDB, by changes to a stream's groups, and by changes to the keys
  that SORT_RO has read through a pattern.
* In BCAST mode a client is notified only of keys that its ACL rules let it read (``may_read``).
* Null is encoded in the protocol of the receiving connection, not of the tracking one.
* NOLOOP hides the client's own writes, including those of its scripts, but not table evictions.
* The table is dropped once no connected client tracks keys or has entries from earlier tracking.

The prefixes of one client never overlap, but those of different clients may. They are therefore
stored in *layers*, within which no prefix starts with another, and a modified key is looked up in
each layer. The number of layers is the nesting depth of the prefixes, usually one.

Cost: O(1) to remember a key; O(readers of the key + layers * log prefixes) per modification; O(k
log k) to broadcast k keys, encoded once per protocol version.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, Literal

from pyredis.data.structures.allocation import allocated_bytes
from pyredis.data.structures.index import KeyIndex
from pyredis.data.structures.prefixes import Prefixes
from pyredis.protocol.resp import PushReply, encode

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Rng
    from pyredis.engine.sessions.session import Session
    from pyredis.protocol.specs.registry import Entry

Deliver = Callable[["Session", bytes], None]

CHANNEL: Final = b"__redis__:invalidate"
EFFORT_KEYS: Final = 100
"""Keys evicted from an oversized table in the first attempt; each retry adds this many more."""
_PREFIX_BYTES: Final = 500
"""The approximate overhead per prefix, excluding its text."""


Mode = Literal["all", "optin", "optout", "bcast"]
"""The tracking mode, which determines the keys that a client is notified about."""


@dataclass(slots=True, eq=False, repr=False)
class Tracker:
    """One client's tracking options. ``redirect`` is the ID of the client to notify, or 0."""

    mode: Mode = "all"
    redirect: int = 0
    noloop: bool = False  # The client is not notified of its own writes.
    caching: bool = False  # CLIENT CACHING applies to the next command
    broken: bool = False  # the client to redirect to was found to be gone
    prefixes: Prefixes = field(default_factory=Prefixes)

    @property
    def tracks_reads(self) -> bool:
        """Whether the keys that the current command reads are added to the tracking table."""
        if self.mode == "optin":
            return self.caching
        if self.mode == "optout":
            return not self.caching
        return self.mode == "all"


@dataclass(slots=True, eq=False, repr=False)
class Prefix:
    """The clients registered for a BCAST prefix, and the keys modified since the last broadcast.

    Each key maps to the client that modified it last, or None if no client did (as with expiry).
    """

    clients: dict[Session, None] = field(default_factory=dict)
    keys: dict[bytes, Session | None] = field(default_factory=dict)


class Tracking:
    """The client tracking state of one server.

    ``sessions`` maps client IDs to sessions. ``deliver(session, data)`` sends an out-of-band
    message.
    """

    __slots__ = (
        "_changed",
        "_deliver",
        "_eviction_attempts",
        "_index",
        "_layers",
        "_rng",
        "_sessions",
        "_stopped",
        "clients",
        "item_count",
        "keys",
        "keys_max",
        "may_read",
        "modified",
        "prefixes",
    )

    def __init__(self, sessions: Mapping[int, Session], deliver: Deliver, rng: Rng) -> None:
        self._sessions = sessions
        self._deliver = deliver
        self._rng = rng
        self.clients: dict[Session, None] = {}
        # These clients have turned tracking off, but the table may still have entries for them.
        self._stopped: dict[Session, None] = {}
        self.prefixes: dict[bytes, Prefix] = {}
        # The keys not yet assigned to prefixes, each with the client that modified it last.
        self.modified: dict[bytes, Session | None] = {}
        self.keys_max = 0  # no limit
        self.may_read: Callable[[Session, bytes], bool] = lambda session, key: True
        self._layers: list[Prefixes] = []  # Each prefix is in one of the layers.
        self._changed: dict[bytes, None] = {}  # the prefixes with changed keys
        self._eviction_attempts = 0  # consecutive eviction attempts that did not reach the limit
        self.keys: dict[bytes, dict[int, None]] = {}  # ``Keyspace.tracked`` is the same dict.
        self._forget_all()

    def _forget_all(self) -> None:
        self.keys.clear()
        self.item_count = 0
        self._index: KeyIndex | None = None  # built when keys are first sampled

    @property
    def needs_changes(self) -> bool:
        """Whether ``invalidate`` has to be called for changed keys."""
        return bool(self.clients or self._stopped)

    # Turning tracking on and off

    def enable(
        self,
        session: Session,
        mode: Mode,
        *,
        redirect: int = 0,
        noloop: bool = False,
        prefixes: Iterable[bytes] = (),
    ) -> None:
        """Turn on tracking for a client, or change its options.

        ``BCAST`` without prefixes covers all keys. Prefixes are added to the existing ones.
        Switching to or from BCAST requires ``disable`` first.
        """
        self._assign_modified()  # a new prefix does not cover earlier modifications
        tracker = session.tracker
        if tracker is None:
            tracker = session.tracker = Tracker()
            self.clients[session] = None
            self._stopped.pop(session, None)
        tracker.mode = mode
        tracker.redirect = redirect
        tracker.noloop = noloop
        tracker.broken = False
        if mode == "bcast":
            for name in prefixes or (b"",):
                self._add_prefix(session, tracker, name)

    def _add_prefix(self, session: Session, tracker: Tracker, name: bytes) -> None:
        if tracker.prefixes.of(name) == name:
            return
        tracker.prefixes.add(name)
        session.names_bytes += allocated_bytes(name) + _PREFIX_BYTES
        prefix = self.prefixes.get(name)
        if prefix is None:
            prefix = self.prefixes[name] = Prefix()
            layers = self._layers
            free = next((layer for layer in layers if layer.overlap(name) is None), None)
            if free is None:
                free = Prefixes()
                layers.append(free)
            free.add(name)
        prefix.clients[session] = None

    def disable(self, session: Session) -> None:
        """Turn off tracking for a client, if it is on. Its pending broadcasts are dropped."""
        tracker = session.tracker
        if tracker is None:
            return
        self._assign_modified()
        session.tracker = None
        del self.clients[session]
        if self.keys and tracker.mode != "bcast":
            self._stopped[session] = None
        for name in tracker.prefixes:
            session.names_bytes -= allocated_bytes(name) + _PREFIX_BYTES
            clients = self.prefixes[name].clients
            del clients[session]
            if not clients:
                del self.prefixes[name]
                self._changed.pop(name, None)
                next(layer for layer in self._layers if layer.of(name) == name).remove(name)
        if self._layers:
            self._layers = [layer for layer in self._layers if len(layer)]

    def forget(self, session: Session) -> None:
        """Remove a disconnected client, and drop the table if no other client needs it."""
        self.disable(session)
        self._stopped.pop(session, None)
        if not self.needs_changes:
            self._forget_all()

    # Invalidation

    def track_keys(self, session: Session, keys: Iterable[bytes]) -> None:
        """Record in the tracking table that a client has read these keys."""
        number = session.id
        for key in keys:
            readers = self.keys.get(key)
            if readers is None:
                readers = self.keys[key] = {}
                if self._index is not None:
                    self._index.add(key)
            if number not in readers:
                readers[number] = None
                self.item_count += 1

    def invalidate(self, key: bytes, author: Session | None) -> None:
        """Notify the readers of a modified key, and queue it for BCAST clients.

        ``author`` is the client whose command modified it, or None.
        """
        if self.prefixes:
            self.modified[key] = author
        if key in self.keys:
            self._release(key, author)

    def _assign_modified(self) -> None:
        """Move the modified keys to the BCAST prefixes that they start with."""
        for layer in self._layers:
            for key, author in self.modified.items():
                name = layer.of(key)
                if name is not None:
                    self.prefixes[name].keys[key] = author
                    self._changed[name] = None
        self.modified.clear()

    def _release(self, key: bytes, author: Session | None) -> None:
        """Remove a key from the table and send an invalidation message to its readers."""
        readers = self.keys.pop(key)
        self.item_count -= len(readers)
        if self._index is not None:
            self._index.discard(key)
        wires: dict[bool, bytes] = {}
        for number in readers:
            session = self._sessions.get(number)
            tracker = session.tracker if session is not None else None
            if session is None or tracker is None or tracker.mode == "bcast":
                continue
            if not (tracker.noloop and session is author):
                self._send_invalidation(session, tracker, [key], wires)

    def flush(self) -> None:
        """Tell every tracking client to drop its whole cache, after a flush, a swap or a load."""
        self._forget_all()
        wires: dict[bool, bytes] = {}
        for session in list(self.clients):
            if session.tracker is not None:
                self._send_invalidation(session, session.tracker, None, wires)

    def after_command(self, session: Session, entry: Entry | None) -> None:
        """Reset a client's CLIENT CACHING flag after a command, and enforce the table's size limit.

        The flag lasts for a whole transaction or blocking command, and CLIENT commands do not reset
        it.
        """
        tracker = session.tracker
        if tracker is not None and tracker.caching:
            lasting = session.multi is not None or session.blocked is not None
            if not lasting and (entry is None or not entry.spec.name.startswith("CLIENT ")):
                tracker.caching = False
        if self.keys_max and len(self.keys) > self.keys_max:
            self._shrink()

    def end_batch(self) -> None:
        """Send the pending BCAST messages, and enforce the table's size limit."""
        if self.modified:
            self._assign_modified()
        if self._changed:
            changed, self._changed = self._changed, {}
            for name in sorted(changed):
                prefix = self.prefixes.get(name)
                if prefix is not None:
                    self._broadcast(prefix)
        if self.keys_max and len(self.keys) > self.keys_max:
            self._shrink()

    def _broadcast(self, prefix: Prefix) -> None:
        changed, prefix.keys = prefix.keys, {}
        keys = sorted(changed)
        wires: dict[bool, bytes] = {}
        for session in list(prefix.clients):
            tracker = session.tracker
            if tracker is None:
                continue
            if not (tracker.noloop or session.restricted):
                self._send_invalidation(session, tracker, keys, wires)
                continue
            own = [
                key
                for key in keys
                if not (tracker.noloop and changed[key] is session) and self.may_read(session, key)
            ]
            if own:
                self._send_invalidation(session, tracker, own, {})

    def _shrink(self) -> None:
        """Shrink the table by invalidating random keys, a bounded number per call."""
        if self._index is None:
            self._index = KeyIndex(self.keys)
        self._eviction_attempts += 1
        for _ in range(min(EFFORT_KEYS * self._eviction_attempts, len(self.keys) - self.keys_max)):
            key = self._index.sample(self._rng)
            assert key is not None
            self._release(key, None)
        if len(self.keys) <= self.keys_max:
            self._eviction_attempts = 0

    def _send_invalidation(
        self,
        session: Session,
        tracker: Tracker,
        keys: list[bytes] | None,
        wires: dict[bool, bytes],
    ) -> None:
        """Send an invalidation message to a client or its redirection target.

        ``wires`` caches the encoded message per protocol version.
        """
        receiver: Session | None = session
        if tracker.redirect:
            receiver = self._sessions.get(tracker.redirect)
            if receiver is None:
                tracker.broken = True
                if session.resp3:
                    broken = PushReply([b"tracking-redir-broken", tracker.redirect])
                    self._deliver(session, encode(broken, resp3=True))
                return
            if not receiver.resp3 and receiver.kind != "pubsub":
                return
        elif not session.resp3:
            return
        assert receiver is not None
        resp3 = receiver.resp3
        wire = wires.get(resp3)
        if wire is None:
            message = [b"invalidate", keys] if resp3 else [b"message", CHANNEL, keys]
            wire = wires[resp3] = encode(PushReply(message), resp3=resp3)
        self._deliver(receiver, wire)

    def _check(self) -> None:
        """Assert that table, prefixes and clients agree."""
        assert self.item_count == sum(map(len, self.keys.values()))
        assert all(self.keys.values()), "a key without readers was not deleted"
        assert sorted(self.prefixes) == sorted(name for layer in self._layers for name in layer)
        for layer in self._layers:
            layer._check()
        if self._index is not None:
            self._index._check(self.keys.keys())
        for name, prefix in self.prefixes.items():
            assert prefix.clients, "a prefix without clients was not deleted"
            for session in prefix.clients:
                assert session.tracker is not None
                assert session.tracker.prefixes.of(name) == name
        for session in self.clients:
            assert session.tracker is not None
            assert bool(len(session.tracker.prefixes)) == (session.tracker.mode == "bcast")
