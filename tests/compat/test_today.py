"""The sections of the page "Running it today", as far as their programs are installed."""

from __future__ import annotations

import re
import shutil

import pytest

from compat import today
from compat.omissions import NOT_IN_REDIS
from pyredis.config.config import Config

SECTIONS = today.sections()


@pytest.mark.slow
@pytest.mark.parametrize("section", SECTIONS, ids=lambda section: section.title)
def test_a_section_does_what_it_says(section: today.Section) -> None:
    missing = {name for name in section.programs if shutil.which(name) is None}
    if missing or "pytest" in section.programs:  # pytest needs a plugin: use python -m compat.today
        pytest.skip(f"not installed: {', '.join(missing) or 'pytest-redis'}")
    today.run(section)


def test_every_file_is_used() -> None:
    shown = "\n".join(line for section in SECTIONS for line in section.lines)
    for path in filter(today.Path.is_file, today.EXAMPLES.rglob("*")):
        if path.is_relative_to(today.EXAMPLES / "shop"):
            continue  # it has a README of its own, and tests/test_shop.py runs it
        includes = "".join(each.read_text() for each in path.parent.glob("*.conf"))
        assert path.name in shown or path.name in includes or path.name == "README.md", path


def test_table_of_pyredis_directives_is_complete() -> None:
    text = (today.EXAMPLES / "README.md").read_text()
    rows = dict(re.findall(r"^\| `([a-z -]+)` \| (\S+) \|", text, re.M))
    config = Config()
    expected = {name: config.show(name) or "none" for name in NOT_IN_REDIS["pyredis"].split()}
    assert rows == expected, "Add the directive and its default to the table in examples/README.md."
