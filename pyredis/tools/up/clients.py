"""How to connect a client to a group: code for a shell, Python or Node.js, and variables."""

import json
from collections.abc import Iterator, Sequence
from typing import Final
from urllib.parse import quote

from pyredis.config.kinds import encode
from pyredis.local import NodeSpec
from pyredis.tools.up.layout import Layout

_STARTUP_NODES: Final = 3  # of a cluster; more would not fit on a line


def lines(layout: Layout, primary: NodeSpec) -> list[list[str]]:
    """Return the snippets for a shell, redis-py and ioredis, each as a list of lines."""
    return [["pyredis cli"], [*_python(layout, primary)], [*_javascript(layout, primary)]]


def variables(layout: Layout, primary: NodeSpec) -> dict[str, str]:
    """Return the environment variables that an application needs to connect."""
    login = layout.application_login
    return {
        "REDIS_URL": _url(layout, primary),
        "REDIS_HOST": primary.client_host,
        "REDIS_PORT": str(primary.port),
        "REDIS_NODES": ",".join(node.client_endpoint for node in layout.servers),
        "REDIS_SENTINELS": ",".join(node.client_endpoint for node in layout.discovery_nodes),
        "REDIS_MASTER_NAME": layout.group_name if layout.discovery_nodes else "",
        "REDIS_USER": login.user,
        "REDIS_PASSWORD": login.password,
        "REDIS_CA": login.ca_file,
    }


def _url(layout: Layout, primary: NodeSpec) -> str:
    """Return the primary's URL.

    It names no database, since many programs append one, and no option, since clients differ there.
    """
    login = layout.application_login
    credentials = ""
    if login.password:
        credentials = f"{login.user or 'default'}:{quote(encode(login.password), safe='')}@"
    scheme = "rediss" if login.tls else "redis"
    return f"{scheme}://{credentials}{primary.client_endpoint}"


def _startup_nodes(layout: Layout, primary: NodeSpec) -> list[NodeSpec]:
    """Return the nodes that a client tries first: several, so that one of them may be down."""
    others = (node for node in layout.servers if node != primary)
    return layout.discovery_nodes or [primary, *others][:_STARTUP_NODES]


def _python(layout: Layout, primary: NodeSpec) -> Iterator[str]:
    login = layout.application_login
    options = "decode_responses=True, **login" if login.password else "decode_responses=True"
    yield {
        "node": "import redis",
        "sentinel": "from redis.sentinel import Sentinel",
        "raft": "from redis.sentinel import Sentinel",
        "cluster": "from redis.cluster import ClusterNode, RedisCluster",
    }[layout.kind]
    if login.tls:
        ca_file = json.dumps(login.ca_file, ensure_ascii=False)
        yield f'login = dict(username="{login.user}", password="{login.password}",'
        yield f"    ssl=True, ssl_ca_certs={ca_file})"
    elif login.password:
        yield f"login = dict(password={login.password!r})"
    if layout.kind == "node":
        yield f'r = redis.Redis("{primary.client_host}", {primary.port}, {options})'
        return
    nodes = _startup_nodes(layout, primary)
    if layout.site:
        ports = ", ".join(str(node.port) for node in nodes)
        yield f'hosts = [("{layout.site.host}", port) for port in [{ports}]]'
    else:
        hosts = ", ".join(f'("{node.host}", {node.port})' for node in nodes)
        yield f"hosts = [{hosts}]"
    if layout.kind == "cluster":
        yield "nodes = [ClusterNode(host, port) for host, port in hosts]"
        yield f"r = RedisCluster(startup_nodes=nodes, {options})"
        return
    if login.password:
        yield "sentinel = Sentinel(hosts, sentinel_kwargs=login)"
    finder = "sentinel" if login.password else "Sentinel(hosts)"
    yield f'r = {finder}.master_for("{layout.group_name}", {options})'


def _javascript(layout: Layout, primary: NodeSpec) -> Iterator[str]:
    login = layout.application_login
    yield 'const Redis = require("ioredis")'
    credentials = ""
    if login.tls:
        credentials = "username, password, tls: { ca }"
        yield f'const username = "{login.user}", password = "{login.password}"'
        yield f'const ca = require("fs").readFileSync({json.dumps(login.ca_file)})'
    elif login.password:
        credentials = f"password: {json.dumps(login.password)}"
    if layout.kind == "node":
        place = f'host: "{primary.client_host}", port: {primary.port}'
        options = f", {credentials}" if credentials else ""
        yield f"const r = new Redis({{ {place}{options} }})"
    elif layout.kind == "cluster":
        yield from _address_list("nodes", _startup_nodes(layout, primary))
        gap = "\n  " if login.tls else " "
        options = f",{gap}{{ redisOptions: {{ {credentials} }} }}" if credentials else ""
        yield f"const r = new Redis.Cluster(nodes{options})"
    else:
        yield from _address_list("sentinels", layout.discovery_nodes)
        options = ""
        if login.tls:
            options = (
                f",\n  {credentials},"
                "\n  sentinelUsername: username, sentinelPassword: password,"
                "\n  sentinelTLS: { ca }, enableTLSForSentinelMode: true"
            )
        elif login.password:
            options = f", {credentials},\n  sentinelPassword: {json.dumps(login.password)}"
        yield f'const r = new Redis({{ sentinels, name: "{layout.group_name}"{options} }})'


def _address_list(variable: str, nodes: Sequence[NodeSpec]) -> Iterator[str]:
    first = nodes[0]
    if all(node.port == first.port for node in nodes):
        name = "host"
        values = json.dumps([node.client_host for node in nodes])
        place = f"host, port: {first.port}"
    else:
        name = "port"
        values = json.dumps([node.port for node in nodes])
        place = f'host: "{first.client_host}", port'
    yield f"const {name}s = {values}"
    yield f"const {variable} = {name}s.map({name} => ({{ {place} }}))"
