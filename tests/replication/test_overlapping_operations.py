"""Another operation in each phase of a full sync: all copies and their AOFs must end up equal."""

from collections.abc import Callable

import pytest

from tests.replication.helpers import DISK, INSIDE_SNAPSHOT_BYTES, finish_sync
from tests.support.group import Group, Member


class Scene:
    """A primary, and a replica with other data, whose full sync stops in a chosen phase."""

    def __init__(self, phase: str) -> None:
        group = self.group = Group()
        self.primary = group.add("primary", **(DISK if "file" in phase else {}))
        self.replica = group.add("replica", appendonly="yes", appendfsync="always")
        self.replica.client.pipeline("SELECT 7", "SET stale 1")
        self.write()
        if phase.startswith("sending"):
            group.room = INSIDE_SNAPSHOT_BYTES
        else:
            self.primary.children.auto = False
            self.primary.children.room = 100
        self.replica.follow(self.primary)
        group.wait(100)
        assert self.replica.info()["master_sync_in_progress"] == "1"

    def write(self) -> None:
        """Change two databases so that a lost, repeated or misplaced command shows."""
        self.primary.client.pipeline(
            "SELECT 3", "INCR n", "MULTI", "SELECT 0", "INCR n", "SELECT 3", "INCR n", "EXEC"
        )

    def finish(self) -> None:
        """Let all children and connections proceed, until the replicas have caught up."""
        self.group.room = None
        for wire in self.group.wires:
            wire.room = None
        for member in self.group.members:
            finish_sync(self.group, member)
        self.group.wait_for_links()

    def add_replica_of(self, upstream: Member) -> None:
        self.group.add("newcomer").follow(upstream)

    def start_long_child_on_replica(self, command: str) -> None:
        self.replica.children.auto = False
        self.replica(command)

    def promote_and_demote(self) -> None:
        self.replica("REPLICAOF", "NO", "ONE")
        self.replica("SET", "own", 1)
        self.replica.follow(self.primary)


PHASES = ["writing the file", "sending the file", "filling the pipe"]
OPERATIONS: dict[str, Callable[[Scene], object]] = {
    "second replica": lambda scene: scene.add_replica_of(scene.primary),
    "replica of the replica": lambda scene: scene.add_replica_of(scene.replica),
    "lost link": lambda scene: scene.group.cut(scene.replica, scene.primary),
    "promotion": Scene.promote_and_demote,
    "FLUSHALL": lambda scene: scene.primary("FLUSHALL"),
    "SWAPDB": lambda scene: scene.primary("SWAPDB", 0, 3),
    "DEBUG RELOAD": lambda scene: scene.primary("DEBUG", "RELOAD"),
    "AOF turned on": lambda scene: scene.primary("CONFIG", "SET", "appendonly", "yes"),
    "save on the replica": lambda scene: scene.start_long_child_on_replica("BGSAVE"),
    "rewrite on the replica": lambda scene: scene.start_long_child_on_replica("BGREWRITEAOF"),
    "pause on the replica": lambda scene: scene.replica("CLIENT", "PAUSE", 500, "WRITE"),
}


@pytest.mark.sample(11)
@pytest.mark.parametrize("operation", OPERATIONS)
@pytest.mark.parametrize("phase", PHASES)
def test_all_copies_are_equal_after_an_operation_during_a_full_sync(
    phase: str, operation: str
) -> None:
    scene = Scene(phase)
    scene.write()
    OPERATIONS[operation](scene)
    scene.write()
    scene.finish()
    scene.write()
    scene.group.wait(300)  # for the rewrite that follows a full sync
    expected = scene.primary.digest()
    for member in scene.group.members:
        assert member.digest() == expected, member.name
    scene.replica.kill()
    scene.replica.boot()  # as a primary, with only the data of its AOF
    assert scene.replica.digest() == expected
