"""The manual's examples of tests pass as they are printed, each framework in its own pytest."""

import re
import tomllib
from pathlib import Path

import pytest

from tests.support import ROOT
from tests.testing.conftest import RunPytest

TEXTS = {
    section.partition("\n")[0]: section
    for page in ("testing.md", "frameworks.md")
    for section in re.split(r"(?m)^## ", (ROOT / "docs" / page).read_text())
}
SECTIONS = {
    title: "\n\n".join(blocks)
    for title, section in TEXTS.items()
    if (blocks := re.findall(r"(?ms)^```python\n(.*?)^```", section))
}
FRAMEWORKS = ("Django", "FastAPI", "Celery", "rq")


def assert_all_pass(run_pytest: RunPytest, source: str, *options: str) -> None:
    result = run_pytest(source, *options)
    assert f" {source.count('def test_')} passed" in result.stdout, result.stdout
    assert result.returncode == 0, result.stdout


@pytest.mark.slow
def test_examples_without_a_framework(run_pytest: RunPytest) -> None:
    sources = [source for title, source in SECTIONS.items() if title not in FRAMEWORKS]
    assert_all_pass(run_pytest, "\n\n".join(sources))


@pytest.mark.slow
@pytest.mark.parametrize("page", ["README.md", "docs/fault-search.md"])
def test_the_search_finds_what_a_page_shows(run_pytest: RunPytest, page: str) -> None:
    text = (ROOT / page).read_text()
    blocks = re.findall(r"(?ms)^```python\n(.*?)^```", text)
    source = "\n\n".join(block for block in blocks if "def " in block)
    output = run_pytest(source).stdout.replace("test_program.py", "test_orders.py")
    shown = re.findall(r"(?m)^(?:The test fails if|Repeat this run) .*", text)
    assert shown
    assert set(shown) <= set(output.splitlines())
    for summary in re.findall(r"(?ms)^```text\n(test_orders.py::.*?)^```", text):
        assert summary in output
    assert f" {len(shown) // 2} failed" in output.splitlines()[-1]
    assert "error" not in output.splitlines()[-1]


@pytest.mark.slow
@pytest.mark.parametrize("framework", FRAMEWORKS)
def test_example_of_a_framework(run_pytest: RunPytest, framework: str, tmp_path: Path) -> None:
    pytest.importorskip(framework.lower(), reason="needs the extra 'frameworks'")
    configuration = re.findall(r"(?ms)^```toml\n(.*?)^```", TEXTS[framework])
    (tmp_path / "pyproject.toml").write_text("".join(configuration))
    assert_all_pass(run_pytest, SECTIONS[framework], "-W", "default")  # their warnings are not ours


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
