"""The files in ``0d32a6ea`` were written by that commit, and must open whole. Never renew them.

Each data folder ends with the writes of ``writes.txt``:

    switched-off   after CONFIG SET appendonly no, and an orderly stop
    positions      with aof-position-enabled, killed
    pair           the primary was killed after an early SAVE, and its replica was stopped
"""

from pyredis.server.process.disk import Directory
from tests.stored.folders import STORED, assert_whole, copied, expected, read_all
from tests.support.group import Group
from tests.support.simserver import SimServer


def test_the_snapshot_beside_an_aof_that_was_switched_off(tmp_path):
    folder = copied("0d32a6ea/switched-off", tmp_path)
    assert_whole(folder)
    assert_whole(folder)


def test_an_aof_with_positions(tmp_path):
    folder = copied("0d32a6ea/positions", tmp_path)
    assert_whole(folder)
    server = SimServer(Directory(str(folder)))
    server.node.aof.feed.drop()
    assert server.node.replication.history.offset > 0


def test_a_primary_that_has_crashed_takes_its_data_back():
    group = Group()
    primary, replica = (group.add(name, save="3600 1") for name in ("primary", "replica"))
    for member, port in ((primary, 17401), (replica, 17402)):
        member.kill()
        files = (STORED / "0d32a6ea/pair" / member.name).iterdir()
        member.disk.restore({each.name: each.read_bytes() for each in files})
        member.host, member.port = "127.0.0.1", port
    replica.settings["replicaof"] = primary.host, primary.port
    primary.boot()
    replica.boot()
    group.wait_for_links()
    assert read_all(primary) == expected()
