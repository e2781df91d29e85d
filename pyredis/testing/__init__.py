"""The real server inside a test, with a movable clock and faults.

From fakeredis, change only the import::

    from pyredis.testing import FakeRedis, FakeAsyncRedis, FakeServer

From testcontainers, likewise import ``RedisContainer`` or ``AsyncRedisContainer``.

``Server`` adds a real port, a clock that the test moves, and failures on demand::

    with Server() as server:
        client = server.client()
        server.faults.lose_next_reply()
        client.incr("visits")  # redis-py retries, so this counts twice

``SentinelGroup``, ``RaftGroup`` and ``Cluster`` are groups of such servers, which can fail over.

Importing this package is cheap: each name is imported when it is first used. The clients need
redis-py 6 or later (``pip install redis``), or valkey-py.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

from pyredis.base.starting import importing, load
from pyredis.testing import originals as originals  # it must be imported before any patch
from pyredis.testing.errors import require

if TYPE_CHECKING:
    from pyredis.testing import aioredis as aioredis
    from pyredis.testing.clock import Time as Time
    from pyredis.testing.containers.container import AsyncRedisContainer as AsyncRedisContainer
    from pyredis.testing.containers.container import RedisContainer as RedisContainer
    from pyredis.testing.errors import MissedFault as MissedFault
    from pyredis.testing.errors import UsageError as UsageError
    from pyredis.testing.fakes.redis_clients import FakeAsyncConnection as FakeAsyncConnection
    from pyredis.testing.fakes.redis_clients import FakeAsyncRedis as FakeAsyncRedis
    from pyredis.testing.fakes.redis_clients import (
        FakeAsyncRedisConnection as FakeAsyncRedisConnection,
    )
    from pyredis.testing.fakes.redis_clients import FakeConnection as FakeConnection
    from pyredis.testing.fakes.redis_clients import FakeRedis as FakeRedis
    from pyredis.testing.fakes.redis_clients import FakeRedisConnection as FakeRedisConnection
    from pyredis.testing.fakes.redis_clients import FakeStrictRedis as FakeStrictRedis
    from pyredis.testing.fakes.server import FakeServer as FakeServer
    from pyredis.testing.fakes.tcp_server import TcpFakeServer as TcpFakeServer
    from pyredis.testing.fakes.valkey_clients import FakeAsyncValkey as FakeAsyncValkey
    from pyredis.testing.fakes.valkey_clients import FakeStrictValkey as FakeStrictValkey
    from pyredis.testing.fakes.valkey_clients import FakeValkey as FakeValkey
    from pyredis.testing.fault_search.marks import no_faults as no_faults
    from pyredis.testing.fault_search.marks import retried as retried
    from pyredis.testing.faults import Fault as Fault
    from pyredis.testing.faults import Faults as Faults
    from pyredis.testing.faults import Trigger as Trigger
    from pyredis.testing.groups.cluster import Cluster as Cluster
    from pyredis.testing.groups.cluster import SlotMove as SlotMove
    from pyredis.testing.groups.group import GroupNode as GroupNode
    from pyredis.testing.groups.raft import RaftGroup as RaftGroup
    from pyredis.testing.groups.sentinel import SentinelGroup as SentinelGroup
    from pyredis.testing.recorder import Call as Call
    from pyredis.testing.recorder import Command as Command
    from pyredis.testing.server import Server as Server

__version__ = "2.42.0"
"""The version of fakeredis whose interface this is. Test suites check it to enable features."""

_NAMES_BY_MODULE = {
    "groups.cluster": "Cluster SlotMove",
    "containers.container": "RedisContainer AsyncRedisContainer",
    "errors": "MissedFault UsageError",
    "fakes.server": "FakeServer",
    "fakes.tcp_server": "TcpFakeServer",
    "faults": "Fault Faults Trigger",
    "groups.group": "GroupNode",
    "recorder": "Call Command",
    "fakes.redis_clients": "FakeRedis FakeStrictRedis FakeAsyncRedis FakeConnection "
    "FakeRedisConnection FakeAsyncConnection FakeAsyncRedisConnection",
    "clock": "Time",
    "groups.raft": "RaftGroup",
    "groups.sentinel": "SentinelGroup",
    "fault_search.marks": "no_faults retried",
    "server": "Server",
    "fakes.valkey_clients": "FakeValkey FakeStrictValkey FakeAsyncValkey",
}
_MODULE_OF = {name: module for module, names in _NAMES_BY_MODULE.items() for name in names.split()}

# Without the Valkey clients, so that ``import *`` does not need valkey-py.
__all__ = [name for name, module in _MODULE_OF.items() if module != "fakes.valkey_clients"]


def __getattr__(name: str) -> Any:
    if name == "aioredis":
        return import_module(f"{__name__}.aioredis")
    if name not in _MODULE_OF:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    module = _MODULE_OF[name]
    with importing(is_guarded=False):
        if module.endswith("_clients"):
            # The library is the program's, so it must get gevent's functions, not the real ones.
            require(f"{module.removeprefix('fakes.').removesuffix('_clients')}.asyncio", name)
        value = globals()[name] = getattr(load(f"{__name__}.{module}"), name)
    return value
