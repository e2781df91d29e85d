"""The recorder, which observes a simulation and writes its story.

    outcome, story = record(scenario, seed)

The recorder schedules nothing, draws no random number and sends no command, so a run has the same
trace with and without it.

**Causes.** A *decision* is a typed event that a Sentinel or a cluster node emits, such as
``VoteGranted``. A *batch* is one iteration of a node's event loop. The cause of a decision is the
node's previous decision in the same batch, or else the message or command that began the batch. If
a timer or a heartbeat began it, ``inference.py`` finds the cause.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import partial
from itertools import groupby
from typing import TYPE_CHECKING, Any, Final, NamedTuple, cast

from pyredis.lab.checks.losses import ranges, seconds
from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.clients.outages import longest_outage_us
from pyredis.lab.history.picture import judge, picture
from pyredis.lab.scenario.actions import Action
from pyredis.lab.scenario.actions.operator import ActorAction, Command
from pyredis.lab.scenario.actions.targets import names_of
from pyredis.lab.scenario.render import render
from pyredis.lab.simulator import Runner
from pyredis.lab.story.builder import STATUS, StoryBuilder
from pyredis.lab.story.data import DataSampler, acknowledgements
from pyredis.lab.story.decisions import to_record
from pyredis.lab.story.journal import Journal
from pyredis.lab.story.messages import MessageRecorder
from pyredis.lab.story.phases import find_outages
from pyredis.lab.story.similar import short_command
from pyredis.lab.story.summary import summarize
from pyredis.lab.world.world import US_PER_MS

if TYPE_CHECKING:
    from pyredis.lab.clients.cache import CacheUser
    from pyredis.lab.clients.client import SimClient
    from pyredis.lab.nodes.node import SimNode
    from pyredis.lab.nodes.program import EngineProgram
    from pyredis.lab.run.narrator import State
    from pyredis.lab.run.simulation import Simulation
    from pyredis.lab.scenario.model import Scenario, Step
    from pyredis.lab.story.format import CacheTotals, Loss, Story, Totals
    from pyredis.lab.world.network import Route
    from pyredis.lab.world.trace import Record, Trace
    from pyredis.node.node import Node

_SAMPLE_US: Final = 100 * US_PER_MS  # the interval at which the nodes' data are sampled
_PART_US: Final = 10_000 * US_PER_MS
_SLICE_US: Final = 20 * US_PER_MS

_Holders = Callable[[str, int], list[str]]  # the servers that have ever had a client's write


class Recording(NamedTuple):
    """The result of a run, and its story."""

    outcome: Outcome
    story: Story


def record(
    scenario: Scenario,
    seed: int,
    runner: Runner | None = None,
    trace: Trace | None = None,
    on_end: Callable[[Simulation], None] | None = None,
) -> Recording:
    """Run a scenario in the simulator, as ``runner.run`` does, and record its story.

    ``on_end`` is called with the finished simulation, whose servers can still be queried.
    """
    runner = runner or Runner()
    with runner.simulation(scenario, seed, trace) as run:
        recorder = _Recorder(run)
        outcome = run.run()
        story = recorder.story(outcome, runner.disabled)
        if on_end is not None:
            on_end(run)
    return Recording(outcome, story)


def record_run(run: Simulation) -> Recording:
    """Run a simulation that the caller has built, with all safeguards, and record its story."""
    recorder = _Recorder(run)
    outcome = run.run()
    return Recording(outcome, recorder.story(outcome, ()))


class LiveRecording:
    """A run that is recorded in parts. Other simulations may run between the calls."""

    def __init__(self, scenario: Scenario, seed: int, runner: Runner) -> None:
        """Boot the servers."""
        self._runner = runner
        with runner.simulation(scenario, seed) as self._run:
            self._recorder = _Recorder(self._run)
            self._run.start()

    @property
    def now_us(self) -> int:
        """The virtual time."""
        return self._run.world.now_us

    @property
    def is_over(self) -> bool:
        """Whether the run has reached a violation or the end of its scenario."""
        return self._run.is_over

    def add_steps(self, steps: Iterable[Step]) -> None:
        """Add future steps, as if the scenario had ended with their lines."""
        for step in steps:
            self._run.add_step(step)

    def advance(self, until_us: int) -> None:
        """Run toward a time, but stop after about 1,000 trace records or ten virtual seconds."""
        run = self._run
        until_us, count = min(until_us, self.now_us + _PART_US), run.trace.count
        with self._runner.patches(run.scenario):
            # The trace updates its count in blocks of about 1,000 records.
            while not run.is_over and run.trace.count == count:
                run.advance(min(until_us, self.now_us + _SLICE_US))
                if self.now_us >= until_us:
                    break

    def so_far(self) -> Story:
        """Return the story until now. It has no hash, summary or losses; these need the end."""
        run = self._run
        outcome = Outcome(run.world.seed, run.scenario, counters={"acked": 0}, history=run.history)
        return {**self._recorder.story(outcome, self._runner.disabled), "summary": []}

    def finish(self) -> Recording:
        """Return the result and the story of a run that ``is_over``."""
        with self._runner.patches(self._run.scenario):
            outcome = self._run.conclude()
            return Recording(outcome, self._recorder.story(outcome, self._runner.disabled))


class _Recorder(StoryBuilder):
    """The observer of one simulation. It implements ``RunObserver``."""

    def __init__(self, run: Simulation) -> None:
        self._run = run
        self._journal: Journal = Journal(run.network)
        super().__init__(self._journal, run.scenario.kind, run.kind.narrator)
        self._messages = MessageRecorder(self._journal, run.clients, self._narrator)
        self._operations: dict[Action, int] = {}  # event IDs of steps, by their words
        self._labelled: dict[tuple[str, str], int] = {}  # those of unanswered commands with labels
        self._data = DataSampler(self._narrator.has_streams)
        self._data.show_keys(each.user.key for each in run.clients.values() if each.user)
        self._next_data_us = 0  # when the data of all nodes are sampled next
        # By node
        self._decided = dict.fromkeys(run.servers, 0)  # how many of its decisions are recorded
        self._next_sample_us: dict[str, int] = {}  # when its state is sampled next
        run.observer = self
        run.network.on_send = self._messages.on_send
        run.trace.observers.append(self._on_record)
        for node in run.servers.values():
            node.on_batch = partial(self._on_batch, node.on_batch)

    # The scenario and the trace

    def on_step(self, step: Step) -> None:
        """Record a step of the scenario, just before it is carried out."""
        action = step.action
        hosts = names_of(action.hosts())
        if isinstance(action, Command | ActorAction):
            hosts.append(action.actor)  # It may have the name of a client.
        nodes = [each for each in hosts if each in self._run.servers or each in self._run.clients]
        event = self._add_fault(str(action), nodes, step.line)
        self._operations[action] = event["id"]
        self._sample_data()
        if isinstance(action, Command):
            self._data.show_keys(action.argv[1:])
            self._journal.inputs[event["node"]] = event["id"]
            if action.label:
                self._labelled[event["node"], " ".join(action.argv)] = event["id"]

    def after_step(self) -> None:
        """Record the state of the network, which only steps change."""
        self._update_state("", network_state(self._run.network.routes))

    def on_operator_command(self, action: Action, node: str, command: str) -> None:
        """Record a command sent to a node by an action such as ``reshard``."""
        journal = self._journal
        command = journal.named(re.sub(r"([\d.]+) 6379", r"\1:6379", command))
        text, cause = (
            f"operator to {node}: {short_command([command])}",
            self._operations.get(action),
        )
        is_major = "KEYSINSLOT" not in command
        event = journal.add("command", node, text, cause, is_major, command=command)
        journal.inputs[node] = event["id"]

    def _on_record(self, record: Record) -> None:
        kind, journal = record[1], self._journal
        if kind in ("ask", "down"):
            self._sample_data()
        if kind == "data":
            self._messages.on_arrival(*record[2:])
        elif kind in ("ack", "served"):
            client = self._run.clients[record[2]]
            server = client.served[-1].node
            self._update_state(client.name, {"server": server})
            self._messages.on_served(server, client.name)
            if client.user is not None:
                self._sample_data()  # the value on each server belongs to this moment
        elif kind == "lock":
            text = f"{record[2]} took the lock, and holds it until {seconds(record[3])}"
            journal.add("lock", record[2], text, None, True, until=record[3])
        elif kind == "ask" and record[2:4] in self._labelled:
            name, command, reply = *record[2:4], journal.named(record[4])
            text, cause = f"{name} replied to {command}: {reply}", self._labelled.pop(record[2:4])
            journal.add("reply", name, text, cause, True, command=command, reply=reply)
        elif kind in STATUS:
            name, is_down = record[2], kind == "down"
            is_major = is_down and self._run.servers[name].exited_unexpectedly
            self._add_status(name, kind, record[3] if is_down else "", is_major)
            self._next_sample_us.pop(name, None)
            if kind == "down" and name in self._run.nodes:  # its final offset
                self._update_state(name, self._node_state(self._run.nodes[name]))
            self._update_state(name, {"status": STATUS[kind][0]})
            journal.inputs.pop(name, None)
        elif kind == "print":
            self.add_print(record[2], record[3])
        elif kind == "fail":
            self.add_violation(record[2], record[3])

    # Nodes

    def _on_batch(self, previous: Callable[[Any], None] | None, node: SimNode) -> None:
        if previous is not None:
            previous(node)
        journal, name = self._journal, node.name
        parts = parts_of(node)
        journal.ids[self._narrator.node_id(parts)] = name
        journal.ids.pop("", None)
        triggers = [journal.inputs.pop(name)] if name in journal.inputs else []
        if name in journal.orders:  # a later decision follows the command that the node has sent
            self._causes.by_node[name].append(journal.events[journal.orders.pop(name)])
        for _, decision in node.decisions[self._decided[name] :]:
            triggers.insert(
                0,
                self._add_decision(name, to_record(decision, self._narrator, journal), triggers)[
                    "id"
                ],
            )
        has_decided = self._decided[name] < len(node.decisions)
        self._decided[name] = len(node.decisions)
        journal.contexts[name] = triggers[0] if triggers else self._last_event(name)
        if triggers or journal.now_us >= self._next_sample_us.get(name, 0):
            self._next_sample_us[name] = journal.now_us + self._narrator.sample_us
            state = self._node_state(node)
            state.pop("offset", None)  # the offsets of all nodes are sampled together
            changed = self._update_state(name, state)
            if "replid" in changed:
                self._sample_data()
            # WHY is expensive, so it is not asked while the node's view is stable.
            state = self._states[name]
            suspects = {*state.get("suspects", ()), *state.get("failed", ())}
            if "groups" in state:  # a Sentinel's answer is about its primaries
                suspects &= set(state["groups"].values())
            is_unknown = name not in self._answers  # it has just started
            if changed or has_decided or is_unknown or suspects or state.get("phase"):
                for answer in self._narrator.answers(parts, node.clock, journal):
                    self._add_answer(name, answer)
        # Without clients, data change so rarely that every change is recorded.
        if triggers or journal.now_us >= self._next_data_us or not self._run.clients:
            self._sample_data()

    def _sample_data(self) -> None:
        self._next_data_us = self._journal.now_us + _SAMPLE_US
        booted = (node for name, node in self._run.nodes.items() if name in self._states)
        for name, state in self._data.samples(booted):
            self._update_state(name, state)

    def _node_state(self, node: SimNode) -> State:
        return self._narrator.state(parts_of(node), node.clock, self._journal)

    # The result

    def story(self, outcome: Outcome, without: tuple[str, ...]) -> Story:
        """Return the story of the finished run."""
        run, story = self._run, self._story()
        story["without"], story["trace"] = [*without], outcome.trace_hash
        story["heartbeats"] = [*self._messages.heartbeats.values()]
        story["acks"] = [*acknowledgements(run.clients.values())]
        story["unavailable"] = [
            {"client": client, "count": count, "where": where}
            for client, found in run.checkers.findings.items()
            for where, count in found.unavailable.items()
        ]
        return finished_story(story, outcome, run.clients.values(), run.checkers.ever_on)


def finished_story(
    story: Story, outcome: Outcome, clients: Collection[SimClient], ever_on: _Holders | None = None
) -> Story:
    """Add a run's scenario, verdict, outages, losses and summary to its story, and return it."""
    scenario = outcome.scenario
    story["title"] = scenario.title
    story["source"] = scenario.source
    story["seed"] = outcome.seed
    story["scenario"] = render(scenario)
    story["passed"] = outcome.succeeded
    story["nodes"] = [{"name": name, "type": "data"} for name in scenario.nodes]
    story["nodes"] += [{"name": name, "type": "sentinel"} for name in scenario.sentinels]
    story["nodes"] += [{"name": client.name, "type": "client"} for client in clients]
    story["outages"] = find_outages(clients, story)
    story["losses"] = [loss for client in clients for loss in _losses(outcome, client, ever_on)]
    story["totals"] = _totals(outcome, clients, story["end"])
    if outcome.history.operations:
        story["history"] = picture(outcome.history, judge(outcome.history))
    story["summary"] = summarize(story)
    return story


def _totals(outcome: Outcome, clients: Collection[SimClient], end_us: int) -> Totals:
    load_end_us = max((client.load.end_us for client in clients), default=0)
    return {
        "acknowledged": outcome.counters["acked"],
        "has_mix": any(load.mix for load in outcome.scenario.loads),
        "losses_known": True,
        "longest_outage": longest_outage_us(clients, end_us),
        "load_end": min(load_end_us, end_us),
        "caches": [_cache_totals(client.name, client.cache) for client in clients if client.cache],
    }


def _cache_totals(client: str, cache: CacheUser) -> CacheTotals:
    wait_us, time_us = cache.longest_wait
    return {
        "client": client,
        "hits": cache.hits,
        "misses": cache.misses,
        "bypasses": cache.bypasses,
        "longest_wait": wait_us,
        "longest_wait_at": time_us,
    }


def parts_of(node: SimNode) -> Node:
    """Return the components of a server's running process, or of its last one."""
    return cast("EngineProgram", node.program).parts


def _losses(outcome: Outcome, client: SimClient, ever_on: _Holders | None) -> Iterator[Loss]:
    """Yield a client's lost writes, in series that had the same copies."""

    lost = {n for each in outcome.lost if each.client == client.name for n in each.numbers}

    def fate(number: int) -> tuple[str, list[str] | None] | None:
        node = client.acknowledged[number].node
        if number not in lost:
            return None
        if ever_on is None:
            return node, None
        return node, [each for each in ever_on(client.name, number) if each != node]

    for copies, series in groupby(client.acknowledged, fate):
        if copies is not None:
            numbers = [*series]
            yield {
                "client": client.name,
                "count": len(numbers),
                "ranges": [[*each] for each in ranges(numbers)],
                "node": copies[0],
                "from": client.acknowledged[numbers[0]].time_us,
                "until": client.acknowledged[numbers[-1]].time_us,
                "reached": copies[1],
            }


def network_state(network: Mapping[tuple[str, str], Route]) -> State:
    """Return the blocked and the delayed routes among those of a network."""
    routes = sorted(network.items())
    return {
        "blocked": [[*hosts] for hosts, route in routes if route.blocked],
        "slow": [[*hosts, route.lag_us] for hosts, route in routes if route.lag_us],
    }
