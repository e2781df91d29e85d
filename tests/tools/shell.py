"""Runs the tools in this process, and compares all that they do with a transcript.

A transcript is a file in ``transcripts/``. It runs in an empty folder. These lines are its input:

    $ [NAME=value ...] [tty] pyredis ARGUMENTS [<<< INPUT]     a command; INPUT is Python
    % STATEMENT                     Python, with the names of the test and the public ones of Shell
    = HOST:PORT [COMMAND -> REPLY, ...]                        a scripted server; see ``Peers``
    # a comment

All other lines are the result:

    | standard output     ! standard error     ? exit status, unless 0     > a traced event

Time starts at ``START_S``, and passes only when a tool sleeps. After an intended change,
``make rewrite`` records the new results.
"""

import importlib
import io
import os
import re
import shlex
import sys
import time
from pathlib import Path
from typing import Any

import pytest

from pyredis.base.system import files, signals
from pyredis.protocol.client import blocking
from pyredis.tools import cli
from pyredis.tools.up import control
from tests.support.transcripts import compare
from tests.tools.peers import Peers

TRANSCRIPTS = Path(__file__).parent / "transcripts"
START_S = 1_800_000_000


class Time:
    """Replaces the module ``time`` in the tools."""

    strftime = staticmethod(time.strftime)

    def __init__(self) -> None:
        self.elapsed_ms = 0

    def sleep(self, seconds: float) -> None:
        self.elapsed_ms += round(seconds * 1000)
        assert self.elapsed_ms < 10_000_000, "the wait does not end"

    def monotonic(self) -> float:
        return self.elapsed_ms / 1000

    def time(self) -> float:
        return START_S + self.monotonic()

    def time_ns(self) -> int:
        return (START_S * 1000 + self.elapsed_ms) * 1_000_000

    def gmtime(self, seconds: float | None = None) -> Any:
        return time.gmtime(self.time() if seconds is None else seconds)


class _Stream(io.BytesIO):
    def __init__(self, write: Any, is_terminal: bool, content: bytes = b"") -> None:
        super().__init__(content)
        self.write, self.isatty = write, lambda: is_terminal


class Shell:
    """Plays one transcript. ``aliases`` maps texts that vary, such as ports, to their names."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.aliases = {str(folder / "cwd"): "/cwd"}
        self.clock = Time()
        self.patch = monkeypatch.setattr
        self.peers = Peers(self.event, blocking._connect)
        self._traced: tuple[str, ...] = ()
        self._hidden: tuple[str, ...] = ()
        self._result: list[list[Any]] = []  # the mark of a stream, and consecutive bytes on it
        (folder / "cwd").mkdir()
        monkeypatch.chdir(folder / "cwd")
        monkeypatch.delenv("REDISCLI_AUTH", raising=False)
        monkeypatch.setenv("COLUMNS", "100")
        self.patch(control, "PREFIX", "no-group-")  # the user may be running one
        self.patch(blocking, "_connect", self.peers.connect)
        self.patch(files, "sync", self._sync)
        self.patch(files, "sync_directory", lambda path: self.event("sync", f"{path}/"))
        for name in ("on_terminate", "on_hangup"):
            self.patch(signals, name, lambda _, name=name: self.event("signal", name))

    def play(self, name: str, **names: Any) -> None:
        """Run a transcript, and assert that it is reproduced."""
        names = {each: getattr(self, each) for each in dir(self) if each[0] != "_"} | names
        expected, actual = (TRANSCRIPTS / f"{name}.txt").read_text("utf-8"), ""
        for line in expected.splitlines():
            if not line.startswith(("|", "!", "?", ">")):
                actual += f"{line}\n{self._run(line, names)}"
        compare(TRANSCRIPTS / f"{name}.txt", actual)

    # For transcripts

    def trace(self, *kinds: str) -> None:
        """Show these events from now on: connect, send, close, sync, signal, or a test's own."""
        self._traced = kinds

    def hide(self, *commands: str) -> None:
        """Leave the commands that begin with these words out of the trace from now on."""
        self._hidden = commands

    def event(self, kind: str, text: str) -> None:
        if kind in self._traced and not text.partition(" ")[2].startswith(self._hidden):
            self._add(">", f"{kind} {text}\n".encode())

    def write(self, path: str, content: bytes | str) -> None:
        """Replace a file by a new one."""
        Path(path).parent.mkdir(parents=True, exist_ok=True)
        Path(".new").write_bytes(content.encode() if isinstance(content, str) else content)
        os.replace(".new", path)

    def read(self, path: str) -> bytes:
        return Path(path).read_bytes()

    def cat(self, path: str) -> None:
        print(self.read(path).decode(), end="")

    def ls(self, folder: str) -> None:
        """Print all files and empty folders below a folder."""
        for path in sorted(Path(folder).rglob("*")):
            if path.is_file():
                is_private = not path.stat().st_mode & 0o077
                print(f"{path.as_posix()}: {path.stat().st_size} bytes{', private' * is_private}")
            elif not any(path.iterdir()):
                print(f"{path.as_posix()}/")

    # Running

    def _run(self, line: str, names: dict[str, Any]) -> str:
        mark, _, text = line.partition(" ")
        for varying, alias in self.aliases.items():
            text = text.replace(alias, varying)
        started_ms, self._result = self.clock.elapsed_ms, []
        with pytest.MonkeyPatch.context() as patch:
            self._redirect(patch, is_terminal=False)
            if mark == "$":
                text, _, stdin = text.partition(" <<< ")
                self._command(shlex.split(text), eval(stdin or "b''", names), patch)
            elif mark == "%":
                patch.setattr(sys, "displayhook", lambda value: value is None or print(repr(value)))
                exec(compile(f"{text}\n", "transcript", "single"), names)
            elif mark == "=":
                self.peers.script(text, names)
        if mark == "$" and self.clock.elapsed_ms > started_ms:
            self._add(">", b"slept %g s\n" % ((self.clock.elapsed_ms - started_ms) / 1000))
        return "".join(self._lines(*each) for each in self._result)

    def _command(self, words: list[str], stdin: bytes, patch: pytest.MonkeyPatch) -> None:
        while "=" in words[0]:
            patch.setenv(*words.pop(0).split("=", 1))
        is_terminal = words[0] == "tty"
        program, *arguments = words[is_terminal:]
        if arguments and arguments[0] in cli.COMMANDS:
            importlib.import_module(cli.COMMANDS[arguments[0]].module)
        for name in [each for each in sys.modules if each.startswith("pyredis.tools.")]:
            if getattr(sys.modules[name], "time", None) is time:
                patch.setattr(sys.modules[name], "time", self.clock)
        self._redirect(patch, is_terminal, stdin)
        try:
            status: object = cli.main(arguments, program)
        except SystemExit as end:
            status = end.code
        if status != 0:
            self._add("?", f"{status}\n".encode())

    def _redirect(self, patch: pytest.MonkeyPatch, is_terminal: bool, stdin: bytes = b"") -> None:
        for name, mark in ("stdout", "|"), ("stderr", "!"):
            stream = _Stream(lambda data, mark=mark: self._add(mark, data), is_terminal)
            stream.writelines = lambda lines, write=stream.write: write(b"".join(lines))
            text = io.TextIOWrapper(stream, "utf-8", newline="\n", write_through=True)
            patch.setattr(sys, name, text)
        stream = _Stream(None, is_terminal, stdin)
        patch.setattr(sys, "stdin", io.TextIOWrapper(stream, "utf-8"))

    def _add(self, mark: str, data: bytes) -> int:
        if not self._result or self._result[-1][0] != mark:
            self._result.append([mark, b""])
        self._result[-1][1] += data
        return len(data)

    def _lines(self, mark: str, data: bytes) -> str:
        text = data.decode("utf-8", "backslashreplace").replace("\r", "\\r")
        text = re.sub(r"(?m)^usage: .*\n(?: +\S.*\n)*", "usage: ...\n", text)  # it varies by Python
        if text.startswith("*"):  # commands in RESP: each on one line
            text = re.sub(r"\\r\n\$\d+\\r\n", " ", text).replace("\\r", "")
        for varying, alias in self.aliases.items():
            text = text.replace(varying, alias)
        return "".join(f"{mark} {line}".rstrip() + "\n" for line in text.splitlines())

    def _sync(self, descriptor: int) -> None:
        state = os.fstat(descriptor)
        for path in Path().rglob("*"):
            if os.path.samestat(path.lstat(), state):
                name = path.as_posix().replace(f".{os.getpid()}.", ".PID.")
                self.event("sync", f"{name} with {state.st_size} bytes")
