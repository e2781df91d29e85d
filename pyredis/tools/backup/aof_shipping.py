"""Ships a growing append-only file (AOF) to object storage with rclone, and fetches it back.

    REMOTE/pieces/<SHA-256>                    up to 4 MiB of a file
    REMOTE/points/<time>-<digest>.json         a restore point: the pieces of each file, in order

``rclone sync`` on the node's directory is not enough. It fails on a file that grows while it is
read, uploads that file whole each time, and can pair a manifest with the files of another rewrite.

Here the files of one manifest are opened together (``backup.open_parts``), so a rewrite that
deletes them meanwhile does no harm. Objects are never changed, and a piece is named after its
content, so only new pieces are uploaded. The restore point is uploaded last: an interrupted run
leaves the earlier points intact. Only one process may ship to a remote at a time.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import re
import subprocess
import tempfile
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

from pyredis.persistence.aof.manifest import SUFFIX, Manifest
from pyredis.tools.backup.backups import Backup, Emit, backup_of_aof, open_parts
from pyredis.tools.console import ToolError, cause, format_size, free_path

PIECE_BYTES: Final = 4 << 20
_DIRECTORY_NOT_FOUND: Final = 3  # an exit status of rclone
_TIME_FORMAT: Final = "%Y-%m-%dT%H%M%S.%fZ"
_FILE_NAME: Final = re.compile(r"[^./\\\0][^/\\\0]*")
_DIGEST: Final = re.compile(r"[0-9a-f]{64}")

Point = dict[str, list[str]]
"""Maps the name of each file, the manifest included, to the digests of its pieces."""


def ship(source: str, remote: str, keep: int, emit: Emit) -> None:
    """Upload what is new in the AOF directory ``source``, as a restore point. Raises ToolError.

    At least the newest ``keep`` points are kept, and fewer than twice as many.
    """
    stored = set(_list(f"{remote}/pieces"))
    with tempfile.TemporaryDirectory(prefix="pyredis-ship-") as staging:
        try:
            point = _stage(source, Path(staging), stored)
        except OSError as error:
            raise ToolError(cause(error, source)) from error
        size = sum(path.stat().st_size for path in Path(staging).iterdir())
        if size:
            _rclone("copy", "--no-check-dest", staging, f"{remote}/pieces")
    text = json.dumps(point)
    ending = f"-{hashlib.sha256(text.encode()).hexdigest()[:16]}.json"
    names = points(remote)
    if names and names[-1].endswith(ending):
        emit(f"Nothing has changed since {names[-1]}")
        return
    name = _next_time(names).strftime(_TIME_FORMAT) + ending
    _rclone("rcat", f"{remote}/points/{name}", text=text)
    emit(f"Shipped {format_size(size)} as {name}")
    if len(names) + 1 >= 2 * keep:  # not at every run, since pruning reads all remaining points
        _prune(remote, [*names, name], keep)


def _next_time(names: list[str]) -> datetime:
    """Return the time for a new point: now, unless the clock has been set back.

    Names must sort in the order of their upload, or pruning and fetching would prefer old data.
    """
    time = datetime.now(UTC)
    with contextlib.suppress(IndexError, ValueError):
        last = datetime.strptime(names[-1].rpartition("-")[0], _TIME_FORMAT).replace(tzinfo=UTC)
        time = max(time, last + timedelta(microseconds=1))
    return time


def _stage(source: str, staging: Path, stored: set[str]) -> Point:
    """Cut the AOF into pieces, and write those that are not in ``stored`` into ``staging``."""

    def add(piece: bytes) -> str:
        digest = hashlib.sha256(piece).hexdigest()
        if digest not in stored:
            (staging / digest).write_bytes(piece)
        return digest

    filename = _aof_name(source, os.listdir(source))
    with contextlib.ExitStack() as opened:
        manifest, files = open_parts(source, filename, opened)
        point = {filename + SUFFIX: [add(Manifest(manifest.base, manifest.increments).encode())]}
        for part, file, size in files:
            starts = range(0, size, PIECE_BYTES)
            point[part.name] = [add(file.read(min(PIECE_BYTES, size - at))) for at in starts]
    return point


def _aof_name(place: str, names: Iterable[str]) -> str:
    """Return the ``appendfilename`` of the only manifest among ``names``. Raises ToolError."""
    found = [name for name in names if name.endswith(SUFFIX) and not name.startswith("temp-")]
    if len(found) != 1:
        raise ToolError(f"{place} must have exactly one AOF manifest, but has {len(found)}.")
    return found[0].removesuffix(SUFFIX)


def _prune(remote: str, names: list[str], keep: int) -> None:
    """Delete all but the last ``keep`` of the points, and then the pieces that no point uses."""
    _rclone("delete", "--files-from-raw", "-", f"{remote}/points", text="\n".join(names[:-keep]))
    with tempfile.TemporaryDirectory(prefix="pyredis-ship-") as folder:
        _rclone("copy", f"{remote}/points", folder)
        kept = [_parse(path.name, path.read_text("utf-8")) for path in Path(folder).iterdir()]
    used = {digest for point in kept for pieces in point.values() for digest in pieces}
    if unused := set(_list(f"{remote}/pieces")) - used:
        _rclone("delete", "--files-from-raw", "-", f"{remote}/pieces", text="\n".join(unused))


def points(remote: str) -> list[str]:
    """Return the names of the restore points, oldest first. Raises ToolError."""
    return sorted(name for name in _list(f"{remote}/points") if name.endswith(".json"))


def fetch(remote: str, path: str, name: str, emit: Emit) -> Backup:
    """Download a restore point as a new, verified backup at ``path``. Raises ToolError.

    ``name`` is the start of the point's name; the newest point that matches is used.
    """
    if os.path.lexists(path):
        raise ToolError(f"{path} already exists.")
    matching = [each for each in points(remote) if each.startswith(name)]
    if not matching:
        raise ToolError(f"{remote} has no restore point {name}".rstrip() + ".")
    name = matching[-1]
    emit(f"Fetching {name} ...")
    point = _parse(name, _rclone("cat", f"{remote}/points/{name}"))
    wanted = "\n".join({digest for pieces in point.values() for digest in pieces})
    try:
        Path(path).parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=Path(path).parent, prefix=".fetching-") as folder:
            _rclone("copy", "--files-from-raw", "-", f"{remote}/pieces", folder, text=wanted)
            joined = Path(folder, "joined")
            joined.mkdir()
            for filename, pieces in point.items():
                with open(joined / filename, "wb") as file:
                    for digest in pieces:
                        file.write(_read_piece(Path(folder, digest)))
            appendfilename = _aof_name(name, point)
            try:
                return backup_of_aof(str(joined), appendfilename, path, remote, emit)
            except ToolError as error:  # this may be the only copy, and check-aof can repair it
                kept = joined.rename(free_path(f"{Path(path)}.damaged"))
                raise ToolError(f"{error}\nThe files as they were shipped are in {kept}") from error
    except OSError as error:
        raise ToolError(cause(error, path)) from error


def _read_piece(path: Path) -> bytes:
    piece = path.read_bytes() if path.exists() else b""
    if hashlib.sha256(piece).hexdigest() != path.name:
        raise ToolError(f"The piece {path.name} is missing or damaged; try an earlier point.")
    return piece


def _parse(name: str, text: str) -> Point:
    """Parse a restore point. Its names become paths, so they are checked. Raises ToolError."""
    with contextlib.suppress(ValueError, TypeError, AttributeError):
        point: Point = json.loads(text)
        if all(
            _FILE_NAME.fullmatch(filename) and all(map(_DIGEST.fullmatch, pieces))
            for filename, pieces in point.items()
        ):
            return point
    raise ToolError(f"The restore point {name} is damaged.")


def _list(folder: str) -> list[str]:
    return _rclone("lsf", "--files-only", folder).splitlines()


def _rclone(*arguments: str, text: str = "") -> str:
    """Run rclone with ``text`` as its input, and return its output. Raises ToolError."""
    try:
        done = subprocess.run(
            ["rclone", *arguments], input=text, capture_output=True, text=True, check=False
        )
    except FileNotFoundError:
        raise ToolError("rclone is not installed.") from None
    if done.returncode and (arguments[0], done.returncode) != ("lsf", _DIRECTORY_NOT_FOUND):
        reason = done.stderr.strip().rpartition("\n")[2]
        raise ToolError(f"rclone {arguments[0]} failed: {reason}")
    return done.stdout
