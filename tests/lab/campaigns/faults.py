"""Random fault sequences shared by the Sentinel and cluster campaigns.

In a *crisis*, a primary fails or appears to fail, and other faults occur at the same time. This
module has the faults that apply to any host. ``tests/lab/campaigns/sentinel.py`` and
``tests/lab/campaigns/cluster.py`` add their specific faults and choose among all of them.
"""

from collections.abc import Iterable, Iterator, Sequence
from random import Random
from typing import Any, Final, NamedTuple

from pyredis.config import ha_extensions
from pyredis.config.config import Config
from pyredis.lab.scenario.actions.base import ServerAction
from pyredis.lab.scenario.actions.disk import CutWrite, Erase
from pyredis.lab.scenario.actions.network import Heal, Partition
from pyredis.lab.scenario.actions.operator import Command
from pyredis.lab.scenario.actions.process import Kill, Pause, PowerOff, Resume, Start, Stop
from pyredis.lab.scenario.model import NodeDirective, Step
from pyredis.lab.world.world import US_PER_MS, US_PER_S, World

_FAILING_SCRIPT: Final = (
    "redis.set_repl(redis.REPL_AOF) redis.call('SET', '{key}1', 1) redis.set_repl(redis.REPL_ALL) "
    "redis.call('RENAME', '{key}1', '{key}2') redis.call('DEL', '{key}2')"
)
"""Its RENAME fails on a replica, which lacks the key. It leaves the data as it was."""
_WRITE_STEPS: Final = 6  # disk operations in one rewrite of a configuration file


def block(source: str, *targets: str) -> Partition:
    """Return a partition that stops only the bytes from ``source`` to ``targets``."""
    return Partition((source,), targets, is_one_way=True)


class Extensions(NamedTuple):
    """The values of ``ha-extensions`` and ``ha-data-wait`` on all servers of a random scenario."""

    names: frozenset[str]
    wait_ms: int

    @classmethod
    def draw(cls, seed: int, own: Sequence[str], *, has_defaults: bool = False) -> Extensions:
        """Choose none, all, or some of a deployment's ``own`` extensions; or the users' defaults.

        Only every third seed has any, so at least half of two or more consecutive seeds run Redis'
        rules. A seed's last digit selects its theme, so each theme meets each choice.

        The choice has its own random numbers, so that a new extension changes no other choice.
        """
        if has_defaults:
            return cls(Config().ha_extensions, Config().ha_data_wait)
        rng = World(seed).stream("extensions")
        wait_ms = (-1, -1, -1, 0, 2000)[rng.randrange(5)]
        some = frozenset(name for name in own if rng.randrange(2))
        if seed % 3:
            return cls(frozenset(), wait_ms)
        return cls(ha_extensions.ALL if seed % 9 else some, wait_ms)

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

    def inject(
        self, name: str, fault: type[ServerAction], time_us: int, *longest_ms: int
    ) -> Iterator[Step]:
        """Yield a fault of one host, such as ``Kill``, and its later repair."""
        if fault is CutWrite:
            yield Step(time_us, CutWrite(name, 1 + self.rng.randrange(_WRITE_STEPS)))
            repair = Start  # if the host has lost power by then
        else:
            yield Step(time_us, fault(name))
            repair = fault.spec.undone_by[0]
        yield Step(self.until(time_us, *longest_ms), repair(name))

    def crash(self, name: str) -> Kill | PowerOff:
        """Return a crash of a server's process, or of its whole host."""
        return self.one_of(Kill, PowerOff)(name)

    def lose(self, primary: str, time_us: int) -> Iterator[Step]:
        """Yield a temporary failure of a primary; one replica may have missed the last writes."""
        if self.one_of(True, False):
            behind = self.one_of(*(node for node in self.nodes if node != primary))
            lag_us = self.rng.randrange(50, 1000) * US_PER_MS
            yield Step(time_us - lag_us, block(primary, behind))
            yield Step(time_us + 1, Heal())
        fault = self.one_of(Kill, Kill, PowerOff, Stop, Pause)
        yield from self.inject(primary, fault, time_us, 1000, 8000)

    def cut_off(
        self, primary: str, time_us: int, longest_ms: tuple[int, ...] = (8000,)
    ) -> Iterator[Step]:
        """Yield a temporary one-way or two-way partition between a primary and some other hosts."""
        others = [each for each in self.servers if each != primary]
        some = [each for each in others if self.one_of(True, True, False)] or others
        is_one_way = self.one_of(False, True)
        yield Step(time_us, Partition((primary,), tuple(some), is_one_way=is_one_way))
        yield Step(self.until(time_us, *longest_ms), Heal())

    def split(self, time_us: int) -> Iterator[Step]:
        """Yield a temporary partition of all hosts into two random groups."""
        sides: tuple[list[str], list[str]] = ([], [])
        for each in self.servers:
            sides[self.rng.randrange(2)].append(each)
        if all(sides):
            yield Step(time_us, Partition(tuple(sides[0]), tuple(sides[1])))
            yield Step(self.until(time_us, 3000, 8000), Heal())

    def diverge(self, primary: str, time_us: int, tag: str = "tag") -> Iterator[Step]:
        """Yield a write that fails on all replicas, whose full syncs are then postponed.

        In a cluster, the hash ``tag`` must belong to the primary.
        """
        script = _FAILING_SCRIPT.replace("{key}", f"{{{tag}}}")
        yield self.postpone_syncs(primary, time_us)
        yield Step(time_us, Command(primary, ("EVAL", script, "0")))

    def postpone_syncs(self, primary: str, time_us: int) -> Step:
        """Return the step after which a primary begins a full sync as late as by default."""
        return Step(time_us, Command(primary, ("CONFIG", "SET", "repl-diskless-sync-delay", "5")))

    def restart_empty(self, node: str, time_us: int) -> Iterator[Step]:
        """Yield a crash of a server, and its immediate start with an empty disk."""
        yield Step(time_us, Kill(node))
        yield Step(time_us + 1, Erase(node))
        yield Step(time_us + 2, Start(node))

    def repairs(self) -> Iterator[Step]:
        """Yield the steps that end all faults. Starts are repeated, as a shutdown may take time."""
        yield Step(self.end_us, Heal())
        for each in self.servers:
            yield Step(self.end_us, CutWrite(each, 0))
            yield Step(self.end_us, Resume(each))
            for delay_us in (0, US_PER_S, 5 * US_PER_S):
                yield Step(self.end_us + delay_us, Start(each))
