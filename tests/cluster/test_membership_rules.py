"""Each condition of slot claims, roles, gossip, links and membership, tested alone."""

from __future__ import annotations

from typing import Any

import pytest

from cluster import changes, claims, gossip, health, heartbeats, members, messages, roles
from cluster.actions import Deliver, DropData, DropKeys, Follow, Lead, RoutesChanged, Switched
from cluster.messages import FAIL, MEET, PING, PONG, UPDATE, Failure, Gossip, Heartbeat, Update
from cluster.nodes import Health, Node
from cluster.packets import decode
from cluster.slots import span
from pyredis.pace import NEVER
from pyredis.ports.machine import Address, Close, Connect, Connected, Received, Send
from pyredis.protocol.resp import Error
from tests.cluster.rig import A, B, Rig

# Claims


@pytest.mark.parametrize(("epoch", "wins"), [(1, False), (2, False), (3, True)])
def test_a_claim_wins_only_with_a_larger_config_epoch(epoch: int, wins: bool) -> None:
    rig = Rig("a")
    rig.receive(rig.e, PONG, config_epoch=epoch, slots=B)
    assert (rig.e.slots, rig.told(UPDATE)) == (B * wins, "e" * (epoch < 2))
    assert (rig.e.config_epoch, rig.is_saved, rig.did(Switched)) == (epoch, True, [])


def test_an_overtaken_header_changes_nothing() -> None:
    rig = Rig("a")
    rig.receive(rig.b, PONG, config_epoch=1, slots=0)
    assert (rig.b.config_epoch, rig.b.released) == (2, 0)
    rig.receive(rig.b, PONG, epoch=2, slots=0)
    assert (rig.b.released, rig.is_saved) == (0, False)
    rig.receive(rig.b, PONG, slots=0)
    assert (rig.b.released, rig.is_saved) == (B, True)


def test_the_header_of_a_replica_claims_nothing() -> None:
    rig = Rig("a")
    rig.receive(rig.t, PONG, config_epoch=9, slots=A)
    assert (rig.a.slots, rig.t.config_epoch, rig.a.config_epoch) == (A, 0, 1)


@pytest.mark.parametrize("by_update", [False, True])
def test_a_replaced_primary_follows_its_successor(by_update: bool) -> None:
    rig = Rig("a", cluster_allow_replica_migration=False)
    rig.cluster.migrating[0] = rig.cluster.importing[100] = rig.b
    if by_update:
        rig.receive(rig.b, UPDATE, Update(rig.r.id, 4, A))
    else:
        rig.receive(rig.r, PONG, primary_id="", config_epoch=4)
    assert (rig.a.primary, rig.r.is_replica, rig.did(DropKeys)) == (rig.r, False, [])
    assert (len(rig.did(Switched)), len(rig.did(Follow)), rig.cluster.importing) == (1, 1, {})


def test_an_update_about_us_a_stranger_or_an_old_epoch_is_ignored() -> None:
    rig = Rig("a")
    for letter, epoch in (("a", 9), ("x", 9), ("c", 3)):
        rig.receive(rig.b, UPDATE, Update(letter * 40, epoch, B))
    assert (rig.b.slots, rig.a.config_epoch, rig.is_saved) == (B, 1, False)
    rig.receive(rig.b, UPDATE, Update(rig.t.id, 4, 0))
    rig.receive(rig.b, UPDATE, Update(rig.b.id, 5, B))
    assert (rig.is_saved, rig.cluster.actions) == (True, [])


def test_only_a_current_header_of_the_claimant_confirms_a_loss() -> None:
    rig = Rig("a")
    rig.receive(rig.c, UPDATE, Update(rig.b.id, 4, B | 1))
    assert rig.told(PING) == "b"
    rig.receive(rig.b, PONG, config_epoch=2, slots=B)
    assert (rig.cluster.unconfirmed, rig.did(DropKeys)) == (1, [])
    rig.receive(rig.b, PONG)
    assert (rig.cluster.unconfirmed, rig.did(DropKeys)) == (0, [DropKeys(1)])


@pytest.mark.parametrize(("me", "epoch", "returns"), [("a", 1, 1), ("a", 3, 0), ("r", 0, 0)])
def test_a_denied_loss_returns_only_to_an_unchanged_primary(
    me: str, epoch: int, returns: int
) -> None:
    rig = Rig(me)
    rig.receive(rig.c, UPDATE, Update(rig.b.id, 4, B | 1))
    rig.cluster.myself.config_epoch = epoch
    rig.receive(rig.c, UPDATE, Update(rig.e.id, 5, 2))  # a second loss keeps the first epoch
    rig.receive(rig.b, PONG, slots=B)
    assert rig.cluster.myself.slots & 1 == returns


def test_a_replica_leaves_the_deletion_of_lost_keys_to_its_primary() -> None:
    rig = Rig("r")
    rig.receive(rig.b, PONG, slots=B | 1)
    rig.receive(rig.c, PONG)
    assert (rig.cluster.lost, rig.did(DropKeys)) == (1, [])
    rig.receive(rig.a, PONG)
    assert rig.cluster.lost == 0


def test_keys_are_kept_only_for_the_migration_target_that_has_claimed_their_slot() -> None:
    rig = Rig("a")
    rig.cluster.migrating = {0: rig.b, 1: rig.c, 2: rig.b, 3: rig.b}
    rig.server.keys = 0b1011
    rig.receive(rig.b, PONG, slots=B | 0b0111)
    assert (rig.cluster.importing, rig.cluster.migrating) == ({0: rig.b}, {3: rig.b})
    assert rig.did(DropKeys) == [DropKeys(0b0110)]


@pytest.mark.parametrize(
    ("may_migrate", "claimant", "keys", "follows"),
    [(True, "b", 0, True), (False, "b", 0, False), (False, "e", 0, True), (True, "b", 1, False)],
)
def test_a_primary_that_loses_its_last_slot_follows_the_claimant(
    may_migrate: bool, claimant: str, keys: int, follows: bool
) -> None:
    rig = Rig("a", cluster_allow_replica_migration=may_migrate)
    rig.cluster.importing[200], rig.server.keys = rig.c, keys << 200
    node = rig.cluster.nodes[claimant * 40]
    rig.receive(node, PONG, config_epoch=4, slots=node.slots | A)
    assert rig.a.primary is (node if follows else None)


@pytest.mark.parametrize(
    ("letter", "slots"),
    [("e", B), ("e", 1 << 100), ("c", B)],
    ids=["failover", "one slot", "merge"],
)
def test_an_open_slot_changes_its_other_end_only_in_a_failover(letter: str, slots: int) -> None:
    rig = Rig("a")
    rig.cluster.migrating = {0: rig.b, 1: rig.c}
    node = rig.cluster.nodes[letter * 40]
    rig.receive(node, PONG, config_epoch=4, slots=node.slots | slots)
    assert rig.cluster.migrating == {0: rig.e if rig.e.slots == B else rig.b, 1: rig.c}


@pytest.mark.parametrize("case", ["at once", "late", "leaving", "frozen", "older"])
def test_a_slot_that_was_just_imported_is_defended_against_its_source(case: str) -> None:
    rig = Rig("a")
    claims.claim_imported(rig.cluster, 0, rig.b)
    assert rig.a.config_epoch == 4
    rig.wait(2001 * (case == "late"))
    rig.cluster.held = 2 * (case == "frozen")
    rig.cluster.migrating = {0: rig.b} if case == "leaving" else {}
    rig.receive(rig.b, PONG, epoch=5, config_epoch=3 if case == "older" else 5, slots=B | 1)
    assert rig.a.slots & 1 == (case not in ("late", "leaving"))
    assert rig.a.config_epoch == (6 if case == "at once" else 4)


@pytest.mark.parametrize(
    ("epoch", "slots", "resumes"),
    [(4, 3, True), (4, 0, False), (2, 1 << 200, False)],
    ids=["valid", "empty", "superseded"],
)
def test_a_claim_that_only_a_replica_remembers_is_resumed(
    epoch: int, slots: int, resumes: bool
) -> None:
    rig = Rig("a")
    rig.receive(rig.r, PONG, config_epoch=epoch, slots=slots)
    assert (rig.a.config_epoch, rig.a.slots) == ((epoch, slots) if resumes else (1, A))


def test_added_slots_are_withheld_while_a_connected_primary_claims_them() -> None:
    rig = Rig("a")
    for node in (rig.b, rig.t):
        rig.receive(node, PONG)
    changes.delslots(rig.cluster, b"100")
    changes.addslots(rig.cluster, b"100")
    rig.clear()
    end_ms = rig.now + claims.WITHHOLD_MS
    assert claims.end_withholding(rig.cluster) == rig.now + claims.WITHHOLD_MIN_MS
    rig.wait(claims.WITHHOLD_MIN_MS)
    assert claims.end_withholding(rig.cluster) == end_ms
    assert (rig.cluster.profile().slots, rig.is_saved) == (A, False)
    rig.b.link = None
    assert claims.end_withholding(rig.cluster) == NEVER
    assert rig.cluster.profile().slots == A | 1 << 100


# Roles


def test_an_owner_of_slots_is_believed_to_be_a_replica_only_if_it_insists() -> None:
    rig = Rig("t")
    for duration_ms in (0, 999, 1):
        assert (rig.b.slots, rig.b.is_replica) == (B, False)
        rig.wait(duration_ms)
        rig.receive(rig.b, PONG, primary_id=rig.c.id)
    assert (rig.b.slots, rig.b.primary, rig.told(PING)) == (0, rig.c, "bb")
    assert rig.t.primary is rig.c, "there are no replicas of replicas"


@pytest.mark.parametrize("letter", "xs")
def test_a_replica_of_a_stranger_or_of_itself_has_no_primary(letter: str) -> None:
    rig = Rig("a")
    for node in (rig.e, rig.s):
        rig.clear()
        rig.receive(node, PONG, primary_id=node.id if letter == "s" else letter * 40)
        assert (node.is_replica, node.primary, rig.is_saved) == (True, None, True)


def test_a_change_of_our_role_is_saved_at_once_and_reroutes_clients() -> None:
    rig = Rig("r")
    roles.follow(rig.cluster, rig.b)
    assert (rig.cluster.save_at_ms, len(rig.did(RoutesChanged))) == (rig.now, 1)
    rig.clear()
    roles.lead(rig.cluster, 0, 4)
    assert (rig.cluster.must_sync, rig.cluster.actions) == (True, [RoutesChanged(), Lead()])


# Gossip


def entry(node: Node, flags: int = 0, **changes: Any) -> Gossip:
    found = Gossip(node.raw_id, 0, 0, node.host.encode(), node.port, node.bus_port, flags)
    return found._replace(**changes)


def test_only_a_voter_reports_a_suspect_and_can_withdraw_its_report() -> None:
    rig = Rig("a")
    for sender in (None, rig.t, rig.b):
        gossip.hear(rig.cluster, sender, (entry(rig.c, messages.PFAIL),))
    gossip.hear(rig.cluster, None, (entry(rig.c),))
    assert list(rig.c.reports) == [rig.b.id]
    gossip.hear(rig.cluster, rig.b, (entry(rig.c),))
    assert not rig.c.reports


@pytest.mark.parametrize("doubt", ["", "older", "future", "pinged", "reported"])
def test_a_pong_that_another_node_has_seen_saves_a_ping(doubt: str) -> None:
    rig = Rig("a")
    rig.c.pong_ms = rig.now - 2000
    rig.c.owes_since_ms = rig.now if doubt == "pinged" else None
    rig.c.reports = {rig.a.id: rig.now} if doubt == "reported" else {}
    seconds = rig.server.calendar_ms() // 1000 + {"older": -3, "future": 1}.get(doubt, 0)
    gossip.hear(rig.cluster, rig.b, (entry(rig.c, pong_received_s=seconds),))
    assert rig.c.pong_ms == rig.now - 2000 * bool(doubt)


@pytest.mark.parametrize(
    "flaw", [{}, {"flags": messages.NOADDR}, {"raw_host": b"a b"}, {"raw_id": b"?" * 40}], ids=str
)
def test_gossip_introduces_and_moves_nodes_only_with_a_usable_address(flaw: Any) -> None:
    rig = Rig("a")
    health.become(rig.cluster, rig.c, Health.PFAIL)
    rig.e.host = ""
    for node in (rig.b, rig.c, rig.e, Node("f" * 40)):
        moved = entry(node, raw_host=b"10.0.0.8", port=1)
        gossip.hear(rig.cluster, rig.t, (moved._replace(**flaw),))
    found = [node.id[0] for node in rig.cluster.nodes.values() if node.port == 1]
    assert found == ([] if flaw else ["c", "e", "f"])


def test_gossip_names_all_suspects_and_no_useless_node() -> None:
    rig = Rig("a")
    health.become(rig.cluster, rig.t, Health.PFAIL)
    health.become(rig.cluster, rig.s, Health.FAIL)
    rig.c.link = rig.e.link = None
    rig.r.host = rig.s.host = ""
    rig.s.never_leads = rig.c.knows_extensions = True
    said = set()
    for _ in range(12):
        about = gossip.collect(rig.cluster, rig.b.id)
        assert [each.raw_id for each in about].count(rig.t.raw_id) == 1
        said |= {(each.raw_id.decode()[0], each.flags) for each in about}
    assert said == {
        ("c", messages.PRIMARY | messages.EXTENSIONS),
        ("s", messages.REPLICA | messages.FAILED | messages.NOFAILOVER | messages.NOADDR),
        ("t", messages.REPLICA | messages.PFAIL),
    }


def test_gossip_tells_no_pong_time_of_a_node_with_an_unanswered_ping() -> None:
    rig = Rig("a")
    seconds = rig.server.calendar_ms() // 1000
    for pinged_ms, times in ((None, (0, seconds)), (rig.now, (seconds, 0))):
        rig.c.owes_since_ms, rig.cluster.news[rig.c] = pinged_ms, 1
        assert gossip.collect(rig.cluster, "")[0][:3] == (rig.c.raw_id, *times)
        assert not rig.cluster.news


# Links


def test_a_silent_link_is_replaced_before_its_node_is_suspected() -> None:
    rig = Rig("a")
    rig.wait(3000)
    for duration_ms in (0, 999):
        rig.wait(duration_ms)
        heartbeats.tend(rig.cluster, rig.b)
    assert (rig.told(PING), rig.did(Close)) == ("b", [])
    rig.wait(1)
    heartbeats.tend(rig.cluster, rig.b)
    assert (len(rig.did(Close)), len(rig.did(Connect)), rig.b.health) == (1, 1, Health.OK)
    assert rig.b.lost_ms == rig.now, "a link that has lasted starts a new backoff"


def test_a_lost_link_counts_as_an_unanswered_ping() -> None:
    rig = Rig("a")
    rig.c.owes_since_ms = 1
    for node in (rig.b, rig.c):
        assert node.link is not None
        heartbeats.lost(rig.cluster, node.link)
        assert rig.is_due(node)
    assert (rig.b.owes_since_ms, rig.c.owes_since_ms) == (rig.now, 1)
    assert rig.b.lost_ms < 0, "a link that has not lasted continues the backoff"


def test_only_a_pong_answers_a_ping() -> None:
    rig = Rig("a")
    for _ in range(2):
        heartbeats.ping(rig.cluster, rig.b)
        rig.wait(1)
    rig.receive(rig.b, PING)
    assert (rig.b.owes_since_ms, rig.told(PONG)) == (rig.now - 2, "b")
    rig.cluster.is_awake = False
    rig.receive(rig.b, PONG)
    assert (rig.b.owes_since_ms, rig.told(PONG), rig.cluster.is_awake) == (None, "b", False)


@pytest.mark.parametrize("hostname", ["", "name"])
def test_another_node_at_a_known_address_is_not_followed(hostname: str) -> None:
    rig = Rig("r")
    rig.a.hostname = hostname
    for node in (rig.a, rig.b):
        rig.receive(node, PONG, node_id="f" * 40)
        assert (node.link, node.owes_since_ms) == (None, rig.now)
    assert (bool(rig.a.host), rig.a.is_sought_by_name) == (bool(hostname), bool(hostname))
    assert (rig.did(Follow), rig.is_saved) == ([] if hostname else [Follow("", 0)], True)
    heartbeats.tend(rig.cluster, rig.b)
    assert not rig.did(Connect)


@pytest.mark.parametrize("letter", "fa")
def test_messages_of_strangers_and_our_own_are_ignored(letter: str) -> None:
    rig = Rig("a")
    rig.receive(rig.b, FAIL, Failure(rig.c.id), node_id=letter * 40, epoch=9)
    rig.cluster.bus.accept(rig.now, -1, "10.0.0.8", "10.0.0.1")
    rig.b.link = rig.cluster.bus.links[-1]
    news = Heartbeat((entry(Node("d" * 40, "10.0.0.7")),))
    rig.receive(rig.b, PONG if letter == "a" else PING, news, node_id=letter * 40, epoch=9)
    assert (rig.cluster.failed, rig.cluster.epoch, len(rig.cluster.nodes)) == ([], 3, 7)
    assert not rig.cluster.handshakes
    rig.receive(rig.b, MEET, news, node_id="f" * 40)
    assert (len(rig.cluster.handshakes), len(rig.cluster.nodes)) == (1, 8)


def test_a_new_inbound_link_replaces_the_old_one_and_hastens_our_own() -> None:
    rig = Rig("a")
    sender = Node(rig.b.id)
    rig.b.link = None
    for number in (-1, -2):
        rig.cluster.bus.accept(rig.now, number, "", "")
    for number in (-1, -2, -2):
        sender.link = rig.cluster.bus.links[number]
        rig.receive(sender, messages.AUTH_ACK)
    assert (rig.did(Close), rig.b.inbound, rig.is_due(rig.b)) == ([Close(-1)], sender.link, True)


# Membership


def test_a_forgotten_node_leaves_no_trace_and_is_banned_for_a_minute() -> None:
    rig = Rig("a")
    cluster = rig.cluster
    cluster.migrating, cluster.importing = {0: rig.b, 1: rig.c}, {100: rig.b}
    cluster.news[rig.b], cluster.gossip_queue, rig.c.reports = 1, [rig.b] * 99, {rig.b.id: rig.now}
    health.become(cluster, rig.b, Health.FAIL)
    cluster.wake_for(rig.b)
    changes.forget(cluster, rig.b.raw_id)
    assert (cluster.migrating, cluster.importing, cluster.table.owned & B) == ({1: rig.c}, {}, 0)
    assert not any((cluster.news, cluster.failed, rig.c.reports, rig.b.link))
    assert rig.b not in cluster.gossip_queue
    assert (rig.t.primary, rig.r.primary, rig.is_due(rig.b)) == (None, rig.a, False)
    assert (rig.told(PONG), len(rig.did(RoutesChanged))) == ("cerst", 1)
    for duration_ms in (members.BAN_MS - 1, 1):
        assert rig.b.id not in cluster.nodes
        rig.wait(duration_ms)
        gossip.hear(cluster, rig.c, (entry(rig.b),))
    assert (rig.b.id in cluster.nodes, cluster.forgotten) == (True, {})


def test_a_ban_spares_us_and_our_primary_and_is_not_prolonged() -> None:
    rig = Rig("r")
    for letter, ban_ms in zip("raee", (1, 1, 1000, 9000), strict=True):
        members.hear_ban(rig.cluster, letter * 40, ban_ms)
    assert (rig.cluster.forgotten, len(rig.cluster.nodes)) == ({rig.e.id: rig.now + 1000}, 6)
    assert (rig.is_saved, rig.did(RoutesChanged)) == (True, [])


def test_a_new_address_closes_the_link_and_redirects_replication() -> None:
    rig = Rig("r")
    members.move(rig.cluster, rig.a, rig.a.host, rig.a.port, 0, rig.a.bus_port)
    assert not rig.is_saved
    members.move(rig.cluster, rig.b, rig.b.host, 1, 0, rig.b.bus_port)
    assert (rig.cluster.actions, rig.is_saved) == ([], True)
    members.move(rig.cluster, rig.a, "10.0.0.8", 1, 0, 2)
    assert (rig.a.link, rig.is_due(rig.a), rig.did(Follow)) == (None, True, [Follow("10.0.0.8", 1)])


@pytest.mark.parametrize("letter", "fabc")
def test_a_handshake_adds_a_stranger_or_finds_a_disconnected_member(letter: str) -> None:
    rig = Rig("a")
    rig.c.link, rig.cluster.forgotten["f" * 40] = None, NEVER
    for _ in range(2):
        members.shake_hands(rig.cluster, "10.0.0.8", 1, 2)
    [handshake] = rig.cluster.handshakes.values()
    heartbeats.tend(rig.cluster, handshake)
    sender = Node(letter * 40, "10.0.0.8", 1, 2)
    sender.link = handshake.link
    rig.receive(sender, PONG, epoch=9 if letter == "f" else 3)
    assert (rig.cluster.nodes[letter * 40].port == 1) == (letter in "fc")
    is_new = letter == "f"
    assert (rig.cluster.must_sync, rig.cluster.epoch == 9) == (is_new, is_new)
    assert (not rig.cluster.forgotten, not rig.did(Close)) == (is_new, is_new)
    assert not rig.cluster.handshakes


@pytest.mark.parametrize(("me", "word"), [("a", b"SOFT"), ("r", b"HARD")])
def test_a_reset_leaves_a_lone_empty_primary(me: str, word: bytes) -> None:
    rig = Rig(me)
    cluster = rig.cluster
    members.shake_hands(cluster, "10.0.0.8", 1, 2)
    members.forget(cluster, rig.e)
    rig.server.keys = me == "r"
    changes.reset(cluster, word)
    assert not any((cluster.handshakes, cluster.forgotten, cluster.table.owned))
    assert (list(cluster.nodes.values()), cluster.must_sync) == ([cluster.myself], True)
    assert (cluster.epoch, len(rig.did(DropData))) == ((3, 0) if me == "a" else (0, 1))
    assert rig.did(RoutesChanged)


# Commands


@pytest.mark.parametrize(
    ("me", "keys", "command", "error"),
    [
        ("a", 1, "flushslots", "must be empty"),
        ("a", 1, "reset", "containing keys"),
        ("a", 1, "setslot 0 NODE b", "still hold keys"),
        ("a", 0, "setslot 0 NODE t", "not a master"),
        ("a", 0, "setslot 0 STABLE b", "number of arguments"),
        ("a", 0, "setslot 0 MIGRATING", "number of arguments"),
        ("a", 0, "setslot 100 IMPORTING", "number of arguments"),
        ("a", 0, "setslot 0 NODE", "number of arguments"),
        ("a", 0, "setslot 0 IMPORTING b", "already the owner"),
        ("a", 0, "setslot 100 MIGRATING b", "not the owner"),
        ("r", 0, "setslot 0 STABLE", "only with masters"),
        ("a", 0, "addslots 100", "already busy"),
        ("a", 0, "delslots 1 1", "multiple times"),
        ("a", 0, "delslots 16384", "out of range"),
        ("a", 0, "delslotsrange 2 1", "greater than"),
        ("a", 0, "delslotsrange 1 2 3", "number of arguments"),
        ("a", 0, "replicate b", "must be empty"),
        ("e", 1, "replicate b", "must be empty"),
        ("e", 0, "replicate e", "myself"),
        ("e", 0, "replicate t", "not a replica"),
        ("r", 0, "forget a", "my master"),
        ("r", 0, "forget r", "myself"),
        ("e", 0, "set_config_epoch 5", "any other node"),
        ("a", 0, "failover", "to a replica"),
        ("r", 0, "failover NOW", "syntax"),
        ("r", 0, "failover FORCE NOW", "number of arguments"),
        ("a", 0, "reset NOW", "syntax"),
        ("a", 0, "meet fe80::1%eth0 1", "Invalid node address"),
        ("a", 0, "meet name 1", "Invalid node address"),
        ("a", 0, "meet 10.0.0.8 0", "Invalid node address"),
        ("a", 0, "meet 10.0.0.8 1 65536", "Invalid node address"),
        ("a", 0, "kill_links UP b", "Unknown direction"),
    ],
)
def test_a_rejected_command_changes_nothing(me: str, keys: int, command: str, error: str) -> None:
    rig = Rig(me)
    rig.server.keys = keys
    name, *words = command.split()
    arguments = [
        (word * 40 if word.islower() and not word[1:] else word).encode() for word in words
    ]
    with pytest.raises(Error, match=error):
        getattr(changes, name)(rig.cluster, *arguments)
    assert (rig.cluster.actions, rig.is_saved) == ([], False)


@pytest.mark.parametrize("trouble", ["failed", "disconnected"])
def test_a_manual_failover_without_its_primary_needs_an_option(trouble: str) -> None:
    rig = Rig("r")
    vars(rig.a).update({"health": Health.FAIL} if trouble == "failed" else {"link": None})
    with pytest.raises(Error, match="FORCE"):
        changes.failover(rig.cluster)
    changes.failover(rig.cluster, b"FORCE")
    assert (rig.cluster.handover.is_electing, rig.r.is_replica) == (True, True)
    changes.failover(rig.cluster, b"TAKEOVER")
    assert (rig.r.slots, rig.r.config_epoch, rig.cluster.epoch) == (A, 4, 4)


def test_open_slots_are_saved_announced_to_replicas_and_closed() -> None:
    rig = Rig("a")
    cluster, rig.server.keys = rig.cluster, 1
    changes.setslot(cluster, b"1", b"MIGRATING", rig.b.raw_id)
    assert (cluster.save_at_ms, cluster.must_sync, rig.told(PONG)) == (rig.now, False, "rs")
    changes.setslot(cluster, b"0", b"MIGRATING", rig.b.raw_id)
    assert cluster.must_sync, "keys may leave now"
    for slot in (b"0", b"1"):
        changes.setslot(cluster, slot, b"NODE", rig.a.raw_id)
    assert (list(cluster.migrating), rig.a.config_epoch) == ([0], 1)
    changes.setslot(cluster, b"100", b"IMPORTING", rig.b.raw_id)
    cluster.held = 4
    changes.setslot(cluster, b"100", b"NODE", rig.b.raw_id)
    changes.setslot(cluster, b"3", b"NODE", rig.a.raw_id)
    for command in ((changes.setslot, b"100", b"NODE", rig.a.raw_id), (changes.bumpepoch,)):
        with pytest.raises(Error, match="TRYAGAIN"):
            command[0](cluster, *command[1:])
    for slot in (b"0", b"100"):
        changes.setslot(cluster, slot, b"STABLE")
    assert (cluster.migrating, cluster.importing) == ({}, {})


@pytest.mark.parametrize("obstacle", ["", "forbidden", "importing", "not ours"])
def test_a_primary_that_gives_away_its_last_slot_follows_the_new_owner(obstacle: str) -> None:
    rig = Rig("a", cluster_allow_replica_migration=obstacle != "forbidden")
    rig.cluster.assign(span(obstacle != "not ours", 99), rig.b)
    rig.cluster.importing[200], rig.server.keys = rig.c, (obstacle == "importing") << 200
    changes.setslot(rig.cluster, b"0", b"NODE", rig.b.raw_id)
    assert rig.a.primary is (None if obstacle else rig.b)


@pytest.mark.parametrize(("direction", "closed"), [(b"TO", 1), (b"FROM", 0), (b"ALL", 1)])
def test_debug_closes_the_links_of_one_direction(direction: bytes, closed: int) -> None:
    rig = Rig("a")
    changes.kill_links(rig.cluster, direction, rig.b.raw_id)
    assert (len(rig.did(Close)), rig.is_due(rig.b)) == (closed, closed)


# Handshakes, addresses and extensions


def test_a_handshake_repeats_its_meet_until_it_expires() -> None:
    rig = Rig("a")
    members.shake_hands(rig.cluster, "10.0.0.8", 1, 2, is_invited=True)
    [handshake] = rig.cluster.handshakes.values()
    heartbeats.tend(rig.cluster, handshake)
    heartbeats.ping(rig.cluster, handshake)
    heartbeats.announce(rig.cluster, [handshake])  # type: ignore[list-item]
    assert not rig.did(Send), "its link is not open yet"
    assert handshake.link is not None
    rig.machine.step(rig.now, Connected(handshake.link.number, Address("", "")))
    for duration_ms, count in ((249, 0), (1, 1), (1750, 0)):
        rig.clear()
        rig.wait(duration_ms)
        heartbeats.tend(rig.cluster, handshake)
        assert len(rig.did(Send)) == count
    assert (rig.cluster.handshakes, len(rig.did(Close))) == ({}, 1)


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
        sender = Node("f" * 40)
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
    sender.b.knows_extensions = True
    heartbeats.ping(sender.cluster, sender.b)
    body = decode(sender.did(Send)[0].data).body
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
    rig.b.lost_ms = rig.b.tried_ms = rig.now
    assert Close(number) in rig.machine.step(rig.now, Received(number, b"garbage" * 9))
    assert rig.b.owes_since_ms == rig.now
    assert Close(number) not in rig.machine.step(rig.now, Received(number, b"garbage" * 9))


def test_no_replica_is_made_of_a_primary_with_unconfirmed_losses() -> None:
    rig = Rig("a")
    rig.receive(rig.b, UPDATE, Update(rig.c.id, 4, rig.c.slots | 1))
    rig.receive(rig.b, PONG, slots=B | A & ~1)
    assert (rig.a.slots, rig.a.is_replica) == (0, False)


def test_a_config_epoch_is_set_only_once() -> None:
    rig = Rig("a")
    members.reset(rig.cluster, is_hard=True)
    rig.clear()
    changes.set_config_epoch(rig.cluster, b"5")
    assert (rig.cluster.epoch, rig.cluster.must_sync) == (5, True)
    with pytest.raises(Error, match="already non-zero"):
        changes.set_config_epoch(rig.cluster, b"6")


def test_a_primary_that_becomes_a_replica_gives_up_its_slots() -> None:
    rig = Rig("a")
    roles.follow(rig.cluster, rig.b)
    assert (rig.a.slots, rig.a.is_voter, rig.cluster.table.owners[0]) == (0, False, None)
