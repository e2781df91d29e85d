"""``pyredis lab``: run scenarios, show traces, shrink failing scenarios.

    pyredis lab list                              list the built-in scenarios and safeguards
    pyredis lab run FILE --seed 7 --verbose       run once, and print every event
    pyredis lab run FILE --seeds 1..1000          run many seeds, and print those that fail
    pyredis lab run FILE --seed 7 --trace t.lab   run once, and save the trace
    pyredis lab run FILE --real --server b=redis-server   use real processes, with Redis as b
    pyredis lab run FILE --real --server sentinels=redis-sentinel --patience 30
    pyredis lab run FILE --story s.json           run once, and save the story
    pyredis lab run FILE --html run.html          run once, and write an interactive page
    pyredis lab explain FILE --at 6s              print what each node believes and waits for
    pyredis lab compare FILE --vary quorum=1,2    compare outages and losses over many seeds
    pyredis lab new mine --from first-failover    copy a scenario to mine.txt
    pyredis lab show t.lab --node b --kind log    print a trace as text
    pyredis lab replay t.lab                      repeat a run, and compare all events
    pyredis lab shrink FILE --seed 7 -o small.txt find the smallest scenario that still fails
    pyredis lab campaign --seeds 1..1000          run random replication scenarios
    pyredis lab campaign --cluster --seeds 1..100 run random cluster scenarios
    pyredis lab campaign --sentinels --without majority   disable one safeguard
    pyredis lab campaign --sentinels --without-each       disable each safeguard in turn

The exit status is 0 on success, 1 if a run failed, and 2 for invalid arguments or files.
"""

from __future__ import annotations

import argparse
import re
import shlex
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import nullcontext
from pathlib import Path
from typing import Any

from pyredis.commands.table import command_table
from pyredis.lab import compare
from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.display import print_table, status_line, track
from pyredis.lab.run.kinds import DeploymentKind
from pyredis.lab.run.report import CampaignReport
from pyredis.lab.run.shrink import Shrinker
from pyredis.lab.run.validation import check_config
from pyredis.lab.runner import KINDS, Runner, reduced_gc
from pyredis.lab.scenario.model import Scenario, ScenarioError
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.render import render, show_time
from pyredis.lab.scenario.tokenizer import parse_time
from pyredis.lab.story.format import Story, StoryError, dumps, loads
from pyredis.lab.story.recorder import record
from pyredis.lab.story.summary import explain, overview
from pyredis.lab.web.page import render_page
from pyredis.lab.world.trace import Record, Trace, read_trace, show_record
from pyredis.lab.world.world import US_PER_S

SHIPPED = Path(__file__).parent / "scenarios"
_PATIENCE_S = 2.0
_SEED_MAX = (1 << 64) - 1
_SEEDS_MAX = 10_000_000


class LabError(Exception):
    """An error in the user's arguments or files."""


def main(arguments: Sequence[str] | None = None, program: str = "pyredis lab") -> int:
    """Run ``pyredis lab`` and return the exit status."""
    options = _parser(program).parse_args(arguments)
    try:
        with reduced_gc():
            status: int = options.run(options)
    except (LabError, ScenarioError, StoryError) as error:
        print(f"{program}: {error}", file=sys.stderr)
        return 2
    return status


def _runner(kind: str, without: str | None) -> Runner:
    """Return a runner for a kind of deployment, with the safety rules in ``without`` disabled."""
    runner = Runner(KINDS[kind], tuple(without.split(",")) if without else ())
    known = [each.name for each in runner.kind.safeguards]
    for each in runner.disabled:
        if not known:
            raise LabError("--without requires Sentinels or a cluster")
        if each not in known:
            raise LabError(f"--without {each}: unknown safeguard; choose from {', '.join(known)}")
    return runner


def _parser(program: str) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        program, description="Run replication and failover scenarios under injected faults."
    )
    commands = parser.add_subparsers(required=True, metavar="command")

    _add_run(commands.add_parser("run", help="run a scenario"))

    show = commands.add_parser("show", help="print a trace")
    show.set_defaults(run=_show)
    show.add_argument("file", type=Path)
    show.add_argument("--node", help="print only the events of this node")
    show.add_argument("--kind", help="print only these kinds of event, such as log,fault")
    show.add_argument("--from", dest="start", type=float, default=0.0, metavar="SECONDS")
    show.add_argument("--until", type=float, default=1e12, metavar="SECONDS")

    explained = commands.add_parser("explain", help="explain a run, or one moment of it")
    explained.set_defaults(run=_explain)
    explained.add_argument("file", help="a scenario, or a story whose name ends in .json")
    explained.add_argument("--at", type=_time, metavar="TIME", help="a moment, such as 6.5s")
    explained.add_argument("--seed", type=_seed, help="the random seed (default: 1)")
    _add_changes(explained)

    _add_compare(commands.add_parser("compare", help="compare outages and losses of settings"))

    new = commands.add_parser("new", help="copy a scenario, to edit it")
    new.set_defaults(run=_new)
    new.add_argument("name", help="the file to create; .txt is added")
    new.add_argument("--from", dest="file", default="first-failover", metavar="SCENARIO")

    replay = commands.add_parser("replay", help="repeat the run of a trace and compare the events")
    replay.set_defaults(run=_replay)
    replay.add_argument("file", type=Path)

    shrink = commands.add_parser("shrink", help="minimize a failing scenario")
    shrink.set_defaults(run=_shrink)
    shrink.add_argument("file")
    shrink.add_argument("--seed", type=_seed, default=1)
    shrink.add_argument(
        "--runs", type=_count, default=600, help="maximum number of runs (default: 600)"
    )
    _add_changes(shrink)
    shrink.add_argument("-o", "--output", type=Path, help="write the scenario to this file")

    campaign = commands.add_parser("campaign", help="run random scenarios")
    campaign.set_defaults(run=_campaign)
    campaign.add_argument("--seeds", type=_range, default=range(1, 101), metavar="A..B")
    campaign.add_argument(
        "--jobs", type=_count, default=1, help="number of worker processes (default: 1)"
    )
    campaign.set_defaults(kind="replication")
    for name, what in (("sentinels", "Sentinel deployments"), ("cluster", "clusters")):
        campaign.add_argument(
            f"--{name}", dest="kind", action="store_const", const=name, help=f"test {what}"
        )
    _add_without(campaign)
    campaign.add_argument(
        "--without-each",
        action="store_true",
        help="disable each safeguard in turn, and print the first seed that fails",
    )
    campaign.add_argument(
        "--show", action="store_true", help="print the scenarios without running them"
    )

    listed = commands.add_parser("list", help="list the built-in scenarios and safeguards")
    listed.set_defaults(run=_list)
    return parser


def _add_run(run: argparse.ArgumentParser) -> None:
    run.set_defaults(run=_run)
    run.add_argument("file", help="a scenario file, or the name of a built-in scenario")
    run.add_argument("--seed", type=_seed, default=1, help="the random seed (default: 1)")
    run.add_argument(
        "--seeds", type=_range, metavar="A..B", help="run once with each of these seeds"
    )
    run.add_argument(
        "--jobs", type=_count, default=1, help="number of worker processes (default: 1)"
    )
    run.add_argument("--trace", type=Path, metavar="OUT", help="write the trace to this file")
    run.add_argument("--story", type=Path, metavar="OUT", help="write the story to this JSON file")
    run.add_argument("--html", type=Path, metavar="OUT", help="write an interactive page")
    run.add_argument(
        "--beside", type=Path, metavar="STORY", help="with --html: also show this saved story"
    )
    run.add_argument("--real", action="store_true", help="use real processes, in real time")
    run.add_argument(
        "--server",
        action="append",
        default=[],
        metavar="[NODE,NODE=]PROGRAM",
        help="with --real: the program for these nodes, for 'sentinels', or for all data nodes",
    )
    run.add_argument(
        "--patience",
        type=_seconds,
        metavar="SECONDS",
        help=f"with --real: grace period for expectations (default: {_PATIENCE_S:g})",
    )
    run.add_argument(
        "--keep",
        type=Path,
        metavar="DIR",
        help="with --real: keep the servers' files and logs in this directory",
    )
    _add_changes(run)
    run.add_argument("--quiet", action="store_true", help="print only failures")
    run.add_argument("--json", action="store_true", help="print each result as a line of JSON")
    run.add_argument("--verbose", action="store_true", help="print every event")


def _add_compare(parser: argparse.ArgumentParser) -> None:
    parser.set_defaults(run=_compare)
    parser.add_argument("file", help="a scenario file, or the name of a built-in scenario")
    parser.add_argument("--vary", type=_setting, required=True, metavar="NAME=VALUE,VALUE")
    parser.add_argument(
        "--seeds", type=_seeds, default="20", metavar="N|A..B", help="for each value (default: 20)"
    )
    parser.add_argument("--jobs", type=_count, default=1, help="number of worker processes")
    _add_changes(parser)


def _add_changes(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--set",
        type=_setting,
        action="append",
        default=[],
        metavar="NAME=VALUE",
        help="override a setting, such as down-after=5s or appendonly=yes",
    )
    _add_without(parser)


def _add_without(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--without", metavar="NAME,NAME", help="disable these safeguards (see 'list')"
    )


def _seed(text: str) -> int:
    if not re.fullmatch(r"\d{1,20}", text) or int(text) > _SEED_MAX:
        raise argparse.ArgumentTypeError(f"expected a number up to {_SEED_MAX}")
    return int(text)


def _count(text: str) -> int:
    if not re.fullmatch(r"\d{1,9}", text) or not int(text):
        raise argparse.ArgumentTypeError("expected a positive integer")
    return int(text)


def _seconds(text: str) -> float:
    if not re.fullmatch(r"\d{1,6}(\.\d+)?s?", text):
        raise argparse.ArgumentTypeError("expected a number of seconds, such as 0 or 2.5")
    return float(text.removesuffix("s"))


def _time(text: str) -> int:
    try:
        return parse_time(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error


def _setting(text: str) -> str:
    if not re.fullmatch(r"[\w-]+=[^\r\n#]+", text):
        raise argparse.ArgumentTypeError("expected NAME=VALUE, such as down-after=5s")
    return text


def _seeds(text: str) -> range:
    return _range(text if ".." in text else f"1..{_count(text)}")


def _range(text: str) -> range:
    first, dots, last = text.partition("..")
    if not dots or not first or not last:
        raise argparse.ArgumentTypeError("expected a range such as 1..100")
    seeds = range(_seed(first), _seed(last) + 1)
    if not seeds:
        raise argparse.ArgumentTypeError("expected the smaller number first")
    if len(seeds) > _SEEDS_MAX:
        raise argparse.ArgumentTypeError(f"expected at most {_SEEDS_MAX} seeds")
    return seeds


def _read(name: str, settings: Sequence[str] = ()) -> tuple[str, Scenario]:
    """Return the text and the parsed form of a scenario, given a path or a built-in name.

    Each of ``settings`` (NAME=VALUE) is appended to the text as a ``set`` statement.
    """
    path = Path(name)
    if not path.exists() and (SHIPPED / f"{name}.txt").exists():
        path = SHIPPED / f"{name}.txt"
    try:
        data = path.read_bytes()
    except OSError as error:
        unknown = isinstance(error, FileNotFoundError) and "/" not in name
        hint = " ('list' shows the built-in scenarios)" if unknown else ""
        raise LabError(f"cannot read {name or repr('')}: {error.strerror}{hint}") from error
    try:
        text = data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        raise LabError(f"{name}, line {line}: not valid UTF-8") from error
    scenario = parse_scenario(text, name)
    for warning in _warnings(scenario):
        print(warning, file=sys.stderr)
    for setting in settings:
        text = text.removesuffix("\n") + f"\nset {setting.replace('=', ' ', 1)}\n"
        place = f"{name}, line {text.count(chr(10))}: "
        try:
            scenario = parse_scenario(text, name)
            check_config(scenario, scenario.servers, KINDS[scenario.kind])
        except ScenarioError as error:
            raise LabError(str(error).replace(place, f"{setting}: ")) from error
    return text, scenario


def _prepare(options: argparse.Namespace, *settings: str) -> tuple[Scenario, Runner]:
    """Return the scenario that the command line names, with extra settings, and its runner."""
    scenario = _read(options.file, [*options.set, *settings])[1]
    runner = _runner(scenario.kind, options.without)
    check_config(scenario, scenario.servers, runner.kind)
    return scenario, runner


def _write(path: Path, data: bytes) -> None:
    try:
        path.write_bytes(data)
    except OSError as error:
        raise LabError(f"cannot write {path}: {error.strerror}") from error


def _warnings(scenario: Scenario) -> Iterator[str]:
    """Yield warnings about probable mistakes: unknown commands, and steps after the end."""
    known = {entry.spec.name.split()[0] for entry in command_table().all()}
    known |= {"SENTINEL"} if scenario.sentinels else set()
    printed = set()
    for step in scenario.steps:
        if step.words[0] == "command" and step.words[3].upper() not in known:
            warning = f"unknown command {step.words[3]}"
        elif step.time_us > scenario.end_us:
            warning = f"this step is after the end of the run ({show_time(scenario.end_us)})"
        else:
            continue
        if step.line not in printed:
            printed.add(step.line)
            yield f"{scenario.source}, line {step.line}: {warning}"


# Running


def _run(options: argparse.Namespace) -> int:
    """Implement ``run``: one seed in the simulator or on real processes, or several seeds."""
    if (options.server or options.keep or options.patience is not None) and not options.real:
        raise LabError("--patience, --server and --keep require --real")
    if options.real and options.without:
        raise LabError("--without cannot be combined with --real")
    if options.seeds is not None and (options.real or options.trace or options.verbose):
        raise LabError("--seeds cannot be combined with --real, --trace or --verbose")
    saves_story = options.story or options.html
    if saves_story and (options.real or options.seeds is not None):
        option = "--story" if options.story else "--html"
        raise LabError(f"{option} cannot be combined with --real or --seeds")
    if options.beside and not options.html:
        raise LabError("--beside requires --html")
    beside = [_load_story(options.beside)] if options.beside else []
    text, scenario = _read(options.file, options.set)
    runner = _runner(scenario.kind, options.without)
    programs = _parse_programs(options.server, scenario)
    pyredis_servers = [name for name in scenario.servers if name not in programs]
    check_config(scenario, pyredis_servers, runner.kind)
    if options.seeds is not None:
        return _run_many(options, runner, scenario)
    trace = Trace(
        keep=options.trace is not None, on_record=_print_record if options.verbose else None
    )
    story: Story | None = None
    if options.real:
        outcome = _run_real(options, scenario, runner.kind, trace, programs)
    elif not saves_story and (options.json or options.quiet):
        outcome = runner.run(scenario, options.seed, trace)
    else:
        outcome, story = record(scenario, options.seed, runner, trace)
    if story is not None and options.story is not None:
        _write(options.story, dumps(story).encode())
    if story is not None and options.html is not None:
        _write(options.html, render_page([story, *beside]).encode())
    if options.trace is not None:
        data = trace.encode(
            source=options.file,
            seed=options.seed,
            scenario=text,
            real=options.real,
            without=options.without or "",
        )
        _write(options.trace, data)
    if options.json:
        print(outcome.as_json())
    elif not (options.quiet and outcome.succeeded):
        print("\n".join(outcome.lines(options.file)))
        if story is not None:
            print("", *story["summary"], sep="\n")
        if options.html is not None:
            print(f"Open in a browser: {options.html.resolve().as_uri()}")
    return 0 if outcome.succeeded else 1


def _parse_programs(options: list[str], scenario: Scenario) -> dict[str, list[str]]:
    """Parse the ``--server`` options into the command line to run instead of pyredis, by node."""
    programs: dict[str, list[str]] = {}
    for option in options:
        names, equals, program = option.rpartition("=")
        try:
            command = shlex.split(program)
        except ValueError as error:
            raise LabError(f"--server {option}: {error}") from error
        if not command:
            raise LabError(f"--server {option}: no program given")
        if names == "sentinels" and scenario.sentinels:
            names = ",".join(scenario.sentinels)
        for name in names.split(",") if equals else scenario.nodes:
            if name not in scenario.servers:
                raise LabError(f"--server {option}: unknown node {name!r}")
            programs[name] = command
    return programs


def _run_real(
    options: argparse.Namespace,
    scenario: Scenario,
    kind: DeploymentKind,
    trace: Trace,
    programs: dict[str, list[str]],
) -> Outcome:
    """Run a scenario on real processes. Raises LabError if they cannot run it."""
    from pyredis.lab.real.run import Setup, SimulationOnlyError, run_real
    from pyredis.local import StartError

    for name in scenario.servers if options.keep else ():
        if (options.keep / name).exists():
            raise LabError(f"--keep {options.keep}: {name} already exists")
    patience_s = _PATIENCE_S if options.patience is None else options.patience
    try:
        with nullcontext() if options.quiet or options.verbose else status_line() as on_progress:
            setup = Setup(kind, programs, options.keep, patience_s, on_progress)
            return run_real(scenario, options.seed, setup, trace)
    except (SimulationOnlyError, StartError) as error:
        raise LabError(f"{options.file}: {error}") from error
    except OSError as error:
        raise LabError(f"{error.filename or 'real processes'}: {error.strerror}") from error


def _print_record(record: Record) -> None:
    print(show_record(record))


def _run_many(options: argparse.Namespace, runner: Runner, scenario: Scenario) -> int:
    """Run a scenario with each of ``--seeds``, print the failures, and return the exit status."""
    failed = 0
    outcomes = runner.run_seeds(scenario, options.seeds, options.jobs)
    for outcome in track(outcomes, len(options.seeds), "seeds"):
        failed += not outcome.succeeded
        if options.json:
            print(outcome.as_json())
        elif not outcome.succeeded:
            print(f"seed {outcome.seed} FAILED at {outcome.violations[0]}")
    if not (options.quiet or options.json):
        print(f"{len(options.seeds)} seeds, {failed} failed")
    return 1 if failed else 0


# Stories


def _load_story(path: Path) -> Story:
    """Read the file in which a run's events were saved (a story). Raises LabError."""
    try:
        return loads(path.read_bytes())
    except OSError as error:
        raise LabError(f"cannot read {path}: {error.strerror}") from error
    except StoryError as error:
        raise LabError(f"{path}: {error}") from error


def _explain(options: argparse.Namespace) -> int:
    """Run ``pyredis lab explain``: print a run's main events, or its nodes' state at a time."""
    if options.file.endswith(".json"):
        if options.seed is not None or options.without or options.set:
            raise LabError("--seed, --set and --without apply to a scenario, not to a story")
        story = _load_story(Path(options.file))
    else:
        scenario, runner = _prepare(options)
        story = record(scenario, 1 if options.seed is None else options.seed, runner).story
    if options.at is not None and options.at > story["end"]:
        raise LabError(f"--at {show_time(options.at)}: the run ends at {show_time(story['end'])}")
    lines = overview(story) if options.at is None else explain(story, options.at)
    print("\n".join(lines))
    return 0


# Experiments


def _compare(options: argparse.Namespace) -> int:
    """Run ``pyredis lab compare``: print the outages and lost writes for several settings.

    It fails if a run violates an invariant.
    """
    name, _, values = options.vary.partition("=")
    variants = {f"{name}={each}": _prepare(options, f"{name}={each}") for each in values.split(",")}
    if not all(scenario.loads for scenario, _ in variants.values()):
        raise LabError(f"{options.file} has no client, so it has no outages to compare")
    results, seeds = {}, options.seeds
    for setting, (scenario, runner) in variants.items():
        runs = compare.measure(runner, scenario, seeds, options.jobs)
        results[setting] = list(track(runs, len(seeds), setting))
    rows = ((setting, *compare.statistics(runs)) for setting, runs in results.items())
    print_table(("setting", *compare.HEADERS), rows, numeric=compare.HEADERS)
    bars = compare.BARS if "utf" in sys.stdout.encoding.lower() else compare.ASCII_BARS
    print("\nHistogram of the longest outage of each run")
    print("\n".join(compare.chart(results, bars)))
    failed = [(each, run) for each, runs in results.items() for run in runs if run.violation]
    for setting, run in failed:
        print(f"{setting}, seed {run.seed} FAILED at {run.violation}")
    return 1 if failed else 0


def _new(options: argparse.Namespace) -> int:
    """Implement ``new``: copy a scenario to a file that does not exist yet."""
    path = Path(options.name.removesuffix(".txt") + ".txt")
    if path.exists():
        raise LabError(f"{path} already exists")
    _write(path, _read(options.file)[0].encode())
    print(f"Created {path}. Edit it, then: pyredis lab run {shlex.quote(str(path))}")
    return 0


# Traces


def _load_trace(path: Path) -> tuple[dict[str, Any], list[Record]]:
    """Return the header and the records of a trace file. Raises LabError."""
    try:
        header, records = read_trace(path.read_bytes())
    except OSError as error:
        raise LabError(f"cannot read {path}: {error.strerror}") from error
    except ValueError as error:
        raise LabError(f"{path}: {error}") from error
    for name, kind in (("source", str), ("seed", int), ("scenario", str)):
        if type(header.get(name)) is not kind:
            raise LabError(f"{path}: the header has no {name}")
    return header, records


def _show(options: argparse.Namespace) -> int:
    """Implement ``show``: print the records of a trace that match the filters."""
    header, records = _load_trace(options.file)
    print(f"# {header['source']}, seed {header['seed']}, trace {header['hash']}")
    kinds = options.kind.split(",") if options.kind else None
    present = {kind for _, kind, *_ in records}
    absent = sorted(set(kinds or ()) - present)
    if absent:
        known = ", ".join(sorted(present))
        print(f"no events of kind {', '.join(absent)}; the trace has: {known}", file=sys.stderr)
    for each in records:
        time_us, kind, *rest = each
        if not options.start * US_PER_S <= time_us <= options.until * US_PER_S:
            continue
        if kinds is not None and kind not in kinds:
            continue
        if options.node and not any(_mentions(value, options.node) for value in rest):
            continue
        _print_record(each)
    return 0


def _mentions(value: object, name: str) -> bool:
    """Return whether a record's field names a host, also within a connection name like a-b#1."""
    return isinstance(value, str) and name in value.replace("-", " ").replace("#", " ").split()


def _replay(options: argparse.Namespace) -> int:
    """Implement ``replay``: repeat a recorded run, and print the first event that differs."""
    header, records = _load_trace(options.file)
    if header.get("real"):
        raise LabError(f"{options.file}: a run on real processes cannot be repeated")
    scenario = parse_scenario(header["scenario"], header["source"])
    runner = _runner(scenario.kind, str(header.get("without", "")))
    check_config(scenario, scenario.servers, runner.kind)
    trace = Trace(keep=True)
    outcome = runner.run(scenario, header["seed"], trace)
    if outcome.trace_hash == header["hash"]:
        print(f"identical, {len(records)} events: {outcome.trace_hash}")
        return 0
    again = read_trace(trace.encode())[1]
    at = next(
        (n for n, pair in enumerate(zip(records, again, strict=False)) if pair[0] != pair[1]),
        min(len(records), len(again)),
    )
    print(f"the runs differ at event {at}:")
    for title, found in (("recorded", records), ("replayed", again)):
        print(f"  {title} {show_record(found[at]) if at < len(found) else '(end of trace)'}")
    return 1


# Shrinking


def _shrink(options: argparse.Namespace) -> int:
    """Implement ``shrink``: print or save the smallest scenario that fails in the same way."""
    scenario, runner = _prepare(options)

    def run(smaller: Scenario) -> Outcome:
        return runner.run(smaller, options.seed)

    try:
        shrinker = Shrinker(scenario, options.seed, run, options.runs)
    except ValueError as error:
        raise LabError(f"{options.file}, seed {options.seed}: {error}") from error
    found = shrinker.shrink()
    head = (
        f"# Shrunk from {options.file}. Run it with --seed {options.seed}.\n"
        f"# {shrinker.violation}\n"
    )
    if options.output is None:
        print(head + render(found), end="")
    else:
        _write(options.output, (head + render(found)).encode())
        print(
            f"{shrinker.runs} runs: {len(found.nodes)} nodes, {len(found.loads)} clients and "
            f"{len(found.steps)} steps are left in {options.output}"
        )
    return 0


# Campaigns


def _campaign(options: argparse.Namespace) -> int:
    """Run ``pyredis lab campaign``: one random scenario for each of many seeds.

    It fails if a seed fails, or if a check hardly ever applies.
    """
    if options.without_each:
        return _campaign_without_each(options)
    runner = _runner(options.kind, options.without)
    if options.show:
        for seed in options.seeds:
            print(render(runner.draw(seed)))
        return 0
    report, start_s = CampaignReport(), time.perf_counter()
    for outcome in _run_campaign(runner, options, "campaign"):
        report.add(outcome)
        if not outcome.succeeded:
            print(f"seed {outcome.seed} FAILED at {outcome.violations[0]}", flush=True)
    elapsed_s = time.perf_counter() - start_s
    for headers, rows in (
        (("check", "seeds", "times"), report.checks()),
        (("cause of loss", "seeds", "writes"), report.causes()),
    ):
        cells = ((row.name, f"{row.share:.1%}", row.total) for row in rows)
        print_table(headers, cells, numeric=headers[1:])
        print()
    print("\n".join(report.summary()), flush=True)
    # The duration goes to standard error, so that standard output depends only on the seeds.
    print(f"{elapsed_s:.0f} s, {1000 * elapsed_s / report.seeds:.1f} ms per seed", file=sys.stderr)
    return 0 if report.succeeded else 1


def _run_campaign(runner: Runner, options: argparse.Namespace, title: str) -> Iterator[Outcome]:
    return track(runner.run_campaign(options.seeds, options.jobs), len(options.seeds), title)


def _campaign_without_each(options: argparse.Namespace) -> int:
    """Disable each safety rule in turn, and print the first seed that fails only without it."""
    if options.without or options.show:
        raise LabError("--without-each cannot be combined with --without or --show")
    protected, status = _runner(options.kind, None), 0
    if not protected.kind.safeguards:
        raise LabError("--without-each requires --sentinels or --cluster")
    rows: list[tuple[object, ...]] = []
    for each in protected.kind.safeguards:
        runner = protected._replace(disabled=(each.name,))
        for outcome in _run_campaign(runner, options, f"without {each.name}"):
            if not outcome.succeeded and protected.run(outcome.scenario, outcome.seed).succeeded:
                rows.append((each.name, outcome.seed, outcome.violations[0]))
                break
        else:
            status = 1
            rows.append((each.name, "-", f"none in {len(options.seeds)} seeds"))
    print_table(("safeguard", "seed", "violation"), rows, numeric=("seed",))
    return status


def _list(options: argparse.Namespace) -> int:
    """Run ``pyredis lab list``: print the built-in scenarios and the rules that can be disabled."""
    paths = sorted(SHIPPED.glob("*.txt"))
    titles = (parse_scenario(path.read_text("utf-8"), path.name).title for path in paths)
    print_table(("scenario", "title"), zip((path.stem for path in paths), titles, strict=True))
    for kind in KINDS.values():
        if kind.safeguards:
            print(f"\nSafeguards that --without can disable ({kind.name}):\n")
            print_table(("name", "purpose"), (each[:2] for each in kind.safeguards))
    return 0
