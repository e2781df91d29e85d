"""Commands for a consumer group's pending entries list (PEL): XACK, XNACK, XPENDING, claiming.

If a consumer dies, the entries delivered to it stay pending. Other consumers find them by their
idle time with XPENDING and take them over with XCLAIM. XAUTOCLAIM does both, continuing from a
cursor. An entry that was deleted from the stream cannot be claimed; the attempt removes it from the
PEL.

A consumer that is alive but cannot process an entry releases it with XNACK. A released entry has no
owner, and can be claimed whatever the minimum idle time.

A claim is propagated to the AOF and the replicas as an XCLAIM with the explicit owner, delivery
time and delivery count. PEL changes do not affect WATCH and send no keyspace event.
"""

from collections import Counter
from collections.abc import Sequence
from typing import Final

from pyredis.commands.args import INT32_MAX, INT64_MAX, c_string, integer, integer_in, syntax_error
from pyredis.commands.data.stream_args import (
    count_or_all,
    exact_id,
    exact_ids,
    find_group,
    interval_end,
    interval_start,
    propagate_claim,
    propagate_consumer,
    propagate_group_position,
    touch_consumer,
)
from pyredis.data.keyspace.database import WRONGTYPE
from pyredis.data.structures.stream_groups import (
    COUNT_MAX,
    UNKNOWN,
    ConsumerGroup,
    Nack,
    Pending,
    saturating_increment,
)
from pyredis.data.structures.stream_ids import format_id, parse_id
from pyredis.data.structures.streams import Stream
from pyredis.engine.context import Context
from pyredis.protocol.resp import NULL_ARRAY, Error, Reply
from pyredis.protocol.specs.registry import CommandGroup, first

command = CommandGroup("stream", acl="stream")

_AUTOCLAIM_COUNT: Final = 100
_AUTOCLAIM_TRIES: Final = 10  # XAUTOCLAIM scans at most COUNT times this many entries
_AUTOCLAIM_COUNT_MAX: Final = INT64_MAX // 16


@command(
    "XACK",
    arity=-4,
    flags="write fast",
    keys=first("RW update"),
    since="5.0.0",
    complexity="O(1) per ID, after a binary search of the pending entries.",
    usage="key group id [id ...]",
)
def xack(ctx: Context, key: bytes, name: bytes, *ids: bytes) -> Reply:
    """Acknowledges entries that were processed; returns how many were pending."""
    stream = ctx.db.read_as(key, Stream)
    group = None if stream is None else stream.groups.get(name)
    if group is None:
        return 0
    acknowledged = 0
    for entry_id in exact_ids(ctx, ids):
        if group.forget(entry_id):
            acknowledged += 1
    if acknowledged:
        ctx.db.changed_silently(key, acknowledged)
    return acknowledged


@command(
    "XNACK",
    arity=-7,
    flags="write fast",
    keys=first("RW update"),
    since="8.8.0",
    complexity="O(1) per ID, after a binary search of the pending entries.",
    usage="key group mode=<SILENT | FAIL | FATAL> IDS numids id [id ...] [RETRYCOUNT count] "
    "[FORCE]",
)
def xnack(ctx: Context, key: bytes, name: bytes, mode: bytes, *args: bytes) -> Reply:
    """Releases pending entries, so that other consumers can claim them; returns their number.

    SILENT undoes the count of the last delivery, FAIL keeps the count, and FATAL sets it to the
    maximum. RETRYCOUNT sets it explicitly. FORCE also releases entries that were not pending.
    """
    stream, group = find_group(ctx.db.write_as(key, Stream), key, name)
    mode = mode.upper()
    if mode not in (b"SILENT", b"FAIL", b"FATAL"):
        raise Error("ERR mode must be SILENT, FAIL, or FATAL")
    ids, retry_count, force = _nack_options(ctx, args)
    if retry_count is None and mode == b"FATAL":
        retry_count = COUNT_MAX
    released = 0
    # A repeated ID is released once, in the place of its last occurrence.
    for entry_id, times in reversed(Counter(reversed(ids)).items()):
        nack = group.pending.get(entry_id)
        if nack is None and not (force and entry_id in stream):
            continue
        delivered = 0 if nack is None else nack.delivered
        if mode == b"SILENT":
            delivered = max(0, delivered - times)
        group.release(entry_id, delivered if retry_count is None else retry_count)
        released += times
    if released:
        ctx.db.changed_silently(key, released)
        ctx.db.signal(key)  # for clients that are blocked in XREADGROUP with CLAIM
    return released


def _nack_options(ctx: Context, args: Sequence[bytes]) -> tuple[list[int], int | None, bool]:
    """Return the IDs, the RETRYCOUNT or None, and whether FORCE is given."""
    ids: Sequence[bytes] = ()
    retry_count = None
    force = False
    at = 0
    while at < len(args):
        word = args[at].upper()
        left = len(args) - at - 1
        if word == b"IDS" and left:
            count = integer_in(args[at + 1], 1, INT32_MAX, "ERR numids must be a positive integer")
            if count > left - 1:
                raise Error("ERR number of IDs doesn't match numids")
            ids = args[at + 2 : at + 2 + count]
            at += 1 + count
        elif word == b"RETRYCOUNT" and left:
            at += 1
            retry_count = integer(args[at])
            if retry_count < 0:
                raise Error("ERR Invalid RETRYCOUNT value, must be >= 0")
        elif word == b"FORCE":
            force = True
        else:
            raise Error(b"ERR Unrecognized XNACK option '%b'" % c_string(args[at]))
        at += 1
    if not ids:
        raise Error("ERR syntax error, expected IDS keyword")
    return exact_ids(ctx, ids), retry_count, force


# Listing


@command(
    "XPENDING",
    arity=-3,
    flags="readonly",
    keys=first("RO access"),
    tips="nondeterministic_output",
    since="5.0.0",
    complexity="O(N) to list N entries, each in O(1), plus a step per block of later entries. "
    "IDLE may examine all M entries in the range: O(M). The summary sorts the consumers by name.",
    usage="key group [[IDLE min-idle-time] start:string end:string count [consumer]]",
    history=[("6.2.0", "Added the `IDLE` option and exclusive ranges.")],
)
def xpending(ctx: Context, key: bytes, name: bytes, *options: bytes) -> Reply:
    """Returns a summary of a group's pending entries, or lists those in a range of IDs."""
    if not options:
        _, group = find_group(ctx.db.read_as(key, Stream), key, name)
        return _summary(group)
    if not 3 <= len(options) <= 6:
        syntax_error()
    idle_ms = 0
    if options[0].upper() == b"IDLE":
        idle_ms = integer(options[1])
        options = options[2:]
        if len(options) < 3:
            syntax_error()
    count = count_or_all(options[2])
    start, end = interval_start(options[0]), interval_end(options[1])
    _, group = find_group(ctx.db.read_as(key, Stream), key, name)
    pending = group.pending
    if len(options) > 3:
        consumer = group.consumers.get(options[3])
        if consumer is None:
            return []
        pending = consumer.pending
    return _listed(pending, start, end, count, idle_ms, ctx.now_ms)


def _summary(group: ConsumerGroup) -> Reply:
    pending = group.pending
    if not pending:
        return [0, None, None, NULL_ARRAY]
    shares = [
        [name, b"%d" % len(consumer.pending)]
        for name, consumer in sorted(group.consumers.items())
        if consumer.pending
    ]
    return [len(pending), format_id(pending.first()), format_id(pending.last()), shares]


def _listed(
    pending: Pending, start: int, end: int, count: int, idle_ms: int, now_ms: int
) -> list[Reply]:
    found: list[Reply] = []
    if not count:
        return found
    for entry_id, nack in pending.items(start):
        if entry_id > end:
            break
        elapsed_ms = now_ms - nack.time_ms
        if nack.consumer is None:
            found.append([format_id(entry_id), b"", -1, nack.delivered])
        elif not idle_ms or elapsed_ms >= idle_ms:
            found.append([format_id(entry_id), nack.consumer, max(0, elapsed_ms), nack.delivered])
        if len(found) == count:
            break
    return found


# Claiming


def _is_claimable(nack: Nack, idle_ms: int, now_ms: int) -> bool:
    return not idle_ms or nack.consumer is None or now_ms - nack.time_ms >= idle_ms


class _Claim:
    """The state of one XCLAIM or XAUTOCLAIM call, with the steps that both commands share."""

    def __init__(
        self, ctx: Context, key: bytes, name: bytes, stream: Stream, group: ConsumerGroup, by: bytes
    ) -> None:
        """Find or create the claiming consumer, named ``by``, and update its seen time."""
        self.ctx = ctx
        self.key = key
        self.name = name
        self.stream = stream
        self.group = group
        ctx.propagate_nothing()
        self.consumer, self._is_new = touch_consumer(ctx, key, group, by)
        self.is_propagated = False

    def finish(self) -> None:
        """Propagate a new consumer that has claimed nothing, so that no XCLAIM creates it."""
        if self._is_new and not self.consumer.pending:
            propagate_consumer(self.ctx, self.key, self.name, self.consumer)

    def drop(self, entry_id: int, nack: Nack, written: bytes = b"") -> None:
        """Remove a deleted entry from the PEL. ``written`` is its ID as the client spelled it."""
        self._record_change(entry_id, nack, written)
        self.group.forget(entry_id)

    def take(
        self, entry_id: int, nack: Nack, time_ms: int, delivered: int, written: bytes = b""
    ) -> None:
        """Assign a pending entry to the consumer, with this delivery time and delivery count."""
        self.group.redeliver(entry_id, nack, self.consumer, time_ms, delivered)
        self.consumer.active_ms = self.ctx.now_ms
        self._record_change(entry_id, nack, written)

    def reply_for(self, entry_id: int, *, only_id: bool) -> Reply:
        """Return the reply for a claimed entry: [ID, fields], or only the ID for JUSTID."""
        shown = format_id(entry_id)
        return shown if only_id else [shown, self.stream.get(entry_id)]

    def _record_change(self, entry_id: int, nack: Nack, written: bytes = b"") -> None:
        self.ctx.db.changed_silently(self.key)
        if self.ctx.ks.has_feeds:
            propagate_claim(self.ctx, self.key, self.name, self.group, entry_id, nack, written)
        self.is_propagated = True


@command(
    "XCLAIM",
    arity=-6,
    flags="write fast",
    keys=first("RW update"),
    tips="nondeterministic_output",
    since="5.0.0",
    complexity="O(log N) per ID, if the stream and the pending list have up to N entries.",
    usage="key group consumer min-idle-time:string id [id ...] [IDLE ms] "
    "[TIME unix-time-milliseconds] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID lastid]",
)
def xclaim(
    ctx: Context, key: bytes, name: bytes, by: bytes, min_idle_time: bytes, *args: bytes
) -> Reply:
    """Transfers ownership of pending entries to a consumer, and returns them."""
    stream, group = find_group(ctx.db.read_as(key, Stream), key, name)
    idle_ms = max(0, integer(min_idle_time, "ERR Invalid min-idle-time argument for XCLAIM"))
    options = _ClaimOptions(ctx, args)
    position_changed = options.last_id > group.last_id
    if position_changed:
        group.last_id = options.last_id
        group.entries_read = UNKNOWN  # It belongs to the old position.
    claim = _Claim(ctx, key, name, stream, group, by)
    claimed: list[Reply] = []
    for entry_id, written in zip(options.ids, args, strict=False):
        nack = group.pending.get(entry_id)
        if entry_id not in stream:
            if nack is not None:
                claim.drop(entry_id, nack, written)
            continue
        if nack is None:
            if not options.force:
                continue
            nack = group.assign(entry_id, claim.consumer, ctx.now_ms)
        elif not _is_claimable(nack, idle_ms, ctx.now_ms):
            continue
        delivered = options.retry_count
        if delivered is None:
            delivered = nack.delivered if options.just_id else saturating_increment(nack.delivered)
        claim.take(entry_id, nack, options.time_ms, delivered, written)
        claimed.append(claim.reply_for(entry_id, only_id=options.just_id))
    if position_changed and not claim.is_propagated:
        ctx.db.changed_silently(key)
        propagate_group_position(ctx, key, name, stream, group)
    claim.finish()
    return claimed


class _ClaimOptions:
    """The parsed IDs and options of XCLAIM. Options start at the first non-ID argument."""

    def __init__(self, ctx: Context, args: Sequence[bytes]) -> None:
        now_ms = ctx.now_ms
        self.ids: list[int] = []
        self.time_ms = now_ms
        self.retry_count: int | None = None
        self.force = self.just_id = False
        self.last_id = 0
        at = 0
        while at < len(args):
            entry_id = parse_id(args[at], is_replay=ctx.session.must_obey)
            if entry_id is None:
                break
            self.ids.append(entry_id)
            at += 1
        time_ms: int | None = None
        while at < len(args):
            word = args[at].upper()
            if word == b"FORCE":
                self.force = True
            elif word == b"JUSTID":
                self.just_id = True
            elif word in (b"IDLE", b"TIME", b"RETRYCOUNT", b"LASTID") and at + 1 < len(args):
                at += 1
                if word == b"LASTID":
                    self.last_id = exact_id(args[at])
                else:
                    option = word.decode()
                    value = integer(args[at], f"ERR Invalid {option} option argument for XCLAIM")
                    if word == b"RETRYCOUNT":
                        self.retry_count = value if value >= 0 else None
                    else:
                        time_ms = now_ms - value if word == b"IDLE" else value
            else:
                raise Error(b"ERR Unrecognized XCLAIM option '%b'" % c_string(args[at]))
            at += 1
        # Client clocks may be skewed, so a negative or future time means "now", not an error.
        if time_ms is not None and 0 <= time_ms <= now_ms:
            self.time_ms = time_ms


@command(
    "XAUTOCLAIM",
    arity=-6,
    flags="write fast",
    keys=first("RW delete"),
    tips="nondeterministic_output",
    since="6.2.0",
    complexity="O(1) binary searches for a fixed COUNT, plus a step per block of pending entries "
    "after the start.",
    usage="key group consumer min-idle-time:string start:string [COUNT count] [JUSTID]",
    history=[
        (
            "7.0.0",
            "The reply lists deleted entries that were removed from the pending entries list.",
        )
    ],
)
def xautoclaim(
    ctx: Context,
    key: bytes,
    name: bytes,
    by: bytes,
    min_idle_time: bytes,
    start: bytes,
    *options: bytes,
) -> Reply:
    """Transfers pending entries that have been idle for a minimum time to a consumer.

    Returns the next cursor (0-0 at the end), the claimed entries, and the IDs of pending entries
    that had been deleted from the stream.
    """
    value = ctx.db.read(key)  # first, so that a miss is counted even if an argument is invalid
    idle_ms = max(0, integer(min_idle_time, "ERR Invalid min-idle-time argument for XAUTOCLAIM"))
    first_id = interval_start(start)
    count, just_id = _autoclaim_options(options)
    if value is not None and type(value) is not Stream:
        raise Error(WRONGTYPE)
    stream, group = find_group(value, key, name)
    claim = _Claim(ctx, key, name, stream, group, by)
    claimed: list[Reply] = []
    deleted: list[bytes] = []
    cursor = b"0-0"
    tries = count * _AUTOCLAIM_TRIES
    for entry_id, nack in group.pending.items(first_id):
        if not tries or len(claimed) + len(deleted) == count:
            cursor = format_id(entry_id)
            break
        tries -= 1
        if entry_id not in stream:
            claim.drop(entry_id, nack)
            deleted.append(format_id(entry_id))
        elif _is_claimable(nack, idle_ms, ctx.now_ms):
            delivered = nack.delivered if just_id else saturating_increment(nack.delivered)
            claim.take(entry_id, nack, ctx.now_ms, delivered)
            claimed.append(claim.reply_for(entry_id, only_id=just_id))
    claim.finish()
    return [cursor, claimed, deleted]


def _autoclaim_options(options: Sequence[bytes]) -> tuple[int, bool]:
    count = _AUTOCLAIM_COUNT
    just_id = False
    at = 0
    while at < len(options):
        word = options[at].upper()
        if word == b"COUNT" and at + 1 < len(options):
            at += 1
            count = integer_in(options[at], 1, _AUTOCLAIM_COUNT_MAX, "ERR COUNT must be > 0")
        elif word == b"JUSTID":
            just_id = True
        else:
            syntax_error()
        at += 1
    return count, just_id
