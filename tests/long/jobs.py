"""Reads the table of jobs. The head of ``jobs.toml`` describes its fields."""

import os
import re
import shlex
import sys
import tomllib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

TABLE = Path(__file__).with_name("jobs.toml")

_SEEDS = re.compile(r"\{(?:seed|(?P<count>[1-9]\d*) seeds)\}")


@dataclass(frozen=True)
class Job:
    """One command with a time limit."""

    name: str
    protects: str
    command: str
    minutes: float
    variables: Sequence[str] = ()
    needs_pinned_redis: bool = False
    summary: Sequence[str] = ()
    details: Sequence[str] = ()

    def __post_init__(self) -> None:
        if not isinstance(self.command, str) or not shlex.split(self.command):
            raise ValueError("command must be a command line")
        if "{" in _SEEDS.sub("", self.command):
            raise ValueError("braces must have the form {seed} or {50 seeds}")
        if not isinstance(self.minutes, (int, float)) or self.minutes <= 0:
            raise ValueError("minutes must be a positive number")
        for field in ("variables", "summary", "details"):
            if not isinstance(getattr(self, field), (list, tuple)):
                raise ValueError(f"{field} must be a list")
        for pattern in (*self.summary, *self.details):
            re.compile(pattern)

    def missing_variables(self) -> list[str]:
        """Return the environment variables that the job needs, and that are unset or empty."""
        return [name for name in self.variables if not os.environ.get(name)]

    def seeds(self, first: int) -> str:
        """Return the job's seed or its range of seeds, or "" if it takes none."""
        placeholder = _SEEDS.search(self.command)
        if placeholder is None:
            return ""
        if placeholder["count"] is None:
            return str(first)
        return f"{first}..{first + int(placeholder['count']) - 1}"

    def command_with(self, seed: int) -> str:
        """Return the command line whose seeds begin with this one."""
        return _SEEDS.sub(self.seeds(seed), self.command)

    def words(self, seed: int) -> list[str]:
        """Return the program and its arguments, with the seeds and the variables expanded."""
        program, *arguments = map(os.path.expandvars, shlex.split(self.command_with(seed)))
        if program == "python":
            # Without buffering, a job that is killed does not lose the end of its log.
            return [sys.executable, "-u", *arguments]
        return [program, *arguments]


@dataclass(frozen=True)
class Group:
    """The jobs that protect one part of the product."""

    name: str
    protects: str
    paths: Sequence[str]
    jobs: Sequence[Job]


def load_groups(table: Path = TABLE) -> list[Group]:
    """Return the groups in the order of the table. Raises ValueError if the table is invalid."""
    tables = tomllib.loads(table.read_text("utf-8"))
    groups = [_group(name, fields) for name, fields in tables.items()]
    names = [each.name for each in (*groups, *jobs_of(groups))]
    for name in names:
        if names.count(name) > 1:
            raise ValueError(f"the name {name} is used twice")
    return groups


def _group(name: str, fields: dict[str, Any]) -> Group:
    jobs = [_job(key, value) for key, value in fields.items() if isinstance(value, dict)]
    own_fields = {key: value for key, value in fields.items() if not isinstance(value, dict)}
    try:
        return Group(name, jobs=jobs, **own_fields)
    except TypeError as error:
        raise ValueError(f"group {name}: {error}") from None


def _job(name: str, fields: dict[str, Any]) -> Job:
    try:
        return Job(name, **fields)
    except (TypeError, ValueError, re.error) as error:
        raise ValueError(f"job {name}: {error}") from None


def jobs_of(groups: Iterable[Group]) -> list[Job]:
    """Return the jobs of these groups, in their order."""
    return [job for group in groups for job in group.jobs]


def load_jobs() -> list[Job]:
    """Return the jobs of all groups."""
    return jobs_of(load_groups())
