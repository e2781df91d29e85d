"""Maintenance notifications that redirect clients during a planned failover."""

from __future__ import annotations

import pytest

from tests.support import Push, ReplyError, Status
from tests.support.group import Client, Group, Member

READONLY = b"READONLY You can't write against a read only replica."


def listener(member: Member, *options: str) -> Client:
    """Return a client that has enabled maintenance notifications."""
    client = member.connect()
    client("HELLO", 3)
    assert client("CLIENT", "MAINT_NOTIFICATIONS", "ON", *options) == Status(b"OK")
    return client


def notices(client: Client) -> list[list[object]]:
    """Return the pushes received since the last call, without their sequence numbers."""
    found = client.replies()
    assert all(isinstance(each, Push) for each in found), found
    return [[each[0], *each[2:]] for each in found]


MOVING = [b"MOVING", 2, b"10.0.0.2:6379"]


def test_subscribed_client_is_redirected_to_the_new_primary() -> None:
    primary, _ = Group().pair()
    notified, reader, plain = listener(primary), listener(primary), primary.connect()
    primary("FAILOVER", "TIMEOUT", 2500)
    assert notices(notified) == notices(reader) == [MOVING]
    notified.send("SET", "a", 1)
    assert notified.closed
    assert notified.raw() == b""
    assert reader("GET", "a") is None
    assert plain("SET", "a", 1) == ReplyError(READONLY)


def test_without_the_extension_the_command_is_unknown() -> None:
    primary, _ = Group().pair(ha_extensions="none")
    client = primary.connect()
    client("HELLO", 3)
    assert client("CLIENT", "MAINT_NOTIFICATIONS", "ON") == ReplyError(
        b"ERR unknown subcommand 'MAINT_NOTIFICATIONS'. Try CLIENT HELP."
    )
    primary("FAILOVER")
    assert client("SET", "a", 1) == ReplyError(READONLY)


def test_late_client_is_redirected_when_it_writes() -> None:
    primary, _ = Group().pair()
    primary("FAILOVER")
    late = listener(primary, "moving-endpoint-type", "internal-ip")
    assert late("GET", "a") is None
    late.send("SET", "a", 1)
    assert late.closed
    assert notices(late) == [MOVING]


def test_paused_write_is_redirected() -> None:
    group = Group()
    primary, replica = group.pair()
    client = listener(primary)
    group.wire(replica, primary).held = True
    primary("SET", "b", 1)
    primary("FAILOVER")
    client.send("SET", "a", 1)
    assert notices(client) == []
    group.wire(replica, primary).held = False
    group.wait(2000)
    assert notices(client) == [MOVING]
    assert client.closed
    assert replica("GET", "a") is None


def test_blocked_client_is_redirected() -> None:
    primary, replica = Group().pair()
    client, plain = listener(primary), primary.connect()
    for each in (client, plain):
        each.send("BLPOP", "jobs", 0)
    primary("FAILOVER")
    assert notices(client) == [MOVING]
    assert client.closed
    assert plain.replies()[0].startswith(b"UNBLOCKED")
    primary("REPLICAOF", "NO", "ONE")
    assert replica("ROLE")[0] == b"master"


def test_aborted_failover_redirects_no_client() -> None:
    group = Group()
    primary, replica = group.pair()
    client = listener(primary)
    group.wire(replica, primary).held = True
    primary("SET", "b", 1)
    primary("FAILOVER")
    primary("FAILOVER", "ABORT")
    assert notices(client) == []
    assert client("SET", "a", 1) == Status(b"OK")


def test_no_redirect_to_a_port_that_the_client_library_would_ignore() -> None:
    primary, replica = Group().pair()
    client = listener(primary)
    client.session.address = type(client.session.address)("1.2.3.4:5", "10.0.0.1:7000")
    primary("FAILOVER")
    assert notices(client) == []
    assert client("SET", "a", 1) == ReplyError(READONLY)
    assert replica("ROLE")[0] == b"master"


def test_notified_client_that_returns_to_resp2_gets_the_usual_error() -> None:
    primary, _ = Group().pair()
    notified = listener(primary)
    primary("FAILOVER")
    late = listener(primary)
    for client in (notified, late):
        client.send("HELLO", 2)
        client.raw()
        assert client("SET", "a", 1) == ReplyError(READONLY)


@pytest.mark.parametrize("request_", ["HELLO 2", "RESET"])
def test_client_that_returns_to_resp2_gets_no_notifications(request_: str) -> None:
    primary, _ = Group().pair()
    client = listener(primary)
    client(*request_.split())
    primary("FAILOVER")
    assert client.replies() == []
    assert client("SET", "a", 1) == ReplyError(READONLY)


def test_node_that_is_primary_again_redirects_no_client() -> None:
    primary, replica = Group().pair()
    primary("FAILOVER")
    late = listener(primary)
    replica("FAILOVER")
    assert late("SET", "a", 1) == Status(b"OK")


@pytest.mark.parametrize(
    ("words", "reply"),
    [
        ("ON", b"ERR Maintenance notifications require RESP3: send HELLO 3 first"),
        ("MAYBE", b"ERR syntax error"),
        ("ON moving-endpoint-type", b"ERR syntax error"),
        ("ON something else", b"ERR syntax error"),
        ("ON moving-endpoint-type else", b"ERR Invalid moving-endpoint-type"),
    ],
)
def test_invalid_maint_notifications_requests_are_rejected(words: str, reply: bytes) -> None:
    client = Group().add("node").connect()
    assert client("CLIENT", "MAINT_NOTIFICATIONS", *words.split()) == ReplyError(reply)
