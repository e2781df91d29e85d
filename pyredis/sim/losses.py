"""Which acknowledged writes are lost, and why.

A client (``clients.py``) knows which of its writes were acknowledged, by which server, and at which
offset of which history. This module searches for them on the present primaries. There can be
several: in separate groups, or in one group after a split. A write is *lost* in two cases:

    1. A primary does not have it, though the write belongs to the primary's history. That is
       always a defect.
    2. None of the *responsible* primaries has it. These are the first group of this list that is
       not empty:
           the primary that the client used last, if its data come from those of the write;
           the server that acknowledged the write;
           all primaries whose data come from those of the write;
           all primaries among the client's targets;
           all primaries.

**Histories form a tree.** For each new replication id the module records its parent, and the
offset up to which both are the same. A write of the parent after this offset is not part of the
new history.

**The reason of a loss** has two parts. The tree says at which offset the present primary has left
the history of the write. And a server loses data only when they are *replaced*, by a restart or a
full sync. The ledgers are saved after each replacement, so the first one without the write is the
one that lost it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from pyredis.replication.history import NO_REPLID
from pyredis.sim.clients import LEDGER, Client, Mark, missing_writes, writer_of
from pyredis.sim.node import State
from pyredis.sim.server import DataNode
from pyredis.sim.world import US_PER_S

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.replication.history import History

_ANY_OFFSET: Final = 1 << 62


class Fork(NamedTuple):
    """The beginning of a history: up to that offset it is the same as its parent."""

    parent: str
    offset: int
    how: str  # the event that began it, in words


class Histories:
    """All histories of a run, and where each has left its parent."""

    def __init__(self) -> None:
        self.forks: dict[str, Fork] = {}

    def note(self, history: History, before: tuple[str, int] | None, how: str = "") -> None:
        """A server has a new replication id; ``before`` is its last position under the old one."""
        replid = history.replid
        if replid in self.forks:
            return
        if history.replid2 != NO_REPLID:
            self.forks[replid] = Fork(history.replid2, history.second_offset - 1, how)
        elif before is not None and before[0] != replid:
            self.forks[replid] = Fork(*before, how)

    def _ancestors(self, replid: str) -> Iterator[tuple[str, Fork | None]]:
        """The history, its parent, and so on, each with the fork between it and its child."""
        fork: Fork | None = None
        for _ in range(len(self.forks) + 1):
            yield replid, fork
            fork = self.forks.get(replid)
            if fork is None:
                return
            replid = fork.parent

    def shared_with(self, replid: str, ancestor: str) -> tuple[int, Fork | None] | None:
        """Up to which offset ``replid`` is the same as ``ancestor``, and the fork at its end.

        None if ``ancestor`` is none of its ancestors.
        """
        limit, last = _ANY_OFFSET, None
        for name, fork in self._ancestors(replid):
            if fork is not None and fork.offset < limit:
                limit, last = fork.offset, fork
            if name == ancestor:
                return limit, last
        return None

    def contains(self, replid: str, mark: Mark) -> bool:
        """Whether a write at that mark belongs to the history ``replid``."""
        left = self.shared_with(replid, mark.replid)
        return left is not None and mark.offset <= left[0]

    def related(self, one: str, other: str) -> bool:
        """Whether both have the same first ancestor."""
        roots = [[name for name, _ in self._ancestors(replid)][-1] for replid in (one, other)]
        return roots[0] == roots[1]


class Missing(NamedTuple):
    """A lost write, and the primary that does not have it."""

    client: Client
    number: int
    mark: Mark
    place: DataNode | None  # None if there is no primary
    explained: bool  # False for case 1 above: a defect


class LostWrite(NamedTuple):
    """A lost write with all its facts and the reason, for the result of a run."""

    client: str
    number: int
    key: str
    time_us: int  # of the acknowledgement
    node: str  # that acknowledged it
    waited: str  # the reply to WAIT
    why: str

    def __str__(self) -> str:
        return (
            f"write {self.number} of {self.client}, acknowledged by {self.node} at "
            f"{seconds(self.time_us)} ({self.key}, {self.waited}): {self.why}"
        )


class _Replacement(NamedTuple):
    """The data of a server were replaced: the ledgers in the new data."""

    time_us: int
    how: str
    ledgers: dict[str, bytes]


class Losses:
    """Records the histories and replacements of all servers, and finds lost writes."""

    def __init__(self, nodes: Mapping[str, DataNode], clients: Mapping[str, Client]) -> None:
        self.histories = Histories()
        self.is_served_by: Callable[[Client, DataNode], bool] = lambda client, node: True
        self._nodes = nodes
        self._clients = clients
        self._replaced: dict[str, list[_Replacement]] = {}

    def replaced(self, node: DataNode, time_us: int, how: str) -> None:
        """The data of a server have been replaced; ``how`` describes the event."""
        known = self._replaced.setdefault(node.name, [])
        known.append(_Replacement(time_us, how, ledgers(node.engine)))

    # What is lost

    def find(self) -> list[Missing]:
        """All acknowledged writes that are lost now. O(acknowledged writes)."""
        primaries = [node for node in self._nodes.values() if serves_as_primary(node)]
        held = {node.name: ledgers(node.engine) for node in primaries}
        found: list[Missing] = []
        for client in self._clients.values():
            serving = [node for node in primaries if self.is_served_by(client, node)]
            lost: dict[int, Missing] = {}
            places = client.places
            for (name, replid), numbers in _by_origin(places).items():
                answering = self._responsible(client, name, replid, serving)
                gone = numbers
                for node in answering:
                    gone = missing_writes(held[node.name].get(client.name, b""), gone)
                place = answering[0] if answering else None
                for number in gone:
                    mark = places[number]
                    lost[number] = Missing(client, number, mark, place, explained=True)
                for node in serving:
                    for number in self._unexplained(client, replid, numbers, node, held[node.name]):
                        mark = places[number]
                        lost[number] = Missing(client, number, mark, node, explained=False)
            found += (lost[number] for number in sorted(lost))
        return found

    def _responsible(
        self, client: Client, name: str, replid: str, primaries: Sequence[DataNode]
    ) -> list[DataNode]:
        """The primaries that should have the writes that a server acknowledged: see above."""
        last = next(reversed(client.acknowledged.values())).node
        descendants = [node for node in primaries if self._comes_from(node, replid)]
        choices: tuple[list[DataNode], ...] = (
            [
                node
                for node in primaries
                if node.name == last and (node in descendants or last == name)
            ],
            [node for node in primaries if node.name == name],
            descendants,
            [node for node in primaries if node.name in client.load.targets],
        )
        return next(filter(None, choices), list(primaries))

    def _comes_from(self, node: DataNode, replid: str) -> bool:
        return self.histories.related(node.parts.replication.history.replid, replid)

    def _unexplained(
        self,
        client: Client,
        replid: str,
        numbers: Sequence[int],
        node: DataNode,
        held: Mapping[str, bytes],
    ) -> list[int]:
        """The writes that a primary does not have, though they belong to its history."""
        left = self.histories.shared_with(node.parts.replication.history.replid, replid)
        if left is None:
            return []
        marks = client.places
        owed = [number for number in numbers if marks[number].offset <= left[0]]
        return missing_writes(held.get(client.name, b""), owed)

    def split(self) -> dict[str, int]:
        """How many acknowledged writes are on some primaries of a group and not on the others.

        By client. They are not lost yet, but will be when the group has one primary again.
        """
        primaries = [node for node in self._nodes.values() if serves_as_primary(node)]
        found: dict[str, int] = {}
        for client in self._clients.values():
            for (_, replid), numbers in _by_origin(client.places).items():
                held = [
                    ledgers(node.engine).get(client.name, b"")
                    for node in primaries
                    if self._comes_from(node, replid) and self.is_served_by(client, node)
                ]
                missing = [set(missing_writes(bitmap, numbers)) for bitmap in held]
                if len(missing) > 1:
                    first, *others = missing
                    count = len(first.union(*others)) - len(first.intersection(*others))
                    found[client.name] = found.get(client.name, 0) + count
        return found

    def only_on_dead_servers(self) -> dict[tuple[str, str], int]:
        """How many writes of a client exist only on a server that is down, by client and server."""
        found: dict[tuple[str, str], int] = {}
        for each in self.find():
            node, replid = self._nodes[each.mark.node], each.mark.replid
            if node.state is State.DOWN and not any(
                self._comes_from(other, replid) or each.client.name in ledgers(other.engine)
                for other in self._nodes.values()
                if serves_as_primary(other)
            ):
                case = each.client.name, node.name
                found[case] = found.get(case, 0) + 1
        return found

    # Why

    def describe(self, missing: Missing) -> LostWrite:
        """The lost write with the reason."""
        client, number, mark, place, explained = missing
        reasons = [self._how_it_was_lost(client, number, mark)]
        if place is None:
            reasons.append("there is no primary now")
        elif place.name != mark.node:
            reasons.insert(0, self._where_histories_part(place, mark))
        if not explained and place is not None:
            reasons.append(f"{place.name} should hold it")
        acknowledged = client.acknowledged[number]
        return LostWrite(
            client.name,
            number,
            client.ledger.decode(),
            acknowledged.time_us,
            acknowledged.node,
            client.wait_result(number),
            "; ".join(filter(None, reasons)),
        )

    def _where_histories_part(self, place: DataNode, mark: Mark) -> str:
        """Where the present primary has left the history of the write."""
        left = self.histories.shared_with(place.parts.replication.history.replid, mark.replid)
        if left is None:
            return f"{place.name}, a primary now, has another history"
        offset, fork = left
        if fork is None or mark.offset <= offset:
            return ""
        return f"{fork.how} at offset {offset}, the write was at {mark.offset}"

    def _how_it_was_lost(self, client: Client, number: int, mark: Mark) -> str:
        """What happened to the write on the server that acknowledged it."""
        node = self._nodes[mark.node]
        for each in self._replaced.get(node.name, ()):
            if each.time_us >= mark.time_us and _lacks(each.ledgers, client.name, number):
                return each.how
        if node.state is State.DOWN:
            return f"{node.name} has been down since {seconds(node.ended_us)} ({node.end})"
        if _lacks(ledgers(node.engine), client.name, number):
            return f"{node.name} has lost it while it ran"
        role = "primary" if node.engine.role == "master" else "replica"
        return f"{node.name} still has it, as a {role}"


def serves_as_primary(node: DataNode) -> bool:
    """Whether it is a primary that can serve clients."""
    if node.state is State.DOWN or node.parts.saver.loading is not None:
        return False
    return node.engine.role == "master"


def has_copied(new: DataNode, old: DataNode) -> bool:
    """Whether a promoted replica has ever followed the last history of its primary.

    After a restart of that one it may not have. Its offset cannot be compared with others then.
    """
    return new.parts.replication.history.replid2 == old.parts.replication.history.replid


def ledgers(engine: Engine) -> dict[str, bytes]:
    """The ledgers that a server holds, by client."""
    return {
        writer_of(key): bitmap(value)
        for key, value in engine.ks.dbs[0].data.items()
        if key.startswith(LEDGER)
    }


def bitmap(value: Any) -> bytes:
    """The bytes of a string. A string that looks like a number may be kept as an int."""
    return b"%d" % value if isinstance(value, int) else bytes(value)


def seconds(time_us: int) -> str:
    """A time in seconds, as text."""
    return f"{time_us / US_PER_S:.3f} s"


def _lacks(held: Mapping[str, bytes], client: str, number: int) -> bool:
    return bool(missing_writes(held.get(client, b""), [number]))


def _by_origin(marks: Mapping[int, Mark]) -> dict[tuple[str, str], list[int]]:
    """The numbers of the writes, by the server that acknowledged them and its history."""
    found: dict[tuple[str, str], list[int]] = {}
    for number, mark in marks.items():
        found.setdefault((mark.node, mark.replid), []).append(number)
    return found


def shorten(lines: Iterable[object], total: int, most: int) -> Iterator[str]:
    """The first lines, and how many more there are."""
    for _, line in zip(range(most), lines, strict=False):
        yield str(line)
    if total > most:
        yield f"... and {total - most} more"
