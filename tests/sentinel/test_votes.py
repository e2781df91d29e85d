"""Votes and their arithmetic."""

from __future__ import annotations

import itertools

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyredis.quorum import is_split, majority, winner
from pyredis.sentinel.model.votes import Vote, may_grant


def test_two_majorities_share_a_voter() -> None:
    for voters in range(1, 20):
        assert 2 * majority(voters) > voters >= majority(voters)


@given(st.lists(st.sampled_from("abc"), max_size=5), st.integers(0, 3), st.integers(1, 6))
def test_split_means_that_no_way_to_count_on_has_a_winner(
    votes: list[str], outstanding: int, needed: int
) -> None:
    possible = any(
        winner([*votes, *more], needed) is not None
        for more in itertools.product("abcd", repeat=outstanding)
    )
    assert is_split(votes, outstanding, needed) is not possible


@pytest.mark.parametrize(
    ("last_epoch", "current", "asked", "granted"),
    [
        (0, 0, 1, True),
        (1, 1, 2, True),
        (1, 1, 1, False),  # one vote in an epoch
        (2, 2, 1, False),  # nor in one that is over
        (1, 5, 2, False),  # a later election is known
        (1, 2, 2, True),  # the epoch is known, the vote is still to be given
    ],
)
def test_when_a_vote_is_given(last_epoch: int, current: int, asked: int, granted: bool) -> None:
    assert may_grant(Vote("x", last_epoch), current, asked) is granted
