"""What Sentinels say of a group: conditions like ``agree`` and ``primary``.

They are asked by SENTINEL commands, so Sentinels on real processes can be asked as well. One that
does not run is not asked; one that runs and does not answer fulfils no condition.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from typing import Any, Final, Protocol

from pyredis.protocol.replies import Reply, text

SENTINEL_PORT: Final = 26379
OF_GROUPS: Final = ("agree", "primary", "config-epoch")
"""Conditions about one group."""
_MONITOR: Final = re.compile(r"sentinel\s+monitor\s+(\S+)", re.IGNORECASE)


class Asked(Protocol):
    """A run, as these conditions see it."""

    def ask(self, node: str, argv: list[str]) -> Reply:
        """The reply to a command that does not block, or NO_ANSWER."""

    def log(self, node: str) -> list[str]:
        """All lines of a node's log."""

    def is_up(self, node: str) -> bool:
        """Whether its process runs."""

    def watchers(self) -> list[str]:
        """All Sentinels, or all nodes of the cluster, whether they run or not."""

    def node_at(self, host: str, port: str) -> str:
        """The name of the node at an address; the address if there is none."""


def monitored(lines: Iterable[str]) -> list[str]:
    """The names of the groups in lines of configuration."""
    found = (_MONITOR.match(line) for line in lines)
    return [match[1] for match in found if match is not None]


def describe(lab: Asked, kind: str, group: str) -> tuple[str, str]:
    """What all Sentinels say of a group, and "" behind it; or "" and why there is no such thing."""
    said: dict[str, str] = {}
    for sentinel in filter(lab.is_up, lab.watchers()):
        fields = _fields(lab.ask(sentinel, ["SENTINEL", "MASTER", group]))
        if not fields:
            return "", f"{sentinel} says nothing of {group}"
        primary = lab.node_at(fields["ip"], fields["port"])
        said[sentinel] = fields["config-epoch"] if kind == "config-epoch" else primary
    if not said:
        return "", "no Sentinel runs"
    if len(set(said.values())) > 1:
        return "", ", ".join(f"{name} says {value}" for name, value in said.items())
    return next(iter(said.values())), ""


def aimed(lab: Asked, words: tuple[str, ...]) -> tuple[str, ...]:
    """An action, with the server that most Sentinels name in place of ``primary of GROUP``.

    Returns no words if no Sentinel names a server that runs.
    """
    if words[1:3] != ("primary", "of"):
        return words
    asked = filter(lab.is_up, lab.watchers())
    replies = (_fields(lab.ask(each, ["SENTINEL", "MASTER", words[3]])) for each in asked)
    named = Counter(lab.node_at(each["ip"], each["port"]) for each in replies if each)
    # ``node_at`` returns host and port for an address that no server has.
    running = (name for name, _ in named.most_common(1) if ":" not in name and lab.is_up(name))
    return next(((words[0], name) for name in running), ())


def disagreement(lab: Asked, group: str) -> str:
    """Why a group is not in order; "" if its primary is one and all replicas that run follow it."""
    primary, problem = describe(lab, "primary", group)
    if problem:
        return problem
    role = lab.ask(primary, ["ROLE"])
    if not isinstance(role, list) or role[0] != b"master":
        return f"{primary} is to be the primary, and says {text(role)}"
    sentinel = next(filter(lab.is_up, lab.watchers()))
    for replica in map(_fields, lab.ask(sentinel, ["SENTINEL", "REPLICAS", group])):
        name = lab.node_at(replica["ip"], replica["port"])
        if lab.is_up(name):
            role = lab.ask(name, ["ROLE"])
            if not isinstance(role, list) or role[0] != b"slave":
                return f"{name} is to be a replica, and says {text(role)}"
            followed = lab.node_at(text(role[1]), text(role[2]))
            if followed != primary or role[3] != b"connected":
                return f"{name} follows {followed} ({text(role[3])}), not {primary}"
    return ""


def count_events(lab: Asked, event: str, nodes: Iterable[str]) -> int:
    """How often these have logged an event."""
    return sum(f"{event} " in f"{line} " for name in nodes for line in lab.log(name))


def _fields(reply: Any) -> dict[str, str]:
    """Names and values, one after the other; empty if the reply is another."""
    if not isinstance(reply, list):
        return {}
    return dict(zip(map(text, reply[::2]), map(text, reply[1::2]), strict=True))
