"""The part of recording a story that is the same for simulated nodes and for real processes."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final, cast

from pyredis.base.interfaces.machine import Origin
from pyredis.lab.run.narrator import Narrator, Sentence
from pyredis.lab.simulator import KINDS
from pyredis.lab.story.conditions import failover_conditions
from pyredis.lab.story.decisions import DecisionRecord, roles_of, source_at, source_file
from pyredis.lab.story.inference import CauseFinder, is_suspicion, subject

if TYPE_CHECKING:
    from pyredis.lab.run.narrator import Answer
    from pyredis.lab.story.format import Event, Source, State, StateChange, Story
    from pyredis.lab.story.journal import EventLog

STATUS: Final = {
    "up": ("up", "started"),
    "down": ("down", "went down"),
    "pause": ("paused", "was paused"),
    "resume": ("up", "resumed"),
}
"""For each change of a process: its status afterwards, and the verb that describes the change."""

_PRINTS_SHOWN: Final = 200
_DURATION: Final = re.compile(r"-?[\d.]+ m?s\b")


class StoryBuilder:
    """The base class of recorders: it collects events and states, and links the events."""

    def __init__(self, journal: EventLog, kind: str, narrator: Narrator | None = None) -> None:
        """``kind`` is as in ``format.Story``. The default ``narrator`` is that of the kind."""
        self._kind, self._narrator = kind, narrator or KINDS[kind].narrator
        self._journal = journal
        self._changes: list[StateChange] = []
        self._sources: dict[str, Source] = {}
        self._causes = CauseFinder(journal.events)
        self._suspicions: set[tuple[str, str]] = set()  # who suspects whom, since the last step
        self._prints: deque[Event] = deque()
        # By node
        self._states: dict[str, dict[str, Any]] = {}
        self._answers: dict[str, dict[str, str]] = {}  # the essence of the last one, by group

    def add_violation(self, kind: str, reason: str) -> None:
        """Record that the check ``kind`` has failed."""
        text = f"the check '{kind}' failed: {reason.splitlines()[0]}"
        self._journal.add("violation", "", text, None, True, kind=kind)

    def add_print(self, name: str, line: str) -> None:
        """Record a line that a student's code has printed. Only the last ones are major events."""
        self._prints.append(self._journal.add("print", name, f"{name} printed: {line}", None, True))
        if len(self._prints) > _PRINTS_SHOWN:
            self._prints.popleft()["major"] = False

    def _story(self) -> Story:
        """Return a story with what has been collected so far; its other keys are empty."""
        conditions, sources = failover_conditions(self._narrator)
        return {
            "title": "",
            "source": "",
            "seed": 0,
            "kind": self._kind,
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
            "flags": [*self._narrator.flags],
            "terms": dict(self._narrator.terms),
            "conditions": conditions,
            "sources": sources | self._sources,
        }

    def _add_fault(self, action: str, nodes: list[str], line: int) -> Event:
        self._suspicions.clear()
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
        if status == "down":
            self._answers.pop(name, None)

    def _add_decision(self, name: str, record: DecisionRecord, triggers: Sequence[int]) -> Event:
        """Record a decision. ``triggers`` are the IDs of its possible causes, the nearest first."""
        rule, numbers = record["rule"], record["numbers"]
        sentence = self._narrator.sentences.get(rule, Sentence(""))  # a log has rules of its own
        is_major = sentence.is_major and numbers.get("reason") != "ELECTED"  # ElectionWon says that
        file, line, function = "", 0, ""
        if "origin" in record:
            origin = Origin(*record["origin"])
            file, line, function = source_file(origin.path), origin.line, origin.function
            source = source_at(origin.path, origin.first_line)
            self._sources.setdefault(f"{file}:{function}", source)
        keys = {"rule": rule, "numbers": numbers, "file": file, "line": line}
        keys |= roles_of(sentence, name, numbers)
        text, view = f"{name} {record['text']}", self._states[name]
        event = self._journal.add("decision", name, text, None, is_major, **keys, function=function)
        if is_suspicion(event):
            # After a failover, a Sentinel marks the old primary again, now as a replica.
            is_known = (name, subject(event)) in self._suspicions
            event["major"] = not (is_known or subject(event) in view.get("suspects", ()))
            self._suspicions.add((name, subject(event)))
        elif "phase" not in event:
            self._suspicions.discard((name, subject(event)))
        self._causes.on_decision(event, triggers, view)
        return event

    def _last_event(self, name: str) -> int:
        """Return the ID of a node's last decision or change of status."""
        return self._causes.by_node[name][-1]["id"]

    def _add_answer(self, name: str, answer: Answer) -> None:
        """Record a node's reply to SENTINEL WHY or CLUSTER WHY, if more than durations changed."""
        lines, group, known = answer["lines"], answer["group"], self._answers.setdefault(name, {})
        is_unchanged = known.get(group, "").partition("\n")[0] == answer["unmet"]
        if is_unchanged and "not needed yet" in lines[0] and not self._states[name]["deadline"]:
            return  # a PING is outstanding, and its reply is not late
        decisive = (each for each in lines if each.startswith(("failover", "state", "suspects")))
        essence = _DURATION.sub("", "\n".join((answer["unmet"], *decisive)))
        if essence != known.get(group):
            known[group] = essence
            text = lines[0].removeprefix("failover: ")
            self._journal.add("why", name, text, self._last_event(name), False, **answer)

    def _update_state(self, name: str, state: dict[str, Any]) -> dict[str, Any]:
        """Record the keys of a node's state that have changed, and return them."""
        known = self._states.setdefault(name, {})
        changed = {key: new for key, new in state.items() if key not in known or known[key] != new}
        for group in known.get("groups", ()) if "groups" in changed else ():
            if group not in changed["groups"]:  # its last answer would stand forever
                lines = ["failover: it does not monitor this group any more"]
                answer: Answer = {"group": group, "lines": lines, "unmet": "", "manual": False}
                self._add_answer(name, answer)
        if changed:
            known |= changed
            change = cast("State", changed)
            self._changes.append({"time": self._journal.now_us, "node": name, "set": change})
        return changed
