"""Random scenarios for plain replication: each seed gives a deployment, a load and faults.

A campaign runs thousands of them. Each is short, since many short runs cover more combinations than
a few long ones. Each server has its own persistence settings. A run has three phases:

1. Faults and, in most runs, operator actions: manual failovers (FAILOVER) that may fail, rolling
   restarts, erased disks.
2. The faults are over. Within a bound that follows from the settings, each replica must have the
   data of its primary again (``lab/checks/recovery.py``), without any repair by the operator.
3. The operator gives every server a new role. Then all data must become equal, and be saved.

In one seed of twenty (17, 37, ...) the clients also use the types of ``pyredis.modules``.

``python -m tests.soak campaign`` runs them; ``--show`` prints the scenario of a seed.

Links and disks may also be slow for a while, and every twentieth seed has a replica that stays slow
(``slowness.py``).
"""

from collections.abc import Iterable, Iterator
from random import Random
from typing import Final

from pyredis.lab.clients.load import Load, Wait
from pyredis.lab.clients.workload import DEFAULT_MIX, MODULE_MIX
from pyredis.lab.scenario.actions.disk import Erase
from pyredis.lab.scenario.actions.network import Heal
from pyredis.lab.scenario.actions.operator import Command
from pyredis.lab.scenario.actions.process import Kill, Pause, Restart, Resume, Start
from pyredis.lab.scenario.comparison import Comparison
from pyredis.lab.scenario.conditions import (
    EqualData,
    EqualOffsets,
    InfoField,
    Settled,
)
from pyredis.lab.scenario.faults import draw_faults
from pyredis.lab.scenario.model import Expectation, NodeDirective, RandomFaults, Scenario, Step
from pyredis.lab.scenario.network_settings import (
    Bandwidth,
    Latency,
    NetworkSetting,
    PacketLoss,
    Window,
)
from pyredis.lab.scenario.render import with_steps
from pyredis.lab.world.world import US_PER_MS, US_PER_S, World
from tests.lab.campaigns.slowness import longest_stall_us, slow_period, slow_replica

_NAMES: Final = "abcde"
_FAULTS_FROM_US: Final = 1500 * US_PER_MS
_KINDS: Final = (
    "cut cut partition one-way kill power-off pause clock slow-disk stop promote".split()
)
_REPEATS_US: Final = (0, 3 * US_PER_S, 10 * US_PER_S)
_RECOVERY_US: Final = 60 * US_PER_S
_SYNC_US: Final = 1500 * US_PER_MS  # a retry after a second, and the sync of the few keys


def random_scenario(seed: int) -> Scenario:
    """Generate the scenario of a seed, with its faults as steps. Run it with the same seed."""
    if seed % 20 == 19:
        return slow_replica(seed)
    rng = World(seed).stream("campaign")
    count = (2, 3, 3, 3, 4, 5)[rng.randrange(6)]
    nodes = tuple(_NAMES[:count])
    end_us = rng.randrange(5, 10) * US_PER_S
    kinds = tuple(_KINDS[rng.randrange(len(_KINDS))] for _ in range(1 + rng.randrange(4)))
    faults = RandomFaults(
        kinds,
        (100 * US_PER_MS, rng.randrange(1, 4) * US_PER_S),
        _FAULTS_FROM_US,
        end_us,
        (100 * US_PER_MS, rng.randrange(1, 4) * US_PER_S),
        nodes,
    )
    config = tuple(NodeDirective(*each) for each in _config(nodes, rng))
    fault_free_us = end_us + US_PER_S // 2
    slowness = list(slow_period(seed, nodes, _FAULTS_FROM_US, end_us))
    bound_us = longest_stall_us(slowness) + _bound_us(config, count)
    scenario = Scenario(
        source=f"campaign, seed {seed}",
        title=f"campaign {seed}",
        nodes=nodes,
        config=config,
        network=tuple(_network(rng)),
        loads=tuple(_loads(nodes, rng, end_us, MODULE_MIX if seed % 20 == 17 else ())),
        faults=(faults,),
        expectations=(
            Expectation(Settled(), fault_free_us, within_us=bound_us, line=4),
            Expectation(EqualData(nodes), within_us=_RECOVERY_US, line=1),
            Expectation(EqualOffsets(nodes), within_us=_RECOVERY_US, line=2),
            *_saved(config),
        ),
        end_us=fault_free_us + bound_us + US_PER_S,
    )
    steps = [
        *_operations(nodes, rng, end_us),
        *slowness,
        *(Step(fault_free_us, Start(node)) for node in nodes),
        *_repair(nodes, rng, fault_free_us + bound_us + US_PER_S // 2),
    ]
    return with_steps(draw_faults(scenario, seed), steps)


def _bound_us(config: Iterable[NodeDirective], count: int) -> int:
    """Return the time allowed for recovery: a link timeout, then a sync at each replica level."""
    timeouts = (each.text.split() for each in config if each.text.startswith("repl-timeout "))
    return max(int(words[1]) for words in timeouts) * US_PER_S + count * _SYNC_US


def _operations(nodes: tuple[str, ...], rng: Random, end_us: int) -> Iterator[Step]:
    """Yield up to two random operator procedures that overlap with the faults."""
    operations = (_manual_failover, _manual_failover, _rolling_restart, _replace_disk)
    for _ in range(rng.randrange(3)):
        time_us = rng.randrange(_FAULTS_FROM_US, end_us - 2 * US_PER_S)
        yield from operations[rng.randrange(len(operations))](nodes, rng, time_us)


def _manual_failover(nodes: tuple[str, ...], rng: Random, time_us: int) -> Iterator[Step]:
    """Yield a FAILOVER to a replica that may stall or die; it may be forced or aborted."""
    primary, target = nodes[:2]
    timeout = "TIMEOUT", str(rng.randrange(50, 1000))
    forms = (timeout, ("TO", target, *timeout), ("TO", target, "FORCE", *timeout))
    yield Step(time_us, Command(primary, ("FAILOVER", *forms[rng.randrange(len(forms))])))
    fault, repair = rng.choice([(None, None), (Pause, Resume), (Kill, Start)])
    if fault:
        fault_us = time_us + rng.randrange(-200, 5) * US_PER_MS
        yield Step(fault_us, fault(target))
        yield Step(fault_us + rng.randrange(100, 1500) * US_PER_MS, repair(target))
    if not rng.randrange(4):
        abort_us = time_us + rng.randrange(1, 1000) * US_PER_MS
        yield Step(abort_us, Command(primary, ("FAILOVER", "ABORT")))


def _rolling_restart(nodes: tuple[str, ...], rng: Random, time_us: int) -> Iterator[Step]:
    """Yield a rolling restart, as in an upgrade, that does not wait for servers to catch up."""
    order = list(nodes)
    rng.shuffle(order)
    for node in order:
        yield Step(time_us, Restart(node))
        time_us += rng.randrange(50, 400) * US_PER_MS


def _replace_disk(nodes: tuple[str, ...], rng: Random, time_us: int) -> Iterator[Step]:
    """Yield steps that kill a random server and restart it with an empty disk."""
    node = nodes[rng.randrange(len(nodes))]
    yield Step(time_us, Kill(node))
    yield Step(time_us + 1, Erase(node))
    yield Step(time_us + rng.randrange(50, 1500) * US_PER_MS, Start(node))


def _config(nodes: tuple[str, ...], rng: Random) -> Iterator[tuple[str, str]]:
    """Yield (node, directive) pairs for a random topology and replication and disk settings."""

    def one_of(*choices: str) -> str:
        return choices[rng.randrange(len(choices))]

    for number, node in enumerate(nodes):
        if number:
            yield node, f"replicaof {{{nodes[rng.randrange(number)]}}}"
        yield node, f"repl-diskless-sync {one_of('yes', 'no')}"
        yield node, "repl-diskless-sync-delay 0"
        yield node, f"repl-diskless-load {one_of('disabled', 'on-empty-db', 'swapdb')}"
        yield node, f"repl-backlog-size {one_of('16384', '1mb')}"
        yield node, f"repl-backlog-ttl {one_of('1', '3600')}"
        yield node, f"repl-timeout {rng.randrange(2, 8)}"
        yield node, f"repl-ping-replica-period {rng.randrange(1, 4)}"
        if not rng.randrange(3):
            yield node, "appendonly yes"
            yield node, "aof-load-corrupt-tail-max-size 65536"
            yield node, f"appendfsync {one_of('always', 'everysec', 'no')}"
        if not rng.randrange(2):
            yield node, 'save ""'
        else:
            yield node, f"save {rng.randrange(1, 4)} 1"


def _saved(config: Iterable[NodeDirective]) -> Iterator[Expectation]:
    """Yield expectations that each server with save points saves, even after a wall clock jump."""
    for each in config:
        if each.text.startswith("save ") and each.text != 'save ""':
            condition = InfoField(
                each.node, "persistence", "rdb_changes_since_last_save", Comparison("==", "0")
            )
            yield Expectation(condition, within_us=_RECOVERY_US, line=3)


def _network(rng: Random) -> Iterator[NetworkSetting]:
    low_us = (50, 200, 5000)[rng.randrange(3)]
    yield Latency(low_us, low_us * rng.randrange(2, 20))
    if not rng.randrange(3):
        yield PacketLoss(rng.randrange(1, 20_000))
    if not rng.randrange(4):
        yield Bandwidth(rng.randrange(20_000, 1_000_000))
    if not rng.randrange(4):
        yield Window(rng.randrange(2_000, 100_000))


def _loads(
    nodes: tuple[str, ...], rng: Random, end_us: int, extra: tuple[str, ...]
) -> Iterator[Load]:
    """Yield one or two clients, each with random core command families and the ``extra`` ones."""
    for number in range(1 + rng.randrange(2)):
        mix = tuple(name for name in DEFAULT_MIX if rng.randrange(2))
        yield Load(
            f"w{number}",
            nodes if rng.randrange(2) else nodes[:1],
            finds_primary=True,
            interval_us=rng.randrange(50, 200) * US_PER_MS,
            # The faults may leave no time for a write, so a client must be served before them.
            start_us=rng.randrange(500) * US_PER_MS,
            end_us=end_us,
            mix=mix + extra,
            wait=Wait(1 + rng.randrange(2), rng.randrange(10, 300)) if rng.randrange(2) else None,
        )


def _repair(nodes: tuple[str, ...], rng: Random, time_us: int) -> Iterator[Step]:
    """Yield steps that heal the network and arrange the servers in a random replication tree."""
    order = list(nodes)
    rng.shuffle(order)
    yield Step(time_us, Heal())
    upstream = {node: order[rng.randrange(number)] for number, node in enumerate(order) if number}
    for delay_us in _REPEATS_US:  # a server rejects REPLICAOF while it is loading
        yield Step(time_us + delay_us, Command(order[0], ("REPLICAOF", "NO", "ONE")))
        for node, primary in upstream.items():
            yield Step(time_us + delay_us, Command(node, ("REPLICAOF", primary)))
