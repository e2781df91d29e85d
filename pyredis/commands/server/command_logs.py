"""SLOWLOG, and Valkey's COMMANDLOG, which also shows large requests and large replies."""

from itertools import islice
from typing import Final

from pyredis.commands.args import INT64_MAX, integer_in
from pyredis.commands.help import help_reply
from pyredis.engine.calls import CommandLog
from pyredis.engine.context import Context
from pyredis.protocol.resp import OK, Error, Reply
from pyredis.protocol.specs.registry import CommandGroup

command = CommandGroup("server")

_CPU_TIME_NOT_MEASURED: Final = 0  # as in Redis with off-cpu-tracking no
_TYPE: Final = "type=<SLOW | LARGE-REQUEST | LARGE-REPLY>"


def _count(arg: bytes) -> int:
    return integer_in(arg, -1, INT64_MAX, "ERR count should be greater than or equal to -1")


def _latest(log: CommandLog, count: int, *, is_extended: bool = False) -> Reply:
    entries = []
    for call in islice(log.calls, None if count < 0 else min(count, len(log.calls))):
        peer = call.peer.encode()
        entry: list[Reply] = [
            call.number,
            call.time_s,
            call.value,
            list(call.argv),
            peer,
            call.name,
        ]
        if is_extended:
            entry += (call.argument_count, _CPU_TIME_NOT_MEASURED)
        entries.append(entry)
    return entries


def _log(ctx: Context, kind: bytes) -> CommandLog:
    logs = ctx.engine.logs
    log = {
        b"slow": logs.slow,
        b"large-request": logs.large_requests,
        b"large-reply": logs.large_replies,
    }.get(kind.lower())
    if log is None:
        raise Error("ERR type should be one of the following: slow, large-request, large-reply")
    return log


@command(
    "SLOWLOG",
    arity=-2,
    since="2.2.12",
    complexity="Depends on subcommand.",
)
def slowlog(ctx: Context) -> Reply:
    """Shows the log of slow commands."""
    raise Error("ERR wrong number of arguments for 'slowlog' command")


@command(
    "SLOWLOG GET",
    arity=-2,
    flags="admin loading stale",
    tips="request_policy:all_nodes nondeterministic_output",
    since="2.2.12",
    complexity="O(N) to list N entries.",
    usage="[count]",
    history=[
        ("4.0.0", "Entries include the client's address and name."),
        ("8.10.0", "Entries include the number of arguments, and a field for the CPU time."),
    ],
)
def slowlog_get(ctx: Context, *args: bytes) -> Reply:
    """Returns the latest entries of the slow log, 10 by default, -1 for all."""
    if len(args) > 1:
        raise Error(
            "ERR unknown subcommand or wrong number of arguments for 'GET'. Try SLOWLOG HELP."
        )
    count = _count(args[0]) if args else 10
    # Some clients of older releases reject an entry with more than six fields.
    return _latest(ctx.engine.logs.slow, count, is_extended=ctx.engine.release.has("8.10"))


@command(
    "SLOWLOG LEN",
    arity=2,
    flags="admin loading stale",
    tips="request_policy:all_nodes response_policy:agg_sum nondeterministic_output",
    since="2.2.12",
    complexity="O(1)",
)
def slowlog_len(ctx: Context) -> Reply:
    """Counts the entries of the slow log."""
    return len(ctx.engine.logs.slow.calls)


@command(
    "SLOWLOG RESET",
    arity=2,
    flags="admin loading stale",
    tips="request_policy:all_nodes response_policy:all_succeeded",
    since="2.2.12",
    complexity="O(N) to discard N entries.",
)
def slowlog_reset(ctx: Context) -> Reply:
    """Empties the slow log."""
    ctx.engine.logs.slow.calls.clear()
    return OK


@command(
    "SLOWLOG HELP",
    arity=2,
    flags="loading stale",
    since="6.2.0",
    complexity="O(1)",
)
def slowlog_help(ctx: Context) -> Reply:
    """Explains the subcommands."""
    return help_reply(ctx, "SLOWLOG")


@command("COMMANDLOG", arity=-2, valkey="8.1.0", complexity="Depends on subcommand.")
def commandlog(ctx: Context) -> Reply:
    """Shows the logs of slow commands, large requests and large replies. From Valkey."""
    raise Error("ERR wrong number of arguments for 'commandlog' command")


@command(
    "COMMANDLOG GET",
    arity=4,
    flags="admin loading stale",
    tips="request_policy:all_nodes nondeterministic_output",
    valkey="8.1.0",
    complexity="O(N) to list N entries.",
    usage=f"count {_TYPE}",
)
def commandlog_get(ctx: Context, count: bytes, kind: bytes) -> Reply:
    """Returns the latest entries of a log, or all of them for -1."""
    wanted = _count(count)
    return _latest(_log(ctx, kind), wanted)


@command(
    "COMMANDLOG LEN",
    arity=3,
    flags="admin loading stale",
    tips="request_policy:all_nodes response_policy:agg_sum nondeterministic_output",
    valkey="8.1.0",
    complexity="O(1)",
    usage=_TYPE,
)
def commandlog_len(ctx: Context, kind: bytes) -> Reply:
    """Counts the entries of a log."""
    return len(_log(ctx, kind).calls)


@command(
    "COMMANDLOG RESET",
    arity=3,
    flags="admin loading stale",
    tips="request_policy:all_nodes response_policy:all_succeeded",
    valkey="8.1.0",
    complexity="O(N) to discard N entries.",
    usage=_TYPE,
)
def commandlog_reset(ctx: Context, kind: bytes) -> Reply:
    """Empties a log."""
    _log(ctx, kind).calls.clear()
    return OK


@command("COMMANDLOG HELP", arity=2, flags="loading stale", valkey="8.1.0", complexity="O(1)")
def commandlog_help(ctx: Context) -> Reply:
    """Explains the subcommands."""
    return help_reply(ctx, "COMMANDLOG")
