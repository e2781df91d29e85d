"""The sections of ``examples/README.md`` do what they say."""

import os
from pathlib import Path

import pytest

from compat import examples
from compat.environments import python_environment

SECTIONS = examples.sections()
CASES = [
    pytest.param(each, id=each.title, marks=pytest.mark.needs(*each.programs - {"pytest"}))
    for each in SECTIONS
]


@pytest.mark.slow
@pytest.mark.parametrize("section", CASES)
def test_a_section_does_what_it_says(section: examples.Section) -> None:
    path = os.environ["PATH"]
    if "pytest" in section.programs:
        python = python_environment("pytest-redis", ["pytest", "pytest-redis"])
        path = f"{python.parent}{os.pathsep}{path}"
    examples.run(section, path)


def test_every_file_is_used() -> None:
    shown = "\n".join(line for section in SECTIONS for line in section.lines)
    for path in filter(Path.is_file, examples.EXAMPLES.rglob("*")):
        if path.is_relative_to(examples.EXAMPLES / "shop"):
            continue  # it has a README of its own, and tests/test_shop.py runs it
        includes = "".join(each.read_text() for each in path.parent.glob("*.conf"))
        assert path.name in shown or path.name in includes or path.name == "README.md", path
