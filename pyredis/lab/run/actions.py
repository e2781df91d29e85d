"""Carries out the actions of a scenario in the simulator.

Each family of actions has one ``match`` that ends in ``assert_never``, so mypy reports a verb that
has no case. ``testbed/actions.py`` does the same on real processes.
"""

from typing import TYPE_CHECKING, Final, assert_never

from pyredis.lab.nodes.node import ProcessState, SimNode
from pyredis.lab.nodes.server import SimDataNode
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
from pyredis.lab.scenario.actions.targets import name_of, names_of
from pyredis.lab.scenario.move import move
from pyredis.lab.scenario.network_settings import configure_network
from pyredis.lab.scenario.switch import switch
from pyredis.lab.world.world import US_PER_MS
from pyredis.protocol.client.replies import Reply, show

if TYPE_CHECKING:
    from pyredis.lab.run.simulation import Simulation

_EXIT_POLL_US: Final = 100 * US_PER_MS
_DEFAULT_SYNC_US: Final = 100


def apply_action(run: Simulation, action: Action) -> None:
    """Begin an action whose primaries are resolved, unless its server is in the wrong state."""
    if (
        isinstance(action, ServerAction)
        and run.servers[action.name].state not in action.spec.acts_on
    ):
        return
    if isinstance(action, ProcessAction):
        _apply_to_process(run, run.servers[action.name], action)
    elif isinstance(action, DiskAction):
        _apply_to_disk(run, run.servers[action.name], action)
    elif isinstance(action, HostAction):
        _apply_to_host(run, run.servers[action.name], action)
    elif isinstance(action, NetworkAction):
        _apply_to_network(run, action)
    elif isinstance(action, OperatorAction):
        _operate(run, action)
    elif isinstance(action, ClusterAction):
        run.kind.operate(run, action)
    else:
        assert_never(action)


def _apply_to_process(run: Simulation, node: SimNode, action: ProcessAction) -> None:
    match action:
        case Kill():
            node.kill()
        case PowerOff():
            node.power_off()
        case Stop():
            _shut_down(run, node)
        case Start():
            node.boot()
        case Restart():
            _shut_down(run, node)
            _boot_when_down(node)
        case Pause():
            node.pause()
        case Resume():
            node.resume()
        case KillChild():
            _kill_child(node)
        case _:
            assert_never(action)


def _shut_down(run: Simulation, node: SimNode) -> None:
    """Send SHUTDOWN. A reply comes only if the server refuses."""

    def on_refusal(reply: Reply) -> None:
        run.note_refusal(node.name, ["SHUTDOWN"], show(reply))

    node.ask([b"SHUTDOWN"], on_refusal)


def _boot_when_down(node: SimNode) -> None:
    if node.state is ProcessState.DOWN:
        node.boot()
    else:
        node.world.after(_EXIT_POLL_US, _boot_when_down, node)


def _kill_child(node: SimNode) -> None:
    if isinstance(node, SimDataNode):  # A Sentinel saves nothing in the background.
        node.end_child()


def _apply_to_disk(run: Simulation, node: SimNode, action: DiskAction) -> None:
    match action:
        case FillDisk():
            node.record_fault()
            node.fill_disk(is_full=True)
        case FreeDisk():
            node.record_fault()
            node.fill_disk(is_full=False)
        case Erase():
            node.erase()
        case SlowDisk():
            node.record_fault()
            node.sync_us = action.duration_us or _DEFAULT_SYNC_US
        case CutWrite():
            node.state_disk.cut_in = action.operation - 1 if action.operation else None
        case CopyDisk() | RestoreDisk() | DamageSnapshot():
            run.kind.operate(run, action)
        case _:
            assert_never(action)


def _apply_to_host(run: Simulation, node: SimNode, action: HostAction) -> None:
    match action:
        case ClockJump():
            node.record_fault()
            node.clock.jump(action.offset_us)
        case Drift():
            node.clock.drift(action.ppm)
        case NewAddress():
            node.record_fault()
            run.network.readdress(node.name)
        case SlowResolver():
            _record_resolver_change(node)
            node.host.resolver.delay_us = action.duration_us
        case BreakResolver():
            _record_resolver_change(node)
            node.host.resolver.fails = True
        case RepairResolver():
            _record_resolver_change(node)
            node.host.resolver.fails = False
        case _:
            assert_never(action)


def _record_resolver_change(node: SimNode) -> None:
    """Tell the checks when a change is complete: a lookup in progress still ends in the old way."""
    resolver = node.host.resolver
    resolver.changed_us = max(resolver.changed_us, node.world.now_us + resolver.delay_us)


def _apply_to_network(run: Simulation, action: NetworkAction) -> None:
    network = run.network
    match action:
        case Partition():
            _partition(run, action)
        case Hold(sources, targets):
            network.block(names_of(sources), names_of(targets))
        case Release(sources, targets):
            network.release(names_of(sources), names_of(targets))
        case Delay(sources, targets, lag_us):
            network.delay(names_of(sources), names_of(targets), lag_us)
        case Throttle(sources, targets, bytes_per_s):
            network.throttle(names_of(sources), names_of(targets), bytes_per_s)
        case Heal():
            network.heal()
        case Cut():
            _cut(run, action)
        case SetNetwork(setting):
            configure_network(network.settings, setting)
        case _:
            assert_never(action)


def _partition(run: Simulation, action: Partition) -> None:
    run.network.block(names_of(action.sources), names_of(action.targets))
    if not action.is_one_way:
        run.network.block(names_of(action.targets), names_of(action.sources))


def _cut(run: Simulation, action: Cut) -> None:
    peers = run.host_names() if action.peer is None else [name_of(action.peer)]
    for peer in peers:
        run.network.cut(name_of(action.host), peer)


def _operate(run: Simulation, action: OperatorAction) -> None:
    match action:
        case Command():
            run.send(action)
        case Switch():
            procedure = switch(run, run.scenario.kind, action.name, run.ip_and_port)
            run.operator.perform(action, procedure)
        case Move():
            run.operator.perform(action, move(run, action.slots, action.name))
        case TimeOut():
            run.kind.operate(run, action)
        case PauseActor() | ResumeActor():
            pass
        case _:
            assert_never(action)
