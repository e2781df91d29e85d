"""Carries out the actions of scenarios on real processes, for ``lab run --real`` and ``up``.

Each family of actions has one ``match`` that ends in ``assert_never``, so mypy reports a verb that
has no case. ``lab/run/actions.py`` does the same in the simulator.

Some actions take time: a procedure such as ``switch``, or a ``restart``, which has to see the old
process end. These continue while the caller waits.
"""

import asyncio
import contextlib
import itertools
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Final, assert_never

from pyredis.lab.scenario.actions import Action
from pyredis.lab.scenario.actions.base import ServerAction
from pyredis.lab.scenario.actions.cluster import ClusterAction
from pyredis.lab.scenario.actions.disk import (
    CopyDisk,
    CutWrite,
    DamageSnapshot,
    DiskAction,
    Erase,
    FillDisk,
    FreeDisk,
    RestoreDisk,
    SlowDisk,
)
from pyredis.lab.scenario.actions.host import (
    BreakResolver,
    ClockJump,
    Drift,
    HostAction,
    NewAddress,
    RepairResolver,
    SlowResolver,
)
from pyredis.lab.scenario.actions.network import (
    Cut,
    Delay,
    Heal,
    Hold,
    NetworkAction,
    Partition,
    Release,
    SetNetwork,
    Throttle,
)
from pyredis.lab.scenario.actions.operator import (
    Command,
    Move,
    OperatorAction,
    PauseActor,
    ResumeActor,
    Switch,
    TimeOut,
)
from pyredis.lab.scenario.actions.process import (
    Kill,
    KillChild,
    Pause,
    PowerOff,
    ProcessAction,
    Restart,
    Resume,
    Start,
    Stop,
)
from pyredis.lab.scenario.actions.targets import names_of
from pyredis.lab.scenario.move import move
from pyredis.lab.scenario.network_settings import configure_network
from pyredis.lab.scenario.procedure import WAIT_MS, Procedure, RunningProcedure, arguments
from pyredis.lab.scenario.switch import switch
from pyredis.lab.world.world import US_PER_S
from pyredis.protocol.client.replies import NO_ANSWER, Reply
from pyredis.testbed import cluster
from pyredis.testbed.group import DirectConnection, ObservedGroup

if TYPE_CHECKING:
    from pyredis.testbed.run import RealRun

POLL_S: Final = 0.1
_PROCEDURE_POLL_S: Final = 0.005


class Operator:
    """The actions on one group that are in progress."""

    def __init__(
        self,
        group: ObservedGroup,
        on_failure: Callable[[Action, str], None],
        run: RealRun | None = None,
    ) -> None:
        """``on_failure`` is called with an action that could not be completed, and the reason.

        ``run`` is needed for the actions that only scenarios have.
        """
        self.procedures: deque[Iterator[None]] = deque()
        self._group = group
        self._on_failure = on_failure
        self._run = run
        self._connections: dict[tuple[str, str], DirectConnection] = {}  # by node and actor
        self._commands: set[asyncio.Task[None]] = set()  # commands that await replies
        self._restarting: set[str] = set()  # servers to start as soon as they have exited
        self._scheduled: list[tuple[float, Action]] = []  # each with its time on the loop's clock

    def close(self) -> None:
        """Close the connections of the actors."""
        for connection in self._connections.values():
            connection.close()

    def apply(self, action: Action) -> None:
        """Begin an action whose primaries are resolved, unless its server is in the wrong state.

        Raises StartError.
        """
        if isinstance(action, ServerAction) and not self._has_effect(action):
            return
        if isinstance(action, ProcessAction):
            self._apply_to_process(action.name, action)
        elif isinstance(action, DiskAction | HostAction):
            self._apply_to_host(action.name, action)
        elif isinstance(action, NetworkAction):
            self._apply_to_network(action)
        elif isinstance(action, OperatorAction):
            self._operate(action)
        elif isinstance(action, ClusterAction):
            self._perform(action, cluster.plan(self._scenario_run, action))
        else:
            assert_never(action)

    def apply_later(self, delay_us: int, action: Action) -> None:
        """Apply an action after a delay, as the second part of a fault that ends by itself."""
        self._scheduled.append((self._group.loop.time() + delay_us / US_PER_S, action))

    @property
    def is_busy(self) -> bool:
        """Whether a procedure is running, or an action waits for its time."""
        return bool(self.procedures or self._scheduled)

    def wait(self, seconds: float) -> None:
        """Wait for ``seconds``, and continue the actions in progress. Raises StartError."""
        group = self._group
        end_s = group.loop.time() + seconds
        while self.procedures:  # They take turns, and one that has ended is not queued again.
            with contextlib.suppress(StopIteration):
                procedure = self.procedures.popleft()
                next(procedure)
                self.procedures.append(procedure)
            if group.loop.time() >= end_s:
                break
        group.sleep(end_s - group.loop.time())
        for due_s, action in list(self._scheduled):
            if due_s <= group.loop.time():
                self._scheduled.remove((due_s, action))
                self.apply(action)
        exited = [name for name in self._restarting if not group.is_up(name)]
        for name in exited:
            self._restarting.remove(name)
            group.launch(name)
        group.await_starts()

    def wait_for(self, obstacle: Callable[[], str], seconds: float) -> str:
        """Wait for up to ``seconds`` until ``obstacle`` returns ""; return its last result."""
        loop = self._group.loop
        end_s = loop.time() + seconds
        while (reason := obstacle()) and loop.time() < end_s:
            self.wait(min(POLL_S, end_s - loop.time()))
        return reason

    @property
    def _scenario_run(self) -> RealRun:
        assert self._run is not None, "an action that needs a scenario must be SCENARIOS_ONLY"
        return self._run

    def _has_effect(self, action: ServerAction) -> bool:
        if isinstance(action, Start) and self._group.processes[action.name].is_stopping:
            return True  # A real shutdown takes longer than the scenario has allowed for.
        return self._group.state_of(action.name) in action.spec.acts_on

    # The families of actions

    def _apply_to_process(self, name: str, action: ProcessAction) -> None:
        group = self._group
        match action:
            case Kill():
                group.kill(name)
            case PowerOff():
                self._scenario_run.power_off(name)
            case Stop():
                self._shut_down(action)
            case Start():
                self._start_when_down(name)
            case Restart():
                self._restart(action)
            case Pause():
                group.pause(name)
            case Resume():
                group.resume(name)
            case KillChild():
                self._scenario_run.server(name).kill_child()
            case _:
                assert_never(action)

    def _apply_to_host(self, name: str, action: DiskAction | HostAction) -> None:
        match action:
            case FillDisk():
                self._scenario_run.server(name).fill_disk(is_full=True)
            case FreeDisk():
                self._scenario_run.server(name).fill_disk(is_full=False)
            case Erase():
                self._scenario_run.server(name).erase()
            case (
                SlowDisk()
                | CutWrite()
                | CopyDisk()
                | RestoreDisk()
                | DamageSnapshot()
                | ClockJump()
                | Drift()
                | NewAddress()
                | SlowResolver()
                | BreakResolver()
                | RepairResolver()
            ):
                raise NotImplementedError(action.spec.runs_on.why_not_real)
            case _:
                assert_never(action)

    def _apply_to_network(self, action: NetworkAction) -> None:
        match action:
            case Partition() | Hold() | Release() | Delay() | Heal():
                self._group.change_routes(action)
            case Throttle():
                raise NotImplementedError(action.spec.runs_on.why_not_real)
            case Cut():
                self._group.cut(*names_of(action.hosts()))
            case SetNetwork(setting):
                configure_network(self._scenario_run.network.settings, setting)
            case _:
                assert_never(action)

    def _operate(self, action: OperatorAction) -> None:
        group = self._group
        match action:
            case Command():  # ``up`` sends its commands itself, since they may block.
                self._scenario_run.send([action])
            case Switch():
                self._perform(action, switch(group, group.kind, action.name, group.ip_and_port))
            case Move():
                self._perform(action, move(group, action.slots, action.name))
            case TimeOut():
                raise NotImplementedError(action.spec.runs_on.why_not_real)
            case PauseActor() | ResumeActor():
                pass
            case _:
                assert_never(action)

    # Processes

    def _start_when_down(self, name: str) -> None:
        if self._group.is_up(name):
            self._restarting.add(name)
        else:
            self._group.launch(name)

    def _restart(self, action: Restart) -> None:
        if self._group.is_up(action.name):
            self._restarting.add(action.name)
            self._shut_down(action)
        else:
            self._group.launch(action.name)

    def _shut_down(self, action: ProcessAction) -> None:
        """Send SHUTDOWN. A reply comes only if the server refuses."""
        name = action.name
        process = self._group.processes[name]

        def on_refusal(_: int, reply: Reply) -> None:
            process.is_stopping = False
            self._restarting.discard(name)
            self._on_failure(action, f"{name} refuses to shut down: {reply}")

        process.is_stopping = True
        self.send(name, [["SHUTDOWN"]], on_refusal)

    # Commands

    def send(
        self,
        name: str,
        requests: Sequence[Sequence[str]],
        on_reply: Callable[[int, Reply], None],
        actor: str = "",
    ) -> None:
        """Send requests to a node, and pass on each reply with its index.

        The connection of an ``actor`` stays open. The next action should follow the replies, but a
        command may block, so the wait for them is short.
        """
        loop = self._group.loop
        connection = DirectConnection(self._group.processes[name].target)
        if actor:
            connection = self._connections.setdefault((name, actor), connection)

        async def ask() -> None:
            indexes = itertools.count()
            with contextlib.nullcontext() if actor else contextlib.closing(connection):
                async for reply in connection.ask(requests):
                    if reply is not NO_ANSWER:
                        on_reply(next(indexes), reply)

        task = loop.create_task(ask())
        self._commands.add(task)
        task.add_done_callback(self._on_answered)
        loop.run_until_complete(asyncio.wait([task], timeout=POLL_S))

    def _on_answered(self, task: asyncio.Task[None]) -> None:
        self._commands.remove(task)
        if not task.cancelled():
            task.result()  # pass a bug to the loop's exception handler

    # Procedures

    def _perform(self, action: Action, procedure: Procedure) -> None:
        """Begin the procedure for an action."""
        self.procedures.append(self._steps_of(RunningProcedure(action, procedure)))

    def _steps_of(self, job: RunningProcedure) -> Iterator[None]:
        """Run a procedure, and yield after each of its commands."""
        group = self._group
        reply: Reply = None
        while (request := job.advance(reply)) is not None:
            reply = None
            if request:
                node, *commands = request
                *_, reply = group.ask_all(node, list(map(arguments, commands)))
            else:
                until_s = group.loop.time() + WAIT_MS / 1000
                while group.loop.time() < until_s:
                    group.sleep(_PROCEDURE_POLL_S)  # the proxies and the clients must run
                    yield
            yield
        if job.error:
            self._on_failure(job.action, job.error)
