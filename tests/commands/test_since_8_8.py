"""What Redis has changed in old commands between 8.8 and 8.12. The replies are those of 8.12.2."""

import socket
from pathlib import Path

import pytest

from pyredis.server.net.listeners import ListenError, listen_unix
from tests.support import EngineClient, new_client


def last_reply(client: EngineClient, lines: str) -> object:
    return [client(*line.split()) for line in lines.split("; ")][-1]


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        ("ARINSERT a a b c d e; ARDEL a 1; ARLASTITEMS a 10", [b"a", None, b"c", b"d", b"e"]),
        ("ARINSERT a a b c; ARDEL a 2; ARLASTITEMS a 10", [b"a", b"b"]),
        ("ARSET a 9000000 x; ARLASTITEMS a 2000000", b"ERR count exceeds maximum of 1000000 items"),
        (f"ZADD z 0.1 {'m' * 65}; ZSCAN z 0", [b"0", [b"m" * 65, b"0.1"]]),
        ("ZADD z 1 1; SORT z; OBJECT ENCODING z", b"listpack"),
        ("HOTKEYS START METRICS 1 CPU DURATION 0", b"OK"),
        ("HOTKEYS START METRICS 1 CPU DURATION -1", b"ERR DURATION must be between 0 and 1000000"),
        ("EVAL return(tostring({})) 0", b"table: <opaque>"),
        ("EVAL return(tostring(type)) 0", b"function: <opaque>"),
        ("EVAL return{tostring(1.5),tostring(nil)} 0", [b"1.5", b"nil"]),
    ],
)
def test_replies(client: EngineClient, lines: str, expected: object) -> None:
    assert last_reply(client, lines) == expected


def test_a_trim_frees_a_node_that_has_only_deleted_entries_left(client: EngineClient) -> None:
    last_reply(client, "XADD s 1-0 f v; XADD s 2-0 f v; XDEL s 2-0; XTRIM s MINID 2-0")
    assert client("XINFO", "STREAM", "s")[:4] == [b"length", 0, b"radix-tree-keys", 0]


def test_the_last_of_two_functions_with_one_name_counts(client: EngineClient) -> None:
    code = "for i = 1, 2 do redis.register_function('f', function() return i end) end"
    assert client("FUNCTION", "LOAD", f"#!lua name=twice\n{code}") == b"twice"
    assert client("FCALL", "f", 0) == 2


def test_a_directive_cannot_be_set_twice_under_two_names(client: EngineClient) -> None:
    reply = client("CONFIG", "SET", "busy-reply-threshold", 1, "lua-time-limit", 2)
    assert reply.endswith(b"'lua-time-limit') - duplicate parameter")


@pytest.mark.parametrize(
    ("release", "encoding", "more"),
    [("8.12", b"btree", [2, 0]), ("8.10", b"skiplist", [2, 0]), ("8.8", b"skiplist", [])],
)
def test_what_clients_rely_on_follows_the_release(
    release: str, encoding: bytes, more: list[int]
) -> None:
    client = new_client(announced_version=release, slowlog_log_slower_than=0)
    assert last_reply(client, f"ZADD z 1 {'m' * 65}; OBJECT ENCODING z") == encoding
    assert last_reply(client, "ECHO x; SLOWLOG GET 1")[0][6:] == more


@pytest.mark.parametrize("subscribe", ["SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE"])
@pytest.mark.parametrize(
    ("change", "stays"),
    [("DELUSER u", False), ("SETUSER u resetchannels", False), ("SETUSER v resetchannels", True)],
)
def test_a_subscription_depends_on_the_user_who_made_it(
    client: EngineClient, subscribe: str, change: str, stays: bool
) -> None:
    last_reply(client, "ACL SETUSER u on nopass +@all &*; ACL SETUSER v on nopass +@all &*")
    subscriber = client.another()
    last_reply(subscriber, f"HELLO 3 AUTH u x; {subscribe} news; AUTH v x")
    client("ACL", *change.split())
    assert client("SPUBLISH" if subscribe == "SSUBSCRIBE" else "PUBLISH", "news", "x") == stays


@pytest.mark.unix("Unix sockets")
def test_a_unix_socket_is_taken_over_only_from_a_dead_server(tmp_path: Path) -> None:
    path = str(tmp_path / "s")
    with socket.socket(socket.AF_UNIX) as other:
        other.bind(path)
        other.listen()
        with pytest.raises(ListenError, match="already in use"):
            listen_unix(path, 0, 5)
    listen_unix(path, 0, 5).sock.close()
