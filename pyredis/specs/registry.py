"""Command specs beside their handlers, and the immutable table made of them.

A handler is a function of a context and the arguments after the command's name::

    @command("LPOP", arity=-2, flags="write fast", keys=first("RW access delete"), ...)
    def lpop(ctx: Context, key: bytes, count: bytes | None = None) -> Reply: ...

The decorator only keeps a :class:`Spec`. ``Table.of(module, ...)`` collects the
handlers of several modules into a table of :class:`Entry` objects, one set of them a
server, so that two servers in one process count their own calls. The same key specs
serve COMMAND GETKEYS, ACL, client tracking and cluster redirects.

Vocabulary, as the COMMAND documentation uses it: *arity* counts the name and is
negative for a minimum; a *container* (CONFIG, CLIENT) has subcommands, written here
with a space (``"CONFIG GET"``) and named ``config|get`` on the wire.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from types import ModuleType
from typing import Any, Final

from pyredis.compiling import docstring
from pyredis.specs.secrets import Secrets

Handler = Callable[..., Any]
AtOnce = Callable[[Any, list[list[bytes]]], list[Any] | None]
"""Runs many requests of one command, given a context and all first arguments, all second ones ...

Returns their replies; or None, with nothing done, unless all succeed, none leaves work pending, and
each of a command that writes is a change.
"""

_ARITY_MAX: Final = 1 << 40


@dataclass(frozen=True, slots=True)
class KeySpec:
    """Where keys are in the arguments: first find the beginning, then the keys.

    ``begin``: ("index", position) | ("keyword", word, start) | ("unknown",).
    ``find``: ("range", last, step, limit) | ("keynum", numkeys_at, first_at, step) |
    ("unknown",). ``last`` is relative to the beginning, or to the end when negative.
    """

    flags: tuple[str, ...]
    begin: tuple[Any, ...]
    find: tuple[Any, ...]
    notes: str = ""


def first(flags: str, at: int = 1) -> tuple[KeySpec, ...]:
    """One key, by default the first argument."""
    return (KeySpec(tuple(flags.split()), ("index", at), ("range", 0, 1, 0)),)


def span(
    flags: str, at: int = 1, last: int = -1, step: int = 1, limit: int = 0
) -> tuple[KeySpec, ...]:
    """Keys from ``at`` to ``last`` (counted from the beginning, or back from the end)."""
    return (KeySpec(tuple(flags.split()), ("index", at), ("range", last, step, limit)),)


def counted(flags: str, at: int) -> tuple[KeySpec, ...]:
    """A number of keys at ``at``, then that many keys."""
    return (KeySpec(tuple(flags.split()), ("index", at), ("keynum", 0, 1, 1)),)


def after(flags: str, word: str, start: int) -> tuple[KeySpec, ...]:
    """One key behind the keyword ``word``, searched from ``start`` on."""
    return (KeySpec(tuple(flags.split()), ("keyword", word, start), ("range", 0, 1, 0)),)


@dataclass(frozen=True, slots=True)
class Spec:
    """All that is known of one command.

    ``name`` is in capitals, with a space before a subcommand.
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
    at_once: AtOnce | None = None

    @property
    def summary(self) -> str:
        """What the command does: the first paragraph of its handler's docstring."""
        return " ".join(docstring(self.handler).split("\n\n")[0].split())

    @property
    def wire_name(self) -> str:
        """The name in COMMAND replies and error texts: ``config|get``."""
        return self.name.lower().replace(" ", "|")


_IMPLIED = {
    "write": ("write",),
    "readonly": ("read",),
    "admin": ("admin", "dangerous"),
    "pubsub": ("pubsub",),
    "blocking": ("blocking",),
}


def _categories(flags: frozenset[str], given: str) -> frozenset[str]:
    names = set(given.split())
    for flag in flags:
        names.update(_IMPLIED.get(flag, ()))
    names.add("fast" if "fast" in flags else "slow")
    if "scripting" in names:
        names.discard("read" if "noscript" in flags else "")
    return frozenset(names)


class CommandGroup:
    """The decorator of one module: what all its commands have in common."""

    def __init__(self, name: str, acl: str = "") -> None:
        self.name = name
        self.acl = acl
        self.specs: list[Spec] = []

    def __call__(
        self,
        name: str,
        *,
        arity: int,
        flags: str = "",
        keys: tuple[KeySpec, ...] = (),
        acl: str | None = None,
        tips: str = "",
        since: str,
        complexity: str,
        usage: str = "",
        history: Sequence[tuple[str, str]] = (),
        deprecated: str = "",
        deprecated_since: str = "",
        internal: bool = False,
        group: str | None = None,
        secrets: Secrets | None = None,
        at_once: AtOnce | None = None,
    ) -> Callable[[Handler], Handler]:
        """Keep a spec. ``deprecated`` names the replacement; ``acl`` replaces the module's.

        ``internal`` commands are for servers and tests (``syscmd`` in COMMAND DOCS). ``secrets``
        finds arguments that nobody else may see.
        """

        def attach(handler: Handler) -> Handler:
            flag_set = frozenset(flags.split())
            spec = Spec(
                name=name,
                arity=arity,
                flags=flag_set,
                keys=keys,
                categories=_categories(flag_set, self.acl if acl is None else acl),
                tips=tuple(tips.split()),
                group=self.name if group is None else group,
                since=since,
                complexity=complexity,
                usage=usage,
                handler=handler,
                history=tuple(history),
                doc_flags=("deprecated",) * bool(deprecated) + ("syscmd",) * internal,
                replaced_by=deprecated,
                deprecated_since=deprecated_since,
                secrets=secrets,
                at_once=at_once,
            )
            self.specs.append(spec)
            return handler

        return attach


@dataclass(slots=True)
class Entry:
    """One command in one server's table: its spec, its handler and its counters.

    ``latency`` counts calls by the bit length of their duration in nanoseconds, so the
    number of calls is its sum and a percentile is known to within a factor of two.
    ``constant_time`` commands never wait and cost about the same whatever the data: Redis' flag
    *fast*, but for a few, and SET and MSET, which lack it only because they may free large old
    values.
    """

    spec: Spec
    handler: Handler
    header: bytes  # b"$3" for SET: what a well-formed request has before the name
    arity_min: int
    arity_max: int
    write: bool
    constant_time: bool
    latency: list[int]
    duration_ns: int = 0
    rejected: int = 0
    failed: int = 0
    children: dict[bytes, Entry] = field(default_factory=dict)

    @property
    def name(self) -> str:
        """Wire name: ``get``, ``config|get``."""
        return self.spec.wire_name

    @property
    def calls(self) -> int:
        """How often the command ran."""
        return sum(self.latency)

    def reset(self) -> None:
        """Forget the counters (CONFIG RESETSTAT)."""
        self.latency[:] = [0] * len(self.latency)
        self.duration_ns = self.rejected = self.failed = 0


LATENCY_BUCKETS: Final = 65
_SLOW_AT_TIMES: Final = ("LOLWUT", "PUBLISH", "SPUBLISH")  # all patterns are tried, with PUBLISH


def _is_constant_time(spec: Spec) -> bool:
    fast = "fast" in spec.flags and "blocking" not in spec.flags
    return (fast and spec.name not in _SLOW_AT_TIMES) or spec.name in ("SET", "MSET")


def _entry(spec: Spec) -> Entry:
    short = spec.name.split(" ")[0]
    low, high = (spec.arity, spec.arity) if spec.arity > 0 else (-spec.arity, _ARITY_MAX)
    return Entry(
        spec=spec,
        handler=spec.handler,
        header=b"$%d" % len(short),
        arity_min=low,
        arity_max=high,
        write="write" in spec.flags,
        constant_time=_is_constant_time(spec),
        latency=[0] * LATENCY_BUCKETS,
    )


NO_ENTRY: Final = Entry(
    spec=Spec("", 0, frozenset(), (), frozenset(), (), "", "", "", "", lambda: None, ()),
    handler=lambda *arguments: None,
    header=b"\r\n",
    arity_min=0,
    arity_max=0,
    write=False,
    constant_time=False,
    latency=[],
)
"""Stands for a name that is no command: no part of a request can equal its header."""


class Table:
    """The commands of one server, by name.

    ``find`` takes a whole request. When a command is first asked for, it becomes one of those
    ``in_use``: only these have counters worth a look. And the hot path learns how it is spelled on
    the wire (all capitals, all small): from ``by_token``, and from ``of_two``, ``of_three`` and
    ``of_four``, the parts of it for requests of that many parts.
    """

    def __init__(self, entries: Iterable[Entry]) -> None:
        self.entries: dict[str, Entry] = {}
        self._by_name: dict[bytes, Entry] = {}  # as clients call them, in capitals
        for entry in entries:
            name = entry.spec.name
            if " " in name:
                parent, child = name.split(" ", 1)
                if parent not in self.entries:
                    raise ValueError(f"{name}: no container {parent}")
                self.entries[parent].children[child.encode()] = entry
            else:
                if name in self.entries:
                    raise ValueError(f"{name} is defined twice")
                self.entries[name] = self._by_name[name.encode()] = entry
        self.memo: dict[str, Any] = {}  # what was derived from the entries, by purpose
        self.in_use: list[Entry] = []
        self.by_token: dict[bytes, Entry] = {}
        self.of_two: dict[bytes, Entry] = {}
        self.of_three: dict[bytes, Entry] = {}
        self.of_four: dict[bytes, Entry] = {}

    def renew(self) -> None:
        """Be as if no command had ever run, for another server."""
        for entry in self.in_use:
            entry.reset()
        for part in (self.in_use, self.by_token, self.of_two, self.of_three, self.of_four):
            part.clear()

    def rename(self, old: bytes, new: bytes) -> None:
        """Have a command answer to another name only, or to none where ``new`` is empty.

        To be done before the first request. The entry stays among ``entries``, under its own name:
        rights and statistics go by that. Raises ValueError, with Redis' words, when there is no
        such command or the new name is taken; nothing has changed then.
        """
        if old.upper() not in self._by_name:
            raise ValueError("No such command in rename-command")
        if new.upper() in self._by_name:
            raise ValueError("Target command name already exists")
        entry = self._by_name.pop(old.upper())
        if new:
            self._by_name[new.upper()] = entry

    def names(self) -> Iterator[tuple[bytes, Entry]]:
        """What clients can call, in capitals, and the entries for that."""
        return iter(self._by_name.items())

    def served(self) -> Iterator[Entry]:
        """The entries, without subcommands, that clients can reach by a name."""
        reachable = {id(entry) for entry in self._by_name.values()}
        return (entry for entry in self.entries.values() if id(entry) in reachable)

    @classmethod
    def of(cls, *modules: ModuleType) -> Table:
        """The table of all handlers that these modules define."""
        found = [
            spec
            for module in modules
            for group in vars(module).values()
            if isinstance(group, CommandGroup)
            for spec in group.specs
        ]
        found.sort(key=lambda spec: spec.name.count(" "))
        return cls(map(_entry, found))

    def find(self, argv: Sequence[bytes]) -> Entry | None:
        """The entry for a request, the subcommand's where there is one.

        A container is returned for itself when the subcommand is missing or unknown;
        tell by its ``children``.
        """
        entry = self.by_token.get(argv[0])
        if entry is None:
            name = argv[0].upper()
            entry = self._by_name.get(name)
            if entry is None:
                return None
            if name not in self.by_token:
                self._introduce(name, entry)
        if entry.children and len(argv) > 1:
            return entry.children.get(argv[1].upper(), entry)
        return entry

    def _introduce(self, name: bytes, entry: Entry) -> None:
        """Clients begin to use a command."""
        self.in_use += (entry, *entry.children.values())
        parts = {2: self.of_two, 3: self.of_three, 4: self.of_four}
        for token in (name, name.lower()):
            self.by_token[token] = entry
            for count, taking in parts.items():
                if entry.arity_min <= count <= entry.arity_max and not entry.children:
                    taking[token] = entry

    def all(self) -> Iterator[Entry]:
        """Every entry, containers before their subcommands."""
        for entry in self.entries.values():
            yield entry
            yield from entry.children.values()
