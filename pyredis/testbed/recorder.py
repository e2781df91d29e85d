"""The story of real processes, built from reports while they run. This module does no I/O.

It has the format of a simulation's story, with these differences. Its only messages are error
replies, so a decision follows the decision of another node that it answers, or else the node's
previous one. Of a lost write it tells only what a client can see. ``trace`` is empty.
"""

from typing import TYPE_CHECKING, Any, Final, cast

from pyredis.lab.story.builder import STATUS, StoryBuilder
from pyredis.lab.story.event_log import EventLog
from pyredis.lab.story.format import StoryNode
from pyredis.lab.story.messages import REFUSALS
from pyredis.lab.story.phases import describe_outage
from pyredis.lab.story.queries import length_us
from pyredis.lab.story.summary import summarize
from pyredis.lab.wording import counted
from pyredis.lab.world.world import US_PER_MS
from pyredis.testbed.client_results import ClientResults
from pyredis.testbed.last_failover import describe_last_failover

if TYPE_CHECKING:
    from collections.abc import Iterable

    from pyredis.lab.clients.load import Load
    from pyredis.lab.run.narrator import Answer
    from pyredis.lab.scenario.vocabulary import Deployment
    from pyredis.lab.story.decisions import DecisionRecord
    from pyredis.lab.story.format import Event, Outage, StateChange, Story
    from pyredis.testbed.probes.hub import Report, ReportKind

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
"""The fields in which such a decision can name the sender."""
_SERIES_US: Final = 1000 * US_PER_MS  # equal errors that are closer form one series
_SAMPLES_MAX: Final = 3000  # state changes; beyond that, old samples are thinned out
# These keys of a state change often.
_SAMPLED: Final = {"offset", "log", "commit", "matches", "nexts", "held", "deadline"}


class LiveRecorder(StoryBuilder):
    """The recorder of one deployment of real processes."""

    def __init__(self, title: str, kind: Deployment, nodes: Iterable[StoryNode]) -> None:
        """Begin a story of these servers; ``kind`` is as in ``format.Story``."""
        super().__init__(EventLog(lambda: self.now_us), kind)
        self.now_us = 0
        self.events = self._event_log.events
        self.clients: dict[str, ClientResults] = {}
        self._title = title
        self._nodes = list(nodes)
        self._samples_max = _SAMPLES_MAX
        self._stopped_us = 0  # when a client has last stopped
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

    def apply(self, kind: ReportKind, name: str, data: dict[str, Any]) -> None:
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
        match kind:
            case "fault":
                self._add_fault(data["action"], data["nodes"], data.get("line", 0))
            case "status":
                self._on_status(name, **data)
            case "state":
                self._on_state(name, data)
            case "decision":
                self._add_decision(name, cast("DecisionRecord", data), self._answered(name, data))
            case "why":
                self._add_answer(name, cast("Answer", data))
            case "load":
                self._on_load(name, data["load"])
            case "ack":
                self._on_ack(self.clients[name], data["number"], data["server"])
            case "refusal":
                self._on_refusal(name, data["server"], data["error"])
            case "lost":
                self._on_lost(self.clients[name], data["numbers"], data["server"])
            case _:
                raise ValueError(f"unknown kind of report: {kind!r}")

    def _on_status(
        self, name: str, *, change: str, reason: str = "", is_unexpected: bool = False
    ) -> None:
        self._add_status(name, change, reason, is_major=is_unexpected)
        self._update_state(name, {"status": STATUS[change]})

    def _on_state(self, name: str, state: dict[str, Any]) -> None:
        """Record a state. No message is known, so only this shows that a primary was demoted."""
        old = self._states.get(name, {})
        # A cluster's replicas begin as primaries without slots, and Raft reports its own steps.
        was_primary = old.get("role") == "primary" and old.get("slots") != []
        self._update_state(name, state)
        if was_primary and state.get("role") == "replica" and self._kind != "raft":
            primary = state.get("primary")
            text = f"{name} was demoted to a replica" + (f" of {primary}" if primary else "")
            self._event_log.add("role", name, text, major=True)

    def _answered(self, name: str, record: dict[str, Any]) -> list[int]:
        """Return the ID of the other node's decision that a decision reacts to, if there is one."""
        if (rule := _ANSWERS.get(record["rule"])) is None:
            return []
        fields = record["numbers"]
        sender = next((fields[key] for key in _SENDERS if fields.get(key)), None)
        for event in reversed(self.events):
            if event.get("rule") == rule and sender in (None, event["node"]):
                return [] if event["node"] == name else [event["id"]]
        return []

    def _thin_out(self) -> None:
        """In the older half of the states, merge every second sample into its node's next one.

        The last sample before any other change stays, since it says where a stream has ended.
        """
        half = len(self._changes) // 2
        kept = []
        samples: dict[str, StateChange] = {}  # by node: one that waits for the next change
        for change in self._changes[:half]:
            earlier = samples.pop(change["node"], None)
            if not change["set"].keys() <= _SAMPLED:
                kept += [earlier, change] if earlier else [change]
            elif earlier:
                kept.append(change | {"set": earlier["set"] | change["set"]})
            else:
                samples[change["node"]] = change
        self._changes[:half] = sorted([*kept, *samples.values()], key=lambda each: each["time"])
        # If little could be merged, the next attempt waits until there are some more changes.
        self._samples_max = max(_SAMPLES_MAX, len(self._changes) + _SAMPLES_MAX // 10)

    # Clients

    def _on_load(self, name: str, load: Load | None) -> None:
        if load is not None:
            self.clients.setdefault(name, ClientResults(load)).start(load, self.now_us)
        elif name in self.clients:
            self._end_outage(self.clients[name])
            self.clients[name].stop()
            self._stopped_us = self.now_us

    def _on_refusal(self, client: str, server: str, error: str) -> None:
        """Record an error that is due to a server's state, unless it continues a series."""
        code = error.partition(" ")[0]
        last_us = self._refused_us.get((client, server, code))
        self._refused_us[client, server, code] = self.now_us
        if code in REFUSALS and (last_us is None or self.now_us - last_us > _SERIES_US):
            keys = {"to": client, "arrived": self.now_us, "name": code, "fields": {"error": error}}
            text = f"{server} replied to {client}: {error}"
            self._event_log.add("message", server, text, cause=None, major=True, **keys)

    def _on_ack(self, client: ClientResults, number: int, server: str) -> None:
        self._end_outage(client, server)
        client.add_write(number, server, self.now_us)
        self._update_state(client.load.name, {"server": server})

    def _on_lost(self, client: ClientResults, numbers: list[int], server: str) -> None:
        if new := len(set(numbers) - client.lost.keys()):
            name = client.load.name
            text = f"{name} found that {server} lacks {counted(new, 'acknowledged write')}"
            self._event_log.add("loss", name, text, major=True)
        client.set_lost(numbers, server)

    def _end_outage(self, client: ClientResults, next_server: str = "") -> None:
        if outage := self._current_outage(client, next_server):
            client.outages.append(outage)

    def _current_outage(self, client: ClientResults, next_server: str = "") -> Outage | None:
        gap = client.gap(self.now_us, next_server)
        return None if gap is None else describe_outage(client.load, gap, self._story())

    # Results

    def last_failover(self) -> list[str]:
        """Return lines on the phases of the last failover, and on the outages that include it."""
        outages = [outage for client in self.clients.values() for outage in client.outages]
        return describe_last_failover(self.events, outages, is_raft=self._kind == "raft")

    def story(self) -> Story:
        """Return the story so far. Later reports do not change it."""
        clients = self.clients.values()
        outages = []
        for client in clients:
            outages += client.outages
            if current := self._current_outage(client):
                outages.append(current)
        is_writing = any(each.due_us is not None for each in clients)
        load_end_us = self.now_us if is_writing else self._stopped_us
        # Only a client that is served compares its writes.
        is_unserved = any(each.gap(self.now_us) for each in clients)
        is_outdated = any(each["major"] and each["time"] > load_end_us for each in self.events)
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
        story["losses"] = [loss for client in clients for loss in client.losses()]
        story["totals"] = {
            "acknowledged": sum(each.acknowledged for each in clients),
            "has_mix": False,
            "losses_known": not (is_unserved or is_outdated),
            "longest_outage": max(map(length_us, outages), default=0),
            "load_end": load_end_us,
            "caches": [],
        }
        story["summary"] = summarize(story)
        return story
