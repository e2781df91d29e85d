"""The part of recording a story that is the same for simulated nodes and for real processes."""

import re
from collections import deque
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple, cast

from pyredis.base.interfaces.machine import Origin
from pyredis.lab.run.narrator import Narrator, Sentence
from pyredis.lab.simulator import KINDS
from pyredis.lab.story.conditions import failover_conditions
from pyredis.lab.story.decisions import DecisionRecord, roles_of, source_at, source_file
from pyredis.lab.story.inference import CauseFinder, is_suspicion, subject
from pyredis.lab.world.world import US_PER_MS

if TYPE_CHECKING:
    from pyredis.lab.run.narrator import Answer
    from pyredis.lab.scenario.vocabulary import Deployment
    from pyredis.lab.story.event_log import EventLog
    from pyredis.lab.story.format import Event, ProcessStatus, Source, State, StateChange, Story

STATUS: Final[dict[str, ProcessStatus]] = {
    "up": "up",
    "down": "down",
    "pause": "paused",
    "resume": "up",
}
"""The status of a process after each kind of change."""

_VERBS: Final = {"up": "started", "down": "went down", "pause": "was paused", "resume": "resumed"}
_PRINTS_SHOWN: Final = 200
_DURATION: Final = re.compile(r"-?[\d.]+ m?s\b")


class _Gist(NamedTuple):
    """The part of an answer to WHY whose change is worth an event."""

    unmet: str
    lines: list[str]  # without their durations, which change all the time


def _gist(answer: Answer) -> _Gist:
    topics = ("failover", "state", "suspects")
    lines = [_DURATION.sub("", line) for line in answer["lines"] if line.startswith(topics)]
    return _Gist(answer["unmet"], lines)


class StoryBuilder:
    """The base class of recorders: it collects events and states, and links the events."""

    def __init__(
        self, event_log: EventLog, kind: Deployment, narrator: Narrator | None = None
    ) -> None:
        """``kind`` is as in ``format.Story``. The default ``narrator`` is that of the kind."""
        self._kind = kind
        self._narrator = narrator or KINDS[kind].narrator
        self._event_log = event_log
        self._changes: list[StateChange] = []
        self._sources: dict[str, Source] = {}
        self._causes = CauseFinder(event_log.events)
        self._suspicions: set[tuple[str, str]] = set()  # who suspects whom, since the last step
        self._announced: dict[tuple[str, str], Event] = {}  # the suspicions that have not ended
        self._prints: deque[Event] = deque()
        # By node
        self._states: dict[str, dict[str, Any]] = {}
        self._answers: dict[str, dict[str, _Gist]] = {}  # the last one, by group

    def add_violation(self, kind: str, reason: str) -> None:
        """Record that the check ``kind`` has failed."""
        text = f"the check '{kind}' failed: {reason.splitlines()[0]}"
        self._event_log.add("violation", "", text, major=True, kind=kind)

    def add_print(self, name: str, line: str) -> None:
        """Record a line that a student's code has printed. Only the last ones are major events."""
        event = self._event_log.add("print", name, f"{name} printed: {line}", major=True)
        self._prints.append(event)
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
            "view": [],
            "actors": [],
            "has_expectations": False,
            "without": [],
            "end": self._event_log.now_us,
            "trace": "",
            "passed": True,
            "summary": [],
            "nodes": [],
            "events": list(self._event_log.events),
            "heartbeats": [],
            "states": list(self._changes),
            "outages": [],
            "losses": [],
            "unavailable": [],
            "flags": list(self._narrator.flags),
            "conditions": conditions,
            "sources": sources | self._sources,
        }

    def _add_fault(self, action: str, nodes: list[str], line: int) -> Event:
        self._suspicions.clear()
        node = nodes[0] if len(nodes) == 1 else ""
        event = self._event_log.add(
            "fault", node, action, major=True, action=action, line=line, nodes=nodes
        )
        self._causes.steps.append(event)
        return event

    def _add_status(self, name: str, change: str, reason: str, *, is_major: bool) -> None:
        """Record the event for a change of a process, which is a key of ``STATUS``."""
        status = STATUS[change]
        text = f"{name} {_VERBS[change]}" + (f" ({reason})" if reason else "")
        event = self._event_log.add("process", name, text, major=is_major, status=status)
        self._causes.on_process(event)
        if status == "down":
            self._answers.pop(name, None)

    def _add_decision(self, name: str, record: DecisionRecord, triggers: Sequence[int]) -> Event:
        """Record a decision. ``triggers`` are the IDs of its possible causes, the nearest first."""
        numbers = record["numbers"]
        # A decision that was read from a log may be of a type that the narrator does not know.
        sentence = self._narrator.sentences.get(record["rule"], Sentence("")).given(numbers)
        repeats_election_won = numbers.get("reason") == "ELECTED"
        event = self._event_log.add(
            "decision",
            name,
            f"{name} {record['text']}",
            cause=None,
            major=sentence.is_major and not repeats_election_won,
            rule=record["rule"],
            numbers=numbers,
            terms=record.get("terms", {}),
            file="",
            line=0,
            **roles_of(sentence, name, numbers),
            function="",
        )
        if "origin" in record:
            self._add_source(event, Origin(*record["origin"]))
        self._track_suspicion(event)
        self._causes.on_decision(event, triggers, self._states[name])
        cause = event if event["cause"] is None else self._event_log.events[event["cause"]]
        if event["time"] - cause["time"] < sentence.note_after_ms * US_PER_MS:
            event.pop("note", None)
        return event

    def _add_source(self, decision: Event, origin: Origin) -> None:
        """Record the place at which a decision was made, and the source of that function."""
        decision["file"] = source_file(origin.path)
        decision["line"] = origin.line
        decision["function"] = origin.function
        source = source_at(origin.path, origin.first_line)
        self._sources.setdefault(f"{decision['file']}:{origin.function}", source)

    def _track_suspicion(self, decision: Event) -> None:
        """Make a suspicion a major event only if it is new, and its end only if it was one.

        After a failover, a Sentinel marks the old primary again, now as a replica.
        """
        node = decision["node"]
        suspect = subject(decision)
        if is_suspicion(decision):
            is_recorded = (node, suspect) in self._suspicions
            is_in_state = suspect in self._states[node].get("suspects", ())
            decision["major"] = not (is_recorded or is_in_state)
            decision["incidental"] = self._is_incidental(node, suspect)
            self._suspicions.add((node, suspect))
            if decision["major"]:
                self._announced[node, suspect] = decision
        elif "phase" not in decision:
            self._suspicions.discard((node, suspect))
        if "clears" in decision:
            suspicion = self._announced.pop((node, suspect), None)
            decision["major"] = suspicion is not None and suspicion["major"]

    def _is_incidental(self, node: str, suspect: str) -> bool:
        """Return whether a node's suspicion is known to be about another server than a primary."""
        if groups := self._states[node].get("groups"):
            return suspect not in groups.values()
        return self._kind == "cluster" and self._states.get(suspect, {}).get("role") == "replica"

    def _last_event(self, name: str) -> int:
        """Return the ID of a node's last decision or change of status."""
        return self._causes.by_node[name][-1]["id"]

    def _add_answer(self, name: str, answer: Answer) -> None:
        """Record a node's reply to SENTINEL WHY or CLUSTER WHY, if more than durations changed."""
        by_group = self._answers.setdefault(name, {})
        last = by_group.get(answer["group"], _Gist("", []))
        text = answer["lines"][0].removeprefix("failover: ")
        is_unchanged = last.unmet == answer["unmet"]
        if is_unchanged and answer.get("awaits_ping") and not self._states[name]["deadline"]:
            return  # A PING is outstanding, and its reply is not late.
        gist = _gist(answer)
        if gist != by_group.get(answer["group"]):
            by_group[answer["group"]] = gist
            self._event_log.add(
                "why",
                name,
                text,
                self._last_event(name),
                major=False,
                group=answer["group"],
                lines=answer["lines"],
                unmet=answer["unmet"],
                manual=answer["manual"],
            )

    def _retract_answer(self, name: str, group: str) -> None:
        """Replace a Sentinel's last answer on a group, which would otherwise stand forever."""
        lines = ["failover: it does not monitor this group any more"]
        self._add_answer(name, {"group": group, "lines": lines, "unmet": "", "manual": False})

    def _update_state(self, name: str, state: dict[str, Any]) -> dict[str, Any]:
        """Record the keys of a node's state that have changed, and return them."""
        known = self._states.setdefault(name, {})
        changed = {key: new for key, new in state.items() if key not in known or known[key] != new}
        if "groups" in changed:
            for group in known.get("groups", ()):
                if group not in changed["groups"]:
                    self._retract_answer(name, group)
        if changed:
            known |= changed
            change = cast("State", changed)
            self._changes.append({"time": self._event_log.now_us, "node": name, "set": change})
        return changed
