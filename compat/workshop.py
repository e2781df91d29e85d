"""Helpers for tests with third-party programs: starting servers and installing packages.

Third-party programs (redis-py's test suite, job queues, Node.js clients) are installed from their
package registries into a cache folder, ``~/.cache/pyredis-compat`` or under ``XDG_CACHE_HOME``.
Each set has its own environment, which is kept so that later runs start immediately. None of them
is imported into this process.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from pyredis.lab.real.ports import free_port

ROOT: Final = Path(__file__).resolve().parent.parent
OURS: Final = (sys.executable, "-m", "pyredis")
START_S: Final = 20.0
STOP_S: Final = 10.0
INSTALL_S: Final = 900.0


@dataclass(frozen=True)
class Server:
    """A running server process that accepts connections."""

    name: str
    port: int
    process: subprocess.Popen[bytes]


def reference_command() -> tuple[str, ...]:
    """Return the command that starts redis-server. Raises FileNotFoundError if not installed."""
    path = shutil.which("redis-server")
    if path is None:
        raise FileNotFoundError("redis-server is not installed")
    return (path,)


@contextlib.contextmanager
def running(name: str, command: Sequence[str], *options: str) -> Iterator[Server]:
    """Run a server on a free port in a temporary folder, and stop it and clean up on exit.

    Raises RuntimeError, including the server's output, if it does not start.
    """
    port = free_port()
    with tempfile.TemporaryDirectory(prefix="compat-") as folder:
        output = Path(folder, "output")
        with output.open("wb") as sink:
            process = subprocess.Popen(
                [*command, "--port", str(port), "--bind", "127.0.0.1", "--save", "",
                 "--dir", folder, *options],
                cwd=ROOT, stdin=subprocess.DEVNULL, stdout=sink, stderr=subprocess.STDOUT,
                env={**os.environ, "TZ": "UTC"},
            )  # fmt: skip
        try:
            if not _listens(process, port):
                said = output.read_text("utf-8", "replace")[-2000:]
                raise RuntimeError(f"{name} did not start:\n{said}")
            yield Server(name, port, process)
        finally:
            process.terminate()
            try:
                process.wait(STOP_S)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()


def _listens(process: subprocess.Popen[bytes], port: int) -> bool:
    deadline = time.monotonic() + START_S
    while time.monotonic() < deadline and process.poll() is None:
        with contextlib.suppress(OSError):
            socket.create_connection(("127.0.0.1", port), timeout=1).close()
            return True
        time.sleep(0.02)
    return False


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
    if _is_made(folder, packages):
        return python
    run([sys.executable, "-m", "venv", "--clear", str(folder)])
    run([str(python), "-m", "pip", "install", "--quiet", "--disable-pip-version-check", *packages])
    _mark_made(folder, packages)
    return python


def redis_server(version: str) -> str:
    """Install conda-forge's redis-server of a version such as "7.4.7", and return its path.

    Raises subprocess.CalledProcessError, or FileNotFoundError without micromamba.
    """
    folder, packages = cache() / f"redis-server-{version}", [f"redis-server={version}"]
    if not _is_made(folder, packages):
        shutil.rmtree(folder, ignore_errors=True)
        channel = "--override-channels", "--channel", "conda-forge"
        run(["micromamba", "create", "--quiet", "--yes", "-p", str(folder), *channel, *packages])
        _mark_made(folder, packages)
    return str(folder / "bin" / "redis-server")


def node_environment(name: str, packages: Sequence[str]) -> Path:
    """Return a cached folder whose ``node_modules`` contains these npm packages.

    The folder is recreated if the list has changed. Raises subprocess.CalledProcessError, or
    FileNotFoundError without npm.
    """
    folder = cache() / name
    if _is_made(folder, packages):
        return folder
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    (folder / "package.json").write_text('{"private": true}\n')
    run(["npm", "install", "--silent", "--no-audit", "--no-fund", *packages], folder)
    _mark_made(folder, packages)
    return folder


def run(command: Sequence[str], folder: Path | None = None) -> None:
    """Run a step of an installation; its output goes to our standard error."""
    subprocess.run(command, cwd=folder, check=True, timeout=INSTALL_S, stdout=sys.stderr)


def _is_made(folder: Path, packages: Sequence[str]) -> bool:
    mark = folder / "made-of"
    return mark.exists() and mark.read_text().splitlines() == list(packages)


def _mark_made(folder: Path, packages: Sequence[str]) -> None:
    (folder / "made-of").write_text("\n".join(packages))
