"""A plain driver for a group: it calls the members for each timeout, message and command.

No server runs here, so no extension of the built-in Raft can hide a mistake in the rules.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from pyredis.course.exercises.algorithms.raft.checker import Drawn, Intervention
from pyredis.course.exercises.algorithms.raft.member import Member, Setup
from pyredis.course.exercises.algorithms.raft.network import Network, Route
from pyredis.course.exercises.algorithms.raft.register import Register
from pyredis.course.exercises.algorithms.raft.rule import SAFETY
from pyredis.course.exercises.algorithms.raft.step import Disk
from pyredis.lab.history.operations import Operation
from pyredis.lab.raft.properties import Figure3
from pyredis.lab.world.world import US_PER_MS, World
from pyredis.raft.machine import HEARTBEATS_PER_TIMEOUT
from pyredis.raft.messages import Request, RequestVote
from pyredis.raft.rules import Role

_ELECTION_TIMEOUT_MS: Final = 1000
ELECTION_TIMEOUT_US: Final = _ELECTION_TIMEOUT_MS * US_PER_MS
HEARTBEAT_US: Final = ELECTION_TIMEOUT_US // HEARTBEATS_PER_TIMEOUT


class Group:
    """The members of one run, with their network and their register."""

    def __init__(self, world: World, setup: Setup, size: int) -> None:
        """Schedule the start of all members. Running the world can raise RunStopped."""
        self.world = world
        self.names = [f"n{number + 1}" for number in range(size)]
        self.running: dict[str, Member] = {}
        self._setup = setup
        self._disks = dict.fromkeys(self.names, Disk())  # as the last crash has left them
        self._rngs = {name: world.stream(name) for name in self.names}
        self._figure_3 = Figure3()
        self.network = Network(world, self._rngs, setup.checker)
        self.register = Register(world)
        for name in self.names:
            world.at(0, self.boot, name)
            world.at(self._rngs[name].randrange(HEARTBEAT_US), self._on_heartbeat, name)

    def announce(self, text: str, *members: str) -> None:
        """Record a fault or its repair, with the members that it affects."""
        self._setup.checker.note(Intervention(text, members))

    def leads(self, name: str) -> bool:
        """Return whether a member runs, and believes that it leads."""
        return name in self.running and self.running[name].role is Role.LEADER

    def leader(self) -> str | None:
        """Return the running leader with the latest term, if there is one."""
        leaders = filter(self.leads, self.names)
        return max(leaders, key=lambda name: self.running[name].current_term, default=None)

    def boot(self, name: str) -> None:
        """Start a member's process with what it has saved."""
        self.running[name] = Member.from_disk(
            self._setup, name, self.names, _ELECTION_TIMEOUT_MS, self._rngs[name], self._disks[name]
        )
        self.step(name, Member.reset_election_timer)

    def kill(self, name: str) -> None:
        """End a member's process."""
        self._disks[name] = self.running.pop(name).disk
        self.register.reset(name)
        self._setup.checker.note(Drawn(name, {"status": "down"}))

    def submit(self, client: str, leader: str) -> Operation:
        """Hand a client's next command to a leader, and return its operation."""
        operation, command = self.register.invoke(client, leader)
        self.step(leader, Member.on_command, command)
        return operation

    def step(self, name: str, method: Callable[..., object], *arguments: object) -> object:
        """Call a method of a running member, carry out its actions, and return its result."""
        member = self.running[name]
        former_deadline_ms = member.election_deadline_ms
        member.now_ms = self.world.now_us // US_PER_MS
        result = method(member, *arguments)
        for check, reason in self._figure_3.check(member):
            self._setup.checker.stop(SAFETY, f"{reason} ({check})")
        self.register.apply_committed(member)
        for peer, request in member.take_sends():
            self.network.send(Route(name, peer), partial(self._on_request, member, peer, request))
        if member.election_deadline_ms != former_deadline_ms:
            self.world.at(member.election_deadline_ms * US_PER_MS, self._on_deadline, name)
        return result

    def _on_heartbeat(self, name: str) -> None:
        self.world.after(HEARTBEAT_US, self._on_heartbeat, name)
        if self.leads(name):
            self.step(name, Member.on_heartbeat_timeout)

    def _on_deadline(self, name: str) -> None:
        if name not in self.running or self.leads(name):
            return
        # Timers are never canceled, so the deadline may have moved since this one was set.
        if self.running[name].election_deadline_ms * US_PER_MS <= self.world.now_us:
            self.step(name, Member.on_election_timeout)

    def _on_request(self, sender: Member, receiver: str, request: Request) -> None:
        if receiver not in self.running:
            return
        is_vote = isinstance(request, RequestVote)
        on_request = Member.on_request_vote if is_vote else Member.on_append_entries
        on_reply = Member.on_request_vote_reply if is_vote else Member.on_append_entries_reply
        reply = self.step(receiver, on_request, request)

        def deliver() -> None:
            # A restart drops the replies that are under way.
            if self.running.get(sender.me) is sender:
                self.step(sender.me, on_reply, receiver, request, reply)

        self.network.send(Route(receiver, sender.me), deliver)
