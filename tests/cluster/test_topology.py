"""A whole node while members join, leave and move, and while replicas migrate between shards."""

import struct

import pytest

from pyredis.base.interfaces.machine import Lost, Received
from pyredis.cluster.model import messages
from pyredis.cluster.model.messages import FORCEACK, MEET, MFSTART, PING, PONG, Heartbeat
from tests.cluster.rig import NEXT_EPOCH, SLOT_100, SLOTS_B
from tests.cluster.scripted import CRON_MS, KEY_A, KEY_B, NODE_TIMEOUT_MS, Node, Peer

BAN_MS = 60_000
MIGRATION_DELAY_MS = 5000


def stranger(node: Node) -> Peer:
    """Return a reachable primary that the node does not know."""
    peer = Peer(node, "slotless")
    node.peers.append(peer)
    return peer


# Joining and leaving


def test_a_meet_is_sent_although_the_other_node_has_begun_its_own_handshake() -> None:
    node = Node("primary_a")
    other = stranger(node)
    other.send(MEET)
    node("CLUSTER", "MEET", other.host, other.port)
    other.send(MEET)
    node.wait(CRON_MS)
    assert len(other.received(MEET)) == 1
    assert set(node.view()) == {each.id for each in node.members}


def test_a_meet_is_returned_with_a_ping_to_the_address_of_its_link() -> None:
    node = Node("primary_a")
    other = stranger(node)
    other.tls_port = 7443
    other.send(MEET)
    node.wait(CRON_MS)
    assert [each.type for each in other.inbox] == [PONG, PING]
    assert f"{other.host}:{other.port}@{other.bus_port},,tls-port=7443" in node.shell.text


def test_the_id_of_a_handshake_can_be_queried_and_forgotten() -> None:
    node = Node("primary_a")
    node("CLUSTER", "MEET", "10.0.0.99", 7099)
    [temporary_id] = set(node.view()) - {each.id for each in node.members}
    assert node("CLUSTER", "REPLICAS", temporary_id) == []
    assert node("CLUSTER", "COUNT-FAILURE-REPORTS", temporary_id) == 0
    for _ in range(2):
        assert node("CLUSTER", "FORGET", temporary_id) == b"OK"
        assert temporary_id not in node.view()


def test_a_node_that_gossip_introduces_has_its_role_but_no_link_until_it_is_reached() -> None:
    node = Node("primary_a")
    unreachable = Peer(node, "slotless")
    node.primary_b.gossip(messages.REPLICA, unreachable)
    node.wait(CRON_MS)
    line = node.view()[unreachable.id]
    assert line.flags == {"slave"}
    assert not line.is_linked


def test_a_replica_adopts_the_shard_id_of_its_primary_only() -> None:
    node = Node("replica_a1")
    for peer, shard_id in ((node.primary_a, b"1" * 40), (node.primary_b, b"2" * 40)):
        peer.send(PING, Heartbeat((), (messages.extension(messages.SHARD_ID, shard_id),)))
        assert node("CLUSTER", "MYSHARDID") == b"1" * 40


def test_a_lost_link_is_opened_again_each_time_and_restarts_no_timeout() -> None:
    node = Node("primary_a")
    peer = node.primary_b
    peer.is_silent = True
    node.wait(NODE_TIMEOUT_MS)
    for _ in range(2):
        peer.inbox.clear()
        node.deliver(Lost(peer.link))
        node.wait(NODE_TIMEOUT_MS // 2 + 1)
        assert len(peer.received(PING)) == 1
    assert node.flagged("fail?") == [peer]


def test_interleaved_packets_of_two_links_are_all_handled_except_a_bad_one() -> None:
    node = Node("primary_a")
    earlier = int(node.info("cluster_stats_messages_received"))
    streams = {}
    for peer in (node.primary_b, node.primary_c):
        ping = peer.packet(PING)
        unknown_version = ping[:8] + b"\0\2" + ping[10:]
        streams[peer] = ping + unknown_version + ping
    for part in (slice(100), slice(100, None)):
        for peer, stream in streams.items():
            node.deliver(Received(peer.link, stream[part]))
    assert [len(peer.received(PONG)) for peer in streams] == [2, 2]
    assert int(node.info("cluster_stats_messages_received")) == earlier + 4


def test_gossip_carries_addresses_and_unix_times() -> None:
    node = Node("primary_a")
    suspect = node.replica_b
    node.wait(NODE_TIMEOUT_MS)
    answered_ms = node.clock.time_ms
    node.time_out(suspect)
    [entry] = [each for each in node.primary_b.ping().body.gossip if each.node_id == suspect.id]
    assert (entry.host, entry.port, entry.bus_port) == (
        suspect.host,
        suspect.port,
        suspect.bus_port,
    )
    assert entry.pong_received_s == answered_ms // 1000
    assert entry.ping_sent_s == (answered_ms + NODE_TIMEOUT_MS // 2) // 1000


def test_a_replica_follows_each_new_port_of_its_primary() -> None:
    node = Node("replica_a1")
    primary = node.primary_a
    for _ in range(2):
        old_link = primary.link
        primary.port += 100
        primary.bus_port += 100
        primary.ping()
        node.wait(CRON_MS)
        assert primary.link != old_link
        assert node.source() is primary
        assert node("GET", KEY_A) == primary.moved(0)


def test_a_node_that_is_forgotten_again_is_banned_again_and_returns_unsuspected() -> None:
    node = Node("primary_a")
    gone = node.primary_b
    node.time_out(gone)
    gone.is_silent = False
    for _ in range(2):
        node("CLUSTER", "FORGET", gone.id)
        for waited_ms, is_member in ((BAN_MS - 1, False), (1001, True)):
            node.wait(waited_ms)
            node.primary_c.gossip(messages.PRIMARY, gone)
            assert (gone.id in node.view()) == is_member
    assert not any(each.reports_failure for each in node.primary_c.ping().body.gossip)


def test_a_ban_from_another_node_is_passed_on_with_the_seconds_that_are_left() -> None:
    node = Node("primary_a")

    def bans(left_s: int) -> tuple[messages.PingExtension, ...]:
        return tuple(
            messages.extension(messages.FORGOTTEN, struct.pack(">40sQ", peer.id.encode(), left_s))
            for peer in (node.replica_a2, node.replica_b)
        )

    node.primary_b.send(PING, Heartbeat((), bans(left_s=40)))
    node.wait(10_000)
    assert set(bans(left_s=30)) <= set(node.primary_c.ping().body.extensions)


def test_a_hard_reset_forgets_the_vote_the_shard_and_the_pause() -> None:
    node = Node("primary_a")
    old_shard = node("CLUSTER", "MYSHARDID")
    node.replica_a1.send(MFSTART)
    assert node.replica_a1.gets_vote(NEXT_EPOCH, FORCEACK)
    node("CLUSTER", "RESET", "HARD")
    assert node.shell.text.endswith(" 0 connected\nvars currentEpoch 0 lastVoteEpoch 0\n")
    assert node("CLUSTER", "MYSHARDID") != old_shard
    assert node("FLUSHALL") == b"OK"


# Claims


def test_each_collision_takes_an_epoch_above_the_current_one_and_announces_it() -> None:
    node = Node("primary_a")
    node("CLUSTER", "BUMPEPOCH")
    for shared in (NEXT_EPOCH, NEXT_EPOCH + 2):
        node.primary_b.config_epoch = shared
        node.primary_b.current_epoch = shared + 1
        node.primary_b.send(PONG)
        [news] = node.primary_c.received(PONG)
        assert news.header.config_epoch == news.current_epoch == shared + 2


def test_a_released_slot_that_is_claimed_again_no_longer_goes_to_a_smaller_epoch() -> None:
    node = Node("primary_c")
    node.primary_b.slots = SLOTS_B & ~SLOT_100
    node.primary_b.ping()
    assert node("GET", KEY_B) == node.primary_b.moved(100)
    node.primary_b.slots = SLOTS_B
    node.primary_b.ping()
    node.primary_a.slots |= SLOT_100
    node.primary_a.ping()
    assert node("GET", KEY_B) == node.primary_b.moved(100)


def test_a_failover_that_the_old_primary_reports_first_has_the_new_epoch() -> None:
    node = Node("primary_c")
    new = node.replica_b
    new.primary, new.slots, new.config_epoch = None, SLOTS_B, NEXT_EPOCH
    node.primary_b.follow(new)
    assert node("GET", KEY_B) == new.moved(100)
    assert node.view()[new.id].config_epoch == NEXT_EPOCH


# Replica migration


def source_after(node: Node, orphaned_ms: int = MIGRATION_DELAY_MS + 1) -> Peer | None:
    """Let the replica notice any orphan, and return its primary ``orphaned_ms`` later."""
    node.wait(CRON_MS)
    node.wait(orphaned_ms)
    return node.source()


@pytest.mark.parametrize(
    ("me", "orphaned_ms", "moves"),
    [
        ("replica_a1", MIGRATION_DELAY_MS, False),
        ("replica_a1", MIGRATION_DELAY_MS + 1, True),
        ("replica_a2", MIGRATION_DELAY_MS + 1, False),
    ],
)
def test_the_spare_replica_with_the_smallest_id_moves_after_five_seconds(
    me: str, orphaned_ms: int, moves: bool
) -> None:
    node = Node(me)
    node.primary_c.declare_failed(node.replica_b)
    assert source_after(node, orphaned_ms) is (node.primary_b if moves else node.primary_a)


def test_a_primary_that_a_failover_has_left_alone_gets_a_replica() -> None:
    node = Node("replica_a1")
    node.primary_c.declare_failed(node.primary_b)
    node.replica_b.take_over(NEXT_EPOCH)
    assert source_after(node) is node.replica_b


def test_a_primary_whose_replica_has_left_on_purpose_gets_no_other() -> None:
    node = Node("replica_a1")
    node.replica_b.follow(node.primary_c)
    assert source_after(node) is node.primary_a
    node.primary_b.declare_failed(node.replica_b)
    assert source_after(node) is node.primary_c


def test_a_primary_is_orphaned_if_one_replica_leaves_and_the_other_fails() -> None:
    node = Node("replica_a1")
    node.replica_a2.follow(node.primary_b)
    node.replica_a2.follow(node.primary_a)
    node.primary_c.declare_failed(node.replica_b)
    assert source_after(node) is node.primary_b


def test_a_further_slot_does_not_make_a_primary_without_replicas_an_orphan() -> None:
    node = Node("replica_a1")
    node.primary_c.claim(SLOT_100, NEXT_EPOCH)
    assert source_after(node) is node.primary_a


def test_a_suspected_replica_leaves_no_orphan() -> None:
    node = Node("replica_a1")
    node.time_out(node.replica_b)
    assert source_after(node) is node.primary_a


def test_a_replica_stays_while_its_only_sibling_is_suspected() -> None:
    node = Node("replica_a1")
    node.time_out(node.replica_a2)
    node.primary_c.declare_failed(node.replica_b)
    assert source_after(node) is node.primary_a


def test_the_last_replica_of_a_primary_stays_even_without_a_barrier() -> None:
    node = Node("replica_a1", cluster_migration_barrier=0)
    node.primary_c.declare_failed(node.replica_a2)
    node.primary_c.declare_failed(node.replica_b)
    assert source_after(node) is node.primary_a


def test_the_spare_replica_comes_from_the_largest_shard_whatever_its_id() -> None:
    node = Node("replica_a1")
    other = stranger(node)  # Its ID is the smallest of all replicas.
    other.primary = node.primary_c
    node.primary_c.gossip(messages.REPLICA, other)
    node.primary_c.declare_failed(node.replica_b)
    assert source_after(node) is node.primary_b
