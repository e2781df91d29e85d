"""The Python classes that represent a string value.

A string is ``bytes``. After APPEND, SETRANGE or SETBIT it is a ``bytearray``, which those commands
modify in place (encoding ``raw``). The result of INCR is an ``int``, and an integral result of
INCRBYFLOAT is a ``RawInteger``.
"""

from typing import Final


class RawInteger(bytes):
    """A string that looks like an integer but does not have the ``int`` encoding."""

    __slots__ = ()


STRING_TYPES: Final = frozenset((bytes, bytearray, int, RawInteger))
