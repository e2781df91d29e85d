"""With ``best-copy``, no failover replaces the group's data with older, foreign or no data.

A Sentinel tries to connect only once a second. Where it must find a server again before it acts, a
test therefore sets ``down-after`` to more than that.
"""

import pytest

from tests.sentinel.scenes import play

# The leader switches last, when two INFOs a second apart have shown the other replica's progress.
B_WINS = """
eventually from 9s within 2s primary m == b
expect at 9s b: GET k == new
end 9s
"""
PATIENT = "1500ms"
AWAY = "at 4s kill t\nat 4s kill u\nat 7s start t\n"  # no majority, while s keeps monitoring


@pytest.mark.slow
@pytest.mark.parametrize("trigger", ["at 7s start t", "at 7s s: SENTINEL FAILOVER m"])
@pytest.mark.parametrize("old_data", ["", "at 2s c: SAVE"])
def test_a_replica_that_restarts_as_a_primary_has_not_taken_over(
    trigger: str, old_data: str
) -> None:
    steps = f"""
at 10ms c: REPLICAOF a
at 1500ms a: SET k old
{old_data}
at 3s kill c
at 3500ms a: SET k new
at 4s kill t
at 4s kill u
at 4s kill a
at 5s start c
{trigger}
expect at 8s b: ROLE contains master
expect at 8s b: GET k == new
end 8s
"""
    play(steps, replicas="b", extensions="best-copy")


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "variant",
    [
        "",  # it restarts empty
        "at 2s c: SAVE",  # with an old snapshot
        "config c: appendonly yes",  # with old data and no replication ID
        "at 6s c: REPLICAOF NO ONE",  # empty, and promoted by mistake
        "at 5500ms kill s\nat 6s start s",  # no Sentinel remembers the primary's replication ID
        "at 2s c: SAVE\nat 5500ms kill s\nat 6s start s",
    ],
)
def test_a_replica_that_has_not_synchronized_loses_despite_its_priority(variant: str) -> None:
    steps = f"""
config c: replica-priority 1
at 1500ms a: SET k old
at 3s kill c
at 3500ms a: SET k new
at 4s kill a
at 5s start c
{variant}
"""
    play(steps + AWAY + B_WINS, extensions="best-copy")


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["pause b", "partition b from {s,t,u}"])
def test_an_empty_replica_waits_for_a_silent_one_with_data(fault: str) -> None:
    play(
        f"""
at 2s a: SET k new
at 3s kill c
at 4s {fault}
at 4s kill a
at 4100ms start c
expect at 7s primary m == a
expect at 7s s: SENTINEL WHY m contains "it is empty"
at 7s resume b
at 7s heal
expect at 11s primary m == b
expect at 11s b: GET k == new
end 11s
""",
        down_after=PATIENT,
        extensions="best-copy",
    )


@pytest.mark.slow
@pytest.mark.parametrize(("wait", "at_ms"), [("3000", 8500), ("0", 5500), ("-1", 20_500)])
def test_an_empty_replica_is_promoted_when_the_wait_for_the_data_ends(
    wait: str, at_ms: int
) -> None:
    play(
        f"""
config sentinels: ha-data-wait {wait}
at 2s a: SET k v
at 3900ms kill c
at 4s kill b
at 4s kill a
at 4100ms start c
expect at {at_ms - 200}ms primary m == a
expect at {at_ms + 2500}ms primary m == c
end {at_ms + 2500}ms
""",
        down_after=PATIENT,
        extensions="best-copy",
    )


@pytest.mark.slow
def test_only_the_first_return_after_a_full_stop_renews_the_wait() -> None:
    restarts = "\n".join(f"at {at}s kill b\nat {at}100ms start b" for at in (8, 10))
    steps = f"""
config sentinels: sentinel failover-timeout m 1000   # The first attempt finds no replica.
at 2s a: SET k v
at 3s kill {{a,b}}
at 6s start b
{restarts}
expect at 9900ms primary m == a
expect at 13500ms primary m == b
end 13500ms
"""
    play(steps, nodes="a b", replicas="b", sentinels="s", extensions="best-copy")


@pytest.mark.slow
def test_a_replica_that_was_detached_before_the_failure_has_not_taken_over() -> None:
    play(
        f"""
at 2s a: SET k old
at 3s c: REPLICAOF NO ONE
at 3500ms a: SET k new
at 4s kill a
{B_WINS}""",
        extensions="best-copy",
    )


@pytest.mark.slow
def test_why_names_the_commands_that_promote_an_outdated_replica() -> None:
    steps = """
at 2s b: CONFIG SET masterauth wrong
at 2s b: CLIENT KILL TYPE master
at 10s kill a
expect at 20s primary m == a
expect at 20s s: SENTINEL WHY m contains "REPLICAOF NO ONE and then this Sentinel SENTINEL FAILOVER"
at 20100ms b: REPLICAOF NO ONE
at 21500ms s: SENTINEL FAILOVER m
expect at 23s primary m == b
end 23s
"""
    play(steps, nodes="a b", replicas="b")


@pytest.mark.slow
def test_an_operator_can_promote_an_empty_replica_while_the_others_are_silent() -> None:
    play(
        """
at 3s power-off b
at 3900ms kill c
at 4s power-off a
at 4100ms start c
expect at 8s primary m == a
expect at 8s s: SENTINEL WHY m contains "SENTINEL FAILOVER m promotes now"
at 8100ms s: SENTINEL FAILOVER m
expect at 10s primary m == c
end 10s
""",
        down_after=PATIENT,
        extensions="best-copy",
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    "variant",
    [
        "",
        "at 5s c: REPLICAOF a\nat 6s s: SENTINEL FAILOVER m",  # it keeps the foreign data
        "at 5s c: REPLICAOF NO ONE",
        "at 5500ms kill s\nat 6s start s",
    ],
)
def test_a_replica_with_foreign_data_loses_despite_priority_and_offset(variant: str) -> None:
    steps = f"""
config c: replica-priority 1
at 2s a: SET k new
at 3s c: REPLICAOF x
at 3500ms x: SETRANGE k 0 {"x" * 9000}
at 4s kill a
{variant}
"""
    play(steps + AWAY + B_WINS, nodes="a b c x", extensions="best-copy")


def test_a_refused_handover_asks_for_a_priority_that_may_have_been_raised() -> None:
    steps = """
config b: replica-priority 0
at 2s b: CONFIG SET replica-priority 10
at 2010ms s: SENTINEL FAILOVER m COORDINATED -> first
at 2020ms s: SENTINEL FAILOVER m COORDINATED
expect reply first contains NOGOODSLAVE
expect primary m == b
end 2500ms
"""
    play(steps, nodes="a b", replicas="b", sentinels="s")


@pytest.mark.slow
def test_a_detached_replica_keeps_its_priority_of_0() -> None:
    steps = """
config b: replica-priority 0
at 3s kill a
at 4s b: REPLICAOF NO ONE
at 6s s: SENTINEL FAILOVER m -> forced
expect at 7s reply forced contains NOGOODSLAVE
expect at 7s primary m == a
end 7s
"""
    play(steps, nodes="a b", replicas="b")


@pytest.mark.slow
def test_a_primary_that_cannot_take_its_data_back_is_replaced_before_it_accepts_a_write() -> None:
    steps = """
config a: startup-guard yes
config a: masterauth wrong
at 2s a: SET k v
at 4s kill a
at 4300ms start a
at 4301ms a: SET other v -> plain
at 4301ms a: EVAL "return redis.call('SET', 'other', 'v')" 0 -> script
expect at 6s reply plain contains LOADING
expect at 6s reply script contains LOADING
expect at 8s events +promoted-slave == 1
at 9s a: CONFIG SET masterauth ""
eventually from 10s within 12s a: GET k == v   # It is demoted an INFO period after the switch.
eventually from 10s within 12s agree m
end 10s
"""
    play(steps, down_after="5s", extensions="best-copy")


@pytest.mark.slow
def test_a_guarded_primary_stays_if_its_replicas_are_empty_too() -> None:
    steps = """
config *: startup-guard yes
at 2s a: SET k v
at 3s kill a
at 3s kill b
at 3100ms start b
at 3300ms start a
at 8400ms a: SET k again
expect at 10s primary m == a
expect at 10s b: GET k == again
end 10s
"""
    play(steps, nodes="a b", replicas="b", down_after="5s", extensions="best-copy")


@pytest.mark.slow
def test_why_names_a_guard_that_holds_the_group() -> None:
    steps = """
config a: startup-guard yes
config a: masterauth wrong
at 2s a: SET k v
at 4s kill a
at 4300ms start a
expect at 15s s: SENTINEL WHY m contains "startup-guard cannot copy a replica's data"
expect at 15s s: SENTINEL WHY m contains FAULTY_PRIMARY
expect at 15s primary m == a
end 15s
"""
    play(steps, down_after="5s")


@pytest.mark.slow
def test_a_promotion_is_void_once_the_primary_has_returned() -> None:
    play(
        f"""
at 2s kill t
at 2s kill u
at 2s partition a from s
at 3s c: REPLICAOF NO ONE
at 4500ms heal
at 6s a: SET k new
at 6500ms kill a
at 7s start t
{B_WINS}""",
        extensions="best-copy",
    )


def test_a_new_sentinel_accepts_a_replica_that_reaches_the_primary_by_another_address() -> None:
    steps = """
config b: replicaof {a.ip6} {a.port}
config b: replica-announce-ip b
config c: replica-priority 0
at 2s a: SET k new
at 3s kill s
at 4s kill a
at 5s start s
"""
    play(steps + B_WINS, replicas="c", sentinels="s", extensions="best-copy")


@pytest.mark.slow
@pytest.mark.parametrize("variant", ["", "config c: replica-priority 1"])
def test_an_offset_from_before_a_restart_of_the_primary_does_not_count(variant: str) -> None:
    play(
        f"""
config a: appendonly yes
{variant}
at 2s a: SET k {"x" * 9000}
at 2500ms partition a from c
at 3s kill a
at 3100ms start a
at 5s a: SET k new
at 6s kill a
expect at 10s primary m == b
expect at 10s b: GET k == new
end 10s
""",
        down_after=PATIENT,
        extensions="best-copy",
    )


@pytest.mark.slow
@pytest.mark.parametrize(("write", "winner"), [("", "c"), ("at 5s a: SET k new", "b")])
def test_a_later_history_wins_only_if_it_has_keys(write: str, winner: str) -> None:
    play(
        f"""
at 2s a: SET k {"x" * 9000}
at 2500ms partition a from c
at 3s kill a
at 3100ms start a
{write}
at 6s kill a
expect at 10s primary m == {winner}
end 10s
""",
        down_after=PATIENT,
        extensions="best-copy",
    )


@pytest.mark.slow
@pytest.mark.parametrize(("persistence", "winner"), [("no", "c"), ("yes", "b")])
def test_a_later_history_does_not_replace_the_only_copy(persistence: str, winner: str) -> None:
    play(
        f"""
config a: appendonly {persistence}
at 2s a: MSET k {"x" * 9000} l 1 m 1 n 1 o 1
at 12500ms partition a from c
at 13s kill a
at 13100ms start a
at 15s a: SET p new
at 16s kill a
expect at 20s primary m == {winner}
expect at 20s {winner}: GET o == 1
end 20s
""",
        down_after=PATIENT,
        extensions="best-copy",
    )


@pytest.mark.slow
def test_a_silent_primary_may_have_keys_that_its_last_info_did_not_show() -> None:
    play(
        """
at 3s kill b
at 3500ms a: SET k v
at 4s pause a
at 4100ms start b
expect at 6s s: SENTINEL WHY m contains "it is empty"
at 6s resume a
expect at 9s b: GET k == v
end 9s
""",
        nodes="a b",
        replicas="b",
        extensions="best-copy",
    )


@pytest.mark.sample(1)
@pytest.mark.parametrize(("fault", "value"), [("", "new"), ("at 4300ms power-off a", "old")])
def test_a_restarted_replica_may_finish_its_full_sync_within_the_wait(
    fault: str, value: str
) -> None:
    steps = f"""
config b: appendonly yes
config a: rdb-key-save-delay 1500000
at 1500ms a: SET k old
at 3s kill b
at 3500ms a: SET k new
at 4s start b
at 4s partition a from s
{fault}
expect at 12s primary m == b
expect at 12s b: GET k == {value}
end 12s
"""
    play(steps, nodes="a b", replicas="b", sentinels="s", extensions="best-copy")


@pytest.mark.slow
def test_a_replica_in_a_full_sync_loses_despite_its_priority() -> None:
    play(
        """
config c: replica-priority 1
config a: repl-backlog-size 16kb
at 1s a: SET k old
at 1500ms a: CONFIG SET rdb-key-save-delay 9000000
at 2s partition a from c
at 2s c: CLIENT KILL TYPE master
at 2100ms a: SETRANGE pad 0 {}
at 2200ms a: SET k new
at 3s heal
at 6s kill a
expect at 9s primary m == b
expect at 9s b: GET k == new
end 9s
""".format("x" * 60_000),
        extensions="best-copy",
    )


@pytest.mark.slow
@pytest.mark.parametrize(("old", "new"), ["bc", "cb"])
@pytest.mark.parametrize("down", ["{a,NEW}", "{a,NEW,s,t,u}"])
def test_after_a_long_full_stop_the_first_node_waits_and_the_newest_files_win(
    old: str, new: str, down: str
) -> None:
    restart = "at 11s start {s,t,u}" if "s" in down else ""
    play(
        f"""
config {{a,b,c}}: appendonly yes
config {{a,b,c}}: startup-guard yes   # The files then note their position.
config sentinels: sentinel failover-timeout m 1000   # The first attempt finds no replica.
at 2s a: SET k old
at 3s kill {old}
at 3500ms a: SET k new
at 4s kill {down.replace("NEW", new)}
{restart}
at 12s start {old}
at 14s start {new}
expect at 15500ms primary m == a
expect at 19s primary m == {new}
expect at 19s {old}: GET k == new
end 19s
""",
        extensions="best-copy",
    )


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["kill", "power-off"])
@pytest.mark.parametrize("fault_ms", [4999, 5070, 5170, 5250])
@pytest.mark.parametrize("down_ms", [5, 600])
def test_a_replica_that_restarts_empty_during_a_forced_failover_does_not_win(
    fault: str, fault_ms: int, down_ms: int
) -> None:
    steps = f"""
config b: replica-priority 10
at 100ms b: REPLICAOF a   # It restarts as a primary.
at 2s a: SET k v
at 5s s: SENTINEL FAILOVER m
at {fault_ms}ms {fault} b
at {fault_ms + down_ms}ms start b
at 8s kill {{a,b}}
expect at 8s c: GET k == v
eventually from 8s within 8s primary m == c
end 8s
"""
    play(steps, replicas="c", sentinels="s", down_after="3s", extensions="best-copy")
