"""What a whole node remembers after a crash or a power cut, and what it does with its keys then."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from pyredis.cluster.model import messages
from pyredis.cluster.model.messages import AUTH_REQUEST, FORCEACK, Heartbeat
from pyredis.server.assembly import StartError
from tests.cluster.rig import NEXT_EPOCH, SLOT_0
from tests.cluster.scripted import (
    CRON_MS,
    DOWN,
    ELECTION_DELAY_MAX_MS,
    KEY_A,
    KEY_A_OTHER_SLOT,
    KEY_B,
    NODE_TIMEOUT_MS,
    START_DELAY_MS,
    SYNC_OFFSET,
    Node,
    Peer,
    synchronized_replica,
)


def memory(node: Node) -> list[object]:
    """Return all that clients can see of the state in ``nodes.conf``."""
    lines = {node_id: replace(line, is_linked=False) for node_id, line in node.view().items()}
    return [lines, node.info("cluster_current_epoch"), node("CLUSTER", "MYSHARDID"), node.source()]


def assert_remembered(node: Node, earlier: list[object], *, is_power_cut: bool) -> None:
    """Assert that the node's state has changed, and that it survives a restart without help."""
    shell = node.shell
    files = shell.text, shell.synced_text
    expected = memory(node)
    assert expected != earlier
    shell.text, shell.synced_text = files  # The queries must not get the credit for a late write.
    for peer in node.peers:
        peer.is_silent = True
    node.restart(is_power_cut=is_power_cut)
    assert memory(node) == expected


@pytest.mark.parametrize(
    ("me", "command", "is_power_cut"),
    [
        ("primary_a", "BUMPEPOCH", True),
        ("primary_a", "SETSLOT 100 NODE {me.id}", True),
        ("primary_a", "RESET HARD", True),
        ("replica_a1", "FAILOVER TAKEOVER", True),
        ("replica_a1", "REPLICATE NO ONE", True),
        ("primary_a", "DELSLOTS 5", False),
        ("primary_a", "SETSLOT 0 MIGRATING {primary_b.id}", False),
        ("replica_a1", "REPLICATE {primary_b.id}", False),
    ],
)
def test_an_acknowledged_command_is_remembered(me: str, command: str, is_power_cut: bool) -> None:
    node = Node(me)
    earlier = memory(node)
    node("CLUSTER", *command.format_map(vars(node)).split())
    assert_remembered(node, earlier, is_power_cut=is_power_cut)


def announce_port(node: Node) -> None:
    node.primary_a.port += 100
    node.primary_a.ping()


def announce_hostname(node: Node) -> None:
    name = messages.text_extension(messages.HOSTNAME, "b.example")
    node.primary_b.send(messages.PING, Heartbeat((), (name,)))


NEWS: dict[str, Callable[[Node], object]] = {
    "a failover": lambda node: node.replica_b.take_over(NEXT_EPOCH),
    "a moved slot": lambda node: node.primary_c.claim(SLOT_0, node.primary_c.config_epoch),
    "a moved replica": lambda node: node.replica_b.follow(node.primary_c),
    "an epoch": lambda node: node.replica_b.gets_vote(NEXT_EPOCH),
    "a failure": lambda node: node.primary_c.declare_failed(node.replica_b),
    "a new node": lambda node: node.primary_c.gossip(messages.PRIMARY, Peer(node, "slotless")),
    "a port": announce_port,
    "a host name": announce_hostname,
}


@pytest.mark.parametrize("news", NEWS)
def test_news_from_the_bus_survives_a_power_cut_a_second_later(news: str) -> None:
    node = Node("replica_a1")
    earlier = memory(node)
    NEWS[news](node)
    node.wait(500)
    node.wait(500)
    assert_remembered(node, earlier, is_power_cut=True)


@pytest.mark.parametrize("news", [news for news in NEWS if news != "an epoch"])
def test_news_survives_a_crash_at_once_and_a_claim_even_a_power_cut(news: str) -> None:
    node = Node("replica_a1")
    earlier = memory(node)
    NEWS[news](node)
    assert_remembered(node, earlier, is_power_cut=news == "a failover")


def test_a_restarted_node_keeps_its_suspicions_and_counts_its_pongs_from_the_start() -> None:
    node = Node("primary_a")
    node.time_out(node.primary_b)
    node("CLUSTER", "SAVECONFIG")
    node.peers.remove(node.primary_c)  # Its link never opens.
    node.restart()
    assert node.flagged("fail?") == [node.primary_b]
    node.wait(NODE_TIMEOUT_MS // 2)
    node.wait(NODE_TIMEOUT_MS + 1)
    assert "fail?" not in node.view()[node.primary_c.id].flags
    node.wait(NODE_TIMEOUT_MS + 1)
    assert "fail?" in node.view()[node.primary_c.id].flags


def test_further_news_does_not_postpone_the_sync_of_earlier_news() -> None:
    node = Node("primary_a")
    for step in range(10):
        node.replica_b.gets_vote(NEXT_EPOCH + step)
        node.wait(CRON_MS)
    node.restart(is_power_cut=True)
    assert int(node.info("cluster_current_epoch")) >= NEXT_EPOCH


def test_further_commands_do_not_postpone_the_sync_of_an_earlier_one() -> None:
    node = Node("primary_b")
    for slot in range(10):
        node("CLUSTER", "SETSLOT", slot, "IMPORTING", node.primary_a.id)
        node.wait(CRON_MS)
    node.restart(is_power_cut=True)
    assert 0 in node.view()[node.me.id].importing


def test_saveconfig_syncs_at_once() -> None:
    node = Node("primary_a")
    earlier = memory(node)
    node.replica_b.take_over(NEXT_EPOCH)
    node("CLUSTER", "SAVECONFIG")
    assert_remembered(node, earlier, is_power_cut=True)


def test_heartbeats_without_news_cause_no_write() -> None:
    node = Node("primary_a")
    node("CLUSTER", "BUMPEPOCH")
    writes = node.shell.writes
    for _ in range(2):
        node.wait(NODE_TIMEOUT_MS)
    assert node.shell.writes == writes


def test_a_new_node_keeps_its_id_through_a_power_cut() -> None:
    node = Node("primary_a")
    node.shell.text = ""
    node.restart()
    new_id = node("CLUSTER", "MYID")
    node.restart(is_power_cut=True)
    assert node("CLUSTER", "MYID") == new_id


def test_an_announced_address_replaces_the_saved_one() -> None:
    node = Node("primary_a", cluster_announce_ip="10.0.0.99")
    assert node.view()[node.me.id].host == "10.0.0.99"


def test_a_node_does_not_start_from_a_corrupt_file() -> None:
    node = Node("primary_a")
    node.shell.text = node.shell.text.replace("0-99", "0-x")
    with pytest.raises(StartError, match="corrupted cluster config file"):
        node.restart()


# Votes and failures


def test_a_vote_survives_a_power_cut_although_other_news_followed_in_its_batch() -> None:
    node = Node("primary_c")
    node.replica_a1.current_epoch = NEXT_EPOCH
    with node.at_once():
        node.replica_a1.send(AUTH_REQUEST, message_flags=FORCEACK)
        node.replica_a2.follow(node.primary_b)
    assert node.receivers(messages.AUTH_ACK) == [node.replica_a1]
    node.restart(is_power_cut=True)
    assert not node.replica_b.gets_vote(NEXT_EPOCH, FORCEACK)


def test_a_restart_does_not_spend_the_vote_of_the_current_epoch() -> None:
    node = Node("primary_c")
    assert not node.replica_a1.gets_vote(NEXT_EPOCH)
    node("CLUSTER", "SAVECONFIG")
    node.restart()
    assert node.replica_a1.gets_vote(NEXT_EPOCH, FORCEACK)


def test_a_node_that_cannot_save_its_vote_exits_without_sending_it() -> None:
    node = Node("primary_c", ha_extensions="none")
    node.shell.is_full = True
    assert not node.replica_a1.gets_vote(NEXT_EPOCH, FORCEACK)
    assert node.server.engine.exit_status == 1


def test_a_saved_fail_flag_is_kept_for_two_timeouts_from_the_start() -> None:
    node = Node("primary_c", ha_extensions="none")
    node.primary_b.declare_failed(node.primary_a)
    node("CLUSTER", "SAVECONFIG")
    node.primary_a.is_silent = False
    node.restart()
    node.wait(2 * NODE_TIMEOUT_MS)
    assert node.flagged("fail") == [node.primary_a]
    node.wait(NODE_TIMEOUT_MS)
    assert node.flagged("fail") == []


@pytest.mark.parametrize("is_back", [True, False])
def test_with_fast_detection_the_first_answer_clears_a_saved_fail_flag(is_back: bool) -> None:
    node = Node("primary_c")
    node.primary_b.declare_failed(node.primary_a)
    node("CLUSTER", "SAVECONFIG")
    node.primary_a.is_silent = not is_back
    node.restart()
    node.wait(START_DELAY_MS)
    assert node.info("cluster_state") == ("ok" if is_back else "fail")


@pytest.mark.parametrize(("waited_ms", "reply"), [(START_DELAY_MS - 1, DOWN), (START_DELAY_MS, 1)])
def test_a_primary_serves_two_seconds_after_its_start(waited_ms: int, reply: object) -> None:
    node = Node("primary_a")
    node.restart()
    node.wait(waited_ms)
    assert node("INCR", KEY_A) == reply


# Keys


def test_a_restarted_replica_keeps_its_copy_but_does_not_stand_for_election() -> None:
    node = synchronized_replica()
    node.replicate("SET", KEY_A, 1)
    offset = node.primary_a.ping().offset
    assert offset > SYNC_OFFSET
    node("SAVE")
    node.restart()
    node("READONLY")
    assert node("GET", KEY_A) == b"1"
    assert node.primary_a.ping().offset == offset
    node.primary_c.declare_failed(node.primary_a)
    node.wait(CRON_MS)
    node.wait(ELECTION_DELAY_MAX_MS)
    assert node.receivers(AUTH_REQUEST) == []


def test_a_start_deletes_only_the_keys_that_belong_to_another_node() -> None:
    node = Node("primary_a")
    node("CLUSTER", "SETSLOT", 100, "IMPORTING", node.primary_b.id)
    for key in (KEY_A, KEY_A_OTHER_SLOT, KEY_B):
        node("ASKING")
        node("SET", key, 1)
    node("SAVE")
    node.primary_b.claim(SLOT_0, NEXT_EPOCH)
    node("CLUSTER", "DELSLOTS", 1)
    node.restart()
    node.wait(START_DELAY_MS)
    assert set(node.server.engine.ks.dbs[0].data) == {KEY_A_OTHER_SLOT, KEY_B}
    assert node("GET", KEY_A_OTHER_SLOT) == b"1", "the node has claimed the unassigned slot"


def test_the_keys_of_a_lost_slot_do_not_return_from_the_aof() -> None:
    node = Node("primary_a", appendonly="yes", appendfsync="always")
    node("SET", KEY_A, 1)
    node("SET", KEY_A_OTHER_SLOT, 1)
    node.primary_b.claim(SLOT_0, NEXT_EPOCH)
    node("CLUSTER", "SETSLOT", 0, "IMPORTING", node.primary_b.id)
    node.restart()
    assert node("KEYS", "*") == [KEY_A_OTHER_SLOT]


@pytest.mark.parametrize("appendonly", ["yes", "no"])
def test_the_keys_of_a_replica_that_was_reset_do_not_return(appendonly: str) -> None:
    node = Node("primary_a", appendonly=appendonly, appendfsync="always")
    node("SET", KEY_A, 1)
    node("SAVE")
    node.replica_a1.take_over(NEXT_EPOCH)
    assert node("CLUSTER", "RESET") == b"OK"
    assert node("DBSIZE") == 0
    node.restart()
    assert node("DBSIZE") == 0
