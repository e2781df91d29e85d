"""Helpers shared by the tools: chunked file reading, progress display, formatting and signals.

Results go to standard output, so they can be piped. Progress goes to standard error, and only if
that is a terminal.
"""

from __future__ import annotations

import argparse
import os
import signal
import sys
import time
from collections.abc import Callable, Iterator
from typing import BinaryIO, Final, NoReturn, TextIO

from pyredis.protocol.quoting import quote

CHUNK_BYTES: Final = 1 << 18
_INTERVAL_S: Final = 0.2
_UNITS: Final = ("B", "K", "M", "G", "T")


class ToolError(Exception):
    """An error that stops a tool. The message is shown to the user."""


class Progress:
    """A progress line on the terminal: percentage of bytes read, number of keys and rate."""

    def __init__(
        self,
        total_bytes: int,
        stream: TextIO | None = None,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """Write to ``stream`` (default: standard error), but only if it is a terminal."""
        self._total_bytes = total_bytes
        self._stream = sys.stderr if stream is None else stream
        self._clock = clock
        self._start_s = self._shown_s = clock()
        self._on = self._stream.isatty()
        self._width = 0

    def show(self, done_bytes: int, keys: int) -> None:
        """Update the line, at most five times a second."""
        if not self._on:
            return
        now_s = self._clock()
        if now_s - self._shown_s < _INTERVAL_S:
            return
        self._shown_s = now_s
        rate = done_bytes / (now_s - self._start_s) / (1 << 20)
        percent = 100 * done_bytes / (self._total_bytes or 1)
        text = f"{percent:5.1f}%  {keys} keys  {rate:.1f} MB/s"
        self._width = max(self._width, len(text))
        self._stream.write(f"\r{text:<{self._width}}")
        self._stream.flush()

    def clear(self) -> None:
        """Remove the line, so that other text can be printed."""
        if self._width:
            self._stream.write(f"\r{'':<{self._width}}\r")
            self._stream.flush()
            self._width = 0


class Arguments(argparse.ArgumentParser):
    """An argument parser that exits with status 1 on a usage error, as Redis' tools do."""

    def error(self, message: str) -> NoReturn:
        """Print the usage and the message, and exit."""
        self.print_usage(sys.stderr)
        self.exit(1, f"{self.prog}: error: {message}\n")


def open_file(path: str) -> tuple[BinaryIO, int]:
    """Open a file for binary reading, and return it with its size. Raises ToolError."""
    try:
        file = open(path, "rb")  # noqa: SIM115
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


def shown(text: bytes) -> str:
    """Return bytes, such as a key name, as text; quoted if empty or not printable."""
    try:
        plain = text.decode()
    except UnicodeDecodeError:
        return quote(text).decode("ascii", "replace")
    return plain if plain.isprintable() and plain else quote(text).decode("ascii", "replace")


def human(size: float) -> str:
    """Format a number of bytes with a unit, such as "1.5M"."""
    for unit in _UNITS:
        if size < 1024 or unit == _UNITS[-1]:
            break
        size /= 1024
    return f"{size:.0f}{unit}" if unit == "B" else f"{size:.1f}{unit}"


def confirm(question: str, yes: bool = False) -> bool:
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
    free, number = path, 2
    while os.path.lexists(free):
        free, number = f"{path}-{number}", number + 1
    return free


def exit_on_signals() -> None:
    """Make SIGTERM and SIGHUP raise SystemExit, so that ``finally`` blocks run."""

    def leave(number: int, frame: object) -> None:
        for each in (signal.SIGTERM, signal.SIGHUP):
            signal.signal(each, signal.SIG_IGN)  # the cleanup must not be interrupted
        sys.exit(128 + number)

    for each in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(each, leave)
