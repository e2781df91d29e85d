"""Real processes that stall, stop reading, or lose their last replica."""

from pathlib import Path

import pytest

from pyredis.local.cluster import is_served
from tests.cluster.groups import my_id, nodes, shards
from tests.sentinel.groups import OURS, until


@pytest.mark.slow
def test_a_stalled_primary_is_replaced_and_its_links_are_closed(tmp_path: Path) -> None:
    lines = "cluster-node-timeout 3000", "cluster-link-sendbuf-limit 1mb"
    with shards(tmp_path, [(OURS, OURS)] * 3, *lines) as (shard, other, _):
        old = shard.primary
        successor = shard.replica
        node = other.primary
        old("SET", shard.key, "old")
        until(lambda: successor.info("replication")["slave_repl_offset"] ==
              old.info("replication")["master_repl_offset"], 30)  # fmt: skip
        old.pause()

        def is_given_up() -> bool:
            node("PUBLISH", "news", "x" * 200_000)
            return b"links_buffer_limit_exceeded:0" not in node("CLUSTER", "INFO")

        until(is_given_up, 30, "the link's send buffer overflows")
        until(lambda: successor("ROLE")[0] == b"master", 60, "the replica takes over")
        until(lambda: is_served(successor), 30)
        assert successor("SET", shard.key, "new") == b"OK"
        old.resume()
        old("SET", shard.key, "lost")  # As in Redis, it may accept this before it reads the bus.
        until(lambda: old("ROLE")[:4] == [b"slave", b"127.0.0.1", successor.port, b"connected"], 60)
        until(lambda: b"disconnected" not in node("CLUSTER", "NODES"), 30, "the links are back")
        assert successor("GET", shard.key) == b"new"


@pytest.mark.slow
def test_a_spare_replica_moves_to_a_primary_without_any(tmp_path: Path) -> None:
    with (
        shards(tmp_path / "shards", [(OURS, OURS)] * 3) as (rich, poor, _),
        nodes(tmp_path / "spare", [OURS]) as (spare,),
    ):
        poor.replica.kill()  # so the spare never learns that this primary had a replica
        spare("CLUSTER", "MEET", rich.primary.host, rich.primary.port)
        until(lambda: spare("CLUSTER", "REPLICATE", my_id(rich.primary)) == b"OK", 30)
        spares = rich.replica, spare

        def followed() -> set[int]:
            roles = [each("ROLE") for each in spares]
            return {role[2] for role in roles if role[3] == b"connected"}

        until(
            lambda: followed() == {rich.primary.port, poor.primary.port}, 60, "one replica migrates"
        )
