"""Random cluster scenarios: each seed gives a different cluster, workload, operator and faults.

A run is a sequence of episodes: crises, which are combinations of faults (``cluster_faults.py``),
and operator routines (``cluster_maintenance.py``, ``cluster_moves.py``). Most checks apply only
when little else has gone wrong, so the last digit of the seed selects the kinds of episodes:

    0, 5        one primary is lost in a healthy cluster: the failover is checked
    1, 7        slots move key by key; links may be slow, but every node keeps running
    4           slots move atomically, with faults in the states of the source and of the target
    2, 8        maintenance: membership changes, rolling restarts, manual failovers
    3, 6        crises, such as power cuts during an election, mixed with all of the above
    9           a primary is lost for long, and its replicas are empty or have diverged

With the users' defaults, the digit 5 and every other 7 select the situations of the extensions
instead. These then also occur among the routines of maintenance.

In maintenance and crises, some links may have little bandwidth, and some disks may be slow.

Then all faults end. The cluster has to recover by itself (``pyredis/lab/cluster/liveness.py``), and
only after that does the operator repair what is left: open slots, stale IDs, shards without a
primary.
"""

import enum
from collections.abc import Callable, Iterator
from dataclasses import replace
from random import Random
from typing import Final

from pyredis.cluster.model.slots import tag_of
from pyredis.config import ha_extensions
from pyredis.lab.clients.load import Load, Wait
from pyredis.lab.clients.workload import CLUSTER_MIX
from pyredis.lab.scenario.actions.cluster import Repair
from pyredis.lab.scenario.actions.disk import FreeDisk
from pyredis.lab.scenario.actions.network import Heal
from pyredis.lab.scenario.actions.process import PowerOff, Start
from pyredis.lab.scenario.comparison import Comparison
from pyredis.lab.scenario.conditions import (
    CheckCount,
    SlotsServed,
)
from pyredis.lab.scenario.model import Expectation, NodeDirective, Scenario, Step
from pyredis.lab.scenario.network_settings import Latency, NetworkSetting, PacketLoss
from pyredis.lab.scenario.render import with_steps
from pyredis.lab.world.world import US_PER_MS, US_PER_S, World
from pyredis.protocol.nodes import divide_slots
from tests.lab.campaigns.cluster_moves import AtomicMoves
from tests.lab.campaigns.faults import Extensions, block
from tests.lab.campaigns.slowness import slow_period

Episode = Callable[[int], Iterator[Step]]

_START_US: Final = 3 * US_PER_S  # clients are served by then
# A repair may give a slot to a node that has just started, and so refuses clients for two seconds.
_WRITABLE_US: Final = 2100 * US_PER_MS
_REPAIR_US: Final = 180 * US_PER_S  # never reached: the bounds of the liveness checks are shorter
_SHUTDOWN_US: Final = 11 * US_PER_S  # a SHUTDOWN may wait for replicas for 10 s
_NO_FILES: Final = ('save ""',)
_SNAPSHOTS: Final = ()  # the default: SHUTDOWN saves
_AOF: Final = ("appendonly yes", "aof-load-corrupt-tail-max-size 65536")
_PERSISTENCE: Final = (_NO_FILES, _SNAPSHOTS, _AOF, (*_AOF, "appendfsync always"))


class Theme(enum.Enum):
    """What a random scenario concentrates on, such as slot migrations or maintenance.

    Each value lists the last digits of the seeds that get this theme.
    """

    ONE_LOSS = (0, 5)
    MOVES = (1, 7)
    ATOMIC_MOVES = (4,)
    MAINTENANCE = (2, 8)
    CRISES = (3, 6)
    POOR_CHOICE = (9,)
    EXTENSIONS = ()


def random_scenario(seed: int, *, has_defaults: bool = False) -> Scenario:
    """Return the random scenario for a seed. It must be run with that seed."""
    theme = next(theme for theme in Theme if seed % 10 in theme.value)
    extensions = Extensions.draw(seed, ha_extensions.CLUSTER, has_defaults=has_defaults)
    if has_defaults and seed % 20 in (5, 7, 15):
        theme = Theme.EXTENSIONS
    # ``moved-write`` needs this extension and this theme, which would meet in too few seeds.
    if not has_defaults and "open-slots" in extensions.names and seed % 10 == 7:
        theme = Theme.ONE_LOSS
    rng = World(seed).stream("cluster")
    return _ScenarioGenerator(rng, theme, extensions, has_defaults=has_defaults).scenario(seed)


class _ScenarioGenerator(AtomicMoves):
    """The random generator of one cluster scenario."""

    def __init__(
        self, rng: Random, theme: Theme, extensions: Extensions, *, has_defaults: bool
    ) -> None:
        super().__init__(rng)
        self.theme = theme
        self.extensions = extensions
        self.triggers = []
        # For ``moved-write``, the source of a migration dies, and its only replica takes over.
        has_open_slots = "open-slots" in extensions.names and not has_defaults
        self.loses_source = theme is Theme.ONE_LOSS and has_open_slots
        self.situations: list[Episode] = []  # those for which the extensions exist
        if has_defaults:
            self.situations += [self.lose_source_permanently, self.claim_early]
            self.situations += [self.erase_primary, self.lose_unsaved_claim]
        # The cost of a run grows with the square of the nodes, and with the rate of their pings.
        count, size = self.one_of(*[(3, 2)] * 7, (3, 3), (3, 3), (5, 2))
        if theme is Theme.ONE_LOSS:
            count, size = (3, 2) if self.loses_source else self.one_of((3, 2), (3, 3), (3, 3))
        self.timeout_ms = self.one_of(500 if count * size == 6 else 1000, 1000, 1000, 2000)
        if theme is Theme.MOVES:
            self.timeout_ms = self.one_of(1000, 2000, 5000)
        self.shards = tuple(
            tuple(f"{letter}{number}" for number in range(1, size + 1))
            for letter in "abcde"[:count]
        )
        self.spares = ["n"] if theme in (Theme.MAINTENANCE, Theme.CRISES) and self.chance(2) else []
        self.nodes = self.servers = (*(n for shard in self.shards for n in shard), *self.spares)
        self.owners = {
            first: shard[0]
            for (first, _), shard in zip(divide_slots(count), self.shards, strict=True)
        }
        self.start_us = _START_US
        self.end_us = self.start_us + rng.randrange(4, 11) * US_PER_S
        if theme in (Theme.ONE_LOSS, Theme.EXTENSIONS):  # the checks need a healthy cluster
            self.start_us += 2 * self.timeout_ms * US_PER_MS
            self.end_us = self.start_us + (2 * self.timeout_ms + 2000) * US_PER_MS
        if theme is Theme.ATOMIC_MOVES:  # Recovery takes most of a run, so more moves cost little.
            self.end_us += 8 * US_PER_S
        if theme is Theme.POOR_CHOICE:  # longer than a failover and the default ha-data-wait
            self.timeout_ms = min(self.timeout_ms, 1000)
            self.end_us = self.start_us + (14 * self.timeout_ms + 6000) * US_PER_MS

    def scenario(self, seed: int) -> Scenario:
        """Generate the scenario: configuration, network, clients, faults and final repairs."""
        config = tuple(self._config())
        self.network = tuple(self._network())
        scenario = Scenario(
            source=f"cluster, seed {seed}",
            title=f"cluster {seed}",
            nodes=self.nodes,
            config=(*config, *self.extensions.directives(self.nodes)),
            network=self.network,
            loads=tuple(self._loads()),
            expectations=(
                Expectation(
                    CheckCount("repair", Comparison(">", "0")), within_us=_REPAIR_US, line=1
                ),
                Expectation(SlotsServed(), within_us=_WRITABLE_US, line=2),
            ),
            end_us=self.end_us + US_PER_S // 2,
            is_cluster=True,
            shards=self.shards,
        )
        episodes = [step for step in self._episodes(seed) if step.time_us < self.end_us]
        if self.theme in (Theme.MAINTENANCE, Theme.CRISES):
            episodes += slow_period(seed, self.nodes, self.start_us, self.end_us)
        scenario = replace(scenario, triggers=tuple(self.triggers))
        return with_steps(scenario, [*episodes, *self._repairs()])

    def _config(self) -> Iterator[NodeDirective]:
        # Only with the factor 0 does Redis promote a replica that has restarted.
        factors = (0, 0, 10) if self.theme is Theme.POOR_CHOICE else (10, 10, 1)
        lines = [
            f"cluster-node-timeout {self.timeout_ms}",
            f"cluster-replica-validity-factor {self.one_of(*factors)}",
            "repl-timeout 5",
            "repl-ping-replica-period 1",
        ]
        if self.chance(3):
            lines.append("cluster-require-full-coverage no")
        if self.theme is Theme.ATOMIC_MOVES:
            lines.append(f"cluster-slot-migration-write-pause-timeout {self.one_of(300, 10_000)}")
        # Persistence is the same everywhere, or by role, or drawn for each node.
        usual = self.one_of(*_PERSISTENCE[1:]), self.one_of(*_PERSISTENCE)
        primary, replica = self.one_of(usual[:1] * 2, usual, (None, None))
        may_bar_replicas = (
            self.theme not in (Theme.POOR_CHOICE, Theme.EXTENSIONS) and not self.loses_source
        )
        for node in self.nodes:
            files = primary if node in self.owners.values() else replica
            own = [*lines, *(self.one_of(*_PERSISTENCE) if files is None else files)]
            if self.chance(10) and may_bar_replicas:
                own.append("cluster-replica-no-failover yes")
            yield from (NodeDirective(node, line) for line in own)

    def _network(self) -> Iterator[NetworkSetting]:
        low_us = self.one_of(50, 200, 2000)
        yield Latency(low_us, low_us * self.rng.randrange(2, 10))
        if self.theme is Theme.MOVES and self.chance(3):
            yield PacketLoss(self.rng.randrange(5000, 30_000))
        elif self.theme not in (Theme.ONE_LOSS, Theme.EXTENSIONS) and self.chance(8):
            yield PacketLoss(self.rng.randrange(1, 5000))

    def _loads(self) -> Iterator[Load]:
        """Yield a client for the first slot of each shard. Some know only its initial primary."""
        for letter, (slot, primary) in zip("xyzvw", self.owners.items(), strict=False):
            yield Load(
                letter,
                (primary,) if self.chance(3) else self.nodes,
                finds_primary=True,
                slot=slot,
                mix=self._mix(),
                wait=Wait(1, self.rng.randrange(20, 200)) if self.chance(3) else None,
                interval_us=self.rng.randrange(30, 150) * US_PER_MS,
                start_us=2 * US_PER_S,
                end_us=self.end_us,
            )

    def _mix(self) -> tuple[str, ...]:
        if self.theme is Theme.ATOMIC_MOVES:  # Keys must expire and be deleted while they move.
            return (*CLUSTER_MIX, "expiry", "expiry", "fields")
        return CLUSTER_MIX if self.chance(3) else ()

    def _episodes(self, seed: int) -> Iterator[Step]:
        time_us = self.soon(self.start_us, 1000)
        if self.theme is Theme.ONE_LOSS:
            losses: list[Episode] = [self.lose_permanently, *(self.lag, self.lose_source) * 2]
            if self.loses_source:
                losses = [self.lose_source_permanently]
            yield from self.one_of(*losses)(time_us)
            return
        if self.theme is Theme.EXTENSIONS:
            # ``moved-write`` applies only to the first situation, so that gets more seeds.
            turn = seed // 10 if seed % 10 == 5 else 0
            yield from self.situations[turn % len(self.situations)](time_us)
            return
        if self.theme is Theme.POOR_CHOICE:
            yield from self._poor_choice(time_us + US_PER_S)
            return
        moves: list[Episode] = [self.swap_slots, *[self.rebalance] * 3, self.cancel_migration]
        maintenance: list[Episode] = [self.manual_failover, self.rolling_restart] * 2
        maintenance += [self.grow, self.shrink, self.rejoin, self.replace_disk, self.relocate]
        maintenance += [
            self.drain,
            self.move_and_lose,
            self.bump_epoch,
            self.rebalance,
            self.cancel_migration,
            *[self.move_atomically] * 3,
            *self.situations,
        ]
        if self.theme is Theme.MAINTENANCE and self.spares:
            yield from self.grow(time_us)
            time_us = self.soon(time_us, 1000)
        if self.theme is Theme.CRISES and self.chance(2):
            yield from self.cut_election(time_us)
            time_us = self.soon(time_us + 200 * US_PER_MS, 1000)
        while time_us < self.end_us:
            if self.theme is Theme.MOVES:
                yield from self.one_of(*moves)(time_us)
                time_us = self.soon(time_us + 200 * US_PER_MS, 2000)
            elif self.theme is Theme.ATOMIC_MOVES:
                yield from self.move_atomically(time_us)
                time_us = self.soon(time_us + 300 * US_PER_MS, 1000, 3000)
            elif self.theme is Theme.MAINTENANCE or self.chance(4):
                yield from self.one_of(*maintenance)(time_us)
                time_us = self.soon(time_us + 200 * US_PER_MS, 1000, 4000)
            else:
                yield from self._crisis(time_us)
                time_us = self.soon(time_us + (self.timeout_ms + 200) * US_PER_MS, 4000)

    def _poor_choice(self, time_us: int) -> Iterator[Step]:
        """Yield the loss of a primary whose replicas lack writes. It may return early."""
        (slot, primary), shard = self.one_of(*zip(self.owners.items(), self.shards, strict=True))
        if self.chance(2):
            if len(shard) > 2 and self.chance(2):  # this one has no error, but misses more writes
                yield Step(time_us - US_PER_S, block(primary, shard[-1]))
                yield Step(time_us + 1, Heal())
            yield from self.diverge(primary, time_us - US_PER_S // 2, tag_of(slot).decode())
        else:
            for replica in shard[1:]:  # an erased disk would also lose the node's identity
                yield Step(time_us + 1, PowerOff(replica))
                yield Step(self.soon(time_us + 2, 500), Start(replica))
        yield Step(time_us, self.crash(primary))
        if self.chance(4):
            yield Step(self.soon(time_us + 1, 5 * self.timeout_ms), Start(primary))

    def _crisis(self, time_us: int) -> Iterator[Step]:
        """Yield a real or apparent loss of a primary, and further faults during the election."""
        frequent = [self.lose_one, self.cut_off_one, self.isolate, self.move_and_lose]
        rare = [
            self.lose_several,
            self.freeze,
            self.hang,
            self.competing_failovers,
            self.lag,
            self.manual_failover,
            self.lose_source,
        ]
        yield from self.one_of(*frequent, *frequent, *rare)(time_us)
        timeout_us = time_us + self.timeout_ms * US_PER_MS
        if self.chance(4):
            yield from self.split(timeout_us - self.rng.randrange(500) * US_PER_MS)
        # FAIL takes up to another node timeout, and the election half a second to a second more.
        for _ in range(self.one_of(0, 0, 1, 2)):
            yield from self.crash_voter(self.soon(timeout_us, self.timeout_ms + 1000))

    def _repairs(self) -> Iterator[Step]:
        """Yield the steps that end all faults, and a ``repair`` step that waits for recovery."""
        yield from (Step(self.end_us, FreeDisk(node)) for node in self.nodes)
        yield from self.repairs()
        for delay_us in _SHUTDOWN_US, 2 * _SHUTDOWN_US:  # and as long again for a slow disk
            yield from (Step(self.end_us + delay_us, Start(node)) for node in self.nodes)
        yield Step(self.end_us, Repair())
