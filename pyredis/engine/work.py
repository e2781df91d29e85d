"""Work, piece by piece: what fails costs one client or one turn, and after the end nothing is done.

Two kinds of work are done in a server:

    attend(session, job)    for one client: if it fails, that client's connection is closed
    run(job)                for nobody in particular (chores, deadlines, links to other servers):
                            if it fails, it has lost its turn

Neither raises, so those behind in the same loop have their turn whatever happens; the failure is
logged.

The server *ends* by ``end`` alone, whatever the reason: SHUTDOWN, a signal, data that cannot be
loaded, a log that cannot be written. The process goes on for a moment, until the event loop has
stopped, and in that moment nothing may be served, applied, acknowledged or confirmed, for it would
be lost. So the end takes away whatever work could be done for: no job runs any more, nobody waits
any more, and every session is closed, the primary's and those that come later, too.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from pyredis.defects import Defects, name_of

if TYPE_CHECKING:
    from pyredis.clients.session import Session
    from pyredis.engine.engine import Engine


class Work:
    """Does the work of one engine until that ends."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self.exit_status: int | None = None  # not None: the process is to end
        self.endings: list[Callable[[], None]] = []  # called at the end
        self.defects = Defects(
            lambda text: engine.log("warning", text),
            lambda: engine.config.hide_user_data_from_log,
            engine.clock.steady_ns,
        )

    def run(self, job: Callable[..., object], *args: Any) -> bool:
        """Do a piece of work that is for no client; returns whether it is done. Raises nothing.

        After the end nothing is done.
        """
        if self.exit_status is not None:
            return False
        try:
            job(*args)
        except Exception:
            self.defects.report(name_of(job))
            return False
        return True

    def attend(self, session: Session, job: Callable[..., object], *args: Any) -> None:
        """Do a piece of work for a client. Raises nothing; if it fails the client is closed."""
        try:
            job(*args)
        except Exception:
            self.failed(session, name_of(job))

    def failed(self, session: Session, what: str) -> None:
        """Work for a client has failed with the exception being handled: close the client."""
        self.defects.report(what, f" for addr={session.address.peer}")
        self._engine.running = None
        session.out.clear()  # it may lack its beginning
        self._engine.close(session, "now")

    def end(self, status: int, truthful: bool = True) -> None:
        """End the server with this exit status; once it has ended nothing changes that.

        Replies that are owed still leave, unless they are not ``truthful`` any more.
        """
        if self.exit_status is not None:
            return
        self.exit_status = status
        for job in self.endings:
            try:
                job()
            except Exception:
                self.defects.report(name_of(job))
        engine = self._engine
        for session in list(engine.sessions.values()):
            engine.waiters.release(session)
            if not truthful:
                session.out.clear()
            # What the running command returns would come behind that.
            engine.close(session, "now" if session is engine.running and not truthful else "reply")
