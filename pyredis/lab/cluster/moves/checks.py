"""The checks of atomic moves. Unlike ``lost-write``, they look at all keys of the slots.

    handoff   When the target claims the slots, it has exactly the keys, values and expiry times
              that the source had when it began the handoff. So no key is lost on the way, none
              expires early, and none is left over from an earlier time.
    trimmed   Once the cluster has recovered, a primary has no key in a slot of an atomic move,
              unless it owns the slot or is importing it. Nor does it hide a slot that it owns.

An interrupted move by keys may leave keys behind, so ``trimmed`` ignores the slots that an operator
has named in CLUSTER SETSLOT. The extension ``keep-keys`` holds the keys of a lost slot until the
new owner's own claim arrives. Only a fault can delay it, and every heartbeat has it. So the wait
must end within the bound of ``one-owner`` (``liveness.py``) after the last fault, unless no node
claims the slot.

It also tolerates one weakness of Redis. A replica of the source learns of a task from its primary's
stream. If it is promoted while it knows of no running attempt, it keeps the keys of slots that have
left, unless it has the extension ``open-slots``. They are not served, and an atomic import deletes
them first. But they come back to life if the slot returns key by key.
"""

from collections import defaultdict
from dataclasses import dataclass
from typing import TYPE_CHECKING

from pyredis.cluster.migration.outcomes import (
    HandoffStarted,
    MigrationCompleted,
    MigrationFailed,
    MigrationStarted,
)
from pyredis.cluster.model import events, slots
from pyredis.data.datatypes.registry import type_of
from pyredis.data.keyspace.digest import value_digest
from pyredis.lab.cluster.checked_cluster import SLACK_US, uses
from pyredis.lab.cluster.liveness import bounds_ms
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.world.world import US_PER_MS

if TYPE_CHECKING:
    from pyredis.base.interfaces.machine import Decision
    from pyredis.lab.cluster.checked_cluster import CheckedCluster
    from pyredis.lab.cluster.process import SimClusterNode

_Contents = dict[bytes, object]  # by key: all that a move must preserve


@dataclass
class _Export:
    """An attempt of a source, and the part of its replication stream in which it was running."""

    slots: int
    replid: str
    first_offset: int
    failed_offset: int | None = None

    def is_known_at(self, replid: str, offset: int) -> bool:
        """Return whether a replica at this position must expect that the slots leave."""
        has_failed = self.failed_offset is not None and offset > self.failed_offset
        return replid == self.replid and offset > self.first_offset and not has_failed


class MoveChecks:
    """The record of the atomic moves of one run, and their checks."""

    def __init__(self, run: CheckedCluster) -> None:
        self._run = run
        self._moved = 0  # the slots of all attempts
        self._exports: defaultdict[str, list[_Export]] = defaultdict(list)  # by shard
        self._untold: defaultdict[str, int] = defaultdict(int)  # by shard: the exempt slots
        self._handed_off: dict[tuple[str, str], _Contents] = {}  # by task and source: the latest
        self._stale_since_us: dict[str, int] = {}  # by node: since when it has had stale keys

    def on_decision(self, node: SimClusterNode, decision: Decision) -> None:
        """Handle a decision at the moment when a node makes it."""
        exports = self._exports[node.cluster.myself.shard_id]
        match decision:
            case MigrationStarted():
                self._moved |= slots.parse(decision.slots)
                if decision.operation == "migrate":
                    exports.append(_Export(slots.parse(decision.slots), *node.position))
            case MigrationFailed(operation="migrate"):
                replid, offset = node.position
                own = [each for each in exports if each.replid == replid]
                if own and own[-1].failed_offset is None:
                    own[-1].failed_offset = offset
            case events.RoleChanged(primary_id=None) if not uses("open-slots", node):
                self._on_promotion(node, exports)
            case HandoffStarted():
                contents = _contents(node, slots.parse(decision.slots))
                self._handed_off[decision.task_id, decision.source_id] = contents
            case MigrationCompleted(operation="import"):
                self._check_handoff(node, decision)

    def _on_promotion(self, node: SimClusterNode, exports: list[_Export]) -> None:
        stream = node.parts.replication.history  # It has just begun a stream of its own.
        for export in exports:
            if not export.is_known_at(stream.replid2, stream.second_offset - 1):
                gone = slots.without(export.slots, node.cluster.myself.slots)
                self._untold[node.cluster.myself.shard_id] |= gone

    def _check_handoff(self, target: SimClusterNode, claim: MigrationCompleted) -> None:
        self._run.count("handoff")
        subject = f"{target.name} claimed slots {claim.slots}"
        sent = self._handed_off.get((claim.task_id, claim.source_id))
        if sent is None:
            self._run.fail("handoff", f"{subject}, but their source had begun no handoff")
            return
        received = _contents(target, slots.parse(claim.slots))
        for keys, problem in (
            (sent.keys() - received.keys(), "without the key"),
            (received.keys() - sent.keys(), "with the stale key"),
            ({key for key in sent if received.get(key) != sent[key]}, "with a difference in"),
        ):
            if keys:
                self._run.fail("handoff", f"{subject} {problem} {_show(min(keys))}")
                return

    def check_trimmed(self) -> None:
        """Check what the primaries of a cluster that has recovered keep of the moved slots."""
        moved, claimed = self._moved, 0
        for node in self._run.nodes.values() if moved else ():
            moved = slots.without(moved, node.set_slots)
            claimed |= node.cluster.myself.slots
        if not moved:
            return
        self._run.count("trimmed")
        for node in self._run.nodes.values():
            myself = node.cluster.myself
            if node.state is not ProcessState.UP or myself.is_replica or node.engine.pause.active:
                continue  # A replica has the keys of its primary, and trimming waits for a pause.
            task = node.migrations.task
            used = myself.slots | (task.slots if task is not None and task.is_running else 0)
            examined = moved & claimed if uses("keep-keys", node) else moved
            stale = _contents(node, slots.without(examined, used | self._untold[myself.shard_id]))
            if not stale:
                self._stale_since_us.pop(node.name, None)
            if stale and not self._may_wait(node):
                key = _show(min(stale))
                self._run.fail("trimmed", f"{node.name} keeps {key}, but does not own its slot")
            elif hidden := node.engine.ks.hidden_slots & myself.slots:
                self._run.fail("trimmed", f"{node.name} hides its slots {slots.describe(hidden)}")

    def _may_wait(self, node: SimClusterNode) -> bool:
        """Return whether ``keep-keys`` may still be waiting for the claim of the keys' owner."""
        run, nodes = self._run, self._run.nodes.values()
        if not uses("keep-keys", node):
            return False
        stale_us = self._stale_since_us.setdefault(node.name, run.now_us)
        fault_us = max(run.faults.reliable_since_us(each, nodes) for each in nodes)
        bound_us = bounds_ms(node.engine.config)["one-owner"] * US_PER_MS if fault_us else 0
        return run.now_us <= max(stale_us, fault_us + bound_us) + SLACK_US


def _contents(node: SimClusterNode, wanted: int) -> _Contents:
    """Return what a node has in the slots ``wanted``, hidden or not. O(all keys)."""
    db = node.engine.ks.dbs[0]
    contents: _Contents = {}
    for key, value in db.data.items():
        if slots.contains(wanted, slots.slot_of(key)):
            digest = value_digest(bytes(20), db, key, value)
            contents[key] = digest, db.expires.get(key), type_of(value).undigested_state(value)
    return contents


def _show(key: bytes) -> str:
    return key.decode("utf-8", "replace")
