"""The CRC64 in pure Python, which replaces the extension where that cannot be loaded."""

import random

from pyredis.data.codec.crc import crc64, table_crc64


def test_table_gives_the_check_value_of_redis() -> None:
    assert table_crc64(b"123456789", 0) == 0xE9C6D914C4B8D9CA


def test_table_continues_as_the_extension_does() -> None:
    data = memoryview(random.Random(1).randbytes(1000))
    assert table_crc64(data[300:], table_crc64(data[:300], 0)) == crc64(data)
