"""Servers that give scripted replies, in place of the sockets of the blocking client."""

import errno
import shlex
from collections.abc import Callable
from typing import Any

from pyredis.protocol.client.blocking import Target
from pyredis.protocol.requests import RequestReader


class Peers:
    """The scripted servers, by address. Other connections are refused, except to ``real_ports``.

    ``HOST:PORT COMMAND -> REPLY, ...`` sets the replies to the commands that begin with these
    words; the longest match counts, and the last reply is repeated. ``HOST:PORT`` alone removes the
    server. A reply is a Python expression; see ``encode``. AUTH succeeds unless it is scripted.
    """

    def __init__(self, event: Callable[[str, str], None], connect: Callable[..., Any]) -> None:
        self.real_ports: set[int] = set()
        self._event, self._connect = event, connect
        self._servers: dict[str, dict[str, list[Any]]] = {}

    def script(self, line: str, names: dict[str, Any]) -> None:
        addresses, _, rest = line.partition(" ")
        command, _, replies = rest.partition(" -> ")
        for address in addresses.split(","):
            if not rest:
                del self._servers[address]
            else:
                server = self._servers.setdefault(address, {"AUTH": ["+OK"]})
                server[command] = eval(f"[{replies}]", names)

    def connect(self, target: Target, timeout_s: float | None) -> Any:
        options = [
            f"{name}={value}"
            for name, value in zip(target._fields[5:], target[5:], strict=True)
            if value
        ]
        self._event("connect", " ".join([target.name, f"timeout={timeout_s}", *options]))
        if target.port in self.real_ports:
            return self._connect(target, timeout_s)
        if target.name not in self._servers:
            raise ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused")
        return _Socket(target.name, self._servers[target.name], self._event)


def encode(reply: Any) -> bytes:
    """Return a reply in RESP2.

    Bytes are sent as they are, and so is a line that begins with + or -. A dict becomes an array of
    names and values, and a function is called for its reply.
    """
    match reply:
        case bytes():
            return reply
        case str() if reply.startswith(("+", "-")):
            return f"{reply}\r\n".encode()
        case str():
            return b"$%d\r\n%b\r\n" % (len(reply.encode()), reply.encode())
        case int():
            return b":%d\r\n" % reply
        case dict():
            return encode([each for pair in reply.items() for each in pair])
        case list():
            return b"*%d\r\n%b" % (len(reply), b"".join(map(encode, reply)))
    return b"$-1\r\n" if reply is None else encode(reply())


def info(**fields: object) -> str:
    """Return a reply to INFO."""
    return "".join(f"{name}:{value}\r\n" for name, value in fields.items())


class _Socket:
    """When its replies have been read, the connection appears closed."""

    def __init__(self, name: str, script: dict[str, list[Any]], event: Callable[..., None]) -> None:
        self._name, self._script, self._event = name, script, event
        self._reader, self._output = RequestReader(), b""

    def sendall(self, data: bytes) -> None:
        self._reader.receive(data)
        while (argv := self._reader.next()) is not None:
            command = shlex.join(each.decode() for each in argv)
            self._event("send", f"{self._name} {command}")
            known = [each for each in self._script if f"{command} ".startswith(f"{each} ")]
            assert known, f"{self._name} has no reply to {command}"
            replies = self._script[max(known, key=len)]
            self._output += encode(replies.pop(0) if len(replies) > 1 else replies[0])

    def recv(self, size: int) -> bytes:
        data, self._output = self._output[:size], self._output[size:]
        return data

    def close(self) -> None:
        self._event("close", self._name)
