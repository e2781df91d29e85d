"""Receiving a snapshot in each load mode: a replica has the old data or the new, never a mix."""

import errno
import random

import pytest

from pyredis.persistence.loading import Loading
from pyredis.replication.incoming_snapshot import IncomingSnapshot
from tests.replication.helpers import chain, fill, syncs
from tests.support.group import Group, Member

LOADS = ["disabled", "on-empty-db", "swapdb", "flushdb"]
SENDS = ["yes", "no"]


def before_full_sync(
    group: Group, load: str, send: str = "yes", **settings: object
) -> tuple[Member, Member]:
    """Return a primary, and a node with its own data that is about to become a replica."""
    primary = group.add("primary", repl_diskless_sync=send)
    replica = group.add("replica", repl_diskless_load=load, **settings)
    fill(primary)
    replica("SET", "old", "1")
    replica("SELECT", 2)
    replica("SET", "old", "2")
    replica("SELECT", 0)
    return primary, replica


@pytest.mark.parametrize("load", LOADS)
@pytest.mark.parametrize("send", SENDS)
@pytest.mark.parametrize("empty", [True, False])
def test_full_sync_succeeds_in_every_load_mode(load: str, send: str, empty: bool) -> None:
    group = Group()
    primary, replica = before_full_sync(group, load, send)
    if empty:
        replica("FLUSHALL")
    rng = random.Random(1)
    group.piece = lambda: rng.randint(1, 300)
    replica.follow(primary)
    group.wait_for_links()
    assert replica.digest() == primary.digest()
    direct = load in ("swapdb", "flushdb") or (load == "on-empty-db" and empty)
    assert replica.disk.exists("dump.rdb") is not direct
    assert [name for name in replica.disk.names() if name.startswith("temp")] == []
    primary("SET", "a", "1")
    assert replica("GET", "a") == b"1"


@pytest.mark.sample(10)
@pytest.mark.parametrize("load", LOADS)
@pytest.mark.parametrize("send", SENDS)
@pytest.mark.parametrize("at", [0, 1, 50, 200, 700, 1500, 2500, 3100])
def test_interrupted_transfer_keeps_the_old_data(load: str, send: str, at: int) -> None:
    group = Group()
    primary, replica = before_full_sync(group, load, send)
    old = replica.digest()
    group.piece = lambda: 10
    group.room = len("+PONG\r\n+OK\r\n+OK\r\n+OK\r\n") + at
    replica.follow(primary)
    group.wait(300)
    group.refusing.add("primary")
    group.room = None
    group.cut(replica, primary)
    assert replica("INFO", "persistence").count(b"loading:0") == 2
    assert replica.digest() == old
    assert replica("GET", "old") == b"1"
    assert [name for name in replica.disk.names() if name.startswith("temp")] == []
    group.refusing.clear()
    group.piece = None
    group.wait_for_links()
    assert replica.digest() == primary.digest()


def test_old_data_are_served_during_the_transfer() -> None:
    group = Group()
    primary, replica = group.pair(repl_backlog_size="16kb", repl_diskless_load="swapdb")
    primary("SET", "old", "1")
    group.refusing.add("primary")
    group.cut(replica, primary)
    primary("DEL", "old")
    for number in range(40):
        primary("SET", f"big{number}", random.Random(number).randbytes(1000))
    group.refusing.clear()
    primary.children.room = 10_000
    group.wait(1000)
    info = replica.info("persistence")
    assert (info["async_loading"], info["loading"]) == ("1", "0")
    assert 0 < int(info["loading_loaded_bytes"]) <= 10_000
    assert 0 < float(info["loading_loaded_perc"]) <= 100
    assert replica("CONFIG", "SET", "repl-diskless-load", "disabled").startswith(b"LOADING")
    assert replica("GET", "old") == b"1"
    assert replica("SET", "old", "2").startswith(b"READONLY")
    assert replica("REPLICAOF", "NO", "ONE") == b"LOADING Redis is loading the dataset in memory"
    assert replica("FLUSHALL").startswith((b"LOADING", b"READONLY"))
    watcher = replica.connect()
    watcher("WATCH", "old")
    watcher("MULTI")
    watcher("GET", "old")
    primary.children.room = None
    group.wait_for_links()
    assert replica("EXISTS", "old") == 0
    assert watcher("EXEC") != [b"1"]
    assert replica.info("persistence")["async_loading"] == "0"


def test_data_of_another_history_are_kept_but_not_served() -> None:
    group = Group()
    primary, replica = before_full_sync(group, "swapdb")
    primary.children.room = 1000
    replica.follow(primary)
    info = replica.info("persistence")
    assert (info["async_loading"], info["loading"]) == ("0", "1")
    assert replica("GET", "old").startswith(b"LOADING")
    group.refusing.add("primary")
    group.cut(replica, primary)
    assert replica("GET", "old") == b"1"


@pytest.mark.parametrize("load", ["disabled", "on-empty-db"])
def test_clients_receive_a_loading_error_during_the_load(load: str) -> None:
    group = Group()
    primary, replica = before_full_sync(group, load)
    replica("FLUSHALL")
    primary.children.room = 1000
    replica.follow(primary)
    reply = replica("GET", "old")
    assert (reply == b"LOADING Redis is loading the dataset in memory") == (load == "on-empty-db")
    primary.children.room = None
    group.wait_for_links()


def test_info_shows_the_progress_of_the_transfer() -> None:
    group = Group()
    primary, replica = before_full_sync(group, "disabled", "no")
    group.room = 1000
    replica.follow(primary)
    group.wait(500)
    wire = group.wire(replica, primary)
    info = replica.info()
    assert info["master_link_status"] == "down"
    assert info["master_sync_in_progress"] == "1"
    total = int(info["master_sync_total_bytes"])
    read = int(info["master_sync_read_bytes"])
    assert total == primary.disk.size("dump.rdb")
    assert 0 < read < 1000
    assert int(info["master_sync_left_bytes"]) == total - read
    assert info["master_sync_perc"] == f"{100 * read / total:.2f}"
    assert replica("ROLE")[3] == b"sync"
    wire.room = None
    group.wait_for_links()


def test_an_incoming_file_is_synced_after_every_8_megabytes() -> None:
    replica = Group().add("replica")
    replica.node.engine.role = "replica"
    snapshot = IncomingSnapshot(replica.node.saver, replica.node.loader, -1, same_history=False)
    for _ in range(2):
        snapshot.receive(bytes((8 << 20) - 1))
        assert not replica.disk.pending
        snapshot.receive(b"\0")
        assert len(replica.disk.pending) == 1
        replica.disk.finish_syncs()


@pytest.mark.parametrize("action", ["create", "write", "sync", "rename", "open"])
def test_disk_failure_aborts_the_sync_and_removes_the_temporary_file(action: str) -> None:
    group = Group()
    primary, replica = before_full_sync(group, "disabled")
    replica.disk.faults[action] = errno.EIO
    old = replica.digest()
    replica.follow(primary)
    group.wait(2500)
    assert not replica.replication.link_up
    assert replica.digest() == old
    assert replica.logged("MASTER <-> REPLICA sync")
    replica.disk.faults.clear()
    group.wait_for_links()
    assert replica.digest() == primary.digest()
    assert [name for name in replica.disk.names() if name.startswith("temp")] == []


@pytest.mark.parametrize("load", LOADS)
def test_damaged_snapshot_is_rejected_and_the_sync_is_retried(load: str) -> None:
    group = Group()
    primary, replica = before_full_sync(group, load)
    old = replica.digest()
    chunks = primary.node.saver.chunks

    def corrupted(*args: object, **options: object) -> object:
        data = b"".join(chunks(*args, **options))  # type: ignore[arg-type]
        return iter([data[:-1] + bytes([data[-1] ^ 1])])  # a wrong checksum

    primary.node.saver.chunks = corrupted  # type: ignore[assignment, method-assign]
    replica.follow(primary)
    group.wait(2500)
    assert not replica.replication.link_up
    assert replica.digest() == old
    primary.node.saver.chunks = chunks  # type: ignore[method-assign]
    group.wait_for_links()
    assert replica.digest() == primary.digest()


def test_damaged_snapshot_file_is_deleted() -> None:
    """The next start must not find a file that cannot be loaded."""
    group = Group()
    primary, replica = before_full_sync(group, "disabled", save="3600 1")
    replica("SAVE")
    chunks = primary.node.saver.chunks

    def corrupted(*args: object, **options: object) -> object:
        data = b"".join(chunks(*args, **options))  # type: ignore[arg-type]
        return iter([data[:-1] + bytes([data[-1] ^ 1])])  # a wrong checksum

    primary.node.saver.chunks = corrupted  # type: ignore[assignment, method-assign]
    replica.follow(primary)
    group.wait(1500)
    group.refusing.add("primary")
    group.wait(1500)
    replica.kill()
    replica.boot()
    assert replica("GET", "old") == b"1"


@pytest.mark.parametrize("load", LOADS)
def test_sub_replicas_keep_their_data_as_long_as_the_middle_node_does(load: str) -> None:
    group = Group()
    _, middle, bottom = chain(group)
    middle("CONFIG", "SET", "repl-diskless-load", load)
    other = group.add("other")
    fill(other)
    middle.replication.engine.role = "replica"
    other.children.room = 500
    middle.follow(other)
    group.wait(500)
    if load == "swapdb":
        assert bottom in [wire.opener for wire in group.wires]
    other.children.room = None
    group.wait_for_links()
    assert bottom.digest() == middle.digest() == other.digest()


def test_full_sync_restarts_the_aof_of_the_replica() -> None:
    group = Group()
    primary, replica = before_full_sync(group, "disabled", appendonly="yes")
    replica.follow(primary)
    group.wait_for_links()
    primary("SET", "after", "1")
    group.wait(2000)
    replica.kill()
    replica.settings["replicaof"] = (primary.host, primary.port)
    group.refusing.add("primary")
    replica.boot()
    assert replica.digest() == primary.digest()
    assert replica("GET", "after") == b"1"


def test_full_sync_includes_functions() -> None:
    group = Group()
    primary, replica = before_full_sync(group, "swapdb")
    code = "#!lua name=%s\nredis.register_function('%s', function() return 1 end)"
    primary("FUNCTION", "LOAD", code % ("new", "new"))
    replica("FUNCTION", "LOAD", code % ("old", "old"))
    replica.follow(primary)
    group.wait_for_links()
    assert [each[1] for each in replica("FUNCTION", "LIST")] == [b"new"]


def test_replaced_data_can_be_freed_lazily() -> None:
    group = Group()
    primary, replica = before_full_sync(group, "swapdb", replica_lazy_flush="yes")
    for number in range(300):
        replica("SET", f"old{number}", "x")
    replica.follow(primary)
    group.settle()
    freed = replica.engine.lazyfree
    assert freed.pending or freed.freed >= 300
    group.wait_for_links()
    assert replica.digest() == primary.digest()


def test_full_sync_cancels_a_background_save_on_the_replica() -> None:
    group = Group()
    primary, replica = before_full_sync(group, "disabled", save="3600 1")
    replica.children.auto = False
    replica("BGSAVE")
    replica.follow(primary)
    group.wait(500)
    assert replica.children.killed
    replica.children.auto = True
    group.wait_for_links()
    group.wait(1000)
    replica.kill()
    replica.settings["replicaof"] = (primary.host, primary.port)
    group.refusing.add("primary")
    replica.boot()
    assert replica.digest() == primary.digest(), "the RDB file is the received snapshot"


def test_link_loss_during_the_load_causes_no_second_full_sync() -> None:
    """The link is lost while a completely received snapshot is loading."""
    group = Group()
    primary, replica = before_full_sync(group, "disabled")
    load = replica.replication.receiver.load
    replica.replication.receiver.load = lambda: None  # type: ignore[method-assign]
    replica.replication.deadline = lambda: None  # type: ignore[method-assign]
    replica.follow(primary)
    group.wait(1000)
    group.cut(replica, primary)
    primary("SET", "late", "1")
    replica.replication.receiver.load = load  # type: ignore[method-assign]
    del replica.replication.deadline
    group.wait_for_links()
    assert replica("GET", "late") == b"1"
    assert syncs(primary) == (1, 1)


def test_a_loading_replica_does_not_report_the_offset_of_its_old_history() -> None:
    """Sentinel would prefer it to a healthy replica, although it rejects the promotion."""
    group = Group()
    primary, replica = before_full_sync(group, "disabled", key_load_delay=50_000)
    replica("CONFIG", "SET", "loading-process-events-interval-bytes", 1024)
    replica.replication.history.offset = 9000
    replica.follow(primary)
    group.wait(500)
    assert replica.engine.loading
    assert replica.info()["slave_repl_offset"] == replica.info()["slave_read_repl_offset"] == "1"


def test_key_load_delay_applies_to_each_key() -> None:
    group = Group()
    primary, replica = before_full_sync(group, "disabled")
    replica("CONFIG", "SET", "key-load-delay", 50_000)
    replica("CONFIG", "SET", "loading-process-events-interval-bytes", 1024)
    keys = sum(len(db.data) for db in primary.engine.ks.dbs)
    replica.follow(primary)
    group.wait(500)
    assert replica.replication.receiver.snapshot is not None
    assert replica.info()["master_sync_in_progress"] == "1"
    assert 2000 <= group.wait_for_links() <= keys * 50, "there is no delay after the last slice"
    assert replica.digest() == primary.digest()
    replica("CONFIG", "SET", "repl-diskless-load", "swapdb", "key-load-delay", 1000)
    slept: list[float] = []
    replica.engine.host.sleep = slept.append  # type: ignore[method-assign, assignment]
    replica("REPLICAOF", "NO", "ONE")
    replica("SET", "own", "1")
    replica.follow(primary)
    group.wait_for_links()
    assert sum(slept) == pytest.approx(keys / 1000)


def test_failure_to_keep_the_snapshot_file_preserves_the_old_functions() -> None:
    group = Group()
    primary, replica = before_full_sync(group, "disabled")
    code = "#!lua name={0}\nredis.register_function('{0}', function() return 1 end)"
    primary("FUNCTION", "LOAD", code.format("theirs"))
    replica("FUNCTION", "LOAD", code.format("ours"))
    replica.disk.faults["rename"] = errno.EIO
    replica.follow(primary)
    group.wait(300)
    assert replica.logged("Cannot rename the primary's snapshot")
    libraries = replica.node.scripting.libraries
    assert list(libraries.libraries) == [b"ours"]
    assert list(libraries.functions) == [b"ours"]
    assert replica("GET", "old") == b"1"
    replica.disk.faults.clear()
    group.wait_for_links()
    assert list(libraries.libraries) == [b"theirs"]


def test_closing_a_snapshot_does_not_end_another_load() -> None:
    node = Group().add("replica", repl_diskless_load="swapdb").node
    loader = node.loader
    snapshot = IncomingSnapshot(node.saver, loader, 100, same_history=True)
    other = Loading(loader)
    loader.set_loading(other)
    snapshot.close()
    assert loader.loading is other
