"""What SECURITY.md says about a Raft group."""

import pytest

from pyredis.raft.messages import TimeoutNow
from pyredis.raft.server.links import message_of
from tests.raft.rig import Connection, Rig
from tests.raft.simulation import TIMEOUT_US

ORDINARY = "~* &* +@all -@admin -@dangerous"
PEER = "n2:6379"
HELLO = f"RAFT HELLO {PEER} n1:6379 16 n1:6379 n2:6379 n3:6379"
CALL = ["RAFT", "CALL", "", "TimeoutNow", "0", PEER]


def log_in(client: Connection, rules: str) -> Connection:
    assert client.send(f"ACL SETUSER ada on >secret {rules}", "AUTH ada secret") == ["OK", "OK"]
    return client


def connect_as_peer(rig: Rig, rules: str = "+raft") -> Connection:
    peer = log_in(rig.connect(rig.nodes[0]), rules)
    assert peer(HELLO) == "OK"
    return peer


@pytest.mark.parametrize("command", ["ACL DELUSER ada", "CLIENT KILL USER ada"])
def test_a_peer_is_disconnected_with_its_user(rig: Rig, command: str) -> None:
    peer = connect_as_peer(rig)
    assert rig.connect(rig.nodes[0])(command) == 1
    assert peer.is_closed


@pytest.mark.parametrize("rules", ["+raft", "~* &* +@all"])
def test_a_peer_stays_confined_when_users_change(rig: Rig, rules: str) -> None:
    peer = connect_as_peer(rig, rules)
    admin = rig.connect(rig.nodes[0])
    admin("ACL SETUSER other")
    for change in ("ACL DELUSER other", "CONFIG SET requirepass new", "ACL SETUSER ada +get"):
        admin(change)
        for command in ("SET a 1", "CONFIG GET requirepass", "RESET", "AUTH new"):
            assert "accepts only RAFT CALL" in peer(command)
        assert isinstance(peer(CALL), list)
    admin("ACL SETUSER ada -raft")
    assert peer(CALL).startswith("NOPERM")


def test_an_ordinary_user_can_find_the_leader_but_not_control_the_group(rig: Rig) -> None:
    client = log_in(rig.connect(), ORDINARY)
    address = [rig.leader.name.encode(), b"6379"]
    assert client("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster") == address
    for lookup in ("MASTERS", "MASTER mymaster", "SENTINELS mymaster", "REPLICAS mymaster"):
        assert isinstance(client(f"SENTINEL {lookup}"), list)
    for command in (HELLO, CALL, "RAFT CHECK id", "FAILOVER", "SENTINEL FAILOVER mymaster"):
        assert client(command).startswith("NOPERM")


def test_no_client_can_announce_a_leader(rig: Rig) -> None:
    subscriber = rig.connect(rig.followers[0])
    subscriber("PSUBSCRIBE *")
    client = rig.connect()
    assert "reserved" in client("PUBLISH +switch-master forged")
    assert "reserved" in client(["EVAL", "redis.call('PUBLISH', '+sentinel', 'forged')", "0"])
    client.send("MULTI", "PUBLISH +switch-master forged", "PUBLISH +4930 real", "EXEC")
    client("SET a 1")  # This tells the follower of the commit.
    assert subscriber.send() == [[b"pmessage", b"*", b"+4930", b"real"]]


def test_the_password_goes_to_no_address_that_dns_has_not_confirmed() -> None:
    rig = Rig(3, "requirepass secret", "masterauth secret")
    leader, follower = rig.leader, rig.followers[0]
    leader.host.resolver.fails = True
    rig.network.cut(leader.name, follower.name)
    rig.run(4 * TIMEOUT_US)
    link = leader.service.links[follower.service.raft.me]
    assert link.error
    assert link.last_host == follower.name


def test_members_with_a_password_stay_connected_in_case_dns_fails() -> None:
    rig = Rig(3, "requirepass secret", "masterauth secret")
    rig.network.cut(*(each.name for each in rig.followers))
    rig.run(2 * TIMEOUT_US)
    for node in rig.nodes:
        node.host.resolver.fails = True
    rig.leader.kill()
    rig.run(4 * TIMEOUT_US)
    assert rig.leader.service.is_serving


@pytest.mark.parametrize("term", [b"1_0", b" 1", b"+1", b"-1", b"", b"%d" % 2**63])
def test_a_number_in_a_message_has_only_digits_and_63_bits(term: bytes) -> None:
    with pytest.raises(ValueError, match="not a number from 0"):
        message_of(TimeoutNow, [term, PEER.encode()])
