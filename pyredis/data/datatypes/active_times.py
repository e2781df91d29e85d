"""When each consumer of a stream last got an entry, for RDB versions that have no place for that.

Before version 11, a consumer has only the time at which it was last seen. So that XINFO's
``inactive`` survives a restart, an AUX field follows such a stream. Redis skips it.
"""

from typing import TYPE_CHECKING, Final

from pyredis.data.codec.codes import STREAM_1, STREAM_2
from pyredis.data.structures.streams import Stream

if TYPE_CHECKING:
    from pyredis.data.structures.stream_groups import Consumer

FIELD: Final = b"stream-active-times"
RDB_TYPES: Final = frozenset((STREAM_1, STREAM_2))  # the forms of a stream that lack these times


def encode(value: object) -> bytes:
    """Return the field for a value; b"" if it is no stream, or the times last seen say the same."""
    if type(value) is not Stream:
        return b""
    consumers = _consumers(value)
    if all(consumer.active_ms == consumer.seen_ms for consumer in consumers):
        return b""
    return b" ".join(b"%d" % consumer.active_ms for consumer in consumers)


def apply(value: object, field: bytes) -> None:
    """Give a stream's consumers the times of a field. Raises ValueError if that is corrupt."""
    if type(value) is not Stream:
        return
    for consumer, word in zip(_consumers(value), field.split(), strict=True):
        consumer.active_ms = int(word)
        if not -(1 << 63) <= consumer.active_ms < 1 << 63:
            raise ValueError("the active time of a consumer is out of range")


def _consumers(stream: Stream) -> list[Consumer]:
    groups = (stream.groups[name].consumers for name in sorted(stream.groups))
    return [consumers[name] for consumers in groups for name in sorted(consumers)]
