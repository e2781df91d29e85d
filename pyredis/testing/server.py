"""``Server``: a complete server inside a test, with a real port, a movable clock and faults."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Mapping
from typing import Any
from urllib.parse import quote

from pyredis.base.starting import importing, load
from pyredis.node.node import Node
from pyredis.server.assembly import DataKind, NodeKind
from pyredis.testing import current
from pyredis.testing.clock import Time
from pyredis.testing.connections import Closing, Endpoint
from pyredis.testing.directives import check_seed, config_text, settings_of
from pyredis.testing.errors import UsageError, require
from pyredis.testing.faults import Fault, Faults, Kind
from pyredis.testing.listener import Port, Socket, SocketLinks, bind, bind_unix
from pyredis.testing.node import HOST, InProcessNode, read_file
from pyredis.testing.order import Order
from pyredis.testing.recorder import Command
from pyredis.testing.runtime import Runtime


class ServerHandle(Endpoint):
    """The public interface of a node with a real port: of a ``Server``, or of a group's node."""

    def __init__(
        self,
        runtime: Runtime,
        sock: Socket,
        host: str,
        settings: Mapping[str, Any],
        make_kind: Callable[[], NodeKind[Node]] = DataKind,
    ) -> None:
        """Configure a node for ``sock``, which is bound to ``host``. ``_start`` boots it."""
        super().__init__()
        self._runtime = runtime
        self._sock = sock
        self._host = HOST if host in ("0.0.0.0", "", "localhost") else host
        self._port = sock.getsockname()[1]
        self._uses_tls = "tls-cert-file" in settings
        settings = {**settings, "bind": host or "*", "port": self._port}
        if self._uses_tls:
            settings = {"tls-auth-clients": "no", **settings, "port": 0, "tls-port": self._port}
        self._node = InProcessNode(runtime, config_text(settings), make_kind)
        if acl_file := settings.get("aclfile"):
            self._node.initial_files[str(acl_file)] = read_file(acl_file)

    def _start(self) -> None:
        node = self._node
        with self._runtime.lock:
            node.start()
            config = node.engine.config
            self._login = {"password": config.requirepass or None}
            context = None
            if self._uses_tls:
                tls = load("pyredis.server.net.tls")
                try:
                    context = tls.server_context(config)
                except tls.TLSError as error:
                    raise UsageError(f"{str(error).rstrip('!.')}.") from None
                self._login |= {"ssl": True, "ssl_ca_certs": config.tls_ca_cert_file or None}
                if config.show("tls-auth-clients") == "yes":
                    # Like a replica, a client presents the server's own certificate.
                    self._login["ssl_certfile"] = config.tls_cert_file
                    self._login["ssl_keyfile"] = config.tls_key_file
            Port(node, self._sock, context).set_mode("accept")
            current.servers[self._port] = self
        scheme = "rediss" if self._uses_tls else "redis"
        # Without a user name, redis-cli 7.0 would log in as the user "".
        password = quote(config.requirepass, safe="", errors="surrogateescape")
        login = f"default:{password}@" if password else ""
        host = f"[{self._host}]" if ":" in self._host else self._host
        self._url = f"{scheme}://{login}{host}:{self._port}/0"

    def _check_open(self) -> None:
        self._runtime.check_open()

    @property
    def time(self) -> Time:
        """The server's clock: ``server.time.advance(seconds=60)`` and ``server.time.now()``."""
        return self._runtime.time

    @property
    def faults(self) -> Faults:
        """Failures on demand, such as ``server.faults.lose_next_reply()``; see ``Faults``."""
        return self._node.faults

    @property
    def commands(self) -> list[Command]:
        """The last 100 commands from all clients, oldest first, including their handshakes.

        Commands that a script calls are not listed. The list is still available after ``close``.
        """
        with self._runtime.lock:
            self._runtime.catch_up()
            return self._node.commands

    @property
    def log(self) -> list[str]:
        """The last 200 lines of the server's log."""
        with self._runtime.lock:
            return list(self._node.log)

    def restart(self, *, keep_data: bool = True) -> None:
        """Stop the server if it is running, and start it again on the same port.

        As in a real restart, connections close, and cached scripts, users added by ACL SETUSER and
        settings changed by CONFIG SET are lost.

        Args:
            keep_data: If true, a running server saves its data and loads it again; after SHUTDOWN
                or ``kill``, it loads what is on its disk. If false, it comes back empty.

        Raises:
            UsageError: The server cannot save its data or cannot start, or it has been closed.
        """
        with self._runtime.changing():
            self._node.report_fault("restart" if keep_data else "restart without data")
            if not keep_data:
                self._node.erase()
            self._node.restart()

    def kill(self) -> None:
        """Crash the server. It refuses connections until ``restart``.

        Only what the server has persisted survives: the last snapshot, or the append-only file.

        Raises:
            UsageError: The server has been closed.
        """
        with self._runtime.changing():
            self._node.report_fault("kill")
            self._node.kill()


class Server(ServerHandle, Closing):
    """A server in the process of the test. It runs from its creation until ``close``.

    Use it in ``with`` or ``async with``::

        with Server(maxmemory="10mb") as server:
            client = server.client(decode_responses=True)
            client.set("session", "abc", ex=3600)
            server.time.advance(hours=2)
            assert client.get("session") is None

    Subprocesses and programs in other languages reach the same data at ``url``. The server's files
    (RDB, AOF, redis.conf) are in memory. A background thread serves the port. REPLICAOF and
    MIGRATE reach other servers over TCP, without TLS; for failovers, see ``SentinelGroup``.

    Args:
        password: The password of the default user. ``client()`` and ``url`` include it.
        users: ACL users, as ``{"reader": "on >secret ~* +@read"}``.
        tls: Serve only TLS, with a temporary certificate for 127.0.0.1 and localhost that
            ``ca_file`` verifies. This needs the extra ``tls``. To use your own certificate, give
            ``tls_cert_file``, ``tls_key_file`` and ``tls_ca_cert_file`` instead. Clients need no
            certificate unless ``tls_auth_clients`` is given.
        host: The address to listen on.
        port: The port to listen on; by default a free one.
        seed: Decides the order of unordered replies, such as those of KEYS; by default random.
        config: Directives of redis.conf, as ``{"maxmemory-policy": "allkeys-lru"}``.
        **directives: More directives, with underscores for hyphens: ``appendonly=True``. With
            ``unixsocket=path``, the server listens there, too.

    Raises:
        UsageError: An option or a directive is unknown or invalid, or the port is taken.
        ImportError: ``tls`` needs trustme, which is not installed.
    """

    def __init__(
        self,
        *,
        password: str | None = None,
        users: Mapping[str, str] | None = None,
        tls: bool = False,
        host: str = HOST,
        port: int = 0,
        seed: int | None = None,
        config: Mapping[str, Any] | None = None,
        **directives: Any,
    ) -> None:
        settings = settings_of(password, users, {**(config or {}), **directives})
        host = settings.pop("bind", host)
        port = settings.pop("port", port)
        if (tls_port := settings.pop("tls-port", 0)) not in (None, 0, "0"):
            if not tls and "tls-cert-file" not in settings:
                raise UsageError("A tls-port needs tls=True or a tls-cert-file.")
            port = tls_port
        if not isinstance(host, str) or " " in host:
            raise UsageError(f"A server listens on one address, not on {host!r}.")
        if isinstance(port, str) and port.isdecimal():
            port = int(port)
        self._order = Order()
        self._order.given_seed = check_seed(seed)
        with contextlib.ExitStack() as cleanup:
            sock = cleanup.enter_context(bind(host, port))
            if tls and "tls-cert-file" not in settings:
                settings |= issue_certificate(cleanup, host)
            super().__init__(Runtime(self._order), sock, host, settings)
            self._fault_owner = self._runtime
            self._node.host = SocketLinks(self._node)
            cleanup.callback(self._runtime.dismantle)
            cleanup.callback(self._close_clients)
            cleanup.callback(self._runtime.close)
            cleanup.callback(self._end_retries)
            with self._runtime.lock:
                self._start()
                if path := settings.get("unixsocket"):
                    with importing():  # for the real functions
                        path = os.path.abspath(os.fsdecode(path))
                    Port(self._node, bind_unix(path)).set_mode("accept")
                    current.servers[path] = self
                self._runtime.run()
            self._cleanup = cleanup.pop_all()

    @property
    def seed(self) -> int:
        """The seed that decides the order of unordered replies, such as those of KEYS."""
        return self._order.seed

    def pause(self, *, optional: bool = False) -> Fault:
        """Make the server hang until ``resume``; the same as ``faults.hang``.

        Args:
            optional: Do not fail the test if no client has to wait for the server.

        Raises:
            UsageError: The server has been killed or closed.
        """
        return self.faults.hang(optional=optional)

    def resume(self) -> None:
        """Continue after ``pause``, starting with the commands that have arrived meanwhile."""
        for fault in self._node.armed_of(Kind.PAUSE):
            fault.end()

    def reset(self, *, keep_connections: bool = False) -> None:
        """Return to the state of a new server with the same options and port.

        Unlike FLUSHALL, this also discards scripts, functions, users, changed settings, statistics,
        faults, the recorded commands and advanced time. The faults are checked after the reset.

        Args:
            keep_connections: Leave the connections open, with their subscriptions. They are closed
                nevertheless if the server has been restarted, or has executed an administrative
                command such as CONFIG SET.

        Raises:
            UsageError: The server has been closed.
            MissedFault: A fault has never fired. If a fault's action or ``where`` has raised an
                exception, that is raised instead.
        """
        with self._runtime.changing():
            self._runtime.clock.rewind()
            self._node.reset(keep_connections=keep_connections)
        self.faults.check()

    def close(self) -> None:
        """Stop the server and release its port, thread and files. A second call does nothing.

        The faults are checked after the server has stopped.

        Raises:
            MissedFault: A fault has never fired. If a fault's action or ``where`` has raised an
                exception, that is raised instead.
        """
        self._cleanup.close()
        self.faults.check()

    def __exit__(self, error_type: object, error: BaseException | None, traceback: object) -> None:
        if isinstance(error, AssertionError) and self._order.has_shuffled and current.seed is None:
            error.add_note(f"Server(seed={self.seed}) repeats the order of unordered replies.")
        super().__exit__(error_type, error, traceback)

    def __repr__(self) -> str:
        state = "closed" if self._runtime.closed else f"{self._host}:{self._port}"
        return f"<pyredis.testing.Server {state}>"


def issue_certificate(cleanup: contextlib.ExitStack, host: str) -> dict[str, Any]:
    """Return the directives for a new certificate, in temporary files that ``cleanup`` removes."""
    with importing():  # for the real functions
        authority = require("trustme", "The option tls=True").CA()
        folder = load("tempfile").mkdtemp(prefix="pyredis-")
        cleanup.callback(importing()(load("shutil").rmtree), folder)
        ca_file, own_file = (os.path.join(folder, name) for name in ("ca.pem", "server.pem"))
        authority.cert_pem.write_to_path(ca_file)
        certificate = authority.issue_cert(*{HOST, "localhost", host or HOST})
        certificate.private_key_and_cert_chain_pem.write_to_path(own_file)
    return {"tls-cert-file": own_file, "tls-key-file": own_file, "tls-ca-cert-file": ca_file}
