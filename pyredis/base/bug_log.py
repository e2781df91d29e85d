"""Logging of unexpected exceptions (bugs in the server), after which the server keeps running.

A failure affects only the client or job concerned, so it can recur in every event loop iteration
and fill the disk with tracebacks. ``BugLog`` logs the full traceback once, and after that a repeat
count at most once per minute.

An exception message may quote client data (``KeyError: b'name:of:a:key'``). With
``hide-user-data-from-log``, only code locations and exception types are logged.
"""

import re
import sys
import traceback
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, NamedTuple

BUG_REPORT: Final = "=== BUG REPORT:"
"""The marker of an unexpected exception in the log, by which other processes find it."""

_FIRST_REPORT: Final = "{what} failed{detail}: {exception}"  # for both writing and reading the log
_REPEAT_INTERVAL_NS: Final = 60_000_000_000


class BugReport(NamedTuple):
    """A bug or an inconsistency that a server has logged."""

    summary: str  # the first line of the report
    replicated_command: str  # the name of the primary's command that has failed here, or ""
    error: BaseException | None  # None for an inconsistency, and for a count of repeats


@dataclass(slots=True, eq=False, repr=False)
class _Repeats:
    """When a failure was last logged, and how often it has occurred since."""

    logged_ns: int
    count: int = 0


class BugLog:
    """The rate-limited log of one server's unexpected exceptions."""

    def __init__(
        self, log: Callable[[str], None], hides: Callable[[], bool], clock_ns: Callable[[], int]
    ) -> None:
        """``log`` writes a warning, and ``hides`` says whether to omit user data."""
        self.observers: list[Callable[[BugReport], None]] = []
        """Callbacks that get each report. The simulator fails the run."""
        self._log = log
        self._hides = hides
        self._clock_ns = clock_ns
        self._reported: dict[tuple[str, type[BaseException], str], _Repeats] = {}

    def report(self, what: str, detail: str = "", error: BaseException | None = None) -> None:
        """Log that the job ``what`` failed with ``error`` (default: the exception being handled).

        Failures count as repeats if job, exception type and code location match. ``detail``, such
        as a client address, is only added to the message.
        """
        error = error or sys.exc_info()[1]
        assert error is not None
        key = what, type(error), _location(error)
        now_ns = self._clock_ns()
        repeats = self._reported.get(key)
        if repeats is None:
            self._reported[key] = _Repeats(now_ns)
            lines = traceback_lines(self._hides(), error)
            summary = _FIRST_REPORT.format(what=what, detail=detail, exception=lines[-1])
            self.log_bug(summary, *lines, error=error)
            return
        repeats.count += 1
        if now_ns - repeats.logged_ns >= _REPEAT_INTERVAL_NS:
            self._reported[key] = _Repeats(now_ns)
            self.log_bug(f"{what} failed again, {repeats.count} times since the last report")

    def log_bug(self, summary: str, *details: str, error: BaseException | None = None) -> None:
        """Log a report of an unexpected exception without a rate limit, and notify observers."""
        self.log(f"{BUG_REPORT} {summary}", *details, error=error)

    def log(
        self,
        summary: str,
        *details: str,
        replicated_command: str = "",
        error: BaseException | None = None,
    ) -> None:
        """Log a report of a bug or an inconsistency without a rate limit, and notify observers."""
        for line in (summary, *details):
            self._log(line)
        for observer in self.observers:
            observer(BugReport(summary, replicated_command, error))


def reported_exceptions(log: str) -> list[str]:
    """Return the exceptions that ``BugLog.report`` has written to the log of another process."""
    summary = _FIRST_REPORT.format(what=".*?", detail=".*?", exception="(.*)")
    return re.findall(f"{BUG_REPORT} {summary}", log)


def name_of(job: Callable[..., object]) -> str:
    """Return the name of a job for the log."""
    return getattr(getattr(job, "func", job), "__qualname__", type(job).__name__)


def traceback_lines(hidden: bool, error: BaseException | None = None) -> list[str]:
    """Return the traceback lines of ``error`` (default: the exception being handled).

    With ``hidden``, exception messages are omitted because they may contain user data. A message
    always stays one list item, even if it contains newlines.
    """
    error = error or sys.exc_info()[1]
    lines: list[str] = []
    if not hidden:
        for part in traceback.format_exception(error):
            lines += part.splitlines() if part.startswith("  ") else [part.strip("\n")]
        return lines
    while error is not None:  # follow the chain of causes
        for place in traceback.format_tb(error.__traceback__):
            lines += place.splitlines()
        lines.append(f"{type(error).__qualname__} (message hidden)")
        error = error.__cause__ or error.__context__
    return lines


def _location(error: BaseException) -> str:
    """Return the file name and line number at which an exception was raised."""
    at = error.__traceback__
    while at is not None and at.tb_next is not None:
        at = at.tb_next
    return f"{at.tb_frame.f_code.co_filename}:{at.tb_lineno}" if at is not None else ""
