"""Each cause of a lost write is assigned where it applies, and nowhere else.

A typical test has one run whose loss has a valid cause, and runs that differ in one condition of
that cause and must be violations. Correct servers do not lose writes in these ways, so the tests
inject a defect (a ``Plant``).
"""

import pytest

from pyredis.lab.checks.losses import Cause
from pyredis.lab.run.addresses import expand_text
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.story.recorder import record
from pyredis.lab.world.world import US_PER_S
from pyredis.replication.failover import Failover
from pyredis.sentinel.model.failover import Mode, Selection
from pyredis.sentinel.model.group import Group
from pyredis.tools.lab import SHIPPED
from tests.lab.losses import (
    CLUSTER,
    GROUP,
    PAIR,
    SINGLE,
    SYNC,
    Plant,
    causes,
    deletes,
    follows,
    run,
    violation,
)
from tests.support.scenarios import parse_demanding

BEST_COPY_AT_ONCE = "set ha-extensions best-copy\nconfig sentinels: ha-data-wait 0\n"
B_IS_BEHIND = "at 4s partition a from b\nat 6s kill a\nend 10s\n"


@pytest.fixture
def b_is_selected(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make Sentinel always select the replica b."""

    def only_b(group: Group, now_ms: int, mode: Mode) -> Selection:
        return Selection(mode, [each for each in group.replicas.values() if each.name[0] == "b"])

    monkeypatch.setattr("pyredis.sentinel.rules.selection.select", only_b)


@pytest.mark.parametrize("cause", list(Cause)[3:], ids=lambda cause: cause.value)
def test_each_protocol_cause_has_a_built_in_scenario(cause: Cause) -> None:
    assert cause in causes(run((SHIPPED / f"loss-{cause.value}.txt").read_text()))


@pytest.mark.slow
@pytest.mark.parametrize("name", ["late-claim", "overruled-claim", "unreplicated-import"])
def test_the_scenario_of_an_atomic_move_loses_nothing_without_the_move(name: str) -> None:
    lines = (SHIPPED / f"loss-{name}.txt").read_text().splitlines()
    kept = [each for each in lines if not each.startswith("expect") and "move 0 to" not in each]
    outcome = run("\n".join(kept))
    assert outcome.succeeded
    assert outcome.counters["acked"] > 0
    assert not outcome.lost


# not-replicated


def test_write_on_no_replica_is_not_replicated() -> None:
    text = GROUP + B_IS_BEHIND.replace("from b", "from {b,c}")
    assert causes(run(text)) == {Cause.NOT_REPLICATED}


@pytest.mark.sample(1)
@pytest.mark.parametrize("obstacle", ["config c: replica-priority 0", "at 5500ms pause c"])
def test_write_only_on_an_ineligible_replica_is_not_replicated(obstacle: str) -> None:
    assert causes(run(f"{GROUP}{B_IS_BEHIND}{obstacle}")) == {Cause.NOT_REPLICATED}


@pytest.mark.usefixtures("b_is_selected")
def test_skipping_an_eligible_replica_is_a_violation() -> None:
    assert "although c had them and could be promoted" in violation(run(GROUP + B_IS_BEHIND))


@pytest.mark.slow
def test_a_slow_link_does_not_excuse_skipping_a_replica(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyredis.sentinel.rules.selection.sort_key", lambda node: node.name)
    faults = """
        at 4s partition a from b
        at 9s throttle c -> s 50kb
        at 12s kill a
        end 16s
    """
    assert "although c had them and could be promoted" in violation(run(GROUP + faults))


def test_a_healthy_primary_must_not_be_replaced() -> None:
    text = GROUP.replace("until 5s", "until 5s rate 200") + "network delay 20ms..21ms\nend 7s"
    outcome = run(text, (4, follows("b", None)), (4.5, follows("a", "b")))
    assert "although a was healthy" in violation(outcome)


def test_a_manual_failover_must_lose_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    text = PAIR + "at 3s partition a -> b\nat 4s a: FAILOVER\n"
    text += "at 4000001us cut a b\nat 4001ms heal\nend 8s"
    assert not causes(run(text))
    monkeypatch.setattr(
        Failover,
        "_synced_replica",
        lambda self: next(iter(self._replication.primary.replicas.values())),
    )
    assert "although a had them" in violation(run(text))


# not-persisted


@pytest.mark.parametrize(
    ("lines", "why"),
    [
        ("config a: appendonly yes\nat 2900ms power-off a\nat 5s start a", "everysec: not synced"),
        ('config a: save ""\nat 4s kill a\nat 5s start a', "without an AOF or a snap"),
        ("at 2s a: SAVE\nat 4s kill a\nat 5s start a", "after its last snapshot"),
        ("config a: appendonly yes\nat 4s kill a\nat 4500ms erase a\nat 5s start a", "was erased"),
        ('config a: save ""\nat 4s kill a', "no file has the writes"),
    ],
)
def test_write_in_no_file_is_not_persisted(lines: str, why: str) -> None:
    outcome = run(f"{SINGLE}{lines}\nend 6s")
    assert causes(outcome) == {Cause.NOT_PERSISTED}
    assert why in outcome.lost[0].why


@pytest.mark.parametrize("name", ["a", "b"])
def test_a_write_that_the_fsync_policy_guaranteed_must_survive(name: str) -> None:
    def truncate(simulation: Simulation) -> None:
        for file_name, file in simulation.nodes[name].disk._names.items():
            if file_name.endswith(".incr.aof"):
                file.data.clear()

    text = f"{PAIR}config *: appendonly yes\nat 6s kill {name}\nat 7s start {name}\nend 8s"
    assert not causes(run(text))
    assert f"{name} lost write" in violation(run(text, (6.5, truncate)), "restart")


def test_a_later_crash_does_not_justify_a_deletion() -> None:
    text = f'{SINGLE}config a: save ""\nat 5s kill a\nat 6s start a\nend 7s'
    assert "a deleted them at 4.000 s" in violation(run(text, (4, deletes("a"))))


# ordered


@pytest.mark.parametrize(
    "lines",
    [
        "at 6s a: FLUSHALL",
        "at 6s a: DEL ledger:w",
        "at 6s a/me: MULTI\nat 6100ms a/me: FLUSHDB\nat 6200ms a/me: EXEC",
        "at 3s b: REPLICAOF NO ONE\nat 6s a: REPLICAOF b",
    ],
)
def test_loss_by_an_operator_command_is_ordered(lines: str) -> None:
    assert causes(run(f"{PAIR}{lines}\nend 9s")) == {Cause.ORDERED}


@pytest.mark.parametrize(
    "order",
    ["at 500ms a: FLUSHALL", "at 6s a: DEL other", "at 6s b: FLUSHALL", "at 6s a: GET ledger:w"],
)
def test_a_command_on_other_data_does_not_justify_a_deletion(order: str) -> None:
    assert "a deleted them" in violation(run(f"{PAIR}{order}\nend 7s", (6, deletes("a"))))


def test_only_a_command_justifies_following_an_unrelated_primary() -> None:
    text = f"{PAIR}nodes f\nconfig f: repl-diskless-sync-delay 0\nend 9s\n"
    assert causes(run(text + "at 6s a: REPLICAOF f")) == {Cause.ORDERED}
    assert "no operator had requested" in violation(run(text, (6, follows("a", "f"))))


def test_only_a_command_justifies_promoting_a_lagging_replica() -> None:
    text = f"{GROUP}{B_IS_BEHIND}at 6s kill s\n"
    assert causes(run(text + "at 6200ms b: REPLICAOF NO ONE")) == {Cause.ORDERED}
    outcome = run(text, (6.2, follows("b", None)))
    assert "although c had them" in violation(outcome)


@pytest.mark.usefixtures("b_is_selected")
def test_sentinel_failover_does_not_justify_a_wrong_selection() -> None:
    text = GROUP + "at 4s partition a from b\nat 6s s: SENTINEL FAILOVER mymaster\nend 10s"
    assert "although c had them" in violation(run(text))


# restarted-primary


def test_only_the_restart_of_the_primary_justifies_its_replicas_loss() -> None:
    restart = "at 6s kill NAME\nat 6100ms start NAME\nend 9s\n"
    assert causes(run(GROUP + restart.replace("NAME", "a"))) == {Cause.RESTARTED_PRIMARY}
    # b is a replica by a command, so it comes back as an empty primary that no failover chose.
    text = GROUP.replace("config {b,c}: replicaof {a}", "config c: replicaof {a}")
    text += "at 100ms b: REPLICAOF a\nat 5900ms kill s\n" + restart.replace("NAME", "b")
    outcome = run(text, (7, follows("a", "b")))
    assert "which no failover had chosen" in violation(outcome)


@pytest.mark.parametrize("asked", [True, False])
def test_restart_after_an_unrequested_handover_is_a_violation(asked: bool) -> None:
    def hand_over(simulation: Simulation) -> None:
        simulation.nodes["a2"].on_request = None  # so the command is not an operator's

    text = f"""{CLUSTER}config a1: appendonly yes\nconfig a2: save ""
at 7s a2: CLUSTER FAILOVER\nat 7500ms kill a2\nat 7600ms start a2\nend 11s"""
    if asked:
        assert causes(run(text)) == {Cause.RESTARTED_PRIMARY}
    else:
        assert "without an operator's command" in violation(run(text, (6.9, hand_over)))


# two-primaries


def test_two_primaries_justify_only_the_writes_after_the_takeover() -> None:
    outcome = run((SHIPPED / "loss-two-primaries.txt").read_text())
    before, after = outcome.lost
    assert (before.cause, after.cause) == ("not-replicated", "two-primaries")
    assert f"was promoted at {before.last_us // US_PER_S}." in after.why


def test_two_primaries_do_not_justify_a_deletion() -> None:
    text = (SHIPPED / "loss-two-primaries.txt").read_text().replace("expect lost-writes > 20", "")
    assert "n2 deleted them" in violation(run(text, (12.5, deletes("n2"))))


def test_a_primary_may_copy_its_lagging_replica_only_if_it_is_told_to() -> None:
    text = f"{PAIR}at 4s b: CLIENT PAUSE 5000 WRITE\nend 12s\n"
    assert causes(run(text + "at 6s a: REPLICAOF {b}")) == {Cause.ORDERED}
    assert "from its own replica" in violation(run(text, (6, follows("a", "b"))))


def test_a_replaced_primary_is_demoted_although_its_successor_follows_it() -> None:
    """Sentinel's last INFO of b is from before 18 s, so it still takes b for a primary."""
    text = f"""
        nodes a b
        config b: replicaof {{a}}
        {SYNC}
        sentinels s
        monitor m a quorum 1 down-after 3s failover-timeout 5s
        load w to a from 19s until 20s mix none
        at 2s kill a
        at 11s start a
        at 18s b: REPLICAOF {{a}}
        at 19s b: CLIENT PAUSE 3500 WRITE
        end 25s
    """
    assert causes(run(text)) == {Cause.TWO_PRIMARIES}


def test_a_second_leader_does_not_know_whom_the_first_has_promoted() -> None:
    text = f"""
        nodes a b c
        config {{b,c}}: replicaof {{a}}
        config c: replica-priority 10
        {SYNC}
        sentinels s t
        monitor m a quorum 2 down-after 1s failover-timeout 5s
        load w to c from 7s until 8s mix none
        at 4s partition t from c
        at 5s s: SENTINEL FAILOVER m
        at 5500ms kill s
        at 9s t: SENTINEL FAILOVER m
        at 12s heal
        end 30s
    """
    assert causes(run(text)) == {Cause.TWO_PRIMARIES}


def test_keys_that_move_to_a_replaced_primary_are_lost_but_must_not_be_deleted() -> None:
    text = """
        cluster {a1} {b1,b2} {c1}
        config *: cluster-node-timeout 5000
        load w to slot 0 from 3s until 4s mix none
        at 5s partition b2 from {a1,b1,c1}
        at 5100ms b2: CLUSTER FAILOVER TAKEOVER
        at 5500ms reshard 0 to b1 steps 4
        at 7s heal
        end 10s
    """
    assert causes(run(text)) == {Cause.TWO_PRIMARIES}
    assert "a1 deleted them" in violation(run(text, (5.3, deletes("a1"))))


def test_a_primary_of_another_shard_is_not_a_second_primary() -> None:
    def give_slots_away(simulation: Simulation) -> None:
        node = simulation.nodes["b1"]
        node.on_request = None  # so the commands are not an operator's
        own_id = expand_text(simulation, "{b1.id}")
        node.ask_now("CLUSTER", "SETSLOT", "0", "NODE", own_id)

    text = f"{CLUSTER}at 1s a1: CLUSTER DELSLOTSRANGE 1 5460\nend 10s\n"
    text += "config *: cluster-require-full-coverage no\nat 6500ms b1: CLUSTER BUMPEPOCH"
    assert "of another shard" in violation(run(text, (7, give_slots_away)))


# priority


@pytest.mark.sample(1)
@pytest.mark.usefixtures("b_is_selected")
@pytest.mark.parametrize(
    "lines",
    [
        "config b: replica-priority 200\n" + B_IS_BEHIND,
        "config b: replica-priority 10\nat 6s kill a\nat 6s kill b\nat 6100ms start b\nend 10s",
        "config b: replica-priority 10\nnodes f\nconfig f: repl-diskless-sync-delay 0\n"
        "at 5500ms b: REPLICAOF f\nat 6s kill a\nend 10s",
    ],
    ids=["worse priority", "empty", "foreign"],
)
def test_priority_justifies_only_a_better_replica_of_the_same_primary(lines: str) -> None:
    assert "although c had them and could be promoted" in violation(
        run(GROUP + BEST_COPY_AT_ONCE + lines)
    )


# interrupted-move


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "lines",
    [
        "",
        "at 4500ms kill c1\nat 4600ms start c1",
        "at 4500ms restart b1",
        "at 500ms restart b1\nat 4s kill a2",
    ],
    ids=["no fault", "another node restarts", "after the move", "before the move"],
)
def test_a_move_justifies_nothing_unless_it_was_interrupted(lines: str) -> None:
    text = f"{CLUSTER}config *: appendonly yes\nat 4s reshard 0 to b1\n{lines}\nend 9s"
    assert not causes(run(text))
    assert "b1 deleted them" in violation(run(text, (8, deletes("b1"))))


def test_an_interrupted_move_justifies_nothing_after_the_slot_has_settled() -> None:
    def forget_slot(simulation: Simulation) -> None:
        node = simulation.nodes["b1"]
        node.on_request = None  # so the command is not an operator's
        node.ask_now("CLUSTER", "DELSLOTS", "0")

    text = (SHIPPED / "loss-interrupted-move.txt").read_text().partition("expect")[0] + "end 16s"
    assert "b1 deleted them" in violation(run(text, (15, forget_slot), (15, deletes("b1"))))


def test_an_interrupted_move_does_not_justify_a_deletion_by_the_owner() -> None:
    text = (SHIPPED / "loss-interrupted-move.txt").read_text().partition("at 13s")[0] + "end 13s"
    text = text.replace("until 7s", "until 12s") + "\nat 10s a1: CLUSTER SETSLOT 0 STABLE"
    assert "a1 deleted them" in violation(run(text, (12.5, deletes("a1"))))


def test_a_deletion_is_not_justified_by_the_files_of_a_replica_that_is_down() -> None:
    text = f"{PAIR}config b: appendonly yes\nat 6s kill b\nat 8s kill a\nend 9s"
    assert "a deleted them" in violation(run(text, (7, deletes("a"))))


def test_a_replica_without_a_link_must_not_delete_data() -> None:
    text = f"{PAIR}at 1s a: SET other 1\nat 6s kill a\nend 8s"
    assert "b deleted write 0" in violation(run(text, (7, deletes("b"))))


def test_slot_assigned_without_its_keys_is_ordered() -> None:
    text = (
        f"{CLUSTER}at 7s b1: CLUSTER SETSLOT 0 NODE {{b1.id}}\nat 7s b1: CLUSTER BUMPEPOCH\nend 9s"
    )
    assert causes(run(text)) == {Cause.ORDERED}
    other = text.replace("SETSLOT 0", "SETSLOT 1")
    assert "a1 deleted them" in violation(run(other, (8, deletes("a1"))))


# Temporary losses, and writes that are not lost


def test_a_temporarily_lost_write_is_a_violation() -> None:
    def set_first_byte(value: int) -> Plant:
        def plant(simulation: Simulation) -> None:
            data = simulation.nodes["a"].engine.ks.dbs[0].data
            data[b"ledger:w"] = bytes([value]) + bytes(data[b"ledger:w"])[1:]

        return plant

    outcome = run(SINGLE, (2, set_first_byte(0)), (2.5, set_first_byte(255)))
    assert "w would read an older ledger on a" in violation(outcome)


@pytest.mark.parametrize("lines", ["", "config f: appendonly yes\nat 5900ms kill f"])
def test_a_failover_loses_no_writes_of_an_unrelated_primary(lines: str) -> None:
    text = GROUP + "nodes f\nconfig f: repl-diskless-sync-delay 0\nload v to f until 5s mix none\n"
    assert not causes(run(f"{text}at 5500ms c: REPLICAOF f\nat 6s kill a\nend 10s\n{lines}"))


@pytest.mark.parametrize(
    ("text", "where"),
    [
        (PAIR + "at 6s power-off a", "b (a replica)"),
        (GROUP + "at 6s power-off a\nat 6s power-off s", "b (a replica), c (a replica)"),
        (CLUSTER + "at 7s kill a1\nat 7s kill b1", "a2 (a replica)"),
        (SINGLE + "config a: appendonly yes\nat 4s kill a", "a (down"),
    ],
    ids=["replication", "sentinel", "cluster", "files"],
)
def test_unavailable_is_not_lost(text: str, where: str) -> None:
    text += "\nexpect unavailable-writes > 30\nexpect lost-writes == 0\nend 10s"
    outcome, story = record(parse_demanding(text), 1)
    assert not causes(outcome)
    assert story["unavailable"][0]["where"].startswith(where)


# Verdicts that must not be violations


@pytest.mark.slow
def test_a_reset_replica_does_not_succeed_its_old_primary() -> None:
    text = """cluster {a1} {b1,b2} {c1,c2}
config *: cluster-node-timeout 1000
load w to slot 0 from 2500ms until 9s mix none
config c2: repl-diskless-sync-delay 2
at 3s b2: CLUSTER RESET HARD
at 3s c2: CLUSTER RESET HARD
at 3s b1: CONFIG SET repl-diskless-sync-delay 100
at 4s reshard 0 to b1
at 4500ms add-replica c2 to b1
at 7500ms c2: CLUSTER FAILOVER TAKEOVER
"""
    assert causes(run(text + "end 12s"))
    # b1 has the writes until its full sync, but the result must not claim "no failover".
    assert not any("no failover" in each for each in run(text + "end 8s").remarks)


def test_a_second_primary_loses_to_one_that_was_elected_before_its_restart() -> None:
    text = GROUP.replace("config {b,c}: replicaof {a}", "config c: replica-priority 0")
    text = text.replace("until 5s", "until 14s")
    text += """config *: appendonly yes
at 100ms b: REPLICAOF a\nat 100ms c: REPLICAOF a
at 11s kill b\nat 11100ms start b\nat 11500ms kill a
at 11500ms partition a from s
at 13s start a\nat 14200ms kill b\nat 14300ms start b\nat 15s heal
eventually from 15s within 40s a INFO replication master_link_status == up
end 16s"""
    assert Cause.TWO_PRIMARIES in causes(run(text))


def test_the_plain_rules_prefer_an_empty_replica_with_a_better_priority() -> None:
    text = """
        nodes n1 n2 n3
        config {n2,n3}: replicaof {n1}
        config n2: replica-priority 10
        set repl-diskless-sync-delay 0
        sentinels s1 s2 s3
        monitor mymaster n1 quorum 2 down-after 1s failover-timeout 4s
        load w to mymaster rate 5 mix none
        at 3s kill {n1,n2}
        at 3100ms erase n2
        at 3200ms start n2
        end 8s
    """
    outcome = run(text)
    assert (outcome.violations, [each.cause for each in outcome.lost]) == ([], ["priority"])
