"""The expressions, cursors and limits of FT.AGGREGATE. Its steps are in ``dialogs/``."""

from random import Random
from typing import Any

import pytest

from pyredis.modules.search.aggregation.cursors import CURSORS_PER_INDEX_MAX
from pyredis.modules.search.aggregation.expressions import (
    DEPTH_MAX,
    Scope,
    parse_expression,
)
from pyredis.modules.search.aggregation.request import PIPELINE_LENGTH_MAX
from pyredis.modules.search.aggregation.values import as_reply
from pyredis.protocol.resp import Error
from tests.modules.search.library import UNLIMITED, new_library, slow_down
from tests.support import EngineClient, ReplyError, hostile_search, new_client

VALUES = {
    "1 + 2*3^2 - 8/2/2": b"17",
    "2^3^2": b"512",
    "7-2-1": b"4",
    "-7.5 % 3": b"-1.5",
    "547758.3 % 5.1": b"3.00000000008",
    "5 % 0": b"nan",
    "1/0": b"nan",
    "-9^999": b"-inf",
    "1/3": b"0.333333333333",
    "1e15": b"1000000000000000",
    "@digits + 1": b"11",
    "@digits < 9": b"0",
    "@digits < '9'": b"1",
    "'a' != 0": b"1",
    "NULL < -1": b"1",
    "1 || 0 && 0": b"1",
    "!1 == 2": b"1",
    "!0 && 0": b"0",
    "exists(@missing) && @missing": b"0",
    "case('', @missing, 'it\\'s')": b"it's",
    "ABS(floor(-1.5)) + ceil(0.1) + log2(8) + sqrt(4) + log(exp(1))": b"9",
    "log(0)": b"-inf",
    "sqrt('a')": b"nan",
    "upper(1)": None,
    "format('%s%% %s %s', strlen('abc'), lower('A'), NULL)": b"3% a (null)",
    "substr('hello', -4, -1)": b"ell",
    "substr('hello', -6, 2)": b"",
    "contains('aaa', 'aa') + startswith('ab', 'a')": b"3",
    "split('a, b,,c')": [b"a", b"b", b"c"],
    "split('a b-c', '- ', 'c')": [b"a", b"b"],
    "to_str(to_number('1.50'))": b"1.5",
    "geodistance('2,48', 3, 49)": b"133425.45",
    "timefmt(1e9)": b"2001-09-09T01:46:40Z",
    "timefmt(1e9, '%D %s %Z %e %q')": b"09/09/01 1000000000 GMT  9 %q",
    "parsetime('2001-02-03', '%F')": b"981158400",
    "parsetime('1970-02 and more', '%Y-%m') / 86400": b"30",
    "parsetime('Sunday 9 SEP 01, 1:46:40 am +02', '%a %e %B %y, %r %z')": b"1000000000",
    "parsetime('13', '%m')": None,
    "parsetime('x', '%Y')": None,
    "format('%s %s', 1e9 - minute(1e9), 1e9 - hour(1e9))": b"40 2800",
    "format('%s %s %s', day(1e9), month(1e9), year(1e9))": b"999993600 999302400 2001",
    "format('%s %s', dayofweek(1e9), dayofmonth(1e9))": b"0 9",
    "format('%s %s', dayofyear(1e9), monthofyear(1e9))": b"251 8",
    "day(-1)": None,
}
ERRORS = {
    "1 +": b"Syntax error",
    "x": b"Unknown symbol",
    "f(1)": b"Unknown function",
    "abs()": b"Invalid number of arguments",
    "abs(1, 2)": b"Invalid number of arguments",
    "@missing": b"missing: has no value",
    "'a' + 1": b"Could not convert",
    "'a' < 1": b"Error converting",
    "strlen(1)": b"Invalid type",
    "format('%s')": b"Not enough arguments",
    "format('%d', 1)": b"Unknown format",
    "geodistance('x', 1, 2)": b"Invalid geo",
}


class Digits(Scope):
    def __init__(self) -> None:
        self.properties = {b"digits": b"10"}

    def admit(self, operands: object) -> None:
        pass


def evaluate(text: str) -> Any:
    return as_reply(parse_expression(text.encode()).evaluate(Digits()), UNLIMITED)


@pytest.mark.parametrize("text", VALUES)
def test_value(text: str) -> None:
    assert evaluate(text) == VALUES[text]


@pytest.mark.parametrize("text", ERRORS)
def test_error(text: str) -> None:
    with pytest.raises(Error) as caught:
        evaluate(text)
    assert caught.value.text.startswith(ERRORS[text])


def test_a_long_chain_is_not_deep() -> None:
    assert evaluate("+".join("1" * 2 * DEPTH_MAX)) == b"%d" % (2 * DEPTH_MAX)


@pytest.fixture
def client() -> EngineClient:
    client = new_client()
    client(*"FT.CREATE items SCHEMA n NUMERIC".split())
    for number in range(5):
        client("HSET", f"item:{number}", "n", number)
    return client


def test_the_deepest_expression_in_the_longest_pipeline(client: EngineClient) -> None:
    def run(depth: int, steps: int) -> Any:
        deep = "(1&&" * (depth - 1) + "1" + ")" * (depth - 1)
        return client("FT.AGGREGATE", "items", "*", "FILTER", deep, *["FILTER", 1] * (steps - 1))

    assert run(DEPTH_MAX, PIPELINE_LENGTH_MAX)[0] == 5
    assert b"levels" in run(DEPTH_MAX + 1, PIPELINE_LENGTH_MAX)
    assert b"steps" in run(DEPTH_MAX, PIPELINE_LENGTH_MAX + 1)


def open_cursor(client: EngineClient) -> Any:
    options = "LOAD 1 n WITHCURSOR COUNT 1 MAXIDLE 100".split()
    page, cursor = client("FT.AGGREGATE", "items", "@n:[0 9]", *options)
    assert page == [5, [b"n", b"0"]]
    return cursor


def read(client: EngineClient, cursor: int, *options: Any) -> Any:
    return client("FT.CURSOR", "READ", "items", cursor, *options)


def test_a_cursor_ends_with_its_last_page(client: EngineClient) -> None:
    cursor = open_cursor(client)
    assert read(client, cursor, "COUNT", 3)[1] == cursor
    assert read(client, cursor) == [[5, [b"n", b"4"]], 0]
    assert read(client, cursor).startswith(b"Cursor not found")


def test_a_cursor_returns_the_documents_that_still_match(client: EngineClient) -> None:
    cursor = open_cursor(client)
    client("DEL", "item:1")
    client("HSET", "item:2", "n", 99)
    client("HSET", "item:3", "n", 7)
    client("PEXPIRE", "item:4", 1)
    client.tick(2)
    assert read(client, cursor, "COUNT", 9) == [[5, [b"n", b"7"]], 0]


def test_later_pages_have_scores_and_matched_terms() -> None:
    client = new_library()
    request = "FT.AGGREGATE books cook|cold ADDSCORES APPLY matched_terms() AS terms".split()
    first, cursor = client(*request, "WITHCURSOR", "COUNT", 1)
    rest, _ = read(client, cursor, "COUNT", 9)
    assert first + rest[1:] == client(*request)


def test_an_idle_cursor_is_closed_and_frees_its_memory(client: EngineClient) -> None:
    before_bytes = client.node.memory.not_counted_bytes()
    cursor = open_cursor(client)
    assert client.node.memory.not_counted_bytes() > before_bytes
    client.tick(100)
    assert read(client, cursor)[1] == cursor
    client.tick(101)
    assert read(client, cursor).startswith(b"Cursor not found")
    client.engine.cron()
    assert client.node.memory.not_counted_bytes() == before_bytes


def test_a_cursor_is_only_for_its_user_with_the_same_permissions(client: EngineClient) -> None:
    client(*"ACL SETUSER reader on nopass ~* +@all".split())
    reader = client.another()
    reader("AUTH", "reader", "")
    cursor = open_cursor(reader)
    assert read(client, cursor).startswith(b"Cursor not found")
    assert read(reader, cursor)[1] == cursor
    client(*"ACL SETUSER reader resetkeys".split())
    assert read(reader, cursor).startswith(b"Cursor not found")


def test_the_number_of_cursors_is_limited(client: EngineClient) -> None:
    cursors = [open_cursor(client) for _ in range(CURSORS_PER_INDEX_MAX)]
    assert b"INDEX_CURSOR_LIMIT" in client(*"FT.AGGREGATE items * WITHCURSOR COUNT 1".split())
    assert client("FT.CURSOR", "DEL", "items", cursors[0]) == b"OK"
    assert open_cursor(client)


@pytest.mark.slow
@pytest.mark.parametrize("command", [b"FT.SEARCH", b"FT.AGGREGATE"])
def test_hostile_requests(command: bytes) -> None:
    client = new_client(search_timeout=25)
    for request in hostile_search.populate():
        client(*request)
    slow_down(client, step_us=1)
    rng = Random(1)
    replies = [client(command, *hostile_search.arguments(rng, command, 1000)) for _ in range(200)]
    assert client.engine.stats.unexpected_errors == 0
    assert sum(not isinstance(reply, ReplyError) for reply in replies) > 40
