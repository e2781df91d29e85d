"""The checks that still hold when a member's files have gone back to an earlier state.

Raft's own properties do not: the group may forget committed entries, and go on with others. Then
the log has *forked*. Like ``Figure3``, these checks read the logs (``log_tree.py``), and do not
depend on what the guards decide.

    state-machine-safety   The group loses a committed entry only for a reason that ``_may_lose``
                           names. So a fork does not excuse the loss of what is written after it.
    commit-kept            What a process has committed, it never exchanges for another branch of
                           the log, and it follows no leader that lacks it.
    false-match            A leader that has to send a follower acknowledged entries again has
                           stopped counting them, and the follower has given up its vote.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.raft.log_tree import LogTree, MemberLog, Vertex
from pyredis.raft.actions import EntriesRefused
from pyredis.raft.extensions.recovery import Phase

if TYPE_CHECKING:
    from pyredis.lab.raft.process import SimRaftNode
    from pyredis.lab.raft.properties import Violation
    from pyredis.raft.rules import Raft


@dataclass
class _Process:
    """One process after its previous step."""

    raft: Raft
    committed: Vertex
    leader_id: str | None = None
    last_index: int = 0
    gap_term: int = 0  # in which it has told its leader that it lacks acknowledged entries


class DamageChecks:
    """The checker of these properties in one group."""

    def __init__(self, nodes: Sequence[SimRaftNode]) -> None:
        tree = LogTree()
        self._nodes = nodes
        self.logs = {node.name: MemberLog(tree) for node in nodes}
        self.head = tree.root  # the latest commit of the branch on which the group goes on
        self.lost: set[Vertex] = set()  # the committed entries that a fork has cut off
        self.forgetful: set[str] = set()  # the members that have ever forgotten something
        self._processes: dict[str, _Process] = {}  # the latest of each member
        self._commit_terms = {tree.root: 0}  # the term in which each entry was first committed
        self._first_commits = {0: tree.root}  # by index

    def check(self, node: SimRaftNode) -> Iterator[Violation]:
        """Yield the violations of a member after a step."""
        raft = node.service.raft
        log = self.logs[node.name]
        log.update(node)
        if log.forgotten_entries or log.forgotten_terms:
            self.forgetful.add(node.name)
        process = self._processes.get(node.name)
        if process is None or process.raft is not raft:
            process = self._processes[node.name] = _Process(raft, log.committed)
        if not process.committed.is_on(log.path):
            yield "commit-kept", f"{node.name} has replaced an entry that it had committed"
        if log.committed not in self._commit_terms:
            yield from self._new_commit(node)
        if self.forgetful and raft.leader_id != process.leader_id:
            yield from self._new_leader(node)
        if node.name in self.forgetful:
            yield from self._false_match(node, process)
        process.committed = log.committed
        process.leader_id = raft.leader_id
        process.last_index = raft.log.last_index

    def last_applied(self, node: SimRaftNode) -> Vertex | None:
        """Return the committed entry whose result a member's data must be, if there is one."""
        service = node.service
        index = service.dataset.applied_index
        log = self.logs[node.name]
        if index > log.committed.index or node.engine.loading or service.storage.error:
            return None
        # Without damage there is only one branch, whatever this member takes to be committed.
        return log.path[index] if self.forgetful else self._first_commits[index]

    def _new_commit(self, node: SimRaftNode) -> Iterator[Violation]:
        """Move the head to a commit that this member is the first to make."""
        log = self.logs[node.name]
        index = log.committed.index
        while log.path[index] not in self._commit_terms:
            self._commit_terms[log.path[index]] = node.service.raft.current_term
            self._first_commits.setdefault(index, log.path[index])
            index -= 1
        if self.head.is_on(log.path):
            self.head = log.committed
            return
        old_branch = _since_fork(self.head, log.committed)
        new_branch = _since_fork(log.committed, self.head)
        if not self.forgetful:
            return  # ``Figure3`` or the comparison of the data reports this.
        if all(self._may_lose(each, new_branch) for each in old_branch):
            self.lost.update(old_branch)
            self.head = log.committed
        elif all(self._may_lose(each, old_branch) for each in new_branch):
            self.lost.update(new_branch)  # A former leader has got an acknowledgement late.
        else:
            lost = f"entry {self.head.index} of term {self.head.entry.term}"
            text = f"{node.name} commits a branch without {lost}, and no damage explains that"
            yield "state-machine-safety", text

    def _may_lose(self, commit: Vertex, other_branch: list[Vertex]) -> bool:
        """Return whether damage explains that another branch replaces a committed entry.

        The paper's proof (5.4.3) finds a member that has both stored the entry and voted for a
        leader of the other branch. It fails only if that member has forgotten the first of the two:

        1. It has stored the entry, forgotten it, and then voted.
        2. It has voted, forgotten that term, and then stored the entry of a term that is no later.
        """
        term = commit.entry.term
        if self._commit_terms[commit] != term:
            return True  # It is only as safe as the later entry with which it was committed.
        other_terms = {each.entry.term for each in other_branch if each.entry.term >= term}
        return any(
            commit in log.forgotten_entries or other_terms & log.forgotten_terms
            for log in self.logs.values()
        )

    def _new_leader(self, node: SimRaftNode) -> Iterator[Violation]:
        leader = self._leader_of(node.service.raft)
        committed = self.logs[node.name].committed
        if leader and not committed.is_on(self.logs[leader.name].path):
            lack = f"which lacks its committed entry {committed.index}"
            yield "commit-kept", f"{node.name} follows {leader.name}, {lack}"

    def _false_match(self, node: SimRaftNode, process: _Process) -> Iterator[Violation]:
        raft = process.raft
        if node.service.machine.recovery.phase is not Phase.RECOVERED:
            process.gap_term = 0
        elif raft.log.last_index > process.last_index:
            if process.gap_term and process.gap_term == raft.current_term:
                text = "gets acknowledged entries again, as if it had forgotten nothing"
                yield "false-match", f"{node.name} {text}"
        elif _has_just_refused_entries(node) and self._match_index(raft) > raft.log.last_index:
            process.gap_term = raft.current_term

    def _match_index(self, follower: Raft) -> int:
        """Return how much of the log a follower has, according to its leader."""
        leader = self._leader_of(follower)
        return leader.service.raft.match_index[follower.me] if leader else 0

    def _leader_of(self, follower: Raft) -> SimRaftNode | None:
        """Return the member that a follower takes for its leader, if that is still in office."""
        for node in self._nodes:
            is_its_leader = node.service.raft.me == follower.leader_id != follower.me
            is_current = node.service.machine.leading_term == follower.current_term
            if is_its_leader and is_current and node.state is not ProcessState.DOWN:
                return node
        return None


def _since_fork(last: Vertex, other: Vertex) -> list[Vertex]:
    """Return the entries up to ``last`` that the log which ends with ``other`` lacks."""
    other_path = other.path()
    return [each for each in last.path() if not each.is_on(other_path)]


def _has_just_refused_entries(node: SimRaftNode) -> bool:
    return any(
        time_us == node.world.now_us and isinstance(decision, EntriesRefused)
        for time_us, decision in node.decisions[-1:]
    )
