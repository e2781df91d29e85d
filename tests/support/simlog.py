"""Helpers for AOF tests on a simulated disk: inspecting files, rewriting and restarting."""

import re
from collections.abc import Callable
from typing import Any

from pyredis.data.keyspace.digest import data_digest
from pyredis.protocol.client.info import parse_info
from pyredis.protocol.resp import encode_command
from pyredis.server.inmemory.disk import SimDisk
from tests.support.simserver import SimServer

FOLDER = "appendonlydir/"
STARTED = b"Background append only file rewriting started"
SCHEDULED = b"Background append only file rewriting scheduled"
SET_A = encode_command((b"SELECT", b"0")) + encode_command((b"SET", b"a", b"1"))

LIKE_REDIS = {"journal": "no", "protect_files": "no", "startup_guard": "no"}

Switch = Callable[[SimServer], None]
"""Something that makes a server continue its AOF in another file."""


def commands_in(data: bytes) -> bytes:
    """Return the bytes of an AOF without the notes of its position."""
    return re.sub(rb"#(POS|AT):[\w:@]+\r\n", b"", data)


def names(disk: SimDisk) -> list[str]:
    return disk.names("appendonlydir")


def put(disk: SimDisk, name: str, data: bytes) -> None:
    """Create a synced file, as if another program had written it."""
    disk.sub("appendonlydir").make()
    output = disk.create(name)
    output.write(data)
    output.sync()


def manifest(disk: SimDisk) -> str:
    return disk.files()[FOLDER + "appendonly.aof.manifest"].decode()


def again(made: SimServer, **settings: Any) -> SimServer:
    """Kill the server, and return a new one that has loaded the same disk."""
    made.disk.kill()
    return SimServer(made.disk, made.clock, **settings)


def rewrite(made: SimServer) -> None:
    """Run an AOF rewrite to completion."""
    made("BGREWRITEAOF")
    made.children.finish()
    made.tick()


def off_and_on(made: SimServer) -> None:
    """Turn the AOF off and on again, and let its first rewrite complete."""
    made("CONFIG", "SET", "appendonly", "no")
    made("CONFIG", "SET", "appendonly", "yes")
    made.children.finish()
    made.tick()


def last_file(made: SimServer) -> str:
    """Return the path of the newest incremental file."""
    return FOLDER + max(name for name in names(made.disk) if name.endswith("incr.aof"))


def digest(made: SimServer) -> bytes:
    return data_digest(made.engine.ks.dbs)


def info(made: SimServer, name: str) -> str:
    text: str = made("INFO", "persistence").decode()
    return parse_info(text)[name]
