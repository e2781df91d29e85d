"""``auto-failover-on-shutdown``: off by default, and never to a replica that may lose data."""

import pytest

from pyredis.cluster.model.messages import MFSTART
from pyredis.cluster.rules import manual_failover
from tests.cluster.rig import NEXT_EPOCH, SLOTS_A
from tests.cluster.scenes import run
from tests.cluster.scripted import (
    CRON_MS,
    KEY_A,
    MANUAL_TIMEOUT_MS,
    REPLICATION_ID,
    SYNC_OFFSET,
    Node,
    Peer,
    synchronized_replica,
)
from tests.support import EngineClient

ON = 'config *: auto-failover-on-shutdown yes\nconfig *: save ""\n'
WRITER = "load w to slot 0 rate 50 from 2500ms until 4s mix none\n"
AOF, RDB = "appendonly yes", "save 3600 1"


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("option", "primary", "replica", "owner"),
    [
        ("", AOF, AOF, "a1"),
        (ON, AOF, "appendonly no", "a1"),
        (ON, RDB, RDB, "a1"),
        (ON, RDB, AOF, "a2"),
        (ON, AOF, AOF, "a2"),
    ],
)
def test_a_power_cut_at_the_replica_after_the_shutdown_loses_nothing(
    option: str, primary: str, replica: str, owner: str
) -> None:
    text = f"""
        config *: cluster-node-timeout 5000
        config a1: {primary}
        config a2: {replica}
        at 4s stop a1
        at 6500ms power-off a2
        at 6600ms start a2
        at 6600ms start a1
        expect owner 0 == {owner}
        expect lost-writes == 0
        end 10s
    """
    run(option + WRITER + text)


def test_the_successor_is_asked_only_after_its_fsync() -> None:
    text = f"""
        config *: {AOF}
        at 4s a1: SHUTDOWN
        always from 4s until 4020ms owner 0 == a1
        expect at 6500ms down a1
        expect log a2 contains "Manual failover user request accepted"
        end 7s
    """
    run(ON + WRITER + text)


def test_the_replica_with_an_aof_is_chosen() -> None:
    text = f"""
        config {{a1,a3}}: {AOF}
        at 4s stop a1
        expect owner 0 == a3
        end 7s
    """
    run(ON + WRITER + text, cluster="cluster {a1,a2,a3} {b1} {c1}\n")


def test_a_replica_that_ignores_the_request_is_passed_over(monkeypatch: pytest.MonkeyPatch) -> None:
    """A primary that shuts down skips a replica, such as a Redis one, that will not take over."""
    monkeypatch.setattr(manual_failover, "request", lambda cluster, primary, mode: None)
    text = """
        at 4s stop a1
        expect at 5300ms down a1
        expect log a1 contains "was asked to take over"
        expect log a1 contains "No replica has taken over"
        end 5400ms
    """
    run(ON + WRITER + text)


def test_an_aborted_shutdown_asks_no_replica() -> None:
    text = """
        at 4s pause a2
        at 4100ms stop a1
        at 4200ms a1: SHUTDOWN ABORT
        at 4300ms resume a2
        expect log a1 lacks "was asked to take over"
        expect a1: SET {3560}k v == OK
        end 6s
    """
    run(ON + "load w to slot 0 rate 50 from 2500ms until 5s mix none\n" + text)


def primary_with_lagging_replicas() -> tuple[Node, dict[Peer, EngineClient]]:
    """Return a primary and the links of its two replicas, which lack its last write."""
    node = synchronized_replica(save="")
    node("CLUSTER", "FAILOVER", "TAKEOVER")  # Its backlog spares the replicas a full sync.
    node.me.slots, node.me.config_epoch = SLOTS_A, NEXT_EPOCH  # Its replicas repeat this claim.
    links = {}
    for peer in (node.primary_a, node.replica_a2):
        peer.follow(node.me)
        link = links[peer] = node.client.another()
        link("REPLCONF", "listening-port", peer.port)
        link.send("PSYNC", REPLICATION_ID, SYNC_OFFSET + 1)
        link.send("REPLCONF", "ACK", SYNC_OFFSET)
    node("SET", KEY_A, 1)
    return node, links


def asked_after(node: Node, duration_ms: int) -> list[Peer]:
    node.wait(duration_ms)
    node.run_server_cron()
    return node.receivers(MFSTART)


def test_a_second_shutdown_asks_the_same_replica_when_it_has_the_last_byte() -> None:
    node, links = primary_with_lagging_replicas()
    for _ in range(2):
        node("INCR", KEY_A)
        final_offset = node("ROLE")[1]
        node.waiting_client("SHUTDOWN", "FAILOVER")
        for offset, asked in ((final_offset - 1, []), (final_offset, [node.replica_a2])):
            links[node.replica_a2].send("REPLCONF", "ACK", offset)
            assert asked_after(node, CRON_MS) == asked
        assert node("SHUTDOWN", "ABORT") == b"OK"


def test_replicas_are_asked_in_turn_and_paused_writes_go_to_the_one_that_takes_over() -> None:
    node, links = primary_with_lagging_replicas()
    first, second = links
    for link in links.values():
        link.send("REPLCONF", "ACK", node("ROLE")[1])
    node.waiting_client("SHUTDOWN", "FAILOVER")
    writer = node.waiting_client("INCR", KEY_A)
    assert asked_after(node, 0) == [first]
    first.send(MFSTART)
    assert asked_after(node, MANUAL_TIMEOUT_MS) == []
    assert asked_after(node, CRON_MS) == [second]
    second.take_over(NEXT_EPOCH + 1)
    assert asked_after(node, CRON_MS) == []
    assert writer.replies() == [second.moved(0)]


def test_a_plain_shutdown_asks_for_the_offsets_and_waits_for_both_replicas() -> None:
    node, links = primary_with_lagging_replicas()
    node.waiting_client("SHUTDOWN")
    for link in links.values():
        assert node.server.engine.exit_status is None
        assert b"GETACK" in link.take()
        link.send("REPLCONF", "ACK", node("ROLE")[1])
    assert node.server.engine.exit_status == 0
