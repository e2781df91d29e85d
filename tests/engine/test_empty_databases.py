"""Periodic tasks visit the databases that have keys, however those got there, and no others."""

from random import Random

import pytest

from pyredis.base.interfaces.system import ManualClock
from pyredis.commands.table import command_table
from pyredis.config.config import Config
from pyredis.engine.engine import Engine
from pyredis.node.node import DataNode
from tests.support import EngineClient
from tests.support.steps import lines_of


def server_with(databases: int) -> EngineClient:
    config, clock = Config(), ManualClock()
    config.databases = databases
    return EngineClient(DataNode(Engine(config, clock, Random(1), command_table())), clock)


@pytest.mark.parametrize("maxmemory", [0, 10_000_000])
def test_empty_databases_cost_the_cron_nothing(maxmemory: int) -> None:
    def lines_of_cron(databases: int) -> int:
        client = server_with(databases)
        client("CONFIG", "SET", "maxmemory", maxmemory)
        for number in range(databases):
            client("SELECT", number)
            client("SET", "k", "v", "EX", 100)
            client("RANDOMKEY")
            client("DEL", "k")
        client("SET", "k", "v", "EX", 100)
        client.engine.cron()  # finds the emptied databases
        client.engine.cron()  # builds the index for expiry
        return lines_of(client.engine.cron)

    assert lines_of_cron(100) == lines_of_cron(1)


@pytest.mark.parametrize("way", ["MOVE k 70", "COPY k k DB 70", "SWAPDB 0 70", "SELECT 70"])
def test_keys_expire_in_a_database_that_was_empty(way: str) -> None:
    client = server_with(100)
    for _ in range(2):
        client("SELECT", 0)
        client("SET", "k", "v", "PX", 50)
        client(*way.split())
        client("SET", "other", "v", "PX", 50)
        assert client.engine.ks.dbs[70].data
        client.tick(100)
        client.engine.cron()
        assert not any(db.data for db in client.engine.ks.dbs)
        assert client.engine.ks.dbs_in_use == []
