"""The rule that ranks the copies of a group's data, and the bounded wait for a better one."""

from itertools import permutations

import pytest

from pyredis.replication.copies import Copy, Freshness, rank, wait_for, wait_limit_ms

REPLICA = Copy("b", Freshness.CURRENT, 100)
EMPTY = Copy("e", Freshness.EMPTY, 0, was_in_sync=False, has_restarted=True)


def stopped(offset: int) -> Copy:
    return Copy(f"stopped at {offset}", Freshness.CURRENT, offset, was_in_sync=False)


@pytest.mark.parametrize(
    "order",
    [
        [REPLICA, stopped(99)],
        [stopped(100), stopped(50), stopped(40)],
        [
            stopped(1),
            Copy("from an AOF", Freshness.OLD_DATA, 500),
            Copy("empty", Freshness.EMPTY, 600),
            Copy("foreign", Freshness.FOREIGN, 700),
        ],
    ],
)
def test_copies_are_ranked_by_what_they_hold(order: list[Copy]) -> None:
    assert all(rank(each) == order for each in permutations(order))


@pytest.mark.parametrize(
    "other", [Copy("in sync, but behind", Freshness.CURRENT, 99), stopped(100)]
)
def test_the_order_of_redis_stands_unless_a_copy_is_known_to_lack_writes(other: Copy) -> None:
    assert all(rank(each) == list(each) for each in permutations([REPLICA, other]))


def test_offsets_of_unknown_histories_are_not_compared() -> None:
    copies = [Copy(name, Freshness.OLD_DATA, offset) for name, offset in (("b", 1), ("c", 2))]
    assert rank(copies) == copies


def test_an_ordinary_replica_is_promoted_at_once() -> None:
    for best in (REPLICA, REPLICA._replace(was_in_sync=False)):
        assert wait_for(best, {"a": 1000}, 1000, 500, 1000) is None


@pytest.mark.parametrize(
    "best",
    [
        EMPTY,
        REPLICA._replace(has_restarted=True),
        REPLICA._replace(freshness=Freshness.OLD_DATA),
        REPLICA._replace(freshness=Freshness.FOREIGN),
    ],
)
def test_the_wait_for_a_better_copy_ends(best: Copy) -> None:
    assert wait_for(best, {"a": 1000, "c": 900}, 1000, 500, 1499) == (best, "a", 1500)
    assert wait_for(best, {"a": 1000, "c": 900}, 1000, 500, 1500) is None
    assert wait_for(best, {}, 1000, 500, 1000) is None


def test_neither_a_retired_server_nor_a_flapping_one_prolongs_the_wait() -> None:
    assert wait_for(EMPTY, {"retired": 500}, 1000, 500, 1000) is None
    assert wait_for(EMPTY, {"flapping": 1499}, 1000, 500, 1500) is None


def test_the_default_limit_is_ten_failure_timeouts() -> None:
    assert [wait_limit_ms(each, 2000) for each in (-1, 0, 7)] == [20_000, 0, 7]


def test_only_the_default_limit_ends_after_a_minute() -> None:
    assert [wait_limit_ms(each, 30_000) for each in (-1, 90_000)] == [60_000, 90_000]
