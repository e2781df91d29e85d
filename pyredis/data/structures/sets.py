"""The set type: distinct byte strings, in insertion order.

The members are the keys of a dict whose values are all None. A dict is preferable to Python's set
here. It preserves insertion order, as a small Redis set does, which also makes replies reproducible
(the order of a Python set of bytes depends on the hash seed). It uses less memory up to a few
thousand members, and listing it is three times as fast. Intersections and differences use `filter`,
whose loop also runs in C.

`encoding_id` is the encoding that OBJECT ENCODING reports. It only ever moves down this table:

    INTSET      every member is a 64-bit integer in canonical form; listed in numeric order
    LISTPACK    few and short members; listed in insertion order
    HASHTABLE   all others

A member may have a deadline (see ``keyed.py``), but not in an intset. Adding it again keeps that.

All methods are O(1) unless stated otherwise.
"""

import re
from collections.abc import Container, Iterable, Sequence
from itertools import filterfalse, islice
from random import Random
from typing import Final

from pyredis.data.structures.allocation import allocated_bytes, total_allocated_bytes
from pyredis.data.structures.keyed import Keyed
from pyredis.data.structures.limits import Limits

INTSET: Final = 0
LISTPACK: Final = 1
HASHTABLE: Final = 2
_NAMES: Final = (b"intset", b"listpack", b"hashtable")

_NESTED_MAX: Final = 100
_INTEGER_BYTES_MAX: Final = 20
_INTSET_MAX: Final = 1 << 30  # hard limit, regardless of the configuration

_integer_like: Final = re.compile(rb"(?:0|-?[1-9][0-9]{0,18})\Z").match


def is_integer(member: bytes) -> bool:
    """Return whether an intset can hold the member."""
    if not _integer_like(member):
        return False
    return len(member) < 19 or -(1 << 63) <= int(member) < 1 << 63


class Set(Keyed):
    """A set. Read `members` directly, but modify it only through the methods."""

    __slots__ = ("encoding_id", "members")

    def __init__(self) -> None:
        """Create an empty set. The first `add` determines its encoding."""
        self.index = self.payload = self.deadlines = None
        self.members: dict[bytes, None] = {}
        self.encoding_id = INTSET

    @classmethod
    def of(cls, members: Iterable[bytes], limits: Limits) -> Set:
        """Return a set of these members in the most compact encoding the limits allow. O(n)."""
        made = cls()
        held = made.members = dict.fromkeys(members)
        size = len(held)
        if size <= limits.set_max_intset_entries and all(map(is_integer, held)):
            return made
        longest = max(map(len, held), default=0)
        fits = size <= limits.set_max_listpack_entries and longest <= limits.set_max_listpack_value
        made.encoding_id = LISTPACK if fits else HASHTABLE
        return made

    @classmethod
    def grown(cls, members: Iterable[bytes], limits: Limits) -> Set:
        """Return a set encoded as if the members had been added one at a time.

        Unlike in `of`, an intset that overflows becomes a hashtable, never a listpack.
        """
        made = cls.of(members, limits)
        count = limits.set_max_intset_entries + 1
        is_beyond = made.encoding_id == LISTPACK and len(made.members) >= count
        if is_beyond and all(map(is_integer, islice(made.members, count))):
            made.encoding_id = HASHTABLE
        return made

    def copy(self) -> Set:
        """Return an independent set with the same members, deadlines and encoding. O(n)."""
        clone = Set()
        clone.members = self.members.copy()
        clone.encoding_id = self.encoding_id
        if self.deadlines is not None:
            clone.deadlines = self.deadlines.copy()
        return clone

    def encoding(self, limits: Limits) -> bytes:
        """Return the encoding name reported by OBJECT ENCODING."""
        if self.encoding_id == LISTPACK and self.deadlines is not None:
            return b"listpackex"
        return _NAMES[self.encoding_id]

    def __len__(self) -> int:
        """Return the number of members."""
        return len(self.members)

    # Writing

    def add(self, members: Sequence[bytes], limits: Limits) -> int:
        """Add members; return how many are new. O(k)."""
        if self.encoding_id < HASHTABLE and len(members) > 1:
            self.expect(members, limits)
        held = self.members
        before = len(held)
        index = self.index
        for member in members:
            if member not in held:
                if self.encoding_id < HASHTABLE:
                    self._convert_for(member, limits)
                    held = self.members
                held[member] = None
                if index is not None:
                    index.add(member)
                if self.payload is not None:
                    self.payload += allocated_bytes(member)
        return len(held) - before

    def expect(self, members: Sequence[bytes], limits: Limits) -> None:
        """Choose the encoding ahead of a bulk insert, assuming that all members are new."""
        count = len(members)
        if self.encoding_id == INTSET:
            if self.members:
                if count > limits.set_max_intset_entries:
                    self.encoding_id = HASHTABLE
            elif count > limits.set_max_intset_entries or not is_integer(members[0]):
                self.encoding_id = LISTPACK
        if self.encoding_id == LISTPACK and count > limits.set_max_listpack_entries:
            self.encoding_id = HASHTABLE

    def _convert_for(self, member: bytes, limits: Limits) -> None:
        """Convert to a larger encoding if the current one cannot hold this new member.

        Converting an intset is O(n), and happens at most once per set.
        """
        size = len(self.members)
        longest = len(member)
        if self.encoding_id == INTSET:
            if is_integer(member):
                if size < min(limits.set_max_intset_entries, _INTSET_MAX):
                    return
                if size:
                    self.encoding_id = HASHTABLE
                    return
            self.encoding_id = LISTPACK
            if size:
                self.members = dict.fromkeys(sorted(self.members, key=int))
                longest = max(longest, max(map(len, self.members)))
        if size >= limits.set_max_listpack_entries or longest > limits.set_max_listpack_value:
            self.encoding_id = HASHTABLE

    def leave_intset(self, limits: Limits) -> None:
        """Convert an intset to an encoding that can hold deadlines. O(n log n), once per set."""
        if self.encoding_id == INTSET:
            self.members = dict.fromkeys(self.listing())
            fits = limits.set_max_listpack_value >= _INTEGER_BYTES_MAX
            fits = fits and len(self.members) <= limits.set_max_listpack_entries
            self.encoding_id = LISTPACK if fits else HASHTABLE

    def remove(self, member: bytes) -> bool:
        """Remove a member; return whether it was there."""
        if member not in self.members:
            return False
        del self.members[member]
        if self.index is not None:
            self.index.discard(member)
        if self.payload is not None:
            self.payload -= allocated_bytes(member)
        if self.deadlines is not None:
            self.deadlines.discard(member)
        return True

    def pop(self, rng: Random) -> bytes:
        """Remove and return a uniformly random member. The set must not be empty."""
        index = self.index
        if index is None:
            index = self.index_for_sampling()
        if index is None:
            member = self._nth(int(rng.random() * len(self.members)))
        else:
            member = index.pop(rng)
        del self.members[member]
        if self.payload is not None:
            self.payload -= allocated_bytes(member)
        if self.deadlines is not None:
            self.deadlines.discard(member)
        return member

    def pop_many(self, rng: Random, count: int) -> list[bytes]:
        """Remove and return up to `count` random members. O(count)."""
        pop = self.pop
        return [pop(rng) for _ in range(min(count, len(self.members)))]

    def elements_bytes(self) -> int:
        """Compute the memory used by the members, in bytes. O(n)."""
        return total_allocated_bytes(self.members)

    # Methods required by Keyed

    def listing(self) -> list[bytes]:
        """Return the members as Redis lists them: an intset in numeric order. O(n log n)."""
        if self.encoding_id == INTSET:
            return sorted(self.members, key=int)
        return list(self.members)

    def _keys(self) -> dict[bytes, None]:
        return self.members

    def _small(self) -> bool:
        return self.encoding_id < HASHTABLE

    def _check(self) -> None:
        """Assert that the set's internal data structures are consistent."""
        assert set(self.members.values()) <= {None}
        assert all(type(member) is bytes for member in self.members)
        assert self.payload is None or self.payload == self.elements_bytes()
        if self.encoding_id == INTSET:
            assert all(map(is_integer, self.members)), "an intset holds a string"
        if self.index is not None:
            self.index._check(self.members.keys())
        if self.deadlines is not None:
            assert self.encoding_id != INTSET
            self.deadlines._check()
            assert self.deadlines.when.keys() <= self.members.keys()


# Set algebra. The results are iterables of distinct members, lazy where that helps.


def intersection(sets: Sequence[Set]) -> Iterable[bytes]:
    """Return the members common to all sets, in the order of the smallest set.

    O(n * m) for m sets, the smallest of which has n members. The result is lazy, so a caller that
    stops early pays less.
    """
    smallest, *others = sorted(dict.fromkeys(sets), key=len)
    common: Iterable[bytes] = smallest.members  # not copied: the caller may stop early
    if not others or smallest.encoding_id == INTSET:
        common = smallest.listing()
    return filter_members(common, [other.members for other in others])


def filter_members(
    members: Iterable[bytes], others: Iterable[Container[bytes]], *, wanted: bool = True
) -> Iterable[bytes]:
    """Return the members that are in all of ``others``, or in none if ``wanted`` is false.

    The result is lazy, but is materialized after every hundredth container: nested iterators
    consume stack space, and a command can name a million sets.
    """
    keep = filter if wanted else filterfalse
    for number, other in enumerate(others, 1):
        members = keep(other.__contains__, members)
        if number % _NESTED_MAX == 0:
            members = list(members)
    return members


def union(sets: Sequence[Set]) -> Iterable[bytes]:
    """Return the union of the sets, in numeric order if all of them are intsets. O(n)."""
    found: dict[bytes, None] = {}
    for operand in dict.fromkeys(sets):  # a request can repeat a key
        found |= operand.members
    if all(operand.encoding_id == INTSET for operand in sets):
        return sorted(found, key=int)
    return found


def difference(first: Set, others: Sequence[Set]) -> Iterable[bytes]:
    """Return the members of the first set that are in no other set, in the first set's order.

    Either each member is looked up in each set, or the union of the others is built first. The
    cheaper method is chosen, so the cost never exceeds O(total members).
    """
    # The caller may stop early.
    kept = first.listing() if first.encoding_id == INTSET else first.members
    members = [other.members for other in dict.fromkeys(others)]
    if len(first) * len(members) <= len(first) + sum(map(len, members)):
        return filter_members(kept, members, wanted=False)
    return filter_members(kept, [frozenset().union(*members)], wanted=False)
