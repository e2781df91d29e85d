"""Mixins that make the connections and clients of redis-py or valkey-py use an in-process node.

This module imports neither library. ``redis_clients.py`` and ``valkey_clients.py`` combine the
mixins with the library's classes. The arguments of those classes differ between versions, so they
are discovered from the installed version's signatures.
"""

from __future__ import annotations

import functools
from collections.abc import Collection
from importlib import import_module
from inspect import signature
from typing import TYPE_CHECKING, Any, ClassVar, Final, Self

from pyredis.testing import current
from pyredis.testing.connections import Endpoint, client_parameters, set_default_driver_info
from pyredis.testing.directives import Version
from pyredis.testing.errors import UsageError
from pyredis.testing.fakes.server import FakeServer
from pyredis.testing.fakes.transport import MemorySocket, MemoryStream

if TYPE_CHECKING:
    from pyredis.testing.channel import Channel
    from pyredis.testing.node import InProcessNode

_EMULATED_ERROR: Final = "FakeRedis is emulating a connection error."


class _Connection:
    """The part of a connection that is the same with and without asyncio."""

    if TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any: ...  # the library's class has the rest

    library_error: ClassVar[type[Exception]]  # the library's ConnectionError

    def _node(self) -> InProcessNode | None:
        """Return the node to connect to, or None to use a real socket."""
        raise NotImplementedError

    def _check_reachable(self) -> None:
        """Raise the library's ConnectionError if the test has made the server unreachable."""

    @staticmethod
    def _open_channel(node: InProcessNode) -> Channel:
        with node.runtime.lock:
            node.runtime.check_open()
            channel = node.connect()
            node.runtime.run()
        return channel


class SyncTransport(_Connection):
    """Replaces the socket of a blocking connection."""

    def _connect(self) -> Any:
        node = self._node()
        if node is None:
            return super()._connect()  # type: ignore[misc]
        return MemorySocket(self._open_channel(node), self._check_reachable, self.socket_timeout)

    def connect(self, *args: Any, **kwargs: Any) -> None:
        """Connect if necessary. A pool calls this before every command.

        Args:
            *args: Passed to the library's method.
            **kwargs: Passed to the library's method.

        Raises:
            redis.ConnectionError: The server is not ``connected``, is down, or refuses connections.
            redis.TimeoutError: The server ignores connections.
            UsageError: The server has been closed.
        """
        if self._sock is None:
            super().connect(*args, **kwargs)  # type: ignore[misc]

    def can_read(self, timeout: float | None = 0) -> bool:
        """Return whether a reply can be read. Connect first if necessary; see ``connect``.

        Args:
            timeout: How long to wait for one, in seconds. None means no limit.

        Raises:
            UsageError: A finalizer or a signal handler has interrupted the server, and would wait
                for it.
        """
        if self._sock is None:
            self.connect()
        sock, parser = self._sock, self._parser
        if isinstance(sock, MemorySocket):
            # With hiredis, the library would poll a file descriptor, which this socket lacks.
            if (hiredis := getattr(parser, "_reader", None)) is not None:
                return bool(
                    hiredis.has_data()
                    or (sock.wait_readable(timeout) and parser.read_from_socket())  # raises at EOF
                )
            buffer = getattr(parser, "_buffer", None)
            if buffer is not None and not (buffer.unread_bytes() or sock.wait_readable(timeout)):
                return False  # the usual case, which costs the library an exception
        return bool(super().can_read(timeout))  # type: ignore[misc]


class AsyncTransport(_Connection):
    """Replaces the streams of an asynchronous connection."""

    _reader: Any
    _writer: Any

    async def _connect(self) -> None:
        node = self._node()
        if node is None:
            await super()._connect()  # type: ignore[misc]
        else:
            stream = MemoryStream(self._open_channel(node), self._check_reachable)
            self._reader = self._writer = stream

    async def can_read_destructive(self) -> bool:
        """Return whether there is unread input. Older pools call this before every command."""
        stream = self._reader
        hiredis = getattr(self._parser, "_reader", None)
        if isinstance(stream, MemoryStream) and hiredis is not None:
            # The library would suspend here while it holds the pool's lock. A second task would
            # then wait for that lock, which binds the lock to the current event loop.
            return bool(hiredis.has_data() or stream.at_eof() or stream._buffer)
        return bool(await super().can_read_destructive())  # type: ignore[misc]

    def __del__(self) -> None:
        # The library warns about an unclosed socket, but a channel holds no system resource.
        stream = getattr(self, "_writer", None)
        if isinstance(stream, MemoryStream):
            stream.close()
        elif finalize := getattr(super(), "__del__", None):
            finalize()


class ToFakeServer(_Connection):
    """Connects to a ``FakeServer``, and accepts the arguments of fakeredis' connections."""

    host: str
    port: int
    username: Any
    password: Any
    credential_provider: Any

    def __init__(
        self,
        *args: Any,
        server: FakeServer | Endpoint | None = None,
        version: Version = None,
        server_type: str = "redis",
        connected: bool = True,
        **options: Any,
    ) -> None:
        """Choose the server, without connecting yet.

        Args:
            *args: Positional arguments of the library's connection.
            server: A ``FakeServer`` or a ``Server``. By default the one at this host and port, or
                path; if there is none, a ``FakeServer`` is created.
            version: The release to announce; see ``FakeServer``.
            server_type: The product to announce; see ``FakeServer``.
            connected: The new value of ``FakeServer.connected``. Like ``version`` and
                ``server_type``, it applies only to a ``FakeServer`` that the address selects.
            **options: Keyword arguments of the library's connection. Unknown ones, such as those
                for TLS, are ignored.

        Raises:
            UsageError: The version or the server type is invalid.
        """
        path = options.get("path")
        options.setdefault("socket_timeout", None)  # as in fakeredis, a BLPOP may take any time
        known = _init_parameters(type(self).__mro__)
        set_default_driver_info(options, known, self.library_error)
        super().__init__(*args, **{name: options[name] for name in options if name in known})
        if path is not None:
            self.path = path
        if server is None and (path or self.host in ("127.0.0.1", "localhost", "::1")):
            server = current.servers.get(path or self.port)
        if server is None:
            server = FakeServer.at(path or f"{self.host}:{self.port}", version, server_type)
            server.connected = connected  # as in fakeredis, so an outage ends with its client
        self.server: FakeServer | Endpoint = server
        self._credentials = self.username, self.password, self.credential_provider

    def _node(self) -> InProcessNode | None:
        self._check_reachable()
        server: Any = self.server
        if not hasattr(server, "_node"):  # it is in another process
            self.host = server.host
            self.port = server.port
            return None
        node: InProcessNode = (
            server.started_node() if isinstance(server, FakeServer) else server._node
        )
        if any(self._credentials):
            # Programs pass their production credentials in tests, and fakeredis accepts them. So
            # the handshake omits them while the server has neither users nor a password.
            acl = node.parts.acl
            is_needed = not acl.open or len(acl.users) > 1
            credentials = self._credentials if is_needed else (None, None, None)
            self.username, self.password, self.credential_provider = credentials
        return node

    def _check_reachable(self) -> None:
        if isinstance(self.server, FakeServer) and not self.server.connected:
            raise self.library_error(_EMULATED_ERROR)


class FakeClient:
    """Gives a client the constructor of fakeredis' clients."""

    if TYPE_CHECKING:
        connection_pool: Any

    library_client: ClassVar[Any]
    library_pool: ClassVar[Any]
    fake_connection: ClassVar[type]

    def __init__(
        self,
        *args: Any,
        server: FakeServer | Endpoint | None = None,
        version: Version = None,
        server_type: str = "redis",
        lua_modules: set[str] | None = None,
        connected: bool = True,
        **options: Any,
    ) -> None:
        """Create a client of ``server``, or of the server that the address selects.

        Without ``server``, ``host`` or ``unix_socket_path``, the client gets a new, empty server.
        All clients in the process with the same host and port, or path, share one.

        Args:
            *args: Positional arguments of the library's client.
            server: The ``FakeServer`` or ``Server`` to use. With it, ``version``, ``server_type``
                and ``connected`` are ignored.
            version: The release to announce; see ``FakeServer``.
            server_type: The product to announce; see ``FakeServer``.
            lua_modules: Ignored. cjson, cmsgpack, struct and bit are always available, and as in
                Redis no others can be loaded.
            connected: If false, all commands raise ``ConnectionError``.
            **options: Keyword arguments of the library's client; unknown ones are ignored. Unlike
                there, ``socket_timeout`` and ``retry`` default to None, and ``connection_class``
                and ``connection_pool_class`` can be given.

        Raises:
            UsageError: ``server``, ``version`` or ``server_type`` is invalid. A client with an
                address reports the last two only when it connects.
            TypeError: There are too many positional arguments, or one is also given by keyword.
        """
        if not isinstance(server, FakeServer | Endpoint | None):
            raise UsageError(f"The option server must be a FakeServer or a Server, not {server!r}.")
        names = client_parameters(self.library_client)
        if len(args) > len(names) or not options.keys().isdisjoint(names[: len(args)]):
            super().__init__(*args, **options)  # raises the usual TypeError
        connection_class = options.get("connection_class", self.fake_connection)
        pool_class = options.get("connection_pool_class")
        options = {
            **dict(zip(names, args, strict=False)),
            **{name: options[name] for name in options if name in names},
        }
        if options.get("connection_pool") is not None:
            super().__init__(**options)
            return
        own_server = None
        if server is None and options.get("unix_socket_path") is None and "host" not in options:
            # The unique host name lets a program reach the same server by copying the address.
            own_server, options["host"] = FakeServer.anonymous(
                options.get("port", 6379), version, server_type
            )
        _set_defaults(options, names)
        extra = {"server": server, "version": version, "server_type": server_type}
        if not connected:
            extra["connected"] = False
        # Such a client connects in its constructor, so the pool has to be prepared first.
        single = options.pop("single_connection_client", False)
        _initialize(self, self.library_client, connection_class, options, extra)
        pool = self.connection_pool
        if pool_class is not None:
            settings = {"max_connections": pool.max_connections, **pool.connection_kwargs}
            pool = pool_class(connection_class=connection_class, **settings)
        # The pool keeps it alive. In ``connection_kwargs``, it would prevent pickling those.
        pool.own_fake_server = own_server
        # In ``class Fake(FakeRedis, MyRedis)``, the next constructor is that of the program.
        is_extended = super().__init__.__func__ is not self.library_client.__init__  # type: ignore[attr-defined]
        if single or is_extended or pool_class is not None:
            options |= {"connection_pool": pool, "single_connection_client": single}
            super().__init__(**options)
            self.auto_close_connection_pool = True

    @classmethod
    def from_url(cls, url: str, **options: Any) -> Self:
        """Return a client of the process-wide server at a URL.

        Args:
            url: A redis://, rediss:// or unix:// URL.
            **options: Arguments of the library's ``from_url``, and ``server``, ``version``,
                ``server_type`` and ``connected`` as for the constructor.

        Raises:
            ValueError: The URL is invalid.
        """
        single = options.pop("single_connection_client", False)
        closes_pool = options.pop("auto_close_connection_pool", None)
        connection_class = options.pop("connection_class", cls.fake_connection)
        pool = options.pop("connection_pool_class", cls.library_pool).from_url(url, **options)
        pool.connection_class = connection_class
        client = cls(connection_pool=pool, single_connection_client=single)
        client.auto_close_connection_pool = closes_pool is not False
        return client


def _set_defaults(options: dict[str, Any], parameters: Collection[str]) -> None:
    """Add the options for which a fake client has other defaults than the library's client."""
    options.setdefault("socket_timeout", None)
    options.setdefault("retry", None)
    if "maint_notifications_config" in parameters:
        # A FakeServer never announces maintenance, and subscribing to it is a third of the cost of
        # a connection.
        options.setdefault("maint_notifications_config", _maintenance_config()(enabled=False))


def _initialize(
    client: Any,
    library_client: Any,
    connection_class: type,
    options: dict[str, Any],
    connection_options: dict[str, Any],
) -> None:
    """Run the library's constructor on ``client``, but with another class of connections.

    The library builds the pool, so ``connection_kwargs`` has the entries that programs expect.
    """
    options = dict(options)
    set_default_driver_info(options, client_parameters(library_client), library_client)
    library_client.__init__(client, **options)
    pool = client.connection_pool
    pool.connection_class = connection_class
    pool.connection_kwargs.update(connection_options)


@functools.cache
def _maintenance_config() -> Any:
    return import_module("redis.maint_notifications").MaintNotificationsConfig


@functools.cache
def _init_parameters(mro: tuple[type, ...]) -> frozenset[str]:
    """Return the keywords that the constructors after ``ToFakeServer`` in the MRO accept."""
    names: set[str] = set()
    for each in mro[mro.index(ToFakeServer) + 1 :]:
        if "__init__" in vars(each):
            parameters = signature(vars(each)["__init__"]).parameters.values()
            names.update(parameter.name for parameter in parameters)
            if not any(parameter.kind is parameter.VAR_KEYWORD for parameter in parameters):
                break
    return frozenset(names - {"self", "kwargs"})
