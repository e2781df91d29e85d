r"""The framing of a full synchronization: finds the start and end of the snapshot on the link.

After +FULLRESYNC the primary sends one of two forms, with no CRLF after the data:

    $<length>\r\n<snapshot>                       disk-based: the length is known
    $EOF:<mark>\r\n<snapshot><mark>               diskless: sent while it is created

The mark is 40 random characters, so it does not occur in the snapshot. While it prepares the
snapshot, the primary may send bare newlines as keep-alives, or an error line.

The mark may be split across reads, so the last 39 bytes are held back until more data arrives.
Differs from Redis, which only checks whether the data read so far ends with the mark, and would
miss a mark followed by stream bytes. Here the first occurrence counts, so the result does not
depend on how the input is split.

Complexity: O(bytes). Each chunk is copied once in the diskless form, and not at all otherwise.
"""

import re
from typing import Final

from pyredis.replication.outcomes import SnapshotData, SnapshotEnd, SnapshotStart

MARK_BYTES: Final = 40
LINE_MAX_BYTES: Final = 1 << 16
_LENGTH: Final = re.compile(rb"\$(\d{1,19})\r?\Z")
_MARK: Final = re.compile(rb"\$EOF:([^\r\n]{40})\r?\Z")

Piece = SnapshotStart | SnapshotData | SnapshotEnd


class TransferError(Exception):
    """The primary sent an error or an invalid snapshot header. The message is for the log."""


class Transfer:
    """An incremental parser for the framing of one snapshot, up to ``SnapshotEnd``."""

    __slots__ = ("_begun", "_held", "_mark", "received_bytes", "size")

    def __init__(self) -> None:
        self.size = -1  # the size of the snapshot; -1 unless the primary has announced it
        self.received_bytes = 0  # the bytes of the snapshot that have arrived
        self._begun = False  # whether the header has been read
        self._mark = b""
        self._held = b""

    def feed(self, data: bytes) -> tuple[list[Piece], bytes]:
        """Parse the next bytes. Return the snapshot events, and any bytes after the snapshot's end.

        Raises TransferError.
        """
        pieces: list[Piece] = []
        if not self._begun:
            data = self._read_header(data)
            if not self._begun:
                return pieces, b""
            pieces.append(SnapshotStart(self.size))
        if self._mark:
            return self._to_mark(pieces, data)
        return self._to_length(pieces, data)

    def _read_header(self, data: bytes) -> bytes:
        """Parse the header line, skipping keep-alive newlines. Return the bytes that follow it."""
        data = (self._held + data).lstrip(b"\r\n")
        line, newline, rest = data.partition(b"\n")
        if not newline:
            if len(data) > LINE_MAX_BYTES:
                raise TransferError("the primary sent a line that is too long")
            self._held = data
            return b""
        self._held = b""
        if line.startswith(b"-"):
            text = line[1:].strip().decode("utf-8", "replace")
            raise TransferError(f"MASTER aborted replication with an error: {text}")
        if found := _MARK.match(line):
            self._mark = found[1]
        elif found := _LENGTH.match(line):
            self.size = int(found[1])
        else:
            text = line[:64].decode("utf-8", "replace").strip()
            raise TransferError(
                "Bad protocol from MASTER, expected the length of a snapshot but received "
                f"'{text}'. Check the host and port."
            )
        self._begun = True
        return rest

    def _to_length(self, pieces: list[Piece], data: bytes) -> tuple[list[Piece], bytes]:
        missing = self.size - self.received_bytes
        rest = b""
        if len(data) > missing:
            data, rest = data[:missing], data[missing:]
        self._take(pieces, data)
        if self.received_bytes == self.size:
            pieces.append(SnapshotEnd())
        return pieces, rest

    def _to_mark(self, pieces: list[Piece], data: bytes) -> tuple[list[Piece], bytes]:
        data = self._held + data
        at = data.find(self._mark)
        if at < 0:
            certain = max(0, len(data) - (MARK_BYTES - 1))
            self._held = data[certain:]
            self._take(pieces, data[:certain])
            return pieces, b""
        self._take(pieces, data[:at])
        pieces.append(SnapshotEnd())
        return pieces, data[at + MARK_BYTES :]

    def _take(self, pieces: list[Piece], data: bytes) -> None:
        if data:
            self.received_bytes += len(data)
            pieces.append(SnapshotData(data))
