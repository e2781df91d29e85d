"""The names that a scenario file has declared so far, and the reporting of errors in that file.

The methods that take a word return it, or its value, if it is valid. Otherwise they raise
ScenarioError with the file, the line, what was expected and what was found.
"""

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Final, NoReturn

from pyredis.lab.clients.load import Load
from pyredis.lab.quantities import fold
from pyredis.protocol.nodes import SLOTS

_NAME: Final = re.compile(r"[A-Za-z][A-Za-z0-9_]*")
_MONITOR: Final = re.compile(r"sentinel\s+monitor\s+(\S+)", re.IGNORECASE)
_KEYWORDS: Final = """
    primary equal offsets reply log up down acked checks sentinels cluster agree events served
    owner slot settled outage
""".split()
"""Words that cannot be names of nodes and clients.

The keyword of a new condition need not be added: ``parse_condition`` can tell it from a name.
"""
_NAMES_MAX: Final = 250  # A run's time grows with the square of the number of nodes.
_QUOTED_MAX: Final = 60  # the maximum length of the input quoted in an error


class ScenarioError(Exception):
    """An error in a scenario file. The message names the file and the line."""

    def __init__(self, problem: str, source: str = "", line: int = 0) -> None:
        """``line`` counts from 1. It is 0 for an error about the whole file."""
        place = f"{source}, line {line}" if line else source
        super().__init__(f"{place}: {problem}" if place else problem)
        self.problem = problem
        self.line = line


@dataclass(frozen=True, slots=True)
class NodeDirective:
    """A line of a node's configuration file."""

    node: str
    text: str
    line: int = field(default=0, compare=False)


def monitored(lines: Iterable[str]) -> list[str]:
    """Return the group names of the ``sentinel monitor`` directives among these lines."""
    found = (_MONITOR.match(line) for line in lines)
    return [match[1] for match in found if match is not None]


class Scope:
    """The declarations that precede the current line of a scenario file."""

    def __init__(self, source: str) -> None:
        """Start without declarations. ``source`` is the file name for error messages."""
        self.source = source
        self.line = 0  # counted from 1; 0 for an error about the whole file
        self.nodes: list[str] = []
        self.sentinels: list[str] = []
        self.is_cluster = False
        self.is_raft = False
        self.config: list[NodeDirective] = []
        self.default_count = 0  # of the first directives, which ``set defaults`` has put there
        self.loads: list[Load] = []
        self.colocated: dict[str, tuple[str, ...]] = {}  # the members of each ``host`` statement
        self.actors: set[str] = set()  # the names of connections, as w1 in ``n1/w1: GET k``
        self.labels: set[str] = set()  # labels of replies
        self._client_uses: dict[str, int] = {}  # the first line that refers to each client

    def fail(self, expected: str, found: str = "") -> NoReturn:
        """Raise ScenarioError for the current line."""
        but = f", found {found[:_QUOTED_MAX]!r}" if found else ""
        raise ScenarioError(f"expected {expected}{but}", self.source, self.line)

    def new_name(self, name: str) -> str:
        """Return ``name`` if it is well-formed, not a keyword, and not the name of a host."""
        if not _NAME.fullmatch(name):
            self.fail("a name made of letters and digits", name)
        if name in _KEYWORDS:
            self.fail("a name that is not a keyword", name)
        if name in self.hosts() or name in self.colocated:
            self.fail("an unused name", name)
        if len(self.hosts()) + len(self.colocated) >= _NAMES_MAX:
            self.fail(f"at most {_NAMES_MAX} nodes, Sentinels, clients and hosts in all", name)
        return name

    def spelled(self, word: str) -> str:
        """Return the name or keyword that differs from a word only in capitals, or the word."""
        if word in self.hosts():
            return word
        known = dict.fromkeys((*self.hosts(), *self.colocated, *self.groups(), *self.actors))
        similar = [each for each in known if fold(each) == fold(word)]
        if not similar and fold(word) in _KEYWORDS:
            return fold(word)
        return similar[0] if len(similar) == 1 else word

    def node(self, name: str) -> str:
        """Return ``name`` if it is a declared data node."""
        name = self.spelled(name)
        if name not in self.known_nodes():
            self.fail("one of " + ", ".join(self.nodes), name)
        return name

    def server(self, name: str) -> str:
        """Return ``name`` if it is a declared data node or Sentinel."""
        name = self.spelled(name)
        if name not in self.servers():
            self.fail("one of " + ", ".join(self.servers()), name)
        return name

    def host(self, name: str) -> str:
        """Return ``name`` if it is a declared data node, Sentinel or client."""
        name = self.spelled(name)
        if name not in (*self.known_nodes(), *self.hosts()):
            self.fail("one of " + ", ".join(self.hosts()), name)
        return name

    def client(self, name: str) -> str:
        """Return ``name``. A later line may declare it, so ``check_clients`` validates it."""
        self._client_uses.setdefault(name, self.line)
        return name

    def check_clients(self) -> None:
        """Fail at the first line that refers to a client that the file has not declared."""
        clients = [load.name for load in self.loads]
        for name, line in self._client_uses.items():
            if name not in clients:
                self.line = line
                self.fail("a client (" + (", ".join(clients) or "'load NAME ...'") + ")", name)

    def group_name(self, name: str) -> str:
        """Return ``name`` if the Sentinels monitor a group of that name."""
        name = self.spelled(name)
        if name not in self.groups():
            self.fail("one of " + (", ".join(self.groups()) or "'monitor NAME ...'"), name)
        return name

    def name_set(self, text: str, member: Callable[[str], str]) -> tuple[str, ...]:
        """Parse ``a`` or ``{a,b}`` into distinct names, and validate each with ``member``.

        The name of a ``host`` statement stands for its members.
        """
        inside = text[1:-1] if text.startswith("{") and text.endswith("}") else text
        given = map(self.spelled, inside.replace(",", " ").split())
        names = [name for each in given for name in self.colocated.get(each, (each,))]
        if not names:
            self.fail("at least one name", text)
        return tuple(dict.fromkeys(map(member, names)))

    def known_nodes(self) -> list[str]:
        """Return the names of the data nodes; there must be at least one."""
        if not self.nodes:
            self.fail("a 'nodes' statement before this line")
        return self.nodes

    def servers(self) -> tuple[str, ...]:
        """Return the names of the data nodes and Sentinels."""
        return (*self.known_nodes(), *self.sentinels)

    def hosts(self) -> tuple[str, ...]:
        """Return the names of the data nodes, Sentinels and clients."""
        return (*self.nodes, *self.sentinels, *(load.name for load in self.loads))

    def groups(self) -> list[str]:
        """Return the names of the groups that Sentinels monitor."""
        return list(dict.fromkeys(monitored(each.text for each in self.config)))

    def count(self, text: str, most: int) -> int:
        """Parse an integer from 1 to ``most``, which must be below 1000."""
        if not re.fullmatch(r"[1-9]\d{0,2}", text) or int(text) > most:
            self.fail(f"a number from 1 to {most}", text)
        return int(text)

    def slot(self, text: str) -> int:
        """Parse a hash slot number."""
        if not re.fullmatch(r"\d{1,5}", text) or int(text) >= SLOTS:
            self.fail(f"a slot from 0 to {SLOTS - 1}", text)
        return int(text)
