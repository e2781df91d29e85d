"""Helpers that skip a test on a system that lacks what it uses."""

import importlib
import os
import sys
from typing import Any, NoReturn

import pytest


class _Absent:
    def __init__(self, name: str) -> None:
        self._name = name

    def __getattr__(self, attribute: str) -> NoReturn:
        if attribute.startswith("_"):  # pytest inspects all globals of a test module
            raise AttributeError(attribute)
        pytest.skip(f"needs Unix: uses {self._name}.{attribute}")


def unix_module(name: str) -> Any:
    """Import a module. On Windows, return an object that skips the tests that use it instead."""
    return _Absent(name) if sys.platform == "win32" else importlib.import_module(name)


def descriptors() -> int:
    """Return the number of open file descriptors of this process."""
    if sys.platform == "win32":
        pytest.skip("needs Unix: counts file descriptors")
    return len(os.listdir("/dev/fd"))
