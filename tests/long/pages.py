"""Writes the records of jobs into the documents, after each ``<!-- generated: NAME -->``."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from compat import modules, suites
from compat.nemesis import clients
from compat.scenarios import known as scenarios
from compat.search.reasons import EXPECTED_FAILURES
from compat.tcl import known as tcl
from tests.long.jobs import Group, Job, jobs_of
from tests.long.records import Record, Result, duration

README_ROWS = {
    "redis-py": "redis-py's test suite (without the tests that Redis fails)",
    "tcl-replication": "Redis 7.0's Tcl tests of replication",
    "tcl-sentinel": "Redis 7.0's Tcl tests of Sentinel",
    "tcl-cluster": "Redis 7.0's Tcl tests of the cluster",
    "differential": "random commands answered as by Redis, apart from documented differences",
    "lifetimes": "workloads whose keys expire and are evicted as in Redis",
    "simulator": "scenarios in which the lab predicts what real Redis does",
    "test-failovers": "failover tests with the same result under `pyredis.testing` as on Redis",
    "dropin": "other projects' tests, with pyredis in place of fakeredis",
}
_SHARE = re.compile(r"(\d[\d,]*) of (?:the )?(\d[\d,]*)")
OWN_PAGES = {"lost-writes": "docs/failover.md"}
"""The jobs whose figures are on another page than the evidence."""

REPETITIONS = {
    ("sustained", "ab0e4bf4"): (
        "Beside 600 clients, a PING took 2.0 s, where the limit was 1.9 s. The check was changed: "
        "it now compares that with the longest turn of these clients, instead of their mean turn."
    ),
    ("campaign-cluster", "c5098059"): (
        "Two seeds failed a check with behavior that Redis also shows. The checks now accept it."
    ),
    ("campaign-sentinel", "00fa80fc"): (
        "One scenario sent SENTINEL SET before MONITOR had finished. Its generator was corrected."
    ),
    ("harm-sentinel", "00fa80fc"): (
        "A check demanded that a Sentinel remember a replica that a power loss had kept it from "
        "saving. The check was corrected."
    ),
    ("lost-writes", "c5098059"): (
        "A primary restarted with an erased disk before a failover, and both pyredis and Redis "
        "lost confirmed writes. The job now erases a primary only after it has been replaced."
    ),
    ("test-failovers", "25e1fa2f"): (
        "In one run, a cluster client's retries outlasted the outage, but not on Redis. Other "
        "clients slow such retries down, more so on pyredis, so they now use another cluster."
    ),
    ("mocks", "c576f6c3"): "On a busy machine, 1 of 1,470 results differed from that of Redis.",
    ("switching", "86072968"): "The source of one suite could not be downloaded.",
}
"""What went wrong in the first run, for each job and commit that passed only when repeated.

An entry is shown only while the job's current result is from that commit.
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
    """Return one figure for each of the main jobs, and the totals of all checks."""
    rows = [[title, _at_a_glance(records.get(name))] for name, title in README_ROWS.items()]
    table = _table(["what is tested", "result of pyredis"], rows)
    link = "[the evidence page](docs/evidence.md) lists them, with the known failures they allow"
    return f"{table}\n\n{totals(jobs, records)}; {link}."


def _at_a_glance(record: Record | None) -> str:
    """Return the sum of a record's figures of the form "4 of 5", or else its first number."""
    if record is None:
        return Result.NOT_RUN
    text = " ".join(each for each in record.summary if not _is_block(each))
    figure = text.partition(" ")[0]
    if shares := _SHARE.findall(text):
        part, whole = (
            sum(int(n.replace(",", "")) for n in column) for column in zip(*shares, strict=True)
        )
        figure = f"{part:,} of {whole:,}"
    return figure if record.result.is_success else f"{figure} ({_result(record)})".strip()


def totals(jobs: Sequence[Job], records: Mapping[str, Record]) -> str:
    """Return a sentence, without its period, on how many jobs passed and what the others did."""
    checks = [job.name for job in jobs if job.is_check]
    runs = {name: records[name] for name in checks if name in records}
    passed = [name for name, run in runs.items() if run.result is Result.PASSED]
    text = f"Of the project's {len(checks)} long-running test programs, {len(passed)} passed"
    if repeated := sum(bool(_first_attempt(name, runs[name])) for name in passed):
        text += f" ({repeated} of them only when repeated)"
    if failed := len(runs) - len(passed):
        text += f" and **{failed} failed**"
    if missing := len(checks) - len(runs):
        text += f", while {missing} did not run"
    return text


def repetition_table(records: Mapping[str, Record]) -> str:
    """Return a row for each current result that has needed more than one attempt."""
    rows = [
        [name, _origin(record), failure]
        for name, record in records.items()
        if (failure := _first_attempt(name, record))
    ]
    return _table(["job", "commit", "the first attempt"], sorted(rows)) if rows else "None."


def _first_attempt(name: str, record: Record) -> str:
    """Return how a job, or a test within it, had failed before this result; "" if none had."""
    within = f"[Some of its tests](#{name}) failed." if record.retries else ""
    return REPETITIONS.get((name, str(record.tree)), within)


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
