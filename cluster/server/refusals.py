"""Why a link of the bus is refused. Both ends log the reason, and CLUSTER WHY shows it.

The refusing end sends ``NOTICE`` and the reason's number before it closes the link. Nothing proves
a notice, so it only selects one of the texts below. Each text has a cause, and then its cure.
"""

from enum import IntEnum
from typing import TYPE_CHECKING, Final

from pyredis.cluster.server.bus_access import NO_SECRET

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine

NOTICE: Final = b"RCno"
RECENT_MS: Final = 2000  # a refused node tries again more often than this
WARNING_PERIOD_MS: Final = 10_000

_SAME_SECRET: Final = (
    "A new node needs the cluster-secret of the others, or else the same requirepass or masterauth."
)
_MIXED: Final = (
    "Redis and Valkey never have one: in a mixed cluster, use tls-cluster, or set "
    "cluster-bus-port-protected-mode no and no cluster-secret."
)
_OPEN_UP: Final = "Give all nodes the same password, or set protected-mode no."
_SAME_TLS: Final = "All nodes need the same tls-cluster, and certificates that the others trust."

UNPROVEN: Final = f"has not proved the secret. {_SAME_SECRET}"
FORGED: Final = "has sent a forged record. Use tls-cluster on a network that you do not trust."
SILENT: Final = f"has closed the link without an answer. {_SAME_TLS}"
SILENT_TO_SECRET: Final = (
    f"has closed the link without an answer. This node asks for a secret. {_MIXED} {_SAME_TLS}"
)


def tls_failure(reason: str) -> str:
    """Return the text for a link that has ended during its TLS handshake."""
    return f"has not completed the TLS handshake ({reason.replace('. ', ', ')}). {_SAME_TLS}"


class Refusal(IntEnum):
    """A reason that the refusing end tells the other. The numbers are part of the protocol."""

    DIFFERENT = 1
    MISSING = 2
    UNEXPECTED = 3
    OTHER_HOST = 4
    UNCHECKED = 5

    @property
    def text(self) -> str:
        """What the refusing end says about its peer."""
        return _TEXTS[self][0]

    @property
    def notice(self) -> bytes:
        """What it sends to its peer."""
        return NOTICE + bytes([self])


# Each pair has a text for the end that refuses, and a text for the end that is refused.
_TEXTS: Final = {
    Refusal.DIFFERENT: (
        f"has a different secret. {_SAME_SECRET}",
        f"refuses this node, which has a different secret. {_SAME_SECRET}",
    ),
    Refusal.MISSING: (
        f"has no secret. {_SAME_SECRET} {_MIXED}",
        f"has a secret, and this node has none. {_SAME_SECRET}",
    ),
    Refusal.UNEXPECTED: (
        f"has a secret, and this node has none. {_SAME_SECRET}",
        f"has no secret, and this node has one. {_SAME_SECRET}",
    ),
    Refusal.OTHER_HOST: (
        f"is another host, and this node is in protected mode. {_OPEN_UP}",
        f"is in protected mode, and refuses other hosts. {_OPEN_UP}",
    ),
    Refusal.UNCHECKED: (
        f"cannot be checked. {NO_SECRET}",
        f"has no secret with which to check this node. {NO_SECRET}",
    ),
}


def read_notice(data: bytes | bytearray) -> str:
    """Return what a refused end says about the peer that has sent this notice."""
    number = data[len(NOTICE) : len(NOTICE) + 1]
    if number and number[0] in Refusal:
        return _TEXTS[Refusal(number[0])][1]
    return "refuses this node. Its log says why."


class RefusalLog:
    """The latest refusal on a node's bus, by either end."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        # The time of the last warning is noted for each remedy, so that one problem hides no other.
        self._warned_ms: dict[str, int] = {}
        self._refused_ms = 0
        self.latest = ""

    def add(self, peer: str, text: str) -> None:
        """Record a refusal. It is logged unless a similar one has been recently."""
        now_ms, cure = self._engine.monotonic_ms, text.partition(". ")[2]
        self.latest = f"{peer} {text}"
        self._refused_ms = now_ms
        if cure not in self._warned_ms or now_ms >= self._warned_ms[cure] + WARNING_PERIOD_MS:
            self._warned_ms[cure] = now_ms
            self._engine.log("warning", f"Closing a cluster bus link: {self.latest}")

    def recent(self) -> str:
        """Return the latest refusal if it is from the last seconds; else ""."""
        return self.latest if self._engine.monotonic_ms <= self._refused_ms + RECENT_MS else ""
