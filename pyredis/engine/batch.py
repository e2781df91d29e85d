"""An optimized loop that serves all clients of a batch (one event loop iteration).

Most clients send one command and wait for its reply. For them, the setup that ``Engine.feed`` and
``hotpath.run`` repeat for each input costs more than the command itself. This loop does the setup
once per batch. An input that is exactly one plain request is validated (as ``hotpath.py``
explains), run and answered inline. Any other input takes the usual path, in its original order.

Inputs come from an iterator that is advanced only when the previous input is done. The shell
therefore reads a socket only when its turn comes. A script that keeps the server busy finds the
remaining clients still unread, and can answer them.

Each call is timed separately, because a socket read lies between two calls and takes longer than
most commands. If timing spanned several clients, INFO commandstats would mostly show read time, and
SLOWLOG would name the wrong client.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyredis.clients.session import Block, Session
from pyredis.engine import hotpath
from pyredis.engine.hotpath import INPUT_MAX_BYTES, LENGTHS, plain_entry, put_reply
from pyredis.protocol.resp import BULK_HEADS, CRLF, INTEGERS, SMALL, Error, Simple
from pyredis.specs.registry import NO_ENTRY

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from pyredis.engine.engine import Engine


def serve(
    engine: Engine, inputs: Iterable[tuple[Session, bytes]], failed: Callable[[Session], None]
) -> None:
    """Process each ``(session, input)`` pair as ``Engine.feed`` would.

    If one raises, ``failed(session)`` is called from the exception handler, and the next client is
    served. This is one long function because each extra call would add 5 % to the cost of a GET.
    """
    ks, ctx, table, clock_ns = engine.ks, engine.ctx, engine.table, engine.clock_ns
    of_two, of_three, of_four, unit = table.of_two, table.of_three, table.of_four, ks.unit
    for session, data in inputs:
        try:
            if (
                session.gated
                or session.held
                or session.blocked is not None
                or session.closing
                or ks.work_pending
                or len(data) > INPUT_MAX_BYTES
            ):
                engine.feed(session, data)
                continue
            engine.input = data
            session.last_ms = ks.monotonic_ms

            # Is it one plain request?
            parts = data.split(CRLF)
            end = len(parts) - 1
            if end == 5:
                head, name_size, name, key_size, key, rest = parts
                entry = of_two.get(name, NO_ENTRY)
                is_plain = (
                    head == b"*2" and name_size == entry.header and key_size == LENGTHS[len(key)]
                )
            elif end == 7:
                head, name_size, name, key_size, key, value_size, value, rest = parts
                entry = of_three.get(name, NO_ENTRY)
                is_plain = (
                    head == b"*3"
                    and name_size == entry.header
                    and key_size == LENGTHS[len(key)]
                    and value_size == LENGTHS[len(value)]
                )
            elif end == 9:
                head, name_size, name, key_size, key, value_size, value, size, last, rest = parts
                entry = of_four.get(name, NO_ENTRY)
                is_plain = (
                    head == b"*4"
                    and name_size == entry.header
                    and key_size == LENGTHS[len(key)]
                    and value_size == LENGTHS[len(value)]
                    and size == LENGTHS[len(last)]
                )
            else:
                if end == 1 and not parts[1] and parts[0].isalpha():  # one word inline: "PING"
                    parts, end = [b"*1", LENGTHS[len(parts[0])], *parts], 3
                    data = CRLF.join(parts)
                entry, rest = plain_entry(table, parts, 0, end), parts[end]
                is_plain = entry is not NO_ENTRY
            fast_filter = session.fast_filter
            if (
                rest
                or not is_plain
                or (fast_filter is not None and not fast_filter.reach(parts, 0, end))
            ):
                engine.feed_general(session, hotpath.run_split(engine, session, data, parts))
                continue

            # Run it.
            ctx.session = engine.running = session
            ctx.db = session.db
            dirty = unit.mark = ks.dirty
            start_ns = clock_ns()
            try:
                if end == 5:
                    reply = entry.handler(ctx, key)
                elif end == 7:
                    reply = entry.handler(ctx, key, value)
                elif end == 9:
                    reply = entry.handler(ctx, key, value, last)
                else:
                    reply = entry.handler(ctx, *parts[4:end:2])
            except Error as error:
                reply = engine.count_failure(entry, error)
            except Exception:
                reply = engine.on_handler_crash(entry, end // 2 - 1)
            spent_ns = clock_ns() - start_ns
            if ks.has_feeds and not ks.work_pending and ks.dirty != dirty:
                unit.mark = ks.dirty
                engine.propagate_raw(session.db.index, data)

            # Answer and count it.
            kind = type(reply)
            if kind is Simple:
                session.out.append(reply.wire)
            elif kind is int:
                session.out.append(INTEGERS[reply] if 0 <= reply < SMALL else b":%d\r\n" % reply)
            elif kind is bytes and len(reply) < SMALL:
                session.out.append(BULK_HEADS[len(reply)] + reply + CRLF)
            elif kind is Block:
                engine.unblocker.block(session, reply, entry, parts[2:end:2])
            else:
                put_reply(engine, session, reply)
            if kind is not Block:  # a blocked call is counted when it completes
                entry.duration_ns += spent_ns
                entry.latency[spent_ns.bit_length()] += 1
                if spent_ns > engine.slow_ns:
                    engine.record_slow(session, entry, parts[2:end:2], spent_ns)
            session.last_command = entry
            if ks.work_pending:
                engine.after_command(session, parts[2:end:2])
            engine.running = None
            if session.out and not session.queued:
                session.queued = True
                engine.with_output.append(session)
        except Exception:
            failed(session)
