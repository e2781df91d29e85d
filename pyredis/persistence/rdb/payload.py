"""The payload format of DUMP and RESTORE.

A payload consists of a value's RDB type and body, the RDB version (2 bytes, little-endian), and the
CRC64 of all preceding bytes.
"""

from typing import TYPE_CHECKING, Final

from pyredis.data.codec.codes import VERSION_DEFAULT, version_of
from pyredis.data.codec.crc import crc64
from pyredis.data.codec.encoding import Encoder, Source, Truncated
from pyredis.data.datatypes.registry import type_of
from pyredis.data.structures.limits import Limits
from pyredis.persistence.rdb.dialects import dialect_of
from pyredis.persistence.rdb.format import (
    CHECKSUM_BYTES,
    TruncatedError,
    VersionError,
    to_rdb_error,
)

if TYPE_CHECKING:
    from pyredis.data.keyspace.database import Value

_VERSION_BYTES: Final = 2
_NO_CHECKSUM: Final = bytes(CHECKSUM_BYTES)


def dump(
    value: Value, version: int = VERSION_DEFAULT, *, compresses: bool = True, key: bytes = b""
) -> bytes:
    """Serialize the value of ``key`` as a DUMP payload: type, body, RDB version and checksum.

    The payload gets a higher version than ``version`` if the value's type requires it.
    """
    record = type_of(value)
    kind = record.dump_type(value, version)
    version = max(version, version_of(kind))
    body = b"".join(record.encode(value, kind, Encoder(compresses, key)))
    payload = b"%c%b%b" % (kind, body, version.to_bytes(_VERSION_BYTES, "little"))
    return payload + crc64(payload).to_bytes(CHECKSUM_BYTES, "little")


def is_valid_payload(payload: bytes, *, checks: bool = True) -> bool:
    """Return whether a DUMP payload has a supported version and, if ``checks``, a valid CRC64.

    As in an RDB file, a checksum of zero means that none was computed.
    """
    if len(payload) < _VERSION_BYTES + CHECKSUM_BYTES:
        return False
    try:
        dialect_of(_version(payload))
    except VersionError:
        return False
    if not checks or payload.endswith(_NO_CHECKSUM):
        return True
    return crc64(payload) == 0  # the CRC of any data followed by its CRC


def restore(payload: bytes, limits: Limits, *, strict: bool = True) -> Value | None:
    """Deserialize a payload that passed ``is_valid_payload``. Return None for an empty collection.

    With ``strict``, inconsistent values are rejected instead of corrected. Raises RdbError.
    """
    source = Source(payload[: -_VERSION_BYTES - CHECKSUM_BYTES], strict=strict)
    try:
        return dialect_of(_version(payload)).decode(source.byte(), source, limits)
    except Truncated:
        raise TruncatedError(source.pos) from None
    except ValueError as error:
        raise to_rdb_error(error, source.pos) from None


def _version(payload: bytes) -> int:
    return payload[-CHECKSUM_BYTES - 2] | payload[-CHECKSUM_BYTES - 1] << 8
