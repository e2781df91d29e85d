"""The HOTKEYS command. ``pyredis.engine.hot_keys`` does the tracking."""

from collections.abc import Callable, Sequence
from typing import Final

from pyredis.base.starting import load
from pyredis.commands.args import INT32_MAX, integer_in, syntax_error
from pyredis.commands.help import help_reply
from pyredis.engine.context import Context
from pyredis.protocol.hash_slots import SLOTS
from pyredis.protocol.resp import OK, Error, Reply
from pyredis.protocol.specs.registry import CommandGroup

command = CommandGroup("server")

_FLAGS: Final = "admin noscript"
_TIPS: Final = "request_policy:special"
_METRICS: Final = (b"CPU", b"NET")


@command("HOTKEYS", arity=-2, since="8.6.0", complexity="Depends on subcommand.")
def hotkeys(ctx: Context) -> Reply:
    """Finds the keys that take the most CPU time or network traffic."""
    raise Error("ERR wrong number of arguments for 'hotkeys' command")


@command(
    "HOTKEYS START",
    arity=-2,
    flags=_FLAGS,
    tips=_TIPS,
    since="8.6.0",
    complexity="O(1)",
    usage="METRICS <count [CPU] [NET]> [COUNT k:integer] [DURATION seconds] "
    "[SAMPLE ratio:integer] [SLOTS count slot [slot ...]]",
)
def hotkeys_start(
    ctx: Context, *args: bytes, slot_of: Callable[[bytes], int] | None = None
) -> Reply:
    """Starts tracking, and discards earlier results. All commands are slower until it stops."""
    tracking = load("pyredis.engine.hot_keys")
    if _is_active(ctx):
        raise Error("ERR hotkey tracking session already in progress")
    options = tracking.Options(_metrics(args))
    at = 2 + int(args[1])
    while at < len(args):
        word = args[at].upper()
        values = args[at + 1 :]
        if word == b"COUNT" and values:
            options.count = integer_in(values[0], 1, 64, "ERR COUNT must be between 1 and 64")
        elif word == b"DURATION" and values:
            error = "ERR DURATION must be between 0 and 1000000"
            options.duration_s = integer_in(values[0], 0, 1_000_000, error)
        elif word == b"SAMPLE" and values:
            error = "ERR SAMPLE ratio must be positive"
            options.sample_ratio = integer_in(values[0], 1, INT32_MAX, error)
        elif word == b"SLOTS" and values:
            if slot_of is None:
                raise Error("ERR SLOTS parameter cannot be used in non-cluster mode")
            options.slots = _slots(values)
            at += len(options.slots)
        else:
            syntax_error()
        at += 2
    engine = ctx.engine
    engine.hot_keys = tracking.HotKeys(
        ctx.ks, engine.host, engine.observe_calls, engine.clock_ns, options, slot_of
    )
    return OK


def _metrics(args: Sequence[bytes]) -> frozenset[bytes]:
    if len(args) < 2 or args[0].upper() != b"METRICS":
        raise Error("ERR METRICS parameter is required")
    count = integer_in(args[1], 1, len(_METRICS), "ERR METRICS count must be > 0 and <= 2")
    if 2 + count > len(args):
        raise Error("ERR METRICS count does not match number of metric types provided")
    names = [name for name in map(bytes.upper, args[2 : 2 + count]) if name in _METRICS]
    if not names:
        raise Error("ERR METRICS no valid metrics passed. Supported: CPU|NET")
    if len(set(names)) < len(names):
        raise Error(b"ERR METRICS %b defined more than once!" % names[0])
    return frozenset(names)


def _slots(args: Sequence[bytes]) -> frozenset[int]:
    count = integer_in(args[0], 1, SLOTS, f"ERR SLOTS count must be between 1 and {SLOTS}")
    if count >= len(args):
        raise Error("ERR not enough slot numbers provided")
    error = "ERR Invalid or out of range slot"
    slots = frozenset(integer_in(arg, 0, SLOTS - 1, error) for arg in args[1 : 1 + count])
    if len(slots) < count:
        raise Error("ERR duplicate slot number")
    return slots


def _is_active(ctx: Context) -> bool:
    """Update the tracking session, if there is one, and return whether it is still running."""
    tracker = ctx.engine.hot_keys
    if tracker is not None:
        tracker.update()
    return tracker is not None and tracker.is_active


@command("HOTKEYS STOP", arity=2, flags=_FLAGS, tips=_TIPS, since="8.6.0", complexity="O(1)")
def hotkeys_stop(ctx: Context) -> Reply:
    """Stops tracking, and keeps the results. Returns null if tracking was not running."""
    tracker = ctx.engine.hot_keys
    if tracker is None or not _is_active(ctx):
        return None
    tracker.stop()
    return OK


@command("HOTKEYS RESET", arity=2, flags=_FLAGS, tips=_TIPS, since="8.6.0", complexity="O(1)")
def hotkeys_reset(ctx: Context) -> Reply:
    """Discards the results of a session that has stopped."""
    if _is_active(ctx):
        raise Error("ERR hotkey tracking session in progress, stop tracking first")
    ctx.engine.hot_keys = None
    return OK


@command(
    "HOTKEYS GET",
    arity=2,
    flags=_FLAGS,
    tips=f"nondeterministic_output {_TIPS} response_policy:special",
    since="8.6.0",
    complexity="O(K) to list K keys, after ranking the tracked ones.",
)
def hotkeys_get(ctx: Context) -> Reply:
    """Returns the totals and the hottest keys of the current or last session, or null."""
    tracker = ctx.engine.hot_keys
    if tracker is None:
        return None
    tracker.update()
    options = tracker.options
    usages = {b"all-commands-all-slots": tracker.overall}
    if options.slots:
        usages = {b"all-commands-selected-slots": tracker.selected} | usages
        if options.sample_ratio > 1:
            usages = {b"sampled-commands-selected-slots": tracker.sampled} | usages
    reply: dict[bytes, Reply] = {
        b"tracking-active": int(tracker.is_active),
        b"sample-ratio": options.sample_ratio,
        b"selected-slots": _ranges(options.slots) or [[0, SLOTS - 1]],
        **{name + b"-us": usage.spent_ns // 1000 for name, usage in usages.items()},
        **{b"net-bytes-" + name: usage.net_bytes for name, usage in usages.items()},
        b"collection-start-time-unix-ms": tracker.started_unix_ms,
        b"collection-duration-ms": tracker.duration_ms,
    }
    if b"CPU" in options.metrics:
        reply[b"total-cpu-time-user-ms"] = tracker.user_ms
        reply[b"total-cpu-time-sys-ms"] = tracker.system_ms
    if b"NET" in options.metrics:
        reply[b"total-net-bytes"] = tracker.key_bytes
    if b"CPU" in options.metrics:
        top = tracker.by_cpu.top(options.count)
        reply[b"by-cpu-time-us"] = [part for key, ns in top for part in (key, ns // 1000)]
    if b"NET" in options.metrics:
        reply[b"by-net-bytes"] = [
            part for pair in tracker.by_net.top(options.count) for part in pair
        ]
    return [reply]


def _ranges(slots: frozenset[int]) -> list[list[int]]:
    """Return the slots as ranges [first, last], and a single slot as [slot]."""
    ranges: list[list[int]] = []
    for slot in sorted(slots):
        if slot - 1 in slots:
            ranges[-1][1:] = [slot]
        else:
            ranges.append([slot])
    return ranges


@command("HOTKEYS HELP", arity=2, flags="loading stale", since="8.6.1", complexity="O(1)")
def hotkeys_help(ctx: Context) -> Reply:
    """Explains the subcommands."""
    return help_reply(ctx, "HOTKEYS")
