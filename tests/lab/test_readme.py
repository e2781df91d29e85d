"""The examples in the lab's README and on its reference page print what is shown.

Numbers may differ, since they change with every detail of the server. ``...`` stands for any text
or any lines.
"""

import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyredis.tools.cli import main
from pyredis.tools.lab import SHIPPED
from tests.support import ROOT
from tests.support.transcripts import commands, matches_lab_output

PATHS = ROOT / "docs/reference/lab.md", SHIPPED.parent / "README.md"
PAGES = "".join(path.read_text("utf-8") for path in PATHS)
FIRST_STEPS = (SHIPPED / "first-steps.txt").read_text()


def blocks() -> Iterator[list[str]]:
    """Yield the indented blocks of both pages, without their indentation."""
    for found in re.findall(r"(?:^    .*\n)+", PAGES, re.MULTILINE):
        yield [line[4:] for line in found.splitlines()]


def run(command: str, folder: Path, capsys: pytest.CaptureFixture[str]) -> str:
    """Run a command from the README and return its output."""
    program, *arguments = shlex.split(command)
    if program == "cat":
        return (folder / arguments[0]).read_text()
    assert program == "pyredis"
    assert main(arguments, "pyredis") in (0, 1)
    return capsys.readouterr().out


@pytest.mark.slow
@pytest.mark.timeout(400)
@pytest.mark.slow
def test_the_examples_print_what_the_readme_shows(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    count = 0
    for block in blocks():
        if block[0].startswith("config "):  # the second step: lines to be added
            (tmp_path / "mine.txt").write_text("\n".join([FIRST_STEPS, *block, ""]))
        elif block[0].startswith("faults "):  # the third step: a line in place of the faults
            kept = [line for line in FIRST_STEPS.splitlines() if not line.startswith("at ")]
            (tmp_path / "chance.txt").write_text("\n".join([*kept, *block, ""]))
        for command, shown in commands("\n".join([*block, ""])):
            if "--real" in command:
                continue  # too slow here; see tests/testbed/test_run.py
            count += 1
            printed = run(command, tmp_path, capsys)
            assert matches_lab_output(shown, printed), f"{command}\n{printed}"
    assert count >= 8
