"""Stops pytest with one line if a package is missing, before hundreds of imports fail."""

import sys
import tomllib
from importlib import metadata
from pathlib import Path

from packaging.requirements import Requirement  # pytest depends on it


def missing_packages() -> list[str]:
    """Return the packages that ``make test`` would install on this system, and that are absent."""
    text = (Path(__file__).parents[1] / "pyproject.toml").read_text("utf-8")
    project = tomllib.loads(text)["project"]
    missing = []
    for line in project["dependencies"] + project["optional-dependencies"]["dev"]:
        requirement = Requirement(line)
        is_needed = requirement.marker is None or requirement.marker.evaluate()
        if is_needed and not any(metadata.distributions(name=requirement.name)):
            missing.append(requirement.name)
    return missing


def exit_unless_installed() -> None:
    """Raise SystemExit if a package is missing. For other errors, pytest prints a traceback."""
    if missing := missing_packages():
        first, *others = missing
        names = f"{first} and other packages" if others else first
        sys.exit(f'The tests need {names}. Run `make test`, or `pip install -e ".[dev]"`.')
