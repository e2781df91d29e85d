"""Random fault sequences shared by the Sentinel and cluster campaigns.

In a *crisis*, a primary fails or appears to fail, and other faults occur at the same time. This
module has the faults that apply to any host. ``tests/lab/campaigns/sentinel.py`` and
``tests/lab/campaigns/cluster.py`` add their specific faults and choose among all of them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from random import Random
from typing import Any, Final, NamedTuple

from pyredis.config import ha_extensions
from pyredis.lab.scenario.model import NodeDirective, Step
from pyredis.lab.world.world import US_PER_MS, US_PER_S, World

_REPAIR: Final = {
    **dict.fromkeys(("kill", "power-off", "stop", "cut-write"), "start"),
    "pause": "resume",
    "fill-disk": "free-disk",
}
_FAILING_SCRIPT: Final = (
    "redis.set_repl(redis.REPL_AOF) redis.call('SET', '{key}1', 1) redis.set_repl(redis.REPL_ALL) "
    "redis.call('RENAME', '{key}1', '{key}2') redis.call('DEL', '{key}2')"
)
"""Its RENAME fails on a replica, which lacks the key. It leaves the data as it was."""
_WRITE_STEPS: Final = 6  # disk operations in one rewrite of a configuration file


class Extensions(NamedTuple):
    """The values of ``ha-extensions`` and ``ha-data-wait`` on all servers of a random scenario."""

    names: frozenset[str]
    wait_ms: int

    @classmethod
    def draw(cls, seed: int, own: Sequence[str]) -> Extensions:
        """Choose all, none, or some of replication's extensions and of a deployment's ``own``.

        The choice has its own random numbers, so that a new extension changes no other choice.
        """
        rng = World(seed).stream("extensions")
        share, wait_ms = rng.randrange(5), (-1, -1, -1, 0, 2000)[rng.randrange(5)]
        some = frozenset(name for name in (*ha_extensions.REPLICATION, *own) if rng.randrange(2))
        return cls((ha_extensions.ALL, ha_extensions.ALL, frozenset(), some, some)[share], wait_ms)

    def directives(self, servers: Iterable[str]) -> Iterator[NodeDirective]:
        """Yield the lines for the configuration files of these servers."""
        for server in servers:
            yield NodeDirective(server, f"ha-extensions {ha_extensions.show(self.names)}")
            yield NodeDirective(server, f"ha-data-wait {self.wait_ms}")


class FaultGenerator:
    """A generator of random fault steps. All faults end by ``end_us``."""

    nodes: tuple[str, ...]  # the servers with data
    servers: tuple[str, ...]  # the data nodes and the Sentinels
    end_us: int

    def __init__(self, rng: Random) -> None:
        self.rng = rng

    def one_of(self, *choices: Any) -> Any:
        """Return one of the arguments, chosen uniformly at random."""
        return choices[self.rng.randrange(len(choices))]

    def until(self, time_us: int, *longest_ms: int) -> int:
        """Return a random end time for a fault that starts at ``time_us``.

        The upper bound of its duration is chosen from ``longest_ms``.
        """
        lasts_us = self.rng.randrange(20, self.one_of(*longest_ms)) * US_PER_MS
        return max(time_us, min(self.end_us, time_us + lasts_us))

    def inject(self, name: str, how: str, time_us: int, *longest_ms: int) -> Iterator[Step]:
        """Yield the fault ``how`` (such as "kill") for one host, and its later repair."""
        step = (str(1 + self.rng.randrange(_WRITE_STEPS)),) if how == "cut-write" else ()
        yield Step(time_us, (how, name, *step))
        yield Step(self.until(time_us, *longest_ms), (_REPAIR[how], name))

    def lose(self, primary: str, time_us: int) -> Iterator[Step]:
        """Yield a temporary failure of a primary; one replica may have missed the last writes."""
        if self.one_of(True, False):
            behind = self.one_of(*(node for node in self.nodes if node != primary))
            lag_us = self.rng.randrange(50, 1000) * US_PER_MS
            yield Step(time_us - lag_us, ("block", primary, behind))
            yield Step(time_us + 1, ("heal",))
        how = self.one_of("kill", "kill", "power-off", "stop", "pause")
        yield from self.inject(primary, how, time_us, 1000, 8000)

    def cut_off(
        self, primary: str, time_us: int, longest_ms: tuple[int, ...] = (8000,)
    ) -> Iterator[Step]:
        """Yield a temporary one-way or two-way partition between a primary and some other hosts."""
        others = [each for each in self.servers if each != primary]
        some = [each for each in others if self.one_of(True, True, False)] or others
        yield Step(time_us, (self.one_of("partition", "block"), primary, ",".join(some)))
        yield Step(self.until(time_us, *longest_ms), ("heal",))

    def split(self, time_us: int) -> Iterator[Step]:
        """Yield a temporary partition of all hosts into two random groups."""
        sides: tuple[list[str], list[str]] = ([], [])
        for each in self.servers:
            sides[self.rng.randrange(2)].append(each)
        if all(sides):
            yield Step(time_us, ("partition", *map(",".join, sides)))
            yield Step(self.until(time_us, 3000, 8000), ("heal",))

    def diverge(self, primary: str, time_us: int, tag: str = "tag") -> Iterator[Step]:
        """Yield a write that fails on all replicas, whose full syncs are then postponed.

        In a cluster, the hash ``tag`` must belong to the primary.
        """
        script = _FAILING_SCRIPT.replace("{key}", f"{{{tag}}}")
        yield self.postpone_syncs(primary, time_us)
        yield Step(time_us, ("command", primary, "", "EVAL", script, "0"))

    def postpone_syncs(self, primary: str, time_us: int) -> Step:
        """Return the step after which a primary begins a full sync as late as by default."""
        return Step(
            time_us, ("command", primary, "", "CONFIG", "SET", "repl-diskless-sync-delay", "5")
        )

    def restart_empty(self, node: str, time_us: int) -> Iterator[Step]:
        """Yield a crash of a server, and its immediate start with an empty disk."""
        yield from (
            Step(time_us + n, (verb, node)) for n, verb in enumerate(("kill", "erase", "start"))
        )

    def repairs(self) -> Iterator[Step]:
        """Yield the steps that end all faults. Starts are repeated, as a shutdown may take time."""
        yield Step(self.end_us, ("heal",))
        for each in self.servers:
            yield Step(self.end_us, ("cut-write", each, "0"))
            yield Step(self.end_us, ("resume", each))
            for delay_us in (0, US_PER_S, 5 * US_PER_S):
                yield Step(self.end_us + delay_us, ("start", each))
