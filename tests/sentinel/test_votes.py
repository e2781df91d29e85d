"""The voting rule, and vote counting."""

from __future__ import annotations

import itertools

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyredis.base.quorum import is_split, majority, winner
from pyredis.sentinel.model.votes import Refusal, Vote
from pyredis.sentinel.rules.election import why_refused


def test_two_majorities_share_a_voter() -> None:
    for voters in range(1, 20):
        assert 2 * majority(voters) > voters >= majority(voters)


@given(st.lists(st.sampled_from("abc"), max_size=5), st.integers(0, 3), st.integers(1, 6))
def test_a_vote_is_split_if_no_outstanding_votes_can_produce_a_winner(
    votes: list[str], outstanding: int, needed: int
) -> None:
    possible = any(
        winner([*votes, *more], needed) is not None
        for more in itertools.product("abcd", repeat=outstanding)
    )
    assert is_split(votes, outstanding, needed) is not possible


@pytest.mark.parametrize(
    ("last_epoch", "known_epoch", "epoch", "refusal"),
    [
        (0, 0, 1, None),
        (1, 1, 2, None),
        (1, 2, 2, None),  # the epoch is known, but the vote in it is unused
        (1, 1, 1, Refusal.ALREADY_VOTED),
        (2, 2, 1, Refusal.ALREADY_VOTED),
        (1, 5, 2, Refusal.STALE_EPOCH),
    ],
)
def test_when_a_vote_is_refused(
    last_epoch: int, known_epoch: int, epoch: int, refusal: Refusal | None
) -> None:
    assert why_refused(Vote("x", last_epoch), known_epoch, epoch) is refusal
