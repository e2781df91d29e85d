"""Fail over and move slots repeatedly in a cluster of pyredis and Redis nodes.

    python -m tests.soak cluster-mixtures --kills 20 --moves 20

Slots with keys of every type are migrated from each implementation to the other, by MIGRATE with
KEYS, AUTH2 and REPLACE, as tools do. All keys must arrive unchanged.

Each shard has a primary and a replica: both pyredis, both Redis, or one of each. The primary is
killed repeatedly. Its replica must take over with all acknowledged writes, all nodes must agree,
and the old primary must rejoin as a replica. In the mixed shard, the two directions alternate.
"""

from __future__ import annotations

import argparse
import sys
from collections import defaultdict
from collections.abc import Sequence
from statistics import median
from typing import Any, Final

from pyredis.cluster.model.slots import slot_of
from pyredis.local import Shard
from pyredis.local.cluster import is_served
from pyredis.tools.console import exit_on_signals
from tests.cluster.groups import key_in, my_id, try_out
from tests.sentinel.groups import OURS, REDIS, Process, until

KINDS: Final = ((OURS, OURS), (OURS, REDIS), (REDIS, REDIS))
USER: Final = ("mover", "secret")
LINES: Final = ("cluster-node-timeout 2000", f"user {USER[0]} on >{USER[1]} ~* &* +@all")
VALUES: Final = (
    "SET {}:string text | INCRBY {}:number 12345 | RPUSH {}:list a b 3 | SADD {}:set x y | "
    "SADD {}:numbers 1 2 3 | HSET {}:hash a 1 b 2 | ZADD {}:zset 1.5 a 2 b | XADD {}:stream 1-1 a b"
).split(" | ")
READERS: Final = {
    b"string": "GET {}",
    b"list": "LRANGE {} 0 -1",
    b"set": "SMEMBERS {}",
    b"hash": "HGETALL {}",
    b"zset": "ZRANGE {} 0 -1 WITHSCORES",
    b"stream": "XRANGE {} - +",
}


def kill(shard: Shard, others: Sequence[Shard]) -> float:
    """Kill a primary and check the failover; return the seconds until writes are served."""
    mark, old = f"{{{shard.key}}}:mark", my_id(shard.primary)
    count = shard.primary("INCR", mark)
    until(lambda: shard.primary("WAIT", 1, 1000) == 1, 30, "the replica has the last write")
    spent_s = shard.fail_over()
    until(lambda: shard.primary("GET", mark) == str(count).encode(), 30, "the confirmed write")
    successor = my_id(shard.primary)
    living = [shard.primary, *(each for other in others for each in (other.primary, other.replica))]
    until(lambda: all(owner_of(each, shard.key) == successor for each in living), 30, "one owner")
    until(lambda: all(map(is_served, living)), 30, "the cluster is served")
    shard.restore()
    assert my_id(shard.replica) == old
    return spent_s


def owner_of(node: Process, key: str) -> str:
    """Return the ID of the primary that owns a key, in the view of a node."""
    slot = slot_of(key.encode())
    ranges = node("CLUSTER", "SLOTS")
    return next((found[2][2].decode() for found in ranges if found[0] <= slot <= found[1]), "")


def contents(node: Process, keys: Sequence[bytes]) -> dict[bytes, Any]:
    """Return the values of keys, with sets sorted."""
    found = {}
    for key in keys:
        kind = node("TYPE", key)
        value = node(*READERS[kind].format(key.decode()).split())
        found[key] = sorted(value) if kind == b"set" else value
    return found


def move(source: Process, target: Process, slot: int, tag: str) -> None:
    """Migrate one slot with keys of all types, one of which already exists on the target."""
    for line in VALUES:
        source(*line.format(f"{{{tag}}}").split())
    keys = sorted(source("CLUSTER", "GETKEYSINSLOT", slot, 100))
    before = contents(source, keys)
    target("CLUSTER", "SETSLOT", slot, "IMPORTING", my_id(source))
    source("CLUSTER", "SETSLOT", slot, "MIGRATING", my_id(target))
    target("ASKING")
    assert target("SET", f"{{{tag}}}:string", "an old one") == b"OK"
    moved = source("MIGRATE", target.host, target.port, "", 0, 5000, "REPLACE", "AUTH2", *USER,
                   "KEYS", *keys)  # fmt: skip
    assert moved == b"OK", moved
    assert source("CLUSTER", "COUNTKEYSINSLOT", slot) == 0
    for each in (target, source):
        assert each("CLUSTER", "SETSLOT", slot, "NODE", my_id(target)) == b"OK"
    assert sorted(target("CLUSTER", "GETKEYSINSLOT", slot, 100)) == keys
    assert contents(target, keys) == before


def run_kills(group: Sequence[Shard], kills: int) -> None:
    """Kill primaries until every pairing of pyredis and Redis has failed over often enough.

    Print the results.
    """
    spent: dict[str, list[float]] = defaultdict(list)
    rounds = [(shard, kills * (2 if shard.primary.kind != shard.replica.kind else 1))
              for shard in group]  # fmt: skip
    for number in range(max(count for _, count in rounds)):
        for shard, count in rounds:
            if number < count:
                name = f"{shard.primary.kind:5} -> {shard.replica.kind:5}"
                spent[name].append(kill(shard, [each for each in group if each is not shard]))
    for name, found in spent.items():
        print(
            f"failover {name}: {len(found)} of {len(found)} hold, writes after "
            f"{median(found):.2f} s, at most {max(found):.2f} s",
            flush=True,
        )


def run_moves(group: Sequence[Shard], moves: int) -> None:
    """Migrate slots from each implementation to the other, and print the results."""
    primaries = {shard.primary.kind: shard.primary for shard in group}
    for source, target in ((OURS, REDIS), (REDIS, OURS)):
        for _ in range(moves):
            one, other = primaries[source], primaries[target]
            slot = next(
                first for first, _, owner, *_ in one("CLUSTER", "SLOTS") if owner[1] == one.port
            )
            move(one, other, slot, key_in(slot))
        print(f"slots    {source:5} -> {target:5}: {moves} of {moves} hold", flush=True)


def main(arguments: list[str] | None = None) -> int:
    """Run the check; the exit status is 1 if it fails."""
    parser = argparse.ArgumentParser("python -m tests.soak cluster-mixtures", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("--kills", type=int, default=20, help="in each combination (20)")
    parser.add_argument("--moves", type=int, default=20, help="in each direction (20)")
    options = parser.parse_args(arguments)

    def run(group: list[Shard]) -> None:
        run_moves(group, options.moves)
        run_kills(group, options.kills)

    return try_out(run, KINDS, *LINES)


if __name__ == "__main__":
    exit_on_signals()
    sys.exit(main())
