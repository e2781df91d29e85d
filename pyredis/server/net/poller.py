"""Collects the sockets that are ready, so that they can be served together as one batch.

The event loop (uvloop or asyncio) calls back once for each ready socket. A poller only notes each
of them, and has a batch scheduled, which begins after the last of these callbacks. So a server can
read all input, run its timers, write the AOF once, and then send all replies, as Redis' event loop
does.
"""

import asyncio
from collections.abc import Callable
from math import inf

from pyredis.base.system.sockets import select_ready

# The bits of an event. An error or a closed connection counts as readable.
READABLE = 1
WRITABLE = 2

Ready = list[tuple[int, int]]
"""Descriptors with their events."""

_OVERDUE_S = 0.1  # a batch that has not begun after this time is scheduled again


class BatchScheduler:
    """Calls a function once for any number of requests, after the loop has reported its input."""

    def __init__(self, loop: asyncio.AbstractEventLoop, run_batch: Callable[[], None]) -> None:
        self._loop = loop
        self._run_batch = run_batch
        self._overdue_s = -inf  # the loop's time by which the scheduled batch should have begun
        self._next_number = 0  # the number of the batch that begins next

    def request(self) -> None:
        """Schedule a batch, unless one is scheduled."""
        # If the loop has failed to call ``_begin``, as for lack of memory, no socket would ever be
        # served again. So a batch that is long overdue is scheduled anew.
        now_s = self._loop.time()
        if now_s > self._overdue_s:
            # With ``call_soon``, asyncio would report each socket once more after it has been read.
            self._loop.call_later(0, self._begin, self._next_number)
            self._overdue_s = now_s + _OVERDUE_S

    def request_after_poll(self) -> None:
        """Schedule a batch that includes all input that has arrived by now. For timers to call."""
        # uvloop runs the callbacks that a timer schedules before it polls the sockets again.
        self._loop.call_soon(self.request)

    def _begin(self, number: int) -> None:
        # A batch that was only late has been scheduled twice. The second one would follow without a
        # poll, and its timers would miss the answers that have arrived during the first.
        if number != self._next_number:
            return
        self._next_number += 1
        self._overdue_s = -inf
        self._run_batch()


class Poller:
    """A set of file descriptors that are watched for readiness."""

    def __init__(self, loop: asyncio.AbstractEventLoop, request_batch: Callable[[], None]) -> None:
        """Create a poller that calls ``request_batch`` when there is something to ``take``."""
        self._loop = loop
        self._request_batch = request_batch
        self._ready: dict[int, int] = {}  # events by descriptor, in the order of arrival
        self._readers: set[int] = set()
        self._writers: set[int] = set()

    def _mark(self, fd: int, event: int) -> None:
        if fd in self._ready:
            self._ready[fd] |= event
            self._request_batch()  # The last batch may have failed before it called ``take``.
            return
        if not self._ready:
            self._request_batch()
        self._ready[fd] = event

    def take(self) -> Ready:
        """Return the descriptors that the loop has reported since the last call."""
        if not self._ready:
            return []
        ready = list(self._ready.items())
        self._ready.clear()
        return ready

    def add(self, fd: int) -> None:
        """Start watching a descriptor for input."""
        self.remove(fd)  # in case an error has left a closed socket with this number registered
        self._readers.add(fd)
        self._loop.add_reader(fd, self._mark, fd, READABLE)

    def suspend(self, fd: int) -> None:
        """Ignore a descriptor's input until ``rearm``, instead of noting it in every iteration."""
        self._loop.remove_reader(fd)

    def rearm(self, fd: int) -> None:
        """Watch a descriptor anew: after ``suspend``, or in case its peer has reset the connection.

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
        readable, writable = select_ready(self._readers, self._writers)
        found = dict.fromkeys(readable, READABLE)
        for fd in writable:
            found[fd] = found.get(fd, 0) | WRITABLE
        return list(found.items())
