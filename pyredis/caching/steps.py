"""Drivers that run the same caching code under threads and under asyncio.

The logic is written as generators. Where it would block, it yields a function without arguments. A
driver calls the function, awaits the result if necessary, and sends the result or throws the
exception back. So ``value = yield loader`` means ``loader()`` or ``await loader()``.
"""

import asyncio
import contextvars
import inspect
import threading
from collections.abc import Callable, Generator
from typing import Any, Protocol, TypeVar

T = TypeVar("T")
Steps = Generator[Callable[[], Any], Any, T]

INTERRUPTIONS = (asyncio.CancelledError, KeyboardInterrupt, SystemExit)
FAILURES = (Exception, *INTERRUPTIONS)
"""What the logic cleans up after. GeneratorExit is left out, since no step may follow it."""


class Driver(Protocol):
    """The concurrency primitives that the caching code needs from threads or asyncio."""

    def sleep(self, seconds: float) -> Any:
        """Pause the calling thread or task."""

    def spawn(self, steps: Steps[None]) -> None:
        """Run steps in the background."""

    def join(self) -> Any:
        """Wait until all background work has ended."""


class ThreadDriver:
    """Runs steps in the calling thread, and background work in daemon threads."""

    def __init__(self) -> None:
        self._threads: set[threading.Thread] = set()
        self._lock = threading.Lock()

    def run(self, steps: Steps[T]) -> T:
        resume: Callable[[Any], Callable[[], Any]] = steps.send
        outcome = None
        stop: StopIteration | None = None
        while True:
            try:
                step = resume(outcome)
            except StopIteration as end:
                return end.value  # type: ignore[no-any-return]
            except RuntimeError as error:
                if stop is not None and error.__cause__ is stop:
                    raise stop from None  # a loader's, which a generator wraps (PEP 479)
                raise
            try:
                resume, outcome = steps.send, step()
                if inspect.iscoroutine(outcome):  # otherwise a write would be silently skipped
                    outcome.close()
                    raise TypeError("An async loader or writer needs an AsyncCache.")
            except StopIteration as error:
                resume, outcome, stop = steps.throw, error, error
            except FAILURES as error:
                resume, outcome = steps.throw, error

    def sleep(self, seconds: float) -> None:
        threading.Event().wait(seconds)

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

    async def run(self, steps: Steps[T]) -> T:
        resume: Callable[[Any], Callable[[], Any]] = steps.send
        outcome = None
        while True:
            try:
                step = resume(outcome)
            except StopIteration as end:
                return end.value  # type: ignore[no-any-return]
            try:
                resume, outcome = steps.send, step()
                if inspect.isawaitable(outcome):
                    outcome = await outcome
            except FAILURES as error:
                resume, outcome = steps.throw, error

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    def spawn(self, steps: Steps[None]) -> None:
        task = asyncio.create_task(self.run(steps))
        self._tasks.add(task)  # the event loop keeps only a weak reference
        task.add_done_callback(self._tasks.discard)

    async def join(self) -> None:
        while self._tasks:
            await asyncio.wait(self._tasks)
