"""Real server processes on this host: one server, or a whole group.

    from pyredis import local

    with local.LocalServer("--maxmemory", "100mb") as server:
        server.call("SET", "greeting", "hello")

    with local.LocalSentinelGroup() as group:  # a primary, two replicas and three Sentinels
        old = group.primary()
        old.kill()
        new = group.wait_for_failover(old)

    with local.LocalCluster([(local.PYREDIS, local.REDIS)] * 3) as cluster:  # replicas run Redis
        cluster.shards[0].fail_over()

Every server gets a free port and its own directory. Leaving the ``with`` block kills the processes
and removes their files. Any server can be pyredis, Redis or another compatible program.

    ports.py      free ports
    addresses.py  host names, and this machine's addresses
    waiting.py    polling with a timeout
    process.py    one process: start, call, pause, kill, restart
    layout.py     the configuration files of a deployment
    foreign.py    the options that a release of Redis needs in such a deployment
    groups.py     running deployments: replication, Sentinel and Raft
    cluster.py    running clusters
    stand_in.py   pyredis with Redis' defaults, as the program ``STAND_IN``
"""

from pyredis.local.cluster import LocalCluster, Shard
from pyredis.local.groups import (
    LocalGroup,
    LocalRaftGroup,
    LocalReplicationGroup,
    LocalSentinelGroup,
)
from pyredis.local.layout import (
    GROUP_NAME,
    PYREDIS,
    PYREDIS_SENTINEL,
    REDIS,
    REDIS_SENTINEL,
    STAND_IN,
    STAND_IN_SENTINEL,
    NodeSpec,
    Program,
)
from pyredis.local.ports import HOST, free_cluster_port, free_group_port, free_port
from pyredis.local.process import LocalServer, Member, Process, StartError, State
from pyredis.local.waiting import WaitTimeoutError, wait_until
from pyredis.protocol.client.blocking import ClientError

__all__ = [
    "GROUP_NAME",
    "HOST",
    "PYREDIS",
    "PYREDIS_SENTINEL",
    "REDIS",
    "REDIS_SENTINEL",
    "STAND_IN",
    "STAND_IN_SENTINEL",
    "ClientError",
    "LocalCluster",
    "LocalGroup",
    "LocalRaftGroup",
    "LocalReplicationGroup",
    "LocalSentinelGroup",
    "LocalServer",
    "Member",
    "NodeSpec",
    "Process",
    "Program",
    "Shard",
    "StartError",
    "State",
    "WaitTimeoutError",
    "free_cluster_port",
    "free_group_port",
    "free_port",
    "wait_until",
]
