"""A simple blocking client for the tools: one connection, one command at a time."""

from __future__ import annotations

import argparse
import contextlib
import os
import socket
import ssl
from collections.abc import Iterator
from typing import Any, BinaryIO, Final, NamedTuple, cast

from pyredis.protocol.resp import encode_command
from pyredis.tools.answers import LINE_MAX_BYTES, Answer, read_answer
from pyredis.tools.console import CHUNK_BYTES, ToolError, cause, reason

TIMEOUT_S: Final = 30.0
_MARK_BYTES: Final = 40


class Target(NamedTuple):
    """The address of a node, with the credentials and TLS options for connecting to it."""

    host: str = "127.0.0.1"
    port: int = 6379
    unix_path: str = ""
    user: str = ""
    password: str = ""
    tls: bool = False
    ca_file: str = ""
    cert_file: str = ""
    key_file: str = ""
    insecure: bool = False

    @property
    def name(self) -> str:
        """The address for messages: the Unix socket path, or ``host:port``."""
        return self.unix_path or f"{self.host}:{self.port}"


def add_login(parser: argparse.ArgumentParser) -> None:
    """Add the authentication and TLS options that ``target_of`` reads to a parser."""
    parser.add_argument("--user", default="")
    parser.add_argument(
        "--pass", dest="password", default="", help="better in the environment: REDISCLI_AUTH"
    )
    parser.add_argument("--tls", action="store_true")
    parser.add_argument("--cacert", default="")
    parser.add_argument("--cert", default="")
    parser.add_argument("--key", default="")
    parser.add_argument("--insecure", action="store_true", help="do not verify the certificate")


def target_at(options: argparse.Namespace, address: str) -> Target:
    """Return the target for ``host:port``, with the ``add_login`` options. Raises ToolError."""
    host, _, port = address.rpartition(":")
    if not port.isdecimal() or not 0 < int(port[:6]) < 1 << 16:
        raise ToolError(f"{address}: expected host:port")
    return target_of(options, host.strip("[]") or "127.0.0.1", int(port))


def target_of(options: argparse.Namespace, host: str, port: int, unix_path: str = "") -> Target:
    """Return the target for an address, with the ``add_login`` options."""
    return Target(
        host,
        port,
        unix_path,
        options.user,
        options.password or os.environ.get("REDISCLI_AUTH", ""),
        options.tls,
        options.cacert,
        options.cert,
        options.key,
        options.insecure,
    )


class Refused(ToolError):
    """The node has replied with an error."""


class Client:
    """A blocking connection to a node. Its methods raise ToolError on any failure."""

    def __init__(self, target: Target, timeout_s: float | None = TIMEOUT_S) -> None:
        """Connect, and authenticate if there is a password. ``timeout_s=None`` waits forever."""
        self.target = target
        try:
            self._socket = _connect(target, timeout_s)
        except (OSError, UnicodeError) as error:
            text = "this is no name of a host"  # UnicodeError
            if isinstance(error, OSError):
                text = cause(error, "") if error.filename else reason(error)
            raise ToolError(f"Could not connect to Redis at {target.name}: {text}") from error
        self._file = cast(BinaryIO, self._socket.makefile("rb"))
        if target.password:
            login = [target.user, target.password] if target.user else [target.password]
            self("AUTH", *login)

    def __call__(self, *words: str | bytes) -> Any:
        """Send a command; return its reply as Python values. Raises Refused for an error reply."""
        return self._plain(self.ask(*words))

    def ask(self, *words: str | bytes) -> Answer:
        """Send a command and return its reply as an ``Answer``, even if it is an error."""
        argv = [word.encode() if isinstance(word, str) else word for word in words]
        try:
            self._socket.sendall(encode_command(argv))
        except OSError as error:
            raise ToolError(f"{self.target.name}: {reason(error)}") from error
        return self.read()

    def read(self) -> Answer:
        """Read the next reply or push message."""
        try:
            return read_answer(self._file)
        except EOFError:
            raise ToolError(f"{self.target.name}: connection closed") from None
        except ValueError as error:
            raise ToolError(f"{self.target.name}: this is no Redis: {str(error)[:60]}") from error
        except OSError as error:
            raise ToolError(f"{self.target.name}: {reason(error)}") from error

    def config(self, name: str) -> str:
        """Return a setting's value from CONFIG GET, or "" if it is unknown. Raises Refused."""
        pair = self("CONFIG", "GET", name)
        return pair[1].decode("utf-8", "surrogateescape") if len(pair) == 2 else ""

    def info(self, section: str) -> dict[str, str]:
        """Return the fields of one section of INFO, by name."""
        lines = self("INFO", section).decode("utf-8", "replace").splitlines()
        return dict(line.split(":", 1) for line in lines if ":" in line)

    def dump(self) -> Iterator[bytes]:
        """Request a snapshot with SYNC, as a replica would, and yield the RDB file in chunks.

        Afterwards the connection can only be closed.
        """
        for words in (("REPLCONF", "capa", "eof"), ("REPLCONF", "rdb-only", "1")):
            try:
                self(*words)
            except Refused:
                pass  # older servers do not support this option
        try:
            self._socket.sendall(encode_command([b"SYNC"]))
            head = self._line()
            while not head:  # empty lines mean that the node is not ready yet
                head = self._line()
            if head.startswith(b"$EOF:"):
                yield from self._until(head[5:])
            elif head[:1] == b"$" and head[1:].isdigit():
                yield from self._sized(int(head[1:]))
            else:
                raise Refused(f"{self.target.name}: SYNC refused: {_text(head[1:])}")
        except OSError as error:
            raise ToolError(f"{self.target.name}: {reason(error)}") from error

    def close(self) -> None:
        """Close the connection. With TLS, send ``close_notify`` without waiting for the peer's."""
        if isinstance(self._socket, ssl.SSLSocket):
            with contextlib.suppress(OSError):
                self._socket.settimeout(0)
                self._socket.unwrap()
        self._file.close()
        self._socket.close()

    def _sized(self, size: int) -> Iterator[bytes]:
        while size:
            chunk = self._file.read(min(size, CHUNK_BYTES))
            if not chunk:
                raise ToolError(f"{self.target.name}: connection closed during the dump")
            size -= len(chunk)
            yield chunk

    def _until(self, mark: bytes) -> Iterator[bytes]:
        """Yield the bytes before the end marker ``mark``, which may span two chunks."""
        if len(mark) != _MARK_BYTES:
            raise ToolError(f"{self.target.name}: the dump begins with an invalid mark")
        held = b""
        read = getattr(self._file, "read1", self._file.read)
        while True:
            chunk = read(CHUNK_BYTES)
            if not chunk:
                raise ToolError(f"{self.target.name}: connection closed during the dump")
            held += chunk
            if held.endswith(mark):
                yield held[:-_MARK_BYTES]
                return
            yield held[:-_MARK_BYTES]
            held = held[-_MARK_BYTES:]

    def _line(self) -> bytes:
        line = self._file.readline(LINE_MAX_BYTES)
        if not line.endswith(b"\n"):
            raise ToolError(f"{self.target.name}: connection closed")
        return line.rstrip(b"\r\n")

    def _plain(self, answer: Answer) -> Any:
        kind, text, items = answer
        if kind == b"-":
            raise Refused(f"{self.target.name}: {_text(text)}")
        if kind == b"*":
            return [self._plain(item) for item in items]
        return None if kind == b"_" else int(text) if kind == b":" else text


def _text(data: bytes) -> str:
    return data.decode("utf-8", "replace")


def _connect(target: Target, timeout_s: float | None) -> socket.socket:
    if target.unix_path:
        made = socket.socket(socket.AF_UNIX)
        made.settimeout(timeout_s)
        made.connect(target.unix_path)
        return made
    context = _tls(target) if target.tls else None
    made = socket.create_connection((target.host, target.port), timeout_s)
    return made if context is None else context.wrap_socket(made, server_hostname=target.host)


def _tls(target: Target) -> ssl.SSLContext:
    for path in filter(None, (target.ca_file, target.cert_file, target.key_file)):
        open(path, "rb").close()  # the errors of ssl do not name the file
    context = ssl.create_default_context(cafile=target.ca_file or None)
    if target.insecure:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    if target.cert_file:
        context.load_cert_chain(target.cert_file, target.key_file or None)
    return context


def is_listening(target: Target) -> bool:
    """Return whether a server accepts connections at ``target``."""
    try:
        _connect(target._replace(tls=False), 1.0).close()
    except OSError:
        return False
    return True
