"""Runs the shell transcripts of a Markdown page, and compares the output with what the page shows.

- In a ``console`` block, a line that begins with ``$`` is a command, and the lines after it are its
  output. ``...`` stands for any text, or on a line of its own for any lines. If no output is shown,
  or only ``...``, the command must succeed.
- A command that ends with ``&`` starts a server. A reader needs time to type the next command, so
  while servers are running, a command is repeated until it prints what is shown.
- A block with ``title="NAME"`` is saved as that file.
- The ports 70xx and 9121 are replaced by free ones.
"""

import difflib
import os
import re
import signal
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

from pyredis.local import free_group_port

PATIENCE_S = 40
_NUMBER = re.compile(r"[0-9a-f]{8,}|\d+(?:\.\d+)?")
_PORT = re.compile(r"\b(70\d\d|9121)\b")


def compare(path: Path, actual: str) -> None:
    """Assert that a file has this text; or, under ``make rewrite``, write it there."""
    if os.environ.get("REWRITE"):
        path.write_text(actual, "utf-8")
    expected = path.read_text("utf-8")
    names = str(path), "this run"
    difference = difflib.unified_diff(expected.splitlines(True), actual.splitlines(True), *names)
    assert actual == expected, "".join(difference) + "\nIf this is intended, run: make rewrite"


def code_blocks(text: str) -> Iterator[tuple[str, str]]:
    """Yield what follows the opening fence, and the contents, of each fenced block."""
    for found in re.finditer(r"(?ms)^```([^\n]*)\n(.*?)^```", text):
        yield found[1], found[2]


def commands(block: str) -> list[tuple[str, str]]:
    """Return each command of a ``console`` block, with the output that is shown for it."""
    return re.findall(r"(?m)^\$ (.*)\n((?:(?!\$ ).*\n)*)", block)


def _pattern(shown: str, ellipsis: str) -> str:
    """Return a regular expression, with ``ellipsis`` for each ``...`` inside a line."""
    return r"(?s:.*)".join(
        ellipsis.join(map(re.escape, lines.split("...")))
        for lines in re.split(r"(?m)^\.\.\.\n", shown)
    )


def matches(shown: str, printed: str) -> bool:
    """Return whether a command's output is the one shown."""
    return bool(re.fullmatch(_pattern(shown, r"(?s:.*)") + r"\s*", printed.replace("\r", "")))


def matches_lab_output(shown: str, printed: str) -> bool:
    """Like ``matches``, but numbers and IDs may differ, and ``...`` in a line stays in that line.

    The numbers of a simulation change with every detail of the server.
    """
    pattern = _pattern(_NUMBER.sub("\0", shown), ".*").replace("\0", "[0-9a-f.]+")
    return bool(re.fullmatch(pattern, printed))


class Shell(ExitStack):
    """Runs commands in a folder, with this environment's programs. Kills its servers at exit."""

    def __init__(self, folder: Path, **variables: str) -> None:
        super().__init__()
        path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
        self._folder = folder
        self._env = os.environ | {"PATH": path, "COLUMNS": "100", "no_proxy": "*"} | variables
        self._has_servers = False

    def run(self, command: str, shown: str = "") -> str:
        """Run a command, assert that its output is the one shown, and return the output."""
        words = ["bash", "-o", "pipefail", "-c", command.removesuffix("&")]
        if command.endswith("&"):
            server = subprocess.Popen(words, cwd=self._folder, env=self._env, process_group=0)
            self.callback(_kill_group, server)
            self._has_servers = True
            return ""
        deadline_s = time.monotonic() + PATIENCE_S * self._has_servers
        while True:
            result = subprocess.run(
                words,
                cwd=self._folder,
                env=self._env,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
            )
            printed = result.stdout.decode()
            has_output = shown.strip() not in ("", "...")
            if matches(shown, printed) if has_output else result.returncode == 0:
                return printed
            assert time.monotonic() < deadline_s, f"$ {command}\n{printed}\nexpected:\n{shown}"
            time.sleep(0.2)


def _kill_group(process: subprocess.Popen[bytes]) -> None:
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


def run_page(text: str, folder: Path) -> int:
    """Run all blocks of a page in order, and return the number of commands."""
    ports: defaultdict[str, int] = defaultdict(free_group_port)
    count = 0
    with Shell(folder) as shell:
        for kind, block in code_blocks(_PORT.sub(lambda found: str(ports[found[0]]), text)):
            if title := re.search(r'title="(.+)"', kind):
                (folder / title[1]).parent.mkdir(parents=True, exist_ok=True)
                (folder / title[1]).write_text(block)
                continue
            assert kind == "console", f"this block would not be run:\n{block}"
            for command, shown in commands(block):
                shell.run(command, shown)
                count += 1
    return count
