"""What a simulated client sends, and when, to servers whose replies a test dictates."""

from typing import Any

import pytest

from pyredis.lab.clients.client import SimClient
from pyredis.lab.clients.connection import Connection, ReplyPosition
from pyredis.lab.clients.load import Load, Wait
from pyredis.lab.cluster.client import ClusterConnection
from pyredis.lab.history.operations import ClientHistory
from pyredis.lab.scenario.network_settings import Latency, configure_network
from pyredis.lab.world.network import Endpoint, SimNetwork
from pyredis.lab.world.trace import Trace
from pyredis.lab.world.world import US_PER_MS as MS
from pyredis.lab.world.world import World
from pyredis.protocol.client.replies import ReplyReader

LOAD = Load("w", ("a", "b"), interval_us=100 * MS, start_us=0, timeout_us=200 * MS)
SEARCHING = LOAD._replace(finds_primary=True)
USUAL = {
    "ROLE": "*1 $6 master",
    "SETBIT": ":0",
    "WAIT": ":1",
    "CLUSTER": "*2 *3 :0 :4 *2 $1 a :6379 *3 :5 :5 *2 $1 b :6379",
}


class Servers:
    """The servers a and b, on a network without delay, and one client.

    ``replies`` has RESP replies by server and command, with spaces for line ends and "_" for
    spaces; "" means no reply. ``log`` gets each connection and request, with its time in ms.
    """

    def __init__(self, load: Load, replies: dict[str, str], until_ms: int) -> None:
        self.world, self.replies = World(1), replies
        self.log: list[str] = []
        self.waits: list[tuple[str, int, int]] = []
        network = SimNetwork(self.world, Trace())
        configure_network(network.settings, Latency(0, 0))
        for name in "ab":
            network.host(name).ports[6379] = self.accept
        kind = Connection if load.slot is None else ClusterConnection
        connection = kind(self.world, network, load, 6379, self.mark)
        self.client = SimClient(self.world, Trace(), connection, self, ClientHistory())
        self.world.run(until_ms * MS)

    def note(self, endpoint: Endpoint, what: str) -> None:
        self.log.append(f"{self.world.now_us // MS} {endpoint.host.name} {what}")

    def accept(self, endpoint: Endpoint) -> None:
        endpoint.owner, endpoint.state = self, ReplyReader()
        self.note(endpoint, "open")

    def received(self, endpoint: Any, data: bytes) -> None:
        endpoint.state.receive(data)
        for argv in endpoint.state.replies():
            name = argv[0].decode()
            self.note(endpoint, name)
            if reply := self.replies.get(f"{endpoint.host.name} {name}", USUAL.get(name, "+OK")):
                endpoint.send(f"{reply} ".replace(" ", "\r\n").replace("_", " ").encode())

    def lost(self, endpoint: Endpoint, reason: str) -> None:
        self.note(endpoint, "close")

    def mark(self, endpoint: Endpoint) -> ReplyPosition:
        return ReplyPosition(endpoint.host.name, self.world.now_us, "", 0)

    def on_wait(self, client: SimClient, node: str, number: int, count: int) -> None:
        self.waits.append((node, number, count))


FOUND = "0 a open, 0 a ROLE, 100 a SETBIT"
IN_SLOT = SEARCHING._replace(slot=4)
OWNER = "0 a open, 0 a CLUSTER, 0 a close, 0 a open, 100 a SETBIT"


@pytest.mark.parametrize(
    ("load", "replies", "until_ms", "expected"),
    [
        (LOAD._replace(end_us=200 * MS), {}, 400, "0 a open, 100 a SETBIT, 200 a SETBIT"),
        (
            LOAD._replace(busy_us=(200 * MS, 400 * MS)),
            {},
            400,
            "0 a open, 100 a SETBIT, 400 a SETBIT",
        ),
        (LOAD._replace(password="x"), {}, 200, "0 a open, 100 a AUTH, 100 a SETBIT, 200 a SETBIT"),
        (
            LOAD._replace(lifetime_us=200 * MS),
            {},
            300,
            "0 a open, 100 a SETBIT, 200 a close, 200 b open, 300 b SETBIT",
        ),
        (LOAD, {"a SETBIT": ""}, 500, "0 a open, 100 a SETBIT, 400 a close, 500 b open"),
        (
            LOAD._replace(wait=Wait(1, 100)),
            {"a WAIT": ""},
            500,
            "0 a open, 100 a SETBIT, 100 a WAIT, 500 a close",
        ),
        (LOAD, {"a SETBIT": "-READONLY"}, 200, "0 a open, 100 a SETBIT, 200 a SETBIT"),
        (LOAD, {"a SETBIT": ">1 +push :0"}, 200, "0 a open, 100 a SETBIT, 200 a SETBIT"),
        (SEARCHING, {"a SETBIT": "-ERR"}, 200, f"{FOUND}, 200 a SETBIT"),
        (
            SEARCHING._replace(retry_us=200 * MS),
            {"a SETBIT": "-READONLY_replica"},
            300,
            f"{FOUND}, 100 a close, 300 b open, 300 b ROLE",
        ),
        *(
            (
                SEARCHING,
                {"a ROLE": role},
                100,
                "0 a open, 0 a ROLE, 0 a close, 100 b open, 100 b ROLE",
            )
            for role in ("*1 $5 slave", "*0", ":1")
        ),
        (IN_SLOT, {}, 100, OWNER),
        (IN_SLOT._replace(slot=5), {}, 0, "0 a open, 0 a CLUSTER, 0 a close, 0 b open"),
        (IN_SLOT, {"a CLUSTER": "-ERR"}, 0, "0 a open, 0 a CLUSTER, 0 a close"),
        (IN_SLOT, {"a SETBIT": "-TRYAGAIN"}, 200, f"{OWNER}, 200 a SETBIT"),
        (IN_SLOT, {"a SETBIT": "-CLUSTERDOWN"}, 100, f"{OWNER}, 100 a close"),
        (
            IN_SLOT,
            {"a SETBIT": "-MOVED_4_b:6379"},
            200,
            f"{OWNER}, 100 a close, 100 b open, 100 b SETBIT, 200 b SETBIT",
        ),
        (
            IN_SLOT,
            {"a SETBIT": "-ASK_4_b:6379"},
            200,
            f"{OWNER}, 100 a close, 100 b open, 100 b ASKING, 100 b SETBIT, "
            "200 b close, 200 a open",
        ),
    ],
)
def test_requests(load: Load, replies: dict[str, str], until_ms: int, expected: str) -> None:
    assert ", ".join(Servers(load, replies, until_ms).log) == expected


def test_a_client_follows_sixteen_redirections() -> None:
    servers = Servers(IN_SLOT, {"a SETBIT": "-MOVED_4_:6379"}, 100)
    assert servers.log.count("100 a SETBIT") == servers.client.connection.errors["MOVED"] == 17


def test_the_count_of_a_wait_is_checked_and_recorded() -> None:
    servers = Servers(LOAD._replace(wait=Wait(12, 10)), {"a WAIT": ":12"}, 200)
    assert servers.waits == [("a", 0, 12), ("a", 1, 12)]
    assert servers.client.ledger.confirmed([0, 1, 2]) == 2
    refused = Servers(LOAD._replace(wait=Wait(0, 10)), {"a WAIT": "-ERR"}, 100)
    assert (refused.waits, refused.client.ledger.confirmed([0])) == ([], 0)


@pytest.mark.parametrize(
    ("replies", "until_ms", "problem"),
    [
        ({}, 0, "w did nothing: the run ended by its start time"),
        ({}, 1, "w could not write anything"),
        (
            {"a SETBIT": "-OOM_no"},
            200,
            "none of the 2 writes of w was acknowledged; error replies: OOM 2",
        ),
        ({"a WAIT": "-ERR"}, 300, ""),
        ({"a WAIT": "-ERR"}, 400, "none of the 4 WAITs of w got a reply; error replies: ERR 4"),
        ({}, 400, ""),
    ],
)
def test_a_client_that_was_not_served(replies: dict[str, str], until_ms: int, problem: str) -> None:
    assert Servers(LOAD._replace(wait=Wait(1, 10)), replies, until_ms).client.problem() == problem
