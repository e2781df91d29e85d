"""What a scenario may ask of real servers: a scenario is data, and is passed around.

A real server can start programs, write files anywhere, and connect to any host. So only the
directives and commands that are listed here are allowed, and only the addresses of the scenario's
own servers. Anything else needs ``--trust``. The simulator needs no such list, since its disks and
its network are simulated.

A subcommand is named as in an ACL, such as ``config|set``. A scenario writes the address of its
server ``a`` as ``{a}``, which is short for ``{a.host} {a.port}``.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from fnmatch import fnmatchcase
from typing import Final, NamedTuple

from pyredis.commands.table import command_table
from pyredis.config.kinds import Text, decode, encode
from pyredis.config.table import BY_NAME
from pyredis.lab.scenario.actions.operator import Command
from pyredis.lab.scenario.conditions import CommandReply
from pyredis.lab.scenario.model import Scenario, ScenarioError
from pyredis.lab.scenario.vocabulary import ADDRESS_COMMANDS
from pyredis.protocol.quoting import split_args

_DIRECTIVES: Final = """
    repl-* replica-* min-replicas-* cluster-* ha-* startup-guard auto-failover-on-shutdown
    journal protect-files
    propagation-error-behavior save appendonly appendfsync no-appendfsync-on-rewrite aof-*
    auto-aof-* rdb* key-load-delay loading-* stop-writes-on-bgsave-error shutdown-* maxmemory*
    lfu-* lazyfree-* active-expire-effort maxclients timeout tcp-keepalive client-* hz dynamic-hz
    databases hash-* list-* set-max-* zset-* stream-* slowlog-* latency-* busy-reply-threshold
    loglevel notify-keyspace-events acl-pubsub-default protected-mode raft-election-timeout
    raft-log-max-size search-max-prefix-expansions
""".split()
"""Patterns for the allowed directives. Those whose value is a port or free text are excluded."""
_CREDENTIALS: Final = ("requirepass", "masterauth", "masteruser", "user")
_SENTINEL_OPTIONS: Final = """
    quorum down-after-milliseconds failover-timeout parallel-syncs master-reboot-down-after-period
    auth-user auth-pass sentinel-user sentinel-pass myid current-epoch config-epoch leader-epoch
    resolve-hostnames announce-hostnames ha-extensions ha-data-wait
""".split()
_SENTINEL_COMMANDS: Final = """
    ckquorum config failover flushconfig get-master-addr-by-name info-cache is-master-down-by-addr
    master masters monitor myid remove replicas reset sentinels set slaves why
""".split()
_ADMINISTRATION: Final = """
    client|* cluster|* slowlog|* latency|* acl|setuser acl|deluser acl|log config|get
    config|set config|rewrite config|resetstat debug|sleep debug|reload debug|digest
    debug|set-active-expire debug|change-repl-id save bgsave bgrewriteaof lastsave shutdown info
    role failover replicaof slaveof migrate keys sort sort_ro swapdb flushall flushdb raft|why
""".split()
"""Patterns for the allowed commands among those that Redis' ACL calls dangerous."""
_ADDRESS_AT: Final = {
    "replicaof": 1,
    "slaveof": 1,
    "migrate": 1,
    "cluster|meet": 2,
    "sentinel|is-master-down-by-addr": 2,
    "sentinel|monitor": 3,
    "sentinel|known-replica": 3,
    "sentinel|known-sentinel": 3,
}
"""The position of the host, which a port follows, in commands and directives."""
_GROUP_NAME: Final = re.compile(r"[\w.-]{1,100}", re.ASCII)

_CONNECTS: Final = "could make a server connect to another host"
_UNLISTED: Final = "is not known to be harmless"
_HAZARDS: Final = {
    "could start any program": "*-script loadmodule module|*",
    "could read or write any file": "dir include *file *filename appenddirname tls-* acl|save",
    "could give a harmless name to a harmful command": "rename-command",
    "runs a script, which could send any command": "eval* fcall* script|* function|*",
    "could open a port, or send other servers to another host": "*announce-* *port *bind* unix*",
    "could crash a server or corrupt its memory": "debug|* restore* *.loadchunk",
}
"""Patterns for what is not allowed, to explain why. They take no part in the decision."""


class _Checked(NamedTuple):
    """A directive or a command of a scenario."""

    line: int
    text: str
    hazard: str  # what it could do; "" if it is harmless


def check_harmless(scenario: Scenario) -> None:
    """Raise ScenarioError if a line could act outside the run; it says what the line could do."""
    for line, text, hazard in sorted(_check_each(scenario)):
        if hazard:
            raise ScenarioError(
                f"{scenario.source}, line {line}: {text[:80]!r} {hazard}. "
                "If you have read the scenario and trust it, add --trust."
            )


def _check_each(scenario: Scenario) -> Iterator[_Checked]:
    """Check the configuration, the commands of steps, and those of expectations."""
    rules = _Rules(scenario.servers)
    for each in scenario.config:
        yield _Checked(each.line, each.text, rules.of_line(each.text))
    commands = [
        (step.line, step.action.argv) for step in scenario.steps if isinstance(step.action, Command)
    ]
    for expectation in scenario.expectations:
        if isinstance(expectation.condition, CommandReply):
            commands.append((expectation.line, expectation.condition.argv))
    for line, argv in dict.fromkeys(commands):
        words = list(argv)
        if argv[0].upper() in ADDRESS_COMMANDS:  # There, a name stands for its address.
            words = [f"{{{word}}}" if word in scenario.nodes else word for word in argv]
        yield _Checked(line, " ".join(argv), rules.of_command(words))


class _Rules:
    """The checks for one scenario. Each returns what its argument could do, or "" if nothing."""

    def __init__(self, servers: Sequence[str]) -> None:
        self._table = command_table()
        names = (each.name for each in self._table.all(with_families=True))
        self._containers = {name.partition("|")[0] for name in names if "|" in name}
        self._pairs = {f"{{{name}}}": [f"{{{name}.host}}", f"{{{name}.port}}"] for name in servers}
        self._hosts = {f"{{{name}.{form}}}" for name in servers for form in ("host", "ip")}
        self._ports = {f"{{{name}.port}}" for name in servers}

    def of_line(self, text: str) -> str:
        """Check a line of a configuration file, split into words as a server would."""
        if "\\" in text or not text.isprintable():  # it could hide a name, or begin another line
            return _UNLISTED
        for placeholder, pair in self._pairs.items():
            text = text.replace(placeholder, " ".join(pair))
        try:
            words = [decode(word) for word in split_args(encode(text))]
        except ValueError:
            return _UNLISTED
        first = words[0].lower()
        second = _word_at(words, 1).lower()
        name = f"{first}|{second}" if first == "sentinel" else first
        if name in _ADDRESS_AT:
            return self._of_connection(name, words)
        if first == "sentinel":
            return self._of_option(second, _word_at(words, 2))
        return self._of_directive(first, _word_at(words, 1))

    def of_command(self, argv: Sequence[str]) -> str:
        """Check a command."""
        words = [word for each in argv for word in self._pairs.get(each, [each])]
        first = words[0].lower()
        second = _word_at(words, 1).lower()
        if "publish" in first and second.startswith("__sentinel__"):
            return _CONNECTS  # a forged hello message names any primary
        entry = self._table.find([encode(word) for word in words])
        if entry is None or first in ("debug", "sentinel"):
            return self._of_privileged(f"{first}|{second}", words)
        if entry.name in self._containers:  # a subcommand that only another server knows
            return _explained(f"{first}|{second}")
        if entry.spec.categories & {"dangerous", "scripting"}:
            return self._of_privileged(entry.name, words)
        if entry.name.endswith(".loadchunk"):  # Like RESTORE, it loads a raw data structure.
            return _explained(entry.name)
        return ""

    def _of_privileged(self, name: str, words: Sequence[str]) -> str:
        """Check a command that is dangerous or unknown, and so must be on a list."""
        if words[0].lower() == "sentinel":
            is_listed = _word_at(words, 1).lower() in _SENTINEL_COMMANDS
        else:
            is_listed = _matches(name, _ADMINISTRATION)
        # A server may write an argument to its configuration file, where it could begin a line.
        if not is_listed or not all(map(str.isprintable, words)):
            return _explained(name)
        return self._of_arguments(name, words)

    def _of_arguments(self, name: str, words: Sequence[str]) -> str:
        """Check the addresses and settings in a command that is allowed as such."""
        if name == "cluster|meet" and len(words) > 4:  # the port of the bus
            return _CONNECTS
        is_no_one = name != "migrate" and " ".join(words[1:]).lower() == "no one"
        if name in _ADDRESS_AT and not is_no_one:
            return self._of_connection(name, words)
        if name == "config|set":  # CONFIG SET name value ...
            return _first_hazard(map(self._of_directive, words[2::2], words[3::2]))
        if name in ("sentinel|set", "sentinel|config") and not _is_get(words):
            # The pairs follow "SENTINEL SET group" or "SENTINEL CONFIG SET".
            starts = range(3, len(words), 2)
            return _first_hazard(
                self._of_option(words[at], _word_at(words, at + 1)) for at in starts
            )
        return ""

    def _of_connection(self, name: str, words: Sequence[str]) -> str:
        """Check a command or directive of ``_ADDRESS_AT``."""
        # Redis cuts off a long hello message, so a group's name could supply its last fields.
        if name == "sentinel|monitor" and not _GROUP_NAME.fullmatch(_word_at(words, 2)):
            return _CONNECTS
        # The port counts too: a server of the user's may listen on all of 127.0.0.0/8.
        host = _word_at(words, _ADDRESS_AT[name])
        port = _word_at(words, _ADDRESS_AT[name] + 1)
        return "" if host in self._hosts and port in self._ports else _CONNECTS

    def _of_directive(self, name: str, value: str) -> str:
        row = BY_NAME.get(name.lower())
        name = row.name if row else name.lower()
        if name in _CREDENTIALS or self._announces_own_address(name, value):
            return ""
        is_plain = row and not isinstance(row.kind, Text) and not name.endswith("port")
        return "" if is_plain and _matches(name, _DIRECTIVES) else _explained(name)

    def _of_option(self, name: str, value: str) -> str:
        """Check an option of Sentinel."""
        name = name.lower()
        is_allowed = name in _SENTINEL_OPTIONS or self._announces_own_address(name, value)
        return "" if is_allowed else _explained(name)

    def _announces_own_address(self, name: str, value: str) -> bool:
        return (name.endswith("announce-ip") and value in self._hosts) or (
            name.endswith("announce-port") and value in self._ports
        )


def _word_at(words: Sequence[str], index: int) -> str:
    return words[index] if index < len(words) else ""


def _first_hazard(results: Iterable[str]) -> str:
    return next((each for each in results if each), "")


def _is_get(words: Sequence[str]) -> bool:
    return [word.lower() for word in words[1:3]] == ["config", "get"]


def _matches(name: str, patterns: Sequence[str]) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns)


def _explained(name: str) -> str:
    found = (text for text, patterns in _HAZARDS.items() if _matches(name, patterns.split()))
    return next(found, _UNLISTED)
