"""The main loop of ``pyredis up`` without a command: runs a group, and displays it."""

import contextlib
import signal
from types import FrameType
from typing import NoReturn

from rich.console import Console
from rich.live import Live
from rich.text import Text

from pyredis.base.system import signals
from pyredis.tools.up import screen
from pyredis.tools.up.group import POLL_S
from pyredis.tools.up.session import Plan, Session, open_session


def run(plan: Plan) -> None:
    """Run a group until Ctrl-C or ``stop``. Raises ToolError if it cannot start."""
    signal.signal(signal.SIGINT, _interrupt)
    signals.on_terminate(_interrupt)
    signals.on_hangup(_interrupt)
    with open_session(plan) as session, contextlib.suppress(KeyboardInterrupt):
        _display(session, plan.rate)


def _display(session: Session, rate: int | None) -> NoReturn:
    """Start the group and its load, display it, and carry out actions. Raises StartError.

    A request to stop raises KeyboardInterrupt, as Ctrl-C does.
    """
    group = session.group
    console = Console(highlight=False)
    is_live = group.is_polled and console.is_terminal and not console.is_dumb_terminal
    live = Live(console=console, auto_refresh=False, transient=True)
    shown = None

    def refresh() -> None:
        nonlocal shown
        if session.stopping.is_set():
            raise KeyboardInterrupt
        for event in session.collect_events():
            console.print(screen.event_line(group.layout, event), soft_wrap=True)
        view = group.view
        seen = (view, console.size)
        if is_live and seen != shown:
            live.update(screen.panel(view), refresh=True)
            shown = seen

    group.on_poll = refresh
    with live if is_live else contextlib.nullcontext():
        session.start(rate)
        if not is_live:
            console.print(screen.status(group.current_view()))
        console.print(Text(session.welcome()), soft_wrap=True)
        if not group.is_polled:
            console.print("Ctrl-C stops it · in another terminal: pyredis up status", style="dim")
        while True:
            session.serve(POLL_S)


def _interrupt(number: int, frame: FrameType | None) -> NoReturn:
    # A terminal that is closed may send SIGHUP twice, and the servers need time to save.
    signals.on_hangup(signal.SIG_IGN)
    raise KeyboardInterrupt
