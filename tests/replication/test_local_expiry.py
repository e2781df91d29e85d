"""Keys with a TTL that clients have created on a writable replica."""

from tests.support.group import Group, Member


def writable_pair(group: Group) -> tuple[Member, Member]:
    """Return a primary without active expiry, and a writable replica."""
    primary, replica = group.pair()
    primary("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    replica("CONFIG", "SET", "replica-read-only", "no")
    return primary, replica


def tracked(replica: Member) -> int:
    return int(replica.info("stats")["slave_expires_tracked_keys"])


def test_replica_expires_local_keys_but_not_replicated_keys() -> None:
    group = Group()
    primary, replica = writable_pair(group)
    primary("SET", "theirs", "1", "PX", 1000)
    replica("SET", "own", "1", "PX", 1000)
    replica("SELECT", 3)
    replica("SET", "own", "1", "EX", 5)
    replica("SELECT", 0)
    assert tracked(replica) == 2
    group.wait(2000)
    assert replica("DBSIZE") == 1, "only the primary deletes a replicated key"
    group.wait(4000)
    assert replica.info("keyspace").keys() == {"db0"}
    assert tracked(replica) == 0


def test_later_write_from_the_primary_overrides_a_local_ttl() -> None:
    group = Group()
    primary, replica = writable_pair(group)
    for key in ("over", "longer", "gone"):
        replica("SET", key, "1", "PX", 1000)
    primary("SET", "over", "2")
    primary("SET", "longer", "2", "PX", 5000)
    primary("SET", "gone", "2")
    primary("DEL", "gone")
    group.wait(2000)
    assert replica("MGET", "over", "longer", "gone") == [b"2", b"2", None]
    assert replica.engine.ks.expired == 0


def test_local_write_to_an_expired_key_creates_a_new_key() -> None:
    group = Group()
    primary, replica = writable_pair(group)
    primary("SET", "a", "5", "PX", 1000)
    group.wait(2000)
    assert replica("INCR", "a") == 1
    assert replica("TTL", "a") == -1


def test_writes_delete_expired_keys_and_reads_do_not() -> None:
    group = Group()
    primary, replica = group.pair(replica_read_only="no")
    primary("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    primary("MSET", "a", 1, "b", 1)
    for key in "ab":
        primary("PEXPIRE", key, 10)
    group.wait(100)
    assert replica("GET", "a") is None
    assert replica("DBSIZE") == 2
    assert replica("PERSIST", "a") == 0
    assert replica("EXPIRE", "b", 100) == 0
    assert replica("DBSIZE") == 0
    assert replica.info("stats")["expired_keys"] == "2"
    assert primary("DBSIZE") == 2


def test_read_only_replicas_and_primaries_track_no_local_keys() -> None:
    group = Group()
    primary, replica = writable_pair(group)
    replica("SET", "own", "1", "EX", 5)
    replica("CONFIG", "SET", "replica-read-only", "yes")
    primary("SET", "theirs", "1", "EX", 5)
    assert tracked(replica) == 1
    replica("REPLICAOF", "NO", "ONE")
    assert tracked(replica) == 0
    replica("SET", "more", "1", "EX", 5)
    assert tracked(replica) == 0
    group.wait(6000)
    assert replica("DBSIZE") == 0, "a primary expires all keys"


def test_full_sync_clears_the_tracked_local_keys() -> None:
    group = Group()
    _, replica = writable_pair(group)
    replica("SET", "own", "1", "EX", 5)
    replica.follow(group.add("other"))
    group.wait_for_links()
    assert tracked(replica) == 0


def test_write_pause_suspends_local_expiry() -> None:
    group = Group()
    _, replica = writable_pair(group)
    replica("SET", "own", "1", "PX", 1000)
    replica("CLIENT", "PAUSE", 5000, "WRITE")
    group.wait(3000)
    assert replica("DBSIZE") == 1
    group.wait(3000)
    assert replica("DBSIZE") == 0


def test_local_keys_of_all_databases_are_deleted_after_their_last_millisecond() -> None:
    group = Group()
    _, replica = writable_pair(group)
    for index in (3, 0):
        replica.client.pipeline(f"SELECT {index}", "SET a 1 PX 100", "SET b 1 PX 100")
    group.wait(100)
    assert replica.info("stats")["expired_keys"] == "0"
    group.wait(1)
    assert replica.info("keyspace") == {}


def test_keys_that_the_primary_has_changed_do_not_keep_others_from_expiring() -> None:
    group = Group()
    primary, replica = writable_pair(group)
    replica.client.pipeline("SET lasting 1 PX 10", "SET longer 1 PX 20", "SET own 1 PX 30")
    primary.client.pipeline("SET lasting 2", "SET longer 2 PX 5000")
    group.wait(100)
    assert replica("DBSIZE") == 2
