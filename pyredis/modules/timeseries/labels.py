"""Finding series by label: filter expressions, and an inverted index for each database.

The index is built by a database's first query, so loading a file, FLUSHDB and SWAPDB need no code
here. From then on the database reports the keys that it stores and removes.
"""

from collections.abc import Mapping, Sequence
from itertools import chain
from typing import Final, NamedTuple

from pyredis.data.keyspace.database import Database
from pyredis.data.keyspace.observers import set_value_index, value_index_of
from pyredis.modules.timeseries.series import Series, tsdb_error

LABELS_MAX: Final = 256
"""The most labels that a query may test or report. Each one costs work for every series."""

_ABSENT: Final = b""  # no label has this value


class Matcher(NamedTuple):
    """The condition that a label has, or does not have, one of some values."""

    name: bytes
    values: frozenset[bytes]
    is_negated: bool

    @property
    def is_selective(self) -> bool:
        """Whether the index lists all series that match."""
        return not self.is_negated and _ABSENT not in self.values

    def matches(self, labels: Mapping[bytes, bytes]) -> bool:
        """Return whether a series with these labels meets the condition."""
        return (labels.get(self.name, _ABSENT) in self.values) != self.is_negated


def parse_filter(expressions: Sequence[bytes]) -> list[Matcher]:
    """Parse expressions such as ``a=1``, ``a!=(1,2)`` and ``a=``. Raises Error."""
    if len(expressions) > LABELS_MAX:
        raise tsdb_error(f"a filter cannot have more than {LABELS_MAX} expressions")
    matchers = []
    for expression in expressions:
        left, equals, right = expression.partition(b"=")
        name = left.removesuffix(b"!")
        is_list = right.startswith(b"(")
        values = right[1:-1].split(b",") if is_list else [right]
        if right == b"()":
            values = []
        if not (name and equals) or (is_list and not (right.endswith(b")") and all(values))):
            raise tsdb_error("failed parsing labels")
        matchers.append(Matcher(name, frozenset(values), is_negated=name != left))
    if not any(matcher.is_selective for matcher in matchers):
        raise tsdb_error("please provide at least one matcher")
    return matchers


class LabelIndex:
    """The keys that have each label."""

    __slots__ = ("_keys", "_labels")

    def __init__(self, data: Mapping[bytes, object]) -> None:
        self._keys: dict[tuple[bytes, bytes], set[bytes]] = {}
        self._labels: dict[bytes, Mapping[bytes, bytes]] = {}
        for key, value in data.items():
            if type(value) is Series:
                self.add(key, value)

    def add(self, key: bytes, value: object) -> None:
        """Record the current value of a key."""
        self.discard(key)
        if type(value) is Series and value.labels:
            self._labels[key] = value.labels
            for label in value.labels.items():
                self._keys.setdefault(label, set()).add(key)

    def discard(self, key: bytes) -> None:
        """Forget a key."""
        if key in self._labels:
            for label in self._labels.pop(key).items():
                self._keys[label].remove(key)
                if not self._keys[label]:
                    del self._keys[label]

    def search(self, matchers: Sequence[Matcher]) -> list[bytes]:
        """Return the keys that meet all conditions, by testing those of the most selective one.

        Without conditions, these are all keys that have labels.
        """
        if not matchers:
            return list(self._labels)
        choices = (
            [self._keys.get((matcher.name, value), ()) for value in matcher.values]
            for matcher in matchers
            if matcher.is_selective
        )
        smallest = min(choices, key=lambda sets: sum(map(len, sets)))
        return [
            key
            for key in chain.from_iterable(smallest)
            if all(matcher.matches(self._labels[key]) for matcher in matchers)
        ]


def find(db: Database, matchers: Sequence[Matcher]) -> list[bytes]:
    """Return the sorted keys of the visible series that match. The first use costs O(keys)."""
    index = value_index_of(db)
    if not isinstance(index, LabelIndex):
        index = LabelIndex(db.data)
        set_value_index(db, index)
    return sorted(key for key in db.ks.visible(index.search(matchers)) if not db.is_expired(key))
