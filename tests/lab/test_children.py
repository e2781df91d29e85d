"""Simulated child processes: deferred file writes, pipes, and termination by signals."""

import errno
from collections.abc import Callable

import pytest

from pyredis.base.interfaces.system import ChildEnd, Report
from pyredis.lab.nodes.children import SimChildren
from pyredis.lab.world.storage import NodeDisk
from pyredis.lab.world.world import US_PER_S, World


class Parent:
    """A stand-in for a server process, with virtual time, a disk and simulated child processes."""

    def __init__(self) -> None:
        self.world = World(1)
        self.actions: list[str] = []
        self.disk = NodeDisk(self.actions.append)
        run: Callable[[Callable[[], None]], None] = lambda call: call()  # noqa: E731
        self.children = SimChildren(self.world, self.world.stream("x"), self.disk, 100, run)

    def job(self, process_id: int, report: Report) -> bool:
        """Write, sync and rename a file, as a snapshot does."""
        file = self.disk.create("temp")
        file.write(b"ab")
        file.write(b"cd")
        assert file.size == 4
        file.sync()
        file.close()
        self.disk.rename("temp", "done")
        self.disk.sync_directory()
        report(7)
        return True

    def stream(self, pid: int, report: Report, write: Callable[[bytes], None]) -> bool:
        for _ in range(3):
            write(b"x" * 50_000)
        return True

    def run_s(self, seconds: float) -> None:
        self.world.run(self.world.now_us + round(seconds * US_PER_S))


@pytest.fixture
def parent() -> Parent:
    return Parent()


def test_files_of_a_job_appear_when_the_child_exits(parent: Parent) -> None:
    assert parent.children.start("title", parent.job) == 101
    assert parent.disk.files() == {}
    assert parent.children.poll() is None
    parent.run_s(1)
    assert parent.disk.files() == {"done": b"abcd"}
    assert parent.children.poll() == ChildEnd(0)
    assert parent.children.poll() is None
    assert parent.children.report.keys == 7
    parent.disk.power_cut(parent.world.stream("y"))
    assert parent.disk.files() == {"done": b"abcd"}


def test_a_full_disk_makes_the_child_fail(parent: Parent) -> None:
    parent.disk.faults["write"] = errno.ENOSPC
    parent.children.start("title", parent.job)
    parent.run_s(1)
    assert parent.children.poll() == ChildEnd(1)


def test_a_killed_child_writes_nothing(parent: Parent) -> None:
    for signal, was_killed in ((9, False), (10, True)):
        parent.children.start("title", parent.job)
        parent.children.end(signal)
        parent.run_s(1)
        assert parent.children.poll() == ChildEnd(0, signal, was_killed)
        assert parent.disk.files() == {}


def test_child_of_a_killed_parent_leaves_partial_work() -> None:
    found = set()
    for n in range(30):
        parent = Parent()
        parent.children.start("title", parent.job)
        parent.run_s(n / 100)
        parent.children.abandon()
        parent.run_s(1)
        found.add(tuple(parent.disk.files().items()))
        assert parent.children.poll() in (None, ChildEnd(0))
    assert () in found
    assert (("done", b"abcd"),) in found
    assert len(found) >= 4


def test_pipe_delivers_in_pieces_with_backpressure(parent: Parent) -> None:
    children = parent.children
    received: list[bool] = []
    children.start_stream("title", parent.stream)
    children.watch_stream(lambda: received.append(True))
    assert children.read_stream(10) is None
    parent.run_s(2)
    assert received
    assert children.poll() is None  # it cannot end before all is read
    data = b""
    while (piece := children.read_stream(1 << 20)) is not None:
        assert len(piece) <= 1 << 16
        data += piece
        parent.run_s(0.01)
        if not piece:
            break
    assert data == b"x" * 150_000
    parent.run_s(1)
    assert children.poll() == ChildEnd(0)


def test_a_pipe_ends_when_the_child_does_and_can_be_closed(parent: Parent) -> None:
    children = parent.children
    children.start_stream("title", parent.stream)
    parent.run_s(0.1)
    children.kill()
    got = children.read_stream(1 << 20)
    assert got is not None
    assert len(got) < 150_000
    assert children.read_stream(1 << 20) == b""
    assert children.poll() == ChildEnd(0, 10, was_killed=True)
    children.start_stream("title", parent.stream)
    children.close_stream()
    assert children.poll() == ChildEnd(1)
    assert children.read_stream(1) == b""
    children.close_stream()


def test_a_disk_reports_each_action_to_its_owner(parent: Parent) -> None:
    parent.disk.append("log").write(b"x")
    parent.disk.remove("log")
    parent.disk.sync_directory()
    assert parent.actions == ["append", "write", "remove", "sync_directory"]
    assert not parent.disk.defer(lambda: None)
