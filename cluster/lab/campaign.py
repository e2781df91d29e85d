"""Random clusters: every seed is another cluster, another load and other faults.

A run has a few *crises*, as with Sentinels (``sentinel/lab/campaign.py``): one primary is lost or
seems to be, or several at once, or an operator has slots moved or a replica take over. Right then
other things go wrong as well: the network falls into two parts, a voter crashes while it writes
down its vote, a replica has missed the last writes. For each safeguard there is a crisis that needs
it; those are aimed by the roles that the nodes begin with.

In the end all is repaired, open slots included, and the cluster has to come to order.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from random import Random
from typing import Final

from cluster.lab.checks import moves_slots
from cluster.lab.forming import shares
from cluster.slots import SLOTS
from cluster.state import REJOIN_MIN_MS, START_MS
from pyredis.sim.clients import Load
from pyredis.sim.crises import Crises
from pyredis.sim.render import with_steps
from pyredis.sim.scenario import Directive, Expectation, Scenario, Step
from pyredis.sim.workload import CLUSTER_MIX
from pyredis.sim.world import US_PER_MS, US_PER_S, World

_START_US: Final = 3 * US_PER_S  # clients are served by then
_QUIET_EVERY: Final = 20  # of so many runs one has no fault: slots move, and nothing may be lost
_ONE_LOSS: Final = 10  # ... and this one of them has a single crisis, whose failover is judged
_SETTLE_US: Final = 90 * US_PER_S


def random_scenario(seed: int) -> Scenario:
    """The scenario of a seed. To be run under the same seed."""
    has_one_loss = seed % _QUIET_EVERY == _ONE_LOSS
    return _Draw(World(seed).stream("cluster"), has_one_loss).scenario(seed)


class _Draw(Crises):
    """One cluster being drawn."""

    network: tuple[tuple[str, ...], ...]  # its lines; the first has the delays

    def __init__(self, rng: Random, has_one_loss: bool) -> None:
        super().__init__(rng)
        self.has_one_loss = has_one_loss
        count = self.one_of(3, 3, 3, 3, 5)
        size = 3 if has_one_loss else self.one_of(2, 2, 2, 3)
        self.shards = tuple(
            tuple(f"{letter}{number}" for number in range(1, size + 1))
            for letter in "abcde"[:count]
        )
        self.nodes = self.machines = tuple(node for shard in self.shards for node in shard)
        self.timeout_ms = self.one_of(500, 1000, 1000, 2000)
        self.slots = [first for first, _ in shares(count)]
        self.start_us = _START_US
        self.end_us = self.start_us + rng.randrange(4, 12) * US_PER_S
        if has_one_loss:  # the checks want a cluster that has been well for a while
            self.start_us += (2 * self.timeout_ms + 1000) * US_PER_MS
            self.end_us = self.start_us + (2 * self.timeout_ms + 2000) * US_PER_MS
        # So long after the last fault, restarted and failed primaries may serve clients again.
        self.recovery_us = max(START_MS + REJOIN_MIN_MS, 2 * self.timeout_ms) * US_PER_MS

    def scenario(self, seed: int) -> Scenario:
        """All of it."""
        config, self.network = tuple(self._config()), tuple(self._network())
        scenario = Scenario(
            source=f"cluster, seed {seed}",
            title=f"cluster {seed}",
            nodes=self.nodes,
            config=config,
            network=self.network,
            loads=tuple(self._loads()),
            expectations=(
                Expectation(("agree",), within_us=_SETTLE_US, line=1),
                Expectation(("served",), within_us=_SETTLE_US, line=2),
            ),
            end_us=self.end_us + self.recovery_us + self.timeout_ms * US_PER_MS,
            is_cluster=True,
            shards=self.shards,
        )
        faults = [step for step in self._crises() if step.time_us < self.end_us]
        steps = [*faults, *self._repairs()]
        if seed % _QUIET_EVERY == 0:
            steps = [step for step in (*self._moves(), *steps) if moves_slots(step)]
        return with_steps(scenario, steps)

    def _config(self) -> Iterator[Directive]:
        has_files, has_full_coverage = self.one_of(True, False), self.one_of(True, True, False)
        validity = self.one_of(10, 10, 1)
        for node in self.nodes:
            yield Directive(node, f"cluster-node-timeout {self.timeout_ms}")
            yield Directive(node, f"cluster-replica-validity-factor {validity}")
            yield Directive(node, "repl-timeout 5")
            yield Directive(node, "repl-ping-replica-period 1")
            if not has_full_coverage:
                yield Directive(node, "cluster-require-full-coverage no")
            if has_files:
                yield Directive(node, "appendonly yes")
                yield Directive(node, "aof-load-corrupt-tail-max-size 65536")
            if self.one_of(True, *[False] * 9):
                yield Directive(node, "cluster-replica-no-failover yes")

    def _network(self) -> Iterator[tuple[str, ...]]:
        low_us = self.one_of(50, 200, 2000)
        yield "delay", str(low_us), str(low_us * self.rng.randrange(2, 10))
        if self.one_of(True, *[False] * 7):
            yield "loss", str(self.rng.randrange(1, 5000))

    def _loads(self) -> Iterator[Load]:
        """A client for each shard. Some know only the first node of it."""
        for letter, slot, shard in zip("xyzvw", self.slots, self.shards, strict=False):
            yield Load(
                letter,
                shard[:1] if self.one_of(True, False, False) else self.nodes,
                finds_primary=True,
                slot=slot,
                mix=CLUSTER_MIX if self.one_of(True, False, False) else (),
                wait=(1, self.rng.randrange(20, 200)) if self.one_of(True, False, False) else None,
                interval_us=self.rng.randrange(30, 150) * US_PER_MS,
                start_us=2 * US_PER_S,
                end_us=self.end_us,
            )

    # What goes wrong

    def _crises(self) -> Iterator[Step]:
        time_us = self.start_us + self.rng.randrange(1000) * US_PER_MS
        if self.has_one_loss:
            yield from self.one_of(self._lag, self._end)(time_us)
            return
        causes = (
            *(self._lose, self._lose, self._lose_several, self._cut_off, self._cut_off),
            *(self._switch, self._reshard, self._reshard, self._freeze),
            *(self._isolate, self._hang, self._rivals, self._lag, self._lose_source, self._import),
        )
        while time_us < self.end_us:
            cause: Callable[[int], Iterator[Step]] = self.one_of(*causes)
            yield from cause(time_us)
            election_us = time_us + self.timeout_ms * US_PER_MS
            if self.one_of(True, False, False, False):
                yield from self.split(election_us - self.rng.randrange(500) * US_PER_MS)
            for _ in range(self.one_of(0, 0, 1, 2)):
                yield from self._hurt_voter(election_us + self.rng.randrange(-20, 60) * US_PER_MS)
            time_us = election_us + self.rng.randrange(200, 5000) * US_PER_MS

    def _likely_primary(self) -> str:
        """The first node of a shard, as long as nobody has taken its place."""
        shard = self.one_of(*self.shards)
        return str(shard[0] if self.one_of(True, True, False) else self.one_of(*shard))

    def _lose(self, time_us: int) -> Iterator[Step]:
        """One goes down."""
        yield from self.lose(self._likely_primary(), time_us)

    def _end(self, time_us: int) -> Iterator[Step]:
        """A primary goes down, and stays so until the repairs."""
        yield Step(time_us, (self.one_of("kill", "power-off"), self.one_of(*self.shards)[0]))

    def _lose_several(self, time_us: int) -> Iterator[Step]:
        """Several go down at once: primaries, or a shard whose replicas return first."""
        if self.one_of(True, False, False):
            primary, *replicas = self.one_of(*self.shards)
            yield from self.hurt(primary, "kill", time_us, 8000)
            for replica in replicas:
                yield from self.hurt(replica, "kill", time_us, 500)
            return
        for primary in {self._likely_primary(): None for _ in range(self.one_of(2, 2, 3))}:
            yield from self.hurt(primary, "kill", time_us, 3000, 8000)

    def _cut_off(self, time_us: int) -> Iterator[Step]:
        """One cannot be reached by some, or cannot reach them; its client stays with it."""
        yield from self.cut_off(self._likely_primary(), time_us, (3000, 8000))

    def _replaced_us(self, time_us: int) -> int:
        """When a primary that is silent from then on has long been replaced."""
        lasts_ms = 3 * self.timeout_ms + self.rng.randrange(700, 1500)
        return int(min(self.end_us, time_us + lasts_ms * US_PER_MS))

    def _isolate(self, time_us: int) -> Iterator[Step]:
        """One is cut off from all until it is replaced; from its shard perhaps for longer."""
        primary, *replicas = self.one_of(*self.shards)
        others = [node for node in self.nodes if node != primary]
        back_us = self._replaced_us(time_us)
        yield Step(time_us, ("partition", primary, ",".join(others)))
        yield Step(back_us, ("heal",))
        if self.one_of(True, False):
            yield Step(back_us + 1, ("partition", primary, ",".join(replicas)))

    def _hang(self, time_us: int) -> Iterator[Step]:
        """One stands still until it is replaced; perhaps no news wait for it then."""
        primary, back_us = self._likely_primary(), self._replaced_us(time_us)
        yield Step(time_us, ("pause", primary))
        yield Step(back_us, ("resume", primary))
        if self.one_of(True, False):
            others = [node for node in self.nodes if node != primary]
            yield Step(time_us, ("partition", primary, ",".join(others)))
            yield Step(self.until(back_us, 1000), ("heal",))

    def _rivals(self, time_us: int) -> Iterator[Step]:
        """Two replicas take the same epoch, and a voter may crash between their requests."""
        mode = self.one_of("FORCE", "FORCE", "TAKEOVER")
        for node in self.rng.sample([node for shard in self.shards for node in shard[1:]], 2):
            yield Step(time_us, ("command", node, "", "CLUSTER", "FAILOVER", mode))
        if self.one_of(True, False):
            yield from self._hurt_voter(time_us + self.rng.randrange(30) * US_PER_MS)

    def _lag(self, time_us: int) -> Iterator[Step]:
        """A replica misses the last writes of a primary that loses power."""
        primary, *replicas = self.one_of(*self.shards)
        lag_us = self.rng.randrange(150, self.timeout_ms) * US_PER_MS
        yield Step(time_us - lag_us, ("block", primary, self.one_of(*replicas)))
        yield Step(time_us - 1, ("heal",))
        yield Step(time_us, ("power-off", primary))
        yield Step(self._replaced_us(time_us), ("start", primary))

    def _lose_source(self, time_us: int) -> Iterator[Step]:
        """One dies when keys of its client have left, and the slot has not."""
        source, target = self.rng.sample(range(len(self.shards)), 2)
        slot, primary = self.slots[source], self.shards[source][0]
        yield Step(
            time_us, ("reshard", f"{slot}-{slot}", "to", self.shards[target][0], "steps", "4")
        )
        yield from self.hurt(primary, "kill", time_us + 100 * US_PER_MS, 8000)

    def _import(self, time_us: int) -> Iterator[Step]:
        """The slot of a client moves as a whole."""
        slot = str(self.one_of(*self.slots))
        words = "CLUSTER", "MIGRATION", "IMPORT", slot, slot
        yield Step(time_us, ("command", self._likely_primary(), "", *words))
        if self.one_of(True, False):
            yield from self._lose(time_us + self.rng.randrange(20) * US_PER_MS)

    def _switch(self, time_us: int) -> Iterator[Step]:
        """Somebody wants another primary; perhaps two want it at once."""
        if self.one_of(True, False) and time_us + US_PER_S < self.end_us:
            yield Step(time_us, ("network", "delay", "30000", "45000"))  # writes come in between
            yield Step(time_us + US_PER_S // 2, ("network", *self.network[0]))
        for _ in range(self.one_of(1, 1, 2)):
            mode = self.one_of((), (), (), ("FORCE",), ("TAKEOVER",))
            words = ("command", self.one_of(*self.nodes), "", "CLUSTER", "FAILOVER", *mode)
            yield Step(time_us + self.rng.randrange(3000), words)

    def _reshard(self, time_us: int) -> Iterator[Step]:
        """Some slots move, those of a client among them. The tool may be interrupted."""
        first = self.one_of(*self.slots)
        slots = f"{first}-{min(SLOTS - 1, first + self.rng.randrange(4))}"
        steps = (
            (
                "steps",
                str(1 + self.rng.randrange(9)),
            )
            if self.one_of(True, False, False)
            else ()
        )
        yield Step(time_us, ("reshard", slots, "to", self._likely_primary(), *steps))
        if self.one_of(True, False):
            yield from self._lose(time_us + self.rng.randrange(20) * US_PER_MS)

    def _moves(self) -> Iterator[Step]:
        """Slots move again and again, in both ways."""
        for time_us in range(self.start_us, self.end_us, 700 * US_PER_MS):
            yield from self.one_of(self._reshard, self._import)(time_us)

    def _freeze(self, time_us: int) -> Iterator[Step]:
        """Some lose time, or are told another."""
        until_us = self.until(time_us, 1000, 5000)
        for node in self.nodes:
            what = self.one_of("pause", "clock", "", "")
            if what == "pause":
                yield Step(time_us, ("pause", node))
                yield Step(until_us, ("resume", node))
            elif what == "clock":
                change_us = self.rng.randrange(-3600, 3600) * US_PER_S
                yield Step(time_us, ("clock", node, str(change_us)))

    def _hurt_voter(self, time_us: int) -> Iterator[Step]:
        """A node crashes, perhaps while it writes down its vote, and is back soon."""
        node = self._likely_primary()
        how = self.one_of("kill", "power-off", "cut-write", "fill-disk")
        yield from self.hurt(node, how, time_us, 40, 400, 4000)

    def _repairs(self) -> Iterator[Step]:
        """All is well again, and the slots that were on their way are closed."""
        for each in self.nodes:
            yield Step(self.end_us, ("free-disk", each))
        yield from self.repairs()
        for delay_us in (self.recovery_us, 12 * US_PER_S, 30 * US_PER_S):
            yield Step(self.end_us + delay_us, ("repair",))
