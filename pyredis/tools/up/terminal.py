"""The main loop of ``pyredis up``: runs a group, displays it, and answers requests."""

from __future__ import annotations

import contextlib
import io
import itertools
import signal
import threading
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from types import FrameType
from typing import Any, Final, NoReturn

from rich.console import Console, RenderableType
from rich.live import Live
from rich.text import Text

from pyredis.base.system import linux, signals
from pyredis.lab.scenario.model import ScenarioError
from pyredis.local import StartError, WaitTimeoutError
from pyredis.protocol.client.blocking import ClientError
from pyredis.tools.console import ToolError, reason
from pyredis.tools.up import clients, control, screen
from pyredis.tools.up.actions import Actions
from pyredis.tools.up.companions import Companions
from pyredis.tools.up.events import Event
from pyredis.tools.up.group import WatchedGroup
from pyredis.tools.up.layout import Layout

_EVENTS_KEPT: Final = 10_000


def run(
    layout: Layout,
    home: Path,
    keep: Path | None,
    rate: int | None,
    has_page: bool,
    applications: Sequence[str],
) -> None:
    """Run a group until Ctrl-C or ``stop``, with load if there is a ``rate``.

    Its files go into ``keep``, or else into its control directory ``home``, which is removed at the
    end. Raises ToolError if the group cannot start. No node is left running in either case.
    ``applications`` are the addresses that Prometheus scrapes in addition to the nodes.
    """
    linux.set_title(f"pyredis up {layout.nodes[0].endpoint}")  # the arguments may have passwords
    signal.signal(signal.SIGINT, _interrupt)
    signals.on_terminate(_interrupt)
    signals.on_hangup(_interrupt)
    with contextlib.ExitStack() as stack:
        try:
            group = stack.enter_context(contextlib.closing(WatchedGroup(layout, home, keep)))
            group.prepare()
            companions = Companions(group, home, applications) if layout.logins else None
            if companions is not None:
                stack.callback(companions.close)
            session = Session(group, keep, _serve_page(group) if has_page else "", companions)
            control.serve(home, session.answer)
        except OSError as error:
            raise ToolError(f"Cannot prepare {keep or home}: {reason(error)}") from error
        if keep is not None:
            stack.callback(group.stop)
        try:
            session.run(rate)
        except KeyboardInterrupt:
            pass
        except StartError as error:
            raise ToolError(str(error)) from error


def _serve_page(group: WatchedGroup) -> str:
    """Serve the lab's viewer with the group's story until the program exits; return its URL."""
    from pyredis.lab.web.server import WebServer

    server = WebServer(lambda _: {"story": group.story()}, "app/live.js", "pyredis up")
    server.start()
    return server.url


class Session:
    """The user's side of a running group: its terminal, and the requests of other terminals."""

    def __init__(
        self, group: WatchedGroup, keep: Path | None, url: str, companions: Companions | None = None
    ) -> None:
        self._group = group
        self._keep = keep
        self._url = url
        self._companions = companions
        self._actions = Actions(group)
        self._is_ready = False
        self._stopping = threading.Event()
        self._history: deque[tuple[int, Event]] = deque(maxlen=_EVENTS_KEPT)  # numbered from 1
        self._requests: dict[str, Callable[..., object]] = {
            "describe": self._describe,
            "status": self._status,
            "env": lambda: clients.variables(group.layout),
            "log": self._log,
            "act": self._actions.run,
            "stop": self._stopping.set,
        }

    def run(self, rate: int | None) -> NoReturn:
        """Start the group and its load, display it, and carry out actions. Raises StartError.

        A request to stop raises KeyboardInterrupt, as Ctrl-C does.
        """
        group = self._group
        console = Console(highlight=False)
        is_live = console.is_terminal and not console.is_dumb_terminal
        live = Live(console=console, auto_refresh=False, transient=True)
        numbers = itertools.count(1)
        shown = None

        def refresh() -> None:
            nonlocal shown
            if self._stopping.is_set():
                raise KeyboardInterrupt
            for event in group.take_events():
                self._history.append((next(numbers), event))
                console.print(screen.event_line(group.layout, event), soft_wrap=True)
            view = group.view
            seen = (view, console.size)
            if is_live and seen != shown:
                live.update(screen.panel(view), refresh=True)
                shown = seen

        group.on_poll = refresh
        with live if is_live else contextlib.nullcontext():
            group.start()
            if self._companions is not None:
                self._companions.start()
            if rate:
                for writer in group.writers:
                    writer.start(rate)
            self._is_ready = True
            if not is_live:
                console.print(screen.status(group.view))
            console.print(self._welcome(), soft_wrap=True)
            self._actions.serve_forever()

    def answer(self, name: str, *arguments: Any) -> object:
        """Execute a request from the control socket, and return the result. Raises ToolError."""
        if name not in self._requests:
            raise ToolError("The group was started by another version of pyredis")
        try:
            return self._requests[name](*arguments)
        except (ClientError, StartError, WaitTimeoutError, ScenarioError) as error:
            raise ToolError(str(error)) from error
        except OSError as error:
            raise ToolError(reason(error)) from error

    def _welcome(self) -> Text:
        """Return the text that says how to connect."""
        group = self._group
        layout = self._group.layout
        parts = clients.lines(layout, group.entry())
        if self._companions and self._is_ready:
            parts.append([*self._companions.lines()])
        if layout.rules:
            parts.append([f"The members run the rules in {layout.rules}"])
        if self._url:
            parts.append([f"In a browser: {self._url}"])
        return Text("".join("\n" + "\n".join(lines) + "\n" for lines in parts))

    def _describe(self) -> control.Description:
        layout = self._group.layout
        return {
            "kind": layout.kind,
            "nodes": [[each.name, each.host, each.port, each.run_id] for each in layout.nodes],
            "targets": {each.name: [*each.target] for each in layout.nodes},
            "primary": self._group.entry().name,
            "keep": str(self._keep or ""),
            "is_ready": self._is_ready,
            "last_failover": self._group.last_failover(),
        }

    def _status(self, width: int, has_colors: bool) -> str:
        tables = _rendered(
            [screen.status(self._group.view)], width, has_colors=has_colors, wrap=True
        )
        return tables + _rendered([self._welcome()], width, has_colors=has_colors)

    def _log(self, name: str, position: int, width: int, has_colors: bool) -> tuple[str, str, int]:
        """Return a node's log or else the events from ``position`` on, its name, and the end."""
        if name:
            others = self._companions.processes if self._companions else {}
            process = others.get(name) or self._actions.node_named(name)
            with process.log_path.open("rb") as file:
                file.seek(position)
                return file.read().decode(errors="replace"), process.name, file.tell()
        new = {number: event for number, event in self._history.copy() if number > position}
        lines = (screen.event_line(self._group.layout, event) for event in new.values())
        return _rendered(lines, width, has_colors=has_colors), "", max(new, default=position)


def _rendered(
    parts: Iterable[RenderableType], width: int, *, has_colors: bool, wrap: bool = False
) -> str:
    text = io.StringIO()
    console = Console(file=text, width=width, force_terminal=has_colors, highlight=False)
    for part in parts:
        console.print(part, soft_wrap=not wrap)
    return text.getvalue()


def _interrupt(number: int, frame: FrameType | None) -> NoReturn:
    raise KeyboardInterrupt
