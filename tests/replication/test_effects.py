"""A write on the primary has the same effect on every replica."""

from tests.replication.helpers import (
    chain,
    fill,
)
from tests.support.group import Group

# Time to live


def test_replica_hides_expired_keys_without_deleting_them() -> None:
    group = Group()
    primary, replica = group.pair()
    primary("SET", "a", "1", "PX", 1000)
    primary("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    group.wait(2000)
    assert replica("GET", "a") is None
    assert replica("EXISTS", "a") == 0
    assert replica("TTL", "a") == -2
    assert replica("KEYS", "*") == []
    assert replica("SCAN", 0)[1] == []
    assert replica("TYPE", "a") == b"none"
    assert replica("DBSIZE") == 1
    assert primary("GET", "a") is None
    assert replica("DBSIZE") == 0


def test_stream_is_applied_to_keys_that_have_expired_on_the_replica() -> None:
    group = Group()
    primary, replica = group.pair()
    primary("SET", "a", "1", "PX", 1000)
    primary("RPUSH", "l", "1")
    primary("PEXPIRE", "l", 1000)
    replica.clock.advance(5000)
    assert replica("GET", "a") is None
    primary("APPEND", "a", "2")
    primary("RPUSH", "l", "2")
    assert primary("GET", "a") == b"12"
    assert replica.digest() == primary.digest()
    primary("PERSIST", "a")
    assert replica("GET", "a") == b"12"


# Identical effects on all nodes


def test_digests_are_equal_after_any_writes() -> None:
    group = Group()
    top, middle, bottom = chain(group)
    fill(top)
    top("SPOP", "set", 5)
    top("SRANDMEMBER", "set", 5)
    top("EVAL", "for i = 1, 9 do redis.call('sadd', 's', math.random(100)) end", 0)
    top("EVAL", "redis.call('select', 5) redis.call('set', 'a', redis.call('time')[1])", 0)
    top("FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function() "
        "return redis.call('incrbyfloat', 'x', '0.1') end)")  # fmt: skip
    for _ in range(10):
        top("FCALL", "f", 0)
        top("HINCRBYFLOAT", "hash", "pi", "0.3")
    top("XADD", "stream", "MAXLEN", "~", 5, "*", "a", 1)
    top("XGROUP", "CREATE", "stream", "g", "0")
    top("XREADGROUP", "GROUP", "g", "c", "COUNT", 3, "STREAMS", "stream", ">")
    group.wait(1000)
    top("XAUTOCLAIM", "stream", "g", "d", 0, "0", "COUNT", 1)
    top("MULTI")
    top("SELECT", 7)
    top("SET", "in7", "1")
    top("SELECT", 8)
    top("EXPIRE", "in7", 100)
    top("SET", "in8", "1", "EX", 1)
    top("EXEC")
    waiting = top.connect()
    waiting.send("BLMOVE", "l1", "l2", "LEFT", "RIGHT", 0)
    top("SELECT", 0)
    top("RPUSH", "l1", "x", "y")
    top("MOVE", "l1", 4)
    top("SWAPDB", 0, 6)
    top("COPY", "x", "y", "DB", 2)
    top("SORT", "list", "ALPHA", "STORE", "sorted")
    top("GETEX", "string:1", "EX", 5)
    top("RESTORE", "r", 100, top("DUMP", "hash") or b"")
    top("PFADD", "hll", *range(50))
    top("SETBIT", "bits", 1000, 1)
    top("GEOADD", "geo", 13.3, 38.1, "p")
    group.wait(3000)
    group.wait_for_links()
    assert top.digest() == middle.digest() == bottom.digest()
    assert middle("FUNCTION", "LIST") == top("FUNCTION", "LIST")


def test_flushes_and_functions_are_replicated() -> None:
    group = Group()
    top, middle, bottom = chain(group)
    fill(top)
    code = "#!lua name=l\nredis.register_function('f', function() return 1 end)"
    top("FUNCTION", "LOAD", code)
    assert bottom("FCALL_RO", "f", 0).startswith(b"READONLY ")
    top("FLUSHDB")
    assert middle.digest() == bottom.digest() == top.digest()
    top("FLUSHALL", "ASYNC")
    top("FUNCTION", "DELETE", "l")
    assert middle("FUNCTION", "LIST") == bottom("FUNCTION", "LIST") == []
    assert middle.digest() == bottom.digest() == top.digest() == b"0" * 40


def test_messages_reach_subscribers_of_replicas() -> None:
    group = Group()
    top, middle, bottom = chain(group)
    subscriber = bottom.connect()
    subscriber.send("SUBSCRIBE", "news")
    subscriber.replies()
    assert top("PUBLISH", "news", "hello") == 0
    assert subscriber.replies() == [[b"message", b"news", b"hello"]]
    middle("PUBLISH", "news", "local")
    assert subscriber.replies() == [], "a message published on a replica is not propagated"
