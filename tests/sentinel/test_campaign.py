"""Regression tests for Sentinel bugs that random simulations have found, as minimal scenarios."""

import pytest

from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.render import render
from pyredis.lab.sentinel.kind import SENTINELS
from pyredis.lab.simulator import Runner
from tests.lab.campaigns.sentinel import random_scenario
from tests.support.scenarios import parse_demanding

FOUND = {
    # The replica's last INFO is too old. The request for a new one leaves after the vote is saved.
    "saving the vote takes longer than a tick": """\
nodes a b
config b: replicaof {a}
config *: repl-diskless-sync-delay 0
sentinels s
monitor mymaster a quorum 1 down-after 1s
at 6s slow-disk s 100ms
at 7s kill a
eventually from 7s within 4s primary mymaster == b
""",
    # The primary follows b, and no Sentinel has seen why.
    "a leader dies while the primary hands over": """\
nodes a b c
config {b,c}: replicaof {a}
config {a,c}: replica-priority 0
config *: repl-diskless-sync-delay 0
sentinels s
monitor mymaster a quorum 1 down-after 300ms failover-timeout 4s
at 5s s: SENTINEL FAILOVER mymaster COORDINATED
at 5003ms kill s
at 12s start s
eventually from 12s within 25s primary mymaster != a
eventually from 12s within 40s agree mymaster
""",
    # The primary refuses the second order. That must not end the first handover, or its pause.
    "two coordinated failovers at once": """\
nodes a b c
config {b,c}: replicaof {a}
config *: repl-diskless-sync-delay 0
sentinels s t u
monitor mymaster a quorum 2 down-after 1s failover-timeout 4s
at 5s pause c
at 5s pause b
at 5001ms a: SET key value
at 5002ms s: SENTINEL FAILOVER mymaster COORDINATED
at 5050ms t: SENTINEL FAILOVER mymaster COORDINATED
at 5600ms resume c
at 5600ms resume b
expect events -failover-abort-master-timeout <= 1
expect events +promoted-slave == 1
expect at 5590ms a: INFO commandstats lacks unpause
eventually from 6s within 1s primary mymaster != a
eventually from 6s within 10s agree mymaster
""",
    # s reaches a by IPv4 and b by IPv6, and announces its own end of each link.
    "a Sentinel with two addresses": """\
nodes a b
config b: replicaof {a}
config b: replica-announce-ip {b.ip6}
config *: repl-diskless-sync-delay 0
sentinels s t
config sentinels: sentinel announce-ip ""
monitor mymaster a quorum 2 down-after 1s
expect events +sentinel-address-switch < 3
end 10s
""",
    # c has more data than b, and must not be taken for a replica of a server outside the group.
    "a replica follows the second address of the primary": """\
nodes a b c
config b: replicaof {a}
config c: replicaof {a.ip6} {a.port}
config *: repl-diskless-sync-delay 0
sentinels s
monitor mymaster a quorum 1 down-after 1s
set ha-extensions best-copy
load x to a rate 20 mix none until 4s
at 3s partition a -> b
at 4s power-off a
expect primary mymaster == c
end 9s
""",
    # The writes on c are lost because it was a second primary, not by the failover from a to b.
    "a failover while a replica has restarted as a primary": """\
nodes a b c
config b: replicaof {a}
config *: repl-diskless-sync-delay 0
sentinels s
monitor mymaster a quorum 1 down-after 500ms
load x to a rate 10 mix none until 5s
load y to c rate 10 mix none from 4s until 5s
at 10ms c: REPLICAOF a
at 3s kill c
at 3500ms start c
at 5s kill a
expect primary mymaster == b
expect lost-writes of y > 0
end 8s
""",
    "a failover while the former primary has restarted": """\
nodes a b c
config {b,c}: replicaof {a}
config b: replica-priority 1
config *: repl-diskless-sync-delay 0
sentinels s
monitor mymaster a quorum 1 down-after 500ms
load y to a rate 10 mix none from 4500ms until 5s
at 2s kill a
at 3500ms partition a from s
at 4s start a
at 5s kill b
at 6500ms heal
expect primary mymaster == c
expect lost-writes of y > 0
end 22s   # The loss shows when a is demoted, an INFO period after it is reached.
""",
    # The switch goes on as an ordinary failover, which loses what a has accepted meanwhile.
    "a coordinated failover of a primary that is cut off": """\
nodes a b
config b: replicaof {a}
config *: repl-diskless-sync-delay 0
sentinels s
monitor mymaster a quorum 1 down-after 500ms
load x to a rate 20 mix none until 3500ms
at 3s partition a from {b,s}
at 3200ms s: SENTINEL FAILOVER mymaster COORDINATED
at 5s heal
expect primary mymaster == b
expect lost-writes > 0
end 19s   # The loss shows when a is demoted, an INFO period after it is reached.
""",
    # t follows the name and sees a up, so there is no failover from which s could learn.
    "a primary moves that one Sentinel knows by its address": """\
nodes a b
config b: replicaof {a}
config *: repl-diskless-sync-delay 0
sentinels s t
config s: sentinel monitor mymaster {a.ip} {a.port} 2
config t: sentinel monitor mymaster {a} 2
config sentinels: sentinel down-after-milliseconds mymaster 3000
set ha-extensions addresses
at 3s new-address a
expect primary mymaster == a
expect config-epoch mymaster == 0
end 16s
""",
}


@pytest.mark.slow
@pytest.mark.parametrize("name", FOUND)
def test_the_group_recovers(name: str) -> None:
    scenario = parse_demanding(FOUND[name])
    for outcome in Runner(SENTINELS).run_seeds(scenario, range(1, 4)):
        assert outcome.succeeded, f"seed {outcome.seed}: {outcome.violations[0]}"


def test_a_random_scenario_can_be_printed_and_run_again() -> None:
    for seed in range(1, 60):
        drawn = random_scenario(seed)
        parsed = parse_scenario(render(drawn))
        assert [(s.time_us, s.action) for s in parsed.steps] == [
            (s.time_us, s.action) for s in drawn.steps
        ]
        assert parsed.config == drawn.config


def test_the_campaign_includes_operator_commands() -> None:
    texts = [render(random_scenario(seed)) for seed in range(1, 201)]
    for words in (
        "group_b",
        ".svc.lab",
        "ip6-long",
        "slow-resolver",
        "break-resolver",
        "new-address",
        "erase",
        "restart",
        "REPLICAOF",
        "SENTINEL RESET",
        "SENTINEL REMOVE",
        "COORDINATED",
        "-failover",
        "rename-command",
        "masterauth",
        "primary of group_",
    ):
        assert sum(words in text for text in texts) >= 4, words


def test_a_promoted_server_that_no_replica_followed_is_a_second_primary() -> None:
    """The leading Sentinel dies after promoting b but before announcing it, leaving two primaries.

    A later failover demotes the restarted b.
    """
    scenario = parse_demanding("""\
nodes a b c
config c: replicaof {a}
config b: replica-priority 1
config *: repl-diskless-sync-delay 0
sentinels s
monitor mymaster a quorum 1 down-after 500ms
load x to a rate 10 mix none until 2s
load y to b rate 10 mix none from 4500ms until 5s
at 10ms b: REPLICAOF a
at 2900ms delay b -> s 100ms
at 3s s: SENTINEL FAILOVER mymaster
at 3500ms kill s
at 3500ms heal
expect at 3900ms b: ROLE contains master
at 4s kill b
at 4100ms erase b
at 4200ms start b
at 5s kill a
at 5s start s
expect primary mymaster == c
expect lost-writes of y > 0
end 18s
""")
    outcome = Runner(SENTINELS).run(scenario, 1)
    assert outcome.succeeded, outcome.violations[0]


@pytest.mark.slow
def test_of_two_servers_that_restarted_as_primaries_the_empty_one_may_be_selected() -> None:
    """Neither reports a replica's offset, so the run ID decides, as in Redis.

    The checks learn of the loss only when the other one has copied the winner's history.
    """
    scenario = parse_scenario("""
        nodes a b c
        config c: appendonly yes
        set repl-diskless-sync-delay 0
        sentinels s
        monitor m a quorum 1 down-after 2s
        load w to a rate 10 from 1s until 3s
        at 0s kill s
        at 100ms b: REPLICAOF {a}
        at 100ms c: REPLICAOF {a}
        at 1s start s
        at 4s kill {a,b,c}
        at 4s erase b
        at 4100ms start {b,c}
        at 9s start a
        end 30s
    """)
    outcome = Runner(SENTINELS).run(scenario, seed=1)
    assert outcome.succeeded, outcome.violations[0]
    assert any("b was promoted" in each.why for each in outcome.lost)


@pytest.mark.slow
def test_after_tilt_an_empty_server_is_preferred_to_a_replica_that_seems_outdated() -> None:
    """Redis 8.8 also counts from the late SDOWN, promotes c, and loses all writes."""
    scenario = parse_scenario("""
        nodes a b c
        config b: replicaof {a}
        config *: repl-diskless-sync-delay 0
        sentinels s t
        monitor mymaster a quorum 2 down-after 1s failover-timeout 3s
        load w to mymaster rate 10 from 1s until 14s
        at 100ms c: REPLICAOF a
        at 11s pause {s,t}
        at 14s resume {s,t}
        at 15s kill {a,c}
        at 15s erase c
        at 16s start c   # It returns as a primary, which has no link that could be down.
        expect primary mymaster == c
        end 65s
    """)
    outcome = Runner(SENTINELS).run(scenario, 1)
    assert outcome.succeeded, outcome.violations[0]
    assert {each.cause for each in outcome.lost} == {"passed-over"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("writes", "fault"),
    [("from 9500ms until 10500ms", ""), ("from 5s until 6s", "at 2s partition b from c")],
    ids=["written after it was deposed", "before"],
)
def test_a_primary_is_deposed_for_its_predecessor_which_is_still_a_primary(
    writes: str, fault: str
) -> None:
    """Redis 8.8 also promotes c, a and b in turn, and loses what c has accepted meanwhile."""
    scenario = parse_scenario(f"""
        nodes a b c
        config {{b,c}}: replicaof {{a}}
        config *: repl-diskless-sync-delay 0
        config b: replica-priority 150
        sentinels s
        monitor mymaster a quorum 1 down-after 1s failover-timeout 1s
        load w to c rate 10 {writes}
        {fault}
        at 3s s: SENTINEL FAILOVER mymaster
        expect at 6500ms primary mymaster == c
        at 6500ms s: SENTINEL FAILOVER mymaster
        expect at 9s primary mymaster == a
        at 9s b: CONFIG SET replica-priority 50
        at 10600ms kill a
        at 10600ms heal
        expect primary mymaster == b
        end 25s
    """)
    outcome = Runner(SENTINELS).run(scenario, 1)
    assert outcome.succeeded, outcome.violations[0]
    assert {each.cause for each in outcome.lost} == {"two-primaries"}


@pytest.mark.slow
@pytest.mark.parametrize(("command", "primary"), [("RESET m", "a"), ("MYID", "b")])
def test_a_sentinel_that_monitors_a_replaced_primary_is_corrected_only_by_one_that_knows_it(
    command: str, primary: str
) -> None:
    scenario = parse_scenario(f"""
        nodes a b
        config b: replicaof {{a}}
        config *: repl-diskless-sync-delay 0
        sentinels s t
        monitor m a quorum 1 down-after 1s failover-timeout 1s
        at 3s s: SENTINEL FAILOVER m
        at 6s s: SENTINEL {command}
        at 6s t: SENTINEL REMOVE m
        at 6s t: SENTINEL MONITOR m {{a.host}} {{a.port}} 1
        at 6s t: SENTINEL SET m down-after-milliseconds 1000 failover-timeout 1000
        expect t: SENTINEL GET-MASTER-ADDR-BY-NAME m contains {primary}
        end 60s
    """)
    outcome = Runner(SENTINELS).run(scenario, 1)
    assert outcome.succeeded, outcome.violations[0]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("address", "restarts", "primary"),
    [("ip6", "st", "a"), ("ip6", "s", "b"), ("ip6", "", "b"), ("host", "st", "b")],
)
def test_sentinels_connect_two_addresses_of_the_primary_only_while_it_runs(
    address: str, restarts: str, primary: str
) -> None:
    """With an IPv4 and an IPv6 address, Redis 8.8 stays down even without a restart."""
    steps = "\n".join(f"at 12100ms restart {name}" for name in restarts)
    scenario = parse_scenario(f"""
        nodes a b
        config b: replicaof {{a}}
        config *: repl-diskless-sync-delay 0
        sentinels s t
        config s: sentinel monitor m {{a.ip}} {{a.port}} 2
        config t: sentinel monitor m {{a.{address}}} {{a.port}} 2
        config sentinels: sentinel down-after-milliseconds m 1000
        config sentinels: sentinel failover-timeout m 1000
        at 12s kill a
        {steps}
        expect primary m == {primary}
        expect checks of liveness {"> 0" if primary == "b" else "== 0"}
        end 60s
    """)
    outcome = Runner(SENTINELS).run(scenario, 1)
    assert outcome.succeeded, outcome.violations[0]
