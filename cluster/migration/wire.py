"""How two nodes of ours talk while slots move: one connection, opened by the node that gets them.

It is an internal connection (``cluster/internal.py``). After AUTH, only COPY gets a reply:

    CLUSTER SYNCSLOTS COPY <task id> <node id> <slots>     "0-100 200"
    CLUSTER SYNCSLOTS ACK <bytes run> <epoch> <time>       after each read, and each second; time 0
                                                           means: do not pause writes yet
    CLUSTER SYNCSLOTS GIVEUP                               these slots remain yours

Back come lines, and commands to run in bulk strings:

    +OK
    $<length> ...           the next bytes of the command stream
    +SNAPSHOT               all keys that there were have been sent
    +PING                   each second
    +EOF <epoch> <time> <ms>   no more writes: claim the slots with that epoch, until so long after
                            that time, which is the one of your last ACK by your own clock
    -<error>                nothing more comes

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
    """A count, time or epoch from the other node. Raises ValueError if it is out of range."""
    if not text.isdigit() or int(text) >= NUMBER_END:
        raise ValueError(text)
    return int(text)


def request(*words: bytes | str | int) -> bytes:
    """A CLUSTER SYNCSLOTS."""
    texts = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return encode_command((b"CLUSTER", b"SYNCSLOTS", *texts))


def chunk(commands: bytes) -> bytes:
    """The frames for a part of the command stream. A command may span several frames."""
    parts = (commands[at : at + CHUNK_MAX_BYTES] for at in range(0, len(commands), CHUNK_MAX_BYTES))
    return b"".join(b"$%d\r\n%b\r\n" % (len(part), part) for part in parts)


def eof(epoch: int, stamp_ms: int, window_ms: int) -> bytes:
    """The end of the stream."""
    return b"+EOF %d %d %d\r\n" % (epoch, stamp_ms, window_ms)


class Frames:
    """Takes what comes back, gives lines (with their first byte) and commands (without it)."""

    def __init__(self) -> None:
        self._buffer = bytearray()

    def receive(self, data: bytes) -> Iterator[tuple[bool, bytes]]:
        """All that is complete: whether it is a line, and its bytes. Raises ValueError."""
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
                    raise ValueError("a frame that is too long")
                last = end + 2 + size
                if len(buffer) < last + 2:
                    return
                yield False, bytes(buffer[end + 2 : last])
                at = last + 2
            if len(buffer) - at >= LINE_MAX_BYTES:
                raise ValueError("a line without end")
        finally:
            del buffer[:at]
