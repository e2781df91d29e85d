"""Members whose files are damaged, or have gone back to an earlier state."""

from collections.abc import Callable

import pytest

from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.raft.log_tree import LogTree, MemberLog
from pyredis.lab.raft.process import SimRaftNode
from pyredis.raft.extensions.forks import TERMS_KEPT, Lineages
from pyredis.raft.log import Log
from pyredis.raft.messages import Entry
from pyredis.raft.server import scrubbing
from pyredis.raft.server.links import lineage_of
from tests.raft.rig import Rig
from tests.raft.simulation import TIMEOUT_US


def warnings_of(node: SimRaftNode) -> str:
    return "\n".join(text for _, level, text in node.lines if level == "warning")


def take_snapshot(rig: Rig, node: SimRaftNode) -> str:
    """Return the name of the new file."""
    node.ask_now("BGREWRITEAOF")
    rig.run(3 * TIMEOUT_US)
    return f"raft/snapshot-{node.service.raft.log.snapshot_index}.rdb"


def read(rig: Rig, node: SimRaftNode, command: str) -> object:
    _, reply = rig.connect(node).send("READONLY", command)
    return reply


@pytest.mark.sample(4)
@pytest.mark.parametrize("compacted", ["neither", "old", "new", "both"])
@pytest.mark.parametrize("new_writes", [1, 8])
@pytest.mark.parametrize("forgotten_terms", [0, 1, 2])
def test_after_a_fork_the_minority_stops_and_later_writes_survive(
    rig: Rig, forgotten_terms: int, new_writes: int, compacted: str
) -> None:
    """With one forgotten term, both branches have entries with the same indexes and terms."""
    absent = rig.followers[0]
    absent.kill()
    for node in rig.nodes:
        node.copy_disk()
    for _ in range(forgotten_terms):
        rig.connect().send("FAILOVER", wait_us=TIMEOUT_US)
    witness = rig.leader
    [restored] = [each for each in rig.followers if each is not absent]
    for _ in range(4):
        rig.connect()("RPUSH list old")
    if compacted in ("old", "both"):
        take_snapshot(rig, witness)
    witness.kill()
    restored.kill()
    restored.restore_disk()
    restored.boot()
    absent.boot()
    rig.run(3 * TIMEOUT_US)
    for _ in range(new_writes):
        rig.connect()("RPUSH list new")
    if compacted in ("new", "both"):
        take_snapshot(rig, rig.leader)

    witness.boot()
    rig.run(6 * TIMEOUT_US)
    assert witness.state is ProcessState.DOWN
    assert "start this member with an empty dir" in warnings_of(witness)
    assert any(b"old" in data for data in witness.disk.files().values())
    witness.erase()
    witness.boot()
    rig.run(2 * TIMEOUT_US)
    for node in rig.nodes:
        assert read(rig, node, "LRANGE list 0 -1") == [b"new"] * new_writes


def test_a_follower_whose_log_has_gone_back_neither_counts_nor_votes(rig: Rig) -> None:
    leader = rig.leader
    follower, other = rig.followers
    client = rig.connect()
    client("SET a 1")
    follower.kill()
    follower.cut_log(1)
    rig.network.block([follower.name], [other.name])  # So it cannot recover yet.
    follower.boot()
    rig.run(TIMEOUT_US)
    assert "its log has gone back" in warnings_of(leader)
    assert client("WAIT 2 1") == 1
    follower.kill()
    follower.boot()
    assert "outdated files, and cannot vote" in rig.why(follower)
    rig.network.heal()
    rig.run(3 * TIMEOUT_US)
    assert client("WAIT 2 1") == 2


@pytest.mark.sample(3)
@pytest.mark.parametrize("occasion", ["transfer", "scrubbing", "shutdown"])
@pytest.mark.parametrize(
    "damage",
    [
        pytest.param(lambda data: data.replace(b"$100", b"$900"), id="changed"),
        pytest.param(lambda data: data[:-20], id="cut"),
        pytest.param(lambda data: bytes(len(data)), id="zeros"),
        pytest.param(None, id="deleted"),
    ],
)
def test_a_damaged_snapshot_is_written_anew(
    damage: Callable[[bytes], bytes] | None, occasion: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    if occasion == "scrubbing":
        monkeypatch.setattr(scrubbing, "PAUSE_MS", 100)
    rig = Rig(3, "rdbchecksum no")
    leader, follower = rig.leader, rig.followers[0]
    rig.connect()("SET balance $100")
    name = take_snapshot(rig, leader)
    if damage is None:
        leader.disk.remove(name)
    else:
        leader.disk.overwrite(name, damage(leader.disk.files()[name]))
    if occasion == "transfer":
        follower.kill()
        follower.erase()
        follower.boot()
    elif occasion == "shutdown":
        leader.ask_now("SHUTDOWN")
    rig.run(4 * TIMEOUT_US)
    assert "written anew from memory" in warnings_of(leader)
    leader.kill()
    leader.boot()
    assert read(rig, leader, "GET balance") == read(rig, follower, "GET balance") == b"$100"
    assert not rig.violations


def test_a_damaged_snapshot_is_never_loaded() -> None:
    rig = Rig(1, "rdbchecksum no")
    member = rig.leader
    rig.connect()("SET balance $100")
    name = take_snapshot(rig, member)
    member.kill()
    member.disk.overwrite(name, member.disk.files()[name].replace(b"$100", b"$900"))
    member.boot()
    assert member.engine.exit_status == 1
    assert "checksum" in warnings_of(member)


def test_no_part_of_a_snapshot_is_skipped(monkeypatch: pytest.MonkeyPatch) -> None:
    rig = Rig(1)
    member = rig.leader
    rig.connect()("FT.CREATE items SCHEMA price NUMERIC size NUMERIC")
    name = take_snapshot(rig, member)
    member.kill()
    snapshot = member.disk.files()[name]
    monkeypatch.setattr("pyredis.modules.search.schema_syntax.FIELDS_MAX", 1)
    member.boot()
    assert member.engine.exit_status == 1
    assert "a part of its snapshot: the index 'items' (Schema is limited" in warnings_of(member)
    assert member.disk.files()[name] == snapshot


def test_a_snapshot_without_a_checksum_is_loaded_and_gets_one() -> None:
    rig = Rig(1)
    member = rig.leader
    rig.connect()("SET balance $100")
    name = take_snapshot(rig, member)
    member.kill()
    member.disk.overwrite(name, member.disk.files()[name][:-8] + bytes(8))
    member.boot()
    rig.run(3 * TIMEOUT_US)
    assert rig.connect()("GET balance") == b"$100"
    assert "it has no checksum. It has been written anew" in warnings_of(member)


def test_a_member_that_was_shut_down_knows_all_that_it_had_applied(rig: Rig) -> None:
    follower = rig.followers[0]
    rig.connect().send("SET a 1", wait_us=TIMEOUT_US)
    rig.connect(follower).send("SHUTDOWN")
    for node in rig.nodes:
        node.power_off()
    follower.boot()
    assert read(rig, follower, "GET a") == b"1"


def test_a_ttl_follows_the_clock_of_the_current_leader(rig: Rig) -> None:
    for node in rig.followers:
        node.clock.jump(60_000_000)
    assert rig.connect().send("SET lock a NX EX 30", "SET lock b NX") == ["OK", None]
    rig.leader.kill()
    rig.run(3 * TIMEOUT_US)
    assert rig.connect()("SET lock b NX") == "OK"


def test_a_lineage_outlives_snapshots_and_is_bounded() -> None:
    log = Log()
    lineages = Lineages(log)
    for term in range(1, TERMS_KEPT + 2):
        log.append(Entry(term, b"opening"))
        log.append(Entry(term, b"write"))
    lineage = lineages.lineage()
    assert [each.log_index for each in lineage] == list(range(3, log.last_index, 2))
    for index in (7, 10, log.last_index):
        lineages.before_compaction(index, log.term_at(index))
        log.compact(index, log.term_at(index))
        log.trim(index)
        assert lineages.lineage() == lineage


@pytest.mark.parametrize("text", [b"1:1", b"1:1:-1", b"1:1:1," * TERMS_KEPT + b"1:1:1"], ids=len)
def test_an_invalid_lineage_is_refused(text: bytes) -> None:
    with pytest.raises(ValueError, match=r"incomplete|not a number"):
        lineage_of(text)


@pytest.mark.parametrize("later_terms", [0, 1])
def test_the_checker_excuses_only_the_terms_after_a_backup(rig: Rig, later_terms: int) -> None:
    node, log = rig.followers[0], MemberLog(LogTree())
    log.update(node)
    node.copy_disk()
    saved_term = node.service.raft.current_term
    for _ in range(later_terms):
        rig.connect().send("FAILOVER", wait_us=TIMEOUT_US)
        log.update(node)
    node.kill()
    node.restore_disk()
    node.boot()
    log.update(node)
    assert log.forgotten_terms == ({saved_term + 1} if later_terms else set())
