"""A finalizer may send commands, wherever and whenever the garbage collector runs it."""

import gc
import queue
import subprocess
import sys
from collections.abc import Callable
from unittest import mock

import pytest
import redis
from redis.retry import Retry

from pyredis.base.starting import importing
from pyredis.testing import FakeRedis, Server, runtime

AT_EXIT = """
import atexit, gc
atexit.register(lambda: print("handler", client.ping()))

import redis
from pyredis.testing import Server

class Holder:
    def __init__(self, name):
        self.name, self.client, self.cycle = name, client, self

    def __del__(self, error=redis.ConnectionError):
        try:
            print(self.name, self.client.ping())
        except (error, LookupError):  # Python may already lack the codec for host names
            print(self.name, "refused")

server = Server()
client = server.client(socket_timeout=None)
gc.disable()
Holder("garbage")
kept = Holder("global")
"""


class Garbage:
    """An object that only the cyclic collector frees."""

    def __init__(self, finalize: Callable[[], object]) -> None:
        self.finalize = finalize
        self.cycle = self

    def __del__(self) -> None:
        self.finalize()


def test_the_threads_swap_roles_for_a_finalizer(
    pyredis_server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    listener = pyredis_server._runtime.listener
    selector = listener._selector
    client = pyredis_server.client(retry=None, socket_timeout=None)
    seen = queue.Queue()

    def collect_and_select(timeout_s: float) -> list:
        if timeout_s:  # otherwise the caller holds the lock, under which no collection starts
            monkeypatch.undo()
            Garbage(lambda: seen.put((client.ping(), listener._is_serving())))
            gc.collect(1)
        return type(selector).select(selector, timeout_s)

    monkeypatch.setattr(selector, "select", collect_and_select)
    assert seen.get(timeout=60) == (True, False)


@pytest.mark.parametrize(
    "action",
    [
        pytest.param(lambda server: server.client().xadd("stream", {"a": 1}), id="port"),
        pytest.param(lambda server: FakeRedis(server=server).blpop("jobs", 0.01), id="waiting"),
        # A collection starts some time after the allocation that causes it.
        pytest.param(
            lambda server: [FakeRedis(server=server).ping() for _ in range(100)], id="replies"
        ),
        pytest.param(lambda server: server.restart(), id="restart"),
    ],
)
def test_no_collection_starts_under_the_lock(
    pyredis_server: Server, action: Callable[[Server], object]
) -> None:
    lock = pyredis_server._runtime.lock
    was_held = set()

    def on_collection(phase: str, info: object) -> None:
        was_held.add(lock.bare._is_owned())

    with lock:
        usual_threshold = runtime._threshold[0]
        runtime._threshold[0] = 1  # without the lock, nearly every allocation starts a collection
    gc.callbacks.append(on_collection)
    try:
        action(pyredis_server)
    finally:
        gc.callbacks.remove(on_collection)
        with lock:
            runtime._threshold[0] = usual_threshold
    assert True not in was_held


def test_no_collection_starts_in_the_guard_of_imports(monkeypatch: pytest.MonkeyPatch) -> None:
    was_enabled = []
    guard = mock.MagicMock()
    guard.__enter__ = guard.__exit__ = lambda *arguments: was_enabled.append(gc.isenabled())
    monkeypatch.setattr("pyredis.base.starting.guards", [lambda: guard])
    with importing():
        pass
    assert was_enabled == [False, False]


def test_a_closed_server_leaves_no_callback_in_the_collector() -> None:
    before = list(gc.callbacks)
    Server().close()
    assert gc.callbacks == before


def test_the_client_of_a_closed_server_does_not_retry() -> None:
    class Forbidden(redis.backoff.NoBackoff):
        def compute(self, failures: int) -> float:
            pytest.fail("The client tries again.")

    with Server() as server:
        client = server.client(retry=Retry(Forbidden(), 3))
        client.ping()
    with pytest.raises(redis.ConnectionError):
        client.ping()


@pytest.mark.slow
def test_python_exits_although_finalizers_need_the_server() -> None:
    output = subprocess.check_output([sys.executable, "-uc", AT_EXIT], text=True, timeout=60)
    assert output.splitlines() == ["garbage True", "handler True", "global refused"]
