"""When small collections are packed (``datatypes/packed.py``), and when they are not.

Commands work on ordinary collections, so ``Database.read`` and ``write`` unpack a packed value in
place. Most values are needed only briefly, but one that is used all the time should not be packed
and unpacked for every command. An unpacked small collection is therefore in one of two states, as
in the 2Q cache of Johnson and Shasha:

    queued    It is new, or was unpacked for the first time in a while. Once the queue has
              QUEUE_MAX keys, all but the newest are packed. So neither filling a database nor
              reading all its keys once leaves much unpacked, and a small database is never packed.
    hot       It was unpacked USES_HOT times, each soon after the last. It stays unpacked until the
              current period of PERIOD_MS ends, and is then packed by the cron, a few hundred values
              a time.

The first byte of a packed value is its *stamp*. It records the period in which the value was last
unpacked, and how often that has happened in close succession.

In a small database, packing would cost time and save little. Such a database has an *allowance*:
the first megabyte of values that are unpacked is *spared*, which means that it is not queued for
packing again. Neither spared nor hot values are packed until the allowance is used up. An unpacking
also shows that keys are being reused, so the next few new values are spared, too.

When ``maxmemory`` is reached, the allowance ends, and all values but the hot ones are packed before
a key is evicted. A hot value would only be unpacked again by the next command. Hot values are
packed if they take too much of the memory, or if a write would otherwise be refused.

``Database.peek``, ``read_no_touch`` and ``data`` do not unpack a value.

Values are packed only between commands, because a handler may hold any value it has looked up.
Packing is no modification: it affects no WATCH, notification, access time or replica. It depends
only on the commands and the cached clock, so it is deterministic in the simulator.
"""

from typing import TYPE_CHECKING, Any, Final

from pyredis.data.datatypes.packed import NO_STAMP, PACKED_CLASSES, Packed, pack

if TYPE_CHECKING:
    from pyredis.data.keyspace.database import Database

IMMUTABLE_CLASSES: Final = PACKED_CLASSES | {bytes, int}
"""The classes of the values that no command changes in place."""

QUEUE_MAX: Final = 256
PERIOD_MS: Final = 10_000
ALLOWANCE_BYTES: Final = 1 << 20
SLICE_BYTES: Final = 100_000
"""The packed bytes that one slice of work produces, in about two milliseconds."""

SMALL_KEYS_MAX: Final = 1 << 15
"""The most keys of a database that has an allowance."""
USES_HOT: Final = 3

# This dict is shared, since most databases of a server are never used.
_NO_KEYS: Final[dict[bytes, bytes]] = {}
_PERIODS: Final = 64  # a stamp is period * 4 + uses, and the periods repeat
_STAMPS: Final = tuple(bytes((number,)) for number in range(256))
_NEW_SPARED: Final = 16  # new values that are spared after an unpacking within the allowance
_NEW_BYTES: Final = 80  # the part of the allowance that each new value is assumed to take
_VISIT_BYTES: Final = 32  # the cost of looking at a key, in the unit of SLICE_BYTES


class Packer:
    """The keys of one database whose values are waiting to be packed.

    Each key is mapped to the stamp that its value will get.
    """

    __slots__ = (
        "_allowance",
        "_cooling",
        "_hot",
        "_new_spared",
        "_period",
        "_queue",
        "_spared",
        "hot_bytes",
    )

    def __init__(self) -> None:
        self._queue: dict[bytes, bytes] = {}
        self._hot: dict[bytes, bytes] = {}
        self._spared: dict[bytes, bytes] = {}
        self._cooling = _NO_KEYS  # the keys that are no longer hot or spared
        self._period = 0
        self._allowance = ALLOWANCE_BYTES  # the bytes that are left of the allowance
        self._new_spared = 0
        # Under maxmemory, this is the size of the hot values, including hot values that have been
        # deleted since.
        self.hot_bytes = 0

    def add(self, db: Database, key: bytes) -> None:
        """Register a key whose value is a new collection."""
        if self._new_spared:
            self._new_spared -= 1
            self._allowance -= _NEW_BYTES
            self._spared[key] = NO_STAMP
        else:
            self._enqueue(db, key, NO_STAMP)

    def discard(self, key: bytes) -> None:
        """Forget a key whose value is being deleted or overwritten."""
        self._queue.pop(key, None)
        self._hot.pop(key, None)
        self._spared.pop(key, None)
        self._cooling.pop(key, None)

    def measured(self, key: bytes, growth_bytes: int) -> None:
        """Take note of the size of a newly unpacked value, or of a later change of that size."""
        if key in self._hot:
            self.hot_bytes += growth_bytes

    def _enqueue(self, db: Database, key: bytes, stamp: bytes) -> None:
        """Queue a key for packing. If the queue is full, ask the engine to call ``pack_queue``."""
        self._queue[key] = stamp
        if len(self._queue) >= QUEUE_MAX:
            db.ks.is_packing_due = db.ks.work_pending = True

    def unpack(self, db: Database, key: bytes, packed: Packed) -> Any:
        """Replace the packed value of a key by an ordinary collection, and return it."""
        value = db.data[key] = packed.unpack()
        if db.account is not None:
            db.account.replaced(key, packed, value)
        period, uses = divmod(packed[0], 4)
        if (self._period - period) % _PERIODS > 2:
            uses = 1
        elif uses < USES_HOT:
            uses += 1
        stamp = _STAMPS[self._period % _PERIODS * 4 + uses]
        self._allowance -= len(packed) if len(db.data) <= SMALL_KEYS_MAX else ALLOWANCE_BYTES
        if self._allowance > 0:
            self._new_spared = _NEW_SPARED
        if uses == USES_HOT:
            self._hot[key] = stamp
        elif self._allowance > 0:
            self._spared[key] = stamp
        else:
            self._enqueue(db, key, stamp)
        return value

    def pack_queue(self, db: Database) -> None:
        """Pack the queued values if the queue is full. The newest may be incomplete, and stay."""
        queue = self._queue
        if len(queue) >= QUEUE_MAX:
            newest = [queue.popitem() for _ in range(QUEUE_MAX // 16)]
            while queue:
                _pack_slice(db, queue)
            queue.update(reversed(newest))

    def cron(self, db: Database) -> None:
        """Begin a new period if one is due, and pack a slice of the values that were hot before."""
        period = db.ks.monotonic_ms // PERIOD_MS
        if period != self._period:
            self._period = period
            if self._allowance <= 0 and not self._cooling:
                self.cool_down()
                self._allowance = ALLOWANCE_BYTES
        if self._cooling:
            _pack_slice(db, self._cooling)

    def cool_down(self) -> None:
        """Let the hot and the spared values be packed. Values in use will become hot again."""
        self._cooling = self._cooling or {}  # never ``_NO_KEYS``
        self._cooling |= self._hot
        self._cooling |= self._spared
        self._hot = {}
        self._spared = {}
        self.hot_bytes = 0

    def pack_some(self, db: Database) -> bool:
        """Pack some values that are not hot, to free memory. Return False if there are none."""
        if self._spared:
            self._allowance = self._new_spared = 0
        waiting = self._cooling or self._queue or self._spared
        if not waiting:
            return False
        _pack_slice(db, waiting)
        return True


def _pack_slice(db: Database, waiting: dict[bytes, bytes]) -> None:
    """Remove keys from ``waiting`` and pack their values, until SLICE_BYTES are reached."""
    data = db.data
    account = db.account
    budget = SLICE_BYTES
    while waiting and budget > 0:
        key, stamp = waiting.popitem()
        value = data.get(key)
        packed = pack(value, stamp)
        budget -= _VISIT_BYTES
        if packed is not value:
            budget -= len(packed)
            data[key] = packed
            if account is not None:
                account.replaced(key, value, packed)
    if not waiting:
        waiting.clear()  # releases the table
