"""Process setup: PID file, resource limits, supervision and crash reports.

The server must be able to replace redis-server in init scripts, systemd units and test tools, so
the messages that these look for are the same as in Redis.
"""

import contextlib
import faulthandler
import os
import socket
import sys
from typing import TYPE_CHECKING

from pyredis.base.system import linux, processes, signals, sockets, usage
from pyredis.config.config import ConfigError
from pyredis.server.process.log import Log

if TYPE_CHECKING:
    from collections.abc import Callable

    from pyredis.base.log_levels import LogLevel
    from pyredis.config.config import Config
    from pyredis.config.table import Supervision

    LogFn = Callable[[LogLevel, str], None]

_SUPERVISORS: dict[Supervision, str] = {"upstart": "UPSTART_JOB", "systemd": "NOTIFY_SOCKET"}
"""The supported supervisors, each with the environment variable that it sets."""

_DAEMON_PATIENCE_S = 10
"""How long the command that starts a daemon waits for it to load its data."""

_RESERVED_FDS = 32
"""Descriptors kept for files, listeners and the loop itself."""
_LINK_FDS = 2048
"""Further descriptors to ask for, with which a cluster node reaches a thousand others."""


class PidFile:
    """The file named by ``pidfile``; a daemon always has one. A write error is only logged."""

    def __init__(self, config: Config, log: Log) -> None:
        """Write the process ID to the file, if one is configured or the server is a daemon."""
        self._log = log
        self._path = config.pidfile or ("/var/run/redis.pid" if config.daemonize else "")
        if not self._path:
            return
        try:
            with open(self._path, "w", encoding="ascii") as file:
                file.write(f"{os.getpid()}\n")
        except OSError as error:
            log("warning", f"Failed to write PID file: {error.strerror}")

    def remove(self) -> None:
        """Delete the PID file, at exit."""
        if self._path:
            self._log("notice", "Removing the pid file.")
            with contextlib.suppress(OSError):
                os.unlink(self._path)


def max_clients_allowed(wanted: int) -> int:
    """Raise the open files limit for ``wanted`` clients if possible; return how many fit."""
    allowed = usage.raise_descriptor_limit(wanted + _RESERVED_FDS + _LINK_FDS)
    return max(1, min(wanted, allowed - _RESERVED_FDS))


def raise_open_files_limit(config: Config, log: Log) -> None:
    """Raise the open files limit for ``maxclients``, or else lower ``maxclients`` to fit it."""
    wanted = config.maxclients
    allowed = max_clients_allowed(wanted)
    if allowed < wanted:
        log(
            "warning",
            f"maxclients has been reduced to {allowed}: {wanted} clients need "
            f"{wanted + _RESERVED_FDS} file descriptors, but this process may open only "
            f"{allowed + _RESERVED_FDS}. Raise the limit with 'ulimit -n'.",
        )
        config.maxclients = allowed


def check_maxclients(config: Config) -> None:
    """Raise the open files limit for CONFIG SET maxclients. Raises ConfigError if it cannot."""
    allowed = max_clients_allowed(config.maxclients)
    if allowed < config.maxclients:
        raise ConfigError(
            "The operating system is not able to handle the specified number of clients, "
            f"try with {allowed}"
        )


class Supervisor:
    """The interface to systemd or upstart, according to the ``supervised`` setting."""

    def __init__(self, wanted: Supervision, log: Log) -> None:
        """Detect the supervisor, and set ``kind`` to "systemd", "upstart" or "no"."""
        if wanted == "auto":
            found = [supervisor for supervisor, name in _SUPERVISORS.items() if name in os.environ]
            wanted = found[0] if found else "no"
        self.kind: Supervision = wanted
        self._log = log
        self._has_waiting_parent = False
        if wanted == "no":
            return
        variable = _SUPERVISORS[wanted]
        if variable not in os.environ:
            log("warning", f"{wanted} supervision requested, but {variable} not found!")
            self.kind = "no"
        elif wanted == "systemd":
            log(
                "notice",
                "Supervised by systemd. The unit's TimeoutStartSec must allow for loading the "
                "data, and its TimeoutStopSec for saving it.",
            )
            self.notify("STATUS=Redis is loading...\n")
        else:
            log("notice", "Supervised by upstart, will stop to signal readiness.")

    def daemonize(self) -> None:
        """Go on as a daemon. If its start is refused, the command prints why, and fails."""
        processes.daemonize(_DAEMON_PATIENCE_S)
        self._has_waiting_parent = True
        self._log.on_warning = processes.tell_parent

    def notify_ready(self) -> None:
        """Tell the supervisor that the server is ready to accept connections."""
        if self._has_waiting_parent:
            self._has_waiting_parent = False
            self._log.on_warning = None
            processes.confirm_start()
        self.notify("STATUS=Ready to accept connections\n")
        self.notify("READY=1\n")
        if self.kind == "upstart":
            processes.suspend_self()  # upstart takes this as readiness, and resumes the process.

    def notify(self, state: str) -> None:
        """Send a state to systemd's ``NOTIFY_SOCKET``, if supervised by it. Errors are ignored."""
        if self.kind != "systemd":
            return
        path = os.environ["NOTIFY_SOCKET"]
        if path.startswith("@"):
            path = "\0" + path[1:]
        with (
            contextlib.suppress(OSError),
            sockets.unix_socket(socket.SOCK_DGRAM) as channel,
        ):
            channel.connect(path)
            channel.sendall(state.encode())


def prepare(config: Config, log: Log) -> None:
    """Set up the process: open files limit, crash reports, allocator and huge pages."""
    raise_open_files_limit(config, log)
    config.subscribe(("maxclients",), lambda: check_maxclients(config))
    report_crashes(log, enabled=config.crash_log_enabled)
    config.subscribe(
        ("crash-log-enabled",), lambda: report_crashes(log, enabled=config.crash_log_enabled)
    )
    show_stacks_on_alarm(log)
    linux.tune_allocator()
    if config.disable_thp:
        linux.disable_huge_pages()


def report_crashes(log: Log, *, enabled: bool) -> None:
    """Enable or disable logging the stack traces of all threads on a fatal signal."""
    if not enabled:
        faulthandler.disable()
        return
    target = sys.stderr
    if log.path:
        with contextlib.suppress(OSError):
            target = open(log.path, "a", encoding="utf-8")  # noqa: SIM115  kept open for the crash
    with contextlib.suppress(ValueError, OSError, AttributeError):
        faulthandler.enable(file=target, all_threads=True)


def show_stacks_on_alarm(log: Log) -> None:
    """Install a SIGALRM handler that logs the stack traces of all threads without exiting."""

    def on_alarm(number: int, frame: object) -> None:
        log.from_signal("Received SIGALRM")
        with contextlib.suppress(OSError, ValueError, AttributeError):
            if not log.path:
                faulthandler.dump_traceback(sys.stdout)
                return
            with open(log.path, "a", encoding="utf-8") as file:
                faulthandler.dump_traceback(file)

    signals.on_alarm(on_alarm)


class OomScore:
    """The ``oom-score-adj`` setting: how readily the kernel's OOM killer picks this process.

    There is one value each for a primary, a replica and a child process. Relative values are added
    to the score that the process had when the setting was enabled. That score is restored when the
    setting is disabled.
    """

    # The positions in ``oom-score-adj-values``.
    PRIMARY = 0
    REPLICA = 1
    CHILD = 2

    def __init__(self, config: Config, log: LogFn, path: str = linux.OOM_SCORE_PATH) -> None:
        """Subscribe to changes of the settings, without writing a score yet."""
        self._config = config
        self._log = log
        self._path = path
        self._base: int | None = None  # the original score; None while the setting is off
        self._part = self.PRIMARY
        config.subscribe(("oom-score-adj", "oom-score-adj-values"), self._follow)

    def apply(self, part: int) -> bool:
        """Set the score for PRIMARY, REPLICA or CHILD. On failure, log it and return False."""
        config = self._config
        self._part = part
        try:
            if config.oom_score_adj == "no":
                if self._base is not None:
                    self._write(self._base)
                    self._base = None
                return True
            if self._base is None:
                with open(self._path, encoding="ascii") as file:
                    self._base = int(file.read())
            base = 0 if config.oom_score_adj == "absolute" else self._base
            self._write(max(-1000, min(1000, base + config.oom_score_adj_values[part])))
        except OSError as error:
            self._log("warning", f"Unable to write oom_score_adj: {error.strerror}")
            return False
        return True

    def _write(self, score: int) -> None:
        with open(self._path, "w", encoding="ascii") as file:
            file.write(str(score))

    def _follow(self) -> None:
        """Reapply the score after CONFIG SET. Raises ConfigError."""
        if not self.apply(self._part):
            raise ConfigError("Failed to set current oom_score_adj. Check server logs.")
