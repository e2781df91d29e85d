"""The fast path of the slot check, compared with the full check.

Two nodes receive the same requests. One has no fast path, so it checks every request in full. Both
must give the same replies and hold the same data, however the slots change meanwhile.
"""

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyredis.cluster.server.admission import Admission
from pyredis.cluster.server.routes import Routes
from pyredis.data.keyspace.digest import data_digest
from pyredis.protocol.resp import encode_command
from tests.support.cluster_node import ONE, OTHER, TWO, start


class NoRoutes(Routes):
    """A fast path that accepts nothing."""

    def passes(self, entry: Any, argv: Any) -> bool:
        return False


class FullCheck(Admission):
    """A slot check without the fast path, so that every request is checked in full."""

    def update(self) -> None:
        self._routes = self._read_routes = NoRoutes(0)


KEYS = ("a", "{a}1", "{a}{b}", "b", "c{a}", "}{a}", "{}", "{}a", "{b", "foo", "{a}\r\n{a}")
key = st.sampled_from(KEYS)
slot = st.sampled_from((ONE, ONE, TWO))
several = st.lists(key, min_size=1, max_size=3)


def words(*parts: Any) -> st.SearchStrategy[tuple[Any, ...]]:
    """Return a Hypothesis strategy for requests made of these words, constant or generated.

    A generated list contributes several words.
    """
    chosen = [part if isinstance(part, st.SearchStrategy) else st.just(part) for part in parts]
    return st.tuples(*chosen).map(
        lambda found: tuple(
            word for each in found for word in (each if isinstance(each, list) else [each])
        )
    )


plain = st.one_of(
    words("SET", key, "1"),
    words("get", key),
    words("Get", key),
    words("INCR", key),
    words("EXPIRE", key, "100"),
    words("MGET", several),
    words("DEL", several),
    words("MSET", key, "1", key, "2"),
    words("RENAME", key, key),
    words("BITOP", "NOT", key, key),
    words("ZUNION", "2", key, key),
    words("LPUSH", "list{a}", "x"),
    words("BLPOP", "list{a}", key, "1"),
    words("EVAL", "return redis.call('GET', ARGV[1])", "1", key, key),
    words("EVAL", "return redis.call('INCR', KEYS[1])", "1", key),
    words("EVAL", "redis.call('ZUNION', 1, ARGV[1]); redis.call('SET', 5, 6)", "0", key),
    words("ZUNION", st.sampled_from(("1", "3", "-1", "2.5", "9" * 5000)), key, key),
    words("SPUBLISH", key, "x"),
    st.sampled_from((("PING",), ("DBSIZE",), ("SET",), ("SET", "a"), ("NOPE", "a"), ("GET",))),
)
MODES = """\
ASKING|ASKING|READONLY|READWRITE|MULTI|EXEC|EXEC|DISCARD|RESET|HELLO 3|CLIENT REPLY SKIP
CLIENT REPLY OFF|CLIENT REPLY ON|CLIENT TRACKING ON|CLIENT NO-TOUCH ON"""
modes = st.sampled_from([tuple(line.split()) for line in MODES.replace("\n", "|").split("|")])
changes = st.one_of(
    words("CLUSTER", "SETSLOT", slot, "MIGRATING", OTHER),
    words("CLUSTER", "SETSLOT", slot, "IMPORTING", OTHER),
    words("CLUSTER", "SETSLOT", slot, "NODE", OTHER),
    words("CLUSTER", "SETSLOT", slot, "STABLE"),
    words("CLUSTER", "DELSLOTS", slot),
    words("CLUSTER", "ADDSLOTS", slot),
    st.tuples(
        st.just("CONFIG"),
        st.just("SET"),
        st.sampled_from(("cluster-require-full-coverage", "cluster-allow-reads-when-down")),
        st.sampled_from(("yes", "no")),
    ),
)
inputs = st.lists(
    st.one_of(
        st.lists(st.one_of(plain, plain, plain, modes, changes), min_size=1, max_size=12),
        st.tuples(plain, st.integers(1, 9)).map(lambda found: [found[0]] * found[1]),
        st.lists(words("SET", key, "1"), min_size=4, max_size=9),
        st.lists(words("MGET", key, key), min_size=4, max_size=9),
    ),
    max_size=12,
)


@pytest.mark.slow
@settings(max_examples=60, deadline=None)
@given(is_replica=st.booleans(), is_watched=st.booleans(), batches=inputs)
def test_the_fast_path_and_the_full_check_give_the_same_replies_and_data(
    is_replica: bool, is_watched: bool, batches: list[list[tuple[Any, ...]]]
) -> None:
    fast, slow = start(is_replica), start(is_replica)
    monitors = [each.another() for each in (fast, slow)]
    if is_watched:
        for each in monitors:
            each("MONITOR")
    service = slow.node.service
    service.admission.__class__ = FullCheck
    service.admission.update()
    for requests in batches:
        data = b"".join(
            encode_command([str(word).encode() for word in request]) for request in requests
        )
        assert fast.raw(data) == slow.raw(data), requests
        assert monitors[0].take() == monitors[1].take()
        assert data_digest(fast.engine.ks.dbs) == data_digest(slow.engine.ks.dbs)
    for name, entry in ((each.spec.name, each) for each in fast.engine.table.served()):
        other = slow.engine.table.entries[name]
        assert (entry.calls, entry.failed, entry.rejected) == (
            other.calls,
            other.failed,
            other.rejected,
        ), name


@pytest.mark.parametrize("is_replica", [False, True])
def test_served_requests_skip_the_full_check(
    is_replica: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    client = start(is_replica)
    if is_replica:
        client("READONLY")
    for request in (("GET", "a"), ("MGET", "a"), ("PING",)):
        client(*request)  # the hot path knows only commands that have run
    checked: list[list[bytes]] = []
    admission = client.node.service.admission
    monkeypatch.setattr(admission, "_check_command", lambda *args: checked.append(args[-1]))
    alike = encode_command((b"GET", b"foo")) * 20
    mixed = encode_command((b"GET", b"a")) + encode_command((b"MGET", b"{a}1", b"{a}2"))
    assert client.raw(alike + mixed + encode_command((b"PING",))).count(b"$-1") == 23
    assert not checked
    client.raw(encode_command((b"MGET", b"a", b"b")))
    assert len(checked) == 1


def test_a_change_within_a_pipeline_takes_effect_at_once() -> None:
    client = start()
    cluster = client.node.service.cluster
    cluster.migrating[ONE] = cluster.nodes[OTHER]
    cluster.routing_changed()
    mixed = [(b"GET", b"a"), (b"PUBLISH", b"x", b"y"), (b"GET", b"a"), (b"GET", b"foo")]
    replies = client.raw(b"".join(map(encode_command, mixed)))
    assert replies == b"$-1\r\n:0\r\n-ASK %d 10.0.0.2:7001\r\n$-1\r\n" % ONE


@pytest.mark.parametrize("count", [1, 8])
def test_a_hash_tag_after_a_line_break_is_not_mistaken_for_another_key(count: int) -> None:
    client = start()
    client("MGET", "a")
    replies = client.raw(encode_command((b"MGET", b"{a}\r\n{a}", b"b")) * count)
    assert replies.count(b"-CROSSSLOT") == count
