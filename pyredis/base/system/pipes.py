"""Requests to a child process through its standard streams, each answered by a line.

No call waits for longer than its timeout, even if the child neither reads nor writes.
"""

import contextlib
import os
import queue
import select
import sys
import threading
import time
from typing import IO, Final, Protocol

_READ_BYTES: Final = 65536


class Pipes(Protocol):
    """The two pipes of a child."""

    def send(self, request: bytes) -> None:
        """Begin to send a request. The previous one must have been answered."""

    def receive(self, timeout_s: float) -> bytes | None:
        """Return the reply, or None if it is not complete after ``timeout_s``.

        A line that is too long is cut off. An empty reply means that the child has ended.
        """

    def close(self) -> None:
        """Close the pipes, after the child has ended."""


class ThreadedPipes:
    """For Windows, which cannot wait for a pipe with a timeout. A thread does the blocking I/O."""

    def __init__(self, to_child: IO[bytes], from_child: IO[bytes], line_max: int) -> None:
        self._requests: queue.SimpleQueue[bytes] = queue.SimpleQueue()
        self._replies: queue.SimpleQueue[bytes] = queue.SimpleQueue()
        arguments = to_child, from_child, line_max
        self._thread = threading.Thread(target=self._exchange, args=arguments, daemon=True)
        self._thread.start()

    def _exchange(self, to_child: IO[bytes], from_child: IO[bytes], line_max: int) -> None:
        with contextlib.suppress(OSError), to_child, from_child:
            while request := self._requests.get():
                to_child.write(request)
                to_child.flush()
                self._replies.put(from_child.readline(line_max))
        self._replies.put(b"")

    def send(self, request: bytes) -> None:
        """Hand a request to the thread."""
        self._requests.put(request)

    def receive(self, timeout_s: float) -> bytes | None:
        """Wait for the thread; see ``Pipes``."""
        try:
            return self._replies.get(timeout=timeout_s)
        except queue.Empty:
            return None

    def close(self) -> None:
        """End the thread, which closes the pipes."""
        self._requests.put(b"")
        self._thread.join(1)  # It lasts longer only if another process holds a pipe open.


class PolledPipes:
    """For Unix. It saves two switches between threads, which cost more than a short request."""

    def __init__(self, to_child: IO[bytes], from_child: IO[bytes], line_max: int) -> None:
        self._to_child = to_child
        self._from_child = from_child
        self._line_max = line_max
        self._unsent = b""
        self._received = b""
        os.set_blocking(to_child.fileno(), False)

    def send(self, request: bytes) -> None:
        """Write as much as the pipe takes. ``receive`` writes the rest."""
        try:
            self._unsent = request[os.write(self._to_child.fileno(), request) :]
        except BlockingIOError:
            self._unsent = request
        except BrokenPipeError:
            self._unsent = b""  # ``receive`` finds that the child has ended.

    def receive(self, timeout_s: float) -> bytes | None:
        """Finish the request, and read its reply; see ``Pipes``."""
        deadline_s = time.monotonic() + timeout_s
        while self._unsent:
            if not _is_ready(self._to_child, select.POLLOUT, deadline_s):
                return None
            self.send(self._unsent)
        while b"\n" not in self._received and len(self._received) < self._line_max:
            if not _is_ready(self._from_child, select.POLLIN, deadline_s):
                return None
            data = os.read(self._from_child.fileno(), _READ_BYTES)
            if not data:
                break
            self._received += data
        line, end, self._received = self._received.partition(b"\n")
        return (line + end)[: self._line_max]

    def close(self) -> None:
        """Close the pipes."""
        self._to_child.close()
        self._from_child.close()


def _is_ready(pipe: IO[bytes], event: int, deadline_s: float) -> bool:
    poll = select.poll()
    poll.register(pipe, event)
    return bool(poll.poll(1000 * max(0, deadline_s - time.monotonic())))


def open_pipes(to_child: IO[bytes], from_child: IO[bytes], line_max: int) -> Pipes:
    """Take over a child's standard input and output. A reply has at most ``line_max`` bytes."""
    kind = ThreadedPipes if sys.platform == "win32" else PolledPipes
    return kind(to_child, from_child, line_max)
