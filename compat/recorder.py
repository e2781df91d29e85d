"""A pytest plugin that records each test's outcome as soon as it is known.

It runs in the environment of the third-party test suite, so it uses only the standard library. It
appends one JSON line per test to the file named by ``COMPAT_RECORD``: the test ID; ``passed``,
``failed`` or ``skipped``; and the reason. If a run is aborted, the file is complete up to then.
"""

import json
import os
from pathlib import Path
from typing import Any


def pytest_configure(config: Any) -> None:
    """Register the recorder with pytest."""
    config.pluginmanager.register(Recorder(Path(os.environ["COMPAT_RECORD"])))


class Recorder:
    """Records each test's outcome: the worst of its setup, call and teardown phases."""

    def __init__(self, file: Path) -> None:
        self.file = file
        self.outcome, self.reason = "passed", ""

    def pytest_collectreport(self, report: Any) -> None:
        """Record a file that cannot be imported as one failed test."""
        if report.failed:
            self._write(report.nodeid, "failed", str(report.longrepr).splitlines()[-1])

    def pytest_runtest_logreport(self, report: Any) -> None:
        """Process the report of one test phase, and write the outcome after teardown."""
        if hasattr(report, "wasxfail"):
            self.outcome, self.reason = "skipped", "expected to fail"
        elif report.outcome == "failed" and self.outcome != "failed":
            crash = getattr(report.longrepr, "reprcrash", None)
            self.outcome = "failed"
            self.reason = getattr(crash, "message", None) or str(report.longrepr)
        elif report.outcome == "skipped" and self.outcome == "passed":
            self.outcome = "skipped"
            self.reason = str(report.longrepr[2]).removeprefix("Skipped: ")
        if report.when == "teardown":
            self._write(report.nodeid, self.outcome, self.reason)
            self.outcome, self.reason = "passed", ""

    def _write(self, test: str, outcome: str, reason: str) -> None:
        with self.file.open("a") as file:
            file.write(json.dumps([test, outcome, " ".join(reason.split())[:300]]) + "\n")
