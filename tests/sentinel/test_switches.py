"""A failed coordinated failover is explained, is not left half done, and delays no later one."""

import pytest

from tests.sentinel.scenes import play

PLANNED = "at 3s s: SENTINEL FAILOVER m COORDINATED\n"
FORCED = "at 3s s: SENTINEL FAILOVER m\n"
NO_MASTERAUTH = """
config *: requirepass secret
config {b,c}: masterauth secret
config sentinels: sentinel auth-pass m secret
"""


def without(command: str, nodes: str) -> str:
    return f"config {nodes}: user default on nopass ~* &* +@all -{command}\n"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("switch", "cause"),
    [
        (without("failover", "a") + PLANNED, "NOPERM"),
        ('config a: rename-command FAILOVER ""\n' + PLANNED, "unknown command"),
    ],
)
@pytest.mark.parametrize("leader", ["", "at 3500ms s: SENTINEL RESET m"])
def test_a_rejected_switch_leaves_its_leader_free_to_start_a_failover(
    switch: str, cause: str, leader: str
) -> None:
    play(f"""{switch}
expect at 3300ms s: SENTINEL WHY m contains "{cause}"
at 3300ms a: SET k v -> write
expect at 3350ms reply write == OK
{leader}
at 14s kill a  # After a reset, the replicas are found with the primary's next INFO.
expect at 17s events +promoted-slave == 1
end 17s
""")


@pytest.mark.slow
def test_a_primary_without_masterauth_stays_the_primary_and_why_says_so() -> None:
    steps = """
expect at 3100ms s: SENTINEL WHY m contains "check the primary's masterauth"
expect at 3100ms events -failover-abort-master-timeout == 1
at 3200ms kill a
expect at 5850ms events +promoted-slave == 1
eventually from 5850ms within 2s primary m in "b|c"   # The leader awaits the other replica.
end 5850ms
"""
    play(NO_MASTERAUTH + PLANNED + steps)


@pytest.mark.sample(1)
@pytest.mark.parametrize("delay_ms", [1, 2, 3, 5])
@pytest.mark.parametrize("victim", ["kill a", "kill b", "power-off b"])
def test_a_crash_at_any_moment_of_a_planned_switch(victim: str, delay_ms: int) -> None:
    play(f"""
config b: replica-priority 1
at 2s a: SET k v
{PLANNED}
at {3000 + delay_ms}ms {victim}
expect at 8s agree m
expect at 8s c: GET k == v
end 8s
""")


@pytest.mark.slow
@pytest.mark.parametrize(("nodes", "replicas"), [("a b c", "{b,c}"), ("a b", "b")])
def test_the_new_primary_dies_before_the_leader_has_seen_it(nodes: str, replicas: str) -> None:
    steps = f"""
config b: replica-priority 1
at 2s a: SET k v
at 2900ms hold a -> b
at 2950ms a: SET k w
{PLANNED}
at 3250ms pause s
at 3260ms release a -> b
expect at 3350ms b: ROLE contains master
at 3360ms kill b
at 3400ms resume s
expect at 9s agree m
expect at 9s a: GET k == w
expect at 9s events +promoted-slave > 0
end 9s
"""
    play(steps, nodes=nodes, replicas=replicas, down_after="1s")


@pytest.mark.slow
def test_why_names_the_command_that_the_target_rejects() -> None:
    steps = """
config {b,c}: rename-command CONFIG ""
at 3s b: PING   # after a command, the lab does not demand a prompt failover
at 3s kill a
expect at 5s s: SENTINEL WHY m contains "unknown command 'CONFIG'"
expect at 5s s: SENTINEL WHY m contains "EXECABORT"
expect at 5s s: SENTINEL WHY m contains REJECTED_COMMAND
end 5s
"""
    play(steps, sentinels="s")


@pytest.mark.slow
def test_a_primary_that_waits_for_a_frozen_replica_is_demoted() -> None:
    play(
        """
at 2s pause b
at 2500ms a: SET k v
at 3s a: FAILOVER TO b
expect at 3100ms a INFO replication master_failover_state == waiting-for-sync
eventually from 3s within 5s primary m == c
eventually from 3s within 15s a INFO replication role == slave
expect at 18s a INFO replication master_failover_state == no-failover
end 18s
""",
        extensions="early-demotion",
    )


@pytest.mark.slow
def test_a_sentinel_that_missed_a_switch_back_does_not_demote_the_primary() -> None:
    """A Sentinel that missed the latest failover does not demote the current primary.

    Sentinel s knows that b replaced a, and is cut off with b while a is promoted again.
    """
    play(
        """
config {a,b}: replica-priority 1
at 3s partition s from a
at 3s cut s a
at 3100ms t: SENTINEL FAILOVER m
expect at 5s primary m == b
at 5s partition {s,b} from {a,c,t,u}
expect at 10s a: ROLE contains master
at 10s a: SET k new
at 11s heal
at 11s partition {s,b} from {c,t,u}
expect at 24s a: ROLE contains master
expect at 24s a: GET k == new
expect at 24s log s lacks "+convert-to-slave slave a"
expect at 24s config-epoch m == 2
end 24s
""",
        extensions="early-demotion",
    )


@pytest.mark.slow
def test_the_others_complete_a_planned_switch_whose_leader_has_crashed() -> None:
    """They wait until the old primary has reported the replica role for two INFO periods."""
    play(f"""
config sentinels: sentinel failover-timeout m 5000
config b: replica-priority 1
at 2s a: SET k v
{PLANNED}
at 3003ms kill s
eventually from 4s within 35s agree m
expect b: GET k == v
end 5s
""")


# SENTINEL FAILOVER without an option

LOAD = "load w to m from 2s until 5s\n"


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "trouble",
    ["", "at 2900ms kill {t,u}", "at 2s delay a -> {b,c} 300ms", "at 2500ms kill b"],
    ids=["healthy", "no majority", "lagging replicas", "a dead replica"],
)
def test_a_plain_switch_loses_no_write(trouble: str) -> None:
    steps = "expect at 5s events +promoted-slave == 1\nexpect lost-writes == 0\nend 6s"
    play(f"{LOAD}{trouble}\n{FORCED}{steps}", extensions="all", down_after="2s")


def test_a_plain_switch_loses_no_write_although_the_primary_has_no_masterauth() -> None:
    steps = """
config {b,c}: requirepass secret  # The load has no password.
config sentinels: sentinel auth-pass m secret
load w to m rate 200 from 2900ms until 3500ms
at 2s delay s -> {b,c} 20ms
at 5s a: SET k v -> write
expect at 5100ms reply write contains READONLY  # The pause is over.
expect lost-writes == 0
end 6s
"""
    play(FORCED + steps, extensions="all", down_after="2s")


def test_a_plain_switch_loses_writes_with_the_rules_of_redis() -> None:
    play(f"{LOAD}{FORCED}expect lost-writes > 0\nend 20s", down_after="2s")


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("obstacle", "promoted_by"),
    [
        (without("failover", "a"), "4500ms"),
        (NO_MASTERAUTH, "4500ms"),
        ("at 2990ms kill a\n", "4500ms"),
        ("at 2990ms pause a\n", "11s"),
        ("at 2990ms partition a from {b,c}\n", "11s"),
    ],
)
def test_a_plain_switch_is_forced_if_the_handover_fails(obstacle: str, promoted_by: str) -> None:
    steps = f"expect at {promoted_by} events +promoted-slave == 1\nend {promoted_by}"
    play(f"{obstacle}{FORCED}{steps}", extensions="all", down_after="30s")


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["power-off", "kill"])
@pytest.mark.parametrize("at_ms", [3002, 3004, 3006])
def test_a_switch_is_not_forced_on_a_target_that_has_restarted(fault: str, at_ms: int) -> None:
    steps = f"""
config b: replica-priority 1
at 2s a: SET k v
at {at_ms}ms {fault} b
at 3700ms start b
expect at 12s a: GET k == v
end 12s
"""
    play(FORCED + steps, extensions="all", down_after="3s")


@pytest.mark.slow
@pytest.mark.parametrize("at_ms", range(4100, 4500, 50))
def test_a_failover_does_not_go_on_with_a_target_that_has_restarted(at_ms: int) -> None:
    """The times lie around the selection and the promotion."""
    steps = f"""
config *: startup-guard yes
config b: replica-priority 1
at 2s a: SET k v
at 3s kill a
at {at_ms}ms kill b
at {at_ms + 500}ms start b
expect at 12s b: GET k == v
expect at 12s c: GET k == v
end 12s
"""
    play(steps, extensions="all", down_after="1s")
