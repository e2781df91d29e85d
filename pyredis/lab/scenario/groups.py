"""Scenario conditions about a group monitored by Sentinels, such as ``agree`` and ``primary``.

The conditions use only SENTINEL commands, so they also work on real processes. A Sentinel that is
down is skipped. One that is up but does not reply makes the condition fail.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from typing import Any, Final, Protocol

from pyredis.protocol.client.replies import Reply, text

SENTINEL_PORT: Final = 26379
_ON_SIDES: Final = ("partition", "block", "delay", "release")
_MONITOR: Final = re.compile(r"sentinel\s+monitor\s+(\S+)", re.IGNORECASE)


class GroupQueries(Protocol):
    """The interface through which conditions and procedures query a simulated or real run."""

    def ask(self, node: str, argv: list[str]) -> Reply:
        """Run a non-blocking command on a node and return the reply, or NO_ANSWER."""

    def is_up(self, node: str) -> bool:
        """Return whether a node's process exists, running or paused."""

    def monitors(self) -> list[str]:
        """Return the names of all Sentinels or all cluster nodes, including those that are down."""

    def node_at(self, host: str, port: str) -> str:
        """Return the name of the node at an address, or "host:port" if there is none."""


def monitored(lines: Iterable[str]) -> list[str]:
    """Return the group names of the ``sentinel monitor`` directives among these lines."""
    found = (_MONITOR.match(line) for line in lines)
    return [match[1] for match in found if match is not None]


def describe(run: GroupQueries, kind: str, group: str) -> tuple[str, str]:
    """Ask all running Sentinels for a group's primary or config epoch, as selected by ``kind``.

    Return ``(value, "")`` if they agree, and ``("", reason)`` otherwise.
    """
    reported: dict[str, str] = {}
    for sentinel in filter(run.is_up, run.monitors()):
        fields = as_fields(run.ask(sentinel, ["SENTINEL", "MASTER", group]))
        if not fields:
            return "", f"{sentinel} does not report the group {group}"
        primary = run.node_at(fields["ip"], fields["port"])
        reported[sentinel] = fields["config-epoch"] if kind == "config-epoch" else primary
    if not reported:
        return "", "no Sentinel is running"
    if len(set(reported.values())) > 1:
        return "", ", ".join(f"{name} reports {value}" for name, value in reported.items())
    return next(iter(reported.values())), ""


def resolve_target(run: GroupQueries, words: tuple[str, ...]) -> tuple[str, ...]:
    """Replace ``primary`` in an action with the server that most Sentinels or nodes name.

    Return an empty tuple if they name no server, or one that is down.
    """
    if words[0] in _ON_SIDES:
        return _resolve_sides(run, words)
    names = words[1 : 3 if words[0] == "cut" else 2]
    found = [
        running_primary(run, tuple(each.split()[2:])) if each.split()[0] == "primary" else each
        for each in names
    ]
    return (words[0], *found, *words[1 + len(names) :]) if all(found) else ()


def _resolve_sides(run: GroupQueries, words: tuple[str, ...]) -> tuple[str, ...]:
    """Resolve the two sides of a network fault. A primary leaves the side that has its name."""
    verb, *sides = (each.split(",") for each in words[:3])
    phrases = [each for side in sides for each in side if each.split()[0] == "primary"]
    found = {each: running_primary(run, tuple(each.split()[2:])) for each in phrases}
    resolved = [
        ",".join(found.get(each, each) for each in side if each not in found.values())
        for side in sides
    ]
    return (*verb, *resolved, *words[3:]) if all([*found.values(), *resolved]) else ()


def running_primary(run: GroupQueries, of: tuple[str, ...]) -> str:
    """Return the primary that most Sentinels or nodes name; "" if that server is not running.

    ``of`` is ``("slot", NUMBER)`` in a cluster, ``(GROUP,)`` with Sentinels, and otherwise empty.
    """
    asked = filter(run.is_up, run.monitors())
    named = Counter(name for each in asked if (name := _named_primary(run, each, of)))
    # ``node_at`` returns host and port for an address that no server has.
    return next(
        (name for name, _ in named.most_common(1) if ":" not in name and run.is_up(name)), ""
    )


def _named_primary(run: GroupQueries, node: str, of: tuple[str, ...]) -> str:
    """Return the primary that a node reports for a group, a slot or itself; "" if none."""
    if len(of) == 1:
        fields = as_fields(run.ask(node, ["SENTINEL", "MASTER", of[0]]))
        return run.node_at(fields["ip"], fields["port"]) if fields else ""
    reply = run.ask(node, ["CLUSTER", "SLOTS"] if of else ["ROLE"])
    if not isinstance(reply, list):
        return ""
    if not of:
        return node if reply[0] == b"master" else run.node_at(text(reply[1]), text(reply[2]))
    owners = (owner for first, last, owner, *_ in reply if first <= int(of[1]) <= last)
    return next((run.node_at(text(host), text(port)) for host, port, *_ in owners), "")


def disagreement(run: GroupQueries, group: str) -> str:
    """Return how the Sentinels disagree about a group, or "" if they agree.

    They agree if all Sentinels name one server, that server is a primary, and all running replicas
    are connected to it.
    """
    primary, problem = describe(run, "primary", group)
    if problem:
        return problem
    role = run.ask(primary, ["ROLE"])
    if not isinstance(role, list) or role[0] != b"master":
        return f"{primary} should be the primary, but its ROLE is {text(role)}"
    sentinel = next(filter(run.is_up, run.monitors()))
    for replica in map(as_fields, run.ask(sentinel, ["SENTINEL", "REPLICAS", group])):
        name = run.node_at(replica["ip"], replica["port"])
        if run.is_up(name):
            role = run.ask(name, ["ROLE"])
            if not isinstance(role, list) or role[0] != b"slave":
                return f"{name} should be a replica, but its ROLE is {text(role)}"
            followed = run.node_at(text(role[1]), text(role[2]))
            if followed != primary or role[3] != b"connected":
                return f"{name} follows {followed} ({text(role[3])}), not {primary}"
    return ""


def count_events(logs: Iterable[list[str]], event: str) -> int:
    """Return the number of lines in these logs that contain ``event`` as whole words."""
    return sum(f" {event} " in f" {line} " for log in logs for line in log)


def as_fields(reply: Any) -> dict[str, str]:
    """Convert a flat array of names and values to a dict; return {} for any other reply."""
    if not isinstance(reply, list):
        return {}
    return dict(zip(map(text, reply[::2]), map(text, reply[1::2]), strict=True))
