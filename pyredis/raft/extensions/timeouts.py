"""Timeouts that measure silence, and not how long some work takes.

The paper assumes that a message and its sync take a tenth of the election timeout at most (5.6).
With a slow link, a slow disk, a large value or a long script, they take longer than all of it. The
members would then give up each step just before it ends, and begin it again. So two kinds of time
do not count toward a timeout:

1. Time in which the peer that a member waits for shows that it is at work. ``server/keepalive.py``
   makes these signs of life, and ends them if the work hangs.
2. Time in which the member itself is *stalled*: it neither sends nor reads.

Both only delay timers. They acknowledge nothing, and so cannot affect safety.
"""

from typing import Final

from pyredis.raft.extensions.pre_vote import PreVoting
from pyredis.raft.extensions.quorum import Quorum
from pyredis.raft.extensions.transfer import Transfer
from pyredis.raft.messages import Recover, Request, RequestVote
from pyredis.raft.rules import Raft, Role

STALL_MAX_MS: Final = 5000
"""A member that is stalled for longer is taken to hang."""


class Timeouts:
    """Delays the timers of the rules and of the other extensions."""

    def __init__(
        self, raft: Raft, pre_voting: PreVoting, quorum: Quorum, transfer: Transfer
    ) -> None:
        self._raft = raft
        self._pre_voting = pre_voting
        self._quorum = quorum
        self._transfer = transfer
        self._delayed_deadline_ms = 0  # the election deadline, as the last stall has left it
        self._latest_deadline_ms = 0  # the limit to which stalls may move that deadline

    def await_request(self, peer: str) -> None:
        """Go on waiting for a leader or a candidate that is preparing or sending a request."""
        raft = self._raft
        if raft.role is not Role.LEADER:
            raft.reset_election_timer()
            self._pre_voting.end_round()
        if peer == raft.leader_id:
            self._pre_voting.on_leader_heard()
        if peer == self._transfer.successor:
            self._transfer.extend()

    def await_reply(self, peer: str, request: Request) -> None:
        """Go on waiting for a peer that is at work, and owes the reply to ``request``."""
        raft = self._raft
        if isinstance(request, Recover):
            return  # No timer waits for that reply.
        if raft.role is Role.LEADER:
            self._quorum.on_answer(peer, sent_round=0)  # No read waits for round 0.
            if raft.commit_index < raft.log.last_index:
                self._transfer.extend()  # It cannot proceed before the commit.
        elif raft.role is Role.CANDIDATE and isinstance(request, RequestVote):
            raft.reset_election_timer()

    def discount_stall(self, stall_ms: int) -> None:
        """Move the timers by a time for which this member was stalled."""
        raft = self._raft
        self._quorum.discount_stall(stall_ms)
        self._transfer.discount_stall(stall_ms)
        # Without a limit, a follower that runs one long read after another would never stand.
        # The first stall counts in full: after a huge entry, the leader is waiting for our reply.
        if raft.election_deadline_ms != self._delayed_deadline_ms:
            self._latest_deadline_ms = raft.election_deadline_ms + stall_ms + STALL_MAX_MS
        deadline_ms = min(raft.election_deadline_ms + stall_ms, self._latest_deadline_ms)
        raft.election_deadline_ms = self._delayed_deadline_ms = deadline_ms
