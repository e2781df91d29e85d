"""Given the same commands, redis-server and pyredis write the same requests to their AOFs.

Necessary differences are normalized: timestamps and the case of command names. Nondeterministic
commands are tested elsewhere.
"""

import re
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyredis.base.interfaces.system import ManualClock
from pyredis.persistence.aof.syntax import AofReader
from pyredis.server.inmemory.disk import SimDisk
from tests.support import RedisProcess
from tests.support.samples import VALUES
from tests.support.simserver import SimServer

Argv = list[bytes]

INCREMENTAL_FILE = "appendonlydir/appendonly.aof.1.incr.aof"
KEYWORDS = {b"PXAT", b"KEEPTTL", b"ABSTTL", b"REPLACE"}  # their case may differ
MULTI = [b"MULTI"]
EXEC = [b"EXEC"]

CASES: dict[str, list[tuple[object, ...]]] = {
    "values of every encoding": [
        tuple(name if part == "k" else part for part in command)
        for name, commands in VALUES.items()
        for command in commands
    ],
    "strings": [
        ("SET", "s", "v", "EX", 100),
        ("SET", "s", "v", "PX", 100_000, "GET"),
        ("SET", "s", "v", "EXAT", 4_000_000_000),
        ("SET", "s", "v", "KEEPTTL"),
        ("SET", "s", "w", "NX"),
        ("SETEX", "s", 100, "v"),
        ("PSETEX", "s", 100_000, "v"),
        ("SETNX", "s", "v"),
        ("SETNX", "snx", "v"),
        ("GETSET", "s", "v"),
        ("GETDEL", "s"),
        ("GETDEL", "s"),
        ("SET", "s", "v"),
        ("GETEX", "s", "EX", 100),
        ("GETEX", "s", "PERSIST"),
        ("GETEX", "s", "PXAT", 4_000_000_000_000),
        ("GETEX", "s"),
    ],
    "expiry": [
        ("SET", "s", "v", "PXAT", 4_000_000_000_000),
        ("EXPIRE", "s", 100),
        ("EXPIRE", "s", 200, "GT"),
        ("EXPIRE", "s", 100, "GT"),
        ("PEXPIRE", "s", 100_000),
        ("EXPIREAT", "s", 4_000_000_000),
        ("PEXPIREAT", "s", 4_000_000_000_000),
        ("PERSIST", "s"),
        ("PERSIST", "s"),
        ("EXPIRE", "s", -1),
    ],
    "counters": [
        ("INCR", "i"),
        ("INCRBY", "i", 5),
        ("DECR", "i"),
        ("INCRBYFLOAT", "f", "1.5"),
    ],
    "parts of strings": [
        ("APPEND", "a", "x"),
        ("APPEND", "a", "y"),
        ("SETRANGE", "a", 5, "z"),
        ("SETRANGE", "a", 5, ""),
        ("SETBIT", "bits", 7, 1),
        ("BITFIELD", "bits", "SET", "u8", 0, 3, "GET", "u8", 0),
        ("BITFIELD", "bits", "GET", "u8", 0),
        ("BITOP", "AND", "bits2", "bits", "a"),
    ],
    "several strings": [
        ("MSET", "m1", 1, "m2", 2),
        ("MSETNX", "m1", 1, "m3", 2),
        ("MSETNX", "m4", 1, "m5", 2),
    ],
    "HyperLogLogs": [
        ("PFADD", "hll", "a", "b"),
        ("PFADD", "hll", "a"),
        ("PFMERGE", "hll2", "hll"),
    ],
    "lists": [
        ("LPUSH", "l", 1, 2, 3),
        ("RPUSH", "l", 4),
        ("LPUSHX", "nolist", 4),
        ("RPUSHX", "l", 5),
        ("LPOP", "l"),
        ("RPOP", "l", 2),
        ("LPOP", "nolist"),
        ("RPUSH", "l", "a", "b", "c", "a", "d"),
        ("LINSERT", "l", "BEFORE", "b", "x"),
        ("LINSERT", "l", "BEFORE", "nothing", "x"),
        ("LSET", "l", 0, "y"),
        ("LREM", "l", 0, "a"),
        ("LREM", "l", 0, "nothing"),
        ("LTRIM", "l", 0, 2),
        ("RPOPLPUSH", "l", "l2"),
        ("LMOVE", "l", "l2", "LEFT", "RIGHT"),
        ("BLMOVE", "l2", "l", "LEFT", "RIGHT", 1),
        ("BRPOPLPUSH", "l2", "l", 1),
        ("BLPOP", "nolist", "l", 1),
        ("RPUSH", "l", 1, 2, 3),
        ("BRPOP", "l", 1),
        ("LMPOP", 2, "nolist", "l", "LEFT", "COUNT", 1),
        ("BLMPOP", 1, 1, "l", "RIGHT", "COUNT", 9),
    ],
    "sets": [
        ("SADD", "u", 1, 2, 3),
        ("SADD", "u", 1),
        ("SREM", "u", 1, 9),
        ("SREM", "u", 9),
        ("SMOVE", "u", "u2", 2),
        ("SMOVE", "u", "u2", 9),
        ("SADD", "one", "x"),
        ("SPOP", "one"),
        ("SADD", "one", "x", "y"),
        ("SPOP", "one", 5),
        ("SINTERSTORE", "u3", "u", "u2"),
        ("SUNIONSTORE", "u3", "u", "u2"),
        ("SDIFFSTORE", "u3", "u", "u"),
    ],
    "hashes": [
        ("HSET", "h", "a", 1, "b", 2),
        ("HSETNX", "h", "a", 1),
        ("HSETNX", "h", "c", 1),
        ("HMSET", "h", "d", 1),
        ("HINCRBY", "h", "a", 1),
        ("HINCRBYFLOAT", "h", "a", "1.5"),
        ("HDEL", "h", "a", "nothing"),
        ("HDEL", "h", "nothing"),
    ],
    "sorted sets": [
        ("ZADD", "z", 1, "a", 2, "b", 3, "c"),
        ("ZADD", "z", "NX", 1, "a"),
        ("ZADD", "z", "GT", "CH", 5, "a"),
        ("ZADD", "z", "INCR", 5, "a"),
        ("ZINCRBY", "z", 1.5, "a"),
        ("ZREM", "z", "a", "nothing"),
        ("ZPOPMIN", "z"),
        ("ZPOPMAX", "z", 5),
        ("ZADD", "z", 1, "a", 2, "b", 3, "c", 4, "d", 5, "e"),
        ("BZPOPMIN", "z", 1),
        ("ZMPOP", 1, "z", "MAX", "COUNT", 1),
        ("BZMPOP", 1, 1, "z", "MIN"),
        ("ZREMRANGEBYSCORE", "z", 0, 3),
        ("ZREMRANGEBYRANK", "z", 9, 10),
        ("ZUNIONSTORE", "z2", 1, "z"),
        ("ZRANGESTORE", "z3", "z2", 0, -1),
        ("ZINTERSTORE", "z3", 2, "z2", "nothing"),
    ],
    "geo indexes": [
        ("GEOADD", "geo", 13.361389, 38.115556, "Palermo"),
        ("GEOSEARCHSTORE", "geo2", "geo", "FROMMEMBER", "Palermo", "BYRADIUS", 1, "km"),
    ],
    "streams": [
        ("XADD", "x", "1-1", "a", "b"),
        ("XADD", "x", "NOMKSTREAM", "MAXLEN", 10, "2-1", "a", "b"),
        ("XGROUP", "CREATE", "x", "g", 0),
        ("XGROUP", "CREATECONSUMER", "x", "g", "idle"),
        ("XGROUP", "CREATECONSUMER", "x", "g", "idle"),
        ("XREADGROUP", "GROUP", "g", "alice", "COUNT", 1, "STREAMS", "x", ">"),
        ("XREADGROUP", "GROUP", "g", "alice", "NOACK", "COUNT", 1, "STREAMS", "x", ">"),
        ("XCLAIM", "x", "g", "bob", 0, "1-1"),
        ("XAUTOCLAIM", "x", "g", "alice", 0, 0),
        ("XACK", "x", "g", "1-1"),
        ("XACK", "x", "g", "1-1"),
        ("XGROUP", "SETID", "x", "g", "0"),
        ("XGROUP", "DELCONSUMER", "x", "g", "idle"),
        ("XDEL", "x", "1-1"),
        ("XTRIM", "x", "MAXLEN", 0),
        ("XTRIM", "x", "MAXLEN", 0),
        ("XSETID", "x", "9-9"),
        ("XGROUP", "DESTROY", "x", "g"),
    ],
    "keys": [
        ("RPUSH", "sortme", 3, 1, 2),
        ("SORT", "sortme", "STORE", "sorted"),
        ("COPY", "sorted", "copied"),
        ("COPY", "sorted", "copied", "DB", 3, "REPLACE"),
        ("RENAME", "copied", "renamed"),
        ("RENAMENX", "renamed", "sorted"),
        ("MOVE", "renamed", 2),
        ("TOUCH", "sorted"),
        ("UNLINK", "sorted", "nothing"),
        ("DEL", "sortme", "nothing"),
        ("DEL", "nothing"),
    ],
    "databases": [
        ("SELECT", 2),
        ("SET", "elsewhere", 1),
        ("SELECT", 0),
        ("SWAPDB", 1, 2),
    ],
    "transactions": [
        ("MULTI",),
        ("SET", "a", 1),
        ("GET", "a"),
        ("INCR", "n"),
        ("EXEC",),
        ("MULTI",),
        ("SELECT", 5),
        ("SET", "a", 1),
        ("SELECT", 0),
        ("SET", "b", 1),
        ("EXEC",),
        ("MULTI",),
        ("GET", "a"),
        ("EXEC",),
    ],
    "scripts and functions": [
        ("EVAL", "redis.call('SET', KEYS[1], 1) redis.call('INCR', KEYS[1]) return 1", 1, "script"),
        ("EVAL", "return redis.call('SET', KEYS[1], 1)", 1, "script"),
        ("EVAL", "return redis.call('GET', KEYS[1])", 1, "script"),
        ("SCRIPT", "LOAD", "return 1"),
        (
            "FUNCTION",
            "LOAD",
            "#!lua name=lib\nredis.register_function('f', function() return 1 end)",
        ),
        ("FCALL", "f", 0),
        ("FUNCTION", "DELETE", "lib"),
        ("FUNCTION", "FLUSH"),
    ],
    "commands that are not logged": [
        ("PUBLISH", "channel", "message"),
        ("SPUBLISH", "channel", "message"),
        ("CONFIG", "SET", "maxmemory-samples", 4),
    ],
    "restoring and flushing": [
        ("RESTORE", "restored", 100_000, b"\x00\xc0\n\n\x00n\x9fWE\x0e\xaec\xbb"),
        ("FLUSHDB",),
        ("FLUSHALL", "ASYNC"),
        ("SET", "last", 1),
    ],
}


@pytest.fixture
def redis(redis_server: str) -> Iterator[RedisProcess]:
    # With everysec, a running fsync postpones writes, so the file could lag behind the replies.
    server = RedisProcess("--appendonly", "yes", "--appendfsync", "no", "--hz", "10")
    yield server
    server.close()


def requests(data: bytes) -> list[Argv]:
    """Return the requests of an incremental file, in a form that all releases of Redis share."""
    reader = AofReader()
    items = reader.feed(data)
    assert reader.finish() == ""
    found: list[Argv] = []
    for argv in (normalized(command) for item in items for command in item.commands):
        if argv[0] == b"XGROUP" and b"ENTRIESREAD" in argv:
            continue  # since 7.2, Redis adds this to the XCLAIM of an XREADGROUP
        if argv[0] == b"SELECT" and found and found[-1] == MULTI:
            found.insert(-1, argv)  # 7.0 selects the database before MULTI, 7.2 after it
        elif argv == EXEC and found[-2] == MULTI:
            del found[-2]  # a single command needs no transaction
        else:
            found.append(argv)
    return found


def normalized(argv: Argv) -> Argv:
    """Return a request with its keywords in upper case, and a placeholder for times near now."""
    now_ms = time.time() * 1000
    name, *args = argv
    words = [name.upper()]
    for arg in args:
        if re.fullmatch(rb"\d{13}", arg) and abs(int(arg) - now_ms) < 1_000_000:
            words.append(b"<now>")
        else:
            words.append(arg.upper() if arg.upper() in KEYWORDS else arg)
    return words


@pytest.mark.parametrize("case", CASES)
def test_aof_matches_that_of_redis(redis: RedisProcess, case: str) -> None:
    theirs = redis.client()
    ours = SimServer(SimDisk(), ManualClock(time.time_ns() // 1_000_000))
    for command in CASES[case]:
        expected = theirs(*command)
        reply = ours(*command)
        if command[0] not in ("EVAL", "FUNCTION", "XAUTOCLAIM"):
            assert type(reply) is type(expected), (command, expected, reply)
    their_file = (Path(redis.folder) / INCREMENTAL_FILE).read_bytes()
    our_file = ours.disk.files()[INCREMENTAL_FILE]
    assert requests(our_file) == requests(their_file)
