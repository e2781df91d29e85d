"""The driver of a student's Raft: it calls the members for each timeout, message and command.

No server runs here, so no extension of the built-in Raft can hide a mistake in the rules. Each
member is a module of its own. One call of a method is a *step*: the driver copies the member's new
state, checks it, and sends its messages. The first failed check stops the group.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.lab.exercises.algorithms.raft_checks import SafetyChecks
from pyredis.lab.exercises.algorithms.raft_library import Report
from pyredis.lab.exercises.algorithms.raft_member import (
    ELECTION_TIMEOUT_MS,
    HANDLERS,
    HEARTBEAT_US,
    INVALID_REPORT,
    Argument,
    Member,
    Transition,
    encode,
)
from pyredis.lab.exercises.algorithms.raft_network import Network, Packet, Route
from pyredis.lab.exercises.algorithms.raft_recorder import NAMES, RaftRecorder
from pyredis.lab.exercises.algorithms.raft_register import Register
from pyredis.lab.exercises.submission import Answer, SubmissionError
from pyredis.lab.raft.narrator import describe_reply, describe_request
from pyredis.lab.world.world import US_PER_MS, US_PER_S, World

if TYPE_CHECKING:
    from pyredis.lab.exercises.algorithms.exercise import Modules
    from pyredis.lab.history.operations import Operation
    from pyredis.raft.messages import Reply, Request

NO_EXCEPTION: Final = "no exception"
"""The check that fails if the student's code raises an exception, or leaves an invalid value."""

_STEPS_MAX: Final = 40_000  # about ten times as many as a usual run has


class Problem(NamedTuple):
    """A failed check."""

    check: str
    text: str  # a sentence for the student


class RaftGroup:
    """The members of one run, with their network and their register."""

    def __init__(self, world: World, modules: Modules, faults: Collection[str]) -> None:
        """Create a member for each module.

        ``faults`` are those of the level. A level checks only the rules that its faults call for,
        so that a student can add the rules one by one.
        """
        self.world = world
        self.members = {
            name: Member(name, [peer for peer in modules if peer != name]) for name in modules
        }
        self._modules = modules
        self._rngs = {name: world.stream(name) for name in modules}
        self._checks = SafetyChecks(self.members, self.fail)
        self._checks_matches = "unreliable" in faults
        self._checks_disk = "crash" in faults
        self._steps = 0
        self.recorder = RaftRecorder(world, list(modules))
        self.network = Network(world, self._rngs, self.recorder)
        self.register = Register(world, self.fail)
        self.replays_messages = False
        """Whether a member gets old messages again whenever it has a new role or term."""
        self.problem: Problem | None = None

    def start(self) -> None:
        """Schedule the start of all members, and their heartbeat timers."""
        for name, member in self.members.items():
            self.world.at(0, self.boot, member)
            self.world.at(self._rngs[name].randrange(HEARTBEAT_US), self._on_heartbeat, member)

    def fail(self, check: str, reason: str) -> None:
        """Stop the group because a check has failed. Only the first failure counts."""
        if self.problem is None:
            self.problem = Problem(check, f"At {self.world.now_us / US_PER_S:.3f} s, {reason}.")
            self.recorder.add_violation(check, reason)
            self.world.stop()

    def leader(self) -> Member | None:
        """Return the running leader with the latest term, if there is one."""
        leaders = [member for member in self.members.values() if member.is_leader]
        return max(leaders, key=lambda member: member.raft.current_term, default=None)

    def boot(self, member: Member) -> None:
        """Start a member's process with what it has saved."""
        member.restart()
        self.register.disconnect(member)
        self.recorder.set_status(member.name, "up")
        disk = member.disk
        seed = self._rngs[member.name].getrandbits(32)
        entries = [tuple(disk.log[index]) for index in range(1, disk.log.last_index + 1)]
        answer = self._call(
            member,
            "boot",
            member.name,
            member.peers,
            ELECTION_TIMEOUT_MS,
            seed,
            disk.current_term,
            disk.voted_for,
            entries,
        )
        if answer is not None:
            self.step(member, "reset_election_timer")

    def kill(self, member: Member) -> None:
        """End a member's process."""
        member.is_up = False
        self.recorder.set_status(member.name, "down")

    def submit(self, client: str, leader: Member) -> Operation:
        """Hand a client's next command to a leader, and return its operation."""
        operation, command = self.register.invoke(client, leader)
        self.step(leader, "on_command", command)
        return operation

    def step(self, member: Member, method: str, *arguments: Argument) -> Reply | None:
        """Call a method of a member, unless it is down. Return its reply, if it has one."""
        if not member.is_up or self.problem:
            return None
        answer = self._call(member, "step", self._now_ms, method, *map(encode, arguments))
        if answer is None:
            return None
        try:
            transition = member.update(Report(*answer.value))
        except INVALID_REPORT as error:
            mistake = f"{method} has left a message or a variable of the wrong type"
            self.fail(NO_EXCEPTION, f"{mistake} on {member.name} ({error})")
            return None
        member.raft.votes = self._checks.count_votes(member.raft, transition)
        self.recorder.add_step(member.raft, transition)
        self._check(member, arguments, transition)
        if self.problem is None:
            self.register.apply_committed(member)
        self._carry_out(member, transition)
        return transition.reply

    @property
    def _now_ms(self) -> int:
        return self.world.now_us // US_PER_MS

    def _call(self, member: Member, function: str, *arguments: object) -> Answer | None:
        """Call a function of ``raft_library.py``. Return None if the student's code fails."""
        self._steps += 1
        if self._steps > _STEPS_MAX:
            self.fail("few messages", f"the members have taken {_STEPS_MAX:,} steps, without rest")
        try:
            answer = self._modules[member.name].call(f"lab.{function}", arguments)
        except SubmissionError as error:
            self.fail(NO_EXCEPTION, f"the code of {member.name} fails: {error}")
            return None
        for line in answer.output.splitlines():
            self.recorder.add_print(member.name, line)
        return answer

    def _check(self, member: Member, arguments: Sequence[Argument], transition: Transition) -> None:
        if transition.reply:
            self._checks.check_reply(member.raft, request=arguments[0], reply=transition.reply)
        self._checks.check_state(member.raft, transition)
        if self._checks_matches:
            self._checks.check_electable()
            self._checks.check_known_matches(member.raft, transition)
        self._checks.check_timer(member.raft, self._now_ms)
        if self._checks_disk and (transition.reply or transition.requests):
            self._checks.check_saved(member)

    def _carry_out(self, member: Member, transition: Transition) -> None:
        """Send a step's requests, and set the member's election timer."""
        raft = member.raft
        for peer, request in transition.requests:
            content = describe_request(request, peer, NAMES)
            deliver = partial(self._on_request, member, self.members[peer], request)
            self.network.send(Packet(Route(member.name, peer), content, deliver))
        self.world.at(raft.election_deadline_ms * US_PER_MS, self._on_deadline, member)
        has_new_role = raft.role is not transition.former_role
        has_new_term = raft.current_term != transition.former_term
        if self.replays_messages and (has_new_role or has_new_term):
            self.network.replay_to(member.name)

    # Events

    def _on_heartbeat(self, member: Member) -> None:
        self.world.after(HEARTBEAT_US, self._on_heartbeat, member)
        if member.is_leader:
            self.step(member, "on_heartbeat_timeout")

    def _on_deadline(self, member: Member) -> None:
        # Timers are never canceled, so the deadline may have moved since this one was set.
        if not member.is_leader and member.raft.election_deadline_ms <= self._now_ms:
            self.step(member, "on_election_timeout")

    def _on_request(self, sender: Member, receiver: Member, request: Request) -> None:
        method = HANDLERS[type(request)]
        reply = self.step(receiver, method, request)
        if reply is None:
            return
        process = sender.raft

        def deliver() -> None:
            if sender.raft is process:  # A restart drops the replies that are under way.
                self.step(sender, f"{method}_reply", receiver.name, request, reply)

        request_name = describe_request(request, "", NAMES).name
        content = describe_reply(request_name, reply, sender.name, NAMES)
        self.network.send(Packet(Route(receiver.name, sender.name), content, deliver))
