"""What has to be sent so that another node gets the keys of some slots, while they change.

No snapshot is made, and no child process. The keys are sent one after the other, each as it is when
its turn comes, and one rule keeps both sides in step:

    ``sent`` holds the keys that are the same there as here, once all that was said has been done.
    A command all of whose keys are in ``sent`` is passed on. Of any other nothing is passed on, but
    its keys leave ``sent`` and have their turn again.

So a change of a key that has not had its turn costs nothing, and one of a key that has had it costs
what it would cost a replica. What a command makes of several keys is passed on only where the other
node has all that went into it. The rule needs no list of the keys at the beginning: a key that
comes later is one that has not been sent.

As a feed this gets the effects of commands when they are complete. Keys are looked at only between
the batches, for a batch may tell of its last effects after the keys have changed.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from cluster import keys
from cluster.migration.wire import chunk
from cluster.routes import FIRST, key_places
from cluster.slots import SLOTS, slot_of
from pyredis.engine.hotpath import LENGTHS, LINES
from pyredis.persistence.rdb import payload
from pyredis.protocol.resp import CRLF, RequestReader, encode_command
from pyredis.specs.keys import find_keys

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from pyredis.engine.engine import Engine

PAGE_KEYS: Final = 50
PIECE_BYTES: Final = 16384  # commands that are sent, and run there, in one go
SLICE_NS: Final = 2_000_000
_EMPTYING: Final = frozenset(("FLUSHALL", "FLUSHDB"))
_ANY_SIZE: Final = 1 << 62


class Copy:
    """The keys of some slots on their way. Also the feed that tells of their changes."""

    kind = "replicas"

    def __init__(self, engine: Engine, slots: int, send: Callable[[bytes], None]) -> None:
        """``send`` gets what is for the other node."""
        self._engine = engine
        self._moves = bytes(slots >> slot & 1 for slot in range(SLOTS))
        self._places = key_places(engine.table)
        self._send = send
        self._pages = keys.pages(engine.ks.dbs[0], slots, PAGE_KEYS)
        self.sent: set[bytes] = set()
        self.again: dict[bytes, None] = {}  # to be sent beside those of the pages
        self.is_whole = False  # all keys of the pages have been sent
        self.is_flushed = False  # all keys are gone, which the other node does not know
        self.sent_bytes = 0

    # The changes

    def take(self, db_index: int, wire: bytes, head: bytes = b"") -> None:
        """Commands have been run here."""
        passed = [encode_command(argv) for argv in _requests(wire) if self._concerns(argv)]
        if passed:
            self._emit(b"".join(passed))

    def _concerns(self, argv: list[bytes]) -> bool:
        """Whether the other node is to run a command."""
        place = self._places.get(argv[0])
        if place is FIRST:  # as with most
            names = argv[1:2]
        else:
            entry = self._engine.table.find(argv)
            if entry is None:
                return False
            self.is_flushed = self.is_flushed or entry.spec.name in _EMPTYING
            names = [argv[found.at] for found in find_keys(entry.spec, argv)]
        if not names or not self._moves[slot_of(names[0])]:
            return False
        if self.sent.issuperset(names):
            return True
        self.sent.difference_update(names)
        self.again.update(dict.fromkeys(names))
        return False

    # The keys

    def send_some(self) -> None:
        """Send the next keys: as many as make a piece, or as the time allows."""
        end_ns = self._engine.clock_ns() + SLICE_NS
        before = self.sent_bytes
        while self.sent_bytes - before < PIECE_BYTES:
            page = None if self.is_whole else next(self._pages, None)
            if page is None:
                self.is_whole = True
                page = list(self.again)[:PAGE_KEYS]
                if not page:
                    return
            self._send_keys(page)
            if self._engine.clock_ns() >= end_ns:
                return

    def send_all(self) -> None:
        """Send whatever is missing."""
        while not self.is_whole or self.again:
            self.send_some()

    def _send_keys(self, names: list[bytes]) -> None:
        db, config = self._engine.ks.dbs[0], self._engine.config
        commands: list[bytes] = []
        size = 0
        for key in names:
            if key in self.sent:
                continue
            self.again.pop(key, None)
            value = db.data.get(key)
            if value is None or db.is_expired(key):
                commands.append(encode_command((b"DEL", key)))
                continue
            self.sent.add(key)
            dumped = payload.dump(value, config.rdb_version, config.rdbcompression)
            expiry = b"%d" % (db.expiry(key) or 0)
            commands.append(
                encode_command((b"RESTORE", key, expiry, dumped, b"REPLACE", b"ABSTTL"))
            )
            size += len(dumped)
            if size >= PIECE_BYTES:
                self._emit(b"".join(commands))
                commands, size = [], 0
        if commands:
            self._emit(b"".join(commands))

    def _emit(self, commands: bytes) -> None:
        self.sent_bytes += len(commands)
        self._send(chunk(commands))


def _requests(wire: bytes) -> Iterator[list[bytes]]:
    """The commands in some bytes. Small ones are taken apart by one split, as in the hot path."""
    parts = wire.split(CRLF)
    at, end = 0, len(parts) - 1
    while at < end:
        size = LINES.get(parts[at], end + 1)
        argv = parts[at + 2 : at + size : 2]
        if at + size > end or max(map(len, argv)) >= len(LENGTHS):
            break
        if parts[at + 1 : at + size : 2] != [LENGTHS[len(each)] for each in argv]:
            break
        yield argv
        at += size
    if at < end:
        reader = RequestReader()
        reader.receive(CRLF.join(parts[at:]))
        while (request := reader.next(_ANY_SIZE)) is not None:
            yield request
