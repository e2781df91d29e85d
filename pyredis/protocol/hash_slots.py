"""The hash slot of a key.

Every key belongs to one of 16384 slots: the CRC16 of its name, modulo 16384. If the name has a
*hash tag*, text between the first ``{`` and the next ``}``, only that text is hashed, so keys that
are used together can be kept in one slot:

    user:1000          1649
    {user:1000}:name   1649
    {}user:1000        the whole name is hashed, since the tag is empty

Redis: ``keyHashSlot``.
"""

from binascii import crc_hqx
from typing import Final

SLOTS: Final = 16384


def slot_of(key: bytes) -> int:
    """Return the hash slot of a key, honoring its hash tag (``keyHashSlot``)."""
    start = key.find(b"{")
    if start >= 0:
        end = key.find(b"}", start + 1)
        if end > start + 1:
            key = key[start + 1 : end]
    return crc_hqx(key, 0) % SLOTS  # ``crc_hqx`` is the CRC16 of Redis, known as XMODEM.
