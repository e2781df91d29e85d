"""``pyredis lab list``, ``new`` and ``compare``: finding and varying scenarios."""

import argparse
import shlex
import sys
from pathlib import Path

from pyredis.base.printing import echo
from pyredis.course.library import Kind, installed
from pyredis.lab import compare
from pyredis.lab.display import print_table, track
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import KINDS
from pyredis.tools.lab.arguments import (
    Commands,
    LabError,
    add_changes,
    name_and_value,
    positive_int,
    seed_count_or_range,
)
from pyredis.tools.lab.exercises import reporting_errors
from pyredis.tools.lab.files import (
    SHIPPED,
    prepare,
    read_scenario,
    write_file,
)


def add_commands(commands: Commands) -> None:
    """Add the commands of this module to the parser."""
    listed = commands.add_parser("list", help="list scenarios, lessons, pitfalls or exercises")
    listed.set_defaults(run=_list)
    listed.add_argument(
        "what",
        nargs="?",
        choices=("scenarios", "lessons", "pitfalls", "exercises"),
        default="scenarios",
        help="what to list (default: the built-in scenarios, and the safeguards)",
    )

    new = commands.add_parser("new", help="copy a scenario, to edit it")
    new.set_defaults(run=_new)
    new.add_argument("name", help="the file to create; .txt is added")
    new.add_argument("--from", dest="file", default="first-failover", metavar="SCENARIO")

    _add_compare(
        commands.add_parser(
            "compare", help="compare outages and lost writes under different settings"
        )
    )


def _add_compare(parser: argparse.ArgumentParser) -> None:
    parser.set_defaults(run=_compare)
    parser.add_argument("file", help="a scenario file, or the name of a built-in scenario")
    parser.add_argument("--vary", type=name_and_value, required=True, metavar="NAME=VALUE,VALUE")
    parser.add_argument(
        "--seeds",
        type=seed_count_or_range,
        default="20",
        metavar="N|A..B",
        help="the seeds to run for each value (default: 20)",
    )
    parser.add_argument("--jobs", type=positive_int, default=1, help="number of worker processes")
    add_changes(parser)


def _list(options: argparse.Namespace) -> int:
    """Implement ``list``."""
    if options.what == "scenarios":
        _list_scenarios()
    elif options.what == "exercises":
        _list_exercises()
    else:
        _list_documents("lesson" if options.what == "lessons" else "pitfall")
    return 0


def _list_documents(kind: Kind) -> None:
    rows = ((number, each["name"], each["title"]) for number, each in enumerate(installed(kind), 1))
    print_table(("#", "name", "title"), rows, numeric=("#",))
    print(f"\nBegin with: pyredis lab lesson {'1' if kind == 'lesson' else 'pitfall/1'}")


def _list_exercises() -> None:
    from pyredis.course.exercises.library import all_exercises

    with reporting_errors():
        rows = [(each.name, each.kind, each.lesson or "", each.title) for each in all_exercises()]
    print_table(("exercise", "kind", "after lesson", "title"), rows, numeric=("after lesson",))
    print("\nTo begin one: pyredis lab start NAME")


def _list_scenarios() -> None:
    """Print the built-in scenarios, and the rules that can be disabled."""
    paths = [path for each in ("*.txt", "histories/*.txt") for path in sorted(SHIPPED.glob(each))]
    names = (path.relative_to(SHIPPED).with_suffix("").as_posix() for path in paths)
    titles = (parse_scenario(path.read_text("utf-8"), path.name).title for path in paths)
    print_table(("scenario", "title"), zip(names, titles, strict=True))
    for kind in KINDS.values():
        if kind.safeguards:
            print(f"\nSafeguards that --without can disable ({kind.name}):\n")
            rows = ((one.name, f"{kind.name}/{one.name}", one.purpose) for one in kind.safeguards)
            print_table(("name", "scenario", "purpose"), rows)
    print("\nSee what one is for: pyredis lab run SCENARIO --without NAME")
    print("The course has more: pyredis lab list lessons, pitfalls or exercises")


def _new(options: argparse.Namespace) -> int:
    """Implement ``new``: copy a scenario to a file that does not exist yet."""
    path = Path(options.name.removesuffix(".txt") + ".txt")
    if path.exists():
        raise LabError(f"{path} already exists")
    text, _ = read_scenario(options.file)
    write_file(path, text.encode())
    print(f"Created {path}. Edit it, then: pyredis lab run {shlex.quote(str(path))}")
    return 0


def _compare(options: argparse.Namespace) -> int:
    """Run ``pyredis lab compare``: print the outages and lost writes for several settings.

    It fails if a run violates an invariant.
    """
    name, _, values = options.vary.partition("=")
    variants = {f"{name}={each}": prepare(options, f"{name}={each}") for each in values.split(",")}
    if not any(scenario.loads for scenario, _ in variants.values()):
        raise LabError(f"{options.file} has no client, so it has no outages to compare")
    results = {}
    seeds = options.seeds
    for setting, (scenario, runner) in variants.items():
        runs = compare.measure(runner, scenario, seeds, options.jobs)
        results[setting] = list(track(runs, len(seeds), setting))
        if stopped := next((run for run in results[setting] if run.exception), None):
            echo(f"{setting}, seed {stopped.seed} FAILED at {stopped.exception}")
            echo("The exception stopped the run, so outages and losses cannot be compared.")
            return 1
    rows = ((setting, *compare.statistics(runs)) for setting, runs in results.items())
    print_table(("setting", *compare.HEADERS), rows, numeric=compare.HEADERS)
    bars = compare.BARS if "utf" in sys.stdout.encoding.lower() else compare.ASCII_BARS
    echo("", *compare.chart(results, bars), sep="\n")
    failed = [(each, run) for each, runs in results.items() for run in runs if run.violation]
    for setting, run in failed:
        echo(f"{setting}, seed {run.seed} FAILED at {run.violation}")
    return 1 if failed else 0
