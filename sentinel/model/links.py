"""Links to monitored instances: connecting, pending requests, and measuring silence.

A link (Redis: ``instanceLink``) to a data node has two connections: one for commands, and one that
subscribes to the hello channel. A link to a peer has one, shared by all groups that both Sentinels
monitor.

    connected --> AUTH (if there is a password), CLIENT SETNAME, then PING or SUBSCRIBE
    every ping period --> PING

**Silence.** ``ping_pending_since_ms`` is the time of the oldest PING without a valid reply, or of
the first tick without a connection if that came first; it is None while nothing is outstanding. As
in Redis, a valid reply is PONG, or the error LOADING or MASTERDOWN. A server that replies anything
else is of no use to clients, so it counts as silent.

**Reconnecting.** A lost connection is reopened once per ping period (Redis:
``sentinelReconnectInstance``). An open connection that stays silent is replaced after a while,
because it may be half-open, and so is an attempt that gets no answer.

**Host names.** A link connects to IP addresses only, and tries those of a name in turn
(``names.py``). The lookup is not part of a connection attempt, and silence counts from the end of
the first lookup. A connection is closed when its name has moved to another address.

**Identity.** A link to a Sentinel first sends SENTINEL MYID, and ignores all further replies if a
different Sentinel answers. Otherwise that one's vote could be counted twice. The connection stays
open, because a Sentinel that has lost its file may need our hello messages to find the group.
"""

from collections import deque
from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Final

from pyredis.base.interfaces.machine import Address
from pyredis.base.timers import NEVER
from pyredis.config.config import decode, encode
from pyredis.protocol.client.replies import Failure, Reply, ReplyReader, Status
from pyredis.protocol.resp import encode_command
from pyredis.sentinel.model.actions import Outbox
from pyredis.sentinel.model.names import REFRESH_MS, RETRY_MS, Names, Waiter, canonical_ip
from pyredis.sentinel.model.settings import Periods

HELLO_CHANNEL: Final = b"__sentinel__:hello"
PENDING_MAX: Final = 100  # limit of unanswered requests, per group that uses the link
REPLY_MAX_BYTES: Final = 16 << 20
ERROR_MAX: Final = 200  # error replies are truncated to this many characters
_VALID_ERRORS: Final = ("LOADING", "MASTERDOWN")

OnReply = Callable[[int, Reply], None]
"""A callback for ``(now_ms, reply)``. Not called if the connection is lost first."""

Credentials = Callable[[], tuple[str, str]]
"""A callback that returns ``(user, password)``; either may be empty."""


class Connection:
    """One pipelined connection: replies are matched to requests in order."""

    def __init__(self, outbox: Outbox, link: Link, on_reply: OnReply | None = None) -> None:
        """Create a closed connection. ``on_reply`` receives unsolicited (Pub/Sub) messages."""
        self.link = link
        self.is_open = False
        self.since_ms = 0  # when the attempt began; once open, when it was established
        self.received_ms = 0
        self.is_ignored = False  # the wrong server answers
        self.pending: deque[OnReply | None] = deque()
        self._outbox = outbox
        self._number: int | None = None
        self._on_reply = on_reply
        self._reader = ReplyReader()
        self._unread_bytes = 0
        self._queued: list[tuple[bytes, OnReply | None]] = []  # requests made while connecting

    @property
    def is_in_use(self) -> bool:
        """Whether the connection is open or being opened."""
        return self._number is not None

    def open(self, now_ms: int, host: str, port: int) -> None:
        """Start connecting to ``host:port``."""
        self._number = self._outbox.connect(self, host, port)
        self._reader = ReplyReader()
        self._unread_bytes = 0
        self.since_ms = now_ms
        self.is_ignored = False

    def close(self) -> None:
        """Close the connection, and discard the callbacks of pending requests."""
        if self._number is not None:
            self._outbox.close(self._number)
        self._number = None
        self.is_open = False
        self.pending.clear()
        self._queued.clear()

    def request(self, command: bytes, on_reply: OnReply | None = None) -> None:
        """Send an encoded command, or queue it while connecting. ``on_reply`` gets its reply."""
        assert self._number is not None
        if self.is_open:
            self._outbox.send(self._number, command)
            self.pending.append(on_reply)
        else:
            self._queued.append((command, on_reply))

    def send_queued(self) -> None:
        """Send the requests that were made while the connection was being opened."""
        for command, on_reply in self._queued:
            self.request(command, on_reply)
        self._queued.clear()

    def receive(self, now_ms: int, data: bytes) -> None:
        """Parse received bytes, and call the callback of each complete reply.

        Raise ValueError if a reply is malformed, too large or nested too deeply.
        """
        self.received_ms = now_ms
        self._unread_bytes += len(data)
        self._reader.receive(data)
        for reply in self._reader.replies():
            self._unread_bytes = 0
            on_reply = self.pending.popleft() if self.pending else self._on_reply
            if on_reply is not None and not self.is_ignored:
                on_reply(now_ms, reply)
            if self._number is None:
                return  # the callback has closed the connection
        if self._unread_bytes > REPLY_MAX_BYTES:
            raise ValueError("a reply that is too long")


class Link:
    """The connections to one instance, and the PING timing used to detect its failure."""

    def __init__(
        self,
        now_ms: int,
        outbox: Outbox,
        names: Names,
        periods: Periods,
        host: str,
        port: int,
        client_name: str,
        credentials: Credentials,
        renamed: Mapping[str, str] | None = None,
        on_message: Callable[[int, bytes], None] | None = None,
        sentinel_id: str = "",
    ) -> None:
        """Create a link; ``maintain`` connects it.

        ``on_message`` receives the messages of the hello channel; without it, the link does not
        subscribe. ``sentinel_id`` is the ID that the other end must have, if it is a Sentinel.
        ``renamed`` maps command names to the names that the server uses.
        """
        self.host = canonical_ip(host) or host
        self.port = port
        self.names = names
        self.ip = next(iter(names.addresses(host)), "")  # the address in use; empty if unknown
        self.reported_id = ""  # the last reply to SENTINEL MYID
        self.on_open: Callable[[], None] | None = None  # called when commands can be sent
        self.local_ip = ""  # the local address of the command connection
        self.users: list[Waiter] = []  # the groups that use this link
        self.commands = Connection(outbox, self)
        self.messages = (
            None if on_message is None else Connection(outbox, self, self._on_pubsub_message)
        )
        if self.messages is not None:
            self.messages.since_ms = now_ms - periods.ping_ms
        self.ping_pending_since_ms: int | None = now_ms  # a new link is silent until it replies
        self.ping_sent_ms = now_ms
        self.valid_reply_ms = now_ms  # the last valid reply to PING
        self.ping_reply_ms = now_ms  # the last reply to PING, valid or not
        self.pong_ms = now_ms  # the last PONG
        self.ping_error = ""  # the last reply to PING, if it was not valid
        self._connection_error = ""  # why the last connection ended, or the last attempt failed
        self.is_pyredis = False  # the other end is a pyredis Sentinel, according to its INFO
        self._sentinel_id = sentinel_id
        self._has_name = canonical_ip(host) is None
        # The link waits for the first lookup of its name.
        self._awaits_lookup = self._has_name and not self.ip
        if self._awaits_lookup:
            self.ping_pending_since_ms = None  # the server has not been asked anything yet
        # This counts the failed attempts since the last connection, and selects the next address.
        self._attempts = 0
        self._attempt_ip = ""
        self._periods = periods
        self._client_name = client_name
        self._credentials = credentials
        self._renamed = renamed if renamed is not None else {}
        self._on_message = on_message
        self._login_error = ""
        self._tried_ms = now_ms - self._periods.ping_ms
        self._down_after_ms = NEVER  # the shortest down-after of its users

    @property
    def is_open(self) -> bool:
        """Whether the command connection is open."""
        return self.commands.is_open

    @property
    def is_disconnected(self) -> bool:
        """Whether either connection is closed. As in Redis, one that is being opened is not."""
        if self.is_open and self.messages is not None:
            return not self.messages.is_in_use
        return not self.commands.is_in_use

    @property
    def is_overloaded(self) -> bool:
        """Whether so many requests are unanswered that periodic ones should be skipped."""
        return len(self.commands.pending) >= PENDING_MAX * (len(self.users) or 1)

    @property
    def last_error(self) -> str:
        """What was last observed of a server that is silent, for SENTINEL WHY."""
        return self.ping_error or self._connection_error or "no reply"

    def silence_ms(self, now_ms: int) -> int:
        """Return how long a valid reply to PING has been outstanding, or 0 if none is."""
        return 0 if self.ping_pending_since_ms is None else now_ms - self.ping_pending_since_ms

    def request(self, name: str, *args: bytes | str, on_reply: OnReply | None = None) -> None:
        """Send a command, applying ``rename-command``. Do nothing without a connection."""
        if self.commands.is_in_use:
            self.commands.request(self._command(name, *args), on_reply)

    def ping(self, now_ms: int) -> None:
        """Send PING, unless the link is disconnected or overloaded."""
        if not self.is_open or self.is_overloaded:
            return
        self.commands.request(self._command("PING"), self._on_ping_reply)
        self.ping_sent_ms = now_ms
        if self.ping_pending_since_ms is None:
            self.ping_pending_since_ms = now_ms

    def close(self) -> None:
        """Close both connections. A later call of ``maintain`` reopens them."""
        self.commands.close()
        if self.messages is not None:
            self.messages.close()

    def reconnect(self, now_ms: int) -> None:
        """Close the connections and reconnect at once, as after a change of password."""
        self.close()
        self._tried_ms = now_ms - self._periods.ping_ms
        self.ping_error = self._login_error = ""
        self._start_silence(now_ms)

    # Time

    def maintain(self, now_ms: int, down_after_ms: int) -> int:
        """Reopen closed connections and replace silent ones. Return the next deadline."""
        if down_after_ms < self._down_after_ms:
            self._down_after_ms = down_after_ms
        if not self.commands.is_in_use:
            # As in Redis, the silence begins with the first attempt to reconnect. If it began with
            # the loss, SDOWN after one second would precede the second attempt.
            self._start_silence(now_ms)
        if self._has_name and not self._apply_lookup(now_ms):
            return NEVER if self._awaits_lookup else now_ms + RETRY_MS
        at_ms = self._maintain_commands(now_ms, down_after_ms)
        return min(at_ms, self._maintain_messages(now_ms)) if self.messages is not None else at_ms

    def _apply_lookup(self, now_ms: int) -> bool:
        """Refresh the DNS lookup and apply its result. Return whether the link is usable."""
        age_ms = REFRESH_MS if self.is_open else RETRY_MS
        if not self.names.request(now_ms, self.host, self.users, age_ms):
            self._awaits_lookup = True
            self.ping_pending_since_ms = None
            return False
        if self._awaits_lookup:
            self._awaits_lookup = False
            self.ping_pending_since_ms = now_ms
            self._schedule_rules()
        addresses = self.names.addresses(self.host)
        if not addresses and self.is_open and self.silence_ms(now_ms) < self._down_after_ms // 2:
            return True  # the name is gone, but this connection still leads to the same process
        if addresses and self.ip not in addresses:
            self.ip = addresses[0]
        if self.commands.is_in_use and self._attempt_ip not in addresses:
            self.reconnect(now_ms)
            self._schedule_rules()
        return bool(addresses)

    def _maintain_commands(self, now_ms: int, down_after_ms: int) -> int:
        commands = self.commands
        if commands.is_open:
            if self.ping_pending_since_ms is None:
                return NEVER
            # The connection may be half-open. Replace it halfway to SDOWN, so that a healthy server
            # can still answer in time. As in Redis, a young connection is kept.
            silent_from_ms = max(self.ping_pending_since_ms, self.ping_reply_ms)
            at_ms = max(
                commands.since_ms + self._periods.link_age_ms, silent_from_ms + down_after_ms // 2
            )
            if now_ms < at_ms:
                return at_ms
            self.reconnect(now_ms)
        elif commands.is_in_use:
            at_ms = commands.since_ms + self._periods.link_age_ms
            if now_ms < at_ms:
                return at_ms
            commands.close()
            self._connection_error = "the connection attempt timed out"
        at_ms = self._tried_ms + self._periods.ping_ms
        if now_ms < at_ms:
            return at_ms
        self._tried_ms = now_ms
        addresses = [self.ip, *(ip for ip in self.names.addresses(self.host) if ip != self.ip)]
        self._attempt_ip = addresses[self._attempts % len(addresses)]
        self._attempts += 1
        commands.open(now_ms, self._attempt_ip, self.port)
        return now_ms + self._periods.link_age_ms

    def _maintain_messages(self, now_ms: int) -> int:
        messages = self.messages
        assert messages is not None
        if messages.is_in_use:
            # Our own hello messages return on this channel, so silence means that it is broken.
            at_ms = max(
                messages.since_ms + self._periods.link_age_ms,
                messages.received_ms + 3 * self._periods.hello_ms,
            )
            if now_ms < at_ms:
                return at_ms
            messages.close()
        if not self.is_open:
            return NEVER
        at_ms = messages.since_ms + self._periods.ping_ms  # at most one attempt per ping period
        if now_ms < at_ms:
            return at_ms
        messages.open(now_ms, self.ip, self.port)
        return now_ms + self._periods.link_age_ms

    # Events from the driver

    def connected(self, now_ms: int, connection: Connection, address: Address | None) -> None:
        """Handle a newly established connection: authenticate, name it, then PING or SUBSCRIBE."""
        connection.is_open = True
        connection.since_ms = connection.received_ms = now_ms
        user, password = self._credentials()
        if password:
            credentials = [user, password] if user else [password]
            connection.request(self._command("AUTH", *credentials), self._on_auth_reply)
        if connection is self.messages:
            connection.request(self._command("CLIENT", "SETNAME", f"{self._client_name}-pubsub"))
            connection.request(self._command("SUBSCRIBE", HELLO_CHANNEL), self._on_subscribe_reply)
        else:
            if address is not None:
                self.local_ip = host_of(address.local)
            self.ip = self._attempt_ip
            self._attempts = 0
            connection.request(self._command("CLIENT", "SETNAME", f"{self._client_name}-cmd"))
            # The peer's ID is requested first, so that no vote or PONG of another Sentinel is
            # counted.
            if self._sentinel_id:
                self.request("SENTINEL", "MYID", on_reply=self._on_myid_reply)
            self.ping(now_ms)
            if self._sentinel_id:
                self.request("INFO", "server", on_reply=self._on_info_reply)
            connection.send_queued()
            if self.messages is not None:
                self._maintain_messages(now_ms)
            if self.on_open is not None:
                self.on_open()
        self._schedule_rules()

    def received(self, now_ms: int, connection: Connection, data: bytes) -> None:
        """Handle received bytes. A protocol error closes the connection."""
        try:
            connection.receive(now_ms, data)
        except ValueError:
            self.lost(now_ms, connection, reason="its reply is not RESP")

    def lost(self, now_ms: int, connection: Connection, *, reason: str = "") -> None:
        """Handle a closed connection or a failed attempt."""
        connection.close()
        if connection is self.commands:
            self._connection_error = reason[:ERROR_MAX] or "the connection was closed"
            self.ping_error = self._login_error = ""
        self._schedule_rules()

    def _start_silence(self, now_ms: int) -> None:
        if self.ping_pending_since_ms is None:
            self.ping_pending_since_ms = now_ms

    def _schedule_rules(self) -> None:
        for user in self.users:
            user.schedule_rules()

    def _command(self, name: str, *args: bytes | str) -> bytes:
        return _encoded(self._renamed.get(name, name), args)

    def _on_ping_reply(self, now_ms: int, reply: Reply) -> None:
        self.ping_reply_ms = now_ms
        is_pong = isinstance(reply, Status) and reply == "PONG"
        if is_pong:
            self.pong_ms = now_ms
        is_valid = is_pong or (isinstance(reply, Failure) and reply.startswith(_VALID_ERRORS))
        self.ping_error = "" if is_valid else str(reply)[:ERROR_MAX]
        if self._login_error and self.ping_error.startswith("NOAUTH"):
            self.ping_error = self._login_error  # the reply to AUTH is more specific
        if is_valid:
            silent_ms = self.silence_ms(now_ms)
            self.ping_pending_since_ms = None
            self.valid_reply_ms = now_ms
            self._connection_error = ""
            if silent_ms < self._down_after_ms // 2:
                return  # The silence was too short to have affected any rule.
        self._schedule_rules()

    def _on_subscribe_reply(self, now_ms: int, reply: Reply) -> None:
        assert self.messages is not None
        # After NOAUTH or NOPERM no hello can arrive. A new connection retries a ping period later.
        if isinstance(reply, Failure):
            self.lost(now_ms, self.messages)

    def _on_auth_reply(self, now_ms: int, reply: Reply) -> None:
        if isinstance(reply, Failure):
            self._login_error = str(reply)[:ERROR_MAX]

    def _on_myid_reply(self, now_ms: int, reply: Reply) -> None:
        # An error proves nothing: Redis before 6.2 lacks the command, and an ACL may deny it.
        self.reported_id = decode(reply[:ERROR_MAX]) if isinstance(reply, bytes) else ""
        if self.reported_id not in ("", self._sentinel_id):
            self.commands.is_ignored = True
            self._connection_error = "another Sentinel has answered"
            self._schedule_rules()

    def _on_info_reply(self, now_ms: int, reply: Reply) -> None:
        self.is_pyredis = isinstance(reply, bytes) and b"\r\npyredis_version:" in reply

    def _on_pubsub_message(self, now_ms: int, reply: Reply) -> None:
        match reply:
            case [b"message", _, bytes(payload)]:
                assert self._on_message is not None
                self._on_message(now_ms, payload)


@lru_cache(maxsize=256)  # PING, INFO and the hello are the same again and again
def _encoded(name: str, args: tuple[bytes | str, ...]) -> bytes:
    return encode_command([encode(arg) if isinstance(arg, str) else arg for arg in (name, *args)])


def host_of(address: str) -> str:
    """Return the host part of ``host:port`` or ``[host]:port``."""
    return address.rpartition(":")[0].strip("[]")
