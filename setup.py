"""The list of packages. Everything else is in pyproject.toml."""

import sys
import sysconfig
from pathlib import Path

from setuptools import find_packages, setup

if sys.version_info < (3, 14):
    sys.exit(
        f"pyredis needs Python 3.14 or newer; this is Python {sysconfig.get_python_version()}."
    )

# The folders sentinel/ and cluster/ are installed inside pyredis (package-dir in pyproject.toml).
PACKAGES = sorted(
    {
        name if name.startswith("pyredis") else f"pyredis.{name}"
        for name in find_packages(include=["pyredis*", "sentinel*", "cluster*"])
    }
)
if Path("deploy").is_dir():  # for `pyredis up --production`; the container image does without
    PACKAGES.append("pyredis.deploy")

setup(packages=PACKAGES)
