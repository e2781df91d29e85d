"""``pyredis cli --cluster import``: moves the keys of a standalone server into a cluster.

The server sends them itself, with MIGRATE, so it must be able to reach the primaries. It deletes a
key only after the primary has accepted it, so the same command completes an interrupted move.
"""

from contextlib import closing

from pyredis.protocol.client.blocking import Client, Target
from pyredis.protocol.hash_slots import slot_of
from pyredis.protocol.nodes import Line
from pyredis.tools.cluster.inspector import MOVE_MS, PAGE_KEYS, REPLY_S, Inspector, migrate_to
from pyredis.tools.cluster.joining import wait_for
from pyredis.tools.cluster.open_slots import opened
from pyredis.tools.cluster.views import disputed, uncovered
from pyredis.tools.console import ToolError


def import_keys(
    entry: Target, source: Target, timeout_s: float, *, copies: bool, replaces: bool
) -> int:
    """Move database 0 of ``source`` to the cluster of ``entry``, and return the exit status.

    With ``copies``, the source keeps its keys. A key that the cluster already has is an error,
    unless ``replaces`` is set. Raises ToolError or ClientError.
    """
    if entry.unix_path:
        raise ToolError("Name the cluster as HOST:PORT: MIGRATE cannot use a Unix socket.")
    with Client(source, MOVE_MS / 1000 + REPLY_S) as client:
        if client.info("cluster").get("cluster_enabled") == "1":
            raise ToolError(f"{source.name} is a cluster node; the source must be standalone.")
        primaries = _ready_primaries(entry, timeout_s)
        total = 0
        cursor = b"0"
        while True:
            cursor, page = client.call("SCAN", cursor, "COUNT", PAGE_KEYS)
            slots = {key: slot_of(key) for key in page}
            for node in primaries:
                if keys := [key for key, slot in slots.items() if node.slots >> slot & 1]:
                    client.call(*migrate_to(node, entry, copies=copies, replaces=replaces), *keys)
                    total += len(keys)
            if cursor == b"0":
                break
        print(f"{'Copied' if copies else 'Moved'} {total} keys from {source.name}.")
        if others := [name for name in client.info("keyspace") if name != "db0"]:
            print(f"Only database 0 is imported. The source also has keys in {', '.join(others)}.")
    return 0


def _ready_primaries(entry: Target, timeout_s: float) -> list[Line]:
    """Return the primaries once they accept keys. Raises ToolError or ClientError."""
    with closing(Inspector(entry)) as inspector:
        views = inspector.primaries()
        if uncovered(views) or disputed(views) or opened(views):
            raise ToolError("Some slots are open or lack a single owner; see --cluster check.")
        wait_for(inspector.is_served, timeout_s, "all primaries report cluster_state:ok")
        return [view.myself for view in views]
