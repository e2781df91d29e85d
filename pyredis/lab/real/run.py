"""One run of a scenario on real processes and sockets, in real time.

Each server is a process: pyredis, or any program that takes redis-server's arguments. Clients,
steps and conditions are those of the simulator, in the same order. Faults that cannot be injected
into a process are refused (``check_possible``), and checks that cannot be made are named in the
result.

A scenario's times assume that servers need no CPU time. So the scenario's clock is stopped
(``world.py``) while a server starts, and while the lab waits for a condition that is late. The
grace period ``--patience`` limits that wait, and the result says how late each condition was.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import re
import signal
import sys
import tempfile
import threading
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Final, cast

from pyredis.base.system import IS_LINUX
from pyredis.lab.checks.outcome import Outcome, Violation
from pyredis.lab.clients.client import NEVER_US, ReplyPosition, SimClient
from pyredis.lab.clients.counters import client_count
from pyredis.lab.real import cluster
from pyredis.lab.real.addresses import HOSTS_MAX, PORT, RealAddresses
from pyredis.lab.real.ledgers import lost_writes
from pyredis.lab.real.network import RealNetwork
from pyredis.lab.real.processes import DirectConnection
from pyredis.lab.real.servers import CONFIG_FILE, START_S, Servers
from pyredis.lab.real.world import RealWorld
from pyredis.lab.scenario.expect import NOTHING_ACKED, check_condition
from pyredis.lab.scenario.faults import draw_faults
from pyredis.lab.scenario.groups import resolve_target
from pyredis.lab.scenario.model import CLIENT_COUNTERS, OPERATIONS, Expectation, Scenario, Step
from pyredis.lab.scenario.procedure import WAIT_MS, Procedure, RunningProcedure, arguments
from pyredis.lab.scenario.render import render, show_action, show_expectation
from pyredis.lab.scenario.shards import disagreement
from pyredis.lab.scenario.switch import switch
from pyredis.lab.simulator import KINDS
from pyredis.lab.world.network import SimNetwork
from pyredis.lab.world.trace import Trace, show_reply
from pyredis.lab.world.world import US_PER_S, World
from pyredis.local import PYREDIS, StartError
from pyredis.protocol.client.replies import NO_ANSWER, Failure, Reply

_UNSUPPORTED: Final = {
    "clock": "all processes have the same clock",
    "drift": "all processes have the same clock",
    "slow-disk": "the disk cannot be slowed down",
    "cut-write": "the disk cannot lose power",
    "new-address": "a process keeps the address that it listens on",
    **dict.fromkeys(
        ("slow-resolver", "break-resolver", "repair-resolver"), "the hosts have no names"
    ),
}
_SIMULATOR_ONLY: Final = (
    "unexplained-writes",
    "unavailable-writes",
    "split-writes",
    "checks",
    "settled",
)
"""Conditions that only the simulator can evaluate."""
_REPLICA_DIRECTIVES: Final = ("replicaof", "slaveof")
_STOPPING_ACTIONS: Final = ("kill", "power-off", "stop", "restart", "pause")
"""The actions before which a server's sync counters are read."""
_POLL_S: Final = 0.1
_PROGRESS_S: Final = 5.0
_HANDSHAKE_S: Final = 10.0
_OPERATION_S: Final = 10.0
_OPERATION_POLL_S: Final = 0.005
_NO_PRIMARY: Final = "cannot check the writes of {}: no primary is reachable"


class SimulationOnlyError(Exception):
    """The scenario needs a feature that only the simulator has."""


@dataclass(frozen=True, slots=True)
class Setup:
    """The options for running a scenario on real processes."""

    programs: Mapping[str, Sequence[str]] = field(default_factory=dict)  # by host name
    keep: Path | None = None  # the directory in which to keep the servers' files
    patience_s: float = 0.0
    on_progress: Callable[[str], None] | None = None  # called with a status every few seconds
    on_start: Callable[[RealRun], None] | None = None  # called before the first server starts
    environment: Mapping[str, str] = field(default_factory=dict)  # added to that of the servers


def check_possible(scenario: Scenario) -> None:
    """Raise SimulationOnlyError, with the reason, if the scenario cannot run on real processes."""
    if not IS_LINUX:
        raise SimulationOnlyError("real processes need Linux, where all of 127.0.0.0/8 can be used")
    if len(scenario.servers) + len(scenario.loads) > HOSTS_MAX:
        raise SimulationOnlyError(f"real processes support at most {HOSTS_MAX} servers and clients")
    if re.search(r"\{\w+\.(ip6|host\}\.)", render(scenario)):
        raise SimulationOnlyError(
            "the hosts of real processes have neither names nor IPv6 addresses"
        )
    for step in scenario.steps:
        what, why = step.words[0], _UNSUPPORTED.get(step.words[0])
        if "announce-hostnames" in step.words:
            what, why = "announce-hostnames", "the hosts have no names that could be resolved"
        if why:
            place = f"line {step.line}" if step.line else "random faults"
            raise SimulationOnlyError(
                f"{place}: {what!r} is not supported on real processes: {why}"
            )


def run_real(scenario: Scenario, seed: int, setup: Setup, trace: Trace | None = None) -> Outcome:
    """Run a scenario on real processes, and kill them all however the run ends.

    Raises SimulationOnlyError, or StartError or OSError if the run cannot begin.
    """
    scenario = draw_faults(scenario, seed)
    check_possible(scenario)
    trace = trace or Trace()
    with contextlib.ExitStack() as stack:
        folder = setup.keep or stack.enter_context(tempfile.TemporaryDirectory("", "pyredis-lab-"))
        addresses = stack.enter_context(contextlib.closing(RealAddresses(scenario)))
        loop = stack.enter_context(asyncio.Runner(loop_factory=asyncio.new_event_loop)).get_loop()
        if threading.current_thread() is threading.main_thread():
            for number in (signal.SIGTERM, signal.SIGHUP):
                loop.add_signal_handler(number, sys.exit, 128 + number)
        run = RealRun(scenario, seed, setup, trace, loop, addresses)
        stack.callback(run.close)
        for name in scenario.servers:
            process = run.add(
                name, Path(folder, name), setup.programs.get(name, PYREDIS), setup.environment
            )
            stack.callback(process.close)
        if setup.on_start is not None:
            setup.on_start(run)
        outcome = run.run()
    outcome.trace_hash = trace.digest()
    return outcome


class RealRun(Servers):
    """A run of a scenario on real processes. It implements ``RunQueries``."""

    def __init__(
        self,
        scenario: Scenario,
        seed: int,
        setup: Setup,
        trace: Trace,
        loop: asyncio.AbstractEventLoop,
        addresses: RealAddresses,
    ) -> None:
        super().__init__(scenario, RealNetwork(loop, addresses, seed, self._note))
        self.world = RealWorld(loop, seed)
        self.setup = setup
        self.seed = seed
        self._trace = trace
        self._outcome = Outcome(seed, scenario)
        self.clients: list[SimClient] = []
        self._replies: dict[str, Reply] = {}
        self._connections: dict[str, DirectConnection] = {}  # named connections, such as a/me
        self._commands: set[asyncio.Task[None]] = set()  # commands that await replies
        self._operations: deque[Iterator[None]] = deque()
        self._restarting: set[str] = set()  # servers to start as soon as they have exited
        self._undecided = [
            each for each in scenario.expectations if each.words[0] not in _SIMULATOR_ONLY
        ]
        self._outcome.remarks += (
            f"cannot be checked on real processes: {show_expectation(each)}"
            for each in scenario.expectations
            if each not in self._undecided
        )
        loop.set_exception_handler(
            lambda _, context: self._report_lab_error(
                context.get("exception") or context["message"]
            )
        )

    def run(self) -> Outcome:
        """Run the scenario to its end, or to the first violation. Raises StartError, OSError."""
        with self.world.stopped():
            self._show_progress()
            self._start_servers()
            self._start_clients()
        try:
            self._run_timeline()
        except StartError as error:
            self._report("start", str(error))
        except Exception as error:
            self._report_lab_error(error)
        with self.world.stopped():
            self._collect_results()
        return self._outcome

    def close(self) -> None:
        """Close all connections."""
        self.world.end()
        self.network.close()
        for connection in self._connections.values():
            connection.close()

    # Startup

    def _start_servers(self) -> None:
        """Start primaries first and Sentinels last, so that a slow start causes no failover."""
        scenario = self.scenario
        for words in scenario.network:
            self.network.settings.set(words)
        for name in scenario.servers:
            self._install(name, is_first=True)
        members = [name for shard in scenario.shards for name in shard]
        replicas = [name for shard in scenario.shards for name in shard[1:]] + [
            each.node for each in scenario.config if each.text.split()[0] in _REPLICA_DIRECTIVES
        ]
        for names in ([name for name in scenario.nodes if name not in replicas], replicas):
            is_complete = self._start_together(names)
            if (
                members
                and is_complete
                and (why := self._await(lambda: disagreement(self, members)))
            ):
                raise StartError(f"the cluster did not form: {why}")
        if scenario.sentinels:  # Redis' Sentinel looks for new replicas only every ten seconds
            self._await(lambda: self._unconnected(replicas), _HANDSHAKE_S)
            self._start_together(scenario.sentinels)

    def _install(self, name: str, is_first: bool) -> None:
        files = cluster.initial_files(self, name) if is_first else {}
        self.processes[name].install({CONFIG_FILE: self.configuration(name), **files})

    def _start_together(self, names: Sequence[str]) -> bool:
        """Start these servers, except any that the scenario kills at time 0.

        Return whether the scenario kills no server at time 0.
        """
        steps = (step.words for step in self.scenario.steps if not step.time_us)
        absent = {words[1] for words in steps if words[0] in ("kill", "power-off")}
        names = [name for name in names if name not in absent]
        for name in names:
            self.launch(name)
        self.await_starts()
        for name in itertools.filterfalse(self.is_up, names):
            raise self.start_error(name)
        return not absent

    def _unconnected(self, replicas: Sequence[str]) -> str:
        states = {name: self.info(name, "replication") for name in replicas}
        return " ".join(
            name for name, state in states.items() if state.get("master_link_status") == "down"
        )

    def _start_clients(self) -> None:
        kind, world, network = (
            KINDS[self.scenario.kind],
            cast(World, self.world),
            cast(SimNetwork, self.network),
        )
        for load in self.scenario.loads:
            make = kind.client if load.uses_discovery else SimClient
            self.clients.append(make(world, network, self._trace, load, PORT, self))

    # Time

    def _run_timeline(self) -> None:
        """Advance through the scenario; at each time, run the steps, then check conditions."""
        end_us = self.scenario.end_us
        spans = [_span(each) for each in self._undecided if each.time_us is not None]
        steps: dict[int, list[Step]] = {at: [] for at in itertools.chain([end_us], *spans)}
        for step in self.scenario.steps:
            steps.setdefault(step.time_us, []).append(step)
        for time_us in sorted(steps):
            coming = (at for at in steps if at >= time_us and steps[at])
            self.world.next_step_us = min(coming, default=NEVER_US)
            if not self._advance_to(time_us):
                break
            self._run_steps(steps[time_us])
            self._check(time_us)
        self.world.next_step_us = NEVER_US
        last, self._undecided = self._undecided, []
        while last and self._outcome.succeeded:
            each = last.pop(0)
            self._await(partial(self._failure_reason, each), (each.within_us or 0) / US_PER_S)
            self._decide(each)
        self._undecided = last

    def _advance_to(self, time_us: int) -> bool:
        """Wait until ``time_us`` while checking conditions. Return False if the run ends first."""
        while self._outcome.succeeded:
            is_open = any(each.time_us is not None for each in self._undecided)
            if time_us > self.scenario.end_us and not is_open:
                break
            left_s = (time_us - self.world.now_us) / US_PER_S
            self._wait(min(left_s, _POLL_S))
            if self.world.now_us >= time_us:
                return True
            self._check(min(self.world.now_us, time_us - 1))
        return False

    def _wait(self, seconds: float) -> None:
        """Wait for ``seconds`` of real time, advancing operator actions and pending restarts."""
        end_s = self._loop.time() + seconds
        while self._operations:
            with contextlib.suppress(StopIteration):
                operation = self._operations.popleft()
                next(operation)
                self._operations.append(operation)
            if self._loop.time() >= end_s:
                break
        self.sleep(end_s - self._loop.time())
        for name in list(itertools.filterfalse(self.is_up, self._restarting)):
            self._restarting.remove(name)
            self.launch(name)
        with self.world.stopped():
            self.await_starts()

    def _await(self, failure_reason: Callable[[], str], seconds: float = START_S) -> str:
        """Poll ``failure_reason`` for up to ``seconds`` until it is ""; return its last result."""
        end_s = self._loop.time() + seconds
        while (
            (reason := failure_reason()) and self._loop.time() < end_s and self._outcome.succeeded
        ):
            self._wait(min(_POLL_S, end_s - self._loop.time()))
        return reason

    def _show_progress(self) -> None:
        if self.setup.on_progress is not None:
            self.setup.on_progress(
                f"{self.world.now_us / US_PER_S:.0f} of {self.scenario.end_us / US_PER_S:g} s: "
                f"{sum(map(self.is_up, self.processes))} of {len(self.processes)} servers running, "
                f"{self.count('acked')} writes acknowledged"
            )
            self._loop.call_later(_PROGRESS_S, self._show_progress)

    # Steps

    def _run_steps(self, steps: Sequence[Step]) -> None:
        """Run the scenario steps that are due at the same time.

        Consecutive starts run together, and so do consecutive commands on one connection.
        """

        def batch(words: tuple[str, ...]) -> tuple[str, ...]:
            return words[: 2 if words[0] == "command" else 1]

        taken = [words for step in steps if (words := resolve_target(self, step.words))]
        self.count_syncs(words[1] for words in taken if words[0] in _STOPPING_ACTIONS)
        for (verb, *place), group in itertools.groupby(taken, batch):
            actions = list(group)
            for words in actions:
                self._note("fault", show_action(words))
            with self.world.stopped():
                if place and "/" in place[0]:
                    self._send(place[0], [(words[2], words[3:]) for words in actions])
                    continue
                if verb in OPERATIONS:  # in the simulator, earlier procedures have ended by now
                    self._await(lambda: "in progress" if self._operations else "", _OPERATION_S)
                for words in actions:
                    self._run_action(*words)
                self.await_starts()

    def _run_action(self, verb: str, *args: str) -> None:
        network = self.network
        if verb == "command":
            self._send(args[0], [(args[1], args[2:])])
        elif verb in ("partition", "block"):
            network.block(args[0].split(","), args[1].split(","))
            if verb == "partition":
                network.block(args[1].split(","), args[0].split(","))
        elif verb == "delay":
            network.delay(args[0].split(","), args[1].split(","), int(args[2]))
        elif verb == "release":
            network.release(args[0].split(","), args[1].split(","))
        elif verb == "heal":
            network.heal()
        elif verb == "cut":
            network.cut(*args)
        elif verb == "network":
            network.settings.set(args)
        elif verb == "switch":
            procedure = switch(self, self.scenario.kind, args[0], self.ip_and_port)
            self._operations.append(self._perform((verb, *args), procedure))
        elif verb in OPERATIONS:
            procedure = cluster.plan(self, (verb, *args))
            self._operations.append(self._perform((verb, *args), procedure))
        else:
            self._apply_to_server(verb, args[0])

    def ip_and_port(self, name: str) -> str:
        """Return a node's ``IP port``, for use as two arguments of a command."""
        return f"{self.network.host(name).address} {PORT}"

    def _perform(self, words: tuple[str, ...], procedure: Procedure) -> Iterator[None]:
        """Run the procedure for the action ``words``, yielding after each command."""
        job = RunningProcedure(words, procedure)
        reply: Reply = None
        while (request := job.advance(reply)) is not None:
            reply = None
            if request:
                node, *commands = request
                *_, reply = self.ask_all(node, list(map(arguments, commands)))
            else:
                until_s = self._loop.time() + WAIT_MS / 1000
                while self._loop.time() < until_s:
                    self.sleep(_OPERATION_POLL_S)  # the proxies and the clients must run
                    yield
            yield
        if job.error:
            self.remark(job.remark)

    def _apply_to_server(self, verb: str, name: str) -> None:
        process = self.processes[name]
        if verb in ("kill", "power-off"):
            if verb == "power-off":
                self.network.unpowered.add(name)
            process.kill()
            self.network.refuse(name)
        elif verb == "start":
            if process.is_up and process.is_stopping:
                self._restarting.add(name)
            self.launch(name)
        elif verb in ("stop", "restart"):
            process.is_stopping = True
            self._send(name, [("", ["SHUTDOWN"])])
            if verb == "restart":
                self._restarting.add(name)
        elif verb in ("pause", "resume"):
            (process.pause if verb == "pause" else process.resume)()
        elif verb in ("fill-disk", "free-disk"):
            process.fill_disk(verb == "fill-disk")
        elif verb == "kill-child":
            process.kill_child()
        elif verb != "erase":
            raise NotImplementedError(verb)
        elif not process.is_up:
            self._install(name, is_first=False)

    def _send(self, place: str, commands: Sequence[tuple[str, Sequence[str]]]) -> None:
        """Send commands, and store the replies under their labels.

        The next step should follow the replies, but a command may block, so the wait is short.
        """
        name = place.partition("/")[0]
        if not self.is_up(name):
            for _, argv in commands:
                self._outcome.refused(self.world.now_us, name, argv, f"{name} is down")
            return
        requests = [self.arguments(argv) for _, argv in commands]
        connection = self.connect(name)
        if place != name:
            connection = self._connections.setdefault(place, connection)

        async def ask() -> None:
            asked = iter(commands)
            with contextlib.closing(connection) if place == name else contextlib.nullcontext():
                async for reply in connection.ask(requests):
                    self._on_reply(name, *next(asked), self.network.addresses.as_simulated(reply))

        task = self._loop.create_task(ask())
        self._commands.add(task)
        task.add_done_callback(self._on_answered)
        self._loop.run_until_complete(asyncio.wait([task], timeout=_POLL_S))

    def _on_answered(self, task: asyncio.Task[None]) -> None:
        self._commands.remove(task)
        if not task.cancelled() and task.exception():
            self._report_lab_error(task.exception())

    def _on_reply(self, name: str, label: str, argv: Sequence[str], reply: Reply) -> None:
        if reply is NO_ANSWER:
            return
        self._note("ask", name, " ".join(argv), show_reply(argv, reply))
        if argv[0] == "SHUTDOWN":  # a reply means that the shutdown was refused
            self.processes[name].is_stopping = False
            self._restarting.discard(name)
        if label:
            self._replies[label] = reply
        elif isinstance(reply, Failure):
            self._outcome.refused(self.world.now_us, name, argv, reply)

    # Conditions

    def _check(self, time_us: int) -> None:
        """Evaluate the undecided expectations whose start time has been reached."""
        for each in list(self._undecided):
            if each.time_us is None or each.time_us > time_us or not self._outcome.succeeded:
                continue
            is_decided = time_us >= _span(each)[1]
            if each.until_us is not None:
                if reason := self._failure_reason(each):
                    self._fail(each, reason)
                    is_decided = True
            elif is_decided:
                self._decide(each)
            else:
                is_decided = not self._failure_reason(each)
            if is_decided:
                self._undecided.remove(each)

    def _failure_reason(self, each: Expectation) -> str:
        return check_condition(each.words, self)

    def _decide(self, each: Expectation) -> None:
        """Record whether an expectation has passed or failed, at its deadline plus a
        grace period.
        """
        due_s, reason = self._loop.time(), self._failure_reason(each)
        if not reason:
            return
        with self.world.stopped():
            patience_s = self.setup.patience_s
            if not patience_s or self._await(partial(self._failure_reason, each), patience_s):
                self._fail(each, reason)
            else:
                late_s = self._loop.time() - due_s
                self._outcome.remarks.append(f"late by {late_s:.2f} s: {show_expectation(each)}")

    def count(self, what: str, name: str = "") -> int | str:
        """Return the counter ``what``, or a string that explains why there is nothing to count."""
        clients = [each for each in self.clients if name in ("", each.name)]
        if (found := client_count(what, clients, self.world.now_us)) is not None:
            return found
        if what not in CLIENT_COUNTERS:
            return self.count_syncs(self.scenario.nodes)[what]
        total = 0
        for client in clients:
            lost = lost_writes(self, client)
            if lost is None:
                return _NO_PRIMARY.format(client.name)
            for each in lost:
                total += (each.confirmed or 0) if what == "lost-confirmed" else len(each.numbers)
        return total if any(client.acknowledged for client in clients) else NOTHING_ACKED

    def labelled(self, label: str) -> Reply:
        """Return the reply that an earlier command stored under ``label``. Raises KeyError."""
        return self._replies[label]

    # The ``Observer`` interface, used by clients

    def mark(self, endpoint: Any) -> ReplyPosition:
        """Return the name of the replying server and the time; a real server's offset is
        unknown.
        """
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

    def _fail(self, each: Expectation, reason: str) -> None:
        self._report("expectation", f"{show_expectation(each)}: {reason}", each.line)

    def _report_lab_error(self, error: object) -> None:
        self._report("lab", f"internal error in the lab: {error!r}")

    def _collect_results(self) -> None:
        """Make the last checks and collect all results, also after a violation."""
        outcome = self._outcome
        outcome.remarks += (
            f"not checked because the run stopped: {show_expectation(each)}"
            for each in self._undecided
        )
        exempt = self.scenario.exempt_from_final_checks()
        for client in self.clients if outcome.succeeded else ():
            if client.problem() and client.name not in exempt:
                self._report("client", client.problem())
        for name, process in self.processes.items():
            if process.failure and name not in exempt:
                self._report("down", f"{name} exited unexpectedly: {process.failure}")
            if defects := [
                line for line in process.read_log().splitlines() if "BUG REPORT:" in line
            ]:
                self._report("defect", f"{name}: {defects[0]}")
        self.world.end()
        self.network.disconnect_clients()  # no write is acknowledged while the others are counted
        lost = []
        for client in self.clients:
            found = lost_writes(self, client)
            lost += found or []
            if found is None:
                outcome.remarks.append(_NO_PRIMARY.format(client.name))
        outcome.lost = lost
        outcome.counters = {
            **self.count_syncs(self.scenario.nodes),
            "acked": int(self.count("acked")),
            "lost-writes": sum(len(each.numbers) for each in lost),
        }


def _span(each: Expectation) -> tuple[int, int]:
    """Return the first and last time at which a timed expectation is evaluated."""
    assert each.time_us is not None
    return each.time_us, each.until_us or each.time_us + (each.within_us or 0)
