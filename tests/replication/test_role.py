"""A node's replication role: its effect on clients, and its settings."""

import itertools
from unittest.mock import Mock

import pytest

from pyredis.config.file import rewrite
from pyredis.data.datatypes.lists import ListType
from pyredis.persistence.rdb import writer
from pyredis.protocol.resp import encode_command
from pyredis.replication import incoming_stream
from tests.replication.helpers import (
    READONLY,
    syncs,
)
from tests.support.group import Client, Group, Member

# Snapshots that cannot be loaded


@pytest.mark.parametrize("directly", ["disabled", "on-empty-db", "swapdb"])
def test_unsupported_snapshot_is_requested_only_once(
    directly: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    group = Group()
    primary, replica = group.add("primary"), group.add("replica", repl_diskless_load=directly)
    primary("RPUSH", "l", "1")
    with monkeypatch.context() as patch:
        patch.setattr(ListType, "rdb_type", lambda self, value, version: 30)
        replica.follow(primary)
        group.wait(60_000)
    assert syncs(primary) == (1, 0)
    assert replica.info()["master_link_status"] == "down"
    assert [line for line in replica.log if "cannot be" in line] == [
        "The primary's data cannot be loaded here: a JSON document (Dragonfly) cannot be read, "
        "in key l. Replication is suspended until the next REPLICAOF."
    ]
    assert replica.follow(primary) == b"OK"
    group.wait_for_links()
    assert syncs(primary) == (2, 0)
    assert replica.digest() == primary.digest()


def test_identical_damage_twice_stops_the_retries(monkeypatch: pytest.MonkeyPatch) -> None:
    group = Group()
    primary, replica = group.add("primary"), group.add("replica")
    monkeypatch.setattr(writer, "MAGIC", b"WRONG")
    replica.follow(primary)
    group.wait(60_000)
    assert syncs(primary) == (2, 0)
    replica("REPLICAOF", "NO", "ONE")
    monkeypatch.undo()
    replica.follow(primary)
    group.wait_for_links()


# What clients see


def test_replica_rejects_writes() -> None:
    group = Group()
    primary, replica = group.pair()
    primary("SET", "a", "1")
    assert replica("SET", "a", "2") == READONLY
    assert replica("BLPOP", "a", 0) == READONLY
    assert replica("FUNCTION", "FLUSH") == READONLY
    assert replica("EVAL", "return redis.call('set', 'a', 2)", 0).startswith(READONLY)
    assert replica("EVAL", "return redis.call('get', 'a')", 0) == b"1"
    assert replica("WAIT", 0, 0).startswith(b"ERR WAIT cannot be used with replica instances")
    assert replica("WAITAOF", 0, 0, 0).startswith(b"ERR WAITAOF cannot be used with replica")
    replica("MULTI")
    assert replica("SET", "a", "2") == READONLY
    assert replica("EXEC").startswith(b"EXECABORT")
    assert replica("GET", "a") == b"1"
    assert replica("CONFIG", "SET", "replica-read-only", "no") == b"OK"
    assert replica("SET", "a", "2") == b"OK"
    assert primary("GET", "a") == b"1"
    assert replica.replication.history.offset == primary.replication.history.offset


def test_a_transaction_begun_as_a_primary_is_refused_at_exec() -> None:
    group = Group()
    primary, replica = group.pair()
    primary("MULTI")
    primary("SET", "a", "1")
    other = primary.connect()
    replica("REPLICAOF", "NO", "ONE")
    other("REPLICAOF", replica.host, replica.port)
    assert primary("EXEC").startswith(b"EXECABORT Transaction discarded because of: READONLY")


def test_blocked_clients_get_an_error_and_are_closed_on_demotion() -> None:
    group = Group()
    primary, replica = group.pair()
    waiting: list[Client] = []
    for words in ("BLPOP a 0", "WAIT 5 0", "XREAD BLOCK 0 STREAMS s $", "WAITAOF 0 5 0"):
        waiting.append(primary.connect())
        waiting[-1].send(*words.split())
    replica("REPLICAOF", "NO", "ONE")
    primary.follow(replica)
    for each in waiting:
        assert each.replies() == [
            b"UNBLOCKED force unblock from blocking operation, instance state changed "
            b"(master -> replica?)"
        ]
        assert each.closed


def test_replica_serve_stale_data_controls_reads_without_a_link() -> None:
    group = Group()
    primary, replica = group.pair()
    primary("SET", "a", "1")
    group.refusing.add("primary")
    group.cut(replica, primary)
    assert replica("GET", "a") == b"1"
    down = b"MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'."
    replica("CONFIG", "SET", "replica-serve-stale-data", "no")
    for words in ("GET a", "PING", "WAIT 0 0", "EVAL return(1) 0"):
        assert replica(*words.split()) == down, words
    assert replica("EVAL", "return redis.call('get', 'a')", 0) == down
    replica("MULTI")
    assert replica("GET", "a") == down
    assert replica("EXEC").startswith(b"EXECABORT")
    assert replica("INFO", "server")
    assert replica("SET", "a", "2") == READONLY
    group.refusing.clear()
    group.wait_for_links()
    assert replica("GET", "a") == b"1"


def test_role_reports_the_replication_state() -> None:
    group = Group()
    primary, replica = group.pair()
    offset = primary.replication.history.offset
    group.wait(1000)
    assert primary("ROLE") == [b"master", offset, [[b"10.0.0.2", b"6379", b"%d" % offset]]]
    assert replica("ROLE") == [b"slave", b"10.0.0.1", 6379, b"connected", offset]
    group.refusing.add("primary")
    group.cut(replica, primary)
    assert replica("ROLE") == [b"slave", b"10.0.0.1", 6379, b"connect", -1]
    assert primary("ROLE") == [b"master", offset, []]


def test_links_can_be_listed_and_killed() -> None:
    group = Group()
    primary, replica = group.pair()
    (line,) = primary("CLIENT", "LIST", "TYPE", "replica").decode().splitlines()
    assert " flags=S " in line
    (line,) = replica("CLIENT", "LIST", "TYPE", "master").decode().splitlines()
    assert " flags=M " in line
    wire = group.wire(replica, primary)
    assert f"addr=10.0.0.1:6379 laddr={wire.session.address.peer} fd=3 " in line
    assert primary("CLIENT", "KILL", "TYPE", "replica") == 1
    assert wire not in group.wires
    group.wait_for_links()
    wire = group.wire(replica, primary)
    assert replica("CLIENT", "KILL", "TYPE", "master") == 1
    assert wire not in group.wires
    group.wait_for_links()
    assert syncs(primary) == (1, 2)


def test_monitors_of_a_replica_see_the_stream() -> None:
    group = Group()
    primary, replica = group.pair()
    monitor = replica.connect()
    monitor("MONITOR")
    primary.client.pipeline("SET a 1", "MULTI", "INCR a", "INCR a", "EXEC", "GET a")
    seen = [line.decode().split(" ", 1)[1] for line in monitor.replies()]
    words = ['"SELECT" "0"', '"SET" "a" "1"', '"MULTI"', '"INCR" "a"', '"INCR" "a"', '"EXEC"']
    assert seen == [f"[0 10.0.0.1:6379] {each}" for each in words]
    monitor("RESET")
    primary("SET", "a", "1")
    assert monitor.replies() == []
    assert replica("GET", "a") == b"1"


def test_announced_address_appears_in_info() -> None:
    group = Group()
    primary = group.add("primary")
    replica = group.add(
        "replica", replica_announce_ip="replica.example", replica_announce_port=7777
    )
    replica.follow(primary)
    group.wait_for_links()
    assert "ip=replica.example,port=7777" in primary.info()["slave0"]
    assert primary("ROLE")[2][0][:2] == [b"replica.example", b"7777"]
    assert replica.info()["replica_announced"] == "1"
    replica("CONFIG", "SET", "replica-announced", "no")
    assert replica.info()["replica_announced"] == "0"


# Settings and edge cases


def test_client_writing_to_a_replica_can_be_disconnected() -> None:
    group = Group()
    _, replica = group.pair()
    replica("CONFIG", "SET", "close-on-replica-write", "yes")
    client = replica.connect()
    assert client("SET", "a", "1") == READONLY
    assert client.closed


def test_config_reports_the_current_primary() -> None:
    group = Group()
    primary, replica = group.pair()
    assert replica("CONFIG", "GET", "replicaof") == [b"replicaof", b"10.0.0.1 6379"]
    assert replica("CONFIG", "GET", "slaveof") == [b"slaveof", b"10.0.0.1 6379"]
    assert primary("CONFIG", "GET", "replicaof") == [b"replicaof", b""]
    replica("REPLICAOF", "NO", "ONE")
    assert replica("CONFIG", "GET", "replicaof") == [b"replicaof", b""]
    group.wait(1100)
    primary("FAILOVER") if primary.replication.primary.replicas else primary.follow(replica)
    group.wait_for_links()
    assert primary("CONFIG", "GET", "replicaof") == [b"replicaof", b"10.0.0.2 6379"]


def test_role_can_change_inside_a_transaction() -> None:
    """REPLICAOF works inside MULTI, as Sentinel sends it.

    Writes before it belong to the old replication history.
    """
    group = Group()
    primary, replica = group.pair()
    replica("MULTI")
    replica("REPLICAOF", "NO", "ONE")
    replica("CLIENT", "KILL", "TYPE", "normal")
    replica("CLIENT", "KILL", "TYPE", "pubsub")
    assert replica("EXEC") == [b"OK", 0, 0]
    primary("MULTI")
    primary("SET", "lost", "1")
    primary("REPLICAOF", replica.host, replica.port)
    assert primary("EXEC") == [b"OK", b"OK"]
    assert syncs(replica) == (1, 0), "the write diverged from the common history"
    group.wait_for_links()
    assert primary("EXISTS", "lost") == 0
    assert primary.digest() == replica.digest()


def stream(member: Member, wire: bytes) -> None:
    """Inject arbitrary bytes into the replication stream."""
    member.batch(lambda: member.replication.primary.append_to_stream(wire))
    member.group.settle()


def test_corrupt_stream_forces_a_full_sync() -> None:
    group = Group()
    primary, replica = group.pair()
    stream(primary, b"\r\n" + encode_command((b"SET", b"a", b"1")))
    assert replica("GET", "a") == b"1", "an empty line is a keepalive"
    stream(primary, b"SET b 1\r\n")
    assert replica.logged("Master using the inline protocol. Desync?")
    group.wait_for_links()
    assert replica("EXISTS", "b") == 0
    assert syncs(primary) == (2, 0)


@pytest.mark.parametrize("keepalive", [b"", b"\n"])
@pytest.mark.parametrize("cut", [0, 5])
def test_the_offset_stops_before_an_open_transaction(keepalive: bytes, cut: int) -> None:
    primary, replica = Group().pair()
    multi, exec_ = encode_command((b"MULTI",)), encode_command((b"EXEC",))
    write = encode_command((b"SET", b"a", multi))
    complete = multi + write + exec_
    before = replica.replication.history.offset
    stream(primary, complete + multi + keepalive + write + exec_[:cut])
    assert replica.replication.history.offset == before + len(complete)
    stream(primary, exec_[cut:])
    assert replica.position == primary.position


def test_scripts_in_the_stream_of_an_old_primary_may_write() -> None:
    group = Group()
    primary, replica = group.pair()
    for number, head in enumerate((b"", b"#!lua\n")):
        script = head + b"return redis.call('SET', KEYS[1], ARGV[1])"
        stream(primary, encode_command((b"EVAL", script, b"1", b"k%d" % number, b"v")))
    assert replica("MGET", "k0", "k1") == [b"v", b"v"]
    assert replica("EVAL", script, 1, "k0", "w").startswith(b"READONLY")


def test_commands_in_the_stream_never_block() -> None:
    group = Group()
    primary, replica = group.pair()
    for words in (b"BLPOP l 0", b"XREAD BLOCK 0 STREAMS s $", b"SET a 1"):
        stream(primary, encode_command(words.split()))
    assert replica("GET", "a") == b"1"
    assert replica.position == primary.position


def test_self_replication_and_cycles_are_harmless_and_reversible() -> None:
    group = Group()
    primary, replica = group.pair()
    primary("SET", "a", "1")
    alone = group.add("alone")
    alone.follow(alone)
    group.wait(5000)
    assert not alone.replication.link_up
    primary.follow(replica)
    group.wait(5000)
    primary("REPLICAOF", "NO", "ONE")
    alone("REPLICAOF", "NO", "ONE")
    group.wait_for_links()
    primary("SET", "b", "1")
    assert replica("MGET", "a", "b") == [b"1", b"1"]


def test_evicted_keys_are_deleted_on_replicas() -> None:
    group = Group()
    primary, replica = group.pair(maxmemory="1gb", maxmemory_policy="allkeys-random")
    for number in range(300):
        primary("SET", f"k{number}", "x" * 2000)
    replica("CONFIG", "SET", "maxmemory", "1000")
    group.wait(500)
    used = primary.node.memory.used_bytes()
    primary("CONFIG", "SET", "maxmemory", used - 200_000)
    primary("SET", "one", "more")
    group.wait(1000)
    assert 100 < primary("DBSIZE") < 280
    assert replica.digest() == primary.digest(), "the replica deleted exactly the evicted keys"


def test_hash_field_expiry_is_replicated() -> None:
    group = Group()
    primary, replica = group.pair()
    primary("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    primary("HSET", "h", "gone", "1", "stays", "2")
    primary("HPEXPIRE", "h", 1000, "FIELDS", 1, "gone")
    group.wait(2000)
    assert replica("HGET", "h", "gone") is None
    assert replica("HGETALL", "h") == [b"stays", b"2"]
    primary("DEBUG", "SET-ACTIVE-EXPIRE", 1)
    group.wait(1000)
    assert primary("HLEN", "h") == replica("HLEN", "h") == 1
    assert replica.digest() == primary.digest()
    assert replica.replication.history.offset == primary.replication.history.offset


def test_replication_settings_apply_at_startup() -> None:
    group = Group()
    primary = group.add("primary", min_replicas_to_write=1)
    assert primary("SET", "a", "1") == b"NOREPLICAS Not enough good replicas to write."
    replica = group.add(
        "replica", replicaof=(primary.host, primary.port), replica_serve_stale_data="no"
    )
    group.wait_for_links()
    assert primary("SET", "a", "1") == b"OK"
    group.refusing.add("primary")
    replica.kill()
    replica.boot()
    assert replica("GET", "a").startswith(b"MASTERDOWN")


def test_a_rewritten_configuration_names_the_primary() -> None:
    group = Group()
    _, replica = group.pair()
    config = replica.engine.config
    assert "replicaof 10.0.0.1 6379" in rewrite([], config)
    replica("REPLICAOF", "NO", "ONE")
    assert "replicaof" not in rewrite(["replicaof 10.0.0.1 6379"], config)


@pytest.mark.parametrize("who", [0, 1], ids=["primary", "replica"])
def test_busy_script_does_not_cause_a_link_timeout(who: int) -> None:
    group = Group()
    members = group.pair(repl_timeout=5, busy_reply_threshold=1)
    slow = members[who]
    killer = slow.connect()
    ticks = itertools.count(0, 1_000_000)
    slow.engine.clock_ns = lambda: next(ticks)

    def poll() -> None:
        slow.clock.advance(60_000)
        slow.engine.feed(killer.session, b"SCRIPT KILL\r\n")

    slow.engine.poll_clients = poll
    assert b"Script killed" in slow("EVAL", "while true do end", 0)
    group.wait(2000)
    assert members[1].replication.link_up
    assert syncs(members[0]) == (1, 0)


def test_a_killed_link_is_down_at_once() -> None:
    group = Group()
    primary, replica = group.pair()
    primary("SET", "a", "1")
    replica("CONFIG", "SET", "replica-serve-stale-data", "no")
    assert replica("GET", "a") == b"1"
    group.refusing.add("primary")
    replica("CLIENT", "KILL", "TYPE", "master")
    assert replica("GET", "a").startswith(b"MASTERDOWN")


@pytest.mark.parametrize("host", ["a\r\nrole:master", "a\nb"])
def test_a_host_with_a_line_break_is_refused(host: str) -> None:
    primary, _ = Group().pair()
    assert primary("REPLICAOF", host, "1") == b"ERR Invalid master host"
    assert primary.info()["role"] == "master"


# Changes of the role and of the link


def test_min_replicas_applies_exactly_while_the_node_is_a_primary() -> None:
    node = Group().add("node", min_replicas_to_write=1, replica_read_only="no")
    node("REPLICAOF", "10.9.9.9", 6379)
    assert node("SET", "a", 1) == b"OK"
    node("REPLICAOF", "NO", "ONE")
    assert node("SET", "a", 1).startswith(b"NOREPLICAS")


def test_a_suspended_replica_is_stale_and_does_not_reconnect() -> None:
    group = Group()
    _, replica = group.pair(replica_serve_stale_data="no")
    replica.batch(lambda: replica.replication.suspend("a reason"))
    assert replica("GET", "a").startswith(b"MASTERDOWN")
    group.wait(2000)
    assert group.wires == []


def test_a_postponed_full_sync_is_requested_again(monkeypatch: pytest.MonkeyPatch) -> None:
    group = Group()
    primary, replica = group.add("primary"), group.add("replica")
    with monkeypatch.context() as patch:
        hooks = replica.replication.hooks._replace(why_postpone_full_sync=lambda: "not now")
        patch.setattr(replica.replication, "hooks", hooks)
        replica.follow(primary)
    assert replica.logged("Full resync postponed: not now")
    group.wait_for_links(5000)


def test_a_broken_history_has_a_new_id_and_no_backlog() -> None:
    group = Group()
    primary, replica = group.pair()
    replica.replication.break_history("a reason")
    assert replica.position == primary.position  # until it is promoted
    replica("REPLICAOF", "NO", "ONE")
    assert replica.position[0] != primary.position[0]
    assert replica.info()["repl_backlog_active"] == "0"


def test_commands_postponed_by_a_pause_run_once_after_a_reconnection() -> None:
    group = Group()
    primary, replica = group.pair()
    replica("CLIENT", "PAUSE", 2000, "WRITE")
    primary("INCR", "a")
    group.cut(replica, primary)
    group.wait(2500)
    assert replica("GET", "a") == b"1"


def test_a_replica_keeps_its_backlog_beyond_the_ttl() -> None:
    group = Group()
    primary, replica = group.pair(repl_backlog_ttl=1)
    group.wait(3000)
    assert replica.info()["repl_backlog_active"] == "1"
    assert replica.position == primary.position


def test_the_backlog_can_be_resized_before_it_exists() -> None:
    node = Group().add("node")
    assert node("CONFIG", "SET", "repl-backlog-size", "2mb") == b"OK"
    stats = node.info("stats")
    assert stats["total_net_repl_input_bytes"] == stats["total_net_repl_output_bytes"] == "0"


def test_a_replica_keeps_the_selected_database_when_its_primary_changes() -> None:
    group = Group()
    primary, replica = group.pair()
    primary.client.pipeline("SELECT 3", "INCR a")
    replica("REPLICAOF", "10.9.9.9", 6379)
    replica("REPLICAOF", "10.9.9.8", 6379)
    replica.follow(primary)
    group.wait_for_links()
    primary("INCR", "a")
    assert replica.digest() == primary.digest()


def test_a_transaction_in_many_pieces_is_scanned_only_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A scan for each piece would take quadratic time."""
    group = Group()
    primary, replica = group.pair()
    scan = Mock(wraps=incoming_stream._start_of_open_transaction)
    monkeypatch.setattr(incoming_stream, "_start_of_open_transaction", scan)
    group.piece = lambda: 20
    primary.client.pipeline("MULTI", *["INCR a"] * 10, "EXEC")
    assert replica("GET", "a") == b"10"
    assert scan.call_count == 1
