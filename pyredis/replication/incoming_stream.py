"""Applying a primary's replication stream to the dataset of a replica.

The stream is a sequence of ordinary commands, so a replica feeds it to a session, as if a client
had sent it. That session is privileged: it bypasses ACLs and gates (the checks that can reject a
command), it sees expired keys, and its replies are discarded.

A read from the link can end anywhere, even inside a command. The replication offset counts only
complete *units*: a command, or a transaction from MULTI to EXEC. So ``apply`` keeps the bytes of an
incomplete unit until the rest arrives. If the link is lost first, PSYNC requests them again.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.engine.hotpath import INPUT_MAX_BYTES
from pyredis.protocol.requests import RequestReader
from pyredis.protocol.resp import encode_command

if TYPE_CHECKING:
    from pyredis.base.interfaces.machine import Address
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session

_ANY_SIZE: Final = 1 << 62  # as the parser's limit on the length of an argument: no limit


class BrokenStreamError(Exception):
    """The stream cannot be applied further: it is malformed, or one of its commands has failed."""


class IncomingStream:
    """The session that executes a primary's commands, and the bytes that are not yet applied."""

    is_from_primary = True  # False in a subclass for the stream of another node

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self.session: Session | None = None  # None while the link is down
        self.db_index = 0  # the database that the next session begins with
        self.unapplied_bytes = 0  # the total size of the next two lists
        self._incomplete: list[bytes] = []  # fed to the session, but not yet a complete unit
        self._postponed: list[bytes] = []  # received during a client pause, and not yet fed
        self._open_multi: object = None  # the transaction with which ``_incomplete`` begins, if any

    def open(self, address: Address) -> None:
        """Create the session, for a primary at ``address``."""
        engine = self._engine
        session = engine.connect(address)
        engine.stats.connections -= 1  # INFO counts only the connections that were accepted.
        session.from_primary = self.is_from_primary
        session.trusted = session.authenticated = True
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
        self.unapplied_bytes = 0

    def apply(self, data: bytes) -> bytes:
        """Execute the next bytes of the stream, and return the bytes that are now fully applied.

        These end with a complete *unit*: a command, or a whole transaction. The caller advances the
        offset by their length. Raises BrokenStreamError.
        """
        session = self.session
        assert session is not None
        fed = self._feed(session, data)
        if session is not self.session:  # A command of the stream has ended the replication.
            return b""
        self._incomplete.append(fed)
        self.unapplied_bytes += len(fed)
        if session.closing:
            raise BrokenStreamError
        if self._has_no_complete_unit(session):
            # A large unit arrives in many pieces. Joining them each time would take quadratic time.
            return b""
        # The last complete request ends in the newest piece. The view avoids a copy of that piece.
        end = len(fed) - session.reader.unfinished_bytes
        complete = b"".join([*self._incomplete[:-1], memoryview(fed)[:end]])
        rest = fed[end:]
        if session.multi is not None:
            start = _start_of_open_transaction(complete, session)
            complete, rest = complete[:start], complete[start:] + rest
        self._incomplete = [rest]
        self.unapplied_bytes = len(rest)
        self._open_multi = session.multi
        return complete

    def _feed(self, session: Session, data: bytes) -> bytes:
        """Give ``data`` to the engine. Return the part that was fed: all, unless an error came."""
        engine = self._engine
        engine.own_writes.begin_stream()
        engine.ks.ignore_expiry = True  # Only the primary decides when a key has expired.
        position = 0
        try:
            while position < len(data) and not session.closing:
                engine.feed(session, data[position : position + INPUT_MAX_BYTES])
                position += INPUT_MAX_BYTES
        finally:
            engine.ks.ignore_expiry = False
            engine.own_writes.end_stream()
        self._discard_replies(session)
        return data[:position]

    def _discard_replies(self, session: Session) -> None:
        session.out.clear()  # The primary expects no replies.

    def _has_no_complete_unit(self, session: Session) -> bool:
        """Return whether all unapplied bytes belong to one unfinished command or transaction."""
        is_one_command = session.reader.unfinished_bytes == self.unapplied_bytes
        # Each MULTI creates a new list of commands, so the same list means the same transaction.
        is_one_transaction = session.multi is not None and session.multi is self._open_multi
        return is_one_command or is_one_transaction

    def units_before_failure(self) -> bytes:
        """After a command has failed, return the earlier units that ``apply`` has not returned."""
        assert self.session is not None
        received = b"".join(self._incomplete)
        parsed = received[: len(received) - self.session.reader.unfinished_bytes]
        return parsed[: _start_of_last_unit(parsed)]

    # During CLIENT PAUSE, the dataset must not change.

    @property
    def has_postponed(self) -> bool:
        """Whether any bytes wait for the end of a client pause."""
        return bool(self._postponed)

    def postpone(self, data: bytes) -> None:
        """Keep the next bytes of the stream until ``take_postponed``."""
        self._postponed.append(data)
        self.unapplied_bytes += len(data)

    def take_postponed(self) -> bytes:
        """Remove and return the postponed bytes, for ``apply``."""
        data = b"".join(self._postponed)
        self._postponed.clear()
        self.unapplied_bytes -= len(data)
        return data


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
