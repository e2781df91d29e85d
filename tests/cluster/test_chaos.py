"""Random faults on stub servers, for many seeds.

``world.py`` checks the safety invariants at every step: one vote per voter and epoch, also across
restarts; one winner per epoch; a current epoch that never decreases. This test checks convergence
after the last fault: one owner for each slot, distinct config epochs, and equal views.
"""

from random import Random

import pytest

from tests.cluster.world import World

FAULTS = "kill kill start start freeze thaw part heal drop disk clock write wait".split()


def chaos(seed: int, extensions: str, faults: int = 15) -> World:
    """Inject random faults, then heal the network and restart all nodes."""
    rng = Random(seed)
    shape = rng.choice(((3, 1), (3, 2), (5, 1), (4, 2)))
    world = World(
        seed, *shape, node_timeout_ms=rng.choice((500, 1000, 2000)), extensions=extensions
    )
    world.form()
    for _ in range(faults):
        fault, member = rng.choice(FAULTS), rng.choice(world.members)
        if fault == "kill" and member.is_up:
            world.kill(member)
        elif fault == "start":
            for each in world.members:
                if not each.is_up and rng.random() < 0.7:
                    each.start()
        elif fault == "freeze" and member.is_up:
            world.freeze(member)
        elif fault == "thaw":
            for each in world.members:
                if each.is_frozen:
                    world.thaw(each)
        elif fault == "part":
            every = rng.sample(world.members, len(world.members))
            border = rng.randrange(1, len(every))
            world.partition(every[:border], every[border:])
        elif fault == "heal":
            world.heal()
        elif fault == "drop":
            world.drop = rng.choice((0.0, 0.05, 0.3))
        elif fault == "disk" and "full-disk" in member.config.ha_extensions:
            member.disk_fails = not member.disk_fails  # Without the extension it would exit.
        elif fault == "clock":
            member.wall_ms += rng.choice((-3_600_000, 3_600_000, 400))
        elif fault == "write":
            world.write()
        world.run(rng.choice((5, 50, 500, 1500, 4000)))
    world.heal()
    for each in world.members:
        each.disk_fails = False
        if not each.is_up:
            each.start()
    return world


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(20))
@pytest.mark.parametrize("extensions", ["none", "all"])
def test_views_converge_after_random_faults(seed: int, extensions: str) -> None:
    world = chaos(seed, extensions)
    assert world.run(120_000, world.is_settled), f"seed {seed}"
    world.check_settled()
