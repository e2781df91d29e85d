"""Publish the results of `make test-long`: update tests/long/records.json, and the pages from it.

    make evidence                  take the results in this checkout's build/long
    make evidence ARGS=../other    take those of other checkouts

A job's record is replaced by a later run, whether that has passed or not. A run counts only if its
working tree had no uncommitted changes. The logs are read again, so a pattern in jobs.toml can be
corrected without repeating its job.
"""

from __future__ import annotations

import argparse
import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from pathlib import Path

from tests.long.jobs import Job, jobs_of, load_groups
from tests.long.pages import render_pages
from tests.long.records import OUTPUT, Record, Result, load_record

ROOT = Path(__file__).parents[2]
RECORDS = Path(__file__).with_name("records.json")


def obstacle(job: Job, record: Record) -> str | None:
    """Return why a record says nothing about this job on its commit, or None if it does."""
    if record.tree.changes or record.has_tree_changed:
        return "the working tree had uncommitted changes"
    if record.command != job.command_with(record.seed):
        return "the job had another command"
    if record.result in (Result.INTERRUPTED, Result.NOT_RUN):
        return record.result
    return None


def published_records(jobs: Sequence[Job]) -> dict[str, Record]:
    """Return the committed records, without those of jobs that have been changed or deleted."""
    stored = json.loads(RECORDS.read_text("utf-8"))
    records = {}
    for job in jobs:
        if job.name in stored and not obstacle(job, record := Record.from_json(stored[job.name])):
            records[job.name] = record
    return records


def merged(records: Mapping[str, Record], jobs: Sequence[Job], checkout: Path) -> dict[str, Record]:
    """Return the records with the later runs of a checkout. Print what happens to each run."""
    result = dict(records)
    for job in jobs:
        path = checkout / OUTPUT / f"{job.name}.json"
        record = load_record(path)
        if record is None:
            continue
        if reason := obstacle(job, record):
            print(f"{job.name}: left out: {reason}")
        elif job.name in records and records[job.name].date > record.date:
            print(f"{job.name}: left out: a later run is recorded")
        else:
            result[job.name] = record.with_log(job, path.with_suffix(".log"))
            print(f"{job.name}: {result[job.name].result} on {record.tree}")
            if job.name in records and not records[job.name].result.is_success:
                print("  Its previous run had failed: see REPETITIONS in tests/long/pages.py.")
    return result


def main() -> None:
    """Run the command line."""
    parser = argparse.ArgumentParser("python -m tests.long.evidence", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("checkouts", nargs="*", type=Path, help="default: this one")
    checkouts = parser.parse_args().checkouts
    for checkout in checkouts:
        if not (checkout / OUTPUT).is_dir():
            parser.error(f"{checkout} has no folder {OUTPUT}")
    groups = load_groups()
    jobs = jobs_of(groups)
    records = published_records(jobs)
    for checkout in checkouts or [ROOT]:
        records = merged(records, jobs, checkout)
    fields = {name: asdict(records[name]) for name in sorted(records)}
    RECORDS.write_text(json.dumps(fields, indent=1) + "\n", "utf-8")
    for path, text in render_pages(ROOT, groups, records).items():
        path.write_text(text, "utf-8")
    print(f"{len(records)} of {len(jobs)} jobs have a record.")


if __name__ == "__main__":
    main()
