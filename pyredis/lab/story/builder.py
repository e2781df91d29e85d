"""The part of recording a story that is the same for simulated nodes and for real processes."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final, cast

from pyredis.base.interfaces.machine import Origin
from pyredis.lab.story.conditions import failover_conditions
from pyredis.lab.story.decisions import MAJOR, DecisionRecord, source_at, source_file
from pyredis.lab.story.inference import SUSPICIONS, CauseFinder, subject

if TYPE_CHECKING:
    from pyredis.lab.story.format import Event, Source, State, StateChange, Story
    from pyredis.lab.story.journal import EventLog
    from pyredis.lab.story.views import Answer

STATUS: Final = {
    "up": ("up", "started"),
    "down": ("down", "went down"),
    "pause": ("paused", "was paused"),
    "resume": ("up", "resumed"),
}
"""For each change of a process: its status afterwards, and the verb that describes the change."""

_DURATION: Final = re.compile(r"-?[\d.]+ m?s\b")


class StoryBuilder:
    """The base class of recorders: it collects events and states, and links the events."""

    def __init__(self, journal: EventLog) -> None:
        self._journal = journal
        self._changes: list[StateChange] = []
        self._sources: dict[str, Source] = {}
        self._causes = CauseFinder(journal.events)
        # By node
        self._states: dict[str, dict[str, Any]] = {}
        self._answers: dict[tuple[str, str], str] = {}  # the last WHY reply, by node and group

    def add_violation(self, kind: str, reason: str) -> None:
        """Record that the check ``kind`` has failed."""
        text = f"the check '{kind}' failed: {reason.splitlines()[0]}"
        self._journal.add("violation", "", text, None, True, kind=kind)

    def _story(self, kind: str) -> Story:
        """Return a story with what has been collected so far; its other keys are empty."""
        conditions, sources = failover_conditions(kind)
        return {
            "title": "",
            "source": "",
            "seed": 0,
            "kind": kind,
            "scenario": "",
            "without": [],
            "end": self._journal.now_us,
            "trace": "",
            "passed": True,
            "summary": [],
            "nodes": [],
            "events": [*self._journal.events],
            "heartbeats": [],
            "states": [*self._changes],
            "outages": [],
            "losses": [],
            "unavailable": [],
            "conditions": conditions,
            "sources": sources | self._sources,
        }

    def _add_fault(self, action: str, nodes: list[str], line: int) -> Event:
        node = nodes[0] if len(nodes) == 1 else ""
        keys = {"action": action, "line": line, "nodes": nodes}
        self._causes.steps.append(self._journal.add("fault", node, action, None, True, **keys))
        return self._causes.steps[-1]

    def _add_status(self, name: str, change: str, reason: str, is_major: bool) -> None:
        """Record the event for a change of a process, which is a key of ``STATUS``."""
        status, verb = STATUS[change]
        text = f"{name} {verb}" + (f" ({reason})" if reason else "")
        event = self._journal.add("process", name, text, None, is_major, status=status)
        self._causes.on_process(event)

    def _add_decision(self, name: str, record: DecisionRecord, triggers: Sequence[int]) -> Event:
        """Record a decision. ``triggers`` are the IDs of its possible causes, the nearest first."""
        rule, numbers = record["rule"], record["numbers"]
        is_major = rule in MAJOR and numbers.get("reason") != "ELECTED"  # ElectionWon says that
        file, line, function = "", 0, ""
        if "origin" in record:
            origin = Origin(*record["origin"])
            file, line, function = source_file(origin.path), origin.line, origin.function
            source = source_at(origin.path, origin.first_line)
            self._sources.setdefault(f"{file}:{function}", source)
        keys = {"rule": rule, "numbers": numbers, "file": file, "line": line}
        text, view = f"{name} {record['text']}", self._states[name]
        event = self._journal.add("decision", name, text, None, is_major, **keys, function=function)
        if rule in SUSPICIONS:
            # After a failover, a Sentinel marks the old primary again, now as a replica.
            event["major"] = subject(event) not in view.get("suspects", ())
        self._causes.on_decision(event, triggers, view)
        return event

    def _last_event(self, name: str) -> int:
        """Return the ID of a node's last decision or change of status."""
        return self._causes.by_node[name][-1]["id"]

    def _add_answer(self, name: str, answer: Answer) -> None:
        """Record a node's reply to SENTINEL WHY or CLUSTER WHY, if more than durations changed."""
        lines, key = answer["lines"], (name, answer["group"])
        if "not needed yet" in lines[0] and not self._states[name]["deadline"]:
            return  # a PING is outstanding, and its reply is not late
        decisive = (each for each in lines if each.startswith(("failover", "state", "suspects")))
        essence = _DURATION.sub("", "\n".join((answer["unmet"], *decisive)))
        if essence != self._answers.get(key):
            self._answers[key] = essence
            text = lines[0].removeprefix("failover: ")
            self._journal.add("why", name, text, self._last_event(name), False, **answer)

    def _update_state(self, name: str, state: dict[str, Any]) -> dict[str, Any]:
        """Record the keys of a node's state that have changed, and return them."""
        known = self._states.setdefault(name, {})
        changed = {key: new for key, new in state.items() if key not in known or known[key] != new}
        for group in known.get("groups", ()) if "groups" in changed else ():
            if group not in changed["groups"]:  # its last answer would stand forever
                lines = ["failover: it does not monitor this group any more"]
                answer: Answer = {"group": group, "lines": lines, "unmet": "SDOWN", "manual": False}
                self._add_answer(name, answer)
        if changed:
            known |= changed
            change = cast("State", changed)
            self._changes.append({"time": self._journal.now_us, "node": name, "set": change})
        return changed
