"""The FUNCTION and FCALL commands: Lua libraries that are persisted and replicated."""

from functools import cache
from typing import TYPE_CHECKING, Any

from pyredis.commands.args import subcommand_error
from pyredis.commands.help import help_reply
from pyredis.commands.server.scripting import feed_monitors, flush_mode, parse_numkeys
from pyredis.engine.context import Context
from pyredis.node.context import DataContext
from pyredis.persistence.functions import Policy
from pyredis.protocol.glob import compile_glob
from pyredis.protocol.resp import OK, Error, Reply, SetReply, Simple
from pyredis.protocol.specs.keys import AtIndex, KeyCount
from pyredis.protocol.specs.registry import CommandGroup, KeySpec
from pyredis.scripting.manager import BUSY_SCRIPT
from pyredis.scripting.shebang import FLAGS

if TYPE_CHECKING:
    from pyredis.scripting.functions import Function

command = CommandGroup("scripting", acl="scripting")

_FLAGS = "noscript stale skip_monitor no_mandatory_keys movablekeys script_runner"
_COMPLEXITY = "That of the function's code, and of the commands that it calls."
_UNKNOWN_USE = "A function may access its keys in any way, so all kinds of access are assumed."
_TO_ALL = "request_policy:all_shards response_policy:all_succeeded"


def _keys(flags: str) -> tuple[KeySpec, ...]:
    return (KeySpec(tuple(flags.split()), AtIndex(2), KeyCount(), _UNKNOWN_USE),)


def _call(
    ctx: DataContext, function: bytes, count: bytes, rest: tuple[bytes, ...], *, read_only: bool
) -> Reply:
    feed_monitors(ctx)
    scripting = ctx.node.scripting
    found = scripting.libraries.find(function)
    if found is None:
        raise Error("ERR Function not found")
    keys = parse_numkeys(count, rest, "ERR Bad number of keys provided")
    return scripting.execute(ctx, found, keys, rest, read_only)


@command(
    "FCALL",
    arity=-3,
    flags=_FLAGS + " may_replicate",
    keys=_keys("RW access update"),
    since="7.0.0",
    complexity=_COMPLEXITY,
    usage="function numkeys [key [key ...]] [arg [arg ...]]",
)
def fcall(ctx: DataContext, function: bytes, numkeys: bytes, *rest: bytes) -> Reply:
    """Calls a function of a library."""
    return _call(ctx, function, numkeys, rest, read_only=False)


@command(
    "FCALL_RO",
    arity=-3,
    flags="readonly " + _FLAGS,
    keys=_keys("RO access"),
    since="7.0.0",
    complexity=_COMPLEXITY,
    usage="function numkeys [key [key ...]] [arg [arg ...]]",
)
def fcall_ro(ctx: DataContext, function: bytes, numkeys: bytes, *rest: bytes) -> Reply:
    """Calls a function that is declared not to write."""
    return _call(ctx, function, numkeys, rest, read_only=True)


@command(
    "FUNCTION",
    arity=-2,
    acl="",
    since="7.0.0",
    complexity="Depends on subcommand.",
)
def function(ctx: Context) -> Reply:
    """Manages libraries of functions."""
    raise Error("ERR wrong number of arguments for 'function' command")


def _changed(ctx: DataContext) -> None:
    """Count a change to the libraries, so that the command reaches the replicas and the AOF."""
    ctx.ks.dirty += 1
    ctx.node.memory.components_grown()


@command(
    "FUNCTION LOAD",
    arity=-3,
    flags="write denyoom noscript",
    tips=_TO_ALL,
    since="7.0.0",
    complexity="O(1), plus the time to compile and run the library's code.",
    usage="[REPLACE] function-code",
)
def function_load(ctx: DataContext, *args: bytes) -> Reply:
    """Loads a library, and returns its name."""
    *options, code = args
    for option in options:
        if option.upper() != b"REPLACE":
            raise Error(b"ERR Unknown option given: " + option)
    name = ctx.node.scripting.libraries.load(code, replace=bool(options))
    _changed(ctx)
    return name


@command(
    "FUNCTION DELETE",
    arity=3,
    flags="write noscript",
    tips=_TO_ALL,
    since="7.0.0",
    complexity="O(1)",
    usage="library-name",
)
def function_delete(ctx: DataContext, name: bytes) -> Reply:
    """Deletes a library with its functions."""
    ctx.node.scripting.libraries.delete(name)
    _changed(ctx)
    return OK


@command(
    "FUNCTION FLUSH",
    arity=-2,
    flags="write noscript",
    tips=_TO_ALL,
    since="7.0.0",
    complexity="O(N) for N loaded functions.",
    usage="[ASYNC | SYNC]",
)
def function_flush(ctx: DataContext, *mode: bytes) -> Reply:
    """Deletes all libraries."""
    if len(mode) > 1:
        subcommand_error(ctx)
    flush_mode("FUNCTION FLUSH only supports", mode)
    ctx.node.scripting.libraries.flush()
    _changed(ctx)
    return OK


@command(
    "FUNCTION DUMP",
    arity=2,
    flags="noscript",
    since="7.0.0",
    complexity="O(N) for N loaded functions.",
)
def function_dump(ctx: DataContext) -> Reply:
    """Serializes all libraries."""
    return ctx.node.scripting.libraries.dump()


@command(
    "FUNCTION RESTORE",
    arity=-3,
    flags="write denyoom noscript",
    tips=_TO_ALL,
    since="7.0.0",
    complexity="O(N) to compile and register N functions.",
    usage="serialized-value [FLUSH | APPEND | REPLACE]",
)
def function_restore(ctx: DataContext, payload: bytes, *policy: bytes) -> Reply:
    """Restores libraries from a FUNCTION DUMP payload. APPEND, the default, replaces none."""
    if len(policy) > 1:
        subcommand_error(ctx)
    try:
        chosen = Policy(policy[0].upper()) if policy else Policy.APPEND
    except ValueError:
        raise Error(
            "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE."
        ) from None
    ctx.node.scripting.libraries.restore(payload, chosen)
    _changed(ctx)
    return OK


@command(
    "FUNCTION LIST",
    arity=-2,
    flags="noscript",
    tips="nondeterministic_output_order",
    since="7.0.0",
    complexity="O(N) for N loaded functions.",
    usage="[LIBRARYNAME library-name-pattern] [WITHCODE]",
)
def function_list(ctx: DataContext, *args: bytes) -> Reply:
    """Lists the libraries and their functions, optionally with their code."""
    pattern: bytes | None = None
    with_code = False
    rest = iter(args)
    for arg in rest:
        word = arg.upper()
        if word == b"WITHCODE" and not with_code:
            with_code = True
        elif word == b"LIBRARYNAME" and pattern is None:
            pattern = next(rest, None)
            if pattern is None:
                raise Error("ERR library name argument was not given")
        else:
            raise Error(b"ERR Unknown argument " + arg)
    wanted = None if pattern is None else compile_glob(pattern, nocase=True)
    found: list[dict[bytes, Any]] = []
    for library in ctx.node.scripting.libraries.libraries.values():
        if wanted is not None and not wanted(library.name):
            continue
        shown: dict[bytes, Any] = {
            b"library_name": library.name,
            b"engine": b"LUA",
            b"functions": list(map(_described, library.functions.values())),
        }
        if with_code:
            shown[b"library_code"] = library.text
        found.append(shown)
    return found


@cache
def _flags(names: frozenset[str]) -> SetReply:
    return SetReply(Simple(flag.encode()) for flag in FLAGS if flag in names)


def _described(function: Function) -> dict[bytes, Any]:
    flags = _flags(function.flags)
    return {b"name": function.name, b"description": function.description, b"flags": flags}


@command(
    "FUNCTION STATS",
    arity=2,
    flags="noscript allow_busy",
    tips="nondeterministic_output request_policy:all_shards response_policy:special",
    since="7.0.0",
    complexity="O(1)",
)
def function_stats(ctx: DataContext) -> Reply:
    """Returns the running function and its duration, and statistics for each engine."""
    scripting = ctx.node.scripting
    run = scripting.run
    running: dict[bytes, Any] | None = None
    if run is not None:
        if not run.script.is_function:
            raise Error(BUSY_SCRIPT)
        running = {
            b"name": run.script.name,
            b"command": list(run.argv),
            b"duration_ms": (ctx.engine.clock_ns() - run.started_ns) // 1_000_000,
        }
    counts = {
        b"libraries_count": scripting.number_of_libraries,
        b"functions_count": scripting.number_of_functions,
    }
    return {b"running_script": running, b"engines": {b"LUA": counts}}


@command(
    "FUNCTION KILL",
    arity=2,
    flags="noscript allow_busy",
    tips="request_policy:all_shards response_policy:one_succeeded",
    since="7.0.0",
    complexity="O(1)",
)
def function_kill(ctx: DataContext) -> Reply:
    """Ends the running function, if it has not written anything."""
    ctx.node.scripting.kill(function=True)
    return OK


@command(
    "FUNCTION HELP",
    arity=2,
    flags="loading stale",
    since="7.0.0",
    complexity="O(1)",
)
def function_help(ctx: Context) -> Reply:
    """Shows the subcommands."""
    return help_reply(ctx, "FUNCTION")
