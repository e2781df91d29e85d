"""The driver that embeds the Sentinel state machine in a server: events in, actions out.

    client commands  -->  ``commands.py`` calls the state machine, then ``finish``
    link events      -->  ``deliver``
    timers           -->  ``deliver(Tick())`` at the end of a batch, if the deadline has passed

A batch is the work of one iteration of the event loop. Actions are performed once, at its end,
before replies are sent. So the file is written once for all changes of a batch, and no vote is
revealed before it is on disk. Only the messages from before the first of these changes leave ahead
of the write. A command that reports the result of the write calls ``flush`` itself.

The real process and the simulator each provide a ``Shell`` for DNS and scripts.
"""

from collections.abc import Callable
from functools import partial
from typing import Protocol

from pyredis.base.interfaces.machine import Persist
from pyredis.config.config import encode
from pyredis.config.file import Files, rewrite_file
from pyredis.engine.engine import Engine
from pyredis.engine.gates import GateOrder
from pyredis.engine.hooks import BeforeReplyOrder
from pyredis.engine.state_machine_component import StateMachineComponent
from pyredis.node.context import NodeContext
from pyredis.node.info import Section, lines_of
from pyredis.node.node import Node
from pyredis.sentinel.machine import Event, Sentinel
from pyredis.sentinel.model.actions import Exit, KillScript, Lines, Publish, Resolve, RunScript
from pyredis.sentinel.model.events import MonitoringStarted
from pyredis.sentinel.server import access, status

Save = Callable[[Lines], None]
"""Rewrites the configuration file durably with these ``(option, line)`` pairs. Raises OSError."""


class Shell(Protocol):
    """The I/O operations that ``Service`` needs to perform actions."""

    def can_run(self, path: str) -> bool:
        """Return whether a script exists and is executable."""

    def resolve(self, name: str) -> None:
        """Start a lookup without waiting for it, and deliver ``Resolved`` in a later batch."""

    def run_script(self, job: int, argv: tuple[str, ...]) -> None:
        """Start a script without waiting; deliver ``ScriptStarted`` and ``ScriptEnded`` later."""

    def kill_script(self, job: int) -> None:
        """Kill the script of that job."""

    def exit(self, status: int) -> None:
        """Exit the process at once, without cleanup."""


class Service(StateMachineComponent):
    """The server component that drives a Sentinel state machine."""

    def __init__(self, engine: Engine, machine: Sentinel, shell: Shell, save: Save) -> None:
        super().__init__(engine)
        self.machine = machine
        self._write_file = save
        self.shell = shell
        self.handlers |= {
            Publish: self._publish,
            Resolve: lambda action: shell.resolve(action.name),
            RunScript: lambda action: shell.run_script(action.job, action.argv),
            KillScript: lambda action: shell.kill_script(action.job),
            Exit: lambda action: shell.exit(action.status),
        }
        self.observers.append(self._check_name)
        self.schedule()
        engine.before_reply.set(BeforeReplyOrder.AOF, self.flush, wanted=True)
        engine.jobs.on_exit.append(self._end)

    @property
    def now_ms(self) -> int:
        """The monotonic time of the current batch."""
        return self.engine.monotonic_ms

    def start(self) -> None:
        """Start monitoring, and perform the first actions."""
        self.machine.begin(self.now_ms)
        self.flush()

    def deliver(self, event: Event) -> None:
        """Pass an event to the state machine. Its actions wait for the end of the batch."""
        self.machine.handle(self.engine.ks.monotonic_ms, event)

    def deadline(self) -> int | None:
        """Return when the state machine needs its next ``Tick``, or None if no timer is pending."""
        return self.machine.deadline()

    def finish(self) -> None:
        """Tell the state machine that a command has run. Its actions wait for the batch's end."""
        self.machine.finish(self.now_ms)

    def _end(self) -> None:
        """Save and flush at shutdown, because the current batch will not reach its end."""
        if self.machine.shared.has_unsaved:
            self.machine.shared.save()
        self.flush()

    def flush(self) -> str:
        """Perform all pending actions. Return the error if they fail to save the file, else ""."""
        self.save_error = ""
        self.perform(self.machine.take())
        self.machine.performed(self.engine.clock.monotonic_ns() // 1_000_000)
        return self.save_error

    def write_state(self, action: Persist[Lines]) -> None:
        """Rewrite the configuration file. Raise OSError on failure."""
        self.send_now()  # What precedes the write, such as a vote request, does not depend on it.
        self._write_file(action.content)
        self.machine.saved()
        self.engine.log("notice", "Sentinel new configuration saved on disk")

    def on_save_error(self, action: Persist[Lines]) -> None:
        """Log the failed write, and have it repeated."""
        text = "WARNING: this Sentinel cannot write its configuration file: "
        self.engine.log("warning", f"{text}{self.save_error}")
        self.machine.saved(self.save_error)

    def _check_name(self, event: object) -> None:
        if isinstance(event, MonitoringStarted) and "," in event.group:
            text = (
                f"WARNING: the Sentinels of '{event.group}' cannot find each other, because commas "
                "separate the fields of their hello messages. Choose a name without a comma."
            )
            self.engine.log("warning", text)

    def _publish(self, action: Publish) -> None:
        self.engine.pubsub.publish(encode(action.channel), encode(action.message))


class SentinelNode(Node):
    """A server in Sentinel mode: a node with a ``Service`` and Sentinel's INFO sections."""

    def __init__(self, engine: Engine, machine: Sentinel, shell: Shell, files: Files) -> None:
        super().__init__(engine)
        engine.mode = "sentinel"
        self.service = Service(engine, machine, shell, self._rewrite_config)
        self._files = files
        self.link_users.append(self.service)
        common = {name: self.sections[name] for name in ("server", "clients", "stats", "cpu")}
        own = Section("Sentinel", lambda node: lines_of(status.info(machine, node.service.now_ms)))
        self.sections = common | {"sentinel": own}
        engine.ctx = SentinelContext(engine, self)
        engine.set_gate(GateOrder.STRANGER, partial(access.check, self), wanted=True)

    def start(self) -> None:
        """Start monitoring."""
        self.service.start()

    def _rewrite_config(self, lines: Lines) -> None:
        path, config = self.engine.config_path, self.engine.config
        assert path is not None
        rewrite_file(path, config, self._files, users=self.acl.config_lines, sentinel=lines)


class SentinelContext(NodeContext):
    """The context passed to the handlers of Sentinel's commands."""

    __slots__ = ()

    node: SentinelNode
