"""The recorded result of a job, and the state of the working tree to which it applies."""

from __future__ import annotations

import hashlib
import json
import os
import re
import shutil
import subprocess
from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass, replace
from datetime import timedelta
from enum import StrEnum
from pathlib import Path
from typing import Any

from tests.long.jobs import Job

OUTPUT = Path("build", "long")
"""The folder of a checkout in which the runner leaves each job's record and log."""

_PATH_OR_URL = re.compile(r"\w+://\S+|(?<![\w.])/[\w.]\S*")


class Result(StrEnum):
    """How a job has ended."""

    PASSED = "passed"
    MEASURED = "measured"  # A job without a pass mark has reported its figures.
    FAILED = "failed"
    NO_SUMMARY = "no summary"  # The exit status is 0, but the output lacks the job's figures.
    TIMED_OUT = "timed out"
    INTERRUPTED = "interrupted"
    NOT_RUN = "not run"

    @property
    def is_success(self) -> bool:
        """Whether the job has done all that it should."""
        return self in (Result.PASSED, Result.MEASURED)


@dataclass(frozen=True)
class Tree:
    """The state of a working tree. Files that git ignores are not part of it."""

    commit: str
    changes: str  # a digest of the uncommitted changes, or "" if there are none

    @property
    def seed(self) -> int:
        """The first seed of the random jobs, so that each commit tries other cases."""
        return int(self.commit[:7], 16)

    def __str__(self) -> str:
        return self.commit[:8] + (" with changes" if self.changes else "")


def current_tree(root: Path) -> Tree:
    """Return the state of a checkout. Raises CalledProcessError, or OSError without git."""

    def git(*arguments: str) -> bytes:
        # In its own session, git does not receive the terminal's Ctrl-C.
        return subprocess.check_output(["git", *arguments], cwd=root, start_new_session=True)

    commit = git("rev-parse", "HEAD").decode().strip()
    changes = git("diff", "--binary", "--no-ext-diff", "HEAD")
    for name in git("ls-files", "-z", "--others", "--exclude-standard").split(b"\0"):
        path = root / os.fsdecode(name)
        if path.is_file():
            changes += name + hashlib.sha256(path.read_bytes()).digest()
    return Tree(commit, hashlib.sha256(changes).hexdigest() if changes else "")


def reference_versions(job: Job) -> list[str]:
    """Return the version of each redis-server that a job uses."""
    versions = []
    for reference in job.references:
        if reference == "pinned":
            from compat.environments import installed_reference  # This needs installed packages.

            program = installed_reference()
        else:
            program = shutil.which("redis-server")
        if program is None:
            versions.append("missing")
            continue
        banner = subprocess.check_output([program, "--version"], text=True, start_new_session=True)
        versions.append(banner.partition(" v=")[2].partition(" ")[0])
    return versions


@dataclass(frozen=True)
class Record:
    """The latest run of a job."""

    command: str  # with its seeds
    seed: int  # the first one
    result: Result
    detail: str
    date: str  # the start, in ISO 8601
    duration_s: float
    tree: Tree  # at the start
    has_tree_changed: bool  # while the job was running
    references: Sequence[str]  # the versions of Redis
    # The parts of the log that the job's patterns of the same names have matched.
    summary: Sequence[str] = ()
    retries: Sequence[str] = ()
    failures: Sequence[str] = ()

    @classmethod
    def from_json(cls, fields: dict[str, Any]) -> Record:
        """Return the record with these fields. Raises KeyError, TypeError or ValueError."""
        return cls(**fields | {"result": Result(fields["result"]), "tree": Tree(**fields["tree"])})

    def with_log(self, job: Job, log_path: Path) -> Record:
        """Return the record with the figures in a log. A job without its summary has not passed."""
        log = log_path.read_text("utf-8", errors="replace")
        result = self.result
        if result.is_success or result is Result.NO_SUMMARY:
            is_complete = all(re.search(pattern, log, re.MULTILINE) for pattern in job.summary)
            success = Result.PASSED if job.is_check else Result.MEASURED
            result = success if is_complete else Result.NO_SUMMARY
        return replace(
            self,
            result=result,
            detail=_without_locations(self.detail),
            summary=_excerpts(job.summary, log),
            retries=_excerpts(job.retries, log),
            failures=_excerpts(job.failures, log),
        )

    def has_succeeded_on(self, tree: Tree) -> bool:
        """Return whether the job has succeeded, with exactly this tree from start to end."""
        return self.result.is_success and self.tree == tree and not self.has_tree_changed

    def save(self, path: Path) -> None:
        """Write the record as JSON."""
        path.write_text(json.dumps(asdict(self), indent=2) + "\n", "utf-8")


def duration(records: Iterable[Record]) -> str:
    """Return the time that these runs took together, as H:MM:SS."""
    return str(timedelta(seconds=round(sum(record.duration_s for record in records))))


def _excerpts(patterns: Sequence[str], log: str) -> list[str]:
    """Return the texts that the patterns match, in the order of the log."""
    matches = [match for pattern in patterns for match in re.finditer(pattern, log, re.MULTILINE)]
    matches.sort(key=lambda match: match.start())
    return [_without_locations(match[0].strip()) for match in matches]


def _without_locations(text: str) -> str:
    """Remove absolute paths and URLs, since they describe the machine and records are published."""
    return _PATH_OR_URL.sub("...", text)


def load_record(path: Path) -> Record | None:
    """Return the record in a file, or None if the file is missing or damaged."""
    try:
        return Record.from_json(json.loads(path.read_text("utf-8")))
    except (FileNotFoundError, KeyError, TypeError, ValueError):
        return None
