"""Finding damage in the snapshot while the data is still in memory, and can be written anew.

The snapshot is needed only at a start or for another member, when it may be too late. So every read
verifies its checksum, and the member reads it from time to time for that alone (*scrubbing*).
"""

import contextlib
import errno
from typing import TYPE_CHECKING, Final

from pyredis.data.codec.crc import crc64

if TYPE_CHECKING:
    from collections.abc import Callable

    from pyredis.base.interfaces.system import Input

PAUSE_MS: Final = 10_000
"""The time between two passes over the snapshot."""
_STEP_BYTES: Final = 256 << 10
_END_WITHOUT_CHECKSUM: Final = b"\xff" + bytes(8)


class VerifiedInput:
    """An RDB file whose last bytes can be read only if its checksum is right.

    A file that was written without a checksum can be read, since it may be the only copy of the
    data. It is reported like a damaged one, so that the member writes it anew.
    """

    def __init__(self, file: Input, on_damage: Callable[[OSError], None]) -> None:
        """``on_damage`` gets each error of ``read``, before that raises it."""
        self.size = file.size
        self._file = file
        self._on_damage = on_damage
        self._read_bytes = 0
        self._crc = 0
        self._last_bytes = b""

    def read(self, size: int) -> bytes:
        """Read up to ``size`` bytes; return b"" at the end of the file. Raises OSError."""
        try:
            data = self._file.read(size)
            self._verify(data)
        except OSError as error:
            self._on_damage(error)
            raise
        return data

    def _verify(self, data: bytes) -> None:
        # A file that ends with its own checksum has the checksum 0. So has a file of zeros.
        if not self._read_bytes and not any(data):
            raise OSError(errno.EIO, "it is blank")
        self._read_bytes += len(data)
        self._crc = crc64(data, self._crc)
        is_at_end = self._read_bytes >= self.size or not data
        kept = len(_END_WITHOUT_CHECKSUM)
        self._last_bytes = (self._last_bytes + data[-kept:])[-kept:]
        if is_at_end and self._last_bytes == _END_WITHOUT_CHECKSUM:
            self._on_damage(OSError(errno.EIO, "it has no checksum"))
        elif is_at_end and self._crc:
            raise OSError(errno.EIO, "its checksum is wrong")

    def close(self) -> None:
        """Close the file."""
        self._file.close()


class Scrubber:
    """Reads a file again and again. The file itself reports damage, so errors are ignored here."""

    def __init__(self, open_file: Callable[[], VerifiedInput]) -> None:
        self._open_file = open_file
        self._file: VerifiedInput | None = None  # during a pass
        self._next_pass_ms = 0

    def step(self, now_ms: int) -> None:
        """Read a little more, unless the last pass has ended only a moment ago."""
        if now_ms >= self._next_pass_ms and not self._read_on():
            self._next_pass_ms = now_ms + PAUSE_MS

    def read_all(self) -> None:
        """Make a whole pass at once."""
        self.close()
        while self._read_on():
            pass

    def _read_on(self) -> bool:
        """Begin or continue a pass. Return False at its end."""
        with contextlib.suppress(OSError):
            self._file = self._file or self._open_file()
            if self._file.read(_STEP_BYTES):
                return True
        self.close()
        return False

    def close(self) -> None:
        """Abandon the current pass, if there is one."""
        if self._file is not None:
            self._file.close()
            self._file = None
