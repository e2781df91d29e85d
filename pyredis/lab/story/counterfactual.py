"""Causes by experiment: the simulator repeats a run without some of its steps.

An *effect* is an outage, a loss, a major decision, a sync or a change of a server's data. A *trial*
is a run that lacks some steps. It goes only as far as an effect needs, and effects share trials.

A step is a *cause* of an effect if the trial without it lacks the effect. Any step shifts the
timing of what follows, and so can tip a race. So the step must make the same difference with two
other seeds, and with no seed may the effect occur without it.

A trial has the effect if this holds:

    outage     the client is without service for at least half as long, at about the same time
    loss       at least half as many writes of the same time are lost
    decision   it is made on the same subject, at most three seconds later, and nearer in time to
               this one than to an earlier one. Which node wins an election does not matter.
    data       the same server has the same kind of change, within the same limits of time

If either of two steps would suffice, neither is a cause, and the story names none. The work has a
limit, so that a long run with many steps stays cheap. An effect beyond that limit gets no cause.

Source: the but-for test.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Generator, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final, NamedTuple, cast

from pyredis.lab.checks.losses import seconds
from pyredis.lab.clients.load import NEVER_US
from pyredis.lab.clients.outages import outages
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.simulator import KINDS, Runner
from pyredis.lab.story.data_changes import DataChangeRecorder
from pyredis.lab.story.decisions import numbers_of, roles_of
from pyredis.lab.story.event_log import SimEventLog
from pyredis.lab.story.inference import is_suspicion, subject
from pyredis.lab.story.queries import length_us
from pyredis.lab.story.recorder import Recording, parts_of
from pyredis.lab.story.summary import summarize
from pyredis.lab.wording import listed
from pyredis.lab.world.trace import Trace
from pyredis.lab.world.world import US_PER_MS, US_PER_S

if TYPE_CHECKING:
    from pyredis.lab.checks.outcome import Violation
    from pyredis.lab.nodes.node import SimNode
    from pyredis.lab.scenario.actions import Action
    from pyredis.lab.scenario.model import Scenario, Step
    from pyredis.lab.story.format import Event, Loss, Outage
    from pyredis.lab.world.network import Endpoint

type Work[T] = Generator[None, None, T]
"""A computation that yields after each short part, so that its caller can do other things."""
_Steps = frozenset[int]  # the IDs of their events

WORK_MAX: Final = 4000
"""The limit of all trials, in virtual seconds times hosts. A client counts once for each 20
operations a second. 200 such units take about a second of CPU time."""

_SLICE_US: Final = 250 * US_PER_MS
_OUTAGE_SLACK_US: Final = 2 * US_PER_S  # how far the outage of a trial may be shifted
_DECISION_SLACK_US: Final = 3 * US_PER_S
_SINGLE_MAX: Final = 5  # a line that repeats a step more often is left out as a whole
_SEED_BITS: Final = 64  # A salt goes above these bits, so that it gives no seed of another run.
_CONFIRMATIONS: Final = 2  # other seeds with which a step must make the same difference
_EXTRA_SEEDS_MAX: Final = 5  # seeds to try, since the effect itself may be absent with some
_HOST_RATE: Final = 20  # A client with this many operations a second costs as much as a server.
_PER_NODE_RULES: Final = ("TiltEntered", "TiltExited", "RoleChanged", "SlotsTrimmed")
"""The decisions for which it matters who makes them."""
_SYNCS: Final = {b"+FULLRESYNC": "FULLRESYNC", b"+CONTINUE": "CONTINUE"}
"""The replies that begin a sync, and the names of their events."""


class _Topic(NamedTuple):
    """What makes two decisions, syncs or changes of data the same in different runs."""

    name: str  # of the rule, the sync or the change
    node: str  # that decides or is synchronized; "" if any node may decide
    subject: str = ""  # the node whose health the decision is about, or the new role
    group: str = ""  # a Sentinel group, or the primary of a shard


def _topic(event: Event) -> _Topic:
    if "change" in event:
        return _Topic(event["change"], event["node"])
    if "rule" not in event:
        return _Topic(event["name"], event["to"])
    rule = event["rule"]
    numbers = event["numbers"]
    node = event["node"] if rule in _PER_NODE_RULES or is_suspicion(event) else ""
    if rule == "RoleChanged":
        return _Topic(rule, node, "replica" if numbers["primary_id"] else "primary")
    if rule == "ReconfigurationSent":
        return _Topic(rule, node, numbers["server"], numbers["reason"])
    return _Topic(rule, node, subject(event), numbers.get("group") or numbers.get("primary_id", ""))


class _NoTrace(Trace):
    def add(self, *record: Any) -> None:
        """Drop a record."""


class _Trial(Simulation):
    """A run that has no end, no trace and no verdict.

    The ``has_`` methods look for an effect up to ``until_us``. They return None if the trial must
    go on before they can tell.
    """

    def __init__(self, scenario: Scenario, seed: int, salt: int) -> None:
        """A ``salt`` other than 0 changes the seed of everything but the data nodes."""
        super().__init__(scenario, seed, _NoTrace(), KINDS[scenario.kind])
        self._narrator = KINDS[scenario.kind].narrator
        self._names = SimEventLog(self.network)
        self._times: dict[_Topic, list[int]] = defaultdict(list)
        self._seen = dict.fromkeys(self.servers, 0)  # how many decisions are in ``_times``
        self.network.on_send = self._on_send
        replicating = self.nodes.values() if self._narrator.has_streams else ()
        self._data_changes = DataChangeRecorder(self._names, replicating, self.clients.values())
        for node in replicating:
            node.on_batch = partial(self._on_batch, node.on_batch)
        self.start()
        # The data nodes have booted with the seed of the original run.
        self.world.seed += salt << _SEED_BITS

    def report(self, violation: Violation) -> None:
        """Go on after a violation."""

    def schedule_comparisons(self) -> None:
        """Compare nothing, since a trial has no verdict."""

    def _on_batch(self, previous: Callable[[Any], None] | None, node: SimNode) -> None:
        if previous is not None:
            previous(node)
        self._data_changes.look_at(node.name)

    def _on_send(self, endpoint: Endpoint, data: bytes) -> None:
        for reply, name in _SYNCS.items():
            if data.startswith(reply):
                self._times[_Topic(name, endpoint.peer.host.name)].append(self.world.now_us)

    def has_decision(self, until_us: int, topic: _Topic, after_us: int) -> bool | None:
        """Return True if a decision on a topic was made between two times."""
        self._collect_decisions()
        if any(after_us < time_us <= until_us for time_us in self._times[topic]):
            return True
        return None

    def _collect_decisions(self) -> None:
        """Add the major decisions and the changes of data since the last call to ``_times``."""
        for change in self._names.events:
            self._times[_topic(change)].append(change["time"])
        self._names.events.clear()
        for name, node in self.servers.items():
            if node.incarnation and (node_id := self._narrator.node_id(parts_of(node))):
                self._names.ids[node_id] = name
        for name, node in self.servers.items():
            for time_us, decision in node.decisions[self._seen[name] :]:
                rule = type(decision).__name__
                sentence = self._narrator.sentences[rule]
                if sentence.is_major or sentence.by_reason:
                    numbers = numbers_of(decision, self._narrator, self._names)
                    event = {"rule": rule, "node": name, "numbers": numbers}
                    event |= roles_of(sentence, name, numbers)
                    self._times[_topic(cast("Event", event))].append(time_us)
            self._seen[name] = len(node.decisions)

    def has_outage(self, until_us: int, name: str, window: range, least_us: int) -> bool | None:
        """Return whether a client has no service for ``least_us`` within a window of time."""
        client = self.clients[name]
        total_us = sum(
            max(0, min(gap.end_us, until_us) - max(gap.start_us, window.start))
            for gap in outages(client, self.world.now_us)
        )
        if total_us >= least_us:
            return True
        served_us = client.served[-1].time_us if client.served else 0
        still_possible_us = window.stop - served_us
        return False if total_us + still_possible_us < least_us else None

    def has_loss(self, until_us: int, loss: Loss, end_us: int) -> bool | None:
        """Return whether at least half as many writes of that time are lost at ``end_us``."""
        if self.world.now_us < end_us:
            return None
        client = self.clients[loss["client"]]
        # A trial may acknowledge the same writes slightly earlier or later.
        slack_us = 2 * client.load.interval_us
        span = range(loss["from"] - slack_us, loss["until"] + slack_us)
        count = sum(
            client.ledger.acknowledged[number].time_us in span
            for lost in self.checkers.findings_of(client).lost
            for number in lost.numbers
        )
        return 2 * count >= loss["count"]


class _Effect(NamedTuple):
    """Something that happened, and how to recognize it in a trial."""

    is_in: Callable[[_Trial, int], bool | None]  # looks up to a time; None if it is still open
    until_us: int  # a trial that does not have it by then lacks it
    steps: Sequence[int]  # its possible causes. Later steps could bring it about again.


class _OutOfWorkError(Exception):
    """The trials have reached their limit."""


class Inquiry:
    """The search for the causes of what happened in one run. It adds them to the run's story."""

    def __init__(self, recording: Recording, runner: Runner, work_max: int = WORK_MAX) -> None:
        self._story = recording.story
        self._runner = runner
        scenario = recording.outcome.scenario
        self._scenario = scenario
        self._trials: dict[tuple[_Steps, int], _Trial] = {}  # by the absent steps and the salt
        rate = sum(US_PER_S / load.interval_us for load in scenario.loads)
        hosts = len(scenario.servers) + rate / _HOST_RATE
        self._left_us = work_max * US_PER_S / hosts  # the virtual time that trials may still take
        self._places = _step_places(scenario.steps, self._story["events"])
        self._steps = {event_id: scenario.steps[at] for event_id, at in self._places.items()}

    def of_harm(self) -> Work[None]:
        """Find the causes of the losses and the outages, the largest first."""
        # Losses come first: they are counted at the run's end, and an outage can take a shared
        # trial beyond that.
        story = self._story
        for loss in sorted(story["losses"], key=lambda each: each["count"], reverse=True):
            yield from self._add_causes(loss, self._loss_effect(loss))
        for outage in sorted(story["outages"], key=length_us, reverse=True):
            yield from self._add_causes(outage, self._outage_effect(outage))
        story["summary"] = summarize(story)

    def of_events(self, events: Sequence[Event]) -> Work[None]:
        """Find the causes of the effects among these events."""
        effects = [event for event in self._story["events"] if _is_effect(event)]
        for event in filter(_is_effect, events):
            yield from self._add_causes(event, self._event_effect(event, effects))
            if "because" in event and event["cause"] is None:
                event["cause"] = max(event["because"]["steps"])

    def of_all(self) -> Work[None]:
        """Find the causes of all effects."""
        yield from self.of_harm()
        yield from self.of_events(self._story["events"])

    # Effects

    def _loss_effect(self, loss: Loss) -> _Effect:
        end_us = self._story["end"]
        is_in = partial(_Trial.has_loss, loss=loss, end_us=end_us)
        return _Effect(is_in, end_us, list(self._steps))

    def _event_effect(self, event: Event, all_effects: Sequence[Event]) -> _Effect:
        time_us = event["time"]
        topic = _topic(event)
        after_us = -1  # A trial's decision must be nearer to this one than to an earlier one.
        for earlier in all_effects:
            if earlier["id"] >= event["id"] or _topic(earlier) != topic:
                continue
            # The same conclusion of another node at about the same time is not a separate one.
            if earlier["node"] == event["node"] or earlier["time"] < time_us - _DECISION_SLACK_US:
                after_us = (earlier["time"] + time_us) // 2
        is_in = partial(_Trial.has_decision, topic=topic, after_us=after_us)
        steps = [event_id for event_id in self._steps if event_id < event["id"]]
        return _Effect(is_in, time_us + _DECISION_SLACK_US, steps)

    def _outage_effect(self, outage: Outage) -> _Effect:
        name = outage["client"]
        from_us = outage["from"]
        until_us = outage["until"]
        # The window must not reach back to the client's outage before this one.
        own = (each for each in self._story["outages"] if each["client"] == name)
        middles = [(each["until"] + from_us) // 2 for each in own if each["from"] < from_us]
        slack_us = _OUTAGE_SLACK_US if outage["ended"] else 0  # nothing later is known
        window = range(max([from_us - _OUTAGE_SLACK_US, *middles]), until_us + slack_us)
        is_in = partial(
            _Trial.has_outage, name=name, window=window, least_us=(until_us - from_us) // 2
        )
        steps = [id_ for id_, each in self._steps.items() if each.time_us < until_us]
        return _Effect(is_in, window.stop, steps)

    # Causes

    def _add_causes(self, target: Event | Outage | Loss, effect: _Effect) -> Work[None]:
        """Set the target's ``because``, unless the effect has no cause or needs too much work."""
        units = self._units(effect.steps)
        untried = [unit for unit in units if (unit, 0) not in self._trials]
        if len(untried) * effect.until_us > self._left_us:
            return
        causes = []
        try:
            for unit in units:
                if (yield from self._is_cause(effect, unit)):
                    causes.append(unit)
        except _OutOfWorkError:
            return
        if causes:
            target["because"] = {
                "steps": [min(unit) for unit in causes],
                "text": self._sentence(causes),
            }

    def _units(self, steps: Sequence[int]) -> list[_Steps]:
        """Return the sets in which these steps are left out: one by one, or a whole ``every``."""
        repetitions: dict[tuple[int, Action], list[int]] = defaultdict(list)
        for event_id, step in self._steps.items():
            if step.line:  # Random faults have no line, and are independent of each other.
                repetitions[step.line, step.action].append(event_id)
        unit_of = {event_id: frozenset([event_id]) for event_id in steps}
        for event_ids in repetitions.values():
            if len(event_ids) > _SINGLE_MAX:
                unit_of |= dict.fromkeys(event_ids, frozenset(event_ids))
        return list(dict.fromkeys(unit_of[event_id] for event_id in steps))

    def _is_cause(self, effect: _Effect, unit: _Steps) -> Work[bool]:
        """Return whether an effect needs these steps, with the run's seed and with others."""
        confirmed = 0
        for salt in range(_EXTRA_SEEDS_MAX + 1):
            if (yield from self._occurs(effect, unit, salt)):
                return False
            if salt and (yield from self._occurs(effect, frozenset(), salt)):
                confirmed += 1
            if confirmed == _CONFIRMATIONS:
                return True
        return False

    def _sentence(self, causes: list[_Steps]) -> str:
        events = self._story["events"]
        counts = Counter(events[each]["action"] for each in self._steps)

        def name(unit: _Steps) -> str:
            step = events[min(unit)]
            if len(unit) > 1:
                return f"the repeated '{step['action']}'"
            when = f" at {seconds(step['time'])}" if counts[step["action"]] > 1 else ""
            return f"'{step['action']}'{when}"

        together = " together" if len(causes) > 1 else ""
        return f"because of {listed(map(name, causes))}{together}"

    # Trials

    def _occurs(self, effect: _Effect, absent: _Steps, salt: int) -> Work[bool]:
        """Return whether an effect occurs without these steps, and without all later ones."""
        later = [each for each in self._steps if each not in effect.steps]
        # Up to the first later step, the trial that keeps these is as good, and is shared.
        later_us = min((self._steps[each].time_us for each in later), default=NEVER_US)
        if later_us <= effect.until_us:
            if (yield from self._run(effect, absent, salt, later_us - 1)):
                return True
            absent = absent.union(later)
        return (yield from self._run(effect, absent, salt, effect.until_us))

    def _run(self, effect: _Effect, absent: _Steps, salt: int, until_us: int) -> Work[bool]:
        """Advance a trial until it has an effect, or cannot have it by a time."""
        if (absent, salt) not in self._trials:
            self._trials[absent, salt] = self._start_trial(absent, salt)
        trial = self._trials[absent, salt]
        while (is_in := effect.is_in(trial, until_us)) is None:
            slice_us = min(_SLICE_US, until_us - trial.world.now_us)
            if slice_us <= 0:
                return False
            if self._left_us <= 0:
                raise _OutOfWorkError
            self._left_us -= slice_us
            with self._runner.patches(self._scenario):
                trial.advance(trial.world.now_us + slice_us)
            yield
        return is_in

    def _start_trial(self, absent: _Steps, salt: int) -> _Trial:
        places = {self._places[event_id] for event_id in absent}
        steps = tuple(step for at, step in enumerate(self._scenario.steps) if at not in places)
        scenario = replace(self._scenario, steps=steps, expectations=(), end_us=NEVER_US)
        with self._runner.patches(scenario):
            return _Trial(scenario, self._story["seed"], salt)


def _step_places(steps: Sequence[Step], events: Sequence[Event]) -> dict[int, int]:
    """Return the index of each step that was carried out, by the ID of its event."""
    pending: dict[tuple[int, int], list[int]] = defaultdict(list)
    for at, step in enumerate(steps):
        pending[step.time_us, step.line].append(at)
    places = {}
    for event in events:
        if event["type"] == "fault":
            places[event["id"]] = pending[event["time"], event["line"]].pop(0)
    return places


def _is_effect(event: Event) -> bool:
    is_sync = event.get("name") in _SYNCS.values()
    return event["major"] and (event["type"] in ("decision", "data") or is_sync)


def finish(work: Iterator[None]) -> None:
    """Do all parts of a computation."""
    for _ in work:
        pass


def add_causes(recording: Recording, runner: Runner) -> None:
    """Add the causes of all effects to the story of a run that ``runner`` has made."""
    finish(Inquiry(recording, runner).of_all())
