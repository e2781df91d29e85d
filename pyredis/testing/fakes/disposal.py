"""Frees a node as soon as its owner is gone, without waiting for the cyclic garbage collector.

A node is some 500 objects that refer to each other. A suite that makes one for each test would
spend more time on collecting them than on building them, and would hold each dataset and Lua state
until the next full collection. With the cycles broken, reference counting frees them at once.

This is only an optimization. The collector still frees whatever remains.
"""

from __future__ import annotations

import weakref
from typing import TYPE_CHECKING

from pyredis.node.node import DataNode

if TYPE_CHECKING:
    from pyredis.testing.node import InProcessNode


def dispose_with(owner: object, node: InProcessNode) -> None:
    """Dismantle ``node``, the only node of its runtime, when the last reference to ``owner`` goes.

    Whatever uses the node must hold a reference to ``owner``.
    """
    # The node holds the weak reference. If the owner dies in a cycle, the weak reference is thus
    # garbage too and gets no callback, so finalizers in that cycle can still send commands.
    node.owner = weakref.ref(owner, lambda _: _dismantle(node))


def _dismantle(node: InProcessNode) -> None:
    holders: list[object] = [node]
    if node.is_up:
        node.kill()
        parts, engine = node.parts, node.engine
        holders += parts, *vars(parts).values(), engine.config, engine.jobs
        engine.ks.dbs.clear()
        if isinstance(parts, DataNode):
            parts.scripting.close()
            holders.append(parts.replication.primary)
    node.runtime.closed = True  # its faults may be ended later
    node.runtime.clock.rewind()
    node.runtime.nodes.clear()
    node.runtime.ready.clear()
    for holder in holders:
        getattr(holder, "__dict__", {}).clear()
