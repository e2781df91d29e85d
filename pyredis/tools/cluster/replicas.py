"""Keeps slots from moving to a primary whose replicas would not get their keys.

The source deletes the keys that have moved, and so do its replicas. If the target then fails, and
a replica without those keys replaces it, they are lost, however old they are.
"""

import time
from typing import TYPE_CHECKING, Final, NoReturn

from pyredis.protocol.client.blocking import Client, TransportError
from pyredis.tools.console import ToolError, reading_replies

if TYPE_CHECKING:
    from pyredis.protocol.nodes import Line
    from pyredis.tools.cluster.inspector import Inspector

_POLL_S: Final = 0.05
_SILENT_S: Final = 2.0  # A longer wait is announced.


def require_synced(inspector: Inspector, target: Line, timeout_s: float) -> None:
    """Wait until all replicas of ``target`` have its present data. Raises ToolError or ClientError.

    A replica that cannot be asked is refused at once.
    """
    for line in inspector.absent():
        if line.primary_id == target.id:
            _refuse(target, line, "does not answer")
    replicas = [view.myself for view in inspector.views if view.myself.primary_id == target.id]
    if not replicas:
        return
    # A link that is cut off looks up for a minute, so only new bytes in the stream can test it.
    # A WAIT that cannot be satisfied sends some, and changes no data.
    primary = inspector.client(target)
    primary.request("WAIT", len(inspector.views), 1)
    info = primary.info("replication")
    with reading_replies(target.address):
        position = info["master_replid"], int(info["master_repl_offset"])
    start_s = time.monotonic()
    for replica in replicas:
        is_announced = False
        while problem := _problem(inspector.client(replica), *position):
            waited_s = time.monotonic() - start_s
            if waited_s > timeout_s:
                _refuse(target, replica, problem)
            if waited_s > _SILENT_S and not is_announced:
                is_announced = True
                print(f"Waiting for the replica {replica.address}, which {problem}.", flush=True)
            time.sleep(_POLL_S)


def _problem(replica: Client, replication_id: str, offset: int) -> str:
    """Return why a replica lacks its primary's stream up to ``offset``, or "" if it has that."""
    try:
        info = replica.info("replication")
    except TransportError:
        return "does not answer"
    if info.get("master_link_status") != "up":
        return "has not synchronized"
    with reading_replies(replica.target.name):
        has_data = info["master_replid"] == replication_id
        return "" if has_data and int(info["slave_repl_offset"]) >= offset else "lags behind"


def _refuse(target: Line, replica: Line, problem: str) -> NoReturn:
    raise ToolError(
        f"No slots are moved to {target.address}, because its replica {replica.address} {problem}: "
        "a failover would lose their keys. Run this again when that replica is in sync, or after "
        f"removing it with: pyredis cluster forget {replica.id} {target.address}"
    )
