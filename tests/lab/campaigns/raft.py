"""Random scenarios of Raft groups. ``tests/raft/simulation/`` has faults beyond the language."""

from random import Random

from pyredis.lab.scenario.faults import FAULT_KINDS
from pyredis.lab.scenario.model import Scenario
from pyredis.lab.scenario.parser import parse_scenario

_KINDS = [each for each in FAULT_KINDS if each != "promote"]


def random_scenario(seed: int) -> Scenario:
    """Return a group with clients of all sorts, which must be served again after its faults."""
    rng = Random(seed)
    kinds = ", ".join(rng.sample(_KINDS, rng.randint(1, 4)))
    lines = (
        f"raft {rng.choice((3, 3, 5))}",
        "set election-timeout 300ms",
        f"set raft-log-max-size {rng.choice(('2kb', '32mb'))}",
        f"load w1 to primary rate 20 {rng.choice(('mix usual', 'wait 1 100ms', ''))}",
        "load w2 to primary rate 10 register write,read,cas",
        "load w3 to primary rate 10 register read timeout 3s",
        f"faults random every 300ms..1500ms from 2s until 6s for 100ms..1500ms: {kinds}",
        "expect lost-writes == 0",
        "expect linearizable",
        "eventually within 5s settled",
        "end 10s",
    )
    return parse_scenario("\n".join(lines), f"raft campaign {seed}")
