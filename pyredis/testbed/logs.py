"""Reports from the log of a server that has no probe, such as Redis or Valkey.

A Sentinel logs each of its events. A cluster node logs its elections and the failures that it has
agreed on, but not its first suspicion, so its phase ``agree`` includes the detection. A data node
logs the changes of its role and of its link. No log has offsets.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, Final

from pyredis.testbed.hub import Directory

_LINE: Final = re.compile(r"\d+:([MSX]) \d+ \w+ \d+ [\d:.]+ [-.*#] (.*)")
_ROLES: Final = {"M": "primary", "S": "replica", "X": "sentinel"}
_AT: Final = r"(?P<{}>\S+ \d+)"
_GROUP: Final = rf"master (?P<group>\S+) {_AT.format('member')}"
_MEMBER: Final = rf"\S+ \S+ {_AT.format('member')} @ (?P<group>\S+)"
_DOWN: Final = "marked {member} as down (SDOWN)"
_DECISIONS: Final = (
    (rf"\+sdown {_GROUP}$", "MarkedSdown", _DOWN),
    (rf"\+sdown {_MEMBER}", "MarkedSdown", _DOWN),
    (rf"-sdown {_GROUP}$", "ClearedSdown", "saw {member} answer again"),
    (rf"-sdown {_MEMBER}", "ClearedSdown", "saw {member} answer again"),
    (
        rf"\+odown {_GROUP} #quorum \d+/(?P<quorum>\d+)",
        "MarkedOdown",
        "reached the quorum of {quorum} for {group} (ODOWN)",
    ),
    (rf"-odown {_GROUP}", "ClearedOdown", "cleared ODOWN"),
    (r"\+tilt ", "TiltEntered", "entered TILT mode"),
    (r"-tilt ", "TiltExited", "left TILT mode"),
    (r"\+new-epoch (?P<epoch>\d+)", "EpochAdvanced", "advanced to epoch {epoch}"),
    (rf"\+try-failover {_GROUP}", "ElectionStarted", "started an election to replace {member}"),
    (r"\+vote-for-leader \S+ (?P<epoch>\d+)", "VoteCast", "voted in epoch {epoch}"),
    (rf"\+elected-leader {_GROUP}", "Elected", "became the leader for {group}"),
    (rf"-failover-abort-not-elected {_GROUP}", "ElectionLost", "lost the election"),
    (
        rf"-failover-abort-no-good-slave {_GROUP}",
        "FailoverAborted",
        "aborted the failover: no eligible replica",
    ),
    (
        rf"-failover-abort-slave-timeout {_GROUP}",
        "FailoverAborted",
        "aborted the failover: promotion timeout",
    ),
    (
        rf"\+promoted-slave \S+ \S+ {_AT.format('replica')} @ (?P<group>\S+)",
        "ReplicaPromoted",
        "confirmed the promotion of {replica}",
    ),
    (
        rf"\+switch-master (?P<group>\S+) {_AT.format('old')} {_AT.format('new')}",
        "PrimarySwitched",
        "began to send clients to {new} instead of {old}",
    ),
    (r"Marking node (?P<node_id>\w+) ", "MarkedFail", "marked {node_id} as failed (FAIL)"),
    (
        r"FAIL message received from (?P<sender_id>\w+) .*about (?P<node_id>\w+)",
        "FailReceived",
        "learned from {sender_id} that {node_id} has failed",
    ),
    (r"Clear FAIL state for node (?P<node_id>\w+)", "FailCleared", "saw {node_id} answer again"),
    (
        r"Starting a failover election for epoch (?P<epoch>\d+)",
        "ElectionStarted",
        "started an election in epoch {epoch}",
    ),
    (
        r"Failover auth granted to (?P<candidate_id>\w+) .*for epoch (?P<epoch>\d+)",
        "VoteGranted",
        "voted for {candidate_id} in epoch {epoch}",
    ),
    (
        r"Currently unable to failover: Failover attempt expired",
        "ElectionTimedOut",
        "lost the election",
    ),
    (r"Failover election won", "ElectionWon", "won the election, and became a primary"),
)
"""For each decision: its line in the log, the name of its rule in pyredis, and its sentence."""

_FOLLOWS: Final = re.compile(r"(?:Connecting|Reconnecting) to (?:MASTER|PRIMARY) (\S+:\d+)")
_LINK_UP: Final = re.compile(r"sync: Finished with success|^Successful partial resynchronization")
_LINK_DOWN: Final = re.compile(r"Connection with (?:master|primary) lost")
_MONITORS: Final = re.compile(rf"\+monitor {_GROUP}")
_PROMOTED: Final = re.compile(r"(?:MASTER|PRIMARY) MODE enabled|Failover election won")


class LogReader:
    """The reader of one server's log."""

    def __init__(self, names: Directory) -> None:
        self._names = names
        self._groups: dict[str, str] = {}  # a Sentinel's primaries
        self._suspects: set[str] = set()
        self._failed: set[str] = set()

    def reports(self, line: str) -> Iterator[tuple[str, dict[str, Any]]]:
        """Yield the kind and the data of each report that follows from a line."""
        if (match := _LINE.match(line)) is None:  # a banner, or a line of a child process
            return
        role = _ROLES[match[1]]
        text = match[2]
        yield "state", self._state(role, text)
        for pattern, rule, sentence in _DECISIONS:
            if found := re.match(pattern, text):
                numbers = {key: self._value(word) for key, word in found.groupdict().items()}
                data = {"rule": rule, "text": sentence.format(**numbers), "numbers": numbers}
                yield "decision", data
                yield "state", self._view(rule, numbers)
                return

    def _value(self, word: str) -> int | str:
        """Convert a number, an address or a node ID."""
        is_number = word.isdigit() and len(word) < 20
        return int(word) if is_number else self._names.named(word.replace(" ", ":"))

    def _state(self, role: str, text: str) -> dict[str, Any]:
        if role == "primary" or _PROMOTED.match(text):
            return {"role": "primary", "primary": None, "link": False}
        state: dict[str, Any] = {"role": role}
        if match := _MONITORS.match(text):  # the Sentinel has started
            self._groups[match["group"]] = str(self._value(match["member"]))
            self._suspects = set()
            self._failed = set()
            state |= self._view("", {})
        elif match := _FOLLOWS.match(text):
            state |= {"primary": self._names.named(match[1]), "link": False}
        elif _LINK_DOWN.match(text):
            state["link"] = False
        elif _LINK_UP.search(text):
            state["link"] = True
        return state

    def _view(self, rule: str, numbers: dict[str, Any]) -> dict[str, Any]:
        """Return the node's view of the others after a decision."""
        subject = numbers.get("member") or numbers.get("node_id", "")
        if rule == "MarkedSdown":
            self._suspects.add(subject)
        elif rule in ("MarkedOdown", "MarkedFail", "FailReceived"):
            self._failed.add(subject)
        elif rule == "ClearedSdown":
            self._suspects.discard(subject)
        elif rule in ("ClearedOdown", "FailCleared"):
            self._failed.discard(subject)
        elif rule == "PrimarySwitched":
            self._groups[numbers["group"]] = numbers["new"]
            self._failed.discard(numbers["old"])
        view: dict[str, Any] = {"suspects": sorted(self._suspects), "failed": sorted(self._failed)}
        if self._groups:
            view |= {"groups": {**self._groups}, "primary": next(iter(self._groups.values()))}
        if "epoch" in numbers:
            view["epoch"] = numbers["epoch"]
        return view
