"""Graceful shutdown: wait for replicas to catch up, save, and exit.

A server with lagging replicas pauses writes and waits for at most ``shutdown-timeout`` seconds, so
that a subsequent failover loses no writes. SHUTDOWN ABORT cancels the wait. The node then does its
final work, such as saving (``Node.prepare_exit``). If that fails, the server keeps running unless
the shutdown is forced.

Modeled on Redis' ``prepareForShutdown`` and ``finishShutdown``.
"""

import contextlib
from collections.abc import Iterable
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.engine.hooks import TimerOrder
from pyredis.protocol.resp import Error
from pyredis.replication.downstream.timers import SHUTDOWN_PAUSE

if TYPE_CHECKING:
    from pyredis.node.node import Node

FAILED: Final = "ERR Errors trying to SHUTDOWN. Check logs."
_FOREVER_MS: Final = 1 << 62


class ShutdownOptions(NamedTuple):
    """The options of the SHUTDOWN command."""

    save: bool = False
    nosave: bool = False
    now: bool = False  # do not wait for replicas
    force: bool = False  # exit even if saving fails, or if it is not safe
    safe: bool = False  # keep running if the cluster needs this node
    failover: bool = False  # in a cluster: hand over to a replica first

    @classmethod
    def of(cls, words: Iterable[str]) -> ShutdownOptions:
        """Return the options with these lower-case names."""
        return cls(**dict.fromkeys(words, True))


class Shutdown:
    """The graceful shutdown procedure of a node, which finishes by calling ``engine.jobs.end``."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._engine = node.engine
        self.options = ShutdownOptions()
        self.end_ms: int | None = None  # the time at which the wait for replicas ends
        self._deferred: ShutdownOptions | None = None  # deferred to the next cron run
        self._engine.cron_jobs.append(self._cron)

    @property
    def waiting(self) -> bool:
        """Whether a shutdown is waiting for replicas to catch up."""
        return self.end_ms is not None

    def request_by_signal(self, wanted: ShutdownOptions) -> None:
        """Start a shutdown for a signal, only logging a failure. DEBUG PAUSE-CRON defers it."""
        if self._engine.switches.cron_paused:
            self._deferred = wanted
            return
        with contextlib.suppress(Error):
            self.request(wanted)

    def _cron(self) -> None:
        """Start a shutdown that was deferred."""
        if self._deferred is not None:
            wanted, self._deferred = self._deferred, None
            self.request_by_signal(wanted)

    def request(self, wanted: ShutdownOptions) -> bool:
        """Shut the server down and return True, or return False if it must wait for replicas.

        Raises Error if the shutdown fails. A further request during the wait has no effect.
        """
        engine = self._engine
        if self.waiting:
            return False
        engine.log("notice", "User requested shutdown...")
        engine.host.notify_supervisor("STOPPING=1\n")
        self.options = wanted
        limit_s = engine.config.shutdown_timeout
        if wanted.now or not limit_s or engine.loading or not self._node.delays_shutdown():
            self._finish()
            return True
        self._wait_until(engine.ctx.monotonic_ms + limit_s * 1000)
        engine.unblocker.set_pause(SHUTDOWN_PAUSE, _FOREVER_MS, all_commands=False)
        self._node.begin_shutdown()
        engine.log("notice", "Waiting for replicas before shutting down.")
        return False

    def _wait_until(self, end_ms: int | None) -> None:
        """Check the replicas after every batch until ``end_ms``; None stops the checks."""
        self.end_ms = end_ms
        self._engine.on_timers.set(TimerOrder.SHUTDOWN, self._check, wanted=end_ms is not None)
        self._engine.deadlines.set(0, self._deadline, wanted=end_ms is not None)

    def _deadline(self) -> int | None:
        return self.end_ms

    def abort(self) -> None:
        """Cancel a pending shutdown (SHUTDOWN ABORT). Raises Error if there is none."""
        if not self.waiting and self._deferred is None:
            raise Error("ERR No shutdown in progress.")
        self._deferred = None
        self._engine.log("warning", "Shutdown manually aborted.")
        self._cancel()

    def _check(self) -> None:
        """Finish the shutdown if the replicas have caught up or the timeout has expired."""
        if self.end_ms is None:
            return
        if self._engine.monotonic_ms < self.end_ms and self._node.delays_shutdown():
            self._node.continue_shutdown()
            return
        self._wait_until(None)
        try:
            self._finish()
        except Error:
            self._cancel()

    def _cancel(self) -> None:
        engine = self._engine
        self._wait_until(None)
        self._node.cancel_shutdown()
        engine.unblocker.lift_pause(SHUTDOWN_PAUSE)
        for session in list(engine.waiters.blocked):
            state = session.blocked
            if state is not None and state.entry.spec.name == "SHUTDOWN":
                engine.unblocker.unblock(session, FAILED)

    def _finish(self) -> None:
        engine = self._engine
        try:
            status = self._node.prepare_exit(self.options)
        except Error:
            engine.log(
                "warning",
                "Errors trying to shut down, so the server keeps running. The lines above say why.",
            )
            raise
        engine.jobs.end(status)
