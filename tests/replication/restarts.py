"""Crashes a primary among real processes, starts it again at once, and measures the damage."""

import contextlib
import shutil
import time
from typing import Final, NamedTuple

from pyredis import local
from pyredis.local import Member, Program, wait_until
from pyredis.protocol.client.blocking import ClientError

KINDS: Final = ("pair", "sentinel", "cluster")
LOSSES: Final = ("empty", "old snapshot", "folder")
KEYS: Final = [f"{{b}}{number}" for number in range(100)]  # in the first shard of a cluster
# The layouts switch these off, and the timeouts must not replace the primary before its restart.
_DEFAULTS: Final = ("save 3600 1 300 100 60 10000", "repl-diskless-sync-delay 5")
_TIMEOUT_MS: Final = 5000


class Damage(NamedTuple):
    keys_lost: int
    outage_s: float  # from the moment when the new process answers, to the first write that stays
    stale_reads: int  # replies of the primary that lacked a key


def new_group(kind: str, primary: Program, replica: Program, sentinel: Program) -> local.LocalGroup:
    """Return a group whose first server is a primary with one replica, which is its last server."""
    if kind == "pair":
        return local.LocalReplicationGroup([primary, replica])
    if kind == "sentinel":
        servers = [primary, replica]
        return local.LocalSentinelGroup(servers, [sentinel] * 3, down_after_ms=_TIMEOUT_MS)
    shards = [[primary, replica], [primary], [primary]]
    return local.LocalCluster(shards, node_timeout_ms=_TIMEOUT_MS)


def fill(primary: Member, loss: str) -> None:
    """Write the keys, and wait for the replica. An old snapshot gets a tenth of them."""
    for number, key in enumerate(KEYS):
        if number == 10 and loss == "old snapshot":
            wait_until(lambda: primary.info()["rdb_bgsave_in_progress"] == "0")  # of the first sync
            primary.call("SAVE")
        primary.call("SET", key, number)
    assert primary.call("WAIT", 1, 20_000) == 1


def restart(primary: Member, loss: str) -> None:
    primary.kill()
    if loss == "folder":
        shutil.rmtree(primary.folder)
        primary.folder.mkdir()
        primary.write_config()
    primary.start()


def measure(group: local.LocalGroup, loss: str) -> Damage:
    """Crash the primary, and write to either server until the replica has one of these writes."""
    servers = primary, _ = group.servers[0], group.servers[-1]
    for each in servers:
        for line in _DEFAULTS:
            each.call("CONFIG", "SET", *line.split(maxsplit=1))
    primary.node = primary.node._replace(directives=(*primary.node.directives, *_DEFAULTS))
    primary.write_config()
    fill(primary, loss)
    restart(primary, loss)
    started_s, stale_reads = time.monotonic(), 0

    def write() -> Member | None:
        nonlocal stale_reads
        for each in servers:
            with contextlib.suppress(ClientError):
                if each.info()["role"] == "master":
                    stale_reads += each.call("GET", KEYS[-1]) is None
                    each.call("ZADD", "{b}writes", time.monotonic() - started_s, time.monotonic())
                    is_alone = group.servers[-1] is each and isinstance(group, local.LocalCluster)
                    if is_alone or each.call("WAIT", 1, 50) == 1:
                        return each
        return None

    wait_until(write, 60, "a write reaches both servers")
    winner = next(each for each in reversed(servers) if each.info()["role"] == "master")
    _, first_s = winner.call("ZRANGE", "{b}writes", 0, 0, "WITHSCORES")
    return Damage(len(KEYS) - winner.call("EXISTS", *KEYS), float(first_s), stale_reads)
