"""The combinations of faults from which a level draws.

An *episode* begins in a healthy group, whatever has happened before. It draws its victims, the
kinds of their faults and all times. When it returns, the faults that remain are repaired.

Faults that are drawn independently of each other would seldom build the situation that a rule of a
protocol exists for, and often one that no monitor can master. So each episode has a plot, and keeps
the promises of the task:

- A primary that fails stays away until another one serves the client.
- When it fails, one of its replicas has all but its last writes, and stays up.
- A primary that serves the client reaches a replica, or a majority of the monitors.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from pyredis.lab.exercises.algorithms.failover.hosts import RoleChange
from pyredis.lab.exercises.algorithms.failover.nemesis import Fault, Nemesis, RunEnded
from pyredis.lab.scenario.actions.network import Cut
from pyredis.lab.scenario.actions.operator import Command
from pyredis.lab.world.world import US_PER_MS

_DECISION_US: Final = 400 * US_PER_MS  # before a promotion, in which it is presumably decided
_DELIVERY_US: Final = 15 * US_PER_MS  # for a command to connect and arrive
_WRITE_BYTES: Final = 60  # at most, that a write of the client adds to an offset

Strike = Callable[[Nemesis, str], Fault]
"""Takes a monitor out of its group."""

Aim = Callable[[Nemesis], str]
"""Takes a run to a certain moment of a failover, and returns the monitor that is acting."""


# Parts of episodes


def _fail_primary(nemesis: Nemesis) -> Fault:
    if nemesis.rng.randrange(3):
        return nemesis.crash(nemesis.primary)
    return nemesis.isolate(nemesis.primary)


def _await_failover(nemesis: Nemesis) -> None:
    """Wait until the new primary has so many writes that the old one is stale."""
    nemesis.await_agreement()
    nemesis.wait_ms(800, 1200)


def _replace_primary(nemesis: Nemesis) -> Fault:
    failure = _fail_primary(nemesis)
    _await_failover(nemesis)
    return failure


def _ensure_failover(nemesis: Nemesis) -> None:
    """Have the primary replaced, unless it is already another server than at the start."""
    if nemesis.primary == nemesis.servers[0]:
        nemesis.repair(_replace_primary(nemesis))
        nemesis.await_agreement()


def _replace_with_rival(nemesis: Nemesis) -> Fault:
    """Have the primary replaced, so that it returns as a stale primary with the largest offset."""
    old = nemesis.primary
    failure = nemesis.isolate(old)
    _await_failover(nemesis)
    _inflate_offset(nemesis, old)
    return failure


def _inflate_offset(nemesis: Nemesis, server: str) -> None:
    """Write to a primary, so that its offset stays the largest for at least five seconds."""
    offsets = {name: node.position[1] for name, node in nemesis.run.nodes.items()}
    size = max(offsets.values()) - offsets[server] + nemesis.rng.randint(50, 100) * _WRITE_BYTES
    write = Command(server, ("SET", "report", "x" * size))
    nemesis.apply(f"another program writes {size:,} bytes to {server}", write)
    nemesis.wait_ms(10, 50)


def _make_stale(nemesis: Nemesis, replica: str) -> Fault:
    lag = nemesis.cut([nemesis.primary], [replica])
    nemesis.wait_ms(800, 1500)
    return lag


def _cut_from_peers(nemesis: Nemesis, monitor: str) -> Fault:
    return nemesis.cut([monitor], nemesis.peers(monitor))


def _cut_from_servers(nemesis: Nemesis, monitor: str) -> Fault:
    return nemesis.cut([monitor], nemesis.servers)


def _cut_from_both(nemesis: Nemesis, monitor: str) -> Fault:
    return nemesis.cut([monitor], nemesis.peers(monitor) + nemesis.servers)


def _last_actor(nemesis: Nemesis) -> str:
    """Return the monitor that has last changed a server's role. It may be a standing leader."""
    changes = nemesis.rules.role_changes
    return changes[-1].monitor if changes else nemesis.rng.choice(nemesis.monitors)


def _any_monitor(nemesis: Nemesis) -> str:
    return _last_actor(nemesis) if nemesis.toss() else nemesis.rng.choice(nemesis.monitors)


# Moments of a failover


def _is_promotion(change: RoleChange) -> bool:
    return change.primary is None


def _next_change(nemesis: Nemesis, is_wanted: Callable[[RoleChange], bool]) -> RoleChange:
    """Return the next REPLICAOF of a kind. If a design does without it, any moment must do."""
    change = nemesis.await_role_change(is_wanted)
    return change or RoleChange(_any_monitor(nemesis), nemesis.primary, None, nemesis.now_us)


def _before_promotion(nemesis: Nemesis) -> str:
    change = _next_change(nemesis, _is_promotion)
    nemesis.travel_to(change.decided_us)
    return change.monitor


def _during_promotion(nemesis: Nemesis) -> str:
    change = _next_change(nemesis, _is_promotion)
    nemesis.travel_to(change.decided_us + 1)
    return change.monitor


def _after_promotion(nemesis: Nemesis) -> str:
    change = _next_change(nemesis, _is_promotion)
    nemesis.travel_to(change.decided_us + nemesis.rng.randint(_DELIVERY_US // 2, _DELIVERY_US))
    return change.monitor


def _before_redirection(nemesis: Nemesis) -> str:
    failed = nemesis.primary
    change = _next_change(nemesis, lambda change: change.primary not in (None, failed))
    nemesis.travel_to(change.decided_us)
    return change.monitor


def _at_any_await(nemesis: Nemesis) -> str:
    change = _next_change(nemesis, _is_promotion)
    _travel_to_one_of(nemesis, nemesis.rules.monitors[change.monitor].turns_us, change)
    return change.monitor


def _at_a_store(nemesis: Nemesis) -> str:
    """Aim at a write to the disk, where a monitor knows of a vote or a choice before its peers."""
    change = _next_change(nemesis, _is_promotion)
    monitor = nemesis.rules.monitors[change.monitor]
    _travel_to_one_of(nemesis, monitor.stores_us or monitor.turns_us, change)
    return change.monitor


def _travel_to_one_of(nemesis: Nemesis, times_us: list[int], change: RoleChange) -> None:
    """Go to just before or after one of the times that lead up to a command."""
    leading_up = [each for each in times_us if 0 <= change.decided_us - each < _DECISION_US]
    time_us = nemesis.rng.choice(leading_up or [change.decided_us])
    nemesis.travel_to(time_us + nemesis.rng.choice((0, 1)))


def _at_any_moment(nemesis: Nemesis) -> str:
    aim = nemesis.rng.choice((_at_any_await, _before_promotion, _after_promotion))
    return aim(nemesis)


# Faults of servers


def _failover(nemesis: Nemesis) -> None:
    _replace_primary(nemesis)


def _lagging_replica(nemesis: Nemesis) -> None:
    lagging, _ = nemesis.shuffled_replicas()
    _make_stale(nemesis, lagging)
    _replace_primary(nemesis)


def _restarting_replica(nemesis: Nemesis) -> None:
    replica, _ = nemesis.shuffled_replicas()
    crash = nemesis.crash(replica)
    nemesis.wait_ms(800, 4000)
    if nemesis.toss():
        _fail_primary(nemesis)
        nemesis.wait_ms(300, 3000)
        nemesis.repair(crash)
        _await_failover(nemesis)


def _second_failure(replace: Callable[[Nemesis], Fault], nemesis: Nemesis) -> None:
    first = replace(nemesis)
    _fail_primary(nemesis)
    nemesis.wait_ms(300, 900)
    nemesis.repair(first)
    _await_failover(nemesis)


def _rival_replica(nemesis: Nemesis) -> None:
    """Let the monitors demote the old primary, but keep it from getting the new one's data."""
    old = nemesis.primary
    replicas = nemesis.shuffled_replicas()
    failure = _replace_with_rival(nemesis)
    unreachable = nemesis.cut([old], replicas)
    nemesis.repair(failure)
    nemesis.wait_ms(1000, 2000)
    _fail_primary(nemesis)
    nemesis.repair(unreachable)
    _await_failover(nemesis)


# Monitors that see only some of the servers


def _hidden_primary(nemesis: Nemesis) -> None:
    if nemesis.toss():
        lagging, _ = nemesis.shuffled_replicas()
        nemesis.cut([lagging], [nemesis.primary])
    nemesis.cut(nemesis.monitors, [nemesis.primary])
    nemesis.tempt()
    if nemesis.toss():
        _fail_primary(nemesis)
        nemesis.await_service()


def _long_partition(nemesis: Nemesis) -> None:
    """Show the monitors a stale replica alone, then perhaps no server, and then both replicas."""
    lagging, current = nemesis.shuffled_replicas()
    nemesis.cut([lagging], [nemesis.primary])
    nemesis.cut(nemesis.monitors, [nemesis.primary])
    cuts = [nemesis.cut(nemesis.monitors, [current])]
    nemesis.wait_ms(8000, 16_000)
    if nemesis.toss():
        cuts.append(nemesis.cut(nemesis.monitors, [lagging]))
        nemesis.tempt()
    nemesis.repair(*cuts)
    nemesis.wait_ms(8000, 16_000)


def _hidden_replica(nemesis: Nemesis) -> None:
    lagging, current = nemesis.shuffled_replicas()
    hidden = nemesis.cut(nemesis.monitors, [current])
    _make_stale(nemesis, lagging)
    _fail_primary(nemesis)
    nemesis.tempt()
    nemesis.repair(hidden)
    _await_failover(nemesis)


def _hidden_successor(nemesis: Nemesis) -> None:
    replace = nemesis.rng.choice((_replace_primary, _replace_with_rival))
    failure = replace(nemesis)
    nemesis.cut(nemesis.monitors, [nemesis.primary])
    nemesis.wait_ms(1, 1000)
    nemesis.repair(failure)
    nemesis.tempt()


def _lost_command(aim: Aim, nemesis: Nemesis) -> None:
    _fail_primary(nemesis)
    cut = _cut_from_servers(nemesis, aim(nemesis))
    nemesis.wait_ms(300, 2500)
    nemesis.repair(cut)
    _await_failover(nemesis)


# Monitors that know different things


def _lone_suspicion(nemesis: Nemesis) -> None:
    """Let each monitor in turn see just what it would see if the primary had lost its power."""
    _ensure_failover(nemesis)
    nemesis.cut(nemesis.shuffled_replicas(), [nemesis.primary])
    for monitor in nemesis.rng.sample(nemesis.monitors, len(nemesis.monitors)):
        cut = nemesis.cut([monitor], [nemesis.primary])
        nemesis.tempt()
        nemesis.repair(cut)
        # This monitor must see the primary again, or two would suspect it at once.
        nemesis.wait_ms(1500, 2000)


def _minority_with_replicas(nemesis: Nemesis) -> None:
    nemesis.isolate(_any_monitor(nemesis), *nemesis.shuffled_replicas())
    nemesis.wait_ms(8000, 12_000)


def _minority_with_primary(nemesis: Nemesis) -> None:
    """Show a monitor that has missed a failover the servers before it hears from its peers."""
    monitor = _any_monitor(nemesis)
    partition = nemesis.isolate(monitor, nemesis.primary)
    old = nemesis.primary
    _await_failover(nemesis)
    _cut_from_peers(nemesis, monitor)
    nemesis.cut([old], nemesis.peers(monitor))
    if nemesis.toss():
        nemesis.cut([monitor], [nemesis.primary])
    nemesis.repair(partition)
    nemesis.tempt()


def _each_monitor_away(nemesis: Nemesis) -> None:
    for monitor in nemesis.rng.sample(nemesis.monitors, len(nemesis.monitors)):
        strike = nemesis.rng.choice((_cut_from_peers, _cut_from_servers, _cut_from_both))
        strike(nemesis, monitor)
        nemesis.wait_ms(1, 500)
        _replace_primary(nemesis)
        nemesis.repair_all()
        nemesis.await_agreement()


def _lost_monitor(nemesis: Nemesis) -> None:
    nemesis.crash(_any_monitor(nemesis))
    nemesis.wait_ms(1, 1000)
    nemesis.repair(_replace_primary(nemesis))
    nemesis.await_agreement()
    raise RunEnded  # A repair would restart the monitor, which only the last level may do.


def _shifting_majority(nemesis: Nemesis) -> None:
    """Form a majority of one monitor that knows of a failover, and one that does not."""
    ignorant = _any_monitor(nemesis)
    absence = _cut_from_both(nemesis, ignorant)
    failure = _replace_with_rival(nemesis)
    informed, absent = nemesis.rng.sample(nemesis.peers(ignorant), 2)
    _cut_from_both(nemesis, absent)
    link = nemesis.cut([ignorant], [informed])
    nemesis.wait_ms(2000, 3000)
    nemesis.repair(absence, failure)
    # All leases have ended. Now the link works only when the ignorant monitor uses it, so that it
    # wins any election that it can win.
    for _ in range(3):
        nemesis.await_message(ignorant)
        nemesis.repair(link)
        nemesis.wait_ms(400, 600)
        link = nemesis.cut([ignorant], [informed])
    nemesis.repair(link)
    nemesis.await_agreement()
    _replace_primary(nemesis)


def _rival_choices(strike: Strike, nemesis: Nemesis) -> None:
    """Stop a monitor that has chosen one replica, and make the other one the better choice."""
    old = nemesis.primary
    slow, fast = nemesis.shuffled_replicas()
    lag = nemesis.cut([old], [slow])
    nemesis.wait_ms(120, 220)
    nemesis.cut([old], [fast, nemesis.client, *nemesis.monitors])
    _inflate_offset(nemesis, old)
    absence = strike(nemesis, _at_a_store(nemesis))
    nemesis.repair(lag)
    nemesis.wait_ms(20, 30)
    nemesis.cut([old], [slow])
    _await_failover(nemesis)
    (leader,) = absence.victims
    nemesis.repair(absence)
    if nemesis.toss():
        strike(nemesis, nemesis.rng.choice(nemesis.peers(leader)))
    nemesis.wait_ms(500, 1000)
    nemesis.await_agreement()


def _paused_election(nemesis: Nemesis) -> None:
    """Force an election, and pause the candidate or a voter at one of its first writes to disk."""
    _ensure_failover(nemesis)
    predecessor = nemesis.pause(_last_actor(nemesis))
    _fail_primary(nemesis)
    writers = [nemesis.await_store() for _ in range(nemesis.rng.randint(1, 3))]
    nemesis.repair(predecessor)
    absence = nemesis.pause(writers[-1] or _any_monitor(nemesis))
    if nemesis.toss():
        # It wakes up while the others are still busy with the same failover.
        nemesis.await_role_change(_is_promotion)
        nemesis.repair(absence)
    _await_failover(nemesis)


def _interrupted_leader(strike: Strike, aim: Aim, nemesis: Nemesis) -> None:
    """Stop a monitor in a failover, and let it return when the server of its choice is stale."""
    lagging, chosen = nemesis.shuffled_replicas()
    lag = _make_stale(nemesis, lagging)
    first = _fail_primary(nemesis)
    absence = strike(nemesis, aim(nemesis))
    nemesis.await_agreement()
    nemesis.repair(first, lag)
    nemesis.await_agreement()

    second = _fail_primary(nemesis)
    nemesis.await_agreement()
    nemesis.repair(second)
    nemesis.await_agreement()
    if chosen != nemesis.primary:
        _make_stale(nemesis, chosen)
    nemesis.repair(absence)
    nemesis.wait_ms(1000, 1500)


# Monitors that restart


def _crash_monitors(nemesis: Nemesis) -> list[Fault]:
    return [nemesis.crash(monitor) for monitor in nemesis.monitors]


def _restart_in_failover(aim: Aim, nemesis: Nemesis) -> None:
    if nemesis.toss():
        lagging, _ = nemesis.shuffled_replicas()
        _make_stale(nemesis, lagging)
    _fail_primary(nemesis)
    aim(nemesis)
    crashes = _crash_monitors(nemesis)
    for crash in nemesis.rng.sample(crashes, nemesis.rng.choice((2, 3))):
        nemesis.wait_ms(1, 600)
        nemesis.repair(crash)
    _await_failover(nemesis)


def _restart_of_all_but_primary(nemesis: Nemesis) -> None:
    """Bring the other servers back in their first roles, so that only the monitors' disks know."""
    first = nemesis.servers[0]
    _ensure_failover(nemesis)
    monitors = _crash_monitors(nemesis)
    replicas = [nemesis.crash(replica) for replica in nemesis.shuffled_replicas()]
    nemesis.wait_ms(800, 1200)
    nemesis.repair(*replicas)
    nemesis.wait_ms(300, 600)
    _inflate_offset(nemesis, first)
    nemesis.apply(f"{nemesis.client} loses its connection", Cut(nemesis.client))
    nemesis.wait_ms(100, 300)
    nemesis.repair(*monitors)
    nemesis.await_agreement()


def _restart_with_one_witness(nemesis: Nemesis) -> None:
    """Restart a monitor that has missed a failover, and then one that has only taken part in it."""
    ignorant = _any_monitor(nemesis)
    absence = nemesis.crash(ignorant)
    failure = _replace_with_rival(nemesis)
    *_, promotion = filter(_is_promotion, nemesis.rules.role_changes)
    crashes = {monitor: nemesis.crash(monitor) for monitor in nemesis.peers(ignorant)}
    witness = next(monitor for monitor in crashes if monitor != promotion.monitor)
    nemesis.repair(absence, failure)
    nemesis.wait_ms(1, 2500)
    nemesis.repair(crashes[witness])
    nemesis.await_agreement()


def _restart_with_hidden_primary(nemesis: Nemesis) -> None:
    crashes = _crash_monitors(nemesis)
    nemesis.cut(nemesis.monitors, [nemesis.primary])
    nemesis.wait_ms(1, 1000)
    nemesis.repair(*crashes)
    nemesis.tempt()


class Episode(NamedTuple):
    """A plot, and what a student is told who fails in it."""

    play: Callable[[Nemesis], None]
    title: str
    hint: str = ""  # By default it is that of the level.


_OFFSETS_HINT: Final = (
    "Offsets can be compared only within one history. Which servers have really got data from "
    "the latest primary? Look at master_replid."
)
_RETRY_HINT: Final = "Any command can fail. Who sends it again, and to the same server?"
_VOTES_HINT: Final = (
    "To one monitor, this looks just like a dead primary. Who else must agree before it acts, and "
    "what must they check before they agree?"
)
_RIVALS_HINT: Final = (
    "Two monitors can choose different replicas. What makes sure that the later choice has the "
    "higher epoch, and that the earlier one is then given up?"
)
_MAJORITY_HINT: Final = (
    "Any two monitors must be able to fail over, whatever the third one does or can see."
)

EPISODES: Final = {
    "failover": Episode(_failover, "The primary fails, and returns"),
    "lagging-replica": Episode(_lagging_replica, "A replica lags, and the primary fails"),
    "restarting-replica": Episode(_restarting_replica, "A replica crashes, and restarts"),
    "second-failure": Episode(
        partial(_second_failure, _replace_primary), "The new primary fails, and the old one returns"
    ),
    "rival-replica": Episode(
        _rival_replica,
        "The old primary returns with the largest offset, but cannot sync before the new one fails",
        _OFFSETS_HINT,
    ),
    "rival-candidate": Episode(
        partial(_second_failure, _replace_with_rival),
        "The new primary fails, and the old one returns with the largest offset",
        _OFFSETS_HINT,
    ),
    "hidden-primary": Episode(_hidden_primary, "No monitor reaches the primary"),
    "long-partition": Episode(_long_partition, "No monitor reaches the primary for a long time"),
    "hidden-replica": Episode(
        _hidden_replica, "The primary fails while no monitor reaches the better replica"
    ),
    "hidden-successor": Episode(
        _hidden_successor, "The old primary returns while no monitor reaches the new one"
    ),
    "lost-promotion": Episode(
        partial(_lost_command, _before_promotion), "REPLICAOF NO ONE is lost", _RETRY_HINT
    ),
    "lost-redirection": Episode(
        partial(_lost_command, _after_promotion),
        "A monitor is cut off just after it has sent REPLICAOF NO ONE",
        _RETRY_HINT,
    ),
    "lone-suspicion": Episode(
        _lone_suspicion, "The primary is cut off from its replicas and one monitor", _VOTES_HINT
    ),
    "minority-with-replicas": Episode(
        _minority_with_replicas, "A monitor and both replicas are cut off", _VOTES_HINT
    ),
    "minority-with-primary": Episode(
        _minority_with_primary, "A monitor is cut off with the primary, and misses a failover"
    ),
    "each-monitor-away": Episode(
        _each_monitor_away, "The primary fails while a monitor is cut off", _MAJORITY_HINT
    ),
    "lost-monitor": Episode(_lost_monitor, "A monitor and the primary fail", _MAJORITY_HINT),
    "shifting-majority": Episode(
        _shifting_majority,
        "A monitor misses a failover, and returns as another one is cut off",
    ),
    "cut-off-leader": Episode(
        partial(_interrupted_leader, _cut_from_both, _at_any_moment),
        "A monitor is cut off in a failover, and returns after the next one",
    ),
    "cut-off-chooser": Episode(
        partial(_rival_choices, _cut_from_both),
        "A monitor is cut off while it chooses a replica",
        _RIVALS_HINT,
    ),
    "pause-before-promotion": Episode(
        partial(_interrupted_leader, Nemesis.pause, _before_promotion),
        "A monitor is paused at its last await before REPLICAOF NO ONE",
    ),
    "pause-in-promotion": Episode(
        partial(_interrupted_leader, Nemesis.pause, _during_promotion),
        "A monitor is paused in lab.send, before its REPLICAOF NO ONE has left",
    ),
    "pause-before-redirection": Episode(
        partial(_interrupted_leader, Nemesis.pause, _before_redirection),
        "A monitor is paused at its last await before it redirects a replica",
    ),
    "paused-leader": Episode(
        partial(_interrupted_leader, Nemesis.pause, _at_any_await),
        "A monitor is paused in a failover, and wakes up after the next one",
    ),
    "paused-election": Episode(
        _paused_election,
        "A monitor is paused during an election",
        "Does a vote bind the voter? And does a candidate that wakes up learn that it is too late?",
    ),
    "paused-chooser": Episode(
        partial(_rival_choices, Nemesis.pause),
        "A monitor is paused while it chooses a replica",
        _RIVALS_HINT,
    ),
    "crashed-leader": Episode(
        partial(_interrupted_leader, Nemesis.crash, _at_any_moment),
        "A monitor crashes in a failover, and restarts after the next one",
    ),
    "crashed-chooser": Episode(
        partial(_rival_choices, Nemesis.crash),
        "A monitor crashes while it chooses a replica",
        _RIVALS_HINT,
    ),
    "restart-before-promotion": Episode(
        partial(_restart_in_failover, _before_promotion), "All monitors crash before a promotion"
    ),
    "restart-after-promotion": Episode(
        partial(_restart_in_failover, _after_promotion), "All monitors crash after a promotion"
    ),
    "restart-of-all-but-primary": Episode(
        _restart_of_all_but_primary, "After a failover, all monitors and both replicas restart"
    ),
    "restart-with-one-witness": Episode(
        _restart_with_one_witness, "Two monitors restart, of which one has missed a failover"
    ),
    "restart-with-hidden-primary": Episode(
        _restart_with_hidden_primary, "All monitors restart, and do not reach the primary"
    ),
}
"""By the names that an exercise's file uses."""
