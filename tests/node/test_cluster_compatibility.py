"""``cluster-compatibility-sample-ratio``. The expected counts are those of Redis 8.8.0."""

import itertools
import shlex
from collections.abc import Callable
from typing import Any

import pytest

from pyredis.protocol.client.info import parse_info
from tests.support import DifferentialClient, EngineClient, new_client

COUNTS = {
    "MGET a b": 1,
    "MGET {a}1 {a}2; SELECT 0; SELECT x; MOVE a 0; SPUBLISH a b": 0,
    "SELECT 1; SWAPDB 0 0; MOVE a 2": 3,
    "COPY a b DB 1": 2,
    "SORT a GET x* GET y* BY z*": 3,
    "SORT a BY {a}* GET #": 0,
    "MULTI; GET a; GET b; EXEC": 1,
    "MULTI; GET a; GET b; DISCARD": 0,
    "MULTI; MGET a b; GET c; EXEC": 2,
    "EVAL \"redis.call('get', 'b')\" 1 a": 0,
    "EVAL \"redis.call('mget', 'b', 'c')\" 0": 1,
    "EVAL \"#!lua\nredis.call('get', 'b') redis.call('get', 'c')\" 1 a": 1,
    "EVAL \"#!lua flags=allow-cross-slot-keys\nredis.call('get', 'b')\" 1 a": 0,
    "EVAL '#!lua flags=no-cluster\nreturn 1' 0": 1,
}


def counted(client: Callable[..., Any]) -> int:
    return int(parse_info(client("INFO", "stats"))["cluster_incompatible_ops"])


@pytest.mark.parametrize("requests", COUNTS)
def test_requests_that_a_cluster_refuses_are_counted(requests: str) -> None:
    client = new_client(cluster_compatibility_sample_ratio="100")
    for request in requests.split(";"):
        client(*shlex.split(request))
    assert counted(client) == COUNTS[requests]


@pytest.mark.parametrize("shebang", ["", "#!lua\n", "#!lua flags=allow-cross-slot-keys\n"])
def test_a_script_is_counted_as_by_redis(both: DifferentialClient, shebang: str) -> None:
    both("CONFIG", "SET", "cluster-compatibility-sample-ratio", 100)
    key_lists = [], ["a"], ["b"], ["a", "b"]
    for declared, first, second in itertools.product(key_lists, key_lists[1:], key_lists[1:]):
        calls = [f"redis.call('MGET', {', '.join(map(repr, keys))})" for keys in (first, second)]
        request = "EVAL", shebang + " ".join(calls), len(declared), *declared
        both("CONFIG", "RESETSTAT")
        both(*request)
        assert counted(both.ours) == counted(both.real), request
    both("CONFIG", "SET", "cluster-compatibility-sample-ratio", 0)


def test_the_ratio_is_a_percentage_and_zero_removes_the_check(client: EngineClient) -> None:
    client("CONFIG", "SET", "cluster-compatibility-sample-ratio", 25)
    for _ in range(400):
        client("MGET", "a", "b")
    assert 70 < counted(client) < 130
    client("CONFIG", "SET", "cluster-compatibility-sample-ratio", 0)
    assert not client.session.gates
