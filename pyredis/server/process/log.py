r"""The server log, in Redis' format so that existing scripts can parse it.

    12345:M 21 Nov 2026 10:00:00.123 * Ready to accept connections

The fields are process ID, role (M primary, S replica, X Sentinel, C child), local time, level mark
and text. Each entry is one line. Control characters are escaped (``\n``, ``\x1b``), so text from
clients can neither forge an entry nor control a terminal.

As in Valkey, ``log-format`` selects logfmt or JSON instead, and ``log-timestamp-format`` ISO 8601
or Unix milliseconds. Syslog always gets the plain text.

The log goes to standard output or to ``logfile``, and optionally to syslog as well. The file is
reopened for each line, so it can be rotated at any time.
"""

import os
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from pyredis.base.log_levels import LEVELS, LogLevel, LogThreshold
from pyredis.base.system import console

if TYPE_CHECKING:
    from pyredis.config.table import LogFormat, TimestampFormat

_MARKS: Final = {"debug": ".", "verbose": "-", "notice": "*", "warning": "#"}
_ROLES: Final = {"M": "primary", "S": "replica", "X": "sentinel", "C": "RDB/AOF"}
_ESCAPED: Final = {
    code: repr(chr(code))[1:-1] for code in (*range(32), *range(127, 160)) if chr(code) != "\t"
}


class Log:
    """The server's logger, called with a level and a text. Its attributes may change."""

    def __init__(self, level: LogThreshold = "notice", path: str = "") -> None:
        self.level = level
        self.path = path
        self.role = "M"
        self.format: LogFormat = "legacy"
        self.timestamp_format: TimestampFormat = "legacy"
        self.on_warning: Callable[[str], None] | None = None  # It is called at any log level.
        self._syslog: Callable[[LogLevel, str], None] | None = None

    def open_syslog(self, ident: str, facility: str) -> None:
        """Send every line to syslog, too."""
        self._syslog = console.open_syslog(ident, facility)

    def __call__(self, level: LogLevel, text: str) -> None:
        """Write a log line if its level is enabled. Write errors are ignored."""
        if level == "warning" and self.on_warning is not None:
            self.on_warning(text.translate(_ESCAPED))
        if LEVELS.index(level) < LEVELS.index(self.level):
            return
        self.raw(self._line(level, text) + "\n")
        if self._syslog is not None:
            self._syslog(
                level, text.translate(_ESCAPED).encode("utf-8", "backslashreplace").decode()
            )

    def _line(self, level: LogLevel, text: str) -> str:
        pid = os.getpid()
        stamp = self._timestamp()
        if self.format == "legacy":
            return f"{pid}:{self.role} {stamp} {_MARKS[level]} {text.translate(_ESCAPED)}"
        import json  # most servers never need it

        role = _ROLES[self.role]
        if self.format == "json":
            fields = {"pid": pid, "role": role, "timestamp": stamp, "level": level, "message": text}
            return json.dumps(fields, separators=(",", ":"))
        return f'pid={pid} role={role} timestamp="{stamp}" level={level} message={json.dumps(text)}'

    def _timestamp(self) -> str:
        now_ms = time.time_ns() // 1_000_000
        if self.timestamp_format == "milliseconds":
            return str(now_ms)
        local = time.localtime(now_ms // 1000)
        if self.timestamp_format == "legacy":
            return time.strftime(f"%d %b %Y %H:%M:%S.{now_ms % 1000:03}", local)
        stamp = time.strftime(f"%Y-%m-%dT%H:%M:%S.{now_ms % 1000:03}%z", local)
        return f"{stamp[:-2]}:{stamp[-2:]}"

    def from_signal(self, text: str) -> None:
        """Write a warning in the form that Redis' signal handlers use."""
        if self.format != "legacy":
            self("warning", text)
        elif self.level != "nothing":
            self.raw(f"{os.getpid()}:signal-handler ({int(time.time())}) {text}\n")

    def raw(self, text: str) -> None:
        """Write text to the log unformatted and unbuffered. Write errors are ignored."""
        data = text.encode("utf-8", "surrogateescape")
        try:
            if self.path:
                with open(self.path, "ab", buffering=0) as file:
                    file.write(data)
            else:
                console.write_output(data)
        except OSError:
            pass
