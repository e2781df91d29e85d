"""The hash type: a mapping from fields to values, in insertion order.

The fields are stored in a dict. The `hashtable` flag determines what OBJECT ENCODING reports. It is
set permanently once a field, a value or the number of fields exceeds the listpack limits.

A field may have a deadline (see ``keyed.py``). Overwriting the field clears it by default.

All methods are O(1) unless stated otherwise.
"""

from collections.abc import Mapping, Sequence

from pyredis.data.structures.allocation import allocated_bytes, total_allocated_bytes
from pyredis.data.structures.keyed import Keyed
from pyredis.data.structures.limits import Limits


class Hash(Keyed):
    """A hash. Read `fields` directly, but modify it only through the methods."""

    __slots__ = ("fields", "hashtable")

    def __init__(self) -> None:
        """Create an empty hash."""
        self.index = self.payload = self.deadlines = None
        self.fields: dict[bytes, bytes] = {}
        self.hashtable = False

    @classmethod
    def of(cls, fields: Mapping[bytes, bytes], limits: Limits) -> Hash:
        """Return a hash of these fields, with the encoding that the limits call for. O(n)."""
        made = cls()
        held = made.fields = dict(fields)
        longest = max(map(len, [*held, *held.values()]), default=0)
        made.hashtable = (
            len(held) > limits.hash_max_listpack_entries or longest > limits.hash_max_listpack_value
        )
        return made

    def copy(self) -> Hash:
        """Return an independent hash with the same fields, deadlines and encoding. O(n)."""
        clone = Hash()
        clone.fields = self.fields.copy()
        clone.hashtable = self.hashtable
        if self.deadlines is not None:
            clone.deadlines = self.deadlines.copy()
        return clone

    def encoding(self, limits: Limits) -> bytes:
        """Return the encoding name reported by OBJECT ENCODING."""
        if self.hashtable:
            return b"hashtable"
        return b"listpack" if self.deadlines is None else b"listpackex"

    def __len__(self) -> int:
        """Return the number of fields."""
        return len(self.fields)

    # Writing

    def set(
        self, field: bytes, value: bytes, limits: Limits, *, keep_deadline: bool = False
    ) -> bool:
        """Set a field; return whether it is new. Its deadline is cleared unless `keep_deadline`."""
        fields = self.fields
        new = field not in fields
        if self.payload is not None:
            self.payload += allocated_bytes(value) + (
                allocated_bytes(field) if new else -allocated_bytes(fields[field])
            )
        fields[field] = value
        if not self.hashtable:
            value_max = limits.hash_max_listpack_value
            if (
                len(fields) > limits.hash_max_listpack_entries
                or len(value) > value_max
                or len(field) > value_max
            ):
                self.hashtable = True
        if new:
            if self.index is not None:
                self.index.add(field)
        elif self.deadlines is not None and not keep_deadline:
            self.deadlines.discard(field)
        return new

    def update(self, pairs: Sequence[bytes], limits: Limits) -> int:
        """Set fields from a flat sequence field, value, ...; return how many are new. O(k).

        Passing more than `hash-max-listpack-entries` pairs converts the hash to the hashtable
        encoding, even if fields repeat.
        """
        entries_max = limits.hash_max_listpack_entries
        value_max = limits.hash_max_listpack_value
        fields = self.fields
        before = len(fields)
        words = iter(pairs)
        if self.index is not None or self.deadlines is not None:
            for field in words:
                self.set(field, next(words), limits)
        elif self.payload is None:
            for field in words:
                fields[field] = next(words)
        else:
            for field in words:
                value = next(words)
                old = fields.get(field)
                if old is None:
                    self.payload += allocated_bytes(field) + allocated_bytes(value)
                elif len(old) != len(value):
                    self.payload += allocated_bytes(value) - allocated_bytes(old)
                fields[field] = value
        if len(fields) > entries_max or len(pairs) // 2 > entries_max:
            self.hashtable = True
        elif not self.hashtable:
            for word in pairs:
                if len(word) > value_max:
                    self.hashtable = True
        return len(fields) - before

    def remove(self, field: bytes) -> bool:
        """Remove a field; return whether it was there."""
        if field not in self.fields:
            return False
        if self.payload is not None:
            self.payload -= allocated_bytes(field) + allocated_bytes(self.fields[field])
        del self.fields[field]
        if self.index is not None:
            self.index.discard(field)
        if self.deadlines is not None:
            self.deadlines.discard(field)
        return True

    def elements_bytes(self) -> int:
        """Compute the memory used by fields and values, in bytes. O(n)."""
        return total_allocated_bytes(self.fields) + total_allocated_bytes(self.fields.values())

    # Methods required by Keyed

    def _keys(self) -> dict[bytes, bytes]:
        return self.fields

    def _small(self) -> bool:
        return not self.hashtable

    def _check(self) -> None:
        """Assert that the hash's internal data structures are consistent."""
        assert all(type(text) is bytes for pair in self.fields.items() for text in pair)
        assert self.payload is None or self.payload == self.elements_bytes()
        if self.index is not None:
            self.index._check(self.fields.keys())
        if self.deadlines is not None:
            self.deadlines._check()
            assert self.deadlines.when.keys() <= self.fields.keys()
