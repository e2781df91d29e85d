"""Loads the dataset at startup in slices, so that the event loop keeps running.

The server is already listening: clients get LOADING, and tools can follow the progress in INFO.
"""

import asyncio
import gc
from collections.abc import Callable
from typing import TYPE_CHECKING

from pyredis.base.bug_log import BUG_REPORT, traceback_lines
from pyredis.persistence.aof.loading import AofError
from pyredis.persistence.loading import LoadError

if TYPE_CHECKING:
    from pyredis.engine.engine import LogFn
    from pyredis.node.node import DataNode
    from pyredis.server.net.server import Server


def load_data(
    loop: asyncio.AbstractEventLoop,
    server: Server,
    node: DataNode,
    log: LogFn,
    on_ready: Callable[[], None],
) -> None:
    """Start loading the AOF or RDB file, if any, followed by ``on_ready``.

    If loading fails, the server exits with status 1.
    """
    engine, loader = node.engine, node.loader

    def begin() -> None:
        engine.begin_batch()
        try:
            found = loader.begin_loading()
        except Exception as error:
            fail(error)
            return
        if not found:
            on_ready()
            return
        loop.call_soon(load_next_slice)

    def load_next_slice() -> None:
        if loader.loading is None or engine.exit_status is not None:
            return
        engine.begin_batch()
        try:
            pause_s = loader.load_slice()
        except Exception as error:
            fail(error)
            return
        server.wake()
        if pause_s is None:
            gc.collect(1)
            gc.freeze()  # exclude the loaded data from garbage collection
            on_ready()
        elif pause_s:
            loop.call_later(pause_s, load_next_slice)
        else:
            loop.call_soon(load_next_slice)

    def fail(error: Exception) -> None:
        """Log the error and exit: a server that cannot load its data must not start empty."""
        _log_failure(log, error, hides_data=engine.config.hide_user_data_from_log)
        engine.jobs.end(1)
        server.wake()

    # Loading begins at once. If it began in a later turn of the loop, clients would find an empty
    # server until then.
    begin()


def _log_failure(log: LogFn, error: Exception, *, hides_data: bool) -> None:
    if isinstance(error, LoadError):
        lines = str(error).split("\n")
    else:
        lines = [f"{BUG_REPORT} loading failed", *traceback_lines(hides_data, error)]
    for line in lines:
        log("warning", line)
    if not isinstance(error, AofError):
        log("warning", "Terminating server after rdb file reading failure.")
        log("warning", "Fatal error loading the DB, check server logs. Exiting.")
