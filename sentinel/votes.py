"""The vote: one Sentinel's word on who may lead a failover.

    granted if   the voter has not voted for this group in that epoch or a later one
          and    it knows of no later election for that group
    otherwise    the answer is the vote given before, which the candidate counts for somebody else,
                 or not at all

A vote does not require that the voter sees the primary down. It is on disk before it is sent: a
voter that forgot it in a crash could vote twice in one epoch, and there could be two leaders.

A voter that is a leader at work itself says so by its own vote, and gives no other until it is
done: it would only help to undo what it does. (Redis' Sentinel gives it. Nobody is held up: the
others wait for twice failover-timeout anyway.)
"""

from __future__ import annotations

from typing import NamedTuple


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


def may_grant(last: Ballot, epoch_current: int, epoch_asked: int) -> bool:
    """Whether a voter whose last vote this is may give a new one."""
    return last.epoch < epoch_asked and epoch_current <= epoch_asked
