"""A run of a whole group: a safety phase, and then a liveness phase.

In the safety phase, faults are injected, and the group need not make progress. In the liveness
phase, each bare majority in turn is cut off from the rest, and must elect a leader and commit.
Finally the whole group must keep its leader, and the clients' history must be linearizable.
"""

from collections.abc import Sequence
from itertools import combinations
from typing import Final

from pyredis.base.quorum import majority
from pyredis.course.exercises.algorithms.raft.checker import RunChecker
from pyredis.course.exercises.algorithms.raft.faults import (
    Fault,
    Waits,
    inject,
    partitioned,
    step_down,
)
from pyredis.course.exercises.algorithms.raft.group import ELECTION_TIMEOUT_US, HEARTBEAT_US, Group
from pyredis.course.exercises.algorithms.raft.member import Setup
from pyredis.course.exercises.algorithms.raft.rule import PATIENCE_TIMEOUTS, PROGRESS, SAFETY, Topic
from pyredis.course.exercises.submission import Module
from pyredis.lab.history.operations import Operation
from pyredis.lab.history.verdicts import linearizable
from pyredis.lab.world.world import World

_CLIENTS: Final = ("x", "y")
_ENTRIES_PER_MESSAGE: Final = 2
_UNCOMMITTED_MAX: Final = 8  # the most uncommitted entries of a leader's own term
_CALM_HEARTBEATS: Final = 21  # longer than any election timer runs
_SEARCH_STEPS: Final = 1_000_000  # the limit of the linearizability search
_IDLE_HEARTBEATS: Final = 5
_CALLS_PER_HEARTBEAT_MAX: Final = 10  # for each member of an idle group; two suffice


def group_size(seed: int) -> int:
    """Return the number of members in the runs of a seed."""
    return 3 if seed % 2 else 5


def play(seed: int, module: Module, checker: RunChecker, faults: Sequence[Fault]) -> None:
    """Carry out a run of a group. Raises RunStopped."""
    _GroupRun(module, checker, seed).run(faults)


class _GroupRun:
    """A group with its faults and clients."""

    def __init__(self, module: Module, checker: RunChecker, seed: int) -> None:
        self._world = World(seed)
        self._checker = checker
        checker.clock = lambda: self._world.now_us
        setup = Setup(module, checker, _ENTRIES_PER_MESSAGE)
        self._group = Group(self._world, setup, group_size(seed))
        self._client_history = self._group.register.client_history
        self._has_clients = checker.topic >= Topic.REPLICATION
        self._clients_rng = self._world.stream("clients")
        self._faults_left = 0

    def run(self, faults: Sequence[Fault]) -> None:
        group = self._group
        self._expect_service(group.names)
        self._expect_few_messages()
        self._run_faults(faults)
        for members in combinations(group.names, majority(len(group.names))):
            with partitioned(group, members):
                for name in members:
                    step_down(group, name)
                self._expect_service(members)
        self._expect_service(group.names)
        self._expect_stable_leader()
        self._expect_few_messages()
        verdict = linearizable(group.register.relevant_operations(), steps=_SEARCH_STEPS)
        if verdict.holds is False:
            self._checker.stop(SAFETY, f"the clients' history is not linearizable. {verdict.text}")
        self._checker.held.add(PROGRESS.name)
        if verdict.holds:  # An undecided search shows no mistake, but earns nothing either.
            self._checker.held.add(SAFETY.name)

    def _advance(self, heartbeats: int = 1) -> None:
        self._world.run(self._world.now_us + heartbeats * HEARTBEAT_US)

    # The safety phase

    def _run_faults(self, faults: Sequence[Fault]) -> None:
        for fault in faults:
            self._world.after(fault.start_us, self._resume_fault, inject(self._group, fault))
        self._faults_left = len(faults)
        if self._has_clients:
            for client in _CLIENTS:
                self._operate(client)
        while self._faults_left:
            self._advance()

    def _resume_fault(self, fault: Waits) -> None:
        wait_us = next(fault, None)
        if wait_us is None:
            self._faults_left -= 1
        else:
            self._world.after(wait_us, self._resume_fault, fault)

    def _operate(self, client: str, previous: Operation | None = None) -> None:
        """Give up a client's previous operation if it is still open, and begin the next one."""
        if not self._faults_left:
            return
        rng = self._clients_rng
        if previous is not None and previous.end_us is None:
            self._client_history.give_up(previous, time_us=self._world.now_us)
        leaders = [name for name in self._group.running if self._takes_commands(name)]
        operation = self._group.submit(client, rng.choice(leaders)) if leaders else None
        wait_us = rng.randrange(HEARTBEAT_US, 8 * HEARTBEAT_US)
        self._world.after(wait_us, self._operate, client, operation)

    def _takes_commands(self, name: str) -> bool:
        """Return whether a member leads, and has so few open entries that a page can show them."""
        member = self._group.running[name]
        oldest = member.log.last_index - _UNCOMMITTED_MAX + 1
        is_full = oldest > member.commit_index and member.log.term_at(oldest) == member.current_term
        return self._group.leads(name) and not is_full

    # The liveness phase

    def _expect_service(self, names: Sequence[str]) -> None:
        """Run until these members have a leader, and all have committed a command of its term."""
        group = self._group
        for _ in range(PATIENCE_TIMEOUTS * ELECTION_TIMEOUT_US // HEARTBEAT_US):
            self._advance()
            for name in filter(group.leads, names):
                leader = group.running[name]
                if self._has_clients and leader.log.last_term != leader.current_term:
                    group.submit(group.register.new_client(), name)
            reason = self._why_no_service(names)
            if not reason:
                return
        who = f"{', '.join(names)} ({len(names)} of {len(group.names)} members)"
        period = f"{PATIENCE_TIMEOUTS} election timeouts"
        self._checker.stop(PROGRESS, f"{who} have been connected for {period}, but {reason}")

    def _why_no_service(self, names: Sequence[str]) -> str:
        """Return what keeps these members from serving clients, or ""."""
        members = [self._group.running[name] for name in names]
        leader = next((each for each in members if self._group.leads(each.me)), None)
        if leader is None:
            return "have no leader"
        for each in (leader, *members):  # If the leader is stuck, that is the better explanation.
            if each.leader_id != leader.me or each.current_term != leader.current_term:
                return f"{each.me} does not follow their leader {leader.me}"
            if self._has_clients and each.commit_index < leader.log.last_index:
                return f"{each.me} has not committed entry {leader.log.last_index}"
        return ""

    def _expect_stable_leader(self) -> None:
        """Check that no election disturbs a healthy group."""
        members = self._group.running.values()
        term = max(member.current_term for member in members)
        self._advance(_CALM_HEARTBEATS)
        for member in members:
            if member.current_term != term:
                self._checker.stop(PROGRESS, f"{member.me} has left term {term} in a healthy group")

    def _expect_few_messages(self) -> None:
        """Check that the messages of an idle group do not multiply with each heartbeat."""
        self._advance(_IDLE_HEARTBEATS)
        steps = self._checker.steps
        self._advance()
        calls = self._checker.steps - steps
        if calls > _CALLS_PER_HEARTBEAT_MAX * len(self._group.names):
            cause = "as if each reply caused a new request, even with nothing left to send"
            self._checker.stop(
                PROGRESS, f"an idle group takes {calls} calls for a heartbeat, {cause}"
            )
