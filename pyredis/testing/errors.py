"""The errors that ``pyredis.testing`` raises when a test does not do what it means to."""

from __future__ import annotations

import importlib
from types import ModuleType


class UsageError(Exception):
    """A test asked for something impossible, such as a client of a closed server."""


class MissedFault(AssertionError):
    """A fault never fired, so the test has not shown how the program copes with it."""


def require(module: str, purpose: str) -> ModuleType:
    """Import an optional dependency. If it is missing, raise ImportError with what to install."""
    try:
        return importlib.import_module(module)
    except ModuleNotFoundError as error:
        package = module.partition(".")[0]
        if (error.name or "").partition(".")[0] != package:
            raise
        name = package.replace("_", "-")
        raise ModuleNotFoundError(
            f"{purpose} needs the package {package}: run pip install {name}.", name=package
        ) from None
