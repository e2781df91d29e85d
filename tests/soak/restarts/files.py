"""What Redis would read from a folder. The readers know only what the steps write: counters."""

import functools
import io
import re
from collections.abc import Collection

type Files = dict[str, bytes]
"""The contents of a folder's files, by relative path."""

type Data = frozenset[str]
"""A server's keys. Each was incremented once; any other value is part of the name, as ``k=2``."""

EMPTY: Data = frozenset()
SNAPSHOT = "dump.rdb"
JOURNAL = "dump.rdb.journal"  # with this, the names of all its files begin
AOF = "appendonlydir/"

_MANIFEST = f"{AOF}appendonly.aof.manifest"
_AUX, _RESIZE_DB, _SELECT_DB, _END, _STRING = 0xFA, 0xFB, 0xFE, 0xFF, 0
_COMMAND = re.compile(rb"#[^\r]*\r\n|\*(\d+)\r\n")
_ARGUMENT = re.compile(rb"\$\d+\r\n([^\r\0]*)\r\n")


def as_data(counters: dict[bytes, int]) -> Data:
    """Return the data that these keys and values are."""
    return frozenset(key.decode() + (f"={n}" if n != 1 else "") for key, n in counters.items())


def snapshot_data(files: Files) -> Data | None:
    """Return the keys of the snapshot, or None if there is none."""
    return as_data(_read_rdb(files[SNAPSHOT])) if SNAPSHOT in files else None


def aof_parts(files: Files) -> tuple[bytes, ...]:
    """Return the contents of the files that the AOF's manifest lists, in their order."""
    listed = re.findall(r"(?m)^file (\S+) seq \d+ type [bi]", files.get(_MANIFEST, b"").decode())
    return tuple(files.get(AOF + name, b"\0") for name in listed)


def aof_data(files: Files) -> Data | None:
    """Return the keys of the AOF up to any damage, or None if there is no AOF."""
    parts = aof_parts(files)
    counters: dict[bytes, int] = {}
    for part in parts:
        if part.startswith(b"REDIS"):
            counters = dict(_read_rdb(part))
        else:
            _replay(part, counters)
    return as_data(counters) if parts else None


def is_aof_damaged(files: Files) -> bool:
    """Return whether the AOF has the zeros that a power cut can leave, or lacks a file."""
    return any(b"\0" in part for part in aof_parts(files) if not part.startswith(b"REDIS"))


def has_keys(files: Files, keys: Data) -> bool:
    """Return whether somebody could get these keys out of the files, whatever their format."""
    return all(any(key.encode() in content for content in files.values()) for key in keys)


def journal_keys(files: Files, outcomes: Collection[Data]) -> Data:
    """Return the keys that all of these outcomes have, and that the journal's files mention."""
    journal = {name: data for name, data in files.items() if name.startswith(JOURNAL)}
    certain = frozenset.intersection(*outcomes) if outcomes else EMPTY
    return frozenset(key for key in certain if has_keys(journal, frozenset({key})))


def with_data(files: Files) -> list[str]:
    """Return the names of the files that mention any key."""
    return [name for name, content in files.items() if re.search(rb"key\d\d", content)]


def not_ignored(files: Files) -> list[str]:
    """Return the files that ``git add`` takes, although Redis' own files are ignored."""
    folders = tuple(name.removesuffix(".gitignore") for name in files if "/.gitignore" in name)
    return [
        name
        for name in files
        if not name.endswith((".rdb", ".aof")) and not name.startswith((AOF, *folders))
    ]


def foreign(files: Files) -> Files:
    """Return the files that Redis would not have, without those of the journal."""
    own = (JOURNAL, AOF, "temp-")
    return {
        name: data for name, data in files.items() if name != SNAPSHOT and not name.startswith(own)
    }


def _replay(part: bytes, counters: dict[bytes, int]) -> None:
    at = 0
    while header := _COMMAND.match(part, at):
        at, argv = header.end(), []
        for _ in range(int(header[1] or 0)):
            if not (argument := _ARGUMENT.match(part, at)):
                return
            at = argument.end()
            argv.append(argument[1])
        match argv:
            case [b"INCR", key]:
                counters[key] = counters.get(key, 0) + 1
            case [b"DEL", key]:
                counters.pop(key, None)
            case [b"FLUSHALL"]:
                counters.clear()


@functools.lru_cache(256)
def _read_rdb(content: bytes) -> dict[bytes, int]:
    file = io.BytesIO(content[len("REDIS0012") :])
    counters = {}
    while (opcode := file.read(1)[0]) != _END:
        if opcode == _STRING:
            key = _string(file)
            counters[key] = int(_string(file))
        else:
            for read in {_AUX: [_string] * 2, _RESIZE_DB: [_size] * 2, _SELECT_DB: [_size]}[opcode]:
                read(file)
    return counters


def _size(file: io.BytesIO) -> int:
    """Read a length. A negative one stands for a special encoding of a string."""
    kind, value = divmod(file.read(1)[0], 64)
    if kind == 1:
        return value * 256 + file.read(1)[0]
    return -1 - value if kind == 3 else value


def _string(file: io.BytesIO) -> bytes:
    size = _size(file)
    if size == -4:  # compressed, as only auxiliary fields are here, which are skipped
        size, _ = _size(file), _size(file)
    if size >= 0:
        return file.read(size)
    return b"%d" % int.from_bytes(file.read(1 << (-1 - size)), "little", signed=True)
