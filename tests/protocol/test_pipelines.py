"""The fast parser, compared with the incremental one."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyredis.protocol.pipelines import parse
from pyredis.protocol.requests import RequestReader
from pyredis.protocol.resp import encode_command

WORDS = st.sampled_from(
    [
        b"GET",
        b"k",
        b"",
        b"\r\n",
        b"a\r\n$1\r\nb",
        b"*1",
        b"$1",
        b"x" * 1024,
        b"y\r\n" * 2000,
        b"z" * 5000,
    ]
)
REQUESTS = st.lists(WORDS, min_size=1, max_size=5)
PIPELINES = st.lists(REQUESTS, max_size=6) | st.builds(
    lambda request, count, more: [request] * count + more,
    REQUESTS,
    st.integers(1, 9),
    st.lists(REQUESTS, max_size=1),
)


@given(PIPELINES, st.integers(0, 400), st.sampled_from([b"", b"0", b"2", b"\r", b"\n", b"$", b"-"]))
@settings(max_examples=200)
def test_damaged_input_gives_a_prefix_of_the_full_parsers_requests(
    requests: list[list[bytes]], at: int, damage: bytes
) -> None:
    whole = b"".join(map(encode_command, requests))
    for data in whole, whole[:at], whole[:-at], whole[:at] + damage + whole[at + 1 :]:
        found, rest = parse(data)
        assert b"".join(map(encode_command, found)) + rest == data
        reader = RequestReader()
        reader.receive(data)
        assert [reader.next() for _ in found] == found


@pytest.mark.parametrize("count", [1, 3, 8])
@pytest.mark.parametrize(
    "value",
    [b"v", b"a\r\nb", b"x" * 16384, b"<p>\r\n" * 300, b"\r\n" * 9000],
    ids=len,
)
def test_no_value_is_left_to_the_full_parser(value: bytes, count: int) -> None:
    requests = [[b"SET", b"k", value]] * count
    for pipeline in requests, [[b"GET", b"k" * 600], *requests, [b"PING"]]:
        assert parse(b"".join(map(encode_command, pipeline))) == (pipeline, b"")
