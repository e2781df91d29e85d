"""The comparison of instruction counts: its verdict, its errors, and that it sees a slower GET."""

import re
import subprocess
from pathlib import Path

import pytest

from bench.instructions import versions
from bench.instructions.__main__ import LIMIT_PERCENT, count_section, main, report
from bench.instructions.processes import MeasurementError, Version
from bench.instructions.sections import SECTIONS
from tests.support import ROOT

pytestmark = pytest.mark.linux("valgrind")

Capture = pytest.CaptureFixture[str]


@pytest.mark.parametrize(("count", "passes"), [(500, True), (1030, True), (1031, False)])
def test_one_row_above_the_limit_fails(count: int, passes: bool, capsys: Capture) -> None:
    before, after = {"GET": 1000, "SET": 1000}, {"GET": count, "SET": 100}
    assert report("abc", before, after, LIMIT_PERCENT) is passes
    assert ("SLOWER by 3.10 %: GET" in capsys.readouterr().out) is not passes


def error_of(arguments: list[str], capsys: Capture) -> str:
    with pytest.raises(SystemExit) as raised:
        main(arguments)
    assert raised.value.code == 2
    return capsys.readouterr().err


def test_without_valgrind_the_command_says_what_to_install(
    monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    monkeypatch.setenv("PATH", "")
    assert "apt-get install valgrind" in error_of([], capsys)


@pytest.mark.parametrize("limit", ["nan", "inf", "-1"])
def test_a_meaningless_limit_is_refused(limit: str, capsys: Capture) -> None:
    assert "--limit must be" in error_of([f"--limit={limit}"], capsys)


@pytest.mark.needs("valgrind", "git")
def test_an_unknown_commit_is_refused(capsys: Capture) -> None:
    assert "Cannot read the commit no-such-branch" in error_of(["no-such-branch"], capsys)


def test_the_baseline_is_a_hash_and_not_a_name_that_moves() -> None:
    assert re.fullmatch("[0-9a-f]{40}", versions.baseline())


@pytest.mark.ci
@pytest.mark.slow
@pytest.mark.parametrize("name", SECTIONS)
def test_each_section_does_its_work_under_stopped_clocks(name: str) -> None:
    assert dict(SECTIONS[name](Version("checkout", ROOT, is_counted=False)))


@pytest.mark.slow
@pytest.mark.parametrize("name", ["requests", "testing"])
def test_a_version_that_cannot_run_is_reported_with_its_log(name: str, tmp_path: Path) -> None:
    (tmp_path / "pyredis").mkdir()
    (tmp_path / "pyredis/__init__.py").write_text("1 / 0")
    with pytest.raises(MeasurementError, match=f"abc cannot run the section {name}") as raised:
        count_section(name, Version("abc", tmp_path))
    assert "ZeroDivisionError" in str(raised.value)


@pytest.mark.slow
def test_the_installed_package_cannot_stand_in_for_a_version(tmp_path: Path) -> None:
    with pytest.raises(MeasurementError, match="belongs to another version"):
        count_section("rdb", Version("empty", tmp_path))


@pytest.mark.needs("valgrind", "git")
@pytest.mark.timeout(600)
def test_a_slower_get_fails_its_row_and_no_other(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    versions.copy_checkout(tmp_path)
    git = ["git", "-c", "user.name=test", "-c", "user.email=", "-c", "commit.gpgsign=false"]
    for command in ("init", "add .", "commit --message=baseline"):
        subprocess.run([*git, *command.split()], cwd=tmp_path, check=True, capture_output=True)
    monkeypatch.setattr(versions, "ROOT", tmp_path)
    strings = tmp_path / "pyredis/commands/data/strings.py"
    docstring = '"""Returns the string value of a key."""\n'
    waste = "    key.upper().lower().upper()\n"  # about 5 % of a GET in a pipeline
    strings.write_text(strings.read_text().replace(docstring, docstring + waste))

    assert main(["HEAD", "--only", "requests"]) == 1
    assert re.findall("SLOWER .*: (.*)", capsys.readouterr().out) == ["GET"]
