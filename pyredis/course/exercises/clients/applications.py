"""The applications: which of a student's functions they call, and the rules for the results.

A rule looks only at the history, that is, at the arguments, results and times of calls. So it
accepts any design. Only two rules look at commands, because a client could also get a correct
history by avoiding the faulty servers. Each call is checked when it returns, and a run ends at its
first wrong result.

An application knows more than a general checker: all values are distinct, and every call returns.
That reduces each guarantee to comparisons of two or three calls, which a message can name.
"""

from collections.abc import Iterator, Sequence
from random import Random
from typing import Any, ClassVar, Final, NamedTuple

from pyredis.course.exercises.clients.calls import Call, Finding
from pyredis.lab.world.world import US_PER_MS

Invocation = tuple[str, tuple[Any, ...]]  # a function's name and arguments

_SETTLING_US: Final = 1000 * US_PER_MS  # after the last fault, until late requests have expired
_LEASE_US: Final = 300 * US_PER_MS
_ROUNDING_US: Final = 2 * US_PER_MS  # servers keep expiry times in whole milliseconds
_STALE_MAX_US: Final = 1500 * US_PER_MS
_SUSPECTS_SHOWN: Final = 3  # calls that may have counted twice
# Database loads for 100 reads. During a fault the cache may be of no use, so more are allowed.
_LOADS_MAX_CALM: Final = 60
_LOADS_MAX_WITH_FAULTS: Final = 90
_FORGETS_ONE_IN: Final = 20  # how rarely the holder of a lock does not release it


class Conditions(NamedTuple):
    """What an application knows about its run."""

    servers: Sequence[str]  # the names of the nodes in ``lab.servers``
    is_calm: bool  # there are neither faults nor pauses
    has_pauses: bool
    faults_end_us: int  # the time of the last fault or repair; NEVER_US if any moment can have one
    grace_us: Sequence[int]  # none, or the start and end of a period in which data may be lost


class Application:
    """The program that uses the student's client. One object serves all clients of a run."""

    functions: ClassVar[dict[str, str]]
    """The signature of each function that the student writes, and its docstring."""

    def __init__(self, conditions: Conditions) -> None:
        self.conditions = conditions
        self.calls: list[Call] = []  # in the order in which they began

    def choose(self, client: str, last: Call | None, rng: Random) -> Invocation:
        """Return a client's next call."""
        raise NotImplementedError

    def check(self, call: Call) -> Iterator[Finding]:
        """Yield what is wrong with a call that has just returned."""
        raise NotImplementedError

    def check_totals(self) -> Iterator[Finding]:
        """Yield what is wrong with the whole run, at its end."""
        yield from ()

    def is_success(self, call: Call) -> bool:
        """Return whether a call has succeeded. Each client needs a success after the faults."""
        return True

    def pause_weight(self, call: Call) -> int:
        """Return the probability of a pause after this call, relative to a pause after a reply."""
        return 0

    def query(self, call: Call, verb: str, *arguments: Any) -> Any:
        """Carry out ``load`` or ``store``. Raises ValueError if it is misused."""
        raise ValueError(f"lab.{verb}, but this exercise has no database")


class Counter(Application):
    """A linearizable counter: n calls return 1 to n, in an order that agrees with real time."""

    functions: ClassVar = {
        "increment()": "Add 1 to the counter, exactly once. Return its new value."
    }

    def choose(self, client: str, last: Call | None, rng: Random) -> Invocation:
        """Return the only call that there is."""
        return "increment", ()

    def check(self, call: Call) -> Iterator[Finding]:
        """Yield a finding if the result is too high or too low."""
        count = call.result
        said = f"{call} returned {call.result!r}"
        if type(count) is not int or count < 1:
            yield Finding("a count", f"{said}, which is not a positive int.", (call,))
            return
        for other in self.calls:
            if other is call or not other.has_returned:
                continue
            if other.result == count or (other.result > count and other.precedes(call)):
                text = f"{said}, but {other} had returned {other.result}. An increment is missing."
                yield Finding("at least once", text, (other, call))
        if count > len(self.calls):
            # The call that has most likely counted twice is the last one that needed extra work.
            least = min(each.round_trips for each in self.calls if each.has_returned)
            repeated = [each for each in self.calls if each.round_trips > least and each != call]
            text = f"{said} after only {len(self.calls)} calls. An increment has counted twice."
            yield Finding("at most once", text, (*repeated[-_SUSPECTS_SHOWN:], call))


class Lock(Application):
    """A lock with a lease, whose tokens give the order in which it was held."""

    functions: ClassVar = {
        "acquire()": "Try to take the lock for 300 ms. Return a token (an int), or None.",
        "release(token)": "Give up the lock, if it is still held with this token.",
    }

    def __init__(self, conditions: Conditions) -> None:
        super().__init__(conditions)
        self._grants: list[Call] = []

    def choose(self, client: str, last: Call | None, rng: Random) -> Invocation:
        """Release a lock that the client has got, unless it forgets; otherwise try to get it."""
        forgets = self.conditions.has_pauses and rng.randrange(_FORGETS_ONE_IN) == 0
        if last is not None and _is_grant(last) and not forgets:
            return "release", (last.result,)
        return "acquire", ()

    def is_success(self, call: Call) -> bool:
        """Return whether a call ends a period in which the client held the lock."""
        return call.function == "release"

    def pause_weight(self, call: Call) -> int:
        """Pause a client between two calls only if it holds the lock."""
        return 2 if _is_grant(call) else 0

    def check(self, call: Call) -> Iterator[Finding]:
        """Yield a finding for a token out of order, a second holder, or a needless refusal."""
        if call.function == "release":
            return
        if call.result is None:
            is_free = not any(self._competes(each, call) for each in self.calls)
            if is_free and self._has_recovered(call.client):
                text = f"{call} returned None, although no client held the lock or asked for it."
                yield Finding("a free lock is granted", text, (call,))
        elif type(call.result) is not int:
            yield Finding("a token", f"{call} returned {call.result!r}, not an int.", (call,))
        else:
            # Compare the nearest token first: a paused holder is overtaken many times for one
            # mistake.
            for other in sorted(self._grants, key=lambda each: abs(each.result - call.result)):
                yield from self._compare(other, call)
            self._grants.append(call)

    def _has_recovered(self, client: str) -> bool:
        """Return whether no fault excuses a refusal any more.

        After a fault, the lock may belong to a request whose reply was lost, and the client may
        have to search for the primary.
        """
        settled_us = self.conditions.faults_end_us + _SETTLING_US
        return self.conditions.is_calm or any(
            grant.client == client and grant.call_us > settled_us for grant in self._grants
        )

    def _compare(self, earlier: Call, call: Call) -> Iterator[Finding]:
        """Check that the larger of two tokens was not given out while the smaller one was valid."""
        low, high = sorted((earlier, call), key=lambda each: each.result)
        said = f"{call} returned the token {call.result}"
        if low.result == high.result or high.precedes(low):
            text = f"{said}, but {earlier} had got {earlier.result}. Tokens must grow."
            yield Finding("tokens grow", text, (earlier, call))
        elif high.return_us < low.call_us + _LEASE_US - _ROUNDING_US:
            release = self._release(low)
            if release is None or high.return_us < release.call_us:
                text = (
                    f"{high} got the token {high.result}, although the lease of {low}, with the "
                    f"token {low.result}, had neither ended nor been released."
                )
                between = (each for each in self.calls if each.function == "release")
                late = [each for each in between if low.call_us < each.return_us <= high.return_us]
                yield Finding("one holder", text, (low, *late[-1:], high))

    def _release(self, grant: Call) -> Call | None:
        """Return the call that gives up the token of a grant, if it has begun."""
        return next((each for each in self.calls if each.arguments == (grant.result,)), None)

    def _competes(self, other: Call, call: Call) -> bool:
        """Return whether another client's attempt, or its time with the lock, overlaps a call."""
        if other.function != "acquire" or other.client == call.client:
            return False
        end = self._release(other) if _is_grant(other) else other
        return end is None or not end.precedes(call)


def _is_grant(call: Call) -> bool:
    return call.function == "acquire" and call.result is not None


class Registers(Application):
    """Linearizable registers. Each has one writer, so repeating a write does no harm.

    The subclasses change the keys, or the calls that a read must not fall behind.
    """

    functions: ClassVar = {
        "write(key, value)": "Set a key to a value. Both are strings.",
        "read(key)": "Return a key's value, or None if it has never been written.",
    }
    keys: ClassVar[tuple[str, ...]] = ("x", "y", "z")
    """A client writes the keys that end in its name, or all if there is no such key."""
    write_percent: ClassVar = 40

    def __init__(self, conditions: Conditions) -> None:
        super().__init__(conditions)
        self._by_key: dict[str, list[Call]] = {}  # the calls that have returned
        self._sources: dict[Call, Call | None] = {}  # for each of these, the write of its value

    def choose(self, client: str, last: Call | None, rng: Random) -> Invocation:
        """Return a read or a write. Values are distinct, and do not reveal their order."""
        if rng.randrange(100) >= self.write_percent:
            return "read", (rng.choice(self.keys),)
        own = [key for key in self.keys if key.endswith(client)] or self.keys
        # Multiplication modulo a prime shuffles the numbers of the calls.
        value = f"{client}{(len(self.calls) + 1) * 7919 % 10007}"
        return "write", (rng.choice(own), value)

    def check(self, call: Call) -> Iterator[Finding]:
        """Yield a finding for a read whose value is older than that of an earlier call."""
        key = call.arguments[0]
        if call.function == "write":
            self._sources[call] = call
        else:
            written = (key, call.result)
            source = next((each for each in self.calls if each.arguments == written), None)
            if source is None and call.result is not None:
                text = f"{call} returned {call.result!r}, which nobody has written."
                yield Finding("a written value", text, (call,))
                return
            yield from self._check_read(call, source, self._by_key.get(key, []))
            self._sources[call] = source
        self._by_key.setdefault(key, []).append(call)

    def _check_read(
        self, read: Call, source: Call | None, earlier: Sequence[Call]
    ) -> Iterator[Finding]:
        """Compare a read with the earlier calls on its key. ``source`` has written its value."""
        for other in reversed(earlier):
            newer = self._sources[other]
            if newer is None or not other.precedes(read) or not self.is_older(source, newer):
                continue
            if rule := self.binds(other, newer, read):
                said = f"{read} returned {read.result!r}"
                what = "had returned" if other is newer else f"had seen {other.result!r}"
                text = f"{said}, which is out of date: {other} {what} by then."
                culprits = [each for each in (source, newer, other, read) if each is not None]
                yield Finding(rule, text, tuple(dict.fromkeys(culprits)))

    def is_older(self, write: Call | None, other: Call) -> bool:
        """Return whether a write certainly took effect before another. None means no write yet."""
        return write is None or write.precedes(other)

    def binds(self, earlier: Call, write: Call, read: Call) -> str:
        """Return the rule by which a read must not fall behind an earlier call, or "" if it may.

        ``write`` is the source of the earlier call's value, which may be that call itself.
        """
        if self.conditions.grace_us:
            start_us, end_us = self.conditions.grace_us
            for call in (earlier, write, read):
                if call.call_us < end_us and call.return_us > start_us:
                    return ""
        return "reads are current"


class ShardedRegisters(Registers):
    """Registers in the slots 0, 7365 and 15495, of which each of three shards starts with one."""

    keys = tuple(f"{{{tag}}}{client}" for tag in ("3560", "c", "a") for client in "xyz")

    def check(self, call: Call) -> Iterator[Finding]:
        """Also yield a finding for a write to another key, whose slot might never move."""
        yield from super().check(call)
        key = call.arguments[0].encode()
        if call.function == "write" and not any(key in words for words, _ in call.accepted):
            text = f"{call} did not store the value under its own key."
            yield Finding("keys are not renamed", text, (call,))


class ReplicaRegisters(Registers):
    """Registers with two writers each, and the session guarantees of Terry et al. (1994)."""

    keys = ("x", "y")  # x and y each read a key whose values they can learn only from a server
    write_percent = 25

    def binds(self, earlier: Call, write: Call, read: Call) -> str:
        """Require a read to reflect the client's own calls, and after a delay all other calls."""
        if earlier.client == read.client:
            return "read your writes" if earlier is write else "monotonic reads"
        return "bounded staleness" if earlier.return_us + _STALE_MAX_US < read.call_us else ""

    def check_totals(self) -> Iterator[Finding]:
        """Yield a finding if the replicas have served too few reads."""
        primary = self.conditions.servers[0]
        reads = [each for each in self.calls if each.function == "read"]
        count = sum(primary not in read.servers and _has_received_result(read) for read in reads)
        if 3 * count < len(reads):
            text = f"Replicas alone served {count} of {len(reads)} reads, less than a third."
            yield Finding("replicas serve reads", text)


def _has_received_result(read: Call) -> bool:
    """Return whether a read has its value from a reply, and not from the client's own memory."""
    value = str(read.result or "")
    return any(value in repr(reply) for _, reply in read.accepted)


class CachedRegisters(Registers):
    """Registers in a database that never fails, which decides the order of the writes."""

    functions: ClassVar = {
        "write(key, value)": "Store a key's value in the database. Both are strings.",
        "read(key)": "Return a key's value, or None; from the cache if possible.",
    }
    keys = ("a", "b")
    write_percent = 15

    def __init__(self, conditions: Conditions) -> None:
        super().__init__(conditions)
        self._database: dict[str, str] = {}
        self._stored: list[Call] = []
        self._loads = 0

    def query(self, call: Call, verb: str, *arguments: Any) -> Any:
        """Read or write the database. A write is stored once, and nothing else is."""
        if verb == "load":
            self._loads += 1
            return self._database.get(str(arguments[0]))
        if call.function != "write" or arguments != call.arguments or call in self._stored:
            raise ValueError("lab.store, which is for a write's own key and value, once")
        self._stored.append(call)
        key, value = arguments
        self._database[key] = value
        return None

    def check(self, call: Call) -> Iterator[Finding]:
        """Also yield a finding for a write that has not reached the database."""
        if call.function == "write" and call not in self._stored:
            yield Finding("writes are stored", f"{call} did not store its value.", (call,))
        yield from super().check(call)

    def is_older(self, write: Call | None, other: Call) -> bool:
        """Return whether the database got a write before another."""
        stored = self._stored
        if write is None:
            return True
        if write not in stored or other not in stored:
            return False
        return stored.index(write) < stored.index(other)

    def binds(self, earlier: Call, write: Call, read: Call) -> str:
        """Require a read to reflect the writes that have returned."""
        return "no stale value" if earlier is write else ""

    def check_totals(self) -> Iterator[Finding]:
        """Yield a finding if the cache has served too few reads."""
        reads = sum(each.function == "read" for each in self.calls)
        percent = _LOADS_MAX_CALM if self.conditions.is_calm else _LOADS_MAX_WITH_FAULTS
        if 100 * self._loads > percent * reads:
            text = f"{reads} reads needed {self._loads} database loads, more than {percent} %."
            yield Finding("the cache serves reads", text)


APPLICATIONS: Final[dict[str, type[Application]]] = {
    "counter": Counter,
    "lock": Lock,
    "registers": Registers,
    "sharded-registers": ShardedRegisters,
    "replica-registers": ReplicaRegisters,
    "cached-registers": CachedRegisters,
}
"""The applications, by the name that an exercise's file uses."""
