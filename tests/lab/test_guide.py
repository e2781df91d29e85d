"""The commands in the lab's guide print what is shown."""

import re
import shlex
from pathlib import Path

import pytest

from pyredis.lab.web.server import WebServer
from pyredis.tools.lab import main
from tests.support import ROOT
from tests.support.transcripts import matches_lab_output

GUIDE = (ROOT / "docs/lab.md").read_text("utf-8")
(SCENARIO,) = re.findall(r"(?ms)^```text\n(.*?)^```", GUIDE)
SESSIONS = [
    pytest.param(command, shown, id=command, marks=[pytest.mark.needs("npm")] * ("site" in command))
    for command, shown in re.findall(r"(?ms)^```console\n\$ pyredis lab (.*?)\n(.*?)^```", GUIDE)
]


@pytest.mark.slow
@pytest.mark.parametrize(("command", "shown"), SESSIONS)
def test_command_prints_what_the_guide_shows(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    command: str,
    shown: str,
) -> None:
    def interrupt(server: WebServer) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(WebServer, "serve_forever", interrupt)
    monkeypatch.chdir(tmp_path)
    Path("crash.txt").write_text(SCENARIO)
    assert main(shlex.split(command)) == 0
    printed = capsys.readouterr().out
    assert matches_lab_output(shown, printed), printed
