"""The deadline of a query, the limits on sizes, and the memory of cursors."""

import gc
import tracemalloc
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Any
from unittest import mock

import freezegun
import pytest
import redis
import time_machine

from pyredis.modules.search.aggregation.expressions import EXPRESSION_BYTES_MAX
from pyredis.modules.search.aggregation.functions import FORMATTED_BYTES_MAX
from pyredis.modules.search.aggregation.properties import FILTER_BYTES_MAX
from pyredis.modules.search.limits import QueryLimits
from pyredis.modules.search.query.parser import QUERY_BYTES_MAX
from pyredis.modules.search.query.scope import PARAMETER_BYTES_MAX
from pyredis.modules.search.query.terms import WILDCARD_LENGTH_MAX
from pyredis.protocol.resp import Error
from pyredis.testing import Server
from tests.modules.search.library import as_dict, found, is_error, new_library, send, slow_down
from tests.support import EngineClient, ReplyError, new_client

TIMEOUT = "SEARCH_TIMEOUT Timeout limit was reached"
ENDLESS = [
    *(
        word
        for name in "abcdefghij"
        for word in ("APPLY", "split('1,1,1,1,1,1,1,1,1')", "AS", name)
    ),
    *"GROUPBY 10 @a @b @c @d @e @f @g @h @i @j".split(),
]
"""Steps that put each row into one group, billions of times."""


@pytest.mark.parametrize("command", ["FT.SEARCH", "FT.AGGREGATE"])
@pytest.mark.parametrize(
    ("default_ms", "option", "times_out"),
    [
        (2, "", True),
        (0, "", False),
        (2, "TIMEOUT 900", False),
        (2, "TIMEOUT 0", False),
        (900, "TIMEOUT 2", True),
    ],
)
def test_a_query_runs_until_its_timeout_or_the_default(
    command: str, default_ms: int, option: str, times_out: bool
) -> None:
    library = new_library()
    whole = send(library, f"{command} books river")
    library("CONFIG", "SET", "search-timeout", default_ms)
    slow_down(library, step_us=1000)
    reply = send(library, f"{command} books river {option}")
    assert reply == (TIMEOUT.encode() if times_out else whole)


def test_each_page_of_a_cursor_has_its_own_deadline() -> None:
    library = new_library()
    clock = slow_down(library, step_us=0)
    _, cursor = send(library, "FT.AGGREGATE books * TIMEOUT 5 WITHCURSOR COUNT 1")
    clock.advance(1000)
    assert send(library, f"FT.CURSOR READ books {cursor}") == [[4, []], cursor]
    clock.step_us = 6000
    assert is_error(send(library, f"FT.CURSOR READ books {cursor}"), TIMEOUT)
    assert is_error(send(library, f"FT.CURSOR READ books {cursor}"), "Cursor not found")


@pytest.mark.slow
def test_the_longest_run_of_escaped_quotes_is_skipped() -> None:
    # No word may follow a field's name, so these are separators. In quadratic time, the test hangs.
    query = "@title " + r"\'" * (QUERY_BYTES_MAX // 2 - 10)
    assert is_error(new_library()("FT.SEARCH", "books", query, "DIALECT", 2), "Syntax error")


def test_loading_a_library_is_not_timed() -> None:
    clock = new_client().clock
    limits = QueryLimits(clock.monotonic_ns, timeout_ms=5)
    limits.untimed(clock.advance, 1000)
    clock.advance(5)
    limits.check_time()
    clock.advance(1)
    with pytest.raises(Error):
        limits.check_time()


@pytest.mark.slow
@pytest.mark.parametrize(
    "patched_time",
    [
        freezegun.freeze_time,
        lambda: freezegun.freeze_time(auto_tick_seconds=3600),
        lambda: time_machine.travel(1_800_000_000, tick=False),
        lambda: mock.patch("time.perf_counter_ns", return_value=0),
    ],
    ids=["frozen", "racing", "time-machine", "mock"],
)
def test_the_clock_of_a_test_neither_causes_nor_prevents_a_timeout(
    patched_time: Callable[[], AbstractContextManager[Any]],
) -> None:
    with patched_time(), Server() as server:
        call = server.client(protocol=2, socket_timeout=None).execute_command
        call(*"FT.CREATE items SCHEMA n NUMERIC".split())
        call("HSET", "item", "n", 1)
        server.time.advance(days=1)
        assert call(*"FT.AGGREGATE items * TIMEOUT 60000".split()) == [1, []]
        with pytest.raises(redis.ResponseError, match=TIMEOUT):
            call(*"FT.AGGREGATE items * TIMEOUT 20".split(), *ENDLESS)


@pytest.mark.parametrize(
    "request_text",
    [
        "FT.SEARCH books * RETURN 3 title AS {}",
        "FT.SEARCH books $p|$p|$p|$p DIALECT 2 PARAMS 2 p {}",
        "FT.AGGREGATE books * LOAD 3 title AS {}",
        "FT.AGGREGATE books * APPLY '{}' AS x",
        "FT.AGGREGATE books * APPLY '{}' AS x SORTBY 1 @x LIMIT 0 0",
        "FT.AGGREGATE books * APPLY '{}' AS x GROUPBY 2 @x @title LIMIT 0 0",
        "FT.AGGREGATE books * APPLY '{}' AS x GROUPBY 1 @title REDUCE TOLIST 1 x LIMIT 0 0",
        "FT.AGGREGATE books * APPLY '{}' AS x GROUPBY 1 @title REDUCE FIRST_VALUE 1 x LIMIT 0 0",
        "FT.AGGREGATE books * APPLY '{}' AS x GROUPBY 0 REDUCE RANDOM_SAMPLE 2 x 9 LIMIT 0 0",
    ],
)
def test_a_repeated_value_counts_each_time(
    request_text: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyredis.modules.search.limits.HELD_BYTES_MAX", 10_000)
    library = new_library()
    assert not isinstance(library(*request_text.format("x" * 1500).split()), ReplyError)
    assert is_error(library(*request_text.format("x" * 2600).split()), "can hold 10000 bytes")


@pytest.mark.parametrize(
    ("request_text", "length_max"),
    [
        ("FT.SEARCH books $p DIALECT 2 PARAMS 2 p {}", PARAMETER_BYTES_MAX),
        ("FT.SEARCH books w'{}' DIALECT 2", WILDCARD_LENGTH_MAX),
        ("FT.AGGREGATE books * FILTER '{}'", EXPRESSION_BYTES_MAX - 2),
        (
            f"FT.AGGREGATE books * APPLY '{{}}' AS x FILTER format(''{',@x' * 128})",
            FORMATTED_BYTES_MAX // 128,
        ),
    ],
    ids=["parameter", "wildcard", "expression", "format"],
)
def test_an_uninterruptible_step_has_a_limit_on_its_size(
    request_text: str, length_max: int
) -> None:
    library = new_library()
    assert not isinstance(library(*request_text.format("x" * length_max).split()), ReplyError)
    assert is_error(library(*request_text.format("x" * (length_max + 1)).split()), "can have")


@pytest.mark.slow
def test_the_filter_of_an_index_has_a_limit_on_size_and_none_on_time() -> None:
    client = new_client(search_timeout=1)
    client(*"FT.CREATE books FILTER contains(lower(@u),'needle') SCHEMA n NUMERIC".split())
    slow_down(client, step_us=2000)
    client("HSET", "a", "u", "x" * (FILTER_BYTES_MAX // 2 - 1000) + "Needle")
    client("HSET", "b", "u", "x" * (FILTER_BYTES_MAX // 2) + "Needle")
    assert found(client, "*", "TIMEOUT 0") == "a"
    assert as_dict(client("FT.INFO", "books"))[b"hash_indexing_failures"] == 1


def new_shop(count: int) -> EngineClient:
    client = new_client(maxmemory="1gb", maxmemory_policy="allkeys-lru")
    send(client, "FT.CREATE items SCHEMA g TAG n NUMERIC")
    for number in range(count):
        client("HSET", f"item:{number}", "g", f"g{number % 50}", "n", number)
    return client


@pytest.mark.slow
@pytest.mark.parametrize(
    "words",
    [
        "*",
        "-@g:{none}|" * 20 + "@g:{g1} DIALECT 2 ADDSCORES",
        "* GROUPBY 1 @g REDUCE COUNT 0 REDUCE QUANTILE 2 @n 0.5",
        "* LOAD 1 n APPLY to_str(@n) AS s GROUPBY 1 @g REDUCE TOLIST 1 @s",
        "* LOAD * SORTBY 1 @n MAX 100",
        "* LOAD * SORTBY 1 @n MAX 9999",
        "* LIMIT 0 20 GROUPBY 1 @g FILTER " + "+".join("1" * 500),
        "* PARAMS 2 unused " + "x" * 300_000,
    ],
    ids=lambda words: words[:40],
)
def test_a_cursor_counts_as_what_it_holds(words: str) -> None:
    client = new_shop(1000)
    request = f"FT.AGGREGATE items {words} WITHCURSOR COUNT 10".split()
    client(*request)  # This loads the libraries, and fills their caches.
    counted_bytes = client.node.memory.not_counted_bytes()

    def measure() -> int:
        gc.collect()  # Objects from the interpreter's free lists would not be traced.
        tracemalloc.start()
        try:
            client(*request)
            gc.collect()
            return tracemalloc.get_traced_memory()[0]
        finally:
            tracemalloc.stop()

    held_bytes = min(measure() for _ in range(3))  # The JIT allocates too, whenever it compiles.
    assert 0.5 < counted_bytes / held_bytes < 2.5


def test_cursors_are_refused_at_their_limit_and_evict_nothing() -> None:
    client = new_shop(100)
    maxmemory = client.node.memory.used_bytes() + 5000
    client("CONFIG", "SET", "maxmemory", maxmemory)
    request = "FT.AGGREGATE items * WITHCURSOR COUNT 1"
    replies = [send(client, request) for _ in range(10)]
    assert is_error(replies[-1], f"all cursors together can hold {maxmemory // 4} bytes")
    client.tick(100)
    assert client.node.memory.used_bytes() > maxmemory
    assert client("DBSIZE") == 100
    client("FT.CURSOR", "DEL", "items", replies[0][1])
    assert not isinstance(send(client, request), ReplyError)
