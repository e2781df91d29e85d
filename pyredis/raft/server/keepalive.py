"""Signs of life, by which a member tells a slow peer from a dead one (``extensions/timeouts.py``).

*A long request* takes time to cross a link, and no heartbeat can pass it. So its receiver counts
the arriving bytes as heartbeats, and tells the sender that they arrive.

*A long batch* stops the event loop, in a sync, a script or the copying of a large value. So the
shell watches the loop from outside, and meanwhile sends the peers, on connections of its own:

    RAFT ALIVE <group ID> <term> <role>

That ends when the work seems to hang: a script after ``busy-reply-threshold``, other computing
after a minute, and a wait once it has used no CPU time for ``STALL_MAX_MS``, plus time for a large
entry. A process that is killed or stopped falls silent at once.

The thread that watches needs the interpreter's lock, so large strings are handled in steps. One
long call into C, such as compressing a huge DUMP, is silence.

A script that goes on after that is aborted. Otherwise a client that repeats it on the next leader,
or runs it on the followers, would take one member after another out of the group. The abort comes
from Lua's hook, which does not run inside a function of C, such as ``string.gsub``.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from pyredis.protocol.resp import encode_command
from pyredis.raft.actions import StepDown
from pyredis.raft.extensions.timeouts import STALL_MAX_MS

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session
    from pyredis.raft.server.service import Service
    from pyredis.scripting.manager import Scripting
    from pyredis.scripting.run import ScriptRun

_SLOWEST_BYTES_PER_MS: Final = 10_000  # A write or a sync tells nothing of its progress.
_COMPUTING_MAX_MS: Final = 60_000  # After that, a batch is taken to be in an endless loop.
_SILENT_TIMEOUTS: Final = 2  # By then the election timers of all followers have run out.
_ABORTED: Final = (
    b"ERR Script aborted, without any effect: in a Raft group, it must end within "
    b"busy-reply-threshold."
)
_RECEIVING: Final = b">1\r\n+RECEIVING\r\n"  # a push message of RESP3, since it is no reply


@dataclass(slots=True)
class _Arrival:
    """What is known of the request that is arriving on a peer's connection."""

    peer: str
    report_ms: int | None = None  # the earliest time of the next report; None between requests
    received_bytes: int = 0  # the bytes that the connection had received at the last report


class LongRequests:
    """Watches the connections of the peers for requests that are slow to arrive."""

    def __init__(
        self, engine: Engine, interval_ms: int, on_progress: Callable[[str], None]
    ) -> None:
        """``on_progress`` is called with the sender, at most once in ``interval_ms``."""
        self._engine = engine
        self._interval_ms = interval_ms
        self._on_progress = on_progress
        self._arrivals: dict[Session, _Arrival] = {}
        engine.on_disconnect.append(self._forget)

    def watch(self, session: Session, peer: str) -> None:
        """Add the connection of a peer."""
        self._arrivals[session] = _Arrival(peer)

    def peer_of(self, session: Session) -> str | None:
        """Return the peer whose connection this is, or None for a client's."""
        arrival = self._arrivals.get(session)
        return arrival.peer if arrival else None

    def _forget(self, session: Session) -> None:
        self._arrivals.pop(session, None)

    def report(self, now_ms: int) -> None:
        """Report each incomplete request that has grown, here and to its sender."""
        for session, arrival in self._arrivals.items():
            if not session.has_input:
                arrival.report_ms = None
            elif arrival.report_ms is None:
                arrival.report_ms = now_ms + self._interval_ms
            elif now_ms >= arrival.report_ms and session.received_bytes > arrival.received_bytes:
                arrival.report_ms = now_ms + self._interval_ms
                arrival.received_bytes = session.received_bytes
                session.out.append(_RECEIVING)
                self._engine.queue_output(session)
                self._on_progress(arrival.peer)


class LongBatches:
    """Decides whether a member whose event loop is stalled is still at work."""

    def __init__(self, service: Service, scripting: Scripting) -> None:
        self._service = service
        self._engine = service.engine
        self._scripting = scripting
        self._work_seen_ms = 0  # when the loop was last seen to compute, within the limits
        self._is_frozen = False
        self._engine.on_batch_start.append(self._thaw)
        if service.raft.peers:
            scripting.on_slow_script = self._abort_if_endless

    def freeze(self) -> None:
        """Give no sign of life in the current batch."""
        self._is_frozen = True

    def _thaw(self) -> None:
        self._is_frozen = False

    def on_computing(self, now_ms: int) -> None:
        """Note that the stalled loop has just used CPU time, and so is not waiting for a disk."""
        if now_ms - self._engine.monotonic_ms <= _COMPUTING_MAX_MS:
            self._work_seen_ms = now_ms

    def sign_of_life(self, now_ms: int) -> bytes | None:
        """Return the command for the peers, or None if the member should be silent.

        The shell calls this once in a heartbeat interval while the loop is stalled. It may do so
        from other threads: a value that is read too early or too late only moves a peer's timer.
        """
        service = self._service
        if self._is_frozen or service.storage.error or self._hangs(now_ms):
            return None
        term, role = service.raft.current_term, service.raft.role.value
        words = "RAFT", "ALIVE", service.group_id, str(term), role
        return encode_command([word.encode() for word in words])

    def _hangs(self, now_ms: int) -> bool:
        script = self._scripting.run
        if script is None:
            # After its scripts and copies, a batch still has the full time for its sync.
            stall_ms = now_ms - max(self._engine.monotonic_ms, self._work_seen_ms)
            writing_ms = self._service.storage.largest_bytes // _SLOWEST_BYTES_PER_MS
            return stall_ms > STALL_MAX_MS + writing_ms
        if now_ms > self._deadline_ms(script):
            return True
        self._work_seen_ms = now_ms
        return False

    def _deadline_ms(self, script: ScriptRun) -> int:
        """Return the monotonic time at which the signs of life for a script end."""
        threshold_ms = self._engine.config.busy_reply_threshold or STALL_MAX_MS
        return script.started_ns // 1_000_000 + threshold_ms

    def _abort_if_endless(self, script: ScriptRun) -> None:
        """End a script that has silenced this member. A leader steps down, which undoes it."""
        engine, service = self._engine, self._service
        silence_ms = engine.clock_ns() // 1_000_000 - self._deadline_ms(script)
        if silence_ms <= _SILENT_TIMEOUTS * service.raft.election_timeout_ms:
            return
        self._scripting.kill_error = _ABORTED
        if service.machine.leading_term:
            is_in_transaction = engine.ks.unit.depth > 1
            if not (is_in_transaction or script.caller.out):
                # The outcome is known, so the client gets the error and has no reason to repeat.
                script.caller.sees_data = False
            service.machine.step_down(StepDown.ENDLESS_SCRIPT)
            service.finish_step()
