"""Replication commands: REPLICAOF, FAILOVER and ROLE, and the internal REPLCONF, PSYNC and SYNC.

The logic is in ``pyredis.replication``: ``role`` manages the server's role, ``primary`` serves
replicas, and ``failover`` implements FAILOVER.
"""

import re
from collections.abc import Sequence
from typing import Final, Protocol

from pyredis.commands.args import INT64_MAX, canonical_integer, integer, integer_in, syntax_error
from pyredis.engine.context import Context
from pyredis.node.context import DataContext
from pyredis.persistence.saver import SnapshotPart
from pyredis.protocol.quoting import split_args
from pyredis.protocol.resp import NO_REPLY, OK, Error, Reply, Simple
from pyredis.protocol.specs.registry import CommandGroup
from pyredis.replication.attached_replica import AttachedReplica
from pyredis.replication.guard.offers import GUARD_WORDS

command = CommandGroup("server")

_PORT_MAX: Final = 65535
_HOST: Final = re.compile(rb"[^\x00-\x20,=]*")  # without the separators of INFO
_CAPABILITIES: Final = frozenset(("eof", "psync2"))  # others are ignored


def _text(word: bytes) -> str:
    return word.decode("utf-8", "surrogateescape")


@command(
    "REPLICAOF",
    arity=3,
    flags="admin noscript stale no_async_loading",
    since="5.0.0",
    complexity="O(1)",
    usage="<host port | NO ONE>",
)
@command(
    "SLAVEOF",
    arity=3,
    flags="admin noscript stale no_async_loading",
    since="1.0.0",
    complexity="O(1)",
    usage="<host port | NO ONE>",
    deprecated="`REPLICAOF`",
    deprecated_since="5.0.0",
)
def replicaof(ctx: DataContext, host: bytes, port: bytes) -> Reply:
    """Makes the server a replica of another, or with NO ONE a primary."""
    node = ctx.node.replication
    if ctx.engine.mode == "cluster":
        raise Error("ERR REPLICAOF not allowed in cluster mode.")
    if node.failover.active:
        raise Error("ERR REPLICAOF not allowed while failing over.")
    client = _shown(ctx)
    if host.upper() == b"NO" and port.upper() == b"ONE":
        if node.address is not None:
            node.unfollow()
            ctx.engine.log("notice", f"MASTER MODE enabled (user request from {client})")
        return OK
    if ctx.session.receives_stream:
        raise Error("ERR Command is not valid when client is a replica.")
    number = integer_in(port, 0, _PORT_MAX, "ERR Invalid master port")
    if any(byte < 32 for byte in host):  # it would forge lines of INFO and the log
        raise Error("ERR Invalid master host")
    address = (_text(host), number)
    if (
        node.address is not None
        and (node.address[0].lower(), node.address[1]) == (address[0].lower(), number)
        and not node.replica.is_suspended
    ):
        ctx.engine.log(
            "notice",
            "REPLICAOF changes nothing: this server already follows that primary.",
        )
        return Simple(b"OK Already connected to specified master")
    node.follow(*address)
    ctx.engine.log(
        "notice", f"REPLICAOF {address[0]}:{number} enabled (user request from {client})"
    )
    return OK


@command(
    "FAILOVER",
    arity=-1,
    flags="admin noscript stale",
    since="6.2.0",
    complexity="O(1)",
    usage="[TO host port [FORCE]] [ABORT] [TIMEOUT milliseconds]",
)
def failover(ctx: DataContext, *options: bytes) -> Reply:
    """Starts a coordinated failover from this primary to one of its replicas."""
    if ctx.engine.mode == "cluster":
        raise Error(
            "ERR FAILOVER not allowed in cluster mode. Use CLUSTER FAILOVER command instead."
        )
    return run_failover(ctx.node.replication.failover, options)


class Handover(Protocol):
    """What FAILOVER controls. Both methods raise Error."""

    def start(self, target: tuple[str, int] | None, force: bool, timeout_ms: int | None, /) -> None:
        """Begin to hand over to the server at ``target``, or to any."""

    def abort(self) -> None:
        """Give up."""


def run_failover(handover: Handover, options: Sequence[bytes]) -> Reply:
    """Parse the options of FAILOVER, and start or abort a handover.

    Raises Error for invalid options, or if the handover cannot be started or aborted.
    """
    words = list(options)
    target: tuple[str, int] | None = None
    timeout_ms: int | None = None
    given: set[bytes] = set()
    while words:
        word = words.pop(0).upper()
        if word in given or word not in (b"TO", b"TIMEOUT", b"ABORT", b"FORCE"):
            syntax_error()
        if len(words) < {b"TO": 2, b"TIMEOUT": 1}.get(word, 0):
            syntax_error()
        given.add(word)
        if word == b"TO":
            target = (_text(words[0]), integer(words[1]))
            del words[:2]
        elif word == b"TIMEOUT":
            timeout_ms = integer(words.pop(0))
            if timeout_ms <= 0:
                raise Error("ERR FAILOVER timeout must be greater than 0")
    if b"ABORT" in given:
        if len(options) > 1:
            syntax_error()
        handover.abort()
    else:
        handover.start(target, b"FORCE" in given, timeout_ms)
    return OK


@command(
    "ROLE",
    arity=1,
    flags="noscript loading stale fast",
    acl="admin dangerous",
    since="2.8.12",
    complexity="O(1)",
)
def role(ctx: DataContext) -> Reply:
    """Returns this server's role in replication, and its primary or replicas."""
    return ctx.node.replication.role_reply()


@command(
    "REPLCONF",
    arity=-1,
    flags="admin noscript loading stale allow_busy",
    since="3.0.0",
    complexity="O(1)",
    internal=True,
)
def replconf(ctx: DataContext, *args: bytes) -> Reply:
    """Used between servers: a replica describes itself, a primary asks for its offset."""
    if len(args) % 2:
        syntax_error()
    session = ctx.session
    node = ctx.node.replication
    replica = node.primary.replica_state(session)
    pairs = list(zip(args[::2], args[1::2], strict=True))
    by_option = {option.lower(): value for option, value in pairs}
    for option, value in pairs:
        word = option.lower()
        if word == b"ack":
            offset = canonical_integer(value)
            if replica.attached and offset is not None:
                fsynced = by_option.get(b"fack", b"")
                node.primary.acks.on_ack(session, offset, canonical_integer(fsynced))
            return NO_REPLY
        if word == b"getack":
            if session.from_primary:
                node.on_getack()
            return NO_REPLY
        if word == b"snapshot":
            return node.guard.take_back.on_piece(session, value)
        _store_option(replica, option, value)
    return OK


def _store_option(replica: AttachedReplica, option: bytes, value: bytes) -> None:
    """Record what a replica says about itself in an option of REPLCONF. Raises Error."""
    match option.lower():
        case b"listening-port":
            replica.port = integer(value)
        case b"ip-address":
            replica.announced_host = _announced_host(value)
        case b"capa":
            replica.capabilities |= {_text(value).lower()} & _CAPABILITIES
            name, _, text = _text(value).lower().partition("=")
            if name in GUARD_WORDS:  # These say which data the replica can give back after a crash.
                replica.offers[name] = text
        case b"rdb-only":
            replica.rdb_only = integer_in(value, 0, 1) == 1
        case b"rdb-filter-only":
            replica.snapshot_parts = _snapshot_parts(value)
        case b"fack" | b"version":
            pass  # FACK is read together with ACK, and the version is not needed.
        case _:
            raise Error(b"ERR Unrecognized REPLCONF option: %b" % option)


def _announced_host(value: bytes) -> str:
    if len(value) > 255:
        raise Error(
            b"ERR REPLCONF ip-address provided by replica instance is too long: %d bytes"
            % len(value)
        )
    # Differs from Redis 7.4, which puts any text into INFO, where Sentinel reads it.
    if not _HOST.fullmatch(value):
        raise Error("ERR REPLCONF ip-address contains invalid characters")
    return _text(value)


def _snapshot_parts(value: bytes) -> frozenset[SnapshotPart]:
    try:
        parts = split_args(value)
    except ValueError:
        raise Error("ERR Missing rdb-filter-only values") from None
    for part in parts:
        if part.lower() != b"functions":
            raise Error(b"ERR Unsupported rdb-filter-only option: %b" % part)
    return frozenset(["functions"] if parts else [])


@command(
    "PSYNC",
    arity=-3,
    flags="admin noscript no_async_loading no_multi",
    since="2.8.0",
    complexity="",
    usage="replicationid offset",
)
def psync(ctx: DataContext, replid: bytes, offset: bytes, *option: bytes) -> Reply:
    """Starts replication to this client, with a partial or a full synchronization."""
    node = ctx.node.replication
    if ctx.session.receives_stream:
        return NO_REPLY
    name = _text(replid)
    if option and option[0].upper() == b"FAILOVER":
        if node.address is None:
            raise Error("ERR PSYNC FAILOVER can't be sent to a master.")
        if name.lower() != node.history.replid:
            raise Error("ERR PSYNC FAILOVER replid must match my replid.")
        if not node.was_in_sync:
            # Differs from Redis: it would take over. But this server has restarted since the
            # primary chose it, and its files may lack writes that it had acknowledged.
            raise Error("ERR PSYNC FAILOVER can't be sent to a replica that has restarted.")
        if node.divergence.is_detected:
            raise Error("ERR PSYNC FAILOVER can't be sent to a replica that has diverged.")
        ctx.engine.log("notice", f"Failover request received for replid {name}.")
        node.unfollow()
        ctx.engine.log("notice", f"MASTER MODE enabled (failover request from {_shown(ctx)})")
    _check_link(ctx)
    try:
        number = integer_in(offset, -INT64_MAX - 1, INT64_MAX)
    except Error:
        requester = node.primary.replica_state(ctx.session).name
        ctx.engine.log(
            "warning", f"Replica {requester} asks for synchronization but with a wrong offset"
        )
        raise
    return node.primary.psync(ctx.session, name, number)


@command(
    "SYNC",
    arity=1,
    flags="admin noscript no_async_loading no_multi",
    since="1.0.0",
    complexity="",
)
def sync(ctx: DataContext) -> Reply:
    """Starts replication to this client with the legacy protocol: always a full synchronization."""
    if ctx.session.receives_stream:
        return NO_REPLY
    _check_link(ctx)
    return ctx.node.replication.primary.psync(ctx.session, "?", -1, uses_sync=True)


def _shown(ctx: Context) -> str:
    """Return the client's CLIENT LIST line in quotes, for log messages."""
    line = ctx.describe(ctx.session)
    return "'" + line.decode("utf-8", "surrogateescape") + "'"


def _check_link(ctx: DataContext) -> None:
    node = ctx.node.replication
    if node.failover.active:
        raise Error("NOMASTERLINK Can't SYNC while failing over")
    if node.address is not None and not node.link_up:
        raise Error("NOMASTERLINK Can't SYNC while not connected with my master")
