"""What the procedures of a cluster's operator need: a view of each node.

``scenario/procedure.py`` defines what a procedure is.
"""

from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple, Protocol

from pyredis.lab.scenario.procedure import Procedure, ProcedureError

if TYPE_CHECKING:
    from pyredis.lab.scenario.model import Scenario


class OperatedRun(Protocol):
    """What the procedures need from a simulated or real run."""

    scenario: Scenario

    def is_up(self, node: str) -> bool:
        """Return whether a node's process exists, running or paused."""

    def ip_and_port(self, name: str) -> str:
        """Return a node's ``IP port``, for use as two arguments of a command."""

    def remark(self, text: str) -> None:
        """Add a remark for the user to the run's result."""


class NodeView(NamedTuple):
    """What a node reports about itself. Sets of slots have one bit for each slot."""

    id: str
    is_replica: bool
    primary_id: str  # "" for a primary
    slots: int
    migrating: Mapping[int, str]  # the ID of the target, by slot
    importing: Mapping[int, str]  # the ID of the source, by slot
    known: Mapping[str, int]  # the slots of every node that it knows, by ID
    count_keys: Callable[[int], int]  # of a slot
    offset: Callable[[], int]  # of replication
    atomic_import: int = 0  # the slots of its atomic migration, if it is the target
    atomic_export: int = 0  # the same if it is the source, also after a failed attempt


class OperatorContext(NamedTuple):
    """The environment of an operator procedure: a simulated or real run, and its nodes' views."""

    run: OperatedRun
    views: Callable[[], dict[str, NodeView]]  # of the nodes that run, by name
    is_settled: Callable[[], bool]  # whether the liveness checks have passed since the last fault

    def members(self) -> dict[str, NodeView]:
        """Return the running nodes that know another node and are known by another member."""
        views = self.views()
        while True:
            known = {each for view in views.values() for each in view.known if each != view.id}
            members = {name: v for name, v in views.items() if len(v.known) > 1 and v.id in known}
            if len(members) == len(views):
                return members
            views = members

    def primaries(self) -> dict[str, NodeView]:
        """Return the views of the running members that are primaries, by name."""
        return {name: view for name, view in self.members().items() if not view.is_replica}

    def view(self, name: str) -> NodeView:
        """Return the view of a node. Raises ProcedureError if the node is down."""
        if (view := self.views().get(name)) is None:
            raise ProcedureError(f"{name} is down")
        return view

    def primary_of(self, name: str) -> str:
        """Return the name of the running primary of a node's shard. Raises ProcedureError."""
        view = self.view(name)
        for primary, other in self.primaries().items():
            if other.id == (view.primary_id or view.id):
                return primary
        raise ProcedureError(f"the shard of {name} has no running primary")


def send_to_all(names: Collection[str], command: str) -> Procedure:
    """Send a command to each of these nodes, and ignore errors."""
    for name in names:
        with suppress(ProcedureError):
            yield name, command
