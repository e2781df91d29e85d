"""Copies the keys of some slots to another node while clients change them, without a child process.

A key is *in sync* if the target will have the same value, or also no such key, once it has run all
that was sent. At the start, all keys that do not exist are in sync. The others are sent one by one,
each as it is when its turn comes. One rule keeps both sides equal:

    A command is forwarded if it gives the same result on the target: all keys that it reads or
    writes are in sync. Otherwise it is dropped, and the keys that it wrote become *stale*.

The keys of a command include those that are *linked* to its arguments, such as the destinations of
a time series' compaction rules.

Stale keys are sent again in the next *round*. There are at most ``ROUNDS_MAX`` of them while
clients write, so the copy ends under any load. What is stale after that is sent in a final round,
while writes are paused.

A large value is copied in memory and then sent as a series of small commands, so that neither node
blocks on it. Forwarded commands wait behind it in a backlog, which keeps their order.

``Copy`` is a feed: it receives all propagated writes, as a replica does, with the effects of
scripts and transactions as single commands. Keys are read only between batches, because a batch may
report its last effects after the keys have changed.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.cluster.model.slots import SLOTS, slot_of
from pyredis.cluster.server import keys
from pyredis.cluster.server.migration.wire import CHUNK_MAX_BYTES, chunk
from pyredis.data.datatypes.registry import type_of
from pyredis.data.structures.strings import STRING_TYPES
from pyredis.persistence.rdb import payload
from pyredis.protocol.pipelines import parse
from pyredis.protocol.resp import RequestReader, encode_command
from pyredis.protocol.specs.keys import FIRST, find_keys

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from pyredis.data.keyspace.database import Value
    from pyredis.engine.engine import Engine

ROUNDS_MAX: Final = 3
LARGE_ELEMENTS: Final = 2000  # DUMP and RESTORE of that many take a few milliseconds
LARGE_BYTES: Final = 262144
SLICE_BYTES: Final = 131072  # far below the smallest sensible output limit for replicas
_EMPTYING: Final = frozenset(("FLUSHALL", "FLUSHDB"))
_UNDECLARED_INPUTS: Final = frozenset(("SORT",))  # BY and GET read keys that match a pattern
_ANY_SIZE: Final = 1 << 62


class Copy:
    """The copy of some slots to a target: the keys still to send, and the writes to forward."""

    kind = "replicas"

    def __init__(self, engine: Engine, slots: int, send: Callable[[bytes], None]) -> None:
        """Start a copy whose frames go to ``send``. O(keys), but only to copy references."""
        self._engine = engine
        self._moves = bytes(slots >> slot & 1 for slot in range(SLOTS))
        self._send = send
        self._unsent = keys.candidates(engine.ks.dbs[0], slots)  # the rest of this round
        self._stale: dict[bytes, None] = {}  # the keys of the next round
        # Links are remembered, because a command is seen only after its unit may have removed them.
        self._links: dict[bytes, dict[bytes, None]] = {}
        self._rounds_left = ROUNDS_MAX - 1
        self._large: Iterator[bytes] | None = None  # the rest of the value that is being sent
        self._backlog: list[bytes] = []  # forwarded commands that wait for it
        self.backlog_bytes = 0
        self.is_flushed = False  # all keys were deleted, and the target does not know
        self.sent_bytes = 0

    @property
    def has_work(self) -> bool:
        """Whether ``send_some`` has something to send."""
        return bool(self._large or self._unsent or (self._stale and self._rounds_left))

    @property
    def is_complete(self) -> bool:
        """Whether all keys are in sync."""
        return not (self.has_work or self._stale)

    def finish(self) -> None:
        """Allow the final round: writes to the slots are paused now."""
        self._rounds_left = _ANY_SIZE

    # Changes

    def take(self, db_index: int, wire: bytes, head: bytes = b"") -> None:
        """Forward those of the propagated commands in ``wire`` that the target has to run."""
        commands = b"".join(
            [encode_command(argv) for argv in _requests(wire) if self._should_forward(argv)]
        )
        if self._large is None:
            self._emit(commands)
        elif commands:
            self._backlog.append(commands)
            self.backlog_bytes += len(commands)

    def _should_forward(self, argv: list[bytes]) -> bool:
        """Return whether to forward a command. If not, mark the keys that it wrote as stale."""
        is_repeatable = True
        entry = self._engine.table.find_propagated(argv)
        if entry is not None and entry.key_position is FIRST:  # most commands
            names = written = argv[1:2]
        else:
            if entry is None:
                return False
            self.is_flushed = self.is_flushed or entry.spec.name in _EMPTYING
            is_repeatable = entry.spec.name not in _UNDECLARED_INPUTS
            found = find_keys(entry.spec, argv)
            names = [argv[key.at] for key in found]
            written = [argv[key.at] for key in found if "RO" not in key.flags]
        for key in names:
            self._record_links(key)
        if self._links:
            linked = [other for key in names for other in self._links.get(key, ())]
            names, written = names + linked, written + linked
        if is_repeatable and names and all(map(self._is_in_sync, names)):
            return True
        for key in written:
            if self._is_in_sync(key):
                self._stale[key] = None
        return False

    def _record_links(self, key: bytes) -> None:
        value = self._engine.ks.dbs[0].data.get(key)
        if value is not None and type(value) is not bytes:
            for other in type_of(value).linked_keys(value):
                self._links.setdefault(key, {})[other] = None
                self._links.setdefault(other, {})[key] = None

    def _is_in_sync(self, key: bytes) -> bool:
        moves = bool(self._moves[slot_of(key)])
        return moves and key not in self._unsent and key not in self._stale

    # Keys

    def send_some(self, budget_ns: int) -> None:
        """Send about ``SLICE_BYTES`` of keys, or as much as can be prepared in ``budget_ns``."""
        clock_ns = self._engine.clock_ns
        end_ns = clock_ns() + budget_ns
        pieces, size = [], 0
        while self.has_work and size < SLICE_BYTES:
            pieces.append(self._next_piece())
            size += len(pieces[-1])
            if clock_ns() >= end_ns:
                break
        self._emit(b"".join(pieces))

    def _next_piece(self) -> bytes:
        """Return the next bytes of the command stream, which may be empty."""
        if self._large is not None:
            piece = next(self._large, None)
            if piece is None:
                piece = b"".join(self._backlog)
                self._large, self._backlog, self.backlog_bytes = None, [], 0
            return piece
        if not self._unsent:
            self._unsent, self._stale = self._stale, {}
            self._rounds_left -= 1
        key, _ = self._unsent.popitem()
        return self._begin_key(key) if self._moves[slot_of(key)] else b""

    def _begin_key(self, key: bytes) -> bytes:
        """Return the command that copies a key. For a large value, start sending it in slices."""
        db = self._engine.ks.dbs[0]
        value, expiry_ms = db.data.get(key), db.expiry(key)
        if value is None:
            return encode_command((b"UNLINK", key))
        self._record_links(key)
        if _is_large(value):
            snapshot = type_of(value).copy(value)
            self._large = _sliced(_rebuild(key, snapshot, expiry_ms))
            return encode_command((b"UNLINK", key))
        dumped = payload.dump(value, self._engine.config.rdb_version, compresses=False)
        expiry = b"%d" % (expiry_ms or 0)
        command = encode_command((b"RESTORE", key, expiry, dumped, b"REPLACE", b"ABSTTL"))
        if len(command) <= CHUNK_MAX_BYTES:
            return command
        self._large = _sliced([command])
        return b""

    def _emit(self, commands: bytes) -> None:
        if commands:
            self.sent_bytes += len(commands)
            self._send(chunk(commands))


def _is_large(value: Value) -> bool:
    """Return whether a value is too large for one RESTORE, estimating from a few elements."""
    record = type_of(value)
    if record.free_effort(value) > LARGE_ELEMENTS:
        return True
    return record.memory_bytes(value, samples=8) > LARGE_BYTES


def _rebuild(key: bytes, value: Value, expiry_ms: int | None) -> Iterator[bytes]:
    """Yield small commands that together recreate a value and its expiry time."""
    if type(value) in STRING_TYPES:  # the only type whose command can be split at any byte
        for part in _sliced([value]):
            yield encode_command((b"APPEND", key, bytes(part)))
    else:
        yield from type_of(value).commands(key, value)
    if expiry_ms is not None:
        yield encode_command((b"PEXPIREAT", key, b"%d" % expiry_ms))


def _sliced(commands: Iterable[bytes]) -> Iterator[bytes]:
    for command in commands:
        for at in range(0, len(command), CHUNK_MAX_BYTES):
            yield command[at : at + CHUNK_MAX_BYTES]


def _requests(wire: bytes) -> Iterator[list[bytes]]:
    """Yield the commands in RESP data."""
    requests, rest = parse(wire)
    yield from requests
    if rest:
        reader = RequestReader()
        reader.receive(rest)
        while (request := reader.next(_ANY_SIZE)) is not None:
            yield request
