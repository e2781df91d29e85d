"""Idempotent producers: the options IDMP and IDMPAUTO of XADD, XCFGSET and XIDMPRECORD.

``pyredis.data.structures.stream_producers`` explains the purpose and has the data structure. A
stream takes its limits from ``stream-idmp-duration`` and ``stream-idmp-maxsize`` when it first uses
the feature.

Only a primary decides what is a duplicate. It propagates a new entry with its ID, and a replica
records that without a check. Redis also propagates a duplicate, with ``*`` as its ID, which a
replica here only counts. This server does not propagate it, because a Redis replica whose record
has already expired would add an entry of its own.

IDMPAUTO derives the ID exactly as Redis does, since snapshots carry these IDs between both servers.
That hash is not cryptographic, but a collision can only hide a message of the same producer.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from pyredis.commands.args import NO_SUCH_KEY, integer, syntax_error
from pyredis.commands.data.stream_args import exact_id
from pyredis.data.structures.stream_producers import DURATION_MAX_S, SIZE_MAX, Producers
from pyredis.data.structures.streams import Fields, Stream
from pyredis.data.structures.xxh3 import xxh3_128
from pyredis.engine.context import Context
from pyredis.protocol.resp import OK, Error, Reply
from pyredis.protocol.specs.registry import CommandGroup, first

command = CommandGroup("stream", acl="stream")

_LIMITS: Final = {
    b"IDMP-DURATION": (DURATION_MAX_S, "seconds"),
    b"IDMP-MAXSIZE": (SIZE_MAX, "entries"),
}


class Message(NamedTuple):
    """The identity that XADD gives to a message. ``name`` is its idempotent ID, or empty for
    IDMPAUTO.
    """

    producer: bytes
    name: bytes

    @classmethod
    def parse(cls, option: bytes, values: Sequence[bytes]) -> Message:
        """Parse the values after IDMP or IDMPAUTO. Raises Error if one is empty."""
        for value, what in zip(values, (b"producer", b"idempotent"), strict=False):
            if not value:
                raise Error(b"ERR syntax error, %b requires a non-empty %b ID" % (option, what))
        return cls(values[0], values[1] if option == b"IDMP" else b"")

    def named(self, fields: Fields) -> Message:
        """Return the message with an idempotent ID: its own, or a hash of its fields in any
        order.
        """
        return self if self.name else Message(self.producer, _content_id(fields))


def _content_id(fields: Fields) -> bytes:
    """Return 16 bytes that combine the sum and the xor of the hashes of all field-value pairs."""
    sums, xors = [0, 0], [0, 0]
    for field, value in zip(fields[0::2], fields[1::2], strict=True):
        for at, half in enumerate(xxh3_128(field + len(field).to_bytes(8, "little") + value)):
            sums[at] += half
            xors[at] ^= half
    rotated = [bits << 1 | bits >> 63 for bits in xors]
    halves = sums[0] ^ rotated[1], sums[1] ^ rotated[0]
    return b"".join((half % 2**64).to_bytes(8, "little") for half in halves)


def producers_of(ctx: Context, stream: Stream) -> Producers:
    """Return a stream's deduplication state, or a new one that is not stored in the stream."""
    config = ctx.config
    return stream.producers or Producers(config.stream_idmp_duration, config.stream_idmp_maxsize)


def find_original(ctx: Context, stream: Stream, message: Message) -> int | None:
    """Return the ID of the entry that a message duplicates and count that, or return None."""
    producers = stream.producers
    if producers is None:
        return None
    entry_id = producers.find(message.producer, message.name)
    if entry_id is None or producers.is_expired(entry_id, ctx.now_ms):
        return None
    producers.duplicates += 1
    return entry_id


def record_message(ctx: Context, stream: Stream, message: Message, entry_id: int) -> None:
    """Record the ID that XADD gave to a message."""
    producers = stream.producers = producers_of(ctx, stream)
    producers.sweep(ctx.now_ms)
    producers.record(message.producer, message.name, entry_id)


@command(
    "XCFGSET",
    arity=-2,
    flags="write fast",
    keys=first("RW update"),
    since="8.6.0",
    complexity="O(1)",
    usage="key [IDMP-DURATION idmp-duration:integer] [IDMP-MAXSIZE idmp-maxsize:integer]",
)
def xcfgset(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Sets for how long and how many idempotent IDs a stream keeps. A change forgets them all."""
    stream = _stream(ctx, key)
    given: dict[bytes, int] = {}
    for at in range(0, len(args), 2):
        word = args[at].upper()
        if word not in _LIMITS or at + 1 == len(args):
            syntax_error()
        if word in given:
            raise Error(b"ERR %b specified multiple times" % word)
        given[word] = integer(args[at + 1])
        high, unit = _LIMITS[word]
        if not 1 <= given[word] <= high:
            raise Error(f"ERR {word.decode()} must be between 1 and {high} {unit}")
    if not given:
        raise Error("ERR At least one parameter must be specified")
    producers = stream.producers = producers_of(ctx, stream)
    duration_s = given.get(b"IDMP-DURATION", producers.duration_s)
    max_size = given.get(b"IDMP-MAXSIZE", producers.max_size)
    if duration_s != producers.duration_s or max_size != producers.max_size:
        producers.configure(duration_s, max_size)
        ctx.db.changed_silently(key)
    return OK


@command(
    "XIDMPRECORD",
    arity=5,
    flags="write denyoom fast",
    keys=first("RW update"),
    since="8.6.2",
    complexity="O(1)",
    usage="key pid iid stream-id",
)
def xidmprecord(ctx: Context, key: bytes, producer: bytes, name: bytes, id_: bytes) -> Reply:
    """Records the idempotent ID of an existing entry. An AOF rewrite uses this."""
    entry_id = exact_id(id_)
    for value, what in ((producer, "producer"), (name, "idempotent")):
        if not value:
            raise Error(f"ERR {what} ID must be non-empty")
    stream = _stream(ctx, key)
    if entry_id not in stream:
        raise Error("ERR No such message in stream")
    producers = stream.producers = producers_of(ctx, stream)
    recorded = producers.find(producer, name)
    if recorded == entry_id:
        return OK
    if recorded is not None and not ctx.ks.ignore_expiry:  # the primary may have expired it
        raise Error("ERR IID already exists for this producer with a different stream ID")
    producers.record(producer, name, entry_id)
    ctx.db.changed_silently(key)
    return OK


def _stream(ctx: Context, key: bytes) -> Stream:
    stream = ctx.db.write_as(key, Stream)
    if stream is None:
        raise Error(NO_SUCH_KEY)
    return stream
