"""A command works on its own client's database, however it comes to run and whoever ran before."""

from itertools import product

import pytest

from tests.engine.helpers import Recorder
from tests.support import EngineClient, NullArray
from tests.support.lines import connect, encode, pipeline, run
from tests.support.observe import Observer

PUSH = "RPUSH k v"
POPPED = [b"k", b"v"]
WRITES = {"SADD k v": "SADD k v", "SPOP k": "SREM k v"}
"""A request that is propagated as it is, and one that is replaced."""


def observe_commands(client: EngineClient) -> Observer:
    """Return an observer without notifications, since they change the path that a write takes."""
    observer = Observer(client)
    run(client, "CONFIG SET notify-keyspace-events ''")
    return observer


def as_script(line: str) -> str:
    return f"EVAL 'return redis.call(unpack(ARGV))' 0 {line}"


WAYS = {
    "alone": encode,
    "inline": lambda line: line.encode() + b"\r\n",
    "in a pipeline": lambda line: encode("SELECT 3", "SELECT 7", line, "PING"),
    "without a reply": lambda line: encode("CLIENT REPLY SKIP", line),
    "on a watched key": lambda line: encode("WATCH k", line),
    "in a transaction": lambda line: encode("SELECT 3", "MULTI", "SELECT 7", line, "EXEC"),
    "in a script": lambda line: encode(as_script(line)),
    "after a script's SELECT": lambda line: encode(as_script("SELECT 3"), line),
    "after a pause": lambda line: encode("CLIENT PAUSE 10 WRITE", line),
    "after a timeout": lambda line: encode("BLPOP nothing 0.01", line),
}


@pytest.mark.parametrize("way", WAYS)
def test_a_write_runs_and_is_propagated_once_in_the_selected_database(
    client: EngineClient, way: str
) -> None:
    observer = observe_commands(client)
    writer = connect(client, "SELECT 7")
    # Only the second use of a command can take the hot path.
    for request, propagated in [*WRITES.items()] * 2:
        assert run(client, "DBSIZE") == 0
        writer.raw(WAYS[way](request))
        assert run(client, "DBSIZE") == 0
        client.tick(11)
        assert observer.propagated() == [f"7:{propagated}"]


def test_a_transaction_propagates_each_write_in_its_own_database(client: EngineClient) -> None:
    observer = observe_commands(client)
    for _ in range(2):
        run(client, "MULTI", "SELECT 1", PUSH, "SELECT 2", PUSH, "SELECT 1", PUSH, "EXEC")
        assert observer.propagated() == ["1:MULTI", f"1:{PUSH}", f"2:{PUSH}", f"1:{PUSH}", "1:EXEC"]


UNITS = {
    "a write": (["INCR n"], ["INCR n"]),
    "a read": (["GET n"], []),
    "a failed write": (["INCRBY n x"], []),
    "a replacement": (["INCRBYFLOAT f 0"], ["SET f 0 KEEPTTL"]),
    "an expiry": (["GET expired"], ["DEL expired"]),
    "an expiry in a scan": (["SCAN 0"], ["DEL expired"]),
    "a transaction": (["MULTI", PUSH, PUSH, "EXEC"], ["MULTI", PUSH, PUSH, "EXEC"]),
    "a watched write": (["WATCH n", "INCR n", "UNWATCH"], ["INCR n"]),
    "a local write": (['EVAL "redis.set_repl(0) redis.call(unpack(ARGV))" 0 INCR n'], []),
}
"""Requests, and what the replicas get of them if the key named expired has just expired."""


def test_what_a_request_propagates_does_not_depend_on_the_one_before(client: EngineClient) -> None:
    observer = observe_commands(client)
    writers = {index: connect(client, f"SELECT {index}") for index in (1, 2)}
    for pair in product(UNITS, repeat=2):
        for writer in writers.values():
            run(writer, "SET expired v PX 1")
        client.clock.advance(2)
        observer.propagated()
        for index, name in zip(writers, pair, strict=True):
            requests, commands = UNITS[name]
            pipeline(writers[index], *requests)
            assert observer.propagated() == [f"{index}:{each}" for each in commands], pair


def test_a_write_before_an_incomplete_request_is_propagated_alone(client: EngineClient) -> None:
    recorder = Recorder()
    client.engine.feeds.append(recorder)
    client.engine.update_observers()
    wire = encode(PUSH, PUSH)
    for _ in range(2):
        client.raw(wire[:-3])
        client.raw(wire[-3:])
    assert recorder.wire == wire * 2


def test_a_push_wakes_only_the_clients_of_its_database(client: EngineClient) -> None:
    first, second = connect(client, "SELECT 1"), connect(client, "SELECT 2")
    assert pipeline(first, "BLPOP k 0") == pipeline(second, "BLPOP k 0") == []
    run(client, PUSH, "SELECT 2", PUSH)
    assert (first.replies(), second.replies()) == ([], [POPPED])


@pytest.mark.parametrize("transfer", ["MOVE k 7", "SWAPDB 3 7", "SWAPDB 7 3"])
def test_a_woken_client_and_its_waker_each_go_on_in_their_own_database(
    client: EngineClient, transfer: str
) -> None:
    waiter = connect(client, "SELECT 7")
    pipeline(waiter, "BLPOP k 0", "INCR waiter")
    run(client, "SELECT 3", PUSH)
    observer = observe_commands(client)
    pipeline(client, transfer, "INCR waker")
    assert waiter.replies() == [POPPED, 1]
    assert observer.propagated() == [f"3:{transfer}", "7:LPOP k", "3:INCR waker", "7:INCR waiter"]


@pytest.mark.parametrize("change", ["FLUSHDB", "FLUSHALL", "SWAPDB 7 3"])
def test_waiting_and_watching_outlast_a_change_of_the_whole_database(
    client: EngineClient, change: str
) -> None:
    waiter, watcher = connect(client, "SELECT 7"), connect(client, "SELECT 7", "WATCH k", "MULTI")
    pipeline(waiter, "BLPOP k 0")
    run(client, "SELECT 7", "SET other v", change, PUSH)
    assert waiter.replies() == [POPPED]
    assert isinstance(watcher("EXEC"), NullArray)


@pytest.mark.parametrize("index", [1, 2])
def test_one_name_can_be_watched_in_two_databases(client: EngineClient, index: int) -> None:
    run(client, "SELECT 1", "WATCH k", "SELECT 2", "WATCH k", "SELECT 0")
    connect(client, f"SELECT {index}", PUSH)
    assert isinstance(run(client, "MULTI", "EXEC"), NullArray)


def test_exec_notices_that_a_watched_key_of_another_database_has_expired(
    client: EngineClient,
) -> None:
    run(client, "SELECT 1", "SET k v PX 10", "WATCH k", "SELECT 0")
    client.clock.advance(11)
    assert isinstance(run(client, "MULTI", "EXEC"), NullArray)


def test_the_last_database_is_number_15(client: EngineClient) -> None:
    for command in ("SELECT {}", "SWAPDB 0 {}", "SWAPDB {} 0", "MOVE k {}", "COPY k k DB {}"):
        run(client, "SELECT 0", command.format(15))
        refusals = pipeline(client, command.format(16), command.format(-1))
        assert refusals == [b"ERR DB index is out of range"] * 2


@pytest.mark.parametrize("key", ["lost", "loaded"])
def test_loading_other_data_is_a_change_for_watchers_and_caches(
    client: EngineClient, key: str
) -> None:
    run(client, "SELECT 7", "SET lost v")
    watcher = connect(client, "SELECT 7", f"WATCH {key}", "MULTI")
    reader = connect(client, "HELLO 3", "CLIENT TRACKING ON")
    with client.engine.replacing_data():
        client.engine.ks.dbs[7].adopt({b"loaded": b"v"}, {})
    assert isinstance(watcher("EXEC"), NullArray)
    assert reader.replies() == [[b"invalidate", None]]
