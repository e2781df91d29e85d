"""Another host that has not logged in can look up and vote, but changes nothing in a Sentinel."""

import pytest

from pyredis.base.interfaces.machine import Address
from pyredis.protocol.specs.registry import catalog_of
from pyredis.sentinel.server import commands
from tests.sentinel.solo import Peer, Server, Solo

STRANGER = "10.9.9.9"
CHANGES = [
    "SENTINEL SET m rename-command PING FLUSHALL",
    "SENTINEL MONITOR other 10.9.9.9 6379 1",
    "SENTINEL REMOVE m",
    "SENTINEL RESET *",
    "SENTINEL CONFIG SET announce-ip 10.9.9.9",
    "SENTINEL DEBUG ping-period 100000",
    "SENTINEL SIMULATE-FAILURE crash-after-election",
    "SENTINEL FLUSHCONFIG",
    "ACL SETUSER default >mine",
    "ACL LIST",
    "CLIENT KILL TYPE normal",
    "CLIENT PAUSE 100000",
    "SHUTDOWN",
]


def from_host(solo: Solo, host: str) -> Solo:
    """Let the Sentinel's client be on another host from now on."""
    address = Address(f"{host}:50000", "10.0.1.9:26379", loopback=False)
    solo.client.session = solo.client.engine.connect(address)
    return solo


@pytest.mark.parametrize("command", CHANGES)
def test_a_change_is_refused_with_its_cure(command: str) -> None:
    solo = from_host(Solo(), STRANGER)
    saved = list(solo.shell.saved)
    reply = solo(command)
    assert reply.startswith(b"DENIED")
    assert b"requirepass" in reply
    assert solo.shell.saved == saved


def test_a_user_without_a_password_is_no_login() -> None:
    solo = from_host(Solo("user guest on nopass +@all &*"), STRANGER)
    assert solo("AUTH guest anything") == b"OK"
    assert solo("SENTINEL REMOVE m").startswith(b"DENIED")


@pytest.mark.parametrize(
    ("line", "login"), [("requirepass secret", "secret"), ("user op on >pw +@all", "op pw")]
)
def test_a_login_permits_changes(line: str, login: str) -> None:
    solo = from_host(Solo(line), STRANGER)
    assert solo(f"AUTH {login}") == b"OK"
    solo.do("SET m quorum 2")


def test_lookups_votes_and_failovers_work() -> None:
    solo = from_host(Solo(peers=1), STRANGER)
    assert solo.named_primary() is solo.primary
    assert len(solo("SENTINEL REPLICAS m")) == len(solo("SENTINEL SENTINELS m")) == 1
    assert solo("SENTINEL CONFIG GET ha-data-wait") == [b"ha-data-wait", b"-1"]
    assert solo.peers[0].request_vote(solo.primary, 1)
    solo.do("FAILOVER m")


def test_the_password_for_the_peers_is_not_shown() -> None:
    solo = from_host(Solo("sentinel sentinel-pass secret"), STRANGER)
    assert solo("SENTINEL CONFIG GET *").startswith(b"DENIED")


def test_every_subcommand_that_is_not_only_help_counts_as_administrative() -> None:
    """The gate refuses by this flag, so a new subcommand is refused until it is listed."""
    specs = catalog_of(commands).specs()
    plain = [e.name for e in specs if e.name.startswith("SENTINEL") and "admin" not in e.flags]
    assert plain == ["SENTINEL HELP"]


@pytest.mark.parametrize("epoch", [0, 5], ids=["another address", "another primary"])
@pytest.mark.parametrize("is_peers_host", [False, True])
def test_no_hello_sends_the_password_to_a_new_address(epoch: int, is_peers_host: bool) -> None:
    solo = Solo("sentinel auth-pass m secret", peers=1)
    trap = Server(solo, STRANGER, 6379)
    from_host(solo, solo.peers[0].host if is_peers_host else STRANGER)
    solo.peers[0].announce(trap, epoch)
    solo.run(3000)
    assert solo.named_primary() is solo.primary
    assert STRANGER not in {each.host for each in solo.connects}


def test_a_stranger_does_not_become_a_voter() -> None:
    solo = from_host(Solo(), STRANGER)
    Peer(solo, STRANGER, 26379).announce(solo.primary, 0)
    assert solo("SENTINEL SENTINELS m") == []


@pytest.mark.parametrize("is_peers_host", [False, True])
def test_only_a_peers_own_host_can_announce_a_failover(is_peers_host: bool) -> None:
    solo = Solo(peers=1)
    from_host(solo, solo.peers[0].host if is_peers_host else STRANGER)
    solo.peers[0].announce(solo.replicas[0], 5)
    assert solo.named_primary() is (solo.replicas[0] if is_peers_host else solo.primary)
