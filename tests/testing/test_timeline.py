"""The log in the report of a failed test: times, names, faults, and no repetitions."""

import re

import pytest

from pyredis.testing import Cluster, RaftGroup, SentinelGroup, Server, UsageError, current
from pyredis.testing.timeline import Entry, Origin, Timeline


@pytest.fixture(autouse=True)
def _empty_timeline() -> None:
    current.timeline.clear()


def faults() -> list[str]:
    """Return the faults in the report, without their times."""
    return [" ".join(line.split()[1:]) for line in current.timeline.lines() if ">>>" in line]


def test_lines_are_named_counted_and_never_displace_a_fault() -> None:
    origin = Origin()
    origin.names_by_port = {1: "node-1", 2: "node-2"}
    origin.names_by_id = {"a" * 40: "node-2"}
    timeline = Timeline()
    timeline.add(Entry(origin, 5000, 1, "old", is_fault=False))
    timeline.add(Entry(origin, 5500, 2, "kill", is_fault=True))
    for number in range(90):
        timeline.add(Entry(origin, 6000, 1, f"line {number}", is_fault=False))
    retry = f"{'a' * 40} at 127.0.0.1:2, slave 127.0.0.1:2 127.0.0.1 2, not 127.0.0.1:3"
    for second in 7, 8, 9:
        timeline.add(Entry(origin, 1000 * second, 1, retry, is_fault=False))
    timeline.add(Entry(origin, 9500, 0, "partition of node-1", is_fault=True))
    timeline.add(Entry(origin, 9600, 1, retry, is_fault=False))
    lines = timeline.lines()
    assert lines[:5] == [
        "Ports: node-1 1, node-2 2",
        "     ...",
        "   0.500  node-2  >>> kill",
        "     ...",
        "   1.000  node-1  line 12",
    ]
    assert lines[-3:] == [
        "   2.000  node-1  node-2 at node-2, slave node-2, not 127.0.0.1:3 [3 times, until 4.000]",
        "   4.500  group   >>> partition of node-1",
        "   4.600  node-1  node-2 at node-2, slave node-2, not 127.0.0.1:3",
    ]


def test_a_failover_of_a_cluster_shows_its_duration() -> None:
    with Cluster() as cluster:
        cluster.node("node-1").kill()
        cluster.time.advance(seconds=12)
    _, *lines = current.timeline.lines()
    rows = [line.split(maxsplit=2) for line in lines]
    assert rows[0] == ["0.000", "group", "has started"]
    assert rows[1][1:] == ["node-1", ">>> kill"]
    (won,) = (row for row in rows if "election won" in row[2])
    assert won[1] == "node-4"
    assert 5 < float(won[0]) - float(rows[1][0]) < 13
    assert any("Failover auth granted to node-4" in line for line in lines)
    assert sum("Connection refused" in line for line in lines) == 1


def test_the_faults_of_a_group_are_shown() -> None:
    with SentinelGroup() as group:
        with group.partition("node-2", "sentinel-1", optional=True):
            group.node("node-3").lag(seconds=2, optional=True).end()
        group.node("sentinel-2").pause(optional=True)
        group.node("sentinel-2").resume()
        group.faults.before_next(lambda: None, command="SET")
        group.client().set("a", "secret")
        group.node("node-2").restart(keep_data=False)
        group.primary.kill()
        group.time.advance(seconds=8)
    assert faults() == [
        "group >>> partition of node-2, sentinel-1",
        "group >>> lag of node-3 by 2000 ms",
        "group >>> end of the lag of node-3 by 2000 ms",
        "group >>> end of the partition of node-2, sentinel-1",
        "group >>> pause of sentinel-2",
        "group >>> end of the pause of sentinel-2",
        "node-1 >>> before_next hits SET",
        "node-2 >>> restart without data",
        "node-1 >>> kill",
    ]
    assert re.search(r"\+vote-for-leader sentinel-\d", "\n".join(current.timeline.lines()))


def test_a_single_server_is_shown_by_its_port() -> None:
    with Server() as server, server.faults.out_of_memory(optional=True):
        pass
    port = server.port
    assert faults() == [f"port {port} >>> out_of_memory", f"port {port} >>> end of out_of_memory"]


def test_the_start_of_a_group_is_shown_only_if_it_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    RaftGroup().close()
    assert len(current.timeline.lines()) == 2
    monkeypatch.setattr(RaftGroup, "_settle_limit_ms", lambda _: 0)
    with pytest.raises(UsageError, match="has not settled"):
        RaftGroup()
    assert len(current.timeline.lines()) > 5
