"""The invariants of WAIT, of data and streams, and of the end of a run, each at its limit."""

from collections.abc import Sequence

import pytest

from pyredis.data.keyspace.fingerprint import fingerprint
from pyredis.lab.checks.checkers import Checkers
from pyredis.lab.checks.failover_model import ElectionRecord
from pyredis.lab.checks.outcome import Violation
from pyredis.lab.checks.replication_checks import comparable
from pyredis.lab.clients.connection import ReplyPosition
from pyredis.lab.nodes.server import SimDataNode
from pyredis.replication.backlog import Backlog
from tests.lab.checks.invariants import REPLID_A, REPLID_B, attach, checked_run
from tests.lab.checks.stubs import (
    DOWN,
    NOW,
    PASSED,
    PAUSED,
    SKIPPED,
    S,
    ScriptedModel,
    Stub,
    StubDataNode,
    StubRun,
)


@pytest.fixture
def run() -> StubRun:
    return checked_run()


def test_servers_report_defects_with_the_time() -> None:
    run = StubRun()
    found = []
    Checkers(ScriptedModel(run), found.append)
    run.a.on_defect("bug")
    run.a.on_endless_script("loop?")
    hint = "Virtual time stands still during a script; to block a server, use DEBUG SLEEP"
    assert found == [Violation("defect", "bug", NOW), Violation("script", f"loop? {hint}", NOW)]


def test_a_reply_is_marked_with_the_position_of_its_server(run: StubRun) -> None:
    owner = SimDataNode.__new__(SimDataNode)
    owner.name = "a"
    owner.server = run.a.server
    run.a.replication.history.offset = 7
    assert run.checkers.mark(Stub(owner=owner)) == ("a", NOW, REPLID_A, 7)


def overcounted(count: int, holders: str) -> str:
    return (
        f"wait: a replied to w that {count} replicas have write 3; replicas that have it: {holders}"
    )


def reply_to_wait(
    run: StubRun,
    count: int,
    *,
    c_has: Sequence[int] = (2,),
    c_had: Sequence[int] = (),
    is_open: bool = True,
) -> str:
    """Let a claim that ``count`` replicas have write 3, and return the result of the check.

    The replica b has it. ``c_had`` are the writes of c at its last exit, and ``is_open`` says
    whether c still has its end of the connection.
    """
    run.c.hold(*c_had)
    run.c.on_end(run.c)
    run.a.hold(2, 3)
    run.b.hold(2, 3)
    run.c.hold(*c_has)
    attach(run, run.a, "b").connection = Stub()  # an operator's connection
    attach(run, run.a, "c", is_open=is_open)
    run.checkers.on_wait(run.w, "a", 3, count)
    return run.result("wait")


class TestWait:
    def test_zero_is_never_too_high(self, run: StubRun) -> None:
        assert reply_to_wait(run, count=0) == SKIPPED

    def test_one_of_one_holder(self, run: StubRun) -> None:
        assert reply_to_wait(run, count=1) == PASSED

    def test_two_of_one_holder(self, run: StubRun) -> None:
        assert reply_to_wait(run, count=2) == overcounted(2, "b")

    def test_two_of_two_holders(self, run: StubRun) -> None:
        assert reply_to_wait(run, count=2, c_has=(3,)) == PASSED

    def test_three_of_two_holders(self, run: StubRun) -> None:
        assert reply_to_wait(run, count=3, c_has=(3,)) == overcounted(3, "b, c")

    def test_a_replica_that_never_started(self, run: StubRun) -> None:
        run.b.incarnation = 0
        assert reply_to_wait(run, count=1) == overcounted(1, "none")

    def test_a_paused_replica(self, run: StubRun) -> None:
        run.b.state = PAUSED
        assert reply_to_wait(run, count=1) == PASSED

    def test_a_replica_that_went_down_without_the_write(self, run: StubRun) -> None:
        run.b.state = DOWN
        assert reply_to_wait(run, count=1) == overcounted(1, "none")

    def test_a_replica_that_went_down_with_the_write(self, run: StubRun) -> None:
        run.c.state = DOWN
        assert reply_to_wait(run, count=2, c_had=(3,)) == PASSED

    # A replica that has restarted counts until the primary notices.

    def test_a_restarted_replica_with_a_new_connection(self, run: StubRun) -> None:
        assert reply_to_wait(run, count=2, c_had=(3,)) == overcounted(2, "b")

    def test_a_restarted_replica_with_a_dead_connection(self, run: StubRun) -> None:
        assert reply_to_wait(run, count=2, c_had=(3,), is_open=False) == PASSED

    def test_a_restarted_replica_that_never_had_the_write(self, run: StubRun) -> None:
        assert reply_to_wait(run, count=2, c_had=(2,), is_open=False) == overcounted(2, "b")

    @pytest.mark.parametrize("is_open", [False, True])
    def test_a_replica_that_was_reset(self, run: StubRun, is_open: bool) -> None:
        run.c.replication.history.offset = 1
        run.c.hold(3)
        run.c.on_batch(run.c)
        run.c.on_request(run.c, [b"CLUSTER", b"RESET"])
        expected = overcounted(2, "b") if is_open else PASSED
        assert reply_to_wait(run, count=2, is_open=is_open) == expected

    def test_a_reset_replica_that_has_yet_to_close_its_link(self, run: StubRun) -> None:
        run.c.replication.history.offset = 1
        run.c.hold(3)
        run.c.on_batch(run.c)
        run.c.on_request(run.c, [b"CLUSTER", b"RESET"])
        run.c.promote()
        assert reply_to_wait(run, count=2) == PASSED

    def test_a_reset_replica_that_never_had_the_write(self, run: StubRun) -> None:
        run.c.promote()
        assert reply_to_wait(run, count=2) == overcounted(2, "b")

    @pytest.mark.parametrize(("offset", "expected"), [(6, overcounted(1, "none")), (7, PASSED)])
    def test_a_write_that_the_primary_has_deleted(
        self, run: StubRun, offset: int, expected: str
    ) -> None:
        run.a.replication.history.offset = 7
        run.a.hold(3)
        run.a.on_batch(run.a)
        run.w.ledger.acknowledged[3] = ReplyPosition("a", NOW, REPLID_A, 7)
        run.a.hold()
        run.b.position = REPLID_A, offset
        run.c.position = REPLID_B, 7
        run.checkers.on_wait(run.w, "a", 3, 1)
        assert run.result("wait") == expected

    @pytest.mark.parametrize("is_open", [False, True])
    def test_a_deleted_write_that_a_replica_has_lost(self, run: StubRun, is_open: bool) -> None:
        for node in run.a, run.c:
            node.replication.history.offset = 7
            node.hold(3)
            node.on_batch(node)
            node.hold()
        run.w.ledger.acknowledged[3] = ReplyPosition("a", NOW, REPLID_A, 7)
        run.b.position = run.c.position = REPLID_B, 0
        attach(run, run.a, "c", is_open=is_open)
        run.checkers.on_wait(run.w, "a", 3, 1)
        assert run.result("wait") == (overcounted(1, "none") if is_open else PASSED)


class TestWhoseOffsetDeterminesItsData:
    def test_a_primary_and_its_replica(self, run: StubRun) -> None:
        assert comparable(run.a.parts) is True
        assert comparable(run.b.parts) is True

    def test_not_before_replication_has_begun(self, run: StubRun) -> None:
        run.a.primary.backlog = None
        run.b.replication.has_history = False
        assert comparable(run.a.parts) is False
        assert comparable(run.b.parts) is False

    def test_not_a_writable_replica(self, run: StubRun) -> None:
        run.a.config.replica_read_only = False
        run.b.config.replica_read_only = False
        assert comparable(run.a.parts) is True
        assert comparable(run.b.parts) is False

    def test_not_while_loading(self, run: StubRun) -> None:
        run.a.parts.loader.loading = 1
        run.b.replication.receiver.snapshot = 1
        assert comparable(run.a.parts) is False
        assert comparable(run.b.parts) is False


def different(run: StubRun) -> str:
    hashes = " and ".join(fingerprint(node.engine.ks.dbs)[:12] for node in (run.b, run.a))
    return f"equal-data: b and a were both at aaaaaaaa:0 and held different data ({hashes})"


class TestEqualData:
    """The primary has one key and its replica two.

    Each case is checked both by ``compare``, which returns the number of keys that it has read, and
    by ``sample``.
    """

    @pytest.fixture(autouse=True, params=["compare", "sample"])
    def set_up(self, run: StubRun, request: pytest.FixtureRequest) -> None:
        self.method = request.param
        run.c.state = DOWN
        run.a.data.update({b"0": b"v"})
        run.b.data.update({b"0": b"v", b"1": b"v"})

    def check(self, run: StubRun, keys_compared: int) -> str:
        if self.method == "compare":
            assert run.checkers.compare() == keys_compared
        else:
            run.checkers.sample()
        return run.result("equal-data")

    def test_different_data(self, run: StubRun) -> None:
        assert self.check(run, keys_compared=3) == different(run)

    def test_equal_data(self, run: StubRun) -> None:
        del run.b.data[b"1"]
        assert self.check(run, keys_compared=2) == PASSED

    def test_another_offset(self, run: StubRun) -> None:
        run.b.replication.history.offset = 1
        assert self.check(run, keys_compared=0) == SKIPPED

    def test_another_replication_id(self, run: StubRun) -> None:
        run.b.replication.history.replid = REPLID_B
        assert self.check(run, keys_compared=0) == SKIPPED

    def test_a_paused_replica(self, run: StubRun) -> None:
        run.b.state = PAUSED
        assert self.check(run, keys_compared=0) == SKIPPED

    def test_a_replica_that_has_never_synced(self, run: StubRun) -> None:
        run.b.replication.has_history = False
        assert self.check(run, keys_compared=0) == SKIPPED


def test_data_is_hashed_again_only_at_a_new_offset_or_after_a_restart_or_at_the_end(
    run: StubRun,
) -> None:
    run.checkers.sample()
    run.b.data[b"k"] = b"v"
    assert run.checkers.compare() == 0
    assert not run.violations
    run.b.on_end(run.b)
    assert run.checkers.compare() == 1
    assert len(run.violations) == 1
    run.checkers.finish(complete=False)
    assert len(run.violations) == 2


def differs(node: str, offset: int, replid: str = "aaaaaaaa") -> str:
    return (
        f"same-stream: {node} and another server have different bytes in stream {replid} "
        f"from offset {offset}"
    )


def sample_backlog(
    run: StubRun, node: StubDataNode, data: bytes, first_offset: int = 1, replid: str = REPLID_A
) -> None:
    """Give a server a backlog with these bytes, and let the checkers sample all servers."""
    node.replication.history.replid = replid
    node.replication.history.offset = first_offset - 1 + len(data)
    node.primary.backlog = Backlog(100, first_offset - 1)
    node.primary.backlog.append(data)
    run.checkers.sample()


def inherit_stream_a(node: StubDataNode, before_offset: int) -> None:
    node.replication.history.replid2 = REPLID_A
    node.replication.history.second_offset = before_offset


class TestSameStream:
    @pytest.fixture(autouse=True)
    def set_up(self, run: StubRun) -> None:
        run.a.primary.backlog = None

    def test_equal_bytes(self, run: StubRun) -> None:
        sample_backlog(run, run.a, b"xyz")
        sample_backlog(run, run.b, b"xyz")
        assert run.result("same-stream") == PASSED

    def test_different_bytes(self, run: StubRun) -> None:
        sample_backlog(run, run.a, b"xyz")
        sample_backlog(run, run.b, b"xy!")
        assert run.result("same-stream") == differs("b", 1)

    def test_different_streams(self, run: StubRun) -> None:
        sample_backlog(run, run.a, b"xyz")
        sample_backlog(run, run.b, b"xy!", replid=REPLID_B)
        assert run.result("same-stream") == SKIPPED

    def test_an_equal_suffix(self, run: StubRun) -> None:
        sample_backlog(run, run.a, b"xyz")
        sample_backlog(run, run.b, b"z", first_offset=3)
        assert run.result("same-stream") == PASSED

    def test_a_different_suffix(self, run: StubRun) -> None:
        sample_backlog(run, run.a, b"xyz")
        sample_backlog(run, run.b, b"!", first_offset=3)
        assert run.result("same-stream") == differs("b", 3)

    def test_a_prefix(self, run: StubRun) -> None:
        sample_backlog(run, run.a, b"xyz")
        sample_backlog(run, run.b, b"x")
        assert run.result("same-stream") == PASSED

    def test_bytes_before_the_record_are_ignored(self, run: StubRun) -> None:
        sample_backlog(run, run.a, b"z", first_offset=3)
        sample_backlog(run, run.b, b"!!z")
        assert run.result("same-stream") == PASSED

    def test_the_rest_of_such_a_backlog_is_compared(self, run: StubRun) -> None:
        sample_backlog(run, run.a, b"z", first_offset=3)
        sample_backlog(run, run.b, b"xy!")
        assert run.result("same-stream") == differs("b", 3)

    def test_an_empty_backlog_is_not_recorded(self, run: StubRun) -> None:
        sample_backlog(run, run.a, b"", first_offset=6)
        sample_backlog(run, run.b, b"xyz")
        sample_backlog(run, run.c, b"xy!")
        assert run.result("same-stream") == differs("c", 1)

    # New bytes extend the record. After a gap, it begins again.

    def test_adjacent_bytes_have_nothing_in_common(self, run: StubRun) -> None:
        sample_backlog(run, run.a, b"xyz")
        sample_backlog(run, run.b, b"u", first_offset=4)
        assert run.result("same-stream") == SKIPPED

    def test_overlapping_bytes_extend_the_record(self, run: StubRun) -> None:
        sample_backlog(run, run.a, b"xyz")
        sample_backlog(run, run.b, b"zu", first_offset=3)
        sample_backlog(run, run.c, b"!", first_offset=4)
        assert run.result("same-stream") == differs("c", 4)

    def test_adjacent_bytes_keep_the_record(self, run: StubRun) -> None:
        sample_backlog(run, run.a, b"xyz")
        sample_backlog(run, run.b, b"u", first_offset=4)
        sample_backlog(run, run.c, b"!")
        assert run.result("same-stream") == differs("c", 1)

    def test_equal_bytes_after_a_gap(self, run: StubRun) -> None:
        sample_backlog(run, run.a, b"xyz")
        sample_backlog(run, run.b, b"u", first_offset=5)
        sample_backlog(run, run.c, b"u", first_offset=5)
        assert run.result("same-stream") == PASSED

    def test_different_bytes_after_a_gap(self, run: StubRun) -> None:
        sample_backlog(run, run.a, b"xyz")
        sample_backlog(run, run.b, b"u", first_offset=5)
        sample_backlog(run, run.c, b"!", first_offset=5)
        assert run.result("same-stream") == differs("c", 5)

    # The bytes of a server are read once for each stream and process.

    def test_old_bytes_are_not_read_again(self, run: StubRun) -> None:
        sample_backlog(run, run.a, b"xyz")
        sample_backlog(run, run.a, b"xy!u")
        assert run.result("same-stream") == SKIPPED

    def test_new_bytes_are_read(self, run: StubRun) -> None:
        sample_backlog(run, run.a, b"xyz")
        sample_backlog(run, run.a, b"xyzu")
        sample_backlog(run, run.b, b"!", first_offset=4)
        assert run.result("same-stream") == differs("b", 4)

    def test_bytes_that_have_left_the_backlog_are_skipped(self, run: StubRun) -> None:
        sample_backlog(run, run.a, b"x")
        sample_backlog(run, run.a, b"z", first_offset=3)
        sample_backlog(run, run.b, b"!", first_offset=3)
        assert run.result("same-stream") == differs("b", 3)

    def test_a_new_stream_is_read_from_its_start(self, run: StubRun) -> None:
        sample_backlog(run, run.b, b"xyz", replid=REPLID_B)
        sample_backlog(run, run.a, b"xyz")
        sample_backlog(run, run.a, b"xy!", replid=REPLID_B)
        assert run.result("same-stream") == differs("a", 1, "bbbbbbbb")

    def test_a_new_process_is_read_from_its_start(self, run: StubRun) -> None:
        sample_backlog(run, run.a, b"xyz")
        run.a.on_end(run.a)
        sample_backlog(run, run.a, b"xy!")
        assert run.result("same-stream") == differs("a", 1)

    # A promoted replica

    def test_its_own_bytes_may_differ(self, run: StubRun) -> None:
        sample_backlog(run, run.a, b"xyz")
        inherit_stream_a(run.b, before_offset=3)
        sample_backlog(run, run.b, b"xy!", replid=REPLID_B)
        assert run.result("same-stream") == PASSED

    def test_its_inherited_bytes_must_not_differ(self, run: StubRun) -> None:
        sample_backlog(run, run.a, b"xyz")
        inherit_stream_a(run.b, before_offset=3)
        sample_backlog(run, run.b, b"x!z", replid=REPLID_B)
        assert run.result("same-stream") == differs("b", 1)

    def test_it_has_only_its_own_bytes(self, run: StubRun) -> None:
        sample_backlog(run, run.a, b"xyz")
        inherit_stream_a(run.b, before_offset=3)
        sample_backlog(run, run.b, b"!", first_offset=3, replid=REPLID_B)
        assert run.result("same-stream") == SKIPPED

    def test_its_own_bytes_belong_to_its_stream(self, run: StubRun) -> None:
        inherit_stream_a(run.b, before_offset=3)
        sample_backlog(run, run.b, b"xyz", replid=REPLID_B)
        sample_backlog(run, run.c, b"!", first_offset=3, replid=REPLID_B)
        assert run.result("same-stream") == differs("c", 3, "bbbbbbbb")

    def test_its_inherited_bytes_do_not_belong_to_its_stream(self, run: StubRun) -> None:
        inherit_stream_a(run.b, before_offset=3)
        sample_backlog(run, run.b, b"xyz", replid=REPLID_B)
        sample_backlog(run, run.c, b"!!z", replid=REPLID_B)
        assert run.result("same-stream") == PASSED


STALE = "lost-write: a serves a stale ledger of w"


class TestFinalChecks:
    @pytest.fixture(autouse=True)
    def set_up(self, run: StubRun) -> None:
        run.a.replication.history.offset = 1
        run.a.hold(0, 1)

    def test_a_healthy_run(self, run: StubRun) -> None:
        assert finish(run) == []

    def test_an_unexpected_exit(self, run: StubRun) -> None:
        run.b.state = DOWN
        run.b.exited_unexpectedly = True
        assert finish(run) == ["down: b exited unexpectedly at 0.000 s: killed"]

    def test_an_intended_exit(self, run: StubRun) -> None:
        run.b.state = DOWN
        assert finish(run) == []

    def test_a_restart_after_an_unexpected_exit(self, run: StubRun) -> None:
        run.b.exited_unexpectedly = True
        assert finish(run) == []

    def test_an_exempt_server(self, run: StubRun) -> None:
        run.b.state = DOWN
        run.b.exited_unexpectedly = True
        assert finish(run, exempt=["b"]) == []

    def test_an_unserved_client(self, run: StubRun) -> None:
        run.w.complaint = "w could never connect"
        assert finish(run) == ["client: w could never connect"]

    def test_an_exempt_client(self, run: StubRun) -> None:
        run.w.complaint = "w could never connect"
        assert finish(run, exempt=["w"]) == []

    def test_get_returns_an_old_ledger(self, run: StubRun) -> None:
        run.a.replies = {"GET": b"\x80"}
        assert finish(run) == [STALE]

    def test_get_returns_no_ledger(self, run: StubRun) -> None:
        run.a.replies = {"GET": None}
        assert finish(run) == [STALE]

    def test_get_returns_an_error(self, run: StubRun) -> None:
        run.a.replies = {"GET": "LOADING"}
        assert finish(run) == []

    def test_a_paused_server_is_not_asked(self, run: StubRun) -> None:
        run.a.replies = {"GET": None}
        run.a.state = PAUSED
        assert finish(run) == []

    def test_an_incomplete_run_is_not_checked(self, run: StubRun) -> None:
        run.b.state = DOWN
        run.b.exited_unexpectedly = True
        run.w.complaint = "w could never connect"
        run.a.replies = {"GET": None}
        assert finish(run, complete=False) == []


def finish(run: StubRun, *, complete: bool = True, exempt: Sequence[str] = ()) -> list[str]:
    """Make the final checks, and return the violations."""
    run.checkers.finish(complete=complete, exempt=exempt)
    assert run.checkers.checks_made["down"] == (3 if complete else 0)
    assert run.checkers.checks_made["client"] == (1 if complete else 0)
    return run.violations


DELETED = (
    "lost-write: 1 write of w (0), acknowledged by a at 1.000 s: violation: "
    "a deleted them at 100.000 s while running as a primary"
)


class TestDeletedWrite:
    @pytest.fixture(autouse=True)
    def set_up(self, run: StubRun) -> None:
        run.a.replication.history.offset = 1
        run.a.hold(0)
        run.a.on_batch(run.a)
        run.w.acknowledge(0, "a", S)

    def test_is_reported(self, run: StubRun) -> None:
        run.a.on_request(run.a, [b"PING"])
        run.a.hold()
        assert finish(run) == [DELETED]
        assert run.checkers.checks_made["lost-write"] == 1

    def test_is_reported_after_another_kind_of_violation(self, run: StubRun) -> None:
        run.a.on_request(run.a, [b"PING"])
        run.a.hold()
        run.checkers.fail("wait", "earlier")
        assert finish(run) == ["wait: earlier", DELETED]
        assert run.checkers.checks_made["lost-write"] == 1

    def test_is_not_reported_after_another_loss(self, run: StubRun) -> None:
        run.a.on_request(run.a, [b"PING"])
        run.a.hold()
        run.checkers.fail("lost-write", "earlier")
        run.checkers.fail("wait", "earlier")
        assert finish(run) == ["lost-write: earlier", "wait: earlier"]
        assert run.checkers.checks_made["lost-write"] == 1

    def test_is_accepted_after_a_command(self, run: StubRun) -> None:
        run.a.on_request(run.a, [b"FLUSHALL"])
        run.a.hold()
        assert finish(run) == []
        assert run.checkers.checks_made["lost-write"] == 1


def test_takeovers_are_counted(run: StubRun) -> None:
    run.model.chosen = ElectionRecord({}, is_handover=True)
    run.b.promote()
    run.checkers.finish(complete=True)
    assert run.result("takeover") == PASSED
