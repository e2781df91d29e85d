"""Random faults with many seeds, after which the group must converge.

Throughout the run, ``world.py`` checks the invariants: one leader per epoch, one vote per voter and
epoch even across restarts, one primary per config epoch, and no decrease of a config epoch.
"""

from contextlib import suppress
from random import Random

import pytest

from pyredis.protocol.resp import Error
from pyredis.sentinel.server.admin import failover
from tests.sentinel.world import NAME, World

FAULTS = "kill kill start freeze thaw part heal forced clock wait".split()


def chaos(seed: int, extensions: str) -> World:
    """Inject a dozen random faults, then repair everything."""
    rng = Random(seed)
    world = World(seed, sentinels=5 if seed % 3 == 0 else 3, extensions=extensions)
    assert world.run(5000, world.is_ready)
    for _ in range(12):
        every = [*world.data, *world.sentinels]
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
            world.partition(every[:border], every[border:])
        elif fault == "heal":
            world.heal()
        elif fault == "forced":
            for each in rng.sample(world.sentinels, 2):
                if each.is_up and not each.is_frozen:
                    with suppress(Error):
                        failover(each.machine, world.now_ms, NAME)
                    each.serve()
        elif fault == "clock":
            rng.choice(world.sentinels).wall_offset_ms += rng.choice((-3_600_000, 3_600_000))
        world.run(rng.choice((5, 50, 500, 1500, 4000)))
    world.heal()
    for each in [*world.data, *world.sentinels]:
        if each.is_frozen:
            world.thaw(each)
        if not each.is_up:
            world.start(each)
    return world


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(30))
@pytest.mark.parametrize("extensions", ["none", "all"])
def test_the_group_converges_after_random_faults(seed: int, extensions: str) -> None:
    world = chaos(seed, extensions)
    assert world.run(120_000, world.has_converged), f"seed {seed}"
