"""Random faults: the seed expands each ``faults`` block of a scenario into timed steps.

All faults are repaired by the end of the block, so later expectations can require a healthy group.
There are two exceptions: a clock stays wrong, and a promoted server stays the primary. The result
is an ordinary scenario, which can be printed, rerun and shrunk.

The ``heal`` that ends one network fault ends all partitions and delays. It therefore cuts short
those that overlap with it, including the ones that the scenario itself lists.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from random import Random
from typing import Final, NamedTuple

from pyredis.lab.scenario.actions import Action
from pyredis.lab.scenario.actions.disk import SlowDisk
from pyredis.lab.scenario.actions.host import ClockJump
from pyredis.lab.scenario.actions.network import Cut, Heal, Partition
from pyredis.lab.scenario.actions.operator import Command
from pyredis.lab.scenario.actions.process import Kill, Pause, PowerOff, Restart, Resume, Start, Stop
from pyredis.lab.scenario.model import RandomFaults, Scenario, Step
from pyredis.lab.scenario.render import with_steps
from pyredis.lab.world.world import US_PER_MS, US_PER_S, World

_CLOCK_MAX_S: Final = 3600
_SLOW_MAX_US: Final = 300_000


class _FaultPeriod(NamedTuple):
    """When and where one fault happens."""

    start_us: int
    end_us: int
    nodes: tuple[str, ...]  # in random order; a fault of one node takes the first

    def steps(self, fault: Action, repair: Action) -> list[Step]:
        """Return the steps of a fault that lasts for the whole period."""
        return [Step(self.start_us, fault), Step(self.end_us, repair)]


def draw_faults(scenario: Scenario, seed: int) -> Scenario:
    """Return the scenario with its ``faults`` blocks replaced by the random steps of this seed."""
    world = World(seed)
    steps: list[Step] = []
    for number, block in enumerate(scenario.faults):
        steps += _steps(block, world.stream(f"faults {number}"))
    return with_steps(scenario, steps)


def _steps(block: RandomFaults, rng: Random) -> Iterator[Step]:
    time_us = block.start_us
    while True:
        time_us += rng.randrange(block.every_us[0], block.every_us[1] + 1)
        until_us = time_us + rng.randrange(block.duration_us[0], block.duration_us[1] + 1)
        kind = block.kinds[rng.randrange(len(block.kinds))]
        if time_us >= block.end_us:
            return
        nodes = list(block.nodes)
        rng.shuffle(nodes)
        period = _FaultPeriod(time_us, min(until_us, block.end_us), tuple(nodes))
        yield from FAULT_KINDS[kind](period, rng)


def _cut(period: _FaultPeriod, rng: Random) -> list[Step]:
    return [Step(period.start_us, Cut(*period.nodes[:2]))]


def _partition(period: _FaultPeriod, rng: Random, *, is_one_way: bool) -> list[Step]:
    nodes = period.nodes
    size = 1 + rng.randrange(len(nodes) - 1)
    return period.steps(Partition(nodes[:size], nodes[size:], is_one_way=is_one_way), Heal())


def _outage(
    fault: Callable[[str], Action],
    repair: Callable[[str], Action],
    period: _FaultPeriod,
    rng: Random,
) -> list[Step]:
    node = period.nodes[0]
    return period.steps(fault(node), repair(node))


def _clock_jump(period: _FaultPeriod, rng: Random) -> list[Step]:
    offset_s = rng.randrange(-_CLOCK_MAX_S, _CLOCK_MAX_S + 1)
    return [Step(period.start_us, ClockJump(period.nodes[0], offset_s * US_PER_S))]


def _slow_disk(period: _FaultPeriod, rng: Random) -> list[Step]:
    node = period.nodes[0]
    return period.steps(SlowDisk(node, rng.randrange(US_PER_MS, _SLOW_MAX_US)), SlowDisk(node, 0))


def _promote(period: _FaultPeriod, rng: Random) -> list[Step]:
    return [Step(period.start_us, each) for each in promotion(period.nodes[0], period.nodes)]


def promotion(primary: str, nodes: Iterable[str]) -> list[Command]:
    """Return the commands that make one of ``nodes`` the primary of the others."""
    redirections = [Command(each, ("REPLICAOF", primary)) for each in nodes if each != primary]
    return [Command(primary, ("REPLICAOF", "NO", "ONE")), *redirections]


FAULT_KINDS: Final[dict[str, Callable[[_FaultPeriod, Random], list[Step]]]] = {
    "cut": _cut,
    "partition": partial(_partition, is_one_way=False),
    "one-way": partial(_partition, is_one_way=True),
    "kill": partial(_outage, Kill, Start),
    "power-off": partial(_outage, PowerOff, Start),
    "stop": partial(_outage, Stop, Restart),  # A start has no effect during a slow shutdown.
    "pause": partial(_outage, Pause, Resume),
    "clock": _clock_jump,
    "slow-disk": _slow_disk,
    "promote": _promote,
}
"""The kinds that ``faults random`` accepts, each with the function that draws its steps."""
