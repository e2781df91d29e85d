"""A client that preserves the RESP type of each reply, for comparing servers and for tests.

It decodes with the independent parser of ``replies.py``, never with that of
``pyredis.protocol.client``.

    simple string   Status(b"OK")     error      ReplyError(b"ERR ...")   push     Push([...])
    null array      NullArray()       set        ("set", [...])           map      ("map", [(k, v)])
    double          ("double", b"1")  verbatim   ("verbatim", b"txt:a")   big      ("big", 1)

Bulk strings, integers, arrays, booleans and null are bytes, int, list, bool and None.
"""

from collections.abc import Callable
from typing import Any, Final

from compat.replies import Incomplete, parse
from pyredis.protocol.client.blocking import Connection, Target

_ANONYMOUS: Final = Target()


class Status(bytes):
    """A simple string reply."""


class ReplyError(bytes):
    """An error reply."""


class Push(list[Any]):
    """A RESP3 push message."""


class NullArray:
    """The null array of RESP2, ``*-1``."""

    def __eq__(self, other: object) -> bool:
        return isinstance(other, NullArray)

    def __hash__(self) -> int:
        return 0

    def __repr__(self) -> str:
        return "NullArray"


_BY_SIGN: Final[dict[str, Callable[[Any], Any]]] = {
    "+": Status,
    "-": ReplyError,
    ">": Push,
    "*": lambda _: NullArray(),
    "#": lambda text: text == b"t",
    "=": lambda text: ("verbatim", text),
    ",": lambda text: ("double", text),
    "(": lambda text: ("big", int(text)),
    "~": lambda items: ("set", items),
    "%": lambda items: ("map", list(zip(items[::2], items[1::2], strict=True))),
}


def parse_reply(data: bytes, at: int = 0) -> tuple[Any, int]:
    """Return the reply at offset ``at``, and the offset of the next one. Raises Incomplete."""
    reply, at = parse(data, at)
    return _typed(reply), at


def _typed(reply: Any) -> Any:
    if type(reply) is list:
        return [_typed(item) for item in reply]
    if type(reply) is tuple:
        return _BY_SIGN[reply[0]](_typed(reply[1]))
    return reply


class WireClient(Connection):
    """A blocking client. Error replies are returned; connection failures raise OSError."""

    def __init__(
        self,
        port: int,
        timeout_s: float = 10.0,
        host: str = "127.0.0.1",
        login: Target = _ANONYMOUS,
    ) -> None:
        """Connect, with the TLS options and the credentials of ``login``."""
        super().__init__(login._replace(host=host, port=port), timeout_s)
        if login.password:
            self(*login.auth_command)

    def read(self) -> Any:
        """Return the next reply or push message."""
        while True:
            try:
                reply, at = parse_reply(self.buffer)
            except Incomplete:
                self.fill()
            else:
                self.buffer = self.buffer[at:]
                return reply

    def __call__(self, *arguments: object) -> Any:
        """Send a command and return its reply."""
        self.send(*arguments)
        return self.read()
