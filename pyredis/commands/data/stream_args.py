"""Helpers shared by the stream commands: parsing IDs, finding groups, propagation, replies."""

from collections.abc import Iterable
from typing import Final, NoReturn

from pyredis.commands.args import INT64_MAX, c_string, integer, integer_in
from pyredis.data.structures.stream_groups import Consumer, ConsumerGroup, Nack
from pyredis.data.structures.stream_ids import ID_MAX, SEQ_MAX, format_id, parse_id
from pyredis.data.structures.streams import Fields, Stream
from pyredis.engine.context import Context
from pyredis.protocol.resp import Error, Records

INVALID_ID: Final = "ERR Invalid stream ID specified as stream command argument"

_ENDS: Final = {b"-": 0, b"+": ID_MAX}


# IDs


def exact_id(arg: bytes, *, is_replay: bool = False) -> int:
    """Parse a stream ID; the sequence number defaults to 0. Raises Error for ``-`` and ``+``."""
    entry_id = parse_id(arg, is_replay=is_replay)
    if entry_id is None:
        raise Error(INVALID_ID)
    return entry_id


def exact_ids(ctx: Context, args: Iterable[bytes]) -> list[int]:
    """Parse several IDs as ``exact_id`` does, all before any of them is used.

    Raises Error for an invalid ID.
    """
    ids = []
    for arg in args:
        entry_id = parse_id(arg, is_replay=ctx.session.must_obey)
        if entry_id is None:
            raise Error(INVALID_ID)
        ids.append(entry_id)
    return ids


def any_id(arg: bytes, seq_missing: int = 0, *, is_replay: bool = False) -> int:
    """Parse a stream ID, or ``-`` and ``+`` for the lowest and highest possible IDs.

    Raises Error for an invalid ID.
    """
    entry_id = _ENDS.get(arg)
    if entry_id is None:
        entry_id = parse_id(arg, seq_missing, is_replay=is_replay)
        if entry_id is None:
            raise Error(INVALID_ID)
    return entry_id


def interval_start(arg: bytes) -> int:
    """Parse the start of an ID range and return the first ID included; ``(id`` is exclusive.

    Raises Error for an invalid ID, or if it excludes the highest possible one.
    """
    if len(arg) < 2 or arg[:1] != b"(":
        return any_id(arg)
    start = exact_id(arg[1:])
    if start == ID_MAX:
        raise Error("ERR invalid start ID for the interval")
    return start + 1


def interval_end(arg: bytes) -> int:
    """Parse the end of an ID range and return the last ID included; ``(id`` is exclusive.

    Raises Error for an invalid ID, or if it excludes the lowest possible one.
    """
    if len(arg) < 2 or arg[:1] != b"(":
        return any_id(arg, SEQ_MAX)
    end = parse_id(arg[1:], SEQ_MAX)
    if end is None:
        raise Error(INVALID_ID)
    if end == 0:
        raise Error("ERR invalid end ID for the interval")
    return end - 1


# Other arguments


def count_or_all(arg: bytes) -> int:
    """Parse a COUNT argument. A negative count becomes 0, which XREAD takes as "no limit"."""
    count = integer(arg)
    return count if count > 0 else 0


def block_deadline_ms(ctx: Context, arg: bytes) -> int:
    """Convert a BLOCK timeout in ms to a deadline on the monotonic clock; 0 means no deadline.

    Raises Error if the timeout is malformed, negative or too large.
    """
    timeout_ms = integer(arg, "ERR timeout is not an integer or out of range")
    if timeout_ms < 0:
        raise Error("ERR timeout is negative")
    if timeout_ms > INT64_MAX - ctx.now_ms:
        raise Error("ERR timeout is out of range")
    return ctx.monotonic_ms + timeout_ms if timeout_ms else 0


def entries_read(arg: bytes) -> int:
    """Parse the ENTRIESREAD argument: a count, or -1 for "unknown"."""
    integer(arg)
    return integer_in(arg, -1, INT64_MAX, "ERR value for ENTRIESREAD must be positive or -1")


# Deleting

KEEP_REFERENCES: Final = b"KEEPREF"
DELETE_REFERENCES: Final = b"DELREF"
ACKNOWLEDGED: Final = b"ACKED"
REFERENCE_POLICIES: Final = frozenset((KEEP_REFERENCES, DELETE_REFERENCES, ACKNOWLEDGED))
"""How deleting an entry treats references to it in the groups' pending entries lists: they are
kept (KEEPREF), are removed too (DELREF), or prevent the deletion (ACKED)."""


# Groups


def no_group(key: bytes, group: bytes, where: bytes = b"") -> NoReturn:
    """Raise the NOGROUP error for a missing key or consumer group."""
    names = c_string(key), c_string(group)
    raise Error(b"NOGROUP No such key '%b' or consumer group '%b'%b" % (*names, where))


def no_such_group(key: bytes, group: bytes) -> NoReturn:
    """Raise the NOGROUP error for a consumer group that is missing from an existing stream."""
    names = c_string(group), c_string(key)
    raise Error(b"NOGROUP No such consumer group '%b' for key name '%b'" % names)


def find_group(stream: Stream | None, key: bytes, name: bytes) -> tuple[Stream, ConsumerGroup]:
    """Return (stream, consumer group). Raises NOGROUP if either is missing."""
    group = stream.groups.get(name) if stream is not None else None
    if stream is None or group is None:
        no_group(key, name)
    return stream, group


def touch_consumer(
    ctx: Context, key: bytes, group: ConsumerGroup, name: bytes
) -> tuple[Consumer, bool]:
    """Find or create a consumer and update its seen time. Return (consumer, created)."""
    consumer = group.consumers.get(name)
    if consumer is not None:
        consumer.seen_ms = ctx.now_ms
        ctx.db.notify(key, "unwatched")  # XINFO shows that time
        return consumer, False
    consumer = group.consumers[name] = Consumer(name, ctx.now_ms)
    ctx.db.changed(key, "xgroup-createconsumer")
    return consumer, True


# Propagation. Replicas and the AOF must neither block nor depend on their own clock, so every
# delivery or claim is propagated with its explicit outcome.


def propagate_claim(
    ctx: Context,
    key: bytes,
    name: bytes,
    group: ConsumerGroup,
    entry_id: int,
    nack: Nack,
    written: bytes = b"",
) -> None:
    """Propagate a pending entry's owner, delivery time and delivery count as an XCLAIM.

    If the entry was deleted from the stream, that XCLAIM removes it from the pending entries list.
    ``written`` is the ID as the client spelled it, if the client gave one.
    """
    if nack.consumer is None:  # a released entry is propagated only when it is removed
        ctx.propagate(b"XACK", key, name, written or format_id(entry_id))
        return
    ctx.propagate(
        b"XCLAIM", key, name, nack.consumer, b"0", written or format_id(entry_id),
        b"TIME", b"%d" % nack.time_ms, b"RETRYCOUNT", b"%d" % nack.delivered,
        b"FORCE", b"JUSTID", b"LASTID", format_id(group.last_id),
    )  # fmt: skip


def propagate_group_position(
    ctx: Context, key: bytes, name: bytes, stream: Stream, group: ConsumerGroup
) -> None:
    """Propagate a group's last delivered ID and entries-read counter as an XGROUP SETID."""
    # XGROUP SETID limits the counter on the replicas, so the primary must limit its own too.
    if group.entries_read > stream.entries_added:
        group.entries_read = stream.entries_added
    if ctx.ks.has_feeds:
        last_id = format_id(group.last_id)
        count = b"%d" % group.entries_read
        ctx.propagate(b"XGROUP", b"SETID", key, name, last_id, b"ENTRIESREAD", count)


def propagate_consumer(ctx: Context, key: bytes, name: bytes, consumer: Consumer) -> None:
    """Propagate a new consumer as XGROUP CREATECONSUMER, for when no XCLAIM will create it."""
    ctx.propagate(b"XGROUP", b"CREATECONSUMER", key, name, consumer.name)


# Replies


def entries_reply(entries: Iterable[tuple[int, Fields]]) -> Records:
    """Format stream entries for a reply, each as [ID, [field, value, ...]]."""
    return Records(
        [(b"%d-%d" % (entry_id >> 64, entry_id & SEQ_MAX), fields) for entry_id, fields in entries]
    )
