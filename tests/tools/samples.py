"""Small RDB and AOF files, made by hand, for the tests of the tools that read them."""

from pyredis.data.codec.crc import crc64
from pyredis.protocol.resp import encode_command


def sealed(*records: bytes, version: int = 10) -> bytes:
    body = b"REDIS%04d" % version + b"".join(records) + b"\xff"
    return body + crc64(body).to_bytes(8, "little")


SMALL = sealed(
    b"\xfa\x09redis-ver\x057.0.1",
    b"\xf5\x05#!lua",
    b"\xfe\0\xfb\2\1",
    b"\xfc" + (1000).to_bytes(8, "little") + b"\0\1a\6hello!",
    b"\4\1h\1\1f\1v",
    b"\xfe\3",
    b"\x07\1m\x81" + (0x98F0B2FA5D16C803).to_bytes(8, "big") + b"\2\1\5\1x\0",
)


def aof(*lines: str) -> bytes:
    """Build an AOF from commands and annotations, which begin with #."""
    return b"".join(
        line.encode() + b"\r\n"
        if line.startswith("#")
        else encode_command([word.encode() for word in line.split()])
        for line in lines
    )


GOOD = aof("SELECT 0", "SET a 1", "MULTI", "RPUSH l x", "INCR n", "EXEC", "SET a 2")
TIMED = aof("#TS:100", "SET a 1", "#TS:200", "SET b 1", "#TS:300", "SET c 1")
RDB = sealed(b"\xfe\0", b"\0\1p\1v")
