"""``python -m tests.line_coverage``: run all but the slow tests, and print the lines they reach.

Further arguments go to pytest. The lines of each file are in build/coverage/html/index.html.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
from collections import Counter
from pathlib import Path

from coverage import Coverage

PRODUCT = ["pyredis", "sentinel", "cluster"]


def package_of(path: str) -> str:
    """Return "sentinel", "cluster", a package in pyredis/, or "pyredis" for its own modules."""
    folders = path.split("/")[:-1]
    return "/".join(folders[: 2 if folders[0] == "pyredis" else 1])


def modules(root: Path) -> list[str]:
    """Return the relative path of each module of the product, not following links."""
    paths = (path for name in PRODUCT for path in (root / name).rglob("*.py"))
    return sorted(path.relative_to(root).as_posix() for path in paths)


def measure(arguments: list[str]) -> None:
    """Run the tests under coverage.py. Exits with the status of a step that fails."""
    shutil.rmtree("build/coverage", ignore_errors=True)
    tests = ["run", "-m", "pytest", "-n", "2", "-m", "not slow", *arguments]
    for step in tests, ["combine", "--quiet"], ["html"]:
        if status := subprocess.call([sys.executable, "-m", "coverage", *step]):
            sys.exit(status)


def print_table() -> None:
    """Print a table from the combined data of coverage.py."""
    coverage = Coverage()
    coverage.load()
    total: Counter[str] = Counter()
    missed: Counter[str] = Counter()
    for path in modules(Path.cwd()):
        _, statements, _, missing, _ = coverage.analysis2(path)
        total[package_of(path)] += len(statements)
        missed[package_of(path)] += len(missing)
    rows = [(name, total[name], missed[name]) for name in sorted(total)]
    print(f"{'package':20} {'statements':>10} {'missed':>7} {'covered':>8}")
    for name, count, lacking in [*rows, ("total", total.total(), missed.total())]:
        print(f"{name:20} {count:10} {lacking:7} {1 - lacking / count:8.1%}")


if __name__ == "__main__":
    measure(sys.argv[1:])
    print_table()
