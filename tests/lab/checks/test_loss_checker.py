"""The checks at each write, and the final count of lost, unavailable and split writes."""

from dataclasses import dataclass, field

import pytest

from pyredis.lab.checks.loss_checker import LossChecker
from pyredis.lab.checks.losses import Cause, LossVerdict, LostWrites, bitmap, ledgers
from tests.lab.checks.stubs import NOW, S, ScriptedModel, StubDataNode, StubRun, command

SEPARATION = LossVerdict(Cause.INTERRUPTED_MOVE, "separated")


class CheckedGroup(StubRun):
    """The primary a, its replica b and a lone primary c, with the checker of lost writes."""

    def __init__(self) -> None:
        super().__init__()
        self.checker = LossChecker(ScriptedModel(self), self.violations.append)
        self.copies = self.checker.copies
        self.b.follow(self.a)
        self.world.now_us = S
        for node in self.nodes.values():
            self.copies.on_ready(node, "")
        self.world.now_us = NOW

    def hold(self, node: StubDataNode, *writes: int) -> None:
        node.hold(*writes)
        self.copies.observe(node)

    def write(self, node: StubDataNode, *writes: int) -> None:
        """Make a primary have these writes, and acknowledge the last."""
        self.hold(node, *writes)
        self.w.acknowledge(writes[-1], node.name, self.world.now_us)


@pytest.fixture
def run() -> CheckedGroup:
    return CheckedGroup()


LAG_MAX_US = S + 800  # with four syncs of each server
BEHIND = ["b lacks write 0 of w, although its link to a has been healthy since 50.000 s"]


def write_again(run: CheckedGroup, age_us: int = LAG_MAX_US + 1) -> None:
    """Execute write 1 when write 0 has this age."""
    run.world.now_us += age_us
    run.write(run.a, 0, 1)


class TestLagOfAReplica:
    """The primary executed write 0 at 50 s."""

    @pytest.fixture(autouse=True)
    def set_up(self, run: CheckedGroup) -> None:
        run.world.now_us = 50 * S
        run.write(run.a, 0)

    def test_beyond_the_limit(self, run: CheckedGroup) -> None:
        write_again(run)
        assert run.violations == BEHIND

    def test_at_the_limit(self, run: CheckedGroup) -> None:
        write_again(run, age_us=LAG_MAX_US)
        assert run.violations == []

    def test_it_lacks_only_the_new_write(self, run: CheckedGroup) -> None:
        run.hold(run.b, 0)
        write_again(run)
        assert run.violations == []

    def test_it_lacks_nothing(self, run: CheckedGroup) -> None:
        run.hold(run.b, 0, 1)
        write_again(run)
        assert run.violations == []

    def test_its_link_is_down(self, run: CheckedGroup) -> None:
        run.b.replication.link_up = False
        write_again(run)
        assert run.violations == []

    def test_it_has_no_primary(self, run: CheckedGroup) -> None:
        run.b.replication.address = None
        write_again(run)
        assert run.violations == []

    def test_it_follows_another_server(self, run: CheckedGroup) -> None:
        run.b.replication.address = ("c", 6379)
        write_again(run)
        assert run.violations == []

    def test_its_disk_is_full(self, run: CheckedGroup) -> None:
        run.b.disk.free_bytes = 0
        write_again(run)
        assert run.violations == []

    def test_its_writes_are_paused(self, run: CheckedGroup) -> None:
        run.b.engine.pause.reasons = {"CLIENT PAUSE"}
        write_again(run)
        assert run.violations == []

    def test_its_link_is_too_new(self, run: CheckedGroup) -> None:
        run.copies.of["b"].replication.changed_us = 50 * S + 1
        write_again(run)
        assert run.violations == []

    def test_it_has_become_a_primary(self, run: CheckedGroup) -> None:
        run.copies.of["b"].is_primary = True
        write_again(run)
        assert run.violations == []

    def test_it_is_not_running(self, run: CheckedGroup) -> None:
        run.copies.of["b"].ready_us = None
        write_again(run)
        assert run.violations == []

    def test_its_data_come_from_elsewhere(self, run: CheckedGroup) -> None:
        run.copies.of["b"].tenure = None
        write_again(run)
        assert run.violations == []

    def test_faults_before_the_write_do_not_count(self, run: CheckedGroup) -> None:
        run.route(run.a, run.b).late_us = 50 * S - 1
        run.a.fault_free_us = 50 * S - 1
        write_again(run)
        assert run.violations == BEHIND

    def test_a_packet_was_late(self, run: CheckedGroup) -> None:
        run.route(run.a, run.b).late_us = 50 * S
        write_again(run)
        assert run.violations == []

    def test_the_primary_had_a_fault(self, run: CheckedGroup) -> None:
        run.a.fault_free_us = 50 * S
        write_again(run)
        assert run.violations == []

    def test_a_command_may_have_stalled_the_primary(self, run: CheckedGroup) -> None:
        run.a.last_command_us = 2 * S
        run.model.commands = [command("a", 2 * S, "SAVE")]
        write_again(run)
        assert run.violations == []

    def test_a_command_may_have_stalled_the_replica(self, run: CheckedGroup) -> None:
        run.b.last_command_us = 2 * S
        run.model.commands = [command("b", 2 * S, "SAVE")]
        write_again(run)
        assert run.violations == []


def lost_key(name: str) -> list[str]:
    return [f"a lost the key {name} of w"]


class TestPermanentKeys:
    """The workload never deletes ns0 and fs1, which existed at write 0."""

    @pytest.fixture(autouse=True)
    def set_up(self, run: CheckedGroup) -> None:
        run.w.load.mix = ("strings",)
        run.a.data.update(dict.fromkeys([b"ns0", b"fs1", b"other"], b"v"))

    def test_one_is_gone(self, run: CheckedGroup) -> None:
        run.write(run.a, 0)
        del run.a.data[b"ns0"]
        run.write(run.a, 0, 2)
        assert run.violations == lost_key("ns0")

    def test_none_is_gone(self, run: CheckedGroup) -> None:
        run.write(run.a, 0)
        run.write(run.a, 0, 2)
        assert run.violations == []

    def test_another_key_is_gone(self, run: CheckedGroup) -> None:
        run.write(run.a, 0)
        del run.a.data[b"other"]
        run.write(run.a, 0, 2)
        assert run.violations == []

    def test_only_the_first_of_two_is_reported(self, run: CheckedGroup) -> None:
        run.write(run.a, 0)
        del run.a.data[b"ns0"]
        del run.a.data[b"fs1"]
        run.write(run.a, 0, 2)
        assert run.violations == lost_key("fs1")

    def test_a_client_without_a_mix_has_none(self, run: CheckedGroup) -> None:
        run.w.load.mix = ()
        run.write(run.a, 0)
        del run.a.data[b"ns0"]
        run.write(run.a, 0, 2)
        assert run.violations == []

    def test_it_may_have_been_evicted(self, run: CheckedGroup) -> None:
        run.a.config.maxmemory = 1
        run.write(run.a, 0)
        del run.a.data[b"ns0"]
        run.write(run.a, 0, 2)
        assert run.violations == []

    def test_an_operator_has_deleted_it(self, run: CheckedGroup) -> None:
        run.model.commands = [command("a", S, "DEL NS0")]
        run.write(run.a, 0)
        del run.a.data[b"ns0"]
        run.write(run.a, 0, 2)
        assert run.violations == []

    def test_other_commands_do_not_justify_it(self, run: CheckedGroup) -> None:
        run.model.commands = [command("a", S, "GET NS0"), command("a", S, "DEL K")]
        run.write(run.a, 0)
        del run.a.data[b"ns0"]
        run.write(run.a, 0, 2)
        assert run.violations == lost_key("ns0")

    def test_it_may_be_missing_during_a_move(self, run: CheckedGroup) -> None:
        run.model.is_moving = True
        run.write(run.a, 0)
        del run.a.data[b"ns0"]
        run.write(run.a, 0, 2)
        assert run.violations == []

    def test_it_must_be_back_after_the_move(self, run: CheckedGroup) -> None:
        run.model.is_moving = True
        run.write(run.a, 0)
        del run.a.data[b"ns0"]
        run.write(run.a, 0, 2)
        run.model.is_moving = False
        run.write(run.a, 0, 2, 3)
        assert run.violations == lost_key("ns0")

    def test_it_is_reported_once(self, run: CheckedGroup) -> None:
        run.write(run.a, 0)
        del run.a.data[b"ns0"]
        run.write(run.a, 0, 2)
        run.model.is_moving = False
        run.write(run.a, 0, 2, 3)
        assert run.violations == lost_key("ns0")


OLDER = (
    "w would read an older ledger on a: 1 write of w (0), acknowledged by a at 100.000 s: "
    "violation: a deleted them at 100.000 s while running as a primary"
)


class TestLedgerThatGoesBack:
    def test_is_reported_once(self, run: CheckedGroup) -> None:
        run.write(run.a, 0)
        run.write(run.a, 1)
        run.write(run.a, 1, 2)
        assert run.violations == [OLDER]

    def test_is_accepted_with_a_cause(self, run: CheckedGroup) -> None:
        run.model.separation = SEPARATION
        run.write(run.a, 0)
        run.write(run.a, 1)
        run.write(run.a, 1, 2)
        assert run.violations == []


@dataclass
class Summary:
    """``Findings``, with only the cause for each group of lost writes."""

    lost: dict[tuple[int, ...], str] = field(default_factory=dict)
    unavailable: dict[str, int] = field(default_factory=dict)
    split: int = 0


def summary(run: CheckedGroup) -> Summary:
    found = run.checker.findings(run.w)
    return Summary(
        {each.numbers: each.cause for each in found.lost}, found.unavailable, found.split
    )


def lose_twice(run: CheckedGroup) -> None:
    """Delete write 0 with a cause, bring it back, and delete it without one."""
    run.model.not_serving = "c"
    run.model.separation = SEPARATION
    run.write(run.a, 0)
    run.hold(run.a)
    assert summary(run) == Summary(lost={(0,): "interrupted-move"})
    run.model.separation = None
    run.hold(run.a, 0)
    run.hold(run.a)


class TestFirstCause:
    def test_is_forgotten_if_keys_do_not_move(self, run: CheckedGroup) -> None:
        lose_twice(run)
        assert summary(run) == Summary(lost={(0,): "violation"})

    def test_stays_with_a_key_that_moves(self, run: CheckedGroup) -> None:
        run.model.moves_keys = True
        lose_twice(run)
        assert summary(run) == Summary(lost={(0,): "interrupted-move"})


def test_a_violation_is_not_remembered_as_a_cause(run: CheckedGroup) -> None:
    run.model.moves_keys = True
    for separation, cause in ((None, "violation"), (SEPARATION, "interrupted-move")):
        run.model.separation = separation
        run.write(run.a, 0)
        run.hold(run.a)
        assert summary(run) == Summary(lost={(0,): cause})


def kill_a(run: CheckedGroup) -> None:
    run.a.ended_us = NOW
    run.copies.on_end(run.a)


class TestFindings:
    """The primary has acknowledged the writes 0 and 1."""

    @pytest.fixture(autouse=True)
    def snapshots_have_all_data(self, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setattr(
            "pyredis.lab.checks.data_copy.load_files",
            lambda node: [node.engine] if node.has_snapshot else [],
        )

    @pytest.fixture(autouse=True)
    def set_up(self, run: CheckedGroup) -> None:
        run.write(run.a, 0)
        run.write(run.a, 0, 1)

    def test_kept_although_an_unrelated_primary_lacks_them(self, run: CheckedGroup) -> None:
        run.b.hold(0, 1)
        assert summary(run) == Summary()

    def test_kept_by_the_only_serving_primary(self, run: CheckedGroup) -> None:
        run.model.not_serving = "c"
        run.b.hold(0, 1)
        assert summary(run) == Summary()

    def test_unavailable_if_only_an_unrelated_primary_serves(self, run: CheckedGroup) -> None:
        run.model.not_serving = "a"
        run.b.hold(0, 1)
        assert summary(run) == Summary(unavailable={"a (a primary), b (a replica)": 2})

    def test_unavailable_if_no_primary_serves(self, run: CheckedGroup) -> None:
        run.model.not_serving = "ac"
        run.b.hold(0, 1)
        assert summary(run) == Summary(unavailable={"a (a primary), b (a replica)": 2})

    def test_unavailable_on_a_replica(self, run: CheckedGroup) -> None:
        run.b.hold(0, 1)
        kill_a(run)
        assert summary(run) == Summary(unavailable={"b (a replica)": 2})

    def test_lost_unless_the_replica_has_them(self, run: CheckedGroup) -> None:
        run.b.hold(0)
        kill_a(run)
        assert summary(run) == Summary(
            lost={(1,): "not-persisted"}, unavailable={"b (a replica)": 1}
        )

    def test_unavailable_in_files(self, run: CheckedGroup) -> None:
        run.a.has_snapshot = True
        run.b.hold()
        kill_a(run)
        assert summary(run) == Summary(unavailable={"a (down, in its files)": 2})

    def test_deleted_by_one_of_two_primaries(self, run: CheckedGroup) -> None:
        run.b.hold(0, 1)
        run.a.hold(1)
        assert summary(run) == Summary(lost={(0,): "violation"})

    def test_deleted_by_the_only_serving_primary(self, run: CheckedGroup) -> None:
        run.model.not_serving = "c"
        run.b.hold(0, 1)
        run.a.hold(1)
        assert summary(run) == Summary(lost={(0,): "violation"})

    def test_deleted_before_a_crash(self, run: CheckedGroup) -> None:
        run.b.hold(0, 1)
        run.a.hold()
        kill_a(run)
        assert summary(run) == Summary(lost={(0, 1): "violation"})


class TestWriteOnOneOfTwoPrimaries:
    """The replica b is promoted without write 0."""

    @pytest.fixture(autouse=True)
    def set_up(self, run: CheckedGroup) -> None:
        run.write(run.a, 0)

    def test_is_kept_while_the_client_stays_with_a(self, run: CheckedGroup) -> None:
        run.model.chosen = run.model.chosen._replace(request=command("b", NOW, "REPLICAOF NO ONE"))
        run.b.promote()
        run.copies.observe(run.b)
        assert summary(run) == Summary(split=1)

    def test_is_lost_when_the_client_turns_to_b(self, run: CheckedGroup) -> None:
        run.model.chosen = run.model.chosen._replace(request=command("b", NOW, "REPLICAOF NO ONE"))
        run.b.promote()
        run.copies.observe(run.b)
        run.write(run.b, 1)
        assert summary(run) == Summary(lost={(0,): "ordered"}, split=2)

    def test_is_lost_if_only_b_serves(self, run: CheckedGroup) -> None:
        run.model.not_serving = "a"
        run.model.chosen = run.model.chosen._replace(request=command("b", NOW, "REPLICAOF NO ONE"))
        run.b.promote()
        run.copies.observe(run.b)
        assert summary(run) == Summary(lost={(0,): "ordered"})

    def test_is_a_violation_without_a_request(self, run: CheckedGroup) -> None:
        run.model.chosen = run.model.chosen._replace(request=None)
        run.b.promote()
        run.copies.observe(run.b)
        assert summary(run) == Summary(lost={(0,): "violation"}, split=1)


def test_the_first_of_several_primaries_without_a_write_gives_the_cause(run: CheckedGroup) -> None:
    run.c.follow(run.a)
    run.copies.observe(run.c)
    run.write(run.a, 0)
    run.model.not_serving = "a"
    for node in (run.b, run.c):
        request = command(node.name, NOW, "REPLICAOF NO ONE")
        run.model.chosen = run.model.chosen._replace(request=request)
        node.promote()
        run.copies.observe(node)
    assert run.checker.findings(run.w).lost[0].why.startswith("b received")


def test_lost_writes_as_text() -> None:
    client = StubRun().w
    for number, node in enumerate("aabba"):
        client.acknowledge(number, node, (number + 1) * S)
    assert str(LostWrites.of(client, [4, 0, 2, 1], "cause", "why")) == (
        "4 writes of w (0-2, 4), acknowledged by a and b from 1.000 s to 5.000 s: cause: why"
    )
    client.load.wait = (1, 100)
    client.ledger.confirmed = len
    assert str(LostWrites.of(client, [2, 3], "cause", "why")) == (
        "2 writes of w (2-3), acknowledged by b from 3.000 s to 4.000 s, 2 confirmed by WAIT: "
        "cause: why"
    )


def test_ledgers_are_found_by_their_prefix() -> None:
    node = StubRun().a
    node.data.update({b"ledger:{tag}w": bytearray(b"\x80"), b"ledger:v": 12, b"other": b"x"})
    assert ledgers(node.engine) == {"w": b"\x80", "v": b"12"}
    assert bitmap(-1) == b"-1"
