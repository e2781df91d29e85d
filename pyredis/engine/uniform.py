"""The part of the hot path that runs a uniform pipeline: many requests for one cheap command.

The command is looked up, checked and timed once for all requests, so each costs little more than
its handler. GET, SET and MSET can even process a whole pipeline in one call (``Spec.bulk``). Call
counts and total time stay exact; in the latency histogram, each call is credited with the mean.

This applies only where it cannot be told from running the requests one by one: to commands whose
cost does not depend on the data, if every gate of the session admits the whole pipeline, and until
a command leaves follow-up work or the time slice ends. The other requests are returned to the loop
in ``hotpath.py``. EXEC uses the bulk handlers under the same conditions (``run_transaction``).
"""

from __future__ import annotations

from itertools import repeat
from typing import TYPE_CHECKING, Any, Final

from pyredis.engine import general
from pyredis.engine.context import without_touch
from pyredis.engine.limits import TIME_SLICE_NS, put_reply
from pyredis.protocol.pipelines import Columns, Requests, rows
from pyredis.protocol.resp import BULK_FRAMES, INTEGERS, SMALL, Error, Simple, encode_command

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session
    from pyredis.protocol.specs.registry import Entry

_SLOWLOG_MIN_NS: Final = 1_000_000  # with a lower threshold, each call has to be timed
_RUN_LENGTH: Final = 32  # requests between two readings of the clock


def run(engine: Engine, session: Session, columns: Columns, data: bytes, rest: bytes) -> Requests:
    """Run the leading requests of a uniform pipeline, possibly none, and return the others.

    ``data`` is the encoding of all its requests, followed by ``rest``.
    """
    entry = engine.table.plain.get(columns[0][0])
    if entry is None or not _may_run_together(engine, session, entry, columns):
        return rows(columns)
    ks, ctx, clock_ns = engine.ks, engine.ctx, engine.clock_ns
    ctx.session = engine.running = session
    ctx.db = session.db
    session.last_command = entry
    ks.unit.mark = ks.dirty
    count = len(columns[0])
    replaced: dict[int, bytes] = {}
    start_ns = clock_ns()
    replies = None if entry.spec.bulk is None else _call_bulk(engine, session, entry, columns)
    if replies is None:
        done = _call_each(engine, session, entry, columns, replaced, start_ns)
    else:
        done = count
        ks.unit.mark = ks.dirty
        _put_replies(engine, session, replies)
    _count(engine, session, entry, columns, done, clock_ns() - start_ns)
    if ks.has_feeds and entry.write:
        # If the last command has pending effects, ``after_command`` propagates it with them.
        complete = done - 1 if ks.work_pending and replies is None else done
        if replaced or complete < count:
            wire = _propagated(columns, replaced, complete)
        else:
            wire = data.removesuffix(rest)
        if wire:
            engine.propagate_raw(session.db.index, wire)
    if ks.work_pending:
        engine.after_command(session, _request(columns, done - 1))
    engine.running = None
    return rows(columns)[done:] if done < count else []


def run_transaction(
    engine: Engine, session: Session, queue: list[tuple[Entry, list[bytes]]]
) -> list[Any] | None:
    """Run all commands of a transaction in one bulk call and return their replies, if possible.

    Otherwise nothing is run, and the result is None. Several client libraries send every pipeline
    as a transaction by default.
    """
    entry, first = queue[0]
    if entry.spec.bulk is None or (entry.write and engine.ks.has_feeds):
        return None
    words = len(first)
    requests = [argv for each, argv in queue if each is entry and len(argv) == words]
    if len(requests) < len(queue):
        return None
    columns = rows(requests)  # transposing works both ways
    if not _may_run_together(engine, session, entry, columns):
        return None
    start_ns = engine.clock_ns()
    replies = _call_bulk(engine, session, entry, columns)
    if replies is not None:
        _count(engine, session, entry, columns, len(queue), engine.clock_ns() - start_ns)
    return replies


def _call_bulk(
    engine: Engine, session: Session, entry: Entry, columns: Columns
) -> list[Any] | None:
    bulk: Any = entry.spec.bulk
    if session.no_touch:
        bulk = without_touch(bulk)
    replies: list[Any] | None = bulk(engine.ctx, columns[1:])
    return replies


def _count(
    engine: Engine, session: Session, entry: Entry, columns: Columns, calls: int, spent_ns: int
) -> None:
    """Add the first ``calls`` requests, which took ``spent_ns`` together, to the statistics."""
    entry.duration_ns += spent_ns
    entry.latency[(spent_ns // calls).bit_length()] += calls
    if spent_ns > engine.slow_ns:
        engine.record_slow(session, entry, _request(columns, calls - 1), spent_ns)


def _request(columns: Columns, at: int) -> list[bytes]:
    return [column[at] for column in columns]


def _propagated(columns: Columns, replaced: dict[int, bytes], count: int) -> bytes:
    """Return what the feeds receive for the first ``count`` requests."""
    wires = [
        replaced[at] if at in replaced else encode_command(_request(columns, at))
        for at in range(count)
    ]
    return b"".join(wires)


def _may_run_together(engine: Engine, session: Session, entry: Entry, columns: Columns) -> bool:
    tracker = session.tracker
    if (
        not entry.constant_time
        or not entry.arity_min <= len(columns) <= entry.arity_max
        or session.is_special
        or (
            tracker is not None and (tracker.caching or (entry.reads_keys and tracker.tracks_reads))
        )
        or engine.slow_ns < _SLOWLOG_MIN_NS
    ):
        return False
    for gate in session.gates:
        admits = engine.bulk_gates.get(gate)
        if admits is None or not admits(session, entry, columns):
            return False
    return True


def _call_each(
    engine: Engine,
    session: Session,
    entry: Entry,
    columns: Columns,
    replaced: dict[int, bytes],
    start_ns: int,
) -> int:
    """Run and answer the requests until one leaves follow-up work; return how many ran.

    If commands are propagated, ``replaced`` receives by index what is propagated instead of a
    request: its handler's replacement, or nothing if it changed nothing.
    """
    ks, out = engine.ks, session.out
    unit, feeds = ks.unit, ks.has_feeds and entry.write
    handler = without_touch(entry.handler) if session.no_touch else entry.handler
    calls = map(handler, repeat(engine.ctx), *columns[1:])  # cheaper than calls with ``*``
    check_at = _RUN_LENGTH
    for at in range(len(columns[0])):
        if at == check_at:  # a fast command can be slow, such as an XADD that trims with ACKED
            if engine.clock_ns() - start_ns > TIME_SLICE_NS:
                return at
            check_at += _RUN_LENGTH
        try:
            reply = next(calls)
        except Error as error:
            reply = general.count_failure(engine, entry, error)
        except Exception:
            reply = general.on_handler_crash(engine, entry, len(columns) - 1)
        kind = type(reply)
        if kind is int:
            out.append(INTEGERS[reply] if 0 <= reply < SMALL else b":%d\r\n" % reply)
        elif kind is Simple:
            out.append(reply.wire)
        elif kind is bytes and len(reply) < SMALL:
            out.append(reply.join(BULK_FRAMES[len(reply)]))
        else:
            try:
                put_reply(engine, session, reply)
            except Exception:  # such as MemoryError; the writes must still be propagated
                if feeds and (wire := _propagated(columns, replaced, at)):
                    engine.propagate_raw(session.db.index, wire)
                general.record_effects(engine, session.db.index, entry, _request(columns, at))
                raise
        if ks.work_pending:
            return at + 1
        if feeds:
            if unit.commands:
                replaced[at] = unit.take_replacement()
            elif ks.dirty == unit.mark:
                replaced[at] = b""
            unit.mark = ks.dirty
    return len(columns[0])


def _put_replies(engine: Engine, session: Session, replies: list[Any]) -> None:
    """Append the replies to the output, stopping if the client gets closed."""
    out = session.out
    first = replies[0]
    if type(first) is Simple and replies.count(first) == len(replies):
        out.append(first.wire * len(replies))
        return
    if type(first) is bytes and len(first) < SMALL and all(replies):
        try:
            out.extend([reply.join(BULK_FRAMES[len(reply)]) for reply in replies])
            return
        except IndexError:
            pass  # a long value
    for reply in replies:
        if type(reply) is bytes and len(reply) < SMALL:
            out.append(reply.join(BULK_FRAMES[len(reply)]))
        else:
            put_reply(engine, session, reply)
            if session.closing:
                return
