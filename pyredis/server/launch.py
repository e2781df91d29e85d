"""Starts a server from its command-line arguments.

These steps are common to all kinds of server: read the configuration, open the log, daemonize, and
raise the open files limit. What differs is defined by a ``Program`` (``program.py``).
"""

import os
import sys
from collections.abc import Callable, Sequence

from pyredis.base.system import NAME, UNAVAILABLE_DIRECTIVES, linux
from pyredis.base.system.files import with_slashes
from pyredis.base.system.shortage import system_failure
from pyredis.base.system.text import read_utf8
from pyredis.base.version import REDIS_VERSION, VERSION
from pyredis.config.config import Config
from pyredis.config.file import (
    DiskFiles,
    FatalConfigError,
    MissingConfigError,
    parse_command_line,
    resolve_dir,
)
from pyredis.engine.engine import ServerMode
from pyredis.server import assembly
from pyredis.server.process import process
from pyredis.server.process.log import Log
from pyredis.server.program import Program

PROGRAM = "pyredis-server"

USAGE = f"""\
Usage: {PROGRAM} [/path/to/redis.conf] [--directive value ...] [-]
       {PROGRAM} -                 read the configuration from standard input
       {PROGRAM} -v or --version
       {PROGRAM} -h or --help
       pyredis-sentinel /path/to/sentinel.conf [--directive value ...]
       {PROGRAM} /path/to/sentinel.conf --sentinel   the same

Examples:
       {PROGRAM}                   start with the default configuration
       {PROGRAM} /etc/redis/6379.conf
       {PROGRAM} --port 7777
       {PROGRAM} --port 7777 --maxmemory 700mb --save ''
       echo 'maxmemory 128mb' | {PROGRAM} -
       {PROGRAM} /etc/myredis.conf --loglevel verbose -
"""


def launch(
    arguments: Sequence[str],
    program: type[Program],
    choose: Callable[[Config], type[Program]] | None = None,
    *,
    stands_in: bool = False,
) -> int:
    """Run ``program`` with these command-line arguments, and return the exit status.

    ``choose``, if given, selects the program to run once the configuration is loaded. A program
    that ``stands_in`` for Redis has the defaults of ``config/redis_values.py``.
    """
    flag = arguments[0] if arguments else ""
    if flag in ("-v", "--version"):
        print(version_line())
        return 0
    if flag in ("-h", "--help"):
        print(USAGE, end="")
        return 0
    try:
        config, path = load_config(arguments, program, stands_in=stands_in)
    except MissingConfigError as error:
        log = Log()
        log.role = program.starting_letter
        log("warning", str(error))
        return 1
    except FatalConfigError as error:
        print(f"\n{error}", file=sys.stderr)
        return 1
    if choose is not None:
        program = choose(config)
    try:
        return serve(program, config, path, arguments)
    except Exception as error:
        if not (failure := system_failure(error)):
            raise
        print(f"{PROGRAM}: {failure}", file=sys.stderr)
        return 1


def version_line() -> str:
    """Return the output of ``--version``. Tools parse the part after ``v=``."""
    bits = 64 if sys.maxsize > 2**32 else 32
    return (
        f"Redis server v={REDIS_VERSION} sha=00000000:0 malloc=libc bits={bits} "
        f"build=0 pyredis={VERSION}"
    )


# Configuration


def load_config(
    arguments: Sequence[str], program: type[Program], *, stands_in: bool = False
) -> tuple[Config, str | None]:
    """Return the configuration and its file's absolute path, if any. Raises FatalConfigError."""
    warnings: list[str] = []
    config = Config(with_slashes(os.getcwd()), resolve_dir, warnings.append, stands_in=stands_in)
    line = parse_command_line(arguments)
    try:
        path = assembly.load_config(
            program.kind,
            config,
            DiskFiles(),
            line,
            lambda: read_utf8(sys.stdin.buffer),
            program.check,
        )
    finally:
        for text in warnings:
            print(text, flush=True)
    for name, advice in UNAVAILABLE_DIRECTIVES.items():
        if config.show(name) != Config().show(name):
            reason = f"'{name}' is not available on {NAME}: {advice}."
            raise FatalConfigError(reason, reason)
    return config, path


# The process


def serve(
    program: type[Program], config: Config, path: str | None, arguments: Sequence[str]
) -> int:
    """Run a server until it shuts down, and return the exit status."""
    home = os.getcwd()  # a restart must begin in the original directory
    log = open_log(config)
    log.role = program.starting_letter
    if reason := program.why_cannot_start(path):
        log("warning", reason)
        return 1
    supervisor = process.Supervisor(config.supervised, log)
    log("notice", "oO0OoO0OoO0Oo Redis is starting oO0OoO0OoO0Oo")
    log(
        "notice",
        f"Redis version={REDIS_VERSION}, bits=64, pyredis version={VERSION}, "
        f"pid={os.getpid()}, just started",
    )
    if path is None and not arguments:
        log(
            "warning",
            "Warning: no config file specified, so the defaults apply. To read one, run: "
            f"{PROGRAM} /path/to/redis.conf",
        )
    else:
        log("notice", "Configuration loaded")
    if config.daemonize and supervisor.kind == "no":
        if config.set_proc_title:
            # The parent process stays for a while, and its title would show any password among its
            # arguments.
            linux.set_title(PROGRAM)
        supervisor.daemonize()
    log.role = program.letter(config)
    process.prepare(config, log)
    start_up_text(program.kind.mode, config, log)
    try:
        server = program(config, path, log, supervisor, home)
    except assembly.StartError as error:
        log("warning", str(error))
        return 1
    status = server.run(PROGRAM)
    if server.host.restart_delay_ms is not None:
        server.host.exec_restart()
    return status


def open_log(config: Config) -> Log:
    """Change to the configured working directory, and return the configured log."""
    os.chdir(config.dir)
    config.subscribe(("dir",), lambda: os.chdir(config.dir))
    log = Log(config.loglevel, config.logfile)

    def apply() -> None:
        log.level = config.loglevel
        log.format = config.log_format
        log.timestamp_format = config.log_timestamp_format

    apply()
    config.subscribe(("loglevel", "log-format", "log-timestamp-format"), apply)
    if config.syslog_enabled:
        log.open_syslog(config.syslog_ident, config.syslog_facility)
    return log


def start_up_text(mode: ServerMode, config: Config, log: Log) -> None:
    """Log the mode and port, as a banner on a terminal or with ``always-show-logo``."""
    port = config.port or config.tls_port
    to_terminal = not (config.logfile or config.syslog_enabled) and sys.stdout.isatty()
    if not (config.always_show_logo or to_terminal) or config.log_format != "legacy":
        log("notice", f"Running mode={mode}, port={port}.")
        return
    import platform

    log.raw(
        f"\n    pyredis {VERSION}, compatible with Redis {REDIS_VERSION} "
        f"({platform.python_implementation()} {platform.python_version()})\n\n    Running in "
        f"{mode} mode\n    Port: {port}\n    PID: {os.getpid()}\n\n"
    )
