"""The state of the session's server at the start of a test, and the way back to it.

The data and the functions are an RDB snapshot. A feed, like that of the AOF, receives the writes
since then. They tell whether the snapshot has to be loaded at all, and what loading it undoes. If
a test asks for a fixture of wider scope, that fixture's writes run again on top of the snapshot.

Settings and users are set back one by one, so connections stay open. Cached scripts stay, as they
do after FLUSHALL, because programs remember their digests.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from pyredis.config.config import BY_NAME, encode
from pyredis.data.keyspace.unit import FeedKind
from pyredis.engine.acl.user import User
from pyredis.engine.engine import Engine
from pyredis.node.node import DataNode
from pyredis.node.reload import reload_snapshot
from pyredis.protocol.requests import RequestReader
from pyredis.protocol.resp import Error, encode_command
from pyredis.testing.directives import parse_lines
from pyredis.testing.errors import UsageError
from pyredis.testing.node import CONFIG_PATH, InProcessNode
from pyredis.testing.recorder import Command
from pyredis.testing.session.wire import Undone

_REMEMBERED_WRITES: Final = 100  # of a test, for the reports of later failures
_UNDONE_BY_RESTART: Final = frozenset(("DEBUG", "FAILOVER", "HOTKEYS START"))


class _Write(NamedTuple):
    """One or more commands in RESP, as a feed receives them."""

    db_index: int
    wire: bytes

    def requests(self) -> Iterator[list[bytes]]:
        """Iterate over the commands, without the EXEC that ends a transaction."""
        reader = RequestReader()
        reader.receive(self.wire)
        return (argv for argv in iter(reader.next, None) if argv != [b"EXEC"])


class _WriteLog:
    """A feed that notes the writes since a snapshot."""

    kind: FeedKind = "aof"  # so that it gets no PUBLISH

    def __init__(self) -> None:
        self.first_writes: list[_Write] = []  # of those that are to be undone
        self.kept_writes: list[_Write] = []
        self.is_keeping = False

    def take(self, db_index: int, wire: bytes, head: bytes = b"") -> None:
        """Note a write; see ``Feed``."""
        if self.is_keeping:
            self.kept_writes.append(_Write(db_index, wire))
        elif len(self.first_writes) < _REMEMBERED_WRITES:
            self.first_writes.append(_Write(db_index, wire))


class _Setup(NamedTuple):
    """What an administrator can change on a running server."""

    settings: dict[str, str]  # as CONFIG GET shows them
    users: dict[bytes, User]
    files: dict[str, bytes]  # redis.conf and the ACL file, by path


class Checkpoint:
    """A saved state of a node. All methods require the runtime's lock."""

    def __init__(self, node: InProcessNode) -> None:
        self._node = node
        self._config_text = node.config_text
        self._write_log = _WriteLog()
        self._engine: Engine | None = None  # whose writes the log has; a restart replaces it
        self._snapshot = b""
        self._scripts: set[bytes] = set()
        self._setup = self._setup_before_keeping = self._current_setup()

    @property
    def _parts(self) -> DataNode:
        assert isinstance(self._node.parts, DataNode)
        return self._node.parts

    def save(self) -> None:
        """Replace the saved state with the present one, and clear the node's records."""
        if self._write_log.kept_writes or self._has_data_changed():
            self._snapshot = b"".join(self._parts.saver.chunks(lambda keys: None))
        self._scripts = self._current_scripts()
        self._setup = self._current_setup()
        self._write_log.kept_writes.clear()
        self._forget_changes()

    def begin_keeping(self) -> None:
        """Add all changes to the saved state, from now until ``end_keeping``."""
        self._attach_write_log()
        self._write_log.is_keeping = True
        self._setup_before_keeping = self._current_setup()

    def end_keeping(self) -> None:
        """End what ``begin_keeping`` has begun."""
        self._write_log.is_keeping = False
        before, after = self._setup_before_keeping, self._current_setup()
        self._setup.settings.update(_changed(before.settings, after.settings))
        self._setup.files.update(_changed(before.files, after.files))
        self._setup.users.update(_changed(before.users, after.users))
        for name in before.users.keys() - after.users.keys():
            self._setup.users.pop(name, None)
        self._scripts |= self._current_scripts()

    def changes(self) -> Undone:
        """Describe what ``restore`` would undo."""
        saved, present = self._setup, self._current_setup()
        changes = [f"CONFIG SET {name}" for name in _changed(saved.settings, present.settings)]
        if present.users != saved.users and self._node.engine is self._engine:
            changes.append("changes of ACL users")
        if self._needs_restart():
            changes.append("whatever needed a restart, which has closed all connections")
        all_keys: set[bytes] = set()
        for write in self._write_log.first_writes:
            for argv in write.requests():
                entry = self._node.engine.table.find_propagated(argv)
                assert entry is not None
                keys = entry.keys(argv)
                all_keys.update(keys)
                changes.append(str(Command(0, (*argv[: entry.name_words], *keys[:1]))))
        return Undone(changes=list(dict.fromkeys(changes)), keys=all_keys)

    def restore(self) -> None:
        """Return to the saved state. Raises UsageError if its data cannot be loaded."""
        self._scripts |= self._current_scripts()
        self._node.config_text = self._config_text
        if self._needs_restart():
            self._node.erase()
            self._node.start()
        self._apply(self._setup)
        self._forget_changes()

    def configure(self, text: str) -> None:
        """Add lines of redis.conf to a node that is in the saved state, until ``restore``.

        The node restarts unless commands can do the same. Raises UsageError for an invalid line.
        """
        node = self._node
        # The lines must survive a restart by the test, with or without the node's files.
        node.config_text += text
        node.files.install(CONFIG_PATH, self._setup.files[CONFIG_PATH] + encode(text))
        if not node.operate(*map(_command_for, text.splitlines())):
            self._restart_with_saved_state(text)
        if node.engine.config.appendonly:
            node.complete_aof()

    def _restart_with_saved_state(self, text: str) -> None:
        """Restart, and restore everything that the new lines of redis.conf do not set."""
        node = self._node
        users = dict(node.parts.acl.users)
        node.kill()
        node.start()
        started = self._current_setup()
        named = {BY_NAME[name].name for name in parse_lines(text.splitlines()) if name in BY_NAME}
        settings = self._setup.settings | {name: started.settings[name] for name in named}
        self._apply(_Setup(settings, started.users | users, started.files))

    def _apply(self, setup: _Setup) -> None:
        node = self._node
        node.later(self._restore_setup, setup)
        if self._has_data_changed():
            node.later(self._restore_data)
        node.runtime.run()
        for text in self._scripts - self._current_scripts():
            self._parts.scripting.cache(text, keep=True)

    def _has_data_changed(self) -> bool:
        engine = self._node.engine
        # A restart, a full sync and DEBUG change data without telling the feeds.
        is_log_complete = (
            engine is self._engine and engine.role == "master" and self._node.is_intact()
        )
        return bool(self._write_log.first_writes) or not is_log_complete

    def _needs_restart(self) -> bool:
        node = self._node
        has_hidden_changes = bool(node.administrative_calls() & _UNDONE_BY_RESTART)
        return has_hidden_changes or node.engine is not self._engine or not node.is_running

    def _forget_changes(self) -> None:
        self._attach_write_log()
        self._engine = self._node.engine
        self._write_log.first_writes.clear()
        self._node.clear_records()

    def _attach_write_log(self) -> None:
        engine = self._node.engine
        if self._write_log not in engine.feeds:
            engine.feeds.append(self._write_log)
            engine.update_observers()

    def _current_scripts(self) -> set[bytes]:
        return {script.text for script in self._parts.scripting.scripts.values()}

    def _current_setup(self) -> _Setup:
        node = self._node
        files = {path: node.files.read(path) for path in (CONFIG_PATH, *node.initial_files)}
        return _Setup(node.settings(), dict(node.parts.acl.users), files)

    def _restore_setup(self, saved: _Setup) -> None:
        node = self._node
        present = self._current_setup()
        for reason in list(node.engine.pause.reasons):  # CLIENT UNPAUSE might have to wait itself
            node.engine.unblocker.lift_pause(reason)
        settings = _changed(present.settings, saved.settings)
        if (primary := settings.pop("replicaof", None)) is not None:
            node.operate(f"REPLICAOF {primary or 'NO ONE'}")
        node.engine.config.set(list(settings.items()), protected=True)
        node.operate("SLOWLOG RESET", "LATENCY RESET")
        # The users are compared only now, because requirepass changes the default user.
        users = node.parts.acl.users
        node.parts.enforcer.remove(users.keys() - saved.users.keys())
        node.parts.enforcer.install(_changed(users, saved.users).values())
        for path, content in _changed(present.files, saved.files).items():
            node.files.install(path, content)

    def _restore_data(self) -> None:
        # The data is replaced in one step, so a blocked XREADGROUP never misses its group.
        file = self._parts.saver.place()
        with contextlib.closing(file.disk.create(file.name)) as output:
            output.write(self._snapshot)
        try:
            reload_snapshot(self._parts, save=False)
        except Error:
            raise UsageError(f"The saved data cannot be loaded: {self._node.log[-1]}") from None
        self._node.execute_privileged(_encoded_requests(self._write_log.kept_writes))


def _changed[K, V](old: dict[K, V], new: dict[K, V]) -> dict[K, V]:
    """Return the items of ``new`` that ``old`` does not have."""
    return {name: value for name, value in new.items() if old.get(name) != value}


def _encoded_requests(writes: Iterable[_Write]) -> Iterator[bytes]:
    for write in writes:
        yield encode_command([b"SELECT", b"%d" % write.db_index])
        yield from map(encode_command, write.requests())


def _command_for(line: str) -> str:
    """Return the inline request that has the effect of a line of redis.conf, if any has."""
    if not line.startswith("user "):
        return f"CONFIG SET {line}"
    name, _, rules = line.removeprefix("user ").partition(" ")
    return f"ACL SETUSER {name} reset {rules}"
