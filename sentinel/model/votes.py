"""Votes and their count. ``rules/election.py`` grants and counts them."""

from enum import Enum, auto
from typing import Final, NamedTuple

from pyredis.base import quorum

NO_CANDIDATE: Final = "*"  # in IS-MASTER-DOWN-BY-ADDR and its reply, in place of an ID


class Vote(NamedTuple):
    """A vote: the ID of the chosen Sentinel (empty if none), and the epoch of the election."""

    leader: str = ""
    epoch: int = 0


class Refusal(Enum):
    """The reasons for which a vote is refused. Redis has the first two."""

    ALREADY_VOTED = auto()  # for this group, in the requested epoch or a later one
    STALE_EPOCH = auto()  # the voter knows of a later epoch
    EPOCH_TOO_LARGE = auto()  # beyond ``quorum.epoch_limit``


class Tally(NamedTuple):
    """The votes that a candidate knows of in the epoch of its election."""

    votes: tuple[str, ...]  # the candidate that each vote went to
    needed: int

    @property
    def winner(self) -> str | None:
        """The ID of the candidate that has enough votes, or None."""
        return quorum.winner(self.votes, self.needed)


class VoteRecord(NamedTuple):
    """A vote request and its answer, as listed by SENTINEL WHY."""

    voter: str
    candidate: str
    epoch: int  # the requested epoch
    vote: Vote  # the answer
    refusal: Refusal | None = None  # known for our own refusals only


def is_down_reply(reply: object) -> bool:
    """Return whether a reply to IS-MASTER-DOWN-BY-ADDR has the right shape."""
    return isinstance(reply, list) and list(map(type, reply)) == [int, bytes, int]
