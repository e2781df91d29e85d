"""The story of real processes, built from reports while they run. This module does no I/O.

It has the format of a simulation's story, with these differences. Its only messages are error
replies, so a decision follows the decision of another node that it answers, or else the node's
previous one. Of a lost write it tells only what a client can see. ``trace`` is empty.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from itertools import groupby
from typing import TYPE_CHECKING, Any, Final, NamedTuple, cast

from pyredis.lab.checks.losses import ranges
from pyredis.lab.clients.outages import Gap
from pyredis.lab.story.builder import STATUS, StoryBuilder
from pyredis.lab.story.format import StoryNode
from pyredis.lab.story.journal import EventLog
from pyredis.lab.story.messages import REFUSALS
from pyredis.lab.story.phases import SHORTEST_US, describe_outage, milestones
from pyredis.lab.story.queries import length_us
from pyredis.lab.story.summary import summarize
from pyredis.lab.wording import duration
from pyredis.lab.world.world import US_PER_MS

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from pyredis.lab.clients.client import Load
    from pyredis.lab.run.narrator import Answer
    from pyredis.lab.story.decisions import DecisionRecord
    from pyredis.lab.story.format import Event, Loss, Outage, StateChange, Story
    from pyredis.testbed.hub import Report

_ANSWERS: Final = {
    "VoteGranted": "ElectionStarted",
    "VoteRefused": "ElectionStarted",
    "VoteReceived": "VoteGranted",
    "LeaderAccepted": "Elected",
    "FailReceived": "MarkedFail",
    "ClaimWon": "ElectionWon",
    "PrimarySwitched": "ReplicaPromoted",
}
"""For a decision that reacts to a message: the sender's decision."""
_SENDERS: Final = "candidate candidate_id voter voter_id sender_id claimant_id leader".split()
_SUSPICIONS: Final = ("MarkedSdown", "MarkedPfail", "LeaderMissed")
_HEARD_AGAIN: Final = ("ClearedSdown", "PfailCleared", "FailCleared", "LeaderAccepted")
_SERIES_US: Final = 1000 * US_PER_MS  # equal errors that are closer form one series
_SAMPLES_MAX: Final = 3000  # state changes; beyond that, old samples are thinned out
_SAMPLED: Final = {"offset", "log", "commit", "matches", "held", "deadline"}  # they change often


@dataclass
class _Streak:
    """Writes with consecutive numbers that one server has acknowledged at a steady rate."""

    server: str
    first: int
    last: int
    from_us: int
    until_us: int

    def is_continued_by(self, server: str, number: int, now_us: int) -> bool:
        is_steady = now_us - self.until_us < SHORTEST_US
        return is_steady and server == self.server and number == self.last + 1

    def time_of(self, number: int) -> int:
        """Estimate when a write of this streak was acknowledged."""
        share = (number - self.first) / max(1, self.last - self.first)
        return self.from_us + round(share * (self.until_us - self.from_us))


class _LostWrite(NamedTuple):
    number: int
    time_us: int
    acknowledged_by: str
    missing_on: str


@dataclass
class ClientHistory:
    """What has happened to the writes of one client."""

    load: Load
    due_us: int | None  # when its next write is due; None while it is stopped
    acknowledged: int = 0
    lost: dict[int, str] = field(default_factory=dict)  # by number: the primary that lacked it
    outages: list[Outage] = field(default_factory=list)  # those that are over
    streaks: list[_Streak] = field(default_factory=list)

    def lost_writes(self) -> Iterator[_LostWrite]:
        """Yield the lost writes in order, each with its acknowledgement."""
        streaks = iter(self.streaks)
        streak = None
        for number, missing_on in sorted(self.lost.items()):
            while streak is None or streak.last < number:
                streak = next(streaks)
            yield _LostWrite(number, streak.time_of(number), streak.server, missing_on)

    def gap(self, now_us: int, after: str = "") -> Gap | None:
        """Return the time since its next write was due, if that counts as an outage."""
        if self.due_us is None or now_us - self.due_us < max(SHORTEST_US, self.load.interval_us):
            return None
        return Gap(self.due_us, now_us, self.streaks[-1].server if self.streaks else "", after)


class LiveRecorder(StoryBuilder):
    """The recorder of one deployment of real processes."""

    def __init__(self, title: str, kind: str, nodes: Iterable[StoryNode]) -> None:
        """Begin a story of these servers; ``kind`` is as in ``format.Story``."""
        super().__init__(EventLog(lambda: self.now_us), kind)
        self.now_us = 0
        self.events = self._journal.events
        self.clients: dict[str, ClientHistory] = {}
        self._title = title
        self._nodes = list(nodes)
        self._samples_max = _SAMPLES_MAX
        self._refused_us: dict[tuple[str, str, str], int] = {}  # by client, server and error code

    def advance(self, reports: Iterable[Report], until_us: int) -> list[Event]:
        """Apply reports, advance the time, and return the new events."""
        known = len(self.events)
        for report in reports:
            self.now_us = max(self.now_us, report.time_us)  # it may be very late on a busy host
            self.apply(report.kind, report.node, report.data)
        self.now_us = max(self.now_us, until_us)
        if len(self._changes) > self._samples_max:
            self._thin_out()
        return self.events[known:]

    def apply(self, kind: str, name: str, data: dict[str, Any]) -> None:
        """Record a report at the current time. These are the kinds, and the keys of ``data``:

        fault      action, nodes, and optionally line
        status     change (a key of ``STATUS``), and optionally reason and is_unexpected
        state      those of ``format.State``
        decision   those of ``DecisionRecord``
        why        those of ``narrator.Answer``
        load       load: the client's parameters, or None when it stops
        ack        number, server
        refusal    server, error: an error reply to a client
        lost       numbers: all acknowledged writes that the primary ``server`` lacks
        """
        if kind == "fault":
            self._add_fault(data["action"], data["nodes"], data.get("line", 0))
        elif kind == "status":
            change = data["change"]
            self._add_status(
                name, change, data.get("reason", ""), is_major=data.get("is_unexpected", False)
            )
            self._update_state(name, {"status": STATUS[change]})
        elif kind == "state":
            self._update_state(name, data)
        elif kind == "decision":
            self._add_decision(name, cast("DecisionRecord", data), self._answered(name, data))
        elif kind == "why":
            self._add_answer(name, cast("Answer", data))
        elif kind == "refusal":
            self._on_refusal(name, **data)
        elif kind == "load":
            self._on_load(name, data["load"])
        elif kind == "ack":
            self._on_ack(self.clients[name], **data)
        else:
            client = self.clients[name]
            client.lost = {each: client.lost.get(each, data["server"]) for each in data["numbers"]}

    def _answered(self, name: str, record: dict[str, Any]) -> list[int]:
        """Return the ID of the other node's decision that a decision reacts to, if there is one."""
        if (rule := _ANSWERS.get(record["rule"])) is None:
            return []
        sender = next(filter(None, map(record["numbers"].get, _SENDERS)), None)
        for event in reversed(self.events):
            if event.get("rule") == rule and sender in (None, event["node"]):
                return [] if event["node"] == name else [event["id"]]
        return []

    def _thin_out(self) -> None:
        """In the older half of the states, merge every second sample into its node's next one."""
        half = len(self._changes) // 2
        kept = []
        samples: dict[str, StateChange] = {}  # by node: one that waits for the next change
        for change in self._changes[:half]:
            if earlier := samples.pop(change["node"], None):
                kept.append(change | {"set": earlier["set"] | change["set"]})
            elif change["set"].keys() <= _SAMPLED:
                samples[change["node"]] = change
            else:
                kept.append(change)
        self._changes[:half] = sorted([*kept, *samples.values()], key=lambda each: each["time"])
        self._samples_max = max(_SAMPLES_MAX, len(self._changes) + _SAMPLES_MAX // 10)

    # Clients

    def _on_load(self, name: str, load: Load | None) -> None:
        if load is not None:
            client = self.clients.setdefault(name, ClientHistory(load, None))
            client.load = load
            client.due_us = client.due_us or self.now_us
        elif name in self.clients:
            client = self.clients[name]
            client.outages += self._outage(client, client.gap(self.now_us))
            client.due_us = None

    def _on_refusal(self, client: str, server: str, error: str) -> None:
        """Record an error that is due to a server's state, unless it continues a series."""
        code = error.partition(" ")[0]
        last_us = self._refused_us.get((client, server, code))
        self._refused_us[client, server, code] = self.now_us
        if code in REFUSALS and (last_us is None or self.now_us - last_us > _SERIES_US):
            keys = {"to": client, "arrived": self.now_us, "name": code, "fields": {"error": error}}
            text = f"{server} replied to {client}: {error}"
            self._journal.add("message", server, text, cause=None, major=True, **keys)

    def _on_ack(self, client: ClientHistory, number: int, server: str) -> None:
        now_us = self.now_us
        client.outages += self._outage(client, client.gap(now_us, server))
        if client.streaks and client.streaks[-1].is_continued_by(server, number, now_us):
            client.streaks[-1].last = number
            client.streaks[-1].until_us = now_us
        else:
            client.streaks.append(_Streak(server, number, number, now_us, now_us))
        client.acknowledged += 1
        if client.due_us is not None:
            client.due_us = now_us + client.load.interval_us
        self._update_state(client.load.name, {"server": server})

    def _outage(self, client: ClientHistory, gap: Gap | None) -> list[Outage]:
        if gap is None:
            return []
        return [describe_outage(client.load, gap, self._story())]

    def _losses(self) -> Iterator[Loss]:
        """Yield the lost writes, in series that one server has acknowledged."""
        for name, client in self.clients.items():
            series = groupby(
                client.lost_writes(), lambda each: (each.acknowledged_by, each.missing_on)
            )
            for (server, _), group in series:
                writes = list(group)
                numbers = [each.number for each in writes]
                yield {
                    "client": name,
                    "count": len(numbers),
                    "ranges": [[*each] for each in ranges(numbers)],
                    "node": server,
                    "from": writes[0].time_us,
                    "until": writes[-1].time_us,
                    "reached": None,
                }

    # Results

    def last_failover(self) -> list[str]:
        """Return lines on the phases of the last failover, and on the outages that include it."""
        is_raft = self._kind == "raft"
        promotions = {"Elected"} if is_raft else {"ReplicaPromoted", "ElectionWon"}
        if (end := _last_decision(promotions, self.events)) is None:
            return []
        events = self.events[: end["id"] + 1]
        own = [each for each in events if each["node"] == end["node"]]
        start = _last_decision({"ElectionStarted"}, own) or end
        new = end["numbers"].get("replica", end["node"])
        old = start["numbers"].get("primary") or start["numbers"].get("primary_id")
        # A candidate of Raft does not name the leader that it replaces.
        if is_raft and (previous := _last_decision(promotions, events[:-1])):
            old = previous["node"]
        if old in (None, new):
            return []
        unit = "term" if is_raft else "epoch"
        start_us = _silent_since_us(old, events)
        since = f"{old} stopped answering"
        if start_us is None:
            start_us = start["time"]
            since = "its election began"
        recent = [each for each in events if each["time"] >= start_us]
        phases = []
        from_us = start_us
        for event in milestones(recent, old, end["numbers"].get("group", "")):
            phases.append(f"{event['phase']} {duration(event['time'] - from_us)}")
            from_us = event["time"]
        waits = (
            f"{each['client']} had no service for {duration(each['until'] - each['from'])}"
            for client in self.clients.values()
            for each in client.outages
            if each["from"] < end["time"] and each["until"] > start["time"]
        )
        return [
            f"{new} replaced {old} in {unit} {end['numbers'][unit]}, "
            f"{duration(end['time'] - start_us)} after {since} ({', '.join(phases)})",
            *waits,
        ]

    def story(self) -> Story:
        """Return the story so far. Later reports do not change it."""
        clients = self.clients.values()
        outages = [
            outage
            for each in clients
            for outage in (*each.outages, *self._outage(each, each.gap(self.now_us)))
        ]
        steps = (
            f"at {each['time'] // US_PER_MS}ms {each['action']}" for each in self._causes.steps
        )
        story = self._story()
        story["title"] = self._title
        story["scenario"] = "\n".join([f"# {self._title}", *steps])
        story["nodes"] = [
            *self._nodes,
            *(StoryNode(name=name, type="client") for name in self.clients),
        ]
        story["outages"] = sorted(outages, key=lambda outage: outage["from"])
        story["losses"] = [*self._losses()]
        story["totals"] = {
            "acknowledged": sum(each.acknowledged for each in clients),
            "has_mix": False,
            "losses_known": True,
            "longest_outage": max(map(length_us, outages), default=0),
            "load_end": self.now_us,
            "caches": [],
        }
        story["summary"] = summarize(story)
        return story


def _last_decision(rules: set[str], events: list[Event]) -> Event | None:
    return next((each for each in reversed(events) if each.get("rule") in rules), None)


def _silent_since_us(node: str, events: list[Event]) -> int | None:
    """Return when a node's last silence began; None if no other node has noticed one."""
    since_us = None
    for event in reversed(events):
        numbers = event.get("numbers", {})
        subject = numbers.get("member") or numbers.get("node_id") or numbers.get("leader")
        if subject != node:
            continue
        if event.get("rule") in _HEARD_AGAIN:
            break
        if event.get("rule") in _SUSPICIONS:
            since_us = event["time"] - numbers["silence_ms"] * US_PER_MS
    return since_us
