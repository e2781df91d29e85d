"""Rules that somebody else has written, in the form that the driver expects.

The driver never touches such an object. It reads and writes the variables of an ``Adapter``, which
passes each call on, and copies back the values that ``contract.py`` has checked.
"""

from abc import ABC, abstractmethod
from random import Random
from typing import Any, Final, cast

from pyredis.raft.actions import Action, Save, Send
from pyredis.raft.contract import Call, Contract, Effects, Method, Variables
from pyredis.raft.log import Log
from pyredis.raft.messages import AppendEntries, AppendEntriesReply, RequestVote, RequestVoteReply
from pyredis.raft.rules import Raft, Role

_ASSIGNABLE: Final = ("voted_for", "commit_index", "election_deadline_ms", "match_index")


class Adapter(Raft, ABC):
    """The state of a member whose rules are elsewhere. None of the inherited rules runs."""

    is_command_a_heartbeat = False  # Other rules may keep a command until the next heartbeat.

    def __init__(
        self,
        me: str,
        peers: list[str],
        election_timeout_ms: int,
        rng: Random,
        current_term: int,
        voted_for: str | None,
        log: Log,
    ) -> None:
        super().__init__(me, peers, election_timeout_ms, rng, current_term, voted_for, log)
        self.contract = Contract(me, peers, log)
        self._reported = self.variables()
        self._saved_term = current_term

    @abstractmethod
    def perform(self, call: Call) -> Effects:
        """Let the rules handle a call and change ``log``. Return the checked effects."""

    def variables(self) -> Variables:
        """Return a copy of the variables."""
        return Variables(
            self.role,
            self.current_term,
            self.voted_for,
            self.leader_id,
            self.commit_index,
            self.election_deadline_ms,
            dict(self.match_index),
        )

    def _forward(self, method: Method, *arguments: object) -> object:
        effects = self.perform(Call(method, arguments, self._take_assignments()))
        self._reported = effects.variables
        vars(self).update(effects.variables._asdict())
        self.match_index = dict(self.match_index)  # The driver's changes must show as differences.
        self.actions += self._merged(effects.actions)
        for action in effects.actions:
            if isinstance(action, Save):
                self._saved_term = action.current_term
        return effects.reply

    def _merged(self, actions: list[Action]) -> list[Action]:
        """Return the actions of a call, with the AppendEntries to each peer merged into one.

        A server's link keeps only the latest request that waits. If the rules spread entries over
        several, or follow them with a heartbeat, the same entries would be lost at each attempt.
        """
        others: list[Action] = []
        requests: dict[str, AppendEntries] = {}  # by peer
        for action in actions:
            match action:
                case Send(peer, AppendEntries() as request) if peer in requests:
                    first = min(request, requests[peer], key=lambda request: request.prev_log_index)
                    entries = self.log.entries_from(first.prev_log_index + 1)
                    requests[peer] = first._replace(entries=entries)
                case Send(peer, AppendEntries() as request):
                    requests[peer] = request
                case _:
                    others.append(action)
        return others + [Send(peer, request) for peer, request in requests.items()]

    def _take_assignments(self) -> dict[str, Any]:
        assignments: dict[str, Any] = {"now_ms": self.now_ms}
        for name in _ASSIGNABLE:
            if getattr(self, name) != getattr(self._reported, name):
                assignments[name] = getattr(self, name)
        # ``next_index`` is never copied back from the rules, so it has only what the driver has
        # set.
        if self.next_index:
            assignments["next_index"] = self.next_index
            self.next_index = {}
        return assignments

    def persist(self) -> None:
        """Pass the call on."""
        self._forward("persist")

    def reset_election_timer(self) -> None:
        """Pass the call on."""
        self._forward("reset_election_timer")

    def become_follower(self) -> None:
        """Pass the call on."""
        self._forward("become_follower")

    def observe_term(self, term: int) -> None:
        """Pass the call on, and have the term saved."""
        self._forward("observe_term", term)
        # The rules may put off saving until they send something, but here the driver replies.
        if self.current_term != self._saved_term:
            self.persist()

    def on_election_timeout(self) -> None:
        """Pass the call on, and begin a tally for RAFT WHY. The rules keep theirs in any form."""
        self.votes = {self.me}
        self._forward("on_election_timeout")

    def on_request_vote(self, request: RequestVote) -> RequestVoteReply:
        """Pass the call on."""
        return cast("RequestVoteReply", self._forward("on_request_vote", request))

    def on_request_vote_reply(
        self, peer: str, request: RequestVote, reply: RequestVoteReply
    ) -> None:
        """Add a vote to the tally, and pass the call on."""
        if reply.vote_granted and self.is_current(request.term, Role.CANDIDATE):
            self.votes.add(peer)
        self._forward("on_request_vote_reply", peer, request, reply)

    def on_heartbeat_timeout(self) -> None:
        """Pass the call on."""
        self._forward("on_heartbeat_timeout")

    def on_command(self, command: bytes) -> None:
        """Pass the call on."""
        self._forward("on_command", command)

    def on_append_entries(self, request: AppendEntries) -> AppendEntriesReply:
        """Pass the call on."""
        return cast("AppendEntriesReply", self._forward("on_append_entries", request))

    def on_append_entries_reply(
        self, peer: str, request: AppendEntries, reply: AppendEntriesReply
    ) -> None:
        """Pass the call on."""
        self._forward("on_append_entries_reply", peer, request, reply)


def adapted(rules_class: type) -> type[Raft]:
    """Return a class for the driver that runs ``rules_class`` in this process."""

    class LocalAdapter(Adapter):
        def __init__(self, me: str, peers: list[str], *arguments: Any) -> None:
            super().__init__(me, peers, *arguments)
            self._rules = rules_class(me, list(peers), *arguments)

        def perform(self, call: Call) -> Effects:
            return self.contract.call(self._rules, call)

    return LocalAdapter
