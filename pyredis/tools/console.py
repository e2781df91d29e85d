"""Helpers shared by the tools: chunked file reading, progress display, formatting and signals.

Results go to standard output, so they can be piped. Progress goes to standard error, and only if
that is a terminal.
"""

# Python 3.15 imports these on first use. Most tools start without them.
__lazy_modules__ = ["shutil", "tempfile", "pyredis.protocol.client.blocking"]

import argparse
import contextlib
import os
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, BinaryIO, Final, NoReturn, TextIO

from pyredis.base.system import files, signals
from pyredis.protocol.client.blocking import ClientError
from pyredis.protocol.quoting import quote

if TYPE_CHECKING:
    import rich.progress

CHUNK_BYTES: Final = 1 << 18
_INTERVAL_S: Final = 0.2
_UNITS: Final = ("B", "K", "M", "G", "T")


class ToolError(Exception):
    """An error that stops a tool. The message is shown to the user."""


@contextlib.contextmanager
def reading_replies(server: str) -> Iterator[None]:
    """Raise ClientError if the block fails on a reply whose shape is not that of Redis."""
    try:
        yield
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        reason = f"unexpected reply ({error!r})"
        raise ClientError(f"{server}: {reason}", server=server, reason=reason) from error


class Progress:
    """A progress bar on the terminal: the number of keys, the share that is done, and its rate."""

    def __init__(
        self,
        total: int,
        stream: TextIO | None = None,
        clock: Callable[[], float] = time.monotonic,
        *,
        is_in_bytes: bool = True,
    ) -> None:
        """Write to ``stream`` (default: standard error), but only if it is a terminal.

        The rate is shown only if ``total`` is in bytes.
        """
        self._total = total
        self._is_in_bytes = is_in_bytes
        self._stream = sys.stderr if stream is None else stream
        self._clock = clock
        self._due_s = clock() + _INTERVAL_S  # a quick job shows nothing, and never imports rich
        self._is_terminal = self._stream.isatty()
        self._bar: rich.progress.Progress | None = None

    def show(self, done: int, keys: int, note: str = "") -> None:
        """Update the bar, at most five times a second. ``done`` has the unit of the total."""
        if not self._is_terminal or self._clock() < self._due_s:
            return
        self._due_s = self._clock() + _INTERVAL_S
        if self._bar is None:
            self._bar = self._new_bar()
        (task,) = self._bar.task_ids
        self._bar.update(task, completed=done, description=f"{keys} keys", note=note, refresh=True)

    def clear(self) -> None:
        """Remove the bar, so that other text can be printed."""
        if self._bar is not None:
            self._bar.stop()
            self._bar = None

    def _new_bar(self) -> rich.progress.Progress:
        from rich import console, progress

        note = progress.TextColumn("{task.fields[note]}", markup=False)
        bar = progress.Progress(
            *progress.Progress.get_default_columns(),
            progress.TransferSpeedColumn() if self._is_in_bytes else note,
            console=console.Console(file=self._stream),
            auto_refresh=False,
            transient=True,
            redirect_stdout=False,  # results go to standard output unchanged
            redirect_stderr=False,
        )
        bar.add_task("", total=self._total, note="")
        bar.start()
        bar.console.show_cursor()  # a tool that is killed must not leave it hidden
        return bar


def format_table(rows: Sequence[Sequence[str]], align: str) -> str:
    """Return rows as a plain-text table, without a final newline.

    ``align`` has ``<`` (left) or ``>`` (right) for each column. Cells are never wrapped or cut.
    """
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    layout = "  ".join(f"{{:{side}{width}}}" for side, width in zip(align, widths, strict=True))
    return "\n".join(layout.format(*row).rstrip() for row in rows)


class Arguments(argparse.ArgumentParser):
    """An argument parser that exits with status 1 on a usage error, as Redis' tools do."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        options.setdefault("suggest_on_error", True)
        super().__init__(*arguments, **options)

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> Any:
        """Parse as usual, but let a value such as a password begin with a hyphen."""
        return super().parse_known_args(self._with_values_joined(args), namespace)

    def option_named(self, word: str) -> argparse.Action | None:
        """Return the option that a word such as ``--port`` or ``--port=1`` names, if any."""
        name = word.partition("=")[0] if word.startswith("--") else word
        return self._option_string_actions.get(name)

    def _with_values_joined(self, words: Sequence[str]) -> list[str]:
        """Turn ``-a -xyz`` into ``-a=-xyz``, since argparse takes ``-xyz`` for an option."""
        takes_rest = any(
            each.nargs in (argparse.REMAINDER, argparse.PARSER) for each in self._actions
        )
        joined: list[str] = []
        waiting = None  # the option before this word, if it can still take a value
        for at, word in enumerate(words):
            option = self.option_named(word)
            is_command = takes_rest and waiting is None and not word.startswith("-")
            if is_command or word == "--":
                return [*joined, *words[at:]]
            if waiting and waiting.nargs is None and word.startswith("-") and option is None:
                joined[-1] += f"={word}"
            else:
                joined.append(word)
            waiting = option if option and option.nargs != 0 and "=" not in word else None
        return joined

    def error(self, message: str) -> NoReturn:
        """Print the usage and the message, and exit."""
        self.print_usage(sys.stderr)
        self.exit(1, f"{self.prog}: error: {message}\n")


def open_file(path: str) -> tuple[BinaryIO, int]:
    """Open a file for binary reading, and return it with its size. Raises ToolError."""
    try:
        file = files.open_for_reading(path)
        return file, os.fstat(file.fileno()).st_size
    except OSError as error:
        raise ToolError(f"Cannot open file {path}: {reason(error)}") from error


def read(file: BinaryIO, size: int) -> bytes:
    """Read up to ``size`` bytes from a file. Raises ToolError."""
    try:
        return file.read(size)
    except OSError as error:
        raise ToolError(f"Cannot read file {file.name}: {reason(error)}") from error


def chunks(file: BinaryIO) -> Iterator[bytes]:
    """Return an iterator over the rest of a file, in chunks. Raises ToolError."""
    return iter(lambda: read(file, CHUNK_BYTES), b"")


def printable(text: bytes) -> str:
    """Return bytes, such as a key name, as text; quoted if empty or not printable."""
    try:
        plain = text.decode()
    except UnicodeDecodeError:
        return quote(text).decode("ascii", "replace")
    return plain if plain.isprintable() and plain else quote(text).decode("ascii", "replace")


def format_size(size: float) -> str:
    """Format a number of bytes with a unit, such as "1.5M"."""
    for unit in _UNITS:
        if size < 1024 or unit == _UNITS[-1]:
            break
        size /= 1024
    return f"{size:.0f}{unit}" if unit == "B" else f"{size:.1f}{unit}"


def confirm(question: str, *, yes: bool = False) -> bool:
    """Ask a yes/no question, and return whether the answer is "y" or "yes".

    With ``yes``, return True without reading an answer.
    """
    print(f"{question} [y/N]: ", end="", flush=True)
    if yes:
        print("y")
        return True
    answer = sys.stdin.readline()
    return answer.strip().lower() in ("y", "yes")


def reason(error: OSError) -> str:
    """Return the message of an OSError, without its number or file name."""
    return error.strerror or str(error)


def cause(error: OSError, path: str) -> str:
    """Return "file: reason" for an OSError, using ``path`` if the error names no file."""
    return f"{os.fsdecode(error.filename or path)}: {reason(error)}"


def free_path(path: str) -> str:
    """Return ``path`` if it does not exist, otherwise the first unused ``path-2``, ``path-3``..."""
    free = path
    number = 2
    while os.path.lexists(free):
        free = f"{path}-{number}"
        number = number + 1
    return free


@contextlib.contextmanager
def new_folder(path: str, temporary_prefix: str) -> Iterator[str]:
    """Yield a private folder, which is moved to the absolute ``path`` if the block succeeds.

    Otherwise it is removed. Raises OSError, also if another program has filled ``path`` meanwhile.
    """
    parent = os.path.dirname(path)
    os.makedirs(parent, exist_ok=True)
    temporary = tempfile.mkdtemp(prefix=temporary_prefix, dir=parent)
    try:
        yield temporary
        files.sync_directory(temporary)
        files.rename(temporary, path)
        files.sync_directory(parent)
    finally:
        shutil.rmtree(temporary, ignore_errors=True)


def exit_on_signals() -> None:
    """Make SIGTERM and SIGHUP raise SystemExit, so that ``finally`` blocks run."""

    def leave(number: int, frame: object) -> None:
        signals.on_terminate(signal.SIG_IGN)  # the cleanup must not be interrupted
        signals.on_hangup(signal.SIG_IGN)
        sys.exit(128 + number)

    signals.on_terminate(leave)
    signals.on_hangup(leave)
