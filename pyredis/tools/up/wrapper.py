"""``pyredis up -- COMMAND``: runs a command against a fresh group, which ends with it.

The command has the terminal, and its exit status becomes ours. Standard output is left to it.
If a server ends without an action of ``pyredis up``, the status is not 0, since a test may have
passed without that server. That includes SHUTDOWN, whose exit looks the same as that of SIGTERM.
"""

import contextlib
import os
import sys
import tempfile
import time
from math import inf
from typing import Final

from pyredis.base.system.foreground import ForegroundCommand
from pyredis.local import Member
from pyredis.protocol.client.blocking import Client, ClientError
from pyredis.testbed.group import exit_reason
from pyredis.tools.console import ToolError, reason
from pyredis.tools.up import control, programs
from pyredis.tools.up.group import LOG_LINES
from pyredis.tools.up.layout import DEFAULT_PORT, Layout, localhost_in_use
from pyredis.tools.up.session import Plan, Session, open_session
from pyredis.tools.up.watch import TIMEOUT_S

# These exit statuses are those of a shell.
_CANNOT_RUN: Final = 126
_NOT_FOUND: Final = 127
_POLL_MIN_S: Final = 0.002
_POLL_MAX_S: Final = 0.05
_STOP_S: Final = 10.0  # the time that ``pyredis up stop`` gives the command to end


def run(plan: Plan) -> int:
    """Run the plan's command, and return its exit status. Raises ToolError if the group fails."""
    with open_session(plan) as session:
        session.group.on_poll = session.collect_events
        session.group.on_unexpected_exit = _report_exit
        session.start(plan.rate)
        if session.url:
            print(f"In a browser: {session.url}", file=sys.stderr)
        environment = _prepare_environment(session, plan)
        _warn_of_other_server(plan.layout)
        connections = _count_connections(plan.layout)
        try:
            command = ForegroundCommand(plan.command, environment, session.group.watchdog)
        except OSError as error:
            print(f"pyredis up: cannot run {plan.command[0]}: {reason(error)}", file=sys.stderr)
            return _NOT_FOUND if isinstance(error, FileNotFoundError) else _CANNOT_RUN
        with contextlib.closing(command):
            status = _serve_until_exit(session, command)
        command.end_descendants(session.serve)
        if 0 < status < _CANNOT_RUN and connections is not None:
            _suggest_default_port(plan, connections)
        session.group.notice_last_exits()
    return status or int(session.group.has_failed)


def _warn_of_other_server(layout: Layout) -> None:
    if control.enclosing():
        return  # That server belongs to an enclosing ``pyredis up``, or that one has warned of it.
    has_default_port = any(node.port == DEFAULT_PORT for node in layout.nodes)
    if not has_default_port and (address := localhost_in_use(DEFAULT_PORT)):
        print(
            f"pyredis up: another server listens on {address}, and clients that ignore REDIS_URL "
            f"will use that one. For such clients, stop it and add --port {DEFAULT_PORT}.",
            file=sys.stderr,
        )


def _count_connections(layout: Layout) -> int | None:
    """Return how many connections the data servers have accepted, or None if one does not say."""
    total = 0
    for node in layout.servers:
        try:
            with Client(node.target, TIMEOUT_S) as client:
                total += int(client.info("stats")["total_connections_received"])
        except ClientError, KeyError:
            return None
    return total


def _suggest_default_port(plan: Plan, connections: int) -> None:
    """Say so if no client has connected since there were this many connections."""
    layout = plan.layout
    has_port = any(node.port == DEFAULT_PORT for node in layout.nodes)
    if has_port or (plan.home / control.DEFAULT_PORT_FILE).exists():
        return
    if _count_connections(layout) == connections + len(layout.servers):  # Counting adds one each.
        with contextlib.suppress(OSError):  # The terminal may be closed.
            print(
                "pyredis up: the command failed, and no client has connected. If it ignores "
                f"REDIS_URL and expects the usual port, add --port {DEFAULT_PORT}.",
                file=sys.stderr,
            )


def _report_exit(process: Member) -> None:
    """Say that a node has ended without an action of ``pyredis up``, and save its log."""
    ending = f"has died ({exit_reason(process)})" if process.has_failed else "was shut down"
    lines = [f"pyredis up: {process.name} at {process.target.name} {ending}. The end of its log:"]
    lines += (f"    {line}" for line in process.log_tail(LOG_LINES).splitlines())
    lines.append(_save_log(process))
    lines.append(f"This fails the run. To end a server on purpose: pyredis up stop {process.name}")
    with contextlib.suppress(OSError):  # The terminal may be closed, and the command must go on.
        print(*lines, sep="\n", file=sys.stderr)


def _save_log(process: Member) -> str:
    """Copy a node's log to a file that outlasts the group. Return a sentence on the result."""
    try:
        descriptor, path = tempfile.mkstemp(prefix=f"pyredis-{process.name}-", suffix=".log")
        with open(descriptor, "w", encoding="utf-8") as copy:
            copy.write(process.read_log())
    except OSError as error:
        return f"The whole log cannot be kept: {reason(error)}"
    return f"The whole log is in {path}"


def _prepare_environment(session: Session, plan: Plan) -> dict[str, str]:
    """Install the programs, and return the command's environment. Raises ToolError."""
    own = {control.HOME_VARIABLE: str(plan.home), **session.group.watchdog.marker}
    try:
        folder = programs.install(plan.home, own)
    except OSError as error:
        raise ToolError(f"Cannot prepare {plan.home}: {reason(error)}") from error
    # The search would pass over our programs in silence, and might find those of Redis.
    is_searchable = os.pathsep not in str(folder)  # PATH has no way to quote its separator.
    if not is_searchable or not all(os.access(each, os.X_OK) for each in folder.iterdir()):
        raise ToolError(f"Programs cannot run from {plan.home.parent}; choose another TMPDIR")
    path = os.pathsep.join([str(folder), *os.get_exec_path()])
    return {**os.environ, **session.variables(), **own, "PATH": path}


def _serve_until_exit(session: Session, command: ForegroundCommand) -> int:
    poll_s = _POLL_MIN_S
    kill_at_s = inf
    while (status := command.poll()) is None:
        if session.stopping.is_set():
            session.stopping.clear()
            command.terminate()
            kill_at_s = min(kill_at_s, time.monotonic() + _STOP_S)
        if time.monotonic() >= kill_at_s:  # An interactive shell ignores SIGTERM, for example.
            command.kill()
        session.serve(poll_s)
        # The end of a short command is noticed soon, and a long one costs little CPU time.
        poll_s = min(2 * poll_s, _POLL_MAX_S)
    return status
