"""Raft's messages on the wire, and the connections to the peers that carry them.

A request is a command on the peer's client port, and its reply is an array:

    RAFT HELLO <sender> <receiver> <databases> <member> ...       once, after AUTH
    RAFT CALL <group ID> RequestVote 8 127.0.0.1:7002 41 7        the fields, in their order
    -> ["8", "1"]

A connection has at most one request in flight. One more may wait behind it, and a newer request
takes that one's place. Raft tolerates the loss, because the newer request says all that the older
one did. So a slow peer causes no queue, and the entries of many batches reach it in one message.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from pyredis.base.interfaces import machine as net
from pyredis.base.timers import NEVER
from pyredis.config.config import encode
from pyredis.protocol.client.replies import Failure, ReplyReader
from pyredis.protocol.resp import encode_command
from pyredis.raft.messages import REPLY_TYPES, Entry, Reply, Request

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine

REQUEST_TYPES: Final = {kind.__name__.encode(): kind for kind in REPLY_TYPES}
_SLOWEST_BYTES_PER_MS: Final = 1000  # A large request may take longer than a small one.
_RETRIES_PER_TIMEOUT: Final = 20
_REFUSAL: Final = "it replies: "


def words_of(message: Request | Reply) -> list[bytes]:
    """Encode the fields of a message. Entries are their number, then each term and command."""
    words: list[bytes] = []
    for value in message:
        if isinstance(value, int):
            words.append(b"%d" % value)
        elif isinstance(value, tuple):
            words.append(b"%d" % len(value))
            for entry in value:
                words += b"%d" % entry.term, entry.command
        else:
            words.append(value.encode() if isinstance(value, str) else value)
    return words


def _number(words: Iterator[bytes]) -> int:
    number = int(next(words))
    if not 0 <= number < 1 << 63:
        raise ValueError(f"{number} is out of range")
    return number


_READERS: Final[dict[object, Callable[[Iterator[bytes]], object]]] = {
    int: _number,
    bool: lambda words: bool(_number(words)),
    bytes: next,
    str: lambda words: next(words).decode(),
    tuple[Entry, ...]: lambda words: tuple(
        [Entry(_number(words), next(words)) for _ in range(_number(words))]
    ),
}


def message_of(kind: Any, words: Sequence[bytes]) -> Any:
    """Decode a message of the class ``kind``. Raises ValueError."""
    try:
        rest = iter(words)
        message = kind(*[_READERS[field](rest) for field in kind.__annotations__.values()])
    except (StopIteration, TypeError):
        raise ValueError(f"incomplete {kind.__name__}") from None
    if next(rest, None) is not None:
        raise ValueError(f"too many fields for {kind.__name__}")
    return message


def host_and_port(member: str) -> tuple[str, int]:
    """Split a member's ID. An IPv6 address loses its brackets."""
    host, _, port = member.rpartition(":")
    return host.strip("[]"), int(port)


class Call(NamedTuple):
    """A request that waits for its reply."""

    request: Request
    round: int  # see ``extensions/quorum.py``


class Link:
    """The connection to one peer, which is opened when there is something to send."""

    def __init__(self, engine: Engine, me: str, peer: str, actions: list[net.Action]) -> None:
        """``actions`` is where the link actions are put, for the end of the batch."""
        self._engine = engine
        self._me = me
        self.peer = peer
        self._actions = actions
        self.number = 0  # of the link; 0 while there is none
        self.error = ""  # the last failure, until a request succeeds
        self._reader = ReplyReader()
        self._login_replies = 0  # how many must arrive before requests may be sent
        self._in_flight: Call | None = None
        self._waiting: Request | None = None
        self._waiting_until_ms = 0
        self._timeout_ms = NEVER  # when the connection is given up, unless a reply arrives
        self._retry_ms = 0  # the earliest time for the next connection

    @property
    def is_refused(self) -> bool:
        """Whether the last failure was a reply of the peer, rather than a fault of the network."""
        return self.error.startswith(_REFUSAL)

    def send(self, request: Request) -> None:
        """Send a request at the next ``flush`` at which the connection is free."""
        self._waiting = request
        self._waiting_until_ms = self._after_timeout()

    def _after_timeout(self) -> int:
        return self._engine.monotonic_ms + self._engine.config.raft_election_timeout

    def deadline(self) -> int:
        """Return the monotonic time by which ``flush`` must be called."""
        return self._retry_ms if self._waiting is not None and not self.number else self._timeout_ms

    def flush(self, group_id: str, round_: int, new_number: Callable[[], int]) -> None:
        """Give up a silent connection, open a new one, or send the request that waits."""
        now_ms = self._engine.monotonic_ms
        if now_ms >= self._timeout_ms:
            self.close("no reply within an election timeout")
        if self._waiting is None or self._login_replies or self._in_flight is not None:
            return
        if self.number:
            request, self._waiting = self._waiting, None
            name = type(request).__name__.encode()
            data = encode_command([b"RAFT", b"CALL", group_id.encode(), name, *words_of(request)])
            self._actions.append(net.Send(self.number, data))
            self._in_flight = Call(request, round_)
            self._timeout_ms = self._after_timeout() + len(data) // _SLOWEST_BYTES_PER_MS
        elif now_ms >= self._waiting_until_ms:
            self._waiting = None  # If it still matters, a timer of the rules has repeated it.
        elif now_ms >= self._retry_ms:
            self.number = new_number()
            self._reader = ReplyReader()
            self._login_replies = 1
            self._timeout_ms = self._after_timeout()
            is_tls = self._engine.config.tls_replication
            self._actions.append(net.Connect(self.number, *host_and_port(self.peer), is_tls))

    def on_connected(self) -> None:
        """Log in as a replica would, and introduce this member."""
        config = self._engine.config
        commands = [
            ["RAFT", "HELLO", self._me, self.peer, str(config.databases), *config.raft_nodes]
        ]
        if config.masterauth:
            commands.insert(0, ["AUTH", config.masteruser or "default", config.masterauth])
        data = b"".join(encode_command([*map(encode, words)]) for words in commands)
        self._actions.append(net.Send(self.number, data))
        self._login_replies = len(commands)

    def on_received(self, data: bytes) -> tuple[Call, Reply] | None:
        """Parse bytes from the peer. Return the request in flight and its reply, once complete."""
        self._reader.receive(data)
        try:
            for reply in self._reader.replies():
                call = self._in_flight
                if isinstance(reply, Failure) or not (self._login_replies or call):
                    needs_login = str(reply).startswith(("NOAUTH", "WRONGPASS"))
                    advice = " Check masterauth here." if needs_login else ""
                    self.close(f"{_REFUSAL}{reply}{advice}")
                    return None
                self._login_replies = max(0, self._login_replies - 1)
                if not self._login_replies:
                    self._timeout_ms = NEVER
                if call is not None:
                    message = message_of(REPLY_TYPES[type(call.request)], reply)
                    self._in_flight = None
                    self.error = ""
                    return call, message
        except ValueError as error:
            self.close(f"its reply is not valid: {error}")
        return None

    def close(self, reason: str) -> None:
        """Close the connection. A request without a reply is sent again on the next one."""
        engine = self._engine
        was_idle = self._in_flight is None and self._waiting is None
        if not was_idle and reason != self.error:
            self.error = reason
            engine.log("notice", f"Raft: a request to {self.peer} has failed: {reason}")
        if self.number:
            self._actions.append(net.Close(self.number))
        if self._waiting is None and self._in_flight is not None:
            self._waiting = self._in_flight.request
        self.number = 0
        self._login_replies = 0
        self._in_flight = None
        self._timeout_ms = NEVER
        pause_ms = engine.config.raft_election_timeout // _RETRIES_PER_TIMEOUT
        self._retry_ms = engine.monotonic_ms + pause_ms

    def forget(self) -> None:
        """Close the connection, and drop the requests."""
        self._in_flight = self._waiting = None
        self.close("")
