"""A copy of the keyspace, which a thread saves where there is no ``fork``, is a snapshot."""

from typing import Any

import pytest

from pyredis.data.keyspace.keyspace import Keyspace
from tests.support import new_client
from tests.support.lines import run

DATABASES = (0, 15)
BEFORE = [
    "MSET plain v deleted v",
    "SET persisted v EX 9000",
    "SET prolonged v EX 9000",
    "SETRANGE growing 0 abc",
]
CHANGES = [
    "GET plain",
    "EXPIRE plain 5",
    "DEL deleted",
    "PERSIST persisted",
    "EXPIRE prolonged 20000",
    "APPEND growing def",
    "SET new v EX 5",
]


def contents(ks: Keyspace) -> dict[tuple[int, bytes], Any]:
    """Return what an RDB file would record of each string."""
    found = {}
    for db in ks.dbs:
        usage = db.access.frequency if ks.access_policy == "lfu" else db.access.idle_seconds
        for key, value in db.data.items():
            found[db.index, key] = (bytes(value), db.expiry(key), usage(key))
    return found


@pytest.mark.parametrize("policy", ["noeviction", "allkeys-lfu"])
def test_a_copy_keeps_the_values_ttls_and_access_data_of_its_moment(policy: str) -> None:
    client = new_client(maxmemory_policy=policy, lfu_decay_time=2)
    for index in DATABASES:
        run(client, f"SELECT {index}", *BEFORE)
    client.tick(4 * 60_000)
    expected = contents(client.engine.ks)
    copy = client.engine.ks.copy()
    for index in DATABASES:
        run(client, f"SELECT {index}", *CHANGES)
    assert contents(copy) == expected
