"""An application with redis-py, which finds its servers in the variables of ``pyredis up env``.

It does one round of work at its start, and another for each line of its input, all with the same
client. A round counts which of its keys exist, writes them all, and prints that count.
``application.js`` does the same with ioredis. This file must import nothing of this repository,
since it also runs in a container.
"""

import os
import sys
import time
from typing import Any, Final

import redis
from redis.cluster import ClusterNode, RedisCluster
from redis.sentinel import Sentinel

KEYS: Final = [f"key:{number}" for number in range(200)]
_ROUND_S: Final = 60
_RETRY_S: Final = 0.1


def _addresses(variable: str) -> list[tuple[str, int]]:
    pairs = (each.split(":") for each in os.environ[variable].split(","))
    return [(host, int(port)) for host, port in pairs]


def _connect() -> Any:
    options: dict[str, Any] = {"password": os.environ["REDIS_PASSWORD"], "socket_timeout": 5}
    if os.environ.get("REDIS_SENTINELS"):
        sentinel = Sentinel(_addresses("REDIS_SENTINELS"), sentinel_kwargs=options)
        return sentinel.master_for(os.environ["REDIS_MASTER_NAME"], **options)
    nodes = [ClusterNode(host, port) for host, port in _addresses("REDIS_NODES")]
    return RedisCluster(startup_nodes=nodes, **options)


def _do_round(client: Any) -> int:
    """Return how many of the keys existed. It is repeated until the servers have recovered."""
    deadline_s = time.monotonic() + _ROUND_S
    found = None
    while True:
        try:
            if found is None:
                found = sum(client.exists(key) for key in KEYS)
            for key in KEYS:
                client.set(key, "written")
        except redis.RedisError, redis.exceptions.RedisClusterException:
            if time.monotonic() > deadline_s:
                raise
            time.sleep(_RETRY_S)
        else:
            return found


def main() -> None:
    """Do the rounds."""
    client = _connect()
    print(f"found {_do_round(client)} keys", flush=True)
    for _ in sys.stdin:
        print(f"found {_do_round(client)} keys", flush=True)


if __name__ == "__main__":
    main()
