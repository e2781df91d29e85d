"""The manual's examples of tests pass as they are printed, each framework in its own pytest."""

import re
import tomllib
from pathlib import Path

import pytest

from tests.support import ROOT
from tests.support.transcripts import Shell, code_blocks, run_page
from tests.testing.conftest import RunPytest

RECIPES = re.split(r"(?m)^## ", (ROOT / "docs/frameworks.md").read_text("utf-8"))[1:]
FRAMEWORKS = dict(zip(("django", "fastapi", "celery", "rq"), RECIPES, strict=True))


@pytest.mark.needs("bash")
@pytest.mark.timeout(200)
@pytest.mark.parametrize("page", ["testing.md", "testing-failovers.md", "reference/testing.md"])
def test_examples_without_a_framework(page: str, tmp_path: Path) -> None:
    """The page's commands print what it shows, and the tests that no command names pass."""
    text = (ROOT / "docs" / page).read_text("utf-8")
    run_page(text, tmp_path)
    command_lines = "".join(re.findall(r"(?m)^\$ .*", text))
    others = [path for path in tmp_path.glob("test_*.py") if path.stem not in command_lines]
    count = sum(path.read_text("utf-8").count("def test_") for path in others)
    with Shell(tmp_path) as shell:
        names = " ".join(path.name for path in others)
        shell.run(f"pytest -q {names}", f"...\n{count} passed in ...\n")


@pytest.mark.slow
@pytest.mark.parametrize("framework", FRAMEWORKS)
def test_example_of_a_framework(run_pytest: RunPytest, framework: str, tmp_path: Path) -> None:
    pytest.importorskip(framework, reason="needs the extra 'frameworks'")
    blocks = dict(code_blocks(FRAMEWORKS[framework]))
    (tmp_path / "pyproject.toml").write_text(blocks.get("toml", ""))
    result = run_pytest(blocks["python"], "-W", "default")  # their warnings are not ours
    assert f" {blocks['python'].count('def test_')} passed" in result.stdout, result.stdout
    assert result.returncode == 0, result.stdout


def test_the_declaration_of_a_dependency_names_the_project_and_its_extras() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    (block,) = re.findall(
        r"(?ms)^```toml\n(.*?)^```", (ROOT / "docs/install.md").read_text("utf-8")
    )
    declared = tomllib.loads(block)
    for line in (declared["project"]["dependencies"][0], declared["dependency-groups"]["test"][0]):
        name, extra = re.findall(r"^(.+)\[(.+)\] @ ", line)[0]
        assert name == project["name"]
        assert extra in project["optional-dependencies"]
