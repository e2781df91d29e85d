"""The model solutions, and wrong ones: each is a model with some of its text replaced.

The mistakes in Raft are those that the paper warns of, that teaching assistants of courses on Raft
list in their guides, and that have been reported against libraries.
"""

from __future__ import annotations

import inspect
from pathlib import Path
from typing import NamedTuple

from pyredis.raft import rules

SOLUTIONS = {
    "own-raft": inspect.getsource(rules),
    "own-failover": Path(__file__).with_name("monitor.txt").read_text(),
}


class Mistake(NamedTuple):
    """A wrong solution, and the level that it must fail."""

    level: int
    old: str
    new: str
    more: tuple[str, str] = ("", "")

    def applied_to(self, source: str) -> str:
        """Return the wrong solution."""
        for old, new in (self[1:3], self.more):
            assert old in source, f"the model no longer has {old!r}"
            source = source.replace(old, new, 1)
        return source


_UP_TO_DATE = "(last_log_term, last_log_index) >= (self.log.last_term, self.log.last_index)"
_LEARN = "max(self.commit_index, min(leader_commit, last_new_index))"

RAFT = {
    # Elections
    "a timeout that is not random": Mistake(
        1, "self.rng.randrange(self.election_timeout_ms, 2 * self.election_timeout_ms)", "1000"
    ),
    "heartbeats do not reset the timer": Mistake(
        1, "leader_id))\n        self.reset_election_timer()", "leader_id))"
    ),
    "a second vote in a term": Mistake(
        1, "if self.voted_for not in (None, request.candidate_id):", "if False:"
    ),
    "a candidate does not record its own vote": Mistake(
        1, "self.vote_for(self.me)", "self.voted_for = None; self.reset_election_timer()"
    ),
    "a heartbeat clears the vote": Mistake(
        1,
        "            self.leader_id = leader_id\n",
        "            self.leader_id = leader_id\n            self.voted_for = None\n",
    ),
    "a new term keeps the old vote": Mistake(
        1, "            self.voted_for = None\n            self.persist()", "            pass"
    ),
    "half of the votes are enough": Mistake(
        1, "len(self.votes) >= self.majority", "len(self.votes) >= len(self.peers) // 2"
    ),
    "votes of an earlier election are kept": Mistake(1, "        self.votes = set()\n", ""),
    "a refusal counts as a vote": Mistake(1, " and reply.vote_granted:", ":"),
    "a candidate ignores the leader of its term": Mistake(
        1,
        "            self.become_follower()\n            self.leader_id =",
        "            self.leader_id =",
    ),
    "a deposed leader does not start its timer": Mistake(
        1, "self.reset_election_timer()  # It has not run", "pass  # It has not run"
    ),
    "any term is adopted, also an earlier one": Mistake(
        1, "if term > self.current_term:", "if term != self.current_term:"
    ),
    # Replication
    "any log gets a vote": Mistake(2, _UP_TO_DATE, "True"),
    "the longer log gets the vote": Mistake(
        2, _UP_TO_DATE, "last_log_index >= self.log.last_index"
    ),
    "only the last terms are compared": Mistake(
        2, _UP_TO_DATE, "last_log_term >= self.log.last_term"
    ),
    "a log must be both longer and later": Mistake(
        2,
        _UP_TO_DATE,
        "last_log_term >= self.log.last_term and last_log_index >= self.log.last_index",
    ),
    "a refused candidate resets the timer": Mistake(
        2,
        "        if reason is not None:\n",
        "        if reason is not None:\n            self.reset_election_timer()\n",
    ),
    "a heartbeat skips the check of the log": Mistake(
        2,
        "if not self.has_entry(request.prev",
        "if request.entries and not self.has_entry(request.prev",
    ),
    "only the length of the log is checked": Mistake(
        2,
        "not self.has_entry(request.prev_log_index, request.prev_log_term)",
        "self.log.last_index < request.prev_log_index",
    ),
    "conflicting entries are kept": Mistake(
        2, "if not self.has_entry(index, entry.term):", "if index > self.log.last_index:"
    ),
    "the commit index is taken as it comes": Mistake(
        2, _LEARN, "max(self.commit_index, leader_commit)"
    ),
    "the commit index can go back": Mistake(2, _LEARN, "min(leader_commit, last_new_index)"),
    "a leader commits what it alone has": Mistake(2, "stored[self.majority - 1]", "stored[0]"),
    "a leader waits for all followers": Mistake(2, "stored[self.majority - 1]", "stored[-1]"),
    "a success matches the whole present log": Mistake(
        2,
        "request.prev_log_index + len(request.entries)\n        # The",
        "self.log.last_index\n        # The",
    ),
    "next_index never goes back": Mistake(
        2, "min(reply.retry_index, self.next_index[peer])", "self.next_index[peer]"
    ),
    # Persistence
    "the vote is not saved": Mistake(3, "self.persist()  # Otherwise", "pass  # Otherwise"),
    "a later term is not saved": Mistake(
        3, "self.voted_for = None\n            self.persist()", "self.voted_for = None"
    ),
    "a follower does not save its entries": Mistake(
        3, "self.log.append(entry)\n        self.persist()", "self.log.append(entry)"
    ),
    "a leader does not save its entries": Mistake(
        3, "command))\n        self.persist()", "command))"
    ),
    "a restart forgets the vote": Mistake(3, "self.voted_for = voted_for", "self.voted_for = None"),
    # Figure 8 and unreliable links
    "copies of an earlier term's entry are counted": Mistake(
        4, "self.log.term_at(index) == self.current_term", "True"
    ),
    "a late request truncates the log": Mistake(
        4, "if not self.has_entry(index, entry.term):", "if True:"
    ),
    "a follower commits beyond the request's entries": Mistake(
        4, "min(leader_commit, last_new_index)", "min(leader_commit, self.log.last_index)"
    ),
    "a vote of an earlier term is counted": Mistake(
        4, "request_term == self.current_term and ", ""
    ),
    "a repeated vote is counted twice": Mistake(
        4, "self.votes.add(voter)", "self.votes.add(voter + str(len(self.votes)))"
    ),
    "a request of an earlier term is obeyed": Mistake(
        4,
        "if request.term < self.current_term:\n            return self.refuse_entries",
        "if False:\n            return self.refuse_entries",
    ),
    "a reply of an earlier term is believed": Mistake(
        4, "not self.is_current(request.term, Role.LEADER)", "self.role is not Role.LEADER"
    ),
    "match_index survives from an earlier term": Mistake(
        4, "dict.fromkeys(self.peers, 0)", "{p: self.match_index.get(p, 0) for p in self.peers}"
    ),
    "a success advances from the present next_index": Mistake(
        4,
        "last_sent_index = request.prev_log_index +",
        "last_sent_index = self.next_index[peer] - 1 +",
    ),
}

_FRESH = "        if config != own or lab.now() - asked > FRESH:\n            return\n"

MONITORS = {
    "it promotes the first replica": Mistake(
        1, 'max(replicas, key=lambda each: int(servers[each]["master_repl_offset"]))', "replicas[0]"
    ),
    "it promotes the replica with the least data": Mistake(1, "chosen = max(", "chosen = min("),
    "it leaves a primary that returns alone": Mistake(
        1,
        "and not follows(servers[server])",
        'and servers[server]["role"] == "slave" and not follows(servers[server])',
    ),
    "it leaves the other replica alone": Mistake(
        1, "and not follows(servers[server])", 'and servers[server]["role"] == "master"'
    ),
    "it keeps announcing the first primary": Mistake(
        1, "lab.announce(config[1])", "lab.announce(lab.servers[0])"
    ),
    "it waits for the replicas to report a broken link": Mistake(
        1,
        'offsets.get(server) != info["master_repl_offset"]',
        'info.get("master_link_status") == "up"',
    ),
    "it trusts only its own view of the primary": Mistake(2, " or is_fed:", ":"),
    "it promotes the only server that it reaches": Mistake(
        2, "not is_majority(len(replicas), len(lab.servers))", "not replicas"
    ),
    "each monitor acts alone": Mistake(3, "import lab\n", "import lab\nlab.peers.clear()\n"),
    "it corrects servers without a majority": Mistake(
        3, "not is_majority(1 + len(answers), 1 + len(lab.peers)) or ", ""
    ),
    "it needs all votes": Mistake(
        3,
        'is_majority(1 + sum("granted" in each for each in answers), 1 + len(lab.peers))',
        'sum("granted" in each for each in answers) == len(lab.peers)',
    ),
    "only s1 fails over": Mistake(
        3,
        "if lab.now() - alive > SILENCE and",
        'if lab.name == "s1" and lab.now() - alive > SILENCE and',
    ),
    "it acts on a majority from before a pause": Mistake(4, _FRESH, ""),
    "it keeps nothing on its disk": Mistake(5, 'await lab.load("config") or config', "config"),
}

MISTAKES = {"own-raft": RAFT, "own-failover": MONITORS}
