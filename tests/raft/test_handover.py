"""What clients notice when their leader hands over, or is deposed."""

import pytest

from pyredis.engine.gates import LOADING
from pyredis.raft.actions import TransferAbandoned
from tests.raft.rig import Rig
from tests.raft.simulation import TIMEOUT_US

LAG_US = 10_000


@pytest.mark.parametrize("command", ["FAILOVER", "SHUTDOWN"])
def test_each_command_gets_its_reply_or_an_error(rig: Rig, command: str) -> None:
    early, late, reader, blocked, operator = (rig.connect() for _ in range(5))
    blocked.send("BLPOP list 0")
    rig.network.delay(rig.names, rig.names, LAG_US)
    early.send("INCR count", wait_us=LAG_US // 2)
    operator.send(command, wait_us=LAG_US // 2)
    late.send("INCR count", wait_us=0)
    reader.send("GET count", wait_us=0)
    rig.run(TIMEOUT_US)

    assert early.replies == [1]
    errors = [reply.split()[0] for each in (late, reader, blocked) for reply in each.replies]
    assert errors == ["READONLY", "READONLY", "UNBLOCKED"]
    assert {each.is_closed for each in (early, late, reader, blocked)} == {command == "SHUTDOWN"}
    assert rig.connect().send("GET count", wait_us=TIMEOUT_US) == [b"1"]


def test_the_refusals_of_a_pipeline_name_the_successor(rig: Rig) -> None:
    client = rig.connect()
    client.send("FAILOVER", wait_us=1500)
    *_, first, second = client.send("INCR a", "INCR b", wait_us=TIMEOUT_US)
    assert first == second == f"READONLY The leader of this Raft group is {rig.leader.name}:6379"


def test_an_open_transaction_has_no_effect(rig: Rig) -> None:
    client = rig.connect()
    client.send("MULTI", "INCR count")
    rig.connect()("FAILOVER")
    assert "READONLY" in client("EXEC")
    assert rig.connect()("EXISTS count") == 0


def test_subscribers_stay_and_caches_are_dropped(rig: Rig) -> None:
    subscriber, cacher = rig.connect(), rig.connect()
    subscriber("SUBSCRIBE news")
    cacher.send("HELLO 3", "CLIENT TRACKING ON", "GET key")
    rig.connect().send("PUBLISH news 1", "FAILOVER")
    rig.connect().send("PUBLISH news 2", wait_us=TIMEOUT_US)
    assert [message[2] for message in subscriber.replies] == [b"1", b"2"]
    assert cacher.replies == [[b"invalidate", None]]


def test_a_deposed_leader_closes_only_those_who_may_depend_on_its_writes(rig: Rig) -> None:
    writer, silent_writer, idle, blocked = (rig.connect() for _ in range(4))
    blocked.send("BLPOP list 0")
    rig.isolate(rig.leader)
    writer.send("SET a 1")
    silent_writer.send("CLIENT REPLY OFF", "SET b 1", wait_us=2 * TIMEOUT_US)
    assert writer.is_closed
    assert silent_writer.is_closed
    assert idle("GET a").startswith("READONLY")
    assert blocked.send("PING")[0].startswith("UNBLOCKED")
    assert not blocked.is_closed


def test_a_client_that_keeps_ignoring_the_refusal_is_closed_after_its_errors(rig: Rig) -> None:
    client = rig.connect()
    client.send("FAILOVER", wait_us=5 * TIMEOUT_US)
    for _ in range(3):
        assert not client.is_closed
        replies = client.send("SET a 1", "SET b 1", wait_us=3 * TIMEOUT_US // 2)
        assert [reply.split()[0] for reply in replies] == ["READONLY", "READONLY"]
    assert client.is_closed


@pytest.mark.parametrize("frozen", [0, 1])
def test_a_follower_that_has_just_frozen_is_not_chosen(rig: Rig, frozen: int) -> None:
    followers = rig.followers
    followers.pop(frozen).pause()
    rig.connect()("FAILOVER")
    assert [rig.leader] == followers


def test_the_leader_stays_if_no_follower_can_serve(rig: Rig) -> None:
    leader, client = rig.leader, rig.connect()
    for follower in rig.followers:
        follower.service.machine.transfer.can_serve = lambda: False
    client("FAILOVER")
    assert client.send("INCR count", wait_us=3 * TIMEOUT_US) == [1]
    assert leader.decisions[-1][1] == TransferAbandoned()


def test_a_successor_first_applies_even_a_short_entry(
    rig: Rig, monkeypatch: pytest.MonkeyPatch
) -> None:
    old, successor, client = rig.leader, rig.followers[0], rig.connect()
    with monkeypatch.context() as patch:
        patch.setattr(successor.service.dataset, "advance", lambda commit_index: None)
        patch.setattr(successor.service, "deadline", successor.service.machine.deadline)
        client.send("INCR count", f"FAILOVER TO {successor.name} 6379", wait_us=TIMEOUT_US // 4)
        assert rig.leader is old
    rig.run(TIMEOUT_US)
    assert rig.leader is successor


@pytest.mark.parametrize("has_snapshot", [False, True])
def test_a_deposed_leader_refuses_reads_until_it_has_its_committed_data_again(
    rig: Rig, has_snapshot: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    old, writer, reader = rig.leader, rig.connect(), rig.connect()
    if has_snapshot:
        writer.send("BGREWRITEAOF", wait_us=TIMEOUT_US)
    writer("SET key committed")
    rig.isolate(old)
    with monkeypatch.context() as patch:
        patch.setattr(old.service.dataset, "_apply_next", lambda index: False)
        patch.setattr(old.service, "deadline", old.service.machine.deadline)
        writer.send("SET key uncommitted", wait_us=2 * TIMEOUT_US)
        assert reader.send("READONLY", "GET key") == ["OK", LOADING]
    rig.run(TIMEOUT_US)
    assert reader("GET key") == b"committed"


@pytest.mark.parametrize("sync_timeouts", [0.5, 2])
def test_a_handover_with_slow_disks_takes_one_term(rig: Rig, sync_timeouts: float) -> None:
    old, client, late = rig.leader, rig.connect(), rig.connect()
    for node in rig.nodes:
        node.sync_us = int(sync_timeouts * TIMEOUT_US)
    client.send("INCR count", "FAILOVER")
    [refusal] = late.send("INCR count", wait_us=8 * old.sync_us)
    assert client.replies == [1, "OK"]
    assert refusal.startswith("READONLY")
    assert rig.leader is not old
    assert rig.leader.service.raft.current_term == 2
