"""The rules in a running group: detection, selection, elections, reconfiguration and WHY."""

import pytest

from pyredis.base.interfaces.machine import Log, Tick
from pyredis.base.timers import NEVER, next_retry_ms
from pyredis.protocol.resp import Error
from pyredis.sentinel import toolkit
from pyredis.sentinel.model.actions import Publish
from pyredis.sentinel.model.events import Ineligibility
from pyredis.sentinel.model.failover import Mode
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.info import Report
from pyredis.sentinel.model.instances import MonitoredNode
from pyredis.sentinel.rules import detection
from pyredis.sentinel.rules.selection import select, sort_key, why_ineligible
from pyredis.sentinel.server.admin import find, reset, set_options, set_periods, set_settings
from pyredis.sentinel.server.status import flags
from tests.sentinel.rig import DOWN_AFTER_MS, INFO_PERIOD_MS, REPLY_VALID_MS, Rig
from tests.sentinel.world import NAME, World, names, ready, why_reply


def first(world: World) -> Group:
    group = world.sentinels[0].machine.groups[NAME]
    assert isinstance(group, Group)
    return group


def test_the_backoff_of_repeated_requests() -> None:
    asked = [0]
    while asked[-1] < 100_000:
        asked.append(next_retry_ms(0, asked[-1], 1000))
    assert asked[:8] == [0, 10, 20, 30, 45, 67, 100, 150]
    assert asked[-1] - asked[-2] == 1000


def test_nothing_happens_before_the_deadline() -> None:
    """In any state, a Sentinel does nothing if it is woken before the deadline that it reported."""
    world = ready()
    world.kill(world.primary())
    for _ in range(2500):
        world.run(1)
        for sentinel in world.sentinels:
            machine = sentinel.machine
            due_ms = machine.deadline()
            assert due_ms is not None
            assert due_ms > world.now_ms
            assert machine.step(world.now_ms, Tick()) == []


# Failure detection


def test_a_primary_that_answers_never_becomes_sdown() -> None:
    group = first(ready())
    assert detection.down_at(group, group.primary)[0] == NEVER


def test_the_time_to_sdown_runs_from_the_oldest_unanswered_ping() -> None:
    world = ready(down_after_ms=DOWN_AFTER_MS)
    group = first(world)
    pinged_ms = world.now_ms - 10
    group.primary.link.ping_pending_since_ms = pinged_ms
    assert detection.down_at(group, group.primary)[0] == pinged_ms + DOWN_AFTER_MS


def test_a_primary_that_reports_the_replica_role_becomes_sdown() -> None:
    world = ready(down_after_ms=DOWN_AFTER_MS)
    group = first(world)
    now_ms = world.now_ms
    group.primary.report = Report(is_primary=False)
    group.primary.role_since_ms = now_ms
    assert detection.down_at(group, group.primary)[0] == now_ms + DOWN_AFTER_MS + 2 * INFO_PERIOD_MS


@pytest.mark.parametrize("has_answered", [False, True])
def test_a_restarted_primary_has_a_limit_of_its_own_until_it_answers(has_answered: bool) -> None:
    world = ready()
    group = first(world)
    now_ms = world.now_ms
    limit_ms = 300
    group.settings.reboot_down_after_ms = limit_ms
    group.primary.rebooted_ms = now_ms
    group.primary.link.pong_ms = now_ms + 1 if has_answered else now_ms - 5
    down_at_ms, _ = detection.down_at(group, group.primary)
    assert down_at_ms == (NEVER if has_answered else now_ms + limit_ms)
    assert ("master_reboot" in flags(group, now_ms, group.primary)) != has_answered


@pytest.mark.slow
def test_a_primary_that_follows_an_unknown_server_is_replaced() -> None:
    world = ready()
    primary = world.primary()
    primary.primary = ("10.0.0.1", 9)
    assert not world.run(19_000, lambda: "+odown" in names(world.sentinels[0]))
    assert world.run(15_000, lambda: world.primary() is not primary)


# Replica selection


def test_sdown_reports_of_peers_expire() -> None:
    world = ready()
    for sentinel in world.sentinels:
        sentinel.group.settings.quorum = 4
    primary = world.primary()
    group = first(world)

    def seen() -> set[str]:
        return {word for peer in group.peers.values() for word in flags(group, world.now_ms, peer)}

    world.freeze(primary)
    world.run(2500)
    assert seen() == {"sentinel", "master_down"}
    world.thaw(primary)
    world.run(5 * group.shared.periods.ask_ms)
    assert seen() == {"sentinel"}


DEFECTS = {
    Ineligibility.DOWN: lambda rig: setattr(rig.replica1, "down_since_ms", rig.now),
    Ineligibility.DISCONNECTED: lambda rig: rig.replica1.link.close(),
    Ineligibility.NO_RECENT_PING: lambda rig: setattr(
        rig.replica1.link, "valid_reply_ms", rig.now - REPLY_VALID_MS - 1
    ),
    Ineligibility.PRIORITY_ZERO: lambda rig: rig.report(rig.replica1, priority=0),
    Ineligibility.NO_RECENT_INFO: lambda rig: setattr(
        rig.replica1, "reported_ms", rig.now - 3 * INFO_PERIOD_MS - 1
    ),
    Ineligibility.LINK_DOWN_TOO_LONG: lambda rig: rig.report(
        rig.replica1, link_down_ms=10 * DOWN_AFTER_MS + 1
    ),
}


@pytest.mark.parametrize("reason", DEFECTS)
def test_why_a_replica_is_ineligible(reason: Ineligibility) -> None:
    rig = Rig()
    assert why_ineligible(rig.group, rig.now, rig.replica1) is None
    DEFECTS[reason](rig)
    assert why_ineligible(rig.group, rig.now, rig.replica1) is reason
    assert rig.replica1 not in select(rig.group, rig.now, Mode.AUTOMATIC).eligible


def test_of_several_defects_of_a_replica_the_most_basic_is_reported() -> None:
    rig = Rig()
    for reason in (Ineligibility.NO_RECENT_INFO, Ineligibility.DISCONNECTED, Ineligibility.DOWN):
        DEFECTS[reason](rig)
        assert why_ineligible(rig.group, rig.now, rig.replica1) is reason


def test_the_order_of_replicas() -> None:
    def node(priority: int, offset: int, run_id: str) -> MonitoredNode:
        found = MonitoredNode.__new__(MonitoredNode)
        found.report = Report(priority=priority, replica_offset=offset)
        found.run_id = run_id
        return found

    best_first = [node(1, 0, "z"), node(100, 9, "z"), node(100, 5, "a"), node(100, 5, "B")]
    assert sorted(best_first[2:] + best_first[:2], key=sort_key) == best_first


@pytest.mark.slow
@pytest.mark.parametrize("is_alone", [False, True])
def test_a_primary_with_data_of_its_own_is_the_last_choice(is_alone: bool) -> None:
    """The old primary comes back, and the new one dies before the old one is demoted."""
    world = ready(extensions="best-copy")
    old, one, two = world.data
    world.kill(old)
    assert world.run(4000, world.has_converged)
    new, other = (one, two) if world.primary() is one else (two, one)
    old.offset = 1_000_000
    world.start(old)
    world.freeze(old)
    world.run(500)
    world.kill(new)
    if is_alone:
        world.kill(other)
        world.thaw(old)
    assert world.run(12_000, lambda: world.primary() is (old if is_alone else other))


# Elections


def test_election_ranks_rotate_with_the_epoch() -> None:
    world = ready()
    groups = [sentinel.machine.groups[NAME] for sentinel in world.sentinels]
    for epoch in range(4):
        for sentinel in world.sentinels:
            sentinel.group.config_epoch = epoch
        places = [toolkit.rank(group, world.now_ms) for group in groups]
        assert sorted(places) == [0, 1, 2]
        by_id = sorted(groups, key=lambda group: group.my_id)
        assert groups[places.index(0)] is by_id[epoch % len(groups)]
    groups[0].peers[world.sentinels[1].machine.settings.my_id].link.is_pyredis = False
    assert toolkit.rank(groups[0], world.now_ms) < 2


# Reconfiguration


@pytest.mark.slow
def test_a_replica_of_the_wrong_server_is_corrected_after_failover_timeout() -> None:
    world = ready()
    _, one, two = world.data
    one.primary = two.address
    assert not world.run(19_000, world.has_converged)
    assert world.run(12_000, world.has_converged)
    assert any("+fix-slave-config" in names(sentinel) for sentinel in world.sentinels)


def test_a_replica_in_the_primary_role_is_corrected_after_four_hello_periods() -> None:
    world = ready()
    one = world.data[1]
    one.primary = None
    assert not world.run(7900, world.has_converged)
    assert world.run(12_000, world.has_converged)
    assert any("+convert-to-slave" in names(sentinel) for sentinel in world.sentinels)


# Administration


def test_a_new_password_takes_effect_at_once() -> None:
    world = ready()
    one = world.sentinels[0]
    before = set(one.endpoints)
    set_options(one.machine, world.now_ms, NAME, ["auth-pass", "x"])
    one.serve()
    world.run(100)
    assert before.isdisjoint(one.machine.shared.outbox.connections.keys() - _peers(world))
    assert all(node.link.is_open for node in one.group.nodes())


def _peers(world: World) -> set[int]:
    """Return the IDs of the links to other Sentinels, which use a separate password."""
    outbox = world.sentinels[0].machine.shared.outbox
    links = {peer.link for peer in first(world).peers.values()}
    return {number for number, each in outbox.connections.items() if each.link in links}


@pytest.mark.parametrize("seed", range(10))
def test_a_sentinel_that_a_peer_has_discovered_can_select_a_replica(seed: int) -> None:
    # Redis' own test of SENTINEL FAILOVER changes some settings, and then waits only until the
    # Sentinels know each other.
    world = World(seed)
    set_periods(world.sentinels[0].machine, world.now_ms, ["tilt-period", "5000"])
    set_settings(world.sentinels[0].machine, world.now_ms, ["loglevel", "notice"])
    group, peer = first(world), world.sentinels[1].group
    assert world.run(1000, until=lambda: group.my_id in peer.peers)
    world.run(max(world.delays_ms))  # The reply to INFO can be slower than the hello message.
    assert select(group, world.now_ms, Mode.FORCED).eligible


def test_members_are_rediscovered_after_a_reset() -> None:
    world = ready()
    one = world.sentinels[0]
    assert reset(one.machine, world.now_ms, "my*") == 1
    one.serve()
    assert not one.group.peers
    world.run(5000)
    assert one.group.peers
    assert not one.group.replicas  # As in Redis, the primary's next INFO is not brought forward.
    assert world.run(5000, world.is_ready)


# SENTINEL WHY


@pytest.mark.parametrize(
    ("sentinels", "kill", "answer"),
    [
        (3, 0, b"the primary answers"),
        (3, 2, b"1 of 3 Sentinels see the primary as down; the quorum is 2"),
        (5, 3, b"only 2 of 5 Sentinels can vote"),
    ],
)
def test_why_there_is_no_failover(sentinels: int, kill: int, answer: bytes) -> None:
    world = ready(sentinels=sentinels)
    for sentinel in world.sentinels[sentinels - kill :]:
        world.kill(sentinel)
    if kill:
        world.kill(world.primary())
    world.run(3000)
    assert any(answer in why_reply(one)[b"failover"] for one in world.sentinels if one.is_up)


def test_a_primary_that_replies_noauth_is_distinguished_from_a_dead_one() -> None:
    world = ready()
    primary = world.primary()
    answer = "answers PING with: NOAUTH needed"
    run = primary.run
    error = Error("NOAUTH needed")
    primary.run = lambda wire, argv: error if argv[0] == "PING" else run(wire, argv)  # type: ignore[method-assign]
    assert world.run(3000, lambda: first(world).primary.is_down)
    assert world.sentinels[0].log[-1].endswith(f"10.0.0.1 7000 is reachable, but {answer}")
    found = why_reply(world.sentinels[0])[b"failover"]
    assert isinstance(found, bytes)
    assert found.endswith(f"; the primary {answer}".encode())


def test_why_reports_a_primary_that_has_never_answered() -> None:
    world = World(sentinels=1, quorum=1)
    world.kill(world.data[0])
    world.run(3000)
    assert why_reply(world.sentinels[0])[b"failover"].endswith(
        b"no replica can be promoted: none is known; "
        b"10.0.0.1:7000 has not answered since this Sentinel started monitoring it"
    )


def test_why_reports_the_cause_and_the_end_of_tilt() -> None:
    world = ready()
    frozen, misled, _ = world.sentinels
    misled.wall_offset_ms = -60_000
    world.freeze(frozen)
    world.run(4000)
    world.thaw(frozen)
    world.run(1000)
    expected = b"for 29.0 s: this Sentinel is in TILT mode, because it did not run for 3"
    assert expected in why_reply(frozen)[b"failover"]
    assert why_reply(misled)[b"failover"].endswith(b"its wall clock jumped by 60000 ms")


def test_why_reports_the_votes_and_the_ranking_of_the_last_failover() -> None:
    world = ready()
    primary, one, two = world.data
    one.priority = 0
    two.offset = 7
    world.kill(primary)
    world.run(3000)
    (answer,) = [each for each in map(why_reply, world.sentinels) if each[b"last-choice"]]
    assert answer[b"last-choice"] == [
        f"1. 10.0.0.1:7002: priority 100, offset 7, run ID {two.run_id}".encode(),
        b"-. 10.0.0.1:7001: its priority is 0",
    ]
    assert {line.endswith(b"and granted its vote") for line in answer[b"votes"]} == {True}


def test_an_event_is_logged_and_published() -> None:
    world = ready()
    one = world.sentinels[0].machine
    find(one, NAME).notify("warning", "+x", find(one, NAME).primary)
    text = "master mymaster 10.0.0.1 7000"
    assert one.take() == [Log("warning", f"+x {text}"), Publish("+x", text)]
