"""Readiness of many sockets, delivered to the event loop as one callback.

Shell. The loop (uvloop, or asyncio's own) knows a single descriptor: an epoll object that holds all
client sockets. When it becomes readable the server takes what is ready as one batch: read all,
execute all, then write all, which is how Redis' own event loop proceeds. It also spares the loop's
machinery for each socket, a fifth of the cost of a small pipelined request.

Three things keep the longest waits short under load:

- Input is reported once, when it comes (edge-triggered), so clients are served in the order of
  their requests. Whoever may have left some of it unread has to say so: ``again``.
- A batch is small, unless the server says that its clients share a cost. A request that has just
  missed a batch waits for all of it, and then for all of its own.
- After a batch of several clients more are likely to come at once. So the poller looks for some
  microseconds before the process sleeps; the loop has its turn after a millisecond.

Without epoll, each socket is given to the loop and the ready ones are collected until its next
turn.
"""

from __future__ import annotations

import asyncio
import select
from collections.abc import Callable
from time import monotonic_ns
from typing import Final, Protocol

READABLE, WRITABLE = 1, 4
"""Bits of an event. The numbers are epoll's; errors and hang-ups set others and count as input."""

Ready = list[tuple[int, int]]
"""Descriptors with their events."""

OnReady = Callable[[Ready], bool]
"""Serves a batch; returns whether its clients shared a cost, so that a large one is cheaper."""

SMALL_BATCH: Final = 24
_LARGE_BATCH: Final = 1024
_LOOK_NS: Final = 30_000
_STAY_NS: Final = 1_000_000


class Poller(Protocol):
    """A set of descriptors to watch."""

    def add(self, fd: int) -> None:
        """Watch for input."""

    def again(self, fd: int) -> None:
        """Report input once more, if some is left."""

    def want_write(self, fd: int, wanted: bool) -> None:
        """Watch for room to write as well, or stop doing so."""

    def remove(self, fd: int) -> None:
        """Stop watching, before the descriptor is closed."""

    def ready(self) -> Ready:
        """What is ready now, for one who cannot wait for the loop."""

    def close(self) -> None:
        """Give everything back."""


class EpollPoller:
    """Linux: an epoll object inside the loop's own."""

    def __init__(self, loop: asyncio.AbstractEventLoop, on_ready: OnReady) -> None:
        self._loop = loop
        self._epoll = select.epoll()
        self._on_ready = on_ready
        # A read stops before the end of a connection, and before urgent data: hear of both.
        self._input = select.EPOLLIN | select.EPOLLPRI | select.EPOLLRDHUP | select.EPOLLET
        self._masks: dict[int, int] = {}  # by descriptor
        self._batch: Ready = []
        self._size = SMALL_BATCH
        loop.add_reader(self._epoll.fileno(), self._wake)

    def _wake(self) -> None:
        poll = self._epoll.poll
        ready = poll(0, self._size)
        end_ns = monotonic_ns() + _STAY_NS if len(ready) > 1 else 0
        while ready:
            self._batch = ready
            try:
                self._size = _LARGE_BATCH if self._on_ready(ready) else SMALL_BATCH
            except Exception:
                self._repeat(ready)
                raise
            now_ns = monotonic_ns()
            if now_ns >= end_ns or self._epoll.closed:
                return
            while not (ready := poll(0, self._size)) and monotonic_ns() < now_ns + _LOOK_NS:
                pass

    def add(self, fd: int) -> None:
        """Watch for input."""
        self._epoll.register(fd, self._input)
        self._masks[fd] = self._input

    def again(self, fd: int) -> None:
        """Report input once more, if some is left."""
        if fd in self._masks:
            self._epoll.modify(fd, self._masks[fd])

    def want_write(self, fd: int, wanted: bool) -> None:
        """Watch for room to write as well, which is reported as long as there is any; or stop."""
        self._masks[fd] = select.EPOLLIN | select.EPOLLOUT if wanted else self._input
        self.again(fd)

    def remove(self, fd: int) -> None:
        """Stop watching, before the descriptor is closed."""
        del self._masks[fd]
        self._epoll.unregister(fd)

    def ready(self) -> Ready:
        """What is ready now, also of the batch being served. All of it stays to be reported."""
        self._repeat(self._batch)
        ready = self._epoll.poll(0)
        self._repeat(ready)
        return ready

    def _repeat(self, ready: Ready) -> None:
        for fd, _ in ready:
            self.again(fd)

    def close(self) -> None:
        """Give everything back."""
        self._loop.remove_reader(self._epoll.fileno())
        self._epoll.close()
        self._masks.clear()


class LoopPoller:
    """Anywhere: the loop watches each socket, one batch a turn."""

    def __init__(self, loop: asyncio.AbstractEventLoop, on_ready: OnReady) -> None:
        self._loop = loop
        self._on_ready = on_ready
        self._ready: dict[int, int] = {}
        self._readers: set[int] = set()
        self._writers: set[int] = set()

    def _mark(self, fd: int, event: int) -> None:
        if not self._ready:
            self._loop.call_soon(self._wake)
        self._ready[fd] = self._ready.get(fd, 0) | event

    def _wake(self) -> None:
        ready, self._ready = self._ready, {}
        self._on_ready(list(ready.items()))

    def add(self, fd: int) -> None:
        """Watch for input."""
        self._readers.add(fd)
        self._loop.add_reader(fd, self._mark, fd, READABLE)

    def again(self, fd: int) -> None:
        """Nothing: the loop reports input as long as there is any."""

    def want_write(self, fd: int, wanted: bool) -> None:
        """Watch for room to write as well, or stop doing so."""
        if wanted:
            self._writers.add(fd)
            self._loop.add_writer(fd, self._mark, fd, WRITABLE)
        elif fd in self._writers:
            self._writers.discard(fd)
            self._loop.remove_writer(fd)

    def remove(self, fd: int) -> None:
        """Stop watching, before the descriptor is closed."""
        self._readers.discard(fd)
        self._loop.remove_reader(fd)
        self.want_write(fd, False)
        self._ready.pop(fd, None)

    def ready(self) -> Ready:
        """What is ready now. O(n): the loop's own way to know is not for the asking."""
        readable, writable, _ = select.select(self._readers, self._writers, (), 0)
        found = dict.fromkeys(readable, READABLE)
        for fd in writable:
            found[fd] = found.get(fd, 0) | WRITABLE
        return list(found.items())

    def close(self) -> None:
        """Give everything back."""


def best_poller(loop: asyncio.AbstractEventLoop, on_ready: OnReady) -> Poller:
    """The fastest poller of this platform."""
    if hasattr(select, "epoll"):
        return EpollPoller(loop, on_ready)
    return LoopPoller(loop, on_ready)
