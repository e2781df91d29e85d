"""The statements that configure servers and clients: ``config``, ``monitor`` and ``set``.

Each ``parse_`` function reads the words after the keyword, and adds the result to the scope. It
raises ScenarioError.
"""

import re
from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from pyredis.config.kinds import Integer, Memory
from pyredis.config.redis_values import REDIS_VALUES
from pyredis.config.table import BY_NAME
from pyredis.lab.quantities import (
    SIZE_UNITS,
    TIME_UNITS,
    AmbiguousError,
    in_unit,
    read_quantity,
    show_number,
)
from pyredis.lab.scenario.load_options import parse_load_option
from pyredis.lab.scenario.scope import NodeDirective, Scope, monitored
from pyredis.lab.scenario.tokenizer import Words
from pyredis.lab.world.world import US_PER_MS
from pyredis.protocol.quoting import parse_memory

_LAB_DIRECTIVES: Final = frozenset(
    "port bind dir unixsocket tls-port tls-replication tls-cluster cluster-enabled include "
    "raft-nodes aclfile loadmodule logfile daemonize".split()
)
"""Directives that the lab sets itself, or does not simulate."""
GROUP_DIRECTIVES: Final = {
    "down-after": "down-after-milliseconds",
    "failover-timeout": "failover-timeout",
    "parallel-syncs": "parallel-syncs",
}
"""The options of ``monitor`` for which Sentinel has a directive, with the name of that."""
GROUP_OPTIONS: Final = ("quorum", *GROUP_DIRECTIVES)
"""All options of ``monitor``. The quorum is the last argument of ``sentinel monitor``."""
_DURATION_OPTIONS: Final = ("down-after", "failover-timeout")
_CLIENT_SETTINGS: Final = {"rate": "rate", "client-timeout": "timeout", "client-retry": "retry"}
"""The settings that stand for options of ``load``. A plain ``timeout`` is Redis' directive."""
_IN_SECONDS: Final = """min-replicas-max-lag repl-backlog-ttl repl-diskless-sync-delay
    repl-ping-replica-period repl-timeout shutdown-timeout tcp-keepalive timeout""".split()
_IN_MILLISECONDS: Final = """busy-reply-threshold cluster-manual-failover-timeout
    cluster-node-timeout raft-election-timeout""".split()
_TIME_DIRECTIVES: Final = dict.fromkeys(_IN_SECONDS, "s") | dict.fromkeys(_IN_MILLISECONDS, "ms")
"""The directives whose value is a time, with the unit that a configuration file leaves out."""


def parse_config(scope: Scope, words: Words) -> None:
    """Parse ``config HOSTS: DIRECTIVE``. Placeholders such as ``{n1}`` are kept as they are."""
    words.split_colon()
    name = scope.spelled(words.next("a node, {nodes} or *"))
    aliases = {"*": scope.known_nodes(), "sentinels": scope.sentinels}
    nodes = tuple(aliases.get(name) or scope.name_set(name, scope.server))
    words.require(":")
    _add_directive(scope, nodes, " ".join(words.rest()))


def _add_directive(scope: Scope, nodes: Iterable[str], text: str) -> None:
    """Validate a directive's name and placeholders, and add it to the files of these nodes."""
    if not text:
        scope.fail("a directive and its value")
    if text.split()[0].lower() in _LAB_DIRECTIVES:
        scope.fail("a directive that the lab does not set itself", text.split()[0])
    servers = scope.servers()
    for inside in re.findall(r"\{([^{}]*)\}", text):
        if re.sub(r"\.(host|port|ip|ip6|ip6-long)$", "", inside) not in servers:
            scope.fail("one of " + ", ".join(f"{{{each}}}" for each in servers), inside)
    name, _, value = text.partition(" ")
    try:
        text = f"{name.lower()} {_as_in_file(name.lower(), value)}".rstrip()
    except AmbiguousError as error:
        scope.fail(f"{error.readings}, since the comma has two meanings", value)
    scope.config += (NodeDirective(each, text, scope.line) for each in nodes)


def _as_in_file(name: str, value: str) -> str:
    """Return a directive's value as a configuration file must spell it. Raises AmbiguousError.

    Only a number is changed, such as ``64 kB`` for a size or ``2 s`` for a time.
    """
    row = BY_NAME.get(name)
    if row is None or not isinstance(row.kind, Integer) or value.isdecimal():
        return value
    given = read_quantity(value)
    if given is None:
        return value
    if row.name in _TIME_DIRECTIVES and given.unit in TIME_UNITS:
        return show_number(in_unit(given, _TIME_DIRECTIVES[row.name]))
    if isinstance(row.kind, Memory) and given.unit in SIZE_UNITS:
        try:
            parse_memory(value)
        except ValueError:
            return str(int(given.number * SIZE_UNITS[given.unit]))
        return value
    return show_number(given.number) + given.unit


def parse_monitor(scope: Scope, words: Words) -> None:
    """Parse a ``monitor`` statement into directives for all Sentinels declared so far."""
    group = scope.new_name(words.next("a group name"))
    if group in scope.groups():
        scope.fail("an unused name", group)
    primary = scope.node(words.next("the node that is the primary"))
    if not scope.sentinels:
        scope.fail("a 'sentinels' statement before this line")
    options: dict[str, str] = {}
    while words.left:
        option = words.keyword("an option")
        if option not in GROUP_OPTIONS:
            scope.fail(" or ".join(GROUP_OPTIONS), option)
        if option in options:
            scope.fail("each option only once", option)
        options[option] = _option_value(scope, option, words)
    if "quorum" not in options:
        scope.fail("a quorum")
    quorum = options.pop("quorum")
    lines = [f"sentinel monitor {group} {{{primary}}} {quorum}"]
    for option, value in options.items():
        lines.append(f"sentinel {GROUP_DIRECTIVES[option]} {group} {value}")
    for each in scope.sentinels:
        scope.config += (NodeDirective(each, line, scope.line) for line in lines)


def _option_value(scope: Scope, option: str, words: Words) -> str:
    """Parse the value of one of ``GROUP_OPTIONS``, and return it as Sentinel expects it."""
    if option in _DURATION_OPTIONS:
        return str(_milliseconds(words))
    value = words.next("a number")
    if not re.fullmatch(r"[1-9]\d{0,8}", value):
        scope.fail("a positive integer", value)
    return value


def _milliseconds(words: Words) -> int:
    return max(1, words.positive_time() // US_PER_MS)


def parse_set(scope: Scope, words: Words) -> None:
    """Parse ``set NAME VALUE``, which overrides a setting of everything declared so far."""
    name = words.keyword("the name of a setting")
    if name in GROUP_OPTIONS:
        _set_on_groups(scope, name, _option_value(scope, name, words))
    elif name in _CLIENT_SETTINGS:
        _set_on_clients(scope, name, words.rest())
    elif name == "defaults":
        _set_defaults(scope, words.next("redis or pyredis").lower())
    elif name == "election-timeout":
        if not scope.is_raft:
            scope.fail(f"a Raft group for '{name}'")
        _add_directive(scope, scope.known_nodes(), f"raft-election-timeout {_milliseconds(words)}")
    elif name == "node-timeout":
        if not scope.is_cluster:
            scope.fail(f"a cluster for '{name}'")
        _add_directive(scope, scope.known_nodes(), f"cluster-node-timeout {_milliseconds(words)}")
    else:
        _add_directive(scope, _servers_with(scope, name), " ".join([name, *words.rest()]))


def _servers_with(scope: Scope, directive: str) -> Iterable[str]:
    """Return the servers on which ``set`` changes a directive."""
    # An HA extension needs the same value on the data nodes and on their Sentinels.
    return scope.servers() if directive.startswith("ha-") else scope.known_nodes()


def safe_defaults() -> dict[str, str]:
    """Return pyredis' own value of each directive in which a simulated server follows Redis."""
    return {name: BY_NAME[name].kind.written(BY_NAME[name].default) for name in REDIS_VALUES}


def _set_defaults(scope: Scope, whose: str) -> None:
    """Choose the defaults. They come first in the files, so the scenario's own lines win."""
    if whose not in ("redis", "pyredis"):
        scope.fail("redis or pyredis", whose)
    values = safe_defaults() if whose == "pyredis" else {}
    directives = [
        NodeDirective(server, f"{name} {value}", scope.line)
        for name, value in values.items()
        for server in _servers_with(scope, name)
    ]
    scope.config[: scope.default_count] = directives
    scope.default_count = len(directives)


def _set_on_clients(scope: Scope, name: str, value: list[str]) -> None:
    if not scope.loads:
        scope.fail(f"a client for '{name}'")
    for at, load in enumerate(scope.loads):
        words = Words(value, scope.fail)
        scope.loads[at] = parse_load_option(_CLIENT_SETTINGS[name], scope, words, load)
        words.end()


def _set_on_groups(scope: Scope, option: str, value: str) -> None:
    """Set an option of ``monitor`` on each Sentinel, for each group that it monitors.

    The groups are read from the directives, because a ``config`` statement can declare one too.
    """
    if not scope.groups():
        scope.fail(f"a monitored group for '{option}'")
    for at, directive in enumerate(list(scope.config)):
        for group in monitored([directive.text]):
            if option == "quorum":
                without_quorum, _, _ = directive.text.rpartition(" ")
                scope.config[at] = replace(directive, text=f"{without_quorum} {value}")
            else:
                text = f"sentinel {GROUP_DIRECTIVES[option]} {group} {value}"
                scope.config.append(NodeDirective(directive.node, text, scope.line))
