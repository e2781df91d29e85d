"""The replica's end of the copy: it sends its snapshot up its own link to the primary.

That link has passed the primary's password, ACL and TLS already, so the primary needs no way to
reach the replica or to log in there. The exchange replaces the answer to PSYNC:

    replica                                 primary
    REPLCONF capa position=...
    PSYNC replid offset             -->
                                    <--     +GIVEBACK
    REPLCONF snapshot <bytes>       -->
                                    <--     +GIVEBACK      and so on, one piece at a time
    REPLCONF snapshot ""            -->     loads the snapshot, and closes the connection
"""

from typing import TYPE_CHECKING, Final

from pyredis.replication.downstream.diskless import CHUNK_BYTES, STREAM_TITLE

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Report, Write
    from pyredis.replication.role import Replication

REQUEST: Final = b"GIVEBACK"


class GiveBack:
    """Produces the snapshot in a child process, and passes it on as the primary asks for it."""

    def __init__(self, replication: Replication) -> None:
        self._replication = replication
        self._child = replication.saver.child
        self._is_running = False  # This object has started a child, and reads its pipe.
        self._has_child = False  # That child has not exited yet.
        # The copy waits for another child to end, and no further child may start meanwhile.
        self.is_waiting = False
        replication.engine.cron_jobs.append(self._cron)

    def on_answer(self, line: bytes) -> None:
        """Handle an answer to PSYNC that Redis never gives."""
        replication = self._replication
        if line == b"+" + REQUEST:
            self.send_piece()
        else:
            reason = f"Unexpected reply to PSYNC from master: {line.decode('utf-8', 'replace')}"
            replication.engine.log("warning", reason)
            replication.perform(replication.replica.drop(replication.engine.monotonic_ms, reason))

    def send_piece(self) -> None:
        """Send the next piece of the snapshot, as soon as the child has produced it."""
        replication, child = self._replication, self._child
        self.is_waiting = not self._is_running and bool(child.purpose or child.has_stream)
        if self.is_waiting:  # The other child is killed, since the whole group waits for this copy.
            if child.has_stream:
                replication.primary.disconnect_all()
            child.kill()
            return
        if not self._is_running and not self._start():
            return
        data = child.read_stream(CHUNK_BYTES)
        child.watch_stream(self.send_piece if data is None else None)
        if data is not None:
            replication.perform(replication.replica.respond(b"REPLCONF", b"snapshot", data))

    def _cron(self) -> None:
        if self.is_waiting:
            self.send_piece()

    def stop(self) -> None:
        """Release the child process and its pipe, because the link is closed."""
        self.is_waiting = False
        if self._is_running:
            self._is_running = False
            if self._has_child:
                self._child.kill()
            self._child.watch_stream(None)
            self._child.close_stream()

    def _start(self) -> bool:
        """Start the child. If that is impossible now, close the link: the primary asks again."""
        replication, child = self._replication, self._child
        engine, saver = replication.engine, replication.saver

        def job(process_id: int, report: Report, write: Write) -> bool:
            for chunk in saver.chunks(report, copy=child.copy):
                write(chunk)
            return True

        try:
            child.start_stream("sync", STREAM_TITLE, job, lambda end: self._on_child_end())
        except OSError as error:
            reason = f"Cannot give the data back to the primary yet: {error.strerror}"
            engine.log("warning", reason)
            replication.perform(replication.replica.drop(engine.monotonic_ms, reason))
            return False
        engine.log("warning", "The primary has lost data in a restart. This replica gives it back.")
        self._is_running = self._has_child = True
        return True

    def _on_child_end(self) -> None:
        # After a failure the snapshot lacks its end, which the primary notices.
        self._has_child = False
