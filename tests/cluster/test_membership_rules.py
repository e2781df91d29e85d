"""Each condition of gossip, links, handshakes and membership, tested alone."""

from __future__ import annotations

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
from pyredis.cluster.server import admin
from tests.cluster.rig import B, Rig

# Gossip


def entry(node: KnownNode, flags: int = 0, **changes: Any) -> Gossip:
    found = Gossip(node.raw_id, 0, 0, node.host.encode(), node.port, node.bus_port, flags)
    return found._replace(**changes)


def test_only_a_voter_can_make_and_withdraw_a_failure_report() -> None:
    rig = Rig("a")
    for sender in (rig.t, rig.b):
        gossip.on_gossip(rig.cluster, sender, (entry(rig.c, messages.PFAIL),))
    gossip.on_gossip(rig.cluster, rig.t, (entry(rig.c),))
    assert list(rig.c.failure_reports) == [rig.b.id]
    gossip.on_gossip(rig.cluster, rig.b, (entry(rig.c),))
    assert not rig.c.failure_reports


@pytest.mark.parametrize("doubt", ["", "older", "future", "pinged", "reported"])
def test_a_pong_that_another_node_has_seen_saves_a_ping(doubt: str) -> None:
    rig = Rig("a")
    rig.c.pong_ms = rig.now - 2000
    rig.c.ping_pending_since_ms = rig.now if doubt == "pinged" else None
    rig.c.failure_reports = {rig.a.id: rig.now} if doubt == "reported" else {}
    seconds = rig.server.wall_ms() // 1000 + {"older": -3, "future": 1}.get(doubt, 0)
    gossip.on_gossip(rig.cluster, rig.b, (entry(rig.c, pong_received_s=seconds),))
    assert rig.c.pong_ms == rig.now - 2000 * bool(doubt)


@pytest.mark.parametrize(
    "flaw", [{}, {"flags": messages.NOADDR}, {"raw_host": b"a b"}, {"raw_id": b"?" * 40}], ids=str
)
def test_gossip_introduces_and_moves_nodes_only_with_a_usable_address(flaw: Any) -> None:
    rig = Rig("a")
    health.set_health(rig.cluster, rig.c, Health.PFAIL)
    health.set_health(rig.cluster, rig.e, Health.PFAIL)
    rig.e.host = ""
    for node in (rig.b, rig.c, rig.e, KnownNode("f" * 40)):
        moved = entry(node, raw_host=b"10.0.0.8", port=1)
        gossip.on_gossip(rig.cluster, rig.t, (moved._replace(**flaw),))
    found = [node.id[0] for node in rig.cluster.nodes.values() if node.port == 1]
    assert found == ([] if flaw else ["c", "e", "f"])


def test_gossip_includes_all_pfail_nodes_and_no_unusable_node() -> None:
    rig = Rig("a")
    health.set_health(rig.cluster, rig.t, Health.PFAIL)
    health.set_health(rig.cluster, rig.s, Health.FAIL)
    rig.c.link = rig.e.link = None
    rig.r.host = ""
    rig.s.no_failover = rig.c.supports_extensions = True
    seen = set()
    for _ in range(12):
        about = gossip.collect(rig.cluster, rig.b)
        assert [each.raw_id for each in about].count(rig.t.raw_id) == 1
        seen |= {(each.raw_id.decode()[0], each.flags) for each in about}
    assert seen == {
        ("c", messages.PRIMARY | messages.EXTENSIONS),
        ("s", messages.REPLICA | messages.FAILED | messages.NOFAILOVER),
        ("t", messages.REPLICA | messages.PFAIL),
    }


# Links


def test_a_node_is_pinged_after_half_a_timeout_and_its_silent_link_is_replaced() -> None:
    rig = Rig("a")
    steps = [(1000, "", 0, 0), (1, "b", 0, 0), (1000, "b", 0, 0), (1, "b", 1, 0), (100, "b", 1, 1)]
    for duration_ms, pinged, closed, opened in steps:
        rig.wait(duration_ms)
        cron.watch(rig.cluster, rig.b)
        counts = len(rig.actions_of(Close)), len(rig.actions_of(Connect))
        assert (rig.cluster.bus.sent[PING], *counts) == (len(pinged), closed, opened)
    assert rig.b.health is Health.OK


def test_the_timeout_starts_at_the_next_ping_and_not_when_the_link_is_lost() -> None:
    rig = Rig("a")
    assert rig.b.link is not None
    rig.cluster.drop_link(rig.b.link)
    for duration_ms, is_pending in ((1000, False), (1, True)):
        rig.wait(duration_ms)
        cron.watch(rig.cluster, rig.b)
        assert (rig.b.ping_pending_since_ms == rig.now) == is_pending


def test_only_a_pong_answers_a_ping() -> None:
    rig = Rig("a")
    for _ in range(2):
        heartbeats.ping(rig.cluster, rig.b)
        rig.wait(1)
    rig.receive(rig.b, PING)
    assert (rig.b.ping_pending_since_ms, rig.sent_to(PONG)) == (rig.now - 2, "b")
    rig.cluster.rules_are_due = False
    rig.receive(rig.b, PONG)
    assert (rig.b.ping_pending_since_ms, rig.sent_to(PONG), rig.cluster.rules_are_due) == (
        None,
        "b",
        False,
    )


def test_a_node_at_whose_address_another_answers_is_never_flagged() -> None:
    rig = Rig("r")
    rig.receive(rig.a, PONG, node_id="f" * 40)
    assert (rig.a.link, rig.a.host, rig.is_saved) == (None, "", True)
    for _ in range(2):
        rig.wait(5000)
        cron.run(rig.cluster)
    assert (rig.a.link, rig.a.health, rig.b.health) == (None, Health.OK, Health.PFAIL)


@pytest.mark.parametrize("letter", "fa")
def test_messages_from_unknown_nodes_and_from_this_node_are_ignored(letter: str) -> None:
    rig = Rig("a")
    rig.receive(rig.b, FAIL, Failure(rig.c.id), node_id=letter * 40, epoch=9)
    rig.cluster.bus.accept(rig.now, -1, "10.0.0.8", "10.0.0.1")
    rig.b.link = rig.cluster.bus.links[-1]
    news = Heartbeat((entry(KnownNode("d" * 40, "10.0.0.7")),))
    rig.receive(rig.b, PONG if letter == "a" else PING, news, node_id=letter * 40, epoch=9)
    assert (rig.cluster.fail_nodes, rig.cluster.current_epoch, len(rig.cluster.nodes)) == ([], 3, 7)
    assert not rig.cluster.handshakes
    rig.receive(rig.b, MEET, news, node_id="f" * 40)
    assert (len(rig.cluster.handshakes), len(rig.cluster.nodes)) == (1, 7)


def test_a_new_inbound_link_replaces_the_old_one() -> None:
    rig = Rig("a")
    sender = KnownNode(rig.b.id)
    rig.b.link = None
    for number in (-1, -2):
        rig.cluster.bus.accept(rig.now, number, "", "")
    for number in (-1, -2, -2):
        sender.link = rig.cluster.bus.links[number]
        rig.receive(sender, messages.AUTH_ACK)
    assert (rig.actions_of(Close), rig.b.inbound) == ([Close(-1)], sender.link)


# Membership


@pytest.mark.parametrize(
    ("settings", "ban_ms"), [({}, 60_000), ({"cluster_blacklist_ttl": 5}, 5000)]
)
def test_a_forgotten_node_leaves_no_trace_and_is_banned(
    settings: dict[str, Any], ban_ms: int
) -> None:
    rig = Rig("a", **settings)
    cluster = rig.cluster
    cluster.migrating, cluster.importing = {0: rig.b, 1: rig.c}, {100: rig.b}
    rig.c.failure_reports = {rig.b.id: rig.now}
    health.set_health(cluster, rig.b, Health.FAIL)
    admin.forget(cluster, rig.b.raw_id)
    assert (cluster.migrating, cluster.importing, cluster.table.owned & B) == ({1: rig.c}, {}, 0)
    assert not any((cluster.fail_nodes, rig.c.failure_reports, rig.b.link))
    assert (rig.t.primary, rig.r.primary) == (None, rig.a)
    assert len(rig.actions_of(RoutesChanged)) == 1
    for duration_ms in (ban_ms - 1, 1):
        assert rig.b.id not in cluster.nodes
        rig.wait(duration_ms)
        gossip.on_gossip(cluster, rig.c, (entry(rig.b),))
    assert (rig.b.id in cluster.nodes, cluster.forgotten) == (True, {})


def test_a_ban_excludes_this_node_and_its_primary_and_is_not_extended() -> None:
    rig = Rig("r")
    for letter, ban_ms in zip("raee", (1, 1, 1000, 9000), strict=True):
        members.on_ban(rig.cluster, letter * 40, ban_ms)
    assert (rig.cluster.forgotten, len(rig.cluster.nodes)) == ({rig.e.id: rig.now + 1000}, 6)
    assert (rig.is_saved, rig.actions_of(RoutesChanged)) == (True, [])


def test_a_new_address_closes_the_link_and_redirects_replication() -> None:
    rig = Rig("r")
    members.update_address(rig.cluster, rig.a, rig.a.host, rig.a.port, 0, rig.a.bus_port)
    assert not rig.is_saved
    members.update_address(rig.cluster, rig.b, rig.b.host, 1, 0, rig.b.bus_port)
    assert (rig.cluster.actions, rig.is_saved) == ([], True)
    members.update_address(rig.cluster, rig.a, "10.0.0.8", 1, 0, 2)
    assert (rig.a.link, rig.actions_of(ReplicateFrom)) == (
        None,
        [ReplicateFrom("10.0.0.8", 1)],
    )


@pytest.mark.parametrize("letter", "fabc")
def test_a_handshake_adds_a_new_node_or_finds_a_disconnected_member(letter: str) -> None:
    rig = Rig("a")
    rig.c.link, rig.cluster.forgotten["f" * 40] = None, NEVER
    for _ in range(2):
        members.start_handshake(rig.cluster, "10.0.0.8", 1, 2)
    [handshake] = rig.cluster.handshakes.values()
    members.advance_handshakes(rig.cluster)
    sender = KnownNode(letter * 40, "10.0.0.8", 1, 2)
    sender.link = handshake.link
    rig.receive(sender, PONG, epoch=9 if letter == "f" else 3)
    assert (rig.cluster.nodes[letter * 40].port == 1) == (letter in "fc")
    is_new = letter == "f"
    assert (rig.cluster.must_sync, rig.cluster.current_epoch == 9) == (is_new, is_new)
    assert (not rig.cluster.forgotten, not rig.actions_of(Close)) == (is_new, is_new)
    assert not rig.cluster.handshakes


@pytest.mark.parametrize(("me", "word"), [("a", b"SOFT"), ("r", b"HARD")])
def test_a_reset_leaves_a_lone_empty_primary(me: str, word: bytes) -> None:
    rig = Rig(me)
    cluster = rig.cluster
    members.start_handshake(cluster, "10.0.0.8", 1, 2)
    members.forget(cluster, rig.e)
    rig.server.keys = me == "r"
    admin.reset(cluster, word)
    assert not any((cluster.handshakes, cluster.forgotten, cluster.table.owned))
    assert (list(cluster.nodes.values()), cluster.must_sync) == ([cluster.myself], True)
    assert (cluster.current_epoch, len(rig.actions_of(DropData))) == (
        (3, 0) if me == "a" else (0, 1)
    )
    assert rig.actions_of(RoutesChanged)


# Handshakes, addresses and extensions


def test_a_handshake_sends_a_meet_on_each_link_until_it_expires() -> None:
    rig = Rig("a")
    members.start_handshake(rig.cluster, "10.0.0.8", 1, 2, sends_meet=True)
    [handshake] = rig.cluster.handshakes.values()
    for count in (1, 2):
        members.advance_handshakes(rig.cluster)
        assert handshake.link is not None
        rig.machine.step(rig.now, Connected(handshake.link.number, Address("", "")))
        assert rig.cluster.bus.sent[MEET] == count
        rig.cluster.drop_link(handshake.link)
    rig.wait(2001)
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
    rig = Rig("a", cluster_announce_ip=announced)
    rig.a.host = "old"
    for number, local in enumerate(["new", "", "old"][: 2 + is_in_use], 100):
        rig.cluster.bus.accept(rig.now, number, "10.0.0.8", local)
    for number in (100, 101):
        sender = KnownNode("f" * 40)
        sender.link = rig.cluster.bus.links[number]
        rig.receive(sender, kind)
        assert rig.a.host == host


def test_announced_ports_replace_the_real_ones() -> None:
    assert Rig("a", tls_port=1, cluster_port=2).cluster.ports() == (7000, 1, 2)
    ports = {f"cluster_announce_{name}port": n for n, name in enumerate(("", "tls_", "bus_"), 3)}
    assert Rig("a", cluster_port=2, **ports).cluster.ports() == (3, 4, 5)


def test_names_and_current_bans_reach_other_nodes() -> None:
    sender = Rig("a", cluster_announce_hostname="host", cluster_announce_human_nodename="name")
    sender.cluster.forgotten = {sender.e.id: sender.now + 1000, sender.t.id: sender.now}
    sender.b.supports_extensions = True
    heartbeats.ping(sender.cluster, sender.b)
    body = decode(sender.actions_of(Send)[0].data).body
    rig = Rig("b")
    rig.receive(rig.a, PONG, Heartbeat((), (messages.extension(messages.FORGOTTEN, b"x"),)))
    assert not rig.cluster.forgotten
    for each in (body, None):  # a restarted node sends no extensions at first
        rig.receive(rig.a, PONG, each)
        assert (rig.a.hostname, rig.a.human_name) == ("host", "name")
    assert list(rig.cluster.forgotten) == [rig.e.id]


@pytest.mark.parametrize("kind", [messages.PUBLISH, messages.PUBLISHSHARD])
def test_a_publication_is_delivered(kind: int) -> None:
    rig = Rig("a")
    rig.receive(rig.b, kind, messages.Publication(b"channel", b"text"))
    assert rig.cluster.actions == [Deliver(b"channel", b"text", kind == messages.PUBLISHSHARD)]


def test_a_corrupt_stream_closes_its_link() -> None:
    rig = Rig("a")
    assert rig.b.link is not None
    number = rig.b.link.number
    assert Close(number) in rig.machine.step(rig.now, Received(number, b"garbage" * 9))
    assert Close(number) not in rig.machine.step(rig.now, Received(number, b"garbage" * 9))


def test_extensions_are_sent_only_to_nodes_that_can_use_them() -> None:
    rig = Rig("a", "open-slots")
    rig.cluster.migrating[0] = rig.c
    for node, message_flags in ((rig.r, messages.EXT_DATA), (rig.b, messages.EXT_DATA), (rig.s, 0)):
        rig.receive(node, messages.AUTH_ACK, message_flags=message_flags | messages.PYREDIS)
        rig.clear()
        heartbeats.ping(rig.cluster, node)
        body: Any = decode(rig.actions_of(Send)[0].data).body
        kinds = {each.type for each in body.extensions}
        assert (bool(kinds), messages.OPEN_SLOTS in kinds) == (bool(message_flags), node is rig.r)
        assert not kinds & {messages.HOSTNAME, messages.HUMAN_NAME}


def test_nothing_is_sent_by_a_link_that_is_not_open() -> None:
    rig = Rig("a")
    assert rig.b.link is not None
    rig.b.link.is_open, rig.c.link = False, None
    for node in (rig.b, rig.c):
        heartbeats.ping(rig.cluster, node)
        rig.cluster.send([node], FAIL, Failure(rig.e.id))
        rig.cluster.send_after_save(node, messages.AUTH_ACK)
    assert not any((rig.cluster.actions, rig.cluster.after_save, rig.cluster.bus.sent))
    for event in (Connected(99, Address("", "")), Lost(99)):  # of a link that we have closed
        rig.machine.step(rig.now, event)


def test_a_ping_from_a_new_address_moves_its_sender() -> None:
    rig = Rig("a")
    sender = KnownNode(rig.b.id, "", 1, 2)
    rig.cluster.bus.accept(rig.now, 100, "10.0.0.8", "10.0.0.1")
    sender.link = rig.cluster.bus.links[100]
    for announced in ("", "10.0.0.7"):
        rig.receive(sender, PING, host=announced, slots=B)
        assert (rig.b.host, rig.b.port) == (announced or "10.0.0.8", 1)


def test_each_second_a_connected_node_without_an_unanswered_ping_is_pinged() -> None:
    rig = Rig("a")
    rig.b.ping_pending_since_ms, rig.b.pong_ms = rig.now, 0
    for _ in range(20):
        for _ in range(10):
            cron.run(rig.cluster)
        for node in (rig.c, rig.e, rig.r, rig.s, rig.t):
            node.ping_pending_since_ms = None
    assert 15 <= len(rig.sent_to(PING)) <= 20
    assert "b" not in rig.sent_to(PING)
