"""The payload format of DUMP and RESTORE.

A payload consists of a value's RDB type and body, the RDB version (2 bytes, little-endian), and the
CRC64 of all preceding bytes.
"""

from typing import TYPE_CHECKING, Final

from pyredis.data.codec.codes import VERSION_DEFAULT, version_of
from pyredis.data.codec.crc import crc64
from pyredis.data.codec.encoding import Encoder, Source, Truncated, Unsupported
from pyredis.data.datatypes.registry import type_of
from pyredis.data.structures.limits import Limits
from pyredis.persistence.rdb.dialects import dialect_of, is_newer
from pyredis.persistence.rdb.format import (
    CHECKSUM_BYTES,
    TruncatedError,
    VersionError,
    to_rdb_error,
)
from pyredis.persistence.rdb.values import portable_type

if TYPE_CHECKING:
    from pyredis.data.keyspace.database import Value

INVALID_PAYLOAD: Final = "ERR DUMP payload version or checksum are wrong"
BAD_FORMAT: Final = "ERR Bad data format"
"""The errors of RESTORE for a payload that cannot be read."""
_VERSION_BYTES: Final = 2
_NO_CHECKSUM: Final = bytes(CHECKSUM_BYTES)


def dump(
    value: Value, version: int = VERSION_DEFAULT, *, compresses: bool = True, key: bytes = b""
) -> bytes:
    """Serialize the value of ``key`` as a DUMP payload: type, body, RDB version and checksum.

    The payload gets a higher version than ``version`` if the value's type requires it.
    """
    datatype = type_of(value)
    kind = portable_type(datatype, value, datatype.dump_type(value, version))
    version = max(version, version_of(kind))
    body = b"".join(datatype.encode(value, kind, Encoder(compresses, key)))
    payload = b"%c%b%b" % (kind, body, version.to_bytes(_VERSION_BYTES, "little"))
    return payload + crc64(payload).to_bytes(CHECKSUM_BYTES, "little")


def is_valid_payload(payload: bytes, *, checks: bool = True, reads_newer: bool = True) -> bool:
    """Return whether a DUMP payload has a supported version and, if ``checks``, a valid CRC64.

    As in an RDB file, a checksum of zero means that none was computed. ``reads_newer`` admits
    versions that are newer than all known ones.
    """
    if len(payload) < _VERSION_BYTES + CHECKSUM_BYTES:
        return False
    try:
        dialect_of(_version(payload))
    except VersionError:
        return False
    if is_newer(_version(payload)) and not reads_newer:
        return False
    if not checks or payload.endswith(_NO_CHECKSUM):
        return True
    return crc64(payload) == 0  # Any data that is followed by its own CRC has the CRC 0.


def restore(payload: bytes, limits: Limits, *, strict: bool = True) -> Value | None:
    """Deserialize a payload that passed ``is_valid_payload``. Return None for an empty collection.

    With ``strict``, inconsistent values are rejected instead of corrected. Raises RdbError.
    """
    source = Source(payload[: -_VERSION_BYTES - CHECKSUM_BYTES], strict=strict)
    version = _version(payload)
    try:
        value = dialect_of(version).decode(source.byte(), source, limits)
        if is_newer(version) and source.pos < len(source.data):
            raise Unsupported(f"a value to which RDB version {version} has added something")
    except Truncated:
        raise TruncatedError(source.pos) from None
    except ValueError as error:
        raise to_rdb_error(error, source.pos) from None
    return value


def _version(payload: bytes) -> int:
    return payload[-CHECKSUM_BYTES - 2] | payload[-CHECKSUM_BYTES - 1] << 8
