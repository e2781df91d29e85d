"""The examples in docs/testing.md pass as they are printed, each section in its own pytest."""

from __future__ import annotations

import re

import pytest

from tests.support import ROOT
from tests.testing.conftest import RunPytest

SECTIONS = {
    section.partition("\n")[0]: "\n\n".join(blocks)
    for section in re.split(r"(?m)^## ", (ROOT / "docs/testing.md").read_text())
    if (blocks := re.findall(r"(?ms)^```python\n(.*?)^```", section))
}
FRAMEWORKS = ("Django", "FastAPI", "Celery", "rq")


def assert_all_pass(run_pytest: RunPytest, source: str, *options: str) -> None:
    assert f" {source.count('def test_')} passed" in run_pytest(source, *options).stdout


@pytest.mark.slow
def test_examples_without_a_framework(run_pytest: RunPytest) -> None:
    readme = re.findall(r"(?ms)^```python\n(.*?)^```", (ROOT / "README.md").read_text())
    sources = [source for title, source in SECTIONS.items() if title not in FRAMEWORKS]
    assert_all_pass(run_pytest, "\n\n".join([*sources, *readme]))


@pytest.mark.slow
@pytest.mark.parametrize("framework", FRAMEWORKS)
def test_example_of_a_framework(run_pytest: RunPytest, framework: str) -> None:
    pytest.importorskip(framework.lower(), reason="make test-all installs it")
    assert_all_pass(run_pytest, SECTIONS[framework], "-W", "default")  # their warnings are not ours
