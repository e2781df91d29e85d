"""A running Redis server behind the interface of ``Server``, for ``pytest --pyredis-url``."""

from __future__ import annotations

import contextlib
import weakref
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any, Final, NoReturn, Self
from urllib.parse import urlsplit

import pytest

from pyredis.protocol.quoting import split_args
from pyredis.testing.connections import check_client_options, close_with_loop
from pyredis.testing.directives import config_text, directive_name, parse_lines, rules_by_user
from pyredis.testing.errors import UsageError, require

if TYPE_CHECKING:
    import redis
    import redis.asyncio
else:
    redis = require("redis", "--pyredis-url")

_IN_PROCESS_ONLY: Final = frozenset(
    "time faults commands log restart kill pause resume seed ca_file".split()
)
_IN_PROCESS_OPTIONS: Final = frozenset(
    "password requirepass tls host port bind unixsocket seed".split()
)
_TIMEOUT_S: Final = 10


def claim(url: str, *, flush: bool) -> None:
    """Check that tests may use the server at ``url``; with ``flush``, delete its data first.

    Raises UsageError unless it is a reachable standalone primary without keys or function
    libraries.
    """
    try:
        with _administrator(url) as client:
            info = client.info()
            mode = info.get("redis_mode", info.get("server_mode", "standalone"))
            if mode != "standalone" or info["role"] != "master":
                found = "replica" if mode == "standalone" else f"{mode} node"
                raise UsageError(f"--pyredis-url needs a standalone primary, not a {found}.")
            keys = sum(each["keys"] for each in client.info("keyspace").values())
            libraries = info.get("number_of_libraries", 0)
            if (keys or libraries) and not flush:
                held = f"{keys} key{'s' * (keys > 1)}" if keys else "function libraries"
                raise UsageError(
                    f"The server at --pyredis-url holds {held}, which the tests would delete; "
                    "pass --pyredis-flush to allow that."
                )
            _flush(client)
    except (redis.RedisError, ValueError) as error:
        raise UsageError(f"Cannot use --pyredis-url: {str(error).rstrip('.')}.") from None


class ExternalServer:
    """One test's use of the server at ``url``. ``close`` flushes it and restores its settings.

    ``users`` and the directives are those of ``Server``, and are applied with ACL SETUSER and
    CONFIG SET. What cannot be done to a running server from outside skips the test.
    ``session_lines`` are those of ``pyredis_config``; the URL replaces its address and password.
    """

    def __init__(
        self,
        url: str,
        session_lines: Iterable[str] = (),
        *,
        users: Mapping[str, str] | None = None,
        config: Mapping[str, Any] | None = None,
        **directives: Any,
    ) -> None:
        given = {**(config or {}), **directives}
        for option in _IN_PROCESS_OPTIONS & given.keys():
            _skip(f"the option {option}")
        shared = parse_lines(session_lines)
        self._users = {name: rules for name, *rules in map(str.split, shared.pop("user", ()))}
        self._users |= rules_by_user(users or {})
        given = {x: shared[x] for x in shared if x not in _IN_PROCESS_OPTIONS} | given
        if "default" in self._users:
            _skip("a change of the default user")  # it could lock the plugin out of the server
        lines = config_text({directive_name(name): value for name, value in given.items()})
        self.url = url
        self.host, self.port = urlsplit(url).hostname, urlsplit(url).port or 6379
        self._settings = _joined_by_name(lines)
        self._clients: weakref.WeakSet[redis.Redis] = weakref.WeakSet()
        self._async_clients: list[Any] = []  # kept, because they cannot close when collected
        self._admin = _administrator(url)
        self._original_settings = self._current_settings()
        self._original_users = self._current_users()
        try:
            self._configure()
        except BaseException:
            self.close()
            raise

    def client(self, **options: Any) -> redis.Redis:
        """Return a new ``redis.Redis`` for the server. ``options`` override those in the URL."""
        client: redis.Redis = self._new_client(redis.Redis, options)
        self._clients.add(client)
        return client

    def async_client(self, **options: Any) -> redis.asyncio.Redis:
        """Return a new ``redis.asyncio.Redis``, whose sockets close when their event loop ends."""
        from redis.asyncio import Redis

        client: redis.asyncio.Redis = self._new_client(Redis, options)
        self._async_clients.append(close_with_loop(client))
        return client

    def _new_client(self, client_class: Any, options: dict[str, Any]) -> Any:
        # A client from ``from_url`` has other defaults than that of a ``Server``: it never retries.
        check_client_options([client_class], options)
        given = redis.connection.parse_url(self.url)  # type: ignore[no-untyped-call]
        given.pop("connection_class", None)
        if "path" in given:
            given["unix_socket_path"] = given.pop("path")
        return client_class(**given | {"ssl": self.url.startswith("rediss:")} | options)

    def reset(self) -> None:
        """Delete all data, and return to the settings and users that the test started with."""
        self._restore()
        self._configure()

    def close(self) -> None:
        """Delete all data, and restore the settings and users that the server had before."""
        with self._admin:
            for client in list(self._clients):
                client.connection_pool.disconnect()
            self._restore()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def __getattr__(self, name: str) -> NoReturn:
        if name in _IN_PROCESS_ONLY:
            _skip(f"pyredis_server.{name}")
        raise AttributeError(f"The server has no attribute {name!r}.")

    def _configure(self) -> None:
        for name, value in self._settings.items():
            try:
                self._admin.config_set(name, value)
            except redis.ResponseError as error:
                pytest.skip(f"the server at --pyredis-url does not accept {name}: {error}")
        for name, rules in self._users.items():
            try:
                self._admin.execute_command("ACL SETUSER", name, "reset", *rules)
            except redis.ResponseError as error:
                raise UsageError(f"Invalid user {name!r}: {str(error).rstrip('.')}.") from None

    def _restore(self) -> None:
        # A role, a pause or a setting that the test has left could make FLUSHALL fail.
        for command in ("CLIENT UNPAUSE", "REPLICAOF NO ONE"):
            with contextlib.suppress(redis.ResponseError):  # too old for it, or disabled
                self._admin.execute_command(command)
        for name, value in self._current_settings().items():
            if self._original_settings.get(name, value) != value:
                self._admin.config_set(name, self._original_settings[name])
        users = self._current_users()
        for name in users.keys() - self._original_users.keys():
            self._admin.acl_deluser(name)
        for name, rules in self._original_users.items():
            if users.get(name) != rules:
                self._admin.execute_command("ACL SETUSER", name, "reset", *rules)
        _flush(self._admin)

    # Hosted services disable CONFIG and ACL. Tests cannot change anything through them either.

    def _current_settings(self) -> dict[str, str]:
        try:
            return dict(self._admin.config_get("*"))
        except redis.ResponseError:
            return {}

    def _current_users(self) -> dict[str, list[str]]:
        try:
            return {name: rules for _, name, *rules in map(str.split, self._admin.acl_list())}
        except redis.ResponseError:
            return {}


def _administrator(url: str) -> Any:
    return redis.Redis.from_url(
        url, decode_responses=True, socket_timeout=_TIMEOUT_S, socket_connect_timeout=_TIMEOUT_S
    )


def _flush(client: Any) -> None:
    client.flushall()
    for command in ("SCRIPT FLUSH", "FUNCTION FLUSH", "CONFIG RESETSTAT"):
        with contextlib.suppress(redis.ResponseError):  # too old for it, or disabled
            client.execute_command(command)


def _joined_by_name(lines: str) -> dict[str, str]:
    """Convert lines of redis.conf to the names and values that CONFIG SET takes."""
    values: dict[str, list[str]] = {}
    for line in lines.splitlines():
        name, *words = (word.decode() for word in split_args(line.encode()))
        values.setdefault(name, []).extend(words)
    return {name: " ".join(words) for name, words in values.items()}


def _skip(what: str) -> NoReturn:
    pytest.skip(f"{what} needs a server inside the test process, not --pyredis-url")
