"""Regression tests for bugs that random simulations have found, each as a minimal scenario."""

from collections.abc import Callable

import pytest

from pyredis.cluster.model.events import ElectionStarted
from pyredis.cluster.model.view import Cluster
from pyredis.cluster.rules import election
from pyredis.lab.cluster.kind import CLUSTERS
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.simulator import Runner
from tests.cluster.rig import SLOT_0
from tests.cluster.scenes import CLUSTER, run
from tests.lab.campaigns import drawn
from tests.soak import harm
from tests.support.scenarios import parse_demanding

WRITERS = """
load x to slot 0 rate 20 from 2s until 7s mix none
load y to slot 5461 rate 20 from 2s until 7s mix none
"""


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(1, 5))
def test_a_late_claim_of_the_old_owner_takes_no_keys(seed: int) -> None:
    text = """
        set ha-extensions keep-keys
        network delay 10ms..20ms
        at 3s reshard 0 to b1 steps 4
        at 3500ms reshard 5461 to c1 steps 4
        at 4s repair
        expect owner 0 == b1
        expect owner 5461 == c1
        expect lost-writes == 0
        end 7s
    """
    run(WRITERS + text, seed)


@pytest.mark.parametrize(("power_cut_ms", "is_mark_lost"), [(3010, True), (4500, False)])
def test_a_power_cut_that_loses_the_importing_mark_loses_the_moved_keys(
    power_cut_ms: int, is_mark_lost: bool
) -> None:
    """Redis 8.8 does not sync the mark either, and deletes the keys of a foreign slot at start."""
    text = f"""
        config *: appendonly yes
        config *: appendfsync always
        load x to slot 0 rate 20 from 2s until 2900ms mix none
        at 3s reshard 0 to b1 steps 4
        at {power_cut_ms}ms power-off b1
        at {power_cut_ms + 100}ms start b1
        expect at 5s b1: DBSIZE == {0 if is_mark_lost else 1}
        end 5s
    """
    simulation = run(text, seed=2)  # With this seed, a rename that is not synced is lost.
    key = simulation.clients["x"].ledger.key
    assert simulation.nodes["b1"].discards_at_start(key) == is_mark_lost
    assert not simulation.nodes["a1"].discards_at_start(key)


def test_a_slot_can_go_back_at_once() -> None:
    text = """
        set ha-extensions keep-keys
        at 3s reshard 0 to b1
        at 3100ms reshard 0 to a1
        expect owner 0 == a1
        expect lost-writes == 0
        end 5s
    """
    run(WRITERS + text)


@pytest.mark.slow
def test_a_power_cut_does_not_hide_that_keys_have_left() -> None:
    text = """
        at 4s reshard 0 to b1 steps 4
        at 4050ms power-off a1
        at 4100ms start a1
        expect a1: CLUSTER NODES contains "[0->-"
        end 5s
    """
    for seed in range(1, 4):
        run(WRITERS + text, seed)


def test_a_migrating_slot_is_not_sent_to_a_third_node() -> None:
    text = """
        at 3s reshard 0 to b1 steps 4
        at 3500ms reshard 0 to c1
        at 4s repair
        expect owner 0 == b1
        expect lost-writes == 0
        end 5s
    """
    run(WRITERS + text)


def test_a_stalled_process_is_not_expected_to_fsync() -> None:
    text = """
        config *: appendonly yes
        at 3900ms pause a1
        at 7s power-off a1
        at 7100ms start a1
        end 8s
    """
    run(WRITERS + text)


@pytest.mark.slow
def test_a_repair_keeps_the_copy_that_clients_have_used() -> None:
    text = """
        at 4s b1: CLUSTER SETSLOT 0 IMPORTING {a1.id}
        at 4100ms a1: MIGRATE {b1} ledger:{3560}x 0 1000 COPY
        at 5s repair
        expect b1: CLUSTER COUNTKEYSINSLOT 0 == 0
        expect a1: GETBIT ledger:{3560}x 50 == 1
        end 7s
    """
    run(WRITERS + text)


@pytest.mark.slow
def test_no_manual_failover_to_a_replica_that_has_not_noticed_a_restart() -> None:
    text = """
        config a1: repl-diskless-sync-delay 4
        load x to slot 0 rate 20 from 2s until 12s mix none
        at 7s kill a1
        at 7100ms start a1
        at 9500ms a2: CLUSTER FAILOVER
        always from 9500ms until 11s owner 0 == a1
        expect owner 0 == a2
        end 14s
    """
    run(text)


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(1, 4))
def test_a_stalled_node_sets_no_fail_from_old_reports(seed: int) -> None:
    text = """
        config *: cluster-replica-no-failover yes
        config a1: loglevel verbose
        at 3s partition b1 from c1
        expect at 5300ms log a1 contains "as not reachable"
        at 5400ms pause a1
        at 6s heal
        at 12s resume a1
        expect log a1 lacks "as failing"
        end 13s
    """
    run(text, seed)


def test_a_write_migrates_with_its_key_while_its_reply_is_in_flight() -> None:
    """A write migrates with its key before its reply arrives, and the target loses it in a crash.

    The checks must not blame the source.
    """
    text = """
        load x to slot 0 rate 20 from 2s until 4100ms mix none
        at 4s partition a1 -> x
        at 4200ms reshard 0 to b1 steps 4
        at 4300ms heal
        at 4400ms kill b1
        at 4500ms start b1
        expect lost-writes > 0
        end 8s
    """
    run(text)


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(1, 5))
def test_a_power_cut_does_not_undo_a_move_that_needed_no_new_epoch(seed: int) -> None:
    """A slot migration survives a power cut even if it needed no new config epoch.

    Otherwise no node would claim the slot, and any old claim to it would win.
    """
    text = """
        at 4s reshard 0-1 to b1
        at 4050ms power-off b1
        at 4100ms start b1
        expect owner 1 == b1
        expect agree
        end 8s
    """
    run(text, seed)


@pytest.mark.sample(1)
@pytest.mark.parametrize("at_ms", [4001, 4050, 4101, 4150])
@pytest.mark.parametrize("extensions", ["none", "keep-keys,open-slots"])
def test_a_slot_that_is_claimed_during_a_manual_failover_keeps_its_keys(
    at_ms: int, extensions: str
) -> None:
    """The claim can reach the replica after its election."""
    text = f"""
        set ha-extensions {extensions}
        load x to slot 0 rate 20 from 2s until 3s mix none
        at 3200ms reshard 0 to b1 steps 4
        at 3500ms delay b1 -> b2 100ms
        at 4s b2: CLUSTER FAILOVER
        at {at_ms}ms b1: CLUSTER SETSLOT 0 NODE {{b1.id}}
        at {at_ms + 1}ms a1: CLUSTER SETSLOT 0 NODE {{b1.id}}
        at 6s repair
        expect served
        expect lost-writes == 0
        end 8s
    """
    run(text)


def test_a_replication_ping_does_not_spoil_a_manual_failover() -> None:
    """The replica waits for exactly the final offset, so a later PING would take it too far.

    Here it lags, and so applies the last write together with whatever follows that write.
    """
    text = """
        config *: repl-ping-replica-period 1
        load x to slot 0 rate 20 from 3s until 4s mix none
        at 3500ms a2: CLIENT PAUSE 2000 WRITE
        at 4s a2: CLUSTER FAILOVER
        expect owner 0 == a2
        end 7s
    """
    run(text)


def test_writes_move_with_their_slot() -> None:
    """A slot migrates with its writes, and later returns without them.

    The checks must not blame its first owner for the loss.
    """
    text = """
        load x to slot 0 rate 20 from 2s until 3s mix none
        at 4s reshard 0 to b1
        at 4400ms kill b1
        at 4500ms start b1
        at 7s reshard 0 to a1
        expect owner 0 == a1
        expect lost-writes > 0
        end 8s
    """
    run(text)


@pytest.mark.slow
def test_a_takeover_gives_each_side_of_a_partition_a_majority() -> None:
    text = """
        config *: cluster-require-full-coverage no
        at 3s kill c1
        at 3s partition {a1,c1} from {a2,b1,b2,c2}
        at 5s a2: CLUSTER FAILOVER TAKEOVER
        at 7s start c1
        expect at 10s c1: SET foo one == OK
        expect at 10s c2: SET foo other == OK
        at 11s heal
        eventually from 11s within 20s agree
    """
    run(text)


def violations_after(decide: Callable[[Cluster], None]) -> list[str]:
    """Let b1 fail, and return the violations after its replica b2 has decided this in one batch.

    A scenario alone would reach such a batch only with a lucky seed.
    """
    scenario = parse_demanding(CLUSTER + "at 3s kill b1\nend 5150ms")
    simulation = Simulation(scenario, 1, kind=CLUSTERS)
    node = simulation.nodes["b2"]
    simulation.world.at(4_950_000, lambda: decide(node.cluster))
    outcome = simulation.run()
    assert any(isinstance(decision, ElectionStarted) for _, decision in node.decisions)
    return [str(violation) for violation in outcome.violations]


def test_an_election_won_in_its_first_batch_is_not_reported_as_stale() -> None:
    """The promotion erases the age of the data before the checks read the batch's decisions."""

    def win(cluster: Cluster) -> None:
        assert cluster.myself.is_replica
        election.request_votes(cluster, election.schedule(cluster, delay_ms=0))
        for voter in cluster.voters():
            election.on_vote(cluster, voter, cluster.current_epoch)
        election.run(cluster)
        assert not cluster.myself.is_replica

    # The test has made up the votes, so no disk has them.
    assert [each for each in violations_after(win) if "not on the disk" not in each] == []


def test_a_vote_request_is_checked_against_the_candidates_current_primary() -> None:
    """The failure of the previous primary does not excuse it."""

    def stand_against_a1(cluster: Cluster) -> None:
        [cluster.myself.primary] = [voter for voter in cluster.voters() if voter.slots & SLOT_0]
        election.request_votes(cluster, election.schedule(cluster, delay_ms=0))

    violations = violations_after(stand_against_a1)
    assert "b2 requests votes against the healthy a1" in "".join(violations)


def test_a_replica_that_exits_on_a_full_disk_may_lose_its_last_batch() -> None:
    text = """
        config a2: appendonly yes
        config a2: appendfsync always
        load x to slot 0 rate 20 from 2s until 4s mix none
        at 3s fill-disk a2
        at 4s free-disk a2
        at 4s start a2
        end 5s
    """
    run(text)


@pytest.mark.slow
def test_a_stalled_replica_wins_no_election_on_an_old_fail_flag() -> None:
    text = """
        config a2: cluster-replica-no-failover yes
        config *: cluster-replica-validity-factor 0
        at 3s pause a1
        at 5300ms resume a1
        expect at 5400ms a2: CLUSTER NODES contains "master,fail "
        at 5500ms pause a2
        at 6s a2: CONFIG SET cluster-replica-no-failover no
        at 14s resume a2
        expect a2 INFO replication role == slave
        end 17s
    """
    run(text)


@pytest.mark.slow
def test_with_the_plain_rules_a_late_claim_of_the_source_deletes_moved_keys() -> None:
    """The checks must explain this loss, which is that of Redis."""
    text = """
        config *: cluster-ping-interval 50   # Only heartbeats spread the new epochs.
        config *: cluster-node-timeout 2000
        load x to slot 0 rate 20 from 2s until 3s mix none
        at 3100ms reshard 0 to b1 steps 4
        at 3200ms partition b1 -> {a1,a2,b2,c1,c2}
        at 3210ms b1: CLUSTER SETSLOT 0 NODE {b1.id}
        at 3220ms a1: CLUSTER BUMPEPOCH
        at 3420ms c1: CLUSTER BUMPEPOCH
        at 3620ms a1: CLUSTER BUMPEPOCH
        at 3820ms heal
        expect b1: DBSIZE == 0
        expect lost-writes == 20
        end 5s
    """
    run(text)


@pytest.mark.slow
def test_the_report_of_a_voter_that_is_replaced_in_the_same_batch_is_no_false_alarm() -> None:
    """Two voters stall on their disks, and flag the third. One of them has a successor by then."""
    seed = 910_003
    assert not harm.run(harm.draw("cluster", seed), seed, "all").violation


@pytest.mark.slow
def test_wait_counts_a_replica_that_has_deleted_the_key_with_its_lost_slot() -> None:
    seed = 910_011
    assert not harm.run(harm.draw("cluster", seed), seed, "none").violation


@pytest.mark.slow
def test_wait_counts_a_replica_that_is_reset_while_its_acknowledgement_travels() -> None:
    text = """
        load x to slot 0 rate 10 from 2s until 4s mix none wait 1 1s
        at 2900ms delay a2 -> a1 300ms
        at 2900ms slow-disk a2 500ms
        at 3150ms a2: CLUSTER RESET
        expect checks of wait > 0
        end 4s
    """
    run(text)


@pytest.mark.slow
@pytest.mark.parametrize("extensions", ["none", "all"])
def test_the_startup_guard_holds_no_empty_shard_after_a_full_stop(extensions: str) -> None:
    names = ("a1", "a2", "b1", "b2", "c1", "c2")
    text = f"""
        config *: ha-extensions {extensions}
        config *: startup-guard yes
        config *: appendonly yes
        load x to slot 0 rate 20 from 2s until 3s mix none
        expect a2: DBSIZE == 1
        expect b2 INFO replication master_link_status == up
        expect c2 INFO replication master_link_status == up
        end 7s
    """
    run(text + "".join(f"at 4s kill {name}\nat 4500ms start {name}\n" for name in names))


@pytest.mark.slow
@pytest.mark.parametrize(("extensions", "requests"), [("none", 1), ("fast-detection", 0)])
def test_a_saved_fail_flag_makes_only_redis_request_votes_against_a_healthy_primary(
    extensions: str, requests: int
) -> None:
    text = f"""
        set ha-extensions {extensions}
        config a2: cluster-replica-validity-factor 0
        at 3s a2: CONFIG SET cluster-replica-no-failover yes
        at 3s pause a1
        at 6500ms a2: CLUSTER SAVECONFIG
        at 6600ms kill a2
        at 6700ms resume a1
        at 14s start a2
        end 17s
    """
    decisions = run(text).nodes["a2"].decisions
    assert sum(type(each).__name__ == "ElectionStarted" for _, each in decisions) == requests


@pytest.mark.sample(1)
@pytest.mark.parametrize("persistence", ['save ""', "save 3600 1", "appendonly yes"])
def test_a_promoted_node_that_restarts_from_its_old_file_takes_its_data_back(
    persistence: str,
) -> None:
    """Its full disk has kept it from recording its promotion, so it starts as a replica."""
    run(f"""
        set ha-extensions all
        set startup-guard yes
        config b2: {persistence}
        load w to slot 5461 rate 20 from 2s until 4s
        at 3s b2: SAVE
        at 5s fill-disk b2
        at 5001ms b2: CLUSTER FAILOVER
        at 5700ms kill b2
        at 5740ms start b2
        at 9s free-disk b2
        expect lost-writes == 0
        end 20s
    """)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [7044, 7164])
def test_the_offset_of_a_restarted_primary_proves_no_deletion(seed: int) -> None:
    """In these runs, a source restarts before its replica has the deletions of a lost slot."""
    outcome = Runner(CLUSTERS).run(drawn("cluster", seed, has_defaults=True), seed)
    assert outcome.succeeded, outcome.violations[0]
