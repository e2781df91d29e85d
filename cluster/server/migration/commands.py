"""The commands CLUSTER MIGRATION, TRIMSLOTS, and CLUSTER SYNCSLOTS (internal: ``wire.py``)."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final, NoReturn

from pyredis.cluster.model.messages import is_id
from pyredis.cluster.model.slots import members, of, parse, ranges, span
from pyredis.cluster.rules import internal
from pyredis.cluster.server import keys
from pyredis.cluster.server.admin import slot_number
from pyredis.cluster.server.migration import wire
from pyredis.cluster.server.migration.component import FOREIGN
from pyredis.cluster.server.migration.tasks import IMPORT
from pyredis.commands.args import integer
from pyredis.protocol.resp import NO_REPLY, OK, Error, Reply
from pyredis.protocol.specs.registry import CommandGroup, Table

if TYPE_CHECKING:
    from collections.abc import Callable

    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster
    from pyredis.cluster.server.service import ClusterContext

command = CommandGroup("cluster")

_FLAGS: Final = "admin stale no_async_loading"


def _wrong_number(name: str) -> NoReturn:
    raise Error(f"ERR wrong number of arguments for '{name}' command")


@command(
    "CLUSTER MIGRATION",
    arity=-4,
    flags=_FLAGS,
    since="8.4.0",
    complexity="O(N) where N is the total number of the slots between the start slot and end slot "
    "arguments.",
    usage="<IMPORT start-slot end-slot [start-slot end-slot ...] | CANCEL <ID task-id | ALL> | "
    "STATUS <ID task-id | ALL>>",
)
def migration(ctx: ClusterContext, word: bytes, *arguments: bytes) -> Reply:
    """Imports whole slots from another node, or cancels or reports such migrations."""
    component = ctx.node.service.migration
    name = word.upper()
    if name == b"IMPORT":
        if len(arguments) % 2:
            _wrong_number("cluster|migration")
        ctx.node.service.machine.at(ctx.engine.monotonic_ms)
        cluster = ctx.node.service.cluster
        slots = _slots(arguments)
        return component.add(slots, _source(cluster, slots)).id.encode()
    if name not in (b"CANCEL", b"STATUS"):
        raise Error("ERR unknown argument")
    task_id = _task_id(arguments)
    if name == b"CANCEL":
        return component.cancel(task_id)
    return [task.status() for task in component.tasks if task_id in (None, task.id)]


def _task_id(arguments: tuple[bytes, ...]) -> str | None:
    """Parse ``ID task-id`` or ``ALL``; return the task ID, or None for ALL."""
    kind = arguments[0].upper()
    if kind not in (b"ID", b"ALL"):
        raise Error("ERR unknown argument")
    if len(arguments) != (2 if kind == b"ID" else 1):
        _wrong_number("cluster|migration")
    return arguments[1].decode("latin-1") if kind == b"ID" else None


def _slots(bounds: tuple[bytes, ...]) -> int:
    """Parse ``start end`` pairs into a slot bitmap. Raises Error."""
    found = 0
    for first, last in zip(*[map(slot_number, bounds)] * 2, strict=True):
        if first > last:
            raise Error(f"ERR start slot number {first} is greater than end slot number {last}")
        more = span(first, last)
        if found & more:
            slot = next(members(found & more))
            raise Error(f"ERR Slot {slot} specified multiple times")
        found |= more
    return found


def _source(cluster: Cluster, slots: int) -> KnownNode:
    """Return the owner of ``slots``. Raises Error if this node cannot import them."""
    if cluster.myself.is_replica:
        raise Error("ERR slot migration not allowed on replica.")
    if cluster.migrating or cluster.importing:
        raise Error("ERR all slot states must be STABLE to start a slot migration task.")
    for first, last in ranges(slots & cluster.server.slots_in_migration()):
        raise Error(f"ERR overlapping import exists for slot range: {first}-{last}")
    for slot in members(slots & ~cluster.table.owned):
        raise Error(f"ERR slot has no owner: {slot}")
    owner = next(node for node in cluster.voters() if node.slots & slots)
    if slots & ~owner.slots:
        raise Error("ERR slots belong to different source nodes")
    if owner is cluster.myself:
        raise Error("ERR this node is already the owner of the slot range")
    if owner.is_pyredis is False:
        raise Error(f"ERR {FOREIGN}")
    return owner


@command(
    "CLUSTER SYNCSLOTS",
    arity=-3,
    flags=_FLAGS,
    since="8.4.0",
    complexity="O(1), and the keys of the slots are sent in the background.",
    usage="arg [arg ...]",
    internal=True,
)
def syncslots(ctx: ClusterContext, word: bytes, *arguments: bytes) -> Reply:
    """Sends slots to another node: for use between nodes."""
    component, session = ctx.node.service.migration, ctx.session
    if not internal.is_internal(session):
        raise Error("ERR CLUSTER SYNCSLOTS subcommands are only allowed for internal clients")
    try:
        if word == b"COPY":
            task_id, node_id, slots = (each.decode() for each in arguments)
            if not is_id(task_id):
                raise ValueError(task_id)
            component.start_export(session, task_id, node_id, parse(slots))
        elif word.upper() == b"CONF" and session.from_primary:
            _note_redis_task(ctx, *arguments)
        elif word == b"ACK":
            component.export_driver.acknowledge(session, *map(wire.number, arguments))
        elif word == b"GIVEUP":
            component.export_driver.on_giveup(session)
        else:
            raise ValueError(word)
    except (TypeError, ValueError):
        raise Error("ERR syntax error") from None
    return NO_REPLY


def _note_redis_task(ctx: ClusterContext, option: bytes, task: bytes) -> None:
    """Handle a Redis 8.4 primary's report on the state of its migration. Raises ValueError.

    The format is ``id:source:target:operation:state:slots``. The keys of an unfinished import are
    hidden here, and are deleted if this replica takes over.
    """
    if option.upper() == b"SLOT-INFO":
        return  # the number of keys to expect, so that Redis can size its tables
    if option.upper() != b"ASM-TASK":
        raise ValueError(option)
    *_, operation, state, slots = task.decode().split(":")
    is_importing = operation == IMPORT and state not in ("completed", "canceled", "failed")
    ctx.node.service.trimmer.hide_for_primary(b"ASM-TASK", parse(slots) if is_importing else 0)


@command(
    "TRIMSLOTS",
    arity=-5,
    flags="write",
    group="server",
    acl="keyspace dangerous",
    since="8.4.0",
    complexity="O(N) where N is the number of keys.",
    usage="RANGES numranges startslot endslot [startslot endslot ...]",
)
def trimslots(ctx: ClusterContext, word: bytes, count: bytes, *bounds: bytes) -> Reply:
    """Deletes the keys of slots that this node does not serve."""
    if word.upper() != b"RANGES":
        raise Error("ERR missing ranges argument")
    if 2 * integer(count) != len(bounds):
        raise Error("ERR invalid number of ranges")
    service, slots = ctx.node.service, _slots(bounds)
    if ctx.session.trusted:
        # The keys must be gone before the next command of the stream, which may create them again.
        for key in keys.within(ctx.db, slots):
            ctx.ks.free(ctx.db.remove(key))
            ctx.db.changed(key, "trimslot")
        return OK
    cluster = service.cluster
    used = cluster.myself.shard.slots | of(cluster.importing) | service.slots_in_migration()
    for slot in members(slots & used):
        raise Error(f"ERR the slot {slot} is served by this node")
    service.trimmer.drop(slots)  # propagates UNLINK, which older replicas understand
    return OK


def adapt_to_stream(table: Table) -> None:
    """Wrap the commands that have another meaning when they come from the primary."""
    setslot = table.entries["CLUSTER"].children[b"SETSLOT"]
    setslot.handler = partial(_setslot_or_skip, setslot.handler)
    for name in ("GETSET", "GETDEL"):
        entry = table.entries[name]
        entry.handler = partial(_mirror_or_run, entry.handler)


def _setslot_or_skip(handler: Callable[..., Reply], ctx: ClusterContext, *words: bytes) -> Reply:
    """Run SETSLOT, unless a Valkey 8 primary has replicated it: the bus reports new owners."""
    return OK if ctx.session.from_primary else handler(ctx, *words)


def _mirror_or_run(
    handler: Callable[..., Reply], ctx: ClusterContext, key: bytes, *value: bytes
) -> Reply:
    """Run GETSET or GETDEL, which from our primary may update a mark (``trimming.py``)."""
    if ctx.session.from_primary and ctx.node.service.trimmer.mirror(key, next(iter(value), None)):
        return None
    return handler(ctx, key, *value)
