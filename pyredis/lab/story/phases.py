"""The outages of a story, each split into the phases of the failover that ended it.

    detect      until the first node suspects the primary (SDOWN, PFAIL)
    tilt        until the Sentinels that were in TILT mode leave it
    agree       until enough nodes agree (ODOWN, FAIL)
    elect       until a leader or a replica has won an election
    promote     until the leader sees its replica as the primary (Sentinel only)
    wait        until a step without which the outage would go on, or else until its end
    reconnect   until the client's next write is acknowledged

An outage has only the phases that took place in it. The text of a phase names what stood in the
way, as far as the story has a record of it: a blocked route, a stopped server, an error reply, or a
node's reply to SENTINEL WHY or CLUSTER WHY.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import product
from typing import TYPE_CHECKING, Any, Final

from pyredis.lab.checks.losses import seconds
from pyredis.lab.clients.outages import Gap, outages
from pyredis.lab.story.wording import after, duration, listed, quoted
from pyredis.lab.world.world import US_PER_MS

if TYPE_CHECKING:
    from pyredis.lab.clients.client import Load, SimClient
    from pyredis.lab.story.format import Because, Event, Outage, Phase, StateChange

SHORTEST_US: Final = 200 * US_PER_MS
"""A story leaves out shorter outages, such as those of a redirection or a reconnection."""
_IN_PART: Final = " of this time)"
_SETBACKS: Final = ("FailoverAborted", "ElectionLost", "ElectionTimedOut")
_UNNEEDED: Final = ("SDOWN", "NOT_A_REPLICA", "PRIMARY_NOT_FAILED")  # a node sees no need to act
_BARRED: Final = ("NO_FAILOVER", "DATA_TOO_OLD", "POSTPONED")  # the replica of a failed primary


def find_outages(
    clients: Iterable[SimClient], events: Sequence[Event], states: list[StateChange], end_us: int
) -> list[Outage]:
    """Return the outages of these clients, in the order of their starts."""
    found = [
        describe_outage(client.load, gap, events, states)
        for client in clients
        for gap in outages(client, end_us)
        if gap.end_us - gap.start_us >= SHORTEST_US
    ]
    return sorted(found, key=lambda outage: outage["from"])


def gap_of(outage: Outage) -> Gap:
    """Return the gap that an outage describes."""
    return Gap(outage["from"], outage["until"], *outage["servers"])


def describe_outage(
    load: Load,
    gap: Gap,
    events: Sequence[Event],
    states: Sequence[StateChange],
    because: Because | None = None,
    ended_by: Sequence[int] | None = None,
) -> Outage:
    """Describe an outage.

    ``because`` and ``ended_by``, the steps that its end needed, are the results of experiments.
    Without them, the text only says which steps came before.
    """
    past = [
        each
        for each in events
        if each["time"] <= gap.end_us and load.group in ("", _group(each) or load.group)
    ]
    recent = [each for each in past if each["time"] >= gap.start_us]
    ends = list(failover_phases(gap, recent)) if load.finds_primary else []
    ends += (("wait", events[each]) for each in ended_by or ())
    ends.sort(key=lambda end: end[1]["id"])

    phases: list[Phase] = []
    start_us = gap.start_us
    for name, event in (*ends, ("reconnect" if gap.after and ends else "wait", None)):
        end_us = gap.end_us if event is None else event["time"]
        if event is not None:
            until = f"until {quoted(event) if name == 'wait' else event['text']}"
        else:
            until = gap.after and f"until {gap.after} acknowledged a write of {load.name}"
        if until and ended_by is None:
            until += after(each for each in recent if start_us < each["time"] < end_us)
        known = [each for each in past if each["time"] < end_us]
        obstacles = _Obstacles(load, gap, known, states, start_us, end_us).of_phase(name)
        # Without the comma, "until" would read as a part of a node's reason.
        comma = "," if obstacles and ": " in obstacles[-1] else ""
        text = f"{comma} ".join(filter(None, ("; ".join(obstacles), until)))
        last = None if event is None else event["id"]
        phases.append(
            {"name": name, "from": start_us, "until": end_us, "text": text, "event": last}
        )
        start_us = end_us

    length = duration(gap.end_us - gap.start_us)
    text = f"{load.name} had no service for {length} from {seconds(gap.start_us)}"
    if because is None:
        text += after(each for each in past if each["time"] <= gap.start_us + load.interval_us)
    else:
        text += f", {because['text']}"
    if not gap.after:  # the client or the run has stopped, so nothing is known about later times
        text += f", and still had none at {seconds(gap.end_us)}"
    outage: Outage = {
        "client": load.name,
        "from": gap.start_us,
        "until": gap.end_us,
        "ended": bool(gap.after),
        "servers": [gap.before, gap.after],
        "cause": None,
        "text": text,
        "phases": phases,
    }
    if because is not None:
        outage["because"], outage["cause"] = because, max(map(max, because["steps"]), default=None)
    return outage


def _group(event: Event) -> str:
    """Return the Sentinel group that an event is about, or ""."""
    return str(event.get("group") or event.get("numbers", {}).get("group", ""))


def failover_phases(gap: Gap, events: list[Event]) -> Iterator[tuple[str, Event]]:
    """Yield the names of the failover's phases, each with the decision that ends it."""

    def decided(*rules: str) -> list[Event]:
        return [each for each in events if each.get("rule") in rules]

    def concerns(event: Event) -> bool:
        numbers = event["numbers"]
        subject = numbers.get("member") or numbers.get("node_id") or numbers.get("primary_id")
        return subject in (None, gap.before) or not gap.before

    suspected = list(filter(concerns, decided("MarkedSdown", "MarkedPfail")))[:1]
    agreed = list(filter(concerns, decided("MarkedOdown", "MarkedFail")))[:1]
    promoted = decided("ReplicaPromoted")[-1:]
    elected = list(filter(concerns, decided("Elected", "ElectionWon")))
    if promoted:
        elected = [each for each in elected if each["id"] < promoted[0]["id"]]
    elif elected and elected[-1]["rule"] == "Elected":
        elected = elected[:1]  # nothing was promoted, so later elections were only retries
    tilted = [each for each in decided("TiltExited") if agreed and each["id"] < agreed[0]["id"]]
    for left, first in product(decided("TiltExited"), suspected):
        if left["node"] == first["node"] and 0 <= first["time"] - left["time"] < SHORTEST_US:
            suspected, tilted = [], tilted or [left]  # TILT has delayed even the first suspicion
    for name, found in (
        ("detect", suspected),
        ("tilt", tilted[-1:]),
        ("agree", agreed),
        ("elect", elected[-1:]),
        ("promote", promoted),
    ):
        yield from ((name, event) for event in found)


class _Obstacles:
    """What stood between a client and its service in one phase of an outage."""

    def __init__(
        self,
        load: Load,
        gap: Gap,
        events: list[Event],
        states: Sequence[StateChange],
        start_us: int,
        end_us: int,
    ) -> None:
        """``events`` are all of the client's group before the end of the phase."""
        self._load, self._gap, self._events = load, gap, events
        self._start_us, self._length_us = start_us, end_us - start_us
        self._states = states
        self._successor = ""  # the server that has replaced the client's
        for _, event in failover_phases(gap, events) if load.finds_primary else ():
            if _is_promotion(event):
                server = event["numbers"].get("replica", event["node"])
                # A primary that is cut off can serve its client for a while after the failover.
                _, state = next(self._periods(server))
                leads = (state.get("role"), state.get("status")) == ("primary", "up")
                if event["time"] >= gap.start_us or (leads and server != gap.before):
                    self._successor = server

    def _periods(self, server: str) -> Iterator[tuple[int, dict[str, Any]]]:
        """Split the phase where a server or the network changes. Yield each length and state."""
        state: dict[str, Any] = {}
        from_us, end_us = self._start_us, self._start_us + self._length_us
        for change in (each for each in self._states if each["node"] in ("", server)):
            if (time_us := min(change["time"], end_us)) > from_us:
                yield time_us - from_us, state
                from_us = time_us
            if change["time"] > from_us:
                break
            state = state | change["set"]
        yield end_us - from_us, state

    def of_phase(self, name: str) -> list[str]:
        """Return a clause for each obstacle that the name of the phase does not imply."""
        if name == "tilt":
            entered = [each["text"] for each in self._events if each.get("rule") == "TiltEntered"]
            return [*entered[-1:], "there was no quorum"]
        if name == "detect":  # the outage may have begun before the fault that is detected
            clauses = [*self._of_server(self._gap.before)]
            return clauses if any(each.endswith(_IN_PART) for each in clauses) else []
        # Once there is a leader, the setbacks of the other candidates are no obstacle.
        if name == "promote" or (name != "wait" and self._length_us < SHORTEST_US):
            return []
        load, gap = self._load, self._gap
        if name not in ("wait", "reconnect"):
            return [*self._of_failover()]
        server = gap.after or self._successor or gap.before  # the one that the client needs
        found = [*self._of_server(server), *self._refusals(or_earlier=not self._successor)]
        if self._successor:
            if found or gap.after:
                return found
            return [*self._refusals(or_earlier=True), f"{load.name} did not reach the new primary"]
        found += self._of_failover(is_last_resort=not found) if load.uses_discovery else ()
        if name == "wait" and not found and gap.before and gap.after not in ("", gap.before):
            return [f"{load.name} waited for a successor of {gap.before}"]
        if gap.after:
            return found
        if not load.finds_primary:
            found.append(f"{load.name} writes only to {' or '.join(load.targets)}")
        elif not load.uses_discovery:
            found.append("plain replication has no automatic failover")
        return found or ["no node has given a reason"]

    def _of_server(self, server: str) -> Iterator[str]:
        """Yield what kept the client from a server, and for how long if not in the whole phase."""
        lengths_us: Counter[str] = Counter()
        for length_us, state in self._periods(server):
            lengths_us.update(dict.fromkeys(self._of_state(server, state), length_us))
        for clause, length_us in lengths_us.items():
            if length_us >= min(SHORTEST_US, self._length_us / 2):
                is_whole = self._length_us - length_us < SHORTEST_US
                yield clause if is_whole else f"{clause} ({duration(length_us)}{_IN_PART}"

    def _of_state(self, server: str, state: dict[str, Any]) -> Iterator[str]:
        client = self._load.name
        routes = [client, server], [server, client]
        if (status := state.get("status", "up")) != "up":
            yield f"{server} was {status}"
        if any(each in routes for each in state.get("blocked", ())):
            yield f"{client} could not reach {server}"
        lag_us = sum(lag_us for *route, lag_us in state.get("slow", ()) if route in routes)
        if lag_us >= self._load.interval_us:
            yield f"the way to {server} and back took {duration(lag_us)} longer"

    def _refusals(self, or_earlier: bool) -> Iterator[str]:
        """Yield the errors that the client got. A story has only the first of equal ones."""
        load = self._load
        since_us = self._gap.start_us - load.interval_us  # a command precedes each write of a mix
        errors = [
            each
            for each in self._events
            if each.get("to") == load.name
            and "error" in each["fields"]
            and each["time"] >= since_us
        ]
        own = [each for each in errors if each["time"] >= self._start_us - load.interval_us]
        if own or (errors and or_earlier and self._length_us >= SHORTEST_US):
            named = (f"{each['name']} from {each['node']}" for each in own or errors[-1:])
            first_us = errors[0]["time"]
            is_late = first_us - self._start_us >= SHORTEST_US + load.interval_us
            yield f"{load.name} got {listed(named)}" + is_late * f" (first at {seconds(first_us)})"

    def _of_failover(self, is_last_resort: bool = False) -> Iterator[str]:
        """Yield why there was no failover: an attempt failed, or a running node gave a reason."""
        setbacks = [
            each
            for each in self._events
            if each.get("rule") in _SETBACKS and each["major"] and each["time"] >= self._start_us
        ]
        if setbacks:  # an election is often lost to a leader, whose failure says more
            yield max(setbacks, key=lambda each: (each["rule"] == _SETBACKS[0], each["id"]))["text"]
            return
        status = {each["node"]: each["status"] for each in self._events if "status" in each}
        answers = {each["node"]: each for each in self._events if each["type"] == "why"}
        running = [each for node, each in answers.items() if status[node] == "up"]
        barred = [each for each in running if each["unmet"] in _BARRED]
        # In a cluster, the state of any other node says more than why it is not a candidate.
        reasons = [
            (each["id"], f"{each['node']} reported the cluster {line.replace(': ', ' ', 1)}")
            for each in running
            for line in each["lines"]
            if line.startswith("state: fail") and not barred
        ] or [
            (each["id"], f"no failover, according to {each['node']}: {each['text']}")
            for each in barred or running
            if is_last_resort or each["unmet"] not in _UNNEEDED
        ]
        if reasons:
            yield max(reasons)[1]
        elif answers and not running:
            yield "no running node could start a failover"


def _is_promotion(event: Event) -> bool:
    return event["rule"] in ("ReplicaPromoted", "ElectionWon")
