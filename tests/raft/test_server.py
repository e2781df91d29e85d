"""What clients and operators see of a Raft group, in the simulator."""

import pytest

from pyredis.config.file import FatalConfigError
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.raft.process import SimRaftNode
from pyredis.persistence.rdb.dataset import load
from pyredis.protocol.client.info import parse_info, parse_pairs
from pyredis.protocol.resp import encode_command
from pyredis.raft.actions import StepDown
from pyredis.raft.server.commands import command_table
from pyredis.server.assembly import StartError
from tests.raft.rig import Connection, Rig
from tests.raft.simulation import TIMEOUT_US, Group


def test_nothing_of_an_uncommitted_write_is_seen(rig: Rig) -> None:
    old = rig.leader
    writer, reader, subscriber, waiter, cacher, monitor, local = (rig.connect() for _ in range(7))
    local("CONFIG SET notify-keyspace-events KEA")
    subscriber("PSUBSCRIBE *key*")
    assert waiter.send("BLPOP list 0") == []
    cacher.send("HELLO 3", "CLIENT TRACKING ON", "GET list")
    monitor("MONITOR")
    rig.isolate(old)
    assert writer.send("RPUSH list a b", "PING", "QUIT") == []
    assert reader.send("GET list") == []  # It would be WRONGTYPE.
    assert local("PING") == "PONG"
    assert parse_info(local("INFO raft"))["raft_role"] == "leader"
    assert not writer.is_closed
    rig.run(3 * TIMEOUT_US)
    for each in (writer, reader, subscriber, waiter, cacher, monitor):
        assert (each.replies, each.is_closed) == ([], True)
    assert rig.connect(old).send("READONLY", "EXISTS list") == ["OK", 0]
    assert "1 of 3 members would vote for this one, and an election needs 2" in rig.why(old)


def test_the_timeout_of_a_blocking_command_needs_a_majority(rig: Rig) -> None:
    waiter = rig.connect()
    assert waiter.send("BLPOP list 0.05") == []
    rig.isolate(rig.leader)
    assert waiter.send(wait_us=3 * TIMEOUT_US) == []
    assert waiter.is_closed


def test_held_replies_keep_their_order_and_precede_the_close(rig: Rig) -> None:
    client = rig.connect()
    rig.network.delay(rig.names, rig.names, 30_000)
    assert client.send("INCR n") == client.send("PING", "QUIT") == []
    assert client.send(wait_us=TIMEOUT_US) == [1, "PONG", "OK"]
    assert client.is_closed


def test_a_batch_is_one_entry_and_one_sync(rig: Rig) -> None:
    client, leader = rig.connect(), rig.leader
    rig.network.settings.delay_max_us = rig.network.settings.delay_min_us
    index, actions = leader.service.raft.log.last_index, leader.disk.actions
    assert client.send("SET a 1", "SELECT 3", "SPOP none", "INCR b", "GET b")[-1] == b"1"
    assert leader.service.raft.log.last_index == index + 1
    assert leader.disk.actions == actions + 2  # a write and a sync
    client("GET b")
    assert leader.disk.actions == actions + 2


def test_a_follower_refuses_data_commands_and_names_the_leader(rig: Rig) -> None:
    rig.connect()("SET a 1")
    client = rig.connect(rig.followers[0])
    refusal = f"READONLY The leader of this Raft group is {rig.leader.name}:6379"
    reads = ["GET a", "DBSIZE", "WATCH a", ["EVAL", "return redis.call('GET', 'a')", "0"]]
    reads += ["FUNCTION LIST", "MEMORY USAGE a", "DEBUG OBJECT a"]
    writes = ["SET a 2", "PUBLISH c m", "WAIT 1 1", "FUNCTION FLUSH"]
    assert set(client.send(*reads, *writes)) == {refusal}
    assert client("READONLY") == "OK"
    assert refusal not in client.send(*reads)
    assert set(client.send(*writes)) == {refusal}
    for script in ("redis.call('DEL', 'a')", "redis.call('PUBLISH', 'c', 'm')"):
        assert client(["EVAL", script, "0"]).startswith(refusal)
    assert client.send("GET a", "READWRITE", "GET a") == [b"1", "OK", refusal]


def test_local_commands_need_no_majority(rig: Rig) -> None:
    commands = ["PING", "INFO", "ROLE", "CONFIG GET port", "CLIENT LIST", "SENTINEL MASTERS"]
    commands += ["DEBUG DIGEST", "RAFT WHY", "SAVE", "SUBSCRIBE c"]
    clients = [rig.connect(node) for node in rig.nodes]
    rig.network.block(rig.names, rig.names)
    for client in clients:
        replies = client.send(*commands)
        assert len(replies) == len(commands)
        assert not [each for each in replies if type(each).__name__ == "Failure"]


def test_subscribers_of_a_follower_get_each_message_once(rig: Rig) -> None:
    follower, publisher = rig.followers[0], rig.connect()
    subscriber = rig.connect(follower)
    subscriber("SUBSCRIBE c")
    publisher("PUBLISH c first")
    assert subscriber.send(wait_us=TIMEOUT_US) == [[b"message", b"c", b"first"]]
    follower.kill()
    rig.isolate(follower)
    follower.boot()
    subscriber = rig.connect(follower)
    subscriber("SUBSCRIBE c")
    rig.network.heal()
    publisher("PUBLISH c second")
    assert subscriber.send(wait_us=3 * TIMEOUT_US) == [[b"message", b"c", b"second"]]


@pytest.mark.parametrize(
    ("setup", "read"),
    [
        (["SET k v PX 100000"], ["GET k"]),
        (["SET k v PX 100000"], ["KEYS *"]),
        (["SET k v PX 100000", "CLIENT PAUSE 1000 WRITE"], ["GET k"]),
        (["HSETEX k PX 100000 FIELDS 1 f v"], ["HGETALL k"]),
        (["HSETEX k PX 100000 FIELDS 1 f v", "CLIENT PAUSE 1000 WRITE"], ["HGET k f"]),
    ],
)
def test_a_slower_clock_brings_back_nothing(rig: Rig, setup: list[str], read: list[str]) -> None:
    client = rig.connect()
    client.send("DEBUG PAUSE-CRON 1", *setup)
    rig.leader.clock.jump(200_000_000)
    assert not client.send(*read)[0]
    rig.leader.kill()
    rig.run(3 * TIMEOUT_US)
    assert rig.connect()("DBSIZE") == 0


def test_eviction_is_the_leaders() -> None:
    rig = Rig(3, "maxmemory 200kb", "maxmemory-policy allkeys-random")
    client = rig.connect()
    for number in range(40):
        assert client(f"SETRANGE k{number} 10000 x") == 10001
    rig.run(TIMEOUT_US)
    assert 0 < client("DBSIZE") < 40
    assert len({node.ask_now("DEBUG", "DIGEST") for node in rig.nodes}) == 1


def test_sentinel_commands_follow_the_leader(rig: Rig) -> None:
    old, follower = rig.leader, rig.followers[0]
    client, subscriber = rig.connect(follower), rig.connect(follower)
    subscriber("SUBSCRIBE +switch-master")
    assert client("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster") == [old.name.encode(), b"6379"]
    assert client("SENTINEL GET-MASTER-ADDR-BY-NAME other") is None
    assert (client("SENTINEL REPLICAS mymaster"), len(client("SENTINEL SENTINELS mymaster"))) == (
        [],
        2,
    )
    old.kill()
    [message] = subscriber.send(wait_us=3 * TIMEOUT_US)
    assert message[2].decode() == f"mymaster {old.name} 6379 {rig.leader.name} 6379"
    assert parse_pairs(client("SENTINEL MASTERS")[0])["flags"] == "master"
    rig.isolate(follower)
    rig.run(3 * TIMEOUT_US)
    assert "s_down" in parse_pairs(rig.connect(follower)("SENTINEL MASTER mymaster"))["flags"]


@pytest.mark.parametrize("command", ["FAILOVER", "FAILOVER TO {} 6379", "SHUTDOWN"])
def test_a_leader_hands_over_at_once(rig: Rig, command: str) -> None:
    old = rig.leader
    target = rig.followers[1]
    client = rig.connect()
    assert client.send("SET a 1", command.format(target.name), wait_us=30_000)[0] == "OK"
    assert rig.leader is not old
    assert rig.leader is target or "TO" not in command
    assert (old.state is ProcessState.DOWN) == (command == "SHUTDOWN")
    assert rig.connect()("GET a") == b"1"


def test_a_transfer_that_fails_lets_the_writes_go_on(rig: Rig) -> None:
    old = rig.leader
    target = rig.followers[0]
    client = rig.connect()
    target.pause()
    client("SET a 1")
    assert client(f"FAILOVER TO {target.name} 6379") == "OK"
    assert client.send("INCR a") == []
    assert client.send(wait_us=TIMEOUT_US) == [2]
    assert rig.leader is old


def test_a_stall_of_all_members_deposes_nobody(rig: Rig) -> None:
    leader, client = rig.leader, rig.connect()
    for node in rig.nodes:
        node.pause()
    rig.run(10 * TIMEOUT_US)
    for node in (leader, *rig.followers):
        node.resume()
        rig.run(5000)
    assert client.send("SET a 1", wait_us=TIMEOUT_US) == ["OK"]


def test_wait_counts_the_followers_that_have_synced(rig: Rig) -> None:
    client = rig.connect()
    assert client.send("SET a 1", "WAIT 2 0", "WAITAOF 1 2 0") == ["OK", 2, [1, 2]]
    rig.followers[0].pause()
    assert client.send("SET a 2", "WAIT 2 10", "WAITAOF 1 1 0") == ["OK", 1, [1, 1]]


@pytest.mark.parametrize("command", ["SAVE", "BGSAVE"])
def test_the_rdb_file_has_only_committed_data(rig: Rig, command: str) -> None:
    old, client = rig.leader, rig.connect()
    client.send("SET a committed", command, wait_us=2 * TIMEOUT_US)
    rig.isolate(old)
    client.send("SET a uncommitted", command, wait_us=4 * TIMEOUT_US)
    saved = load([old.disk.files()["dump.rdb"]], old.engine.config, 16)
    assert saved.dbs[0].data == {b"a": b"committed"}


@pytest.mark.parametrize(
    ("command", "error"),
    [
        ("REPLICAOF NO ONE", "fixed set of members"),
        ("SLAVEOF n2 6379", "fixed set of members"),
        ("PSYNC ? -1", "fixed set of members"),
        ("SYNC", "fixed set of members"),
        ("CONFIG SET appendonly yes", "takes the place of the AOF"),
        ("CONFIG SET min-replicas-to-write 1", "waits for a majority"),
        ("CONFIG SET raft-nodes n1:6379", "immutable"),
        (["EVAL", "redis.set_repl(redis.REPL_NONE)", "0"], "not allowed in a Raft group"),
        (["EVAL", "redis.call('MIGRATE', 'h', 1, 'k', 0, 1)", "0"], "cannot be part of"),
        ("DEBUG POPULATE 1", "outside Raft's log"),
        ("FAILOVER TO n2 6379 FORCE TIMEOUT 1", "cannot be forced"),
        ("RAFT CALL g Recover n2:6379", "has sent RAFT HELLO"),
        ("RAFT HELLO n2:6379 n1:6379 16 n1:6379", "has other raft-nodes"),
    ],
)
def test_refused_commands(rig: Rig, command: str, error: str) -> None:
    assert error in rig.connect()(command)


def test_a_peers_connection_accepts_only_valid_requests(rig: Rig) -> None:
    client = rig.connect(rig.nodes[0])
    members = " ".join(f"{name}:6379" for name in rig.names)
    group_id = rig.leader.service.group_id
    assert "number of databases" in client(f"RAFT HELLO n2:6379 n1:6379 1 {members}")
    assert client(f"RAFT HELLO n2:6379 n1:6379 16 {members}") == "OK"
    assert "only RAFT CALL" in client("SET a 1")
    assert "another group" in client("RAFT CALL other PreVote 9 n2:6379 0 0")
    assert "another sender" in client(f"RAFT CALL {group_id} PreVote 9 n3:6379 0 0")
    for fields in ("Vote 1", "PreVote -1 n2:6379 0 0", "AppendEntries 1 n2:6379 0 0 9 0"):
        assert "invalid Raft request" in client(f"RAFT CALL {group_id} {fields}")


@pytest.mark.parametrize(
    ("directive", "error"),
    [
        ("cluster-enabled yes", "not sharded"),
        ("replicaof n2 6379", "elect their leader"),
        ("appendonly yes", "place of the AOF"),
        ("raft-nodes n1:6379 n2:6379", "1, 3, 5 or 7 members"),
        ("raft-nodes n1:6379 n2:6379 N1:6379", "listed twice"),
        ("raft-nodes n1", "not an address"),
        ("port 7000", "must list this server too, whose port is 7000"),
        ("raft-nodes n7:6379", "n7:6379 is not among its addresses"),
    ],
)
def test_refused_settings(directive: str, error: str) -> None:
    with pytest.raises((FatalConfigError, StartError), match=error):
        Rig(3, directive)


@pytest.mark.parametrize(
    ("change", "error"),
    [
        ("members", "belongs to a group with the raft-nodes n1:6379 n2:6379 n3:6379"),
        ("another member's", "belongs to the member n2:6379"),
        ("plain data", "it has dump.rdb, but no Raft log"),
    ],
)
def test_a_foreign_folder_is_left_untouched(change: str, error: str) -> None:
    rig = Rig()
    node = rig.nodes[0]
    node.kill()
    if change == "members":
        node.files.install(node.path, b"raft-nodes n1:6379\n")
    elif change == "another member's":
        node.disk.create("raft/log").write(rig.nodes[1].disk.files()["raft/log"])
    else:
        node.erase()
        node.disk.create("dump.rdb").write(b"REDIS")
    actions = node.disk.actions
    node.boot()
    assert error in rig.violations[0]
    assert node.disk.actions == actions


def test_the_files_of_an_earlier_group_cannot_take_over() -> None:
    earlier, rig = Group(2), Rig()
    earlier.run(3 * TIMEOUT_US)
    for _ in range(4):
        earlier.leaders()[-1].ask([b"FAILOVER"], lambda reply: None)
        earlier.run(TIMEOUT_US)
    leader, node = rig.leader, rig.followers[0]
    node.kill()
    node.disk.create("raft/log").write(earlier.nodes[node.number - 1].disk.files()["raft/log"])
    node.on_batch = None  # Its log is none of this group's.
    node.boot()
    rig.run(5 * TIMEOUT_US)
    assert rig.leaders() == [leader]
    assert leader.service.raft.current_term == 1
    assert "the files of another group" in rig.why(leader)


def test_a_new_group_waits_for_all_members() -> None:
    group = Group(1)
    group.nodes[2].kill()
    group.run(5 * TIMEOUT_US)
    assert not group.leaders()
    assert "needs all its members, and has not heard n3" in str(
        group.nodes[0].ask_now("RAFT", "WHY")
    )


def test_an_erased_member_does_not_help_to_elect_one_that_lacks_a_write(rig: Rig) -> None:
    leader, (behind, erased) = rig.leader, rig.followers
    behind.kill()
    assert rig.connect()("SET a 1") == "OK"
    for node in (leader, erased):
        node.kill()
    erased.erase()
    for node in (behind, erased):
        node.boot()
    rig.run(10 * TIMEOUT_US)
    assert not rig.leaders()
    assert "2 members with their files, among them a leader, and has 1" in rig.why(erased)
    leader.boot()
    rig.run(5 * TIMEOUT_US)
    assert rig.connect(erased).send("READONLY", "GET a") == ["OK", b"1"]


def test_an_erased_member_of_five_returns_while_another_is_down() -> None:
    rig = Rig(5, "raft-log-max-size 1kb")
    client = rig.connect()
    client.send("SETRANGE a 900000 x", ["SET", "b", "x" * 2000], wait_us=3 * TIMEOUT_US)
    gone, erased, *_ = rig.followers
    for node in (gone, erased):
        node.kill()
    erased.erase()
    erased.boot()
    rig.run(6 * TIMEOUT_US)
    next(each for each in rig.nodes if each not in (gone, erased)).kill()
    rig.run(5 * TIMEOUT_US)
    assert rig.connect()("STRLEN a") == 900001
    assert erased.service.raft.log.snapshot_index
    assert not rig.violations


def test_a_group_of_one_survives_a_full_disk_and_a_power_cut() -> None:
    rig = Rig(1)
    [node], client = rig.nodes, rig.connect()
    assert client.send("SET a 1", "GET a") == ["OK", b"1"]
    node.fill_disk(is_full=True)
    assert (client.send("SET a 2"), client.is_closed) == ([], True)
    assert rig.connect(node).send("READONLY", "GET a") == ["OK", b"1"]
    assert "cannot write its log: No space left" in rig.why(node)
    node.power_off()
    node.fill_disk(is_full=False)
    node.boot()
    assert rig.connect(node)("INCR a") == 2
    assert not rig.violations


def test_an_entry_may_exceed_the_limits_for_clients() -> None:
    rig = Rig(3, "proto-max-bulk-len 1mb", "client-query-buffer-limit 1mb")
    script = "for i = 1, 3 do redis.call('SET', i, string.rep('x', 900000)) end"
    assert rig.connect().send(["EVAL", script, "0"], wait_us=TIMEOUT_US) == [None]


# What must be the same on the next leader


def hand_over(rig: Rig, to: SimRaftNode) -> Connection:
    assert rig.connect()(f"FAILOVER TO {to.name} 6379") == "OK"
    rig.run(TIMEOUT_US)
    assert rig.leader is to
    return rig.connect()


def test_a_ttl_that_overflows_does_not_stop_the_followers(rig: Rig) -> None:
    rig.connect()("SET a 1")
    payload = rig.leader.ask_now("DUMP", "a")
    assert rig.leader.ask_now("RESTORE", "b", str((1 << 63) - 1), payload).startswith("ERR")
    rig.run(TIMEOUT_US)
    assert hand_over(rig, rig.followers[0])("EXISTS a b") == 1


@pytest.mark.parametrize("skipped", [0, 2])
def test_an_effect_that_fails_stops_a_member_unless_it_is_told_to_go_on(skipped: int) -> None:
    rig = Rig(3, f"raft-ignore-errors-until {skipped}")
    rig.leader.service.effects.take(0, encode_command([b"INCRBY", b"a", b"x"]))
    rig.leader.later(lambda: None)
    rig.run(TIMEOUT_US)
    assert bool(rig.violations) != bool(skipped)
    assert skipped or "raft-ignore-errors-until 2" in rig.violations.pop(0)


def test_a_committed_library_has_no_limit_of_time(
    rig: Rig, monkeypatch: pytest.MonkeyPatch
) -> None:
    code = "#!lua name=a\nfor i = 1, 300000 do end redis.register_function('f', function() end)"
    assert rig.leader.ask_now("FUNCTION", "LOAD", code) == b"a"
    monkeypatch.setattr("pyredis.scripting.manager._LOAD_LIMIT_NS", -1)
    rig.run(TIMEOUT_US)
    assert hand_over(rig, rig.followers[0])("FCALL f 0") is None


def test_the_output_of_a_running_script_waits_for_that_scripts_entry(rig: Rig) -> None:
    subscriber, service = rig.connect(), rig.leader.service
    subscriber("SUBSCRIBE news")

    def within_a_script() -> None:
        engine = rig.leader.engine
        engine.ks.unit.commands.append((0, (b"PUBLISH", b"news", b"early")))
        engine.pubsub.publish(b"news", b"early")
        service.flush()
        engine.ks.unit.commands.clear()

    rig.leader.later(within_a_script)
    assert subscriber.send() == []
    rig.connect()("SET a 1")
    assert subscriber.send() == [[b"message", b"news", b"early"]]


def test_deliveries_and_consumers_survive_a_failover(rig: Rig) -> None:
    client = rig.connect()
    client.send("XADD s 1 a b", "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >")
    client("XREADGROUP GROUP g c STREAMS s 0")
    client("XAUTOCLAIM s g idle 999999 0")
    client = hand_over(rig, rig.followers[0])
    assert client("XPENDING s g - + 1")[0][3] == 2
    assert len(client("XINFO CONSUMERS s g")) == 2


def test_sort_does_not_depend_on_the_order_of_a_set(rig: Rig) -> None:
    rig.connect().send("SADD s x 3 1 2", "SREM s x")
    rig.run(TIMEOUT_US)
    follower = rig.followers[0]
    follower.ask_now("BGREWRITEAOF")
    rig.run(3 * TIMEOUT_US)
    follower.kill()
    follower.boot()
    rig.run(TIMEOUT_US)
    _, stored = rig.connect().send("SORT s BY name_* ALPHA STORE all", "LRANGE all 0 -1")
    assert hand_over(rig, follower)("LRANGE all 0 -1") == stored


def test_a_scan_begins_anew_on_the_next_leader(rig: Rig) -> None:
    client = rig.connect()
    client.send(*(f"SET k{number} 1" for number in range(30)))
    cursor, first = client("SCAN 0 COUNT 10")
    assert not set(first) & set(client(f"SCAN {cursor.decode()} COUNT 10")[1])
    client = hand_over(rig, rig.followers[0])
    assert len(client(f"SCAN {cursor.decode()} COUNT 100")[1]) == 30


def test_a_cursor_survives_a_number_of_lua(rig: Rig) -> None:
    client = rig.connect()
    client.send(*(f"SET k{number} 1" for number in range(30)))
    script = """local cursor = redis.call('SCAN', 0, 'COUNT', 10)[1]
        return #redis.call('SCAN', tostring(tonumber(cursor)), 'COUNT', 100)[2]"""
    assert client(["EVAL", script, "0"]) == 20


def test_wait_keeps_its_timeout_across_a_snapshot(rig: Rig) -> None:
    waiter, writer = rig.connect(), rig.connect()
    waiter.send("WAIT 3 150")
    for _ in range(9):
        writer.send("SET a 1", "BGSAVE SCHEDULE")
    assert waiter.send() == [2]


def test_one_message_cannot_use_up_the_terms(rig: Rig) -> None:
    victim, peer = rig.followers
    members = " ".join(f"{name}:6379" for name in rig.names)
    client, sender = rig.connect(victim), f"{peer.name}:6379"
    client(f"RAFT HELLO {sender} {victim.name}:6379 16 {members}")
    calls = (
        ["RAFT", "CALL", "", "PreVote", str(term), sender, "0", "0"] for term in (2**63 - 1, 2**62)
    )
    assert "too few" in client.send(*calls)[0]
    rig.run(6 * TIMEOUT_US)
    assert rig.connect()("SET a 1") == "OK"


def test_followers_do_not_meet_a_key_that_expired_during_a_pause(rig: Rig) -> None:
    client = rig.connect()
    client.send("DEBUG SET-ACTIVE-EXPIRE 0", "SADD s 1", "SET k v PX 5")
    client.send("MULTI", "CLIENT PAUSE 10 WRITE", "SUNIONSTORE d k s", "EXEC", wait_us=TIMEOUT_US)
    assert hand_over(rig, rig.followers[0])("SMEMBERS d") == [b"1"]


def test_what_a_script_writes_after_its_leader_has_stepped_down_is_taken_back(rig: Rig) -> None:
    old = rig.leader

    def within_a_script() -> None:
        old.engine.ks.unit.depth += 1
        old.service.machine.step_down(StepDown.DISK_FAILED)
        old.service.finish_step()
        old.engine.ks.dbs[0].put(b"ghost", b"1")
        old.engine.ks.dirty += 1
        old.engine.ks.unit.depth -= 1

    old.later(within_a_script)
    rig.run(5 * TIMEOUT_US)
    assert rig.connect(old).send("READONLY", "GET ghost") == ["OK", None]


def test_a_save_waits_until_the_log_has_been_applied(
    rig: Rig, monkeypatch: pytest.MonkeyPatch
) -> None:
    client, follower = rig.connect(), rig.followers[0]
    saver = rig.connect(follower)
    with monkeypatch.context() as patch:
        patch.setattr(follower.service.dataset, "advance", lambda index: None)
        patch.setattr(follower.service, "deadline", follower.service.machine.deadline)
        client.send("SET a 1", wait_us=TIMEOUT_US // 2)
        assert saver.send("SAVE") == []
    assert saver.send(wait_us=TIMEOUT_US // 2) == ["OK"]


def test_a_former_leader_delivers_the_messages_of_its_successor(rig: Rig) -> None:
    old, client = rig.leader, rig.connect()
    rig.isolate(old)
    for _ in range(5):
        client.send("SET a 1")
    rig.run(5 * TIMEOUT_US)
    rig.network.release(rig.names, rig.names)
    rig.run(3 * TIMEOUT_US)
    subscriber = rig.connect(old)
    subscriber("SUBSCRIBE news")
    rig.connect()("PUBLISH news 1")
    assert subscriber.send(wait_us=TIMEOUT_US // 2) == [[b"message", b"news", b"1"]]


def test_a_count_on_a_follower_leaves_its_bytes_alone(rig: Rig) -> None:
    rig.connect().send("PFADD h a", wait_us=TIMEOUT_US)
    _, before, _, after = rig.connect(rig.followers[0]).send(
        "READONLY", "GET h", "PFCOUNT h", "GET h"
    )
    assert before == after


def test_the_log_cannot_get_an_alias() -> None:
    command_table([("CONFIG", "settings"), ("FLUSHALL", "")])
    with pytest.raises(StartError, match="can only be disabled"):
        command_table([("DEL", "erase")])
