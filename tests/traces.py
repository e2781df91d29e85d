"""``python -m tests.traces``: print the trace hashes of the shipped and some random scenarios.

The output must be identical before and after a refactoring.
"""

from __future__ import annotations

from pathlib import Path

import pyredis.lab
from pyredis.lab.simulator import Runner
from pyredis.lab.world.trace import Trace
from pyredis.tools.cli import main as pyredis_main
from tests.lab.campaigns.replication import random_scenario

SEEDS = range(1, 101)


def main() -> None:
    """Run the scenarios, and print the hash of each one's trace."""
    for path in sorted(Path(pyredis.lab.__file__).with_name("scenarios").glob("*.txt")):
        pyredis_main(["lab", "run", "--details", path.stem])
    runner = Runner()
    for seed in SEEDS:
        print(f"seed {seed}: trace {runner.run(random_scenario(seed), seed, Trace()).trace_hash}")


if __name__ == "__main__":
    main()
