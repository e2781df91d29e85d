"""Stream commands: adding entries, reading ranges, trimming and deleting.

``pyredis.data.structures.streams`` has the data structure. XREAD and XREADGROUP are in
``stream_reads``, XGROUP in ``stream_groups``, pending entries in ``stream_claims``, and XINFO in
``stream_info``.

XADD and XTRIM are propagated in a form that depends neither on the clock nor on how entries are
divided into nodes: with the ID that was assigned, and with the exact length or first ID that
trimming produced. ACKED can leave gaps where entries are still needed, so its approximate trims are
always propagated as a length, which removes the oldest first. A command from the primary may
combine LIMIT with an exact threshold, because Redis leaves the LIMIT in when it propagates.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import lru_cache
from typing import Final

from pyredis.commands.args import NO_SUCH_KEY, integer, syntax_error
from pyredis.commands.data.stream_args import (
    ACKNOWLEDGED,
    DELETE_REFERENCES,
    INVALID_ID,
    REFERENCE_POLICIES,
    count_or_all,
    entries_reply,
    exact_id,
    exact_ids,
    interval_end,
    interval_start,
)
from pyredis.commands.data.stream_producers import Message, find_original, record_message
from pyredis.data.keyspace.database import WRONGTYPE
from pyredis.data.structures.stream_ids import ID_MAX, SEQ_MAX, format_id, split_id
from pyredis.data.structures.streams import Stream
from pyredis.engine.context import Context
from pyredis.protocol.integers import parse_unsigned
from pyredis.protocol.resp import NULL_ARRAY, OK, Error, Reply
from pyredis.protocol.specs.registry import CommandGroup, first

command = CommandGroup("stream", acl="stream")

_LIMIT_NODES: Final = 100  # default LIMIT of approximate trimming, in full nodes
_LIMIT_DEFAULT: Final = 10_000
_LIMIT_MAX: Final = 1_000_000
_WITH_REFERENCES: Final = frozenset((DELETE_REFERENCES, ACKNOWLEDGED))
_MAXLEN: Final = (b"MAXLEN", b"maxlen")
_IDENTITY_VALUES: Final = {b"IDMP": 2, b"IDMPAUTO": 1}  # how many values follow each option


# Adding


@command(
    "XADD",
    arity=-5,
    flags="write denyoom fast",
    keys=tuple(
        replace(
            spec, notes=("Marked as an update, not an insert, because the command can also trim.")
        )
        for spec in first("RW update")
    ),
    tips="nondeterministic_output",
    since="5.0.0",
    complexity="O(1) to append, plus O(N) to trim N entries.",
    usage="key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] "
    "[idmp=<IDMPAUTO pid | IDMP pid iid>] "
    "[<MAXLEN | MINID> [= | ~] threshold [LIMIT count]] <* | id> field value [field value ...]",
    history=[
        ("6.2.0", "Takes `NOMKSTREAM`, `MINID` and `LIMIT`."),
        ("7.0.0", "Accepts IDs of the form `<ms>-*`, whose sequence number is generated."),
        ("8.2.0", "Takes KEEPREF, DELREF and ACKED."),
        ("8.6.0", "Takes `IDMP` and `IDMPAUTO`, with which a retry adds no second entry."),
    ],
)
def xadd(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Appends an entry to a stream, optionally trims the stream, and returns the entry's ID."""
    if args[0] == b"*":
        options = _NO_OPTIONS
    elif args[0] in _MAXLEN and (words := args[: 4 if args[1] == b"~" else 3])[-1] == b"*":
        options = _cached_options(words)
    else:
        options = _Options(args, True, ctx.ks.ignore_expiry)
    fields = args[options.end + 1 :]
    if not fields or len(fields) & 1:
        raise Error("ERR wrong number of arguments for 'xadd' command")
    given, message = options.given, options.message
    if given is not None and given == (0, True):
        raise Error("ERR The ID specified in XADD must be greater than 0-0")
    db, ks, config = ctx.db, ctx.ks, ctx.config
    stream = found = db.write(key)
    if type(stream) is not Stream:
        if found is not None:
            raise Error(WRONGTYPE)
        if options.no_mkstream:
            return None
        stream = Stream()
    if message is not None:
        message = message.named(fields)
        if given is None:
            original = find_original(ctx, stream, message)
            if original is not None:
                return format_id(original)
            if ctx.session.trusted:
                return None  # the primary found a duplicate; see stream_producers.py

    last_id = stream.last_id
    if last_id == ID_MAX:
        raise Error("ERR The stream has exhausted the last possible ID, unable to add more items")
    if given is not None:
        entry_id = _given_id(last_id, given[0], given[1])
    elif ks.now_ms > last_id >> 64:
        entry_id = ks.now_ms << 64
    else:
        entry_id = last_id + 1
    try:
        stream.append(
            entry_id, fields, config.stream_node_max_entries, config.stream_node_max_bytes
        )
    except ValueError:
        raise Error("ERR Elements are too large to be stored") from None
    if message is not None:
        record_message(ctx, stream, message, entry_id)
    if found is None:
        db.put(key, stream)
    elif db.waiting:
        db.signal(key)
    db.changed(key, "xadd")
    if options.by is not None and options.trim(ctx, stream):
        db.changed(key, "xtrim", 0)
    reply = format_id(entry_id)
    if ks.has_feeds:
        shown_id = args[options.end] if given is not None and given[1] else reply
        ctx.propagate(b"XADD", key, *options.exact_argv(stream), shown_id, *fields)
    return reply


def _given_id(last_id: int, entry_id: int, is_exact: bool) -> int:
    """Return the ID of a new entry, given what `_new_id` returned. Raises Error if too small."""
    if not is_exact and entry_id >> 64 == last_id >> 64:
        entry_id = last_id + 1 if last_id & SEQ_MAX < SEQ_MAX else 0
    if entry_id <= last_id:
        raise Error(
            "ERR The ID specified in XADD is equal or smaller than the target stream top item"
        )
    return entry_id


def _new_id(arg: bytes) -> tuple[int, bool]:
    """Parse XADD's ID: return (ID, True), or (ID with sequence number 0, False) for ``ms-*``."""
    parts = split_id(arg)
    if parts is not None and parts[1] == b"*":
        ms = parse_unsigned(parts[0])
        if ms is not None:
            return ms << 64, False
        raise Error(INVALID_ID)
    return exact_id(arg), True


# Trimming


@command(
    "XTRIM",
    arity=-4,
    flags="write",
    keys=first("RW delete"),
    tips="nondeterministic_output",
    since="5.0.0",
    complexity="O(N) to remove N entries. DELREF and ACKED also look up each candidate in every "
    "group.",
    usage="key <<MAXLEN | MINID> [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]>",
    history=[
        ("6.2.0", "Takes `MINID` and `LIMIT`."),
        ("8.2.0", "Takes KEEPREF, DELREF and ACKED."),
    ],
)
def xtrim(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Trims a stream to a maximum length or a minimum ID; returns the number of entries deleted."""
    if args[0] in _MAXLEN and len(args) <= 3:
        options = _cached_options(args, False)
    else:
        options = _Options(args, False, ctx.ks.ignore_expiry)
    stream = ctx.db.write_as(key, Stream)
    if stream is None:
        return 0
    removed = options.trim(ctx, stream)
    if removed:
        ctx.db.changed(key, "xtrim", removed)
        if ctx.ks.has_feeds:
            ctx.propagate(b"XTRIM", key, *options.exact_argv(stream))
    return removed


class _Options:
    """The parsed options of XTRIM, or of XADD up to its ID.

    ``by`` is MAXLEN, MINID, or None for no trimming. ``given`` is XADD's ID as `_new_id` returns
    it, or None for ``*``. ``whole_nodes`` is set by ``~``, which asks for approximate trimming.
    """

    def __init__(self, args: Sequence[bytes], adding: bool = True, is_replay: bool = False) -> None:
        """Parse the options, those of XADD if ``adding``. Raises Error for invalid ones.

        ``is_replay`` marks a command from the primary or the AOF, which may combine more options.
        """
        self.args = args
        self.by: bytes | None = None
        self.span = 0, 0  # the slice of args from MAXLEN or MINID through the threshold
        self.whole_nodes = False
        self.threshold = 0
        self.limit: int | None = None
        self.no_mkstream = False
        self.references = b""
        self.message: Message | None = None
        self.given: tuple[int, bool] | None = None
        self.end = self._parse(adding)
        self._check(adding, is_replay)

    def _parse(self, adding: bool) -> int:
        args = self.args
        at = 0
        while at < len(args):
            word = args[at].upper()
            more = len(args) - 1 - at
            if adding and word == b"*":
                break
            if word in (b"MAXLEN", b"MINID") and more:
                if self.by is not None:
                    raise Error(
                        "ERR syntax error, MAXLEN and MINID options at the same time are not "
                        "compatible"
                    )
                start, sign = at, args[at + 1]
                self.whole_nodes = more > 1 and sign == b"~"
                at += 2 if more > 1 and sign in (b"~", b"=") else 1
                self.threshold = _length(args[at]) if word == b"MAXLEN" else exact_id(args[at])
                self.by = word
                self.span = start, at + 1
            elif word == b"LIMIT" and more:
                at += 1
                self.limit = integer(args[at])
                if self.limit < 0:
                    raise Error("ERR The LIMIT argument must be >= 0.")
            elif adding and word == b"NOMKSTREAM":
                self.no_mkstream = True
            elif adding and more >= _IDENTITY_VALUES.get(word, len(args)):
                if self.message is not None:
                    raise Error("ERR syntax error, IDMP/IDMPAUTO specified multiple times")
                count = _IDENTITY_VALUES[word]
                self.message = Message.parse(word, args[at + 1 : at + 1 + count])
                at += count
            elif word in REFERENCE_POLICIES and not self.references:
                self.references = word
            elif adding:
                self.given = _new_id(args[at])
                break
            else:
                syntax_error()
            at += 1
        return at

    def _check(self, adding: bool, is_replay: bool) -> None:
        """Reject conflicting options."""
        if self.message is not None and self.given is not None and not is_replay:
            raise Error("ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs")
        if self.by is None:
            if self.limit:
                raise Error(
                    "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy"
                )
            if not adding:
                raise Error("ERR syntax error, XTRIM must be called with a trimming strategy")
        if self.limit is not None and not (self.whole_nodes or is_replay):
            raise Error("ERR syntax error, LIMIT cannot be used without the special ~ option")

    def trim(self, ctx: Context, stream: Stream) -> int:
        """Trim the stream by MAXLEN or MINID; return the number of entries removed."""
        whole_nodes = self.whole_nodes
        if self.references in _WITH_REFERENCES:
            if stream.groups:
                return self._trim_with_references(stream, self._effective_limit(ctx))
            whole_nodes = False  # as in Redis, with these options ``~`` only enables LIMIT
        if self.by == b"MINID":
            return stream.trim_below(
                self.threshold, whole_nodes=whole_nodes, limit=self._effective_limit(ctx)
            )
        surplus = stream.length - self.threshold
        if surplus <= 0 or (whole_nodes and surplus < len(stream.nodes[0].ids)):
            return 0  # the usual case of XADD with MAXLEN ~
        return stream.trim_to_length(
            self.threshold, whole_nodes=whole_nodes, limit=self._effective_limit(ctx)
        )

    def _effective_limit(self, ctx: Context) -> int:
        """Return how many entries may be removed; 0 for any number."""
        if ctx.ks.ignore_expiry or not self.whole_nodes:
            return 0  # the primary or the AOF says exactly what was removed
        if self.limit is not None:
            return self.limit
        limit = _LIMIT_NODES * ctx.config.stream_node_max_entries
        return min(limit or _LIMIT_DEFAULT, _LIMIT_MAX)

    def _trim_with_references(self, stream: Stream, limit: int) -> int:
        only_acknowledged = self.references == ACKNOWLEDGED
        removed = stream.trim_some(
            lambda entry_id: not (only_acknowledged and stream.is_referenced(entry_id)),
            self.threshold if self.by == b"MAXLEN" else 0,
            self.threshold if self.by == b"MINID" else ID_MAX + 1,
            limit,
        )
        if not only_acknowledged:
            for entry_id in removed:
                stream.forget(entry_id)
        return len(removed)

    def exact_argv(self, stream: Stream) -> Sequence[bytes]:
        """Return the options to propagate, with ``~`` replaced by the exact threshold reached."""
        if self.by is None or not self.whole_nodes:
            return self.args[: self.end]
        has_gaps = self.references == ACKNOWLEDGED and bool(stream.groups)
        start, stop = self.span
        by = b"MAXLEN" if has_gaps else self.args[start]
        if by.upper() == b"MAXLEN":
            reached = b"%d" % len(stream)
        else:  # if the stream is now empty, the highest ID removes everything
            reached = format_id(stream.first_id if len(stream) else ID_MAX)
        return (*self.args[:start], by, b"=", reached, *self.args[stop : self.end])


_NO_OPTIONS: Final = _Options((b"*",))
_cached_options: Final = lru_cache(maxsize=64)(_Options)
"""For ``MAXLEN [~] n``, which a producer repeats with every entry."""


def _length(arg: bytes) -> int:
    length = integer(arg)
    if length < 0:
        raise Error("ERR The MAXLEN argument must be >= 0.")
    return length


# Removing


@command(
    "XDEL",
    arity=-3,
    flags="write fast",
    keys=first("RW delete"),
    since="5.0.0",
    complexity="O(1) per ID, after a binary search of the stream.",
    usage="key id [id ...]",
)
def xdel(ctx: Context, key: bytes, *ids: bytes) -> Reply:
    """Deletes stream entries by ID; returns the number deleted."""
    stream = ctx.db.write_as(key, Stream)
    if stream is None:
        return 0
    removed = sum(map(stream.delete, exact_ids(ids)))
    if removed:
        ctx.db.changed(key, "xdel", removed)
    return removed


@command(
    "XSETID",
    arity=-3,
    flags="write denyoom fast",
    keys=first("RW update"),
    since="5.0.0",
    complexity="O(1)",
    usage="key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]",
    history=[("7.0.0", "Takes `ENTRIESADDED` and `MAXDELETEDID`.")],
)
def xsetid(ctx: Context, key: bytes, last_id: bytes, *options: bytes) -> Reply:
    """Sets a stream's last ID, entries-added counter and maximum deleted ID, for replication."""
    last = exact_id(last_id)
    entries_added: int | None = None
    max_deleted = 0
    for at in range(0, len(options), 2):
        word = options[at].upper()
        if at + 1 == len(options):
            syntax_error()
        if word == b"ENTRIESADDED":
            entries_added = integer(options[at + 1])
            if entries_added < 0:
                raise Error("ERR entries_added must be positive")
        elif word == b"MAXDELETEDID":
            max_deleted = exact_id(options[at + 1])
            if last < max_deleted:
                raise Error(
                    "ERR The ID specified in XSETID is smaller than the provided "
                    "max_deleted_entry_id"
                )
        else:
            syntax_error()
    stream = ctx.db.write_as(key, Stream)
    if stream is None:
        raise Error(NO_SUCH_KEY)
    if last < stream.max_deleted_id:
        raise Error("ERR The ID specified in XSETID is smaller than current max_deleted_entry_id")
    if stream.length:
        if last < stream.top_id:
            raise Error("ERR The ID specified in XSETID is smaller than the target stream top item")
        if entries_added is not None and entries_added < stream.length:
            raise Error(
                "ERR The entries_added specified in XSETID is smaller than the target stream length"
            )
    stream.last_id = last
    if entries_added is not None:
        stream.entries_added = entries_added
    if max_deleted:
        stream.max_deleted_id = max_deleted
    ctx.db.changed(key, "xsetid")
    return OK


# Reading


@command(
    "XLEN",
    arity=2,
    flags="readonly fast",
    keys=first("RO"),
    since="5.0.0",
    complexity="O(1)",
    usage="key",
)
def xlen(ctx: Context, key: bytes) -> Reply:
    """Counts the entries of a stream."""
    stream = ctx.db.read_as(key, Stream)
    return 0 if stream is None else stream.length


@command(
    "XRANGE",
    arity=-4,
    flags="readonly",
    keys=first("RO access"),
    since="5.0.0",
    complexity="O(N) to read N entries, each in O(1), after a binary search.",
    usage="key start:string end:string [COUNT count]",
    history=[("6.2.0", "Added exclusive bounds, written `(id`.")],
)
def xrange(ctx: Context, key: bytes, start: bytes, end: bytes, *options: bytes) -> Reply:
    """Returns the entries in a range of IDs, in ascending order."""
    return _range(ctx, key, interval_start(start), interval_end(end), options, False)


@command(
    "XREVRANGE",
    arity=-4,
    flags="readonly",
    keys=first("RO access"),
    since="5.0.0",
    complexity="O(N) to read N entries, each in O(1), after a binary search.",
    usage="key end:string start:string [COUNT count]",
    history=[("6.2.0", "Added exclusive bounds, written `(id`.")],
)
def xrevrange(ctx: Context, key: bytes, end: bytes, start: bytes, *options: bytes) -> Reply:
    """Returns the entries in a range of IDs, in descending order."""
    return _range(ctx, key, interval_start(start), interval_end(end), options, True)


def _range(
    ctx: Context, key: bytes, start: int, end: int, options: Sequence[bytes], reverse: bool
) -> Reply:
    count: int | None = None
    for at in range(0, len(options), 2):
        if options[at].upper() != b"COUNT" or at + 1 == len(options):
            syntax_error()
        count = count_or_all(options[at + 1])
    stream = ctx.db.read_as(key, Stream)
    if stream is None:
        return []
    if count == 0:
        return NULL_ARRAY
    return entries_reply(stream.range(start, end, count or 0, reverse=reverse))
