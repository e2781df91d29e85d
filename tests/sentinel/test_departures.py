"""The harm that some of the documented differences from Redis prevent.

Each test runs one situation twice: with our rule, and with Redis' behavior in its place. The other
differences have their tests beside the rules that they change.
"""

import contextlib
from collections.abc import Iterator
from typing import Any

import pytest

from pyredis.lab.sentinel.attempt_checks import FalseAlarmCheck
from pyredis.sentinel.model import group as group_module
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import Instance, MonitoredNode
from pyredis.sentinel.model.votes import Tally
from pyredis.sentinel.rules import election
from tests.sentinel.scenes import play
from tests.sentinel.solo import Solo
from tests.sentinel.world import World

pytestmark = pytest.mark.parametrize("as_redis", [False, True], ids=["ours", "Redis"])


@contextlib.contextmanager
def harm(as_redis: bool, message: str) -> Iterator[None]:
    """Expect an assertion with that message to fail with Redis' behavior, and none with ours."""
    with pytest.raises(AssertionError, match=message) if as_redis else contextlib.nullcontext():
        yield


def test_votes_of_a_later_epoch_make_no_second_leader_of_an_earlier_one(
    monkeypatch: pytest.MonkeyPatch, as_redis: bool
) -> None:
    def vote_in_first_epoch(group: Group, now_ms: int) -> None:
        election.vote(group, now_ms, group.failover.epoch, group.my_id)

    def count_both_epochs(group: Group, now_ms: int) -> Tally:
        votes = [peer.reported_vote for peer in group.peers.values()]
        current = [vote.leader for vote in votes if vote.epoch == group.shared.current_epoch]
        return Tally((group.my_id, *current), needed=2)

    if as_redis:
        monkeypatch.setattr(election, "cast_own_vote", vote_in_first_epoch)
        monkeypatch.setattr(election, "tally", count_both_epochs)
    solo = Solo(peers=2, quorum=2, has_second_group=True)
    voter, rival = solo.peers
    voter.favorite = rival.favorite = rival  # The rival leads epoch 1.
    solo.primary.kill()
    solo.wait_for("+try-failover")
    assert rival.request_vote(solo.other_primary, epoch=2)
    voter.favorite = None
    solo.wait_for("+promoted-slave")
    with harm(as_redis, "second leader"):
        assert "sentinel config-epoch m 2" in solo.shell.saved, "a second leader of epoch 1"


def test_an_immediate_first_hello_prevents_leaders_that_do_not_know_each_other(
    monkeypatch: pytest.MonkeyPatch, as_redis: bool
) -> None:
    create = Instance.__init__

    def wait_a_period(instance: Instance, now_ms: int, *arguments: Any) -> None:
        create(instance, now_ms, *arguments)
        instance.hello_due_ms = now_ms + 2000

    if as_redis:
        monkeypatch.setattr(Instance, "__init__", wait_a_period)
    world = World(quorum=1, down_after_ms=500)
    world.run(1000)
    world.kill(world.data[0])
    with harm(as_redis, "two leaders"):
        world.run(3000)


@pytest.mark.slow
def test_an_immediate_connection_to_the_new_primary_prevents_a_failover_without_a_failure(
    monkeypatch: pytest.MonkeyPatch, as_redis: bool
) -> None:
    exchange = Group.exchange_primary

    def inherit_the_last_attempt(group: Group, now_ms: int, new: MonitoredNode) -> None:
        tried_ms = group.primary.link._tried_ms
        exchange(group, now_ms, new)
        new.link.reconnect(now_ms)
        new.link._tried_ms = tried_ms

    if as_redis:
        monkeypatch.setattr(Group, "exchange_primary", inherit_the_last_attempt)
        monkeypatch.setattr(FalseAlarmCheck, "check", lambda *_: None)  # It would end the run.
    steps = """
        load w to m rate 20 from 4s until 10s mix none wait 1 100ms
        at 4s kill a
        expect lost-confirmed == 0
        end 21s"""
    with harm(as_redis, "lost"):
        play(steps, nodes="a b c d", replicas="{b,c,d}", down_after="300ms")


@pytest.mark.slow
def test_voters_that_send_no_hello_to_a_paused_primary_do_not_report_it_as_down(
    monkeypatch: pytest.MonkeyPatch, as_redis: bool
) -> None:
    if as_redis:
        monkeypatch.setattr(group_module, "PAUSE_MAX_MS", 0)
    steps = """
        config b: replica-priority 1
        at 2900ms partition a from b
        at 2950ms a: SET k v
        at 3s s: SENTINEL FAILOVER m COORDINATED
        expect at 10s events -failover-abort-master-timeout == 1
        expect at 10s events +odown == 0
        end 10s"""
    with harm(as_redis, "odown"):
        play(steps, down_after="2s")
