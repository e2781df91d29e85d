"""The conditions of the scenario language, such as ``equal a b`` or ``lost-writes == 0``.

Each kind of condition is a class. Its ``parse`` reads the words after the first, and raises
ScenarioError. It gets the first word too, for the classes that several words select, such as
``Count``. ``str`` gives the text back. ``expect.py`` evaluates conditions, and the lab's README
lists them for users.

To add a kind, write its class, and add it to ``Condition`` and to a table of keywords. mypy then
reports each ``match`` that lacks it.
"""

import re
from collections.abc import Collection
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Self, assert_never

from pyredis.lab.history.verdicts import GUARANTEES
from pyredis.lab.scenario import vocabulary
from pyredis.lab.scenario.comparison import ORDERINGS, Comparison, parse_operator
from pyredis.lab.scenario.tokenizer import Words, quote, show_time, unquote

if TYPE_CHECKING:
    from pyredis.lab.measures import CounterName, DurationName
    from pyredis.lab.scenario.scope import Scope


# Servers


@dataclass(frozen=True)
class EqualData:
    """The nodes have the same data."""

    nodes: tuple[str, ...]

    @classmethod
    def parse(cls, first: str, scope: Scope, words: Words) -> Self:
        return cls(_several_nodes(scope, words))

    def __str__(self) -> str:
        return "equal " + " ".join(self.nodes)


@dataclass(frozen=True)
class EqualOffsets:
    """The nodes have the same replication ID and offset."""

    nodes: tuple[str, ...]

    @classmethod
    def parse(cls, first: str, scope: Scope, words: Words) -> Self:
        return cls(_several_nodes(scope, words))

    def __str__(self) -> str:
        return "offsets " + " ".join(self.nodes)


@dataclass(frozen=True)
class Up:
    """The process of a server exists, running or paused."""

    server: str

    @classmethod
    def parse(cls, first: str, scope: Scope, words: Words) -> Self:
        return cls(scope.server(words.next("a node")))

    def __str__(self) -> str:
        return f"up {self.server}"


@dataclass(frozen=True)
class Down:
    """A server has no process."""

    server: str

    @classmethod
    def parse(cls, first: str, scope: Scope, words: Words) -> Self:
        return cls(scope.server(words.next("a node")))

    def __str__(self) -> str:
        return f"down {self.server}"


@dataclass(frozen=True)
class LogText:
    """Some line of a server's log contains a text, or all lines lack it."""

    server: str
    comparison: Comparison

    @classmethod
    def parse(cls, first: str, scope: Scope, words: Words) -> Self:
        server = scope.server(words.next("a node"))
        return cls(server, Comparison.parse(words.rest(), scope.fail, ("contains", "lacks")))

    def __str__(self) -> str:
        return f"log {self.server} {self.comparison}"


@dataclass(frozen=True)
class CommandReply:
    """Compares the reply to a command, which is sent each time the condition is evaluated."""

    server: str
    argv: tuple[str, ...]
    comparison: Comparison

    @classmethod
    def parse(cls, first: str, scope: Scope, words: Words) -> Self:
        server = scope.server(first.removesuffix(":"))
        rest = words.rest()
        for at in range(1, len(rest)):
            if rest[at] in vocabulary.OPERATORS:
                comparison = Comparison.parse(rest[at:], scope.fail)
                return cls(server, tuple(unquote(rest[:at])), comparison)
        scope.fail(f"a command, one of {' '.join(vocabulary.OPERATORS)}, and a value")

    def __str__(self) -> str:
        return f"{self.server}: {' '.join(map(quote, self.argv))} {self.comparison}"


@dataclass(frozen=True)
class LabelledReply:
    """Compares the reply that an earlier step has stored with ``-> LABEL``."""

    label: str
    comparison: Comparison

    @classmethod
    def parse(cls, first: str, scope: Scope, words: Words) -> Self:
        label = words.next("a label")
        return cls(label, Comparison.parse(words.rest(), scope.fail))

    def __str__(self) -> str:
        return f"reply {self.label} {self.comparison}"


@dataclass(frozen=True)
class InfoField:
    """Compares a field of a server's INFO."""

    server: str
    section: str
    field: str
    comparison: Comparison

    @classmethod
    def parse(cls, first: str, scope: Scope, words: Words) -> Self:
        words.require("INFO")
        section = words.next("an INFO section")
        field = words.next("a field")
        return cls(first, section, field, Comparison.parse(words.rest(), scope.fail))

    def __str__(self) -> str:
        return f"{self.server} INFO {self.section} {self.field} {self.comparison}"


# Clients, and the run as a whole


@dataclass(frozen=True)
class Count:
    """Compares one of ``vocabulary.COUNTERS``, such as the number of lost writes."""

    counter: CounterName
    comparison: Comparison
    client: str = ""  # empty for the total

    @classmethod
    def parse(cls, first: str, scope: Scope, words: Words) -> Self:
        assert first in vocabulary.COUNTERS
        client = _optional_client(scope, words) if first in vocabulary.CLIENT_COUNTERS else ""
        return cls(first, _number_comparison(scope, words), client)

    def __str__(self) -> str:
        return f"{self.counter}{_of(self.client)} {self.comparison}"


@dataclass(frozen=True)
class CheckCount:
    """Compares how often the simulator has made one kind of check."""

    check: str
    comparison: Comparison

    @classmethod
    def parse(cls, first: str, scope: Scope, words: Words) -> Self:
        known: list[str] = list(vocabulary.CHECKS)
        if scope.sentinels:
            known += vocabulary.GROUP_CHECKS
        if scope.is_cluster:
            known += vocabulary.CLUSTER_CHECKS
        elif scope.is_raft:
            known += vocabulary.RAFT_CHECKS
        words.require("of")
        check = _one_of(known, words.next("the name of a check"), scope)
        return cls(check, _number_comparison(scope, words))

    def __str__(self) -> str:
        return f"checks of {self.check} {self.comparison}"


@dataclass(frozen=True)
class LongestWait:
    """Compares one of ``vocabulary.DURATIONS``, such as the longest outage, with a limit."""

    measure: DurationName
    operator: vocabulary.Operator  # one of ``ORDERINGS``
    limit_us: int
    client: str = ""  # empty for the longest of any client

    @classmethod
    def parse(cls, first: str, scope: Scope, words: Words) -> Self:
        assert first in vocabulary.DURATIONS
        client = _optional_client(scope, words)
        word = words.next("one of " + " ".join(ORDERINGS))
        operator = parse_operator(word, list(ORDERINGS), scope.fail)
        return cls(first, operator, words.time(), client)

    def __str__(self) -> str:
        return f"{self.measure}{_of(self.client)} {self.operator} {show_time(self.limit_us)}"


@dataclass(frozen=True)
class Guarantee:
    """The clients' history has a guarantee such as linearizability or, if negated, violates it."""

    name: str
    is_negated: bool = False

    @classmethod
    def parse(cls, first: str, scope: Scope, words: Words) -> Self:
        if first != "not":
            return cls(first)
        name = words.next("one of " + ", ".join(GUARANTEES))
        return cls(_one_of(GUARANTEES, name, scope), is_negated=True)

    def __str__(self) -> str:
        return f"not {self.name}" if self.is_negated else self.name


@dataclass(frozen=True)
class Settled:
    """The liveness checks are not waiting for anything."""

    @classmethod
    def parse(cls, first: str, scope: Scope, words: Words) -> Self:
        return cls()

    def __str__(self) -> str:
        return "settled"


# Sentinels and clusters


@dataclass(frozen=True)
class EventCount:
    """Compares how often Sentinels or cluster nodes have logged an event."""

    event: str
    comparison: Comparison
    server: str = ""  # empty for the total

    @classmethod
    def parse(cls, first: str, scope: Scope, words: Words) -> Self:
        (event,) = unquote([words.next("an event such as +switch-master")])
        if scope.is_cluster:
            _require_cluster_event(scope, event)
        elif scope.sentinels:
            _require_sentinel_event(scope, event)
        else:
            scope.fail("Sentinels or a cluster for 'events'")
        server = ""
        if words.accept("of"):
            server = _one_of(scope.sentinels or scope.nodes, words.next("a name"), scope)
        return cls(event, _number_comparison(scope, words), server)

    def __str__(self) -> str:
        return f"events {quote(self.event)}{_of(self.server)} {self.comparison}"


@dataclass(frozen=True)
class SentinelsAgree:
    """All running Sentinels name the same primary, and all running replicas follow it."""

    group: str

    @classmethod
    def parse(cls, first: str, scope: Scope, words: Words) -> Self:
        return cls(scope.group_name(words.next("a group name")))

    def __str__(self) -> str:
        return f"agree {self.group}"


@dataclass(frozen=True)
class GroupPrimary:
    """Compares the name of the primary that all running Sentinels report."""

    group: str
    comparison: Comparison

    @classmethod
    def parse(cls, first: str, scope: Scope, words: Words) -> Self:
        group = scope.group_name(words.next("a group name"))
        return cls(group, _node_comparison(scope, words))

    def __str__(self) -> str:
        return f"primary {self.group} {self.comparison}"


@dataclass(frozen=True)
class ConfigEpoch:
    """Compares the config epoch that all running Sentinels report."""

    group: str
    comparison: Comparison

    @classmethod
    def parse(cls, first: str, scope: Scope, words: Words) -> Self:
        group = scope.group_name(words.next("a group name"))
        return cls(group, _number_comparison(scope, words))

    def __str__(self) -> str:
        return f"config-epoch {self.group} {self.comparison}"


@dataclass(frozen=True)
class ClusterAgrees:
    """All running nodes of a cluster are in the state ok, and have the same view of each other."""

    @classmethod
    def parse(cls, first: str, scope: Scope, words: Words) -> Self:
        return cls()

    def __str__(self) -> str:
        return "agree"


@dataclass(frozen=True)
class SlotsServed:
    """Each slot is served by a healthy primary."""

    @classmethod
    def parse(cls, first: str, scope: Scope, words: Words) -> Self:
        return cls()

    def __str__(self) -> str:
        return "served"


@dataclass(frozen=True)
class SlotOwner:
    """Compares the name of the owner that all running nodes report, which may be "none"."""

    slot: int
    comparison: Comparison

    @classmethod
    def parse(cls, first: str, scope: Scope, words: Words) -> Self:
        slot = scope.slot(words.next("a slot"))
        return cls(slot, _node_comparison(scope, words, also_allowed={"none"}))

    def __str__(self) -> str:
        return f"owner {self.slot} {self.comparison}"


ValueCondition = (
    LogText
    | CommandReply
    | LabelledReply
    | InfoField
    | Count
    | CheckCount
    | EventCount
    | GroupPrimary
    | ConfigEpoch
    | SlotOwner
)
"""The conditions that end in a ``Comparison``."""
Condition = (
    ValueCondition
    | EqualData
    | EqualOffsets
    | Up
    | Down
    | LongestWait
    | Guarantee
    | Settled
    | SentinelsAgree
    | ClusterAgrees
    | SlotsServed
)

_KEYWORDS: Final[dict[str, type[Condition]]] = {
    "equal": EqualData,
    "offsets": EqualOffsets,
    "up": Up,
    "down": Down,
    "reply": LabelledReply,
    "log": LogText,
    "events": EventCount,
    "agree": SentinelsAgree,
    "primary": GroupPrimary,
    "config-epoch": ConfigEpoch,
    "checks": CheckCount,
    "settled": Settled,
    "not": Guarantee,
    **dict.fromkeys(GUARANTEES, Guarantee),
    **dict.fromkeys(vocabulary.COUNTERS, Count),
    **dict.fromkeys(vocabulary.DURATIONS, LongestWait),
}
_CLUSTER_KEYWORDS: Final[dict[str, type[Condition]]] = {
    **_KEYWORDS,
    "agree": ClusterAgrees,
    "served": SlotsServed,
    "owner": SlotOwner,
}


def parse_condition(scope: Scope, words: Words) -> Condition:
    """Parse one condition. Raises ScenarioError."""
    first = scope.spelled(words.next("a condition"))
    keywords = _CLUSTER_KEYWORDS if scope.is_cluster else _KEYWORDS
    if first.lower() in keywords and first not in scope.servers():
        first = first.lower()
    # A server may have the name of a keyword, such as "locks". The next word tells them apart.
    is_info_field = words.is_at("INFO") and first in scope.servers()
    if first in keywords and not is_info_field:
        return keywords[first].parse(first, scope, words)
    if first.endswith(":"):
        return CommandReply.parse(first, scope, words)
    if first in scope.servers():
        return InfoField.parse(first, scope, words)
    scope.fail(f"a condition ({', '.join(keywords)}, NODE INFO, NODE: COMMAND)", first)


def mentions(condition: Condition, server: str) -> bool:
    """Return whether a condition names a server: as its subject, as an argument or as a value."""
    match condition:
        case EqualData() | EqualOffsets():
            return server in condition.nodes
        case Up() | Down():
            return server == condition.server
        case CommandReply():
            return server in (condition.server, *condition.argv, *condition.comparison.values)
        case LogText() | InfoField() | EventCount():
            return server in (condition.server, *condition.comparison.values)
        case LabelledReply() | GroupPrimary() | SlotOwner():
            return server in condition.comparison.values
        case (
            Count()
            | CheckCount()
            | LongestWait()
            | Guarantee()
            | Settled()
            | SentinelsAgree()
            | ConfigEpoch()
            | ClusterAgrees()
            | SlotsServed()
        ):
            return False
        case _:
            assert_never(condition)


def _of(name: str) -> str:
    return f" of {name}" if name else ""


def _one_of(choices: Collection[str], word: str, scope: Scope) -> str:
    if word not in choices:
        scope.fail("one of " + ", ".join(choices), word)
    return word


def _several_nodes(scope: Scope, words: Words) -> tuple[str, ...]:
    nodes = tuple(map(scope.node, words.rest()))
    if len(set(nodes)) < 2:
        scope.fail("at least two different nodes", " ".join(nodes))
    return nodes


def _optional_client(scope: Scope, words: Words) -> str:
    """Parse ``[of CLIENT]``. Return "" if it is absent."""
    return scope.client(words.next("a client name")) if words.accept("of") else ""


def _number_comparison(scope: Scope, words: Words) -> Comparison:
    comparison = Comparison.parse(words.rest(), scope.fail)
    comparison.require_numbers(scope.fail)
    return comparison


def _node_comparison(scope: Scope, words: Words, also_allowed: Collection[str] = ()) -> Comparison:
    comparison = Comparison.parse(words.rest(), scope.fail, ("==", "!=", "in"))
    for name in comparison.values:
        if name not in also_allowed:
            scope.node(name)
    return comparison


def _require_cluster_event(scope: Scope, event: str) -> None:
    # "Starting a failover election for epoch 7." counts the elections of a single epoch.
    without_epoch = re.sub(r"(?<=election) for epoch \d+\.$", "", event)
    if without_epoch not in vocabulary.CLUSTER_EVENTS:
        scope.fail("one of " + ", ".join(f'"{each}"' for each in vocabulary.CLUSTER_EVENTS), event)


def _require_sentinel_event(scope: Scope, event: str) -> None:
    """Fail unless a Sentinel can log ``event``: a name, optionally with the word after it."""
    name, space, subject = event.partition(" ")
    if name not in vocabulary.SENTINEL_EVENTS:
        scope.fail("one of " + " ".join(vocabulary.SENTINEL_EVENTS), name)
    subjects = scope.groups() if name == "+switch-master" else ["master", "slave", "sentinel"]
    if space and subject not in subjects:
        scope.fail(f"one of {', '.join(subjects)} after {name}", subject)
