"""``pyredis rdb``: show the contents of an RDB file of any Redis version, without a server.

    --keys     one tab-separated line per key: database, type, elements, bytes in the file,
               TTL in ms (-1: none, 0: expired), name
    --json     a line of JSON for each key:
               {"db": 0, "key": "k", "type": "hash", "expires_at_ms": null, "value": {"f": "v"}}
    --memory   the memory that the keys would take in this server: by type, by prefix, and the
               largest keys; with --csv a line for each key instead
    --commands commands that recreate the keys, for redis-cli --pipe; from a damaged file,
               whatever can still be read

Values in JSON:

    string     "text"                         list, set   ["a", "b"]
    hash       {"field": "value"}; the TTLs of fields are in "field_expires_at_ms"
    zset       [["member", 1.5]], with "inf" and "-inf" for infinite scores
    stream     {"entries": [["1-1", [["field", "value"]]]], "last_id": "1-1", ..., "groups": [...]}
    ReJSON-RL  the document; filters and sketches have their parameters. --type module selects these
    module     null, and "module" has the name of the module: its values cannot be read

Strings in JSON are text if they are UTF-8. Every other byte 0xNN becomes the surrogate ``\\udcNN``.
In Python ``json.loads(line)["key"].encode("utf-8", "surrogateescape")`` gives the bytes back. Some
programs do not accept such escapes: for them ``--base64`` writes all strings in base64.

The other output formats quote names that cannot be printed, as redis-cli does.
"""

from __future__ import annotations

import argparse
import csv
import heapq
import json
import sys
import time
from base64 import b64encode
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Any, BinaryIO, Final, TextIO

from pyredis.config.config import Config
from pyredis.data.codec.codes import MODULE
from pyredis.data.codec.module_data import module_name
from pyredis.data.datatypes.registry import CORE_TYPES, MODULE_PATHS, type_of
from pyredis.data.structures.hashes import Hash
from pyredis.data.structures.weight import weight
from pyredis.engine.memory.ledger import EXPIRY_BYTES, KEY_BYTES
from pyredis.persistence.rdb.format import Event, Key, RdbError, SelectDb
from pyredis.persistence.rdb.reader import Reader
from pyredis.protocol.glob import compile_glob
from pyredis.tools.console import (
    Arguments,
    Progress,
    ToolError,
    chunks,
    format_size,
    format_table,
    open_file,
    printable,
)
from pyredis.tools.files.rdb_commands import Salvage
from pyredis.tools.files.rdb_survey import elements, type_name

Text = Callable[[bytes], str]
Record = tuple[int, Key]
TYPES: Final = (*(t.name.decode() for t in CORE_TYPES), "array", *MODULE_PATHS, "module", "empty")
_PREFIXES_MAX: Final = 100_000  # more are counted under one name


# Reading


def records(path: str) -> Iterator[Record]:
    """Yield (database number, key) for each key in an RDB file. Raises ToolError if damaged."""
    file, size = open_file(path)
    progress = Progress(size)
    db = keys = 0
    try:
        with file:
            for event, done_bytes in _events(file):
                if isinstance(event, Key):
                    keys += 1
                    progress.show(done_bytes, keys)
                    yield db, event
                elif isinstance(event, SelectDb):
                    db = event.number
    except RdbError as error:
        raise ToolError(f"{path}: {error}") from error
    finally:
        progress.clear()


def _events(file: BinaryIO) -> Iterator[tuple[Event, int]]:
    """Yield (event, bytes read so far) for an RDB file. Raises RdbError if it is damaged."""
    reader = Reader(Config(), details=True)
    done_bytes = 0
    for part in chunks(file):
        done_bytes += len(part)
        for event in reader.feed(part):
            yield event, done_bytes
        if reader.done:
            return
    while not reader.done:
        for event in reader.finish():
            yield event, done_bytes


def key_filter(
    dbs: list[int] | None, pattern: str | None, kinds: list[str] | None
) -> Callable[[int, Key], bool]:
    """Return a filter of (database number, key) by databases, glob pattern and types.

    A criterion that is None or empty matches every key.
    """
    matches = None
    if pattern:
        matches = compile_glob(pattern.encode("utf-8", "surrogateescape"), texts=sys.maxsize)

    def is_wanted(db: int, key: Key) -> bool:
        return (
            (not dbs or db in dbs)
            and (matches is None or matches(key.name))
            and (
                not kinds
                or type_name(key.value, key.kind) in kinds
                or (key.kind == MODULE and "module" in kinds)
            )
        )

    return is_wanted


def write_commands(path: str, wanted: Callable[[int, Key], bool]) -> int:
    """Write the file's data as commands to standard output. Return 1 if it is damaged, else 0."""
    salvage = Salvage(path)
    for piece in salvage.commands(wanted):
        sys.stdout.buffer.write(piece)
    sys.stdout.buffer.flush()
    for line in salvage.report():
        print(line, file=sys.stderr)
    return int(bool(salvage.gaps))


# --keys


def list_keys(found: Iterator[Record], out: TextIO, now_ms: int) -> None:
    """Write one tab-separated line per key: database, type, elements, size, TTL and name."""
    for db, key in found:
        ttl_ms = -1 if key.expiry_ms is None else max(0, key.expiry_ms - now_ms)
        kind = type_name(key.value, key.kind)
        out.write(
            f"{db}\t{kind}\t{elements(key.value)}\t{key.size_bytes}\t{ttl_ms}\t{printable(key.name)}\n"
        )


# --json


def plain_text(data: bytes) -> str:
    """Decode bytes as UTF-8, with surrogate escapes for invalid bytes."""
    return data.decode("utf-8", "surrogateescape")


def base64_text(data: bytes) -> str:
    """Encode bytes as base64 text."""
    return b64encode(data).decode()


def write_json(found: Iterator[Record], out: TextIO, text: Text) -> None:
    """Write one line of JSON per key. ``text`` converts bytes to strings."""
    for db, key in found:
        record: dict[str, Any] = {
            "db": db,
            "key": text(key.name),
            "type": type_name(key.value, key.kind),
            "expires_at_ms": key.expiry_ms,
        }
        if key.module_id:
            record["module"] = module_name(key.module_id)
        if isinstance(key.value, Hash) and key.value.deadlines is not None:
            record["field_expires_at_ms"] = {
                text(field): when_ms for field, when_ms in key.value.deadlines.when.items()
            }
        record["value"] = None if key.value is None else type_of(key.value).to_json(key.value, text)
        out.write(json.dumps(record, allow_nan=False) + "\n")


# --memory


def memory_bytes(key: Key) -> int:
    """Estimate a key's memory use in pyredis: name, value, and its share of the hash tables."""
    size = weight(key.name) + KEY_BYTES
    if key.expiry_ms is not None:
        size += EXPIRY_BYTES
    return size if key.value is None else size + type_of(key.value).memory_bytes(key.value)


def write_csv(found: Iterator[Record], out: TextIO) -> None:
    """Write one CSV row per key, with the same columns as other RDB analysis tools."""
    lines = csv.writer(out, lineterminator="\n")
    lines.writerow(
        "database type key size_in_bytes encoding num_elements len_largest_element expiry".split()
    )
    config = Config()
    for db, key in found:
        record = None if key.value is None else type_of(key.value)
        lines.writerow(
            [
                db,
                type_name(key.value, key.kind),
                printable(key.name),
                memory_bytes(key),
                "" if record is None else record.encoding(key.value, config).decode(),
                elements(key.value),
                0 if record is None else record.largest_element(key.value),
                "" if key.expiry_ms is None else key.expiry_ms,
            ]
        )


class Totals:
    """Memory totals by type and by key prefix, and the largest keys, for ``--memory``."""

    def __init__(self, largest: int, separator: bytes, depth: int) -> None:
        self._count = largest
        self._separator = separator
        self._depth = depth
        self.bytes = 0
        self.keys = 0
        self.bytes_by_type: Counter[str] = Counter()
        self.keys_by_type: Counter[str] = Counter()
        self.bytes_by_prefix: Counter[bytes] = Counter()
        self.keys_by_prefix: Counter[bytes] = Counter()
        self.largest: list[tuple[int, int, bytes, str]] = []

    def add(self, db: int, key: Key) -> None:
        """Add a key to the totals."""
        size = memory_bytes(key)
        kind = type_name(key.value, key.kind)
        self.bytes += size
        self.keys += 1
        self.bytes_by_type[kind] += size
        self.keys_by_type[kind] += 1
        prefix = self.prefix(key.name)
        self.bytes_by_prefix[prefix] += size
        self.keys_by_prefix[prefix] += 1
        item = (size, db, key.name, kind)
        if len(self.largest) < self._count:
            heapq.heappush(self.largest, item)
        elif self._count:
            heapq.heappushpop(self.largest, item)

    def prefix(self, name: bytes) -> bytes:
        """Return a key name's prefix, through at most ``depth`` separators; b"" if it has none."""
        at = 0
        for _ in range(self._depth):
            found = name.find(self._separator, at)
            if found < 0:
                break
            at = found + len(self._separator)
        prefix = name[:at]
        if prefix in self.bytes_by_prefix or len(self.bytes_by_prefix) < _PREFIXES_MAX:
            return prefix
        return b"(others)"

    def show(self, out: TextIO, rows: int) -> None:
        """Write the totals as tables, with at most ``rows`` prefixes."""
        out.write(f"{self.keys} keys, about {format_size(self.bytes)} in this server's memory\n")
        if not self.keys:
            return
        types = [
            self._row(kind, self.keys_by_type[kind], size)
            for kind, size in self.bytes_by_type.most_common()
        ]
        prefixes = [
            self._row(printable(prefix) if prefix else "(none)", self.keys_by_prefix[prefix], size)
            for prefix, size in self.bytes_by_prefix.most_common(rows)
        ]
        for title, body in (("type", types), ("prefix", prefixes)):
            table = format_table([(title, "keys", "memory", "share"), *body], "<>>>")
            out.write(f"\n{table}\n")
        if len(self.bytes_by_prefix) > rows:
            out.write(f"... and {len(self.bytes_by_prefix) - rows} more\n")
        largest = [
            (format_size(size), str(db), kind, printable(key))
            for size, db, key, kind in sorted(self.largest, reverse=True)
        ]
        table = format_table([("memory", "db", "type", "name"), *largest], ">><<")
        out.write(f"\nlargest keys\n{table}\n")

    def _row(self, name: str, keys: int, size: int) -> tuple[str, ...]:
        return name, str(keys), format_size(size), f"{size / self.bytes:.1%}"


# The command


def _count(text: str) -> int:
    if not text.isdecimal() or len(text) > 9:
        raise argparse.ArgumentTypeError("expected a non-negative integer")
    return int(text)


def main(arguments: list[str], program: str = "pyredis rdb") -> int:
    """Run ``pyredis rdb``, and return the exit status: 1 for a damaged file."""
    parser = Arguments(
        program,
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("file")
    form = parser.add_mutually_exclusive_group()
    form.add_argument("--keys", action="store_true", help="list the keys, one per line (default)")
    form.add_argument(
        "--json", action="store_true", help="print all data, one line of JSON per key"
    )
    form.add_argument("--memory", action="store_true", help="report the memory usage of the keys")
    form.add_argument("--commands", action="store_true", help="print commands for redis-cli --pipe")
    parser.add_argument("--base64", action="store_true", help="with --json: strings in base64")
    parser.add_argument("--csv", action="store_true", help="with --memory: one CSV row per key")
    parser.add_argument(
        "--top", type=_count, default=20, metavar="N", help="number of rows (default: 20)"
    )
    parser.add_argument(
        "--separator", default=":", help="the separator that ends a key prefix (default: a colon)"
    )
    parser.add_argument(
        "--depth", type=_count, default=1, help="number of separators in a prefix (default: 1)"
    )
    parser.add_argument("--db", type=_count, action="append", help="only this database; repeatable")
    parser.add_argument("--match", metavar="GLOB", help="only keys that match this glob pattern")
    parser.add_argument(
        "--type", action="append", metavar="TYPE", choices=TYPES, help="only this type; repeatable"
    )
    options = parser.parse_args(arguments)
    if (options.csv and not options.memory) or (options.base64 and not options.json):
        parser.error("--csv requires --memory, and --base64 requires --json")
    if not options.separator:
        parser.error("--separator must not be empty")
    wanted = key_filter(options.db, options.match, options.type)
    if options.commands:
        return write_commands(options.file, wanted)
    found = (record for record in records(options.file) if wanted(*record))
    out = sys.stdout
    if options.json:
        write_json(found, out, base64_text if options.base64 else plain_text)
    elif options.memory and options.csv:
        write_csv(found, out)
    elif options.memory:
        separator = options.separator.encode("utf-8", "surrogateescape")
        totals = Totals(options.top, separator, options.depth)
        for db, key in found:
            totals.add(db, key)
        totals.show(out, options.top)
    else:
        list_keys(found, out, time.time_ns() // 1_000_000)
    return 0
