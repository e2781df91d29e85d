"""Random histories, and the definition of linearizability by trying all orders.

Nothing here uses the checker's search or its models.
"""

import itertools
from collections.abc import Collection, Sequence
from random import Random
from typing import Any

from pyredis.lab.history.operations import ClientHistory, Operation

FUNCTIONS = {
    "register": ("read", "read", "write", "cas"),
    "counter": ("read", "add"),
    "lock": ("acquire", "release"),
}


def perform(store: dict[str, Any], op: Operation) -> tuple[str, Any]:
    """Carry out an operation on a real object, and return its status and result."""
    if op.f == "read":
        return "ok", store.get(op.key)
    if op.f == "add":
        store[op.key] = store.get(op.key, 0) + op.value
        return "ok", store[op.key]
    if op.f == "write":
        store[op.key] = op.value
        return "ok", None
    swaps = {"cas": op.value, "acquire": (None, op.value), "release": (op.value, None)}
    if store.get(op.key) != swaps[op.f][0]:
        return "fail", None
    store[op.key] = swaps[op.f][1]
    return "ok", None


def explains(order: Sequence[Operation]) -> bool:
    """Return whether an order respects time, and gives each operation the reply that it got."""
    if any(b.status != "info" and b.end < a.call for a, b in itertools.combinations(order, 2)):
        return False
    store: dict[str, Any] = {}
    for op in order:
        status, result = perform(store, op)
        if op.f == "add" and op.result is None:
            result = None
        if op.status != "info" and (status, result) != (op.status, op.result):
            return False
    return True


def has_order(operations: Sequence[Operation], required: Collection[Operation]) -> bool:
    """Try all orders of the required operations with each subset of the others."""
    others = [op for op in operations if op not in required and op.status != "refused"]
    return any(
        explains(order)
        for count in range(len(others) + 1)
        for added in itertools.combinations(others, count)
        for order in itertools.permutations([*required, *added])
    )


def random_history(
    rng: Random,
    kind: str,
    size: int,
    *,
    clients: int = 3,
    values: int = 3,
    keys: str = "k",
    silent: float = 0.2,
    faulty: float = 0.3,
) -> list[Operation]:
    """Record clients of an object that goes back to an earlier state before ``faulty`` of its
    operations. The share ``silent`` gets no reply, and takes effect at any later time or never.
    """
    history, store = ClientHistory(), dict[str, Any]()
    past = [store.copy()]
    waiting: dict[str, Operation] = {}
    replies: dict[Operation, tuple[str, Any]] = {}
    in_flight: list[Operation] = []
    while len(history.operations) < size or waiting:
        client = f"c{rng.randrange(clients)}"
        op = waiting.get(client)
        if in_flight and rng.random() < 0.4:
            if rng.random() < faulty:
                store = rng.choice(past).copy()
            arrived = in_flight.pop(rng.randrange(len(in_flight)))
            replies[arrived] = perform(store, arrived)
            past.append(store.copy())
        elif op is None and len(history.operations) < size:
            f, one, other = rng.choice(FUNCTIONS[kind]), *rng.choices(range(1, values + 1), k=2)
            value = {"read": None, "cas": (one, other)}.get(f, one)
            op = waiting[client] = history.invoke(client, f, value, key=rng.choice(keys))
            if rng.random() > silent / 2:
                in_flight.append(op)
        elif op is not None and (op in replies or op not in in_flight or rng.random() < silent / 2):
            del waiting[client]
            if op not in replies:
                history.give_up(op)
            elif replies[op][0] == "fail":
                history.fail(op)
            else:
                history.ok(op, None if op.f == "add" and rng.random() < 0.5 else replies[op][1])
    return history.operations
