"""The linearizability checker: is there an order of the operations that explains every reply?

A history is *linearizable* if its operations can be put in one order such that

1. an operation that had its reply before another was called comes first, and
2. an object that carries them out one at a time, in this order, gives the same replies.

An operation without a reply may be anywhere after its call, or be left out. The definition is from
Herlihy and Wing, "Linearizability: A Correctness Condition for Concurrent Objects" (TOPLAS, 1990).

The search builds the order from the front, as in Wing and Gong, "Testing and Verifying Concurrent
Objects" (JPDC, 1993). Of the operations not placed yet, take the one with the earliest reply. By
rule 1, only those called before that reply can come next; try each that rule 2 allows. Many
beginnings place the same operations and leave the same state, and one of them is enough: Lowe,
"Testing for Linearizability" (Concurrency and Computation, 2017). Four more shortcuts, each marked
below, deal with reads and with operations that may be left out.

The problem is NP-complete (Gibbons and Korach, 1997). The time is exponential in the number of
operations that overlap, and one without a reply overlaps all later ones. So there is a budget.
"""

import heapq
import itertools
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Any, Final, NamedTuple

from pyredis.lab.history.models import IMPOSSIBLE, Model
from pyredis.lab.history.operations import NEVER, Operation

# The costs of the search in steps of the budget.
_RIVALS_PER_STEP: Final = 4  # comparisons of a prefix with earlier ones
_OPERATION_STEPS: Final = 2  # for trying an operation, or for keeping it in a prefix
_PREFIX_STEPS: Final = 20  # for keeping a prefix, so that the budget also limits memory

_UNASKED: Final = object()  # stands for each state about which no later operation asks


class TooHardError(Exception):
    """The search has used up its budget."""


class Budget:
    """A limit on work. It counts steps, so a verdict does not depend on the machine."""

    def __init__(self, steps: int) -> None:
        self.steps = steps

    def spend(self, steps: int) -> None:
        """Take steps from the budget. Raises TooHardError if there are too few."""
        self.steps -= steps
        if self.steps < 0:
            raise TooHardError


class Order(NamedTuple):
    """A sequence of operations, as a linked list, so that prefixes can share their beginnings."""

    earlier: Order | None
    last: Operation


class Prefix(NamedTuple):
    """The beginning of an order. Operations are numbered in the order of their replies."""

    first: int  # all operations before this one are placed, or left out for good
    state: Any  # of the object
    placed: frozenset[int]  # the required operations from ``first`` on that are placed too
    used: frozenset[int]  # the optional ones
    order: Order | None = None  # all that are placed; the search itself does not depend on it


class Search:
    """The search for an order of the operations on one object."""

    def __init__(self, operations: Sequence[Operation], model: Model, budget: Budget) -> None:
        self.operations = sorted(operations, key=lambda op: (op.reply, op.call))
        self._model = model
        self._budget = budget
        self._found: Order | None = None
        # For each reply, the operations that are in progress when it arrives.
        self._open: list[list[int]] = [[] for _ in self.operations]
        replies = [op.reply for op in self.operations if op.reply < NEVER]
        self.answered = len(replies)  # the operations from this number on have no reply
        for number, op in enumerate(self.operations):
            at = min(number, len(replies) - 1)
            while at >= 0 and op.call < replies[at]:
                budget.spend(1)
                self._open[at].append(number)
                at -= 1

    def obstacle(self, required: Collection[int]) -> int | None:
        """Return None if there is an order with all ``required`` operations, and any of the others.

        Otherwise return the first of them that no order reaches. Raises TooHardError.
        """
        self._budget.spend(len(required))
        last = max(required, default=-1)
        furthest = 0
        essence = self._essence(required)
        seen: dict[tuple[int, Any, frozenset[int]], list[frozenset[int]]] = {}
        arrivals = itertools.count()  # breaks ties in the queue
        empty = Prefix(first=0, state=self._model.initial, placed=frozenset(), used=frozenset())
        queue = [(self._priority(empty), next(arrivals), empty)]
        while queue:
            _, _, prefix = heapq.heappop(queue)
            if prefix.first > last:
                self._found = prefix.order
                return None
            furthest = max(furthest, prefix.first)
            # Shortcut: an unused optional operation is never a burden. So skip a prefix that
            # equals an earlier one, except that it has used more of them.
            rivals = seen.setdefault((prefix.first, essence(prefix), prefix.placed), [])
            self._budget.spend(len(rivals) // _RIVALS_PER_STEP)
            if any(map(prefix.used.issuperset, rivals)):
                continue
            rivals.append(prefix.used)
            for each in self._extensions(prefix, required):
                size = len(each.placed) + len(each.used)
                self._budget.spend(_PREFIX_STEPS + _OPERATION_STEPS * size)
                heapq.heappush(queue, (self._priority(each), next(arrivals), each))
        return furthest

    def order(self) -> list[Operation]:
        """Return the last order that ``obstacle`` has found, without the operations left out."""
        backward = []
        rest = self._found
        while rest is not None:
            backward.append(rest.last)
            rest = rest.earlier
        return backward[::-1]

    def _essence(self, required: Collection[int]) -> Callable[[Prefix], Any]:
        """Return a function that gives the state of a prefix, as far as it can still matter.

        Shortcut: the states about which no later operation asks are all alike. Otherwise each write
        that may be left out would lead to a state of its own, for the whole rest of the search.
        """
        asks = self._model.asks
        if asks is None:
            return lambda prefix: prefix.state
        self._budget.spend(len(self.operations))
        last_asked = {
            state: number
            for number, op in enumerate(self.operations)
            if number in required or op.f != "read"  # An optional read is always left out.
            for state in asks(op)
        }
        return lambda p: p.state if last_asked.get(p.state, -1) >= p.first else _UNASKED

    def _priority(self, prefix: Prefix) -> tuple[int, int]:
        """Put the prefixes with the fewest unanswered operations first, and of these the longest.

        In this order, the shortcut in ``obstacle`` applies most often.
        """
        unanswered = sum(number >= self.answered for number in prefix.used)
        return unanswered, -prefix.first

    def _extensions(self, prefix: Prefix, required: Collection[int]) -> Iterator[Prefix]:
        """Yield the prefixes that are one step longer."""
        first, state, placed, used, order = prefix
        if first in placed or first in used:
            yield Prefix(first + 1, state, placed - {first}, used - {first}, order)
            return
        self._budget.spend(_OPERATION_STEPS * len(self._open[first]))
        choices = []
        kinds = set()
        for number in self._open[first]:
            op = self.operations[number]
            if number in placed or number in used:
                continue
            after = self._model.step(state, op)
            if after is IMPOSSIBLE:
                continue
            if number in required:
                longer = Prefix(first, after, placed | {number}, used, Order(order, op))
                if op.f == "read" or op.status == "fail":
                    # Shortcut: it changes nothing, so placing it now cannot be a mistake.
                    yield longer
                    return
                choices.append(longer)
            elif after != state and (kind := (op.f, op.value, op.result)) not in kinds:
                # Shortcut: of equal optional operations, use the one whose time is up first.
                kinds.add(kind)
                choices.append(Prefix(first, after, placed, used | {number}, Order(order, op)))
        yield from choices
        if first not in required:
            yield Prefix(first + 1, state, placed, used, order)  # leave it out


def conflicts(search: Search) -> Iterator[list[Operation]]:
    """Yield ever smaller sets of operations that have no order; none if there is an order of all.

    A set *has no order* if no order contains all of it, whichever of the other operations are
    added. Merely deleting the others would prove nothing: without its write, any read looks wrong.

    The last set is the smallest: without any one of its members, the rest have an order. It belongs
    to the earliest reply that cannot be explained; a later violation may need fewer operations.

    Raises TooHardError.
    """
    last = search.obstacle(range(search.answered))
    if last is None:
        return
    # ``needed`` and ``suspects`` together have no order. Find out how many of the latest suspects
    # must stay, by doubling and then halving. The oldest of those is needed; repeat without it.
    needed = [last]
    suspects = range(last - 1, -1, -1)
    yield search.operations[: last + 1]
    while suspects:
        low, high = 0, len(suspects)  # fewer than ``low`` are too few, and ``high`` are enough
        while low < high:
            count = min(2 * low, (low + high) // 2)
            kept = {*needed, *suspects[:count]}
            if search.obstacle(kept) is None:
                low = count + 1
            else:
                high = count
                yield [search.operations[number] for number in kept]
        if high == 0:
            return
        needed.append(suspects[high - 1])
        suspects = suspects[: high - 1]
