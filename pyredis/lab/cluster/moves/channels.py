"""The messages on the two connections of an atomic move, as a story tells them.

The target opens both, so its messages are requests. After the handshake the source sends commands,
which arrive here as replies that nothing has asked for.
"""

from typing import TYPE_CHECKING, Any, Final

from pyredis.lab.run.narrator import Content
from pyredis.protocol.client.replies import text

if TYPE_CHECKING:
    from pyredis.protocol.client.replies import Reply

_ACK: Final = "SYNCSLOTS ACK"
_STREAM_ENDS: Final = {
    b"SNAPSHOT-EOF": "ended the snapshot for {}",
    b"STREAM-EOF": "ended the stream for {}, which has all writes and may now claim the slots",
}


def describe_request(argv: list[Any], to: str) -> Content | None:
    """Describe a CLUSTER SYNCSLOTS command of the target; return None for any other request."""
    if argv[:2] != [b"CLUSTER", b"SYNCSLOTS"]:
        return None
    match list(map(text, argv[2:])):
        case ["SYNC", _, *bounds]:
            ranges = " ".join(map("-".join, zip(bounds[::2], bounds[1::2], strict=False)))
            description = f"asked {to} for the writes to slots {ranges}, on the main channel"
            return Content("SYNCSLOTS SYNC", description, {"slots": ranges})
        case ["RDBCHANNEL", _]:
            description = f"asked {to} for the keys of the slots, on the snapshot channel"
            return Content("RDBCHANNEL", description)
        case ["ACK", state, offset]:
            description = f"told {to} that it has applied {offset} bytes of writes"
            return Content(_ACK, description, {"state": state, "offset": offset}, topic=_ACK)
    return None


def describe_reply(request: str, reply: Reply, to: str) -> Content | None:
    """Describe a message of the source; return None if it is not one."""
    match reply:
        case "RDBCHANNELSYNCSLOTS":
            return Content("reply", f"agreed to move the slots to {to}")
        case "SLOTSSNAPSHOT":
            return Content("SLOTSSNAPSHOT", f"began to send the snapshot of the slots to {to}")
        case [b"CLUSTER", b"SYNCSLOTS", bytes(end)] if end in _STREAM_ENDS:
            return Content(end.decode(), _STREAM_ENDS[end].format(to))
        case [bytes(), *_] if request in ("", _ACK):
            return Content("slot data")
    return None
