"""One run of a scenario on real processes and sockets, in real time.

Each server is a process: pyredis, or any program that takes redis-server's arguments. Clients,
steps and conditions are those of the simulator, in the same order. Faults that cannot be injected
into a process are refused (``check_possible``), and checks that cannot be made are named in the
result.

A scenario's times assume that servers need no CPU time. So the scenario's clock is stopped
(``world.py``) while a server starts, and while the lab waits for a condition that is late
(``expectations.py``).
"""

import contextlib
import itertools
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Final, cast

from pyredis.base.bug_log import BUG_REPORT
from pyredis.base.system import IS_LINUX
from pyredis.lab.checks.outcome import Outcome, Violation
from pyredis.lab.clients.client import SimClient
from pyredis.lab.clients.connection import Connection, ReplyPosition
from pyredis.lab.clients.counters import client_count
from pyredis.lab.clients.load import NEVER_US
from pyredis.lab.measures import Measure
from pyredis.lab.scenario.actions import Action
from pyredis.lab.scenario.actions.base import ServerAction
from pyredis.lab.scenario.actions.cluster import ClusterAction
from pyredis.lab.scenario.actions.operator import Command, Switch
from pyredis.lab.scenario.actions.process import Kill, PowerOff
from pyredis.lab.scenario.actions.targets import Primary
from pyredis.lab.scenario.expect import NOTHING_ACKED
from pyredis.lab.scenario.faults import draw_faults
from pyredis.lab.scenario.groups import resolve_primaries, running_primary
from pyredis.lab.scenario.model import Expectation, Scenario, Step
from pyredis.lab.scenario.network_settings import configure_network
from pyredis.lab.scenario.render import render, show_expectation
from pyredis.lab.scenario.shards import disagreement
from pyredis.lab.scenario.vocabulary import CLIENT_COUNTERS
from pyredis.lab.simulator import KINDS
from pyredis.lab.world.network import SimNetwork
from pyredis.lab.world.trace import Trace, show_reply
from pyredis.lab.world.world import US_PER_S, World
from pyredis.local import StartError
from pyredis.local.process import START_S
from pyredis.protocol.client.replies import Failure, Reply
from pyredis.testbed.actions import POLL_S, Operator
from pyredis.testbed.expectations import Expectations
from pyredis.testbed.group import exit_reason
from pyredis.testbed.ledgers import lost_writes
from pyredis.testbed.proxies.addresses import HOSTS_MAX, PORT
from pyredis.testbed.servers import Servers, Stage
from pyredis.testbed.world import RealWorld

_PROGRESS_S: Final = 5.0  # between two calls of ``on_progress``
_HANDSHAKE_S: Final = 10.0  # the longest wait for the replicas to connect
_OPERATION_S: Final = 10.0  # the longest wait for the previous procedure on a cluster
_NAME_OR_IPV6: Final = re.compile(r"\{\w+\.(ip6|host\}\.)")  # as in {a.ip6} or {a.host}.example
NO_PRIMARY: Final = "cannot check the writes of {}: no primary is reachable"


class SimulationOnlyError(Exception):
    """The scenario needs a feature that only the simulator has."""


@dataclass(frozen=True, slots=True)
class Setup:
    """The options for running a scenario on real processes."""

    programs: Mapping[str, Sequence[str]] = field(default_factory=dict)  # by host name
    keep: Path | None = None  # the directory in which to keep the servers' files
    patience_s: float = 0.0
    on_progress: Callable[[str], None] | None = None  # called with a status every few seconds
    keeps_time: bool = False  # the clock and the clients go on while a condition is late


def check_possible(scenario: Scenario) -> None:
    """Raise SimulationOnlyError, with the reason, if the scenario cannot run on real processes."""
    if not IS_LINUX:
        raise SimulationOnlyError("real processes need Linux, where all of 127.0.0.0/8 can be used")
    if len(scenario.servers) + len(scenario.loads) > HOSTS_MAX:
        raise SimulationOnlyError(f"real processes support at most {HOSTS_MAX} servers and clients")
    if _NAME_OR_IPV6.search(render(scenario)):
        raise SimulationOnlyError(
            "the hosts of real processes have neither names nor IPv6 addresses"
        )
    for trigger in scenario.triggers:
        raise SimulationOnlyError(
            f"line {trigger.line}: 'when' is not supported on real processes: "
            "a state may be over before it is seen"
        )
    for step in scenario.steps:
        spec = step.action.spec
        if not spec.runs_on.real_runs:
            what = spec.verb
            why = spec.runs_on.why_not_real
        elif isinstance(step.action, Command) and "announce-hostnames" in step.action.argv:
            what = "announce-hostnames"
            why = "the hosts have no names that could be resolved"
        else:
            continue
        place = f"line {step.line}" if step.line else "random faults"
        raise SimulationOnlyError(f"{place}: {what!r} is not supported on real processes: {why}")


def run_real(scenario: Scenario, seed: int, setup: Setup, trace: Trace | None = None) -> Outcome:
    """Run a scenario on real processes, and kill them all however the run ends.

    Raises SimulationOnlyError, or StartError or OSError if the run cannot begin.
    """
    return RealRun(scenario, seed, setup, trace or Trace()).run()


class RealRun(Servers):
    """A run of a scenario on real processes. It implements ``RunQueries``."""

    def __init__(self, scenario: Scenario, seed: int, setup: Setup, trace: Trace) -> None:
        """Prepare a run; ``run`` must follow. Raises SimulationOnlyError or OSError."""
        scenario = draw_faults(scenario, seed)
        check_possible(scenario)
        if scenario.is_raft and setup.programs:
            raise SimulationOnlyError("no other program can be a member of a Raft group")
        super().__init__(scenario, seed, setup.keep, self._note)
        self.world = RealWorld(self.loop, seed)
        self.clients: list[SimClient] = []
        self.has_unchecked_writes = False  # No primary could tell at the end whether it has them.
        self._setup = setup
        self._trace = trace
        self._outcome = Outcome(seed, scenario)
        self.client_history = self._outcome.client_history
        self._operator = Operator(self, self._on_failure, run=self)
        self._replies: dict[str, Reply] = {}
        self._absent = _down_from_the_start(scenario)
        self.expectations = Expectations(self, setup, self._outcome)
        self.loop.set_exception_handler(
            lambda _, context: self._report_lab_error(
                context.get("exception") or context["message"]
            )
        )

    def run(self, *, has_probes: bool = False) -> Outcome:
        """Run the scenario to its end, or to the first violation. Raises StartError, OSError."""
        with contextlib.closing(self):
            with self.world.stopped():
                for setting in self.scenario.network:
                    configure_network(self.network.settings, setting)
                for name in self.scenario.servers:
                    program = self._setup.programs.get(name)
                    self.add_server(name, program, has_probe=has_probes and not program)
                self._show_progress()
                self.start(self._absent)
                self._start_clients()
            try:
                self._run_timeline()
            except StartError as error:
                self._report("start", str(error))
            except Exception as error:
                self._report_lab_error(error)
            with self.world.stopped():
                self._collect_results()
        self._outcome.trace_hash = self._trace.digest()
        return self._outcome

    def close(self) -> None:
        """Stop the clients, close all connections, and kill all processes."""
        self.world.end()
        self._operator.close()
        super().close()

    # Startup

    def await_starts(self) -> None:
        """Wait for the new servers, with the scenario's clock stopped."""
        with self.world.stopped():
            super().await_starts()

    def _after_stage(self, stage: int) -> None:
        members = [name for shard in self.scenario.shards for name in shard]
        if members and not self._absent:
            if why := self.wait_for(lambda: disagreement(self, members), START_S):
                raise StartError(f"the cluster did not form: {why}")
        elif self.scenario.sentinels and stage == Stage.REPLICAS:
            # A Sentinel looks for new replicas only every ten seconds.
            self.wait_for(self._unconnected, _HANDSHAKE_S)
        elif self.scenario.is_raft and not self._absent:
            self._let_lead(self.scenario.nodes[0])

    def _let_lead(self, name: str) -> None:
        """Wait for a Raft group's first leader, and have it hand over to ``name``, if need be."""
        if self.wait_for(lambda: "" if running_primary(self, Primary()) else "no leader", START_S):
            raise StartError("the group has elected no leader")
        if running_primary(self, Primary()) != name:
            self._operator.apply(Switch(name))
            self._await_procedures(START_S)

    def _unconnected(self) -> str:
        """Return "" once the primaries list all replicas, whose syncs may be yet to come."""
        states = (self.info(name, "replication") for name in self.scenario.nodes)
        listed = sum(int(state.get("connected_slaves", 0)) for state in states)
        return "unconnected" if listed < sum(map(self.is_up, self.scenario.replicas)) else ""

    def _start_clients(self) -> None:
        world = cast(World, self.world)
        network = cast(SimNetwork, self.network)
        for load in self.scenario.loads:
            make = KINDS[self.kind].connection if load.uses_discovery else Connection
            connection = make(world, network, load, PORT, self.mark)
            connection.on_error = partial(self._note, "refused", load.name)
            self.clients.append(
                SimClient(world, self._trace, connection, self, self.client_history)
            )

    # Time

    def _run_timeline(self) -> None:
        """Advance through the scenario; at each time, run the steps, then check conditions."""
        steps: dict[int, list[Step]] = {}  # by time
        for step in self.scenario.steps:
            steps.setdefault(step.time_us, []).append(step)
        times = sorted({*steps, *self.expectations.times_us(), self.scenario.end_us})
        for time_us, next_us in itertools.zip_longest(times, times[1:]):
            self.world.next_step_us = min((at for at in steps if at >= time_us), default=NEVER_US)
            if not self._advance_to(time_us):
                break
            self._run_steps(steps.get(time_us, []))
            self.expectations.check(time_us, next_us)
        self.world.next_step_us = NEVER_US
        self.expectations.check_at_end()

    def _advance_to(self, time_us: int) -> bool:
        """Wait until ``time_us`` while checking conditions. Return False if the run ends first."""
        while self._outcome.succeeded:
            if time_us > self.scenario.end_us and not self.expectations.times_us():
                break
            left_s = (time_us - self.world.now_us) / US_PER_S
            self._operator.wait(min(left_s, POLL_S))
            if self.world.now_us >= time_us:
                return True
            # What is due at ``time_us`` must wait for the steps of that time.
            self.expectations.check(min(self.world.now_us, time_us - 1))
        return False

    def wait_for(self, failure_reason: Callable[[], str], seconds: float) -> str:
        """Poll ``failure_reason`` for up to ``seconds`` until it is ""; return its last result.

        A violation ends the wait, with the result "".
        """
        outcome = self._outcome
        return self._operator.wait_for(
            lambda: failure_reason() if outcome.succeeded else "", seconds
        )

    def _show_progress(self) -> None:
        if self._setup.on_progress is not None:
            self._setup.on_progress(
                f"{self.world.now_us / US_PER_S:.0f} of {self.scenario.end_us / US_PER_S:g} s: "
                f"{sum(map(self.is_up, self.processes))} of {len(self.processes)} servers running, "
                f"{self.count('acked')} writes acknowledged"
            )
            self.loop.call_later(_PROGRESS_S, self._show_progress)

    # Steps

    def _run_steps(self, steps: Sequence[Step]) -> None:
        """Run the scenario steps that are due at the same time.

        Consecutive starts run together, and so do consecutive commands on one connection.
        """
        resolved = (resolve_primaries(self, step.action) for step in steps)
        actions = [each for each in resolved if each is not None]
        # A server's counters must be read while it can still answer.
        self.count_syncs(
            each.name
            for each in actions
            if isinstance(each, ServerAction) and each.spec.stops_replies
        )
        for _, batch in itertools.groupby(actions, _batch_key):
            self._run_batch(list(batch))

    def _run_batch(self, actions: Sequence[Action]) -> None:
        """Carry out actions that have the same ``_batch_key``, with the clock stopped."""
        for action in actions:
            self._note("fault", str(action))
            self.step(str(action))
        pipeline = [each for each in actions if isinstance(each, Command) and each.actor]
        with self.world.stopped():
            if pipeline:
                self.send(pipeline)
                return
            if isinstance(actions[0], ClusterAction):
                self._await_procedures(_OPERATION_S)  # In the simulator they have ended by now.
            for action in actions:
                self._operator.apply(action)
            self.await_starts()

    def _await_procedures(self, seconds: float) -> None:
        self.wait_for(lambda: "busy" if self._operator.procedures else "", seconds)

    def _on_failure(self, action: Action, why: str) -> None:
        self.remark(f"{action}: stopped: {why}")

    def send(self, commands: Sequence[Command]) -> None:
        """Send commands with the same node and actor in one piece, and store their replies."""
        name = commands[0].name
        if self.is_up(name):
            requests = [self.arguments(each.argv) for each in commands]
            on_reply = partial(self._on_reply, commands)
            self._operator.send(name, requests, on_reply, commands[0].actor)
        else:
            for each in commands:
                self._outcome.refused(self.world.now_us, name, each.argv, f"{name} is down")

    def _on_reply(self, commands: Sequence[Command], index: int, raw: Reply) -> None:
        command = commands[index]
        reply = self.network.addresses.as_simulated(raw)
        self._note("ask", command.name, " ".join(command.argv), show_reply(command.argv, reply))
        if command.label:
            self._replies[command.label] = reply
        elif isinstance(reply, Failure):
            self._outcome.refused(self.world.now_us, command.name, command.argv, reply)

    # Conditions

    def count(self, what: Measure, name: str = "") -> int | str:
        """Return the counter ``what``, or a string that explains why there is nothing to count."""
        clients = [each for each in self.clients if name in ("", each.name)]
        if (found := client_count(what, clients, self.world.now_us)) is not None:
            return found
        if what not in CLIENT_COUNTERS:
            return self.count_syncs(self.scenario.nodes)[what]
        return self._count_lost(clients, only_confirmed=what == "lost-confirmed")

    def _count_lost(self, clients: Sequence[SimClient], *, only_confirmed: bool) -> int | str:
        total = 0
        for client in clients:
            lost = lost_writes(self, client)
            if lost is None:
                return NO_PRIMARY.format(client.name)
            for each in lost:
                total += (each.confirmed or 0) if only_confirmed else len(each.numbers)
        return total if any(client.ledger.acknowledged for client in clients) else NOTHING_ACKED

    def labelled(self, label: str) -> Reply:
        """Return the reply that an earlier command stored under ``label``. Raises KeyError."""
        return self._replies[label]

    # Called by the clients when a server replies

    def mark(self, endpoint: Any) -> ReplyPosition:
        """Return the replying server and the time. The offset of a real server is unknown."""
        return ReplyPosition(endpoint.host.name, self.world.now_us, "", 0)

    def on_wait(self, client: SimClient, node: str, number: int, count: int) -> None:
        """Do nothing: WAIT cannot be checked, since the data of real replicas is not visible."""

    # The result

    def remark(self, text: str) -> None:
        """Add a remark for the user to the run's result, prefixed with the current time."""
        self._outcome.remarks.append(f"at {self.world.now_us / US_PER_S:.3f}s {text}")

    def _note(self, *what: Any) -> None:
        self._trace.add(self.world.now_us, *what)

    def _report(self, kind: str, text: str, line: int = 0) -> None:
        self._outcome.violations.append(Violation(kind, text, self.world.now_us, line))
        self._note("fail", kind, text)

    def fail(self, expectation: Expectation, reason: str) -> None:
        """Report an expectation that does not hold, which ends the run."""
        self._report("expectation", f"{show_expectation(expectation)}: {reason}", expectation.line)

    def _report_lab_error(self, error: object) -> None:
        self._report("lab", f"internal error in the lab: {error!r}")

    def _collect_results(self) -> None:
        """Make the last checks and collect all results, also after a violation."""
        self.expectations.remark_on_undecided()
        self._check_clients_and_servers()
        self.world.end()
        self.network.disconnect_clients()  # no write is acknowledged while the others are counted
        self._collect_counts()

    def _check_clients_and_servers(self) -> None:
        exempt = self.scenario.exempt_from_final_checks()
        if self._outcome.succeeded:
            for client in self.clients:
                if client.problem() and client.name not in exempt:
                    self._report("client", client.problem())
        for name, process in self.processes.items():
            if process.has_failed and name not in exempt:
                self._report("down", f"{name} exited unexpectedly: {exit_reason(process)}")
            defects = [line for line in process.read_log().splitlines() if BUG_REPORT in line]
            if defects:
                self._report("defect", f"{name}: {defects[0]}")

    def _collect_counts(self) -> None:
        outcome = self._outcome
        lost = []
        for client in self.clients:
            found = lost_writes(self, client)
            if found is None:
                self.has_unchecked_writes = True
                outcome.remarks.append(NO_PRIMARY.format(client.name))
            else:
                lost += found
        outcome.lost = lost
        outcome.counters = {
            **self.count_syncs(self.scenario.nodes),
            "acked": int(self.count("acked")),
            "lost-writes": sum(len(each.numbers) for each in lost),
        }


def _down_from_the_start(scenario: Scenario) -> set[str]:
    """Return the servers that a step ends at time 0. They are not started at all."""
    first = (step.action for step in scenario.steps if step.time_us == 0)
    return {str(each.node) for each in first if isinstance(each, Kill | PowerOff)}


def _batch_key(action: Action) -> object:
    """Return what consecutive actions must share to run together: the connection or the verb."""
    return (action.node, action.actor) if isinstance(action, Command) else type(action)
