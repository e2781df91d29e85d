"""Wrong Rafts: each is a right one with some of its text replaced.

The mistakes are those that the paper warns of, that teaching assistants of courses on Raft
list in their guides, and that have been reported against libraries.
"""

from typing import NamedTuple

from tests.course.exercises.algorithms.raft.solutions import (
    MODEL,
    SOLUTIONS,
    VARIANTS,
    changed,
    overriding,
)


class Mistake(NamedTuple):
    """A wrong solution, with the rule that it breaks."""

    rule: str
    old: str
    new: str
    level: int | None = None  # that notices it, if that is not the level of the rule
    solution: str = MODEL

    @property
    def source(self) -> str:
        return changed({self.old: self.new}, self.solution)


_UP_TO_DATE = "(last_log_term, last_log_index) >= (self.log.last_term, self.log.last_index)"
_LEARN = "max(self.commit_index, min(leader_commit, last_new_index))"
_GO_BACK = "min(reply.retry_index, self.next_index[peer])"
_OWN_TERM = "self.log.term_at(index) == self.current_term"
_IS_NEW = "if not self.has_entry(index, entry.term):"
_EMPTY_ENTRY = VARIANTS["an empty entry after the first requests"]

_CACHED_END = """
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.end = self.log.last_term, self.log.last_index

    def persist(self):
        super().persist()
        if self.actions[-1].entries:
            self.end = self.log.last_term, self.log.last_index
"""

_REMEMBERED_REQUESTS = """
    sent = set()

    def send(self, peer, request):
        self.sent.add(request)
        super().send(peer, request)
"""

MISTAKES = {
    # Elections
    "a timeout that is not random": Mistake(
        "random-timeout",
        "self.rng.randrange(self.election_timeout_ms, 2 * self.election_timeout_ms)",
        "1000",
    ),
    "heartbeats do not reset the timer": Mistake(
        "reset-timer", "leader_id))\n        self.reset_election_timer()", "leader_id))"
    ),
    "a second vote in a term": Mistake(
        "one-vote", "if self.voted_for not in (None, request.candidate_id):", "if False:"
    ),
    "a repeated request for a vote is refused": Mistake(
        "grant-vote", "not in (None, request.candidate_id):", "is not None:"
    ),
    "a candidate does not record its own vote": Mistake(
        "start-election",
        "self.vote_for(self.me)",
        "self.voted_for = None; self.reset_election_timer()",
    ),
    "a heartbeat clears the vote": Mistake(
        "one-vote",
        "            self.leader_id = leader_id\n",
        "            self.leader_id = leader_id\n            self.voted_for = None\n",
    ),
    "a new term keeps the old vote": Mistake(
        "one-vote",
        "            self.voted_for = None\n            self.persist()",
        "            pass",
    ),
    "half of the votes are enough": Mistake(
        "win-election",
        "len(self.votes) >= self.majority",
        "len(self.votes) >= len(self.peers) // 2",
    ),
    "votes of an earlier election are kept": Mistake(
        "win-election", "        self.votes = set()\n", ""
    ),
    "a refusal counts as a vote": Mistake("win-election", " and reply.vote_granted:", ":"),
    "a candidate ignores the leader of its term": Mistake(
        "step-down",
        "            self.become_follower()\n            self.leader_id =",
        "            self.leader_id =",
    ),
    "a deposed leader does not start its timer": Mistake(
        "reset-timer",
        "self.reset_election_timer()  # The timer has not run",
        "pass  # The timer has not run",
    ),
    "any term is adopted, also an earlier one": Mistake(
        "later-term", "if term > self.current_term:", "if term != self.current_term:"
    ),
    # Replication
    "any log gets a vote": Mistake("election-restriction", _UP_TO_DATE, "True"),
    "the longer log gets the vote": Mistake(
        "election-restriction", _UP_TO_DATE, "last_log_index >= self.log.last_index"
    ),
    "only the last terms are compared": Mistake(
        "election-restriction", _UP_TO_DATE, "last_log_term >= self.log.last_term"
    ),
    "a log must be both longer and later": Mistake(
        "grant-vote",
        _UP_TO_DATE,
        "last_log_term >= self.log.last_term and last_log_index >= self.log.last_index",
        level=2,
    ),
    "a refused candidate resets the timer": Mistake(
        "keep-timer",
        "        if reason is not None:\n",
        "        if reason is not None:\n            self.reset_election_timer()\n",
    ),
    "a heartbeat skips the check of the log": Mistake(
        "consistency-check",
        "if not self.has_entry(request.prev",
        "if request.entries and not self.has_entry(request.prev",
    ),
    "only the length of the log is checked": Mistake(
        "consistency-check",
        "not self.has_entry(request.prev_log_index, request.prev_log_term)",
        "self.log.last_index < request.prev_log_index",
    ),
    "conflicting entries are kept": Mistake(
        "store-entries",
        "if not self.has_entry(index, entry.term):",
        "if index > self.log.last_index:",
    ),
    "the commit index is taken as it comes": Mistake(
        "follower-commit", _LEARN, "max(self.commit_index, leader_commit)"
    ),
    "the commit index can go back": Mistake(
        "commit-grows", _LEARN, "min(leader_commit, last_new_index)"
    ),
    "a leader commits what it alone has": Mistake(
        "leader-commit", "stored[self.majority - 1]", "stored[0]"
    ),
    "a leader never commits": Mistake("leader-commit", "self.commit_index = index", "pass"),
    "a follower never commits": Mistake("follower-commit", _LEARN, "self.commit_index"),
    "a leader waits for all followers": Mistake(
        "leader-commit", "stored[self.majority - 1]", "stored[-1]"
    ),
    "a success matches the whole present log": Mistake(
        "record-match",
        "request.prev_log_index + len(request.entries)\n        # The",
        "self.log.last_index\n        # The",
    ),
    "next_index never goes back": Mistake(
        "catch-up", "min(reply.retry_index, self.next_index[peer])", "self.next_index[peer]"
    ),
    # Persistence
    "nothing is saved": Mistake("save-term", "self.actions.append(Save(", "(Save("),
    "the vote is not saved": Mistake(
        "save-vote", "self.persist()  # Otherwise", "pass  # Otherwise"
    ),
    "a later term is not saved": Mistake(
        "save-term", "self.voted_for = None\n            self.persist()", "self.voted_for = None"
    ),
    "a follower does not save its entries": Mistake(
        "save-log", "self.log.append(entry)\n        self.persist()", "self.log.append(entry)"
    ),
    "a leader does not save its entries": Mistake(
        "save-log", "command))\n        self.persist()", "command))"
    ),
    "a restart forgets the vote": Mistake(
        "restart", "self.voted_for = voted_for", "self.voted_for = None"
    ),
    # Figure 8 and unreliable links
    "copies of an earlier term's entry are counted": Mistake(
        "own-term", "self.log.term_at(index) == self.current_term", "True"
    ),
    "a late request truncates the log": Mistake(
        "keep-entries", "if not self.has_entry(index, entry.term):", "if True:"
    ),
    "a follower commits beyond the request's entries": Mistake(
        "follower-commit",
        "min(leader_commit, last_new_index)",
        "min(leader_commit, self.log.last_index)",
    ),
    "a vote of an earlier term is counted": Mistake(
        "late-reply", "request_term == self.current_term and ", ""
    ),
    "a repeated vote is counted twice": Mistake(
        "win-election",
        "self.votes.add(voter)",
        "self.votes.add(voter + str(len(self.votes)))",
        level=4,
    ),
    "a request of an earlier term is obeyed": Mistake(
        "earlier-term",
        "if request.term < self.current_term:\n            return self.refuse_entries",
        "if False:\n            return self.refuse_entries",
    ),
    "a reply of an earlier term is believed": Mistake(
        "late-reply",
        "not self.is_current(request.term, Role.LEADER)",
        "self.role is not Role.LEADER",
    ),
    "match_index survives from an earlier term": Mistake(
        "new-leader",
        "dict.fromkeys(self.peers, 0)",
        "{p: self.match_index.get(p, 0) for p in self.peers}",
    ),
    "a success advances from the present next_index": Mistake(
        "record-match",
        "last_sent_index = request.prev_log_index +",
        "last_sent_index = self.next_index[peer] - 1 +",
        level=4,
    ),
    # Mistakes that seldom do harm in a random run
    "stepping down clears the vote": Mistake(
        "one-vote",
        "self.reset_election_timer()  # The timer has not run",
        "self.reset_election_timer(); self.voted_for = None; self.persist()  #",
    ),
    "a leader needs all votes but one": Mistake(
        "win-election", "len(self.votes) >= self.majority", "len(self.votes) >= len(self.peers)"
    ),
    "an entry needs all copies but one": Mistake(
        "leader-commit", "stored[self.majority - 1]", "stored[-2]"
    ),
    "a vote does not reset the timer": Mistake(
        "reset-timer",
        "in this term.\n        self.reset_election_timer()",
        "\n        if candidate_id == self.me: self.reset_election_timer()",
    ),
    "a former leader resets the timer": Mistake(
        "keep-timer",
        "return self.refuse_entries(",
        "self.reset_election_timer(); return self.refuse_entries(",
    ),
    "the term of a vote's reply is ignored": Mistake(
        "later-term", "self.observe_term(reply.term)", "pass"
    ),
    "a heartbeat of an earlier term is obeyed": Mistake(
        "earlier-term",
        "if request.term < self.current_term:",
        "if request.term < self.current_term and request.entries:",
    ),
    "step 5 is taken literally": Mistake(
        "commit-grows",
        _LEARN,
        "min(leader_commit, last_new_index) "
        "if leader_commit > self.commit_index else self.commit_index",
    ),
    "each reply causes a request": Mistake(
        "progress", "if self.next_index[peer] <= self.log.last_index:", "if True:"
    ),
    "an empty command is dropped": Mistake(
        "append-command", "self.log.append(Entry(", "if command: self.log.append(Entry("
    ),
    "a late reply lowers match_index": Mistake(
        "match-grows", "max(self.match_index[peer], last_sent_index)", "last_sent_index"
    ),
    "a candidate describes only its committed entries": Mistake(
        "vote-request", "self.me, self.log.last_index", "self.me, self.commit_index", level=2
    ),
    "prev_log_term is that of the last entry": Mistake(
        "append-request", "self.log.term_at(prev_log_index)", "self.log.last_term", level=2
    ),
    "a new leader is silent": Mistake("heartbeats", "        self.on_heartbeat_timeout()\n", ""),
    "a candidate still names its old leader": Mistake(
        "known-leader", "CANDIDATE\n        self.leader_id = None", "CANDIDATE"
    ),
    "a vote expires": Mistake(
        "one-vote",
        "(None, request.candidate_id):",
        "(None, request.candidate_id) and self.now_ms < self.election_deadline_ms + 300_000:",
        level=5,
    ),
    "a deposed leader clears the vote on its disk": Mistake(
        "save-vote",
        "  # The timer has not run",
        "; self.actions.append(Save(self.current_term, None, *self.log.take_changes()))  #",
    ),
    "terms are compared by identity": Mistake(
        "win-election",
        "request_term == self.current_term",
        "request_term is self.current_term",
        level=5,
    ),
    "an entry of the snapshot is read": Mistake(
        "contract",
        "self.log.term_at(prev_log_index)",
        "self.log[prev_log_index].term if prev_log_index else 0",
        level=5,
    ),
    "a leader with a snapshot ignores replies": Mistake(
        "catch-up",
        "        if reply.success:",
        "        if self.log.snapshot_index:\n            return\n        if reply.success:",
        level=5,
    ),
    # Mistakes that need a rare situation, or hide behind an unusual design
    "the timeout is one of two values": Mistake(
        "random-timeout",
        "self.rng.randrange(self.election_timeout_ms, 2 * self.election_timeout_ms)",
        "self.rng.randint(1, 2) * self.election_timeout_ms",
    ),
    "a follower's timeout is not random": Mistake(
        "random-timeout",
        "leader_id))\n        self.reset_election_timer()",
        "leader_id))\n        self.election_deadline_ms = self.now_ms + self.election_timeout_ms",
    ),
    "all members draw the same timeouts": Mistake(
        "progress", "self.rng = rng", "self.rng = Random(42)"
    ),
    "next_index never goes forward": Mistake(
        "catch-up",
        "self.next_index[peer] = self.match_index[peer] + 1\n"
        "            self.advance_commit_index()",
        "return self.advance_commit_index()",
        solution=VARIANTS["all missing entries at once"],
    ),
    "next_index goes back by at most 200 entries": Mistake(
        "catch-up", _GO_BACK, f"max({_GO_BACK}, self.log.last_index - 200)", level=5
    ),
    "next_index stays above the commit index": Mistake(
        "catch-up", _GO_BACK, f"max({_GO_BACK}, self.commit_index + 1)"
    ),
    "each repeated refusal lowers next_index": Mistake(
        "contract", _GO_BACK, "self.next_index[peer] - 1", level=4
    ),
    "an ID is taken for a letter and a digit": Mistake(
        "win-election", "self.votes.add(voter)", "self.votes.add(voter[1])", level=5
    ),
    "a voter reads its last entry, which the snapshot has replaced": Mistake(
        "contract",
        ">= (self.log.last_term,",
        ">= (self.log.last_index and self.log.entries_from(self.log.last_index)[0].term,",
        level=5,
    ),
    "a copy of the log's end misses a snapshot": Mistake(
        "election-restriction",
        "(self.log.last_term, self.log.last_index)",
        "self.end",
        level=5,
        solution=overriding(_CACHED_END),
    ),
    "the reply to a request with added entries is ignored": Mistake(
        "catch-up",
        "        if reply.success:",
        "        if request.entries and request not in self.sent: return\n"
        "        if reply.success:",
        level=5,
        solution=overriding(_REMEMBERED_REQUESTS),
    ),
    "half of an even group is a majority": Mistake(
        "win-election", "majority(len(peers) + 1)", "len(peers) // 2 + 1"
    ),
    "the upper median is committed": Mistake(
        "leader-commit", "stored[self.majority - 1]", "sorted(stored)[len(stored) // 2]"
    ),
    "any entry of the leader's term allows counting": Mistake(
        "own-term", _OWN_TERM, "self.log.last_term == self.current_term"
    ),
    "an empty entry replaces the rule of Figure 8": Mistake(
        "own-term", _OWN_TERM, "True", solution=_EMPTY_ENTRY
    ),
    "sending all entries replaces the rule of Figure 8": Mistake(
        "own-term", _OWN_TERM, "True", solution=VARIANTS["all missing entries at once"]
    ),
    "the empty entry is not saved": Mistake(
        "save-log",
        'b""))\n        self.persist()',
        'b""))',
        solution=VARIANTS["an empty entry before the first requests"],
    ),
    "a new leader invents a command": Mistake(
        "keep-entries", 'on_command(b"")', 'on_command(b"no-op")', solution=_EMPTY_ENTRY
    ),
    "only an entry of a later term conflicts": Mistake(
        "store-entries", _IS_NEW, "if self.log.term_at(index) < entry.term:"
    ),
    "entries are compared by their commands": Mistake(
        "store-entries",
        _IS_NEW,
        "if index > self.log.last_index or self.log[index].command != entry.command:",
    ),
    "a log that keeps its length is not saved": Mistake(
        "save-log",
        "            self.log.delete_from(index)\n",
        "            if index + len(entries) - 1 == self.log.last_index:\n"
        "                self.log.delete_from(index)\n"
        "                return [self.log.append(entry) for entry in entries]\n"
        "            self.log.delete_from(index)\n",
    ),
    "the holders of an earlier term are kept": Mistake(
        "leader-commit",
        "self.holders = {}",
        "self.holders = getattr(self, 'holders', {})",
        level=4,
        solution=VARIANTS["the holders of each entry"],
    ),
    "a follower remembers its match with an earlier leader": Mistake(
        "follower-commit",
        "(self.current_term, last_new_index)",
        "(0, last_new_index)",
        solution=VARIANTS["a follower that remembers its match"],
    ),
    "a leader that checks its quorum ignores the term of a reply": Mistake(
        "later-term",
        "self.observe_term(reply.term)\n        if not",
        "if self.role is not Role.LEADER: self.observe_term(reply.term)\n        if not",
        solution=VARIANTS["a leader that checks its quorum"],
    ),
    "a restarted candidate gives its vote away": Mistake(
        "one-vote",
        "(None, request.candidate_id):",
        "(None, request.candidate_id, None if self.votes else self.me):",
        level=3,
    ),
    "a late refusal clears match_index": Mistake(
        "match-grows", _GO_BACK, f"{_GO_BACK}; self.match_index[peer] = 0"
    ),
    "a late vote elects the leader again": Mistake(
        "match-grows",
        "self.is_current(request.term, Role.CANDIDATE)",
        "request.term == self.current_term and self.role is not Role.FOLLOWER",
    ),
    "a leader resigns unless all but one answer": Mistake(
        "step-down",
        ".values()) < self.majority",
        ".values()) < len(self.peers)",
        solution=VARIANTS["a leader that checks its quorum"],
    ),
    "a follower sticks to a former leader": Mistake(
        "later-term",
        "if request.term < self.current_term:",
        "self.leader_heard_ms = self.now_ms\n        if request.term < self.current_term:",
        solution=SOLUTIONS["pipelined"],
    ),
    "a later term at prev_log_index is a match": Mistake(
        "consistency-check",
        "!= request.prev_log_term",
        "< request.prev_log_term",
        solution=SOLUTIONS["pipelined"],
    ),
}

MINOR = (
    "a repeated request for a vote is refused",
    "a candidate ignores the leader of its term",
    "a refused candidate resets the timer",
    "the commit index can go back",
    "a vote does not reset the timer",
    "a former leader resets the timer",
    "the term of a vote's reply is ignored",
    "step 5 is taken literally",
    "a late reply lowers match_index",
    "a new leader is silent",
    "a candidate still names its old leader",
    "the timeout is one of two values",
    "a follower's timeout is not random",
    "next_index never goes forward",
    "a leader that checks its quorum ignores the term of a reply",
    "a late refusal clears match_index",
    "a late vote elects the leader again",
    "a follower sticks to a former leader",
)
"""The mistakes with which a Raft is still safe, and still makes progress."""

FRAGILE = (
    "a deposed leader does not start its timer",
    "a candidate describes only its committed entries",
    "a leader resigns unless all but one answer",
)
"""Safe mistakes that stall a group only in some runs. Those in neither list are always critical."""
