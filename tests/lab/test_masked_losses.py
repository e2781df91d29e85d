"""An ordinary fault does not hide a defect that loses data.

Each scenario has a fault or a command that could pass for the cause. It succeeds as it is, and
fails when the defect is planted.
"""

import pytest

from pyredis.lab.checks.losses import Cause
from pyredis.lab.cluster.process import SimClusterNode
from pyredis.lab.run.addresses import expand_text
from pyredis.lab.run.simulation import Simulation
from tests.lab.losses import (
    CLUSTER,
    GROUP,
    PAIR,
    SINGLE,
    Plant,
    causes,
    deletes,
    follows,
    run,
    violation,
)


def unobserved(name: str, *argv: str) -> Plant:
    """Return an injectable bug: a server executes a command that the checkers do not see."""

    def plant(simulation: Simulation) -> None:
        node = simulation.servers[name]
        observer, node.on_request = node.on_request, None
        node.ask_now(*(expand_text(simulation, word) for word in argv))
        node.on_request = observer

    return plant


def stops_replicating(name: str) -> Plant:
    """Return an injectable bug: a server stops replicating although its connections stay open."""

    def plant(simulation: Simulation) -> None:
        for endpoint in simulation.nodes[name].host.endpoints:
            if endpoint.state in simulation.nodes[name].parts.replication.primary.replicas:
                endpoint.peer.owner = _Sink()  # type: ignore[assignment]

    return plant


class _Sink:
    def __getattr__(self, name: str) -> object:
        return lambda *args: None


def test_a_crash_does_not_justify_a_primary_that_had_stopped_replicating() -> None:
    text = GROUP + "at 5s kill a\nend 8s"
    assert causes(run(text)) <= {Cause.NOT_REPLICATED}
    assert "has been healthy" in violation(run(text, (2, stops_replicating("a"))))


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "old_fault",
    [
        "at 1s cut a s",
        "at 1s pause a\nat 1100ms resume a",
        "at 7s a: SET k v",
        "network loss 0.001%",
    ],
)
def test_an_unrelated_fault_does_not_justify_replacing_a_healthy_primary(old_fault: str) -> None:
    text = GROUP.replace("until 5s", "until 9s") + f"{old_fault}\nend 10s"
    outcome = run(
        text,
        # The promotion must come within a second, or the check of the replicas' lag fails first.
        (8, stops_replicating("a")),
        (8, unobserved("s", "SENTINEL", "FAILOVER", "mymaster")),
    )
    assert "although a was healthy" in violation(outcome)


def test_a_failover_aborted_long_ago_justifies_nothing() -> None:
    text = PAIR + "at 1s pause b\nat 1200ms a: FAILOVER\nat 1300ms a: FAILOVER ABORT\n"
    text += "at 1400ms resume b\nend 9s"
    outcome = run(text, (4, follows("b", None)), (6, unobserved("a", "REPLICAOF", "b", "6379")))
    assert "b was promoted" in violation(outcome)


def test_a_manual_cluster_failover_must_not_skip_the_pause() -> None:
    def force(simulation: Simulation) -> None:
        node = simulation.nodes["a2"]
        assert node.on_request is not None
        node.on_request(node, [b"CLUSTER", b"FAILOVER"])
        unobserved("a2", "CLUSTER", "FAILOVER", "FORCE")(simulation)

    text = CLUSTER + "at 4s delay a1 -> a2 300ms\nend 9s\n"
    assert not causes(run(text + "at 5s a2: CLUSTER FAILOVER"))
    assert causes(run(text + "at 5s a2: CLUSTER FAILOVER FORCE"))
    assert "a1 handed over" in violation(run(text, (5, force)))


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "mask", ["", "network loss 0.001%", "at 2600ms kill d1"], ids=["none", "loss", "dead voter"]
)
@pytest.mark.slow
def test_a_cluster_must_not_elect_the_replica_that_is_behind(
    mask: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def rank_last(simulation: Simulation) -> None:
        node = simulation.nodes["a3"]
        assert isinstance(node, SimClusterNode)
        monkeypatch.setattr(
            "pyredis.cluster.rules.election.rank",
            lambda cluster: 5 if cluster is node.cluster else 0,
        )

    text = f"""cluster {{a1,a2,a3}} {{b1}} {{c1}} {{d1}} {{e1}}
config *: cluster-node-timeout 1000
config *: cluster-require-full-coverage no
load w to slot 0 from 2500ms until 6s mix none
at 5500ms delay a1 -> a2 9s\nat 6100ms power-off a1\nat 6100ms cut a1 a2\n{mask}\nend 10s"""
    assert not causes(run(text))
    assert "although a3 had them" in violation(run(text, (6, rank_last)))


def test_a_restart_of_the_target_does_not_justify_a_key_that_was_never_sent() -> None:
    text = CLUSTER + "config *: appendonly yes\nat 4s reshard 0 to b1 steps 2\n"
    text += "at 4500ms restart b1\nend 7s"
    assert not causes(run(text))
    assert "a1 deleted them" in violation(run(text, (6.5, deletes("a1"))))


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("text", "name", "key"),
    [
        (PAIR, "a", "ns{}"),
        (CLUSTER + "at 4s reshard 0 to b1\n", "b1", "ns{}{{3560}}"),
    ],
    ids=["replication", "after a move"],
)
def test_loss_of_a_key_other_than_the_ledger_is_detected(text: str, name: str, key: str) -> None:
    text = text.replace("mix none", "rate 200 mix strings") + "end 7s\n"
    keys = [key.format(number) for number in range(6)]
    assert not causes(run(text + f"at 4500ms {name}: DEL {' '.join(keys)}"))
    assert "lost the key ns" in violation(run(text, (4.5, unobserved(name, "DEL", *keys))))


def test_a_stale_read_is_detected() -> None:
    def serve_old(simulation: Simulation) -> None:
        simulation.nodes["a"].ask_now = lambda *args: b"\x80"  # type: ignore[method-assign]

    assert "serves a stale ledger" in violation(run(SINGLE + "end 4s", (2, serve_old)))


def test_appendfsync_always_must_sync() -> None:
    text = SINGLE + "config a: appendonly yes\nconfig a: appendfsync always\n"
    text += "at 2500ms power-off a\nat 3s start a\nend 4s"
    assert not causes(run(text))
    outcome = run(text, (2, unobserved("a", "CONFIG", "SET", "appendfsync", "no")))
    assert "with appendfsync always" in violation(outcome, "restart")
