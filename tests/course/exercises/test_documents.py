"""The plan for a term is complete, and a course can add exercises."""

import re
import shutil
from pathlib import Path

import pytest

from pyredis.course.exercises.library import CATALOG
from pyredis.tools.lab import main
from tests.course.exercises.answers import ANSWERS
from tests.support import ROOT


def test_the_plan_for_a_term_has_every_exercise_and_only_existing_pitfalls() -> None:
    page = (ROOT / "docs/reference/teaching.md").read_text("utf-8")
    rows = re.findall(r"(?m)^\| \d+ \| \d.*", page)  # a week, and its lessons
    pitfalls, exercises = (
        {name for row in rows for name in re.findall(r"`(.*?)`", row.split("|")[column])}
        for column in (3, 4)
    )
    assert exercises >= set(ANSWERS)
    assert pitfalls <= {path.stem[3:] for path in (CATALOG.parents[1] / "pitfalls").iterdir()}


def test_a_course_folder_adds_exercises_and_start_keeps_an_answer(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("exercises").mkdir()
    shutil.copy(CATALOG / "predict-lag.toml", "exercises/ours.toml")
    assert main(["start", "ours"]) == 2
    monkeypatch.setenv("PYREDIS_COURSE", str(tmp_path))
    assert main(["list", "exercises"]) == 0
    assert re.search(r"(?m)^ours +predict", capsys.readouterr().out)
    Path("ours.txt").write_text(ANSWERS["predict-lag"].solution)
    assert main(["start", "ours"]) == 0
    assert main(["grade", "ours", "ours.txt"]) == 0
