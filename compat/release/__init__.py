"""Checks that pyredis installs and works elsewhere. They use uv, from the extra ``release``.

- ``dist.py``: builds the sdist and the wheel, and checks them
- ``wheels.py``: checks that no common platform needs a compiler
- ``versions.py``: runs the tests with another Python and other versions of the dependencies
- ``like_macos.py``: makes a Python on Linux resemble one on macOS
"""

import sys
import tomllib
from typing import Final

from compat.environments import ROOT

PROJECT: Final = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
UV: Final = (sys.executable, "-m", "uv", "--quiet")


def requirements(*extras: str) -> list[str]:
    """Return the dependencies of pyredis with those of these extras."""
    optional = PROJECT["optional-dependencies"]
    return [*PROJECT["dependencies"], *(each for name in extras for each in optional[name])]
