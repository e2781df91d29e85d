"""What nodes say to each other, as values. How it travels is another matter (``packets.py``).

Every message begins with what its sender says of itself: a ``Profile``, which seldom changes, the
*current epoch*, the largest number of an election that it knows of, and its replication offset. So
each of them keeps the receiver informed, whatever it is about.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

_ID: Final = re.compile(r"[0-9a-z]{40}")
_WORD: Final = re.compile(r"[!-+\--~]*")  # printable ASCII but for the comma

# Types. The names are those of the specification.
PING: Final = 0
PONG: Final = 1
MEET: Final = 2
FAIL: Final = 3
PUBLISH: Final = 4
AUTH_REQUEST: Final = 5  # a replica asks for votes
AUTH_ACK: Final = 6  # a vote
UPDATE: Final = 7  # the slots of some node, for somebody who does not know them
MFSTART: Final = 8  # a replica asks its primary to stop writing: a manual failover
MODULE: Final = 9
PUBLISHSHARD: Final = 10
TYPE_NAMES: Final = (
    *("ping", "pong", "meet", "fail", "publish", "auth-req", "auth-ack", "update", "mfstart"),
    *("module", "publishshard"),
)
"""What CLUSTER INFO calls them."""

# Flags of a node.
PRIMARY: Final = 1
REPLICA: Final = 2
PFAIL: Final = 4
FAILED: Final = 8
MYSELF: Final = 16
HANDSHAKE: Final = 32
NOADDR: Final = 64
NOFAILOVER: Final = 512
EXTENSIONS: Final = 1024

# Marks of a packet.
PAUSED: Final = 1  # the sender has stopped writing, so that its offset is final
FORCEACK: Final = 2  # vote although the primary is alive
EXT_DATA: Final = 4  # the sender understands extensions
PYREDIS: Final = 0x80  # the sender is a pyredis node; Redis and Valkey ignore this bit

# Extensions.
HOSTNAME: Final = 0
HUMAN_NAME: Final = 1
FORGOTTEN: Final = 2
SHARD_ID: Final = 3
OPEN_SLOTS: Final = 0x7079  # of this project: see open_slots.py
SECRET: Final = 0x707A  # of this project: see internal.py


class Profile(NamedTuple):
    """What a node says of itself in every packet."""

    node_id: str
    config_epoch: int  # a replica tells that of its primary
    slots: int  # a replica tells those of its primary
    primary_id: str  # empty for a primary
    host: str  # empty if the other side is to look at the link
    port: int  # for clients; the TLS port where nodes talk by TLS
    other_port: int  # the one without TLS then; 0 if there is none
    bus_port: int
    flags: int
    is_ok: bool  # the cluster's state as the node sees it


class Gossip(NamedTuple):
    """What a node says of another one. Texts are left in bytes: most are never looked at."""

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
        """The address."""
        return text(self.raw_host)


gossip_of: Final[Callable[[tuple[object, ...]], Gossip]] = partial(tuple.__new__, Gossip)
"""As ``Gossip._make``, without a call of Python code."""


class Extension(NamedTuple):
    """More about the sender: a type, and data in full units of 8 bytes."""

    type: int
    data: bytes

    @property
    def text(self) -> str:
        """The data as a text."""
        return text(self.data)


class Heartbeat(NamedTuple):
    """PING, PONG and MEET."""

    gossip: tuple[Gossip, ...] = ()
    extensions: tuple[Extension, ...] = ()


class Failure(NamedTuple):
    """FAIL: a majority has found this node failing."""

    node_id: str


class Publication(NamedTuple):
    """PUBLISH and PUBLISHSHARD."""

    channel: bytes
    message: bytes


class Update(NamedTuple):
    """UPDATE: what a node owns, told by another."""

    node_id: str
    config_epoch: int
    slots: int


Body = Heartbeat | Failure | Publication | Update | None


class Message(NamedTuple):
    """A message. ``body`` is None where the type says it all, and for types that are not known."""

    type: int
    profile: Profile
    epoch: int
    offset: int
    marks: int = 0
    body: Body = None


def extension(kind: int, data: bytes) -> Extension:
    """An extension with its data filled up with zeros."""
    return Extension(kind, data + bytes(-len(data) % 8))


def text_extension(kind: int, text: str) -> Extension:
    """An extension that holds a text, which ends with a zero."""
    return extension(kind, text.encode("latin-1") + b"\0")


def is_word(found: str) -> bool:
    """Whether a text can be in ``nodes.conf``, whose fields end with blanks and commas."""
    return _WORD.fullmatch(found) is not None


def is_id(found: str) -> bool:
    """Whether a text is the id of a node."""
    return _ID.fullmatch(found) is not None


def text(raw: bytes) -> str:
    """What is before the first zero."""
    return raw.partition(b"\0")[0].decode("latin-1")
