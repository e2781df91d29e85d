"""A complete new data type in one file: a tally, which counts occurrences of names.

It has a data structure, a ``DataType`` and two commands. No file of the server knows about it.
"""

from collections.abc import Iterator

from pyredis.commands.args import integer
from pyredis.data.codec.module_data import Field, FieldReader
from pyredis.data.datatypes.base import Text, batched_commands
from pyredis.data.datatypes.module_type import ModuleType
from pyredis.data.datatypes.registry import register
from pyredis.data.structures.allocation import INT_BYTES, allocated_bytes, object_bytes
from pyredis.engine.context import Context
from pyredis.protocol.resp import Error, Reply
from pyredis.protocol.specs.registry import CommandGroup, first


class Tally:
    """A count for each name."""

    __slots__ = ("counts", "entries_bytes")

    def __init__(self) -> None:
        self.counts: dict[bytes, int] = {}
        self.entries_bytes = 0

    def set(self, name: bytes, count: int) -> None:
        if name not in self.counts:
            self.entries_bytes += allocated_bytes(name) + INT_BYTES
        self.counts[name] = count


class TallyType(ModuleType[Tally]):
    name = b"Tally-toy"
    classes = (Tally,)
    version = 1

    def length(self, value: Tally) -> int:
        return len(value.counts)

    def copy(self, value: Tally) -> Tally:
        copied = Tally()
        copied.counts, copied.entries_bytes = dict(value.counts), value.entries_bytes
        return copied

    def memory_bytes(self, value: Tally, samples: int = 0) -> int:
        return object_bytes(value) + object_bytes(value.counts) + value.entries_bytes

    def save(self, value: Tally) -> Iterator[Field]:
        yield len(value.counts)
        for pair in sorted(value.counts.items()):
            yield from pair

    def load(self, fields: FieldReader, version: int) -> Tally:
        value = Tally()
        for _ in range(fields.unsigned()):
            value.set(fields.string(), fields.signed())
        return value

    def commands(self, key: bytes, value: Tally) -> Iterator[bytes]:
        words = (word for name, count in value.counts.items() for word in (name, b"%d" % count))
        return batched_commands(b"TALLY.SET", key, words, 2)

    def to_json(self, value: Tally, text: Text) -> dict[str, int]:
        return {text(name): count for name, count in value.counts.items()}


register(TallyType())

command = CommandGroup("module", acl="")


@command(
    "TALLY.SET",
    arity=-4,
    flags="write denyoom",
    keys=first("RW update"),
    since="1.0.0",
    complexity="O(N) where N is the number of names.",
    usage="key name count [name count ...]",
)
def tally_set(ctx: Context, key: bytes, *pairs: bytes) -> Reply:
    """Sets the counts of names; returns the number of names in the tally."""
    if len(pairs) % 2:
        raise Error("ERR wrong number of arguments for 'tally.set' command")
    counts = [integer(count) for count in pairs[1::2]]
    tally = ctx.db.write_or_create(key, Tally)
    for name, count in zip(pairs[::2], counts, strict=True):
        tally.set(name, count)
    ctx.db.changed(key, "set", len(counts))
    return len(tally.counts)


@command(
    "TALLY.GET",
    arity=3,
    flags="readonly fast",
    keys=first("RO access"),
    since="1.0.0",
    complexity="O(1)",
    usage="key name",
)
def tally_get(ctx: Context, key: bytes, name: bytes) -> Reply:
    """Returns the count of a name, or 0."""
    tally = ctx.db.read_as(key, Tally)
    return 0 if tally is None else tally.counts.get(name, 0)
