"""Writes the records of jobs into the documents, after each ``<!-- generated: NAME -->``."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from pathlib import Path
from typing import NamedTuple

from compat import modules, suites
from compat.nemesis import clients
from compat.scenarios import known as scenarios
from compat.search.reasons import EXPECTED_FAILURES
from compat.tcl import known as tcl
from tests.long.jobs import Group, Job, jobs_of
from tests.long.records import Record, Result, duration

_NUMBER = r"(\d[\d,]*)"


class Row(NamedTuple):
    """A row of the README, which adds up figures from the summaries of its jobs.

    The patterns name the unit that the title speaks of, so a record that counts something else
    gives no figure. The whole includes the cases that a job exempts.
    """

    title: str
    jobs: Sequence[str]
    part: str
    whole: str


def _row(title: str, jobs: Sequence[str], unit: str) -> Row:
    """Return a row whose figures have the form "4 of 5 UNIT" or "4 of the 5 UNIT"."""
    part = rf"{_NUMBER} of (?:the )?[\d,]+ {unit}"
    return Row(title, jobs, part, rf" of (?:the )?{_NUMBER} {unit}")


_TCL_TESTS = "tests that redis-server passes"
README_ROWS = (
    _row(
        "Redis 8.0's Tcl tests of the commands, with expiry, eviction, scripts and ACLs",
        ["tcl-commands"],
        _TCL_TESTS,
    ),
    _row("Redis 8.0's Tcl tests of RDB and AOF", ["tcl-persistence"], _TCL_TESTS),
    _row(
        "Redis 7.0's Tcl tests of replication, Sentinel and the cluster",
        ["tcl-replication", "tcl-sentinel", "tcl-cluster"],
        _TCL_TESTS,
    ),
    _row(
        "redis-py's tests, each counted once, without those for modules or a cluster with TLS",
        ["redis-py"],
        "distinct tests",
    ),
    _row(
        "random commands with Redis' reply; the others differ in known ways or cannot be compared",
        ["differential"],
        "random commands",
    ),
    _row(
        "random workloads whose expiry and eviction are close to those of Redis",
        ["lifetimes"],
        "workloads",
    ),
    _row(
        "the lab's scenarios that Redis can run, with nearly the same outcome there",
        ["simulator"],
        "scenarios",
    ),
    Row(
        "failover tests that always end under `pyredis.testing` as on Redis; the others are races",
        ["test-failovers"],
        part=rf"{_NUMBER} of the \d+ cases that always",
        whole=rf"^{_NUMBER} cases, ",
    ),
    _row(
        "selected tests of six projects, with pyredis in place of fakeredis, each counted once",
        ["dropin"],
        "distinct tests",
    ),
)
_README_NOTE = "Of other projects' tests, only those count that pass with Redis, or with fakeredis."
OWN_PAGES = {"lost-writes": "docs/failover.md"}
"""The jobs whose figures are on another page than the evidence."""


class Attempt(StrEnum):
    """When a job has passed. If both the product and the check were changed, the latter counts."""

    FIRST = "at once"
    UNCHANGED = "when repeated unchanged"
    REPAIRED = "after a repair of pyredis"
    CHECK_CHANGED = "after a change to the check"


class Repetition(NamedTuple):
    """Why a job needed another attempt, and what happened in between."""

    attempt: Attempt
    story: str


REPETITIONS = {
    ("instructions", "ebff5582"): Repetition(
        Attempt.REPAIRED,
        "A test with `FakeRedis` needed 3.2 % more instructions than in the recorded commit, "
        "because the garbage collector ran in every test. A server now has fewer objects.",
    ),
    ("slow-1", "234b52ef"): Repetition(
        Attempt.CHECK_CHANGED,
        "A repair of Sentinel had shifted the timing of simulated runs, so some captions of the "
        "course were wrong. They were corrected, and one lesson's partition now ends earlier.",
    ),
    ("slow-2", "234b52ef"): Repetition(
        Attempt.CHECK_CHANGED,
        "A repair of Sentinel had changed figures in the answers to the assignments. They were "
        "corrected.",
    ),
    ("python-oldest", "4d855168"): Repetition(
        Attempt.REPAIRED,
        "Concurrent tasks could use `async_client()` in only one event loop, because the locks of "
        "redis-py stayed bound to it.",
    ),
    ("tcl-sentinel", "4d855168"): Repetition(
        Attempt.REPAIRED,
        "`SENTINEL DEBUG` sent a hello message at once, so a manual failover could start before "
        "the Sentinel knew a good replica. That test had needed a second attempt.",
    ),
    ("doctor-redis", "4d855168"): Repetition(
        Attempt.REPAIRED,
        "In 1 of 64 seeds, the doctor said yes to a shard in which a replica announces a wrong bus "
        "port. Redis can leave it the replica of a replica, so the verdict is now *unknown*.",
    ),
    ("simulator", "4d855168"): Repetition(
        Attempt.CHECK_CHANGED,
        "In one scenario, Sentinel chose a replica within milliseconds of the limit for the age of "
        "an `INFO`. The faults were moved, and the scenario was recorded on Redis again.",
    ),
    ("sustained", "4d855168"): Repetition(
        Attempt.CHECK_CHANGED,
        "On a fast machine, the writes during a full sync exceeded the default limit of a "
        "replica's output buffer. Redis fails too, but only with `repl-rdb-channel no`; pyredis "
        "has no such channel. Both servers now get a limit of 1 GB.",
    ),
    ("tcl-commands", "4d855168"): Repetition(
        Attempt.CHECK_CHANGED,
        "A test of the latency monitor expects an expiry to take 20 ms, and pyredis needed 13 ms. "
        "Both servers now get a threshold of 2 ms. Another test needed [a second "
        "attempt](#tcl-commands). Its file failed 13 of 50 further runs, and none of 9 on Redis.",
    ),
    ("harm-sentinel", "4d855168"): Repetition(
        Attempt.CHECK_CHANGED,
        "3 of 500 seeds failed. The limit for a failover now allows for a split vote after the "
        "second election, which also delays Redis. The search for the same harm without "
        "extensions now treats each client separately, and tries more moments for each fault.",
    ),
    ("harm-cluster", "4d855168"): Repetition(
        Attempt.CHECK_CHANGED,
        "6 of 500 seeds failed. A loss is now also explained if it moves with its fault, or if it "
        "happens after the extensions are switched off. With `keep-keys`, two checks now accept "
        "the keys and the slots that this extension keeps.",
    ),
    ("fault-search-empty-restart", "4d855168"): Repetition(
        Attempt.CHECK_CHANGED,
        "2 of 40 verdicts differed, because the harness restarted Redis after a whole pipeline "
        "instead of after the chosen command.",
    ),
    ("search", "234b52ef"): Repetition(
        Attempt.REPAIRED,
        "`SentinelGroup.settle` returned before the Sentinel had reconnected to a restarted "
        "primary. In one run, an unplanned failover then promoted an empty replica.",
    ),
    ("switching", "4d855168"): Repetition(
        Attempt.UNCHANGED, "The source of one suite could not be downloaded."
    ),
}
"""Each job and commit whose result follows a failure: of its previous run, or of the same seeds.

An entry is shown only while the job's current result is from that commit. The check of a job
includes its harness, its inputs, its limits and its exemptions.
"""


def render_pages(
    root: Path, groups: Sequence[Group], records: Mapping[str, Record]
) -> dict[Path, str]:
    """Return the text that each document should have."""
    jobs = jobs_of(groups)
    tables = [group_section(group, records) for group in groups]
    parts = [
        ("README.md", "results", readme_table(jobs, records)),
        ("docs/evidence.md", "jobs", "\n\n".join([f"{totals(jobs, records)}.", *tables])),
        ("docs/evidence.md", "repetitions", repetition_table(records)),
        ("docs/evidence.md", "figures", "\n\n".join(job_sections(jobs, records))),
        ("docs/evidence.md", "expected failures", expected_failures()),
    ]
    for name, page in OWN_PAGES.items():
        if name in records:
            parts.append((page, name, measurement(name, records[name])))
    pages: dict[Path, str] = {}
    for page, name, content in parts:
        path = root / page
        pages[path] = with_part(pages.get(path) or path.read_text("utf-8"), name, content)
    return pages


def with_part(page: str, name: str, content: str) -> str:
    """Return a page with new content in one generated part. Raises ValueError if it has none."""
    marker = f"<!-- generated: {name} -->"
    start = page.index(marker) + len(marker)
    end = page.index("<!-- end -->", start)
    return f"{page[:start]}\n\n{content}\n\n{page[end:]}"


def readme_table(jobs: Sequence[Job], records: Mapping[str, Record]) -> str:
    """Return the main figures, and the totals of all checks."""
    rows = [[row.title, row_figure(row, records)] for row in README_ROWS]
    table = _table(["what is counted", "result of pyredis"], rows)
    link = "[the evidence page](docs/evidence.md) lists them, with the known failures they allow"
    return f"{table}\n\n{_README_NOTE}\n{totals(jobs, records)}; {link}."


def row_figure(row: Row, records: Mapping[str, Record]) -> str:
    """Return a row's figure, such as "4 of 5". There is none unless each job has given its own."""
    if not all(name in records for name in row.jobs):
        return Result.NOT_RUN
    runs = [records[name] for name in row.jobs]
    parts = [_numbers(row.part, run) for run in runs]
    wholes = [_numbers(row.whole, run) for run in runs]
    figure = "not counted"
    if all(parts) and all(wholes):
        figure = f"{sum(map(sum, parts)):,} of {sum(map(sum, wholes)):,}"
    failure = next((run for run in runs if not run.result.is_success), None)
    return f"{figure} ({_result(failure)})" if failure else figure


def _numbers(pattern: str, record: Record) -> list[int]:
    found = re.findall(pattern, "\n".join(record.summary), re.MULTILINE)
    return [int(number.replace(",", "")) for number in found]


def totals(jobs: Sequence[Job], records: Mapping[str, Record]) -> str:
    """Return a sentence, without its period, on when the jobs passed and what the others did."""
    checks = [job.name for job in jobs if job.is_check]
    runs = {name: records[name] for name in checks if name in records}
    attempts = Counter(
        repetition.attempt if (repetition := _repetition(name, run)) else Attempt.FIRST
        for name, run in runs.items()
        if run.result is Result.PASSED
    )
    counts = [f"{attempts[Attempt.FIRST]} passed {Attempt.FIRST}"]
    counts += [f"{attempts[each]} {each}" for each in list(Attempt)[1:] if attempts[each]]
    if failed := len(runs) - attempts.total():
        counts.append(f"**{failed} failed**")
    if missing := len(checks) - len(runs):
        counts.append(f"{missing} did not run")
    if len(counts) > 1:
        counts[-1] = f"and {counts[-1]}"
    return f"Of the project's {len(checks)} long-running test programs, {', '.join(counts)}"


def repetition_table(records: Mapping[str, Record]) -> str:
    """Return a row for each job that has passed, but not at the first attempt."""
    rows = [
        [name, _origin(record), repetition.attempt, repetition.story]
        for name, record in records.items()
        if (repetition := _repetition(name, record))
    ]
    return _table(["job", "commit", "passed", "what happened"], sorted(rows)) if rows else "None."


def _repetition(name: str, record: Record) -> Repetition | None:
    """Return how a job that has passed, or a test within it, had failed before."""
    if record.result is not Result.PASSED:
        return None
    within = Repetition(Attempt.UNCHANGED, f"[Some of its tests](#{name}) failed at first.")
    return REPETITIONS.get((name, str(record.tree)), within if record.retries else None)


def group_section(group: Group, records: Mapping[str, Record]) -> str:
    """Return a group's purpose, its duration if each of its jobs has run, and its table."""
    text = f"{group.protects}."
    if all(job.name in records for job in group.jobs):
        text += f" These runs took {duration(records[job.name] for job in group.jobs)} together."
    return f"### The group `{group.name}`\n\n{text}\n\n{job_table(group.jobs, records)}"


def job_table(jobs: Sequence[Job], records: Mapping[str, Record]) -> str:
    """Return a row for each job."""
    rows = []
    for job in jobs:
        record = records.get(job.name)
        if record is None:
            rows.append([job.name, job.protects, Result.NOT_RUN, "", "", "", ""])
            continue
        result = _result(record)
        if repetition := _repetition(job.name, record):
            result += f" [{repetition.attempt}](#repeated-jobs)"
        if job.name not in OWN_PAGES and _has_section(record):
            result += f": [figures](#{job.name})"
        elif job.name not in OWN_PAGES and record.summary:
            result += f": {record.summary[0]}"
        elapsed = duration([record])
        seeds = job.seeds(record.seed)
        redis = ", ".join(record.references)
        rows.append([job.name, job.protects, result, elapsed, redis, _origin(record), seeds])
    header = ["job", "subject", "result", "duration", "Redis", "commit", "seeds"]
    return _table(header, rows)


def job_sections(jobs: Sequence[Job], records: Mapping[str, Record]) -> Iterator[str]:
    """Yield a section for each job whose figures do not fit into its row."""
    for job in jobs:
        record = records.get(job.name)
        if record and job.name not in OWN_PAGES and _has_section(record):
            yield f"### {job.name}\n\n{_figures(record)}"


def measurement(name: str, record: Record) -> str:
    """Return the figures of a job for its own page."""
    return (
        f"The job `{name}` measured this on commit {_origin(record)}, with `ha-extensions none` "
        f"and Redis {', '.join(record.references)}. Its result: {_result(record)}.\n\n"
        f"{_figures(record)}"
    )


def expected_failures() -> str:
    """Return the tests that the jobs allow to fail. Tests with the same reason share a row."""
    reasons_by_job = {
        "redis-py": suites.DIFFERENCES,
        "tcl-*": {f"{each.file}: {each.test}": each.reason for each in tcl.KNOWN},
        "modules": modules.DIFFERENCES | modules.DISPUTED,
        "search-suites": EXPECTED_FAILURES,
        "raft-clients": clients.DIFFERENCES,
        "simulator": scenarios.KNOWN,
    }
    rows = []
    for job, reasons in reasons_by_job.items():
        for reason in dict.fromkeys(reasons.values()):
            tests = ", ".join(f"`{test}`" for test in reasons if reasons[test] == reason)
            rows.append([job, tests, reason])
    return _table(["job", "test", "reason"], rows)


def _is_block(excerpt: str) -> bool:
    return "\n" in excerpt  # The programs print their tables in Markdown.


def _has_section(record: Record) -> bool:
    lines = "\n".join(record.summary).splitlines()
    return len(lines) > 1 or bool(record.retries or record.failures)


def _figures(record: Record) -> str:
    parts = [f"\n{each}\n" if _is_block(each) else f"- {each}" for each in record.summary]
    parts += [f"- Second attempt: `{each}`" for each in record.retries]
    parts += [f"- Failure: `{each}`" for each in record.failures]
    return re.sub(r"\n{3,}", "\n\n", "\n".join(parts)).strip()


def _result(record: Record) -> str:
    return record.result if record.result.is_success else f"**{record.result}**"


def _origin(record: Record) -> str:
    return f"{record.tree} ({record.date.partition('T')[0]})"


def _table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = []
    for row in (header, ["---"] * len(header), *rows):
        lines.append("| " + " | ".join(cell.replace("|", r"\|") for cell in row) + " |")
    return "\n".join(lines)
