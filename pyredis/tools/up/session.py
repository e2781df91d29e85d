"""The life of a group in ``pyredis up``, and its answers to the requests of other terminals.

What only some sessions need is imported at its first use, because ``pyredis up -- COMMAND`` adds
its own start to each run of a test suite.
"""

import contextlib
import itertools
import os
import threading
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from pyredis.base.system import linux
from pyredis.lab.scenario.scope import ScenarioError
from pyredis.local import StartError, State, WaitTimeoutError
from pyredis.protocol.client.blocking import ClientError
from pyredis.tools.console import ToolError, reason
from pyredis.tools.up import clients, control, kept
from pyredis.tools.up.actions import Actions
from pyredis.tools.up.events import Event
from pyredis.tools.up.group import WatchedGroup
from pyredis.tools.up.layout import Layout, port_ranges

if TYPE_CHECKING:
    from pyredis.tools.up.companions import Companions

_EVENTS_KEPT: Final = 10_000


class Plan(NamedTuple):
    """A group, and what runs alongside it."""

    layout: Layout
    home: Path  # the control directory, which is removed at the end
    keep: Path | None = None  # the directory of ``--keep``
    rate: int | None = None  # of the load, in writes per second
    has_page: bool = False
    applications: Sequence[str] = ()  # what Prometheus scrapes in addition to the nodes
    command: Sequence[str] = ()  # the words after ``--``

    @property
    def is_plain_server(self) -> bool:
        """Whether it is a standalone server without a page or a load, which nothing polls."""
        return self.layout.kind == "node" and not self.has_page and not self.rate


@contextlib.contextmanager
def open_session(plan: Plan) -> Iterator[Session]:
    """Prepare a group, without starting it. No node is left running after the ``with`` block.

    Raises ToolError if the group cannot be prepared, or if it fails to start in the block.
    """
    layout = plan.layout
    linux.set_title(f"pyredis up {layout.nodes[0].endpoint}")  # the arguments may have passwords
    with contextlib.ExitStack() as stack:
        try:
            # Of a standalone server only the data is kept, by its directive ``dir``.
            group = WatchedGroup(layout, plan.home, None if layout.kind == "node" else plan.keep)
            stack.callback(group.close)
            # The user would see our polls in MONITOR, in CLIENT LIST and in the statistics.
            if not plan.is_plain_server:
                group.start_polling()
                group.observe()
            group.prepare()
            companions = None
            if layout.logins:
                from pyredis.tools.up.companions import Companions

                companions = Companions(group, plan.home, plan.applications)
                stack.callback(companions.close)
            url = _serve_page(group) if plan.has_page else ""
            session = Session(group, plan.keep, url, companions, has_command=bool(plan.command))
            nodes = [
                control.NodeEntry(each.name, each.host, each.port, layout.hosts_of(each))
                for each in layout.nodes
            ]
            control.serve(plan.home, nodes, session.answer)
        except OSError as error:
            raise ToolError(f"Cannot prepare {plan.keep or plan.home}: {reason(error)}") from error
        if plan.keep is not None:
            stack.callback(group.stop)
        try:
            yield session
        except StartError as error:
            advice = f"\n{kept.advice_on_damage(plan.keep)}" if plan.keep else ""
            raise ToolError(f"{error}{advice}") from error


def _serve_page(group: WatchedGroup) -> str:
    """Serve the lab's viewer with the group's story until the program exits; return its URL."""
    from pyredis.lab.web.server import WebServer

    server = WebServer(lambda _: {"story": group.story()}, "app/live.js", "pyredis up")
    server.start()
    return server.url


class Session:
    """A group as its user sees it. ``stopping`` is set when another terminal asks for its end."""

    def __init__(
        self,
        group: WatchedGroup,
        keep: Path | None,
        url: str,
        companions: Companions | None = None,
        *,
        has_command: bool = False,
    ) -> None:
        self.group = group
        self._keep = keep
        self._has_command = has_command  # which needs the servers until it has ended
        self.url = url
        self._companions = companions
        self._actions = Actions(group)
        self._is_ready = False
        self.stopping = threading.Event()
        self._recent_events: deque[tuple[int, Event]] = deque(maxlen=_EVENTS_KEPT)
        self._numbers = itertools.count(1)  # of the recent events
        self._requests: dict[str, Callable[..., object]] = {
            "describe": self._describe,
            "status": self._status,
            "env": self.variables,
            "log": self._log,
            "act": self._actions.run,
            "stop": self._stop,
        }

    def start(self, rate: int | None) -> None:
        """Start the group, with load if there is a ``rate``. Raises StartError."""
        self.group.start()
        if self._companions is not None:
            self._companions.start()
        if rate:
            for writer in self.group.writers:
                writer.start(rate)
        self._is_ready = True

    def serve(self, seconds: float) -> None:
        """Let the group run for a short time, and then carry out the actions that are waiting."""
        self.group.sleep(seconds)
        self._actions.serve()

    def collect_events(self) -> list[Event]:
        """Return the group's new events, and keep them for ``pyredis up logs``."""
        events = self.group.take_events()
        for event in events:
            self._recent_events.append((next(self._numbers), event))
        return events

    def variables(self) -> dict[str, str]:
        """Return the environment variables that an application needs to connect."""
        return clients.variables(self.group.layout, self.group.entry())

    def answer(self, name: str, *arguments: Any) -> object:
        """Execute a request from the control socket, and return the result. Raises ToolError."""
        if name not in self._requests:
            raise ToolError("The group was started by another version of pyredis")
        if name == "act":
            self.group.observe()
        try:
            return self._requests[name](*arguments)
        except (ClientError, StartError, WaitTimeoutError, ScenarioError) as error:
            raise ToolError(str(error)) from error
        except OSError as error:
            raise ToolError(reason(error)) from error

    def welcome(self) -> str:
        """Return the text that says how to connect."""
        group = self.group
        layout = self.group.layout
        parts = clients.lines(layout, group.entry())
        if layout.site is not None:
            ips = " and ".join(layout.site.listening_ips)
            addresses = f"{layout.site.host}:{port_ranges(layout)}"
            parts.append([f"Clients use {addresses}; the nodes listen on {ips}"])
        if self._companions and self._is_ready:
            parts.append([*self._companions.lines()])
        if layout.rules:
            parts.append([f"The members run the rules in {layout.rules}"])
        if self.url:
            parts.append([f"In a browser: {self.url}"])
        return "".join("\n" + "\n".join(lines) + "\n" for lines in parts)

    def _stop(self) -> None:
        # The servers save before the reply, so that a failure reaches the user who has asked.
        if self._keep and self.group.is_ready and not self._has_command:
            self._actions.stop_all()
        self.stopping.set()

    def _describe(self) -> control.Description:
        layout = self.group.layout
        return {
            "kind": layout.kind,
            "nodes": [[each.name, each.host, each.port, each.run_id] for each in layout.nodes],
            "addresses": layout.names_by_address,
            "group_name": layout.group_name,
            "targets": {each.name: [*each.target] for each in layout.nodes},
            "primary": self.group.entry().name,
            "keep": str(self._keep or ""),
            "process_id": os.getpid(),
            "is_ready": self._is_ready,
            "last_failover": self.group.last_failover(),
        }

    def _status(self, width: int, has_colors: bool) -> str:
        from pyredis.tools.up import screen

        tables = screen.rendered(
            [screen.status(self.group.current_view())], width, has_colors=has_colors, wrap=True
        )
        for name, process in self.group.processes.items():
            if process.state is State.EXITED:
                tables += f"{name} has exited. See pyredis up logs {name}; then: pyredis up start\n"
        return f"{tables}{self.welcome()}\n"

    def _log(self, name: str, position: int, width: int, has_colors: bool) -> tuple[str, str, int]:
        """Return a node's log or else the events from ``position`` on, its name, and the end."""
        from pyredis.tools.up import screen

        if name:
            others = self._companions.processes if self._companions else {}
            process = others.get(name) or self._actions.node_named(name)
            with process.log_path.open("rb") as file:
                file.seek(position)
                return file.read().decode(errors="replace"), process.name, file.tell()
        new = {number: event for number, event in self._recent_events.copy() if number > position}
        lines = (screen.event_line(self.group.layout, event) for event in new.values())
        return screen.rendered(lines, width, has_colors=has_colors), "", max(new, default=position)
