"""The messages of the cluster bus, as Python values. ``packets.py`` has their wire format.

Every message has a header that describes its sender: a ``Header``, which rarely changes, its
current epoch and its replication offset. So a message of any type updates the receiver's view of
the sender.
"""

import re
from typing import Final, NamedTuple

_ID: Final = re.compile(r"[0-9a-z]{40}")
_WORD: Final = re.compile(r"[!-+\--~]*")  # printable ASCII without space and comma

# Types. The names are those of the specification.
PING: Final = 0
PONG: Final = 1
MEET: Final = 2  # PING, PONG and MEET are the heartbeats, so ``type <= MEET`` tests for one
FAIL: Final = 3
PUBLISH: Final = 4
AUTH_REQUEST: Final = 5  # a replica asks for votes
AUTH_ACK: Final = 6  # a vote
UPDATE: Final = 7  # a primary's slot claim, sent to a node whose view is outdated
MFSTART: Final = 8  # a replica asks its primary to stop writing: a manual failover
MODULE: Final = 9
PUBLISHSHARD: Final = 10
TYPE_NAMES: Final = (
    "ping",
    "pong",
    "meet",
    "fail",
    "publish",
    "auth-req",
    "auth-ack",
    "update",
    "mfstart",
    "module",
    "publishshard",
)
"""The names of the message types in CLUSTER INFO."""

# Flags of a node.
PRIMARY: Final = 1
REPLICA: Final = 2
PFAIL: Final = 4
FAILED: Final = 8  # the FAIL flag; the name ``FAIL`` is taken by the message type
MYSELF: Final = 16
HANDSHAKE: Final = 32
NOADDR: Final = 64
NOFAILOVER: Final = 512
EXTENSIONS: Final = 1024

# Message flags (``mflags`` in Redis).
PAUSED: Final = 1  # the sender has stopped writing, so that its offset is final
FORCEACK: Final = 2  # vote although the primary is alive
EXT_DATA: Final = 4  # the sender understands extensions
PYREDIS: Final = 0x80  # the sender is a pyredis node; Redis and Valkey ignore this bit

# Extensions.
HOSTNAME: Final = 0
HUMAN_NAME: Final = 1
FORGOTTEN: Final = 2
SHARD_ID: Final = 3
INTERNAL_SECRET: Final = 4
OPEN_SLOTS: Final = 0x7079  # pyredis only: see open_slots.py


class Header(NamedTuple):
    """The header fields that describe the sender: its ID, role, slot claim and address."""

    node_id: str
    config_epoch: int  # A replica sends its primary's config epoch.
    slots: int  # A replica sends its primary's slots.
    primary_id: str  # empty for a primary
    host: str  # If this is empty, the receiver uses the peer address of the link.
    port: int  # the client port; the TLS port with tls-cluster
    other_port: int  # the plaintext client port with tls-cluster, else the TLS port; 0 if none
    bus_port: int
    flags: int
    is_ok: bool  # the cluster's state as the node sees it

    @property
    def is_replica(self) -> bool:
        """Whether the sender names a primary. As in Redis, this decides, not ``flags``."""
        return bool(self.primary_id)


class Gossip(NamedTuple):
    """A gossip entry: the sender's view of another node. Strings are decoded only on demand."""

    raw_id: bytes
    ping_sent_s: int
    pong_received_s: int
    raw_host: bytes
    port: int
    bus_port: int
    flags: int
    other_port: int = 0

    @property
    def host(self) -> str:
        """The node's IP address, decoded."""
        return text(self.raw_host)

    @property
    def node_id(self) -> str:
        """The node's ID, decoded."""
        return self.raw_id.decode("latin-1")

    @property
    def reports_failure(self) -> bool:
        """Whether the sender flags the node PFAIL or FAIL."""
        return bool(self.flags & (PFAIL | FAILED))


class PingExtension(NamedTuple):
    """A ping extension: optional data about the sender, padded to a multiple of 8 bytes."""

    type: int
    data: bytes

    @property
    def text(self) -> str:
        """The extension's data as a string, up to the first NUL byte."""
        return text(self.data)


class Heartbeat(NamedTuple):
    """The body of a PING, PONG or MEET message."""

    gossip: tuple[Gossip, ...] = ()
    extensions: tuple[PingExtension, ...] = ()


class Failure(NamedTuple):
    """The body of a FAIL message: the node that a majority of the voters cannot reach."""

    node_id: str


class Publication(NamedTuple):
    """The body of a PUBLISH or PUBLISHSHARD message."""

    channel: bytes
    message: bytes


class Update(NamedTuple):
    """The body of an UPDATE message: a primary's slot claim, relayed by another node."""

    node_id: str
    config_epoch: int
    slots: int


Body = Heartbeat | Failure | Publication | Update | None


class Message(NamedTuple):
    """A bus message. ``body`` is None for header-only types and for unknown types."""

    type: int
    header: Header
    current_epoch: int
    offset: int
    message_flags: int = 0
    body: Body = None


def extension(kind: int, data: bytes) -> PingExtension:
    """Build a ping extension, padding ``data`` with zeros to a multiple of 8 bytes."""
    return PingExtension(kind, data + bytes(-len(data) % 8))


def text_extension(kind: int, text: str) -> PingExtension:
    """Build a ping extension that holds a NUL-terminated string."""
    return extension(kind, text.encode("latin-1") + b"\0")


def is_internal_secret(found: PingExtension) -> bool:
    """Return whether this is Redis' secret. Valkey uses its type for a shorter IPv4 address."""
    return found.type == INTERNAL_SECRET and len(found.data) == 40


def is_word(found: str) -> bool:
    """Return whether a string is safe in ``nodes.conf``: printable ASCII, no space or comma."""
    return _WORD.fullmatch(found) is not None


def is_id(found: str) -> bool:
    """Return whether a string is a well-formed node ID."""
    return _ID.fullmatch(found) is not None


def text(raw: bytes) -> str:
    """Decode a NUL-padded string field."""
    return raw.partition(b"\0")[0].decode("latin-1")
