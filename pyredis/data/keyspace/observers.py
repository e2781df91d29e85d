"""The one hook through which a database reports each change of a key.

Three parts of a server keep state that is derived from the values: the memory *account* under
``maxmemory``, the *indexer* of search, and the *value index* that finds time series by label. A
database has a single ``observer`` for all three, so a write pays one comparison if none exists:

    none of them        None
    only an account     that account
    otherwise           a ``Relay``, which informs those that exist

A command may change a value several times, also after it has reported the change. So an observer
only notes the key, and adds itself to ``Keyspace.unmeasured``. After the command, the engine calls
its ``measure_changed``, which reads the value.
"""

from typing import TYPE_CHECKING, Final, Protocol

if TYPE_CHECKING:
    from pyredis.data.keyspace.database import Database, Value
    from pyredis.data.keyspace.unit import Subkeys

_TTL_EVENTS: Final = frozenset(("expire", "persist", "hexpire", "hpersist"))
_FIELD_EVENTS: Final = frozenset(("hset", "hincrby", "hincrbyfloat"))


class Observer(Protocol):
    """The receiver of a database's reports about single keys."""

    def replaced(self, key: bytes, old: Value | None, new: Value) -> None:
        """Record that a key was set to ``new``. ``old`` is its previous value, or None."""

    def changed(self, key: bytes, event: str = "", subkeys: Subkeys = ()) -> None:
        """Record that the value of a key may have been modified in place.

        ``event`` and ``subkeys`` are those of the keyspace notification, if there is one.
        """

    def expiry_added(self) -> None:
        """Record that a key has been given a TTL."""

    def expiry_removed(self) -> None:
        """Record that a key has lost its TTL, or is being deleted with it."""

    def removed(self, key: bytes, old: Value) -> None:
        """Record that a key, whose value was ``old``, has been deleted."""

    def measure_changed(self) -> None:
        """Read the values that have changed, and report the growth to ``Keyspace.allocated``."""


class Account(Observer, Protocol):
    """The running total of a database's memory, which ``engine/memory/accounting.py`` keeps."""

    def begin(self, db: Database) -> None:
        """Start again, because the whole contents of ``db`` have been replaced."""


class Indexer(Protocol):
    """The search indexes of a database, which the commands ``FT.*`` create."""

    def note_change(self, key: bytes, *, is_ttl_only: bool) -> bool:
        """Note that the value or a TTL of a key changes. Return whether it must be indexed."""

    def pass_over(self, key: bytes, field: bytes) -> bool:
        """Record the write of one hash field and return True, unless the field needs indexing."""

    def apply_changes(self) -> None:
        """Index the keys that were noted."""

    def remove_now(self, key: bytes) -> bool:
        """Remove a key from all indexes and return True, unless a command is deleting the key."""

    def database_cleared(self) -> None:
        """Drop all indexes, because the data is flushed, or is replaced by that of a file."""

    def database_swapped(self) -> None:
        """Build all indexes anew, because SWAPDB has brought in other keys."""


class ValueIndex(Protocol):
    """An index of keys by their values, such as the index of time series by label."""

    def add(self, key: bytes, value: object) -> None:
        """Record the current value of a key."""

    def discard(self, key: bytes) -> None:
        """Forget a key."""


class Relay(Observer):
    """The observer of a database that has an indexer or a value index."""

    def __init__(self, db: Database, indexer: Indexer | None, values: ValueIndex | None) -> None:
        self._ks = db.ks
        self._account = db.account
        self.indexer = indexer
        self.values = values

    def replaced(self, key: bytes, old: Value | None, new: Value) -> None:
        if self._account is not None:
            self._account.replaced(key, old, new)
        if self.values is not None:
            self.values.add(key, new)
        self._index_later(key)

    def changed(self, key: bytes, event: str = "", subkeys: Subkeys = ()) -> None:
        if self._account is not None:
            self._account.changed(key, event)
        field = subkeys if event in _FIELD_EVENTS and isinstance(subkeys, bytes) else None
        if field is None or self.indexer is None or not self.indexer.pass_over(key, field):
            self._index_later(key, is_ttl_only=event in _TTL_EVENTS)

    def expiry_added(self) -> None:
        if self._account is not None:
            self._account.expiry_added()

    def expiry_removed(self) -> None:
        if self._account is not None:
            self._account.expiry_removed()

    def removed(self, key: bytes, old: Value) -> None:
        if self.values is not None:
            self.values.discard(key)
        if self._account is None:
            self._index_later(key)
            return
        self._account.removed(key, old)
        # Eviction must see at once how much memory it has freed.
        if self.indexer is not None and not self.indexer.remove_now(key):
            self._index_later(key)

    def measure_changed(self) -> None:
        assert self.indexer is not None
        self.indexer.apply_changes()

    def _index_later(self, key: bytes, *, is_ttl_only: bool = False) -> None:
        if self.indexer is not None and self.indexer.note_change(key, is_ttl_only=is_ttl_only):
            self._ks.unmeasured.add(self)
            self._ks.work_pending = True


def set_account(db: Database, account: Account | None) -> None:
    """Have a database report its changes to this account, or to none."""
    db.account = account
    _set_observer(db, _indexer_of(db), value_index_of(db))


def set_indexer(db: Database, indexer: Indexer | None) -> None:
    """Have a database report its changes to this indexer, or to none."""
    _set_observer(db, indexer, value_index_of(db))


def set_value_index(db: Database, values: ValueIndex | None) -> None:
    """Have a database report its changes to this value index, or to none."""
    _set_observer(db, _indexer_of(db), values)


def _set_observer(db: Database, indexer: Indexer | None, values: ValueIndex | None) -> None:
    db.observer = db.account if indexer is None and values is None else Relay(db, indexer, values)


def report_cleared(db: Database) -> None:
    """Tell the account and the indexer that a database is empty, and drop its value index."""
    if db.account is not None:
        db.account.begin(db)
    if value_index_of(db) is not None:
        set_value_index(db, None)
    if (indexer := _indexer_of(db)) is not None:
        indexer.database_cleared()


def report_swapped(first: Database, second: Database) -> None:
    """Update the observers after SWAPDB. Only the indexers do not move with the keys."""
    for db, values in ((first, value_index_of(second)), (second, value_index_of(first))):
        _set_observer(db, _indexer_of(db), values)  # ``db.account`` has been swapped already.
        if (indexer := _indexer_of(db)) is not None:
            indexer.database_swapped()


def value_index_of(db: Database) -> ValueIndex | None:
    """Return the value index of a database, or None if it has none."""
    return db.observer.values if isinstance(db.observer, Relay) else None


def _indexer_of(db: Database) -> Indexer | None:
    return db.observer.indexer if isinstance(db.observer, Relay) else None
