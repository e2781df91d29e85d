"""The sequences of faults that the levels use. A report quotes the first line of each docstring.

An episode begins in a healthy group, and the faults that remain at its end are repaired together.
It does not choose how long its faults last: ``Nemesis.hold`` waits for the run's duration.

Sentinel's design loses writes under some faults, so arbitrary faults would fail correct monitors.
Each episode therefore keeps the guarantees that the task lists under "You can rely on this".
"""

from collections.abc import Callable
from typing import Final

from pyredis.course.exercises.algorithms.failover.nemesis import Fault, Nemesis
from pyredis.lab.scenario.actions.operator import Command

Episode = Callable[[Nemesis], None]

_SETTLING_MS: Final = 3000  # for a monitor that returns, before the next fault or repair


# Steps that several episodes share


def _fail_primary(nemesis: Nemesis) -> Fault:
    """Crash the primary, or cut it off from all other hosts."""
    if nemesis.rng.randrange(3):
        return nemesis.crash(nemesis.primary)
    return nemesis.isolate(nemesis.primary)


def replace_primary(nemesis: Nemesis) -> Fault:
    """Let the primary fail, and wait until it has been replaced and is stale."""
    failure = _fail_primary(nemesis)
    nemesis.await_failover()
    return failure


def _make_stale(nemesis: Nemesis, replica: str) -> None:
    """Cut a replica off from the primary, and wait until it is stale."""
    nemesis.cut([nemesis.primary], [replica])
    nemesis.await_writes()


def _repair_and_settle(nemesis: Nemesis, fault: Fault) -> None:
    """End a fault, and give the monitors time to notice that."""
    nemesis.repair(fault)
    nemesis.wait_ms(_SETTLING_MS, _SETTLING_MS + 500)


def _rejoin_peers(nemesis: Nemesis, monitor: str, partition: Fault) -> None:
    """Let a monitor reach its peers, while the servers stay on their sides of a partition.

    Servers know nothing of epochs, so they would obey a leader that has been superseded.
    """
    nemesis.cut(partition.hosts, [*nemesis.servers, nemesis.client])
    nemesis.cut([host for host in partition.hosts if host != monitor], nemesis.peers(monitor))
    _repair_and_settle(nemesis, partition)


# The choice of a replica


def failover(nemesis: Nemesis) -> None:
    """The primary fails, and returns after the failover."""
    replace_primary(nemesis)
    nemesis.hold()


def lagging_replica(nemesis: Nemesis) -> None:
    """A replica lags, and the primary fails.

    This happens twice, so that no choice by name can be right both times.
    """
    for choose in nemesis.rng.sample([min, max], 2):
        _make_stale(nemesis, choose(nemesis.shuffled_replicas()))
        nemesis.hold()
        replace_primary(nemesis)
        nemesis.recover()


def distant_offsets(nemesis: Nemesis) -> None:
    """A replica lags so far that its offset has fewer digits, and the primary fails."""
    lagging, _ = nemesis.shuffled_replicas()
    _, offset = nemesis.run.nodes[nemesis.primary].position
    # The stale offset will begin with a 5, and the other with a 1.
    half = 10 ** len(str(2 * offset + 1000)) // 2
    _write_bytes(nemesis, half - offset)
    _make_stale(nemesis, lagging)
    _write_bytes(nemesis, half)
    nemesis.hold()
    replace_primary(nemesis)


def _write_bytes(nemesis: Nemesis, size: int) -> None:
    """Raise the primary's offset by a little more than ``size``."""
    write = Command(nemesis.primary, ("SET", "report", "x" * size))
    nemesis.apply(f"another program writes {size:,} bytes to {nemesis.primary}", write)
    nemesis.wait_ms(10, 50)


def crashed_replica(nemesis: Nemesis) -> None:
    """A replica crashes, and the primary fails before that replica restarts."""
    replica, _ = nemesis.shuffled_replicas()
    nemesis.crash(replica)
    nemesis.hold()
    replace_primary(nemesis)


# The quorum


def broken_link(nemesis: Nemesis) -> None:
    """One monitor is cut off from a working primary."""
    nemesis.cut(nemesis.draw_monitors(1), [nemesis.primary])
    nemesis.hold()


def broken_links(nemesis: Nemesis) -> None:
    """One monitor and both replicas are cut off from a working primary."""
    nemesis.cut([*nemesis.draw_monitors(1), *nemesis.shuffled_replicas()], [nemesis.primary])
    nemesis.hold()


# The majority


def bare_majority(nemesis: Nemesis) -> None:
    """The primary fails while a minority of the monitors is cut off."""
    partitions = [nemesis.isolate(each) for each in nemesis.draw_monitors(nemesis.minority)]
    replace_primary(nemesis)
    nemesis.hold()
    for partition in partitions:
        _repair_and_settle(nemesis, partition)


def minority_with_replicas(nemesis: Nemesis) -> None:
    """A minority of the monitors is cut off with both replicas, while the primary works."""
    minority = nemesis.draw_monitors(nemesis.minority)
    partition = nemesis.isolate(*minority, *nemesis.shuffled_replicas())
    nemesis.hold()
    # These monitors may be a quorum, so their suspicion must end before they can get votes.
    nemesis.cut(minority, nemesis.monitors)
    _repair_and_settle(nemesis, partition)


def no_majority(nemesis: Nemesis) -> None:
    """The primary fails while the monitors have no majority, which they regain later."""
    absent = nemesis.draw_monitors(nemesis.minority + 1)
    first, *others = [nemesis.isolate(monitor) for monitor in absent]
    _fail_primary(nemesis)
    nemesis.hold()
    # A leader must find the replicas, so this monitor reaches the servers before its peers.
    separation = nemesis.cut(first.hosts, nemesis.monitors)
    _repair_and_settle(nemesis, first)
    nemesis.repair(separation)
    nemesis.await_failover()
    for partition in others:
        _repair_and_settle(nemesis, partition)


# Epochs


def monitor_with_primary(nemesis: Nemesis) -> None:
    """A monitor is cut off with the primary, and both return after the failover."""
    nemesis.isolate(*nemesis.draw_monitors(1), nemesis.primary)
    nemesis.await_failover()
    nemesis.hold()


def changing_majority(nemesis: Nemesis) -> None:
    """Each monitor in turn misses a failover, and is needed for the next one."""
    for monitor in nemesis.draw_monitors(len(nemesis.monitors)):
        partition = nemesis.cut([monitor], nemesis.monitors)
        replace_primary(nemesis)
        nemesis.hold()
        _repair_and_settle(nemesis, partition)
        nemesis.recover()


def isolated_candidate(nemesis: Nemesis) -> None:
    """A candidate is cut off with the better replica, before it has asked for votes."""
    better = _fail_with_unequal_replicas(nemesis)
    candidate = nemesis.await_candidate()
    if candidate is None:
        nemesis.await_failover()
        return
    nemesis.rules.unelected = candidate
    _fail_over_without(nemesis, candidate, nemesis.isolate(candidate, better))


def isolated_leader(nemesis: Nemesis) -> None:
    """A leader is cut off with the replica that it promotes, so that a second leader is needed."""
    _fail_with_unequal_replicas(nemesis)
    promotion = nemesis.await_promotion()
    partition = nemesis.isolate(promotion.monitor, promotion.server)
    _fail_over_without(nemesis, promotion.monitor, partition)


def _fail_with_unequal_replicas(nemesis: Nemesis) -> str:
    """Let the primary fail while a random replica lacks a write or two. Return the other one."""
    worse, better = nemesis.shuffled_replicas()
    nemesis.cut([nemesis.primary], [worse])
    nemesis.wait_ms(120, 200)
    _fail_primary(nemesis)
    return better


def _fail_over_without(nemesis: Nemesis, monitor: str, partition: Fault) -> None:
    """Wait for a failover by the peers of a monitor that is cut off, and then let it return."""
    nemesis.await_failover()
    nemesis.hold()
    nemesis.rules.unelected = None
    _rejoin_peers(nemesis, monitor, partition)


# Restarts


def restarted_monitors(nemesis: Nemesis) -> None:
    """All monitors crash after a failover, and the old primary returns before they restart."""
    failure = replace_primary(nemesis)
    for monitor in nemesis.monitors:
        nemesis.crash(monitor)
    nemesis.repair(failure)
    nemesis.hold()


def crashed_leader(nemesis: Nemesis) -> None:
    """A leader crashes just after it has sent REPLICAOF NO ONE."""
    _fail_primary(nemesis)
    crash = nemesis.crash(nemesis.await_promotion().monitor)
    nemesis.await_failover()
    nemesis.hold()
    _repair_and_settle(nemesis, crash)


def restarted_voter(nemesis: Nemesis) -> None:
    """A leader is cut off, and its voter restarts and meets a monitor that missed the election."""
    (absent,) = nemesis.draw_monitors(1)
    crash = nemesis.crash(absent)
    _fail_with_unequal_replicas(nemesis)
    _elect_twice(nemesis, absent, crash)


def late_candidate(nemesis: Nemesis) -> None:
    """A candidate's request is delayed until the voter has elected a rival, and has restarted."""
    better = _fail_with_unequal_replicas(nemesis)
    candidate = nemesis.await_candidate()
    if candidate is None:
        nemesis.await_failover()
        return
    # Without the partition, the candidate would find its rival's messages when it continues.
    partition = nemesis.cut([candidate], nemesis.monitors)
    # The candidate may have chosen its replica already, so the rival must promote the other one.
    hidden = nemesis.cut([better], nemesis.peers(candidate))
    _elect_twice(nemesis, candidate, partition, hidden, nemesis.pause(candidate))


def _elect_twice(nemesis: Nemesis, absent: str, *faults: Fault) -> None:
    """Cause two elections whose majorities share only one voter, which restarts between them.

    The monitor ``absent`` misses the first election, after which the ``faults`` are repaired. If
    the voter forgets its vote, two leaders promote different replicas in the same epoch.
    """
    promotion = nemesis.await_promotion()
    partition = nemesis.isolate(promotion.monitor, promotion.server)
    for voter in nemesis.peers(promotion.monitor):
        if voter != absent:
            nemesis.repair(nemesis.kill(voter))
    nemesis.wait_ms(50, 100)
    nemesis.repair(*faults)
    _fail_over_without(nemesis, promotion.monitor, partition)


EPISODES: Final[dict[str, Episode]] = {
    "failover": failover,
    "lagging-replica": lagging_replica,
    "distant-offsets": distant_offsets,
    "crashed-replica": crashed_replica,
    "broken-link": broken_link,
    "broken-links": broken_links,
    "bare-majority": bare_majority,
    "minority-with-replicas": minority_with_replicas,
    "no-majority": no_majority,
    "monitor-with-primary": monitor_with_primary,
    "changing-majority": changing_majority,
    "isolated-candidate": isolated_candidate,
    "isolated-leader": isolated_leader,
    "restarted-monitors": restarted_monitors,
    "crashed-leader": crashed_leader,
    "restarted-voter": restarted_voter,
    "late-candidate": late_candidate,
}
"""By the names that an exercise's file uses."""
