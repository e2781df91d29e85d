"""The program that valgrind runs: ``harness.py server ARGUMENTS`` or ``harness.py tests``.

The work of a process must not depend on the speed of the machine, or on chance. So its clocks move
only on request, and its random numbers have a fixed seed. This file runs with any version of
pyredis, and uses only its public names.

Standard input is a socket. On it, ``processes.py`` sends the name of a function in ``_REQUESTS``,
and receives its result. A server is busy with its event loop, so it also needs SIGUSR2.
"""

import gc
import os
import random
import runpy
import signal
import socket
import sys
import time
from functools import partial
from typing import Any, Final

TESTS: Final = 20  # the number of tests that one request runs

_SECOND_NS: Final = 10**9
_clocks_ns: dict[int, int] = {}  # by the ID of the clock


def _make_repeatable() -> None:
    """Replace the clocks that the engine reads, and the source of random bytes."""
    # The wall clock is in the past, so keys from a primary with a real clock have not expired here.
    _clocks_ns[time.CLOCK_REALTIME] = 1_700_000_000 * _SECOND_NS
    _clocks_ns[time.CLOCK_MONOTONIC] = 1_000_000 * _SECOND_NS
    # A function in Python would cost more than the real clock; these calls stay in C.
    time.clock_gettime_ns = _clocks_ns.get
    time.time_ns = partial(_clocks_ns.get, time.CLOCK_REALTIME)
    time.monotonic_ns = partial(_clocks_ns.get, time.CLOCK_MONOTONIC)
    time.perf_counter_ns = time.monotonic_ns
    os.urandom = random.Random(1).randbytes


def advance_clocks() -> None:
    """Let one second pass."""
    for clock in _clocks_ns:
        _clocks_ns[clock] += _SECOND_NS


def collect_garbage() -> None:
    """Reset the garbage collector, so that a row does not pay for the objects of earlier ones."""
    gc.collect()
    gc.freeze()


def write_count() -> int:
    """Have valgrind write the count so far to a file, and return the process ID in its name.

    Cachegrind writes its count only when a process exits. A child inherits the count of its parent,
    so one that exits at once reveals it.
    """
    child = os.fork()
    if child == 0:
        os._exit(0)
    os.waitpid(child, 0)
    return child


def find_foreign_module() -> str | None:
    """Return the file of a module of pyredis that belongs to another version, if there is one.

    An editable installation supplies every package that this version lacks.
    """
    for name, module in list(sys.modules.items()):
        if name.partition(".")[0] == "pyredis":
            path = module.__file__
            if path and not path.startswith(os.environ["PYTHONPATH"]):
                return path
    return None


# The work of a process that runs tests


def use_first_fake() -> None:
    """Import ``pyredis.testing``, and send the first command to a server in this process."""
    from pyredis.testing import FakeRedis

    FakeRedis().set("key", "value")


def run_tests_with_fakes() -> None:
    """Run tests that each have a new ``FakeServer``."""
    from pyredis.testing import FakeRedis, FakeServer

    for number in range(TESTS):
        _ten_commands(FakeRedis(server=FakeServer()), number)


def run_tests_with_servers() -> None:
    """Run tests that each have a new ``Server``, which listens on a port."""
    from pyredis.testing import Server

    for number in range(TESTS):
        with Server(seed=1) as server:
            _ten_commands(server.client(), number)


def _ten_commands(client: Any, number: int) -> None:
    client.set("a", "x" * 100, ex=60)
    client.hset("h", mapping={"a": 1, "b": 2})
    client.rpush("l", *range(20))
    client.zadd("z", {"a": 1, "b": 2})
    assert client.get("a")
    assert client.hgetall("h")
    assert client.lrange("l", 0, -1)
    assert client.zrange("z", 0, -1, withscores=True)
    assert client.pipeline().incr("c").expire("c", 5).execute() == [1, True]
    if number % 10 == 9:
        with client.lock("lock", timeout=5):
            pass


_REQUESTS: Final = {
    function.__name__: function
    for function in (
        advance_clocks,
        collect_garbage,
        write_count,
        find_foreign_module,
        use_first_fake,
        run_tests_with_fakes,
        run_tests_with_servers,
    )
}


def _answer(channel: socket.socket) -> None:
    """Wait for a request, and carry it out. Exit if the other side has gone."""
    name = channel.recv(1024).decode()
    if not name:
        sys.exit()
    result = _REQUESTS[name]()
    channel.send(repr(result).encode())


def main() -> None:
    """Run a server, or else wait for requests to run tests."""
    _make_repeatable()
    channel = socket.socket(fileno=sys.stdin.fileno())
    if sys.argv.pop(1) == "server":
        signal.signal(signal.SIGUSR2, lambda *_: _answer(channel))
        runpy.run_module("pyredis", run_name="__main__")
    else:
        import redis.asyncio  # noqa: F401  (A program pays for this import with any server.)

        while True:
            _answer(channel)


if __name__ == "__main__":
    main()
