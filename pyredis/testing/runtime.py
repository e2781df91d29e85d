"""The scheduler of in-process nodes: one lock, one clock, and threads only for real ports.

There is no event loop. A caller takes the lock, queues work for a node (``InProcessNode.later``)
and calls ``run``, which executes batches until no node has work left. So a command runs in the
thread of the client that sent it.

Timers are driven by the clients that wait. Each sleeps for at most ``idle_s`` and then calls
``poll``, which runs the nodes whose deadline or cron tick is due. A runtime with real ports has one
thread for all of them (``listener.py``), which polls in the same way.

The wall clock is ``time.time``, which ``time.advance`` moves with time-machine. The monotonic clock
is the server's own and cannot be patched, so timeouts still end.

A new server is cheap: constants are built once a process, and command entries and the Lua state at
first use. ``reset()`` builds a new engine, so no state can be forgotten. ``dismantle`` breaks the
reference cycles of an ended server, which is thus freed at once.

A finalizer may use the server: the garbage collector does not start while the lock is held, and
closing a connection only queues the close. At exit, garbage is collected while the ports' threads
still run. All locks are held across a ``fork``, so the child gets consistent copies.
"""

from __future__ import annotations

import atexit
import contextlib
import gc
import os
import sys
import weakref
from _thread import RLock
from collections import deque
from collections.abc import Callable, Iterator
from gc import collect, get_threshold, set_threshold
from os import urandom
from threading import Condition
from time import sleep
from typing import TYPE_CHECKING, Any, Final

from pyredis.testing import current
from pyredis.testing.clock import MovableClock, Time, real_ns
from pyredis.testing.errors import UsageError
from pyredis.testing.originals import get_ident
from pyredis.testing.timeline import Entry, Origin

if TYPE_CHECKING:
    from pyredis.testing.listener import Listener
    from pyredis.testing.node import InProcessNode
    from pyredis.testing.order import Order

IDLE_MAX_MS: Final = 100
"""The longest sleep between two polls. A patched wall clock is noticed within this time."""

_NEVER: Final = 2**31 - 1  # a threshold that the garbage collector does not reach
_holders: Final[list[None]] = []  # of all locks; a list changes atomically
_threshold: Final = [0]  # to restore when the last holder leaves


def stop_collector() -> None:
    """Keep the collector from starting until the matching ``allow_collector``."""
    _holders.append(None)
    if (threshold := get_threshold()[0]) != _NEVER:
        _threshold[0] = threshold
        set_threshold(_NEVER)


def allow_collector() -> None:
    """Undo ``stop_collector``."""
    is_stopped = get_threshold()[0] == _NEVER  # otherwise the test has set its own
    _holders.pop()
    if is_stopped and not _holders:
        set_threshold(_threshold[0])


class Lock:
    """A reentrant lock that keeps the garbage collector from starting while any thread holds it.

    The collector runs finalizers in whichever thread allocates. One that sends a command would wait
    for a server that cannot go on until the finalizer returns. The threshold is raised instead of
    calling ``gc.disable``, which tests use themselves.
    """

    def __init__(self) -> None:
        self.bare = RLock()  # It does not stop the collector, so only ``_Condition`` may use it.

    def __enter__(self) -> None:
        stop_collector()
        try:
            self.bare.acquire()
        except BaseException:
            allow_collector()
            raise

    def __exit__(self, *exception: object) -> None:
        self.bare.release()
        allow_collector()


class _Condition(Condition):
    """A condition on a ``Lock``. A command may block for long, so ``wait`` lets the collector run.

    ``wait`` allocates objects while it still holds the lock. The collector is therefore switched in
    the two methods with which it releases and acquires the lock.
    """

    def __init__(self, lock: Lock) -> None:
        super().__init__(lock.bare)
        self._bare: Any = lock.bare
        del self._release_save, self._acquire_restore  # these were set to the methods of ``bare``

    def _release_save(self) -> object:
        state = self._bare._release_save()
        allow_collector()
        return state

    def _acquire_restore(self, state: object) -> None:
        stop_collector()
        self._bare._acquire_restore(state)


class Runtime:
    """The state that the nodes of one server or group share.

    Unless stated otherwise, methods of the runtime and of its nodes require ``lock``.
    """

    def __init__(self, order: Order | None = None, clock: MovableClock | None = None) -> None:
        self.lock = Lock()
        self.clock = clock or MovableClock()
        self.nodes: list[InProcessNode] = []
        self.ready: deque[InProcessNode] = deque()  # nodes with queued work; may repeat
        self.listener: Listener | None = None
        self.order = order  # None: replies are not shuffled
        self.closed = False
        self.origin = Origin()  # of its lines in the report of a failed test
        self._keep_entry: Callable[[Entry], None] = current.timeline.add
        self._changed = _Condition(self.lock)  # under gevent, waiting lets other greenlets run
        self._sleepers = 0
        self._running = 0  # the identifier of the thread that is inside ``run``, if any
        RUNTIMES.add(self)

    def report(self, port: int, text: str, *, is_fault: bool) -> None:
        """Keep a node's log line or fault for the report of a failed test; port 0 means all."""
        self._keep_entry(Entry(self.origin, self.clock.monotonic_ms(), port, text, is_fault))

    @contextlib.contextmanager
    def unreported(self) -> Iterator[None]:
        """Keep what happens in a ``with`` block out of that report, unless the block fails."""
        entries: list[Entry] = []
        self._keep_entry = entries.append
        try:
            yield
        except BaseException:
            for entry in entries:
                current.timeline.add(entry)
            raise
        finally:
            self._keep_entry = current.timeline.add

    @property
    def time(self) -> Time:
        """The public interface to the clock."""
        return Time(self)

    def check_open(self) -> None:
        """Raise UsageError if the runtime has been closed."""
        if self.closed:
            raise UsageError("This server has been closed.")

    @contextlib.contextmanager
    def changing(self) -> Iterator[None]:
        """Take the lock for a step of the test, which follows what clients have already sent."""
        with self.lock:
            self.check_open()
            self.catch_up()
            yield
            self.run()

    def run(self) -> None:
        """Run batches until no node has queued work. A nested call returns at once."""
        if self._running:
            return
        ready = self.ready
        try:
            self._running = get_ident()
            while ready:
                node = ready.popleft()
                if not ready or ready[0] is not node:  # one batch serves both entries
                    node.run_batch()
        finally:
            self._running = 0
            if self._sleepers:
                self._changed.notify_all()
            if self.listener is not None:
                self.listener.reschedule()

    def poll(self) -> None:
        """Run queued work, and the nodes whose timers are due."""
        if self._running:
            return
        for node in self.nodes:
            if node.is_due():
                self.ready.append(node)
        if self.ready:
            self.run()

    def catch_up(self) -> None:
        """Execute what clients have already sent, so that it precedes the test's next step."""
        if self.listener is not None and not self._running:
            self.listener.catch_up()

    def seed_of(self, node: InProcessNode, starts: int) -> bytes | int:
        """Return the seed for a node's IDs and timers. Servers must not share a replication ID."""
        return int.from_bytes(urandom(8))  # bytes would have to be hashed first

    def notice_input(self) -> None:
        """Note that a client has sent something. Only a group has a use for that."""

    def due_ms(self) -> int | None:
        """Return the monotonic time of the next timer or cron tick of any node, or None."""
        times_ms = [node.due_ms for node in self.nodes if node.is_running]
        return min(times_ms) if times_ms else None

    def idle_s(self) -> float:
        """Return how long a waiting client may sleep before it must call ``poll``, in seconds."""
        due_ms = self.due_ms()
        if due_ms is None or self._running:
            return IDLE_MAX_MS / 1000
        return max(0, min(due_ms - self.clock.monotonic_ms(), IDLE_MAX_MS)) / 1000

    def wait(self, is_done: Callable[[], object], timeout_s: float | None) -> bool:
        """Drive the timers until ``is_done()`` is true; return False after ``timeout_s``.

        The lock is released while sleeping. The timeout is in real time; None means no timeout.
        """
        start_ns = real_ns()
        while True:
            self.poll()
            if is_done():
                return True
            if self._running == get_ident() and timeout_s != 0:
                # Only this thread could produce the reply, so waiting would be a deadlock.
                raise UsageError(
                    "A finalizer or signal handler that interrupts the server cannot wait for it."
                )
            sleep_s = self.idle_s()
            if timeout_s is not None:
                left_s = timeout_s - (real_ns() - start_ns) / 1e9
                if left_s <= 0:
                    return False
                sleep_s = min(sleep_s, left_s)
            self._sleepers += 1
            try:
                self._changed.wait(sleep_s)
            finally:
                self._sleepers -= 1

    def admit_input(self) -> None:
        """Let other threads and sockets queue input in the middle of a batch (a slow script)."""
        self._changed.notify_all()
        with self.lock:  # once more, so that the collector stays stopped during the wait
            self._changed.wait(0.001)
        if self.listener is not None:
            self.listener.serve_nested()

    def advance(self, duration_ms: int) -> None:
        """Move the clock forward, and run everything that becomes due."""
        self.poll()
        self.clock.advance(duration_ms)
        for node in self.nodes:
            node.request_full_expiry()
        self.poll()

    def close(self) -> None:
        """Stop all nodes, close all sockets and join the thread. Call this without the lock."""
        await_actions(self)
        with self.lock:
            self.closed = True
            for node in self.nodes:
                node.kill()
            self.run()
            self.clock.rewind()
        self.stop_listening()

    def dismantle(self) -> None:
        """Stop all nodes for good, so that they are freed without the cyclic garbage collector."""
        with self.lock:
            if self._running:
                return  # a slow script has yet to notice the end of its node, and needs the engine
            while self.nodes:
                node = self.nodes.pop()
                node.kill()
                node.dismantle()
            self.ready.clear()

    def stop_listening(self) -> None:
        """Close all sockets and join the thread. Call this without the lock."""
        with self.lock:
            listener, self.listener = self.listener, None
        if listener is not None:
            listener.close()

    def _forget_threads(self) -> None:
        self._running = 0
        if self.listener is not None:
            self.listener.abandon()
            self.listener = None


def await_actions(runtime: Runtime | None = None) -> None:
    """Wait for the actions of this runtime, or of all, so that their own test gets their errors."""
    if get_ident() not in current.actors:  # an action may close its server
        for thread, owner in list(current.actions.items()):
            if runtime in (None, owner):
                thread.join()


# A fork must not copy a node in the middle of another thread's batch, or a lock that this thread
# holds: the thread does not exist in the child. So all locks are held across the fork.

RUNTIMES: Final[weakref.WeakSet[Runtime]] = weakref.WeakSet()
_forking: Final[dict[int, list[Runtime]]] = {}  # the locked ones, by the thread that forks


def _before_fork() -> None:
    _forking[get_ident()] = runtimes = list(RUNTIMES)
    for runtime in runtimes:
        runtime.lock.__enter__()


def _after_fork(*, in_child: bool) -> None:
    for runtime in _forking.pop(get_ident(), ()):
        if in_child:
            runtime._forget_threads()
        runtime.lock.__exit__()
    while in_child and _holders:  # these threads were waiting for a lock
        allow_collector()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=_before_fork,
        after_in_parent=lambda: _after_fork(in_child=False),
        after_in_child=lambda: _after_fork(in_child=True),
    )


# When Python exits, it stops all other threads, and then runs the remaining finalizers. One that
# sent a command to a port that is still open would never get a reply.


@atexit.register
def _before_exit() -> None:
    """Finalize the garbage while the ports are still served, and arrange for them to close."""
    if all(runtime.listener is None for runtime in list(RUNTIMES)):
        return
    stop_collector()
    while not _try_to_collect():
        sleep(0.001)
    # Other exit handlers may still need the ports. After them, Python begins with a collection.
    gc.enable()
    gc.callbacks.append(_close_ports_if_exiting)


def _try_to_collect() -> bool:
    """Collect all garbage. Return False if another thread is in the middle of a collection."""
    before = gc.get_stats()
    collect()
    return gc.get_stats() != before


def _close_ports_if_exiting(phase: str, info: object) -> None:
    if sys.is_finalizing():
        for server in list(current.servers.values()):
            server._end_retries()
        for runtime in list(RUNTIMES):
            runtime._forget_threads()
