"""An index that follows its database: the existing keys, writes, and the passing of time.

There is one operation, ``refresh(key)``, which makes the index agree with what a client would now
read at that key. It does not matter what has happened to the key, or how often it is refreshed. So
all that remains is to know which keys may be out of date:

* A key that a command has changed is reported by the database (``catalog.py``).
* The keys that are older than the index are in the *backlog*, which is worked off in time slices.
* A key or a hash field expires without any command, and a replica keeps it until its primary sends
  a DEL. So the earliest expiry time of each document is kept in a heap. A new TTL changes only
  the heap.

The refresh of a large document is done in pieces (``work.py``). The index is *current* when no
refresh is unfinished, the backlog is empty and no such time has passed.
"""

from collections import deque
from collections.abc import Callable, Generator, Iterable
from itertools import chain
from typing import TYPE_CHECKING, Final

from pyredis.data.datatypes.packed import unpacked
from pyredis.data.keyspace.field_expiry import unexpired
from pyredis.data.structures.deadlines import Deadlines
from pyredis.data.structures.hashes import Hash
from pyredis.modules.json.document import Document
from pyredis.modules.search.aggregation.properties import Condition
from pyredis.modules.search.arguments import decode
from pyredis.modules.search.index import Index
from pyredis.modules.search.schema import Definition, Source
from pyredis.modules.search.work import Work, do_piece
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.data.keyspace.database import Database
    from pyredis.modules.search.documents import Content

_DEADLINE_BYTES: Final = 120  # an entry in the dict and one in the heap


def content_of(db: Database, key: bytes, source: Source) -> Content | None:
    """Return what is visible of a document, or None if the key is missing or has another type.

    Unlike a command's lookup, this deletes nothing, and is no access for LRU or LFU.
    """
    if _hides_expired(db) and db.is_expired(key):
        return None
    value = db.data.get(key)
    if source is Source.JSON:
        return value if type(value) is Document else None
    value = unpacked(value)
    if type(value) is not Hash:
        return None
    return unexpired(db, key, value) or None


def _hides_expired(db: Database) -> bool:
    return not (db.ks.ignore_expiry or db.ks.shows_expired)


class LiveIndex:
    """An ``Index``, with the keys for which it may be out of date.

    ``on_growth`` gets each change of ``memory_bytes``, which is an estimate.
    """

    def __init__(
        self,
        db: Database,
        definition: Definition,
        clock_ns: Callable[[], int],
        on_growth: Callable[[int], None],
    ) -> None:
        """Create an empty index. Raises Error for an invalid FILTER, or if a library is missing."""
        self.index = Index(definition)
        self._db = db
        self._clock_ns = clock_ns
        self._condition = Condition(definition)
        self._backlog: deque[bytes] = deque()
        self._backlog_peak = 0
        self._unfinished: dict[bytes, Work] = {}
        self._outdated: set[bytes] = set()  # the keys that their refresh has yet to read
        self._deadlines: Deadlines[bytes] = Deadlines()
        # The keys of which something was left out as expired, but has not been deleted yet.
        self._hidden: dict[bytes, None] = {}
        self._hidden_at_ms = 0  # when the last of them was refreshed
        self._was_raft_leader = db.ks.is_raft_leader
        self._on_growth = on_growth
        self.memory_bytes = 0
        self._measure()

    @property
    def progress(self) -> float:
        """The share of the backlog that is done, from 0 to 1."""
        remaining = len(self._backlog) + len(self._unfinished)
        return 1 - remaining / max(1, remaining, self._backlog_peak)

    @property
    def backlog_keys(self) -> int:
        """The number of keys in the backlog."""
        return len(self._backlog)

    @property
    def is_busy(self) -> bool:
        """Whether a refresh is unfinished."""
        return bool(self._unfinished)

    def would_add(self, key: bytes) -> bool:
        """Return whether the refresh of a key may add a document."""
        return key in self._db.data and key not in self.index and self.index.definition.covers(key)

    @property
    def adds_next(self) -> bool:
        """Whether the next piece of work may begin a new document."""
        return not self._unfinished and bool(self._backlog) and self.would_add(self._backlog[0])

    def refresh(self, key: bytes) -> None:
        """Make the index agree with the database about one key, or begin to if that takes long."""
        if self.index.definition.covers(key):
            self._outdated.add(key)
            if key not in self._unfinished:
                self._continue(key, self._refreshing(key))

    def refresh_in_turn(self, key: bytes) -> None:
        """Refresh a key that was written, or queue it behind the backlog and refresh the oldest.

        Thus documents get their IDs, which order equal hits, in the same order at any speed.
        """
        self._backlog.append(key)
        self.refresh(self._backlog.popleft())

    def follow_expiry(self, key: bytes) -> bool:
        """Take note of a changed TTL. Return False if the key also needs a refresh."""
        if key in self._hidden:
            return False
        self._set_deadline(key, self._expiry_times_ms(key))
        self._measure()
        return True

    def is_unaffected_by(self, key: bytes, field: bytes) -> bool:
        """Return whether a refresh after the write of a hash field would only count that write."""
        definition = self.index.definition
        return (
            field not in definition.paths
            and definition.filter is None
            and key in self.index.ids
            and not (self._backlog or self._unfinished or key in self._hidden)
            # The write may have removed the TTL of its field.
            and self._deadlines.when.get(key) == self._db.expires.get(key)
        )

    def advance(self) -> None:
        """Do the next piece of work. The index must not be current."""
        if self._unfinished:
            self._continue(*self._unfinished.popitem())
        elif self._backlog:
            self.refresh(self._backlog.popleft())
        else:
            [key] = self._deadlines.due(self._db.ks.now_ms - 1, count=1)
            self.refresh(key)

    def close(self) -> Work:
        """Abandon all refreshes. Return optional work that frees the documents gradually."""
        whole = [key for key in self.index if key not in self._unfinished]
        self._unfinished.clear()  # This breaks a reference cycle.
        return chain.from_iterable(map(self.index.discard, whole))

    def postpone(self, keys: Iterable[bytes]) -> None:
        """Add keys to the backlog."""
        if not self._backlog:
            self._backlog_peak = 0
        self._backlog.extend(keys)
        if len(self._backlog) > 2 * (len(self._db.data) + len(self.index)):
            # Writes come faster than they are indexed, so the backlog would grow without end.
            latest_first = dict.fromkeys(reversed(self._backlog))
            self._backlog = deque(filter(self._is_known, reversed(latest_first)))
        self._backlog_peak = max(self._backlog_peak, len(self._backlog))

    def is_current(self) -> bool:
        """Return whether no key needs to be refreshed, apart from those of the running command."""
        self._reconsider_hidden()
        has_expired = _hides_expired(self._db) and self._deadlines.is_due(self._db.ks.now_ms - 1)
        return not (self._unfinished or self._backlog or has_expired)

    def _is_known(self, key: bytes) -> bool:
        """Return whether the database has a key, or something of it is left here."""
        holders = (self._db.data, self.index, self._unfinished, self._hidden, self._deadlines.when)
        return any(key in holder for holder in holders)

    def _continue(self, key: bytes, work: Work) -> None:
        if not do_piece(work, self._clock_ns):
            self._unfinished[key] = work
        self._measure()

    def _refreshing(self, key: bytes) -> Work:
        # The key may change or go during a pause. It is then read once more.
        while key in self._outdated:
            self._outdated.remove(key)
            content = content_of(self._db, key, self.index.definition.source)
            self._watch_expiry(key)
            if content is not None and (yield from self._passes_filter(key, content)):
                yield from self.index.put(key, content)
            else:
                yield from self.index.discard(key)

    def _passes_filter(self, key: bytes, content: Content) -> Generator[None, None, bool]:
        try:
            return (yield from self._condition.holds_for(key, content))
        except Error as error:
            self.index.failures.record(key, f"FILTER: {decode(error.text)}")
            return False

    def _measure(self) -> None:
        size_bytes = self.index.memory_bytes + len(self._deadlines) * _DEADLINE_BYTES
        self._on_growth(size_bytes - self.memory_bytes)
        self.memory_bytes = size_bytes

    def _watch_expiry(self, key: bytes) -> None:
        """Record when the visible content of a key will next change by itself."""
        db = self._db
        times_ms = self._expiry_times_ms(key)
        self._hidden.pop(key, None)
        if times_ms and min(times_ms) < db.ks.now_ms and _hides_expired(db):
            self._hidden[key] = None
            self._hidden_at_ms = max(self._hidden_at_ms, db.ks.now_ms)
            times_ms = [time_ms for time_ms in times_ms if time_ms >= db.ks.now_ms]
        self._set_deadline(key, times_ms)

    def _expiry_times_ms(self, key: bytes) -> list[int]:
        db = self._db
        times_ms = [db.expires[key]] if key in db.expires else []
        value = db.data.get(key)
        if type(value) is Hash and value.deadlines is not None:
            times_ms.extend(value.deadlines.when.values())
        return times_ms

    def _set_deadline(self, key: bytes, times_ms: list[int]) -> None:
        if times_ms:
            self._deadlines.set(key, min(times_ms))
        else:
            self._deadlines.discard(key)

    def _reconsider_hidden(self) -> None:
        """Have the hidden keys refreshed if the reason for hiding them may no longer hold."""
        ks = self._db.ks
        is_clock_set_back = ks.now_ms < self._hidden_at_ms
        # A new Raft leader must delete what it hides, and a refresh tells it what that is.
        has_role_changed = ks.is_raft_leader != self._was_raft_leader
        if is_clock_set_back or has_role_changed or ks.shows_expired:
            self.postpone(self._hidden)
            self._hidden.clear()
            self._hidden_at_ms = 0
            self._was_raft_leader = ks.is_raft_leader
