"""``Blocks``, the ordered storage of a large sorted set, compared with one sorted list."""

from __future__ import annotations

import random
from bisect import bisect_left, insort

import pytest

from pyredis.data.structures.blocks import Blocks, Entry


@pytest.mark.parametrize("block_max", [4, 9, 32])
@pytest.mark.parametrize("different_scores", [1, 7, 1000])
def test_blocks_behave_like_a_sorted_list(block_max: int, different_scores: int) -> None:
    rng = random.Random(block_max * different_scores)
    blocks = Blocks([], [], block_max)
    model: list[Entry] = []
    for step in range(1200):
        entry = (float(rng.randrange(different_scores)), rng.randbytes(8))
        assert blocks.rank(*entry) == bisect_left(model, entry)
        start = rng.randrange(len(model) or 1)
        stop = start + rng.randrange(rng.choice([3, 4 * block_max]))
        assert blocks.entries(start, stop) == model[start:stop]
        growing = step % 400 < 250
        if not model or rng.random() < (0.9 if growing else 0.2):
            blocks.add(*entry)
            insort(model, entry)
        elif growing or rng.random() < 0.8:
            assert blocks[start] == blocks[start - len(model)] == model[start]
            assert blocks.remove(*blocks[start]) is model.pop(start)[1]
        else:
            blocks.remove_range(start, min(stop, len(model)))
            del model[start:stop]
        blocks._check()
        assert list(blocks) == model


def _equal_scores(count: int) -> Blocks:
    return Blocks([0.0] * count, [b"%06d" % number for number in range(count)])


def test_equal_scores_use_binary_search() -> None:
    compared = []

    class Counting(bytes):
        def __gt__(self, other: bytes) -> bool:
            compared.append(other)
            return bytes(self) > other

    assert _equal_scores(2**16).rank(0.0, Counting(b"040000")) == 40_000
    assert 14 <= len(compared) <= 20


def test_tree_is_not_built_for_the_ends_nor_rebuilt_on_each_write() -> None:
    blocks = _equal_scores(5000)
    assert blocks.members_between(0, 1) + blocks.members_between(4999, 5000) == [
        b"000000",
        b"004999",
    ]
    assert not blocks.tree
    assert blocks.rank(0.0, b"002500") == 2500
    tree = blocks.tree
    blocks.add(1.0, blocks.remove(0.0, b"001000"))
    assert blocks.rank(0.0, b"002500") == 2499
    assert blocks.tree is tree
