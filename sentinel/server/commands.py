"""Sentinel's command handlers and command table.

The handlers parse arguments and build replies. The logic is in ``machine.py`` and ``admin.py``,
and the fields of the replies are in ``status.py``. A Sentinel also accepts some commands of a data
node (``_SHARED``), and has its own ROLE and PUBLISH.

Source: redis.io, "High availability with Redis Sentinel". The aliases with "primary" are Valkey's.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable
from functools import cache
from typing import Final

from pyredis.commands.args import integer, syntax_error
from pyredis.commands.connection import acl, clients, connection, pubsub, tracking
from pyredis.commands.help import help_reply
from pyredis.commands.server import introspection, server
from pyredis.config.config import decode, encode
from pyredis.engine.sessions.session import Block
from pyredis.protocol.resp import NULL_ARRAY, OK, Error, Reply, Simple
from pyredis.protocol.specs.registry import Catalog, CommandGroup, Table, catalog_of
from pyredis.protocol.specs.secrets import after_words
from pyredis.sentinel.machine import Sentinel
from pyredis.sentinel.model.links import HELLO_CHANNEL
from pyredis.sentinel.model.votes import NO_CANDIDATE
from pyredis.sentinel.server import admin, explain, status
from pyredis.sentinel.server.service import SentinelContext, Service

command = CommandGroup("sentinel")

_LOOKUP_POLL_MS: Final = 10
_SHARED: Final = frozenset(
    "ACL AUTH CLIENT COMMAND HELLO INFO PING PSUBSCRIBE PUNSUBSCRIBE SHUTDOWN SUBSCRIBE "
    "UNSUBSCRIBE".split()
)


@cache
def _catalog() -> Catalog:
    shared = catalog_of(acl, clients, connection, pubsub, tracking, introspection, server)
    chosen = [spec for spec in shared.specs() if spec.name.split(" ")[0] in _SHARED]
    return Catalog([*chosen, *catalog_of(sys.modules[__name__]).specs()])


def command_table(renamed: Iterable[tuple[str, str]] = ()) -> Table:
    """Return a new command table for a Sentinel, with its own call counters.

    ``renamed`` holds ``(old, new)`` command names. Raise ValueError if one cannot be applied.
    """
    table = Table(_catalog())
    for old, new in renamed:
        table.rename(encode(old), encode(new))
    return table


def _unpack(ctx: SentinelContext) -> tuple[Service, Sentinel, int]:
    service = ctx.node.service
    return service, service.machine, service.now_ms


def _saved(service: Service) -> Reply:
    """Save the pending changes and return OK, or raise Error if the file cannot be written."""
    service.finish()
    if service.flush():
        raise Error("ERR Failed to save config file. Check server logs.")
    return OK


# Sentinel's versions of general commands


@command(
    "ROLE",
    arity=1,
    flags="noscript loading stale fast",
    acl="admin dangerous",
    since="2.8.12",
    complexity="O(1)",
    group="server",
)
def role(ctx: SentinelContext) -> Reply:
    """Returns the word "sentinel" and the names of the monitored primaries."""
    return [b"sentinel", [encode(name) for name in _unpack(ctx)[1].groups]]


@command(
    "PUBLISH",
    arity=3,
    flags="pubsub loading stale fast",
    since="2.0.0",
    complexity="O(1)",
    usage="channel message",
    group="pubsub",
)
def publish(ctx: SentinelContext, channel: bytes, message: bytes) -> Reply:
    """Accepts a hello message from another Sentinel. Other channels are rejected."""
    service, machine, now_ms = _unpack(ctx)
    if channel != HELLO_CHANNEL:
        raise Error("ERR Only HELLO messages are accepted by Sentinel instances.")
    machine.on_hello(now_ms, message)
    service.finish()
    return 1


# SENTINEL: queries


@command("SENTINEL", arity=-2, flags="admin", since="2.8.4", complexity="Depends on subcommand.")
def sentinel(ctx: SentinelContext) -> Reply:
    """Shows monitored groups and changes how they are monitored."""
    raise Error("ERR wrong number of arguments for 'sentinel' command")


@command("SENTINEL PRIMARIES", arity=2, flags="admin", since="8.0.0", complexity="O(N)")
@command("SENTINEL MASTERS", arity=2, flags="admin", since="2.8.4", complexity="O(N)")
def masters(ctx: SentinelContext) -> Reply:
    """Returns the state of all monitored primaries."""
    _, machine, now_ms = _unpack(ctx)
    return [status.fields(group, now_ms, group.primary) for group in machine.groups.values()]


@command(
    "SENTINEL PRIMARY",
    arity=3,
    flags="admin",
    since="8.0.0",
    complexity="O(1)",
    usage="primary-name",
)
@command(
    "SENTINEL MASTER",
    arity=3,
    flags="admin",
    since="2.8.4",
    complexity="O(1)",
    usage="master-name",
)
def master(ctx: SentinelContext, name: bytes) -> Reply:
    """Returns the state of a monitored primary."""
    _, machine, now_ms = _unpack(ctx)
    group = admin.find(machine, decode(name))
    return status.fields(group, now_ms, group.primary)


@command(
    "SENTINEL SLAVES",
    arity=3,
    flags="admin",
    since="2.8.0",
    complexity="O(N) where N is the number of replicas",
    usage="master-name",
    deprecated="`SENTINEL REPLICAS`",
    deprecated_since="5.0.0",
)
@command(
    "SENTINEL REPLICAS",
    arity=3,
    flags="admin",
    since="5.0.0",
    complexity="O(N) where N is the number of replicas",
    usage="master-name",
)
def replicas(ctx: SentinelContext, name: bytes) -> Reply:
    """Returns the state of a primary's replicas, except those with replica-announced no."""
    _, machine, now_ms = _unpack(ctx)
    group = admin.find(machine, decode(name))
    return [
        status.fields(group, now_ms, node)
        for node in group.replicas.values()
        if node.report.is_announced
    ]


@command(
    "SENTINEL SENTINELS",
    arity=3,
    flags="admin",
    since="2.8.4",
    complexity="O(N) where N is the number of Sentinels",
    usage="master-name",
)
def sentinels(ctx: SentinelContext, name: bytes) -> Reply:
    """Returns the state of the other Sentinels of a group."""
    _, machine, now_ms = _unpack(ctx)
    group = admin.find(machine, decode(name))
    return [status.fields(group, now_ms, peer) for peer in group.peers.values()]


@command(
    "SENTINEL GET-PRIMARY-ADDR-BY-NAME",
    arity=3,
    flags="admin",
    since="8.0.0",
    complexity="O(1)",
    usage="primary-name",
)
@command(
    "SENTINEL GET-MASTER-ADDR-BY-NAME",
    arity=3,
    flags="admin",
    since="2.8.4",
    complexity="O(1)",
    usage="master-name",
)
def get_master_addr_by_name(ctx: SentinelContext, name: bytes) -> Reply:
    """Returns the address and port of a group's primary."""
    group = _unpack(ctx)[1].groups.get(decode(name))
    if group is None:
        return NULL_ARRAY
    return [encode(group.host_of(group.primary)), b"%d" % group.primary.port]


@command("SENTINEL MYID", arity=2, flags="admin", since="6.2.0", complexity="O(1)")
def myid(ctx: SentinelContext) -> Reply:
    """Returns the id of this Sentinel."""
    return encode(_unpack(ctx)[1].settings.my_id)


@command(
    "SENTINEL CKQUORUM",
    arity=3,
    flags="admin",
    since="2.8.4",
    complexity="O(1)",
    usage="master-name",
)
def ckquorum(ctx: SentinelContext, name: bytes) -> Reply:
    """Checks whether enough Sentinels can be reached for a failover."""
    return Simple(admin.check_quorum(_unpack(ctx)[1], decode(name)).encode())


@command(
    "SENTINEL INFO-CACHE",
    arity=-3,
    flags="admin",
    since="3.2.0",
    complexity="O(N) where N is the number of servers",
    usage="master-name [master-name ...]",
)
def info_cache(ctx: SentinelContext, *names: bytes) -> Reply:
    """Returns the cached INFO of each server in the given groups, with its age in milliseconds."""
    _, machine, now_ms = _unpack(ctx)
    wanted = set(map(decode, names))
    found: list[Reply] = []
    for name, group in machine.groups.items():
        if name in wanted:
            found += [encode(name), status.info_cache(group, now_ms)]
    return found


@command("SENTINEL PENDING-SCRIPTS", arity=2, flags="admin", since="2.8.4", complexity="O(N)")
def pending_scripts(ctx: SentinelContext) -> Reply:
    """Returns the scripts that are running or queued."""
    _, machine, now_ms = _unpack(ctx)
    return status.pending_scripts(machine, now_ms)


@command(
    "SENTINEL WHY",
    arity=3,
    flags="admin",
    since="7.0.0",
    complexity="O(N) where N is the number of servers and Sentinels",
    usage="master-name",
)
def why(ctx: SentinelContext, name: bytes) -> Reply:
    """Explains what prevents a failover from starting or finishing, and lists recent votes."""
    _, machine, now_ms = _unpack(ctx)
    return explain.why(admin.find(machine, decode(name)), machine.tilt, now_ms)


# SENTINEL: requests between Sentinels


@command(
    "SENTINEL IS-PRIMARY-DOWN-BY-ADDR",
    arity=6,
    flags="admin",
    since="8.0.0",
    complexity="O(1)",
    usage="ip port current-epoch runid",
)
@command(
    "SENTINEL IS-MASTER-DOWN-BY-ADDR",
    arity=6,
    flags="admin",
    since="2.8.4",
    complexity="O(1)",
    usage="ip port current-epoch runid",
)
def is_master_down_by_addr(
    ctx: SentinelContext, host: bytes, port: bytes, epoch: bytes, run_id: bytes
) -> Reply:
    """Returns whether this Sentinel sees a primary as down, and its vote if one is requested."""
    service, machine, now_ms = _unpack(ctx)
    number, asked_epoch = integer(port), integer(epoch)
    candidate = decode(run_id)
    # Only the ID needs this check. The empty words give it its index in the error message.
    admin.reject_control_characters("IS-MASTER-DOWN-BY-ADDR", ("", "", "", candidate))
    if candidate != NO_CANDIDATE:
        service.candidates.append(ctx.session)
    is_down, leader, leader_epoch = machine.is_master_down(
        now_ms, decode(host), number, asked_epoch, candidate
    )
    service.finish()
    return [int(is_down), encode(leader or NO_CANDIDATE), leader_epoch]


# SENTINEL: administration


@command(
    "SENTINEL MONITOR",
    arity=6,
    flags="admin",
    since="2.8.4",
    complexity="O(1)",
    usage="name ip port quorum",
)
def monitor(
    ctx: SentinelContext, name: bytes, host: bytes, port: bytes, quorum: bytes
) -> Reply | Block:
    """Starts to monitor a primary."""
    service, machine, now_ms = _unpack(ctx)
    if not admin.monitor(machine, now_ms, *map(decode, (name, host, port, quorum))):
        # Only this client waits for the lookup; the command runs again until it has ended.
        return Block((), 0, NULL_ARRAY, retry_ms=now_ms + _LOOKUP_POLL_MS)
    return _saved(service)


@command(
    "SENTINEL REMOVE",
    arity=3,
    flags="admin",
    since="2.8.4",
    complexity="O(1)",
    usage="master-name",
)
def remove(ctx: SentinelContext, name: bytes) -> Reply:
    """Stops monitoring a primary."""
    service, machine, now_ms = _unpack(ctx)
    admin.remove(machine, now_ms, decode(name))
    return _saved(service)


@command(
    "SENTINEL RESET",
    arity=3,
    flags="admin",
    since="2.8.4",
    complexity="O(N) where N is the number of groups",
    usage="pattern",
)
def reset(ctx: SentinelContext, pattern: bytes) -> Reply:
    """Clears the replicas, Sentinels and failover state of matching groups; returns their count."""
    service, machine, now_ms = _unpack(ctx)
    count = admin.reset(machine, now_ms, decode(pattern))
    service.finish()
    return count


@command(
    "SENTINEL SET",
    arity=-5,
    flags="admin",
    since="2.8.4",
    complexity="O(1)",
    usage="master-name option value [option value ...]",
    secrets=after_words(auth_pass=1),
)
def set_(ctx: SentinelContext, name: bytes, *words: bytes) -> Reply:
    """Changes settings of a group."""
    service, machine, now_ms = _unpack(ctx)
    try:
        admin.set_options(machine, now_ms, decode(name), list(map(decode, words)))
    except Error:
        service.finish()  # what was changed before the bad option stays
        raise
    return _saved(service)


@command(
    "SENTINEL FAILOVER",
    arity=-3,
    flags="admin",
    since="2.8.4",
    complexity="O(1)",
    usage="master-name [COORDINATED]",
)
def failover(ctx: SentinelContext, name: bytes, *mode: bytes) -> Reply:
    """Starts a manual failover. COORDINATED loses no writes, but needs a healthy primary."""
    service, machine, now_ms = _unpack(ctx)
    if len(mode) > 1:
        syntax_error()
    admin.failover(machine, now_ms, decode(name), *map(decode, mode))
    service.finish()
    return OK


@command("SENTINEL FLUSHCONFIG", arity=2, flags="admin", since="2.8.4", complexity="O(1)")
def flushconfig(ctx: SentinelContext) -> Reply:
    """Rewrites the configuration file."""
    service, machine, _ = _unpack(ctx)
    machine.shared.save()
    return _saved(service)


@command(
    "SENTINEL CONFIG",
    arity=-4,
    flags="admin",
    since="6.2.0",
    complexity="O(1)",
    usage="<SET parameter value [parameter value ...] | GET parameter [parameter ...]>",
    secrets=after_words(sentinel_pass=1),
)
def config(ctx: SentinelContext, action: bytes, *words: bytes) -> Reply:
    """Returns or changes Sentinel's global settings."""
    service, machine, now_ms = _unpack(ctx)
    arguments = list(map(decode, words))
    if action.upper() == b"GET":
        return admin.get_settings(machine, arguments)
    if action.upper() != b"SET" or len(arguments) < 2:
        raise Error(
            "ERR Only SENTINEL CONFIG GET <param> [<param> <param> ...] / "
            "SET <param> <value> [<param> <value> ...] are supported."
        )
    admin.set_settings(machine, now_ms, arguments)
    ctx.config.set([("loglevel", machine.settings.loglevel)])
    return _saved(service)


@command(
    "SENTINEL DEBUG",
    arity=-2,
    flags="admin",
    since="7.0.0",
    complexity="O(1)",
    usage="[parameter value [parameter value ...]]",
)
def debug(ctx: SentinelContext, *words: bytes) -> Reply:
    """Returns or changes Sentinel's timing parameters, in milliseconds."""
    service, machine, _ = _unpack(ctx)
    if not words:
        return admin.get_periods(machine)
    admin.set_periods(machine, list(map(decode, words)))
    service.finish()
    return OK


@command(
    "SENTINEL SIMULATE-FAILURE",
    arity=-3,
    flags="admin",
    since="3.2.0",
    complexity="O(1)",
    usage="[CRASH-AFTER-ELECTION | CRASH-AFTER-PROMOTION | HELP ...]",
)
def simulate_failure(ctx: SentinelContext, *modes: bytes) -> Reply:
    """Makes this Sentinel crash at a chosen point of the next failover that it leads."""
    service, machine, _ = _unpack(ctx)
    known = admin.simulate_failure(machine, list(map(decode, modes)))
    service.finish()
    return list(map(encode, known)) or OK


@command("SENTINEL HELP", arity=2, flags="loading stale", since="6.2.0", complexity="O(1)")
def help_(ctx: SentinelContext) -> Reply:
    """Describes the subcommands."""
    return help_reply(ctx, "SENTINEL")
