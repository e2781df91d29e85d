"""The sorted set type: members with a score each, ordered by (score, member).

Redis pairs a hash table with a skip list (Pugh) whose links store their span, for computing ranks.
Following links node by node is slow in Python, whereas `bisect` and moving a block of pointers run
in C, so this module uses:

    scores  dict, member -> score                        ZSCORE, membership
    order   sorted entries (score, member)               ranks, ranges, both ends

Tuples compare by score and then by the bytes of the member, which is Redis' order. Up to LIST_MAX
entries, `order` is a plain list. Inserting into it moves all later entries, so a larger set is
permanently converted to a `SortedList` of the library sortedcontainers. That is a list of short
sorted lists, with a tree of their lengths for finding ranks. Both kinds of `order` are indexed and
sliced alike; only searching and inserting differ.

"O(log n)" below counts comparisons; a write also moves up to two thousand pointers.

An entry is (score, member). A rank is a zero-based index from the lowest entry. Rank intervals are
half-open and lie within 0 .. len. A score is never NaN (the caller rejects it) but may be infinite,
and 0.0 == -0.0. As in Redis, a small set drops the sign of zero, because a listpack stores integral
scores as integers, while a large set replies "-0". The members of a Raft group may use different
encodings for one set. So there, commands always drop the sign, and a set that is loaded with the
score -0 counts as large.

With 100 000 members of 12 bytes, an entry uses 186 bytes: 45 for the member, 24 for the score, 52
for the slot in `scores` (30 to 60, depending on the dict's load) and 65 for the tuple and its slot
in `order`. A KeyIndex adds 8.

The `skiplist` flag determines what OBJECT ENCODING reports. It is set permanently once the set
exceeds the listpack limits. Its only other effects are on ZSCAN and the sign of zero.
"""

from binascii import crc32
from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterable, Iterator, Mapping
from itertools import compress, islice
from math import inf, isnan, nextafter
from operator import eq, itemgetter
from random import Random
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.base.starting import load
from pyredis.data.structures.allocation import allocated_bytes, total_allocated_bytes
from pyredis.data.structures.index import KeyIndex
from pyredis.data.structures.scan_order import ScanHash
from pyredis.protocol.doubles import parse_range_double

if TYPE_CHECKING:
    from sortedcontainers import SortedList

Entry = tuple[float, bytes]

# Results of `ZSet.add`. Only SAME is falsy.
SAME: Final = 0
MOVED: Final = 1
NEW: Final = 2

_EXCLUSIVE: Final = ord("(")
LIST_MAX: Final = 1024  # about the length of one of the lists in a SortedList


class LexBound(NamedTuple):
    """One end of a lexicographic range: a member, or `-` / `+` if `edge` is -1 / +1."""

    member: bytes
    exclusive: bool
    edge: int = 0


LEX_MIN: Final = LexBound(b"", exclusive=False, edge=-1)
LEX_MAX: Final = LexBound(b"", exclusive=False, edge=+1)


def parse_lex_bound(text: bytes) -> LexBound:
    """Parse a lexicographic bound: -, +, [member or (member. Raise ValueError otherwise."""
    first = text[:1]
    if first == b"[" or first == b"(":
        return LexBound(text[1:], first == b"(")
    if text == b"-":
        return LEX_MIN
    if text == b"+":
        return LEX_MAX
    raise ValueError("not a range item")


def parse_score_bound(text: bytes) -> tuple[float, bool]:
    """Parse a bound such as 1.5, (1.5 or +inf into (score, exclusive), or raise ValueError."""
    if text.isdigit():
        return float(text), False
    if text and text[0] == _EXCLUSIVE:
        return parse_range_double(text[1:]), True
    return parse_range_double(text), False


def in_order(scores: Iterable[float], members: Iterable[bytes]) -> tuple[list[float], list[bytes]]:
    """Return the scores and the members as parallel lists sorted by (score, member). O(n log n).

    Floats sort much faster than tuples, so ties are resolved in a second pass.
    """
    numbers = list(scores)
    names = list(members)
    places = sorted(range(len(numbers)), key=numbers.__getitem__)
    rising = [numbers[place] for place in places]
    stop = 0
    for start in compress(range(len(rising)), map(eq, rising, islice(rising, 1, None))):
        if start >= stop:
            stop = bisect_right(rising, rising[start], start)
            places[start:stop] = sorted(places[start:stop], key=names.__getitem__)
            if rising[start] == 0.0:  # 0.0 and -0.0 are equal, but each must keep its sign
                rising[start:stop] = [numbers[place] for place in places[start:stop]]
    return rising, [names[place] for place in places]


def _sorted_list(entries: Iterable[Entry]) -> SortedList:
    """Return the `order` of a large set. Many servers have none, and never import the library."""
    return load("sortedcontainers").SortedList(entries)


class ZSet:
    """A sorted set. Read `scores` directly, but modify it only through the methods."""

    __slots__ = ("index", "order", "payload", "scores", "skiplist")

    def __init__(self) -> None:
        """Create an empty set."""
        self.scores: dict[bytes, float] = {}
        self.order: list[Entry] | SortedList = []
        self.skiplist = False
        self.payload: int | None = None  # bytes used by the elements; see allocation.py
        self.index: KeyIndex | None = None  # built by the first ZSCAN of a large set

    @classmethod
    def of(
        cls,
        pairs: Mapping[bytes, float] | Iterable[tuple[bytes, float]],
        max_entries: int,
        max_value: int,
    ) -> ZSet:
        """Return a set of these (member, score) pairs, encoded according to the listpack limits.

        If a member repeats, its last score wins. O(n log n), less if the pairs are sorted.
        """
        scores = dict(pairs)
        skiplist = len(scores) > max_entries or max(map(len, scores), default=0) > max_value
        if not skiplist:
            for member, score in scores.items():
                scores[member] = score + 0.0
        return cls.taking(scores, skiplist)

    @classmethod
    def taking(cls, scores: dict[bytes, float], skiplist: bool) -> ZSet:
        """Return a set with the given encoding that takes ownership of `scores`. O(n log n)."""
        zset = cls()
        zset.scores = scores
        zset.skiplist = skiplist
        entries = zip(scores.values(), scores, strict=True)
        zset.order = sorted(entries) if len(scores) <= LIST_MAX else _sorted_list(entries)
        return zset

    def copy(self) -> ZSet:
        """Return an independent set with the same entries and encoding. O(n)."""
        clone = ZSet()
        clone.scores = self.scores.copy()
        clone.order = self.order.copy()
        clone.skiplist = self.skiplist
        return clone

    def encoding(self, limits: object) -> bytes:
        """Return the encoding name reported by OBJECT ENCODING. `limits` is unused."""
        return b"btree" if self.skiplist else b"listpack"

    def convert_for(self, member: bytes, max_entries: int, max_value: int) -> None:
        """Switch to the skiplist encoding if adding this new member would exceed a limit. O(1).

        Call this before `add`, because Redis converts first. It is unnecessary once `skiplist` is
        set.
        """
        if len(self.scores) >= max_entries or len(member) > max_value:
            self.skiplist = True

    # Writing

    def add(self, member: bytes, score: float) -> int:
        """Set a member's score; return NEW, MOVED (it had another score) or SAME. O(log n)."""
        if not self.skiplist:
            score += 0.0  # turns -0.0 into 0.0
        old = self.scores.get(member)
        if old is None:
            self._insert(score, member)
            if self.index is not None:
                self.index.add(member)
            if self.payload is not None:
                self.payload += allocated_bytes(member)
            return NEW
        if old == score:
            return SAME
        # The new entry takes over the old one's bytes object, else each member that moved
        # would be held twice: once by `scores` and once, as the request's copy, by `order`.
        _, member = self.order.pop(self._count_before(old, member))
        self._insert(score, member)
        return MOVED

    def _insert(self, score: float, member: bytes) -> None:
        """Store the score of a member that has no entry in `order`."""
        order = self.order
        if not isinstance(order, list):
            order.add((score, member))
        elif len(order) < LIST_MAX:
            insort(order, (score, member))
        else:
            self.order = _sorted_list([*order, (score, member)])
        self.scores[member] = score

    def remove(self, member: bytes) -> bool:
        """Remove a member; return whether it was there. O(log n)."""
        score = self.scores.pop(member, None)
        if score is None:
            return False
        order = self.order
        if isinstance(order, list):
            del order[bisect_left(order, (score, member))]
        else:
            order.remove((score, member))
        if self.index is not None:
            self.index.discard(member)
        if self.payload is not None:
            self.payload -= allocated_bytes(member)
        return True

    def pop(self, highest: bool) -> Entry:
        """Remove and return the lowest or highest entry; the set must not be empty. O(log n)."""
        _, member = self.order.pop(-1 if highest else 0)
        if self.index is not None:
            self.index.discard(member)
        if self.payload is not None:
            self.payload -= allocated_bytes(member)
        return self.scores.pop(member), member

    def pop_many(self, highest: bool, count: int) -> list[Entry]:
        """Remove and return up to `count` entries from one end, outermost first.

        O(count log n).
        """
        length = len(self.scores)
        if count > length:
            count = length
        if count == 1:
            return [self.pop(highest)]
        if highest:
            return self.remove_rank_range(length - count, length)[::-1]
        return self.remove_rank_range(0, count)

    def remove_rank_range(self, start: int, stop: int) -> list[Entry]:
        """Remove and return the k entries of a rank interval, lowest first. O(k log n)."""
        if start >= stop:
            return []
        scores = self.scores
        index = self.index
        entries = self.order[start:stop]
        del self.order[start:stop]
        for _, member in entries:
            del scores[member]
            if index is not None:
                index.discard(member)
            if self.payload is not None:
                self.payload -= allocated_bytes(member)
        return entries

    def elements_bytes(self) -> int:
        """Compute the memory used by the members, in bytes. O(n)."""
        return total_allocated_bytes(self.scores)

    # Reading

    def __len__(self) -> int:
        """Return the number of members. O(1)."""
        return len(self.scores)

    def _keys(self) -> dict[bytes, float]:
        return self.scores

    def __iter__(self) -> Iterator[Entry]:
        """Iterate over the entries in order. The set must not be modified during iteration."""
        return iter(self.order)

    def rank(self, member: bytes) -> int | None:
        """Return the zero-based rank of a member, or None if it is not in the set. O(log n)."""
        score = self.scores.get(member)
        return None if score is None else self._count_before(score, member)

    def range_by_rank(self, start: int, stop: int) -> list[Entry]:
        """Return the k entries of a rank interval. O(log n + k)."""
        return self.order[start:stop]

    def members_by_rank(self, start: int, stop: int) -> list[bytes]:
        """Return the k members of a rank interval. O(log n + k)."""
        return [member for _, member in self.order[start:stop]]

    def score_bounds(
        self, low: float, excludes_low: bool, high: float, excludes_high: bool
    ) -> tuple[int, int]:
        """Return the rank interval of the scores between two bounds. O(log n).

        To get a half-open interval, an exclusive low bound and an inclusive high bound are replaced
        by the next larger double. The search uses the empty member, which sorts first among equal
        scores.
        """
        if low == -inf and not excludes_low:
            start = 0
        elif excludes_low and low == inf:
            start = len(self.scores)
        else:
            start = self._count_before(nextafter(low, inf) if excludes_low else low, b"")
        if excludes_high:
            stop = self._count_before(high, b"")
        elif high == inf:
            stop = len(self.scores)
        else:
            stop = self._count_before(nextafter(high, inf), b"")
        return start, (stop if stop > start else start)

    def lex_bounds(self, low: LexBound, high: LexBound) -> tuple[int, int]:
        """Return the rank interval of the members between two lexicographic bounds. O(log n).

        All scores should be equal. Otherwise the result is correct if the members happen to be in
        lexicographic order, and unspecified if not, as in Redis. To exclude a member, the search
        uses its immediate successor: the member followed by a zero byte.
        """
        start = self._count_before_bound(low, low.exclusive)
        return start, max(start, self._count_before_bound(high, not high.exclusive))

    def _count_before_bound(self, bound: LexBound, after: bool) -> int:
        """Return the number of entries before the bound, including its member if `after`."""
        order = self.order
        if bound.edge or not self.scores:
            return len(order) if bound.edge > 0 else 0
        member = bound.member + b"\0" if after else bound.member
        lowest = order[0][0]
        if lowest == order[-1][0]:
            return self._count_before(lowest, member)
        return bisect_left(order, member, key=itemgetter(1))

    def _count_before(self, score: float, member: bytes) -> int:
        """Return the number of entries less than this one."""
        order = self.order
        if isinstance(order, list):
            return bisect_left(order, (score, member))
        count: int = order.bisect_left((score, member))
        return count

    def sample(self, rng: Random) -> Entry:
        """Return a uniformly random entry. The set must not be empty. O(log n)."""
        return self.order[int(rng.random() * len(self.scores))]

    def sample_many(self, rng: Random, count: int) -> list[Entry]:
        """Return `count` random entries, sampled with replacement. O(count log n)."""
        order = self.order
        random = rng.random
        length = len(order)
        return [order[int(random() * length)] for _ in range(count)] if length else []

    def sample_distinct(self, rng: Random, count: int) -> list[Entry]:
        """Return `count` different entries in random order, or all of them when there are fewer.

        O(count log n); O(n) when count is large.
        """
        order = self.order
        length = len(order)
        if count >= length:
            return list(order)
        if not isinstance(order, list) and count * 8 > length:
            order = list(order)
        return [order[rank] for rank in rng.sample(range(length), count)]

    def scan(self, cursor: int, count: int, hash_of: ScanHash = crc32) -> tuple[int, list[Entry]]:
        """Return the next cursor (0 at the end) and a page of entries. `count` must be at least 1.

        A small set is returned whole and in order, regardless of the cursor. A large one uses
        `KeyIndex.scan`, which provides the SCAN guarantees.
        """
        if not self.skiplist:
            return 0, list(self.order)
        if self.index is None:
            self.index = KeyIndex(self._keys())
        cursor, members = self.index.scan(self.scores, cursor, count, hash_of)
        scores = self.scores
        return cursor, [(scores[member], member) for member in members]

    def _check(self) -> None:
        """Assert that the sorted set's internal data structures are consistent."""
        order = list(self.order)
        assert order == sorted(order), "entries are out of order"
        assert len(order) == len(self.scores)
        assert self.payload is None or self.payload == self.elements_bytes()
        assert {member: score for score, member in order} == self.scores
        assert not any(map(isnan, self.scores.values())), "a score is NaN"
        assert not isinstance(self.order, list) or len(order) <= LIST_MAX
        held = {member: id(member) for member in self.scores}
        assert all(held[member] == id(member) for _, member in order), "a member is stored twice"
        if not self.skiplist:
            assert all(str(score) != "-0.0" for score in self.scores.values())
        if self.index is not None:
            self.index._check(self.scores.keys())
