"""The five properties of the Raft paper's Figure 3, and three about the extensions.

``Figure3`` is called after each step of a member. It reads only the variables that
Figure 2 names, and remembers what any member has ever held, led or committed. So it judges any
implementation of the rules, and finds a violation at the step that causes it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING

from pyredis.lab.nodes.node import ProcessState
from pyredis.raft.rules import Raft, Role

if TYPE_CHECKING:
    from pyredis.lab.raft.process import SimRaftNode
    from pyredis.raft.messages import Entry

Violation = tuple[str, str]
"""The name of a check, and a sentence."""


class _Seen:
    """What one process looked like after its previous step."""

    def __init__(self, raft: Raft) -> None:
        self.raft = raft
        self.entries: dict[int, Entry] = {}
        self.last_index = self.commit_index = self.leading_term = 0


class Figure3:
    """The checker of the five properties in one group."""

    def __init__(self) -> None:
        self._seen: dict[str, _Seen] = {}
        self._leaders: dict[int, str] = {}  # by term
        # By index and term: the command, the term of the entry before it, and who had it first.
        self._entries: dict[tuple[int, int], tuple[bytes, int, str]] = {}
        self._committed: dict[int, tuple[Entry, str]] = {}  # by index, with who first knew
        self._last_committed: dict[int, int] = {}  # the index, by the term in which it happened

    def check(self, raft: Raft) -> Iterator[Violation]:
        """Yield the violations of a member after a step. A restart gives it a new ``raft``."""
        name, log, term = raft.me.partition(":")[0], raft.log, raft.current_term
        seen = self._seen.get(name)
        if seen is None or seen.raft is not raft:
            seen = self._seen[name] = _Seen(raft)
        is_leader = raft.role is Role.LEADER
        if is_leader and (other := self._leaders.setdefault(term, name)) != name:
            yield "election-safety", f"{other} and {name} have both led term {term}"

        changed = log.last_index + 1  # A log changes only at its end.
        while (
            changed - 1 > log.snapshot_index
            and seen.entries.get(changed - 1) is not log[changed - 1]
        ):
            changed -= 1
        if is_leader and seen.leading_term == term and changed <= seen.last_index:
            yield "leader-append-only", f"{name} has changed its entry {changed} as the leader"
        if changed <= min(seen.last_index, seen.commit_index):
            seen.commit_index = changed - 1  # The entries from there on are checked again below.

        for index in range(changed, log.last_index + 1):
            entry = seen.entries[index] = log[index]
            facts = entry.command, log.term_at(index - 1)
            *first, holder = self._entries.setdefault((index, entry.term), (*facts, name))
            if tuple(first) != facts:
                shared = f"an entry {index} of term {entry.term}"
                yield "log-matching", f"{holder} and {name} have {shared}, but differ up to it"

        for index in range(max(seen.commit_index, log.snapshot_index) + 1, raft.commit_index + 1):
            if index > log.last_index:
                yield "state-machine-safety", f"{name} commits entry {index}, which it lacks"
                break
            if index not in self._committed:
                self._committed[index] = log[index], name
                self._last_committed[term] = index
            entry, first_name = self._committed[index]
            if entry != log[index]:
                one, another = f"an entry of term {entry.term}", f"one of term {log[index].term}"
                text = f"at index {index}, {first_name} has committed {one}, and {name} {another}"
                yield "state-machine-safety", text

        # By Log Matching, a log with one committed entry also has all those before it.
        for commit_term, index in self._last_committed.items() if is_leader else ():
            is_missing = log.term_at(index) != self._committed[index][0].term
            if commit_term < term and index >= log.snapshot_index and is_missing:
                lack = f"entry {index}, which was committed in term {commit_term}"
                yield "leader-completeness", f"{name} leads term {term} without {lack}"

        seen.last_index, seen.commit_index = log.last_index, raft.commit_index
        seen.leading_term = term if is_leader else 0


def electable_without_commit(rafts: Sequence[Raft]) -> Iterator[Violation]:
    """Yield a violation if a member could win an election although it lacks a committed entry.

    That needs no further mistake to become one of Leader Completeness, only the right timeouts.
    """
    first = max(rafts, key=lambda each: each.commit_index)
    index = min(first.commit_index, first.log.last_index)
    ends = {each.me: (each.log.last_term, each.log.last_index) for each in rafts}
    for raft in rafts:
        voters = [name for name, end in ends.items() if end <= ends[raft.me]]
        if raft.log.term_at(index) != first.log.term_at(index) and len(voters) >= raft.majority:
            entry = f"entry {index} of term {first.log.term_at(index)}"
            text = f"{first.me} has committed {entry} in term {first.current_term}"
            text += f", but {raft.me} lacks it"
            yield "leader-completeness", f"{text}, and could get the votes of {', '.join(voters)}"


class _Timing:
    """What one process has heard, and when."""

    def __init__(self, raft: Raft) -> None:
        self.raft = raft
        self.term, self.last_index = raft.current_term, 0  # after its previous step
        self.heard_us = self.calm_since_us = 0  # it has heard a leader without a gap since then
        self.heard_ms: int | None = None  # by its own clock, like the following
        self.step_ms = self.majority_heard_ms = self.lonely_ms = 0  # of a leader


class Properties:
    """The checker of all eight in a simulated group. It reports each violation to ``violate``."""

    def __init__(self, nodes: Sequence[SimRaftNode], violate: Callable[[str, str], None]) -> None:
        self._nodes = nodes
        self._violate = violate
        self._figure_3 = Figure3()
        self._seen: dict[str, _Timing] = {}

    def observe(self, node: SimRaftNode) -> None:
        """Check a member after a step."""
        raft = node.service.raft
        if node.service.storage.error:
            return  # It is silent, and a crash may still take back its last step.
        seen = self._seen.get(node.name)
        if seen is None or seen.raft is not raft:
            seen = self._seen[node.name] = _Timing(raft)
        for check, text in (*self._figure_3.check(raft), *self._extensions(node, seen)):
            self._violate(check, text)
        seen.term, seen.last_index = raft.current_term, raft.log.last_index

    def _extensions(self, node: SimRaftNode, seen: _Timing) -> Iterator[Violation]:
        service, raft, now_us = node.service, seen.raft, node.world.now_us
        machine, timeout_ms = service.machine, raft.election_timeout_ms
        is_leader = raft.role is Role.LEADER
        if raft.current_term != seen.term:
            seen.calm_since_us = now_us
        if is_leader or machine.pre_voting.leader_heard_ms != seen.heard_ms:
            # The margin allows for a clock that runs fast.
            if now_us - seen.heard_us > 500 * timeout_ms:
                seen.calm_since_us = now_us
            seen.heard_us, seen.heard_ms = now_us, machine.pre_voting.leader_heard_ms
        if raft.role is Role.CANDIDATE and raft.current_term > seen.term:
            content = self._content(now_us, 1000 * timeout_ms)
            is_asked = machine.transfer.invited_term == raft.current_term
            if len(content) >= raft.majority and not is_asked and node.name not in content:
                text = f"although {', '.join(content)} have a leader and hear it"
                yield "needless-election", f"{node.name} starts term {raft.current_term}, {text}"
        if not is_leader or not raft.peers:
            return
        heard_ms = sorted(machine.quorum.answered_ms.values())[1 - raft.majority]
        if heard_ms != seen.majority_heard_ms:
            seen.majority_heard_ms, seen.lonely_ms = heard_ms, 0
        # A leader that runs takes a step at least for each heartbeat. A longer gap is a stall.
        now_ms = service.engine.monotonic_ms
        seen.lonely_ms += min(now_ms - seen.step_ms, machine.heartbeat_interval_ms)
        seen.step_ms = now_ms
        if seen.lonely_ms > 2 * timeout_ms:
            text = "after two election timeouts without a majority"
            yield "lonely-leader", f"{node.name} keeps its clients waiting, {text}"
        # One batch may exceed the limit by any amount, so only what precedes it counts.
        log, limit_bytes = raft.log, service.engine.config.raft_log_max_size
        if raft.commit_index < seen.last_index < log.last_index and service.is_serving:
            older_bytes = log.bytes_after(raft.commit_index) - log.bytes_after(seen.last_index)
            if older_bytes > limit_bytes and not service.is_paused:
                yield "unbounded-queue", f"{node.name} adds to {older_bytes} uncommitted bytes"

    def _content(self, now_us: int, timeout_us: int) -> list[str]:
        """Return the members that have heard a leader, or led, for three timeouts without a gap."""
        return [
            each.name
            for each in self._nodes
            if (seen := self._seen.get(each.name)) is not None
            and each.state is ProcessState.UP
            and now_us - seen.heard_us < timeout_us // 2
            and now_us - seen.calm_since_us > 3 * timeout_us
        ]
