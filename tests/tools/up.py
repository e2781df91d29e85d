"""Runs ``pyredis up`` as a process, and finds what it has started."""

import contextlib
import os
import shlex
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from pyredis.local import free_group_port
from pyredis.local.ports import SENTINEL_PORT_OFFSET, reserve
from pyredis.protocol.client.blocking import Client, Target
from pyredis.protocol.nodes import BUS_PORT_OFFSET
from pyredis.tools import cli
from tests.sentinel.groups import until
from tests.support import ROOT

HOSTS = ("127.0.0.1", "127.0.0.2", "127.0.0.3")
LIMIT_S = 60


class Up:
    """A ``pyredis up`` process with piped output and a private temporary directory."""

    def __init__(
        self, folder: Path, *arguments: str, port: int = 0, launcher: Sequence[str] = ()
    ) -> None:
        """Start it. ``launcher`` is the start of a command that replaces itself with the rest."""
        self.port = port or free_group_port()
        self.folder = folder
        self.output = Path(tempfile.mkstemp(dir=folder)[1])
        with self.output.open("wb") as output:
            self.process = subprocess.Popen(
                [
                    *launcher,
                    sys.executable,
                    "-m",
                    "pyredis.tools.cli",
                    "up",
                    *arguments,
                    f"--port={self.port}",
                ],
                stdout=output,
                stderr=subprocess.STDOUT,
                cwd=ROOT,
                env={**os.environ, "TMPDIR": str(folder), "PYTHONPATH": str(ROOT)},
            )

    def wait_for(self, text: str) -> None:
        until(lambda: text in self.text or self.process.poll() is not None, LIMIT_S, text)
        assert text in self.text, self.text

    @property
    def text(self) -> str:
        return self.output.read_text()

    def ask(self, *words: str, host: str = HOSTS[0]) -> object:
        client = Client(Target(host, self.port))
        try:
            return client.call(*words)
        finally:
            client.close()

    def end(self, number: signal.Signals = signal.SIGINT) -> int:
        self.process.send_signal(number)
        return self.process.wait(LIMIT_S)

    def close(self) -> None:
        if self.process.poll() is None:
            self.end()


Start = Callable[..., Up]


def run(capsys: pytest.CaptureFixture[str], line: str) -> str:
    """Run the words after ``pyredis``, which must succeed, and return the output."""
    status, output = cli.main(shlex.split(line), "pyredis"), "".join(capsys.readouterr())
    assert status == 0, output
    return output


def consecutive_ports(count: int) -> int:
    """Return a ``--port`` for ``count`` nodes with ``--host``, with their bus or Sentinels."""
    while True:
        first = free_group_port()
        starts = first, first + BUS_PORT_OFFSET, first + SENTINEL_PORT_OFFSET
        if reserve([start + index for start in starts for index in range(1, count)]):
            return first


def homes(folder: Path) -> list[Path]:
    return list(folder.glob("pyredis-up-*"))


def processes_of(folder: Path) -> list[int]:
    """Return the IDs of all processes whose working directory is inside a folder."""
    found = []
    for path in Path("/proc").glob("[0-9]*/cwd"):
        with contextlib.suppress(OSError):  # the process has exited meanwhile
            if os.readlink(path).startswith(str(folder)):
                found.append(int(path.parent.name))
    return found


def pasted(group: Up, beginning: str) -> dict[str, object]:
    """Execute the Python snippet exactly as displayed, and return its variables."""
    lines = group.text.splitlines()
    first = next(number for number, line in enumerate(lines) if line.startswith(beginning))
    names: dict[str, object] = {}
    exec("\n".join(lines[first : lines.index("", first)]), names)
    return names
