"""Evaluation of a scenario's conditions, on a simulation or on real servers.

A condition about something that is missing never holds, even if it is negative. For example, a
server that has no log does not satisfy ``log a lacks "error"``.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Protocol

from pyredis.lab.history.operations import History
from pyredis.lab.history.verdicts import GUARANTEES
from pyredis.lab.scenario import shards
from pyredis.lab.scenario.groups import GroupQueries, count_events, describe, disagreement
from pyredis.lab.scenario.model import DURATIONS
from pyredis.lab.scenario.tokenizer import parse_time
from pyredis.lab.world.world import US_PER_S
from pyredis.protocol.client.info import parse_info
from pyredis.protocol.client.replies import NO_ANSWER, Failure, Reply, show, text


class RunQueries(GroupQueries, Protocol):
    """The full interface that conditions need from a simulated or real run."""

    history: History

    def log(self, node: str) -> list[str]:
        """Return all lines that a node has logged."""

    def digest(self, node: str) -> str:
        """Return the digest of a node's data set, or "" if the node does not reply."""

    def position(self, node: str) -> tuple[str, int] | None:
        """Return a node's replication ID and offset, or None if the node does not reply."""

    def count(self, what: str, name: str = "") -> int | str:
        """Return a counter such as "lost-writes", or a string that says why it is unavailable.

        ``name`` selects one client or one check. ``DURATIONS`` are in microseconds.
        """

    def unsettled(self) -> str:
        """Describe what the liveness checks are still waiting for; return "" if nothing."""

    def labelled(self, label: str) -> Reply:
        """Return the reply that an earlier command stored under ``label``. Raises KeyError."""


NOTHING_ACKED: Final = "no write was acknowledged, so none could be lost"

_COMPARE: Final[dict[str, Callable[[float, float], bool]]] = {
    "<": lambda found, wanted: found < wanted,
    "<=": lambda found, wanted: found <= wanted,
    ">": lambda found, wanted: found > wanted,
    ">=": lambda found, wanted: found >= wanted,
}


def check_condition(words: tuple[str, ...], run: RunQueries) -> str:
    """Evaluate a parsed condition. Return "" if it holds, and the reason otherwise."""
    kind, *args = words
    if kind == "equal":
        return _all_equal("digests", [(name, run.digest(name)) for name in args])
    if kind == "offsets":
        return _all_equal("positions", [(name, _shown(run.position(name))) for name in args])
    if kind in ("up", "down"):
        if run.is_up(args[0]) == (kind == "up"):
            return ""
        return f"{args[0]} is {'down' if kind == 'up' else 'up'}"
    if words[-1] in GUARANTEES and kind in ("not", words[-1]):
        return _check_history(run.history, words[-1], is_wanted=kind != "not")
    if kind == "log":
        return _check_log(run.log(args[0]), *args)
    if kind == "command":
        node, operator, value, *argv = args
        return _check_reply(run.ask(node, argv), operator, value)
    if kind == "info":
        node, section, field, operator, value = args
        return _check_field(run.ask(node, ["INFO", section]), field, operator, value)
    if kind == "reply":
        label, operator, value = args
        try:
            return _check_reply(run.labelled(label), operator, value)
        except KeyError:
            return f"the reply {label} has not arrived yet"
    if kind == "agree":
        return disagreement(run, args[0]) if args else shards.disagreement(run, run.monitors())
    if kind == "settled":
        return run.unsettled()
    if kind == "served":
        return shards.unserved(run, run.monitors())
    if kind == "owner":
        slot, operator, value = args
        found, problem = shards.owner(run, run.monitors(), int(slot))
        return problem or compare(found, operator, value)
    if kind in ("primary", "config-epoch"):
        group, operator, value = args
        found, problem = describe(run, kind, group)
        return problem or compare(found, operator, value)
    if kind == "events":
        event, *of, operator, value = args
        logs = map(run.log, of[1:] or run.monitors())
        return compare(str(count_events(logs, event)), operator, value)
    *of, operator, value = args
    count = run.count(kind, *of[1:])
    if isinstance(count, str):
        return count
    if kind in DURATIONS:
        holds = _COMPARE[operator](count, parse_time(value))
        return (
            "" if holds else f"the longest {kind.replace('-', ' ')} lasted {count / US_PER_S:.3f} s"
        )
    return compare(str(count), operator, value)


def compare(found: str, operator: str, value: str) -> str:
    """Evaluate ``found OPERATOR value``. Return "" if it holds, and the reason otherwise."""
    if operator == "==":
        holds = found == value
    elif operator == "!=":
        holds = found != value
    elif operator == "contains":
        holds = value in found
    elif operator == "lacks":
        holds = value not in found
    elif operator == "in":
        holds = found in value.split("|")
    else:
        try:
            holds = _COMPARE[operator](float(found), float(value))
        except ValueError:
            return f"found {show(found)!r}, which cannot be compared with {value}"
    return "" if holds else f"found {show(found)!r}"


def _check_history(history: History, guarantee: str, is_wanted: bool) -> str:
    """Return "" if the history so far has a guarantee, or lacks it, as wanted; else the reason."""
    answered = [op for op in history.operations if op.status in ("ok", "fail")]
    if not answered:
        return "no recorded operation has had a reply"
    if all(op.f == "write" for op in answered):
        return "no recorded read has had a reply"
    if guarantee != "linearizable":
        # These guarantees relate a read to an earlier operation of the same client.
        earlier = "read" if guarantee == "monotonic-reads" else "write"
        firsts = [op for op in reversed(answered) if (op.f == "read") == (earlier == "read")]
        first = {op.process: op.call for op in firsts}
        if not any(op.f == "read" and first.get(op.process, op.call) < op.call for op in answered):
            return f"no client has read after a {earlier} of its own"
    verdict = GUARANTEES[guarantee](history.operations)
    if verdict.holds is is_wanted:
        return ""
    if verdict.holds:
        return f"it holds for all {len(history.operations)} operations"
    return "; ".join((verdict.text, *(line.strip() for line in verdict.lines()[1:])))


def _all_equal(what: str, found: list[tuple[str, str]]) -> str:
    silent = [name for name, value in found if not value]
    if silent:
        return f"no reply from {', '.join(silent)}"
    if len({value for _, value in found}) == 1:
        return ""
    return f"{what} differ: " + ", ".join(f"{name} {value[:40]}" for name, value in found)


def _shown(position: tuple[str, int] | None) -> str:
    return "" if position is None else f"{position[0][:8]}:{position[1]}"


def _check_log(lines: list[str], node: str, operator: str, value: str) -> str:
    if not lines:
        return f"{node} has no log"
    found = any(value in line for line in lines)
    if found == (operator == "contains"):
        return ""
    return f"{'a' if found else 'no'} line of {node}'s log contains the text"


def _check_reply(reply: Reply, operator: str, value: str) -> str:
    """Compare a reply with a value. Return "" if the condition holds, and the reason otherwise.

    A missing reply fails every condition, even ``lacks``, unless the value contains NOANSWER. An
    error reply satisfies ``!=`` and ``lacks`` only if the value contains "(error)".
    """
    if reply is NO_ANSWER and "NOANSWER" not in value:
        return "the server does not reply"
    if isinstance(reply, Failure) and operator in ("!=", "lacks") and "(error)" not in value:
        return f"found {show(reply)!r}"
    return compare(
        f"(error) {reply}" if isinstance(reply, Failure) else text(reply), operator, value
    )


def _check_field(reply: Reply, field: str, operator: str, value: str) -> str:
    if isinstance(reply, Failure):
        return _check_reply(reply, operator, value)
    if (found := parse_info(text(reply)).get(field)) is not None:
        return compare(found, operator, value)
    return "INFO has no such field"
