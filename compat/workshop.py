"""Helpers for tests with third-party programs: finding and installing them.

Third-party programs (redis-py's test suite, job queues, Node.js clients) are installed from their
package registries into a cache folder, ``~/.cache/pyredis-compat`` or under ``XDG_CACHE_HOME``.
Each set has its own environment, which is kept so that later runs start immediately. None of them
is imported into this process.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from pyredis import local

ROOT: Final = Path(__file__).resolve().parent.parent
INSTALL_S: Final = 900.0


def reference_command() -> tuple[str, ...]:
    """Return the command that starts redis-server. Raises FileNotFoundError if not installed."""
    path = shutil.which("redis-server")
    if path is None:
        raise FileNotFoundError("redis-server is not installed")
    return (path,)


def new_server(program: local.Program, *options: str) -> local.Server:
    """Return a server without snapshots, in the UTC time zone; it is not started yet."""
    return local.Server("--save", "", *options, program=program, env={"TZ": "UTC"})


def cache() -> Path:
    """Return the cache folder for downloads, creating it if necessary."""
    base = os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
    folder = Path(base, "pyredis-compat")
    folder.mkdir(parents=True, exist_ok=True)
    return folder


def python_environment(name: str, packages: Sequence[str]) -> Path:
    """Return the interpreter of a cached virtual environment with these packages.

    The environment is recreated if the list has changed. Raises subprocess.CalledProcessError.
    """
    folder = cache() / name
    python = folder / "bin" / "python"
    if _is_installed(folder, packages):
        return python
    run([sys.executable, "-m", "venv", "--clear", str(folder)])
    run([str(python), "-m", "pip", "install", "--quiet", "--disable-pip-version-check", *packages])
    _mark_installed(folder, packages)
    return python


def redis_server(version: str) -> str:
    """Install conda-forge's redis-server of a version such as "7.4.7", and return its path.

    Raises subprocess.CalledProcessError, or FileNotFoundError without micromamba.
    """
    folder, packages = cache() / f"redis-server-{version}", [f"redis-server={version}"]
    if not _is_installed(folder, packages):
        shutil.rmtree(folder, ignore_errors=True)
        channel = "--override-channels", "--channel", "conda-forge"
        run(["micromamba", "create", "--quiet", "--yes", "-p", str(folder), *channel, *packages])
        _mark_installed(folder, packages)
    return str(folder / "bin" / "redis-server")


def node_environment(name: str, packages: Sequence[str]) -> Path:
    """Return a cached folder whose ``node_modules`` contains these npm packages.

    The folder is recreated if the list has changed. Raises subprocess.CalledProcessError, or
    FileNotFoundError without npm.
    """
    folder = cache() / name
    if _is_installed(folder, packages):
        return folder
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    (folder / "package.json").write_text('{"private": true}\n')
    run(["npm", "install", "--silent", "--no-audit", "--no-fund", *packages], folder)
    _mark_installed(folder, packages)
    return folder


def run(command: Sequence[str], folder: Path | None = None) -> None:
    """Run a step of an installation; its output goes to our standard error."""
    subprocess.run(command, cwd=folder, check=True, timeout=INSTALL_S, stdout=sys.stderr)


def _is_installed(folder: Path, packages: Sequence[str]) -> bool:
    mark = folder / "made-of"
    return mark.exists() and mark.read_text().splitlines() == list(packages)


def _mark_installed(folder: Path, packages: Sequence[str]) -> None:
    (folder / "made-of").write_text("\n".join(packages))
