"""The CRC64 of RDB files and DUMP payloads (Jones polynomial, reflected, no final XOR).

``anycrc`` computes it at memory speed. Where that extension cannot be loaded, as in a browser, a
table is used, which manages a few megabytes per second.
"""

from collections.abc import Callable
from functools import cache
from typing import Final

from pyredis.base.starting import load

_POLYNOMIAL: Final = 0x95AC9329AC4BC9B5


@cache
def _table() -> list[int]:
    table = list(range(256))
    for _ in range(8):
        table = [crc >> 1 ^ (_POLYNOMIAL if crc & 1 else 0) for crc in table]
    return table


def table_crc64(data: bytes | memoryview, crc: int) -> int:
    """Continue ``crc`` over ``data`` in pure Python."""
    table = _table()
    for byte in bytes(data):
        crc = table[crc & 0xFF ^ byte] ^ crc >> 8
    return crc


@cache
def _fastest() -> Callable[[bytes | memoryview, int], int]:
    try:
        return load("anycrc").Model("CRC64-REDIS").calc  # type: ignore[no-any-return]
    except ImportError, MemoryError:
        return table_crc64


def crc64(data: bytes | memoryview, crc: int = 0) -> int:
    """Return Redis' CRC64 of ``data``. Pass a previous result as ``crc`` to continue from it."""
    return _fastest()(data, crc)
