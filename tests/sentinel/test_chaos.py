"""Random faults, many seeds. The world checks at each event what must always hold (``world.py``):

one leader in an epoch; one vote of a voter in an epoch, also over restarts; a configuration belongs
to one election, and a Sentinel never goes back to an older one. Here: all agree in the end.
"""

from __future__ import annotations

from contextlib import suppress
from random import Random

import pytest

from pyredis.protocol.resp import Error
from pyredis.sentinel.server.admin import failover
from tests.sentinel.world import NAME, World

FAULTS = "kill kill start freeze thaw part heal forced clock wait".split()


def chaos(seed: int) -> World:
    """A dozen faults, then peace."""
    rng = Random(seed)
    world = World(seed, sentinels=5 if seed % 3 == 0 else 3)
    assert world.run(5000, world.is_ready)
    for _ in range(12):
        every = [*world.data, *world.watchers]
        fault, server = rng.choice(FAULTS), rng.choice(every)
        if fault == "kill" and server.is_up:
            world.kill(server)
        elif fault == "start":
            for each in every:
                if not each.is_up and rng.random() < 0.7:
                    world.start(each)
        elif fault == "freeze" and server.is_up:
            world.freeze(server)
        elif fault == "thaw":
            for each in every:
                if each.is_frozen:
                    world.thaw(each)
        elif fault == "part":
            rng.shuffle(every)
            border = rng.randrange(1, len(every))
            world.part(every[:border], every[border:])
        elif fault == "heal":
            world.heal()
        elif fault == "forced":
            for each in rng.sample(world.watchers, 2):
                if each.is_up and not each.is_frozen:
                    with suppress(Error):
                        failover(each.machine, world.now_ms, NAME)
                    each.serve()
        elif fault == "clock":
            rng.choice(world.watchers).wall_offset_ms += rng.choice((-3_600_000, 3_600_000))
        world.run(rng.choice((5, 50, 500, 1500, 4000)))
    world.heal()
    for each in [*world.data, *world.watchers]:
        if each.is_frozen:
            world.thaw(each)
        if not each.is_up:
            world.start(each)
    return world


@pytest.mark.sample(5)
@pytest.mark.parametrize("seed", range(30))
def test_all_agree_in_the_end(seed: int) -> None:
    world = chaos(seed)
    assert world.run(120_000, world.agree), f"seed {seed}"
