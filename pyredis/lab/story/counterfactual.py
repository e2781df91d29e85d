"""Causes by experiment: the simulator repeats a run without some of its steps.

An *effect* is an outage, its end, a loss, a major decision or a sync. A *trial* is a run with the
same seed that lacks some steps. It goes only as far as an effect needs, and effects share trials.

1. A step is *needed* if the effect does not occur without it.
2. If the needed steps alone do not bring the effect about, others stand in for each other. Steps
   are put back one by one, until a set remains of which any one suffices.
3. Any step shifts the timing of what follows, and so can tip a race. Unless a step stops or starts
   a process or a route, or changes a role, it must therefore make the same difference with other
   random numbers. If it does not, the effect is put down to chance.

A trial has the effect if this holds:

    outage     the client has an outage in the first half second of the original one
    its end    the client is served at most a second later than in the original
    loss       more than a tenth as many writes of the same time are lost
    decision   it is made on the same subject, at most three seconds later, and nearer in time to
               this one than to an earlier one. Which node wins an election does not matter.

The work has a limit, so that a long run with many steps stays cheap. An effect beyond that limit
gets no cause.

Source: the but-for test; 1-minimal sets as in Zeller and Hildebrandt's delta debugging (2002).
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Generator, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeVar

from pyredis.lab.clients.client import NEVER_US
from pyredis.lab.clients.outages import outages
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.simulator import KINDS, Runner
from pyredis.lab.story import views
from pyredis.lab.story.decisions import MAJOR, numbers_of
from pyredis.lab.story.inference import subject
from pyredis.lab.story.journal import Journal
from pyredis.lab.story.phases import SHORTEST_US, describe_outage, gap_of
from pyredis.lab.story.recorder import Recording, parts_of
from pyredis.lab.story.summary import restate
from pyredis.lab.story.wording import listed, quoted
from pyredis.lab.world.trace import Trace
from pyredis.lab.world.world import US_PER_MS, US_PER_S

if TYPE_CHECKING:
    from pyredis.lab.checks.outcome import Violation
    from pyredis.lab.scenario.model import Scenario, Step
    from pyredis.lab.story.format import Because, Event, Loss, Outage
    from pyredis.lab.world.network import Endpoint

T = TypeVar("T")
Work = Generator[None, None, T]
"""A computation that yields after each short part, so that its caller can do other things."""
_Steps = frozenset[int]  # the IDs of their events

WORK_MAX: Final = 4000
"""The limit of all trials, in virtual seconds times hosts. A client counts once for each 20
operations a second. 200 take about a second."""

_SLICE_US: Final = 250 * US_PER_MS
_ONSET_US: Final = 500 * US_PER_MS
_END_SLACK_US: Final = US_PER_S
_DECISION_SLACK_US: Final = 3 * US_PER_S
_SINGLE_MAX: Final = 5  # a line that repeats a step more often is left out as a whole
_CONFIRMATIONS: Final = 3
_EXTRA_SEEDS_MAX: Final = 6  # seeds to try in order to confirm a cause three times
_DRASTIC: Final = (
    *("kill", "power-off", "stop", "start", "restart", "pause", "resume", "erase", "switch"),
    *("SHUTDOWN", "REPLICAOF", "SLAVEOF", "FAILOVER"),
)
_BLOCKING: Final = ("partition", "block")
_OWN_VIEW: Final = ("MarkedSdown", "MarkedPfail", "TiltEntered", "TiltExited", "RoleChanged")
_SYNCS: Final = ("FULLRESYNC", "CONTINUE")
_SYNC_REPLIES: Final = tuple(f"+{each}".encode() for each in _SYNCS)


def _topic(event: Any) -> tuple[str, ...]:
    """Return what makes two decisions, or two syncs, the same in different runs."""
    if "rule" not in event:
        return event["name"], event["to"]
    rule, numbers = event["rule"], event["numbers"]
    node = event["node"] if rule in _OWN_VIEW else ""
    if rule == "RoleChanged":
        return rule, node, "replica" if numbers["primary_id"] else "primary"
    return rule, node, subject(event), numbers.get("group") or numbers.get("primary_id", "")


class _NoTrace(Trace):
    def add(self, *record: Any) -> None:
        """Drop a record."""


class _Trial(Simulation):
    """A run that has no end, no trace and no verdict."""

    def __init__(self, scenario: Scenario, seed: int, salt: int) -> None:
        """A ``salt`` other than 0 changes the seed of everything but the data nodes."""
        super().__init__(scenario, seed, _NoTrace(), KINDS[scenario.kind])
        self._names = Journal(self.network)
        self._times: dict[tuple[str, ...], list[int]] = defaultdict(list)  # by topic
        self._seen = dict.fromkeys(self.servers, 0)  # how many decisions are in ``_times``
        self.network.on_send = self._on_send
        self.start()
        self.world.seed += salt << 64

    def _report(self, violation: Violation) -> None:
        """Go on after a violation."""

    def _compare(self) -> None:
        """Compare no data."""

    def _sample(self, period_us: int) -> None:
        """Compare no streams."""

    def _on_send(self, endpoint: Endpoint, data: bytes) -> None:
        if data.startswith(_SYNC_REPLIES):
            name = _SYNCS[data.startswith(_SYNC_REPLIES[1])]
            self._times[name, endpoint.peer.host.name].append(self.world.now_us)

    def has_decision(self, until_us: int, topic: tuple[str, ...], after_us: int) -> bool:
        """Return whether a decision on a topic was made between two times."""
        for name, node in self.servers.items():
            if node.incarnation and self.scenario.is_cluster:
                self._names.ids[views.node_id(parts_of(node))] = name
        for name, node in self.servers.items():
            for time_us, decision in node.decisions[self._seen[name] :]:
                if (rule := type(decision).__name__) in MAJOR:
                    numbers = numbers_of(decision, self._names)
                    event = {"rule": rule, "node": name, "numbers": numbers}
                    self._times[_topic(event)].append(time_us)
            self._seen[name] = len(node.decisions)
        return any(after_us < each <= until_us for each in self._times[topic])

    def has_outage(self, _: int, name: str, from_us: int, before_us: int) -> bool:
        """Return whether a client has an outage between two times."""
        return any(
            gap.start_us < before_us
            and gap.end_us > from_us
            and gap.end_us - gap.start_us >= SHORTEST_US
            for gap in outages(self.clients[name], self.world.now_us)
        )

    def has_service(self, until_us: int, name: str, after_us: int) -> bool:
        """Return whether a write of a client was acknowledged between two times."""
        marks = self.clients[name].acknowledged.values()
        return any(after_us < each.time_us <= until_us for each in marks)

    def has_loss(self, until_us: int, loss: Loss) -> bool:
        """Return whether more than a tenth as many writes of that time are lost in the end."""
        if self.world.now_us < until_us:
            return False
        count = 0
        for writes in loss["writes"]:
            client = self.clients[writes["client"]]
            slack_us = 2 * client.load.interval_us
            span = range(writes["from"] - slack_us, writes["until"] + slack_us)
            count += sum(
                client.acknowledged[number].time_us in span
                for lost in self.checkers.loss_checker.findings(client).lost
                for number in lost.numbers
            )
        return count * 10 > loss["count"]


class _Effect(NamedTuple):
    """Something that happened, and how to recognize it in a trial."""

    is_in: Callable[[_Trial, int], bool]  # looks at the trial up to a time
    until_us: int  # a trial that does not have it by then lacks it
    steps: Sequence[int]  # its possible causes
    later: Sequence[int] = ()  # these could bring it about again, so trials leave them out


class _OutOfWorkError(Exception):
    """The trials have reached their limit."""


class Inquiry:
    """The search for the causes of what happened in one run. It adds them to the run's story."""

    def __init__(self, recording: Recording, runner: Runner, work_max: int = WORK_MAX) -> None:
        self._story, self._runner = recording.story, runner
        self._scenario = scenario = recording.outcome.scenario
        self._trials: dict[tuple[_Steps, int], _Trial] = {}
        operations = sum(US_PER_S / each.interval_us for each in scenario.loads)
        self._left_us = work_max * US_PER_S / (len(scenario.servers) + operations / 20)
        pending: dict[tuple[int, int], list[int]] = defaultdict(list)
        for at, step in enumerate(scenario.steps):
            pending[step.time_us, step.line].append(at)
        faults = (each for each in self._story["events"] if each["type"] == "fault")
        # By the ID of its event: the position of each step that was carried out, and the step
        self._places = {each["id"]: pending[each["time"], each["line"]].pop(0) for each in faults}
        self._steps: dict[int, Step] = {id_: scenario.steps[at] for id_, at in self._places.items()}

    def of_harm(self) -> Work[None]:
        """Find the causes of the losses, and then of the outages, the longest first."""
        story = self._story
        for loss in story["losses"]:
            effect = _Effect(partial(_Trial.has_loss, loss=loss), story["end"], [*self._steps])
            if because := (yield from self._because(effect)):
                loss["because"] = because
        for outage in sorted(story["outages"], key=lambda each: each["from"] - each["until"]):
            yield from self._of_outage(outage)
        restate(story)

    def of_events(self, events: Sequence[Event]) -> Work[None]:
        """Find the causes of the major decisions and the syncs among these events."""
        everything = self._story["events"]
        tested = [each for each in everything if _is_effect(each)]
        for event in filter(_is_effect, events):
            time_us, topic = event["time"], _topic(event)
            steps = [each for each in self._steps if each < event["id"]]
            # Several nodes may reach the same conclusion at about the same time.
            earlier = [
                each["time"]
                for each in tested
                if each["id"] < event["id"]
                and _topic(each) == topic
                and (each["node"] == event["node"] or each["time"] < time_us - _DECISION_SLACK_US)
            ]
            after_us = (earlier[-1] + time_us) // 2 if earlier else -1
            is_in = partial(_Trial.has_decision, topic=topic, after_us=after_us)
            effect = self._before(event["id"], is_in, time_us + _DECISION_SLACK_US, steps)
            if steps and (because := (yield from self._because(effect))):
                event["because"] = because
                if event["cause"] is None and because["steps"]:
                    event["cause"] = max(map(max, because["steps"]))

    def of_all(self) -> Work[None]:
        """Find the causes of all effects."""
        yield from self.of_harm()
        yield from self.of_events(self._story["events"])

    def _of_outage(self, outage: Outage) -> Work[None]:
        name, from_us, until_us = outage["client"], outage["from"], outage["until"]
        load = next(each for each in self._scenario.loads if each.name == name)
        onset_us = min(until_us, from_us + _ONSET_US)
        steps = [id_ for id_, each in self._steps.items() if each.time_us < onset_us]
        is_in = partial(_Trial.has_outage, name=name, from_us=from_us, before_us=onset_us)
        # An outage shows only when the next write is overdue.
        shown_us = onset_us + max(SHORTEST_US, 2 * load.interval_us + 1)
        if not (because := (yield from self._because(_Effect(is_in, shown_us, steps)))):
            return
        repairs: Because | None = {"steps": [], "text": ""}
        inside = [id_ for id_, each in self._steps.items() if from_us < each.time_us < until_us]
        if outage["ended"] and inside:
            is_in = partial(_Trial.has_service, name=name, after_us=from_us)
            end = self._before(inside[-1], is_in, until_us + _END_SLACK_US, inside)
            repairs = yield from self._because(end)
        ended_by = None if repairs is None else [min(each) for each in repairs["steps"]]
        events, states = self._story["events"], self._story["states"]
        outage |= describe_outage(load, gap_of(outage), events, states, because, ended_by)

    def _before(
        self, last: int, is_in: Callable[[_Trial, int], bool], until_us: int, steps: Sequence[int]
    ) -> _Effect:
        """Return an effect that is to come about without the steps after the event ``last``."""
        return _Effect(is_in, until_us, steps, [each for each in self._steps if each > last])

    # The search

    def _because(self, effect: _Effect) -> Work[Because | None]:
        """Return the causes of an effect; None if that is too much work."""
        units = self._units(effect.steps)
        if sum(not self._trials.get((each, 0)) for each in units) * effect.until_us > self._left_us:
            return None
        groups: list[list[_Steps]] = []
        try:
            for unit in units:
                if not (yield from self._occurs(effect, unit)):
                    groups.append([unit])
            rest = [each for each in units if [each] not in groups]
            while rest and not (yield from self._occurs(effect, _union(rest))):
                groups.append((yield from self._smallest(effect, rest)))
                rest = [each for each in rest if each not in groups[-1]]
            certain = []
            for group in groups:
                if (yield from self._is_certain(effect, group)):
                    certain.append(group)
        except _OutOfWorkError:
            return None
        certain.sort(key=lambda group: (len(group) > 1, min(group[0])))
        steps = [[min(unit) for unit in group] for group in certain]
        return {"steps": steps, "text": self._sentence(certain, len(certain) < len(groups))}

    def _units(self, steps: Sequence[int]) -> list[_Steps]:
        """Return the sets in which these steps are left out: one by one, or a whole ``every``."""
        repeated: dict[object, list[int]] = defaultdict(list)
        for id_, step in self._steps.items():
            repeated[(step.line, step.words) if step.line else id_].append(id_)
        whole = {id_: ids for ids in repeated.values() if len(ids) > _SINGLE_MAX for id_ in ids}
        return [*dict.fromkeys(frozenset(whole.get(each, [each])) for each in steps)]

    def _smallest(self, effect: _Effect, units: list[_Steps]) -> Work[list[_Steps]]:
        """Reduce units without which an effect is absent, until it returns with any one of them."""
        count = 0
        while count != len(units):  # a step that is put back can make an earlier one dispensable
            count = len(units)
            for unit in units:
                others = [each for each in units if each != unit]
                if not (yield from self._occurs(effect, _union(others))):
                    units = others
        return units

    def _is_certain(self, effect: _Effect, group: list[_Steps]) -> Work[bool]:
        """Return whether each unit of a group makes its difference with other seeds, too."""
        absent = _union(group)
        for unit in (each for each in group if not self._is_drastic(min(each))):
            confirmed = 0
            for salt in range(1, _EXTRA_SEEDS_MAX + 1):
                if (yield from self._occurs(effect, absent, salt)):
                    return False
                confirmed += yield from self._occurs(effect, absent - unit, salt)
                if confirmed == _CONFIRMATIONS:
                    break
            else:
                return False
        return True

    def _is_drastic(self, step: int) -> bool:
        """Return whether a step stops or starts a process or a route, or changes a role."""
        steps = (each.words for id_, each in self._steps.items() if id_ <= step)
        verbs = [words[3].upper() if words[0] == "command" else words[0] for words in steps]
        if verbs[-1] == "heal":  # it may end only a delay
            verbs = ["heal", *(each for each in verbs[:-1] if each in ("heal", *_BLOCKING))]
        return verbs[-1] in (*_DRASTIC, *_BLOCKING)

    def _sentence(self, groups: list[list[_Steps]], is_chance: bool) -> str:
        if not groups:
            return "by chance" if is_chance else "regardless of the scenario's steps"
        events = self._story["events"]
        counts = Counter(events[each]["action"] for each in self._steps)

        def name(unit: _Steps) -> str:
            step = events[min(unit)]
            if len(unit) > 1:
                return f"the repeated {quoted(step)}"
            return quoted(step, with_time=counts[step["action"]] > 1)

        needed = [name(each[0]) for each in groups if len(each) == 1]
        choices = [
            f"{' or '.join(map(name, each))} ({'either' if len(each) == 2 else 'any one'} suffices)"
            for each in groups
            if len(each) > 1
        ]
        text = listed(needed) + (" together" if len(needed) > 1 and not choices else "")
        text = " together with ".join(filter(None, (text, *choices)))
        return f"because of {text}" + (", and by chance" if is_chance else "")

    # Trials

    def _occurs(self, effect: _Effect, absent: _Steps, salt: int = 0) -> Work[bool]:
        """Return whether an effect occurs without these steps."""
        if not (absent or salt):
            return True
        # Up to the first later step, the trial that keeps these is as good, and is shared.
        later_us = min((self._steps[each].time_us for each in effect.later), default=NEVER_US)
        if (yield from self._run(effect, absent, salt, min(effect.until_us, later_us - 1))):
            return True
        if later_us > effect.until_us:
            return False
        return (yield from self._run(effect, absent.union(effect.later), salt, effect.until_us))

    def _run(self, effect: _Effect, absent: _Steps, salt: int, until_us: int) -> Work[bool]:
        """Advance a trial until it has an effect, or has reached a time without it."""
        patches = partial(self._runner.patches, self._scenario)
        if (trial := self._trials.get((absent, salt))) is None:
            places = {self._places[each] for each in absent}
            steps = tuple(each for at, each in enumerate(self._scenario.steps) if at not in places)
            scenario = replace(self._scenario, steps=steps, expectations=(), end_us=NEVER_US)
            with patches():
                trial = self._trials[absent, salt] = _Trial(scenario, self._story["seed"], salt)
        while not effect.is_in(trial, until_us):
            slice_us = min(_SLICE_US, until_us - trial.world.now_us)
            if slice_us <= 0:
                return False
            if self._left_us <= 0:
                raise _OutOfWorkError
            self._left_us -= slice_us
            with patches():
                trial.advance(trial.world.now_us + slice_us)
            yield
        return True


def _union(units: Sequence[_Steps]) -> _Steps:
    return frozenset[int]().union(*units)


def _is_effect(event: Event) -> bool:
    return event["major"] and (event["type"] == "decision" or event.get("name") in _SYNCS)


def finish(work: Iterator[None]) -> None:
    """Do all parts of a computation."""
    for _ in work:
        pass


def add_causes(recording: Recording, runner: Runner) -> None:
    """Add the causes of all effects to the story of a run that ``runner`` has made."""
    finish(Inquiry(recording, runner).of_all())
