"""Each condition of exporting, importing, copying and trimming slots, tested alone."""

from __future__ import annotations

import re
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any

import pytest

from pyredis.base.interfaces.machine import (
    Address,
    Close,
    Connect,
    Connected,
    Lost,
    Received,
    Send,
    Tick,
)
from pyredis.cluster.model.events import SlotMigrationAborted, SlotMigrationStarted
from pyredis.cluster.model.slots import ALL, slot_of, tag_of
from pyredis.cluster.server.migration import exporting, wire
from pyredis.cluster.server.migration.copying import Copy
from pyredis.cluster.server.migration.exporting import (
    End,
    PauseSlots,
    Promise,
    Reclaim,
    ResumeWrites,
    SendToTarget,
)
from pyredis.cluster.server.migration.importing import Abandon, Claim, Expect, Importer
from pyredis.cluster.server.migration.tasks import IMPORT, MIGRATE, State, Task
from pyredis.cluster.server.migration.trimming import MARK, Trimmer
from pyredis.config.config import Config
from pyredis.protocol.resp import encode_command
from tests.support import new_client

SLOTS = 0b11
PAUSE_MS = Config().cluster_slot_migration_write_pause_timeout
READY = exporting.Progress(
    is_snapshot_sent=True, is_complete=True, sent_bytes=100, majority_epoch=9
)


def kinds(outcomes: Sequence[object]) -> list[type]:
    return [type(each) for each in outcomes]


# The source


def export(
    until: str = "", may_reclaim: bool = True, **options: int
) -> tuple[exporting.Exporter, Task]:
    """Start the source's side of a slot migration at time 0 in epoch 5; return it and its task.

    With ``until``, advance it until writes are paused ("held") or the source has agreed to hand
    over the slots ("promised").
    """
    config, task = Config(), Task("t", SLOTS, "s", "d", MIGRATE, 0)
    for name, value in options.items():
        setattr(config, f"cluster_slot_migration_{name}", value)
    source = exporting.Exporter(config, lambda: 5, lambda *_: may_reclaim)
    source.begin(0, 0, task)
    source.acknowledge(0, 100, 7, 1)
    if until:
        source.advance(0, READY._replace(is_complete=until == "promised"))
    return source, task


@pytest.mark.parametrize(
    "obstacle",
    [{"is_snapshot_sent": False}, {"may_hand_off": False}, {"sent_bytes": 1 << 30}, {}],
    ids=str,
)
def test_writes_are_paused_only_when_the_target_is_ready(obstacle: Any) -> None:
    source, _ = export()
    assert source.advance(0, READY._replace(may_hand_off=False)) == [SendToTarget(wire.SNAPSHOT)]
    source.acknowledge(0, 100, 7, 1 if obstacle else 0)  # 0: no replica of the target is online
    assert source.advance(0, READY._replace(**obstacle)) == []
    source.acknowledge(0, 100, 7, 1)
    assert source.advance(0, READY)[0] == PauseSlots(9)


def test_the_source_waits_a_second_for_a_very_small_lag() -> None:
    source, task = export()
    behind = READY._replace(sent_bytes=101 + exporting.NEAR_BYTES)
    source.advance(0, behind._replace(is_snapshot_sent=False))
    assert task.state is State.SEND_BULK_AND_STREAM
    assert [PauseSlots in kinds(source.advance(ms, behind)) for ms in (0, 999, 1000)] == [0, 0, 1]


@pytest.mark.parametrize(
    "obstacle", [{"is_complete": False}, {"may_hand_off": False}, {"majority_epoch": 8}], ids=str
)
def test_the_slots_are_promised_only_when_that_is_safe(obstacle: Any) -> None:
    source, _ = export("held")
    assert source.advance(0, READY._replace(**obstacle)) == []
    assert source.advance(1000, READY) == [
        Promise(),
        SendToTarget(wire.eof(8, 1, (PAUSE_MS - 1000) // 2)),
    ]


def test_nothing_is_promised_in_the_second_half_of_the_pause() -> None:
    source, task = export("held")
    assert kinds(source.advance(PAUSE_MS // 2 + 1, READY)) == [
        ResumeWrites,
        SendToTarget,
        End,
        SlotMigrationAborted,
    ]
    assert task.state is State.FAILED


@pytest.mark.parametrize(("end_ms", "error"), [(3000, "drain timeout"), (60_000, "Connection")])
def test_a_slow_or_silent_target_is_pinged_and_then_times_out(end_ms: int, error: str) -> None:
    source, _ = export(sync_buffer_drain_timeout=3000 if "drain" in error else 1 << 30)
    behind = READY._replace(sent_bytes=1 << 30)
    source.advance(0, behind)
    assert source.deadline() == 1000
    assert source.advance(end_ms - 1, behind) == [SendToTarget(wire.PING)]
    outcomes = source.advance(end_ms, behind)
    assert kinds(outcomes) == [SendToTarget, End, SlotMigrationAborted]
    assert error in str(outcomes[0])


@pytest.mark.parametrize("may_reclaim", [False, True])
def test_promised_slots_are_taken_back_only_late_and_with_proof(may_reclaim: bool) -> None:
    source, _ = export("promised", may_reclaim)
    assert source.deadline() == PAUSE_MS
    assert (
        source.on_link_lost(1) == source.cancel(1, "") == source.advance(PAUSE_MS - 1, READY) == []
    )
    expected = [Reclaim, ResumeWrites, End, SlotMigrationAborted] if may_reclaim else []
    assert kinds(source.advance(PAUSE_MS, READY)) == expected
    assert source.deadline() == (None if may_reclaim else PAUSE_MS + 1000)


@pytest.mark.parametrize(
    ("until", "event", "state"),
    [
        ("promised", ("on_new_owner", "d"), State.COMPLETED),
        ("promised", ("on_new_owner", "other"), State.CANCELED),
        ("promised", ("on_giveup",), State.FAILED),
        ("promised", ("abort", "why"), State.CANCELED),
        ("held", ("on_new_owner", "d"), State.CANCELED),
        ("held", ("on_link_lost",), State.FAILED),
        ("held", ("cancel", "why"), State.CANCELED),
    ],
)
def test_every_end_resumes_writes_once(until: str, event: tuple[str, ...], state: State) -> None:
    source, task = export(until)
    method = getattr(source, event[0])
    assert (method(1, *event[1:])[0], task.state) == (ResumeWrites(), state)
    assert method(2, *event[1:]) == source.advance(2, READY) == []


def test_a_restarted_source_waits_for_the_claim_again() -> None:
    source, task = exporting.Exporter(Config(), int, max), Task("t", SLOTS, "s", "d", MIGRATE, 0)
    assert (source.resume(0, 0, task)[0], task.state) == (PauseSlots(None), State.HANDOFF)
    assert source.cancel(1, "") == []


# The target

REPLIES = [b"+OK\r\n", wire.SNAPSHOT, wire.eof(8, 0, 2000)]


def importer(replies: int, **facts: object) -> tuple[Importer, Task, dict[str, Any]]:
    """Start the target's side of a slot migration, and feed it the first ``replies`` of
    ``REPLIES``.

    Return the state machine, its task, and a dict of server state that the test can change.
    """
    known = {"wall_ms": 0, "silence_max_ms": 3000, "login": (), "is_replicated": True}
    known |= {"largest_epoch": 5, "used_epoch": 5, "is_copied": True, **facts}
    server: Any = SimpleNamespace(**{name: lambda name=name: known[name] for name in known})
    target, task = Importer(server), Task("t", SLOTS, "s", "d", IMPORT, 0)
    target.begin(0, task, "host", 1, False)
    target.step(0, Connected(1, Address("", "")))
    target.step(0, Received(1, b"".join(REPLIES[:replies])))
    return target, task, known


def test_slots_are_claimed_once_a_replica_has_their_keys() -> None:
    target, task, facts = importer(3, is_copied=False)
    assert target.advance(1999) == []
    facts["is_copied"] = True
    assert target.advance(1999)[:2] == [Claim(SLOTS, 8), Close(1)]
    assert task.state is State.COMPLETED
    assert target.advance(1999) == target.fail("") == target.cancel("") == []
    assert (target.step(1999, Tick()), target.deadline()) == ([], None)


@pytest.mark.parametrize(("now_ms", "used_epoch"), [(2000, 5), (0, 8)], ids=["late", "used"])
def test_the_target_aborts_when_its_lease_has_expired(now_ms: int, used_epoch: int) -> None:
    target, _, _ = importer(3, used_epoch=used_epoch)
    assert target.advance(now_ms)[:3] == [Send(1, wire.request("GIVEUP")), Abandon(SLOTS), Close(1)]


@pytest.mark.parametrize("replies", [0, 1, 2])
@pytest.mark.parametrize("end", ["lost", "silent", "fail", "cancel", "-ERR", "+WHAT", "+", "$x"])
def test_a_failed_import_discards_the_received_keys(replies: int, end: str) -> None:
    target, task, _ = importer(replies)
    assert target.step(2999, Tick()) == target.step(0, Lost(0)) == []
    if end in ("fail", "cancel"):
        outcomes = getattr(target, end)("why")
    else:
        line = Received(1, f"{end}\r\n+OK\r\n".encode())
        outcomes = target.step(3000, {"lost": Lost(1), "silent": Tick()}.get(end, line))  # type: ignore[arg-type]
    assert kinds(outcomes) == [Abandon] * bool(replies) + [Close, SlotMigrationAborted]
    assert task.state is (State.CANCELED if end == "cancel" else State.FAILED)


def test_progress_is_acknowledged_after_data_and_once_a_second() -> None:
    target, _, facts = importer(0, login=(b"user", b"secret"))
    assert target.step(0, Received(1, REPLIES[0] + wire.PING)) == target.advance(0) == []
    assert kinds(target.step(0, Received(1, REPLIES[0]))) == [Expect, SlotMigrationStarted]
    target.step(5, Received(1, wire.chunk(b"abc")))
    assert target.advance(5) == [Send(1, wire.request("ACK", 3, 5, 5))]
    assert (target.advance(1004), target.deadline()) == ([], 1005)
    facts["is_replicated"] = False
    assert target.advance(1005) == [Send(1, wire.request("ACK", 3, 5, 0))]


def test_a_failed_import_names_the_reason_of_its_lost_connection() -> None:
    target, _, _ = importer(0)
    assert "Connection lost: reset" in str(target.step(0, Lost(1, "reset"))[-1])


# Copying and trimming


@pytest.mark.parametrize("value", [b"plain", b"a\r\nb", b"\r\n" * 9, bytes(70_000)], ids=len)
def test_a_forwarded_command_arrives_unchanged(value: bytes) -> None:
    sent: list[bytes] = []
    copy = Copy(new_client().engine, ALL, sent.append)
    command = encode_command((b"SET", b"key", value))
    copy.take(0, encode_command((b"UNKNOWN", b"key")) + command * 2)
    assert (sent, copy.is_flushed) == ([wire.chunk(command * 2)], False)
    copy.take(0, encode_command((b"FLUSHALL",)) + encode_command((b"MSET", b"key", b"1")))
    assert copy.is_flushed


def test_a_replica_hides_the_slots_of_its_primarys_mark_and_deletes_nothing() -> None:
    client = new_client()
    client("SET", "b", "1")
    trimmer, db, slot = Trimmer(client.engine), client.engine.ks.dbs[0], slot_of(b"b")
    mark, value = b"{%b}%b" % (tag_of(slot), MARK), b"%d" % slot
    assert not any((trimmer.mirror(b"b", value), trimmer.mirror(mark, None)))
    assert trimmer.mirror(mark, value)
    assert not trimmer.mirror(mark, b"no slots")
    assert (client("KEYS", "*"), db.data[mark]) == ([], value)
    assert trimmer.mirror(mark, None)
    assert (client("KEYS", "*"), list(db.data)) == ([b"b"], [b"b"])
    assert not trimmer.mirror(mark, None)


def test_each_trimmed_key_reaches_replicas_between_the_mark_and_its_removal() -> None:
    client, stream = new_client(), []
    client("SET", "b", "1")
    feed: Any = SimpleNamespace(kind="replicas", take=lambda _, data, head=b"": stream.append(data))
    client.engine.feeds.append(feed)
    client.engine.update_observers()
    trimmer = Trimmer(client.engine)
    trimmer.drop(1 << slot_of(b"b"))
    trimmer.step()
    client("PING")
    assert re.findall(rb"\n([A-Z]+)\r", b"".join(stream)) == [b"GETSET", b"UNLINK", b"GETDEL"]


def test_old_keys_of_an_arriving_slot_are_deleted_and_new_ones_hidden() -> None:
    client = new_client()
    client("MSET", "b", "1", "c", "1")
    trimmer, db, slots = Trimmer(client.engine), client.engine.ks.dbs[0], 1 << slot_of(b"b")
    trimmer.drop(slots)
    trimmer.expect(slots)
    assert (b"b" in db.data, trimmer.is_marked) == (False, True)
    db.store(b"b", b"2", "set")
    trimmer.step()
    assert client("KEYS", "*") == [b"c"]
    trimmer.keep(slots)
    assert (sorted(client("KEYS", "*")), len(db.data)) == ([b"b", b"c"], 2)


def test_a_promoted_replica_removes_the_marks_of_slots_that_it_owns() -> None:
    client = new_client()
    trimmer, db = Trimmer(client.engine), client.engine.ks.dbs[0]
    trimmer.mirror(b"{%b}%b" % (tag_of(0), MARK), b"0")
    trimmer.resume(owned=1)
    assert (db.data, db.hidden, trimmer.hidden_slots) == ({}, None, 0)


def test_a_trimming_step_leaves_slots_that_have_come_back() -> None:
    client = new_client()
    client("MSET", "b", "1", "c", "1")
    trimmer, db = Trimmer(client.engine), client.engine.ks.dbs[0]
    trimmer.drop(1 << slot_of(b"b") | 1 << slot_of(b"c"))
    trimmer.keep(1 << slot_of(b"b"))
    db.store(b"b", b"2", "set")
    while trimmer.dropped:
        trimmer.step()
    assert list(db.data) == [b"b"]


@pytest.mark.parametrize("login", [(), (b"secret",)])
def test_the_target_connects_logs_in_and_asks_for_the_copy(login: tuple[bytes, ...]) -> None:
    target, task, _ = importer(0, login=login)
    target.fail("again")
    task.transition(State.NONE, 0)
    assert target.begin(0, task, "host", 1, False) == [Connect(2, "host", 1, False)]
    requests = [encode_command((b"AUTH", *login))] * len(login)
    requests.append(wire.request("COPY", "t", "d", "0-1"))
    assert target.step(0, Connected(2, Address("", ""))) == [Send(2, each) for each in requests]
    target.step(0, Received(2, b"-NOTREADY yet\r\n"))
    assert target.is_postponed


def test_the_removal_of_a_mark_counts_as_an_unsaved_change() -> None:
    engine = new_client().engine
    trimmer = Trimmer(engine)
    trimmer.expect(1)
    before = engine.ks.dirty
    trimmer.keep(1)
    assert engine.ks.dirty == before + 1
