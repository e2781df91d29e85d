"""Handler contexts that give access to the components of a node.

A handler that needs no component takes a plain ``Context``. The handlers in ``commands/connection``
take a ``NodeContext``, and so work on every kind of server. Those that need the components of a
data node take a ``DataContext``. Other kinds of server define their own context in the same way.
"""

from typing import TYPE_CHECKING

from pyredis.engine.context import Context

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.node.node import DataNode, Node


class NodeContext(Context):
    """A handler context that also gives access to the ``Node``, on any kind of server."""

    __slots__ = ("node",)

    def __init__(self, engine: Engine, node: Node) -> None:
        super().__init__(engine, engine.config, engine.ks, engine.rng)
        self.node = node


class DataContext(NodeContext):
    """A handler context whose ``node`` is a ``DataNode``."""

    __slots__ = ()

    node: DataNode
