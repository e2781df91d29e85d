"""The documents show the recorded results of the jobs, and nothing else."""

from __future__ import annotations

from tests.long.evidence import published_records
from tests.long.jobs import load_groups, load_jobs
from tests.long.pages import OWN_PAGES, README_ROWS, render_pages
from tests.support import ROOT


def test_the_generated_pages_are_current() -> None:
    records = published_records(load_jobs())
    for path, text in render_pages(ROOT, load_groups(), records).items():
        assert path.read_text("utf-8") == text, f"run `make evidence` to update {path.name}"


def test_the_pages_show_jobs_that_have_figures() -> None:
    shown = {name for row in README_ROWS for name in row.jobs} | set(OWN_PAGES)
    assert shown <= {job.name for job in load_jobs() if job.summary}


def test_each_own_page_has_a_place_for_its_job() -> None:
    for name, page in OWN_PAGES.items():
        assert f"<!-- generated: {name} -->" in (ROOT / page).read_text("utf-8")
