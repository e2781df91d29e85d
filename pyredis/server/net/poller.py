"""Polls many sockets, and reports all ready ones in a single event loop callback.

The event loop (uvloop or asyncio) watches one descriptor: an epoll object that holds all client
sockets. When it becomes readable, the server handles the ready sockets as one batch: it reads and
executes all requests, then writes all replies, as Redis' event loop does. This also avoids the
loop's per-socket overhead, which is a fifth of the cost of a small pipelined request.

Two measures keep tail latency low under load:

- Input is edge-triggered, so clients are served in the order of their requests. A caller that may
  have left input unread must call ``rearm``.
- Batches are small, unless the server reports that its clients share a per-batch cost. A request
  that just misses a batch waits for that whole batch, and then for its own.

Without epoll, each socket is registered with the event loop, and the ready ones are collected until
its next iteration.
"""

from __future__ import annotations

import asyncio
import select
from collections.abc import Callable
from typing import Final, Protocol

from pyredis.base.system.sockets import ready_now

READABLE, WRITABLE = 1, 4
"""Bits of an event. The numbers are epoll's; errors and hang-ups set others and count as input."""

Ready = list[tuple[int, int]]
"""Descriptors with their events."""

OnReady = Callable[[Ready], bool]
"""Serves a batch; returns whether its clients shared a cost, so that a large one is cheaper."""

SMALL_BATCH: Final = 24
_LARGE_BATCH: Final = 1024


class Poller(Protocol):
    """A set of file descriptors that are watched for readiness."""

    def add(self, fd: int) -> None:
        """Start watching a descriptor for input."""

    def rearm(self, fd: int) -> None:
        """Report the descriptor again if it still has unread input."""

    def want_write(self, fd: int, wanted: bool) -> None:
        """Start or stop watching a descriptor for writability as well."""

    def remove(self, fd: int) -> None:
        """Stop watching a descriptor. Call this before closing it."""

    def ready(self) -> Ready:
        """Return the descriptors that are ready now, without waiting for the event loop."""

    def close(self) -> None:
        """Release the poller's resources."""


class EpollPoller:
    """The poller for Linux: an edge-triggered epoll object that the event loop watches."""

    def __init__(self, loop: asyncio.AbstractEventLoop, on_ready: OnReady) -> None:
        self._loop = loop
        self._epoll = select.epoll()
        self._on_ready = on_ready
        # A read stops short of EOF and of urgent data, so both need their own events.
        self._input = select.EPOLLIN | select.EPOLLPRI | select.EPOLLRDHUP | select.EPOLLET
        self._masks: dict[int, int] = {}  # by descriptor
        self._batch: Ready = []
        self._size = SMALL_BATCH
        loop.add_reader(self._epoll.fileno(), self._wake)

    def _wake(self) -> None:
        """Serve one batch. If more sockets are ready, the event loop calls this again."""
        self._batch = ready = self._epoll.poll(0, self._size)
        if not ready:
            return
        try:
            self._size = _LARGE_BATCH if self._on_ready(ready) else SMALL_BATCH
        except Exception:
            self._repeat(ready)
            raise

    def add(self, fd: int) -> None:
        """Start watching a descriptor for input."""
        self._epoll.register(fd, self._input)
        self._masks[fd] = self._input

    def rearm(self, fd: int) -> None:
        """Re-arm a descriptor, so that it is reported again if it still has unread input."""
        if fd in self._masks:
            self._epoll.modify(fd, self._masks[fd])

    def want_write(self, fd: int, wanted: bool) -> None:
        """Start or stop watching for writability as well (level-triggered while it is on)."""
        self._masks[fd] = select.EPOLLIN | select.EPOLLOUT if wanted else self._input
        self.rearm(fd)

    def remove(self, fd: int) -> None:
        """Stop watching a descriptor. Call this before closing it."""
        del self._masks[fd]
        self._epoll.unregister(fd)

    def ready(self) -> Ready:
        """Return the descriptors that are ready now, including those of the current batch.

        They are re-armed, so the event loop will still report them.
        """
        self._repeat(self._batch)
        ready = self._epoll.poll(0)
        self._repeat(ready)
        return ready

    def _repeat(self, ready: Ready) -> None:
        for fd, _ in ready:
            self.rearm(fd)

    def close(self) -> None:
        """Remove the epoll object from the event loop and close it."""
        self._loop.remove_reader(self._epoll.fileno())
        self._epoll.close()
        self._masks.clear()


class LoopPoller:
    """The portable poller: the event loop watches each socket, with one batch per iteration."""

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
        """Start watching a descriptor for input."""
        self._readers.add(fd)
        self._loop.add_reader(fd, self._mark, fd, READABLE)

    def rearm(self, fd: int) -> None:
        """Watch a descriptor anew: uvloop stops after a reset, although input may be left."""
        if fd in self._readers:
            self._loop.remove_reader(fd)
            self.add(fd)

    def want_write(self, fd: int, wanted: bool) -> None:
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
        self.want_write(fd, False)
        self._ready.pop(fd, None)

    def ready(self) -> Ready:
        """Return the ready descriptors. O(n), because the event loop cannot be queried."""
        readable, writable = ready_now(self._readers, self._writers)
        found = dict.fromkeys(readable, READABLE)
        for fd in writable:
            found[fd] = found.get(fd, 0) | WRITABLE
        return list(found.items())

    def close(self) -> None:
        """Do nothing: this poller has no resources of its own."""


def best_poller(loop: asyncio.AbstractEventLoop, on_ready: OnReady) -> Poller:
    """Return the fastest poller available on this platform."""
    if hasattr(select, "epoll"):
        return EpollPoller(loop, on_ready)
    return LoopPoller(loop, on_ready)
