"""Sorted set: members with a score each, ordered by (score, member).

Redis pairs a hash table with a skip list whose links count what they jump over (Pugh, with the
widths for ranks). Python code that hops from node to node is slow, while `bisect` and moving a
block of pointers run in C, so here

    scores  dict, member -> score                        ZSCORE, membership
    order   sorted entries (score, member)               ranks, ranges, both ends

`order` is one plain list of tuples up to LIST_MAX entries, which is smaller for few entries and
needs no search for a block. Beyond that it is `Blocks` (blocks.py), for good. Comparing tuples
orders by score and then by the bytes of the member, as Redis does.

Below, "O(log n)" counts comparisons; on top comes one move of a few hundred pointers.

Words: an entry is (score, member); a rank counts entries from the lowest, 0 first; rank intervals
are half-open and lie within 0 .. len. A score is never NaN (the caller refuses it), may be
infinite, and 0.0 == -0.0. A small set forgets the sign of zero, because a listpack stores
integral scores as integers; a large one replies "-0", as Redis does.

Memory with 100 000 members of 12 bytes: 139 bytes an entry, of which 45 are the member, 24 the
score, 52 the slot in `scores` (30 to 60 as the dict fills and grows) and 18 the place in `order`.
A KeyIndex adds 8.

`skiplist` is the ratchet behind OBJECT ENCODING: set for ever when the set outgrows what Redis
keeps in a listpack. It is a compatibility label, except for ZSCAN and the sign of zero.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterable, Iterator, Mapping
from itertools import compress, islice
from math import inf, isnan, nextafter
from operator import eq, itemgetter
from random import Random
from typing import ClassVar, Final, NamedTuple

from pyredis.protocol.doubles import parse_range_double
from pyredis.types.blocks import Blocks, Entry
from pyredis.types.index import KeyIndex
from pyredis.types.weight import weight, weights

# What `ZSet.add` did; SAME alone is false.
SAME: Final = 0
MOVED: Final = 1
NEW: Final = 2

LIST_MAX: Final = 1024  # measured: from about here on a plain list is no faster
_FEW: Final = 4  # up to so many pops one by one beat cutting out a slice


class LexBound(NamedTuple):
    """One end of a range of members: a member, or (edge = -1, +1) the end of the whole order."""

    member: bytes
    exclusive: bool
    edge: int = 0


LEX_MIN: Final = LexBound(b"", False, -1)
LEX_MAX: Final = LexBound(b"", False, +1)


def parse_lex_bound(text: bytes) -> LexBound:
    """Returns the bound spelled as -, +, [member or (member; raises ValueError for the rest."""
    first = text[:1]
    if first == b"[" or first == b"(":
        return LexBound(text[1:], first == b"(")
    if text == b"-":
        return LEX_MIN
    if text == b"+":
        return LEX_MAX
    raise ValueError("not a range item")


def parse_score_bound(text: bytes) -> tuple[float, bool]:
    """Returns (score, exclusive) of a bound like 1.5, (1.5 or +inf; raises ValueError."""
    if text[:1] == b"(":
        return parse_range_double(text[1:]), True
    return parse_range_double(text), False


def in_order(scores: Iterable[float], members: Iterable[bytes]) -> tuple[list[float], list[bytes]]:
    """Returns scores and their members, both in the order of the entries. O(n log n).

    Floats alone are sorted much faster than tuples, so equal scores are settled afterwards.
    """
    numbers, names = list(scores), list(members)
    places = sorted(range(len(numbers)), key=numbers.__getitem__)
    rising = [numbers[place] for place in places]
    stop = 0
    for start in compress(range(len(rising)), map(eq, rising, islice(rising, 1, None))):
        if start >= stop:
            stop = bisect_right(rising, rising[start], start)
            places[start:stop] = sorted(places[start:stop], key=names.__getitem__)
            if rising[start] == 0.0:  # equal, but each has its sign
                rising[start:stop] = [numbers[place] for place in places[start:stop]]
    return rising, [names[place] for place in places]


class ZSet:
    """A sorted set. Read `scores` freely; write through the methods only."""

    __slots__ = ("index", "order", "payload", "scores", "skiplist")

    type_name: ClassVar[bytes] = b"zset"

    def __init__(self) -> None:
        """Makes an empty set."""
        self.scores: dict[bytes, float] = {}
        self.order: list[Entry] | Blocks = []
        self.skiplist = False
        self.payload: int | None = None  # see weight.py
        self.index: KeyIndex | None = None  # built by the first ZSCAN of a large set

    @classmethod
    def of(
        cls,
        pairs: Mapping[bytes, float] | Iterable[tuple[bytes, float]],
        max_entries: int,
        max_value: int,
    ) -> ZSet:
        """Returns a set of these members, encoded by the given limits; the last score counts.

        O(n log n), less when the pairs come in order.
        """
        scores = dict(pairs)
        skiplist = len(scores) > max_entries or max(map(len, scores), default=0) > max_value
        if not skiplist:
            for member, score in scores.items():
                scores[member] = score + 0.0
        return cls.taking(scores, skiplist)

    @classmethod
    def taking(cls, scores: dict[bytes, float], skiplist: bool) -> ZSet:
        """Returns a set that takes over this dict, encoded as said. O(n log n)."""
        zset = cls()
        zset.scores = scores
        zset.skiplist = skiplist
        if len(scores) <= LIST_MAX:
            zset.order = sorted(zip(scores.values(), scores, strict=True))
        else:
            zset.order = Blocks(*in_order(scores.values(), scores))
        return zset

    def copy(self) -> ZSet:
        """Returns an independent set with the same entries and encoding. O(n)."""
        twin = ZSet()
        twin.scores = self.scores.copy()
        twin.order = self.order.copy()
        twin.skiplist = self.skiplist
        return twin

    def encoding(self, limits: object) -> bytes:
        """Returns the name that OBJECT ENCODING replies; the limits have had their say before."""
        return b"skiplist" if self.skiplist else b"listpack"

    def outgrow(self, member: bytes, max_entries: int, max_value: int) -> None:
        """Sets `skiplist` if adding this new member breaks a limit. O(1).

        To be called before `add`, as Redis converts first; needless once `skiplist` is set.
        """
        if len(self.scores) >= max_entries or len(member) > max_value:
            self.skiplist = True

    # Writing

    def add(self, member: bytes, score: float) -> int:
        """Sets a member's score; returns NEW, MOVED (it had another score) or SAME. O(log n)."""
        if not self.skiplist:
            score += 0.0  # turns -0.0 into 0.0
        scores, order = self.scores, self.order
        old = scores.get(member)
        if old is None:
            scores[member] = score
            if isinstance(order, list):
                insort(order, (score, member))
                if len(order) > LIST_MAX:
                    self.order = Blocks(*in_order(scores.values(), scores))
            else:
                order.add(score, member)
            if self.index is not None:
                self.index.add(member)
            if self.payload is not None:
                self.payload += weight(member)
            return NEW
        if old == score:
            return SAME
        scores[member] = score
        # The new entry takes over the old one's bytes object, else each member that moved
        # would be held twice: once by `scores` and once, as the request's copy, by `order`.
        if isinstance(order, list):
            place = bisect_left(order, (old, member))
            member = order[place][1]
            del order[place]
            insort(order, (score, member))
        else:
            order.add(score, order.remove(old, member))
        return MOVED

    def remove(self, member: bytes) -> bool:
        """Removes a member; returns whether it was there. O(log n)."""
        score = self.scores.pop(member, None)
        if score is None:
            return False
        order = self.order
        if isinstance(order, list):
            del order[bisect_left(order, (score, member))]
        else:
            order.remove(score, member)
        if self.index is not None:
            self.index.discard(member)
        if self.payload is not None:
            self.payload -= weight(member)
        return True

    def pop(self, highest: bool) -> Entry:
        """Removes and returns the lowest or highest entry; the set must not be empty. O(log n)."""
        order = self.order
        if isinstance(order, list):
            member = order.pop(-1 if highest else 0)[1]
        else:
            member = order.pop_last() if highest else order.pop(0, 0)
        if self.index is not None:
            self.index.discard(member)
        if self.payload is not None:
            self.payload -= weight(member)
        return self.scores.pop(member), member

    def pop_many(self, highest: bool, count: int) -> list[Entry]:
        """Removes and returns up to `count` entries of one end, the outermost first. O(count)."""
        length = len(self.scores)
        count = min(count, length)
        if count <= _FEW:
            return [self.pop(highest) for _ in range(count)]
        if highest:
            return self.remove_rank_range(length - count, length)[::-1]
        return self.remove_rank_range(0, count)

    def remove_rank_range(self, start: int, stop: int) -> list[Entry]:
        """Removes and returns the k entries of a rank interval, lowest first. O(log n + k)."""
        if start >= stop:
            return []
        members = self.members_by_rank(start, stop)
        scores, order, index = self.scores, self.order, self.index
        if isinstance(order, list):
            del order[start:stop]
        else:
            order.remove_range(start, stop)
        if self.payload is not None:
            self.payload -= weights(members)
        if index is not None:
            for member in members:
                index.discard(member)
        return [(scores.pop(member), member) for member in members]

    def elements_bytes(self) -> int:
        """Counts what ``payload`` keeps: the weights of the members. O(n)."""
        return weights(self.scores)

    # Reading

    def __len__(self) -> int:
        """Returns the number of members. O(1)."""
        return len(self.scores)

    def __iter__(self) -> Iterator[Entry]:
        """Yields the entries in order; the set must not change meanwhile."""
        return iter(self.order)

    def rank(self, member: bytes) -> int | None:
        """Returns how many entries come before this member's, None for a stranger. O(log n)."""
        score = self.scores.get(member)
        return None if score is None else self._place(score, member)

    def range_by_rank(self, start: int, stop: int) -> list[Entry]:
        """Returns the k entries of a rank interval. O(log n + k)."""
        order = self.order
        return order[start:stop] if isinstance(order, list) else order.entries(start, stop)

    def members_by_rank(self, start: int, stop: int) -> list[bytes]:
        """Returns the k members of a rank interval. O(log n + k)."""
        order = self.order
        if isinstance(order, list):
            return [member for _, member in order[start:stop]]
        return order.members_between(start, stop)

    def score_bounds(self, low: float, lowex: bool, high: float, highex: bool) -> tuple[int, int]:
        """Returns the rank interval of the scores between two bounds. O(log n).

        An exclusive low bound is the next double, inclusive; so is an inclusive high bound,
        exclusive. No entry of a score is less than that with the empty member.
        """
        if lowex and low == inf:
            start = len(self.scores)
        else:
            start = self._place(nextafter(low, inf) if lowex else low, b"")
        if highex:
            stop = self._place(high, b"")
        else:
            stop = len(self.scores) if high == inf else self._place(nextafter(high, inf), b"")
        return start, max(start, stop)

    def lex_bounds(self, low: LexBound, high: LexBound) -> tuple[int, int]:
        """Returns the rank interval of the members between two bounds. O(log n).

        All scores should be equal. With different scores, members that happen to be in order
        are found as well, and otherwise the result is some interval, as in Redis. A member with
        a zero byte behind it is the next possible one, which settles exclusion.
        """
        start = self._lex_place(low, low.exclusive)
        return start, max(start, self._lex_place(high, not high.exclusive))

    def _lex_place(self, bound: LexBound, after: bool) -> int:
        """Returns how many entries lie before the bound, its own member counted if `after`."""
        order = self.order
        if bound.edge or not self.scores:
            return len(order) if bound.edge > 0 else 0
        member = bound.member + b"\0" if after else bound.member
        lowest = order[0][0]
        if lowest == order[-1][0]:
            return self._place(lowest, member)
        return bisect_left(order, member, key=itemgetter(1))

    def _place(self, score: float, member: bytes) -> int:
        """Returns the number of entries less than this one."""
        order = self.order
        if isinstance(order, list):
            return bisect_left(order, (score, member))
        return order.rank(score, member)

    def sample(self, rng: Random) -> Entry:
        """Returns an entry, each equally likely; the set must not be empty. O(log n)."""
        return self.order[int(rng.random() * len(self.scores))]

    def sample_many(self, rng: Random, count: int) -> list[Entry]:
        """Returns `count` independent samples, repeats included. O(count log n)."""
        order, random = self.order, rng.random
        length = len(order)
        return [order[int(random() * length)] for _ in range(count)] if length else []

    def sample_distinct(self, rng: Random, count: int) -> list[Entry]:
        """Returns `count` different entries in random order, or all of them when there are fewer.

        O(count log n); O(n) when count is large.
        """
        order = self.order
        length = len(order)
        if count >= length:
            return list(order)
        if not isinstance(order, list) and count * 8 > length:
            order = list(order)
        return [order[rank] for rank in rng.sample(range(length), count)]

    def scan(self, cursor: int, count: int) -> tuple[int, list[Entry]]:
        """Returns the next cursor (0: done) and a page of entries; `count` >= 1.

        A small set comes whole and in order, whatever the cursor. A large one goes through a
        KeyIndex, with its guarantee; the first call builds it in O(n), then O(count).
        """
        if not self.skiplist:
            return 0, list(self.order)
        if self.index is None:
            self.index = KeyIndex(self.scores)
        cursor, members = self.index.scan(cursor, count)
        scores = self.scores
        return cursor, [(scores[member], member) for member in members]

    def _check(self) -> None:
        """Asserts every invariant."""
        order = list(self.order)
        assert order == sorted(order), "entries are out of order"
        assert len(order) == len(self.scores)
        assert self.payload is None or self.payload == self.elements_bytes()
        assert {member: score for score, member in order} == self.scores
        assert not any(map(isnan, self.scores.values())), "a score is NaN"
        assert not isinstance(self.order, list) or len(order) <= LIST_MAX
        held = {member: id(member) for member in self.scores}
        assert all(held[member] == id(member) for _, member in order), "a member is held twice"
        if not self.skiplist:
            assert all(str(score) != "-0.0" for score in self.scores.values())
        if isinstance(self.order, Blocks):
            self.order._check()
        if self.index is not None:
            self.index._check(self.scores.keys())
