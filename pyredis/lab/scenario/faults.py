"""Random faults: the seed expands each ``faults`` block of a scenario into timed steps.

All faults are repaired by the end of the block, so later expectations can require a healthy group.
There are two exceptions: a clock stays wrong, and a promoted server stays the primary. The result
is an ordinary scenario, which can be printed, rerun and shrunk.
"""

from __future__ import annotations

from collections.abc import Iterator
from random import Random
from typing import Final

from pyredis.lab.scenario.model import RandomFaults, Scenario, Step
from pyredis.lab.scenario.render import with_steps
from pyredis.lab.world.world import US_PER_S, World

_CLOCK_MAX_S: Final = 3600
_SLOW_MAX_US: Final = 300_000
_REPAIR: Final = {"kill": "start", "power-off": "start", "pause": "resume", "stop": "restart"}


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
        until_us = time_us + rng.randrange(block.last_us[0], block.last_us[1] + 1)
        kind = block.kinds[rng.randrange(len(block.kinds))]
        if time_us >= block.end_us:
            return
        yield from _fault(kind, block.nodes, time_us, min(until_us, block.end_us), rng)


def _fault(
    kind: str, nodes: tuple[str, ...], time_us: int, until_us: int, rng: Random
) -> Iterator[Step]:
    order = list(nodes)
    rng.shuffle(order)
    one = order[0]
    if kind == "cut":
        yield Step(time_us, ("cut", *order[:2]))
    elif kind in ("partition", "one-way"):
        size = 1 + rng.randrange(len(order) - 1)
        sides = (",".join(order[:size]), ",".join(order[size:]))
        yield Step(time_us, ("partition" if kind == "partition" else "block", *sides))
        yield Step(until_us, ("heal",))
    elif kind in _REPAIR:
        yield Step(time_us, (kind, one))
        yield Step(until_us, (_REPAIR[kind], one))
    elif kind == "clock":
        change_s = rng.randrange(-_CLOCK_MAX_S, _CLOCK_MAX_S + 1)
        yield Step(time_us, ("clock", one, str(change_s * US_PER_S)))
    elif kind == "slow-disk":
        yield Step(time_us, ("slow-disk", one, str(rng.randrange(1000, _SLOW_MAX_US))))
        yield Step(until_us, ("slow-disk", one, "0"))
    elif kind == "promote":
        yield Step(time_us, ("command", one, "", "REPLICAOF", "NO", "ONE"))
        for other in order[1:]:
            yield Step(time_us, ("command", other, "", "REPLICAOF", one))
