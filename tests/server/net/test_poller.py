"""The poller forms batches, and no input or reset goes unnoticed."""

import asyncio
import contextlib
import signal
import socket
import struct
import time
from collections.abc import Callable, Iterator

import pytest

from pyredis.local import wait_until
from pyredis.protocol.resp import encode_command
from pyredis.server.net.connection import READ_BYTES, Connection
from pyredis.server.net.poller import READABLE, BatchScheduler, Poller, Ready
from tests.server.net.helpers import LOOPS, running, until_closed
from tests.support import PyredisProcess, new_client

pytestmark = pytest.mark.linux("stops the server with a signal")


@contextlib.contextmanager
def stopped(node: PyredisProcess) -> Iterator[None]:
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
        yield [tuple(map(stack.enter_context, socket.socketpair())) for _ in range(5)]


@pytest.mark.parametrize("new_loop", LOOPS.values(), ids=list(LOOPS))
def test_the_batch_of_a_timer_includes_all_input_that_has_arrived(
    sockets: list[tuple[socket.socket, ...]], new_loop: Callable[[], asyncio.AbstractEventLoop]
) -> None:
    batches: list[Ready] = []

    def run_batch() -> None:
        batches.append(poller.take())
        loop.stop()

    def on_timer() -> None:
        for _, theirs in sockets:  # after the loop's last poll, as in a process that was preempted
            theirs.send(b"x")
        scheduler.request_after_poll()

    with contextlib.closing(new_loop()) as loop:
        scheduler = BatchScheduler(loop, run_batch)
        poller = Poller(loop, scheduler.request)
        for ours, _ in sockets:
            poller.add(ours.fileno())
        loop.call_later(0.001, on_timer)
        loop.run_forever()
        everyone = {(ours.fileno(), READABLE) for ours, _ in sockets}
        assert set(poller.ready()) == everyone
    assert set(batches[0]) == everyone


@pytest.mark.parametrize("new_loop", LOOPS.values(), ids=list(LOOPS))
def test_no_batch_follows_an_overdue_one_without_a_poll(
    sockets: list[tuple[socket.socket, ...]], new_loop: Callable[[], asyncio.AbstractEventLoop]
) -> None:
    ours, theirs = sockets[0]
    batches: list[Ready] = []

    def run_batch() -> None:
        batches.append(poller.take())
        if len(batches) == 1:
            theirs.send(b"x")  # An answer arrives while this batch runs.
        else:
            loop.stop()

    with contextlib.closing(new_loop()) as loop:
        scheduler = BatchScheduler(loop, run_batch)
        poller = Poller(loop, scheduler.request)
        poller.add(ours.fileno())
        scheduler.request()
        time.sleep(0.15)  # The process is preempted, so that its batch seems to be lost.
        scheduler.request()
        loop.run_forever()
    assert batches[:2] == [[], [(ours.fileno(), READABLE)]]


@pytest.mark.parametrize("last_input", [b"PING\r\n", b"BLPOP k 0\r\n", b"*2\r\n$3\r\nGET"])
def test_a_reset_behind_unread_input_closes_the_connection(last_input: bytes) -> None:
    with running() as node:
        staying, leaving = node.client(), node.client()
        assert staying("PING") == leaving("PING")
        with stopped(node):
            leaving.socket.sendall(last_input)
            leaving.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            leaving.socket.close()
        wait_until(lambda: staying("CLIENT", "LIST").count(b"\n") == 1, 10, "the client is gone")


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
