"""Plant a defect in each extension and in the startup guard, and let the campaigns find it.

The campaigns run with the users' defaults. A defect counts as found at the first seed that fails
with it and passes without it.
"""

import argparse
import importlib
import pkgutil
import sys
from collections.abc import Sequence

from pyredis.lab.simulator import reduced_gc
from pyredis.tools.lab.arguments import seed_range
from pyredis.tools.lab.files import make_runner
from tests.lab.campaigns import GENERATORS, drawn
from tests.soak import planted


def defects() -> dict[str, object]:
    """Return all defects, by names of the form ``KIND/NAME``."""
    kinds = [m.name for m in pkgutil.iter_modules(planted.__path__) if m.name in GENERATORS]
    return {
        f"{kind}/{name}": plant
        for kind in kinds
        for name, plant in importlib.import_module(f"{planted.__name__}.{kind}").DEFECTS.items()
    }


def find(name: str, seeds: Sequence[int]) -> str:
    """Return the first seed that shows a defect, with its violation; or "" if none does."""
    kind, _, _ = name.partition("/")
    runner, plant = make_runner(kind, None), defects()[name]
    for seed in seeds:
        scenario = drawn(kind, seed, has_defaults=True)
        with plant():
            outcome = runner.run(scenario, seed)
        if not outcome.succeeded and runner.run(scenario, seed).succeeded:
            return f"seed {seed}, at {outcome.violations[0]}"
    return ""


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command, and return its exit status."""
    parser = argparse.ArgumentParser("python -m tests.soak planted", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"of {', '.join(defects())}")
    parser.add_argument("--seeds", type=seed_range, default=range(1, 301), metavar="A..B")
    options = parser.parse_args(arguments)
    names = options.names or list(defects())
    missed = 0
    with reduced_gc():
        for name in names:
            found = find(name, options.seeds)
            missed += not found
            print(f"{name}: {found or 'NOT FOUND'}", flush=True)
    print(f"{len(names)} defects, {missed} not found in {len(options.seeds)} seeds")
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
