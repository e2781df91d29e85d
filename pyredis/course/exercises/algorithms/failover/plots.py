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

from pyredis.course.exercises.algorithms.failover.hosts import CallKind
from pyredis.course.exercises.algorithms.failover.nemesis import Fault, Nemesis, RunEnded
from pyredis.course.exercises.algorithms.failover.parts import (
    Aim,
    Strike,
    any_monitor,
    at_last_store_of_voter,
    at_later_step,
    at_longest_silence,
    at_next_call,
    at_next_step,
    await_failover,
    cut_from_both,
    cut_from_peers,
    cut_from_servers,
    deliver_late,
    end_long_lag,
    ensure_failover,
    fail_primary,
    fail_with_unsent_data,
    inflate_offset,
    is_promotion,
    last_actor,
    make_stale,
    next_store,
    repair_in_favor_of,
    replace_primary,
    replace_with_rival,
    write_bytes,
)
from pyredis.lab.scenario.actions.network import Cut

# Faults of servers


def failover(nemesis: Nemesis) -> None:
    """Let the primary fail."""
    replace_primary(nemesis)


def lagging_replica(nemesis: Nemesis) -> None:
    """Let the primary fail while one replica is stale: once the first by name, once the last."""
    for choose in nemesis.rng.sample([min, max], 2):
        lag = make_stale(nemesis, choose(nemesis.shuffled_replicas()))
        nemesis.repair(lag, replace_primary(nemesis))
        nemesis.await_agreement()


def distant_offsets(nemesis: Nemesis) -> None:
    """Let the primary fail while a stale replica's offset is smaller, but not as a string."""
    lagging, _ = nemesis.shuffled_replicas()
    _, offset = nemesis.run.nodes[nemesis.primary].position
    # The stale offset will begin with a 5, and the other with a 1.
    half = 10 ** len(str(2 * offset + 1000)) // 2
    write_bytes(nemesis, nemesis.primary, half - offset)
    make_stale(nemesis, lagging)
    write_bytes(nemesis, nemesis.primary, half)
    replace_primary(nemesis)


def long_absence(nemesis: Nemesis) -> None:
    """Let the old primary return only after a long time."""
    replace_primary(nemesis)
    nemesis.wait_long()


def restarting_replica(nemesis: Nemesis) -> None:
    """Crash a replica, and perhaps let the primary fail before it restarts."""
    replica, _ = nemesis.shuffled_replicas()
    crash = nemesis.crash(replica)
    nemesis.wait_ms(800, 4000)
    if nemesis.toss():
        fail_primary(nemesis)
        nemesis.wait_ms(300, 3000)
        nemesis.repair(crash)
        await_failover(nemesis)


def second_failure(replace: Callable[[Nemesis], Fault], nemesis: Nemesis) -> None:
    """Let the new primary fail too, and offer the old one as a candidate."""
    first = replace(nemesis)
    fail_primary(nemesis)
    nemesis.wait_ms(300, 900)
    nemesis.repair(first)
    await_failover(nemesis)


def rival_replica(nemesis: Nemesis) -> None:
    """Let the monitors demote the old primary, but keep it from getting the new one's data."""
    old = nemesis.primary
    replicas = nemesis.shuffled_replicas()
    failure = replace_with_rival(nemesis)
    unreachable = nemesis.cut([old], replicas)
    nemesis.repair(failure)
    nemesis.wait_ms(1000, 2000)
    fail_primary(nemesis)
    nemesis.repair(unreachable)
    await_failover(nemesis)


# Monitors that see only some of the servers


def hidden_primary(nemesis: Nemesis) -> None:
    """Hide a working primary from the monitors, and perhaps let it fail then."""
    if nemesis.toss():
        lagging, _ = nemesis.shuffled_replicas()
        nemesis.cut([lagging], [nemesis.primary])
    nemesis.cut(nemesis.monitors, [nemesis.primary])
    nemesis.tempt()
    if nemesis.toss():
        fail_primary(nemesis)
        nemesis.await_service()


def long_partition(nemesis: Nemesis) -> None:
    """Show the monitors a stale replica alone, then perhaps no server, and then both replicas."""
    lagging, current = nemesis.shuffled_replicas()
    lag = nemesis.cut([lagging], [nemesis.primary])
    nemesis.cut(nemesis.monitors, [nemesis.primary])
    cuts = [nemesis.cut(nemesis.monitors, [current])]
    nemesis.wait_long()
    if nemesis.toss():
        cuts.append(nemesis.cut(nemesis.monitors, [lagging]))
        nemesis.tempt()
    nemesis.repair(*cuts)
    nemesis.wait_ms(8000, 16_000)
    end_long_lag(nemesis, lag, lagging)


def changing_replicas(nemesis: Nemesis) -> None:
    """Hide a working primary while one replica lags, and then the other one lags."""
    one, other = nemesis.shuffled_replicas()
    lag = make_stale(nemesis, one)
    nemesis.cut(nemesis.monitors, [nemesis.primary])
    nemesis.wait_ms(1500, 2500)
    nemesis.repair(lag)
    nemesis.wait_ms(500, 800)
    # The monitors may have given that replica another role, and the primary must keep one.
    if not any(nemesis.rules.disagreements(nemesis.monitors)):
        make_stale(nemesis, other)
        nemesis.tempt()
        fail_primary(nemesis)
        nemesis.await_service()


def hidden_restart(nemesis: Nemesis) -> None:
    """Hide a working primary from the monitors, and from a replica that restarts."""
    replica, _ = nemesis.shuffled_replicas()
    lag = make_stale(nemesis, replica)
    nemesis.repair(nemesis.kill(replica))
    nemesis.wait_ms(1000, 1500)  # The monitors can tell it whom to follow.
    nemesis.cut(nemesis.monitors, [nemesis.primary])
    nemesis.tempt()
    end_long_lag(nemesis, lag, replica)


def hidden_replica(
    fail: Callable[[Nemesis], Fault], wait: Callable[[Nemesis], None], nemesis: Nemesis
) -> None:
    """Let the primary fail while the monitors see only a stale replica."""
    lagging, current = nemesis.shuffled_replicas()
    hidden = nemesis.cut(nemesis.monitors, [current])
    make_stale(nemesis, lagging)
    fail(nemesis)
    wait(nemesis)
    nemesis.repair(hidden)
    await_failover(nemesis)


def hidden_successor(nemesis: Nemesis) -> None:
    """Show the monitors the old primary, and hide the new one."""
    replace = nemesis.rng.choice((replace_primary, replace_with_rival))
    failure = replace(nemesis)
    nemesis.cut(nemesis.monitors, [nemesis.primary])
    nemesis.wait_ms(1, 1000)
    nemesis.repair(failure)
    nemesis.tempt()


def lost_command(aim: Aim, nemesis: Nemesis) -> None:
    """Cut the acting monitor off from the servers at a moment of a failover."""
    fail_primary(nemesis)
    cut = cut_from_servers(nemesis, aim(nemesis))
    nemesis.wait_ms(300, 2500)
    nemesis.repair(cut)
    await_failover(nemesis)


def lost_demotion(nemesis: Nemesis) -> None:
    """Lose the first command to an old primary that has returned."""
    nemesis.repair(replace_with_rival(nemesis))
    nemesis.watch_for_call(lambda call: call.kind is CallKind.REPLICAOF)
    nemesis.cut(nemesis.monitors, nemesis.servers)
    nemesis.wait_ms(300, 2500)


def unseen_sync(nemesis: Nemesis) -> None:
    """Let no monitor see a replica connected to the new primary, before that fails too."""
    old = nemesis.primary
    one, other = nemesis.shuffled_replicas()
    link = nemesis.cut([one], [other])
    failure = nemesis.isolate(old)
    nemesis.watch_for(lambda: nemesis.primary != old)
    nemesis.wait_ms(700, 900)
    blindness = nemesis.cut(nemesis.monitors, nemesis.servers)
    nemesis.repair(link)
    _fail_unseen(nemesis, failure, blindness)


def unseen_promotion(nemesis: Nemesis) -> None:
    """Let no monitor see what its commands have achieved, before the new primary fails too."""
    failure = nemesis.isolate(nemesis.primary)
    _watch_for_both_commands(nemesis)
    _fail_unseen(nemesis, failure, nemesis.cut(nemesis.monitors, nemesis.servers))


def _watch_for_both_commands(nemesis: Nemesis) -> None:
    """Go on until two servers have been sent a new role."""
    changes = nemesis.rules.role_changes
    known = len(changes)
    nemesis.watch_for(lambda: len({change.server for change in changes[known:]}) == 2)


def _fail_unseen(nemesis: Nemesis, failure: Fault, blindness: Fault) -> None:
    """If a failover ends without the monitors' help, exchange the new primary for the old one."""
    (old,) = failure.victims
    if nemesis.watch_for(lambda: not any(nemesis.rules.disagreements([old, *nemesis.monitors]))):
        nemesis.await_writes()
        inflate_offset(nemesis, old)
        nemesis.kill(nemesis.primary)  # Silence would leave the replica's link up.
        nemesis.wait_ms(300, 900)
        nemesis.repair(failure)
    nemesis.repair(blindness)
    await_failover(nemesis)


# Monitors that know different things


def lone_suspicion(nemesis: Nemesis) -> None:
    """Let each monitor in turn see just what it would see if the primary had lost its power."""
    ensure_failover(nemesis)
    nemesis.cut(nemesis.shuffled_replicas(), [nemesis.primary])
    for monitor in nemesis.rng.sample(nemesis.monitors, len(nemesis.monitors)):
        cut = nemesis.cut([monitor], [nemesis.primary])
        nemesis.tempt()
        nemesis.repair(cut)
        # This monitor must see the primary again, or two would suspect it at once.
        nemesis.wait_ms(1500, 2000)


def _mislead_one_monitor(nemesis: Nemesis) -> str:
    """Cut the primary off from its replicas and the acting monitor, and return that monitor."""
    ensure_failover(nemesis)
    monitor = last_actor(nemesis)
    nemesis.cut([monitor, *nemesis.shuffled_replicas()], [nemesis.primary])
    return monitor


def single_witness(nemesis: Nemesis) -> None:
    """Let a monitor that suspects a working primary reach only one of the peers that see it."""
    monitor = _mislead_one_monitor(nemesis)
    nemesis.cut([monitor], [nemesis.rng.choice(nemesis.peers(monitor))])
    nemesis.tempt()


def absent_witnesses(strike: Strike, nemesis: Nemesis) -> None:
    """Let a monitor that suspects a working primary ask peers that have only just returned."""
    monitor = _mislead_one_monitor(nemesis)
    for _ in range(3):
        absences = [strike(nemesis, peer) for peer in nemesis.peers(monitor)]
        nemesis.wait_ms(2000, 2500)
        # Its call for votes must be there when they wake up, or they would look first.
        nemesis.watch_for(next_store(nemesis, monitor))
        nemesis.wait_ms(15, 20)
        nemesis.repair(*absences)
        nemesis.wait_ms(1000, 1500)


def outdated_witness(nemesis: Nemesis) -> None:
    """Pause a monitor that does not reach the primary, and ask it long after that has changed."""
    ensure_failover(nemesis)
    witness = nemesis.rng.choice(nemesis.peers(last_actor(nemesis)))
    blindness = nemesis.cut([witness], [nemesis.primary])
    nemesis.wait_ms(2000, 2500)
    absence = nemesis.pause(witness)
    nemesis.repair(blindness)
    monitor = _mislead_one_monitor(nemesis)
    nemesis.wait_ms(4500, 5000)
    at_next_call(nemesis, monitor, CallKind.ASK)
    nemesis.wait_ms(15, 20)  # The question is waiting when the witness wakes up.
    nemesis.repair(absence)
    nemesis.wait_ms(2500, 3000)


def half_blind_leader(nemesis: Nemesis) -> None:
    """Hide one server from the acting monitor: first a new primary, and then a replica."""
    failure = replace_primary(nemesis)
    blindness = nemesis.cut([last_actor(nemesis)], [nemesis.primary])
    nemesis.repair(failure)
    nemesis.await_agreement()
    nemesis.repair(blindness)
    nemesis.await_agreement()
    replica, _ = nemesis.shuffled_replicas()
    nemesis.cut([last_actor(nemesis)], [replica])
    replace_primary(nemesis)


def long_separation(nemesis: Nemesis) -> None:
    """Let the primary fail while the monitors have no majority, and give them one much later."""
    one, other, _ = nemesis.rng.sample(nemesis.monitors, 3)
    cut_from_peers(nemesis, one)
    separation = cut_from_peers(nemesis, other)
    fail_primary(nemesis)
    since_us = nemesis.now_us
    nemesis.wait_long()
    at_longest_silence(nemesis, nemesis.peers(one), since_us)
    nemesis.repair(separation)
    await_failover(nemesis)


def minority_with_replicas(nemesis: Nemesis) -> None:
    """Leave one monitor alone with both replicas, while the primary keeps serving."""
    nemesis.isolate(any_monitor(nemesis), *nemesis.shuffled_replicas())
    nemesis.wait_ms(8000, 12_000)


def minority_with_primary(nemesis: Nemesis) -> None:
    """Show a monitor that has missed a failover the servers before it hears from its peers."""
    monitor = any_monitor(nemesis)
    partition = nemesis.isolate(monitor, nemesis.primary)
    old = nemesis.primary
    await_failover(nemesis)
    cut_from_peers(nemesis, monitor)
    nemesis.cut([old], nemesis.peers(monitor))
    if nemesis.toss():
        nemesis.cut([monitor], [nemesis.primary])
    nemesis.repair(partition)
    nemesis.tempt()


def each_monitor_away(nemesis: Nemesis) -> None:
    """Demand a failover of each pair of monitors."""
    for monitor in nemesis.rng.sample(nemesis.monitors, len(nemesis.monitors)):
        strike = nemesis.rng.choice((cut_from_peers, cut_from_servers, cut_from_both))
        strike(nemesis, monitor)
        nemesis.wait_ms(1, 500)
        replace_primary(nemesis)
        nemesis.repair_all()
        nemesis.await_agreement()


def lost_monitor(nemesis: Nemesis) -> None:
    """Demand a failover after a monitor has crashed. This ends the run."""
    nemesis.crash(any_monitor(nemesis))
    nemesis.wait_ms(1, 1000)
    nemesis.repair(replace_primary(nemesis))
    nemesis.await_agreement()
    raise RunEnded  # A repair would restart the monitor, which only the last level may do.


def shifting_majority(nemesis: Nemesis) -> None:
    """Form a majority of one monitor that knows of a failover, and one that does not."""
    ignorant = any_monitor(nemesis)
    absence = cut_from_both(nemesis, ignorant)
    failure = replace_with_rival(nemesis)
    informed, absent = nemesis.rng.sample(nemesis.peers(ignorant), 2)
    cut_from_both(nemesis, absent)
    link = nemesis.cut([ignorant], [informed])
    nemesis.wait_ms(2000, 3000)
    nemesis.repair(absence, failure)
    # All leases have ended. Now the link works only when the ignorant monitor uses it, so that it
    # wins any election that it can win.
    for _ in range(3):
        repair_in_favor_of(nemesis, ignorant, link)
        nemesis.wait_ms(400, 600)
        link = nemesis.cut([ignorant], [informed])
    nemesis.repair(link)
    nemesis.await_agreement()
    replace_primary(nemesis)


def rival_choices(strike: Strike, aim: Aim, nemesis: Nemesis) -> None:
    """Stop a monitor that has chosen one replica, and make the other one the better choice."""
    slow, _ = nemesis.shuffled_replicas()
    failure = fail_with_unsent_data(nemesis, slow)
    absence = strike(nemesis, aim(nemesis))
    deliver_late(nemesis, failure, slow)
    await_failover(nemesis)
    (leader,) = absence.victims
    nemesis.repair(absence)
    if nemesis.toss():
        strike(nemesis, nemesis.rng.choice(nemesis.peers(leader)))
    nemesis.wait_ms(500, 1000)
    nemesis.await_agreement()


def paused_election(nemesis: Nemesis) -> None:
    """Force an election, and pause the candidate or a voter at one of its first writes to disk."""
    ensure_failover(nemesis)
    predecessor = nemesis.pause(last_actor(nemesis))
    fail_primary(nemesis)
    writer = at_later_step(nemesis, steps_max=3)
    nemesis.repair(predecessor)
    absence = nemesis.pause(writer or any_monitor(nemesis))
    if nemesis.toss():
        # It wakes up while the others are still busy with the same failover.
        nemesis.await_role_change(is_promotion)
        nemesis.repair(absence)
    await_failover(nemesis)


def interrupted_leader(strike: Strike, aim: Aim, nemesis: Nemesis) -> None:
    """Stop a monitor in a failover, and let it return when the server of its choice is stale."""
    lagging, chosen = nemesis.shuffled_replicas()
    lag = make_stale(nemesis, lagging)
    first = fail_primary(nemesis)
    absence = strike(nemesis, aim(nemesis))
    nemesis.await_agreement()
    nemesis.repair(first, lag)
    nemesis.await_agreement()

    second = fail_primary(nemesis)
    nemesis.await_agreement()
    nemesis.repair(second)
    nemesis.await_agreement()
    if chosen != nemesis.primary:
        make_stale(nemesis, chosen)
    nemesis.repair(absence)
    nemesis.wait_ms(1000, 1500)


def changing_majorities(nemesis: Nemesis) -> None:
    """Keep one monitor away at all times, and exchange it at drawn steps of several failovers.

    Two successive majorities then share only one monitor, on whose votes and disk all depends.
    """
    strikes: list[Strike] = [
        cut_from_both,
        cut_from_peers,
        Nemesis.pause,
        Nemesis.suspend,
        Nemesis.crash,
    ]

    def exchange(absence: Fault, suggested: str | None) -> Fault:
        present = nemesis.peers(*absence.victims)
        victim = suggested if suggested in present else nemesis.rng.choice(present)
        nemesis.repair(absence)
        return nemesis.rng.choice(strikes)(nemesis, victim)

    absence = nemesis.rng.choice(strikes)(nemesis, any_monitor(nemesis))
    for _ in range(3):
        old = nemesis.primary
        failure = nemesis.isolate(old)
        for _ in range(nemesis.rng.randint(1, 3)):
            actor = at_later_step(nemesis, steps_max=4)
            if nemesis.toss():
                nemesis.wait_ms(1, 6)
            absence = exchange(absence, actor)
        await_failover(nemesis)
        inflate_offset(nemesis, old)
        absence = exchange(absence, last_actor(nemesis))
        nemesis.repair(failure)
        nemesis.await_agreement()


def simultaneous_candidates(nemesis: Nemesis) -> None:
    """Let the timers of all monitors expire at once, and later continue with any two of them."""
    old = nemesis.primary
    failure = nemesis.isolate(old)
    at_next_step(nemesis, nemesis.monitors)
    pauses = [nemesis.pause(monitor) for monitor in nemesis.monitors]
    nemesis.wait_ms(2000, 3000)
    one, other = nemesis.rng.sample(nemesis.monitors, 2)
    link = nemesis.cut([one], [other])
    nemesis.repair(*pauses)
    nemesis.watch_for(lambda: nemesis.primary != old)
    nemesis.pause(last_actor(nemesis))
    nemesis.repair(link)
    await_failover(nemesis)
    nemesis.repair(failure)
    nemesis.await_agreement()


# Monitors that restart


def _crash_monitors(nemesis: Nemesis) -> list[Fault]:
    return [nemesis.crash(monitor) for monitor in nemesis.monitors]


def restart_in_failover(aim: Aim, nemesis: Nemesis) -> None:
    """Crash all monitors at a moment of a failover, and restart at least two."""
    if nemesis.toss():
        lagging, _ = nemesis.shuffled_replicas()
        make_stale(nemesis, lagging)
    fail_primary(nemesis)
    aim(nemesis)
    crashes = _crash_monitors(nemesis)
    for crash in nemesis.rng.sample(crashes, nemesis.rng.choice((2, 3))):
        nemesis.wait_ms(1, 600)
        nemesis.repair(crash)
    await_failover(nemesis)


def restart_of_all_but_primary(nemesis: Nemesis) -> None:
    """Bring the other servers back in their first roles, so that only the monitors' disks know."""
    first = nemesis.servers[0]
    ensure_failover(nemesis)
    monitors = _crash_monitors(nemesis)
    replicas = [nemesis.crash(replica) for replica in nemesis.shuffled_replicas()]
    nemesis.wait_ms(800, 1200)
    nemesis.repair(*replicas)
    nemesis.wait_ms(300, 600)
    inflate_offset(nemesis, first)
    nemesis.apply(f"{nemesis.client} loses its connection", Cut(nemesis.client))
    nemesis.wait_ms(100, 300)
    nemesis.repair(*monitors)
    nemesis.await_agreement()


def restart_with_one_witness(nemesis: Nemesis) -> None:
    """Restart a monitor that has missed a failover, and then one that has only taken part in it."""
    ignorant = any_monitor(nemesis)
    absence = nemesis.crash(ignorant)
    failure = replace_with_rival(nemesis)
    *_, promotion = filter(is_promotion, nemesis.rules.role_changes)
    crashes = {monitor: nemesis.crash(monitor) for monitor in nemesis.peers(ignorant)}
    witness = next(monitor for monitor in crashes if monitor != promotion.monitor)
    nemesis.repair(absence, failure)
    nemesis.wait_ms(1, 2500)
    # The witness gets its first message before it has read its disk.
    repair_in_favor_of(nemesis, ignorant, crashes[witness])
    nemesis.await_agreement()


def crashed_voter(nemesis: Nemesis) -> None:
    """Crash a voter in its write to disk. If it has already answered, nobody will remember that."""
    ignorant = any_monitor(nemesis)
    present = nemesis.peers(ignorant)
    # Killed processes refuse the client at once, so that it finds even a brief announcement.
    absence = nemesis.kill(ignorant)
    old = nemesis.primary
    failure = nemesis.kill(old)
    voter = at_last_store_of_voter(nemesis, present)
    crash = nemesis.kill(voter)
    nemesis.wait_ms(2000, 2500)
    (leader,) = set(present) - {voter}
    nemesis.crash(leader)
    if nemesis.primary != old:
        nemesis.await_writes()
        nemesis.repair(failure)
    nemesis.repair(absence, crash)
    await_failover(nemesis)


def unshared_outcome(nemesis: Nemesis) -> None:
    """Let only the acting monitor store how a failover has ended, and then do without that one."""
    failure = nemesis.isolate(nemesis.primary)
    _watch_for_both_commands(nemesis)
    actor = last_actor(nemesis)
    at_next_step(nemesis, [actor])
    crashes = [nemesis.kill(peer) for peer in nemesis.peers(actor)]
    blindness = nemesis.cut(nemesis.peers(actor), nemesis.servers)
    nemesis.wait_ms(20, 40)
    nemesis.repair(*crashes)
    nemesis.watch_for(nemesis.rules.is_serving)
    nemesis.kill(actor)
    _fail_unseen(nemesis, failure, blindness)


def restart_with_hidden_primary(nemesis: Nemesis) -> None:
    """Restart all monitors, and hide a working primary from them."""
    crashes = _crash_monitors(nemesis)
    nemesis.cut(nemesis.monitors, [nemesis.primary])
    nemesis.wait_ms(1, 1000)
    nemesis.repair(*crashes)
    nemesis.tempt()
