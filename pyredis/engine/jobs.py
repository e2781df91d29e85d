"""Fault isolation for the server's jobs, and stopping the server.

A job is run in one of two ways:

    run_for_client(session, job)    on behalf of a client: if it fails, the client is disconnected
    run(job)                        on behalf of the server (periodic tasks, timers, links to other
                                    servers): if it fails, only this run of it is lost

Both log the exception instead of raising it, so the caller's loop continues with the next job.

``end`` is the only way to stop the server, whatever the reason: SHUTDOWN, a signal, a dataset that
cannot be loaded, an AOF that cannot be written. The process lives on briefly, until the event loop
stops. During that time nothing may be served, applied or acknowledged, because it would be lost.
After ``end``, therefore, ``run`` does nothing, no client is blocked, and every session is closed,
including the primary's and those that connect later.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from pyredis.base.bug_log import BugLog, name_of

if TYPE_CHECKING:
    from pyredis.engine.sessions.session import Session


class JobRunner:
    """The job runner of one engine, which also holds its exit status."""

    def __init__(
        self, bug_log: BugLog, drop: Callable[[Session], None], close_all: Callable[[bool], None]
    ) -> None:
        """``drop`` disconnects a client whose job has failed. ``close_all`` closes every session,
        after sending the pending replies if its argument is true.
        """
        self.bug_log = bug_log
        self.exit_status: int | None = None  # set once the server is stopping
        self.on_exit: list[Callable[[], None]] = []  # callbacks that ``end`` runs
        self._drop = drop
        self._close_all = close_all

    def run(self, job: Callable[..., object], *args: Any) -> bool:
        """Run a server job, logging any exception, and return whether it succeeded.

        After ``end`` the job is not run and the result is False.
        """
        if self.exit_status is not None:
            return False
        try:
            job(*args)
        except Exception:
            self.bug_log.report(name_of(job))
            return False
        return True

    def run_for_client(self, session: Session, job: Callable[..., object], *args: Any) -> None:
        """Run a job for a client. If it raises, log the exception and disconnect the client."""
        try:
            job(*args)
        except Exception:
            self.on_failure(session, name_of(job))

    def on_failure(self, session: Session, what: str) -> None:
        """Log the exception being handled, and disconnect the client whose job raised it."""
        self.bug_log.report(what, f" for addr={session.address.peer}")
        self._drop(session)

    def end(self, status: int, *, send_replies: bool = True) -> None:
        """Stop the server with this exit status. Later calls do nothing.

        Pending replies are still sent, unless ``send_replies`` is False, which means that they may
        acknowledge writes that are lost.
        """
        if self.exit_status is not None:
            return
        self.exit_status = status
        for job in self.on_exit:
            try:
                job()
            except Exception:
                self.bug_log.report(name_of(job))
        self._close_all(send_replies)
