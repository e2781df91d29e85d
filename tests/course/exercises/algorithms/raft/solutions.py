"""Right solutions of own-raft: three of independent design, and variants that the paper allows."""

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


def overriding(methods: str, source: str = MODEL) -> str:
    """Return a solution with some methods overridden."""
    return f"{source}\n\nclass Raft(Raft):{methods}"


_LOOSE_VALUES = {
    "self.log.entries_from(prev_log_index + 1)": "list(self.log.entries_from(prev_log_index + 1))",
    "success=True)": "success=1, retry_index=-1)",
    "self.role = Role.LEADER": "self.role = Role.LEADER; self.election_deadline_ms = None",
    "self.role = Role.FOLLOWER\n        self.leader_id = None": (
        "self.role = Role.FOLLOWER; self.leader_id = self.match_index = self.votes = None"
    ),
    "self.rng.randrange(": "self.rng.uniform(",
}

_UNFINISHED_SAVES = {
    "self.current_term = term": "self.voted_for = None; self.persist(); self.current_term = term",
    "self.replace_from(index, entries[index - first_index :])": (
        "self.log.delete_from(first_index); self.persist(); self.replace_from(first_index, entries)"
    ),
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

_EMPTY_ENTRY_FIRST = """
    def become_leader(self):
        self.log.append(Entry(self.current_term, b""))
        self.persist()
        super().become_leader()
"""

_EMPTY_ENTRY_LAST = """
    def become_leader(self):
        super().become_leader()
        self.on_command(b"")
"""

_BURSTS = """
    def send(self, peer, request):
        if not isinstance(request, AppendEntries) or not request.entries:
            return super().send(peer, request)
        for index, entry in enumerate(request.entries[:4], request.prev_log_index):
            previous = {"prev_log_index": index, "prev_log_term": self.log.term_at(index)}
            super().send(peer, request._replace(entries=(entry,), **previous))

    def on_append_entries_reply(self, peer, request, reply):
        self.is_handling_reply = True
        super().on_append_entries_reply(peer, request, reply)
        self.is_handling_reply = False

    def send_entries(self, peer):
        if not getattr(self, "is_handling_reply", False):
            super().send_entries(peer)
"""

_SEPARATE_HEARTBEATS = """
    def on_heartbeat_timeout(self):
        self.is_heartbeat = True
        super().on_heartbeat_timeout()
        self.is_heartbeat = False

    def send(self, peer, request):
        super().send(peer, request)
        if getattr(self, "is_heartbeat", False) and request.entries:
            super().send(peer, request._replace(entries=()))
"""

_EAGER_RESIGNATION = """
    def resign_if_alone(self):
        since_ms = self.now_ms - self.election_timeout_ms * 0.6
        if 1 + sum(each > since_ms for each in self.answered_ms.values()) < self.majority:
            self.become_follower()

    def on_heartbeat_timeout(self):
        self.resign_if_alone()
        if self.role is Role.LEADER:
            super().on_heartbeat_timeout()

    def on_append_entries_reply(self, peer, request, reply):
        if self.role is Role.LEADER:
            self.resign_if_alone()
        super().on_append_entries_reply(peer, request, reply)
"""

_LOGGING = """
    import logging

    logger = logging.getLogger("own-raft")
    logger.propagate = False
    logger.addHandler(logging.StreamHandler())

    def on_request_vote(self, request):
        self.logger.warning("%s in term %d gets %s", self.me, self.current_term, request)
        return super().on_request_vote(request)

    def observe_term(self, term):
        self.logger.warning("%s is in term %d, and sees term %d", self.me, self.current_term, term)
        super().observe_term(term)
"""

_ONE_DRAW_PER_ELECTION = """
    wait_ms = 0

    def reset_election_timer(self):
        if not self.wait_ms or self.role is Role.CANDIDATE:
            self.wait_ms = self.election_timeout_ms * (1 + self.rng.random() / 2)
        self.election_deadline_ms = self.now_ms + self.wait_ms
"""

_WHOLE_SUFFIX = """
    def send(self, peer, request):
        if isinstance(request, AppendEntries):
            entries = []
            while more := self.log.entries_from(request.prev_log_index + len(entries) + 1):
                entries += more
            request = request._replace(entries=entries)
        super().send(peer, request)
"""

_HOLDERS_OF_EACH_ENTRY = """
    def become_leader(self):
        self.holders = {}
        super().become_leader()

    def record_match(self, peer, request):
        super().record_match(peer, request)
        for index in range(self.commit_index + 1, self.match_index[peer] + 1):
            self.holders.setdefault(index, {self.me}).add(peer)

    def advance_commit_index(self):
        for index, holders in self.holders.items():
            if len(holders) >= self.majority and self.may_count_copies(index):
                self.commit_index = max(self.commit_index, index)
"""

_REMEMBERED_MATCH = """
    matched = (0, 0)

    def learn_commit(self, leader_commit, last_new_index):
        self.matched = max(self.matched, (self.current_term, last_new_index))
        super().learn_commit(leader_commit, self.matched[1])
"""

VARIANTS = {
    "loose values": changed(_LOOSE_VALUES),
    "one step back for each heartbeat": overriding(_STEP_BY_STEP),
    "saving late, deleting early": overriding(_SAVING_LATE),
    "asserting Figure 3": overriding(_ASSERTING),
    "a leader that checks its quorum": overriding(_CHECK_QUORUM),
    "one entry in flight": overriding(_ONE_IN_FLIGHT),
    "an empty entry before the first requests": overriding(_EMPTY_ENTRY_FIRST),
    "an empty entry after the first requests": overriding(_EMPTY_ENTRY_LAST),
    "a request for each entry": overriding(_BURSTS),
    "separate heartbeats": overriding(_SEPARATE_HEARTBEATS, SOLUTIONS["rounds"]),
    "a leader that resigns early": overriding(_EAGER_RESIGNATION, overriding(_CHECK_QUORUM)),
    "the module logging": overriding(_LOGGING),
    "one draw for each election": overriding(_ONE_DRAW_PER_ELECTION),
    "all missing entries at once": overriding(_WHOLE_SUFFIX),
    "back to the first entry": changed(
        {"min(reply.retry_index, self.next_index[peer])": "1"}, overriding(_WHOLE_SUFFIX)
    ),
    "several saves in a call": changed(_UNFINISHED_SAVES),
    "the holders of each entry": overriding(_HOLDERS_OF_EACH_ENTRY),
    "a follower that remembers its match": overriding(_REMEMBERED_MATCH),
}
