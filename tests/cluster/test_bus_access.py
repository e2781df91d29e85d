"""The cluster bus admits whom the client port admits."""

import hashlib
from itertools import product
from pathlib import Path

import pytest

from pyredis.base.interfaces.machine import Accepted, Address, Connected, Received, Send
from pyredis.cluster.server.bus_access import from_password
from pyredis.cluster.server.secret import Authenticator
from pyredis.local import StartError, wait_until
from pyredis.tools.cli import main
from tests.cluster.groups import my_id, nodes, place, settle
from tests.cluster.scripted import Node
from tests.sentinel.groups import OURS, REDIS, Process

PASSWORD = "CONFIG SET requirepass word"
ACL_ONLY = "ACL SETUSER default resetpass >word"
RESTRICTED = "ACL SETUSER default -@admin"
LOGIN = "CONFIG SET masterauth word"
UNPROTECTED = "CONFIG SET protected-mode no"
OPEN_BUS = "CONFIG SET cluster-bus-port-protected-mode no"
SECRET = "CONFIG SET cluster-secret correct-horse-battery"


def bus_after(commands: list[str], name: str = "primary_a", *, is_member: bool = False) -> Node:
    """Return a node after these commands. Members have the same internal secret."""
    node = Node(name)
    node.server.service.cluster.internal_secret = (b"0" if is_member else name[-1].encode()) * 40
    for command in commands:
        assert node(*command.split()) == b"OK"
    return node


def attempt(server: Authenticator, client: Authenticator, link: int, *, is_local: bool) -> bool:
    """Open a link, and return whether a packet arrives."""
    ends = Address("10.0.0.9:1", "10.0.0.1:2", loopback=is_local)
    seen = server.incoming(Accepted(-link, ends))
    opened = client.incoming(Connected(link, Address(ends.local, ends.peer)))
    for _ in range(3):
        for action in client.outgoing([Send(link, b"RCmb")] if opened else []):
            if isinstance(action, Send):
                seen += server.incoming(Received(-link, action.data))
        for action in server.outgoing([]):
            if isinstance(action, Send):
                opened += client.incoming(Received(link, action.data))
    return Received(-link, b"RCmb") in seen


def outcome(own: Node, peer: Node, *, is_local: bool = True) -> str:
    """Let ``peer`` try twice to connect. Return "admitted", or else the reason of ``own``."""
    server, client = (each.server.service.authenticator for each in (own, peer))
    if any(attempt(server, client, link, is_local=is_local) for link in (98, 99)):
        return "admitted"
    assert client.refusals.recent(), "the refused node must learn why"
    return server.refusals.recent()


@pytest.mark.parametrize(
    ("own", "peers", "is_local", "expected"),
    [
        ([], [], True, "admitted"),
        ([], [], False, "in protected mode"),
        ([UNPROTECTED], [], False, "admitted"),
        ([], [PASSWORD], True, "this node has none"),
        ([LOGIN], [], True, "admitted"),
        ([PASSWORD], [], True, "has no secret"),
        ([PASSWORD, UNPROTECTED], [], False, "has no secret"),
        ([PASSWORD], [PASSWORD], False, "admitted"),
        ([PASSWORD], [PASSWORD, LOGIN], False, "admitted"),
        ([PASSWORD, LOGIN + "2"], [PASSWORD], False, "admitted"),
        ([PASSWORD, LOGIN + "2", RESTRICTED], [PASSWORD], False, "a different secret"),
        ([PASSWORD, RESTRICTED], [PASSWORD], False, "admitted"),
        ([PASSWORD], [PASSWORD + "2"], True, "a different secret"),
        ([ACL_ONLY, LOGIN], [], True, "has no secret"),
        ([ACL_ONLY, LOGIN], [PASSWORD], False, "admitted"),
        ([ACL_ONLY], [], True, "the same masterauth or cluster-secret"),
        (["ACL SETUSER default off"], [], True, "cannot be checked"),
        ([PASSWORD, ACL_ONLY + "2"], [PASSWORD], True, "cannot be checked"),
        ([PASSWORD, OPEN_BUS], [], False, "admitted"),
        ([PASSWORD, SECRET], [PASSWORD], True, "a different secret"),
        ([SECRET, OPEN_BUS], [], True, "has no secret"),
        ([ACL_ONLY, SECRET], [SECRET], False, "admitted"),
    ],
)
def test_the_bus_admits_whom_the_client_port_admits(
    own: list[str], peers: list[str], is_local: bool, expected: str
) -> None:
    assert expected in outcome(bus_after(own), bus_after(peers, "primary_b"), is_local=is_local)


SETTINGS = [[], [PASSWORD], [PASSWORD + "2"], [ACL_ONLY], [ACL_ONLY, LOGIN + "3"], [SECRET]]


@pytest.mark.parametrize(("own", "peers"), list(product(SETTINGS, SETTINGS)))
def test_a_member_is_admitted_whatever_its_password(own: list[str], peers: list[str]) -> None:
    member = bus_after(peers, "primary_b", is_member=True)
    assert outcome(bus_after(own, is_member=True), member) == "admitted"


def test_a_forgotten_member_needs_the_password() -> None:
    own = bus_after([PASSWORD], is_member=True)
    old, new = (
        bus_after([each], "primary_b", is_member=True) for each in (PASSWORD + "2", PASSWORD)
    )
    assert own("CLUSTER", "FORGET", old("CLUSTER", "MYID")) == b"OK"
    assert "a different secret" in outcome(own, old)
    assert outcome(own, new) == "admitted"


def test_a_node_that_is_reset_is_no_member() -> None:
    peer = bus_after([PASSWORD + "2", "CLUSTER RESET"], "primary_b", is_member=True)
    assert "a different secret" in outcome(bus_after([PASSWORD], is_member=True), peer)


def test_the_secret_of_a_password_is_its_pbkdf2() -> None:
    expected = hashlib.pbkdf2_hmac("sha256", b"caf\xe9", b"bus", 10_000).hex()
    assert from_password(b"caf\xe9").decode() == expected


@pytest.mark.slow
def test_a_password_is_added_and_changed_without_an_outage(tmp_path: Path) -> None:
    def links(node: Process) -> set[int]:
        return {link[link.index(b"create-time") + 1] for link in node("CLUSTER", "LINKS")}

    with nodes(tmp_path, [OURS, OURS], "enable-debug-command yes") as (primary, replica):
        primary("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        primary("CLUSTER", "MEET", replica.host, replica.port)
        settle([primary, replica])
        replica("CLUSTER", "REPLICATE", my_id(primary))
        settle([primary, replica])
        before = links(primary)
        for word, node in product(("first", "second"), (primary, replica)):
            node("CONFIG", "SET", "masterauth", word, "requirepass", word)
            primary("SET", "key", word)
            assert primary("WAIT", 1, 20_000) == 1
        assert links(primary) == before
        primary("DEBUG", "CLUSTERLINK", "KILL", "ALL", "ALL")
        wait_until(lambda: len(primary("CLUSTER", "LINKS")) == 2, 20, "new links have opened")
        assert not links(primary) & before


@pytest.mark.slow
def test_a_node_with_a_password_does_not_start_with_an_open_bus(tmp_path: Path) -> None:
    with (
        pytest.raises(StartError, match="same masterauth or cluster-secret"),
        nodes(tmp_path, [OURS], "user default on >word ~* +@all"),
    ):
        pass


@pytest.mark.needs("redis-server")
def test_create_names_the_cure_for_a_mixed_cluster_with_a_password(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with nodes(tmp_path, [OURS, REDIS, OURS]) as group:
        for node in group:
            node("CONFIG", "SET", "requirepass", "word")
        create = ["cluster", "create", *map(place, group), "-a", "word", "--yes"]
        assert main(create, "pyredis") == 1
        assert "set cluster-bus-port-protected-mode no" in capsys.readouterr().err
        for node in group[::2]:
            node(*OPEN_BUS.split())
        assert main(create, "pyredis") == 0
