"""The migration protocol between two pyredis nodes: one connection, opened by the target.

It is an internal connection (``cluster/rules/internal.py``). After AUTH, the target sends the
following, of which only COPY gets a reply:

    CLUSTER SYNCSLOTS COPY <task id> <node id> <slots>     start; slots as in "0-100 200"
    CLUSTER SYNCSLOTS ACK <bytes run> <epoch> <time>       after each read, and each second; time 0
                                                           means: do not pause writes yet
    CLUSTER SYNCSLOTS GIVEUP                               the target will not claim the slots

The source sends status lines, and the commands to apply as bulk strings:

    +OK
    $<length> ...              the next bytes of the command stream
    +SNAPSHOT                  all keys have been sent once
    +PING                      each second
    +EOF <epoch> <time> <ms>   no more writes: claim the slots with <epoch>, before <time> + <ms>;
                               <time> is that of the last ACK, so only the target's clock is used
    -<error>                   the attempt has ended

Redis 8.4 has the same command with other subcommands, so the two servers cannot migrate this way.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from pyredis.protocol.resp import encode_command

SNAPSHOT: Final = b"+SNAPSHOT\r\n"
PING: Final = b"+PING\r\n"
LINE_MAX_BYTES: Final = 1024
CHUNK_MAX_BYTES: Final = 65536
NUMBER_END: Final = 1 << 62
"""All numbers are below this one, so that the epochs that follow still fit a bus packet."""


def number(text: bytes) -> int:
    """Parse a count, time or epoch from the peer. Raises ValueError if it is out of range."""
    if not text.isdigit() or int(text) >= NUMBER_END:
        raise ValueError(text)
    return int(text)


def request(*words: bytes | str | int) -> bytes:
    """Encode a CLUSTER SYNCSLOTS command with these arguments."""
    texts = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return encode_command((b"CLUSTER", b"SYNCSLOTS", *texts))


def chunk(commands: bytes) -> bytes:
    """Encode part of the command stream as frames. A command may span several frames."""
    parts = (commands[at : at + CHUNK_MAX_BYTES] for at in range(0, len(commands), CHUNK_MAX_BYTES))
    return b"".join(b"$%d\r\n%b\r\n" % (len(part), part) for part in parts)


def eof(epoch: int, stamp_ms: int, window_ms: int) -> bytes:
    """Encode the EOF line, which lets the target claim the slots for a limited time."""
    return b"+EOF %d %d %d\r\n" % (epoch, stamp_ms, window_ms)


class Frames:
    """An incremental parser that splits the source's output into lines and command chunks."""

    def __init__(self) -> None:
        self._buffer = bytearray()

    def receive(self, data: bytes) -> Iterator[tuple[bool, bytes]]:
        """Append ``data``, and yield ``(is_line, content)`` for each complete frame.

        A line keeps its leading ``+`` or ``-``. Raises ValueError for malformed input.
        """
        buffer = self._buffer
        buffer += data
        at = 0
        try:
            while (end := buffer.find(b"\r\n", at, at + LINE_MAX_BYTES)) >= 0:
                if buffer[at] != 0x24:  # "$"
                    yield True, bytes(buffer[at:end])
                    at = end + 2
                    continue
                size = number(bytes(buffer[at + 1 : end]))
                if size > CHUNK_MAX_BYTES:
                    raise ValueError("frame too long")
                last = end + 2 + size
                if len(buffer) < last + 2:
                    return
                yield False, bytes(buffer[end + 2 : last])
                at = last + 2
            if len(buffer) - at >= LINE_MAX_BYTES:
                raise ValueError("line too long")
        finally:
            del buffer[:at]
