"""Runs the shell examples in ``examples/README.md``, line by line.

Each section runs in a copy of the examples folder, with its ports replaced by free ones. A line
that ends with ``&`` starts a server. Servers take time to start, so any other line is retried until
it prints the expected output given in its ``#`` comment, and fails after ``TIMEOUT_S``
seconds.
"""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Final, NamedTuple

from compat.environments import ROOT
from pyredis.local import free_cluster_port

EXAMPLES: Final = ROOT / "examples"
TIMEOUT_S: Final = 60.0
_PORT: Final = re.compile(r"\b70\d\d\b")
_AFTER: Final = {"Sentinels of both kinds": "A primary and two replicas, with TLS and passwords"}
"""Maps a section to the earlier section whose servers it uses."""
_OURS: Final = {
    "pyredis": "pyredis.tools.cli",
    "pyredis-server": "pyredis",
    "pyredis-sentinel": "sentinel",
}
_BUILT_IN: Final = frozenset("cd cp export sh".split())


class Section(NamedTuple):
    """A runnable section of the README: its title and shell lines."""

    title: str
    lines: list[str]

    @property
    def programs(self) -> set[str]:
        """The external programs that must be installed to run this section."""
        words = {re.sub(r"^(\w+=\S* )+", "", line).split()[0] for line in self.lines}
        return words - _BUILT_IN - set(_OURS)


class Failed(Exception):
    """Raised when a line does not print the output that the README shows."""


def sections() -> list[Section]:
    """Return the runnable sections of the README."""
    text = (EXAMPLES / "README.md").read_text()
    found = re.findall(r"^## ([^\n]+)\n(?:(?!^## ).)*?^```sh\n(.*?)^```", text, re.S | re.M)
    return [Section(title, script.splitlines()) for title, script in found]


def run(section: Section, path: str) -> None:
    """Run a section, after the section that it continues, if any. Raises Failed."""
    before = next((each for each in sections() if each.title == _AFTER.get(section.title)), None)
    with tempfile.TemporaryDirectory(prefix="today-") as folder:
        ports = _Ports()
        place = Path(folder, "examples")
        shutil.copytree(EXAMPLES, place, ignore=shutil.ignore_patterns("shop"))
        for file in filter(Path.is_file, place.rglob("*")):
            file.write_text(ports.replace(file.read_text()))
        programs = _our_programs(Path(folder, "bin"))
        settings = {**os.environ, "PATH": f"{programs}:{path}", "PYTHONPATH": str(ROOT)}
        settings.pop("REDISCLI_AUTH", None)
        with _Shell(place, settings) as shell:
            for part in filter(None, (before, section)):
                shell.folder = place
                for line in part.lines:
                    shell.run(ports.replace(line))


class _Ports(dict[str, str]):
    """Maps each README port to a free one whose cluster bus port is free as well."""

    def __missing__(self, port: str) -> str:
        self[port] = str(free_cluster_port())
        return self[port]

    def replace(self, text: str) -> str:
        return _PORT.sub(lambda found: self[found[0]], text)


def _our_programs(folder: Path) -> Path:
    """Create a folder of wrapper scripts for the commands that installing pyredis provides."""
    folder.mkdir()
    for name, module in _OURS.items():
        program = folder / name
        program.write_text(f'#!/bin/sh\nexec "{sys.executable}" -m {module} "$@"\n')
        program.chmod(0o755)
    return folder


class _Shell:
    """A context manager that runs shell lines and kills the servers they started on exit."""

    def __init__(self, folder: Path, settings: dict[str, str]) -> None:
        self.folder = folder
        self._settings = settings
        self._log = folder.parent / "log"
        self._servers: list[subprocess.Popen[bytes]] = []

    def __enter__(self) -> _Shell:
        return self

    def __exit__(self, *reason: object) -> None:
        for server in self._servers:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(server.pid, signal.SIGKILL)
            server.wait()

    def run(self, line: str) -> None:
        """Run one line. Raises Failed if it does not print the expected output in time."""
        command, _, expected = (part.strip() for part in line.partition("  # "))
        if command.startswith("cd "):
            self.folder /= command[3:]
        elif command.startswith("export "):
            name, _, value = command[7:].partition("=")
            self._settings[name] = value
        elif command.endswith("&"):
            with self._log.open("ab") as log:
                self._servers.append(
                    subprocess.Popen(
                        ["sh", "-c", f"exec {command[:-1]}"], cwd=self.folder, env=self._settings,
                        stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True,
                    )
                )  # fmt: skip
        else:
            self._until(command, expected)

    def _until(self, command: str, expected: str) -> None:
        deadline_s = time.monotonic() + TIMEOUT_S
        while True:
            done = subprocess.run(
                ["sh", "-c", command], cwd=self.folder, env=self._settings, capture_output=True,
                text=True, stdin=subprocess.DEVNULL, check=False,
            )  # fmt: skip
            if done.returncode == 0 and expected in done.stdout:
                return
            if time.monotonic() > deadline_s:
                log = self._log.read_text() if self._log.exists() else ""
                raise Failed(f"{command}\n{done.stdout}{done.stderr}{log[-4000:]}")
            time.sleep(0.2)
