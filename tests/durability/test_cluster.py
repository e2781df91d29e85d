"""What nodes.conf holds when a cluster node reveals its ID, a vote, an epoch or its slots."""

import errno
import re
from collections.abc import Callable

import pytest

from pyredis.cluster.model import messages, packets
from pyredis.cluster.model.view import SAVE_DELAY_MS, SYNC_DELAY_MS
from pyredis.local.ports import free_cluster_port
from tests.durability.helpers import (
    ALWAYS,
    FORKS,
    SECOND_MS,
    aof_outcomes,
)
from tests.support.recorded import Moment, RecordedServer

pytestmark = FORKS

NODES = "etc/nodes.conf"
A_ID = "a" * 40
B_ID = "b" * 40
ALL_SLOTS = "0-16383"
SLOT_OF_KEY = 12539  # of the key "key"
TICK_MS = 100
WRITABLE_DELAY_MS = 2000  # for which a primary that has started refuses commands
BUSY_THRESHOLD_MS = 5000


def line(node_id: str, port: int, slots: str = "", epoch: int = 1, primary_id: str = "-") -> str:
    role = "master" if primary_id == "-" else "slave"
    address = f"127.0.0.1:{port}@{port + 10000}"
    return f"{node_id} {address} {role} {primary_id} 0 0 {epoch} connected {slots}".strip()


def start(node: RecordedServer, *lines: str, options: tuple[object, ...] = ()) -> None:
    """Start a node with these lines in its file. The first one is its own."""
    text = "".join(f"{each}\n" for each in lines)
    node.install({NODES: re.sub("master|slave", r"myself,\g<0>", text, count=1).encode()})
    node.start("--cluster-enabled", "yes", "--cluster-config-file", NODES, *options)


def saved(moment: Moment) -> str:
    """Return the text of the file, which must be the same after any power cut."""
    text, *others = moment.versions(NODES)
    assert not others, "the file is not durable"
    return text.decode()


def own_line(moment: Moment) -> str:
    return next(each for each in saved(moment).splitlines() if "myself" in each)


def sends(node: RecordedServer, matches: Callable[[messages.Message], object]) -> list[Moment]:
    """Return the moments at which a node sent a matching message on the bus."""
    return [
        moment
        for moment in node.find("send", packets.SIGNATURE)
        if any(matches(packets.decode(each)) for each in packets.PacketReader().feed(moment.sent))
    ]


def votes(node: RecordedServer) -> list[Moment]:
    return sends(node, lambda message: message.type == messages.AUTH_ACK)


def wait_for_bus(*nodes: RecordedServer) -> None:
    """Let time pass until each of two nodes knows the other, and has a link to it."""

    def are_linked() -> bool:
        for node in nodes:
            node.advance(TICK_MS)
        views = [node("CLUSTER", "NODES") for node in nodes]
        return all(view.count(b" connected") == 2 and b"handshake" not in view for view in views)

    nodes[0].until(are_linked)


# One node


def test_each_new_id_is_durable_before_it_is_revealed(server: RecordedServer) -> None:
    start(server)
    first_id = server("CLUSTER", "MYID")
    assert own_line(server.first("send", first_id)).startswith(first_id.decode())
    reset = server.ask("CLUSTER", "RESET", "HARD")
    assert own_line(reset).startswith(server("CLUSTER", "MYID").decode())


def test_new_slots_and_epochs_are_durable_before_the_reply(server: RecordedServer) -> None:
    start(server, line(A_ID, server.port), line(B_ID, free_cluster_port(), "9", epoch=5))
    for command, end_of_line in (
        ("ADDSLOTS 1", " 1 connected 1"),
        ("ADDSLOTSRANGE 2 4", " 1 connected 1-4"),
        ("BUMPEPOCH", " 6 connected 1-4"),
        (f"SETSLOT 9 NODE {A_ID}", " 6 connected 1-4 9"),
    ):
        assert own_line(server.ask("CLUSTER", *command.split())).endswith(end_of_line)
    assert all(B_ID.encode() in text for each in server.moments for text in each.versions(NODES))


@pytest.fixture
def owner(server: RecordedServer) -> RecordedServer:
    """A node with all slots and one key. It knows a primary without slots."""
    other = line(B_ID, free_cluster_port(), epoch=0)
    start(server, line(A_ID, server.port, ALL_SLOTS), other, options=ALWAYS)
    server.until(lambda: server("SET", "key", 1) == b"OK", WRITABLE_DELAY_MS)
    server.forget()
    return server


def test_a_slot_with_keys_is_durably_migrating_before_the_reply(owner: RecordedServer) -> None:
    reply = owner.ask("CLUSTER", "SETSLOT", SLOT_OF_KEY, "MIGRATING", B_ID)
    assert own_line(reply).endswith(f"[{SLOT_OF_KEY}->-{B_ID}]")


def test_a_removed_slot_is_written_at_once_and_synced_in_a_second(owner: RecordedServer) -> None:
    assert b" 1-16383\n" in owner.ask("CLUSTER", "DELSLOTS", 0).written[NODES]
    owner.advance(SECOND_MS)
    assert own_line(owner.ask("PING")).endswith(" 1-16383")


def test_a_shutdown_syncs_the_last_change(owner: RecordedServer) -> None:
    owner("CLUSTER", "DELSLOTS", 0)
    owner.client.send("SHUTDOWN", "NOSAVE")
    assert own_line(owner.first("exit")).endswith(" 1-16383")


@pytest.mark.parametrize("last", ["CLUSTER SAVECONFIG", "CLUSTER RESET"])
def test_the_file_is_never_ahead_of_the_aof(owner: RecordedServer, last: str) -> None:
    owner.client.socket.sendall(f"DEL key\r\nCLUSTER FLUSHSLOTS\r\n{last}\r\n".encode())
    assert aof_outcomes(owner.first(f"rename * {NODES}")) == {""}
    assert own_line(owner.first("send", b"+OK")).endswith(" connected")


def test_a_reset_replica_saves_its_new_role_before_its_empty_data(server: RecordedServer) -> None:
    """Otherwise it could restart as a replica that has its old offset, but no keys."""
    primary = line(A_ID, free_cluster_port(), ALL_SLOTS)
    start(server, line(B_ID, server.port, primary_id=A_ID), primary)
    server.forget()  # The start has written an empty snapshot.
    server.ask("CLUSTER", "RESET")
    assert "myself,master" in saved(server.first("rename * dump.rdb"))


def test_a_change_is_durable_before_output_leaves_during_a_script(server: RecordedServer) -> None:
    start(server)
    server.connect()("SUBSCRIBE", "news")
    server.forget()
    pipeline = b"CLUSTER ADDSLOTS 1\r\nPUBLISH news added\r\nEVAL 'while true do end' 0\r\n"
    server.client.socket.sendall(pipeline)
    server.until(lambda: server.find("send"), BUSY_THRESHOLD_MS)
    server.kill()
    assert own_line(server.first("send", b"added")).endswith(" connected 1")


def test_a_file_that_is_a_mount_point_is_synced_in_place(server: RecordedServer) -> None:
    start(server)
    with server.failing("rename *", errno.EBUSY):
        assert own_line(server.ask("CLUSTER", "ADDSLOTS", 1)).endswith(" connected 1")


# Two nodes


def test_a_node_that_was_met_is_durable_when_it_is_listed(
    server: RecordedServer, peer: RecordedServer
) -> None:
    start(server, line(A_ID, server.port))
    start(peer, line(B_ID, peer.port, epoch=2))
    server("CLUSTER", "MEET", "127.0.0.1", peer.port)
    wait_for_bus(server, peer)
    assert B_ID in saved(server.first("send", f"{B_ID} 127.0.0.1".encode()))


@pytest.fixture
def shard(server: RecordedServer, peer: RecordedServer) -> tuple[RecordedServer, RecordedServer]:
    """A primary, which is the only voter, and its replica. The current epoch is 1."""
    primary_line = line(A_ID, server.port, ALL_SLOTS)
    replica_line = line(B_ID, peer.port, primary_id=A_ID)
    start(server, primary_line, replica_line)
    start(peer, replica_line, primary_line)
    wait_for_bus(server, peer)
    return server, peer


def test_a_vote_and_the_victory_are_durable_before_they_are_sent(
    shard: tuple[RecordedServer, RecordedServer],
) -> None:
    """Only the request does not wait for the disk."""
    voter, candidate = shard
    for delay_ms in (SAVE_DELAY_MS, SYNC_DELAY_MS):  # A delayed write could meet the request.
        candidate.advance(delay_ms)
        candidate("PING")
    candidate.ask("CLUSTER", "FAILOVER", "FORCE")

    def claims() -> list[Moment]:
        return sends(candidate, lambda message: not message.header.is_replica)

    candidate.until(claims, TICK_MS)
    [request] = sends(candidate, lambda message: message.type == messages.AUTH_REQUEST)
    assert not any(b"currentEpoch 2" in text for text in request.versions(NODES))
    assert "currentEpoch 2 lastVoteEpoch 2" in saved(votes(voter)[0])
    assert own_line(claims()[0]).endswith(f" 2 connected {ALL_SLOTS}")


@pytest.mark.parametrize("call", [f"sync {NODES}*", "sync etc"])
def test_a_voter_whose_sync_fails_exits_without_voting(
    shard: tuple[RecordedServer, RecordedServer], call: str
) -> None:
    voter, candidate = shard
    voter.ask("CONFIG", "SET", "ha-extensions", "none")  # with full-disk, it keeps trying
    with voter.failing(call):
        candidate.ask("CLUSTER", "FAILOVER", "FORCE")
        candidate.advance(TICK_MS)
    voter.first("exit")
    assert not votes(voter)
