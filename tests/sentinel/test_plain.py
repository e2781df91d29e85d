"""With ``ha-extensions none`` a group has the timing of Redis, and the added commands work."""

from itertools import pairwise

import pytest

from pyredis.sentinel.server import admin
from tests.sentinel.scenes import play
from tests.sentinel.world import NAME, leader, names, ready, why_reply


@pytest.mark.parametrize("seed", range(3))
def test_a_failover_takes_a_tick_for_each_state_and_switches_last(seed: int) -> None:
    world = ready(seed=seed)
    world.kill(world.primary())
    assert not world.run(1250, world.has_converged)
    world.run(4000)
    times = {name: at_ms for at_ms, name, _ in leader(world).events}
    steps = "+try-failover +elected-leader +selected-slave +failover-state-wait-promotion".split()
    assert all(52 <= times[after] - times[before] <= 100 for before, after in pairwise(steps))
    assert times["+promoted-slave"] + 500 < times["+failover-end"] == times["+switch-master"]
    assert world.has_converged()


def test_a_returning_primary_is_demoted_at_the_second_info() -> None:
    world = ready()
    old = world.primary()
    world.kill(old)
    world.run(6000)
    world.start(old)
    assert not world.run(10_000, world.has_converged)
    assert world.run(1300, world.has_converged)


def test_a_failed_election_is_followed_by_twice_the_failover_timeout() -> None:
    world = ready(quorum=1)
    one, *others = world.sentinels
    for each in (*others, world.primary()):
        world.kill(each)
    world.run(5000)
    assert b"only 1 of 3 Sentinels can vote" in why_reply(one)[b"failover"]
    world.run(10_000)
    answer = why_reply(one)[b"failover"]
    assert b"(twice failover-timeout)" in answer
    assert b"SENTINEL FAILOVER mymaster does not wait" in answer
    world.run(30_000)
    first, second = (at_ms for at_ms, name, _ in one.events if name == "+try-failover")
    assert 40_000 <= second - first <= 41_100
    assert names(one).count("-failover-abort-not-elected") == 1


def test_a_forced_failover_asks_for_no_vote_and_leaves_the_old_primary_alone() -> None:
    world = ready()
    one, old = world.sentinels[0], world.primary()
    admin.failover(one.machine, world.now_ms, NAME)
    one.serve()
    world.run(5000)
    assert (world.primary() is old, old.primary, old.is_paused) == (False, None, False)
    assert [each.group.vote.epoch for each in world.sentinels] == [1, 0, 0]


def test_a_coordinated_failover_loses_no_write() -> None:
    play("""
load w to m rate 50 from 1s until 3500ms mix none
at 3s s: SENTINEL FAILOVER m COORDINATED
expect at 3100ms primary m in "b|c"
expect lost-writes == 0
end 4s
""")


def test_switching_the_extensions_off_ends_the_wait_for_the_data() -> None:
    steps = """
at 1s a: SET k v
at 2s kill b
at 2s kill a
at 2010ms start b
expect at 4s s: SENTINEL WHY m contains "b:6379 is empty, and a:6379 may come back"
at 4100ms s: SENTINEL CONFIG SET ha-extensions none
at 4100ms s: SENTINEL CONFIG GET ha-* -> settings
expect at 5500ms primary m == b
expect at 5500ms reply settings == "ha-extensions none ha-data-wait -1"
at 5600ms kill s
at 5700ms start s
expect at 5800ms s: SENTINEL CONFIG GET ha-extensions contains none
end 5800ms
"""
    play(
        steps, nodes="a b", replicas="b", sentinels="s", down_after="1500ms", extensions="best-copy"
    )
