"""What the module ``lab`` offers to a monitor, in addition to ``clients/library.py``.

This file is not imported: its text follows that file's, beside the student's file. A monitor can
have several *tasks*, each a coroutine. They take turns only where one of them has an ``await``.
"""

import atexit
import contextlib
import inspect
import json
from collections.abc import Coroutine
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from pyredis.lab.exercises.clients.library import (
        _advance,
        _request,
        _submission,
        restart,
        servers,
    )

peers: list[str] = []
"""The names of the other monitors."""

_tasks: list[Coroutine[Any, Any, Any] | None] = []  # by number; None once it has returned
_announced: str | None = None
_shown: list[str] = []


async def ask(peer: str, message: object, timeout: float = 0.2) -> Any:
    """Send a peer a message, and return what its ``on_message`` returns. Both travel as JSON.

    Raises TimeoutError or ConnectionError. The peer may have handled the message all the same.
    """
    if peer not in peers:
        raise ValueError(f"{peer!r} is not one of lab.peers")
    return json.loads(await _request("ask", peer, json.dumps(message), float(timeout)))


def announce(server: str | None) -> None:
    """From now on, send the clients that ask this monitor to a server, or to none."""
    global _announced
    if server is not None and server not in servers:
        raise ValueError(f"{server!r} is not one of lab.servers")
    _announced = server


def show(**values: object) -> None:
    """Draw these values on the monitor's card, in place of the earlier ones."""
    _shown[:] = [f"{key} {value}" for key, value in values.items()]


def start(coroutine: Coroutine[Any, Any, Any]) -> None:
    """Run a coroutine beside the others, as ``asyncio.create_task`` would."""
    if not isinstance(coroutine, Coroutine):
        raise TypeError("lab.start takes the result of calling an 'async def' function")
    _tasks.append(coroutine)


async def gather(*coroutines: Coroutine[Any, Any, Any]) -> list[Any]:
    """Run coroutines side by side. Return the result of each, or the OSError that it raised."""
    results: dict[int, Any] = {}

    async def run(number: int, coroutine: Coroutine[Any, Any, Any]) -> None:
        try:
            results[number] = await coroutine
        except OSError as error:
            results[number] = error

    for number, coroutine in enumerate(coroutines):
        start(run(number, coroutine))
    while len(results) < len(coroutines):
        await _request("sleep", 0.02)
    return [results[number] for number in range(len(results))]


async def _answer(sender: str, message: str) -> str:
    return json.dumps(await _function("on_message")(sender, json.loads(message)))


def _function(name: str) -> Any:
    function = _submission.get(name)
    if not inspect.iscoroutinefunction(function):
        raise TypeError(f"the file must define {name} with 'async def'")
    return function


@atexit.register
def _stop() -> None:
    """Close all tasks. If that were left to the interpreter's exit, ``lab`` would be gone."""
    while _tasks:
        if task := _tasks.pop():
            with contextlib.suppress(Exception):
                task.close()


# The host calls these.


def boot(others: list[str]) -> None:
    """Begin a new process, whose task 0 is the student's function ``monitor``."""
    _stop()
    peers[:] = others
    announce(None)
    show()
    restart()
    start(_function("monitor")())


def receive(sender: str, message: str) -> int:
    """Add a task that answers a peer, and return its number."""
    start(_answer(sender, message))
    return len(_tasks) - 1


def step(now_s: float, number: int, result: object) -> object:
    """Continue a task. Return its next request, the number of tasks, and what the monitor shows."""
    task = _tasks[number]
    assert task is not None
    request = _advance(task, now_s, result)
    if isinstance(request, tuple) and request[0] == "return":
        _tasks[number] = None
    return request, len(_tasks), _announced, _shown
