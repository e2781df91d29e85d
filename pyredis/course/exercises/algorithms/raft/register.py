"""The state machine that a student's Raft replicates: one register, with its clients' history.

Reads go through the log, like writes. A command is a function and a number, such as ``write 4``.
The number makes it unique, and is also the value that a write stores.
"""

from collections import defaultdict
from dataclasses import dataclass, field

from pyredis.lab.history.operations import ClientHistory, Operation
from pyredis.lab.world.world import World
from pyredis.raft.rules import Raft


@dataclass
class _Copy:
    """The register in one process."""

    value: int | None = None
    last_applied: int = 0
    waiting: dict[bytes, Operation] = field(default_factory=dict)  # its clients, by command


class Register:
    """Turns operations into commands, and completes them when their leader has committed them."""

    def __init__(self, world: World) -> None:
        self.client_history = ClientHistory()
        self._world = world
        self._copies: dict[str, _Copy] = defaultdict(_Copy)  # by member
        self._written: dict[bytes, int] = {}  # the value of each command that writes

    def new_client(self) -> str:
        """Return the name of a client that has no operation yet."""
        return f"c{len(self.client_history.operations)}"

    def invoke(self, client: str, leader: str) -> tuple[Operation, bytes]:
        """Begin an operation, and return it with its command. Writes and reads alternate."""
        now_us = self._world.now_us
        number = len(self.client_history.operations)
        if number % 2 == 0:
            operation = self.client_history.invoke(client, "write", number, time_us=now_us)
        else:
            operation = self.client_history.invoke(client, "read", None, time_us=now_us)
        command = f"{operation.f} {number}".encode()
        if operation.f == "write":
            self._written[command] = number
        self._copies[leader].waiting[command] = operation
        return operation, command

    def relevant_operations(self) -> list[Operation]:
        """Return the history without the unanswered operations whose effect nobody has seen.

        Such operations need not have happened, so they change no verdict, but slow the search.
        """
        operations = self.client_history.operations
        seen = {each.result for each in operations} - {None}
        return [each for each in operations if each.status == "ok" or each.value in seen]

    def reset(self, member: str) -> None:
        """Forget the value and the clients of a process that has ended."""
        self._copies[member] = _Copy()

    def apply_committed(self, member: Raft) -> None:
        """Apply a member's newly committed entries, and answer the clients that wait for them."""
        copy = self._copies[member.me]
        while copy.last_applied < member.commit_index:
            copy.last_applied += 1
            command = member.log[copy.last_applied].command
            copy.value = self._written.get(command, copy.value)
            operation = copy.waiting.pop(command, None)
            if operation is not None and operation.end_us is None:
                result = copy.value if operation.f == "read" else None
                self.client_history.ok(
                    operation, result, time_us=self._world.now_us, node=member.me
                )
