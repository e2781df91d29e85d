"""How requests run, without I/O: bytes of clients in, bytes for clients out.

Theory of operation. The shell calls ``begin_batch`` once for all connections that are
readable, ``feed`` for each (or ``batch.py`` for all), and ``end_batch``; then it sends what is in
``out`` of every session in ``take_output``. The time is read once a batch, as Redis
reads it once an event-loop cycle.

Plain requests run in ``hotpath.py``. Everything else (cut requests, odd spellings,
subcommands, sessions in a special mode) goes through the exact parser and ``execute``,
where every step that a request takes can be read in order: admission, the call itself
with its counters, the reply, and the closing of its unit of effects.

The engine has clients and a keyspace, and knows how commands run. Whatever else a server consists
of (users, files, replicas, scripts) are *parts* that ``pyredis/node`` builds around it. They are
not named here; ``moments.py`` explains how they take part.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from pyredis.clients.blocked import Waiters
from pyredis.clients.pubsub import PubSub
from pyredis.clients.session import (
    REPLY_OFF,
    REPLY_ON,
    REPLY_SKIP,
    REPLY_SKIP_NEXT,
    Block,
    Gate,
    Session,
)
from pyredis.clients.tracking import Tracking
from pyredis.clients.watch import Watches
from pyredis.engine import hotpath
from pyredis.engine.client_memory import ClientMemory
from pyredis.engine.context import Context
from pyredis.engine.debug_switches import Switches
from pyredis.engine.gates import Pause, Place, request_error, set_gates
from pyredis.engine.latency import LatencyMonitor
from pyredis.engine.limits import (
    ATTACK_LOG_MS,
    TURN_NS,
    abort_attack,
    abort_replica,
    check_input,
    check_output,
    refuse,
)
from pyredis.engine.moments import Last, Moments
from pyredis.engine.settings import apply_settings
from pyredis.engine.stats import Stats
from pyredis.engine.unblocking import Serving
from pyredis.engine.work import Work
from pyredis.keyspace.database import TOUCH_NOT, Database
from pyredis.keyspace.expiry import ActiveExpire, Kind
from pyredis.keyspace.keyspace import Keyspace
from pyredis.keyspace.lazyfree import LazyFree
from pyredis.keyspace.own_writes import OwnWrites
from pyredis.keyspace.unit import EVENT_CLASS, UNWATCHED
from pyredis.ports.host import Host
from pyredis.ports.machine import Address
from pyredis.protocol.resp import NO_REPLY, Error, ProtocolError, PushReply, Replies, encode_into
from pyredis.specs.keys import find_keys
from pyredis.specs.registry import Entry, Table

if TYPE_CHECKING:
    from pyredis.config.config import Config
    from pyredis.ports.system import Clock, Rng

_UNMONITORED: Final = frozenset(("skip_monitor", "admin"))
_TIDY_STEPS: Final = 1000  # places of a key index looked at in one turn of the cron

_OF_BROWSERS: Final = (b"post", b"host:")
"""First words of lines that HTTP requests to strange servers cannot do without."""


_HELD_MAX_BYTES: Final = 4096
"""A cut request up to this size is put before the next input, for the hot path to try again."""

LogFn = Callable[[str, str], None]


class Engine(Moments):
    """What runs the commands of one server. Nothing here blocks or waits."""

    def __init__(
        self,
        config: Config,
        clock: Clock,
        rng: Rng,
        table: Table,
        log: LogFn = lambda level, text: None,
        host: Host | None = None,
    ) -> None:
        """Long, since it lists all state of an engine in one place."""
        super().__init__()
        self.config = config
        self.clock = clock
        self.rng = rng
        self.table = table
        self.log = log
        self.host = host or Host()
        self.stats = Stats(lambda level, text: self.log(level, text))
        if config.cluster_enabled:
            config.databases = 1
        self.ks = Keyspace(config.databases, rng)
        self.read_clocks()
        self.started_ms = self.steady_ms
        self.run_id = f"{rng.getrandbits(160):040x}"
        self.mode = "cluster" if config.cluster_enabled else "standalone"
        self.role = "master"  # or "replica"
        self.loading = False  # there are no data to work with yet
        self.busy = ""  # what others are answered while one command goes on and on
        self.was_busy = False  # such a command has ended, and the clock has not been read since
        self.needs_password = False  # whoever connects
        self.random_bytes: Callable[[int], bytes] = rng.randbytes  # the shell's: fit for secrets
        self.sessions: dict[int, Session] = {}
        self.next_id = 1
        self.waiters = Waiters(self.ks)
        self.serving = Serving(self)
        self.pubsub = PubSub(self.push)
        self.watches = Watches(self.observe)
        self.tracking = Tracking(self.sessions, self.push, rng)
        self.expire = ActiveExpire(self.ks, clock, self.close_unit)
        self.lazyfree = LazyFree(clock)
        self.ks.free = self.lazyfree.add
        self.client_memory = ClientMemory(self)
        self.latency = LatencyMonitor()
        self.switches = Switches()
        self.pause = Pause()
        self.own_writes = OwnWrites(self.ks)
        self.monitors: dict[Session, None] = {}
        self.doomed: list[Session] = []
        self.work = Work(self)
        self.run, self.attend, self.end = self.work.run, self.work.attend, self.work.end
        self.endings = self.work.endings
        self.input = b""  # what the running client has sent last
        self.config_path: str | None = None
        self.arguments: list[str] = []
        self.ctx = Context(self, config, self.ks, rng)
        self.slow_ns = self.slowlog_ns = 10_000_000  # slow_ns: the latency monitor's, too
        self.limits_normal_output = False  # client-output-buffer-limit does; by default not
        self.with_output: list[Session] = []
        self.running: Session | None = None
        self.deferred: list[tuple[Session, bytes]] = []
        self.clock_ns = clock.steady_ns
        self.notify_flags: frozenset[str] = frozenset()
        self.attack_logged_ms = self.disk_told_ms = -ATTACK_LOG_MS
        apply_settings(self)

    # The shell's side

    @property
    def exit_status(self) -> int | None:
        """What the process is to end with, None while it is not to end. Set by ``end`` alone."""
        return self.work.exit_status

    @property
    def now_ms(self) -> int:
        """The time of the running batch by the calendar, which may jump: see ``ports.Clock``."""
        return self.ks.now_ms

    @property
    def steady_ms(self) -> int:
        """The time of the running batch by the steady clock: for deadlines, periods and ages."""
        return self.ks.steady_ms

    def read_clocks(self) -> None:
        """Have it be as late as it is."""
        self.ks.set_time(self.clock.now_ms(), self.clock.steady_ns() // 1_000_000)

    def connect(self, address: Address) -> Session:
        """A client has come."""
        session = Session(self.next_id, self.ks.dbs[0], address, self.ks.steady_ms)
        self.next_id += 1
        self.sessions[session.id] = session
        self.stats.connections += 1
        for greet in self.greetings:
            greet(session)
        self.refresh(session)
        if self.exit_status is not None:
            self.close(session, "now")
        return session

    def disconnect(self, session: Session) -> None:
        """The client is gone: forget all that was kept for it."""
        if self.sessions.pop(session.id, None) is None:
            return
        session.closing = "now"
        session.postponed = False
        for forget in (
            self.client_memory.forget,
            self.waiters.release,
            self.watches.unwatch,
            self.pubsub.forget,
            self._forget_reader,
        ):
            self.run(forget, session)
        if session.monitor:
            del self.monitors[session]
            self.refresh_all()
        for part in self.partings:
            self.run(part, session)
        session.replica = None  # it refers to the session
        session.multi = None
        session.out.clear()

    def begin_batch(self) -> None:
        """Fix the time for the commands that follow."""
        if self.busy:
            return  # time stands still for a script
        ks = self.ks
        now_ms, steady_ms = self.clock.now_ms(), self.clock.steady_ns() // 1_000_000
        if self.was_busy:
            self.was_busy = False
            for report in self.stalls:
                self.run(report, steady_ms - ks.steady_ms)
        if now_ms != ks.now_ms or steady_ms != ks.steady_ms:
            ks.set_time(now_ms, steady_ms)
            for job in self.first:
                self.run(job)
        if self.client_memory.limit_bytes:
            self.run(self.client_memory.begin_batch)  # all that could be sent has been
        if self.serving.turn_over:
            self.run(self.serving.next_turns)

    def end_batch(self) -> None:
        """Serve what time has brought, then do what is left to do before replies leave."""
        run, serving = self.run, self.serving
        if self.waiters.blocked:
            run(serving.serve_times)
        if serving.confirmed:
            run(serving.retry_confirmed)
        for job in self.due.now:
            run(job)
        if serving.pause_lifted or self.pause.reasons:
            run(serving.serve_paused)
        if self.ks.work_pending:
            run(self.close_unit)
        if self.expire.pressed:
            run(self._expire, "fast")
        if serving.resumed:
            run(serving.resume)
        for job in self.last.now:
            run(job)

    def cron(self) -> None:
        """The chores. The shell calls it ``hz`` times a second between begin and end of a batch."""
        if self.switches.cron_paused:
            return
        self.run(self._expire, "slow")
        self.run(self.ks.tidy, _TIDY_STEPS)
        self.run(self.lazyfree.run)
        self.run(self.client_memory.cron)
        for job in self.cron_jobs:
            self.run(job)

    def _expire(self, kind: Kind) -> None:
        before_ns = self.expire.spent_ns
        self.expire.run(kind, self.config.hz, self.config.active_expire_effort)
        self.latency.add("expire-cycle", self.expire.spent_ns - before_ns, self.now_ms)

    def deadline_ms(self) -> int | None:
        """When ``end_batch`` has to run next even if no input comes, None if it need not.

        By the steady clock.
        """
        blocked, serving = self.waiters.blocked, self.serving
        if serving.resumed or serving.turn_over or (blocked and self.lazyfree.awaited):
            return self.ks.steady_ms
        first_ms = self.pause.end_ms() if self.pause.reasons else None
        deadlines = self.deadlines.now
        for deadline in (*deadlines, self.waiters.next_deadline_ms) if blocked else deadlines:
            at_ms = deadline()
            if first_ms is None or (at_ms is not None and at_ms < first_ms):
                first_ms = at_ms
        return first_ms

    @property
    def has_output(self) -> bool:
        """Whether output has come up since ``take_output``."""
        return bool(self.with_output)

    def take_output(self) -> list[Session]:
        """The sessions with bytes in ``out``, each once, for the shell to send all of it."""
        sessions, self.with_output = self.with_output, []
        steady_ms = self.ks.steady_ms
        for session in sessions:
            session.queued = False
            session.last_ms = steady_ms
            if session.measured_pieces:
                session.measured_bytes = session.measured_pieces = 0
        if self.client_memory.limit_bytes:
            self.client_memory.stale.update(dict.fromkeys(sessions))
        return sessions

    def refill(self, session: Session) -> None:
        """All output of a session is sent: if it is being sent a file, the next piece follows."""
        if session.refill is not None:
            session.refill()

    def take_doomed(self) -> list[Session]:
        """The sessions to close: at once, or ("reply") when their output is sent."""
        doomed, self.doomed = self.doomed, []
        return doomed

    def feed(self, session: Session, data: bytes) -> None:
        """Take input of a client and run the requests in it, in order.

        Replies are appended to ``session.out``. Bytes of an unfinished request, and all
        input of a blocked client, are kept for later. A protocol error becomes the last
        reply; the session is then among ``take_doomed``.
        """
        session.last_ms = self.ks.steady_ms
        self.input = data
        if session.closing:
            return  # what comes now would be accepted in vain
        if session.held:
            stopped = session.blocked or session.waits_turn
            held = None if stopped else session.reader.take_back(_HELD_MAX_BYTES)
            if held is not None:
                session.held = False
                data = held + data
        if not (session.held or session.gated or session.blocked) and (
            len(data) <= hotpath.INPUT_MAX_BYTES
        ):
            data = hotpath.run(self, session, data)
        self.feed_carefully(session, data)

    # The careful path

    def feed_carefully(self, session: Session, data: bytes) -> None:
        """The end of ``feed``: take what the hot path has left, which may be nothing."""
        if data:
            reader = session.reader
            reader.receive(data)
            if session.held and reader.held_bytes > self.config.client_query_buffer_limit:
                check_input(self, session)
            self.drain(session)
        self.queue_output(session)

    def drain(self, session: Session) -> None:
        """Run the requests the exact reader has, until it has none, the session stops or has had
        its time.
        """
        reader = session.reader
        bulk_max_bytes = self.config.proto_max_bulk_len
        if session.trusted:
            bulk_max_bytes = sys.maxsize  # what it has taken has to be taken here
        elif session.replica is not None:
            session.replica.acked_ms = self.steady_ms  # a newline is a sign of life, too
        turn_end_ns = self.clock_ns() + TURN_NS
        while session.blocked is None and not (session.closing or session.waits_turn):
            try:
                known = session.authenticated or not self.needs_password
                argv = reader.next(bulk_max_bytes, known)
            except ProtocolError as error:
                refuse(self, session, error)
                return
            if argv is None:
                break
            if self.client_memory.limit_bytes and not self.client_memory.may_run(session, argv):
                return
            self.execute(session, argv)
            if self.clock_ns() > turn_end_ns and reader.busy and not session.trusted:
                self.serving.end_turn(session)
        session.held = reader.busy
        if session.held:
            session.wanted_bytes = reader.wanted_bytes
            check_input(self, session)

    def execute(self, session: Session, argv: list[bytes]) -> None:
        """Run one request through all gates and put its reply into ``session.out``."""
        ctx = self.ctx
        ctx.session = self.running = session
        ctx.db = session.db
        entry, reply = self.admit(session, argv)
        if entry is not None:
            session.last_command = entry
            if reply is None:
                reply = self.call(session, entry, argv)
        if type(reply) is Block:
            assert entry is not None
            self.serving.park(session, reply, entry, argv)
        else:
            self.reply(session, reply)
        if self.ks.work_pending:
            self.after_command(session, argv)
        self.running = None
        if session.tracker is not None:
            self.tracking.command_over(session, entry)

    def admit(self, session: Session, argv: list[bytes]) -> tuple[Entry | None, Any]:
        """The entry to run and None; or a reply that stands in for running it."""
        entry = self.table.find(argv)
        if entry is None and argv[0].lower() in _OF_BROWSERS:
            abort_attack(self, session)
            return None, NO_REPLY
        problem = request_error(entry, argv)
        if problem is None:
            assert entry is not None
            for gate in session.gates:
                reply = gate(self, session, entry, argv)
                if reply is None:
                    continue
                if isinstance(reply, Error):
                    problem = reply
                    break
                return entry, reply
            else:
                return entry, None
        if entry is not None:
            entry.rejected += 1
        if entry is not None and entry.spec.name == "EXEC":
            self.discard(session)
            reason = problem.text.removeprefix(b"ERR ")
            problem = Error(b"EXECABORT Transaction discarded because of: " + reason)
        elif session.multi is not None:
            session.dirty_exec = "error"
        if session.asking and session.multi is None:
            session.asking = False
        self.stats.count_error(problem)
        return entry, problem

    def call(self, session: Session, entry: Entry, argv: list[bytes], again: bool = False) -> Any:
        """Run an admitted command and count it. An error is returned, not raised.

        ``again`` means that the command waited and was shown to monitors before. Where
        nobody can wait (inside EXEC and scripts) a ``Block`` becomes its timeout reply.
        """
        ks = self.ks
        unit = ks.unit
        unit.begin_command(ks.dirty)
        ctx = self.ctx
        ctx.argv = argv
        mode = ks.touch_mode
        hush = session.no_touch or mode == TOUCH_NOT  # it may be a script's caller who wants it
        if hush:
            ks.touch_mode = TOUCH_NOT if entry.spec.name != "TOUCH" else ks.touch_mode_usual
        db_index = session.db.index
        start_ns = self.clock_ns()
        try:
            reply = entry.handler(ctx, *argv[2 if " " in entry.spec.name else 1 :])
        except Error as error:
            reply = self.count_failure(entry, error)
        except Exception:
            reply = self.crashed(entry, len(argv) - 1)
        finally:
            if hush:
                ks.touch_mode = mode if mode == TOUCH_NOT else ks.touch_mode_usual
        spent_ns = self.clock_ns() - start_ns
        if type(reply) is Block and unit.depth:
            reply = reply.given_up()
        if type(reply) is not Block:
            entry.latency[spent_ns.bit_length()] += 1
            entry.duration_ns += spent_ns
            if spent_ns > self.slow_ns:
                self.record_slow(session, entry, argv, spent_ns)
        if self.monitors and not again and not entry.spec.flags & _UNMONITORED:
            self.stats.show_to_monitors(self, session, argv)
        if ks.has_feeds:
            unit.end_command(ks.dirty, db_index, tuple(argv))
            if unit.commands:
                ks.work_pending = True
        if unit.depth and unit.changes:
            # Inside EXEC and scripts events come between the commands, as messages do.
            changes, unit.changes = unit.changes, []
            self.announce(changes)
        if self.tracking.clients and "readonly" in entry.spec.flags:
            self._remember_keys(entry, argv)
        return reply

    def _remember_keys(self, entry: Entry, argv: list[bytes]) -> None:
        """Enter what the running client has read into the tracking table.

        What reading set off (an expired key is gone) comes before: it must not take the
        new entry out again. Of a script not its keys count, but the commands that it calls.
        """
        session = self.running
        tracker = session.tracker if session is not None else None
        if tracker is None or not tracker.remembers or "scripting" in entry.spec.categories:
            return
        assert session is not None
        unit = self.ks.unit
        if unit.changes:
            changes, unit.changes = unit.changes, []
            self.announce(changes)
        self.tracking.remember(session, [argv[key.at] for key in find_keys(entry.spec, argv)])

    def reply(self, session: Session, reply: Any) -> None:
        if session.replica is not None and reply is not NO_REPLY and session.replica.attached:
            abort_replica(self, session, reply)  # it would come between the stream's bytes
            return
        mode = session.reply_mode
        if mode in (REPLY_OFF, REPLY_SKIP):
            # Confirmations of SUBSCRIBE are messages and come through.
            reply = _messages(reply)
        if reply is not NO_REPLY:
            encode_into(session.out, reply, session.resp3)
            check_output(self, session)
        if mode == REPLY_SKIP_NEXT:
            session.reply_mode = REPLY_SKIP
        elif mode == REPLY_SKIP:
            session.reply_mode = REPLY_ON
            self.refresh(session)

    def after_command(self, session: Session, argv: list[bytes]) -> None:
        """Close the unit of the command that has just run, unless an outer one is open."""
        unit = self.ks.unit
        if self.ks.has_feeds:
            unit.end_command(self.ks.dirty, session.db.index, tuple(argv))
        if unit.depth == 0:
            self.close_unit()
            if self.deferred:
                self.flush_deferred()
            ledger = session.db.ledger
            if ledger is not None and ledger.bytes > ledger.hard:
                self.make_room()

    def close_unit(self) -> None:
        """Derive everything from the recorded changes, then serve whom they concern.

        Called by the engine after each command, and by whoever runs units of another kind
        (an expired key, an evicted key) after each of them.
        """
        ks = self.ks
        unit = ks.unit
        while ks.work_pending:
            ks.work_pending = False
            if unit.changes:
                changes, unit.changes = unit.changes, []
                self.announce(changes)
            if unit.commands:
                unit.hand_out(self.feeds)
            if ks.ready and not self.serving.busy:
                self.serving.serve_ready()

    def propagate_raw(self, db_index: int, wire: bytes) -> None:
        """Give requests that are to be executed elsewhere as they came to all feeds."""
        for feed in self.feeds:
            feed.take(db_index, wire)

    def announce(self, changes: list[tuple[Database, bytes, str]]) -> None:
        """Report changes to WATCH, trackers and subscribers."""
        notify = self.notify_flags
        tracking = self.tracking if self.tracking.needs_changes else None
        run = self.run
        for db, key, event in changes:
            if event not in UNWATCHED:
                if key in db.watched:
                    run(self.watches.touch, db, key)
                if tracking is not None:
                    run(tracking.invalidate, key, self.running)
            if notify and EVENT_CLASS[event] in notify and not db.hides(key):
                if "K" in notify:
                    channel = b"__keyspace@%d__:%b" % (db.index, key)
                    run(self.pubsub.publish, channel, event.encode())
                if "E" in notify:
                    channel = b"__keyevent@%d__:%b" % (db.index, event.encode())
                    run(self.pubsub.publish, channel, key)

    # What handlers ask for

    def push(self, session: Session, wire: bytes) -> None:
        """Send bytes outside any reply; to the running client, behind its reply."""
        if session is self.running:
            self.deferred.append((session, wire))
            self.ks.work_pending = True
        elif not session.closing:
            session.out.append(wire)
            check_output(self, session)
            self.queue_output(session)

    def flush_deferred(self) -> None:
        """Send what was to come behind the reply of the running client."""
        deferred, self.deferred = self.deferred, []
        for session, wire in deferred:
            if not session.closing:
                session.out.append(wire)
                check_output(self, session)
                self.queue_output(session)

    def set_gate(self, place: Place, gate: Gate, wanted: bool) -> None:
        """Have all clients pass that gate, in its place among the others; or not any more."""
        if self.gates.set(place, gate, wanted):
            self.refresh_all()

    def data_replaced(self) -> None:
        """All data have been exchanged for those of our primary."""
        for job in self.replaced:
            self.run(job)

    def close(self, session: Session, when: str = "reply") -> None:
        """Have the shell close the connection: "now", or once its output is sent."""
        if session.closing != "now":
            if not session.closing or when == "now":
                self.doomed.append(session)
            session.closing = when
        self.ks.work_pending = True

    def record_slow(self, session: Session, entry: Entry, argv: list[bytes], spent_ns: int) -> None:
        """A call took as long as the slow log or the latency monitor cares for."""
        event = "fast-command" if "fast" in entry.spec.flags else "command"
        self.latency.add(event, spent_ns, self.now_ms)
        if spent_ns >= self.slowlog_ns:
            self.stats.record_slow(self, session, entry, argv, spent_ns)

    def kill(self, session: Session) -> None:
        """End a client: itself when its reply is sent, another one here and now."""
        if session is self.running:
            self.close(session)
        else:
            self.close(session, "now")
            self.disconnect(session)

    def refresh(self, session: Session) -> None:
        """The session's mode has changed: find its gates anew."""
        set_gates(self, session)
        self.ks.work_pending = True

    def refresh_all(self) -> None:
        """A gate of the server has changed, or what it lets pass."""
        for session in self.sessions.values():
            set_gates(self, session)
        self.ks.may_expire = (
            self.role == "master" and not self.pause.pauses_writes and not self.loading
        )
        self.ks.work_pending = True

    def observe(self) -> None:
        """Find out whether anybody derives something from changes."""
        ks = self.ks
        ks.has_feeds = bool(self.feeds)
        ks.unit.mark = ks.dirty
        ks.observed = bool(
            self.notify_flags or self.tracking.needs_changes or self.watches.sessions
        )
        self.last.set(Last.TRACKING, self.tracking.end_batch, bool(self.tracking.clients))

    def untrack(self, session: Session) -> None:
        """Track keys no longer for this client, if it was tracked for."""
        if session.tracker is not None:
            self.tracking.disable(session)
            self.observe()
            self.refresh(session)

    def _forget_reader(self, session: Session) -> None:
        if self.tracking.needs_changes:
            self.tracking.forget(session)
            self.observe()

    def discard(self, session: Session) -> None:
        """Leave MULTI without executing."""
        session.multi = None
        session.multi_bytes = session.multi_weight = 0
        session.dirty_exec = ""
        self.watches.unwatch(session)
        self.refresh(session)

    # Output and errors

    def queue_output(self, session: Session) -> None:
        """Have the shell send what is in ``out``."""
        if session.out and not session.queued:
            session.queued = True
            self.with_output.append(session)

    def count_failure(self, entry: Entry, error: Error) -> Error:
        """A handler has raised an error; returns it as the reply."""
        entry.failed += 1
        self.stats.count_error(error)
        return error.caught()

    def crashed(self, entry: Entry, argument_count: int) -> Error:
        """A defect of ours: the client gets an error, the log the whole story."""
        self.work.defects.report(entry.name, f" with {argument_count} arguments")
        entry.failed += 1
        self.stats.unexpected_errors += 1
        return Error(f"ERR internal error in '{entry.name}', see the server's log")


def _messages(reply: Any) -> Any:
    """What of a reply a client gets that wants no replies."""
    if type(reply) is PushReply:
        return reply
    if type(reply) is Replies:
        return Replies(each for each in reply if type(each) is PushReply)
    return NO_REPLY
