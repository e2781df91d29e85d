"""Every operation is cancelled, or loses Redis, at each of its steps in turn.

A *step* is whatever the logic asks of its runtime: a command, a loader or a writer. The
fault occurs before the step or after its effect. Afterwards no lease may be left, another process
must read what the database has, and the application's own keys must be as they were.
"""

import asyncio
import contextlib
import itertools

import pytest
import redis

from pyredis.caching import UnavailableError

LEASE = 10
OWN = {"cache:text": "1", "cache:row:2": "2"}  # the application's keys in the namespace


class GreenTimeout(BaseException):
    """Like the timeout of gevent, this is not an ``Exception``."""


def update(database, operation):
    """Return an operation that follows a change of the database."""

    def run(cache):
        database["row"] = "new"
        return operation(cache)

    return run


def operations(database):
    def save(key, value, _token=None):
        database[key] = value

    def drain(cache):
        cache.write_behind("row", "new")
        return lambda: cache.drain(save)

    return {
        "get": lambda cache: cache.get("cold", lambda: database["cold"], tags=["t"]),
        "get_many": lambda cache: cache.get_many(["row", "cold", "text"], lambda _: database),
        "set": update(database, lambda cache: cache.set("row", "new", tags=["t"])),
        "invalidate": update(database, lambda cache: cache.invalidate("row")),
        "invalidate_tag": update(database, lambda cache: cache.invalidate_tag("t")),
        "clear": update(database, lambda cache: cache.clear()),
        "write_through": lambda cache: cache.write_through("row", "new", save),
        "write_behind": lambda cache: cache.write_behind("row", "new"),
        "drain": drain,
    }


def interrupt(runtime, number, fault, is_late):
    """Make a step of the next operation fail. Return a list that is not empty once it has."""
    hits, counts = [], itertools.count()

    def faulty(method):
        async def step(*arguments):
            if next(counts) != number:
                return await method(*arguments)
            hits.append(arguments)
            if is_late:
                with contextlib.suppress(redis.ResponseError):
                    await method(*arguments)
            raise fault

        return step

    runtime.send, runtime.send_until = faulty(runtime.send), faulty(runtime.send_until)
    if not isinstance(fault, redis.RedisError):  # only a command fails in that way
        runtime.call = faulty(runtime.call)
    return hits


@pytest.mark.parametrize("is_late", [False, True], ids=["before", "after"])
@pytest.mark.parametrize(
    "fault",
    [asyncio.CancelledError(), GreenTimeout(), redis.ConnectionError("lost")],
    ids=lambda fault: type(fault).__name__,
)
@pytest.mark.parametrize("name", operations({}))
@pytest.mark.sample(9)
def test_a_fault_at_any_step_leaves_nothing_behind(manual, stored, name, fault, is_late):
    for number in itertools.count():
        stored.flushall()
        stored.mset(OWN)
        database = {"row": "old", "cold": "cold", "text": "text"}
        (cache, driver), (other, _) = manual(lease=LEASE, retry_after=0), manual(wait=0)
        other.get("row", lambda: "old", tags=["t"])
        operation = operations(database)[name]
        act = operation(cache) if name == "drain" else lambda: operation(cache)  # noqa: B023
        hits = interrupt(driver, number, fault, is_late)
        with contextlib.suppress(type(fault), UnavailableError):
            act()
        if not hits:
            break
        driver.advance(0.11)
        other.drain(lambda key, value, _: database.update({key: value}))  # noqa: B023
        assert not other.backlog(), f"step {number}: the turn of the worker has not ended"
        for key, value in database.items():  # with ``wait=0``, a lease raises OverloadError
            assert other.get(key, lambda value=value: value) == value, f"step {number}: {key}"
        assert stored.mget(OWN) == [*OWN.values()]
    assert number, "the operation has no step"
