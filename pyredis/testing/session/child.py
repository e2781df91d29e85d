"""The process of the session's server. It ends when pytest does, however that happens.

It reads a secret and the lines of ``pyredis_config`` from its standard input, and writes the port
of its control connections, or an error, to its standard output. A request on such a connection
names a method of ``Child``, and gets that method's result or the text of its UsageError.
"""

from __future__ import annotations

import contextlib
import marshal
import os
import socket
import sys
import time
from typing import Any, Final

from pyredis.testing.directives import parse_lines
from pyredis.testing.errors import MissedFault, UsageError
from pyredis.testing.faults import CheckedFault, Effect, Kind, Trigger
from pyredis.testing.node import HOST
from pyredis.testing.originals import Thread
from pyredis.testing.recorder import Call
from pyredis.testing.runtime import await_actions
from pyredis.testing.server import Server
from pyredis.testing.session.checkpoint import Checkpoint
from pyredis.testing.session.wire import SECRET_BYTES, FaultState, Wire, pack

_WHERE_LIMIT_S: Final = 10
_SECRET_LIMIT_S: Final = 5
_ACCEPT_RETRY_S: Final = 0.05


class Child(Server):
    """A ``Server`` with a saved state. Its methods take and return plain values."""

    def __init__(self, lines: list[str]) -> None:
        super().__init__(config=parse_lines(lines))
        self._runtime.clock.is_private = True
        self._faults: dict[int, CheckedFault] = {}  # by the number that the parent has chosen
        self.callbacks: dict[tuple[int, str], Wire] = {}  # of a fault that is about to be added
        self._checkpoint = Checkpoint(self._node)

    # Tests

    def begin_test(self, seed: int) -> None:
        """Set the seed of the random choices, and start them from the beginning."""
        with self._runtime.changing():
            self._order.given_seed = seed
            self._order.has_shuffled = False
            self._order.rewind()

    def end_test(self) -> None:
        """Leave a running server for the next tests, and for the fixtures that outlive this one."""
        if not self._node.is_up:
            self.restart()

    def checkpoint(self, method: str, *args: Any) -> Any:
        """Call a method of ``Checkpoint``, after the commands that clients have already sent."""
        with self._runtime.changing():
            return getattr(self._checkpoint, method)(*args)

    # Faults

    def add_fault(self, number: int, kind: str, effect: dict[str, Any], trigger: Trigger) -> None:
        """Add a fault. Its ``where`` and its action run in the parent, through ``callbacks``."""
        if where := self.callbacks.pop((number, "where"), None):
            where.sock.settimeout(_WHERE_LIMIT_S)  # all clients wait meanwhile
            trigger["where"] = _Callback(where)
        if action := self.callbacks.pop((number, "action"), None):
            effect["action"] = _Callback(action)
        self._faults[number] = self.faults._add(Kind(kind), Effect(**effect), trigger)

    def fault_state(self, number: int, *, ends: bool) -> FaultState:
        """Return the state of a fault. With ``ends``, end the fault first, and then forget it."""
        fault = self._faults.pop(number) if ends else self._faults[number]
        if ends:
            fault.end()
        with self._runtime.changing():
            problem = fault.problem() if fault.is_pending else None
            miss = str(problem) if isinstance(problem, MissedFault) else ""
            if ends:
                fault.dismiss()
            return FaultState(
                fired=fault.fired,
                hits=list(map(pack, fault.hits)),
                failure=str(fault.failure or ""),
                miss_message=miss,
            )

    def restart_without_gap(self, *, keep_data: bool) -> None:
        """Restart, and refuse no connection meanwhile."""
        with self._runtime.changing():
            self._node.restart_without_gap(keep_data=keep_data)

    def flush_scripts(self) -> None:
        """Empty the script cache."""
        with self._runtime.lock:
            self._node.flush_scripts()

    def await_actions(self) -> None:
        """Wait until the actions of all faults have ended."""
        await_actions()

    # Time and records

    def advance_clock(self, duration_ms: int) -> None:
        """Move the clocks forward, and run everything that becomes due."""
        with self._runtime.changing():
            self._runtime.advance(duration_ms)

    def rewind_clock(self, duration_ms: int) -> None:
        """Move the wall clock back."""
        with self._runtime.changing():
            self._runtime.clock.wall_offset_us -= duration_ms * 1000

    def describe(self, name: str) -> Any:
        """Return what the parent needs for one of its properties."""
        match name:
            case "endpoint":
                return self._host, self._port, self._login, self._url
            case "commands":
                return [(each.client_id, each.args) for each in self.commands]
            case "now":
                return self.time.now().timestamp()
            case "has_shuffled":
                return self._order.has_shuffled
        return getattr(self, name)


class _Callback:
    """A function of the test, which a thread of the parent calls."""

    def __init__(self, wire: Wire) -> None:
        self._wire = wire

    def __call__(self, *calls: Call) -> bool:
        self._wire.send(list(map(pack, calls)))
        return bool(self._wire.receive())


def _accept(child: Child, control: socket.socket, secret: bytes) -> None:
    while True:
        try:
            Thread(_serve, child, Wire(control.accept()[0]), secret)
        except OSError, RuntimeError:
            # There is no descriptor or no thread left, until another connection ends.
            time.sleep(_ACCEPT_RETRY_S)


def _serve(child: Child, wire: Wire, secret: bytes) -> None:
    with contextlib.suppress(OSError):
        wire.sock.settimeout(_SECRET_LIMIT_S)  # a stranger must not hold a descriptor for good
        if wire.read(SECRET_BYTES) != secret:
            return
        wire.sock.settimeout(None)
        while True:
            name, args, options = wire.receive()
            if name == "callback":  # from now on, the requests go in the other direction
                child.callbacks[args] = wire
                wire.send((None, ""))
                return
            try:
                wire.send((getattr(child, name)(*args, **options), ""))
            except UsageError as error:
                wire.send((None, str(error)))


def main() -> None:
    """Serve until the standard input ends, or the parent does."""
    parent = os.getppid()
    secret, lines = marshal.load(sys.stdin.buffer)
    try:
        child = Child(lines)
    except UsageError as error:
        print(error, flush=True)
        return
    control = socket.create_server((HOST, 0))
    Thread(_accept, child, control, secret)
    print(control.getsockname()[1], flush=True)
    reader = Thread(sys.stdin.buffer.read, 1)
    # A process that pytest has forked keeps the pipe open, so its end alone is not enough.
    while not reader.join(0.5) and os.getppid() == parent:
        pass
    Thread(child._runtime.stop_listening).join(1)  # this removes a Unix socket
    os._exit(0)
