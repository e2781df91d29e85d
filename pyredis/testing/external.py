"""A running Redis server behind the interface of ``Server``, for ``pytest --pyredis-url``."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Mapping
from typing import Any, Final, Literal, NoReturn
from urllib.parse import urlsplit

import pytest
import redis

from pyredis.protocol.quoting import split_args
from pyredis.testing.connections import Closing, Endpoint
from pyredis.testing.directives import config_text, directive_name, parse_lines, rules_by_user
from pyredis.testing.errors import UsageError

DataPolicy = Literal["flush", "restore", "keep"]
"""What becomes of a server's data at the end of a test."""

_IN_PROCESS_ONLY: Final = frozenset(
    "time faults commands log restart kill pause resume seed".split()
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
                noun = "key" if keys == 1 else "keys"
                held = f"{keys} {noun}" if keys else "function libraries"
                raise UsageError(
                    f"The server at --pyredis-url holds {held}, which the tests would delete; "
                    "pass --pyredis-flush to allow that."
                )
            _flush(client)
    except (redis.RedisError, ValueError) as error:
        raise UsageError(f"Cannot use --pyredis-url: {str(error).rstrip('.')}.") from None


class ExternalServer(Endpoint, Closing):
    """One test's use of the server at ``url``. ``close`` flushes it and restores its settings.

    ``users`` and the directives are those of ``Server``, and are applied with ACL SETUSER and
    CONFIG SET. What cannot be done to a running server from outside skips the test.
    ``session_lines`` are those of ``pyredis_config``; the URL replaces its address and password.
    ``data`` says what becomes of the keys at the end. With "restore", the server gets back those
    that it holds now. Cached scripts stay, except with "flush".
    """

    def __init__(
        self,
        url: str,
        session_lines: Iterable[str] = (),
        *,
        data: DataPolicy = "flush",
        users: Mapping[str, str] | None = None,
        config: Mapping[str, Any] | None = None,
        **directives: Any,
    ) -> None:
        super().__init__()
        given = {**(config or {}), **directives}
        for option in _IN_PROCESS_OPTIONS & given.keys():
            _skip(f"the option {option}")
        shared = parse_lines(session_lines)
        self._users = {name: rules for name, *rules in map(str.split, shared.pop("user", ()))}
        self._users |= rules_by_user(users or {})
        given = {name: shared[name] for name in shared if name not in _IN_PROCESS_OPTIONS} | given
        if "default" in self._users:
            _skip("a change of the default user")  # it could lock the plugin out of the server
        lines = config_text({directive_name(name): value for name, value in given.items()})
        self._url = url
        self._host = urlsplit(url).hostname or ""
        self._port = urlsplit(url).port or 6379
        # A client from ``from_url`` has other defaults than that of a ``Server``: it never retries.
        self._login = redis.connection.parse_url(url)  # type: ignore[no-untyped-call]
        self._login.pop("connection_class", None)
        self._login["unix_socket_path"] = self._login.pop("path", None)
        self._login["ssl"] = url.startswith("rediss:")
        self._settings = _joined_by_name(lines)
        self._admin = _administrator(url)
        self._original_settings = self._current_settings()
        self._original_users = self._current_users()
        self._data = data
        self._kept = _commands_to_rebuild(url) if data == "restore" else []
        try:
            self._configure()
        except BaseException:
            self.close()
            raise

    @property
    def ca_file(self) -> NoReturn:
        """Skip the test, since the URL names no certificate."""
        _skip("pyredis_server.ca_file")

    def reset(self) -> None:
        """Delete all data, and return to the settings and users that the test started with."""
        self._restore_setup()
        self._restore_data()
        self._configure()

    def close(self) -> None:
        """Restore the settings and users that the server had before, and deal with the data."""
        with self._admin:
            for client in list(self._clients):
                client.connection_pool.disconnect()
            self._restore_setup()
            if self._data != "keep":
                self._restore_data()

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

    def _restore_setup(self) -> None:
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

    def _restore_data(self) -> None:
        _flush(self._admin, self._kept, keeps_scripts=self._data != "flush")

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


def _commands_to_rebuild(url: str) -> list[tuple[Any, ...]]:
    commands: list[tuple[Any, ...]] = []
    with redis.Redis.from_url(url, single_connection_client=True) as client:
        for database in client.info("keyspace"):
            select = ("SELECT", database.removeprefix("db"))
            commands.append(select)
            client.execute_command(*select)
            for key in client.scan_iter(count=1000):
                if payload := client.dump(key):
                    commands.append(("RESTORE", key, max(0, client.pttl(key)), payload, "REPLACE"))
    return commands


def _flush(
    client: Any, kept: Iterable[tuple[Any, ...]] = (), *, keeps_scripts: bool = False
) -> None:
    transaction = client.pipeline().flushall()  # so a blocked XREADGROUP never misses its group
    for request in kept:
        transaction.execute_command(*request)
    transaction.execute()
    of_scripts = () if keeps_scripts else ("SCRIPT FLUSH",)
    for command in (*of_scripts, "FUNCTION FLUSH", "CONFIG RESETSTAT"):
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
    pytest.skip(f"{what} needs a server of pyredis.testing, not --pyredis-url")
