"""The DEBUG command: tools for testing the server, clients and related software.

In Redis, DEBUG is a single command rather than a container of subcommands, so this module does its
own dispatch. `_sub` registers a handler with its name and its minimum and maximum number of
arguments. The handler's usage string and docstring become its entry in DEBUG HELP.

Debug flags that other components read are stored in ``engine.switches``.
"""

import sys
import textwrap
from binascii import crc_hqx
from collections.abc import Callable
from typing import Any, Final, NamedTuple

from pyredis.base.starting import load
from pyredis.commands.args import INT64_MAX, integer, integer_in
from pyredis.commands.data.objects import announced_encoding
from pyredis.commands.server.config import allowed, rewrite
from pyredis.config.kinds import decode
from pyredis.data.codec.codes import VERSION_DEFAULT
from pyredis.data.codec.encoding import Encoder
from pyredis.data.datatypes.registry import type_of
from pyredis.data.keyspace.database import Value
from pyredis.engine.context import Context
from pyredis.engine.gates import LOADING
from pyredis.node.context import DataContext
from pyredis.node.reload import reload_aof, reload_snapshot
from pyredis.protocol.doubles import leading_double
from pyredis.protocol.glob import compile_glob
from pyredis.protocol.integers import leading_integer
from pyredis.protocol.quoting import parse_memory, quote
from pyredis.protocol.resp import (
    NO_REPLY,
    OK,
    Attributed,
    BigNumber,
    Error,
    PushReply,
    Replies,
    Reply,
    SetReply,
    Simple,
    Verbatim,
)
from pyredis.protocol.specs.registry import CommandGroup

command = CommandGroup("server")

_NOT_ALLOWED: Final = (
    'ERR DEBUG command not allowed. If the enable-debug-command option is set to "local", you '
    "can run it from a local connection, otherwise you need to set this option in the "
    "configuration file, and then restart the server."
)
_LRU_CLOCK_MAX: Final = (1 << 24) - 1
_PACKED_MAX_BYTES: Final = 1 << 32
_ARGS_MAX: Final = 1 << 20
_SHA_DIGITS: Final = 40
_FUZZ_ROUNDS: Final = 300


class _Sub(NamedTuple):
    """A DEBUG subcommand: its handler, argument count limits and usage string."""

    handler: Callable[..., Reply]
    args_min: int
    args_max: int
    usage: str


_NOT_LOADING: Final = frozenset((b"RELOAD", b"LOADAOF", b"POPULATE"))
"""The subcommands that are refused while the dataset is loading; the others are allowed."""

_SUBCOMMANDS: Final[dict[bytes, _Sub]] = {}


def _sub(
    name: str, args_min: int = 0, args_max: int | None = None, usage: str = ""
) -> Callable[[Callable[..., Reply]], Callable[..., Reply]]:
    def register(handler: Callable[..., Reply]) -> Callable[..., Reply]:
        most = args_min if args_max is None else args_max
        _SUBCOMMANDS[name.encode()] = _Sub(handler, args_min, most, usage)
        return handler

    return register


@command(
    "DEBUG",
    arity=-2,
    flags="admin noscript loading stale",
    internal=True,
    since="1.0.0",
    complexity="Depends on subcommand.",
)
def debug(ctx: DataContext, name: bytes, *args: bytes) -> Reply:
    """Provides tools for testing; see DEBUG HELP."""
    if not allowed(ctx.config.enable_debug_command, ctx):
        raise Error(_NOT_ALLOWED)
    if name.upper() in _NOT_LOADING and ctx.node.loader.loading is not None:
        raise Error(LOADING)
    sub = _SUBCOMMANDS.get(name.upper())
    if sub is None or not sub.args_min <= len(args) <= sub.args_max:
        raise Error(
            b"ERR unknown subcommand or wrong number of arguments for '%b'. Try DEBUG HELP."
            % name[:128]
        )
    return sub.handler(ctx, *args)


@_sub("HELP")
def _help(ctx: Context) -> Reply:
    """Print this help."""
    lines = ["DEBUG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"]
    for name, sub in sorted(_SUBCOMMANDS.items(), key=lambda item: (item[0] == b"HELP", item[0])):
        lines.append(f"{name.decode()} {sub.usage}".rstrip())
        text = " ".join((sub.handler.__doc__ or "").split())
        lines += (f"    {line}" for line in textwrap.wrap(text, 76))
    return [Simple(line.encode()) for line in lines]


# The process


@_sub("SLEEP", 1, usage="<seconds>")
def _sleep(ctx: Context, seconds: bytes) -> Reply:
    """Block the whole server for this many seconds; decimals are allowed."""
    duration_s = leading_double(seconds)
    if duration_s * 1e9 >= 2**63:
        duration_s = 0.0  # The system call cannot express so many nanoseconds.
    ctx.engine.host.sleep(duration_s)
    if not ctx.ks.unit.depth:  # time is frozen inside a transaction or script
        ctx.engine.read_clocks()
    return OK


@_sub("SEGFAULT")
def _segfault(ctx: Context) -> Reply:
    """Crash by an invalid access to memory."""
    ctx.engine.host.crash("segfault")
    return NO_REPLY


@_sub("PANIC")
def _panic(ctx: Context) -> Reply:
    """Crash with a simulated panic (a fatal internal error)."""
    ctx.engine.host.crash("panic")
    return NO_REPLY


@_sub("ASSERT")
def _assert(ctx: Context) -> Reply:
    """Crash by a failed assertion."""
    ctx.engine.host.crash("assert")
    return NO_REPLY


@_sub("OOM")
def _oom(ctx: Context) -> Reply:
    """Crash as if memory had run out."""
    ctx.engine.host.crash("oom")
    return NO_REPLY


@_sub("RESTART", 0, 1, usage="[<milliseconds>]")
def _restart(ctx: DataContext, delay: bytes = b"0") -> Reply:
    """Restart gracefully: rewrite the configuration file if there is one, save if save points are
    configured, and start again after the delay.
    """
    delay_ms = max(0, integer(delay))
    engine = ctx.engine
    if engine.config_path is not None and engine.rewrite_config is not None:
        try:
            engine.rewrite_config()
        except OSError as error:
            engine.log(
                "warning", f"Can't restart: configuration rewrite process failed: {error.strerror}"
            )
            raise Error("ERR failed to restart the server. Check server logs.") from error
    try:
        ctx.node.persist_before_exit()
    except Error as error:
        engine.log("warning", "Can't restart: error preparing for shutdown")
        raise Error("ERR failed to restart the server. Check server logs.") from error
    engine.host.restart(delay_ms, orderly=True)
    engine.jobs.end(0)
    return NO_REPLY


@_sub("CRASH-AND-RECOVER", 0, 1, usage="[<milliseconds>]")
def _crash_and_recover(ctx: Context, delay: bytes = b"0") -> Reply:
    """Exit immediately without saving, and start again after the delay."""
    ctx.engine.host.restart(max(0, integer(delay)), orderly=False)
    return NO_REPLY


@_sub("LOG", 1, usage="<message>")
def _log(ctx: Context, message: bytes) -> Reply:
    """Write a message to the log."""
    text = message.decode("utf-8", "surrogateescape")
    ctx.engine.log("warning", f"DEBUG LOG: {text}")
    return OK


@_sub("STRUCTSIZE")
def _structsize(ctx: Context) -> Reply:
    """Show the interpreter's sizes in bytes for an object (robj), a dict entry (dictentry) and a
    string header (sdshdr, the same for every length).
    """
    string = sys.getsizeof(b"")
    headers = " ".join(f"sdshdr{bits}:{string}" for bits in (5, 8, 16, 32, 64))
    return Simple(f"bits:64 robj:{sys.getsizeof(object())} dictentry:24 {headers} ".encode())


# The cluster bus


@_sub("DROP-CLUSTER-PACKET-FILTER", 1, usage="<packet-type>")
def _drop_cluster_packets(ctx: DataContext, packet_type: bytes) -> Reply:
    """Ignore incoming bus packets of this type: -1 for none, -2 for all."""
    ctx.node.drop_bus_packets(integer(packet_type))
    return OK


@_sub("CLUSTERLINK", 3, usage="KILL <to|from|all> <node-id|all>")
def _clusterlink(ctx: DataContext, action: bytes, direction: bytes, node_id: bytes) -> Reply:
    """Close the outbound links, the inbound links or both, of one node or of all."""
    if action.upper() != b"KILL":
        raise Error(
            "ERR unknown subcommand or wrong number of arguments for 'CLUSTERLINK'. Try DEBUG HELP."
        )
    ctx.node.kill_bus_links(direction, node_id)
    return OK


@_sub("INTERNAL_SECRET", 0)
def _internal_secret(ctx: DataContext) -> Reply:
    """Return the CRC16 of the secret on which the nodes of a cluster agree."""
    return crc_hqx(ctx.node.internal_secret(), 0)


# Switches


@_sub("SET-ACTIVE-EXPIRE", 1, usage="<0|1>")
def _set_active_expire(ctx: Context, flag: bytes) -> Reply:
    """With 0, disable active expiration: expired keys are deleted only on access. Default: 1."""
    ctx.engine.expire.enabled = _switch(flag)
    return OK


@_sub("SET-ALLOW-ACCESS-EXPIRED", 1, usage="<0|1>")
def _set_allow_access_expired(ctx: Context, flag: bytes) -> Reply:
    """With 1, commands see expired keys and fields until active expiration deletes them."""
    ctx.ks.shows_expired = _switch(flag)
    return OK


@_sub("KEYSIZES-HIST-ASSERT", 1, usage="<0|1>")
def _keysizes_hist_assert(ctx: Context, flag: bytes) -> Reply:
    """Assert that INFO keysizes agrees with the keys. It always does, because it is computed from
    them.
    """
    return OK


@_sub("ALLOCSIZE-SLOTS-ASSERT", 1, usage="<0|1>")
@_sub("STREAM-STATS-ASSERT", 1, usage="<0|1>")
def _statistics_assert(ctx: Context, flag: bytes) -> Reply:
    """Accept a switch that makes Redis check statistics which are not kept here."""
    return OK


@_sub("PAUSE-CRON", 1, usage="<0|1>")
def _pause_cron(ctx: Context, flag: bytes) -> Reply:
    """With 1, pause the server's periodic tasks; with 0, resume them."""
    ctx.engine.switches.cron_paused = _switch(flag)
    return OK


@_sub("SET-DISABLE-DENY-SCRIPTS", 1, usage="<0|1>")
def _set_disable_deny_scripts(ctx: Context, flag: bytes) -> Reply:
    """With 1, let scripts call commands that are normally not allowed in scripts."""
    ctx.engine.switches.scripts_may_call_all = _switch(flag)
    return OK


@_sub("SET-SKIP-CHECKSUM-VALIDATION", 1, usage="<0|1>")
def _set_skip_checksum_validation(ctx: Context, flag: bytes) -> Reply:
    """With 1, skip checksum validation in RESTORE and when loading RDB files."""
    ctx.engine.switches.checksums_ignored = _switch(flag)
    return OK


def _switch(flag: bytes) -> bool:
    return leading_integer(flag) != 0


@_sub("QUICKLIST-PACKED-THRESHOLD", 1, usage="<size>")
def _packed_threshold(ctx: Context, size: bytes) -> Reply:
    """Validate the size above which Redis stores a list element in its own node. This has no effect
    here, because every element is already a separate object.
    """
    try:
        valid = 0 <= parse_memory(size.decode("latin-1")) <= _PACKED_MAX_BYTES
    except ValueError:
        valid = False
    if not valid:
        raise Error("ERR argument must be a memory value bigger than 1 and smaller than 4gb")
    return OK


@_sub("REPLYBUFFER", 2, usage="PEAK-RESET-TIME <NEVER|RESET|time> | RESIZING <0|1>")
def _replybuffer(ctx: Context, what: bytes, value: bytes) -> Reply:
    """Validate a setting for Redis' resizing of reply buffers. This has no effect here, because
    replies do not use fixed-size buffers.
    """
    if what.upper() == b"PEAK-RESET-TIME":
        if value.upper() not in (b"NEVER", b"RESET"):
            integer(value)
    elif what.upper() != b"RESIZING":
        raise Error(
            "ERR unknown subcommand or wrong number of arguments for 'REPLYBUFFER'. Try DEBUG HELP."
        )
    return OK


@_sub("CHANGE-REPL-ID")
def _change_repl_id(ctx: DataContext) -> Reply:
    """Change the replication ID, so that reconnecting replicas need a full synchronization."""
    engine = ctx.engine
    engine.log("notice", "Changing replication IDs after receiving change-repl-id")
    ctx.node.replication.history.start_new()
    return OK


@_sub("REPLICATE", 1, _ARGS_MAX, usage="<command> [<arg> ...]")
def _replicate(ctx: Context, *argv: bytes) -> Reply:
    """Send a command to the replicas without running it here. Their data may then diverge."""
    ctx.propagate(*argv, only="replicas")
    return OK


# Data


@_sub("POPULATE", 1, 3, usage="<count> [<prefix>] [<size>]")
def _populate(
    ctx: Context, count: bytes, prefix: bytes = b"key", size: bytes | None = None
) -> Reply:
    """Create the string keys <prefix>:0, <prefix>:1 and so on, with values zero-padded or truncated
    to <size>. Existing keys are left unchanged. Nothing is propagated.
    """
    error = "ERR value is out of range, must be positive"
    total = integer_in(count, 0, INT64_MAX, error)
    size_bytes = 0 if size is None else integer_in(size, 0, INT64_MAX, error)
    db = ctx.db
    for number in range(total):
        key = b"%b:%d" % (prefix, number)
        if db.write(key) is not None:
            continue
        value = b"value:%d" % number
        db.put(key, value[:size_bytes].ljust(size_bytes, b"\0") if size_bytes else value)
        db.changed(key, "populate", 0)
    return OK


@_sub("RELOAD", 0, 3, usage="[NOSAVE] [NOFLUSH] [MERGE]")
def _reload(ctx: DataContext, *options: bytes) -> Reply:
    """Save the dataset to the RDB file and load it again. NOSAVE loads the existing file. NOFLUSH
    keeps the current keys; a duplicate key is then an error, unless MERGE is given and the file's
    value wins.
    """
    given = {option.upper() for option in options}
    if not given <= {b"NOSAVE", b"NOFLUSH", b"MERGE"}:
        raise Error("ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.")
    reload_snapshot(
        ctx.node,
        save=b"NOSAVE" not in given,
        flush=b"NOFLUSH" not in given,
        merge=b"MERGE" in given,
    )
    return OK


@_sub("CONFIG-REWRITE-FORCE-ALL")
def _config_rewrite_force_all(ctx: Context) -> Reply:
    """Rewrite the configuration file like CONFIG REWRITE, including settings at their default
    values.
    """
    rewrite(ctx.engine, everything=True)
    return OK


@_sub("LOADAOF")
def _loadaof(ctx: DataContext) -> Reply:
    """Flush the AOF buffer to disk, then reload the dataset from the append-only file."""
    reload_aof(ctx.node)
    return OK


@_sub("AOF-FLUSH-SLEEP", 1, usage="microseconds")
def _aof_flush_sleep(ctx: DataContext, duration_us: bytes) -> Reply:
    """Have the server sleep before each write to the append-only file."""
    ctx.engine.switches.aof_flush_pause_us = integer(duration_us)
    return OK


@_sub("DIGEST")
def _digest(ctx: Context) -> Reply:
    """Return a digest of the whole dataset. Equal datasets have equal digests."""
    data_digest = load("pyredis.data.keyspace.digest").data_digest
    return Simple(data_digest(ctx.ks.dbs, ctx.engine.release).hex().encode())


@_sub("DIGEST-VALUE", 0, 1 << 40, usage="<key> [<key> ...]")
def _digest_value(ctx: Context, *keys: bytes) -> Reply:
    """Return a digest of the value of each key."""
    zero = load("pyredis.data.datatypes.digest").ZERO
    value_digest = load("pyredis.data.keyspace.digest").value_digest
    digests: list[Reply] = []
    for key in keys:
        value = ctx.db.data.get(key)  # as in Redis, an expired key counts until it is deleted
        digest = (
            zero if value is None else value_digest(zero, ctx.db, key, value, ctx.engine.release)
        )
        digests.append(Simple(digest.hex().encode()))
    return digests


@_sub("OBJECT", 1, usage="<key>")
def _object(ctx: Context, key: bytes) -> Reply:
    """Show low-level information about a key, such as its encoding, size and idle time."""
    value = _existing(ctx, key)
    datatype = type_of(value)
    idle_s = 0 if ctx.ks.access_policy == "lfu" else ctx.db.access.idle_seconds(key)
    text = (
        f"Value at:{id(value):#x} refcount:1 "
        f"encoding:{announced_encoding(ctx, value).decode()} "
        f"serializedlength:{_serialized_bytes(value, compresses=ctx.config.rdbcompression)} "
        f"lru:{(ctx.ks.lru_clock - idle_s) & _LRU_CLOCK_MAX} lru_seconds_idle:{idle_s}"
    )
    return Simple((text + datatype.debug_fields(value, ctx.config)).encode())


def _serialized_bytes(value: Value, *, compresses: bool) -> int:
    """Return the size of a value in an RDB file, excluding its type byte."""
    datatype = type_of(value)
    kind = datatype.rdb_type(value, VERSION_DEFAULT)
    return sum(map(len, datatype.encode(value, kind, Encoder(compresses))))


def _existing(ctx: Context, key: bytes) -> Value:
    value = ctx.db.data.get(key)  # even if expired, as long as it is there
    if value is None:
        raise Error("ERR no such key")
    return value


@_sub("LISTPACK", 1, usage="<key>")
def _listpack(ctx: Context, key: bytes) -> Reply:
    """Print the elements of a listpack-encoded value, in order, to standard output."""
    value = _existing(ctx, key)
    entries = type_of(value).listpack_entries(value, ctx.config)
    if entries is None:
        raise Error("ERR Not a listpack encoded object.")
    lines = [f"{{total entries {len(entries)}}}"]
    lines += (f"{at}: {quote(entry).decode()}" for at, entry in enumerate(entries))
    ctx.engine.host.show("\n".join(lines) + "\n")
    return Simple(b"Listpack structure printed on stdout")


@_sub("SCRIPT", 1, usage="<LIST|sha>")
def _script(ctx: DataContext, which: bytes) -> Reply:
    """Write the text of all cached scripts, or of one, to the log."""
    scripts = ctx.node.scripting.scripts
    if which.upper() != b"LIST" and len(which) != _SHA_DIGITS:
        raise Error(
            "ERR unknown subcommand or wrong number of arguments for 'SCRIPT'. Try DEBUG HELP."
        )
    if len(which) == _SHA_DIGITS and which not in scripts:
        raise Error("NOSCRIPT No matching script. Please use EVAL.")
    for sha in [which] if which in scripts else scripts:
        ctx.engine.log("warning", f"SCRIPT SHA: {decode(sha)}\n{decode(scripts[sha].text)}")
    return OK


@_sub("HTSTATS", 1, 2, usage="<dbid> [full]")
def _htstats(ctx: Context, index: bytes, full: bytes = b"") -> Reply:
    """Describe the hash tables of a database. They have no chains, so "full" adds nothing."""
    number = integer(index)
    if not 0 <= number < len(ctx.ks.dbs):
        raise Error("ERR Out of range database")
    db = ctx.ks.dbs[number]
    text = f"[Dictionary HT]\n{_table_stats(db.data)}[Expires HT]\n{_table_stats(db.expires)}"
    return Verbatim(text.encode())


@_sub("HTSTATS-KEY", 1, 2, usage="<key> [full]")
def _htstats_key(ctx: Context, key: bytes, full: bytes = b"") -> Reply:
    """Describe the hash table of a value, like HTSTATS."""
    value = _existing(ctx, key)
    table = type_of(value).hash_table(value)
    if table is None:
        raise Error(
            "ERR The value stored at the specified key is not represented using an hash table"
        )
    return Verbatim(_table_stats(table).encode())


def _table_stats(table: dict[bytes, Any]) -> str:
    """Format a dict's table size and element count. CPython does not expose collision counts."""
    if not table:
        return ""
    return (
        "Hash table 0 stats (main hash table):\n"
        f" table size: {table_slots(table)}\n"
        f" number of elements: {len(table)}\n"
    )


def table_slots(table: dict[bytes, Any]) -> int:
    """Estimate the number of slots in a dict's hash table from the dict's size in bytes.

    CPython allocates a 32-byte header, an index of 1 to 8 bytes per slot (enough to number the
    entries), and 24-byte entries for two thirds of the slots.
    """
    size = sys.getsizeof(table) - sys.getsizeof({}) - 32
    slots = 8
    while slots < 1 << 40:
        bits = slots.bit_length() - 1
        width = 1 if bits < 8 else 2 if bits < 16 else 4 if bits < 32 else 8
        if slots * width + (slots * 2 // 3) * 24 >= size:
            break
        slots *= 2
    return slots


# Protocol


@_sub("ERROR", 1, usage="<string>")
def _error(ctx: Context, text: bytes) -> Reply:
    """Reply with this error."""
    return Error(text)


@_sub("STRINGMATCH-LEN", 2, usage="<pattern> <string>")
def _stringmatch_len(ctx: Context, pattern: bytes, text: bytes) -> Reply:
    """Reply with 1 if the string matches the glob, else with 0."""
    return int(compile_glob(pattern)(text))


@_sub("STRINGMATCH-TEST")
def _stringmatch_test(ctx: Context) -> Reply:
    """Match random strings against random globs, to see whether the matcher fails."""
    rng = ctx.engine.rng
    for _ in range(_FUZZ_ROUNDS):
        pattern, text = (bytes(rng.choice(b"ab*?[]^-\\") for _ in range(size)) for size in (8, 16))
        compile_glob(pattern)(text)
    return Simple(b"Apparently Redis did not crash: test passed")


_SAMPLES: Final[dict[bytes, Reply]] = {
    b"string": b"Hello World",
    b"integer": 12345,
    b"double": 3.141,
    b"bignum": BigNumber(1234567999999999999999999999999999999),
    b"null": None,
    b"array": [0, 1, 2],
    b"set": SetReply([0, 1, 2]),
    b"map": {0: False, 1: True, 2: False},
    b"attrib": Attributed(
        {b"key-popularity": [b"key:123", 90]}, b"Some real reply following the attribute"
    ),
    b"push": Replies(
        [PushReply([b"server-cpu-usage", 42]), b"Some real reply following the push reply"]
    ),
    b"verbatim": Verbatim(b"This is a verbatim\nstring"),
    b"true": True,
    b"false": False,
}


@_sub("PROTOCOL", 1, usage="<type>")
def _protocol(ctx: Context, kind: bytes) -> Reply:
    """Reply with a sample of a RESP type: array, attrib, bignum, double, false, integer, map, null,
    push, set, string, true or verbatim.
    """
    name = kind.lower()
    if name not in _SAMPLES:
        names = "|".join(sample.decode() for sample in _SAMPLES)
        raise Error(f"ERR Wrong protocol type name. Please use one of the following: {names}")
    if name == b"push" and not ctx.resp3:
        raise Error("ERR RESP2 is not supported by this command")
    return _SAMPLES[name]
