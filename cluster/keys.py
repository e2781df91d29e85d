"""Which keys are in which slot.

Every database can have an index of its keys (``pyredis/types/index.py``), which it tells of each
key that comes or goes. In a cluster that index also sorts the keys by slot. It is built when
somebody first asks for the keys of one slot, which costs O(n) once, and then kept in step, so a
node whose slots never move pays nothing for it. ``slots_of`` and ``within`` can do without.
"""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING

from cluster.slots import members, of, slot_of
from pyredis.types.index import KeyIndex

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from pyredis.keyspace.database import Database


class SlotIndex(KeyIndex):
    """The index of all keys of a database, also by slot."""

    __slots__ = ("by_slot",)

    def __init__(self, keys: Iterable[bytes] = ()) -> None:
        super().__init__(keys)
        self.by_slot: dict[int, dict[bytes, None]] = {}
        for key in self.order:
            self._enter(key)

    @classmethod
    def grown_from(cls, index: KeyIndex) -> SlotIndex:
        """The same index with slots: each key keeps its place, so no SCAN misses one."""
        found = cls()
        found.order, found.stale = index.order, index.stale
        found.place, found.numbers = index.place, index.numbers
        for key in found.order:
            if key not in found.stale:
                found._enter(key)
        return found

    def _enter(self, key: bytes) -> None:
        self.by_slot.setdefault(slot_of(key), {})[key] = None

    def _leave(self, key: bytes) -> None:
        slot = slot_of(key)
        keys = self.by_slot[slot]
        del keys[key]
        if not keys:
            del self.by_slot[slot]

    def add(self, key: bytes) -> None:
        """A key has come."""
        self._enter(key)
        super().add(key)

    def discard(self, key: bytes) -> None:
        """A key has gone."""
        self._leave(key)
        super().discard(key)

    def cut(self, place: int) -> None:
        """An entry leaves the list: the key goes with it, unless it had gone before."""
        key = self.order[place]
        if key not in self.stale:
            self._leave(key)
        super().cut(place)

    def clear(self) -> None:
        """All keys have gone."""
        self.by_slot.clear()
        super().clear()


def slots_of(db: Database) -> int:
    """The slots that have keys. O(n) unless there is an index by slot."""
    if isinstance(db.key_index, SlotIndex):
        return of(db.key_index.by_slot)
    return of({slot_of(key) for key in db.data})


def may_have(db: Database, slots: int) -> bool:
    """Whether there may be keys in some slots. O(slots); not exact without an index by slot."""
    return not isinstance(db.key_index, SlotIndex) or bool(slots_of(db) & slots)


def within(db: Database, slots: int) -> list[bytes]:
    """All keys of some slots. O(n) unless there is an index by slot."""
    if isinstance(db.key_index, SlotIndex):
        by_slot = db.key_index.by_slot
        return [key for slot in by_slot if slots >> slot & 1 for key in by_slot[slot]]
    return [key for key in db.data if slots >> slot_of(key) & 1]


def candidates(db: Database, slots: int) -> dict[bytes, None]:
    """A new ordered set with all keys of some slots, and without an index by slot all others too.

    O(n), but no hash slot is calculated.
    """
    return dict.fromkeys(within(db, slots) if isinstance(db.key_index, SlotIndex) else db.data)


def pages(db: Database, slots: int, size: int) -> Iterator[list[bytes]]:
    """The keys of some slots as they are now, a few at a time. Some may have gone meanwhile.

    A page takes O(size); the first one O(n) too, but without an index only to copy references.
    """
    if isinstance(db.key_index, SlotIndex):
        by_slot = db.key_index.by_slot
        for slot in members(slots):
            names = list(by_slot.get(slot, ()))
            for at in range(0, len(names), size):
                yield names[at : at + size]
        return
    names = list(db.data)
    for at in range(0, len(names), size):
        yield [key for key in names[at : at + size] if slots >> slot_of(key) & 1]


def count(db: Database, slot: int) -> int:
    """How many keys a slot has."""
    return len(_index(db).by_slot.get(slot, ()))


def count_within(db: Database, slots: int) -> int:
    """How many keys some slots have. O(slots) once the index by slot exists."""
    by_slot = _index(db).by_slot
    return sum(len(by_slot.get(slot, ())) for slot in members(slots))


def some(db: Database, slot: int, limit: int) -> list[bytes]:
    """Keys of a slot, at most so many."""
    return list(islice(_index(db).by_slot.get(slot, ()), limit))


def _index(db: Database) -> SlotIndex:
    if not isinstance(db.key_index, SlotIndex):
        db.key_index = (
            SlotIndex(db.data) if db.key_index is None else SlotIndex.grown_from(db.key_index)
        )
    return db.key_index
