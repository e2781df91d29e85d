"""The checks of search accept what is right, and notice what is wrong."""

import json
from typing import Any

import pytest

from compat.search.reasons import Reason, reason_of
from compat.search.replay import replay
from compat.search.suites import report
from tests.support import new_client

SETUP = ["FT.CREATE i SCHEMA n NUMERIC", "HSET a n 1", "HSET b n 2"]
ROW_A = ["a", ["n", "1.0"]]
ROW_B = ["b", ["n", "2"]]


def misses(request: str, recorded: dict[str, Any]) -> int:
    cases = [{"setup": [each.split() for each in SETUP]}, {"request": request.split(), **recorded}]
    [tally] = replay(new_client(), map(json.dumps, cases)).values()
    return len(tally.misses)


@pytest.mark.parametrize(
    ("sent", "recorded"),
    [
        ("FT.SEARCH i *", {"reply": [2, *ROW_B, *ROW_A]}),
        ("FT.SEARCH i * SORTBY n", {"reply": [2, *ROW_A, *ROW_B]}),
        ("FT.AGGREGATE i * SORTBY 2 @n DESC", {"reply": [7, ["n", "2"], ["n", "1"]]}),
        ("FT.SEARCH i (", {"error": True}),
    ],
)
def test_the_replay_accepts_an_equivalent_reply(sent: str, recorded: dict[str, Any]) -> None:
    assert misses(sent, recorded) == 0


@pytest.mark.parametrize(
    ("sent", "recorded"),
    [
        ("FT.SEARCH i *", {"reply": [3, *ROW_A, *ROW_B]}),
        ("FT.SEARCH i *", {"reply": [2, *ROW_A, "b", ["n", "2.001"]]}),
        ("FT.SEARCH i * NOCONTENT", {"reply": [2, "a", "c"]}),
        ("FT.SEARCH i * SORTBY n", {"reply": [2, *ROW_B, *ROW_A]}),
        ("FT.SEARCH i *", {"error": True}),
        ("FT.SEARCH i (", {"reply": [0]}),
        ("FT.FIND i (", {"error": True}),
    ],
)
def test_the_replay_notices_a_difference(sent: str, recorded: dict[str, Any]) -> None:
    assert misses(sent, recorded) == 1


def test_only_the_servers_own_refusal_excuses_a_failure() -> None:
    refusal = new_client()("FT.SUGADD", "words", "river", 1).decode()
    assert reason_of("test", "failed", refusal) is Reason.LEFT_OUT
    assert reason_of("test", "failed", "unknown command 'FT.SEARCH'") is Reason.FAILED


@pytest.mark.parametrize(("name", "is_kept"), [("test_cache_filtering", True), ("test_new", False)])
def test_a_single_failure_counts_unless_it_is_expected(name: str, is_kept: bool) -> None:
    outcomes = {f"test_{number}": ("passed", "") for number in range(1000)}
    assert report("suite", outcomes | {f"file.py::{name}[case]": ("failed", "why")}) is is_kept
