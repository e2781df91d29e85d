"""Run the jobs of tests/long/jobs.toml, one at a time. A failure does not stop the later jobs.

    make test-long                          the group `server`
    make test-long ARGS=--list              all groups and jobs, and when to run each group
    make test-long ARGS="raft fuzz"         these groups or jobs
    make test-long ARGS=--all               all groups, as before a release
    make test-long ARGS=--resume            only the jobs that have not passed on this working tree
    make test-long ARGS="fuzz --seed 81"    with the seeds of an earlier run

Random jobs take their seeds from the commit's hash. So confirm a repair with --seed: its commit
would draw other cases than the one that failed.

Each job leaves its output in build/long/NAME.log, and its result in build/long/NAME.json.
The exit status is 0 only if every selected job has succeeded. A run changes no tracked file;
`make evidence` publishes its results.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path

from tests.long.jobs import TABLE, Group, Job, jobs_of, load_groups
from tests.long.records import (
    OUTPUT,
    Record,
    Result,
    current_tree,
    duration,
    load_record,
    reference_versions,
)
from tests.long.supervisor import Supervisor

ROOT = Path(__file__).parents[2]


def run_job(job: Job, supervisor: Supervisor, root: Path, seed: int, *, resume: bool) -> Record:
    """Run a job and save its record. With ``resume``, an equal run that succeeded is reused."""
    record_path = root / OUTPUT / f"{job.name}.json"
    log_path = record_path.with_suffix(".log")
    tree = current_tree(root)
    earlier = load_record(record_path)
    command = job.command_with(seed)
    if resume and earlier and earlier.command == command and earlier.has_succeeded_on(tree):
        print(f"{job.name}: has already {earlier.result} on this tree", flush=True)
        return earlier

    print(f"{job.name}: {command} > {log_path.relative_to(root)}", flush=True)
    record_path.parent.mkdir(parents=True, exist_ok=True)
    record_path.unlink(missing_ok=True)  # An earlier result must not outlast its log.
    date = datetime.now(UTC).isoformat(timespec="seconds")
    started_s = time.monotonic()
    with log_path.open("wb") as log:
        if missing := job.missing_variables():
            result, detail = Result.NOT_RUN, f"set {', '.join(missing)}"
        else:
            result, detail = supervisor.run(job.words(seed), root, log, job.minutes * 60)
    record = Record(
        command=command,
        seed=seed,
        result=result,
        detail=detail,
        date=date,
        duration_s=round(time.monotonic() - started_s, 1),
        tree=tree,
        has_tree_changed=current_tree(root) != tree,
        references=reference_versions(job),
    ).with_log(job, log_path)
    record.save(record_path)
    print(f"{job.name}: {record.result}", flush=True)
    return record


def print_table(rows: Sequence[Sequence[str]]) -> None:
    """Print rows in aligned columns."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        print("  ".join(map(str.ljust, row, widths)).rstrip())


def print_groups(groups: Sequence[Group], selected: Sequence[Job]) -> None:
    """Print the selected jobs, each under the purpose of its group."""
    for group in groups:
        if jobs := [job for job in group.jobs if job in selected]:
            print(f"{group.name}: {group.protects}")
            print(f"Run it after a change of: {', '.join(group.paths)}")
            print_table([("", job.name, f"{job.minutes:3g} min", job.protects) for job in jobs])
            print()


def print_results(jobs: Sequence[Job], records: Mapping[str, Record]) -> None:
    """Print a row for each job, including those that an interruption has left without a record."""
    rows = [("job", "result", "duration", "commit", "seeds", "")]
    for job in jobs:
        record = records.get(job.name)
        if record is None:
            rows.append((job.name, Result.NOT_RUN, "", "", "", ""))
            continue
        commit = "changed during the job" if record.has_tree_changed else str(record.tree)
        seeds = job.seeds(record.seed)
        rows.append((job.name, record.result, duration([record]), commit, seeds, record.detail))
    print()
    print_table(rows)
    print()


def run_jobs(jobs: Sequence[Job], root: Path, seed: int, *, resume: bool) -> int:
    """Run jobs until the last has ended or a signal arrives, and return the exit status."""
    supervisor = Supervisor()
    records = {}
    for job in jobs:
        if supervisor.stop_signal:
            break
        records[job.name] = run_job(job, supervisor, root, seed, resume=resume)
    print_results(jobs, records)
    passed = sum(record.result is Result.PASSED for record in records.values())
    if checks := sum(job.is_check for job in jobs):
        print(f"{passed} of {checks} checks passed.")
    print(f"The jobs took {duration(records.values())}. Their logs are in {OUTPUT}.")
    if supervisor.stop_signal:
        return 128 + supervisor.stop_signal
    return 0 if all(record.result.is_success for record in records.values()) else 1


def select(groups: Sequence[Group], names: Sequence[str]) -> list[Job]:
    """Return the jobs that are named, or whose group is. Raises ValueError for another name."""
    if unknown := set(names) - {each.name for each in (*groups, *jobs_of(groups))}:
        raise ValueError(f"unknown group or job: {', '.join(sorted(unknown))}")
    return [job for group in groups for job in group.jobs if {group.name, job.name} & set(names)]


def main(root: Path = ROOT, table: Path = TABLE) -> int:
    """Run the command line, and return the exit status."""
    parser = argparse.ArgumentParser("python -m tests.long", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("names", nargs="*", metavar="NAME", help="groups or jobs")
    parser.add_argument("--all", action="store_true", help="run all groups")
    parser.add_argument("--seed", type=int, help="the first seed (default: from the commit)")
    parser.add_argument("--list", action="store_true", help="list the jobs, and run none")
    parser.add_argument(
        "--resume",
        action="store_true",
        help="skip the jobs that have passed with the same seeds, commit and uncommitted changes",
    )
    options = parser.parse_intermixed_args()
    try:
        groups = load_groups(table)
    except ValueError as error:
        parser.error(f"{table}: {error}")
    if options.all and options.names:
        parser.error("give either names or --all")
    default = groups if options.all or options.list else groups[:1]
    try:
        jobs = select(groups, options.names) if options.names else jobs_of(default)
    except ValueError as error:
        parser.error(f"{error}; --list shows the names")
    if options.list:
        print_groups(groups, jobs)
        return 0
    if sys.platform != "linux":
        parser.error("the jobs need Linux")
    try:
        tree = current_tree(root)
    except (OSError, subprocess.CalledProcessError):
        parser.error("the jobs need git and a git checkout, since each result names its commit")
    needs_redis = any("pinned" in job.references for job in jobs)
    if needs_redis and subprocess.call([sys.executable, "-m", "compat.environments"], cwd=root):
        parser.error("cannot install the release of Redis with which the jobs compare")
    seed = tree.seed if options.seed is None else options.seed
    return run_jobs(jobs, root, seed, resume=options.resume)


if __name__ == "__main__":
    sys.exit(main())
