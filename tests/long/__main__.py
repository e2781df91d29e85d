"""Run the jobs of tests/long/jobs.toml, one at a time. A failure does not stop the later jobs.

    make test-long                      all jobs
    make test-long ARGS=--list          their names, limits and purposes
    make test-long ARGS="crash fuzz"    only these jobs
    make test-long ARGS=--resume        only the jobs that have not passed on this working tree

Each job leaves its output in build/long/NAME.log, and its result in build/long/NAME.json.
The exit status is 0 only if every selected job has passed. A run changes no tracked file;
`make evidence` publishes its results.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path

from tests.long.jobs import TABLE, Job, load_jobs
from tests.long.records import OUTPUT, Record, Result, current_tree, load_record, reference_versions
from tests.long.supervisor import Supervisor

ROOT = Path(__file__).parents[2]


def run_job(job: Job, supervisor: Supervisor, root: Path, *, resume: bool) -> Record:
    """Run a job and save its record. With ``resume``, a pass on the same tree is reused."""
    record_path = root / OUTPUT / f"{job.name}.json"
    log_path = record_path.with_suffix(".log")
    tree = current_tree(root)
    earlier = load_record(record_path)
    if resume and earlier and earlier.has_passed_on(tree):
        print(f"{job.name}: has already passed on this tree", flush=True)
        return earlier

    print(f"{job.name}: {job.command} > {log_path.relative_to(root)}", flush=True)
    record_path.parent.mkdir(parents=True, exist_ok=True)
    record_path.unlink(missing_ok=True)  # An earlier result must not outlast its log.
    date = datetime.now(UTC).isoformat(timespec="seconds")
    started_s = time.monotonic()
    with log_path.open("wb") as log:
        if missing := job.missing_variables():
            result, detail = Result.NOT_RUN, f"set {', '.join(missing)}"
        else:
            result, detail = supervisor.run(job.words(), root, log, job.minutes * 60)
    record = Record(
        command=job.command,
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


def print_results(jobs: Sequence[Job], records: Mapping[str, Record]) -> None:
    """Print a row for each job, including those that an interruption has left without a record."""
    rows = [("job", "result", "duration", "date", "commit", "")]
    for job in jobs:
        record = records.get(job.name)
        if record is None:
            rows.append((job.name, Result.NOT_RUN, "", "", "", ""))
            continue
        duration = str(timedelta(seconds=round(record.duration_s)))
        commit = "changed during the job" if record.has_tree_changed else str(record.tree)
        rows.append((job.name, record.result, duration, record.date, commit, record.detail))
    print()
    print_table(rows)


def run_jobs(jobs: Sequence[Job], root: Path, *, resume: bool) -> int:
    """Run jobs until the last has ended or a signal arrives, and return the exit status."""
    supervisor = Supervisor()
    records = {}
    for job in jobs:
        if supervisor.stop_signal:
            break
        records[job.name] = run_job(job, supervisor, root, resume=resume)
    print_results(jobs, records)
    passed = sum(record.result is Result.PASSED for record in records.values())
    print(f"\n{passed} of {len(jobs)} jobs passed. The logs are in {OUTPUT}.")
    if supervisor.stop_signal:
        return 128 + supervisor.stop_signal
    return 0 if passed == len(jobs) else 1


def main(root: Path = ROOT, table: Path = TABLE) -> int:
    """Run the command line, and return the exit status."""
    parser = argparse.ArgumentParser("python -m tests.long", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("names", nargs="*", metavar="JOB", help="default: all jobs")
    parser.add_argument("--list", action="store_true", help="list the jobs, and run none")
    parser.add_argument(
        "--resume",
        action="store_true",
        help="skip the jobs that have passed with the same commit and uncommitted changes",
    )
    options = parser.parse_intermixed_args()
    try:
        jobs = load_jobs(table)
    except ValueError as error:
        parser.error(f"{table}: {error}")
    if unknown := set(options.names) - {job.name for job in jobs}:
        parser.error(f"unknown job: {', '.join(sorted(unknown))}; --list shows the names")
    if options.names:
        jobs = [job for job in jobs if job.name in options.names]
    if options.list:
        print_table([(job.name, f"{job.minutes:3g} min", job.protects) for job in jobs])
        return 0
    if sys.platform != "linux":
        parser.error("the jobs need Linux")
    try:
        current_tree(root)
    except (OSError, subprocess.CalledProcessError):
        parser.error("the jobs need git and a git checkout, since each result names its commit")
    return run_jobs(jobs, root, resume=options.resume)


if __name__ == "__main__":
    sys.exit(main())
