"""Failovers under stress: many groups at once, slow links, hostile epochs, TILT and full disks."""

from typing import Any

import pytest

from pyredis.base.quorum import EPOCH_CEILING
from pyredis.protocol.resp import Error
from pyredis.sentinel.model.failover import State
from pyredis.sentinel.model.instances import Reconf
from tests.sentinel.scenes import play
from tests.sentinel.world import (
    NAME,
    SentinelHost,
    StubNode,
    World,
    leader,
    names,
    ready,
    why_reply,
)

DOWN_AFTER_MS = 1000
FAILOVER_TIMEOUT_MS = 3000
SPLIT_VOTE_MS = 2 * FAILOVER_TIMEOUT_MS + 1000


class ManyGroups(World):
    """Three Sentinels that monitor many groups of two servers."""

    def __init__(self, seed: int, groups: int, delay_ms: int) -> None:
        self.longest_ms = delay_ms
        self.elected: list[str] = []
        options = [f"failover-timeout {NAME} {FAILOVER_TIMEOUT_MS}"]
        for number in range(1, groups):
            options.append(f"monitor g{number} 10.0.0.1 {8000 + 2 * number} 2")
            options.append(f"down-after-milliseconds g{number} {DOWN_AFTER_MS}")
            options.append(f"failover-timeout g{number} {FAILOVER_TIMEOUT_MS}")
        super().__init__(seed, replicas=1, options=tuple(options))
        for port in range(8002, 8000 + 2 * groups, 2):
            self.data.append(StubNode(self, "10.0.0.1", port))
            self.data.append(StubNode(self, "10.0.0.1", port + 1, ("10.0.0.1", port)))

    def delay_ms(self) -> int:
        return self.rng.randint(0, self.longest_ms)

    def check_notification(self, sentinel: SentinelHost, event: str, payload: str) -> None:
        if event == "+elected-leader":
            self.elected.append(payload)

    def check_saved_state(self, sentinel: SentinelHost) -> None:
        """Skip the check of the saved epochs, which supports only a single group."""

    def served(self) -> int:
        """Return the number of groups whose live primary every Sentinel names."""
        live = {data.port for data in self.data if data.is_up and data.primary is None}
        for sentinel in self.sentinels:
            live &= {group.primary.port for group in sentinel.machine.groups.values()}
        return len(live)


@pytest.mark.sample(1)
@pytest.mark.parametrize(("seed", "delay_ms"), [(0, 2), (1, 40), (2, 10), (3, 10)])
@pytest.mark.slow
def test_thirty_groups_fail_over_at_once(seed: int, delay_ms: int) -> None:
    world = ManyGroups(seed, 30, delay_ms)
    world.run(2500)
    for primary in world.data[::2]:
        world.kill(primary)
    world.run(DOWN_AFTER_MS + 4000 + SPLIT_VOTE_MS)
    assert world.served() == 30
    assert len(world.elected) <= 60


def test_groups_that_fail_together_elect_leaders_over_slow_links() -> None:
    """All Sentinels stand for all groups. Redis elects a leader in 11 of 12 such groups."""
    elected = 0
    for seed in range(6):
        world = ManyGroups(seed, 4, delay_ms=0)
        world.run(2500)
        world.delay_ms = lambda: 200  # type: ignore[method-assign]
        for primary in world.data[::2]:
            world.kill(primary)
        world.run(DOWN_AFTER_MS + FAILOVER_TIMEOUT_MS + 1000)
        elected += len(set(world.elected))
    assert elected >= 23


def test_a_voter_waits_while_the_failover_is_in_progress() -> None:
    world = ready(replicas=1)
    world.kill(world.primary())
    assert world.run(
        2000,
        lambda: any(
            each.group.failover.state not in (State.NONE, State.WAIT_START)
            for each in world.sentinels
        ),
    )
    busy = leader(world)
    busy.group.settings.down_after_ms = 60_000  # only the leader keeps waiting for the replica
    world.partition([busy], [world.data[1]])
    world.run(5000)
    assert busy.group.failover.state not in (State.NONE, State.WAIT_START)
    for voter in world.sentinels:
        if voter is not busy:
            assert "+try-failover" not in names(voter)
            assert b"it has voted for" in why_reply(voter)[b"failover"]


@pytest.mark.sample(1)
@pytest.mark.parametrize("epoch", [2**63 - 1, 2**63 - 2000, EPOCH_CEILING])
@pytest.mark.parametrize(
    "message",
    [
        "a: PUBLISH __sentinel__:hello 10.9.9.9,1,{id},{epoch},m,10.9.9.8,1,0",
        "t: SENTINEL IS-MASTER-DOWN-BY-ADDR 10.9.9.8 1 {epoch} {id}",
        "t: SENTINEL IS-MASTER-DOWN-BY-ADDR a 6379 {epoch} {id}",
    ],
)
def test_a_huge_epoch_does_not_end_all_elections(message: str, epoch: int) -> None:
    command = message.format(id="f" * 40, epoch=epoch)
    play(f'at 2500ms {command}\nat 3s kill a\nexpect at 7s primary m in "b|c"\nend 7s')


def test_a_sentinel_in_tilt_does_not_report_sdown() -> None:
    world = ready(quorum=4)
    sentinel, primary = world.sentinels[0], world.primary()
    world.kill(primary)
    world.run(1500)
    assert sentinel.machine.is_master_down(world.now_ms, *primary.address, 0, "*")[0]
    sentinel.wall_offset_ms += 60_000
    assert not sentinel.machine.is_master_down(world.now_ms, *primary.address, 0, "*")[0]
    assert sentinel.group.primary.is_down


@pytest.mark.sample(1)
@pytest.mark.parametrize("limit", [1, 2, 4])
def test_parallel_syncs_limits_the_replicas_that_are_redirected_at_once(limit: int) -> None:
    world = ready(replicas=5, options=(f"parallel-syncs {NAME} {limit}",))
    world.kill(world.primary())
    counts = [0]

    def count() -> bool:
        for sentinel in world.sentinels:
            states = [node.reconf for node in sentinel.group.replicas.values()]
            counts.append(states.count(Reconf.SENT) + states.count(Reconf.IN_PROGRESS))
        return False

    world.run(10_000, count)
    assert world.has_converged()
    assert max(counts) == limit


def test_the_events_after_a_promotion_name_the_old_primary_as_in_redis() -> None:
    world = ready()
    world.kill(world.primary())
    world.run(5000)
    texts = {name: text for _, name, text in leader(world).events}
    assert texts["+failover-end"] == "master mymaster 10.0.0.1 7000"
    for step in ("sent", "inprog", "done"):
        assert texts[f"+slave-reconf-{step}"].endswith("@ mymaster 10.0.0.1 7000")


def test_an_endless_script_is_killed() -> None:
    world = ready(quorum=4)
    primary = world.primary()
    run, seen = primary.run, []

    def busy(wire: Any, argv: list[str]) -> Any:
        seen.append(argv)
        error = Error("BUSY Redis is busy running a script. You can only call SCRIPT KILL or ...")
        return error if argv[0] == "PING" else run(wire, argv)

    primary.run = busy  # type: ignore[method-assign]
    assert world.run(2500, lambda: ["SCRIPT", "KILL"] in seen)


@pytest.mark.slow
def test_full_disks_delay_no_failover() -> None:
    play("""
at 3s kill u
at 3s fill-disk s
at 3s fill-disk t
at 3s kill a
expect at 6s primary m in "b|c"
expect at 6s s: SENTINEL WHY m contains "cannot save its file"
expect at 6s s: SENTINEL WHY m contains CANNOT_SAVE
end 6s
""")
