"""The vote: one Sentinel's word on who may lead a failover.

    granted if   the voter has not voted for this group in that epoch or a later one
          and    it knows of no later election for that group
    otherwise    the answer is the vote given before, which the candidate counts for somebody else,
                 or not at all

A vote does not require that the voter sees the primary down. It is on disk before it is sent: a
voter that forgot it in a crash could vote twice in one epoch, and there could be two leaders. If
the file cannot be written, the vote is withdrawn (``election.withdraw_vote``).

Differs from Redis: a leader at work replies with its own vote and grants no other until it is done,
because a second leader could undo its work.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, NamedTuple

EPOCH_CEILING: Final = 1 << 62  # half of the range of the protocol's integers
EPOCH_LEAP_MAX: Final = 1 << 32


class Ballot(NamedTuple):
    """A vote: whose id is on it, and in which epoch it was given."""

    leader: str = ""
    epoch: int = 0


class Record(NamedTuple):
    """An entry in the history of votes: what SENTINEL WHY shows."""

    voter: str
    asked_by: str
    epoch: int  # the one that was asked for
    ballot: Ballot  # the answer


@dataclass
class Turn:
    """What decides when this Sentinel may start a failover. Times are on the monotonic clock."""

    leader: str = ""  # ID of the Sentinel whose failover we wait for; empty if there is none
    voted_ms: int = 0  # when that wait began
    probed_ms: int = 0  # when we last asked the leader whether it is still at work
    free_ms: int = 0  # when that wait ends, or ended
    start_ms: int = 0  # when our place in the order comes up
    logged_ms: int = 0  # the end of the last delay that was logged
    # The rest describes our own attempts during the current outage.
    splits: int = 0  # consecutive elections without a winner
    failures: int = 0  # attempts in which no promotion succeeded
    retry_ms: int = 0  # the end of the backoff after such a failure
    waits_for_replica: bool = False  # the last attempt found no replica to promote

    def forget_outage(self) -> None:
        """Reset the backoff, because the primary is up."""
        self.splits = self.failures = self.retry_ms = 0
        self.waits_for_replica = False


def epoch_limit(epoch_current: int) -> int:
    """Return the largest epoch that one message from the network may advance us to.

    Differs from Redis: it adopts any epoch, so one message with 2**63 - 1 leaves no epoch for later
    elections. Here any epoch up to the ceiling is accepted, so that a new Sentinel can always catch
    up. Beyond the ceiling, using up the range takes a billion messages.
    """
    return max(epoch_current, EPOCH_CEILING) + EPOCH_LEAP_MAX


def may_grant(last: Ballot, epoch_current: int, epoch_asked: int) -> bool:
    """Whether a voter whose last vote this is may give a new one."""
    return last.epoch < epoch_asked and epoch_current <= epoch_asked
