"""Filters, sketches and time series beside Redis 8.12 with RedisBloom and RedisTimeSeries.

``python -m compat.module_types --record`` has stored its replies and files in ``written_by_8_12/``.
"""

import json
import lzma

import pytest

from compat.module_types import READS, RECORDED, TYPES, comparable
from pyredis.modules.topk.randomness import RandomNumbers
from pyredis.server.inmemory.disk import SimDisk
from tests.support import new_client
from tests.support.group import Group
from tests.support.lines import encode
from tests.support.simlog import FOLDER, put
from tests.support.simserver import SimServer
from tests.support.steps import at_most_lines

REPLIES = json.loads(lzma.decompress((RECORDED / "replies.json.xz").read_bytes()))


@pytest.mark.parametrize("name", TYPES)
def test_random_commands_get_the_replies_of_redis(name: str) -> None:
    client = new_client()
    for request, expected in REPLIES[name]:
        assert comparable(client(*request)) == expected, request


@pytest.mark.parametrize("file", ["snapshot.rdb", "commands.aof"])
def test_a_file_of_redis_gives_the_same_data(file: str) -> None:
    disk = SimDisk()
    put(disk, FOLDER + "part", (RECORDED / file).read_bytes())
    put(disk, FOLDER + "appendonly.aof.manifest", b"file part seq 1 type b\n")
    server = SimServer(disk)
    assert [comparable(server(*request)) for request in READS] == REPLIES["data"]
    assert "CRITICAL" not in "".join(server.log)


def test_a_replica_follows_a_redis_whose_filter_is_full() -> None:
    group = Group()
    primary, replica = group.pair()
    primary("BF.INSERT", "k", "CAPACITY", 1, "NONSCALING", "ITEMS", "a")
    assert b"is full" in primary("BF.ADD", "k", "b")
    primary.engine.propagate_raw(0, encode("BF.ADD k b"))  # as Redis does
    primary("SET", "later", 1)
    assert (replica("GET", "later"), primary.info("stats")["sync_full"]) == (b"1", "1")


def test_random_numbers_in_batches_are_those_of_the_plain_generator() -> None:
    state = 2**63 - 1
    numbers = RandomNumbers(state)
    for skipped in [0] * 1200 + [1, 3, 0, 600, 0, 100_000] * 3:
        numbers.skip(skipped)
        state = (state + (skipped + 1) * 0x9E3779B97F4A7C15) % 2**64
        mixed = (state ^ state >> 30) * 0xBF58476D1CE4E5B9 % 2**64
        mixed = (mixed ^ mixed >> 27) * 0x94D049BB133111EB % 2**64
        assert numbers.next() == mixed ^ mixed >> 31


def test_a_large_increment_is_cheap_beside_a_frequent_item() -> None:
    client = new_client()
    client("TOPK.RESERVE", "k", 1, 1, 7, 0.9)
    client("TOPK.INCRBY", "k", "frequent", 100_000)
    with at_most_lines(1000):
        assert client("TOPK.INCRBY", "k", "other", 100_000) == [None]


def test_the_sketches_of_pyredis_2_0_load() -> None:
    """Its Top-K had the state of other random numbers in the padding of the heap."""
    top = (
        "07814e8a4af9360f100002020202020204cdccccccccccec3f052017f53cf20300000010dea5ae0100000017f5"
        "3cf20300000097eddf2a0100000005c320300510dea5ae0100e00100400b073453f9aa17f53cf2400bc0000003"
        "60080100000502630005026100000a00c051efae500d19a4"
    )
    counts = (
        "078108c4a4f9360f1000020202020207051007000000000000000700000000000000000a00db66f58eb32913da"
    )
    client = new_client()
    client("RESTORE", "top", 0, bytes.fromhex(top))
    client("RESTORE", "counts", 0, bytes.fromhex(counts))
    assert client("TOPK.LIST", "top", "WITHCOUNT") == [b"a", 3, b"c", 1]
    assert client("CMS.QUERY", "counts", "a") == [7]


@pytest.mark.parametrize(("cell_bytes", "version"), [(1, 1), (2, 1), (4, 0), (8, 1)])
def test_a_sketch_is_saved_in_the_oldest_form_that_has_its_cells(
    cell_bytes: int, version: int
) -> None:
    client = new_client()
    client("CMS.INITBYDIM", "k", 3, 2, "CELL_SIZE", cell_bytes)
    payload = client("DUMP", "k")
    assert int.from_bytes(payload[2:10]) % 1024 == version
    client("RESTORE", "copy", 0, payload)
    assert client("CMS.INFO", "copy")[-1] == cell_bytes
