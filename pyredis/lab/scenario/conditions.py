"""The parser of conditions, such as ``equal a b`` or ``lost-writes == 0``; the README lists them.

Each function returns the words of an ``Expectation``. ``expect.py`` evaluates them.
"""

from __future__ import annotations

import re

from pyredis.lab.history.verdicts import GUARANTEES
from pyredis.lab.scenario.groups import GROUP_CONDITIONS
from pyredis.lab.scenario.model import (
    CHECKS,
    CLIENT_COUNTERS,
    CLUSTER_CHECKS,
    CLUSTER_EVENTS,
    COUNTERS,
    DURATIONS,
    GROUP_CHECKS,
    OPERATORS,
    ORDER,
    RAFT_CHECKS,
    SENTINEL_EVENTS,
    TEXT,
)
from pyredis.lab.scenario.render import show_time
from pyredis.lab.scenario.scope import Scope
from pyredis.lab.scenario.tokenizer import NUMBER, Words, unquote


def parse_condition(scope: Scope, words: Words) -> tuple[str, ...]:
    """Parse one condition. Raises ScenarioError."""
    first = words.next("a condition")
    if first in ("equal", "offsets"):
        nodes = tuple(map(scope.node, words.rest()))
        if len(set(nodes)) < 2:
            scope.fail("at least two different nodes", " ".join(nodes))
        return (first, *nodes)
    if first in GUARANTEES:
        return (first,)
    if first == "not":
        expected = "one of " + ", ".join(GUARANTEES)
        if (guarantee := words.next(expected)) not in GUARANTEES:
            scope.fail(expected, guarantee)
        return first, guarantee
    if first in ("up", "down"):
        return first, scope.server(words.next("a node"))
    if first == "settled" or (scope.is_cluster and first in ("agree", "served")):
        return (first,)
    if scope.is_cluster and first == "owner":
        slot = str(scope.slot(words.next("a slot")))
        return first, slot, *_node_comparison(scope, words, "none")
    if first in GROUP_CONDITIONS:
        group = scope.group_name(words.next("a group name"))
        if first == "config-epoch":
            return first, group, *_comparison(scope, words.rest(), counter=True)
        return first, group, *(() if first == "agree" else _node_comparison(scope, words))
    if first == "events":
        return first, *_event(scope, words), *_comparison(scope, words.rest(), counter=True)
    if first in COUNTERS:
        return (first, *_of(scope, first, words), *_comparison(scope, words.rest(), counter=True))
    if first in DURATIONS:
        of_client = _of(scope, first, words)
        operator = words.next("one of " + " ".join(ORDER))
        if operator not in ORDER:
            scope.fail("one of " + " ".join(ORDER), operator)
        return first, *of_client, operator, show_time(words.time())
    if first == "reply":
        return (first, words.next("a label"), *_comparison(scope, words.rest()))
    if first == "log":
        return first, scope.server(words.next("a node")), *_comparison(scope, words.rest(), TEXT)
    if first.endswith(":"):
        return _reply_condition(scope, scope.server(first[:-1]), words.rest())
    if first in scope.servers():
        words.require("INFO")
        section = words.next("an INFO section")
        name = words.next("a field")
        return ("info", first, section, name, *_comparison(scope, words.rest()))
    scope.fail(
        "a condition (equal, offsets, up, down, reply, log, NODE INFO, NODE: COMMAND, events, "
        + ", ".join((*GROUP_CONDITIONS, *COUNTERS, *DURATIONS, *GUARANTEES))
        + ")",
        first,
    )


def _of(scope: Scope, counter: str, words: Words) -> tuple[str, ...]:
    """Parse the optional ``of NAME`` that follows a counter."""
    if counter == "checks":
        words.require("of")
        name = words.next("the name of a check")
        known = CHECKS + (GROUP_CHECKS if scope.sentinels else ())
        known += CLUSTER_CHECKS if scope.is_cluster else RAFT_CHECKS if scope.is_raft else ()
        if name not in known:
            scope.fail("one of " + ", ".join(known), name)
    elif counter in (*CLIENT_COUNTERS, *DURATIONS) and words.accept("of"):
        name = words.next("a client name")
        scope.counted.append((name, scope.line))
    else:
        return ()
    return "of", name


def _event(scope: Scope, words: Words) -> tuple[str, ...]:
    """Parse ``EVENT [of NAME]``, and refuse an event that these servers never log."""
    (event,) = unquote([words.next("an event such as +switch-master")])
    if scope.is_cluster:
        if re.sub(r"(?<=election) for epoch \d+\.$", "", event) not in CLUSTER_EVENTS:
            scope.fail("one of " + ", ".join(f'"{each}"' for each in CLUSTER_EVENTS), event)
    elif not scope.sentinels:
        scope.fail("Sentinels or a cluster for 'events'")
    else:
        name, _, subject = event.partition(" ")
        subjects = scope.groups() if name == "+switch-master" else ["master", "slave", "sentinel"]
        if name not in SENTINEL_EVENTS:
            scope.fail("one of " + " ".join(SENTINEL_EVENTS), name)
        if event != name and subject not in subjects:
            scope.fail(f"one of {', '.join(subjects)} after {name}", subject)
    if not words.accept("of"):
        return (event,)
    loggers = scope.sentinels or scope.nodes
    if (logger := words.next("a name")) not in loggers:
        scope.fail("one of " + ", ".join(loggers), logger)
    return event, "of", logger


def _node_comparison(scope: Scope, words: Words, *others: str) -> tuple[str, str]:
    """Parse a comparison with the names of data nodes, or with one of ``others``."""
    operator, value = _comparison(scope, words.rest(), ("==", "!=", "in"))
    for name in value.split("|") if operator == "in" else [value]:
        if name not in others:
            scope.node(name)
    return operator, value


def _reply_condition(scope: Scope, node: str, words: list[str]) -> tuple[str, ...]:
    """Parse ``ARGUMENT ... OPERATOR VALUE``, a condition on a node's reply to a command."""
    at = next((n for n, each in enumerate(words) if each in OPERATORS and n), 0)
    if not at:
        scope.fail("a command, one of " + " ".join(OPERATORS) + ", and a value")
    operator, value = _comparison(scope, words[at:])
    return ("command", node, operator, value, *unquote(words[:at]))


def _comparison(
    scope: Scope, words: list[str], operators: tuple[str, ...] = OPERATORS, counter: bool = False
) -> tuple[str, str]:
    """Parse an operator and a value. A counter must be compared with a number."""
    operator = words[0] if words else ""
    if operator not in operators:
        scope.fail("one of " + " ".join(operators), operator)
    if len(words) < 2:
        scope.fail(f"a value after {operator}")
    value = " ".join(unquote(words[1:]))
    numbers = value.split("|") if operator == "in" else [value]
    if operator in ORDER or counter:
        for each in numbers:
            if not NUMBER.fullmatch(each):
                scope.fail("a number", each or '""')
    return operator, value
