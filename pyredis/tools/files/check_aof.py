"""``pyredis check-aof``: checks append-only files, summarizes their contents and repairs them.

The argument is a single file (with or without an RDB preamble), a manifest, the directory of a
multi-part AOF, or the node's directory that contains it. Every file is read command by command, and
the tool prints the offset up to which it is valid. A file may be truncated, have a MULTI without
EXEC, end in zeros after a power failure, or be corrupt in the middle.

``--fix`` truncates the file at that offset, and saves the removed bytes in another file. Only the
last file can be truncated, because the commands of later files depend on those of earlier ones.
``--truncate-to-timestamp`` is point-in-time recovery; it needs ``aof-timestamp-enabled``.

The lines that scripts look for, the prompts, and the exit status (0: valid or repaired, 1: not) are
those of redis-check-aof.
"""

import functools
import os
import sys
import time
from collections.abc import Iterator
from itertools import chain
from typing import TYPE_CHECKING, BinaryIO, NamedTuple

from pyredis.base.system import files
from pyredis.base.system.replacing import PRIVATE, replace_file
from pyredis.commands.table import command_table
from pyredis.persistence.aof.manifest import SUFFIX, ManifestError, decode
from pyredis.persistence.rdb.format import HEADER_BYTES, SIGNATURES, Aux, Key, RdbError
from pyredis.tools.console import (
    Arguments,
    Progress,
    ToolError,
    cause,
    chunks,
    confirm,
    free_path,
    open_file,
    read,
    reason,
)
from pyredis.tools.files.aof_survey import AofSurvey
from pyredis.tools.files.rdb_view import checking_reader, read_events

if TYPE_CHECKING:
    from pyredis.protocol.specs.registry import Table

AOF_FOLDER = "appendonlydir"
_COMMANDS_SHOWN = 20
_MANIFEST_MAX_BYTES = 1 << 24


class Options(NamedTuple):
    """The command-line options of ``check-aof``. ``until_s`` is a Unix time to truncate to."""

    fix: bool = False
    yes: bool = False
    until_s: int | None = None
    quiet: bool = False


class _Part(NamedTuple):
    """One file of an AOF."""

    path: str
    name: str  # for messages
    kind: str  # "AOF", "BASE AOF" or "INCR AOF"
    is_last: bool


class Failed(Exception):
    """A file is not valid. The details have already been printed; the exit status is 1."""


@functools.cache
def _table() -> Table:
    return command_table()


def check(path: str, options: Options) -> None:
    """Check a file, manifest or directory. Raises Failed if it is invalid, or ToolError."""
    if os.path.isdir(path):
        path = _manifest_in(path)
    file, _ = open_file(path)
    with file:
        head = read(file, 4096)
        if _is_manifest(path, head):
            _check_parts(path, head + read(file, _MANIFEST_MAX_BYTES), options)
            return
    print("Start checking Old-Style AOF")
    _check_file(_Part(path, name=path, kind="AOF", is_last=True), options)


def _manifest_in(folder: str) -> str:
    """Return the only manifest in a directory or its AOF subdirectory. Raises ToolError."""
    found = _manifests(folder)
    if not found:
        with os.scandir(folder) as entries:
            inside = {entry.name: entry.path for entry in entries if entry.is_dir()}
        usual = [inside[AOF_FOLDER]] if AOF_FOLDER in inside else sorted(inside.values())
        found = [path for each in usual for path in _manifests(each)]
    if len(found) != 1:
        names = ": " + ", ".join(os.path.relpath(path, folder) for path in found) if found else ""
        raise ToolError(f"{folder}: expected one manifest (*{SUFFIX}), found {len(found)}{names}")
    return found[0]


def _manifests(folder: str) -> list[str]:
    try:
        names = sorted(os.listdir(folder))
    except OSError as error:
        raise ToolError(f"Cannot read folder {folder}: {reason(error)}") from error
    return [
        os.path.join(folder, name)
        for name in names
        if name.endswith(SUFFIX) and not name.startswith("temp-")
    ]


def _is_manifest(path: str, head: bytes) -> bool:
    lines = [line for line in head.split(b"\n") if not line.startswith(b"#")]
    return path.endswith(SUFFIX) or (bool(lines) and lines[0].startswith(b"file "))


def _check_parts(path: str, text: bytes, options: Options) -> None:
    print("Start checking Multi Part AOF")
    try:
        manifest = decode(text)
    except ManifestError as error:
        print(error)
        raise Failed from error
    folder = os.path.dirname(path)
    parts = manifest.parts
    first_incremental = 1 if manifest.base else 0
    for number, part in enumerate(parts):
        part_path = os.path.join(folder, part.name)
        if part is manifest.base:
            file, _ = open_file(part_path)
            with file:
                form = "RDB" if read(file, HEADER_BYTES).startswith(SIGNATURES) else "RESP"
            print(f"Start to check BASE AOF ({form} format).")
        elif number == first_incremental:
            print("Start to check INCR files.")
        kind = "BASE AOF" if part is manifest.base else "INCR AOF"
        _check_file(_Part(part_path, part.name, kind, is_last=number == len(parts) - 1), options)
    print("All AOF files and manifest are valid")


def _check_file(part: _Part, options: Options) -> None:
    """Check one file, and repair it if requested. Raises Failed if it remains invalid."""
    file, size = open_file(part.path)
    if not size:
        file.close()
        print(f"{part.kind} {part.name} is empty")
        return
    with file:
        survey = _survey(file, size, part.name, options)
    if survey.stop_offset is not None:
        _truncate_to_time(part, survey, options)
        return
    if survey.problem:
        _print_problem(part.name, survey)
    if options.until_s is not None and not survey.problem:
        print(f"Truncate nothing in AOF {part.name} to timestamp {options.until_s}")
    else:
        print(
            f"AOF analyzed: filename={part.name}, size={size}, ok_up_to={survey.valid_offset}, "
            f"ok_up_to_line={survey.valid_line}, diff={size - survey.valid_offset}"
        )
    if not options.quiet:
        _print_contents(survey)
    if not survey.problem:
        print(f"{part.kind} {part.name} is valid")
    elif not options.fix:
        print(f"AOF {part.name} is not valid. Use the --fix option to try fixing it.")
        raise Failed
    else:
        _fix(part, size, survey, options)


def _survey(file: BinaryIO, size: int, name: str, options: Options) -> AofSurvey:
    """Read a file, including any RDB preamble. Raises Failed if that is damaged or too new."""
    head = read(file, HEADER_BYTES)
    source: Iterator[bytes] = chain((head,), chunks(file))
    start = 0
    rest = b""
    if head.startswith(SIGNATURES):
        start, rest = _check_preamble(source, size, name, options)
    survey = AofSurvey(_table(), start, options.until_s)
    progress = Progress(size)
    for chunk in chain((rest,), source):
        survey.feed(chunk)
        progress.show(survey.size, survey.keys)
        if survey.stop_offset is not None:
            break
    progress.clear()
    survey.finish()
    return survey


def _check_preamble(
    source: Iterator[bytes], size: int, name: str, options: Options
) -> tuple[int, bytes]:
    """Check the RDB data that begins a file. Return its length, and the bytes read beyond it."""
    reader = checking_reader(packs=True)
    keys = 0
    saved_s = 0
    try:
        for event in read_events(reader, source, size):
            if isinstance(event, Key):
                keys += 1
            elif isinstance(event, Aux) and event.name == b"ctime" and event.value[:20].isdigit():
                saved_s = int(event.value[:20])
    except RdbError as error:
        print(f"{error}\nRDB preamble of AOF file is not sane, aborting.")
        raise Failed from error
    if options.until_s is not None and saved_s > options.until_s:
        print(f"AOF {name} was rewritten at {saved_s}, and cannot go back before that.")
        raise Failed
    if not options.quiet:
        print(f"[info] {keys} keys in the RDB preamble")
    print("RDB preamble is OK, proceeding with AOF tail...")
    return reader.offset, reader.rest


def _print_problem(name: str, survey: AofSurvey) -> None:
    print(f"0x{survey.problem_offset:>16x}: {survey.problem}")
    if survey.is_malformed:
        print(f"AOF {name} format error")
    if survey.zero_bytes:
        print(
            f"The last {survey.zero_bytes} bytes are zeros, as after a power cut: they can be "
            "removed without losing a command."
        )
    elif survey.tail:
        print(f"Bytes at that offset: {survey.tail!r}")


def _print_contents(survey: AofSurvey) -> None:
    total = survey.commands.total()
    more = "at least " if survey.more_keys else ""
    print(f"[info] {total} commands, {more}{survey.keys} different keys")
    counted = survey.commands.most_common(_COMMANDS_SHOWN)
    if counted:
        print("[info] " + ", ".join(f"{name} {count}" for name, count in counted))
    if survey.first_s is not None and survey.last_s is not None:
        print(f"[info] timestamps from {_time(survey.first_s)} to {_time(survey.last_s)}")


def _time(time_s: int) -> str:
    return time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(time_s)) + f" UTC ({time_s})"


def _fix(part: _Part, size: int, survey: AofSurvey, options: Options) -> None:
    valid = survey.valid_offset
    if not valid and survey.is_malformed:
        print(f"AOF {part.name} does not start with a command: is it an AOF? It was not changed.")
        raise Failed
    if not part.is_last:
        print(f"Failed to truncate AOF {part.name} because it is not the last file")
        raise Failed
    print(
        f"This will shrink the AOF {part.name} from {size} bytes, with {size - valid} bytes, "
        f"to {valid} bytes"
    )
    if not confirm("Continue?", yes=options.yes):
        print("Aborting...")
        raise Failed
    removed = _truncate(part.path, valid, keep=not survey.zero_bytes)
    print(f"Successfully truncated AOF {part.name}{removed}")


def _truncate_to_time(part: _Part, survey: AofSurvey, options: Options) -> None:
    stop = survey.stop_offset
    assert stop is not None
    if survey.is_in_transaction:
        stop = survey.valid_offset  # a transaction is not cut in two
    if not stop:
        print(f"AOF {part.name} has nothing before timestamp {options.until_s}, aborting...")
        raise Failed
    if not part.is_last:
        print(
            f"Failed to truncate AOF {part.name} to timestamp {options.until_s} to offset {stop} "
            "because it is not the last file.\nTo go back so far, delete the later files and their "
            "lines in the manifest, and run this again."
        )
        raise Failed
    removed = _truncate(part.path, stop, keep=True)
    print(f"Successfully truncated AOF {part.name} to timestamp {options.until_s}{removed}")


def _truncate(path: str, size: int, *, keep: bool) -> str:
    """Truncate a file to ``size`` bytes. With ``keep``, first save the removed bytes to a file.

    Return a message that names that file, or "". Raises ToolError.
    """
    line = ""
    try:
        with open(path, "r+b") as file:
            if keep and size < os.fstat(file.fileno()).st_size:
                file.seek(size)
                removed = free_path(f"{path}.removed")
                replace_file(removed, chunks(file), mode=PRIVATE)
                line = f"\nThe removed bytes are in {removed}"
            file.truncate(size)
            files.sync(file.fileno())
    except OSError as error:
        raise ToolError(f"Failed to truncate AOF {cause(error, path)}") from error
    return line


def main(arguments: list[str], program: str = "pyredis check-aof") -> int:
    """Run ``pyredis check-aof``, and return the exit status."""
    parser = Arguments(
        program,
        description="Check an append-only file, or all files of a manifest or of a folder. The "
        "exit status is 1 if a file is not valid or cannot be read.",
    )
    parser.add_argument("path", metavar="FILE|FOLDER|MANIFEST")
    action = parser.add_mutually_exclusive_group()
    action.add_argument("--fix", action="store_true", help="truncate the file at the first damage")
    action.add_argument(
        "--truncate-to-timestamp", metavar="T", help="remove all commands after this Unix time"
    )
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")
    parser.add_argument("--quiet", action="store_true", help="do not summarize the contents")
    options = parser.parse_args(arguments)
    until_s: int | None = None
    if options.truncate_to_timestamp is not None:
        if not options.truncate_to_timestamp.isdigit() or not int(options.truncate_to_timestamp):
            print("Invalid timestamp, aborting...")
            return 1
        until_s = int(options.truncate_to_timestamp)
    try:
        check(options.path, Options(options.fix, options.yes, until_s, options.quiet))
    except Failed:
        return 1
    finally:
        sys.stdout.flush()
    return 0
