"""Whole failovers: several Sentinels with stub servers, in virtual time."""

import pytest

from pyredis.protocol.resp import Error
from pyredis.sentinel.model.failover import TRANSITIONS, State
from pyredis.sentinel.server.admin import failover, remove, reset
from pyredis.sentinel.toolkit import INFO_WAIT_MS
from tests.sentinel.rig import FAILOVER_TIMEOUT_MS, INFO_PERIOD_MS, RETRY_MS
from tests.sentinel.world import NAME, StubNode, leader, names, ready
from tests.support import ROOT

RECONNECT_MS = 2000  # until a server that has returned is connected, and has answered INFO
# Redis corrects a server at the first INFO that has shown it wrong for long enough. That is four
# hello periods for a wrong role, which is less than one INFO period.
WRONG_ROLE_MS = RECONNECT_MS + INFO_PERIOD_MS
WRONG_PRIMARY_MS = RECONNECT_MS + FAILOVER_TIMEOUT_MS + INFO_PERIOD_MS


@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", range(10))
def test_a_dead_primary_is_replaced_soon_after_down_after(seed: int) -> None:
    world = ready(seed=seed)
    old = world.primary()
    world.kill(old)
    killed_ms = world.now_ms
    assert world.run(3800, world.has_converged)
    assert world.now_ms - killed_ms >= 1000
    assert world.primary() is not old
    assert {sentinel.group.config_epoch for sentinel in world.sentinels} == {1}


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(5))
def test_a_primary_that_restarts_within_down_after_stays(seed: int) -> None:
    """It must be back a second earlier, because a connection is attempted only once a second."""
    world = ready(seed=seed, down_after_ms=2000)
    primary = world.primary()
    world.kill(primary)
    world.run(850)
    world.start(primary)
    world.run(2000)
    assert world.primary() is primary
    assert not any("+sdown" in names(sentinel) for sentinel in world.sentinels)


def test_the_order_of_the_leaders_notifications() -> None:
    world = ready()
    world.kill(world.primary())
    world.run(6000)
    published = [name for name in names(leader(world)) if name not in ("+slave", "+sentinel")]
    published.remove("-odown")  # Its place depends on when the peers learn of the new primary.
    assert published == [
        "+monitor",
        "+sdown",
        "+odown",
        "+new-epoch",
        "+try-failover",
        "+vote-for-leader",
        "+elected-leader",
        "+failover-state-select-slave",
        "+selected-slave",
        "+failover-state-send-slaveof-noone",
        "+failover-state-wait-promotion",
        "-role-change",
        "+promoted-slave",
        "+failover-state-reconf-slaves",
        "+slave-reconf-sent",
        "+slave-reconf-inprog",
        "+slave-reconf-done",
        "+failover-end",
        "+switch-master",
        "+sdown",
    ]


def test_a_frozen_primary_is_demoted_before_it_accepts_writes() -> None:
    world = ready(extensions="early-demotion")
    old = world.primary()
    world.freeze(old)
    assert world.run(
        5000, lambda: old.address not in {one.primary_address for one in world.sentinels}
    )
    world.run(1000)
    world.thaw(old)
    assert old.primary == world.primary().address


def test_a_returning_primary_is_demoted_at_once() -> None:
    world = ready(extensions="early-demotion")
    old = world.primary()
    world.kill(old)
    world.run(5000)
    world.start(old)
    assert old.primary is None
    assert world.run(1200, world.has_converged)


def restart_as(server: StubNode, run_id: str) -> None:
    server.world.kill(server)
    server.world.start(server)
    server.run_id = run_id


def test_the_best_replica_is_promoted() -> None:
    """Replicas are ranked by priority, offset and run ID; one with priority 0 is never promoted."""
    for change, expected in (
        (lambda one, two: setattr(two, "priority", 50), 1),
        (lambda one, two: setattr(two, "offset", one.offset + 5), 1),
        (lambda one, two: setattr(one, "offset", two.offset + 5), 0),
        (lambda one, two: restart_as(one, "0" * 40), 0),
        (lambda one, two: restart_as(two, "0" * 40), 1),
        (lambda one, two: (setattr(one, "priority", 0), setattr(one, "offset", 99)), 1),
    ):
        world = ready()
        primary, one, two = world.data
        world.kill(primary)
        change(one, two)
        assert world.run(4000, world.has_converged)
        assert world.primary() is (one, two)[expected]


def test_a_replica_that_died_with_its_primary_is_not_waited_for() -> None:
    world = ready(replicas=3, extensions="best-copy")
    old, gone, *_ = world.data
    world.kill(old)
    world.freeze(gone)
    assert world.run(4000, lambda: world.primary() is not old)
    times_ms = {name: at_ms for at_ms, name, _ in leader(world).events}
    assert times_ms["+selected-slave"] - times_ms["+elected-leader"] < INFO_WAIT_MS


def test_no_failover_without_the_quorum() -> None:
    world = ready(quorum=4)
    old = world.primary()
    world.kill(old)
    world.run(15_000)
    assert all("+odown" not in names(sentinel) for sentinel in world.sentinels)
    assert world.primary() is old


def test_no_failover_without_a_majority_until_it_is_back() -> None:
    world = ready(sentinels=5)
    gone = world.sentinels[2:]
    for sentinel in gone:
        world.kill(sentinel)
    old = world.primary()
    world.kill(old)
    world.run(30_000)
    assert world.primary() is old
    world.start(gone[0])
    assert world.run(RETRY_MS, lambda: world.primary() is not old)


def test_a_sentinel_that_was_away_learns_of_the_new_primary() -> None:
    world = ready()
    away = world.sentinels[0]
    world.kill(away)
    old = world.primary()
    world.kill(old)
    world.run(3000)
    world.start(away)
    assert away.primary_address == old.address
    assert world.run(3000, world.has_converged)


def test_a_sentinel_that_has_lost_its_file_replaces_itself() -> None:
    """A Sentinel that returns at the same address with a new ID does not count as two voters."""
    world = ready()
    away = world.sentinels[0]
    world.kill(away)
    away.file = [line for line in away.file if "myid" not in line]
    world.start(away)
    world.run(3000)
    for sentinel in world.sentinels:
        assert len(sentinel.group.peers) == 2
    assert "+sentinel-invalid-addr" in names(world.sentinels[1])


def test_a_sentinel_that_has_moved_is_followed() -> None:
    world = ready()
    away = world.sentinels[0]
    world.kill(away)
    away.port = 5099
    world.start(away)
    assert world.run(3000, world.is_ready)
    assert "+sentinel-address-switch" in names(world.sentinels[1])


@pytest.mark.parametrize(
    ("extensions", "limit_ms"), [("none", WRONG_PRIMARY_MS), ("early-demotion", RECONNECT_MS)]
)
def test_a_replica_that_was_away_follows_the_new_primary(extensions: str, limit_ms: int) -> None:
    world = ready(extensions=extensions)
    old, away, _ = world.data
    world.kill(away)
    world.run(2000)
    world.kill(old)
    world.run(5000)
    world.start(away)
    assert away.primary == old.address
    assert world.run(limit_ms, world.has_converged)


@pytest.mark.parametrize("when", ["election", "promotion"])
def test_a_leader_that_crashes_is_replaced(when: str) -> None:
    world = ready()
    for sentinel in world.sentinels:
        setattr(sentinel.machine.shared, f"crash_after_{when}", True)
    old = world.primary()
    world.kill(old)
    assert world.run(4000, lambda: any(sentinel.exit_status for sentinel in world.sentinels))
    crashed = next(sentinel for sentinel in world.sentinels if not sentinel.is_up)
    assert crashed.exit_status == 99
    for sentinel in world.sentinels:
        setattr(sentinel.machine.shared, f"crash_after_{when}", False)
    assert world.run(RETRY_MS + 5000, world.has_converged)
    assert world.primary() is not old
    world.start(crashed)
    assert world.run(3000, world.has_converged)


@pytest.mark.slow
def test_one_failure_causes_one_failover() -> None:
    """SDOWN reports about the old primary do not count against the new one."""
    for seed in range(5):
        world = ready(seed=seed, down_after_ms=200)
        world.kill(world.primary())
        world.run(10_000)
        assert max(sentinel.machine.shared.current_epoch for sentinel in world.sentinels) == 1


def test_a_stalled_sentinel_marks_no_server_as_down() -> None:
    world = ready()
    one = world.sentinels[0]
    world.freeze(one)
    world.run(3000)
    world.thaw(one)
    world.run(5000)
    assert "+tilt" in names(one)
    assert "+sdown" not in names(one)
    world.run(30_000)
    assert names(one)[-1] == "-tilt"


@pytest.mark.sample(1)
@pytest.mark.parametrize("hours", [-1, 1])
def test_a_wall_clock_jump_causes_no_failover(hours: int) -> None:
    world = ready()
    one = world.sentinels[0]
    one.wall_offset_ms += hours * 3_600_000
    world.run(40_000)
    assert names(one)[-2:] == ["+tilt", "-tilt"]
    assert world.sentinels[1].machine.shared.current_epoch == 0


def test_a_minority_elects_no_leader() -> None:
    world = ready()
    one, old = world.sentinels[0], world.primary()
    world.partition([one, old], [*world.sentinels[1:], *world.data[1:]])
    world.run(5000)
    assert one.primary_address == old.address
    assert world.sentinels[1].primary_address != old.address
    world.heal()
    assert world.run(60_000, world.has_converged)


def test_a_sentinel_that_cannot_reach_its_peers() -> None:
    world = ready()
    world.partition([world.sentinels[0]], [*world.sentinels[1:]])
    world.kill(world.primary())
    world.run(5000)
    world.heal()
    assert world.run(60_000, world.has_converged)


def test_a_coordinated_failover_loses_nothing() -> None:
    world = ready()
    old, one = world.primary(), world.sentinels[0]
    failover(one.machine, world.now_ms, NAME, "COORDINATED")
    one.serve()
    while world.primary() is old:
        if not old.is_paused:
            old.write()
        assert world.now_ms < 1_010_000
        world.run(1)
    assert old.offset
    assert world.primary().offset == old.offset
    assert world.run(100, world.has_converged)
    world.run(100)
    assert not old.is_paused


def test_a_primary_that_rejects_the_handover_keeps_its_role() -> None:
    world = ready()
    old, one = world.primary(), world.sentinels[0]
    old.refuses_hand_over = True
    failover(one.machine, world.now_ms, NAME, "coordinated")
    one.serve()
    world.run(2000)
    assert names(one)[-1] == "-failover-abort-master-timeout"
    assert not old.is_paused
    assert world.has_converged()
    assert world.primary() is old


def test_a_primary_hands_over_only_to_a_synchronized_replica() -> None:
    """A coordinated failover skips a replica that still waits for its full sync.

    The primary would refuse to hand over to it.
    """
    world = ready()
    one = world.sentinels[0]
    for node in one.group.replicas.values():
        node.report = node.report._replace(is_synced=False)
    with pytest.raises(Error, match="NOGOODSLAVE"):
        failover(one.machine, world.now_ms, NAME, "coordinated")
    next(iter(one.group.replicas.values())).report = node.report._replace(is_synced=True)
    failover(one.machine, world.now_ms, NAME, "coordinated")


def test_a_primary_that_dies_while_it_hands_over() -> None:
    world = ready()
    old, one = world.primary(), world.sentinels[0]
    failover(one.machine, world.now_ms, NAME, "coordinated")
    one.serve()
    world.run(8000, lambda: old.is_paused)
    world.kill(old)
    assert world.run(3000, world.has_converged)
    assert world.primary() is not old


@pytest.mark.sample(1)
@pytest.mark.parametrize("sentinels", [2, 3, 5])
@pytest.mark.parametrize(
    ("extensions", "limit_ms"), [("none", WRONG_ROLE_MS), ("early-demotion", 1000)]
)
@pytest.mark.parametrize("seed", range(5))
def test_two_forced_failovers_at_once_make_one_primary(
    sentinels: int, extensions: str, limit_ms: int, seed: int
) -> None:
    world = ready(seed=seed, sentinels=sentinels, quorum=1, extensions=extensions)
    for sentinel in world.sentinels[:2]:
        failover(sentinel.machine, world.now_ms, NAME)
        sentinel.serve()
    assert world.run(2000, lambda: world.primary() is not world.data[0])
    assert world.run(limit_ms, world.has_converged)


def test_a_forced_failover_needs_no_majority() -> None:
    world = ready()
    for sentinel in world.sentinels[1:]:
        world.kill(sentinel)
    one = world.sentinels[0]
    failover(one.machine, world.now_ms, NAME)
    one.serve()
    assert world.run(2000, lambda: world.primary() is not world.data[0])
    assert one.group.config_epoch == 1


def test_every_vote_is_on_disk_before_it_is_sent() -> None:
    """If power fails just before a Sentinel saves its vote, the vote has not been sent either."""
    world = ready()
    one = world.sentinels[0]
    _, _, epoch = one.machine.is_master_down(world.now_ms, *world.primary().address, 1, "x" * 40)
    assert epoch == 1
    one.machine.take()  # the power failure loses these actions and the reply
    world.kill(one)
    world.start(one)
    answer = one.machine.is_master_down(world.now_ms, *world.primary().address, 1, "y" * 40)
    assert answer == (False, "y" * 40, 1)
    actions = one.machine.take()
    assert "Persist" in type(actions[0]).__name__
    one.perform(actions)
    world.kill(one)
    world.start(one)
    answer = one.machine.is_master_down(world.now_ms, *world.primary().address, 1, "z" * 40)
    assert answer[1:] == ("", 1)


def diagram() -> str:
    """Return ``TRANSITIONS`` as the README lists them."""
    lines = []
    for state, arrows in TRANSITIONS.items():
        lines += [f"{state.value} -> {to.value}: {by.value}" for by, to in arrows.items()]
    return "\n".join(lines)


def test_the_transition_table_is_complete() -> None:
    """Every failover state can be reached and left, and the diagram shows all transitions."""
    reached = {after for moves in TRANSITIONS.values() for after in moves.values()}
    assert reached == set(State) == set(TRANSITIONS)
    assert diagram().count("->") == sum(map(len, TRANSITIONS.values()))
    assert diagram() in (ROOT / "sentinel" / "README.md").read_text()


def test_a_seed_reproduces_its_run() -> None:
    commands = []
    for _ in range(2):
        world = ready(seed=5)
        world.kill(world.primary())
        world.run(3000)
        commands.append([sentinel.log for sentinel in world.sentinels])
    assert commands[0] == commands[1]


@pytest.mark.parametrize("command", ["RESET", "REMOVE"])
def test_writes_resume_when_the_group_is_reset_or_removed(command: str) -> None:
    world = ready()
    sentinel, old = world.sentinels[0], world.primary()
    machine, node = sentinel.machine, sentinel.group.primary
    failover(machine, world.now_ms, NAME, "COORDINATED")
    sentinel.serve()
    assert world.run(1000, lambda: old.is_paused)
    (reset if command == "RESET" else remove)(machine, world.now_ms, NAME)
    assert not node.writes_paused  # or it would never get a hello again
    assert any(b"UNPAUSE" in getattr(action, "data", b"") for action in machine.take())


def test_a_failed_attempt_is_repeated_after_twice_the_failover_timeout() -> None:
    world = ready(sentinels=1, quorum=1, replicas=1)
    (sentinel,), (primary, replica) = world.sentinels, world.data
    replica.priority = 0
    world.kill(primary)
    assert world.run(3000, lambda: "-failover-abort-no-good-slave" in names(sentinel))
    replica.priority = 100
    replica.follow = lambda primary: None  # type: ignore[method-assign]
    assert world.run(2 * RETRY_MS, lambda: "-failover-abort-slave-timeout" in names(sentinel))
    first_ms, second_ms = [at_ms for at_ms, name, _ in sentinel.events if name == "+try-failover"]
    assert RETRY_MS <= second_ms - first_ms < RETRY_MS + 2000
