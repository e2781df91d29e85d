"""The startup guard: which replicas may sync from a primary that started empty."""

from __future__ import annotations

import errno
from typing import Any

import pytest

from pyredis.replication.guard import HOLD_MS, MARKER_NAME, REFUSAL, WRITE_REFUSAL
from pyredis.replication.markers import Marker
from tests.support.disks import RecordingDisk
from tests.support.group import Group, Member

RECONNECTION_MS = 1500
EMPTY_HISTORIES = {
    "never written": [],
    "drained": ["RPUSH queue job", "LPOP queue"],
    "flushed": ["SET k v", "FLUSHALL"],
    "expired during the stop": ["SET k v PX 1000"],
}


def guarded_group(**settings: Any) -> tuple[Group, Member, Member, Member]:
    """Return a group, its guarded primary, which needs a replica for writes, and two replicas."""
    group = Group()
    primary = group.add("primary", startup_guard="yes", min_replicas_to_write=1, **settings)
    address = primary.host, primary.port
    first, second = (group.add(name, replicaof=address, **settings) for name in ("one", "two"))
    group.wait_for_links()
    return group, primary, first, second


def restart_empty(member: Member) -> None:
    member.kill()
    for name in member.disk.files():
        if name != MARKER_NAME:
            member.disk.remove(name)
    member.log.clear()
    member.boot()


@pytest.mark.parametrize("history", EMPTY_HISTORIES)
@pytest.mark.parametrize("persistence", ["none", "SAVE", "AOF", "BGREWRITEAOF"])
@pytest.mark.parametrize("stops", [1, 3], ids=["the primary stops", "all stop"])
@pytest.mark.sample(8)
def test_a_group_without_keys_serves_once_its_replicas_are_back(
    history: str, persistence: str, stops: int
) -> None:
    group, primary, *_ = guarded_group(appendonly="yes" if "AOF" in persistence else "no")
    primary.client.pipeline(*EMPTY_HISTORIES[history])
    stopped = group.members[:stops]
    for member in stopped:
        if persistence in ("SAVE", "BGREWRITEAOF"):
            member(persistence)
            group.wait(200)
        member.kill()
    group.wait(1100)
    for member in stopped:
        member.boot()
    group.wait_for_links(RECONNECTION_MS)
    assert "startup_guard" not in primary.info()
    assert not primary.logged("Full sync refused")
    assert primary("SET", "k", 1) == b"OK"


@pytest.mark.parametrize(("appendonly", "save"), [("no", "SAVE"), ("yes", "BGREWRITEAOF")])
def test_keys_whose_deletion_a_replica_has_missed_are_not_protected(
    appendonly: str, save: str
) -> None:
    group, primary, stale, _ = guarded_group(appendonly=appendonly)
    primary("RPUSH", "queue", "job")
    group.wire(stale, primary).held = True
    primary("LPOP", "queue")
    primary(save)
    group.wait(200)
    primary.kill()
    assert stale("DBSIZE") == 1
    primary.boot()
    group.wait_for_links(RECONNECTION_MS)
    assert stale("DBSIZE") == 0


@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_replicas_keep_their_keys_until_the_guard_is_switched_off(appendonly: str) -> None:
    group, primary, replica, _ = guarded_group(appendonly=appendonly)
    primary("SET", "k", 1)
    restart_empty(primary)
    primary.restart()  # The files that it has written since then prove nothing.
    group.wait(2 * HOLD_MS)
    assert replica("GET", "k") == b"1"
    assert primary.info()["startup_guard"] == "holding"
    assert sum("Full sync refused" in line for line in primary.log) == 1
    primary("CONFIG", "SET", "startup-guard", "no")
    group.wait_for_links()
    assert primary.logged("The replica will lose its data")


def test_the_first_write_ends_the_guard_for_good() -> None:
    group, primary, replica, _ = guarded_group()
    primary("SET", "old", 1)
    restart_empty(primary)
    group.wait(HOLD_MS)
    primary.client.pipeline("CONFIG SET min-replicas-to-write 0", "SET new 1", "DEL new")
    group.wait_for_links()
    assert replica("DBSIZE") == 0


def test_an_empty_replica_does_not_let_a_write_erase_another_one() -> None:
    group, primary, empty, full = guarded_group(appendonly="yes")
    primary("SET", "k", 1)
    full.kill()
    restart_empty(primary)
    restart_empty(empty)
    group.wait_for_links(RECONNECTION_MS)
    assert primary("SET", "k", 2) == WRITE_REFUSAL.encode()
    full.boot()  # from its AOF, and so without a replication ID
    for _ in range(2 * HOLD_MS // 100):
        group.wait(100)
        assert primary("SET", "k", 2) != b"OK"
    assert full("GET", "k") == b"1"
    restart_empty(full)
    group.wait_for_links(HOLD_MS + RECONNECTION_MS)


def test_a_node_that_has_copied_an_empty_primary_guards_nothing() -> None:
    group = Group()
    old, new = group.pair(startup_guard="yes")
    new("REPLICAOF", "NO", "ONE")
    old("SET", "unreplicated", 1)
    old.follow(new)
    group.wait_for_links(RECONNECTION_MS)


@pytest.mark.parametrize(
    ("had_replicas", "commands", "is_refused"),
    [
        (False, ["PSYNC ? -1"], False),
        (False, [f"PSYNC {'a' * 40} 1"], True),
        (True, ["PSYNC ? -1"], True),
        (True, ["REPLCONF rdb-only 1", "PSYNC ? -1"], False),
    ],
)
def test_the_first_request_of_a_peer(
    had_replicas: bool, commands: list[str], is_refused: bool
) -> None:
    primary = Group().add("primary", startup_guard="yes")
    if had_replicas:
        Marker(MARKER_NAME, b"").create(primary.disk)
        primary.restart()
    peer = primary.connect()
    for command in commands:
        peer.send(*command.split())
    assert (REFUSAL.encode() in peer.raw()) == is_refused


@pytest.mark.parametrize(
    ("request_line", "is_served"),
    [("PSYNC ? -1", True), (f"PSYNC {'a' * 40} 8", False)],
    ids=["a full sync", "its history"],
)
def test_the_second_request_of_a_refused_peer(request_line: str, is_served: bool) -> None:
    primary = Group().add("primary", startup_guard="yes")
    peer = primary.connect()
    assert peer("PSYNC", "a" * 40, 8) == REFUSAL.encode()
    peer.send(*request_line.split())
    assert (REFUSAL.encode() not in peer.raw()) == is_served
    assert primary.info("stats")["sync_full"] == str(int(is_served))


def test_a_refused_peer_that_leaves_after_the_first_write_holds_nothing() -> None:
    group = Group()
    primary, _ = group.pair(startup_guard="yes")
    peer = primary.connect()
    assert peer("PSYNC", "a" * 40, 8) == REFUSAL.encode()
    primary("SET", "k", 1)
    peer("QUIT")
    assert not primary.logged("Connection with replica")
    assert not primary.logged("Full sync refused")


def test_a_new_replica_causes_no_warning_with_the_guard_off() -> None:
    primary, _ = Group().pair()
    assert not primary.logged("will lose its data")


def test_only_a_primary_warns_that_it_had_replicas() -> None:
    _, primary, replica, _ = guarded_group()
    primary.restart()
    assert primary.logged("it had replicas before. If they have keys, startup-guard protects")
    primary.restart(startup_guard="no")
    assert primary.logged("it had replicas before. They lose their data")
    primary.restart(replicaof=(replica.host, replica.port))
    assert not primary.logged("it had replicas before")


@pytest.mark.parametrize(("save", "warnings"), [("", 1), ("60 1", 0)])
def test_a_primary_without_persistence_warns_once(save: str, warnings: int) -> None:
    _, primary, *_ = guarded_group(save=save)
    assert sum("persistence is off" in line for line in primary.log) == warnings


def test_the_file_is_written_only_with_the_guard_on() -> None:
    primary, _ = Group().pair()
    assert not primary.disk.exists(MARKER_NAME)
    primary("CONFIG", "SET", "startup-guard", "yes")
    assert primary.disk.exists(MARKER_NAME)


def test_unwritable_marker_file_is_logged() -> None:
    primary, _ = Group().pair()
    primary.disk.faults["create"] = errno.EACCES
    primary("CONFIG", "SET", "startup-guard", "yes")
    assert primary.logged("cannot write replicas-known to /data: Permission denied")


def test_writes_wait_five_seconds_and_then_cost_no_further_check() -> None:
    group = Group()
    primary = group.add("primary", startup_guard="yes")
    primary("SET", "k", 1)
    group.add("replica").follow(primary)
    group.wait_for_links()
    group.refusing.add(primary.name)
    gates = primary.client.session.gates
    primary.kill()
    primary.boot()
    group.wait(4999)
    assert primary("GET", "k") is None
    assert primary("SET", "k", 1) == WRITE_REFUSAL.encode()
    group.wait(1)
    assert primary("SET", "k", 1) == b"OK"
    assert primary.client.session.gates == gates


def test_a_marker_is_created_and_removed_durably() -> None:
    disk, marker = RecordingDisk(), Marker("name", b"text")
    marker.create(disk)
    assert disk.done == ["create", "write", "sync", "close", "sync_directory"]
    marker.remove(disk)
    assert disk.done[-2:] == ["remove", "sync_directory"]


def test_a_key_in_any_database_shows_that_the_node_has_not_started_empty() -> None:
    primary = Group().add("primary", startup_guard="yes")
    primary.client.pipeline("SELECT 3", "SET k 1")
    primary.restart()
    peer = primary.connect()
    peer.send("PSYNC", "a" * 40, 8)
    assert peer.raw().startswith(b"+FULLRESYNC")


@pytest.mark.parametrize(
    ("is_same_history", "lead", "is_refused"),
    [(True, -1, False), (True, 1, True), (False, -1, True)],
)
def test_only_a_replica_behind_the_loaded_snapshot_has_nothing_to_lose(
    is_same_history: bool, lead: int, is_refused: bool
) -> None:
    primary, replica = Group().pair(startup_guard="yes")
    primary.client.pipeline("SET k 1", "DEL k")
    replid, offset = primary.position
    replica.kill()
    primary.restart()
    peer = primary.connect()
    peer.send("PSYNC", replid if is_same_history else "a" * 40, offset + lead + 1)
    assert (REFUSAL.encode() in peer.raw()) is is_refused


def test_a_refused_replica_holds_the_group_for_five_seconds_after_it_has_left() -> None:
    group = Group()
    primary = group.add("primary", startup_guard="yes")
    peer = primary.connect()
    peer("PSYNC", "a" * 40, 8)
    peer("QUIT")
    group.wait(4999)
    assert primary.info()["startup_guard"] == "holding"
    group.wait(1)
    assert "startup_guard" not in primary.info()
