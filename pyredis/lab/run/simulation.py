"""One run of a scenario in virtual time.

    outcome = Simulation(scenario, seed).run()
    outcome.violations      the failed checks; the first one is the verdict
    outcome.trace_hash      always the same for the same seed

Random faults are drawn from the seed before the run, and become ordinary steps of the scenario. A
run stops at the first violation, which is all that a search or a grader needs. With ``keeps_going``
it continues to the end of the scenario, and so shows the harm that follows. An exception in a
server stops any run, since its peers may repeat the failed request thousands of times a second.

A run can also be driven in parts, and be given more steps meanwhile:

    run.start()
    run.advance(5 * US_PER_S)
    run.apply("kill n1")
    outcome = run.finish()
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final, NamedTuple, Protocol, cast

from pyredis.base.sizes import portable_sizes
from pyredis.data.keyspace.digest import data_digest
from pyredis.lab.checks.loss_checker import VIOLATION
from pyredis.lab.checks.outcome import Outcome, Violation
from pyredis.lab.clients.client import SimClient
from pyredis.lab.clients.connection import Connection
from pyredis.lab.clients.counters import client_count
from pyredis.lab.measures import Measure
from pyredis.lab.nodes.node import ProcessState, SimNode
from pyredis.lab.nodes.server import PORT, SimDataNode
from pyredis.lab.run.actions import apply_action
from pyredis.lab.run.addresses import expand_arguments, expand_node_names
from pyredis.lab.run.expectations import ExpectationChecker
from pyredis.lab.run.kinds import REPLICATION, DeploymentKind
from pyredis.lab.run.operator import SimOperator
from pyredis.lab.scenario.actions import Action
from pyredis.lab.scenario.actions.base import NodeAction, ServerAction
from pyredis.lab.scenario.actions.network import Cut, Heal, RouteAction
from pyredis.lab.scenario.actions.operator import Command, Switch
from pyredis.lab.scenario.configuration import directives
from pyredis.lab.scenario.expect import NOTHING_ACKED
from pyredis.lab.scenario.faults import draw_faults
from pyredis.lab.scenario.groups import resolve_primaries
from pyredis.lab.scenario.model import Scenario, ScenarioError, Step
from pyredis.lab.scenario.network_settings import configure_network
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.render import render, show_expectation, show_trigger, with_steps
from pyredis.lab.scenario.tokenizer import show_time
from pyredis.lab.scenario.vocabulary import CLIENT_COUNTERS, Check
from pyredis.lab.world.network import NetworkSettings, SimNetwork
from pyredis.lab.world.trace import Trace, show_reply
from pyredis.lab.world.world import US_PER_MS, US_PER_S, World
from pyredis.protocol.client.replies import Failure, Reply

_STREAM_COMPARISONS: Final = 12  # how often in a run the replication streams are compared
_COMPARE_US: Final = 250 * US_PER_MS
_KEYS_COMPARED: Final = 1000  # each multiple of this adds one interval between comparisons
_REPLICAS_WAIT_US: Final = 500 * US_PER_MS
_EXIT_MAX_US: Final = 50_000  # unrealistically long, so that events arrive while a process exits


class _CachedDigest(NamedTuple):
    """The digest of a node's data, which is too expensive to compute at each poll."""

    version: object  # changes whenever the data do
    digest: str


class RunObserver(Protocol):
    """Callbacks for the steps that a scenario performs in a run. They must not change the run."""

    def on_step(self, step: Step) -> None:
        """Handle a step that is about to be carried out."""

    def after_step(self) -> None:
        """Handle the completion of a scenario step."""

    def on_reply(self, action: Command, reply: str) -> None:
        """Handle the reply to the command of a step, in the words of the trace."""

    def on_operator_command(self, action: Action, node: str, command: str) -> None:
        """Handle a command that the procedure for an action sends to a node."""


class Simulation:
    """One simulated run of a scenario with one seed.

    A subclass can judge a run differently by overriding ``report``, ``schedule_comparisons`` and
    ``collect_results``. One that adds hosts extends ``host_names``.
    """

    def __init__(
        self,
        scenario: Scenario,
        seed: int,
        trace: Trace | None = None,
        kind: DeploymentKind = REPLICATION,
        *,
        keeps_going: bool = False,
    ) -> None:
        """Build the network, nodes, clients and checkers.

        ``kind`` must be the scenario's kind, which ``Runner`` looks up. Raises ValueError if not.
        """
        if kind.name != scenario.kind:
            raise ValueError(f"{scenario.source} is of the kind {scenario.kind}, not {kind.name}")
        self.scenario = draw_faults(scenario, seed)
        self.trace = trace or Trace()
        self.world = World(seed)
        self.network = SimNetwork(self.world, self.trace, NetworkSettings())
        self.replies: dict[str, Reply] = {}
        self.observer: RunObserver | None = None
        self._step_callbacks: list[Callable[[Step], None]] = []
        self.kind = kind
        self._keeps_going = keeps_going
        self.outcome = Outcome(seed, self.scenario)  # complete after ``conclude``
        self.client_history = self.outcome.client_history
        if scenario.faults and len(self.scenario.steps) == len(scenario.steps):
            self.outcome.remarks.append(
                "no random fault occurred: the period of 'faults' is too short"
            )
        self._expectations = ExpectationChecker(
            self, self.world, lambda: self._is_stopped, self.report
        )
        self._without_effect: set[int] = set()  # lines whose steps had no effect
        self._digests: dict[str, _CachedDigest] = {}  # by node
        for setting in self.scenario.network:
            configure_network(self.network.settings, setting)
        self.nodes: dict[str, SimDataNode] = {}
        for number, name in enumerate(scenario.nodes, 1):
            self.nodes[name] = kind.make_node(self, name, number, directives(scenario, name))
            self.nodes[name].exit_max_us = _EXIT_MAX_US
        self.clients: dict[str, SimClient] = {}
        self.servers: dict[str, SimNode] = {**self.nodes}
        self.checkers = kind.make_checkers(self, self.report)
        for load in scenario.loads:
            make = kind.connection if load.uses_discovery else Connection
            connection = make(self.world, self.network, load, PORT, self.checkers.mark)
            self.clients[load.name] = SimClient(
                self.world, self.trace, connection, self.checkers, self.client_history
            )
        for number, name in enumerate(scenario.sentinels, len(self.nodes) + 1):
            node = kind.make_sentinel(self, name, number, directives(scenario, name))
            node.on_defect = lambda text: self.checkers.fail("defect", text)
            node.on_request = self.checkers.on_command
            self.servers[name] = node
        self.operator = SimOperator(
            self.world, self.servers, self._on_operator_command, self.remark
        )
        self.kind_checks = kind.attach_checks(self)

    def run(self) -> Outcome:
        """Run the scenario to its end, or until a violation stops it."""
        self.start()
        return self.finish()

    @portable_sizes()
    def start(self) -> None:
        """Boot the servers, and schedule the steps, checks and expectations. Call it once."""
        scenario = self.scenario
        world = self.world
        for node in self.nodes.values():
            node.boot()
        self._boot_sentinels_when_ready()
        self._schedule_step = world.reserve_order()
        for step in scenario.steps:
            self._schedule_step(step.time_us, self._run_step, step)
        self.schedule_comparisons()
        self._expectations.schedule(scenario.expectations)

    def _boot_sentinels_when_ready(self) -> None:
        """Boot the Sentinels once the primaries list their replicas, as ``--real`` does.

        A Sentinel that started before its primary's replicas would find them ten seconds later.
        """
        if not self.scenario.sentinels:
            return
        listed = sum(len(node.parts.replication.primary.replicas) for node in self.nodes.values())
        if listed < len(self.scenario.replicas) and self.world.now_us < _REPLICAS_WAIT_US:
            self.world.after(US_PER_MS, self._boot_sentinels_when_ready)
        else:
            self.boot_sentinels()

    def boot_sentinels(self) -> None:
        """Boot the Sentinels that are still waiting for their first start."""
        for name in self.scenario.sentinels:
            if not self.servers[name].incarnation:
                self.servers[name].boot()

    @portable_sizes()
    def advance(self, until_us: int) -> None:
        """Run until this time, unless the run ends or stops earlier. It can be continued."""
        self.world.run(min(until_us, self.scenario.end_us))

    def step(self) -> None:
        """Run the events of the next instant at which anything happens."""
        next_us = self.world.next_us()
        self.advance(self.scenario.end_us if next_us is None else next_us)

    def apply(self, action: str) -> list[Step]:
        """Add an action, such as ``kill n1``, to ``scenario``, and return its steps.

        A set of servers gives a step for each. They are due in the next microsecond. Running the
        extended scenario from the start gives the same trace. Raises ScenarioError.
        """
        time_us = self.world.now_us + 1
        if "\n" in action or time_us > self.scenario.end_us:
            raise ScenarioError(f"{action!r}: expected one action, before the end of the run")
        text = f"{render(self.scenario)}at {show_time(time_us)} {action}"
        steps = parse_scenario(text, repr(action)).steps
        last_line = max(step.line for step in steps)
        added = [step for step in steps if step.line == last_line]
        for step in added:
            self.add_step(step)
        return added

    def add_step(self, step: Step) -> None:
        """Add a future step. It runs as if it had been the scenario's last line from the start."""
        self.scenario = self.outcome.scenario = with_steps(self.scenario, [step])
        for callback in self._step_callbacks:
            callback(step)
        self._schedule_step(step.time_us, self._run_step, step)

    def on_state(self, node: str, operation: str, state: str) -> None:
        """Replace the ``when`` statements that wait for a state of a node's task by their steps."""
        now_us = self.world.now_us
        for trigger in self.scenario.triggers:
            is_in_time = trigger.start_us <= now_us <= trigger.end_us
            if is_in_time and (trigger.node, trigger.state) == (node, state):
                others = tuple(each for each in self.scenario.triggers if each is not trigger)
                self.scenario = replace(self.scenario, triggers=others)
                self.outcome.states_hit.append(f"{operation} {state}")
                self.add_step(Step(now_us + max(1, trigger.delay_us), trigger.action, trigger.line))

    def for_each_step(self, callback: Callable[[Step], None]) -> None:
        """Call ``callback`` with each step of the scenario, and later with each that is added."""
        self._step_callbacks.append(callback)
        for step in self.scenario.steps:
            callback(step)

    def finish(self) -> Outcome:
        """Run to the end of the scenario or until a violation stops it, and return the result."""
        if not self._is_stopped:  # A server may have failed already in ``start``.
            self.advance(self.scenario.end_us)
        return self.conclude()

    @property
    def is_over(self) -> bool:
        """Whether the run has reached the end of the scenario, or a violation has stopped it."""
        return self._is_stopped or self.world.now_us >= self.scenario.end_us

    @property
    def _is_stopped(self) -> bool:
        return not (self.outcome.succeeded or self._keeps_going)

    @portable_sizes()
    def conclude(self) -> Outcome:
        """Check the remaining expectations of a run that ``is_over``, and return the result."""
        self._expectations.conclude()
        self.outcome.until_us = self.world.now_us
        self.collect_results()
        return self.outcome

    def collect_results(self) -> None:
        """Make the last checks and fill in ``outcome``, also after a violation.

        ``conclude`` calls this. An override must set the trace hash and the counter "acked".
        """
        outcome = self.outcome
        checkers = self.checkers
        outcome.remarks += (f"not reached: {show_trigger(each)}" for each in self.scenario.triggers)
        outcome.scenario = replace(self.scenario, triggers=())
        late = sum(step.time_us > self.world.now_us for step in self.scenario.steps)
        if late:
            outcome.remarks.append(f"steps not reached: {late}")
        outcome.remarks += (
            f"not checked because the run stopped: {show_expectation(each)}"
            for each in self._expectations.undecided
        )
        complete = outcome.succeeded
        checkers.finish(complete=complete, exempt=self.scenario.exempt_from_final_checks())
        self.kind_checks.finish(complete=complete)
        findings = checkers.findings
        outcome.lost = [lost for found in findings.values() for lost in found.lost]
        for lost in outcome.lost:
            self.trace.add(self.world.now_us, "lost-write", str(lost))
        for client, found in findings.items():
            if found.split:
                outcome.splits.append(
                    f"several primaries descend from the same data, and {found.split} acknowledged "
                    f"writes of {client} are not on all of them"
                )
        outcome.remarks += outcome.splits
        outcome.damaged_aofs = [
            name for name, node in self.nodes.items() if node.lost_power and node.has_rejected_aof
        ]
        outcome.checks_made = checkers.checks_made
        outcome.exemptions_used = checkers.exemptions_used
        outcome.trace_hash = self.trace.digest()
        outcome.counters = {
            "full-syncs": self.nodes_count("full-syncs"),
            "partial-syncs": self.nodes_count("partial-syncs"),
            "acked": sum(len(client.ledger.acknowledged) for client in self.clients.values()),
            "lost-writes": sum(len(lost.numbers) for lost in outcome.lost),
            "split-writes": sum(found.split for found in findings.values()),
            "events": self.trace.count,
        }

    # Steps

    def _run_step(self, step: Step) -> None:
        """Carry out a step of the scenario."""
        if self._may_need_sentinels(step.action):
            self.boot_sentinels()
        action = resolve_primaries(self, step.action)
        if action is None:
            if step.line:
                self.remark(f"{step.action}: no effect, because no such primary runs")
            return
        if step.line and isinstance(action, ServerAction):
            self._remark_if_without_effect(action, step.line)
        self.trace.add(self.world.now_us, "fault", str(action))
        if self.observer is not None:
            self.observer.on_step(replace(step, action=action))
        apply_action(self, action)
        if self.observer is not None:
            self.observer.after_step()

    def _may_need_sentinels(self, action: Action) -> bool:
        """Return whether the subject of an action is anything but one data node, given by name."""
        match action:
            case Heal():
                return False
            case NodeAction(node=subject) | Cut(host=subject) | RouteAction(sources=[subject]):
                return subject not in self.nodes
            case _:
                return True

    def _remark_if_without_effect(self, action: ServerAction, line: int) -> None:
        """Tell the user, once for each line, that an action finds its server in the wrong state."""
        state = self.servers[action.name].state
        if state not in action.spec.acts_on and line not in self._without_effect:
            self._without_effect.add(line)
            self.outcome.remarks.append(
                f"no effect at {self.world.now_us / US_PER_S:g}s: "
                f"{action}: {action.name} is {state.value}"
            )

    def _on_operator_command(self, action: Action, name: str, command: str) -> None:
        self.trace.add(self.world.now_us, "fault", f"{name}: {command}")
        if self.observer is not None:
            self.observer.on_operator_command(action, name, command)
        if isinstance(action, Switch):  # The checks expect no failover without a fault or command.
            self.servers[name].last_command_us = self.world.now_us

    def host_names(self) -> list[str]:
        """Return the names of all servers and clients, which network faults can affect."""
        return [*self.servers, *self.clients]

    def send(self, command: Command) -> None:
        """Send a command of the scenario, and store its reply if it has a label."""
        name = command.name
        argv = command.argv

        def on_reply(reply: Reply) -> None:
            shown = show_reply(argv, reply)
            self.trace.add(self.world.now_us, "ask", name, " ".join(argv), shown)
            if self.observer is not None:
                self.observer.on_reply(command, shown)
            if command.label:
                self.replies[command.label] = reply
            elif isinstance(reply, Failure) and self.outcome.succeeded:
                # After a violation, an error is probably only its consequence.
                self.note_refusal(name, argv, reply)

        arguments = expand_arguments(self, expand_node_names(self, argv))
        self.servers[name].last_command_us = self.world.now_us
        wire = [each.encode("utf-8", "surrogateescape") for each in arguments]
        if not self.servers[name].ask(wire, on_reply, command.actor):
            self.note_refusal(name, argv, f"{name} is down")

    def note_refusal(self, name: str, argv: Sequence[str], reason: str) -> None:
        """Add to the run's result that a server has not carried out a command."""
        self.outcome.refused(self.world.now_us, name, argv, reason)

    def ip_and_port(self, name: str) -> str:
        """Return a data node's ``IP port``, for use as two arguments of a command."""
        is_known_by_name = self.scenario.is_raft  # as its raft-nodes have it
        return f"{name if is_known_by_name else self.network.host(name).address} {PORT}"

    def remark(self, text: str) -> None:
        """Add a remark for the user to the run's result, prefixed with the current time."""
        self.outcome.remarks.append(f"at {self.world.now_us / US_PER_S:g}s {text}")

    # Checks

    def report(self, violation: Violation) -> None:
        """Record a violation, and stop the run unless it ``keeps_going``.

        All checks and expectations report here. An override can ignore a violation by not passing
        it on, and the run then continues.
        """
        if self._keeps_going and any(node.has_raised for node in self.servers.values()):
            self._keeps_going = False
            self.remark("the exception stopped the run, so later outages and losses are unknown")
        if self._keeps_going and any(map(violation.follows_from, self.outcome.violations)):
            return
        self.outcome.violations.append(violation)
        self.trace.add(self.world.now_us, "fail", violation.kind, violation.text)
        if not self._keeps_going:
            self.world.stop()

    def schedule_comparisons(self) -> None:
        """Begin the periodic comparisons of the nodes' replication streams and data.

        ``start`` calls this. The comparisons only observe, so an override can omit them.
        """
        period_us = max(US_PER_S, self.scenario.end_us // _STREAM_COMPARISONS)
        self.world.at(period_us, self._compare_streams, period_us)
        self.world.at(_COMPARE_US, self._compare_data)

    def _compare_streams(self, period_us: int) -> None:
        self.checkers.sample()
        self.world.after(period_us, self._compare_streams, period_us)

    def _compare_data(self) -> None:
        keys = self.checkers.compare()
        self.world.after(_COMPARE_US * (1 + keys // _KEYS_COMPARED), self._compare_data)

    # The ``RunQueries`` interface, used by conditions

    def ask(self, node: str, argv: list[str]) -> Reply:
        """Run a non-blocking command on a node and return the reply."""
        return self.servers[node].ask_now(*expand_arguments(self, argv))

    def digest(self, node: str) -> str:
        """Return the hex digest of a node's data set, or "" if the node is down or loading."""
        each = self.nodes[node]
        if each.state is ProcessState.DOWN or each.parts.loader.loading is not None:
            return ""
        ks = each.engine.ks
        keys = sum(len(db.data) for db in ks.dbs)
        version = (each.incarnation, ks.dirty, keys, self.position(node))
        known = self._digests.get(node)
        if known is None or known.version != version:
            known = self._digests[node] = _CachedDigest(version, data_digest(ks.dbs).hex())
        return known.digest

    def position(self, node: str) -> tuple[str, int] | None:
        """Return a node's replication ID and offset, or None if the node is down."""
        each = self.nodes[node]
        return None if each.state is ProcessState.DOWN else each.position

    def count(self, what: Measure, name: str = "") -> int | str:
        """Return a counter such as "lost-writes"; ``name`` restricts it to one client or one check.

        Counters of lost writes return an explanatory string if no write was acknowledged.
        """
        if what == "checks":
            return self.checkers.count_of(cast(Check, name))  # The parser has verified it.
        clients = [each for each in self.clients.values() if name in ("", each.name)]
        if (count := client_count(what, clients, self.world.now_us)) is not None:
            return count
        if what not in CLIENT_COUNTERS:
            return self.nodes_count(what)
        return self._count_missing_writes(what, clients)

    def _count_missing_writes(self, what: Measure, clients: Sequence[SimClient]) -> int | str:
        if not any(client.ledger.acknowledged for client in clients):
            return NOTHING_ACKED
        findings = [self.checkers.findings_of(client) for client in clients]
        losses = [lost for found in findings for lost in found.lost]
        counts = {
            "lost-writes": sum(len(lost.numbers) for lost in losses),
            "lost-confirmed": sum(lost.confirmed or 0 for lost in losses),
            "unexplained-writes": sum(
                len(lost.numbers) for lost in losses if lost.cause == VIOLATION
            ),
            "split-writes": sum(found.split for found in findings),
            "unavailable-writes": sum(sum(found.unavailable.values()) for found in findings),
        }
        return counts[what]

    def nodes_count(self, what: Measure) -> int:
        """Return the total of "full-syncs" or "partial-syncs" over all nodes and restarts."""
        return sum(node.count(what) for node in self.nodes.values())

    def log(self, node: str) -> list[str]:
        """Return all lines that a node has logged."""
        return [text for _, _, text in self.servers[node].lines]

    def labelled(self, label: str) -> Reply:
        """Return the reply that an earlier command stored under ``label``."""
        return self.replies[label]

    def is_up(self, node: str) -> bool:
        """Return whether a node's process exists, running or paused."""
        return self.servers[node].state is not ProcessState.DOWN

    def unsettled(self) -> str:
        """Describe what the liveness checks are still waiting for; return "" if nothing."""
        return self.kind_checks.unsettled()

    def monitors(self) -> list[str]:
        """Return the names of all Sentinels or, without Sentinels, of all data nodes."""
        return list(self.scenario.sentinels or self.scenario.nodes)

    def node_at(self, host: str, port: str) -> str:
        """Return the name of the node at an address, or "host:port" if there is none."""
        found = self.network.find(host)
        return f"{host}:{port}" if found is None else found.name
