"""The state machine of a replica's link to its primary. It has no sockets, clock or dataset.

    none ---follow---> connect ---the next attempt is due---> connecting
    connecting --connected--> receive_ping_reply --> [receive_auth_reply] --> receive_port_reply
        --> [receive_ip_reply] --> receive_capa_reply --> receive_version_reply
        --> receive_psync_reply
    receive_psync_reply --+CONTINUE--> connected
    receive_psync_reply --+FULLRESYNC--> transfer --all received--> loading --loaded--> connected
    any state --lost, refused, timed out, dropped--> connect
    any state --unfollow--> none

1. PING checks that the peer speaks RESP. An authentication error is an acceptable reply.
2. AUTH and the REPLCONF commands (port, address, capabilities, version) are sent together. The
   states in brackets are skipped if their command is not needed. Only a rejected AUTH is fatal.
3. PSYNC requests the stream from the replica's offset. A primary that does not know PSYNC is sent
   the older SYNC, which has no offsets or acknowledgements.
4. If the primary cannot continue at that offset, it sends a snapshot first (``transfer.py``). While
   the replica loads the snapshot it does not read the link, so the stream waits on the primary.

Each method returns *outcomes*, which the caller (``role.py``) carries out. For ``Connect``,
``Send`` and ``Close``, it uses the socket. After ``SnapshotEnd`` it loads the snapshot, and calls
``loaded``. For ``Stream`` it runs the commands, and adds their bytes to the replication offset.

Both sides must detect a dead link. The replica sends REPLCONF ACK with its offset once a second, or
a newline while it loads a snapshot (neither counts in the offset), and closes the link after
``repl-timeout`` seconds without data. It reconnects at once if it has lost the stream or a
transfer, and otherwise once a second. It gives up only on a primary whose snapshot cannot be loaded
here (see ``Replica.suspend``), because every attempt would cost that primary another snapshot.

Source: redis.io, "Replication", and the behaviour of redis-server 7. Differs from Redis: a
completely received snapshot is loaded even if the link is lost, and a partial resync follows;
``loading`` is a separate state (in Redis it is part of the transfer). All times are monotonic.

Redis: ``syncWithMaster``, ``slaveTryPartialResynchronization``, ``readSyncBulkPayload``.
"""

import re
from enum import Enum
from typing import TYPE_CHECKING, Final, Protocol

from pyredis.base.interfaces.machine import (
    Close,
    Connect,
    Connected,
    Event,
    Hold,
    Log,
    Lost,
    Received,
    Resume,
    Send,
    Tick,
)
from pyredis.base.version import VALKEY_REPLICA_VERSION
from pyredis.config.config import encode
from pyredis.protocol.resp import encode_command
from pyredis.replication.history import NO_OFFSET
from pyredis.replication.outcomes import (
    Continue,
    Failed,
    FailoverRefused,
    FullSync,
    OtherAnswer,
    Outcome,
    SnapshotEnd,
    SnapshotStart,
    Stream,
)
from pyredis.replication.transfer import LINE_MAX_BYTES, Transfer, TransferError

if TYPE_CHECKING:
    from collections.abc import Callable

    from pyredis.base.interfaces.machine import Address
    from pyredis.base.log_levels import LogLevel

_SECOND_MS: Final = 1000  # the period of connection attempts, acknowledgements and newlines
_FULL_RESYNC: Final = re.compile(rb"\+FULLRESYNC ([0-9A-Za-z]{40}) (\d{1,18})\Z")
_CONTINUE: Final = re.compile(rb"\+CONTINUE ([0-9A-Za-z]{40})\Z")
_CONNECTING: Final = "Connecting to MASTER {}:{}"
_RECONNECTING: Final = "Reconnecting to MASTER {}:{}"
_TRANSIENT_ERRORS: Final = (b"-NOMASTERLINK", b"-LOADING")
# Old versions of Redis ask for a password with the last reply, which has no code of its own.
_VALID_PING_REPLIES: Final = (b"+", b"-NOAUTH", b"-NOPERM", b"-ERR operation not permitted")


class State(Enum):
    """The state of the link to the primary. The names follow Redis."""

    NONE = "none"
    CONNECT = "connect"
    CONNECTING = "connecting"
    RECEIVE_PING_REPLY = "receive_ping_reply"
    RECEIVE_AUTH_REPLY = "receive_auth_reply"
    RECEIVE_PORT_REPLY = "receive_port_reply"
    RECEIVE_IP_REPLY = "receive_ip_reply"
    RECEIVE_CAPA_REPLY = "receive_capa_reply"
    RECEIVE_VERSION_REPLY = "receive_version_reply"
    RECEIVE_PSYNC_REPLY = "receive_psync_reply"
    TRANSFER = "transfer"
    LOADING = "loading"
    CONNECTED = "connected"

    @property
    def role_name(self) -> str:
        """The name of this state in the reply to ROLE."""
        if self in HANDSHAKE:
            return "handshake"
        return "sync" if self in (State.TRANSFER, State.LOADING) else self.value


HANDSHAKE: Final = (
    State.RECEIVE_PING_REPLY,
    State.RECEIVE_AUTH_REPLY,
    State.RECEIVE_PORT_REPLY,
    State.RECEIVE_IP_REPLY,
    State.RECEIVE_CAPA_REPLY,
    State.RECEIVE_VERSION_REPLY,
    State.RECEIVE_PSYNC_REPLY,
)

TRANSITIONS: Final[dict[State, tuple[State, ...]]] = {
    State.NONE: (State.CONNECT,),
    State.CONNECT: (State.CONNECTING,),
    State.CONNECTING: (State.RECEIVE_PING_REPLY,),
    State.RECEIVE_PING_REPLY: (State.RECEIVE_AUTH_REPLY, State.RECEIVE_PORT_REPLY),
    State.RECEIVE_AUTH_REPLY: (State.RECEIVE_PORT_REPLY,),
    State.RECEIVE_PORT_REPLY: (State.RECEIVE_IP_REPLY, State.RECEIVE_CAPA_REPLY),
    State.RECEIVE_IP_REPLY: (State.RECEIVE_CAPA_REPLY,),
    State.RECEIVE_CAPA_REPLY: (State.RECEIVE_VERSION_REPLY,),
    State.RECEIVE_VERSION_REPLY: (State.RECEIVE_PSYNC_REPLY,),
    State.RECEIVE_PSYNC_REPLY: (State.TRANSFER, State.CONNECTED),
    State.TRANSFER: (State.LOADING,),
    State.LOADING: (State.CONNECTED,),
    State.CONNECTED: (),
}
"""The normal successors of each state. In addition, CONNECT and NONE may follow any state."""


class HandshakeContext(Protocol):
    """The settings and offsets of the server that the state machine reads on demand."""

    @property
    def masteruser(self) -> str:
        """The user name for AUTH; empty for the default user."""

    @property
    def masterauth(self) -> str:
        """The password for AUTH; empty for no authentication."""

    @property
    def replica_announce_ip(self) -> str:
        """The address to announce to the primary; empty for the link's source address."""

    @property
    def replica_announce_port(self) -> int:
        """The port to announce to the primary; 0 for ``port``."""

    @property
    def port(self) -> int:
        """The listening port of this server (the TLS port with ``tls-replication``)."""

    @property
    def tls_replication(self) -> bool:
        """Whether the link to the primary uses TLS."""

    @property
    def repl_timeout(self) -> int:
        """The seconds without data from the primary after which the link is closed."""

    @property
    def loads_directly(self) -> bool:
        """Whether a snapshot would be parsed from the socket. Used only for a log message."""

    def capabilities(self) -> list[str]:
        """Return the words for REPLCONF capa."""

    def psync_request(self) -> tuple[str, int]:
        """Return the replication ID and next offset for PSYNC, or ("?", -1) for a full sync."""

    def ack_offset(self) -> int:
        """Return the replication offset that this replica has applied."""

    def fsynced_offset(self) -> int | None:
        """Return the replication offset that is fsynced to the AOF; None without an AOF."""


class Replica:
    """The state machine of a replica's link. Its methods return outputs to apply in order."""

    def __init__(
        self, context: HandshakeContext, why_no_full_sync: Callable[[], str | None] = lambda: None
    ) -> None:
        """``why_no_full_sync`` returns why a full sync must be postponed, or None to accept it."""
        self.context = context
        self._why_no_full_sync = why_no_full_sync
        self.state = State.NONE
        self.is_suspended = False  # if True, no connection is attempted before the next ``follow``
        self.is_held = False  # The link is not read while the replica is behind with the stream.
        self.host = ""
        self.port = 0
        self.transfer = Transfer()  # the full sync in progress, or the last one
        self.down_since_ms: int | None = None  # when an established link was last lost
        self.up_since_ms = 0  # when the link was last established
        self.down_total_ms = 0  # the total time between losing a link and establishing the next
        self.attempts = 0  # connection attempts since the link was last lost
        self.attempts_total = 0  # connection attempts since ``follow``
        self.address: Address | None = None  # both endpoints of the link, once it is open
        self.last_io_ms = 0  # when data last arrived, or the attempt began
        self._link: int | None = None  # the number of the open link; each attempt gets a new one
        self._next_link = 1
        self._next_attempt_ms = 0  # the earliest time of the next connection attempt
        self._sent_ms = 0  # when we last sent an acknowledgement or a newline
        self._failover = False  # whether our PSYNC orders the server to become a primary
        self._has_offsets = True  # False after SYNC, which has no offsets
        self._announced_ip = b""  # the address that this handshake has announced, if any
        self._line = b""  # an incomplete reply line
        self._early_stream: list[bytes] = []  # bytes of the stream that came before loading ended
        self._connect_message = _CONNECTING  # the log message of the next attempt
        self._out: list[Outcome] = []  # what the running method will return

    # Queries

    @property
    def link_up(self) -> bool:
        """Whether the replica is synchronized and receives the stream."""
        return self.state is State.CONNECTED

    @property
    def syncing(self) -> bool:
        """Whether a full synchronization is in progress."""
        return self.state in (State.TRANSFER, State.LOADING)

    def deadline(self) -> int | None:
        """Return the monotonic time at which the next ``Tick`` is due, or None if no timer runs."""
        state = self.state
        if state is State.NONE or self.is_suspended:
            return None
        if state is State.CONNECT:
            return self._next_attempt_ms
        next_send_ms = self._sent_ms + _SECOND_MS
        if state is State.LOADING:  # The link is not read, so silence is no reason to time out.
            return next_send_ms if self._link is not None else None
        if state is State.CONNECTED and self._has_offsets:
            return min(next_send_ms, self._timeout_at_ms())
        return self._timeout_at_ms()

    def _timeout_at_ms(self) -> int:
        return self.last_io_ms + self.context.repl_timeout * 1000

    def due(self, now_ms: int) -> bool:
        """Return whether the deadline for the next ``Tick`` has been reached."""
        deadline_ms = self.deadline()
        return deadline_ms is not None and deadline_ms <= now_ms

    # Commands and events

    def follow(self, now_ms: int, host: str, port: int, *, failover: bool = False) -> list[Outcome]:
        """Start replicating from ``host:port``, closing any existing link.

        With ``failover``, the PSYNC orders that server to become a primary first. ``FullSync`` or
        ``Continue`` then reports success, and ``FailoverRefused`` failure.
        """
        if self.state is State.CONNECTED:
            self.down_since_ms = now_ms
        self._close_link("another primary was chosen")
        self.host = host
        self.port = port
        self._failover = failover
        self.is_suspended = False
        self.attempts = self.attempts_total = 0
        self._set_state(State.CONNECT)
        self._connect_message = _CONNECTING
        self._connect(now_ms)
        return self._take_outputs()

    def unfollow(self) -> list[Outcome]:
        """Stop replicating and close the link."""
        self._close_link("replication was stopped")
        self._set_state(State.NONE)
        self._failover = self.is_suspended = False
        self.down_since_ms = None
        return self._take_outputs()

    def loaded(self, now_ms: int, *, ok: bool) -> list[Outcome]:
        """Report whether the snapshot was loaded. A failure may be reported during the transfer.

        On success, the result includes any bytes of the stream that have already arrived. On
        failure, the link is closed and retried.
        """
        assert self.syncing, self.state
        if not ok:
            return self.drop(now_ms, "the snapshot could not be used")
        if self._link is not None:
            self._out.append(Resume(self._link))
        self._log("notice", "MASTER <-> REPLICA sync: Finished with success")
        self._establish(now_ms)
        self.last_io_ms = now_ms
        if self._link is not None:
            self._send_ack(now_ms)
        if self._early_stream:
            self._out.append(Stream(b"".join(self._early_stream)))
            self._early_stream.clear()
        if self._link is None:  # The snapshot is still good, and a partial resync can follow.
            reason = "the link was lost while the snapshot was loaded"
            self._on_established_link_lost(now_ms, reason)
        return self._take_outputs()

    def ack(self, now_ms: int) -> list[Outcome]:
        """Send REPLCONF ACK now, in response to REPLCONF GETACK."""
        if self.state is State.CONNECTED:
            self._send_ack(now_ms)
        return self._take_outputs()

    def hold(self, *, wanted: bool) -> list[Outcome]:
        """Stop or resume reading the stream. What is not read waits on the primary."""
        if self._link is not None:
            self.is_held = wanted
            self._out.append(Hold(self._link) if wanted else Resume(self._link))
        return self._take_outputs()

    def respond(self, *argv: bytes) -> list[Outcome]:
        """Send a command after ``OtherAnswer``. The primary answers it like PSYNC."""
        if self.state is State.RECEIVE_PSYNC_REPLY:
            self._send(*argv)
        return self._take_outputs()

    def drop(self, now_ms: int, reason: str, wait_ms: int = 0) -> list[Outcome]:
        """Close the link because its data cannot be used; reconnect after at least ``wait_ms``."""
        if wait_ms:
            self._next_attempt_ms = now_ms + wait_ms
        if self.state is State.CONNECTED:
            self._on_established_link_lost(now_ms, reason)
        elif self.state not in (State.NONE, State.CONNECT):
            self._fail(reason)
        return self._take_outputs()

    def suspend(self, now_ms: int, reason: str) -> list[Outcome]:
        """Close the link, and do not reconnect until the next call of ``follow``."""
        self.is_suspended = True
        return self.drop(now_ms, reason)

    def step(self, now_ms: int, event: Event) -> list[Outcome]:
        """Process a link event or a ``Tick``, and return the resulting outputs in order."""
        # Events of any link but the present one are left over from an earlier attempt.
        if isinstance(event, Received) and event.link == self._link:
            self.last_io_ms = now_ms
            self._on_data(now_ms, event.data)
        elif isinstance(event, Connected) and event.link == self._link:
            self.last_io_ms = now_ms
            self.address = event.address
            # These are the words with which Redis logs that the connection is established.
            self._log("notice", "Non blocking connect for SYNC fired the event.")
            self._send(b"PING")
            self._set_state(State.RECEIVE_PING_REPLY)
        elif isinstance(event, Lost) and event.link == self._link:
            self._link = None
            self._on_lost(now_ms, event.reason)
        elif isinstance(event, Tick) and self.due(now_ms):
            self._on_deadline(now_ms)
        return self._take_outputs()

    # Time

    def _on_deadline(self, now_ms: int) -> None:
        """Do what ``deadline`` has been waiting for."""
        if self.state is State.CONNECT:
            self._connect(now_ms)
        elif self.state is State.LOADING:  # A newline tells the primary that we are alive.
            assert self._link is not None
            self._out.append(Send(self._link, b"\n"))
            self._sent_ms = now_ms
        elif now_ms >= self._timeout_at_ms():
            self._time_out(now_ms)
        else:
            self._send_ack(now_ms)

    def _time_out(self, now_ms: int) -> None:
        if self.state is State.CONNECTED:
            self._log("warning", "MASTER timeout: no data nor PING received...")
            self._on_established_link_lost(now_ms, "timeout", is_timeout=True)
        elif self.state is State.TRANSFER:
            self._log(
                "warning",
                "Timeout receiving bulk data from MASTER... If this happens again, increase "
                "'repl-timeout'.",
            )
            self._fail("timeout", is_timeout=True)
        else:
            self._log("warning", "Timeout connecting to the MASTER...")
            self._fail("timeout", is_timeout=True)

    # The link

    def _connect(self, now_ms: int) -> None:
        self._log("notice", self._connect_message.format(self.host, self.port))
        self._link = self._next_link
        self._next_link += 1
        self.attempts += 1
        self.attempts_total += 1
        self._next_attempt_ms = now_ms + _SECOND_MS
        self.last_io_ms = now_ms
        self._line = b""
        self.address = None
        self._out.append(Connect(self._link, self.host, self.port, self.context.tls_replication))
        self._connect_message = _CONNECTING
        self._log("notice", "MASTER <-> REPLICA sync started")
        self._set_state(State.CONNECTING)

    def _establish(self, now_ms: int) -> None:
        self._set_state(State.CONNECTED)
        self.up_since_ms = now_ms
        self._next_attempt_ms = now_ms  # If this link is lost, we reconnect without a delay.
        if self.down_since_ms is not None:
            self.down_total_ms += now_ms - self.down_since_ms

    def _on_lost(self, now_ms: int, reason: str) -> None:
        """Handle a link that was closed by the peer or by a network error."""
        state = self.state
        if state is State.CONNECTED:
            self._on_established_link_lost(now_ms, reason)
            return
        if state is State.LOADING:
            return  # The snapshot is complete. ``loaded`` will handle the lost link.
        if state is State.CONNECTING:
            self._log("warning", f"Error condition on socket for SYNC: {reason}")
        elif state is State.TRANSFER:
            self._log("warning", "I/O error trying to sync with MASTER: connection lost")
            # We retry at once, unless no byte has arrived: then the primary may be unable to fork.
            if self.transfer.received_bytes:
                self._next_attempt_ms = now_ms
        elif state is State.RECEIVE_PSYNC_REPLY:
            self._log("warning", "Master did not reply to PSYNC, will try later")
        else:
            self._log("warning", "Master did not respond to command during SYNC handshake")
        self._fail(reason or "the link was lost")

    def _on_established_link_lost(
        self, now_ms: int, reason: str, *, is_timeout: bool = False
    ) -> None:
        self._log("notice", "Connection with master lost.")
        self.attempts = 0
        self.down_since_ms = now_ms
        self._fail(reason or "the link was lost", is_timeout=is_timeout)
        self._connect_message = _RECONNECTING

    def _fail(self, reason: str, *, is_timeout: bool = False) -> None:
        """Close the link, and wait for the next attempt."""
        is_retry = is_timeout or self.syncing  # Redis words its log line differently then.
        self._connect_message = f"{_RECONNECTING} after failure" if is_retry else _CONNECTING
        self._close_link(reason)
        self._set_state(State.CONNECT)

    def _close_link(self, reason: str) -> None:
        if self._link is not None:
            self._out.append(Close(self._link))
            self._link = None
        if self.state not in (State.NONE, State.CONNECT):
            self._out.append(Failed(reason))
        self._early_stream.clear()
        self.is_held = False

    def _send(self, *argv: bytes) -> None:
        assert self._link is not None
        self._out.append(Send(self._link, encode_command(argv)))

    def _send_ack(self, now_ms: int) -> None:
        self._sent_ms = now_ms
        if not self._has_offsets:
            return
        argv = [b"REPLCONF", b"ACK", b"%d" % self.context.ack_offset()]
        if (fsynced := self.context.fsynced_offset()) is not None:
            argv += [b"FACK", b"%d" % fsynced]  # the offset that is on disk, for WAITAOF
        self._send(*argv)

    # Handshake and transfer

    def _on_data(self, now_ms: int, data: bytes) -> None:
        """Process input. One read can hold handshake replies, a snapshot and the stream."""
        while data and self._link is not None:
            if self.state is State.CONNECTED:
                self._out.append(Stream(data))
                return
            if self.state is State.LOADING:
                self._early_stream.append(data)
                return
            if self.state is State.TRANSFER:
                data = self._receive_snapshot(now_ms, data)
            else:
                data = self._receive_line(now_ms, data)

    def _receive_line(self, now_ms: int, data: bytes) -> bytes:
        """Process one reply line of the handshake, and return the bytes that follow it."""
        line, newline, rest = (self._line + data).partition(b"\n")
        if not newline:  # The end of the line has not arrived yet.
            self._line = line
            if len(line) > LINE_MAX_BYTES:
                self._abort_attempt("warning", "The primary sent a line that is too long")
            return b""
        self._line = b""
        line = line.rstrip(b"\r")
        if line:  # An empty line only shows that the primary is alive.
            self._on_handshake_reply(now_ms, line)
        return rest

    def _receive_snapshot(self, now_ms: int, data: bytes) -> bytes:
        """Process bytes of the transfer, and return those that follow the snapshot."""
        try:
            pieces, rest = self.transfer.feed(data)
        except TransferError as error:
            self._abort_attempt("warning", str(error))
            return b""
        for piece in pieces:
            if isinstance(piece, SnapshotStart):
                self._log_transfer(piece.size)
            elif isinstance(piece, SnapshotEnd):
                assert self._link is not None
                self._out.append(Hold(self._link))  # The link is not read until ``loaded``.
                self._set_state(State.LOADING)
                self._sent_ms = now_ms
            self._out.append(piece)
        return rest

    def _log_transfer(self, size: int) -> None:
        target = "parser" if self.context.loads_directly else "disk"
        what = f"{size} bytes from master" if size >= 0 else "streamed RDB from master with EOF"
        self._log("notice", f"MASTER <-> REPLICA sync: receiving {what} to {target}")

    def _on_handshake_reply(self, now_ms: int, line: bytes) -> None:
        """Process the reply that the present state waits for. An error begins with "-"."""
        state = self.state
        if state is State.RECEIVE_PING_REPLY:
            self._on_ping_reply(line)
        elif state is State.RECEIVE_AUTH_REPLY:
            if line.startswith(b"-"):
                self._abort_attempt("warning", f"Unable to AUTH to MASTER: {_text(line)}")
            else:
                self._set_state(State.RECEIVE_PORT_REPLY)
        elif state is State.RECEIVE_PORT_REPLY:
            self._log_replconf_error(line, "listening-port")
            if self._announced_ip:
                self._set_state(State.RECEIVE_IP_REPLY)
            else:
                self._set_state(State.RECEIVE_CAPA_REPLY)
        elif state is State.RECEIVE_IP_REPLY:
            self._log_replconf_error(line, "ip-address")
            self._set_state(State.RECEIVE_CAPA_REPLY)
        elif state is State.RECEIVE_CAPA_REPLY:
            self._log_replconf_error(line, "capa")
            self._set_state(State.RECEIVE_VERSION_REPLY)
        elif state is State.RECEIVE_VERSION_REPLY:
            self._send_psync()  # An error is normal here: only Valkey knows REPLCONF version.
        else:
            assert state is State.RECEIVE_PSYNC_REPLY, state
            self._on_psync_reply(now_ms, line)

    def _on_ping_reply(self, line: bytes) -> None:
        if not line.startswith(_VALID_PING_REPLIES):
            self._abort_attempt("warning", f"Error reply to PING from master: '{_text(line)}'")
            return
        self._log("notice", "Master replied to PING, replication can continue...")
        context = self.context
        password, user = encode(context.masterauth), encode(context.masteruser)
        if password and user:
            self._send(b"AUTH", user, password)
        elif password:
            self._send(b"AUTH", password)
        port = context.replica_announce_port or context.port
        self._send(b"REPLCONF", b"listening-port", b"%d" % port)
        self._announced_ip = encode(context.replica_announce_ip)
        if self._announced_ip:
            self._send(b"REPLCONF", b"ip-address", self._announced_ip)
        words = (
            word for capability in context.capabilities() for word in (b"capa", capability.encode())
        )
        self._send(b"REPLCONF", *words)
        self._send(b"REPLCONF", b"version", VALKEY_REPLICA_VERSION.encode())
        self._set_state(State.RECEIVE_AUTH_REPLY if password else State.RECEIVE_PORT_REPLY)

    def _log_replconf_error(self, line: bytes, option: str) -> None:
        if line.startswith(b"-"):
            text = f"(Non critical) Master does not understand REPLCONF {option}: {_text(line)}"
            self._log("notice", text)

    def _send_psync(self) -> None:
        replid, offset = self.context.psync_request()
        if offset < 0:
            self._log("notice", "Partial resynchronization not possible (no cached master)")
        else:
            self._log("notice", f"Trying a partial resynchronization (request {replid}:{offset}).")
        words = [b"PSYNC", replid.encode(), b"%d" % offset]
        if self._failover:
            words.append(b"FAILOVER")
        self._send(*words)
        self._set_state(State.RECEIVE_PSYNC_REPLY)

    def _on_psync_reply(self, now_ms: int, line: bytes) -> None:
        if line.startswith(b"+FULLRESYNC"):
            self._on_fullresync(line)
        elif line.startswith(b"+CONTINUE"):
            self._on_continue(now_ms, line)
        elif line.startswith(b"+") and not self._failover:
            self._out.append(OtherAnswer(line))
        elif line.startswith(_TRANSIENT_ERRORS) or self._failover:
            if self._failover:
                self._out.append(FailoverRefused(_text(line)))
            text = (
                f"The primary is not ready for PSYNC yet, so this replica will retry: {_text(line)}"
            )
            self._abort_attempt("notice", text)
        else:
            self._fall_back_to_sync(line)

    def _on_continue(self, now_ms: int, line: bytes) -> None:
        """Handle ``+CONTINUE [replid]``: the stream follows, from the offset that we asked for."""
        self._failover = False
        self._log("notice", "Successful partial resynchronization with master.")
        found = _CONTINUE.match(line)
        self._out.append(Continue(replid=found[1].decode() if found else ""))
        self._establish(now_ms)
        self._has_offsets = True
        self._sent_ms = now_ms
        self._log("notice", "MASTER <-> REPLICA sync: Master accepted a Partial Resynchronization.")

    def _on_fullresync(self, line: bytes) -> None:
        """Handle ``+FULLRESYNC replid offset``: a snapshot of that history follows."""
        found = _FULL_RESYNC.match(line)
        if found:
            self._failover = False
            replid, offset = found[1].decode(), int(found[2])
            self._log("notice", f"Full resync from master: {replid}:{offset}")
            self._expect_snapshot(FullSync(replid, offset))
        else:
            self._abort_attempt("warning", "Master replied with wrong +FULLRESYNC syntax.")

    def _expect_snapshot(self, sync: FullSync) -> None:
        if (reason := self._why_no_full_sync()) is not None:
            self._abort_attempt("warning", f"Full resync postponed: {reason}")
            return
        self._out.append(sync)
        self._has_offsets = sync.offset != NO_OFFSET
        self.transfer = Transfer()
        self._set_state(State.TRANSFER)

    def _fall_back_to_sync(self, line: bytes) -> None:
        if line.startswith(b"-ERR"):
            text = f"The primary has refused PSYNC: {_text(line)}"
            self._log("notice", text)
        else:
            self._log("warning", f"Unexpected reply to PSYNC from master: {_text(line)}")
        self._log("notice", "Retrying with SYNC...")
        assert self._link is not None
        self._out.append(Send(self._link, b"SYNC\r\n"))
        self._expect_snapshot(FullSync(replid="", offset=NO_OFFSET))

    def _abort_attempt(self, level: LogLevel, text: str) -> None:
        """Log ``text`` and end the attempt, after an unacceptable reply from the primary."""
        self._log(level, text)
        self._fail(text)

    # Helpers

    def _set_state(self, state: State) -> None:
        """Change the state, asserting that ``TRANSITIONS`` allows it."""
        allowed = (*TRANSITIONS[self.state], State.CONNECT, State.NONE)
        assert state in allowed, (self.state, state)
        self.state = state

    def _log(self, level: LogLevel, text: str) -> None:
        self._out.append(Log(level, text))

    def _take_outputs(self) -> list[Outcome]:
        out, self._out = self._out, []
        return out


def _text(line: bytes) -> str:
    return line.decode("utf-8", "replace")
