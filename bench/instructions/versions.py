"""Copies of the product's source code, from a commit or from the working tree."""

import shutil
import subprocess
import tomllib
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[2]
BASELINE_FILE: Final = "bench/instructions/baseline.toml"
_PACKAGES: Final = ("pyredis", "sentinel", "cluster")


class GitError(Exception):
    """Git cannot provide a version."""


def baseline() -> str:
    """Return the recorded commit, with which the checkout is compared by default."""
    return tomllib.loads((ROOT / BASELINE_FILE).read_text("utf-8"))["commit"]


def copy_commit(revision: str, folder: Path) -> str:
    """Copy the packages of a commit into a new folder; return its short hash. Raises GitError."""
    object_id = _git("rev-parse", "--verify", revision).decode().strip()  # It may be that of a tag.
    commit = _git("rev-parse", "--short=8", f"{object_id}^{{commit}}").decode().strip()
    archive = _git("archive", commit, *_PACKAGES)
    folder.mkdir()
    subprocess.run(["tar", "-x"], input=archive, cwd=folder, check=True)
    return commit


def copy_checkout(folder: Path) -> None:
    """Copy the packages of the working tree, with uncommitted changes, into a new folder."""
    without_bytecode = shutil.ignore_patterns("__pycache__")
    for name in _PACKAGES:
        shutil.copytree(ROOT / name, folder / name, symlinks=True, ignore=without_bytecode)


def _git(*arguments: str) -> bytes:
    result = subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True)
    if result.returncode:
        message = result.stderr.decode().strip()
        if (ROOT / ".git/shallow").exists():
            message += "\nThis clone is shallow. To get all commits: git fetch --unshallow"
        raise GitError(message)
    return result.stdout
