"""Drivers that run the same caching code under threads and under asyncio.

The logic is written as generators. Where it would block, it yields a function without arguments. A
driver calls the function, awaits the result if necessary, and sends the result or throws the
exception back. So ``value = yield loader`` means ``loader()`` or ``await loader()``.
"""

import asyncio
import contextvars
import heapq
import inspect
import itertools
import logging
import queue
import threading
import time
from collections.abc import Callable, Generator
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple, Protocol

type Steps[T] = Generator[Callable[[], Any], Any, T]


log = logging.getLogger("pyredis.caching")

POLL = 0.1  # seconds; the longest sleep
_IDLE_S = 5  # seconds after which an unused thread ends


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


class Driver(Protocol):
    """The concurrency primitives that the caching code needs from threads or asyncio."""

    def run(self, steps: Steps[Any]) -> Any:
        """Perform steps, and return their result."""

    def sleep(self, seconds: float) -> Any:
        """Pause the calling thread or task."""

    def let_others_run(self) -> Any:
        """Give background work a turn, if it gets none otherwise."""

    def start(self, function: Callable[[], Any]) -> Call:
        """Call a function that may block, without waiting for it."""

    def new_future(self) -> Call:
        """Return a future that is not done."""

    def wait(self, call: Any, seconds: float | None) -> Any:
        """Pause until a future is done, but no longer than ``seconds``, if given."""

    def spawn(self, steps: Steps[None]) -> None:
        """Run steps in the background."""

    def join(self) -> Any:
        """Wait until all background work has ended."""


class ThreadDriver:
    """Runs steps in the calling thread, and background work in daemon threads."""

    def __init__(self) -> None:
        self._threads: set[threading.Thread] = set()
        self._idle: list[queue.SimpleQueue[Any]] = []  # the inboxes of the threads of ``start``
        self._lock = threading.Lock()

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

    def sleep(self, seconds: float) -> None:
        threading.Event().wait(seconds)

    def let_others_run(self) -> None:
        pass  # the interpreter switches between threads by itself

    def start(self, function: Callable[[], Any]) -> Call:
        # Not a ThreadPoolExecutor: a program could not exit while one of its threads hangs.
        call = ThreadFuture()
        try:
            inbox = self._idle.pop()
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
                    return self._idle.remove(inbox)
                continue
            result = error = None
            try:
                result = context.run(function)
            except BaseException as raised:
                error = raised
            self._idle.append(inbox)  # first, so that the caller's next command finds this thread
            call.set_result(result, error)

    def new_future(self) -> Call:
        return ThreadFuture()

    def wait(self, call: ThreadFuture, seconds: float | None) -> None:
        call.wait(seconds)

    def spawn(self, steps: Steps[None]) -> None:
        context = contextvars.copy_context()  # as for a task
        thread = threading.Thread(target=context.run, args=(self.run, steps), daemon=True)
        with self._lock:
            thread.start()
            self._threads = {thread, *(each for each in self._threads if each.is_alive())}

    def join(self) -> None:
        while running := [each for each in self._threads if each.is_alive()]:
            running[0].join()


class TaskDriver:
    """Runs steps in the calling task, and background work in new tasks."""

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[None]] = set()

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
            except BaseException as error:
                resume = steps.throw
                outcome = _catchable(error)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def let_others_run(self) -> None:
        await asyncio.sleep(0)

    def start(self, function: Callable[[], Any]) -> Call:
        call: asyncio.Future[Any] = asyncio.ensure_future(function())
        # The caller may stop waiting, and asyncio logs an exception that nobody has retrieved.
        call.add_done_callback(lambda _: call.cancelled() or call.exception())
        return call

    def new_future(self) -> Call:
        return asyncio.get_running_loop().create_future()

    async def wait(self, call: asyncio.Future[Any], seconds: float | None) -> None:
        await asyncio.wait([call], timeout=seconds)

    def spawn(self, steps: Steps[None]) -> None:
        task = asyncio.create_task(self.run(steps))
        self._tasks.add(task)  # the event loop keeps only a weak reference
        task.add_done_callback(self._tasks.discard)

    async def join(self) -> None:
        while self._tasks:
            await asyncio.wait(self._tasks)


class _Entry(NamedTuple):
    """A scheduled job. ``number`` keeps the jobs of one time in order."""

    due_at: float
    number: int
    job: Callable[[], Steps[None]]


class Scheduler:
    """Runs jobs at their times, one after the other, in a thread or task that ends when idle."""

    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self._jobs: list[_Entry] = []  # a heap
        self._numbers = itertools.count()
        self._lock = threading.Lock()
        self._alarm: Call | None = None  # ends the wait for the first job
        self._is_running = self._is_closed = False

    def __len__(self) -> int:
        return len(self._jobs)

    def later(self, seconds: float, job: Callable[[], Steps[None]]) -> None:
        """Run a job after ``seconds``."""
        with self._lock:
            if not self._is_closed:
                heapq.heappush(
                    self._jobs, _Entry(time.monotonic() + seconds, next(self._numbers), job)
                )
                if self._jobs[0].job is job:
                    self._wake()
        self.resume()

    def resume(self) -> None:
        """Have the jobs run, also those that were left when an event loop ended."""
        with self._lock:
            if self._jobs and not self._is_running:
                self._driver.spawn(self._run())
                self._is_running = True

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
                left = self._jobs[0].due_at - time.monotonic()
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
