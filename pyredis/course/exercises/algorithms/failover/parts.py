"""The parts from which plots are built: common faults, and the moments at which they strike.

The grader cannot read a design's messages. But it sees when a monitor writes to its disk or sends
REPLICAOF. These are the *steps* of its protocol, and a fault can be aimed at each of them.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import pairwise
from typing import Final

from pyredis.course.exercises.algorithms.failover.hosts import STORE_US, Call, CallKind, RoleChange
from pyredis.course.exercises.algorithms.failover.nemesis import Fault, Nemesis
from pyredis.lab.scenario.actions.operator import Command
from pyredis.lab.world.world import US_PER_MS

_DECISION_US: Final = 400 * US_PER_MS  # before a promotion, in which it is presumably decided
_DELIVERY_US: Final = 15 * US_PER_MS  # for a command to connect and arrive
STORED_US: Final = STORE_US + 1  # after lab.store: the disk is written, but no message has left
_WRITE_BYTES: Final = 60  # at most, that a write of the client adds to an offset

Strike = Callable[[Nemesis, str], Fault]
"""Takes a monitor out of its group."""

Aim = Callable[[Nemesis], str]
"""Takes a run to a certain moment of a failover, and returns the monitor that is acting."""


def timer(nemesis: Nemesis, duration_ms: int) -> Callable[[], bool]:
    """Return a condition that holds once this much time has passed."""
    end_us = nemesis.now_us + duration_ms * US_PER_MS
    return lambda: nemesis.now_us > end_us


def next_store(nemesis: Nemesis, monitor: str) -> Callable[[], bool]:
    """Return a condition that holds at the monitor's next store, or else after four seconds."""
    known = len(nemesis.rules.calls)
    is_too_late = timer(nemesis, 4000)

    def has_stored() -> bool:
        kinds = (call.kind for call in nemesis.rules.calls[known:] if call.monitor == monitor)
        return CallKind.STORE in kinds or is_too_late()

    return has_stored


# Faults


def fail_primary(nemesis: Nemesis) -> Fault:
    """Crash the primary, or cut it off from all other hosts."""
    if nemesis.rng.randrange(3):
        return nemesis.crash(nemesis.primary)
    return nemesis.isolate(nemesis.primary)


def kill_primary(nemesis: Nemesis) -> Fault:
    """End the primary's process, so that a monitor can be certain of its failure."""
    return nemesis.kill(nemesis.primary)


def await_failover(nemesis: Nemesis) -> None:
    """Wait until the new primary has so many writes that the old one is stale."""
    nemesis.await_agreement()
    nemesis.await_writes()


def replace_primary(nemesis: Nemesis) -> Fault:
    """Let the primary fail, and wait until it has been replaced and is stale."""
    failure = fail_primary(nemesis)
    await_failover(nemesis)
    return failure


def ensure_failover(nemesis: Nemesis) -> None:
    """Have the primary replaced, unless it is already another server than at the start."""
    if nemesis.primary == nemesis.servers[0]:
        nemesis.repair(replace_primary(nemesis))
        nemesis.await_agreement()


def replace_with_rival(nemesis: Nemesis) -> Fault:
    """Have the primary replaced, so that it returns as a stale primary with the largest offset."""
    old = nemesis.primary
    failure = nemesis.isolate(old)
    await_failover(nemesis)
    inflate_offset(nemesis, old)
    return failure


def inflate_offset(nemesis: Nemesis, server: str) -> None:
    """Write to a primary, so that its offset stays the largest for at least five seconds."""
    offsets = {name: node.position[1] for name, node in nemesis.run.nodes.items()}
    size = max(offsets.values()) - offsets[server] + nemesis.rng.randint(50, 100) * _WRITE_BYTES
    write_bytes(nemesis, server, size)


def write_bytes(nemesis: Nemesis, server: str, size: int) -> None:
    """Raise a primary's offset by a little more than ``size``, with a key of another program."""
    write = Command(server, ("SET", "report", "x" * size))
    nemesis.apply(f"another program writes {size:,} bytes to {server}", write)
    nemesis.wait_ms(10, 50)


def fail_with_unsent_data(nemesis: Nemesis, slow: str) -> Fault:
    """Cut the primary off, while the replica ``slow`` is behind and has much data on its way."""
    lag = nemesis.cut([nemesis.primary], [slow])
    nemesis.wait_ms(120, 220)
    failure = nemesis.isolate(nemesis.primary)
    nemesis.repair(lag)
    inflate_offset(nemesis, nemesis.primary)
    return failure


def deliver_late(nemesis: Nemesis, failure: Fault, slow: str) -> Fault:
    """Let the unsent data arrive, so that ``slow`` is the better choice. Return the new fault."""
    rest = nemesis.cut(failure.victims, [host for host in failure.cut_from if host != slow])
    nemesis.repair(failure)
    nemesis.wait_ms(20, 30)
    failure = nemesis.isolate(*failure.victims)
    nemesis.repair(rest)
    return failure


def make_stale(nemesis: Nemesis, replica: str) -> Fault:
    """Cut a replica off from the primary, and wait until it is stale."""
    lag = nemesis.cut([nemesis.primary], [replica])
    nemesis.await_writes()
    return lag


def end_long_lag(nemesis: Nemesis, lag: Fault, replica: str) -> None:
    """Reconnect and restart a replica, whose attempt to connect could hang for another minute."""
    nemesis.repair(lag, nemesis.kill(replica))


def cut_from_peers(nemesis: Nemesis, monitor: str) -> Fault:
    """Separate a monitor from the other monitors."""
    return nemesis.cut([monitor], nemesis.peers(monitor))


def cut_from_servers(nemesis: Nemesis, monitor: str) -> Fault:
    """Separate a monitor from all servers."""
    return nemesis.cut([monitor], nemesis.servers)


def cut_from_both(nemesis: Nemesis, monitor: str) -> Fault:
    """Separate a monitor from all hosts but the client."""
    return nemesis.cut([monitor], nemesis.peers(monitor) + nemesis.servers)


def last_actor(nemesis: Nemesis) -> str:
    """Return the monitor that has last changed a server's role. It may be a standing leader."""
    changes = nemesis.rules.role_changes
    return changes[-1].monitor if changes else nemesis.rng.choice(nemesis.monitors)


def any_monitor(nemesis: Nemesis) -> str:
    """Draw a monitor. The one that has acted last is the likeliest."""
    return last_actor(nemesis) if nemesis.toss() else nemesis.rng.choice(nemesis.monitors)


# Moments of a failover


def is_promotion(change: RoleChange) -> bool:
    """Return whether a command is REPLICAOF NO ONE."""
    return change.primary is None


def _next_change(nemesis: Nemesis, is_wanted: Callable[[RoleChange], bool]) -> RoleChange:
    """Return the next REPLICAOF of a kind. If a design does without it, any moment must do."""
    change = nemesis.await_role_change(is_wanted)
    return change or RoleChange(any_monitor(nemesis), nemesis.primary, None, nemesis.now_us)


def before_promotion(nemesis: Nemesis) -> str:
    """Aim at the last await before REPLICAOF NO ONE."""
    change = _next_change(nemesis, is_promotion)
    nemesis.travel_to(change.decided_us)
    return change.monitor


def during_promotion(nemesis: Nemesis) -> str:
    """Aim at the call of ``lab.send`` with REPLICAOF NO ONE, before the command has left."""
    change = _next_change(nemesis, is_promotion)
    nemesis.travel_to(change.decided_us + 1)
    return change.monitor


def after_promotion(nemesis: Nemesis) -> str:
    """Aim at the time at which REPLICAOF NO ONE arrives."""
    change = _next_change(nemesis, is_promotion)
    nemesis.travel_to(change.decided_us + nemesis.rng.randint(_DELIVERY_US // 2, _DELIVERY_US))
    return change.monitor


def before_redirection(nemesis: Nemesis) -> str:
    """Aim at the last await before a server is told to follow the new primary."""
    failed = nemesis.primary
    change = _next_change(nemesis, lambda change: change.primary not in (None, failed))
    nemesis.travel_to(change.decided_us)
    return change.monitor


def at_any_await(nemesis: Nemesis) -> str:
    """Aim at one of the awaits that lead up to a promotion."""
    change = _next_change(nemesis, is_promotion)
    _travel_to_one_of(nemesis, nemesis.rules.monitors[change.monitor].turns_us, change)
    return change.monitor


def at_a_store(nemesis: Nemesis) -> str:
    """Aim at a write to the disk, where a monitor knows of a vote or a choice before its peers."""
    change = _next_change(nemesis, is_promotion)
    turns_us = nemesis.rules.monitors[change.monitor].turns_us
    _travel_to_one_of(nemesis, _stores_us(nemesis, change.monitor) or turns_us, change)
    return change.monitor


def _stores_us(nemesis: Nemesis, monitor: str) -> list[int]:
    stores = (call for call in nemesis.rules.calls if call.kind is CallKind.STORE)
    return [call.time_us for call in stores if call.monitor == monitor]


def at_last_store_of_voter(nemesis: Nemesis, present: list[str]) -> str:
    """Of two monitors, aim at the one that does not promote, as it last writes to disk before."""
    change = _next_change(nemesis, is_promotion)
    voter = next(monitor for monitor in present if monitor != change.monitor)
    earlier_us = [each for each in _stores_us(nemesis, voter) if each <= change.decided_us]
    is_recent = bool(earlier_us) and change.decided_us - earlier_us[-1] < _DECISION_US
    nemesis.travel_to(earlier_us[-1] + 1 if is_recent else change.decided_us)
    return voter


def at_next_step(nemesis: Nemesis, monitors: Sequence[str]) -> str | None:
    """Go on until one of these monitors stores something or sends REPLICAOF, and return it.

    Return None if the failover ends first.
    """

    def is_step(call: Call) -> bool:
        return call.monitor in monitors and call.kind in (CallKind.STORE, CallKind.REPLICAOF)

    def is_over() -> bool:
        return nemesis.rules.served_us > since_us + _DELIVERY_US

    since_us = nemesis.now_us
    call = nemesis.watch_for_call(is_step, is_over)
    return call.monitor if call else None


def at_later_step(nemesis: Nemesis, steps_max: int) -> str | None:
    """Go on for a drawn number of steps of any monitors. Return as ``at_next_step`` does."""
    for _ in range(nemesis.rng.randint(1, steps_max) - 1):
        at_next_step(nemesis, nemesis.monitors)
    return at_next_step(nemesis, nemesis.monitors)


def at_next_call(nemesis: Nemesis, monitor: str, kind: CallKind) -> None:
    """Go on until a monitor makes a certain call, but for at most four seconds."""
    nemesis.watch_for_call(
        lambda call: call.monitor == monitor and call.kind is kind,
        timer(nemesis, 4000),
    )


def at_longest_silence(nemesis: Nemesis, monitors: Sequence[str], since_us: int) -> None:
    """Go back to where these monitors have begun their longest pause between two messages."""
    asks = (call for call in nemesis.rules.calls if call.kind is CallKind.ASK)
    times_us = [
        each.time_us for each in asks if each.monitor in monitors and each.time_us > since_us
    ]
    pauses = pairwise([since_us, *times_us, nemesis.now_us])
    start_us, end_us = max(pauses, key=lambda pause: pause[1] - pause[0])
    # A short pause can do no harm, and is not worth a repetition of the run.
    if end_us - start_us > nemesis.rules.limit_us // 2:
        nemesis.travel_to(start_us + _DECISION_US)


def repair_in_favor_of(nemesis: Nemesis, monitor: str, *faults: Fault) -> None:
    """End faults just as a message of this monitor leaves, so that it wins what it can win."""
    at_next_call(nemesis, monitor, CallKind.ASK)
    nemesis.repair(*faults)


def _travel_to_one_of(nemesis: Nemesis, times_us: list[int], change: RoleChange) -> None:
    """Go to just before or after one of the times that lead up to a command."""
    leading_up = [each for each in times_us if 0 <= change.decided_us - each < _DECISION_US]
    time_us = nemesis.rng.choice(leading_up or [change.decided_us])
    nemesis.travel_to(time_us + nemesis.rng.choice((0, 1, STORED_US)))


def at_any_moment(nemesis: Nemesis) -> str:
    """Aim at a drawn moment before or after a promotion."""
    aim = nemesis.rng.choice((at_any_await, before_promotion, after_promotion))
    return aim(nemesis)
