"""``pyredis up -- COMMAND``: runs a command against a fresh group, which ends with it.

The command has the terminal, and its exit status becomes ours. Standard output is left to it.
"""

from __future__ import annotations

import contextlib
import os
import sys
from typing import Final

from pyredis.base.system.foreground import ForegroundCommand
from pyredis.protocol.client.blocking import Client, ClientError
from pyredis.tools.console import ToolError, reason
from pyredis.tools.up import control, programs
from pyredis.tools.up.layout import Layout
from pyredis.tools.up.session import Plan, Session, open_session

# These exit statuses are those of a shell.
_CANNOT_RUN: Final = 126
_NOT_FOUND: Final = 127
_POLL_MIN_S: Final = 0.002
_POLL_MAX_S: Final = 0.05
_REPLY_S: Final = 2.0


def run(plan: Plan) -> int:
    """Run the plan's command, and return its exit status. Raises ToolError if the group fails."""
    with open_session(plan) as session:
        session.group.on_poll = session.collect_events
        session.start(plan.rate)
        if session.url:
            print(f"In a browser: {session.url}", file=sys.stderr)
        environment = _prepare_environment(session, plan)
        closed_before = _count_closed_connections(plan.layout)
        try:
            command = ForegroundCommand(plan.command, environment, session.group.watchdog)
        except OSError as error:
            print(f"pyredis up: cannot run {plan.command[0]}: {reason(error)}", file=sys.stderr)
            return _NOT_FOUND if isinstance(error, FileNotFoundError) else _CANNOT_RUN
        with contextlib.closing(command):
            status = _serve_until_exit(session, command)
        was_used = programs.were_used(plan.home) or _had_clients(plan.layout, closed_before)
    if not was_used:
        print(
            f"pyredis up: the command used neither REDIS_URL ({plan.layout.nodes[0].endpoint}) nor "
            "redis-server or redis-cli, so it may have reached another Redis. "
            "If it expects a fixed port, give that with --port.",
            file=sys.stderr,
        )
    return status


def _prepare_environment(session: Session, plan: Plan) -> dict[str, str]:
    """Install the programs, and return the command's environment. Raises ToolError."""
    own = {control.HOME_VARIABLE: str(plan.home), **session.group.watchdog.marker}
    try:
        folder = programs.install(plan.home, own)
    except OSError as error:
        raise ToolError(f"Cannot prepare {plan.home}: {reason(error)}") from error
    # The search would pass over our programs in silence, and might find those of Redis.
    if not all(os.access(each, os.X_OK) for each in folder.iterdir()):
        raise ToolError(f"Programs cannot run from {plan.home.parent}; choose another TMPDIR")
    path = os.pathsep.join([str(folder), *os.get_exec_path()])
    return {**os.environ, **session.variables(), **own, "PATH": path}


def _serve_until_exit(session: Session, command: ForegroundCommand) -> int:
    poll_s = _POLL_MIN_S
    while (status := command.poll()) is None:
        if session.stopping.is_set():
            session.stopping.clear()
            command.terminate()
        session.serve(poll_s)
        # The end of a short command is noticed soon, and a long one costs little CPU time.
        poll_s = min(2 * poll_s, _POLL_MAX_S)
    return status


def _had_clients(layout: Layout, closed_before: int | None) -> bool:
    """Return whether a client may have come and gone since an earlier count.

    The connections between the nodes, and those that poll them, stay open. Those of a command are
    closed when it ends.
    """
    if closed_before is None:
        return True
    # The earlier count has itself closed one connection to each node.
    return _count_closed_connections(layout) != closed_before + len(layout.nodes)


def _count_closed_connections(layout: Layout) -> int | None:
    """Return how many connections to the nodes have ended, or None if a node does not tell."""
    count = 0
    try:
        for node in layout.nodes:
            with Client(node.target, _REPLY_S) as client:
                lines = client.call("CLIENT", "LIST").splitlines()
            # A server numbers its connections, and CONFIG RESETSTAT does not change that.
            ids = [int(line.split()[0].removeprefix(b"id=")) for line in lines]
            count += max(ids) - len(ids)
    except ClientError:
        return None
    return count
