"""The errors that ``pyredis.testing`` raises when a test does not do what it means to."""

from __future__ import annotations

from importlib import import_module
from typing import Any, Final

from pyredis.base.starting import load

UNCHECKED: Final[dict[Any, None]] = {}
"""Each ``CheckedFault`` of this process that may still fail a test."""

_EXTRAS: Final = {"time_machine": "testing", "trustme": "tls"}
"""The packages that the server itself needs, and the extra that installs each."""


class UsageError(Exception):
    """A test asked for something impossible, such as a client of a closed server."""


class MissedFault(AssertionError):
    """A fault never fired, so the test has not shown how the program copes with it."""


def check_faults(owner: object = None, *, quietly: bool = False) -> None:
    """Raise MissedFault for a fault of this owner, or of any, that has not fired.

    Also raises the exception of an action. Each fault is judged once. ``quietly`` is for a test
    that has failed already: a missed fault is not the cause of that, but an action may be.
    """
    __tracebackhide__ = True
    judge([each for each in list(UNCHECKED) if owner in (None, each.owner)], quietly)


def judge(faults: list[Any], quietly: bool) -> None:
    """Do what ``check_faults`` does, for these faults."""
    __tracebackhide__ = True
    for fault in faults:
        fault.dismiss()
    for fault in faults:
        fault._update()
        if problem := fault.failure if quietly else fault.problem():
            raise problem


def require(module: str, purpose: str) -> Any:
    """Import an optional dependency. If it is missing, raise ImportError with what to install."""
    try:
        return load(module) if module in _EXTRAS else import_module(module)
    except ModuleNotFoundError as error:
        package = module.partition(".")[0]
        if (error.name or "").partition(".")[0] != package:
            raise
        extra = f", of the extra {_EXTRAS[package]!r}" if package in _EXTRAS else ""
        advice = f"run pip install {package.replace('_', '-')}"
        raise ModuleNotFoundError(
            f"{purpose} needs the package {package}{extra}: {advice}.", name=package
        ) from None
