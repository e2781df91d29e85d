"""``pyredis lab hunt``: the search for the fewest faults that make a scenario fail."""

from __future__ import annotations

import argparse
import sys
import webbrowser
from dataclasses import replace
from pathlib import Path

from pyredis.lab.display import echo, track
from pyredis.lab.hunt import (
    DEFAULT_FAULTS,
    FAULTS,
    START_US,
    Hunt,
    Placement,
    lines,
    possible_faults,
)
from pyredis.lab.scenario.faults import draw_faults
from pyredis.lab.scenario.model import Scenario, ScenarioError
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.render import render, show_time
from pyredis.lab.simulator import Runner
from pyredis.lab.story.counterfactual import add_causes
from pyredis.lab.story.recorder import record
from pyredis.lab.story.wording import counted
from pyredis.lab.web.page import render_page
from pyredis.tools.lab.arguments import Commands, LabError, add_changes, seed_number, virtual_time
from pyredis.tools.lab.files import prepare, write_file


def add_commands(commands: Commands) -> None:
    """Add the commands of this module to the parser."""
    hunt = commands.add_parser("hunt", help="find the fewest faults that break an expectation")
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
        default=DEFAULT_FAULTS,
        metavar="KIND,KIND",
        help=f"some of {', '.join(FAULTS)} (default: {','.join(DEFAULT_FAULTS)})",
    )
    hunt.add_argument(
        "--depth", type=int, choices=(1, 2), default=2, help="the most faults in a run (default: 2)"
    )
    hunt.add_argument(
        "--from",
        dest="start_us",
        type=virtual_time,
        default=START_US,
        metavar="TIME",
        help=f"the time of the earliest fault (default: {show_time(START_US)})",
    )
    hunt.add_argument("--seed", type=seed_number, default=1, help="the random seed (default: 1)")
    add_changes(hunt)
    hunt.add_argument(
        "-o", dest="output", type=Path, metavar="OUT", help="save the failing scenario"
    )
    hunt.add_argument(
        "--html", type=Path, metavar="OUT", help="write its page (default on a terminal: hunt.html)"
    )
    hunt.add_argument("--no-browser", action="store_true", help="do not open the page")


def _fault_kinds(text: str) -> tuple[str, ...]:
    kinds = tuple(dict.fromkeys(text.split(",")))
    if not set(kinds) <= set(FAULTS):
        raise argparse.ArgumentTypeError(f"expected some of {', '.join(FAULTS)}")
    return kinds


def _hunt(options: argparse.Namespace) -> int:
    """Search round by round, and show the first run that fails. Return 1 if there is one."""
    scenario, runner = prepare(options)
    if options.start_us >= scenario.end_us:
        raise LabError(f"the run ends at {show_time(scenario.end_us)}; give an earlier --from")
    hunt = Hunt(_text(scenario, options), options.seed, runner, options.faults, options.start_us)
    if not hunt.faults:
        raise LabError("--faults promote requires plain replication with a replica")
    placements: list[Placement] = [()]
    harmless: list[Placement] = []
    covered = 0
    for depth in range(options.depth + 1):
        title = counted(depth, "fault")
        for done, placement in enumerate(track(placements, len(placements), title), 1):
            found = hunt.run(placement, is_last_round=depth == options.depth)
            # A leader without a majority does no harm by itself. Two leaders do.
            if found and found.kind == "majority":
                harmless.append(placement)
            elif found:
                echo(f"{title}: run {done} of {len(placements)} fails")
                return _show(hunt, placement, covered + done, runner, options)
        aside = ", except for leaders without a majority" if harmless else ""
        print(f"{title}: no failure in {counted(len(placements), 'run')}{aside}", flush=True)
        covered += len(placements)
        placements = hunt.next_round()
    if harmless:
        return _show(hunt, harmless[0], covered, runner, options)
    kinds = ", ".join(each for each in options.faults if any(possible_faults(scenario, [each])))
    print(f"Covered {covered} runs with seed {options.seed} and the faults {kinds}. None fails.")
    return 0


def _text(scenario: Scenario, options: argparse.Namespace) -> str:
    """Return the scenario to which faults are added."""
    scenario = draw_faults(scenario, options.seed)
    if options.bare:
        scenario = replace(scenario, steps=())
    text = render(
        replace(scenario, expectations=()) if options.bare or options.expect else scenario
    )
    for condition in options.expect:
        text += f"expect {condition}\n"
        try:
            parse_scenario(text)
        except ScenarioError as error:
            raise LabError(f"--expect {condition}: {str(error).partition(': ')[2]}") from error
    return text


def _show(
    hunt: Hunt, placement: Placement, covered: int, runner: Runner, options: argparse.Namespace
) -> int:
    """Print the story of a failing run, save it, and open its page. Return the exit status."""
    print(f"Covered {counted(covered, 'run')}. The shortest that fails adds:")
    echo(*(f"    {each}" for each in lines(placement) or ["nothing"]), "", sep="\n")
    text = hunt.text(placement)
    outcome, story = recording = record(parse_scenario(text, options.file), options.seed, runner)
    add_causes(recording, runner)
    echo(*outcome.lines(options.file), "", *story["summary"], sep="\n")
    if options.output is not None:
        write_file(options.output, text.encode())
    is_watched = sys.stdout.isatty() and not options.no_browser
    if page := options.html or (is_watched and Path("hunt.html")):
        write_file(page, render_page([story]).encode())
        print(f"Open in a browser: {page.resolve().as_uri()}")
        if is_watched:
            webbrowser.open(page.resolve().as_uri())
    return 1
