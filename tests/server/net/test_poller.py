"""The poller is edge-triggered, so no input may be left unread."""

from __future__ import annotations

import asyncio
import contextlib
import select
import signal
import socket
from collections.abc import Iterator
from unittest.mock import Mock

import pytest

from pyredis.protocol.resp import encode_command
from pyredis.server.net.connection import READ_BYTES, Connection
from pyredis.server.net.poller import SMALL_BATCH, EpollPoller, Ready
from tests.server.net.helpers import running, until_closed
from tests.support import Node, new_client

pytestmark = pytest.mark.skipif(not hasattr(select, "epoll"), reason="needs epoll")


@contextlib.contextmanager
def stopped(node: Node) -> Iterator[None]:
    node.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        node.process.send_signal(signal.SIGCONT)


@pytest.mark.sample(2)
@pytest.mark.parametrize("size", [8, READ_BYTES - 1, READ_BYTES, READ_BYTES + 1, 2 * READ_BYTES])
def test_all_input_that_arrives_at_once_is_read(size: int) -> None:
    with running() as node:
        staying, leaving = node.client(), node.client()
        assert staying("PING") == leaving("PING")
        with stopped(node):
            for client in (staying, leaving):
                client.socket.sendall(b"ECHO a\r\n".rjust(size))
            leaving.socket.shutdown(socket.SHUT_WR)
        assert staying.read() == b"a"
        assert until_closed(leaving) == b"$1\r\na\r\n"


@pytest.fixture
def sockets() -> Iterator[list[tuple[socket.socket, ...]]]:
    with contextlib.ExitStack() as stack:
        yield [tuple(map(stack.enter_context, socket.socketpair())) for _ in range(3 * SMALL_BATCH)]


@pytest.mark.parametrize(("is_shared", "sizes"), [(False, [1, 1, 1]), (True, [1, 2])])
def test_batches_are_in_the_order_of_arrival(
    sockets: list[tuple[socket.socket, ...]], is_shared: bool, sizes: list[int]
) -> None:
    batches: list[Ready] = []

    def on_ready(ready: Ready) -> bool:
        batches.append(ready)
        if sum(map(len, batches)) == len(sockets):
            loop.stop()
        return is_shared

    with contextlib.closing(asyncio.SelectorEventLoop()) as loop:
        poller = EpollPoller(loop, on_ready)
        for ours, _ in reversed(sockets):
            poller.add(ours.fileno())
        for _, theirs in sockets:
            theirs.send(b"x")
        assert len(poller.ready()) == len(sockets)  # polling does not consume events
        loop.run_forever()
        poller.close()
    assert [fd for batch in batches for fd, _ in batch] == [ours.fileno() for ours, _ in sockets]
    assert list(map(len, batches)) == [SMALL_BATCH * size for size in sizes]


@pytest.mark.parametrize("clients", [1, 3])
def test_each_batch_costs_one_poll(
    sockets: list[tuple[socket.socket, ...]], monkeypatch: pytest.MonkeyPatch, clients: int
) -> None:
    """Between requests the server sleeps in the event loop, however soon the next one comes."""
    epoll = Mock(wraps=select.epoll(), closed=False)
    monkeypatch.setattr(select, "epoll", lambda: epoll)
    used = sockets[:clients]
    with contextlib.closing(asyncio.SelectorEventLoop()) as loop:
        poller = EpollPoller(loop, lambda ready: not all(ours.recv(1) for ours, _ in used))
        for ours, _ in used:
            poller.add(ours.fileno())
        for _ in range(10):
            for _, theirs in used:
                theirs.send(b"x")
            loop.call_soon(loop.stop)
            loop.run_forever()
        poller.close()
    assert epoll.poll.call_count == 10


def test_a_long_value_is_read_at_once_and_short_requests_are_not(
    sockets: list[tuple[socket.socket, ...]],
) -> None:
    long, short = encode_command([b"SET", b"k", b"v" * 30_000]), b"PING\r\n" * 5000
    for sent, size in (long, len(long)), (short, READ_BYTES):
        ours, theirs = sockets[sent is short]
        connection = Connection(ours, new_client().session)
        theirs.sendall(sent)
        assert connection.read_more(connection.read()) == sent[:size]


def test_input_after_urgent_data_is_read() -> None:
    with running() as node:
        client = node.client()
        pong = client("PING")
        with stopped(node):
            for data, flags in ((b"PING\r\n", 0), (b"!", socket.MSG_OOB), (b"ECHO a\r\n", 0)):
                client.socket.sendall(data, flags)
        assert [client.read(), client.read()] == [pong, b"a"]
