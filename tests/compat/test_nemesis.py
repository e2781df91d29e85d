"""The verdicts of ``python -m compat.nemesis``, on invented records."""

import threading
from contextlib import nullcontext
from functools import partial
from random import Random
from unittest.mock import MagicMock, Mock

import pytest
from redis.crc import key_slot

from compat.nemesis.__main__ import UNFINISHED, count_failed, print_table
from compat.nemesis.cluster import ClusterDeployment
from compat.nemesis.deployment import Deployment, Handoff, Roles, Server
from compat.nemesis.faults import FAULTS, HARMLESS, Episode, schedule
from compat.nemesis.result import OUTSIDE, Period, Result, Tally, judge
from compat.nemesis.run import Plan, _inflict
from compat.nemesis.sentinel import SentinelDeployment
from compat.nemesis.workload import Key, Write
from pyredis.protocol.client.blocking import ClientError
from pyredis.protocol.nodes import Line, read_line

KEY = Key("a", "list")
PERIODS = (Period(["kill-primary"], "x", 0, 2), Period(["halves"], "y", 2, 4))
ALL = range(1, 16)


def judged(
    stored: list[int] | range, periods: tuple[Period, ...] = PERIODS, **outcomes: set[int]
) -> Result:
    """Judge a write every quarter of a second, acknowledged unless ``outcomes`` has its number."""
    named = {number: outcome for outcome, numbers in outcomes.items() for number in numbers}
    writes = [Write(OUTSIDE, KEY, n, n / 4, named.get(n, "acknowledged")) for n in ALL]
    return judge(writes, {KEY: list(stored)}, periods, {}, [])


def without(*numbers: int) -> list[int]:
    return [number for number in ALL if number not in numbers]


def test_a_run_without_harm() -> None:
    result = judged(ALL)
    assert (result.acknowledged, result.tally, result.failures()) == (15, Tally(), [])


def test_lost_writes_count_for_their_episode_and_are_no_service() -> None:
    result = judged(without(2, 9, 10, 11))
    assert result.episodes == [("kill-primary on x", (1, 0, 0)), ("halves on y", (3, 0, 1.0))]
    assert not result.failures()


def test_the_table_tells_what_planned_switches_lose(capsys: pytest.CaptureFixture[str]) -> None:
    periods = Period(["forced-switch"], "x", 0, 2), Period(["halves", "planned-switch"], "y", 2, 4)
    stored = without(2, 9, 10, 11)
    print_table({"one": [judged(stored, periods)], "none": [judged(stored)]})
    lines = capsys.readouterr().out.splitlines()
    assert "| episodes with a planned switch | 1 | 0 |" in lines
    assert "| lost in these episodes | 3 | 0 |" in lines


def test_a_write_without_a_reply_may_be_stored_or_not() -> None:
    result = judged(without(3), unknown={3, 4, 5})
    assert (result.tally, result.failures()) == ((0, 0, 1.0), [])


def test_an_outage_that_never_ends_counts() -> None:
    assert judged(range(1, 9), refused=set(range(9, 16))).tally == (0, 0, 2.0)


def test_what_asynchronous_replication_does_not_justify() -> None:
    assert judged(without(3), confirmed={3}).failures() == [
        "1 confirmed writes with the tag a are lost"
    ]
    assert judged([*ALL, 3]).failures() == ["1 writes were applied twice"]
    assert judged([*ALL, 99], refused={3}).failures() == [
        "2 writes are stored that were refused or never sent"
    ]
    assert judged(without(3), (Period(["kill-replica"], "x", 0, 4),)).failures() == [
        "1 writes are lost although no primary has failed"
    ]


def failures_after(handoff: Handoff, lost_write: int = 0, lost_keys: int = 0) -> list[str]:
    writes = [Write(OUTSIDE, KEY, n, n / 4, "confirmed") for n in ALL]
    keys = {KEY.tag: lost_keys} if lost_keys else {}
    return judge(writes, {KEY: without(lost_write)}, PERIODS, keys, [handoff]).failures()


def test_an_orderly_handoff_justifies_no_loss() -> None:
    orderly = Handoff("a", 1, is_late=False, is_unreplicated=False)
    assert len(failures_after(orderly, lost_write=6, lost_keys=1)) == 2


def test_a_late_claim_justifies_only_the_writes_of_its_episode() -> None:
    late = Handoff("a", 1, is_late=True, is_unreplicated=False)
    assert [n for n in ALL if not failures_after(late, lost_write=n)] == [5, 6, 7, 8]
    assert failures_after(late, lost_keys=1) == ["1 replicated keys with the tag a are lost"]


def test_a_target_without_a_current_replica_justifies_the_older_data_of_its_slot() -> None:
    alone = Handoff("a", 1, is_late=False, is_unreplicated=True)
    assert [n for n in ALL if failures_after(alone, n, lost_keys=1)] == [*range(9, 16)]
    assert len(failures_after(alone._replace(tag="b"), lost_write=6, lost_keys=1)) == 2


def test_an_atomic_move_begins_first_and_meets_another_fault() -> None:
    episodes = schedule(list(FAULTS["cluster"]), 1, 3000, 2)
    with_move = [each.faults for each in episodes if "atomic-reshard" in each.faults]
    assert {(faults[0], len(faults)) for faults in with_move} == {("atomic-reshard", 2)}


HALF_MOVED = Result(lost_keys={"a": 1}, lost_confirmed={"a": 1}, half_moved=["a"])
ANOTHER_SLOT = Result(lost_keys={"b": 1}, half_moved=["a"])


@pytest.mark.parametrize(
    ("ours", "extensions", "of_redis", "failed"),
    [
        (HALF_MOVED, "none", HALF_MOVED, 0),
        (HALF_MOVED, "all", HALF_MOVED, 1),
        (HALF_MOVED, "none", Result(half_moved=["a"]), 1),
        (HALF_MOVED, "none", ANOTHER_SLOT, 1),
        (ANOTHER_SLOT, "none", HALF_MOVED, 1),
        (Result(half_moved=["a"], disorder="it is down"), "none", HALF_MOVED, 1),
    ],
)
def test_only_a_loss_that_redis_shows_in_a_half_moved_slot_is_expected(
    ours: Result, extensions: str, of_redis: Result, failed: int
) -> None:
    runs = [
        (Plan("cluster", "pyredis", 1, 60, [], 2000, extensions), ours),
        (Plan("cluster", "redis", 1, 60, [], 2000, "none"), of_redis),
    ]
    assert count_failed(runs) == failed


def test_a_run_of_redis_fails_only_if_the_table_lacks_its_figures() -> None:
    plan = Plan("cluster", "redis", 1, 60, [], 2000, "none")
    assert count_failed([(plan, Result(lost_keys={"a": 1}, disorder="it is down"))]) == 0
    assert count_failed([(plan, Result(disorder=UNFINISHED))]) == 1


@pytest.mark.parametrize("kind", FAULTS)
def test_the_seeds_of_the_manual_draw_nearly_all_faults(kind: str) -> None:
    episodes = [each for seed in range(1, 11) for each in schedule(list(FAULTS[kind]), seed, 60, 2)]
    assert len(FAULTS[kind].keys() - {name for each in episodes for name in each.faults}) <= 1


@pytest.mark.parametrize("is_replaced", [False, True])
def test_a_primary_returns_empty_only_if_it_has_been_replaced(is_replaced: bool) -> None:
    roles = Roles(primary=Mock(is_up=False), replica=Mock(), tag="a")
    deployment = Mock()
    deployment.may_erase = partial(Deployment.may_erase, deployment)
    deployment.primary.return_value = roles.primary
    with FAULTS["cluster"]["erase-primary"](deployment, roles, Random(1)):
        if is_replaced:
            deployment.primary.return_value = roles.replica
    calls = [name for name, _, _ in roles.primary.method_calls]
    assert calls == (["kill", "erase", "launch"] if is_replaced else ["kill", "launch"])


@pytest.mark.parametrize(
    ("kind", "extensions", "fault", "waits"),
    [
        ("sentinel", "none", "erase-primary", True),
        ("sentinel", "none", "erase-replica", True),
        ("sentinel", "none", "kill-primary", False),
        ("sentinel", "all", "erase-primary", False),
        ("cluster", "none", "erase-primary", False),
    ],
)
def test_only_a_plain_sentinel_group_gets_time_to_refill_an_erased_server(
    kind: str, extensions: str, fault: str, waits: bool
) -> None:
    deployment = Mock(members=[], disorder=Mock(return_value=""))
    _inflict(deployment, Mock(kind=kind, extensions=extensions), Episode([fault], 0, 0, 0, seed=1))
    assert deployment.disorder.called == waits


def test_a_run_fails_if_an_erased_server_is_not_refilled_in_time(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("compat.nemesis.run.eventually", lambda obstacle, timeout_s: obstacle())
    deployment = Mock(members=[], disorder=Mock(side_effect=["b follows c", ""]))
    plan, episode = Mock(kind="sentinel", extensions="none"), Episode(["erase-replica"], 0, 0, 0, 1)
    periods = [_inflict(deployment, plan, episode) for _ in range(2)]
    failures = judge([], {}, periods, {}, []).failures()
    assert failures == ["not converged: after erase-replica, b follows c"]


@pytest.mark.parametrize(("old", "new"), [(b"10.0.0.1", b"10.0.0.2"), (b"10.0.0.2", b"10.0.0.1")])
def test_a_promoted_replica_is_the_primary_before_the_failover_ends(old: bytes, new: bytes) -> None:
    def sentinel(listed: bytes) -> Mock:
        replies = {
            "MASTER": [b"ip", listed, b"config-epoch", b"3"],
            "GET-MASTER-ADDR-BY-NAME": [new, b"1"],
        }
        client = Mock(call=lambda _, subcommand, group: replies[subcommand])
        return Mock(connect=lambda _: nullcontext(client))

    deployment = MagicMock(monitors=[sentinel(old), sentinel(new)], _server_at=str.encode)
    assert SentinelDeployment.primary(deployment, "a") == new


@pytest.mark.parametrize(
    ("state", "promoted", "erasable"),
    [
        ("", "", "bc"),
        ("wait_start", "", ""),
        ("select_slave", "", ""),
        ("send_slaveof_noone", "b", "c"),
        ("wait_promotion", "b", "c"),
        ("reconf_slaves", "b", "ac"),
    ],
)
def test_no_server_is_erased_that_a_failover_may_still_promote(
    state: str, promoted: str, erasable: str
) -> None:
    def sentinel(state: str, promoted: str) -> Mock:
        flags = {host: "slave,promoted" if host == promoted else "slave" for host in "bc"}
        replies = {
            "MASTER": [b"ip", b"a", *([b"failover-state", state.encode()] if state else [])],
            "REPLICAS": [f"ip {host} flags {flags[host]}".encode().split() for host in flags],
        }
        return Mock(ask=lambda _, subcommand, group: replies[subcommand])

    servers = {host: Mock(host=host) for host in "abc"}
    deployment = SentinelDeployment.__new__(SentinelDeployment)
    deployment.group = Mock(sentinels=[sentinel("", ""), sentinel(state, promoted)])
    deployment.primary = Mock(return_value=servers["b" if state == "reconf_slaves" else "a"])
    assert "".join(host for host in servers if deployment.may_erase(servers[host])) == erasable


WITHOUT_SLOTS = "master - 0 0 1 connected"
REPLICA = f"slave {'b' * 40} 0 0 2 connected"
SLOT = key_slot(b"a")
UNINFORMED = f"{WITHOUT_SLOTS} 0-99 {SLOT}"


class Shard(ClusterDeployment):
    """A former primary, whose role a test sets, and its successor."""

    def __init__(self, role: str | None) -> None:
        self.role = role  # None if it does not answer
        self.former, self.successor = MagicMock(host="10.0.0.1"), MagicMock(host="10.0.0.2")
        self.group = Mock(shards=[Mock(primary=self.former, replicas=[self.successor])])
        self.group.members = self.group.servers = []
        self.notes, self.half_moved, self.handoffs = [], set(), []
        self._moving, self._uninformed = threading.Lock(), set()

    def _lines(self) -> list[Line]:
        lines = [f"{'b' * 40} 10.0.0.2:1@2 myself,master - 0 0 2 connected 0-99"]
        lines += [f"{'a' * 40} 10.0.0.1:1@2 myself,{self.role}"] if self.role else []
        return [read_line(line) for line in lines]

    def primary(self, tag: str) -> Server:
        return self.successor

    def move_slot(self, *replies: object) -> None:
        """Move the slot key by key, while the source gives these replies."""
        self.successor.connect().__enter__().call.side_effect = replies or [b"OK", []]
        self.move("a", self.successor, Mock(address=()))

    def readmits(self, role: str = WITHOUT_SLOTS) -> bool:
        """Return whether the former primary is readmitted if it ends the run in this role."""
        self.role = role
        self.successor.ask.reset_mock()
        self.readmit()
        assert not self.successor.ask.called
        return self.former.ask.called


@pytest.mark.parametrize(
    ("after_the_move", "at_the_end", "is_readmitted"),
    [
        (None, WITHOUT_SLOTS, True),
        (UNINFORMED, WITHOUT_SLOTS, True),
        (WITHOUT_SLOTS, WITHOUT_SLOTS, True),
        (f"{WITHOUT_SLOTS} 0-99", WITHOUT_SLOTS, False),
        (REPLICA, WITHOUT_SLOTS, False),
        (None, REPLICA, False),
    ],
)
def test_a_primary_without_slots_is_readmitted_only_if_it_has_missed_a_move(
    after_the_move: str | None, at_the_end: str, is_readmitted: bool
) -> None:
    shard = Shard(after_the_move)
    shard.move_slot()
    assert shard.readmits(at_the_end) == is_readmitted


def test_a_move_that_fails_before_the_handoff_readmits_no_node() -> None:
    shard = Shard(None)
    with pytest.raises(ClientError):
        shard.move_slot(b"OK", [b"key"], ClientError("IOERR"))
    assert not shard.readmits()


@pytest.mark.parametrize("has_target_claimed", [False, True])
def test_an_atomic_move_readmits_a_node_only_if_the_target_has_claimed_the_slot(
    monkeypatch: pytest.MonkeyPatch, has_target_claimed: bool
) -> None:
    migration = Mock(has_target_claimed=has_target_claimed)
    monkeypatch.setattr("compat.nemesis.cluster.Migration", lambda *_: migration)
    shard = Shard(None)
    with shard.moving_atomically("a", Mock(), 0):
        pass
    assert shard.readmits() == has_target_claimed


@pytest.mark.parametrize(
    ("before_the_next_episode", "is_readmitted"),
    [
        (None, True),
        (UNINFORMED, True),
        (WITHOUT_SLOTS, True),
        (f"{WITHOUT_SLOTS} 0-99", False),
        (REPLICA, False),
    ],
)
def test_a_missed_move_excuses_a_node_only_until_it_has_caught_up(
    before_the_next_episode: str | None, is_readmitted: bool
) -> None:
    shard = Shard(None)
    shard.move_slot()
    shard.role = before_the_next_episode
    _inflict(shard, Mock(kind="cluster"), Episode([], 0, 0, 0, seed=1))
    assert shard.readmits() == is_readmitted


def test_the_harmless_faults_exist() -> None:
    assert HARMLESS.issubset(name for faults in FAULTS.values() for name in faults)
