"""Clients that take no part in an event loop iteration do not add to the lines it executes."""

from typing import Final

import pytest

from pyredis.commands.table import command_table
from pyredis.protocol.specs.registry import Table
from pyredis.server.inmemory.disk import SimDisk
from tests.support.simserver import SimServer
from tests.support.steps import lines_of

OTHERS: Final = {
    "idle": b"PING\r\n",
    "waiting for a key": b"BLPOP never 0\r\n",
    "waiting for a key, for a while": b"BLPOP never 1000\r\n",
    "reading a stream": b"XREAD BLOCK 0 STREAMS never $\r\n",
    "reading as a group": b"XREADGROUP GROUP g c BLOCK 0 STREAMS s >\r\n",
    "waiting for a replica": b"WAIT 1 0\r\n",
    "subscribed": b"SUBSCRIBE never\r\n",
    "watching": b"WATCH never\r\n",
    "tracking": b"HELLO 3\r\nCLIENT TRACKING ON\r\nGET never\r\n",
    "in a transaction": b"MULTI\r\nSET a 1\r\n",
}
SETTINGS: Final[dict[str, dict[str, object]]] = {
    "plain": {"appendonly": "no"},
    "appendfsync always": {"appendfsync": "always"},
    "at the limit": {"maxmemory": "1", "maxmemory_policy": "noeviction"},
    "evicting": {"maxmemory": "20mb", "maxmemory_policy": "allkeys-lru"},
    "few clients' memory": {"maxmemory_clients": "100mb"},
}


@pytest.fixture(scope="module")
def table() -> Table:
    return command_table()


def cost(table: Table, doing: bytes, clients: int, settings: dict[str, object]) -> int:
    """Return the lines executed by several batches while other clients are in a given state."""
    server = SimServer(SimDisk(), table=table, **settings)
    server("XGROUP", "CREATE", "s", "g", "$", "MKSTREAM")
    for _ in range(clients):
        server.connect().raw(doing)
    client = server.client
    for _ in range(3):
        client.raw(b"SET k v\r\nGET k\r\nRPUSH l a\r\nLPOP l\r\nDEL k\r\n")

    def batches() -> None:
        client.raw(b"SET k v\r\n")
        client.raw(b"DEL k\r\nRPUSH l a\r\nLPOP l\r\n")
        client.raw(b"SET k v PX 1000\r\nGET k\r\n")

    return lines_of(batches)


@pytest.mark.parametrize("settings", SETTINGS)
@pytest.mark.parametrize("doing", OTHERS)
def test_uninvolved_clients_add_no_cost(table: Table, doing: str, settings: str) -> None:
    few, many = (cost(table, OTHERS[doing], count, SETTINGS[settings]) for count in (5, 200))
    assert many < few + 100


def test_repeatedly_hitting_a_limit_adds_no_cost_per_client(table: Table) -> None:
    def cost(clients: int) -> int:
        server = SimServer(SimDisk(), table=table, appendonly="no", maxmemory="100mb")
        for _ in range(clients):
            server.connect().raw(b"PING\r\n")
        server.tick()
        used = int(server("INFO", "memory").split(b"used_memory:")[1].split()[0])
        server("CONFIG", "SET", "maxmemory", used + 100_000)
        server.tick()

        def batches(count: int = 10) -> None:
            for _ in range(count):
                assert server("SET", "large", b"x" * 200_000) == b"OK"
                assert server("SET", "small", "x").startswith(b"OOM")
                assert server("DEL", "large") == 1

        batches(1)  # the first rejection updates all clients
        return lines_of(batches)

    assert cost(200) < cost(5) + 500
