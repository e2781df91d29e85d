"""The limits on what a client may send, at the last byte that is allowed and at the next."""

import pytest

from pyredis.protocol.resp import encode_command
from tests.support import EngineClient, new_client
from tests.support.lines import encode, info, pipeline, run

KB = 1024
MB = 1024 * KB


@pytest.mark.parametrize(
    ("before", "mark", "what"),
    [
        (b"", b"x", b"inline request"),
        (b"", b"*", b"mbulk count string"),
        (b"*1\r\n", b"$", b"bulk count string"),
    ],
)
def test_an_unfinished_line_may_have_64_kb(
    client: EngineClient, before: bytes, mark: bytes, what: bytes
) -> None:
    assert client.raw(b"PING\r\n" + before + mark.ljust(64 * KB, b"1")) == b"+PONG\r\n"
    assert client.raw(b"1") == b"-ERR Protocol error: too big %b\r\n" % what
    assert info(client.another(), "stats", "total_error_replies") == 1


@pytest.mark.parametrize(
    ("largest", "too_large"),
    [([b"k"] * 9, [b"k"] * 10), ([b"k" * 16 * KB], [b"k" * (16 * KB + 1)])],
    ids=["10 words", "16 kB"],
)
def test_requests_are_limited_exactly_while_a_client_is_not_authenticated(
    largest: list[bytes], too_large: list[bytes]
) -> None:
    client = new_client(requirepass="secret")
    assert client("EXISTS", *largest).startswith(b"NOAUTH")
    request = encode_command([b"EXISTS", *too_large])
    replies = client.raw(encode("AUTH secret") + request + encode("RESET") + request)
    assert replies.startswith(b"+OK\r\n:0\r\n+RESET\r\n-ERR Protocol error: unauthenticated")


def test_a_new_bulk_limit_applies_to_a_client_that_is_connected(client: EngineClient) -> None:
    other = client.another()
    run(client, "CONFIG SET proto-max-bulk-len 1mb")
    assert client.raw(b"*1\r\n$%d\r\n" % MB) == b""
    assert other.raw(b"*1\r\n$%d\r\n" % (MB + 1)) == b"-ERR Protocol error: invalid bulk length\r\n"


def test_the_input_of_a_blocked_client_may_fill_its_query_buffer_exactly() -> None:
    client = new_client(client_query_buffer_limit="1mb")
    blocked = client.another()
    pipeline(blocked, "BLPOP k 0")
    blocked.raw(bytes(MB))
    assert client.engine.take_closing() == []
    blocked.raw(bytes(1))
    assert client.engine.take_closing() == [blocked.session]
    assert info(client, "stats", "client_query_buffer_limit_disconnections") == 1


def test_arguments_count_toward_the_query_buffer_until_their_request_has_run() -> None:
    client = new_client(client_query_buffer_limit="1mb")
    argument = b"$600000\r\n" + bytes(600_000) + b"\r\n"
    for _ in range(2):
        assert client.raw(b"*2\r\n$6\r\nEXISTS\r\n" + argument) == b":0\r\n"
    client.raw(b"*3\r\n$6\r\nEXISTS\r\n" + argument)
    client.raw(argument)
    assert client.engine.take_closing() == [client.session]


@pytest.mark.parametrize(
    "last", [b"*1\r\nx\r\n", b'GET "k\r\n', b"QUIT\r\n", b"POST /\r\n", b"Host: x\r\n"]
)
def test_nothing_runs_after_input_that_ends_the_connection(
    client: EngineClient, last: bytes
) -> None:
    run(client, "INCR n")
    write = encode("INCR n")
    client.raw(write + last + write)
    client.raw(write)
    assert client.engine.take_closing() == [client.session]
    assert run(client.another(), "GET n") == b"2"


@pytest.mark.parametrize("first", [b"INCR n\r\n", b"*0\r\n", b"\r\n"])
def test_unusual_input_is_not_read_again_with_the_rest_of_the_next_request(
    client: EngineClient, first: bytes
) -> None:
    request = encode("PING")
    for cut in range(1, len(request)):
        client.raw(first + request[:cut])
        assert client.raw(request[cut:]) == b"+PONG\r\n"
