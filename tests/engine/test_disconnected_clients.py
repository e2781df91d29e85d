"""A disconnected client or replica is freed immediately, without a garbage collection."""

import gc
from collections.abc import Callable, Iterator

import pytest

from pyredis.engine.sessions.session import Session
from tests.support import EngineClient, new_client
from tests.support.group import Group


@pytest.fixture(autouse=True)
def no_collection() -> Iterator[None]:
    """Disable garbage collection, including the server's own full collections."""
    gc.collect()
    gc.disable()
    yield
    gc.enable()


def is_kept(number: int, engine: object) -> bool:
    """Return whether the session with that ID is still in memory."""
    return any(
        type(each) is Session and each.id == number and each.db.ks is engine.ks  # type: ignore
        for each in gc.get_objects()
    )


def sends(*commands: str) -> Callable[[EngineClient], None]:
    def do(client: EngineClient) -> None:
        for command in commands:
            client.send(*command.split())

    return do


DEEDS = {
    "nothing": sends(),
    "reads and writes": sends("SET a 1", "GET a"),
    "queued": sends("WATCH a", "MULTI", "SET a 1"),
    "watched key touched": sends("WATCH a", "SET a 1"),
    "blocked": sends("BLPOP a b 0"),
    "blocked for a time": sends("BLPOP a 100"),
    "blocked on a group": sends(
        "XGROUP CREATE s g $ MKSTREAM", "XREADGROUP GROUP g c BLOCK 0 STREAMS s >"
    ),
    "waits": sends("SET a 1", "WAIT 1 0"),
    "paused": sends("CLIENT PAUSE 100000", "SET a 1"),
    "subscribed": sends("SUBSCRIBE a b", "PSUBSCRIBE c*", "SSUBSCRIBE d"),
    "monitor": sends("MONITOR"),
    "tracking": sends("HELLO 3", "CLIENT TRACKING ON", "GET a"),
    "broadcasting": sends("HELLO 3", "CLIENT TRACKING ON BCAST PREFIX x"),
    "script": sends("EVAL redis.call('SET','a',1) 0"),
}


@pytest.mark.sample(3)
@pytest.mark.parametrize("deed", DEEDS)
def test_disconnected_client_is_freed(deed: str) -> None:
    client = new_client()
    other = client.another()
    DEEDS[deed](other)
    number, engine = other.session.id, client.engine
    engine.begin_batch()
    engine.disconnect(other.session)
    engine.end_batch()
    engine.take_output()
    engine.take_closing()
    del other
    client.send("SET", "x", "1")  # another client runs a command and becomes the current client
    client.tick(1000)
    assert not is_kept(number, engine)


@pytest.mark.parametrize("streams", ["no", "yes"])
def test_replica_lost_during_a_full_sync_is_freed(streams: str) -> None:
    group = Group()
    primary = group.add("primary", repl_diskless_sync=streams)
    primary.children.auto = False
    replica = group.add("replica")
    primary("SET", "a", "1")
    replica.follow(primary)
    group.settle()
    (downstream,) = primary.replication.primary.replicas.values()
    for _ in range(10):
        primary("SET", "a", "x" * 1000)
    assert downstream.buffered_bytes > 10_000
    number = downstream.session.id
    group.refusing.add("primary")
    group.cut(replica, primary)
    group.settle()
    assert (downstream.buffered, downstream.buffered_bytes) == ([], 0)
    del downstream
    primary("SET", "a", "2")
    assert not is_kept(number, primary.engine)
