"""``pyredis lab show`` and ``replay``: commands that read a saved trace."""

from __future__ import annotations

import argparse
import sys
from itertools import takewhile
from pathlib import Path
from typing import Any

from pyredis.lab.display import echo
from pyredis.lab.run.validation import check_config
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.tokenizer import TIME_MAX_US
from pyredis.lab.story.wire import readable
from pyredis.lab.world.trace import Record, Trace, read_trace, show_record
from pyredis.tools.lab.arguments import (
    Commands,
    LabError,
    virtual_time,
)
from pyredis.tools.lab.files import (
    make_runner,
)

_CONTEXT_BYTES = 60


def add_commands(commands: Commands) -> None:
    """Add the commands of this module to the parser."""
    show = commands.add_parser("show", help="print a trace")
    show.set_defaults(run=_show)
    show.add_argument("file", type=Path)
    show.add_argument("--node", help="print only the events of this node")
    show.add_argument("--kind", help="print only these kinds of event, such as log,fault")
    show.add_argument("--from", dest="start", type=virtual_time, default=0, metavar="TIME")
    show.add_argument("--until", type=virtual_time, default=TIME_MAX_US, metavar="TIME")
    show.add_argument("--raw", action="store_true", help="print bytes and IDs as they were sent")

    replay = commands.add_parser("replay", help="repeat the run of a trace and compare the events")
    replay.set_defaults(run=_replay)
    replay.add_argument("file", type=Path)


def print_record(record: Record) -> None:
    """Print one record of a trace as a line of text."""
    echo(show_record(record))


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
    hosts = {end for each in records if each[1] == "open" for end in each[3:5]}
    hosts.update(each[2] for each in records if each[1] in ("up", "log"))
    if options.node and options.node not in hosts:
        raise LabError(f"--node {options.node}: expected one of {', '.join(sorted(hosts))}")
    echo(f"# {header['source']}, seed {header['seed']}, trace {header['hash']}")
    kinds = options.kind.split(",") if options.kind else None
    present = {kind for _, kind, *_ in records}
    absent = sorted(set(kinds or ()) - present)
    if absent:
        known = ", ".join(sorted(present))
        echo(f"no events of kind {', '.join(absent)}; the trace has: {known}", file=sys.stderr)
    for each, line in ((r, show_record(r)) for r in records) if options.raw else readable(records):
        time_us, kind, *rest = each
        if not options.start <= time_us <= options.until:
            continue
        if kinds is not None and kind not in kinds:
            continue
        if options.node and not any(_mentions(value, options.node) for value in rest):
            continue
        echo(line)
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
    runner = make_runner(scenario.kind, str(header.get("without", "")))
    check_config(scenario, scenario.servers, runner.kind)
    trace = Trace(keep=True)
    outcome = runner.run(scenario, header["seed"], trace)
    if outcome.trace_hash == header["hash"]:
        echo(f"identical, {len(records)} events: {outcome.trace_hash}")
        return 0
    again = read_trace(trace.encode())[1]
    at = next(
        (n for n, pair in enumerate(zip(records, again, strict=False)) if pair[0] != pair[1]),
        min(len(records), len(again)),
    )
    echo(f"the runs differ at event {at}:")
    pair = _from_difference([found[at] for found in (records, again) if at < len(found)])
    for title, found in (("recorded", records), ("replayed", again)):
        echo(f"  {title} {show_record(pair.pop(0)) if at < len(found) else '(end of trace)'}")
    return 1


def _from_difference(pair: list[Record]) -> list[Record]:
    """Drop the common start of two records' data, so that a shortened line shows the difference."""
    data = [each[-1] for each in pair if isinstance(each[-1], bytes)]
    if len(data) < 2:
        return pair
    equal = takewhile(lambda both: both[0] == both[1], zip(*data, strict=False))
    start = len(list(equal)) - _CONTEXT_BYTES
    return [(*each[:-1], b"..." + each[-1][start:]) for each in pair] if start > 0 else pair
