"""How ``pyredis lab`` deals with a checkout in which a student has edited the server.

It names the edits, makes sure that they are what runs, and reports their errors by file and line.
This module imports nothing of the server, since an edit may have broken that import.
"""

import os
import re
import shlex
import subprocess
import sys
import traceback
from collections.abc import Callable, Iterable
from contextlib import suppress
from importlib.util import cache_from_source
from pathlib import Path
from typing import Final, NamedTuple

from pyredis.base.printing import echo
from pyredis.base.system.shortage import system_failure
from pyredis.lab.tracebacks import (
    PACKAGES,
    ROOT,
    error_lines,
    is_from_server,
    is_server_file,
    server_calls,
)

UNWATCHED_VARIABLE: Final = "PYREDIS_UNWATCHED_CHECKOUT"
"""Names a checkout whose edits go unmentioned. The tests set it, since they compare outputs."""

_FILE_OR_HUNK: Final = re.compile(r"(?m)^--- (?P<file>\S+)$|^@@ \S+ \+(?P<line>\d+)")


class Edits(NamedTuple):
    """How the server in this checkout differs from a commit."""

    commit: str
    lines: dict[str, list[str]]  # the number of the first line of each edit, by relative path

    def paths(self) -> list[Path]:
        """Return the absolute paths of the changed files."""
        return [ROOT / file for file in self.lines]

    def notice(self) -> str:
        """Return the text that names the edits and the way back; "" if there is no edit."""
        if not self.lines:
            return ""
        places = (f"{file}, line {', '.join(lines)}" for file, lines in self.lines.items())
        folder = [] if Path.cwd() == ROOT else ["-C", str(ROOT)]
        restore = shlex.join(["git", *folder, "restore", f"--source={self.commit}", *self.lines])
        return (
            f"The server is changed: {'; '.join(places)}.\n"
            f"Lessons and grades assume the original. To discard the changes: {restore}"
        )


def find_edits() -> Edits:
    """Return the edits of the running server, committed or not. Without Git, none are known."""
    if not (_is_watched(ROOT) and (ROOT / ".git").exists()):
        return Edits("", {})
    base = _git("merge-base", "HEAD", "@{upstream}") or _git("merge-base", "HEAD", "origin/HEAD")
    commit = base[:10] or "HEAD"
    # Unlike "git diff", this command has a format that the user's settings cannot change.
    patch = _git("diff-index", "--unified=0", "--no-prefix", commit, "--", *PACKAGES)
    lines: dict[str, list[str]] = {}
    file = ""
    for found in _FILE_OR_HUNK.finditer(patch):
        if found["file"]:
            file = found["file"]
        elif is_server_file(ROOT / file):
            lines.setdefault(file, []).append(found["line"])
    return Edits(commit, lines)


def _git(*arguments: str) -> str:
    """Return the output of a Git command in this checkout; "" if that fails."""
    try:
        done = subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True, check=True)
    except OSError, subprocess.CalledProcessError:
        return ""
    return done.stdout.decode(errors="replace")


def _is_watched(folder: Path) -> bool:
    """Return whether a folder is the top of a checkout whose edits matter."""
    is_checkout = all((folder / each).is_dir() for each in (*PACKAGES, "pyredis/lab"))
    return is_checkout and os.environ.get(UNWATCHED_VARIABLE) != str(folder)


def _server_files(root: Path) -> list[Path]:
    """Return the server's source files in a checkout; none if ``root`` is no watched checkout."""
    if not _is_watched(root):
        return []
    paths = (path for package in PACKAGES for path in (root / package).rglob("*.py"))
    # Editors leave files such as ".#timer.py", which are no modules.
    return sorted(path for path in paths if path.stem.isidentifier() and is_server_file(path, root))


class LoadedSource:
    """The server's files as they are now, for a process that runs while they may be edited."""

    def __init__(self) -> None:
        self._times_ns = {path: _modified_ns(path) for path in _server_files(ROOT)}

    def why_outdated(self) -> str:
        """Return a request to restart if a file has been saved since; otherwise ""."""
        for path, time_ns in self._times_ns.items():
            if _modified_ns(path) != time_ns:
                return (
                    f"{path.relative_to(ROOT)} has changed, but the lab still has the old code. "
                    "Stop its command with Ctrl-C, and start it again."
                )
        return ""


def _modified_ns(path: Path) -> int:
    try:
        return path.stat().st_mtime_ns
    except OSError:
        return 0


def _remove_outdated_bytecode() -> None:
    """Python would miss an edit that keeps a file's size and the second of its modification."""
    for path in _server_files(ROOT):
        bytecode = Path(cache_from_source(str(path)))
        if 0 < _modified_ns(bytecode) < _modified_ns(path):
            with suppress(OSError):
                bytecode.unlink()


def _why_wrong_copy() -> str:
    """Return a message if the current folder is in a checkout with other code than will run."""
    here = Path.cwd()
    checkout = next(filter(_is_watched, (here, *here.parents)), ROOT)
    if checkout == ROOT:
        return ""
    for path in _server_files(checkout):
        file = path.relative_to(checkout)
        # An installation has sentinel/ and cluster/ inside pyredis/.
        copies = filter(Path.is_file, (ROOT / file, ROOT / "pyredis" / file))
        if not any(each.read_bytes() == path.read_bytes() for each in copies):
            return (
                f"{file} in this checkout would be ignored: this command runs a different copy, "
                f"in {ROOT}.\nTo run the checkout: pip install -e {shlex.quote(str(checkout))}"
            )
    return ""


def report_interruption(stack: Iterable[traceback.FrameSummary], edits: Edits) -> None:
    """Print where Ctrl-C has found the server's code, which may be in an endless loop."""
    if calls := server_calls(stack, edits.paths()):
        echo("\nInterrupted while the server was here:", *calls, sep="\n", file=sys.stderr)


def run_lab(run: Callable[[], int], program: str) -> int:
    """Call ``run``, which imports and runs a command of the lab, and return the exit status."""
    if problem := _why_wrong_copy():
        echo(f"{program}: {problem}", file=sys.stderr)
        return 2
    _remove_outdated_bytecode()
    edits = find_edits()
    if edits.lines:
        echo(edits.notice(), file=sys.stderr)
    try:
        return run()
    except KeyboardInterrupt as interrupt:
        report_interruption(traceback.extract_tb(interrupt.__traceback__), edits)
        raise
    except Exception as error:
        # An edit of the server may well use up the memory, but it does no I/O.
        if system_failure(error) and not (edits.lines and isinstance(error, MemoryError)):
            raise
        if not (edits.lines or is_from_server(error)):
            raise  # This is a bug of the lab, whose report needs the whole traceback.
        lines = "\n".join(error_lines(error, edits.paths()))
        echo(f"{program}: the server cannot run: {lines}", file=sys.stderr)
        return 1
