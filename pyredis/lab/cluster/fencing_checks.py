"""The checks ``minority`` and ``replaced``: a primary stops taking writes that would be lost.

**The limits**, with T = ``cluster-node-timeout``:

    replaced   1.5 T   The primary pings each voter within T/2. Either a reply corrects its claim,
                       or the PINGs time out after T and it finds itself in the minority.
    minority   2.5 T   The same 1.5 T to suspect the voters that it has lost, and a margin of T.

Both are checked whenever a client's write is acknowledged. A replaced primary may have no client,
so its readiness for writes is also checked after each of its batches.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from pyredis.base.quorum import majority
from pyredis.cluster.model.nodes import Health
from pyredis.lab.checks.losses import seconds
from pyredis.lab.cluster.checked_cluster import (
    SLACK_US,
    CheckedCluster,
    detection_us,
    node_timeout_us,
    uses,
)
from pyredis.lab.cluster.process import SimClusterNode
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.world.world import US_PER_MS

if TYPE_CHECKING:
    from pyredis.cluster.model.nodes import KnownNode


class MinorityCheck:
    """The record of the nodes that reach no majority, and the check of their writes."""

    def __init__(self, run: CheckedCluster) -> None:
        self._run = run
        self._cut_off_us: dict[str, int] = {}  # by name: since when a node reaches no majority

    def is_cut_off(self, node: SimClusterNode) -> bool:
        """Return whether a node reached no majority at the last ``update``."""
        return node.name in self._cut_off_us

    def update(self) -> None:
        """Find the nodes that now reach no majority of the voters that they know."""
        if not self._cut_off_us and self._run.faults.is_fault_free:
            return
        for node in self._run.nodes.values():
            if node.state is ProcessState.DOWN or self._reaches_majority(node):
                self._cut_off_us.pop(node.name, None)
            else:
                self._cut_off_us.setdefault(node.name, self._run.now_us)

    def on_elected(self, node: SimClusterNode) -> None:
        """Record that a majority has just answered a node."""
        self._cut_off_us.pop(node.name, None)

    def check_write(self, node: SimClusterNode, client: str, time_us: int) -> None:
        """Check a write that a node has acknowledged at ``time_us``."""
        if not self.is_cut_off(node):
            return
        spent_us = time_us - _could_know_us(node, self._cut_off_us[node.name])
        if spent_us <= 0:
            return
        self._run.count("minority")
        if spent_us > detection_us(node) + node_timeout_us(node) + SLACK_US:
            when = f"{seconds(spent_us)} after it was cut off from the majority"
            self._run.fail("minority", f"{node.name} acknowledges a write to {client} {when}")

    def _reaches_majority(self, node: SimClusterNode) -> bool:
        voters = node.cluster.voters()
        reached = sum(self._reaches(node, voter) for voter in voters)
        return not voters or reached >= majority(len(voters))

    def _reaches(self, node: SimClusterNode, voter: KnownNode) -> bool:
        other = self._run.node_of(voter)
        if other is node:
            return True
        if not voter.host and voter.health is Health.OK and not uses("addresses", node):
            # Another ID has answered at its address. Redis never flags such a node (NOADDR),
            # and so keeps counting it toward the majority.
            return True
        if other is None or other.state is not ProcessState.UP:
            return False
        return not self._run.is_blocked(node, other) and not self._run.is_blocked(other, node)


@dataclass(slots=True)
class _Replacement:
    """The claim of an election's winner to the slots of its old primary."""

    winner: SimClusterNode
    epoch: int
    slots: int
    discoverable_us: int  # since when the old primary can learn of it, from the winner or a voter
    resets: int  # of the winner, before its election


class ReplacedCheck:
    """The record of the primaries that have a successor, and the check that they step down."""

    def __init__(self, run: CheckedCluster, minority: MinorityCheck) -> None:
        self._run = run
        self._minority = minority
        self._replacements: dict[str, _Replacement] = {}  # by the name of the old primary

    def on_replaced(self, old: SimClusterNode, winner: SimClusterNode, epoch: int) -> None:
        """Record that ``winner`` has been elected in the place of ``old``."""
        slots = winner.cluster.myself.slots
        now_us = self._run.now_us
        self._replacements[old.name] = _Replacement(winner, epoch, slots, now_us, winner.resets)
        old.is_watched = True  # ``check_state`` ends this when there is nothing left to check.

    def on_new_claim(self, node: SimClusterNode) -> None:
        """Record that a node may accept writes again, even if it was once replaced."""
        self._replacements.pop(node.name, None)

    def on_takeover(self, node: SimClusterNode) -> None:
        """Record a TAKEOVER. The new voter may give its side of a partition a second majority."""
        self.on_new_claim(node)
        for name in list(self._replacements):
            old = self._run.nodes[name]
            if self._minority.is_cut_off(old) and not self._run.is_blocked(node, old):
                del self._replacements[name]

    def check_write(self, node: SimClusterNode, client: str, time_us: int) -> None:
        """Check a write that a node has acknowledged at ``time_us``."""
        if node.name in self._replacements and self._spent_us(node, time_us) > 0:
            self._run.count("replaced")
            self._check_limit(node, time_us, f"acknowledges a write to {client}")

    def check_state(self, node: SimClusterNode) -> None:
        """Check whether a node would have accepted a write in its last batch."""
        replacement = self._replacements.get(node.name)
        myself = node.cluster.myself
        if replacement is None or not myself.is_voter:
            node.is_watched = False
            return
        node.is_watched = True
        if myself.config_epoch >= replacement.epoch or not myself.slots & replacement.slots:
            self.on_new_claim(node)  # An operator has given it a new epoch, or other slots.
        elif not self._is_discoverable(replacement, node):
            replacement.discoverable_us = self._run.now_us
        else:
            self._run.count("replaced")
            if node.cluster.is_ok and not node.engine.pause.pauses_writes:
                batch_us = self._run.now_us - _output_delay_us(node)
                self._check_limit(node, batch_us, "accepts writes")

    def _check_limit(self, old: SimClusterNode, time_us: int, action: str) -> None:
        spent_us = self._spent_us(old, time_us)
        if spent_us > detection_us(old) + SLACK_US:
            when = f"{seconds(spent_us)} after another node was elected in its place"
            self._run.fail("replaced", f"{old.name} {action} {when}")

    def _spent_us(self, old: SimClusterNode, time_us: int) -> int:
        """Return how much time a primary has had, by ``time_us``, to learn of its successor."""
        return time_us - _could_know_us(old, self._replacements[old.name].discoverable_us)

    def _is_discoverable(self, replacement: _Replacement, old: SimClusterNode) -> bool:
        """Return whether the winner reaches the old primary, or any voter knows the result."""
        winner = replacement.winner
        if winner.cluster.myself.id.encode() in old.forgotten:
            return False  # As in Redis, it ignores all news of that node.
        if winner.resets != replacement.resets:
            return False  # It has given the slots up. As in Redis, the old primary has them again.
        if not self._run.is_blocked(winner, old):
            return True
        voters = (self._run.node_of(each) for each in old.cluster.voters())
        views = (each.cluster.nodes.get(winner.cluster.myself.id) for each in voters if each)
        return any(view is not None and view.config_epoch >= replacement.epoch for view in views)


def _could_know_us(node: SimClusterNode, since_us: int) -> int:
    """Return since when a node could notice a change: not while it was paused or down."""
    return max(since_us, node.fault_free_us)


def _output_delay_us(node: SimClusterNode) -> int:
    """Return by how much a pause of a node may have delayed the sending of its last output."""
    return node.clock.monotonic_us() - node.engine.monotonic_ms * US_PER_MS
