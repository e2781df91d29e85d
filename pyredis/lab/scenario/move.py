"""The action ``move SLOTS to NODE``: an atomic slot migration (``cluster/migration/``).

The operator sends one command, and the nodes do the rest. Scenarios and ``pyredis up`` run this
same procedure.
"""

from pyredis.lab.scenario.groups import GroupQueries
from pyredis.lab.scenario.procedure import Procedure, ProcedureError
from pyredis.protocol.client.replies import text


def move(run: GroupQueries, slots: range, name: str) -> Procedure:
    """Have the primary of a node's shard import slots. Raises ProcedureError if it refuses."""
    if not run.is_up(name):
        raise ProcedureError(f"{name} is down")
    target = name
    match run.ask(name, ["ROLE"]):
        case [b"slave", host, port, *_]:
            target = run.node_at(text(host), text(port))
    if ":" in target:  # ``node_at`` returns host:port for an address that no server has.
        raise ProcedureError(f"the shard of {name} has no known primary")
    yield target, f"CLUSTER MIGRATION IMPORT {slots[0]} {slots[-1]}"
