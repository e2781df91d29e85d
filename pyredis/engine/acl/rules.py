"""ACL rules: parsing them, printing them, and checking a request against them.

*Rules* are applied from left to right: ``+get``, ``-@dangerous``, ``~cache:*``, ``%R~log:*``,
``&news.*`` and so on. A *selector* is the result of a list of rules: it allows some commands
on some keys and channels. A selector can always be printed as rules that recreate it. For keys
and channels it keeps the patterns in order. For commands it keeps the rules themselves, since
``-@set +sadd`` differs from ``+sadd -@set``. A rule for a command replaces earlier rules for
that command and its subcommands; ``+@all`` and ``-@all`` replace all earlier command rules.

A selector also keeps the set of allowed command names, so a command check is one lookup. The
command table never changes, so ``+@all`` is simply the set of all names; its flag is needed only
for printing.

The permission needed for a key comes from the command's key spec: read for *access*, write for
*insert*, *update* or *delete*. If it has none of these flags, as with EXISTS, any matching
pattern is enough. A PSUBSCRIBE pattern is not glob-matched: it must equal an allowed pattern.

As in Valkey, ``db=0,1``, ``resetdbs`` and ``alldbs`` (the default) limit a selector to databases.
A command needs those that it names, and the selected one if it accesses data. Differs from Valkey:
MOVE and COPY also need their source, and ``alldbs`` is never printed, as Redis cannot load it.

Source: redis.io, "ACL" and "ACL SETUSER". A check costs O(patterns * keys), mostly in C: the
patterns that grant a permission are compiled into one matcher when it is first needed.
"""

import re
from collections.abc import Callable, Iterable, Sequence
from functools import cache, cached_property
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from pyredis.protocol.glob import compile_glob, compile_union, ends_with_star
from pyredis.protocol.quoting import quote
from pyredis.protocol.specs import left_out
from pyredis.protocol.specs.families import ARRAYS, FAMILIES, VECTOR_SETS
from pyredis.protocol.specs.keys import FINDERS, find_keys, has_keys, named_databases

if TYPE_CHECKING:
    from pyredis.protocol.specs.registry import Catalog, Entry, Spec, Table

CATEGORIES: Final = (
    "keyspace",
    "read",
    "write",
    "set",
    "sortedset",
    "list",
    "hash",
    "string",
    "array",
    "bitmap",
    "hyperloglog",
    "geo",
    "stream",
    "pubsub",
    "admin",
    "fast",
    "slow",
    "blocking",
    "dangerous",
    "connection",
    "transaction",
    "scripting",
    *(family.name for family in FAMILIES if family not in (ARRAYS, VECTOR_SETS)),
)
"""All ACL categories, in the order in which ACL CAT lists them."""

READ: Final = 1
WRITE: Final = 2
_BOTH: Final = READ | WRITE
_NEEDS: Final = {"access": READ, "insert": WRITE, "update": WRITE, "delete": WRITE}
_PREFIXES: Final = {READ: b"%R~", WRITE: b"%W~", _BOTH: b"~"}
_PERMISSIONS: Final = {b"R": READ, b"W": WRITE, b"RW": _BOTH, b"WR": _BOTH}

_PUBLISHING: Final = frozenset(("PUBLISH", "SPUBLISH"))  # only the first argument is a channel
_WITH_CHANNELS: Final = _PUBLISHING | {"SUBSCRIBE", "SSUBSCRIBE", "PSUBSCRIBE"}
_DATA_CATEGORIES: Final = frozenset(("keyspace", "read", "write"))
_DATABASES: Final = re.compile(rb"-?[0-9]{1,19}(,-?[0-9]{1,19})*")
_SPACE: Final = re.compile(rb"[\0 \t-\r]")

SYNTAX: Final = "Syntax error"
_FIRST_ARG_OF_SUBCOMMAND: Final = "Allowing first-arg of a subcommand is not supported"
_AFTER_ALL: Final = (
    "Adding a pattern after the * pattern (or the '{0}' flag) is not valid and does not have "
    "any effect. Try '{1}' to start with an empty list of {2}"
)
_AFTER_ALL_KEYS: Final = _AFTER_ALL.format("allkeys", "resetkeys", "patterns")
_AFTER_ALL_CHANNELS: Final = _AFTER_ALL.format("allchannels", "resetchannels", "channels")


class RuleError(ValueError):
    """An invalid ACL rule. The message is the one that Redis gives."""


class UnknownCommandError(RuleError):
    """An ACL rule names a command or a category that does not exist."""

    def __init__(self) -> None:
        super().__init__("Unknown command or category name in ACL")


class Denial(NamedTuple):
    """The reason a request is denied, and the index of the offending argument (0: the command)."""

    reason: Literal["command", "database", "key", "channel"]
    at: int


def has_space(text: bytes) -> bool:
    """Return whether a user name or pattern contains whitespace or a NUL byte."""
    return _SPACE.search(text) is not None


def quoted_word(word: bytes) -> bytes:
    """Quote a word if it is empty or contains quotes, so that it can be parsed back."""
    return quote(word) if not word or b'"' in word or b"'" in word else word


class Vocabulary:
    """The command names and categories that ACL rules can refer to.

    Listing them imports all commands, so the list is built only for the first rule that needs it.
    """

    def __init__(self, catalog: Catalog) -> None:
        self._catalog = catalog

    @cached_property
    def by_name(self) -> dict[bytes, tuple[str, ...]]:
        """The spec names that a name in a rule (``config``, ``config|get``) covers: that of the
        command itself, then those of its subcommands.
        """
        catalog = self._catalog
        found = {
            spec.wire_name.encode(): tuple(
                command.name for command in catalog.built_in.get(spec.name, (spec,))
            )
            for spec in catalog.specs()
        }
        return found | {name.lower().encode(): (name,) for name in catalog.family_of}

    @cached_property
    def categories(self) -> dict[bytes, frozenset[str]]:
        """The spec names in each category."""
        covered: dict[str, set[str]] = {category: set() for category in CATEGORIES}
        for spec in self._catalog.specs():
            for category in spec.categories & covered.keys():
                covered[category].update(self.by_name[spec.wire_name.encode()])
        for family in self._catalog.families:
            for category, commands in family.categories().items():
                covered[category].update(commands)
        return {name.encode(): frozenset(names) for name, names in covered.items()}

    @staticmethod
    def of(table: Table) -> Vocabulary:
        """Return the vocabulary of a command table, which all servers of one kind share."""
        return _vocabulary(table.catalog)


_vocabulary: Final = cache(Vocabulary)


Matcher = Callable[[bytes], object]
"""A function whose result is true for the keys that it accepts."""


class KeyPermission(NamedTuple):
    """The index of a key in a request, and the permission that the request needs for it."""

    at: int
    permission: int


def key_permissions(entry: Entry, argv: Sequence[bytes]) -> list[KeyPermission]:
    """Return the index and required permission of each key in a request, in order."""
    return [KeyPermission(key.at, _permission(key.flags)) for key in find_keys(entry.spec, argv)]


def _permission(flags: Iterable[str]) -> int:
    need = 0
    for flag in flags:
        need |= _NEEDS.get(flag, 0)
    return need


def _uses_selected_database(spec: Spec) -> bool:
    accesses_data = has_keys(spec) or not _DATA_CATEGORIES.isdisjoint(spec.categories)
    return accesses_data and spec.name != "SWAPDB"


def _database_denial(
    allowed: frozenset[int], spec: Spec, argv: Sequence[bytes], selected: int | None
) -> Denial | None:
    """Return the denial of a request that uses a database which is not allowed, or None."""
    if spec.name == "FLUSHALL":
        return Denial("database", 0)
    for at, number in named_databases(spec.name, argv):
        if number not in allowed:
            return Denial("database", at)
    if selected is not None and selected not in allowed and _uses_selected_database(spec):
        return Denial("database", 0)
    return None


def _parse_databases(text: bytes) -> frozenset[int]:
    if not _DATABASES.fullmatch(text):
        raise RuleError(SYNTAX)
    numbers = frozenset(map(int, text.split(b",")))
    if min(numbers) < 0 or max(numbers) >= 2**31:
        raise RuleError("The provided database ID is out of range")
    return numbers


class Selector:
    """An ACL selector: a set of commands, and the keys and channels that they may access.

    A new selector allows nothing, except all channels if ``all_channels`` is set.
    """

    __slots__ = (
        "_matchers",
        "_parts",
        "_vocabulary",
        "all_channels",
        "all_keys",
        "allows_by_default",
        "channels",
        "databases",
        "exceptions",
        "first_args",
        "keys",
        "rules",
    )

    def __init__(self, vocabulary: Vocabulary, *, all_channels: bool = False) -> None:
        self._vocabulary = vocabulary
        self.exceptions: frozenset[str] = frozenset()  # the commands that differ from the default
        self.first_args: dict[str, dict[bytes, None]] = {}  # from rules like +select|0
        self.allows_by_default = False  # the command rules start from +@all, not -@all
        self.rules: dict[bytes, bytes] = {}  # later command rules: name -> "+" or "-"
        self._parts: dict[bytes, dict[bytes, None]] = {}  # command -> its "command|sub" rules
        self.all_keys = False
        self.keys: dict[bytes, int] = {}  # pattern -> READ, WRITE or both
        self._matchers: dict[int, Matcher] = {}  # by permission; cached
        self.all_channels = all_channels
        self.channels: dict[bytes, Callable[[bytes], bool]] = {}
        self.databases: frozenset[int] | None = None  # None allows all

    def copy(self) -> Selector:
        """Return an independent copy of the selector."""
        clone = Selector(self._vocabulary, all_channels=self.all_channels)
        clone.exceptions = self.exceptions
        clone.first_args = {name: dict(args) for name, args in self.first_args.items()}
        clone.allows_by_default = self.allows_by_default
        clone.rules = dict(self.rules)
        clone._parts = {name: dict(parts) for name, parts in self._parts.items()}
        clone.all_keys = self.all_keys
        clone.keys = dict(self.keys)
        clone.channels = dict(self.channels)
        clone.databases = self.databases
        return clone

    # Rules

    def apply(self, rule: bytes) -> None:
        """Apply one rule. If it is invalid, raise RuleError and leave the selector unchanged."""
        word = rule.lower()
        self._matchers.clear()
        if word in (b"allkeys", b"~*", b"resetkeys"):
            self.all_keys = word != b"resetkeys"
            self.keys.clear()
        elif word in (b"allchannels", b"&*", b"resetchannels"):
            self.all_channels = word != b"resetchannels"
            self.channels.clear()
        elif word in (b"allcommands", b"+@all", b"nocommands", b"-@all"):
            self.allows_by_default = word in (b"allcommands", b"+@all")
            self.exceptions = frozenset()
            self.rules.clear()
            self._parts.clear()
            self.first_args.clear()
        elif word in (b"alldbs", b"resetdbs"):
            self.databases = None if word == b"alldbs" else frozenset()
        elif word.startswith(b"db="):
            self.databases = _parse_databases(word[3:])
        elif rule[:1] in (b"~", b"%"):
            self._add_keys(rule)
        elif rule[:1] == b"&":
            self._add_channels(rule[1:])
        elif rule[:1] in (b"+", b"-"):
            self._change_commands(rule[:1] == b"+", word[1:])
        elif word.startswith(b"role="):
            raise RuleError(left_out.ROLES.refusal)
        else:
            raise RuleError(SYNTAX)

    def _add_keys(self, rule: bytes) -> None:
        if self.all_keys:
            raise RuleError(_AFTER_ALL_KEYS)
        permission = _BOTH
        pattern = rule[1:]
        if rule[:1] == b"%":
            letters, _, pattern = pattern.partition(b"~")
            letters = letters.upper()
            if letters not in _PERMISSIONS:
                raise RuleError(SYNTAX)
            permission = _PERMISSIONS[letters]
        if has_space(pattern):
            raise RuleError(SYNTAX)
        self.keys[pattern] = self.keys.get(pattern, 0) | permission

    def _add_channels(self, pattern: bytes) -> None:
        if self.all_channels:
            raise RuleError(_AFTER_ALL_CHANNELS)
        if has_space(pattern):
            raise RuleError(SYNTAX)
        self.channels.setdefault(pattern, compile_glob(pattern))

    def _change_commands(self, allow: bool, name: bytes) -> None:
        if name in left_out.BY_COMMAND:
            pass  # The rule is only recorded, so that the users of another server load.
        elif name[:1] == b"@":
            names = self._vocabulary.categories.get(name[1:])
            if names is None:
                raise UnknownCommandError
            self._set(allow, names)
        elif name in self._vocabulary.by_name:
            self._set(allow, self._vocabulary.by_name[name])
        elif allow and b"|" in name:
            self._allow_first_arg(name)
        else:
            raise UnknownCommandError
        self._note(b"+" if allow else b"-", name)

    def _set(self, allow: bool, names: Iterable[str]) -> None:
        if allow == self.allows_by_default:
            self.exceptions = self.exceptions.difference(names)
        else:
            self.exceptions = self.exceptions.union(names)
        if self.first_args:
            for name in names:
                self.first_args.pop(name, None)

    def _allow_first_arg(self, rule: bytes) -> None:
        """Apply a rule like ``+select|0``: allow a command only with this first argument."""
        name, _, argument = rule.rpartition(b"|")
        if name not in self._vocabulary.by_name:
            raise UnknownCommandError
        command, *subcommands = self._vocabulary.by_name[name]
        if " " in command:
            raise RuleError(_FIRST_ARG_OF_SUBCOMMAND)
        if not argument or has_space(argument):  # it is written to files as one word
            raise RuleError(SYNTAX)
        if subcommands:
            raise UnknownCommandError
        self.first_args.setdefault(command, {})[argument] = None

    def _note(self, sign: bytes, name: bytes) -> None:
        """Record a command rule for printing, and drop earlier rules that it fully overrides."""
        for overridden in (name, *self._parts.pop(name, ())):
            self.rules.pop(overridden, None)
        self.rules[name] = sign
        command, bar, _ = name.partition(b"|")
        if bar:
            self._parts.setdefault(command, {})[name] = None

    # Printing

    def describe_commands(self) -> bytes:
        """Return the command rules, starting with ``+@all`` or ``-@all``."""
        rules = (sign + name for name, sign in self.rules.items())
        return b" ".join([b"+@all" if self.allows_by_default else b"-@all", *rules])

    def describe_keys(self) -> bytes:
        """Return the key rules; empty if no key is allowed."""
        if self.all_keys:
            return b"~*"
        return b" ".join(_PREFIXES[granted] + pattern for pattern, granted in self.keys.items())

    def describe_channels(self) -> bytes:
        """Return the channel rules; empty if no channel is allowed."""
        if self.all_channels:
            return b"&*"
        return b" ".join(b"&" + pattern for pattern in self.channels)

    def describe_databases(self) -> bytes:
        """Return the database rule; empty if all databases are allowed."""
        if not self.databases:
            return b"" if self.databases is None else b"resetdbs"
        return b"db=" + b",".join(b"%d" % number for number in sorted(self.databases))

    def describe(self) -> bytes:
        """Return the space-separated rules that recreate this selector."""
        reset = b"" if self.all_channels else b"resetchannels"
        parts = (self.describe_keys(), reset, self.describe_channels(), self.describe_databases())
        return b" ".join([*filter(None, parts), self.describe_commands()])

    # Permission checks

    @property
    def unrestricted(self) -> bool:
        """Whether the selector allows every request."""
        if not (self.all_keys and self.all_channels and self.databases is None):
            return False
        if self.allows_by_default:
            return not self.exceptions
        # The first test avoids listing the vocabulary, which imports all commands.
        return bool(self.exceptions) and len(self.exceptions) == len(self._vocabulary.by_name)

    def allows_command(self, name: str) -> bool:
        """Return whether the command with this spec name is allowed, whatever its arguments."""
        return (name in self.exceptions) != self.allows_by_default

    def denies(
        self, entry: Entry, argv: Sequence[bytes], needs: Sequence[KeyPermission], db: int | None
    ) -> Denial | None:
        """Return why a request is denied, or None if allowed.

        ``needs`` comes from `key_permissions`. ``db`` is the selected database; None is not
        checked.
        """
        name = entry.spec.name
        if not self.allows_command(name) and "no_auth" not in entry.spec.flags:
            allowed = self.first_args.get(name, ())
            if len(argv) < 2 or argv[1].lower() not in allowed:
                return Denial("command", 0)
        if self.databases is not None:
            denial = _database_denial(self.databases, entry.spec, argv, db)
            if denial is not None:
                return denial
        if not self.all_keys:
            for at, permission in needs:
                if not self.allows_key(argv[at], permission):
                    return Denial("key", at)
        if not self.all_channels and name in _WITH_CHANNELS:
            for at in range(1, 2 if name in _PUBLISHING else len(argv)):
                if not self.allows_channel(argv[at], is_pattern=name == "PSUBSCRIBE"):
                    return Denial("channel", at)
        return None

    def allows_key(self, key: bytes, permission: int) -> bool:
        """Return whether a single pattern matches the key and grants all of ``permission``."""
        return self.all_keys or bool(self._matcher(permission)(key))

    def _matcher(self, permission: int) -> Matcher:
        found = self._matchers.get(permission)
        if found is None:
            found = self._matchers[permission] = compile_union(
                [
                    pattern
                    for pattern, granted in self.keys.items()
                    if granted & permission == permission
                ]
            )
        return found

    def sufficient_test(self, spec: Spec) -> Matcher | bool:
        """Return a test of a command's keys that proves a request allowed if they all pass.

        True means that every request for the command is allowed, and False that only ``denies``
        can tell. The test demands of each key all that the command can need for any key.
        """
        if not self.allows_command(spec.name) or (
            spec.name in _WITH_CHANNELS and not self.all_channels
        ):
            return False
        if self.databases is not None:
            return False
        if self.all_keys or not has_keys(spec):
            return True
        needed = _permission(flag for key in spec.keys for flag in key.flags)
        return self._matcher(_BOTH if spec.name in FINDERS else needed)

    def allows_channel(self, channel: bytes, *, is_pattern: bool) -> bool:
        """Return whether a channel is allowed. A pattern must equal an allowed pattern exactly."""
        if self.all_channels:
            return True
        if is_pattern:
            return channel in self.channels
        return any(matches(channel) for matches in self.channels.values())

    def may_read_prefix(self, prefix: bytes) -> bool:
        """Return whether a single pattern grants reading every possible key with a prefix."""
        # If a pattern matches the prefix, its final star also matches whatever follows.
        return self.allows_all_keys(READ) or any(
            granted & READ and compile_glob(pattern)(prefix) and ends_with_star(pattern)
            for pattern, granted in self.keys.items()
        )

    def allows_all_keys(self, permission: int) -> bool:
        """Return whether ``permission`` is granted for every possible key."""
        if self.all_keys:
            return True
        granted = self.keys.get(b"*")
        return granted is not None and granted & permission == permission
