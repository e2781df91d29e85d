"""The Compose files: docker-compose validates and resolves them, and their services are run."""

from __future__ import annotations

import json
import os
import shlex
from collections.abc import Callable
from pathlib import Path
from typing import Any

import redis

from compat.deploy import scenarios
from compat.deploy.deployment import Deployment, Inspection, Service, eventually
from compat.deploy.image import Image
from compat.deploy.sandbox import (
    FILES,
    SCRATCH,
    Failed,
    Network,
    bind,
    documented,
    passed,
    program,
    require,
    run,
    run_documented,
    spawn,
)
from pyredis.protocol.client.blocking import Client

_PROXIES = ("haproxy", "twemproxy", "envoy")


def _services(title: str, image: Image, env: dict[str, str]) -> dict[str, Service]:
    """Return the services that the ``docker compose ... up -d`` with this title would start."""
    options = shlex.split(documented(title))[2:-2]
    resolved = run(program("docker-compose"), *options, "config", "--format", "json", env=env)
    passed(f"docker-compose accepts {options[1]}")
    network = Network()
    # The output escapes dollar signs, so that it is a Compose file itself.
    services = json.loads(resolved.replace("$$", "$"))["services"]
    made = {name: _service(name, each, image, network) for name, each in services.items()}
    for name, each in services.items():
        if owner := each.get("network_mode", "").removeprefix("service:"):
            made[name].context.namespace, made[name].network = made[owner].context.namespace, None
        made[name].published = {int(p["published"]): p["target"] for p in each.get("ports", ())}
    return made


def _service(name: str, spec: dict[str, Any], image: Image, network: Network) -> Service:
    if name in _PROXIES:
        image = Image(user="65534:65534")
    context = image.container(name, ["envoy"] if name == "envoy" else [])
    context.namespace = network.add_namespace()
    context.user = spec.get("user", context.user)
    context.env |= spec["environment"]
    volumes = spec["volumes"]
    for each in volumes:
        target = context.path(each["target"])
        is_bind = each["type"] == "bind"
        bind(Path(each["source"]) if is_bind else target, target, writable=not is_bind)
    if spec.get("read_only"):
        bind(context.root, context.root)
    probes = [image.healthcheck] if image.healthcheck and "healthcheck" not in spec else []
    hooks = [each["command"] for each in spec.get("pre_stop", ())]
    return Service(name, context, spec["command"] or image.command, probes, hooks, network)


def _start(services: dict[str, Service]) -> Deployment:
    return Deployment.start(
        [s for name, s in services.items() if name not in (*_PROXIES, "create")]
    )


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


def check_group(image: Image, inspect: Inspection) -> None:
    """Run sentinel.yaml with HAProxy and twemproxy."""
    services = _services("compose group", image, run_documented("password", env=os.environ))
    group = _start(services)
    proxies = [services["haproxy"], services["twemproxy"]]
    scenarios.stable_primary(group)
    scenarios.check_servers(group)
    inspect(group)
    for proxy in proxies:
        proxy.start()
        _check_proxy(group, proxy, 6380)
    scenarios.lose_primary_and_volume(group)
    scenarios.stop_primary(group)
    scenarios.restore_group(group)
    scenarios.isolate_primary(group)
    scenarios.stable_primary(group)
    for proxy in proxies:
        _check_proxy(group, proxy, 6380)


def check_host(image: Image, inspect: Inspection) -> None:
    """Run sentinel.yaml with host.yaml, and use it from outside, through the published ports."""
    env = run_documented("password", env=os.environ)
    services = _services("compose host", image, env)
    group = _start(services)
    # HAProxy does what Docker does for a published port.
    forwards = [
        f"listen p{port}\n bind 127.0.0.1:{port}\n server it network:{target}\n"
        for port, target in services["network"].published.items()
    ]
    (SCRATCH / "ports.cfg").write_text("global\n maxconn 100\n" + "".join(forwards))
    spawn("ports", "haproxy", "-db", "-f", SCRATCH / "ports.cfg")
    login = {"password": env["REDISCLI_AUTH"]}
    sentinel = redis.Sentinel([("localhost", 26379)], sentinel_kwargs=login, **login)

    def call(method: Callable[..., Any], *arguments: object) -> Any:
        try:
            return method(*arguments)
        except redis.RedisError as error:
            raise Failed(str(error)) from error

    client = sentinel.master_for("mymaster")
    eventually(lambda: call(client.set, "key", "kept"), "redis-py writes to the primary")
    eventually(lambda: len(sentinel.discover_slaves("mymaster")) == 2, "the replicas are known")
    services["redis-1"].stop()
    require(sentinel.discover_master("mymaster")[1] != 6379, "the Sentinels have switched")
    eventually(lambda: call(client.get, "key") == b"kept", "redis-py finds the new primary")
    for each in (group.nodes[-1], group.sentinels[-1]):
        each.context.run(*each.probes[0])
    passed("redis-py on the host asks localhost:26379, and follows a handover")


def check_cluster(image: Image, inspect: Inspection) -> None:
    """Run cluster.yaml with Envoy, and the documented ``pyredis cluster`` commands."""
    services = _services("compose cluster", image, run_documented("password", env=os.environ))
    cluster = _start(services)
    services["create"].run_to_end()
    scenarios.check_servers(cluster)
    inspect(cluster)
    services["envoy"].start()
    _check_proxy(cluster, services["envoy"], 6379)
    services["create"].context.run("sh", "-ec", documented("cluster commands"))
    passed("create changes nothing the second time; reshard and check succeed")
    cluster.nodes[-1].context.run("sh", "-ec", documented("backup"))  # it can write
    passed("the cluster is backed up")
    scenarios.lose_and_stop_primaries(cluster, services["envoy"])
    _check_proxy(cluster, services["envoy"], 6379)


def check_tls(image: Image, inspect: Inspection) -> None:
    """Start cluster.yaml with TLS. The other parts run failovers with TLS."""
    env = run_documented("password", "compose TLS", env=os.environ)
    require((FILES / "compose/tls/tls.crt").exists(), "the certificates are created")
    services = _services("compose cluster", image, env)
    cluster = _start(services)
    require(all(node.target.tls for node in cluster.nodes), "TLS=yes turns TLS on")
    services["create"].run_to_end()
    scenarios.wait_for_cluster(cluster)
    inspect(cluster)
    passed("the cluster is created over TLS")
