"""A minimal Redis client for the benchmarks: one command, one reply line.

A client library would add its own overhead and retries to the figures. This client encodes a
command directly and reads only the first line of the reply, which is enough for PING, FLUSHALL,
DBSIZE and SET. Only `info` and `fields` read a whole bulk reply.
"""

import socket

from pyredis.protocol.resp import encode_command

HOST = "127.0.0.1"
TIMEOUT_S = 60.0


class ReplyError(RuntimeError):
    """The server answered with an error, or closed the connection."""


def connect(port: int) -> socket.socket:
    """Return a socket connected to a local port. Raises OSError if the connection fails."""
    return socket.create_connection((HOST, port), timeout=TIMEOUT_S)


def read_line(connection: socket.socket) -> tuple[bytes, bytes]:
    """Return the first reply line without CRLF, and what was read beyond it."""
    received = b""
    while b"\r\n" not in received:
        chunk = connection.recv(65536)
        if not chunk:
            raise ReplyError("the server closed the connection")
        received += chunk
    line, rest = received.split(b"\r\n", 1)
    return line, rest


def call(port: int, *args: bytes) -> bytes:
    """Send one command and return the first line of its reply. Raises ReplyError for an error."""
    with connect(port) as connection:
        connection.sendall(encode_command(args))
        line, _ = read_line(connection)
    if line.startswith(b"-"):
        raise ReplyError(line.decode(errors="replace"))
    return line


def info(port: int, section: bytes) -> dict[str, str]:
    """Return the fields of one INFO section as a dict."""
    return fields(port, b"INFO", section)


def fields(port: int, *args: bytes) -> dict[str, str]:
    """Send a command and parse its `name:value` lines. Raises ReplyError for a non-bulk reply."""
    with connect(port) as connection:
        connection.sendall(encode_command(args))
        line, text = read_line(connection)
        if not line.startswith(b"$"):
            raise ReplyError(line.decode(errors="replace"))
        while len(text) < int(line[1:]):
            chunk = connection.recv(65536)
            if not chunk:
                raise ReplyError("the server closed the connection")
            text += chunk
    pairs = (row.split(":", 1) for row in text.decode().splitlines() if ":" in row)
    return dict(pairs)
