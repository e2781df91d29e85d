"""What a replica must understand when its primary is Redis 8.4 or later, and moves whole slots.

pyredis moves slots key by key only, and refuses CLUSTER MIGRATION. When Redis runs that command,
the replication streams of the two primaries contain:

    target                                     source
    ASM-TASK ...:import:connecting:0-99        ASM-TASK ...:migrate:wait-rdbchannel:0-99
    the keys, and then the writes to them
    ASM-TASK ...:import:completed:0-99         ASM-TASK ...:migrate:completed:0-99
                                               TRIMSLOTS RANGES 1 0 99

After a failed or canceled attempt the last state is ``failed``, and TRIMSLOTS is in the stream of
the target. ASM-TASK is an option of CLUSTER SYNCSLOTS CONF. A snapshot has the same text, for the
running task, in an auxiliary field. Append-only files get the keys and TRIMSLOTS only.

A primary may die before it has sent TRIMSLOTS. So a replica remembers the slots for which that may
be due (``Cluster.transit_slots``). If it is promoted and does not own them, it deletes their keys.

Differs from Redis: on a replica, KEYS, SCAN and DBSIZE include the keys of an unfinished import.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.cluster.model.slots import parse, span
from pyredis.cluster.server import keys
from pyredis.cluster.server.admin import slot_pairs
from pyredis.commands.args import integer, syntax_error
from pyredis.protocol.resp import OK, Error, Reply
from pyredis.protocol.specs.registry import CommandGroup

if TYPE_CHECKING:
    from collections.abc import Mapping

    from pyredis.cluster.model.view import Cluster
    from pyredis.cluster.server.service import ClusterContext

command = CommandGroup("cluster")

UNSUPPORTED: Final = (
    "ERR Atomic slot migration is not supported. Move slots with 'pyredis cluster reshard'."
)
_FLAGS: Final = "admin stale no_async_loading"


@command("CLUSTER MIGRATION", arity=-2, flags=_FLAGS, since="8.4.0", complexity="O(1)")
def migration(ctx: ClusterContext, *arguments: bytes) -> Reply:
    """Returns an error: slots move key by key, with `pyredis cluster reshard`."""
    raise Error(UNSUPPORTED)


@command(
    "CLUSTER SYNCSLOTS",
    arity=-3,
    flags=_FLAGS,
    since="8.4.0",
    complexity="O(N) to delete N keys.",
    usage="arg [arg ...]",
    internal=True,
)
def syncslots(ctx: ClusterContext, *arguments: bytes) -> Reply:
    """Tells a replica about a slot migration of its Redis primary."""
    if not ctx.session.from_primary:
        raise Error(UNSUPPORTED)
    match arguments:
        case b"CONF", b"ASM-TASK", task:
            try:
                _on_task(ctx.node.service.cluster, task)
            except ValueError:
                syntax_error()
        case b"CONF", b"SLOT-INFO", _:
            pass  # the number of keys to expect, from which Redis sizes its tables
        case _:
            syntax_error()
    return OK


@command(
    "TRIMSLOTS",
    arity=-1,
    flags="write",
    group="server",
    acl="keyspace dangerous",
    since="8.4.0",
    complexity="O(N) to delete N keys.",
    usage="RANGES numranges startslot endslot [startslot endslot ...]",
    internal=True,
)
def trimslots(ctx: ClusterContext, *arguments: bytes) -> Reply:
    """Deletes the keys of slots that a Redis primary has given up."""
    if not ctx.session.trusted:
        raise Error(UNSUPPORTED)
    bounds = arguments[2:]
    if not bounds or arguments[0].upper() != b"RANGES" or 2 * integer(arguments[1]) != len(bounds):
        syntax_error()
    slots = 0
    for first, last in slot_pairs(bounds):
        if first > last:
            syntax_error()
        slots |= span(first, last)
    keys.delete(ctx.db, slots)
    if ctx.session.from_primary:  # an old command of the append-only file settles nothing
        cluster = ctx.node.service.cluster
        _set_transit(cluster, cluster.transit_slots & ~slots)
    return OK


def on_snapshot(cluster: Cluster, aux: Mapping[bytes, bytes]) -> None:
    """Take the primary's running task, if any, from the auxiliary fields of its snapshot."""
    _set_transit(cluster, 0)
    if task := aux.get(b"cluster-asm-task"):
        try:
            _on_task(cluster, task)
        except ValueError:
            cluster.log("warning", f"Cannot read the slot migration of the primary: {task!r}")


def _on_task(cluster: Cluster, task: bytes) -> None:
    """Apply ``id:source:target:operation:state:slots``. Raises ValueError."""
    _, _, _, operation, state, ranges = task.decode().split(":")
    slots = doubtful = parse(ranges)
    if state in ("completed", "failed"):
        stay_here = state == ("completed" if operation == "import" else "failed")
        # Redis may leave an empty slot out of TRIMSLOTS, and may later import it key by key.
        doubtful = 0 if stay_here else slots & cluster.server.slots_with_keys()
    _set_transit(cluster, cluster.transit_slots & ~slots | doubtful)


def _set_transit(cluster: Cluster, slots: int) -> None:
    if slots != cluster.transit_slots:
        cluster.transit_slots = slots
        cluster.save(is_urgent=True)  # the keys survive a restart, and so must this
