"""Polling for a condition, with a timeout."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

POLL_S: Final = 0.02


class WaitTimeoutError(Exception):
    """A condition did not become true in time.

    This is not a TimeoutError, so that code that handles socket errors does not swallow it.
    """


def wait_until(
    condition: Callable[[], object], timeout_s: float = 20, what: str = "", poll_s: float = POLL_S
) -> None:
    """Call ``condition`` every ``poll_s`` seconds until it returns a true value.

    Raises WaitTimeoutError after ``timeout_s``. ``what`` states the condition for its message.
    """
    deadline_s = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline_s:
            what = what or getattr(condition, "__name__", "the condition is met")
            raise WaitTimeoutError(f"Timed out after {timeout_s:g} seconds, waiting until {what}")
        time.sleep(poll_s)
