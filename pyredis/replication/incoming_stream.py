"""Applying a primary's replication stream to the dataset of a replica.

The stream is a sequence of ordinary commands, so a replica feeds it to a session, as if a client
had sent it. That session is privileged: it bypasses ACLs and gates (the checks that can reject a
command), it sees expired keys, and its replies are discarded.

A read from the link can end anywhere, even inside a command. The replication offset counts only
complete *units*: a command, or a transaction from MULTI to EXEC. So ``apply`` keeps the bytes of an
incomplete unit until the rest arrives. If the link is lost first, PSYNC requests them again.

One read can hold more commands than the clients should wait for. So ``apply`` takes a deadline,
after which the engine starts no further command. The stream keeps the rest for the next call.
"""

from collections import deque
from typing import TYPE_CHECKING, Final

from pyredis.engine import general
from pyredis.engine.budget import NO_DEADLINE_NS
from pyredis.engine.hotpath import INPUT_MAX_BYTES
from pyredis.protocol.requests import RequestReader
from pyredis.protocol.resp import encode_command

if TYPE_CHECKING:
    from pyredis.base.interfaces.machine import Address
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session

_ANY_SIZE: Final = 1 << 62  # As the parser's limit on an argument's length, this is no limit.
_PIECE_COMMANDS: Final = 256  # about a millisecond of ordinary writes
_PIECE_MIN_BYTES: Final = 8192


class BrokenStreamError(Exception):
    """The stream cannot be applied further: it is malformed, or one of its commands has failed."""


class IncomingStream:
    """The session that executes a primary's commands, and the bytes that are not yet applied."""

    is_from_primary = True  # False in a subclass for the stream of another node

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self.session: Session | None = None  # None while the link is down
        self.db_index = 0  # the database that the next session begins with
        self.is_behind = False  # ``apply`` has reached its deadline, and must be called again
        # These bytes were fed to the session, but are not yet a complete unit.
        self._incomplete: list[bytes] = []
        self._postponed: deque[bytes] = deque()  # bytes that the session has not been given yet
        self._incomplete_bytes = self._postponed_bytes = 0
        self._piece_bytes = _PIECE_MIN_BYTES  # how much the session gets at once
        self._open_multi: object = None  # the transaction with which ``_incomplete`` begins, if any

    def open(self, address: Address) -> None:
        """Create the session, for a primary at ``address``."""
        engine = self._engine
        session = engine.connect(address)
        engine.stats.connections -= 1  # INFO counts only the connections that were accepted.
        session.from_primary = self.is_from_primary
        session.must_obey = session.authenticated = True
        session.user = None
        session.restricted = None
        session.reader.accepts_inline = False  # An inline command means that framing was lost.
        session.db = engine.ks.dbs[min(self.db_index, len(engine.ks.dbs) - 1)]
        self.session = session
        self._discard_unapplied()
        engine.refresh(session)

    def close(self) -> None:
        """Close the session, if there is one, and discard the bytes that are not yet applied."""
        session, self.session = self.session, None
        self._discard_unapplied()
        if session is not None:
            self.db_index = session.db.index  # A partial resync continues without a SELECT.
            self._engine.disconnect(session)

    def _discard_unapplied(self) -> None:
        self._incomplete.clear()
        self._postponed.clear()
        self._incomplete_bytes = self._postponed_bytes = 0
        self.is_behind = False

    @property
    def unapplied_bytes(self) -> int:
        """The number of bytes that were received, and that ``apply`` has not yet returned."""
        return self._incomplete_bytes + self._postponed_bytes

    def postpone(self, data: bytes) -> None:
        """Keep the next bytes of the stream until ``apply`` is called."""
        for start in range(0, len(data), INPUT_MAX_BYTES):
            self._postponed.append(data[start : start + INPUT_MAX_BYTES])
        self._postponed_bytes += len(data)

    def apply(self, data: bytes, deadline_ns: int = NO_DEADLINE_NS) -> bytes:
        """Execute what has waited and then ``data``. Return the bytes that are now fully applied.

        These end with a complete *unit*: a command, or a whole transaction. The caller advances the
        offset by their length. Raises BrokenStreamError.
        """
        session = self.session
        assert session is not None
        self.postpone(data)
        self._feed(session, deadline_ns)
        if session is not self.session:  # A command of the stream has ended the replication.
            return b""
        self.is_behind = session.is_preempted or bool(self._postponed)
        if session.closing:
            raise BrokenStreamError
        if self._has_no_complete_unit(session):
            # A large unit arrives in many pieces. Joining them each time would take quadratic time.
            return b""
        complete, rest = _split(self._incomplete, session.reader.unfinished_bytes)
        if session.multi is not None:
            start = _start_of_open_transaction(complete, session)
            complete, rest = complete[:start], complete[start:] + rest
        self._incomplete = [rest]
        self._incomplete_bytes = len(rest)
        self._open_multi = session.multi
        return complete

    def _feed(self, session: Session, deadline_ns: int) -> None:
        """Give the postponed bytes to the engine, until the deadline or an error."""
        engine = self._engine
        engine.local_writes.begin_stream()
        engine.ks.ignore_expiry = True  # Only the primary decides when a key has expired.
        engine.budget.stream_end_ns = deadline_ns
        try:
            if session.is_preempted:
                session.is_preempted = False
                general.drain(engine, session)
            while self._postponed and not session.closing and not session.is_preempted:
                self._feed_piece(session)
                if self._postponed and engine.clock_ns() > deadline_ns:
                    break
        finally:
            engine.budget.stream_end_ns = NO_DEADLINE_NS
            engine.ks.ignore_expiry = False
            engine.local_writes.end_stream()
        self._discard_replies(session)

    def _feed_piece(self, session: Session) -> None:
        """Give the session a few hundred commands, if they are as long as the previous ones.

        The deadline leaves the rest of a piece to the general path, which takes twice as long.
        """
        piece = self._postponed.popleft()
        if len(piece) > self._piece_bytes:
            self._postponed.appendleft(piece[self._piece_bytes :])
            piece = piece[: self._piece_bytes]
        self._postponed_bytes -= len(piece)
        self._incomplete.append(piece)
        self._incomplete_bytes += len(piece)
        requests_before = session.requests
        self._engine.feed(session, piece)
        if not session.is_preempted:
            command_bytes = len(piece) // max(1, session.requests - requests_before)
            self._piece_bytes = max(_PIECE_MIN_BYTES, _PIECE_COMMANDS * command_bytes)

    def _discard_replies(self, session: Session) -> None:
        session.out.clear()  # The primary expects no replies.

    def _has_no_complete_unit(self, session: Session) -> bool:
        """Return whether all unapplied bytes belong to one unfinished command or transaction."""
        is_one_command = session.reader.unfinished_bytes == self._incomplete_bytes
        # Each MULTI creates a new list of commands, so the same list means the same transaction.
        is_one_transaction = session.multi is not None and session.multi is self._open_multi
        return is_one_command or is_one_transaction

    def units_before_failure(self) -> bytes:
        """After a command has failed, return the earlier units that ``apply`` has not returned."""
        assert self.session is not None
        received = b"".join(self._incomplete)
        parsed = received[: len(received) - self.session.reader.unfinished_bytes]
        return parsed[: _start_of_last_unit(parsed)]


def _split(pieces: list[bytes], rest_bytes: int) -> tuple[bytes, bytes]:
    """Return the content of ``pieces`` in two parts, the second of this size, with one copy."""
    last = len(pieces) - 1
    while rest_bytes > len(pieces[last]):
        rest_bytes -= len(pieces[last])
        last -= 1
    view = memoryview(pieces[last])
    end = len(view) - rest_bytes
    return b"".join([*pieces[:last], view[:end]]), b"".join([view[end:], *pieces[last + 1 :]])


def _start_of_open_transaction(requests: bytes, session: Session) -> int:
    """Return where the last MULTI begins, in the complete requests that ``session`` was fed."""
    assert session.multi is not None
    # An open transaction has only been queued. Encoding its commands again gives its length.
    commands = [[b"MULTI"]] + [argv for _, argv in session.multi]
    transaction = b"".join(encode_command(argv) for argv in commands)
    if requests.endswith(transaction):
        return len(requests) - len(transaction)
    return _start_of_last_unit(requests)  # The primary has encoded it differently.


def _start_of_last_unit(stream: bytes) -> int:
    """Return where the last command or transaction begins, by parsing all of ``stream``."""
    reader = RequestReader()
    reader.receive(stream)
    start = position = 0
    in_transaction = False
    while (argv := reader.next(_ANY_SIZE)) is not None:
        if not in_transaction:
            start = position
        if argv[0].upper() == b"MULTI":
            in_transaction = True
        elif argv[0].upper() == b"EXEC":
            in_transaction = False
        position = len(stream) - reader.unfinished_bytes
    return start
