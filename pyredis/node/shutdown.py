"""The orderly end: let other nodes catch up, save, go.

A server whose replicas lag behind holds up writes and waits for them, for ``shutdown-timeout``
seconds at most, so that a failover afterwards loses nothing. Then the node does what it needs to
have done. If that fails the server stays, unless it is forced to go; a wait can be called off
(SHUTDOWN ABORT).

Model: Redis' ``prepareForShutdown`` and ``finishShutdown``; log lines are Redis' own.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.engine.moments import Due
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.node.node import Node

PAUSE: Final = "shutdown"
FAILED: Final = "ERR Errors trying to SHUTDOWN. Check logs."
_FOREVER_MS: Final = 1 << 62


class ShutdownOptions(NamedTuple):
    """How the server is to end."""

    save: bool = False
    nosave: bool = False
    now: bool = False  # do not wait for replicas
    force: bool = False  # whatever fails


class Shutdown:
    """The orderly way to ``engine.end``."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._engine = node.engine
        self.wanted = ShutdownOptions()
        self.end_ms: int | None = None  # until when replicas are waited for
        self._asked: ShutdownOptions | None = None  # put off to the next turn of the cron
        self._engine.cron_jobs.append(self._cron)

    @property
    def waiting(self) -> bool:
        """Whether the server ends as soon as its replicas have caught up."""
        return self.end_ms is not None

    def ask_by_signal(self, wanted: ShutdownOptions) -> None:
        """As ``ask``, but the log says why if the server cannot end. A paused cron puts it off."""
        if self._engine.switches.cron_paused:
            self._asked = wanted
            return
        with contextlib.suppress(Error):
            self.ask(wanted)

    def _cron(self) -> None:
        """Do what was put off."""
        if self._asked is not None:
            wanted, self._asked = self._asked, None
            self.ask_by_signal(wanted)

    def ask(self, wanted: ShutdownOptions) -> bool:
        """End the server; False if that has to wait. Raises Error if it cannot end.

        While it waits, another request changes nothing.
        """
        engine = self._engine
        if self.waiting:
            return False
        engine.log("notice", "User requested shutdown...")
        engine.host.tell_supervisor("STOPPING=1\n")
        self.wanted = wanted
        limit_s = engine.config.shutdown_timeout
        if wanted.now or not limit_s or engine.loading or not self._node.is_awaited():
            self._finish()
            return True
        self._wait_until(engine.steady_ms + limit_s * 1000)
        engine.serving.set_pause(PAUSE, _FOREVER_MS, all_commands=False)
        self._node.hurry()
        engine.log("notice", "Waiting for replicas before shutting down.")
        return False

    def _wait_until(self, end_ms: int | None) -> None:
        """Look after each batch whether the wait is over; with None, no more."""
        self.end_ms = end_ms
        self._engine.due.set(Due.SHUTDOWN, self._check, end_ms is not None)
        self._engine.deadlines.set(0, self._deadline, end_ms is not None)

    def _deadline(self) -> int | None:
        return self.end_ms

    def abort(self) -> None:
        """Stay. Raises Error if nobody wanted the server to end."""
        if not self.waiting and self._asked is None:
            raise Error("ERR No shutdown in progress.")
        self._asked = None
        self._engine.log("warning", "Shutdown manually aborted.")
        self._stay()

    def _check(self) -> None:
        """Go, if the replicas have caught up or have had their time."""
        if self.end_ms is None:
            return
        if self._engine.steady_ms < self.end_ms and self._node.is_awaited():
            self._node.go_on_ending()
            return
        self._wait_until(None)
        try:
            self._finish()
        except Error:
            self._stay()

    def _stay(self) -> None:
        engine = self._engine
        self._wait_until(None)
        self._node.stay()
        engine.serving.lift_pause(PAUSE)
        for session in list(engine.waiters.blocked):
            state = session.blocked
            if state is not None and state.entry.spec.name == "SHUTDOWN":
                engine.serving.unblock(session, FAILED)

    def _finish(self) -> None:
        engine = self._engine
        try:
            status = self._node.prepare_exit(self.wanted)
        except Error:
            engine.log(
                "warning",
                "Errors trying to shut down the server. Check the logs for more information.",
            )
            raise
        engine.end(status)
