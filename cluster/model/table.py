"""Slot ownership, indexed both ways: ``table.owners[slot]`` and ``node.slots``."""

from typing import TYPE_CHECKING

from pyredis.cluster.model.slots import SLOTS, ranges

if TYPE_CHECKING:
    from pyredis.cluster.model.nodes import KnownNode


class SlotTable:
    """The owner of each slot, in this node's view."""

    def __init__(self) -> None:
        self.owners: list[KnownNode | None] = [None] * SLOTS
        self.owned = 0  # the bitmap of all assigned slots
        self.holders: list[KnownNode] = []  # the nodes with slots (the voters); replaced on change

    def assign(self, slots: int, node: KnownNode | None) -> None:
        """Take ``slots`` from their current owners and give them to ``node``; None unassigns."""
        for owner in self.holders:
            if owner.slots & slots:
                owner.slots &= ~slots
                owner.released &= ~slots
        for first, last in ranges(slots):
            self.owners[first : last + 1] = [node] * (last + 1 - first)
        if node is None:
            self.owned &= ~slots
        else:
            node.slots |= slots
            self.owned |= slots
        holders = [owner for owner in self.holders if owner.slots]
        if node is not None and node.slots and node not in holders:
            holders.append(node)
        self.holders = holders
