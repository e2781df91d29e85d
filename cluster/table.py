"""The owner of each slot, found from either side: ``table.owners[slot]`` and ``node.slots``."""

from __future__ import annotations

from typing import TYPE_CHECKING

from cluster.slots import SLOTS, ranges

if TYPE_CHECKING:
    from cluster.nodes import Node


class SlotTable:
    """Who has which slot."""

    def __init__(self) -> None:
        self.owners: list[Node | None] = [None] * SLOTS
        self.owned = 0  # all that have one
        self.holders: list[Node] = []  # all nodes with slots; a new list after each change

    def assign(self, slots: int, node: Node | None) -> None:
        """Give slots to a node, or to nobody, whoever had them before."""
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
        if node is not None and node not in holders:
            holders.append(node)
        self.holders = holders
