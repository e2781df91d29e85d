"""Random scenarios with Sentinels: each seed has its own deployment, operations and faults.

A run has up to four phases:

1. **Maintenance** of the healthy deployment (``sentinel_deployment.py``): SENTINEL RESET, REMOVE
   and MONITOR, erased disks, new names and addresses, rolling restarts, resolver faults.
2. **Crises.** In each, a primary fails or appears to, or an operator requests a failover. Other
   faults coincide: a Sentinel crashes during the election, the network is partitioned, a replica
   has missed the last writes. Some faults are timed for the instant after a vote, or for a PING in
   flight, because some safeguards matter only then. Links and disks may be slow throughout. All
   hosts come back afterwards.
3. **A manual failover that fails.**
4. **The final loss**: the current primaries fail and stay down.

Every fifth seed has another course, **a poor choice**: a healthy group loses its primary, and what
is left to promote is empty, diverged or stale, or the Sentinels cannot save their votes. Every
tenth has **an original restart**: after a failover, a server comes back as a new container does,
without data and with the role of its first command line. With the users' defaults, another tenth
has **a moved primary**: it returns at a new address, which only some Sentinels find by its name.

The run lasts until the liveness checks (``pyredis/lab/sentinel/liveness.py``) have a verdict. The
scenario does not help the group recover: it never sends REPLICAOF after the start, and never
restarts a primary after the final loss.
"""

from collections.abc import Callable, Iterator
from random import Random
from typing import Final

from pyredis.config import ha_extensions
from pyredis.lab.scenario.actions.disk import CutWrite, Erase, FillDisk
from pyredis.lab.scenario.actions.host import (
    BreakResolver,
    ClockJump,
    NewAddress,
    RepairResolver,
    SlowResolver,
)
from pyredis.lab.scenario.actions.network import Cut, Delay, Heal, Partition
from pyredis.lab.scenario.actions.process import Kill, Pause, PowerOff, Restart, Resume, Start, Stop
from pyredis.lab.scenario.actions.targets import Primary
from pyredis.lab.scenario.comparison import Comparison
from pyredis.lab.scenario.conditions import (
    EventCount,
    Settled,
)
from pyredis.lab.scenario.model import Expectation, Scenario, Step
from pyredis.lab.scenario.render import with_steps
from pyredis.lab.world.world import US_PER_MS, US_PER_S, World
from tests.lab.campaigns.faults import Extensions, block
from tests.lab.campaigns.sentinel_deployment import NAMED, Deployment, command
from tests.lab.campaigns.slowness import slow_period

_START_US: Final = 3 * US_PER_S  # discovery is complete by then
_DISCOVERED_US: Final = 10 * US_PER_S  # the second INFO also shows the replicas that came late
_REDISCOVERY_US: Final = 2500 * US_PER_MS  # a hello period, and some slack
_LOOKUP_US: Final = 20 * US_PER_MS  # longer than a command waits for a healthy resolver
_LAG_US: Final = 500 * US_PER_MS  # several writes of a client
_SETTLE_US: Final = 300 * US_PER_S  # longer than every bound of the liveness checks
_NO_FAILOVER: Final = EventCount("+switch-master", Comparison("==", "0"))
_ACL: Final = ("ACL", "SETUSER", "default")
_OBSTACLES: Final = {
    "acl": ((*_ACL, "-failover"), (*_ACL, "+@all")),
    "promotion": ((*_ACL, "-slaveof", "-replicaof"), (*_ACL, "+@all")),
    "masterauth": (("CONFIG", "SET", "masterauth", "wrong"), ("CONFIG", "SET", "masterauth", "")),
}
"""Commands for all servers that make a manual failover fail, and those that undo them."""

Episode = Callable[[int], Iterator[Step]]
"""A function that generates the steps of one operation or fault, given its start time."""


def random_scenario(seed: int, *, has_defaults: bool = False) -> Scenario:
    """Return the random scenario for ``seed``. Run it with the same seed."""
    return _ScenarioGenerator(World(seed).stream("group")).scenario(seed, has_defaults)


class _ScenarioGenerator(Deployment):
    """The generator of one random scenario. ``end_us`` is the end of the current phase."""

    def __init__(self, rng: Random) -> None:
        super().__init__(rng)
        self.end_us = _START_US
        self.name, self.nodes = next(iter(self.groups.items()))  # the group in focus
        self.primary = self.nodes[0]  # its primary, as far as that can be predicted
        self.expectations = [Expectation(Settled(), within_us=_SETTLE_US, line=1)]

    def scenario(self, seed: int, has_defaults: bool) -> Scenario:
        """Generate all phases and return the scenario."""
        extensions = Extensions.draw(seed, ha_extensions.SENTINEL, has_defaults=has_defaults)
        is_moved = has_defaults and seed % 10 == 3
        course = self._moved_primary() if is_moved else self._course(seed)
        steps = [*self.initial_steps(), *course]
        scenario = Scenario(
            source=f"group, seed {seed}",
            title=f"group {seed}",
            nodes=self.data_nodes,
            sentinels=self.sentinels,
            config=(*self.config(), *extensions.directives(self.servers)),
            network=tuple(self.network()),
            loads=tuple(self.loads(self.end_us + US_PER_S)),
            expectations=tuple(self.expectations),
            end_us=self.end_us + 2 * US_PER_S,
        )
        return with_steps(scenario, steps)

    def _course(self, seed: int) -> Iterator[Step]:
        if seed % 5 == 0:
            return self._poor_choice()
        if seed % 10 == 7:
            return self._original_restart(seed)
        return self._phases(seed)

    def _phases(self, seed: int) -> Iterator[Step]:
        if self.chance(1, 2):
            yield from self._maintenance()
        has_crises = self.chance(3 if len(self.groups) == 1 else 1, 4)
        if has_crises:
            yield from self._crises(seed)
        if not has_crises or self.chance(1, 2):
            self.end_us += self._ms(1100, 4000)
            if self.chance(1, 3):
                yield from self._failing_manual_failover(self.end_us)
            yield from self._final_loss(self.end_us)

    def _ms(self, low: int, high: int) -> int:
        """Return a random duration from ``low`` to ``high`` milliseconds, in microseconds."""
        return self.rng.randrange(low, high) * US_PER_MS

    def _some(self, names: tuple[str, ...], count: int = 0) -> list[str]:
        """Return ``count`` of the names in random order; by default a random number, at least 1."""
        return self.rng.sample(names, count or 1 + self.rng.randrange(len(names)))

    def _repairs(self) -> Iterator[Step]:
        """Yield the steps that end a phase's faults, allowing a second for servers to stop."""
        yield from (step for step in self.repairs() if step.time_us <= self.end_us + US_PER_S)
        self.end_us += US_PER_S

    # Maintenance

    def _maintenance(self) -> Iterator[Step]:
        """Yield one or two consecutive maintenance operations."""
        harmless: list[Episode] = [self._forget]  # must not cause a failover
        if self.naming != "address":
            harmless.append(self._change_announced_name)
        if self.naming in NAMED:
            harmless.append(self._disturb_resolvers)
        episodes = [*harmless, self._replace_disk, self._rolling_restart]
        if self.naming != "ipv6":
            episodes.append(self._move)
        for number in range(self.one_of(1, 1, 2)):
            time_us = self.end_us
            self.end_us = self.end_us + _SETTLE_US
            episode = self.one_of(*episodes)
            steps = list(episode(time_us))
            yield from steps
            # A Sentinel that knows no peers is a majority by itself, unless the quorum prevents it.
            pause_us = _REDISCOVERY_US if self.quorum < self.majority else 0
            self.end_us = max(step.time_us for step in steps) + pause_us + self._ms(100, 2500)
            if number == 0 and episode in harmless and not self.is_lossy:
                last_us = max(step.time_us for step in steps) + 50 * US_PER_MS
                self.expectations.append(Expectation(_NO_FAILOVER, last_us, line=2))

    def _forget(self, time_us: int) -> Iterator[Step]:
        """Make some Sentinels forget the group, by SENTINEL RESET or by REMOVE and MONITOR."""
        for sentinel in self._some(self.sentinels):
            if self.chance(1, 2):
                yield command(time_us, sentinel, "SENTINEL", "RESET", self.one_of("*", self.name))
            else:
                yield command(time_us, sentinel, "SENTINEL", "REMOVE", self.name)
                time_us += self._ms(0, 500)
                address = self.spelled(self.primary), f"{{{self.primary}.port}}"
                words = "MONITOR", self.name, *address, str(self.quorum)
                yield command(time_us, sentinel, "SENTINEL", *words)
                # The group exists only once MONITOR has looked the host name up.
                time_us += _LOOKUP_US
                for option, value in self.group_options().items():
                    yield command(
                        time_us, sentinel, "SENTINEL", "SET", self.name, option, str(value)
                    )
            time_us += self._ms(0, 1500)

    def _replace_disk(self, time_us: int) -> Iterator[Step]:
        """Restart a host with an empty disk and its original configuration file."""
        server = self.one_of(*self.nodes, *self.sentinels)
        yield Step(time_us, self.crash(server))
        yield Step(time_us + 1, Erase(server))
        yield Step(self.until(time_us, 300, 3000), Start(server))

    def _rolling_restart(self, time_us: int) -> Iterator[Step]:
        """Perform a rolling restart of the data nodes, the Sentinels, or both."""
        servers = self.one_of(self.nodes, self.sentinels, (*self.nodes, *self.sentinels))
        for server in self._some(servers, len(servers)):
            yield Step(time_us, Restart(server))
            time_us += self._ms(150, 1500)

    def _change_announced_name(self, time_us: int) -> Iterator[Step]:
        """Make some hosts announce another of their names or addresses."""
        for server in self._some((*self.nodes, *self.sentinels)):
            host = f"{{{server}.host}}.lab" if self.naming == "name" else self.spelled(server)
            if server in self.sentinels:
                yield command(time_us, server, "SENTINEL", "CONFIG", "SET", "announce-ip", host)
            else:
                yield command(time_us, server, "CONFIG", "SET", "replica-announce-ip", host)
                yield Step(time_us + 1, Cut(server))
            time_us += self._ms(0, 500)

    def _disturb_resolvers(self, time_us: int) -> Iterator[Step]:
        """Make DNS lookups slow or failing on some hosts, and cut a data node's connections."""
        until_us = max(time_us, min(self.end_us, time_us + self._ms(1000, 6000)))
        delay_us = self.one_of(0, self._ms(10, 500), self._ms(500, 5000))
        fails = self.chance(1, 2)
        for server in self.one_of(self.sentinels, self._some(self.servers)):
            if delay_us:
                yield Step(time_us, SlowResolver(server, delay_us))
                yield Step(until_us, SlowResolver(server, 0))
            if fails or not delay_us:
                yield Step(time_us, BreakResolver(server))
                yield Step(until_us, RepairResolver(server))
        yield Step(time_us + self._ms(1, 500), Cut(self.one_of(self.primary, *self.nodes)))

    def _move(self, time_us: int) -> Iterator[Step]:
        """Give a host a new IP address, with or without a restart, as happens to containers."""
        server = self.one_of(*self.nodes, *self.sentinels)
        if self.chance(1, 2):
            yield Step(time_us, Kill(server))
            yield Step(self.until(time_us, 300, 3000), Start(server))
        yield Step(time_us + 1, NewAddress(server))

    # Crises

    def _crises(self, seed: int) -> Iterator[Step]:
        time_us = self.end_us
        self.end_us += self.rng.randrange(4, 12) * US_PER_S
        causes: list[Episode] = [self._lose, self._lose, self._outage, self._outage]
        causes += (self._cut_off, self._manual_failover, self._freeze)
        if len(self.sentinels) > 2:
            causes.append(self._compete)
        steps = list(slow_period(seed, self.servers, time_us, self.end_us))
        while time_us < self.end_us:
            steps += self.one_of(*causes)(time_us)
            election_us = time_us + self.down_after_ms * US_PER_MS
            steps += self._side_faults(election_us)
            time_us = election_us + self._ms(300, 8000)
            self.name, self.nodes = self.one_of(*self.groups.items())
            self.primary = self.one_of(*self.nodes)
        yield from (step for step in steps if step.time_us <= self.end_us)
        yield from self._repairs()

    def _side_faults(self, election_us: int) -> Iterator[Step]:
        """Yield further faults around an election: partitions, delays, DNS faults and crashes."""
        if self.chance(1, 4):
            yield from self.split(election_us - self._ms(0, 500))
        elif self.chance(1, 6):
            ones, others = (tuple(self._some(self.servers)) for _ in range(2))
            start_us = election_us - self._ms(0, 500)
            yield Step(start_us, Delay(ones, others, self._ms(20, 800)))
            yield Step(self.until(start_us, 3000, 8000), Heal())
        if self.naming in NAMED and self.chance(1, 8):
            yield from self._disturb_resolvers(election_us - self._ms(0, 1000))
        for _ in range(self.one_of(0, 0, 1, 2)):
            yield from self._crash_sentinel(election_us + self._ms(-20, 80))

    def _lose(self, time_us: int) -> Iterator[Step]:
        return self.lose(self.primary, time_us)

    def _cut_off(self, time_us: int) -> Iterator[Step]:
        return self.cut_off(self.primary, time_us)

    def _outage(self, time_us: int) -> Iterator[Step]:
        """Fail the primary, a replica and some Sentinels at once, as in a data center outage.

        The primary returns at a random time, often last.
        """
        yield Step(time_us, self.crash(self.primary))
        steps = list(self._zone(time_us))
        yield from steps
        late_us = steps[-1].time_us + 2 * self.down_after_ms * US_PER_MS
        back_us = self.one_of(late_us, self.rng.randrange(time_us + 1, late_us))
        yield Step(back_us, Start(self.primary))

    def _zone(self, time_us: int) -> Iterator[Step]:
        """Fail a replica and some Sentinels, often too many for a failover; restart them singly."""
        replicas = [node for node in self.nodes if node != self.primary]
        replica = self.one_of(*replicas, *(node for node in replicas if node in self.attached))
        too_many = len(self.sentinels) - self.majority + 1
        order = self._some(self.sentinels, self.one_of(1, too_many, too_many, self.majority))
        fault = self.one_of(Kill, PowerOff)
        # A replica that fails first misses the last writes.
        yield Step(time_us - self._ms(0, 800), fault(replica))
        yield from (Step(time_us, fault(sentinel)) for sentinel in order)
        if self.chance(1, 3):
            yield Step(time_us + 1, Erase(replica))
        order.insert(self.one_of(0, self.rng.randrange(len(order) + 1)), replica)
        time_us += self.one_of(0, 3, 3, 3) * self.down_after_ms * US_PER_MS // 2
        for server in order:
            time_us += self._ms(20, 1500)
            yield Step(time_us, Start(server))

    def _request_failover(self, time_us: int, sentinel: str, *mode: str) -> Step:
        return command(time_us, sentinel, "SENTINEL", "FAILOVER", self.name, *mode)

    def _manual_failover(self, time_us: int) -> Iterator[Step]:
        """Request one or two manual failovers at once, and possibly crash a Sentinel meanwhile."""
        for _ in range(self.one_of(1, 2, 2)):
            sentinel = self.one_of(*self.sentinels)
            mode = self.one_of((), ("COORDINATED",))
            yield self._request_failover(time_us + self.rng.randrange(3000), sentinel, *mode)
        if self.chance(1, 2):
            yield from self._crash_sentinel(time_us + self.rng.randrange(8000))

    def _compete(self, time_us: int) -> Iterator[Step]:
        """Make two partitioned Sentinels request the same voter's vote, and crash that voter."""
        one, other, voter = self._some(self.sentinels, 3)
        rest = [each for each in self.servers if each not in (other, voter)]
        yield Step(time_us, Partition((other,), tuple(rest)))
        for sentinel in (one, other):
            yield self._request_failover(time_us + self.rng.randrange(self.delay_us), sentinel)
        yield from self._crash(voter, time_us + self.rng.randrange(2, 12) * self.delay_us, 40)
        yield Step(self.until(time_us, 1000, 8000), Heal())

    def _freeze(self, time_us: int) -> Iterator[Step]:
        """Pause one or all Sentinels, or make their wall clocks jump, possibly several times."""
        round_us = min(1000, self.down_after_ms // 2) * US_PER_MS
        frozen = self.one_of(self.sentinels, (self.one_of(*self.sentinels),))
        time_us += -time_us % round_us  # a round of PINGs begins
        for _ in range(self.one_of(1, 2, 5)):
            time_us += self.rng.randrange(1, 2 * self.delay_us)  # ... and has no replies yet
            lasts_us = self.rng.randrange(1, 5) * self.down_after_ms * US_PER_MS
            until_us = max(time_us, min(self.end_us, time_us + lasts_us))
            for sentinel in frozen:
                if self.chance(2, 3):
                    yield Step(time_us, Pause(sentinel))
                    yield Step(until_us, Resume(sentinel))
                else:
                    change_us = self.rng.randrange(-3600, 3600) * US_PER_S
                    yield Step(time_us, ClockJump(sentinel, change_us))
            time_us = until_us + self.rng.randrange(1, 4) * round_us  # the PING schedule restarts

    def _crash_sentinel(self, time_us: int) -> Iterator[Step]:
        yield from self._crash(self.one_of(*self.sentinels), time_us, 40, 400, 4000)

    def _crash(self, sentinel: str, time_us: int, *longest_ms: int) -> Iterator[Step]:
        """Crash a Sentinel, possibly while it saves its vote, and restart it soon."""
        fault = self.one_of(Kill, PowerOff, CutWrite)
        yield from self.inject(sentinel, fault, time_us, *longest_ms)

    # The last two phases

    def _failing_manual_failover(self, time_us: int) -> Iterator[Step]:
        """Request a manual failover that cannot succeed, and remove the obstacle later."""
        self.end_us = until_us = time_us + self.one_of(self._ms(300, 1000), self._ms(1000, 7000))
        mode: tuple[str, ...] = ("COORDINATED",)
        obstacle = self.one_of("acl", "renamed", "masterauth", "promotion", "target", "target")
        if obstacle == "renamed":
            self.renamed = "FAILOVER"
        elif obstacle == "target":
            mode = self.one_of((), mode)
            fault = self.one_of(Kill, PowerOff, Pause)
            fails_us = time_us + self.rng.randrange(12 * self.delay_us)
            yield from self.inject(self.one_of(*self.nodes[1:]), fault, fails_us, 1000, 7000)
        else:
            mode = () if obstacle == "promotion" else mode
            begin, end = _OBSTACLES[obstacle]
            for node in self.nodes:
                yield command(time_us - 1, node, *begin)
                yield command(until_us, node, *end)
                # A failover in between has written the obstacle to the file.
                yield command(until_us, node, "CONFIG", "REWRITE")
        yield self._request_failover(time_us, self.one_of(*self.sentinels), *mode)
        self.end_us += self._ms(1100, 4000)

    def _final_loss(self, time_us: int) -> Iterator[Step]:
        """Fail the primary permanently; with several groups, usually all primaries."""
        fault = self.one_of(Kill, Kill, PowerOff, Stop)
        if fault is PowerOff and len(self.nodes) > 2:  # one replica misses the last writes
            behind = next(node for node in reversed(self.nodes) if node != self.primary)
            yield Step(time_us - _LAG_US, block(self.primary, behind))
            yield Step(time_us + 1, Heal())
        for name in self.groups if self.chance(4, 5) else (self.name,):
            yield Step(time_us, fault(Primary(group=name)))
        election_us = time_us + self.down_after_ms * US_PER_MS
        self.end_us = election_us + US_PER_S
        spare = len(self.sentinels) - max(self.majority, self.quorum)
        if self.chance(1, 5):
            steps = list(self._zone(time_us + 1))
            yield from steps
            self.end_us = steps[-1].time_us
        elif self.chance(1, 4):
            yield from self._side_faults(election_us)
            for sentinel in self.sentinels:
                yield Step(self.end_us, CutWrite(sentinel, 0))
                yield Step(self.end_us + 1, Start(sentinel))
        elif spare and self.chance(1, 5):
            yield Step(time_us + self._ms(0, 2 * self.down_after_ms), fault(self.sentinels[-1]))

    # A poor choice

    def _poor_choice(self) -> Iterator[Step]:
        """Fail the primary when no good failover is possible. It may return, early or late."""
        time_us = _DISCOVERED_US + self._ms(2000, 4000)
        last, *others = self._some(self.nodes[1:], len(self.nodes) - 1)
        hardship = self.one_of("diverged", "diverged", "empty", "empty", "syncing", "disks")
        if hardship == "diverged":
            if others and self.chance(1, 2):  # the others have no error, but miss more writes
                yield Step(time_us - self._ms(1200, 2000), block(self.primary, *others))
                yield Step(time_us + 1, Heal())
            yield from self.diverge(self.primary, time_us - self._ms(100, 1000))
        elif hardship == "empty":  # the hosts of the others are gone for good
            yield from (Step(time_us - self._ms(0, 2000), PowerOff(node)) for node in others)
            yield from self.restart_empty(last, time_us + self._ms(1, 200))
        elif hardship == "syncing":
            yield self.postpone_syncs(self.primary, time_us - 2 * US_PER_S)
            yield from self.restart_empty(last, time_us - self._ms(100, 1500))
        else:
            full = self._some(self.sentinels, len(self.sentinels) - self.majority + 1)
            yield from (Step(time_us - US_PER_S, FillDisk(sentinel)) for sentinel in full)
        yield Step(time_us, self.crash(self.primary))
        self.end_us = time_us + self.down_after_ms * US_PER_MS
        if self.chance(1, 3):
            self.end_us += self._ms(0, 5 * self.down_after_ms)
            yield Step(self.end_us, Start(self.primary))

    # An original restart

    def _moved_primary(self) -> Iterator[Step]:
        """Restart the primary at a new address, mostly too quickly for a failover."""
        self.naming = "name"
        self.by_address = self._some(self.sentinels, count=1)
        time_us = _START_US + self._ms(0, 1000)
        yield Step(time_us, Kill(self.primary))
        yield Step(time_us + 1, NewAddress(self.primary))
        self.end_us = time_us + self._ms(20, self.down_after_ms)
        yield Step(self.end_us, Start(self.primary))

    def _original_restart(self, seed: int) -> Iterator[Step]:
        """Replace the primary, and then restart a server as it was first started."""
        time_us = _START_US + self._ms(0, 1000)
        if self.chance(1, 2):
            yield self._request_failover(time_us, self.one_of(*self.sentinels), "COORDINATED")
        else:
            yield Step(time_us, self.crash(self.primary))
            time_us += self.down_after_ms * US_PER_MS + self._ms(1000, 4000)
            yield Step(time_us, Start(self.primary))
        time_us += self._ms(1000, 15_000)
        current = Primary(group=self.name)
        yield Step(time_us, Kill(self.one_of(current, current, self.one_of(*self.nodes))))
        back_us = time_us + self._ms(20, self.one_of(200, 2 * self.down_after_ms))
        for node in self.nodes:  # These steps affect only the server that is down.
            yield Step(time_us + 1, Erase(node))
            yield Step(back_us, Start(node))
        self.end_us = back_us + 2 * self.down_after_ms * US_PER_MS
        yield from slow_period(seed, self.servers, _START_US, self.end_us)
