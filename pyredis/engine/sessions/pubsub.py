"""Pub/Sub: channel, shard channel and pattern subscriptions, also used by keyspace notifications.

A message goes to the subscribers of its channel in subscription order, then to those of each
matching pattern. It is encoded once per protocol version, not once per receiver. Publishing costs
O(subscribers of the channel + patterns).

Source: redis.io, "Redis Pub/Sub" and "Redis keyspace notifications".
"""

from collections.abc import Callable
from typing import Any, Final

from pyredis.data.structures.allocation import allocated_bytes
from pyredis.engine.sessions.session import Session
from pyredis.protocol.glob import compile_glob
from pyredis.protocol.resp import NO_REPLY, Pushes, PushReply, Replies, encode

Deliver = Callable[[Session, bytes], None]

_ENTRY_BYTES: Final = 400  # approximate overhead per subscription, excluding its name
_MATCHER_BYTES: Final = 200  # the overhead of a compiled pattern, which has a copy of the name


class PubSub:
    """All subscriptions of one server.

    ``deliver(session, data)`` sends an out-of-band message.
    """

    __slots__ = ("_deliver", "_matchers", "channels", "patterns", "shard_channels")

    def __init__(self, deliver: Deliver) -> None:
        self._deliver = deliver
        self.channels: dict[bytes, dict[Session, None]] = {}
        self.shard_channels: dict[bytes, dict[Session, None]] = {}
        self.patterns: dict[bytes, dict[Session, None]] = {}
        self._matchers: dict[bytes, Callable[[bytes], bool]] = {}

    def subscribe(self, session: Session, channel: bytes) -> bool:
        """Subscribe a session to a channel; return False if it was already subscribed."""
        return _add(self.channels, session.channels, session, channel)

    def unsubscribe(self, session: Session, channel: bytes) -> bool:
        """Unsubscribe a session from a channel; return False if it was not subscribed."""
        return _drop(self.channels, session.channels, session, channel)

    def ssubscribe(self, session: Session, channel: bytes) -> bool:
        """Subscribe a session to a shard channel; return False if it was already subscribed."""
        return _add(self.shard_channels, session.shard_channels, session, channel)

    def sunsubscribe(self, session: Session, channel: bytes) -> bool:
        """Unsubscribe a session from a shard channel; return False if it was not subscribed."""
        return _drop(self.shard_channels, session.shard_channels, session, channel)

    def psubscribe(self, session: Session, pattern: bytes) -> bool:
        """Subscribe a session to a pattern; return False if it was already subscribed."""
        if pattern not in self._matchers:
            self._matchers[pattern] = compile_glob(pattern)
        added = _add(self.patterns, session.patterns, session, pattern)
        if added:
            session.names_bytes += allocated_bytes(pattern) + _MATCHER_BYTES
        return added

    def punsubscribe(self, session: Session, pattern: bytes) -> bool:
        """Unsubscribe a session from a pattern; return False if it was not subscribed."""
        dropped = _drop(self.patterns, session.patterns, session, pattern)
        if dropped:
            session.names_bytes -= allocated_bytes(pattern) + _MATCHER_BYTES
        if pattern not in self.patterns:
            self._matchers.pop(pattern, None)
        return dropped

    def forget(self, session: Session) -> None:
        """Remove all subscriptions of a session without sending confirmations."""
        for channel in list(session.channels):
            self.unsubscribe(session, channel)
        for channel in list(session.shard_channels):
            self.sunsubscribe(session, channel)
        for pattern in list(session.patterns):
            self.punsubscribe(session, pattern)

    def publish(self, channel: bytes, message: bytes) -> int:
        """Publish a message, and return the number of deliveries to channels and patterns."""
        receivers = 0
        subscribed = self.channels.get(channel)
        if subscribed:
            receivers = self._send(subscribed, [b"message", channel, message])
        if self.patterns:
            for pattern in [
                pattern for pattern, matches in self._matchers.items() if matches(channel)
            ]:
                parts = [b"pmessage", pattern, channel, message]
                receivers += self._send(self.patterns[pattern], parts)
        return receivers

    def spublish(self, channel: bytes, message: bytes) -> int:
        """Publish a message to a shard channel, and return the number of receivers."""
        subscribed = self.shard_channels.get(channel)
        return self._send(subscribed, [b"smessage", channel, message]) if subscribed else 0

    def _send(self, sessions: dict[Session, None], parts: list[bytes]) -> int:
        wire: dict[bool, bytes] = {}
        for session in list(sessions):
            version = session.resp3
            if version not in wire:
                wire[version] = encode(PushReply(parts), resp3=version)
            self._deliver(session, wire[version])
        return len(sessions)


def only_messages(reply: Any) -> Any:
    """Return only the push messages in a reply, for a client that has turned replies off."""
    if type(reply) is PushReply or type(reply) is Pushes:
        return reply
    if type(reply) is Replies:
        return Replies(element for element in reply if type(element) is PushReply)
    return NO_REPLY


def _add(
    registry: dict[bytes, dict[Session, None]],
    own: dict[bytes, bytes | None],
    session: Session,
    name: bytes,
) -> bool:
    if name in own:
        return False
    own[name] = session.user
    session.names_bytes += allocated_bytes(name) + _ENTRY_BYTES
    if name in registry:
        registry[name][session] = None
    else:
        registry[name] = {session: None}
    return True


def _drop(
    registry: dict[bytes, dict[Session, None]],
    own: dict[bytes, bytes | None],
    session: Session,
    name: bytes,
) -> bool:
    if name not in own:
        return False
    del own[name]
    session.names_bytes -= allocated_bytes(name) + _ENTRY_BYTES
    sessions = registry[name]
    del sessions[session]
    if not sessions:
        del registry[name]
    return True
