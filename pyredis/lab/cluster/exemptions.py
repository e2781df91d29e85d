"""What the liveness checks do not demand, because only an operator can restore it.

Redis needs an operator in each of these cases too. ``tests/lab/exemptions/cluster/`` has a scenario
for each, whose expectations are the results of Redis. A run counts the recoveries that needed one.
"""

import enum
import operator
from functools import reduce
from typing import TYPE_CHECKING

from pyredis.base.quorum import majority
from pyredis.cluster.model.events import ClaimWon
from pyredis.cluster.model.slots import SLOTS, contains, of, parse
from pyredis.lab.cluster.checked_cluster import is_fresh, node_timeout_us, uses
from pyredis.lab.world.world import US_PER_MS

if TYPE_CHECKING:
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.lab.cluster.process import SimClusterNode


class Exemption(enum.StrEnum):
    """A reason for which a cluster counts as recovered although something is still wrong."""

    UNASSIGNED = "unassigned"
    """Slots that never had an owner, or that an operator's command has taken from theirs."""
    ERASED_PRIMARY = "erased-primary"
    """The slots of an erased primary that has no electable replica, or without ``addresses``.

    This holds even if an operator has assigned them to a node with a smaller epoch.
    """
    LATE_CLAIM = "late-claim"
    """A slot that its source has won back with a late claim, and has then released.

    With ``keep-keys``, the claim must have won more than a node timeout after the import's end.
    Without it, this covers each slot that a SETSLOT NODE has left without an owner.
    """
    LOST_IMPORT = "lost-import"
    """An ASK to a node that has lost its IMPORTING mark by a command, a crash or a failover."""
    IMPORTING_VIEW = "importing-view"
    """Without ``open-slots``, a node's idea of who owns a slot that it is importing."""
    OUTSIDER = "outsider"
    """A node that was forgotten, has not completed its MEET, or has founded a second cluster."""


class Exemptions:
    """The nodes and slots that need not recover, because only an operator can restore them."""

    def __init__(self, nodes: dict[str, SimClusterNode], unassigned: int) -> None:
        self._nodes = nodes
        self._unassigned = unassigned  # the bit set of the slots that need no owner
        self._forgotten: set[str] = set()  # IDs that some node was told to forget
        self._introduced: set[str] = set()  # IDs of nodes that were sent CLUSTER MEET
        self._imports: dict[tuple[str, int], int] = {}  # (node, slot) -> incarnation
        self._reassigned = 0  # the slots of SETSLOT NODE on nodes without ``keep-keys``
        self._released = 0  # the slots that a source has given to its target by command
        self._imported_us: dict[tuple[str, int], int] = {}  # (node, slot) -> end of its import

    def on_command(self, node: SimClusterNode, argv: list[bytes]) -> None:
        """Record the slots and nodes that a CLUSTER command exempts from the checks."""
        cluster = node.cluster
        match [word.upper() for word in argv[1:]]:
            case [b"MEET", *_]:
                self._introduced.add(cluster.myself.id)
            case [b"SETSLOT", slot, state, *_] if slot.isdigit():
                self._on_setslot(node, int(slot), state)
            case [b"FORGET", _, *_]:
                node_id = argv[2].decode("latin-1")  # in its original case
                self._forgotten.add(node_id)
                if node_id in cluster.nodes:
                    self._unassigned |= cluster.nodes[node_id].slots
            case [b"FLUSHSLOTS" | b"RESET", *_]:
                self._unassigned |= cluster.myself.slots
            case [b"ADDSLOTS", *arguments]:  # as ``redis-cli --cluster fix`` ends an import
                for number in _slot_numbers(arguments):
                    self._imported_us[node.name, number] = node.world.now_us
            case [b"DELSLOTS", *arguments]:
                for number in _slot_numbers(arguments):
                    self._unassigned |= 1 << number
            case [b"DELSLOTSRANGE", *arguments]:
                self._unassigned |= _slots_in_ranges(_slot_numbers(arguments))

    def _on_setslot(self, node: SimClusterNode, slot: int, state: bytes) -> None:
        if state == b"IMPORTING" and not node.cluster.myself.is_replica:
            self._imports[node.name, slot] = node.incarnation
        elif state == b"STABLE":
            self._imports.pop((node.name, slot), None)
        elif state == b"NODE" and not uses("keep-keys", node):
            self._reassigned |= 1 << (slot % SLOTS)
        elif state == b"NODE" and slot in node.cluster.migrating:
            self._released |= 1 << slot
        elif state == b"NODE" and (node.name, slot) in self._imports:
            self._imported_us[node.name, slot] = node.world.now_us

    def forget_imports_of_replicas(self) -> None:
        """Allow a node that has been demoted to lose its IMPORTING marks."""
        for name, slot in list(self._imports):
            if self._nodes[name].cluster.myself.is_replica:
                del self._imports[name, slot]

    def on_recovery(self, unclaimed: int) -> None:
        """End the exemption of the slots that have an owner again."""
        self._unassigned &= unclaimed
        self._reassigned &= unclaimed
        self._released &= unclaimed

    def members(self) -> dict[str, SimClusterNode]:
        """Return the nodes that belong to the cluster, by ID."""
        nodes = {node.cluster.myself.id: node for node in self._nodes.values() if node.knows_others}

        def has_joined(node_id: str) -> bool:
            # A MEET whose handshake is cut by a fault has to be repeated by the operator.
            others = (node for other_id, node in nodes.items() if other_id != node_id)
            return node_id not in self._introduced or any(
                node_id in n.cluster.nodes for n in others
            )

        joined = {
            node_id: node
            for node_id, node in nodes.items()
            if node_id not in self._forgotten and has_joined(node_id)
        }
        # A MEET that reaches an erased node founds a second cluster of these two.
        largest = max(_acquainted_groups(joined), key=len, default=set())
        return {node_id: node for node_id, node in joined.items() if node_id in largest}

    def slots(self, members: dict[str, SimClusterNode]) -> int:
        """Return the slots that may stay unclaimed, because only an operator can assign them."""
        return reduce(operator.or_, self._slots_by_reason(members).values())

    def needed(self, members: dict[str, SimClusterNode], unclaimed: int) -> set[Exemption]:
        """Return the exemptions that cover these unclaimed slots, or a node that is no member."""
        by_reason = self._slots_by_reason(members)
        reasons = {reason for reason, slots in by_reason.items() if slots & unclaimed}
        if len(members) < sum(node.knows_others for node in self._nodes.values()):
            reasons.add(Exemption.OUTSIDER)
        return reasons

    def _slots_by_reason(self, members: dict[str, SimClusterNode]) -> dict[Exemption, int]:
        unassigned, erased = self._unassigned, 0
        for node in self._nodes.values():
            if node.cluster.myself.id in self._forgotten:
                unassigned |= node.cluster.myself.slots
        for node in members.values():
            for voter in lost_voters(node, members):
                erased |= voter.slots
        recoverable = 0
        if uses("addresses", *members.values()):  # Otherwise no erased primary is replaced.
            recoverable = self._recoverable_slots(members)
        return {
            Exemption.UNASSIGNED: unassigned & ~recoverable,
            Exemption.ERASED_PRIMARY: erased & ~recoverable,
            Exemption.LATE_CLAIM: (self._reassigned | self._slots_won_back_late()) & ~recoverable,
        }

    def _slots_won_back_late(self) -> int:
        """Return the released slots that their target has lost a node timeout after the import."""
        slots = 0
        for (name, slot), imported_us in self._imported_us.items():
            target = self._nodes[name]
            late_us = imported_us + node_timeout_us(target) - US_PER_MS  # Its clock counts in ms.
            if contains(self._released, slot) and _has_lost(target, slot, since_us=late_us):
                slots |= 1 << slot
        return slots

    def _recoverable_slots(self, members: dict[str, SimClusterNode]) -> int:
        """Return the slots of erased primaries that have a replica which can win an election."""
        existing_ids = {node.cluster.myself.id for node in self._nodes.values()}
        slots = 0
        for node in members.values():
            primary = node.cluster.myself.primary
            if primary is None or primary.id in existing_ids:
                continue
            if has_majority(node, members) and _is_electable(node):
                slots |= primary.slots
        return slots

    def should_import(self, node: SimClusterNode, slot: int) -> bool:
        """Return whether a node was told to import a slot, and has not restarted since."""
        return self._imports.get((node.name, slot)) == node.incarnation


def _has_lost(node: SimClusterNode, slot: int, since_us: int) -> bool:
    """Return whether another node's claim has taken a slot from ``node`` since that time."""
    return any(
        isinstance(each, ClaimWon)
        and each.owner_id == node.cluster.myself.id
        and contains(parse(each.slots), slot)
        for time_us, each in node.decisions
        if time_us >= since_us
    )


def _acquainted_groups(nodes: dict[str, SimClusterNode]) -> list[set[str]]:
    """Divide the IDs into groups, such that no node knows one of another group."""
    groups: list[set[str]] = []
    for node in nodes.values():
        known = nodes.keys() & node.cluster.nodes
        merged = known.union(*(each for each in groups if each & known))
        groups = [*(each for each in groups if not each & known), merged]
    return groups


def lost_voters(node: SimClusterNode, members: dict[str, SimClusterNode]) -> list[KnownNode]:
    """Return the voters in a node's view that no longer belong to the cluster."""
    return [voter for voter in node.cluster.voters() if voter.id not in members]


def has_majority(node: SimClusterNode, members: dict[str, SimClusterNode]) -> bool:
    """Return whether a majority of the voters in a node's view still belong to the cluster."""
    voters = len(node.cluster.voters())
    return voters - len(lost_voters(node, members)) >= majority(voters)


def _slot_numbers(arguments: list[bytes]) -> list[int]:
    """Return the arguments that look like slots. A scenario may contain invalid commands."""
    return [int(each) for each in arguments if each.isdigit() and len(each) <= len(str(SLOTS))]


def _slots_in_ranges(limits: list[int]) -> int:
    """Return the set of the slots in ranges that are given as first, last, first, last ..."""
    slots = 0
    for first, last in zip(limits[::2], limits[1::2], strict=False):
        if first <= last:
            slots |= (1 << (last + 1)) - (1 << first)
    return slots


def ignored_slots(node: SimClusterNode) -> int:
    """Return the slots whose owner this node does not keep track of."""
    return 0 if uses("open-slots", node) else of(node.cluster.importing)


def _is_electable(node: SimClusterNode) -> bool:
    """Return whether a replica's settings and data age allow it to replace its primary."""
    return is_fresh(node) and not node.engine.config.cluster_replica_no_failover
