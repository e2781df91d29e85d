"""The ports on which a server accepts clients, and their changes while it runs.

A server may listen on a TCP port, a TLS port and a Unix socket. CONFIG SET can move the first two,
and can replace the certificates. Neither affects the clients that are connected already.
"""

import asyncio
import contextlib
import os
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from pyredis.config.config import TABLE, Config, ConfigError
from pyredis.server.net.listeners import Listener, ListenError, listen_tcp, listen_unix
from pyredis.server.net.tls import Contexts, TLSError

if TYPE_CHECKING:
    from pyredis.engine.engine import LogFn

_RELOADS_TLS = {row.name for row in TABLE if row.name.startswith("tls-")} - {
    "tls-port",
    "tls-auth-clients",
    "tls-auth-clients-user",
    "tls-auto-reload-interval",
}
"""The directives for which CONFIG SET reads the TLS files again, as in Redis."""


class ClientPorts:
    """Keeps a server's listening sockets and certificates as its configuration describes them."""

    def __init__(
        self,
        config: Config,
        tls: Contexts,
        loop: asyncio.AbstractEventLoop,
        log: LogFn,
        accept: Callable[[Listener], None],
        now_ms: int,
    ) -> None:
        """The loop will call ``accept`` when a client connects. ``now_ms`` is monotonic."""
        self.config = config
        self.tls = tls
        self.loop = loop
        self.log = log
        self._accept = accept
        self.listeners: list[Listener] = []
        self._tcp_bound: tuple[tuple[str, ...], int] | None = None  # (bind, port) of the listeners
        self._tls_loaded_ms = now_ms

    def open(self) -> None:
        """Listen as configured. Raises ListenError or TLSError, leaving nothing open."""
        config = self.config
        try:
            self.tls.load()
            if config.port:
                self._listen(self._open_tcp(config.port))
            if config.tls_port:
                self._listen(self._open_tcp(config.tls_port, tls=True))
            if config.unixsocket:
                mode, group = config.unixsocketperm, config.unixsocketgroup
                self._listen([listen_unix(config.unixsocket, mode, config.tcp_backlog, group)])
            if not self.listeners:
                raise ListenError("Configured to not listen anywhere, exiting.")
        except ListenError, TLSError:
            self.close()
            raise
        self._tcp_bound = (config.bind, config.port)
        for name, problem in (
            ("port", "Unable to listen on this port. Check server logs."),
            ("bind", "Failed to bind to specified addresses."),
        ):
            config.subscribe((name,), partial(self._relisten_tcp, problem))
        config.subscribe(_RELOADS_TLS, partial(self._update_tls, self.tls.load))
        config.subscribe(("tls-port", "tls-auth-clients"), self._relisten_tls)

    def close(self, keep: Callable[[Listener], bool] = lambda listener: False) -> None:
        """Close all listeners, except those for which ``keep`` returns True."""
        for listener in [listener for listener in self.listeners if not keep(listener)]:
            self.listeners.remove(listener)
            self.loop.remove_reader(listener.sock.fileno())
            listener.sock.close()
            if listener.path:
                self.log("notice", "Removing the unix socket file.")
                with contextlib.suppress(FileNotFoundError):
                    os.unlink(listener.path)

    def kinds(self) -> list[str]:
        """Return the kinds of listeners that are open: "tcp", "tls" and "unix"."""
        kinds = (
            "unix" if listener.path else "tls" if listener.tls else "tcp"
            for listener in self.listeners
        )
        return list(dict.fromkeys(kinds))

    def _open_tcp(self, port: int, *, tls: bool = False) -> list[Listener]:
        config = self.config
        return listen_tcp(
            config.bind,
            port,
            config.tcp_backlog,
            tls=tls,
            mark=config.socket_mark_id,
            on_skipped=partial(self.log, "warning"),
        )

    def _listen(self, listeners: list[Listener]) -> None:
        for listener in listeners:
            self.listeners.append(listener)
            self.loop.add_reader(listener.sock.fileno(), self._accept, listener)

    # Changes while the server runs

    def _relisten_tcp(self, problem: str) -> None:
        """Reopen the TCP listeners after CONFIG SET ``port`` or ``bind``, new ones first.

        Raises ConfigError with the text ``problem``. If the port is unchanged, the old listeners
        have already been closed by then.
        """
        config = self.config
        if self._tcp_bound == (config.bind, config.port):
            return  # a failed CONFIG SET was rolled back; the listeners already match
        fresh: list[Listener] = []
        if any(
            listener.sock.getsockname()[1] == config.port
            for listener in self.listeners
            if not listener.path and not listener.tls
        ):
            # An address cannot be bound twice, so the old sockets have to go first.
            self.close(keep=lambda listener: bool(listener.path) or listener.tls)
            self._tcp_bound = None
        try:
            if config.port:
                fresh = self._open_tcp(config.port)
        except ListenError as error:
            self.log("warning", str(error))
            raise ConfigError(problem) from error
        self.close(keep=lambda listener: bool(listener.path) or listener.tls)
        self._listen(fresh)
        self._tcp_bound = (config.bind, config.port)

    def _update_tls(self, update: Callable[[], None]) -> None:
        """Change the TLS contexts for CONFIG SET. Raises ConfigError."""
        try:
            update()
        except TLSError as error:
            self.log("warning", str(error))
            raise ConfigError("Unable to update TLS configuration. Check server logs.") from error

    def _relisten_tls(self) -> None:
        """Apply CONFIG SET of the TLS port's settings; reopen the listeners on a new port."""
        config = self.config
        self._update_tls(self.tls.apply_port_settings)
        if not config.tls_port:
            self.close(keep=lambda listener: not listener.tls)
            return
        ports = {listener.sock.getsockname()[1] for listener in self.listeners if listener.tls}
        if ports != {config.tls_port}:
            try:
                fresh = self._open_tcp(config.tls_port, tls=True)
            except ListenError as error:
                raise ConfigError("Unable to listen on this port. Check server logs.") from error
            self.close(keep=lambda listener: not listener.tls)
            self._listen(fresh)

    def reload_certificates_if_due(self, now_ms: int) -> None:
        """Read the certificates again every ``tls-auto-reload-interval`` seconds."""
        interval_ms = 1000 * self.config.tls_auto_reload_interval
        if 0 < interval_ms <= now_ms - self._tls_loaded_ms:
            self._tls_loaded_ms = now_ms
            try:
                self.tls.load()
            except TLSError as error:
                self.log("warning", f"{error}. The previous certificates stay in use.")
