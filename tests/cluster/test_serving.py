"""Which clients a node serves, as roles, slots, settings and the cluster's state change."""

from itertools import product

import pytest

from pyredis.base.interfaces.machine import Address
from pyredis.cluster.model.messages import NOFAILOVER, PONG, PUBLISH, PUBLISHSHARD, Publication
from pyredis.replication.role import UNBLOCKED
from tests.cluster.rig import NEXT_EPOCH, SLOT_0, SLOT_100
from tests.cluster.scripted import (
    DOWN,
    KEY_A,
    KEY_A_OTHER_SLOT,
    KEY_B,
    NODE_TIMEOUT_MS,
    SYNC_OFFSET,
    Node,
    synchronized_replica,
)
from tests.support import EngineClient

CROSSSLOT = b"CROSSSLOT Keys in request don't hash to the same slot"
REJOIN_DELAY_MS = 5000


# Slots


def test_only_requests_within_one_of_our_slots_are_served() -> None:
    node = Node("primary_a")
    slot_by_key = {KEY_A: 0, b"x" + KEY_A: 0, KEY_A[1:-1]: 0, KEY_A_OTHER_SLOT: 1}
    slot_by_key |= {KEY_B: 100, KEY_B[1:-1]: 100, KEY_B + KEY_A: 100}
    slot_by_key |= {b"x" + KEY_A[1:] + KEY_B: 100}  # Only an opening brace starts a tag.
    for (first, slot), (last, last_slot) in product(slot_by_key.items(), repeat=2):
        usual = node.primary_b.moved(100) if slot == 100 else 0
        assert node("STRLEN", first) == usual, first
        expected = usual if slot == last_slot else CROSSSLOT
        assert node("EXISTS", first, first, last) == expected, (first, last)


def test_a_script_may_not_write_to_the_slot_of_another_node() -> None:
    node = Node("primary_a")
    assert b"non local key" in node("EVAL", "return redis.call('SET', ARGV[1], 1)", 0, KEY_B)


def test_a_transaction_may_not_span_two_of_our_slots() -> None:
    node = Node("primary_a")
    node("MULTI")
    node("SET", KEY_A, 1)
    node("SET", KEY_A_OTHER_SLOT, 1)
    assert node("EXEC") == CROSSSLOT
    assert b"errorstat_CROSSSLOT:count=1" in node("INFO", "errorstats")
    assert node("DBSIZE") == 0


def test_a_script_reaches_only_the_slots_that_its_flags_allow() -> None:
    node = Node("primary_a")
    body = "redis.call('GET', ARGV[1]) redis.call('GET', ARGV[2]) return 'served'"
    for shebang, keys, expected in (
        ("", (KEY_A, KEY_A_OTHER_SLOT), b"served"),
        ("", (KEY_A, KEY_B), b"non local key"),
        ("#!lua", (KEY_A, KEY_A), b"served"),
        ("#!lua", (KEY_A_OTHER_SLOT, KEY_A_OTHER_SLOT), b"served"),
        ("#!lua", (KEY_A, KEY_A_OTHER_SLOT), b"do not hash to the same slot"),
        ("#!lua", (KEY_B, KEY_B), b"non local key"),
        ("#!lua flags=allow-cross-slot-keys", (KEY_A, KEY_A_OTHER_SLOT), b"served"),
        ("#!lua flags=no-cluster", (KEY_A, KEY_A), b"Can not run script on cluster"),
    ):
        assert expected in node("EVAL", f"{shebang}\n{body}", 0, *keys), (shebang, keys)


def test_commands_that_would_bypass_the_cluster_are_refused() -> None:
    node = Node("primary_a")
    for command in (
        ("SELECT", 1),
        ("MOVE", KEY_A, 1),
        ("SWAPDB", 0, 0),
        ("REPLICAOF", "NO", "ONE"),
        ("FAILOVER",),
        ("SORT_RO", KEY_A, "LIMIT", 0, 1, "ALPHA", "GET", "#", "BY", "x*"),
    ):
        assert b"in cluster mode" in node(*command).lower(), command


def test_the_loss_of_a_slot_redirects_all_its_blocked_clients_and_no_others() -> None:
    node = Node("primary_a")
    waiters = [node.waiting_client("BLPOP", key, 0) for key in (KEY_A_OTHER_SLOT, KEY_A, KEY_A)]
    node.primary_b.claim(SLOT_0, NEXT_EPOCH)
    moved = node.primary_b.moved(0)
    assert [each.replies() for each in waiters] == [[], [moved], [moved]]


def test_each_failover_of_another_shard_changes_the_redirection() -> None:
    node = Node("primary_b")
    old = node.primary_a
    for epoch, new in enumerate((node.replica_a1, node.replica_a2, node.primary_a), NEXT_EPOCH):
        new.follow(old)
        new.take_over(epoch)
        assert node("GET", KEY_A) == new.moved(0)
        assert node("CLUSTER", "SLOTS")[0][2][1] == new.port
        old = new


def test_a_failover_disconnects_a_blocked_client_and_redirects_a_transaction() -> None:
    node = Node("primary_a")
    waiter = node.waiting_client("BLPOP", KEY_A, 0)
    node("MULTI")
    node("SET", KEY_A, 1)
    node.replica_a1.take_over(NEXT_EPOCH)
    assert waiter.replies() == [UNBLOCKED.encode()]
    assert waiter.session.closing
    assert node("EXEC") == node.replica_a1.moved(0)


def test_tls_and_plaintext_clients_are_each_given_their_own_port() -> None:
    node = Node("primary_a")
    tls_port = node.primary_b.tls_port = 7443
    node.primary_b.ping()
    secure = node.client.another()
    secure.session.address = Address("127.0.0.1:50001", "127.0.0.1:6380", tls=True)
    for client, port in ((node.client, node.primary_b.port), (secure, tls_port)):
        assert client("GET", KEY_B).endswith(b":%d" % port)
        assert client("CLUSTER", "SLOTS")[1][2][1] == port
        assert b":%d@" % port in client("CLUSTER", "NODES")


@pytest.mark.parametrize("is_new", [False, True], ids=["unreachable", "new"])
def test_the_tls_port_of_a_silent_node_is_learned_from_gossip(is_new: bool) -> None:
    node = Node("primary_a")
    silent = node.replica_a1
    node.time_out(silent)
    if is_new:
        silent.id = "9" * 40
    silent.tls_port = 7443
    node.primary_b.gossip(0, silent)
    secure = node.client.another()
    secure.session.address = Address("127.0.0.1:50001", "127.0.0.1:6380", tls=True)
    for client, port in ((node.client, silent.port), (secure, silent.tls_port)):
        assert f"{silent.id} {silent.host}:{port}@" in client("CLUSTER", "NODES").decode()


def test_gossip_passes_on_both_client_ports() -> None:
    node = Node("primary_a")
    suspect = node.replica_a1
    suspect.tls_port = 7443
    suspect.ping()
    node.time_out(suspect)  # Every heartbeat mentions the suspected nodes.
    [entry] = [each for each in node.primary_b.ping().body.gossip if each.node_id == suspect.id]
    assert (entry.port, entry.other_port) == (suspect.port, suspect.tls_port)


# Replicas


def test_readonly_applies_to_one_client_until_readwrite() -> None:
    node = synchronized_replica()
    node.replicate("SET", KEY_A, 1)
    node("READONLY")
    assert node("GET", KEY_A) == b"1"
    assert node.client.another()("GET", KEY_A) == node.primary_a.moved(0)
    node("READWRITE")
    assert node("GET", KEY_A) == node.primary_a.moved(0)


def test_a_readonly_client_may_run_a_transaction_that_only_reads() -> None:
    node = synchronized_replica()
    node("READONLY")
    node("MULTI")
    node("GET", KEY_A)
    assert node("EXEC") == [None]
    assert node("SET", KEY_A, 1) == node.primary_a.moved(0)


def test_a_replica_redirects_a_script_that_may_write_or_read_elsewhere() -> None:
    node = synchronized_replica()
    node("READONLY")
    assert node("EVAL", "#!lua\nreturn 1", 1, KEY_A) == node.primary_a.moved(0)
    read = "return redis.call('EXISTS', ARGV[1])"
    assert node("EVAL_RO", read, 1, KEY_A, KEY_A) == 0
    assert b"non local key" in node("EVAL_RO", read, 1, KEY_A, KEY_B)


def test_a_replica_serves_reads_of_the_slots_that_its_shard_has_now() -> None:
    node = synchronized_replica()
    node("READONLY")
    node.client.send("XREAD", "BLOCK", 0, "STREAMS", KEY_A, "$")
    node.primary_a.claim(SLOT_100, NEXT_EPOCH)
    assert node.client.replies() == []
    node.primary_c.claim(SLOT_0, NEXT_EPOCH + 1)
    assert node.client.replies() == [node.primary_c.moved(0)]
    assert node("GET", KEY_A) == node.primary_c.moved(0)
    assert node("GET", KEY_B) is None


def test_only_the_stream_changes_the_keys_of_a_replica_whoever_owns_their_slots() -> None:
    node = synchronized_replica()
    node.replicate("SET", KEY_A, 1)
    node.replicate("SET", KEY_B, 1)
    node.primary_c.claim(SLOT_0, NEXT_EPOCH)
    assert set(node.server.engine.ks.dbs[0].data) == {KEY_A, KEY_B}
    assert node("KEYS", "*") == [KEY_B], "open-slots hides what the primary is about to delete"


def test_clients_are_offered_a_replica_from_its_first_data_until_it_fails() -> None:
    node = Node("primary_a")

    def offered() -> tuple[bool, bytes]:
        ports = [entry[1] for entry in node("CLUSTER", "SLOTS")[1][2:]]
        entries = [entry for shard in node("CLUSTER", "SHARDS") for entry in shard[3]]
        [health] = [entry[-1] for entry in entries if node.replica_b.id.encode() in entry]
        return node.replica_b.port in ports, health

    assert offered() == (False, b"loading")
    node.replica_b.offset = SYNC_OFFSET
    node.replica_b.ping()
    node.time_out(node.replica_b)
    assert offered() == (True, b"online")
    node.primary_c.declare_failed(node.replica_b)
    assert offered() == (False, b"fail")


# The cluster's state


def test_a_primary_stops_serving_in_each_minority_and_waits_after_each() -> None:
    node = Node("primary_a")
    for _ in range(2):
        node.time_out(node.primary_b)
        assert node("SET", KEY_A, 1) == b"OK"
        node.time_out(node.primary_c)
        assert node("SET", KEY_A, 1) == DOWN
        node.wait(NODE_TIMEOUT_MS // 2)  # The delay runs from the end of the partition.
        node.primary_c.recover()
        node.wait(REJOIN_DELAY_MS - 1)
        assert node("SET", KEY_A, 1) == DOWN


def test_after_a_stall_all_answers_are_read_before_anyone_is_suspected() -> None:
    node = Node("primary_a")
    node.primary_b.is_silent = node.primary_c.is_silent = True
    node.wait(NODE_TIMEOUT_MS)
    decisions: list[object] = []
    node.server.service.observers.append(decisions.append)
    node.clock.advance(NODE_TIMEOUT_MS + 1)
    with node.at_once():
        node.primary_b.send(PONG)
        node.primary_c.send(PONG)
    assert decisions == []
    assert node("SET", KEY_A, 1) == b"OK"


def test_the_cluster_is_up_as_soon_as_both_failed_primaries_are_replaced() -> None:
    node = Node("replica_a2")
    node.primary_c.declare_failed(node.primary_a)
    node.primary_c.declare_failed(node.primary_b)
    node.replica_a1.take_over(NEXT_EPOCH)
    assert node("GET", KEY_A) == DOWN
    node.replica_b.take_over(NEXT_EPOCH + 1)
    assert node("GET", KEY_A) == node.replica_a1.moved(0)


def test_the_settings_for_a_cluster_that_is_down_take_effect_at_once() -> None:
    node = Node("primary_a")
    assert node.primary_c.ping().header.is_ok
    node.primary_c.declare_failed(node.primary_b)
    assert node("GET", KEY_A) == DOWN
    assert not node.primary_c.ping().header.is_ok
    node("CONFIG", "SET", "cluster-allow-reads-when-down", "yes")
    assert node("GET", KEY_A) is None
    assert node("SET", KEY_A, 1) == DOWN + b" and only accepts read commands"
    node("CONFIG", "SET", "cluster-require-full-coverage", "no")
    assert node("SET", KEY_A, 1) == b"OK"


def test_the_next_message_carries_a_changed_setting() -> None:
    node = Node("replica_a1")
    for value, flag, port in (("yes", NOFAILOVER, 8000), ("no", 0, 8001)):
        node("CONFIG", "SET", "cluster-replica-no-failover", value, "cluster-announce-port", port)
        header = node.primary_b.ping().header
        assert header.flags & NOFAILOVER == flag
        assert header.port == port
        own_line = node.view()[node.me.id]
        assert ("nofailover" in own_line.flags) == bool(flag)
        assert own_line.address == f"{node.me.host}:{port}"


def test_cluster_info_counts_the_slots_by_the_health_of_their_owners() -> None:
    node = Node("replica_b")
    node.time_out(node.primary_a)
    node.primary_b.declare_failed(node.primary_c)
    node("CLUSTER", "DELSLOTSRANGE", 0, 9)
    expected = {"slots_assigned": 16374, "slots_ok": 100, "slots_pfail": 90, "slots_fail": 16184}
    expected |= {"known_nodes": 6, "size": 3, "current_epoch": 3, "my_epoch": 2}
    assert {name: int(node.info(f"cluster_{name}")) for name in expected} == expected


# Pub/Sub


def subscriber(node: Node, command: str, channel: bytes) -> EngineClient:
    client = node.client.another()
    assert client(command, channel) == [command.lower().encode(), channel, 1]
    return client


@pytest.mark.parametrize("me", ["primary_a", "replica_a1"])
def test_publish_reaches_all_nodes_and_spublish_only_the_shard(me: str) -> None:
    node = Node(me)
    node("PUBLISH", KEY_B, "text")
    for peer in node.peers:
        assert [each.body for each in peer.received(PUBLISH)] == [Publication(KEY_B, b"text")]
    node("SPUBLISH", KEY_A, "text")
    shard = {node.primary_a, node.replica_a1, node.replica_a2}
    assert set(node.receivers(PUBLISHSHARD)) == shard - {node.me}


def test_sharded_and_plain_channels_of_one_name_are_separate() -> None:
    node = Node("primary_a")
    plain, sharded = subscriber(node, "SUBSCRIBE", KEY_A), subscriber(node, "SSUBSCRIBE", KEY_A)
    node.replica_a1.send(PUBLISH, Publication(KEY_A, b"1"))
    node.replica_a1.send(PUBLISHSHARD, Publication(KEY_A, b"2"))
    node("PUBLISH", KEY_A, "3")
    node("SPUBLISH", KEY_A, "4")
    assert [text for _, _, text in plain.replies()] == [b"1", b"3"]
    assert [text for _, _, text in sharded.replies()] == [b"2", b"4"]


def test_sharded_channels_are_routed_like_keys() -> None:
    node = Node("primary_a")
    assert node("SSUBSCRIBE", KEY_B) == node.primary_b.moved(100)
    assert node("SSUBSCRIBE", KEY_A, KEY_B) == CROSSSLOT


@pytest.mark.parametrize("me", ["primary_a", "replica_a1"])
def test_the_loss_of_a_slot_ends_only_the_subscriptions_in_it(me: str) -> None:
    node = Node(me)
    kept, *ended = (subscriber(node, "SSUBSCRIBE", key) for key in (KEY_A_OTHER_SLOT, KEY_A, KEY_A))
    node.primary_b.claim(SLOT_0, NEXT_EPOCH)
    assert kept.replies() == []
    for client in ended:
        assert client.replies() == [[b"sunsubscribe", KEY_A, 0]]
        assert client("DBSIZE") == 0, "the client has left the subscribed mode"


def test_a_failover_ends_the_subscriptions_of_its_shard_once() -> None:
    node = Node("primary_a")
    earlier = subscriber(node, "SSUBSCRIBE", KEY_A)
    node.replica_a1.take_over(NEXT_EPOCH)
    assert earlier.replies() == [[b"sunsubscribe", KEY_A, 0]]
    later = subscriber(node, "SSUBSCRIBE", KEY_A)
    node.replica_a1.claim(SLOT_100, NEXT_EPOCH)
    assert later.replies() == []
