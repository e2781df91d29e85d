"""The LATENCY command: latency monitor reports and per-command latency histograms.

LATENCY HISTOGRAM does not use the latency monitor. Each entry of the command table counts all of
its calls in power-of-two buckets, indexed by the bit length of the duration in nanoseconds.
"""

from itertools import compress

from pyredis.commands.help import help_reply
from pyredis.config.config import decode
from pyredis.engine.context import Context
from pyredis.engine.latency import graph, report
from pyredis.protocol.resp import Error, Reply, Verbatim
from pyredis.protocol.specs.registry import CommandGroup, Entry

command = CommandGroup("server")

_FLAGS = "admin noscript loading stale"
_TIPS = "nondeterministic_output request_policy:all_nodes response_policy:special"
_FIRST_BITS = 10  # the first bucket ends at 1024 ns


@command(
    "LATENCY",
    arity=-2,
    since="2.8.13",
    complexity="Depends on subcommand.",
)
def latency(ctx: Context) -> Reply:
    """Reports latency spikes and command latencies."""
    raise Error("ERR wrong number of arguments for 'latency' command")


@command(
    "LATENCY LATEST",
    arity=2,
    flags=_FLAGS,
    tips=_TIPS,
    since="2.8.13",
    complexity="O(1)",
)
def latency_latest(ctx: Context) -> Reply:
    """Returns each event's latest sample (time and latency) and its all-time maximum latency."""
    return [
        [event.encode(), *series.samples[-1], series.max_ms]
        for event, series in ctx.engine.latency.events.items()
    ]


@command(
    "LATENCY HISTORY",
    arity=3,
    flags=_FLAGS,
    tips=_TIPS,
    since="2.8.13",
    complexity="O(1)",
    usage="event",
)
def latency_history(ctx: Context, event: bytes) -> Reply:
    """Returns the samples of an event, each with its time."""
    series = ctx.engine.latency.events.get(decode(event))
    return [] if series is None else [list(sample) for sample in series.samples]


@command(
    "LATENCY RESET",
    arity=-2,
    flags=_FLAGS,
    tips="request_policy:all_nodes response_policy:agg_sum",
    since="2.8.13",
    complexity="O(1)",
    usage="[event [event ...]]",
)
def latency_reset(ctx: Context, *events: bytes) -> Reply:
    """Resets the samples of the given events, or of all; returns the number of events reset."""
    return ctx.engine.latency.reset([decode(event) for event in events])


@command(
    "LATENCY GRAPH",
    arity=3,
    flags=_FLAGS,
    tips=_TIPS,
    since="2.8.13",
    complexity="O(1)",
    usage="event",
)
def latency_graph(ctx: Context, event: bytes) -> Reply:
    """Returns an ASCII graph of an event's latency samples."""
    name = decode(event)
    series = ctx.engine.latency.events.get(name)
    if series is None:
        raise Error(f"ERR No samples available for event '{name}'")
    return Verbatim(graph(name, series, ctx.now_ms // 1000).encode())


@command(
    "LATENCY DOCTOR",
    arity=2,
    flags=_FLAGS,
    tips=_TIPS,
    since="2.8.13",
    complexity="O(1)",
)
def latency_doctor(ctx: Context) -> Reply:
    """Returns a readable analysis of latency spikes, with advice."""
    return Verbatim(report(ctx.engine.latency).encode())


@command(
    "LATENCY HISTOGRAM",
    arity=-2,
    flags=_FLAGS,
    tips=_TIPS,
    since="7.0.0",
    complexity="O(N) to describe N commands.",
    usage="[command [command ...]]",
)
def latency_histogram(ctx: Context, *names: bytes) -> Reply:
    """Returns, per command, how many calls took at most 1, 2, 4, 8 ... microseconds.

    Without arguments it covers every command that has been called. A container command, such as
    CONFIG, includes its subcommands.
    """
    if not ctx.config.latency_tracking:
        return {}
    chosen = [] if names else list(ctx.engine.table.created())
    for name in names:
        chosen += _named(ctx, name)
    return {entry.name.encode(): _distribution(entry) for entry in chosen if any(entry.latency)}


def _named(ctx: Context, name: bytes) -> list[Entry]:
    found = ctx.engine.table.find(name.split(b"|", 1))
    if found is None or (found.children and b"|" in name):
        return []
    return [found, *found.children.values()]


def _distribution(entry: Entry) -> dict[bytes, object]:
    """Return a command's call count and the cumulative count at each non-empty bucket.

    Buckets are labeled in microseconds as in Redis, whose histogram keeps two significant digits:
    by the largest duration that it cannot distinguish from the bucket's power-of-two upper bound.
    """
    buckets: dict[int, int] = {}
    seen = 0
    for bits in compress(range(len(entry.latency)), entry.latency):
        seen += entry.latency[bits]
        end_ns = 1 << (bits if bits > _FIRST_BITS else _FIRST_BITS)
        buckets[(end_ns + (end_ns >> 7) - 1) // 1000] = seen
    return {b"calls": seen, b"histogram_usec": buckets}


@command(
    "LATENCY HELP",
    arity=2,
    flags="loading stale",
    since="2.8.13",
    complexity="O(1)",
)
def latency_help(ctx: Context) -> Reply:
    """Explains the subcommands."""
    return help_reply(ctx, "LATENCY")
