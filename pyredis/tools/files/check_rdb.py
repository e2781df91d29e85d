"""``pyredis check-rdb``: checks an RDB file and summarizes its contents.

The whole file is read as a server would read it, decoding all values. The lines that scripts look
for, and the exit status (0: valid, 1: not), are those of redis-check-rdb. A summary follows: keys
by type and by encoding, sizes, databases and expiries. For a damaged file the tool prints the
error, its offset, the key being read, and the offset up to which the file is valid.

It does not check that each key is unique, since that would need memory for all names.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Sequence

from pyredis.base.version import REDIS_VERSION, VERSION
from pyredis.config.config import Config
from pyredis.data.codec.module_data import module_name
from pyredis.persistence.rdb.format import Aux, End, Event, RdbError, SelectDb
from pyredis.persistence.rdb.reader import Reader
from pyredis.tools.console import (
    Arguments,
    Progress,
    chunks,
    format_size,
    format_table,
    open_file,
    printable,
)
from pyredis.tools.files.rdb_survey import ENCODINGS, Survey, first_release

Print = Callable[[str], None]


class RdbCheck:
    """An incremental check of one RDB file. ``error`` is the damage that was found, or None."""

    def __init__(self, now_ms: int, emit: Print) -> None:
        self.survey = Survey(now_ms)
        self.reader = Reader(Config(), details=True, strict=True)
        self.error: RdbError | None = None
        self._emit = emit

    def feed(self, chunk: bytes) -> bool:
        """Check the next bytes. Return False after an error or the end of the RDB data."""
        return self._take(lambda: self.reader.feed(chunk)) and not self.reader.done

    def finish(self) -> bool:
        """Signal the end of the file, and return whether it is valid."""
        while not self.reader.done and self._take(self.reader.finish):
            pass
        return self.error is None

    def _take(self, step: Callable[[], list[Event]]) -> bool:
        try:
            events = step()
        except RdbError as error:
            self.error = error
            return False
        self.survey.take(events)
        for event in events:
            if isinstance(event, Aux):
                self._emit(
                    f"[offset {event.offset}] AUX FIELD {printable(event.name)} = "
                    f"'{printable(event.value) if event.value else ''}'"
                )
            elif isinstance(event, SelectDb):
                self._emit(f"[offset {event.offset}] Selecting DB ID {event.number}")
            elif isinstance(event, End) and event.checksum:
                self._emit(f"[offset {self.reader.offset}] Checksum OK")
            elif isinstance(event, End):
                self._emit(f"[offset {self.reader.offset}] RDB file was saved without checksum")
        return True

    # Results

    def report(self) -> None:
        """Print the verdict and the key counts, in the format of redis-check-rdb."""
        survey = self.survey
        error = self.error
        if error is None:
            self._emit(f"[offset {self.reader.offset}] \\o/ RDB looks OK! \\o/")
        else:
            self._emit("--- RDB ERROR DETECTED ---")
            self._emit(f"[offset {error.offset}] {_explain(error)}")
            if error.key is not None:
                self._emit(f"[additional info] Reading key '{printable(error.key)}'")
            if survey.last_key is not None:
                self._emit(f"[additional info] Last good key '{printable(survey.last_key)}'")
            self._emit(f"[additional info] Good up to offset {self.reader.offset}")
        self._emit(f"[info] {survey.keys} keys read")
        self._emit(f"[info] {survey.expires} expires")
        self._emit(f"[info] {survey.expired} already expired")

    def contents(self) -> None:
        """Print a summary of the file's contents, as far as it was read."""
        survey, emit = self.survey, self._emit
        if not survey.version:
            return
        emit(f"[info] RDB version {survey.version} (since {first_release(survey.version)})")
        if survey.functions:
            emit(f"[info] {survey.functions} function libraries")
        for module_id in survey.modules:
            emit(f"[info] data of module {module_name(module_id)}")
        if survey.field_ttls:
            emit(f"[info] {survey.field_ttls} hashes with field TTLs")
        for number, keys in sorted(survey.keys_by_db.items()):
            emit(f"[info] db{number}: {keys} keys, {survey.expires_by_db[number]} expires")
        rows = [("type", "keys", "elements", "bytes")]
        for name, keys in survey.keys_by_type.most_common():
            size = format_size(survey.bytes_by_type[name])
            rows.append((name, str(keys), str(survey.elements_by_type[name]), size))
        _table(emit, rows)
        encodings = [("RDB encoding", "keys", "bytes")]
        for kind, keys in survey.keys_by_encoding.most_common():
            encodings.append(
                (
                    ENCODINGS.get(kind, str(kind)),
                    str(keys),
                    format_size(survey.bytes_by_encoding[kind]),
                )
            )
        _table(emit, encodings)
        if survey.keys:
            size_bytes, largest = survey.largest
            emit(f"[info] largest: {printable(largest)} with {size_bytes} bytes")


def _explain(error: RdbError) -> str:
    """Return redis-check-rdb's message for an error if there is one, else the error's reason."""
    if "unexpected end" in error.reason:
        return "Unexpected EOF reading RDB file"
    if "checksum" in error.reason:
        return "RDB CRC error"
    if "signature" in error.reason:
        return "Wrong signature trying to load DB from file"
    if "format version" in error.reason:
        return f"Can't handle RDB format version {error.reason.rpartition(' ')[2]}"
    return error.reason


def _table(emit: Print, rows: Sequence[tuple[str, ...]]) -> None:
    if len(rows) > 1:
        for line in format_table(rows, "<".ljust(len(rows[0]), ">")).splitlines():
            emit(f"  {line}")


def check_stream(
    parts: Iterable[bytes], size: int, name: str, emit: Print, full: bool = True
) -> RdbCheck:
    """Check an RDB file given in chunks, and print the result; with ``full``, also a summary."""
    emit(f"[offset 0] Checking RDB file {name}")
    progress = Progress(size)
    done_bytes = 0

    def emit_above_progress(text: str) -> None:
        progress.clear()
        emit(text)

    check = RdbCheck(time.time_ns() // 1_000_000, emit_above_progress)
    for part in parts:
        done_bytes += len(part)
        if not check.feed(part):
            break
        progress.show(done_bytes, check.survey.keys)
    check.finish()
    progress.clear()
    check.report()
    if full:
        check.contents()
    return check


def main(arguments: list[str], program: str = "pyredis check-rdb") -> int:
    """Run ``pyredis check-rdb``, and return the exit status."""
    parser = Arguments(
        program,
        description="Check an RDB file and summarize its contents. The exit status is 1 if it is "
        "damaged or cannot be read.",
    )
    parser.add_argument("file")
    parser.add_argument(
        "-v", "--version", action="version", version=f"{program} {REDIS_VERSION} ({VERSION})"
    )
    options = parser.parse_args(arguments)
    file, size = open_file(options.file)
    with file:
        check = check_stream(chunks(file), size, options.file, print)
    return 0 if check.error is None else 1
