"""The parser of actions, such as ``kill n1`` or ``n2: REPLICAOF n1``; the README lists them.

Each function returns the words of a ``Step``, with names validated and times in microseconds.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

from pyredis.lab.scenario.model import OPERATIONS
from pyredis.lab.scenario.scope import Scope
from pyredis.lab.scenario.tokenizer import Words, parse_number, unquote
from pyredis.protocol.quoting import parse_memory

_NETWORK: Final = "delay, loss, rate, buffer or timeout"
_PRIMARY: Final = re.compile(r"(?<=[{, ])primary( of (?:slot )?[^,} ]+)?(?=[,} ])")
_LOSS_MAX_PERCENT: Final = 90
_DRIFT_MAX_PPM: Final = 500_000
_ACTIONS_ON_NODE: Final = (
    *("kill", "power-off", "stop", "start", "restart", "pause", "resume", "kill-child"),
    *("fill-disk", "free-disk", "erase", "new-address", "break-resolver", "repair-resolver"),
)
_ACTIONS_ON_HOST: Final = (*_ACTIONS_ON_NODE, "clock", "drift", "slow-disk", "slow-resolver")
ACTIONS: Final = (
    *("partition", "delay", "heal", "cut", "hold", "release", "switch"),
    *(*_ACTIONS_ON_HOST, "cut-write", "network"),
)
"""The first words of all actions but commands and those that only one kind of group has."""


def parse_actions(scope: Scope, words: Words) -> list[tuple[str, ...]]:
    """Parse an action into a list: one on a set or a ``host`` becomes one for each server.

    Raises ScenarioError.
    """
    verb = words.next("an action")
    is_several = words.peek() in scope.colocated or words.peek().startswith("{")
    if verb not in (*_ACTIONS_ON_HOST, "cut", "cut-write") or not is_several:
        return [_action(scope, verb, words)]
    name, *rest = words.rest()
    found = []
    for member in scope.name_set(name, scope.host):
        if member in scope.servers() or verb == "cut":  # clients have connections, too
            each = Words([member, *rest], scope.fail)
            found.append(_action(scope, verb, each))
            each.end()
    if not found:
        scope.fail("a host with a server", name)
    return found


def _action(scope: Scope, verb: str, words: Words) -> tuple[str, ...]:
    if verb in ("primary", "primary:"):
        words = Words([verb, *words.rest()], scope.fail)
        words.split_colon()
        place = _target(scope, words, scope.server)
        words.require(":")
        return _command(scope, place, words)
    if verb.endswith(":"):
        node, slash, connection = verb[:-1].partition("/")
        scope.actors.add(connection)
        return _command(scope, scope.server(node) + slash + connection, words)
    if verb in ("pause", "resume") and words.peek() in scope.actors - {"", *scope.hosts()}:
        return "actor", verb, words.next("")
    if verb == "partition":
        return _partition(scope, words)
    if verb in ("delay", "hold", "release"):
        ones = _side(scope, words)
        if not words.accept("to"):  # a shell takes the arrow for a redirection
            words.require("->")
        others = _side(scope, words)
        if verb == "hold":  # a one-way partition that remembers how it was written
            return "block", ",".join(ones), ",".join(others), verb
        lag = (str(words.positive_time()),) if verb == "delay" else ()
        return verb, ",".join(ones), ",".join(others), *lag
    if verb == "heal":
        return ("heal",)
    if verb == "cut":
        one = _target(scope, words, scope.host)
        other = (_target(scope, words, scope.host),) if words.left else ()
        if other == (one,):
            scope.fail("two different nodes", one)
        return ("cut", one, *other)
    if verb == "switch":
        return verb, scope.node(words.next("a replica"))
    if verb in _ACTIONS_ON_NODE:
        return verb, _target(scope, words, scope.server)
    if verb == "clock":
        return verb, _target(scope, words, scope.server), str(words.change())
    if verb == "cut-write":
        name = _target(scope, words, scope.server)
        step = words.next("a step number")
        if not re.fullmatch(r"\d{1,2}", step):
            scope.fail("a step number, or 0 for none", step)
        return verb, name, step
    if verb in ("slow-disk", "slow-resolver"):
        return verb, _target(scope, words, scope.server), str(words.time())
    if verb == "drift":
        name, ppm = _target(scope, words, scope.server), words.next("parts per million")
        if not re.fullmatch(r"[+-]?\d{1,6}", ppm) or abs(int(ppm)) > _DRIFT_MAX_PPM:
            scope.fail(f"parts per million up to {_DRIFT_MAX_PPM}, such as 200 or -50", ppm)
        return verb, name, str(int(ppm))
    if verb == "network":
        return ("network", *parse_network(scope, words))
    if verb == "time-out" and scope.is_raft:
        return verb, scope.node(words.next("a member"))
    if verb in OPERATIONS and scope.is_cluster:
        return _operation(scope, verb, words)
    scope.fail(f"an action (NODE: COMMAND, {', '.join(ACTIONS)})", verb)


def _target(scope: Scope, words: Words, validate: Callable[[str], str]) -> str:
    """Parse a name, or ``primary ...``, which stays one name until the step runs."""
    name = words.next("a node")
    return " ".join((name, *_primary(scope, words))) if name == "primary" else validate(name)


def _primary(scope: Scope, words: Words) -> tuple[str, ...]:
    """Parse what follows the word ``primary``: ``of GROUP``, ``of slot N``, or nothing.

    Nothing needs to follow if there is only one primary.
    """
    if scope.is_cluster:
        words.require("of")
        words.require("slot")
        return "of", "slot", str(scope.slot(words.next("a slot")))
    is_bare = words.peek() != "of"
    if is_bare and not scope.sentinels:
        return ()
    if is_bare and len(scope.groups()) == 1:
        return "of", scope.groups()[0]
    words.require("of")
    return "of", scope.group_name(words.next("a group name"))


def _side(scope: Scope, words: Words) -> tuple[str, ...]:
    """Parse one side of a network fault. ``primary ...`` stays one name until the step runs."""
    text = words.next("{nodes}")
    if text == "primary":
        return (" ".join((text, *_primary(scope, words))),)
    primaries = []
    for rest in _PRIMARY.findall(text):
        each = Words(rest.split(), scope.fail)
        primaries.append(" ".join(("primary", *_primary(scope, each))))
    others = _PRIMARY.sub("", text)
    has_others = others.strip("{, }") or not primaries
    return *primaries, *(scope.name_set(others, scope.host) if has_others else ())


def parse_network(scope: Scope, words: Words) -> tuple[str, ...]:
    """Parse one network parameter; its values become microseconds, bytes or parts per million."""
    what = words.next(_NETWORK)
    if what == "delay":
        low_us, high_us = words.range()
        return what, str(low_us), str(high_us)
    if what == "timeout":
        return what, str(words.positive_time())
    if what == "loss":
        value = words.next("a percentage such as 2% or 0.1%")
        percent = parse_number(value.removesuffix("%"))
        if not value.endswith("%") or not 0 <= percent <= _LOSS_MAX_PERCENT:
            scope.fail(f"a percentage up to {_LOSS_MAX_PERCENT}%, such as 2% or 0.1%", value)
        return what, str(round(percent * 10_000))
    if what not in ("rate", "buffer"):
        scope.fail(_NETWORK, what)
    value = words.next("a size such as 64kb or 10mb")
    try:
        size = parse_memory(value)
    except ValueError:
        size = -1
    if size < (what == "buffer"):
        scope.fail("a size such as 64kb or 10mb", value)
    return what, str(size)


def _operation(scope: Scope, verb: str, words: Words) -> tuple[str, ...]:
    """Parse a cluster operator's action according to its syntax in ``OPERATIONS``."""
    found = [verb]
    for part in OPERATIONS[verb]:
        if part == "SLOTS":
            first, _, last = words.next("a slot range such as 0-99").partition("-")
            if scope.slot(first) > scope.slot(last or first):
                scope.fail("the smaller slot first", last)
            found.append(f"{int(first)}-{int(last or first)}")
        elif part == "NODE":
            found.append(scope.node(words.next("a node")))
        else:
            words.require(part)
            found.append(part)
    if words.accept("steps"):
        found += "steps", str(scope.count(words.next("a number"), 999))
    return tuple(found)


def _partition(scope: Scope, words: Words) -> tuple[str, ...]:
    """Parse ``partition HOSTS [from HOSTS | -> HOSTS]``; the one-way form becomes "block"."""
    ones = _side(scope, words)
    way = "partition"
    if words.accept("->") or words.accept("to"):
        way = "block"
        others = _side(scope, words)
    elif words.accept("from"):
        others = _side(scope, words)
    else:
        others = tuple(each for each in scope.hosts() if each not in ones)
    if not others:
        scope.fail("at least one host on the other side")
    for each in ones:
        if each in others:
            scope.fail("different names on both sides", each)
    return way, ",".join(ones), ",".join(others)


def _command(scope: Scope, name: str, words: Words) -> tuple[str, ...]:
    """Parse ``ARGUMENT ... [-> LABEL]``, a command for ``name`` (node or node/connection)."""
    argv = words.rest()
    label = ""
    if "->" in argv:
        if argv.index("->") != len(argv) - 2:
            scope.fail("one label at the end, after '->'")
        label = argv[-1]
        scope.labels.add(label)
        argv = argv[:-2]
    if not argv:
        scope.fail("a command")
    return ("command", name, label, *unquote(argv))
