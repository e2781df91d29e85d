"""The recorder, which observes a simulation and writes its story.

    outcome, story = record(scenario, seed)

The recorder schedules nothing, draws no random number and sends no command, so a run has the same
trace with and without it.

**Causes.** A *decision* is a typed event that a Sentinel or a cluster node emits, such as
``VoteGranted``. A *batch* is one iteration of a node's event loop. The cause of a decision is the
node's previous decision in the same batch, or else the message or command that began the batch. If
a timer or a heartbeat began it, ``inference.py`` finds the cause.
"""

import re
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, Final, NamedTuple, cast

from pyredis.lab.checks.losses import seconds
from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.clients.outages import longest_outage_us
from pyredis.lab.history.picture import judge, picture
from pyredis.lab.scenario.actions import Action
from pyredis.lab.scenario.actions.operator import ActorAction, Command
from pyredis.lab.scenario.actions.targets import names_of
from pyredis.lab.scenario.render import render
from pyredis.lab.simulator import Runner
from pyredis.lab.story.builder import STATUS, StoryBuilder
from pyredis.lab.story.data import DataSampler, acknowledgements, busy_with, client_state
from pyredis.lab.story.data_changes import DataChangeRecorder
from pyredis.lab.story.decisions import to_record
from pyredis.lab.story.event_log import SimEventLog
from pyredis.lab.story.losses import LossTracer, PathFinder, losses
from pyredis.lab.story.messages import MessageRecorder
from pyredis.lab.story.phases import find_outages
from pyredis.lab.story.similar import short_command
from pyredis.lab.story.summary import summarize
from pyredis.lab.story.syncs import SyncRecorder
from pyredis.lab.world.world import US_PER_MS

if TYPE_CHECKING:
    from pyredis.lab.clients.cache import CacheUser
    from pyredis.lab.clients.client import SimClient
    from pyredis.lab.clients.load import Load
    from pyredis.lab.nodes.node import SimNode
    from pyredis.lab.nodes.program import EngineProgram
    from pyredis.lab.nodes.server import SimDataNode
    from pyredis.lab.run.narrator import State
    from pyredis.lab.run.simulation import Simulation
    from pyredis.lab.scenario.model import Scenario, Step
    from pyredis.lab.story.format import CacheTotals, ProcessStatus, Story, StoryNode, Totals
    from pyredis.lab.world.network import Endpoint, Route
    from pyredis.lab.world.trace import Record, Trace
    from pyredis.node.node import Node

_SAMPLE_US: Final = 100 * US_PER_MS  # the interval at which the nodes' data are sampled
_PART_US: Final = 10_000 * US_PER_MS  # the most that one call advances a live recording
_SLICE_US: Final = 20 * US_PER_MS  # how often such a call looks at the work done


class Recording(NamedTuple):
    """The result of a run, and its story."""

    outcome: Outcome
    story: Story


def record(
    scenario: Scenario,
    seed: int,
    runner: Runner | None = None,
    trace: Trace | None = None,
    on_start: Callable[[Simulation], None] | None = None,
) -> Recording:
    """Run a scenario in the simulator, as ``runner.run`` does, and record its story.

    ``on_start`` gets the simulation before it runs. Its servers can still be queried afterwards.
    """
    runner = runner or Runner()
    with runner.simulation(scenario, seed, trace) as run:
        recorder = _Recorder(run)
        if on_start is not None:
            on_start(run)
        outcome = run.run()
        story = recorder.story(outcome, runner.disabled)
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
        """Whether the run has reached the end of its scenario, or a violation has stopped it."""
        return self._run.is_over

    def add_steps(self, steps: Iterable[Step]) -> None:
        """Add future steps, as if the scenario had ended with their lines."""
        for step in steps:
            self._run.add_step(step)

    def advance(self, until_us: int) -> None:
        """Run toward a time, but stop after about 1,000 trace records or ten virtual seconds."""
        run = self._run
        until_us = min(until_us, self.now_us + _PART_US)
        count = run.trace.count
        with self._runner.patches(run.scenario):
            # The trace updates its count in blocks of about 1,000 records.
            while not run.is_over and run.trace.count == count:
                run.advance(min(until_us, self.now_us + _SLICE_US))
                if self.now_us >= until_us:
                    break

    def so_far(self) -> Story:
        """Return the story until now. It has no hash, summary or losses; these need the end."""
        run = self._run
        outcome = Outcome(
            run.world.seed, run.scenario, counters={"acked": 0}, client_history=run.client_history
        )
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
        self._event_log: SimEventLog = SimEventLog(run.network)
        super().__init__(self._event_log, run.scenario.kind, run.kind.narrator)
        replicating = run.nodes.values() if self._narrator.has_streams else ()
        self._syncs = SyncRecorder(self._event_log, replicating)
        self._data_changes = DataChangeRecorder(self._event_log, replicating, run.clients.values())
        self._messages = MessageRecorder(self._event_log, run.clients, self._narrator, self._syncs)
        self._step_events: dict[Action, int] = {}  # the ID of each action's latest event
        self._data = DataSampler(run.clients.values(), has_streams=self._narrator.has_streams)
        self._data.show_keys(each.user.key for each in run.clients.values() if each.user)
        self._next_data_us = 0  # when the data of all nodes are sampled next
        # By node
        self._decided = dict.fromkeys(run.servers, 0)  # how many of its decisions are recorded
        self._next_sample_us: dict[str, int] = {}  # when its state is sampled next
        run.observer = self
        run.network.on_send = self._on_send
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
        self._step_events[action] = event["id"]
        self._syncs.on_step()
        self._sample_data()
        if isinstance(action, Command):
            self._data.show_keys(action.argv[1:])
            self._event_log.inputs[event["node"]] = event["id"]

    def after_step(self) -> None:
        """Record the state of the network, which only steps change."""
        self._update_state("", network_state(self._run.network.routes))

    def on_reply(self, action: Command, reply: str) -> None:
        """Record the effect of a step's command, and any reply but an OK without a label."""
        self._sample_data()
        if action.label or reply != "OK":
            name = action.name
            command = " ".join(action.argv)
            reply = self._event_log.named(reply)
            text = f"{name} replied to {command}: {reply}"
            step = self._step_events.get(action)
            self._event_log.add("reply", name, text, step, major=True, command=command, reply=reply)

    def on_operator_command(self, action: Action, node: str, command: str) -> None:
        """Record a command sent to a node by an action such as ``reshard``."""
        event_log = self._event_log
        # MIGRATE and CLUSTER MEET take an address as two words, but ``named`` looks for one.
        command = event_log.named(re.sub(r"([\d.]+) 6379", r"\1:6379", command))
        text = f"operator to {node}: {short_command([command])}"
        cause = self._step_events.get(action)
        is_major = "KEYSINSLOT" not in command
        event = event_log.add("command", node, text, cause, major=is_major, command=command)
        event_log.inputs[node] = event["id"]

    def _on_send(self, endpoint: Endpoint, data: bytes) -> None:
        last_major_us = self._event_log.last_major_us
        self._messages.on_send(endpoint, data)
        if self._event_log.last_major_us != last_major_us:  # It may be sent after its node's batch.
            self._sample_data()

    def _on_record(self, record: Record) -> None:
        match record[1:]:  # A record begins with its time.
            case ["data", connection, receiver, data]:
                self._messages.on_arrival(connection, receiver, data)
            case ["ack" | "served", client, *_]:
                self._on_served(self._run.clients[client])
            case ["lock", client, until_us]:
                text = f"{client} took the lock, and holds it until {seconds(until_us)}"
                self._event_log.add("lock", client, text, major=True, until=until_us)
            case ["down", name, reason]:
                self._on_exit(name, reason)
            case ["up" | "pause" | "resume" as change, name, *_]:
                self._add_status(name, change, reason="", is_major=False)
                self._set_status(name, STATUS[change])
            case ["print", name, line]:
                self.add_print(name, line)
            case ["fail", check, reason]:
                self.add_violation(check, reason)

    def _on_served(self, client: SimClient) -> None:
        server = client.served[-1].node
        self._update_state(client.name, {"server": server})
        self._messages.on_served(server, client.name)
        if client.user is not None:
            self._sample_data()  # The value on each server belongs to this moment.

    def _on_exit(self, name: str, reason: str) -> None:
        self._sample_data()
        self._data_changes.look_at(name)
        self._add_status(name, "down", reason, is_major=self._run.servers[name].exited_unexpectedly)
        if name in self._run.nodes:  # Record its final offset.
            self._update_state(name, self._node_state(self._run.nodes[name]))
        self._set_status(name, "down")

    def _set_status(self, name: str, status: ProcessStatus) -> None:
        self._update_state(name, {"status": status})
        self._next_sample_us.pop(name, None)
        self._event_log.inputs.pop(name, None)

    # Nodes

    def _on_batch(self, previous: Callable[[Any], None] | None, node: SimNode) -> None:
        """Record what a node has done in one batch. ``previous`` is the hook that this replaced."""
        if previous is not None:
            previous(node)
        event_log = self._event_log
        name = node.name
        if node_id := self._narrator.node_id(parts_of(node)):
            event_log.ids[node_id] = name
        if name in event_log.orders:  # A later decision follows the command that the node has sent.
            self._causes.by_node[name].append(event_log.events[event_log.orders.pop(name)])

        # The latest trigger comes first.
        triggers = [event_log.inputs.pop(name)] if name in event_log.inputs else []
        decisions = node.decisions[self._decided[name] :]
        for _, decision in decisions:
            event = self._add_decision(
                name, to_record(decision, self._narrator, event_log), triggers
            )
            triggers.insert(0, event["id"])
        self._decided[name] = len(node.decisions)
        event_log.contexts[name] = triggers[0] if triggers else self._last_event(name)

        self._update_state(name, self._syncs.on_batch(name))
        self._data_changes.look_at(name)
        has_loaded = name in self._run.nodes and self._note_busy(self._run.nodes[name])
        if triggers or event_log.now_us >= self._next_sample_us.get(name, 0):
            self._sample_state(node, has_decided=bool(decisions))
        # A reader stops at major events, so their pictures must be exact.
        is_shown = event_log.last_major_us == event_log.now_us
        if triggers or has_loaded or is_shown or event_log.now_us >= self._next_data_us:
            self._sample_data()
        elif not self._run.clients and name in self._run.nodes:
            # Without clients, data change so rarely that every change is recorded.
            for _, state in self._data.samples([self._run.nodes[name]]):
                self._update_state(name, state)

    def _note_busy(self, node: SimDataNode) -> bool:
        """Record whether a server is loading or guarded. Return whether it has ended a load."""
        was_loading = self._states[node.name].get("busy") == "loading"
        changed = self._update_state(node.name, {"busy": busy_with(node)})
        return was_loading and bool(changed)

    def _sample_state(self, node: SimNode, *, has_decided: bool) -> None:
        name = node.name
        self._next_sample_us[name] = self._event_log.now_us + self._narrator.sample_us
        state = self._node_state(node)
        state.pop("offset", None)  # The offsets of all nodes are sampled together.
        changed = self._update_state(name, state)
        if "replid" in changed:
            self._sample_data()
        # WHY is expensive, so it is not asked while the node's view is stable.
        has_just_started = name not in self._answers
        if changed or has_decided or has_just_started or _is_answer_volatile(self._states[name]):
            for answer in self._narrator.answers(parts_of(node), node.clock, self._event_log):
                self._add_answer(name, answer)

    def _sample_data(self) -> None:
        self._next_data_us = self._event_log.now_us + _SAMPLE_US
        booted = (node for name, node in self._run.nodes.items() if name in self._states)
        for name, state in self._data.samples(booted):
            self._update_state(name, state)
        for name, client in self._run.clients.items():
            self._update_state(name, client_state(client, self._event_log.now_us))
        if (
            self._run.scenario.is_cluster
            and self._event_log.last_major_us == self._event_log.now_us
        ):
            self._sample_epochs()

    def _sample_epochs(self) -> None:
        """Record the epochs of a cluster, which a node adopts from gossip without a decision."""
        for name, node in self._run.nodes.items():
            if "epoch" in self._states.get(name, {}) and self._states[name]["status"] == "up":
                self._update_state(name, {"epoch": self._node_state(node)["epoch"]})

    def _node_state(self, node: SimNode) -> State:
        return self._narrator.state(parts_of(node), node.clock, self._event_log)

    # The result

    def story(self, outcome: Outcome, without: tuple[str, ...]) -> Story:
        """Return the story of the finished run."""
        run = self._run
        story = self._story()
        story["without"] = list(without)
        story["trace"] = outcome.trace_hash
        story["heartbeats"] = list(self._messages.heartbeats.values())
        story["acks"] = list(acknowledgements(run.clients.values()))
        story["unavailable"] = [
            {"client": client, "count": count, "where": where}
            for client, found in run.checkers.findings.items()
            for where, count in found.unavailable.items()
        ]
        path_of = None
        if outcome.lost and self._narrator.has_streams:
            path_of = LossTracer(run, story["events"], self._data_changes).path
        return finished_story(story, outcome, run.clients.values(), path_of)


def _is_answer_volatile(state: State) -> bool:
    """Return whether a node's answer to WHY can change while its recorded state does not.

    That is so during a suspicion or a failover. For a Sentinel it is always so, because its answer
    depends on the peers that it has discovered, and on what the replicas have reported.
    """
    return any(state.get(key) for key in ("groups", "suspects", "failed", "phase"))


def client_node(load: Load) -> StoryNode:
    """Return what a story says about the client of a ``load`` statement."""
    node: StoryNode = {"name": load.name, "type": "client"}
    if load.wait is not None:
        node["wait_replicas"] = load.wait.replicas
    if load.calls is not None or load.lock_us:
        node["process"] = load.process or load.name
        node["functions"] = list(load.calls.functions) if load.calls else ["acquire"]
    return node


def finished_story(
    story: Story,
    outcome: Outcome,
    clients: Collection[SimClient],
    path_of: PathFinder | None = None,
) -> Story:
    """Add a run's scenario, verdict, outages, losses and summary to its story, and return it."""
    scenario = outcome.scenario
    story["title"] = scenario.title
    story["source"] = scenario.source
    story["seed"] = outcome.seed
    story["scenario"] = render(scenario)
    story["view"] = list(scenario.view)
    commands = (step.action for step in scenario.steps if isinstance(step.action, Command))
    story["actors"] = sorted({command.actor for command in commands if command.actor})
    story["has_expectations"] = bool(scenario.expectations)
    story["passed"] = outcome.succeeded
    story["nodes"] = [{"name": name, "type": "data"} for name in scenario.nodes]
    story["nodes"] += [{"name": name, "type": "sentinel"} for name in scenario.sentinels]
    story["nodes"] += [client_node(client.load) for client in clients]
    for node in story["nodes"]:
        if machine := scenario.machines.get(node["name"]):
            node["machine"] = machine
    story["outages"] = find_outages(clients, story)
    story["losses"] = [loss for client in clients for loss in losses(outcome, client, path_of)]
    story["totals"] = _totals(outcome, clients, story["end"])
    if outcome.client_history.operations:
        story["history"] = picture(outcome.client_history, judge(outcome.client_history))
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


def network_state(network: Mapping[tuple[str, str], Route]) -> State:
    """Return the blocked and the delayed routes among those of a network."""
    routes = sorted(network.items())
    return {
        "blocked": [list(hosts) for hosts, route in routes if route.blocked],
        "slow": [[*hosts, route.lag_us] for hosts, route in routes if route.lag_us],
    }
