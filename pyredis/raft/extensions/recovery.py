"""The return of a member that has started without its files, or with outdated ones.

Source: Liskov and Cowling, "Viewstamped Replication Revisited", 4.3.

Raft assumes that a disk keeps what was written to it. A member with an empty disk may have voted,
and may have been counted as a copy of committed entries. If it simply joined, it could vote twice
in a term, or help to elect a leader that lacks a committed entry. So it goes through two phases:

1. *Asking.* It takes no part in the protocol, and asks its peers for their state. It needs a
   majority that still has its files, among them the leader of the latest term. It then enters a
   term no earlier than any in which it can have voted, and treats its vote in that term as cast.
2. *Catching up.* It stores entries like any follower, but does not vote or stand for election until
   its log is as up to date as the leader's was. It then has all that it can have acknowledged.

A member cannot tell an erased disk from a new one. A group is new only if *all* members say that
they have never seen a term, so its first election needs all of them.

Nor can it tell that its folder is an earlier copy, or that its log was cut. Its leader can, if the
member lacks an entry that it has acknowledged. It may have forgotten votes too, so the leader sends
it through the same two phases. If no leader notices in time, see ``forks.py``.
"""

from enum import Enum, auto

from pyredis.raft.actions import GroupFounded, Recovered, RollbackNoticed, VoteSuspended
from pyredis.raft.messages import AppendEntries, Recover, RecoverReply, Rejoin, RejoinReply
from pyredis.raft.rules import Raft, Role


class Phase(Enum):
    """How far a member is from having all rights."""

    ASKING = auto()
    CATCHING_UP = auto()
    RECOVERED = auto()


class Recovery:
    """The phase of one member. A restart before the last phase begins again with the first."""

    def __init__(self, raft: Raft, is_recovered: bool) -> None:
        self._raft = raft
        self.phase = Phase.RECOVERED if is_recovered else Phase.ASKING
        self.answers: dict[str, RecoverReply] = {}  # the latest of each peer
        self.goal = (0, 0)  # the term and the index of the leader's last entry
        self._wait_until_ms = raft.now_ms + raft.election_timeout_ms  # for a silent peer
        self.outdated: set[str] = set()  # on a leader: the followers that are yet to get ``Rejoin``

    def ask(self) -> None:
        """Ask all peers, again. A group of one has nobody to ask."""
        for peer in self._raft.peers:
            self._raft.send(peer, Recover(self._raft.me))
        self._decide()

    def on_recover(self, request: Recover) -> RecoverReply:
        """Answer a peer that has no files."""
        raft = self._raft
        is_leader = raft.role is Role.LEADER
        if is_leader:
            raft.match_index[request.member_id] = 0  # It no longer has what it acknowledged.
        is_recovered = self.phase is Phase.RECOVERED
        return RecoverReply(
            raft.current_term, is_recovered, is_leader, raft.log.last_index, raft.log.last_term
        )

    def on_reply(self, peer: str, reply: RecoverReply) -> None:
        """Record a peer's answer."""
        if self.phase is Phase.ASKING:
            self.answers[peer] = reply
            self._decide()

    def _decide(self) -> None:
        """End the first phase if the answers allow it."""
        raft = self._raft
        answers = self.answers.values()
        has_all_answers = len(answers) == len(raft.peers)
        term = max([raft.current_term, *(answer.term for answer in answers)])
        if has_all_answers and term == 0:
            self._finish(is_new_group=True)
            return
        # A member that is still asking may have a later term, of which no leader will ever hear.
        intact = [answer for answer in answers if answer.is_recovered]
        if len(intact) < raft.majority:
            return
        leader = max(intact, key=lambda answer: (answer.term, answer.is_leader))
        if not leader.is_leader:
            return
        if not has_all_answers:
            if raft.now_ms < self._wait_until_ms:
                return
            # A silent peer may be a candidate that holds our lost vote. PreVote keeps it from being
            # more than one term ahead. Entering that term deposes the leader, which is the price.
            term += 1
        raft.observe_term(term)
        raft.voted_for = raft.me
        raft.persist()
        self.goal = leader.last_log_term, leader.last_log_index
        self.phase = Phase.CATCHING_UP

    def check_log(self) -> None:
        """End the second phase if the log has caught up."""
        log = self._raft.log
        if self.phase is Phase.CATCHING_UP and (log.last_term, log.last_index) >= self.goal:
            self._finish(is_new_group=False)

    def _finish(self, *, is_new_group: bool) -> None:
        self.phase = Phase.RECOVERED
        self._raft.reset_election_timer()
        self._raft.actions.append(GroupFounded() if is_new_group else Recovered())

    # A log that has gone back

    def on_entries_refused(self, peer: str, request: AppendEntries) -> None:
        """On the leader: stop counting a follower if it lacks an entry that it has acknowledged."""
        raft = self._raft
        if 0 < request.prev_log_index <= raft.match_index[peer]:
            raft.actions.append(RollbackNoticed(peer, raft.match_index[peer]))
            raft.match_index[peer] = 0
            self.outdated.add(peer)

    def on_rejoin(self, request: Rejoin) -> RejoinReply:
        """On that follower: begin the first phase."""
        raft = self._raft
        if self.phase is Phase.RECOVERED and request.term >= raft.current_term:
            raft.become_follower()
            raft.actions.append(VoteSuspended())
            self.phase = Phase.ASKING
            self.answers.clear()
            self._wait_until_ms = raft.now_ms + raft.election_timeout_ms
        return RejoinReply(raft.current_term)
