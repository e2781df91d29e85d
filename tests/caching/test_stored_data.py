"""What release 1.0.0 left in Redis stays valid. ``stored-1.0.0.json`` has the hashes it wrote."""

import datetime
import json
from pathlib import Path

import pytest

from pyredis.caching import DELETED, cached
from tests.caching.helpers import broken


@pytest.fixture
def cache(manual, stored):
    hashes = json.loads(Path(__file__).with_name("stored-1.0.0.json").read_bytes())
    for key, fields in hashes.items():
        stored.hset(key, mapping=fields)
    return manual()[0]


def test_queued_writes_are_read_and_delivered_before_later_ones(cache):
    cache.clear()
    assert cache.get_many(["a", "b"], broken) == {"a": 2, "b": None}
    cache.write_behind("a", 3)
    writes = []
    assert cache.drain(lambda *write: writes.append(write)) == 4
    assert [write[:2] for write in writes] == [("a", 1), ("b", DELETED), ("a", 2), ("a", 3)]
    tokens = [write[2] for write in writes]
    assert tokens == sorted(set(tokens))


def test_entries_are_read(cache):
    assert cache.get("loaded", broken, ttl=1) == {"day": datetime.date(2000, 1, 1)}
    assert cache.get_many(["set", "a"], broken) == {"set": "set", "a": 2}
    assert cache.get("tagged", broken, tags=["t"]) == "tagged"
    assert cached(cache, name="f")(broken_function)("tea") == "'tea'"


def broken_function(argument):
    broken()


def test_entries_that_may_belong_to_other_arguments_are_misses(cache):
    function = cached(cache, name="f")(lambda argument: repr(argument))
    for argument in (7, {"a": "y", "b": "x"}):
        assert cache.get(function.key(argument)) not in (None, repr(argument))
        assert function(argument) == repr(argument)
