"""Messages and replies that no correct server sends, and Sentinels that share or lose state."""

from __future__ import annotations

import pytest

from pyredis.sentinel.model.info import read
from pyredis.sentinel.model.votes import EPOCH_CEILING, EPOCH_JUMP_MAX
from pyredis.sentinel.server import admin, explain
from tests.sentinel.test_failover import ready
from tests.sentinel.test_identity import IP, assert_fails_over, events
from tests.sentinel.world import NAME, Watcher, World


def hello(watcher: Watcher, run_id: str, epoch: int = 0, port: int = 5009) -> None:
    text = f"{IP},{port},{run_id},{epoch},{NAME},{IP},7000,0"
    watcher.machine.on_hello(watcher.world.now_ms, text.encode())
    watcher.serve()


def test_epochs_that_climb_in_allowed_leaps_do_not_separate_the_sentinels() -> None:
    world = ready()
    for leaps, watcher in zip((3, 6), world.watchers, strict=False):
        for leap in range(1, leaps + 1):
            epoch = EPOCH_CEILING + leap * EPOCH_JUMP_MAX
            watcher.machine.is_master_down(world.now_ms, IP, 7000, epoch, "x" * 40)
            watcher.serve()
    world.run(10_000)
    assert_fails_over(world)


def test_a_hello_with_the_name_of_a_replica_as_its_id_removes_no_replica() -> None:
    watcher = ready().watchers[0]
    hello(watcher, f"{IP}:7001")
    hello(watcher, "9" * 40)  # it replaces the first sender
    assert len(watcher.group.replicas) == 2


def test_why_repeats_text_that_is_not_utf_8() -> None:
    world = ready()
    watcher = world.watchers[0]
    watcher.machine.is_master_down(world.now_ms, IP, 7000, 1, "\udcff")
    assert b"\xff" in explain.why(watcher.group, watcher.machine.tilt, world.now_ms)[b"votes"][0]  # type: ignore[index]


@pytest.mark.parametrize("address", [b"a\r\nmaster_port:99999999999", b"\0\xff", b"x" * 300])
def test_a_replica_cannot_name_a_primary_that_is_no_address(address: bytes) -> None:
    host, port = read(b"role:slave\r\nmaster_host:" + address).primary
    assert host.isascii()
    assert len(host) <= 255
    assert port <= 65535


def test_remove_and_monitor_give_no_second_vote_in_an_epoch() -> None:
    world = ready()
    machine = world.watchers[0].machine
    assert machine.is_master_down(world.now_ms, IP, 7000, 1, "first")[1] == "first"
    admin.remove(machine, world.now_ms, NAME)
    admin.monitor(machine, world.now_ms, NAME, IP, "7000", "2")
    assert machine.is_master_down(world.now_ms, IP, 7000, 1, "second")[1] != "second"
    assert machine.is_master_down(world.now_ms, IP, 7000, 2, "second")[1] == "second"


class Twins(World):
    """Two Sentinels have one ID, so leaders are told apart by their ports."""

    def heard(self, watcher: Watcher, event: str, payload: str) -> None:
        if event == "+elected-leader":
            leader = self.leaders.setdefault(watcher.group.failover.epoch, str(watcher.port))
            assert leader == str(watcher.port), "two leaders in one epoch"

    def saved(self, watcher: Watcher) -> None:
        """The base class checks the epochs of each ID."""


@pytest.mark.parametrize("seed", range(6))
def test_two_sentinels_with_one_id_do_not_lead_in_the_same_epoch(seed: int) -> None:
    world = Twins(seed)
    world.run(3000)
    first, second, third = world.watchers
    world.kill(second)
    second.file = list(first.file)
    world.start(second)
    world.run(5000)
    for watcher in world.watchers:
        admin.reset(watcher.machine, world.now_ms, "*")
        watcher.serve()
    world.run(12_000)
    third.group.schedule.retry_ms = third.group.schedule.wait_end_ms = (
        world.now_ms + 5000
    )  # it only votes
    assert_fails_over(world, 3000)
    assert events(world, "+elected-leader")


def test_a_failed_save_is_repeated_and_why_stops_blaming_the_disk() -> None:
    world = ready()
    watcher = world.watchers[0]
    watcher.machine.saved("No space left on device")
    saves = watcher.saves
    world.run(30_000)
    assert watcher.saves == saves + 1
    assert not events(world, "+tilt")
    assert "cannot vote" not in str(explain.why(watcher.group, watcher.machine.tilt, world.now_ms))
