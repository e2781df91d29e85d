"""The leaders and logs that the grader invents around the one member of a directed run.

A correct Raft may rely on Figure 3, so the invented logs obey it. A term has one leader, an entry's
index and term determine the log up to that entry, and each new leader has all entries that were
announced as committed.
"""

from random import Random
from typing import Final, NamedTuple

from pyredis.course.exercises.algorithms.raft.step import FrozenLog
from pyredis.raft.messages import AppendEntries, Entry

_RECENT_LOGS: Final = 4  # A new log branches off one of this many recent logs.
_DISTANCES: Final = (0, 0, 0, 1, 1, 2, 3, 6)  # in entries; most mistakes are near a boundary


class Leader(NamedTuple):
    """The leader of a term, with the log that it has at the end of that term."""

    name: str
    log: FrozenLog


def draw_command(rng: Random) -> bytes:
    """Return a command. As on a real server, it may be empty, repeated or binary."""
    return rng.choice([b"", b"x", b"x", b"y", b"z", rng.randbytes(2)])


class Past:
    """The invented past of the rest of the group."""

    def __init__(self, first_log: FrozenLog, growth: tuple[int, ...]) -> None:
        """``growth`` has the numbers of entries that a leader may add in its term."""
        self.leaders: dict[int, Leader] = {}  # by term
        self._logs = [first_log]
        self._growth = growth
        self._committed: tuple[Entry, ...] = ()

    def commit(self, log: FrozenLog, index: int) -> None:
        """Note that a log is committed up to an index."""
        if index > len(self._committed):
            self._committed = log.entries[:index]

    def is_electable(self, log: FrozenLog) -> bool:
        """Return whether a log has all committed entries."""
        return log.entries[: len(self._committed)] == self._committed

    def follower_log(self, own_log: FrozenLog, term: int, rng: Random) -> FrozenLog:
        """Return a log that a peer may have as ``term`` begins, given the member's log."""
        log = rng.choice([own_log, own_log, *self._logs[-_RECENT_LOGS:]])
        entries = tuple(entry for entry in log.entries if entry.term < term)
        return FrozenLog(entries[: max(0, len(entries) - rng.choice(_DISTANCES))])

    def elect(self, name: str, term: int, own_log: FrozenLog, rng: Random) -> Leader:
        """Invent the leader of a term. Its log branches off ``own_log`` or an earlier log."""
        entries = self.follower_log(own_log, term, rng).entries
        if not self.is_electable(FrozenLog(entries)):
            entries = tuple(entry for entry in self._committed if entry.term < term)
        entries += tuple(Entry(term, draw_command(rng)) for _ in range(rng.choice(self._growth)))
        self.leaders[term] = Leader(name, FrozenLog(entries))
        self._logs.append(FrozenLog(entries))
        return self.leaders[term]

    def extend(self, term: int, count: int) -> None:
        """Give the leader of a term more entries."""
        name, log = self.leaders[term]
        self.leaders[term] = Leader(name, FrozenLog(log.entries + (Entry(term, b""),) * count))

    def request(self, term: int, near_index: int, rng: Random) -> AppendEntries:
        """Return any request of a term's leader whose entries begin near an index."""
        log = self.leaders[term].log
        index = near_index + rng.choice([-1, -1, 1]) * rng.choice(_DISTANCES)
        index = max(0, min(index, log.last_index))
        return self.request_after(term, index, rng.choice([0, 0, 1, 1, 2, 3, 100]), rng)

    def request_after(self, term: int, index: int, count: int, rng: Random) -> AppendEntries:
        """Return a request of a term's leader with up to ``count`` entries after an index."""
        name, log = self.leaders[term]
        known = min(len(self._committed), log.last_index)
        commit_index = rng.choice([0, known, rng.randint(known, log.last_index), log.last_index])
        return AppendEntries(
            term, name, index, log.term_at(index), log.after(index, count), commit_index
        )
