"""``pyredis lab run`` and ``explain``: one scenario, and what happened in it."""

import argparse
import re
import shlex
from collections.abc import Sequence
from contextlib import nullcontext
from pathlib import Path
from textwrap import fill

from pyredis.base.printing import echo
from pyredis.base.system.text import has_suffix
from pyredis.course.differences import differences
from pyredis.course.introduction import SCENARIO, add_introduction
from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.display import status_line
from pyredis.lab.run.validation import check_config
from pyredis.lab.scenario.model import Scenario
from pyredis.lab.scenario.tokenizer import show_time
from pyredis.lab.simulator import Runner
from pyredis.lab.story.counterfactual import WORK_MAX, Inquiry, add_causes, finish
from pyredis.lab.story.explanation import explain, overview
from pyredis.lab.story.format import Story, dumps
from pyredis.lab.story.queries import last_decision
from pyredis.lab.story.recorder import record
from pyredis.lab.story.summary import summary_text
from pyredis.lab.story.wire import Decoder, readable
from pyredis.lab.web.page import render_page
from pyredis.lab.world.trace import Record, Trace
from pyredis.tools.lab.arguments import (
    SEED_HELP,
    Commands,
    LabError,
    add_changes,
    seconds,
    seed_number,
    virtual_time,
)
from pyredis.tools.lab.files import (
    find_experiment,
    load_story,
    prepare,
    read_scenario,
    runner_for,
    set_statement,
    write_file,
)
from pyredis.tools.lab.own_rules import own_functions, server_command

_PATIENCE_S = 2.0
_WIDTH = 100
_COMPARE_WITH_SIMULATION = ""  # the value of --compare if it names no story
_NODES_AND_PROGRAM = re.compile(r"([\w,-]*)=(.*)", re.DOTALL)  # any other "=" is the program's
_EXPLAIN_WORK_MAX = 10 * WORK_MAX


def add_commands(commands: Commands) -> None:
    """Add the commands of this module to the parser."""
    _add_run(commands.add_parser("run", help="run a scenario"))

    explained = commands.add_parser("explain", help="explain a run, or one moment of it")
    explained.set_defaults(run=_explain)
    explained.add_argument("file", help="a scenario, or a story whose name ends in .json")
    explained.add_argument("--at", type=virtual_time, metavar="TIME", help="a moment, such as 6.5s")
    explained.add_argument("--seed", type=seed_number, help=SEED_HELP)
    explained.add_argument(
        "--all", action="store_true", help="also list the messages and the smaller decisions"
    )
    add_changes(explained)


def _add_run(run: argparse.ArgumentParser) -> None:
    run.set_defaults(run=_run)
    run.add_argument("file", help="a scenario file, or the name of a built-in scenario")
    run.add_argument("--seed", type=seed_number, help=SEED_HELP)
    run.add_argument("--story", type=Path, metavar="OUT", help="write the story to this JSON file")
    run.add_argument("--html", type=Path, metavar="OUT", help="write an interactive page")
    run.add_argument(
        "--compare",
        nargs="?",
        const=_COMPARE_WITH_SIMULATION,
        metavar="STORY",
        help="with --html: also show this saved story or, with --real, the simulator's run",
    )
    run.add_argument("--real", action="store_true", help="use real processes, in real time")
    run.add_argument(
        "--trust",
        action="store_true",
        help="with --real: allow lines that could start programs, write files or reach other hosts",
    )
    run.add_argument(
        "--server",
        action="append",
        default=[],
        metavar="[NODE,NODE=]PROGRAM",
        help="with --real: the program for these nodes, for 'sentinels', or for all data nodes",
    )
    run.add_argument(
        "--patience",
        type=seconds,
        metavar="SECONDS",
        help=f"with --real: grace period for expectations (default: {_PATIENCE_S:g})",
    )
    run.add_argument(
        "--keep",
        type=Path,
        metavar="DIR",
        help="with --real: keep the servers' files and logs in this directory",
    )
    add_changes(run)
    run.add_argument(
        "--with",
        dest="functions",
        type=Path,
        metavar="FILE",
        help="replace protocol rules by the functions in this Python file (see 'list exercises')",
    )
    run.add_argument(
        "--details", action="store_true", help="also print counters, checks and the trace hash"
    )
    run.add_argument(
        "--no-causes", action="store_true", help="do not repeat the run to find the causes"
    )
    run.add_argument("--quiet", action="store_true", help="print only failures")
    run.add_argument("--verbose", action="store_true", help="also print every message and log line")


def _run(options: argparse.Namespace) -> int:
    """Implement ``run``, with the functions of ``--with`` in place of the built-in rules."""
    if options.functions is None:
        return _run_scenario(options)
    with own_functions(options.functions, reports_calls=not (options.real or options.quiet)):
        return _run_scenario(options)


def _check_options(options: argparse.Namespace) -> None:
    """Raise LabError if options of ``run`` do not go together."""
    if (options.server or options.keep or options.patience is not None) and not options.real:
        raise LabError("--patience, --server and --keep require --real")
    if options.trust and not options.real:
        raise LabError("--trust requires --real")
    if options.real and options.without:
        raise LabError("--without cannot be combined with --real")
    if options.compare is not None and not options.html:
        raise LabError("--compare requires --html")
    if options.compare == _COMPARE_WITH_SIMULATION and not options.real:
        raise LabError("--compare requires a saved story, or --real")


def _run_scenario(options: argparse.Namespace) -> int:
    """Run a scenario in the simulator or on real processes, and print the result."""
    _check_options(options)
    other_stories = [load_story(Path(options.compare))] if options.compare else []
    text, scenario = read_scenario(options.file, options.set)
    runner = runner_for(scenario, options.without)
    if options.seed is None:
        options.seed = scenario.seed
    if options.real and scenario.without:
        echo("Real processes keep all safeguards, whatever the line 'without' says.")
    programs = _parse_programs(options.server, scenario)
    pyredis_servers = [name for name in scenario.servers if name not in programs]
    check_config(scenario, pyredis_servers, runner.kind)
    if options.functions is not None:
        programs |= dict.fromkeys(pyredis_servers, server_command(options.functions))
    records: list[Record] = []
    if options.real:
        outcome, story = _run_real(options, scenario, programs)
        if options.compare == _COMPARE_WITH_SIMULATION:
            other_stories = [_simulated(scenario, options.seed, runner)]
            other_stories[0]["given"] = _given(text, options.functions)
    else:
        trace = Trace(records.append if options.verbose else None)
        outcome, story = _run_simulated(options, scenario, runner, trace)
    if story is not None:
        story["given"] = _given(text, options.functions, options.server)
    if story is not None and options.story is not None:
        write_file(options.story, dumps(story).encode())
    if story is not None and options.html is not None:
        write_file(options.html, render_page([story, *other_stories]).encode())
    for _, line in readable(records):
        echo(line)
    if not (options.quiet and outcome.succeeded):
        _print_result(options, outcome, story)
    return 0 if outcome.succeeded else 1


def _given(text: str, functions: Path | None, servers: Sequence[str] = ()) -> str:
    """Return what the user has asked for, so that a comparison can name it in the same words."""
    options = [f"--server {each}" for each in servers]
    if functions is not None:
        options.append(f"--with {functions}")
    return "\n".join([text, *options])


def _print_result(options: argparse.Namespace, outcome: Outcome, story: Story | None) -> None:
    echo("\n".join(outcome.lines(options.file)))
    if story is not None and not options.real:
        _compare_with_lesson(options, story)
    if options.details or story is None:
        echo("\n".join(outcome.details()))
    if story is not None:
        echo("", *summary_text(story), sep="\n")
    if options.html is not None:
        print(f"Open in a browser: {options.html.resolve().as_uri()}")


def _compare_with_lesson(options: argparse.Namespace, story: Story) -> None:
    """If the scenario is one of a lesson, print whether the lesson is still true of it."""
    experiment = find_experiment("lesson", options.file)
    if experiment is None:
        return
    added = [set_statement(each) for each in options.set]
    found = list(differences(*experiment, options.seed, added, story["without"]))
    echo("  the outcome DIFFERS from the lesson's:" if found else "  the lesson's claims hold")
    for sentence in found:
        echo(fill(sentence, _WIDTH, initial_indent="  - ", subsequent_indent="    "))


def _run_simulated(
    options: argparse.Namespace, scenario: Scenario, runner: Runner, trace: Trace
) -> tuple[Outcome, Story | None]:
    """Run a scenario in the simulator, and record its story unless nobody will see it."""
    saves_story = options.story or options.html
    if options.quiet and not saves_story:
        return runner.run(scenario, options.seed, trace), None
    recording = record(scenario, options.seed, runner, trace)
    # The search for causes would run on through a defect, which can take very long.
    has_defect = any(each.kind == "defect" for each in recording.outcome.violations)
    if not (options.no_causes or has_defect):
        inquiry = Inquiry(recording, runner)
        finish(inquiry.of_all() if saves_story else inquiry.of_harm())
    # The introduction is written for one scenario, with its own settings.
    is_changed = options.seed != 1 or options.set or options.without or options.functions
    if options.file == SCENARIO and not (is_changed or Path(SCENARIO).exists()):
        add_introduction(recording.story)
    return recording.outcome, recording.story


def _simulated(scenario: Scenario, seed: int, runner: Runner) -> Story:
    """Return the story of a scenario in the simulator, with all its causes."""
    recording = record(scenario, seed, runner)
    add_causes(recording, runner)
    return recording.story


def _parse_programs(options: list[str], scenario: Scenario) -> dict[str, list[str]]:
    """Parse the ``--server`` options into the command line to run instead of pyredis, by node."""
    programs: dict[str, list[str]] = {}
    for option in options:
        selection = _NODES_AND_PROGRAM.fullmatch(option)
        names, program = selection.groups() if selection else ("", option)
        try:
            command = shlex.split(program)
        except ValueError as error:
            raise LabError(f"--server {option}: {error}") from error
        if not command:
            raise LabError(f"--server {option}: no program given")
        if names == "sentinels" and scenario.sentinels:
            names = ",".join(scenario.sentinels)
        for name in names.split(",") if selection else scenario.nodes:
            if name not in scenario.servers:
                raise LabError(f"--server {option}: unknown node {name!r}")
            programs[name] = command
    return programs


def _run_real(
    options: argparse.Namespace, scenario: Scenario, programs: dict[str, list[str]]
) -> tuple[Outcome, Story | None]:
    """Run a scenario on real processes, and record its story unless nobody will see it.

    Raises LabError if they cannot run it.
    """
    from pyredis.local import StartError
    from pyredis.testbed.permissions import check_harmless
    from pyredis.testbed.run import Setup, SimulationOnlyError, check_possible, run_real
    from pyredis.testbed.story import record_real

    for name in scenario.servers:
        if options.keep and (options.keep / name).exists():
            raise LabError(f"--keep {options.keep}: {name} already exists")
    # A real run takes its time, and may hang, so each line is printed at once.
    decoder = Decoder()
    trace = Trace(lambda record: echo(decoder.line(record))) if options.verbose else Trace()
    patience_s = _PATIENCE_S if options.patience is None else options.patience
    try:
        check_possible(scenario)  # first, so that nobody is asked for trust in vain
        if not options.trust:
            check_harmless(scenario)
        with nullcontext() if options.quiet or options.verbose else status_line() as on_progress:
            setup = Setup(
                programs, options.keep, patience_s, on_progress, options.compare is not None
            )
            if options.story or options.html or not options.quiet:
                return record_real(scenario, options.seed, setup, trace)
            return run_real(scenario, options.seed, setup, trace), None
    except (SimulationOnlyError, StartError) as error:
        raise LabError(f"{options.file}: {error}") from error
    except OSError as error:
        raise LabError(f"{error.filename or 'real processes'}: {error.strerror}") from error


def _explain(options: argparse.Namespace) -> int:
    """Run ``pyredis lab explain``: print a run's main events, or its nodes' state at a time."""
    if has_suffix(options.file, ".json"):
        if options.seed is not None or options.without or options.set:
            raise LabError("--seed, --set and --without apply to a scenario, not to a story")
        story = load_story(Path(options.file))
    else:
        scenario, runner = prepare(options)
        seed = scenario.seed if options.seed is None else options.seed
        recording = record(scenario, seed, runner)
        story = recording.story
        inquiry = Inquiry(recording, runner, _EXPLAIN_WORK_MAX)
        if options.at is not None and (decision := last_decision(story, options.at)):
            finish(inquiry.of_events([decision]))
        finish(inquiry.of_harm())
    if options.at is not None and options.at > story["end"]:
        raise LabError(f"--at {show_time(options.at)}: the run ends at {show_time(story['end'])}")
    lines = (
        overview(story, is_complete=options.all)
        if options.at is None
        else explain(story, options.at, is_complete=options.all)
    )
    echo("\n".join(lines))
    return 0
