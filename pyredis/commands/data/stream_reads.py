"""XREAD, and XREADGROUP for consumers that share the entries of a stream.

Both read the entries after a given ID from several streams, and can block until there are some.
XREAD also accepts ``$``, the stream's current last ID, and ``+``, which reads the last entry. A
blocked XREAD is retried with these replaced by actual IDs. XREADGROUP accepts ``>``, the group's
last delivered ID, which advances with each delivery. Given an actual ID, it returns the consumer's
own pending entries after that ID. That never blocks, even if it is empty.

The CLAIM option adds the work of XAUTOCLAIM. Entries that have been idle for the given time are
returned first, longest idle first. Every entry then has two extra numbers, its idle time and its
previous delivery count (both 0 for new entries). A blocked client is retried when the next pending
entry has been idle long enough.

COUNT limits the entries of each stream, while MAXCOUNT and MAXSIZE limit the whole reply.

A consumer is created on its first read. A client blocked on a group gets an error if the group or
the key is deleted.

A delivery is propagated to the AOF and the replicas as one XCLAIM per entry, plus an XGROUP SETID
with the group's new position. Redis 7.2 sends the SETID only with NOACK, which leaves entries-read
and lag wrong on replicas; like Redis 7.4, this server always sends it. A new consumer for which
there is no XCLAIM is propagated as XGROUP CREATECONSUMER. Unlike in Redis, reading the history is
propagated too, because it raises the delivery counts, with which programs limit their retries.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Any, Final

from pyredis.commands.args import integer, syntax_error
from pyredis.commands.data.stream_args import (
    block_deadline_ms,
    count_or_all,
    entries_reply,
    exact_id,
    no_group,
    propagate_claim,
    propagate_consumer,
    propagate_group_position,
    touch_consumer,
)
from pyredis.commands.data.stream_budget import UNLIMITED, ReplyBudget
from pyredis.data.structures.stream_groups import (
    Consumer,
    ConsumerGroup,
    Nack,
    saturating_increment,
)
from pyredis.data.structures.stream_ids import ID_MAX, format_id
from pyredis.data.structures.streams import Stream
from pyredis.engine.context import Context
from pyredis.engine.sessions.session import Block
from pyredis.protocol.resp import NULL_ARRAY, EncodedReply, Error, Reply, encode_into
from pyredis.protocol.specs.keys import AfterKeyword, KeyRange
from pyredis.protocol.specs.registry import CommandGroup, KeySpec

command = CommandGroup("stream", acl="stream")

_ENDS: Final = frozenset((b"$", b"+"))
_NEVER_MS: Final = 1 << 63
_NEW: Final = ID_MAX  # stands for `>`; safe because no entry can follow this ID
_LIMITS: Final = "[COUNT count] [MAXCOUNT maxcount:integer] [MAXSIZE maxsize:integer]"
_LIMITS_ADDED: Final = ("8.10.0", "Added the `MAXCOUNT` and `MAXSIZE` options.")

_DOLLAR: Final = (
    "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of "
    "this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID "
    "would just return an empty result set."
)
_GREATER: Final = (
    "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> "
    "<consumer> option."
)


def _keys(start: int) -> tuple[KeySpec, ...]:
    """Return the key spec of XREAD or XREADGROUP: the first half of the arguments after STREAMS."""
    flags = "RO", "access", "incomplete"  # STREAMS may also be the name of a group or consumer
    return (KeySpec(flags, AfterKeyword("STREAMS", start), KeyRange(last=-1, limit=2)),)


@command(
    "XREAD",
    arity=-4,
    flags="readonly blocking movablekeys",
    keys=_keys(1),
    since="5.0.0",
    complexity="Linear in the number of entries returned.",
    usage=f"{_LIMITS} [BLOCK milliseconds] STREAMS key [key ...] id [id ...]",
    history=[_LIMITS_ADDED],
)
def xread(ctx: Context, *args: bytes) -> Reply | Block:
    """Returns the entries after a given ID from each of several streams; can block for new ones."""
    request = _Request(ctx, b"XREAD", args)
    places = list(request.streams())
    starts = [_start(ctx, key, place) for key, place in places]
    found: _Found = []
    budget = request.budget(ctx)
    for (key, place), start in zip(places, starts, strict=True):
        if budget.is_spent:
            break
        stream = ctx.db.read_as(key, Stream)
        if stream is not None and stream.length and stream.top_id > start:
            count = budget.begin(key, 1 if place == b"+" else request.count)
            entries = entries_reply(stream.range(start + 1, count=count))
            budget.trim(entries)
            found.append((key, entries))
    return _reply(ctx, found) if found else request.wait(starts)


def _start(ctx: Context, key: bytes, place: bytes) -> int:
    """Resolve an ID argument of XREAD, including ``$`` and ``+``, to the ID to read after."""
    stream = ctx.db.read_as(key, Stream)
    if place == b"+" and stream is not None and stream.length:
        return stream.top_id - 1
    if place == b"$" or place == b"+":
        return stream.last_id if stream is not None else 0
    if place == b">":
        raise Error(_GREATER)
    return exact_id(place)


@command(
    "XREADGROUP",
    arity=-7,
    flags="write blocking movablekeys",
    keys=_keys(4),
    since="5.0.0",
    complexity="O(M) to deliver M entries, each in O(1), after a binary search. CLAIM takes them "
    "from a heap. A new entry retries all N blocked readers of its stream, in O(N).",
    usage=f"GROUP group consumer {_LIMITS} [BLOCK milliseconds] [CLAIM min-idle-time] "
    "[NOACK] STREAMS key [key ...] id [id ...]",
    history=[("8.4.0", "Added the `CLAIM` option."), _LIMITS_ADDED],
)
def xreadgroup(ctx: Context, *args: bytes) -> Reply | Block:
    """Delivers new entries of several streams to a consumer, or returns its pending ones."""
    # Each new entry retries all blocked consumers, and all but one of them block again.
    blocked = ctx.session.blocked
    block = None if blocked is None or blocked.block.parsed is None else blocked.block
    request: _Request = _Request(ctx, b"XREADGROUP", args) if block is None else block.parsed
    readings = [_reading(ctx, request, key, place) for key, place in request.streams()]
    found: _Found = []
    budget = request.budget(ctx)
    for reading in readings:
        if budget.is_spent:
            break
        ctx.db.read(reading.key)  # a second look-up, which counts in the statistics
        entries = reading.run(ctx, budget)
        if entries is not None:
            found.append((reading.key, entries))
    if found:
        return _reply(ctx, found)
    if request.min_idle_ms is None:
        return request.wait(()) if block is None else block
    claimable_ms = min(reading.claimable_ms() for reading in readings)
    again_ms = ctx.monotonic_ms + claimable_ms - ctx.now_ms if claimable_ms < _NEVER_MS else 0
    return request.wait((), again_ms)


@dataclass(slots=True, eq=False, repr=False)
class _Reading:
    """The part of an XREADGROUP call that reads one stream."""

    request: _Request
    key: bytes
    stream: Stream
    group: ConsumerGroup
    start: int  # read after this ID; _NEW for `>`

    def run(self, ctx: Context, budget: ReplyBudget) -> list[Reply] | None:
        """Read the stream for the consumer. Return the entries, or None if ``>`` finds nothing."""
        request = self.request
        group = self.group
        ctx.propagate_nothing()
        consumer, is_new = touch_consumer(ctx, self.key, group, request.consumer)
        entries: list[Reply] | None
        if self.start != _NEW:
            entries = self._pending_entries(ctx, consumer, budget)
        else:
            entries = self._new_entries(ctx, consumer, budget)
            if entries:
                ctx.db.changed_silently(self.key)
        if is_new and not consumer.pending:  # no XCLAIM has created it
            propagate_consumer(ctx, self.key, request.group, consumer)
        return entries

    def _pending_entries(
        self, ctx: Context, consumer: Consumer, budget: ReplyBudget
    ) -> list[Reply]:
        """Return the consumer's pending entries after ``start``, and count that as a delivery."""
        count = budget.begin(self.key, self.request.count)
        pending = list(islice(consumer.pending.items(self.start + 1), count or None))
        entries: list[Any] = [
            [format_id(entry_id), self.stream.get(entry_id) or NULL_ARRAY]
            for entry_id, _ in pending
        ]
        budget.trim(entries)
        for (entry_id, nack), (_, content) in zip(pending, entries, strict=False):
            if content is not NULL_ARRAY:
                self._redeliver(ctx, consumer, entry_id, nack)
                ctx.db.changed_silently(self.key)
        return entries

    def _redeliver(self, ctx: Context, consumer: Consumer, entry_id: int, nack: Nack) -> None:
        delivered = saturating_increment(nack.delivered)
        self.group.redeliver(entry_id, nack, consumer, ctx.now_ms, delivered)
        if ctx.ks.has_feeds:
            propagate_claim(ctx, self.key, self.request.group, self.group, entry_id, nack)

    def _new_entries(
        self, ctx: Context, consumer: Consumer, budget: ReplyBudget
    ) -> list[Reply] | None:
        """Return the claimed entries (with CLAIM), then new ones; None if there are neither."""
        has_new = self.stream.length and self.stream.top_id > self.group.last_id
        claims = self.request.min_idle_ms is not None
        if not has_new and not (claims and self.claimable_ms() <= ctx.now_ms):
            return None
        count = budget.begin(self.key, self.request.count)
        claimed = self._claim(ctx, consumer, count, budget) if claims else []
        if not has_new or 0 < count <= len(claimed):
            return claimed
        return claimed + self._deliver(ctx, consumer, count and count - len(claimed), budget)

    def _claim(
        self, ctx: Context, consumer: Consumer, count: int, budget: ReplyBudget
    ) -> list[Any]:
        """Claim up to ``count`` idle pending entries (0: all), first those that were released."""
        request = self.request
        now_ms = ctx.now_ms
        assert request.min_idle_ms is not None
        idle = self.group.longest_idle(self.stream, now_ms - request.min_idle_ms, count)
        claimed: list[list[Reply]] = [
            [format_id(entry_id), self.stream.get(entry_id), now_ms - nack.time_ms, nack.delivered]
            for entry_id, nack in idle.items()
        ]
        budget.trim(claimed)
        for entry_id, nack in islice(idle.items(), len(claimed)):
            self._redeliver(ctx, consumer, entry_id, nack)
        if claimed:
            consumer.active_ms = now_ms
        return claimed

    def claimable_ms(self) -> int:
        """Return when the next pending entry becomes claimable; _NEVER_MS if none, or no CLAIM.

        This is wall-clock time, because delivery times must stay valid across restarts.
        """
        min_idle_ms = self.request.min_idle_ms
        if min_idle_ms is None or self.start != _NEW:
            return _NEVER_MS
        oldest = self.group.longest_idle(self.stream, _NEVER_MS, count=1)
        return min([min_idle_ms + nack.time_ms for nack in oldest.values()], default=_NEVER_MS)

    def _deliver(
        self, ctx: Context, consumer: Consumer, count: int, budget: ReplyBudget
    ) -> list[Any]:
        """Deliver up to ``count`` new entries (0: all), advancing the group's last ID."""
        request = self.request
        group = self.group
        stream = self.stream
        now_ms = ctx.now_ms
        entries = stream.range(group.last_id + 1, count=count)
        delivered: list[Any] = entries_reply(entries)
        if request.min_idle_ms is not None:
            delivered = [[*entry, 0, 0] for entry in delivered]
        budget.trim(delivered)
        if not delivered:
            return delivered
        for entry_id, _ in entries[: len(delivered)]:
            group.advance(stream, entry_id)
            if not request.noack:
                nack = group.assign(entry_id, consumer, now_ms)
                if ctx.ks.has_feeds:
                    propagate_claim(ctx, self.key, request.group, group, entry_id, nack)
        if not request.noack:
            consumer.active_ms = now_ms
        propagate_group_position(ctx, self.key, request.group, stream, group)
        return delivered


def _reading(ctx: Context, request: _Request, key: bytes, place: bytes) -> _Reading:
    stream = ctx.db.read_as(key, Stream)
    group = None if stream is None else stream.groups.get(request.group)
    if stream is None or group is None:
        no_group(key, request.group, b" in XREADGROUP with GROUP option")
    if place == b"$":
        raise Error(_DOLLAR)
    if place == b"+":
        raise Error(_DOLLAR.replace("$", "+"))
    return _Reading(request, key, stream, group, _NEW if place == b">" else exact_id(place))


# Shared by XREAD and XREADGROUP

_Found = list[tuple[bytes, Reply]]


class _Request:
    """The parsed arguments of XREAD or XREADGROUP. The constructor raises Error if invalid."""

    def __init__(self, ctx: Context, name: bytes, args: Sequence[bytes]) -> None:
        self.name = name
        self.args = args
        self.count = 0
        self.limits: dict[bytes, int] = {}  # MAXCOUNT and MAXSIZE
        self.deadline_ms: int | None = None
        self.noack = False
        self.min_idle_ms: int | None = None
        self.group = self.consumer = b""
        self.keys: tuple[bytes, ...] = ()
        grouped = self._parse(ctx)
        if not self.keys:
            syntax_error()
        if name == b"XREADGROUP" and not grouped:
            raise Error("ERR Missing GROUP option for XREADGROUP")
        if self.limits and self.limits.get(b"MAXCOUNT", self.count) < self.count:
            raise Error("ERR MAXCOUNT must be greater than or equal to COUNT")

    def _parse(self, ctx: Context) -> bool:
        """Parse the options and keys; return whether GROUP was given."""
        args = self.args
        grouped = False
        at = 0
        while at < len(args):
            word = args[at].upper()
            more = len(args) - 1 - at
            if word == b"BLOCK" and more:
                at += 1
                self.deadline_ms = block_deadline_ms(ctx, args[at])
            elif word == b"COUNT" and more:
                at += 1
                self.count = count_or_all(args[at])
            elif word in (b"MAXCOUNT", b"MAXSIZE") and more:
                at += 1
                self.limits[word] = _positive(args[at], word)
            elif word == b"STREAMS" and more:
                if more % 2:
                    self._unbalanced()
                self.keys = tuple(args[at + 1 : at + 1 + more // 2])
                break
            elif word == b"GROUP" and more > 1:
                self._only_for_groups(b"GROUP")
                self.group, self.consumer = args[at + 1 : at + 3]
                grouped = True
                at += 2
            elif word == b"CLAIM" and more:
                self._only_for_groups(b"CLAIM")
                at += 1
                self.min_idle_ms = integer(
                    args[at], "ERR min-idle-time is not an integer or out of range"
                )
                if self.min_idle_ms < 0:
                    raise Error("ERR min-idle-time must be a positive integer")
            elif word == b"NOACK":
                self._only_for_groups(b"NOACK")
                self.noack = True
            else:
                syntax_error()
            at += 1
        return grouped

    def budget(self, ctx: Context) -> ReplyBudget:
        """Return the room in a new reply."""
        if not self.limits:
            return UNLIMITED
        count, size = self.limits.get(b"MAXCOUNT", 0), self.limits.get(b"MAXSIZE", 0)
        return ReplyBudget(count, size, resp3=ctx.resp3)

    def streams(self) -> zip[tuple[bytes, bytes]]:
        """Return the (key, ID argument) pairs."""
        return zip(self.keys, self.args[-len(self.keys) :])  # noqa: B905 - a slow keyword

    def wait(self, starts: Sequence[int], again_ms: int = 0) -> Reply | Block:
        """Return the result of a read that found nothing: a Block with BLOCK, else a null array.

        ``starts`` are the resolved IDs, which replace ``$`` and ``+`` when the command is retried.
        ``again_ms``, if not 0, is a time on the monotonic clock at which to retry it.
        """
        if self.deadline_ms is None:
            return NULL_ARRAY
        argv = None
        if not _ENDS.isdisjoint(self.args[-len(self.keys) :]):
            argv = (self.name, *self.args[: -len(starts)], *map(format_id, starts))
        in_group = self.name == b"XREADGROUP"
        block = Block(self.keys, self.deadline_ms, NULL_ARRAY, Stream, in_group, argv, again_ms)
        if in_group:
            block.parsed = self
        return block

    def _only_for_groups(self, option: bytes) -> None:
        if self.name == b"XREAD":
            raise Error(
                b"ERR The %b option is only supported by XREADGROUP. You called XREAD instead."
                % option
            )

    def _unbalanced(self) -> None:
        places = b"ID, '+', or '$'" if self.name == b"XREAD" else b"ID or '>'"
        raise Error(
            b"ERR Unbalanced '%b' list of streams: for each stream key an %b must be specified."
            % (self.name.lower(), places)
        )


def _positive(arg: bytes, option: bytes) -> int:
    number = integer(arg)
    if number <= 0:
        raise Error(b"ERR %b must be a positive integer" % option)
    return number


def _reply(ctx: Context, found: _Found) -> Reply:
    """Build the reply from streams and their entries: a map in RESP3, pairs in RESP2."""
    if not ctx.resp3:
        return found
    by_key = dict(found)
    if len(by_key) == len(found) or ctx.session.in_script:  # A Lua table has each key once.
        return by_key
    wire = EncodedReply((b"%%%d\r\n" % len(found),))  # a stream was named twice, and is shown twice
    for key, entries in found:
        encode_into(wire, key, resp3=True)
        encode_into(wire, entries, resp3=True)
    return wire
