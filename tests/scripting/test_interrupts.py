"""Ctrl-C while a script runs in the caller's process: it is raised, and the engine stays usable."""

import pytest

from pyredis.base.interfaces.system import ManualClock
from tests.support import EngineClient, Listener, new_client

LOOP = "while true do end"
CALLS = "while true do redis.pcall('GET', 'k') end"
SCRIPTS = [
    LOOP,
    CALLS,
    f"while true do pcall(function() {LOOP} end) end",
    f"while true do pcall(function() {CALLS} end) end",
    f"while true do pcall(setmetatable({{}}, {{__call = function() {LOOP} end}})) end",
    f"while true do xpcall(error, function() {LOOP} end) end",
    f"while true do coroutine.resume(coroutine.create(function() {LOOP} end)) end",
    f"while true do pcall(coroutine.wrap(function() {CALLS} end)) end",
]


class InterruptedClock(ManualClock):
    """A clock that raises KeyboardInterrupt on one read, as Python's SIGINT handler would."""

    readings_left = 0

    def monotonic_ns(self) -> int:
        self.readings_left -= 1
        if self.readings_left == 0:
            raise KeyboardInterrupt
        return super().monotonic_ns()


@pytest.fixture
def client(monkeypatch: pytest.MonkeyPatch) -> EngineClient:
    monkeypatch.setattr("tests.support.ManualClock", InterruptedClock)
    return new_client()


def interrupt(client: EngineClient, *request: object) -> None:
    client.clock.readings_left = 50  # type: ignore[attr-defined]
    with pytest.raises(KeyboardInterrupt):
        client.send(*request)
    assert client.replies() == []
    assert client("EVAL", "return redis.call('ECHO', 'alive')", 0) == b"alive"
    assert client.another()("PING") == b"PONG"
    assert client.engine.stats.unexpected_errors == 0


@pytest.mark.parametrize("script", SCRIPTS)
def test_a_script_cannot_catch_an_interrupt(client: EngineClient, script: str) -> None:
    interrupt(client, "EVAL", script, 0)


def test_a_function_and_its_library_can_be_interrupted(client: EngineClient) -> None:
    interrupt(client, "FUNCTION", "LOAD", f"#!lua name=l\n{LOOP}")
    library = f"#!lua name=l\nredis.register_function('f', function() {LOOP} end)"
    assert client("FUNCTION", "LOAD", library) == b"l"
    interrupt(client, "FCALL", "f", 0)


def test_writes_before_the_interrupt_are_propagated(client: EngineClient) -> None:
    propagated: list[tuple[int, tuple[bytes, ...]]] = []
    client.engine.feeds.append(Listener(propagated.extend))
    client.engine.update_observers()
    client("MULTI")
    client("EVAL", f"redis.call('SET', 'k', 'v') {LOOP}", 0)
    interrupt(client, "EXEC")
    assert client("GET", "k") == b"v"
    assert propagated == [(0, (b"SET", b"k", b"v"))]
