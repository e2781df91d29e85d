"""The CLIENT command, which inspects and controls connections, and MONITOR.

CLIENT KILL closes another client immediately: that client is removed from all queues and channels
and receives nothing more. A client that kills itself still gets its reply.
"""

from collections.abc import Iterable
from typing import Final

from pyredis.commands.args import INT64_MAX, integer, subcommand_error, syntax_error
from pyredis.commands.connection.client_filters import has_filter, matching
from pyredis.commands.connection.connection import check_name
from pyredis.commands.help import help_reply
from pyredis.engine.context import Context
from pyredis.engine.sessions.session import REPLY_OFF, REPLY_ON, REPLY_SKIP_NEXT, Session
from pyredis.node.context import NodeContext
from pyredis.protocol.resp import NO_REPLY, OK, Error, Reply, Verbatim
from pyredis.protocol.specs.registry import CommandGroup

command = CommandGroup("connection", acl="connection")

_BY_COMMAND: Final = "client"  # identifies pauses started by CLIENT PAUSE


def _text(value: bytes) -> str:
    return value.decode("utf-8", "surrogateescape")


@command("CLIENT", arity=-2, acl="", since="2.4.0", complexity="Depends on subcommand.")
def client(ctx: Context) -> Reply:
    """Shows and controls the connections of clients."""
    raise Error("ERR wrong number of arguments for 'client' command")


@command(
    "CLIENT LIST",
    arity=-2,
    flags="admin noscript loading stale",
    tips="nondeterministic_output",
    since="2.4.0",
    complexity="O(N) to examine N connections.",
    usage="[TYPE <NORMAL | MASTER | REPLICA | PUBSUB>] [ID client-id [client-id ...]]",
    history=[
        ("2.8.12", "Added the unique `id` field."),
        ("5.0.0", "Added the `TYPE` filter."),
        ("6.0.0", "Added the `user` field."),
        ("6.2.0", "Takes the `ID` filter. Shows `laddr`, `redir`, `argv-mem` and `tot-mem`."),
        ("7.0.0", "Shows `resp`, `multi-mem`, `rbs` and `rbp`."),
        ("7.0.3", "Shows `ssub`."),
        ("7.2.0", "Shows `lib-name` and `lib-ver`."),
        ("7.4.0", "Shows `watch`."),
        ("8.0.0", "Shows `io-thread`."),
    ],
)
def client_list(ctx: NodeContext, *options: bytes) -> Reply:
    """Returns one line of information per connection, optionally only for those that match filters.

    ``client_filters.py`` describes the filters, which include those of Valkey.
    """
    sessions = ctx.engine.sessions
    chosen: Iterable[Session]
    if len(options) > 1 and options[0].upper() == b"ID" and not has_filter(options[1:]):
        numbers = [integer(option, "ERR Invalid client ID") for option in options[1:]]
        chosen = [sessions[number] for number in numbers if number in sessions]
    else:
        chosen = matching(ctx, options, skips_me=False)
    return Verbatim(b"\n".join([*map(ctx.describe, chosen), b""]))


@command(
    "CLIENT INFO",
    arity=2,
    flags="noscript loading stale",
    tips="nondeterministic_output",
    since="6.2.0",
    complexity="O(1)",
)
def client_info(ctx: Context) -> Reply:
    """Returns information about this connection, in the format of CLIENT LIST."""
    return Verbatim(ctx.describe(ctx.session) + b"\n")


# The client's own name and modes


@command("CLIENT ID", arity=2, flags="noscript loading stale", since="5.0.0", complexity="O(1)")
def client_id(ctx: Context) -> Reply:
    """Returns the unique ID of this connection."""
    return ctx.session.id


@command(
    "CLIENT GETNAME", arity=2, flags="noscript loading stale", since="2.6.9", complexity="O(1)"
)
def client_getname(ctx: Context) -> Reply:
    """Returns the name that the connection was given."""
    return ctx.session.name or None


@command(
    "CLIENT SETNAME",
    arity=3,
    flags="noscript loading stale",
    tips="request_policy:all_nodes response_policy:all_succeeded",
    since="2.6.9",
    complexity="O(1)",
    usage="connection-name",
)
def client_setname(ctx: Context, name: bytes) -> Reply:
    """Names the connection; an empty name removes the old one."""
    ctx.session.name = check_name(name, "Client names")
    return OK


@command(
    "CLIENT SETINFO",
    arity=4,
    flags="noscript loading stale",
    tips="request_policy:all_nodes response_policy:all_succeeded",
    since="7.2.0",
    complexity="O(1)",
    usage="<LIB-NAME libname | LIB-VER libver>",
)
def client_setinfo(ctx: Context, attribute: bytes, value: bytes) -> Reply:
    """Records the name and version of the client library."""
    word = attribute.lower()
    if word == b"lib-name":
        ctx.session.lib_name = check_name(value, "lib-name")
    elif word == b"lib-ver":
        ctx.session.lib_ver = check_name(value, "lib-ver")
    else:
        raise Error(f"ERR Unrecognized option '{_text(attribute)}'")
    return OK


def _on(word: bytes) -> bool:
    word = word.upper()
    if word not in (b"ON", b"OFF"):
        syntax_error()
    return word == b"ON"


@command(
    "CLIENT NO-EVICT",
    arity=3,
    flags="admin noscript loading stale",
    since="7.0.0",
    complexity="O(1)",
    usage="<ON | OFF>",
)
def client_no_evict(ctx: Context, enabled: bytes) -> Reply:
    """Sets whether this connection is exempt from client eviction."""
    ctx.session.no_evict = _on(enabled)
    return OK


@command(
    "CLIENT NO-TOUCH",
    arity=3,
    flags="noscript loading stale",
    since="7.2.0",
    complexity="O(1)",
    usage="<ON | OFF>",
)
def client_no_touch(ctx: Context, enabled: bytes) -> Reply:
    """Sets whether this connection's commands leave the LRU/LFU data of keys unchanged."""
    ctx.session.no_touch = _on(enabled)
    return OK


@command(
    "CLIENT REPLY",
    arity=3,
    flags="noscript loading stale",
    since="3.2.0",
    complexity="O(1)",
    usage="<ON | OFF | SKIP>",
)
def client_reply(ctx: Context, mode: bytes) -> Reply:
    """Turns replies on or off, or skips the next one. Only ON is answered."""
    session = ctx.session
    word = mode.upper()
    before = session.reply_mode
    if word == b"ON":
        session.reply_mode = REPLY_ON
    elif word == b"OFF":
        session.reply_mode = REPLY_OFF
    elif word != b"SKIP":
        syntax_error()
    elif session.reply_mode != REPLY_OFF:
        session.reply_mode = REPLY_SKIP_NEXT
    if session.reply_mode != before:
        ctx.engine.refresh(session)
    return OK if word == b"ON" else NO_REPLY


@command(
    "CLIENT CAPA",
    arity=-3,
    flags="noscript loading stale allow_busy",
    valkey="8.0.0",
    complexity="O(1)",
    usage="capability [capability ...]",
)
def client_capa(ctx: Context, *capabilities: bytes) -> Reply:
    """Declares what the client can handle; unknown capabilities are ignored. From Valkey.

    With ``redirect``, a replica outside a cluster answers writes, and reads unless READONLY was
    sent, with the error ``REDIRECT host:port``, the address of its primary.
    """
    if b"redirect" in map(bytes.lower, capabilities):
        ctx.session.follows_redirects = True
        ctx.engine.refresh(ctx.session)
    return OK


@command(
    "CLIENT IMPORT-SOURCE",
    arity=3,
    flags="noscript loading stale",
    valkey="8.1.0",
    complexity="O(1)",
    usage="enabled=<ON | OFF>",
)
def client_import_source(ctx: Context, mode: bytes) -> Reply:
    """Marks the connection of a tool that copies data into this server. From Valkey.

    With ``import-mode yes`` the server neither expires nor evicts keys, because the source of the
    data does that. The tool's commands then also find the keys whose time has passed.
    """
    if not ctx.config.import_mode and mode.upper() != b"OFF":
        raise Error("ERR Server is not in import mode")
    if mode.upper() not in (b"ON", b"OFF"):
        syntax_error()
    ctx.session.is_import_source = mode.upper() == b"ON"
    ctx.engine.refresh(ctx.session)
    return OK


# Controlling other clients


@command(
    "CLIENT KILL",
    arity=-3,
    flags="admin noscript loading stale",
    since="2.4.0",
    complexity="O(N) to examine N connections.",
    usage="filter=<old-format=ip:port | new-format=<[ID client-id] | "
    "[TYPE <NORMAL | MASTER | SLAVE | REPLICA | PUBSUB>] | [USER username] | [ADDR addr=ip:port] | "
    "[LADDR laddr=ip:port] | [SKIPME <YES | NO>] | [MAXAGE maxage] "
    "[[ID client-id] | "
    "[TYPE <NORMAL | MASTER | SLAVE | REPLICA | PUBSUB>] | [USER username] | [ADDR ip:port] | "
    "[LADDR ip:port] | [SKIPME <YES | NO>] | [MAXAGE maxage] ...]>>",
    history=[
        ("2.8.12", "Added filters, which can match any number of clients."),
        ("2.8.12", "Added the `ID` and `TYPE` filters."),
        ("3.2.0", "`TYPE` accepts `MASTER`."),
        ("5.0.0", "`TYPE` accepts `REPLICA`, the new name for `slave`."),
        ("6.2.0", "Added the `LADDR` filter."),
        ("7.4.0", "Added the `MAXAGE` filter."),
    ],
)
def client_kill(ctx: NodeContext, *filters: bytes) -> Reply:
    """Closes the connections that match all filters."""
    if len(filters) == 1:
        address = _text(filters[0])
        found = [
            session for session in ctx.engine.sessions.values() if session.address.peer == address
        ]
        if not found:
            raise Error("ERR No such client")
    else:
        found = matching(ctx, filters, skips_me=True)
    for session in found:
        ctx.engine.kill(session)
    return OK if len(filters) == 1 else len(found)


@command(
    "CLIENT UNBLOCK",
    arity=-3,
    flags="admin noscript loading stale",
    since="5.0.0",
    complexity="O(log N) at most, with N blocked clients. The ID is found in a hash table.",
    usage="client-id [TIMEOUT | ERROR]",
)
def client_unblock(ctx: Context, number: bytes, *reason: bytes) -> Reply:
    """Ends another client's blocking command, as if it had timed out or with an error."""
    if len(reason) > 1:
        subcommand_error(ctx)
    word = reason[0].upper() if reason else b"TIMEOUT"
    if word not in (b"TIMEOUT", b"ERROR"):
        raise Error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
    session = ctx.engine.sessions.get(integer(number))
    if session is None or session.postponed:
        return 0
    if word == b"ERROR":
        error = "UNBLOCKED client unblocked via CLIENT UNBLOCK"
        return int(ctx.engine.unblocker.unblock(session, error=error))
    return int(ctx.engine.unblocker.unblock(session))


@command(
    "CLIENT PAUSE",
    arity=-3,
    flags="admin noscript loading stale",
    since="3.0.0",
    complexity="O(1)",
    usage="timeout [WRITE | ALL]",
    history=[("6.2.0", "Added the `WRITE` and `ALL` modes.")],
)
def client_pause(ctx: Context, timeout: bytes, *mode: bytes) -> Reply:
    """Suspends all client commands, or only writes, for a number of milliseconds."""
    if len(mode) > 1:
        subcommand_error(ctx)
    word = mode[0].upper() if mode else b"ALL"
    if word not in (b"WRITE", b"ALL"):
        raise Error("ERR CLIENT PAUSE mode must be WRITE or ALL")
    duration_ms = integer(timeout, "ERR timeout is not an integer or out of range")
    if duration_ms < 0:
        raise Error("ERR timeout is negative")
    if duration_ms > INT64_MAX - ctx.now_ms:
        raise Error("ERR timeout is out of range")
    if duration_ms:  # a pause of 0 ms must not delay even the rest of this pipeline
        ctx.engine.unblocker.set_pause(
            _BY_COMMAND, ctx.monotonic_ms + duration_ms, all_commands=word == b"ALL"
        )
    return OK


@command(
    "CLIENT UNPAUSE",
    arity=2,
    flags="admin noscript loading stale",
    since="6.2.0",
    complexity="O(N) to resume N clients.",
)
def client_unpause(ctx: Context) -> Reply:
    """Resumes the clients that were paused by CLIENT PAUSE."""
    if _BY_COMMAND in ctx.engine.pause.reasons:
        ctx.engine.unblocker.lift_pause(_BY_COMMAND)
    return OK


@command("CLIENT HELP", arity=2, flags="loading stale", since="5.0.0", complexity="O(1)")
def client_help(ctx: Context) -> Reply:
    """Describes the subcommands."""
    return help_reply(ctx, "CLIENT")


@command(
    "MONITOR",
    arity=1,
    flags="admin noscript loading stale",
    acl="",
    group="server",
    since="1.0.0",
    complexity="",
)
def monitor(ctx: Context) -> Reply:
    """Streams every command that the server processes to this client."""
    session = ctx.session
    engine = ctx.engine
    if ctx.ks.unit.depth:
        raise Error("ERR MONITOR isn't allowed for DENY BLOCKING client")
    if session.receives_stream:
        return NO_REPLY
    session.monitor = True
    engine.monitors[session] = None
    engine.refresh_all()
    return OK
