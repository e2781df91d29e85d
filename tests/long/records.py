"""The recorded result of a job, and the state of the working tree to which it applies."""

from __future__ import annotations

import hashlib
import json
import os
import subprocess
from dataclasses import asdict, dataclass
from enum import StrEnum
from pathlib import Path


class Result(StrEnum):
    """How a job has ended."""

    PASSED = "passed"
    FAILED = "failed"
    TIMED_OUT = "timed out"
    INTERRUPTED = "interrupted"
    NOT_RUN = "not run"


@dataclass(frozen=True)
class Tree:
    """The state of a working tree. Files that git ignores are not part of it."""

    commit: str
    changes: str  # a digest of the uncommitted changes, or "" if there are none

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


@dataclass(frozen=True)
class Record:
    """The latest run of a job."""

    command: str
    result: Result
    detail: str
    date: str  # the start, in ISO 8601
    duration_s: float
    tree: Tree  # at the start
    has_tree_changed: bool  # while the job was running

    def has_passed_on(self, tree: Tree) -> bool:
        """Return whether the job has passed, with exactly this tree at its start and its end."""
        return self.result is Result.PASSED and self.tree == tree and not self.has_tree_changed

    def save(self, path: Path) -> None:
        """Write the record as JSON."""
        path.write_text(json.dumps(asdict(self), indent=2) + "\n", "utf-8")


def load_record(path: Path) -> Record | None:
    """Return the record in a file, or None if the file is missing or damaged."""
    try:
        fields = json.loads(path.read_text("utf-8"))
        fields["result"] = Result(fields["result"])
        fields["tree"] = Tree(**fields["tree"])
        return Record(**fields)
    except (FileNotFoundError, KeyError, TypeError, ValueError):
        return None
