"""The copy that an atomic slot migration leaves over is deleted, and no other key."""

from itertools import count

import pytest

from tests.cluster.migration_group import FIRST, LAST, STAYS, Node, Shards, cluster_info, key
from tests.support.cluster_node import record_stream

# Deleting


def test_an_old_copy_on_the_target_is_deleted_before_the_import(replicated: Shards) -> None:
    shards = replicated
    shards.target("CLUSTER", "SETSLOT", FIRST, "IMPORTING", shards.source.id)
    shards.target.client.pipeline("ASKING", f"SET {key('old').decode()} 1")
    shards.target("CLUSTER", "SETSLOT", FIRST, "STABLE")
    names = shards.fill()
    shards.begin()
    assert shards.target_replica("DBSIZE") == 0
    shards.release()
    assert shards.target.stored == shards.target_replica.stored == names


def test_trimming_invalidates_but_publishes_no_event(shards: Shards) -> None:
    shards.fill()
    shards.source("CONFIG", "SET", "notify-keyspace-events", "KEA")
    subscriber, reader = shards.source.connect(), shards.source.connect()
    subscriber("PSUBSCRIBE", "*")
    reader.pipeline("HELLO 3", "CLIENT TRACKING ON", f"WATCH {key(0).decode()}")
    reader("GET", key(0))
    shards.move()
    assert (subscriber.replies(), reader.replies()) == ([], [[b"invalidate", [key(0)]]])
    assert reader.pipeline("MULTI", "EXEC") == [b"OK", None]


def stop_trimming_halfway(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    """Have a node delete one page of keys, and leave the rest until something forces it."""
    trimmer = node.service.migrations.trimmer

    def run_slice() -> None:
        while not trimmer.job_trimmed and trimmer._step():
            pass

    monkeypatch.setattr(trimmer, "_run_slice", run_slice)
    monkeypatch.setattr(trimmer, "_deadline", lambda: None)


def test_a_snapshot_has_no_key_that_is_being_trimmed(
    replicated: Shards, monkeypatch: pytest.MonkeyPatch
) -> None:
    replicated.fill(300)
    stop_trimming_halfway(replicated.source, monkeypatch)
    replicated.move()
    assert (len(replicated.source.stored), replicated.source("DBSIZE")) == (44, 0)
    refusal = replicated.source("CLUSTER", "SETSLOT", FIRST, "IMPORTING", replicated.target.id)
    assert refusal.startswith(b"ERR There is a pending trim job for slot 100")
    replicated.source_replica.replace()
    assert not replicated.source_replica.stored


def test_a_replica_finishes_trimming_before_the_slots_are_written_again(
    replicated: Shards, monkeypatch: pytest.MonkeyPatch
) -> None:
    names = replicated.fill(300)
    replica = replicated.source_replica
    stop_trimming_halfway(replica, monkeypatch)
    replicated.move()
    replicated.source("SET", STAYS, 1)
    assert (len(replica.stored), replica("DBSIZE")) == (45, 1)
    replicated.target("DEL", key(0))
    replicated.deaf.add(replica)
    replicated.source("CLUSTER", "MIGRATION", "IMPORT", FIRST, LAST)
    replica.batch(replica.service.migrations.trimmer.finish)  # as its next time slices would
    assert replica.stored == replicated.source.stored == names - {key(0)} | {STAYS}


def test_an_import_waits_until_the_old_keys_of_its_slots_are_gone(
    shards: Shards, monkeypatch: pytest.MonkeyPatch
) -> None:
    names = shards.fill(300)
    stop_trimming_halfway(shards.source, monkeypatch)
    shards.move()
    shards.source("CLUSTER", "MIGRATION", "IMPORT", FIRST, LAST)
    shards.source.batch(shards.source.service.migrations.trimmer.finish)
    shards.wait(200)
    assert (shards.source.state, shards.source.stored) == ("completed", names)


def test_slots_that_are_assigned_again_are_trimmed_first(
    shards: Shards, monkeypatch: pytest.MonkeyPatch
) -> None:
    shards.fill(300)
    stop_trimming_halfway(shards.source, monkeypatch)
    shards.move()
    shards.deaf |= {shards.source, shards.target}
    shards.source("CLUSTER", "DELSLOTSRANGE", FIRST, LAST)
    shards.source("CLUSTER", "ADDSLOTSRANGE", FIRST, LAST)
    assert not shards.source.stored


def test_an_idle_node_trims_a_page_at_a_time(shards: Shards) -> None:
    node = shards.source
    shards.fill(300)
    shards.deaf.add(node)
    shards.move()
    node.engine.budget.clock_ns = count(step=10**9).__next__  # Each page uses up a batch's share.
    node.batch(lambda: node.hear(shards.target))
    sizes = [len(node.stored)]
    while node.engine.deadline_ms() == node.engine.monotonic_ms:
        node.batch()
        sizes.append(len(node.stored))
    assert sizes == [300, 300, 44, 0, 0]  # It first looks for the keys, in two pages as well.


def test_news_from_the_cluster_does_not_restart_the_trimming_of_a_replica(
    replicated: Shards, monkeypatch: pytest.MonkeyPatch
) -> None:
    replica = replicated.source_replica
    replicated.fill(300)
    stop_trimming_halfway(replica, monkeypatch)
    replicated.move()
    replicated.source("CLUSTER", "BUMPEPOCH")
    assert cluster_info(replica, "active_trim_running") == 1
    assert cluster_info(replica, "stats_active_trim_cancelled") == 0


def test_a_flush_ends_the_trimming(shards: Shards, monkeypatch: pytest.MonkeyPatch) -> None:
    shards.fill(300)
    stop_trimming_halfway(shards.source, monkeypatch)
    shards.move()
    shards.source("FLUSHALL")
    assert shards.source("CLUSTER", "SETSLOT", FIRST, "IMPORTING", shards.target.id) == b"OK"


def test_trimming_does_not_split_a_transaction(
    shards: Shards, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = shards.source
    shards.fill()
    monkeypatch.setattr(node.service.migrations.trimmer, "_run_slice", lambda: None)
    monkeypatch.setattr(node.service.migrations.trimmer, "_deadline", lambda: None)
    shards.move()
    shards.deaf |= {shards.source, shards.target}
    written, write = record_stream(node.node), f"INCR {STAYS.decode()}"
    assign = f"CLUSTER DELSLOTS {FIRST}", f"CLUSTER ADDSLOTS {FIRST}"
    node.client.pipeline("MULTI", write, *assign, write, "EXEC")
    names = [word for word in b"".join(written).split() if word in (b"INCR", b"EXEC")]
    assert (node.stored, names) == ({STAYS}, [b"INCR", b"INCR", b"EXEC"])


def test_trimslots_forms_no_transaction_with_a_write_that_has_waited(shards: Shards) -> None:
    shards.fill()
    shards.reach_stream_eof()
    shards.source.connect().send("SET", STAYS, 1)
    written = record_stream(shards.source.node)
    shards.main.room = None
    shards.settle()
    words = b"".join(written).split()
    assert {b"TRIMSLOTS", b"SET", b"EXEC"}.intersection(words) == {b"TRIMSLOTS", b"SET"}


def test_an_operator_can_trim_a_slot_that_is_not_in_use(shards: Shards) -> None:
    import_one_key(shards.target, 7)
    shards.target("CLUSTER", "SETSLOT", 7, "STABLE")
    assert shards.target("TRIMSLOTS", "RANGES", 1, 7, 7) == b"OK"
    assert not shards.target.stored
    shards.fill()
    shards.begin()
    assert shards.target("TRIMSLOTS", "RANGES", 1, 7, 7) == b"OK"
    assert shards.target("CLUSTER", "SETSLOT", 7, "STABLE") == b"OK"


# Which keys are only a copy


def import_one_key(node: Node, slot: int = FIRST) -> bytes:
    """Begin to move a slot to ``node`` key by key. Return a key that only this node has."""
    name, owner = key("only", slot), node.service.cluster.table.owners[slot]
    assert owner is not None
    assert node("CLUSTER", "SETSLOT", slot, "IMPORTING", owner.id) == b"OK"
    assert node.client.pipeline("ASKING", f"SET {name.decode()} 1") == [b"OK", b"OK"]
    return name


@pytest.mark.parametrize("is_moved_too", [False, True])
def test_the_keys_of_a_slot_that_is_lost_in_another_way_are_deleted_too(
    shards: Shards, is_moved_too: bool
) -> None:
    shards.source("SET", STAYS, 1)
    shards.deaf.add(shards.source)
    if is_moved_too:
        shards.fill()
        shards.move()
    shards.target("CLUSTER", "SETSLOT", 5000, "NODE", shards.target.id)
    shards.target("CLUSTER", "BUMPEPOCH")
    shards.deaf.clear()
    shards.settle()
    assert not shards.source.stored


def test_a_replica_that_does_not_know_trimslots_is_sent_each_deletion(replicated: Shards) -> None:
    replicated.fill()
    replicated.begin()
    replica = replicated.source.service.cluster.nodes[replicated.source_replica.id]
    replica.header = replicated.source_replica.service.cluster.header()  # as from Redis 7.0
    replicated.release()
    assert not replicated.source_replica.stored
    assert (
        b"TRIMSLOTS" not in replicated.wire(replicated.source_replica, replicated.source).sent_down
    )


def test_a_flush_does_not_let_an_older_file_revive_the_moved_keys() -> None:
    shards = Shards(ha_extensions="all")
    shards.fill()
    shards.source("SAVE")
    shards.move()
    shards.source("FLUSHALL")
    shards.wait(100)
    shards.source.kill()
    shards.source.boot()
    assert not shards.source.stored


def test_a_source_keeps_the_keys_of_slots_that_nobody_has_claimed(shards: Shards) -> None:
    names = shards.fill()
    shards.begin()
    shards.source("CLUSTER", "DELSLOTS", FIRST)
    assert shards.source.state == "canceled"
    shards.source.restart()
    assert shards.source.stored == names


def test_a_full_sync_does_not_hide_the_slots_of_a_task_that_has_ended(replicated: Shards) -> None:
    replicated.fill()
    replicated.move()
    name = import_one_key(replicated.source)
    replicated.source_replica.replace()
    assert replicated.source_replica("KEYS", "*") == [name]
    snapshot = replicated.wire(replicated.source_replica, replicated.source).sent_down
    assert b"cluster-asm-task" not in snapshot


def test_a_replica_learns_after_a_pause_that_it_has_canceled_the_import(replicated: Shards) -> None:
    """No key has arrived, so no TRIMSLOTS tells it."""
    replicated.source.children.room = 0
    replicated.move()
    replicated.target("CLIENT", "PAUSE", 100, "WRITE")
    replicated.wait(200)
    name = import_one_key(replicated.target)
    assert replicated.target_replica("KEYS", "*") == [name]


def test_a_demoted_target_hides_no_slot_of_which_it_has_no_copy(replicated: Shards) -> None:
    replicated.source.children.room = 0
    replicated.move()
    replicated.target_replica("CLUSTER", "FAILOVER", "TAKEOVER")
    replicated.wait_for_links()
    assert replicated.target_replica.info("stats")["sync_full"] == "0"
    name = import_one_key(replicated.target_replica)
    assert replicated.target("KEYS", "*") == [name]


def test_a_demoted_target_leaves_the_trimming_to_its_new_primary(replicated: Shards) -> None:
    old, new = replicated.target, replicated.target_replica
    replicated.fill()
    replicated.begin()
    for node in (old, new):
        node("CLIENT", "PAUSE", 5000, "WRITE")
    new("CLUSTER", "FAILOVER", "TAKEOVER")
    old("CLIENT", "UNPAUSE")
    replicated.wait_for_links()
    assert old.stored == new.stored != set()
    new("CLIENT", "UNPAUSE")
    assert old.stored == new.stored == set()
