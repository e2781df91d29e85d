"""Drives an in-process client with commands that are written as in redis-cli."""

import shlex
from typing import Any

from pyredis.protocol.client.info import parse_info
from pyredis.protocol.resp import encode_command
from tests.support import EngineClient, ReplyError, to_argv


def encode(*lines: str) -> bytes:
    """Return commands as a client library sends them."""
    return b"".join(encode_command(to_argv(shlex.split(line))) for line in lines)


def pipeline(client: EngineClient, *lines: str) -> list[Any]:
    """Send commands in one batch, and return all that the client has received by its end.

    A server runs a command on the general path the first time that it sees its name. So the names
    are looked up beforehand, and the commands take the path that they take on a server in use.
    """
    requests = [to_argv(shlex.split(line)) for line in lines]
    for argv in requests:
        client.engine.table.find_shown(argv)
    client.engine.begin_batch()
    client.engine.feed(client.session, b"".join(map(encode_command, requests)))
    client.engine.end_batch()
    client.engine.take_output()
    return client.replies()


def run(client: EngineClient, *lines: str) -> Any:
    """Run commands that must succeed, each in its own batch, and return the last reply."""
    reply = None
    for line in lines:
        [reply] = pipeline(client, line)
        assert not isinstance(reply, ReplyError), f"{line}: {reply!r}"
    return reply


def connect(client: EngineClient, *lines: str) -> EngineClient:
    """Return another client of the same server, which has run these commands."""
    other = client.another()
    run(other, *lines)
    return other


def cron(client: EngineClient) -> None:
    """Run the server's periodic tasks once, without moving the clock."""
    client.engine.begin_batch()
    client.engine.cron()
    client.engine.end_batch()


def info(client: EngineClient, section: str, name: str) -> int:
    """Return an integer field of INFO."""
    return int(parse_info(client("INFO", section))[name])
