"""Messages and replies that no correct server sends, and Sentinels that share or lose state."""

import pytest

from pyredis.base.quorum import EPOCH_CEILING, EPOCH_JUMP_MAX
from pyredis.sentinel.model.info import read
from pyredis.sentinel.server import admin, explain
from tests.sentinel.hostnames import IP, assert_fails_over, events
from tests.sentinel.world import NAME, SentinelHost, ready


def hello(sentinel: SentinelHost, run_id: str, epoch: int = 0, port: int = 5009) -> None:
    text = f"{IP},{port},{run_id},{epoch},{NAME},{IP},7000,0"
    sentinel.machine.on_hello(sentinel.world.now_ms, text.encode())
    sentinel.serve()


def test_repeated_large_epoch_jumps_do_not_separate_the_sentinels() -> None:
    world = ready()
    for leaps, sentinel in zip((3, 6), world.sentinels, strict=False):
        for leap in range(1, leaps + 1):
            epoch = EPOCH_CEILING + leap * EPOCH_JUMP_MAX
            sentinel.machine.is_master_down(world.now_ms, IP, 7000, epoch, "x" * 40)
            sentinel.serve()
    world.run(10_000)
    assert_fails_over(world)


def test_a_hello_with_the_name_of_a_replica_as_its_id_removes_no_replica() -> None:
    sentinel = ready().sentinels[0]
    hello(sentinel, f"{IP}:7001")
    hello(sentinel, "9" * 40)  # it replaces the first sender
    assert len(sentinel.group.replicas) == 2


def test_why_repeats_text_that_is_not_utf_8() -> None:
    world = ready()
    sentinel = world.sentinels[0]
    sentinel.machine.is_master_down(world.now_ms, IP, 7000, 1, "\udcff")
    assert b"\xff" in explain.why(sentinel.group, sentinel.machine.tilt, world.now_ms)[b"votes"][0]  # type: ignore[index]


@pytest.mark.parametrize("address", [b"a\r\nmaster_port:99999999999", b"\0\xff", b"x" * 300])
def test_a_replica_cannot_name_a_primary_that_is_no_address(address: bytes) -> None:
    host, port = read(b"role:slave\r\nmaster_host:" + address).primary
    assert host.isascii()
    assert len(host) <= 255
    assert port <= 65535


def test_remove_and_monitor_give_no_second_vote_in_an_epoch() -> None:
    world = ready()
    machine = world.sentinels[0].machine
    assert machine.is_master_down(world.now_ms, IP, 7000, 1, "first")[1] == "first"
    admin.remove(machine, world.now_ms, NAME)
    admin.monitor(machine, world.now_ms, NAME, IP, "7000", "2")
    assert machine.is_master_down(world.now_ms, IP, 7000, 1, "second")[1] != "second"
    assert machine.is_master_down(world.now_ms, IP, 7000, 2, "second")[1] == "second"


def test_a_failed_save_is_retried_and_then_no_longer_reported() -> None:
    world = ready()
    sentinel = world.sentinels[0]
    sentinel.machine.saved("No space left on device")
    saves = sentinel.saves
    world.run(30_000)
    assert sentinel.saves == saves + 1
    assert not events(world, "+tilt")
    assert "cannot save" not in str(
        explain.why(sentinel.group, sentinel.machine.tilt, world.now_ms)
    )
