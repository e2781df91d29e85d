"""The primary's record of a replica: address, name in the log, phase and lag."""

import pytest

from pyredis.base.interfaces.machine import Address
from pyredis.replication.attached_replica import AttachedReplica, Phase
from tests.support import new_node


def a_replica(peer: str = "10.0.0.7:50000", now_ms: int = 5000) -> AttachedReplica:
    engine = new_node()[0].engine
    return AttachedReplica(engine.connect(Address(peer, "10.0.0.1:6379")), now_ms)


@pytest.mark.parametrize(
    ("peer", "announced", "port", "name"),
    [
        ("10.0.0.7:50000", "", 6380, "10.0.0.7:6380"),
        ("10.0.0.7:50000", "", 0, "10.0.0.7:<unknown-replica-port>"),
        ("10.0.0.7:50000", "replica.example", 6380, "replica.example:6380"),
        ("[::1]:50000", "", 6380, "::1:6380"),
    ],
)
def test_replica_address_reflects_what_it_announced(
    peer: str, announced: str, port: int, name: str
) -> None:
    replica = a_replica(peer)
    replica.announced_host, replica.port = announced, port
    assert replica.name == name
    assert replica.host == name.rpartition(":")[0]


def test_replconf_alone_does_not_make_a_session_a_replica() -> None:
    replica = a_replica()
    assert not replica.attached
    assert not replica.online
    replica.phase = Phase.WAIT_START
    assert replica.attached
    assert not replica.online
    replica.phase = Phase.ONLINE
    assert replica.online


def test_each_phase_has_a_state_name() -> None:
    shown = [phase.info_name for phase in Phase]
    assert shown == ["", "wait_bgsave", "wait_bgsave", "send_bulk", "online"]


def test_lag_is_reported_in_seconds_and_never_negative() -> None:
    replica = a_replica(now_ms=5900)
    assert replica.lag_s(6000) == 1
    assert replica.lag_s(5999) == 0
    assert replica.lag_s(1000) == 0
