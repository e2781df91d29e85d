"""The load generator: connections that each send one pipeline at a time and wait for its replies.

redis-benchmark repeats one command and has no transactions or handshakes. This generator sends any
requests. It is slower than redis-server, so only the server's CPU time is meaningful, not the rate.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple, Self

from bench.cpu.workloads import Command, Request
from pyredis.protocol.client.blocking import Connection, Target, to_argv
from pyredis.protocol.resp import CRLF, encode_command

_STRINGS: Final = b"$="
_AGGREGATES: Final = {ord("*"): 1, ord("~"): 1, ord(">"): 1, ord("%"): 2}  # values per element
_ERROR: Final = ord("-")
_MESSAGES: Final = (b"message\r\n", b"pmessage\r\n", b"invalidate\r\n")


class ErrorReply(ValueError):
    """A server answered with an error, which would skew a timing."""


class Pipeline(NamedTuple):
    """Encoded requests that are sent in one write, and the number of replies to them."""

    data: bytes
    replies: int


def pipelines(requests: Sequence[Request], depth: int, multi: bool = False) -> list[Pipeline]:
    """Group requests into pipelines of ``depth``; with ``multi``, each is a transaction."""
    groups = [list(requests[at : at + depth]) for at in range(0, len(requests), depth)]
    if multi:
        groups = [[[b"MULTI"], *group, [b"EXEC"]] for group in groups]
    return [Pipeline(b"".join(map(encode_command, group)), len(group)) for group in groups]


def skip_values(data: bytes, count: int) -> tuple[int, int]:
    """Skip ``count`` RESP values; return the bytes used and the number of values still missing.

    Published messages and invalidations, which are known by their first word, are not counted.
    Raises ErrorReply.
    """
    at = 0
    while count and (end := data.find(CRLF, at)) >= 0:
        kind, after = data[at], end + 2
        if kind in _STRINGS:
            size = int(data[at + 1 : end])
            after += size + 2 if size >= 0 else 0
            if after > len(data):
                break
            count += 7 <= size <= 10 and data[end + 2 : after] in _MESSAGES
        elif kind in _AGGREGATES:
            count += max(0, int(data[at + 1 : end])) * _AGGREGATES[kind]
        elif kind == _ERROR:
            raise ErrorReply(f"the server replied {data[at + 1 : end].decode()}")
        at, count = after, count - 1
    return at, count


class Clients:
    """A number of connections to one server, closed at the end of a ``with`` block."""

    def __init__(self, address: Target, count: int, handshake: Sequence[Command] = ()) -> None:
        self._connections = [Connection(address, timeout_s=60) for _ in range(count)]
        self.greet([address.auth_command, *handshake] if address.password else handshake)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for connection in self._connections:
            connection.close()

    def greet(self, handshake: Sequence[Command]) -> None:
        """Send these commands on every connection."""
        requests = [to_argv(command) for command in handshake]
        self.run(pipelines(requests, len(requests) or 1) * len(self._connections))

    def run(self, work: Sequence[Pipeline]) -> None:
        """Send the pipelines, one on each connection at a time, and wait for all replies."""
        count = len(self._connections)
        for start in range(0, len(work), count):
            turn = list(zip(self._connections, work[start : start + count], strict=False))
            for connection, pipeline in turn:
                connection.socket.sendall(pipeline.data)
            for connection, pipeline in turn:
                missing = pipeline.replies
                while missing:
                    connection.fill()
                    used, missing = skip_values(connection.buffer, missing)
                    connection.buffer = connection.buffer[used:]
