"""What a register, a counter and a lock do when operations come one at a time.

A model is a first state and a function ``step(state, operation)``. It returns the next state, or
``IMPOSSIBLE`` if the operation could not have got its reply in this state. An operation without a
reply is stepped as one that succeeds, because the search can also leave it out.
"""

from collections.abc import Callable, Iterable
from typing import Any, Final, NamedTuple

from pyredis.lab.history.operations import Operation

IMPOSSIBLE: Final = object()


class Model(NamedTuple):
    """The sequential specification of an object.

    States are hashable. ``step`` uses only ``f``, ``value``, ``status`` and ``result``. Reads and
    operations with the status "fail" do not change the state.

    If an object is never asked more than whether it has a certain state, ``asks`` returns the
    states about which an operation asks. The operation treats all others alike.
    """

    initial: Any
    step: Callable[[Any, Operation], Any]
    functions: tuple[str, ...] = ()
    asks: Callable[[Operation], tuple[Any, ...]] | None = None


def _register(value: Any, op: Operation) -> Any:
    if op.f == "read":
        return value if op.result == value else IMPOSSIBLE
    if op.f == "write":
        return op.value
    old, new = op.value
    if op.status == "fail":
        return value if value != old else IMPOSSIBLE
    return new if value == old else IMPOSSIBLE


def _asked_of_register(op: Operation) -> tuple[Any, ...]:
    if op.f == "write":
        return ()
    return (op.result,) if op.f == "read" else (op.value[0],)


def _counter(count: int, op: Operation) -> Any:
    if op.f == "read":
        seen = 0 if op.result is None else op.result  # A missing key counts as 0.
        return count if seen == count else IMPOSSIBLE
    return count + op.value if op.result in (None, count + op.value) else IMPOSSIBLE


def _lock(holders: tuple[Any, ...], op: Operation) -> Any:
    # Only a free lock can be acquired, and only its holder can release it.
    free: tuple[Any, ...] = ()
    held: tuple[Any, ...] = (op.value,)
    before, after = (free, held) if op.f == "acquire" else (held, free)
    if op.status == "fail":
        return holders if holders != before else IMPOSSIBLE
    return after if holders == before else IMPOSSIBLE


REGISTER: Final = Model(None, _register, ("read", "write", "cas"), _asked_of_register)
COUNTER: Final = Model(0, _counter, ("read", "add"))
LOCK: Final = Model((), _lock, ("acquire", "release"))
MODELS: Final = (REGISTER, COUNTER, LOCK)


def model_of(functions: Iterable[str]) -> Model:
    """Return the first model that has all these functions. Raises ValueError if there is none."""
    used = set(functions)
    for model in MODELS:
        if used <= set(model.functions):
            return model
    raise ValueError(f"no register, counter or lock has all of {', '.join(sorted(used))}")
