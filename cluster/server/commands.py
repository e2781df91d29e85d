"""The command table of a cluster node.

A standalone data node lists the cluster commands too, but rejects them. This module gives those
entries working handlers, mostly the functions of ``admin.py`` and ``status.py``. The actions that
a command causes are performed before its reply is sent.
"""

import sys
from collections.abc import Callable, Iterable
from functools import partial
from typing import TYPE_CHECKING, Final

from pyredis.cluster import configuration
from pyredis.cluster.migration import commands as migration
from pyredis.cluster.model import messages
from pyredis.cluster.model.messages import Publication
from pyredis.cluster.model.slots import slot_of
from pyredis.cluster.server import admin, explain, keys, slot_commands, status
from pyredis.commands.args import subcommand_error
from pyredis.commands.help import help_reply
from pyredis.commands.table import command_modules
from pyredis.config.config import encode
from pyredis.engine.sessions.session import Block
from pyredis.protocol.pattern_slots import cross_slot_sort_options
from pyredis.protocol.resp import OK, Error, Reply
from pyredis.protocol.specs.registry import CommandGroup, Handler, Override, Table

if TYPE_CHECKING:
    from pyredis.cluster.model.view import Cluster
    from pyredis.cluster.server.service import ClusterContext

command = CommandGroup("cluster")

_SUBCOMMANDS: Final[dict[str, Callable[..., Reply]]] = {
    "BUMPEPOCH": admin.bumpepoch,
    "COUNT-FAILURE-REPORTS": status.count_failure_reports,
    "FAILOVER": admin.failover,
    "FLUSHSLOTS": admin.flushslots,
    "FORGET": admin.forget,
    "LINKS": status.links,
    "REPLICATE": admin.replicate,
    "RESET": admin.reset,
    "SET-CONFIG-EPOCH": admin.set_config_epoch,
}
_ASSIGNMENTS: Final[dict[str, Callable[..., Reply]]] = {
    "ADDSLOTS": admin.addslots,
    "ADDSLOTSRANGE": admin.addslotsrange,
    "DELSLOTS": admin.delslots,
    "DELSLOTSRANGE": admin.delslotsrange,
}
"""The subcommands that cancel a migration of the slots that they change."""
_TIMELESS: Final[dict[str, Callable[..., Reply]]] = {
    "GETKEYSINSLOT": lambda ctx, slot, count: status.getkeysinslot(
        ctx.node.service.cluster, slot, count
    ),
    "KEYSLOT": lambda ctx, key: slot_of(key),
    "MYID": lambda ctx: status.myid(ctx.node.service.cluster),
    "MYSHARDID": lambda ctx: status.myshardid(ctx.node.service.cluster),
}
"""The handlers that neither read the clock nor cause actions, and so skip the state machine."""
_WITH_PORTS: Final[dict[str, Callable[..., Reply]]] = {
    "NODES": status.nodes,
    "REPLICAS": status.replicas,
    "SLAVES": status.replicas,
}
"""The subcommands whose reply has TLS or plaintext ports, matching the client's connection."""


def command_table(renamed: Iterable[tuple[str, str]] = ()) -> Table:
    """Build a cluster node's command table, with its own statistics. Raises ValueError."""
    modules = *command_modules(), sys.modules[__name__], slot_commands
    table = Table.of(*modules, overrides=_overrides())
    for old, new in renamed:
        table.rename(encode(old), encode(new))
    return table


def _overrides() -> dict[str, Override]:
    """Return the commands that work differently in cluster mode."""
    handlers: dict[str, Handler] = {
        **{f"CLUSTER {name}": _handler(subcommand) for name, subcommand in _SUBCOMMANDS.items()},
        **{
            f"CLUSTER {name}": partial(_assign, assignment)
            for name, assignment in _ASSIGNMENTS.items()
        },
        **{f"CLUSTER {name}": handler for name, handler in _TIMELESS.items()},
        **{
            f"CLUSTER {name}": _handler_with_ports(subcommand)
            for name, subcommand in _WITH_PORTS.items()
        },
        "CLUSTER COUNTKEYSINSLOT": _countkeysinslot,
        "CLUSTER HELP": lambda ctx: help_reply(ctx, "CLUSTER"),
        "CLUSTER INFO": _info,
        "CLUSTER MEET": _meet,
        "CLUSTER MIGRATION": migration.migration,
        "CLUSTER SAVECONFIG": _saveconfig,
        "CLUSTER SETSLOT": _setslot,
        "CLUSTER SHARDS": _shards,
        "CLUSTER SLOTS": _slots,
        "CLUSTER SYNCSLOTS": migration.syncslots,
        "TRIMSLOTS": migration.trimslots,
        "DBSIZE": _dbsize,
        "ASKING": asking,
        "READONLY": readonly,
        "READWRITE": readwrite,
        "PUBLISH": publish,
        "SPUBLISH": spublish,
    }
    return {
        **{name: _instead(handler) for name, handler in handlers.items()},
        **{name: partial(_unless, refusal) for name, refusal in _REFUSALS.items()},
        "HOTKEYS START": lambda usual: partial(usual, slot_of=slot_of),
    }


def _instead(handler: Handler) -> Override:
    return lambda usual: handler


# Commands that would access another database, or keys outside their slot


def _sort_refusal(*arguments: bytes) -> str:
    for word in cross_slot_sort_options(*arguments):
        return (
            f"ERR {word.decode()} option of SORT denied in Cluster mode when keys formed by "
            "the pattern may be in different slots."
        )
    return ""


_REFUSALS: Final[dict[str, Callable[..., str]]] = {
    "MOVE": lambda *arguments: "ERR MOVE is not allowed in cluster mode",
    "SORT": _sort_refusal,
    "SORT_RO": _sort_refusal,
    "SWAPDB": lambda *arguments: "ERR SWAPDB is not allowed in cluster mode",
}


def _unless(refusal: Callable[..., str], handler: Callable[..., Reply]) -> Callable[..., Reply]:
    def handle(ctx: ClusterContext, *arguments: bytes) -> Reply:
        if text := refusal(*arguments):
            raise Error(text)
        return handler(ctx, *arguments)

    return handle


def _handler(function: Callable[..., Reply]) -> Callable[..., Reply]:
    def handle(ctx: ClusterContext, *arguments: bytes) -> Reply:
        return _perform(ctx, function, *arguments)

    return handle


def _handler_with_ports(function: Callable[..., Reply]) -> Callable[..., Reply]:
    def handle(ctx: ClusterContext, *arguments: bytes) -> Reply:
        return _perform(ctx, partial(function, is_tls=_is_tls(ctx)), *arguments)

    return handle


def _is_tls(ctx: ClusterContext) -> bool:
    run = ctx.node.scripting.run if ctx.session.in_script else None
    return (ctx.session if run is None else run.caller).address.tls


def _slots(ctx: ClusterContext) -> Reply:
    resp3 = None if ctx.session.in_script else ctx.resp3
    return _perform(ctx, partial(status.slot_ranges, is_tls=_is_tls(ctx), resp3=resp3))


def _shards(ctx: ClusterContext) -> Reply:
    return _perform(ctx, partial(status.shards, is_encoded=not ctx.session.in_script))


def _meet(ctx: ClusterContext, *arguments: bytes) -> Reply:
    if len(arguments) > 3:
        subcommand_error(ctx)
    return _perform(ctx, admin.meet, *arguments)


def _setslot(ctx: ClusterContext, *arguments: bytes) -> Reply:
    """Run SETSLOT, unless a Valkey 8 primary has replicated it: the bus reports new owners."""
    if ctx.session.from_primary:
        return OK
    if ctx.engine.role == "master":
        migration.check_setslot(ctx.node.service.migrations, admin.slot_number(arguments[0]))
    return _perform(ctx, admin.setslot, *arguments)


def _assign(function: Callable[..., Reply], ctx: ClusterContext, *arguments: bytes) -> Reply:
    migrations = ctx.node.service.migrations

    def assign(cluster: Cluster) -> Reply:
        before = cluster.table.owned
        reply = function(cluster, *arguments)
        if migrations.task is not None and migrations.task.slots & (before ^ cluster.table.owned):
            migrations.cancel("slots configuration updated")
        return reply

    return _perform(ctx, assign)


def _dbsize(ctx: ClusterContext) -> Reply | Block:
    if not ctx.ks.hidden_slots:
        return len(ctx.db.data)
    return _with_slot_index(ctx, partial(keys.count_visible, ctx.db))


def _countkeysinslot(ctx: ClusterContext, slot: bytes) -> Reply | Block:
    cluster = ctx.node.service.cluster
    return _with_slot_index(ctx, partial(cluster.server.count_keys, status.counted_slot(slot)))


def _with_slot_index(ctx: ClusterContext, count: Callable[[], int]) -> Reply | Block:
    """Return ``count()``, or let the client wait for the next time slice of the index's build."""
    if not ctx.db.data or keys.prepare_index(ctx.db, ctx.engine.clock_ns):
        return count()
    # A transaction or script cannot wait. It gets the timeout reply, which builds the rest at once.
    return Block((), 0, on_timeout=count, retry_ms=ctx.monotonic_ms + 1)


def _info(ctx: ClusterContext) -> Reply:
    fields = migration.info_fields(ctx.node.service.migrations)
    return _perform(ctx, partial(status.info, migration=fields))


def _saveconfig(ctx: ClusterContext) -> Reply:
    """Write ``nodes.conf`` now. As in Redis, this is the one failed write that is not fatal."""
    service = ctx.node.service
    ctx.node.flush()  # The file must not be ahead of the AOF.
    try:
        service.shell.save(configuration.write(service.cluster), is_synced=True)
    except OSError as error:
        reason = error.strerror or error
        raise Error(f"ERR error saving the cluster node config: {reason}") from error
    return OK


def _perform(ctx: ClusterContext, function: Callable[..., Reply], *arguments: bytes) -> Reply:
    service = ctx.node.service
    cluster = service.machine.at(service.engine.monotonic_ms)
    try:
        return function(cluster, *arguments)
    finally:
        service.finish()


@command(
    "CLUSTER SLOT-STATS",
    arity=-4,
    flags="stale loading",
    tips="nondeterministic_output",
    since="8.2.0",
    valkey="8.0.0",
    complexity="O(N log N) for a shard with N slots.",
    usage="<SLOTSRANGE start-slot end-slot|ORDERBY metric [LIMIT limit] [ASC|DESC]>",
)
def slot_stats(ctx: ClusterContext, *arguments: bytes) -> Reply:
    """Returns the number of keys, and optionally the load, of the hash slots of this shard."""
    measured = ctx.node.service.slot_usage.metrics()
    found: Reply = _perform(ctx, partial(status.slot_stats, measured=measured), *arguments)
    return found


@command("CLUSTER WHY", arity=2, flags="stale loading", since="7.4.0", complexity="O(N)")
def why(ctx: ClusterContext) -> Reply:
    """Explains what keeps a failover from happening, and what the cluster would survive."""
    found: Reply = _perform(ctx, explain.why)
    assert isinstance(found, dict)
    service = ctx.node.service
    refusals = service.authenticator.refusals
    # A node that could not join has given up its attempts, and may be asked much later.
    if refusal := refusals.latest if len(service.cluster.nodes) == 1 else refusals.recent():
        found[b"bus"] = refusal.encode()
    return found


# Clients


def asking(ctx: ClusterContext) -> Reply:
    """Lets the next command use a hash slot that is being moved here."""
    ctx.node.service.admission.set_asking(ctx.session)
    return OK


def readonly(ctx: ClusterContext) -> Reply:
    """Lets this connection read from a replica."""
    ctx.node.service.admission.set_readonly(ctx.session, is_readonly=True)
    return OK


def readwrite(ctx: ClusterContext) -> Reply:
    """Ends READONLY for this connection."""
    ctx.node.service.admission.set_readonly(ctx.session, is_readonly=False)
    return OK


# Pub/Sub. The bus carries the messages to other nodes, so they are not replicated.


def publish(ctx: ClusterContext, channel: bytes, message: bytes) -> Reply:
    """Sends a message to the subscribers at all nodes; returns how many are here."""

    def send(cluster: Cluster) -> None:
        publication = Publication(channel, message)
        cluster.send(cluster.nodes.values(), messages.PUBLISH, publication)

    _perform(ctx, send)
    return ctx.engine.pubsub.publish(channel, message)


def spublish(ctx: ClusterContext, channel: bytes, message: bytes) -> Reply:
    """Sends a message to the subscribers at all nodes of this shard; returns how many are here."""

    def send(cluster: Cluster) -> None:
        shard = cluster.myself.shard
        nodes = [node for node in cluster.nodes.values() if node.shard is shard]
        cluster.send(nodes, messages.PUBLISHSHARD, Publication(channel, message))

    _perform(ctx, send)
    return ctx.engine.pubsub.spublish(channel, message)
