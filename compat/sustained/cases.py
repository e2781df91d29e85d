"""The cases. Each runs on new processes of one side, and returns its figures."""

import math
import time
from collections.abc import Callable, Sequence
from functools import partial

from compat.environments import new_server
from compat.servers import real_time_ms
from compat.sustained import waits
from compat.sustained.bystander import Bystander
from compat.sustained.load import SLOW_SCRIPT, TAG, Load, draw, fill, writes
from compat.sustained.run import Side, ticks, traffic_figures, watch
from compat.sustained.verdict import LAG_S, Figure, Figures, backlog_s, wait_figures
from pyredis import local
from pyredis.local.groups import follows
from pyredis.protocol.client.info import parse_info

Case = Callable[[Side], Figures]

EXPECTED_FAILURES = {
    # The primary buffers the writes during the sync, whereas Redis 8 lets the replica do that. On a
    # fast machine they exceed the default limit of 256 MB, also with Redis' `repl-rdb-channel no`.
    "full-sync": {"full syncs", "time to attach, s", "lag of the replica, s"},
}
"""The figures that may exceed their limits, by case."""

# docs/reference/differences.md advises this limit.
_ADVISED_BUFFER = "--client-output-buffer-limit", "replica 2gb 0 0"


# Any load on each kind of deployment


def on_node(load: Load, side: Side, *options: str) -> Figures:
    """Hold a load on a single server."""
    with new_server(side.server, *options) as server, side.traffic(server, load) as traffic:
        return watch(traffic, server)


def on_new_replica(load: Load, side: Side, options: Sequence[str] = _ADVISED_BUFFER) -> Figures:
    """Hold a load on a server with 50 MB of data, while a replica attaches."""
    with (
        new_server(side.server, "--repl-diskless-sync-delay", "0", *options) as primary,
        new_server(side.server) as replica,
    ):
        fill(primary, 5000, 10_000)
        with side.traffic(primary, load) as traffic:
            return watch(traffic, primary, replica, attaches=True)


def on_sentinel_group(load: Load, side: Side) -> Figures:
    """Hold a load on a primary that Sentinels monitor."""
    with side.sentinel_group() as group:
        primary, replica = group.servers
        _await_stream(primary)
        with side.traffic(primary, load) as traffic:
            return watch(traffic, primary, replica)


def on_cluster(load: Load, side: Side) -> Figures:
    """Hold a load on one shard of a cluster."""
    with side.cluster() as cluster:
        shard = cluster.shards[0]
        _await_stream(shard.primary)
        with side.traffic(shard.primary, load) as traffic:
            return watch(traffic, shard.primary, shard.replica)


def _await_stream(primary: local.Process, replicas: int = 1) -> None:
    """Wait until writes reach the replicas, which can take a second after a diskless sync."""
    primary.call("SET", TAG, 0)
    primary.call("WAIT", replicas, 0)


# Cases with measures of their own


def unlink(side: Side) -> Figures:
    """Create and unlink a large sorted set four times a second, which is far from saturation."""
    load = writes("unlink", 10, clients=1, depth=1, members=5000)._replace(rate=4)
    return on_node(load, side, "--maxmemory", "64mb")


def eviction(side: Side) -> Figures:
    """Count the live keys that are evicted because expired ones take their room."""
    options = ("--maxmemory", "40mb", "--maxmemory-policy", "volatile-lru")
    with new_server(side.server, *options) as server:
        keys = fill(server, 10_000, 100, "EX", 3600)
        with (
            Bystander(server.target) as bystander,
            side.traffic(server, writes("ttl", 100, clients=50, depth=32)) as traffic,
        ):
            time.sleep(10)
            figures = traffic_figures(traffic) | wait_figures(bystander.finish(), traffic.turn_s)
        evicted = len(keys) - server.call("EXISTS", *keys)
    return figures | {"live keys evicted, of 10,000": Figure(evicted, 100)}


def clock(side: Side) -> Figures:
    """Ask which time the commands see that follow a slow script in a pipeline."""
    script_ms = 400
    ttl_ms = 60_000
    with new_server(side.server) as server, server.connect() as client:
        client.call("EVAL", SLOW_SCRIPT, 1, TAG, 0)  # Unlike a pipeline, this raises an error.
        # A delay can only make the real deadline later than this one.
        earliest_ms = real_time_ms() + script_ms + ttl_ms
        *_, expired, _, deadline_ms = client.pipeline(
            [
                ("SET", "old", 1, "PX", script_ms // 2),
                ("EVAL", SLOW_SCRIPT, 1, TAG, script_ms / 1000),
                ("GET", "old"),
                ("SET", "new", 1, "PX", ttl_ms),
                ("PEXPIRETIME", "new"),
            ]
        )
    return {
        "TTL lost, ms": Figure(max(0, earliest_ms - deadline_ms), 20),
        "expired keys returned": Figure(int(expired is not None), 0),
    }


def large_values(side: Side) -> Figures:
    """Write large values, kill the primary, and count the writes that its replica lacks."""
    depth = 50
    load = writes("set", 20_000, clients=1, depth=depth)
    load = load._replace(pipeline=[*load.pipeline, ("INCR", "pipelines")])
    with local.LocalReplicationGroup([side.server] * 2) as group:
        primary, replica = group.servers
        _await_stream(primary)
        with side.traffic(primary, load) as traffic:
            figures = watch(traffic, primary, replica, duration_s=12)
            primary.kill()
        local.wait_until(lambda: not follows(replica, primary), what="the replica has read all")
        replica.wait_until_ready()
        missing = max(0, traffic.answered - int(replica.call("GET", "pipelines") or 0))
    return figures | {
        "acknowledged writes": Figure(traffic.answered * depth),
        "missing on the replica": Figure(missing * depth, traffic.rate * depth * LAG_S),
    }


def slow_script(side: Side) -> Figures:
    """Run a script that writes, and then takes three times the node timeout of its cluster."""
    with side.cluster("busy-reply-threshold 200") as cluster:
        shard = cluster.shards[0]
        _await_stream(shard.primary)
        with shard.primary.connect() as client:
            client.call("EVAL", SLOW_SCRIPT, 1, TAG, 6)
        cluster.wait_until_stable()
        is_replaced = _is_primary(shard.replica)
        owner = shard.replica if is_replaced else shard.primary
        return {
            "failovers": Figure(int(is_replaced), 0),
            "acknowledged writes lost": Figure(int(owner.call("GET", TAG) != b"written"), 0),
        }


def _is_primary(server: local.Process) -> bool:
    return server.info("replication")["role"] == "master"


def loading_replica(side: Side) -> Figures:
    """Kill a new primary while the old one, which had a higher offset, loads its snapshot."""
    timeout_s = 8
    # A single Sentinel cannot split a vote, which would take as long as choosing the wrong replica.
    with local.LocalSentinelGroup(
        [side.server] * 3,
        [side.sentinel],
        down_after_ms=2000,
        failover_timeout_ms=timeout_s * 1000,
        directives=["loading-process-events-interval-bytes 1024"],
    ) as group:
        if side.sentinel is local.PYREDIS_SENTINEL:  # After a handover, nothing would be loaded.
            group.sentinels[0].call("SENTINEL", "CONFIG", "SET", "ha-extensions", "best-copy")
        old = group.primary()
        fill(old, 6000, 1000)
        _await_stream(old, replicas=2)
        old.call("CONFIG", "SET", "key-load-delay", 10_000)  # a minute for all keys
        with side.traffic(old, writes("set", 1000, clients=1, depth=1)._replace(rate=200)):
            group.sentinels[0].call("SENTINEL", "FAILOVER", local.GROUP_NAME)
            new = group.wait_for_failover(old)
            local.wait_until(lambda: old.info()["loading"] == "1", 60, "the old primary loads")
        (healthy,) = set(group.servers) - {old, new}
        new.kill()
        outage_s = next((each for each in ticks(timeout_s) if _is_primary(healthy)), math.inf)
    return {"time to promote the healthy replica, s": Figure(outage_s, timeout_s)}


def bus_messages(side: Side) -> Figures:
    """Publish on one cluster node, and count what another receives while readers saturate it."""
    reads = Load("GET", [("GET", TAG)] * 1000, clients=50)
    batch = 20
    messages = Load("PUBLISH", [("PUBLISH", "news", bytes(1000))] * batch, rate=100)
    # With a short timeout, the nodes would drop a link that is behind, and its messages with it.
    with side.cluster(timeout_ms=15_000) as cluster:
        busy = cluster.shards[0].primary
        waiting = []
        with (
            Bystander(busy.target) as bystander,
            side.traffic(busy, reads) as readers,
            side.traffic(cluster.shards[1].primary, messages) as publisher,
        ):
            for _ in ticks(8):
                sent = publisher.answered * batch
                fields = parse_info(busy.call("CLUSTER", "INFO"))
                waiting.append(sent - int(fields.get("cluster_stats_messages_publish_received", 0)))
            figures = traffic_figures(readers) | wait_figures(bystander.finish(), readers.turn_s)
    return figures | {
        "messages published": Figure(sent),
        "messages not arrived": Figure(max(0, waiting[-1])),
        "lag of the messages, s": Figure(backlog_s(waiting, publisher.rate * batch), LAG_S),
    }


def cases(seed: int) -> dict[str, Case]:
    """Return all cases by name.

    Only the last four depend on the seed. It chooses the kind of write, the size of the values (10
    bytes to 200 kB), the number of clients (1 to 600), and the depth of their pipelines.
    """
    drawn = draw(seed)
    increments = [("ZINCRBY", TAG + b"scores", 1, member) for member in range(100)]
    large_writes = writes("set", 10_000, clients=50, depth=10)
    return {
        "unlink": unlink,
        "expiry": partial(on_node, writes("ttl", 100, clients=50, depth=32)),
        "eviction": eviction,
        "clock": clock,
        "large-values": large_values,
        "slow-script": slow_script,
        "loading-replica": loading_replica,
        "full-sync": partial(on_new_replica, large_writes, options=()),
        "full-sync-advised": partial(on_new_replica, large_writes),
        "many-clients": partial(on_cluster, Load("ZINCRBY", increments, clients=600)),
        "bus-messages": bus_messages,
        "documents": waits.documents,
        "mass-expiry": waits.mass_expiry,
        "long-pipelines": waits.long_pipelines,
        "large-write": waits.large_write,
        "bulk-writes": waits.bulk_writes,
        "slow-snapshot": waits.slow_snapshot,
        "slow-stream": waits.slow_stream,
        "drawn-node": partial(on_node, drawn["node"]),
        "drawn-replica": partial(on_new_replica, drawn["replica"]),
        "drawn-sentinel": partial(on_sentinel_group, drawn["sentinel"]),
        "drawn-cluster": partial(on_cluster, drawn["cluster"]),
    }
