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

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import lru_cache, partial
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
    propagate_group_position,
)
from pyredis.commands.data.stream_producers import Message, find_original, record_message
from pyredis.data.keyspace.database import WRONGTYPE
from pyredis.data.structures.stream_groups import UNKNOWN
from pyredis.data.structures.stream_ids import ID_MAX, SEQ_MAX, format_id, split_id
from pyredis.data.structures.streams import Fields, Stream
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
    else:
        up_to_id = args[:4] if args[1] == b"~" else args[:3]
        if args[0] in _MAXLEN and up_to_id[-1] == b"*":
            options = _cached_xadd_options(up_to_id)
        else:
            options = _Options(args, is_xadd=True, is_replay=ctx.ks.ignore_expiry)
    fields = args[options.end + 1 :]
    if not fields or len(fields) % 2:
        raise Error("ERR wrong number of arguments for 'xadd' command")
    given_id = options.given_id
    if given_id is not None and given_id.has_sequence and given_id.entry_id == 0:
        raise Error("ERR The ID specified in XADD must be greater than 0-0")
    stream = ctx.db.write(key)
    if stream is None:
        if options.no_mkstream:
            return None
    elif type(stream) is not Stream:
        raise Error(WRONGTYPE)
    if options.message is not None:
        return _add_once(ctx, key, stream, fields, options, options.message.named(fields))
    return _add(ctx, key, stream, fields, options)


def _add_once(
    ctx: Context,
    key: bytes,
    existing: Stream | None,
    fields: Fields,
    options: _Options,
    message: Message,
) -> Reply:
    """Run XADD with IDMP or IDMPAUTO. For a duplicate, return the ID of the original."""
    if options.given_id is None:
        original = None if existing is None else find_original(ctx, existing, message)
        if original is not None:
            return format_id(original)
        if ctx.session.must_obey:
            return None  # The primary found a duplicate; see stream_producers.py.
    return _add(ctx, key, existing, fields, options, message)


def _add(
    ctx: Context,
    key: bytes,
    existing: Stream | None,
    fields: Fields,
    options: _Options,
    message: Message | None = None,
) -> bytes:
    """Append an entry to the existing stream or to a new one, trim it, and return the ID."""
    stream = Stream() if existing is None else existing
    last_id = stream.last_id
    if last_id == ID_MAX:
        raise Error("ERR The stream has exhausted the last possible ID, unable to add more items")
    given_id = options.given_id
    if given_id is not None:
        entry_id = given_id.after(last_id)
    elif ctx.ks.now_ms > last_id >> 64:
        entry_id = ctx.ks.now_ms << 64
    else:
        entry_id = last_id + 1
    config = ctx.config
    try:
        stream.append(
            entry_id, fields, config.stream_node_max_entries, config.stream_node_max_bytes
        )
    except ValueError:
        raise Error("ERR Elements are too large to be stored") from None
    if message is not None:
        record_message(ctx, stream, message, entry_id)

    db = ctx.db
    if existing is None:
        db.put(key, stream)
    elif db.waiting:
        db.signal(key)
    db.changed(key, "xadd")
    if options.strategy is not None and options.trim(ctx, stream):
        db.changed(key, "xtrim", 0)
    reply = format_id(entry_id)
    if ctx.ks.has_feeds:
        is_complete = given_id is not None and given_id.has_sequence
        id_argument = options.args[options.end] if is_complete else reply
        ctx.propagate(b"XADD", key, *options.exact_argv(stream), id_argument, *fields)
    return reply


@dataclass(slots=True, eq=False, repr=False)
class _GivenId:
    """An ID argument of XADD other than ``*``. Only ``ms-*`` lacks a sequence number."""

    entry_id: int
    has_sequence: bool

    @classmethod
    def parse(cls, arg: bytes, *, is_replay: bool) -> _GivenId:
        """Parse the argument. Raises Error if it is invalid."""
        parts = split_id(arg)
        if parts is None or parts[1] != b"*":
            return cls(exact_id(arg, is_replay=is_replay), has_sequence=True)
        ms = parse_unsigned(parts[0])
        if ms is None:
            raise Error(INVALID_ID)
        return cls(ms << 64, has_sequence=False)

    def after(self, last_id: int) -> int:
        """Return the ID of the entry that follows ``last_id``. Raises Error if it is too small."""
        is_same_ms = self.entry_id >> 64 == last_id >> 64
        if not self.has_sequence and is_same_ms and last_id & SEQ_MAX < SEQ_MAX:
            return last_id + 1
        if self.entry_id <= last_id:
            raise Error(
                "ERR The ID specified in XADD is equal or smaller than the target stream top item"
            )
        return self.entry_id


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
        options = _cached_xtrim_options(args)
    else:
        options = _Options(args, is_xadd=False, is_replay=ctx.ks.ignore_expiry)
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

    They do not change after parsing, so requests may share them.
    """

    def __init__(self, args: Sequence[bytes], *, is_xadd: bool, is_replay: bool = False) -> None:
        """Parse the options. Raises Error for invalid ones.

        ``is_replay`` marks a command from the primary or the AOF, which may combine more options.
        """
        self.args = args
        self.is_replay = is_replay
        # Trimming
        self.strategy: bytes | None = None  # MAXLEN or MINID
        self.span = 0, 0  # the slice of args from the strategy through the threshold
        self.whole_nodes = False  # set by ``~``, which asks for approximate trimming
        self.threshold = 0
        self.limit: int | None = None
        self.references = b""  # one of REFERENCE_POLICIES
        # Only for XADD
        self.no_mkstream = False
        self.message: Message | None = None
        self.given_id: _GivenId | None = None  # None for ``*``

        self.end = self._parse(is_xadd=is_xadd)
        self._check(is_xadd=is_xadd)

    def _parse(self, *, is_xadd: bool) -> int:
        """Read the options, and return the index after them, where XADD has its ID."""
        args = self.args
        at = 0
        while at < len(args):
            word = args[at].upper()
            remaining = len(args) - 1 - at
            if word in (b"MAXLEN", b"MINID") and remaining:
                at = self._parse_threshold(word, at)
            elif word == b"LIMIT" and remaining:
                at += 1
                self.limit = integer(args[at])
                if self.limit < 0:
                    raise Error("ERR The LIMIT argument must be >= 0.")
            elif word in REFERENCE_POLICIES and not self.references:
                self.references = word
            elif not is_xadd:
                syntax_error()
            elif word == b"NOMKSTREAM":
                self.no_mkstream = True
            elif word in _IDENTITY_VALUES and remaining >= _IDENTITY_VALUES[word]:
                if self.message is not None:
                    raise Error("ERR syntax error, IDMP/IDMPAUTO specified multiple times")
                count = _IDENTITY_VALUES[word]
                self.message = Message.parse(word, args[at + 1 : at + 1 + count])
                at += count
            else:
                if word != b"*":
                    self.given_id = _GivenId.parse(args[at], is_replay=self.is_replay)
                break
            at += 1
        return at

    def _parse_threshold(self, strategy: bytes, start: int) -> int:
        """Read ``MAXLEN|MINID [=|~] threshold`` at ``start``; return the threshold's index."""
        if self.strategy is not None:
            raise Error(
                "ERR syntax error, MAXLEN and MINID options at the same time are not compatible"
            )
        args = self.args
        at = start + 1
        if at + 1 < len(args) and args[at] in (b"~", b"="):
            self.whole_nodes = args[at] == b"~"
            at += 1
        if strategy == b"MAXLEN":
            self.threshold = _length(args[at])
        else:
            self.threshold = exact_id(args[at], is_replay=self.is_replay)
        self.strategy = strategy
        self.span = start, at + 1
        return at

    def _check(self, *, is_xadd: bool) -> None:
        """Reject conflicting options."""
        if self.message is not None and self.given_id is not None and not self.is_replay:
            raise Error("ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs")
        if self.strategy is None:
            if self.limit:
                raise Error(
                    "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy"
                )
            if not is_xadd:
                raise Error("ERR syntax error, XTRIM must be called with a trimming strategy")
        if self.limit is not None and not (self.whole_nodes or self.is_replay):
            raise Error("ERR syntax error, LIMIT cannot be used without the special ~ option")

    def trim(self, ctx: Context, stream: Stream) -> int:
        """Trim the stream by MAXLEN or MINID; return the number of entries removed."""
        whole_nodes = self.whole_nodes
        if self.references in _WITH_REFERENCES:
            if stream.groups:
                return self._trim_with_references(stream, self._effective_limit(ctx))
            whole_nodes = False  # as in Redis, with these options ``~`` only enables LIMIT
        if self.strategy == b"MINID":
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
            self.threshold if self.strategy == b"MAXLEN" else 0,
            self.threshold if self.strategy == b"MINID" else ID_MAX + 1,
            limit,
        )
        if not only_acknowledged:
            for entry_id in removed:
                stream.forget(entry_id)
        return len(removed)

    def exact_argv(self, stream: Stream) -> Sequence[bytes]:
        """Return the options to propagate, with ``~`` replaced by the exact threshold reached."""
        if self.strategy is None or not self.whole_nodes:
            return self.args[: self.end]
        has_gaps = self.references == ACKNOWLEDGED and bool(stream.groups)
        start, stop = self.span
        strategy = b"MAXLEN" if has_gaps else self.args[start]
        if strategy.upper() == b"MAXLEN":
            reached = b"%d" % len(stream)
        else:  # if the stream is now empty, the highest ID removes everything
            reached = format_id(stream.first_id if len(stream) else ID_MAX)
        return (*self.args[:start], strategy, b"=", reached, *self.args[stop : self.end])


_NO_OPTIONS: Final = _Options((b"*",), is_xadd=True)
# A producer repeats the same ``MAXLEN [~] n`` with every entry, so that form is parsed only once.
_cached_xadd_options: Final = lru_cache(maxsize=64)(partial(_Options, is_xadd=True))
_cached_xtrim_options: Final = lru_cache(maxsize=64)(partial(_Options, is_xadd=False))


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
    removed = sum(map(stream.delete, exact_ids(ctx, ids)))
    if removed:
        ctx.db.changed(key, "xdel", removed)
    return removed


@command(
    "XSETID",
    arity=-3,
    flags="write denyoom fast",
    keys=first("RW update"),
    since="5.0.0",
    complexity="O(1) for each consumer group.",
    usage="key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]",
    history=[("7.0.0", "Takes `ENTRIESADDED` and `MAXDELETEDID`.")],
)
def xsetid(ctx: Context, key: bytes, last_id: bytes, *options: bytes) -> Reply:
    """Sets a stream's last ID, entries-added counter and maximum deleted ID, for replication."""
    last = exact_id(last_id, is_replay=ctx.session.must_obey)
    entries_added, max_deleted = _xsetid_options(ctx, last, options)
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
    if max_deleted:
        stream.max_deleted_id = max_deleted
    ctx.db.changed(key, "xsetid")
    ctx.propagate(b"XSETID", key, last_id, *options)
    shift = 0 if entries_added is None else entries_added - stream.entries_added
    stream.entries_added += shift
    for name, group in stream.groups.items():
        group.forget_deletions()
        # A primary or an AOF sends the groups' counters itself, possibly before this command.
        if shift and group.entries_read != UNKNOWN and not ctx.session.must_obey:
            # The lag is the difference of the two counters. Redis 8.8 moves only one of them.
            group.entries_read = max(group.entries_read + shift, UNKNOWN)
            propagate_group_position(ctx, key, name, stream, group)
    return OK


def _xsetid_options(ctx: Context, last: int, options: Sequence[bytes]) -> tuple[int | None, int]:
    """Return ENTRIESADDED or None, and MAXDELETEDID or 0. ``last`` is the new last ID."""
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
            max_deleted = exact_id(options[at + 1], is_replay=ctx.session.must_obey)
            if last < max_deleted:
                raise Error(
                    "ERR The ID specified in XSETID is smaller than the provided "
                    "max_deleted_entry_id"
                )
        else:
            syntax_error()
    return entries_added, max_deleted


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
    return _range(ctx, key, interval_start(start), interval_end(end), options, reverse=False)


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
    return _range(ctx, key, interval_start(start), interval_end(end), options, reverse=True)


def _range(
    ctx: Context, key: bytes, start: int, end: int, options: Sequence[bytes], *, reverse: bool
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
