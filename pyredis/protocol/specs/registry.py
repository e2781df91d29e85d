"""Command specifications, declared next to their handlers, and the command table built from them.

A handler is a function that takes a context and the arguments after the command name::

    @command("LPOP", arity=-2, flags="write fast", keys=first("RW access delete"), ...)
    def lpop(ctx: Context, key: bytes, count: bytes | None = None) -> Reply: ...

The decorator only records a :class:`Spec`. ``Table.of(module, ...)`` collects the handlers of
several modules into a table of :class:`Entry` objects. Each server has its own table, so two
servers in one process keep separate statistics. The same key specs serve COMMAND GETKEYS, ACL,
client tracking and cluster redirection.

Terms follow the documentation of COMMAND. *Arity* includes the command name, and a negative arity
is a minimum. A *container* (CONFIG, CLIENT) has subcommands, which are written here with a space
(``"CONFIG GET"``) and named ``config|get`` in replies.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from types import ModuleType
from typing import Any, Final, NamedTuple

from pyredis.base.starting import load
from pyredis.protocol.specs.families import IRREGULAR_CATEGORIES, Family, wire_name
from pyredis.protocol.specs.keys import (
    AfterKeyword,
    AtIndex,
    KeyCount,
    KeyPosition,
    KeyRange,
    key_position,
    keys_at,
)
from pyredis.protocol.specs.releases import NEWEST, Release
from pyredis.protocol.specs.secrets import Secrets

Handler = Callable[..., Any]
Override = Callable[[Handler], Handler]

_ARITY_MAX: Final = (1 << 30) - 1  # CPython compares larger integers more slowly
# The commands in a replication stream that are not writes.
_ALSO_PROPAGATED: Final = ("SELECT", "MULTI", "EXEC", "PING", "REPLCONF", "PUBLISH", "SPUBLISH")


@dataclass(frozen=True, slots=True)
class KeySpec:
    """A Redis key specification: where the keys of a request begin, and how to find the rest.

    None stands for a position that a spec cannot express.
    """

    flags: tuple[str, ...]
    begin: AtIndex | AfterKeyword | None
    find: KeyRange | KeyCount | None
    notes: str = ""


@cache  # most commands share a few of them
def first(flags: str, at: int = 1) -> tuple[KeySpec, ...]:
    """Return the key spec of a single key at index ``at``, by default the first argument."""
    return (KeySpec(tuple(flags.split()), AtIndex(at), KeyRange(last=0)),)


def span(
    flags: str, at: int = 1, last: int = -1, step: int = 1, limit: int = 0
) -> tuple[KeySpec, ...]:
    """Return the key spec of the keys from index ``at`` to ``last`` (see ``KeyRange``)."""
    return (KeySpec(tuple(flags.split()), AtIndex(at), KeyRange(last, step, limit)),)


def counted(flags: str, at: int) -> tuple[KeySpec, ...]:
    """Return the key spec of a key count at index ``at``, followed by that many keys."""
    return (KeySpec(tuple(flags.split()), AtIndex(at), KeyCount()),)


def after(flags: str, word: str, start: int) -> tuple[KeySpec, ...]:
    """Return the key spec of one key after the keyword ``word``, searched from index ``start``."""
    return (KeySpec(tuple(flags.split()), AfterKeyword(word, start), KeyRange(last=0)),)


@dataclass(slots=True, eq=False)  # not frozen, which would triple the cost of creating each
class Spec:
    """The static description of one command: its handler, arity, flags, keys and documentation.

    ``name`` is upper case, with a space before a subcommand. ``since`` is the version that COMMAND
    DOCS shows: that of Redis, or that of Valkey if ``is_valkey_only``. ``valkey`` is the release of
    Valkey that added the command, or "" if Valkey inherited it from Redis or lacks it.
    """

    name: str
    arity: int
    flags: frozenset[str]
    keys: tuple[KeySpec, ...]
    categories: frozenset[str]
    tips: tuple[str, ...]
    group: str
    since: str
    complexity: str
    usage: str
    handler: Handler
    history: tuple[tuple[str, str], ...]
    doc_flags: tuple[str, ...] = ()
    replaced_by: str = ""
    deprecated_since: str = ""
    secrets: Secrets | None = None
    valkey: str = ""
    is_valkey_only: bool = False

    @property
    def summary(self) -> str:
        """What the command does: the first paragraph of its handler's docstring."""
        return " ".join((self.handler.__doc__ or "").split("\n\n")[0].split())

    @property
    def wire_name(self) -> str:
        """The name in COMMAND replies and error texts: ``config|get``."""
        return wire_name(self.name)

    def is_in(self, release: Release) -> bool:
        """Return whether a server that announces this release has the command."""
        if release is NEWEST:
            return True
        if self.valkey and release.product == "valkey":
            return release.is_valkey(self.valkey)
        return not self.is_valkey_only and release.has(self.since)


_IMPLIED = {
    "write": ("write",),
    "readonly": ("read",),
    "admin": ("admin", "dangerous"),
    "pubsub": ("pubsub",),
    "blocking": ("blocking",),
}


@cache
def _categories(flags: frozenset[str], given: str) -> frozenset[str]:
    names = set(given.split())
    for flag in flags:
        names.update(_IMPLIED.get(flag, ()))
    names.add("fast" if "fast" in flags else "slow")
    if "scripting" in names and "noscript" in flags:
        names.discard("read")
    return frozenset(names)


class CommandGroup:
    """The ``@command`` decorator of one module, with its default group and ACL categories.

    A table that has this group also has the commands of ``families``.
    """

    def __init__(self, name: str, acl: str = "", families: Sequence[Family] = ()) -> None:
        self.name = name
        self.acl = acl
        self.families = families
        self.specs: list[Spec] = []

    def __call__[H: Handler](
        self,
        name: str,
        *,
        arity: int,
        flags: str = "",
        keys: tuple[KeySpec, ...] = (),
        acl: str | None = None,
        tips: str = "",
        since: str = "",
        valkey: str = "",
        complexity: str,
        usage: str = "",
        history: Sequence[tuple[str, str]] = (),
        deprecated: str = "",
        deprecated_since: str = "",
        internal: bool = False,
        group: str | None = None,
        secrets: Secrets | None = None,
    ) -> Callable[[H], H]:
        """Return a decorator that records a ``Spec`` for a handler.

        ``since`` is the release of Redis that added the command; omit it if only Valkey has the
        command. ``valkey`` is the release of Valkey that added it; omit it if Valkey lacks the
        command or inherited it from Redis 7.2. Raises ValueError if both are omitted.

        ``deprecated`` names the replacement command. ``acl`` overrides the module's ACL categories.
        ``internal`` marks commands meant for servers and tests (``syscmd`` in COMMAND DOCS).
        ``secrets`` locates the arguments to redact.
        """
        if not since and not valkey:
            raise ValueError(f"{name} needs the release that added it: since=, valkey= or both")
        doc_flags = []
        if deprecated:
            doc_flags.append("deprecated")
        if internal:
            doc_flags.append("syscmd")

        def attach(handler: H) -> H:
            flag_set = frozenset(flags.split())
            categories = _categories(flag_set, self.acl if acl is None else acl)
            spec = Spec(
                name=name,
                arity=arity,
                flags=flag_set,
                keys=keys,
                categories=frozenset(IRREGULAR_CATEGORIES.get(name, categories)),
                tips=tuple(tips.split()),
                group=self.name if group is None else group,
                since=since or valkey,
                complexity=complexity,
                usage=usage,
                handler=handler,
                history=tuple(history),
                doc_flags=tuple(doc_flags),
                replaced_by=deprecated,
                deprecated_since=deprecated_since,
                secrets=secrets,
                valkey=valkey,
                is_valkey_only=not since,
            )
            self.specs.append(spec)
            return handler

        return attach


class SlowCalls(NamedTuple):
    """The calls of one command that have entered the slow log."""

    calls: int = 0
    sum_us: int = 0
    max_us: int = 0

    def including(self, spent_us: int) -> SlowCalls:
        """Return the figures with one more call."""
        return SlowCalls(self.calls + 1, self.sum_us + spent_us, max(self.max_us, spent_us))


_NO_SLOW_CALLS: Final = SlowCalls()


class Statistics(NamedTuple):
    """A copy of the counters of an ``Entry``."""

    latency: tuple[int, ...]
    duration_ns: int
    rejected: int
    failed: int
    slow: SlowCalls


class Entry:
    """One command in one server's table: its spec, its handler and its statistics.

    ``latency`` is a histogram of calls by the bit length of their duration in nanoseconds. Its sum
    is the number of calls, and it gives percentiles to within a factor of two.
    """

    __slots__ = (
        "arity_max",
        "arity_min",
        "created_children",
        "duration_ns",
        "failed",
        "handler",
        "is_in_use",
        "is_plain",
        "is_queued",
        "key_position",
        "latency",
        "name_words",
        "reads_keys",
        "rejected",
        "slow",
        "spec",
        "subcommands",
        "write",
    )

    def __init__(self, spec: Spec, subcommands: Mapping[bytes, Spec]) -> None:
        self.spec = spec
        self.handler = spec.handler
        self.name_words = 2 if " " in spec.name else 1
        self.arity_min = abs(spec.arity)
        self.arity_max = spec.arity if spec.arity > 0 else _ARITY_MAX
        self.write = "write" in spec.flags
        # Whether client tracking remembers its keys.
        self.reads_keys = "readonly" in spec.flags and "scripting" not in spec.categories
        self.key_position: KeyPosition = key_position(spec)
        # Inside MULTI; other commands run at once, or are refused.
        self.is_queued = spec.name not in NOT_QUEUED and "no_multi" not in spec.flags
        self.is_in_use = False  # a request has named it
        self.is_plain = False  # a subcommand in use that the hot path may run
        self.latency = [0] * LATENCY_BUCKETS
        self.duration_ns = self.rejected = self.failed = 0
        self.slow = _NO_SLOW_CALLS
        self.subcommands = subcommands  # by upper-case word; empty unless this is a container
        self.created_children: dict[bytes, Entry] = {} if subcommands else _NO_CHILDREN

    def child(self, word: bytes) -> Entry | None:
        """Return the entry of the subcommand with this upper-case name, or None."""
        entry = self.created_children.get(word)
        if entry is None and word in self.subcommands:
            entry = self.created_children[word] = Entry(self.subcommands[word], _NO_SUBCOMMANDS)
        return entry

    @property
    def children(self) -> dict[bytes, Entry]:
        """The entries of all subcommands, by upper-case name."""
        return {word: entry for word in self.subcommands if (entry := self.child(word)) is not None}

    @property
    def name(self) -> str:
        """The name used in replies and statistics: ``get``, ``config|get``."""
        return self.spec.wire_name

    @property
    def calls(self) -> int:
        """The number of times the command has run."""
        return sum(self.latency)

    def keys(self, argv: list[bytes]) -> list[bytes]:
        """Return the keys, or the shard channels, of a request with a valid number of arguments."""
        return keys_at(self.key_position, self.spec, argv)

    def statistics(self) -> Statistics:
        """Return a copy of the statistics."""
        return Statistics(
            tuple(self.latency), self.duration_ns, self.rejected, self.failed, self.slow
        )

    def restore(self, statistics: Statistics) -> None:
        """Set the statistics back to an earlier copy."""
        self.latency[:] = statistics.latency
        self.duration_ns = statistics.duration_ns
        self.rejected = statistics.rejected
        self.failed = statistics.failed
        self.slow = statistics.slow

    def reset(self) -> None:
        """Reset the statistics (CONFIG RESETSTAT)."""
        self.latency[:] = _NO_CALLS
        self.duration_ns = self.rejected = self.failed = 0
        self.slow = _NO_SLOW_CALLS


NOT_QUEUED: Final = frozenset("EXEC DISCARD MULTI WATCH QUIT RESET".split())
"""The commands that run at once inside MULTI."""
LATENCY_BUCKETS: Final = 65
_NO_CALLS: Final = [0] * LATENCY_BUCKETS
_SELF_AFFECTING: Final = ("CLIENT REPLY", "CONFIG SET", "HOTKEYS START")
"""The subcommands that can change how their own call is answered or observed."""
_NO_SUBCOMMANDS: Final[Mapping[bytes, Spec]] = {}
_NO_CHILDREN: Final[dict[bytes, Entry]] = {}  # shared, and never changed
_SPELLINGS_MAX: Final = 2048  # a name of n letters has 2**n of them


class Catalog:
    """The constant part of a command table: the specs, which all servers of one kind share.

    ``built_in`` maps each top-level name to its spec, followed by the specs of its subcommands. Of
    two subcommands with the same name, the later one wins. Of the commands of ``families`` only the
    names are known until a spec is needed. Raises ValueError for a command that is defined twice,
    and for a subcommand without a container.
    """

    def __init__(self, specs: Iterable[Spec], families: Sequence[Family] = ()) -> None:
        built_in: dict[str, dict[str, Spec]] = {}
        for spec in sorted(specs, key=lambda spec: " " in spec.name):
            parent, _, child = spec.name.partition(" ")
            if child and parent not in built_in:
                raise ValueError(f"{spec.name}: no container {parent}")
            if not child and parent in built_in:
                raise ValueError(f"{parent} is defined twice")
            built_in.setdefault(parent, {})[spec.name] = spec
        self.built_in = {
            name: tuple(subcommands.values()) for name, subcommands in built_in.items()
        }
        self.families = families
        self.family_of = {name: family for family in families for name in family.commands()}
        names = [*self.built_in, *self.family_of]
        self.names = {name.encode(): name for name in names}  # upper case, as bytes and as text
        self.positions = {name: at for at, name in enumerate(names)}  # in a list of the commands
        self._subcommands: dict[str, dict[bytes, Spec]] = {}

    def specs_of(self, name: str) -> tuple[Spec, ...]:
        """Return the specs of a top-level command and its subcommands. Raises KeyError.

        If the command belongs to a family, the family is imported.
        """
        if name in self.built_in:
            return self.built_in[name]
        return catalog_of(load(self.family_of[name].path)).built_in[name]

    def new_entry(self, name: str) -> Entry:
        """Return a new entry for a top-level name. Raises KeyError."""
        specs = self.specs_of(name)
        if name not in self._subcommands:
            self._subcommands[name] = {
                spec.name.partition(" ")[2].encode(): spec for spec in specs[1:]
            }
        return Entry(specs[0], self._subcommands[name])

    def specs(self) -> list[Spec]:
        """Return every built-in spec, each container before its subcommands."""
        return [spec for specs in self.built_in.values() for spec in specs]


@cache
def catalog_of(*modules: ModuleType) -> Catalog:
    """Return the catalog of all command handlers that these modules define, built only once."""
    values = [value for module in modules for value in vars(module).values()]
    groups = [value for value in values if isinstance(value, CommandGroup)]
    return Catalog(
        [spec for group in groups for spec in group.specs],
        [family for group in groups for family in group.families],
    )


class Entries:
    """One server's top-level commands by name. Each entry is created when it is first needed."""

    def __init__(self, catalog: Catalog) -> None:
        self._catalog = catalog
        self.created: dict[str, Entry] = {}

    def __getitem__(self, name: str) -> Entry:
        entry = self.created.get(name)
        if entry is None:
            entry = self.created[name] = self._catalog.new_entry(name)
        return entry


class Table:
    """The command table of one server. Creating one takes microseconds, as it starts empty.

    The first time ``find`` looks a command up, it adds the command to ``in_use``, so that
    statistics need to visit only those. It also adds the upper-case and lower-case spellings to
    ``by_token`` and, if the command has no subcommands, to ``plain``, the hot path's lookup table.
    Other spellings of those commands are added as they are seen, up to a limit.

    Clients see only the commands that ``release`` has. ``find`` also finds the others, for the
    primary's stream and the AOF, but does not add them to ``plain``.
    """

    def __init__(self, catalog: Catalog) -> None:
        self.catalog = catalog
        self.entries = Entries(catalog)
        self.release = NEWEST  # may be changed before the first request
        self._names = catalog.names  # what clients send, in upper case -> the original name
        self.memo: dict[object, Any] = {}  # a cache of data derived from the entries
        self.in_use: list[Entry] = []
        self.by_token: dict[bytes, Entry] = {}
        self.plain: dict[bytes, Entry] = {}

    def rename(self, old: bytes, new: bytes) -> None:
        """Rename a command, or disable it if ``new`` is empty (``rename-command``).

        Must be called before the first request. The entry stays in ``entries`` under its original
        name, which ACL rules and statistics use. Raises ValueError with Redis' message, and changes
        nothing, if the command does not exist or the new name is taken.
        """
        if old.upper() not in self._names:
            raise ValueError("No such command in rename-command")
        if new.upper() in self._names:
            raise ValueError("Target command name already exists")
        self._names = dict(self._names)  # the catalog's own is shared with other servers
        name = self._names.pop(old.upper())
        if new:
            self._names[new.upper()] = name

    def names(self) -> Iterator[tuple[bytes, Entry]]:
        """Iterate over (upper-case name, entry) for each built-in command that clients can call."""
        for called, name in self._names.items():
            if name in self.catalog.built_in:
                yield called, self.entries[name]

    def served(self) -> Iterator[Entry]:
        """Iterate over the top-level entries that clients can call, importing all families."""
        reachable = set(self._names.values())
        for name in self.catalog.positions:
            if name in reachable and self.shows(self.entries[name]):
                yield self.entries[name]

    @classmethod
    def of(cls, *modules: ModuleType, overrides: Mapping[str, Override] | None = None) -> Table:
        """Build a table from all command handlers that these modules define.

        ``overrides`` is for commands that work differently on this kind of server. It maps a name
        such as ``CLUSTER INFO`` to a function that gets the usual handler, and returns the one to
        use. Raises KeyError for a name that the modules do not define.
        """
        table = cls(catalog_of(*modules))
        for name, override in (overrides or {}).items():
            command, _, word = name.partition(" ")
            entry = table.entries[command]
            entry = entry.children[word.encode()] if word else entry
            entry.handler = override(entry.handler)
        return table

    def find(self, argv: Sequence[bytes]) -> Entry | None:
        """Return the entry for a request's command or subcommand, or None if it is unknown.

        If the subcommand is missing or unknown, the container's entry is returned, which can be
        recognized by its ``subcommands``.
        """
        entry = self.by_token.get(argv[0])
        if entry is None:
            name = argv[0].upper()
            original = self._names.get(name)
            if original is None:
                return None
            entry = self.entries[original]
            if name not in self.by_token:
                self._register_first_use(name, entry)
            elif name in self.plain and len(self.plain) < _SPELLINGS_MAX:
                self.plain[argv[0]] = self.by_token[argv[0]] = entry  # in mixed case
        child = entry.child(argv[1].upper()) if entry.subcommands and len(argv) > 1 else None
        if child is None:
            return entry
        if not child.is_in_use:
            self._mark_in_use(child)
            shown = self.shows(entry) and self.shows(child)
            child.is_plain = shown and child.spec.name not in _SELF_AFFECTING
        return child

    def find_propagated(self, argv: Sequence[bytes]) -> Entry | None:
        """Look up a command of the primary's stream or the AOF, like ``find``.

        Differs from Redis: a renamed or disabled write is also found by its original name. Servers
        propagate some effects under that name, such as an expiry as DEL and SPOP as SREM. Other
        commands stay disabled, so that a hostile primary cannot run CONFIG or MIGRATE.
        """
        entry = self.find(argv)
        if entry is not None:
            return entry
        name = self.catalog.names.get(argv[0].upper())
        if name is None:
            return None
        entry = self.entries[name]
        if name not in _ALSO_PROPAGATED and (not entry.write or name == "MIGRATE"):
            return None
        self._mark_in_use(entry)
        return entry

    def shows(self, entry: Entry) -> bool:
        """Return whether the announced release has this command."""
        release = self.release
        spec = entry.spec
        if release is NEWEST:
            return True
        if spec.name in self.catalog.family_of and not release.has_modules:
            return False
        return spec.is_in(release)

    def find_shown(self, argv: Sequence[bytes]) -> Entry | None:
        """Look up a client's request like ``find``, but treat hidden commands as unknown."""
        entry = self.find(argv)
        if entry is None or self.release is NEWEST or self.shows(entry):
            return entry
        return self.find_shown(argv[:1]) if entry.name_words > 1 else None

    def _register_first_use(self, name: bytes, entry: Entry) -> None:
        """Add a command to ``in_use`` and to the hot path's lookup tables on its first use."""
        self._mark_in_use(entry)
        lower = name.lower()
        self.by_token[name] = self.by_token[lower] = entry
        if not entry.subcommands and self.shows(entry):
            self.plain[name] = self.plain[lower] = entry

    def _mark_in_use(self, entry: Entry) -> None:
        if not entry.is_in_use:
            entry.is_in_use = True
            self.in_use.append(entry)

    def plain_subcommand(self, argv: list[bytes]) -> Entry | None:
        """Return the entry of a valid request for a subcommand that the hot path may run."""
        container = self.by_token.get(argv[0])
        count = len(argv)
        if container is None or count < 2 or not container.subcommands:
            return None
        entry = container.created_children.get(argv[1].upper())
        if entry is None or not entry.is_plain:
            return None
        return entry if entry.arity_min <= count <= entry.arity_max else None

    def all(self, *, with_families: bool = False) -> Iterator[Entry]:
        """Yield every built-in entry, each container before its subcommands.

        ``with_families`` imports all families, and adds their commands.
        """
        if with_families:
            return self._with_children(self.catalog.positions)
        return self._with_children(self.catalog.built_in)

    def counted(self) -> list[Entry]:
        """Return the entries with any statistics, in no order, without reading their histograms."""
        return [
            entry
            for entry in self.in_use
            if entry.duration_ns or entry.latency[0] or entry.rejected or entry.failed
        ]

    def created(self) -> Iterator[Entry]:
        """Yield the command entries created so far, which include all commands that were called."""
        positions = self.catalog.positions
        for name in sorted(self.entries.created, key=lambda name: positions[name]):
            entry = self.entries[name]
            yield entry
            children = entry.created_children
            yield from [children[word] for word in entry.subcommands if word in children]

    def _with_children(self, names: Iterable[str]) -> Iterator[Entry]:
        for name in names:
            entry = self.entries[name]
            yield entry
            yield from entry.children.values()
