"""The pages of a ShuffledIndex are fair samples, and a pass has each key once."""

from collections.abc import Callable
from random import Random
from statistics import fmean, pvariance

import pytest

from pyredis.data.keyspace.shuffled import ShuffledIndex


def keys(start: int, stop: int) -> list[bytes]:
    return [b"%d" % number for number in range(start, stop)]


def whole_pass(index: ShuffledIndex) -> list[bytes]:
    visited = index.next_page(20)
    while index.unvisited:
        visited += index.next_page(20)
    return visited


def test_each_pass_has_every_live_key_once_and_in_the_same_order() -> None:
    index = ShuffledIndex(keys(0, 150))
    for key in keys(0, 40):
        index.discard(key)
    first, second = whole_pass(index), whole_pass(index)
    assert sorted(first) == sorted(keys(40, 150))
    assert second == first
    index._check(set(first))


def test_deleted_keys_do_not_shorten_a_page() -> None:
    index = ShuffledIndex(keys(0, 100))
    for key in keys(0, 70):
        index.discard(key)
    assert [len(index.next_page(20)) for _ in range(3)] == [20, 10, 20]


def test_a_pass_goes_on_after_the_index_has_shrunk() -> None:
    index = ShuffledIndex(keys(0, 100))
    visited = index.next_page(20)
    for key in keys(5, 100):
        index.discard(key)
    index.compact(1000)
    assert sorted(index.next_page(20)) == [key for key in keys(0, 5) if key not in visited]


def test_a_key_that_returns_is_listed_once() -> None:
    index = ShuffledIndex(keys(0, 3))
    index.discard(b"1")
    index.add(b"1")
    index._check(set(keys(0, 3)))


@pytest.mark.parametrize("size", [2000, 2003, 2048, 2520])
@pytest.mark.parametrize(
    "is_marked",
    [
        pytest.param(lambda number: number < 1000, id="in phases"),
        pytest.param(lambda number: number % 2, id="alternating"),
        pytest.param(lambda number: number % 20 < 10, id="with the period of a page"),
        pytest.param(lambda number: number // 64 % 2, id="in blocks"),
    ],
)
@pytest.mark.parametrize("initial_keys", [0, 2000], ids=["added", "loaded"])
def test_pages_vary_as_random_samples_do(
    size: int, is_marked: Callable[[int], bool], initial_keys: int
) -> None:
    """About half of the keys are marked. Of 20 random ones 10 are, with a variance of 5."""
    index = ShuffledIndex(keys(0, initial_keys))
    for key in keys(initial_keys, size):
        index.add(key)
    counts = [sum(is_marked(int(key)) for key in index.next_page(20)) for _ in range(50)]
    assert fmean(counts) == pytest.approx(20 * fmean(map(is_marked, range(size))), abs=1)
    assert 2.5 < pvariance(counts) < 8


def test_keys_that_are_added_during_a_pass_get_their_share_of_its_pages() -> None:
    index = ShuffledIndex(keys(0, 2000))
    index.next_page(500)
    for key in keys(2000, 4000):
        index.add(key)
    assert 215 < sum(int(key) >= 2000 for key in index.next_page(500)) < 285
    index._check(set(keys(0, 4000)))


@pytest.mark.parametrize("seed", range(10))
def test_no_key_misses_its_turn_or_gets_two_while_others_come_and_go(seed: int) -> None:
    rng = Random(seed)
    lasting, passing = keys(0, 200), keys(200, 400)
    index = ShuffledIndex(lasting + passing)
    new_keys = iter(keys(400, 20_000))  # If a pass never ends, these run out.
    for _ in range(3):
        visited = index.next_page(20)
        while index.unvisited:
            for _ in range(100):
                place = rng.randrange(len(passing))
                index.discard(passing[place])
                passing[place] = next(new_keys)
                index.add(passing[place])
            index.compact(rng.randrange(200))
            if index.unvisited:
                visited += index.next_page(20)
        assert sorted(key for key in visited if key in lasting) == sorted(lasting)
        index._check({*lasting, *passing})


def test_new_keys_push_no_recently_visited_key_to_the_start_of_the_next_pass() -> None:
    """A page of such keys would have no expired one, and so end the cycle."""
    index = ShuffledIndex(keys(0, 2000))
    index.next_page(400)
    recent = index.next_page(1000)
    for key in keys(2000, 3000):
        index.add(key)
    recent += whole_pass(index)
    assert set(index.next_page(400)).isdisjoint(recent)


def test_no_page_has_to_cross_all_the_entries_that_a_mass_expiry_leaves() -> None:
    index = ShuffledIndex(keys(0, 10_000))
    whole_pass(index)
    index.next_page(3000)  # the keys expire while the cursor is in the middle of a pass
    while index:
        start = index.unvisited or len(index.order)
        page = index.next_page(20)
        assert start - index.unvisited <= 400
        for key in page:
            index.discard(key)


def test_popping_keys_moves_no_other_key_across_the_cursor() -> None:
    index = ShuffledIndex(keys(0, 100))
    visited = index.next_page(50)
    rng = Random(1)
    popped = [index.pop(rng) for _ in range(30)]
    assert set(index.next_page(100)) == set(keys(0, 100)) - {*visited, *popped}
