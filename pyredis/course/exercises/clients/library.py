"""The module ``lab``, through which a student's client reaches the network, and knows the time.

Each ``await`` suspends the client, and hands a *request* of plain values to ``host.py``. The
host carries it out, in virtual or in real time, and resumes the client with the result. So the
client does no I/O itself, and needs neither threads nor an event loop.

The host may be in another process, so a request is a tuple of built-in values:

    ("send", server, commands, timeout_s)   its value is the list of replies
    ("sleep", seconds)
    ("load", key)                           its value is what was stored, or None
    ("store", key, value)
    ("return", result)                      the student's function has ended

The result is ("ok", value), ("timeout", reason) or ("lost", reason).

This file is not imported: its text is executed in the student's process, once for each client.
It can therefore use only the standard library.
"""

import random
import types
from collections.abc import Coroutine, Generator, Sequence
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:

    def fresh_submission() -> dict[str, Any]:
        """Execute the student's file, and return its globals. ``LocalModule`` supplies this."""


_Request = tuple[object, ...]
_Result = tuple[str, Any]

name = ""
"""The name of this client. No other client has it."""
servers: list[str] = []
"""The addresses from the client's configuration, each as ``host:port``."""

_submission: dict[str, Any] = {}  # the globals of the student's file
_now_s = 0.0
_running: Coroutine[Any, Any, Any] | None = None  # the latest call of a student's function


class ReplyError(Exception):
    """An error reply. ``str(error)`` is its text, such as ``MOVED 7 10.0.0.2:6379``."""


async def send(server: str, *command: object, timeout: float = 0.2) -> Any:
    """Send a command, and return the reply: a str, an int, None, or a list of these.

    Raises ReplyError, or what ``pipeline`` raises.
    """
    (reply,) = await pipeline(server, [command], timeout=timeout)
    if isinstance(reply, ReplyError):
        raise reply
    return reply


async def pipeline(
    server: str, commands: Sequence[Sequence[object]], timeout: float = 0.2
) -> list[Any]:
    """Send commands in one round trip, and return their replies; error replies are ReplyErrors.

    The client has one connection to each server, which the first command opens. It is replaced only
    after one of these exceptions, both of which are an OSError:

    Raises:
        TimeoutError: The replies did not arrive within ``timeout`` seconds.
        ConnectionError: The connection was refused, or has been lost since it was opened.
    """
    if not isinstance(server, str) or not server.rpartition(":")[2].isdecimal():
        raise ValueError(f"a server is a string of the form 'host:port', not {server!r}")
    if not commands or not all(each and isinstance(each, list | tuple) for each in commands):
        raise ValueError("a command is a list of words, such as ['GET', 'key']")
    encoded = [[_encoded(word) for word in each] for each in commands]
    replies = await _request("send", server, encoded, float(timeout))
    return [_decoded(reply) for reply in replies]


async def sleep(seconds: float) -> None:
    """Wait for at least a millisecond."""
    await _request("sleep", float(seconds))


def now() -> float:
    """Return this client's monotonic clock, in seconds. Each client's clock has its own origin."""
    return _now_s


async def load(key: str) -> Any:
    """Return a key's value in the database, or None. Only the exercise on caches has a database."""
    return await _request("load", key)


async def store(key: str, value: str) -> None:
    """Write a key's value to the database."""
    await _request("store", key, value)


def _encoded(word: object) -> bytes:
    if not isinstance(word, str | bytes | int | float):
        raise TypeError(f"a command consists of strings and numbers, but one word is {word!r}")
    return word if isinstance(word, bytes) else str(word).encode("utf-8", "surrogateescape")


def _decoded(reply: Any) -> Any:
    if isinstance(reply, bytes):
        return reply.decode("utf-8", "surrogateescape")
    if isinstance(reply, tuple):  # The host wraps the text of an error reply in a tuple.
        return ReplyError(*reply)
    return [*map(_decoded, reply)] if isinstance(reply, list) else reply


@types.coroutine
def _request(*request: object) -> Generator[_Request, _Result, Any]:
    """Suspend the caller until the host has carried out a request, and return its value."""
    result = yield request
    match result:
        case ("ok", value):
            return value
        case ("timeout", reason):
            raise TimeoutError(reason)
        case ("lost", reason):
            raise ConnectionError(reason)
    raise AssertionError(f"the host has sent the unknown result {result!r}")


# The host calls these. ``begin`` and ``resume`` return the next request.


def restart() -> None:
    """Execute the student's file anew, so that no variable survives from an earlier run."""
    global _submission
    random.seed(name)
    _submission = fresh_submission()


def begin(now_s: float, function: str, arguments: Sequence[object]) -> object:
    """Call one of the student's functions."""
    global _running
    found = _submission.get(function)
    started = found(*arguments) if callable(found) else None
    if not isinstance(started, types.CoroutineType):
        raise TypeError(f"the file must define {function} with 'async def'")
    _running = started
    return _advance(started, now_s, None)


def resume(now_s: float, result: _Result) -> object:
    """Continue the running function with the result of its last request."""
    assert _running is not None
    return _advance(_running, now_s, result)


def _advance(coroutine: Coroutine[Any, Any, Any], now_s: float, result: object) -> object:
    """Run a coroutine up to its next request. A monitor's tasks also run through this."""
    global _now_s
    _now_s = now_s
    random.seed(now_s)  # a run can be repeated, also if several clients share this interpreter
    try:
        return coroutine.send(result)
    except StopIteration as stop:
        if isinstance(stop.value, types.CoroutineType):
            stop.value.close()
            raise TypeError(f"the result of {stop.value.__name__} lacks an 'await'") from None
        return "return", stop.value
    except RuntimeError as error:
        if _is_missing_loop(error):
            error.args = ("asyncio does not work in simulated time; use lab.sleep and lab.send",)
        raise


def _is_missing_loop(error: RuntimeError) -> bool:
    """Return whether asyncio has found no event loop. It has no type of exception for that."""
    return "event loop" in str(error)
