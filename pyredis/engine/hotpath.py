"""The hot path: the fastest way to run ordinary requests of a session that needs no checks.

One ``bytes.split`` call divides the input into lines (``parts``). In a well-formed request every
second line is a length header. A request is therefore validated by comparing each header with a
table (``b"$0", b"$1", ...``) indexed by the actual length of the next line. No number is parsed,
and a value that contains CRLF simply fails the comparison. Requests of two to four words have
unrolled code, and their commands come from tables that hold only commands of matching arity.

``run`` stops at the first request that is not *plain* (a partial or unusually formatted request, a
subcommand, a protocol error), or when the session changes its mode, and returns the remaining
input. The full parser and ``Engine.execute`` continue from there. They also take over at the first
request that the session's fast-path filter (see ``gates.py``) does not accept.

Most pipelines are uniform: they repeat one command with the same number of arguments.
``_run_uniform`` detects this with a few slices, after which a request costs little more than its
handler. GET, SET and MSET can even process a whole pipeline in one call (``Spec.bulk``).

Apart from calling the handler, the hot path does little more than encode the reply. A command
signals any other effect with one flag, ``ks.work_pending``. Consecutive calls of the same command
in one input are timed together, because reading the clock and updating INFO commandstats, LATENCY
and SLOWLOG would otherwise add 10 % to a GET. Call counts and total time stay exact; each call is
credited with the mean. Commands whose cost depends on the data (not ``constant_time``) are timed
individually, as are all commands if the slow log threshold is below one millisecond. After an
individually timed command, the hot path also stops if the client's time slice is used up.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from pyredis.clients.session import Block, Session
from pyredis.engine.limits import TIME_SLICE_NS, check_output
from pyredis.protocol.resp import (
    BULK_HEADS,
    CRLF,
    EMPTY_ARRAY,
    INTEGERS,
    NULL_RESP2,
    NULL_RESP3,
    SMALL,
    Error,
    Simple,
    encode_into,
)
from pyredis.specs.registry import NO_ENTRY, Entry, Table

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine

INPUT_MAX_BYTES: Final = 32768
"""The largest input that the hot path accepts."""
LINES: Final = {b"*%d" % count: 2 * count + 1 for count in range(1, 1025)}
"""The number of lines in a request, keyed by its array header."""
LENGTHS: Final = tuple(b"$%d" % n for n in range(INPUT_MAX_BYTES + 1))
_SINGLE_NS: Final = 1_000_000
_UNIFORM_MIN: Final = 4
_UNIFORM_PARTS_MIN: Final = _UNIFORM_MIN * 5


def run(engine: Engine, session: Session, data: bytes) -> bytes:
    """Run the complete, ordinary requests at the start of ``data``; return the remaining bytes.

    Replies go to ``session.out``. The session may be blocked, closing, or in another mode when this
    returns.
    """
    if engine.ks.work_pending:
        engine.close_unit()  # earlier effects must not be attributed to the first command
    return run_split(engine, session, data, data.split(CRLF))


def run_split(engine: Engine, session: Session, data: bytes, parts: list[bytes]) -> bytes:
    """Run the ordinary requests in input that is already split into lines; return the rest.

    ``ks.work_pending`` must be False.
    """
    engine.ctx.session = engine.running = session
    engine.ctx.db = session.db
    end, fast_filter = len(parts) - 1, session.fast_filter
    at = _run_uniform(engine, session, data, parts, end) if end >= _UNIFORM_PARTS_MIN else 0
    if at < end and not (
        at and (session.closing or session.gated or session.fast_filter is not fast_filter)
    ):
        at = _run_each(engine, session, data, parts, at)
    if engine.limits_normal_output:
        check_output(engine, session)  # many short replies count, too
    engine.running = None
    return CRLF.join(parts[at:]) if at < end else parts[end]


def plain_entry(table: Table, parts: list[bytes], at: int, after: int) -> Entry:
    """Return the table entry for the request in ``parts[at:after]``, the input split at CRLF.

    Return ``NO_ENTRY`` unless it is one well-formed request, with a valid number of arguments, for
    a command without subcommands that has been used before.
    """
    if LINES.get(parts[at]) != after - at:
        return NO_ENTRY
    entry = table.by_token.get(parts[at + 2], NO_ENTRY)
    if (
        parts[at + 1] != entry.header
        or entry.children
        or not entry.arity_min <= (after - at) // 2 <= entry.arity_max
    ):
        return NO_ENTRY
    args = parts[at + 4 : after : 2]
    if args and parts[at + 3 : after : 2] != [LENGTHS[len(arg)] for arg in args]:
        return NO_ENTRY
    return entry


def put_reply(engine: Engine, session: Session, reply: Any) -> None:
    """Append a reply to the output, and close the client if that exceeds its output limit."""
    if reply is None:
        session.out.append(NULL_RESP3 if session.resp3 else NULL_RESP2)
    elif type(reply) is list and not reply:
        session.out.append(EMPTY_ARRAY)
    else:
        encode_into(session.out, reply, session.resp3)
        if engine.limits_normal_output or session.kind != "normal":
            check_output(engine, session)


def _run_each(engine: Engine, session: Session, data: bytes, parts: list[bytes], at: int) -> int:
    """Run ordinary requests from line ``at`` on; return the index of the first unconsumed line.

    This is one long function because each extra call would add 10 % to the cost of a GET.
    """
    ks, ctx, table = engine.ks, engine.ctx, engine.table
    of_two, of_three, of_four = table.of_two, table.of_three, table.of_four
    clock_ns = engine.clock_ns
    alone = engine.slow_ns < _SINGLE_NS
    out = session.out
    feeds, unit = ks.has_feeds, ks.unit
    dirty = unit.mark = ks.dirty
    end, fast_filter = len(parts) - 1, session.fast_filter
    timed: Entry | None = None  # the command whose consecutive calls are being timed
    calls = 0
    single = alone
    stop = end if fast_filter is None else fast_filter.reach(parts, at, end)
    begun_ns = start_ns = clock_ns()
    while at < stop:
        head = parts[at]
        try:
            if head == b"*3":
                after = at + 7
                if after > end:
                    break
                _, name_size, name, key_size, key, value_size, value = parts[at:after]
                entry = of_three.get(name, NO_ENTRY)
                if (
                    name_size != entry.header
                    or key_size != LENGTHS[len(key)]
                    or value_size != LENGTHS[len(value)]
                ):
                    break
                if entry is not timed:
                    if timed is not None:
                        start_ns = _record_calls(engine, timed, calls, start_ns)
                    timed, calls = entry, 0
                    single = alone or not entry.constant_time
                reply = entry.handler(ctx, key, value)
            elif head == b"*2":
                after = at + 5
                if after > end:
                    break
                _, name_size, name, key_size, key = parts[at:after]
                entry = of_two.get(name, NO_ENTRY)
                if name_size != entry.header or key_size != LENGTHS[len(key)]:
                    break
                if entry is not timed:
                    if timed is not None:
                        start_ns = _record_calls(engine, timed, calls, start_ns)
                    timed, calls = entry, 0
                    single = alone or not entry.constant_time
                reply = entry.handler(ctx, key)
            elif head == b"*4":
                after = at + 9
                if after > end:
                    break
                _, name_size, name, key_size, key, value_size, value, last_size, last = parts[
                    at:after
                ]
                entry = of_four.get(name, NO_ENTRY)
                if (
                    name_size != entry.header
                    or key_size != LENGTHS[len(key)]
                    or value_size != LENGTHS[len(value)]
                    or last_size != LENGTHS[len(last)]
                ):
                    break
                if entry is not timed:
                    if timed is not None:
                        start_ns = _record_calls(engine, timed, calls, start_ns)
                    timed, calls = entry, 0
                    single = alone or not entry.constant_time
                reply = entry.handler(ctx, key, value, last)
            else:
                after = at + LINES.get(head, 0)
                entry = plain_entry(table, parts, at, after) if after <= end else NO_ENTRY
                if entry is NO_ENTRY:
                    break
                if entry is not timed:
                    if timed is not None:
                        start_ns = _record_calls(engine, timed, calls, start_ns)
                    timed, calls = entry, 0
                    single = alone or not entry.constant_time
                reply = entry.handler(ctx, *parts[at + 4 : after : 2])
        except Error as error:
            reply = engine.count_failure(entry, error)
        except Exception:
            reply = engine.on_handler_crash(entry, (after - at) // 2 - 1)
        calls += 1
        if feeds and not ks.work_pending and ks.dirty != dirty:
            dirty = unit.mark = ks.dirty
            is_whole_input = not at and after == end and not parts[end]
            wire = data if is_whole_input else CRLF.join(parts[at:after]) + CRLF
            engine.propagate_raw(session.db.index, wire)
        kind = type(reply)
        if kind is Simple:
            out.append(reply.wire)
        elif kind is int:
            out.append(INTEGERS[reply] if 0 <= reply < SMALL else b":%d\r\n" % reply)
        elif kind is bytes and len(reply) < SMALL:
            out.append(BULK_HEADS[len(reply)] + reply + CRLF)
        elif kind is Block:
            argv = parts[at + 2 : after : 2]
            at = after
            if calls > 1:
                _record_calls(engine, entry, calls - 1, start_ns)
            timed = None  # the call is counted when its wait ends
            engine.unblocker.block(session, reply, entry, argv)
            if ks.work_pending:
                engine.after_command(session, argv)
            break
        else:
            put_reply(engine, session, reply)
        if single:
            spent_ns = clock_ns() - start_ns
            if spent_ns > engine.slow_ns:
                engine.record_slow(session, entry, parts[at + 2 : after : 2], spent_ns)
            start_ns = _record_calls(engine, entry, calls, start_ns)
            timed = None
            if start_ns - begun_ns > TIME_SLICE_NS:
                stop = 0
        if ks.work_pending:
            if timed is not None:
                _record_calls(engine, entry, calls, start_ns)
                timed = None
            argv = parts[at + 2 : after : 2]
            at = after
            engine.after_command(session, argv)
            if session.closing or session.gated or session.fast_filter is not fast_filter:
                session.last_command = entry
                break
            ctx.session = engine.running = session
            ctx.db = session.db
            feeds = ks.has_feeds  # the command may have added a feed
            dirty = unit.mark = ks.dirty
            start_ns = clock_ns()
            if start_ns - begun_ns > TIME_SLICE_NS:
                stop = 0
        else:
            at = after
        session.last_command = entry
    if timed is not None:
        now_ns = _record_calls(engine, timed, calls, start_ns)
        if now_ns - start_ns > engine.slow_ns:
            engine.record_slow(session, timed, _last_request(parts, at), now_ns - start_ns)
    return at


def _run_uniform(
    engine: Engine, session: Session, data: bytes, parts: list[bytes], end: int
) -> int:
    """Run a pipeline that repeats one command; return the lines consumed, or 0 for other input.

    If a command sets ``ks.work_pending``, that work is done and the function returns early.
    """
    ks = engine.ks
    entry = engine.table.by_token.get(parts[2], NO_ENTRY)
    if not entry.constant_time or engine.slow_ns < _SINGLE_NS or (ks.observed and entry.write):
        return 0
    columns = _columns(entry, parts, end)
    fast_filter = session.fast_filter
    if not columns or (
        fast_filter is not None and not fast_filter.passes_all(parts[2], columns, data)
    ):
        return 0
    ks.unit.mark = ks.dirty
    idle: list[int] = []
    start_ns = engine.clock_ns()
    bulk = entry.spec.bulk
    replies = None if bulk is None else bulk(engine.ctx, columns)
    done = _call_all(engine, session, entry, columns, idle) if replies is None else len(replies)
    if replies is not None:
        _put_replies(engine, session, replies)
    stride = 2 * len(columns) + 3
    after = done * stride
    spent_ns = _record_calls(engine, entry, done, start_ns) - start_ns
    if spent_ns > engine.slow_ns:
        engine.record_slow(session, entry, parts[after - stride + 2 : after : 2], spent_ns)
    session.last_command = entry
    if ks.has_feeds and entry.write:
        # If the last command has pending effects, ``after_command`` propagates it with them.
        propagated = done - 1 if ks.work_pending else done
        whole = propagated * stride == end and not idle and not parts[end]
        wire = data if whole else _without(parts, idle, stride, propagated)
        if wire:
            engine.propagate_raw(session.db.index, wire)
        if ks.work_pending:
            ks.unit.mark = -1 if done - 1 not in idle else ks.dirty
    if ks.work_pending:
        engine.after_command(session, parts[after - stride + 2 : after : 2])
        engine.ctx.session = engine.running = session
        engine.ctx.db = session.db
    return after


def _columns(entry: Entry, parts: list[bytes], end: int) -> list[list[bytes]]:
    """Return the arguments of pipelined requests by position: all first ones, all second ones...

    Returns an empty list if the requests are too few, not plain or not uniform.
    """
    stride = LINES.get(parts[0], 1)
    count = end // stride
    limit = count * stride
    if (
        count < _UNIFORM_MIN
        or entry.children
        or not entry.arity_min <= stride // 2 <= entry.arity_max
        or parts[2:limit:stride].count(parts[2]) != count
        or parts[1:limit:stride].count(entry.header) != count
        or parts[0:limit:stride].count(parts[0]) != count
    ):
        return []
    columns = []
    for place in range(3, stride, 2):
        column = parts[place + 1 : limit : stride]
        if parts[place:limit:stride] != [LENGTHS[len(arg)] for arg in column]:
            return []
        columns.append(column)
    return columns


def _call_all(
    engine: Engine, session: Session, entry: Entry, columns: list[list[bytes]], idle: list[int]
) -> int:
    """Run and answer pipelined requests until one leaves follow-up work; return how many ran.

    If commands are propagated, the indexes of writes that changed nothing are appended to ``idle``.
    """
    ks, ctx, handler, out = engine.ks, engine.ctx, entry.handler, session.out
    feeds, dirty = ks.has_feeds and entry.write, ks.dirty
    width, done = len(columns), 0
    last = columns[-1]
    rows = list(zip(*columns, strict=True)) if width > 3 else []
    for key in columns[0]:
        try:
            if width == 1:
                reply = handler(ctx, key)
            elif width == 2:
                reply = handler(ctx, key, last[done])
            elif width == 3:
                reply = handler(ctx, key, columns[1][done], last[done])
            else:
                reply = handler(ctx, *rows[done])
        except Error as error:
            reply = engine.count_failure(entry, error)
        except Exception:
            reply = engine.on_handler_crash(entry, width)
        if feeds:
            if ks.dirty == dirty:
                idle.append(done)
            dirty = ks.dirty
        done += 1
        kind = type(reply)
        if kind is int:
            out.append(INTEGERS[reply] if 0 <= reply < SMALL else b":%d\r\n" % reply)
        elif kind is bytes and len(reply) < SMALL:
            out.append(BULK_HEADS[len(reply)] + reply + CRLF)
        elif kind is Simple:
            out.append(reply.wire)
        elif reply is None:
            out.append(NULL_RESP3 if session.resp3 else NULL_RESP2)
        else:
            put_reply(engine, session, reply)
        if ks.work_pending:
            break
    return done


def _put_replies(engine: Engine, session: Session, replies: list[Any]) -> None:
    """Append the replies to the output, stopping if the client gets closed."""
    out = session.out
    first = replies[0]
    if type(first) is Simple and replies.count(first) == len(replies):
        out.append(first.wire * len(replies))
        return
    for reply in replies:
        if type(reply) is bytes and len(reply) < SMALL:
            out.append(BULK_HEADS[len(reply)] + reply + CRLF)
        else:
            put_reply(engine, session, reply)
            if session.closing:
                return


def _without(parts: list[bytes], idle: list[int], stride: int, count: int) -> bytes:
    """Return the raw bytes of the first ``count`` requests, omitting those indexed by ``idle``."""
    if not idle:
        return CRLF.join(parts[: count * stride]) + CRLF if count else b""
    left_out = set(idle)
    wanted = [at for at in range(count) if at not in left_out]
    return b"".join(CRLF.join(parts[at * stride : (at + 1) * stride]) + CRLF for at in wanted)


def _record_calls(engine: Engine, entry: Entry, calls: int, start_ns: int) -> int:
    """Add ``calls`` calls that began at ``start_ns`` to the statistics; return the current time."""
    now_ns = engine.clock_ns()
    spent_ns = now_ns - start_ns
    entry.duration_ns += spent_ns
    entry.latency[(spent_ns // (calls or 1)).bit_length()] += calls
    return now_ns


def _last_request(parts: list[bytes], end: int) -> list[Any]:
    """Return the arguments of the request that ends just before line ``end``."""
    at = end - 1
    while at > 0 and parts[at] not in LINES:
        at -= 1
    return parts[at + 2 : end : 2]
