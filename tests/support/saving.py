"""Servers with save points on a simulated disk, for tests of saving and loading RDB files."""

from typing import Any

from pyredis.protocol.client.info import parse_info
from pyredis.server.inmemory.disk import SimDisk
from pyredis.server.inmemory.files import MemoryFiles
from tests.support.simserver import SimServer

LIBRARY = "#!lua name=lib\nredis.register_function('f', function() return 1 end)"


def put(disk: SimDisk, name: str, data: bytes) -> None:
    MemoryFiles(disk).install(name, data)


class Server(SimServer):
    """A server without an AOF, by default with save points. The journal has its own tests."""

    def __init__(self, save: str = "3600 1", **settings: Any) -> None:
        super().__init__(SimDisk(), appendonly="no", journal="no", **settings)
        self.engine.config.set([("save", save)])

    def info(self, name: str) -> str:
        text = self("INFO", "everything")
        fields = parse_info(text)
        return fields[name]

    def logged(self, text: str) -> bool:
        return any(text in line for line in self.log)


def filled(**settings: Any) -> Server:
    server = Server(**settings)
    server.engine.config.enable_debug_command = "yes"
    server("SET", "a", "1")
    server("RPUSH", "l", "x", "y")
    server("SET", "t", "soon", "PX", 100_000)
    server("FUNCTION", "LOAD", LIBRARY)
    return server


def loading_server(count: int = 20_000) -> Server:
    """Return a server that is about to load the given number of keys."""
    first = filled()
    first("DEBUG", "POPULATE", count)
    first("SAVE")
    server = Server()
    put(server.disk, "dump.rdb", first.disk.files()["dump.rdb"])
    server.engine.config.loading_process_events_interval_bytes = 100_000
    return server
