"""The voting rule, and vote counting."""

import pytest

from pyredis.base.quorum import majority
from pyredis.sentinel.model.votes import Refusal, Vote
from pyredis.sentinel.rules.election import why_refused


def test_two_majorities_share_a_voter() -> None:
    for voters in range(1, 20):
        assert 2 * majority(voters) > voters >= majority(voters)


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
