"""The XINFO command: information about a stream, its consumer groups and their consumers.

Groups and consumers are sorted by name, the order that Redis' radix trees give. There is no radix
tree here, so `radix-tree-nodes` is computed for the stream's first few hundred nodes and
extrapolated.
"""

from collections.abc import Sequence
from itertools import islice
from typing import Final

from pyredis.commands.args import NO_SUCH_KEY, integer, subcommand_error
from pyredis.commands.data.stream_args import entries_reply, no_such_group
from pyredis.commands.data.stream_producers import producers_of
from pyredis.commands.help import help_reply
from pyredis.data.structures.stream_groups import UNKNOWN, Consumer, ConsumerGroup, Nack, Pending
from pyredis.data.structures.stream_ids import format_id
from pyredis.data.structures.streams import Stream
from pyredis.engine.context import Context
from pyredis.protocol.resp import Error, Reply
from pyredis.protocol.specs.registry import CommandGroup, first

command = CommandGroup("stream", acl="stream")

_FULL_COUNT: Final = 10


@command(
    "XINFO",
    arity=-2,
    acl="",
    since="5.0.0",
    complexity="Depends on subcommand.",
)
def xinfo(ctx: Context) -> Reply:
    """Describes streams, their groups and consumers."""
    raise Error("ERR wrong number of arguments for 'xinfo' command")


@command(
    "XINFO STREAM",
    arity=-3,
    flags="readonly",
    keys=first("RO access", at=2),
    since="5.0.0",
    complexity="O(1) for a stream without idempotent producers. FULL visits all groups and "
    "consumers.",
    usage="key [FULL [COUNT count]]",
    history=[
        ("6.0.0", "Added the `FULL` option."),
        (
            "7.0.0",
            "The reply includes the maximum deleted ID, the number of entries added, and each "
            "group's entries read and lag.",
        ),
        (
            "7.2.0",
            "Added the `active-time` field; `seen-time` is now the time of the last attempt.",
        ),
        ("8.6.0", "The reply includes the limits and counters of idempotent producers."),
        ("8.8.0", "Added the `nacked-count` field to each group."),
    ],
)
def xinfo_stream(ctx: Context, key: bytes, *options: bytes) -> Reply:
    """Describes a stream; with FULL also its first entries and all groups."""
    stream = _stream(ctx, key)
    count = _full_count(ctx, options)
    inlined_leaves = len(stream.nodes) if ctx.engine.release.has("8.12") else 0
    info: dict[bytes, Reply] = {
        b"length": stream.length,
        b"radix-tree-keys": len(stream.nodes),
        b"radix-tree-nodes": stream.radix_nodes() - inlined_leaves,
        b"last-generated-id": format_id(stream.last_id),
        b"max-deleted-entry-id": format_id(stream.max_deleted_id),
        b"entries-added": stream.entries_added,
        b"recorded-first-entry-id": format_id(stream.first_id),
    }
    if ctx.engine.release.has("8.6"):  # some older clients reject fields that they do not know
        info |= _producers(ctx, stream)
    if count is None:
        info[b"groups"] = len(stream.groups)
        info[b"first-entry"] = _entry(stream, stream.first_id)
        info[b"last-entry"] = _entry(stream, stream.top_id)
    else:
        info[b"entries"] = entries_reply(stream.range(count=count))
        info[b"groups"] = [
            _full_group(ctx, stream, name, group, count)
            for name, group in sorted(stream.groups.items())
        ]
    return info


def _entry(stream: Stream, entry_id: int) -> Reply:
    content = stream.get(entry_id)
    return None if content is None else [format_id(entry_id), content]


def _producers(ctx: Context, stream: Stream) -> dict[bytes, Reply]:
    producers = producers_of(ctx, stream)
    active, records = producers.count(ctx.now_ms)
    return {
        b"idmp-duration": producers.duration_s,
        b"idmp-maxsize": producers.max_size,
        b"pids-tracked": active,
        b"iids-tracked": records,
        b"iids-added": producers.added,
        b"iids-duplicates": producers.duplicates,
    }


def _full_count(ctx: Context, options: Sequence[bytes]) -> int | None:
    """Return the COUNT of XINFO STREAM FULL (0 for no limit), or None if FULL is not given."""
    if not options:
        return None
    if options[0].upper() != b"FULL" or len(options) not in (1, 3):
        subcommand_error(ctx)
    if len(options) == 1:
        return _FULL_COUNT
    if options[1].upper() != b"COUNT":
        subcommand_error(ctx)
    count = integer(options[2])
    return count if count >= 0 else _FULL_COUNT


def _full_group(
    ctx: Context, stream: Stream, name: bytes, group: ConsumerGroup, count: int
) -> Reply:
    released = {b"nacked-count": len(group.released)} if ctx.engine.release.has("8.8") else {}
    return {
        b"name": name,
        b"last-delivered-id": format_id(group.last_id),
        b"entries-read": _entries_read(group),
        b"lag": group.lag(stream),
        b"pel-count": len(group.pending),
        **released,
        b"pending": [
            [format_id(entry_id), nack.consumer or b"", nack.time_ms, nack.delivered]
            for entry_id, nack in _first(group.pending, count)
        ],
        b"consumers": [
            _full_consumer(consumer, count) for _, consumer in sorted(group.consumers.items())
        ],
    }


def _full_consumer(consumer: Consumer, count: int) -> Reply:
    return {
        b"name": consumer.name,
        b"seen-time": consumer.seen_ms,
        b"active-time": consumer.active_ms,
        b"pel-count": len(consumer.pending),
        b"pending": [
            [format_id(entry_id), nack.time_ms, nack.delivered]
            for entry_id, nack in _first(consumer.pending, count)
        ],
    }


def _first(pending: Pending, count: int) -> list[tuple[int, Nack]]:
    """Return the first ``count`` pending entries, or all of them if ``count`` is 0."""
    return list(islice(pending.items(), count or None))


@command(
    "XINFO GROUPS",
    arity=3,
    flags="readonly",
    keys=first("RO access", at=2),
    since="5.0.0",
    complexity="O(1) per group, after sorting them by name.",
    usage="key",
    history=[("7.0.0", "Added the `entries-read` and `lag` fields.")],
)
def xinfo_groups(ctx: Context, key: bytes) -> Reply:
    """Lists the groups of a stream."""
    stream = _stream(ctx, key)
    found = []
    for name in sorted(stream.groups):
        group = stream.groups[name]
        info = {
            b"name": name,
            b"consumers": len(group.consumers),
            b"pending": len(group.pending),
            b"last-delivered-id": format_id(group.last_id),
            b"entries-read": _entries_read(group),
            b"lag": group.lag(stream),
        }
        found.append(info)
    return found


@command(
    "XINFO CONSUMERS",
    arity=4,
    flags="readonly",
    keys=first("RO access", at=2),
    tips="nondeterministic_output",
    since="5.0.0",
    complexity="O(1) per consumer, after sorting them by name.",
    usage="key group",
    history=[("7.2.0", "Added the `inactive` field.")],
)
def xinfo_consumers(ctx: Context, key: bytes, name: bytes) -> Reply:
    """Lists the consumers of a group."""
    group = _stream(ctx, key).groups.get(name)
    if group is None:
        no_such_group(key, name)
    now_ms = ctx.ks.now_ms
    found = []
    for consumer_name in sorted(group.consumers):
        consumer = group.consumers[consumer_name]
        info = {
            b"name": consumer.name,
            b"pending": len(consumer.pending),
            b"idle": _elapsed_ms(consumer.seen_ms, now_ms),
            b"inactive": -1 if consumer.active_ms < 0 else _elapsed_ms(consumer.active_ms, now_ms),
        }
        found.append(info)
    return found


@command(
    "XINFO HELP",
    arity=2,
    flags="loading stale",
    since="5.0.0",
    complexity="O(1)",
)
def xinfo_help(ctx: Context) -> Reply:
    """Explains the subcommands."""
    return help_reply(ctx, "XINFO")


def _stream(ctx: Context, key: bytes) -> Stream:
    stream = ctx.db.read_as(key, Stream)
    if stream is None:
        raise Error(NO_SUCH_KEY)
    return stream


def _entries_read(group: ConsumerGroup) -> int | None:
    return None if group.entries_read == UNKNOWN else group.entries_read


def _elapsed_ms(then_ms: int, now_ms: int) -> int:
    return now_ms - then_ms if now_ms > then_ms else 0  # the clock may have been set back
