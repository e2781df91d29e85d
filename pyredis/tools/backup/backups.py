"""Creates, verifies and restores backups. A backup is a directory with a node's files.

    2026-11-22T101500Z/
        backup.json                  the listing: time, source node, size and SHA-256 of each file
        dump.rdb                     the snapshot
        appendonlydir/...            the append-only file, if the node has one
        redis.conf, users.acl        its configuration and its ACL file, if they can be read here

A backup of a cluster has ``shard-1.rdb`` and so on instead; see ``clusters.py``.

**The snapshot.** The node runs BGSAVE, and its RDB file is copied. A node replaces this file by a
rename, so an open file is always one complete snapshot. If the node's directory is not accessible,
``--over-wire`` fetches the snapshot with SYNC instead.

**The append-only file.** All files of the manifest are opened, and the manifest is then read again.
If it has changed, a rewrite has intervened, and the files are opened again. Open files remain
readable even if a rewrite deletes them, so the node's settings need not be changed. Only the last
file grows: it is copied up to its current size, without any incomplete command at the end.

**Atomicity.** A backup gets its final name only after check-rdb and check-aof have accepted it. Old
backups are removed after that.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import re
import shutil
import socket
import stat
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any, BinaryIO, Final, NamedTuple

from pyredis.base.system.files import (
    open_descriptor,
    open_for_reading,
    rename,
    sync,
    sync_directory,
)
from pyredis.cluster.model import slots
from pyredis.config.table import BY_NAME
from pyredis.persistence.aof import position
from pyredis.persistence.aof.manifest import SUFFIX, AofFile, Manifest, ManifestError, decode
from pyredis.protocol.client.blocking import Client, ResponseError, Target
from pyredis.tools.console import CHUNK_BYTES, ToolError, cause, chunks, free_path, reason
from pyredis.tools.files.check_aof import AOF_FOLDER, Failed, Options, check, good_size
from pyredis.tools.files.check_rdb import RdbCheck

LISTING: Final = "backup.json"
RDB: Final = "dump.rdb"
AOF_NAME: Final = "appendonly.aof"
CONFIGURATION: Final = "redis.conf"
ACL: Final = "users.acl"
SETTINGS: Final = (CONFIGURATION, ACL)
FORMAT: Final = 1
_MANIFEST: Final = f"{AOF_FOLDER}/{AOF_NAME}{SUFFIX}"
_TEMPORARY: Final = ".unfinished-"
_SHARD: Final = re.compile(r"shard-[0-9]+\.rdb")
_POLL_S: Final = 0.1
_NUMBER_END: Final = 1 << 50  # above any size, and a time that gmtime still accepts

Emit = Callable[[str], None]


class File(NamedTuple):
    """The name, size and SHA-256 of one file in a backup."""

    name: str
    size: int
    sha256: str


class Backup(NamedTuple):
    """A backup: its directory, and its listing (the contents of ``backup.json``)."""

    path: str
    listing: dict[str, Any]

    @property
    def name(self) -> str:
        """The name of the backup's directory, which is its creation time."""
        return os.path.basename(self.path)

    @property
    def files(self) -> list[File]:
        """The files that the backup's listing names."""
        return [File(**each) for each in self.listing["files"]]

    def name_at_node(self, name: str) -> str:
        """Return the path that a file of the backup has in the node's directory when restored."""
        names = self.listing["names"]
        folder, _, base = name.rpartition("/")
        if not folder:
            return str(names.get(name, name))
        if base == AOF_NAME + SUFFIX:
            base = names[AOF_NAME] + SUFFIX
        return f"{names[folder]}/{base}"

    @property
    def shard_count(self) -> int:
        """The number of shards in a backup of a cluster; 0 in that of a node."""
        return len(self.listing.get("shards", ()))

    @property
    def has_aof(self) -> bool:
        """Whether the backup contains an append-only file."""
        return any(file.name.startswith(AOF_FOLDER + "/") for file in self.files)


# Finding


def backups(folder: str) -> list[Backup]:
    """Return all complete backups in a directory, oldest first. Raises ToolError."""
    try:
        names = sorted(os.listdir(folder))
    except OSError as error:
        raise ToolError(cause(error, folder)) from error
    found = []
    for name in names:
        path = os.path.join(folder, name)
        if not name.startswith(".") and os.path.lexists(os.path.join(path, LISTING)):
            found.append(open_backup(path))
    return found


def open_backup(path: str) -> Backup:
    """Read the listing of the backup at ``path``. Raises ToolError if it is missing or invalid."""
    try:
        with open(os.path.join(path, LISTING), encoding="utf-8") as file:
            listing = json.load(file)
        backup = Backup(os.path.abspath(path), listing)
        if listing["format"] != FORMAT or not backup.files or not listing["names"]:
            raise ToolError(f"{path}: unsupported backup format")
        _check_types(backup)
        _check_names(backup)
    except FileNotFoundError as error:
        raise ToolError(f"{path} is not a backup: {reason(error)}") from error
    except OSError as error:
        raise ToolError(cause(error, path)) from error
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise ToolError(f"{path}: {LISTING} is damaged: {error}") from error
    return backup


def _check_types(backup: Backup) -> None:
    """Raise ValueError, KeyError or TypeError unless the listing has the shape that we write."""
    listing, node = backup.listing, backup.listing["node"]
    shards = listing.get("shards", [])
    texts = [node["name"], node["address"], *shards]
    numbers = [listing["created_s"], node["port"], *(file.size for file in backup.files)]
    if not all(type(each) is str for each in texts) or len(shards) not in (0, len(backup.files)):
        raise ValueError("invalid node or shards")
    if not all(type(each) is int and 0 <= each < _NUMBER_END for each in numbers):
        raise ValueError("invalid time, port or size")
    for ranges in shards:
        slots.parse(ranges)


def _check_names(backup: Backup) -> None:
    """Raise ToolError if the listing names a file outside of its directory.

    The names become paths for reading and writing, and a backup may come from an untrusted source.
    """
    names = backup.listing["names"]
    parts = [names[RDB], names[AOF_FOLDER], names[AOF_NAME]]
    parts += [names[name] for name in names]
    for file in backup.files:
        is_shard = backup.shard_count and _SHARD.fullmatch(file.name)
        if file.name not in (RDB, *SETTINGS) and not is_shard:
            folder, _, base = file.name.partition("/")
            parts.append(base if folder == AOF_FOLDER else file.name + "/")
    for part in parts:
        # This platform's own rule too: on Windows, "C:name" is in another directory.
        is_plain = os.path.basename(part) == part and not any(char in part for char in "/\\\0")
        if part in ("", ".", "..") or not is_plain:
            raise ToolError(f"{backup.path}: {LISTING} has an invalid file name: {part!r}")


# Creating


class BackupCreator:
    """The creation of one backup of the node that ``client`` is connected to."""

    def __init__(
        self, client: Client, folder: str, data_folder: str, timeout_s: float, emit: Emit
    ) -> None:
        """Prepare a backup inside ``folder``. ``emit`` receives progress messages.

        ``data_folder`` is the local path of the node's directory, or "" to use its ``dir`` setting.
        Raises ToolError for a Sentinel.
        """
        self._client = client
        self._folder = folder
        self._data_folder = data_folder
        self._timeout_s = timeout_s
        self._emit = emit
        self._names = {RDB: RDB, AOF_FOLDER: AOF_FOLDER, AOF_NAME: AOF_NAME}
        self._server = client.info("server")
        if self._mode == "sentinel":
            raise ToolError(f"{client.target.name} is a Sentinel, and has no data. Name a node.")

    @property
    def _mode(self) -> str:
        return self._server.get("redis_mode") or self._server.get("server_mode", "")  # Valkey's

    @property
    def is_in_cluster(self) -> bool:
        """Whether the node runs in cluster mode."""
        return self._mode == "cluster"

    def make(self, over_wire: bool) -> Backup:
        """Create and verify the backup. Raises ToolError, leaving no partial backup behind.

        With ``over_wire``, only a snapshot is backed up, fetched over the connection.
        """
        server = self._server
        node = {
            "name": node_name(self._client.target),
            "address": self._client.target.name,
            "port": int(server.get("tcp_port", 0)),
            "redis_version": server.get("redis_version", ""),
            "run_id": server.get("run_id", ""),
        }

        def copy(folder: str) -> list[File]:
            if over_wire:
                return [self._dump(folder)]
            snapshot, state = self._snapshot(folder)
            return [snapshot, *self._append_only(folder), *self._settings(folder, state)]

        return _create(_new_path(self._folder), node, self._names, copy, self._emit)

    def _dump(self, folder: str) -> File:
        self._emit("Fetching a snapshot with SYNC ...")
        return _write_file(folder, RDB, self._client.dump())

    def _snapshot(self, folder: str) -> tuple[File, os.stat_result]:
        """Copy a new snapshot. Also return the state of the very file that was read."""
        client = self._client
        self._names[RDB] = client.config("dbfilename")
        source = os.path.join(self._node_folder(), self._names[RDB])
        self._wait("the end of a save or rewrite", self._is_idle)
        before = _stamp(source)
        deadline_s = time.monotonic() + self._timeout_s
        while True:
            try:
                client.call("BGSAVE")
                break
            except ResponseError as error:
                busy = "already in progress" in str(error) or "Another child" in str(error)
                if not busy or time.monotonic() > deadline_s:
                    raise
                time.sleep(_POLL_S)
        self._emit("Saving a snapshot with BGSAVE ...")
        self._wait("the end of BGSAVE", self._is_idle)
        if client.info("persistence").get("rdb_last_bgsave_status") != "ok":
            raise ToolError("BGSAVE failed; see the node's log")
        if _stamp(source) in (None, before):
            raise ToolError(
                f"{source} is not what the node has just saved. If the node's folder has another "
                "path here, give it with --data-dir; if it is out of reach, use --over-wire."
            )
        with open(source, "rb") as file:
            return _write_file(folder, RDB, chunks(file)), os.fstat(file.fileno())

    def _append_only(self, folder: str) -> list[File]:
        """Copy the append-only file."""
        client = self._client
        if client.config("appendonly") != "yes":
            return []
        self._emit("Copying the append-only file ...")
        folder_name = client.config("appenddirname")
        if not folder_name:
            raise ToolError(
                "The node has an append-only file in the old format (before Redis 7), which cannot "
                "be copied while it runs: use --over-wire."
            )
        source = os.path.join(self._node_folder(), folder_name)
        filename = client.config("appendfilename")
        self._names |= {AOF_FOLDER: folder_name, AOF_NAME: filename}
        self._wait("the end of an AOF rewrite", self._is_idle)  # it may be the first one
        with contextlib.ExitStack() as opened:
            manifest, files = open_parts(source, filename, opened)
            return list(_copy_parts(folder, manifest, files))

    def _settings(self, folder: str, snapshot: os.stat_result) -> Iterator[File]:
        """Copy the configuration and the ACL file. Only their owner may read the copies."""
        configuration = self._server.get("config_file", "")
        for name, path in ((CONFIGURATION, configuration), (ACL, self._client.config("aclfile"))):
            if not path:
                continue
            try:
                with _open_as_owner(snapshot, Path(self._node_folder(), path)) as file:
                    _check_directives(file)
                    yield _write_file(folder, name, chunks(file), mode=0o600)
            except OSError as error:
                self._emit(f"The backup omits {cause(error, path)}")
            else:
                self._names[name] = os.path.basename(path)

    def _node_folder(self) -> str:
        if not self._data_folder:
            self._data_folder = self._client.config("dir")
            # A node on another machine must not choose which files of this one are read.
            if not (self._client.is_local and os.path.exists(self._data_folder)):
                raise ToolError(
                    f"The node's folder {self._data_folder} is not here: give its path with "
                    "--data-dir, or use --over-wire."
                )
        return self._data_folder

    def _is_idle(self) -> bool:
        state = self._client.info("persistence")
        names = ("rdb_bgsave_in_progress", "aof_rewrite_in_progress", "aof_rewrite_scheduled")
        return all(state.get(name, "0") == "0" for name in names)

    def _wait(self, what: str, condition: Callable[[], bool]) -> None:
        deadline_s = time.monotonic() + self._timeout_s
        while not condition():
            if time.monotonic() > deadline_s:
                raise ToolError(f"Waited {self._timeout_s:g} seconds for {what}")
            time.sleep(_POLL_S)


def _open_as_owner(snapshot: os.stat_result, path: Path) -> BinaryIO:
    """Open a regular file that the owner of ``snapshot`` may read too. Raises OSError.

    A node can name any path, and a backup is often made by root.
    """
    real = Path(os.path.realpath(path))
    state = real.stat()
    needed = [(state, stat.S_IROTH), *((each.stat(), stat.S_IXOTH) for each in real.parents)]
    is_allowed = snapshot.st_uid == 0 or all(
        each.st_uid == snapshot.st_uid
        or each.st_mode & (right << 3 if each.st_gid == snapshot.st_gid else right)
        for each, right in needed
    )
    if is_allowed and stat.S_ISREG(state.st_mode):
        file = open_for_reading(str(real))
        if os.path.samestat(state, os.fstat(file.fileno())):
            return file
        file.close()
    raise OSError("not a file that the node's user can read")


def _check_directives(file: BinaryIO) -> None:
    """Raise OSError for a file, such as a key, that has text but no directive. Rewind others."""
    words = {word.lower() for line in file for word in line.decode("latin-1").split()[:1]}
    names = {word for word in words if not word.startswith("#")}
    if names and names.isdisjoint({*BY_NAME, "include", "loadmodule", "rename-command", "user"}):
        raise OSError("neither a configuration nor an ACL file")
    file.seek(0)


def backup_of_aof(source: str, filename: str, path: str, origin: str, emit: Emit) -> Backup:
    """Create a backup at ``path`` from the AOF in the directory ``source``. Raises ToolError.

    ``filename`` is the node's ``appendfilename``. ``origin`` is listed in place of its address.
    """

    def copy(folder: str) -> list[File]:
        with contextlib.ExitStack() as opened:
            return list(_copy_parts(folder, *open_parts(source, filename, opened)))

    node = {"name": origin, "address": origin, "port": 6379}
    return _create(path, node, {RDB: RDB, AOF_FOLDER: AOF_FOLDER, AOF_NAME: filename}, copy, emit)


def backup_of_shards(
    folder: str, entry: Target, slots: list[str], snapshots: Iterable[Iterable[bytes]], emit: Emit
) -> Backup:
    """Create a backup inside ``folder`` from the slots and the snapshot of each shard."""

    def copy(target: str) -> list[File]:
        return [_write_file(target, f"shard-{n}.rdb", each) for n, each in enumerate(snapshots, 1)]

    node = {"name": f"the cluster of {node_name(entry)}", "address": entry.name, "port": entry.port}
    names = {RDB: RDB, AOF_FOLDER: AOF_FOLDER, AOF_NAME: AOF_NAME}
    return _create(_new_path(folder), node, names, copy, emit, shards=slots)


def _create(
    path: str,
    node: dict[str, Any],
    names: dict[str, str],
    copy: Callable[[str], list[File]],
    emit: Emit,
    **more: object,
) -> Backup:
    """Let ``copy`` fill a temporary directory, add the listing, verify, and rename to ``path``."""
    parent, name = os.path.split(os.path.abspath(path))
    temporary = os.path.join(parent, _TEMPORARY + name)
    try:
        os.makedirs(temporary, 0o700, exist_ok=True)  # as private as the folder of any server
        files = copy(temporary)
        listing = {
            "format": FORMAT,
            "created_s": int(time.time()),
            "node": node,
            "names": names,
            "files": [file._asdict() for file in files],
            **more,
        }
        data = json.dumps(listing, indent=2) + "\n"
        _write(os.path.join(temporary, LISTING), (data.encode(),))
        verify(open_backup(temporary), emit)  # which also checks the names from the node
        sync_directory(temporary)
        rename(temporary, path)
        sync_directory(parent)
    except OSError as error:
        raise ToolError(cause(error, parent)) from error
    finally:
        shutil.rmtree(temporary, ignore_errors=True)
    return open_backup(path)


def _new_path(folder: str) -> str:
    """Reserve a timestamped path for a new backup, waiting for the next second if it is taken.

    Names therefore sort in order of creation, which ``rotate`` relies on. Of several processes,
    the one that creates the temporary directory has the name. Raises ToolError.
    """
    while True:
        name = time.strftime("%Y-%m-%dT%H%M%SZ", time.gmtime())
        path, temporary = os.path.join(folder, name), os.path.join(folder, _TEMPORARY + name)
        try:
            os.makedirs(temporary, 0o700)
            if not os.path.lexists(path):
                return path
            os.rmdir(temporary)
        except FileExistsError:
            pass
        except OSError as error:
            raise ToolError(cause(error, folder)) from error
        time.sleep(_POLL_S)


def open_parts(
    source: str, filename: str, opened: contextlib.ExitStack
) -> tuple[Manifest, list[tuple[AofFile, BinaryIO, int]]]:
    """Open all files of a multi-part AOF, retrying if the manifest changes meanwhile.

    Return the manifest and a list of (part, open file, size). Raises OSError or ToolError.
    """
    path = os.path.join(source, filename + SUFFIX)
    text = _content(path)
    while True:
        try:
            manifest = decode(text)
        except ManifestError as error:
            raise ToolError(f"{source}: {error}") from error
        files: list[tuple[AofFile, BinaryIO, int]] = []
        failure: OSError | None = None
        try:
            for part in manifest.parts:
                data = open_for_reading(os.path.join(source, part.name))
                opened.callback(data.close)
                files.append((part, data, os.fstat(data.fileno()).st_size))
        except OSError as error:
            failure = error
        before, text = text, _content(path)
        if text == before:
            if failure is not None:
                raise failure
            return manifest, files
        opened.close()  # a rewrite has ended meanwhile


def _content(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read()


def _copy_parts(
    folder: str, manifest: Manifest, files: list[tuple[AofFile, BinaryIO, int]]
) -> Iterator[File]:
    os.mkdir(os.path.join(folder, AOF_FOLDER))
    for part, file, size in files:
        if part is manifest.parts[-1] and part is not manifest.base:
            size = good_size(file, size)
            file.seek(0)
        yield _write_file(folder, f"{AOF_FOLDER}/{part.name}", _limited(file, size))
    kept = Manifest(manifest.base, manifest.increments)
    yield _write_file(folder, _MANIFEST, (kept.encode(),))
    sync_directory(os.path.join(folder, AOF_FOLDER))


def _limited(file: BinaryIO, size: int) -> Iterator[bytes]:
    while size and (chunk := file.read(min(size, CHUNK_BYTES))):
        size -= len(chunk)
        yield chunk


def _stamp(path: str) -> tuple[int, int] | None:
    """Return a file's (inode, mtime), to detect its replacement; None if it is missing."""
    try:
        state = os.stat(path)
    except FileNotFoundError:
        return None
    return state.st_ino, state.st_mtime_ns


def node_name(target: Target) -> str:
    """Return a name that identifies a node across hosts: a local address gets the host name."""
    if target.unix_path:
        return f"{socket.gethostname()}:{target.unix_path}"
    if target.host in ("localhost", "127.0.0.1", "::1"):
        return f"{socket.gethostname()}:{target.port}"
    # Each of the other loopback addresses can have a node of its own on the same port.
    here = f"{socket.gethostname()}/" if target.host.startswith("127.") else ""
    return f"{here}{target.host}:{target.port}"


def rotate(folder: str, name: str, keep: int) -> list[str]:
    """Delete all but the newest ``keep`` backups of the node ``name``; return the deleted names.

    Raises ToolError.
    """
    old = [each for each in backups(folder) if each.listing["node"].get("name") == name][:-keep]
    for backup in old:
        try:
            os.remove(os.path.join(backup.path, LISTING))  # without it, it is no backup any more
            shutil.rmtree(backup.path)
        except OSError as error:
            raise ToolError(cause(error, backup.path)) from error
    return [backup.name for backup in old]


# Verifying


def verify(backup: Backup, emit: Emit) -> None:
    """Check a backup's sizes and checksums, and parse its RDB and AOF. Raises ToolError."""
    for file in backup.files:
        path = os.path.join(backup.path, file.name)
        inside = Path(os.path.realpath(backup.path), file.name)
        if os.path.exists(path) and (inside.resolve() != inside or not inside.is_file()):
            raise ToolError(f"{path} is behind a symbolic link, or is not a regular file")
        digest, size = hashlib.sha256(), 0
        is_snapshot = file.name == RDB or _SHARD.fullmatch(file.name)
        check_rdb = RdbCheck(0, lambda text: None) if is_snapshot else None
        try:
            with open(path, "rb") as source:
                for chunk in chunks(source):
                    digest.update(chunk)
                    size += len(chunk)
                    if check_rdb is not None:
                        check_rdb.feed(chunk)
        except OSError as error:
            raise ToolError(cause(error, path)) from error
        if size != file.size or digest.hexdigest() != file.sha256:
            raise ToolError(f"{path} does not match the backup's size or checksum")
        if check_rdb is not None:
            if not check_rdb.finish():
                raise ToolError(f"{path}: {check_rdb.error}")
            emit(f"{file.name}: {check_rdb.survey.keys} keys, {size} bytes, valid")
    if backup.has_aof:
        folder = os.path.join(backup.path, AOF_FOLDER)
        try:
            with contextlib.redirect_stdout(None):
                check(folder, Options(quiet=True))
        except Failed as error:
            raise ToolError(f"{folder} is damaged: see pyredis check-aof") from error
        emit(f"{AOF_FOLDER}: valid")


# Restoring


def restore(backup: Backup, folder: str, force: bool, from_rdb: bool, emit: Emit) -> None:
    """Verify a backup, and copy its files into the directory ``folder``. Raises ToolError.

    All files are first copied to a temporary directory and then renamed. A failure changes nothing.
    If ``folder`` already holds data, the restore is refused, unless ``force`` is set: that moves
    the data into a new subdirectory. ``from_rdb`` creates an append-only file from the snapshot,
    for a node with ``appendonly yes``. An existing configuration or ACL file is kept.
    """
    verify(backup, emit)
    for name in backup.listing["names"].values():
        if name.startswith("."):  # such as .ssh: a node's folder is often its user's home
            raise ToolError(f"{name} would be a hidden file; change this name in {LISTING}.")
    aof_folder = str(backup.listing["names"][AOF_FOLDER])
    names = [backup.name_at_node(RDB), aof_folder]
    try:
        os.makedirs(folder, exist_ok=True)
        existing = [name for name in names if os.path.lexists(os.path.join(folder, name))]
        if existing and not force:
            raise ToolError(
                f"{folder} already contains data ({', '.join(existing)}): nothing was changed. "
                "With --force they are moved into another folder."
            )
        temporary = free_path(os.path.join(folder, ".restoring"))
        try:
            os.mkdir(temporary)
            for file in backup.files:
                _copy_verified(backup, file, temporary)
            if backup.has_aof:
                _cancel_position(Path(temporary, backup.name_at_node(_MANIFEST)))
                sync_directory(os.path.join(temporary, aof_folder))
            elif from_rdb:
                _make_aof(backup, temporary)
            sync_directory(temporary)
            new = sorted(os.listdir(temporary))
            for name in map(backup.name_at_node, SETTINGS):
                if name in new and os.path.lexists(os.path.join(folder, name)):
                    emit(f"{name} exists and was kept; the backed-up copy is in {backup.path}")
                    new.remove(name)
            _exchange(folder, existing, temporary, new, emit)
        finally:
            shutil.rmtree(temporary, ignore_errors=True)
    except OSError as error:
        raise ToolError(cause(error, folder)) from error


def _exchange(folder: str, old: list[str], source: str, new: list[str], emit: Emit) -> None:
    """Move the entries ``old`` out of ``folder``, and the entries ``new`` of ``source`` into it.

    An error or an interruption reverses the moves. No old file is ever deleted, so after a crash
    each is either in its place or in the subdirectory that was announced. Raises OSError, or
    ToolError if the moves cannot be reversed.
    """
    aside = free_path(os.path.join(folder, f"before-restore-{int(time.time())}"))
    moves = [(os.path.join(folder, name), os.path.join(aside, name)) for name in old]
    moves += [(os.path.join(source, name), os.path.join(folder, name)) for name in new]
    begun = []
    try:
        if old:
            emit(f"Moving the old files to {aside}")
            os.mkdir(aside)
        for move in moves:
            begun.append(move)  # before the call, since Ctrl-C can come just after it
            rename(*move)
        if old:
            sync_directory(aside)
        sync_directory(folder)
    except BaseException:
        try:
            for origin, target in reversed(begun):
                if not os.path.lexists(origin):
                    rename(target, origin)
        except OSError as error:
            where = f" Its old files are in {aside}, unless they are still in place." if old else ""
            raise ToolError(
                f"The restore failed and could not be undone ({reason(error)}). "
                f"Do not start a server in {folder}.{where}"
            ) from error
        with contextlib.suppress(OSError):
            os.rmdir(aside)
            sync_directory(folder)
            emit("The old files are back in place")
        raise


def _copy_verified(backup: Backup, file: File, folder: str) -> None:
    name = backup.name_at_node(file.name)
    os.makedirs(os.path.dirname(os.path.join(folder, name)), exist_ok=True)
    with open(os.path.join(backup.path, file.name), "rb") as source:
        mode = 0o600 if file.name in SETTINGS else 0o666
        copied = _write_file(folder, name, chunks(source), mode)
    if copied[1:] != file[1:]:
        raise ToolError(f"{backup.path}: {file.name} changed while it was copied")


def _cancel_position(manifest: Path) -> None:
    """Keep a restored node from yielding to replicas, whose data is newer but not wanted."""
    if position.read(manifest) is not None:
        with position.increments(manifest)[-1].open("ab") as file:
            file.write(position.UNKNOWN)
            file.flush()
            sync(file.fileno())


def _make_aof(backup: Backup, folder: str) -> None:
    """Write a multi-part AOF that has the snapshot as its base."""
    names = backup.listing["names"]
    directory, filename = names[AOF_FOLDER], names[AOF_NAME]
    manifest = Manifest().with_base(filename, "rdb")
    assert manifest.base is not None
    os.mkdir(os.path.join(folder, directory))
    with open(os.path.join(folder, names[RDB]), "rb") as source:
        _write_file(folder, f"{directory}/{manifest.base.name}", chunks(source))
    _write_file(folder, f"{directory}/{filename}{SUFFIX}", (manifest.encode(),))
    sync_directory(os.path.join(folder, directory))


# Files


def _write_file(folder: str, name: str, parts: Iterable[bytes], mode: int = 0o666) -> File:
    size, digest = _write(os.path.join(folder, name), parts, mode)
    return File(name, size, digest)


def _write(path: str, parts: Iterable[bytes], mode: int = 0o666) -> tuple[int, str]:
    """Write and fsync a new file, and return its size and SHA-256."""
    digest, size = hashlib.sha256(), 0
    with open(path, "xb", opener=lambda name, flags: open_descriptor(name, flags, mode)) as file:
        for part in parts:
            file.write(part)
            digest.update(part)
            size += len(part)
        file.flush()
        sync(file.fileno())
    return size, digest.hexdigest()
