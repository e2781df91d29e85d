"""``pyredis``: the single command that runs the server and its tools.

If it is invoked under the name of a Redis program, for example through a symbolic link named
``redis-cli``, it behaves as that program.
"""

# Python 3.15 imports these on first use. Only a failure needs them.
__lazy_modules__ = ["pyredis.protocol.client.blocking", "pyredis.tools.console"]

import gc
import importlib
import io
import os
import sys
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from pyredis.base.printing import escaped
from pyredis.base.starting import importing
from pyredis.base.system import linux
from pyredis.base.system.console import ignore_locale
from pyredis.base.system.shortage import system_failure
from pyredis.base.version import VERSION
from pyredis.protocol.client.blocking import ClientError
from pyredis.tools.console import ToolError


class Command(NamedTuple):
    """A subcommand: the module whose ``main`` runs it, imported only then, and its line of help."""

    module: str
    summary: str


COMMANDS: Final = {
    "up": Command(
        "pyredis.tools.up.command",
        "start a node or a whole deployment on this host, with a live status",
    ),
    "server": Command("pyredis.__main__", "start a node; the same as pyredis-server"),
    "sentinel": Command(
        "pyredis.sentinel.__main__", "start a Sentinel; the same as pyredis-sentinel"
    ),
    "cli": Command(
        "pyredis.tools.redis_cli.command", "send commands to a node, from a prompt or a script"
    ),
    "check-aof": Command(
        "pyredis.tools.files.check_aof", "check append-only files, and repair them"
    ),
    "rdb": Command(
        "pyredis.tools.files.rdb_view", "check an RDB file, and list its keys as text or JSON"
    ),
    "backup": Command(
        "pyredis.tools.backup", "fetch a snapshot from each primary of a node, group or cluster"
    ),
    "restore": Command(
        "pyredis.tools.restore", "create a Raft group from an RDB file, or from one member's folder"
    ),
    "cluster": Command(
        "pyredis.tools.cluster.command", "create, check, repair and reshard a cluster"
    ),
    "doctor": Command(
        "pyredis.tools.doctor.command", "check that a group would survive the loss of its primary"
    ),
    "service": Command(
        "pyredis.tools.service.command", "start, probe and stop a server for Docker or Kubernetes"
    ),
    "why": Command(
        "pyredis.tools.why",
        "ask a cluster or Sentinels why there is no failover, and how the last one went",
    ),
    "lab": Command(
        "pyredis.tools.lab", "run scenarios with failing servers and networks in a simulator"
    ),
}
NAMES: Final = {f"redis-{name}": name for name in ("server", "sentinel", "cli", "check-aof")}
_TAKE_PASSWORDS: Final = ("cli", "backup", "cluster", "doctor", "service", "why", "up")
_PRINT_DATA: Final = ("cli", "rdb")
_READ_IN_CHUNKS: Final = ("cli", "check-aof", "rdb", "backup")
_OBJECTS_PER_CHUNK: Final = 50_000
"""These tools free a chunk's objects together, so collecting garbage within one would find none."""
USAGE: Final = (
    "Usage: pyredis <command> [arguments]\n\n"
    + "".join(f"  {name:12}{command.summary}\n" for name, command in COMMANDS.items())
    + "\nFor help on a command: pyredis <command> --help\n"
)


def _run(name: str, arguments: list[str], title: str) -> int:
    if name == "lab":
        from pyredis.tools.checkout import run_lab

        return run_lab(lambda: _call_main(name, arguments, title), title)
    return _call_main(name, arguments, title)


def _call_main(name: str, arguments: list[str], title: str) -> int:
    with importing(freeze=True):
        main: Callable[..., int] = importlib.import_module(COMMANDS[name].module).main
    # The servers have no use for the title: they call themselves by their own commands' names.
    return main(arguments) if name in ("server", "sentinel") else main(arguments, title)


def main(arguments: Sequence[str] | None = None, name: str | None = None) -> int:
    """Run the ``pyredis`` command, and return the exit status.

    ``arguments`` and the program ``name`` default to the values in ``sys.argv``.
    """
    if arguments is None:
        ignore_locale()
    words = list(sys.argv[1:] if arguments is None else arguments)
    called = os.path.basename(sys.argv[0] if name is None else name)
    program = NAMES.get(called)
    title = called
    if program is None:
        if not words or words[0] in ("-v", "--version", "-h", "--help", "help"):
            return _guarded(lambda: _describe(words), "pyredis")
        program = words[0]
        if program not in COMMANDS:
            print(f"pyredis: unknown command {words[0]!r}\n\n{USAGE}", end="", file=sys.stderr)
            return 2
        title = f"pyredis {words.pop(0)}"
    if arguments is None and program in _TAKE_PASSWORDS:
        linux.set_title(title)  # Other users can read a command line.
    if arguments is None and program in _READ_IN_CHUNKS:
        gc.set_threshold(_OBJECTS_PER_CHUNK)
    if arguments is None and program in _PRINT_DATA:
        _buffer_output()
    return _guarded(lambda: _run(program, words, title), title)


def _buffer_output() -> None:
    """Undo PYTHONUNBUFFERED, which many containers set, for standard output.

    Each line would be a system call, and nothing would notice if a full disk took only a part.
    """
    out = sys.stdout
    if isinstance(out, io.TextIOWrapper) and isinstance(out.buffer, io.FileIO):
        sys.stdout = open(  # noqa: SIM115
            out.fileno(), "w", encoding=out.encoding, errors=out.errors, newline="\n", closefd=False
        )


def _describe(words: list[str]) -> int:
    is_version = words[:1] in (["-v"], ["--version"])
    print(f"pyredis {VERSION}\n" if is_version else USAGE, end="")
    return 0 if words else 1


def _guarded(run: Callable[[], int], title: str) -> int:
    """Return the exit status of a command, and report any failure that is no bug in one line."""
    try:
        status = run()
        sys.stdout.flush()
        return status
    except (ToolError, ClientError) as error:
        print(escaped(str(error)), file=sys.stderr)
        return 1
    except BrokenPipeError:
        # The reader of the output has ended, as "| head" does.
        _discard_output()
        return 141
    except KeyboardInterrupt:
        return 130
    except Exception as error:
        if not (failure := system_failure(error)):
            raise
        try:
            sys.stdout.flush()
        except OSError:
            _discard_output()
        print(escaped(f"{title}: {failure}"), file=sys.stderr)
        return 2  # Status 1 is a verdict of several tools, such as "the file is damaged".


def _discard_output() -> None:
    """Drop what standard output could not take. Python would try again at exit, and complain."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


if __name__ == "__main__":
    sys.exit(main())
