"""``--scan`` lists keys, ``--pipe`` sends a stream of commands, and ``--rdb`` saves a snapshot."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from typing import BinaryIO, Final

from pyredis.base.system.replacing import PRIVATE, replace_file
from pyredis.base.system.text import as_bytes, open_text
from pyredis.protocol.client.blocking import Client
from pyredis.protocol.client.replies import Failure, Reply
from pyredis.protocol.requests import ProtocolError, RequestReader
from pyredis.tools.console import CHUNK_BYTES, ToolError, cause, reason
from pyredis.tools.redis_cli.session import Session

_WITHOUT_ONE_REPLY: Final = frozenset(
    b"subscribe psubscribe ssubscribe monitor sync psync client.reply".split()
)


def scan(client: Client, pattern: bytes, count: int, show: Callable[[Reply], bytes]) -> None:
    """Print the node's keys that match a pattern; SCAN may repeat a key. Raises ClientError."""
    cursor = b"0"
    while True:
        cursor, keys = client.call("SCAN", cursor, "MATCH", pattern, "COUNT", count)
        sys.stdout.buffer.writelines(show(key) + b"\n" for key in keys)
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
        for commands in _batches(source):
            for reply in session.pipeline(commands):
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


def _batches(source: BinaryIO) -> Iterator[list[list[bytes]]]:
    """Yield the commands that each chunk of the input completes. Raises ToolError."""
    reader = RequestReader()
    number = 1
    for chunk in _chunks(source):
        reader.receive(chunk)
        commands = []
        problem = ""
        try:
            while not problem and (argv := reader.next()) is not None:
                if {argv[0].lower(), b".".join(argv[:2]).lower()} & _WITHOUT_ONE_REPLY:
                    problem = "--pipe needs exactly one reply to each command"
                else:
                    commands.append(argv)
        except ProtocolError as error:
            problem = str(error)
        yield commands
        number += len(commands)
        if problem:
            raise ToolError(f"Stopped before command {number}: {problem}")
    if reader.has_input:
        raise ToolError(f"Stopped before command {number}: the input ends in the middle of it")
