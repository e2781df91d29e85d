"""A ``FakeServer`` lives as long as anything can use it, and no longer."""

import gc
from collections.abc import Callable

import pytest
import redis

from pyredis.testing import FakeRedis, FakeServer, MissedFault, Server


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


def use(client: redis.Redis) -> None:
    client.pipeline().hset("hash", "field", 1).expire("hash", 5).execute()
    assert client.eval("return redis.call('incr', 'n')", 0) == 1
    client.function_load("#!lua name=library\nredis.register_function('f', function() end)")
    client.close()


def use_a_fake_server() -> None:
    use(FakeRedis())


def use_a_server() -> None:
    with Server() as server:
        use(server.client())


@pytest.mark.parametrize("program", [use_a_fake_server, use_a_server])
def test_a_server_is_freed_without_the_cyclic_collector(program: Callable[[], None]) -> None:
    program()  # what all servers share stays
    gc.disable()
    gc.freeze()  # this hides all older objects
    try:
        program()
        classes = {type(each) for each in gc.get_objects()}
    finally:
        gc.unfreeze()
        gc.enable()
    assert [each for each in classes if each.__module__.startswith(("pyredis", "lupa"))] == []


def test_a_fault_is_still_checked_after_its_server_has_been_freed() -> None:
    fault = FakeServer().faults.fail_next()
    with pytest.raises(MissedFault), fault:
        pass
