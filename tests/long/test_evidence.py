"""Which runs of jobs are published, and how the documents show them."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from tests.long.evidence import merged
from tests.long.jobs import Group, Job
from tests.long.pages import (
    README_ROWS,
    REPETITIONS,
    Attempt,
    Repetition,
    group_section,
    job_sections,
    job_table,
    readme_table,
    repetition_table,
    row_figure,
    totals,
    with_part,
)
from tests.long.records import OUTPUT, Record, Result, Tree

pytestmark = pytest.mark.ci

JOB = Job(
    "tcl-cluster",
    "a purpose",
    "run {3 seeds}",
    1,
    summary=[r"^\d+ of \d+.*"],
    retries=["^again .*"],
)
RUN = Record(
    command="run 7..9",
    seed=7,
    result=Result.PASSED,
    detail="",
    date="2026-01-02T03:04:05+00:00",
    duration_s=61.0,
    tree=Tree("0123456789", ""),
    has_tree_changed=False,
    references=["7.0.15"],
)


def publish(checkout: Path, run: Record, log: str, earlier: Record | None = None) -> Record | None:
    """Leave a run in a checkout, and return the job's published record."""
    folder = checkout / OUTPUT
    folder.mkdir(parents=True)
    run.save(folder / f"{JOB.name}.json")
    (folder / f"{JOB.name}.log").write_text(log)
    return merged({JOB.name: earlier} if earlier else {}, [JOB], checkout).get(JOB.name)


def test_the_pages_show_figures_second_attempts_and_origin(tmp_path: Path) -> None:
    record = publish(tmp_path, RUN, "noise\nagain unit/wait\n4 of 5\n")
    assert record
    records = {JOB.name: record}
    assert "0 passed at once, and 1 when repeated unchanged;" in readme_table([JOB], records)
    result = "passed [when repeated unchanged](#repeated-jobs): [figures](#tcl-cluster)"
    assert f"| {result} | 0:01:01 | 7.0.15 |" in job_table([JOB], records)
    assert list(job_sections([JOB], records)) == [
        "### tcl-cluster\n\n- 4 of 5\n- Second attempt: `again unit/wait`"
    ]


def figure(job: str, records: dict[str, Record]) -> str:
    """Return the figure in the README's row of a job."""
    return row_figure(next(row for row in README_ROWS if job in row.jobs), records)


@pytest.mark.parametrize(
    ("job", "summary", "shown"),
    [
        (
            "dropin",
            ["a 2.4: 900 of the 901 distinct tests", "b 1.0: 1,000 of the 1,000 distinct tests"],
            "1,900 of 1,901",
        ),
        (
            "test-failovers",
            [
                "5 of the 6 cases that always fail on Redis always fail",
                "4 of the 4 cases that always pass on Redis always pass",
                "13 cases, 5 runs each: 1 differ; 2 are exempt from these counts as known races",
            ],
            "9 of 13",
        ),
        ("differential", ["1,400 of 1,500 random commands have; 70 were not"], "1,400 of 1,500"),
        ("redis-py", ["17 of the 17 cases that pass on Redis pass"], "not counted"),
    ],
)
def test_a_row_counts_what_its_title_says(job: str, summary: list[str], shown: str) -> None:
    assert figure(job, {job: replace(RUN, summary=summary)}) == shown


def test_a_row_of_several_jobs_needs_all_of_them_and_shows_a_failure() -> None:
    run = replace(RUN, summary=["4 of the 5 tests that redis-server passes"])
    records = {"tcl-replication": run, "tcl-sentinel": run}
    assert figure(JOB.name, records) == "not run"
    assert figure(JOB.name, records | {JOB.name: run}) == "12 of 15"
    records[JOB.name] = replace(run, result=Result.FAILED)
    assert figure(JOB.name, records) == "12 of 15 (**failed**)"
    records[JOB.name] = replace(RUN, result=Result.TIMED_OUT)
    assert figure(JOB.name, records) == "not counted (**timed out**)"


def test_a_job_without_a_record_is_shown_as_not_run() -> None:
    assert "| tcl-cluster | a purpose | not run |" in job_table([JOB], {})
    assert "and the cluster | not run |" in readme_table([JOB], {})
    assert "1 did not run" in readme_table([JOB], {})


@pytest.mark.parametrize(("commit", "is_shown"), [("01234567", True), ("fedcba98", False)])
def test_a_repetition_is_shown_until_another_run_supersedes_it(
    monkeypatch: pytest.MonkeyPatch, commit: str, is_shown: bool
) -> None:
    repetition = Repetition(Attempt.UNCHANGED, "It timed out.")
    monkeypatch.setitem(REPETITIONS, (JOB.name, commit), repetition)
    records = {JOB.name: RUN}
    assert ("when repeated" in readme_table([JOB], records)) == is_shown
    assert ("It timed out." in repetition_table(records)) == is_shown


def test_a_repetition_is_told_from_a_repair_and_from_a_changed_check(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    attempts = {"b": Attempt.UNCHANGED, "c": Attempt.REPAIRED, "d": Attempt.CHECK_CHANGED}
    for name, attempt in attempts.items():
        monkeypatch.setitem(REPETITIONS, (name, str(RUN.tree)), Repetition(attempt, "A story."))
    # A test's second attempt within the run does not hide that the check was changed.
    records = dict.fromkeys("abc", RUN) | {"d": replace(RUN, retries=["again"])}
    assert totals([replace(JOB, name=name) for name in records], records).endswith(
        "1 passed at once, 1 when repeated unchanged, 1 after a repair of pyredis, "
        "and 1 after a change to the check"
    )
    assert "| after a change to the check | A story. |" in repetition_table(records)


def test_a_job_that_failed_at_each_attempt_is_no_repetition() -> None:
    records = {JOB.name: replace(RUN, result=Result.FAILED, retries=["again"])}
    assert repetition_table(records) == "None."


@pytest.mark.parametrize(
    "fields",
    [
        {"tree": Tree("0123456789", "a digest")},
        {"has_tree_changed": True},
        {"command": "run 7..8"},
        {"result": Result.INTERRUPTED},
        {"result": Result.NOT_RUN},
    ],
)
def test_a_run_that_says_nothing_about_its_commit_is_left_out(
    tmp_path: Path, fields: dict[str, Any]
) -> None:
    assert publish(tmp_path, replace(RUN, **fields), "5 of 5\n") is None


@pytest.mark.parametrize(("year", "result"), [(2025, Result.PASSED), (2027, Result.FAILED)])
def test_the_later_run_counts(tmp_path: Path, year: int, result: Result) -> None:
    failure = replace(RUN, result=Result.FAILED, date=f"{year}-01-01T00:00:00+00:00")
    record = publish(tmp_path, failure, "4 of 5\n", earlier=RUN)
    assert record
    assert record.result is result


def test_a_job_without_its_summary_is_not_shown_as_passed(tmp_path: Path) -> None:
    record = publish(tmp_path, RUN, "noise\n")
    assert record
    assert "0 passed at once, and **1 failed**" in totals([JOB], {JOB.name: record})
    assert "| **no summary** |" in job_table([JOB], {JOB.name: record})


def test_a_row_names_the_seeds_of_its_run() -> None:
    assert job_table([JOB], {JOB.name: RUN}).endswith("| 7..9 |")


def test_the_totals_count_only_checks() -> None:
    report = replace(JOB, name="report", is_check=False)
    records = {JOB.name: RUN, report.name: replace(RUN, result=Result.MEASURED)}
    assert totals([JOB, report], records).endswith("1 long-running test programs, 1 passed at once")


def test_a_group_has_a_duration_only_if_all_its_jobs_have_run() -> None:
    group = Group("server", "a part", [], [JOB, replace(JOB, name="other")])
    assert "took 0:02:02" in group_section(group, {JOB.name: RUN, "other": RUN})
    assert "took" not in group_section(group, {JOB.name: RUN})


def test_a_record_has_no_absolute_path_and_no_url(tmp_path: Path) -> None:
    run = replace(RUN, result=Result.FAILED, detail="cannot start /opt/python")
    record = publish(tmp_path, run, "4 of 5 in unit/wait, see /tmp/logs or https://example.com/a\n")
    assert record
    assert record.detail == "cannot start ..."
    assert record.summary == ["4 of 5 in unit/wait, see ... or ..."]


def test_only_the_named_part_of_a_page_is_replaced() -> None:
    page = "<!-- generated: a -->old<!-- end --> text <!-- generated: b -->old<!-- end -->"
    assert with_part(page, "a", "new") == page.replace("old", "\n\nnew\n\n", 1)
