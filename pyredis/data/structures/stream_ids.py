"""Stream entry IDs: a time in ms and a sequence number, 64 bits each.

An ID is stored as one integer, ``ms << 64 | seq``. These integers sort like IDs, and the next and
previous IDs are ``+ 1`` and ``- 1``, so searching and stepping need no special code. The integer
uses 40 bytes, whereas a tuple would use 130.

As in Redis, both numbers are parsed like C's strtoull does (see `parse_unsigned`), and a NUL byte
ends the text.
"""

from typing import Final

from pyredis.protocol.integers import parse_unsigned

SEQ_BITS: Final = 64
SEQ_MAX: Final = (1 << 64) - 1
ID_MAX: Final = (1 << 128) - 1
TEXT_MAX: Final = 127
_PLAIN_MAX: Final = 19  # in a text of this length, neither number can exceed 64 bits


def format_id(entry_id: int) -> bytes:
    """Format an ID as Redis does: ``1526919030474-55``."""
    return b"%d-%d" % (entry_id >> 64, entry_id & SEQ_MAX)


def parse_id(text: bytes, seq_missing: int = 0, *, is_replay: bool = False) -> int | None:
    """Parse an ID; return None if invalid. The sequence number defaults to ``seq_missing``.

    ``is_replay`` is that of `parse_unsigned`.
    """
    left, dash, right = text.partition(b"-")
    if len(text) <= _PLAIN_MAX and left.isdigit() and (right.isdigit() or not dash):
        return int(left) << SEQ_BITS | (int(right) if dash else seq_missing)
    parts = split_id(text)
    if parts is None:
        return None
    ms_text, seq_text = parts
    ms = parse_unsigned(ms_text)
    seq = seq_missing if seq_text is None else parse_unsigned(seq_text, is_replay=is_replay)
    return None if ms is None or seq is None else ms << SEQ_BITS | seq


def split_id(text: bytes) -> tuple[bytes, bytes | None] | None:
    """Split an ID at its first dash into (ms, seq); return None if the text is too long.

    ``seq`` is None if there is no dash.
    """
    if len(text) > TEXT_MAX:
        return None
    ms, dash, seq = text.split(b"\0", 1)[0].partition(b"-")
    return ms, seq if dash else None
