"""A replica applies what its primary sends while it moves whole slots.

The commands are as Redis 8.8 sends them. ``tests/compat/test_slot_migration.py`` runs it for real.
"""

from unittest import mock

import pytest

from pyredis.cluster import configuration
from pyredis.cluster.model.slots import ALL, slot_of
from pyredis.cluster.rules import roles
from pyredis.protocol.resp import encode_command
from tests.support import EngineClient
from tests.support.cluster_node import add_known_node, make_node, record_stream

SLOT = slot_of(b"b")


class Replica:
    """A replica with the keys ``a`` and ``b``, whose shard owns all slots but that of ``b``."""

    def __init__(self) -> None:
        self.node, clock = make_node()
        self.cluster = self.node.service.cluster
        self.old, self.other = (add_known_node(self.node, letter) for letter in "ab")
        self.cluster.assign(ALL, self.old)
        self.cluster.assign(1 << SLOT, self.other)
        self.node.service.start()
        roles.become_replica(self.cluster, self.old)
        self.node.service.finish()
        self.client, self.stream = EngineClient(self.node, clock), EngineClient(self.node, clock)
        session = self.stream.session
        session.from_primary = session.must_obey = True
        session.user = None
        self.node.engine.refresh(session)
        self.stream("SET", "a", 1)
        self.stream("SET", "b", 1)

    @property
    def keys(self) -> bytes:
        return b"".join(sorted(self.node.engine.ks.dbs[0].data))

    def report(self, progress: str) -> None:
        """Send the state of a task, such as ``import:connecting``, for the slot of ``b``."""
        assert self.stream("CLUSTER", "SYNCSLOTS", "CONF", "ASM-TASK", task(progress)) == b"OK"

    def promote(self) -> None:
        assert self.client("CLUSTER", "FAILOVER", "TAKEOVER") == b"OK"
        assert self.node.engine.role == "master"


def task(progress: str) -> bytes:
    return f"{'1' * 40}:{'2' * 40}:{'3' * 40}:{progress}:7-9 {SLOT}-{SLOT}".encode()


@pytest.mark.parametrize(
    ("first", "last", "left"),
    [(SLOT, SLOT, b"a"), (6, SLOT - 1, b"ab"), (SLOT + 1, 16383, b"b"), (6, 16383, b"")],
)
def test_trimslots_deletes_exactly_its_ranges(first: int, last: int, left: bytes) -> None:
    replica = Replica()
    assert replica.stream("TRIMSLOTS", "RANGES", 2, first, last, 0, 5) == b"OK"
    assert replica.keys == left


def test_trimslots_reaches_the_append_only_file_and_can_be_loaded_from_it() -> None:
    replica, words = Replica(), (b"TRIMSLOTS", b"RANGES", b"1", b"0", b"%d" % SLOT)
    written = record_stream(replica.node, "aof")
    replica.stream(*words)
    assert b"".join(written) == encode_command(words)
    replica.stream("SET", "b", 1)
    replica.report("import:connecting")
    replica.stream.session.from_primary = False  # as the loader of the file
    replica.node.engine.loading = True
    assert (replica.stream(*words), replica.keys) == (b"OK", b"a")
    assert replica.cluster.transit_slots >> SLOT & 1, "an old TRIMSLOTS ends no later import"


@pytest.mark.parametrize(
    "words",
    [
        "TRIMSLOTS RANGES 0",
        "TRIMSLOTS RANGES 2 0 16383",
        "TRIMSLOTS SLOTS 1 0 16383",
        "TRIMSLOTS RANGES 2 0 16383 5 4",
        "TRIMSLOTS RANGES 1 0 16384",
        "CLUSTER SYNCSLOTS CONF ASM-TASK import:0-5",
    ],
)
def test_a_malformed_command_of_the_primary_fails_and_deletes_nothing(words: str) -> None:
    replica = Replica()
    assert replica.stream(*words.split()).startswith(b"ERR")
    assert (replica.keys, replica.cluster.transit_slots) == (b"ab", 0)


@pytest.mark.parametrize("words", ["SYNC {} 1 1", "RDBCHANNEL {}", "ACK wait-stream-eof 0"])
def test_a_primary_cannot_send_the_requests_of_a_target(words: str) -> None:
    reply = Replica().stream("CLUSTER", "SYNCSLOTS", *words.format("1" * 40).split())
    assert reply == b"ERR syntax error"


def test_hints_of_redis_and_the_setslot_of_valkey_are_skipped() -> None:
    replica = Replica()
    assert replica.stream("CLUSTER", "SYNCSLOTS", "CONF", "SLOT-INFO", f"{SLOT}:2:0") == b"OK"
    assert replica.stream("CLUSTER", "SYNCSLOTS", "CONF", "SNAPSHOT-INFO", 2, "NEW", 1) == b"OK"
    assert replica.stream("CLUSTER", "SETSLOT", 1, "MIGRATING", "b" * 40) == b"OK"
    assert not replica.cluster.migrating


@pytest.mark.parametrize(
    ("reports", "left"),
    [
        ("", b"ab"),  # imported key by key, and so the only copy
        ("import:connecting", b"a"),
        ("import:connecting import:failed", b"a"),
        ("import:connecting import:completed", b"ab"),  # the bus has yet to report the claim
        ("migrate:wait-rdbchannel", b"a"),
        ("migrate:wait-rdbchannel migrate:completed", b"a"),
        ("migrate:wait-rdbchannel migrate:failed", b"ab"),
    ],
)
def test_a_promoted_replica_deletes_what_its_primary_had_yet_to_trim(
    reports: str, left: bytes
) -> None:
    replica = Replica()
    for progress in reports.split():
        replica.report(progress)
    assert replica.keys == b"ab"
    written = record_stream(replica.node)
    replica.promote()
    assert (replica.keys, replica.node.engine.ks.hidden_slots) == (left, 0)
    assert (b"TRIMSLOTS" in b"".join(written)) == (left == b"a")


def test_a_promoted_replica_keeps_the_slots_that_have_not_left() -> None:
    replica = Replica()
    replica.cluster.assign(1 << SLOT, replica.old)
    replica.report("migrate:wait-rdbchannel")
    replica.promote()
    assert replica.keys == b"ab"


@pytest.mark.parametrize("was_empty", [False, True])
def test_a_failed_import_does_not_cost_the_keys_of_a_later_resharding(was_empty: bool) -> None:
    replica = Replica()
    replica.report("import:connecting")
    if was_empty:
        replica.stream("DEL", "b")
    replica.report("import:failed")
    if not was_empty:
        replica.stream("TRIMSLOTS", "RANGES", 1, SLOT, SLOT)
    replica.stream("SET", "b", 2)
    replica.promote()
    assert replica.keys == b"ab"


@pytest.mark.parametrize(
    ("field", "left"), [(task("import:wait-stream-eof"), b"a"), (b"", b"ab"), (b"?", b"ab")]
)
@pytest.mark.parametrize("was_importing", [False, True])
def test_a_snapshot_replaces_the_task(field: bytes, left: bytes, was_importing: bool) -> None:
    replica = Replica()
    if was_importing:
        replica.report("import:connecting")
    replica.node.replication.hooks.on_snapshot({b"cluster-asm-task": field})
    replica.promote()
    assert replica.keys == left


def test_a_snapshot_ends_the_trimming_of_the_data_that_it_replaces() -> None:
    replica = Replica()
    engine = replica.node.engine
    engine.feed(replica.stream.session, b"TRIMSLOTS RANGES 1 %d %d\r\n" % (SLOT, SLOT))
    replica.node.replication.hooks.on_snapshot({})  # No batch has ended, so no key is deleted yet.
    engine.end_batch()
    assert replica.keys == b"ab"


def test_the_keys_of_a_snapshot_are_hidden_at_once() -> None:
    replica = Replica()
    replica.node.replication.hooks.on_snapshot({b"cluster-asm-task": task("import:connecting")})
    assert replica.client("KEYS", "*") == [b"a"]


@pytest.mark.parametrize(("is_loading", "visible"), [(False, [b"b"]), (True, [])])
def test_a_flush_ends_the_import_unless_it_is_an_old_one_from_the_file(
    is_loading: bool, visible: list[bytes]
) -> None:
    replica = Replica()
    replica.report("import:connecting")
    replica.node.engine.loading = is_loading
    replica.stream("FLUSHALL")
    replica.node.engine.loading = False
    replica.stream("SET", "b", 1)
    assert replica.client("KEYS", "*") == visible


def test_slots_that_the_primary_has_trimmed_are_not_its_own_after_a_restart() -> None:
    replica, restarted = Replica(), make_node()[0].service.cluster
    replica.node.flush()
    replica.stream("TRIMSLOTS", "RANGES", 1, 7, 7)
    replica.node.flush()
    configuration.read(restarted, replica.node.service.shell.text)  # type: ignore[attr-defined]
    assert restarted.myself.shard.slots == ALL & ~(1 << SLOT | 1 << 7)


def test_an_unfinished_import_is_remembered_across_a_restart() -> None:
    replica, restarted = Replica(), make_node()[0].service.cluster
    replica.node.flush()
    replica.report("import:connecting")
    replica.node.flush()
    configuration.read(restarted, replica.node.service.shell.text)  # type: ignore[attr-defined]
    assert restarted.transit_slots == 0b111 << 7 | 1 << SLOT


def test_a_new_primary_leaves_only_the_foreign_keys_in_transit() -> None:
    replica = Replica()
    replica.report("import:connecting")
    roles.become_replica(replica.cluster, add_known_node(replica.node, "c"))
    assert replica.cluster.transit_slots == 1 << SLOT | 1 << slot_of(b"a")
    roles.become_replica(replica.cluster, replica.other)
    assert replica.cluster.transit_slots == 1 << slot_of(b"a")


def test_only_a_change_of_the_slots_in_transit_is_saved() -> None:
    replica = Replica()
    with mock.patch.object(type(replica.cluster), "save") as save:
        replica.report("import:connecting")
        replica.report("import:connecting")
    save.assert_called_once_with(is_urgent=True)
