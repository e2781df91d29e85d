"""Marks the snapshots that a server writes by itself, in addition to its append-only file (AOF).

The next start sets a snapshot without a mark aside (``kept.py``), because it may be the user's, or
have writes that the AOF lacks. After a crash, the files alone cannot rule that out. So each
snapshot is marked as soon as the server's log reports it. In case of doubt, it gets no mark.
"""

import contextlib
import re
from pathlib import Path
from typing import Final, NamedTuple

from pyredis.lab.scenario.groups import as_fields
from pyredis.local import Member, State
from pyredis.protocol.client.blocking import Client, ClientError, TransportError
from pyredis.protocol.client.info import parse_info
from pyredis.tools.up import kept

_SAVED: Final = b"DB saved on disk"
_RECEIVED: Final = b"REPLICA sync: Finished with success"
_REPORT: Final = re.compile(_SAVED + b"|" + _RECEIVED)
_SETTINGS: Final = ("appendonly", "save", "dir", "dbfilename", "repl-diskless-*")


class _Report(NamedTuple):
    """A snapshot that the log has reported."""

    is_received: bool  # from the primary, in a full synchronization
    logged_ns: int  # A file that has changed after this time is another one.


class SnapshotMarker:
    """Follows the log of one server from its present end.

    Its requests block for up to ``timeout_s`` each. They do not use the group's event loop, which
    Ctrl-C may have interrupted.
    """

    def __init__(self, server: Member) -> None:
        self._server = server
        self._read_bytes = server.log_path.stat().st_size if server.log_path.exists() else 0
        self._pending: _Report | None = None

    def poll(self, timeout_s: float) -> None:
        """Mark a new snapshot, if it is redundant. Without a new one, the server is not asked."""
        try:
            self._read_log()
            if not self._server.is_up:
                self._pending = None  # Its next start may have other settings.
            elif self._pending and self._server.state is State.RUNNING:
                with Client(self._server.target, timeout_s) as client:
                    self._examine(self._pending, client)
        except TransportError:
            pass  # The server is busy, so the next poll asks again.
        except ClientError, OSError:
            self._pending = None

    def snapshot_at_exit(self, timeout_s: float) -> Path | None:
        """Return the redundant snapshot that a successful shutdown will write, if any."""
        if self._server.state is State.RUNNING:
            with contextlib.suppress(ClientError), Client(self._server.target, timeout_s) as client:
                settings = as_fields(client.call("CONFIG", "GET", *_SETTINGS))
                if settings["appendonly"] == "yes" and settings["save"]:
                    return Path(settings["dir"], settings["dbfilename"])
        return None

    def _read_log(self) -> None:
        path = self._server.log_path
        with path.open("rb") as log:
            log.seek(self._read_bytes)
            reports = _REPORT.findall(log.read())
            self._read_bytes = log.tell()
        if reports:
            self._pending = _Report(reports[-1] == _RECEIVED, path.stat().st_mtime_ns)

    def _examine(self, report: _Report, client: Client) -> None:
        """Mark or dismiss the reported snapshot. It stays pending while the AOF may lack data."""
        settings = as_fields(client.call("CONFIG", "GET", *_SETTINGS))
        if settings["appendonly"] == "yes" and _is_automatic(report, settings):
            # The data of a received snapshot is in the primary's files, too.
            if not report.is_received and not _has_complete_aof(client):
                return
            snapshot = Path(settings["dir"], settings["dbfilename"])
            status = snapshot.stat()  # Moving a file here changes only its ``st_ctime``.
            if max(status.st_mtime_ns, status.st_ctime_ns) <= report.logged_ns:
                kept.mark_redundant(snapshot)
        self._pending = None


def _is_automatic(report: _Report, settings: dict[str, str]) -> bool:
    """Return whether a server with these settings writes such a file without being asked to."""
    if report.is_received:
        return settings["repl-diskless-load"] == "disabled"
    return bool(settings["save"]) or settings["repl-diskless-sync"] == "no"


def _has_complete_aof(client: Client) -> bool:
    """Return whether the AOF surely has all writes. After it is turned on, it needs a rewrite."""
    info = parse_info(client.call("INFO", "persistence"))
    is_rewriting = "1" in (info["aof_rewrite_in_progress"], info["aof_rewrite_scheduled"])
    return not is_rewriting and info["aof_last_write_status"] == "ok"
