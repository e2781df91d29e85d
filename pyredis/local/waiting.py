"""Polling for a condition, with a timeout."""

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
    """Call a function repeatedly until it returns a true value.

    Args:
        condition: A function without arguments. Its exceptions are not caught.
        timeout_s: How long to wait, in seconds.
        what: The condition in words, for the error message; by default the function's name.
        poll_s: The pause between two calls, in seconds.

    Raises:
        WaitTimeoutError: The condition is still false after ``timeout_s``.
    """
    deadline_s = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline_s:
            what = what or getattr(condition, "__name__", "the condition is met")
            raise WaitTimeoutError(f"Timed out after {timeout_s:g} seconds, waiting until {what}")
        time.sleep(poll_s)
