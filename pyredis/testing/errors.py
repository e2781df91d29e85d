"""The errors that ``pyredis.testing`` raises when a test does not do what it means to."""

from __future__ import annotations

from collections.abc import Sequence
from importlib import import_module
from types import ModuleType
from typing import Final, Protocol

from pyredis.base.starting import load


class PendingFault(Protocol):
    """What the end of a test needs to know of a fault. ``CheckedFault`` implements it."""

    owner: object

    def dismiss(self) -> None:
        """Remove the fault from ``UNCHECKED``."""

    def error_to_raise(self, *, ignore_missed: bool) -> BaseException | None:
        """Return the exception with which the fault fails the test, if any."""


UNCHECKED: Final[dict[PendingFault, None]] = {}
"""The faults of this process that may still fail a test, oldest first."""

_EXTRAS: Final = {"time_machine": "testing", "trustme": "tls"}
"""The packages that the server itself needs, and the extra that installs each."""


class UsageError(Exception):
    """A test asked for something impossible, such as a client of a closed server."""


class MissedFault(AssertionError):
    """A fault never fired, so the test has not shown how the program copes with it."""


def check_faults(owner: object = None, *, ignore_missed: bool = False) -> None:
    """Check the pending faults of one owner, or by default of all owners; see ``check_each``."""
    __tracebackhide__ = True
    faults = [each for each in list(UNCHECKED) if owner is None or each.owner is owner]
    check_each(faults, ignore_missed=ignore_missed)


def check_each(faults: Sequence[PendingFault], *, ignore_missed: bool = False) -> None:
    """Check some faults for the last time.

    ``ignore_missed`` is for a test that has already failed: an action may be the cause of that
    failure, but a fault that never fired is not.

    Raises MissedFault for a fault that has not fired, or the exception of its action or ``where``.
    """
    __tracebackhide__ = True
    for fault in faults:
        fault.dismiss()
    for fault in faults:
        if error := fault.error_to_raise(ignore_missed=ignore_missed):
            raise error


def require(module: str, purpose: str) -> ModuleType:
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
