"""Connection commands: PING, ECHO, AUTH, HELLO, QUIT, RESET and SELECT.

Authentication is delegated to `pyredis.engine.acl.enforcer`. Passwords are redacted in MONITOR
output and in the slow log.
"""

import re
from functools import lru_cache
from typing import Final

from pyredis.commands.args import INT64_MAX, INT64_MIN, integer_in, syntax_error
from pyredis.commands.server.modules import modules_of
from pyredis.config import kinds
from pyredis.engine.acl.users import DEFAULT, INTERNAL_USER
from pyredis.engine.context import Context
from pyredis.engine.engine import Role, ServerMode
from pyredis.engine.sessions.session import REPLY_ON, REPLY_SKIP
from pyredis.node.context import NodeContext
from pyredis.protocol.resp import OK, PONG, EncodedReply, Error, Reply, Simple, encode
from pyredis.protocol.specs.registry import CommandGroup
from pyredis.protocol.specs.releases import Release
from pyredis.protocol.specs.secrets import after_words, all_from

command = CommandGroup("connection", acl="connection")

INT32_MIN: Final = -(1 << 31)
INT32_MAX: Final = (1 << 31) - 1

_RESET: Final = Simple(b"RESET")
_NOT_IN_NAME: Final = re.compile(rb"[^!-~]")
_WRONG_PASSWORD: Final = "WRONGPASS invalid username-password pair or user is disabled."
_NO_PASSWORD: Final = (
    "ERR AUTH <password> called without any password configured for the default user. "
    "Are you sure your configuration is correct?"
)
_HELLO_FIRST_AUTH: Final = (
    "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO "
    "<proto> AUTH <user> <pass> option can be used to authenticate the client and select the "
    "RESP protocol version at the same time"
)


@command(
    "PING",
    arity=-1,
    flags="fast",
    tips="request_policy:all_shards response_policy:all_succeeded",
    since="1.0.0",
    complexity="O(1)",
    usage="[message]",
)
def ping(ctx: Context, *message: bytes) -> Reply:
    """Returns PONG, or the given message."""
    if len(message) > 1:
        raise Error("ERR wrong number of arguments for 'ping' command")
    session = ctx.session
    if not session.resp3 and session.kind == "pubsub":
        return [b"pong", message[0] if message else b""]
    return message[0] if message else PONG


@command(
    "ECHO",
    arity=2,
    flags="loading stale fast",
    since="1.0.0",
    complexity="O(1)",
    usage="message",
)
def echo(ctx: Context, message: bytes) -> Reply:
    """Returns its argument."""
    return message


@command(
    "AUTH",
    arity=-2,
    flags="noscript loading stale fast no_auth allow_busy",
    since="1.0.0",
    complexity="O(N) for a user with N passwords.",
    usage="[username] password",
    history=[("6.0.0", "Added the `username` argument, for ACL users.")],
    secrets=all_from(1),
)
def auth(ctx: NodeContext, *credentials: bytes) -> Reply:
    """Authenticates the connection as a user."""
    if len(credentials) > 2:
        syntax_error()
    if len(credentials) == 1:
        if ctx.node.acl.default.nopass:
            raise Error(_NO_PASSWORD)
        credentials = (DEFAULT, *credentials)
    if credentials[0] == INTERNAL_USER:
        ctx.node.login_internal(ctx.session, credentials[1])
    elif not ctx.node.enforcer.login(ctx.session, "AUTH", *credentials):
        raise Error(_WRONG_PASSWORD)
    return OK


@command(
    "HELLO",
    arity=-1,
    flags="noscript loading stale fast no_auth allow_busy",
    since="6.0.0",
    complexity="O(1)",
    usage="[protover [AUTH username password] [SETNAME clientname]]",
    history=[
        ("6.2.0", "`protover` is optional; without it, the command only describes the connection.")
    ],
    secrets=after_words(auth=2),
)
def hello(ctx: NodeContext, protover: bytes | None = None, *options: bytes) -> Reply:
    """Selects the protocol version, and optionally authenticates and names the client.

    All options are parsed before any takes effect, so a failing HELLO changes nothing.
    """
    session = ctx.session
    version = 0
    if protover is not None:
        error_text = "ERR Protocol version is not an integer or out of range"
        version = integer_in(protover, INT64_MIN, INT64_MAX, error_text)
        if version not in (2, 3):
            raise Error("NOPROTO unsupported protocol version")
    user: tuple[bytes, ...] = ()
    name: bytes | None = None
    at = 0
    while at < len(options):
        option = options[at].upper()
        left = len(options) - at - 1
        if option == b"AUTH" and left >= 2:
            user = options[at + 1 : at + 3]
            at += 3
        elif option == b"SETNAME" and left >= 1:
            name = check_name(options[at + 1], "Client names")
            at += 2
        else:
            shown = options[at].decode("utf-8", "surrogateescape")
            raise Error(f"ERR Syntax error in HELLO option '{shown}'")
    if user and not ctx.node.enforcer.login(session, "HELLO", *user):
        raise Error(_WRONG_PASSWORD)
    if not session.authenticated:
        raise Error(_HELLO_FIRST_AUTH)
    if name is not None:
        session.name = name
    if version and session.resp3 != (version == 3):
        session.resp3 = version == 3
        ctx.engine.refresh(session)
    engine = ctx.engine
    before, after = _greeting(
        engine.release, engine.mode, engine.role, ctx.config.availability_zone, session.resp3
    )
    return EncodedReply((b"%b:%d\r\n%b" % (before, session.id, after),))


@lru_cache(maxsize=8)
def _greeting(
    release: Release, mode: ServerMode, role: Role, zone: str, resp3: bool
) -> list[bytes]:
    """Return the encoded reply of HELLO in two parts: before and after the client's ID."""
    fields = {
        b"server": release.server_name.encode(),
        b"version": release.version.encode(),
        b"proto": 3 if resp3 else 2,
        b"id": EncodedReply([b"\0"]),
        b"mode": mode.encode(),
        **({} if mode == "sentinel" else {b"role": role.encode()}),
        b"modules": [] if mode == "sentinel" else modules_of(release),
        **({b"availability_zone": kinds.encode(zone)} if zone else {}),
    }
    return encode(fields, resp3=resp3).split(b"\0", 1)


def check_name(name: bytes, what: str) -> bytes:
    """Return a client or library name if it is printable ASCII without spaces, else raise Error.

    Other characters would break the format of CLIENT LIST.
    """
    if _NOT_IN_NAME.search(name):
        raise Error(f"ERR {what} cannot contain spaces, newlines or special characters.")
    return name


@command(
    "QUIT",
    arity=-1,
    flags="noscript loading stale fast no_auth allow_busy",
    since="1.0.0",
    complexity="O(1)",
    deprecated="just closing the connection",
    deprecated_since="7.2.0",
)
def quit_(ctx: Context, *ignored: bytes) -> Reply:
    """Closes the connection once all replies are sent."""
    ctx.engine.close(ctx.session)
    return OK


@command(
    "RESET",
    arity=1,
    flags="noscript loading stale fast no_auth allow_busy",
    since="6.2.0",
    complexity="O(1)",
)
def reset(ctx: NodeContext) -> Reply:
    """Resets the connection to the state of a new one."""
    session = ctx.session
    engine = ctx.engine
    if session.monitor:
        session.monitor = False
        del engine.monitors[session]
        engine.refresh_all()
    if session.multi is not None or session.watching or session.dirty_exec:
        engine.discard(session)
    if session.channels or session.patterns or session.shard_channels:
        engine.pubsub.forget(session)
    engine.untrack(session)
    if session.fieldsets:
        session.drop_fieldsets()
    session.db = ctx.db = ctx.ks.dbs[0]
    session.resp3 = False
    session.name = b""
    ctx.node.enforcer.reset_session(session)
    if session.reply_mode != REPLY_SKIP:  # CLIENT REPLY SKIP still applies to RESET's reply
        session.reply_mode = REPLY_ON
    session.no_touch = session.no_evict = session.readonly = False
    session.is_import_source = False
    session.asking = None
    # Most connections have no checks to lose, and gain none.
    if session.gates or session.is_special or session.restricted or not session.authenticated:
        engine.refresh(session)
    return _RESET


@command(
    "SELECT",
    arity=2,
    flags="loading stale fast",
    since="1.0.0",
    complexity="O(1)",
    usage="index",
)
def select(ctx: Context, index: bytes) -> Reply:
    """Chooses the database that the connection works on."""
    number = integer_in(index, INT32_MIN, INT32_MAX)
    if ctx.config.cluster_enabled and number != 0:
        raise Error("ERR SELECT is not allowed in cluster mode")
    if not 0 <= number < len(ctx.ks.dbs):
        raise Error("ERR DB index is out of range")
    ctx.session.db = ctx.db = ctx.ks.dbs[number]
    return OK
