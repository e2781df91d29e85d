"""Reads the table of jobs. The head of ``jobs.toml`` describes its fields."""

from __future__ import annotations

import os
import re
import shlex
import sys
import tomllib
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

TABLE = Path(__file__).with_name("jobs.toml")


@dataclass(frozen=True)
class Job:
    """One command with a time limit."""

    name: str
    protects: str
    command: str
    minutes: float
    variables: Sequence[str] = ()
    references: Sequence[str] = ()
    summary: Sequence[str] = ()
    retries: Sequence[str] = ()
    failures: Sequence[str] = ()

    def __post_init__(self) -> None:
        if not isinstance(self.command, str) or not shlex.split(self.command):
            raise ValueError("command must be a command line")
        if not isinstance(self.minutes, (int, float)) or self.minutes <= 0:
            raise ValueError("minutes must be a positive number")
        for field in ("variables", "references", "summary", "retries", "failures"):
            if not isinstance(getattr(self, field), (list, tuple)):
                raise ValueError(f"{field} must be a list")
        if not set(self.references) <= {"pinned", "system"}:
            raise ValueError("a reference is either pinned or system")
        for pattern in (*self.summary, *self.retries, *self.failures):
            re.compile(pattern)

    def missing_variables(self) -> list[str]:
        """Return the environment variables that the job needs, and that are unset or empty."""
        return [name for name in self.variables if not os.environ.get(name)]

    def words(self) -> list[str]:
        """Return the program and its arguments, with the variables expanded."""
        program, *arguments = map(os.path.expandvars, shlex.split(self.command))
        if program == "python":
            # Without buffering, a job that is killed does not lose the end of its log.
            return [sys.executable, "-u", *arguments]
        return [program, *arguments]


def load_jobs(table: Path = TABLE) -> list[Job]:
    """Return the jobs in the order of the table. Raises ValueError if the table is invalid."""
    jobs = []
    for name, fields in tomllib.loads(table.read_text("utf-8")).items():
        try:
            jobs.append(Job(name, **fields))
        except (TypeError, ValueError, re.error) as error:
            raise ValueError(f"job {name}: {error}") from None
    return jobs
