"""The faults that a student's Raft must survive: how they are drawn, and what each kind does.

A fault chooses its targets only when it begins, so that it can choose the current leader. Each
fault has its own seed, so shrinking can remove one fault without changing the others.
"""

from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from enum import StrEnum
from random import Random
from typing import Final, NamedTuple, assert_never

from pyredis.course.exercises.algorithms.raft.group import Group
from pyredis.course.exercises.algorithms.raft.member import Member
from pyredis.course.exercises.algorithms.raft.network import Route
from pyredis.lab.world.world import US_PER_MS

_FAULTS_IN_A_RUN: Final = 16
_LEADER_CHANCE: Final = 0.7  # the probability that a partition or a crash hits the leader
_SECOND_TIMEOUT_CHANCE: Final = 0.3
_NEXT_COUP_CHANCE: Final = 0.75

Waits = Iterator[int]
"""A fault in progress: a generator that yields the microseconds until it is to be resumed."""


class FaultKind(StrEnum):
    """The kinds of fault, by their names in an exercise's file."""

    PARTITION = "partition"  # A minority is cut off.
    TIME_OUT = "time-out"  # Election timers fire early.
    LEADER_CHURN = "leader-churn"  # Leaders are replaced in quick succession.
    STEP_DOWN = "step-down"  # The leader becomes a follower within its term.
    CRASH = "crash"  # A member restarts with what it has saved.
    UNRELIABLE = "unreliable"  # Messages are lost, repeated and late.
    ONE_WAY = "one-way"  # A minority can send, but receives nothing.


class Fault(NamedTuple):
    """A planned fault."""

    kind: FaultKind
    start_us: int  # after the group has begun to serve
    length_us: int
    seed: int


def draw_faults(kinds: Sequence[FaultKind], rng: Random) -> list[Fault]:
    """Return the faults of a run. They overlap, and follow each other faster than elections do."""
    gap_max_ms = rng.choice([300, 600, 1200])
    start_ms = 0
    faults = []
    for _ in range(_FAULTS_IN_A_RUN):
        start_ms += rng.randrange(gap_max_ms)
        length_ms = rng.randrange(1, rng.choice([1, 3, 6]) * gap_max_ms)
        kind = rng.choice(kinds)
        faults.append(Fault(kind, start_ms * US_PER_MS, length_ms * US_PER_MS, rng.getrandbits(32)))
    return faults


def inject(group: Group, fault: Fault) -> Waits:
    """Carry out a fault, and then its repair."""
    rng = Random(fault.seed)
    names = group.names
    leader = group.leader()
    anybody = rng.choice(names)
    target = leader if leader and rng.random() < _LEADER_CHANCE else anybody
    match fault.kind:
        case FaultKind.PARTITION | FaultKind.ONE_WAY:
            others = rng.sample(names, rng.randrange(len(names) // 2))
            minority = sorted({target, *others})
            cut = partitioned if fault.kind is FaultKind.PARTITION else _partitioned_one_way
            with cut(group, minority):
                yield fault.length_us
        case FaultKind.TIME_OUT:
            _time_out_some(group, rng)
        case FaultKind.LEADER_CHURN:
            yield from _replace_leader(group, leader or anybody, rng)
        case FaultKind.STEP_DOWN:
            step_down(group, leader or anybody)
        case FaultKind.CRASH:
            if target in group.running:
                yield from _crash(group, target, fault.length_us)
        case FaultKind.UNRELIABLE:
            group.announce("unreliable network: messages are lost, repeated and late")
            with group.network.unreliable():
                yield fault.length_us
        case _:
            assert_never(fault.kind)


def partitioned(group: Group, side: Sequence[str]) -> AbstractContextManager[None]:
    """Cut some members off within a ``with`` block."""
    rest = [name for name in group.names if name not in side]
    action = f"partition {as_set(side)} from {as_set(rest)}"
    return _blocked(group, action, _routes(rest, side) + _routes(side, rest))


def _partitioned_one_way(group: Group, side: Sequence[str]) -> AbstractContextManager[None]:
    rest = [name for name in group.names if name not in side]
    return _blocked(group, f"partition {as_set(rest)} -> {as_set(side)}", _routes(rest, side))


def _routes(senders: Sequence[str], receivers: Sequence[str]) -> list[Route]:
    return [Route(sender, receiver) for sender in senders for receiver in receivers]


@contextmanager
def _blocked(group: Group, action: str, routes: list[Route]) -> Iterator[None]:
    group.announce(action)
    group.network.block(routes)
    yield
    group.announce(f"end of the {action}")
    group.network.unblock(routes)


def as_set(names: Sequence[str]) -> str:
    """Return names as a set of the scenario language."""
    return "{" + ",".join(names) + "}"


def step_down(group: Group, member: str) -> None:
    """Make a member a follower, if it leads."""
    if group.leads(member):
        group.announce(f"the driver calls become_follower on {member}", member)
        group.step(member, Member.become_follower)


def _time_out(group: Group, member: str) -> None:
    """Fire a member's election timer now, unless it is down or leads."""
    if member in group.running and not group.leads(member):
        group.announce(f"time-out {member}", member)
        group.step(member, Member.on_election_timeout)


def _time_out_some(group: Group, rng: Random) -> None:
    count = rng.choice([1, 1, 2])
    for member in rng.sample(group.names, count):
        _time_out(group, member)
        if rng.random() < _SECOND_TIMEOUT_CHANCE:
            # This is so soon that the replies of the first election may still be under way.
            group.world.after(rng.randrange(50 * US_PER_MS), _time_out, group, member)


def _crash(group: Group, member: str, length_us: int) -> Waits:
    group.announce(f"kill {member}", member)
    group.kill(member)
    yield length_us
    group.announce(f"start {member}", member)
    group.boot(member)


def _replace_leader(group: Group, victim: str, rng: Random) -> Waits:
    """Isolate a leader that has new entries, and replace it. This may repeat for its successor.

    That leaves logs which differ in many ways, as in the paper's Figures 7 and 8.
    """
    with partitioned(group, [victim]):
        if group.leads(victim):
            for _ in range(rng.randrange(4)):
                operation = group.submit(group.register.new_client(), victim)
                # Many overlapping operations would make the client history slow to check.
                group.register.client_history.give_up(operation, time_us=group.world.now_us)
        _time_out(group, rng.choice([name for name in group.names if name != victim]))
        yield rng.randrange(30, 150) * US_PER_MS
    successor = group.leader()
    if successor and rng.random() < _NEXT_COUP_CHANCE:
        yield from _replace_leader(group, successor, rng)
