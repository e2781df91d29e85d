"""The state machine that a student's Raft replicates: one register, with its clients' history.

Reads go through the log, like writes. A command has the form ``TIME FUNCTION NUMBER``, such as
``2500000 write 4``. The number makes it unique, and is also the value that a write stores.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from pyredis.lab.history.operations import History, Operation

if TYPE_CHECKING:
    from pyredis.lab.exercises.algorithms.raft_member import Member
    from pyredis.lab.world.world import World


class Register:
    """Turns operations into commands, and completes them when their leader has committed them."""

    def __init__(self, world: World, fail: Callable[[str, str], None]) -> None:
        """``fail`` is called with the name of a check that fails, and the reason."""
        self.history = History()
        self._world = world
        self._fail = fail
        # The operations that wait for a reply, by member and command.
        self._waiting: dict[str, dict[bytes, Operation]] = defaultdict(dict)

    def invoke(self, client: str, leader: Member) -> tuple[Operation, bytes]:
        """Begin an operation, and return it with its command. Writes and reads alternate."""
        now_us = self._world.now_us
        number = len(self.history.operations)
        if number % 2 == 0:
            operation = self.history.invoke(client, "write", number, time_us=now_us)
        else:
            operation = self.history.invoke(client, "read", None, time_us=now_us)
        command = f"{now_us} {operation.f} {number}".encode()
        self._waiting[leader.name][command] = operation
        return operation, command

    def disconnect(self, member: Member) -> None:
        """Forget the clients that wait for a member, whose new process cannot answer them."""
        self._waiting[member.name].clear()

    def apply_committed(self, member: Member) -> None:
        """Apply a member's newly committed entries, and answer the clients that wait for them."""
        for index in range(len(member.applied) + 1, member.raft.commit_index + 1):
            command = member.raft.log[index].command
            if command in member.applied or not command.partition(b" ")[0].isdigit():
                entry = f"entry {index}, which is no new command of a client"
                self._fail("own commands", f"{member.name} commits {entry}")
                return
            member.applied.append(command)
            operation = self._waiting[member.name].pop(command, None)
            if operation is not None and operation.end_us is None:
                result = _value_after(member.applied) if operation.f == "read" else None
                self.history.ok(operation, result, time_us=self._world.now_us, node=member.name)


def invoked_us(command: bytes) -> int:
    """Return the time at which a client has sent a command."""
    return int(command.split()[0])


def _value_after(commands: Sequence[bytes]) -> int | None:
    for command in reversed(commands):
        if b"write" in command:
            return int(command.split()[2])
    return None
