"""An application that uses one register or counter, and records each call and reply.

All such clients of a run share the key ``register``, or ``counter``. No value is written twice, so
a read shows which write it has seen: the value is the operation's number in the client history.

What the client records is all that it can know:

- An error reply means that the command was not carried out.
- After a timeout or a lost connection, it may or may not be. With ``resend`` the client sends the
  same command again, as many client libraries do, and takes the first reply as that of its call.
- With ``wait``, a write that WAIT does not confirm counts as one without a reply.
"""

import itertools
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.lab.history.operations import NEVER, ClientHistory, Operation
from pyredis.protocol.client.replies import Failure, Reply, text

if TYPE_CHECKING:
    from pyredis.lab.clients.workload import Request

FUNCTIONS: Final = {"register": ("read", "write", "cas"), "counter": ("read", "add")}


class Calls(NamedTuple):
    """The option ``register`` or ``counter`` of a ``load`` statement."""

    key: str
    functions: tuple[str, ...]  # called in turn


class RecordingUser:
    """The source of one client's operations, and their recorder."""

    def __init__(self, client_history: ClientHistory, process: str, calls: Calls, tag: str) -> None:
        self.operations: list[Operation] = []
        self.is_pending = False  # the last operation has had no reply
        self._client_history = client_history
        self._process = process
        self.key = calls.key + tag
        self._functions = itertools.cycle(calls.functions)
        self._known: object = None  # the last value that it has read or written

    def invoke(self, now_us: int) -> None:
        """Record the call of the next operation."""
        function = next(self._functions)
        fresh = len(self._client_history.operations) + 1
        value = {"read": None, "write": fresh, "cas": (self._known, fresh), "add": 1}[function]
        op = self._client_history.invoke(
            self._process, function, value, time_us=now_us, key=self.key
        )
        self.operations.append(op)
        self.is_pending = True

    def request(self) -> Request:
        """Return the command of the last operation."""
        op = self.operations[-1]
        if op.f == "read":
            words = ["GET", op.key]
        elif op.f == "write":
            words = ["SET", op.key, op.value]
        elif op.f == "add":
            words = ["INCR", op.key]
        else:
            old, new = op.value
            condition = ["NX"] if old is None else ["IFEQ", old]
            words = ["SET", op.key, new, *condition]
        return [str(word).encode() for word in words]

    def changes_data(self, reply: Reply) -> bool:
        """Return whether this reply to the last operation says that it has written."""
        is_done = reply is not None and not isinstance(reply, Failure)
        return is_done and self.operations[-1].f != "read"

    def on_reply(self, now_us: int, node: str, reply: Reply) -> None:
        """Record the reply to the last operation."""
        op = self.operations[-1]
        client_history = self._client_history
        self.is_pending = False
        if isinstance(reply, Failure):
            if op.end == NEVER:  # otherwise an earlier attempt may have been carried out
                client_history.refuse(op, reply.partition(" ")[0], time_us=now_us, node=node)
        elif op.f == "read":
            found = None if reply is None else text(reply)
            self._known = int(found) if found and found.removeprefix("-").isdecimal() else found
            client_history.ok(op, self._known, time_us=now_us, node=node)
        elif reply is None:
            client_history.fail(op, time_us=now_us, node=node)
        else:
            self._known = op.value[1] if op.f == "cas" else op.value
            client_history.ok(op, reply if op.f == "add" else None, time_us=now_us, node=node)

    def on_silence(self, now_us: int) -> None:
        """Record that the client has given up on the last operation, if that had no reply."""
        if self.is_pending and self.operations[-1].end == NEVER:
            self._client_history.give_up(self.operations[-1], time_us=now_us)
