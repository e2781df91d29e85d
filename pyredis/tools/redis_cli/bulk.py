"""``--scan`` lists keys, ``--pipe`` sends a stream of commands, and ``--rdb`` saves a snapshot."""

import sys
from collections.abc import Callable, Iterator
from typing import BinaryIO, Final

from pyredis.base.system.replacing import PRIVATE, replace_file
from pyredis.base.system.text import as_bytes, open_text
from pyredis.protocol import pipelines
from pyredis.protocol.client.blocking import Client
from pyredis.protocol.client.replies import Failure, Reply
from pyredis.protocol.requests import ProtocolError, RequestReader
from pyredis.protocol.resp import encode_command
from pyredis.tools.console import CHUNK_BYTES, ToolError, cause, reason
from pyredis.tools.redis_cli.session import Session

_WINDOW_BYTES: Final = 1 << 15  # The lines of so much input stay in the processor's cache.
_WITHOUT_ONE_REPLY: Final = frozenset(
    b"subscribe psubscribe ssubscribe monitor sync psync client.reply".split()
)


def scan(client: Client, pattern: bytes, count: int, show: Callable[[Reply], bytes]) -> None:
    """Print the node's keys that match a pattern; SCAN may repeat a key. Raises ClientError."""
    cursor = b"0"
    while True:
        cursor, keys = client.call("SCAN", cursor, "MATCH", pattern, "COUNT", count)
        sys.stdout.buffer.write(b"".join(show(key) + b"\n" for key in keys))
        if cursor == b"0":
            return


def save_snapshot(client: Client, path: str) -> None:
    """Write a snapshot to a path, or for "-" to stdout. Raises ClientError or ToolError."""
    if path == "-":
        sys.stdout.buffer.writelines(client.dump())
        return
    try:
        replace_file(path, client.dump(), mode=PRIVATE)
    except OSError as error:
        raise ToolError(cause(error, path)) from error


def pipe(session: Session, source: BinaryIO) -> int:
    """Send the commands in ``source``, as RESP or one on each line, and print error replies.

    Returns 1 if there was one, else 0. Raises ToolError at the first malformed command, after those
    before it have run. Differs from redis-cli, which sends such input and waits for a timeout.
    """
    errors = replies = 0
    session.connect()
    try:
        for commands, encoded in _batches(source):
            for reply in session.pipeline(commands, encoded):
                replies += 1
                if isinstance(reply, Failure):
                    errors += 1
                    print(reply, file=sys.stderr)
    finally:
        print(f"errors: {errors}, replies: {replies}")
    return 1 if errors else 0


def _chunks(source: BinaryIO) -> Iterator[bytes]:
    """Yield the input in chunks, with LF after each command. Raises ToolError."""
    try:
        with open_text(source) as text:
            chunk = text.read(CHUNK_BYTES)
            # RESP has an LF in its first line, so the CRs in its values are never replaced.
            line_end = "\n" if "\n" in chunk else "\r"
            while chunk:
                yield as_bytes(chunk.replace(line_end, "\n"))
                chunk = text.read(CHUNK_BYTES)
    except OSError as error:
        raise ToolError(f"Cannot read the input: {reason(error)}") from error
    yield b"\n"  # It ends a last line, and is too short to complete a value that was cut off.


def _batches(source: BinaryIO) -> Iterator[tuple[list[list[bytes]], bytes]]:
    """Yield the commands that each chunk completes, and their RESP. Raises ToolError."""
    reader = RequestReader()
    number = 1
    for chunk in _chunks(source):
        commands, encoded, problem = _parse(reader, chunk)
        if (at := _first_without_one_reply(commands)) is not None:
            problem = "--pipe needs exactly one reply to each command"
            del commands[at:]
            encoded = b"".join(map(encode_command, commands))
        yield commands, encoded
        number += len(commands)
        if problem:
            raise ToolError(f"Stopped before command {number}: {problem}")
    if reader.has_input:
        raise ToolError(f"Stopped before command {number}: the input ends in the middle of it")


def _parse(reader: RequestReader, chunk: bytes) -> tuple[list[list[bytes]], bytes, str]:
    """Return the commands that a chunk completes, their RESP, and what is wrong after them."""
    commands: list[list[bytes]] = []
    parts = []
    problem = ""
    try:
        for at in range(0, len(chunk), _WINDOW_BYTES):
            window = chunk[at : at + _WINDOW_BYTES]
            # As in the server, the fast parser goes first. What it accepts can be sent as it is.
            if (begun := reader.take_unparsed(len(window))) is not None:
                data = begun + window
                accepted, window = pipelines.parse(data)
                commands += accepted
                parts.append(data[: len(data) - len(window)])
            reader.receive(window)
            for argv in iter(reader.next, None):
                commands.append(argv)
                parts.append(encode_command(argv))
    except ProtocolError as error:
        problem = str(error)
    return commands, b"".join(parts), problem


def _first_without_one_reply(commands: list[list[bytes]]) -> int | None:
    for at, argv in enumerate(commands):
        name = argv[0].lower()
        if (b".".join(argv[:2]).lower() if name == b"client" else name) in _WITHOUT_ONE_REPLY:
            return at
    return None
