"""SORT and SORT_RO against a real server."""

import pytest

from tests.support import DifferentialClient, EngineClient
from tests.support.observe import Observer

OPTIONS = [
    "", "DESC", "ALPHA", "ALPHA DESC", "asc desc",
    "LIMIT 0 2", "LIMIT 1 -1", "LIMIT -5 2", "LIMIT 9 9", "LIMIT 2 0", "LIMIT 0 -2 DESC",
    "LIMIT 0 2 LIMIT 1 1",
    "BY w_*", "BY w_* DESC", "BY w_* LIMIT 1 2", "BY h_*->f", "BY h_*->", "BY h_*->none",
    "BY nosort", "BY nosort DESC", "BY nosort LIMIT 1 2", "BY nosort DESC LIMIT 1 2",
    "BY nosort BY w_*", "BY w_* BY nosort", "BY t_*", "BY t_* ALPHA", "BY *", "BY l*",
    "GET #", "GET w_*", "GET w_* GET #", "GET h_*->f", "GET h_*->none", "GET h_*->", "GET none",
    "GET *", "GET l*", "GET #x", "GET w_*->f", "BY w_* GET h_*->f GET # LIMIT 0 2",
    "LIMIT", "LIMIT 1", "LIMIT a 1", "LIMIT 1 b", "BY", "GET", "STORE", "WHAT", "LIMIT 0 1 x",
]  # fmt: skip


def _prepare(both: DifferentialClient) -> None:
    both("MSET", "w_1", 30, "w_2", 10, "w_3", 20, "1", "one", "t_1", "b", "t_2", "a", "t_3", "c")
    both("HSET", "h_1", "f", 5)
    both("HSET", "h_2", "f", 6)


@pytest.mark.parametrize("options", OPTIONS)
def test_sorting_a_list_matches_redis(both: DifferentialClient, options: str) -> None:
    _prepare(both)
    both("RPUSH", "l", 3, 1, 2, 10)
    both("SET", "w_10", 15)
    both("SORT", "l", *options.split())
    both("SORT_RO", "l", *options.split())
    both("SORT", "nothing", *options.split())
    both("SORT", "l", *options.split(), "STORE", "out")
    both("TYPE", "out")
    both("SORT", "out", "BY", "nosort")


@pytest.mark.parametrize("options", [options for options in OPTIONS if "LIMIT" not in options])
def test_sorting_a_set_matches_redis(both: DifferentialClient, options: str) -> None:
    _prepare(both)
    both("SADD", "s", 3, 1, 2, 10)
    both.unordered("SORT", "s", *options.split())
    both("SORT", "s", *options.split(), "STORE", "out")
    both("SORT", "out", "BY", "nosort")


@pytest.mark.parametrize("options", ["'BY','_'", "'BY','_','DESC'", "'BY','_','LIMIT',1,2"])
def test_a_script_gets_a_set_in_order(both: DifferentialClient, options: str) -> None:
    for key, members in (("s", "qwertzx"), ("l", "qwerq")):
        both("SADD" if key == "s" else "RPUSH", key, *members)
        both("EVAL", f"return redis.call('SORT', '{key}', {options})", 0)


@pytest.mark.parametrize("options", OPTIONS)
def test_sorting_a_sorted_set_matches_redis(both: DifferentialClient, options: str) -> None:
    _prepare(both)
    both("ZADD", "z", 3, 1, 2, 3, 1, 10, 4, 2)
    both("SORT", "z", *options.split())


@pytest.mark.parametrize(
    "number", [" 1", "1 ", "", "0x10", "inf", "-Infinity", "nan", "1e400", "1e-400", "1e3", "x",
               "-0", "1\x002", "+5", "  ", "1_0"],
)  # fmt: skip
def test_number_parsing_matches_redis(both: DifferentialClient, number: str) -> None:
    both("RPUSH", "l", 2, number, 1, "-3", 100)
    both("SORT", "l")
    both("RPUSH", "m", "a", "b")
    both("MSET", "w_a", number, "w_b", 1)
    both("SORT", "m", "BY", "w_*")


def test_wrong_type_errors_match_redis(both: DifferentialClient) -> None:
    both("SET", "text", 1)
    both("HSET", "hash", "f", 1)
    for key in ("text", "hash"):
        both("SORT", key)
        both("SORT", key, "WHAT")
        both("SORT_RO", key)
    both("SORT_RO", "nothing", "STORE", "out")


def test_sort_store_matches_redis(both: DifferentialClient) -> None:
    both("RPUSH", "l", 2, 1)
    both("SET", "out", "text")
    both("EXPIRE", "out", 100)
    both("SORT", "l", "STORE", "out")
    both("TTL", "out")
    both("SORT", "l", "GET", "none*", "STORE", "out")
    both("LRANGE", "out", 0, -1)
    both("SORT", "nothing", "STORE", "out")
    both("EXISTS", "out")
    both("SORT", "l", "STORE", "l")
    both("LRANGE", "l", 0, -1)


def test_equal_weights_are_ordered_by_element(both: DifferentialClient) -> None:
    both("RPUSH", "l", "c", "a", "b", "d")
    both("MSET", "w_a", 1, "w_b", 1, "w_c", 1)
    for options in ("BY w_*", "BY w_* DESC", "BY x_* ALPHA", "BY w_* ALPHA DESC"):
        both("SORT", "l", *options.split())


def test_sort_emits_events_and_is_propagated(client: EngineClient) -> None:
    client("RPUSH", "l", 2, 1)
    observer = Observer(client)
    dirty = client.engine.ks.dirty
    assert observer.after("SORT", "l") == ([], [])
    effects = observer.after("SORT", "l", "STORE", "out")
    assert effects == (["0:out new", "0:out sortstore"], ["0:SORT l STORE out"])
    assert client.engine.ks.dirty == dirty + 2
    assert observer.after("SORT", "none", "STORE", "out")[0] == ["0:none keymiss", "0:out del"]
    assert observer.after("SORT", "none", "STORE", "out") == (["0:none keymiss"], [])
