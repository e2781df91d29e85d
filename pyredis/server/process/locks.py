"""Locks that keep a second server from writing the RDB file or the AOF of the first.

Each has a lock file beside it, such as ``.dump.rdb.lock.rdb``; for a symbolic link, beside its
target. The ending is the one by which people ignore Redis' files. A server locks what its
configuration makes it write, and the rest when a command such as SAVE needs it. A lock ends with
its process; after a crash, the file stays.

A server that finds its files locked at the start puts its port into their names, as in
``dump-6380.rdb``. It uses these names for as long as the files exist, so the order in which the
servers start does not matter later. An empty *marker* file shows that the server itself has chosen
the names, since somebody's backup may have such a name too.

Differs from Redis, which has no such locks. ``protect-files no`` ignores those of other servers.
"""

import contextlib
import os
from typing import TYPE_CHECKING, Final

from pyredis.base.system.files import FileLock, followed
from pyredis.base.system.replacing import PRIVATE, replace_file
from pyredis.config.config import ConfigError
from pyredis.persistence.locks import Locks
from pyredis.persistence.metadata import chunks_of
from pyredis.server.process.disk import Directory

if TYPE_CHECKING:
    from pyredis.config.config import Config
    from pyredis.engine.engine import LogFn

_ENDING: Final = ".lock.rdb"


class DataLocks(Locks):
    """The locks of one server process."""

    def __init__(self, config: Config) -> None:
        """Follow CONFIG SET. Create this before the components that act on the same directives."""
        self._config = config
        self._held: dict[str, FileLock] = {}  # by the path of the lock file
        config.subscribe(("dir", "dbfilename", "save", "appendonly"), self.follow)

    @property
    def _snapshot_lock(self) -> str:
        config = self._config
        folder, name = os.path.split(followed(os.path.join(config.dir, config.dbfilename)))
        return os.path.join(folder, f".{name}{_ENDING}")

    @property
    def _aof_lock(self) -> str:
        config = self._config
        folder, name = config.dir, config.appenddirname
        if os.path.islink(path := os.path.join(folder, name)):
            folder, name = os.path.split(os.path.realpath(path))
            if not os.access(folder, os.W_OK):  # The target may be the root of a volume.
                folder = os.path.join(folder, name)
        return os.path.join(folder, f".{name}.{config.appendfilename}{_ENDING}")

    @property
    def _port(self) -> str:
        return str(self._config.port or self._config.tls_port)

    def choose_names(self, log: LogFn) -> None:
        """Put the port into the names of the files that another server uses. Raises ConfigError."""
        config = self._config
        if not config.protect_files:
            return
        shared = config.dbfilename
        stem, ending = os.path.splitext(shared)
        own = f"{stem}-{self._port}{ending}"
        saves = config.save and shared  # No snapshot can be written under an empty name.
        if self._has_chosen(own) or (saves and self._is_of_neighbor(self._snapshot_lock)):
            config.dbfilename = own
            self._note_choice(own, shared, log)
            if self._exists(shared) and not self._exists(own) and not self.lock_snapshot():
                self._copy(shared, own)  # The server begins with the data that Redis would load.
        shared = config.appenddirname
        own = f"{shared}-{self._port}"
        if self._has_chosen(own) or (config.appendonly and self._is_of_neighbor(self._aof_lock)):
            config.appenddirname = own
            self._note_choice(own, shared, log)

    @property
    def _marker(self) -> str:
        return f".shared-{self._port}.rdb"

    def _has_chosen(self, name: str) -> bool:
        """Return whether an earlier start on this port has chosen a file that still exists."""
        return self._exists(name) and self._exists(self._marker)

    def _note_choice(self, own: str, shared: str, log: LogFn) -> None:
        log("warning", f"This server shares its folder, and uses {own} instead of {shared}.")
        if not self._exists(self._marker):
            with contextlib.suppress(OSError):  # Then a save fails too, and reports its error.
                replace_file(os.path.join(self._config.dir, self._marker), [], mode=PRIVATE)

    def _exists(self, name: str) -> bool:
        return os.path.exists(os.path.join(self._config.dir, name))

    def _copy(self, name: str, new_name: str) -> None:
        folder = self._config.dir
        try:
            chunks = chunks_of(Directory(folder), name)
            replace_file(os.path.join(folder, new_name), chunks, mode=PRIVATE)
        except OSError as error:
            raise ConfigError(f"Cannot copy {name} to {new_name}: {error.strerror}") from error

    def _is_of_neighbor(self, path: str) -> bool:
        """Take a lock if possible, and return whether a server with another port holds it.

        A holder with the same port, as in another container, is this server's predecessor. Files
        with other names would hide its later writes for good, so this server is refused instead.
        """
        if not self._take(path):
            with contextlib.suppress(OSError), open(path, "rb") as file:
                return file.read() != self._port.encode()
        return False

    def follow(self) -> None:
        """Lock what the configuration needs, and release former names. Raises ConfigError."""
        config = self._config
        for path in [path for path in self._held if not os.path.exists(path)]:
            self._held.pop(path).close()  # A lock on a deleted file keeps nobody out.
        refusal = self.lock_snapshot() if config.save else ""
        if config.appendonly:
            refusal = refusal or self.lock_aof()
        if refusal:
            raise ConfigError(refusal)
        for path in self._held.keys() - {self._snapshot_lock, self._aof_lock}:
            self._held.pop(path).close()

    def finish(self) -> None:
        """Give up all locks at the exit, and delete their files."""
        for path in self._held:
            with contextlib.suppress(OSError):
                os.unlink(path)
        self.release()

    def release(self) -> None:
        """Close all locks, as a forked child must, since it could outlive the server."""
        while self._held:
            self._held.popitem()[1].close()

    def lock_snapshot(self) -> str:
        """Lock the RDB file. Return why this server must not write it, or ""."""
        if not self._config.dbfilename or self._take(self._snapshot_lock):
            return ""
        return self._refusal(self._config.dbfilename, "dbfilename")

    def lock_aof(self) -> str:
        """Lock the AOF. Return why this server must not write it, or ""."""
        if self._take(self._aof_lock):
            return ""
        return self._refusal(self._config.appenddirname, "appenddirname")

    def is_snapshot_foreign(self) -> bool:
        """Return whether another running server has locked the RDB file."""
        return self._is_locked(self._snapshot_lock)

    def _take(self, path: str) -> bool:
        """Lock a file if possible. Return False if another server's lock stands in the way."""
        if path not in self._held:
            try:
                self._held[path] = FileLock(path, os.O_RDONLY)
                self._held[path].write(self._port.encode())
            except BlockingIOError:
                return not self._config.protect_files
            except OSError:
                pass  # The folder is read-only or has no locks. A save reports its own errors.
        return True

    def _is_locked(self, path: str) -> bool:
        if path in self._held or not os.path.exists(path):
            return False
        is_free = self._take(path)
        if lock := self._held.pop(path, None):
            lock.close()
        return not is_free

    def _refusal(self, name: str, directive: str) -> str:
        return (
            f"Another server uses {name} in {self._config.dir}. Give each server its own dir or "
            f'{directive}, or turn persistence off (save "" and appendonly no).'
        )
