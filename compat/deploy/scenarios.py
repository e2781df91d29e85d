"""What a Sentinel group and a cluster must survive, whichever files have started them."""

import contextlib
import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final
from urllib.request import ProxyHandler, build_opener

from compat.deploy.checks import Failed, documented, passed, require
from compat.deploy.deployment import WAIT_S, Deployment, Server, Service, eventually
from pyredis.cluster.model.slots import tag_of
from pyredis.local.cluster import is_converged
from pyredis.protocol.client.blocking import Client, ClientError, ResponseError
from pyredis.protocol.client.info import parse_pairs
from pyredis.protocol.client.replies import Failure

KEYS: Final = 100
METRICS_PORT: Final = 9121
USER: Final = 10001


def check_servers(deployment: Deployment) -> None:
    """Check the probes, the user, the password and the metrics of every server."""
    for each in (*deployment.nodes, *deployment.sentinels):
        for probe in each.probes:
            each.run(*probe)
        require(Path(f"/proc/{each.pid}").stat().st_uid, f"{each.host} is not run by root")
        with Client(each.target._replace(password="")) as client:
            require("NOAUTH" in str(client.request("PING")), f"{each.host} requires a password")
        url = f"http://{each.host}:{METRICS_PORT}/metrics"
        eventually(lambda url=url: b"redis_" in _get(url), f"{url} has metrics")
    passed("probes succeed; no server is root; all require a password and serve metrics")


def _get(url: str) -> bytes:
    with build_opener(ProxyHandler({})).open(url, timeout=5) as response:
        return bytes(response.read())


def is_primary(node: Server) -> bool:
    """Return whether a node has the role of a primary."""
    return bool(node.call("ROLE")[0] == b"master")


# A Sentinel group


def reported_primary(group: Deployment) -> Service | None:
    """Return the primary according to the Sentinels, or None if they disagree."""
    command = "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"
    names = {each.call(*command)[0].decode() for each in group.sentinels}
    return next((node for node in group.nodes if {node.host} == names), None)


def stable_primary(group: Deployment, timeout_s: float = WAIT_S) -> Service:
    """Wait until all members are up, in sync and known to each Sentinel; return the primary."""

    def is_stable() -> bool:
        primary = reported_primary(group)
        if primary is None or not is_primary(primary):
            return False
        following = [b"slave", primary.host.encode(), 6379, b"connected"]
        for sentinel in group.sentinels:
            for kind, flags in (("REPLICAS", "slave"), ("SENTINELS", "sentinel")):
                known = map(parse_pairs, sentinel.call("SENTINEL", kind, "mymaster"))
                if [each["flags"] for each in known] != [flags] * 2:
                    return False
        # A replica is connected a moment before its primary counts it, and so accepts writes.
        if b"min_slaves_good_slaves:2" not in primary.call("INFO", "replication"):
            return False
        return all(each is primary or each.call("ROLE")[:4] == following for each in group.nodes)

    eventually(is_stable, "the group is stable", timeout_s)
    return next(filter(is_primary, group.nodes))


def lose_primary_and_volume(group: Deployment) -> None:
    """Kill the primary, erase its files and restart it at once; no node may lose the data."""
    old = stable_primary(group)
    with Client(old.target) as client:
        client.call("MSET", *(word for n in range(KEYS) for word in (f"key:{n}", n)))
        require(client.call("WAIT", 2, 10_000) == 2, "both replicas get the data")
    old.kill()
    old.erase()
    with contextlib.suppress(Failed):
        for probe in old.probes:
            old.run(*probe)
            raise AssertionError(f"{' '.join(probe)} succeeds without a server")
    old.start()
    roles: list[bytes] = []
    eventually(lambda: roles.append(old.call("ROLE")[0]) or True, f"{old.host} starts")
    require(roles == [b"slave"], f"{old.host} does not return as an empty primary")
    require(stable_primary(group) is not old, "a replica is promoted")
    for node in group.nodes:
        found = node.call("EXISTS", *(f"key:{n}" for n in range(KEYS)))
        require(found == KEYS, f"{node.host} has all keys")
    passed(f"{old.host}, killed and restarted without its files, returns as a replica")


def stop_primary(group: Deployment) -> None:
    """Stop the primary as its supervisor would, during writes; a replica must take over first."""
    old = stable_primary(group)

    def write() -> int:
        count = 0
        with contextlib.suppress(ClientError), Client(old.target) as client:
            while True:
                count = client.call("INCR", "counter")
                client.call("WAIT", 3, 5)  # there are only two replicas, so this pauses for 5 ms
        return count

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            eventually(lambda: old.call("GET", "counter"), "the writer runs")
        finally:
            old.stop()
    new = reported_primary(group)
    if new is None or new is old:
        raise Failed("Expected that the Sentinels have switched before the primary exits")
    require(int(new.call("GET", "counter")) >= writer.result(), "no acknowledged write is lost")
    old.start()
    require(stable_primary(group) is new, "the old primary returns as a replica")
    passed(f"a planned stop switches first, and keeps all {writer.result()} acknowledged writes")


def restore_group(group: Deployment) -> None:
    """Back the group up, erase its data, and restore it as docs/reference/deployments.md says."""
    primary, first = stable_primary(group), group.nodes[0]
    primary.call("SET", "state", "saved")
    first.run("sh", "-ec", documented("backup"))
    snapshot = next(first.data.glob("backups/*/dump.rdb")).read_bytes()
    primary.call("FLUSHALL")
    for node in group.nodes:
        node.kill()
        node.erase()
        for path in (node.data / "dump.rdb", node.data / "appendonly.aof"):
            path.write_bytes(snapshot)
            os.chown(path, USER, USER)
    for node in group.nodes:
        node.start()
    stable_primary(group)
    for node in group.nodes:
        require(node.call("GET", "state") == b"saved", f"{node.host} has the restored data")
    passed("the group is backed up and restored")


def restart_sentinels(group: Deployment) -> None:
    """Restart all Sentinels at once, after a failover; they must remember their state."""
    primary = stable_primary(group)
    ids = [each.call("SENTINEL", "MYID") for each in group.sentinels]
    for each in group.sentinels:
        each.kill()
    for each in group.sentinels:
        each.start()
    require(stable_primary(group) is primary, "the Sentinels remember the primary")
    require([e.call("SENTINEL", "MYID") for e in group.sentinels] == ids, "they keep their IDs")
    passed("the Sentinels restart with their IDs and the current primary")


# A cluster


def wait_for_cluster(cluster: Deployment) -> None:
    """Wait until all nodes are up, agree, and are in sync."""

    def is_stable() -> bool:
        with contextlib.ExitStack() as stack:
            return is_converged([stack.enter_context(Client(n.target, 3)) for n in cluster.nodes])

    eventually(is_stable, "the cluster is stable")


def lose_and_stop_primaries(cluster: Deployment, proxy: Service | None = None) -> None:
    """Kill the primary of a key, and then stop its successor; the key must survive both."""
    key = tag_of(100)

    def owner(nodes: list[Service]) -> Service | None:
        for node in nodes:
            with contextlib.suppress(ResponseError):  # MOVED or CLUSTERDOWN
                return node if node.call("GET", key) == b"kept" else None
        return None

    first = cluster.nodes[0]
    with Client(first.target) as client:
        replies = client.pipeline([("SET", key, "kept"), ("WAIT", 1, 10_000)])
        require(not isinstance(replies[0], Failure) and replies[1], "the key is replicated")
    first.kill()
    eventually(lambda: owner(cluster.nodes[1:]), "a replica is promoted")
    second = owner(cluster.nodes[1:])
    assert second is not None
    entry = proxy or second
    eventually(lambda: entry.call("SET", key, "kept"), f"{entry.host} accepts writes")
    first.start()
    wait_for_cluster(cluster)
    passed(f"{first.host} is killed and replaced, and returns")
    # After a full sync the replica rewrites its AOF, and cannot take over until then.
    with Client(second.target) as client:
        replies = client.pipeline([("SET", key, "kept"), ("WAITAOF", 0, 1, 20_000)])
        require(replies[1][1] == 1, "the replica's AOF is complete")
    second.stop()
    require(is_primary(first), "the replica has taken over before its primary exits")
    require(owner([first]), "the key is still there")
    second.start()
    wait_for_cluster(cluster)
    passed("a primary hands over on SIGTERM")


def lose_cluster_volume(cluster: Deployment) -> None:
    """Kill the primary of the key that was kept, erase its files and restart it at once."""
    node = cluster.nodes[0]
    require(node.call("GET", tag_of(100)) == b"kept", f"{node.host} has the key")
    node.kill()
    node.erase()
    node.start()
    wait_for_cluster(cluster)
    require(not is_primary(node) and node.call("DBSIZE"), f"{node.host} copies its old shard")
    for probe in node.probes:
        node.run(*probe)
    passed(f"{node.host}, killed and restarted without its files, rejoins as a replica")
