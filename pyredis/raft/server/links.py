"""Raft's messages on the wire, and the connections to the peers that carry them.

A request is a command on the peer's client port, and its reply is an array:

    RAFT HELLO <sender> <receiver> <databases> <member> ...       once, after AUTH
    RAFT CALL <group ID> RequestVote 8 127.0.0.1:7002 41 7        the fields, in their order
    -> ["8", "1"]

The group ID may be followed by the sender's lineage (``extensions/forks.py``), in the form
``,index:term:checksum`` for each term. Candidates add it, and leaders once on each connection.

A connection has at most one request in flight. One more may wait behind it, and a newer request
takes that one's place. Raft tolerates the loss, because the newer request says all that the older
one did. So a slow peer causes no queue, and the entries of many batches reach it in one message.

A connection is given up when the peer has been silent for an election timeout. A request may take
any time, as long as the peer shows that it is at work (``keepalive.py``).

Followers exchange nothing until the leader fails, and DNS may fail with it. So each member connects
to its peers at its start, and tries a peer's last address when its name fails. If another member
has that address by then, it refuses the HELLO. A stranger would learn the password, so with a
password and without TLS a member uses only the name, and keeps all its connections open instead.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from pyredis.base.interfaces import machine as net
from pyredis.base.timers import NEVER
from pyredis.config.config import encode
from pyredis.protocol.client.replies import Failure, Push, ReplyReader
from pyredis.protocol.resp import encode_command
from pyredis.raft.extensions.forks import TERMS_KEPT, Lineage, Lineages, Opening
from pyredis.raft.messages import (
    REPLY_TYPES,
    AppendEntries,
    AppendEntriesReply,
    Entry,
    InstallSnapshot,
    PreVote,
    Reply,
    Request,
    RequestVote,
)

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.raft.machine import Machine

REQUEST_TYPES: Final = {kind.__name__.encode(): kind for kind in REPLY_TYPES}
_RETRIES_PER_TIMEOUT: Final = 20
NO_REPLY_YET: Final = "no reply so far"
"""The ``error`` of a link during ``send_checked``. Tools find this value in RAFT WHY."""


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


def _number(words: Iterator[object]) -> int:
    word = next(words)
    if isinstance(word, bytes) and word.isdigit() and (number := int(word)) < 1 << 63:
        return number
    raise ValueError("a field is not a number from 0 to 2**63 - 1")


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
    except StopIteration, TypeError:
        raise ValueError(f"incomplete {kind.__name__}") from None
    if next(rest, None) is not None:
        raise ValueError(f"too many fields for {kind.__name__}")
    return message


def lineage_of(text: bytes) -> Lineage:
    """Decode what follows the group ID and its comma. Raises ValueError."""
    openings = text.split(b",", TERMS_KEPT - 1)
    return tuple(message_of(Opening, encoded.split(b":")) for encoded in openings)


def host_and_port(member: str) -> tuple[str, int]:
    """Split a member's ID. An IPv6 address loses its brackets."""
    host, _, port = member.rpartition(":")
    return host.strip("[]"), int(port)


def _remainder(waiting: Request | None, answered: Request, reply: Reply) -> Request | None:
    """Return a waiting request without what the peer has just stored.

    Each heartbeat repeats all that is not acknowledged, so a long request would be sent twice.
    """
    if type(waiting) is InstallSnapshot and waiting is answered:
        return None
    if type(waiting) is not AppendEntries or type(answered) is not AppendEntries:
        return waiting
    assert isinstance(reply, AppendEntriesReply)
    last_index = answered.prev_log_index + len(answered.entries)
    stored = last_index - waiting.prev_log_index
    if not (reply.success and answered.entries and waiting.term == answered.term and stored > 0):
        return waiting
    return waiting._replace(
        prev_log_index=last_index,
        prev_log_term=answered.entries[-1].term,
        entries=waiting.entries[stored:],
    )


class Call(NamedTuple):
    """A request that waits for its reply."""

    request: Request
    round: int  # see ``extensions/quorum.py``


class _KnownReply(NamedTuple):
    """Bytes that were exactly one reply, and so need not be parsed if they come again."""

    data: bytes
    request_type: type[Request]
    message: Reply


class Link:
    """The connection to one peer."""

    def __init__(
        self,
        engine: Engine,
        machine: Machine,
        lineages: Lineages,
        peer: str,
        actions: list[net.Action],
    ) -> None:
        """``actions`` is where the link actions are put, for the end of the batch."""
        self._engine = engine
        self._machine = machine
        self._lineages = lineages
        # This is the term in which this connection has carried the lineage of a leader.
        self._introduced_term = 0
        self.peer = peer
        self._actions = actions
        self._name, self.port = host_and_port(peer)
        self._host = self._name  # the host to connect to: the name, or ``_known_address``
        self._address = ""  # the IP address of the current connection
        self._known_address = ""  # the IP address at which the peer has last accepted a login
        self.number = 0  # the number of the link; 0 while there is no link
        self.error = ""  # the last failure, until a request succeeds
        self.is_refused = False  # That failure was a reply of the peer, not a fault of the network.
        self._reader = ReplyReader()
        self._known_reply: _KnownReply | None = None  # the last input, if it was exactly one reply
        self._login_replies = 0  # the replies that must arrive before requests may be sent
        self._in_flight: Call | None = None
        self._waiting: Request | None = None
        self._waiting_until_ms = 0
        self._timeout_ms = NEVER  # when the connection is given up, if the peer stays silent
        # When the last connection ended. At first, that is long enough ago to connect at once.
        self._closed_ms = engine.monotonic_ms - engine.config.raft_election_timeout

    @property
    def last_host(self) -> str:
        """The IP address at which the peer was last reached, if it is safe; or else its name."""
        return self._address or self._fallback_address or self._name

    @property
    def _fallback_address(self) -> str:
        """The address to try if the name fails; "" if there is none, or it is not safe to use."""
        config = self._engine.config
        would_reveal_password = config.masterauth and not config.tls_replication
        return "" if would_reveal_password else self._known_address

    def send(self, request: Request) -> None:
        """Send a request at the next ``flush`` at which the connection is free."""
        self._waiting = request
        self._waiting_until_ms = self._after_timeout()

    def send_checked(self, request: Request) -> None:
        """Send a request, and count the link as failed until the peer has replied."""
        self.error = NO_REPLY_YET
        self.is_refused = False
        self.send(request)

    def _after_timeout(self) -> int:
        return self._engine.monotonic_ms + self._engine.config.raft_election_timeout

    def deadline(self) -> int:
        """Return the monotonic time by which ``flush`` must be called."""
        return self._timeout_ms if self.number else self._connect_ms()

    def _connect_ms(self) -> int:
        """Return when the next connection is to be opened."""
        timeout_ms = self._engine.config.raft_election_timeout
        if self._waiting is not None:
            return self._closed_ms + timeout_ms // _RETRIES_PER_TIMEOUT
        return NEVER if self._fallback_address else self._closed_ms + timeout_ms

    def on_sign_of_life(self) -> None:
        """Go on waiting for a reply, since the peer is at work."""
        if self._in_flight is not None:
            self._timeout_ms = self._after_timeout()
            self._machine.raft.now_ms = self._engine.monotonic_ms
            self._machine.timeouts.await_reply(self.peer, self._in_flight.request)
        elif self._login_replies and self._address:
            self._timeout_ms = self._after_timeout()

    def discount_stall(self, stall_ms: int) -> None:
        """Allow for a time in which this member has neither sent nor read anything."""
        self._waiting_until_ms += stall_ms
        if self._timeout_ms != NEVER:
            self._timeout_ms += stall_ms

    def flush(self, group_id: str, new_number: Callable[[], int]) -> None:
        """Give up a silent connection, open a new one, or send the request that waits."""
        now_ms = self._engine.monotonic_ms
        if now_ms >= self._timeout_ms:
            self.close("no reply within an election timeout")
        if not self.number:
            if now_ms >= self._waiting_until_ms:
                # If the request still matters, a timer of the rules has repeated it.
                self._waiting = None
            if now_ms >= self._connect_ms():
                self._connect(new_number())
        elif self._waiting is not None and self._in_flight is None and not self._login_replies:
            request, self._waiting = self._waiting, None
            self._call(group_id, request)

    def _connect(self, number: int) -> None:
        self.number = number
        self._introduced_term = 0
        self._reader = ReplyReader()
        self._login_replies = 1
        self._timeout_ms = self._after_timeout()
        if not self._fallback_address:
            self._host = self._name
        is_tls = self._engine.config.tls_replication
        self._actions.append(net.Connect(number, self._host, self.port, is_tls))

    def _call(self, group_id: str, request: Request) -> None:
        if not self.error:  # A connection that keeps breaking may never last for a long request.
            request = self._machine.filled(self.peer, request)
        name = type(request).__name__.encode()
        group_and_lineage = group_id.encode() + self._lineage_for(request)
        data = encode_command([b"RAFT", b"CALL", group_and_lineage, name, *words_of(request)])
        self._actions.append(net.Send(self.number, data))
        self._in_flight = Call(request, self._machine.quorum.round)
        self._timeout_ms = self._after_timeout()

    def _lineage_for(self, request: Request) -> bytes:
        """Return the encoded lineage of this member, if it has to accompany a request."""
        if type(request) is AppendEntries or type(request) is InstallSnapshot:
            if request.term == self._introduced_term:
                return b""
            self._introduced_term = request.term
        elif not isinstance(request, PreVote | RequestVote):
            return b""
        return b"".join(b",%d:%d:%d" % opening for opening in self._lineages.lineage())

    def login(self) -> list[bytes]:
        """Return the encoded commands that log in as a replica would, and introduce this member."""
        config = self._engine.config
        commands = [
            [
                "RAFT",
                "HELLO",
                self._machine.raft.me,
                self.peer,
                str(config.databases),
                *config.raft_nodes,
            ]
        ]
        if config.masterauth:
            commands.insert(0, ["AUTH", config.masteruser or "default", config.masterauth])
        return [encode_command([*map(encode, words)]) for words in commands]

    def on_connected(self, address: net.Address | None) -> None:
        """Log in."""
        self._address = host_and_port(address.peer)[0] if address else self._host
        commands = self.login()
        self._actions.append(net.Send(self.number, b"".join(commands)))
        self._timeout_ms = self._after_timeout()
        self._login_replies = len(commands)

    def on_received(self, data: bytes) -> tuple[Call, Reply] | None:
        """Parse bytes from the peer. Return the request in flight and its reply, once complete."""
        call, known = self._in_flight, self._known_reply
        if call and known and data == known.data and type(call.request) is known.request_type:
            # Within a term, a follower acknowledges every request with the same bytes.
            return self._complete(call, known.message)
        self._known_reply = None
        self._reader.receive(data)
        try:
            for reply in self._reader.replies():
                if isinstance(reply, Push):
                    self.on_sign_of_life()
                    continue
                if isinstance(reply, Failure) or not (self._login_replies or call):
                    needs_login = str(reply).startswith(("NOAUTH", "WRONGPASS"))
                    advice = " Check masterauth here." if needs_login else ""
                    self.close(f"it replies: {reply}{advice}", is_refused=True)
                    return None
                self._login_replies = max(0, self._login_replies - 1)
                if not self._login_replies:
                    self._timeout_ms = NEVER
                    self._known_address = self._address
                if call is not None:
                    message = message_of(REPLY_TYPES[type(call.request)], reply)
                    if data == encode_command(words_of(message)):
                        self._known_reply = _KnownReply(data, type(call.request), message)
                    return self._complete(call, message)
        except ValueError as error:
            self.close(f"its reply is not valid: {error}")
        return None

    def _complete(self, call: Call, reply: Reply) -> tuple[Call, Reply]:
        """Free the connection for the next request."""
        self._in_flight = None
        self._timeout_ms = NEVER
        self._waiting = _remainder(self._waiting, call.request, reply)
        self.error = ""
        self.is_refused = False
        return call, reply

    def close(self, reason: str, *, is_refused: bool = False) -> None:
        """Close the connection. A request without a reply is sent again on the next one."""
        engine = self._engine
        was_idle = self._in_flight is None and self._waiting is None
        if not was_idle and reason != self.error:
            self.error = reason
            self.is_refused = is_refused
            engine.log("notice", f"Raft: a request to {self.peer} has failed: {reason}")
        if self.number:
            self._actions.append(net.Close(self.number))
        if self._waiting is None and self._in_flight is not None:
            self._waiting = self._in_flight.request
        self._host = self._next_host()
        self._address = ""
        self.number = 0
        self._login_replies = 0
        self._in_flight = None
        self._timeout_ms = NEVER
        self._closed_ms = engine.monotonic_ms

    def _next_host(self) -> str:
        """Return where to connect after the current connection. Failed logins take turns."""
        if not (self._login_replies and self._known_address):
            return self._host
        return self._known_address if self._host == self._name else self._name

    def forget(self) -> None:
        """Close the connection, and drop the requests."""
        self._in_flight = self._waiting = None
        self.close("")
