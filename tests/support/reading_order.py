"""The lists of files with which the docstrings of packages give their reading order."""

import re
from pathlib import Path


def unlisted_or_missing(package: Path) -> set[Path]:
    """Return the modules that no ``__init__.py`` lists, and the listed ones that do not exist.

    Extensions have a table in the README instead, which tests/config/test_ha_extensions.py checks.
    """
    listed = {
        index.with_name(name)
        for index in package.rglob("__init__.py")
        for name in re.findall(r"(?m)^ *(\w+\.py)  ", index.read_text("utf-8"))
    }
    modules = {path for path in package.rglob("[a-z]*.py") if path.parent.name != "extensions"}
    return listed ^ modules
