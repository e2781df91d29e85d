"""The command line and the environment of every Python process that pyredis starts.

With ``-m`` or ``-c``, Python searches the current folder for modules before its own library. A file
named queue.py would then run in the child, even if another user has put it into a shared folder.
"""

import contextlib
import os
import sys
from collections.abc import Iterator, Mapping
from typing import Final

import pyredis

_SAFE_PATH: Final = "PYTHONSAFEPATH"  # has the effect of the option -P
_ROOT: Final = os.path.dirname(os.path.dirname(os.path.abspath(pyredis.__file__)))
"""The folder that contains this copy of pyredis: site-packages, or a checkout."""


def python_command(*arguments: str) -> tuple[str, ...]:
    """Return the command that runs this Python with ``arguments``, such as "-m", "pyredis".

    That process searches neither the current folder nor the folder of its script for modules.
    """
    return (sys.executable, "-P", *arguments)


def child_environment(variables: Mapping[str, str]) -> dict[str, str]:
    """Return the environment with more variables, so that a child imports this copy of pyredis."""
    inherited = os.environ.get("PYTHONPATH", "").split(os.pathsep)
    paths = [os.path.abspath(folder) for folder in inherited if folder]
    # An editable installation finds pyredis without searching the checkout, and so will the child.
    if _ROOT in map(os.path.abspath, sys.path):
        paths.insert(0, _ROOT)
    return {**os.environ, "PYTHONPATH": os.pathsep.join(paths), **variables}


def child_module_path() -> list[str]:
    """Return ``sys.path`` for a child that must find the packages that this process finds.

    The paths are absolute, since a server enters its data folder. The current folder is left out,
    unless pyredis itself is there. The standard library comes first: pytest puts the folders of
    tests before it, but only after it has imported modules that a child has yet to import.
    """
    paths = [os.path.abspath(folder) for folder in sys.path]
    paths = [folder for folder in paths if folder == _ROOT or not _is_current_folder(folder)]
    return sorted(paths, key=lambda folder: not _is_standard_library(folder))


def _is_current_folder(path: str) -> bool:
    return os.path.isdir(path) and os.path.samefile(path, os.curdir)


def _is_standard_library(path: str) -> bool:
    has_compiled_modules = os.path.basename(path) in ("lib-dynload", "DLLs")
    return has_compiled_modules or path == os.path.dirname(os.path.abspath(contextlib.__file__))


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
