"""The requests that are measured, as data. Each is typical of a kind of application."""

import hashlib
import json
import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

from pyredis.protocol.client.blocking import to_argv

Request = list[bytes]
Command = Sequence[object]

KEYS: Final = [b"app:%012d" % number for number in range(10_000)]
"""The keys of the workloads. The ACL user may access them, and the cluster node has their slots."""
PREFIXES: Final = [b"app:{%b}" % key for key in KEYS]
"""Key prefixes with a hash tag, for requests with several keys."""


@dataclass(frozen=True)
class Workload:
    """One kind of request.

    ``command(key, n)`` returns the request number ``n`` for a random one of the first ``keys``
    keys. ``fill(key)`` returns the commands that create a key's data, and ``setup`` runs once.
    ``requests`` is the length of a round, chosen so that pyredis needs about a tenth of a second.
    """

    name: str
    title: str
    command: Callable[[bytes, int], Command]
    fill: Callable[[bytes], Sequence[Command]] = lambda key: ()
    setup: Sequence[Command] = ()
    keys: int = len(KEYS)
    requests: int = 16_000
    depth: int | None = None  # requests in a pipeline, if the workload does not leave that open

    def preparation(self) -> list[Request]:
        """Return the commands that create the workload's data on an empty server."""
        filling = [command for key in KEYS[: self.keys] for command in self.fill(key)]
        return [to_argv(command) for command in (*self.setup, *filling)]

    def sample(self, count: int) -> list[Request]:
        """Return ``count`` requests, the same ones on every call."""
        keys = random.Random(1).choices(KEYS[: self.keys], k=count)
        return [to_argv(self.command(key, number)) for number, key in enumerate(keys)]


_VALUE: Final = b"v" * 100
_RESPONSE: Final = (b"HTTP/1.1 200 OK\r\nContent-Type: text/html\r\n\r\n<p>" + b"x" * 200)[:200]
_BLOB: Final = random.Random(1).randbytes(16_384)
_LARGE_BLOB: Final = random.Random(1).randbytes(20_000)
_PROFILE: Final = ("name", "Ada Lovelace", "email", "ada@example.org", "city", "London")
_EVENT: Final = ("type", "click", "user", "1815", "page", "/products/42")

_RATE_LIMITER: Final = b"""
local count = redis.call('INCR', KEYS[1])
if count == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
if count > tonumber(ARGV[2]) then return {0, redis.call('PTTL', KEYS[1])} end
return {1, tonumber(ARGV[2]) - count}
"""
_UPDATE_JOB: Final = b"""
local job = cjson.decode(ARGV[1])
job.attempts = job.attempts + 1
job.state = 'active'
redis.call('HSET', KEYS[1], 'data', cjson.encode(job))
return job.attempts
"""
_JOB: Final = json.dumps(
    {
        "id": "8f14e45f-ceea-467f-a0e6-7c1d2b3a4f5e",
        "name": "send-email",
        "data": {"to": "ada@example.org", "subject": "Your order has shipped", "items": [7, 42]},
        "priority": 5,
        "attempts": 0,
        "timestamp": 1700000000000,
    },
    separators=(",", ":"),
)


def _script(name: str, title: str, body: bytes, *arguments: object, requests: int) -> Workload:
    """Return the workload that runs a script on one key with EVALSHA."""
    digest = hashlib.sha1(body).hexdigest()
    return Workload(
        name,
        title,
        lambda key, n: ("EVALSHA", digest, 1, key, *arguments),
        setup=[("SCRIPT", "LOAD", body)],
        keys=1000,
        requests=requests,
    )


_HITS_PER_WRITE: Final = 10


def _cache_traffic(_key: bytes, n: int) -> Command:
    """Return a write of a new key, or a read of a key that is too recent to have been evicted."""
    writes, step = divmod(n, _HITS_PER_WRITE + 1)
    if step == 0:
        return ("SET", f"app:page:{writes}", _VALUE, "EX", 3600)
    # The last two writes may not have run yet, since other clients send them.
    return ("GET", f"app:page:{writes - 2 - step}")


_ALL: Final = (
    Workload(
        "get", "GET", lambda key, n: ("GET", key), lambda key: [("SET", key, _VALUE, "EX", 3600)]
    ),
    Workload("set-ex", "SET EX", lambda key, n: ("SET", key, _VALUE, "EX", 3600)),
    Workload(
        "hset", "HSET of 5", lambda key, n: ("HSET", key, *_PROFILE, "visits", n, "plan", "pro")
    ),
    Workload("set-crlf", "SET of 200 bytes with CRLF", lambda key, n: ("SET", key, _RESPONSE)),
    Workload(
        "set-16k", "SET of 16 KB", lambda key, n: ("SET", key, _BLOB), keys=500, requests=3200
    ),
    Workload(
        "xadd",
        "XADD MAXLEN ~",
        lambda key, n: ("XADD", key, "MAXLEN", "~", 1000, "*", *_EVENT),
        lambda key: [("XADD", key, "*", *_EVENT)] * 1000,
        keys=5,
        requests=8000,
    ),
    Workload(
        "xrange",
        "XRANGE of 20",
        lambda key, n: ("XRANGE", key, "-", "+", "COUNT", 20),
        lambda key: [("XADD", key, "*", *_EVENT)] * 200,
        keys=10,
        requests=1600,
    ),
    Workload(
        "zrange",
        "ZRANGE of 20 WITHSCORES",
        lambda key, n: ("ZRANGE", key, n % 100, n % 100 + 19, "WITHSCORES"),
        lambda key: [("ZADD", key, n * 7919 % 100_000, f"player:{n}") for n in range(1000)],
        keys=5,
        requests=3200,
    ),
    _script("limiter", "a rate limiter in Lua", _RATE_LIMITER, 60_000, 100, requests=4800),
    _script("cjson", "a job with cjson", _UPDATE_JOB, _JOB, requests=1600),
    Workload("info", "INFO", lambda key, n: ("INFO",), requests=320),
    Workload(  # every key is new, so that a full server has to evict for each request
        "set-new",
        "SET EX of new keys",
        lambda key, n: ("SET", b"%b:%d" % (key, n), _VALUE, "EX", 3600),
    ),
    Workload("cache", "10 hits per SET EX, no pipeline", _cache_traffic, requests=5500, depth=1),
)


def _leaderboard(key: bytes, n: int) -> Command:
    player = f"player:{n * 7919 % _PLAYERS}"
    return (
        ("zadd", key, n * 7919 % 10_007 / 7, player),
        ("zrevrank", key, player),
        ("zrevrange", key, n % 1000, n % 1000 + 9, "withscores"),
    )[n % 3]


_PLAYERS: Final = 20_000
OTHERS: Final = (
    Workload("mixed-case", "Get", lambda key, n: ("Get", key), lambda key: [("SET", key, _VALUE)]),
    Workload(
        "mget",
        "MGET of 50",
        lambda key, n: ("MGET", *(KEYS[(n + at * 37) % 2200] for at in range(50))),
        lambda key: [("SET", key, _VALUE, "EX", 3600)],
        keys=2000,
        requests=1600,
    ),
    Workload(
        "hgetall",
        "HGETALL of 3",
        lambda key, n: ("HGETALL", key),
        lambda key: [("HSET", key, *_PROFILE)],
    ),
    Workload(
        "set-20k", "SET of 20 kB", lambda key, n: ("SET", key, _LARGE_BLOB), keys=500, requests=3200
    ),
    Workload(
        "queue",
        "LPUSH and RPOP",
        lambda key, n: ("RPOP", key) if n % 2 else ("LPUSH", key, _VALUE),
        keys=1,
    ),
    Workload(
        "counter",
        "INCR and EXPIRE",
        lambda key, n: ("EXPIRE", key, 600) if n % 2 else ("INCR", key),
        keys=1,
    ),
    Workload(
        "zincrby",
        "ZINCRBY among 1,280 members",
        lambda key, n: ("ZINCRBY", key, n % 97, f"player:{n * 7919 % 1280}"),
        lambda key: [("ZADD", key, n, f"player:{n}") for n in range(1280)],
        keys=1,
        requests=8000,
    ),
    Workload(
        "leaderboard",
        "a large leaderboard",
        _leaderboard,
        lambda key: [("ZADD", key, n / 7, f"player:{n}") for n in range(_PLAYERS)],
        keys=1,
        requests=4800,
    ),
    Workload(
        "lrange",
        "LRANGE of 50 inside a long list",
        lambda key, n: ("LRANGE", key, n * 7919 % 50_000, n * 7919 % 50_000 + 49),
        lambda key: [("RPUSH", key, *range(n, n + 100)) for n in range(0, 50_000, 100)],
        keys=1,
        requests=1600,
    ),
    Workload(
        "pfadd",
        "PFADD of 10, dense",
        lambda key, n: ("PFADD", key, *(f"user:{n}:{at}" for at in range(10))),
        lambda key: [("PFADD", key, *range(n, n + 100)) for n in range(0, 5000, 100)],
        keys=1,
        requests=3200,
    ),
)
"""Workloads that are measured only on request, and do not count toward the typical ones' mean."""
WORKLOADS: Final = {workload.name: workload for workload in (*_ALL, *OTHERS)}
