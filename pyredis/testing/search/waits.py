"""The time of the program during a run with a fault: its monotonic clocks, and its timeouts.

A late reply would cost each run a client's whole timeout, 5 seconds with redis-py's defaults. So
the places where clients wait are replaced: the reads of a socket, the selector of an asyncio loop,
and ``Runtime.wait``. While a reply is held back and nothing else happens, all clocks jump to the
earliest deadline of those who wait. A client that waits elsewhere does so in real time.

Conversely, simulating a failover takes real time, in which no timeout may end. The program's
monotonic clocks stand still for that long.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import selectors
import socket
import ssl
import sys
import time
from collections.abc import Callable, Iterator
from types import ModuleType
from typing import Any, Final
from unittest import mock

from pyredis.base.system import sockets
from pyredis.testing.clock import real_ns
from pyredis.testing.runtime import Runtime

_QUIET_S: Final = 0.005  # of real time, after which all threads are taken to be waiting
_JUMP_MAX_S: Final = 1.0  # so that a blocking command's timeout comes before that of its socket
_ON_REAL_TIME: Final = sys.stdlib_module_names | {"_pytest", "pyredis"}


class Waits:
    """The clocks and the waits of the program, for the duration of ``installed``.

    ``runtime`` is the one that a fault has hit. ``is_late`` returns whether a reply is held back;
    it is called with the runtime's lock.
    """

    def __init__(self, is_late: Callable[[], bool]) -> None:
        self.runtime: Runtime | None = None
        self.has_jumped = False
        self._is_late = is_late
        self._offset_ns = 0
        self._stopped_ns: int | None = None  # the real time at which the clocks have stopped
        self._deadlines_s: dict[object, float] = {}
        self._stirred_ns = 0  # the real time at which a wait last began or ended

    @contextlib.contextmanager
    def installed(self) -> Iterator[None]:
        """Replace the clocks and the functions that wait."""
        with sockets.new_selector() as selector:
            selector_class = type(selector)
        self._select = selector_class.select
        replacements: list[tuple[object, str, object]] = [
            (selector_class, "select", self._loop_select()),
            (Runtime, "wait", self._runtime_wait(Runtime.wait)),
        ]
        for owner in (socket.socket, ssl.SSLSocket):
            for name in ("recv", "recv_into"):
                replacements.append((owner, name, self._socket_read(getattr(owner, name))))
        for name in ("monotonic", "perf_counter"):
            start_ns = getattr(time, f"{name}_ns")() - self._now_ns()
            replacements += [
                (time, f"{name}_ns", lambda at=start_ns: at + self._now_ns()),
                (time, name, lambda at=start_ns: (at + self._now_ns()) / 1e9),
            ]
        # The program may have imported a clock by name. The standard library waits in real time.
        clocks = {name: new for owner, name, new in replacements if owner is time}
        for path, module in list(sys.modules.items()):
            if type(module) is ModuleType and path.partition(".")[0] not in _ON_REAL_TIME:
                for name in vars(module).keys() & clocks.keys():
                    if getattr(module, name) is getattr(time, name):
                        replacements.append((module, name, clocks[name]))
        with contextlib.ExitStack() as patches:
            for each in replacements:
                patches.enter_context(mock.patch.object(*each))
            yield

    @contextlib.contextmanager
    def stopped(self) -> Iterator[None]:
        """Stop the program's monotonic clocks."""
        self._stopped_ns = stopped_ns = real_ns()
        try:
            yield
        finally:
            self._offset_ns, self._stopped_ns = self._offset_ns + stopped_ns - real_ns(), None

    def _now_ns(self) -> int:
        return (self._stopped_ns or real_ns()) + self._offset_ns

    def _wait(self, is_ready: Callable[[float], object], timeout_s: float | None) -> bool:
        """Call ``is_ready(seconds to block)`` until it is true; return False after the timeout."""
        deadline_s = math.inf if timeout_s is None else self._now_ns() / 1e9 + timeout_s
        self._deadlines_s[key := object()] = deadline_s
        self._stirred_ns = real_ns()
        try:
            while not is_ready(max(0, min(_QUIET_S, deadline_s - self._now_ns() / 1e9))):
                if self._now_ns() / 1e9 >= deadline_s:
                    return False
                self._jump(is_ready)
            if self.runtime is not None:
                with self.runtime.lock:
                    pass  # a killed node has now closed the connection behind its last reply
            return True
        finally:
            del self._deadlines_s[key]
            self._stirred_ns = real_ns()

    def _jump(self, is_ready: Callable[[float], object]) -> None:
        if (runtime := self.runtime) is None:
            return
        with runtime.lock:
            runtime.catch_up()
            is_quiet = real_ns() - self._stirred_ns >= _QUIET_S * 1e9
            if is_quiet and self._is_late() and not is_ready(0):
                left_s = min(self._deadlines_s.copy().values()) - self._now_ns() / 1e9
                jump_ms = max(0, math.ceil(min(left_s, _JUMP_MAX_S) * 1000))
                with self.stopped():
                    runtime.advance(jump_ms)
                self._offset_ns += jump_ms * 1_000_000
                self.has_jumped = True

    def _socket_read(self, read: Callable[..., Any]) -> Callable[..., Any]:
        def replacement(sock: socket.socket, *args: Any, **kwargs: Any) -> Any:
            timeout_s = sock.gettimeout()
            has_data = isinstance(sock, ssl.SSLSocket) and sock.pending()
            if timeout_s != 0 and not has_data and sock.fileno() >= 0:
                with sockets.new_selector() as selector:
                    selector.register(sock, selectors.EVENT_READ)

                    def is_ready(block_s: float) -> object:
                        return self._select(selector, block_s) or sock.fileno() < 0

                    if not self._wait(is_ready, timeout_s):
                        raise TimeoutError("timed out")
            return read(sock, *args, **kwargs)

        return replacement

    def _loop_select(self) -> Callable[..., Any]:
        def replacement(selector: Any, timeout: float | None = None) -> Any:
            # The servers' own threads use this class, too.
            if timeout != 0 and asyncio._get_running_loop() is not None:
                self._wait(lambda block_s: self._select(selector, block_s), timeout)
                timeout = 0
            return self._select(selector, timeout)

        return replacement

    def _runtime_wait(self, wait: Callable[..., bool]) -> Callable[..., bool]:
        def replacement(runtime: Runtime, is_done: object, timeout_s: float | None) -> bool:
            return self._wait(lambda block_s: wait(runtime, is_done, block_s), timeout_s)

        return replacement
