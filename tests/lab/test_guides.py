"""The commands in the guides to the lab and the course print what is shown.

A block with ``title="NAME"`` is saved as that file. Numbers may differ from those shown.
"""

import re
import shlex
import shutil
from pathlib import Path

import pytest

from pyredis.base import system
from pyredis.lab.web.server import WebServer
from pyredis.tools.lab import main
from tests.support import ROOT
from tests.support.transcripts import code_blocks, commands, matches_lab_output

PAGES = [
    "lab.md",
    "course.md",
    "projects.md",
    pytest.param("lecturers.md", marks=pytest.mark.needs("npm")),
    "own-lessons.md",
    "own-exercises.md",
    "reference/teaching.md",
]
LESSON_PIECE = re.compile(r"(?ms)^````markdown\n(.*?)^````")


@pytest.mark.slow
@pytest.mark.timeout(400)
@pytest.mark.parametrize("page", PAGES)
def test_the_page_shows_what_happens(
    page: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def interrupt(server: WebServer) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(WebServer, "serve_forever", interrupt)
    monkeypatch.chdir(tmp_path)
    text = (ROOT / "docs" / page).read_text("utf-8")
    assert "```console" in text
    if pieces := LESSON_PIECE.findall(text):
        Path("readonly.md").write_text("\n".join(pieces), "utf-8")
    for kind, block in code_blocks(LESSON_PIECE.sub("", text)):
        if title := re.search(r'title="(.+)"', kind):
            Path(title[1]).parent.mkdir(parents=True, exist_ok=True)
            Path(title[1]).write_text(block, "utf-8")
        elif kind not in ("sh", "diff"):  # tests/course/test_assignments.py runs these
            [(command, shown)] = commands(block)
            if "--real" in command and not (system.IS_LINUX and shutil.which("redis-server")):
                continue
            assert main(shlex.split(command.removeprefix("pyredis lab "))) in (0, 1)
            printed = capsys.readouterr().out
            assert matches_lab_output(shown, printed), f"{command}\n{printed}"
