"""Client-side caching: invalidation messages for tracked keys and for prefixes.

Most tests run several clients against both redis-server and pyredis. A ``Peer`` is one client of
each.
"""

from collections.abc import Callable, Iterator
from typing import Any

import pytest
import redis
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from redis.cache import CacheConfig

from pyredis.engine.sessions.tracking import EFFORT_KEYS
from pyredis.protocol.client.info import parse_info
from tests.support import EngineClient, Push, PyredisProcess, RedisProcess, WireClient, new_client
from tests.support.steps import at_most_lines

NewPeer = Callable[..., "Peer"]


class Peer:
    """A pair of clients, one of redis-server and one of pyredis, that send the same commands.

    A ``Peer`` among a command's arguments is replaced by its client ID.
    """

    def __init__(self, real: WireClient, ours: EngineClient, protocol: int = 3) -> None:
        self.real, self.ours = real, ours
        self.number = real("CLIENT", "ID"), ours("CLIENT", "ID")
        self.read: list[Any] = []  # the replies of redis-server
        self.hello(protocol)

    def hello(self, protocol: int) -> None:
        """Select the protocol, ignoring the replies, whose versions differ."""
        self.real("HELLO", protocol)
        self.ours("HELLO", protocol)

    def run(self, *args: Any) -> Peer:
        """Send a command or a line of words, and wait for the reply."""
        self.send(*args)
        self.read.append(self.real.read())
        while isinstance(self.read[-1], Push):
            self.read.append(self.real.read())
        return self

    def send(self, *args: Any) -> None:
        """Send a command, or a line of words."""
        if len(args) == 1:
            args = tuple(args[0].split())
        for side, send in enumerate((self.real.send, self.ours.send)):
            send(*(arg.number[side] if isinstance(arg, Peer) else arg for arg in args))

    def received(self) -> list[Any]:
        """Return everything received since the last call, asserting that both servers agree."""
        self.real.send("PING", "end")
        self.ours.send("PING", "end")
        while self.read[-1:] not in ([b"end"], [[b"pong", b"end"]]):
            self.read.append(self.real.read())
        real, self.read = self.read[:-1], []
        ours = self.ours.replies()[:-1]
        self.ours.engine.tracking._check()
        assert shape(ours) == shape(real)
        return ours

    def invalidated(self) -> list[Any]:
        """Return the invalidated keys: a list for each message, or None for all keys."""
        messages = self.received()
        keys = [each[1] for each in messages if isinstance(each, Push) and each[0] == b"invalidate"]
        return keys + [each[2] for each in messages if isinstance(each, list) and len(each) == 3]


def shape(messages: list[Any]) -> list[Any]:
    """Return replies with their types, without client IDs, which differ."""
    broken = b"tracking-redir-broken"
    return [
        (type(each), broken if isinstance(each, list) and broken in each else each)
        for each in messages
    ]


@pytest.fixture
def peer(real_redis: RedisProcess) -> Iterator[NewPeer]:
    """A factory for pairs of clients, one of an empty redis-server and one of an empty pyredis."""
    first, clients = new_client(), [real_redis.client()]
    clients[0]("FLUSHALL")

    def make(protocol: int = 3) -> Peer:
        clients.append(real_redis.client())
        return Peer(clients[-1], first.another(), protocol)

    yield make
    for client in clients:
        client.close()


# Tracked keys


def test_reader_is_invalidated_once(peer: NewPeer) -> None:
    reader, writer = peer().run("CLIENT TRACKING ON"), peer()
    reader.run("MGET a b")
    writer.run("SET a 1").run("SET a 2").run("SET c 1")
    assert reader.invalidated() == [[b"a"]]
    reader.run("GET a")
    writer.run("MSET b 1 a 1")
    assert reader.invalidated() == [[b"b"], [b"a"]]
    assert writer.invalidated() == []


@pytest.mark.parametrize("end", ["CLIENT TRACKING OFF", "RESET"])
@pytest.mark.parametrize("meanwhile", ["PING", "SET b 1", "DEL a", "FLUSHALL"])
def test_keys_read_before_tracking_was_restarted_match_redis(
    peer: NewPeer, end: str, meanwhile: str
) -> None:
    reader, writer = peer().run("CLIENT TRACKING ON"), peer()
    writer.run("MSET a 1 b 1")
    reader.run("MGET a b").run(end)
    reader.received()
    reader.hello(3)
    writer.run(meanwhile)
    reader.run("CLIENT TRACKING ON")
    writer.run("MSET a 2 b 2")
    assert (
        reader.invalidated()
        == {
            "PING": [[b"a"], [b"b"]],
            "SET b 1": [[b"a"]],
            "DEL a": [[b"b"]],
            "FLUSHALL": [],
        }[meanwhile]
    )


def test_table_is_emptied_when_all_readers_disconnect(client: EngineClient) -> None:
    one, other = client.another(), client.another()
    for each in (one, other):
        each("CLIENT", "TRACKING", "ON")
        each("GET", "a")
        each("CLIENT", "TRACKING", "OFF")
    tracking, ks = client.engine.tracking, client.engine.ks
    client.engine.disconnect(one.session)
    assert (len(tracking.keys), ks.observed) == (1, True)
    client.engine.disconnect(other.session)
    assert (len(tracking.keys), ks.observed) == (0, False)


def test_invalidation_of_own_write_follows_the_reply(peer: NewPeer) -> None:
    one = peer().run("CLIENT TRACKING ON").run("MGET a b").run("SET a 1")
    assert one.received()[2:] == [b"OK", [b"invalidate", [b"a"]]]
    one.run("MGET a b").run("MULTI").run("SET a 1").run("GET a").run("DEL a").run("EXEC")
    messages = one.received()
    assert messages[-3:] == [[b"OK", b"1", 1], *[[b"invalidate", [b"a"]]] * 2]


@pytest.mark.parametrize(
    "line",
    [
        *("APPEND k x", "DEL k", "EXPIRE k 100", "PERSIST k", "RENAME k l", "RENAME l k"),
        *("SETEX k 100 v", "SETRANGE k 0 y", "GETDEL k", "GETEX k PX 100000", "GETEX k"),
        *("COPY l k REPLACE", "MOVE k 1", "LPUSH list x", "LPOP list", "LTRIM list 0 -1"),
        *("RPOPLPUSH list k2", "SADD k2 x", "SORT list STORE k", "FLUSHDB", "FLUSHALL"),
        *("SET k v NX", "MSETNX k v", "EXPIRE nosuch 1", "GETSET k v", "EXPIRE k -1", "TOUCH k"),
    ],
)
@pytest.mark.parametrize("bcast", [False, True])
def test_commands_that_invalidate_match_redis(peer: NewPeer, line: str, bcast: bool) -> None:
    reader, writer = peer(), peer()
    writer.run("MSET k value l value").run("RPUSH list a b c")
    reader.run("CLIENT TRACKING ON" + " BCAST" * bcast)
    reader.run("EXISTS k l k2 list nosuch")
    writer.run(line)
    reader.received()


@pytest.mark.parametrize(
    "line",
    [
        *("GET k", "LLEN k", "GETRANGE k 0 x", "TYPE k", "TTL k", "OBJECT ENCODING k", "STRLEN k"),
        *("SORT_RO k", "SORT k", "GETEX k", "WATCH k", "SINTERCARD 2 k l", "SINTERCARD x k l"),
        *(
            "LCS k l",
            "KEYS k",
            "BITCOUNT k",
            "BITFIELD k GET u8 0",
            "BITFIELD_RO k GET u8 0",
        ),
        *("ZDIFF 1 k", "GET", "SET k w GET", "COPY k m", "TOUCH k l"),
    ],
)
def test_commands_that_track_match_redis(peer: NewPeer, line: str) -> None:
    reader, writer = peer().run("SET k v").run("CLIENT TRACKING ON"), peer()
    reader.run(line)
    reader.received()
    writer.run("SET k new").run("SET l new")
    reader.received()


def test_databases_share_the_table(peer: NewPeer) -> None:
    reader, writer = peer().run("CLIENT TRACKING ON").run("GET k"), peer()
    writer.run("SELECT 1").run("SET k 1")
    assert reader.invalidated() == [[b"k"]]


def test_reads_in_a_transaction_are_tracked(peer: NewPeer) -> None:
    reader, writer = peer().run("CLIENT TRACKING ON"), peer()
    reader.run("MULTI").run("SET a 1").run("GET a").run("EXEC")
    writer.run("MULTI").run("SET a 2").run("SET b 2").run("EXEC")
    assert reader.invalidated() == [[b"a"]]


def test_served_blocked_clients_cause_invalidations(peer: NewPeer) -> None:
    reader, pusher, waiter = peer().run("CLIENT TRACKING ON"), peer(), peer()
    pusher.run("CLIENT TRACKING ON").run("LLEN l")
    reader.run("LLEN l")
    waiter.send("BLPOP l 0")
    pusher.run("LPUSH l x")
    assert waiter.received() == [[b"l", b"x"]]
    assert reader.invalidated() == pusher.invalidated() == [[b"l"]]


def test_expiry_invalidates_the_key(client: EngineClient) -> None:
    client("HELLO", 3)
    client("CLIENT", "TRACKING", "ON")
    for key in "abc":
        client("SET", key, "1", "PX", "10")
        client("GET", key)
    client.clock.advance(20)
    client.send("GET", "a")  # the read expires the key and tracks it again
    assert client.replies() == [None, [b"invalidate", [b"a"]]]
    client.engine.cron()
    assert sorted(client.replies()) == [[b"invalidate", [b"b"]], [b"invalidate", [b"c"]]]
    client.another()("SET", "a", "1")
    assert client.replies() == [[b"invalidate", [b"a"]]]


def test_noloop_suppresses_own_invalidations(peer: NewPeer) -> None:
    one, other = peer().run("CLIENT TRACKING ON NOLOOP"), peer().run("CLIENT TRACKING ON")
    for each in (one, other):
        each.run("MGET a b")
    one.run("SET a 1")
    other.run("SET b 1")
    assert (one.invalidated(), other.invalidated()) == ([[b"b"]], [[b"a"], [b"b"]])
    one.run("FLUSHALL ASYNC")  # otherwise Redis blocks the client, and replies after the push
    assert one.invalidated() == [None]


def test_a_synchronous_flush_invalidates_before_it_replies(client: EngineClient) -> None:
    client("HELLO", 3)
    client("CLIENT", "TRACKING", "ON")
    push = b">2\r\n$10\r\ninvalidate\r\n_\r\n"
    assert client.raw(b"FLUSHDB\r\n") == push + b"+OK\r\n"
    assert client.raw(b"FLUSHDB ASYNC\r\n") == b"+OK\r\n" + push


def test_resp2_client_needs_a_redirect_to_receive_invalidations(peer: NewPeer) -> None:
    reader, writer = peer(2).run("CLIENT TRACKING ON").run("GET a"), peer()
    writer.run("SET a 1").run("FLUSHALL")
    assert reader.invalidated() == []
    reader.hello(3)
    reader.run("GET a")
    writer.run("SET a 1")
    assert reader.invalidated() == [[b"a"]]


def test_tracking_off_stops_invalidations(peer: NewPeer) -> None:
    reader, writer = peer(), peer()
    for stop in ("CLIENT TRACKING OFF", "RESET"):
        reader.run("CLIENT TRACKING ON").run("GET a").run(stop)
        writer.run("SET a 1")
        reader.run("CLIENT TRACKINGINFO")
        assert reader.invalidated() == []


# OPTIN and OPTOUT


@pytest.mark.parametrize(("mode", "word"), [("OPTIN", "YES"), ("OPTOUT", "NO")])
@pytest.mark.parametrize(
    "lines",
    [
        "GET a",
        "CACHING|GET a|GET b",
        "CACHING|CLIENT GETNAME|GET a|GET b",
        "CACHING|CLIENT FOO|GET a",
        "CACHING|NOSUCH|GET a",
        "CACHING|GET|GET a",
        "CACHING|MULTI|GET a|GET b|EXEC|GET c",
        "CACHING|MULTI|DISCARD|GET c",
        "MULTI|CACHING|GET a|EXEC|GET b",
        "CACHING|CLIENT TRACKING ON|GET a|GET b",
        "CACHING|CLIENT TRACKING ON MODE NOLOOP|CLIENT TRACKINGINFO|GET a|GET b",
        "CACHING|CLIENT TRACKINGINFO|PING|CLIENT TRACKINGINFO",
        "CACHING|BLPOP l 0.001|GET a",
    ],
)
def test_client_caching_matches_redis(peer: NewPeer, mode: str, word: str, lines: str) -> None:
    reader, writer = peer(), peer()
    reader.run("CLIENT TRACKING ON " + mode)
    for line in lines.split("|"):
        line = line.replace("CACHING", "CLIENT CACHING " + word).replace("MODE", mode)
        reader.run(line)
        reader.ours.tick(10)
    writer.run("MSET a 1 b 1 c 1")
    reader.received()


# Prefixes


def test_broadcasts_are_collected_until_the_batch_ends(peer: NewPeer) -> None:
    every, some, writer = peer(), peer(), peer()
    every.run("CLIENT TRACKING ON BCAST")
    some.run("CLIENT TRACKING ON BCAST PREFIX user: PREFIX item:")
    writer.run("MULTI").run("MSET user:2 x item:1 x other x user:10 x user: x user x").run("EXEC")
    assert every.invalidated() == [[b"item:1", b"other", b"user", b"user:", b"user:10", b"user:2"]]
    assert some.invalidated() == [[b"item:1"], [b"user:", b"user:10", b"user:2"]]
    some.run("SET user:1 x")
    assert some.received() == [b"OK", [b"invalidate", [b"user:1"]]]


def test_broadcast_with_noloop_omits_own_changes(peer: NewPeer) -> None:
    one, other = (peer().run("CLIENT TRACKING ON BCAST NOLOOP PREFIX a") for _ in "12")
    one.run("SET a 1").run("SET b 1")
    assert (one.invalidated(), other.invalidated()) == ([], [[b"a"]])


def test_noloop_considers_the_last_writer_of_a_key(client: EngineClient) -> None:
    other = client.another()
    for each in (client, other):
        each("HELLO", 3)
        each("CLIENT", "TRACKING", "ON", "BCAST", "NOLOOP")
    set_a = b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n"
    client.engine.begin_batch()
    client.engine.feed(client.session, set_a)
    client.engine.feed(other.session, set_a)
    client.engine.end_batch()
    assert client.replies() == [b"OK", [b"invalidate", [b"a"]]]
    assert other.replies() == [b"OK"]


def test_a_new_prefix_does_not_cover_earlier_writes_of_the_batch(client: EngineClient) -> None:
    client("HELLO", 3)
    client("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "a")
    lines = b"SET a1 x\r\nSET b1 x\r\nCLIENT TRACKING ON BCAST PREFIX b\r\nSET b2 x\r\n"
    client.engine.feed(client.session, lines)
    client.engine.end_batch()
    assert client.replies()[4:] == [[b"invalidate", [b"a1"]], [b"invalidate", [b"b2"]]]


def test_prefixes_can_be_added_later(peer: NewPeer) -> None:
    one = peer().run("CLIENT TRACKING ON BCAST PREFIX b").run("CLIENT TRACKING ON BCAST PREFIX a")
    one.run("CLIENT TRACKINGINFO").run("CLIENT TRACKING ON BCAST PREFIX ab")
    one.run("CLIENT TRACKING ON BCAST").run("CLIENT TRACKINGINFO").run("MSET b 1 a 1 c 1")
    one.run("CLIENT TRACKING OFF").run("CLIENT TRACKING ON BCAST").run("SET a 1")
    one.received()


def test_tracking_session_stays_on_the_hot_path(client: EngineClient) -> None:
    client("CLIENT", "TRACKING", "ON", "BCAST")
    assert not client.session.is_special
    client("CLIENT", "TRACKING", "OFF")
    client("CLIENT", "TRACKING", "ON")
    assert not client.session.is_special
    client("CLIENT", "TRACKING", "OFF")
    assert client.session.gates == ()
    assert not client.engine.ks.observed


# Redirection


@pytest.mark.parametrize("tracking", [2, 3])
@pytest.mark.parametrize("receiving", [2, 3])
@pytest.mark.parametrize("options", ["", " BCAST", " NOLOOP"])
def test_invalidations_go_to_the_redirect_target(
    peer: NewPeer, tracking: int, receiving: int, options: str
) -> None:
    reader, receiver, writer = peer(tracking), peer(receiving), peer()
    reader.run("CLIENT", "TRACKING", "ON", "REDIRECT", receiver, *options.split()).run("GET a")
    writer.run("SET a 1")
    assert receiver.invalidated() == ([] if receiving == 2 else [[b"a"]])
    receiver.send("SUBSCRIBE any")
    receiver.received()
    reader.run("GET a")
    writer.run("SET a 1")
    assert receiver.invalidated() == [[b"a"]]
    reader.run("GET a").run("SET a 1")
    assert receiver.invalidated() == ([] if options == " NOLOOP" else [[b"a"]])
    if tracking == receiving:  # otherwise Redis sends a null in the wrong protocol
        writer.run("FLUSHALL")
        assert receiver.invalidated() == [None]
    assert reader.invalidated() == []


def test_null_uses_the_protocol_of_the_receiver(client: EngineClient) -> None:
    receiver = client.another()
    client("HELLO", 3)
    receiver("SUBSCRIBE", "__redis__:invalidate")
    client("CLIENT", "TRACKING", "ON", "REDIRECT", receiver.session.id)
    client("FLUSHALL")
    channel = b"$20\r\n__redis__:invalidate\r\n"
    assert receiver.take() == b"*3\r\n$7\r\nmessage\r\n" + channel + b"$-1\r\n"


@pytest.mark.parametrize("protocol", [2, 3])
def test_broken_redirect_is_reported(peer: NewPeer, protocol: int) -> None:
    reader, receiver, writer = peer(protocol), peer(), peer()
    reader.run("CLIENT", "TRACKING", "ON", "REDIRECT", receiver).run("MGET a b c")
    for number, side in zip(receiver.number, (writer.real, writer.ours), strict=True):
        assert side("CLIENT", "KILL", "ID", number) == 1
    writer.run("SET a 1")
    reader.run("SET b 1")
    assert len(reader.received()) == (5 if protocol == 3 else 3)
    reader.run("CLIENT INFO").run("CLIENT TRACKINGINFO")
    ours, real = reader.ours.replies(), reader.read
    for info, tracking in (ours, real):
        assert b" flags=tR " in (info[1] if protocol == 3 else info)
        assert b"broken_redirect" in str(tracking).encode()
    reader.read = []
    reader.run("CLIENT TRACKING ON").run("CLIENT TRACKINGINFO").run("CLIENT GETREDIR")
    reader.received()


# Invalid options and introspection


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize(
    "lines",
    [
        "CLIENT TRACKING|CLIENT TRACKING FOO|CLIENT TRACKING ON FOO|CLIENT TRACKING FOO OPTIN",
        "CLIENT TRACKING ON REDIRECT|CLIENT TRACKING ON REDIRECT x|CLIENT TRACKING ON REDIRECT 0",
        "CLIENT TRACKING OFF REDIRECT 99999|CLIENT TRACKING ON REDIRECT -1 FOO",
        "CLIENT TRACKING ON PREFIX|CLIENT TRACKING ON PREFIX a|CLIENT TRACKING OFF PREFIX a",
        "CLIENT TRACKING ON BCAST OPTIN|CLIENT TRACKING ON OPTIN OPTOUT BCAST",
        "CLIENT TRACKING ON OPTIN OPTOUT|CLIENT TRACKING ON OPTOUT PREFIX x OPTIN",
        "CLIENT TRACKING ON BCAST PREFIX a PREFIX b PREFIX ab|CLIENT TRACKING ON BCAST PREFIX a "
        "PREFIX a|CLIENT TRACKING ON BCAST PREFIX ab PREFIX c PREFIX a|CLIENT TRACKINGINFO",
        "CLIENT TRACKING ON BCAST PREFIX b PREFIX a|CLIENT TRACKING ON BCAST PREFIX c PREFIX bc "
        "PREFIX a|CLIENT TRACKING ON BCAST PREFIX b|CLIENT TRACKINGINFO|CLIENT TRACKING ON",
        "CLIENT TRACKING ON|CLIENT TRACKING ON BCAST|CLIENT TRACKING ON BCAST OPTIN OPTOUT",
        "CLIENT TRACKING ON OPTIN|CLIENT TRACKING ON OPTOUT|CLIENT TRACKING ON|"
        "CLIENT TRACKINGINFO|CLIENT TRACKING ON OPTOUT|CLIENT TRACKINGINFO",
        "client tracking on bcast noloop|CLIENT TRACKINGINFO|CLIENT TRACKING OFF OPTIN OPTOUT",
        "CLIENT CACHING|CLIENT CACHING YES|CLIENT CACHING FOO|CLIENT TRACKING ON|"
        "CLIENT CACHING yes|CLIENT CACHING no|CLIENT CACHING FOO",
        "CLIENT TRACKING ON OPTIN|CLIENT CACHING NO|CLIENT CACHING YES x|CLIENT CACHING yes",
        "CLIENT TRACKING ON OPTOUT|CLIENT CACHING YES|CLIENT CACHING no|CLIENT TRACKINGINFO",
        "CLIENT GETREDIR|CLIENT TRACKING ON|CLIENT GETREDIR|CLIENT GETREDIR x",
        "CLIENT TRACKINGINFO|CLIENT TRACKINGINFO x|CLIENT TRACKING OFF|CLIENT TRACKINGINFO",
    ],
)
def test_tracking_options_match_redis(peer: NewPeer, protocol: int, lines: str) -> None:
    one = peer(protocol)
    for line in lines.split("|"):
        one.run(line)
        one.received()


@pytest.mark.slow
def test_many_prefixes_are_checked_quickly(client: EngineClient) -> None:
    """CLIENT TRACKING checks many prefixes for overlaps without comparing every pair."""
    names = [b"%05d" % number for number in range(20_000)]
    words = [word for name in names for word in (b"PREFIX", name)]
    with at_most_lines(100_000_000):  # there are 200 million pairs
        overlap = client(
            "CLIENT", "TRACKING", "ON", "BCAST", *words, "PREFIX", "00000x", "PREFIX", "0"
        )
        assert overlap.startswith(
            b"ERR Prefix '00000' overlaps with another provided prefix '00000x'."
        )
        assert client("CLIENT", "TRACKING", "ON", "BCAST", *words) == b"OK"
        assert client("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "1999").startswith(
            b"ERR Prefix '1999' overlaps with an existing prefix '19990'."
        )


def test_prefixes_of_many_lengths_are_matched_quickly(client: EngineClient) -> None:
    """A changed key is looked up once, not once per prefix length."""
    client("HELLO", 3)
    for number in range(3000):
        name = b"a" * number + b"b"
        assert client("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", name) == b"OK"
    tracking = client.engine.tracking
    assert len(tracking._layers) == 1
    client.send("SET", b"a" * 2000 + b"bc", 1)
    assert client.replies() == [b"OK", [b"invalidate", [b"a" * 2000 + b"bc"]]]
    client.send("SET", b"a" * 4000, 1)
    assert client.replies() == [b"OK"]


def test_nested_prefixes_of_several_clients_all_match(client: EngineClient) -> None:
    listeners = [client.another() for _ in range(4)]
    for listener, names in zip(
        listeners,
        (
            ["a", "c"],
            ["ab", "b"],
            [
                "",
            ],
            ["abc"],
        ),
        strict=True,
    ):
        listener("HELLO", 3)
        words = [word for name in names for word in ("PREFIX", name)]
        listener("CLIENT", "TRACKING", "ON", "BCAST", *words)
    tracking = client.engine.tracking
    tracking._check()
    for key, messages in (("abcd", "1111"), ("ab", "1110"), ("b", "0110"), ("x", "0010")):
        client("SET", key, 1)
        invalidated = [listener.replies() for listener in listeners]
        assert "".join(str(len(each)) for each in invalidated) == messages
    for listener in listeners:
        client.engine.disconnect(listener.session)
        tracking._check()
    assert not tracking._layers


def test_second_redirect_matches_redis(peer: NewPeer) -> None:
    one, other = peer(), peer()
    one.run("CLIENT", "TRACKING", "ON", "REDIRECT", other, "REDIRECT", "x")
    one.received()


def test_tracking_state_is_reported(client: EngineClient) -> None:
    def shown(of: EngineClient) -> tuple[str, str]:
        line = client("CLIENT", "LIST", "ID", of.session.id).decode()
        fields = dict(field.split("=", 1) for field in line.split())
        return fields["flags"], fields["redir"]

    def counts() -> list[int]:
        names = ("clients", "total_keys", "total_items", "total_prefixes")
        found = parse_info(client("INFO", "clients", "stats"))
        return [int(found["tracking_" + name]) for name in names]

    one, other = client.another(), client.another()
    one("CLIENT", "TRACKING", "ON", "REDIRECT", other.session.id)
    other("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "a", "PREFIX", "b")
    assert (shown(one), shown(other)) == (("t", str(other.session.id)), ("tB", "0"))
    assert shown(client) == ("N", "-1")
    client("CLIENT", "TRACKING", "ON")
    client("GET", "a")
    one("MGET", "a", "b")
    assert counts() == [3, 2, 3, 2]
    client("CLIENT", "KILL", "ID", other.session.id)
    assert counts() == [2, 2, 3, 0]
    one("RESET")
    client("CLIENT", "TRACKING", "OFF")
    assert counts() == [0, 2, 3, 0], "entries are kept because the clients might track again"
    client("CLIENT", "KILL", "ID", one.session.id)
    client("FLUSHALL")
    assert counts() == [0, 0, 0, 0]


# The table size limit


def test_full_table_evicts_keys(peer: NewPeer) -> None:
    one, other = peer(), peer()
    other.run("CONFIG SET tracking-table-max-keys 2")
    one.run("CLIENT TRACKING ON").run("MGET a b c d").run("PING")
    for messages in (one.ours.replies(), one.read):
        assert messages[:2] == [b"OK", [None] * 4]
        assert [each[0] for each in messages[2:4]] == [b"invalidate"] * 2
        assert messages[4] == b"PONG"
    other.run("CONFIG SET tracking-table-max-keys 1000000")


def test_table_eviction_is_incremental() -> None:
    client = new_client()
    client("HELLO", 3)
    client("CLIENT", "TRACKING", "ON", "NOLOOP")
    client("MGET", *range(1000))
    tracking = client.engine.tracking
    client.another()("CONFIG", "SET", "tracking-table-max-keys", "1")
    left = [len(tracking.keys)]
    while left[-1] > 1:
        client.tick()
        left.append(len(tracking.keys))
        tracking._check()
    assert left == [1000 - EFFORT_KEYS * n for n in (1, 3, 6)] + [1]
    invalidated = [key for _, (key,) in client.replies()]
    assert sorted([*invalidated, *tracking.keys], key=int) == [b"%d" % n for n in range(1000)]


@pytest.mark.parametrize("prefix", ["a", "b", "bb", "c"])
def test_every_prefix_overlaps_a_later_broadcast_of_all_keys(peer: NewPeer, prefix: str) -> None:
    one = peer().run("CLIENT TRACKING ON BCAST PREFIX b").run("CLIENT TRACKING ON BCAST")
    one.run(f"CLIENT TRACKING ON BCAST PREFIX {prefix}")
    assert b"an existing prefix ''" in one.received()[-1]


# Randomized tests


LINES = (
    "CLIENT TRACKING ON|CLIENT TRACKING ON NOLOOP|CLIENT TRACKING ON OPTIN|CLIENT TRACKING ON BCAST"
    "|CLIENT TRACKING ON BCAST PREFIX a PREFIX b|CLIENT TRACKING ON OPTOUT|CLIENT TRACKING OFF"
    "|CLIENT CACHING YES|CLIENT CACHING NO|MGET a b|GET ab|EXISTS b|SET a 1|SET b 1|MSET ab 1 ba 1"
    "|DEL a|RENAME a b|MULTI|EXEC|FLUSHDB ASYNC|RESET|CLIENT TRACKINGINFO|SELECT 1"
)


@settings(
    max_examples=40, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture]
)
@given(st.lists(st.tuples(st.integers(0, 2), st.sampled_from(LINES.split("|"))), max_size=25))
def test_random_sequences_match_redis(peer: NewPeer, steps: list[tuple[int, str]]) -> None:
    peers = [peer() for _ in range(3)]
    peers[0].run("FLUSHALL")
    for who, line in steps:
        peers[who].run(line)
    for each in peers:
        if each.ours.session.multi is not None:
            each.run("DISCARD")
        each.received()
        each.real.close()
        each.ours.engine.disconnect(each.ours.session)


# A client library with a cache


def test_client_side_cache_of_redis_py_works(node: PyredisProcess) -> None:
    plain = redis.Redis(port=node.port, protocol=3)
    caching = redis.Redis(
        port=node.port, protocol=3, single_connection_client=True, cache_config=CacheConfig()
    )
    cache = caching.get_cache()
    plain.mset({"a": "1", "b": "2"})
    assert [caching.get("a"), caching.mget("a", "b"), caching.get("a")] == [
        b"1",
        [b"1", b"2"],
        b"1",
    ]
    assert cache.size == 2
    assert plain.info("clients")["tracking_clients"] == 1
    plain.set("a", "new")
    assert caching.get("a") == b"new"
    assert caching.mget("a", "b") == [b"new", b"2"]
    caching.set("a", "mine")
    assert caching.get("a") == b"mine"
    plain.flushall()
    assert caching.get("a") is None
    caching.close()
    plain.close()


def test_client_is_not_notified_of_keys_it_may_not_read(client: EngineClient) -> None:
    listener = client.another()
    client("ACL", "SETUSER", "joe", "on", ">pw", "+@all", "~mine:*", "%W~out:*", "(+get ~shared)")
    listener("AUTH", "joe", "pw")
    listener("HELLO", 3)
    listener("CLIENT", "TRACKING", "ON", "BCAST")
    client("MSET", "mine:1", 1, "other", 1, "out:1", 1, "shared", 1)
    assert listener.replies() == [[b"invalidate", [b"mine:1", b"shared"]]]
    client("SET", "other", 2)
    assert listener.replies() == []
    client("ACL", "SETUSER", "joe", "allkeys")
    client("SET", "other", 3)
    assert listener.replies() == [[b"invalidate", [b"other"]]]
    client("FLUSHALL")
    assert listener.replies() == [[b"invalidate", None]]


@pytest.mark.parametrize("is_own_write", [False, True])
def test_a_write_is_broadcast_although_its_key_is_then_denied(
    client: EngineClient, is_own_write: bool
) -> None:
    client("ACL", "SETUSER", "reader", "on", "nopass", "~p:*", "+@all")
    reader = client.another()
    reader("HELLO", 3, "AUTH", "reader", "any")
    reader("CLIENT", "TRACKING", "on", "BCAST")
    writer = reader if is_own_write else client
    for line in ("MULTI", "SET p:x 1", "ACL SETUSER reader resetkeys ~q:*"):
        writer(*line.split())
    writer.send("EXEC")
    received = [list(each) for each in reader.replies()]
    assert received == [[b"OK", b"OK"]] * is_own_write + [[b"invalidate", [b"p:x"]]]
