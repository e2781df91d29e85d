"""The general path: runs any request of any session, one step after the other.

``execute`` is the outline, and corresponds to Redis' ``processCommand`` and ``call``:

1. ``admit`` looks the command up and runs the admission checks (``gates.py``).
2. ``call`` runs its handler, and records its statistics and effects (``data/keyspace/unit.py``).
3. ``conclude`` sends the reply or blocks the client, and then has the effects propagated.

Start reading the engine here. Sessions in a special mode take this path, and so does input that
needs the full parser (``feed``). EXEC and unblocked clients use single steps of it.

Command handlers are called from three places. ``call`` is the complete form. The other two do the
same for the common case with fewer steps, and pass every other case on to this module:

* ``hotpath.serve``, for the ordinary requests of clients;
* ``inline_call`` in ``scripting/calls.py``, for the ordinary commands of scripts.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Any, Final

from pyredis.engine.calls import measure
from pyredis.engine.context import without_touch
from pyredis.engine.gates import request_error
from pyredis.engine.limits import (
    HTTP_COMMANDS,
    TIME_SLICE_NS,
    abort_attack,
    abort_replica,
    check_input,
    check_output,
)
from pyredis.engine.sessions.pubsub import only_messages
from pyredis.engine.sessions.session import (
    REPLY_OFF,
    REPLY_ON,
    REPLY_SKIP,
    REPLY_SKIP_NEXT,
    Block,
    Session,
)
from pyredis.protocol.requests import ProtocolError
from pyredis.protocol.resp import NO_REPLY, Error, encode_into

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.protocol.specs.registry import Entry

_UNMONITORED: Final = frozenset(("skip_monitor", "admin"))


def feed(engine: Engine, session: Session, data: bytes) -> None:
    """Run input through the full parser, and queue the output."""
    if data:
        reader = session.reader
        reader.receive(data)
        if session.held and reader.held_bytes > engine.config.client_query_buffer_limit:
            check_input(engine, session)
        drain(engine, session)
    engine.queue_output(session)


def drain(engine: Engine, session: Session) -> None:
    """Run a session's buffered requests through the full parser.

    Stops when no complete request is left, the session blocks or closes, or its time slice
    (``TIME_SLICE_NS``) is used up.
    """
    reader = session.reader
    bulk_max_bytes = engine.config.proto_max_bulk_len
    if session.trusted:
        bulk_max_bytes = sys.maxsize  # the primary or the AOF already accepted these requests
    elif session.replica is not None:
        session.replica.acked_ms = engine.monotonic_ms  # a newline is a sign of life, too
    turn_end_ns = engine.clock_ns() + TIME_SLICE_NS
    while session.blocked is None and not (session.closing or session.is_preempted):
        try:
            known = session.authenticated or not engine.needs_password
            argv = reader.next(bulk_max_bytes, known)
        except ProtocolError as error:
            _reject_protocol_error(engine, session, error)
            return
        if argv is None:
            break
        session.requests += 1
        engine.stats.requests += 1
        if engine.client_memory.limit_bytes and not engine.client_memory.may_run(session, argv):
            return
        execute(engine, session, argv)
        if engine.clock_ns() > turn_end_ns and reader.busy and not session.trusted:
            engine.unblocker.end_time_slice(session)
    if session.multi:
        engine.client_memory.update(session)
    session.held = reader.busy
    if session.held:
        session.wanted_bytes = reader.wanted_bytes
        check_input(engine, session)


def execute(engine: Engine, session: Session, argv: list[bytes]) -> None:
    """Check and run one request, and append its reply to ``session.out``."""
    ctx = engine.ctx
    ctx.session = engine.running = session
    ctx.db = session.db
    entry, reply = admit(engine, session, argv)
    if entry is not None:
        session.last_command = entry
        if reply is None and session.is_import_source:
            reply = _call_without_expiry(engine, session, entry, argv)
        elif reply is None:
            reply = call(engine, session, entry, argv)
    conclude(engine, session, entry, argv, reply)


def admit(engine: Engine, session: Session, argv: list[bytes]) -> tuple[Entry | None, Any]:
    """Look up the command and run the admission checks, like Redis' ``processCommand``.

    Returns ``(entry, None)`` if the command may run, otherwise ``(entry or None, reply)`` with
    the reply to send instead. An error makes an open transaction fail.
    """
    table = engine.table
    entry = table.find_propagated(argv) if session.trusted else table.find_shown(argv)
    if entry is None and argv[0].lower() in HTTP_COMMANDS:
        abort_attack(engine, session)
        return None, NO_REPLY
    problem = request_error(entry, argv)
    if problem is not None:
        return entry, _reject(engine, session, entry, problem)
    assert entry is not None
    return entry, check(engine, session, entry, argv)


def check(engine: Engine, session: Session, entry: Entry, argv: list[bytes]) -> Any:
    """Run the session's gates. Return None if the command may run, or else its reply."""
    for gate in session.gates:
        reply = gate(engine, session, entry, argv)
        if reply is not None:
            return _reject(engine, session, entry, reply) if isinstance(reply, Error) else reply
    return None


def _reject(engine: Engine, session: Session, entry: Entry | None, problem: Error) -> Error:
    """Count a rejected request, make an open transaction fail, and return the error reply."""
    if entry is not None:
        entry.rejected += 1
    if entry is not None and entry.spec.name == "EXEC":
        engine.discard(session)
        reason = problem.text.removeprefix(b"ERR ")
        problem = Error(b"EXECABORT Transaction discarded because of: " + reason)
    elif session.multi is not None:
        session.dirty_exec = "error"
    if session.asking and session.multi is None:
        session.asking = False
    _count_error(engine, session, entry, problem)
    return problem


def call(
    engine: Engine, session: Session, entry: Entry, argv: list[bytes], again: bool = False
) -> Any:
    """Run a command that has passed all checks, and update its statistics. Errors are returned.

    ``again`` marks the retry of a blocked command, which monitors have already seen. Inside
    EXEC and scripts, where blocking is impossible, a ``Block`` becomes its timeout reply.
    """
    ks, ctx, clock_ns = engine.ks, engine.ctx, engine.clock_ns
    unit = ks.unit
    unit.mark = ks.dirty
    unit.explicit = False
    ctx.argv = argv
    db_index = session.db.index
    handler = without_touch(entry.handler) if session.no_touch else entry.handler
    count = len(argv) if entry.name_words == 1 else 0
    start_ns = clock_ns()
    try:
        if count == 2:  # a call with ``*`` costs four times as much
            reply = handler(ctx, argv[1])
        elif count == 3:
            reply = handler(ctx, argv[1], argv[2])
        elif count == 4:
            reply = handler(ctx, argv[1], argv[2], argv[3])
        elif count == 5:
            reply = handler(ctx, argv[1], argv[2], argv[3], argv[4])
        else:
            reply = handler(ctx, *argv[entry.name_words :])
    except Error as error:
        reply = count_failure(engine, entry, error)
    except Exception:
        reply = on_handler_crash(engine, entry, len(argv) - 1)
    spent_ns = clock_ns() - start_ns
    is_blocked = type(reply) is Block
    if is_blocked and unit.depth:
        reply, is_blocked = reply.timeout_reply(), False
    if not is_blocked:
        session.calls += 1
        entry.latency[spent_ns.bit_length()] += 1
        entry.duration_ns += spent_ns
        if spent_ns > engine.slow_ns:
            engine.record_slow(session, entry, argv, spent_ns)
        if engine.on_call.callbacks and not session.in_script:  # the script itself is measured
            measured = measure(session, entry, argv, reply, spent_ns, unit.depth > 0)
            for observe in engine.on_call.callbacks:
                observe(measured)
    if engine.monitors and not again and not entry.spec.flags & _UNMONITORED:
        engine.feed_monitors(session, argv)
    if ks.has_feeds or unit.changes or engine.tracking.clients:
        record_effects(engine, db_index, entry, argv)
    return reply


def _call_without_expiry(engine: Engine, session: Session, entry: Entry, argv: list[bytes]) -> Any:
    """Run a command of an import source, which in import mode sees expired keys."""
    engine.ks.ignore_expiry = engine.config.import_mode
    try:
        return call(engine, session, entry, argv)
    finally:
        engine.ks.ignore_expiry = False


def record_effects(engine: Engine, db_index: int, entry: Entry, argv: list[bytes]) -> None:
    """Record a command that has just run for propagation, and the keys it read for tracking."""
    ks = engine.ks
    unit = ks.unit
    if ks.has_feeds:
        unit.end_command(ks.dirty, db_index, argv)
        if unit.commands:
            ks.work_pending = True
    if unit.changes and unit.depth:
        # Inside EXEC and scripts, notify after each command, in order with PUBLISH messages.
        changes, unit.changes = unit.changes, []
        engine.notify_changes(changes)
    if engine.tracking.clients and entry.reads_keys:
        engine.track_read_keys(entry, argv)


def conclude(
    engine: Engine, session: Session, entry: Entry | None, argv: list[bytes], reply: Any
) -> None:
    """Send a request's reply, or block its client; then ``finish`` it."""
    if type(reply) is Block:
        assert entry is not None
        engine.unblocker.block(session, reply, entry, argv)
    else:
        send_reply(engine, session, reply)
    finish(engine, session, entry, argv)


def send_reply(engine: Engine, session: Session, reply: Any) -> None:
    """Append a reply to the session's output, honoring CLIENT REPLY and output limits."""
    if session.replica is not None and reply is not NO_REPLY and session.replica.attached:
        abort_replica(engine, session, reply)  # it would corrupt the replication stream
        return
    mode = session.reply_mode
    if mode in (REPLY_OFF, REPLY_SKIP):
        # SUBSCRIBE confirmations are push messages, which CLIENT REPLY does not suppress.
        reply = only_messages(reply)
    if reply is not NO_REPLY:
        encode_into(session.out, reply, session.resp3)
        check_output(engine, session)
    if mode == REPLY_SKIP_NEXT:
        session.reply_mode = REPLY_SKIP
    elif mode == REPLY_SKIP:
        session.reply_mode = REPLY_ON
        engine.refresh(session)


def finish(engine: Engine, session: Session, entry: Entry | None, argv: list[bytes]) -> None:
    """Complete the effects of a request that has been answered."""
    if engine.ks.work_pending:
        engine.after_command(session, argv)
    engine.running = None
    if session.tracker is not None:
        engine.tracking.after_command(session, entry)


def count_failure(engine: Engine, entry: Entry, error: Error) -> Error:
    """Count an error that a handler raised, and return it as the reply."""
    entry.failed += 1
    _count_error(engine, engine.running, entry, error)
    return error.caught()


def on_handler_crash(engine: Engine, entry: Entry, argument_count: int) -> Error:
    """Log an unexpected exception in a handler, and return the error reply for the client."""
    engine.jobs.defects.report(entry.name, f" with {argument_count} arguments")
    entry.failed += 1
    engine.stats.unexpected_errors += 1
    error = Error(f"ERR internal error in '{entry.name}', see the server's log")
    if engine.running is not None and engine.running.from_primary:
        _count_error(engine, engine.running, entry, error)
    return error


def _count_error(
    engine: Engine, session: Session | None, entry: Entry | None, error: Error
) -> None:
    engine.stats.count_error(error)
    if session is not None and session.from_primary and engine.on_primary_error is not None:
        engine.on_primary_error(session, "?" if entry is None else entry.name, error)


def _reject_protocol_error(engine: Engine, session: Session, error: ProtocolError) -> None:
    """Reply with a protocol error, then close the connection."""
    engine.log(
        "warning" if session.from_primary else "verbose",
        f"Protocol error ({error.text}) from client: id={session.id} addr={session.address.peer}",
    )
    problem = Error(f"ERR Protocol error: {error.text}".encode("latin-1"))
    engine.stats.count_error(problem)
    send_reply(engine, session, problem)
    engine.close(session)
