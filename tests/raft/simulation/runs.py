"""One run: random faults, their repair, and the checks of what follows.

The seed selects one of three themes; see ``Theme``. Besides those of ``group.py``, the checks are:

    liveness            Writes resume soon after the last repair, and after the loss of the leader.
    catch-up            Every member catches up while the writes go on.
    repeated-snapshot   One snapshot from a leader suffices for that.
    deposed             From then on the leader stays, however large the values are.
    snapshot-rate       The bytes of snapshots are in proportion to those of the writes.
    convergence         In the end all members have applied the same entries, and may vote.
    same-data           They have the leader's data then.
    linearizable        The clients' history is that of one server.

Damage can make a group lose committed entries, and ``lab/raft/damage.py`` checks that it explains
each of them. The history is then judged without the replies from the lost branch. Members that stop
are erased, as an operator would do. A group may stay down only if no majority has files of one
branch. While nobody leads, each member must have the data of its own committed entries.
"""

import contextlib
from bisect import bisect_left
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from enum import Enum
from random import Random

from compat.histories import Workload
from pyredis.data.keyspace.digest import data_digest
from pyredis.lab.history.operations import Operation
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.raft.log_tree import Vertex
from pyredis.lab.raft.process import SimRaftNode
from pyredis.lab.raft.safeguards import SAFEGUARDS
from pyredis.lab.run.safeguards import without
from pyredis.lab.simulator import reduced_gc
from pyredis.lab.world.world import US_PER_S
from pyredis.raft.actions import LeaderAccepted, SnapshotInstalled
from tests.raft.simulation.clients import BulkWriter, Client, Subscriber
from tests.raft.simulation.conditions import Conditions
from tests.raft.simulation.faults import Damage, Faults
from tests.raft.simulation.group import TIMEOUT_US, Group, has_its_files, member_names

_SERVICE_US = 5 * TIMEOUT_US  # in a fast world, from the last repair to the next write
_SYNCS_PER_FAILOVER = 30  # A start, an election and a write need about ten, and votes may split.
_OPERATIONS_MIN = 10
_CALM_US = 6 * TIMEOUT_US
_HANG_US = 5 * US_PER_S  # For so long, a disk that hangs may pass for a slow one.


class Theme(Enum):
    """What a run concentrates on. The value is the remainder of its seed by 3."""

    DAMAGE = 0  # earlier copies of folders, cut logs and flipped bits, among other faults
    FAULTS = 1  # many faults in a fast world
    SLOWNESS = 2  # fewer faults, with links, disks and loads that stay slow, and much data

    @classmethod
    def of(cls, seed: int) -> Theme:
        return cls(seed % len(cls))


@dataclass
class Result:
    """What a run has shown."""

    theme: Theme
    problems: list[str] = field(default_factory=list)
    story: list[str] = field(default_factory=list)
    acknowledged: int = 0  # operations
    service_timeouts: float = 0  # from the last repair to the next acknowledged write
    is_forked: bool = False  # damage has made the group lose committed entries
    has_lost_majority: bool = False  # damage has left no majority with files of one branch


class Run:
    """The run of a seed: with three members, or with five if the seed is a multiple of 4."""

    def __init__(self, seed: int) -> None:
        rng = self._rng = Random(seed)
        theme = self._theme = Theme.of(seed)
        size = 3 if seed % 4 else 5
        if theme is Theme.SLOWNESS:
            conditions = Conditions.slow(rng, member_names(size))
        else:
            conditions = Conditions.fast(rng)
        self._conditions = conditions
        checksums = f"rdbchecksum {rng.choice(['yes', 'no'])}"
        group = self.group = Group(seed, size, [*conditions.directives(), checksums])
        group.network.settings.delay_max_us = rng.choice([1000, 1000, 10_000])
        if conditions.data_bytes:
            group.compared_every = 40  # A comparison reads all of the data.
        if theme is Theme.DAMAGE:
            group.compared_every = 1  # The members may end at different entries.
        conditions.fill(group)
        conditions.impose(group)

        self._workload = Workload(Random(seed), padding_bytes=rng.choice([0, 0, 300, 3000]))
        writers = rng.choice([1, 3]) if theme is Theme.FAULTS else 1
        names = [*(f"c{number}" for number in range(writers)), "reader"]
        self._clients = [
            Client(group.network, name, group.names, self._workload, rng) for name in names
        ]
        for client in self._clients:
            client.login_us += 4 * conditions.sync_us
            if theme is not Theme.FAULTS:
                client.pause_us = TIMEOUT_US // 2
        for name in group.names:
            Subscriber(group.network, "listener", [name], self._workload, rng)
        self._bulk_writer = BulkWriter(group, conditions) if conditions.value_bytes else None
        kind = Damage if theme is Theme.DAMAGE else Faults
        self._faults = kind(group, conditions, names, rng)
        self._result = Result(theme)

    def result(self) -> Result:
        """Go through all phases, until one of them fails."""
        group = self.group
        result = self._result
        self._inflict_faults()
        self._result.service_timeouts = self._await_write(self._recovery_us()) / TIMEOUT_US
        if self._theme is Theme.SLOWNESS:
            self._await_catch_up()
            self._keep_calm()
            self._fail_over()
            # Over a slow link, the history may still be too short to prove anything.
            self._await(lambda: self._count_acknowledged() > _OPERATIONS_MIN, self._recovery_us())
        self._converge()
        result.is_forked = bool(group.damage.lost)
        result.acknowledged = self._count_acknowledged()
        if result.is_forked:
            self._discard_lost_replies()
        result.problems = group.violations[:1] or list(self._workload.problems())
        result.story = [str(self._conditions), *self._faults.story]
        return result

    def _count_acknowledged(self) -> int:
        return sum(each.status == "ok" for each in self._workload.client_history.operations)

    def _discard_lost_replies(self) -> None:
        """Leave in the history what clients have seen of the branch that has survived."""
        survivor = self.group.damage.head.path()
        operations = self._workload.client_history.operations
        for operation in [each for each in operations if each.status == "ok"]:
            have_survived = [each.is_on(survivor) for each in self._commits_during(operation)]
            if not any(have_survived):
                operation.status = "refused"
            elif not all(have_survived):
                operation.status = "info"  # It has run just before the fork, or just after it.

    def _commits_during(self, operation: Operation) -> list[Vertex]:
        """Return the last commits that the member which has replied had during an operation."""
        steps = self.group.steps[operation.node]
        first = bisect_left(steps, operation.call_us, key=lambda step: step.time_us) - 1
        return [each.committed for each in steps[first:] if each.time_us <= operation.end_us]

    def _inflict_faults(self) -> None:
        group = self.group
        rng = self._rng
        if self._theme is Theme.FAULTS:
            pace_us = rng.choice([1, 2, 4]) * TIMEOUT_US
            end_us = 25 * TIMEOUT_US
        else:
            pace_us = 6 * TIMEOUT_US
            end_us = rng.choice([6, 10, 16]) * TIMEOUT_US
            group.run(3 * TIMEOUT_US)
            if self._theme is Theme.DAMAGE and rng.random() < 0.7:
                self._take_snapshots()
            group.run(TIMEOUT_US)
            if rng.random() < 0.7:
                self._faults.leave_behind()
        while True:
            group.run(rng.randrange(pace_us))
            self._faults.inflict()
            if group.world.now_us >= end_us or group.violations:
                break
        group.run(rng.randrange(pace_us))
        self._faults.repair()

    def _take_snapshots(self) -> None:
        """Give each member a snapshot, even if its log never grows long enough for one."""
        for node in self.group.nodes:
            node.ask([b"BGREWRITEAOF"], lambda reply: None)

    def _recovery_us(self) -> int:
        """Return the time that slowness may add: twice that for all data and all writes so far."""
        conditions = self._conditions
        if self._theme is Theme.FAULTS:
            return 0
        if self._theme is Theme.DAMAGE:
            return 3 * _SERVICE_US  # Each member that stops or loses its vote can cost an election.
        written_bytes = conditions.write_bytes_per_s * self.group.world.now_us // US_PER_S
        size_bytes = conditions.data_bytes + conditions.value_bytes + written_bytes
        copy_us = conditions.transfer_us(size_bytes) + conditions.loading_us
        return 2 * copy_us + _SYNCS_PER_FAILOVER * conditions.sync_us

    def _await(self, is_reached: Callable[[], bool], limit_us: int) -> bool:
        """Run until a condition holds or is pointless. Return False if the time runs out first."""
        group = self.group
        end_us = group.world.now_us + limit_us
        while not (group.violations or is_reached()):
            if group.world.now_us >= end_us:
                self._result.has_lost_majority = self._has_damage_left_no_majority()
                return self._result.has_lost_majority
            group.run(TIMEOUT_US // 2)
            if not self._faults.are_active:
                self._restart_members()
        return True

    def _has_damage_left_no_majority(self) -> bool:
        """Return whether each member's log contradicts the commits of too many voters."""
        group = self.group
        voters = [group.damage.logs[each.name] for each in group.nodes if has_its_files(each)]
        for candidate in voters:
            votes = sum(each.committed.is_on(candidate.path) for each in voters)
            if 2 * votes > len(group.nodes):
                return False
        return self._theme is Theme.DAMAGE

    def _restart_members(self) -> None:
        """Start those whose shutdown has just ended, and with an empty folder those that stop."""
        for node in self.group.nodes:
            if node.state is ProcessState.DOWN and node.exited_unexpectedly:
                node.erase()
            node.boot()

    def _await_write(self, recovery_us: int) -> int:
        """Return how long it takes until a write is acknowledged. Slowness may add so much."""
        start_us = self.group.world.now_us
        operations = self._workload.client_history.operations
        earlier = len(operations)
        for client in self._clients:
            client.patience_us = TIMEOUT_US + recovery_us
            client.leave()  # It may be waiting for a host that has lost its power.

        def written_us() -> list[int]:
            writes = (each for each in operations[earlier:] if each.f != "read")
            return [each.end_us for each in writes if each.status == "ok"]

        limit_us = _SERVICE_US + recovery_us
        if not self._await(lambda: bool(written_us()), limit_us):
            self.group.violate("liveness", f"no write within {limit_us / 1e6:.1f} s")
        return min(written_us(), default=start_us) - start_us

    def _await_catch_up(self) -> None:
        """Wait until each member has once been less than a value and a few syncs behind."""
        group = self.group
        conditions = self._conditions
        start_us = group.world.now_us
        lag_us = (
            TIMEOUT_US + conditions.transfer_us(conditions.value_bytes) + 4 * conditions.sync_us
        )
        behind = list(group.nodes)

        def check(index: int) -> None:
            behind[:] = [each for each in behind if not _has_applied(each, index)]

        def is_nobody_behind() -> bool:
            commit_index = max(each.service.raft.commit_index for each in group.nodes)
            group.world.after(lag_us, check, commit_index)
            return not behind

        if not self._await(is_nobody_behind, _SERVICE_US + self._recovery_us()):
            group.violate("catch-up", f"{behind[0].name} stays behind, though it is fast enough")
        for node in group.nodes:
            since = [decision for time_us, decision in node.decisions if time_us > start_us]
            snapshots = sum(isinstance(each, SnapshotInstalled) for each in since)
            new_leaders = sum(isinstance(each, LeaderAccepted) for each in since)
            if snapshots > 1 + new_leaders:
                group.violate("repeated-snapshot", f"{node.name} has needed {snapshots} snapshots")

    def _keep_calm(self) -> None:
        group = self.group
        before = [each.service.machine.leading_term for each in group.leaders()]
        start_us = group.world.now_us
        group.run(_CALM_US)
        conditions = self._conditions
        written_bytes = conditions.value_bytes + conditions.write_bytes_per_s * _CALM_US // US_PER_S
        for node in group.nodes:
            lines = (text for time_us, _, text in node.lines if time_us > start_us)
            snapshots = sum("a snapshot replaces" in text for text in lines)
            # One may have been under way, and the next nearly due.
            if (snapshots - 2) * conditions.data_bytes > 2 * written_bytes:
                group.violate("snapshot-rate", f"{node.name} has written {snapshots} snapshots")
        if before and before != [each.service.machine.leading_term for each in group.leaders()]:
            group.violate("deposed", f"the leader of term {before[0]} was replaced without a fault")

    def _fail_over(self) -> None:
        conditions = self._conditions
        self._faults.remove_leader()
        syncs_us = _SYNCS_PER_FAILOVER * conditions.sync_us
        backlog_us = 2 * conditions.transfer_us(conditions.value_bytes) + conditions.loading_us
        is_hanging = any(each.sync_us > _HANG_US for each in self.group.nodes)
        if is_hanging:
            self.group.run(_HANG_US)
        self._await_write(_SERVICE_US + syncs_us + backlog_us)
        self._faults.repair()

    def _converge(self) -> None:
        """End the writes, read all objects once more, and compare the members' data."""
        group = self.group
        if self._bulk_writer is not None:
            self._bulk_writer.is_active = False
        for client in self._clients:
            client.final_keys = []
            client.leave()
        reader = self._clients[0]
        reader.final_keys = self._workload.keys()

        def has_converged() -> bool:
            last_index = max(each.service.raft.log.last_index for each in group.nodes)
            is_level = all(_has_applied(each, last_index) for each in group.nodes)
            return is_level and not reader.final_keys

        if not self._await(has_converged, 20 * TIMEOUT_US + self._recovery_us()):
            group.violate("convergence", "the members do not catch up")
        if self._result.has_lost_majority and not group.leaders():
            for node in group.nodes:
                group.compare_data(node)
        elif len({data_digest(each.engine.ks.dbs) for each in group.nodes}) > 1:
            group.violate("same-data", "the members serve different data in the end")


def _has_applied(node: SimRaftNode, index: int) -> bool:
    """Return whether a member runs, may vote, and has the data up to an entry."""
    is_ready = node.state is ProcessState.UP and has_its_files(node) and not node.engine.loading
    return is_ready and node.service.dataset.applied_index >= index


def simulate(seed: int, removed: Sequence[str] = ()) -> Result:
    """Run a seed, without the safeguards that have these names."""
    with removing(removed), reduced_gc():
        return Run(seed).result()


def removing(names: Sequence[str]) -> contextlib.AbstractContextManager[None]:
    return without([each for each in SAFEGUARDS if each.name in names])
