"""The five properties of the Raft paper's Figure 3, and three about the extensions.

``Figure3`` is called after each step of a member. It reads only the variables that
Figure 2 names, and remembers what any member has ever held, led or committed. So it judges any
implementation of the rules, and finds a violation at the step that causes it.

``Properties`` adds the checks of the extensions, which depend on time:

    needless-election   No member starts a term while a majority hears its leader (pre-vote).
    lonely-leader       A leader that hears no majority steps down (check-quorum).
    unbounded-queue     A leader stops adding entries while too much is uncommitted (backpressure).

Figure 3 assumes that no member forgets what it has synced. Once one has, the weaker properties of
``damage.py`` take its place.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.raft.damage import DamageChecks
from pyredis.lab.scenario.vocabulary import Check
from pyredis.lab.world.world import US_PER_MS
from pyredis.raft.rules import Raft, Role

if TYPE_CHECKING:
    from pyredis.lab.raft.process import SimRaftNode
    from pyredis.raft.messages import Entry

Violation = tuple[Check, str]
"""The name of a check, and a sentence."""

_CALM_TIMEOUTS: Final = 3
"""After this many timeouts with a leader, a pre-vote that a member granted earlier is over."""
_LONELY_TIMEOUTS: Final = 2  # A leader is to step down after one; the second is a margin.


class _Seen:
    """What one process looked like after its previous step."""

    def __init__(self, raft: Raft) -> None:
        self.raft = raft
        self.entries: dict[int, Entry] = {}  # by index
        self.last_index = 0
        self.commit_index = 0
        self.leading_term = 0  # 0 if it was no leader

    def first_changed_index(self) -> int:
        """Return from where on the log has changed since then. A log changes only at its end."""
        log = self.raft.log
        index = log.last_index
        while index > log.snapshot_index and self.entries.get(index) is not log[index]:
            index -= 1
        return index + 1


class _Stored(NamedTuple):
    """An entry, as the first member that had it stored it."""

    command: bytes
    previous_term: int
    member: str


class _Committed(NamedTuple):
    """An entry, and the first member that committed it."""

    entry: Entry
    member: str


class Figure3:
    """The checker of the five properties in one group."""

    def __init__(self) -> None:
        self._seen: dict[str, _Seen] = {}  # by member
        self._leaders: dict[int, str] = {}  # by term
        self._stored: dict[tuple[int, int], _Stored] = {}  # by index and term
        self._committed: dict[int, _Committed] = {}  # by index
        self._last_committed: dict[int, int] = {}  # the index, by the term in which it happened

    def check(self, raft: Raft) -> Iterator[Violation]:
        """Yield the violations of a member after a step. A restart gives it a new ``raft``."""
        name = raft.me.partition(":")[0]
        term = raft.current_term
        seen = self._seen.get(name)
        if seen is None or seen.raft is not raft:
            seen = self._seen[name] = _Seen(raft)
        changed = seen.first_changed_index()
        is_leader = raft.role is Role.LEADER

        if is_leader:
            first_leader = self._leaders.setdefault(term, name)
            if first_leader != name:
                yield "election-safety", f"{first_leader} and {name} have both led term {term}"
            if seen.leading_term == term and changed <= seen.last_index:
                yield "leader-append-only", f"{name} has changed its entry {changed} as the leader"
        yield from self._log_matching(name, seen, changed)
        if changed <= min(seen.last_index, seen.commit_index):
            seen.commit_index = changed - 1  # Committed entries have changed: check them again.
        yield from self._state_machine_safety(name, seen)
        if is_leader:
            yield from self._leader_completeness(name, raft)

        seen.last_index = raft.log.last_index
        seen.commit_index = raft.commit_index
        seen.leading_term = term if is_leader else 0

    def _log_matching(self, name: str, seen: _Seen, first_index: int) -> Iterator[Violation]:
        """Compare new entries and their previous terms. By induction, that compares whole logs."""
        log = seen.raft.log
        for index in range(first_index, log.last_index + 1):
            entry = seen.entries[index] = log[index]
            own = _Stored(entry.command, log.term_at(index - 1), name)
            first = self._stored.setdefault((index, entry.term), own)
            if own.command != first.command or own.previous_term != first.previous_term:
                shared = f"an entry {index} of term {entry.term}"
                text = f"{first.member} and {name} have {shared}, but differ up to it"
                yield "log-matching", text

    def _state_machine_safety(self, name: str, seen: _Seen) -> Iterator[Violation]:
        """Compare newly committed entries with those that others have committed."""
        raft = seen.raft
        log = raft.log
        for index in range(max(seen.commit_index, log.snapshot_index) + 1, raft.commit_index + 1):
            if index > log.last_index:
                yield "state-machine-safety", f"{name} commits entry {index}, which it lacks"
                return
            if index not in self._committed:
                self._committed[index] = _Committed(log[index], name)
                self._last_committed[raft.current_term] = index
            first = self._committed[index]
            if first.entry != log[index]:
                text = (
                    f"at index {index}, {first.member} has committed an entry of term "
                    f"{first.entry.term}, and {name} one of term {log[index].term}"
                )
                yield "state-machine-safety", text

    def _leader_completeness(self, name: str, leader: Raft) -> Iterator[Violation]:
        """Look for the last commit of each earlier term. Log Matching covers those before it."""
        term = leader.current_term
        for commit_term, index in self._last_committed.items():
            is_missing = leader.log.term_at(index) != self._committed[index].entry.term
            if commit_term < term and index >= leader.log.snapshot_index and is_missing:
                lack = f"entry {index}, which was committed in term {commit_term}"
                yield "leader-completeness", f"{name} leads term {term} without {lack}"


class _LeaderContact:
    """When a process has heard a leader, or has led."""

    def __init__(self) -> None:
        self._last_us = 0
        self._steady_since_us = 0  # since when it has done so without a gap or a new term
        self._reported_ms: int | None = None  # its own record, which changes with each contact

    def update(self, node: SimRaftNode, previous_term: int) -> None:
        """Record a step of the process."""
        raft = node.service.raft
        now_us = node.world.now_us
        reported_ms = node.service.machine.pre_voting.leader_heard_ms
        if raft.current_term != previous_term:
            self._steady_since_us = now_us
        if raft.role is Role.LEADER or reported_ms != self._reported_ms:
            if now_us - self._last_us > _gap_us(raft):
                self._steady_since_us = now_us
            self._last_us = now_us
            self._reported_ms = reported_ms

    def is_calm(self, now_us: int, candidate: Raft) -> bool:
        """Return whether the contact has been so steady that the process must refuse a pre-vote."""
        calm_us = _CALM_TIMEOUTS * candidate.election_timeout_ms * US_PER_MS
        is_current = now_us - self._last_us < _gap_us(candidate)
        return is_current and now_us - self._steady_since_us > calm_us


def _gap_us(raft: Raft) -> int:
    """Return the silence that counts as a gap: half a timeout, since a clock may run fast."""
    return raft.election_timeout_ms * US_PER_MS // 2


class _QuorumSilence:
    """For how long a leader has run without an answer of a majority, by its own clock."""

    def __init__(self) -> None:
        self.duration_ms = 0
        self._answered_ms = 0  # when a majority had last answered
        self._step_ms = 0  # its last step as a leader

    def update(self, node: SimRaftNode) -> None:
        """Record a step of the leader."""
        machine = node.service.machine
        followers_needed = node.service.raft.majority - 1
        answered_ms = sorted(machine.quorum.answered_ms.values())[-followers_needed]
        if answered_ms != self._answered_ms:
            self._answered_ms = answered_ms
            self.duration_ms = 0
        # A leader that runs takes a step at least for each heartbeat. A longer gap is a stall.
        now_ms = node.service.engine.monotonic_ms
        self.duration_ms += min(now_ms - self._step_ms, machine.heartbeat_interval_ms)
        self._step_ms = now_ms


class _Process:
    """What the checks of the extensions know of one process after its previous step."""

    def __init__(self, raft: Raft) -> None:
        self.raft = raft
        self.term = raft.current_term
        self.last_index = 0
        self.contact = _LeaderContact()
        self.silence = _QuorumSilence()


class Properties:
    """The checker of all these properties in a simulated group. It reports to ``violate``."""

    def __init__(self, nodes: Sequence[SimRaftNode], violate: Callable[[Check, str], None]) -> None:
        self._nodes = nodes
        self._violate = violate
        self._figure_3 = Figure3()
        self.damage = DamageChecks(nodes)
        self._seen: dict[str, _Process] = {}

    def observe(self, node: SimRaftNode) -> None:
        """Check a member after a step."""
        raft = node.service.raft
        if node.service.storage.error:
            return  # It is silent, and a crash may still take back its last step.
        seen = self._seen.get(node.name)
        if seen is None or seen.raft is not raft:
            seen = self._seen[node.name] = _Process(raft)
        seen.contact.update(node, seen.term)
        violations = list(self.damage.check(node))
        if not self.damage.forgetful:
            violations = [*self._figure_3.check(raft), *violations]
        violations += self._needless_election(node, seen)
        if raft.role is Role.LEADER and raft.peers:
            seen.silence.update(node)
            violations += self._lonely_leader(node, seen)
            violations += self._unbounded_queue(node, seen)
        for check, text in violations:
            self._violate(check, text)
        seen.term = raft.current_term
        seen.last_index = raft.log.last_index

    def _needless_election(self, node: SimRaftNode, seen: _Process) -> Iterator[Violation]:
        raft = seen.raft
        if raft.role is Role.CANDIDATE and raft.current_term > seen.term:
            calm = self._calm_members(node.world.now_us, raft)
            is_asked = node.service.machine.transfer.invited_term == raft.current_term
            if len(calm) >= raft.majority and not is_asked and node.name not in calm:
                text = f"although {', '.join(calm)} have a leader and hear it"
                yield "needless-election", f"{node.name} starts term {raft.current_term}, {text}"

    def _lonely_leader(self, node: SimRaftNode, seen: _Process) -> Iterator[Violation]:
        if seen.silence.duration_ms > _LONELY_TIMEOUTS * seen.raft.election_timeout_ms:
            text = "after two election timeouts without a majority"
            yield "lonely-leader", f"{node.name} keeps its clients waiting, {text}"

    def _unbounded_queue(self, node: SimRaftNode, seen: _Process) -> Iterator[Violation]:
        service = node.service
        raft = seen.raft
        # One batch may exceed the limit by any amount, so only what precedes it counts.
        log = raft.log
        limit_bytes = service.engine.config.raft_log_max_size
        if raft.commit_index < seen.last_index < log.last_index and service.is_serving:
            older_bytes = log.bytes_after(raft.commit_index) - log.bytes_after(seen.last_index)
            if older_bytes > limit_bytes and not service.is_paused:
                yield "unbounded-queue", f"{node.name} adds to {older_bytes} uncommitted bytes"

    def _calm_members(self, now_us: int, candidate: Raft) -> list[str]:
        """Return the running members that cannot have granted a pre-vote to ``candidate``."""
        running = (each.name for each in self._nodes if each.state is ProcessState.UP)
        return [
            name
            for name in running
            if name in self._seen and self._seen[name].contact.is_calm(now_us, candidate)
        ]
