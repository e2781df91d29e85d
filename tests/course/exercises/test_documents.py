"""The files and commands in the guides work as shown, and a course can add exercises."""

import re
import shlex
import shutil
from pathlib import Path

import pytest

from pyredis.base import system
from pyredis.course.exercises.library import CATALOG
from pyredis.tools.lab import main
from tests.course.exercises.answers import ANSWERS
from tests.support import ROOT
from tests.support.transcripts import commands, matches_lab_output

BLOCK = re.compile(r'^```(\w+)(?: title="(.*?)")?\n(.*?)^```', re.MULTILINE | re.DOTALL)


@pytest.mark.slow
@pytest.mark.parametrize(
    "names", [("exercises.md",), ("lecturers.md", "own-exercises.md")], ids=" ".join
)
@pytest.mark.slow
def test_the_guide_shows_what_happens(
    names: tuple[str, ...],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.chdir(tmp_path)
    blocks = BLOCK.findall("".join((ROOT / "docs" / name).read_text("utf-8") for name in names))
    assert len(blocks) > 5
    for language, file, text in blocks:
        if file:
            Path(file).parent.mkdir(parents=True, exist_ok=True)
            Path(file).write_text(text)
            continue
        assert language == "console"
        [(command, shown)] = commands(text)
        if "--real" in command and not (system.IS_LINUX and shutil.which("redis-server")):
            continue
        assert main(shlex.split(command.removeprefix("pyredis lab "))) in (0, 1)
        printed = capsys.readouterr().out
        assert matches_lab_output(shown, printed), f"{command}\n{printed}"


def test_the_plan_for_a_term_has_every_exercise_and_only_existing_pitfalls() -> None:
    rows = re.findall(r"(?m)^\| \d+ \|.*", (ROOT / "docs/lecturers.md").read_text("utf-8"))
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
