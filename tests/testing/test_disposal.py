"""A ``FakeServer`` is freed with its last client, and never before."""

from __future__ import annotations

import gc
import weakref
from collections.abc import Iterator

import pytest
import redis

from pyredis.testing import FakeRedis, FakeServer


@pytest.fixture(autouse=True)
def no_automatic_collection() -> Iterator[None]:
    gc.disable()
    yield
    gc.enable()


@pytest.mark.skipif(redis.VERSION < (8,), reason="older connections are themselves in cycles")
def test_a_server_is_freed_without_the_garbage_collector() -> None:
    server = FakeServer()
    client = FakeRedis(server=server)
    assert client.eval("return redis.call('incr', 'n')", 0) == 1
    engine = weakref.ref(server.started_node().engine)
    client.connection_pool.disconnect()
    del server
    assert client.get("n") == b"1"
    client.connection_pool.disconnect()
    del client
    assert engine() is None


def test_a_pipeline_keeps_the_server_of_its_client_alive() -> None:
    client = FakeRedis()
    client.set("key", "value")
    pipeline = client.pipeline()
    del client
    assert pipeline.get("key").execute() == [b"value"]


def test_a_finalizer_in_a_cycle_can_still_use_the_server() -> None:
    seen = []

    class Holder:
        def __init__(self, client: FakeRedis) -> None:
            self.client, self.cycle = client, self

        def __del__(self) -> None:
            seen.append(self.client.get("key"))

    holder = Holder(FakeRedis())
    holder.client.set("key", "value")
    del holder
    gc.collect()
    assert seen == [b"value"]
