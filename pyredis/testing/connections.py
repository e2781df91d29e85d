"""``Endpoint``: the address of a server, and the clients of redis-py that a test gets for it."""

from __future__ import annotations

import contextlib
import functools
import weakref
from collections.abc import AsyncIterator, Callable, Collection
from importlib import import_module
from inspect import signature
from typing import TYPE_CHECKING, Any, Self

from pyredis.testing.errors import UsageError, check_faults, require

if TYPE_CHECKING:
    import redis
    import redis.asyncio


class Clients:
    """The clients that a server or a group has handed out, and closes in the end."""

    def __init__(self) -> None:
        self._clients: weakref.WeakSet[Any] = weakref.WeakSet()
        self._async_clients: list[Any] = []  # kept, because they cannot close when collected

    def _check_open(self) -> None:
        """Raise UsageError if the server or the group has been closed."""

    def _end_retries(self) -> None:
        """Let the clients fail at once, since their server is about to end for good.

        Otherwise, each finalizer that still sends a command would try again for seconds.
        """
        for client in list(self._clients):
            with contextlib.suppress(Exception):  # a test may have replaced any part of a client
                backoff = require("redis.backoff", "A client").NoBackoff()
                client.set_retry(require("redis.retry", "A client").Retry(backoff, 0))

    def _close_clients(self) -> None:
        for client in list(self._clients):
            client.close()

    async def _close_async_clients(self) -> None:
        for client in self._async_clients:
            if pool := getattr(client, "connection_pool", None):
                await pool.disconnect()
            else:  # of a cluster
                await client.aclose()


class Closing(Clients):
    """A server or a group that ``with`` and ``async with`` close."""

    _fault_owner: object = None  # see ``check_faults``

    def close(self) -> None:
        raise NotImplementedError

    def __enter__(self) -> Self:
        self._check_open()
        return self

    def __exit__(self, error_type: object, error: BaseException | None, traceback: object) -> None:
        with contextlib.closing(self):
            if error is not None:
                check_faults(self._fault_owner or self, ignore_missed=True)

    async def __aenter__(self) -> Self:
        return self.__enter__()

    async def __aexit__(
        self, error_type: object, error: BaseException | None, traceback: object
    ) -> None:
        try:
            await self._close_async_clients()
        finally:
            self.__exit__(error_type, error, traceback)


class Endpoint(Clients):
    """What all servers with a port have in common. A subclass sets the four annotated fields."""

    _host: str
    _port: int
    _url: str
    _login: dict[str, Any]  # the options of a client for the password and for TLS

    @property
    def host(self) -> str:
        """The IP address at which the server can be reached."""
        return self._host

    @property
    def port(self) -> int:
        """The TCP port. It stays the same across ``restart`` and ``reset``."""
        return self._port

    @property
    def url(self) -> str:
        """The URL, such as ``redis://default:password@127.0.0.1:41234/0``.

        With TLS it starts with ``rediss://``, and a client also needs ``ca_file``.

        Raises:
            UsageError: The server has been closed.
        """
        self._check_open()
        return self._url

    @property
    def ca_file(self) -> str | None:
        """The path of the CA certificate that verifies the server, or None without TLS."""
        return self._login.get("ssl_ca_certs")

    def client(self, **options: Any) -> redis.Redis:
        """Return a new ``redis.Redis`` for this server.

        It is a plain client on the server's port, with redis-py's defaults, including its timeouts
        and retries. It logs in with the server's password unless ``username`` or ``password`` is
        given, and is closed with the server.

        Args:
            **options: Arguments of ``redis.Redis``, such as ``decode_responses=True``.

        Raises:
            UsageError: An option is unknown or sets the address, or the server has been closed.
            ImportError: redis-py is not installed.
        """
        client: redis.Redis = self._new_client("redis.client", options)
        self._clients.add(client)
        return client

    def async_client(self, **options: Any) -> redis.asyncio.Redis:
        """Return a new ``redis.asyncio.Redis`` for this server; see ``client``.

        Its sockets close when their event loop ends, so it needs no closing.

        Args:
            **options: Arguments of ``redis.asyncio.Redis``.

        Raises:
            UsageError: An option is unknown or sets the address, or the server has been closed.
            ImportError: redis-py is not installed.
        """
        client: redis.asyncio.Redis = self._new_client("redis.asyncio.client", options)
        self._async_clients.append(close_with_loop(client))
        return client

    def _new_client(self, module: str, options: dict[str, Any]) -> Any:
        # The class comes from its own module, because a test may have patched ``redis.Redis``.
        client_class = require(module, "A client").Redis
        address = {"host": self._host, "port": self._port}
        options = self._client_options([client_class], options)
        set_default_driver_info(options, client_parameters(client_class), client_class)
        return client_class(**address | options)

    def _client_options(self, classes: list[Any], options: dict[str, Any]) -> dict[str, Any]:
        """Check that one of ``classes`` accepts each option, and add the password and TLS."""
        self._check_open()
        for name in options:
            if name in ("host", "port", "unix_socket_path", "connection_pool"):
                raise UsageError(f"The option {name!r} cannot be given: the server supplies it.")
            if not any(name in client_parameters(each) for each in classes):
                raise UsageError(f"The client of redis-py has no option {name!r}.")
        login = dict(self._login)
        if options.keys() & {"username", "credential_provider"}:
            login.pop("password", None)
        if "ssl_certfile" in options:
            login.pop("ssl_keyfile", None)
        return login | options


class _ClosedWithLoop:
    """A mixin that closes an async connection's socket when its event loop shuts down.

    A synchronous fixture is torn down after the test's loop has closed, too late to close a socket.
    But asyncio, pytest-asyncio and anyio finalize all async generators before they close a loop.
    """

    async def _connect(self: Any) -> None:
        await super()._connect()  # type: ignore[misc]
        self._guard = self._close_at_shutdown(self._writer)
        await anext(self._guard)

    async def _close_at_shutdown(self: Any, writer: Any) -> AsyncIterator[None]:
        try:
            yield
        finally:
            if self._writer is writer:  # otherwise the connection has been replaced since
                writer.transport.abort()  # closing TLS in order would wait for a paused server
                await self.disconnect()


def close_with_loop(client: Any) -> Any:
    """Make a new ``redis.asyncio.Redis`` close its sockets when their event loop ends; return it.

    The caller must keep a reference to the client until then.
    """
    pool = client.connection_pool
    base = pool.connection_class
    pool.connection_class = type(base.__name__, (_ClosedWithLoop, base), {})
    unbind_locks(client, pool)
    return client


class _LockOfEachLoop:
    """Replaces an ``asyncio.Lock``, which belongs for good to the first loop that waits for it."""

    def __init__(self, library: Any) -> None:
        self._asyncio = library
        self._loop: Any = None
        self._lock: Any = None

    def _current(self) -> Any:
        if (loop := self._asyncio.get_running_loop()) is not self._loop:
            self._loop, self._lock = loop, self._asyncio.Lock()
        return self._lock

    def acquire(self) -> Any:
        return self._current().acquire()

    def release(self) -> None:
        self._current().release()

    def locked(self) -> bool:
        return self._lock is not None and self._lock.locked()

    async def __aenter__(self) -> None:
        await self.acquire()

    async def __aexit__(self, *exception: object) -> None:
        self.release()


def unbind_locks(*owners: Any) -> None:
    """Give the parts of an idle async client locks that work in one event loop after another."""
    import asyncio  # A test with only synchronous clients does not pay for this import.

    for owner in owners:
        for name in (*getattr(owner, "__dict__", ()), *getattr(owner, "__slots__", ())):
            if isinstance(getattr(owner, name, None), asyncio.locks.Lock):
                setattr(owner, name, _LockOfEachLoop(asyncio))


def set_default_driver_info(
    options: dict[str, Any], parameters: Collection[str], library_class: type
) -> None:
    """Add the default ``driver_info``, for which redis-py would read its version from the disk."""
    names = ("driver_info", "lib_name", "lib_version")
    if "driver_info" in parameters and options.keys().isdisjoint(names):
        options["driver_info"] = _driver_info_factory(library_class.__module__.partition(".")[0])()


@functools.cache
def _driver_info_factory(package: str) -> Callable[[], Any]:
    info_class = import_module(f"{package}.driver_info").DriverInfo
    return functools.partial(info_class, lib_version=import_module(package).__version__)


@functools.cache
def client_parameters(client_class: Any) -> tuple[str, ...]:
    """Return the names of the arguments of a library's client, in order."""
    return tuple(signature(client_class.__init__).parameters)[1:]
