"""The checks of a Raft group in a scenario, besides those of ``properties.py``.

equal-data   Members that have applied the same committed entries have the same data.
wait         WAIT never counts more followers than have the client's last write in their logs.
lost-write   A leader has every acknowledged write. Only an operator can justify a loss: by deleting
             the data, by erasing every disk that had the write, or by restoring an earlier copy,
             which justifies only the loss of the entries that ``damage.py`` has traced to it.
liveness     At the end there is a leader, if nothing has hindered a majority for some time.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Final, NamedTuple, cast

from pyredis.data.keyspace.fingerprint import fingerprint
from pyredis.lab.checks.common import CommonCheckers
from pyredis.lab.checks.failover_model import OperatorCommand
from pyredis.lab.checks.loss_checker import VIOLATION, Findings, grouped
from pyredis.lab.checks.losses import Cause, LossVerdict, ledgers
from pyredis.lab.checks.write_sets import WriteId, from_ledger, numbers
from pyredis.lab.clients.client import SimClient
from pyredis.lab.clients.connection import ReplyPosition
from pyredis.lab.nodes.node import ProcessState, SimNode
from pyredis.lab.raft.process import SimRaftNode
from pyredis.lab.raft.properties import Properties
from pyredis.lab.scenario.vocabulary import RAFT_CHECKS
from pyredis.lab.world.network import SLOW_US
from pyredis.lab.world.world import US_PER_MS

if TYPE_CHECKING:
    from pyredis.lab.checks.checked_run import CheckedRun
    from pyredis.lab.checks.outcome import Violation
    from pyredis.lab.raft.log_tree import Vertex
    from pyredis.lab.world.network import Endpoint

_SHARED_CHECKS: Final = ("equal-data", "wait", "lost-write", "down", "client")
_CALM_TIMEOUTS: Final = 10  # Split votes and slow clocks can take several.
_DELAYS_PER_TIMEOUT: Final = 10  # Raft needs messages to be an order of magnitude faster.
_ERASED: Final = LossVerdict(Cause.NOT_PERSISTED, "every disk that had it was erased")
_FORGOTTEN: Final = LossVerdict(Cause.NOT_PERSISTED, "a disk went back to an earlier copy")


class _Leader(NamedTuple):
    term: int
    name: str


class _Digest(NamedTuple):
    value: str
    member: str


class _OrderedDeletions:
    """The operator's commands that the current batch executes, as reasons for a loss."""

    def __init__(self) -> None:
        self._batch: list[OperatorCommand] = []
        self._transactions: dict[str, list[OperatorCommand]] = {}  # the open one, by member

    def on_command(self, command: OperatorCommand) -> None:
        """Record a command that a member has received."""
        self._batch.append(command)
        if command.begins_with("MULTI"):
            self._transactions[command.node] = []
        elif command.begins_with("EXEC"):
            self._batch += self._transactions.pop(command.node, [])
        elif command.node in self._transactions:
            self._transactions[command.node].append(command)

    def end_batch(self) -> None:
        """Forget the commands of a batch that has been checked."""
        self._batch.clear()

    def justification(self, ledger: bytes) -> LossVerdict | None:
        """Return why this batch may drop writes from a ledger; None if it may not."""
        for command in self._batch:
            if command.empties_database or command.may_delete(ledger):
                return LossVerdict(Cause.ORDERED, f"{command.node} received {command.words[0]}")
        return None


class RaftCheckers(CommonCheckers):
    """The observer of all members after each of their batches."""

    def __init__(self, run: CheckedRun, report: Callable[[Violation], None]) -> None:
        super().__init__(run, report)
        self.members = cast("list[SimRaftNode]", list(run.nodes.values()))
        self.checks_made = dict.fromkeys((*_SHARED_CHECKS, *RAFT_CHECKS), 0)
        self._disks: dict[str, object] = {}  # the disk of each member's last process
        self._deletions = _OrderedDeletions()
        self._entries: dict[WriteId, Vertex] = {}  # the log entry that contains each write
        self._erased: set[Vertex] = set()  # the entries that were on a disk when it was erased
        self._justifications: dict[WriteId, LossVerdict] = {}
        self._begin_group()
        for node in self.members:
            node.on_batch = self._observe
            node.on_request = self.on_command

    def _begin_group(self) -> None:
        self._properties = Properties(self.members, self.fail)
        self._damage = self._properties.damage
        self._digests: dict[Vertex, _Digest] = {}  # the first that was seen after each entry
        self._leader = _Leader(0, "")  # the latest one that has served clients
        self._held: dict[str, int] = {}  # by client: the set of writes in that leader's data

    def on_command(self, node: SimNode, argv: list[bytes]) -> None:
        """Record an operator's command that a member is about to execute."""
        self._deletions.on_command(OperatorCommand.of(node.name, self._now_us(), argv))

    def _observe(self, node: SimRaftNode) -> None:
        if not self._has_files(node):
            self._erased.update(self._entries_without_files())
        if self._disks and not any(self._has_files(each) for each in self.members):
            self._justifications |= dict.fromkeys(self._entries, _ERASED)
            self._begin_group()  # Nothing connects the members with their past.
        self._disks[node.name] = node.disk
        self._properties.observe(node)
        # The properties are invariants of every state, so each observed state counts for all.
        for name in RAFT_CHECKS:
            if name != "liveness":
                self.checks_made[name] += 1
        if node.service.is_serving and self._is_latest_leader(node):
            self._observe_leader(node)
        self._deletions.end_batch()

    def _is_latest_leader(self, node: SimRaftNode) -> bool:
        if self._damage.lost:
            # After a fork, the terms may have gone back too.
            return self._damage.head.is_on(self._damage.logs[node.name].path)
        return node.service.raft.current_term >= self._leader.term

    def _observe_leader(self, node: SimRaftNode) -> None:
        raft = node.service.raft
        before = self._held
        leader = _Leader(raft.current_term, node.name)
        is_new = leader != self._leader
        self._leader = leader
        self._held = {name: from_ledger(ledger) for name, ledger in ledgers(node.engine).items()}
        for name, client in self._clients.items():
            held = self._held.get(name, 0)
            earlier = before.get(name, 0)
            for number in numbers(held & ~earlier):
                self._entries[WriteId(name, number)] = self._damage.logs[node.name].path[-1]
            if is_new:
                self._check_inherited_writes(client)
            elif verdict := self._deletions.justification(client.ledger.key):
                for number in numbers(earlier & ~held):
                    self._justifications[WriteId(name, number)] = verdict

    def _check_inherited_writes(self, client: SimClient) -> None:
        for lost in self.findings_of(client).lost:
            if lost.cause == VIOLATION:
                self.fail("lost-write", str(lost))

    def _has_files(self, node: SimRaftNode) -> bool:
        return self._disks.get(node.name) is node.disk

    def _holders(self, client: str, number: int) -> Iterator[str]:
        """Yield the members that have the entry of a write in their logs or snapshots."""
        entry = self._entries.get(WriteId(client, number))
        if entry is None:
            return  # No leader has executed it.
        for node in filter(self._has_files, self.members):
            if entry.is_on(self._damage.logs[node.name].path):
                yield node.name

    def findings_of(self, client: SimClient) -> Findings:
        """Return the client's acknowledged writes that are lost, or that no leader serves."""
        name = client.name
        missing = client.ledger.acknowledged_set & ~self._held.get(name, 0)
        verdicts = {each: self._why_missing(WriteId(name, each)) for each in numbers(missing)}
        unavailable: Counter[str] = Counter()
        if not self.has_primary(client):
            for number in numbers(client.ledger.acknowledged_set & ~missing):
                holders = [f"{each} (in its log)" for each in self._holders(name, number)]
                if holders:
                    unavailable[", ".join(holders)] += 1
                else:
                    verdicts[number] = self._why_on_no_disk(WriteId(name, number))
        return Findings(list(grouped(client, verdicts)), unavailable, split=0)

    def _why_missing(self, write: WriteId) -> LossVerdict:
        """Return why the latest leader lacks an acknowledged write."""
        if write in self._justifications:
            return self._justifications[write]
        if self._entries.get(write) in self._damage.lost:
            return _FORGOTTEN
        term, leader = self._leader
        return LossVerdict.violation(f"{leader}, the leader of term {term}, lacks it")

    def _why_on_no_disk(self, write: WriteId) -> LossVerdict:
        entry = self._entries.get(write)
        if any(entry in log.forgotten_entries for log in self._damage.logs.values()):
            return _FORGOTTEN
        if entry in self._erased.union(self._entries_without_files()):
            return _ERASED
        return LossVerdict.violation("no member has it, and no disk that had it was changed")

    def _entries_without_files(self) -> Iterator[Vertex]:
        """Yield the last log of each member that has not started since its disk was erased."""
        for node in self.members:
            if not self._has_files(node):
                yield from self._damage.logs[node.name].path

    def has_primary(self, client: SimClient) -> bool:
        """Return whether a running leader serves clients."""
        return any(each.service.is_serving for each in _running(self.members))

    def mark(self, endpoint: Endpoint) -> ReplyPosition:
        """Return the term and the commit index of a member that is replying.

        They take the place of a replication ID and an offset: a term also has a single writer.
        """
        node = endpoint.owner
        assert isinstance(node, SimRaftNode)
        raft = node.service.raft
        return ReplyPosition(node.name, self._now_us(), str(raft.current_term), raft.commit_index)

    def on_wait(self, client: SimClient, node: str, number: int, count: int) -> None:
        """Check a WAIT reply. A leader cannot know that a follower has just lost files."""
        if count > 0:
            self.checks_made["wait"] += 1
        entry = self._entries.get(WriteId(client.name, number))
        have_stored = {
            name
            for name, log in self._damage.logs.items()
            if entry and (entry.is_on(log.path) or entry in log.forgotten_entries)
        }
        if count > len(have_stored - {node}):
            self.fail(
                "wait", f"{node} counts {count} followers with write {number} of {client.name}"
            )

    def compare(self) -> int:
        """Compare each member's data with any seen after the same entry. Return the key count."""
        keys = 0
        for node in _running(self.members):
            entry = self._damage.last_applied(node)
            if entry is None:
                continue
            dbs = node.engine.ks.dbs
            own = fingerprint(dbs)
            first, name = self._digests.setdefault(entry, _Digest(own, node.name))
            if name != node.name:
                self.checks_made["equal-data"] += 1
            if first != own:
                self.fail("equal-data", f"{name} and {node.name} differ after entry {entry.index}")
            keys += sum(len(db.data) for db in dbs)
        return keys

    def sample(self) -> None:
        """Do the same as ``compare``, which remembers all that it has seen."""
        self.compare()


class Liveness:
    """Whether the group has recovered from its faults. It implements ``Checks``."""

    def __init__(self, run: CheckedRun, checkers: RaftCheckers) -> None:
        self._run = run
        self._checkers = checkers

    def unsettled(self) -> str:
        """Describe what has not recovered yet; return "" if everything has."""
        running = _running(self._checkers.members)
        leaders = [each for each in running if each.service.is_serving]
        if len(leaders) != 1:
            return f"{len(leaders) or 'no'} members serve clients"
        commit_index = leaders[0].service.raft.commit_index
        behind = (each for each in running if each.service.dataset.applied_index < commit_index)
        return next((f"{each.name} has not caught up" for each in behind), "")

    def finish(self, *, complete: bool) -> None:
        """Require a leader if a majority has been able to elect one."""
        run = self._run
        members = self._checkers.members
        now_us = run.world.now_us
        network = run.network
        timeouts_us = [each.engine.config.raft_election_timeout * US_PER_MS for each in members]
        step_us = max((each.time_us for each in run.scenario.steps), default=0)
        is_calm = complete and now_us - step_us > _CALM_TIMEOUTS * max(timeouts_us)
        is_fast = (
            not network.settings.loss_ppm
            and network.settings.delay_max_us < min(timeouts_us) / _DELAYS_PER_TIMEOUT
        )
        is_connected = not any(each.is_faulty for each in network.routes.values())
        able = [each for each in _running(members) if _can_take_part(each)]
        if is_calm and is_fast and is_connected and 2 * len(able) > len(members):
            self._checkers.checks_made["liveness"] += 1
            if not any(each.service.machine.leading_term for each in _running(members)):
                self._checkers.fail("liveness", "a majority is connected, but has no leader")


def _can_take_part(member: SimRaftNode) -> bool:
    """Return whether a running member may vote, has a working disk, and is refused by no peer."""
    storage = member.service.storage
    has_good_disk = not storage.error and member.sync_us <= SLOW_US
    is_refused = any(link.is_refused for link in member.service.links.values())
    return storage.metadata.is_recovered and has_good_disk and not is_refused


def _running(members: list[SimRaftNode]) -> list[SimRaftNode]:
    return [each for each in members if each.state is ProcessState.UP]
