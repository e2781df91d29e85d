"""The modes of a connection: each ends completely, and outlasts what happens around it."""

from itertools import permutations

import pytest

from pyredis.server.inmemory.disk import SimDisk
from tests.support import EngineClient, NullArray
from tests.support.lines import connect, encode, info, pipeline, run
from tests.support.simserver import SimServer

OK = b"OK"
PONG = b"PONG"

# Transactions

ENDINGS = {
    "EXEC": ["MULTI", "PING", "EXEC"],
    "DISCARD": ["MULTI", "PING", "DISCARD"],
    "UNWATCH": ["UNWATCH"],
    "RESET": ["RESET"],
    "RESET inside": ["MULTI", "PING", "RESET"],
    "EXEC after an error": ["MULTI", "PING", "GET", "EXEC"],
    "DISCARD after an error": ["MULTI", "PING", "GET", "DISCARD"],
    "rejected EXEC": ["MULTI", "PING", "EXEC now"],
}


@pytest.mark.parametrize("ending", ENDINGS.values(), ids=ENDINGS)
def test_nothing_of_one_transaction_reaches_the_next(
    client: EngineClient, ending: list[str]
) -> None:
    other = client.another()
    for meanwhile in ("GET k", "INCR k"):
        run(client, "WATCH k")
        run(other, meanwhile)
        pipeline(client, *ending)
        run(other, "INCR k")
        assert run(client, "MULTI", "ECHO next", "EXEC") == [b"next"]


def test_a_write_aborts_all_watchers_that_remain_after_others_have_left(
    client: EngineClient,
) -> None:
    for _ in range(2):
        finished, killed, *remaining = [connect(client, "WATCH k", "MULTI") for _ in range(4)]
        run(finished, "EXEC")
        run(client, f"CLIENT KILL ID {killed.session.id}", "INCR k")
        assert [type(each("EXEC")) for each in remaining] == [NullArray, NullArray]


def test_watching_a_key_again_forgets_neither_a_write_nor_an_expiry(client: EngineClient) -> None:
    assert isinstance(run(client, "WATCH k", "SET k v PX 1", "WATCH k", "MULTI", "EXEC"), NullArray)
    run(client, "WATCH k")
    client.clock.advance(2)
    assert isinstance(run(client, "WATCH k", "MULTI", "EXEC"), NullArray)


def test_a_rejected_command_outranks_a_changed_key(client: EngineClient) -> None:
    pipeline(client, "WATCH k", "MULTI", "GET")
    connect(client, "INCR k")
    assert client("EXEC").startswith(b"EXECABORT")


def test_an_error_before_multi_does_not_abort_the_transaction(client: EngineClient) -> None:
    assert pipeline(client, "WATCH k", "GET", "MULTI", "PING", "EXEC")[-1] == [PONG]


def test_a_transaction_during_a_pause_leaves_no_restriction_behind() -> None:
    client = SimServer(SimDisk(), appendonly="no").client
    assert run(client, "CLIENT PAUSE 100 WRITE", "MULTI", "EXEC", "SAVE") == OK


def test_each_transaction_has_its_own_time(client: EngineClient) -> None:
    for _ in range(2):
        client.clock.advance(1000)
        [(seconds, _)] = run(client, "MULTI", "TIME", "EXEC")
        assert int(seconds) == client.clock.now_ms() // 1000


def test_events_and_messages_of_a_transaction_keep_their_order(client: EngineClient) -> None:
    listener = connect(client, "CONFIG SET notify-keyspace-events KA", "PSUBSCRIBE *")
    run(client, "MULTI", "SET k v", "PUBLISH c between", "DEL k", "EXEC")
    assert [message[-1] for message in listener.replies()] == [b"set", b"between", b"del"]


def test_the_slow_log_has_the_commands_of_a_transaction_but_not_exec(client: EngineClient) -> None:
    run(client, "CONFIG SET slowlog-log-slower-than 0", "MULTI", "PING", "EXEC")
    assert [entry[3] for entry in run(client, "SLOWLOG GET 2")] == [[b"PING"], [b"MULTI"]]


# States of the server, in the order in which Redis checks them

REFUSALS = {
    b"NOPERM": ("ACL SETUSER default -set", "ACL SETUSER default +set"),
    b"OOM": ("CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0"),
    b"NOREPLICAS": ("CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-to-write 0"),
    b"READONLY": ("REPLICAOF 10.0.0.1 1", "REPLICAOF NO ONE"),
}
"""For each error that SET can get, the commands that begin and end its cause."""

MODES = {
    "SUBSCRIBE c": "UNSUBSCRIBE",
    "PSUBSCRIBE c": "PUNSUBSCRIBE",
    "SSUBSCRIBE c": "SUNSUBSCRIBE",
    "MULTI": "DISCARD",
    "MONITOR": "RESET",
    "CLIENT REPLY OFF": "CLIENT REPLY ON",
}
"""For each command that begins a mode, the one that ends it."""


@pytest.mark.parametrize("code", REFUSALS)
def test_no_mode_lets_a_client_escape_a_refusal(client: EngineClient, code: bytes) -> None:
    begin, end = REFUSALS[code]
    for enter, leave in MODES.items():
        early, late = client.another(), client.another()
        pipeline(early, enter)
        run(client, begin)
        pipeline(late, enter)
        for each in (early, late):
            assert pipeline(each, leave, "SET k v")[-1].startswith(code), enter
        run(client, end)
        assert run(early, "SET k v") == run(late, "SET k v") == OK


@pytest.mark.parametrize("code", REFUSALS)
def test_a_refusal_applies_to_writes_that_were_queued_or_paused_before(
    client: EngineClient, code: bytes
) -> None:
    queued, paused = connect(client, "MULTI", "PING", "SET k v", "PING"), client.another()
    run(client, "CLIENT PAUSE 100 WRITE")
    assert pipeline(paused, "SET k v") == []
    run(client, REFUSALS[code][0], "CLIENT UNPAUSE")
    assert paused.replies()[0].startswith(code)
    assert code in queued.raw(b"EXEC\r\n")
    assert run(client, "EXISTS k") == 0


def test_the_end_of_one_refusal_reveals_the_next(client: EngineClient) -> None:
    codes = [b"NOPERM", b"OOM", b"NOREPLICAS"]
    run(client, *(REFUSALS[code][0] for code in reversed(codes)))
    for code in codes:
        assert client("SET", "k", "v").startswith(code)
        run(client, REFUSALS[code][1])


def test_a_subscriber_is_restricted_until_its_last_subscription_of_any_kind_ends(
    client: EngineClient,
) -> None:
    for first, last in permutations(["SUBSCRIBE c", "PSUBSCRIBE c", "SSUBSCRIBE c"], 2):
        run(client, first, last, MODES[first])
        connect(client, "CLIENT PAUSE 1 WRITE", "CLIENT UNPAUSE")  # All checks are chosen anew.
        assert client("GET", "k").startswith(b"ERR Can't execute 'get'")
        assert run(client, MODES[last], "GET k") is None


def test_reset_leaves_a_connection_like_a_new_one(client: EngineClient) -> None:
    def described(each: EngineClient) -> list[bytes]:
        names = (b"name", b"flags", b"db", b"sub", b"psub", b"ssub", b"multi", b"watch", b"resp")
        return [field for field in run(each, "CLIENT INFO").split() if field.startswith(names)]

    switches = [f"CLIENT {name} ON" for name in ("NO-TOUCH", "NO-EVICT", "TRACKING")]
    for enter in (*MODES, *switches, "HELLO 3 SETNAME me", "SELECT 1", "WATCH k"):
        pipeline(client, enter, "RESET")
        assert described(client) == described(client.another()), enter


def test_a_killed_client_leaves_nothing_registered(client: EngineClient) -> None:
    modes = ["HELLO 3", "SELECT 1", "CLIENT TRACKING ON", "SUBSCRIBE c", "WATCH k"]
    pipeline(connect(client, *modes), "BLPOP k 5")
    for expected in (1, 0):
        for name in ("tracking_clients", "total_watched_keys", "total_blocking_keys"):
            assert info(client, "clients", name) == expected, name
        assert run(client, "PUBLISH c hello") == expected
        run(client, "CLIENT KILL SKIPME yes")


@pytest.mark.parametrize(
    ("mode", "answer", "cached"), [("OPTIN", "YES", b"first"), ("OPTOUT", "NO", b"second")]
)
def test_client_caching_applies_to_one_command(
    client: EngineClient, mode: str, answer: str, cached: bytes
) -> None:
    reader = connect(client, "HELLO 3", f"CLIENT TRACKING ON {mode}")
    run(reader, f"CLIENT CACHING {answer}", "GET first", "GET second")
    run(client, "MSET first 1 second 2")
    assert reader.replies() == [[b"invalidate", [cached]]]


@pytest.mark.parametrize("ending", ["RPUSH list v", "CLIENT UNBLOCK {}"])
def test_client_caching_ends_with_a_blocking_command(client: EngineClient, ending: str) -> None:
    reader = connect(client, "HELLO 3", "CLIENT TRACKING ON OPTOUT", "CLIENT CACHING NO")
    pipeline(reader, "BLPOP list 0", "GET k")
    run(client, ending.format(reader.session.id), "SET k v")
    assert reader.replies()[-1] == [b"invalidate", [b"k"]]


def test_each_skip_drops_one_reply_even_an_error(client: EngineClient) -> None:
    skip = "CLIENT REPLY SKIP"
    assert pipeline(client, skip, "INCR n", "INCR n", skip, "GET", "INCR n") == [2, 3]


@pytest.mark.parametrize("wire", [encode("INCR n"), b"INCR n\r\n"], ids=["array", "inline"])
def test_client_list_accounts_for_each_request(client: EngineClient, wire: bytes) -> None:
    run(client, "INCR n")
    other = client.another()
    other.raw(wire)
    other.raw(wire * 2)
    fields = run(client, f"CLIENT LIST ID {other.session.id}").split()
    assert {b"cmd=incr", b"tot-cmds=3", b"tot-net-in=%d" % (3 * len(wire))} <= set(fields)
