"""All logs that a group has ever had, as one tree, and what each member has forgotten of it.

Raft identifies an entry by its index and term. Once a member's files have gone back, that is not
enough, since a term can have two leaders. Here an entry is identified by all that precede it, as a
commit is in Git. A log is then a path from the root, and logs that differ are on two *branches*.
"""

import zlib
from collections import defaultdict
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from pyredis.raft.messages import Entry

if TYPE_CHECKING:
    from pyredis.lab.raft.process import SimRaftNode
    from pyredis.raft.rules import Raft
    from pyredis.raft.server.storage import Storage


@dataclass(eq=False, frozen=True)
class Vertex:
    """An entry at the end of one sequence of entries. The root has the index 0."""

    index: int
    entry: Entry
    parent: Vertex | None = field(repr=False)

    def path(self) -> list[Vertex]:
        """Return the vertices from the root to this one, so that each is at its index."""
        path = [self]
        while parent := path[-1].parent:
            path.append(parent)
        return path[::-1]

    def is_on(self, path: list[Vertex]) -> bool:
        """Return whether a path from the root includes this vertex."""
        return self.index < len(path) and path[self.index] is self


class LogTree:
    """The vertices of one group."""

    def __init__(self) -> None:
        self.root = Vertex(0, Entry(0, b""), parent=None)
        self._by_index: dict[int, list[Vertex]] = defaultdict(list)

    def child(self, parent: Vertex, entry: Entry) -> Vertex:
        """Return the vertex of an entry that follows ``parent``. Add it if it is new."""
        vertices = self._by_index[parent.index + 1]
        for vertex in vertices:
            if vertex.parent is parent and vertex.entry == entry:
                return vertex
        vertices.append(Vertex(parent.index + 1, entry, parent))
        return vertices[-1]

    def path_of_snapshot(self, storage: Storage) -> list[Vertex]:
        """Return the entries that a member's snapshot has replaced."""
        log = storage.log
        vertices = self._by_index[log.snapshot_index]
        paths = [each.path() for each in vertices if each.entry.term == log.snapshot_term]
        if not paths:
            # The files are those of an earlier group, whose entries this tree does not know.
            vertex = self.root
            while vertex.index < log.snapshot_index:
                vertex = self.child(vertex, Entry(log.snapshot_term, b""))
            return vertex.path()

        def matching_openings(path: list[Vertex]) -> int:
            return sum(
                zlib.crc32(path[opening.log_index].entry.command) == opening.checksum
                for opening in storage.lineages.of_snapshot
            )

        # There are several only if the term has had two leaders.
        return max(paths, key=matching_openings)


class MemberLog:
    """The place of one member in the tree, across its restarts."""

    def __init__(self, tree: LogTree) -> None:
        self._tree = tree
        self.path = [tree.root]  # its snapshot and its log
        self.committed = tree.root  # the last entry that it knows to be committed
        # What it has lost with files that went back, and so without knowing of the loss:
        self.forgotten_entries: set[Vertex] = set()  # until it stores them again
        self.forgotten_terms: set[int] = set()  # that it had entered, or in which it had voted
        self._raft: Raft | None = None  # of its latest process
        self._rollbacks = 0  # ``SimRaftNode.rollbacks`` at the start of that process
        self._entries_at_exits: set[Vertex] = set()
        self._votes: dict[int, str | None] = {}  # by term

    def update(self, node: SimRaftNode) -> None:
        """Record a step of the member."""
        raft = node.service.raft
        if raft is not self._raft:
            self._on_restart(node)
        self._follow_log(node.service.storage)
        self.committed = self.path[min(raft.commit_index, raft.log.last_index)]
        self._votes[raft.current_term] = raft.voted_for

    def _on_restart(self, node: SimRaftNode) -> None:
        raft = self._raft = node.service.raft
        self._entries_at_exits.update(self.path[1:])
        self.path = [self._tree.root]
        if node.rollbacks == self._rollbacks:
            return
        self._rollbacks = node.rollbacks
        self.forgotten_entries |= self._entries_at_exits  # ``_follow_log`` removes what it has.
        self.forgotten_terms.update(term for term in self._votes if term > raft.current_term)
        if self._votes.get(raft.current_term) not in (None, raft.voted_for):
            self.forgotten_terms.add(raft.current_term)

    def _follow_log(self, storage: Storage) -> None:
        log = storage.log
        index = min(log.last_index, self.path[-1].index)
        while index > log.snapshot_index and self.path[index].entry != log[index]:
            index -= 1
        if index < log.snapshot_index or self.path[index].entry.term != log.term_at(index):
            self.path = self._tree.path_of_snapshot(storage)
            self.forgotten_entries.difference_update(self.path)
        else:
            del self.path[index + 1 :]
        for index in range(len(self.path), log.last_index + 1):
            self.path.append(self._tree.child(self.path[-1], log[index]))
            self.forgotten_entries.discard(self.path[-1])
