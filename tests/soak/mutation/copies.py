"""A copy of the tree in which modules can be changed and tests can be run.

A change goes into the module's cached bytecode, and its source stays as it is. So every process
that imports the module runs the changed code, and no test notices it by reading the source.
"""

from __future__ import annotations

import ast
import json
import marshal
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from importlib.util import MAGIC_NUMBER, cache_from_source
from pathlib import Path
from typing import Any

_RUNNER = Path(__file__).with_name("runner.py").read_text()
_UNCHECKED = MAGIC_NUMBER + b"\1" + bytes(11)  # bytecode that is valid for any source (PEP 552)
_NOT_COPIED = {".git", ".venv", ".mypy_cache", ".hypothesis", "build", "data", "node_modules"}

# The product runs these by their path, and Python then uses no cached bytecode.
_SCRIPTS = {
    "pyredis/base/system/limits.py",
    "pyredis/base/system/watchdog.py",
    "pyredis/course/exercises/submission.py",
}


class Copy:
    """A copy of ``source`` in ``folder``, which later edits of the original do not affect."""

    def __init__(self, source: Path, folder: Path) -> None:
        self._folder = folder.resolve()
        self.root = self._folder / "tree"
        shutil.copytree(
            source,
            self.root,
            symlinks=True,
            ignore=lambda parent, _: _NOT_COPIED if Path(parent) == source else (),
        )
        (self._folder / "runner.py").write_text(_RUNNER)
        self._is_closed = False

    def read(self, path: str) -> str:
        return (self.root / path).read_text("utf-8")

    @contextmanager
    def changed(self, path: str, tree: ast.Module) -> Iterator[None]:
        """Give a module the code of ``tree`` in a ``with`` block."""
        file, source = self.root / path, self.read(path)
        bytecode = Path(cache_from_source(str(file)))
        bytecode.parent.mkdir(exist_ok=True)
        bytecode.write_bytes(
            _UNCHECKED + marshal.dumps(compile(tree, file, "exec", dont_inherit=True))
        )
        if path in _SCRIPTS:
            file.write_text(ast.unparse(tree), "utf-8")
        del tree  # those of all modules would take hundreds of megabytes
        try:
            yield
        finally:
            bytecode.unlink()
            if path in _SCRIPTS:
                file.write_text(source, "utf-8")

    def run(self, **task: object) -> list[Any]:
        """Run `runner.py` on a task, remove all that it leaves behind, and return its report."""
        if self._is_closed:
            raise RuntimeError("the run was interrupted")
        scratch = self._folder / "tmp"
        scratch.mkdir(exist_ok=True)
        task_file, report = scratch / "task", scratch / "report"
        task_file.write_text(json.dumps(task))
        report.write_text("")
        environment = os.environ | {
            "PYTHONPATH": str(self.root),
            "PYTHONHASHSEED": "0",
            "PYTHONDONTWRITEBYTECODE": "",
            "PYTHONPYCACHEPREFIX": "",
            "TMPDIR": str(scratch),
            "MUTATION_COPY": str(self.root),
        }
        try:
            subprocess.run(
                [sys.executable, self._folder / "runner.py", task_file, report],
                cwd=self.root,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                start_new_session=True,  # a fault may send signals to its process group
            )
            return [json.loads(line) for line in report.read_text().splitlines()]
        finally:
            self._kill()
            shutil.rmtree(scratch, ignore_errors=True)

    def close(self) -> None:
        """End the current task, which another thread may be waiting for, and refuse new ones."""
        self._is_closed = True
        self._kill()

    def _kill(self) -> None:
        """Kill the runner and its descendants, which may have left its session (Linux only)."""
        mark = f"MUTATION_COPY={self.root}\0".encode()
        for path in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                if mark in (path / "environ").read_bytes():
                    os.kill(int(path.name), signal.SIGKILL)
