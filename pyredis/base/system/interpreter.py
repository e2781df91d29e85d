"""The command line and the environment of every Python process that pyredis starts.

With ``-m`` or ``-c``, Python searches the current folder for modules before its own library. A file
named queue.py would then run in our child, even if another user has put it into a shared folder.
"""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Iterator, Mapping
from typing import Final

import pyredis

_SAFE_PATH: Final = "PYTHONSAFEPATH"  # has the effect of the option -P


def python_command(*arguments: str) -> tuple[str, ...]:
    """Return the command that runs this Python with ``arguments``, such as "-m", "pyredis".

    That process searches neither the current folder nor the folder of its script for modules.
    """
    return (sys.executable, "-P", *arguments)


def child_environment(variables: Mapping[str, str]) -> dict[str, str]:
    """Return our environment with more variables. A child imports this very copy of pyredis."""
    inherited = os.environ.get("PYTHONPATH", "").split(os.pathsep)
    paths = [os.path.dirname(os.path.dirname(pyredis.__file__)), *filter(None, inherited)]
    return {**os.environ, "PYTHONPATH": os.pathsep.join(map(os.path.abspath, paths)), **variables}


@contextlib.contextmanager
def safe_path() -> Iterator[None]:
    """Protect the children of ``multiprocessing``, which builds their command lines itself."""
    if os.environ.get(_SAFE_PATH):
        yield
        return
    os.environ[_SAFE_PATH] = "1"
    try:
        yield
    finally:
        del os.environ[_SAFE_PATH]
