"""Faults that a test injects into one node: errors, lost replies, refusals, delay, no memory.

Faults are applied inside the node, so they affect every client in the same way, with or without a
socket. Connections from other nodes of a group are exempt. Faults of single commands are an
admission check (``engine/gates.py``), which is installed only while one is pending.
"""

from __future__ import annotations

import datetime
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Self

from pyredis.engine.gates import GateOrder
from pyredis.protocol.resp import Error
from pyredis.testing.errors import UsageError
from pyredis.testing.runtime import milliseconds

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session
    from pyredis.protocol.specs.registry import Entry
    from pyredis.testing.channel import Channel
    from pyredis.testing.node import InProcessNode

_HANDSHAKE: Final = frozenset(
    "HELLO,AUTH,SELECT,READONLY,CLIENT SETINFO,CLIENT SETNAME,CLIENT MAINT_NOTIFICATIONS".split(",")
)
"""Commands that client libraries send on their own when they connect."""

_NO_MEMORY: Final = {"maxmemory": "1", "maxmemory-policy": "noeviction"}


class Fault:
    """A fault that is in effect until ``end`` is called, or until its ``with`` block ends."""

    def __init__(self, end: Callable[[Fault], None]) -> None:
        self._end = end

    def end(self) -> None:
        """End the fault. Does nothing if it has already ended."""
        self._end(self)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.end()


@dataclass(slots=True)
class _CommandFault:
    error: str | None  # None: execute the command and lose its reply
    command: str | None
    times: int

    def matches(self, name: str) -> bool:
        if self.command is None:
            # After a rejected MULTI, the commands of the transaction would run one by one.
            return name not in _HANDSHAKE and name != "MULTI"
        return self.command in (name, name.partition(" ")[0])


class Faults:
    """The faults of one server, available as ``server.faults``.

    Each fault takes effect at once. Methods that return a ``Fault`` can be used in a ``with``
    statement, which ends the fault. Faults survive ``restart()``, but not ``reset()``.

    redis-py 6 and later retry after connection errors by default, so a program may see no error,
    only a command that ran twice. Pass ``retry=None`` to ``client()`` to see each error.
    """

    def __init__(self, node: InProcessNode) -> None:
        self._node = node
        self._commands: dict[Fault, _CommandFault] = {}
        self._refusals: set[Fault] = set()
        self._delays_ms: dict[Fault, int] = {}
        self._memory_faults: set[Fault] = set()
        self._memory_settings: dict[str, str] = {}  # to restore when the last of these ends

    def fail_next(
        self, error: str = "ERR injected failure", *, command: str | None = None, times: int = 1
    ) -> Fault:
        """Reject the next command with an error reply, without executing it.

        ``error`` is the reply as Redis would send it. Its first word is the error code, from which
        a client chooses the exception::

            server.faults.fail_next("READONLY You can't write against a read only replica.")
            server.faults.fail_next("BUSY Redis is busy running a script.", command="GET", times=3)

        ``command`` restricts the fault to one command, such as ``"SET"`` or ``"CONFIG GET"``.
        Without it, any command matches except those of a client's handshake (HELLO, AUTH, SELECT
        ...) and MULTI. Commands that a script calls never match. As in Redis, a command that is
        rejected inside a transaction makes EXEC fail. ``times`` is how many commands to reject.
        """
        if not isinstance(error, str) or not error.strip():
            raise UsageError("The error must be the text of a reply, such as 'ERR out of luck'.")
        return self._add_command_fault(error.removeprefix("-"), command, times)

    def lose_next_reply(self, *, command: str | None = None, times: int = 1) -> Fault:
        """Execute the next command, then close its connection instead of replying.

        The client cannot tell whether the command ran. If it retries, the command runs twice::

            server.faults.lose_next_reply(command="INCRBY")
            client.incr("visits")  # redis-py sends INCRBY, and retries: 2

        ``command`` and ``times`` are as for ``fail_next``. If the command is part of a transaction,
        the reply of EXEC is lost. The commands after it in a pipeline are not executed.
        """
        return self._add_command_fault(None, command, times)

    def drop_connections(self) -> None:
        """Close all client connections, including blocked and subscribed ones, once."""
        with self._changing():
            self._node.drop_clients()

    def refuse_connections(self) -> Fault:
        """Refuse new connections (ECONNREFUSED). Existing ones keep working.

        To make the server unreachable, also call ``drop_connections``.
        """
        with self._changing():
            self._refusals.add(fault := Fault(self._end))
        return fault

    def delay(self, duration: datetime.timedelta | float = 0, /, **units: float) -> Fault:
        """Delay everything that the server sends to clients, as in ``delay(seconds=0.2)``.

        Commands are still executed at once, so a client that times out has had its effect. The
        delay passes in real time, or by ``time.advance``. Several delays add up. When the fault
        ends, the delayed replies are sent.
        """
        delay_ms = milliseconds(duration, units)
        with self._changing():
            self._delays_ms[fault := Fault(self._end)] = delay_ms
        return fault

    def out_of_memory(self) -> Fault:
        """Reject commands that could use more memory with Redis' OOM error.

        Reads and deletions still work, and no key is evicted. This sets ``maxmemory`` to 1 and
        ``maxmemory-policy`` to ``noeviction``, and restores both when the fault ends.
        """
        with self._changing():
            self._memory_faults.add(fault := Fault(self._end))
        return fault

    def clear(self) -> None:
        """End all faults."""
        with self._node.runtime.lock:
            for fault in (*self._commands, *self._refusals, *self._delays_ms, *self._memory_faults):
                fault.end()

    def _add_command_fault(self, error: str | None, command: str | None, times: int) -> Fault:
        if not isinstance(times, int) or times < 1:
            raise UsageError(f"The option times must be a positive integer, not {times!r}.")
        with self._changing():
            name = None if command is None else self._command_name(command)
            self._commands[fault := Fault(self._end)] = _CommandFault(error, name, times)
        return fault

    def _command_name(self, command: str) -> str:
        name = " ".join(str(command).upper().replace("|", " ").split())
        entries = self._node.engine.table.all(with_families=True)  # lazy: built-in commands first
        if not any(entry.spec.name == name for entry in entries):
            raise UsageError(f"There is no command {command!r}.")
        return name

    @contextmanager
    def _changing(self) -> Iterator[None]:
        runtime = self._node.runtime
        with runtime.lock:
            runtime.check_open()
            yield
            self._node.faults_changed()
            runtime.run()

    def _end(self, fault: Fault) -> None:
        if not self._node.runtime.closed:
            with self._changing():
                self._commands.pop(fault, None)
                self._delays_ms.pop(fault, None)
                self._refusals.discard(fault)
                self._memory_faults.discard(fault)

    # The interface for the node

    @property
    def refuses(self) -> bool:
        """Whether new client connections are refused."""
        return bool(self._refusals)

    @property
    def delay_ms(self) -> int:
        """The current delay of output to clients, in milliseconds."""
        return sum(self._delays_ms.values())

    def install(self, engine: Engine, is_new: bool = False) -> None:
        """Make an engine reflect the current faults. ``is_new`` means that it has just booted."""
        engine.set_gate(GateOrder.INJECTED, self._gate, bool(self._commands))
        if is_new:
            self._memory_settings = {}
        config = engine.config
        if self._memory_faults and not self._memory_settings:
            self._memory_settings = {name: config.show(name) for name in _NO_MEMORY}
            config.set(list(_NO_MEMORY.items()))
        elif self._memory_settings and not self._memory_faults:
            config.set(list(self._memory_settings.items()))
            self._memory_settings = {}

    def _gate(
        self, engine: Engine, session: Session, entry: Entry, argv: list[bytes]
    ) -> Error | None:
        channel: Channel | None = session.wire
        if channel is None or not channel.is_client:
            return None
        name = entry.spec.name
        if channel.loses_exec_reply:
            if name in ("EXEC", "DISCARD"):
                self._lose_reply(engine, session, entry, channel)
            return None
        found = next((each for each in self._commands.items() if each[1].matches(name)), None)
        if found is None:
            return None
        handle, fault = found
        fault.times -= 1
        if not fault.times:
            del self._commands[handle]  # the gate stays, since a transaction may still need it
        if fault.error is not None:
            return Error(fault.error)
        if name == "MULTI" or (session.multi is not None and name not in ("EXEC", "DISCARD")):
            channel.loses_exec_reply = True
        else:
            self._lose_reply(engine, session, entry, channel)
        return None

    @staticmethod
    def _lose_reply(engine: Engine, session: Session, entry: Entry, channel: Channel) -> None:
        channel.sendable_chunks = len(session.out)
        if "blocking" not in entry.spec.flags:  # a closing client would not be unblocked
            engine.close(session)  # takes effect after the current command
