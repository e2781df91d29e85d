"""Random groups: every seed is another group, another load and other faults.

A run has a few *crises*. In each of them the primary is lost, or seems to be, and the Sentinels
have to act. Right then other things go wrong as well: a Sentinel crashes in the middle of the
election, the network falls into two parts, a replica has missed the last writes, two operators ask
for a failover at once. A protection that matters in one case of a thousand needs such a case to be
missed. So some faults are aimed: at the instant behind a vote, or at the one in which a PING is on
its way.

In the end all is repaired, and the group has to come to order.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from random import Random
from typing import Final

from pyredis.sim.clients import Load
from pyredis.sim.crises import Crises
from pyredis.sim.render import with_steps
from pyredis.sim.scenario import Directive, Expectation, Scenario, Step
from pyredis.sim.world import US_PER_MS, US_PER_S, World

NAME: Final = "mymaster"
_START_US: Final = 4 * US_PER_S  # all know each other by then
_LONG_US: Final = 80 * US_PER_S
_SETTLE_US: Final = 120 * US_PER_S


def random_scenario(seed: int) -> Scenario:
    """The scenario of a seed. To be run under the same seed."""
    return _Draw(World(seed).stream("group")).scenario(seed)


class _Draw(Crises):
    """One group being drawn."""

    def __init__(self, rng: Random) -> None:
        super().__init__(rng)
        self.nodes = tuple("abcd"[: self.one_of(2, 3, 3, 3, 4)])
        self.sentinels = tuple("stuvw"[: self.one_of(1, 2, 3, 3, 3, 3, 4, 5)])
        self.machines = (*self.nodes, *self.sentinels)
        self.down_after_ms = self.one_of(300, 1000, 1000, 3000)
        # Some checks need a group that was well for a while, or has had time to become so.
        self.is_long = self.one_of(True, *[False] * 9)
        self.delay_us = self.one_of(50, 200, 2000)
        self.start_us = _START_US + (_LONG_US // 4 if self.is_long else 0)
        self.end_us = self.start_us + rng.randrange(4, 16) * US_PER_S

    def scenario(self, seed: int) -> Scenario:
        """All of it."""
        order = Expectation(("agree", NAME), within_us=_SETTLE_US, line=1)
        equal = Expectation(("equal", *self.nodes), within_us=_SETTLE_US, line=2)
        scenario = Scenario(
            source=f"group, seed {seed}",
            title=f"group {seed}",
            nodes=self.nodes,
            sentinels=self.sentinels,
            config=tuple(self._config()),
            network=tuple(self._network()),
            loads=tuple(self._loads()),
            expectations=(order, equal),
            end_us=self.end_us + (_LONG_US if self.is_long else 10 * US_PER_S),
        )
        faults = [step for step in self._crises() if step.time_us < self.end_us]
        return with_steps(scenario, [*faults, *self.repairs()])

    def _config(self) -> Iterator[Directive]:
        """Who follows whom, and how the group is watched."""
        by_address, has_priorities = self.one_of(True, False), self.one_of(True, False, False)
        for node in self.nodes:
            if node != "a":
                yield Directive(node, "replicaof {a}")
            yield Directive(node, "repl-diskless-sync-delay 0")
            yield Directive(node, f"repl-timeout {self.rng.randrange(3, 10)}")
            if by_address:
                yield Directive(node, 'replica-announce-ip ""')
            if has_priorities:
                yield Directive(node, f"replica-priority {self.one_of(0, 10, 100)}")
            if self.one_of(True, False):
                yield Directive(node, "appendonly yes")
                yield Directive(node, "aof-load-corrupt-tail-max-size 65536")
        settings = {
            "monitor": f"{{a}} {1 + self.rng.randrange(len(self.sentinels))}",
            "down-after-milliseconds": self.down_after_ms,
            "failover-timeout": self.rng.randrange(2, 8) * 1000,
            "parallel-syncs": self.one_of(1, 2),
            "fast-fail": self.one_of("yes", "no", "no", "no"),
        }
        for sentinel in self.sentinels:
            if by_address:
                yield Directive(sentinel, "sentinel announce-hostnames no")
                yield Directive(sentinel, 'sentinel announce-ip ""')
            for option, value in settings.items():
                yield Directive(sentinel, f"sentinel {option} {NAME} {value}")

    def _network(self) -> Iterator[tuple[str, ...]]:
        yield "delay", str(self.delay_us), str(self.delay_us * self.rng.randrange(2, 10))
        if self.one_of(True, *[False] * 5):
            yield "loss", str(self.rng.randrange(1, 5000))

    def _loads(self) -> Iterator[Load]:
        """A client that asks the Sentinels, and perhaps one that looks for the primary itself."""
        wait = self.one_of(None, (1, self.rng.randrange(20, 200)))
        loads = [Load("x", self.sentinels, finds_primary=True, group=NAME, wait=wait)]
        if self.one_of(True, False):
            loads.append(Load("y", self.nodes, finds_primary=True))
        for load in loads:
            interval_us = self.rng.randrange(50, 200) * US_PER_MS
            yield load._replace(interval_us=interval_us, start_us=2 * US_PER_S, end_us=self.end_us)

    # What goes wrong

    def _crises(self) -> Iterator[Step]:
        time_us = self.start_us
        primary = "a"  # as far as can be foretold
        causes = [self.lose, self.lose, self.lose, self.cut_off, self._switch, self._freeze]
        if len(self.sentinels) > 2:
            causes.append(self._compete)
        while time_us < self.end_us:
            cause: Callable[[str, int], Iterator[Step]] = self.one_of(*causes)
            yield from cause(primary, time_us)
            election_us = time_us + self.down_after_ms * US_PER_MS
            if self.one_of(True, False, False):
                yield from self.split(election_us - self.rng.randrange(500) * US_PER_MS)
            for _ in range(self.one_of(0, 1, 2)):
                yield from self._hurt_sentinel(
                    election_us + self.rng.randrange(-20, 80) * US_PER_MS
                )
            time_us = election_us + self.rng.randrange(300, 8000) * US_PER_MS
            primary = self.one_of(*self.nodes)

    def _switch(self, primary: str, time_us: int) -> Iterator[Step]:
        """Somebody wants another primary; perhaps two want it at once, and a third one crashes."""
        for _ in range(self.one_of(1, 2, 2)):
            sentinel = self.one_of(*self.sentinels)
            mode = self.one_of((), (), ("COORDINATED",))
            words = ("command", sentinel, "", "SENTINEL", "FAILOVER", NAME, *mode)
            yield Step(time_us + self.rng.randrange(3000), words)
        if self.one_of(True, False):
            yield from self._hurt_sentinel(time_us + self.rng.randrange(8000))

    def _compete(self, primary: str, time_us: int) -> Iterator[Step]:
        """Two Sentinels that cannot reach each other want the same vote, and its voter crashes."""
        left = list(self.sentinels)
        one, other, voter = (left.pop(self.rng.randrange(len(left))) for _ in range(3))
        rest = [each for each in self.machines if each not in (other, voter)]
        yield Step(time_us, ("partition", other, ",".join(rest)))
        for sentinel in (one, other):
            words = ("command", sentinel, "", "SENTINEL", "FAILOVER", NAME)
            yield Step(time_us + self.rng.randrange(self.delay_us), words)
        yield from self._crash(voter, time_us + self.rng.randrange(2, 12) * self.delay_us, 40)
        yield Step(self.until(time_us, 1000, 8000), ("heal",))

    def _freeze(self, primary: str, time_us: int) -> Iterator[Step]:
        """One Sentinel loses time, or all at once; perhaps several times, or it is told another."""
        round_us = min(1000, self.down_after_ms // 2) * US_PER_MS
        frozen = self.one_of(self.sentinels, (self.one_of(*self.sentinels),))
        time_us += -time_us % round_us  # a round of PINGs begins
        for _ in range(self.one_of(1, 2, 5)):
            time_us += self.rng.randrange(1, 2 * self.delay_us)  # ... and nobody has answered yet
            lasts_us = self.rng.randrange(1, 5) * self.down_after_ms * US_PER_MS
            until_us = max(time_us, min(self.end_us, time_us + lasts_us))
            for sentinel in frozen:
                if self.one_of(True, True, False):
                    yield Step(time_us, ("pause", sentinel))
                    yield Step(until_us, ("resume", sentinel))
                else:
                    change_us = self.rng.randrange(-3600, 3600) * US_PER_S
                    yield Step(time_us, ("clock", sentinel, str(change_us)))
            time_us = until_us + self.rng.randrange(1, 4) * round_us  # the rounds begin anew

    def _hurt_sentinel(self, time_us: int) -> Iterator[Step]:
        """A Sentinel crashes."""
        yield from self._crash(self.one_of(*self.sentinels), time_us, 40, 400, 4000)

    def _crash(self, sentinel: str, time_us: int, *longest_ms: int) -> Iterator[Step]:
        """It crashes, perhaps while it writes down its vote, and is back soon."""
        how = self.one_of("kill", "power-off", "cut-write")
        yield from self.hurt(sentinel, how, time_us, *longest_ms)
