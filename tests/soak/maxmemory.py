"""Create values of every type under maxmemory, query them, and watch the resident memory.

    python -m tests.soak maxmemory                  # every type; about two minutes
    python -m tests.soak maxmemory timeseries set   # some types

For each type, a real server gets four rounds of new keys, and each round is several times as much
data as the limit allows. The check fails if the process keeps growing after the second round.
"""

import argparse
import re
import sys
from collections.abc import Iterator

from pyredis.protocol.resp import encode_command
from tests.modules.examples import EXAMPLES
from tests.support import PyredisProcess, WireClient, to_argv

LIMIT_BYTES = 2 << 20
ROUND_BYTES = 3 * LIMIT_BYTES
GROWTH_MAX_BYTES = LIMIT_BYTES // 2

_LONG = "x" * 70  # an element of this length gives a collection its large encoding
SCRIPTS = {
    "string": "SET {k} text; GET {k}; APPEND {k} more; INCR {k}2; PFADD {k}3 a; PFCOUNT {k}3",
    "list": "RPUSH {k} a b c; LRANGE {k} 0 -1; LPOS {k} b; SORT {k} ALPHA",
    "small set": "SADD {k} a b c; SSCAN {k} 0; SRANDMEMBER {k}; SPOP {k}",
    "set": f"SADD {{k}} a b c {_LONG}; SSCAN {{k}} 0; SRANDMEMBER {{k}} -2; SPOP {{k}}",
    "small hash": "HSET {k} f v g w; HSCAN {k} 0; HRANDFIELD {k}",
    "hash": f"HSET {{k}} f v g {_LONG}; HSCAN {{k}} 0; HRANDFIELD {{k}} -2",
    "hash with TTLs": "HSET {k} f v g w; HEXPIRE {k} 99999 FIELDS 1 f; HRANDFIELD {k} -2",
    "set with TTLs": "SADDEX {k} EX 99999 MEMBERS 2 a 1; SADD {k} b; SRANDMEMBER {k} -2",
    "small zset": "ZADD {k} 1 a 2 b; ZSCAN {k} 0; ZRANDMEMBER {k}",
    "zset": f"ZADD {{k}} 1 a 2 {_LONG}; ZSCAN {{k}} 0; ZRANDMEMBER {{k}} -2; ZRANK {{k}} a",
    "stream": """XADD {k} 1-1 f v; XADD {k} IDMP producer id * f v; XGROUP CREATE {k} g 0;
        XREADGROUP GROUP g c STREAMS {k} >; XAUTOCLAIM {k} g d 0 0; XRANGE {k} - +""",
    **{name: example.script for name, example in EXAMPLES.items()},
}
"""Requests that leave a value at the key ``{k}``, and that build every index which it can have.

The script of a family has all its commands.
"""
# Each key gets labels of its own, so that the label index grows and a query finds few series.
SCRIPTS["timeseries"] = re.sub(r"(?<=[ =(,])([ab])(?=[;,)]|$)", r"\1{k}", SCRIPTS["timeseries"])

KEYSPACE_QUERIES = (["SCAN", "0"], ["RANDOMKEY"], ["TS.QUERYINDEX", "room=a"])
"""The requests that build an index of a whole database. Expiry and eviction build one, too."""


def requests(script: str, key: str) -> list[list[str]]:
    """Return the requests of a script for one key, except those that need an earlier reply."""
    texts = script.replace("{k}", key).split(";")
    return [text.split() for text in texts if not text.endswith("CHUNK")]


def _memory(client: WireClient, field: str) -> int:
    return int(client("INFO", "memory").split(f"\n{field}:".encode())[1].split()[0])


def _create(client: WireClient, script: str, numbers: range) -> None:
    """Run a script for each number. A request may fail, since its key may have been evicted."""
    for number in numbers:
        batch = requests(script, f"key:{number}:{'x' * 200}")
        client.socket.sendall(b"".join(encode_command(to_argv(each)) for each in batch))
        for _ in batch:
            client.read()


def resident_bytes(script: str) -> Iterator[int]:
    """Yield the resident memory of a new server after each of four rounds."""
    node = PyredisProcess(
        "--save", "", "--maxmemory", str(LIMIT_BYTES), "--maxmemory-policy", "allkeys-lru"
    )
    try:
        client = node.client()
        for query in KEYSPACE_QUERIES:
            client(*query)
        _create(client, script, range(-1, 0))  # imports the commands
        before = _memory(client, "used_memory")
        _create(client, script, range(20))
        count = 20 * ROUND_BYTES // (_memory(client, "used_memory") - before)
        for start in range(20, 4 * count, count):
            _create(client, script, range(start, start + count))
            yield _memory(client, "used_memory_rss")
    finally:
        node.close()


def main() -> int:
    """Print the resident memory after each round, and return 1 if it grew for any type."""
    parser = argparse.ArgumentParser("python -m tests.soak maxmemory", description=__doc__)
    parser.add_argument("types", nargs="*", metavar="TYPE", help=", ".join(SCRIPTS))
    names = parser.parse_args().types or list(SCRIPTS)
    if unknown := set(names) - set(SCRIPTS):
        parser.error(f"there is no type named {unknown.pop()}")
    status = 0
    for name in names:
        sizes = list(resident_bytes(SCRIPTS[name]))
        grows = sizes[-1] - sizes[1] > GROWTH_MAX_BYTES
        figures = " ".join(f"{size / 2**20:6.1f}" for size in sizes)
        print(f"{name:15}{figures} MB  {'GROWS' if grows else 'bounded'}", flush=True)
        status |= grows
    return status


if __name__ == "__main__":
    sys.exit(main())
