"""Does what operators of Redis do to a folder, and tells the model what they expect of it."""

from dataclasses import replace
from fnmatch import fnmatchcase

from tests.soak.restarts import files as folder
from tests.soak.restarts.files import AOF, EMPTY, JOURNAL, SNAPSHOT, Data, Files
from tests.soak.restarts.machines import Machines
from tests.soak.restarts.model import Journal, Listing, Pair, Past, Server
from tests.soak.restarts.steps import PATTERNS
from tests.soak.restarts.waivers import Waiver

_NOTICE_S = 1.2
"""A running server looks at its files once a second."""


def read_folder(machines: Machines, name: str) -> tuple[Files, Listing]:
    """Return a machine's files, and the listing of its snapshot."""
    files = machines.files(name)
    if SNAPSHOT not in files:
        return files, None
    return files, (files[SNAPSHOT], machines.modified_s(name, SNAPSHOT))


def _matching(files: Files, part: str) -> list[str]:
    """Return the files that a shell's patterns name, or that are in a folder which they name."""
    return [
        path
        for path in files
        if any(fnmatchcase(path.partition("/")[0], pattern) for pattern in PATTERNS[part])
    ]


class Habits:
    """Has a method for each of ``steps.FILE_VERBS``."""

    def __init__(self, machines: Machines, pair: Pair) -> None:
        self._machines = machines
        self._pair = pair
        self.copy: tuple[Files, Past] | None = None  # the latest backup

    def backup(self, server: Server) -> None:
        """Copy the folder. The copy of a running server's folder is like one after a crash."""
        past = server.crashed(server.files, server.listing, None) if server.is_up else server.past
        self.copy = self._machines.back_up(server.name), past

    def restore(self, server: Server, part: str, tool: str = "cp") -> None:
        """Copy a part of the backup into the folder."""
        assert self.copy
        files, copied_past = self.copy
        if not (paths := _matching(files, part)):
            return
        if part in ("aof", "folder"):
            self._machines.remove(server.name, _matching(server.files, part))
        self._machines.restore(server.name, paths, tool)
        own = server.past
        brings_journal = any(path.startswith(JOURNAL) for path in paths)
        if part == "folder" or brings_journal:
            server.past = copied_past
        elif SNAPSHOT in paths:
            self._reset(server)
        if part == "overlay":  # The folder now has parts of two pasts.
            gaps = own.gap, copied_past.gap
            server.past = replace(
                server.past,
                bases=own.bases | copied_past.bases,
                crashed_on=own.crashed_on | copied_past.crashed_on,
                gap=Waiver.NO_LOG if Waiver.NO_LOG in gaps else own.gap or copied_past.gap,
            )
        self._decided(server)
        if brings_journal:
            self._copied(server, tool)

    def remove(self, server: Server, part: str) -> None:
        """Delete the files that a pattern names. On Redis, a missing snapshot is a reset too."""
        paths, is_reset = _matching(server.files, part), _matching({SNAPSHOT: b""}, part)
        if not (paths or is_reset):
            return
        self._machines.remove(server.name, paths)
        takes_journal = any(path.startswith(JOURNAL) for path in paths)
        logs = {"journal": takes_journal, "aof": any(path.startswith(AOF) for path in paths)}
        if logs.get(server.past.log) and not server.past.gap:
            server.past = replace(server.past, crashed_on=frozenset(), lacks_log=True)
        if takes_journal:
            server.past = replace(server.past, unsaved={})
            server.pause_journal()
        if is_reset:
            self._reset(server)
        if part == "folder":
            server.past = Past()
        self._decided(server)

    def move(self, server: Server, tool: str) -> None:
        """Put the folder elsewhere, as to a new disk. The server goes on to use it there."""
        self._machines.move(server.name, tool)
        if tool != "mv":
            self._copied(server, tool)

    def chown(self, server: Server) -> None:
        """Give all files another owner, as the entry point of a container does."""
        self._machines.change_owner(server.name)
        if server.is_up and server.journal is Journal.YES:
            self._machines.wait(_NOTICE_S)
        else:
            self._blur(server)

    def chmod(self, server: Server) -> None:
        """Change the mode of the snapshot alone."""
        if SNAPSHOT not in server.files:
            return
        self._machines.change_mode(server.name, SNAPSHOT)
        if server.is_up:
            self._machines.wait(_NOTICE_S)
        else:
            self._orphan_journal(server)

    def _reset(self, server: Server) -> None:
        server.past = replace(server.past, is_reset=True)
        if server.is_up:
            self._blur(server)
        server.pause_journal()

    def _blur(self, server: Server) -> None:
        server.past = replace(server.past, is_blurred=True)
        server.interrupted = None

    def _copied(self, server: Server, tool: str) -> None:
        """Note that a tool has written all files anew."""
        self._blur(server)
        before = server.listing
        server.files, server.listing = read_folder(self._machines, server.name)
        if tool == "cp":  # The other tools keep the modification times.
            if before and any(base and base[0] == before[0] for base in server.past.bases):
                server.past = replace(server.past, bases=server.past.bases | {server.listing})
            self._orphan_journal(server)

    def _orphan_journal(self, server: Server) -> None:
        """Note that the snapshot looks as if it had been restored."""
        server.must_keep |= self._journal_keys(server)
        server.past = server.past.waived(Waiver.COPIED, server.files)
        server.interrupted = None
        self._pair.release()

    def _journal_keys(self, server: Server) -> Data:
        """Return the keys of a journal that no start will load, which must be kept."""
        return folder.journal_keys(server.files, server.past.unsaved) - self._pair.deleted

    def _decided(self, server: Server) -> None:
        """Note that the files are now as the operator wants them."""
        server.files, server.listing = read_folder(self._machines, server.name)
        server.past = replace(server.past, has_act=True)
        server.interrupted = None
        server.must_keep = EMPTY
        if not server.is_up:
            server.must_keep = self._journal_keys(server)
        server.snapshots = {folder.snapshot_data(server.files)}
        server.aofs = {folder.aof_data(server.files)}
        self._pair.release()
