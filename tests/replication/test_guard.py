"""The startup guard: which replicas may sync from a primary that started empty."""

from __future__ import annotations

import errno

from pyredis.config.config import Config
from pyredis.replication.guard import MARKER, REFUSAL, WRITE_REFUSAL, StartupGuard
from pyredis.replication.markers import Marker
from pyredis.server.inmemory.disk import SimDisk
from tests.support.disks import RecordingDisk, safe_bytes
from tests.support.group import Group


class Primary:
    """A ``StartupGuard`` under test, with a stub of the primary that it protects."""

    def __init__(self, disk: SimDisk, keys: int = 0, **settings: str) -> None:
        self.config = Config()
        self.config.set([(name.replace("_", "-"), value) for name, value in settings.items()])
        self.keys = keys
        self.changes = 0
        self.lines: list[str] = []
        self.guard = StartupGuard(
            self.config,
            lambda level, text: self.lines.append(text),
            lambda: self.keys > 0,
            lambda: self.changes,
        )
        self.guard.started(disk)

    def log(self) -> str:
        text = "\n".join(self.lines)
        self.lines.clear()
        return text


def test_replicas_with_data_are_refused_until_something_is_written() -> None:
    node = Primary(SimDisk(), startup_guard="yes")
    assert node.guard.why_no_full_sync() == REFUSAL
    assert "Full sync refused" in node.log()
    assert node.guard.why_no_full_sync() == REFUSAL
    assert not node.log(), "the warning is logged only once"
    node.changes = 1
    assert node.guard.why_no_full_sync() is None
    node.changes = 0
    assert node.guard.why_no_full_sync() is None, "the guard is lifted permanently"


def test_guard_can_be_lifted_manually() -> None:
    node = Primary(SimDisk(), startup_guard="yes")
    assert node.guard.why_no_full_sync() == REFUSAL
    node.log()
    node.config.set([("startup-guard", "no")])
    assert node.guard.why_no_full_sync() is None
    assert "The replica will lose its data" in node.log()


def test_guard_is_inactive_on_a_node_with_data() -> None:
    node = Primary(SimDisk(), keys=3, startup_guard="yes")
    assert node.guard.why_no_full_sync() is None
    node.keys = 0
    assert node.guard.why_no_full_sync() is None
    assert not node.log()


def test_data_received_by_a_sync_lift_the_guard() -> None:
    node = Primary(SimDisk(), startup_guard="yes")
    node.keys = 5
    assert node.guard.why_no_full_sync() is None


def test_new_replicas_are_accepted_unless_the_node_had_replicas_before() -> None:
    disk = SimDisk()
    first = Primary(disk, startup_guard="yes", save="")
    assert first.guard.why_no_full_sync(has_history=False) is None
    first.guard.on_replica_attached()
    assert "persistence is off" in first.log()
    assert safe_bytes(disk, MARKER.name).startswith(b"Replicas have")
    again = Primary(disk, startup_guard="yes")
    assert "started empty, but it had replicas before. They keep their data" in again.log()
    assert again.guard.why_no_full_sync(has_history=False) == REFUSAL


def test_disabled_guard_only_logs_warnings() -> None:
    disk = SimDisk()
    node = Primary(disk, save="", appendonly="no")
    assert node.guard.why_no_full_sync() is None
    assert "The replica will lose its data" in node.log()
    node.guard.on_replica_attached()
    assert "persistence is off" in node.log()
    node.guard.on_replica_attached()
    assert not node.log()
    assert not disk.files(), "no marker file is written"
    node.config.set([("startup-guard", "yes")])
    assert safe_bytes(disk, MARKER.name).startswith(b"Replicas have")
    unguarded = Primary(disk)
    assert "They lose their data as soon as" in unguarded.log()


def test_persistence_warning_appears_only_when_persistence_is_off() -> None:
    node = Primary(SimDisk())
    node.guard.on_replica_attached()
    assert not node.log()


def test_unwritable_marker_file_is_logged() -> None:
    disk = SimDisk()
    disk.faults["create"] = errno.EACCES
    node = Primary(disk, startup_guard="yes")
    node.guard.on_replica_attached()
    assert "cannot write replicas-known to /data: Permission denied" in node.log()
    without = StartupGuard(node.config, print, lambda: False, lambda: 0)
    without.started(None)
    without.on_replica_attached()
    assert without.why_no_full_sync() == REFUSAL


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
