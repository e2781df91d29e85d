"""The ordered entries (score, member) of a large sorted set, stored in blocks of a few hundred.

A binary search over sorted tuples follows two pointers per step, to the tuple and to its score, and
in a large set both miss the CPU cache. Each block is therefore an array of doubles with a parallel
list of members. A search bisects the doubles and compares members only when scores are equal. The
block itself is found in the same way, by searching the last entry of every block except the final
one:

    scores        [1 2 2]  [2 5]  [7 8 9]
    members       [x a b]  [c k]  [e d f]
    last_scores        2      5
    last_members       b      k

A block holds between `block_max` / 4 and `block_max` entries, unless it is the only block. A block
that becomes too long is split; one that becomes too short is redistributed with a neighbour.

Computing a rank requires the number of entries before a block. A Fenwick tree (binary indexed tree)
over the block lengths provides it in O(log n) and is updated in O(log n) per write. The tree is
built on the first rank lookup outside the first and last blocks, so a set used as a queue or a
top-ten list never pays for it. Redistributing blocks discards the tree; rebuilding it takes one
step per block, 0.7 ms for a million entries. A redistributed block absorbs at least `block_max` / 8
single writes before it is redistributed again.

A position is a pair (`block`, `at`): the index of a block and an index within it. Rank intervals
are half-open.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from itertools import accumulate, chain, pairwise
from math import ceil
from typing import Final

Entry = tuple[float, bytes]

BLOCK_MAX: Final = 512


class Blocks:
    """A sorted sequence of distinct (score, member) entries.

    Methods are O(log n) unless stated otherwise.
    """

    __slots__ = ("block_max", "last_members", "last_scores", "members", "scores", "size", "tree")

    def __init__(
        self, scores: list[float], members: list[bytes], block_max: int = BLOCK_MAX
    ) -> None:
        """Store entries given as parallel, already sorted lists. O(n).

        `block_max` must be at least 4.
        """
        self.block_max = block_max
        self.size = len(members)
        self.scores: list[array[float]] = [array("d", scores)]
        self.members: list[list[bytes]] = [members]
        self.last_scores: list[float] = []
        self.last_members: list[bytes] = []
        # tree[i] sums the lengths of the (i & -i) blocks before block i. Empty until it is built.
        self.tree: list[int] = []
        self._cut(0, 1)

    def copy(self) -> Blocks:
        """Return an independent copy. O(n)."""
        clone = Blocks([], [], self.block_max)
        clone.size = self.size
        clone.scores = [block[:] for block in self.scores]
        clone.members = [block[:] for block in self.members]
        clone.last_scores = self.last_scores[:]
        clone.last_members = self.last_members[:]
        return clone

    # Writing

    def add(self, score: float, member: bytes) -> None:
        """Insert an entry, which must not be present yet."""
        block, at = self._find(score, member)
        members = self.members[block]
        members.insert(at, member)
        self.scores[block].insert(at, score)
        self.size += 1
        if len(members) > self.block_max:
            self._cut(block, block + 1)
        elif self.tree:
            self._count(block, 1)

    def remove(self, score: float, member: bytes) -> bytes:
        """Remove an existing entry and return the bytes object that was stored as its member."""
        block, at = self._find(score, member)
        return self.pop(block, at)

    def pop(self, block: int, at: int) -> bytes:
        """Remove the entry at index `at` of the given block and return its member."""
        members = self.members[block]
        member = members.pop(at)
        del self.scores[block][at]
        self.size -= 1
        left = len(members)
        if at == left or left * 4 < self.block_max or self.tree:
            self._shrunk(block, 1)
        return member

    def pop_last(self) -> bytes:
        """Remove the highest entry and return its member. There must be at least one entry."""
        return self.pop(len(self.last_scores), len(self.members[-1]) - 1)

    def remove_range(self, start: int, stop: int) -> None:
        """Remove the k entries with ranks in [start, stop), a valid interval. O(log n + k)."""
        if start >= stop:
            return
        block, at = self._place(start)
        last, last_at = self._place(stop - 1)
        self.size -= stop - start
        if block == last:
            del self.scores[block][at : last_at + 1]
            del self.members[block][at : last_at + 1]
            self._shrunk(block, stop - start)
            return
        for each in range(block, last + 1):
            span = slice(at if each == block else 0, last_at + 1 if each == last else None)
            del self.scores[each][span]
            del self.members[each][span]
        self._cut(max(0, block - 1), min(last + 2, len(self.members)))

    def _shrunk(self, block: int, count: int) -> None:
        """Restore the invariants after `count` entries were removed from a block."""
        members = self.members[block]
        if len(members) * 4 < self.block_max and self.last_scores:
            first = max(0, block - 1)
            self._cut(first, first + 2)
            return
        if block < len(self.last_scores):
            self.last_scores[block] = self.scores[block][-1]
            self.last_members[block] = members[-1]
        self._count(block, -count)

    def _cut(self, first: int, stop: int) -> None:
        """Redistribute blocks [first, stop) into blocks of equal size, at most 3/4 full."""
        scores = self.scores[first]
        members = self.members[first]
        for block in range(first + 1, stop):
            scores.extend(self.scores[block])
            members.extend(self.members[block])
        size = len(members)
        count = max(1, ceil(size * 4 / (self.block_max * 3)))
        edges = [size * each // count for each in range(count + 1)]
        ends = edges[1:] if stop < len(self.members) else edges[1:-1]
        self.scores[first:stop] = [scores[low:high] for low, high in pairwise(edges)]
        self.members[first:stop] = [members[low:high] for low, high in pairwise(edges)]
        self.last_scores[first:stop] = [scores[end - 1] for end in ends]
        self.last_members[first:stop] = [members[end - 1] for end in ends]
        self.tree = []

    # Reading

    def __len__(self) -> int:
        """Return the number of entries. O(1)."""
        return self.size

    def __iter__(self) -> Iterator[Entry]:
        """Iterate over the entries in order. They must not be modified during iteration."""
        return zip(chain.from_iterable(self.scores), chain.from_iterable(self.members), strict=True)

    def __getitem__(self, rank: int) -> Entry:
        """Return the entry at a valid rank. Negative ranks count from the end."""
        block, at = self._place(rank if rank >= 0 else rank + self.size)
        return self.scores[block][at], self.members[block][at]

    def entries(self, start: int, stop: int) -> list[Entry]:
        """Return the k entries with ranks in [start, stop), clamping `stop`. O(log n + k)."""
        found: list[Entry] = []
        for block, span in self._spans(start, stop):
            found += zip(self.scores[block][span], self.members[block][span])  # noqa: B905
        return found

    def members_between(self, start: int, stop: int) -> list[bytes]:
        """Return the k members with ranks in [start, stop), clamping `stop`. O(log n + k)."""
        found: list[bytes] = []
        for block, span in self._spans(start, stop):
            found.extend(self.members[block][span])
        return found

    def rank(self, score: float, member: bytes) -> int:
        """Return the number of entries less than (score, member), which need not be present."""
        block, rank = self._find(score, member)
        if block == len(self.last_scores):
            return self.size - len(self.members[block]) + rank
        if block:
            tree = self.tree or self._build_tree()
            while block:
                rank += tree[block]
                block &= block - 1
        return rank

    def _find(self, score: float, member: bytes) -> tuple[int, int]:
        """Return the position (block, index) where an entry is or would be inserted."""
        lasts = self.last_scores
        block = bisect_left(lasts, score)
        if block < len(lasts) and lasts[block] == score:
            block = bisect_left(self.last_members, member, block, bisect_right(lasts, score, block))
        scores = self.scores[block]
        at = bisect_left(scores, score)
        if at < len(scores) and scores[at] == score:
            members = self.members[block]
            if members[at] < member:
                at += 1
                if at < len(scores) and scores[at] == score:
                    at = bisect_left(members, member, at, bisect_right(scores, score, at))
        return block, at

    def _spans(self, start: int, stop: int) -> list[tuple[int, slice]]:
        """Return (block, slice) pairs that together cover the ranks in [start, stop)."""
        spans: list[tuple[int, slice]] = []
        left = (stop if stop < self.size else self.size) - start
        if left > 0:
            block, at = self._place(start)
            while left > 0:
                spans.append((block, slice(at, at + left)))
                left -= len(self.members[block]) - at
                block, at = block + 1, 0
        return spans

    # The Fenwick tree of block lengths

    def _place(self, rank: int) -> tuple[int, int]:
        """Return the position (block, index) of a rank in 0 .. len - 1."""
        if rank < len(self.members[0]):
            return 0, rank
        last = len(self.last_scores)
        before_last = self.size - len(self.members[last])
        if rank >= before_last:
            return last, rank - before_last
        tree = self.tree or self._build_tree()
        block = 0
        step = 1 << (last.bit_length() - 1)
        while step:
            ahead = block + step
            if ahead <= last and tree[ahead] <= rank:
                block = ahead
                rank -= tree[ahead]
            step >>= 1
        return block, rank

    def _count(self, block: int, change: int) -> None:
        """Record a change in a block's length in the Fenwick tree, if the tree is built."""
        tree = self.tree
        node = block + 1
        end = len(tree)
        while node < end:
            tree[node] += change
            node += node & -node

    def _build_tree(self) -> list[int]:
        """Build and return the Fenwick tree of block lengths. O(blocks)."""
        before = list(accumulate(map(len, self.members[:-1]), initial=0))
        self.tree = [total - before[node & (node - 1)] for node, total in enumerate(before)]
        return self.tree

    def _check(self) -> None:
        """Assert that the internal data structures are consistent. For tests."""
        lengths = [len(block) for block in self.members]
        assert lengths == [len(block) for block in self.scores]
        assert sum(lengths) == self.size
        assert max(lengths) <= self.block_max, "a block is too long"
        assert len(lengths) == 1 or min(lengths) * 4 >= self.block_max, "a block is too short"
        assert all(low < high for low, high in pairwise(self)), "entries are out of order"
        assert self.last_scores == [block[-1] for block in self.scores[:-1]]
        assert self.last_members == [block[-1] for block in self.members[:-1]]
        if self.tree:
            assert self.tree == [sum(lengths[i & (i - 1) : i]) for i in range(len(lengths))]
