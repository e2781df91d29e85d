"""A listening server in this process, on an event loop whose time a test controls."""

import asyncio
import contextlib
import socket
import ssl
import time
from collections.abc import Callable
from typing import Any

from pyredis.engine.host import Host
from pyredis.protocol.client.info import parse_info
from pyredis.protocol.resp import encode_command
from pyredis.server.net import server as net
from tests.support import Incomplete, free_port, new_node, parse_reply, to_argv

HOST = "127.0.0.1"
PATIENCE_S = 10


class Rig(Host):
    """A listening server. It is also the server's host, on which sleeping advances the clock."""

    def __init__(self, stack: contextlib.ExitStack, **settings: Any) -> None:
        self.stack = stack
        self.node, self.clock = new_node()
        self.engine, self.config = self.node.engine, self.node.engine.config
        for name, value in {"port": free_port(), "bind": HOST, "save": "", **settings}.items():
            self.config.load(name.replace("_", "-"), [str(value)])
        self.config.enable_debug_command = "yes"
        self.engine.host = self
        self.log: list[str] = []
        self.client_tls: ssl.SSLContext | None = None  # the default of ``connect``
        self.exits: list[int] = []
        self.loop: Any = stack.enter_context(contextlib.closing(asyncio.SelectorEventLoop()))
        self.loop.time = lambda: self.clock.monotonic_ms / 1000
        self.loop._clock_resolution = 1e-9  # On Windows, timers would run up to 16 ms early.
        self.loop.set_exception_handler(lambda loop, context: self.log.append(str(context)))
        self.server = net.Server(self.node, self.config, self.loop, self.note, self.exits.append)
        stack.callback(self.server.close)
        self.server.start()

    def note(self, level: str, text: str) -> None:
        self.log.append(text)

    def sleep(self, duration_s: float) -> None:
        self.clock.advance(round(duration_s * 1000))

    def turn(self) -> None:
        self.loop.call_soon(self.loop.stop)
        self.loop.run_forever()

    def wait(self, duration_ms: int, step_ms: int = 50) -> None:
        for _ in range(duration_ms // step_ms):
            self.clock.advance(step_ms)
            for _ in range(3):  # for a timer, for the poll that it awaits, and for its batch
                self.turn()

    def retry(self, attempt: Callable[[], Any]) -> Any:
        """Run the event loop until an operation on a client's socket does not block."""
        end_s = time.monotonic() + PATIENCE_S
        while time.monotonic() < end_s:
            self.turn()
            with contextlib.suppress(BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError):
                return attempt()
        raise TimeoutError(self.log)

    def until(self, met: Callable[[], object]) -> None:
        def check() -> None:
            if not met():
                raise BlockingIOError

        self.retry(check)

    def connect(self, tls: ssl.SSLContext | None = None) -> Client:
        tls = tls or self.client_tls
        sock = socket.create_connection((HOST, self.config.tls_port if tls else self.config.port))
        sock.setblocking(False)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            sock = tls.wrap_socket(
                sock,
                server_hostname=HOST,
                do_handshake_on_connect=False,
                suppress_ragged_eofs=False,
            )
            self.retry(sock.do_handshake)
        return Client(self, sock)


class Client:
    def __init__(self, rig: Rig, sock: socket.socket) -> None:
        self.rig, self.sock = rig, rig.stack.enter_context(sock)
        self.session = rig.engine.sessions[self("CLIENT ID")]

    def send(self, *commands: str) -> None:
        self.sock.sendall(b"".join(encode_command(to_argv(each.split())) for each in commands))

    def receive(self) -> bytes:
        return bytes(self.rig.retry(lambda: self.sock.recv(1 << 20)))

    def __call__(self, *commands: str) -> Any:
        """Send the commands in one piece, and return the first reply. The others are dropped."""
        self.send(*commands)
        data = b""
        while piece := self.receive():
            data += piece
            with contextlib.suppress(Incomplete):
                return parse_reply(data, 0)[0]
        return None

    def info(self, names: str) -> list[float]:
        fields = parse_info(self("INFO default debug"))
        return [float(fields[name]) for name in names.split()]
