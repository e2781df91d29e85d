"""Random operator routines for ``cluster.py``: slot migrations and maintenance.

Each public method that takes a time yields the scenario steps of one routine that begins then.
Migrations target the slots that the clients write to. A routine does not know whether the earlier
ones have succeeded, so the cluster may refuse some of its commands.
"""

from collections.abc import Iterator
from typing import Final

from pyredis.lab.scenario.actions.cluster import (
    Abort,
    AddNode,
    AddReplica,
    DeleteNode,
    Fix,
    Reshard,
)
from pyredis.lab.scenario.actions.disk import Erase, FillDisk
from pyredis.lab.scenario.actions.host import NewAddress
from pyredis.lab.scenario.actions.network import SetNetwork
from pyredis.lab.scenario.actions.operator import Command
from pyredis.lab.scenario.actions.process import Kill, Pause, PowerOff, Restart, Start, Stop
from pyredis.lab.scenario.model import Step
from pyredis.lab.scenario.network_settings import Latency, NetworkSetting
from pyredis.lab.world.world import US_PER_MS, US_PER_S
from tests.lab.campaigns.cluster_faults import ClusterFaults

_NEW_ADDRESSES_MAX: Final = 2  # nodes that have moved find each other through the others


def _command(time_us: int, node: str, text: str) -> Step:
    return Step(time_us, Command(node, tuple(text.split())))


class Maintenance(ClusterFaults):
    """The generator of random operator actions for one cluster."""

    owners: dict[int, str]  # the slots of the clients, each with the primary that should have it
    spares: list[str]  # nodes that are not in the cluster yet
    network: tuple[NetworkSetting, ...]  # the first is the latency
    _new_addresses = 0

    def _replica(self) -> str:
        """Pick a random node that began as a replica."""
        return str(self.one_of(*self.one_of(*self.shards)[1:]))

    def _primaries(self) -> list[str]:
        return [shard[0] for shard in self.shards]

    def _other_primary(self, slot: int) -> str:
        return str(self.one_of(*(n for n in self._primaries() if n != self.owners[slot])))

    # Slots

    def _move(self, time_us: int, slot: int, target: str) -> Step:
        """Migrate a client's slot, sometimes with its neighbors."""
        self.owners[slot] = target
        has_neighbors = self.chance(8)
        neighbors = self.one_of(1, 3)
        last = slot + neighbors if has_neighbors else slot
        return Step(time_us, Reshard(target, range(slot, last + 1)))

    def rebalance(self, time_us: int) -> Iterator[Step]:
        """Migrate several slots, at once or in turn."""
        slots = self.rng.sample(sorted(self.owners), self.one_of(2, 3, 3))
        targets = [self.owners[slot] for slot in (slots[-1], *slots[:-1])]
        gap_ms = self.one_of(2, 20, 200, 400)
        if self.one_of(True, True, False):
            yield from self.slow_links(time_us)
        for slot, target in zip(slots, targets, strict=True):
            is_any = target == self.owners[slot] or self.chance(4)
            goal = self._other_primary(slot) if is_any else target
            yield self._move(time_us, slot, goal)
            time_us = self.soon(time_us, gap_ms)
        if self.chance(2):
            yield from self.bump_epoch(self.soon(time_us, gap_ms, 300))

    def swap_slots(self, time_us: int) -> Iterator[Step]:
        """Start migrations in parallel that swap or rotate slots between primaries."""
        slots = self.rng.sample(sorted(self.owners), self.one_of(2, 2, 3))
        targets = [self.owners[slot] for slot in (slots[-1], *slots[:-1])]
        for slot, target in zip(slots, targets, strict=True):
            yield self._move(time_us, slot, target)

    def move_and_lose(self, time_us: int) -> Iterator[Step]:
        """Start a migration, then take down or manually fail over its source or target."""
        slot = self.one_of(*self.owners)
        ends = self.owners[slot], self._other_primary(slot)
        yield self._move(time_us, slot, ends[1])
        end = self.one_of(*ends)
        fault_us = self.soon(time_us, 10, 30, 100)
        replicas = [node for shard in self.shards if shard[0] == end for node in shard[1:]]
        if replicas and self.chance(3):
            yield _command(fault_us, self.one_of(*replicas), "CLUSTER FAILOVER")
        else:
            yield from self.lose(end, fault_us)

    def _interrupt(self, time_us: int, slot: int, *commands: int) -> Step:
        """Reshard a slot, but stop the tool after a number of commands drawn from ``commands``."""
        target = self._other_primary(slot)
        commands_max = self.one_of(*commands)
        return Step(time_us, Reshard(target, range(slot, slot + 1), commands_max=commands_max))

    def cancel_migration(self, time_us: int) -> Iterator[Step]:
        """Interrupt a migration, and then abort it, fix it, or leave it open."""
        slot = self.one_of(*self.owners)
        yield self._interrupt(time_us, slot, 1, 2, 2, 3, 4, 4, 5, 6, 7)
        if action := self.one_of(Abort(range(slot, slot + 1)), Fix(), Fix(), None):
            yield Step(self.soon(time_us, 100, 1000), action)

    def lose_source(self, time_us: int) -> Iterator[Step]:
        """Kill a primary after it has migrated keys of a slot that it still owns."""
        slot = self.one_of(*self.owners)
        yield self._interrupt(time_us, slot, 4)
        yield from self.inject(self.owners[slot], Kill, time_us + 100 * US_PER_MS, 8000)

    def lose_source_permanently(self, time_us: int) -> Iterator[Step]:
        """Kill the source of a migration until the final repairs, so that it is replaced."""
        return (step for step in self.lose_source(time_us) if not isinstance(step.action, Start))

    def claim_early(self, time_us: int) -> Iterator[Step]:
        """Open a slot, and let its target claim it before any key has moved."""
        slot = self.one_of(*self.owners)
        target = self._other_primary(slot)
        yield Step(time_us, Reshard(target, range(slot, slot + 1), commands_max=2))
        claim = f"CLUSTER SETSLOT {slot} NODE {{{target}.id}}"
        yield _command(self.soon(time_us + 100 * US_PER_MS, 500), target, claim)

    def bump_epoch(self, time_us: int) -> Iterator[Step]:
        """Send CLUSTER BUMPEPOCH to one or two primaries."""
        for node in self.rng.sample(self._primaries(), self.one_of(1, 1, 2)):
            yield _command(time_us, node, "CLUSTER BUMPEPOCH")

    # Roles

    def manual_failover(self, time_us: int) -> Iterator[Step]:
        """Start one or two manual failovers, sometimes with a slow network or a fault."""
        primary, *replicas = self.one_of(*self.shards)
        replica = self.one_of(*replicas)
        if self.chance(2) and time_us + US_PER_S < self.end_us:
            yield Step(time_us, SetNetwork(Latency(30 * US_PER_MS, 45 * US_PER_MS)))
            yield Step(time_us + US_PER_S // 2, SetNetwork(self.network[0]))
        for node in (replica, self.one_of(*self.nodes))[: self.one_of(1, 1, 2)]:
            mode = self.one_of("", "", "", "", "FORCE", "TAKEOVER")
            yield _command(self.soon(time_us, 3), node, f"CLUSTER FAILOVER {mode}")
        fault_us = self.soon(time_us, 2, 10, 150)
        fault = self.one_of("", "", "", "node", "link")
        if fault == "node":
            failure = self.one_of(Kill, Pause, PowerOff)
            yield from self.inject(self.one_of(primary, replica), failure, fault_us, 1000, 7000)
        elif fault == "link":
            yield from self.cut_off(self.one_of(primary, replica), fault_us, (1000, 7000))

    def lose_unsaved_claim(self, time_us: int) -> Iterator[Step]:
        """Promote a replica whose disk is full, and restart it from its outdated file."""
        replica = self._replica()
        yield Step(time_us, FillDisk(replica))
        yield _command(time_us + US_PER_MS, replica, "CLUSTER FAILOVER")
        yield from self.inject(replica, Kill, self.soon(time_us + 500 * US_PER_MS, 500), 100)

    def rolling_restart(self, time_us: int) -> Iterator[Step]:
        """Shut down one shard or all nodes in turn, restarting each at once or all at the end."""
        nodes = list(self.one_of(self.one_of(*self.shards), self.nodes))
        if self.chance(2):
            nodes.sort(key=lambda node: node not in self._primaries())
        else:
            self.rng.shuffle(nodes)
        is_rolling = self.chance(2)
        gap_us = self.rng.randrange(20, 1000 if is_rolling else 200) * US_PER_MS
        start_us = self.until(time_us + gap_us * len(nodes), 500)
        for number, node in enumerate(nodes):
            yield Step(time_us + number * gap_us, Restart(node) if is_rolling else Stop(node))
            if not is_rolling:
                yield Step(self.soon(start_us, 1, 300), Start(node))

    # Members

    def grow(self, time_us: int) -> Iterator[Step]:
        """Add a node: as a replica, or as a primary that gets a client's slot."""
        if not self.spares:
            yield from self.rejoin(time_us)
        elif self.chance(2):
            yield Step(time_us, AddReplica(self.spares.pop(), self.likely_primary()))
        else:
            node = self.spares.pop()
            yield Step(time_us, AddNode(node))
            move_us = self.soon(time_us + 200 * US_PER_MS, 500)
            yield self._move(move_us, self.one_of(*self.owners), node)

    def shrink(self, time_us: int) -> Iterator[Step]:
        """Remove a replica, sometimes stopping the tool halfway."""
        commands_max = self.rng.randrange(1, 4) if self.chance(4) else None
        yield Step(time_us, DeleteNode(self._replica(), commands_max=commands_max))

    def drain(self, time_us: int) -> Iterator[Step]:
        """Take the slots from a primary that ``grow`` has added, and remove it; else a replica."""
        added = sorted(set(self.owners.values()) - set(self._primaries()))
        if not added:
            yield from self.shrink(time_us)
            return
        node = self.one_of(*added)
        for slot in [slot for slot, owner in self.owners.items() if owner == node]:
            yield self._move(time_us, slot, self._other_primary(slot))
        yield Step(self.soon(time_us + 100 * US_PER_MS, 1000), DeleteNode(node))

    def rejoin(self, time_us: int) -> Iterator[Step]:
        """Reset a replica and add it again, possibly to another shard."""
        node = self._replica()
        yield _command(time_us, node, f"CLUSTER RESET {self.one_of('SOFT', 'HARD')}")
        yield Step(self.soon(time_us, 100, 2000), AddReplica(node, self.likely_primary()))

    def replace_disk(self, time_us: int) -> Iterator[Step]:
        """Restart a host with an empty disk, and so with a new ID, and add it as a replica."""
        shard = self.one_of(*self.shards)
        node, sibling = self.rng.sample(shard, 2)
        start_us = self.until(time_us, self.timeout_ms, 4 * self.timeout_ms)
        yield Step(time_us, self.crash(node))
        yield Step(time_us, Erase(node))
        if self.chance(4):
            yield from self._readdress(time_us, node)
        yield Step(start_us, Start(node))
        yield Step(self.soon(start_us, 100, 2000), AddReplica(node, sibling))

    def erase_primary(self, time_us: int) -> Iterator[Step]:
        """Restart a primary at once with an empty disk, before its replicas can replace it."""
        primary = self.one_of(*self._primaries())
        yield Step(time_us, self.crash(primary))
        yield Step(time_us, Erase(primary))
        yield Step(self.until(time_us, 100), Start(primary))

    def relocate(self, time_us: int) -> Iterator[Step]:
        """Give one or two hosts new addresses, while they run or with a restart."""
        for node in self.rng.sample(self.nodes, self.one_of(1, 1, 2)):
            if self.chance(2):
                yield from self.inject(node, Kill, time_us, 200, 3000)
            yield from self._readdress(time_us, node)

    def _readdress(self, time_us: int, node: str) -> Iterator[Step]:
        self._new_addresses += 1
        if self._new_addresses <= _NEW_ADDRESSES_MAX:
            yield Step(time_us, NewAddress(node))
