"""The checks that still hold when a member's files have gone back to an earlier state.

Raft's own properties do not: the group may forget committed entries, and go on with others. Then
the log has *forked*. Like ``Figure3``, these checks read the logs, and know nothing of the guards.

    commit-kept   What a process has committed, it never exchanges for another branch of the log.
    false-match   A leader that has to send a follower acknowledged entries again has stopped
                  counting them, and the follower has given up its vote.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from pyredis.lab.nodes.node import ProcessState
from pyredis.raft.actions import EntriesRefused
from pyredis.raft.extensions.recovery import Phase

if TYPE_CHECKING:
    from pyredis.lab.raft.process import SimRaftNode
    from pyredis.lab.raft.properties import Violation
    from pyredis.raft.messages import Entry
    from pyredis.raft.rules import Raft


@dataclass
class _Process:
    """One process after its previous step."""

    raft: Raft
    committed: list[Entry]  # from entry 1 on
    last_index: int = 0
    gap_term: int = 0  # in which it has told its leader that it lacks acknowledged entries


class DamageChecks:
    """The checker of both properties in one group."""

    def __init__(self, nodes: Sequence[SimRaftNode]) -> None:
        self._nodes = nodes
        self._processes: dict[str, _Process] = {}  # the latest of each member
        self._branches: list[list[Entry]] = []  # what each process so far has committed

    def check(self, node: SimRaftNode) -> Iterator[Violation]:
        """Yield the violations of a member after a step."""
        raft = node.service.raft
        process = self._processes.get(node.name)
        if process is None or process.raft is not raft:
            process = self._processes[node.name] = _Process(raft, committed=[])
            self._branches.append(process.committed)
        if not self._extend_commits(process):
            yield "commit-kept", f"{node.name} has replaced an entry that it had committed"
        if node.may_have_forgotten:
            yield from self._false_match(node, process)
        process.last_index = raft.log.last_index

    def most_on_one_branch(self, names: Sequence[str]) -> int:
        """Return how many of these members at most have committed entries of a single branch."""
        logs = [self._processes[name].committed for name in names]
        return max((sum(log[: len(each)] == each for each in logs) for log in logs), default=0)

    def _extend_commits(self, process: _Process) -> bool:
        """Record what a process has newly committed. Return whether that follows the earlier."""
        log = process.raft.log
        committed = process.committed
        if len(committed) < log.snapshot_index:
            origins = self._origins(log.snapshot_index, log.snapshot_term)
            continuations = [each for each in origins if each[: len(committed)] == committed]
            if not continuations:
                return not origins
            if any(each != continuations[0] for each in continuations):
                return True  # Two leaders of one term have made such an entry.
            committed[:] = continuations[0]
        index = len(committed)
        if index > log.snapshot_index and (index > log.last_index or log[index] != committed[-1]):
            return False
        last_index = min(process.raft.commit_index, log.last_index)
        committed += (log[each] for each in range(index + 1, last_index + 1))
        return True

    def _origins(self, index: int, term: int) -> list[list[Entry]]:
        """Return the sequences of entries for which a snapshot with this last entry can stand."""
        long_enough = (each for each in self._branches if len(each) >= index)
        return [each[:index] for each in long_enough if each[index - 1].term == term]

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
        for node in self._nodes:
            is_its_leader = node.service.raft.me == follower.leader_id != follower.me
            is_current = node.service.machine.leading_term == follower.current_term
            if is_its_leader and is_current and node.state is not ProcessState.DOWN:
                return node.service.raft.match_index[follower.me]
        return 0


def _has_just_refused_entries(node: SimRaftNode) -> bool:
    return any(
        time_us == node.world.now_us and isinstance(decision, EntriesRefused)
        for time_us, decision in node.decisions[-1:]
    )
