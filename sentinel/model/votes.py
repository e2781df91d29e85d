"""The voting rule: when a Sentinel grants its vote to a candidate for failover leader.

An epoch numbers an election, like a term in Raft. Each Sentinel has one vote per group and epoch,
and gives it to the first candidate that asks (Redis: ``sentinelVoteLeader``). A vote is refused if

1. the voter has already voted for this group in the requested epoch or a later one (``may_grant``);
2. the group's configuration comes from a later epoch, so the candidate is behind (``may_grant``);
3. the voter is itself leading a failover of the group (``election.on_vote_request``);
4. the epoch is implausibly large (``epoch_limit``);
5. the vote cannot be written to disk (``election.withdraw_vote``).

There is no explicit "no". The reply carries the voter's previous vote, if any, which the candidate
counts for the Sentinel named in it, or ignores if it belongs to another epoch.

A voter need not see the primary as down. The vote is saved before it is sent: a voter that forgot
it in a crash could vote twice in one epoch, and that epoch could have two leaders.

Differs from Redis: it has no rules 3 to 5, and in rule 2 it uses the current epoch, which all
groups share.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, NamedTuple

EPOCH_CEILING: Final = 1 << 62  # half of the range of the protocol's integers
EPOCH_JUMP_MAX: Final = 1 << 32


class Vote(NamedTuple):
    """A vote: the ID of the chosen Sentinel (empty if none), and the epoch of the election."""

    leader: str = ""
    epoch: int = 0


class VoteRecord(NamedTuple):
    """A vote request and its answer, as listed by SENTINEL WHY."""

    voter: str
    candidate: str
    epoch: int  # the requested epoch
    vote: Vote  # the answer


@dataclass
class ElectionSchedule:
    """The timers and backoff state that decide when this Sentinel may start a failover.

    Times are on the monotonic clock.
    """

    leader: str = ""  # ID of the Sentinel whose failover we wait for; empty if there is none
    voted_ms: int = 0  # when that wait began
    probed_ms: int = 0  # when we last asked the leader whether its failover is in progress
    wait_end_ms: int = 0  # when the wait for the leader ends, or ended
    start_ms: int = 0  # when our election delay ends
    logged_ms: int = 0  # the end of the last delay that was logged
    # The rest describes our own attempts during the current outage.
    splits: int = 0  # consecutive elections without a winner
    failures: int = 0  # attempts in which no promotion succeeded
    retry_ms: int = 0  # the end of the backoff after such a failure
    waits_for_replica: bool = False  # the last attempt found no replica to promote

    def reset_backoff(self) -> None:
        """Reset the backoff, because the primary is up."""
        self.splits = self.failures = self.retry_ms = 0
        self.waits_for_replica = False


def epoch_limit(known_epoch: int) -> int:
    """Return the largest epoch that one message from the network may advance us to.

    Differs from Redis: it adopts any epoch, so one message with 2**63 - 1 leaves no epoch for later
    elections. Here any epoch up to the ceiling is accepted, so that a new Sentinel can always catch
    up. Beyond the ceiling, using up the range takes a billion messages.
    """
    return max(known_epoch, EPOCH_CEILING) + EPOCH_JUMP_MAX


def may_grant(last: Vote, known_epoch: int, requested_epoch: int) -> bool:
    """Return whether a voter may grant a vote in ``requested_epoch``.

    ``last`` is its previous vote for the group, and ``known_epoch`` the group's latest known
    epoch. The first condition allows one vote per epoch; the second rejects a candidate that has
    missed a later election. Redis' ``sentinelVoteLeader`` and Raft's RequestVote make the same two
    checks.
    """
    return last.epoch < requested_epoch and known_epoch <= requested_epoch
