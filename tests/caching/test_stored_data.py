"""What earlier releases left in Redis stays valid. The JSON files have the hashes they wrote."""

import datetime
import json
from pathlib import Path

import pytest

from pyredis.caching import DELETED, cached
from tests.caching.helpers import broken


def hashes_of(release):
    return json.loads(Path(__file__).with_name(f"stored-{release}.json").read_bytes())


@pytest.fixture
def release():
    return "1.0.0"


@pytest.fixture
def cache(manual, stored, release):
    for key, fields in hashes_of(release).items():
        stored.hset(key, mapping=fields)
    return manual()[0]


@pytest.mark.parametrize("release", ["1.0.0", "2.0.0"])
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


ARGUMENTS = ["tea", 7, 1.5, {"a": 1}]


@pytest.mark.parametrize("release", ["2.0.0"])
def test_entries_with_variants_and_tags_are_read_and_invalidated(cache):
    function = cached(cache, name="f")(lambda argument, page=1: broken())
    assert list(map(function, ARGUMENTS)) == list(map(repr, ARGUMENTS))
    assert cache.get("set", broken) == (1, datetime.date(2000, 1, 1))
    assert cache.get("tagged", broken) == cache.get("tagged", broken, tags=["é"]) == "tagged"
    function.invalidate(7.0)
    cache.invalidate_tag("é")
    assert cache.get_many([function.key(7), "tagged"]) == {}


def test_a_process_of_2_0_0_finds_new_entries_as_it_would_have_written_them(manual, stored):
    (cache, _), old = manual(), hashes_of("2.0.0")
    for argument in ARGUMENTS:
        cached(cache, name="f")(lambda argument, page=1: repr(argument))(argument)
    tags = [key for key in old if "#tag" in key]
    for key in tags:
        stored.hset(key, mapping=old[key])
    cache.get("tagged", lambda: "tagged", tags=["t", "é"])
    keys = stored.keys()
    assert len(keys) == len(ARGUMENTS) + len(tags) + 1
    for key in keys:
        assert stored.hgetall(key) | {"cost": 0} == old[key] | {"cost": 0}
