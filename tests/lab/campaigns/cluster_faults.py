"""Random faults of a cluster's hosts and network, for ``cluster.py``.

Each public method that takes a time yields the scenario steps of one crisis that begins then.
Targets are chosen by the nodes' initial roles.
"""

from collections.abc import Iterable, Iterator
from itertools import permutations
from typing import Final

from pyredis.lab.scenario.actions.disk import CutWrite, FillDisk
from pyredis.lab.scenario.actions.host import ClockJump
from pyredis.lab.scenario.actions.network import Delay, Heal, Partition
from pyredis.lab.scenario.actions.operator import Command
from pyredis.lab.scenario.actions.process import Kill, Pause, PowerOff, Resume, Start
from pyredis.lab.scenario.model import Step
from pyredis.lab.world.world import US_PER_MS, US_PER_S
from tests.lab.campaigns.faults import FaultGenerator, block

_FORCED_ELECTION_MS: Final = 130  # It begins at the next cron, and takes one round trip.


class ClusterFaults(FaultGenerator):
    """The generator of random faults for one cluster."""

    shards: tuple[tuple[str, ...], ...]  # the first node of each is its primary
    timeout_ms: int  # cluster-node-timeout

    def chance(self, times: int) -> bool:
        """Return True with a probability of 1 in ``times``."""
        return not self.rng.randrange(times)

    def soon(self, time_us: int, *longest_ms: int) -> int:
        """Return a random time that is later by at most one of ``longest_ms``."""
        return time_us + self.rng.randrange(self.one_of(*longest_ms) * US_PER_MS)

    def likely_primary(self) -> str:
        """Pick a random node, usually the initial primary of a shard."""
        shard = self.one_of(*self.shards)
        return str(shard[0] if self.one_of(True, True, False) else self.one_of(*shard))

    def lose_one(self, time_us: int) -> Iterator[Step]:
        """Take down one node, usually a primary."""
        yield from self.lose(self.likely_primary(), time_us)

    def lose_permanently(self, time_us: int) -> Iterator[Step]:
        """Kill or power off a primary until the final repairs."""
        crash = self.one_of(Kill, PowerOff)
        primary = self.one_of(*self.shards)[0]
        yield Step(time_us, crash(primary))

    def lose_several(self, time_us: int) -> Iterator[Step]:
        """Kill several nodes at once: primaries, or a shard whose replicas return first."""
        if self.one_of(True, False, False):
            primary, *replicas = self.one_of(*self.shards)
            yield from self.inject(primary, Kill, time_us, 8000)
            for replica in replicas:
                yield from self.inject(replica, Kill, time_us, 500)
            return
        for primary in {self.likely_primary(): None for _ in range(self.one_of(2, 2, 3))}:
            yield from self.inject(primary, Kill, time_us, 3000, 8000)

    def cut_off_one(self, time_us: int) -> Iterator[Step]:
        """Cut some links of one node, in one or both directions; its client still reaches it."""
        yield from self.cut_off(self.likely_primary(), time_us, (3000, 8000))

    def _replaced_us(self, time_us: int) -> int:
        """Return a time by which a primary that is silent from ``time_us`` has been replaced."""
        lasts_ms = 3 * self.timeout_ms + self.rng.randrange(700, 1500)
        return int(min(self.end_us, time_us + lasts_ms * US_PER_MS))

    def isolate(self, time_us: int) -> Iterator[Step]:
        """Isolate a primary until it is replaced, and sometimes from its replicas for longer."""
        primary, *replicas = self.one_of(*self.shards)
        others = [node for node in self.nodes if node != primary]
        back_us = self._replaced_us(time_us)
        yield Step(time_us, Partition((primary,), tuple(others)))
        yield Step(back_us, Heal())
        if self.one_of(True, False):
            yield Step(back_us + 1, Partition((primary,), tuple(replicas)))

    def hang(self, time_us: int) -> Iterator[Step]:
        """Pause a node until it is replaced; sometimes also drop the messages sent to it."""
        primary = self.likely_primary()
        back_us = self._replaced_us(time_us)
        yield Step(time_us, Pause(primary))
        yield Step(back_us, Resume(primary))
        if self.one_of(True, False):
            others = [node for node in self.nodes if node != primary]
            yield Step(time_us, Partition((primary,), tuple(others)))
            yield Step(self.until(back_us, 1000), Heal())

    def competing_failovers(self, time_us: int) -> Iterator[Step]:
        """Force two replicas to fail over at once; sometimes crash a voter meanwhile."""
        mode = self.one_of("FORCE", "FORCE", "TAKEOVER")
        for node in self.rng.sample([node for shard in self.shards for node in shard[1:]], 2):
            yield Step(time_us, Command(node, ("CLUSTER", "FAILOVER", mode)))
        if self.one_of(True, False):
            yield from self.crash_voter(self.soon(time_us, _FORCED_ELECTION_MS))

    def cut_election(self, time_us: int) -> Iterator[Step]:
        """Force two replicas to fail over at once, and cut the power while they collect votes.

        It fails for a voter, often in the middle of writing its vote, and sometimes also for a
        candidate, which then forgets its epoch and stands again.
        """
        rivals = self.rng.sample([node for shard in self.shards for node in shard[1:]], 2)
        force = ("CLUSTER", "FAILOVER", "FORCE")
        yield from (Step(time_us, Command(node, force)) for node in rivals)
        cut_us = self.soon(time_us, _FORCED_ELECTION_MS)
        fault, fault_us = self.one_of((CutWrite, time_us), (PowerOff, cut_us))
        yield from self.inject(self.likely_primary(), fault, fault_us, 200, 400)
        if self.chance(2):
            yield Step(cut_us, PowerOff(rivals[0]))
            yield Step(cut_us + US_PER_MS, Start(rivals[0]))
            yield Step(self.soon(cut_us + 2 * US_PER_MS, 200), Command(rivals[0], force))

    def lag(self, time_us: int) -> Iterator[Step]:
        """Make a replica miss the last writes of a primary, then power the primary off."""
        primary, *replicas = self.one_of(*self.shards)
        lag_us = self.rng.randrange(150, self.timeout_ms) * US_PER_MS
        yield Step(time_us - lag_us, block(primary, self.one_of(*replicas)))
        yield Step(time_us - 1, Heal())
        yield Step(time_us, PowerOff(primary))
        yield Step(self._replaced_us(time_us), Start(primary))

    def freeze(self, time_us: int) -> Iterator[Step]:
        """Pause some nodes, and shift the wall clock of others by up to an hour."""
        until_us = self.until(time_us, 1000, 5000)
        for node in self.nodes:
            what = self.one_of(Pause, ClockJump, None, None)
            if what is Pause:
                yield Step(time_us, Pause(node))
                yield Step(until_us, Resume(node))
            elif what is ClockJump:
                change_us = self.rng.randrange(-3600, 3600) * US_PER_S
                yield Step(time_us, ClockJump(node, change_us))

    def crash_voter(self, time_us: int) -> Iterator[Step]:
        """Briefly crash a likely voter or fill its disk, possibly while it saves its vote."""
        node = self.likely_primary()
        fault = self.one_of(Kill, PowerOff, CutWrite, FillDisk)
        yield from self.inject(node, fault, time_us, 40, 400, 4000)

    def slow_links(self, time_us: int) -> Iterator[Step]:
        """Delay traffic from other shards to some nodes, then between some primaries."""
        longest_ms = self.rng.randrange(200, min(1000, self.timeout_ms))

        def delay(start_us: int, sources: Iterable[str], target: str) -> Step:
            lag_us = self.rng.randrange(longest_ms // 2, longest_ms) * US_PER_MS
            return Step(start_us, Delay(tuple(sources), (target,), lag_us))

        for shard in self.shards:
            for node in shard:
                if self.chance(8 if node == shard[0] else 2):
                    yield delay(time_us, (n for n in self.nodes if n not in shard), node)
        for ones, others in permutations(self.shards, 2):
            if self.chance(3):
                yield delay(self.soon(time_us, 20, 200), ones[:1], others[0])
        yield Step(self.soon(time_us + 500 * US_PER_MS, 1500), Heal())
