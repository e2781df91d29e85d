"""The sections of the page "Running it today", as far as their programs are installed."""

from __future__ import annotations

import shutil

import pytest

from compat import today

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
