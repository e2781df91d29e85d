"""A Redis-compatible server in pure Python. See ARCHITECTURE.md for the reading order.

The server, from the bottom up:

    base/          the operating system, and the interfaces that hide it
    protocol/      the wire protocol (RESP), and the metadata of commands
    config/        the directives, and the configuration file
    data/          what a server stores, from single values to databases
    engine/        runs the commands of clients
    persistence/   RDB snapshots and the append-only file
    replication/   keeps the data of replicas identical to that of their primary
    scripting/     Lua scripts and functions
    node/          joins an engine and its components into a node
    commands/      the command handlers
    modules/       JSON, search and the other types that Redis has as modules
    server/        runs a node as a process, with sockets and files
    sentinel/      detects a failed primary and replaces it
    cluster/       hash slots, gossip and elections
    raft/          a group that loses no acknowledged write

Four ways to run it for tests and experiments:

    lab/           simulates a group and its faults, in virtual time and from a seed
    testing/       runs servers inside the process of a user's test, for real clients
    local/         starts and stops real server processes on this host
    testbed/       observes the processes of a local group, and injects faults into them

Built on these:

    course/        lessons and exercises, which run in the lab
    caching/       caching patterns for applications that use redis-py
    tools/         the command-line tools, such as ``pyredis cli`` and ``pyredis up``
"""

from pyredis.base.version import REDIS_VERSION, VERSION

__all__ = ["REDIS_VERSION", "VERSION"]
__version__ = VERSION
