"""A blocking client for any server that speaks RESP.

    with Client(Target(port=6379, password="secret")) as client:
        client.call("SET", "greeting", "hello")
        client.pipeline([("INCR", "a"), ("INCR", "b")])   # [1, 1]
        client.info("replication")["role"]                # "master"

``Connection`` is the transport: it sends commands and receives bytes. ``Client`` adds
authentication and reply parsing. Neither reconnects, retries or follows cluster redirections.
"""

import contextlib
import os
import socket
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from typing import Final, NamedTuple, Self

from pyredis.base.starting import load
from pyredis.base.system.sockets import unix_socket
from pyredis.base.version import VALKEY_REPLICA_VERSION
from pyredis.protocol.client.info import parse_info, parse_pairs
from pyredis.protocol.client.replies import Failure, Reply, ReplyReader
from pyredis.protocol.resp import encode_command

TIMEOUT_S: Final = 30.0
_CHUNK_BYTES: Final = 1 << 18
_LINE_MAX_BYTES: Final = 1 << 16
_EOF_MARK_BYTES: Final = 40


class Target(NamedTuple):
    """The address of a server, with the credentials and TLS options for connecting to it."""

    host: str = "127.0.0.1"
    port: int = 6379
    unix_path: str = ""
    user: str = ""
    password: str = ""
    tls: bool = False
    ca_file: str = ""
    cert_file: str = ""
    key_file: str = ""
    insecure: bool = False  # do not verify the server's certificate

    @property
    def name(self) -> str:
        """The address for messages: the Unix socket path, or ``host:port``."""
        return self.unix_path or f"{self.host}:{self.port}"

    @property
    def auth_command(self) -> tuple[str, ...]:
        """The AUTH command for these credentials; empty if there is no password."""
        user = (self.user,) if self.user else ()
        return ("AUTH", *user, self.password) if self.password else ()


class ClientError(Exception):
    """A request has failed. The message is one sentence that names the server."""

    def __init__(self, message: str, *, server: str = "", reason: str = "") -> None:
        """Keep the parts of the message, for callers that write their own.

        Args:
            message: The whole sentence.
            server: The server's address, if ``reason`` does not name it.
            reason: What went wrong. The default is ``message``.
        """
        super().__init__(message)
        self.server = server
        self.reason = reason or message


class ResponseError(ClientError):
    """The server has replied with an error. The connection is still usable."""

    def __init__(self, target: Target, reply: str) -> None:
        super().__init__(f"{target.name}: {reply}", server=target.name, reason=reply)
        self.reply = reply


class TransportError(ClientError):
    """The connection could not be opened, was lost, timed out, or did not carry RESP.

    The original exception is in ``__cause__``. The connection cannot be used any more.
    """


def to_argv(arguments: Iterable[object]) -> list[bytes]:
    """Convert command arguments to bytes. Anything but bytes is formatted with ``str``."""
    return [
        bytes(argument)
        if isinstance(argument, (bytes, bytearray))
        else str(argument).encode("utf-8", "surrogateescape")
        for argument in arguments
    ]


class Connection:
    """A TCP, TLS or Unix socket connection to a server. All methods raise OSError on failure."""

    def __init__(self, target: Target, timeout_s: float | None = TIMEOUT_S) -> None:
        """Connect. ``timeout_s`` applies to each socket operation; None waits forever."""
        self.target = target
        self.socket = _connect(target, timeout_s)
        self.buffer = b""  # received, but not consumed yet

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def send(self, *arguments: object) -> None:
        """Send a command without waiting for its reply."""
        self.socket.sendall(encode_command(to_argv(arguments)))

    def fill(self) -> None:
        """Wait for more bytes and append them to ``buffer``. Raises ConnectionError at EOF."""
        data = self.socket.recv(_CHUNK_BYTES)
        if not data:
            raise ConnectionError("connection closed")
        self.buffer += data

    def take(self, size: int = _CHUNK_BYTES) -> bytes:
        """Consume and return between 1 and ``size`` bytes, waiting if there are none."""
        if not self.buffer:
            self.fill()
        data = self.buffer[:size]
        self.buffer = self.buffer[size:]
        return data

    def read_line(self) -> bytes:
        """Consume one line, and return it without its line ending.

        Raises OSError if the connection fails or the line is too long.
        """
        while (end := self.buffer.find(b"\n")) < 0:
            if len(self.buffer) > _LINE_MAX_BYTES:
                raise ConnectionError("line too long")
            self.fill()
        return self.take(end + 1).rstrip(b"\r\n")

    def read_snapshot(self) -> Iterator[bytes]:
        """Yield, in chunks, the RDB file with which a primary answers SYNC or PSYNC.

        Raises ResponseError if the primary refuses.
        """
        header = b""
        # Empty lines are keepalives while the snapshot is made; PSYNC first gets +FULLRESYNC.
        while not header or header.startswith(b"+FULLRESYNC"):
            header = self.read_line()
        if header.startswith(b"$EOF:") and len(header) == 5 + _EOF_MARK_BYTES:
            # A diskless transfer has no length. It ends with the mark, which may span two chunks.
            held = b""
            while not held.endswith(header[5:]):
                held = held[-_EOF_MARK_BYTES:] + self.take()
                yield held[:-_EOF_MARK_BYTES]
        elif header.startswith(b"$") and header[1:].isdigit():
            remaining = int(header[1:])
            while remaining:
                chunk = self.take(remaining)
                remaining -= len(chunk)
                yield chunk
        else:
            raise ResponseError(self.target, f"SYNC refused: {header[1:].decode(errors='replace')}")

    def close(self) -> None:
        """Close the connection. With TLS, send ``close_notify`` without waiting for the peer's."""
        if hasattr(self.socket, "unwrap"):
            with contextlib.suppress(OSError, ValueError):
                self.socket.settimeout(0)
                self.socket.unwrap()
        self.socket.close()


class Client:
    """A connection that authenticates and parses replies. All methods raise ClientError.

    ``replies.py`` lists the Python types of the replies.
    """

    def __init__(self, target: Target, timeout_s: float | None = TIMEOUT_S) -> None:
        """Connect, and authenticate if there is a password. ``timeout_s=None`` waits forever.

        Raises TransportError if the connection fails, and ClientError if AUTH is rejected.
        """
        self.target = target
        self._reader = ReplyReader()
        try:
            self._connection = Connection(target, timeout_s)
        except (OSError, UnicodeError) as error:
            reason = _reason(error) if isinstance(error, OSError) else "invalid host name"
            message = f"Could not connect to Redis at {target.name}: {reason}"
            raise TransportError(message, server=target.name, reason=reason) from error
        try:
            if target.auth_command:
                self.call(*target.auth_command)
        except ClientError:
            self.close()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def set_timeout(self, timeout_s: float | None) -> None:
        """Change the limit for each later operation, in seconds. None waits forever."""
        self._connection.socket.settimeout(timeout_s)

    def call(self, *arguments: object) -> Reply:
        """Send a command and return its reply. Raises ResponseError for an error reply."""
        reply = self.request(*arguments)
        if isinstance(reply, Failure):
            raise ResponseError(self.target, reply)
        return reply

    def request(self, *arguments: object) -> Reply:
        """Send a command and return its reply. An error reply is returned as a ``Failure``."""
        return self.pipeline([arguments])[0]

    def pipeline(self, commands: Iterable[Sequence[object]]) -> list[Reply]:
        """Send commands in one write and return their replies, errors as ``Failure``.

        Raises TransportError if the connection fails.
        """
        encoded = [encode_command(to_argv(command)) for command in commands]
        return self.exchange(b"".join(encoded), len(encoded))

    def exchange(self, requests: bytes, count: int) -> list[Reply]:
        """Do what ``pipeline`` does, for ``count`` requests that are already encoded.

        Raises TransportError if the connection fails.
        """
        try:
            self._connection.socket.sendall(requests)
        except OSError as error:
            raise self._failed(error) from error
        return self._read(count)

    def read(self) -> Reply:
        """Return the next reply or push message, such as one that follows SUBSCRIBE.

        Raises TransportError if the connection fails, or the data is not RESP.
        """
        return self._read(1)[0]

    def _read(self, count: int) -> list[Reply]:
        replies: list[Reply] = []
        try:
            while True:
                replies += islice(self._reader.replies(), count - len(replies))
                if len(replies) == count:
                    return replies
                self._reader.receive(self._connection.take())
        except ValueError as error:
            raise TransportError(f"{self.target.name} is not a Redis server: {error}") from error
        except OSError as error:
            raise self._failed(error) from error

    def info(self, *sections: str) -> dict[str, str]:
        """Return the fields of INFO by name, for the given sections or the default ones.

        Raises ClientError for an error reply, and TransportError if there is no valid reply.
        """
        reply = self.call("INFO", *sections)
        if not isinstance(reply, bytes):
            raise TransportError(f"{self.target.name} is not a Redis server: INFO returns no text")
        return parse_info(reply)

    def config(self, name: str) -> str:
        """Return the value of a configuration directive, or "" if the server does not know it."""
        return next(iter(parse_pairs(self.call("CONFIG", "GET", name)).values()), "")

    def dump(self) -> Iterator[bytes]:
        """Request a snapshot with SYNC, as a replica would, and yield the RDB file in chunks.

        Afterwards the connection can only be closed.

        Raises TransportError if the connection fails.
        """
        # A server that does not know an option rejects it, and sends the snapshot all the same.
        options = {"capa": "eof", "rdb-only": "1", "version": VALKEY_REPLICA_VERSION}
        self.pipeline([("REPLCONF", name, value) for name, value in options.items()])
        try:
            self._connection.send("SYNC")
            yield from self._connection.read_snapshot()
        except OSError as error:
            raise self._failed(error) from error

    def close(self) -> None:
        """Close the connection."""
        self._connection.close()

    def _failed(self, error: OSError) -> TransportError:
        server = self.target.name
        reason = _reason(error)
        return TransportError(f"{server}: {reason}", server=server, reason=reason)


def is_listening(target: Target) -> bool:
    """Return whether a server accepts connections at ``target``."""
    try:
        _connect(target._replace(tls=False), 1.0).close()
    except OSError:
        return False
    return True


def _reason(error: OSError) -> str:
    text = error.strerror or str(error)
    return f"{os.fsdecode(error.filename)}: {text}" if error.filename else text


def _connect(target: Target, timeout_s: float | None) -> socket.socket:
    if target.unix_path:
        sock = unix_socket()
        try:
            sock.settimeout(timeout_s)
            sock.connect(target.unix_path)
        except OSError:
            sock.close()
            raise
        return sock
    context = load("pyredis.protocol.client.tls").tls_context(target) if target.tls else None
    sock = socket.create_connection((target.host, target.port), timeout_s)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return sock if context is None else context.wrap_socket(sock, server_hostname=target.host)
