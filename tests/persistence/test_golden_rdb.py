"""Every value type that Redis has ever written, as the bytes found in files of that version.

Types 5, 11 and 16 to 19 were written by redis-server 7.0.15; the others are handmade.
"""

from typing import Any

import pytest

from pyredis.config.config import Config
from pyredis.data.codec.crc import crc64
from pyredis.data.datatypes.registry import type_of
from pyredis.persistence.rdb.dataset import load
from pyredis.tools.files.rdb_view import plain_text
from tests.persistence.golden import (
    GOLDEN,
)

LATE_MS = 9_000_000_000_000


def read(version: int, kind: int, body: str) -> Any:
    """Return the value of ``k``, the only key in the file."""
    data = b"REDIS%04d\xfe\0%c\1k%b\xff" % (version, kind, bytes.fromhex(body))
    if version >= 5:
        data += crc64(data).to_bytes(8, "little")
    value = load([data], Config(), 1).dbs[0].data[b"k"]
    if hasattr(value, "_check"):
        value._check()
    return value


@pytest.mark.parametrize(("version", "kind", "body", "expected"), [row[1:] for row in GOLDEN])
def test_golden_bytes_decode_to_the_expected_value(
    version: int, kind: int, body: str, expected: Any
) -> None:
    for later in range(version, 18):
        value = read(later, kind, body)
        assert type_of(value).to_json(value, plain_text) == expected


def test_every_rdb_type_is_covered() -> None:
    modules = {6, 7, 8}
    assert {row[2] for row in GOLDEN} == set(range(28)) - modules


def test_golden_field_ttls_are_decoded() -> None:
    for _, version, kind, body, _ in GOLDEN:
        if 22 <= kind <= 25:
            assert read(version, kind, body).deadlines.when == {b"g": LATE_MS}
