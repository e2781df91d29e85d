"""Code snippets that connect a client to a group, for pasting into a shell, Python or Node.js."""

from __future__ import annotations

import json
import shutil
from collections.abc import Sequence

from pyredis.local import GROUP_NAME, Node
from pyredis.tools.up.layout import Layout


def lines(layout: Layout, primary: Node) -> list[list[str]]:
    """Return the snippets for redis-cli, redis-py and ioredis, each as a list of lines."""
    program = "redis-cli" if shutil.which("redis-cli") else "pyredis cli"
    if layout.kind == "cluster":
        program += " -c"
    cli = [f"{program} -h {primary.host} -p {primary.port}"]
    if layout.sentinels:
        return [cli, _python(layout.sentinels), _javascript(layout.sentinels)]
    if layout.kind == "cluster":
        place = f'{{ host: "{primary.host}", port: {primary.port} }}'
        return [
            cli,
            [
                "from redis.cluster import RedisCluster",
                f'r = RedisCluster("{primary.host}", {primary.port}, decode_responses=True)',
            ],
            ['const Redis = require("ioredis")', f"const r = new Redis.Cluster([{place}])"],
        ]
    where = f'"{primary.host}", {primary.port}'
    return [
        cli,
        ["import redis", f"r = redis.Redis({where}, decode_responses=True)"],
        [
            'const Redis = require("ioredis")',
            f'const r = new Redis({primary.port}, "{primary.host}")',
        ],
    ]


def _python(sentinels: Sequence[Node]) -> list[str]:
    hosts = ", ".join(f'("{node.host}", {node.port})' for node in sentinels)
    return [
        "from redis.sentinel import Sentinel",
        f"hosts = [{hosts}]",
        f'r = Sentinel(hosts).master_for("{GROUP_NAME}", decode_responses=True)',
    ]


def _javascript(sentinels: Sequence[Node]) -> list[str]:
    first = sentinels[0]
    if all(node.port == first.port for node in sentinels):
        name, values = "host", json.dumps([node.host for node in sentinels])
        place = f"host, port: {first.port}"
    else:
        name, values = "port", json.dumps([node.port for node in sentinels])
        place = f'host: "{first.host}", port'
    return [
        'const Redis = require("ioredis")',
        f"const {name}s = {values}",
        f"const sentinels = {name}s.map({name} => ({{ {place} }}))",
        f'const r = new Redis({{ sentinels, name: "{GROUP_NAME}" }})',
    ]
