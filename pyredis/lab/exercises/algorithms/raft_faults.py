"""The faults that a student's Raft must survive: how they are drawn, and what each kind does.

A fault chooses its targets only when it begins, so that it can aim at the leader of that moment. It
has a seed of its own for that, so shrinking can remove one fault without changing the others.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from enum import StrEnum
from random import Random
from typing import TYPE_CHECKING, Final, NamedTuple, assert_never

from pyredis.lab.exercises.algorithms.raft_network import Route
from pyredis.lab.world.world import US_PER_MS, World
from pyredis.raft.rules import Role

if TYPE_CHECKING:
    from pyredis.lab.exercises.algorithms.raft_group import RaftGroup
    from pyredis.lab.exercises.algorithms.raft_member import Member

_FAULTS_IN_A_RUN: Final = 24
_EARLIEST_START_MS: Final = 1000
_LEADER_CHANCE: Final = 0.7  # that a partition or a crash is aimed at the leader
_SECOND_TIMEOUT_CHANCE: Final = 0.3
_NEXT_COUP_CHANCE: Final = 0.75

Waits = Iterator[int]
"""A fault in progress: a generator that yields the microseconds until it is to be resumed."""


class FaultKind(StrEnum):
    """The kinds of fault, by their names in an exercise's file."""

    PARTITION = "partition"  # A minority is cut off.
    TIME_OUT = "time-out"  # Election timers fire early.
    COUP = "coup"  # Leaders are replaced in quick succession.
    STEP_DOWN = "step-down"  # The leader becomes a follower within its term.
    CRASH = "crash"  # A member restarts with what it has saved.
    UNRELIABLE = "unreliable"  # Messages are lost, repeated and late.
    ONE_WAY = "one-way"  # A minority can send, but receives nothing.


class Fault(NamedTuple):
    """A planned fault."""

    kind: FaultKind
    start_us: int
    length_us: int
    seed: int


def draw_faults(kinds: Sequence[FaultKind], seed: int) -> list[Fault]:
    """Return the faults of a run. They overlap, and follow each other faster than elections do."""
    rng = World(seed).stream("faults")
    gap_max_ms = rng.choice([300, 600, 1200])
    start_ms = _EARLIEST_START_MS
    faults = []
    for _ in range(_FAULTS_IN_A_RUN):
        start_ms += rng.randrange(gap_max_ms)
        length_ms = rng.randrange(1, rng.choice([1, 3, 6]) * gap_max_ms)
        kind = rng.choice(kinds)
        faults.append(Fault(kind, start_ms * US_PER_MS, length_ms * US_PER_MS, rng.getrandbits(32)))
    return faults


def inject(group: RaftGroup, fault: Fault) -> Waits:
    """Carry out a fault, and then its repair."""
    rng = Random(fault.seed)
    names = list(group.members)
    leader = group.leader()
    anybody = group.members[rng.choice(names)]
    target = leader if leader and rng.random() < _LEADER_CHANCE else anybody
    match fault.kind:
        case FaultKind.PARTITION | FaultKind.ONE_WAY:
            others = rng.sample(names, rng.randrange(len(names) // 2))
            minority = sorted({target.name, *others})
            with partitioned(group, minority, is_one_way=fault.kind is FaultKind.ONE_WAY):
                yield fault.length_us
        case FaultKind.TIME_OUT:
            _time_out_some(group, rng)
        case FaultKind.COUP:
            yield from _coup(group, leader or anybody, rng)
        case FaultKind.STEP_DOWN:
            if leader is not None:
                action = f"the driver calls become_follower on {leader.name}"
                group.recorder.add_fault(action, leader.name)
                group.step(leader, "become_follower")
        case FaultKind.CRASH:
            if target.is_up:
                yield from _crash(group, target, fault.length_us)
        case FaultKind.UNRELIABLE:
            group.recorder.add_fault("unreliable network: messages are lost, repeated and late")
            with group.network.unreliable():
                yield fault.length_us
        case _:
            assert_never(fault.kind)


@contextmanager
def partitioned(group: RaftGroup, side: list[str], *, is_one_way: bool = False) -> Iterator[None]:
    """Cut some members off within a ``with`` block. If ``is_one_way``, they can still send."""
    rest = [name for name in group.members if name not in side]
    routes = [Route(sender, receiver) for sender in rest for receiver in side]
    if is_one_way:
        action = f"partition {_as_set(rest)} -> {_as_set(side)}"
    else:
        action = f"partition {_as_set(side)} from {_as_set(rest)}"
        routes += [Route(sender, receiver) for sender in side for receiver in rest]
    group.recorder.add_fault(action, *side)
    group.network.block(routes)
    yield
    if group.problem is None:  # The story of a failed run ends with its failure.
        group.recorder.add_fault(f"end of the {action}", *side)
        group.network.unblock(routes)


def _as_set(names: Sequence[str]) -> str:
    return "{" + ",".join(names) + "}"


def time_out(group: RaftGroup, member: Member) -> None:
    """Fire a member's election timer now, unless it is down or leads."""
    if member.is_up and not member.is_leader:
        group.recorder.add_fault(f"time-out {member.name}", member.name)
        group.step(member, "on_election_timeout")


def _time_out_some(group: RaftGroup, rng: Random) -> None:
    count = rng.choice([1, 1, 2])
    for member in rng.sample(list(group.members.values()), count):
        time_out(group, member)
        if rng.random() < _SECOND_TIMEOUT_CHANCE:
            # This is so soon that the replies of the first election may still be under way.
            group.world.after(rng.randrange(50 * US_PER_MS), time_out, group, member)


def _crash(group: RaftGroup, member: Member, length_us: int) -> Waits:
    group.recorder.add_fault(f"kill {member.name}", member.name)
    group.kill(member)
    yield length_us
    group.recorder.add_fault(f"start {member.name}", member.name)
    group.boot(member)


def _coup(group: RaftGroup, victim: Member, rng: Random) -> Waits:
    """Cut a leader off with new entries, and replace it. Its successor may meet the same fate.

    That leaves logs which differ in many ways, as in the paper's Figures 7 and 8.
    """
    with partitioned(group, [victim.name]):
        if victim.raft.role is Role.LEADER:
            for _ in range(rng.randrange(4)):
                new_client = f"c{len(group.register.history.operations)}"
                group.submit(new_client, victim)
        time_out(group, group.members[rng.choice(victim.peers)])
        yield rng.randrange(30, 150) * US_PER_MS
    successor = group.leader()
    if successor and not group.problem and rng.random() < _NEXT_COUP_CHANCE:
        yield from _coup(group, successor, rng)
