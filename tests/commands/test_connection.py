"""Authentication, protocol versions, databases, PING; replies compared with real Redis."""

import pytest

from pyredis.base.version import REDIS_VERSION
from pyredis.protocol.resp import encode_command
from tests.support import (
    DifferentialClient,
    EngineClient,
    RedisProcess,
    ReplyError,
    WireClient,
    new_client,
)

HELLO_KEYS = [b"server", b"version", b"proto", b"id", b"mode", b"role", b"modules"]
WRONG = ReplyError(b"WRONGPASS invalid username-password pair or user is disabled.")
NOAUTH = ReplyError(b"NOAUTH Authentication required.")


@pytest.mark.parametrize(
    "line",
    [
        "PING",
        "PING hi",
        "PING a b",
        "ECHO",
        "ECHO hi",
        "AUTH",
        "AUTH x",
        "AUTH default x",
        "AUTH somebody x",
        "AUTH a b c",
        "HELLO x",
        "HELLO 1",
        "HELLO 4",
        "HELLO 99999999999999999999",
        "HELLO 3 FOO",
        "HELLO 3 AUTH x",
        "HELLO 3 AUTH somebody x",
        "HELLO 3 SETNAME",
        "HELLO 2 SETNAME a\x01",
        "HELLO 2 SETNAME a\x01 AUTH x y",
        "SELECT a",
        "SELECT 1.5",
        "SELECT 16",
        "SELECT -1",
        "SELECT 99999999999",
        "SELECT 3",
        "RESET x",
        "RESET",
    ],
)
def test_connection_replies_match_redis(both: DifferentialClient, line: str) -> None:
    both(*line.split(" "))


def test_select_chooses_a_database(both: DifferentialClient) -> None:
    both("SET", "a", "0")
    both("SELECT", 9)
    both("GET", "a")
    both("SET", "a", "9")
    both("SELECT", 0)
    assert both("GET", "a") == b"0"


def test_hello_replies_in_the_requested_protocol(client: EngineClient) -> None:
    kind, pairs = client("HELLO", 3, "AUTH", "default", "any", "SETNAME", "jo")
    assert kind == "map"
    assert [key for key, _ in pairs] == HELLO_KEYS
    assert dict(pairs)[b"server"] == b"redis"
    assert dict(pairs)[b"version"] == REDIS_VERSION.encode()
    assert dict(pairs)[b"proto"] == 3
    assert dict(pairs)[b"mode"] == b"standalone"
    assert dict(pairs)[b"role"] == b"master"
    assert dict(pairs)[b"id"] == client("CLIENT", "ID")
    assert client("CLIENT", "GETNAME") == b"jo"
    assert client("HELLO")[0] == "map"
    assert client("HELLO", 2)[::2] == HELLO_KEYS


def test_a_failing_hello_changes_nothing(client: EngineClient) -> None:
    client("HELLO", 3, "SETNAME", "jo", "AUTH", "somebody", "x")
    assert client("CLIENT", "GETNAME") is None
    bad_name = client("HELLO", 3, "AUTH", "somebody", "x", "SETNAME", "a b")
    assert bad_name.startswith(b"ERR Client names")  # since 7.2, the name is validated first
    assert not client.session.resp3


def test_requirepass_demands_authentication() -> None:
    client = new_client(requirepass="secret")
    assert client("PING") == NOAUTH
    assert client("HELLO", 3).startswith(b"NOAUTH HELLO must be called with the client already")
    assert client("HELLO", 9) == b"NOPROTO unsupported protocol version"
    assert client("AUTH", "guess") == WRONG
    assert client("HELLO", 3, "AUTH", "default", "guess") == WRONG
    assert client("EXEC") == b"EXECABORT Transaction discarded because of: " + NOAUTH
    assert client("NOSUCH").startswith(b"ERR unknown command")
    assert client("GET") == b"ERR wrong number of arguments for 'get' command"
    assert client("AUTH", "secret") == b"OK"
    assert client("PING") == b"PONG"
    assert client("AUTH", "guess") == WRONG
    assert client("PING") == b"PONG"
    assert client("RESET") == b"RESET"
    assert client("PING") == NOAUTH
    assert client("HELLO", 3, "AUTH", "default", "secret")[0] == "map"
    assert client("PING") == b"PONG"


def test_password_can_be_set_and_removed_at_runtime() -> None:
    early = new_client()
    early.engine.config.set([("requirepass", "secret")])
    late = early.another()
    assert early("PING") == b"PONG"
    assert late("PING") == NOAUTH
    early.engine.config.set([("requirepass", "")])
    assert late("PING") == b"PONG"
    early.engine.config.set([("requirepass", "other")])
    assert late("PING") == NOAUTH


def test_before_auth_requests_must_be_small() -> None:
    client = new_client(requirepass="secret")
    wire = client.raw(b"*11\r\n")
    assert wire == b"-ERR Protocol error: unauthenticated multibulk length\r\n"
    assert client.session.closing


def test_password_is_binary_safe() -> None:
    client = new_client()
    client.engine.config.set([("requirepass", b"p\xff\x00".decode("utf-8", "surrogateescape"))])
    other = client.another()
    assert other("AUTH", b"p\xff") == WRONG
    assert other("AUTH", b"p\xff\x00") == b"OK"


def test_quit_answers_and_ignores_what_follows(client: EngineClient) -> None:
    wire = client.raw(encode_command([b"PING"]) + encode_command([b"QUIT"]) + b"PING\r\n")
    assert wire == b"+PONG\r\n+OK\r\n"
    assert client.engine.take_closing() == [client.session]
    assert client.session.closing == "reply"
    assert client.raw(b"PING\r\n") == b""


def test_reset_ends_every_mode(both: DifferentialClient) -> None:
    both("CLIENT", "SETNAME", "jo")
    both("SELECT", 3)
    both("WATCH", "k")
    both("CLIENT", "NO-EVICT", "ON")
    both.messages(3, "SUBSCRIBE", "a", "b", "c")
    both("RESET")
    both("CLIENT", "GETNAME")
    both("MULTI")
    both("GET", "k")
    both("RESET")
    both("EXEC")
    both.messages(0, "CLIENT", "REPLY", "OFF")
    both("RESET")
    both("MONITOR")
    both("RESET")
    both("SET", "k", "v")
    session = both.ours.session
    assert session.db.index == 0
    assert not session.gates
    assert not session.no_evict
    assert not both.ours.engine.pubsub.channels
    assert not both.ours.engine.monitors


def test_reset_returns_to_resp2(client: EngineClient) -> None:
    client("HELLO", 3)
    client("CLIENT", "NO-TOUCH", "ON")
    assert client.raw(b"RESET\r\n") == b"+RESET\r\n"
    assert client.raw(b"GET nokey\r\n") == b"$-1\r\n"
    assert not client.session.no_touch


def test_ping_of_a_subscriber_matches_redis(both: DifferentialClient) -> None:
    both("SSUBSCRIBE", "s")
    assert both("PING") == [b"pong", b""]
    assert both("PING", "x") == [b"pong", b"x"]
    both("SUNSUBSCRIBE")
    assert both("PING", "x") == b"x"


def test_password_handling_matches_redis(real_redis: RedisProcess) -> None:
    ours = new_client()
    real = real_redis.client()
    real("CONFIG", "SET", "requirepass", "secret")
    ours.engine.config.set([("requirepass", "secret")])
    try:
        late = DifferentialClient(WireClient(real_redis.port), ours.another())
        for line in ("PING", "EXEC", "MULTI", "AUTH x", "AUTH x secret", "AUTH default secret"):
            late(*line.split(" "))
        late("MULTI")
        late("AUTH", "wrong")
        assert late.ours("EXEC")[0].startswith(b"WRONGPASS")  # Redis 8.8.0 omits this element
    finally:
        real("CONFIG", "SET", "requirepass", "")


@pytest.mark.parametrize(
    ("requests", "error"),
    [
        ("SUBSCRIBE a; UNSUBSCRIBE a; PSUBSCRIBE b", b"-ERR Can't execute 'get'"),
        ("HELLO 3; SUBSCRIBE a; HELLO 2", b"-ERR Can't execute 'get'"),
        ("ACL SETUSER u on nopass; AUTH u x", b"-NOPERM"),
        ("ACL SETUSER u on nopass +@all ~*; AUTH u x; ACL SETUSER u -get", b"-NOPERM"),
        ("ACL SETUSER u on nopass +@all ~*; AUTH u x; ACL SETUSER default -get; RESET", b"-NOPERM"),
        ("CONFIG SET requirepass x; RESET", b"-NOAUTH"),
    ],
)
def test_a_new_restriction_applies_to_the_rest_of_a_pipeline(
    client: EngineClient, requests: str, error: bytes
) -> None:
    pipeline = [each.split() for each in f"{requests}; GET k".encode().split(b";")]
    client.engine.feed(client.session, b"".join(map(encode_command, pipeline)))
    assert b"".join(client.session.out).splitlines()[-1].startswith(error)
