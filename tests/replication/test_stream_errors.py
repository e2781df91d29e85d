"""How a replica handles a replication stream that it cannot apply or persist."""

from typing import Any

import pytest

from pyredis.commands.table import command_table
from pyredis.data.datatypes.lists import ListType
from pyredis.protocol.resp import encode_command
from pyredis.replication.divergence import MARKER, Divergence
from tests.support import new_client
from tests.support.group import Group


def test_error_in_the_stream_is_logged() -> None:
    group = Group()
    primary, replica = group.pair()
    replica("CONFIG", "SET", "replica-read-only", "no")
    replica("SET", "a", "not a list")
    primary("RPUSH", "a", "x")
    assert replica.logged("== CRITICAL == This replica is sending an error to its master")
    assert replica.info("stats")["unexpected_error_replies"] == "1"
    assert replica.replication.link_up
    assert replica.engine.exit_status is None


@pytest.mark.parametrize("behavior", ["panic", "panic-on-replicas"])
def test_error_in_the_stream_can_stop_the_replica(behavior: str) -> None:
    group = Group()
    primary, replica = group.pair()
    replica("CONFIG", "SET", "propagation-error-behavior", behavior, "replica-read-only", "no")
    replica("SET", "a", "not a list")
    primary("RPUSH", "a", "x")
    assert replica.engine.exit_status is None, "a writable replica may diverge"
    replica("CONFIG", "SET", "replica-read-only", "yes")
    primary("RPUSH", "a", "x")
    assert replica.engine.exit_status == 1
    assert replica.logged("panicked sending an error to its master")


def test_protocol_error_in_the_stream_drops_the_link() -> None:
    group = Group()
    primary, replica = group.pair()
    group.wire(replica, primary).down.append(b"*1\r\n:5\r\n")
    group.settle()
    group.wait_for_links()
    assert replica.digest() == primary.digest()


def test_disk_error_stops_a_replica_unless_configured_otherwise() -> None:
    group = Group()
    primary, replica = group.pair()
    replica("CONFIG", "SET", "save", "3600 1", "replica-ignore-disk-write-errors", "yes")
    replica.disk.faults["write"] = 28
    replica("BGSAVE")
    group.wait(300)
    assert replica.info("persistence")["rdb_last_bgsave_status"] == "err"
    primary("SET", "a", "1")
    assert replica("GET", "a") == b"1"
    assert replica.logged("cannot write to its disk, but keeps applying")
    replica("CONFIG", "SET", "replica-ignore-disk-write-errors", "no")
    group.wait(12_000)
    assert replica.engine.exit_status is None, "pings do not matter"
    primary("SET", "a", "2")
    assert replica.engine.exit_status == 1
    assert replica.logged("Replica was unable to write command to disk")


def test_client_size_limits_do_not_apply_to_the_stream() -> None:
    group = Group()
    primary, replica = group.pair()
    replica("CONFIG", "SET", "proto-max-bulk-len", "1mb", "client-query-buffer-limit", "1mb")
    group.piece = lambda: 100_000
    primary("SET", "a", "x" * (3 << 20))
    group.wait_for_links()
    assert replica("STRLEN", "a") == 3 << 20


@pytest.mark.parametrize(
    "command", ["SETRANGE a 2000000 x", "SETBIT a 16000000 1", "BITFIELD a SET u8 16000000 1"]
)
def test_strings_grow_beyond_the_limit_of_the_replica(command: str) -> None:
    group = Group()
    primary, replica = group.pair()
    replica("CONFIG", "SET", "proto-max-bulk-len", "1mb")
    primary(*command.split())
    primary("APPEND", "a", "x")
    assert replica.info("stats")["unexpected_error_replies"] == "0"
    assert replica.digest() == primary.digest()


def inject(primary: Any, commands: str) -> None:
    """Put commands into the stream that the primary has not run."""
    stream = b"".join(encode_command(each.encode().split()) for each in commands.split("|"))
    primary.replication.primary.append_to_stream(stream)
    primary("PING")


def full_syncs(primary: Any) -> int:
    return int(primary.info("stats")["sync_full"])


@pytest.mark.parametrize("read_only", ["yes", "no"])
@pytest.mark.parametrize(
    "commands", ["NEWCOMMAND a", "SET a 2 NEWOPTION", "MULTI|SET a 2 NEWOPTION|EXEC", "SELECT 99"]
)
def test_a_command_that_is_not_understood_causes_a_full_sync(commands: str, read_only: str) -> None:
    group = Group()
    primary, replica = group.pair()
    replica("CONFIG", "SET", "replica-read-only", read_only)
    primary.engine.ks.dbs[0].put(b"a", b"2")  # the effect of the command on the primary
    inject(primary, commands)
    assert replica.logged("Requesting a full sync")
    group.wait_for_links()
    assert replica("GET", "a") == b"2"


@pytest.mark.parametrize("failing", ["GRAPH.QUERY g", "MULTI|SET b 1|NEWCOMMAND|EXEC", "LPOP a"])
def test_nothing_is_applied_after_a_command_that_fails(failing: str) -> None:
    group = Group()
    primary, replica = group.pair()
    inject(primary, "NEWCOMMAND")  # the next full sync has to wait
    group.wait_for_links()
    inject(primary, f"SET a 1|{failing}|SET b 2")
    assert (replica("GET", "a"), replica("GET", "b")) == (b"1", None)
    assert replica.info()["master_link_status"] == "down"
    assert replica.logged("Replication stops, as a command of the primary failed here")
    assert replica.replication.history.offset < primary.replication.history.offset
    history = replica.info()["master_replid"]
    replica("REPLICAOF", "NO", "ONE")
    assert replica.info()["master_replid2"] != history, "its data are not those of that history"


@pytest.mark.parametrize("new_name", ["", "SECRET"])
def test_effects_are_applied_although_their_commands_are_renamed(new_name: str) -> None:
    names = ("DEL", "SREM", "PEXPIREAT", "SELECT")
    renamed = [(name, new_name and new_name + name) for name in names]
    group = Group()
    primary, replica = group.pair(renamed_commands=renamed, appendonly="yes", appendfsync="always")
    primary("SADD", "set", "a", "b")
    primary("SPOP", "set")
    primary("SET", "a", 1)
    primary("PEXPIRE", "a", 10)
    group.wait(1000)
    assert (replica("SCARD", "set"), replica("DBSIZE"), full_syncs(primary)) == (1, 1, 1)
    assert "unknown command" in str(replica("DEL", "set")), "clients still cannot use it"
    assert primary("DEBUG", "LOADAOF") == b"OK"
    assert primary.digest() == replica.digest()


def test_a_replica_that_disables_commands_without_data_keeps_its_link() -> None:
    group = Group()
    primary, replica = group.add("primary"), group.add("replica")
    for name in (b"PUBLISH", b"REPLCONF", b"PING"):
        replica.engine.table.rename(name, b"")
    replica.follow(primary)
    group.wait_for_links()
    inject(primary, "PUBLISH __sentinel__:hello text|REPLCONF GETACK *|PING")
    assert replica.replication.link_up
    assert replica.info("stats")["unexpected_error_replies"] == "0"


@pytest.mark.parametrize("name", ["CONFIG", "DEBUG", "EVAL", "MIGRATE", "REPLICAOF"])
def test_a_primary_cannot_run_other_disabled_commands(name: str) -> None:
    assert command_table([(name, "")]).find_propagated([name.encode()]) is None


def test_recurring_errors_cause_full_syncs_with_pauses() -> None:
    group = Group()
    primary, replica = group.pair()
    for _ in range(49):
        inject(primary, "NEWCOMMAND")
        group.wait(1000)
    assert full_syncs(primary) == 1 + 10, "every five seconds, since they take no time"
    primary("SET", "a", 1)
    group.wait(6000)
    assert replica("GET", "a") == b"1"


def test_the_pause_grows_with_the_duration_of_the_full_sync() -> None:
    client = new_client()
    divergence = Divergence(client.engine, lambda: None)
    for duration_ms, pause_ms in ((30_000, 120_000), (10, 5000), (10**6, 600_000)):
        divergence.error = "ERR unknown command"
        divergence.on_sync_began()
        client.tick(duration_ms)
        divergence.on_sync_loaded()
        assert divergence.next_repair_ms == client.engine.monotonic_ms + pause_ms


def test_a_diverged_replica_says_so_and_refuses_a_handover() -> None:
    group = Group()
    primary, replica = group.pair()
    inject(primary, "NEWCOMMAND")  # the next full sync has to wait
    group.wait_for_links()
    inject(primary, "NEWCOMMAND")
    info = replica.info()
    assert (info["slave_priority"], info["replica_diverged"]) == ("100", "1")
    assert "has diverged" in str(replica("PSYNC", info["master_replid"], 1, "FAILOVER"))
    group.wait(6000)
    assert "replica_diverged" not in replica.info()


@pytest.mark.parametrize("settings", [{}, {"appendonly": "yes"}])
def test_divergence_survives_a_restart_until_the_full_sync(settings: dict[str, str]) -> None:
    group = Group()
    primary, replica = group.pair(**settings)
    replica("SAVE")  # its replication ID would allow a partial resync
    primary("CONFIG", "SET", "requirepass", "secret")
    inject(primary, "NEWCOMMAND")
    replica.restart(replicaof=replica.engine.config.replicaof)
    assert replica.info()["replica_diverged"] == "1"
    primary("CONFIG", "SET", "requirepass", "")
    group.wait_for_links()
    assert full_syncs(primary) == 2
    primary("CONFIG", "SET", "requirepass", "secret")
    replica.restart(replicaof=replica.engine.config.replicaof)
    assert "replica_diverged" not in replica.info()


@pytest.mark.parametrize("count", [0, 1, 40, 3000])
@pytest.mark.parametrize(
    "failing",
    ["NEWCOMMAND", "RENAME none x", "MULTI|INCR m|RENAME none x|EXEC", "MULTI|NEWCOMMAND|EXEC"],
)
def test_a_diverged_replica_reports_the_offset_of_the_failed_command(
    count: int, failing: str
) -> None:
    primary, replica = Group().pair()
    primary("CONFIG", "SET", "requirepass", "secret")  # so that the full sync does not begin
    offset = int(replica.info()["slave_repl_offset"])
    increments = ["INCR n"] * count
    inject(primary, "|".join([*increments, failing, *increments]))
    offset += count * len(encode_command([b"INCR", b"n"]))
    assert int(replica.info()["slave_repl_offset"]) == offset
    assert int(replica("GET", "n") or 0) == count


def test_a_restart_as_a_primary_ends_the_divergence() -> None:
    primary, replica = Group().pair()
    primary("CONFIG", "SET", "requirepass", "secret")
    inject(primary, "NEWCOMMAND")
    assert MARKER.exists(replica.disk)
    replica.restart()
    assert not MARKER.exists(replica.disk)


def test_a_replica_stays_disconnected_if_the_full_sync_cannot_be_loaded(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    group = Group()
    primary, replica = group.pair()
    primary("RPUSH", "list", 1)
    monkeypatch.setattr(ListType, "rdb_type", lambda self, value, version: 30)
    inject(primary, "NEWCOMMAND")
    primary("SET", "a", 1)
    group.wait(20_000)
    assert (replica("GET", "a"), replica("LLEN", "list")) == (None, 1)
    assert replica.logged("The primary's data cannot be loaded here")
    assert full_syncs(primary) == 1 + 1


def test_keys_that_the_replica_has_evicted_cause_no_full_sync() -> None:
    group = Group()
    primary, replica = group.pair()
    primary("SET", "a", 1)
    replica("CONFIG", "SET", "replica-ignore-maxmemory", "no", "maxmemory-policy", "allkeys-lru")
    replica("CONFIG", "SET", "maxmemory", 1)
    group.wait(300)
    primary("RENAME", "a", "b")
    group.wait(300)
    assert replica.logged("no such key")
    assert not replica.logged("Requesting a full sync")


@pytest.mark.parametrize("ignores_maxmemory", ["yes", "no"])
def test_a_diverged_replica_passes_its_history_to_nobody(ignores_maxmemory: str) -> None:
    group = Group()
    primary, replica = group.pair(
        replica_ignore_maxmemory=ignores_maxmemory, replica_serve_stale_data="no"
    )
    replid, _ = primary.position
    group.refusing.add("primary")
    failing = encode_command((b"RENAME", b"missing", b"b"))
    primary.batch(lambda: primary.replication.primary.append_to_stream(failing))
    group.settle()
    assert replica("GET", "a").startswith(b"MASTERDOWN")
    assert replid not in replica.replication.aux_fields().values()
    replica("REPLICAOF", "NO", "ONE")
    assert replid not in replica.info().values()
    assert not replica.replication.divergence.is_detected
