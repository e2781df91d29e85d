"""A ``FakeServer`` lives as long as anything can use it."""

from __future__ import annotations

import gc

from pyredis.testing import FakeRedis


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
