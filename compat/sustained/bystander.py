"""A bystander: a client that takes no part in a load, and notes how long it has to wait.

It runs in a process of its own. As a thread, it would also wait for the threads of the load.
"""

import multiprocessing
import time
from concurrent.futures import ThreadPoolExecutor
from threading import Event
from typing import TYPE_CHECKING, Final, Self

from compat.sustained.load import TAG
from compat.sustained.verdict import Waits
from pyredis.protocol.client.blocking import Client, Target

if TYPE_CHECKING:
    from multiprocessing.connection import Connection as Pipe

_BLPOP_S: Final = 0.1
_INTERVAL_S: Final = 0.02
_REPLY_S: Final = 120


class Bystander:
    """Repeats PING on one connection, and BLPOP of an empty list on another, during a block."""

    def __init__(self, target: Target) -> None:
        context = multiprocessing.get_context("spawn")  # A process with threads must not fork.
        self._pipe, self._child_pipe = context.Pipe()
        self._process = context.Process(target=_run, args=(target, self._child_pipe))

    def __enter__(self) -> Self:
        self._process.start()
        self._child_pipe.close()
        self._pipe.recv()  # It has connected.
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._process.join()
        self._pipe.close()

    def finish(self) -> Waits:
        """Await the last replies, and return the longest waits.

        Raises EOFError or OSError if the bystander has failed, as by losing a connection.
        """
        self._pipe.send("finish")
        waits: Waits = self._pipe.recv()
        return waits


def _run(target: Target, parent: Pipe) -> None:
    stop = Event()
    with (
        Client(target, _REPLY_S) as pinger,
        Client(target, _REPLY_S) as consumer,
        ThreadPoolExecutor(2) as pool,
    ):
        try:
            ping = pool.submit(_longest_s, pinger, stop, "PING")
            pop = pool.submit(_longest_s, consumer, stop, "BLPOP", TAG + b"empty", _BLPOP_S)
            parent.send("connected")
            parent.recv()
        finally:
            stop.set()
    parent.send(Waits(ping.result(), max(0, pop.result() - _BLPOP_S)))


def _longest_s(client: Client, stop: Event, *command: object) -> float:
    """Repeat a command until ``stop`` is set, and return the longest time for a reply."""
    longest_s = 0.0
    while True:
        sent_s = time.monotonic()
        client.request(*command)  # An error reply, as after a failover, is no wait.
        longest_s = max(longest_s, time.monotonic() - sent_s)
        if stop.wait(_INTERVAL_S):
            return longest_s
