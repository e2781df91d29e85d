"""Sentinel's command handlers and command table.

The handlers parse arguments and build replies. The logic is in ``machine.py`` and ``admin.py``,
and the fields of the replies are in ``status.py``. A Sentinel also accepts some commands of a data
node (``_SHARED``), and has its own ROLE and PUBLISH.

Source: redis.io, "High availability with Redis Sentinel". The aliases with "primary" are Valkey's.
"""

import sys
from collections.abc import Callable, Iterable
from functools import cache
from typing import Any, Final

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
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.links import HELLO_CHANNEL
from pyredis.sentinel.model.votes import NO_CANDIDATE
from pyredis.sentinel.server import admin, explain, status
from pyredis.sentinel.server.service import SentinelContext, Service

command = CommandGroup("sentinel")

_LOOKUP_POLL_MS: Final = 10
# Another Sentinel's request waits at most so long for a DNS lookup, because that Sentinel's PINGs
# wait behind the request.
_LOOKUP_WAIT_MS: Final = 250
_ABOUT_DATA: Final = ("CLIENT NO-TOUCH", "CLIENT CAPA", "CLIENT IMPORT-SOURCE")
_SHARED: Final = frozenset(
    "ACL AUTH CLIENT COMMAND HELLO INFO PING PSUBSCRIBE PUNSUBSCRIBE SHUTDOWN SUBSCRIBE "
    "UNSUBSCRIBE".split()
)


@cache
def _catalog() -> Catalog:
    shared = catalog_of(acl, clients, connection, pubsub, tracking, introspection, server)
    chosen = [spec for spec in shared.specs() if spec.name.split(" ")[0] in _SHARED]
    chosen = [spec for spec in chosen if spec.name not in _ABOUT_DATA]
    return Catalog([*chosen, *catalog_of(sys.modules[__name__]).specs()])


def command_table(renamed: Iterable[tuple[str, str]] = ()) -> Table:
    """Return a new command table for a Sentinel, with its own call counters.

    ``renamed`` holds ``(old, new)`` command names. Raise ValueError if one cannot be applied.
    """
    table = Table(_catalog())
    for old, new in renamed:
        table.rename(encode(old), encode(new))
    return table


def subcommand[Handler: Callable[..., Any]](
    name: str, arity: int, since: str, usage: str = "", counted: str = "", **more: Any
) -> Callable[[Handler], Handler]:
    """Return the decorator that registers an administrative subcommand of SENTINEL.

    ``counted`` names what its time is proportional to, if that is not constant.
    """
    complexity = f"O(N) for N {counted}." if counted else "O(1)"
    facts = {"since": since, "usage": usage, "complexity": complexity, **more}
    return command(f"SENTINEL {name}", arity=arity, flags="admin", **facts)


def _unpack(ctx: SentinelContext) -> tuple[Service, Sentinel, int]:
    service = ctx.node.service
    return service, service.machine, service.now_ms


def _find(ctx: SentinelContext, name: bytes) -> tuple[Group, int]:
    return admin.find(ctx.node.service.machine, decode(name)), ctx.node.service.now_ms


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
    return [b"sentinel", [encode(name) for name in ctx.node.service.machine.groups]]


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


@subcommand("PRIMARIES", 2, "8.0.0", counted="groups")
@subcommand("MASTERS", 2, "2.8.4", counted="groups")
def masters(ctx: SentinelContext) -> Reply:
    """Returns the state of all monitored primaries."""
    _, machine, now_ms = _unpack(ctx)
    return [status.fields(group, now_ms, group.primary) for group in machine.groups.values()]


@subcommand("PRIMARY", 3, "8.0.0", "primary-name")
@subcommand("MASTER", 3, "2.8.4", "master-name")
def master(ctx: SentinelContext, name: bytes) -> Reply:
    """Returns the state of a monitored primary."""
    group, now_ms = _find(ctx, name)
    return status.fields(group, now_ms, group.primary)


@subcommand(
    "SLAVES",
    3,
    "2.8.0",
    "master-name",
    counted="replicas",
    deprecated="`SENTINEL REPLICAS`",
    deprecated_since="5.0.0",
)
@subcommand("REPLICAS", 3, "5.0.0", "master-name", counted="replicas")
def replicas(ctx: SentinelContext, name: bytes) -> Reply:
    """Returns the state of a primary's replicas, except those with replica-announced no."""
    group, now_ms = _find(ctx, name)
    return [
        status.fields(group, now_ms, node)
        for node in group.replicas.values()
        if node.report.is_announced
    ]


@subcommand("SENTINELS", 3, "2.8.4", "master-name", counted="Sentinels")
def sentinels(ctx: SentinelContext, name: bytes) -> Reply:
    """Returns the state of the other Sentinels of a group."""
    group, now_ms = _find(ctx, name)
    return [status.fields(group, now_ms, peer) for peer in group.peers.values()]


@subcommand("GET-PRIMARY-ADDR-BY-NAME", 3, "8.0.0", "primary-name")
@subcommand("GET-MASTER-ADDR-BY-NAME", 3, "2.8.4", "master-name")
def get_master_addr_by_name(ctx: SentinelContext, name: bytes) -> Reply:
    """Returns the address and port of a group's primary."""
    group = ctx.node.service.machine.groups.get(decode(name))
    if group is None:
        return NULL_ARRAY
    primary = group.announced_primary
    return [encode(group.host_of(primary)), b"%d" % primary.port]


@subcommand("MYID", 2, "6.2.0")
def myid(ctx: SentinelContext) -> Reply:
    """Returns the id of this Sentinel."""
    return encode(ctx.node.service.machine.settings.my_id)


@subcommand("CKQUORUM", 3, "2.8.4", "master-name")
def ckquorum(ctx: SentinelContext, name: bytes) -> Reply:
    """Checks whether enough Sentinels can be reached for a failover."""
    return Simple(admin.check_quorum(ctx.node.service.machine, decode(name)).encode())


@subcommand("INFO-CACHE", -3, "3.2.0", "master-name [master-name ...]", counted="servers")
def info_cache(ctx: SentinelContext, *names: bytes) -> Reply:
    """Returns the cached INFO of each server in the given groups, with its age in milliseconds."""
    _, machine, now_ms = _unpack(ctx)
    wanted = set(map(decode, names))
    found: list[Reply] = []
    for name, group in machine.groups.items():
        if name in wanted:
            found += [encode(name), status.info_cache(group, now_ms)]
    return found


@subcommand("PENDING-SCRIPTS", 2, "2.8.4", counted="scripts")
def pending_scripts(ctx: SentinelContext) -> Reply:
    """Returns the scripts that are running or queued."""
    _, machine, now_ms = _unpack(ctx)
    return status.pending_scripts(machine, now_ms)


@subcommand("WHY", 3, "7.0.0", "master-name", counted="servers and Sentinels")
def why(ctx: SentinelContext, name: bytes) -> Reply:
    """Explains what prevents a failover from starting or finishing, and lists recent votes."""
    _, machine, now_ms = _unpack(ctx)
    return explain.why(admin.find(machine, decode(name)), machine.tilt, now_ms)


# SENTINEL: requests between Sentinels


@subcommand("IS-PRIMARY-DOWN-BY-ADDR", 6, "8.0.0", "ip port current-epoch runid")
@subcommand("IS-MASTER-DOWN-BY-ADDR", 6, "2.8.4", "ip port current-epoch runid")
def is_master_down_by_addr(
    ctx: SentinelContext, host: bytes, port: bytes, epoch: bytes, run_id: bytes
) -> Reply | Block:
    """Returns whether this Sentinel sees a primary as down, and its vote if one is requested."""
    service, machine, now_ms = _unpack(ctx)
    number = integer(port)
    asked_epoch = integer(epoch)
    candidate = decode(run_id)
    admin.reject_control_characters("IS-MASTER-DOWN-BY-ADDR", [candidate], first_index=5)
    names = machine.shared.names
    if machine.settings.resolve_hostnames and not names.request(now_ms, decode(host)):
        # A name that is new to us may be our primary's. The command runs again after the lookup.
        no_vote = [0, encode(NO_CANDIDATE), 0]
        return Block((), now_ms + _LOOKUP_WAIT_MS, no_vote, retry_ms=now_ms + _LOOKUP_POLL_MS)
    is_down, leader, leader_epoch = machine.is_master_down(
        now_ms, decode(host), number, asked_epoch, candidate
    )
    service.finish()
    return [int(is_down), encode(leader or NO_CANDIDATE), leader_epoch]


# SENTINEL: administration


@subcommand("MONITOR", 6, "2.8.4", "name ip port quorum")
def monitor(
    ctx: SentinelContext, name: bytes, host: bytes, port: bytes, quorum: bytes
) -> Reply | Block:
    """Starts to monitor a primary."""
    service, machine, now_ms = _unpack(ctx)
    if not admin.monitor(machine, now_ms, *map(decode, (name, host, port, quorum))):
        # Only this client waits for the lookup; the command runs again until it has ended.
        return Block((), 0, NULL_ARRAY, retry_ms=now_ms + _LOOKUP_POLL_MS)
    return _saved(service)


@subcommand("REMOVE", 3, "2.8.4", "master-name")
def remove(ctx: SentinelContext, name: bytes) -> Reply:
    """Stops monitoring a primary."""
    service, machine, now_ms = _unpack(ctx)
    admin.remove(machine, now_ms, decode(name))
    return _saved(service)


@subcommand("RESET", 3, "2.8.4", "pattern", counted="groups")
def reset(ctx: SentinelContext, pattern: bytes) -> Reply:
    """Clears the replicas, Sentinels and failover state of matching groups; returns their count."""
    service, machine, now_ms = _unpack(ctx)
    count = admin.reset(machine, now_ms, decode(pattern))
    service.finish()
    return count


@subcommand(
    "SET",
    -5,
    "2.8.4",
    "master-name option value [option value ...]",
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


@subcommand("FAILOVER", -3, "2.8.4", "master-name [COORDINATED]")
def failover(ctx: SentinelContext, name: bytes, *mode: bytes) -> Reply:
    """Starts a manual failover. COORDINATED fails rather than lose writes."""
    service, machine, now_ms = _unpack(ctx)
    if len(mode) > 1:
        syntax_error()
    admin.failover(machine, now_ms, decode(name), *map(decode, mode))
    service.finish()
    return OK


@subcommand("FLUSHCONFIG", 2, "2.8.4")
def flushconfig(ctx: SentinelContext) -> Reply:
    """Rewrites the configuration file."""
    service, machine, _ = _unpack(ctx)
    machine.shared.save()
    return _saved(service)


@subcommand(
    "CONFIG",
    -4,
    "6.2.0",
    "<SET parameter value [parameter value ...] | GET parameter [parameter ...]>",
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
    # These are directives of every server, so it is the server that writes them to the file.
    general = admin.get_settings(machine, ["loglevel", *admin.OWN_SETTINGS])
    ctx.config.set([(decode(name), decode(value)) for name, value in general.items()])
    return _saved(service)


@subcommand("DEBUG", -2, "7.0.0", "[parameter value [parameter value ...]]")
def debug(ctx: SentinelContext, *words: bytes) -> Reply:
    """Returns or changes Sentinel's timing parameters, in milliseconds."""
    service, machine, now_ms = _unpack(ctx)
    if not words:
        return admin.get_periods(machine)
    admin.set_periods(machine, now_ms, list(map(decode, words)))
    service.finish()
    return OK


@subcommand(
    "SIMULATE-FAILURE", -3, "3.2.0", "[CRASH-AFTER-ELECTION | CRASH-AFTER-PROMOTION | HELP ...]"
)
def simulate_failure(ctx: SentinelContext, *modes: bytes) -> Reply:
    """Makes this Sentinel crash at a chosen point of the next failover that it leads."""
    service, machine, _ = _unpack(ctx)
    known = admin.simulate_failure(machine, list(map(decode, modes)))
    service.finish()
    return list(map(encode, known)) if known else OK


@command("SENTINEL HELP", arity=2, flags="loading stale", since="6.2.0", complexity="O(1)")
def help_(ctx: SentinelContext) -> Reply:
    """Describes the subcommands."""
    return help_reply(ctx, "SENTINEL")
