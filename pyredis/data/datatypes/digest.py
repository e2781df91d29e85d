"""The accumulator of DEBUG DIGEST, to which each data type adds the content of its values.

Source: ``xorDigest`` and ``mixDigest`` in Redis' ``debug.c``.
"""

from hashlib import sha1
from typing import Final

from pyredis.protocol.specs.releases import NEWEST, Release

_SIZE: Final = 20
ZERO: Final = bytes(_SIZE)


class Digest:
    """A 20-byte digest, built with SHA1, as ``release`` does. ``value`` is the result so far."""

    __slots__ = ("release", "value")

    def __init__(self, value: bytes = ZERO, release: Release = NEWEST) -> None:
        self.value = value
        self.release = release

    def xor(self, data: bytes) -> None:
        """Add ``data`` so that the order of the calls does not matter."""
        mixed = int.from_bytes(self.value, "big") ^ int.from_bytes(sha1(data).digest(), "big")
        self.value = mixed.to_bytes(_SIZE, "big")

    def mix(self, data: bytes) -> None:
        """Add ``data`` so that the order of the calls matters."""
        self.xor(data)
        self.value = sha1(self.value).digest()

    def xor_pair(self, name: bytes, content: bytes, marker: bytes = b"") -> None:
        """Add one element of an unordered mapping, with an optional marker."""
        self.xor_row((name, content), marker)

    def xor_row(self, parts: tuple[bytes, ...], marker: bytes) -> None:
        """Add one element of an unordered collection, with a marker unless that is empty."""
        element = Digest()
        for part in parts:
            element.mix(part)
        if marker:
            element.xor(marker)
        self.xor(element.value)
