"""The campaigns run Redis' rules, each extension, and the users' defaults."""

from itertools import pairwise

import pytest

from pyredis.config import ha_extensions
from tests.lab.campaigns import GENERATORS


def extensions_of(kind: str, seed: int) -> frozenset[str]:
    """Return the extensions that any server has in the scenario of a seed."""
    names: frozenset[str] = frozenset()
    for line in GENERATORS[kind](seed).config:
        directive, _, value = line.text.partition(" ")
        if directive == "ha-extensions":
            names |= ha_extensions.parse(value)
    return names


@pytest.mark.parametrize("first", [1, 987_654_321])
@pytest.mark.parametrize("kind", GENERATORS)
def test_two_seeds_without_extensions_follow_each_that_has_some(kind: str, first: int) -> None:
    """Hence at least half of any range of two or more seeds run without."""
    extended = [seed for seed in range(first, first + 20) if extensions_of(kind, seed)]
    assert all(later - earlier > 2 for earlier, later in pairwise(extended))


@pytest.mark.parametrize("kind", ["sentinels", "cluster"])
@pytest.mark.parametrize("last_digit", range(10))
def test_each_theme_runs_with_all_extensions_and_with_none(kind: str, last_digit: int) -> None:
    drawn = {extensions_of(kind, seed) for seed in range(last_digit, 60, 10)}
    assert {frozenset(), ha_extensions.ALL} <= drawn
