"""Positions: their order, and how servers and files arrive at them."""

import random

import pytest

from pyredis.persistence.metadata import position_of
from pyredis.persistence.position import FORKS_MAX, UNWRITTEN, Position, parse
from pyredis.server.inmemory.disk import SimDisk
from tests.support.group import Group
from tests.support.simlog import LIKE_REDIS, again, last_file
from tests.support.simserver import SimServer

A = "a" * 8


@pytest.mark.parametrize("seed", range(20))
def test_one_position_contains_another_if_it_has_all_its_writes(seed):
    """Each state also has the set of its writes, which is the independent truth."""
    rng = random.Random(seed)
    states, tips = [(UNWRITTEN, frozenset())], {}
    for number in range(FORKS_MAX):
        position, writes = rng.choice(states)
        goes_on = tips.get(position.history) == position and rng.random() < 0.6
        replid = position.history if goes_on else f"{number + 1:08x}"
        tips[replid] = position.after_write(replid, position.offset + rng.randint(1, 9))
        states.append((tips[replid], writes | {number}))
    for position, writes in states:
        assert parse(str(position)) == position
        for other, other_writes in states:
            assert position.contains(other) == (writes >= other_writes)
            assert position.is_ahead_of(other) == (writes > other_writes)


def test_the_longest_annotation_fits_into_a_line_of_redis():
    position = UNWRITTEN
    for number in range(2 * FORKS_MAX):
        position = position.after_write(f"{number + 1:08x}", 2**63 - 1)
    assert len(position.forks) == FORKS_MAX
    assert len(str(position)) < 1000
    assert parse(str(position)) == position


@pytest.mark.parametrize(
    ("last", "offset"),
    [
        (b"", 5),
        (b"#TS:1\r\n", 5),
        (b"*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n", 6),
        (b"#POS:7:aaaaaaaa:00000000\r\n", 7),  # of an earlier release
        (b"#POS:7:aaaaaaaa\r\n*1\r\n$4\r\nPING\r\n#AT:20\r\n", 20),
        (b"#POS:7:aaaaaaaa\r\n#POS:9:aaaa", 7),
    ],
)
def test_a_file_is_at_its_last_annotation_whether_scanned_or_loaded(last, offset):
    files = {"appendonlydir/one": b"#POS:5:aaaaaaaa\r\n", "appendonlydir/two": last}
    manifest = b"file one seq 1 type i\nfile two seq 2 type i\n"
    disk = SimDisk()
    disk.restore(files | {"appendonlydir/appendonly.aof.manifest": manifest})
    assert position_of(disk.sub("appendonlydir"), ["one", "two"]) == Position(A, offset)
    server = SimServer(disk)
    assert server.node.saver.position() == Position(A, offset)
    assert server.node.replication.history.offset == offset


def test_a_value_is_no_annotation():
    server = SimServer(SimDisk())
    server("SET", "a", "\r\n#POS:999:aaaaaaaa\r\n")
    assert again(server).node.saver.position() == server.node.saver.position()


def test_a_stand_in_notes_no_position():
    server = SimServer(SimDisk(), **LIKE_REDIS)
    server.feed(("SET", "a", 1), ("SAVE",))
    files = server.disk.files()
    assert b"#" not in files[last_file(server)]
    assert b"position" not in files["dump.rdb"]
    assert again(server, **LIKE_REDIS).node.replication.history.offset == 0


@pytest.mark.parametrize("seed", range(5))
def test_a_replica_has_its_primarys_position_however_the_stream_is_cut(seed):
    rng = random.Random(seed)
    group = Group()
    primary, replica = group.pair(repl_ping_replica_period=1)
    group.piece = lambda: rng.randint(1, 200)
    quiet = ["PUBLISH channel text", "SELECT 1", "SELECT 0", "GET a"]
    for _ in range(30):
        before = primary.node.saver.position()
        commands = rng.choices([*quiet, "INCR a"], k=3)
        primary.client.pipeline(*commands)
        assert primary("WAIT", 1, 0) == 1
        group.wait(rng.choice([0, 500]))
        after = primary.node.saver.position()
        assert after.is_ahead_of(before) == ("INCR a" in commands)
        assert replica.node.saver.position() == after


@pytest.mark.parametrize("text", ["*bold*", "a list:\n* one\r\n* two", "*"])
@pytest.mark.parametrize("count", [1, 2])
def test_a_message_is_no_write(text, count):
    primary, replica = Group().pair()
    primary.client.pipeline("MULTI", "INCR a", "INCR a", "EXEC")
    before = primary.node.saver.position()
    primary("EVAL", "for _ = 1, ARGV[2] do redis.call('PUBLISH', 'c', ARGV[1]) end", 0, text, count)
    assert primary.node.saver.position() == replica.node.saver.position() == before
