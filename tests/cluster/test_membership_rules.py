"""Each condition of gossip, links, handshakes and membership, tested alone."""

from typing import Any

import pytest

from pyredis.base.interfaces.machine import Address, Close, Connect, Connected, Lost, Received, Send
from pyredis.base.timers import NEVER
from pyredis.cluster.model import messages
from pyredis.cluster.model.actions import Deliver, DropData, ReplicateFrom, RoutesChanged
from pyredis.cluster.model.messages import (
    FAIL,
    MEET,
    PING,
    PONG,
    Failure,
    Gossip,
    Heartbeat,
)
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.model.packets import decode
from pyredis.cluster.rules import cron, gossip, health, heartbeats, members
from pyredis.cluster.server import admin, status
from tests.cluster.rig import (
    CURRENT_EPOCH,
    NEXT_EPOCH,
    NODE_IDS,
    NODE_TIMEOUT_MS,
    SLOT_0,
    SLOTS_B,
    UNKNOWN_ID,
    Rig,
)

NEW_PORT = 1  # No node of the rig has it.

# Gossip


def entry(node: KnownNode, flags: int = 0, **changes: Any) -> Gossip:
    found = Gossip(node.raw_id, 0, 0, node.host.encode(), node.port, node.bus_port, flags)
    return found._replace(**changes)


def test_only_a_primary_can_make_and_withdraw_a_failure_report() -> None:
    rig = Rig("primary_a")
    for sender in (rig.replica_b, rig.primary_b):
        gossip.on_gossip(rig.cluster, sender, (entry(rig.primary_c, messages.PFAIL),))
    gossip.on_gossip(rig.cluster, rig.replica_b, (entry(rig.primary_c),))
    assert list(rig.primary_c.failure_reports) == [rig.primary_b.id]
    gossip.on_gossip(rig.cluster, rig.primary_b, (entry(rig.primary_c),))
    assert not rig.primary_c.failure_reports


def adopts_pong(rig: Rig, *, seconds_from_now: int = 0) -> bool:
    """Return whether a PONG of ``primary_c`` in gossip replaces our own, which is 2 s old."""
    own_ms = rig.primary_c.pong_ms = rig.now - 2000
    time_s = rig.server.wall_ms() // 1000 + seconds_from_now
    gossip.on_gossip(rig.cluster, rig.primary_b, (entry(rig.primary_c, pong_received_s=time_s),))
    return rig.primary_c.pong_ms != own_ms


def test_a_pong_that_another_node_has_seen_saves_a_ping() -> None:
    rig = Rig("primary_a")
    assert adopts_pong(rig)
    assert rig.primary_c.pong_ms == rig.now


@pytest.mark.parametrize("seconds", [-3, 1])
def test_a_pong_that_is_older_than_ours_or_in_the_future_is_ignored(seconds: int) -> None:
    assert not adopts_pong(Rig("primary_a"), seconds_from_now=seconds)


def test_a_pong_in_gossip_does_not_answer_our_own_ping() -> None:
    rig = Rig("primary_a")
    rig.primary_c.ping_pending_since_ms = rig.now
    assert not adopts_pong(rig)


def test_a_pong_in_gossip_is_ignored_while_a_voter_reports_the_node() -> None:
    rig = Rig("primary_a")
    rig.primary_c.failure_reports[rig.primary_a.id] = rig.now
    assert not adopts_pong(rig)


@pytest.mark.parametrize(
    "flaw", [{}, {"flags": messages.NOADDR}, {"raw_host": b"a b"}, {"raw_id": b"?" * 40}], ids=str
)
def test_gossip_introduces_and_moves_nodes_only_with_a_usable_address(flaw: Any) -> None:
    rig = Rig("primary_a")
    health.set_health(rig.cluster, rig.primary_c, Health.PFAIL)
    health.set_health(rig.cluster, rig.slotless, Health.PFAIL)
    rig.slotless.host = ""
    for node in (rig.primary_b, rig.primary_c, rig.slotless, KnownNode(UNKNOWN_ID)):
        moved = entry(node, raw_host=b"10.0.0.8", port=NEW_PORT)
        gossip.on_gossip(rig.cluster, rig.replica_b, (moved._replace(**flaw),))
    found = [node.id for node in rig.cluster.nodes.values() if node.port == NEW_PORT]
    assert found == ([] if flaw else [rig.primary_c.id, rig.slotless.id, UNKNOWN_ID])


def test_gossip_includes_all_pfail_nodes_and_no_unusable_node() -> None:
    rig = Rig("primary_a")
    health.set_health(rig.cluster, rig.replica_b, Health.PFAIL)
    health.set_health(rig.cluster, rig.replica_a2, Health.FAIL)
    rig.primary_c.link = rig.slotless.link = None
    rig.replica_a1.host = ""
    rig.replica_a2.no_failover = rig.primary_c.supports_extensions = True
    seen = set()
    for _ in range(12):
        about = gossip.collect(rig.cluster, rig.primary_b)
        assert [each.raw_id for each in about].count(rig.replica_b.raw_id) == 1
        seen |= {(each.node_id, each.flags) for each in about}
    assert seen == {
        (rig.primary_c.id, messages.PRIMARY | messages.EXTENSIONS),
        (rig.replica_a2.id, messages.REPLICA | messages.FAILED | messages.NOFAILOVER),
        (rig.replica_b.id, messages.REPLICA | messages.PFAIL),
    }


# Links


def watch_primary_b(rig: Rig, *, after_ms: int) -> None:
    rig.wait(after_ms)
    cron.watch(rig.cluster, rig.primary_b)


def test_a_node_is_pinged_after_half_a_timeout() -> None:
    rig = Rig("primary_a")
    watch_primary_b(rig, after_ms=NODE_TIMEOUT_MS // 2)
    assert not rig.cluster.actions
    watch_primary_b(rig, after_ms=1)
    assert rig.sent_to(PING) == [rig.primary_b]


def test_a_link_is_replaced_half_a_timeout_after_an_unanswered_ping() -> None:
    rig = Rig("primary_a")
    watch_primary_b(rig, after_ms=NODE_TIMEOUT_MS // 2 + 1)  # This sends the ping.
    watch_primary_b(rig, after_ms=NODE_TIMEOUT_MS // 2)
    assert not rig.actions_of(Close)

    watch_primary_b(rig, after_ms=1)
    assert len(rig.actions_of(Close)) == 1
    assert not rig.actions_of(Connect)

    rig.wait(cron.PERIOD_MS)
    cron.run(rig.cluster)
    assert len(rig.actions_of(Close)) == 1
    assert len(rig.actions_of(Connect)) == 1
    assert rig.primary_b.link is not None
    assert not rig.primary_b.link.queued  # The pending ping is repeated when the link opens.
    assert rig.primary_b.health is Health.OK


def test_the_timeout_starts_at_the_next_ping_and_not_when_the_link_is_lost() -> None:
    rig = Rig("primary_a")
    assert rig.primary_b.link is not None
    rig.cluster.drop_link(rig.primary_b.link)
    watch_primary_b(rig, after_ms=NODE_TIMEOUT_MS // 2)
    assert rig.primary_b.ping_pending_since_ms is None
    watch_primary_b(rig, after_ms=1)
    assert rig.primary_b.ping_pending_since_ms == rig.now


def test_only_a_pong_answers_a_ping() -> None:
    rig = Rig("primary_a")
    for _ in range(2):
        heartbeats.ping(rig.cluster, rig.primary_b)
        rig.wait(1)
    rig.receive(rig.primary_b, PING)
    assert rig.primary_b.ping_pending_since_ms == rig.now - 2
    assert rig.sent_to(PONG) == [rig.primary_b]
    rig.cluster.rules_are_due = False
    rig.receive(rig.primary_b, PONG)
    assert rig.primary_b.ping_pending_since_ms is None
    assert rig.sent_to(PONG) == [rig.primary_b]
    assert not rig.cluster.rules_are_due


def test_a_node_at_whose_address_another_answers_is_never_flagged() -> None:
    rig = Rig("replica_a1")
    rig.receive(rig.primary_a, PONG, node_id=UNKNOWN_ID)
    assert rig.primary_a.link is None
    assert rig.primary_a.host == ""
    assert rig.is_saved
    for _ in range(2):
        rig.wait(5000)
        cron.run(rig.cluster)
    assert rig.primary_a.link is None
    assert rig.primary_a.health == Health.OK
    assert rig.primary_b.health == Health.PFAIL


@pytest.mark.parametrize(
    ("node_id", "kind"), [(UNKNOWN_ID, PING), (NODE_IDS["primary_a"], PONG)], ids=["unknown", "own"]
)
def test_messages_from_unknown_nodes_and_from_this_node_are_ignored(
    node_id: str, kind: int
) -> None:
    rig = Rig("primary_a")
    rig.receive(rig.primary_b, FAIL, Failure(rig.primary_c.id), node_id=node_id, epoch=NEXT_EPOCH)
    rig.cluster.bus.accept(rig.now, -1, "10.0.0.8", "10.0.0.1")
    rig.primary_b.link = rig.cluster.bus.links[-1]
    news = Heartbeat((entry(KnownNode("d" * 40, "10.0.0.7")),))
    rig.receive(rig.primary_b, kind, news, node_id=node_id, epoch=NEXT_EPOCH)
    assert rig.cluster.fail_nodes == []
    assert rig.cluster.current_epoch == CURRENT_EPOCH
    assert len(rig.cluster.nodes) == len(NODE_IDS)
    assert not rig.cluster.handshakes
    rig.receive(rig.primary_b, MEET, news, node_id=UNKNOWN_ID)
    assert len(rig.cluster.handshakes) == 1
    assert len(rig.cluster.nodes) == len(NODE_IDS)


def test_a_new_inbound_link_replaces_the_old_one() -> None:
    rig = Rig("primary_a")
    sender = KnownNode(rig.primary_b.id)
    rig.primary_b.link = None
    for number in (-1, -2):
        rig.cluster.bus.accept(rig.now, number, "", "")
    for number in (-1, -2, -2):
        sender.link = rig.cluster.bus.links[number]
        rig.receive(sender, messages.AUTH_ACK)
    assert rig.actions_of(Close) == [Close(-1)]
    assert rig.primary_b.inbound == sender.link


# Membership


@pytest.mark.parametrize(
    ("settings", "ban_ms"), [({}, 60_000), ({"cluster_blacklist_ttl": 5}, 5000)]
)
def test_a_forgotten_node_leaves_no_trace_and_is_banned(
    settings: dict[str, Any], ban_ms: int
) -> None:
    rig = Rig("primary_a", **settings)
    cluster = rig.cluster
    cluster.migrating = {0: rig.primary_b, 1: rig.primary_c}
    cluster.importing = {100: rig.primary_b}
    rig.primary_c.failure_reports = {rig.primary_b.id: rig.now}
    health.set_health(cluster, rig.primary_b, Health.FAIL)
    admin.forget(cluster, rig.primary_b.raw_id)
    assert cluster.migrating == {1: rig.primary_c}
    assert cluster.importing == {}
    assert cluster.table.owned & SLOTS_B == 0
    assert not cluster.fail_nodes
    assert not rig.primary_c.failure_reports
    assert not rig.primary_b.link
    assert rig.replica_b.primary is None
    assert rig.replica_a1.primary == rig.primary_a
    assert len(rig.actions_of(RoutesChanged)) == 1
    for duration_ms in (ban_ms - 1, 1):
        assert rig.primary_b.id not in cluster.nodes
        rig.wait(duration_ms)
        gossip.on_gossip(cluster, rig.primary_c, (entry(rig.primary_b),))
    assert rig.primary_b.id in cluster.nodes
    assert cluster.forgotten == {}


def test_a_ban_excludes_this_node_and_its_primary_and_is_not_extended() -> None:
    rig = Rig("replica_a1")
    for node in (rig.replica_a1, rig.primary_a, rig.slotless):
        members.on_ban(rig.cluster, node.id, left_ms=1000)
    members.on_ban(rig.cluster, rig.slotless.id, left_ms=9000)
    assert rig.cluster.forgotten == {rig.slotless.id: rig.now + 1000}
    assert len(rig.cluster.nodes) == len(NODE_IDS) - 1
    assert rig.is_saved
    assert rig.actions_of(RoutesChanged) == []


def test_a_replica_follows_its_primary_to_an_address_from_gossip() -> None:
    rig = Rig("replica_a1")
    health.set_health(rig.cluster, rig.primary_a, Health.PFAIL)
    gossip.on_gossip(rig.cluster, rig.primary_b, (entry(rig.primary_a, port=NEW_PORT),))
    assert rig.actions_of(ReplicateFrom) == [ReplicateFrom(rig.primary_a.host, NEW_PORT)]


def test_a_new_address_closes_the_link_and_redirects_replication() -> None:
    rig = Rig("replica_a1")
    members.update_address(
        rig.cluster,
        rig.primary_a,
        rig.primary_a.host,
        rig.primary_a.port,
        0,
        rig.primary_a.bus_port,
    )
    assert not rig.is_saved
    members.update_address(
        rig.cluster, rig.primary_b, rig.primary_b.host, 1, 0, rig.primary_b.bus_port
    )
    assert rig.cluster.actions == []
    assert rig.is_saved
    members.update_address(rig.cluster, rig.primary_a, "10.0.0.8", 1, 0, 2)
    assert rig.primary_a.link is None
    assert rig.actions_of(ReplicateFrom) == [ReplicateFrom("10.0.0.8", 1)]


def complete_handshake(rig: Rig, node_id: str, epoch: int = CURRENT_EPOCH) -> None:
    """Start a handshake with ``NEW_PORT``, twice, and let the node with that ID answer."""
    for _ in range(2):
        members.start_handshake(rig.cluster, "10.0.0.8", NEW_PORT, bus_port=2)
    [handshake] = rig.cluster.handshakes.values()
    members.advance_handshakes(rig.cluster)
    sender = KnownNode(node_id, "10.0.0.8", NEW_PORT, bus_port=2)
    sender.link = handshake.link
    rig.receive(sender, PONG, epoch=epoch)
    assert not rig.cluster.handshakes


def test_a_handshake_adds_a_new_node_and_lifts_its_ban() -> None:
    rig = Rig("primary_a")
    rig.cluster.forgotten[UNKNOWN_ID] = NEVER
    complete_handshake(rig, UNKNOWN_ID, NEXT_EPOCH)
    assert rig.cluster.nodes[UNKNOWN_ID].port == NEW_PORT
    assert rig.cluster.must_sync
    assert rig.cluster.current_epoch == NEXT_EPOCH
    assert not rig.cluster.forgotten
    assert not rig.actions_of(Close)


@pytest.mark.parametrize(
    ("name", "moves"), [("primary_a", False), ("primary_b", False), ("primary_c", True)]
)
def test_a_handshake_with_a_member_moves_it_only_if_it_is_disconnected(
    name: str, moves: bool
) -> None:
    rig = Rig("primary_a")
    rig.primary_c.link = None
    rig.cluster.forgotten[UNKNOWN_ID] = NEVER
    node = rig.node(name)
    old_port = node.port
    complete_handshake(rig, node.id)
    assert node.port == (NEW_PORT if moves else old_port)
    assert not rig.cluster.must_sync
    assert rig.cluster.forgotten
    assert rig.actions_of(Close)


@pytest.mark.parametrize(
    ("me", "keys", "word", "epoch", "drops"),
    [
        ("primary_a", 0, b"SOFT", CURRENT_EPOCH, []),
        ("replica_a1", SLOT_0, b"HARD", 0, [DropData()]),
    ],
)
def test_a_reset_leaves_a_lone_empty_primary(
    me: str, keys: int, word: bytes, epoch: int, drops: list[DropData]
) -> None:
    rig = Rig(me)
    cluster = rig.cluster
    members.start_handshake(cluster, "10.0.0.8", NEW_PORT, bus_port=2)
    members.forget(cluster, rig.slotless)
    rig.server.keys = keys
    admin.reset(cluster, word)
    assert not cluster.handshakes
    assert not cluster.forgotten
    assert not cluster.table.owned
    assert list(cluster.nodes.values()) == [cluster.myself]
    assert cluster.must_sync
    assert cluster.current_epoch == epoch
    assert rig.actions_of(DropData) == drops
    assert rig.actions_of(RoutesChanged)


# Handshakes, addresses and extensions


def test_a_handshake_sends_a_meet_on_each_link_until_it_expires() -> None:
    rig = Rig("primary_a")
    members.start_handshake(rig.cluster, "10.0.0.8", NEW_PORT, bus_port=2, sends_meet=True)
    [handshake] = rig.cluster.handshakes.values()
    for count in (1, 2):
        members.advance_handshakes(rig.cluster)
        assert handshake.link is not None
        rig.machine.step(rig.now, Connected(handshake.link.number, Address("", "")))
        assert rig.cluster.bus.sent[MEET] == count
        rig.cluster.drop_link(handshake.link)
    rig.wait(NODE_TIMEOUT_MS + 1)
    members.advance_handshakes(rig.cluster)
    assert not rig.cluster.handshakes


@pytest.mark.parametrize(
    ("kind", "announced", "is_in_use", "host"),
    [
        (PING, "", False, "new"),
        (PING, "", True, "old"),
        (MEET, "", True, "new"),
        (MEET, "announced", True, "announced"),
    ],
)
def test_a_node_learns_its_own_address_from_inbound_links(
    kind: int, announced: str, is_in_use: bool, host: str
) -> None:
    rig = Rig("primary_a", cluster_announce_ip=announced)
    rig.primary_a.host = "old"
    local_hosts = ["new", "", "old"] if is_in_use else ["new", ""]
    for number, local in enumerate(local_hosts, 100):
        rig.cluster.bus.accept(rig.now, number, "10.0.0.8", local)
    for number in (100, 101):
        sender = KnownNode(UNKNOWN_ID)
        sender.link = rig.cluster.bus.links[number]
        rig.receive(sender, kind)
        assert rig.primary_a.host == host


def test_announced_ports_replace_the_real_ones() -> None:
    assert Rig("primary_a", tls_port=1, cluster_port=2).cluster.ports() == (7000, 1, 2)
    rig = Rig(
        "primary_a",
        cluster_port=2,
        cluster_announce_port=3,
        cluster_announce_tls_port=4,
        cluster_announce_bus_port=5,
    )
    assert rig.cluster.ports() == (3, 4, 5)


def test_names_and_current_bans_reach_other_nodes() -> None:
    sender = Rig(
        "primary_a", cluster_announce_hostname="host", cluster_announce_human_nodename="name"
    )
    sender.cluster.forgotten = {
        sender.slotless.id: sender.now + 1000,
        sender.replica_b.id: sender.now,
    }
    sender.primary_b.supports_extensions = True
    heartbeats.ping(sender.cluster, sender.primary_b)
    body = decode(sender.actions_of(Send)[0].data).body
    rig = Rig("primary_b")
    rig.receive(rig.primary_a, PONG, Heartbeat((), (messages.extension(messages.FORGOTTEN, b"x"),)))
    assert not rig.cluster.forgotten
    for each in (body, None):  # a restarted node sends no extensions at first
        rig.receive(rig.primary_a, PONG, each)
        assert rig.primary_a.hostname == "host"
        assert rig.primary_a.human_name == "name"
    assert list(rig.cluster.forgotten) == [rig.slotless.id]


@pytest.mark.parametrize("kind", [messages.PUBLISH, messages.PUBLISHSHARD])
def test_a_publication_is_delivered(kind: int) -> None:
    rig = Rig("primary_a")
    rig.receive(rig.primary_b, kind, messages.Publication(b"channel", b"text"))
    assert rig.cluster.actions == [Deliver(b"channel", b"text", kind == messages.PUBLISHSHARD)]


def test_a_corrupt_stream_closes_its_link() -> None:
    rig = Rig("primary_a")
    assert rig.primary_b.link is not None
    number = rig.primary_b.link.number
    assert Close(number) in rig.machine.step(rig.now, Received(number, b"garbage" * 9))
    assert Close(number) not in rig.machine.step(rig.now, Received(number, b"garbage" * 9))


def extensions_sent_to(name: str, message_flags: int) -> set[int]:
    """Return the types of the ping extensions for a pyredis node that has sent these flags."""
    rig = Rig("primary_a", "open-slots")
    rig.cluster.migrating[0] = rig.primary_c
    rig.receive(rig.node(name), messages.AUTH_ACK, message_flags=message_flags | messages.PYREDIS)
    heartbeats.ping(rig.cluster, rig.node(name))
    [ping] = rig.actions_of(Send)
    body = decode(ping.data).body
    assert isinstance(body, Heartbeat)
    return {each.type for each in body.extensions}


def test_extensions_are_sent_only_to_nodes_that_can_use_them() -> None:
    usual = {messages.SHARD_ID, messages.INTERNAL_SECRET}
    assert extensions_sent_to("replica_a1", messages.EXT_DATA) == usual | {messages.OPEN_SLOTS}
    assert extensions_sent_to("primary_b", messages.EXT_DATA) == usual
    assert extensions_sent_to("replica_a2", message_flags=0) == set()


def test_messages_wait_for_a_link_that_is_connecting_and_a_vote_also_for_the_disk() -> None:
    rig = Rig("primary_a")
    link = rig.primary_b.link
    assert link is not None
    link.is_open = False
    rig.primary_c.link = None
    for node in (rig.primary_b, rig.primary_c):
        heartbeats.ping(rig.cluster, node)
        rig.cluster.send([node], FAIL, Failure(rig.slotless.id))
        rig.cluster.send_after_save(node, messages.AUTH_ACK)
    assert not rig.cluster.actions
    rig.cluster.save(is_urgent=True)
    assert (persist := rig.machine.take_persist()) is not None
    assert not persist.then

    actions = rig.machine.step(rig.now, Connected(link.number, Address("", "")))
    assert [decode(each.data).type for each in actions if isinstance(each, Send)] == [FAIL, PING]
    assert (persist := rig.machine.take_persist()) is not None
    assert persist.is_synced
    assert [decode(each.data).type for each in persist.then] == [messages.AUTH_ACK]


def test_events_of_a_link_that_we_have_closed_are_dropped() -> None:
    rig = Rig("primary_a")
    for event in (Connected(99, Address("", "")), Lost(99)):
        assert rig.machine.step(rig.now, event) == []


def test_the_cron_gossips_about_a_dead_replica() -> None:
    """Its link is refused at once, so it has one only while the cron runs."""
    rig = Rig("primary_a")
    health.set_health(rig.cluster, rig.replica_b, Health.FAIL)
    rig.replica_b.link = None
    rig.wait(NODE_TIMEOUT_MS)
    cron.run(rig.cluster)
    bodies = [decode(each.data).body for each in rig.actions_of(Send)]
    entries = [entry for body in bodies if isinstance(body, Heartbeat) for entry in body.gossip]
    assert rig.replica_b.id in [entry.node_id for entry in entries]


def test_a_ping_from_a_new_address_moves_its_sender() -> None:
    rig = Rig("primary_a")
    sender = KnownNode(rig.primary_b.id, "", 1, 2)
    rig.cluster.bus.accept(rig.now, 100, "10.0.0.8", "10.0.0.1")
    sender.link = rig.cluster.bus.links[100]
    for announced in ("", "10.0.0.7"):
        rig.receive(sender, PING, host=announced, slots=SLOTS_B)
        assert rig.primary_b.host == (announced or "10.0.0.8")
        assert rig.primary_b.port == 1


def test_each_second_a_connected_node_without_an_unanswered_ping_is_pinged() -> None:
    rig = Rig("primary_a")
    rig.primary_b.ping_pending_since_ms = rig.now
    rig.primary_b.pong_ms = 0
    for _ in range(20):
        for _ in range(10):
            cron.run(rig.cluster)
        for node in (rig.primary_c, rig.slotless, rig.replica_a1, rig.replica_a2, rig.replica_b):
            node.ping_pending_since_ms = None
    assert 15 <= len(rig.sent_to(PING)) <= 20
    assert rig.primary_b not in rig.sent_to(PING)


@pytest.mark.parametrize("shift_ms", [1, -3_600_000], ids=["rounding", "clock set back"])
def test_the_creation_time_of_a_link_never_changes(shift_ms: int) -> None:
    # Programs compare this field of CLUSTER LINKS to tell whether a link has been replaced.
    rig = Rig("primary_a")
    created_ms = rig.server.wall_ms()
    rig.server.member.wall_ms += shift_ms
    links: Any = status.links(rig.cluster)
    assert {link[b"create-time"] for link in links} == {created_ms}
