"""The blocking client and the INFO parser, against a peer that sends prepared bytes."""

import socket
from collections.abc import Iterator

import pytest

from pyredis.protocol.client.blocking import (
    Client,
    Connection,
    ResponseError,
    Target,
    TransportError,
)
from pyredis.protocol.client.info import parse_info
from pyredis.protocol.client.replies import Failure

Pair = tuple[Client, socket.socket]


@pytest.fixture
def pair() -> Iterator[Pair]:
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        Client(Target(*listener.getsockname())) as client,
        listener.accept()[0] as peer,
    ):
        yield client, peer


def test_a_pipeline_returns_errors_and_a_call_raises_them(pair: Pair) -> None:
    client, peer = pair
    peer.sendall(b":1\r\n-ERR one\r\n-ERR two\r\n")
    replies = client.pipeline([("INCR", b"a"), ("X", 1.5)])
    assert (replies, type(replies[1])) == ([1, "ERR one"], Failure)
    assert peer.recv(100) == b"*2\r\n$4\r\nINCR\r\n$1\r\na\r\n*2\r\n$1\r\nX\r\n$3\r\n1.5\r\n"
    with pytest.raises(ResponseError) as caught:
        client.call("X")
    assert caught.value.reply == "ERR two"


def test_a_connection_that_ends_within_a_reply(pair: Pair) -> None:
    client, peer = pair
    peer.sendall(b"$5\r\nab")
    peer.shutdown(socket.SHUT_WR)
    with pytest.raises(TransportError, match="connection closed"):
        client.read()


@pytest.mark.parametrize("piece_bytes", [1, 7, 1000])
@pytest.mark.parametrize(
    "wire", [b"\n+FULLRESYNC id 0\r\n\n$3\r\nRDB", b"$EOF:%b\r\nRDB%b" % (b"m" * 40, b"m" * 40)]
)
def test_a_snapshot_in_any_pieces(wire: bytes, piece_bytes: int) -> None:
    class Prepared(Connection):
        def __init__(self) -> None:
            self.buffer, self.rest = b"", wire

        def fill(self) -> None:
            assert self.rest
            self.buffer += self.rest[:piece_bytes]
            self.rest = self.rest[piece_bytes:]

    assert b"".join(Prepared().read_snapshot()) == b"RDB"


def test_info_fields() -> None:
    reply = b"# Title: x\r\na:1\r\n\r\nno colon\r\nip:::1\nempty:\r\nbad:\xff"
    assert parse_info(reply) == {"a": "1", "ip": "::1", "empty": "", "bad": "\udcff"}
