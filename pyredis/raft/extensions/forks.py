"""Forks: a member stops rather than follow a leader whose log contradicts its committed entries.

Raft assumes that a disk keeps what was synced. If a member gets an earlier copy of its folder back,
or loses the end of its log, it may help to elect a leader that lacks committed entries. The log
then *forks*: some members have committed one branch, and some another. Nothing can save both. But
the rules would put one in place of the other without a word, under data that has the effects of the
first. Such a member has also forgotten its terms, so a term can have two leaders, whose entries the
rules cannot even tell apart.

So each leader opens its term with an entry that is unique. The *lineage* of a log lists these
entries, and outlives snapshots. Leaders and candidates send theirs along with their requests. Two
logs agree up to an index if it falls into the same term of the same leader in both.

The idea is that of PostgreSQL's timeline history, and of Kafka's leader epochs (KIP-101).
"""

import zlib
from bisect import bisect_right
from typing import Final, NamedTuple

from pyredis.raft.log import Log
from pyredis.raft.messages import AppendEntries, InstallSnapshot, PreVote, RequestVote
from pyredis.raft.rules import Raft

TERMS_KEPT: Final = 256
"""The length of a lineage. A member that has missed more terms takes the leader's log on trust."""


class Opening(NamedTuple):
    """The first entry of a term."""

    log_index: int
    term: int
    checksum: int  # of its command


Lineage = tuple[Opening, ...]


class ForkError(Exception):
    """Another member's log is on another branch. The message says where they differ."""


class Lineages:
    """The lineage of one member's log, including the part that its snapshot has replaced."""

    def __init__(self, log: Log, of_snapshot: Lineage = ()) -> None:
        self._log = log
        self.of_snapshot = of_snapshot  # is saved with the log
        self.of_leader: Lineage = ()  # describes a snapshot that the leader sends

    def lineage(self) -> Lineage:
        """Return the lineage of the whole log. O(log n) for each term."""
        log = self._log
        openings = list(self.of_snapshot)
        indexes = range(log.last_index + 1)
        term = log.snapshot_term
        while term < log.last_term:
            index = bisect_right(indexes, term, lo=log.snapshot_index, key=log.term_at)
            term = log[index].term
            openings.append(Opening(index, term, zlib.crc32(log[index].command)))
        return tuple(openings[-TERMS_KEPT:])

    def before_compaction(self, index: int, term: int) -> None:
        """Keep the openings that a snapshot with this last entry is about to replace."""
        is_own_snapshot = self._log.term_at(index) == term
        lineage = self.lineage() if is_own_snapshot else self.of_leader
        self.of_snapshot = tuple(opening for opening in lineage if opening.log_index <= index)


class ForkGuard:
    """Examines the requests of leaders and candidates, before the rules get them."""

    def __init__(self, raft: Raft, lineages: Lineages) -> None:
        self._raft = raft
        self._lineages = lineages
        self._leader_term = 0  # of the last leader that was admitted
        self._leader_id = ""

    def check_leader(self, request: AppendEntries | InstallSnapshot, lineage: Lineage) -> None:
        """Raise ForkError if this member cannot follow a leader, and so has to stop."""
        raft = self._raft
        if request.term < raft.current_term:
            return  # The rules refuse it.
        if request.term == raft.current_term and self._is_second_leader(request, lineage):
            # Neither of the two has the better claim. Ending their term lets the majority decide.
            raft.observe_term(request.term + 1)
            return
        self._check_commits(lineage)
        if terms := self._terms_with_two_leaders(lineage):
            raise ForkError(f"has the entries of another leader of term {terms[0]}")
        self._lineages.of_leader = lineage
        self._leader_term = request.term
        self._leader_id = request.leader_id

    def check_candidate(self, request: PreVote | RequestVote, lineage: Lineage) -> None:
        """Raise ForkError if a candidate must get no vote, although its log is up to date.

        Otherwise one member with a later term could be elected, and would stop all the others.
        """
        log = self._raft.log
        if (request.last_log_term, request.last_log_index) >= (log.last_term, log.last_index):
            self._check_commits(lineage)

    def _check_commits(self, lineage: Lineage) -> None:
        index = self._raft.commit_index
        own = _opening_before(self._lineages.lineage(), index)
        other = _opening_before(lineage, index)
        if own and other and own != other:
            raise ForkError(f"lacks entry {index} of term {own.term}, which is committed")

    def _is_second_leader(self, request: AppendEntries | InstallSnapshot, lineage: Lineage) -> bool:
        has_other = request.term == self._leader_term and request.leader_id != self._leader_id
        return has_other or request.term in self._terms_with_two_leaders(lineage)

    def _terms_with_two_leaders(self, lineage: Lineage) -> list[int]:
        own = {opening.term: opening for opening in self._lineages.lineage()}
        return [
            opening.term
            for opening in lineage
            if opening.term in own and own[opening.term] != opening
        ]


def _opening_before(lineage: Lineage, index: int) -> Opening | None:
    """Return the opening of the term into which an index falls; None if that is too long ago."""
    return max((opening for opening in lineage if opening.log_index <= index), default=None)
