"""Each condition of the Lua scripts, at its boundary. Times are milliseconds from now."""

import pytest

from pyredis.caching import scripts
from tests.caching.doubles import NOW_MS

TIMES = ("stored_at", "fresh_until", "lease_until", "retry_at")
MINE = f"me{NOW_MS}000"  # the generation that the caller "me" begins
LEASED = {"owner": "other", "generation": "g", "lease_until": 1}


@pytest.fixture
def redis(stopped_server):
    return stopped_server.client(decode_responses=True)


def run(redis, script, entry, *arguments, ttl=None):
    """Run a script on an entry. Return the reply, and the entry and its TTL afterwards."""
    redis.delete("k")
    for name, content in (entry and {"cache_created": 1} | entry).items():
        redis.hset("k", name, content + NOW_MS if name in TIMES else content)
    if ttl:
        redis.pexpire("k", ttl)
    reply = redis.eval(script.source, 1, "k", *arguments)
    fields = redis.hgetall("k")
    fields.pop("cache_created", None)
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
        (LEASED | {"ended": "awaited"}, 0, 0, 0, "pass"),
        (LEASED | {"ended": "earlier"}, 0, 0, 0, "wait"),
        (LEASED | {"owner": "me"}, 0, 0, 0, "load"),
    ]:
        arguments = f"me awaited   0 {head_start} 7 {while_revalidate} {if_error} 0"
        generation, expected = "other" if verdict == "wait" else "", entry
        if verdict in ("load", "refresh"):
            generation = entry.get("generation", MINE)
            expected = entry | {"owner": "me", "generation": generation, "lease_until": 7}
        left = entry.get("fresh_until", -99)
        reply = f"{verdict} {left if verdict in ('hit', 'stale') else generation}"
        if left + max(while_revalidate, if_error) > 0:
            reply += "\nv"
        assert run(redis, scripts.READ, entry, arguments)[:2] == (reply, expected), arguments


def test_entry_lives_for_at_least_ten_leases(redis):
    ttls = [
        run(redis, scripts.READ, value(0), "me    0 0 7 0 0 0", ttl=each)[2] for each in (0, 69, 71)
    ]
    assert ttls == [70, 70, 71]


def test_only_a_caller_that_was_not_overtaken_stores_its_value(redis):
    leased = value(-1, **LEASED, retry_at=1)
    stored = {"value": "new", "cost": "3", "fresh_until": 20, "stored_at": 0}
    written = value(5, written="g")
    for role, generation, entry, outcome in [
        ("loader", "g", leased, (1, stored, 30)),
        ("loader", "older", leased, (0, leased, -1)),
        ("loader", "g", {}, (0, {}, -2)),
        ("loader", "g", written, (0, written, -1)),
        ("writer", "g", leased, (1, stored | {"written": "g"}, 30)),
        ("writer", "older", leased, (0, {}, -2)),
        ("writer", "g", written, (1, written, -1)),  # the command was repeated
        ("writer", "older", written, (0, {}, -2)),
    ]:
        arguments = role, generation, "new", "", "", 3, 20, 30
        assert run(redis, scripts.STORE, entry, *arguments) == outcome


def test_only_its_owner_releases_a_lease(redis):
    ended = {"generation": "g", "ended": "other", "retry_at": 5}
    for owner, reason, entry, afterwards in [
        ("other", "failed", value(0, **LEASED), value(0, **ended)),
        ("other", "uncached", value(0, **LEASED), {"cost": "10", "fresh_until": 0, **ended}),
        ("other", "interrupted", value(0, **LEASED), value(0, generation="g")),
        ("me", "failed", LEASED, LEASED),
        ("me", "failed", {}, {}),
    ]:
        assert run(redis, scripts.RELEASE, entry, owner, reason, 5)[1] == afterwards


def test_only_an_entry_from_before_a_deletion_is_deleted_again(redis):
    for created, ttl in [(8, -2), (9, -1)]:
        assert run(redis, scripts.DELETE_OLDER, value(1, cache_created=created), 9)[2] == ttl


def test_write_begins_by_removing_the_value_and_taking_the_lease(redis):
    entry = {"writer": "me", "owner": "me", "generation": MINE, "lease_until": 7}
    assert run(redis, scripts.BEGIN_WRITE, value(9, **LEASED), "me", 7) == (
        NOW_MS * 1000,
        entry,
        70,
    )


def test_drained_write_removes_only_what_loaders_read(redis):
    for entry, stays in [
        (value(9), False),
        (LEASED, False),
        (value(9, cost="-1"), False),
        (value(9, cost="-1", written="w"), True),
        (value(9, cost="-1", written="w", generation="g"), False),
        (LEASED | {"writer": "other"}, True),
        (LEASED | {"writer": "dead"}, False),
    ]:
        assert run(redis, scripts.DELETE_LOADED, entry)[1] == (entry if stays else {})
