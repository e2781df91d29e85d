"""When a slot may be separated from its keys, so that a cluster loses writes without a defect.

A slot is *open* on a node that is migrating or importing it. A primary is *involved* in a client's
slot if it owns the slot, has it open, or has the client's ledger. The slot is *moving* while it is
open on a primary, or while several shards are involved. It has *settled* when exactly one shard is
involved, and the slot is not open there.

The move of a slot is not atomic with a failover or a restart. From such an event during a move
until the slot has settled, the slot may be separated from its keys (``Cause.INTERRUPTED_MOVE``).
The same holds after an operator has assigned the slot to a node without its keys. Without
``keep-keys``, a late claim of the source can also make the target delete the keys. And a target
that does not know yet that it has been replaced loses the keys like any other write.

All this concerns moves by keys. An atomic move separates nothing, and ``moves/handoffs.py`` has
what it may lose.
"""

from collections.abc import Mapping
from itertools import permutations
from typing import TYPE_CHECKING, Final

from pyredis.cluster.model import events, slots
from pyredis.lab.checks.losses import Cause, LossVerdict, seconds
from pyredis.lab.cluster.moves.handoffs import SlotHandoffs
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.world.world import US_PER_MS

if TYPE_CHECKING:
    from pyredis.lab.checks.failover_model import HandoffLoss, OperatorCommand
    from pyredis.lab.cluster.process import SimClusterNode
    from pyredis.lab.nodes.server import SimDataNode
    from pyredis.lab.world.world import World

_SETTLED_POLL_US: Final = 200 * US_PER_MS


class ClientSlot:
    """The slot of one simulated client, followed through migrations by the key of its ledger."""

    def __init__(self, key: bytes, nodes: Mapping[str, SimClusterNode], world: World) -> None:
        self._key = key
        self._slot = slots.slot_of(key)
        self._nodes = nodes
        self._world = world
        self._handoffs = SlotHandoffs(self._slot, nodes)
        self.separation: LossVerdict | None = (
            None  # why the slot may now be separated from its keys
        )
        self._was_ever_separated = False
        self._open_at_exit: set[str] = set()  # the nodes whose process ended with the slot open
        self._promoted_us: dict[str, int] = {}  # the time of each node's last promotion

    def is_served_by(self, node: SimClusterNode) -> bool:
        """Return whether a node serves the ledger: as owner without ASK, or as importer."""
        if self._is_owned_by(node):
            return self._slot not in node.cluster.migrating or self._has_ledger(node)
        return self._slot in node.cluster.importing and self._has_ledger(node)

    def has_keys_on_one_node(self) -> bool:
        """Return whether all keys of the client must now be on one primary.

        This never holds again after a separation, which may have left keys behind for good.
        """
        return not self._was_ever_separated and not self._is_moving(self._involved())

    # Removed writes

    def removal_verdict(self, primary: SimClusterNode, *, is_sent: bool) -> LossVerdict | None:
        """Return what justifies that a primary has just deleted or replaced the ledger, or None.

        ``is_sent`` says whether another shard has received all writes that were removed.
        """
        if self._has_ledger(primary):  # It was replaced, not deleted.
            return self.separation
        if self._has_lost_import(primary):
            why = f"a late claim took slot {self._slot} back from {primary.name}"
            return LossVerdict(Cause.INTERRUPTED_MOVE, f"{why}, which had imported it")
        is_migrated = is_sent and self._is_open_on(primary)
        if self._is_owned_by(primary) and not is_migrated:
            return None  # An owner deletes a key only after MIGRATE has sent it.
        if is_migrated and self.separation is None:
            return self._judge_target(primary)
        return self.separation or self._judge_successor(primary)

    def handoff_loss(self, primary: SimClusterNode, shard: str) -> HandoffLoss | None:
        """Return which writes a primary may discard, if it has lost the slot after a handoff."""
        return None if self._is_owned_by(primary) else self._handoffs.loss_of(primary, shard)

    def _judge_successor(self, node: SimClusterNode) -> LossVerdict | None:
        """Return a verdict if a node has just been promoted with keys of another shard's slot.

        With ``open-slots`` it deletes them at once, before ``on_new_primary`` can see them.
        """
        if "open-slots" not in node.engine.config.ha_extensions or self._moves_only_atomically():
            return None
        has_left = any(_shard(each) != _shard(node) for each in self._involved())
        if has_left and self._promoted_us.get(node.name) == self._world.now_us:
            return self._interruption(node, "was promoted")
        return None

    def _judge_target(self, source: SimClusterNode) -> LossVerdict | None:
        """Return a verdict if MIGRATE has just sent the ledger to one of two rival primaries."""
        for target, rival in permutations(self._primaries(), 2):
            if self._has_ledger(target) and _shard(target) == _shard(rival) != _shard(source):
                why = f"{source.name} moved them to {target.name}"
                return LossVerdict(
                    Cause.TWO_PRIMARIES, f"{why}, while {rival.name} was a primary too"
                )
        return None

    def _has_lost_import(self, node: SimClusterNode) -> bool:
        """Return whether a node without ``keep-keys`` has just lost the slot after importing it."""
        if "keep-keys" in node.engine.config.ha_extensions:
            return False
        has_imported = any(
            isinstance(decision, events.SlotImported) and decision.slot == self._slot
            for _, decision in node.decisions
        )
        return has_imported and slots.contains(_slots_lost_at(node, self._world.now_us), self._slot)

    # The beginning and the end of a separation

    def on_end(self, node: SimClusterNode) -> None:
        """Remember whether the slot is open on an exiting node, since a restart may forget it."""
        if self._is_open_on(node):
            self._open_at_exit.add(node.name)

    def on_new_primary(self, new: SimClusterNode, old: SimDataNode | None) -> None:
        """Begin a separation if a promotion, or a restart (``old is new``), interrupts a move."""
        involved = self._involved(just_replaced=old)
        is_interrupted = self._is_moving(involved) and (new in involved or old in involved)
        is_interrupted = is_interrupted and not self._moves_only_atomically()
        if is_interrupted or new.name in self._open_at_exit:
            how = "was restarted" if old is new else "was promoted"
            self._begin_separation(self._interruption(new, how))
        self._open_at_exit.discard(new.name)
        if old is not new:
            self._promoted_us[new.name] = self._world.now_us

    def _moves_only_atomically(self) -> bool:
        if not self._handoffs.was_attempted():
            return False
        return not any(slots.contains(each.set_slots, self._slot) for each in self._nodes.values())

    def _interruption(self, node: SimClusterNode, how: str) -> LossVerdict:
        now = seconds(self._world.now_us)
        why = f"{node.name} {how} at {now}, during the migration of slot {self._slot}"
        return LossVerdict(Cause.INTERRUPTED_MOVE, why)

    def on_command(self, command: OperatorCommand) -> None:
        """Begin a separation if an operator has assigned the slot without moving its keys."""
        if command.begins_with("CLUSTER", "BUMPEPOCH") and self._moves_only_atomically():
            return  # This can only decide between the two sides of a handoff, which both have keys.
        node = self._nodes[command.node]
        is_assigned = _may_assign(command, self._slot) and self._is_owned_by(node)
        if is_assigned and self._is_ledger_stranded(node):
            why = f"{command}, while another node had keys of slot {self._slot}"
            self._begin_separation(LossVerdict(Cause.ORDERED, why))

    def _is_ledger_stranded(self, owner: SimClusterNode) -> bool:
        """Return whether another shard than that of the slot's owner has the ledger.

        The target of a migration does not count, unless it claims the slot, too.
        """
        holders = [
            each
            for each in self._primaries()
            if _shard(each) != _shard(owner) and self._has_ledger(each)
        ]
        if self._slot in owner.cluster.migrating:
            return any(self._is_owned_by(each) for each in holders)
        return bool(holders)

    def _begin_separation(self, verdict: LossVerdict) -> None:
        """Tolerate lost writes until the slot has settled. The first reason is the one reported."""
        if self.separation is None:
            self.separation = verdict
            self._was_ever_separated = True
            self._world.after(_SETTLED_POLL_US, self._end_separation_if_settled)

    def _end_separation_if_settled(self) -> None:
        involved = self._involved()
        if involved and not self._is_moving(involved):
            self.separation = None
        else:
            self._world.after(_SETTLED_POLL_US, self._end_separation_if_settled)

    # Where the slot and the ledger are

    def _primaries(self, just_replaced: SimDataNode | None = None) -> list[SimClusterNode]:
        """Return the primaries, except those that are down and have a successor.

        ``just_replaced`` is kept even then, because its view shows what its failover interrupted.
        """
        started = [each for each in self._nodes.values() if each.incarnation > 0]
        primaries = [each for each in started if each.engine.role == "master"]
        alive = [each for each in primaries if each.state is not ProcessState.DOWN]
        served_shards = {_shard(each) for each in alive}
        return [
            each
            for each in primaries
            if each in alive or each is just_replaced or _shard(each) not in served_shards
        ]

    def _involved(self, just_replaced: SimDataNode | None = None) -> list[SimClusterNode]:
        return [
            each
            for each in self._primaries(just_replaced)
            if self._is_owned_by(each) or self._is_open_on(each) or self._has_ledger(each)
        ]

    def _is_moving(self, involved: list[SimClusterNode]) -> bool:
        shards = {_shard(each) for each in involved}
        return len(shards) > 1 or any(self._is_open_on(each) for each in involved)

    def _is_owned_by(self, node: SimClusterNode) -> bool:
        return slots.contains(node.cluster.myself.slots, self._slot)

    def _is_open_on(self, node: SimClusterNode) -> bool:
        return self._slot in node.cluster.migrating or self._slot in node.cluster.importing

    def _has_ledger(self, node: SimClusterNode) -> bool:
        ks = node.engine.ks
        return self._key in ks.dbs[0].data and not ks.in_hidden_slot(self._key)


def _may_assign(command: OperatorCommand, slot: int) -> bool:
    """Return whether a command can make its server the only one that serves a slot."""
    match command.words:
        case ("CLUSTER", "SETSLOT", named_slot, "NODE" | "STABLE", *_):
            return named_slot == str(slot)
        case ("CLUSTER", "ADDSLOTS" | "ADDSLOTSRANGE" | "BUMPEPOCH", *_):
            return True
    return False


def _slots_lost_at(node: SimClusterNode, time_us: int) -> int:
    """Return the bitmap of the slots that claims of other nodes took from a node at ``time_us``."""
    decisions = [decision for made_us, decision in node.decisions if made_us == time_us]
    lost = 0
    for decision in decisions:
        if isinstance(decision, events.ClaimWon) and decision.owner_id == node.cluster.myself.id:
            lost |= slots.parse(decision.slots)  # Decisions name slots as text, such as "0-5460".
    return lost


def _shard(node: SimClusterNode) -> str:
    return node.cluster.myself.shard_id
