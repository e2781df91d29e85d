"""One run of a student's Raft: a safety phase, and then a liveness phase.

In the safety phase, faults strike, and the group need not make progress. In the liveness phase, it
must come to serve clients: first while its leader is cut off, and then with all members. Finally it
must keep its leader, and the clients' history must be linearizable.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from itertools import islice
from typing import TYPE_CHECKING, Final

from pyredis.lab.exercises.algorithms.raft_faults import (
    Fault,
    FaultKind,
    Waits,
    inject,
    partitioned,
    time_out,
)
from pyredis.lab.exercises.algorithms.raft_group import Problem, RaftGroup
from pyredis.lab.exercises.algorithms.raft_member import ELECTION_TIMEOUT_US, HEARTBEAT_US, Member
from pyredis.lab.exercises.algorithms.raft_register import invoked_us
from pyredis.lab.history.picture import judge, picture
from pyredis.lab.history.verdicts import linearizable
from pyredis.lab.story.summary import note
from pyredis.lab.world.world import US_PER_MS, US_PER_S, World
from pyredis.raft.rules import Role

if TYPE_CHECKING:
    from pyredis.lab.exercises.algorithms.exercise import Modules
    from pyredis.lab.history.operations import Operation
    from pyredis.lab.story.format import Story

COMMANDS: Final = "commands"
"""Among the faults of a level, this word adds clients."""

_CLIENTS: Final = ("x", "y")
_UNCOMMITTED_MAX: Final = 8  # entries of a leader's term
_FAULTS_POLL_US: Final = 10 * US_PER_MS
_SERVICE_POLL_US: Final = 100 * US_PER_MS
_PATIENCE_S: Final = 12  # for an election with split votes, and for catching up
_FAST_TIMEOUT_POLLS: Final = 9  # a little less than the shortest election timeout


class RaftRun:
    """A group with its faults and clients. It has three members if the seed is odd, else five."""

    def __init__(self, modules: Modules, level_faults: Collection[str], seed: int) -> None:
        size = 3 if seed % 2 else 5
        self.world = World(seed)
        self.has_checked_liveness = False
        self._group = RaftGroup(self.world, dict(islice(modules.items(), size)), level_faults)
        self._history = self._group.register.history
        self._has_clients = COMMANDS in level_faults
        self._is_unreliable = FaultKind.UNRELIABLE in level_faults
        self._clients_rng = self.world.stream("clients")
        self._faults_left = 0

    @property
    def problem(self) -> Problem | None:
        """The first check that has failed."""
        return self._group.problem

    def run(self, faults: Sequence[Fault], *, checks_liveness: bool = True) -> None:
        """Run up to the first problem, or to the end."""
        self._group.start()
        if self._has_clients:
            for client in _CLIENTS:
                self.world.at(0, self._operate, client)
        self._run_faults(faults)
        if self.problem or not checks_liveness:
            return
        self.has_checked_liveness = True
        everybody = list(self._group.members.values())
        if not faults:  # No time has passed, so there is no leader to cut off yet.
            self._expect_service(everybody)
        if not self.problem:
            cut_off = self._group.leader() or everybody[0]
            with partitioned(self._group, [cut_off.name]):
                self._expect_service([each for each in everybody if each is not cut_off])
        self._expect_service(everybody)
        self._expect_calm()

    def story(self, title: str) -> Story:
        """Return the story of the run, with its verdict."""
        story = self._group.recorder.story(title)
        story["passed"] = self.problem is None
        story["summary"] = [note(self.problem.text if self.problem else "Passed.")]
        if self.problem and self.problem.check == "linearizable":
            story["history"] = picture(self._history, judge(self._history))
        return story

    def _operate(self, client: str, previous: Operation | None = None) -> None:
        """Give up a client's previous operation if it is still open, and begin the next one."""
        rng = self._clients_rng
        if previous is not None and previous.end_us is None:
            self._history.give_up(previous, time_us=self.world.now_us)
        leaders = [each for each in self._group.members.values() if _takes_commands(each)]
        operation = self._group.submit(client, rng.choice(leaders)) if leaders else None
        wait_us = rng.randrange(HEARTBEAT_US, 8 * HEARTBEAT_US)
        self.world.after(wait_us, self._operate, client, operation)

    # The safety phase

    def _run_faults(self, faults: Sequence[Fault]) -> None:
        for fault in faults:
            self.world.at(fault.start_us, self._resume_fault, inject(self._group, fault))
        self._faults_left = len(faults)
        self._group.replays_messages = self._is_unreliable and bool(faults)
        while self._faults_left and not self.problem:
            self.world.run(self.world.now_us + _FAULTS_POLL_US)

    def _resume_fault(self, fault: Waits) -> None:
        wait_us = next(fault, None)
        if wait_us is not None:
            self.world.after(wait_us, self._resume_fault, fault)
            return
        self._faults_left -= 1
        if not self._faults_left:
            self._group.replays_messages = False

    # The liveness phase

    def _expect_service(self, members: list[Member]) -> None:
        """Run until these members have a leader, and all have applied a new command."""
        start_us = self.world.now_us
        stalest = min(members, key=lambda each: (each.raft.log.last_term, each.raft.log.last_index))
        polls = _PATIENCE_S * US_PER_S // _SERVICE_POLL_US
        for poll in range(1, polls + 1):
            if self.problem:
                return
            reason = self._why_no_service(members, start_us)
            if not reason:
                return
            # One member's clock is fast. If it cannot win, it must not keep the others from trying.
            is_due = poll % _FAST_TIMEOUT_POLLS == 0
            if self._has_clients and is_due and self._group.leader() not in members:
                time_out(self._group, stalest)
            self.world.run(self.world.now_us + _SERVICE_POLL_US)
        names = ", ".join(each.name for each in members)
        self._group.fail(
            "progress", f"{names} have been connected for {_PATIENCE_S} s, but {reason}"
        )

    def _why_no_service(self, members: list[Member], start_us: int) -> str:
        """Return what keeps these members from serving clients, or ""."""
        leader = self._group.leader()
        if leader is None or leader not in members:
            return "have no leader"
        for each in members:
            if each.raft.leader_id != leader.name:
                return f"the leader_id of {each.name} is not their leader {leader.name}"
            if each is not leader and each.raft.role is not Role.FOLLOWER:
                return f"{each.name} is a {each.raft.role.value}, beside their leader {leader.name}"
        if not self._has_clients:
            return ""
        for each in (leader, *members):  # If the leader is stuck, that is the better explanation.
            if not each.applied or invoked_us(each.applied[-1]) <= start_us:
                return f"{each.name} has committed no new command"
            if each is not leader and not leader.raft.match_index.get(each.name):
                return f"the match_index of {leader.name} for {each.name} is 0"
        return ""

    def _expect_calm(self) -> None:
        """Check that no election disturbs a healthy group, and then the clients' history."""
        group = self._group
        leader = group.leader()
        if self.problem or leader is None:
            return
        term = leader.raft.current_term
        self.world.run(self.world.now_us + 2 * ELECTION_TIMEOUT_US + HEARTBEAT_US)
        for name, member in group.members.items():
            if member.raft.current_term != term:
                group.fail("stability", f"{name} has left term {term}, although nothing failed")
        verdict = linearizable(self._history.operations)
        if verdict.holds is False:
            group.fail("linearizable", f"the clients' history is not linearizable. {verdict.text}")


def _takes_commands(member: Member) -> bool:
    """Return whether a member leads, and has so few open entries that a page can show its log."""
    raft = member.raft
    oldest = raft.log.last_index - _UNCOMMITTED_MAX + 1
    is_full = oldest > raft.commit_index and raft.log.term_at(oldest) == raft.current_term
    return member.is_leader and not is_full
