"""Each condition of the Lua scripts, at its boundary. Times are milliseconds from now."""

import pytest

from pyredis.caching import scripts
from tests.caching.doubles import NOW_MS

TIMES = ("fresh_until", "lease_until", "retry_at")
LEASED = {"owner": "other", "generation": "g", "lease_until": 1}


@pytest.fixture
def redis(stopped_server):
    return stopped_server.client(decode_responses=True)


def run(redis, script, entry, *arguments, ttl=None):
    """Run a script on an entry. Return the reply, and the entry and its TTL afterwards."""
    redis.delete("k")
    for name, content in entry.items():
        redis.hset("k", name, content + NOW_MS if name in TIMES else content)
    if ttl:
        redis.pexpire("k", ttl)
    reply = redis.eval(script.source, 1, "k", *arguments)
    fields = redis.hgetall("k")
    times = {name: int(fields[name]) - NOW_MS for name in TIMES if name in fields}
    return reply, fields | times, redis.pttl("k")


def value(left, **fields):
    return {"value": "v", "cost": "10", "fresh_until": left, **fields}


def test_read_tells_each_caller_what_to_do(redis):
    for entry, head_start, while_revalidate, if_error, verdict in [
        ({}, 0, 9, 9, "load"),
        (value(1), 0, 0, 0, "hit"),
        (value(0), 0, 0, 0, "load"),
        # An early refresh begins at the cost times the head start before the end of the TTL.
        (value(21), 2, 0, 0, "hit"),
        (value(20), 2, 0, 0, "refresh"),
        (value(20, **LEASED), 2, 0, 0, "hit"),
        (value(1, retry_at=1), 2, 0, 0, "hit"),
        (value(1, cost="-1"), 2, 0, 0, "hit"),
        (value(0, cost="-1"), 2, 0, 0, "load"),
        # Stale while revalidate
        (value(-4), 0, 5, 0, "refresh"),
        (value(-5), 0, 5, 0, "load"),
        (value(0, **LEASED), 0, 5, 0, "stale"),
        (value(-5, **LEASED), 0, 5, 0, "wait"),
        (value(-4, retry_at=1), 0, 5, 0, "stale"),
        (value(-4, retry_at=0), 0, 5, 0, "refresh"),
        # Stale if error
        (value(-4), 0, 0, 5, "load"),
        (value(-4, **LEASED), 0, 0, 5, "wait"),
        (value(-4, retry_at=1), 0, 0, 5, "stale"),
        (value(-4, retry_at=0), 0, 0, 5, "load"),
        (value(-5, retry_at=1), 0, 0, 5, "load"),
        ({"retry_at": 1}, 0, 5, 5, "load"),
        # The lease
        (LEASED, 0, 5, 5, "wait"),
        (LEASED | {"lease_until": 0}, 0, 0, 0, "load"),
        (LEASED | {"owner": "me"}, 0, 0, 0, "load"),
    ]:
        arguments = "me", 7, head_start, while_revalidate, if_error
        generation, expected = "", entry
        if verdict in ("load", "refresh"):
            generation = entry.get("generation", "me")
            expected = entry | {"owner": "me", "generation": generation, "lease_until": 7}
        reply = [verdict, entry.get("value"), entry.get("fresh_until", 0), generation]
        assert run(redis, scripts.READ, entry, *arguments)[:2] == (reply, expected), arguments


def test_entry_lives_for_at_least_ten_leases(redis):
    ttls = [
        run(redis, scripts.READ, value(0), "me", 7, 0, 0, 0, ttl=each)[2] for each in (0, 69, 71)
    ]
    assert ttls == [70, 70, 71]


def test_only_a_caller_that_was_not_overtaken_stores_its_value(redis):
    leased = value(-1, **LEASED, retry_at=1)
    stored = {"value": "new", "cost": "3", "fresh_until": 20}
    written = value(5, written="g")
    for role, generation, entry, outcome in [
        ("loader", "g", leased, (1, stored, 30)),
        ("loader", "older", leased, (0, leased, -1)),
        ("loader", "g", {}, (0, {}, -2)),
        ("loader", "g", written, (0, written, -1)),
        ("set", "", leased, (1, stored, 30)),
        ("set", "", {}, (1, stored, 30)),
        ("writer", "g", leased, (1, stored | {"written": "g"}, 30)),
        ("writer", "older", leased, (0, {}, -2)),
        ("writer", "g", written, (1, written, -1)),  # the command was repeated
        ("writer", "older", written, (0, {}, -2)),
    ]:
        assert run(redis, scripts.STORE, entry, role, generation, "new", 3, 20, 30) == outcome


def test_only_its_owner_releases_a_lease(redis):
    released = value(0, generation="g", retry_at=5)
    assert run(redis, scripts.RELEASE, value(0, **LEASED), "other", 5)[1] == released
    assert run(redis, scripts.RELEASE, LEASED, "me", 5)[1] == LEASED
    assert run(redis, scripts.RELEASE, {}, "me", 5)[1] == {}


def test_write_begins_by_removing_the_value_and_taking_the_lease(redis):
    entry = {"writer": "me", "owner": "me", "generation": "me", "lease_until": 7}
    assert run(redis, scripts.BEGIN_WRITE, value(9, **LEASED), "me", 7) == (None, entry, 70)


def test_drained_write_removes_only_what_loaders_read(redis):
    for entry, stays in [
        (value(9), False),
        (LEASED, False),
        (value(9, cost="-1"), True),
        (value(9, cost="-1", generation="g"), False),
        (LEASED | {"writer": "other"}, True),
        (LEASED | {"writer": "dead"}, False),
    ]:
        assert run(redis, scripts.DELETE_LOADED, entry)[1] == (entry if stays else {})


def test_one_worker_at_a_time_takes_the_oldest_write(redis):
    def next_write(worker, lease, done):
        reply = redis.eval(scripts.NEXT_WRITE.source, 2, "queue", "lock", worker, lease, done)
        return reply, redis.xlen("queue"), redis.get("lock"), redis.pttl("lock")

    a, b = (redis.eval(scripts.ENQUEUE.source, 1, "queue", key, key * 2) for key in "ab")
    assert next_write("me", 7, "0-0") == ([a, "a", "aa"], 2, "me", 7)
    assert next_write("other", 8, "0-0") == (None, 2, "me", 7)
    assert next_write("other", 0, "0-0") == (None, 2, "me", 7)
    assert next_write("me", 9, a) == ([b, "b", "bb"], 1, "me", 9)
    assert next_write("me", 0, a) == (None, 1, None, -2)
    assert next_write("other", 8, "0-0") == ([b, "b", "bb"], 1, "other", 8)
    assert next_write("other", 8, b) == (None, 0, None, -2)
