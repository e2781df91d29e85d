"""A workload whose client history shows any lost write, stale read or dirty read, and its checker.

The simulator (``tests/raft/simulation/``) and ``compat.nemesis`` use it. An *object* is three
keys and a list, which transactions and scripts change together:

    write   MULTI, SET a, SET b, EXEC          read    MULTI, MGET a b count, LRANGE, EXEC
    push    RPUSH                              pop     BLPOP, with a short timeout
    move    a script: LPOP into a              count   a script: INCR count, and PUBLISH the result

The history goes to the lab's linearizability checker, with ``_apply`` as the specification. A
message that a subscriber gets is a reply too: it proves that its ``count`` has taken effect, and
with which result. Clients go on to a new object from time to time, because the checker's time is
exponential in the number of operations without a reply. All objects are read once more at the end.
"""

import itertools
from collections.abc import Iterator
from random import Random
from typing import Any, Final, NamedTuple

from pyredis.lab.history.models import IMPOSSIBLE, Model
from pyredis.lab.history.operations import ClientHistory, Operation
from pyredis.lab.history.verdicts import linearizable
from pyredis.protocol.client.replies import Failure, Reply

CHANNEL: Final = "counts"
_OPERATIONS_PER_OBJECT: Final = 60
_FUNCTIONS: Final = {"read": 6, "write": 3, "push": 2, "pop": 2, "move": 1, "count": 3}  # weights
_MOVE: Final = (
    "local v = redis.call('LPOP', KEYS[1]); if v then redis.call('SET', KEYS[2], v) end; return v"
)
_COUNT: Final = (
    "local n = redis.call('INCR', KEYS[1]); "
    "redis.call('PUBLISH', ARGV[1], ARGV[2] .. ' ' .. n); return n"
)


class _State(NamedTuple):
    a: int | None = None
    b: int | None = None
    total: int | None = None
    queue: tuple[int, ...] = ()


def _apply(state: _State, function: str, value: int) -> tuple[_State, object]:
    """Return the next state, and the result."""
    head = state.queue[0] if state.queue else None
    match function:
        case "write":
            return state._replace(a=value, b=value), None
        case "push":
            return state._replace(queue=(*state.queue, value)), len(state.queue) + 1
        case "pop":
            return state._replace(queue=state.queue[1:]), head
        case "move":
            return state._replace(queue=state.queue[1:], a=head or state.a), head
        case "count":
            total = (state.total or 0) + 1
            return state._replace(total=total), total
    return state, tuple(state)


def _step(state: _State, operation: Operation) -> Any:
    after, result = _apply(state, operation.f, operation.value)
    return after if operation.status == "info" or result == operation.result else IMPOSSIBLE


def _number(word: bytes | int | None) -> int | None:
    return None if word is None else int(word)


class Workload:
    """The source of operations for any number of clients, and the record of what became of them."""

    def __init__(self, rng: Random, padding_bytes: int = 0) -> None:
        """``padding_bytes`` is the size of an extra value that each ``write`` stores."""
        self.client_history = ClientHistory()
        self.defects: list[str] = []
        self._rng = rng
        self._padding = "x" * padding_bytes
        self._counts: dict[str, Operation] = {}  # by the name in their messages
        self._last_counts: dict[object, dict[str, int]] = {}  # by subscription and by object
        self._numbers = itertools.count(1)

    def begin(
        self, client: str, time_us: int, only_reads: bool = False, key: str = ""
    ) -> tuple[Operation, list[list[Any]]]:
        """Record the call of a random operation, by default on the current object.

        Return it with its commands, which are to be sent together.
        """
        number = next(self._numbers)
        [function] = self._rng.choices(list(_FUNCTIONS), list(_FUNCTIONS.values()))
        function = "read" if only_reads else function
        key = key or f"o{number // _OPERATIONS_PER_OBJECT}"
        value = number if function in ("write", "push") else None
        operation = self.client_history.invoke(client, function, value, time_us=time_us, key=key)
        a, b, count, queue = (f"{key}:{name}" for name in ("a", "b", "count", "queue"))
        if function == "count":
            self._counts[str(number)] = operation
        commands = {
            "write": [["SET", a, number], ["SET", "padding", self._padding], ["SET", b, number]],
            "read": [["MGET", a, b, count], ["LRANGE", queue, 0, -1]],
            "push": [["RPUSH", queue, number]],
            "pop": [["BLPOP", queue, "0.05"]],
            "move": [["EVAL", _MOVE, 2, queue, a]],
            "count": [["EVAL", _COUNT, 1, count, CHANNEL, number]],
        }[function]
        return operation, [["MULTI"], *commands, ["EXEC"]] if commands[1:] else commands

    def end(self, operation: Operation, reply: Reply, time_us: int, node: str) -> bool:
        """Record the reply to an operation's last command. Return False if it is an error."""
        if isinstance(reply, Failure):
            if operation.status == "ok":
                self.defects.append(f"{operation} was refused, but a subscriber has heard of it")
            self.client_history.refuse(operation, reply, time_us=time_us, node=node)
            return False
        if operation.f == "read":
            result: object = (*map(_number, reply[0]), tuple(map(int, reply[1])))
        elif operation.f == "pop":
            result = reply and int(reply[1])
        else:
            result = None if operation.f == "write" else _number(reply)
        self._succeed(operation, result, time_us, node)
        return True

    def _succeed(self, operation: Operation, result: object, time_us: int, node: str) -> None:
        if operation.status == "info":
            self.client_history.ok(operation, result, time_us=time_us, node=node)
        elif operation.result != result:
            self.defects.append(f"{operation}, but {node} has also said {result}")

    def on_message(self, subscription: object, message: bytes, time_us: int, node: str) -> None:
        """Record a message. Those of one subscription must be in order, without gaps or repeats."""
        name, count = message.decode().split()
        operation = self._counts[name]
        self._succeed(operation, int(count), time_us, node)
        last_counts = self._last_counts.setdefault(subscription, {})
        last = last_counts.get(operation.key)
        if last is not None and int(count) != last + 1:
            self.defects.append(f"messages: a subscriber of {node} has got {count} after {last}")
        last_counts[operation.key] = int(count)

    def keys(self) -> list[str]:
        """Return the names of all objects so far."""
        return list(dict.fromkeys(operation.key for operation in self.client_history.operations))

    def problems(self) -> Iterator[str]:
        """Yield what is wrong with the client history. A verdict that is not reached counts too."""
        yield from self.defects
        verdict = linearizable(self.client_history.operations, Model(_State(), _step))
        if not verdict.holds:
            yield "\n".join(verdict.lines())
