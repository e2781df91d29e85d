"""Measure how much faster than real time the simulator runs a cluster.

Six nodes run for five minutes, during which a primary is killed and restarted: once idle, and once
with clients that write 60 times a second.
"""

from __future__ import annotations

import time

from pyredis.lab.cluster.kind import CLUSTERS
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner, reduced_gc

SCENARIO = """\
cluster 3 x 2
config *: cluster-node-timeout 2000
at 30s kill a1
eventually from 30s within 2100ms served
at 60s start a1
end 300s
"""
CLIENTS = "load w to cluster rate 20 from 2s until 300s mix none\n"


def main() -> None:
    """Simulate a cluster without and with clients, and print how long each run took."""
    Runner(CLUSTERS).run(parse_scenario("cluster 3 x 2\nend 1s\n"), 1)  # warm up imports and tables
    for name, text in (("without clients", SCENARIO), ("with clients", SCENARIO + CLIENTS)):
        scenario = parse_scenario(text)
        start_s = time.process_time()
        outcome = Runner(CLUSTERS).run(scenario, 1)
        spent_s = time.process_time() - start_s
        assert outcome.succeeded, outcome.violations[0]
        speed = scenario.end_us / 1_000_000 / spent_s
        print(f"{name}: 300 s in {spent_s:.2f} s of CPU time, {speed:.0f} times faster than life")


if __name__ == "__main__":
    with reduced_gc():
        main()
