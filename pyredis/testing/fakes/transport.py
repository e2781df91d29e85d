"""Substitutes for a socket and for asyncio's streams, on top of a ``Channel``.

They implement what redis-py and valkey-py use, and nothing else of a client is replaced. So its
handshake, parser and retries run as they do in production.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import time
from collections.abc import Callable, Iterable
from time import sleep
from types import BuiltinFunctionType
from typing import TYPE_CHECKING, Any

from pyredis.base.system.sockets import error_text
from pyredis.testing.originals import Thread

if TYPE_CHECKING:
    from pyredis.testing.channel import Channel


class _Transport:
    """The base of ``MemorySocket`` and ``MemoryStream``.

    ``check_reachable`` raises an error while the server is unreachable.
    """

    def __init__(self, channel: Channel, check_reachable: Callable[[], None]) -> None:
        self._channel = channel
        self._runtime = channel.node.runtime
        self._check_reachable = check_reachable

    def close(self) -> None:
        """Close the connection."""
        self._channel.close()

    def getpeername(self) -> tuple[str, int]:
        """Return the server's address. Without one, redis-py would resolve the host name."""
        return _split(self._channel.address.local)

    def getsockname(self) -> tuple[str, int]:
        """Return the client's address, as CLIENT LIST shows it."""
        return _split(self._channel.address.peer)

    def _take(self, size: int) -> bytes:
        channel = self._channel
        if channel.resets and not channel.output:
            raise ConnectionResetError(errno.ECONNRESET, error_text(errno.ECONNRESET))
        with self._runtime.lock:
            return channel.take(size)

    def _send(self, data: bytes) -> None:
        channel, runtime = self._channel, self._runtime
        self._check_reachable()
        if channel.eof and channel.session is None:
            return  # as with TCP, the first write succeeds and the next read fails
        with runtime.lock:
            channel.write(data)
            runtime.run()


class MemorySocket(_Transport):
    """A blocking socket. Timeouts are in real seconds."""

    def __init__(
        self, channel: Channel, check_reachable: Callable[[], None], timeout_s: float | None
    ) -> None:
        super().__init__(channel, check_reachable)
        self._timeout_s = timeout_s

    def sendall(self, data: bytes) -> None:
        """Execute the requests in ``data``, in this thread."""
        self._send(bytes(data))

    def recv(self, size: int) -> bytes:
        """Return up to ``size`` bytes, or b"" at EOF. Raises TimeoutError or BlockingIOError."""
        channel = self._channel
        if not channel.output and not self.wait_readable(self._timeout_s):
            if self._timeout_s == 0:
                raise BlockingIOError(errno.EWOULDBLOCK, error_text(errno.EWOULDBLOCK))
            raise TimeoutError("timed out")
        return self._take(size)

    def recv_into(self, buffer: bytearray) -> int:
        """Read like ``recv`` into ``buffer``, and return the number of bytes."""
        data = self.recv(len(buffer))
        buffer[: len(data)] = data
        return len(data)

    def wait_readable(self, timeout_s: float | None) -> bool:
        """Wait until there is data or EOF, and return whether there is."""
        channel, runtime = self._channel, self._runtime
        if not channel.output:
            self._check_reachable()
        if timeout_s == 0 and not runtime.ready and not channel.node.is_due():
            return channel.is_readable()  # a pool asks this before every command
        with runtime.lock:
            return runtime.wait(channel.is_readable, timeout_s)

    def settimeout(self, timeout_s: float | None) -> None:
        """Set the timeout of reads: 0 for non-blocking, None for no timeout."""
        self._timeout_s = timeout_s

    def gettimeout(self) -> float | None:
        """Return the timeout of reads."""
        return self._timeout_s

    def shutdown(self, how: int) -> None:
        """Close the connection."""
        self.close()


class MemoryStream(_Transport):
    """Both the ``StreamReader`` and the ``StreamWriter`` of an asynchronous connection.

    It belongs to no event loop, so one client can be used in several.
    """

    @property
    def transport(self) -> MemoryStream:
        """The object that has ``get_extra_info``."""
        return self

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return ``"peername"`` or ``"sockname"``, and ``default`` for other names."""
        if name == "peername":
            return self.getpeername()
        return self.getsockname() if name == "sockname" else default

    def write(self, data: bytes) -> None:
        """Execute the requests in ``data``."""
        self._send(bytes(data))

    def writelines(self, chunks: Iterable[bytes]) -> None:
        """Execute the requests in ``chunks``."""
        self._send(b"".join(chunks))

    async def drain(self) -> None:
        """Do nothing. As with fakeredis, a request lets no other task run."""

    def is_closing(self) -> bool:
        """Return whether the connection is closed."""
        return self._channel.eof

    async def wait_closed(self) -> None:
        """Return at once, since closing involves no I/O."""

    @property
    def _buffer(self) -> bytearray:
        # redis-py checks for unread data through this private attribute of StreamReader.
        with self._runtime.lock:
            self._runtime.poll()
        return self._channel.output

    def at_eof(self) -> bool:
        """Return whether the server has closed the connection and all its output has been read."""
        return self._channel.eof and not self._channel.output

    def exception(self) -> None:
        """Return the error that broke the stream: always None, since a read raises it."""

    async def read(self, size: int) -> bytes:
        """Return up to ``size`` bytes, or b"" at EOF."""
        if not self._channel.output:
            await self._wait_for_more()
        return self._take(size)

    async def readline(self) -> bytes:
        """Return the next line with its ending; at EOF, whatever is left."""
        output = self._channel.output
        while (end := output.find(b"\n")) < 0:
            if not await self._wait_for_more(lambda: b"\n" in output):
                return self._take(len(output))
        return self._take(end + 1)

    async def readexactly(self, size: int) -> bytes:
        """Return exactly ``size`` bytes. Raises IncompleteReadError at EOF."""
        output = self._channel.output
        if len(output) < size and not await self._wait_for_more(lambda: len(output) >= size):
            raise asyncio.IncompleteReadError(self._take(size), size)
        return self._take(size)

    async def _wait_for_more(self, is_enough: Callable[[], bool] | None = None) -> bool:
        """Drive the timers until the output is sufficient (True), or until EOF (False)."""
        channel, runtime = self._channel, self._runtime
        while True:
            with runtime.lock:
                runtime.poll()
                if channel.output and (is_enough is None or is_enough()):
                    return True
                self._check_reachable()
                if channel.eof:
                    return False
                alarm = _Alarm(runtime.idle_s())
                channel.on_output = alarm.ring
            try:
                await alarm.future
            finally:
                channel.on_output = None
                if alarm.timer is not None:
                    alarm.timer.cancel()


class _Alarm:
    """A future of the running loop that completes after a delay, or when any thread wakes it."""

    def __init__(self, delay_s: float) -> None:
        self._loop = asyncio.get_running_loop()
        self.future: asyncio.Future[None] = self._loop.create_future()
        self.timer: asyncio.TimerHandle | None = None
        if isinstance(time.monotonic, BuiltinFunctionType):
            self.timer = self._loop.call_later(delay_s, self._complete)
        else:
            # freezegun has stopped the loop's clock, so the loop's own timers would never fire.
            Thread(self._ring_after, delay_s)

    def _ring_after(self, delay_s: float) -> None:
        sleep(delay_s)
        self.ring()

    def ring(self) -> None:
        with contextlib.suppress(RuntimeError):  # the loop was closed with this task still waiting
            self._loop.call_soon_threadsafe(self._complete)

    def _complete(self) -> None:
        if not self.future.done():
            self.future.set_result(None)


def _split(address: str) -> tuple[str, int]:
    host, _, port = address.rpartition(":")
    return host, int(port)
