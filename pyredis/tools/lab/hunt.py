"""``pyredis lab hunt``: the search for a run that fails, and for the smallest such scenario."""

import argparse
import sys
import webbrowser
from collections.abc import Collection
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import NamedTuple

from pyredis.base.printing import echo
from pyredis.lab.display import track
from pyredis.lab.hunt import (
    DEFAULT_FAULTS,
    FAULTS,
    START_US,
    Hunt,
    Placement,
    lines,
)
from pyredis.lab.run.shrink import Shrinker
from pyredis.lab.scenario.faults import draw_faults
from pyredis.lab.scenario.model import Scenario, ScenarioError
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.render import render
from pyredis.lab.scenario.tokenizer import show_time
from pyredis.lab.simulator import Runner
from pyredis.lab.story.counterfactual import add_causes
from pyredis.lab.story.recorder import record
from pyredis.lab.story.summary import summary_text
from pyredis.lab.web.page import render_page
from pyredis.lab.wording import counted
from pyredis.tools.lab.arguments import (
    SEED_HELP,
    Commands,
    LabError,
    add_changes,
    positive_int,
    seed_count_or_range,
    seed_number,
    virtual_time,
)
from pyredis.tools.lab.files import prepare, write_file


class _Failing(NamedTuple):
    """A run that fails."""

    scenario: Scenario
    seed: int
    added_lines: Collection[int] = ()  # the lines of the faults that the search has added


def add_commands(commands: Commands) -> None:
    """Add the commands of this module to the parser."""
    hunt = commands.add_parser(
        "hunt", help="find faults or a seed that make a run fail, and shrink it"
    )
    hunt.set_defaults(run=_hunt)
    hunt.add_argument("file", help="a small scenario")
    hunt.add_argument(
        "--expect",
        action="append",
        default=[],
        metavar="CONDITION",
        help="expect this at the end, instead of what the scenario expects",
    )
    hunt.add_argument(
        "--bare", action="store_true", help="leave out the scenario's steps and expectations"
    )
    hunt.add_argument(
        "--faults",
        type=_fault_kinds,
        metavar="KIND,KIND",
        help=f"kinds of fault: some of {', '.join(FAULTS)} (default: {','.join(DEFAULT_FAULTS)})",
    )
    hunt.add_argument(
        "--depth", type=int, choices=(1, 2), help="the most faults in a run (default: 2)"
    )
    hunt.add_argument(
        "--from",
        dest="start_us",
        type=virtual_time,
        metavar="TIME",
        help=f"the time of the earliest fault (default: {show_time(START_US)})",
    )
    hunt.add_argument("--seed", type=seed_number, help=SEED_HELP)
    hunt.add_argument(
        "--seeds", type=seed_count_or_range, metavar="N|A..B", help="add no faults; try these seeds"
    )
    hunt.add_argument("--jobs", type=positive_int, help="with --seeds: number of worker processes")
    hunt.add_argument(
        "--shrink",
        type=positive_int,
        default=300,
        metavar="RUNS",
        help="the most runs to spend on shrinking; 1 keeps the scenario (default: %(default)s)",
    )
    add_changes(hunt)
    hunt.add_argument(
        "-o", dest="output", type=Path, metavar="OUT", help="save the failing scenario"
    )
    hunt.add_argument(
        "--html",
        type=Path,
        metavar="OUT",
        help="write the failing run's page (default on a terminal: hunt.html)",
    )
    hunt.add_argument("--no-browser", action="store_true", help="do not open the page")


def _fault_kinds(text: str) -> tuple[str, ...]:
    kinds = tuple(dict.fromkeys(text.split(",")))
    if not set(kinds) <= set(FAULTS):
        raise argparse.ArgumentTypeError(f"expected some of {', '.join(FAULTS)}")
    return kinds


def _hunt(options: argparse.Namespace) -> int:
    """Implement ``hunt``. Return 1 if a run fails."""
    if options.seeds and any(
        each is not None for each in (options.faults, options.depth, options.start_us, options.seed)
    ):
        raise LabError("--seeds cannot be combined with --faults, --depth, --from or --seed")
    if options.jobs and not options.seeds:
        raise LabError("--jobs requires --seeds")
    scenario, runner = prepare(options)
    runner = runner._replace(keeps_going=False)  # A search needs only the verdicts.
    search = _try_seeds if options.seeds else _add_faults
    failing = search(_with_options(scenario, options), runner, options)
    if failing is None:
        return 0
    _show(failing, runner, options)
    return 1


def _with_options(scenario: Scenario, options: argparse.Namespace) -> Scenario:
    """Apply ``--bare`` and ``--expect``."""
    if not (options.bare or options.expect):
        return scenario
    if options.bare:
        scenario = replace(scenario, steps=(), faults=())
    text = render(replace(scenario, expectations=()))
    for condition in options.expect:
        text += f"expect {condition}\n"
        try:
            parse_scenario(text)
        except ScenarioError as error:
            raise LabError(f"--expect {condition}: {error.problem}") from error
    return parse_scenario(text, options.file)


def _try_seeds(scenario: Scenario, runner: Runner, options: argparse.Namespace) -> _Failing | None:
    """Run each of ``--seeds``, print those that fail, and return the first of them."""
    failed = []
    outcomes = runner.run_seeds(scenario, options.seeds, options.jobs or 1)
    for outcome in track(outcomes, len(options.seeds), "seeds"):
        if not outcome.succeeded:
            failed.append(outcome.seed)
            echo(f"seed {outcome.seed} FAILED at {outcome.violations[0]}")
    print(f"{counted(len(options.seeds), 'seed')}, {len(failed)} failed", flush=True)
    return _Failing(scenario, failed[0]) if failed else None


def _add_faults(scenario: Scenario, runner: Runner, options: argparse.Namespace) -> _Failing | None:
    """Search round by round, each with one more fault, and return the first run that fails."""
    seed = scenario.seed if options.seed is None else options.seed
    start_us = START_US if options.start_us is None else options.start_us
    kinds = options.faults or DEFAULT_FAULTS
    depth_max = options.depth or 2
    if start_us >= scenario.end_us:
        raise LabError(f"the run ends at {show_time(scenario.end_us)}; give an earlier --from")
    hunt = Hunt(render(draw_faults(scenario, seed)), seed, runner, kinds, start_us)
    if not hunt.faults:
        raise LabError("--faults promote requires plain replication with a replica")

    def failing(placement: Placement, covered: int) -> _Failing:
        print(f"Covered {counted(covered, 'run')}. The first that fails adds:")
        echo(*(f"    {each}" for each in lines(placement) or ["nothing"]), sep="\n")
        found = parse_scenario(hunt.text(placement), options.file)
        return _Failing(found, seed, hunt.added_lines(placement))

    placements: list[Placement] = [()]
    harmless: list[Placement] = []
    covered = 0
    for depth in range(depth_max + 1):
        title = counted(depth, "fault")
        for done, placement in enumerate(track(placements, len(placements), title), 1):
            found = hunt.run(placement, is_last_round=depth == depth_max)
            # A leader without a majority does no harm by itself. Two leaders do.
            if found and found.kind == "majority":
                harmless.append(placement)
            elif found:
                echo(f"{title}: run {done} of {len(placements)} fails")
                return failing(placement, covered + done)
        aside = ", except for leaders without a majority" if harmless else ""
        print(f"{title}: no failure in {counted(len(placements), 'run')}{aside}", flush=True)
        covered += len(placements)
        placements = hunt.next_round()
    if harmless:
        return failing(harmless[0], covered)
    tried = ", ".join(each for each in kinds if any(FAULTS[each](scenario)))
    print(f"Covered {covered} runs with seed {seed} and the faults {tried}. None fails.")
    return None


def _show(failing: _Failing, runner: Runner, options: argparse.Namespace) -> None:
    """Shrink a failing scenario, print it and its story, save it, and open its page."""
    scenario, seed, added_lines = failing
    run = partial(runner.run, seed=seed)
    shrinker = Shrinker(
        scenario, seed, run, options.shrink, keeps_cause=True, added_lines=added_lines
    )
    text = render(shrinker.shrink())
    print(f"\nAfter {counted(shrinker.runs, 'run')} of shrinking, this fails with --seed {seed}:")
    echo(*(f"    {each}" for each in text.splitlines()), "", sep="\n")
    recording = record(parse_scenario(text, options.file), seed, runner)
    outcome, story = recording
    add_causes(recording, runner)
    echo(*outcome.lines(options.file), "", *summary_text(story), sep="\n")
    if options.output is not None:
        without = f"without {','.join(runner.disabled)}\n" if runner.disabled else ""
        write_file(options.output, f"{text}seed {seed}\n{without}".encode())
    is_watched = sys.stdout.isatty() and not options.no_browser
    if options.html or is_watched:
        page = options.html or Path("hunt.html")
        write_file(page, render_page([story]).encode())
        print(f"Open in a browser: {page.resolve().as_uri()}")
        if is_watched:
            webbrowser.open(page.resolve().as_uri())
