"""Sentinel's commands for operators, the name of the group, and redirects."""

import pytest

from pyredis.config.config import Config, ConfigError
from pyredis.testing import RaftGroup
from tests.raft.rig import Rig
from tests.raft.simulation import TIMEOUT_US


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_any_member_starts_one_failover(rig: Rig, role: str) -> None:
    old = rig.leader
    term = old.service.raft.current_term
    client = rig.connect(old if role == "leader" else rig.followers[0])
    assert client.send("SENTINEL FAILOVER mymaster", wait_us=3 * TIMEOUT_US) == ["OK"]
    assert rig.leader is not old
    assert rig.leader.service.raft.current_term == term + 1


def test_a_failover_is_refused_without_a_leader_that_answers(rig: Rig) -> None:
    follower = rig.followers[0]
    client = rig.connect(follower)
    assert "Unknown failover option" in client("SENTINEL FAILOVER mymaster NOW")
    rig.isolate(follower)
    [reply] = client.send("SENTINEL FAILOVER mymaster", wait_us=3 * TIMEOUT_US)
    assert reply.startswith("NOGOODPRIMARY")
    assert client("SENTINEL FAILOVER mymaster").startswith("INPROG")


def test_a_group_of_one_has_nobody_to_hand_over_to() -> None:
    assert Rig(1).connect()("SENTINEL FAILOVER mymaster").startswith("NOGOODSLAVE")


def test_ckquorum_counts_the_members_that_answer(rig: Rig) -> None:
    members = [rig.leader, *rig.followers]

    def verdicts() -> list[str]:
        clients = [rig.connect(member) for member in members]
        replies = [c.send("SENTINEL CKQUORUM mymaster", wait_us=2 * TIMEOUT_US) for c in clients]
        return [reply.partition(" usable")[0] for [reply] in replies]

    assert verdicts() == ["OK 3", "OK 3", "OK 3"]
    rig.isolate(members[2])
    rig.run(2 * TIMEOUT_US)
    assert verdicts() == ["OK 2", "OK 2", "NOQUORUM 1"]


def test_the_group_has_only_the_configured_name() -> None:
    rig = Rig(3, "raft-group-name orders")
    subscriber = rig.connect(rig.followers[0])
    subscriber("SUBSCRIBE +switch-master")
    client = rig.connect()
    assert client("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster") is None
    assert "No such master" in client("SENTINEL FAILOVER mymaster")
    assert client("SENTINEL FAILOVER orders COORDINATED") == "OK"
    [[_, _, announcement]] = subscriber.send(wait_us=TIMEOUT_US)
    assert announcement.startswith(b"orders ")


def test_redis_py_finds_a_group_by_its_name() -> None:
    with RaftGroup(members=1, name="orders") as group:
        assert group.name == "orders"
        assert group.client().set("a", "1")


@pytest.mark.parametrize("name", ["", "two words", "line\n"])
def test_a_name_is_one_word(name: str) -> None:
    with pytest.raises(ConfigError, match="one word"):
        Config().load("raft-group-name", [name])


def test_a_client_that_asks_for_redirects_gets_them(rig: Rig) -> None:
    follower = rig.followers[0]
    client = rig.connect(follower)
    redirect = f"REDIRECT {rig.leader.name}:6379"
    assert client.send("CLIENT CAPA redirect", "GET a", "SET a 1") == ["OK", redirect, redirect]
    assert client.send("READONLY", "GET a", "SET a 1") == ["OK", None, redirect]
    rig.isolate(follower)
    rig.run(3 * TIMEOUT_US)
    assert "knows no leader" in client("SET a 1")
