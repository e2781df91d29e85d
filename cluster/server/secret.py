"""The layer between the links of the bus and the state machine, which keeps strangers out.

``bus_access.py`` says whom a node admits. If it has a secret, the state machine learns of a link
only when the peer has proved that secret. Redis does not speak this protocol:

    each end sends    "RCms", then a nonce of 32 bytes; the end that has connected begins
    then records      length (4), tag of the length (16), data, tag of the data (16)

A tag is an HMAC-SHA256 with the number of the record. The key of each direction is derived from the
secret and both nonces, so what was recorded on one link is worthless on any other, and cannot be
repeated, reordered or reflected on its own. The length has its own tag, so that a stranger cannot
make a node buffer anything. The first record of each end is empty, and is its proof.

A *member* proves the cluster's internal secret instead, so that passwords can change in any order.
It asks for that by a *marked* nonce: 16 random bytes, 8 of its ID, and a tag of 8 bytes under the
internal secret. The other end agrees by marking its own, if it knows that ID.

Nothing is encrypted, and addresses are not covered. Against someone who can read or relay the
traffic between two nodes, use ``tls-cluster``.
"""

import hmac
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.base.interfaces.machine import (
    UNPROVEN_MAX,
    Accepted,
    Close,
    Connected,
    Lost,
    Received,
    Send,
    Tick,
)
from pyredis.cluster.server import refusals
from pyredis.cluster.server.refusals import NOTICE, Refusal, RefusalLog

if TYPE_CHECKING:
    from pyredis.base.interfaces.machine import Action, Event
    from pyredis.cluster.server.bus_access import BusAccess
    from pyredis.engine.engine import Engine

_Opening = Accepted | Connected

MAGIC: Final = b"RCms"
HELLO_BYTES: Final = 36
TAG_BYTES: Final = 16
HEAD_BYTES: Final = 4 + TAG_BYTES
PROOF_MS: Final = 5000  # the time that a peer has to prove that it knows the secret
_ID: Final = slice(20, 28)  # within a hello; its mark follows


def _mac(key: bytes, data: bytes) -> bytes:
    return hmac.digest(key, data, "sha256")


def _mark(internal_secret: bytes, hello: bytes) -> bytes:
    """Return the hello whose last bytes show that its sender has the internal secret."""
    head = hello[: _ID.stop]
    return (head + _mac(internal_secret, b"member" + head))[:HELLO_BYTES]


class _RefusedError(Exception):
    """A link must be closed. The peer is told the reason if it is a ``Refusal``."""

    def __init__(self, reason: Refusal | str) -> None:
        self.reason = reason


class _Direction:
    """The records that one end of a link sends."""

    def __init__(self, key: bytes) -> None:
        self._key = key
        self.count = 0

    def tag(self, part: bytes, data: bytes) -> bytes:
        return _mac(self._key, b"%b%d:%b" % (part, self.count, data))[:TAG_BYTES]

    def seal(self, data: bytes) -> bytes:
        size = len(data).to_bytes(4, "big")
        record = b"".join((size, self.tag(b"size", size), data, self.tag(b"data", data)))
        self.count += 1
        return record

    def unseal(self, buffer: bytearray) -> bytes | None:
        """Remove a complete record from ``buffer``, and return its data. Raises _RefusedError."""
        if len(buffer) < HEAD_BYTES:
            return None
        if not hmac.compare_digest(buffer[4:HEAD_BYTES], self.tag(b"size", bytes(buffer[:4]))):
            raise _RefusedError(refusals.FORGED if self.count else Refusal.DIFFERENT)
        end = HEAD_BYTES + int.from_bytes(buffer[:4], "big")
        if len(buffer) < end + TAG_BYTES:
            return None
        data = bytes(buffer[HEAD_BYTES:end])
        if not hmac.compare_digest(buffer[end : end + TAG_BYTES], self.tag(b"data", data)):
            raise _RefusedError(refusals.FORGED)
        del buffer[: end + TAG_BYTES]
        self.count += 1
        return data


class _Directions(NamedTuple):
    """The two directions of a link, as seen from this end."""

    outgoing: _Direction
    incoming: _Direction


class _Channel:
    """The state of one link with a secret."""

    def __init__(self, opening: _Opening, access: BusAccess, now_ms: int) -> None:
        self.opening = opening
        self.internal_secret = access.internal_secret()  # It can change during the handshake.
        self.hello = b""  # this node's hello, once it is sent
        self.since_ms = now_ms
        self.buffer = bytearray()
        self.directions: _Directions | None = None  # None until the peer's nonce has arrived
        self.is_open = False  # the peer has proved the secret
        self.is_announced = False  # the state machine has got ``opening``


def _check_notice(channel: _Channel) -> None:
    """Raise _RefusedError if the peer has sent a notice in place of its hello or its proof."""
    buffer = channel.buffer
    if not channel.is_open and buffer.startswith(NOTICE) and len(buffer) > len(NOTICE):
        raise _RefusedError(refusals.read_notice(buffer))


def _derive_keys(secret: bytes, own: bytes, peers: bytes, *, has_connected: bool) -> _Directions:
    """Derive both keys from the hellos. "Out" is the direction from the end that has connected."""
    hellos = own + peers if has_connected else peers + own
    out = _Direction(_mac(secret, b"out" + hellos))
    back = _Direction(_mac(secret, b"back" + hellos))
    if has_connected:
        return _Directions(outgoing=out, incoming=back)
    return _Directions(outgoing=back, incoming=out)


def _peer(opening: _Opening) -> str:
    return "a peer" if opening.address is None else opening.address.peer


class Authenticator:
    """Authenticates the events and the actions of the bus."""

    def __init__(self, engine: Engine, access: BusAccess) -> None:
        self._engine = engine
        self._access = access
        self.refusals = RefusalLog(engine)
        self._channels: dict[int, _Channel] = {}
        # The links without a secret. Each has its opening event until its first data arrives.
        self._plain: dict[int, _Opening | None] = {}
        self._demanding: set[str] = set()  # addresses that want a proof although we have no secret
        self._actions: list[Action] = []  # the actions of the handshakes

    def incoming(self, event: Event) -> list[Event]:
        """Return the events for the state machine that follow from an event of a link."""
        if isinstance(event, Received):
            return self._receive(event)
        if isinstance(event, _Opening):
            return self._open(event)
        if isinstance(event, Tick):
            oldest_ms = self._engine.monotonic_ms - PROOF_MS
            late = [
                channel.opening
                for channel in self._channels.values()
                if not channel.is_open and channel.since_ms < oldest_ms
            ]
            return [*(self._reject(opening, refusals.UNPROVEN) for opening in late), event]
        self._explain_loss(event)
        self._forget(event.link)
        return [event]

    def _open(self, event: _Opening) -> list[Event]:
        if self._access.secret() == b"" and _peer(event) not in self._demanding:
            is_remote = isinstance(event, Accepted) and not event.address.loopback
            if is_remote and not self._access.admits_other_hosts():
                return [self._reject(event, Refusal.OTHER_HOST)]
            self._plain[event.link] = event
            return [event]
        channel = self._add_channel(event)
        if isinstance(event, Connected):
            # The address is forgotten here, and noted again when the peer accepts our proof.
            self._demanding.discard(_peer(event))
            self._send_hello(channel, is_marked=True)
        unproven = [
            channel.opening
            for channel in self._channels.values()
            if not channel.is_open and type(channel.opening) is Accepted
        ]
        return [
            self._reject(unproven_link, refusals.UNPROVEN)
            for unproven_link in unproven[:-UNPROVEN_MAX]
        ]

    def _add_channel(self, opening: _Opening) -> _Channel:
        channel = _Channel(opening, self._access, self._engine.monotonic_ms)
        self._channels[opening.link] = channel
        return channel

    def _send_hello(self, channel: _Channel, *, is_marked: bool) -> None:
        engine = self._engine
        # The hash is keyed, so that nobody who learns the state of the generator can predict the
        # nonce.
        seed = b"nonce %d %d" % (engine.now_ms, engine.rng.getrandbits(128))
        hello = MAGIC + _mac(channel.internal_secret, seed)
        if is_marked:
            hello = _mark(channel.internal_secret, hello[: _ID.start] + self._access.own_id())
        channel.hello = hello
        self._actions.append(Send(channel.opening.link, hello))

    def _receive(self, event: Received) -> list[Event]:
        if event.link in self._plain:
            opening, self._plain[event.link] = self._plain[event.link], None
            if opening is None or not event.data.startswith((MAGIC, NOTICE)):
                return [event]
            if isinstance(opening, Connected):
                return [self._retry_as_member(opening, event.data)]
            del self._plain[event.link]  # A peer with a password may be a member.
            self._add_channel(opening).is_announced = True
        if (channel := self._channels.get(event.link)) is None:
            return []
        channel.buffer += event.data
        try:
            return self._read(event.link, channel)
        except _RefusedError as error:
            return [self._reject(channel.opening, error.reason)]

    def _retry_as_member(self, opening: Connected, answer: bytes) -> Lost:
        """End a link on which we have sent no proof. The next one to that address will have one."""
        if answer.startswith((MAGIC, Refusal.MISSING.notice, Refusal.UNCHECKED.notice)):
            self._demanding.add(_peer(opening))
        is_notice = answer.startswith(NOTICE)
        return self._reject(
            opening, refusals.read_notice(answer) if is_notice else Refusal.UNEXPECTED.text
        )

    def _read(self, link: int, channel: _Channel) -> list[Event]:
        buffer = channel.buffer
        events: list[Event] = []
        if channel.directions is None and not self._read_hello(channel):
            return []
        assert channel.directions is not None
        _check_notice(channel)
        while (data := channel.directions.incoming.unseal(buffer)) is not None:
            if not channel.is_open:
                channel.is_open = True
                events += [] if channel.is_announced else [channel.opening]
                # The accepting end sends its proof only now, so that a stranger gets no tag.
                if isinstance(channel.opening, Accepted):
                    self._actions.append(Send(link, channel.directions.outgoing.seal(b"")))
                elif self._access.secret() == b"":
                    self._demanding.add(_peer(channel.opening))
            if data:
                events.append(Received(link, data))
        return events

    def _read_hello(self, channel: _Channel) -> bool:
        """Agree on the secret and derive the keys. Return False if the hello is incomplete."""
        buffer, secret = channel.buffer, self._access.secret()
        _check_notice(channel)
        if not any(prefix.startswith(buffer[: len(MAGIC)]) for prefix in (MAGIC, NOTICE)):
            raise _RefusedError(Refusal.UNCHECKED if secret is None else Refusal.MISSING)
        if len(buffer) < HELLO_BYTES:
            return False
        hello = bytes(buffer[:HELLO_BYTES])
        del buffer[:HELLO_BYTES]
        has_connected = isinstance(channel.opening, Connected)
        is_marked = hmac.compare_digest(hello, _mark(channel.internal_secret, hello))
        is_member = is_marked and (has_connected or self._access.knows(hello[_ID]))
        if is_member:
            secret = channel.internal_secret
        elif not secret:
            raise _RefusedError(Refusal.UNCHECKED if secret is None else Refusal.UNEXPECTED)
        if not has_connected:
            self._send_hello(channel, is_marked=is_member)
        channel.directions = _derive_keys(secret, channel.hello, hello, has_connected=has_connected)
        if has_connected:
            self._actions.append(Send(channel.opening.link, channel.directions.outgoing.seal(b"")))
        return True

    def _explain_loss(self, event: Lost) -> None:
        """Report a link that a peer has closed without a notice, as Redis and TLS do."""
        channel, link = self._channels.get(event.link), event.link
        has_opened = channel is not None or link in self._plain
        # A member that closes a new link has usually just died, so only a MEET counts.
        peer = "a peer" if link < 0 and not has_opened else self._access.meeting_at(link)
        if not peer:
            return
        if not has_opened:
            if self._access.uses_tls() and not event.is_refused:
                self.refusals.add(peer, refusals.tls_failure(event.reason))
        elif channel is None:
            if self._plain[link] is not None:
                self.refusals.add(peer, refusals.SILENT)
        elif not channel.is_open:
            is_silent = channel.directions is None
            self.refusals.add(peer, refusals.SILENT_TO_SECRET if is_silent else refusals.UNPROVEN)

    def _reject(self, opening: _Opening, reason: Refusal | str) -> Lost:
        if isinstance(reason, Refusal):
            self._actions.append(Send(opening.link, reason.notice))
            reason = reason.text
        self.refusals.add(_peer(opening), reason)
        self._forget(opening.link)
        self._actions.append(Close(opening.link))
        return Lost(opening.link, reason)

    def _forget(self, link: int) -> None:
        self._channels.pop(link, None)
        self._plain.pop(link, None)

    def outgoing(self, actions: list[Action]) -> list[Action]:
        """Return the actions for the links: those of the handshakes, then ``actions``, sealed."""
        found, self._actions = self._actions, []
        for action in actions:
            if isinstance(action, Close):
                self._forget(action.link)
            if not isinstance(action, Send) or action.link in self._plain:
                found.append(action)
            elif (channel := self._channels.get(action.link)) and channel.directions:
                found.append(Send(action.link, channel.directions.outgoing.seal(action.data)))
        return found
