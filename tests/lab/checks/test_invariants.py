"""The invariants of ``pyredis/lab/checks/checkers.py``, each at its limit."""

from __future__ import annotations

from typing import Any

from pyredis.lab.checks.checkers import Checkers, comparable
from pyredis.lab.checks.failover_model import ElectionRecord
from pyredis.lab.checks.fingerprint import fingerprint
from pyredis.lab.checks.outcome import Violation
from pyredis.lab.nodes.server import SimDataNode
from pyredis.lab.world.network import Endpoint
from pyredis.persistence.aof.manager import ON
from pyredis.replication.attached_replica import Phase
from pyredis.replication.backlog import Backlog
from tests.lab.checks.stubs import (
    DOWN,
    NOW,
    PASSED,
    PAUSED,
    SKIPPED,
    Changes,
    Node,
    Run,
    S,
    ScriptedModel,
    Stub,
    table,
)

A, B = "a" * 40, "b" * 40


def checked() -> Run:
    """Return a run with checkers, in which the primary a and its replicas b and c have started."""
    run = Run()
    run.checkers = Checkers(ScriptedModel(run), lambda found: run.fail(found.kind, found.text))
    run.a.primary.backlog = Backlog(100, 0)
    run.b.follow(run.a)
    run.c.follow(run.a)
    run.world.now_us = 0
    for node in run.nodes.values():
        node.on_ready(node)
    run.world.now_us = NOW
    return run


def attach(run: Run, primary: Node, name: str, is_open: bool = True, phase: Any = None) -> Stub:
    """Give a primary a connection from the replica ``name``, and return its session."""
    wire = Endpoint.__new__(Endpoint)
    wire.peer = Stub(open=is_open, host=run.network.host(name))
    session = Stub(id=len(primary.primary.replicas), wire=wire)
    primary.primary.replicas[session] = Stub(phase=phase)
    return session


def test_servers_report_defects_with_the_time() -> None:
    run, found = Run(), []
    Checkers(ScriptedModel(run), found.append)
    run.a.on_defect("bug")
    run.a.on_endless_script("loop")
    assert found == [Violation("defect", "bug", NOW), Violation("script", "loop", NOW)]


def test_a_reply_is_marked_with_the_position_of_its_server() -> None:
    run = checked()
    owner = SimDataNode.__new__(SimDataNode)
    owner.name, owner.server, run.a.history.offset = "a", run.a.server, 7
    assert run.checkers.mark(Stub(owner=owner)) == ("a", NOW, A, 7)


# full-sync


def needless(offset: int, replid: str = "aaaaaaaa") -> str:
    return (
        f"full-sync: a gives b a full sync, although it is at {replid}:{offset} "
        "and the rest is in the backlog"
    )


FORKED = {"a.history.replid2": B, "b.history.replid": B}


@table(
    ({"b.history.offset": 9}, PASSED),
    ({"b.history.offset": 10}, needless(10)),
    ({"b.history.offset": 20}, needless(20)),
    ({"b.history.offset": 21}, PASSED),
    ({"phase": Phase.WAIT_END}, needless(15)),
    ({"b.replication.has_history": False}, PASSED),
    ({"b.replication.divergence.is_detected": True}, PASSED),
    ({"a.primary.backlog": None}, PASSED),
    ({"b.history.replid": B, "a.history.second_offset": 16}, PASSED),
    (FORKED | {"a.history.second_offset": 16}, needless(15, "bbbbbbbb")),
    (FORKED | {"a.history.second_offset": 15}, PASSED),
    ({"a.primary.full_syncs": 0}, SKIPPED),
    ({"phase": Phase.ONLINE}, SKIPPED),
    ({"is_open": False}, SKIPPED),
    ({"replica": "w"}, SKIPPED),
    ({"b.state": DOWN}, SKIPPED),
)
def test_full_sync_with_the_bytes_11_to_20_in_the_backlog(changes: Changes, expected: str) -> None:
    run = checked()
    run.a.primary.backlog = Stub(first=11)
    run.a.history.offset, run.b.history.offset, run.a.primary.full_syncs = 20, 15, 1
    case = run.apply(changes, replica="b", is_open=True, phase=Phase.WAIT_START)
    attach(run, run.a, "c").wire = Stub()  # an operator's connection
    attach(run, run.a, case.replica, case.is_open, case.phase)
    run.a.on_stream_change(run.a)
    assert run.result("full-sync") == expected


def test_each_full_sync_is_checked_once_also_after_a_restart() -> None:
    run = checked()
    a, run.b.replication.has_history = run.a, False
    attach(run, a, "b", phase=Phase.WAIT_START)
    for a.primary.full_syncs in (2, 1):
        a.on_stream_change(a)
    assert run.result("full-sync") == PASSED
    a.on_end(a)
    a.incarnation = 2
    a.on_stream_change(a)
    assert run.result("full-sync") == "checks made: 2"


# restart

AOF = {"a.config.appendonly": True}
ALWAYS = AOF | {"a.config.appendfsync": "always"}
NEVER = AOF | {"a.config.appendfsync": "no"}
POWER = {"a.lost_power": True}
DELAYED = {"a.aof.feed.buffered_bytes": 1}
FAILING = {"a.aof.feed.error": "No space left on device"}
REPLICATED = {"by": "b"}
WINDOW = 2 * S + 100  # of everysec, with the duration of one sync
UNSAVED = "restart: a lost write 9 of w, although it saved its data and shut down cleanly"
GAP = "restart: a lost write 0 of w in a restart, but kept write 9"


def unsynced(age: str, policy: str = "everysec", number: int = 9) -> str:
    return (
        f"restart: a lost write {number} of w, acknowledged {age} s before it went down "
        f"with appendfsync {policy}"
    )


@table(
    ({}, PASSED),
    ({"kept": ()}, PASSED),
    ({"kept": (8, 9)}, GAP),
    ({"kept": (7,)}, GAP.replace("9", "7")),
    ({"kept": (0, 9)}, GAP.replace("write 0", "write 8")),
    ({"a.saved_all": True}, UNSAVED),
    ({"a.saved_all": True, "kept": (0,)}, UNSAVED.replace("9", "8")),
    (ALWAYS | {"a.saved_all": True, "kept": (0, 8, 9)}, PASSED),
    ({"a.saved_all": True, "is_erased": True}, SKIPPED),
    # The fsync policy. The end of a process alone loses nothing that was written.
    (AOF, unsynced("0.000")),
    (NEVER, unsynced("0.000", "no")),
    (NEVER | DELAYED, unsynced("0.000", "no")),
    (NEVER | POWER | {"age_us": 50 * S}, PASSED),
    (ALWAYS | POWER, unsynced("0.000", "always")),
    (ALWAYS | {"age_us": -1}, PASSED),
    (ALWAYS | {"kept": ()}, unsynced("99.000", "always", 0)),
    (ALWAYS | {"by": None}, PASSED),
    (ALWAYS | {"a.exited_unexpectedly": True}, unsynced("0.000", "always")),
    (AOF | POWER | {"age_us": WINDOW - 1}, PASSED),
    (AOF | POWER | {"age_us": WINDOW}, unsynced("2.000")),
    (AOF | DELAYED | {"age_us": WINDOW - 1}, PASSED),
    (AOF | DELAYED | {"age_us": WINDOW}, unsynced("2.000")),
    (AOF | FAILING, PASSED),
    (ALWAYS | FAILING, unsynced("0.000", "always")),
    # A pause that ended within the window extends it.
    *(
        (AOF | POWER | {"a.paused_us": end - S, "a.resumed_us": end, "age_us": age}, expected)
        for end, age, expected in (
            (NOW - WINDOW, WINDOW, unsynced("2.000")),
            (NOW - WINDOW + 1, WINDOW + S - 1, PASSED),
            (NOW - WINDOW + 1, WINDOW + S, unsynced("3.000")),
        )
    ),
    # A replicated write is covered once its batch is over.
    (ALWAYS | REPLICATED | {"age_us": 100}, PASSED),
    (ALWAYS | REPLICATED | {"age_us": 101}, unsynced("0.000", "always")),
    (ALWAYS | REPLICATED | {"age_us": S, "a.exited_unexpectedly": True}, PASSED),
    (
        ALWAYS | REPLICATED | {"kept": (0,), "a.exited_unexpectedly": True},
        unsynced("99.000", "always", 8),
    ),
    # After a full sync, the files have the new data only when they have been rewritten.
    ({"kept": (8, 9), "is_copy": True}, SKIPPED),
    ({"kept": (8, 9), "is_copy": True, "a.aof.state": ON}, GAP),
    ({"kept": (8, 9), "is_copy": True, "a.aof.state": ON, "a.aof.rewriting": True}, SKIPPED),
    ({"is_copy": True, "a.saved_all": True}, UNSAVED),
)
def test_restart_of_a_server_that_had_the_writes_0_8_9(changes: Changes, expected: str) -> None:
    run = checked()
    a = run.a
    run.b.replication.link_up = run.c.replication.link_up = False
    case = run.apply(changes, kept=(0, 8), age_us=0, by="a", is_erased=False, is_copy=False)
    for run.world.now_us, held in ((S, [0]), (S, [0, 8]), (NOW - case.age_us, [0, 8, 9])):
        a.hold(*held)
        a.on_batch(a)
        if case.by:
            run.w.acknowledge(held[-1], case.by, run.world.now_us)
    if case.is_copy:
        a.on_copy(a)
    run.world.now_us = a.ended_us = NOW
    a.on_end(a)
    if case.is_erased:
        a.erase()
    a.hold(*case.kept)
    a.on_ready(a)
    assert run.result("restart") == expected
    assert run.checkers.checks_made["defect"] == 4


def test_the_fsync_policy_ignores_a_ledger_without_a_client() -> None:
    run = checked()
    run.apply(ALWAYS)
    run.a.hold(0, client="stranger")
    run.a.on_end(run.a)
    run.a.data.clear()
    run.a.on_ready(run.a)
    assert run.result("restart") == PASSED


@table(
    ({}, "without an AOF or a snapshot"),
    ({"a.has_snapshot": True}, "without an AOF, after its last snapshot"),
    (AOF, "with appendfsync everysec: not written yet"),
    (NEVER | POWER, "with appendfsync no: not synced"),
    (AOF | {"a.disk": Stub()}, "and its disk was erased"),
)
def test_a_restart_is_described(changes: Changes, expected: str) -> None:
    run = checked()
    copy, run.a.ended_us = run.checkers.loss_checker.copies.of["a"], 5 * S
    assert copy.period.start.previous_exit == ""
    run.a.on_end(run.a)
    assert not copy.is_ready
    run.apply(changes)
    run.a.on_ready(run.a)
    assert copy.period.start.previous_exit == f"a went down at 5.000 s (killed) {expected}"


# wait


def overcounted(count: int, holders: str) -> str:
    return (
        f"wait: a replied to w that {count} replicas have write 3; replicas that have it: {holders}"
    )


RESTARTED = {"count": 2, "c_had": (3,)}


@table(
    ({"count": 0}, SKIPPED),
    ({}, PASSED),
    ({"count": 2}, overcounted(2, "b")),
    ({"count": 2, "c_has": (3,)}, PASSED),
    ({"count": 3, "c_has": (3,)}, overcounted(3, "b, c")),
    ({"b.incarnation": 0}, overcounted(1, "none")),
    ({"b.state": PAUSED}, PASSED),
    ({"b.state": DOWN}, overcounted(1, "none")),
    (RESTARTED | {"c.state": DOWN}, PASSED),
    # A replica that has restarted counts until the primary notices.
    (RESTARTED, overcounted(2, "b")),
    (RESTARTED | {"is_open": False}, PASSED),
    (RESTARTED | {"is_open": False, "c_had": (2,)}, overcounted(2, "b")),
)
def test_wait_for_a_write_that_b_has(changes: Changes, expected: str) -> None:
    run = checked()
    case = run.apply(changes, count=1, c_has=(2,), c_had=(), is_open=True)
    run.c.hold(*case.c_had)
    run.c.on_end(run.c)
    run.a.hold(2, 3)
    run.b.hold(2, 3)
    run.c.hold(*case.c_has)
    attach(run, run.a, "b").wire = Stub()  # an operator's connection
    attach(run, run.a, "c", case.is_open)
    run.checkers.on_wait(run.w, "a", 3, case.count)
    assert run.result("wait") == expected


# equal-data


@table(
    ({}, (True, True)),
    ({"a.primary.backlog": None, "b.replication.has_history": False}, (False, False)),
    ({"a.config.replica_read_only": False, "b.config.replica_read_only": False}, (True, False)),
    ({"a.parts.saver.loading": 1, "b.replication.incoming_snapshot": 1}, (False, False)),
)
def test_whose_offset_determines_its_data(changes: Changes, expected: object) -> None:
    run = checked()
    run.apply(changes)
    assert (comparable(run.a.parts), comparable(run.b.parts)) == expected


DIFFERENT = "equal-data: b and a were both at aaaaaaaa:0 and held different data (HASHES)"


@table(
    ({}, (DIFFERENT, 3)),
    ({"keys": 1}, (PASSED, 2)),
    ({"b.history.offset": 1}, (SKIPPED, 0)),
    ({"b.history.replid": B}, (SKIPPED, 0)),
    ({"b.state": PAUSED}, (SKIPPED, 0)),
    ({"b.replication.has_history": False}, (SKIPPED, 0)),
)
def test_data_at_one_offset(changes: Changes, expected: tuple[str, int]) -> None:
    for is_sample in (False, True):
        run = checked()
        case = run.apply(changes | {"c.state": DOWN}, keys=2)
        run.a.data[b"0"] = b"v"
        run.b.data.update({b"%d" % number: b"v" for number in range(case.keys)})
        hashes = " and ".join(fingerprint(each.engine.ks.dbs)[:12] for each in (run.b, run.a))
        if is_sample:
            run.checkers.sample()
        else:
            assert run.checkers.compare() == expected[1]
        assert run.result("equal-data") == expected[0].replace("HASHES", hashes)


def test_data_is_hashed_again_only_at_a_new_offset_or_after_a_restart_or_at_the_end() -> None:
    run = checked()
    run.checkers.sample()
    run.b.data[b"k"] = b"v"
    assert run.checkers.compare() == 0
    assert not run.violations
    run.b.on_end(run.b)
    assert run.checkers.compare() == 1
    assert len(run.violations) == 1
    run.checkers.finish(complete=False)
    assert len(run.violations) == 2


# same-stream


def differs(node: str, offset: int, replid: str = "aaaaaaaa") -> str:
    return (
        f"same-stream: {node} and another server have different bytes in stream {replid} "
        f"from offset {offset}"
    )


def seen(*backlogs: str) -> Changes:
    """Each backlog is "SERVER STREAM BYTES", with a dot for each byte that has left it.

    The stream "b<3" is b, which has the bytes of stream a before offset 3.
    """
    return {"backlogs": backlogs}


@table(
    (seen("a a xyz", "b a xyz"), PASSED),
    (seen("a a xyz", "b a xy!"), differs("b", 1)),
    (seen("a a xyz", "b b xy!"), SKIPPED),
    (seen("a a xyz", "b a ..z"), PASSED),
    (seen("a a xyz", "b a ..!"), differs("b", 3)),
    (seen("a a xyz", "b a x"), PASSED),
    (seen("a a ..z", "b a !!z"), PASSED),
    (seen("a a ..z", "b a xy!"), differs("b", 3)),
    (seen("a a .....", "b a xyz", "c a xy!"), differs("c", 1)),
    # New bytes extend the record. After a gap, it begins again.
    (seen("a a xyz", "b a ...u"), SKIPPED),
    (seen("a a xyz", "b a ..zu", "c a ...!"), differs("c", 4)),
    (seen("a a xyz", "b a ...u", "c a !"), differs("c", 1)),
    (seen("a a xyz", "b a ....u", "c a ....u"), PASSED),
    (seen("a a xyz", "b a ....u", "c a ....!"), differs("c", 5)),
    # The bytes of a server are read once for each stream and process.
    (seen("a a xyz", "a a xy!u"), SKIPPED),
    (seen("a a xyz", "a a xyzu", "b a ...!"), differs("b", 4)),
    (seen("a a x", "a a ..z", "b a ..!"), differs("b", 3)),
    (seen("b b xyz", "a a xyz", "a b xy!"), differs("a", 1, "bbbbbbbb")),
    (seen("a a xyz", "restart", "a a xy!"), differs("a", 1)),
    # A promoted replica
    (seen("a a xyz", "b b<3 xy!"), PASSED),
    (seen("a a xyz", "b b<3 x!z"), differs("b", 1)),
    (seen("a a xyz", "b b<3 ..!"), SKIPPED),
    (seen("b b<3 xyz", "c b ..!"), differs("c", 3, "bbbbbbbb")),
    (seen("b b<3 xyz", "c b !!z"), PASSED),
)
def test_bytes_of_a_stream(changes: Changes, expected: str) -> None:
    run = checked()
    run.a.primary.backlog = None
    for line in changes["backlogs"]:
        if line == "restart":
            run.a.on_end(run.a)
            continue
        name, stream, text = line.split()
        node, data = run.nodes[name], text.lstrip(".")
        node.history.replid, node.history.offset = stream[0] * 40, len(text)
        if stream[2:]:
            node.history.replid2, node.history.second_offset = A, int(stream[2:])
        node.primary.backlog = Backlog(100, len(text) - len(data))
        node.primary.backlog.append(data.encode())
        run.checkers.sample()
    assert run.result("same-stream") == expected


# At the end

CRASHED = {"b.state": DOWN, "b.exited_unexpectedly": True}
UNSERVED = {"w.complaint": "w could never connect"}
STALE = "lost-write: a serves a stale ledger of w"


@table(
    ({}, ""),
    (CRASHED, "down: b exited unexpectedly at 0.000 s: killed"),
    ({"b.state": DOWN}, ""),
    ({"b.exited_unexpectedly": True}, ""),
    (CRASHED | {"exempt": ["b"]}, ""),
    (UNSERVED, "client: w could never connect"),
    (UNSERVED | {"exempt": ["w"]}, ""),
    ({"a.replies": {"GET": b"\x80"}}, STALE),
    ({"a.replies": {"GET": None}}, STALE),
    ({"a.replies": {"GET": "LOADING"}}, ""),
    ({"a.replies": {"GET": None}, "a.state": PAUSED}, ""),
    (CRASHED | UNSERVED | {"a.replies": {"GET": None}, "complete": False}, ""),
)
def test_final_checks(changes: Changes, expected: str) -> None:
    run = checked()
    case = run.apply(changes, complete=True, exempt=())
    run.a.history.offset = 1
    run.a.hold(0, 1)
    run.checkers.finish(case.complete, case.exempt)
    assert "\n".join(run.violations) == expected
    made = run.checkers.checks_made
    assert (made["down"], made["client"]) == ((3, 1) if case.complete else (0, 0))


DELETED = (
    "lost-write: 1 write of w (0), acknowledged by a at 1.000 s: violation: "
    "a deleted them at 100.000 s while running as a primary"
)


@table(
    ({}, [DELETED]),
    ({"earlier": ["wait"]}, ["wait: earlier", DELETED]),
    ({"earlier": ["lost-write", "wait"]}, ["lost-write: earlier", "wait: earlier"]),
    ({"command": b"FLUSHALL"}, []),
)
def test_a_loss_without_a_cause_is_reported_once(changes: Changes, expected: list[str]) -> None:
    run = checked()
    case = run.apply(changes, earlier=[], command=b"PING")
    run.a.history.offset = 1
    run.a.hold(0)
    run.a.on_batch(run.a)
    run.w.acknowledge(0, "a", S)
    run.a.on_request(run.a, [case.command])
    run.a.hold()
    for kind in case.earlier:
        run.checkers.fail(kind, "earlier")
    run.checkers.finish(complete=True)
    assert run.violations == expected
    assert run.checkers.checks_made["lost-write"] == 1


def test_takeovers_are_counted() -> None:
    run = checked()
    run.model.chosen = ElectionRecord({}, is_handover=True)
    run.b.promote()
    run.checkers.finish(complete=True)
    assert run.result("takeover") == PASSED
