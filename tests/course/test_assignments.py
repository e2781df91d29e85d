"""Each experiment's change, made in a copy of the source, has the effect that its answer states."""

import ast
import re
import shlex
from pathlib import Path

import pytest

from pyredis.course.library import find_code
from pyredis.tools.lab import main
from tests.support import ROOT
from tests.support.clones import Change, changed, changed_sources, make_clone, run, sections
from tests.support.transcripts import code_blocks, commands

READING_LINES_MAX = 400

ASSIGNMENTS = sections("docs/projects.md")
ANSWERS = sections("docs/answers/assignments.md")
WEEKS = [title for title in ASSIGNMENTS if title.startswith("Week ")]
CLOSING = "To close: Measure an extension"
CHANGES = [title for title in WEEKS if "### Experiment" in ASSIGNMENTS[title]]


def change_of(title: str) -> Change:
    """Return an experiment's change, after checking that it fits the function that it names."""
    [(function, file)] = re.findall(r"\*\*Change\*\* `(\w+)` in `(.*?)`", ASSIGNMENTS[title])
    change = Change.from_diff(file, function, dict(code_blocks(ASSIGNMENTS[title]))["diff"])
    assert changed_sources([change])
    return change


def runs_of(title: str) -> dict[str, str]:
    """Return the output that the answer shows, by command."""
    return dict(commands(dict(code_blocks(ANSWERS[title]))["console"]))


def reading_lines(title: str) -> int:
    """Count the lines of whole files, and of single functions with the text atop their files."""
    [paragraph] = re.findall(r"(?s)\*\*Read\*\*.*?\n\n", ASSIGNMENTS[title])
    texts = set()
    for name, file in re.findall(r"\[([^]]*)\]\(\.\./(\S*\.py)\)", paragraph):
        source = (ROOT / file).read_text("utf-8")
        if name.endswith(".py"):
            texts.add(source)
        else:
            texts.add(ast.get_docstring(ast.parse(source)))
            installed = "pyredis/" + file.removeprefix("pyredis/")
            texts.add(find_code(f"{installed}::{name.strip('`')}")["text"])
    return sum(len(text.splitlines()) for text in texts)


@pytest.fixture(scope="module")
def clone(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return make_clone(tmp_path_factory.mktemp("clone"))


def shows(shown: str, printed: str) -> bool:
    """Compare the words and numbers, however the lines are wrapped and aligned."""
    parts = ("".join(part.split()) for part in shown.split("..."))
    return bool(re.fullmatch(".*".join(map(re.escape, parts)), "".join(printed.split())))


@pytest.mark.parametrize("week", range(1, 7))
def test_each_week_has_a_short_reading_and_a_change(week: int) -> None:
    titles = [title for title in WEEKS if title.startswith(f"Week {week}:")]
    assert 0 < sum(map(reading_lines, titles)) <= READING_LINES_MAX
    plan = (ROOT / "docs/reference/teaching.md").read_text("utf-8")
    assert plan.count(f"(../projects.md#week-{week}-") == len(titles)
    for title in titles:
        if title in CHANGES:
            assert f"(../{change_of(title).file})" in ASSIGNMENTS[title]
        else:
            assert "### Task" in ASSIGNMENTS[title]


@pytest.mark.parametrize("title", [*CHANGES, CLOSING])
def test_the_answer_has_the_commands_of_the_assignment(title: str) -> None:
    experiment, _, _ = ASSIGNMENTS[title].partition("### Task")
    assert list(runs_of(title)) == dict(code_blocks(experiment))["sh"].splitlines()


@pytest.mark.slow
@pytest.mark.unix("the copy has symbolic links")
@pytest.mark.parametrize("title", CHANGES)
def test_the_change_has_the_stated_effect(
    title: str, clone: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for command, shown in runs_of(title).items():
        assert main(shlex.split(command.removeprefix("python -m pyredis lab "))) == 0
        assert "DIFFERS" not in capsys.readouterr().out
        with changed(clone, change_of(title)):
            printed = run(clone, command)
        assert shows(shown, printed), printed


@pytest.mark.slow
def test_the_extension_has_the_stated_gain_and_harm() -> None:
    for command, shown in runs_of(CLOSING).items():
        printed = run(ROOT, command)
        assert shows(shown, printed), printed


@pytest.mark.slow
@pytest.mark.unix("the copy has symbolic links")
@pytest.mark.parametrize("title", CHANGES)
def test_an_exception_names_the_changed_file_and_line(title: str, clone: Path) -> None:
    file, function, old, _ = change_of(title)
    last = old.splitlines(keepends=True)[-1]
    mistake = re.sub(r"\S.*", "misspelled", last)
    with changed(clone, Change(file, function, old, old.replace(last, mistake + last))):
        lines = (clone / file).read_text("utf-8").splitlines(keepends=True)
        printed = run(clone, next(iter(runs_of(title))))
    assert f'{file}", line {lines.index(mistake) + 1}' in printed


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "difference"),
    [
        ("lesson/12/two --without quorum", "expect c1: CLUSTER INFO contains cluster_slots_fail:0"),
        ("lesson/4/slow --set appendfsync=no", "expected w1.acked == 200, found 800"),
        ("lesson/7/reachable", "has the option --without dead-voters"),
    ],
)
def test_other_options_than_the_lessons_show_their_difference(
    arguments: str, difference: str, capsys: pytest.CaptureFixture[str]
) -> None:
    main(["run", "--no-causes", *arguments.split()])
    assert shows(f"... DIFFERS ... {difference} ...", capsys.readouterr().out)
