"""The checks of the Compose files and of the proxies, under ``docker compose``."""

import os
import socket
from collections.abc import Iterable
from ipaddress import IPv4Address

import redis

from compat.deploy import full_stops, scenarios
from compat.deploy.checks import documented, passed, require, run_documented
from compat.deploy.deployment import Deployment, Inspection, Service, eventually
from compat.deploy.docker import Container, Project
from pyredis.protocol.client.blocking import Client
from pyredis.protocol.client.info import parse_pairs


def check_group(inspect: Inspection) -> None:
    """Run sentinel.yaml, and then add HAProxy and twemproxy."""
    project = Project("compose group", run_documented("password", env=os.environ))
    with project.running() as group:
        _kill_first_primary(group, _sentinel_client(group, "sentinel-1"))
        scenarios.stable_primary(group)
        scenarios.check_servers(group)
        inspect(group)
        proxies = project.start_proxies("haproxy", "twemproxy")
        for proxy in proxies:
            _check_proxy(group, proxy, read_port=6380)
        scenarios.lose_primary_and_volume(group)
        scenarios.stop_primary(group)
        scenarios.restore_group(group)
        _exchange_addresses(group)
        _isolate_primary(group)
        primary = scenarios.stable_primary(group)
        for proxy in proxies:
            _check_proxy(group, proxy, read_port=6380)

        primary.call("SET", "last", "write")
        project.compose("--profile", "proxies", "down")
        primary = scenarios.stable_primary(project.up())
        require(primary.call("GET", "last") == b"write", "the data outlasts the containers")
        passed("the group keeps its data through down and up")


def check_host(inspect: Inspection) -> None:
    """Run sentinel.yaml with host.yaml, and use it only through the published ports."""
    project = Project("compose host", run_documented("password", env=os.environ))
    with project.running() as group:
        sentinel = _sentinel_client(group, "localhost")
        _kill_first_primary(group, sentinel)
        eventually(lambda: len(sentinel.discover_slaves("mymaster")) == 2, "the replicas are up")
        _, port = sentinel.discover_master("mymaster")
        group.nodes[port - 6379].stop()
        require(sentinel.discover_master("mymaster")[1] != port, "the Sentinels have switched")
        client = sentinel.master_for("mymaster")
        eventually(lambda: client.get("first") == b"kept", "redis-py finds the new primary")
        passed("redis-py on the host asks localhost:26379, and follows a handover")


def check_cluster(inspect: Inspection) -> None:
    """Run cluster.yaml, and then add Envoy and run the documented ``pyredis cluster`` commands."""
    project = Project("compose cluster", run_documented("password", env=os.environ))
    with project.running() as cluster:
        scenarios.lose_and_stop_primaries(cluster)  # at once, since --wait has returned
        scenarios.check_servers(cluster)
        inspect(cluster)
        (envoy,) = project.start_proxies("envoy")
        _check_proxy(cluster, envoy, read_port=6379)
        cluster.nodes[-1].run("sh", "-ec", documented("cluster commands"))
        passed("create changes nothing the second time; reshard and check succeed")
        cluster.nodes[-1].run("sh", "-ec", documented("backup"))
        passed("the cluster is backed up")
        scenarios.lose_and_stop_primaries(cluster, envoy)
        _check_proxy(cluster, envoy, read_port=6379)


def check_tls(inspect: Inspection) -> None:
    """Run cluster.yaml and sentinel.yaml with TLS."""
    env = run_documented("password", "compose TLS", env=os.environ)
    with Project("compose cluster", env).running() as cluster:
        require(all(node.target.tls for node in cluster.nodes), "TLS=yes turns TLS on")
        scenarios.lose_and_stop_primaries(cluster)
        inspect(cluster)
        scenarios.lose_cluster_volume(cluster)
    with Project("compose group", env).running() as group:
        scenarios.lose_primary_and_volume(group)
        scenarios.restart_sentinels(group)
        full_stops.stop_and_start(group, 0)


def check_full_stops(seeds: Iterable[int]) -> None:
    """Stop and start all services of sentinel.yaml, once for each seed."""
    with Project("compose group", run_documented("password", env=os.environ)).running() as group:
        for seed in seeds:
            full_stops.stop_and_start(group, seed)


def _sentinel_client(group: Deployment, host: str) -> redis.Sentinel:
    options = {"password": group.nodes[0].target.password, "socket_timeout": 3}
    return redis.Sentinel([(host, 26379)], sentinel_kwargs=options, **options)


def _kill_first_primary(group: Deployment, sentinel: redis.Sentinel) -> None:
    """As soon as ``up --wait`` has returned, a group must accept a write and survive a kill."""
    client = sentinel.master_for("mymaster")
    client.set("first", "kept")
    require(client.wait(2, 2000) == 2, "both replicas get the first write")
    group.nodes[0].kill()
    eventually(lambda: sentinel.master_for("mymaster").set("second", 1), "a replica takes writes")
    require(sentinel.master_for("mymaster").get("first") == b"kept", "the first write is kept")
    group.nodes[0].start()
    passed("redis-py can write at once, and again after the kill of the primary")


def _address(node: Service) -> IPv4Address:
    return IPv4Address(socket.gethostbyname(node.host))


def _sentinels_reach(group: Deployment, nodes: list[Service]) -> bool:
    """Return whether each Sentinel sees these nodes as up, and all others as down."""
    for sentinel in group.sentinels:
        primary = sentinel.call("SENTINEL", "MASTER", "mymaster")
        replicas = sentinel.call("SENTINEL", "REPLICAS", "mymaster")
        entries = map(parse_pairs, [primary, *replicas])
        reached = {each["ip"] for each in entries if "s_down" not in each["flags"]}
        if reached != {node.host for node in nodes}:
            return False
    return True


def _exchange_addresses(group: Deployment) -> None:
    """Kill all nodes, and start them so that a replica gets the address of the absent primary.

    Docker assigns the lowest free address, so the primary must not have the highest.
    """
    primary = scenarios.stable_primary(group)
    if primary is max(group.nodes, key=_address):
        primary.stop()  # it hands over to a replica
        primary.start()
        primary = scenarios.stable_primary(group)
    with Client(primary.target) as client:
        client.call("SET", "addresses", "exchanged")
        require(client.call("WAITAOF", 1, 2, 20_000) == [1, 2], "all nodes save the write")
    address = _address(primary)
    replicas = [node for node in group.nodes if node is not primary]
    for node in (*replicas, primary):
        node.kill()
    eventually(lambda: _sentinels_reach(group, []), "the Sentinels see all nodes as down")
    for node in replicas:
        node.start()
    require(address in map(_address, replicas), "a replica gets the address of the primary")
    eventually(lambda: _sentinels_reach(group, replicas), "no replica is taken for the primary")
    primary.start()
    scenarios.stable_primary(group)
    for node in group.nodes:
        require(node.call("GET", "addresses") == b"exchanged", f"{node.host} has the data")
    passed("the nodes exchange their addresses, and the group has one primary again")


def _isolate_primary(group: Deployment) -> None:
    """Cut the primary off; it must refuse the writes of a client on its own side."""
    old = scenarios.stable_primary(group)
    assert isinstance(old, Container)
    write = "pyredis", "cli", "SET", "split", "brain"
    with old.cut_off():
        eventually(lambda: scenarios.reported_primary(group) not in (old, None), "it is replaced")
        # Well before repl-timeout, which drops the replicas whatever min-replicas-max-lag is.
        eventually(lambda: "NOREPLICAS" in old.run(*write), "it refuses writes", timeout_s=15)
    passed("a primary that is cut off refuses writes")


def _reads_on_replicas(deployment: Deployment, proxy: Service, port: int) -> bool:
    """Write through a proxy, and return whether reads at ``port`` are served by replicas only."""
    keys = [f"proxied:{number}" for number in range(10)]
    proxy.call("MSET", *(word for key in keys for word in (key, key)))
    for node in deployment.nodes:
        node.call("CONFIG", "RESETSTAT")
    with Client(proxy.target._replace(port=port), 3) as client:
        is_correct = all(client.call("GET", key) == key.encode() for key in keys)
    readers = [e for e in deployment.nodes if b"cmdstat_get:" in e.call("INFO", "commandstats")]
    return is_correct and {each.call("ROLE")[0] for each in readers} == {b"slave"}


def _check_proxy(deployment: Deployment, proxy: Service, read_port: int) -> None:
    what = f"{proxy.host} sends writes to the primary and reads to replicas"
    eventually(lambda: _reads_on_replicas(deployment, proxy, read_port), what)
    with Client(proxy.target._replace(password="")) as client:
        require("NOAUTH" in str(client.request("GET", "a")), f"{proxy.host} requires the password")
    passed(what)
