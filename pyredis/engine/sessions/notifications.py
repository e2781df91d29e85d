r"""Keyspace notifications: the Pub/Sub messages that announce a change of a key.

``notify-keyspace-events`` selects classes of events (``data/keyspace/unit.py``) and kinds of
channels:

    K   __keyspace@<db>__:<key>                   <event>
    E   __keyevent@<db>__:<event>                 <key>
    S   __subkeyspace@<db>__:<key>                <event>|<subkeys>
    T   __subkeyevent@<db>__:<event>              <length>:<key>|<subkeys>
    I   __subkeyspaceitem@<db>__:<key>\n<subkey>  <event>, once for each subkey
    V   __subkeyspaceevent@<db>__:<event>|<key>   <subkeys>

The last four exist only for events that name *subkeys*, which are the fields of a hash. They are
listed with their lengths, as in ``4:name,3:age``.

Source: redis.io, "Redis keyspace notifications" and "Redis subkey notifications".
"""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pyredis.data.keyspace.unit import Subkeys

CHANNEL_KINDS: Final = frozenset("KESTIV")
_OF_SUBKEYS: Final = frozenset("STIV")


def messages(
    flags: frozenset[str], db_index: int, key: bytes, event: bytes, subkeys: Subkeys
) -> Iterator[tuple[bytes, bytes]]:
    """Yield ``(channel, message)`` for each kind of channel that ``flags`` enables."""
    if "K" in flags:
        yield b"__keyspace@%d__:%b" % (db_index, key), event
    if "E" in flags:
        yield b"__keyevent@%d__:%b" % (db_index, event), key
    if subkeys == () or flags.isdisjoint(_OF_SUBKEYS):
        return
    names = (subkeys,) if isinstance(subkeys, bytes) else subkeys
    listed = b",".join(map(_with_length, names))
    if "S" in flags:
        yield b"__subkeyspace@%d__:%b" % (db_index, key), b"%b|%b" % (event, listed)
    if "T" in flags:
        yield b"__subkeyevent@%d__:%b" % (db_index, event), b"%b|%b" % (_with_length(key), listed)
    if "I" in flags and b"\n" not in key:  # the channel would not show where the key ends
        for name in names:
            yield b"__subkeyspaceitem@%d__:%b\n%b" % (db_index, key, name), event
    if "V" in flags:
        yield b"__subkeyspaceevent@%d__:%b|%b" % (db_index, event, key), listed


def _with_length(name: bytes) -> bytes:
    return b"%d:%b" % (len(name), name)
