"""The autograder for Gradescope works from its archive alone."""

import json
import os
import subprocess
import sys
import zipfile
from pathlib import Path
from typing import Any

import pytest

from pyredis.base import system
from pyredis.course.exercises import gradescope
from pyredis.course.exercises.library import all_exercises
from pyredis.course.exercises.marks import Sheet
from pyredis.tools.lab import main
from tests.course.exercises.answers import ANSWERS

pytestmark = pytest.mark.slow


def install(root: Path, *arguments: str) -> None:
    assert main(["grade", *arguments, "--autograder", str(root / "autograder.zip")]) == 0
    assert sys.platform == "win32" or (root / "autograder.zip").stat().st_mode & 0o077 == 0
    with zipfile.ZipFile(root / "autograder.zip") as archive:
        archive.extractall(root / "source")
        assert archive.getinfo("run_autograder").external_attr >> 16 & 0o111
        assert b"--python %d.%d " % sys.version_info[:2] in archive.read("setup.sh")
    (root / "submission").mkdir()
    users = [{"email": "ada@example.org", "id": 1, "name": "Ada"}]
    (root / "submission_metadata.json").write_text(json.dumps({"users": users}))


def results(root: Path) -> Any:
    return json.loads((root / "results/results.json").read_text())


@pytest.mark.skipif(not system.IS_LINUX, reason="Gradescope runs Linux")
def test_the_archive_grades_a_function_with_partial_credit(tmp_path: Path) -> None:
    install(tmp_path, "hash-slots-entities")
    python = tmp_path / "source/venv/bin/python"  # in place of setup.sh, which needs a network
    python.parent.mkdir(parents=True)
    python.write_text(f'#!/bin/sh\nexec "{sys.executable}" "$@"\n')
    python.chmod(0o755)
    wrong = ANSWERS["hash-slots-entities"].mistaken("empty-tag")
    (tmp_path / "submission/Mine.PY").write_text(wrong)
    environment = {**os.environ, "AUTOGRADER": str(tmp_path)}
    subprocess.run(["sh", tmp_path / "source/run_autograder"], env=environment, check=True)
    found = results(tmp_path)
    scores = [(each["score"], each["max_score"]) for each in found["tests"]]
    assert (found["score"], scores) == (3, [(0, 4), (1, 1), (0, 1), (1, 1), (1, 1)])
    assert "Empty braces" in found["tests"][2]["output"]


@pytest.mark.ci
def test_a_secret_changes_the_seeds_of_each_exercise_and_the_results_do_not_show_them() -> None:
    for exercise in all_exercises():
        one, other = (Sheet(exercise, secret=secret).close() for secret in ("one", "other"))
        assert gradescope.as_results(one) == gradescope.as_results(other), exercise.name
        drawn = [check for check in one["checks"] if check not in other["checks"]]
        assert all(2**32 < check["seed"] < 2**53 for check in drawn), exercise.name
        assert drawn or exercise.kind in ("predict", "attack"), exercise.name


def test_a_prediction_is_drawn_for_the_address_of_the_student(tmp_path: Path) -> None:
    install(tmp_path, "--personal", "predict-lag")
    gradescope.main(tmp_path)
    assert results(tmp_path)["output"].endswith("hand in again:\n\nthere is no .txt file")
    (tmp_path / "submission/predict-lag.txt").write_text("student bob@example.org\nlost 1")
    gradescope.main(tmp_path)
    assert results(tmp_path)["score"] == 0
    assert "not of ada@example.org" in results(tmp_path)["output"]
    (tmp_path / "submission_metadata.json").unlink()
    gradescope.main(tmp_path)
    assert "lost: 1 is too low" in results(tmp_path)["output"]
