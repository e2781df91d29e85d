"""Collects the sockets that are ready, so that they can be served together as one batch.

The event loop (uvloop or asyncio) calls back once for each ready socket. The poller only notes each
of them, and passes them on together in the loop's next iteration. So a server can execute all
requests, write the AOF once, and then send all replies, as Redis' event loop does.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from pyredis.base.system.sockets import ready_now

# The bits of an event. An error or a closed connection counts as readable.
READABLE = 1
WRITABLE = 2

Ready = list[tuple[int, int]]
"""Descriptors with their events."""

_OVERDUE_S = 0.1  # a batch that has not begun after this time is scheduled again


class Poller:
    """A set of file descriptors that are watched for readiness."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        on_ready: Callable[[Ready], None],
        batch_max: int | None = None,
    ) -> None:
        """Create a poller that calls ``on_ready`` with each batch.

        If more than ``batch_max`` descriptors are ready, those that have waited longest are served
        first, and the loop runs its timers before the next batch.
        """
        self._loop = loop
        self._on_ready = on_ready
        self._batch_max = batch_max
        self._ready: dict[int, int] = {}  # events by descriptor, in the order of arrival
        self._scheduled_s = 0.0  # the loop's time when the last batch was scheduled
        self._readers: set[int] = set()
        self._writers: set[int] = set()

    def _mark(self, fd: int, event: int) -> None:
        if fd not in self._ready:
            if not self._ready:
                self._schedule()
            self._ready[fd] = event
            return
        self._ready[fd] |= event
        if self._loop.time() > self._scheduled_s + _OVERDUE_S:
            # The descriptor has long been waiting for its batch, so ``_wake`` may have raised an
            # exception. No socket would then be served again. A needless call does no harm.
            self._schedule()

    def _schedule(self) -> None:
        # With ``call_soon``, asyncio would report each socket once more after it has been read.
        self._loop.call_later(0, self._wake)
        self._scheduled_s = self._loop.time()

    def _wake(self) -> None:
        batch = list(self._ready.items())
        self._ready.clear()
        if self._batch_max is not None and len(batch) > self._batch_max:
            self._ready.update(batch[self._batch_max :])
            del batch[self._batch_max :]
            self._schedule()
        if batch:  # empty if the ready descriptors have been removed meanwhile
            self._on_ready(batch)

    def add(self, fd: int) -> None:
        """Start watching a descriptor for input."""
        self.remove(fd)  # in case an error has left a closed socket with this number registered
        self._readers.add(fd)
        self._loop.add_reader(fd, self._mark, fd, READABLE)

    def rearm(self, fd: int) -> None:
        """Watch a descriptor anew, in case its peer has reset the connection.

        uvloop reports a reset only once. A caller that reads the input before the reset would never
        learn that the connection has ended.
        """
        if fd in self._readers:
            self._loop.remove_reader(fd)
            self._loop.add_reader(fd, self._mark, fd, READABLE)

    def want_write(self, fd: int, *, wanted: bool) -> None:
        """Start or stop watching a descriptor for writability as well."""
        if wanted:
            self._writers.add(fd)
            self._loop.add_writer(fd, self._mark, fd, WRITABLE)
        elif fd in self._writers:
            self._writers.discard(fd)
            self._loop.remove_writer(fd)

    def remove(self, fd: int) -> None:
        """Stop watching a descriptor. Call this before closing it."""
        self._readers.discard(fd)
        self._loop.remove_reader(fd)
        self.want_write(fd, wanted=False)
        self._ready.pop(fd, None)

    def ready(self) -> Ready:
        """Return the ready descriptors. O(n), because the event loop cannot be queried."""
        readable, writable = ready_now(self._readers, self._writers)
        found = dict.fromkeys(readable, READABLE)
        for fd in writable:
            found[fd] = found.get(fd, 0) | WRITABLE
        return list(found.items())
