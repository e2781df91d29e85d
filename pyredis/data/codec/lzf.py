"""LZF, the small and fast compression algorithm by Marc Lehmann that RDB files use for strings.

Compressed data is a sequence of literal runs and back references:

    000lllll  data...            copy the l+1 bytes that follow (1 to 32)
    LLLooooo  oooooooo           copy L+2 bytes (3 to 8) from o+1 bytes back in the output
    111ooooo  llllllll oooooooo  copy l+9 bytes (9 to 264) from o+1 bytes back in the output

A back reference reaches up to 8192 bytes back. It may overlap its own output: distance 1 with
length 264 repeats one byte 264 times.

Compression needs liblzf, the library that Redis uses, from the optional package python-neo-lzf.
Without it, strings are written uncompressed, which every reader accepts: a compressor in Python
would make saving 20 times slower. Files from other servers must be readable in any case, so this
module has a decompressor of its own, which takes O(instructions + output).
"""

from importlib import import_module
from typing import Any, Final

from pyredis.base.sizes import is_portable

_MATCH_MAX: Final = 264
_LITERALS_MAX: Final = 32
_LONG: Final = 0xE0
_LENGTHS: Final = tuple((control >> 5) + 2 for control in range(256))
_REACHES: Final = tuple(((control & 31) << 8) + 1 for control in range(256))
_SMALL_BYTES: Final = 2048
_WORST_FACTOR: Final = 2  # a single literal byte takes two bytes
_BEST_FACTOR: Final = _MATCH_MAX // 3  # three bytes expand to at most 264
_LIBRARY_BYTES_MAX: Final = 1 << 31  # liblzf counts in 32 bits


def _load_library() -> Any:
    try:
        return import_module("lzf")
    except ImportError:
        return None


_library: Final = _load_library()


def compress(data: bytes, size_max: int) -> bytes | None:
    """Compress ``data``. Return None if the result would be about ``size_max`` bytes or larger.

    The result is always None without liblzf, and in the simulator, whose runs must not depend on
    what is installed.
    """
    if _library is None or is_portable() or not 1 < size_max < len(data) < _LIBRARY_BYTES_MAX:
        return None
    packed: bytes | None = _library.compress(data, size_max - 1)  # it may exceed the limit by one
    return packed


def decompress(data: bytes, size: int) -> bytes:
    """Decompress ``data`` to ``size`` bytes. Raises ValueError for invalid data or a wrong size."""
    # The library allocates ``size`` bytes first, so a huge false size must not reach it.
    if _library is not None and data and (0 < size <= _SMALL_BYTES or _is_plausible(data, size)):
        try:
            text: bytes | None = _library.decompress(data, size)
        except ValueError:
            text = None
        if text is not None and len(text) == size:
            return text
    return python_decompress(data, size)  # also for its description of an error


def _is_plausible(data: bytes, size: int) -> bool:
    return len(data) < size <= _BEST_FACTOR * len(data) and size < _LIBRARY_BYTES_MAX


def python_decompress(data: bytes, size: int) -> bytes:
    """Decompress ``data`` to ``size`` bytes. Raises ValueError for invalid data or a wrong size.

    An impossible ``size`` is rejected up front, and decompression stops once ``size`` is exceeded.
    """
    end = len(data)
    if end > _WORST_FACTOR * size or size > _BEST_FACTOR * end:
        raise ValueError("compressed string does not have its declared size")
    # Concatenating bytes is faster for small outputs, but would be O(n * n) for large ones.
    out: bytes | bytearray = b"" if size <= _SMALL_BYTES else bytearray()
    at = 0
    lengths = _LENGTHS
    reaches = _REACHES
    try:
        while at < end:
            control = data[at]
            if control < _LITERALS_MAX:
                start = at + 1
                at = start + control + 1
                out += data[start:at]
                if at >= end:
                    break
                control = data[at]
                if control < _LITERALS_MAX:
                    continue
            length = lengths[control]
            if control >= _LONG:
                at += 1
                length += data[at]
            back = reaches[control] + data[at + 1]
            at += 2
            have = len(out)
            if have > size:
                break
            start = have - back
            if start < 0:
                raise ValueError("compressed string has a back-reference before its start")
            if length <= back:
                out += out[start : start + length]
            else:
                out += (out[start:] * (length // back + 1))[:length]
    except IndexError:
        raise ValueError("truncated compressed string") from None
    if at != end or len(out) != size:
        raise ValueError("compressed string does not have its declared size")
    return bytes(out)
