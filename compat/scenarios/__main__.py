"""Compare the simulator, with ``ha-extensions none``, with Redis 8.8 on the same scenarios.

    python -m compat.scenarios                       all, against the recording of Redis
    python -m compat.scenarios 'more/cluster-*' -v   matching scenarios, showing every run
    python -m compat.scenarios my.txt                a scenario file; Redis runs it now
    python -m compat.scenarios 'more/*-old' --real   real processes of pyredis, not the simulator
    python -m compat.scenarios --record              run new and changed scenarios on Redis

The exit status is 1 if a scenario is not recorded, or differs without a reason in known.py.

Record on an idle machine. A scenario runs three times, or seven if those results differ. Where
logged events are compared (a file that you name, and ``more/``), Redis always runs seven times.

    promoted servers  the lab's most frequent result occurs on Redis, and vice versa;
                      interchangeable replicas count as the same server
    longest outage    the medians differ by at most 0.6 s plus 15 % of Redis' median
    lost writes       the medians differ by at most 3 writes plus 30 % of Redis' median
    logged events     the lab's median lies between Redis' lowest and highest count

The lab may log ``+try-failover`` less often: real messages take longer, so more Sentinels become
candidates. A difference that disappears with ``--real`` is caused by the simulation.
"""

import argparse
import sys
from collections.abc import Iterator
from concurrent.futures import as_completed
from fnmatch import fnmatch
from functools import partial
from pathlib import Path

from compat.environments import process_pool
from compat.scenarios import recording
from compat.scenarios.cases import Case, cases, make_case
from compat.scenarios.known import KNOWN
from compat.scenarios.measure import Run, sample_pyredis, sample_redis, sample_simulator
from compat.scenarios.recording import Recorded
from compat.scenarios.verdict import differences, step_differences, typical
from pyredis.lab.simulator import reduced_gc
from pyredis.tools.lab.arguments import positive_int

_JOBS = 2
_REDIS_JOBS = 8  # Redis needs little CPU time.


def record(chosen: list[Case], is_fresh: bool, jobs: int) -> None:
    """Run on Redis what the recording lacks, or all if ``is_fresh``; drop what no case has."""
    texts = {case.name: case.text for case in cases()}
    kept = {name: each for name, each in recording.load().items() if texts.get(name) == each.text}
    with process_pool(jobs) as pool:
        running = {
            pool.submit(sample_redis, case.text, with_steps=case.has_steps): case
            for case in chosen
            if not case.obstacle and (is_fresh or case.name not in kept)
        }
        for future in as_completed(running):
            case = running[future]
            if future.exception() is None:
                kept[case.name] = Recorded(case.text, future.result())
                recording.save(kept)  # at once, so that an interrupted recording can be continued
            print(
                f"{case.name}: {future.exception() or shown(typical(future.result()))}", flush=True
            )
    recording.save(kept)


def sample_ours(chosen: list[Case], options: argparse.Namespace) -> Iterator[list[Run]]:
    """Yield the runs of pyredis for each scenario, in order, and run several at a time."""
    with process_pool(options.jobs or _JOBS) as pool:
        yield from pool.map(partial(_sample, options), chosen)


def _sample(options: argparse.Namespace, case: Case) -> list[Run]:
    sample = sample_pyredis if options.real else sample_simulator
    with reduced_gc():
        return sample(case.text, with_steps=case.has_steps, extensions=options.extensions)


def compare(chosen: list[Case], recorded: dict[str, Recorded], options: argparse.Namespace) -> bool:
    """Print a line for each scenario, and the totals. Return whether all is as expected."""
    agreed = unexpected = 0
    side = "pyredis" if options.real else "simulator"
    print(f"{'':38}{f'{side}: promoted, outage, lost':>36}{'Redis':>36}")
    compared = []
    for case in chosen:
        name, text, obstacle = case
        if obstacle or name not in recorded or recorded[name].text != text:
            print(f"{name:38}not compared: {obstacle or 'it needs --record'}")
            unexpected += not obstacle
        else:
            compared.append(case)
    for (name, _, _), ours in zip(compared, sample_ours(compared, options), strict=True):
        theirs = recorded[name].runs
        found = differences(ours, theirs)
        verdict = f"  DIFFERS: {', '.join(found)}" if found else ""
        print(
            f"{name:38}{shown(typical(ours)):>36}{shown(typical(theirs)):>36}{verdict}", flush=True
        )
        for step, counts in step_differences(ours, theirs).items():
            print(f"    {step}: {counts}")
        for note in (typical(ours).problem, typical(theirs).problem, found and KNOWN.get(name)):
            if note:
                print(f"    {note}")
        for label, runs in ((side, ours), ("Redis", theirs)) if options.verbose else ():
            print(f"    {label}: {'; '.join(' '.join(shown(run).split()) for run in runs)}")
            print(f"        median steps: {typical(runs).steps}")
        agreed += not found
        unexpected += bool(found) and name not in KNOWN
    print(f"{agreed} of {len(compared)} scenarios agree")
    return not unexpected


def shown(run: Run) -> str:
    """Return the cells of a run."""
    return f"{run.promoted or '-'} {run.outage_s:5.2f} s {run.lost:4}"


def main() -> int:
    """Run the command line, and return the exit status."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("names", nargs="*", default=["*"], help="patterns of names, or files that end in .txt")
    add("--record", action="store_true", help="update the recording instead of comparing")
    add("--fresh", action="store_true", help="with --record: also repeat what is recorded")
    add("--jobs", type=positive_int, help="scenarios at a time (default: 2; with --record: 8)")
    add("--real", action="store_true", help="run pyredis as real processes, not in the simulator")
    add("--extensions", default="none", help="pyredis' ha-extensions (default: none)")
    add("-v", "--verbose", action="store_true", help="print every run")
    options = parser.parse_args()
    files = [name for name in options.names if name.endswith(".txt")]
    chosen = [case for case in cases() if any(fnmatch(case.name, each) for each in options.names)]
    if not chosen and (options.record or not files):
        parser.error("no scenario has such a name")
    if options.record:
        record(chosen, options.fresh, options.jobs or _REDIS_JOBS)
        return 0
    recorded = recording.load()
    for case in (make_case(name, Path(name).read_text("utf-8")) for name in files):
        chosen.append(case)
        if not case.obstacle:
            recorded[case.name] = Recorded(case.text, sample_redis(case.text, with_steps=True))
    return 0 if compare(chosen, recorded, options) else 1


if __name__ == "__main__":
    sys.exit(main())
