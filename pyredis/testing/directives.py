"""Conversion of a test's Python options to the text of a redis.conf file."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from os import PathLike, fspath
from typing import Any, Final

from pyredis.base.starting import load
from pyredis.config.config import BY_NAME, decode, encode
from pyredis.protocol.quoting import quote, split_args
from pyredis.protocol.specs.releases import RELEASES, Release, numbers
from pyredis.testing.errors import UsageError

Version = tuple[int, ...] | int | str | None

_PRODUCTS: Final = {"redis": "redis", "redis-stack": "stack", "valkey": "valkey"}
_REPEATABLE: Final = ("user", "rename-command", "sentinel")

OF_CLIENTS: Final = ("decode-responses", "db", "protocol", "username", "socket-timeout", "retry")

_NEED_A_PROCESS: Final = frozenset(
    "daemonize supervised pidfile logfile syslog-enabled include loadmodule "
    "log-format log-timestamp-format unixsocketgroup tls-auth-clients-user "
    "tls-auto-reload-interval metrics-port metrics-bind".split()
)


def directive_name(key: str | bytes) -> str:
    """Return the directive that a keyword names: ``maxmemory_policy`` is ``maxmemory-policy``."""
    name = (decode(key) if isinstance(key, bytes) else str(key)).lower()
    return name if name in BY_NAME else name.replace("_", "-")


def settings_of(
    password: str | None, users: Mapping[str, str] | None, directives: Mapping[str, Any]
) -> dict[str, Any]:
    """Return a server's options as directives, by name. Raises UsageError for unknown names."""
    settings = {directive_name(key): value for key, value in directives.items()}
    if "dir" in settings:
        raise UsageError("The directive 'dir' needs a server process; see pyredis.local.")
    if "version" in settings or "server-type" in settings:
        release = release_for(settings.pop("version", None), settings.pop("server-type", "redis"))
        settings["announced-version"] = release.name
    if password is not None:
        settings["requirepass"] = password
    if users:
        lines = settings.get("user", [])
        settings["user"] = [
            *([lines] if isinstance(lines, str) else lines),
            *(" ".join([name, *rules]) for name, rules in rules_by_user(users).items()),
        ]
    for name in settings:
        _check_name(name)
    return settings


def release_for(version: Version, server_type: str = "redis") -> Release:
    """Return the newest release of a server that is not newer than ``version``.

    A major version alone means its last minor version. Raises UsageError if there is none.
    """
    if server_type == "dragonfly":  # it reports this Redis version, and has JSON and filters
        return RELEASES["stack-7.4"]
    if server_type not in _PRODUCTS:
        raise UsageError(f"A server type is one of {', '.join(_PRODUCTS)}, not {server_type!r}.")
    wanted = () if version is None else parse_version(version)[:2]
    product = _PRODUCTS[server_type]
    if product == "stack" and (not wanted or wanted >= (8,)):
        product = "redis"  # which includes the modules since 8.0
    for release in RELEASES.values():
        if release.product == product and numbers(release.version)[: len(wanted)] <= wanted:
            return release
    raise UsageError(f"The version {version!r} of {server_type} is too old to be announced.")


def parse_version(version: Version) -> tuple[int, ...]:
    """Return the numbers of a version. Raises UsageError if it is invalid."""
    try:
        parts = version if isinstance(version, tuple) else str(version).split(".")
        return (int(parts[0]), *map(int, parts[1:]))
    except ValueError, TypeError, IndexError:
        raise UsageError(f"A version looks like 7, '7.4' or (7, 4), not {version!r}.") from None


def check_seed(seed: int | None) -> int | None:
    """Return the option ``seed``. Raises UsageError if it is invalid."""
    if seed is not None and (type(seed) is not int or not 0 <= seed < 2**63):
        raise UsageError(f"A seed is an integer of 0 or more, not {seed!r}.")
    return seed


def rules_by_user(users: Mapping[str, str]) -> dict[str, list[str]]:
    """Split the rules of the option ``users`` into words. Raises UsageError for another shape."""
    if not isinstance(users, Mapping) or not all(isinstance(x, str) for x in users.values()):
        raise UsageError("The option users must look like {'reader': 'on >secret ~* +@read'}.")
    return {str(name): rules.split() for name, rules in users.items()}


def parse_lines(lines: Iterable[str]) -> dict[str, Any]:
    """Return the directives in the lines of the option ``pyredis_config``, by name."""
    config: dict[str, Any] = {}
    for line in lines:
        try:
            name, *words = (word.decode() for word in split_args(line.encode()))
        except ValueError:
            raise UsageError(f"The line {line!r} of pyredis_config is invalid.") from None
        if name in _REPEATABLE:
            config.setdefault(name, []).append(line.partition(" ")[2])
        else:
            config[name.lower()] = words[0] if len(words) == 1 else words
    return config


def config_text(directives: Mapping[Any, Any]) -> str:
    """Return redis.conf lines for a mapping of directives. Raises UsageError for unknown names.

    A value is a string, bytes, a number, a path, a bool (yes or no) or a sequence of words. For the
    repeatable ``user`` and ``rename-command``, a sequence holds the arguments of one line each.
    """
    lines: list[str] = []
    for key, value in directives.items():
        name = directive_name(key)
        _check_name(name)
        values = value if isinstance(value, (list, tuple)) else [value]
        if name in _REPEATABLE:
            lines += [f"{name} {as_text(each)}" for each in values]
        else:
            lines.append(f"{name} {_quoted(map(as_text, values))}")
    return "".join(f"{line}\n" for line in lines)


def _check_name(name: str) -> None:
    if name in _NEED_A_PROCESS:
        raise UsageError(f"The directive {name!r} needs a server process; see pyredis.local.")
    if name in OF_CLIENTS:
        option = name.replace("-", "_")
        raise UsageError(f"{option!r} is an option of a client: pass it to client() instead.")
    if name not in BY_NAME and name not in _REPEATABLE:
        similar = load("difflib").get_close_matches(
            name, [*BY_NAME, "password", "users", "tls"], n=1
        )
        hint = f"; did you mean {similar[0]!r}?" if similar else "."
        raise UsageError(f"There is no option or directive {name!r}{hint}")


def as_text(value: object) -> str:
    """Return one word of a directive as text, without quotes."""
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, PathLike):
        value = fspath(value)
    if value is None:
        return ""
    return decode(value) if isinstance(value, bytes) else str(value)


def _quoted(words: Iterable[str]) -> str:
    return " ".join(decode(quote(encode(word))) for word in words) or '""'
