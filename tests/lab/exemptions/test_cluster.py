"""Runs just inside and just outside the exemptions of the cluster's checks."""

import re
from pathlib import Path

import pytest

from pyredis.base.quorum import majority
from pyredis.cluster import configuration
from pyredis.cluster.extensions.keep_keys.stale import StaleClaims
from pyredis.cluster.model.slots import ALL
from pyredis.cluster.model.view import Cluster
from pyredis.cluster.rules import election, health
from pyredis.lab.checks.losses import Cause
from pyredis.lab.cluster import exemptions, false_alarm_check
from pyredis.lab.cluster.exemptions import Exemption
from pyredis.lab.cluster.failover_model import elections
from pyredis.lab.cluster.process import SimClusterNode
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.replication.role import Replication
from pyredis.testbed.run import Setup, run_real
from tests.lab.losses import CLUSTER, causes, deletes, run, transaction, violation

IMPORT = """
    cluster 3 x 1
    config *: appendonly yes
    config *: appendfsync always
    load w to slot 0 from 2s until 2900ms mix none
    at 3s reshard 0 to b1 steps 4   # b1 has the keys, and a1 still owns the slot.
    at 4600ms start b1
    end 5s
"""


def scenario_of(exemption: Exemption) -> str:
    return (Path(__file__).with_name("cluster") / f"{exemption}.txt").read_text("utf-8")


@pytest.mark.slow
@pytest.mark.parametrize("exemption", Exemption)
def test_an_exemption_is_documented_and_counted(exemption: Exemption) -> None:
    manual = Path(exemptions.__file__).parents[1] / "README.md"
    assert f"| `{exemption}` |" in manual.read_text("utf-8")
    outcome = run(scenario_of(exemption))
    assert outcome.succeeded, outcome.violations[0]
    assert [name for name, count in outcome.exemptions_used.items() if count] == [exemption]


@pytest.mark.linux("A scenario's hosts need all of 127.0.0.0/8")
@pytest.mark.parametrize("exemption", Exemption)
def test_redis_needs_an_exemption_too(exemption: Exemption, reference_server: str) -> None:
    scenario = parse_scenario(scenario_of(exemption))
    outcome = run_real(scenario, 1, Setup(dict.fromkeys(scenario.servers, (reference_server,))))
    assert outcome.succeeded, outcome.violations[0]


def one_less_than_a_majority(voters: int) -> int:
    return majority(voters) - 1


def test_a_replaced_primary_votes_for_a_second_winner_but_its_successor_does_not(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Exempt: two winners of an epoch in which a primary and its successor have both voted."""
    text = """
        cluster {a1} {b1} {c1,c2} {d1,d2} {e1}
        at 3s partition {c1,d1,d2} from {a1,b1,c2,e1}
        at 3500ms c2: CLUSTER FAILOVER FORCE
        at 3700ms d2: CLUSTER FAILOVER FORCE
        end 5s
    """
    monkeypatch.setattr(election, "majority", one_less_than_a_majority)
    assert "has two winners" in violation(run(text), "winner")


@pytest.mark.slow
def test_the_reports_are_too_few_even_with_a_primary_without_slots(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Exempt: a FAIL for which the reports of such primaries complete a majority."""
    text = """
        cluster 5 x 1
        nodes n1
        config *: cluster-node-timeout 1000
        at 1s add-node n1
        at 8s partition a1 from {b1,n1}
        end 12s
    """
    monkeypatch.setattr(health, "majority", one_less_than_a_majority)
    assert "flags the healthy a1 as FAIL" in violation(run(text), "false-alarm")


def test_a_node_forgets_an_import_without_a_power_cut(monkeypatch: pytest.MonkeyPatch) -> None:
    """Exempt: the keys of a slot whose IMPORTING mark was lost in a power cut."""
    write = configuration.write

    def omit_imports(cluster: Cluster) -> str:
        return re.sub(r" \[\d+-<-\w+\]", "", write(cluster))

    monkeypatch.setattr(configuration, "write", omit_imports)
    assert "b1 lost write 0" in violation(run(f"{IMPORT}at 4500ms kill b1"), "restart")


def test_a_power_cut_loses_imported_keys_but_not_the_mark() -> None:
    """Exempt: the keys of a slot that the restarted node neither owns nor imports."""

    def skip_the_aof(simulation: Simulation) -> None:
        simulation.nodes["b1"].parts.aof.feed.flush = lambda *args, **options: None

    outcome = run(f"{IMPORT}at 4500ms power-off b1", (2.9, skip_the_aof))
    assert "b1 lost write 0" in violation(outcome, "restart")


def test_a_source_deletes_a_key_of_which_a_replaced_target_has_only_an_old_copy() -> None:
    """Exempt: the writes that MIGRATE has sent to a primary that has been replaced."""
    text = """
        cluster {a1} {b1,b2} {c1}
        config *: cluster-node-timeout 5000
        load w to slot 0 from 3s until 6s mix none
        at 5s partition b2 from {a1,b1,c1}
        at 5100ms b2: CLUSTER FAILOVER TAKEOVER
        at 5500ms reshard 0 to b1 steps 2
        at 5800ms a1: MIGRATE {b1} ledger:{3560}w 0 1000 COPY
        expect at 6s b1: DBSIZE == 1
        at 7s heal
        end 10s
    """
    assert "a1 deleted them" in violation(run(text, (6.5, deletes("a1"))))


def test_a_promoted_replica_deletes_the_keys_of_a_moved_slot_without_open_slots(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Exempt: the same deletion with that extension."""
    text = """
        cluster {a1,a2} {b1} {c1}
        config *: cluster-node-timeout 1000
        load w to slot 0 from 2500ms until 3s mix none
        at 3500ms partition a1 from a2
        at 3500ms reshard 0 to b1
        at 4s b1: FLUSHALL   # Now only a2 has the writes.
        at 4s power-off a1
        end 9s
    """
    unfollow = Replication.unfollow

    def delete_all_keys(replication: Replication) -> None:
        unfollow(replication)
        db = replication.engine.ks.dbs[0]
        for key in list(db.data):
            db.remove(key)

    assert causes(run(f"{text}set ha-extensions open-slots")) == {Cause.INTERRUPTED_MOVE}
    monkeypatch.setattr(Replication, "unfollow", delete_all_keys)
    assert "a2 deleted them" in violation(run(text))


@pytest.mark.slow
def test_a_moved_slot_loses_its_owner_after_all_nodes_have_read_their_messages() -> None:
    """Exempt: the same loss before that, when a late claim of the source may still be unread."""
    text = """
        cluster 3 x 1
        config *: cluster-node-timeout 2000
        at 3s reshard 0 to b1
        end 13s
    """

    def block(simulation: Simulation) -> None:
        node = simulation.nodes["b1"]
        node.later(node.hold, 1_000_000)

    def drop_the_slot(simulation: Simulation) -> None:
        simulation.nodes["b1"].cluster.assign(1 << 0, None)

    assert run(text, (3.05, block), (4, drop_the_slot)).succeeded
    outcome = run(text, (3.05, block), (4.5, drop_the_slot))
    assert "no node claims the slots 0" in violation(outcome, "one-owner")


def late_claim(extensions: str, heal_ms: int) -> str:
    """Return a scenario in which b1 reads a newer claim of a1 to a slot that it has imported."""
    return f"""
        cluster 3 x 1
        config *: cluster-node-timeout 2000
        config *: cluster-ping-interval 50   # Only heartbeats spread the new epochs.
        set ha-extensions {extensions}
        at 3s reshard 0 to b1 steps 2
        at 3100ms partition b1 from {{a1,c1}}
        at 3200ms b1: CLUSTER SETSLOT 0 NODE {{b1.id}}
        at 3200ms a1: CLUSTER BUMPEPOCH
        at 3400ms c1: CLUSTER BUMPEPOCH
        at 3600ms a1: CLUSTER BUMPEPOCH
        at {heal_ms}ms heal
        at 7s a1: CLUSTER SETSLOT 0 NODE {{b1.id}}
        expect a1: CLUSTER NODES contains " connected 1-5460"
        end 15s
    """


@pytest.mark.parametrize("extensions", ["none", "keep-keys"])
def test_a_claim_of_the_source_after_a_node_timeout_leaves_no_owner(extensions: str) -> None:
    text = late_claim(extensions, heal_ms=5300)
    assert run(text + 'expect b1: CLUSTER NODES contains " connected 5461-10921"').succeeded


def test_a_claim_of_the_source_within_a_node_timeout_leaves_no_owner(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Exempt: the same claim after a node timeout, when ``keep-keys`` no longer outbids it."""
    text = late_claim("keep-keys", heal_ms=3800)
    assert run(text + "expect owner 0 == b1").succeeded
    monkeypatch.setattr(StaleClaims, "before_claim", lambda *_: None)
    assert "no node claims the slots 0" in violation(run(text), "one-owner")


def test_a_node_takes_a_slot_although_the_transaction_has_not_assigned_it() -> None:
    """Exempt: the keys of a slot that an operator's transaction has assigned to another node."""
    assign = transaction("b1", "CLUSTER DELSLOTS 0", "CLUSTER ADDSLOTS 0", "CLUSTER BUMPEPOCH")

    def take(simulation: Simulation) -> None:
        cluster = simulation.nodes["b1"].cluster
        cluster.assign(1 << 0, cluster.myself)  # Its config epoch is larger than that of a1.
        transaction("b1", "PING")(simulation)

    assert causes(run(f"{CLUSTER}end 7s", (4, assign))) == {Cause.ORDERED}
    assert "a1 deleted them" in violation(run(f"{CLUSTER}end 7s", (4, take)))


@pytest.mark.slow
def test_only_the_nodes_of_a_second_cluster_need_not_agree(monkeypatch: pytest.MonkeyPatch) -> None:
    """Exempt: the cluster that a MEET founds with an erased node. Redis' rules need that."""
    text = """
        cluster 3 x 2
        nodes n
        config *: cluster-node-timeout 500
        at 3s power-off a1
        at 3s erase a1
        at 3100ms start a1
        at 3200ms n: CLUSTER MEET 10.0.0.1 6379
        end 16s
    """
    outcome = run(text)
    assert outcome.succeeded, outcome.violations[0]
    assert outcome.checks_made["one-owner"] > 1
    monkeypatch.setattr(exemptions, "_acquainted_groups", lambda nodes: [set(nodes)])
    assert "disagree about slots" in violation(run(text), "one-owner")


@pytest.mark.slow
def test_an_old_fail_flag_starts_an_election_only_by_the_rules_of_redis(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Exempt: a replica without ``fast-detection`` that finds the flag in its ``nodes.conf``."""
    text = """
        cluster {a1,a2} {b1} {c1}
        config *: cluster-node-timeout 1000
        config *: cluster-replica-validity-factor 0
        at 3s pause a1
        at 4900ms kill a2
        at 5200ms resume a1
        at 12s start a2
        end 16s
    """
    assert run(text).succeeded
    monkeypatch.setattr(false_alarm_check, "uses", lambda *_: True)
    assert "a2 requests votes against the healthy a1" in violation(run(text), "false-alarm")


@pytest.mark.slow
def test_replicas_that_have_restarted_cannot_be_ranked() -> None:
    """Exempt: a rival without an offset. An AOF holds none, so the random delay decides."""
    text = """
        cluster {a1,a2,a3} {b1} {c1}
        config *: cluster-node-timeout 1000
        config *: cluster-replica-validity-factor 0
        config *: appendonly yes
        load w to slot 0 by {a1} from 2s until 3500ms mix none
        at 3s kill BEHIND
        at 4s kill {a1,a2,a3}
        at 4010ms start a2
        at 4010ms start a3
        at 6100ms start a1
        end 8s
    """
    found = [causes(run(text.replace("BEHIND", name))) for name in ("a2", "a3")]
    assert {Cause.PASSED_OVER} in found


@pytest.mark.slow
def test_only_an_erased_primary_may_keep_a_slot_that_was_assigned_without_an_epoch(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    text = """
        cluster {a1} {b1} {c1}
        config *: cluster-node-timeout 500
        at 2s a1: CLUSTER BUMPEPOCH
        at 3s kill a1
        at 3s erase a1
        at 3100ms start a1
        at 4s b1: CLUSTER SETSLOT 0 NODE {b1.id}
        end 18s
    """
    assert run(text).succeeded
    monkeypatch.setattr(exemptions.Exemptions, "slots", lambda *_: ALL - 1)
    assert "disagree about slots 0" in violation(run(text), "one-owner")


@pytest.mark.slow
def test_a_replica_that_is_reset_does_not_take_its_primarys_epoch_along() -> None:
    text = """
        cluster {a1} {b1,b2} {c1}
        config *: cluster-node-timeout 500
        set ha-extensions keep-keys
        at 2s kill {a1,b1,c1}
        at 2050ms erase {a1,c1}
        at 2100ms start {a1,b1,c1}
        at 3s b2: CLUSTER RESET SOFT
        at 3100ms b2: CLUSTER MEET 10.0.0.2 6379
        end 20s
    """
    assert run(text).succeeded


@pytest.mark.slow
def test_a_replaced_primary_may_go_on_only_if_it_was_told_to_forget_its_successor(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    text = """
        cluster {a1,a2} {b1} {c1}
        config *: cluster-node-timeout 500
        at 2s partition {a1} from {a2,b1,c1}
        at 3s a1: CLUSTER FORGET {a2.id}
        at 5s heal
        end 8s
    """
    assert run(text).succeeded
    monkeypatch.setattr(SimClusterNode, "forgotten", property(lambda _: (), lambda *_: None))
    assert "a1 accepts writes" in violation(run(text), "replaced")


@pytest.mark.slow
def test_a_replaced_primary_may_go_on_only_if_its_successor_has_been_reset(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    text = """
        cluster {a1,a2} {b1} {c1}
        config *: cluster-node-timeout 500
        at 2s kill a1
        at 5s a2: CLUSTER RESET SOFT
        at 5100ms a2: CLUSTER MEET 10.0.0.4 6379
        at 6s a2: CLUSTER REPLICATE {c1.id}
        at 7s start a1
        end 16s
    """
    assert run(text).succeeded
    monkeypatch.setattr(SimClusterNode, "resets", property(lambda _: 0, lambda *_: None))
    assert "a1 accepts writes" in violation(run(text), "replaced")


@pytest.mark.slow
def test_a_better_replica_is_no_rival_while_it_waits_after_a_forced_election(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    text = """
        cluster {a1,a2,a3} {b1,b2} {c1}
        config *: cluster-node-timeout 2000
        load w to slot 0 from 2s until 4s mix none
        at 2900ms partition {a1} -> {a3}
        at 3s delay {a2} -> {a1,b1,c1} 150ms
        at 3150ms b2: CLUSTER FAILOVER FORCE
        at 3150ms a2: CLUSTER FAILOVER FORCE
        at 3600ms heal
        at 3600ms partition {a1} -> {a3}
        at 4499ms heal
        at 4500ms power-off a1
        end 11s
    """
    assert Cause.PASSED_OVER in causes(run(text))
    monkeypatch.setattr(elections.ElectionModel, "_has_failed_by_command", lambda *_: False)
    assert "although a2 had them" in violation(run(text))
