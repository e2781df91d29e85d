"""The commands of the README and of the manual work, and print what the pages show."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from pyredis.local import free_port
from tests.support import ROOT
from tests.support.transcripts import (
    Shell,
    code_blocks,
    commands,
    matches,
    matches_lab_output,
    run_page,
)

# The pages that have transcripts, with the programs that they need.
TRANSCRIPTS = {
    "tutorial-run.md": (),
    "tutorial-test.md": (),
    "fault-search.md": (),
    "reference/differences.md": (),
    "restart.md": (),
    "defaults.md": (),
    "switch.md": ("redis-server",),
    "tools.md": ("curl",),
    "one-server.md": ("openssl",),
    "migrate.md": ("redis-server",),
}


@pytest.mark.parametrize(
    "name",
    [
        pytest.param(name, marks=pytest.mark.needs("bash", *TRANSCRIPTS[name]))
        for name in TRANSCRIPTS
    ],
)
def test_transcripts(name: str, tmp_path: Path) -> None:
    (tmp_path / "deploy").symlink_to(ROOT / "deploy")
    assert run_page((ROOT / "docs" / name).read_text("utf-8"), tmp_path) >= 3


@pytest.mark.parametrize(
    "name",
    [
        pytest.param("install.md", marks=pytest.mark.needs("bash")),
        pytest.param("containers.md", marks=pytest.mark.needs("bash")),
        pytest.param("reference/tools.md", marks=pytest.mark.needs("bash", "promtool")),
    ],
)
def test_the_only_transcript_of_a_page(name: str, tmp_path: Path) -> None:
    """Other tests read the remaining blocks of these pages, which install or need Docker."""
    (tmp_path / "deploy").symlink_to(ROOT / "deploy")
    blocks = code_blocks((ROOT / "docs" / name).read_text("utf-8"))
    [transcript] = [block for kind, block in blocks if kind == "console"]
    assert run_page(f"```console\n{transcript}```", tmp_path) >= 1


def test_other_output_does_not_match() -> None:
    assert matches("a\n...\nc ...\n", "a\nb\nb\nc d\n")
    assert not matches("a\n...\nc\n", "a\nb\n")
    assert not matches("OK\n", "not OK\n")
    assert not matches("in 1.5 s\n", "in 20 s\n")
    assert matches_lab_output("in 1.5 s\n", "in 20 s\n")
    assert not matches_lab_output("a...\n", "a\nb\n")


def test_every_page_with_code_is_read_by_a_test() -> None:
    sources = [path for top in ("tests", "compat") for path in (ROOT / top).rglob("*.py")]
    code = "".join(path.read_text("utf-8") for path in sources)
    for page in (ROOT / "docs").glob("*.md"):
        if re.search(r"(?m)^```|\n\n    \$? ?\w", page.read_text("utf-8")):
            assert re.search(rf'["/]{page.name}"', code), page.name


@pytest.mark.needs("git", "make", "bash")
@pytest.mark.timeout(400)
def test_readme_in_a_fresh_copy(tmp_path: Path, tmp_path_factory: pytest.TempPathFactory) -> None:
    files = subprocess.run(["git", "ls-files"], cwd=ROOT, capture_output=True, text=True).stdout
    if not files:
        pytest.skip("this is not a Git checkout")
    for name in files.splitlines():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, tmp_path / name, follow_symlinks=False)
    text = (ROOT / "README.md").read_text()
    blocks = [block for _, block in code_blocks(text)]
    start, tests, install, test, run_test, group, scenario, lab = blocks
    assert f"step {tests.strip()} " in (ROOT / ".ci/run").read_text()
    port = free_port()
    project = tmp_path_factory.mktemp("project")
    (project / "test_session.py").write_text(test)
    (project / "partition.txt").write_text(scenario)
    activate = f"source .venv/bin/activate && cd {project} && "
    # The variables of the make that runs this test must not reach the one that it starts.
    with Shell(tmp_path, PYTHONPATH="", MAKEFLAGS="", ARGS="", TMPDIR=str(tmp_path)) as shell:
        shell.run("make .venv/.run")  # so that the installation does not count as a slow start
        shell.run(activate + install.replace("/path/to/pyredis", str(tmp_path)))
        for command, shown in commands(run_test + lab):
            shell.run(activate + command, shown)
        assert (project / "partition.html").stat().st_size > 100_000
        try:
            for command, shown in commands(group):  # On real processes, the times vary.
                shell.run(activate + command, re.sub(r"[\d.]+ m?s\b|\d", "...", shown))
        finally:
            shell.run(".venv/bin/pyredis up stop || true")
        shell.run(f"{start.strip()} PORT={port} &")
        shell.run(f".venv/bin/pyredis cli -p {port} PING", "PONG\n")
