"""Drivers that run the same caching code under threads and under asyncio.

The logic is written as generators. Where it would block, it yields a function without arguments. A
driver calls the function, awaits the result if necessary, and sends the result or throws the
exception back. So ``value = yield loader`` means ``loader()`` or ``await loader()``.
"""

import abc
import asyncio
import contextvars
import heapq
import inspect
import itertools
import logging
import os
import queue
import threading
from collections.abc import Callable, Generator
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple

from pyredis.caching import clock

type Steps[T] = Generator[Callable[[], Any], Any, T]
type Origin = Callable[[Steps[Any]], Steps[Any]]
"""Makes later steps reach the same server and keys as those of some caller."""

log = logging.getLogger("pyredis.caching")

POLL = 0.1  # seconds; the longest sleep
_IDLE_S = 5  # seconds after which an unused thread ends
_idle: list[queue.SimpleQueue[Any]] = []  # the inboxes of unused threads
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_idle.clear)


class Interruption(BaseException):
    """Carries an exception that is not an ``Exception``, such as gevent's timeout, through steps.

    They could not catch ``BaseException`` itself without catching ``GeneratorExit`` too.
    """


INTERRUPTIONS = (asyncio.CancelledError, KeyboardInterrupt, SystemExit, Interruption)
FAILURES = (Exception, *INTERRUPTIONS)
"""What the logic cleans up after. GeneratorExit is left out, since no step may follow it."""


def _catchable(error: BaseException) -> BaseException:
    """Return what to throw into the steps for the exception of a step."""
    if isinstance(error, GeneratorExit):  # the task that runs them is being destroyed
        raise error
    return error if isinstance(error, FAILURES) else Interruption(error)


class ThreadFuture:
    """A result that threads can wait for.

    ``concurrent.futures.Future`` wakes a waiter while it holds a lock that the waiter needs, and
    the additional switches between the threads cost more than a command.
    """

    def __init__(self) -> None:
        self._pending = threading.Lock()
        self._pending.acquire()
        self._is_done = False
        self._result: Any = None
        self._error: BaseException | None = None

    def done(self) -> bool:
        return self._is_done

    def cancel(self) -> None:
        pass  # a thread cannot be interrupted

    def cancelled(self) -> bool:
        return False

    def set_result(self, result: Any, error: BaseException | None = None) -> None:
        self._result = result
        self._error = error
        self._is_done = True
        self._pending.release()

    def exception(self) -> BaseException | None:
        return self._error

    def result(self) -> Any:
        if self._error is not None:
            raise self._error
        return self._result

    def wait(self, seconds: float | None) -> None:
        if not self._is_done and self._pending.acquire(timeout=-1 if seconds is None else seconds):
            self._pending.release()  # for the next waiter


Call = ThreadFuture | asyncio.Future[Any]


class Driver(abc.ABC):
    """The concurrency primitives that the caching code needs from threads or asyncio."""

    def __init__(self) -> None:
        self._background: set[Call] = set()  # an event loop keeps only weak references

    @abc.abstractmethod
    def run(self, steps: Steps[Any]) -> Any:
        """Perform steps, and return their result."""

    @abc.abstractmethod
    def start(self, function: Callable[[], Any]) -> Call:
        """Call a function that may block, without waiting for it."""

    @abc.abstractmethod
    def new_future(self) -> Call:
        """Return a future that is not done."""

    @abc.abstractmethod
    def wait(self, call: Any, seconds: float | None) -> Any:
        """Pause until a future is done, but no longer than ``seconds``, if given."""

    def sleep(self, seconds: float) -> Any:
        return self.wait(self.new_future(), seconds)

    def spawn(self, steps: Steps[None]) -> None:
        """Run steps in the background."""
        self._background -= {each for each in self._background.copy() if each.done()}
        self._background.add(self.start(partial(self.run, steps)))

    def join(self) -> Steps[None]:
        """Wait until all background work has ended."""
        while running := [each for each in self._background.copy() if not each.done()]:
            yield partial(self.wait, running[0], None)

    def within(self, context: contextvars.Context, steps: Steps[Any]) -> Steps[Any]:
        """Return the result of steps that see the variables of a context."""
        call = context.copy().run(self.start, partial(self.run, steps))
        yield partial(self.wait, call, None)
        return call.result()


class ThreadDriver(Driver):
    """Runs steps in the calling thread, and background work in daemon threads."""

    def run[T](self, steps: Steps[T]) -> T:
        resume: Callable[[Any], Callable[[], Any]] = steps.send
        outcome = None
        stop: StopIteration | None = None
        while True:
            try:
                step = resume(outcome)
            except StopIteration as end:
                return end.value  # type: ignore[no-any-return]
            except Interruption as carrier:
                raise carrier.args[0] from None
            except RuntimeError as error:
                if stop is not None and error.__cause__ is stop:
                    raise stop from None  # a loader's, which a generator wraps (PEP 479)
                raise
            try:
                resume = steps.send
                outcome = step()
                if inspect.iscoroutine(outcome):  # otherwise a write would be silently skipped
                    outcome.close()
                    raise TypeError("An async loader or writer needs an AsyncCache.")
            except StopIteration as error:
                resume = steps.throw
                outcome = error
                stop = error
            except BaseException as error:
                resume = steps.throw
                outcome = _catchable(error)

    def start(self, function: Callable[[], Any]) -> Call:
        # Not a ThreadPoolExecutor: a program could not exit while one of its threads hangs.
        call = ThreadFuture()
        try:
            inbox = _idle.pop()
        except IndexError:
            inbox = queue.SimpleQueue()
            threading.Thread(target=self._serve, args=(inbox,), daemon=True).start()
        inbox.put((call, contextvars.copy_context(), function))
        return call

    def _serve(self, inbox: queue.SimpleQueue[Any]) -> None:
        while True:
            try:
                call, context, function = inbox.get(timeout=_IDLE_S)
            except queue.Empty:
                with suppress(ValueError):  # ``start`` has just taken the inbox
                    return _idle.remove(inbox)
                continue
            result = error = None
            try:
                result = context.run(function)
            except BaseException as raised:
                error = raised
            _idle.append(inbox)  # first, so that the caller's next command finds this thread
            call.set_result(result, error)

    def new_future(self) -> Call:
        return ThreadFuture()

    def wait(self, call: ThreadFuture, seconds: float | None) -> None:
        call.wait(seconds)


class TaskDriver(Driver):
    """Runs steps in the calling task, and background work in new tasks."""

    async def run[T](self, steps: Steps[T]) -> T:
        resume: Callable[[Any], Callable[[], Any]] = steps.send
        outcome = None
        while True:
            try:
                step = resume(outcome)
            except StopIteration as end:
                return end.value  # type: ignore[no-any-return]
            except Interruption as carrier:
                raise carrier.args[0] from None
            try:
                resume = steps.send
                outcome = step()
                if inspect.isawaitable(outcome):
                    outcome = await outcome
                while inspect.iscoroutine(outcome):  # the function has left out an ``await``
                    outcome = await outcome
            except BaseException as error:
                resume = steps.throw
                outcome = _catchable(error)

    def start(self, function: Callable[[], Any]) -> Call:
        call: asyncio.Future[Any] = asyncio.ensure_future(function())
        # The caller may stop waiting, and asyncio logs an exception that nobody has retrieved.
        call.add_done_callback(lambda _: call.cancelled() or call.exception())
        return call

    def new_future(self) -> Call:
        return asyncio.get_running_loop().create_future()

    async def wait(self, call: asyncio.Future[Any], seconds: float | None) -> None:
        # Without a timer if possible, since none ends under freezegun.
        await (asyncio.sleep(0) if seconds == 0 else asyncio.wait([call], timeout=seconds))


class _Entry(NamedTuple):
    """A scheduled job. ``number`` keeps the jobs of one time in order."""

    due_at: float
    number: int
    job: Callable[[], Steps[None]]


class Scheduler:
    """Runs jobs at their times, one after the other, in a thread or task that ends when idle."""

    def __init__(self, driver: Driver, origin: Callable[[], Origin]) -> None:
        self._driver = driver
        self._origin = origin
        self._jobs: list[_Entry] = []  # a heap
        self._numbers = itertools.count()
        self._lock = threading.Lock()
        self._alarm: Call | None = None  # ends the wait for the first job
        self._is_running = self._is_closed = False
        self._skipped = clock.skipped

    def __len__(self) -> int:
        return len(self._jobs)

    def later(self, seconds: float, job: Callable[[], Steps[None]]) -> None:
        """Run a job after ``seconds``, on behalf of the present caller."""
        origin, now = self._origin(), clock.now()
        entry = _Entry(now + seconds, next(self._numbers), lambda: origin(job()))
        with self._lock:
            if self._is_closed:
                return
            heapq.heappush(self._jobs, entry)
            if self._jobs[0] is entry or self._jobs[0].due_at <= now:
                self._wake()
            if not self._is_running:  # also if its event loop has ended
                self._driver.spawn(self._run())
                self._is_running = True

    def catch_up(self, seconds: float) -> Steps[None]:
        """After a jump of the clock, wait up to ``seconds`` for the jobs that it has made due."""

        def finish() -> Steps[None]:
            yield partial(done.set_result, None)

        if (self._jobs or self._is_running) and not self._is_closed:
            clock.now()
            if (skipped := clock.skipped) != self._skipped:
                done = self._driver.new_future()
                self.later(0, finish)
                yield partial(self._driver.wait, done, seconds)
                self._skipped = skipped

    def every(self, seconds: float, job: Callable[[], Steps[None]]) -> Callable[[], None]:
        """Run a job after each period of ``seconds``, until the returned function is called."""
        active_job: Callable[[], Steps[None]] | None = job

        def repeat() -> Steps[None]:
            if current := active_job:
                self.later(seconds, repeat)
                yield from current()

        def cancel() -> None:
            nonlocal active_job
            active_job = None  # This frees the job at once, although ``repeat`` stays scheduled.

        self.later(seconds, repeat)
        return cancel

    def close(self) -> None:
        """Drop the jobs that have not begun, and accept no others."""
        with self._lock:
            self._is_closed = True
            self._jobs = []
            self._wake()

    def _wake(self) -> None:
        if self._alarm is not None:
            self._alarm.set_result(None)
            self._alarm = None

    def _run(self) -> Steps[None]:
        while True:
            with self._lock:
                if not self._jobs:
                    self._is_running = False
                    return
                left = min(self._jobs[0].due_at - clock.now(), POLL)  # the clock may jump
                job = heapq.heappop(self._jobs).job if left <= 0 else None
                self._alarm = alarm = self._driver.new_future()
            try:
                yield partial(self._driver.wait, alarm, max(left, 0))  # also lets other tasks run
                if job:
                    yield from job()
            except asyncio.CancelledError:  # the event loop ends, and another may follow
                if job:
                    heapq.heappush(self._jobs, _Entry(0, next(self._numbers), job))
                self._is_running = False
                self._alarm = None
                raise
            except Exception:  # the later jobs must still run
                log.exception("A background job has failed.")
