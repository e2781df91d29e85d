"""``SessionServer``: the interface of ``Server`` for the child process of a pytest session."""

from __future__ import annotations

import contextlib
import datetime
import itertools
import marshal
import subprocess
from _socket import MSG_PEEK, socket
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from os import getpid, urandom
from typing import Any, Final, Literal, Self

from pyredis.base.starting import importing
from pyredis.base.system.interpreter import child_module_path, python_command
from pyredis.testing import current
from pyredis.testing.clock import MovableClock, Time, milliseconds
from pyredis.testing.connections import Closing, Endpoint
from pyredis.testing.directives import check_seed, config_text, settings_of
from pyredis.testing.errors import MissedFault, UsageError
from pyredis.testing.faults import CheckedFault, Effect, Fault, Faults, Kind, Trigger
from pyredis.testing.originals import Thread, uses_gevent
from pyredis.testing.recorder import Command
from pyredis.testing.runtime import allow_collector, stop_collector
from pyredis.testing.session.resets import Reset, ResetLog
from pyredis.testing.session.wire import SECRET_BYTES, FaultState, Undone, Wire, unpack

CallbackRole = Literal["where", "action"]

_OF_THE_URL: Final = frozenset("requirepass tls host bind port unixsocket".split())
_PROGRAM: Final = (
    "import sys; sys.path[:] = sys.argv[1:]; from pyredis.testing.session.child import main; main()"
)


class SessionServer(Endpoint, Closing):
    """A server that outlives tests. See ``Server`` for its methods.

    ``lines`` are those of the option ``pyredis_config``. Raises UsageError if it cannot start.
    """

    def __init__(self, lines: list[str]) -> None:
        super().__init__()
        self._secret = urandom(SECRET_BYTES)
        self._idle: dict[int, list[Wire]] = {}  # by process ID, since a test may fork
        self.resets = ResetLog()
        self._will_reset = False  # what changes now is undone at the end of the test
        self._more_config = ""  # of the running test's markers
        # The real ``Popen`` is wanted, except under gevent, which leaves only its own in order.
        with contextlib.nullcontext() if uses_gevent() else importing():
            # In a session of its own, the child does not get the Ctrl-C that is meant for pytest.
            self._process = subprocess.Popen(
                python_command("-c", _PROGRAM, *child_module_path()),
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                bufsize=0,
                start_new_session=True,
            )
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write(marshal.dumps((self._secret, lines)))
        answer = self._process.stdout.readline().decode(errors="replace").strip()
        if not answer.isdecimal():
            self._end_process()
            raise UsageError(answer or "The process of the session's server has failed to start.")
        self._control_port = int(answer)
        self._host, self._port, self._login, self._url = self.call("describe", "endpoint")
        self.faults: Faults = _RemoteFaults(self)
        self._time = _RemoteTime(self)
        self.time: Time = self._time
        current.servers[self._port] = self

    def stop(self) -> None:
        """End the process, at the end of the session."""
        current.servers.pop(self._port, None)
        self._end_retries()
        self._close_clients()
        self._idle.clear()
        self._end_process()

    def _end_process(self) -> None:
        with importing(), self._process as process, contextlib.suppress(OSError):
            assert process.stdin is not None
            process.stdin.write(b"!")

    def call(self, method: str, *args: Any, **options: Any) -> Any:
        """Call a method of ``Child``. Raises its UsageError, or one if the process has ended."""
        idle = self._idle.setdefault(getpid(), [])
        with _reporting_exit():
            try:
                wire = idle.pop()
            except IndexError:
                wire = self._connect()
            wire.send((method, args, options))
            result, error = wire.receive()
        idle.append(wire)  # not after an interruption, since the reply may still come
        if error:
            raise UsageError(error)
        return result

    def _open_callback(self, fault_number: int, role: CallbackRole) -> Wire:
        """Return a connection on which the child will call a fault's ``where`` or its action."""
        with _reporting_exit():
            wire = self._connect()
            wire.send(("callback", (fault_number, role), {}))
            wire.receive()
        return wire

    def _connect(self) -> Wire:
        wire = Wire(socket())
        wire.sock.connect(("127.0.0.1", self._control_port))
        wire.sock.sendall(self._secret)
        return wire

    @contextlib.contextmanager
    def for_plain_test(self, *, seed: int | None = None, **directives: Any) -> Iterator[Self]:
        """Run a test whose changes stay. Only its faults and its moved time end with it."""
        if directives:
            raise UsageError("With pyredis_reset = false, a marker cannot configure the server.")
        self._begin_test(seed)
        try:
            yield self
        finally:
            self._end_faults_and_moved_time()
            self.call("end_test")

    @contextlib.contextmanager
    def for_test(
        self,
        test_id: str = "",
        /,
        *,
        password: str | None = None,
        users: Mapping[str, str] | None = None,
        config: Mapping[str, Any] | None = None,
        seed: int | None = None,
        **directives: Any,
    ) -> Iterator[Self]:
        """Prepare the server with the options of a test's markers, and undo the test afterwards."""
        given = {**(config or {}), **directives}
        fixed = given.keys() & _OF_THE_URL
        if fixed or password:
            name = min(fixed, default="password")
            raise UsageError(
                f"A test cannot set {name!r} of the session's server; use pyredis_config."
            )
        self._more_config = config_text(settings_of(None, users, given))
        self._begin_test(seed)
        self.call("checkpoint", "save")
        self._will_reset = True
        self._time.has_advanced = False
        try:
            self._apply_markers()
            yield self
        finally:
            self._will_reset = False
            self._end_faults_and_moved_time()
            undone: Undone = self.call("checkpoint", "changes")
            self.resets.add(Reset(test_id, **undone, has_moved_time=self._time.has_advanced))
            self.call("checkpoint", "restore")

    def _begin_test(self, seed: int | None) -> None:
        seed = current.seed if seed is None else check_seed(seed)
        self.seed = current.random_seed() if seed is None else seed
        self.call("begin_test", self.seed)

    def _apply_markers(self) -> None:
        if self._more_config:
            self.call("checkpoint", "configure", self._more_config)

    def _end_faults_and_moved_time(self) -> None:
        self.call("await_actions")
        current.clean_up()

    @contextlib.contextmanager
    def for_wide_fixture(self) -> Iterator[None]:
        """Let what happens in this block outlast the running test, if there is one."""
        if not self._will_reset:
            yield
            return
        self.call("checkpoint", "begin_keeping")
        self._will_reset = False
        try:
            yield
        finally:
            self._will_reset = True
            self.call("checkpoint", "end_keeping")

    @property
    def commands(self) -> list[Command]:
        """The last 100 commands from all clients, oldest first."""
        return [Command(*each) for each in self.call("describe", "commands")]

    @property
    def log(self) -> list[str]:
        """The last 200 lines of the server's log."""
        return list(self.call("describe", "log"))

    def restart(self, *, keep_data: bool = True) -> None:
        """Stop the server if it is running, and start it again on the same port."""
        self.call("restart", keep_data=keep_data)

    def kill(self) -> None:
        """Crash the server. It refuses connections until ``restart``, or the end of the test."""
        self.call("kill")

    def pause(self, *, optional: bool = False) -> Fault:
        """Make the server hang until ``resume``."""
        return self.faults.hang(optional=optional)

    def resume(self) -> None:
        """Continue after ``pause``."""
        self.call("resume")

    def reset(self, *, keep_connections: bool = False) -> None:
        """Return to the state in which the test has begun, without faults or moved time.

        Outside a test whose changes are undone, return to the state of a new server.
        """
        self.faults.clear()
        self.time.rewind()
        if self._will_reset:
            if not keep_connections:
                self.kill()
            self.call("checkpoint", "restore")
            self._apply_markers()
        else:
            self.call("reset", keep_connections=keep_connections)
        self.faults.check()

    def close(self) -> None:
        """Stop the server until the end of this test; the next ones still need it."""
        self.kill()
        self.faults.check()


@contextlib.contextmanager
def _reporting_exit() -> Iterator[None]:
    """Turn the failure of a control connection into a UsageError."""
    try:
        yield
    except OSError:
        raise UsageError("The process of the session's server has ended.") from None


class _RemoteTime(Time):
    """Moves the clock of the child together with that of this process."""

    def __init__(self, server: SessionServer) -> None:
        self._call = server.call
        self._own = MovableClock()  # of this process, which moves along
        self._moves_ms: dict[object, int] = {}
        self.has_advanced = False

    def advance(self, duration: datetime.timedelta | float = 0, /, **units: float) -> None:
        duration_ms = milliseconds(duration, units)
        self._own.advance(duration_ms)
        self._call("advance_clock", duration_ms)
        self.has_advanced = True
        move = object()
        self._moves_ms[move] = duration_ms
        current.at_end(partial(self._take_back, move))

    def _take_back(self, move: object) -> None:
        if duration_ms := self._moves_ms.pop(move, 0):
            self._call("rewind_clock", duration_ms)

    def rewind(self) -> None:
        self._own.rewind()
        for move in list(self._moves_ms):
            self._take_back(move)

    def now(self) -> datetime.datetime:
        return datetime.datetime.fromtimestamp(self._call("describe", "now"), datetime.UTC)


class _RemoteFaults(Faults):
    """Arms faults in the child. Their functions stay in this process, and are called back."""

    def __init__(self, server: SessionServer) -> None:
        self._owner = self._server = server
        self._numbers = itertools.count()
        self._active: dict[Fault, None] = {}

    def _arm(self, kind: Kind, effect: Effect, trigger: Trigger) -> CheckedFault:
        fault = _RemoteFault(self, next(self._numbers))
        plain: dict[str, Any] = dict(trigger)
        if where := plain.get("where"):
            fault.offer("where", where)
            plain["where"] = None
        if effect.action is not None:
            fault.offer("action", effect.action)
            effect = effect._replace(action=None)
        try:
            self._server.call("add_fault", fault.number, kind.value, effect._asdict(), plain)
        except UsageError:
            fault.dismiss()
            raise
        self._active[fault] = None
        return fault

    def _end(self, fault: Fault) -> None:
        assert isinstance(fault, _RemoteFault)
        fault._update(ends=True)

    def clear(self) -> None:
        for fault in list(self._active):
            fault.end()


class _RemoteFault(CheckedFault):
    """A copy of a fault of the child, which is brought up to date whenever it is read."""

    def __init__(self, faults: _RemoteFaults, number: int) -> None:
        # The copy is always checked. For an optional fault, the child reports no miss.
        super().__init__(faults._end, faults._server, optional=False)
        self.number = number
        self._faults = faults

    def _update(self, *, ends: bool = False) -> None:
        if self in self._faults._active:
            if ends:
                del self._faults._active[self]
            state: FaultState = self._faults._server.call("fault_state", self.number, ends=ends)
            self._has_fired = state["fired"]
            self._hits[:] = map(unpack, state["hits"])
            self.miss_message = state["miss_message"]
            if state["failure"]:
                self.failure = self.failure or UsageError(state["failure"])

    def problem(self) -> BaseException | None:
        return self.failure or (MissedFault(self.miss_message) if self.miss_message else None)

    def offer(self, role: CallbackRole, function: Callable[..., object]) -> None:
        """Let the child call a function of the test, in a thread that ends with the fault."""
        wire = self._faults._server._open_callback(self.number, role)
        if role == "where":
            stop_collector()  # until the new thread waits for its first call
        Thread(partial(self._answer_all, wire, function, blocks_server=role == "where"))

    def _answer_all(
        self, wire: Wire, function: Callable[..., object], *, blocks_server: bool
    ) -> None:
        # The server waits for a ``where``. A finalizer that sent a command from this thread would
        # wait for the server, so the collector may start only while this thread sleeps.
        with contextlib.suppress(OSError):
            while True:
                if blocks_server:
                    allow_collector()
                try:
                    wire.sock.recv(1, MSG_PEEK)
                finally:
                    if blocks_server:
                        stop_collector()
                wire.send(self._answer(function, wire.receive()))
        if blocks_server:
            allow_collector()

    def _answer(self, function: Callable[..., object], calls: list[dict[str, Any]]) -> bool:
        try:
            return bool(function(*map(unpack, calls)))
        except BaseException as error:  # pytest.fail raises no Exception
            self.fail(error)
            return False
