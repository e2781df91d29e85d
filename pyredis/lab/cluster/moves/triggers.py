"""The statement ``when NODE enters STATE ACTION``: a fault in a given state of an atomic move.

Most states last for a millisecond, at times that depend on the seed. So the lab looks at a node's
task after each batch, and then adds an ordinary step to the scenario. The run's result has that
step in place of the statement, and gives the same trace when it is run again.
"""

from functools import partial
from typing import TYPE_CHECKING, Final, cast

from pyredis.cluster.migration.task import State

if TYPE_CHECKING:
    from pyredis.cluster.migration.task import Task
    from pyredis.lab.cluster.process import SimClusterNode
    from pyredis.lab.run.simulation import Simulation

_PASSED_THROUGH: Final = {
    ("import", State.CONNECTING): State.NONE,
    ("import", State.WAIT_STREAM_EOF): State.STREAMING_BUFFER,
    ("import", State.COMPLETED): State.TAKEOVER,
    ("migrate", State.SEND_BULK_AND_STREAM): State.WAIT_BGSAVE_START,
    ("migrate", State.STREAM_EOF): State.HANDOFF,
}
"""The predecessors of some states. These can begin and end within one batch."""


class Triggers:
    """The observer of the nodes' tasks, for the ``when`` statements of one run."""

    def __init__(self, run: Simulation) -> None:
        self._run = run
        self._last: dict[str, tuple[Task, State]] = {}  # by node
        nodes = cast("dict[str, SimClusterNode]", run.nodes)
        for trigger in run.scenario.triggers:
            node = nodes[trigger.node]
            node.after_batch = partial(self._observe, node)

    def _observe(self, node: SimClusterNode) -> None:
        migrations = node.migrations
        task = migrations.task or next(iter(migrations.ended), None)
        last = self._last.get(node.name)
        if task is None or last == (task, state := State(task.state.wire_name)):
            return
        self._last[node.name] = task, state
        passed = _PASSED_THROUGH.get((task.operation, state))
        if passed is not None and last != (task, passed):
            self._run.on_state(node.name, task.operation, passed.value)
        self._run.on_state(node.name, task.operation, state.value)
