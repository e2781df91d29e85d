"""Transactions: MULTI starts a queue, EXEC runs it atomically, WATCH makes EXEC conditional.

Commands are queued, or rejected, by a check that runs before dispatch (``gates.queue_in_multi``).
EXEC checks each command's ACL permissions again. It runs the whole queue as one execution unit
(``ks.unit``), so the commands reach the AOF and the replicas together, and blocked clients are
served only after the last one.

Each reply is encoded as soon as its command has run, because a later command may change a value
that the reply refers to, or even the protocol version (HELLO).

Source: redis.io, "Transactions".
"""

from typing import Final

from pyredis.engine import general
from pyredis.engine.context import Context
from pyredis.engine.limits import SHORTAGE
from pyredis.node.context import NodeContext
from pyredis.protocol.resp import (
    NO_REPLY,
    NULL_ARRAY,
    OK,
    EncodedReply,
    Error,
    Reply,
    encode_into,
)
from pyredis.protocol.specs.registry import CommandGroup, Entry, span

command = CommandGroup("transactions", acl="transaction")

_BULK_COMMANDS_MIN: Final = 16


@command(
    "MULTI",
    arity=1,
    flags="noscript loading stale fast allow_busy",
    since="1.2.0",
    complexity="O(1)",
)
def multi(ctx: Context) -> Reply:
    """Starts a transaction: subsequent commands are queued until EXEC."""
    session = ctx.session
    if session.multi is not None:
        raise Error("ERR MULTI calls can not be nested")
    ctx.engine.begin_transaction(session)
    return OK


@command(
    "EXEC",
    arity=1,
    flags="noscript loading stale skip_slowlog",
    since="1.2.0",
    complexity="The sum of the costs of the queued commands.",
)
def exec_(ctx: NodeContext) -> Reply:
    """Runs the queued commands and returns their replies, or null if a watched key changed."""
    session = ctx.session
    engine = ctx.engine
    unit = ctx.ks.unit
    queue = session.multi
    if queue is None:
        raise Error("ERR EXEC without MULTI")
    verdict = session.dirty_exec or ("cas" if session.watching and _watched_expired(ctx) else "")
    engine.discard(session)
    if verdict == "error":
        raise Error("EXECABORT Transaction discarded because of previous errors.")
    if verdict == "cas":
        return NULL_ARRAY
    if len(queue) >= _BULK_COMMANDS_MIN:
        _require_memory_for_indexes(ctx, queue)
    reply = EncodedReply([b"*%d\r\n" % len(queue)])
    refusal: Reply = None  # the error of a write that lacked memory
    unit.time_us = 0
    unit.depth += 1
    try:
        for entry, argv in queue:
            if engine.jobs.exit_status is not None:
                return NO_REPLY  # a queued command has shut down the server
            if session.restricted is not None and (
                problem := ctx.node.enforcer.refusal_at_exec(session, entry, argv)
            ):
                engine.stats.count_error(problem)
                encode_into(reply, problem, session.resp3)
                continue
            result = refusal or general.call(engine, session, entry, argv)
            if isinstance(result, Error) and _is_unallocated_write(entry, result):
                refusal = result  # After a COPY that has failed, a DEL would lose data.
            length = len(reply)
            try:
                encode_into(reply, result, session.resp3)
            except MemoryError:  # Only this result is lost, so the transaction goes on.
                del reply[length:]
                encode_into(reply, Error(SHORTAGE), session.resp3)
    finally:
        unit.depth -= 1
    return reply


def _is_unallocated_write(entry: Entry, error: Error) -> bool:
    """Return whether the operating system has refused memory to a command that may write."""
    return error.text.startswith(SHORTAGE.encode()) and "readonly" not in entry.spec.flags


def _require_memory_for_indexes(ctx: NodeContext, queue: list[tuple[Entry, list[bytes]]]) -> None:
    """Refuse a transaction as a whole if its documents would overfill the search indexes."""
    try:
        ctx.engine.require_index_memory(
            argv for queued, argv in queue if "denyoom" in queued.spec.flags
        )
    except Error as error:
        raise Error(b"EXECABORT Transaction discarded because of: " + error.text) from None


def _watched_expired(ctx: Context) -> bool:
    """Return whether a watched key has expired since WATCH but has not been deleted yet."""
    return any(
        not expired_before and db.is_expired(key)
        for (db, key), expired_before in ctx.session.watching.items()
    )


@command(
    "DISCARD",
    arity=1,
    flags="noscript loading stale fast allow_busy",
    since="2.0.0",
    complexity="O(N) to drop N queued commands and watched keys.",
)
def discard(ctx: Context) -> Reply:
    """Drops the queued commands and the watched keys."""
    if ctx.session.multi is None:
        raise Error("ERR DISCARD without MULTI")
    ctx.engine.discard(ctx.session)
    return OK


@command(
    "WATCH",
    arity=-2,
    flags="noscript loading stale fast allow_busy",
    keys=span("RO"),
    since="2.2.0",
    complexity="O(1) per key.",
    usage="key [key ...]",
)
def watch(ctx: Context, *keys: bytes) -> Reply:
    """Watches keys: the next EXEC runs nothing if one of them has changed."""
    session = ctx.session
    if session.multi is not None:
        raise Error("ERR WATCH inside MULTI is not allowed")
    if not session.dirty_exec:  # otherwise EXEC is already certain to fail
        for key in keys:
            ctx.engine.watches.watch(session, key)
        ctx.engine.client_memory.update(session)
    return OK


@command(
    "UNWATCH",
    arity=1,
    flags="noscript loading stale fast allow_busy",
    since="2.2.0",
    complexity="O(1)",
)
def unwatch(ctx: Context) -> Reply:
    """Forgets all watched keys."""
    ctx.engine.watches.unwatch(ctx.session)
    ctx.session.dirty_exec = ""
    return OK
