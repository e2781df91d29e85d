"""Reports from the log of a server that has no probe, such as Redis or Valkey.

A Sentinel logs each of its events. A cluster node logs its elections and the failures that it has
agreed on, but not its first suspicion, so its phase ``agree`` includes the detection. A data node
logs the changes of its role and of its link. No log has offsets.
"""

import re
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from pyredis.lab.story.format import NodeRole
from pyredis.testbed.probes.hub import Directory, ReportKind


class _Decision(NamedTuple):
    """How a decision appears in a log, and in a story."""

    pattern: str  # Its named groups become the decision's fields.
    rule: str  # the name of the same decision in pyredis
    sentence: str


# For example: "4711:M 01 Jan 2026 12:00:00.000 * Failover election won"
_LINE: Final = re.compile(r"\d+:(?P<role>[MSX]) \d+ \w+ \d+ [\d:.]+ [-.*#] (?P<text>.*)")
_DIGITS_MAX: Final = 19  # of a number; a node ID may consist of digits too, but is longer
_ROLES: Final[dict[str, NodeRole]] = {"M": "primary", "S": "replica", "X": "sentinel"}
_AT: Final = r"(?P<{}>\S+ \d+)"  # a host and a port, as the field with the given name
_GROUP: Final = rf"master (?P<group>\S+) {_AT.format('member')}"
_MEMBER: Final = rf"\S+ \S+ {_AT.format('member')} @ (?P<group>\S+)"
_DOWN: Final = "marked {member} as down (SDOWN)"
_UP: Final = "no longer saw {member} as down (end of SDOWN)"
_DECISIONS: Final = (
    _Decision(rf"\+sdown {_GROUP}$", "MarkedSdown", _DOWN),
    _Decision(rf"\+sdown {_MEMBER}", "MarkedSdown", _DOWN),
    _Decision(rf"-sdown {_GROUP}$", "ClearedSdown", _UP),
    _Decision(rf"-sdown {_MEMBER}", "ClearedSdown", _UP),
    _Decision(
        rf"\+odown {_GROUP} #quorum \d+/(?P<quorum>\d+)",
        "MarkedOdown",
        "reached the quorum of {quorum} for {group} (ODOWN)",
    ),
    _Decision(rf"-odown {_GROUP}", "ClearedOdown", "cleared ODOWN"),
    _Decision(r"\+tilt ", "TiltEntered", "entered TILT mode"),
    _Decision(r"-tilt ", "TiltExited", "left TILT mode"),
    _Decision(r"\+new-epoch (?P<epoch>\d+)", "EpochAdvanced", "advanced to epoch {epoch}"),
    _Decision(
        rf"\+try-failover {_GROUP}", "ElectionStarted", "started an election to replace {member}"
    ),
    _Decision(r"\+vote-for-leader \S+ (?P<epoch>\d+)", "VoteCast", "voted in epoch {epoch}"),
    _Decision(rf"\+elected-leader {_GROUP}", "Elected", "became the leader for {group}"),
    _Decision(rf"-failover-abort-not-elected {_GROUP}", "ElectionLost", "lost the election"),
    _Decision(
        rf"-failover-abort-no-good-slave {_GROUP}",
        "FailoverAborted",
        "aborted the failover: no eligible replica",
    ),
    _Decision(
        rf"-failover-abort-slave-timeout {_GROUP}",
        "FailoverAborted",
        "aborted the failover: promotion timeout",
    ),
    _Decision(
        rf"\+promoted-slave \S+ \S+ {_AT.format('replica')} @ (?P<group>\S+)",
        "ReplicaPromoted",
        "confirmed the promotion of {replica}",
    ),
    _Decision(
        rf"\+switch-master (?P<group>\S+) {_AT.format('old')} {_AT.format('new')}",
        "PrimarySwitched",
        "began to send clients to {new} instead of {old}",
    ),
    _Decision(r"Marking node (?P<node_id>\w+) ", "MarkedFail", "marked {node_id} as failed (FAIL)"),
    _Decision(
        r"FAIL message received from (?P<sender_id>\w+) .*about (?P<node_id>\w+)",
        "FailReceived",
        "learned from {sender_id} that {node_id} has failed",
    ),
    _Decision(
        r"Clear FAIL state for node (?P<node_id>\w+)", "FailCleared", "saw {node_id} answer again"
    ),
    _Decision(
        r"Starting a failover election for epoch (?P<epoch>\d+)",
        "ElectionStarted",
        "started an election in epoch {epoch}",
    ),
    _Decision(
        r"Failover auth granted to (?P<candidate_id>\w+) .*for epoch (?P<epoch>\d+)",
        "VoteGranted",
        "voted for {candidate_id} in epoch {epoch}",
    ),
    _Decision(
        r"Currently unable to failover: Failover attempt expired",
        "ElectionTimedOut",
        "lost the election",
    ),
    _Decision(r"Failover election won", "ElectionWon", "won the election, and became a primary"),
)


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

    def reports(self, line: str) -> Iterator[tuple[ReportKind, dict[str, Any]]]:
        """Yield the kind and the data of each report that follows from a line."""
        if (match := _LINE.match(line)) is None:  # a banner, or a line of a child process
            return
        text = match["text"]
        yield "state", self._on_line(_ROLES[match["role"]], text)
        for decision in _DECISIONS:
            if found := re.match(decision.pattern, text):
                fields = {key: self._value(word) for key, word in found.groupdict().items()}
                sentence = decision.sentence.format(**fields)
                yield "decision", {"rule": decision.rule, "text": sentence, "numbers": fields}
                yield "state", self._on_decision(decision.rule, fields)
                return

    def _value(self, word: str) -> int | str:
        """Convert a number, an address or a node ID."""
        is_number = word.isdigit() and len(word) <= _DIGITS_MAX
        return int(word) if is_number else self._names.named(word.replace(" ", ":"))

    def _on_line(self, role: NodeRole, text: str) -> dict[str, Any]:
        """Return what a line tells of the node's role and link. A restart resets its view."""
        if role == "primary" or _PROMOTED.match(text):
            return {"role": "primary", "primary": None, "link": False}
        state: dict[str, Any] = {"role": role}
        if match := _MONITORS.match(text):  # the Sentinel has started
            self._groups[match["group"]] = str(self._value(match["member"]))
            self._suspects = set()
            self._failed = set()
            state |= self._view()
        elif match := _FOLLOWS.match(text):
            state |= {"primary": self._names.named(match[1]), "link": False}
        elif _LINK_DOWN.match(text):
            state["link"] = False
        elif _LINK_UP.search(text):
            state["link"] = True
        return state

    def _on_decision(self, rule: str, fields: dict[str, Any]) -> dict[str, Any]:
        """Apply a decision to the node's view of the others, and return its new state."""
        subject = fields.get("member") or fields.get("node_id", "")
        match rule:
            case "MarkedSdown":
                self._suspects.add(subject)
            case "ClearedSdown":
                self._suspects.discard(subject)
            case "MarkedOdown" | "MarkedFail" | "FailReceived":
                self._failed.add(subject)
            case "ClearedOdown" | "FailCleared":
                self._failed.discard(subject)
            case "PrimarySwitched":
                self._groups[fields["group"]] = fields["new"]
                self._failed.discard(fields["old"])
        state = self._view()
        if "epoch" in fields:
            state["epoch"] = fields["epoch"]
        return state

    def _view(self) -> dict[str, Any]:
        """Return what the node believes about the others."""
        view: dict[str, Any] = {"suspects": sorted(self._suspects), "failed": sorted(self._failed)}
        if self._groups:
            view["groups"] = dict(self._groups)
            view["primary"] = next(iter(self._groups.values()))
        return view
