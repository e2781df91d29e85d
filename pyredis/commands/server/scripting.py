"""The EVAL family of commands, and SCRIPT. ``pyredis.scripting`` runs the scripts."""

from pyredis.commands.args import NOT_INTEGER, integer
from pyredis.commands.help import help_reply
from pyredis.engine.context import Context
from pyredis.node.context import DataContext
from pyredis.protocol.resp import OK, Error, Reply
from pyredis.protocol.specs.keys import AtIndex, KeyCount
from pyredis.protocol.specs.registry import CommandGroup, KeySpec
from pyredis.scripting.manager import NO_SCRIPT

command = CommandGroup("scripting", acl="scripting")

_FLAGS = "noscript stale skip_monitor no_mandatory_keys movablekeys script_runner"
_COMPLEXITY = "That of the script's code, and of the commands that it calls."
_UNKNOWN_USE = "A script may access its keys in any way, so all kinds of access are assumed."
_NO_DEBUGGER = (
    "ERR this server has no debugger for scripts, so the script was not run. "
    "To run it for real, omit --ldb or send SCRIPT DEBUG NO"
)

_SHA_BYTES = 40


def _keys(flags: str, *, with_note: bool) -> tuple[KeySpec, ...]:
    return (
        KeySpec(tuple(flags.split()), AtIndex(2), KeyCount(), _UNKNOWN_USE if with_note else ""),
    )


def parse_numkeys(count: bytes, rest: tuple[bytes, ...], not_a_number: str) -> int:
    """Parse ``numkeys``, the number of keys in ``rest``. Raises Error if it is invalid."""
    keys = integer(count, not_a_number)
    if keys > len(rest):
        raise Error("ERR Number of keys can't be greater than number of args")
    if keys < 0:
        raise Error("ERR Number of keys can't be negative")
    return keys


def feed_monitors(ctx: Context) -> None:
    """Send the current command to MONITOR clients now, so it precedes the script's own commands."""
    engine = ctx.engine
    if engine.monitors:
        engine.feed_monitors(ctx.session, ctx.argv)


def _evaluate(
    ctx: DataContext, text: bytes, count: bytes, rest: tuple[bytes, ...], *, read_only: bool
) -> Reply:
    feed_monitors(ctx)
    if ctx.session.wants_debugger:
        raise Error(_NO_DEBUGGER)
    scripting = ctx.node.scripting
    keys = parse_numkeys(count, rest, NOT_INTEGER)
    return scripting.execute(ctx, scripting.cache(text, keep=False), keys, rest, read_only)


def _evaluate_sha(
    ctx: DataContext, sha: bytes, count: bytes, rest: tuple[bytes, ...], *, read_only: bool
) -> Reply:
    feed_monitors(ctx)
    if len(sha) != _SHA_BYTES:
        raise Error(NO_SCRIPT)
    if ctx.session.wants_debugger:
        raise Error(_NO_DEBUGGER)
    keys = parse_numkeys(count, rest, NOT_INTEGER)
    scripting = ctx.node.scripting
    script = scripting.scripts.get(sha) or scripting.scripts.get(sha.lower())
    if script is None:
        raise Error(NO_SCRIPT)
    return scripting.execute(ctx, script, keys, rest, read_only)


@command(
    "EVAL",
    arity=-3,
    flags=_FLAGS + " may_replicate",
    keys=_keys("RW access update", with_note=True),
    since="2.6.0",
    complexity=_COMPLEXITY,
    usage="script numkeys [key [key ...]] [arg [arg ...]]",
)
def eval_(ctx: DataContext, script: bytes, numkeys: bytes, *rest: bytes) -> Reply:
    """Runs a Lua script on the server and returns its result."""
    return _evaluate(ctx, script, numkeys, rest, read_only=False)


@command(
    "EVAL_RO",
    arity=-3,
    flags="readonly " + _FLAGS,
    keys=_keys("RO access", with_note=True),
    since="7.0.0",
    complexity=_COMPLEXITY,
    usage="script numkeys [key [key ...]] [arg [arg ...]]",
)
def eval_ro(ctx: DataContext, script: bytes, numkeys: bytes, *rest: bytes) -> Reply:
    """Runs a Lua script that cannot write."""
    return _evaluate(ctx, script, numkeys, rest, read_only=True)


@command(
    "EVALSHA",
    arity=-3,
    flags=_FLAGS + " may_replicate",
    keys=_keys("RW access update", with_note=False),
    since="2.6.0",
    complexity=_COMPLEXITY,
    usage="sha1 numkeys [key [key ...]] [arg [arg ...]]",
)
def evalsha(ctx: DataContext, sha1: bytes, numkeys: bytes, *rest: bytes) -> Reply:
    """Runs a cached Lua script, named by the SHA1 of its text."""
    return _evaluate_sha(ctx, sha1, numkeys, rest, read_only=False)


@command(
    "EVALSHA_RO",
    arity=-3,
    flags="readonly " + _FLAGS,
    keys=_keys("RO access", with_note=False),
    since="7.0.0",
    complexity=_COMPLEXITY,
    usage="sha1 numkeys [key [key ...]] [arg [arg ...]]",
)
def evalsha_ro(ctx: DataContext, sha1: bytes, numkeys: bytes, *rest: bytes) -> Reply:
    """Runs a cached Lua script that cannot write."""
    return _evaluate_sha(ctx, sha1, numkeys, rest, read_only=True)


@command(
    "SCRIPT",
    arity=-2,
    acl="",
    since="2.6.0",
    complexity="Depends on subcommand.",
)
def script(ctx: Context) -> Reply:
    """Manages the cache of Lua scripts."""
    raise Error("ERR wrong number of arguments for 'script' command")


@command(
    "SCRIPT LOAD",
    arity=3,
    flags="noscript stale",
    tips="request_policy:all_nodes response_policy:all_succeeded",
    since="2.6.0",
    complexity="O(N) to hash and compile N bytes of source.",
    usage="script",
)
def script_load(ctx: DataContext, script: bytes) -> Reply:
    """Puts a script into the cache without running it, and returns its SHA1."""
    ctx.node.memory.components_grown()
    return ctx.node.scripting.cache(script, keep=True).name


@command(
    "SCRIPT EXISTS",
    arity=-3,
    flags="noscript",
    tips="request_policy:all_shards response_policy:agg_logical_and",
    since="2.6.0",
    complexity="O(N) for N digests: O(1) each.",
    usage="sha1 [sha1 ...]",
)
def script_exists(ctx: DataContext, *shas: bytes) -> Reply:
    """Returns for each SHA1 whether that script is in the cache."""
    scripts = ctx.node.scripting.scripts
    return [int(sha.lower() in scripts) for sha in shas]


@command(
    "SCRIPT SHOW", arity=3, flags="noscript stale", valkey="8.0.0", complexity="O(1)", usage="sha1"
)
def script_show(ctx: DataContext, sha: bytes) -> Reply:
    """Returns the source of a script in the cache. From Valkey."""
    script = ctx.node.scripting.scripts.get(sha.lower())
    if script is None:
        raise Error("NOSCRIPT No matching script.")
    return script.text


def flush_mode(command_name: str, args: tuple[bytes, ...]) -> None:
    """Validate the SYNC or ASYNC argument of SCRIPT FLUSH or FUNCTION FLUSH. Raises Error.

    Both modes behave the same here: Lua releases its memory in one step, which is no slower than
    handing it over for lazy freeing.
    """
    if len(args) > 1 or (args and args[0].upper() not in (b"SYNC", b"ASYNC")):
        raise Error(f"ERR {command_name} SYNC|ASYNC option")


@command(
    "SCRIPT FLUSH",
    arity=-2,
    flags="noscript",
    tips="request_policy:all_nodes response_policy:all_succeeded",
    since="2.6.0",
    complexity="O(N) to discard N scripts.",
    usage="[ASYNC | SYNC]",
    history=[("6.2.0", "Takes `ASYNC` and `SYNC`.")],
)
def script_flush(ctx: DataContext, *mode: bytes) -> Reply:
    """Empties the cache of scripts."""
    flush_mode("SCRIPT FLUSH only support", mode)
    ctx.node.scripting.flush()
    return OK


@command(
    "SCRIPT KILL",
    arity=2,
    flags="noscript allow_busy",
    tips="request_policy:all_shards response_policy:one_succeeded",
    since="2.6.0",
    complexity="O(1)",
)
def script_kill(ctx: DataContext) -> Reply:
    """Ends the running script, if it has not written anything."""
    ctx.node.scripting.kill(function=False)
    return OK


@command(
    "SCRIPT DEBUG",
    arity=-3,
    flags="noscript",
    since="3.2.0",
    complexity="O(1)",
    usage="<YES | SYNC | NO> [engine]",
    history=[("9.1.0", "Takes `engine`.")],
)
def script_debug(ctx: Context, mode: bytes, engine: bytes = b"lua", *more: bytes) -> Reply:
    """Sets the debugging mode, in which EVAL and EVALSHA are refused: there is no debugger."""
    if more:
        raise Error("ERR wrong number of arguments for 'script|debug' command")
    if mode.upper() not in (b"YES", b"SYNC", b"NO"):
        raise Error("ERR Use SCRIPT DEBUG YES/SYNC/NO")
    if engine.lower() != b"lua":
        raise Error(b"ERR No scripting engine found with name '%b' to enable debug" % engine)
    # The mode itself cannot be refused. With --ldb, redis-cli and valkey-cli ignore the reply and
    # send the script, whose writes the user expects to be rolled back.
    ctx.session.wants_debugger = mode.upper() != b"NO"
    return OK


@command(
    "SCRIPT HELP",
    arity=2,
    flags="loading stale",
    since="5.0.0",
    complexity="O(1)",
)
def script_help(ctx: Context) -> Reply:
    """Shows the subcommands."""
    return help_reply(ctx, "SCRIPT")
