"""The exceptions that end a test's threads and tasks without reaching the test.

pytest lets such a test pass. But the exception may be a failed assertion, or may have kept an
assertion from running.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

import pytest


class BackgroundErrors:
    """The exceptions of threads and callbacks, and of tasks and futures that nobody has read."""

    def __init__(self) -> None:
        self._uncaught: deque[BaseException] = deque()
        self._ended_tasks: deque[asyncio.Future[Any]] = deque()
        self._unread_futures: dict[Future[Any], None] = {}

    def take(self) -> Iterator[BaseException]:
        """Yield the exceptions since the last call."""
        while self._uncaught:
            yield self._uncaught.popleft()
        while self._ended_tasks:
            task = self._ended_tasks.popleft()
            # This flag makes asyncio log an unread exception, but only when the task is collected.
            if task._log_traceback and (error := task.exception()) is not None:
                yield error
        for future in list(self._unread_futures):
            if future.done() and not future.cancelled():
                self._unread_futures.pop(future, None)
                if (error := future.exception()) is not None:
                    yield error

    @contextlib.contextmanager
    def watching(self, is_handled: Callable[[BaseException], bool]) -> Iterator[None]:
        """Collect exceptions in a block. pytest still warns of unhandled ones in threads."""
        warn = threading.excepthook

        def on_thread_error(info: threading.ExceptHookArgs) -> None:
            error = info.exc_value
            if error is None or (isinstance(error, SystemExit) and not error.code):
                return
            self._uncaught.append(error)
            if not (isinstance(error, SystemExit) or is_handled(error)):
                warn(info)

        with pytest.MonkeyPatch.context() as patches:
            patches.setattr(threading, "excepthook", on_thread_error)
            self._watch_tasks(patches)
            self._watch_callbacks(patches)
            self._watch_futures(patches)
            yield

    def _watch_tasks(self, patches: pytest.MonkeyPatch) -> None:
        def on_end(task: asyncio.Future[Any]) -> None:
            # Tests usually cancel their workers at the end. That does nothing to a dead worker,
            # except that its exception would count as read.
            task.cancel = lambda msg=None: False  # type: ignore[method-assign]
            self._ended_tasks.append(task)

        def watched(method: Callable[..., asyncio.Future[Any]]) -> Callable[..., Any]:
            def start(*args: Any, **options: Any) -> asyncio.Future[Any]:
                task = method(*args, **options)
                task.add_done_callback(on_end)
                return task

            return start

        loop_class = asyncio.BaseEventLoop
        patches.setattr(loop_class, "create_task", watched(loop_class.create_task))
        patches.setattr(loop_class, "run_in_executor", watched(loop_class.run_in_executor))

    def _watch_callbacks(self, patches: pytest.MonkeyPatch) -> None:
        log = asyncio.BaseEventLoop.call_exception_handler

        def on_loop_error(loop: asyncio.BaseEventLoop, context: dict[str, Any]) -> None:
            if "handle" in context and "exception" in context:
                self._uncaught.append(context["exception"])
            log(loop, context)

        patches.setattr(asyncio.BaseEventLoop, "call_exception_handler", on_loop_error)

    def _watch_futures(self, patches: pytest.MonkeyPatch) -> None:
        submit = ThreadPoolExecutor.submit

        def submit_watched(*args: Any, **options: Any) -> Future[Any]:
            future = submit(*args, **options)
            self._unread_futures[future] = None
            return future

        def noting_reads(method: Callable[..., Any]) -> Callable[..., Any]:
            def read(future: Future[Any], timeout: float | None = None) -> Any:
                __tracebackhide__ = True
                self._unread_futures.pop(future, None)
                return method(future, timeout)

            return read

        patches.setattr(ThreadPoolExecutor, "submit", submit_watched)
        patches.setattr(Future, "result", noting_reads(Future.result))
        patches.setattr(Future, "exception", noting_reads(Future.exception))
