"""What the module ``lab`` offers to a monitor, in addition to ``clients/library.py``.

This file is not imported: its text follows that file's, in the student's process. A monitor can
have several *tasks*, each a coroutine. They take turns only where one of them has an ``await``.
A call from the host may cross to another process, so each one runs all tasks that are ready.
"""

import atexit
import contextlib
import inspect
import json
from collections import deque
from collections.abc import Coroutine
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from pyredis.course.exercises.clients.library import (
        ReplyError,
        _advance,
        _request,
        _submission,
        restart,
        servers,
    )

    _now_s: float
    name: str

peers: list[str] = []
"""The names of the other monitors."""

_tasks: list[Coroutine[Any, Any, Any] | None] = []  # by number; None once it has returned
_ready: deque[tuple[int, object]] = deque()  # a task's number, and the result that it awaits
_requests: list[tuple[int, object]] = []  # for the host: a task's number, and its request
_current = 0  # the number of the task that is running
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
    """Run a coroutine as a new task, as ``asyncio.create_task`` would."""
    if not isinstance(coroutine, Coroutine):
        raise TypeError("lab.start takes the result of calling an 'async def' function")
    _ready.append((len(_tasks), None))
    _tasks.append(coroutine)


async def gather(*coroutines: Coroutine[Any, Any, Any]) -> list[Any]:
    """Run coroutines concurrently. Return the result of each, or its OSError or ReplyError."""
    results: dict[int, Any] = {}
    caller = _current

    async def run(number: int, coroutine: Coroutine[Any, Any, Any]) -> None:
        try:
            results[number] = await coroutine
        except (OSError, ReplyError) as error:
            results[number] = error
        if len(results) == len(coroutines):
            _ready.append((caller, ("ok", None)))

    for number, coroutine in enumerate(coroutines):
        start(run(number, coroutine))
    if coroutines:
        await _request("join")
    return [results[number] for number in range(len(results))]


async def _answer(connection: int, sender: str, message: str) -> None:
    answer = await _function("on_message")(sender, json.loads(message))
    _requests.append((_current, ("answer", connection, json.dumps(answer))))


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


def _run_ready_tasks(now_s: float) -> object:
    """Run the tasks until all wait. Return their new requests, and what the monitor shows."""
    global _current
    _requests.clear()
    while _ready:
        _current, result = _ready.popleft()
        task = _tasks[_current]
        assert task is not None
        match _advance(task, now_s, result):
            case ("return", _):
                _tasks[_current] = None
            case ("join",):
                pass  # The last task of its ``gather`` makes it ready again.
            case request:
                _requests.append((_current, request))
    return _requests, _announced, _shown


# The host calls these. Each returns the result of ``_run_ready_tasks``.


def boot(now_s: float, own_name: str, others: list[str]) -> object:
    """Begin a new process, whose first task is the student's function ``monitor``."""
    global _now_s, name
    _stop()
    _ready.clear()
    _now_s = now_s  # The file may read the clock while it is executed.
    name = own_name
    peers[:] = others
    announce(None)
    show()
    restart()
    start(_function("monitor")())
    return _run_ready_tasks(now_s)


def receive(now_s: float, connection: int, sender: str, message: str) -> object:
    """Start a task that answers a peer."""
    start(_answer(connection, sender, message))
    return _run_ready_tasks(now_s)


def step(now_s: float, number: int, result: object) -> object:
    """Continue a task with the result of its request."""
    _ready.append((number, result))
    return _run_ready_tasks(now_s)
