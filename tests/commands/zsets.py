"""Helpers for the tests of sorted sets."""

from typing import Any

from pyredis.data.structures.zset import ZSet
from tests.support import DifferentialClient, EngineClient, Listener

A_TO_D = ("1", "a", "2", "b", "3", "c", "4", "d")


def zset_of(client: EngineClient, key: bytes) -> ZSet:
    """Return the stored set after checking its invariants."""
    zset = client.session.db.data[key]
    assert isinstance(zset, ZSet)
    zset._check()
    return zset


def follow(client: EngineClient) -> list[tuple[bytes, ...]]:
    """Return a list that collects the commands propagated from now on."""
    seen: list[tuple[bytes, ...]] = []
    client.engine.feeds.append(Listener(lambda commands: seen.extend(argv for _, argv in commands)))
    client.engine.update_observers()
    return seen


def select_protocol(both: DifferentialClient, protocol: int) -> None:
    """Switch both servers to a version of the protocol."""
    if protocol == 3:
        both.real("HELLO", 3)
        both.ours.session.resp3 = True


def events(client: EngineClient, *request: Any) -> list[bytes]:
    """Return the keyspace events of a command, in order."""
    listener = client.another()
    listener.engine.pubsub.psubscribe(listener.session, b"__keyevent@0__:*")
    listener.replies()
    client(*request)
    found = [push[2].partition(b":")[2] for push in listener.replies()]
    client.engine.disconnect(listener.session)
    return found
