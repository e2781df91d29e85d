"""The ``nodes.conf`` with which a node that has lost its files takes its old place again.

The other nodes still list it under its host name. It starts with that ID, so nothing has to be
forgotten or introduced, and as a replica, so that it copies its shard's data and erases none.
"""

from dataclasses import replace

from pyredis.protocol.nodes import BUS_PORT_OFFSET, Line
from pyredis.tools.cluster.views import View, neediest_primary


def former_self(view: View, hostname: str) -> Line | None:
    """Return the line of another node's view that has this host name, or None."""
    return next((line for line in view.lines.values() if line.hostname == hostname), None)


def heirs(view: View, old: Line) -> list[Line]:
    """Return the replicas of which one has yet to take over the slots of ``old``."""
    return [line for line in view.lines.values() if old.slots and line.primary_id == old.id]


def nodes_conf(view: View, old: Line, port: int, current_epoch: int) -> list[str]:
    """Return the lines of the file for the node ``old``, which has no ``heirs``.

    A primary that never had a replica keeps its slots, since no other copy of their keys exists.
    """
    own = replace(old, port=port, bus_port=port + BUS_PORT_OFFSET)
    if not old.slots and not old.primary_id:
        own.primary_id = neediest_primary(view).id
    lines = []
    for line in (view.lines | {old.id: own}).values():
        if "handshake" not in line.flags:
            flags = ["slave" if line.primary_id else "master"]
            if line is own:
                flags.insert(0, "myself")
            elif not line.host:
                flags.append("noaddr")
            lines.append(
                f"{line.id} {line.address}@{line.bus_port},{line.hostname} {','.join(flags)} "
                f"{line.primary_id or '-'} 0 0 {line.config_epoch} connected "
                + " ".join(line.ranges)
            )
    # It may have voted in any epoch so far.
    return [*lines, f"vars currentEpoch {current_epoch} lastVoteEpoch {current_epoch}"]
