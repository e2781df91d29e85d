"""The startup guard: a primary that has lost data in a restart takes it back from a replica."""

import random

import pytest

from pyredis.replication.guard.guard import DOUBT_MS, HOLD_MS, RETRIES_MS, YOUNG_MS
from pyredis.replication.role import Hooks
from tests.replication.guarded import (
    DISCARDED,
    LIKE_REDIS,
    LOSSES,
    RECORD,
    RECOVERY_MS,
    crash,
    discarded,
    fill,
    group_of,
    is_loading,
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
    assert not any(map(discarded, group.members))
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
    assert primary.position[1] == 0
    crash(primary, "empty" if settings else loss)
    recover(group, digest)


def test_functions_come_back_although_there_are_no_keys() -> None:
    group, primary, _ = group_of(1)
    primary(
        "FUNCTION", "LOAD", "#!lua name=a\nredis.register_function('f', function() return 7 end)"
    )
    crash(primary, "folder")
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


def test_a_snapshot_that_is_loaded_in_place_of_a_lost_aof_may_be_old() -> None:
    group = Group()
    primary, _ = group.pair(appendonly="yes")
    digest = fill(primary, "old snapshot")
    primary.kill()
    files = primary.disk.files()
    primary.disk.restore({name: files[name] for name in ("dump.rdb", RECORD)})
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
    promoted("SET", "old", 1)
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
    crash(primary, "folder")
    recover(group, digest)


@pytest.mark.parametrize("is_orderly", [False, True])
def test_a_second_restart_still_knows_of_the_loss(is_orderly: bool) -> None:
    group, primary, _ = group_of(1)
    digest = fill(primary, "old snapshot")
    group.refusing.add(primary.name)
    crash(primary)
    primary.restart() if is_orderly else crash(primary)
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


def test_a_long_save_of_the_replica_yields_to_the_copy() -> None:
    group, primary, (replica,) = group_of(1, save="1 1")
    replica.children.auto = False
    fill(primary)
    group.wait_until(lambda: replica.children.at_work)
    crash(primary)
    group.wait_until(lambda: not is_loading(primary("GET", "k")), 2000)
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
    for command in (["GET", "k"], ["SET", "k", 2], ["DBSIZE"], ["EVAL", script, 0]):
        assert b"LOADING startup-guard waits up to 5 s" in primary(*command)
    assert primary("SYNC").startswith(b"NOMASTERLINK")
    assert (primary("PING"), primary("ROLE")[0], state(primary)) == (b"PONG", b"master", "waiting")
    group.refusing.clear()
    group.wait_until(lambda: not is_loading(primary("GET", "k")), 2000)
    assert primary("GET", "k") == b"1"


def test_a_new_replica_does_not_end_the_wait_for_a_known_one() -> None:
    group, primary, (known,) = group_of(1)
    fill(primary)
    known.kill()
    crash(primary)
    group.add("new").follow(primary)
    assert is_loading(primary("SET", "k", 2))


def test_a_replica_that_is_gone_costs_one_wait_and_no_further_check() -> None:
    group, primary, (replica,) = group_of(1)
    gates = primary.client.session.gates
    replica.kill()
    crash(primary)
    group.wait(HOLD_MS - 1)
    assert is_loading(primary("SET", "k", 1))
    group.wait(1)
    assert primary("SET", "k", 1) == b"OK"
    assert primary.client.session.gates == gates
    crash(primary)
    assert primary("SET", "k", 1) == b"OK"


def test_a_replica_that_has_left_long_ago_costs_no_wait() -> None:
    group, primary, (replica,) = group_of(1)
    replica("REPLICAOF", "NO", "ONE")
    group.wait(YOUNG_MS + 200)
    crash(primary)
    assert primary("SET", "k", 1) == b"OK"


@pytest.mark.parametrize(("absence_ms", "value"), [(YOUNG_MS - 2000, b"1"), (YOUNG_MS, b"2")])
def test_a_late_replica_outweighs_the_writes_of_the_first_minute(
    absence_ms: int, value: bytes
) -> None:
    group, primary, (replica,) = group_of(1)
    fill(primary)
    group.refusing.add(primary.name)
    crash(primary, "folder")
    assert primary("SET", "k", 2) == b"OK"
    group.wait(absence_ms)
    group.refusing.clear()
    group.wait_for_links(RECOVERY_MS)
    assert replica("GET", "k") == value
    assert primary.client.closed == (value == b"1")  # or WAIT would confirm the discarded write


def test_a_client_that_waits_for_a_lost_list_does_not_wait_for_ever() -> None:
    group, primary, _ = group_of(1)
    primary("RPUSH", "queue", "job")
    crash(primary, "folder")
    worker = primary.connect()
    worker.send("BLPOP", "queue", 0)
    group.wait_for_links(RECOVERY_MS)
    assert worker.closed
    assert primary("BLPOP", "queue", 0) == [b"queue", b"job"]


def test_a_late_replica_does_not_outweigh_a_write_that_another_one_has() -> None:
    group, primary, (late, other) = group_of(2, save="60 1")
    fill(primary)
    late.batch(lambda: late.node.persist_before_exit())
    late.kill()
    other.kill()
    crash(primary)
    crash(other, "folder")
    group.wait_for_links(HOLD_MS + RECOVERY_MS)
    primary("SET", "k", 2)
    late.boot()
    recover(group, primary.digest())
    assert late("GET", "k") == b"2"


# The data that has to yield is set aside


@pytest.mark.parametrize("loss", LOSSES)
@pytest.mark.parametrize("is_in_time", [True, False])
def test_the_side_that_yields_keeps_its_data_in_a_file(loss: str, is_in_time: bool) -> None:
    group, primary, (replica,) = group_of(1)
    before = fill(primary, loss)
    group.refusing.add(primary.name)
    crash(primary, loss)
    group.wait(HOLD_MS)
    primary("SET", "k", 2)
    after = primary.digest()
    group.wait(0 if is_in_time else YOUNG_MS)
    group.refusing.clear()
    group.wait_for_links(RECOVERY_MS)
    found = discarded(primary), discarded(replica), replica.digest()
    assert found == ((after, None, before) if is_in_time else (None, before, after))
    assert (primary if is_in_time else replica).logged(DISCARDED)


@pytest.mark.parametrize("loss", LOSSES)
def test_a_late_replica_sets_aside_only_what_the_copied_one_has_lacked(loss: str) -> None:
    group, primary, (behind, copied, ahead) = group_of(3, save="60 1")
    fill(primary, loss)
    for replica in (behind, copied):
        group.wire(replica, primary).held = True
        primary("INCR", "k")
    digest = primary.digest()
    for replica in (behind, ahead):
        replica.batch(replica.node.persist_before_exit)
        replica.kill()
    crash(primary, loss)
    group.wait_for_links(HOLD_MS + RECOVERY_MS)
    behind.boot()
    ahead.boot()
    group.wait_for_links(RECOVERY_MS)
    assert (discarded(behind), discarded(ahead)) == (None, digest)


@pytest.mark.parametrize("has_history", [False, True])
def test_a_snapshot_in_a_new_folder_counts_as_a_backup_and_the_replica_keeps_the_rest(
    has_history: bool,
) -> None:
    group, primary, replicas = group_of(int(has_history))
    digest, restored = fill(primary, "old snapshot"), primary.disk.files()["dump.rdb"]
    replica = replicas[0] if replicas else group.add("late", replicaof=(primary.host, primary.port))
    group.wait_for_links()
    primary.kill()
    primary.disk.restore({"dump.rdb": restored})
    primary.boot()
    group.wait_for_links(RECOVERY_MS)
    assert (replica("GET", "deleted"), discarded(replica)) == (b"1", digest)


def test_a_replica_that_misses_two_restarts_sets_its_data_aside() -> None:
    group, primary, (replica,) = group_of(1)
    digest = fill(primary)
    group.refusing.add(primary.name)
    crash(primary, "folder")
    primary("SET", "k", 2)
    primary.restart()
    group.refusing.clear()
    group.wait_for_links(RECOVERY_MS)
    assert discarded(replica) == digest


@pytest.mark.parametrize("hook", ["why_refuse_full_sync", "why_postpone_full_sync"])
def test_nothing_is_set_aside_while_a_cluster_prevents_the_full_sync(hook: str) -> None:
    group, primary, (replica,) = group_of(1)
    digest = fill(primary)
    group.refusing.add(primary.name)
    crash(primary, "folder")
    newcomer = Hooks(owns_data=lambda: False)
    for member in (primary, replica):
        member.replication.hooks = newcomer._replace(**{hook: lambda: "NOMASTERLINK not now"})
    group.refusing.clear()
    group.wait(3000)
    assert discarded(replica) is None
    primary.replication.hooks = replica.replication.hooks = newcomer
    group.wait_for_links(RECOVERY_MS)
    assert discarded(replica) == digest


def test_the_end_of_a_chain_sets_aside_what_all_servers_above_it_have_lost() -> None:
    group, primary, (middle,) = group_of(1)
    last = group.add("last", replicaof=(middle.host, middle.port))
    group.wait_for_links()
    digest = fill(primary)
    middle.kill()
    crash(primary, "folder")
    crash(middle, "folder")
    group.wait_for_links(RECOVERY_MS)
    assert discarded(last) == digest


@pytest.mark.parametrize("event", ["new address", "old backlog", "restart of the primary"])
def test_an_ordinary_full_sync_sets_nothing_aside(event: str) -> None:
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
    assert discarded(replica) is None


@pytest.mark.parametrize("obstacle", ["full disk", "rdb-del-sync-files"])
def test_a_replica_that_can_set_nothing_aside_still_synchronizes(obstacle: str) -> None:
    group, primary, (replica,) = group_of(1, repl_diskless_load="swapdb")
    fill(primary)
    if obstacle == "full disk":
        replica.disk.room_bytes = 0
    else:
        replica("CONFIG", "SET", obstacle, "yes")
    group.refusing.add(primary.name)
    crash(primary, "folder")
    primary("SET", "k", 2)
    group.wait(YOUNG_MS)
    group.refusing.clear()
    recover(group, primary.digest())
    assert discarded(replica) is None
    assert replica.logged("cannot be kept")


# Copies that fail


def test_an_interrupted_copy_is_repeated() -> None:
    group, primary, (replica,) = group_of(1)
    digest = fill(primary)
    stall_the_copy(primary, replica)
    group.cut(replica, primary)
    del replica.children.read_stream, replica.children.watch_stream
    assert is_loading(primary("GET", "k"))
    recover(group, digest)


def test_a_replica_that_dies_during_the_copy_is_copied_when_it_returns() -> None:
    group, primary, (replica,) = group_of(1, save="60 1")
    digest = fill(primary)
    replica("SAVE")
    stall_the_copy(primary, replica)
    replica.kill()
    group.wait(RETRIES_MS + 1000)
    replica.boot()
    recover(group, digest)


def test_a_silent_sender_is_given_up() -> None:
    group, primary, (replica,) = group_of(1)
    primary.settings["repl_timeout"] = 2
    fill(primary)
    stall_the_copy(primary, replica)
    group.wire(replica, primary).held = True
    replica.up = False  # Its host has failed.
    group.wait_until(lambda: not state(primary), 2000 + HOLD_MS)


@pytest.mark.parametrize("cause", ["no route", "full disk"])
def test_a_copy_that_keeps_failing_protects_the_replica_for_a_limited_time(cause: str) -> None:
    group, primary, (replica,) = group_of(1, **(LIKE_REDIS if cause == "no route" else {}))
    digest = fill(primary)
    group.refusing.add(replica.name)
    primary.settings["save"] = "60 1"
    primary.disk.room_bytes = 0 if cause == "full disk" else None
    crash(primary)
    group.wait(RETRIES_MS - 500)
    assert (state(primary), replica("GET", "k")) == ("holding", b"1")
    assert is_loading(primary("GET", "k"))
    group.wait_for_links(RECOVERY_MS)
    assert primary.logged("startup-guard gives up")
    assert discarded(replica) == (digest if cause == "full disk" else None)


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
    primary("REPLCONF", "capa", "gives-back")
    assert b"not asked" in primary("REPLCONF", "snapshot", "REDIS0011")


# What the operator wants


def test_flushall_stays_in_effect_although_the_snapshot_is_older() -> None:
    group, primary, _ = group_of(1)
    fill(primary, "old snapshot")
    primary("FLUSHALL")
    digest = primary.digest()
    crash(primary)
    recover(group, digest)


@pytest.mark.parametrize("save", [False, True])
def test_a_restored_backup_replaces_the_data_of_the_replicas(save: bool) -> None:
    group, primary, _ = group_of(1)
    primary.client.pipeline("SET k backup", "SAVE")
    backup, digest = primary.disk.files()["dump.rdb"], primary.digest()
    fill(primary, "old snapshot")
    primary.batch(lambda: primary.node.persist_before_exit(save=save))
    primary.kill()
    primary.disk.overwrite("dump.rdb", backup)
    primary.boot()
    assert primary("GET", "k") == b"backup"
    recover(group, digest)


def test_a_backup_that_is_put_in_place_before_shutdown_nosave_is_restored_too() -> None:
    group, primary, _ = group_of(1)
    primary.client.pipeline("SET k backup", "SAVE")
    backup, digest = primary.disk.files()["dump.rdb"], primary.digest()
    primary.restart(save="60 1")
    group.wait_for_links()
    fill(primary, "old snapshot")
    primary.disk.overwrite("dump.rdb", backup)
    primary.batch(lambda: primary.node.persist_before_exit(nosave=True))
    crash(primary)
    recover(group, digest)


@pytest.mark.parametrize("save", ["", "60 1"])
def test_an_orderly_exit_without_a_snapshot_loses_nothing(save: str) -> None:
    group, primary, _ = group_of(1)
    primary.restart(save=save)
    group.wait_for_links()
    digest = fill(primary, "old snapshot")
    primary.batch(lambda: primary.node.persist_before_exit(nosave=True))
    crash(primary)
    recover(group, digest)


@pytest.mark.parametrize("appendonly", ["no", "yes"])
@pytest.mark.parametrize("last_write", ["SET k 2", "DEL k"])
def test_complete_files_cause_no_wait_and_outweigh_a_replica(
    appendonly: str, last_write: str
) -> None:
    group = Group()
    primary, replica = group.pair(appendonly=appendonly)
    primary("SET", "k", 1)
    group.wire(replica, primary).held = True
    primary(*last_write.split())
    digest = primary.digest()
    crash(primary) if appendonly == "yes" else primary.restart()
    assert not is_loading(primary("GET", "k"))
    recover(group, digest)
    assert discarded(replica) is None


def test_an_old_snapshot_does_not_make_up_for_a_lost_aof() -> None:
    group = Group()
    primary, _ = group.pair(appendonly="yes")
    digest = fill(primary, "old snapshot")
    primary.kill()
    for name in primary.disk.names("appendonlydir"):
        primary.disk.remove(f"appendonlydir/{name}")
    crash(primary)
    recover(group, digest)


def test_a_replica_behind_the_snapshot_is_not_copied() -> None:
    group, primary, (replica,) = group_of(1)
    primary("SET", "k", 1)
    group.wire(replica, primary).held = True
    primary.client.pipeline("DEL k", "SAVE")
    crash(primary)
    group.wait_for_links(1500)
    assert replica("DBSIZE") == 0


@pytest.mark.parametrize("by", ["command", "configuration"])
@pytest.mark.parametrize("origin", ["a replica", "a primary"])
def test_a_server_that_is_sent_to_a_new_primary_gives_up_its_keys(by: str, origin: str) -> None:
    group, old, (replica,) = group_of(1)
    fill(old)
    new = group.add("new")
    server = replica if origin == "a replica" else old
    server.follow(new) if by == "command" else server.restart(replicaof=(new.host, new.port))
    group.wait(100)
    assert server.replication.link_up
    assert (server("DBSIZE"), new("DBSIZE")) == (0, 0)


def test_local_writes_of_a_replica_do_not_reach_a_primary_that_is_still_empty() -> None:
    group, primary, (replica,) = group_of(1, replica_read_only="no")
    group.wait(100)
    replica("SET", "local", 1)
    replica("CONFIG", "SET", "replica-read-only", "yes")
    group.cut(replica, primary)
    group.wait_for_links(1500)
    assert primary("DBSIZE") == 0


@pytest.mark.parametrize(("offset", "wait_ms"), [(1, 0), (8, DOUBT_MS)])
def test_redis_waits_for_a_new_primary_only_with_a_history_and_not_for_long(
    offset: int, wait_ms: int
) -> None:
    group = Group()
    primary = group.add("primary")

    def is_served() -> bool:
        peer = primary.connect()
        peer("REPLCONF", "listening-port", 7000)
        peer.send("PSYNC", "a" * 40, offset)
        assert primary("SET", "k", 1) == b"OK"
        return peer.raw().startswith(b"+FULLRESYNC")

    assert group.wait_until(is_served) == wait_ms
