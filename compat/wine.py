"""``python -m compat.wine``: run pyredis on a Python for Windows, under Wine.

It runs ``tests/platforms/test_end_to_end.py`` there, and compares the trace hashes of some lab runs
with those of this system. With ``--quick``, it runs all but the slow tests instead. Further
arguments go to pytest. It needs ``wine`` and ``micromamba``.

The first run installs conda-forge's CPython for Windows, the wheels that pyredis needs, and a Wine
prefix into the cache of ``environments.py``. The tests run in a virtual environment, as on a user's
machine. Every Windows process is killed at the end.

Run nothing with ``nice`` meanwhile: while such a process runs, a server under Wine takes more than
ten times as long to start, and the tests time out.
"""

import contextlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from compat.environments import ROOT, cache, is_installed, mark_installed, run
from compat.release import requirements
from pyredis.tools.console import exit_on_signals

PYTHON_VERSION: Final = "3.14"
TEST_PACKAGES: Final = ("pytest", "pytest-timeout", "colorama", "redis", "time-machine")
TESTS: Final = "tests/platforms/test_end_to_end.py"
# Wine 8 lacks functions that these two use. Python has a fallback for each.
SITE_CUSTOMIZE: Final = "import _winapi, sys; del _winapi.CopyFile2; sys.modules['_wmi'] = None"
QUICK_LIMITS: Final = ("cryptography<43",)  # Newer releases need a DLL that Wine 8 lacks.
QUICK_OPTIONS: Final = ("-m", "not slow", "--ignore=tests/style")  # So does grimp, used there.
LAB_RUNS: Final = (("first-failover",), ("cluster-failover", "--seed", "2"))
LIMIT_S: Final = 900.0
QUICK_LIMIT_S: Final = 3600.0


class Wine:
    """A Wine prefix with a Python for Windows, in a folder of the cache."""

    def __init__(self, is_quick: bool) -> None:
        self.is_quick = is_quick
        self.folder = cache() / ("wine-quick" if is_quick else "wine")
        self.base = self.folder / "python"
        self.python = self.folder / "venv" / "Scripts" / "python.exe"
        self.environment = {
            **{name: value for name, value in os.environ.items() if not name.startswith("PYTHON")},
            "WINEPREFIX": str(self.folder / "prefix"),
            "WINEDEBUG": "-all",
            # No installers and no crash dialog. numpy needs the C library that comes with Python.
            "WINEDLLOVERRIDES": "mscoree,mshtml=;winedbg.exe=d;ucrtbase=n,b",
            "WINEPATH": f"Z:{self.base};Z:{self.base}/Library/bin",
            "PYTHONPATH": f"Z:{ROOT}",
            "PYTHONPYCACHEPREFIX": f"Z:{self.folder}/bytecode",
            "PYTHONUNBUFFERED": "1",
            "PYTHONUTF8": str(int(is_quick)),  # as in the Makefile; the programs must do without
        }

    def install(self) -> None:
        """Install whatever the cache lacks. Raises subprocess.CalledProcessError."""
        # pip evaluates markers for this system, so it would look for a uvloop for Windows.
        packages = [*requirements("dev"), *QUICK_LIMITS] if self.is_quick else requirements()
        packages = [each for each in packages if "!= 'win32'" not in each] + [*TEST_PACKAGES]
        if is_installed(self.folder, [PYTHON_VERSION, *packages]):
            return
        shutil.rmtree(self.folder, ignore_errors=True)
        print("Installing Python for Windows. This happens once and takes a minute or more.")
        run(["env", "CONDA_OVERRIDE_WIN=10", "micromamba", "create", "--quiet", "--yes",
             "--prefix", str(self.base), "--platform", "win-64", "--override-channels",
             "--channel", "conda-forge", f"python={PYTHON_VERSION}"])  # fmt: skip
        (self.base / "Lib" / "sitecustomize.py").write_text(SITE_CUSTOMIZE)
        venv = self.python.parent.parent
        self.check(self.base / "python.exe", "-m", "venv", "--without-pip", f"Z:{venv}")
        run([sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check",
             "--platform", "win_amd64", "--python-version", PYTHON_VERSION, "--no-compile",
             "--only-binary", ":all:", "--target", str(venv / "Lib" / "site-packages"),
             *packages])  # fmt: skip
        if self.is_quick:  # these tests need the metadata of pyredis, and its plugin for pytest
            run([sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check",
                 "--no-deps", "--no-compile", "--target", str(venv / "Lib" / "site-packages"),
                 str(ROOT)])  # fmt: skip
            shutil.rmtree(venv / "Lib" / "site-packages" / "pyredis")  # the checkout is tested
        mark_installed(self.folder, [PYTHON_VERSION, *packages])

    def check(self, program: Path, *arguments: str) -> str:
        """Run a Windows program and return its output. Raises subprocess.CalledProcessError."""
        with self.start(program, *arguments) as process:
            text, _ = process.communicate()
        if process.returncode:
            raise subprocess.CalledProcessError(process.returncode, process.args, text)
        return text

    def start(self, program: Path, *arguments: str) -> subprocess.Popen[str]:
        """Start a Windows program. Its output is a pipe, because Wine 8 fails with a file."""
        return subprocess.Popen(
            ["wine", str(program), *arguments],
            cwd=ROOT,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            encoding="utf-8",
            errors="replace",
        )

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Kill all processes of this prefix at the end of the block, or after a time limit."""
        timer = threading.Timer(QUICK_LIMIT_S if self.is_quick else LIMIT_S, self._kill)
        timer.start()
        try:
            yield
        finally:
            timer.cancel()
            self._kill()

    def _kill(self) -> None:
        if (self.folder / "prefix").exists():
            subprocess.run(["wineserver", "--kill"], env=self.environment, check=False)


def run_tests(wine: Wine, arguments: Sequence[str]) -> bool:
    """Run the chosen tests on Windows, and return whether they passed."""
    with tempfile.TemporaryDirectory(prefix="wine-") as folder:
        options = [*QUICK_OPTIONS] if wine.is_quick else [TESTS, "--noconftest", "-vv"]
        options += ["-p", "no:cacheprovider", f"--basetemp=Z:{folder}"]
        options += ["--timeout=300", "--tb=short", "--durations=10", *arguments]
        with wine.start(wine.python, "-m", "pytest", *options) as process:
            assert process.stdout is not None
            try:
                for line in process.stdout:
                    print(line, end="", flush=True)
            except BaseException:
                process.kill()  # leaving the block waits for it
                raise
    return process.returncode == 0


def compare_lab(wine: Wine, arguments: Sequence[str]) -> bool:
    """Run a scenario on Windows and on this system, and return whether the traces are equal."""
    command = ("-m", "pyredis.tools.cli", "lab", "run", "--details", *arguments)
    here = subprocess.check_output([sys.executable, *command], cwd=ROOT, encoding="utf-8")
    ours, theirs = (
        re.findall(r"trace ([0-9a-f]{64})", text)[0]
        for text in (here, wine.check(wine.python, *command))
    )
    verdict = "as on this system" if ours == theirs else f"DIFFERS from {ours}"
    print(f"lab run {' '.join(arguments)}: trace {theirs}, {verdict}")
    return ours == theirs


def main(arguments: Sequence[str]) -> int:
    """Run all checks, and return the exit status."""
    for program in ("wine", "wineserver", "micromamba"):
        if shutil.which(program) is None:
            sys.exit(f"This check needs {program}, which is not on the path.")
    exit_on_signals()  # so that the Windows processes are killed after SIGTERM too
    wine = Wine("--quick" in arguments)
    try:
        with wine.running():
            wine.install()
            results = [run_tests(wine, [each for each in arguments if each != "--quick"])]
            results += [compare_lab(wine, each) for each in LAB_RUNS if not arguments]
    except subprocess.CalledProcessError as error:
        sys.exit(f"{error.output or ''}{error}")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
