"""The startup guard: a primary that has lost data in a restart takes it back from a replica."""

import random

import pytest

from pyredis.replication.guard.machine import WAIT_MS
from pyredis.replication.guard.recorder import RECENT_MS
from pyredis.replication.role import Hooks
from tests.replication.guarded import (
    LIKE_REDIS,
    LOSSES,
    RECORD,
    RECOVERY_MS,
    SAVES,
    crash,
    fill,
    group_of,
    is_loading,
    kept,
    recover,
    stall_the_copy,
    state,
)
from tests.support.group import Group

# The data comes back


@pytest.mark.parametrize("loss", LOSSES)
@pytest.mark.parametrize("replicas", [1, 2])
def test_the_primary_takes_its_data_back(loss: str, replicas: int) -> None:
    group, primary, _ = group_of(replicas)
    digest = fill(primary, loss)
    crash(primary, loss)
    recover(group, digest)
    assert primary.info("stats")["sync_full"] == "0"
    assert not any(map(kept, group.members))
    assert primary("SET", "k", 2) == b"OK"
    recover(group, primary.digest())


@pytest.mark.parametrize("loss", ["empty", "old snapshot"])
def test_the_primary_fetches_its_data_from_a_replica_that_does_not_send_it(loss: str) -> None:
    group, primary, _ = group_of(1, **LIKE_REDIS)
    digest = fill(primary, loss)
    crash(primary, loss)
    recover(group, digest)


@pytest.mark.parametrize("load", ["disabled", "swapdb", "on-empty-db"])
def test_a_large_snapshot_arrives_in_pieces(load: str) -> None:
    group, primary, _ = group_of(1)
    primary.settings |= {"repl_diskless_load": load, "save": "60 1"}
    for number in range(3):
        primary("SET", number, random.Random(number).randbytes(300_000))
    digest = primary.digest()
    crash(primary)
    recover(group, digest)


@pytest.mark.parametrize("loss", LOSSES)
def test_the_replica_with_the_most_is_copied(loss: str) -> None:
    group, primary, (stale, _) = group_of(2)
    fill(primary, loss)
    group.wire(stale, primary).held = True
    primary("SET", "last", 1)
    digest = primary.digest()
    crash(primary, loss)
    recover(group, digest)


@pytest.mark.parametrize("loss", LOSSES)
@pytest.mark.parametrize("settings", [{}, LIKE_REDIS])
def test_keys_come_back_that_a_replica_has_got_only_in_its_first_sync(
    loss: str, settings: dict[str, str]
) -> None:
    group, primary, _ = group_of(0)
    digest = fill(primary, loss)
    group.add("replica", replicaof=(primary.host, primary.port), **settings)
    group.wait_for_links()
    crash(primary, "empty" if settings else loss)
    recover(group, digest)


def test_functions_come_back_although_there_are_no_keys() -> None:
    group, primary, _ = group_of(1)
    primary(
        "FUNCTION", "LOAD", "#!lua name=a\nredis.register_function('f', function() return 7 end)"
    )
    crash(primary)
    group.wait_for_links(RECOVERY_MS)
    assert primary("FCALL", "f", 0) == 7


def test_a_cache_that_restarts_as_a_whole_does_not_revive_the_keys_of_its_first_sync() -> None:
    group, primary, _ = group_of(1)
    primary("SET", "k", 1)
    replica = group.add("replica", replicaof=(primary.host, primary.port))
    group.wait_for_links()
    primary("DEL", "k")
    replica.kill()
    crash(primary)
    replica.boot()
    group.wait_for_links(RECOVERY_MS)
    assert primary("DBSIZE") == replica("DBSIZE") == 0


def test_a_primary_without_persistence_keeps_no_snapshot_of_the_copy() -> None:
    group, primary, _ = group_of(1)
    digest = fill(primary)
    crash(primary)
    recover(group, digest)
    assert primary.disk.names() == [RECORD]


@pytest.mark.parametrize("settings", [{}, LIKE_REDIS])
def test_what_a_power_cut_takes_from_the_journal_comes_back(settings) -> None:
    group, primary, _ = group_of(1, SAVES, **settings)
    digest = fill(primary, "old snapshot")
    crash(primary, "power")
    recover(group, digest)
    assert primary.info("persistence")["taken_back_from"] == "10.0.0.2:6379"
    group.wait(300)
    crash(primary)  # Its journal is whole again.
    assert (state(primary), primary.digest()) == ("", digest)


def test_a_journal_that_is_torn_in_its_first_write_is_behind_the_replica() -> None:
    group, primary, _ = group_of(1, SAVES)
    digest = fill(primary)
    primary.kill()
    journal = primary.disk.files()["dump.rdb.journal.rdb"]
    primary.disk.overwrite("dump.rdb.journal.rdb", journal.partition(b"deleted")[0])
    primary.boot()
    recover(group, digest)


def test_a_full_disk_neither_hides_the_loss_nor_prevents_the_copy() -> None:
    group, primary, _ = group_of(1, SAVES)
    primary("SAVE")
    primary.disk.free_bytes = 0
    digest = fill(primary)
    crash(primary)
    recover(group, digest)


def test_an_aof_that_ends_inside_a_command_is_incomplete() -> None:
    group = Group()
    primary, _ = group.pair(appendonly="yes")
    fill(primary)
    primary("SET", "last", 1)
    digest, name = primary.digest(), "appendonlydir/appendonly.aof.1.incr.aof"
    primary.kill()
    primary.disk.overwrite(name, primary.disk.files()[name].partition(b"last")[0])
    primary.boot()
    recover(group, digest)


@pytest.mark.parametrize("is_on_again", [False, True])
def test_an_aof_that_had_stopped_is_not_trusted(is_on_again: bool) -> None:
    group = Group()
    primary, _ = group.pair(appendonly="yes")
    primary("SET", "old", 1)
    primary("CONFIG", "SET", "appendonly", "no")
    if is_on_again:
        primary.children.auto = False
        primary("CONFIG", "SET", "appendonly", "yes")
    digest = fill(primary)
    crash(primary)
    recover(group, digest)


def test_a_promoted_replica_does_not_trust_its_aof_from_before_the_full_sync() -> None:
    group, primary, (other,) = group_of(1)
    promoted = group.add("promoted", appendonly="yes", repl_diskless_load="swapdb")
    promoted.children.auto = False
    digest = fill(primary)
    promoted("REPLICAOF", primary.host, primary.port)
    group.wait_for_links()
    primary.kill()
    promoted("REPLICAOF", "NO", "ONE")
    other("REPLICAOF", promoted.host, promoted.port)
    group.wait_for_links()
    assert promoted.node.aof.waiting
    crash(promoted)
    recover(group, digest)


def test_the_primary_needs_no_login_and_no_route_to_the_replica() -> None:
    group = Group()
    primary = group.add("primary", requirepass="one")
    address = primary.host, primary.port
    replica = group.add("replica", replicaof=address, masterauth="one", requirepass="two")
    group.refusing.add(replica.name)
    group.wait_for_links()
    primary.client.pipeline("AUTH one", "SET k 1")
    crash(primary)
    group.wait_for_links(RECOVERY_MS)
    assert primary.client.pipeline("AUTH one", "GET k") == [b"OK", b"1"]


@pytest.mark.parametrize("persistence", [{"appendonly": "yes"}, {"save": "60 1"}])
def test_a_replica_that_has_restarted_too_gives_its_data_back(persistence: dict[str, str]) -> None:
    group, primary, (replica,) = group_of(1, **persistence)
    digest = fill(primary)
    group.wait(200)
    primary.kill()
    replica.restart()
    crash(primary)
    recover(group, digest)


@pytest.mark.parametrize("is_orderly", [False, True])
def test_a_second_restart_still_knows_of_the_loss(is_orderly: bool) -> None:
    group, primary, _ = group_of(1)
    digest = fill(primary, "old snapshot")
    group.refusing.add(primary.name)
    crash(primary)
    if is_orderly:
        primary.batch(primary.node.persist_before_exit)
    crash(primary)
    group.refusing.clear()
    recover(group, digest)
    crash(primary)
    recover(group, digest)


def test_a_promoted_replica_that_crashes_at_once_takes_the_data_from_its_sibling() -> None:
    group, primary, (promoted, other) = group_of(2)
    digest = fill(primary)
    primary.kill()
    promoted("REPLICAOF", "NO", "ONE")
    del promoted.settings["replicaof"]
    crash(promoted)
    other.follow(promoted)
    recover(group, digest)


def test_a_key_that_expires_during_the_restart_is_deleted_on_the_replica_too() -> None:
    group, primary, (replica,) = group_of(1)
    primary.client.pipeline("SET k 1", "SET brief 1 PX 500")
    primary.kill()
    group.wait(600)
    primary.boot()
    group.wait_for_links(RECOVERY_MS)
    assert primary("DBSIZE") == replica("DBSIZE") == 1


def test_expired_keys_are_deleted_in_their_own_database() -> None:
    group, primary, (replica,) = group_of(1)
    primary.client.pipeline("SELECT 3", "SET brief 1 PX 500", "SAVE", "SELECT 0", "SET brief 1")
    primary.kill()
    group.wait(600)
    primary.boot()
    group.wait_for_links(RECOVERY_MS)
    assert replica("GET", "brief") == b"1"
    assert replica.digest() == primary.digest()


def test_a_key_that_expires_during_the_wait_is_no_write() -> None:
    group, primary, _ = group_of(1)
    primary.client.pipeline("SET brief 1 PX 500", "HSETEX h PX 500 FIELDS 1 f 1", "SAVE", "SET k 1")
    group.refusing.add(primary.name)
    crash(primary)
    group.wait(2000)
    group.refusing.clear()
    group.wait_for_links(RECOVERY_MS)
    assert primary("KEYS", "*") == [b"k"]


def test_a_long_save_of_the_replica_yields_to_the_copy() -> None:
    group, primary, (replica,) = group_of(1, save="1 1")
    replica.children.auto = False
    fill(primary)
    group.wait_until(lambda: replica.children.at_work)
    crash(primary)
    group.wait_until(lambda: not state(primary), 2000)
    assert primary("GET", "k") == b"1"
    assert not primary.logged("cannot copy")


# Meanwhile


@pytest.mark.parametrize("loss", ["empty", "old snapshot"])
def test_no_lost_state_is_served(loss: str) -> None:
    group, primary, _ = group_of(1)
    fill(primary, loss)
    group.refusing.add(primary.name)
    crash(primary)
    script = "return redis.call('GET', 'k')"
    commands = (["GET", "k"], ["EXISTS", "k"], ["EVAL", script, 0], ["FUNCTION", "LIST"])
    clients = [primary.connect() for _ in commands]
    for client, command in zip(clients, commands, strict=True):
        client.send(*command)
        assert client.replies() == []
    assert primary("SYNC").startswith(b"NOMASTERLINK")
    assert (primary("PING"), primary("ROLE")[0], state(primary)) == (b"PONG", b"master", "waiting")
    assert primary.info("persistence")["loading"] == "1"
    group.refusing.clear()
    group.wait_until(lambda: not state(primary), 2000)
    assert [each.replies() for each in clients] == [[b"1"], [1], [b"1"], [[]]]


def test_clients_get_loading_during_the_copy() -> None:
    _, primary, (replica,) = group_of(1)
    fill(primary)
    stall_the_copy(primary, replica)
    assert is_loading(primary("GET", "k"))
    assert is_loading(primary("FCALL", "f", 0))
    assert (primary("PING"), primary.info("persistence")["loading"]) == (b"PONG", "1")


def test_a_new_replica_does_not_end_the_wait_for_a_known_one() -> None:
    group, primary, (known,) = group_of(1)
    fill(primary)
    known.kill()
    crash(primary)
    group.add("new").follow(primary)
    assert state(primary) == "waiting"


def test_a_replica_that_is_gone_costs_one_wait_and_no_further_check() -> None:
    group, primary, (replica,) = group_of(1)
    gates = primary.client.session.gates
    replica.kill()
    crash(primary)
    group.wait(WAIT_MS - 1)
    primary.client.send("SET", "k", 1)
    assert primary.client.replies() == []
    group.wait(1)
    assert primary.client.replies() == [b"OK"]
    assert primary.client.session.gates == gates
    crash(primary)
    assert primary("SET", "k", 1) == b"OK"


def test_a_replica_that_has_left_long_ago_costs_no_wait() -> None:
    group, primary, (replica,) = group_of(1)
    replica("REPLICAOF", "NO", "ONE")
    group.wait(RECENT_MS + 200)
    crash(primary)
    assert primary("SET", "k", 1) == b"OK"


def test_a_client_that_waits_for_a_lost_stream_does_not_wait_for_ever() -> None:
    group, primary, _ = group_of(1)
    primary("XADD", "queue", "1-1", "job", 1)
    group.refusing.add(primary.name)
    crash(primary)
    group.wait(WAIT_MS)
    worker = primary.connect()
    worker.send("XREAD", "BLOCK", 0, "STREAMS", "queue", 0)
    group.refusing.clear()
    group.wait_for_links(RECOVERY_MS)
    assert worker.closed
    assert primary("XLEN", "queue") == 1


def test_a_late_replica_does_not_outweigh_a_write_that_another_one_has() -> None:
    group, primary, (late, other) = group_of(2, save="60 1")
    fill(primary)
    late.batch(lambda: late.node.persist_before_exit())
    late.kill()
    other.kill()
    crash(primary)
    crash(other, "folder")
    group.wait_for_links(WAIT_MS + RECOVERY_MS)
    primary("SET", "k", 2)
    late.boot()
    recover(group, primary.digest())
    assert late("GET", "k") == b"2"


# The data that has to yield is kept


@pytest.mark.parametrize("is_written", [False, True])
def test_a_primary_without_its_folder_is_new_and_the_replica_keeps_its_data(is_written) -> None:
    group, primary, (replica,) = group_of(1, SAVES, **SAVES)
    before = fill(primary)
    crash(primary, "folder")
    if is_written:
        assert primary("SET", "k", 2) == b"OK"
    recover(group, primary.digest())
    assert (kept(primary), kept(replica), replica("DBSIZE")) == (None, before, is_written)
    assert replica.logged("is kept as kept/1-")


def test_a_replica_keeps_its_data_if_the_new_snapshot_ends_with_a_large_value() -> None:
    """The reader postpones a value that spans several chunks, perhaps until the input ends."""
    group, primary, (replica,) = group_of(1, SAVES, **SAVES)
    before = fill(primary)
    group.refusing.add(primary.name)
    crash(primary, "folder")
    noise = random.Random(1)
    primary("SADD", "large", *(noise.randbytes(40) for _ in range(5000)))
    group.refusing.clear()
    recover(group, primary.digest())
    assert kept(replica) == before


def test_flushall_deletes_what_a_replica_has_kept() -> None:
    group, primary, (replica,) = group_of(1, SAVES, **SAVES)
    primary("SET", "token", "secret")
    crash(primary, "folder")
    group.wait_for_links()
    assert kept(replica)
    primary("FLUSHALL")
    group.wait(200)
    assert not [name for name, data in replica.disk.files().items() if b"secret" in data]


@pytest.mark.parametrize("write", ["SET k 2", "DEL k"])
@pytest.mark.parametrize("loss", ["empty", "old snapshot"])
def test_no_write_command_is_undone_even_if_it_changes_nothing(loss: str, write: str) -> None:
    group, primary, (replica,) = group_of(1, **SAVES)
    before = fill(primary, loss)
    group.refusing.add(primary.name)
    crash(primary, loss)
    group.wait(WAIT_MS)
    primary(*write.split())
    group.refusing.clear()
    recover(group, primary.digest())
    assert kept(replica) == before


@pytest.mark.parametrize("loss", LOSSES)
@pytest.mark.parametrize("is_written", [False, True])
def test_a_late_replica_with_more_wins_until_the_first_write(loss: str, is_written: bool) -> None:
    group, primary, (behind, copied, ahead) = group_of(3, **SAVES)
    fill(primary, loss)
    for replica in (behind, copied):
        group.wire(replica, primary).held = True
        primary("INCR", "k")
    digest = primary.digest()
    for replica in (behind, ahead):
        replica.batch(replica.node.persist_before_exit)
        replica.kill()
    crash(primary, loss)
    group.wait_for_links(WAIT_MS + RECOVERY_MS)
    if is_written:
        primary("SET", "new", 1)
    behind.boot()
    ahead.boot()
    recover(group, primary.digest() if is_written else digest)
    assert (kept(behind), kept(ahead)) == (None, digest if is_written else None)


@pytest.mark.parametrize("has_history", [False, True])
def test_a_snapshot_in_a_new_folder_counts_as_a_backup_and_the_replica_keeps_the_rest(
    has_history: bool,
) -> None:
    group, primary, replicas = group_of(int(has_history), **SAVES)
    digest, restored = fill(primary, "old snapshot"), primary.disk.files()["dump.rdb"]
    address = primary.host, primary.port
    replica = replicas[0] if replicas else group.add("late", replicaof=address, **SAVES)
    group.wait_for_links()
    primary.kill()
    primary.disk.restore({"dump.rdb": restored})
    primary.boot()
    group.wait_for_links(RECOVERY_MS)
    assert (replica("GET", "deleted"), kept(replica)) == (b"1", digest)


def test_a_replica_that_misses_two_restarts_keeps_its_data() -> None:
    group, primary, (replica,) = group_of(1, **SAVES)
    digest = fill(primary)
    group.refusing.add(primary.name)
    crash(primary, "folder")
    primary("SET", "k", 2)
    primary.restart()
    group.refusing.clear()
    group.wait_for_links(RECOVERY_MS)
    assert kept(replica) == digest


@pytest.mark.parametrize("hook", ["why_refuse_full_sync", "why_postpone_full_sync"])
def test_nothing_is_kept_while_a_cluster_prevents_the_full_sync(hook: str) -> None:
    group, primary, (replica,) = group_of(1, **SAVES)
    digest = fill(primary)
    group.refusing.add(primary.name)
    crash(primary, "folder")
    newcomer = Hooks(owns_data=lambda: False)
    for member in (primary, replica):
        member.replication.hooks = newcomer._replace(**{hook: lambda: "NOMASTERLINK not now"})
    group.refusing.clear()
    group.wait(3000)
    assert kept(replica) is None
    primary.replication.hooks = replica.replication.hooks = newcomer
    group.wait_for_links(RECOVERY_MS)
    assert kept(replica) == digest


def test_the_end_of_a_chain_keeps_what_all_servers_above_it_have_lost() -> None:
    group, primary, (middle,) = group_of(1)
    last = group.add("last", replicaof=(middle.host, middle.port), **SAVES)
    group.wait_for_links()
    digest = fill(primary)
    middle.kill()
    crash(primary, "folder")
    crash(middle, "folder")
    group.wait_for_links(RECOVERY_MS)
    assert kept(last) == digest


@pytest.mark.parametrize("event", ["new address", "old backlog", "restart of the primary"])
def test_an_ordinary_full_sync_keeps_nothing(event: str) -> None:
    group = Group()
    primary = group.add("primary", appendonly="yes", repl_backlog_ttl=1)
    replica = group.add("replica", appendonly="yes", replicaof=(primary.host, primary.port))
    group.wait_for_links()
    digest = fill(primary)
    group.wait(200)
    replica.kill()
    if event == "new address":
        replica.host = "10.0.0.9"
    elif event == "old backlog":
        group.wait(3000)
    else:
        crash(primary)
    replica.boot()
    recover(group, digest)
    assert kept(replica) is None


@pytest.mark.parametrize("obstacle", ["full disk", "no persistence"])
def test_a_replica_that_can_keep_nothing_still_synchronizes(obstacle: str) -> None:
    settings = SAVES if obstacle == "full disk" else {}
    group, primary, (replica,) = group_of(1, repl_diskless_load="swapdb", **settings)
    fill(primary)
    replica.disk.free_bytes = 0
    group.refusing.add(primary.name)
    crash(primary, "folder")
    primary("SET", "k", 2)
    group.refusing.clear()
    recover(group, primary.digest())
    assert kept(replica) is None
    assert replica.logged("cannot be kept") == (obstacle == "full disk")


# Copies that fail


def test_an_interrupted_copy_is_repeated() -> None:
    group, primary, (replica,) = group_of(1)
    digest = fill(primary)
    stall_the_copy(primary, replica)
    group.cut(replica, primary)
    del replica.children.read_stream, replica.children.watch_stream
    assert is_loading(primary("GET", "k"))
    recover(group, digest, WAIT_MS + RECOVERY_MS)


def test_a_replica_that_dies_during_the_copy_is_copied_when_it_returns() -> None:
    group, primary, (replica,) = group_of(1, save="60 1")
    digest = fill(primary)
    replica("SAVE")
    stall_the_copy(primary, replica)
    replica.kill()
    group.wait(2 * WAIT_MS)
    replica.boot()
    recover(group, digest)


def test_a_silent_sender_is_given_up() -> None:
    group, primary, (replica,) = group_of(1)
    primary.settings["repl_timeout"] = 2
    fill(primary)
    stall_the_copy(primary, replica)
    group.wire(replica, primary).held = True
    replica.up = False  # Its host has failed.
    group.wait_until(lambda: not state(primary), 2200 + WAIT_MS)


def test_a_replica_that_cannot_be_copied_is_never_erased() -> None:
    group, primary, (replica,) = group_of(1, **LIKE_REDIS)
    digest = fill(primary)
    group.refusing.add(replica.name)
    crash(primary)
    group.wait(30 * WAIT_MS)
    assert (state(primary), replica("GET", "k")) == ("holding", b"1")
    assert is_loading(primary("GET", "k"))
    group.refusing.clear()
    recover(group, digest, WAIT_MS + RECOVERY_MS)


@pytest.mark.parametrize("command", ["CONFIG SET startup-guard no", "REPLICAOF 10.9.9.9 6379"])
def test_an_operator_ends_a_copy(command: str) -> None:
    group, primary, (replica,) = group_of(1)
    fill(primary)
    stall_the_copy(primary, replica)
    primary(*command.split())
    group.wait(100)
    assert (primary("GET", "k"), state(primary)) == (None, "")
    assert not replica.node.child.has_stream


def test_nobody_can_send_a_snapshot_unasked() -> None:
    primary = Group().add("primary")
    primary("REPLCONF", "capa", "position=1:aaaaaaaa")
    assert b"not asked" in primary("REPLCONF", "snapshot", "REDIS0011")
