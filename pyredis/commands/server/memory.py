"""The MEMORY command: memory usage of keys and of the server, and diagnostics.

All sizes are estimates: see ``pyredis/engine/memory/accounting.py`` for keys and
``pyredis/engine/memory/meter.py`` for the server.
"""

from typing import Any, Final

from pyredis.commands.args import integer, syntax_error
from pyredis.commands.help import help_reply
from pyredis.data.datatypes.registry import type_of
from pyredis.engine.context import Context
from pyredis.engine.memory.accounting import key_bytes
from pyredis.node.context import DataContext
from pyredis.node.overview import Overview, percent, ratio
from pyredis.protocol.resp import OK, Error, Reply, Verbatim
from pyredis.protocol.specs.registry import CommandGroup, first

command = CommandGroup("server")

_TIPS = "nondeterministic_output request_policy:all_shards response_policy:special"

_SAMPLES_DEFAULT: Final = 5
_SMALL_BYTES: Final = 5 << 20  # below this, MEMORY DOCTOR reports no issues
_PEAK_RATIO_MAX: Final = 1.5
_FRAGMENTATION_MAX: Final = 1.4
_FRAGMENTED_BYTES: Final = 10 << 20
_CLIENT_BYTES_MAX: Final = 200_000


@command(
    "MEMORY",
    arity=-2,
    since="4.0.0",
    complexity="Depends on subcommand.",
)
def memory(ctx: Context) -> Reply:
    """Shows how memory is used."""
    raise Error("ERR wrong number of arguments for 'memory' command")


@command(
    "MEMORY USAGE",
    arity=-3,
    flags="readonly",
    keys=first("RO", at=2),
    since="4.0.0",
    complexity="O(N) to measure N elements.",
    usage="key [SAMPLES count]",
)
def memory_usage(ctx: Context, key: bytes, *options: bytes) -> Reply:
    """Estimates the memory used by a key and its value, in bytes.

    For a collection, SAMPLES elements are sampled: 5 by default, or all of them for 0.
    """
    samples = _SAMPLES_DEFAULT
    for at in range(0, len(options), 2):
        if options[at].upper() != b"SAMPLES" or at + 1 == len(options):
            syntax_error()
        samples = integer(options[at + 1])
        if samples < 0:
            syntax_error()
    value = ctx.db.data.get(key)
    if value is None:
        return None
    return key_bytes(ctx.db, key) + type_of(value).memory_bytes(value, samples)


@command(
    "MEMORY STATS",
    arity=2,
    tips=_TIPS,
    since="4.0.0",
    complexity="O(1)",
)
def memory_stats(ctx: DataContext) -> Reply:
    """Returns a breakdown of the server's memory usage."""
    view = Overview(ctx.node)
    stats: dict[bytes, Any] = {
        b"peak.allocated": view.peak,
        b"total.allocated": view.used,
        b"startup.allocated": view.startup,
        b"replication.backlog": view.backlog,
        b"replica.fullsync.buffer": 0,  # see node/info.py for the fields that are always 0
        b"clients.slaves": view.replicas,
        b"clients.normal": view.clients,
        b"clients.normal.shared": 0,
        b"clients.normal.unshared": 0,
        b"cluster.links": sum(ctx.node.bus_buffers()),
        b"aof.buffer": view.aof_buffer,
        b"lua.caches": view.eval_scripts,
        b"functions.caches": view.functions,
        b"script.VMs": view.eval_vm + view.function_vm,
    }
    for tables in view.tables:
        stats[b"db.%d" % tables.db] = {
            b"overhead.hashtable.main": tables.main_bytes,
            b"overhead.hashtable.expires": tables.expires_bytes,
        }
    return stats | {
        b"overhead.db.hashtable.lut": view.tables_bytes,
        b"overhead.db.hashtable.rehashing": 0,
        b"overhead.total": view.overhead,
        b"db.dict.rehashing.count": 0,
        b"keys.count": view.keys,
        b"keys.bytes-per-key": max(0, view.used - view.startup) // view.keys if view.keys else 0,
        b"dataset.bytes": view.dataset,
        b"dataset.percentage": view.dataset_percent,
        b"peak.percentage": percent(view.used, view.peak),
        b"allocator.allocated": view.used,
        b"allocator.active": view.used,
        b"allocator.resident": view.held,
        b"allocator.muzzy": 0,
        b"allocator-fragmentation.ratio": 1.0,
        b"allocator-fragmentation.bytes": 0,
        b"allocator-rss.ratio": ratio(view.held, view.used),
        b"allocator-rss.bytes": view.held - view.used,
        b"rss-overhead.ratio": ratio(view.resident, view.held),
        b"rss-overhead.bytes": view.resident - view.held,
        b"fragmentation": ratio(view.resident, view.used),
        b"fragmentation.bytes": view.resident - view.used,
    }


@command(
    "MEMORY DOCTOR",
    arity=2,
    tips=_TIPS,
    since="4.0.0",
    complexity="O(1)",
)
def memory_doctor(ctx: DataContext) -> Reply:
    """Reports on the health of the server's memory."""
    findings = _findings(Overview(ctx.node), len(ctx.engine.sessions))
    return Verbatim(("\n\n".join(findings) + "\n").encode())


def _findings(view: Overview, clients: int) -> list[str]:
    if view.used - view.startup < _SMALL_BYTES:
        return ["This instance uses too little memory for a diagnosis."]
    findings = []
    if view.peak > view.used * _PEAK_RATIO_MAX:
        findings.append(
            f"Peak: the server once used {view.peak} bytes, far more than the {view.used} that it "
            "uses now. The process may keep part of the difference; MEMORY PURGE releases as "
            "much as possible."
        )
    unused = view.held - view.used
    if ratio(view.held, view.used) > _FRAGMENTATION_MAX and unused > _FRAGMENTED_BYTES:
        findings.append(
            f"Fragmentation: the process holds {unused} bytes more than the server uses. This "
            "free memory is scattered between live objects and will be reused. A restart "
            "releases it."
        )
    if clients and view.clients // clients > _CLIENT_BYTES_MAX:
        findings.append(
            "Clients: on average a connection holds more than 200 kB. Look for clients that "
            "send large commands or read replies slowly with CLIENT LIST (qbuf, omem), and set "
            "client-output-buffer-limit."
        )
    return findings or ["No memory issues were found in this instance."]


@command(
    "MEMORY PURGE",
    arity=2,
    tips="request_policy:all_shards response_policy:all_succeeded",
    since="4.0.0",
    complexity="Grows with the size of the heap.",
)
def memory_purge(ctx: Context) -> Reply:
    """Asks the C library to return free memory to the operating system."""
    ctx.engine.host.release_memory()
    return OK


@command(
    "MEMORY MALLOC-STATS",
    arity=2,
    tips=_TIPS,
    since="4.0.0",
    complexity="Constant, since the reply is a fixed text.",
)
def memory_malloc_stats(ctx: Context) -> Reply:
    """Reports that allocator statistics are not supported: the interpreter does not expose them."""
    return Verbatim(b"Stats not supported for the current allocator")


@command(
    "MEMORY HELP",
    arity=2,
    flags="loading stale",
    since="4.0.0",
    complexity="O(1)",
)
def memory_help(ctx: Context) -> Reply:
    """Explains the subcommands."""
    return help_reply(ctx, "MEMORY")
