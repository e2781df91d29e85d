"""Measure how much faster than real time the simulator runs a Sentinel group.

Three nodes and three Sentinels run for five minutes, during which the primary is killed and
restarted. Messages dominate the cost, so it depends on how often Sentinels poll and clients write.
"""

from __future__ import annotations

import time

from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.sentinel.kind import SENTINELS
from pyredis.lab.simulator import Runner, reduced_gc

SCENARIO = """\
nodes a b c
config {b,c}: replicaof {a}
sentinels s t u
monitor mymaster a quorum 2 down-after DOWN
at 30s kill a
at 60s start a
expect agree mymaster
expect config-epoch mymaster == 1
end 300s
"""


def speed(text: str) -> float:
    """Return virtual time divided by CPU time for one run of a scenario."""
    scenario = parse_scenario(text)
    start_s = time.process_time()
    outcome = Runner(SENTINELS).run(scenario, 1)
    assert outcome.succeeded, outcome.violations[0]
    return scenario.end_us / 1_000_000 / (time.process_time() - start_s)


def main() -> None:
    """Print the better of two runs for each setting."""
    for down_after in ("5s", "1s"):
        for rate in (0, 5, 20):
            text = SCENARIO.replace("DOWN", down_after)
            if rate:
                text += f"load w to mymaster rate {rate} from 2s until 299s mix none\n"
            best = int(max(speed(text), speed(text)))
            print(f"down-after {down_after}, {rate} writes a second: {best} times faster than life")


if __name__ == "__main__":
    with reduced_gc():
        main()
