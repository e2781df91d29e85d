"""Helpers for tests with third-party programs: finding and installing them.

Third-party programs (redis-py's test suite, job queues, Node.js clients) are installed from their
package registries into a cache folder, ``~/.cache/pyredis-compat`` or under ``XDG_CACHE_HOME``.
Each set has its own environment, which is kept so that later runs start immediately. None of them
is imported into this process.

``python -m compat.environments`` installs the release of Redis with which replies are compared.
"""

import functools
import json
import multiprocessing
import os
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
import tomllib
from collections.abc import Mapping, Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import AbstractContextManager
from contextvars import ContextVar
from pathlib import Path
from typing import Final

from pyredis import local
from pyredis.protocol.specs.releases import NEWEST, RELEASES, Release

ROOT: Final = Path(__file__).resolve().parent.parent
INSTALL_S: Final = 900.0
RUN_S: Final = 3600
REFERENCE: Final = "8.8.0"
"""The newest release of Redis that conda-forge has. Replies are compared with it."""
REFERENCE_VARIABLE: Final = "PYREDIS_REFERENCE"
"""Names a ``redis-server`` that takes the place of that release in all comparisons."""

_RECORDED: Final[ContextVar[Release | None]] = ContextVar("recorded", default=None)
_FOLDER_OF_A_COPY: Final = re.compile(r"/(?:test_asyncio|asyncio|_async|_sync)/")

Outcomes = dict[str, tuple[str, str]]
"""Maps a test ID to its outcome (``passed``, ``failed`` or ``skipped``) and the reason."""


def reference_command() -> tuple[str, ...]:
    """Return the command that starts redis-server. Raises FileNotFoundError if not installed."""
    path = shutil.which("redis-server")
    if path is None:
        raise FileNotFoundError("redis-server is not installed")
    return (path,)


def new_server(program: local.Program, *options: str) -> local.LocalServer:
    """Return a server without snapshots, in the UTC time zone; it is not started yet."""
    return local.LocalServer("--save", "", *options, program=program, env={"TZ": "UTC"})


def process_pool(workers: int) -> ProcessPoolExecutor:
    """Return a pool that forks. Other workers would not find a function of a ``__main__.py``."""
    return ProcessPoolExecutor(workers, multiprocessing.get_context("fork"))


def _cache_path() -> Path:
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "pyredis-compat")


def cache() -> Path:
    """Return the cache folder for downloads, creating it if necessary."""
    folder = _cache_path()
    folder.mkdir(parents=True, exist_ok=True)
    return folder


def own_requirements() -> list[str]:
    """Return the packages that an environment needs to import pyredis from this repository."""
    return list(tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"])


def python_environment(
    name: str, packages: Sequence[str], interpreter: str = sys.executable
) -> Path:
    """Return the interpreter of a cached virtual environment with these packages.

    The environment is recreated if the list has changed. Raises subprocess.CalledProcessError.
    """
    folder = cache() / name
    python = folder / "bin" / "python"
    if is_installed(folder, packages):
        return python
    run([interpreter, "-m", "venv", "--clear", str(folder)])
    run([str(python), "-m", "pip", "install", "--quiet", "--disable-pip-version-check", *packages])
    mark_installed(folder, packages)
    return python


def source_distribution(name: str, version: str) -> Path:
    """Return the cached, unpacked source of a PyPI project. Raises CalledProcessError."""
    folder = cache() / f"{name}-{version}"
    if not folder.exists():
        with tempfile.TemporaryDirectory(dir=cache()) as temporary:
            run([sys.executable, "-m", "pip", "download", "--quiet", "--no-deps", "--no-binary",
                 name, "--dest", temporary, f"{name}=={version}"])  # fmt: skip
            (archive,) = Path(temporary).iterdir()
            with tarfile.open(archive) as tar:
                tar.extractall(temporary)
            Path(temporary, archive.name.removesuffix(".tar.gz")).rename(folder)
    return folder


def pytest_outcomes(
    python: Path,
    folder: Path,
    arguments: Sequence[str],
    environment: Mapping[str, str] | None = None,
    code: str = ".",
    prefix: Sequence[str] = (),
) -> Outcomes:
    """Run pytest in ``folder``, importing from its subdirectory ``code`` and from this repository.

    ``prefix`` is a command that runs pytest's command line, such as ``pyredis up --``.
    The output is appended to the file ``suite-output`` in the cache.
    """
    record = cache() / f"record-{os.getpid()}"
    record.unlink(missing_ok=True)
    command = [
        *prefix, str(python), "-m", "pytest", "-p", "compat.recorder", "-q",
        "-o", f"cache_dir={cache() / 'pytest'}", "--tb", "native", *arguments,
    ]  # fmt: skip
    variables = {
        **os.environ,
        **(environment or {}),
        "PYTHONPATH": os.pathsep.join([str(folder / code), str(ROOT)]),
        "COMPAT_RECORD": str(record),
    }
    with (cache() / "suite-output").open("a") as output:
        try:
            ended = subprocess.run(
                command, cwd=folder, timeout=RUN_S, check=False, env=variables,
                stdout=output, stderr=subprocess.STDOUT, stdin=subprocess.DEVNULL,
            )  # fmt: skip
        except subprocess.TimeoutExpired:
            record.unlink(missing_ok=True)  # partial results must not be cached
            raise SystemExit(f"cut off after {RUN_S} s, see {output.name}") from None
        if ended.returncode not in (0, 1):
            print(f"  pytest ended with {ended.returncode}, see {output.name}", flush=True)
    lines = record.read_text().splitlines() if record.exists() else []
    record.unlink(missing_ok=True)
    return {name: (outcome, reason) for name, outcome, reason in map(json.loads, lines)}


def distinct_test(case: str) -> str:
    """Return the test to which a pytest ID belongs, so that its variants count once.

    The variants are the cases of its parameters, and its copy for asyncio if that has the same
    names for its file, class and function.
    """
    file, separator, names = case.partition("[")[0].partition("::")
    return _FOLDER_OF_A_COPY.sub("/", file) + separator + names


def installed_reference() -> str | None:
    """Return the path of the reference if it is in the cache or on PATH. Installs nothing."""
    if chosen := os.environ.get(REFERENCE_VARIABLE):
        return chosen
    folder = _cache_path() / f"redis-server-{REFERENCE}"
    if is_installed(folder, [f"redis-server={REFERENCE}"]):
        return str(folder / "bin" / "redis-server")
    path = shutil.which("redis-server")
    if path is None:
        return None
    version = subprocess.run([path, "--version"], capture_output=True, text=True).stdout
    series = REFERENCE.rpartition(".")[0]
    # pyredis can announce the same release, and may be installed under the name of redis-server.
    return path if f" v={series}." in version and "pyredis" not in version else None


def reference_release() -> Release:
    """Return the release of the reference, which pyredis announces when it is compared."""
    return _RECORDED.get() or _running_release()


def compared_with(release: Release) -> AbstractContextManager[object]:
    """Return a context in which a recording of this release is the reference."""
    return _RECORDED.set(release)


@functools.cache
def _running_release() -> Release:
    version = REFERENCE
    if chosen := os.environ.get(REFERENCE_VARIABLE):
        version = subprocess.check_output([chosen, "--version"], text=True).partition(" v=")[2]
    return RELEASES.get(".".join(version.split(".")[:2]), NEWEST)


def redis_server(version: str = REFERENCE) -> str:
    """Return the path of redis-server of a version such as "7.4.7", from conda-forge if need be.

    Raises subprocess.CalledProcessError, or FileNotFoundError without micromamba.
    """
    if version == REFERENCE and (path := installed_reference()):
        return path
    folder = conda_environment(f"redis-server-{version}", [f"redis-server={version}"])
    return str(folder / "bin" / "redis-server")


def conda_environment(name: str, packages: Sequence[str]) -> Path:
    """Return a cached folder with these packages of conda-forge; their programs are in ``bin``.

    Raises subprocess.CalledProcessError, or FileNotFoundError without micromamba.
    """
    import fcntl  # Windows has none, and only imports this module

    folder = cache() / name
    with (cache() / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # parallel tests may ask at the same time
        if not is_installed(folder, packages):
            shutil.rmtree(folder, ignore_errors=True)
            create = "micromamba create --quiet --yes --override-channels --channel conda-forge"
            run([*create.split(), "-p", str(folder), *packages])
            mark_installed(folder, packages)
    return folder


def node_environment(name: str, packages: Sequence[str]) -> Path:
    """Return a cached folder whose ``node_modules`` contains these npm packages.

    The folder is recreated if the list has changed. Raises subprocess.CalledProcessError, or
    FileNotFoundError without npm.
    """
    folder = cache() / name
    if is_installed(folder, packages):
        return folder
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    (folder / "package.json").write_text('{"private": true}\n')
    run(["npm", "install", "--silent", "--no-audit", "--no-fund", *packages], folder)
    mark_installed(folder, packages)
    return folder


def run(command: Sequence[str], folder: Path | None = None) -> None:
    """Run a step of an installation; its output goes to our standard error."""
    subprocess.run(command, cwd=folder, check=True, timeout=INSTALL_S, stdout=sys.stderr)


def is_installed(folder: Path, packages: Sequence[str]) -> bool:
    """Return whether ``mark_installed`` has recorded these packages for a folder."""
    mark = folder / "made-of"
    return mark.exists() and mark.read_text().splitlines() == list(packages)


def mark_installed(folder: Path, packages: Sequence[str]) -> None:
    """Record that the installation of these packages into a folder is complete."""
    (folder / "made-of").write_text("\n".join(packages))


if __name__ == "__main__":
    try:
        print(redis_server())
    except FileNotFoundError:
        sys.exit(f"Install micromamba, or put redis-server {REFERENCE} on PATH.")
