"""``python -m tests.line_coverage``: print by package the lines that ``make coverage`` has run."""

from __future__ import annotations

from collections import Counter
from pathlib import Path

from coverage import Coverage

from tests.soak.mutation.faults import modules, package_of


def main() -> None:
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
    main()
