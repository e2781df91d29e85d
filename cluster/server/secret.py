"""The layer between the links of the bus and the state machine, which keeps strangers out.

``bus_access.py`` says whom a node admits. If it has a secret, the state machine learns of a link
only when the peer has proved that secret. Redis does not speak this protocol:

    each end sends    "RCms", then a nonce of 32 bytes
    then records      length (4), tag of the length (16), data, tag of the data (16)

A tag is an HMAC-SHA256 with the number of the record. The key of each direction is derived from the
secret and both nonces, so what was recorded on one link is worthless on any other, and cannot be
repeated, reordered or reflected on its own. The length has its own tag, so that a stranger cannot
make a node buffer anything. The first record of each end is empty, and is its proof.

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
from pyredis.cluster.server.bus_access import NO_SECRET

if TYPE_CHECKING:
    from pyredis.base.interfaces.machine import Action, Event
    from pyredis.cluster.server.bus_access import BusAccess
    from pyredis.engine.engine import Engine

_Opening = Accepted | Connected

MAGIC: Final = b"RCms"
HELLO_BYTES: Final = 36
TAG_BYTES: Final = 16
HEAD_BYTES: Final = 4 + TAG_BYTES
PROOF_MS: Final = 5000  # for a peer to prove the secret
RECENT_MS: Final = 2000  # a refused node tries again more often than this
WARNING_PERIOD_MS: Final = 10_000
_SAME_SECRET: Final = (
    "All nodes need the same cluster-secret, or else the same requirepass or masterauth."
)
_UNPROVEN: Final = f"has not proved the secret. {_SAME_SECRET}"
_DIFFERENT: Final = f"has a different secret. {_SAME_SECRET}"
_UNEXPECTED: Final = f"has a secret, and this node has none. {_SAME_SECRET}"
_MISSING: Final = (
    f"has no secret. {_SAME_SECRET} Redis and Valkey never have one: in a mixed cluster, use "
    "tls-cluster, or set cluster-bus-port-protected-mode no and no cluster-secret."
)
_OTHER_HOST: Final = (
    "is another host, and this node is in protected mode. Give all nodes the same password, or "
    "set protected-mode no."
)


def _mac(key: bytes, data: bytes) -> bytes:
    return hmac.digest(key, data, "sha256")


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
        """Remove a record from ``buffer``, and return its data if complete. Raises ValueError."""
        if len(buffer) < HEAD_BYTES:
            return None
        if not hmac.compare_digest(buffer[4:HEAD_BYTES], self.tag(b"size", bytes(buffer[:4]))):
            raise ValueError(_DIFFERENT)
        end = HEAD_BYTES + int.from_bytes(buffer[:4], "big")
        if len(buffer) < end + TAG_BYTES:
            return None
        data = bytes(buffer[HEAD_BYTES:end])
        if not hmac.compare_digest(buffer[end : end + TAG_BYTES], self.tag(b"data", data)):
            raise ValueError("has sent a forged record.")
        del buffer[: end + TAG_BYTES]
        self.count += 1
        return data


class _Directions(NamedTuple):
    """The two directions of a link, as seen from this end."""

    outgoing: _Direction
    incoming: _Direction


class _Channel:
    """The state of one link with a secret."""

    def __init__(self, opening: _Opening, secret: bytes, hello: bytes, now_ms: int) -> None:
        self.opening = opening
        self.secret = secret
        self.hello = hello
        self.since_ms = now_ms
        self.buffer = bytearray()
        self.directions: _Directions | None = None  # None until the peer's nonce has arrived
        self.is_open = False  # the state machine has got ``opening``


class Authenticator:
    """Authenticates the events and the actions of the bus."""

    def __init__(self, engine: Engine, access: BusAccess) -> None:
        self._engine = engine
        self._access = access
        self._channels: dict[int, _Channel] = {}
        # The links without a secret. Each has its opening event until its first data arrives.
        self._plain: dict[int, _Opening | None] = {}
        self._actions: list[Action] = []  # of the handshakes
        self._warned_ms: int | None = None
        self._refusal = ""  # the latest
        self._refused_ms = 0

    def recent_refusal(self) -> str:
        """Return why a peer was refused within the last seconds, with the cure; else ""."""
        is_recent = self._engine.monotonic_ms <= self._refused_ms + RECENT_MS
        return self._refusal if is_recent else ""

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
            return [*(self._reject(opening, _UNPROVEN) for opening in late), event]
        self._forget(event.link)
        return [event]

    def _open(self, event: _Opening) -> list[Event]:
        engine, secret = self._engine, self._access.secret()
        if secret is None:
            return [self._reject(event, f"cannot be checked. {NO_SECRET}")]
        if not secret:
            is_remote = isinstance(event, Accepted) and not event.address.loopback
            if is_remote and not self._access.admits_other_hosts():
                return [self._reject(event, _OTHER_HOST)]
            self._plain[event.link] = event
            return [event]
        # Keyed, so that nobody who learns the state of the generator can predict the nonce.
        seed = b"nonce %d %d" % (engine.now_ms, engine.rng.getrandbits(128))
        hello = MAGIC + _mac(secret, seed)
        self._channels[event.link] = _Channel(event, secret, hello, engine.monotonic_ms)
        self._actions.append(Send(event.link, hello))
        unproven = [
            channel.opening
            for channel in self._channels.values()
            if not channel.is_open and type(channel.opening) is Accepted
        ]
        return [self._reject(opening, _UNPROVEN) for opening in unproven[:-UNPROVEN_MAX]]

    def _receive(self, event: Received) -> list[Event]:
        if event.link in self._plain:
            if (opening := self._plain[event.link]) is not None:
                self._plain[event.link] = None
                if event.data.startswith(MAGIC):
                    return [self._reject(opening, _UNEXPECTED)]
            return [event]
        if (channel := self._channels.get(event.link)) is None:
            return []
        channel.buffer += event.data
        try:
            return self._read(event.link, channel)
        except ValueError as error:
            return [self._reject(channel.opening, str(error))]

    def _read(self, link: int, channel: _Channel) -> list[Event]:
        buffer = channel.buffer
        events: list[Event] = []
        if channel.directions is None:
            if not MAGIC.startswith(buffer[: len(MAGIC)]):
                raise ValueError(_MISSING)
            if len(buffer) < HELLO_BYTES:
                return []
            channel.directions = self._derive_keys(channel, bytes(buffer[:HELLO_BYTES]))
            del buffer[:HELLO_BYTES]
            if isinstance(channel.opening, Connected):
                self._actions.append(Send(link, channel.directions.outgoing.seal(b"")))
        while (data := channel.directions.incoming.unseal(buffer)) is not None:
            if not channel.is_open:
                channel.is_open = True
                events.append(channel.opening)
                if isinstance(channel.opening, Accepted):  # only now, so a stranger gets no tag
                    self._actions.append(Send(link, channel.directions.outgoing.seal(b"")))
            if data:
                events.append(Received(link, data))
        return events

    def _derive_keys(self, channel: _Channel, peer_hello: bytes) -> _Directions:
        """Derive both keys of a link. "Out" is the direction from the end that has connected."""
        has_connected = isinstance(channel.opening, Connected)
        hellos = channel.hello + peer_hello if has_connected else peer_hello + channel.hello
        out = _Direction(_mac(channel.secret, b"out" + hellos))
        back = _Direction(_mac(channel.secret, b"back" + hellos))
        if has_connected:
            return _Directions(outgoing=out, incoming=back)
        return _Directions(outgoing=back, incoming=out)

    def _reject(self, opening: _Opening, reason: str) -> Lost:
        now_ms = self._engine.monotonic_ms
        peer = "a peer" if opening.address is None else opening.address.peer
        self._refusal = f"{peer} {reason}"
        self._refused_ms = now_ms
        if self._warned_ms is None or now_ms >= self._warned_ms + WARNING_PERIOD_MS:
            self._warned_ms = now_ms
            self._engine.log("warning", f"Closing a cluster bus link: {self._refusal}")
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
