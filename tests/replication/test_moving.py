"""Clients that are told where to go when a node hands its part over."""

from __future__ import annotations

import pytest

from tests.support import Push, ReplyError, Status
from tests.support.group import Client, Group, Member

READONLY = b"READONLY You can't write against a read only replica."


def listener(member: Member, *options: str) -> Client:
    """A client that wants to be told."""
    client = member.connect()
    client("HELLO", 3)
    assert client("CLIENT", "MAINT_NOTIFICATIONS", "ON", *options) == Status(b"OK")
    return client


def notices(client: Client) -> list[list[object]]:
    """The pushes since the last look, without their numbers."""
    found = client.replies()
    assert all(isinstance(each, Push) for each in found), found
    return [[each[0], *each[2:]] for each in found]


MOVING = [b"MOVING", 2, b"10.0.0.2:6379"]


def test_who_wants_to_know_is_sent_to_the_new_primary() -> None:
    primary, _ = Group().pair()
    told, reader, plain = listener(primary), listener(primary), primary.connect()
    primary("FAILOVER", "TIMEOUT", 2500)
    assert notices(told) == notices(reader) == [[b"FAILING_OVER", 3], MOVING]
    told.send("SET", "a", 1)
    assert told.closed
    assert told.raw() == b""
    assert reader("GET", "a") is None
    assert plain("SET", "a", 1) == ReplyError(READONLY)


def test_who_comes_later_is_sent_on_when_he_writes() -> None:
    primary, _ = Group().pair()
    primary("FAILOVER")
    late = listener(primary, "moving-endpoint-type", "internal-ip")
    assert late("GET", "a") is None
    late.send("SET", "a", 1)
    assert late.closed
    assert notices(late) == [MOVING]


def test_a_write_that_waits_is_sent_on() -> None:
    group = Group()
    primary, replica = group.pair()
    client = listener(primary)
    group.wire(replica, primary).held = True
    primary("SET", "b", 1)
    primary("FAILOVER")
    client.send("SET", "a", 1)
    assert notices(client) == [[b"FAILING_OVER", 60]]
    group.wire(replica, primary).held = False
    group.wait(2000)
    assert notices(client) == [MOVING]
    assert client.closed
    assert replica("GET", "a") is None


def test_who_waits_for_a_key_waits_for_it_elsewhere() -> None:
    primary, replica = Group().pair()
    client, plain = listener(primary), primary.connect()
    for each in (client, plain):
        each.send("BLPOP", "jobs", 0)
    primary("FAILOVER")
    assert notices(client) == [[b"FAILING_OVER", 60], MOVING]
    assert client.closed
    assert plain.replies()[0].startswith(b"UNBLOCKED")
    primary("REPLICAOF", "NO", "ONE")
    assert replica("ROLE")[0] == b"master"


def test_a_hand_over_that_comes_to_nothing() -> None:
    group = Group()
    primary, replica = group.pair()
    client = listener(primary)
    group.wire(replica, primary).held = True
    primary("SET", "b", 1)
    primary("FAILOVER")
    primary("FAILOVER", "ABORT")
    assert notices(client) == [[b"FAILING_OVER", 60], [b"FAILED_OVER"]]
    assert client("SET", "a", 1) == Status(b"OK")


def test_nobody_is_sent_to_a_port_that_his_library_would_not_find() -> None:
    primary, replica = Group().pair()
    client = listener(primary)
    client.session.address = type(client.session.address)("1.2.3.4:5", "10.0.0.1:7000")
    primary("FAILOVER")
    assert notices(client) == [[b"FAILING_OVER", 60], [b"FAILED_OVER"]]
    assert client("SET", "a", 1) == ReplyError(READONLY)
    assert replica("ROLE")[0] == b"master"


def test_who_has_been_told_and_goes_back_to_resp2_is_refused_as_ever() -> None:
    primary, _ = Group().pair()
    told = listener(primary)
    primary("FAILOVER")
    late = listener(primary)
    for client in (told, late):
        client.send("HELLO", 2)
        client.raw()
        assert client("SET", "a", 1) == ReplyError(READONLY)


@pytest.mark.parametrize("wanted", ["yes", "no"])
def test_a_node_that_ends_hands_over_first_if_that_is_wanted(wanted: str) -> None:
    group = Group()
    primary, replica = group.pair(auto_failover_on_shutdown=wanted)
    client = listener(primary)
    primary("SET", "a", 1)
    primary.client.send("SHUTDOWN")
    group.wait(1000)
    assert primary.engine.exit_status == 0
    assert replica("GET", "a") == b"1"
    assert replica("ROLE")[0] == (b"master" if wanted == "yes" else b"slave")
    assert primary.client.replies() == [], "SHUTDOWN has succeeded: no error"
    assert (MOVING in notices(client)) == (wanted == "yes")


@pytest.mark.parametrize("request_", ["HELLO 2", "RESET"])
def test_who_goes_back_to_resp2_is_told_nothing(request_: str) -> None:
    primary, _ = Group().pair()
    client = listener(primary)
    client(*request_.split())
    primary("FAILOVER")
    assert client.replies() == []
    assert client("SET", "a", 1) == ReplyError(READONLY)


def test_a_primary_again_sends_nobody_away() -> None:
    primary, replica = Group().pair()
    primary("FAILOVER")
    late = listener(primary)
    replica("FAILOVER")
    assert late("SET", "a", 1) == Status(b"OK")


@pytest.mark.parametrize(
    ("words", "reply"),
    [
        ("ON", b"ERR Maintenance notifications need RESP3: say HELLO 3 first"),
        ("MAYBE", b"ERR syntax error"),
        ("ON moving-endpoint-type", b"ERR syntax error"),
        ("ON something else", b"ERR syntax error"),
        ("ON moving-endpoint-type else", b"ERR Invalid moving-endpoint-type"),
    ],
)
def test_bad_requests(words: str, reply: bytes) -> None:
    client = Group().add("node").connect()
    assert client("CLIENT", "MAINT_NOTIFICATIONS", *words.split()) == ReplyError(reply)


@pytest.mark.parametrize("appendonly", ["yes", "no"])
def test_a_primary_with_files_hands_over_only_to_a_replica_with_an_aof(appendonly: str) -> None:
    group = Group()
    primary, replica = group.pair(auto_failover_on_shutdown="yes", appendonly=appendonly)
    primary("CONFIG", "SET", "save", "3600 1")
    primary("SET", "a", 1)
    group.wait(1100)
    primary.client.send("SHUTDOWN")
    for _ in range(30):
        group.wait(100)
        replica.disk.finish_syncs()
    assert primary.engine.exit_status == 0
    assert replica("ROLE")[0] == (b"master" if appendonly == "yes" else b"slave")
