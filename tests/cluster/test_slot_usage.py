"""The totals of CLUSTER SLOT-STATS when the setting changes, as observed on Redis 8.8."""

from pyredis.cluster.model.slots import slot_of
from pyredis.cluster.server.slot_usage import SlotUsage
from tests.support import EngineClient


def test_a_total_grows_while_enabled_and_is_never_cleared(client: EngineClient) -> None:
    usage = SlotUsage(client.engine)
    for setting in ("net", "cpu", "no", "cpu net"):
        client("CONFIG", "SET", "cluster-slot-stats-enabled", setting)
        client("SET", "k", 1)
    bytes_out = usage.metrics()[b"network-bytes-out"]
    assert bytes_out(slot_of(b"k")) == 2 * len(b"+OK\r\n")
