"""The configuration of one server: settings as attributes, CONFIG GET and CONFIG SET.

`config.maxmemory` is a plain attribute, so reading it has no overhead. The directives are declared
in `pyredis.config.table` and their value types in `pyredis.config.kinds`; `pyredis.config.file`
reads and rewrites configuration files. This module does no I/O. Components that must react to a
change subscribe to it, and may reject it.

CONFIG SET is atomic. It validates every name, parses and stores every value, and then calls the
subscribers. If a subscriber rejects the change, the old values are restored and the subscribers
called so far are called again, so that they can undo their work.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import cache
from posixpath import join, normpath
from typing import Any, NamedTuple

from pyredis.config.kinds import (
    BufferLimit,
    BufferLimits,
    ConfigError,
    PrimaryAddress,
    SavePoint,
    decode,
    encode,
)
from pyredis.config.redis_values import REDIS_VALUES
from pyredis.config.table import BY_NAME, TABLE, Directive, Mutability, Settings
from pyredis.protocol.glob import compile_search
from pyredis.protocol.quoting import split_args

__all__ = [
    "BY_NAME",
    "TABLE",
    "BufferLimit",
    "BufferLimits",
    "Config",
    "ConfigError",
    "ConfigLoadingError",
    "Directive",
    "LineError",
    "Mutability",
    "PrimaryAddress",
    "SavePoint",
    "SentinelLine",
    "Settings",
    "decode",
    "encode",
]

Callback = Callable[[], None]

_DEFAULTS = {row.attribute: row.default for row in TABLE}
_REDIS_DEFAULTS = _DEFAULTS | {
    row.attribute: row.kind.parse([REDIS_VALUES[row.name]], row.default)
    for row in TABLE
    if row.name in REDIS_VALUES
}

_NOT_WITH_RAFT = {
    "cluster-enabled": "the group is not sharded",
    "replicaof": "the members elect their leader",
    "appendonly": "Raft's log takes the place of the AOF",
    "min-replicas-to-write": "every write waits for a majority",
    "replica-read-only": "only the leader may change the data",
    "replica-ignore-maxmemory": "only the leader may change the data",
    "import-mode": "the leader must delete the expired keys that it meets",
    "rdb-version": "a snapshot must keep all of the data",
    "hll-sparse-max-bytes": "a logged command must give the same bytes on every member",
    "stream-idmp-duration": "it could differ between the members; use XCFGSET",
    "stream-idmp-maxsize": "it could differ between the members; use XCFGSET",
}


class ConfigLoadingError(ConfigError):
    """The directive cannot be set while the data set is being loaded (reply -LOADING)."""


class SentinelLine(NamedTuple):
    """A `sentinel ...` line of the configuration file, kept for Sentinel to interpret."""

    number: int
    text: str
    words: tuple[str, ...]


class LineError(ConfigError):
    """An invalid `sentinel ...` configuration line. The message uses Redis' wording."""

    def __init__(self, line: SentinelLine, reason: str) -> None:
        super().__init__(reason)
        self.line = line


def _join(base: str, path: str) -> str:
    return normpath(join(base, path))


@cache  # every server subscribes to the same names
def _without_aliases(*names: str) -> frozenset[str]:
    return frozenset(BY_NAME[name].name for name in names)


class Config(Settings):
    """All settings of one server, initialized to their defaults.

    `directory` is the initial value of `dir`. `resolve_dir(base, path)` returns the absolute path
    for a new `dir`, or raises ConfigError if that is not a directory; the default joins the paths
    without accessing the disk. `warn` is called with warnings for the log. A server that
    `stands_in` for Redis has the defaults of `redis_values.py`.
    """

    def __init__(
        self,
        directory: str = "/",
        resolve_dir: Callable[[str, str], str] = _join,
        warn: Callable[[str], None] | None = None,
        *,
        stands_in: bool = False,
    ) -> None:
        self.__dict__ = (_REDIS_DEFAULTS if stands_in else _DEFAULTS).copy()
        self.stands_in = stands_in
        self.dir = self.home = directory  # home: the working directory at startup
        # Repeatable directives that are not in the table:
        self.users: list[tuple[str, ...]] = []  # name, rules ...
        self.modules: list[tuple[str, ...]] = []  # path, arguments ...
        self.renamed_commands: list[tuple[str, str]] = []  # old, new; "" removes
        self.sentinel_lines: list[SentinelLine] = []
        self.resolve_dir = resolve_dir
        self._warn = warn
        self._subscribers: dict[Callback, frozenset[str]] = {}

    def subscribe(self, names: Iterable[str], callback: Callback) -> None:
        """Register `callback` to be called after CONFIG SET changes any of the named directives.

        It is called once per CONFIG SET and reads the new values from the config. It may reject
        them by raising ConfigError, and is then called again with the old values restored. Raises
        KeyError for an unknown directive.
        """
        self._subscribers[callback] = _without_aliases(*self._subscribers.get(callback, ()), *names)

    def unsubscribe_all(self) -> None:
        """Forget all callbacks, when the server has stopped."""
        self._subscribers.clear()

    def default_of(self, row: Directive) -> Any:
        """Return the value that a directive has in this server unless it is set."""
        return (_REDIS_DEFAULTS if self.stands_in else _DEFAULTS)[row.attribute]

    def show(self, name: str) -> str:
        """Return a directive's value as CONFIG GET prints it. Raises KeyError if unknown."""
        row = BY_NAME[name]
        return row.kind.show(getattr(self, row.attribute))

    def get(self, patterns: Iterable[str]) -> list[tuple[str, str]]:
        """Return (name, value) for each directive that matches any glob pattern (CONFIG GET).

        Matching ignores case. Aliases match like other names, so `*-priority` returns two pairs. A
        pattern without glob characters must be the whole name and is echoed with its original
        spelling. Hidden directives are found only that way.
        """
        found: dict[str, tuple[str, str]] = {}
        search = None
        for pattern in patterns:
            if not ("*" in pattern or "?" in pattern or "[" in pattern):
                name = pattern.lower()
                if name in BY_NAME and name not in found:
                    found[name] = pattern, self.show(name)
                continue
            if search is None:
                search = compile_search(
                    [name.encode() for name, row in BY_NAME.items() if not row.hidden]
                )
            for name in map(decode, search(encode(pattern))):
                found.setdefault(name, (name, self.show(name)))
        return list(found.values())

    def load(self, name: str, words: Sequence[str], *, first: bool = True) -> None:
        """Set a directive from the arguments of a configuration file line, even if immutable.

        `first` means that no earlier line set the same directive. Subscribers are not called.
        Raises KeyError for an unknown name and ConfigError for an invalid value.
        """
        row = BY_NAME[name]
        if not row.kind.several_words and len(words) != 1:
            raise ConfigError("wrong number of arguments")
        if row.kind.several_words and len(words) == 1 and words[0]:
            try:
                words = [decode(word) for word in split_args(encode(words[0]))]
            except ValueError as error:
                raise ConfigError("Unbalanced quotes in configuration line") from error
        value = row.kind.load(words, getattr(self, row.attribute), first)
        self.__dict__[row.attribute] = self._settled(row, value)

    def check_mode(self) -> None:
        """Raise ConfigError if a setting does not fit this kind of server."""
        if self.auto_failover_on_shutdown and not self.cluster_enabled:
            raise ConfigError("auto-failover-on-shutdown is only supported in cluster mode")
        if not self.raft_nodes:
            return
        for name, reason in _NOT_WITH_RAFT.items():
            row = BY_NAME[name]
            if getattr(self, row.attribute) != row.default:
                raise ConfigError(f"{name} cannot be changed in a Raft group: {reason}")

    @property
    def notes_positions(self) -> bool:
        """Whether the data files say which writes they have. Those of a stand-in do not."""
        return (self.journal or self.protect_files or self.startup_guard) and not self.raft_nodes

    @property
    def replays_exactly(self) -> bool:
        """Whether this is a member of a Raft group, whose data must not depend on encodings."""
        return bool(self.raft_nodes)

    def _settled(self, row: Directive, value: Any) -> Any:
        return self.resolve_dir(self.dir, value) if row.name == "dir" else value

    def set(
        self, pairs: Sequence[tuple[str, str]], *, protected: bool = False, loading: bool = False
    ) -> None:
        """Apply (name, value) pairs atomically (CONFIG SET).

        `protected` permits changing protected directives, which depends on the client and on
        enable-protected-configs. `loading` means that the dataset is being loaded.

        Raises ConfigError, and changes nothing, if any pair is refused.
        """
        rows = self._allowed_rows(pairs, protected=protected, loading=loading)
        old: dict[str, Any] = {}
        touched: dict[str, Directive] = {}
        for given, text in pairs:
            name = given.lower()
            row = rows[name]
            before = old.setdefault(row.attribute, self.__dict__[row.attribute])
            words = [text]
            if row.kind.several_words:
                words = text.split(" ") if text else []
            try:
                value = row.kind.parse(words, self.__dict__[row.attribute])
                self.__dict__[row.attribute] = value = self._settled(row, value)
                self.check_mode()
            except ConfigError as error:
                self.__dict__.update(old)
                raise _failed(name, error) from error
            if value != before or row.always_applied:
                touched[name] = row
        if touched:
            self._apply(touched, old)

    def _allowed_rows(
        self, pairs: Sequence[tuple[str, str]], *, protected: bool, loading: bool
    ) -> dict[str, Directive]:
        rows: dict[str, Directive] = {}
        for name, _ in pairs:
            row = BY_NAME.get(name.lower())
            if row is None:
                raise ConfigError(
                    f"Unknown option or number of arguments for CONFIG SET - '{name}'"
                )
            if row.change is Mutability.AT_START:
                raise _failed(name, "can't set immutable config")
            if row.change is Mutability.PROTECTED and not protected:
                raise _failed(name, "can't set protected config")
            if row.not_loading and loading:
                raise ConfigLoadingError("Redis is loading the dataset in memory")
            if any(row is earlier for earlier in rows.values()):  # also under another name
                raise _failed(name, "duplicate parameter")
            rows[name.lower()] = row
        return rows

    def _apply(self, touched: dict[str, Directive], old: dict[str, Any]) -> None:
        called: list[Callback] = []
        for name, row in touched.items():
            for callback, names in self._subscribers.items():
                if row.name not in names or callback in called:
                    continue
                called.append(callback)
                try:
                    callback()
                except ConfigError as error:
                    self._warned(
                        f"The new value of {name} could not be applied, so CONFIG SET is rolled "
                        "back."
                    )
                    self.__dict__.update(old)
                    self._restore(called)
                    raise _failed(name, error) from error

    def _restore(self, called: Iterable[Callback]) -> None:
        for callback in called:
            try:
                callback()
            except ConfigError as error:
                self._warned(f"Failed applying restored failed CONFIG SET command: {error}")

    def _warned(self, line: str) -> None:
        if self._warn is not None:
            self._warn(line)


def _failed(name: str, reason: object) -> ConfigError:
    message = f"CONFIG SET failed (possibly related to argument '{name}')"
    return ConfigError(f"{message} - {reason}" if str(reason) else message)
