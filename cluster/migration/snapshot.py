"""The snapshot of a migration: the keys of some slots, as the commands that create them.

    short strings       one MSET for many of a slot, since a command costs more than such a key
    values of modules   one RESTORE each
    small streams, arrays and skiplists
                        one RESTORE each, which keeps details such as a consumer's idle time
    all others          as in a rewritten AOF, so that no command keeps the target busy for long

PEXPIREAT follows for each key with a TTL. Keys that have expired are included, since the stream
will have their DEL.

Differs from Redis, which also uses RESTORE for small hashes, lists, sets and sorted sets. Here that
would take about twice as long as their commands.
"""

from typing import TYPE_CHECKING, Final

from pyredis.cluster.server import keys
from pyredis.data.codec import codes
from pyredis.data.datatypes.base import ITEMS_MAX
from pyredis.data.datatypes.module_type import ModuleType
from pyredis.data.datatypes.registry import type_of
from pyredis.persistence.rdb.payload import dump
from pyredis.protocol.resp import encode_command

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from pyredis.data.keyspace.database import Database, Value

RESTORE_ELEMENTS_MAX: Final = 512
SHORT_STRING_BYTES: Final = 1024
END: Final = encode_command((b"CLUSTER", b"SYNCSLOTS", b"SNAPSHOT-EOF"))
_SENT_AS_COMMANDS: Final = frozenset((b"string", b"hash", b"list", b"set", b"zset"))


def commands(
    db: Database, slots: int, functions: bytes, on_keys: Callable[[int], None]
) -> Iterator[bytes]:
    """Yield the snapshot of ``slots`` in RESP. The data must not change meanwhile. O(keys).

    ``functions`` is the reply to FUNCTION DUMP. ``on_keys`` gets the number of keys that have
    been yielded since its last call.
    """
    # The clients of these slots may call functions, which belong to no slot.
    yield encode_command((b"FUNCTION", b"RESTORE", functions, b"REPLACE"))
    yield encode_command((b"SELECT", b"0"))
    for page in keys.pages(db, slots, ITEMS_MAX):
        yield from _page_commands(db, page)
        on_keys(len(page))
    yield END


def _page_commands(db: Database, names: list[bytes]) -> Iterator[bytes]:
    """Yield the commands for some keys of one slot."""
    pairs: list[bytes] = []  # the arguments of MSET
    for key in names:
        value = db.data[key]
        if type(value) is int:
            pairs += key, b"%d" % value
        elif type(value) is bytes and len(value) <= SHORT_STRING_BYTES:
            pairs += key, value
        elif _is_restored(value):
            # Earlier versions omit when a consumer has last read from its stream.
            payload = dump(value, codes.VERSION_SET_LISTPACK, compresses=False, key=key)
            yield encode_command((b"RESTORE", key, b"0", payload))
        else:
            yield from type_of(value).commands(key, value)
    if pairs:
        yield encode_command((b"MSET", *pairs))
    for key in names:
        if key in db.expires:
            yield encode_command((b"PEXPIREAT", key, b"%d" % db.expires[key]))


def _is_restored(value: Value) -> bool:
    datatype = type_of(value)
    # ZADD would rebuild a skiplist from a listpack, in which the score -0 becomes 0.
    is_skiplist = datatype.name == b"zset" and datatype.hash_table(value) is not None
    if datatype.name in _SENT_AS_COMMANDS and not is_skiplist:
        return False
    return isinstance(datatype, ModuleType) or datatype.length(value) <= RESTORE_ELEMENTS_MAX
