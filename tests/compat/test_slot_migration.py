"""Slots move with CLUSTER MIGRATION in a cluster of Redis 8.8 and pyredis, and replicas take over.

A client increments counters all the time, and counts the increments that were acknowledged. In the
end each counter must have that value, and must exist on the owner of its slot and on no other
primary. The client rests while a primary is killed, so replication itself may lose nothing.
"""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import chain, cycle
from pathlib import Path
from random import Random
from threading import Event, Thread
from typing import Final

import pytest
import trustme

from compat.environments import redis_server
from pyredis import local
from pyredis.cluster.model.slots import slot_of
from pyredis.local import HOST, Member, Shard, free_cluster_port, wait_until
from pyredis.protocol.client.blocking import ResponseError

pytestmark = pytest.mark.needs("micromamba")

LIMIT_S: Final = 60
KEYS: Final = [b"counter:%d" % number for number in range(600)]
MOVED: Final = range(1000, 4000)  # slots of the first shard
DIRECTIVES: Final = ("appendonly yes", "enable-debug-command yes", "repl-diskless-sync-delay 0")


class Deployment:
    """Three shards, of which ``source`` gives the slots ``MOVED`` to ``target``."""

    def __init__(self, cluster: local.LocalCluster) -> None:
        self.shards = cluster.shards
        self.source, self.target, _ = cluster.shards
        self.acknowledged: Counter[bytes] = Counter()
        for key in KEYS:
            self._increment(key)

    def _increment(self, key: bytes) -> None:
        """Offer the write to each primary in turn; a node that refuses it has not applied it."""

        def is_accepted() -> bool:
            for shard in self.shards:
                try:
                    with shard.primary.connect() as client:
                        client.call("INCR", key)
                    return True
                except ResponseError as error:
                    if not error.reply.startswith(("MOVED", "TRYAGAIN", "CLUSTERDOWN")):
                        raise
            return False

        wait_until(is_accepted, LIMIT_S, f"{key!r} is served")
        self.acknowledged[key] += 1

    @contextmanager
    def load(self) -> Iterator[None]:
        """Increment the counters in turn, in another thread."""
        stop = Event()

        def run() -> None:
            for key in cycle(KEYS):
                self._increment(key)
                if stop.is_set():
                    return

        thread = Thread(target=run)
        thread.start()
        try:
            yield
            self.await_writes()
        finally:
            stop.set()
            thread.join()

    def await_writes(self) -> None:
        """Wait until the load has written each counter once more."""
        goal = self.acknowledged.total() + len(KEYS)
        wait_until(lambda: self.acknowledged.total() > goal, LIMIT_S, "the client writes")

    def begin_import(self) -> None:
        """Start an import that copies the keys and the writes, but does not end by itself."""
        self.source.primary.call("DEBUG", "ASM-FAILPOINT", "migrate-main-channel", "handoff-prep")
        self.target.primary.call("CLUSTER", "MIGRATION", "IMPORT", MOVED[0], MOVED[-1])
        self.await_state("wait-stream-eof")

    def finish_import(self) -> None:
        self.source.primary.call("DEBUG", "ASM-FAILPOINT", "", "")
        self.await_state("completed")

    def await_state(self, state: str) -> None:
        def is_reached() -> bool:
            task, *_ = self.target.primary.call("CLUSTER", "MIGRATION", "STATUS", "ALL")
            return bool(task[task.index(b"state") + 1] == state.encode())

        wait_until(is_reached, LIMIT_S, f"the import is in the state {state}")

    def promote(self, shard: Shard, from_file: bool = False) -> None:
        """Kill a primary whose replica has all its writes, and wait for the election.

        With ``from_file`` the replica restarts, and so has only what its append-only file holds.
        """
        old, new = shard.primary, shard.replica
        catch_up(shard)
        assert new.info("stats")["unexpected_error_replies"] == "0"
        if from_file:
            wait_until(lambda: is_logging(new), LIMIT_S, "the append-only file is complete")
            new.stop()
        old.kill()
        if from_file:
            new.start()
            new.call("CLUSTER", "FAILOVER", "TAKEOVER")  # it cannot tell how old its data is
        wait_until(lambda: new.call("ROLE")[0] == b"master", LIMIT_S, "the replica is elected")
        shard.primary, shard.replicas = new, [old]

    def check(self, owner: Shard) -> None:
        """Check every counter, and that ``owner`` has the slots ``MOVED``."""
        for key in KEYS:
            self._increment(key)
        held = [shard.primary.call("KEYS", "*") for shard in self.shards]
        assert Counter(key for keys in held for key in keys) == Counter(KEYS)
        assert sum(shard.primary.call("DBSIZE") for shard in self.shards) == len(KEYS)
        for shard, keys in zip(self.shards, held, strict=True):
            assert any(slot_of(key) in MOVED for key in keys) == (shard is owner)
            for key in keys:
                assert int(shard.primary.call("GET", key)) == self.acknowledged[key], key


@pytest.fixture
def deployment(tmp_path: Path) -> Iterator[Deployment]:
    shard = (redis_server("8.8.0"),), local.PYREDIS
    with local.LocalCluster([shard] * 3, directives=DIRECTIVES, folder=tmp_path) as cluster:
        yield Deployment(cluster)


def catch_up(shard: Shard) -> None:
    """Wait until the replica has applied all that its primary has sent so far."""
    offset = int(shard.primary.info("replication")["master_repl_offset"])

    def is_level() -> bool:
        info = shard.replica.info("replication")
        return info["master_link_status"] == "up" and int(info["slave_repl_offset"]) >= offset

    wait_until(is_level, LIMIT_S, f"{shard.replica.name} has caught up")


def sync_anew(shard: Shard) -> None:
    """Give the replica a full sync, after which it knows nothing from the earlier stream."""
    before = full_syncs(shard.primary)
    shard.primary.call("DEBUG", "CHANGE-REPL-ID")
    shard.primary.call("CLIENT", "KILL", "TYPE", "replica")
    wait_until(lambda: full_syncs(shard.primary) > before, LIMIT_S, "a full sync begins")
    catch_up(shard)


def is_logging(node: Member) -> bool:
    info = node.info("persistence")
    return info["aof_rewrite_in_progress"] == info["aof_rewrite_scheduled"] == "0"


def stored_keys(node: Member) -> int:
    """Return the number of keys in memory, which includes the hidden ones."""
    return int(node.info("keyspace").get("db0", "keys=0").partition(",")[0].removeprefix("keys="))


def full_syncs(primary: Member) -> int:
    return int(primary.info("stats")["sync_full"])


def test_the_replicas_of_source_and_target_take_over_after_a_move(deployment: Deployment) -> None:
    with deployment.load():
        deployment.begin_import()
        deployment.await_writes()
        deployment.finish_import()
    for shard in (deployment.target, deployment.source):
        catch_up(shard)
        assert shard.replica.call("DBSIZE") == shard.primary.call("DBSIZE")
        deployment.promote(shard)
    deployment.check(owner=deployment.target)


def test_a_move_survives_a_full_sync_and_a_restart_of_replicas(deployment: Deployment) -> None:
    with deployment.load():
        deployment.begin_import()
        sync_anew(deployment.target)
        deployment.finish_import()
    for shard in (deployment.target, deployment.source):
        deployment.promote(shard, from_file=True)
    deployment.check(owner=deployment.target)


def test_a_canceled_import_leaves_no_key_on_the_replica(deployment: Deployment) -> None:
    with deployment.load():
        deployment.begin_import()
        assert deployment.target.primary.call("CLUSTER", "MIGRATION", "CANCEL", "ALL") == 1
    deployment.promote(deployment.target, from_file=True)
    deployment.check(owner=deployment.source)


@pytest.mark.parametrize("mishap", ["none", "full sync", "restart"])
def test_a_replica_that_takes_over_during_an_import_keeps_none_of_its_keys(
    deployment: Deployment, mishap: str
) -> None:
    target = deployment.target
    with deployment.load():
        deployment.begin_import()
        if mishap == "full sync":
            sync_anew(target)
    catch_up(target)
    assert stored_keys(target.replica) > target.replica.call("DBSIZE")
    deployment.promote(target, from_file=mishap == "restart")
    deployment.check(owner=deployment.source)
    # Keys that were only out of sight would come back with a restart, as slots being imported.
    held = target.primary.call("DBSIZE")
    target.primary.stop()
    target.primary.start()
    assert target.primary.call("DBSIZE") == held
    assert b"-<-" not in target.primary.call("CLUSTER", "NODES")


# pyredis as the source or the target. Each primary has a replica of the other kind.


@pytest.fixture(params=["from pyredis to Redis", "from Redis to pyredis"])
def mixed(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Deployment]:
    programs = [local.PYREDIS, (redis_server("8.8.0"),)]
    if request.param == "from Redis to pyredis":
        programs.reverse()
    shards = [programs, programs[::-1], programs]
    with local.LocalCluster(shards, directives=DIRECTIVES, folder=tmp_path) as cluster:
        yield Deployment(cluster)


def write_all_types(node: Member) -> list[str]:
    """Write small and large values with deadlines to a slot of ``MOVED``. Return their keys."""
    keys = []
    for size in (3, 700):  # Redis sends up to 512 elements with RESTORE.
        once, twice = range(size), [number // 2 for number in range(2 * size)]
        items, members, fields, scores, stream = (f"{{b}}{size}:{name}" for name in "lshzx")
        node.call("RPUSH", items, *once)
        node.call("SADD", members, *once)
        node.call("HSET", fields, *twice)
        node.call("HEXPIRE", fields, 900, "FIELDS", 1, 1)
        node.call("ZADD", scores, *twice, "-inf", "low")
        for number in once:
            node.call("XADD", stream, "*", "n", number)
        node.call("XGROUP", "CREATE", stream, "group", 0)
        keys += [items, members, fields, scores, stream]
    for key in keys:
        node.call("EXPIRE", key, 900)
    return keys


def write_random_collections(node: Member) -> list[str]:
    """Write collections of awkward elements, with sizes around the limits. Return their keys."""
    rng = Random(1)
    numbers = [b"%d" % number for number in (*range(-300, 300), 2**63 - 1, -(2**63))]
    words = [b"", b"007", b"-0", b"1.0", b"\r\n*", b"\0\xff", b"x" * 64, *numbers]
    scores = ["inf", "-inf", "0.1", "5e-324", "1e308", "9007199254740993", "1", "1"]
    keys = []
    for number in range(30):
        pool = rng.choice([numbers, words, [b"x" * 65, *words]])
        size = rng.choice([1, 2, 9, 64, 65, 128, 129, 512, 513])
        elements = rng.sample(pool[: size + 3], size)
        items, members, fields, ranks = (f"{{b}}random {number}:{name}" for name in "lshz")
        node.call("RPUSH", items, *rng.choices(elements, k=size))
        node.call("SADD", members, *elements)
        node.call("HSET", fields, *chain(*zip(elements, reversed(elements), strict=True)))
        for field in elements[: rng.randrange(3)]:
            node.call("HPEXPIRE", fields, rng.randrange(10**6, 10**9), "FIELDS", 1, field)
        # Redis, too, can drop the sign of -0 when it moves more than 512 elements.
        possible = [*scores, "-0"] if size <= 512 else scores
        node.call("ZADD", ranks, *chain(*((rng.choice(possible), each) for each in elements)))
        keys += [items, members, fields, ranks]
    for key in rng.sample(keys, len(keys) // 2):
        node.call("PEXPIRE", key, rng.randrange(10**6, 10**9))
    return keys


def contents(node: Member, keys: list[str]) -> dict[str, list[object]]:
    """Return all that a client can find out about each key."""
    node.call("READONLY")
    return {key: details(node, key) for key in keys}


def details(node: Member, key: str) -> list[object]:
    kind, encoding = node.call("TYPE", key), node.call("OBJECT", "ENCODING", key)
    if encoding == b"btree":  # what Redis 8.12 says, and so pyredis
        encoding = b"skiplist"
    found = [kind, encoding, node.call("DEBUG", "DIGEST-VALUE", key), node.call("PEXPIRETIME", key)]
    if kind == "hash":
        fields = sorted(node.call("HKEYS", key))
        found.append(node.call("HPEXPIRETIME", key, "FIELDS", len(fields), *fields))
    if encoding in (b"listpack", b"intset") and kind in ("hash", "set"):
        found.append(node.call("HKEYS" if kind == "hash" else "SMEMBERS", key))  # for the order
    return found


def test_slots_move_between_the_two_kinds_under_load(mixed: Deployment) -> None:
    source, target = mixed.source, mixed.target
    keys = write_all_types(source.primary) + write_random_collections(source.primary)
    before = contents(source.primary, keys)
    source.primary.call("CONFIG", "SET", "rdb-key-save-delay", 5000)
    with mixed.load():
        target.primary.call("CLUSTER", "MIGRATION", "IMPORT", MOVED[0], MOVED[-1])
        mixed.await_state("completed")
    giver = source.primary
    wait_until(lambda: stored_keys(giver) == giver.call("DBSIZE"), LIMIT_S, "the source trims")
    for shard in (target, source):
        catch_up(shard)
        assert full_syncs(shard.primary) == 1
    assert contents(target.primary, keys) == contents(target.replica, keys) == before
    target.primary.call("DEL", *keys)
    for shard in (target, source):
        mixed.promote(shard)
    mixed.check(owner=target)
    assert stored_keys(source.primary) == source.primary.call("DBSIZE")


def test_a_move_uses_tls_needs_no_user_and_can_be_canceled(
    mixed: Deployment, tmp_path: Path
) -> None:
    source, target = mixed.source.primary, mixed.target.primary
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    authority.issue_cert(HOST).private_key_and_cert_chain_pem.write_to_path(tmp_path / "node.pem")
    files = {"ca-cert": "ca.pem", "cert": "node.pem", "key": "node.pem"}
    tls = [word for name, file in files.items() for word in (f"tls-{name}-file", tmp_path / file)]
    tls_port = free_cluster_port()
    source.call("CONFIG", "SET", *map(str, tls), "tls-port", tls_port, "rdb-key-save-delay", 10**5)
    target.call("CONFIG", "SET", *map(str, tls), "tls-replication", "yes")
    source.call("ACL", "SETUSER", "default", "-cluster|syncslots")
    before = stored_keys(target)
    view = tmp_path / target.name / "nodes.conf"
    wait_until(lambda: f"tls-port={tls_port}" in view.read_text(), LIMIT_S, "the port is known")

    target.call("CLUSTER", "MIGRATION", "IMPORT", MOVED[0], MOVED[-1])
    wait_until(lambda: stored_keys(mixed.target.replica) > before, LIMIT_S, "keys arrive")
    assert source.call("CLIENT", "LIST").count(f"laddr={HOST}:{tls_port} ".encode()) == 2
    assert target.call("CLUSTER", "MIGRATION", "CANCEL", "ALL") == 1
    wait_until(lambda: stored_keys(mixed.target.replica) == before, LIMIT_S, "they are trimmed")
    mixed.check(owner=mixed.source)

    source.call("CONFIG", "SET", "rdb-key-save-delay", 0)
    target.call("CLUSTER", "MIGRATION", "IMPORT", MOVED[0], MOVED[-1])
    mixed.await_state("completed")
    mixed.check(owner=mixed.target)
