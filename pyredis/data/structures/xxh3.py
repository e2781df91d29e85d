"""XXH3, Yann Collet's hash: 64 bits for DIGEST and IFDEQ, and 128 bits for XADD IDMPAUTO.

The package xxhash computes it. It is imported on first use, and does not exist in the browser.
"""

from typing import Any

from pyredis.base.starting import load
from pyredis.protocol.resp import Error


def xxh3_64(data: bytes | bytearray) -> int:
    """Return the 64-bit hash with seed 0. Raises Error without the package."""
    return int(_library().xxh3_64_intdigest(data))


def xxh3_128(data: bytes) -> tuple[int, int]:
    """Return the low and the high half of the 128-bit hash. Raises Error without the package."""
    high, low = divmod(_library().xxh3_128_intdigest(data), 1 << 64)
    return low, high


def _library() -> Any:
    try:
        return load("xxhash")
    except ImportError:
        raise Error("ERR this command needs the package xxhash on the server") from None
