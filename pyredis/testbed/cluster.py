"""The operator of a cluster of real processes.

The procedures are those of ``lab/cluster/operator.py``. The nodes' views are read with commands
that Redis also has.
"""

from functools import partial
from typing import TYPE_CHECKING

from pyredis.cluster.model.slots import parse
from pyredis.lab.cluster import operator
from pyredis.lab.cluster.operator_context import NodeView, OperatorContext
from pyredis.lab.scenario.actions.cluster import ClusterAction
from pyredis.lab.scenario.groups import as_fields
from pyredis.lab.scenario.procedure import Procedure
from pyredis.protocol.client.replies import Failure, text
from pyredis.protocol.nodes import read_line

if TYPE_CHECKING:
    from pyredis.testbed.run import RealRun


def plan(run: RealRun, action: ClusterAction) -> Procedure:
    """Return the operator's procedure for a scenario step."""
    return operator.plan(OperatorContext(run, partial(_views, run), lambda: True), action)


def _views(run: RealRun) -> dict[str, NodeView]:
    """Return the view of each node that answers CLUSTER NODES, by name."""
    views = {}
    for name in run.scenario.nodes:
        reply = run.ask(name, ["CLUSTER", "NODES"])
        lines = [] if isinstance(reply, Failure) else list(map(read_line, text(reply).splitlines()))
        for own in lines:
            if "myself" in own.flags:
                known = {line.id: line.slots for line in lines if "handshake" not in line.flags}
                tasks = _tasks(run, name)
                views[name] = NodeView(
                    id=own.id,
                    is_replica=not own.is_primary,
                    primary_id=own.primary_id,
                    slots=own.slots,
                    migrating=own.migrating,
                    importing=own.importing,
                    known=known,
                    count_keys=partial(_count_keys, run, name),
                    offset=partial(_offset, run, name),
                    atomic_import=tasks.get("import", 0),
                    atomic_export=tasks.get("migrate", 0),
                )
    return views


def _tasks(run: RealRun, name: str) -> dict[str, int]:
    """Return the slots of a node's atomic migration that has not ended, by its operation."""
    reply = run.ask(name, ["CLUSTER", "MIGRATION", "STATUS", "ALL"])
    tasks = map(as_fields, reply) if isinstance(reply, list) else ()
    return {
        task["operation"]: parse(task["slots"])
        for task in tasks
        if task["state"] not in ("completed", "canceled")
    }


def _offset(run: RealRun, name: str) -> int:
    return int(run.info(name, "replication").get("master_repl_offset", 0))


def _count_keys(run: RealRun, name: str, slot: int) -> int:
    reply = run.ask(name, ["CLUSTER", "COUNTKEYSINSLOT", str(slot)])
    return reply if isinstance(reply, int) else 0
