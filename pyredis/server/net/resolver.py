"""DNS lookups in background threads, so that a slow resolver never stops the event loop.

The loop's own ``getaddrinfo`` has four to six threads. A few names whose servers do not answer
occupy all of them, and the process waits for them when it exits. Here each lookup has a daemon
thread, and concurrent requests for one name share a lookup.
"""

import asyncio
import contextlib
import socket
import threading
from collections import deque
from collections.abc import Callable
from typing import Final

THREADS_MAX: Final = 64

OnAnswer = Callable[[tuple[str, ...], str], None]
"""Receives the IP addresses in the resolver's order and, if there are none, the reason."""


class Resolver:
    """An asynchronous DNS resolver for one event loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        # the callbacks of each running or queued name
        self._waiting: dict[str, list[OnAnswer]] = {}
        self._queue: deque[str] = deque()

    def look_up(self, name: str, on_answer: OnAnswer) -> None:
        """Resolve a name. ``on_answer`` is called exactly once, from a callback of the loop."""
        if name not in self._waiting:
            self._waiting[name] = []
            self._queue.append(name)
            self._start_next()
        self._waiting[name].append(on_answer)

    def _start_next(self) -> None:
        if self._queue and len(self._waiting) - len(self._queue) < THREADS_MAX:
            name = self._queue.popleft()
            try:
                threading.Thread(target=self._run, args=(name,), daemon=True).start()
            except RuntimeError as error:  # the system allows no more threads
                self._loop.call_soon(self._finish, name, (), str(error))

    def _run(self, name: str) -> None:
        addresses: tuple[str, ...] = ()
        reason = "the host has no address"
        try:
            found = socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)
            addresses = tuple(dict.fromkeys(str(address[4][0]) for address in found))
        except (OSError, ValueError) as error:  # ValueError: the name cannot be encoded
            reason = getattr(error, "strerror", None) or str(error)
        with contextlib.suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(self._finish, name, addresses, reason)

    def _finish(self, name: str, addresses: tuple[str, ...], reason: str) -> None:
        waiting = self._waiting.pop(name)
        self._start_next()
        for on_answer in waiting:
            on_answer(addresses, reason)
