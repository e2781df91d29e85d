"""Send failing requests of every kind, and watch for memory leaks.

    python -m tests.soak leaks 1000000   # on a real server; prints its memory use

A stored exception refers to the frames of its traceback, which may refer back to it. Such cycles
wait for the garbage collector, and those that exist at a fork are never freed. The exit status is
1 if the resident memory grows by more than 2 MB during the second half of the requests.
"""

import argparse
import sys
from collections.abc import Iterator

from pyredis.commands.table import command_table
from pyredis.config.config import TABLE
from pyredis.protocol.resp import encode_command
from pyredis.protocol.specs.registry import Table
from tests.support import PyredisProcess, WireClient, to_argv

Request = tuple[str | int, ...]

GROWTH_MAX_BYTES = 2 << 20

DATA: tuple[Request, ...] = (
    ("DEL", "string", "list", "set", "hash", "zset", "stream"),
    ("SET", "string", "v"),
    ("RPUSH", "list", "a"),
    ("SADD", "set", "a"),
    ("HSET", "hash", "f", "v"),
    ("ZADD", "zset", 1, "a"),
    ("XADD", "stream", "1-1", "f", "v"),
    ("ACL", "SETUSER", "other", "on", ">right", "~*", "+get"),
)
_BEYOND = frozenset(  # these block, disconnect or change server state; some are covered separately
    "SHUTDOWN QUIT RESET MONITOR SYNC PSYNC DEBUG SUBSCRIBE PSUBSCRIBE SSUBSCRIBE REPLICAOF "
    "SLAVEOF FAILOVER HELLO MIGRATE MULTI CLIENT FLUSHALL FLUSHDB SWAPDB SAVE BGSAVE "
    "BGREWRITEAOF CONFIG SELECT WAIT WAITAOF BLPOP BRPOP BLMOVE BRPOPLPUSH BLMPOP BZPOPMIN "
    "BZPOPMAX BZMPOP BLMOVEM BZMOVE XREAD XREADGROUP ACL FUNCTION SCRIPT REPLCONF "
    "UNSUBSCRIBE PUNSUBSCRIBE SUNSUBSCRIBE".split()
)
_SCRIPTS = (
    "return redis.call('INCR', 'list')",
    "return redis.pcall('INCR', 'list')",
    "return redis.call('NOPE')",
    "return redis.call('GET')",
    "error('x')",
    "local a return a.b",
    "return 1 +",
    "return cjson.decode('{')",
    "return cmsgpack.unpack('x')",
    "return struct.unpack('>I4', 'a')",
)
_OTHERS: tuple[Request, ...] = (
    ("AUTH", "other", "wrong"),
    ("ACL", "SETUSER", "other", "+nope"),
    ("ACL", "DRYRUN", "other", "SET", "a", "b"),
    ("CLIENT", "KILL", "ID", "x"),
    ("EVALSHA", "x" * 40, 0),
    ("FCALL", "nope", 0),
    ("FUNCTION", "LOAD", "#!lua name=x\nerror('x')"),
    ("FUNCTION", "LOAD", "#!lua name=x\nreturn 1"),
    ("RESTORE", "k", 0, "junk"),
    ("RESTORE", "list", 0, "junk"),
    ("BLPOP", "string", 0),
    ("BLPOP", "list", "x"),
    ("XREAD", "STREAMS", "list", 0),
    ("XREADGROUP", "GROUP", "g", "c", "STREAMS", "stream", ">"),
    ("SORT", "hash"),
    ("WAIT", "x", 0),
    ("RENAME", "nope", "a"),
    ("SELECT", "x"),
    ("MIGRATE", "127.0.0.1", 1, "nope", 0, 10),
)


def failing(table: Table) -> Iterator[tuple[Request, ...]]:
    """Yield groups of related requests, nearly all of which fail."""
    for entry in table.all():
        words = entry.spec.name.split()
        if words[0] in _BEYOND or entry.children:
            continue
        yield DATA  # restore the data, because some requests succeed
        for key in ("string", "list", "hash", "zset", "stream"):
            for count in range(max(len(words), entry.arity_min), 7):
                if count <= entry.arity_max:
                    yield ((*words, *(key, "x", "-1", "", "1e400", "y")[: count - len(words)]),)
    for row in TABLE:
        yield (("CONFIG", "SET", row.name, "no such value\0"),)
    for script in _SCRIPTS:
        yield (("EVAL", script, 0),)
        yield ("MULTI",), ("EVAL", script, 0), ("INCR", "list"), ("EXEC",)
        yield ("MULTI",), ("NOPE",), ("EXEC",)
    for request in _OTHERS:
        yield (request,)


def main() -> int:
    """Send the given number of failing requests to a server, saving ten times meanwhile."""
    parser = argparse.ArgumentParser("python -m tests.soak leaks", description=__doc__)
    parser.add_argument("requests", type=int, nargs="?", default=1_000_000)
    options = parser.parse_args()
    groups = list(failing(command_table()))
    wires = [b"".join(encode_command(to_argv(each)) for each in group) for group in groups]
    counts = [len(group) for group in groups]
    sizes = []
    node = PyredisProcess("--save", "")
    try:
        client = node.client()
        for request in DATA:
            client(*request)
        sent = 0
        for tenth in range(11):
            while sent < options.requests * tenth // 10:
                sent += _send(client, wires, counts)
            client("BGSAVE")
            while b"rdb_bgsave_in_progress:1" in client("INFO", "persistence"):
                pass
            memory = client("INFO", "memory").split(b"used_memory_rss:")[1].split()[0]
            sizes.append(int(memory))
            print(f"{sent:10} requests, {sizes[-1] / 2**20:7.1f} MB", flush=True)
    finally:
        node.close()
    # The first half does not count, because it imports commands and fills bounded caches.
    growth = sizes[-1] - sizes[len(sizes) // 2]
    print(f"Growth in the second half: {growth / 2**20:.1f} MB")
    return int(growth > GROWTH_MAX_BYTES)


def _send(client: WireClient, wires: list[bytes], counts: list[int]) -> int:
    """Send all requests once, in pipelines, and return their number."""
    for at in range(0, len(wires), 50):
        client.socket.sendall(b"".join(wires[at : at + 50]))
        for _ in range(sum(counts[at : at + 50])):
            client.read()
    return sum(counts)


if __name__ == "__main__":
    sys.exit(main())
