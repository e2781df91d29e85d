"""Right solutions of own-raft: three of independent design, and variants that the paper allows."""

from __future__ import annotations

import inspect
from pathlib import Path

from pyredis.raft import rules

MODEL = inspect.getsource(rules)

SOLUTIONS = {
    "model": MODEL,
    "rounds": Path(__file__).with_name("rounds.txt").read_text("utf-8"),
    "pipelined": Path(__file__).with_name("pipelined.txt").read_text("utf-8"),
}


def changed(replacements: dict[str, str], source: str = MODEL) -> str:
    """Return a solution in which the first occurrence of each text is replaced."""
    for old, new in replacements.items():
        assert old in source, f"the solution no longer has {old!r}"
        source = source.replace(old, new, 1)
    return source


def overriding(methods: str) -> str:
    """Return the model with some methods overridden."""
    return f"{MODEL}\n\nclass Raft(Raft):{methods}"


_LOOSE_VALUES = {
    "self.log.entries_from(prev_log_index + 1)": "list(self.log.entries_from(prev_log_index + 1))",
    "success=True)": "success=1, retry_index=-1)",
    "self.role = Role.LEADER": "self.role = Role.LEADER; self.election_deadline_ms = None",
    "self.role = Role.FOLLOWER\n        self.leader_id = None": (
        "self.role = Role.FOLLOWER; self.leader_id = self.match_index = self.votes = None"
    ),
    "self.rng.randrange(": "self.rng.uniform(",
}

_STEP_BY_STEP = """
    def on_append_entries_reply(self, peer, request, reply):
        self.observe_term(reply.term)
        if not self.is_current(request.term, Role.LEADER):
            return
        if request.prev_log_index + 1 != self.next_index[peer]:
            return
        if reply.success:
            self.record_match(peer, request)
            self.next_index[peer] += len(request.entries)
        else:
            self.next_index[peer] -= 1

    def on_heartbeat_timeout(self):
        self.advance_commit_index()
        super().on_heartbeat_timeout()
"""

_SAVING_LATE = """
    def observe_term(self, term):
        if term > self.current_term:
            self.become_follower()
            self.current_term, self.voted_for = term, None

    def on_request_vote(self, request):
        reply = super().on_request_vote(request)
        self.persist()
        return reply

    def on_append_entries(self, request):
        reply = super().on_append_entries(request)
        if not reply.success and request.term == self.current_term:
            self.log.delete_from(request.prev_log_index)
        self.persist()
        return reply
"""

_ASSERTING = """
    def follow(self, leader_id):
        assert self.role is not Role.LEADER and self.leader_id in (None, leader_id)
        super().follow(leader_id)

    def has_entry(self, index, term):
        assert index > self.commit_index or super().has_entry(index, term)
        return super().has_entry(index, term)

    def store(self, first_index, entries):
        super().store(first_index, entries)
        for index, entry in enumerate(entries, first_index):
            assert self.log[index] == entry
            assert self.log.term_at(index - 1) <= entry.term <= self.current_term
"""

_CHECK_QUORUM = """
    def become_leader(self):
        self.answered_ms = dict.fromkeys(self.peers, self.now_ms)
        super().become_leader()

    def on_append_entries_reply(self, peer, request, reply):
        if self.is_current(request.term, Role.LEADER):
            self.answered_ms[peer] = self.now_ms
        super().on_append_entries_reply(peer, request, reply)

    def on_heartbeat_timeout(self):
        since_ms = self.now_ms - self.election_timeout_ms
        if 1 + sum(each > since_ms for each in self.answered_ms.values()) < self.majority:
            self.become_follower()
        else:
            super().on_heartbeat_timeout()

    def on_request_vote(self, request):
        if self.role is Role.LEADER:
            return RequestVoteReply(self.current_term, False)
        return super().on_request_vote(request)
"""

_ONE_IN_FLIGHT = """
    def become_leader(self):
        self.busy_until_ms = dict.fromkeys(self.peers, 0)
        super().become_leader()

    def send(self, peer, request):
        if isinstance(request, AppendEntries):
            if self.now_ms < self.busy_until_ms[peer]:
                return
            self.busy_until_ms[peer] = self.now_ms + self.election_timeout_ms // 3
            request = request._replace(entries=request.entries[:1])
        super().send(peer, request)

    def on_append_entries_reply(self, peer, request, reply):
        if self.is_current(request.term, Role.LEADER):
            self.busy_until_ms[peer] = 0
        super().on_append_entries_reply(peer, request, reply)
"""

VARIANTS = {
    "loose values": changed(_LOOSE_VALUES),
    "one step back for each heartbeat": overriding(_STEP_BY_STEP),
    "saving late, deleting early": overriding(_SAVING_LATE),
    "asserting Figure 3": overriding(_ASSERTING),
    "a leader that checks its quorum": overriding(_CHECK_QUORUM),
    "one entry in flight": overriding(_ONE_IN_FLIGHT),
}
