"""Operations on many keys take a few round trips for each node."""

import pytest
import redis.asyncio

from pyredis.caching.scripts import DELETE_OLDER
from tests.caching.helpers import broken

KEYS = [f"key{number}" for number in range(200)]
# A second after a deletion, a timer checks it. That script is sent by its digest or its source.
TIMED = [
    name.encode()
    for script in (DELETE_OLDER, DELETE_OLDER.batched)
    for name in (script.digest, script.source)
]


@pytest.fixture
def sends(monkeypatch):
    """A list with an item for each sending of scripts, except those that a timer starts."""
    found = []

    def count(kind):
        send = kind.send_packed_command

        def counted(self, command, *args, **options):
            wire = b"".join(command)
            if b"EVAL" in wire and not any(name in wire for name in TIMED):
                found.append(command)
            return send(self, command, *args, **options)

        monkeypatch.setattr(kind, "send_packed_command", counted)

    count(redis.connection.AbstractConnection)
    count(redis.asyncio.connection.AbstractConnection)
    return found


def load(keys):
    return {key: f"{key}\0é" for key in keys}


@pytest.mark.parametrize("kind", ["server", pytest.param("cluster", marks=pytest.mark.slow)])
def test_many_misses_take_a_few_round_trips(request, new_cache, sends, kind):
    server = request.getfixturevalue(f"pyredis_{kind}")
    nodes = len(server.primaries) if kind == "cluster" else 1
    cache = new_cache(server, {"decode_responses": True}, lease=1000)
    cache.get_many(["warm", "up"], load, tags=["t"])
    cache.clear()  # Now the servers know the scripts.
    tag_reads = 2 if kind == "cluster" else 0  # There, each pass over the keys reads the tag first.
    for loader, most in [(load, 3 * nodes + 2 + tag_reads), (broken, nodes + 1)]:
        sends.clear()
        assert cache.get_many(KEYS, loader, tags=["t"]) == load(KEYS)
        assert len(sends) <= most
    sends.clear()
    cache.clear()
    assert len(sends) <= (3 if kind == "cluster" else 2) * nodes + 2  # the scans, and a probe
    assert cache.get_many(KEYS) == {}


@pytest.mark.slow
def test_many_keys_are_found_while_slots_move_and_after_a_failover(pyredis_cluster, new_cache):
    cache = new_cache(pyredis_cluster, {})
    cache.get_many(KEYS, load)
    with pyredis_cluster.begin_slot_move("cache:key7", keys=["cache:key7"]):
        assert cache.get_many(KEYS, broken) == load(KEYS)
    assert cache.get_many(KEYS, broken) == load(KEYS)
    pyredis_cluster.failover(pyredis_cluster.primary_of("cache:key7"))
    assert cache.get_many(KEYS, broken) == load(KEYS)
