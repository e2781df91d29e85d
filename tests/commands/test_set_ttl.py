"""TTLs of set members: what expired members look like, and how TTLs are stored and copied.

The replies for members that have not expired are compared with a recording of Redis 8.12.
"""

from random import Random

import pytest

from tests.commands.propagation import Pair
from tests.support import EngineClient, ReplyError, new_client
from tests.support.group import Group
from tests.support.observe import Observer

LATE_MS = 4_102_444_800_000
# What Redis 8.12.2 dumps of a set with 7, a and a third member that has no TTL.
SMALL = bytes.fromhex(
    "2200d8c32cbb030000252500000006000701f400d8c32cbb03000009816102f405d8c32cbb0300000981630200"
    "01ff1100f4a18f50bc4d868c"
)
LARGE = bytes.fromhex(
    "2300d8c32cbb0300000300c3094041016363e0340001636301c0070601611100538bb94214e9dbab"
)
PERSISTED = bytes.fromhex(
    "220000000000000000151500000006008163020001816102000107010001ff11001a26da45b7ea0e02"
)


@pytest.fixture
def partly_expired(client: EngineClient) -> EngineClient:
    """In the set `s`, `a` and `b` have expired and `c` has not. The set `t` has `a` and `c`."""
    client("SADDEX", "s", "PX", 10, "MEMBERS", 2, "a", "b")
    client("SADDEX", "s", "EX", 10, "MEMBERS", 1, "c")
    client("SADD", "t", "a", "c")
    client.clock.advance(11)
    return client


READS = {
    "SISMEMBER s a": 0,
    "SMISMEMBER s a c": [0, 1],
    "SRANDMEMBER s 5": [b"c"],
    "SMEMBERS s": [b"c"],
    "SSCAN s 0": [b"0", [b"c"]],
    "SINTER t s": [b"c"],
    "SINTERCARD 2 s t": 1,
    "SUNION s": [b"c"],
    "SUNIONCARD 2 s t": 2,
    "SUNIONCARD 1 s APPROX": 1,
    "SDIFF t s": [b"a"],
    "SDIFFCARD 2 s t": 0,
    "SORT_RO s ALPHA": [b"c"],
    "STTL s MEMBERS 2 a c": [-2, 10],
}
WRITES = {
    "SADD s a": 1,
    "SADDEX s MNX MEMBERS 1 a": 1,
    "SADDEX s MXX MEMBERS 1 a": 0,
    "SMOVE s t a": 0,
    "SMOVE t s a": 1,
    "SPOP s": b"c",
    "SPOP s 2": [b"c"],
    "SINTERSTORE d s t": 1,
    "SUNIONSTORE d s": 1,
    "SDIFFSTORE d t s": 1,
    "SORT s ALPHA STORE d": 1,
}


@pytest.mark.parametrize("line", READS)
@pytest.mark.parametrize("may_expire", [True, False])
def test_reads_skip_expired_members(
    partly_expired: EngineClient, line: str, may_expire: bool
) -> None:
    client = partly_expired
    client.engine.ks.may_expire = may_expire
    assert client(*line.split()) == READS[line]
    assert may_expire or client("SCARD", "s") == 3


@pytest.mark.parametrize("line", WRITES)
def test_writes_delete_expired_members_first(partly_expired: EngineClient, line: str) -> None:
    observer = Observer(partly_expired)
    assert partly_expired(*line.split()) == WRITES[line]
    assert observer.events()[0] == "0:s sexpired"
    assert next(each for each in observer.propagated() if each != "0:MULTI") == "0:SREM s a"


@pytest.mark.parametrize("line", ["SEXPIRE s 5 MEMBERS 1 a", "SPERSIST s MEMBERS 1 a"])
def test_the_ttl_of_an_expired_member_cannot_change(
    partly_expired: EngineClient, line: str
) -> None:
    observer = Observer(partly_expired)
    assert partly_expired(*line.split()) == [-2]
    assert (observer.events(), observer.propagated()) == ([], [])


@pytest.mark.parametrize("line", [line for line in WRITES if "SPOP" not in line])
def test_a_writable_replica_keeps_the_members_that_it_does_not_write(
    partly_expired: EngineClient, line: str
) -> None:
    """The primary may have extended their TTLs, with a command that is still on its way."""
    client, ks = partly_expired, partly_expired.engine.ks
    ks.may_expire = False
    assert client(*line.split()) == WRITES[line]
    ks.ignore_expiry = True
    assert client("SPERSIST", "s", "MEMBERS", 1, "b") == [1]


@pytest.mark.parametrize(
    ("line", "events"),
    [
        ("SISMEMBER s m", ["0:s del"]),
        ("SMOVE s d m", ["0:s del"]),
        ("SRANDMEMBER s", ["0:s sexpired", "0:s del"]),
    ],
)
def test_the_events_of_the_last_member_are_those_of_redis(
    client: EngineClient, line: str, events: list[str]
) -> None:
    client("SADDEX", "s", "PX", 10, "MEMBERS", 1, "m")
    client.clock.advance(11)
    assert Observer(client).after(*line.split()) == (events, ["0:SREM s m"])


def test_members_expire_without_being_accessed(partly_expired: EngineClient) -> None:
    client = partly_expired
    observer = Observer(client)
    client.tick()
    client.engine.cron()
    assert observer.propagated() == ["0:SREM s a", "0:SREM s b"]
    client.tick(10_000)
    client.engine.cron()
    assert observer.events() == ["0:s sexpired", "0:s sexpired", "0:s del"]
    assert b"expired_subkeys:3" in client("INFO", "stats")


@pytest.mark.parametrize(
    "line",
    [
        *("SMOVE s d m", "SUNIONSTORE d s", "SINTERSTORE d s s", "SDIFFSTORE d s none"),
        *("COPY s d", "RENAME s d"),
    ],
)
def test_a_member_still_expires_in_another_key(client: EngineClient, line: str) -> None:
    client("SADDEX", "s", "EX", 1, "MEMBERS", 1, "m")
    client(*line.split())
    assert client("STTL", "d", "MEMBERS", 1, "m") == [1]
    client.tick(1200)
    client.engine.cron()
    assert client("DBSIZE") == 0


@pytest.mark.parametrize(("payload", "third"), [(SMALL, "c"), (LARGE, "c" * 65)])
def test_the_payloads_of_redis_are_read(client: EngineClient, payload: bytes, third: str) -> None:
    assert client("RESTORE", "s", 0, payload) == b"OK"
    assert client("RESTORE", "t", 0, client("DUMP", "s")) == b"OK"
    for key in "st":
        times = client("SPEXPIRETIME", key, "MEMBERS", 3, 7, "a", third)
        assert times == [LATE_MS, LATE_MS + 5, -1]
    assert client("DUMP", "s")[0] == payload[0]


@pytest.mark.parametrize("payload", [SMALL, LARGE], ids=["small", "large"])
@pytest.mark.parametrize("version", [9, 10, 12])
def test_a_snapshot_keeps_the_ttls(payload: bytes, version: int) -> None:
    server = Group().add("server", rdb_version=version)
    server("RESTORE", "s", 0, payload)
    server.restart()
    assert server("SPEXPIRETIME", "s", "MEMBERS", 2, 7, "a") == [LATE_MS, LATE_MS + 5]
    assert b"subexpiry=1" in server("INFO", "keyspace")


def test_a_small_set_is_dumped_as_by_redis(client: EngineClient) -> None:
    client("RESTORE", "s", 0, SMALL)
    assert client("DUMP", "s") == SMALL


def test_a_set_whose_ttls_are_gone_is_readable_by_older_servers(client: EngineClient) -> None:
    client("RESTORE", "s", 0, PERSISTED)
    client("SADD", "plain", *client("SMEMBERS", "s"))
    assert client("DUMP", "s") == client("DUMP", "plain")


def test_sorted_set_algebra_refuses_members_with_ttls(client: EngineClient) -> None:
    client("SADDEX", "s", "EX", 1, "MEMBERS", 1, "m")
    assert isinstance(client("ZUNION", 1, "s"), ReplyError)
    client("SPERSIST", "s", "MEMBERS", 1, "m")
    assert client("ZUNION", 1, "s") == [b"m"]


def test_a_set_with_ttls_is_not_packed() -> None:
    client = new_client()
    for number in range(3000):
        client("SADDEX", number, "EX", 100, "MEMBERS", 1, "m")
    client.tick(5000)
    assert [client("STTL", number, "MEMBERS", 1, "m") for number in (0, 2999)] == [[95], [95]]


RANDOM_WRITES = """SADD K M M; SREM K M; SADDEX K PX T MEMBERS 2 M M; SADDEX K KEEPTTL MEMBERS 1 M;
    SADDEX K MNX PX T MEMBERS 1 M; SADDEX K MXX MEMBERS 1 M; SPEXPIRE K T GT MEMBERS 2 M M;
    SPERSIST K MEMBERS 2 M M; SMOVE K K M; SPOP K; SINTERSTORE K K K; SUNIONSTORE K K K;
    SDIFFSTORE K K K; SORT K ALPHA STORE list; SISMEMBER K M; SRANDMEMBER K; COPY K K REPLACE"""


@pytest.mark.parametrize("seed", range(3))
def test_a_replica_stays_equal_while_members_expire(seed: int) -> None:
    rng, pair = Random(seed), Pair()
    pools = {"K": "st", "M": "abc12", "T": "0259"}
    for _ in range(400):
        words = rng.choice(RANDOM_WRITES.split(";")).split()
        pair.run(*(rng.choice(pools[word]) if word in pools else word for word in words))
        pair.primary.engine.ks.dbs[0]._check()
        pair.primary.clock.advance(rng.randrange(3))
