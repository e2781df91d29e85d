"""Processes of pyredis and of redis-server for replication tests, and a mixed write load.

    servers = Servers()
    primary, replica = servers.start("ours"), servers.start("real")
    replica("REPLICAOF", "127.0.0.1", primary.port)
    servers.wait_in_sync(primary, replica)

``Load`` writes values of all types, so that errors in replication show in the digests. ``CutProxy``
is a proxy between two servers that cuts the connection after a number of bytes.
"""

import contextlib
import random
import select
import socket
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from pyredis import local
from pyredis.protocol.client.info import parse_info
from tests.support import WireClient

HOST = "127.0.0.1"
_COMMON = (
    *("--save", ""),
    *("--enable-debug-command", "yes"),
    *("--repl-diskless-sync-delay", "0"),
    *("--repl-backlog-size", "64mb"),
)


class Server(local.LocalServer):
    """A running pyredis or redis-server. Call it like a client; it reconnects if necessary."""

    def __init__(self, kind: str, *options: str, folder: Path | None = None) -> None:
        program = local.PYREDIS if kind == "ours" else local.REDIS
        super().__init__(*_COMMON, *options, program=program, folder=folder, env={"TZ": "UTC"})
        self.kind = kind
        self._wire: WireClient | None = None
        self.start()

    def start(self, *more: str) -> None:
        """Start the process, with more options for this run, and wait until it is ready."""
        command = self.command
        self.command = [*command, *more]
        super().start()
        self.command, self._wire = command, None

    def client(self) -> WireClient:
        """Return a new connection."""
        return WireClient(self.port, 20)

    def __call__(self, *args: Any) -> Any:
        if self._wire is not None:
            with contextlib.suppress(OSError):
                return self._wire(*args)
        self._wire = self.client()
        return self._wire(*args)

    def info(self, section: str = "replication") -> dict[str, str]:
        """Return a section of INFO, over the connection that the test may have authenticated."""
        return parse_info(self("INFO", section))

    def stat(self, name: str) -> int:
        return int(self.info("stats")[name])

    def follow(self, other: Server | CutProxy) -> Any:
        return self("REPLICAOF", HOST, other.port)

    def digest(self) -> bytes:
        return bytes(self("DEBUG", "DIGEST"))

    @property
    def link_up(self) -> bool:
        return self.info().get("master_link_status") == "up"

    @property
    def offset(self) -> int:
        info = self.info()
        return int(info.get("slave_repl_offset", info["master_repl_offset"]))


class Servers:
    """All servers of a test."""

    def __init__(self) -> None:
        self.servers: list[Server] = []
        self.proxies: list[CutProxy] = []

    def start(self, kind: str, *options: str) -> Server:
        server = Server(kind, *options)
        self.servers.append(server)
        return server

    def proxy(self, server: Server, cut_after: int) -> CutProxy:
        proxy = CutProxy(server.port, cut_after)
        self.proxies.append(proxy)
        return proxy

    def close(self) -> None:
        for proxy in self.proxies:
            proxy.close()
        for server in self.servers:
            server.close()

    def wait_links(self, *servers: Server, limit_s: float = 20) -> None:
        """Wait until the links of these replicas are up."""
        wait_until(lambda: all(each.link_up for each in servers), limit_s, self.describe_logs)

    def wait_in_sync(self, primary: Server, *replicas: Server, limit_s: float = 20) -> None:
        """Wait until all links are up and all offsets and digests are equal."""
        self.wait_links(*replicas, limit_s=limit_s)

        def in_sync() -> bool:
            if any("state=wait" in str(each.info()) for each in (primary, *replicas)):
                return False
            offset = primary.offset
            return all(each.offset == offset for each in replicas) and primary.offset == offset

        wait_until(in_sync, limit_s, self.describe_logs)
        wait_until(
            lambda: len({each.digest() for each in (primary, *replicas)}) == 1,
            10,
            self.describe_logs,
        )

    def describe_logs(self) -> str:
        return "\n".join(
            f"== {each.kind} {each.port}\n" + "\n".join(each.read_log().splitlines()[-25:])
            for each in self.servers
        )


def wait_until(
    met: Callable[[], object], limit_s: float = 10, describe: Callable[[], str] = str
) -> None:
    """Wait until a condition holds; fail after a few seconds."""
    try:
        local.wait_until(met, limit_s)
    except local.WaitTimeoutError as error:
        raise AssertionError(f"{error}\n{describe()}") from None


class CutProxy:
    """A TCP proxy that cuts one connection, after ``cut_after`` bytes from the server.

    The lab's proxy cannot do that: its faults happen at a time, not at a byte.
    """

    def __init__(self, target_port: int, cut_after: int) -> None:
        self.has_cut = False
        self._target_port, self._cut_after = target_port, cut_after
        self._listener = socket.create_server((HOST, 0))
        self.port: int = self._listener.getsockname()[1]
        self._is_closed = False
        self._thread = threading.Thread(target=self._serve, daemon=True)
        self._thread.start()

    def close(self) -> None:
        self._is_closed = True
        self._thread.join(5)
        self._listener.close()

    def _serve(self) -> None:
        """Serve one connection at a time, which is all that a replica needs."""
        while self._wait_for_input(self._listener):
            with (
                contextlib.suppress(OSError),
                self._listener.accept()[0] as client,
                socket.create_connection((HOST, self._target_port)) as server,
            ):
                self._forward(client, server)

    def _forward(self, client: socket.socket, server: socket.socket) -> None:
        bytes_left = self._cut_after
        while (source := self._wait_for_input(client, server)) and (data := source.recv(1 << 16)):
            if source is client:
                server.sendall(data)
            elif self.has_cut or len(data) < bytes_left:
                client.sendall(data)
                bytes_left -= len(data)
            else:
                client.sendall(data[:bytes_left])
                self.has_cut = True
                return

    def _wait_for_input(self, *sockets: socket.socket) -> socket.socket | None:
        """Return one of the sockets once it is readable, or None once the proxy is closed."""
        while not self._is_closed:
            if readable := select.select(sockets, [], [], 0.05)[0]:
                return readable[0]
        return None


class Load:
    """Seeded random writes of every type to one server."""

    def __init__(self, server: Server, seed: int = 1, expires: bool = True) -> None:
        """Prepare a random write load on ``server``.

        Without ``expires``, no key gets a TTL, so the server generates no writes of its own.
        """
        self.server = server
        self.rng = random.Random(seed)
        self.count = 0
        self._client: WireClient | None = None
        self._expires = expires

    def run(self, duration_s: float) -> int:
        """Write for the given time, and return the number of commands."""
        end, before = time.monotonic() + duration_s, self.count
        while time.monotonic() < end:
            self.some()
        return self.count - before

    def some(self, count: int = 50) -> None:
        """Write a few commands in a pipeline. Error replies are expected and ignored."""
        commands = [command for _ in range(count) for command in self._make()]
        for last in (False, True):
            try:
                if self._client is None:
                    self._client = self.server.client()
                for command in commands:
                    self._client.send(*command)
                for _ in commands:
                    self._client.read()
                break
            except OSError:
                self._client = None
                if last:
                    raise
        self.count += len(commands)

    def _make(self) -> list[tuple[Any, ...]]:
        rng = self.rng
        key = f"k{rng.randrange(60)}"
        other = f"k{rng.randrange(60)}"
        word = "w" * rng.choice((1, 5, 30, 200)) + str(rng.randrange(100))
        number = rng.randrange(-100, 100)
        simple: list[tuple[Any, ...]] = [
            ("SET", key, word),
            ("SET", key, word, "PX", rng.randrange(1, 400)),
            ("SETRANGE", f"s{key}", rng.randrange(50), word),
            ("APPEND", f"s{key}", word),
            ("INCRBY", f"n{key}", number),
            ("INCRBYFLOAT", f"f{key}", number / 7),
            ("GETEX", key, "PX", rng.randrange(1, 400)),
            ("PEXPIRE", rng.choice((f"l{key}", f"h{key}", f"z{key}")), rng.randrange(1, 500)),
            ("PERSIST", key),
            ("RPUSH", f"l{key}", word, number),
            ("LPOP", f"l{key}", 2),
            ("LMOVE", f"l{key}", f"l{other}", "LEFT", "RIGHT"),
            ("LINSERT", f"l{key}", "BEFORE", word, "x"),
            ("SADD", f"t{key}", number, word),
            ("SPOP", f"t{key}", rng.randrange(3)),
            ("SINTERSTORE", f"t{key}", f"t{other}", "tk1"),
            ("HSET", f"h{key}", word, number, "f", word),
            ("HINCRBYFLOAT", f"h{key}", "pi", "0.1"),
            ("HDEL", f"h{key}", word),
            # The digests of Redis 7.0 and 8.8 would differ for a score such as a third.
            ("ZADD", f"z{key}", number / 4, word),
            ("ZINCRBY", f"z{key}", number, word),
            ("ZPOPMIN", f"z{key}"),
            ("ZUNIONSTORE", f"z{other}", 2, f"z{key}", f"t{key}"),
            ("GEOADD", f"g{key}", number, number / 2, word),
            ("XADD", f"x{key}", "MAXLEN", "~", 50, "*", word, number),
            ("XGROUP", "CREATE", f"x{key}", "g", "0"),
            ("XREADGROUP", "GROUP", "g", "c", "COUNT", 3, "STREAMS", f"x{key}", ">"),
            ("XAUTOCLAIM", f"x{key}", "g", "d", 0, "0"),
            ("XTRIM", f"x{key}", "MINID", "5"),
            ("PFADD", f"p{key}", word, number),
            ("PFMERGE", f"p{key}", f"p{other}"),
            ("SETBIT", f"b{key}", abs(number), 1),
            ("BITFIELD", f"b{key}", "INCRBY", "u8", "#3", number),
            ("DEL", rng.choice((key, f"l{key}", f"t{key}", f"h{key}", f"z{key}", f"x{key}"))),
            ("UNLINK", f"l{other}"),
            ("RENAME", key, other),
            ("COPY", f"l{key}", f"l{other}", "REPLACE"),
            ("MOVE", f"h{key}", rng.randrange(4)),
            ("SORT", f"l{key}", "ALPHA", "STORE", f"l{other}"),
            ("SELECT", rng.randrange(4)),
            ("PUBLISH", "news", word),
        ]
        draw = rng.random()
        if not self._expires:
            simple = [each for each in simple if not {"PX", "PEXPIRE"}.intersection(each)]
        if draw < 0.9:
            return [rng.choice(simple)]
        if draw < 0.95:
            inner = [rng.choice(simple) for _ in range(rng.randrange(1, 6))]
            return [("MULTI",), *inner, ("EXEC",)]
        if draw < 0.98:
            script = (
                "redis.call('incr', KEYS[1]) if tonumber(ARGV[1]) > 0 then "
                "redis.call('rpush', KEYS[2], ARGV[1], redis.call('time')[2]) "
                "redis.call('sadd', 'random', math.random(1000)) end "
                "return redis.call('spop', 'random')"
            )
            return [("EVAL", script, 2, f"n{key}", f"l{key}", number)]
        if draw < 0.99:
            name = f"lib{rng.randrange(4)}"
            code = (
                f"#!lua name={name}\nredis.register_function('{name}', function(keys) "
                f"return redis.call('incrby', 'by{name}', {abs(number)}) end)"
            )
            return [("FUNCTION", "LOAD", "REPLACE", code), ("FCALL", name, 0)]
        if draw < 0.999:
            return [("SWAPDB", rng.randrange(4), rng.randrange(4))]
        return [("FLUSHDB", rng.choice(("SYNC", "ASYNC")))]
