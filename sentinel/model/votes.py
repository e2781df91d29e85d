"""The voting rule: when a Sentinel grants its vote to a candidate for failover leader.

An epoch numbers an election, like a term in Raft. Each Sentinel has one vote per group and epoch,
and gives it to the first candidate that asks (Redis: ``sentinelVoteLeader``). ``Refusal`` lists
when a vote is refused. ``why_refused`` checks its first three reasons, and ``election.py`` the
other two.

There is no explicit "no". The reply carries the voter's previous vote, if any, which the candidate
counts for the Sentinel named in it, or ignores if it belongs to another epoch.

A voter need not see the primary as down. The vote is saved before it is sent: a voter that forgot
it in a crash could vote twice in one epoch, and that epoch could have two leaders.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto
from typing import Final, NamedTuple

from pyredis.base import quorum

NO_CANDIDATE: Final = "*"  # in IS-MASTER-DOWN-BY-ADDR and its reply, in place of an ID
EPOCH_CEILING: Final = 1 << 62  # half of the range of the protocol's integers
EPOCH_JUMP_MAX: Final = 1 << 32


class Vote(NamedTuple):
    """A vote: the ID of the chosen Sentinel (empty if none), and the epoch of the election."""

    leader: str = ""
    epoch: int = 0


class Refusal(Enum):
    """The reasons for which a vote is refused. Redis has only the first two."""

    ALREADY_VOTED = auto()  # for this group, in the requested epoch or a later one
    STALE_EPOCH = auto()  # the group's configuration comes from a later epoch
    LEADING = auto()  # the voter is itself leading a failover of the group
    EPOCH_TOO_LARGE = auto()  # beyond ``epoch_limit``
    NOT_SAVED = auto()  # the vote could not be written to disk (``election.withdraw_vote``)


class Tally(NamedTuple):
    """The votes that a candidate knows of in the epoch of its election."""

    votes: tuple[str, ...]  # the candidate that each vote went to
    outstanding: int  # responsive peers that have not answered yet
    needed: int

    @property
    def winner(self) -> str | None:
        """The ID of the candidate that has enough votes, or None."""
        return quorum.winner(self.votes, self.needed)

    @property
    def is_split(self) -> bool:
        """Whether no candidate can win, even with all outstanding votes."""
        return quorum.is_split(self.votes, self.outstanding, self.needed)

    @property
    def is_open(self) -> bool:
        """Whether the outstanding votes can still decide the election."""
        return self.winner is None and not self.is_split


class VoteRecord(NamedTuple):
    """A vote request and its answer, as listed by SENTINEL WHY."""

    voter: str
    candidate: str
    epoch: int  # the requested epoch
    vote: Vote  # the answer
    refusal: Refusal | None = None  # known for our own refusals only


@dataclass
class ElectionSchedule:
    """The timers and backoff state that decide when this Sentinel may start a failover.

    Times are on the monotonic clock.
    """

    leader: str = ""  # ID of the Sentinel whose failover we wait for; empty if there is none
    voted_ms: int = 0  # when that wait began
    probed_ms: int = 0  # when we last asked the leader whether its failover is in progress
    wait_end_ms: int = 0  # when the wait for the leader ends, or ended
    start_ms: int = 0  # when our election delay ends; 0 if none is set
    logged_ms: int = 0  # the end of the last delay that was logged
    # The rest describes our own attempts during the current outage.
    splits: int = 0  # consecutive elections without a winner
    failures: int = 0  # attempts in which no promotion succeeded
    retry_ms: int = 0  # the end of the backoff after such a failure; 0 if there is none
    waits_for_replica: bool = False  # the last attempt found no replica to promote

    def stop_waiting(self, end_ms: int = 0) -> None:
        """End the wait for a leader, with effect from ``end_ms``."""
        self.leader, self.wait_end_ms = "", end_ms

    def clear_election_delay(self) -> None:
        """Discard the election delay, so that the next attempt sets a new one."""
        self.start_ms = 0

    def reset_backoff(self) -> None:
        """Reset the backoff, because the primary is up."""
        self.splits = self.failures = self.retry_ms = 0
        self.waits_for_replica = False


def epoch_limit(known_epoch: int) -> int:
    """Return the largest epoch that one message from the network may advance us to.

    Differs from Redis: Redis adopts any epoch, so one message with 2**63 - 1 leaves no epoch for
    later elections. Here any epoch up to the ceiling is accepted, so that a new Sentinel can always
    catch up. Beyond the ceiling, using up the range takes a billion messages.
    """
    return max(known_epoch, EPOCH_CEILING) + EPOCH_JUMP_MAX


def why_refused(last: Vote, known_epoch: int, epoch: int, is_leading: bool) -> Refusal | None:
    """Return why a voter must refuse a vote in ``epoch``, or None if it grants the vote.

    ``last`` is its previous vote for the group, and ``known_epoch`` the group's latest epoch that
    it knows. Redis' ``sentinelVoteLeader`` and Raft's RequestVote also make the first two checks.
    """
    # One vote per epoch, first come, first served. Two votes could make two majorities.
    if epoch <= last.epoch:
        return Refusal.ALREADY_VOTED
    # The candidate has missed a failover, and may be about to replace the wrong primary.
    # Differs from Redis: Redis compares with the current epoch, which all groups share.
    if epoch < known_epoch:
        return Refusal.STALE_EPOCH
    # Differs from Redis: an active leader grants no vote; a second leader could undo its work.
    if is_leading:
        return Refusal.LEADING
    return None
