"""The protocol: fragmentation, limits and garbage input, compared with redis-server."""

import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyredis.protocol import fast_replies
from pyredis.protocol.requests import INLINE_MAX_BYTES, ProtocolError, RequestReader
from pyredis.protocol.resp import (
    BigNumber,
    Error,
    Records,
    Scored,
    SetReply,
    Verbatim,
    encode,
    encode_command,
)
from tests.protocol.wire import exchange
from tests.soak import fuzz
from tests.support import EngineClient, RedisProcess, ReplyError, new_client, new_node

requests = st.lists(
    st.lists(st.binary(max_size=40), min_size=1, max_size=6), min_size=1, max_size=5
)


@given(requests, st.randoms(use_true_random=False))
def test_requests_do_not_depend_on_fragmentation(
    argvs: list[list[bytes]], rng: random.Random
) -> None:
    data = b"".join(map(encode_command, argvs))
    for pieces in ([data], [data[i : i + 1] for i in range(len(data))], _cut(data, rng)):
        reader, found = RequestReader(), []
        for piece in pieces:
            reader.receive(piece)
            while (argv := reader.next()) is not None:
                found.append(argv)
        assert found == argvs
        assert not reader.has_input
        assert reader.held_bytes == 0


@given(st.data(), st.randoms(use_true_random=False))
@settings(max_examples=50)
def test_reader_parses_many_arguments_with_any_content(
    data: st.DataObject, rng: random.Random
) -> None:
    odd = [b"", b"\r\n", b"\r\n$1\r\nx\r\n", b"$3", b"\0", b"x" * 1023, b"x" * 1024, b"y" * 3000]
    argv = data.draw(st.lists(st.sampled_from([b"a", b"bcd", *odd]), min_size=16, max_size=60))
    wire = encode_command(argv) + encode_command([b"PING"])
    reader, found = RequestReader(), []
    for piece in _cut(wire, rng):
        reader.receive(piece)
        while (request := reader.next()) is not None:
            found.append(request)
    assert found == [argv, [b"PING"]]
    assert not reader.has_input
    assert reader.held_bytes == 0


def test_reader_finds_the_wrong_byte_among_many_arguments() -> None:
    for wrong in (b"+1\r\na\r\n", b"$-1\r\n", b"$01x\r\na\r\n"):
        reader = RequestReader()
        reader.receive(b"*40\r\n" + b"$2\r\nab\r\n" * 20 + wrong + b"$2\r\nab\r\n" * 20)
        with pytest.raises(ProtocolError):
            reader.next()


@pytest.mark.parametrize("resp3", [False, True])
@pytest.mark.parametrize("size", [0, 9, 128, 129])
def test_a_map_is_its_keys_and_values_in_turn(size: int, resp3: bool) -> None:
    values = [b"v", b"v" * 1024, 7, -7, None, 1.5, [1.5, {b"a": 1}], {b"b": {}}]
    keys = [b"k" * 1024, 5, *(b"%d" % number for number in range(size))][:size]
    pairs = {key: values[at % len(values)] for at, key in enumerate(keys)}
    head = b"%%%d\r\n" % size if resp3 else b"*%d\r\n" % (2 * size)
    items = [encode(key, resp3=resp3) + encode(value, resp3=resp3) for key, value in pairs.items()]
    assert encode(pairs, resp3=resp3) == head + b"".join(items)


def _cut(data: bytes, rng: random.Random) -> list[bytes]:
    cuts = sorted(rng.sample(range(len(data)), min(5, len(data))))
    return [data[a:b] for a, b in zip([0, *cuts], [*cuts, len(data)], strict=True)]


@pytest.mark.slow
@given(requests, st.randoms(use_true_random=False))
@settings(max_examples=50)
def test_replies_do_not_depend_on_fragmentation(
    argvs: list[list[bytes]], rng: random.Random
) -> None:
    argvs = [[b"ECHO", argv[0]] if len(argv) % 2 else [b"SET", argv[0], argv[-1]] for argv in argvs]
    argvs += [[b"GET", argvs[0][1]], [b"NOPE"], [b"GET"], [b"DBSIZE"]]
    data = b"".join(map(encode_command, argvs))
    whole = new_client().raw(data)
    bytewise, cut = new_client(), new_client()
    assert b"".join(bytewise.raw(data[i : i + 1]) for i in range(len(data))) == whole
    assert b"".join(map(cut.raw, _cut(data, rng))) == whole


@pytest.mark.parametrize("size", [0, 1, 300, 4095, 4096, 16384, 16385, 40000, 3_000_000])
def test_values_of_every_size_round_trip(client: EngineClient, size: int) -> None:
    value = (b"\r\n*1\r\n$4\r\nPING\r\n" * (size // 16 + 1))[:size]
    data = encode_command([b"SET", b"k", value]) + encode_command([b"GET", b"k"])
    out = b""
    for at in range(0, len(data), 16384):
        out += client.raw(data[at : at + 16384])
    assert out == b"+OK\r\n$%d\r\n%b\r\n" % (size, value)


def test_keys_are_binary_safe(client: EngineClient) -> None:
    for key in (b"", b"\r\n", b"\0", b"$3\r\nfoo\r\n", bytes(range(256))):
        client("SET", key, key + b"!")
        assert client("GET", key) == key + b"!"


def test_huge_request_is_parsed_from_small_chunks(client: EngineClient) -> None:
    count = 100_000
    data = encode_command([b"DEL"] + [b"k%d" % i for i in range(count)])
    client("SET", "k77", "x")
    out = b"".join(client.raw(data[at : at + 1000]) for at in range(0, len(data), 1000))
    assert out == b":1\r\n"


def test_bulk_limit_is_exact() -> None:
    client = new_client(proto_max_bulk_len="1mb")
    limit = 1 << 20
    assert client("SET", "k", b"x" * limit) == b"OK"
    out = client.raw(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n" % (limit + 1))
    assert out == b"-ERR Protocol error: invalid bulk length\r\n"
    assert client.session.closing


@pytest.mark.parametrize("name", ["SRANDMEMBER", "HRANDFIELD", "ZRANDMEMBER"])
def test_reply_beyond_the_output_limit_closes_the_client_without_being_built(name: str) -> None:
    client = new_client(client_output_buffer_limit="normal 100000 0 0")
    client("ZADD" if name == "ZRANDMEMBER" else "HSET", "k", 1, 2)
    if name == "SRANDMEMBER":
        client("DEL", "k")
        client("SADD", "k", 1)
    assert len(client(name, "k", -10_000)) == 10_000
    script = "return #redis.call(ARGV[1], 'k', -20000)"
    assert client("EVAL", script, 0, name) == 20_000
    client.engine.take_output()
    client.send(name, "k", -1 << 60)
    assert client.session.closing == "now"


def test_a_whole_request_beyond_the_query_buffer_limit_does_not_run() -> None:
    client = new_client(client_query_buffer_limit="1mb")
    data = encode_command([b"SET", b"k", b"x" * (1 << 20)])
    for at in range(0, len(data), 100_000):
        client.raw(data[at : at + 100_000])
    assert client.session.closing == "now"
    assert client.another()("EXISTS", "k") == 0


def test_query_buffer_limit_closes_the_client() -> None:
    client = new_client(client_query_buffer_limit="1mb")
    data = encode_command([b"SET", b"k", b"x" * 3_000_000])
    for at in range(0, len(data), 16384):
        client.raw(data[at : at + 16384])
    assert client.session.closing == "now"


def test_request_size_is_limited_before_auth() -> None:
    node, clock = new_node(requirepass="secret")
    for data, error in (
        (b"*11\r\n", b"-ERR Protocol error: unauthenticated multibulk length\r\n"),
        (b"*2\r\n$16385\r\n", b"-ERR Protocol error: unauthenticated bulk length\r\n"),
    ):
        assert EngineClient(node, clock).raw(data) == error


def test_output_is_limited_before_auth() -> None:
    node, clock = new_node(requirepass="secret", client_output_buffer_limit="normal 0 0 0")
    client, friend = EngineClient(node, clock), EngineClient(node, clock)
    friend("AUTH", "secret")
    refused = b"-NOAUTH Authentication required.\r\n"
    assert client.raw(b"PING\r\n" * 500) == refused * 500
    assert client.raw(b"PING\r\n" * 600) == b""
    assert client.session.closing == "now"
    assert friend.raw(b"ECHO 1234567890123456789012345\r\n" * 600) != b""


def test_replies_are_encoded_in_both_protocols() -> None:
    for value, resp2, resp3 in (
        (None, b"$-1\r\n", b"_\r\n"),
        (True, b":1\r\n", b"#t\r\n"),
        (1.5, b"$3\r\n1.5\r\n", b",1.5\r\n"),
        ({b"a": 1}, b"*2\r\n$1\r\na\r\n:1\r\n", b"%1\r\n$1\r\na\r\n:1\r\n"),
        (SetReply([1]), b"*1\r\n:1\r\n", b"~1\r\n:1\r\n"),
        (Verbatim(b"hi"), b"$2\r\nhi\r\n", b"=6\r\ntxt:hi\r\n"),
        (BigNumber(1 << 70), b"$22\r\n1180591620717411303424\r\n", b"(1180591620717411303424\r\n"),
        ([b"x"] * 5, b"*5\r\n" + b"$1\r\nx\r\n" * 5, b"*5\r\n" + b"$1\r\nx\r\n" * 5),
        (Error("ERR a\r\nb"), b"-ERR a  b\r\n", b"-ERR a  b\r\n"),
    ):
        assert encode(value, resp3=False) == resp2
        assert encode(value, resp3=True) == resp3
    with pytest.raises(TypeError):
        encode("text")


GARBAGE = [
    b"*a\r\n", b"*03\r\n", b"$3\r\n", b"*2\r\n+3\r\n", b"*1\r\n$-1\r\n", b"*1\r\n\r\n",
    b"*-5\r\nPING\r\n", b"*1\r\n$4xyz\r\nPING\r\n", b"*1\r\n$600000000\r\n", b"SET 'a\r\n",
    b"*99999999999\r\n", b"*1\r\n\x80\r\n", b"*+3\r\n", b"x" * 70000, b"*" + b"1" * 70000,
    b"*1\r\n$0\r\n\r\n", b" \r\n", b"*1\n$4\r\nPING\r\n", b"PING\n",
    b"'' a\r\n", b"*2\r\n$4\r\nfo\no\r\n$1\r\n\xff\r\n", b"*1\r\n$\r\n", b"*\r\n",
    b"*1\r\n$18446744073709551616\r\n", b"\0\0\r\nPING\r\n", b"GET\r\n", b"get a b c\r\n",
    b"*3\r\n$3\r\nset\r\n$1\r\na\r\n$2\r\nabXY*1\r\n$4\r\nPING\r\n", b"foo " + b"y" * 300 + b"\r\n",
    b"foo " + b"y " * 300 + b"\r\n", b"CONFIG\r\n", b"CONFIG nope\r\n", b"*1\r\n$9\r\nCONFIG|GET\r\n",  # noqa: E501
    b"QUIT\r\nPING\r\n", b"*3\r\n$6\r\nCONFIG\r\n$4\r\nnope\r\n$1\r\nx\r\n",
]  # fmt: skip


@pytest.mark.parametrize("data", GARBAGE, ids=lambda data: repr(data[:20]))
def test_protocol_errors_match_redis(real_redis: RedisProcess, data: bytes) -> None:
    engine = new_node()[0].engine
    out, _closing = fuzz.feed(engine, data, [])
    assert out == exchange(real_redis.port, data)


def test_replies_to_mutated_requests_match_redis(real_redis: RedisProcess) -> None:
    for data in fuzz.mutants(seed=11, count=400):
        exchange(real_redis.port, b"FLUSHALL\r\n")
        engine = new_node()[0].engine
        out, _closing = fuzz.feed(engine, data, [])
        assert out == exchange(real_redis.port, data), data


@pytest.mark.slow
def test_random_input_never_crashes_or_leaks() -> None:
    kinds = fuzz.run(20_000, seed=3)
    assert kinds["ReplyError"] > 1000
    assert kinds["closed"] > 1000


def test_reader_raises_at_the_first_wrong_byte() -> None:
    reader = RequestReader()
    reader.receive(b"*1\r\n+")
    assert reader.next() is None  # like Redis, the reader checks a line only once it is complete
    reader.receive(b"\r\n")
    with pytest.raises(ProtocolError):
        reader.next()


@pytest.mark.parametrize("piece_bytes", [1 << 20, 16384, 1000])
def test_line_limit_does_not_depend_on_fragmentation(piece_bytes: int) -> None:
    """The limit also applies to a line that arrives in one piece."""

    def read(start: bytes, line_bytes: int) -> list[bytes] | None:
        data = start + b"1" * (line_bytes - len(start)) + b"\r\n"
        reader = RequestReader()
        for at in range(0, len(data), piece_bytes):
            reader.receive(data[at : at + piece_bytes])
            request = reader.next()
        return request

    assert read(b"ECHO ", INLINE_MAX_BYTES - 1) == [b"ECHO", b"1" * (INLINE_MAX_BYTES - 6)]
    for start, what in (
        (b"ECHO ", "inline request"),
        (b"*", "mbulk count string"),
        (b"*1\r\n$", "bulk count string"),
    ):
        with pytest.raises(ProtocolError, match=f"too big {what}"):
            read(start, INLINE_MAX_BYTES + 5)


def test_error_in_a_pipeline_does_not_affect_other_requests(client: EngineClient) -> None:
    client.send("LPUSH", "l", "x")
    client.replies()
    data = b"".join(map(encode_command, [[b"GET", b"l"], [b"SET", b"a", b"1"], [b"INCR", b"a"]]))
    client.raw(data)
    client.send("GET", "a")
    assert client.replies() == [b"2"]
    assert isinstance(client("GET", "l"), ReplyError)


@given(
    st.lists(
        st.one_of(
            st.builds(
                lambda size, count: encode_command([b"SET", b"k" * size, *[b"v"] * count]),
                st.sampled_from([1, 5000, 70_000]),
                st.sampled_from([1, 40]),
            ),
            st.sampled_from([b"PING\r\n", b"\r\n", b"*0\r\n"]),
        ),
        max_size=6,
    ),
    st.sampled_from([1000, 4096, 30_000, 70_000]),
)
def test_reader_reports_the_size_of_its_incomplete_request(wires: list[bytes], step: int) -> None:
    data = b"".join(wires)
    ends = [0]
    for wire in wires:
        ends.append(ends[-1] + len(wire))
    reader = RequestReader()
    for at in range(0, len(data), step):
        reader.receive(data[at : at + step])
        while reader.next() is not None:
            pass
        received = min(at + step, len(data))
        assert reader.unfinished_bytes == received - max(end for end in ends if end <= received)


@pytest.mark.parametrize("count", [1024, 1025, 2048, 3100])
def test_long_array_encodes_like_its_items(count: int) -> None:
    items = [*[b"same"] * 1024, *(b"%d" % n for n in range(1500)), None, *[b""] * 600][:count]
    assert encode(items) == b"*%d\r\n" % count + b"".join(map(encode, items))


_words = st.sampled_from([b"", b"a", b"12", b"x\r\n", b"y" * 2000])
_scores = st.sampled_from([0.0, -0.0, 1.0, -7.0, 2.0**62, 2.0**63, 0.001, 9999.5]) | st.floats(
    allow_nan=False
)


@pytest.mark.parametrize("odd", [b"", b"y" * 1024, bytearray(b"same"), None, 7, [b""] * 4])
@pytest.mark.parametrize("at", [0, 4, 9])
def test_one_different_item_among_strings_is_encoded_as_itself(odd: object, at: int) -> None:
    items: list[object] = [b"same"] * 10
    items[at] = odd
    assert encode(items) == b"*10\r\n" + b"".join(map(encode, items))


@given(st.lists(_words | st.sampled_from([b"z" * 4096, None, 7]), min_size=1), st.integers(1, 9))
def test_a_run_of_strings_is_encoded_like_its_items(items: list[object], repeats: int) -> None:
    items *= repeats
    assert encode(items) == b"*%d\r\n" % len(items) + b"".join(map(encode, items))


@given(st.lists(st.tuples(_words, _scores), max_size=5), st.sampled_from([1, 1, 50]))
def test_scored_members_are_encoded_like_plain_values(
    pairs: list[tuple[bytes, float]], repeats: int
) -> None:
    pairs *= repeats
    scored = Scored([(score, member) for member, score in pairs])
    for _ in range(2):  # the second time, the scores are remembered
        assert encode(scored, resp3=True) == encode(pairs, resp3=True)
        assert encode(scored, resp3=False) == encode([word for pair in pairs for word in pair])


@given(st.lists(st.tuples(_words, st.lists(_words, max_size=4).map(tuple)), max_size=4))
def test_stream_entries_are_encoded_like_plain_values(
    entries: list[tuple[bytes, tuple[bytes, ...]]],
) -> None:
    assert encode(Records(entries)) == encode(entries)


def test_a_long_reply_of_stream_entries_is_whole() -> None:
    entries = [(b"%d-0" % at, (b"f", b"v" * at) * (at % 3)) for at in range(700)]
    assert encode(Records(entries)) == encode(entries)


@pytest.mark.parametrize(("pause_ms", "warnings"), [(59_999, 1), (60_000, 2)])
def test_an_attack_is_logged_once_a_minute(
    client: EngineClient, pause_ms: int, warnings: int
) -> None:
    lines: list[str] = []
    client.engine.log = lambda level, text: lines.append(text)
    assert client.another().raw(b"PING\r\nPOST /\r\n") == b""
    client.tick(pause_ms)
    assert client.another().raw(b"PING\r\nPOST /\r\n") == b""
    assert len(lines) == warnings


def test_a_command_states_the_length_of_any_argument() -> None:
    for size in range(2 * fast_replies.SMALL):
        argument = b"x" * size
        assert encode_command([argument]) == b"*1\r\n$%d\r\n%b\r\n" % (size, argument)
