"""The plots in which one monitor takes over from another. They test votes and epochs.

Most of them stop a candidate at a chosen step, and let the other two monitors fail over without it.
The two majorities then share one monitor, the *witness*. All keep the promises in ``plots.py``.
"""

from __future__ import annotations

from enum import Enum, auto
from functools import partial
from itertools import product
from typing import Final, NamedTuple

from pyredis.course.exercises.algorithms.failover.hosts import CallKind
from pyredis.course.exercises.algorithms.failover.nemesis import Fault, Nemesis
from pyredis.course.exercises.algorithms.failover.parts import (
    STORED_US,
    Strike,
    any_monitor,
    at_next_call,
    at_next_step,
    await_failover,
    deliver_late,
    ensure_failover,
    fail_primary,
    fail_with_unsent_data,
    is_promotion,
    last_actor,
    next_store,
    repair_in_favor_of,
    timer,
)

_STEPS: Final = (1, 2, 3)  # after which a monitor is stopped; few designs need more to promote


class _Progress(Enum):
    """How far a monitor has got with a step."""

    STORED = auto()  # No peer has heard of it.
    ANSWERED = auto()  # A peer's answer is on its way.


class _Moment(NamedTuple):
    """A point in a monitor's attempt to fail over."""

    step: int  # from 1
    progress: _Progress
    failed_attempts: int = 0  # of the same monitor, just before this one


class _Attempt(NamedTuple):
    """What remains after a monitor has been stopped in a failover."""

    failure: Fault  # of the primary
    absence: Fault  # of that monitor
    predecessor: str
    witness: str


def late_attempts(strike: Strike, stop: Strike, nemesis: Nemesis) -> None:
    """Stop a monitor at each moment of its attempt in turn, until its peers have failed over.

    ``stop`` is the fault of that monitor, and ``strike`` that of its peers.
    """
    ensure_failover(nemesis)
    moments = [_Moment(step, progress) for step, progress in product(_STEPS, _Progress)]
    nemesis.rng.shuffle(moments)
    for moment in moments:
        _late_attempt(strike, stop, nemesis, moment)


def repeated_attempts(nemesis: Nemesis) -> None:
    """Pause a monitor whose epoch is far ahead, and restart the only peer that has heard of it."""
    for step in _STEPS[:2]:
        moment = _Moment(step, _Progress.STORED, failed_attempts=4)
        _late_attempt(Nemesis.kill, Nemesis.suspend, nemesis, moment)


def late_bid(nemesis: Nemesis) -> None:
    """Let a voter get an old call for votes after a much newer one, whose sender returns later."""
    slow, _ = nemesis.shuffled_replicas()
    failure = fail_with_unsent_data(nemesis, slow)
    earlier = at_next_step(nemesis, nemesis.monitors) or any_monitor(nemesis)
    first_absence = nemesis.suspend(earlier)
    moment = _Moment(2, _Progress.STORED, failed_attempts=4)
    later = _in_attempt(nemesis, nemesis.peers(earlier), moment)
    second_absence = nemesis.suspend(later)
    failure = deliver_late(nemesis, failure, slow)
    nemesis.wait_ms(2000, 2500)  # No lease protects the newer vote any more.
    nemesis.repair(first_absence)
    await_failover(nemesis)
    _return_outdated(Nemesis.pause, nemesis, second_absence, failure)


def overtaken_winners(nemesis: Nemesis) -> None:
    """Pause a monitor that has a peer's consent, and let the news of its successor wait for it."""
    ensure_failover(nemesis)
    # The first step is usually an election. A rival can spoil that, so it is tried three times.
    for step in (1, 1, *_STEPS):
        _late_attempt(Nemesis.pause, Nemesis.pause, nemesis, _Moment(step, _Progress.ANSWERED))


def _late_attempt(strike: Strike, stop: Strike, nemesis: Nemesis, moment: _Moment) -> None:
    slow, _ = nemesis.shuffled_replicas()
    attempt = _stop_attempt(strike, stop, nemesis, moment, slow)
    await_failover(nemesis)
    _return_outdated(strike, nemesis, attempt.absence, attempt.failure)


def rival_attempts(nemesis: Nemesis) -> None:
    """Kill a monitor that alone knows of its choice, until its peers have only just promoted.

    Their choice must already outrank the other. Figure 8 of the Raft paper has a similar plot.
    """
    # A design may break a tie by the servers' names, so each step is tried with both orders.
    rounds = list(product(_STEPS, (0, 1)))
    nemesis.rng.shuffle(rounds)
    for step, place in rounds:
        slow = sorted(nemesis.shuffled_replicas())[place]
        # The second step usually records the choice, which must have an epoch that is far ahead.
        moment = _Moment(step, _Progress.STORED, failed_attempts=2 if step == 2 else 0)
        attempt = _stop_attempt(Nemesis.kill, Nemesis.kill, nemesis, moment, slow)
        # Without a view of the servers, the monitors have no reason for further decisions.
        blindness = nemesis.cut(nemesis.monitors, nemesis.servers)
        nemesis.lose_messages(attempt.witness, attempt.predecessor, until=timer(nemesis, 1000))
        nemesis.repair(attempt.absence)
        nemesis.wait_ms(400, 600)
        nemesis.repair(blindness)
        await_failover(nemesis)
        nemesis.repair(attempt.failure)
        nemesis.await_agreement()


def interrupted_rival(nemesis: Nemesis) -> None:
    """Let a paused monitor return just as a peer has stored its bid to take over.

    The third monitor has not heard of that bid. So it may go on agreeing with the one that returns,
    while the rival refuses.
    """
    ensure_failover(nemesis)
    for _ in range(2):
        predecessor = last_actor(nemesis)
        rival, witness = nemesis.rng.sample(nemesis.peers(predecessor), 2)
        absence = nemesis.pause(predecessor)
        failure = fail_primary(nemesis)
        # The witness must not make a bid of its own, so its questions reach nobody.
        silence = nemesis.cut([witness], [predecessor])
        nemesis.lose_messages(witness, rival, until=next_store(nemesis, rival))
        separation = nemesis.isolate(rival)
        nemesis.repair(absence)
        repair_in_favor_of(nemesis, predecessor, silence)
        await_failover(nemesis)
        nemesis.repair(separation, failure)
        nemesis.await_agreement()
        nemesis.wait_ms(1000, 1500)


def _has_promoted(nemesis: Nemesis, since_us: int) -> bool:
    promotions = filter(is_promotion, nemesis.rules.role_changes)
    return nemesis.rules.is_serving() or any(each.decided_us > since_us for each in promotions)


def _stop_attempt(
    strike: Strike, stop: Strike, nemesis: Nemesis, moment: _Moment, slow: str
) -> _Attempt:
    """Stop a monitor that is taking over from another one. ``strike`` is for its peers.

    The predecessor then returns, and finds that ``slow`` has become the better replica. Only the
    third monitor is a witness of both attempts. This returns at the next promotion.
    """
    predecessor = last_actor(nemesis)
    absence = strike(nemesis, predecessor)
    failure = fail_with_unsent_data(nemesis, slow)
    successor = _in_attempt(nemesis, nemesis.peers(predecessor), moment)
    stoppage = stop(nemesis, successor)

    # The witness must keep its promises through a restart of its own.
    (witness,) = set(nemesis.monitors) - {predecessor, successor}
    interruption = strike(nemesis, witness)
    failure = deliver_late(nemesis, failure, slow)
    nemesis.repair(absence, interruption)

    # The predecessor knows least, so at first only it may be elected.
    has_promoted = partial(_has_promoted, nemesis, nemesis.now_us)
    is_overdue = timer(nemesis, 4000)
    nemesis.lose_messages(witness, predecessor, until=lambda: has_promoted() or is_overdue())
    nemesis.watch_for(has_promoted)
    return _Attempt(failure, stoppage, predecessor, witness)


def _in_attempt(nemesis: Nemesis, present: list[str], moment: _Moment) -> str:
    """Take one of two monitors to a moment of its attempt, and return that monitor."""
    # Attempts that fail may raise their epochs far above that of the absent monitor.
    one, other = nemesis.rng.sample(present, 2)
    link = nemesis.cut([one], [other])
    nemesis.wait_ms(2500, 3000)
    nemesis.repair(link)

    candidate = at_next_step(nemesis, present) or one
    voter = other if candidate == one else one
    # A design that polls its peers first raises its epoch only if it fails after that poll.
    for _ in range(moment.failed_attempts):
        link = nemesis.cut([one], [other])
        nemesis.wait_ms(1200, 1400)
        nemesis.repair(link)
        nemesis.lose_messages(voter, candidate, until=next_store(nemesis, candidate))
    for _ in range(moment.step - 1):
        at_next_step(nemesis, [candidate])
    nemesis.travel_to(nemesis.now_us + STORED_US)
    if moment.progress is _Progress.ANSWERED:
        at_next_call(nemesis, voter, CallKind.ANSWER)
    return candidate


def uneven_epochs(strike: Strike, nemesis: Nemesis) -> None:
    """Let a monitor miss many fruitless attempts, and then need it for a failover."""
    laggard, witness, absent = nemesis.rng.sample(nemesis.monitors, 3)
    lag = strike(nemesis, laggard)
    blindness = nemesis.cut([witness, absent], nemesis.servers)
    nemesis.wait_ms(6000, 9000)
    absence = strike(nemesis, absent)
    failure = nemesis.isolate(nemesis.primary)
    nemesis.wait_ms(1, 2000)
    repair_in_favor_of(nemesis, witness, lag, blindness)
    await_failover(nemesis)
    _return_outdated(strike, nemesis, absence, failure)


def _return_outdated(strike: Strike, nemesis: Nemesis, absence: Fault, failure: Fault) -> None:
    """Bring a monitor back with the primary that it remembers, and make a majority depend on it."""
    present = nemesis.peers(*absence.victims)
    actor = last_actor(nemesis)
    blindness = nemesis.cut(absence.victims, [nemesis.primary])
    # In this order, even the monitor's first request reaches the old primary.
    nemesis.repair(failure, absence)
    replacement = strike(nemesis, actor if actor in present else present[0])
    nemesis.wait_ms(300, 400)
    nemesis.repair(blindness)
    nemesis.await_agreement()
    nemesis.repair(replacement)
    nemesis.await_agreement()
