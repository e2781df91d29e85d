"""Test helpers: an in-process client, server processes, and a client that compares both servers.

client = new_client()                # our engine, no sockets, a clock set by hand
client("SET", "a", 1)                # Simple reply -> Status(b"OK"), bulk -> bytes, ...
client.clock.advance(1500)

both("SET", "a", 1)                  # runs on both servers, asserts equality, returns reply
"""

import random
import shutil
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from compat.replies import Incomplete as Incomplete
from compat.wire import NullArray as NullArray
from compat.wire import Push as Push
from compat.wire import ReplyError as ReplyError
from compat.wire import Status as Status
from compat.wire import WireClient as WireClient
from compat.wire import parse_reply as parse_reply
from pyredis import local
from pyredis.base.interfaces.machine import Address
from pyredis.base.interfaces.system import ManualClock
from pyredis.engine.engine import Engine
from pyredis.local import free_port as free_port
from pyredis.node.node import DataNode
from pyredis.node.node import Node as AnyNode
from pyredis.protocol.client.blocking import is_listening
from pyredis.protocol.client.blocking import to_argv as to_argv
from pyredis.protocol.requests import RequestReader
from pyredis.protocol.resp import encode_command

REDIS_SERVER = shutil.which("redis-server")
ROOT = Path(__file__).resolve().parents[2]


class EngineClient:
    """A client of an in-process engine. Every call is a separate batch."""

    def __init__(self, node: AnyNode, clock: ManualClock) -> None:
        self.node: Any = node
        engine = self.engine = node.engine
        self.clock = clock
        engine.begin_batch()
        self.session = engine.connect(Address("127.0.0.1:50000", "127.0.0.1:6379", 10))

    def another(self) -> EngineClient:
        """Return a second connection to the same engine."""
        return EngineClient(self.node, self.clock)

    def raw(self, data: bytes) -> bytes:
        """Feed bytes to the engine, and return all bytes sent back to this client."""
        self.engine.begin_batch()
        self.engine.feed(self.session, data)
        self.engine.end_batch()
        self.engine.take_output()
        return self.take()

    def take(self) -> bytes:
        """Return the bytes sent to this client since the last call."""
        wire = b"".join(self.session.out)
        self.session.out.clear()
        self.session.measured_bytes = self.session.measured_pieces = 0  # as in ``take_output``
        return wire

    def send(self, *args: Any) -> None:
        """Send a command without reading the reply (see ``replies``)."""
        self.engine.begin_batch()
        self.engine.feed(self.session, encode_command(to_argv(args)))
        self.engine.end_batch()

    def tick(self, duration_ms: int = 0) -> None:
        """Advance the clock and run the timers that are due."""
        self.clock.advance(duration_ms)
        self.engine.begin_batch()
        self.engine.end_batch()

    def replies(self) -> list[Any]:
        """Return all replies and pushes received since the last call."""
        data, at, found = self.take(), 0, []
        while at < len(data):
            reply, at = parse_reply(data, at)
            found.append(reply)
        return found

    def __call__(self, *args: Any) -> Any:
        self.send(*args)
        found = self.replies()
        assert len(found) == 1, f"{args!r} got {found!r}"
        return found[0]


def new_node(**settings: Any) -> tuple[DataNode, ManualClock]:
    """Return a data node with the full command table and the given settings, and its clock."""
    from pyredis.commands.table import command_table
    from pyredis.config.config import Config

    clock = ManualClock()
    config = Config()
    config.announced_version = settings.pop("announced_version", config.announced_version)
    if settings:
        config.set([(name.replace("_", "-"), str(value)) for name, value in settings.items()])
    return DataNode(Engine(config, clock, random.Random(1), command_table())), clock


def new_client(**settings: Any) -> EngineClient:
    """Return a client of a fresh data node."""
    return EngineClient(*new_node(**settings))


class ServerProcess:
    """A server process for tests, with DEBUG enabled. Its clients preserve RESP reply types."""

    def __init__(self, program: local.Program, *options: str, **popen_options: Any) -> None:
        files = 1 if options and not options[0].startswith("-") else 0
        options = (*options[:files], "--enable-debug-command", "yes", *options[files:])
        self.server = local.LocalServer(*options, program=program, **popen_options)
        self.port, self.folder = self.server.port, str(self.server.folder)
        self.server.launch()
        self.process = self.server.popen

    def client(self, timeout_s: float = 20.0) -> WireClient:
        """Return a new connection."""
        return WireClient(self.port, timeout_s)

    def close(self) -> None:
        """Kill the process and remove its directory."""
        self.server.close()
        if self.process.stdout is not None:
            self.process.stdout.close()


class RedisProcess(ServerProcess):
    """A redis-server that accepts connections: ``program``, or else the one on the path.

    ``within`` is a prefix for its command line.
    """

    def __init__(self, *options: str, program: str = "", within: Sequence[str] = ()) -> None:
        command = (*within, program) if program else (*within, *local.REDIS)
        super().__init__(
            command, "--save", "", *options, stdout=subprocess.DEVNULL, env={"TZ": "UTC"}
        )
        try:  # not until it is ready: some tests watch it load
            local.wait_until(lambda: is_listening(self.server.target), poll_s=0.002)
        except local.WaitTimeoutError:
            self.close()
            raise


class PyredisProcess(ServerProcess):
    """A pyredis-server whose log is read from a pipe, so that tests can wait for its lines."""

    def __init__(
        self,
        *options: str,
        stdin: bytes | None = None,
        wait: bool = True,
        within: Sequence[str] = (),
    ) -> None:
        source = subprocess.DEVNULL if stdin is None else subprocess.PIPE
        program = (*within, *local.PYREDIS)
        super().__init__(program, *options, stdin=source, stdout=subprocess.PIPE, cwd=ROOT)
        if stdin is not None and self.process.stdin is not None:
            self.process.stdin.write(stdin)
            self.process.stdin.close()
        self.log = ""
        if wait:
            self.wait_for("Ready to accept connections")

    def wait_for(self, text: str) -> None:
        """Read the log until it contains ``text``. Fails if the process exits first."""
        assert self.process.stdout is not None
        while text not in self.log:
            line = self.process.stdout.readline().decode("utf-8", "replace")
            assert line, f"the server exited without logging {text!r}:\n{self.log}"
            self.log += line

    def finish(self, timeout_s: float = 20.0) -> int:
        """Wait for the process to exit by itself, and return its exit status."""
        output, _ = self.process.communicate(timeout=timeout_s)
        self.log += output.decode("utf-8", "replace")
        return self.process.returncode


class DifferentialClient:
    """Sends each command to both redis-server and pyredis, and asserts that the replies
    are equal.
    """

    def __init__(self, real: WireClient, ours: EngineClient) -> None:
        self.real = real
        self.ours = ours

    def __call__(self, *args: Any) -> Any:
        expected = self.real(*args)
        got = self.ours(*args)
        assert got == expected, f"{args!r}: redis {expected!r}, ours {got!r}"
        assert type(got) is type(expected), f"{args!r}: redis {expected!r}, ours {got!r}"
        return got

    def another(self) -> DifferentialClient:
        """Return a second connection to each of the two servers."""
        return DifferentialClient(
            WireClient(self.real.socket.getpeername()[1]), self.ours.another()
        )

    def messages(self, count: int, *args: Any) -> list[Any]:
        """Send a command, if one is given, then read and compare the given number of messages."""
        if args:
            self.real.send(*args)
            self.ours.send(*args)
        expected = [self.real.read() for _ in range(count)]
        got = self.ours.replies()
        assert got == expected, f"{args!r}: redis {expected!r}, ours {got!r}"
        return got

    def block(self, other: DifferentialClient, *args: Any) -> None:
        """Send a blocking command on another connection, and return once it has blocked."""
        client_id = other.real("CLIENT", "ID")
        other.messages(0, *args)
        while b" flags=b " not in self.real("CLIENT", "LIST", "ID", client_id):
            pass  # Redis reads its connections in any order

    def unordered(self, *args: Any) -> Any:
        """Send a command to both servers, and compare the replies ignoring the order of
        elements.
        """
        expected, got = self.real(*args), self.ours(*args)
        assert _sorted(got) == _sorted(expected), f"{args!r}: redis {expected!r}, ours {got!r}"
        return got


def _sorted(reply: Any) -> Any:
    if isinstance(reply, tuple):
        return (reply[0], sorted(reply[1], key=repr))
    return sorted(reply, key=repr) if isinstance(reply, list) else reply


class Listener:
    """A stand-in for a replica that passes each propagated (database, request) to a callback."""

    def __init__(
        self,
        callback: Callable[[list[tuple[int, tuple[bytes, ...]]]], object],
        kind: str = "replicas",
    ) -> None:
        self.kind = kind
        self._callback = callback

    def take(self, db_index: int, wire: bytes, head: bytes = b"") -> None:
        reader = RequestReader()
        reader.receive(head + wire)
        commands = []
        while (argv := reader.next(1 << 29, authenticated=True)) is not None:
            commands.append((db_index, tuple(argv)))
        self._callback(commands)
