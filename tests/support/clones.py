"""A copy of the source, in which tests make the changes that documents show as diffs."""

import ast
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple, Self

from tests.support import ROOT


def sections(page: str) -> dict[str, str]:
    """Return the text under each second-level heading of a document, by title."""
    _, *parts = re.split(r"(?m)^## (.*)\n", (ROOT / page).read_text("utf-8"))
    return dict(zip(parts[::2], parts[1::2], strict=True))


class Change(NamedTuple):
    """The replacement of some lines in one function or class."""

    file: str
    definition: str
    old: str
    new: str

    @classmethod
    def from_diff(cls, file: str, definition: str, diff: str) -> Self:
        lines = diff.splitlines(keepends=True)
        old = "".join(line[1:] for line in lines if not line.startswith("+"))
        new = "".join(line[1:] for line in lines if not line.startswith("-"))
        return cls(file, definition, old, new)

    def apply(self, source: str) -> str:
        """Return the changed source. The old lines must occur once in the definition."""
        lines = source.splitlines(keepends=True)
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, (ast.FunctionDef, ast.ClassDef)) and node.name == self.definition:
                span = slice(node.lineno - 1, node.end_lineno)
                text = "".join(lines[span])
                if text.count(self.old) == 1:
                    lines[span] = [text.replace(self.old, self.new)]
                    return "".join(lines)
        raise AssertionError(f"{self.definition} in {self.file} must have this once:\n{self.old}")


def changed_sources(changes: Iterable[Change]) -> dict[str, str]:
    """Return the new text of each changed file, by path."""
    sources: dict[str, str] = {}
    for change in changes:
        source = sources.get(change.file) or (ROOT / change.file).read_text("utf-8")
        sources[change.file] = change.apply(source)
    return sources


def make_clone(folder: Path) -> Path:
    """Copy the packages and the tasks' scenarios into a folder, and return it."""
    for part in ("pyredis", "sentinel", "cluster", "docs/tasks"):
        shutil.copytree(ROOT / part, folder / part, symlinks=True)
    return folder


@contextmanager
def changed(clone: Path, *changes: Change) -> Iterator[None]:
    """Make the changes in a clone for the duration of the block."""
    sources = changed_sources(changes)
    for file, source in sources.items():
        (clone / file).write_text(source, "utf-8")
    try:
        yield
    finally:
        for file in sources:
            shutil.copy2(ROOT / file, clone / file)


def run(clone: Path, command: str) -> str:
    """Run a command that begins with ``python`` in a clone, and return all that it prints."""
    arguments = [sys.executable, *shlex.split(command.removeprefix("python "))]
    done = subprocess.run(arguments, cwd=clone, capture_output=True, text=True)
    return done.stdout + done.stderr
