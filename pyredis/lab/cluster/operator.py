"""The operator of a cluster: the actions of a scenario that consist of many commands.

    reshard 0-99 to b1    moves slots key by key to the shard of b1
    abort 0-99            cancels such moves, if no key has moved yet, and atomic moves
    fix                   redis-cli --cluster fix
    add-node x            introduces x as a primary without slots
    add-replica x to b1   introduces x as a replica in the shard of b1
    del-node x            has all nodes forget x, and resets x
    repair                waits for the liveness checks, then fixes what is left
    ... steps 3           sends only the first three commands, as if the tool had been killed

Each command is sent when the one before has been answered. If a node refuses or does not answer,
the procedure stops there, as redis-cli does. Procedures run concurrently unless they concern the
same slot. Those for slots are in ``resharding.py``.
"""

from functools import partial
from typing import TYPE_CHECKING, Final, assert_never, cast

from pyredis.cluster.migration.source import Source
from pyredis.cluster.migration.target import Target
from pyredis.cluster.model.slots import ALL, parse, ranges, span
from pyredis.lab.cluster import resharding
from pyredis.lab.cluster.operator_context import NodeView, OperatorContext, send_to_all
from pyredis.lab.scenario.actions.cluster import (
    Abort,
    AddNode,
    AddReplica,
    ClusterAction,
    DeleteNode,
    Fix,
    Repair,
    Reshard,
)
from pyredis.lab.scenario.procedure import WAIT, Procedure, ProcedureError

if TYPE_CHECKING:
    from pyredis.lab.cluster.liveness import ClusterLiveness
    from pyredis.lab.cluster.process import SimClusterNode
    from pyredis.lab.run.simulation import Simulation

_JOIN_WAITS: Final = 20
_REPAIR_ROUNDS: Final = 8
_IMPORT_WAITS: Final = 100  # in each round
_MEMBERSHIP: Final = ALL + 1  # the bit after those of the slots


def plan(context: OperatorContext, action: ClusterAction) -> Procedure:
    """Return the procedure for a scenario action. It raises ProcedureError if it cannot finish."""
    match action:
        case Reshard():
            return resharding.reshard(context, action.slots, action.node)
        case Abort():
            return resharding.abort(context, action.slots)
        case Fix():
            return resharding.fix(context)
        case AddNode():
            return _add_node(context, action.node)
        case AddReplica():
            return _add_replica(context, action.node, action.shard_of)
        case DeleteNode():
            return _delete_node(context, action.node)
        case Repair():
            return _repair(context)
        case _:
            assert_never(action)


# Members


def _add_node(context: OperatorContext, name: str) -> Procedure:
    """Introduce a node with CLUSTER MEET, then forget the IDs that no node has any more."""
    others = [other for other in context.primaries() if other != name]
    if not others:
        raise ProcedureError("there is no other primary")
    view = context.view(name)
    if len(view.known) > 1:
        raise ProcedureError(f"{name} already knows other nodes")
    yield name, f"CLUSTER MEET {context.run.ip_and_port(others[0])}"
    for _ in range(_JOIN_WAITS):
        yield WAIT
        views = context.members()
        if name in views and all(each.id in views[name].known for each in views.values()):
            yield from _forget_stale_ids(context)
            return
    raise ProcedureError(f"{name} has not joined")


def _add_replica(context: OperatorContext, name: str, node: str) -> Procedure:
    yield from _add_node(context, name)
    yield name, f"CLUSTER REPLICATE {context.view(context.primary_of(node)).id}"


def _delete_node(context: OperatorContext, name: str) -> Procedure:
    """Remove a node without slots, as ``redis-cli --cluster del-node`` does."""
    leaving = context.view(name)
    others = context.members()
    others.pop(name, None)
    if leaving.slots:
        raise ProcedureError(f"{name} still has slots")
    for other, view in others.items():
        if view.primary_id == leaving.id:
            yield from _attach(context, other)
        yield other, f"CLUSTER FORGET {leaving.id}"
    yield name, "CLUSTER RESET SOFT"


def _attach(context: OperatorContext, name: str) -> Procedure:
    """Make a node a replica of the owner of slots that has the fewest replicas."""
    views = context.members().values()
    followed = [view.primary_id for view in views]
    if owners := [view.id for view in views if view.slots]:
        yield name, f"CLUSTER REPLICATE {min(owners, key=followed.count)}"


def _stale_ids(context: OperatorContext) -> dict[str, int]:
    """Return the known IDs that no member has, with their slots. Empty while a node is down."""
    views = context.members()
    stale: dict[str, int] = {}
    if all(map(context.run.is_up, context.run.scenario.nodes)):
        present = {view.id for view in views.values()}
        for view in views.values():
            for node_id in sorted(view.known.keys() - present):
                stale[node_id] = stale.get(node_id, 0) | view.known[node_id]
    return stale


def _forget_stale_ids(context: OperatorContext) -> Procedure:
    """Forget the former IDs of erased and reset nodes, unless they still have slots."""
    for node_id, slots in _stale_ids(context).items():
        if not slots:
            yield from _forget(context, node_id)


def _forget(context: OperatorContext, node_id: str) -> Procedure:
    for name, view in context.members().items():
        if view.primary_id == node_id:
            yield from _attach(context, name)
    yield from send_to_all(context.members(), f"CLUSTER FORGET {node_id}")


# Repair


def _repair(context: OperatorContext) -> Procedure:
    """Fix what the cluster cannot fix by itself, one kind of problem in each round.

    Each round waits for the liveness checks, so no repair can hide a fault from them.
    """
    for _ in range(_REPAIR_ROUNDS):
        while not context.is_settled():
            yield WAIT
        views = context.primaries()
        uncovered = ALL
        for view in views.values():
            uncovered &= ~view.slots
        if stale := _stale_ids(context) or _forgotten_owners(views):
            procedure = _replace_lost_nodes(context, stale)
        elif uncovered and views:
            procedure = _cover(views, uncovered)
        elif resharding.open_slots(views):
            procedure = resharding.close_open_slots(context)
        elif any(view.atomic_import for view in views.values()):
            procedure = _await_imports(context)
        else:
            return
        try:
            yield from procedure
        except ProcedureError as error:
            context.run.remark(f"repair: {error}")
        yield WAIT
    raise ProcedureError(f"the cluster is not repaired after {_REPAIR_ROUNDS} rounds")


def _forgotten_owners(views: dict[str, NodeView]) -> dict[str, int]:
    """Return the IDs and slots of owners that another has forgotten, as in a broken-off del-node.

    Gossip spreads the ban, so a MEET would not last.
    """
    owners = [view for view in views.values() if view.slots]
    return {each.id: each.slots for each in owners if any(each.id not in o.known for o in owners)}


def _await_imports(context: OperatorContext) -> Procedure:
    """Wait for the atomic moves. With nothing else to repair, they must end by themselves."""
    for _ in range(_IMPORT_WAITS):
        if not any(view.atomic_import for view in context.primaries().values()):
            return
        yield WAIT
    raise ProcedureError("an atomic move does not end")


def _replace_lost_nodes(context: OperatorContext, stale: dict[str, int]) -> Procedure:
    """Promote the best replica of each lost primary. Forget a node that has no successor."""
    for node_id, slots in stale.items():
        views = context.members()
        offsets = {name: v.offset() for name, v in views.items() if v.primary_id == node_id}
        if slots and offsets and all(views[name].known.get(node_id) for name in offsets):
            yield max(offsets, key=offsets.__getitem__), "CLUSTER FAILOVER TAKEOVER"
            return  # its claim has to spread before another node picks an epoch
        yield from _forget(context, node_id)


def _cover(views: dict[str, NodeView], uncovered: int) -> Procedure:
    """Assign slots that no node claims: each range to the node with most keys in its first slot."""
    for first, last in ranges(uncovered):
        name = max(views, key=lambda name: views[name].count_keys(first))
        assigned = 0
        for slots in views[name].known.values():
            assigned |= slots
        stale = [f"{low} {high}" for low, high in ranges(assigned & parse(f"{first}-{last}"))]
        deletions = [f"CLUSTER DELSLOTSRANGE {each}" for each in stale]
        addition = f"CLUSTER ADDSLOTSRANGE {first} {last}"
        yield name, "MULTI", *deletions, addition, "CLUSTER BUMPEPOCH", "EXEC"


# In the simulator


def perform(run: Simulation, liveness: ClusterLiveness, action: ClusterAction) -> None:
    """Start the procedure for an action, once the earlier ones for its slots have ended."""
    context = OperatorContext(run, partial(_views, run), liveness.is_settled)
    on_end = liveness.on_repaired if action == Repair() else None
    run.operator.perform(action, plan(context, action), _claims_of(action), on_end)


def _claims_of(action: ClusterAction) -> int:
    """Return a bit mask of what an action may change: slots, and the cluster's membership."""
    match action:
        case Reshard(slots=slots) | Abort(slots=slots):
            return span(slots[0], slots[-1])
        case Fix():
            return ALL
        case AddNode() | AddReplica() | DeleteNode():
            return _MEMBERSHIP
        case Repair():
            return ALL | _MEMBERSHIP
        case _:
            assert_never(action)


def _views(run: Simulation) -> dict[str, NodeView]:
    nodes = cast("dict[str, SimClusterNode]", run.nodes)
    clusters = {name: node.cluster for name, node in nodes.items() if run.is_up(name)}
    return {
        name: NodeView(
            id=each.myself.id,
            is_replica=each.myself.is_replica,
            primary_id="" if each.myself.primary is None else each.myself.primary.id,
            slots=each.myself.slots,
            migrating={slot: node.id for slot, node in each.migrating.items()},
            importing={slot: node.id for slot, node in each.importing.items()},
            known={node.id: node.slots for node in each.nodes.values()},
            count_keys=each.server.count_keys,
            offset=each.server.offset,
            atomic_import=_task_slots(nodes[name], Target),
            atomic_export=_task_slots(nodes[name], Source),
        )
        for name, each in clusters.items()
    }


def _task_slots(node: SimClusterNode, side: type[Source | Target]) -> int:
    task = node.migrations.task
    return task.slots if isinstance(task, side) else 0
