"""Atomic moves in the lab: ``when``, ``abort``, the story, and the defects that the checks find."""

import pytest

from pyredis.cluster.extensions.keep_keys.kept import KeptKeys
from pyredis.cluster.migration import replicas
from pyredis.cluster.migration.source import Source
from pyredis.cluster.migration.trimming import Trimmer
from pyredis.cluster.model.actions import DropKeys
from pyredis.cluster.model.view import Cluster
from pyredis.data.keyspace.expiry import ActiveExpire
from pyredis.lab.checks.losses import Cause
from pyredis.lab.scenario.model import ScenarioError
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.render import render
from pyredis.lab.simulator import Runner
from pyredis.lab.story.explanation import explain
from pyredis.lab.story.recorder import record
from pyredis.testbed.run import SimulationOnlyError, check_possible
from tests.lab.losses import causes, deletes, run, violation
from tests.support import ROOT

MOVE = """\
cluster {a1} {b1} {c1}
load w to slot 0 rate 50 from 2200ms until 3400ms mix none
at 2500ms move 0 to b1
end 3500ms
"""
MOVED = MOVE + "expect owner 0 == b1\n"


# The language


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("node", "state", "found"),
    [
        ("b1", "accumulate-buffer", "accumulate-buffer"),
        ("b1", "takeover", "completed"),
        ("b1", "connecting", "connecting"),
        ("b1", "streaming-buffer", "wait-stream-eof"),
        ("a1", "wait-rdbchannel", "wait-rdbchannel"),
        ("a1", "stream-eof", "stream-eof"),
    ],
)
def test_when_acts_in_a_state_or_just_after_it(node: str, state: str, found: str) -> None:
    text = f"when {node} enters {state} {node}: CLUSTER MIGRATION STATUS ALL -> status\n"
    outcome = run(f'{MOVED}{text}expect reply status contains "state {found} "')
    assert outcome.succeeded, outcome.violations[0]
    assert Runner().run(outcome.scenario, 1).trace_hash == outcome.trace_hash


def test_when_is_parsed_back_and_reports_a_state_that_was_not_reached() -> None:
    line = "when a1 enters handoff from 3s until 4s after 5ms kill a1"
    assert line in render(parse_scenario(MOVE + line))
    assert run(f"{MOVED}{line}\nexpect up a1").remarks == [f"not reached: {line}"]


def test_when_needs_a_cluster_and_a_known_state() -> None:
    with pytest.raises(ScenarioError, match="a cluster for 'when'"):
        parse_scenario("nodes a\nwhen a enters handoff kill a")
    with pytest.raises(ScenarioError, match="one of none, connecting"):
        parse_scenario(MOVE + "when a1 enters trouble kill a1")


@pytest.mark.linux("real processes use several loopback addresses")
def test_when_is_refused_on_real_processes() -> None:
    with pytest.raises(SimulationOnlyError, match="line 5: 'when' is not supported"):
        check_possible(parse_scenario(MOVE + "when a1 enters handoff kill a1"))


def test_abort_ends_both_tasks() -> None:
    text = """
        when b1 enters accumulate-buffer abort 0
        expect owner 0 == a1
        expect a1: CLUSTER MIGRATION STATUS ALL contains canceled
        expect b1: CLUSTER MIGRATION STATUS ALL contains canceled
    """
    assert causes(run(MOVE + text)) == set()


def test_the_story_has_the_messages_and_the_decisions() -> None:
    _, story = record(parse_scenario(MOVED), 1, Runner())
    names = [event.get("name") or event.get("rule") for event in story["events"]]
    wanted = """
        MigrationStarted RDBCHANNEL SLOTSSNAPSHOT SNAPSHOT-EOF SnapshotApplied HandoffStarted
        STREAM-EOF MigrationCompleted SlotsTrimmed
    """.split()
    assert list(dict.fromkeys(name for name in names if name in wanted)) == wanted
    assert "slot data" in {series["name"] for series in story["heartbeats"]}


def test_the_explanation_of_a_handoff_has_the_pause_and_the_hidden_copy() -> None:
    _, story = record(parse_scenario(MOVED), 1, Runner())
    handoff = next(event for event in story["events"] if event.get("rule") == "HandoffStarted")
    during, after = (
        "\n".join(explain(story, time_us)) for time_us in (handoff["time"], story["end"])
    )
    assert "migrating slot 0 to b1; writes paused" in during
    assert "importing slot 0 from a1; has a hidden copy of 1 key" in during
    assert "writes paused" not in after
    assert "hidden" not in after


# Planted defects. That of the write pause is the safeguard "handoff-pause".


def never_trim(trimmer: Trimmer, slots: int) -> None:
    pass


def test_a_source_that_does_not_trim_fails_a_check(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Trimmer, "schedule", never_trim)
    assert "a1 keeps ledger:" in violation(run(MOVED), "trimmed")


@pytest.mark.slow
def test_a_target_that_does_not_trim_revives_a_key(monkeypatch: pytest.MonkeyPatch) -> None:
    text = """
        cluster {a1} {b1} {c1}
        at 2200ms a1: SET bar old
        at 2200ms kill c1  # The cluster does not recover, so the check "trimmed" does not apply.
        at 2300ms move 5061 to b1
        when b1 enters wait-stream-eof until 3s cut a1 b1
        at 3200ms a1: DEL bar
        expect b1: GET bar == (nil)
        expect down c1
        end 4500ms
    """
    assert run(text).succeeded
    monkeypatch.setattr(Trimmer, "schedule", never_trim)
    assert "with the stale key bar" in violation(run(text), "handoff")


def test_expiry_in_a_hidden_slot_fails_a_check(monkeypatch: pytest.MonkeyPatch) -> None:
    """The snapshot has a deadline that passes on the target before PERSIST reaches it."""
    text = """
        cluster {a1} {b1} {c1}
        at 2200ms a1: SET bar 1 PX 600
        at 2200ms move 5061 to b1
        when a1 enters send-bulk-and-stream delay b1 -> a1 900ms
        when b1 enters wait-stream-eof partition a1 -> b1
        when b1 enters wait-stream-eof after 1ms a1: PERSIST bar
        at 3100ms release a1 -> b1
        expect b1: GET bar == 1
        end 4200ms
    """
    assert run(text).succeeded
    cycle = ActiveExpire.run

    def cycle_in_all_slots(self: ActiveExpire, *arguments: int) -> int:
        hidden, self.ks.hidden_slots = self.ks.hidden_slots, 0
        try:
            return cycle(self, *arguments)
        finally:
            self.ks.hidden_slots = hidden

    monkeypatch.setattr(ActiveExpire, "run", cycle_in_all_slots)
    assert "without the key bar" in violation(run(text), "handoff")


# Just outside the listed losses

SLOW_CLAIM = """\
cluster {a1} {b1} {c1}
load w to slot 0 by {a1} rate 50 from 2200ms until 3800ms mix none
at 2500ms move 0 to b1
when a1 enters stream-eof delay b1 -> {a1,c1} 600ms
end 4s
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    "line",
    [
        "config a1: cluster-slot-migration-write-pause-timeout 200",
        "when a1 enters stream-eof after 200ms a1: CLUSTER MIGRATION CANCEL ALL",
    ],
)
def test_a_late_claim_loses_writes_only_after_the_pause_has_ended(line: str) -> None:
    assert causes(run(SLOW_CLAIM)) == set()
    assert causes(run(SLOW_CLAIM + line)) == {Cause.LATE_CLAIM}


@pytest.mark.slow
def test_a_late_claim_also_loses_the_writes_of_the_next_target() -> None:
    text = """
        cluster {a1} {b1} {c1}
        config *: cluster-slot-migration-write-pause-timeout 200
        load w to slot 0 by {a1,c1} rate 20 from 2s until 5s mix none
        at 2500ms move 0 to b1
        when a1 enters stream-eof from 2s until 3s delay b1 -> {a1,c1} 1500ms
        at 3200ms move 0 to c1
        expect at 3800ms c1: DBSIZE == 1
        expect at 6s owner 0 == b1
        end 6s
    """
    assert causes(run(text)) == {Cause.LATE_CLAIM}


@pytest.mark.slow
def test_a_source_that_trims_after_the_target_has_lost_the_keys_is_not_to_blame() -> None:
    text = """
        cluster {a1} {b1,b2} {c1}
        config *: save ""
        load w to slot 0 by {a1} from 2s until 2400ms mix none
        at 2500ms move 0 to b1
        when b1 enters takeover b2: CLUSTER FAILOVER FORCE
        when b1 enters completed kill b1
        at 3200ms start b1
        at 5500ms move 0 to c1
        expect at 7s owner 0 == c1
        end 7s
    """
    assert causes(run(text)) == {Cause.LATE_CLAIM}


SECOND_HAND_CLAIM = """\
cluster {a1} {b1} {c1}
config *: ha-extensions keep-keys
load w to slot 0 by {a1} rate 50 from 2200ms until 4500ms mix none
at 2500ms move 0 to b1
when a1 enters stream-eof partition b1 -> a1
at 3600ms heal
end 5s
"""
"""The source hears of the claim from c1, and keeps its keys until b1 confirms it."""


@pytest.mark.slow
def test_a_late_claim_also_explains_writes_that_the_source_keeps(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    text = SECOND_HAND_CLAIM + "config a1: cluster-slot-migration-write-pause-timeout 20"
    assert causes(run(text)) == {Cause.LATE_CLAIM}
    monkeypatch.setattr(Source, "_pause_writes", lambda source: None)
    assert "a1 has them, but another node" in violation(run(text))


@pytest.mark.slow
def test_a_source_may_keep_its_keys_until_the_claim_is_confirmed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    text = SECOND_HAND_CLAIM.replace("end 5s", "end 12s") + "config *: cluster-node-timeout 1500"
    assert run(text).succeeded
    monkeypatch.setattr(Trimmer, "schedule", never_trim)
    monkeypatch.setattr(KeptKeys, "on_loss", lambda *arguments, **options: 0)
    assert "a1 keeps ledger:" in violation(run(text), "trimmed")


OLD_SNAPSHOT = """\
cluster {a1} {b1} {c1}
config *: ha-extensions keep-keys
config *: cluster-node-timeout 1000
load w to slot 0 rate 50 from 2200ms until 2400ms mix none
at 2450ms a1: SAVE
at 2500ms move 0 to b1
at 3s start a1
at 4s kill a1
at 4100ms start a1
eventually within 10s served
end 10s
"""
"""The source deletes the keys of the moved slot, and later loads them again from its snapshot."""


@pytest.mark.slow
@pytest.mark.parametrize("crash", ["", "when a1 enters stream-eof kill a1"])
def test_a_source_must_not_keep_the_keys_of_an_old_snapshot(
    crash: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert run(OLD_SNAPSHOT + crash).succeeded
    monkeypatch.setattr(Cluster, "begin_transit", lambda cluster, slots: None)
    monkeypatch.setattr(KeptKeys, "on_loaded", lambda extension, foreign: 0)
    assert "a1 keeps ledger:" in violation(run(OLD_SNAPSHOT + crash), "trimmed")


@pytest.mark.slow
def test_a_source_must_not_wait_for_a_confirmation_for_ever(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The partition lasts longer than the time limit, which counts only from its end."""
    text = SECOND_HAND_CLAIM.replace("3600ms heal\nend 5s", "9s heal\nend 22s")
    text += "config *: cluster-node-timeout 1000"
    assert run(text).succeeded
    monkeypatch.setattr(KeptKeys, "_confirm", lambda extension, claimant: 0)
    assert "a1 keeps ledger:" in violation(run(text), "trimmed")


@pytest.mark.slow
def test_a_late_claim_does_not_excuse_a_write_during_the_pause(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(Source, "_pause_writes", lambda source: None)
    text = SLOW_CLAIM + "config a1: cluster-slot-migration-write-pause-timeout 200"
    assert "a1 deleted them" in violation(run(text))


@pytest.mark.slow
def test_a_late_claim_does_not_excuse_an_early_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    deadline = Source.deadline

    def too_early(source: Source) -> int | None:
        due_ms = deadline(source)
        return due_ms - 9800 if due_ms and source.state.value == "stream-eof" else due_ms

    monkeypatch.setattr(Source, "deadline", too_early)
    assert "a1 deleted them" in violation(run(SLOW_CLAIM))


@pytest.mark.slow
def test_a_late_claim_does_not_excuse_a_timeout_that_ignores_progress(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The target needs 300 ms to catch up, and its claim arrives after another 300 ms."""
    text = """
        cluster {a1} {b1} {c1}
        config a1: cluster-slot-migration-write-pause-timeout 400
        load w to slot 0 by {a1} rate 50 from 2200ms until 4300ms mix none
        at 2500ms move 0 to b1
        when a1 enters send-bulk-and-stream delay a1 -> b1 300ms
        end 4500ms
    """
    assert causes(run(text)) == set()
    deadline = Source.deadline

    def from_the_start_of_the_pause(source: Source) -> int | None:
        return source._paused_ms + 400 if source.state.value == "stream-eof" else deadline(source)

    monkeypatch.setattr(Source, "deadline", from_the_start_of_the_pause)
    assert "a1 deleted them" in violation(run(text))


@pytest.mark.slow
def test_an_overruled_claim_does_not_excuse_the_loss_of_replicated_writes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    text = (ROOT / "tests/cluster/scenarios/trimmed-slot.txt").read_text().partition("expect")[0]
    monkeypatch.setattr(replicas, "on_trimmed", lambda cluster, trimmed: None)
    assert "a1 deleted them" in violation(run(text + "end 12s"))


@pytest.mark.slow
def test_a_move_back_by_keys_is_no_overruled_claim() -> None:
    text = """
        cluster {a1} {b1} {c1}
        config *: ha-extensions all
        load w to slot 0 rate 20 from 2s until 5s mix none
        at 2500ms move 0 to b1
        at 3500ms reshard 0 to a1 steps 2
        at 4s a1: CLUSTER SETSLOT 0 NODE {a1.id}
        at 5s repair
        end 7s
    """
    assert causes(run(text)) == {Cause.ORDERED}


@pytest.mark.slow
def test_a_completed_move_excuses_no_deletion() -> None:
    assert "b1 deleted them" in violation(run(MOVED, (3.2, deletes("b1"))))


@pytest.mark.slow
def test_an_import_that_the_replica_had_is_not_unreplicated(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """b2 has the keys, but not the report that the task is complete. It must not trim them."""
    text = """
        cluster {a1} {b1,b2} {c1}
        config *: cluster-node-timeout 500
        load w to slot 0 from 2200ms until 2400ms mix none
        at 3s move 0 to b1
        at 3s delay a1 -> b1 50ms
        when a1 enters stream-eof after 20ms partition b1 -> b2
        at 4500ms power-off b1
        expect owner 0 == b2
        end 8s
    """
    assert causes(run(text)) == set()
    drop = Cluster.drop_transit_keys

    def drop_too_much(cluster: Cluster) -> None:
        drop(cluster)
        cluster.actions.append(DropKeys(1))

    monkeypatch.setattr(Cluster, "drop_transit_keys", drop_too_much)
    assert "b2 deleted them" in violation(run(text))


@pytest.mark.slow
def test_a_replica_that_was_told_of_the_task_must_trim(monkeypatch: pytest.MonkeyPatch) -> None:
    text = """
        cluster {a1,a2} {b1} {c1}
        config *: cluster-node-timeout 500
        at 2500ms a1: SET bar 1
        at 3s move 5061 to b1
        when a1 enters stream-eof after 150us kill a1
        at 6s start a1
        expect owner 5061 == b1
        expect checks of trimmed > 0
        end 9s
    """
    assert run(text).succeeded
    monkeypatch.setattr(replicas, "on_report", lambda cluster, report: None)
    assert "a2 keeps bar" in violation(run(text), "trimmed")
    untold = text + "at 2900ms partition a1 -> a2\nat 5900ms heal"
    assert run(untold).succeeded
