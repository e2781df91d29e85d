"""One member as a state machine: the rules, the extensions around them, and the timers.

Each public method is one step. It takes the monotonic time, and leaves its actions for ``take``.
Nothing here knows Redis or sockets; ``server/service.py`` is the driver.
"""

from typing import Any, Final

from pyredis.raft import messages
from pyredis.raft.actions import Action, Refusal, Send, StepDown, SteppedDown
from pyredis.raft.extensions.pre_vote import PreVoting
from pyredis.raft.extensions.quorum import Quorum
from pyredis.raft.extensions.recovery import Phase, Recovery
from pyredis.raft.extensions.snapshots import SnapshotFiles, Snapshots
from pyredis.raft.extensions.timeouts import Timeouts
from pyredis.raft.extensions.transfer import Transfer
from pyredis.raft.log import MESSAGE_MAX_BYTES
from pyredis.raft.messages import AppendEntries, InstallSnapshot, Reply, Request
from pyredis.raft.rules import Raft, Role

HEARTBEATS_PER_TIMEOUT: Final = 10
CATCH_UP_BYTES: Final = 4 << 20
"""The size of the entries in one request to a follower that is far behind."""
_LIVE_TIMEOUTS: Final = 5  # After so long a silence, no entries are kept for a follower.

_FromLeader = AppendEntries | InstallSnapshot


class UnavailableError(Exception):
    """This member cannot answer a request now. To Raft, the request is lost."""


class Machine:
    """Decides which of the rules and the extensions handles each message and timer."""

    def __init__(self, raft: Raft, files: SnapshotFiles, is_recovered: bool, now_ms: int) -> None:
        """``is_recovered`` is False for a member that has started without its files."""
        raft.now_ms = now_ms
        raft.reset_election_timer()
        if not raft.peers:
            raft.election_deadline_ms = now_ms  # There is no leader to wait for.
        self.raft = raft
        self.pre_voting = PreVoting(raft)
        self.quorum = Quorum(raft)
        self.transfer = Transfer(raft, self.quorum)
        self.recovery = Recovery(raft, is_recovered)
        self.snapshots = Snapshots(raft, files)
        self.timeouts = Timeouts(raft, self.pre_voting, self.quorum, self.transfer)
        self.leading_term = 0  # the term that this member leads, or 0
        self._heartbeat_ms = now_ms  # when the next heartbeat, or the next ``Recover``, is due

    @property
    def heartbeat_interval_ms(self) -> int:
        """The time between two heartbeats."""
        return self.raft.election_timeout_ms // HEARTBEATS_PER_TIMEOUT

    # Time

    def deadline(self) -> int:
        """Return the time by which ``tick`` must be called."""
        if self.leading_term:
            return min(self._heartbeat_ms, self.quorum.deadline_ms, self.transfer.deadline_ms)
        if self.recovery.phase is Phase.ASKING:
            return self._heartbeat_ms
        return min(self.raft.election_deadline_ms, self.transfer.deadline_ms)

    def tick(self, now_ms: int) -> None:
        """Run the timers that are due."""
        raft = self.raft
        raft.now_ms = now_ms
        if now_ms >= self.transfer.deadline_ms:
            self.transfer.on_deadline()
        if self.leading_term:
            if now_ms >= self.quorum.deadline_ms:
                self.quorum.on_deadline()
            elif now_ms >= self._heartbeat_ms:
                self._heartbeat_ms = now_ms + self.heartbeat_interval_ms
                self.transfer.on_heartbeat_timeout()
                raft.on_heartbeat_timeout()
        elif self.recovery.phase is Phase.ASKING:
            self._heartbeat_ms = now_ms + self.heartbeat_interval_ms
            self.recovery.ask()
        elif now_ms >= raft.election_deadline_ms:
            if self.recovery.phase is Phase.RECOVERED:
                self.pre_voting.on_election_timeout()
            else:
                raft.become_follower()  # This only makes the member forget the silent leader.
                raft.reset_election_timer()
        self._observe_role()

    # Messages

    def on_request(self, now_ms: int, request: Request) -> Reply:
        """Return the reply to a peer's request. Raises UnavailableError or OSError."""
        self.raft.now_ms = now_ms
        try:
            return self._answer(request)
        finally:
            self._observe_role()

    def _answer(self, request: Request) -> Reply:
        raft, phase = self.raft, self.recovery.phase
        if isinstance(request, messages.Recover):
            return self.recovery.on_recover(request)
        if isinstance(request, messages.Rejoin):
            self.pre_voting.supporters.clear()
            return self.recovery.on_rejoin(request)
        if isinstance(request, _FromLeader) and phase is not Phase.ASKING:
            return self._answer_leader(request)
        if phase is not Phase.RECOVERED:
            raise UnavailableError(Refusal.RECOVERING.value)
        if isinstance(request, messages.PreVote):
            return self.pre_voting.on_pre_vote(request)
        if isinstance(request, messages.TimeoutNow):
            return self.transfer.on_timeout_now(request)
        if isinstance(request, messages.HandOver):
            return messages.HandOverReply(raft.current_term)  # The driver begins the transfer.
        if isinstance(request, messages.Ping):
            return messages.PingReply(raft.current_term)
        assert isinstance(request, messages.RequestVote)
        vote = raft.on_request_vote(request)
        if vote.vote_granted:
            # This member's own pre-vote could depose the candidate that it has just voted for.
            self.pre_voting.end_round()
        return vote

    def _answer_leader(self, request: _FromLeader) -> Reply:
        reply: Reply
        if isinstance(request, AppendEntries):
            reply = self.raft.on_append_entries(self.snapshots.without_dropped(request))
        else:
            reply = self.snapshots.on_install_snapshot(request)
        if request.term == self.raft.current_term:
            self.pre_voting.on_leader_heard()
            self.transfer.end()
            self.recovery.check_log()
        return reply

    def on_reply(self, now_ms: int, peer: str, request: Request, reply: Any, round_: int) -> None:
        """Handle the reply to a request that was sent when ``quorum.round`` was ``round_``."""
        raft = self.raft
        raft.now_ms = now_ms
        if isinstance(request, _FromLeader) and request.term == reply.term == self.leading_term:
            self._on_follower_reply(peer, request, reply, round_)
        match request:
            case AppendEntries():
                raft.on_append_entries_reply(peer, request, reply)
            case InstallSnapshot():
                self.snapshots.on_reply(peer, request, reply)
            case messages.RequestVote():
                raft.on_request_vote_reply(peer, request, reply)
            case messages.PreVote():
                self.pre_voting.on_reply(peer, request, reply)
            case messages.Recover():
                self.recovery.on_reply(peer, reply)
            case messages.Rejoin():
                self.recovery.outdated.discard(peer)
            case messages.TimeoutNow():
                self.transfer.on_reply(peer, request, reply)
        self._observe_role()

    def _on_follower_reply(self, peer: str, request: _FromLeader, reply: Any, round_: int) -> None:
        if type(request) is AppendEntries and not reply.success:
            self.recovery.on_entries_refused(peer, request)
        if peer not in self.recovery.outdated:
            self.quorum.on_answer(peer, round_)

    # For the leader's driver

    def replicate(self, now_ms: int, command: bytes | None) -> int:
        """Add a command to the log, or else send a heartbeat. Return the round that this begins."""
        self.raft.now_ms = now_ms
        if command is None or self.raft.is_command_a_heartbeat:
            self._heartbeat_ms = now_ms + self.heartbeat_interval_ms
        if command is None:
            self.raft.on_heartbeat_timeout()
            self._observe_role()
        else:
            self.raft.on_command(command)
        return self.quorum.begin_round()

    def filled(self, peer: str, request: Request) -> Request:
        """Return a request that is about to leave, with more entries if the peer is far behind.

        Each request costs a round trip and a sync. The rules keep theirs short all the same, since
        they make one for each batch, even for a peer that is down or whose log may not match.
        """
        if type(request) is not AppendEntries or request.term != self.leading_term:
            return request
        log, index = self.raft.log, request.prev_log_index
        is_matching = index == self.raft.match_index[peer] and index >= log.base_index
        if request.entries and is_matching and log.bytes_after(index) > MESSAGE_MAX_BYTES:
            return request._replace(entries=log.entries_from(index + 1, CATCH_UP_BYTES))
        return request

    def live_followers(self) -> list[str]:
        """Return the peers for which this member keeps entries; none unless it leads."""
        if not self.leading_term:
            return []
        since_ms = self.raft.now_ms - _LIVE_TIMEOUTS * self.raft.election_timeout_ms
        return [peer for peer, at_ms in self.quorum.answered_ms.items() if at_ms > since_ms]

    def step_down(self, reason: StepDown) -> None:
        """Become a follower. That is safe at any time."""
        if self.leading_term:
            self.raft.actions.append(SteppedDown(self.leading_term, reason))
        self.raft.become_follower()
        self._observe_role()

    def _observe_role(self) -> None:
        """Begin or end the extensions' work for a leader, if the rules have changed the role."""
        raft = self.raft
        term = raft.current_term if raft.role is Role.LEADER else 0
        if term == self.leading_term:
            return
        self.leading_term = term
        self.recovery.outdated.clear()
        for peer in list(self.snapshots.sending):
            self.snapshots.stop(peer)
        if term:
            self.quorum.begin_term()
            self.pre_voting.supporters.clear()
            self._heartbeat_ms = raft.now_ms + self.heartbeat_interval_ms
        else:
            self.transfer.on_step_down()

    def take(self) -> list[Action]:
        """Return and clear the actions."""
        actions = [self._sendable(action) for action in self.raft.actions]
        self.raft.actions.clear()
        return actions

    def _sendable(self, action: Action) -> Action:
        """Return an action, but with another request for a follower that cannot use entries."""
        if self.leading_term and type(action) is Send and type(action.request) is AppendEntries:
            if action.peer in self.recovery.outdated:
                return Send(action.peer, messages.Rejoin(self.leading_term, self.raft.me))
            request = self.snapshots.sendable(action.peer, action.request)
            if request is not action.request:
                return Send(action.peer, request)
        return action
