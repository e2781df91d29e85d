"""The error that ``pyredis.testing`` raises when it is used incorrectly."""

from __future__ import annotations

import importlib
from types import ModuleType


class UsageError(Exception):
    """A test asked for something impossible, such as a client of a closed server."""


def require(module: str, purpose: str, requirement: str = "pyredis-server[testing]") -> ModuleType:
    """Import an optional dependency. If it is missing, raise ImportError with what to install."""
    try:
        return importlib.import_module(module)
    except ModuleNotFoundError as error:
        package = module.partition(".")[0]
        if (error.name or "").partition(".")[0] != package:
            raise
        raise ModuleNotFoundError(
            f"{purpose} needs the package {package}: run pip install '{requirement}'.", name=package
        ) from None
