"""When the totals of CLUSTER SLOT-STATS are kept, and when they are reset."""

from pyredis.cluster.model.slots import slot_of
from pyredis.cluster.server.slot_usage import SlotUsage
from tests.support import EngineClient
from tests.support.cluster_node import start


def test_a_total_grows_while_enabled_and_survives_the_setting(client: EngineClient) -> None:
    usage = SlotUsage(client.engine)
    for setting in ("net", "cpu", "no", "cpu net"):
        client("CONFIG", "SET", "cluster-slot-stats-enabled", setting)
        client("SET", "k", 1)
    bytes_out = usage.metrics()[b"network-bytes-out"]
    assert bytes_out(slot_of(b"k")) == 2 * len(b"+OK\r\n")


def bytes_sent(client: EngineClient, key: bytes) -> int:
    [[_, fields]] = client("CLUSTER", "SLOT-STATS", "SLOTSRANGE", slot_of(key), slot_of(key))
    return int(fields[fields.index(b"network-bytes-out") + 1])


def used_node() -> EngineClient:
    client = start()
    client("CONFIG", "SET", "cluster-slot-stats-enabled", "net")
    for key in (b"a", b"b"):
        client("EXISTS", key)
        assert bytes_sent(client, key) == len(b":0\r\n")
    return client


def test_resetstat_resets_every_slot() -> None:
    client = used_node()
    client("CONFIG", "RESETSTAT")
    assert bytes_sent(client, b"a") == bytes_sent(client, b"b") == 0


def test_a_slot_that_returns_to_the_shard_starts_at_zero() -> None:
    client = used_node()
    client("CLUSTER", "DELSLOTS", slot_of(b"a"))
    client("CLUSTER", "ADDSLOTS", slot_of(b"a"))
    assert bytes_sent(client, b"a") == 0
    assert bytes_sent(client, b"b") > 0
